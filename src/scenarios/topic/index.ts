// Defines the scenario in which topics of a healthy cluster were deleted, were deleted and recreated by clients, were
// purged, or were filled with bad records.

import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import { projectTopicsDeleted } from '../../survey/projection-disasters.ts'
import { hours, minutes } from '../../units.ts'
import type { DrilledScenario } from '../shared/scenario.ts'
import { TOPIC_STEPS } from './steps.ts'

export const topicScenario: DrilledScenario = {
  id: 'topic',
  title: 'Deleted or spoilt topic',
  // The diagnosis sees a healthy cluster, because it cannot know that a topic is missing or has wrong records.
  verdict: 'healthy',
  symptoms: [
    'A topic was deleted',
    'A topic is almost empty: a client has created it again',
    'A purge or a wrong retention has deleted records',
    'An application has written bad records since a known time',
  ],
  objectives: { rto: minutes(60), rpoRecords: 0, rpoWindow: hours(1) },
  flags: {
    backup: 'the backup of the old topic (default: its last one); kdr saves the present topic in the same store',
    toTime: 'remove the records after this time, as 2026-11-23T03:15:00Z',
    deletedSince:
      'recover only what was deleted since this time, as 2026-11-23T03:15:00Z; without names, all such topics',
    retainedOnly: 'accept that records which Kafka had already deleted stay out, even if a group had not read them',
    restoreRetention: 'restore the retention without a question, even if Kafka then deletes restored records',
    noFence: 'create no DENY ACLs that keep clients away from the topics during the recovery',
    restorePurged:
      'restore the records that a purge or a wrong retention has deleted, and keep the newer ones; with --backup, use no older chain than that one',
  },
  subject: 'topic',
  usages: [
    'orders --cluster prod --dry-run',
    'orders --bootstrap kafka1:9092 --store /var/kafka-backups',
    'orders payments --cluster prod',
    '--deleted-since 2026-11-23T03:15:00Z --cluster prod',
    'orders --cluster prod --retained-only --restore-retention --no-fence',
    'orders --cluster prod --restore-purged',
    'orders --cluster prod --to-time 2026-11-23T03:15:00Z',
  ],
  diagnosis: null,
  example: (now, _, names) => projectTopicsDeleted(now, names?.split(' ')),
  // kdr needs only read permissions on the platform, because it makes its changes through Kafka.
  need: () => 'look',
  aspects: ['contents', 'rights', 'clients', 'declarations'],
  drill: {
    faults: { 'delete-topic': { prepares: 'topic' }, 'recreate-topic': { prepares: 'topic' } },
    usual: 'recreate-topic',
  },
  outline: toOutline(TOPIC_STEPS),
  page: async () => (await import('./page.ts')).writeTopicPage,
  steps: async (sources) => {
    const { wireTopic } = await import('./tasks.ts')
    const wire = wireTopic(sources)
    return (options) => arrangeTasks(TOPIC_STEPS, wire(options))
  },
}

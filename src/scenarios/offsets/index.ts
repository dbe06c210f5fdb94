// Defines the scenario in which a consumer group's offsets were reset or deleted by mistake, or lie beyond lost
// records. kdr does not touch the group's topics.

import { arrangeTasks, toOutline } from '../../engine/outline.ts'
import { projectGroupDeleted } from '../../survey/projection-disasters.ts'
import { minutes } from '../../units.ts'
import type { DrilledScenario } from '../shared/scenario.ts'
import { OFFSETS_STEPS } from './steps.ts'

export const offsetsScenario: DrilledScenario = {
  id: 'offsets',
  title: 'Reset consumer offsets',
  // The diagnosis sees a healthy cluster, because it cannot know that the offsets are wrong.
  verdict: 'healthy',
  symptoms: [
    'A consumer group has skipped records, or reads old ones again',
    'The offsets of a group were reset, deleted or have expired',
  ],
  objectives: { rto: minutes(10), rpoRecords: 0 },
  flags: {
    group: 'the consumer group',
    fromRun: 'the restore or recovery whose ending has printed this flag; kdr takes the offsets from its journal',
    afterLoss:
      'set back the groups that skip new records after a loss; a group that is only suspected needs --group too',
    backup: 'the backup or saved state with the right offsets; with --after-loss, the one that kdr assess has used',
    toTime:
      'a time before the reset, as 2026-11-23T03:15:00Z (default: the newest backup or saved state with higher offsets, else with different ones)',
  },
  subject: 'group',
  usages: [
    '--group billing --cluster prod --dry-run',
    '--group billing --bootstrap kafka1:9092 --store /var/kafka-backups',
    '--group billing --cluster prod --to-time 2026-11-23T03:15:00Z',
    '--after-loss --cluster prod',
    '--group billing --cluster prod --from-run 20261123-031500-topic-4f2a9c',
  ],
  diagnosis: null,
  example: (now, _, name) => projectGroupDeleted(now, name),
  // kdr needs only read permissions on the platform, because it makes every change through Kafka.
  need: () => 'look',
  aspects: ['contents', 'rights', 'clients'],
  drill: { faults: { 'reset-offsets': { prepares: 'offsets' } }, usual: 'reset-offsets' },
  outline: toOutline(OFFSETS_STEPS),
  page: async () => (await import('./page.ts')).writeOffsetsPage,
  steps: async (sources) => {
    const { wireOffsets } = await import('./tasks.ts')
    return (options) => arrangeTasks(OFFSETS_STEPS, wireOffsets(options, sources))
  },
}

// One topic was deleted, deleted and created again by a client, or filled with bad records. The cluster is healthy.
import { minutes } from '../../units.ts'
import type { Scenario } from '../scenario.ts'

export const topicScenario: Scenario = {
  id: 'topic',
  title: 'Deleted or spoilt topic',
  verdict: 'healthy',
  symptoms: [
    'A topic was deleted',
    'A topic is almost empty: a client has created it again',
    'An application has written bad records since a known time',
  ],
  objectives: { rto: minutes(60), rpoRecords: 0 },
  flags: {
    store: 'where the backups are; kdr saves the topic there before it deletes it',
    backup: 'the backup of the old topic (default: its last one)',
    toTime: 'remove the records after this time, as 2026-11-23T03:15:00Z',
  },
  subject: 'topic',
  diagnosis: [],
  example: (survey) => ({ survey, description: 'as if a topic had been deleted' }),
  need: () => 'look',
  aspects: ['contents', 'rights', 'clients'],
  drill: {
    faults: { 'delete-topic': { prepares: 'topic' }, 'recreate-topic': { prepares: 'topic' } },
    usual: 'recreate-topic',
  },
  steps: async (sources) => (await import('./steps.ts')).buildTopicSteps(sources),
}

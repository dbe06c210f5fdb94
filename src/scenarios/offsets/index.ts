// The offsets of a consumer group were reset or deleted by mistake. Its topics are intact, and kdr does not touch them.

import { phase } from '../../engine/step.ts'
import { NO_DATA_OPTIONS } from '../../steps/data/context.ts'
import { projectGroupDeleted } from '../../survey/projection-disasters.ts'
import { minutes } from '../../units.ts'
import type { Scenario } from '../scenario.ts'

export const offsetsScenario: Scenario = {
  id: 'offsets',
  title: 'Reset consumer offsets',
  verdict: 'healthy',
  symptoms: [
    'A consumer group has skipped records, or reads old ones again',
    'The offsets of a group were reset, deleted or have expired',
  ],
  objectives: { rto: minutes(10), rpoRecords: 0 },
  flags: {
    group: 'the consumer group',
    backup: 'the backup or saved survey with the right offsets',
    toTime:
      'a time before the reset (default: the newest backup or survey with higher offsets, else with different ones)',
  },
  subject: 'group',
  usages: [
    '--group billing --cluster prod --dry-run',
    '--group billing --bootstrap kafka1:9092 --store /var/kafka-backups',
    '--group billing --cluster prod --to-time 2026-11-23T03:15:00Z',
  ],
  diagnosis: null,
  example: (now, _, name) => projectGroupDeleted(now, name),
  need: () => 'look',
  aspects: ['contents', 'rights', 'clients'],
  drill: { faults: { 'reset-offsets': { prepares: 'offsets' } }, usual: 'reset-offsets' },
  steps: async ({ openStore }) => {
    const { chooseOffsets, setOffsets, verifyOffsets, reportOffsets } = await import('../../steps/data/offsets.ts')
    return ({ data = NO_DATA_OPTIONS }) => {
      const plan = chooseOffsets(data, openStore)
      return [
        phase('look', 'Look before touching anything', plan.step),
        phase('offsets', 'Set the offsets', setOffsets(plan)),
        phase('verify', 'Verify', verifyOffsets(plan), reportOffsets(plan)),
      ]
    }
  },
}

// kdr backup restore NAME retention: turns on the retention that a complete loss has left off. It loads no record.
import { RESTORE_RTO_MS } from '../backup/restore/forecast.ts'
import type { ArchiveSource, RestoreOptions } from '../backup/restore/options.ts'
import { phase, type Runbook } from '../engine/step.ts'
import { RETENTION_RUNBOOK_ID } from '../report/journal-summary.ts'
import { cacheChainOpener } from '../steps/restore/context.ts'
import { findHeldRetention, restoreHeldRetention, verifyRetention } from '../steps/restore/held-retention.ts'

export const buildRetentionRunbook = (source: ArchiveSource): Runbook<RestoreOptions> => {
  const opening = cacheChainOpener(source)
  return {
    id: RETENTION_RUNBOOK_ID,
    title: 'Restore the retention of topics',
    verdict: 'complete-loss',
    symptoms: ['Topics keep every record since the cluster was rebuilt'],
    objectives: { rto: RESTORE_RTO_MS, rpoRecords: 0 },
    aspects: ['contents', 'declarations'],
    steps: (options) => {
      const held = findHeldRetention({ options, open: opening(options) })
      return [phase('retention', 'Retention', held.step, restoreHeldRetention(held), verifyRetention(held))]
    },
  }
}

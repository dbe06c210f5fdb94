// Builds the steps of `kdr backup restore NAME retention`. A restore or a recovery may leave the retention of
// some topics suspended, because it would delete old restored records at once. This command gives those topics their
// original retention back. It loads no records.
import { RESTORE_RTO_MS } from '../../backup/restore/forecast.ts'
import type { ArchiveSource, RestoreOptions } from '../../backup/restore/options.ts'
import { arrangeTasks, defineNumberedSteps, type Tasks, toOutline } from '../../engine/outline.ts'
import type { Runbook } from '../../engine/task.ts'
import { RETENTION_RUNBOOK_ID } from '../../report/journal-summary.ts'
import { cacheChainOpener } from '../../steps/restore/context.ts'
import {
  findSuspendedRetention,
  restoreSuspendedRetention,
  verifyRetention,
} from '../../steps/restore/suspended-retention.ts'

const RETENTION = { id: 'retention', title: 'Retention' }

const step = defineNumberedSteps<Record<'findTopics' | 'restoreRetention' | 'verify', Tasks>>()

const RETENTION_STEPS = [
  step('find-topics', 'Find the topics whose retention is off', RETENTION, (t) => [t.findTopics]),
  step('restore-retention', 'Turn their retention on', RETENTION, (t) => [t.restoreRetention]),
  step('verify', 'Verify the retention', RETENTION, (t) => [t.verify]),
]

export const buildRetentionRunbook = (source: ArchiveSource): Runbook<RestoreOptions> => {
  const getChainOpener = cacheChainOpener(source)
  return {
    id: RETENTION_RUNBOOK_ID,
    title: 'Restore the retention of topics',
    verdict: 'complete-loss',
    symptoms: ['Topics keep every record since they were restored'],
    objectives: { rto: RESTORE_RTO_MS, rpoRecords: 0 },
    aspects: ['partitions', 'contents', 'declarations'],
    outline: toOutline(RETENTION_STEPS),
    steps: (options) => {
      const suspended = findSuspendedRetention({ options, open: getChainOpener({ ...options, isRetentionOnly: true }) })
      return arrangeTasks(RETENTION_STEPS, {
        findTopics: suspended.step,
        restoreRetention: restoreSuspendedRetention(suspended),
        verify: verifyRetention(suspended),
      })
    },
  }
}

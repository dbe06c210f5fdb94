// Saves a result for a drill that could not even open its backup, as with a lost key or a missing archive. Without it,
// kdr readiness would go on reporting the last drill that passed.

import type { BackupManifest } from '../../../../backup/format/manifest.ts'
import { listPresentClusters } from '../../../../backup/history/predecessors.ts'
import { scanBackupStore } from '../../../../backup/read/catalog.ts'
import { listStoredNames } from '../../../../backup/store/small-objects.ts'
import {
  type BackupDrillFindings,
  type BackupDrillProblem,
  buildBackupDrillReport,
} from '../../../../drill/backup/report.ts'
import { EXIT_CODES, hasCode, KdrError, onKdrError } from '../../../../errors.ts'
import { toBackupName } from '../../../../operations/backup-names.ts'
import type { BackupStore } from '../../../../ports/backup-store.ts'
import { printWrapped } from '../../../output/text.ts'
import type { ChosenStore } from '../../../wiring/backup-store.ts'
import { openLocalState } from '../../../wiring/world.ts'
import { DEFAULT_DRILL_KAFKA_VERSION } from '../cluster.ts'
import type { ConfiguredClusters } from './choose.ts'
import type { BackupDrillInvocation } from './flags.ts'
import { saveBackupDrillResult } from './results.ts'

export const toUnopenedFindings = (
  { options }: BackupDrillInvocation,
  problem: BackupDrillProblem,
): BackupDrillFindings => ({
  scope: options.topic === undefined ? 'all' : 'some',
  topics: null,
  phases: [],
  comparison: null,
  problems: [problem],
})

/** How far the drill has got. */
interface DrillAttempt {
  readonly invocation: BackupDrillInvocation
  readonly clusters: ConfiguredClusters
  readonly chosen: ChosenStore
  readonly store?: BackupStore
  readonly backup?: BackupManifest
}

/** Whether the error comes from a wrong argument, which says nothing about the backups. */
const isWrongArgument = async ({ invocation, store, backup }: DrillAttempt, error: KdrError): Promise<boolean> => {
  const { options, interruption } = invocation
  if (store === undefined) return options.store !== undefined
  if (backup !== undefined) return hasCode(error, 'no-such-topic')
  if (error.exit === 'usage') return true
  if (options.backup === undefined || options.backup === 'latest' || !hasCode(error, 'no-such-backup')) return false
  const files = listStoredNames(store, `${toBackupName(options.backup)}.`, interruption.signal)
  return (await files.catch(onKdrError(interruption.signal, () => null)))?.length === 0
}

/** Returns the cluster's id if there can be no doubt about it. The drill must not ask the cluster. */
const findUnambiguousClusterId = async ({
  invocation: { interruption },
  clusters,
  store,
}: DrillAttempt): Promise<string | null> => {
  if (store === undefined || Object.keys(clusters.sections).length > 1) return null
  const listing = await scanBackupStore(store, interruption.signal).catch(onKdrError(interruption.signal, () => null))
  const [id = null, ...others] = listPresentClusters(listing?.backups ?? [])
  return others.length === 0 ? id : null
}

/** Returns a handler that saves an error as a failed drill, and then throws it again. */
export const saveAsFailedDrill =
  (attempt: DrillAttempt) =>
  async (error: unknown): Promise<never> => {
    const { invocation, clusters } = attempt
    const { options, env, terminal, interruption } = invocation
    if (!(error instanceof KdrError) || interruption.signal.aborted || (await isWrongArgument(attempt, error)))
      throw error

    // The chosen backup may have turned out to be that of another cluster, which this drill must not fail.
    const backup = hasCode(error, 'no-such-backup') ? undefined : attempt.backup
    const subject = {
      cluster: clusters.name,
      kafka: options.kafka ?? DEFAULT_DRILL_KAFKA_VERSION,
      backup: backup ?? { cluster_id: await findUnambiguousClusterId(attempt), name: null, date: null },
      at: (await openLocalState(env)).clock.now(),
    }
    const report = buildBackupDrillReport(
      subject,
      toUnopenedFindings(invocation, { kind: 'not-restored', what: error.message }),
    )
    const stored = await saveBackupDrillResult(invocation, attempt, {
      ...report,
      exitCode: EXIT_CODES[error.exit].code,
    })
    if (stored !== null && !terminal.quiet) printWrapped(terminal, `drill: saved as failed in ${stored}`)
    throw error
  }

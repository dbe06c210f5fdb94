// Reads and saves restore records. These are not Kafka records, but summaries of past restores with their measured
// speed. kdr uses them to forecast how long the next restore will take, and this file also adds that forecast to the
// JSON result. A summary that cannot be read or saved never stops a restore.
import type { RestoreForecast } from '../../backup/restore/forecast.ts'
import type { MeasuredLoad } from '../../backup/restore/options.ts'
import type { Invocation } from '../../cli/invocation.ts'
import { printWrapped } from '../../cli/output/text.ts'
import type { RunResultReport } from '../../cli/run/session.ts'
import { type ChosenStore, chooseStoreByLocation, withoutOutageWait, withStore } from '../../cli/wiring/backup-store.ts'
import { openLocalState } from '../../cli/wiring/world.ts'
import { isPlainObject } from '../../collections.ts'
import type { Runbook, RunbookPart } from '../../engine/step.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { readRunSummary } from '../../report/history.ts'
import {
  isWorthSharing,
  listLocalRestoreRecords,
  listMeasuredLoads,
  listStoredRestoreRecords,
  type RestoreRecord,
  storeRestoreRecord,
  toRestoreRecord,
} from '../../report/restore-records.ts'
import { seconds } from '../../units.ts'

const STORE_TIMEOUT_MS = seconds(15)

/** Reads the restore records of this machine and of the store. A source that cannot be read is skipped. */
export const readRestoreRecords = async (
  invocation: Invocation,
  chosen: ChosenStore | null,
): Promise<readonly RestoreRecord[]> => {
  const { signal } = invocation.interruption
  const { store: runs, clock } = await openLocalState(invocation.env)
  const readLocal = async () => listLocalRestoreRecords(runs, chosen?.where ?? null)
  const readStored = async () =>
    chosen === null
      ? []
      : withStore(withoutOutageWait(chosen), (store) =>
          listStoredRestoreRecords(store, clock.deadline(STORE_TIMEOUT_MS, signal)),
        )
  return (
    await Promise.all([readLocal(), readStored()].map((read) => read.catch(unlessAborted(signal, () => []))))
  ).flat()
}

/** Returns the speeds at which past restores have loaded records. */
export const readMeasuredLoads = async (
  invocation: Invocation,
  chosen: ChosenStore,
): Promise<readonly MeasuredLoad[]> => listMeasuredLoads(await readRestoreRecords(invocation, chosen))

/** Saves the record of a restore in the store `where`, for other machines. A failure only prints a note. */
export const shareRestoreRecord = async (invocation: Invocation, where: string, run: string): Promise<void> => {
  const { store: runs, clock } = await openLocalState(invocation.env)
  try {
    if (!runs.list().includes(run)) return
    const summary = readRunSummary(runs, run)
    const record = toRestoreRecord(summary, where)
    if (record === null || !isWorthSharing(record)) return
    await withStore(withoutOutageWait(chooseStoreByLocation(invocation, where)), (store) =>
      storeRestoreRecord(store, record, summary.lines.length, clock.deadline(STORE_TIMEOUT_MS)),
    )
  } catch (error) {
    printWrapped(
      invocation.terminal,
      `note: the readiness checks of other machines will not know of this restore: ${errorMessage(error)}`,
    )
  }
}

/**
 * Captures the forecast that a task of the restore computes. `watch` wraps the list of steps to see the result of that
 * task, because a dry run reports it in no event. `addTo` adds the forecast to the JSON report.
 */
export const createForecastWatch = () => {
  let forecast: RestoreForecast | null = null
  const watchPart = (part: RunbookPart): RunbookPart => {
    if (part.kind === 'phase') return { ...part, parts: part.parts.map(watchPart) }
    if (part.kind !== 'step' || part.onDecided === undefined) return part
    const onDecided = (target: unknown): void => {
      part.onDecided?.(target)
      if (isPlainObject(target) && 'forecast' in target) forecast = target['forecast'] as RestoreForecast | null
    }
    return { ...part, onDecided }
  }
  return {
    watch: <Options>(runbook: Runbook<Options>): Runbook<Options> => ({
      ...runbook,
      steps: (options) => runbook.steps(options).map(watchPart),
    }),
    addTo: (report: RunResultReport): RunResultReport => ({
      ...report,
      json: (run) => report.json({ ...run, forecast }),
    }),
  }
}

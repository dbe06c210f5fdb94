// Reads and saves restore records. These are not Kafka records, but summaries of past restores with their measured
// speed. kdr uses them to forecast how long the next restore will take. A summary that cannot be read or saved never
// stops a restore.

import type { RestoreOptions } from '../../backup/restore/options.ts'
import { compact } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { readRunSummary } from '../../report/history.ts'
import {
  listLocalRestoreRecords,
  listMeasuredLoads,
  listStoredRestoreRecords,
  omitReturnedRetention,
  type RestoreRecord,
  storeRestoreRecord,
  toRestoreRecord,
  toSharedRecord,
} from '../../report/restore-records.ts'
import { seconds } from '../../units.ts'
import type { OperationPorts, StoreAccess } from '../ports.ts'
import type { LocalState } from '../world.ts'

const RESTORE_RECORDS_TIMEOUT_MS = seconds(15)

/** Is called with the error of each source that cannot be read. Unless it throws, the other source is still used. */
type UnreadHandler = (error: unknown) => void

const readAllRestoreRecords = async (
  { store: runs, clock }: LocalState,
  chosen: StoreAccess | null,
  signal: AbortSignal,
  onUnread: UnreadHandler = () => {},
): Promise<readonly RestoreRecord[]> => {
  const readLocal = async () => listLocalRestoreRecords(runs, chosen?.where ?? null)
  const readStored = async () =>
    chosen === null
      ? []
      : chosen
          .withoutOutageWait()
          .use((store) => listStoredRestoreRecords(store, clock.deadline(RESTORE_RECORDS_TIMEOUT_MS, signal)))
  const skipSource = unlessAborted(signal, (error) => {
    onUnread(error)
    return []
  })
  const read = await Promise.all([readLocal().catch(skipSource), readStored().catch(skipSource)])
  return read.flat()
}

/** Reads the restore records of this machine and of the store, without the retention that is on again. */
export const readRestoreRecords = async (...sources: Parameters<typeof readAllRestoreRecords>) =>
  omitReturnedRetention(await readAllRestoreRecords(...sources))

/** Returns what past restores tell the next one. Of two runs that have left off one retention, the later one counts. */
export const readPastRestoreOptions = async (
  { localState, interrupt }: OperationPorts,
  chosen: StoreAccess,
  onUnread?: UnreadHandler,
): Promise<Pick<RestoreOptions, 'measuredLoads' | 'leftRetention' | 'suspendedRetention'>> => {
  const read = await readAllRestoreRecords(localState, chosen, interrupt.signal, onUnread)
  const records = read.toSorted((a, b) => a.run.localeCompare(b.run))
  const left = compact(omitReturnedRetention(records).map((each) => each.heldRetention?.settings))
  const suspended = compact(records.map((each) => each.heldRetention)).flatMap(({ topicIds, settings }) =>
    settings
      ? Object.entries(settings)
      : topicIds.map((id): [string, Record<string, string | null> | null] => [id, null]),
  )
  return {
    measuredLoads: listMeasuredLoads(read),
    ...(left.length > 0 && { leftRetention: Object.assign({}, ...left) }),
    ...(suspended.length > 0 && { suspendedRetention: Object.fromEntries(suspended) }),
  }
}

/** Saves the record of a restore in the store `where`, for other machines. A failure only prints a note. */
export const shareRestoreRecord = async (ports: OperationPorts, where: string, run: string): Promise<void> => {
  const { store: runs, clock } = ports.localState
  try {
    if (!runs.list().includes(run)) return
    const summary = readRunSummary(runs, run)
    const local = toRestoreRecord(summary, where)
    const record = local && toSharedRecord(local)
    if (record === null) return
    await ports.stores
      .at(where)
      .withoutOutageWait()
      .use((store) =>
        storeRestoreRecord(store, record, summary.lines.length, clock.deadline(RESTORE_RECORDS_TIMEOUT_MS)),
      )
  } catch (error) {
    ports.note(`note: the readiness checks of other machines will not know of this restore: ${errorMessage(error)}`)
  }
}

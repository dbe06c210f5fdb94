// Saves the result of a drill that has restored a real backup as a test, and reads such results for `kdr readiness`.
// Results are saved in the backup store. If the drill may only read that store, its result is saved in kdr's state
// folder on this machine.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { resolveStateDir } from '../../../../config/load.ts'
import {
  type BackupDrillReport,
  listStoredBackupDrills,
  storeBackupDrillReport,
} from '../../../../drill/backup/report.ts'
import { errorMessage, onKdrError } from '../../../../errors.ts'
import type { StoredBackupDrill } from '../../../../judgement/readiness/check.ts'
import { spellCommands } from '../../../../model/advice.ts'
import { nameCommand } from '../../../../model/kdr-command.ts'
import type { BackupStore, BackupStoreReader } from '../../../../ports/backup-store.ts'
import type { Invocation } from '../../../invocation.ts'
import { printWrapped } from '../../../output/text.ts'
import { type ChosenStore, openBackupStore, withStore } from '../../../wiring/backup-store.ts'

const toLocalStore = ({ env }: Invocation, chosen: ChosenStore): ChosenStore => ({
  ...chosen,
  where: join(resolveStateDir(env), 'backup-drills'),
})

/**
 * Saves the result in the store, or else on this machine with a warning. Returns its location, or null if kdr could not
 * save it anywhere.
 */
export const saveBackupDrillResult = async (
  invocation: Invocation,
  { chosen, store }: { readonly chosen: ChosenStore; readonly store?: BackupStore },
  report: BackupDrillReport,
): Promise<string | null> => {
  const { terminal, interruption } = invocation
  const { signal } = interruption
  const saveIn = async (target: BackupStore): Promise<string> =>
    `${target.location}/${await storeBackupDrillReport(target, spellCommands(report, terminal.selection), signal)}`

  const saveLocally = async (): Promise<string> => {
    const local = await openBackupStore(toLocalStore(invocation, chosen), { create: true })
    return saveIn(local).finally(() => local.close())
  }

  if (store === undefined) return saveLocally().catch(onKdrError(signal, () => null))
  return saveIn(store).catch(
    onKdrError(signal, async (error) => {
      const saved = await saveLocally().catch(onKdrError(signal, () => null))
      const knows = saved === null ? 'will not know of this drill' : 'will know of this drill only on this machine'
      printWrapped(terminal, `warning: ${nameCommand('readiness')} ${knows}: ${errorMessage(error)}`)
      return saved
    }),
  )
}

/** Reads the results in the store and those on this machine. Throws the store's errors. */
export const readBackupDrillResults = async (
  invocation: Invocation,
  { chosen, store }: { readonly chosen: ChosenStore; readonly store: BackupStoreReader },
  cluster: Pick<BackupDrillReport, 'cluster' | 'clusterId'>,
): Promise<readonly StoredBackupDrill[]> => {
  const list = (source: BackupStoreReader) => listStoredBackupDrills(source, cluster, invocation.interruption.signal)
  const local = toLocalStore(invocation, chosen)
  return [...(await list(store)), ...(existsSync(local.where) ? await withStore(local, list) : [])]
}

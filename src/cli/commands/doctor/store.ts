// The check of kdr doctor for the backup store. It tries what a backup needs: list, lock, write, read and delete. It
// uses a lock and a file of its own, so it disturbs no backup.
import { randomBytes } from 'node:crypto'
import { describeDeletedBackups, findDeletedBackups } from '../../../backup/read/deleted-backups.ts'
import { putSmallObject, readSmallObject } from '../../../backup/store/small-objects.ts'
import { withStoreLock } from '../../../backup/store/store-lock.ts'
import { compact } from '../../../collections.ts'
import { errorMessage, hasCode, KdrError, onCode, onKdrError } from '../../../errors.ts'
import { kdr } from '../../../model/advice.ts'
import { toEvidence } from '../../../model/evidence.ts'
import { nameCommand } from '../../../model/kdr-command.ts'
import type { BackupStore } from '../../../ports/backup-store.ts'
import { formatInstant } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { type ChosenStore, chooseBackupStore, withoutOutageWait, withStore } from '../../wiring/backup-store.ts'
import { type DoctorFinding, defineDoctorCheck } from './machine.ts'

const STORE = defineDoctorCheck('backup-store', 'Backup store', 'optional')

/**
 * Locks the store, then writes, reads and deletes a file. Returns whether kdr may delete. Throws the store's errors.
 */
const testStoreAccess = (store: BackupStore, signal: AbortSignal): Promise<boolean> => {
  const name = `kdr-doctor-${randomBytes(6).toString('hex')}`
  const probe = async (): Promise<boolean> => {
    // Use a signal that never aborts, so that the test file is also deleted after Ctrl-C.
    const remove = () => store.remove([name], new AbortController().signal, { hide: true })
    await putSmallObject(store, name, name, signal)
    try {
      if (String(await readSmallObject(store, name, signal)) !== name)
        throw new KdrError(`${store.location} did not return what kdr had written`, { code: 'store-failed' })
    } catch (error) {
      await remove().catch(() => {})
      throw error
    }
    return remove().then(() => true, onCode(false, 'store-denied', 'object-locked'))
  }
  // If another `kdr doctor` holds the test lock, locking evidently works. Run the rest of the test without it.
  return withStoreLock(store, { key: 'doctor', holder: nameCommand('doctor') }, signal, probe).catch(
    (error: unknown) => {
      if (hasCode(error, 'store-locked')) return probe()
      throw error
    },
  )
}

const isStoreEmpty = async (store: BackupStore, signal: AbortSignal): Promise<boolean> => {
  for await (const _ of store.list({}, signal)) return false
  return true
}

const checkOpenStore = async (
  store: BackupStore,
  { settings }: ChosenStore,
  signal: AbortSignal,
): Promise<DoctorFinding> => {
  const { location, retention } = store
  const isEmpty = await isStoreEmpty(store, signal)
  const deleted = await findDeletedBackups(store, signal).catch(onKdrError(signal, () => 'unknown' as const))
  if (deleted !== 'unknown' && deleted?.undelete !== undefined)
    return STORE.fail(describeDeletedBackups(deleted), deleted.undelete.command)

  const mayDelete = await testStoreAccess(store, signal)
  const facts = compact([
    `${location} answers${isEmpty ? ' and is empty' : ''}`,
    `kdr can lock, write${mayDelete ? ', read and delete' : ' and read, but not delete, so old backups stay'}`,
    retention && `new backups are locked until ${formatInstant(retention.until())}`,
    !retention && settings.s3.objectLock !== null && 'backup.s3.objectLock has no effect here',
    deleted === 'unknown'
      ? 'kdr cannot list versions, which --store-as-of needs'
      : deleted && describeDeletedBackups(deleted),
  ])
  return STORE.pass(toEvidence(1, 'store'), facts.join('; '))
}

/** Checks the backup store. The check is optional, because the operator may make backups with other tools. */
export const checkBackupStore = async (invocation: Invocation): Promise<DoctorFinding> => {
  const { signal } = invocation.interruption
  try {
    const chosen = chooseBackupStore(invocation)
    return await withStore(withoutOutageWait(chosen), (store) => checkOpenStore(store, chosen, signal))
  } catch (error) {
    signal.throwIfAborted()
    if (hasCode(error, 'no-store'))
      return STORE.unknown(
        errorMessage(error),
        'name a folder or a bucket with --store, or set backup: { store: … } in the configuration',
      )
    const failure = STORE.fail(
      errorMessage(error),
      (error instanceof KdrError && error.hint) || kdr('backup', 'list', '-v'),
    )
    // Having no store is the operator's choice, but an invalid location is a mistake that fails every backup. So this
    // check becomes required.
    return hasCode(error, 'bad-store', 'usage') ? { ...failure, required: true } : failure
  }
}

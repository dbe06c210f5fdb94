// Allows one holder at a time for changes to a folder. Many machines may share the folder, so the lock is free only if
// its process ran on this machine and is gone.
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import * as v from 'valibot'
import { storeLockedError, toLockObjectName } from '../stores/objects.ts'
import { openLockFile } from '../system/lock-file.ts'
import { openSystemProcesses } from '../system/process-mark.ts'
import { onFileError } from './file-io.ts'

const ownerSchema = v.object({
  id: v.string(),
  holder: v.string(),
  user: v.string(),
  host: v.string(),
  machine: v.string(),
  namespace: v.string(),
  boot: v.string(),
  pid: v.number(),
  processStart: v.string(),
  since: v.number(),
})

/**
 * Throws `store-locked` (exit 8) with the holder's name, `store-denied`, `store-full`. Needs no renewal:
 * the process itself proves that the lock is held.
 */
export const lockDirectoryStore = async (
  folder: string,
  key: string,
  holder: string,
): Promise<{ release(): Promise<void> }> => {
  const path = join(folder, toLockObjectName(key))
  const file = openLockFile(path, {
    schema: ownerSchema,
    identity: 'id',
    worksWithoutLinks: true,
    unreadable: { code: 'store-locked', hint: 'make sure that no kdr works on this store, then remove that file' },
    lockedError: (owner) =>
      storeLockedError('the store', owner, `wait for it; once you are sure that it no longer runs, remove ${path}`),
  })
  const processes = openSystemProcesses()
  const createOwner = () => ({ id: randomBytes(6).toString('hex'), holder, ...processes.own, since: Date.now() })
  const owner = await file.acquire((before) => processes.isGone(before), createOwner).catch(onFileError(folder, 'lock'))
  return { release: () => file.release(owner).catch(onFileError(folder, 'unlock')) }
}

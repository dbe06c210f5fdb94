// The run lock on this host, which allows one run at a time for each cluster (the target). It is an exclusively created
// file that names its holder. The lock never expires. It can be taken again only by a resume of the same run, or by a
// new run that names the old one with `--take-over`.
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, readFile, rename } from 'node:fs/promises'
import { join } from 'node:path'
import * as v from 'valibot'
import { KdrError, onCode } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { TargetIdentity } from '../../model/node.ts'
import type { AcquiredLock, LockHolder, RunLock } from '../../ports/run-store.ts'
import { formatInstant, type Instant, isInstant } from '../../units.ts'
import { getLocalActor, readProcessStart } from './actor.ts'
import { openLockFile, unlinkQuietly, writeWholeFile } from './lock-file.ts'
import { stateFolderError } from './state-folder.ts'

/**
 * Builds the error that refuses a second run on the same cluster. Every kind of run lock throws it. `state` is a text
 * that says what is known about the holder's process.
 */
export const targetLockedError = (
  { cluster }: TargetIdentity,
  holder: LockHolder,
  alive: boolean | 'unknown',
  state: string,
): KdrError => {
  const who = `${holder.user}@${holder.host}, pid ${holder.pid}, since ${formatInstant(holder.since)}; ${state}`
  return new KdrError(`${cluster} is locked by run ${holder.run} (${who})`, {
    code: 'locked',
    exit: 'locked',
    hint:
      alive === true
        ? `wait for it, or ask ${holder.user}`
        : advise`continue that run: ${kdr('runs', 'resume', holder.run)};
          or start a new one with --take-over ${shellQuote(holder.run)}`,
  })
}

const holderSchema = v.object({
  run: v.string(),
  user: v.string(),
  host: v.string(),
  pid: v.pipe(v.number(), v.safeInteger()),
  processStart: v.string(),
  since: v.custom<Instant>(isInstant),
  fence: v.pipe(v.number(), v.safeInteger()),
})

const checkFileHolderAlive = (holder: LockHolder): boolean | 'unknown' =>
  holder.host === getLocalActor().host ? readProcessStart(holder.pid) === holder.processStart : 'unknown'

const describeHolderProcess = (alive: boolean | 'unknown'): string => {
  if (alive === 'unknown') return 'kdr cannot see from here whether it still runs'
  return alive ? 'it is running' : 'its process is gone'
}

const fileLockedError = (target: TargetIdentity, holder: LockHolder): KdrError => {
  const alive = checkFileHolderAlive(holder)
  return targetLockedError(target, holder, alive, describeHolderProcess(alive))
}

const toLockPath = (folder: string, { platform, identity }: TargetIdentity): string =>
  join(folder, `${createHash('sha256').update(`${platform} ${identity}`).digest('hex').slice(0, 32)}.lock`)

const openRunLockFile = (folder: string, target: TargetIdentity) =>
  openLockFile<LockHolder>(toLockPath(folder, target), {
    schema: holderSchema,
    identity: 'fence',
    worksWithoutLinks: false,
    unreadable: { code: 'lock-unreadable', hint: 'make sure that no kdr runs on this cluster, then remove that file' },
    lockedError: (holder) => fileLockedError(target, holder),
  })

const acquireRunLock = async (
  folder: string,
  target: TargetIdentity,
  run: string,
  takeOver: string | null,
): Promise<AcquiredLock> => {
  await mkdir(folder, { recursive: true, mode: 0o700 })
  const file = openRunLockFile(folder, target)
  const tokenPath = `${toLockPath(folder, target)}.fence`

  const canTakeOver = (previous: LockHolder): boolean =>
    previous.run === takeOver || (previous.run === run && checkFileHolderAlive(previous) === false)
  const holder = await file.acquire(canTakeOver, async (previous) => {
    const { user, host, pid } = getLocalActor()
    const lastFencingToken = Number(await readFile(tokenPath, 'utf8').catch(onCode(0, 'ENOENT'))) || 0
    return {
      run,
      user,
      host,
      pid,
      processStart: readProcessStart(pid) ?? 'unknown',
      since: Date.now(),
      // `fence` is the fencing token, which must be higher than that of every earlier holder.
      fence: Math.max(lastFencingToken, previous?.fence ?? 0) + 1,
    }
  })

  // Ignore a failure to remove the lock file, as on a disk that has become read-only. The run's own result matters
  // more, and this process ends soon.
  const release = (): Promise<void> => file.release(holder, unlinkQuietly)
  await writeWholeFile(tokenPath, String(holder.fence), rename).catch(async (error: unknown) => {
    await release()
    throw error
  })

  // Throws `lock-lost` if this run no longer has the lock.
  const check = (): void => {
    const current = file.readSync()
    if (current?.fence === holder.fence && current.run === run) return
    const who =
      current === null ? 'the lock file is gone' : `run ${current.run} (${current.user}@${current.host}) took it over`
    throw new KdrError(`run ${run} no longer holds the lock on ${target.cluster}: ${who}`, {
      code: 'lock-lost',
      hint: 'this run has stopped; find out who works on the cluster',
    })
  }
  return { holder, check, release }
}

/**
 * Returns the run lock, with one file for each cluster in `<root>/locks/`. The lock's fencing token (`fence`) has a
 * file of its own, which stays after a release.
 */
export const createFileLock = (root: string): RunLock => {
  const folder = join(root, 'locks')
  return {
    covers:
      `${getLocalActor().user} on this host (${getLocalActor().host}): ` +
      'it does not stop a kdr of another user or on another host',
    acquire: (target, run, takeOver) =>
      acquireRunLock(folder, target, run, takeOver).catch((error: unknown) => {
        throw error instanceof KdrError ? error : stateFolderError(root, 'a lock', 'lock-unwritable', error)
      }),
    inspect: async (target) => {
      const holder = existsSync(folder) ? await openRunLockFile(folder, target).read() : null
      return holder === null ? null : { holder, alive: checkFileHolderAlive(holder) }
    },
  }
}

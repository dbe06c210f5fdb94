// Allows one run at a time for each target on this host, with an exclusively created file that names its holder.
// Age alone never frees a lock: only its own run may take it again, or a new run that names the old one.
import { createHash, randomBytes } from 'node:crypto'
import fs from 'node:fs'
import { join } from 'node:path'
import { KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { TargetIdentity } from '../../model/node.ts'
import type { HeldLock, LockHolder, RunLock } from '../../ports/run-store.ts'
import { formatInstant, isInstant } from '../../units.ts'
import { getLocalActor, readProcessStart } from './actor.ts'
import { stateFolderError } from './state-folder.ts'

/** The refusal of a second run on the same target; every kind of lock throws it. `state`: what is known of the holder's process, as text. */
export const targetLockedError = ({ cluster }: TargetIdentity, holder: LockHolder, alive: boolean | 'unknown', state: string): KdrError => {
  const who = `${holder.user}@${holder.host}, pid ${holder.pid}, since ${formatInstant(holder.since)}; ${state}`
  return new KdrError(`${cluster} is locked by run ${holder.run} (${who})`, {
    code: 'locked',
    exit: 'locked',
    hint:
      alive === true
        ? `wait for it, or ask ${holder.user}`
        : `continue that run: kdr runs resume ${shellQuote(holder.run)}; or start a new one with --take-over ${shellQuote(holder.run)}`,
  })
}

const hasErrnoCode = (error: unknown, code: string): boolean => error instanceof Error && 'code' in error && error.code === code

const readTextIfExists = (path: string): string | null => {
  try {
    return fs.readFileSync(path, 'utf8')
  } catch (error) {
    if (hasErrnoCode(error, 'ENOENT')) return null
    throw error
  }
}

const HOLDER_STRING_FIELDS = ['run', 'user', 'host', 'processStart']

const isHolder = (value: unknown): value is LockHolder => {
  if (typeof value !== 'object' || value === null) return false
  const { fence, pid, since, ...rest } = value as Readonly<Record<string, unknown>>
  return HOLDER_STRING_FIELDS.every((name) => typeof rest[name] === 'string') && Number.isSafeInteger(fence) && Number.isSafeInteger(pid) && isInstant(since)
}

const readHolder = (path: string): LockHolder | null => {
  const text = readTextIfExists(path)
  if (text === null) return null
  try {
    const value: unknown = JSON.parse(text)
    if (isHolder(value)) return value
  } catch {
    // Continues below: an unreadable lock is still a lock.
  }
  throw new KdrError(`the lock file ${path} cannot be read`, {
    code: 'lock-unreadable',
    exit: 'locked',
    hint: 'make sure that no kdr runs on this cluster, then remove that file',
  })
}

/** Writes a temporary file for linking: so the final name appears with its whole content, or not at all. */
const writeTemporary = (path: string, text: string): string => {
  const temporary = `${path}.${process.pid}.${randomBytes(4).toString('hex')}`
  const handle = fs.openSync(temporary, 'wx', 0o600)
  try {
    fs.writeSync(handle, text)
    fs.fsyncSync(handle)
  } catch (error) {
    fs.rmSync(temporary, { force: true })
    throw error
  } finally {
    fs.closeSync(handle)
  }
  return temporary
}

const createExclusively = (path: string, text: string): boolean => {
  const temporary = writeTemporary(path, text)
  try {
    fs.linkSync(temporary, path)
    return true
  } catch (error) {
    if (hasErrnoCode(error, 'EEXIST')) return false
    throw error
  } finally {
    fs.unlinkSync(temporary)
  }
}

const checkHolderAlive = (holder: LockHolder): boolean | 'unknown' =>
  holder.host === getLocalActor().host ? readProcessStart(holder.pid) === holder.processStart : 'unknown'

const fileLockedError = (target: TargetIdentity, holder: LockHolder): KdrError => {
  const alive = checkHolderAlive(holder)
  const state = alive === 'unknown' ? 'kdr cannot see from here whether it still runs' : alive ? 'it is running' : 'its process is gone'
  return targetLockedError(target, holder, alive, state)
}

/** Whether this run may take the lock from its holder. */
const canReplaceHolder = (holder: LockHolder, run: string, takeOver: string | null): boolean =>
  holder.run === takeOver || (holder.run === run && checkHolderAlive(holder) === false)

/** Renames the old lock, which only one of several kdr can do. If it is not the expected lock, kdr puts it back. */
const moveAside = (path: string, expected: LockHolder): boolean => {
  const aside = `${path}.${process.pid}.${randomBytes(4).toString('hex')}.old`
  try {
    fs.renameSync(path, aside)
  } catch (error) {
    if (hasErrnoCode(error, 'ENOENT')) return true
    throw error
  }
  const same = readHolder(aside)?.fence === expected.fence
  if (!same) fs.linkSync(aside, path)
  fs.unlinkSync(aside)
  return same
}

class RunLockFile {
  readonly #path: string
  readonly #target: TargetIdentity

  constructor(folder: string, target: TargetIdentity) {
    const name = createHash('sha256').update(`${target.platform} ${target.identity}`).digest('hex').slice(0, 32)
    this.#path = join(folder, `${name}.lock`)
    this.#target = target
  }

  holder(): LockHolder | null {
    return readHolder(this.#path)
  }

  acquire(run: string, takeOver: string | null): HeldLock {
    const before = this.holder()
    if (before !== null && !canReplaceHolder(before, run, takeOver)) throw fileLockedError(this.#target, before)
    const holder = this.#next(run, before)
    if (before !== null && !moveAside(this.#path, before)) throw this.#lost(before)
    if (!createExclusively(this.#path, JSON.stringify(holder))) throw this.#lost(before ?? holder)
    try {
      this.#writeFence(holder.fence)
    } catch (error) {
      this.#release(holder)
      throw error
    }
    return { holder, check: () => this.#check(holder), release: async () => this.#release(holder) }
  }

  #next(run: string, before: LockHolder | null): LockHolder {
    const { user, host, pid } = getLocalActor()
    const fence = Math.max(Number(readTextIfExists(`${this.#path}.fence`) ?? 0) || 0, before?.fence ?? 0) + 1
    return { run, user, host, pid, processStart: readProcessStart(pid) ?? 'unknown', since: Date.now(), fence }
  }

  #lost(fallback: LockHolder): KdrError {
    return fileLockedError(this.#target, this.holder() ?? fallback)
  }

  #writeFence(fence: number): void {
    fs.renameSync(writeTemporary(`${this.#path}.fence`, String(fence)), `${this.#path}.fence`)
  }

  #check(mine: LockHolder): void {
    const now = this.holder()
    if (now !== null && now.fence === mine.fence && now.run === mine.run) return
    const who = now === null ? 'the lock file is gone' : `run ${now.run} (${now.user}@${now.host}) took it over`
    throw new KdrError(`run ${mine.run} no longer holds the lock on ${this.#target.cluster}: ${who}`, {
      code: 'lock-lost',
      hint: 'this run has stopped; find out who works on the cluster',
    })
  }

  #release(mine: LockHolder): void {
    const now = this.holder()
    if (now === null || now.fence !== mine.fence) return
    try {
      fs.unlinkSync(this.#path)
    } catch {
      // On a disk that became read-only, the lock file stays. The run's own result matters more, and this process ends soon.
    }
  }
}

/** Locks under `<root>/locks/`, one for each target. The fence is kept after a release, so that it only ever rises. */
export const createFileLock = (root: string): RunLock => {
  const folder = join(root, 'locks')
  const acquire = (target: TargetIdentity, run: string, takeOver: string | null): HeldLock => {
    try {
      fs.mkdirSync(folder, { recursive: true, mode: 0o700 })
      return new RunLockFile(folder, target).acquire(run, takeOver)
    } catch (error) {
      throw error instanceof KdrError ? error : stateFolderError(root, 'a lock', 'lock-unwritable', error)
    }
  }
  return {
    covers: `${getLocalActor().user} on this host (${getLocalActor().host}): it does not stop a kdr of another user or on another host`,
    acquire: async (target, run, takeOver) => acquire(target, run, takeOver),
    inspect: async (target) => {
      const holder = fs.existsSync(folder) ? new RunLockFile(folder, target).holder() : null
      return holder === null ? null : { holder, alive: checkHolderAlive(holder) }
    },
  }
}

// Run folders, the operator's files and the run lock, in memory. They outlive every kdr process: after a kill, a
// journal has exactly what was durable, an incomplete last line included.
import { createHash } from 'node:crypto'
import { KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { TargetIdentity } from '../../model/node.ts'
import type { HeldLock, JournalFile, LockHolder, RunFolder, RunLock, RunStore } from '../../ports/run-store.ts'
import type { InputFileReader } from '../../ports/world.ts'
import type { Instant } from '../../units.ts'
import { ProcessKilledError, type ProcessLife } from './clock.ts'
import { SIM_SNAPSHOT_FILE } from './zookeeper.ts'

interface SimStoredRun {
  readonly lines: string[]
  /** The beginning of a line that a crash interrupted. */
  torn: string | null
  readonly evidence: Map<string, string>
}

/** After how many journal lines this life is killed; `torn`: half-way through that line. */
interface JournalCrashPoint {
  readonly line: number
  readonly torn: boolean
}

export class SimRunDisk {
  readonly runs = new Map<string, SimStoredRun>()
}

export class JournalCrashPlan {
  #crash: JournalCrashPoint | null = null
  #appended = 0

  set(crash: JournalCrashPoint): void {
    this.#crash = crash
  }

  /** Counts the next line, and returns whether and how it ends this life. */
  next(): 'none' | 'after' | 'torn' {
    this.#appended += 1
    if (this.#crash === null || this.#crash.line !== this.#appended) return 'none'
    return this.#crash.torn ? 'torn' : 'after'
  }
}

const openJournal = (run: SimStoredRun, life: ProcessLife, plan: JournalCrashPlan): JournalFile => {
  life.throwIfKilled()
  run.torn = null
  let closed = false
  return {
    append: (line) => {
      life.throwIfKilled()
      if (closed) throw new KdrError('the journal is closed', { code: 'journal-closed' })
      const end = plan.next()
      if (end === 'torn') run.torn = line.slice(0, Math.ceil(line.length / 2))
      else run.lines.push(line)
      if (end === 'none') return
      life.kill()
      throw new ProcessKilledError()
    },
    close: () => {
      closed = true
    },
  }
}

/** Evidence is never overwritten: a taken name becomes `name-2` and so on. */
const findFreeName = (run: SimStoredRun, name: string): string => {
  const [, stem = name, extension = ''] = /^(.*?)(\.[^./]+)?$/.exec(name) ?? []
  let candidate = name
  for (let count = 2; run.evidence.has(candidate); count += 1) candidate = `${stem}-${count}${extension}`
  return candidate
}

const createRunFolder = (id: string, run: SimStoredRun, life: ProcessLife, plan: JournalCrashPlan): RunFolder => ({
  id,
  path: `/simulated/runs/${id}`,
  read: () => {
    life.throwIfKilled()
    return { lines: [...run.lines], torn: run.torn !== null }
  },
  open: () => openJournal(run, life, plan),
  evidence: (name, content) => {
    life.throwIfKilled()
    const free = findFreeName(run, name)
    run.evidence.set(free, content)
    return `evidence/${free}`
  },
  keep: async (name, source) => {
    const chunks: Uint8Array[] = []
    for await (const chunk of source) chunks.push(chunk)
    life.throwIfKilled()
    const free = findFreeName(run, name)
    run.evidence.set(free, Buffer.concat(chunks).toString('latin1'))
    return `evidence/${free}`
  },
})

export const createSimRunStore = (disk: SimRunDisk, life: ProcessLife, plan: JournalCrashPlan): RunStore => ({
  create: (id) => {
    life.throwIfKilled()
    if (disk.runs.has(id)) throw new KdrError(`run ${id} already exists`, { code: 'run-exists' })
    const run: SimStoredRun = { lines: [], torn: null, evidence: new Map() }
    disk.runs.set(id, run)
    return createRunFolder(id, run, life, plan)
  },
  find: (id) => {
    life.throwIfKilled()
    const run = disk.runs.get(id)
    if (run === undefined) throw new KdrError(`there is no run ${id}`, { code: 'run-not-found', exit: 'usage', hint: 'see kdr runs list' })
    return createRunFolder(id, run, life, plan)
  },
  // Run ids begin with their time, so their order is the runs' order.
  list: () => {
    life.throwIfKilled()
    return [...disk.runs.keys()].sort().reverse()
  },
})

/** The operator's files, which no crash changes. */
export const createSimFileReader = (files: ReadonlyMap<string, string>, life: ProcessLife): InputFileReader => ({
  read: async (path) => {
    life.throwIfKilled()
    const text = files.get(path)
    if (text === undefined) throw new KdrError(`cannot read ${path}`, { code: 'file-unreadable', exit: 'usage' })
    return text
  },
  digest: async (text) => createHash('sha256').update(text).digest('hex'),
  readZooKeeperFiles: async (paths) => {
    life.throwIfKilled()
    const [path = ''] = paths
    const text = files.get(path)
    if (text === undefined) throw new KdrError(`cannot read ${path}`, { code: 'file-unreadable', exit: 'usage' })
    const content = Buffer.from(text, 'latin1')
    return { files: [{ name: SIM_SNAPSHOT_FILE, content }], sha256: createHash('sha256').update(content).digest('hex') }
  },
})

// The run lock. A holder whose process was killed counts as gone.

interface SimLockEntry {
  readonly holder: LockHolder
  readonly life: ProcessLife
}

export class SimLockTable {
  readonly held = new Map<string, SimLockEntry>()
  #fence = 0

  nextFence(): number {
    this.#fence += 1
    return this.#fence
  }
}

const lockedError = (holder: LockHolder, alive: boolean): KdrError =>
  new KdrError(`run ${holder.run} of ${holder.user}@${holder.host} (process ${holder.pid}${alive ? '' : ', gone'}) holds the lock`, {
    code: 'locked',
    exit: 'locked',
    hint: alive
      ? `wait for it, or take over its lock: --take-over ${shellQuote(holder.run)}`
      : `resume it: kdr runs resume ${shellQuote(holder.run)}, or take it over: --take-over ${shellQuote(holder.run)}`,
  })

export const createSimLock = (table: SimLockTable, life: ProcessLife, now: () => Instant): RunLock => ({
  covers: 'this simulation',
  acquire: async (target: TargetIdentity, run, takeOver): Promise<HeldLock> => {
    life.throwIfKilled()
    const current = table.held.get(target.identity)
    if (current !== undefined && takeOver !== current.holder.run && (current.life.alive || current.holder.run !== run)) {
      throw lockedError(current.holder, current.life.alive)
    }
    const holder: LockHolder = {
      run,
      user: 'simulated',
      host: 'simulated',
      pid: 1000 + life.number,
      processStart: `life-${life.number}`,
      since: now(),
      fence: table.nextFence(),
    }
    table.held.set(target.identity, { holder, life })
    const holds = () => table.held.get(target.identity)?.holder.fence === holder.fence
    return {
      holder,
      check: () => {
        life.throwIfKilled()
        if (!holds())
          throw new KdrError(`the lock was taken over by run ${table.held.get(target.identity)?.holder.run ?? 'unknown'}`, {
            code: 'lock-lost',
            exit: 'locked',
          })
      },
      release: async () => {
        life.throwIfKilled()
        if (holds()) table.held.delete(target.identity)
      },
    }
  },
  inspect: async (target) => {
    life.throwIfKilled()
    const current = table.held.get(target.identity)
    return current === undefined ? null : { holder: current.holder, alive: current.life.alive }
  },
})

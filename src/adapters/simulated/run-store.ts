// Keeps the simulation's run folders, the operator's files and the run lock in memory. They outlive each simulated kdr
// process, which is called a life. After a kill, a journal contains exactly what was durable, which may include an
// incomplete last line.
import { createHash } from 'node:crypto'
import { KdrError, usageError } from '../../errors.ts'
import { advise, kdr, kdrNext } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { TargetIdentity } from '../../model/node.ts'
import type { AcquiredLock, JournalFile, LockHolder, RunFolder, RunLock, RunStore } from '../../ports/run-store.ts'
import type { InputFileReader } from '../../ports/world.ts'
import type { Instant } from '../../units.ts'
import type { ProcessLife } from './clock.ts'
import { SIM_SNAPSHOT_FILE } from './zookeeper.ts'

export interface SimStoredRun {
  /** The complete lines of the run's journal. */
  readonly lines: string[]
  /** Whether a crash has left an incomplete line after `lines`. */
  torn: boolean
  /** The files that the run has saved for later, such as logs and copies of disks, by name. */
  readonly evidence: Map<string, string>
}

const openSimJournal = (run: SimStoredRun, life: ProcessLife): JournalFile => {
  life.throwIfKilled()
  // Opening a journal removes its incomplete last line.
  run.torn = false
  let closed = false
  return {
    append: (line) => {
      life.throwIfKilled()
      if (closed) throw new KdrError('the journal is closed', { code: 'journal-closed' })
      run.lines.push(line)
    },
    close: () => {
      closed = true
    },
  }
}

/**
 * Stores a file in the run's evidence folder, and returns its path. Nothing is overwritten: a taken name becomes
 * `name-2` and so on.
 */
const storeEvidence = (run: SimStoredRun, life: ProcessLife, name: string, content: string): string => {
  life.throwIfKilled()
  const [, stem = name, extension = ''] = /^(.*?)(\.[^./]+)?$/.exec(name) ?? []
  let freeName = name
  for (let count = 2; run.evidence.has(freeName); count += 1) freeName = `${stem}-${count}${extension}`
  run.evidence.set(freeName, content)
  return `evidence/${freeName}`
}

const createSimRunFolder = (id: string, run: SimStoredRun, life: ProcessLife): RunFolder => ({
  id,
  path: `/simulated/runs/${id}`,
  read: () => {
    life.throwIfKilled()
    return { lines: [...run.lines], torn: run.torn }
  },
  open: () => openSimJournal(run, life),
  evidence: (name, content) => storeEvidence(run, life, name, content),
  // `keep` is the form of `evidence` for a stream of bytes. In latin1, each byte is one character, so none is lost.
  keep: async (name, source) => {
    const chunks: Uint8Array[] = []
    for await (const chunk of source) chunks.push(chunk)
    return storeEvidence(run, life, name, Buffer.concat(chunks).toString('latin1'))
  },
})

export const createSimRunStore = (runs: Map<string, SimStoredRun>, life: ProcessLife): RunStore => ({
  create: (id) => {
    life.throwIfKilled()
    if (runs.has(id)) throw new KdrError(`run ${id} already exists`, { code: 'run-exists' })
    const run: SimStoredRun = { lines: [], torn: false, evidence: new Map() }
    runs.set(id, run)
    return createSimRunFolder(id, run, life)
  },
  find: (id) => {
    life.throwIfKilled()
    const run = runs.get(id)
    if (run === undefined)
      throw usageError(`there is no run ${id}`, advise`see ${kdrNext('runs', 'list')}`, 'run-not-found')
    return createSimRunFolder(id, run, life)
  },
  // Run ids begin with their time, so their order is the runs' order.
  list: () => {
    life.throwIfKilled()
    return [...runs.keys()].sort().reverse()
  },
})

/** Returns the reader of the operator's files and of the runs' evidence, which no crash changes. */
export const createSimFileReader = (
  files: ReadonlyMap<string, string>,
  runs: ReadonlyMap<string, SimStoredRun>,
  life: ProcessLife,
): InputFileReader => {
  const read = async (path: string): Promise<string> => {
    life.throwIfKilled()
    const [, run = '', name = ''] = /^\/simulated\/runs\/(.+)\/evidence\/(.+)$/.exec(path) ?? []
    const text = files.get(path) ?? runs.get(run)?.evidence.get(name)
    if (text === undefined) throw new KdrError(`cannot read ${path}`, { code: 'file-unreadable', exit: 'usage' })
    return text
  }
  return {
    read,
    digest: async (text) => createHash('sha256').update(text).digest('hex'),
    readZooKeeperFiles: async ([path = '']) => {
      const content = Buffer.from(await read(path), 'latin1')
      return {
        files: [{ name: SIM_SNAPSHOT_FILE, content }],
        sha256: createHash('sha256').update(content).digest('hex'),
      }
    },
  }
}

// The run lock. A holder whose process was killed counts as gone.

export class SimLockTable {
  readonly locks = new Map<string, { readonly holder: LockHolder; readonly life: ProcessLife }>()
  /** A number that rises with each new holder of a lock. A holder stores it as `fence`. */
  lastFencingToken = 0
}

const lockedError = (holder: LockHolder, alive: boolean): KdrError =>
  new KdrError(
    `run ${holder.run} of ${holder.user}@${holder.host} (process ${holder.pid}${alive ? '' : ', gone'}) holds the lock`,
    {
      code: 'locked',
      exit: 'locked',
      hint: alive
        ? `wait for it, or take over its lock: --take-over ${shellQuote(holder.run)}`
        : advise`resume it: ${kdr('runs', 'resume', holder.run)}, or take it over:
          --take-over ${shellQuote(holder.run)}`,
    },
  )

export const createSimLock = (table: SimLockTable, life: ProcessLife, now: () => Instant): RunLock => ({
  covers: 'this simulation',
  acquire: async (target: TargetIdentity, run, takeOver): Promise<AcquiredLock> => {
    life.throwIfKilled()
    const current = table.locks.get(target.identity)

    // A taken lock can be acquired in two ways: `takeOver` names the holder's run, or a run resumes after its own
    // process was killed.
    if (current !== undefined && takeOver !== current.holder.run && (current.life.alive || current.holder.run !== run))
      throw lockedError(current.holder, current.life.alive)

    table.lastFencingToken += 1
    const holder: LockHolder = {
      run,
      user: 'simulated',
      host: 'simulated',
      pid: 1000 + life.number,
      processStart: `life-${life.number}`,
      since: now(),
      fence: table.lastFencingToken,
    }
    table.locks.set(target.identity, { holder, life })

    const holds = () => table.locks.get(target.identity)?.holder.fence === holder.fence
    return {
      holder,
      check: () => {
        life.throwIfKilled()
        const owner = table.locks.get(target.identity)?.holder.run ?? 'unknown'
        if (!holds())
          throw new KdrError(`the lock was taken over by run ${owner}`, { code: 'lock-lost', exit: 'locked' })
      },
      release: async () => {
        life.throwIfKilled()
        if (holds()) table.locks.delete(target.identity)
      },
    }
  },
  inspect: async (target) => {
    life.throwIfKilled()
    const current = table.locks.get(target.identity)
    return current === undefined ? null : { holder: current.holder, alive: current.life.alive }
  },
})

// During a recovery, kdr copies its journal and its lock to the backup store, so that colleagues can watch or resume
// the run. All requests to that store are made by the team worker, a second process (`kdr runs sync --worker`). It
// reads its settings and calls as lines of JSON, and ends when its input does. This file has both ends of that pipe.
//
// The worker is a process and not a thread for two reasons:
// - A dead NFS server or name server blocks Node's thread pool. In the main process, that would block all file access
//   and the exit.
// - The worker survives a `kill -9` of the main process. It then uploads the last lines of the journal, and updates the
//   lock.
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { systemClock } from '../../adapters/system/clock.ts'
import { openSystemProcesses } from '../../adapters/system/process-mark.ts'
import { startCompanionProgram } from '../../adapters/system/programs.ts'
import { createFileRunStore, openStateFiles } from '../../adapters/system/run-store.ts'
import type { RunTurn } from '../../backup/runs/journal-copy.ts'
import type { CachedJournal, JournalKeys } from '../../backup/runs/team-store.ts'
import type { TeamCalls, TeamWorker } from '../../backup/runs/worker-calls.ts'
import { parseJsonObject } from '../../collections.ts'
import type { BucketSettings } from '../../config/backup.ts'
import type { ErrorCode } from '../../error-codes.ts'
import { type ExitName, errorCode, errorMessage, KdrError } from '../../errors.ts'
import { INSTALL_PATHS } from '../../lab/installed.ts'
import { type AdviceRecord, fromAdviceRecord, toAdviceRecord } from '../../model/advice.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import { type Millis, seconds } from '../../units.ts'
import type { Invocation } from '../invocation.ts'
import { openBackupStore } from './backup-store.ts'

export interface TeamWorkerSettings {
  readonly where: string
  readonly settings: BucketSettings
  readonly keys: JournalKeys
  /** kdr's state folder on this machine, and the subfolder for the files of this store. */
  readonly root: string
  readonly folder: string
}

interface WorkerReply {
  readonly id: number
  readonly result?: unknown
  readonly error?: {
    readonly message: string
    readonly code: ErrorCode
    readonly exit: ExitName
    readonly advice?: AdviceRecord
  }
}

/** The longest time that the worker keeps running after the main process has ended. */
const TEAM_WORKER_LINGER_MS: Millis = seconds(30)
/** Node's names for requests to the file system and to the name server. */
const THREAD_REQUEST_PATTERN = /^(?:FSReq|FileHandleCloseReq|GetAddrInfoReq)/

/** Opens the local files for one store: `cache` has the fetched journals, and `owed` the runs still to be uploaded. */
export const openTeamFiles = ({ folder }: Pick<TeamWorkerSettings, 'folder'>) => ({
  cache: openStateFiles<CachedJournal>(join(folder, 'cache')),
  owed: openStateFiles<RunTurn>(join(folder, 'owed')),
})

/** Parses a line of JSON. Returns null if a kill has cut the line, or if a library has printed something else. */
const parseMessage = (line: string): ReturnType<typeof parseJsonObject> => {
  try {
    return parseJsonObject(Buffer.from(line))
  } catch {
    return null
  }
}

const toError = ({ message, advice, ...options }: NonNullable<WorkerReply['error']>): KdrError =>
  new KdrError(message, { ...options, ...(advice && { hint: fromAdviceRecord(advice) }) })

/** Starts the worker process, and returns the calls to it. Keys go through the pipe, never through arguments. */
export const startTeamWorker = (settings: TeamWorkerSettings, env: Invocation['env']): TeamWorker => {
  const args = [join(INSTALL_PATHS.root, 'bin', 'kdr.js'), 'runs', 'sync', '--worker']
  const child = startCompanionProgram(process.execPath, args, { ...env, KDR_OUTPUT: 'json' })
  const pendingCalls = new Map<number, (reply: WorkerReply) => void>()
  let endError: WorkerReply['error']

  const fail = (why: string): void => {
    endError ??= { message: `the process that copies runs ${why}`, code: 'worker-ended', exit: 'failed' }
    for (const [id, settle] of pendingCalls) settle({ id, error: endError })
  }

  child.on('error', (error) => fail(`did not start: ${errorMessage(error)}`)).on('close', () => fail('has ended'))
  child.stdin.on('error', () => {})
  createInterface(child.stdout).on('line', (line) => {
    const reply = parseMessage(line) as WorkerReply | null
    if (reply !== null) pendingCalls.get(reply.id)?.(reply)
  })

  let lastId = 0
  const call = (name: string, argument?: unknown): Promise<never> =>
    new Promise((resolve, reject) => {
      const id = ++lastId
      pendingCalls.set(id, ({ result = null, error }) => {
        pendingCalls.delete(id)
        if (error === undefined) resolve(result as never)
        else reject(toError(error))
      })
      if (endError === undefined) child.stdin.write(`${JSON.stringify({ id, name, argument })}\n`)
      // The worker has already ended. `fail` keeps its first reason, and rejects this call with it.
      else fail('')
    })

  const names = ['listLocks', 'fetchJournals', 'catchUp', 'begin', 'hold', 'send', 'end'] as const
  const calls = Object.fromEntries(names.map((name) => [name, (argument?: unknown) => call(name, argument)]))
  return {
    ready: suppressUnhandledRejection(call('open', settings)),
    calls: calls as Record<(typeof names)[number], () => Promise<never>>,
    close: () => void child.stdin.end(),
  }
}

const openCalls = async (settings: TeamWorkerSettings) => {
  const [store, { createTeamCalls }] = await Promise.all([
    openBackupStore(settings, { create: false, forRuns: true }),
    import('../../backup/runs/worker-calls.ts'),
  ])
  const runs = createFileRunStore(settings.root)
  const machine = { runs, ...openTeamFiles(settings), clock: systemClock, processes: openSystemProcesses() }
  return createTeamCalls({ store, keys: settings.keys, ...machine })
}

/** Serves the calls inside the worker process. Returns when its kdr has ended and nothing is left to do. */
export const serveTeamWorker = async (host: NodeJS.Process): Promise<void> => {
  let opening: ReturnType<typeof openCalls> | undefined
  const running = new Set<Promise<unknown>>()
  const answer = async (name: keyof TeamCalls | 'open', argument: never): Promise<unknown> => {
    // The first call is always `open`, whose argument has the settings.
    opening ??= openCalls(argument)
    const { calls } = await opening
    return name === 'open' ? null : calls[name](argument)
  }

  const toReply = (error: unknown): Pick<WorkerReply, 'error'> => {
    const { exit = 'failed', hint } = error instanceof KdrError ? error : {}
    return {
      error: {
        message: errorMessage(error),
        code: (errorCode(error) ?? 'store-failed') as ErrorCode,
        exit,
        ...(hint && { advice: toAdviceRecord(hint) }),
      },
    }
  }

  // On exit, Node waits for hanging file and DNS requests, and timers no longer fire. So the worker kills itself if any
  // is left.
  const kill = () => host.kill(host.pid, 'SIGKILL')
  host.once('exit', () => host.getActiveResourcesInfo().some((name) => THREAD_REQUEST_PATTERN.test(name)) && kill())
  host.stdout.on('error', () => {})
  for await (const line of createInterface(host.stdin)) {
    const request = parseMessage(line)
    if (request === null) continue
    const work = answer(request['name'] as 'open', request['argument'] as never)
      .then((result) => ({ result }), toReply)
      .then((reply) => host.stdout.write(`${JSON.stringify({ id: request['id'], ...reply })}\n`))
      .finally(() => running.delete(work))
    running.add(work)
  }

  setTimeout(kill, TEAM_WORKER_LINGER_MS)
  await Promise.allSettled([opening?.then(({ finish }) => finish()), ...running])
}

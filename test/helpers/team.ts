// Machines of a team around one real directory store. Each has its own state folder and its own way to the store, which
// can fail. Their workers run in the test's process.
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { createFileRunStore, installJournal } from '../../src/adapters/system/run-store.ts'
import { createRunSharing, observeAndLock } from '../../src/backup/runs/sharing.ts'
import type { JournalKeys } from '../../src/backup/runs/team-store.ts'
import { createTeamCalls } from '../../src/backup/runs/worker-calls.ts'
import { mergeRunHistory, readTeamView } from '../../src/cli/run/team-history.ts'
import type { Team } from '../../src/cli/wiring/team.ts'
import { openTeamFiles } from '../../src/cli/wiring/team-worker.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { executeRun } from '../../src/engine/runner.ts'
import type { Runbook } from '../../src/engine/task.ts'
import { KdrError } from '../../src/errors.ts'
import { spellCommands } from '../../src/model/advice.ts'
import type { BackupStore } from '../../src/ports/backup-store.ts'
import type { Clock } from '../../src/ports/clock.ts'
import { type LampRoom, type LampRunOptions, prepareLampRun } from './lamps.ts'
import { NO_ABORT } from './no-abort.ts'
import { createTestFolder } from './temp-folder.ts'

type StoreLink = 'up' | 'down' | 'hanging' | 'read-only'

export const createTeamFolder = (): { readonly home: string; readonly where: string } => {
  const home = createTestFolder('team')
  mkdirSync(join(home, 'store'))
  return { home, where: join(home, 'store') }
}

const connectStore = (path: string, getLink: () => StoreLink): BackupStore => {
  const store = openDirectoryStore({ path, forGroup: true })
  const reach = async (writes: boolean): Promise<void> => {
    const link = getLink()
    if (link === 'hanging') await new Promise(() => {})
    if (link === 'down' || (link === 'read-only' && writes))
      throw new KdrError(`it is ${link}`, { code: 'store-denied' })
  }
  return {
    ...store,
    async *list(...given) {
      await reach(false)
      yield* store.list(...given)
    },
    put: (...given) => reach(true).then(() => store.put(...given)),
  }
}

interface MachineOptions {
  readonly keys?: Partial<JournalKeys>
  /** How far its clock is ahead. */
  readonly skew?: number
  /** No timer of the machine fires. */
  readonly sleeps?: boolean
}

interface TeamRunOptions extends LampRunOptions {
  readonly resume?: string
  readonly takeOver?: string
  readonly more?: (deps: RunDeps<null>) => Partial<RunDeps<null>>
}

let runCount = 0

export const createTeamMachine = (
  { home, where }: ReturnType<typeof createTeamFolder>,
  user: string,
  { keys, skew = 0, sleeps = false }: MachineOptions = {},
) => {
  const root = join(home, user)
  const runs = createFileRunStore(root)
  const files = openTeamFiles({ folder: join(root, 'team') })
  const state = { link: 'up' as StoreLink, warnings: [] as string[] }
  // Every answer counts as prompt, and only a hanging store makes a wait end: the load of the machine decides nothing.
  const clock: Clock = {
    ...systemClock,
    now: () => Date.now() + skew,
    monotonic: () => 0,
    sleep: (duration, signal) => systemClock.sleep(sleeps ? 60_000 : duration / 100, signal),
    deadline: (_, parent) => systemClock.deadline(state.link === 'hanging' ? 1 : 60_000, parent),
  }
  const startWorker = () => {
    const own = { user, host: `${user}-pc`, machine: user, namespace: '', boot: '', pid: ++runCount, processStart: '' }
    const { calls, finish } = createTeamCalls({
      store: connectStore(where, () => state.link),
      keys: { recipients: [], identities: [], passphrase: null, missing: null, ...keys },
      runs,
      ...files,
      clock: { ...clock, deadline: () => NO_ABORT },
      processes: { own, isGone: () => false },
    })
    return { ready: Promise.resolve(), calls, close: () => {}, finish, own }
  }
  const team: Team = {
    where,
    folder: root,
    ...files,
    startWorker,
    installJournal: (run, lines) => installJournal(root, run, lines),
  }
  const readHistory = async () => {
    const how = { clock, signal: NO_ABORT, quick: false }
    return mergeRunHistory(runs, [await readTeamView(team, startWorker(), how)])
  }
  /** Starts or resumes a run. `kill` ends its worker's input, as a kill -9 does. */
  const run = async (
    room: LampRoom,
    runbook: Runbook<null>,
    { resume, takeOver, more, ...options }: TeamRunOptions = {},
  ) => {
    const store = resume === undefined ? runs : (await readHistory()).store
    const worker = startWorker()
    const sharing = createRunSharing({
      team,
      worker,
      clock,
      process: worker.own,
      takeOver: takeOver ?? null,
      isSilent: false,
      warn: (text) => state.warnings.push(spellCommands(text)),
    })
    const { deps: plain, events } = prepareLampRun(room, runbook, options)
    const deps: RunDeps<null> = {
      ...plain,
      ports: { ...plain.ports, clock: systemClock },
      actor: worker.own,
      store,
      sharing,
      interrupt: { signal: sharing.lost, cause: () => null },
    }
    const changed = { ...deps, ...more?.(deps) }
    const all = { ...changed, observe: observeAndLock(changed.observe, sharing) }
    const result = executeRun(all, resume)
    const listNotes = () => events.flatMap((event) => (event.type === 'note' ? [event.text] : []))
    const kill = (): Promise<void> => worker.finish()
    return { result, listNotes, worker, sharing, kill }
  }
  return { state, runs, root, readHistory, run }
}

// Runs a recovery once and records what each task saw. A replay gives the same to a fresh copy of the tasks, without a
// cluster: no task acts or waits.
import { pick, pushToGroup } from '../../../src/collections.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import type { Runbook, RunbookPart } from '../../../src/engine/task/runbook.ts'
import { type ForEachPart, isWriteTask, type Task } from '../../../src/engine/task.ts'
import { walkRunbook } from '../../../src/engine/walk.ts'
import type { Survey } from '../../../src/model/survey.ts'
import type { BackupStore } from '../../../src/ports/backup-store.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import type { ReadWorld } from '../../../src/ports/world.ts'
import { seconds } from '../../../src/units.ts'
import { mapParts } from '../map-parts.ts'
import { operate } from '../operations.ts'
import { UNASKED_FACT } from '../unasked-facts.ts'
import { covers, type Fact, FactSet, type View } from './facts.ts'
import { failRead, interceptReads, interceptStore, watchReads } from './reads.ts'

export interface RecordedTask {
  readonly step: Task
  readonly world: ReadWorld
  /** The last survey before the task. */
  readonly earlier: Survey | undefined
  /** The surveys of its first `resolve`. */
  readonly surveys: Survey[]
  readonly reads: Map<string, unknown>
  /** What its guards were given. */
  guarded?: { readonly now: Survey; readonly target: unknown }
  /** What its `done` was given first and last. */
  readonly waits: { readonly now: Survey; readonly target: unknown }[]
  decision?: { readonly value: unknown }
}

export interface Recording {
  readonly deps: RunDeps<unknown>
  readonly store: BackupStore | null
  readonly tasks: Map<string, RecordedTask>
  readonly loops: Map<string, Survey[]>
  readonly branches: Map<string, string>
  /** The reads that tasks made themselves. */
  readonly reads: FactSet
}

const pickPorts = (world: ReadWorld) => pick(world, ['platform', 'kafka', 'backup', 'coordination', 'files'])

const toCallKey = ({ kind }: Fact, args: readonly unknown[]): string =>
  `${kind} ${JSON.stringify(args, (_, value) => (typeof value === 'bigint' ? `${value}` : value))}`

/** Returns a world that answers later as this one does now, and that saves nothing. */
const freezeWorld = (world: ReadWorld, earlierKeys: readonly string[]): ReadWorld => {
  const [settled, opened] = [earlierKeys.filter(world.hasSettled), [...world.listOpened()]]
  return {
    ...world,
    hasSettled: (key) => settled.includes(key),
    listOpened: () => opened,
    saveEvidence: (name) => name,
    saveFile: async (name) => name,
    reportProgress: () => {},
    incident: { ...world.incident, keepBaseline: () => {}, recordLoss: () => {} },
  }
}

const recordTask = (recording: Recording, step: Task, key: string, getLast: () => Survey | undefined): Task => {
  const { tasks } = recording
  const note = (fields: Partial<RecordedTask>) => Object.assign(tasks.get(key) ?? {}, fields)
  const resolve: Task['resolve'] = (world) => {
    if (tasks.has(key)) return step.resolve(world)
    const frozen = freezeWorld(world, [...tasks.keys()])
    const task: RecordedTask = { step, world: frozen, earlier: getLast(), surveys: [], reads: new Map(), waits: [] }
    tasks.set(key, task)
    const ports = interceptReads(pickPorts(world), (read, call, args) => {
      const result = call()
      recording.reads.add(read)
      task.reads.set(toCallKey(read, args), result)
      return result
    })
    const survey: ReadWorld['survey'] = async (aspects, selectWanted) => {
      const now = await world.survey(aspects, selectWanted)
      task.surveys.push(now)
      return now
    }
    return step.resolve({ ...world, ...ports, survey })
  }
  return {
    ...step,
    resolve,
    done: (now, target) => {
      tasks.get(key)?.waits.splice(1, 1, { now, target })
      return step.done(now, target)
    },
    ...(step.onDecided && {
      onDecided: (value: unknown) => {
        note({ decision: { value } })
        step.onDecided?.(value)
      },
    }),
    ...(isWriteTask(step) && {
      guards: step.guards.map((guard) => ({
        ...guard,
        check: (now: Survey, target: unknown) => {
          note({ guarded: { now, target } })
          return guard.check(now, target)
        },
      })),
    }),
  }
}

export const recordRun = async (deps: RunDeps<unknown>, store: BackupStore | null = null): Promise<Recording> => {
  const recording: Recording = {
    deps,
    store,
    tasks: new Map(),
    loops: new Map(),
    branches: new Map(),
    reads: new FactSet(),
  }
  let last: Survey | undefined
  const recordTasks = (parts: readonly RunbookPart[]) =>
    mapParts(parts, {
      step: (step, key) => recordTask(recording, step, key, () => last),
      choice: (choice) => choice,
      loop: (loop) => ({
        ...loop,
        items: (now) => {
          pushToGroup(recording.loops, loop.id, now)
          return loop.items(now)
        },
      }),
    })
  const restoreStore = interceptStore(store, watchReads(recording.reads.add))
  // A replay needs the runbook and the options that the operation has built.
  let built = deps
  const record = (scenario: Runbook<unknown>): Runbook<unknown> => ({
    ...scenario,
    steps: (options) => {
      built = { ...deps, scenario, options }
      return recordTasks(scenario.steps(options))
    },
  })
  const watched: RunDeps<unknown> = {
    ...deps,
    approver: createDrillApprover(true),
    pace: { poll: seconds(5), heartbeat: seconds(60) },
    observe: async (...request) => {
      last = await deps.observe(...request)
      return last
    },
    events: (event) => {
      if (event.type === 'choice.made') recording.branches.set(event.choose, event.branch)
      deps.events(event)
    },
  }
  const { why } = await operate(watched, undefined, record).finally(restoreStore)
  // Many disasters end badly on purpose. But after this failure, the search would silently miss the later tasks.
  if (why.includes(UNASKED_FACT)) throw new Error(why)
  return { ...recording, deps: built }
}

const createInstantClock = (begins: number): Clock => {
  let elapsed = 0
  return {
    now: () => begins + elapsed,
    monotonic: () => elapsed,
    sleep: async (length) => {
      elapsed += length
    },
    randomHex: (bytes) => '00'.repeat(bytes),
    deadline: () => new AbortController().signal,
  }
}

/** Answers as the cluster did. A read that the task did not make in the run fails, and so does the `hidden` one. */
export const replayWorld = (task: RecordedTask, view: View, hidden?: Fact): ReadWorld => {
  const { world, surveys, earlier, reads } = task
  let taken = 0
  return {
    ...world,
    ...interceptReads(pickPorts(world), (read, _, args) =>
      hidden && covers(hidden, read) ? failRead() : (reads.get(toCallKey(read, args)) ?? failRead()),
    ),
    clock: createInstantClock((surveys[0] ?? earlier)?.takenAt ?? world.clock.now()),
    survey: async () => {
      const now = surveys[taken++] ?? surveys.at(-1) ?? earlier
      if (now === undefined) throw new Error('the run had taken no survey yet')
      return view(now)
    },
  }
}

interface ReplayVisitor {
  /** May return another result for a decision than the recorded one. */
  readonly task: (step: Task, task: RecordedTask, key: string) => Promise<unknown>
  readonly loop?: (loop: ForEachPart, now: Survey) => Promise<unknown>
}

export const replay = ({ deps, tasks, loops, branches }: Recording, visit: ReplayVisitor): Promise<void> => {
  const loopSurveys = new Map([...loops].map(([id, surveys]) => [id, [...surveys]]))
  return walkRunbook(deps.scenario.steps(deps.options), {
    enter: () => {},
    phase: (_, walkParts) => walkParts(),
    choose: async (choice, walkBranch) => {
      for (const branch of choice.branches) if (branch.id === branches.get(choice.id)) await walkBranch(branch)
    },
    items: async (loop) => {
      const now = loopSurveys.get(loop.id)?.shift()
      if (now === undefined) return []
      await visit.loop?.(loop, now)
      return loop.items(now)
    },
    step: async (step, key) => {
      const task = tasks.get(key)
      if (task === undefined) return
      const decided = await visit.task(step, task, key)
      if (task.decision) step.onDecided?.(decided ?? task.decision.value)
      if (isWriteTask(step) && step.receipt && isWriteTask(task.step)) step.receipt.value = task.step.receipt?.value
    },
  })
}

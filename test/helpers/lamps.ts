// A toy domain for the engine's tests: lamps that are on or off, which a survey shows as its groups.
// The engine knows nothing of Kafka, so these tests need none.
import type { Gate, RunEvent, StoredJournalEntry } from '../../src/engine/events.ts'
import type { FailureChoice, GateAnswer, RunDeps } from '../../src/engine/interaction.ts'
import { readJournal } from '../../src/engine/journal.ts'
import {
  act,
  type Guard,
  type Runbook,
  type RunbookPart,
  type Task,
  verify,
  type WriteTask,
} from '../../src/engine/task.ts'
import { toEvidence } from '../../src/model/evidence.ts'
import { known, unknown } from '../../src/model/known.ts'
import { buildLossFinding } from '../../src/model/loss.ts'
import type { Survey } from '../../src/model/survey.ts'
import { diagnoseCluster } from '../../src/scenarios/shared/diagnose.ts'
import { createSimulation, type Simulation } from '../simulated/simulation.ts'

export interface LampRoom {
  readonly lamps: Map<string, string>
  /** Every lamp that was switched, in order. */
  readonly switched: string[]
  visible: boolean
  hooks: { before?: (lamp: string) => unknown; instead?: (lamp: string) => void }
}

export const createRoom = (...lamps: string[]): LampRoom => ({
  lamps: new Map(lamps.map((name) => [name, 'off'])),
  switched: [],
  visible: true,
  hooks: {},
})

export interface LampTarget {
  readonly lamp: string
}

export const getLampState = (now: Survey, lamp: string): string | null =>
  now.groups.known ? (now.groups.value.find(({ id }) => id === lamp)?.state ?? null) : null

const projectLampOn = (now: Survey, lamp: string): Survey =>
  now.groups.known
    ? {
        ...now,
        groups: known(
          now.groups.value.map((group) => (group.id === lamp ? { ...group, state: 'on' } : group)),
          'projected',
        ),
      }
    : now

export interface SwitchOnOptions {
  readonly guardTimeout?: number
  readonly effect?: WriteTask<LampTarget>['effect']
  readonly guards?: readonly Guard<LampTarget>[]
}

/** A step that switches a lamp on. A lamp that is `warming` counts as under way. */
export const switchOn = (
  room: LampRoom,
  lamp: string,
  { effect = 'restart', guards = [], ...timeouts }: SwitchOnOptions = {},
): Task =>
  act<LampTarget>({
    id: `switch-${lamp}`,
    title: `Switch ${lamp} on`,
    why: 'It is dark',
    effect,
    aspects: ['groups'],
    budget: { expected: 1000, deadline: 10_000 },
    guards,
    ...timeouts,
    challenge: () => lamp,
    resolve: async (world) => {
      const state = getLampState(await world.survey(), lamp)
      if (state === null) return { unknown: `${lamp} was not seen` }
      return state === 'on' ? { nothing: `${lamp} is on` } : { target: { lamp } }
    },
    preview: () => ({ sentence: `switch ${lamp} on`, changes: ['light'], commands: [`switch ${lamp}`] }),
    act: async () => {
      await room.hooks.before?.(lamp)
      room.switched.push(lamp)
      if (room.hooks.instead !== undefined) room.hooks.instead(lamp)
      else room.lamps.set(lamp, 'on')
      return undefined
    },
    expect: (now) => projectLampOn(now, lamp),
    done: (now) => {
      const state = getLampState(now, lamp)
      if (state === null) return { state: 'unknown', detail: `${lamp} was not seen` }
      return state === 'on'
        ? { state: 'done', detail: `${lamp} is on` }
        : { state: state === 'warming' ? 'under-way' : 'not-started', detail: `${lamp} is ${state}` }
    },
  })

export const verifyLight = (lamp: string): Task =>
  verify<LampTarget>({
    id: 'verify',
    title: 'Verify the light',
    why: 'Light is the point',
    aspects: ['groups'],
    proves: 'recovery',
    examined: (now) => toEvidence(now.groups.known ? now.groups.value.length : 0, 'lamp'),
    budget: { expected: 1000, deadline: 5000 },
    resolve: async () => ({ target: { lamp } }),
    preview: () => ({ sentence: `look at ${lamp}`, changes: [], commands: [] }),
    expect: (now) => now,
    done: (now) => ({
      state: getLampState(now, lamp) === 'on' ? 'done' : 'under-way',
      detail: `${lamp} is ${getLampState(now, lamp) ?? 'unseen'}`,
    }),
    loss: () => buildLossFinding('leaders', 'lamps lose nothing'),
  })

export const makeLampRunbook = (...parts: readonly RunbookPart[]): Runbook<null> => ({
  id: 'lights',
  title: 'Lights out',
  verdict: 'healthy',
  symptoms: ['dark'],
  objectives: { rto: 600_000, rpoRecords: 0 },
  outline: [],
  steps: () => parts,
})

export interface LampRun {
  readonly simulation: Simulation
  readonly events: RunEvent[]
  readonly asked: Gate[]
  readonly deps: RunDeps<null>
  readonly interrupt: AbortController
}

export interface LampRunOptions {
  readonly answer?: (gate: Gate) => boolean | Promise<boolean>
  readonly choices?: FailureChoice[]
  readonly approver?: RunDeps<null>['approver']
  readonly force?: readonly string[]
  readonly simulation?: Simulation
}

/** Dependencies of a run over simulated ports; surveys show the room. */
export const prepareLampRun = (room: LampRoom, scenario: Runbook<null>, runOptions: LampRunOptions = {}): LampRun => {
  const simulation = runOptions.simulation ?? createSimulation({ seed: 7, mode: 'kraft' })
  const events: RunEvent[] = []
  const asked: Gate[] = []
  const interrupt = new AbortController()
  const choices = [...(runOptions.choices ?? [])]
  const ask = async (gate: Gate): Promise<GateAnswer> => {
    asked.push(gate)
    return { approved: (await runOptions.answer?.(gate)) ?? true, by: 'operator', answer: gate.challenge }
  }
  const deps: RunDeps<null> = {
    scenario,
    options: null,
    diagnose: diagnoseCluster,
    ports: simulation.ports,
    write: simulation.write,
    store: simulation.store,
    lock: simulation.lock,
    mode: 'interactive',
    observe: async () => surveyRoom(room, simulation),
    events: (event) => events.push(event),
    interrupt: { signal: interrupt.signal, cause: () => (interrupt.signal.aborted ? 'SIGINT' : null) },
    redact: (text) => text.replaceAll('hunter2', '‹redacted›'),
    actor: { user: 'ada', host: 'laptop', pid: 1 },
    force: runOptions.force ?? [],
    approver: runOptions.approver ?? { ask },
    failureHandler: {
      by: choices.length > 0 ? 'operator' : 'policy',
      choose: async () => choices.shift() ?? { choice: 'stop' },
    },
    takeOver: null,
    pastRunsSeconds: [],
    pace: { poll: 100, heartbeat: 1000 },
  }
  return { simulation, events, asked, deps, interrupt }
}

const surveyRoom = (room: LampRoom, simulation: Simulation): Survey => {
  const none = unknown<never>('not asked', 'toy')
  return {
    takenAt: simulation.clock.now(),
    target: simulation.identity,
    clusterId: none,
    members: none,
    brokers: none,
    coordination: none,
    registry: none,
    schemas: none,
    partitions: none,
    reassigning: none,
    connect: none,
    canary: none,
    logs: none,
    lagging: none,
    throttles: none,
    progress: none,
    transactions: none,
    contents: none,
    rights: none,
    clients: none,
    applications: none,
    volumes: none,
    deployment: none,
    groups: room.visible
      ? known(
          [...room.lamps].map(([id, state]) => ({ id, state })),
          'toy',
        )
      : unknown('it is too dark', 'toy'),
  }
}

export const readRunJournal = ({ simulation }: LampRun, run: string): readonly StoredJournalEntry[] =>
  readJournal(simulation.store.find(run)).lines
export const listEntryTypes = (entries: readonly { readonly type: string }[]): readonly string[] =>
  entries.map(({ type }) => type)

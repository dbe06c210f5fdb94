// Whole runs in the simulation, composed as src/cli composes them: the same scenario, engine, survey
// and judgement, with virtual time.
import { sumBy } from '../../src/collections.ts'
import { createDrillApprover, createGrantApprover } from '../../src/engine/approval.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { type JournalLine, readJournal } from '../../src/engine/journal.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../src/judgement/findings.ts'
import { diagnoseCluster } from '../../src/scenarios/shared/diagnose.ts'
import type { RecoveryOptions } from '../../src/scenarios/shared/scenario.ts'
import { createSurveyTaker } from '../../src/survey/observe.ts'
import { seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { singleBrokerRunbook } from '../helpers/runbooks.ts'
import { createSimulation, type Simulation, type SimulationOptions } from './simulation.ts'
import { forbidUnaskedFacts } from './unasked-facts.ts'

export const openSimulation = (options: Partial<SimulationOptions> = {}): Simulation =>
  createSimulation({ seed: 1, mode: 'zookeeper', ...options })

export interface ComposedRun {
  readonly deps: RunDeps<RecoveryOptions>
  readonly events: RunEvent[]
}

export const composeRun = (
  simulation: Simulation,
  given: Partial<RunDeps<RecoveryOptions>> & {
    readonly broker?: number
    readonly ifNeeded?: boolean
    readonly ifStalled?: boolean
    readonly gone?: readonly number[]
    readonly schemas?: RecoveryOptions['schemas']
    readonly snapshot?: RecoveryOptions['snapshot']
  } = {},
): ComposedRun => {
  const events: RunEvent[] = []
  const {
    broker = null,
    ifNeeded = false,
    ifStalled = false,
    gone = [],
    schemas = null,
    snapshot = null,
    ...overrides
  } = given
  const deps: RunDeps<RecoveryOptions> = {
    scenario: singleBrokerRunbook,
    options: {
      broker,
      ifNeeded: ifNeeded || ifStalled,
      ifStalled,
      gone,
      schemas,
      snapshot,
      thresholds: DEFAULT_HEALTH_THRESHOLDS,
      stability: seconds(5),
    },
    diagnose: diagnoseCluster,
    ports: simulation.ports,
    write: simulation.write,
    store: simulation.store,
    lock: simulation.lock,
    observe: createSurveyTaker(simulation.ports, {
      endpoints: simulation.endpoints,
      zookeeper: simulation.zookeeperServers,
      deadline: seconds(6),
      stability: overrides.options?.stability ?? seconds(5),
    }),
    events: (event) => events.push(event),
    interrupt: { signal: NO_ABORT, cause: () => null },
    redact: (text) => text,
    actor: { user: 'ada', host: 'laptop', pid: 1 },
    force: [],
    approver: createDrillApprover(),
    failureHandler: { by: 'policy', choose: async () => ({ choice: 'stop' }) },
    mode: 'drill',
    takeOver: null,
    pastRunsSeconds: [],
    pace: { poll: 500, heartbeat: seconds(15) },
    ...overrides,
  }
  return { deps: { ...deps, ...forbidUnaskedFacts(deps.scenario, deps.observe) }, events }
}

/** The journal of a real cluster: kdr resumes no run on a simulated one. */
export const composeRealRun = (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) => {
  const { ports } = simulation
  const identity = async (signal: AbortSignal) => ({
    ...(await ports.platform.identity(signal)),
    platform: 'process' as const,
  })
  return composeRun(simulation, { ports: { ...ports, platform: { ...ports.platform, identity } }, ...given }).deps
}

export const makeGrantApprover = (cluster: string, ...allow: ('restart' | 'change' | 'stop' | 'delete')[]) =>
  createGrantApprover({ allow, confirm: cluster, acceptLoss: [] }, cluster)

/** These steps stop or start all nodes that their one intent names. */
const STEPS_ON_SEVERAL_NODES = ['stop-controllers', 'start-controllers', 'hold-brokers']

const countIntendedEffects = (line: JournalLine): number => {
  if (line.type !== 'step.intent') return 0
  return STEPS_ON_SEVERAL_NODES.includes(line.step) ? (line.target as { members: string[] }).members.length : 1
}

/** Each start and stop must have a durable intent before it. */
export const findEffectsWithoutIntent = ({ world, store }: Simulation): readonly string[] => {
  const intents = sumBy(
    store.list().flatMap((run) => readJournal(store.find(run)).lines),
    countIntendedEffects,
  )
  const effects = world.effects.filter(({ by, what }) => by === 'kdr' && (what === 'start' || what === 'stop')).length
  return effects > intents ? [`${effects} effects, but only ${intents} intents`] : []
}

/** The invariants that must hold for every seed, after any fault. */
export const listViolations = (simulation: Simulation): readonly string[] => {
  const { world } = simulation
  const problems: string[] = []
  for (const { topic, partition, unclean, missing } of world.elections) {
    if (unclean || missing > 0)
      problems.push(`${topic}-${partition} was given a leader that lacked ${missing} acknowledged records`)
  }
  for (const { topic, partition, offset } of world.lost())
    problems.push(`acknowledged record ${offset} of ${topic}-${partition} is gone`)
  problems.push(...findEffectsWithoutIntent(simulation))
  if (world.emptied()) problems.push('an empty disk was elected by the quorum')
  return problems
}

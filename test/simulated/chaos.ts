// Chaos tests: any scenario on any cluster after any incident. kdr itself is killed, calls hang, changes lose their
// answers, and another incident happens while kdr waits at a gate. Whatever the outcome, kdr must not make anything
// worse, and no good news may be false.
import { createSeededRandom, type SeededRandom } from '../../src/adapters/simulated/clock.ts'
import { getSimNode } from '../../src/adapters/simulated/cluster.ts'
import { listGateLosses } from '../../src/engine/accepted-loss.ts'
import { createDrillApprover } from '../../src/engine/approval.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { Approver, RunResult } from '../../src/engine/interaction.ts'
import type { Runbook } from '../../src/engine/task.ts'
import { KdrError } from '../../src/errors.ts'
import { interceptRequests } from '../../src/ports/intercept.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import { loadRunbook, type RecoveryOptions } from '../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../src/units.ts'
import { judgeKeptRecords, judgeStatedLoss } from '../chaos/judge.ts'
import { pickRandom } from '../chaos/plan.ts'
import {
  checkAssessmentClaims,
  checkDiagnosisClaims,
  checkHealthClaims,
  checkResultClaims,
  type SavedBaseline,
  saveBaseline,
} from './false-claims.ts'
import { composeRun, findEffectsWithoutIntent } from './harness.ts'
import {
  CRASH_LOOP_INCIDENTS,
  drawIncidentPlan,
  FOLDER_INCIDENTS,
  type IncidentKind,
  type IncidentPlan,
  injectIncident,
  injectIncidents,
  LOSS_INCIDENTS,
  OUTAGE_INCIDENTS,
} from './incidents.ts'
import type { AcknowledgedRecord } from './inspector.ts'
import { handOverRecords } from './ledger.ts'
import type { MisbehaviourOptions } from './misbehaviour.ts'
import { diagnoseComposed, operate } from './operations.ts'
import { checkSameFigures } from './same-figures.ts'
import type { Simulation, SimulationOptions } from './simulation.ts'

/** Most of a run is polling, which is not under test here. */
const SLOW_POLLING = { poll: seconds(10), heartbeat: seconds(60) }
const HANGING_CALLS = [
  'kafka.metadata',
  'platform.members',
  'kafka.ping',
  'coordination.get',
  'kafka.quorum',
  'kafka.endOfEpoch',
  'platform.replicas',
]

/** The incidents here hit nodes. Stuck partitions have tests of their own. */
const NODE_SCENARIOS = SCENARIOS.filter(({ verdict }) => verdict !== 'at-risk')

export interface ChaosCase extends IncidentPlan {
  readonly scenario: string
  readonly broker: number | null
  /** Runs the command that `kdr diagnose` advises instead, if there is one. */
  readonly advised: boolean
  /** An incident that happens while kdr waits at its first gate. */
  readonly meanwhile: IncidentKind | null
  /** kdr is killed after this journal line, and resumed. */
  readonly crash: number | null
  /** The operator forces every guard that can be forced as a loss, and confirms every loss. */
  readonly acceptsLoss: boolean
  /** The share of kdr's changes that take effect, but lose their answer. */
  readonly lostAnswers: number
}

const drawPortFaults = (random: SeededRandom, ids: readonly number[]): MisbehaviourOptions => {
  const probability = random.next() < 0.5 ? 0 : random.next() / 10
  return {
    hang: HANGING_CALLS.map((call) => ({ call, probability })),
    silentPing: { probability },
    ...(random.next() < 0.2 ? { exitAfterStart: { after: 3000, times: 1 } } : {}),
    ...(random.next() < 0.2 ? { slowStart: { by: 40_000 }, slowCatchUp: { by: 20_000, probability: 0.5 } } : {}),
    ...(random.next() < 0.08 ? { hiddenDisks: [pickRandom(random, ids)] } : {}),
    ...(random.next() < 0.04 ? { hiddenTopics: ['orders'] } : {}),
  }
}

/**
 * Some topics allow unclean election. Not on combined nodes: while their quorum is lost it is unknown which replicas
 * are in sync, and Kafka itself loses records, with kdr or without.
 */
const drawUncleanTopics = (
  { shape, options }: IncidentPlan,
  random: SeededRandom,
): Pick<SimulationOptions, 'topics'> => {
  const loose = random.next() < 0.5 && !['combined', 'half combined'].includes(shape)
  if (!loose || options.topics === undefined) return {}
  const unclean = { 'unclean.leader.election.enable': 'true' }
  return {
    topics: options.topics.map((topic) =>
      topic.name === 'loose' ? { ...topic, configs: { ...topic.configs, ...unclean } } : topic,
    ),
  }
}

/** `overrides` replace what is drawn, to test one particular case. */
export const drawChaosCase = (seed: number, overrides: Partial<ChaosCase> = {}): ChaosCase => {
  const random = createSeededRandom(seed, 'bad night')
  const incidents =
    overrides.incidents ??
    Array.from({ length: random.between(1, 3) }, () =>
      pickRandom(random, [...OUTAGE_INCIDENTS, ...LOSS_INCIDENTS, ...FOLDER_INCIDENTS]),
    )
  const plan = drawIncidentPlan(seed, {
    incidents,
    ...(overrides.shape === undefined ? {} : { shape: overrides.shape }),
  })
  const scenario = pickRandom(random, NODE_SCENARIOS).id
  const ids = plan.options.ids ?? [1, 2, 3]
  // A broker that restarts by itself on an empty disk may lose records that kdr cannot protect.
  const restartPolicy = incidents.some(isLossIncident) ? 'never' : (plan.options.restartPolicy ?? 'never')
  // kdr cannot detect a broker that already runs without its records if it may not read the disk.
  const visible = incidents.includes('led empty') ? { hiddenDisks: [] } : {}
  const options = {
    ...plan.options,
    ...drawUncleanTopics(plan, random),
    registries: scenario === 'schema-registry' ? 2 : 0,
    restartPolicy,
    ...overrides.options,
    faults: { ...drawPortFaults(random, ids), ...visible, ...overrides.options?.faults },
  }
  const drawn = {
    broker: pickRandom(random, [null, ...ids]),
    advised: random.next() < 0.6,
    meanwhile: random.next() < 0.3 ? pickRandom(random, OUTAGE_INCIDENTS) : null,
    crash: random.next() < 0.3 ? random.between(1, 60) : null,
    acceptsLoss: random.next() < 0.3,
    lostAnswers: random.next() < 0.25 ? 0.2 : 0,
  }
  // kdr cannot stop the platform from starting a broker on an empty mount point.
  const alone = drawn.meanwhile === 'unmounted' ? { restartPolicy: 'never' as const } : {}
  return { ...plan, scenario, ...drawn, ...overrides, options: { ...options, ...alone } }
}

/** Draws an outage of many of nine brokers, which start in groups and arrive in a random order. */
export const drawNineBrokerCase = (seed: number): ChaosCase => {
  const random = createSeededRandom(seed, 'nine brokers')
  const before = Array.from({ length: random.between(0, 2) }, () =>
    pickRandom(random, ['last in sync', 'hang', 'moving', 'ails', 'wiped', 'older disk', ...FOLDER_INCIDENTS] as const),
  )
  return drawChaosCase(seed, {
    shape: 'nine',
    incidents: [...before, pickRandom(random, ['many brokers', 'many brokers', 'power cut', 'blackout'] as const)],
    scenario: 'multi-broker',
    advised: true,
    crash: random.next() < 0.3 ? random.between(1, 200) : null,
    options: { faults: { slowStart: { by: seconds(100), probability: 0.8, isRandom: true } } },
  })
}

/** Draws a crash loop, mostly in a StatefulSet, and sometimes after another incident. */
export const drawCrashLoopCase = (seed: number): ChaosCase => {
  const random = createSeededRandom(seed, 'crash loop')
  const before = random.next() < 0.5 ? [pickRandom(random, ['kill', 'stop', 'quorum', 'power cut'] as const)] : []
  return drawChaosCase(seed, {
    shape: pickRandom(random, ['tidy', 'tidy', 'five', 'combined'] as const),
    incidents: [pickRandom(random, CRASH_LOOP_INCIDENTS), ...before],
    advised: true,
    meanwhile: null,
    options: { set: random.next() < 0.75, restartPolicy: 'always' },
  })
}

const isLossIncident = (incident: IncidentKind): boolean =>
  incident === 'unmounted' || [...LOSS_INCIDENTS, ...FOLDER_INCIDENTS].some((loss) => loss === incident)

/**
 * Injects the `meanwhile` incident before its first answer. Approves everything, but a loss of records only with
 * `acceptsLoss`.
 */
const makeSlowApprover = (
  simulation: Simulation,
  { meanwhile, acceptsLoss }: ChaosCase,
  random: SeededRandom,
  onIncident: (description: string) => void,
  accepted: Set<string>,
): Approver => {
  const { ask } = createDrillApprover(acceptsLoss)
  let left = meanwhile
  return {
    ask: async (gate, signal) => {
      const incident = left
      left = null
      if (incident !== null) {
        onIncident((await injectIncident(simulation, incident, random)).description)
        await simulation.clock.sleep(pickRandom(random, [1000, 30_000]))
      }
      const answer = await ask(gate, signal)
      if (answer.approved) for (const name of listGateLosses(gate)) accepted.add(name)
      return answer
    },
  }
}

const readAdvice = async (simulation: Simulation): Promise<Pick<ChaosCase, 'scenario' | 'broker'> | null> => {
  return (await diagnoseComposed(composeRun(simulation).deps)).diagnosis.recovery
}

export interface ChaosResult {
  readonly simulation: Simulation
  readonly story: readonly string[]
  readonly result: RunResult | null
  readonly problems: readonly string[]
}

/**
 * kdr reads the disk of a stopped broker for this only while the leader is alone in the ISR, and cannot read a hidden
 * one. A topic that allows unclean election has given the record up.
 */
const canFindStranded = (
  { world }: Simulation,
  { meanwhile, options }: ChaosCase,
  { topic, partition }: AcknowledgedRecord,
): boolean =>
  meanwhile === null &&
  (options.faults?.hiddenDisks ?? []).length === 0 &&
  options.faults?.files === undefined &&
  !options.topics?.some(({ name, configs = {} }) => name === topic && 'unclean.leader.election.enable' in configs) &&
  world.partitions().some((each) => each.topic.name === topic && each.index === partition && each.isr.length === 1)

const listHarms = (simulation: Simulation, wasEmptied: boolean): readonly string[] => [
  ...simulation.world.harms,
  ...(simulation.world.emptied() && !wasEmptied ? ['an empty disk was elected by the quorum'] : []),
  ...findEffectsWithoutIntent(simulation),
]

const DEADLINE_PATTERN = /(?:no progress for|not done within) \d/

/** Names a wait that has lasted until its deadline, while a node had a fault with which it could not come. */
const findFutileWait = ({ world, state }: Simulation, event: RunEvent): readonly string[] => {
  const text = (event.type === 'step.failed' && event.why) || (event.type === 'step.settled' && event.detail) || ''
  const broken = world.members().find(({ name }) => getSimNode(state, name).startupFault !== null)
  return broken !== undefined && DEADLINE_PATTERN.test(text) ? [`kdr waited in vain for ${broken.name}: ${text}`] : []
}

const loseAnswers = ({ write }: Simulation, { seed, lostAnswers }: ChaosCase, story: string[]) => {
  const random = createSeededRandom(seed, 'lost answers')
  return interceptRequests(write, (send, _, path) => {
    const answer = send()
    if (!(answer instanceof Promise) || random.next() >= lostAnswers) return answer
    story.push(`${path.join('.')} loses its answer`)
    return answer.then(() => Promise.reject(new KdrError('the connection was reset', { code: 'broker-unreachable' })))
  })
}

/** These cases also end with `kdr assess` and `kdr verify`. */
const ASSESS_EVERY_NTH = 4

/** `build` changes the runbook, for example to remove a safeguard. */
export const runChaosCase = async (
  chaosCase: ChaosCase,
  build = (runbook: Runbook<RecoveryOptions>) => runbook,
): Promise<ChaosResult> => {
  const saved: SavedBaseline[] = []
  const { simulation, injected } = await injectIncidents(chaosCase, async (healthy) => {
    if (chaosCase.seed % ASSESS_EVERY_NTH === 0) saved.push(await saveBaseline(healthy))
  })
  const story = injected.map(({ description }) => description)
  await simulation.clock.sleep(seconds(60))
  const claims = [...(await checkDiagnosisClaims(simulation))]
  const readBalance = handOverRecords(simulation, {
    isFindable: (record) => canFindStranded(simulation, chaosCase, record),
    forgotten: injected.flatMap(({ forgotten = [] }) => forgotten),
  })
  const wasEmptied = simulation.world.emptied() || chaosCase.meanwhile === 'emptied'
  const events: RunEvent[] = []
  const accepted = new Set<string>()
  const random = createSeededRandom(chaosCase.seed, 'meanwhile')
  const advised = chaosCase.advised ? await readAdvice(simulation) : null
  const broker = advised === null ? chaosCase.broker : advised.broker
  const entry = SCENARIOS.find(({ id }) => id === (advised?.scenario ?? chaosCase.scenario))
  if (entry === undefined) throw new Error(`there is no scenario ${chaosCase.scenario}`)
  const scenario = await loadRunbook(entry)
  const force = chaosCase.acceptsLoss ? ['UNCLEAN', 'G2'] : []
  const logIncident = (description: string) => void story.push(`meanwhile: ${description}`)
  const composeDeps = (current: Simulation) =>
    composeRun(current, {
      scenario,
      force,
      pace: SLOW_POLLING,
      write: loseAnswers(current, chaosCase, story),
      events: (event) => {
        events.push(event)
        claims.push(...findFutileWait(current, event))
      },
      approver: makeSlowApprover(simulation, chaosCase, random, logIncident, accepted),
      ...(broker === null ? {} : { broker }),
    }).deps
  if (chaosCase.crash !== null) simulation.crashAfterLine(chaosCase.crash)
  const first = await operate(composeDeps(simulation), undefined, build).catch(() => null)
  const after = first === null ? simulation.reboot() : simulation
  const [id] = after.store.list()
  const result = first ?? (id === undefined ? null : await operate(composeDeps(after), id, build).catch(() => null))
  await after.clock.sleep(seconds(15))
  const balance = readBalance(accepted)
  const harms = [...judgeKeptRecords(balance), ...listHarms(after, wasEmptied)]
  claims.push(...checkResultClaims(after, result), ...judgeStatedLoss(events, balance))
  claims.push(...checkSameFigures(after.beside().store, events))
  // A crash that was planned for the recovery must not hit these.
  const later = after.reboot()
  claims.push(...(await checkDiagnosisClaims(later)))
  for (const baseline of saved)
    claims.push(...(await checkAssessmentClaims(later, baseline)), ...(await checkHealthClaims(later)))
  return { simulation: later, story, result, problems: [...harms, ...claims] }
}

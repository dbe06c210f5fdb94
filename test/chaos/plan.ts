// The faults of one episode, drawn from a seed, as one line: `kill:b1 wait:11 wipe:q2 wait:1 @3:kill:b2`.
// b1 to b3 are brokers, q1 to q3 controllers or ZooKeeper servers. `@3:` means 3 s after kdr's first start or stop.
// `@diagnosed:` means between kdr's diagnosis and its first run.
import { createSeededRandom, type SeededRandom } from '../../src/adapters/simulated/clock.ts'
import { type Millis, seconds } from '../../src/units.ts'

export const BROKER_NODES = ['b1', 'b2', 'b3']
const QUORUM_NODES = ['q1', 'q2', 'q3']
export const ALL_NODES = [...BROKER_NODES, ...QUORUM_NODES]

/**
 * - `rollback` puts an older disk back, and `trim` removes the oldest segments from the disk of a killed broker.
 * - `powercut` and `blackout` take the last seconds of each log. Only after a `blackout` does the machine show a reboot.
 * - `readonly` breaks a log directory, and `isolate` separates a broker from the others, until an operator repairs it.
 * - `restart` is a supervisor that starts a killed node. `start` is a colleague who starts a broker by hand.
 * - `unclean` puts unclean.leader.election.enable=true into the files of these nodes, before the clients begin.
 * - `minisr:topics` and `minisr:cluster` are a colleague who lowers min.insync.replicas to 1 during the outage.
 * - `recopy:b3,b2` gives b3 a new disk, and `raise:b3,b2` gives it a new replica. It then copies slowly from b2.
 * - `save` stores a saved state, as a round of `kdr protect` does.
 * - `transact` and `compact` add clients that use transactions, and that delete keys of a compacted topic.
 */
const PLAN_ACTIONS = [
  'kill',
  'stop',
  'hang',
  'wipe',
  'rollback',
  'trim',
  'powercut',
  'blackout',
  'readonly',
  'isolate',
  'restart',
  'reassign',
  'recopy',
  'raise',
  'save',
  'transact',
  'compact',
  'unclean',
  'minisr',
  'start',
  'killkdr',
  'wait',
] as const
export type PlanAction = (typeof PLAN_ACTIONS)[number]

export interface PlanStep {
  readonly text: string
  readonly action: PlanAction
  /** Nodes, or the seconds of a `wait`. */
  readonly args: readonly string[]
  /** null: before kdr is called. */
  readonly delay: Millis | 'diagnosed' | null
}

const parseDelay = (text: string | undefined): PlanStep['delay'] => {
  if (text === undefined) return null
  return text === 'diagnosed' ? text : seconds(Number(text))
}

export const parsePlan = (plan: string): readonly PlanStep[] =>
  plan.split(' ').map((text) => {
    const [, delay, name, args] = /^(?:@(\d+|diagnosed):)?([a-z]+)(?::(.+))?$/.exec(text) ?? []
    const action = PLAN_ACTIONS.find((each) => each === name)
    if (action === undefined) throw new Error(`${text} is none of ${PLAN_ACTIONS.join(', ')}`)
    return {
      text,
      action,
      args: args === 'all' ? ALL_NODES : (args?.split(',') ?? []),
      delay: parseDelay(delay),
    }
  })

type FaultKind = readonly [action: PlanAction, pool: readonly string[], nodes: number, weight: number]

const FAULT_KINDS: readonly FaultKind[] = [
  ['kill', BROKER_NODES, 1, 6],
  ['stop', BROKER_NODES, 1, 2],
  ['hang', BROKER_NODES, 1, 3],
  ['wipe', BROKER_NODES, 1, 4],
  ['rollback', BROKER_NODES, 1, 4],
  ['powercut', BROKER_NODES, 1, 4],
  ['readonly', BROKER_NODES, 1, 2],
  ['isolate', BROKER_NODES, 1, 4],
  ['restart', BROKER_NODES, 1, 5],
  ['restart', QUORUM_NODES, 1, 2],
  ['kill', QUORUM_NODES, 1, 2],
  ['kill', QUORUM_NODES, 2, 2],
  ['hang', QUORUM_NODES, 1, 2],
  ['wipe', QUORUM_NODES, 1, 3],
  ['rollback', QUORUM_NODES, 1, 2],
  ['kill', ALL_NODES, 6, 2],
  ['powercut', ALL_NODES, 6, 2],
  ['blackout', ALL_NODES, 6, 3],
]

/** Within a broker's session, and after its end. */
const PAUSES_SECONDS = [1, 11]

export const pickRandom = <T>(random: SeededRandom, all: readonly T[]): T => all[random.between(0, all.length - 1)] as T

export const pickSeveral = <T>(random: SeededRandom, all: readonly T[], count: number): readonly T[] => {
  const left = [...all]
  return Array.from(
    { length: Math.min(count, all.length) },
    () => left.splice(random.between(0, left.length - 1), 1)[0] as T,
  )
}

/** Without most disks of the quorum, or all disks of the brokers, a cluster needs its backups. */
const needsBackup = (kinds: readonly FaultKind[]): boolean =>
  kinds.filter(([action, pool]) => pool === QUORUM_NODES && ['wipe', 'rollback'].includes(action)).length > 1 ||
  kinds.filter(([action, pool]) => pool === BROKER_NODES && action === 'wipe').length === BROKER_NODES.length

const drawKinds = (random: SeededRandom, count: number): readonly FaultKind[] => {
  const weighted = FAULT_KINDS.flatMap((kind) => Array.from({ length: kind[3] }, () => kind))
  const kinds = Array.from({ length: count }, () => pickRandom(random, weighted))
  return needsBackup(kinds) ? drawKinds(random, count) : kinds
}

const TRIM_CHANCE = 0.15

/**
 * May add the removal of old segments as the last fault before kdr is called, preferably on a broker that is `hit`
 * already. Its own random numbers leave the other faults of each seed as they are.
 */
const addTrim = (seed: number, steps: string[], hit: string[]): void => {
  const random = createSeededRandom(seed, 'trim')
  if (random.next() >= TRIM_CHANCE) return
  const node = pickRandom(random, [...BROKER_NODES, ...hit.filter((each) => BROKER_NODES.includes(each))])
  hit.push(node)
  // A real broker needs this time to close its first segment.
  steps.unshift('wait:6')
  steps.push(`trim:${node}`, `wait:${pickRandom(random, PAUSES_SECONDS)}`)
}

const drawFaultDuringRun = (random: SeededRandom): string => {
  const usual = ['killkdr', 'start', `kill:${pickRandom(random, ALL_NODES)}`]
  return `@${random.between(0, 8)}:${pickRandom(random, [...usual, ...usual, `hang:${pickRandom(random, BROKER_NODES)}`])}`
}

/** What the clients do beside their plain writes, each with its chance. */
const WORKLOADS = { transact: 0.35, compact: 0.35, reassign: 0.12 }

/** With unclean election on, Kafka itself elects a stale replica that runs, so these would lose records without kdr. */
const STALE_LEADER_PATTERN = /restart:b|:start|isolate|reassign|^@\d+:(?:kill|hang):b/

/**
 * Adds changes of settings to the faults `before` kdr is called. They matter most when several brokers are down. Their
 * own random numbers leave the other faults of each seed as they are.
 */
const addSettings = (seed: number, before: readonly string[], during: readonly string[], brokersHit: number) => {
  const random = createSeededRandom(seed, 'settings')
  const chance = brokersHit > 1 ? 0.45 : 0.1
  const mayBeUnclean = ![...before, ...during].some((step) => STALE_LEADER_PATTERN.test(step))
  // Odd seeds have KRaft. With ZooKeeper, any one broker may be the controller.
  const controllers = seed % 2 === 1 ? QUORUM_NODES : [pickRandom(random, BROKER_NODES)]
  return [
    ...(random.next() < chance && mayBeUnclean ? [`unclean:${controllers}`] : []),
    ...before,
    ...(random.next() < chance ? [`minisr:${pickRandom(random, ['topics', 'cluster'])}`] : []),
    ...during,
  ]
}

/** The share of seeds in which the last in-sync replica loses its disk, so that kdr has to elect another. */
const LAST_COPY_CHANCE = 0.2

/** Before that loss, another replica is still being copied, or both others have failed. Any moment may be saved. */
const drawLastCopyLoss = (random: SeededRandom): string => {
  const [last, first, second] = pickSeveral(random, BROKER_NODES, 3)
  const drawFailure = (node?: string) =>
    `${pickRandom(random, ['kill', 'kill', 'stop', 'rollback', 'blackout'])}:${node} wait:11`
  const before = pickRandom(random, [
    [`recopy:${first},${last}`],
    [`raise:${first},${last}`],
    [drawFailure(first), drawFailure(second)],
  ])
  const faults = [...before, `wipe:${last} wait:${pickRandom(random, PAUSES_SECONDS)}`]
  const during = random.next() < 0.3 ? [`@${random.between(0, 8)}:killkdr`] : []
  return [...faults.flatMap((fault) => (random.next() < 0.5 ? ['save', fault] : fault)), ...during].join(' ')
}

/** One to three faults, of which the last may come during the recovery. */
export const drawPlan = (seed: number): string => {
  const lastCopy = createSeededRandom(seed, 'last copy')
  if (lastCopy.next() < LAST_COPY_CHANCE) return drawLastCopyLoss(lastCopy)

  const random = createSeededRandom(seed, 'plan')
  const count = pickRandom(random, [1, 2, 2, 3, 3])
  const during = count > 1 && random.next() < 0.45 ? [drawFaultDuringRun(random)] : []
  const steps = Object.entries(WORKLOADS).flatMap(([action, chance]) => (random.next() < chance ? action : []))
  const drawPause = () => `wait:${pickRandom(random, PAUSES_SECONDS)}`

  const hit: string[] = []
  for (const [action, pool, size] of drawKinds(random, count - during.length)) {
    const fresh = pool.filter((node) => !hit.includes(node))
    const nodes = pickSeveral(random, fresh.length >= size ? fresh : pool, size).toSorted()
    hit.push(...nodes)

    const fault = `${action}:${pool === ALL_NODES ? 'all' : nodes}`
    if (action === 'restart') steps.push(`kill:${nodes}`, drawPause())
    if (action === 'restart' && random.next() < 0.6) during.push(`@diagnosed:${fault}`)
    else steps.push(fault, drawPause())
  }
  addTrim(seed, steps, hit)
  return addSettings(seed, steps, during, BROKER_NODES.filter((node) => hit.includes(node)).length).join(' ')
}

export type SeededPlan = readonly [seed: number, plan: string]

/** The episodes that KDR_SEED and KDR_PLAN ask for, or else the usual ones. */
export const chooseEpisodes = (usual: readonly SeededPlan[]): readonly SeededPlan[] =>
  process.env['KDR_SEED']
    ?.split(',')
    .map((text) => [Number(text), process.env['KDR_PLAN'] ?? drawPlan(Number(text))]) ?? usual

// Bad nights: any scenario on any cluster after any blow, with kdr itself killed, calls that hang, and another blow while it
// waits for an answer. Whatever the run ends with, nothing may be worse for it, and no good news may be false.

import type { SimulatedFaults } from '../../src/adapters/simulated/misbehaviour.ts'
import type { Simulation, SimulationOptions } from '../../src/adapters/simulated/open.ts'
import { createRandom, type Random } from '../../src/adapters/simulated/random.ts'
import type { AcknowledgedRecord } from '../../src/adapters/simulated/truth.ts'
import { drillApprover } from '../../src/engine/gate.ts'
import type { Approver, RunResult } from '../../src/engine/interaction.ts'
import { lossesOf } from '../../src/engine/loss.ts'
import { resumeRun, startRun } from '../../src/engine/runner.ts'
import type { Runbook } from '../../src/engine/step.ts'
import { partitionName } from '../../src/model/partitions.ts'
import { ALL_ASPECTS } from '../../src/model/survey.ts'
import { diagnose } from '../../src/scenarios/diagnose.ts'
import { SCENARIOS } from '../../src/scenarios/index.ts'
import type { Options } from '../../src/scenarios/options.ts'
import { runbookOf } from '../../src/scenarios/scenario.ts'
import { seconds } from '../../src/units.ts'
import { falseInAssessment, falseInDiagnosis, falseInResult, falseInVerification, keyOf, type Saved, save } from './claims.ts'
import { BLOWS, type Blow, FOLDERS, LOSSES, type Night, nightOf, pick, strike, strikeOnce } from './clusters.ts'
import { compose, effectsWithoutIntent } from './stage.ts'

/** Most of a run is waiting, and none of that is what is tried here. */
const PACE = { poll: seconds(10), heartbeat: seconds(60) }
const CALLS = ['kafka.metadata', 'platform.members', 'kafka.ping', 'coordination.get', 'kafka.quorum', 'kafka.endOfEpoch', 'platform.replicas']

export interface BadNight extends Night {
  readonly scenario: string
  readonly broker: number | null
  /** What diagnose names is run instead, where it names anything. */
  readonly advised: boolean
  /** Strikes while kdr waits at its first gate. */
  readonly meanwhile: Blow | null
  /** kdr is killed after this journal line, and resumed. */
  readonly crash: number | null
  /** The operator forces what can be forced as a loss, and types every loss. */
  readonly acceptsLoss: boolean
}

const faultsOf = (random: Random, ids: readonly number[]): SimulatedFaults => {
  const often = random.next() < 0.5 ? 0 : random.next() / 10
  return {
    hang: CALLS.map((call) => ({ call, probability: often })),
    silentPing: { probability: often },
    ...(random.next() < 0.2 ? { exitAfterStart: { after: 3000, times: 1 } } : {}),
    ...(random.next() < 0.2 ? { slowStart: { by: 40_000 }, slowCatchUp: { by: 20_000, probability: 0.5 } } : {}),
    ...(random.next() < 0.08 ? { hiddenDisks: [pick(random, ids)] } : {}),
    ...(random.next() < 0.04 ? { hiddenTopics: ['orders'] } : {}),
  }
}

/**
 * In some topics the first broker that starts may lead. Not on combined nodes: while their quorum is lost it is not known which replicas are
 * in sync, and Kafka itself loses records, with kdr or without.
 */
const topicsOf = ({ shape, options }: Night, random: Random): Pick<SimulationOptions, 'topics'> => {
  const loose = random.next() < 0.5 && !['combined', 'half combined'].includes(shape)
  if (!loose || options.topics === undefined) return {}
  const unclean = { 'unclean.leader.election.enable': 'true' }
  return { topics: options.topics.map((topic) => (topic.name === 'loose' ? { ...topic, configs: { ...topic.configs, ...unclean } } : topic)) }
}

/** `given`: what is not drawn, to look into one corner of the night. */
export const badNightOf = (seed: number, given: Partial<BadNight> = {}): BadNight => {
  const random = createRandom(seed, 'bad night')
  const blows = given.blows ?? Array.from({ length: random.between(1, 3) }, () => pick(random, [...BLOWS, ...LOSSES, ...FOLDERS]))
  const night = nightOf(seed, { blows, ...(given.shape === undefined ? {} : { shape: given.shape }) })
  const scenario = pick(random, SCENARIOS).id
  const ids = night.options.ids ?? [1, 2, 3]
  // What starts by itself on an empty disk may lose what no kdr could keep.
  const revives = blows.some(isLoss) ? 'never' : (night.options.revives ?? 'never')
  // A broker that already runs without its records, on a disk that kdr may not read, leaves no sign that any kdr could see.
  const visible = blows.includes('led empty') ? { hiddenDisks: [] } : {}
  const options = {
    ...night.options,
    ...topicsOf(night, random),
    registries: scenario === 'schema-registry' ? 2 : 0,
    revives,
    ...given.options,
    faults: { ...faultsOf(random, ids), ...visible, ...given.options?.faults },
  }
  const drawn = {
    broker: pick(random, [null, ...ids]),
    advised: random.next() < 0.6,
    meanwhile: random.next() < 0.3 ? pick(random, BLOWS) : null,
    crash: random.next() < 0.3 ? random.between(1, 60) : null,
    acceptsLoss: random.next() < 0.3,
  }
  // What the platform itself starts on the folder of a disk that is not mounted, no kdr can keep from it.
  const alone = drawn.meanwhile === 'unmounted' ? { revives: 'never' as const } : {}
  return { ...night, scenario, ...drawn, ...given, options: { ...options, ...alone } }
}

const isLoss = (blow: Blow): boolean => blow === 'unmounted' || [...LOSSES, ...FOLDERS].some((loss) => loss === blow)

/** Acknowledged records that a disk still holds, and that no leader has given up. */
const keptIn = ({ world }: Simulation): ReadonlySet<string> =>
  new Set(world.acknowledged().flatMap((record) => (record.copies > 0 && record.readable !== false ? [keyOf(record)] : [])))

/** Says yes to all, mostly except the loss of records, after something else has happened. */
const slowApprover = (
  simulation: Simulation,
  { meanwhile, acceptsLoss }: BadNight,
  random: Random,
  struck: (words: string) => void,
  accepted: Set<string>,
): Approver => {
  const { ask } = drillApprover(acceptsLoss)
  let left = meanwhile
  return {
    ask: async (gate, signal) => {
      const blow = left
      left = null
      if (blow !== null) {
        struck((await strikeOnce(simulation, blow, random)).words)
        await simulation.clock.sleep(pick(random, [1000, 30_000]))
      }
      const answer = await ask(gate, signal)
      if (answer.approved) for (const name of lossesOf(gate)) accepted.add(name)
      return answer
    },
  }
}

const adviceFor = async (simulation: Simulation): Promise<Pick<BadNight, 'scenario' | 'broker'> | null> => {
  const { next } = diagnose(await compose(simulation).deps.observe(ALL_ASPECTS, null, new AbortController().signal))
  const broker = next.indexOf('--broker')
  return next[0] === 'recover' && next[1] !== undefined ? { scenario: next[1], broker: broker < 0 ? null : Number(next[broker + 1]) } : null
}

export interface Played {
  readonly simulation: Simulation
  readonly story: readonly string[]
  readonly result: RunResult | null
  readonly problems: readonly string[]
}

interface Before {
  readonly kept: ReadonlySet<string>
  /** Records that a leader of their partition had already lacked. */
  readonly givenUp: ReadonlySet<string>
  /** Of those, the ones that a stopped broker still had, in topics that allow no unclean election. */
  readonly stranded: ReadonlySet<string>
  readonly emptied: boolean
}

const stateOf = (simulation: Simulation, { meanwhile, options }: BadNight): Before => {
  const { world } = simulation
  const givenUp = world.acknowledged().filter(({ readable }) => readable === false)
  const isLoose = (topic: string) =>
    options.faults?.files !== undefined || options.topics?.some(({ name, configs = {} }) => name === topic && 'unclean.leader.election.enable' in configs)
  const isAlone = ({ topic, partition }: AcknowledgedRecord) =>
    world.partitions().some((each) => each.topic.name === topic && each.index === partition && each.isr.length === 1)
  const wasLedWithout = ({ topic, partition }: AcknowledgedRecord) =>
    world.elections.some((each) => each.topic === topic && each.partition === partition && each.missing > 0)
  // kdr reads a disk for this only while the leader is alone in the ISR, and cannot read a hidden one.
  const isFound = (record: AcknowledgedRecord) => meanwhile === null && (options.faults?.hiddenDisks ?? []).length === 0 && isAlone(record)
  return {
    kept: keptIn(simulation),
    givenUp: new Set([...givenUp, ...world.lost().filter(wasLedWithout)].map(keyOf)),
    stranded: new Set(givenUp.filter((record) => record.copies > 0 && !isLoose(record.topic) && isFound(record)).map(keyOf)),
    emptied: world.emptied() || meanwhile === 'emptied',
  }
}

/** `accepted`: partitions whose loss the operator has typed. */
const harmsOf = (simulation: Simulation, before: Before, accepted: ReadonlySet<string>): readonly string[] => {
  const { world } = simulation
  const kept = keptIn(simulation)
  const isGone = (record: AcknowledgedRecord, key = keyOf(record)) =>
    (before.kept.has(key) && !kept.has(key)) || (before.stranded.has(key) && record.copies === 0)
  const lost = world.acknowledged().filter((record) => isGone(record) && !accepted.has(partitionName(record)))
  return [
    ...world.harms,
    ...(lost.length > 0 ? [`acknowledged records are gone that were there when kdr began: ${lost.map(keyOf).join(', ')}`] : []),
    ...(world.emptied() && !before.emptied ? ['an empty disk was elected by the quorum'] : []),
    ...effectsWithoutIntent(simulation),
  ]
}

/** One night in so many also ends with `kdr assess` and `kdr verify`. */
const ASSESSED = 4

/** `build`: makes another kdr of the runbook, with a part taken out. */
export const play = async (night: BadNight, build = (runbook: Runbook<Options>) => runbook): Promise<Played> => {
  const saved: Saved[] = []
  const { simulation, struck } = await strike(night, async (whole) => {
    if (night.seed % ASSESSED === 0) saved.push(await save(whole))
  })
  const story = struck.map(({ words }) => words)
  await simulation.clock.sleep(seconds(60))
  const claims = [...(await falseInDiagnosis(simulation))]
  const before = stateOf(simulation, night)
  const accepted = new Set<string>()
  const random = createRandom(night.seed, 'meanwhile')
  const advised = night.advised ? await adviceFor(simulation) : null
  const broker = advised === null ? night.broker : advised.broker
  const entry = SCENARIOS.find(({ id }) => id === (advised?.scenario ?? night.scenario))
  if (entry === undefined) throw new Error(`there is no scenario ${night.scenario}`)
  const scenario = build(await runbookOf(entry))
  const force = night.acceptsLoss ? ['UNCLEAN', 'G2'] : []
  const told = (words: string) => void story.push(`meanwhile: ${words}`)
  const depsOf = (life: Simulation) =>
    compose(life, { scenario, force, pace: PACE, approver: slowApprover(simulation, night, random, told, accepted), ...(broker === null ? {} : { broker }) })
      .deps
  if (night.crash !== null) simulation.crashAfterLine(night.crash)
  const first = await startRun(depsOf(simulation)).catch(() => null)
  const after = first === null ? simulation.reboot() : simulation
  const [id] = after.store.list()
  const result = first ?? (id === undefined ? null : await resumeRun(depsOf(after), id).catch(() => null))
  await after.clock.sleep(seconds(15))
  const harms = harmsOf(after, before, accepted)
  claims.push(...falseInResult(after, result, before.givenUp))
  // A crash that was planned for the recovery must not hit these.
  const later = after.reboot()
  claims.push(...(await falseInDiagnosis(later)))
  for (const baseline of saved) claims.push(...(await falseInAssessment(later, baseline)), ...(await falseInVerification(later)))
  return { simulation: later, story, result, problems: [...harms, ...claims] }
}

// Sends records through a topic of kdr and reads them back. Right after a recovery brokers are busy: if all records come back, but late, kdr
// sends new ones for a while. An acknowledged record counts as lost only if it is still missing after one more round.
import { KdrError, wordsOf } from '../../errors.ts'
import type { CanaryResult } from '../../model/survey.ts'
import type { Clock } from '../../ports/clock.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { each } from '../../survey/reading.ts'
import { hours, type Millis, seconds } from '../../units.ts'

export interface CanaryTarget {
  readonly topic: string
  /** One partition for each live broker, which leads it. Other brokers have the other replicas. */
  readonly assignments: readonly (readonly number[])[]
}

/** Records sent to each partition in one round. */
export const PER_PARTITION = 5
const CANARY_PREFIX = '__kdr_canary_'
/** A verification takes no lock, so other runs may have canaries too. The names of its own have their time in seconds. */
const TIMED = /^__kdr_canary_at(\d+)_/
/** No verification takes so long. */
const FORGOTTEN = hours(1)
const MIN_ISR = 2
/** Partitions that kdr writes to at the same time. */
const AT_ONCE = 16
/** How long kdr sends new records while all come back late. */
const SLOW = seconds(45)
const PAUSE = seconds(1)

/**
 * How long kdr waits for the next record. Leaders may have just moved, and followers may use a broker's old address: a pod comes back with
 * another one, and the JVM caches the old one for 30 s (InetAddress).
 */
const PATIENCE = seconds(45)

/** `slack`: how much longer kdr waits in this cluster. */
type World = WriteWorld & { readonly slack?: Millis }

/** The acknowledged records of a partition that have not come back yet, and the offset to read them from. */
interface Awaited {
  readonly ids: Set<string>
  from: bigint | null
}

const countOf = (awaited: readonly Awaited[]): number => awaited.reduce((sum, { ids }) => sum + ids.size, 0)

/** Counts the records that came back, and tells when kdr has waited too long for the next answer. */
class Count {
  readonly #world: World
  readonly #total: number
  #done = 0
  #last: Millis

  constructor(world: World, total: number) {
    this.#world = world
    this.#total = total
    this.#last = world.clock.monotonic()
  }

  heard(): void {
    this.#last = this.#world.clock.monotonic()
  }

  add(records: number): void {
    this.heard()
    this.#done += records
    const [done, total] = [this.#done, this.#total]
    this.#world.tell({ detail: `${done} of ${total} canary records came back`, measure: { done, total, unit: 'records' } })
  }

  get late(): boolean {
    return this.#world.clock.monotonic() - this.#last >= PATIENCE + (this.#world.slack ?? 0)
  }
}

/** `beside`: other runs may go on at the same time. */
export const canaryName = (clock: Clock, beside: boolean): string =>
  `${CANARY_PREFIX}${beside ? `at${Math.floor(clock.now() / 1000)}_` : ''}${clock.randomHex(6)}`

type Round = Pick<CanaryResult, 'sent' | 'received' | 'ledBy' | 'p99' | 'problem'>

/** `fast`: a round with a 99th percentile below this is the last one. */
export const sendCanary = async (world: World, target: CanaryTarget, fast: Millis, signal: AbortSignal): Promise<CanaryResult> => {
  const { topic, assignments } = target
  const awaited = assignments.map((): Awaited => ({ ids: new Set(), from: null }))
  let round: Round = { sent: assignments.length * PER_PARTITION, received: 0, ledBy: [], p99: 0, problem: null }
  let rounds = 0
  let waited = false
  let left = false
  await removeLeftovers(world, TIMED.test(topic), signal)
  try {
    await create(world, target, signal)
    for (let end = Number.POSITIVE_INFINITY; ; ) {
      round = await sendRound(world, target, awaited, signal)
      rounds += 1
      end = Math.min(end, world.clock.monotonic() + SLOW)
      const missing = countOf(awaited) > 0
      if (missing ? waited : round.problem !== null || round.p99 < fast || world.clock.monotonic() >= end) break
      waited ||= missing
      await world.clock.sleep(PAUSE, signal)
    }
  } catch (thrown) {
    round = { ...round, problem: wordsOf(thrown) }
  } finally {
    await world.change.probe.deleteTopic(topic, signal).catch((thrown: unknown) => {
      left = deletesNothing(thrown)
      if (!left) round = { ...round, problem: round.problem ?? `${topic} could not be deleted: ${wordsOf(thrown)}` }
    })
  }
  return { at: world.clock.now(), ...round, lost: round.sent - round.received, rounds, ...(waited ? { waited } : {}), ...(left ? { left } : {}) }
}

/** delete.topic.enable=false: a topic that stays does not mean that a broker has failed. */
const deletesNothing = (thrown: unknown): boolean => thrown instanceof KdrError && thrown.code === 'kafka-topic-deletion-disabled'

/** Repeats work that may fail while leaders move. */
const patiently = async <T>(world: WriteWorld, count: Count, pause: Millis, work: () => Promise<T>, signal: AbortSignal): Promise<T> => {
  for (;;) {
    try {
      return await work()
    } catch (thrown) {
      if (count.late) throw thrown
      await world.clock.sleep(pause, signal)
    }
  }
}

/**
 * After the ZooKeeper quorum was lost, a controller whose session ended answers UNKNOWN_SERVER_ERROR until it has a new one
 * (KeeperException, ZkAdminManager.createTopics). kdr then deletes what exists of the topic and tries again.
 */
const create = (world: World, { topic, assignments }: CanaryTarget, signal: AbortSignal): Promise<void> => {
  const { probe } = world.change
  const configs = { 'min.insync.replicas': String(Math.min(MIN_ISR, assignments[0]?.length ?? 1)) }
  const createOnce = () =>
    probe.createTopic(topic, assignments, configs, signal).catch(async (thrown: unknown) => {
      await probe.deleteTopic(topic, signal).catch(() => undefined)
      throw thrown
    })
  return patiently(world, new Count(world, 0), PAUSE, createOnce, signal)
}

/** Records that the last round still waited for count as records of this one. */
const sendRound = async (world: World, { topic, assignments }: CanaryTarget, awaited: readonly Awaited[], signal: AbortSignal): Promise<Round> => {
  const sent = assignments.length * PER_PARTITION + countOf(awaited)
  const count = new Count(world, sent)
  const times: Millis[] = []
  let problem: string | null = null
  const back = await each([...awaited.entries()], AT_ONCE, ([partition, its]) =>
    throughPartition(world, { topic, partition }, its, times, count, signal).catch((thrown: unknown) => {
      problem ??= wordsOf(thrown)
      return 0
    }),
  )
  times.sort((a, b) => a - b)
  return {
    sent,
    received: back.reduce((sum, records) => sum + records, 0),
    ledBy: assignments.flatMap(([leader = -1], partition) => (back[partition] !== 0 && awaited[partition]?.ids.size === 0 ? [leader] : [])),
    p99: Math.round(times[Math.ceil(times.length * 0.99) - 1] ?? 0),
    problem,
  }
}

/** The number of records that came back. Writing one takes part in `times`. */
const throughPartition = async (
  world: WriteWorld,
  at: { readonly topic: string; readonly partition: number },
  awaited: Awaited,
  times: Millis[],
  count: Count,
  signal: AbortSignal,
): Promise<number> => {
  const { clock, change, kafka, run } = world
  const ids = Array.from({ length: PER_PARTITION }, (_, index) => `${run}-${at.partition}-${index}-${clock.randomHex(4)}`)
  const missing = awaited.ids
  const expected = missing.size + ids.length
  if (missing.size === 0) awaited.from = null
  for (const id of ids) {
    const record = { key: Buffer.from(id), value: Buffer.from(id) }
    const start = clock.monotonic()
    // A retry sends the same id again, which counts once.
    const base = await patiently(world, count, seconds(0.5), () => change.probe.produce(at, [record], signal), signal)
    // The first record includes the time for connections and finding the leader. It counts, but its time does not.
    if (id !== ids[0]) times.push(clock.monotonic() - start)
    awaited.from ??= base
    missing.add(id)
    count.heard()
  }
  let next = awaited.from ?? 0n
  while (missing.size > 0 && !count.late) {
    const from = next
    const page = await patiently(world, count, seconds(0.5), () => kafka.fetch(at, from, { maxBytes: 1_048_576, maxWait: 500 }, signal), signal)
    const came = page.records.filter(({ value }) => missing.delete(value?.toString() ?? '')).length
    if (came > 0) count.add(came)
    else await clock.sleep(seconds(0.1), signal)
    next = page.next
  }
  return expected - missing.size
}

/** Deletes canary topics that a killed run of kdr left. `beside`: only those that are old enough to tell. */
const removeLeftovers = async (world: WriteWorld, beside: boolean, signal: AbortSignal): Promise<void> => {
  // The step has just taken a survey. In a large cluster another list of all topics takes seconds.
  const { partitions } = await world.survey([])
  const { topics } = partitions.known ? partitions.value : (await world.kafka.metadata(signal)).partitions
  for (const { name } of topics) {
    if (!name.startsWith(CANARY_PREFIX)) continue
    const since = Number(TIMED.exec(name)?.[1] ?? Number.POSITIVE_INFINITY) * 1000
    if (beside && since > world.clock.now() - FORGOTTEN) continue
    try {
      await world.change.probe.deleteTopic(name, signal)
    } catch (thrown) {
      if (deletesNothing(thrown)) return
      throw thrown
    }
  }
}

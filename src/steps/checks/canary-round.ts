// One round of the canary: writes records to each partition of its topic, and waits until it has read them back.
import { wordsOf } from '../../errors.ts'
import type { CanaryResult } from '../../model/survey.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { each } from '../../survey/reading.ts'
import { type Millis, seconds } from '../../units.ts'

export interface CanaryTarget {
  readonly topic: string
  /** One partition for each live broker, which leads it. Other brokers have the other replicas. */
  readonly assignments: readonly (readonly number[])[]
}

/** Records sent to each partition in one round. */
export const PER_PARTITION = 5
/** Partitions that kdr writes to at the same time. */
const AT_ONCE = 16

/**
 * How long kdr waits for the next record. Leaders may have just moved, and followers may use a broker's old address: a pod comes back with
 * another one, and the JVM caches the old one for 30 s (InetAddress).
 */
const PATIENCE = seconds(45)

/** `slack`: how much longer kdr waits in this cluster. */
export type World = WriteWorld & { readonly slack?: Millis }

/** The acknowledged records of a partition that have not come back yet, and the offset to read them from. */
export interface Awaited {
  readonly ids: Set<string>
  from: bigint | null
}

export const countOf = (awaited: readonly Awaited[]): number => awaited.reduce((sum, { ids }) => sum + ids.size, 0)

/** Counts the records that came back, and tells when kdr has waited too long for the next answer. */
export class Count {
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

export type Round = Pick<CanaryResult, 'sent' | 'received' | 'ledBy' | 'p99' | 'problem'>

/** Repeats work that may fail while leaders move. */
export const patiently = async <T>(world: WriteWorld, count: Count, pause: Millis, work: () => Promise<T>, signal: AbortSignal): Promise<T> => {
  for (;;) {
    try {
      return await work()
    } catch (thrown) {
      if (count.late) throw thrown
      await world.clock.sleep(pause, signal)
    }
  }
}

/** Records that the last round still waited for count as records of this one. */
export const sendRound = async (world: World, { topic, assignments }: CanaryTarget, awaited: readonly Awaited[], signal: AbortSignal): Promise<Round> => {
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

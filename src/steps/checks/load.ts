// Measures how fast the brokers store records: a short load of kdr's own records, in a topic of its own.
import { act, type Step } from '../../engine/step.ts'
import { wordsOf } from '../../errors.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import type { Load } from '../../judgement/health/performance.ts'
import { isKnownTrue, type Known, known, unknown } from '../../model/known.ts'
import type { Broker } from '../../model/survey.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { formatBytes, formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import type { CanaryTarget } from './canary-round.ts'
import { canaryName } from './round-trip.ts'

/** The load ends with the first of the two. */
export interface LoadLimits {
  readonly length: Millis
  readonly bytes: number
}

export const USUAL_LOAD: LoadLimits = { length: seconds(10), bytes: 256 * 1024 * 1024 }

const RECORD = 1024
const BATCH = 100
const BY = 'load test'
/** A disk keeps at least this many times the load free. */
const ROOM = 10

/** Brokers whose disks the load could fill. */
const cramped = (brokers: readonly Broker[], bytes: number): readonly number[] =>
  brokers.flatMap(({ id, logDirs }) =>
    logDirs.known && logDirs.value.some(({ usableBytes }) => usableBytes !== null && usableBytes < bytes * ROOM) ? [id] : [],
  )

/** Writes to all partitions at once, to each one batch after another. The first batch of each opens connections, and does not count. */
const measure = async (world: WriteWorld, { topic, assignments }: CanaryTarget, { length, bytes }: LoadLimits, signal: AbortSignal): Promise<Load> => {
  const { clock, change } = world
  const value = Buffer.from(clock.randomHex(RECORD / 2))
  const batch = Array.from({ length: BATCH }, () => ({ key: null, value }))
  const send = (partition: number) => change.probe.produce({ topic, partition }, batch, signal)
  await Promise.all(assignments.map((_, partition) => send(partition)))
  const times: Millis[] = []
  const start = clock.monotonic()
  const isOver = () => clock.monotonic() - start >= length || times.length * BATCH * RECORD >= bytes || world.stopping.aborted
  await Promise.all(
    assignments.map(async (_, partition) => {
      while (!isOver()) {
        const since = clock.monotonic()
        await send(partition)
        times.push(clock.monotonic() - since)
        world.tell({ detail: `${formatBytes(times.length * BATCH * RECORD)} written` })
      }
    }),
  )
  const took = Math.max(1, clock.monotonic() - start)
  times.sort((a, b) => a - b)
  const p99 = times[Math.ceil(times.length * 0.99) - 1] ?? 0
  return { at: clock.now(), bytesPerSecond: Math.round((times.length * BATCH * RECORD * 1000) / took), p99: Math.round(p99 * 10) / 10 }
}

/** `tell` gets the result, or the reason why there is none. */
export const sendLoad = (limits: LoadLimits, tell: (load: Known<Load>) => void): Step => {
  let detail: string | null = null
  return act<CanaryTarget>({
    id: 'send-load',
    title: 'Measure how fast the brokers store records',
    why: 'A cluster that works may still be much slower than before.',
    effect: 'probe',
    aspects: [],
    guards: [],
    budget: { expected: limits.length, deadline: limits.length + minutes(2) },
    resolve: async (world) => {
      const { brokers } = await world.survey(['brokers', 'log-dirs'])
      if (!brokers.known) return { unknown: `the brokers could not be read: ${brokers.why}` }
      const live = brokers.value.filter(({ registered, reachable }) => isKnownTrue(registered) && isKnownTrue(reachable))
      const full = cramped(live, limits.bytes)
      if (full.length > 0) return { blocked: `the disk of broker ${few(full)} has too little room for a load test` }
      const ids = live.map(({ id }) => id)
      if (ids.length === 0) return { unknown: 'no broker answers' }
      const assignments = ids.map((_, first) => Array.from({ length: Math.min(3, ids.length) }, (__, next) => ids[(first + next) % ids.length] ?? -1))
      return { target: { topic: canaryName(world.clock, true), assignments } }
    },
    preview: ({ topic, assignments }) => ({
      sentence: `create ${topic}, write to it for ${formatDuration(limits.length)}, at most ${formatBytes(limits.bytes)}, then delete it`,
      changes: [`${assignments.length} partitions take records of kdr; other clients share the brokers with them meanwhile`],
      commands: [],
    }),
    act: async (world, target, signal) => {
      const { probe } = world.change
      try {
        const replicas = target.assignments[0]?.length ?? 1
        await probe.createTopic(target.topic, target.assignments, { 'min.insync.replicas': String(Math.min(2, replicas)) }, signal)
        const load = await measure(world, target, limits, signal)
        detail = `${formatBytes(load.bytesPerSecond)}/s, p99 ${formatDuration(load.p99)}`
        tell(known(load, BY))
      } catch (thrown) {
        signal.throwIfAborted()
        detail = wordsOf(thrown)
        tell(unknown(detail, BY))
      } finally {
        // The next canary deletes what is left.
        await probe.deleteTopic(target.topic, signal).catch(() => undefined)
      }
      return undefined
    },
    expect: (now) => now,
    done: () => (detail === null ? { state: 'not-started', detail: 'no record was sent' } : { state: 'done', detail }),
  })
}

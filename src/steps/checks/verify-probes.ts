// Two helpers of `kdr verify`. The first is its load test, which writes to a temporary topic for a short time. The
// second is a wrapper that makes a task report its failure and lets the run continue, because `kdr verify`, unlike a
// recovery, goes on after a failed test.

import { isWriteTask, perform, type Task, type TaskResolution } from '../../engine/task.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import type { LoadTestResult } from '../../judgement/performance.ts'
import type { Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { isKnownTrue, type Known, known, unknown } from '../../model/known.ts'
import type { SurveyedBroker } from '../../model/survey.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { formatBytes, formatDuration, KIB, MIB, type Millis, minutes, seconds } from '../../units.ts'
import {
  assignCanaryReplicas,
  type CanaryTarget,
  computeP99,
  createProbeTopic,
  generateCanaryTopicName,
} from '../canary.ts'

/** The limits of the load test, which ends at whichever comes first. */
export interface LoadTestLimits {
  readonly length: Millis
  readonly bytes: number
}

export const DEFAULT_LOAD_TEST_LIMITS: LoadTestLimits = { length: seconds(10), bytes: 256 * MIB }

const RECORD_BYTES = KIB
const RECORDS_PER_BATCH = 100
const LOAD_TEST_SOURCE = 'load test'
/** A disk must have at least this many times the test's bytes free. */
const MIN_FREE_SPACE_FACTOR = 10

/** Returns the brokers whose disks the load test could fill. */
const listBrokersLowOnSpace = (brokers: readonly SurveyedBroker[], bytes: number): readonly number[] =>
  brokers.flatMap(({ id, logDirs }) =>
    logDirs.known &&
    logDirs.value.some(({ usableBytes }) => usableBytes !== null && usableBytes < bytes * MIN_FREE_SPACE_FACTOR)
      ? [id]
      : [],
  )

/**
 * Writes batches to all partitions in parallel, one batch at a time in each, and returns throughput and latency. The
 * first batch of each partition opens the connections, and is not counted.
 */
const measureThroughput = async (
  world: WriteWorld,
  { topic, assignments }: CanaryTarget,
  { length, bytes }: LoadTestLimits,
  signal: AbortSignal,
) => {
  const { clock, change } = world
  const value = Buffer.from(clock.randomHex(RECORD_BYTES / 2))
  const batch = Array.from({ length: RECORDS_PER_BATCH }, () => ({ key: null, value }))
  const send = (partition: number) => change.probe.produce({ topic, partition }, batch, signal)
  await Promise.all(assignments.map((_, partition) => send(partition)))

  const latencies: Millis[] = []
  const start = clock.monotonic()
  const countBytes = () => latencies.length * RECORDS_PER_BATCH * RECORD_BYTES
  const isOver = () => clock.monotonic() - start >= length || countBytes() >= bytes || world.interruptSignal.aborted
  await Promise.all(
    assignments.map(async (_, partition) => {
      while (!isOver()) {
        const sentAt = clock.monotonic()
        await send(partition)
        latencies.push(clock.monotonic() - sentAt)
        world.reportProgress({ detail: `${formatBytes(countBytes())} written` })
      }
    }),
  )
  const took = Math.max(1, clock.monotonic() - start)

  return {
    at: clock.now(),
    bytesPerSecond: Math.round((countBytes() * 1000) / took),
    p99: Math.round(computeP99(latencies) * 10) / 10,
  }
}

/** Builds the load test's task. `onResult` gets the result, or the reason why there is none. */
export const runLoadTest = (limits: LoadTestLimits, onResult: (load: Known<LoadTestResult>) => void): Task =>
  perform<CanaryTarget, LoadTestResult | string>({
    id: 'send-load',
    title: 'Measure how fast the brokers store records',
    why: 'A cluster that works may still be much slower than before.',
    effect: 'probe',
    guards: [],
    budget: { expected: limits.length, deadline: limits.length + minutes(2) },
    resolve: async (world) => {
      const { brokers } = await world.survey(['brokers', 'log-dirs'])
      if (!brokers.known) return { unknown: `the brokers could not be read: ${brokers.why}` }
      const live = brokers.value.filter(
        ({ registered, reachable }) => isKnownTrue(registered) && isKnownTrue(reachable),
      )
      const full = listBrokersLowOnSpace(live, limits.bytes)
      if (full.length > 0) return { blocked: `the disk of ${nameBrokers(full)} has too little room for a load test` }
      if (live.length === 0) return { unknown: 'no broker answers' }

      return {
        target: {
          topic: generateCanaryTopicName(world.clock, true),
          assignments: assignCanaryReplicas(live.map(({ id }) => id)),
        },
      }
    },
    preview: ({ topic, assignments }) => ({
      sentence:
        `create ${topic}, write to it for ${formatDuration(limits.length)}, at most ${formatBytes(limits.bytes)}, ` +
        'then delete it',
      changes: [
        `${assignments.length} partitions take records of kdr; other clients share the brokers with them meanwhile`,
      ],
    }),
    act: async (world, target, signal) => {
      const measuring = createProbeTopic(world, target, signal)
        .then(() => measureThroughput(world, target, limits, signal))
        .catch(unlessAborted(signal, errorMessage))
      // The result is the measurement, or the text of an error. Ignore a failed deletion: a later canary check deletes
      // abandoned test topics.
      const load = await measuring.finally(() =>
        world.change.probe.deleteTopic(target.topic, signal).catch(() => undefined),
      )
      onResult(typeof load === 'string' ? unknown(load, LOAD_TEST_SOURCE) : known(load, LOAD_TEST_SOURCE))
      return load
    },
    summary: (load) =>
      typeof load === 'string' ? load : `${formatBytes(load.bytesPerSecond)}/s, p99 ${formatDuration(load.p99)}`,
  })

/** The reasons why test tasks failed, by task id. */
export type ProbeFailures = Map<string, Message>

/** Wraps a task so that it records a refusal or an error in `failures`, and lets the run continue. */
export const reportInsteadOfFailing = (step: Task, failures: ProbeFailures): Task => {
  const skip = (why: Message): TaskResolution<unknown> => {
    failures.set(step.id, why)
    return { nothing: why }
  }

  const tolerant = {
    ...step,
    resolve: async (world: ReadWorld): Promise<TaskResolution<unknown>> => {
      const resolution = await step.resolve(world)
      if ('blocked' in resolution) return skip(resolution.blocked)
      return 'unknown' in resolution ? skip(resolution.unknown) : resolution
    },
    done: (...args: Parameters<Task['done']>) => {
      // The task always counts as done. The reason why it would have failed becomes its result.
      const { detail, fatalReason = detail } = step.done(...args)
      return { state: 'done' as const, detail: fatalReason }
    },
  }
  if (!isWriteTask(step)) return tolerant as Task

  return {
    ...tolerant,
    act: async (world, target, signal) => {
      const result = await step.act(world, target, signal).catch(unlessAborted(signal, errorMessage))
      if (typeof result !== 'string') return result
      failures.set(step.id, result)
      return undefined
    },
  } as Task
}

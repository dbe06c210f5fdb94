// The canary check: kdr creates its own topic, sends records with acks=all to partitions led by every broker, and reads
// them back by their ids. A broker that only looks healthy does not pass.
// Right after a recovery brokers are busy: if all records come back, but late, kdr sends new rounds for a while.
// An acknowledged record counts as lost only if it is still missing after one more round.

import { compact, sumBy, unique } from '../collections.ts'
import { type ActWorld, act, type Task, type TaskResolution } from '../engine/task.ts'
import { errorMessage, hasCode, isAuthorizationError, unlessAborted } from '../errors.ts'
import type { HealthThresholds } from '../judgement/findings.ts'
import { nameBrokers } from '../model/broker-names.ts'
import { isKnownFalse, isKnownTrue, known, toUnknownCode } from '../model/known.ts'
import { CANARY_TOPIC_PREFIX } from '../model/partitions.ts'
import type { CanaryResult, Survey, SurveyedBroker } from '../model/survey.ts'
import type { WriteOutcome } from '../model/write-test.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { Clock } from '../ports/clock.ts'
import type { TopicPartition } from '../ports/kafka.ts'
import { poll, retry } from '../ports/retry.ts'
import type { WriteWorld } from '../ports/world.ts'
import { formatDuration, hours, MIB, type Millis, plural, seconds } from '../units.ts'

export interface CanaryTarget {
  readonly topic: string
  /** One partition for each live broker, which leads it. Other brokers have the other replicas. */
  readonly assignments: readonly (readonly number[])[]
}

/** How many records each partition gets in one round. */
const CANARY_RECORDS_PER_PARTITION = 5
const PARALLEL_PARTITIONS = 16

/**
 * How long kdr waits for the next record. Leaders may have just moved, and followers may use a broker's old address: a
 * pod comes back with another one, and the JVM caches the old one for 30 s (InetAddress).
 */
const CANARY_STALL_TIMEOUT_MS = seconds(45)

/** The shorter wait for a cluster that looks healthy, in which nothing has just moved. */
const HEALTHY_STALL_TIMEOUT_MS = seconds(15)

/** The ports of a canary. With `looksHealthy`, it waits less, and does not repeat a forbidden request. */
type CanaryWorld = ActWorld & { readonly looksHealthy?: true; readonly recordPause?: Millis }

/** A slow follower may work in bursts. Records that are sent without a pause would all pass in one of them. */
const SLOW_FOLLOWER_PAUSE_MS = seconds(0.5)

/** Whether a permission, a policy or a setting of the cluster forbids a request. That is no failure of a broker. */
const isForbidden = (error: unknown): boolean =>
  toUnknownCode(error) === 'refused' ||
  isDeletionDisabled(error) ||
  hasCode(
    error,
    'api-not-offered',
    'kafka-invalid-config',
    'kafka-invalid-replica-assignment',
    'kafka-throttling-quota-exceeded',
  )

/** The acknowledged records of a partition that have not come back yet, and the offset to read them from. */
interface PendingCanaryRecords {
  readonly ids: Set<string>
  from: bigint | null
}

const countPending = (pending: readonly PendingCanaryRecords[]): number => sumBy(pending, ({ ids }) => ids.size)

/** Returns one partition for each broker, which leads it. The next brokers in the list get the other replicas. */
export const assignCanaryReplicas = (brokers: readonly number[]): CanaryTarget['assignments'] =>
  brokers.map((_, first) => [...brokers.slice(first), ...brokers.slice(0, first)].slice(0, 3))

export const computeP99 = (latencies: readonly Millis[]): Millis =>
  latencies.toSorted((a, b) => a - b)[Math.ceil(latencies.length * 0.99) - 1] ?? 0

/** Counts the records that came back, and detects when no response has arrived for too long. */
class CanaryProgress {
  readonly #world: CanaryWorld
  readonly #total: number
  #done = 0
  /** The time of the last response. */
  #last: Millis

  constructor(world: CanaryWorld, total: number) {
    this.#world = world
    this.#total = total
    this.#last = world.clock.monotonic()
  }

  markAlive(): void {
    this.#last = this.#world.clock.monotonic()
  }

  add(records: number): void {
    this.markAlive()
    this.#done += records
    const [done, total] = [this.#done, this.#total]
    this.#world.reportProgress({
      detail: `${done} of ${total} canary records came back`,
      measure: { done, total, unit: 'records' },
    })
  }

  get isStalled(): boolean {
    const { clock, looksHealthy, extraTimeout = 0 } = this.#world
    return (
      clock.monotonic() - this.#last >=
      (looksHealthy ? HEALTHY_STALL_TIMEOUT_MS : CANARY_STALL_TIMEOUT_MS) + extraTimeout
    )
  }

  /** Repeats work that may fail while leaders move. */
  retry<T>(every: Millis, work: () => Promise<T>, signal: AbortSignal): Promise<T> {
    const when = (error: unknown) => !this.isStalled && !(this.#world.looksHealthy && isForbidden(error))
    return retry(this.#world.clock, work, { every, when, signal })
  }
}

type CanaryProblem = Pick<CanaryResult, 'problem' | 'denied'> & { readonly forbidden?: true }

const toCanaryProblem = (error: unknown, prefix = ''): CanaryProblem => ({
  problem: `${prefix}${errorMessage(error)}`,
  ...(isAuthorizationError(error) && { denied: true }),
  ...(isForbidden(error) && { forbidden: true }),
})

/**
 * Sends one round of records and reads them back. Records that were still missing after the previous round are looked
 * for again, and count as sent in this round.
 */
const sendRound = async (
  world: CanaryWorld,
  { topic, assignments }: CanaryTarget,
  pending: readonly PendingCanaryRecords[],
  signal: AbortSignal,
) => {
  const sent = assignments.length * CANARY_RECORDS_PER_PARTITION + countPending(pending)
  const progress = new CanaryProgress(world, sent)
  const latencies: Millis[] = []
  let failure: CanaryProblem = { problem: null }
  const receivedCounts = await mapConcurrently(
    [...pending.entries()],
    PARALLEL_PARTITIONS,
    ([partition, partitionPending]) =>
      roundTripPartition(world, { topic, partition }, partitionPending, latencies, progress, signal).catch(
        (error: unknown) => {
          if (failure.problem === null) failure = toCanaryProblem(error)
          return 0
        },
      ),
  )

  return {
    sent,
    received: sumBy(receivedCounts, (records) => records),
    // These are the leaders whose records have all come back.
    ledBy: assignments.flatMap(([leader = -1], partition) =>
      receivedCounts[partition] !== 0 && pending[partition]?.ids.size === 0 ? [leader] : [],
    ),
    p99: Math.round(computeP99(latencies)),
    ...failure,
  }
}

/** Sends records to one partition, and returns how many came back. Adds the write latencies to `latencies`. */
const roundTripPartition = async (
  world: CanaryWorld,
  at: TopicPartition,
  pending: PendingCanaryRecords,
  latencies: Millis[],
  progress: CanaryProgress,
  signal: AbortSignal,
): Promise<number> => {
  const { clock, change, kafka, run } = world
  const ids = Array.from(
    { length: CANARY_RECORDS_PER_PARTITION },
    (_, index) => `${run}-${at.partition}-${index}-${clock.randomHex(4)}`,
  )
  const missing = pending.ids
  const expected = missing.size + ids.length
  if (missing.size === 0) pending.from = null
  for (const id of ids) {
    const record = { key: Buffer.from(id), value: Buffer.from(id) }
    if (world.recordPause !== undefined) await clock.sleep(world.recordPause, signal)
    const start = clock.monotonic()
    // A retry sends the same id again, which counts once.
    const offset = await progress.retry(seconds(0.5), () => change.probe.produce(at, [record], signal), signal)
    // Leave out the first record's latency, because it includes connecting and finding the leader.
    if (id !== ids[0]) latencies.push(clock.monotonic() - start)
    pending.from ??= offset
    missing.add(id)
    progress.markAlive()
  }

  let next = pending.from ?? 0n
  while (missing.size > 0 && !progress.isStalled) {
    const from = next
    const page = await progress.retry(
      seconds(0.5),
      () => kafka.fetch(at, from, { maxBytes: MIB, maxWait: 500 }, signal),
      signal,
    )
    const received = page.records.filter(({ value }) => missing.delete(value?.toString() ?? '')).length
    if (received > 0) progress.add(received)
    else await clock.sleep(seconds(0.1), signal)
    next = page.next
  }
  return expected - missing.size
}

export const isCanaryTopic = (topic: string): boolean => topic.startsWith(CANARY_TOPIC_PREFIX)
/**
 * Matches a canary topic whose name includes its creation time in seconds. Several `kdr verify` commands can run at
 * once without a lock, so only the age of such a topic shows whether it may still be in use.
 */
const TIMED_TOPIC_PATTERN = /^__kdr_canary_at(\d+)_/
/** The age at which a canary topic counts as abandoned. No verification takes that long. */
const ABANDONED_TOPIC_AGE_MS = hours(1)
const CANARY_MIN_ISR = 2
/** How long kdr keeps sending new rounds if all records come back, but too slowly. */
const SLOW_RETRY_WINDOW_MS = seconds(45)
const CANARY_RETRY_INTERVAL_MS = seconds(1)

/** Returns a new canary topic name. With `concurrent`, other runs may be active, so the name has its creation time. */
export const generateCanaryTopicName = (clock: Clock, concurrent: boolean): string =>
  `${CANARY_TOPIC_PREFIX}${concurrent ? `at${Math.floor(clock.now() / 1000)}_` : ''}${clock.randomHex(6)}`

/** Returns the target with the real leaders of its partitions. A managed service ignores kdr's assignment. */
const readPlacement = async (world: ActWorld, target: CanaryTarget, signal: AbortSignal): Promise<CanaryTarget> => {
  if ((await world.kafka.capabilities?.(signal))?.isService !== true) return target
  const { rows } = await world.kafka.partialMetadata([target.topic], signal)
  return { ...target, assignments: target.assignments.map((_, partition) => [rows[partition]?.leader ?? -1]) }
}

/** Creates the canary topic, sends rounds until one has a 99th percentile below `p99Limit`, and deletes the topic. */
const runCanary = async (
  world: CanaryWorld,
  target: CanaryTarget,
  p99Limit: Millis,
  signal: AbortSignal,
): Promise<CanaryResult & CanaryProblem> => {
  const { topic, assignments } = target
  const pending = assignments.map((): PendingCanaryRecords => ({ ids: new Set(), from: null }))
  let round: Pick<CanaryResult, 'sent' | 'received' | 'ledBy' | 'p99'> & CanaryProblem = {
    sent: assignments.length * CANARY_RECORDS_PER_PARTITION,
    received: 0,
    ledBy: [],
    p99: 0,
    problem: null,
  }
  let rounds = 0
  /** Whether some records were missing after a round, so that kdr has waited for them once more. */
  let waited = false
  /** Whether the topic is left behind, because the brokers do not delete topics. */
  let left = false
  let placedTarget = target
  let slowRetryDeadline = Number.POSITIVE_INFINITY

  /** Sends one round, and returns whether it was the last. */
  const sendNextRound = async (): Promise<boolean> => {
    round = await sendRound(world, placedTarget, pending, signal)
    rounds += 1
    // The window for slow rounds begins at the end of the first round.
    slowRetryDeadline = Math.min(slowRetryDeadline, world.clock.monotonic() + SLOW_RETRY_WINDOW_MS)
    if (countPending(pending) === 0)
      return round.problem !== null || round.p99 < p99Limit || world.clock.monotonic() >= slowRetryDeadline
    // Missing records get one more round.
    const isLast = waited
    waited = true
    return isLast
  }

  // The topic's name has a time only if other runs may be active.
  await deleteAbandonedCanaries(world, TIMED_TOPIC_PATTERN.test(topic), signal)
  try {
    await createCanaryTopicWithRetries(world, target, signal)
    placedTarget = await readPlacement(world, target, signal)
    await poll(world.clock, sendNextRound, { until: (isLast) => isLast, every: CANARY_RETRY_INTERVAL_MS, signal })
  } catch (error) {
    round = { ...round, ...toCanaryProblem(error) }
  } finally {
    await world.change.probe.deleteTopic(topic, signal).catch((error: unknown) => {
      left = isDeletionDisabled(error)
      if (!left && round.problem === null)
        round = { ...round, ...toCanaryProblem(error, `${topic} could not be deleted: `) }
    })
  }

  return {
    at: world.clock.now(),
    ...round,
    lost: round.sent - round.received,
    rounds,
    ...(waited ? { waited } : {}),
    ...(left ? { left } : {}),
  }
}

/** Whether a deletion failed because of delete.topic.enable=false, which is no failure of a broker. */
const isDeletionDisabled = (error: unknown): boolean => hasCode(error, 'kafka-topic-deletion-disabled')

export const createProbeTopic = (
  { change }: WriteWorld,
  { topic, assignments }: CanaryTarget,
  signal: AbortSignal,
): Promise<void> =>
  change.probe.createTopic(
    topic,
    assignments,
    { 'min.insync.replicas': String(Math.min(CANARY_MIN_ISR, assignments[0]?.length ?? 1)) },
    signal,
  )

/**
 * Creates the canary topic. After an error, it deletes whatever was created and tries again. Such errors are normal
 * after a lost ZooKeeper quorum: the controller answers UNKNOWN_SERVER_ERROR until it has a new session (see
 * ZkAdminManager.createTopics in Kafka).
 */
const createCanaryTopicWithRetries = (world: CanaryWorld, target: CanaryTarget, signal: AbortSignal): Promise<void> => {
  const createOnce = () =>
    createProbeTopic(world, target, signal).catch(async (error: unknown) => {
      await world.change.probe.deleteTopic(target.topic, signal).catch(() => undefined)
      throw error
    })
  return new CanaryProgress(world, 0).retry(CANARY_RETRY_INTERVAL_MS, createOnce, signal)
}

/**
 * Deletes the canary topics that killed kdr processes have left behind. If other runs may be active (`concurrent`), it
 * deletes only topics that are too old to be in use, and those whose name ends with `deadSuffix`.
 */
export const deleteAbandonedCanaries = async (
  world: WriteWorld,
  concurrent: boolean,
  signal: AbortSignal,
  deadSuffix?: string,
): Promise<void> => {
  // An empty list of aspects returns the last survey. In a large cluster, listing all topics again takes seconds.
  const { partitions } = await world.survey([])
  const { topics } = partitions.known ? partitions.value : (await world.kafka.metadata(signal)).partitions
  for (const { name } of topics) {
    if (!name.startsWith(CANARY_TOPIC_PREFIX)) continue
    // A topic without a time in its name never counts as old.
    const createdAt = Number(TIMED_TOPIC_PATTERN.exec(name)?.[1] ?? Number.POSITIVE_INFINITY) * 1000
    const isDead = deadSuffix !== undefined && name.endsWith(deadSuffix)
    if (concurrent && !isDead && createdAt > world.clock.now() - ABANDONED_TOPIC_AGE_MS) continue
    try {
      await world.change.probe.deleteTopic(name, signal)
    } catch (error) {
      if (isDeletionDisabled(error)) return
      throw error
    }
  }
}

const ADVERTISED_HINT = 'correct its advertised.listeners, restart the broker, then resume'

/** Whether clients can reach the broker. The canary skips an unreachable broker, unless the run is recovering it. */
const isReachableByClients = ({ reachable, advertised }: SurveyedBroker): boolean =>
  isKnownTrue(reachable) && (advertised === undefined || isKnownTrue(advertised))

const describeCanaryResult = (result: CanaryResult, topic: string, p99Limit: Millis): string => {
  const { sent, received, p99, lost, problem, left, waited, rounds = 1 } = result
  const outcome = `${received} of ${sent} canary records came back, p99 ${formatDuration(p99)}`
  const repeated = rounds > 1 ? ` in each of ${rounds} rounds` : ''
  return compact([
    problem === null ? outcome : `${outcome}: ${problem}`,
    p99 >= p99Limit && `slower than ${formatDuration(p99Limit)}${repeated}`,
    waited === true && lost === 0 && 'some could be read only after a second wait',
    left === true && `topic ${topic} stays, because these brokers do not delete topics (delete.topic.enable)`,
  ]).join('; ')
}

/** Whether a canary whose records all came back was also fast, needed no second wait, and left no topic behind. */
const isFlawless = ({ p99, waited, left }: CanaryResult, p99Limit: Millis): boolean =>
  p99 < p99Limit && waited !== true && left !== true

export const planCanary = (
  now: Survey,
  clock: Clock,
  required: readonly number[],
  concurrent: boolean,
  follower?: number,
): TaskResolution<CanaryTarget> => {
  if (!now.brokers.known) return { unknown: `the brokers could not be read: ${now.brokers.why}` }
  const unreachable = now.brokers.value.find(
    ({ id, advertised }) => required.includes(id) && advertised !== undefined && isKnownFalse(advertised),
  )
  if (unreachable !== undefined)
    return {
      blocked: `broker ${unreachable.id} advertises ${unreachable.endpoint}, where it does not answer`,
      hint: ADVERTISED_HINT,
    }

  // Without access to ZooKeeper, registrations are unknown. `kdr verify` then tries the broker anyway: creating the
  // topic shows whether it is alive.
  const isLive = ({ registered }: SurveyedBroker) => isKnownTrue(registered) || (concurrent && !registered.known)
  const live = now.brokers.value
    .filter(({ id }) => id !== follower)
    .filter((broker) => isLive(broker) && (required.includes(broker.id) || isReachableByClients(broker)))
    .map(({ id }) => id)
  const missing = required.filter((id) => !live.includes(id))
  for (const { id, registered } of now.brokers.value)
    if (!registered.known && (missing.includes(id) || live.length === 0))
      return { unknown: `kdr could not read whether broker ${id} is registered: ${registered.why}` }
  if (missing.length > 0) return { unknown: `${nameBrokers(missing, 'is', 'are')} not registered` }
  if (live.length === 0)
    return { unknown: now.brokers.value.some(isLive) ? 'no registered broker answers' : 'no broker is registered' }

  const follows = now.brokers.value.some((broker) => broker.id === follower && isLive(broker))
  const assignments = assignCanaryReplicas(live).map((replicas) =>
    follower !== undefined && follows ? [...replicas.slice(0, 2), follower] : replicas,
  )
  return { target: { topic: generateCanaryTopicName(clock, concurrent), assignments } }
}

/** Sends one round through a cluster that looks healthy. A slow write counts as one that works. */
export const testBrokerWrites = async (
  world: ActWorld,
  target: CanaryTarget,
  signal: AbortSignal,
): Promise<WriteOutcome> => {
  const send = async () => {
    // Deleting the topic before it exists shows whether kdr could remove it afterwards.
    const refusal = await world.change.probe
      .deleteTopic(target.topic, signal)
      .catch(unlessAborted(signal, toCanaryProblem))
    return refusal?.forbidden
      ? refusal
      : runCanary({ ...world, looksHealthy: true }, target, Number.POSITIVE_INFINITY, signal)
  }
  const found: CanaryProblem & Partial<CanaryResult> = await send().catch(unlessAborted(signal, toCanaryProblem))
  if (found.forbidden) return { result: 'not-tested', detail: `${found.problem}` }

  const leaders = target.assignments.map(([leader = -1]) => leader)
  if (found.problem === null && found.lost === 0)
    return {
      result: 'passed',
      detail: `test records with acks=all came back from ${plural(unique(found.ledBy ?? []).length, 'broker')}`,
    }
  const failed = leaders.filter((id) => !found.ledBy?.includes(id))
  const where = failed.length === 0 ? '' : ` on ${nameBrokers(failed)}`
  return {
    result: 'failed',
    detail: `a test write with acks=all failed${where}: ${found.problem ?? 'the records did not come back'}`,
  }
}

interface CanaryTaskOptions {
  /** Returns the brokers that the canary must test. The task does not pass unless they are all registered. */
  readonly through: () => readonly number[]
  readonly thresholds: HealthThresholds
  /** A slow broker that leads no partition of the canary, and follows in each. */
  readonly follower?: number
  readonly id?: 'canary' | 'canary-when-built'
  /** Whether other kdr runs may be active at the same time, as with `kdr verify`. */
  readonly concurrent?: boolean
}

export const sendCanaryRecords = ({
  through,
  thresholds,
  follower,
  id = 'canary',
  concurrent = false,
}: CanaryTaskOptions): Task =>
  act<CanaryTarget>({
    id,
    title: 'Send canary records through the brokers and read them back',
    brief: true,
    why:
      'A broker can be registered and in sync, and still not serve clients. ' +
      'Records that come back prove that it does.',
    effect: 'probe',
    waitsFor: 'canary',
    budget: { expected: seconds(5), scalesWithCluster: true },
    guards: [],
    resolve: async (world) => planCanary(await world.survey(), world.clock, through(), concurrent, follower),
    preview: ({ topic, assignments }) => ({
      sentence:
        `create ${topic} with ${assignments.length} partitions, send ${CANARY_RECORDS_PER_PARTITION} records to each, ` +
        'read them back, then delete the topic',
      outcome: 'kdr changes only its own topic, and deletes it at the end',
    }),
    act: async (world, target, signal) => {
      const paced = follower === undefined ? world : { ...world, recordPause: SLOW_FOLLOWER_PAUSE_MS }
      return {
        canary: known(await runCanary(paced, target, thresholds.roundTripP99, signal), `canary ${target.topic}`),
      }
    },
    expect: (now) => now,
    done: (now, { topic }) => {
      // The engine puts the result of `act` into the survey. A result for another topic is from an earlier canary.
      if (!now.canary.known || now.canary.by !== `canary ${topic}`)
        return { state: 'not-started', detail: 'no canary record was sent' }
      const { lost, problem } = now.canary.value
      const detail = describeCanaryResult(now.canary.value, topic, thresholds.roundTripP99)
      // Report a failure as not started, so that a retry sends a new canary.
      return lost > 0 || problem !== null
        ? { state: 'not-started', detail, fatalReason: detail }
        : { state: 'done', detail, routine: isFlawless(now.canary.value, thresholds.roundTripP99) }
    },
  })

/** Whether the last canary passed through a partition that this broker leads. */
export const didCanaryPassBroker = (now: Survey, broker: number): boolean =>
  now.canary.known && now.canary.value.ledBy.includes(broker)

// Creates and deletes topics, many at once, and deletes the beginning of their logs.
import { inChunks, sumBy } from '../../../collections.ts'
import { errorMessage, KdrError } from '../../../errors.ts'
import { formatPartition } from '../../../model/partitions.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import type { NewTopic } from '../../../ports/kafka-backup.ts'
import { poll } from '../../../ports/retry.ts'
import type { Millis } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import {
  ADMIN_RETRIES,
  CONTROLLER_TIMEOUT_MS,
  type ControllerChannel,
  getAdminRetryDelay,
  groupByRoute,
  listRefusedRows,
  openControllerChannel,
  splitForController,
  TOPICS_PER_CHANGE,
  waitUntilSettled,
} from '../connection/routing.ts'
import {
  type CreatableTopic,
  CreatePartitions,
  CreateTopics,
  DeleteRecords,
  DeleteTopics,
  type TopicChangeResult,
} from '../messages/topics.ts'
import {
  formatKafkaError,
  getKafkaErrorName,
  kafkaResponseError,
  LEADER_NOT_AVAILABLE,
  NOT_CONTROLLER,
  REQUEST_TIMED_OUT,
  THROTTLING_QUOTA_EXCEEDED,
  UNKNOWN_TOPIC_OR_PARTITION,
} from '../protocol/error-codes.ts'
import { readCapabilities } from './capabilities.ts'
import { listPartitionOffsets } from './offsets.ts'

/** The part of a broker's Metadata answer that shows the leaders. */
interface LeaderView {
  readonly topics: readonly { readonly name: string; readonly partitions: readonly { readonly leader: number }[] }[]
}

/**
 * Returns for each topic how many partitions lack a leader, according to the broker that is furthest behind. `counts`
 * has the number of partitions of each topic.
 */
export const countMissingLeaders = (
  views: readonly LeaderView[],
  counts: ReadonlyMap<string, number>,
): Map<string, number> => {
  const missing = new Map(Array.from(counts.keys(), (name) => [name, 0]))
  for (const { topics } of views) {
    const partitionsByTopic = new Map(topics.map(({ name, partitions }) => [name, partitions]))
    for (const [name, count] of counts) {
      const withLeader = (partitionsByTopic.get(name) ?? []).filter(({ leader }) => leader >= 0).length
      missing.set(name, Math.max(missing.get(name) ?? 0, count - withLeader))
    }
  }
  return missing
}

/**
 * Returns for each topic how many conditions are still unmet before producers can write to it. Each partition has two:
 * every broker that answers shows its leader, and that leader has opened its log.
 */
const measureWorkLeft = async (
  cluster: ClusterClient,
  counts: ReadonlyMap<string, number>,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, number>> => {
  const views = (await cluster.metadataFromAll([...counts.keys()], signal)).map(({ answer }) => answer)
  const missingLeaders = countMissingLeaders(views, counts)
  // At first no log counts as open: a topic of 3 partitions with 1 missing leader has 3 + 1 unmet conditions.
  const unmet = new Map(Array.from(counts, ([topic, count]) => [topic, count + (missingLeaders.get(topic) ?? 0)]))

  // A leader that returns a high watermark has opened its log. Only topics that have all their leaders are asked.
  const rows = [...counts].flatMap(([topic, length]) =>
    missingLeaders.get(topic) === 0 ? Array.from({ length }, (_, partition) => ({ topic, partition })) : [],
  )
  for (const { topic, offset } of await listPartitionOffsets(cluster, { kind: 'high-watermark' }, rows, signal))
    if (offset.known) unmet.set(topic, (unmet.get(topic) ?? 0) - 1)
  return unmet
}

/**
 * Waits until producers can write to these topics. The timeout starts again whenever there is progress. Throws
 * `topic-not-settled`.
 */
const waitUntilWritable = async (
  cluster: ClusterClient,
  partitionCounts: readonly (readonly [string, number])[],
  signal: AbortSignal,
): Promise<void> => {
  const pendingTopics = new Map(partitionCounts)
  let lowestTotal = Number.POSITIVE_INFINITY
  const hasProgressed = async (): Promise<boolean> => {
    const unmet = await measureWorkLeft(cluster, pendingTopics, signal)
    for (const [name, amount] of unmet) if (amount === 0) pendingTopics.delete(name)
    const [previousLowest, total] = [lowestTotal, sumBy([...unmet.values()], (amount) => amount)]
    lowestTotal = Math.min(lowestTotal, total)
    return total < previousLowest
  }

  const waitForProgress = (): Promise<void> => {
    const [first] = pendingTopics.keys()
    const what =
      pendingTopics.size === 1
        ? `topic ${first} does not have all its leaders`
        : `${pendingTopics.size} new topics do not have all their leaders`
    return waitUntilSettled(what, hasProgressed, signal)
  }

  if (pendingTopics.size > 0)
    await poll(systemClock, waitForProgress, {
      until: () => pendingTopics.size === 0,
      every: getAdminRetryDelay,
      signal,
    })
}

const countNewPartitions = (topic: CreatableTopic): number =>
  topic.assignments === undefined ? topic.partitions : topic.assignments.length

const RETRY_CODES = [NOT_CONTROLLER, THROTTLING_QUOTA_EXCEEDED]
/**
 * The codes that do not mean a refusal. The controller goes on with a request that has timed out, and Kafka 3.9 reports
 * some topics as unknown although it creates them.
 */
const NON_REFUSAL_CODES = [0, UNKNOWN_TOPIC_OR_PARTITION, REQUEST_TIMED_OUT]

/**
 * Sends a request about topics, and repeats it for those that the controller has not touched. A service may accept only
 * a few topics after each wait for its quota, so the timeout starts again at every progress. Throws
 * `topic-not-settled`.
 */
const requestForTopics = async <Topic extends { readonly name: string }>(
  controller: ControllerChannel,
  topics: readonly Topic[],
  send: (pending: readonly Topic[]) => Promise<{ readonly answer: readonly TopicChangeResult[] }>,
  signal: AbortSignal,
  retryCodes = RETRY_CODES,
): Promise<TopicChangeResult[]> => {
  const outcomes = new Map<string, TopicChangeResult>()
  let pending = topics
  const hasProgressed = async (): Promise<boolean> => {
    const asked = pending
    const byName = new Map((await send(asked)).answer.map((outcome) => [outcome.name, outcome]))
    for (const { name } of asked)
      outcomes.set(name, byName.get(name) ?? { name, error: -1, message: 'the answer lacks the topic' })
    pending = asked.filter(({ name }) => retryCodes.includes(byName.get(name)?.error ?? -1))
    if (pending.length > 0) controller.invalidate()
    return pending.length < asked.length
  }
  while (pending.length > 0)
    await waitUntilSettled(`no controller accepted the request for topic ${pending[0]?.name}`, hasProgressed, signal)
  return [...outcomes.values()]
}

/** Sends CreateTopics in as many requests as the controller needs, and yields the results of each. */
async function* requestCreation(
  cluster: ClusterClient,
  topics: readonly CreatableTopic[],
  validateOnly: boolean,
  signal: AbortSignal,
): AsyncGenerator<TopicChangeResult> {
  const controller = openControllerChannel(cluster, 'topics')
  const send = (pending: readonly CreatableTopic[]) =>
    controller.request(CreateTopics, { topics: pending, timeout: CONTROLLER_TIMEOUT_MS, validateOnly }, signal)
  // A validation that has timed out has shown nothing.
  const retryCodes = validateOnly ? [...RETRY_CODES, REQUEST_TIMED_OUT] : RETRY_CODES
  for (const request of splitForController(topics, countNewPartitions))
    yield* await requestForTopics(controller, request, send, signal, retryCodes)
}

/**
 * Creates topics, waits until they are writable, and returns those that Kafka has refused. After a timeout or an
 * "unknown topic" from the controller, only this wait shows whether the topic exists. Throws `topic-not-settled`.
 */
const createTopicsAndWait = async (
  cluster: ClusterClient,
  topics: readonly CreatableTopic[],
  signal: AbortSignal,
): Promise<readonly TopicChangeResult[]> => {
  const refused = new Map<string, TopicChangeResult>()
  for await (const outcome of requestCreation(cluster, topics, false, signal))
    if (!NON_REFUSAL_CODES.includes(outcome.error)) refused.set(outcome.name, outcome)
  const accepted = topics.filter(({ name }) => !refused.has(name))
  const counts = accepted.map((topic) => [topic.name, countNewPartitions(topic)] as const)
  await waitUntilWritable(cluster, counts, signal)
  return [...refused.values()]
}

/** Creates topics, and returns Kafka's error text for each refused one. All others are writable when it returns. */
export const createKafkaTopics = async (
  cluster: ClusterClient,
  topics: readonly NewTopic[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> =>
  new Map(
    (await createTopicsAndWait(cluster, topics, signal)).map(({ name, error, message }) => [
      name,
      formatKafkaError(error, message),
    ]),
  )

/** Raises partition counts, and returns Kafka's error text for each refused topic. The others are then writable. */
export const createKafkaPartitions = async (
  cluster: ClusterClient,
  counts: ReadonlyMap<string, number>,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  const refused = new Map<string, string>()
  const controller = openControllerChannel(cluster, 'topics')
  for (const [name, partitions] of counts) {
    const request = { topics: [{ name, partitions }], timeout: CONTROLLER_TIMEOUT_MS }
    const send = () => controller.request(CreatePartitions, request, signal)
    for (const { error, message } of await requestForTopics(controller, request.topics, send, signal))
      if (error !== 0 && error !== REQUEST_TIMED_OUT) refused.set(name, formatKafkaError(error, message))
  }
  const accepted = [...counts].filter(([name]) => !refused.has(name))
  await waitUntilWritable(cluster, accepted, signal)
  return refused
}

/**
 * Asks whether the cluster would create topics. Kafka charges a validation to `controller_mutation_rate` like a
 * creation, so a topic that it has accepted is not validated again. A refused one is, because its cause may be mended.
 */
export class TopicValidator {
  readonly #cluster: ClusterClient
  /** The accepted definitions of each name. */
  readonly #accepted = new Map<string, Set<string>>()

  constructor(cluster: ClusterClient) {
    this.#cluster = cluster
  }

  /** Returns Kafka's error text for each topic that it would refuse to create. Throws `topic-not-settled`. */
  async validate(topics: readonly NewTopic[], signal: AbortSignal): Promise<ReadonlyMap<string, string>> {
    const unasked = topics.filter((topic) => this.#accepted.get(topic.name)?.has(toDefinition(topic)) !== true)
    const definitions = new Map(unasked.map((topic) => [topic.name, toDefinition(topic)]))
    const refused = new Map<string, string>()
    for await (const { name, error, message } of requestCreation(this.#cluster, unasked, true, signal)) {
      if (!NON_REFUSAL_CODES.includes(error)) refused.set(name, formatKafkaError(error, message))
      else this.#accepted.set(name, (this.#accepted.get(name) ?? new Set<string>()).add(definitions.get(name) ?? ''))
    }
    return refused
  }

  /** Call this when kdr creates the topic, whose name is then no longer free. */
  forget(name: string): void {
    this.#accepted.delete(name)
  }
}

const toDefinition = ({ partitions, replicationFactor, configs }: NewTopic): string =>
  JSON.stringify([partitions, replicationFactor, configs])

/**
 * Deletes topics, and waits until the brokers no longer list them. A topic that does not exist is no error. Throws
 * Kafka's error, or `topic-not-settled`.
 */
export const deleteKafkaTopics = async (
  cluster: ClusterClient,
  topics: readonly string[],
  signal: AbortSignal,
): Promise<void> => {
  const controller = openControllerChannel(cluster, 'topics')
  const send = (pending: readonly { readonly name: string }[]) =>
    controller.request(DeleteTopics, { names: pending.map(({ name }) => name), timeout: CONTROLLER_TIMEOUT_MS }, signal)
  for (const names of inChunks(topics, TOPICS_PER_CHANGE)) {
    const answer = await requestForTopics(
      controller,
      names.map((name) => ({ name })),
      send,
      signal,
    )
    const failed = answer.find(({ error }) => !NON_REFUSAL_CODES.includes(error))
    if (failed !== undefined)
      throw kafkaResponseError(`cannot delete topic ${failed.name}`, failed.error, failed.message)

    const areGone = async () =>
      (await cluster.metadataFromAll(names, signal)).every(({ answer: metadata }) =>
        metadata.topics.every((topic) => topic.error === UNKNOWN_TOPIC_OR_PARTITION),
      )
    await waitUntilSettled(
      names.length === 1 ? `topic ${names[0]} still exists` : `${names.length} deleted topics still exist`,
      areGone,
      signal,
    )
  }
}

// Canary topics are temporary topics with which kdr tests that a cluster accepts and returns records. Such a test must
// never change a user's topic, so every name must have kdr's prefix.

const CANARY_PREFIX = '__kdr_'

/** Throws `not-a-canary` unless the topic's name has kdr's prefix. */
export const assertCanaryTopic = (topic: string): void => {
  if (!topic.startsWith(CANARY_PREFIX))
    throw new KdrError(
      `topic ${topic} is not kdr's own: a probe may only change topics that start with ${CANARY_PREFIX}`,
      { code: 'not-a-canary' },
    )
}

/** In CreateTopics, -1 asks for the cluster's default. */
const DEFAULT_REPLICATION_FACTOR = -1

/**
 * Creates a canary topic. A managed service places replicas by its own rules, so it gets only the number of partitions.
 * Throws `no-controller`, `topic-not-settled`, or Kafka's error.
 */
export const createCanaryTopic = async (
  cluster: ClusterClient,
  name: string,
  assignments: readonly (readonly number[])[],
  configs: Readonly<Record<string, string>>,
  signal: AbortSignal,
): Promise<void> => {
  const topic = (await readCapabilities(cluster, signal)).isService
    ? { name, partitions: assignments.length, replicationFactor: DEFAULT_REPLICATION_FACTOR, configs: {} }
    : { name, assignments, configs }
  const [refused] = await createTopicsAndWait(cluster, [topic], signal)
  if (refused !== undefined) throw kafkaResponseError(`topic ${name} was not created`, refused.error, refused.message)
}

/** Deletes a canary topic. A topic that does not exist is no error. */
export const deleteCanaryTopic = (cluster: ClusterClient, name: string, signal: AbortSignal): Promise<void> =>
  deleteKafkaTopics(cluster, [name], signal)

// DeleteRecords: each leader deletes its own records; kdr retries where a leader has moved.

type DeleteRecordsRow = TopicPartition & { readonly before: bigint }

interface DeleteRecordsFailure {
  readonly why: string
  readonly error: number
  /** Whether a retry may help, for example because the leader has moved or its followers were late. */
  readonly retriable: boolean
}
/** The errors after which kdr retries. 6 is NOT_LEADER_OR_FOLLOWER, and 9 is REPLICA_NOT_AVAILABLE. */
const DELETE_RETRY_CODES = [UNKNOWN_TOPIC_OR_PARTITION, LEADER_NOT_AVAILABLE, 6, REQUEST_TIMED_OUT, 9]
const TOPIC_DELETE_TIMEOUT_MS: Millis = 5000

/** Describes the failure of a partition without a leader. A retry may help, unless Metadata does not know the topic. */
const toNoLeaderFailure = (why: string): DeleteRecordsFailure =>
  why === getKafkaErrorName(UNKNOWN_TOPIC_OR_PARTITION)
    ? { why, error: UNKNOWN_TOPIC_OR_PARTITION, retriable: false }
    : { why, error: LEADER_NOT_AVAILABLE, retriable: true }

/** Makes one attempt to delete the records, and returns the rows that failed with their reasons. */
const tryDeleteRecords = async (
  cluster: ClusterClient,
  rows: readonly DeleteRecordsRow[],
  signal: AbortSignal,
): Promise<ReadonlyMap<DeleteRecordsRow, DeleteRecordsFailure>> => {
  const failures = new Map<DeleteRecordsRow, DeleteRecordsFailure>()
  const routes = await cluster.leaders(rows, signal)
  for (const [at, route] of routes.entries())
    if ('why' in route) failures.set(rows[at] as DeleteRecordsRow, toNoLeaderFailure(route.why))

  const deleteAtLeader = async ([endpoint, leaderRows]: readonly [
    string,
    readonly DeleteRecordsRow[],
  ]): Promise<void> => {
    try {
      const answers = await cluster.request(
        endpoint,
        'write',
        DeleteRecords,
        { rows: leaderRows, timeout: TOPIC_DELETE_TIMEOUT_MS },
        signal,
        TOPIC_DELETE_TIMEOUT_MS,
      )
      for (const { row, error } of listRefusedRows(leaderRows, answers))
        failures.set(row, { why: getKafkaErrorName(error), error, retriable: DELETE_RETRY_CODES.includes(error) })
    } catch (error) {
      signal.throwIfAborted()
      for (const row of leaderRows)
        failures.set(row, { why: errorMessage(error), error: REQUEST_TIMED_OUT, retriable: true })
    }
  }
  await Promise.all(groupByRoute(rows, routes).map(deleteAtLeader))
  return failures
}

/**
 * Deletes each partition's records below the offset `before`. Throws Kafka's error, or `records-not-deleted` if leaders
 * did not answer in time.
 */
export const deletePartitionRecords = async (
  cluster: ClusterClient,
  rows: readonly DeleteRecordsRow[],
  signal: AbortSignal,
): Promise<void> => {
  if (rows.length === 0) return
  let pendingRows = rows
  const deletePending = async () => {
    const failures = await tryDeleteRecords(cluster, pendingRows, signal)
    for (const [row, { error, retriable }] of failures)
      if (!retriable) throw kafkaResponseError(`cannot delete records of ${formatPartition(row)}`, error)
    pendingRows = [...failures.keys()]
    return failures
  }

  const [firstFailure] = await poll(systemClock, deletePending, {
    ...ADMIN_RETRIES,
    until: ({ size }) => size === 0,
    signal,
  })
  if (firstFailure === undefined) return
  const detail = `${formatPartition(firstFailure[0])}: ${firstFailure[1].why}`
  throw new KdrError(`cannot delete records, after ${ADMIN_RETRIES.timeout / 1000} s of tries: ${detail}`, {
    code: 'records-not-deleted',
  })
}

// Elects the preferred leaders, in batches. A broker writes a file for each partition that it begins to lead, one after
// the other, and clients have to wait for that. If thousands of partitions were elected at once, they would be
// unavailable for half a minute.
import { compact, unique } from '../../collections.ts'
import { act, nothingUnless, type Task } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { joinTruncatedBy } from '../../judgement/findings.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { describeTrimmedReplica } from '../../judgement/loss/removed-segments.ts'
import { listNonPreferredLeaders, needsPreferredElection } from '../../judgement/plans/reassignment.ts'
import { findUnread } from '../../judgement/unread-facts.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { isKnownTrue } from '../../model/known.ts'
import { formatPartition, type PartitionRow } from '../../model/partitions.ts'
import type { SurveyedBroker } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { isAnyPingLate } from '../../survey/broker-latency.ts'
import { isProjected, projectPreferredLeaders } from '../../survey/projection.ts'
import { plural, seconds } from '../../units.ts'
import { timeBrokers } from '../polling.ts'
import type { LeaderStarts } from '../replicas/log-starts.ts'
import { formatElectionCommand } from '../tool-commands.ts'

/** The number of partitions in a batch. On a disk that needs 4 ms for each file, clients wait about a second for it. */
const ELECTIONS_PER_BATCH = 250
const LEADER_POLL_INTERVAL_MS = seconds(0.2)
/** kdr gives up on a batch if none of its remaining partitions begins to answer within this time. */
const LEADER_STALL_TIMEOUT_MS = seconds(45)
/** How long kdr waits until Metadata names the new leaders of a batch. */
const LEADER_METADATA_TIMEOUT_MS = seconds(10)

/**
 * The errors that still count as an answer from the leader. They mean that too few replicas are in sync, or that the
 * topic has been deleted.
 */
const ACCEPTED_ERRORS: ReadonlySet<string> = new Set(['OFFSET_NOT_AVAILABLE', 'UNKNOWN_TOPIC_OR_PARTITION'])

/**
 * Waits until Metadata responses name the new leaders. Without this, the next check could pass too early, because an
 * old leader keeps answering until it learns of the election. The wait only slows down the batches, so a timeout is not
 * an error.
 */
const waitForLeaderMetadata = async (
  { clock, kafka }: WriteWorld,
  elected: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<void> => {
  const names = new Set(elected.map(formatPartition))
  const topics = unique(elected.map(({ topic }) => topic))
  if (names.size === 0) return

  const read = () => kafka.partialMetadata(topics, signal).catch(() => null)
  const isAwaited = (row: PartitionRow) => needsPreferredElection(row) && names.has(formatPartition(row))
  await poll(clock, read, {
    until: (metadata) => metadata?.rows.some(isAwaited) !== true,
    every: LEADER_POLL_INTERVAL_MS,
    timeout: LEADER_METADATA_TIMEOUT_MS,
    signal,
  })
}

/**
 * Waits until every partition has a leader that answers. Any leader will do, because Kafka may have refused an
 * election.
 */
const waitForLeaderResponses = async (
  { clock, kafka }: WriteWorld,
  batch: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<void> => {
  let pending = batch
  let lastAnswerAt = clock.monotonic()
  const listSilent = async () => {
    const offsets = await kafka.offsets({ kind: 'high-watermark' }, pending, signal)
    const silent = offsets.flatMap(({ offset, ...at }) =>
      offset.known || ACCEPTED_ERRORS.has(offset.why) ? [] : [{ ...at, why: offset.why }],
    )
    if (silent.length < pending.length) lastAnswerAt = clock.monotonic()
    pending = silent
    return silent
  }

  const isOver = () => pending.length === 0 || clock.monotonic() - lastAnswerAt > LEADER_STALL_TIMEOUT_MS
  const [first] = await poll(clock, listSilent, { until: isOver, every: LEADER_POLL_INTERVAL_MS, signal })
  if (first === undefined) return

  const count = plural(pending.length, 'partition')
  const message = `${count} without a leader that answers, the first is ${formatPartition(first)}: ${first.why}`
  throw new KdrError(message, { code: 'leader-silent' })
}

/**
 * Elects the preferred leaders, and returns when every partition has a leader that answers. Throws `leader-silent` if
 * one does not. After the first Ctrl-C, it throws the abort reason between two batches.
 */
export const electInBatches = async (
  world: WriteWorld,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<void> => {
  const total = partitions.length
  const report = (done: number) =>
    world.reportProgress({
      detail: `${done} of ${total} partitions have an elected leader that answers`,
      measure: { done, total, unit: 'leaders' },
    })

  report(0)
  for (let at = 0; at < total; at += ELECTIONS_PER_BATCH) {
    world.interruptSignal.throwIfAborted()
    const batch = partitions.slice(at, at + ELECTIONS_PER_BATCH)
    const refused = await world.change.kafka.electLeaders('preferred', batch, signal)
    const elected = batch.filter((each) => !refused.has(formatPartition(each)))
    // After the last batch, the task itself waits for the leaders.
    if (at + ELECTIONS_PER_BATCH < total) await waitForLeaderMetadata(world, elected, signal)
    await waitForLeaderResponses(world, batch, signal)
    report(at + batch.length)
  }
}

interface PreferredElectionTarget {
  /** The broker to elect, or null for the preferred replica of each partition. */
  readonly broker: number | null
  readonly partitions: readonly TopicPartition[]
}

/**
 * Returns the brokers that are not known to answer at their advertised address. Clients could not use them as leaders.
 */
const listUnreachableBrokers = ({ brokers }: SurveyWith<'brokers'>): readonly SurveyedBroker[] =>
  brokers.value.filter(({ advertised }) => advertised !== undefined && !isKnownTrue(advertised))

/** A canary that takes this long is a reason to time the brokers before they get leaderships. */
const SUSPECT_CANARY_MS = seconds(1)

/** Returns those of these brokers that keep answering slowly. Their leaderships would slow the clients down again. */
const findSlowCandidates = async (world: ReadWorld, now: SurveyWith<'brokers'>, candidates: readonly number[]) => {
  if (candidates.length === 0 || isProjected(now)) return []
  // An election before the verification has no canary yet.
  const isSuspect = now.canary.known
    ? now.canary.value.p99 >= SUSPECT_CANARY_MS
    : await isAnyPingLate({ ...world, surveySignal: world.interruptSignal }, now)
  const slow = isSuspect ? await timeBrokers(world, now, candidates, world.clock.now()) : []
  return slow.flatMap(({ broker, isLasting }) => (isLasting && candidates.includes(broker) ? [broker] : []))
}

const describePreferred = (broker: number | null): string =>
  broker === null ? 'the preferred replicas' : `broker ${broker}`
const describeLeading = (broker: number | null): string =>
  `${describePreferred(broker)} ${broker === null ? 'lead' : 'leads'}`

const describePreferredElection = ({ broker, partitions }: PreferredElectionTarget): string => {
  const scope =
    partitions.length === 0
      ? 'the partitions that other brokers lead at that time'
      : plural(partitions.length, 'partition')
  return `elect ${describePreferred(broker)} as leader of ${scope}`
}

interface PreferredElectionOptions {
  /** Returns the broker that gets its partitions back, or null for all brokers. */
  readonly getBroker: () => number | null
  readonly leaderStarts: LeaderStarts
  readonly id?: 'elect-preferred' | 'elect-beside-lost'
  readonly title?: string
  /** Returns why there is no election at this point of the run, or null if there is one. */
  readonly skipReason?: (world: ReadWorld) => Promise<string | null>
}

/**
 * Builds the task that elects preferred leaders. It usually follows the verification, so that a broker gets thousands
 * of partitions to lead only after it is proven to serve.
 */
export const electPreferredLeaders = ({
  getBroker,
  leaderStarts,
  id = 'elect-preferred',
  title = 'Elect preferred leaders',
  skipReason,
}: PreferredElectionOptions): Task =>
  act<PreferredElectionTarget>({
    id,
    title,
    why: 'Other brokers carry extra load until the preferred replicas lead again. kdr elects only replicas in the ISR.',
    effect: 'change',
    brief: true,
    optional: true,
    aspects: ['partitions'],
    budget: { expected: seconds(5) },
    guards: [hasQuorumGuard()],
    resolve: async (world) => {
      const reason = (await skipReason?.(world)) ?? null
      if (reason !== null) return { nothing: reason }
      const now = await world.survey()
      const broker = getBroker()
      // In a dry run without a live broker, the leaders are not known yet. Show the task, because it may be needed.
      if (!now.partitions.known && isProjected(now)) return { target: { broker, partitions: [] } }
      if (!hasFacts(now, 'partitions', 'brokers')) return explainUnread(now, 'partitions', 'brokers')

      const table = now.partitions.value
      const unreachable = listUnreachableBrokers(now)
      const ledByOthers = listNonPreferredLeaders(now, broker ?? undefined)
      // Leave out the partitions whose preferred leader clients could not reach.
      const reachable = ledByOthers
        .map(({ topic, partition }) => ({
          topic,
          partition,
          broker: table.find({ topic, partition })?.replicas[0] ?? -1,
        }))
        .filter((replica) => !unreachable.some(({ id }) => id === replica.broker))
      const slow = await findSlowCandidates(world, now, unique(reachable.map((replica) => replica.broker)))
      const preferred = reachable.filter((replica) => !slow.includes(replica.broker))

      // Also leave out those whose preferred leader lacks old records, because the others would then delete them too.
      const trimmed = await leaderStarts.findRunning(world, now, isProjected(now) ? [] : preferred)
      if (!trimmed.known) return nothingUnless(findUnread('where the logs begin', [trimmed]), '')
      const risky = new Set(trimmed.value.map(formatPartition))
      const partitions = preferred
        .filter((replica) => !risky.has(formatPartition(replica)))
        .map(({ topic, partition }) => ({ topic, partition }))
      if (partitions.length > 0) return { target: { broker, partitions } }
      if (risky.size > 0)
        return {
          nothing: `NOT ELECTED: ${joinTruncatedBy(trimmed.value, describeTrimmedReplica, 3)}`,
          warning: 'followed-up',
        }
      if (slow.length > 0)
        return { nothing: `NOT ELECTED: ${nameBrokers(slow, 'is', 'are')} still slow`, warning: 'notice' }

      const [first] = ledByOthers.length === 0 ? [] : unreachable
      if (first === undefined) return { nothing: `${describeLeading(broker)} every partition where that is possible` }
      return nothingUnless(
        findUnread(`whether broker ${first.id} answers at ${first.endpoint}`, [first.advertised]),
        `broker ${first.id} does not answer at its advertised address ${first.endpoint}: ` +
          'clients could not reach the partitions it would lead',
      )
    },
    preview: ({ broker, partitions }, commands) => ({
      sentence: describePreferredElection({ broker, partitions }),
      ...(partitions.length > 0 && {
        outcome: `leaders of ${joinTruncatedBy(partitions, formatPartition, 8)} move; clients follow within seconds`,
      }),
      changes: compact([
        partitions.length > ELECTIONS_PER_BATCH &&
          `kdr moves ${ELECTIONS_PER_BATCH} at a time; the command moves all at once, and clients wait longer`,
      ]),
      commands: [
        partitions.length === 0
          ? commands.kafka('kafka-leader-election', ['--election-type', 'preferred', '--all-topic-partitions'])
          : formatElectionCommand(commands, 'preferred', partitions),
      ],
    }),
    act: (world, { partitions }, signal) => electInBatches(world, partitions, signal),
    expect: (now, { partitions }) => projectPreferredLeaders(now, partitions),
    done: (now, { broker, partitions }) => {
      if (!now.partitions.known)
        return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
      const table = now.partitions.value
      const left = partitions.filter((each) => {
        const row = table.find(each)
        return row !== undefined && needsPreferredElection(row, broker ?? undefined)
      }).length
      const measure = { done: partitions.length - left, total: partitions.length, unit: 'leaders' }
      if (left === 0) return { state: 'done', detail: `${describeLeading(broker)} again`, measure }

      // Report `not-started`, so that a retry elects the rest. Kafka would not continue by itself.
      return { state: 'not-started', detail: `${left} partitions still have another leader`, measure }
    },
  })

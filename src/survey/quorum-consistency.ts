// Compares what serving brokers know with what their quorum knows. Brokers answer from memory, so they seem healthy
// beside a quorum that came back empty. In a healthy cluster the first answers agree, and kdr sends no further request.
import { unique } from '../collections.ts'
import { isKnownAs, isKnownTrue, type Known, valueOr } from '../model/known.ts'
import { type ClusterNode, filterNodesByRole, isNodeDown } from '../model/node.ts'
import { isProbeTopic } from '../model/partitions.ts'
import { isFollowingLeader, type KraftView, type ZooKeeperView } from '../model/quorum.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { ControllerMetadata, MetadataView } from '../ports/kafka.ts'
import { poll } from '../ports/retry.ts'
import type { ZooKeeperReader } from '../ports/services.ts'
import { type Millis, plural, seconds } from '../units.ts'
import { readInWave, readKnown, type SurveyContext } from './requests.ts'

/**
 * After an election, a broker asks for the new leader when its fetch times out, which takes 2 s
 * (controller.quorum.fetch.timeout.ms).
 */
const FOLLOW_TIMEOUT_MS = seconds(3)
const OFFSET_TIMEOUT_MS = seconds(1)
const POLL_INTERVAL_MS = seconds(0.25)

const listServedTopics = ({ partitions }: Pick<MetadataView, 'partitions'>): readonly string[] =>
  partitions.topics.map(({ name }) => name).filter((name) => !isProbeTopic(name))

const subtractNames = (names: readonly string[], others: readonly string[]): readonly string[] => {
  const excluded = new Set(others)
  return names.filter((name) => !excluded.has(name))
}

/** A broker may keep a few deleted topics in its cache. */
const isMostlyMissing = (missing: readonly string[], served: readonly string[]): boolean =>
  missing.length * 2 > served.length

const describeMissingTopics = (missing: readonly string[]): string =>
  `the brokers serve ${plural(missing.length, 'topic')} that the quorum does not know, such as ${missing[0]}`

interface AppliedMetadataOffset {
  readonly id: number
  /** The last record of the metadata log that it has applied; null: it does not say. */
  readonly offset: bigint | null
}

/** Brokers that do not answer are left out: they do not serve. */
const readMetadataOffsets = async (
  context: SurveyContext,
  brokers: MetadataView['brokers'],
): Promise<readonly AppliedMetadataOffset[]> => {
  const timeout = Math.min(OFFSET_TIMEOUT_MS, context.timeLeft('second'))
  const answers = await mapConcurrently(brokers, 32, async ({ id, endpoint }) => {
    const offset = await readKnown(context, timeout, 'ApiVersions', (signal) =>
      context.ports.kafka.metadataOffset(endpoint, signal),
    )
    return offset.known ? [{ id, offset: offset.value }] : []
  })
  return answers.flat()
}

/** A broker applies only committed records, and every leader has those. `view` must be newer than the offsets. */
const describeBrokerAhead = (view: KraftView, brokers: readonly AppliedMetadataOffset[]): string | null => {
  const { leaderId, voters } = view
  const end =
    leaderId.known && voters.known ? voters.value.find(({ id }) => id === leaderId.value)?.logEndOffset : undefined
  const ahead = brokers.find(
    ({ id, offset }) =>
      !isFollowingLeader(view, id) && end !== undefined && end >= 0n && offset !== null && offset > end,
  )
  return ahead === undefined
    ? null
    : `broker ${ahead.id} is at offset ${ahead.offset} of the metadata log, and the log of the leader ends at ${end}`
}

const isBrokerStopped = (nodes: Known<readonly ClusterNode[]>, broker: number): boolean =>
  filterNodesByRole(nodes, 'broker').some((node) => isKnownAs(node.id, broker) && isNodeDown(node))

/** How long the leader of this epoch is known to lead. */
export const computeLeaderAge = ({ base, clock }: SurveyContext, epoch: number | undefined): Millis =>
  base?.coordination.known === true &&
  base.coordination.value.kind === 'kraft' &&
  base.coordination.value.epoch === epoch
    ? clock.now() - base.takenAt
    : 0

interface ConsistencySources {
  readonly members: Known<readonly ClusterNode[]>
  readonly metadata: MetadataView
  /** Asks the leader once more; null: it did not answer. */
  readonly describeAgain: () => Promise<KraftView | null>
  /** Reads the log of the controllers. */
  readonly readLog: () => Promise<Known<ControllerMetadata>>
}

/** No broker follows, and none is ahead: the new log may have grown past them. Only its content can tell. */
const compareWithControllerLog = async (
  view: KraftView,
  { metadata, readLog }: ConsistencySources,
  detached: readonly number[],
): Promise<KraftView> => {
  const record = await readLog()
  const served = listServedTopics(metadata)
  if (!record.known || served.length === 0) return { ...view, detached }
  const missing = subtractNames(served, listServedTopics(record.value))
  return isMostlyMissing(missing, served) ? { ...view, forgot: describeMissingTopics(missing) } : view
}

/** A quorum that knows a broker fences it within seconds of its exit. */
const listsExitedBroker = ({ members, metadata }: ConsistencySources): boolean =>
  filterNodesByRole(members, 'broker').some(
    (node) =>
      isNodeDown(node) &&
      valueOr(node.lastExit, null)?.code === 1 &&
      metadata.brokers.some(({ id }) => isKnownAs(node.id, id)),
  )

/**
 * A broker that has started into an empty quorum follows it, and may keep the first records of its own log. It then
 * serves topics that the controllers do not know.
 */
const findForgottenTopics = async (view: KraftView, sources: ConsistencySources): Promise<KraftView> => {
  const { forgot } = await compareWithControllerLog(view, sources, [])
  return forgot === undefined ? view : { ...view, forgot }
}

/** A newer view, with `forgot` or `detached` where serving brokers do not follow its leader. */
export const checkKraftConsistency = async (
  context: SurveyContext,
  first: KraftView,
  sources: ConsistencySources,
): Promise<KraftView> => {
  const { clock } = context
  const listed = sources.metadata.brokers.filter(({ id }) => !isBrokerStopped(sources.members, id))
  const absent = listed.filter(({ id }) => !isFollowingLeader(first, id))
  if (!isKnownTrue(first.quorum)) return first
  if (absent.length === 0) return listsExitedBroker(sources) ? findForgottenTopics(first, sources) : first
  const deadline = clock.monotonic() + FOLLOW_TIMEOUT_MS - computeLeaderAge(context, first.epoch)
  const answering = await readMetadataOffsets(context, absent)
  let view = first
  const allFollow = () => answering.every(({ id }) => isFollowingLeader(view, id))
  const isDecided = async (): Promise<boolean> => {
    const next = await sources.describeAgain()
    if (next === null) return true
    const forgot = describeBrokerAhead(next, answering)
    view = forgot === null ? next : { ...next, forgot }
    return (
      forgot !== null || allFollow() || clock.monotonic() >= deadline || context.timeLeft('first') <= POLL_INTERVAL_MS
    )
  }
  if (!allFollow())
    await poll(clock, isDecided, { until: Boolean, every: POLL_INTERVAL_MS, signal: context.surveySignal })
  if (view.forgot !== undefined || answering.length === 0 || listed.some(({ id }) => isFollowingLeader(view, id)))
    return view
  const detached = answering.map(({ id }) => id)
  return compareWithControllerLog(view, sources, detached)
}

/**
 * `topics`: those of the tree. Kafka creates and deletes topics meanwhile, so kdr asks both sides again before it
 * trusts a difference.
 */
export const checkZooKeeperConsistency = async (
  context: SurveyContext,
  zk: ZooKeeperReader,
  view: ZooKeeperView,
  topics: Known<readonly string[]>,
  metadata: MetadataView,
): Promise<ZooKeeperView> => {
  const served = listServedTopics(metadata)
  const isOwn = isKnownTrue(view.quorum) && isKnownAs(view.clusterId, metadata.clusterId)
  if (!isOwn || !topics.known) return view
  if (!isMostlyMissing(subtractNames(served, topics.value), served))
    return { ...view, unservedTopics: subtractNames(topics.value, served) }
  const confirmed = await readInWave(context, 'second', '/brokers/topics, Metadata', async (signal) => {
    const missing = subtractNames(served, (await zk.children('/brokers/topics', signal)) ?? [])
    const { rows } = await context.ports.kafka.partialMetadata(missing, signal)
    return unique(rows.map(({ topic }) => topic))
  })
  if (!confirmed.known)
    return {
      ...view,
      quorum: {
        ...confirmed,
        why: `${describeMissingTopics(subtractNames(served, topics.value))}; a second look failed: ${confirmed.why}`,
      },
    }
  return isMostlyMissing(confirmed.value, served) ? { ...view, forgot: describeMissingTopics(confirmed.value) } : view
}

// Detects a quorum that has lost its metadata, by comparing what the serving brokers know with what their quorum knows.
// Brokers answer from memory, so they seem healthy even if their quorum came back empty. In a healthy cluster the first
// answers agree, and kdr sends no further request.
//
// The result is added to the view of the quorum. `forgot` is a text with the proof that the metadata is lost.
// `detached` lists the brokers that do not follow the quorum, if kdr could not find out why.
import { unique } from '../collections.ts'
import { isKnownAs, isKnownTrue, type Known } from '../model/known.ts'
import { type ClusterNode, isNodeDown } from '../model/node.ts'
import { isProbeTopic } from '../model/partitions.ts'
import { isFollowingLeader, type KraftView, type ZooKeeperView } from '../model/quorum.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { ControllerMetadata, MetadataView } from '../ports/kafka.ts'
import { poll } from '../ports/retry.ts'
import type { ZooKeeperReader } from '../ports/services.ts'
import { type Millis, plural, seconds } from '../units.ts'
import { noteIfUnread, readInWave, readKnown, type SurveyContext } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'

/**
 * How long a broker may take to follow a new leader. It asks for that leader when its fetch times out, which takes 2 s
 * (controller.quorum.fetch.timeout.ms).
 */
const FOLLOW_TIMEOUT_MS = seconds(3)
const OFFSET_TIMEOUT_MS = seconds(1)
const CONSISTENCY_POLL_INTERVAL_MS = seconds(0.25)

const listServedTopics = ({ partitions }: Pick<MetadataView, 'partitions'>): readonly string[] =>
  partitions.topics.map(({ name }) => name).filter((name) => !isProbeTopic(name))

const subtractNames = (names: readonly string[], others: readonly string[]): readonly string[] => {
  const excluded = new Set(others)
  return names.filter((name) => !excluded.has(name))
}

/**
 * Whether more than half of the served topics are missing. A few may be deleted ones that a broker still has cached.
 */
const isMostlyMissing = (missing: readonly string[], served: readonly string[]): boolean =>
  missing.length * 2 > served.length

const describeMissingTopics = (missing: readonly string[]): string =>
  `the brokers serve ${plural(missing.length, 'topic')} that the quorum does not know, such as ${missing[0]}`

interface AppliedMetadataOffset {
  readonly id: number
  /** The last offset of the metadata log that the broker has applied, or null if it does not say. */
  readonly offset: bigint | null
}

/** Reads how far each broker has applied the metadata log. Brokers that do not answer are left out. */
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

/**
 * Describes a broker that is ahead of the leader's metadata log, or returns null. That proves a loss, because a broker
 * applies only committed records, and every rightful leader has those. `view` must have been read after the brokers'
 * offsets.
 */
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
  listSeenNodes(nodes, 'broker').some((node) => isKnownAs(node.id, broker) && isNodeDown(node))

/**
 * Returns how long the leader of this epoch has led at least: the age of the previous reading of the cluster (`base`),
 * if that showed the same epoch, and otherwise 0.
 */
export const computeLeaderAge = ({ base, clock }: SurveyContext, epoch: number | undefined): Millis =>
  base?.coordination.known === true &&
  base.coordination.value.kind === 'kraft' &&
  base.coordination.value.epoch === epoch
    ? clock.now() - base.takenAt
    : 0

interface ConsistencySources {
  readonly members: Known<readonly ClusterNode[]>
  readonly metadata: MetadataView
  /** Asks the leader once more. Returns null if it does not answer. */
  readonly describeAgain: () => Promise<KraftView | null>
  /** Reads the log of the controllers. */
  readonly readLog: () => Promise<Known<ControllerMetadata>>
}

/**
 * Compares the topics that the brokers serve with those in the controllers' log. This is needed if no broker follows
 * the leader and none is ahead of it, because the log of an empty quorum may have grown past the brokers' offsets.
 */
const compareWithControllerLog = async (
  view: KraftView,
  { metadata, readLog }: ConsistencySources,
  detached: readonly number[],
): Promise<KraftView> => {
  const controllerLog = await readLog()
  const served = listServedTopics(metadata)
  if (!controllerLog.known || served.length === 0) return { ...view, detached }
  const missing = subtractNames(served, listServedTopics(controllerLog.value))
  return isMostlyMissing(missing, served) ? { ...view, forgot: describeMissingTopics(missing) } : view
}

/**
 * Whether Metadata still lists a broker that has exited with an error. That is suspicious: controllers that knew the
 * broker would have fenced it within seconds.
 */
const listsExitedBroker = ({ members, metadata }: ConsistencySources): boolean =>
  listSeenNodes(members, 'broker').some(
    (node) =>
      isNodeDown(node) &&
      node.lastExit.known &&
      node.lastExit.value?.code === 1 &&
      metadata.brokers.some(({ id }) => isKnownAs(node.id, id)),
  )

/**
 * Sets `forgot` if the brokers serve topics that the controllers do not know. This can be so even if all brokers follow
 * the leader: a broker that restarts into an empty quorum may keep the first records of its own log.
 */
const findForgottenTopics = async (view: KraftView, sources: ConsistencySources): Promise<KraftView> => {
  const { forgot } = await compareWithControllerLog(view, sources, [])
  return forgot === undefined ? view : { ...view, forgot }
}

/**
 * Checks that the serving brokers follow the quorum's leader, and returns a newer view:
 *
 * 1. If some do not follow, read their metadata offsets, and give them a moment to find the leader.
 * 2. If one is ahead of the leader's log, set `forgot`.
 * 3. If still none follows, compare the topics with the controllers' log. If that cannot be done, set `detached`.
 */
export const checkKraftConsistency = async (
  context: SurveyContext,
  firstView: KraftView,
  sources: ConsistencySources,
): Promise<KraftView> => {
  const { clock } = context
  const listed = sources.metadata.brokers.filter(({ id }) => !isBrokerStopped(sources.members, id))
  const notFollowing = listed.filter(({ id }) => !isFollowingLeader(firstView, id))
  if (!isKnownTrue(firstView.quorum)) return firstView
  if (notFollowing.length === 0) return listsExitedBroker(sources) ? findForgottenTopics(firstView, sources) : firstView

  // The brokers' time to follow has begun with the leader's election, so the leader's age is subtracted.
  const deadline = clock.monotonic() + FOLLOW_TIMEOUT_MS - computeLeaderAge(context, firstView.epoch)
  const answering = await readMetadataOffsets(context, notFollowing)
  let view = firstView
  const allFollow = () => answering.every(({ id }) => isFollowingLeader(view, id))

  const isDecided = async (): Promise<boolean> => {
    const next = await sources.describeAgain()
    if (next === null) return true
    const forgot = describeBrokerAhead(next, answering)
    view = forgot === null ? next : { ...next, forgot }
    return (
      forgot !== null ||
      allFollow() ||
      clock.monotonic() >= deadline ||
      context.timeLeft('first') <= CONSISTENCY_POLL_INTERVAL_MS
    )
  }

  if (!allFollow())
    await poll(clock, isDecided, { until: Boolean, every: CONSISTENCY_POLL_INTERVAL_MS, signal: context.surveySignal })
  if (view.forgot !== undefined || answering.length === 0 || listed.some(({ id }) => isFollowingLeader(view, id)))
    return view
  const detached = answering.map(({ id }) => id)
  return compareWithControllerLog(view, sources, detached)
}

/**
 * Sets `forgot` if ZooKeeper lacks most of the topics that the brokers serve. `topics` are those in ZooKeeper. Kafka
 * creates and deletes topics meanwhile, so kdr asks both sides again before it trusts a difference.
 */
export const checkZooKeeperConsistency = async (
  context: SurveyContext,
  zk: ZooKeeperReader,
  view: ZooKeeperView,
  topics: Known<readonly string[]>,
  metadata: MetadataView,
): Promise<ZooKeeperView> => {
  const served = listServedTopics(metadata)
  const isSameCluster = isKnownTrue(view.quorum) && isKnownAs(view.clusterId, metadata.clusterId)
  if (!isSameCluster) return view
  noteIfUnread(context, 'whether ZooKeeper has the topics that the brokers serve', topics)
  if (!topics.known) return view
  if (!isMostlyMissing(subtractNames(served, topics.value), served))
    return { ...view, unservedTopics: subtractNames(topics.value, served) }

  const confirmed = await readInWave(context, 'second', '/brokers/topics, Metadata', async (signal) => {
    const missing = subtractNames(served, (await zk.children('/brokers/topics', signal)) ?? [])
    const { rows } = await context.ports.kafka.partialMetadata(missing, signal)
    return unique(rows.map(({ topic }) => topic))
  })

  // The difference is neither confirmed nor ruled out, so the quorum becomes unknown instead of healthy.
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

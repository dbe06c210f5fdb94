// Finds out whether the controller of a cluster with ZooKeeper still does its work. A stalled controller looks like any
// other broker, and Metadata keeps showing the cluster as it was. So each of the `STALL_CHECKS` looks for a change in
// ZooKeeper to which the controller should have reacted.
import { parseJsonObject } from '../collections.ts'
import { CONTROLLER_ZNODE } from '../model/formats/zookeeper-data.ts'
import { isKnownFalse, isKnownTrue, known, type UnknownValue } from '../model/known.ts'
import { formatPartition, type PartitionRow } from '../model/partitions.ts'
import type { ZooKeeperView } from '../model/quorum.ts'
import type { Survey, SurveyedBroker } from '../model/survey.ts'
import type { MetadataView } from '../ports/kafka.ts'
import { poll } from '../ports/retry.ts'
import type { ZNode, ZooKeeperReader } from '../ports/services.ts'
import { type Instant, type Millis, seconds } from '../units.ts'
import type { DiscoveryResult } from './discovery.ts'
import { readPartitionState } from './partitions.ts'
import { readInWave, type SurveyContext } from './requests.ts'
import type { BrokerRegistration } from './zookeeper-tree.ts'

/** How long a controller may take to react to a change, plus a time for each partition of its cluster. */
const REACTION_MS: Millis = seconds(30)
const REACTION_MS_PER_PARTITION: Millis = 1
/**
 * How long kdr watches for the controller to react to a lost broker. It has to watch, because ZooKeeper does not record
 * when a session ended. Only in a small cluster is this time enough.
 */
const CONTROLLER_WATCH_MS: Millis = seconds(3)
const MAX_WATCHED_PARTITIONS = 2000
/** How long a new controller may take to read the whole cluster, before it acts. */
const TAKEOVER_MS: Millis = seconds(10)
const MAX_CHECKED_TOPICS = 5

interface ControllerFacts {
  readonly context: SurveyContext
  readonly zk: ZooKeeperReader
  readonly view: ZooKeeperView
  readonly metadata: MetadataView
  readonly brokers: readonly SurveyedBroker[]
  readonly registrations: readonly BrokerRegistration[]
  readonly controller: number
  /** The znode /controller, which the controller created at its election. */
  readonly znode: ZNode
  readonly signal: AbortSignal
}

/** Returns a proof that the controller has stalled, or null. */
type StallCheck = (facts: ControllerFacts) => Promise<string | null> | string | null

/** Whether the controller should have reacted by now to a change at the time `since`. */
const isOverdue = ({ context, metadata }: ControllerFacts, since: Instant | undefined): boolean =>
  since !== undefined &&
  context.clock.now() - since > REACTION_MS + metadata.partitions.size * REACTION_MS_PER_PARTITION

const isRegistered = ({ registrations }: ControllerFacts, broker: number): boolean =>
  registrations.some(({ id }) => id === broker)

/**
 * Detects that /controller_epoch was changed after the election. A broker sets that znode when it becomes controller,
 * and each of its later writes requires the same version of it (KafkaZkClient). After a change they all fail, but the
 * controller does not resign.
 */
const checkEpoch: StallCheck = async ({ zk, znode, signal }) => {
  const changedZxid = (await zk.get('/controller_epoch', signal))?.modified?.zxid
  return changedZxid !== undefined && changedZxid > znode.czxid
    ? '/controller_epoch was changed after its election, so ZooKeeper refuses its writes'
    : null
}

/** Whether Metadata may be outdated, because it may have come from an unregistered broker, which gets no updates. */
const mayBeOutdated = ({ brokers }: ControllerFacts): boolean =>
  brokers.some(({ reachable, registered }) => isKnownTrue(reachable) && !isKnownTrue(registered))

/** Detects a controller that was elected long ago, but that Metadata still does not name. */
const checkAnnounced: StallCheck = (facts) =>
  !mayBeOutdated(facts) &&
  facts.metadata.controllerId !== facts.controller &&
  isOverdue(facts, facts.znode.modified?.at)
    ? 'the brokers have not heard of its election'
    : null

/**
 * Whether the broker leads the partition or shares its ISR. A controller that acts ends both when the broker leaves.
 */
const isInService = (facts: ControllerFacts, { leader, isr }: PartitionRow, broker: number): boolean =>
  isr.includes(broker) && (leader === broker || isr.some((id) => id !== broker && isRegistered(facts, id)))

const findRowInService = (facts: ControllerFacts, broker: number): PartitionRow | undefined => {
  for (const row of facts.metadata.partitions.rows()) if (isInService(facts, row, broker)) return row
  return undefined
}

/**
 * Detects a broker that has started, but got no metadata (`uninformed`) because the controller has ignored it. Metadata
 * then lacks that broker, or still shows it in an ISR with others. A broken connection to that broker looks different:
 * the other brokers then know it, and it is in no ISR with them.
 */
const checkNewBrokers: StallCheck = (facts) => {
  const ignored = facts.registrations.find(
    ({ id, since }) =>
      isOverdue(facts, since) &&
      facts.brokers.some(
        (broker) => broker.id === id && broker.uninformed === true && broker.failingAddress === undefined,
      ) &&
      (!facts.metadata.brokers.some((broker) => broker.id === id) ||
        (findRowInService(facts, id)?.isr.length ?? 0) > 1),
  )
  return ignored === undefined || mayBeOutdated(facts)
    ? null
    : `it has not reacted to the start of broker ${ignored.id}`
}

/** Detects a new topic that has got no leaders. */
const checkNewTopics: StallCheck = async (facts) => {
  for (const topic of (facts.view.unservedTopics ?? []).slice(0, MAX_CHECKED_TOPICS)) {
    const path = `/brokers/topics/${topic}`
    // The controller creates the children of a topic's znode when it gives the partitions their first leaders.
    if ((await facts.zk.children(path, facts.signal))?.length !== 0) continue
    const topicZnode = await facts.zk.get(path, facts.signal)
    if (topicZnode === null || !isOverdue(facts, topicZnode.modified?.at)) continue
    const replicas = Object.values(parseJsonObject(topicZnode.data)?.partitions ?? {}).flat()
    if (replicas.length > 0 && replicas.every((id) => isRegistered(facts, Number(id))))
      return `it has given the new topic ${topic} no leaders`
  }
  return null
}

/** Detects a broker that has left the cluster, but stays in an ISR. */
const checkLostBrokers: StallCheck = async (facts) => {
  const { context, metadata, brokers, controller, znode, signal } = facts
  const isWatchable =
    metadata.partitions.size <= MAX_WATCHED_PARTITIONS &&
    metadata.controllerId === controller &&
    context.clock.now() - (znode.modified?.at ?? 0) > TAKEOVER_MS &&
    brokers.some(({ id, reachable }) => id === controller && isKnownTrue(reachable))

  for (const { id } of isWatchable ? brokers.filter(({ registered }) => isKnownFalse(registered)) : []) {
    const row = findRowInService(facts, id)
    if (row === undefined) continue
    // Read the state from ZooKeeper, where the controller writes it first. Metadata may come from the broker that has
    // left, which never learns of the change.
    const isIgnored = async () => {
      const state = await readPartitionState(facts.zk, row.topic, row.partition, signal)
      return state !== null && isInService(facts, { ...row, ...state }, id)
    }
    const schedule = { every: seconds(0.25), timeout: CONTROLLER_WATCH_MS, signal }
    const isStillInService = await poll(context.clock, isIgnored, { until: (still) => !still, ...schedule })
    return isStillInService && (await facts.zk.get(`/brokers/ids/${id}`, signal)) === null
      ? `broker ${id} has left the cluster, and is still in the ISR of ${formatPartition(row)}`
      : null
  }
  return null
}

const STALL_CHECKS = [checkEpoch, checkAnnounced, checkNewBrokers, checkNewTopics, checkLostBrokers]

/**
 * Returns the view of the quorum, with `stalled` set if the controller is proven to have stalled. If a check fails or
 * times out, it sets `stallUnread`.
 */
export const checkControllerActs = async (
  context: SurveyContext,
  { coordination, metadata, zookeeper }: DiscoveryResult,
  brokers: Survey['brokers'],
): Promise<Survey['coordination']> => {
  if (!coordination.known) return coordination
  const [view, zk] = [coordination.value, context.ports.coordination]
  if (view.kind !== 'zookeeper' || zk === null || zookeeper?.registrations.known !== true) return coordination
  const withUnread = ({ why }: UnknownValue) => known({ ...view, stallUnread: why }, coordination.by)
  if (!view.controller.known) return withUnread(view.controller)
  const controller = view.controller.value
  // During a migration to KRaft, or if ZooKeeper has lost topics (`forgot`), the checks do not apply.
  const isUnusual = isKnownTrue(view.migrating) || view.forgot !== undefined
  if (context.quick || controller === null || isUnusual || !brokers.known) return coordination
  if (!view.migrating.known) return withUnread(view.migrating)
  // Without a broker that answers there is no Metadata, and no controller to judge.
  const doesAnyAnswer = brokers.value.some(({ reachable }) => isKnownTrue(reachable))
  if (!metadata.known) return doesAnyAnswer && metadata.code !== 'not-asked' ? withUnread(metadata) : coordination

  const registrations = zookeeper.registrations.value
  const stallProof = await readInWave(context, 'last', CONTROLLER_ZNODE, async (signal) => {
    const znode = await zk.get(CONTROLLER_ZNODE, signal)
    if (znode === null || parseJsonObject(znode.data)?.brokerid !== controller) return null
    const facts = {
      context,
      zk,
      view,
      metadata: metadata.value,
      brokers: brokers.value,
      registrations,
      controller,
      znode,
      signal,
    }

    for (const check of STALL_CHECKS) {
      const proof = await check(facts)
      if (proof === null) continue
      // A new election in the meantime would explain any of these proofs.
      if ((await zk.get(CONTROLLER_ZNODE, signal))?.czxid !== znode.czxid) return null
      return { because: `the controller, broker ${controller}, no longer acts: ${proof}`, election: `${znode.czxid}` }
    }
    return null
  })
  if (!stallProof.known) return withUnread(stallProof)
  return stallProof.value === null ? coordination : known({ ...view, stalled: stallProof.value }, coordination.by)
}

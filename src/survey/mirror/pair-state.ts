// Reads the state of a pair of mirrored clusters, for `kdr protect`, `kdr readiness` and `kdr diagnose`: which cluster
// is active, how far the mirror lags, and what the other cluster would lack in a failover.
//
// In this file, the "source" is the active cluster, which the mirror (MirrorMaker 2) reads, and the "target" is the
// other one. The pair's "record" is the state that kdr keeps on both clusters about failovers.

import { compact, unique } from '../../collections.ts'
import { type AclBinding, toAclKey, toQuotaKeys } from '../../model/contents.ts'
import { omitFenceAcls } from '../../model/fence-acls.ts'
import { type Known, listKnownValues, mapKnown, toKnown, unknown, valueOrSafeChoice } from '../../model/known.ts'
import { isMirrorOwnTopic, isTopicMirrored, toOriginalTopic, toTargetTopic } from '../../model/pair/mirror.ts'
import type { PairRecord, PairRunKind, PairSettings } from '../../model/pair/pair.ts'
import { formatPartition } from '../../model/partitions.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import { callWithin, mapConcurrently } from '../../ports/async.ts'
import type { Clock } from '../../ports/clock.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { getMirrorDirection, type MirrorDirection, type PairPorts } from '../../ports/pair.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatDuration, type Instant, type Millis, seconds } from '../../units.ts'
import { pickNewestRecord, readPairRecord } from '../pair/record.ts'
import { CLOCK_SLACK_MS } from './anchors.ts'
import { type BookmarkHistory, readBookmarks } from './bookmarks.ts'
import { describeExistingLogs, hasLastRecord } from './compare.ts'
import {
  discoverMirror,
  readCheckpoints,
  readMirroredHeartbeat,
  readMirrorRoute,
  readStoredSettings,
} from './mirror-topics.ts'
import {
  describeMirrorLogs,
  findOffsetSince,
  listTopicPartitions,
  MIRROR_READ_CONCURRENCY,
  type MirrorLink,
  requireMirrorLog,
} from './records.ts'

/** Runs a read with a timeout, and turns its failure into an unknown value. Throws only if the signal is aborted. */
const readWithin = <T>(
  clock: Clock,
  timeout: Millis,
  cluster: string,
  signal: AbortSignal,
  read: (deadline: AbortSignal) => Promise<T>,
): Promise<Known<T>> => {
  const buildError = () => new Error(`${cluster} did not answer within ${formatDuration(timeout)}`)
  return toKnown(callWithin(clock, timeout, read, { parent: signal, buildError }), cluster, signal)
}

/** Reads the record that says which side is active, from the sides that answer in time. */
export const readActiveSide = async (pair: PairPorts, timeout: Millis, signal: AbortSignal) => {
  const { primary, standby } = pair
  const read = (side: typeof primary, other: typeof primary) =>
    readWithin(side.ports.clock, timeout, side.cluster, signal, (deadline) => readPairRecord(side, other, deadline))
  const answers = await Promise.all([read(primary, standby), read(standby, primary)])
  const record = pickNewestRecord(listKnownValues(answers))
  const unread = answers.flatMap((answer) => (answer.known ? [] : [`${answer.by}: ${answer.why}`]))
  return { record, direction: getMirrorDirection(pair, record?.active ?? primary.alias), unread }
}

/** Whether an unplanned failover has happened and no mirror runs yet, because no failback has set its start offsets. */
export const awaitsFailback = (record: PairRecord | null): boolean => record?.unplanned === true && !record.seeded

/** Reads the route and settings of one direction. Throws if the target does not answer. */
export const readMirrorLink = async (
  { policy }: PairSettings,
  { source, target }: MirrorDirection,
  signal: AbortSignal,
): Promise<MirrorLink> => {
  const query = { source: source.alias, target: target.alias, policy }
  const { route, settings } = await readMirrorRoute(target.ports, query, signal)
  const { clock } = target.ports
  return { source: source.ports, target: target.ports, route, settings: valueOrSafeChoice(settings, null), clock }
}

/** Returns the age of the newest mirrored heartbeat. */
export const measureMirrorLag = (heartbeat: Known<Instant>, now: Instant): Known<Millis> =>
  heartbeat.known && heartbeat.value > now + CLOCK_SLACK_MS
    ? unknown("the last heartbeat is from the future: the mirror's clock or this one is wrong", heartbeat.by)
    : mapKnown(heartbeat, (at) => Math.max(0, now - at))

/** A quick view of the active direction of a pair, as its target shows it. */
export interface MirrorGlance {
  readonly pair: PairSettings
  /** The names of the clusters. */
  readonly source: string
  readonly target: string
  readonly record: PairRecord | null
  /** The kind of the unfinished move in `record`, if its run was abandoned. */
  readonly abandonedMove?: PairRunKind | undefined
  readonly at: Instant
  readonly lag: Known<Millis>
  readonly bookmarks: Known<BookmarkHistory>
}

const flattenKnown = <T>(outer: Known<Known<T>>): Known<T> => (outer.known ? outer.value : outer)

const glanceAtDirection = async (pair: PairPorts, direction: MirrorDirection, timeout: Millis, signal: AbortSignal) => {
  const { clock } = direction.target.ports
  const readWithTimeout = <T>(read: (deadline: AbortSignal) => Promise<T>) =>
    readWithin(clock, timeout, direction.target.cluster, signal, read)
  const link = await readWithTimeout((deadline) => readMirrorLink(pair.settings, direction, deadline))
  if (!link.known) return { link, at: clock.now(), lag: link, bookmarks: link }

  const { target, route } = link.value
  const [lag, bookmarks] = await Promise.all([
    readWithTimeout(async (deadline) =>
      measureMirrorLag(await readMirroredHeartbeat(target, route, deadline), clock.now()),
    ),
    readWithTimeout((deadline) => readBookmarks(target, route, deadline)),
  ])
  return { link, at: clock.now(), lag: flattenKnown(lag), bookmarks: flattenKnown(bookmarks) }
}

/**
 * Reads which cluster is active, with the mirror's lag and the bookmarks. Both clusters are asked in parallel, so one
 * that does not answer delays this by only one `timeout`. Throws only if the signal is aborted.
 */
export const glanceAtPair = async (
  pair: PairPorts,
  timeout: Millis,
  signal: AbortSignal,
): Promise<MirrorGlance & { readonly link: Known<MirrorLink> }> => {
  // The primary is usually active, so read its direction while the record is still being read.
  const forwardDirection = getMirrorDirection(pair, pair.primary.alias)
  const [{ record, direction }, forward] = await Promise.all([
    readActiveSide(pair, timeout, signal),
    glanceAtDirection(pair, forwardDirection, timeout, signal),
  ])
  const activeGlance =
    direction.source === forwardDirection.source ? forward : await glanceAtDirection(pair, direction, timeout, signal)
  return {
    pair: pair.settings,
    source: direction.source.cluster,
    target: direction.target.cluster,
    record,
    ...activeGlance,
  }
}

/** Returns the largest lag at which the mirror counts as working: the pair's RPO, but at most 30 s. */
export const getMirrorLagLimit = ({ objectives }: PairSettings): Millis => Math.min(objectives.rpo, seconds(30))

/** Returns the largest age at which bookmarks count as fresh: three intervals between saves, but at least 30 s. */
export const getBookmarkAgeLimit = ({ bookmarks }: PairSettings): Millis => Math.max(seconds(30), 3 * bookmarks.every)

/** The most partitions whose records kdr compares. In a larger cluster it takes an evenly spread sample. */
const MAX_MIRROR_SAMPLE_PARTITIONS = 500

/**
 * Finds the partitions whose copy lacks a record older than `limit`. Heartbeats cannot show that, because they cover
 * only the task that copies them. `omitted` counts the partitions that kdr has not looked at.
 */
const findStalledPartitions = async (
  link: MirrorLink,
  partitions: readonly TopicPartition[],
  limit: Millis,
  signal: AbortSignal,
) => {
  const { source, target, route, settings, clock } = link
  const sampleEvery = Math.ceil(partitions.length / MAX_MIRROR_SAMPLE_PARTITIONS)
  // The records of a mirror with transforms cannot be compared, because it may change or drop them.
  let behind = settings?.transforms === true ? [] : partitions.filter((_, at) => at % sampleEvery === 0)
  const omitted = partitions.length - behind.length
  const toCopy = ({ topic, partition }: TopicPartition) => ({ topic: toTargetTopic(route, topic), partition })
  const logs = await describeMirrorLogs(source, behind, signal)
  const dueTime = clock.now() - limit
  const compared = new Set<TopicPartition>()

  const compare = async () => {
    const copies = await describeExistingLogs(target, behind.map(toCopy), signal)
    const stalled = await mapConcurrently(behind, MIRROR_READ_CONCURRENCY, async (at) => {
      const [log, copy] = [requireMirrorLog(logs, at), requireMirrorLog(copies, toCopy(at))]
      // Skip a copy in which the record could not be found anyway: compaction or retention may have removed it, or the
      // brokers have replaced its timestamp.
      const isHidden = copy.appendTime || (copy.start > 0n && copy.start === copy.end)
      const end = await findOffsetSince(source, log, dueTime, signal)
      if (isHidden || (copy.compacted && (await findOffsetSince(target, copy, dueTime, signal)) < copy.end)) return null
      if (end > log.start) compared.add(at)
      return (await hasLastRecord(link, { ...log, end }, () => copy, false, signal)) ? null : at
    })
    behind = compact(stalled)
    return behind
  }

  // Compare a second time, because a record with an old timestamp may only just have been written.
  const stillBehind = await poll(clock, compare, {
    until: ({ length }) => length === 0,
    every: seconds(2),
    attempts: 2,
    signal,
  })
  return { stalled: stillBehind.map(formatPartition), compared: compared.size, omitted }
}

/** Lists those of these topics that have a transactional producer. A leader remembers a producer for a day. */
export const readTransactionalTopics = async (
  { backup, kafka }: Pick<ReadWorld, 'backup' | 'kafka'>,
  names: readonly string[],
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const { topics, complete, mayHideInternal } = await backup.topics(null, signal)
  if (complete.known && !mayHideInternal && !topics.some(({ name }) => name === '__transaction_state')) return []
  const rows = await kafka.producers(listTopicPartitions(topics.filter(({ name }) => names.includes(name))), signal)
  const transactional = rows.filter(({ producers }) => {
    if (!producers.known) throw new Error(producers.why)
    // A producer has a coordinator epoch of 0 or more once a transaction marker has been written for it.
    return producers.value.some(({ openSince, coordinatorEpoch = -1 }) => openSince !== null || coordinatorEpoch >= 0)
  })
  return unique(transactional.map(({ topic }) => topic))
}

/** Finds the topics that the target lacks, and the partitions whose copy has stalled. */
const readTopicGaps = async (link: MirrorLink, limit: Millis, signal: AbortSignal) => {
  const { source, target, route, settings } = link
  const [onSource, onTarget] = await Promise.all([
    source.backup.topics(null, signal),
    target.backup.topics(null, signal),
  ])
  if (!onSource.complete.known) throw new Error(`kdr may not see every topic: ${onSource.complete.why}`)

  const { workerTopics } = await discoverMirror(source, onSource.topics, signal)
  const counts = new Map(onTarget.topics.map(({ name, partitions }) => [name, partitions.length]))
  const topics = onSource.topics.filter(
    ({ name }) =>
      !name.startsWith('__') &&
      !isToolTopic(name) &&
      !workerTopics.has(name) &&
      toOriginalTopic(route, name) === null &&
      !isMirrorOwnTopic(name, [route.source, route.target]),
  )

  const isCopied = ({ name, partitions }: (typeof topics)[number]) =>
    isTopicMirrored(route, settings, name) && (counts.get(toTargetTopic(route, name)) ?? 0) >= partitions.length
  const copied = topics.filter(isCopied)

  return {
    examined: topics.length,
    copied: copied.map(({ name }) => name),
    missing: topics.filter((topic) => !isCopied(topic)).map(({ name }) => name),
    ...(await findStalledPartitions(link, listTopicPartitions(copied), limit, signal)),
    hasTransactions: onSource.topics.some(({ name }) => name === '__transaction_state'),
  }
}

/** Finds the groups that have neither a bookmark nor a checkpoint, or none in one of their mirrored topics. */
const readGroupGaps = async (link: MirrorLink, bookmarks: Known<BookmarkHistory>, signal: AbortSignal) => {
  const { source, target, route, settings } = link
  const [all, checkpoints] = await Promise.all([
    source.backup.groupOffsets(null, signal),
    settings?.isOld === true ? [] : readCheckpoints(target, route, signal),
  ])
  const bookmarked = (valueOrSafeChoice(bookmarks, null)?.partitions ?? []).flatMap(({ topic, groups }) =>
    groups.map(({ group }) => ({ group, topic: toTargetTopic(route, topic) })),
  )
  const placed = Map.groupBy([...bookmarked, ...checkpoints], ({ group }) => group)
  const groups = all
    .filter(({ offsets }) => offsets.some(({ topic }) => !topic.startsWith('__')))
    .filter(({ group }) => !group.startsWith('console-consumer-'))

  const isPlaced = ({ group, offsets }: (typeof groups)[number]) => {
    const copies = new Set(placed.get(group)?.map(({ topic }) => topic))
    const lacking = offsets.filter(({ topic, offset }) => offset >= 0n && !copies.has(toTargetTopic(route, topic)))
    return copies.size > 0 && !lacking.some(({ topic }) => isTopicMirrored(route, settings, topic))
  }
  return { examined: groups.length, missing: groups.filter((each) => !isPlaced(each)).map(({ group }) => group) }
}

/** Finds the ACLs, quotas and SCRAM users that the target lacks. */
const readAccessGaps = async ({ source, target }: MirrorDirection, { route }: MirrorLink, signal: AbortSignal) => {
  const read = ({ ports: { backup } }: typeof source) =>
    Promise.all([backup.acls(signal), backup.quotas(signal), backup.scramUsers(signal)])
  const [[acls, quotas, users], [targetAcls, targetQuotas, targetUsers]] = await Promise.all([
    read(source),
    read(target),
  ])

  const listMissing = <T>(
    onSource: Known<readonly T[]>,
    onTarget: Known<readonly T[]>,
    toKeys: (item: T) => readonly string[],
  ) => {
    if (!onSource.known) throw new Error(`${source.cluster}: ${onSource.why}`)
    if (!onTarget.known) throw new Error(`${target.cluster}: ${onTarget.why}`)
    const keys = new Set(onTarget.value.flatMap(toKeys))
    return onSource.value.filter((item) => !toKeys(item).every((key) => keys.has(key)))
  }

  // Under the default policy, MirrorMaker gives the readers of a topic their ACLs for its copy.
  const targetAclKeys = new Set(valueOrSafeChoice(targetAcls, []).map(toAclKey))
  const hasCopy = (acl: AclBinding) =>
    acl.operation !== 'WRITE' &&
    targetAclKeys.has(toAclKey({ ...acl, resourceName: toTargetTopic(route, acl.resourceName) }))
  // Leave out the temporary ACLs with which a restore keeps clients away from topics.
  const missing = omitFenceAcls(listMissing(acls, targetAcls, (acl) => [toAclKey(acl)])).filter(
    (acl) => route.policy === 'identity' || !hasCopy(acl),
  )

  return {
    examined: listKnownValues<readonly unknown[]>([acls, quotas, users]).flat().length,
    acls: missing.length,
    principals: unique(missing.map(({ principal }) => principal)),
    quotas: listMissing(quotas, targetQuotas, toQuotaKeys).length,
    users: listMissing(users, targetUsers, ({ user }) => [user]).map(({ user }) => user),
  }
}

/** Reads the settings and the newest heartbeat of the mirror that copies from the target back to the source. */
const readOppositeSettings = async ({ source, target, route }: MirrorLink, signal: AbortSignal) => {
  const query = { source: route.target, target: route.source }
  const stored = await readStoredSettings({ source: target, target: source }, query, signal)
  const heartbeat = await readMirroredHeartbeat(source, { ...route, ...query }, signal)
  return { ...stored, heartbeat: valueOrSafeChoice(heartbeat, null) }
}

/** Reads everything that the readiness checks of a pair need. Throws only if the signal is aborted. */
export const readPairFacts = async (pair: PairPorts, timeout: Millis, signal: AbortSignal) => {
  const { link, ...glance } = await glanceAtPair(pair, timeout, signal)
  const direction = getMirrorDirection(pair, glance.record?.active ?? pair.primary.alias)
  const readLinkWithTimeout = async <T>(
    read: (link: MirrorLink, deadline: AbortSignal) => Promise<T>,
  ): Promise<Known<T>> =>
    link.known
      ? readWithin(link.value.clock, 4 * timeout, 'the pair', signal, (deadline) => read(link.value, deadline))
      : link

  const [topics, groups, access, opposite] = await Promise.all([
    readLinkWithTimeout((each, deadline) => readTopicGaps(each, getMirrorLagLimit(pair.settings), deadline)),
    readLinkWithTimeout((each, deadline) => readGroupGaps(each, glance.bookmarks, deadline)),
    readLinkWithTimeout((each, deadline) => readAccessGaps(direction, each, deadline)),
    readLinkWithTimeout(readOppositeSettings),
  ])
  const mirror = mapKnown(link, ({ route, settings }) => ({ route, settings }))
  const transactional = await readLinkWithTimeout(async (_, deadline) => {
    if (!topics.known) throw new Error(topics.why)
    return pair.settings.writeBlock.kind === 'size'
      ? readTransactionalTopics(direction.source.ports, topics.value.copied, deadline)
      : []
  })
  return { ...glance, mirror, topics, groups, access, opposite, transactional }
}

export type PairFacts = Awaited<ReturnType<typeof readPairFacts>>

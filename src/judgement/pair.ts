// Answers questions about a failover or failback between a pair of mirrored clusters: how far the move has come, which
// topics it covers, and which cluster accepts writes.
//
// In this file:
// - The source is the primary in a failover, and the standby in a failback.
// - `now` is a survey of the target, and `now.pair.source` is that of the source. A `side` is either survey. `from` and
//   `to` have the names of the source and the target.
// - Messages and the configuration call the write block the fence.

import { unique } from '../collections.ts'
import { listWriters } from '../model/acls.ts'
import { type AclBinding, type GroupContents, type TopicContents, toAclKey } from '../model/contents.ts'
import { valueOrSafeChoice } from '../model/known.ts'
import { isTopicMirrored, toSourceTopic, toTargetTopic } from '../model/pair/mirror.ts'
import type { PairRecord, WriteBlock } from '../model/pair/pair.ts'
import { BLOCKING_SIZE_LIMIT, SIZE_LIMIT_KEY } from '../model/size-block.ts'
import type { PairView, Survey } from '../model/survey.ts'
import { areBrokersHeldDown } from '../survey/pair/observe-pair.ts'
import { listUnsupported, type MirrorUse } from './mirror-support.ts'

/** Returns the pair's part of the survey. Throws if the survey is not of a pair. */
export const getPair = ({ pair }: Survey): PairView => {
  if (pair === undefined) throw new Error('this survey is not of a pair')
  return pair
}

/** A direction of the mirror: `incoming` copies to the target, and `outgoing` copies from it. */
export type MirrorSideName = 'incoming' | 'outgoing'

/**
 * Returns one direction of the mirror, with the surveys of the cluster that it reads (`origin`) and of the one that it
 * writes (`destination`). In the result, `target` is the name of the destination.
 */
export const getMirrorSides = (now: Survey, which: MirrorSideName) => {
  const { incoming, outgoing, source, from, to } = getPair(now)
  return which === 'incoming'
    ? { mirror: incoming, opposite: outgoing, origin: source, destination: now, target: to.cluster }
    : { mirror: outgoing, opposite: incoming, origin: now, destination: source, target: from.cluster }
}

/**
 * Returns the state that kdr keeps in `__kdr_pair`. Before the first move there is none, and the default says that the
 * primary is active. Check first that the record is known.
 */
export const getPairRecord = (now: Survey): PairRecord => {
  const { record, settings, incoming } = getPair(now)
  const emptyFields = {
    revision: 0,
    at: 0,
    run: '',
    movingTo: null,
    clusterIds: {},
    cut: [],
    sizeLimits: {},
    replay: [],
  }
  // The default counts as `seeded`: the mirror to the standby is already in use, and needs no start offsets from kdr.
  const flags = { isSourceClosed: false, unfenced: false, unplanned: false, seeded: true, stranded: null }
  const lists = { copiedBack: [], fencedTopics: [], userDenials: {} }

  return (
    valueOrSafeChoice(record, null) ?? {
      ...emptyFields,
      ...flags,
      ...lists,
      active: settings.primary.alias,
      policy: incoming.route.policy,
    }
  )
}

/** Whether the record already names the target as the active cluster. The move then only has to allow writes there. */
export const hasSwitched = (now: Survey): boolean => getPairRecord(now).active === getPair(now).to.alias

/** Whether this run cancels an unfinished move in the other direction, which had not yet changed the active cluster. */
export const isCancelling = (now: Survey): boolean =>
  hasSwitched(now) && getPairRecord(now).movingTo === getPair(now).from.alias

/**
 * Returns the topics that kdr sees on one side, which are none on a lost source. A step that needs all of them must
 * first ask `explainUnreadSide`. The target's topics are read whenever the pair's record is.
 */
export const listTopicsOf = ({ contents }: Survey): ReadonlyMap<string, TopicContents> =>
  valueOrSafeChoice(contents, null)?.topics ?? new Map()

/** Returns the consumer groups that kdr sees on one side. A step that needs all must first ask `explainUnreadSide`. */
export const listGroupsOf = ({ rights }: Survey): ReadonlyMap<string, GroupContents> =>
  rights.known && rights.value.groups.known ? rights.value.groups.value : new Map()

/**
 * Whether the mirror copies this topic. A mirror that has never run is assumed to copy what the other direction does.
 */
export const isMoved = ({ incoming, outgoing }: PairView, topic: string): boolean =>
  isTopicMirrored(incoming.route, incoming.settings ?? outgoing.settings, topic)

/**
 * Lists the topics that the move covers, by their names on the source. If the move is unplanned or the source does not
 * answer, the names are derived from the mirrored topics on the target.
 */
export const listMovedTopics = (now: Survey): readonly string[] => {
  const pair = getPair(now)
  const names =
    pair.isPlanned && pair.source.contents.known
      ? [...listTopicsOf(pair.source).keys()]
      : [...listTopicsOf(now).keys()].flatMap((topic) => toSourceTopic(pair.incoming.route, topic) ?? [])
  return names.filter((topic) => isMoved(pair, topic)).sort()
}

/** Lists the moved topics by their names on the target. */
export const listMovedCopies = (now: Survey): readonly string[] =>
  listMovedTopics(now).map((topic) => toTargetTopic(getPair(now).incoming.route, topic))

/** Lists the moved topics, and the mirrored topics that only the target has. */
export const listPairTopics = (now: Survey): readonly string[] =>
  unique([...listMovedTopics(now), ...[...listTopicsOf(now).keys()].filter((topic) => isMoved(getPair(now), topic))])

/** Lists the partitions of these topics that have no leader, or whose leader does not answer. */
export const listUnservedPartitions = (side: Survey, topics: readonly string[]): readonly string[] =>
  topics.flatMap((topic) =>
    (listTopicsOf(side).get(topic)?.partitions ?? []).flatMap(({ known }, at) => (known ? [] : [`${topic}-${at}`])),
  )

/** Whether the source has a working leader for every partition of the moved topics. */
export const isSourceServing = (now: Survey): boolean => {
  const { source } = getPair(now)
  const topics = listMovedTopics(now).filter((topic) => listTopicsOf(source).has(topic))
  return topics.length > 0 && listUnservedPartitions(source, topics).length === 0
}

// The next part is about the failover's write block. It uses PREFIXED ACLs, because MirrorMaker would copy LITERAL ones
// to the other cluster and block writes there too.

/** Lists the DENY ACLs that block writes to these topics. The list is empty if the write block does not use ACLs. */
export const listWriteBlockAcls = (writeBlock: WriteBlock, topics: readonly string[]): readonly AclBinding[] =>
  (writeBlock.kind === 'acl' ? writeBlock.principals : []).flatMap((principal) =>
    topics.map((resourceName) => ({
      resourceType: 'TOPIC',
      resourceName,
      patternType: 'PREFIXED',
      principal,
      host: '*',
      operation: 'WRITE',
      permission: 'DENY',
    })),
  )

const hasAcl = ({ rights }: Survey, acl: AclBinding): boolean =>
  rights.known && rights.value.acls.known && rights.value.acls.value.has(toAclKey(acl))

/** Lists the topics on which kdr sees the whole write block. */
export const listWriteBlockedTopics = (
  side: Survey,
  writeBlock: WriteBlock,
  topics: readonly string[],
): readonly string[] =>
  topics.filter((topic) => {
    if (writeBlock.kind === 'acl') return listWriteBlockAcls(writeBlock, [topic]).every((acl) => hasAcl(side, acl))
    const overrides = listTopicsOf(side).get(topic)?.overrides
    return (
      writeBlock.kind === 'size' &&
      overrides?.known === true &&
      overrides.value.get(SIZE_LIMIT_KEY) === BLOCKING_SIZE_LIMIT
    )
  })

/** That includes deleted topics, whose ACLs remain. */
const listBlockableTopics = (now: Survey) => unique([...listPairTopics(now), ...getPairRecord(now).fencedTopics])

/**
 * Divides the ACLs of one side that look like a write block into the `user`'s and those of the `block`. Where kdr has
 * set no write block, they are the user's, unless they block every application on every topic.
 */
export const divideDenials = (now: Survey, which: 'source' | 'target') => {
  const { source, from, to, settings } = getPair(now)
  const [side, { alias }] = which === 'source' ? [source, from] : [now, to]
  const present = listWriteBlockAcls(settings.writeBlock, listBlockableTopics(now)).filter((acl) => hasAcl(side, acl))
  const noted = getPairRecord(now).userDenials[alias]
  const userKeys = new Set(noted ?? (judgeWriteAccess(now, which) === 'fenced' ? [] : present.map(toAclKey)))
  return {
    user: present.filter((acl) => userKeys.has(toAclKey(acl))),
    block: present.filter((acl) => !userKeys.has(toAclKey(acl))),
  }
}

/** Lists the topics that have any part of the write block on one side. */
export const listTopicsToOpen = (now: Survey, which: 'source' | 'target'): readonly string[] => {
  const { source, settings } = getPair(now)
  return settings.writeBlock.kind === 'acl'
    ? unique(divideDenials(now, which).block.map(({ resourceName }) => resourceName))
    : listWriteBlockedTopics(which === 'source' ? source : now, settings.writeBlock, listBlockableTopics(now))
}

/** Lists the writers of these topics that a write block of ACLs does not name. */
export const listUnblockedWriters = (writeBlock: WriteBlock, acls: readonly AclBinding[], topics: readonly string[]) =>
  writeBlock.kind === 'acl'
    ? listWriters(acls, topics).filter((principal) => !writeBlock.principals.includes(principal))
    : []

/**
 * Lists the applications that could not write to any of the moved topics on the target, given its `acls`. kdr knows the
 * applications' principals only if the write block uses ACLs. Otherwise it returns the text "the applications" if no
 * writer but the mirror is allowed.
 */
export const listLockedOutWriters = (now: Survey, acls: readonly AclBinding[]): readonly string[] => {
  const { settings, from } = getPair(now)
  const writers = listWriters(acls, listMovedTopics(now))
  if (writers.includes('User:*')) return []
  if (settings.writeBlock.kind === 'acl')
    return settings.writeBlock.principals.filter((name) => !writers.includes(name))
  // The mirror's own principal does not count as an application. It is the one that may write the checkpoints topic.
  const mirrorPrincipal = listWriters(acls, [`${from.alias}.checkpoints.internal`]).find((name) =>
    writers.includes(name),
  )
  return writers.some((name) => name !== mirrorPrincipal) ? [] : ['the applications']
}

/** Says which topic's settings kdr could not read, or returns null if it has read those of all that exist. */
export const explainUnreadSettings = (side: Survey, topics: readonly string[]): string | null => {
  if (!side.contents.known) return side.contents.why
  for (const topic of topics) {
    const overrides = side.contents.value.topics.get(topic)?.overrides
    if (overrides?.known === false) return `the settings of ${topic} could not be read: ${overrides.why}`
  }
  return null
}

/** Says why kdr could not read the topics or the consumer groups of one side, or returns null if it has read them. */
export const explainUnreadSide = (
  now: Survey,
  which: 'source' | 'target',
  what: 'topics' | 'groups',
): string | null => {
  const { source, from, to } = getPair(now)
  const [{ contents, rights }, { cluster }] = which === 'source' ? [source, from] : [now, to]
  const observed = { topics: contents, groups: rights.known ? rights.value.groups : rights }[what]
  return observed.known ? null : `the ${what} of ${cluster} could not be read: ${observed.why}`
}

/** Returns why kdr cannot tell which topics have the write block, or null if it can. */
export const explainUnseenWriteBlock = ({ contents, rights }: Survey, { kind }: WriteBlock): string | null => {
  if (!contents.known) return contents.why
  const acls = rights.known ? rights.value.acls : rights
  return kind === 'acl' && !acls.known ? `its ACLs could not be read: ${acls.why}` : null
}

/**
 * Whether applications can write to one side. `fenced` means that it has the write block, and `down` that its brokers
 * are stopped. These values are printed in JSON, and must not change.
 */
export type WriteAccess = 'open' | 'fenced' | 'down' | 'unknown'

/** Judges whether applications can write to the moved topics on the source or the target. */
export const judgeWriteAccess = (now: Survey, which: 'source' | 'target'): WriteAccess => {
  const { source, settings } = getPair(now)
  const side = which === 'source' ? source : now
  if (areBrokersHeldDown(side)) return 'down'
  if (explainUnseenWriteBlock(side, settings.writeBlock) !== null) return 'unknown'
  const topics = listMovedTopics(now)
  const blocked = listWriteBlockedTopics(side, settings.writeBlock, topics)
  return topics.length > 0 && blocked.length === topics.length ? 'fenced' : 'open'
}

/** Lists those of these topics that have grown on one side in the last seconds, or that kdr has not watched so long. */
export const listGrowingTopics = (now: Survey, which: 'source' | 'target', topics: readonly string[]) =>
  topics.filter((topic) => getPair(now).growing[which].has(topic))

/** Returns the id that the cluster reports, or else the one on its brokers' disks. Null if neither is known. */
export const findClusterId = ({ clusterId, members }: Survey): string | null =>
  valueOrSafeChoice(clusterId, null) ??
  valueOrSafeChoice(members, []).flatMap(({ volumes }) =>
    volumes.flatMap((volume) => valueOrSafeChoice(volume.clusterId, null) ?? []),
  )[0] ??
  null

/** Returns the first problem of this mirror's set-up for these uses, or null (see mirror-support.ts). */
export const findUnsupported = (now: Survey, which: MirrorSideName, ...uses: readonly MirrorUse[]) => {
  const { mirror, opposite, destination, target } = getMirrorSides(now, which)
  const { settings, transactional } = getPair(now)
  const [destinationId, workerClusterId] = [findClusterId(destination), mirror.workerClusterId]
  // Go by the cluster ids if both are known, and otherwise by where the mirror's configuration is stored.
  const isWorkerOnTarget =
    destinationId && workerClusterId ? destinationId === workerClusterId : mirror.isWorkerOnTarget
  const setup = { ...mirror, opposite: opposite.settings, target, isWorkerOnTarget, transactional }
  return listUnsupported({ ...setup, writeBlock: settings.writeBlock.kind }, uses)[0] ?? null
}

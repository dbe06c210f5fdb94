// What a survey says about a move between the clusters of a pair: how far it has come, which topics it is about, and
// which side takes writes.
import { unique } from '../collections.ts'
import { type AclBinding, type TopicContents, toAclKey } from '../model/contents.ts'
import { valueOr } from '../model/known.ts'
import { isTopicMirrored, toSourceTopic, toTargetTopic } from '../model/pair/mirror.ts'
import type { PairFence, PairRecord } from '../model/pair/pair.ts'
import type { PairView, Survey } from '../model/survey.ts'
import { areBrokersHeldDown } from '../survey/pair/observe-pair.ts'
import { listWriters } from './acls.ts'
import { listUnsupported, type MirrorUse } from './mirror-support.ts'

export const getPair = ({ pair }: Survey): PairView => {
  if (pair === undefined) throw new Error('this survey is not of a pair')
  return pair
}

export type MirrorSideName = 'incoming' | 'outgoing'

/** One direction of the mirror, with the clusters that it reads and writes. */
export const getMirrorSides = (now: Survey, which: MirrorSideName) => {
  const { incoming, outgoing, source, from, to } = getPair(now)
  return which === 'incoming'
    ? { mirror: incoming, opposite: outgoing, origin: source, destination: now, target: to.cluster }
    : { mirror: outgoing, opposite: incoming, origin: now, destination: source, target: from.cluster }
}

/** Before the first move, the primary is active and its mirror needs no seeds. Check first that the record is known. */
export const getPairRecord = (now: Survey): PairRecord => {
  const { record, settings, incoming } = getPair(now)
  const none = { revision: 0, at: 0, run: '', movingTo: null, clusterIds: {}, cut: [], sizeLimits: {}, replay: [] }
  const flags = { isSourceClosed: false, unfenced: false, unplanned: false, seeded: true, stranded: null }
  const lists = { copiedBack: [], fencedTopics: [] }
  return (
    valueOr(record, null) ?? {
      ...none,
      ...flags,
      ...lists,
      active: settings.primary.alias,
      policy: incoming.route.policy,
    }
  )
}

/** The record names the target as the active side: all that is left is to open it. */
export const hasSwitched = (now: Survey): boolean => getPairRecord(now).active === getPair(now).to.alias

/** The run takes back a move in the other direction, which has not come as far as the switch. */
export const isCancelling = (now: Survey): boolean =>
  hasSwitched(now) && getPairRecord(now).movingTo === getPair(now).from.alias

/** Empty also if they could not be read. */
export const listTopicsOf = ({ contents }: Survey): ReadonlyMap<string, TopicContents> =>
  valueOr(contents, null)?.topics ?? new Map()

/** A mirror that has never run has no settings to read: it will copy what the other direction does. */
const isMoved = ({ incoming, outgoing }: PairView, topic: string): boolean =>
  isTopicMirrored(incoming.route, incoming.settings ?? outgoing.settings, topic)

/** By their names on the source. If that does not answer, the copies show them. */
export const listMovedTopics = (now: Survey): readonly string[] => {
  const pair = getPair(now)
  const names =
    pair.isPlanned && pair.source.contents.known
      ? [...listTopicsOf(pair.source).keys()]
      : [...listTopicsOf(now).keys()].flatMap((topic) => toSourceTopic(pair.incoming.route, topic) ?? [])
  return names.filter((topic) => isMoved(pair, topic)).sort()
}

/** By their names on the target. */
export const listMovedCopies = (now: Survey): readonly string[] =>
  listMovedTopics(now).map((topic) => toTargetTopic(getPair(now).incoming.route, topic))

/** Also those that only the target has. */
export const listPairTopics = (now: Survey): readonly string[] =>
  unique([...listMovedTopics(now), ...[...listTopicsOf(now).keys()].filter((topic) => isMoved(getPair(now), topic))])

/** The partitions of these topics that have no leader, or whose leader does not answer. */
export const listUnservedPartitions = (side: Survey, topics: readonly string[]): readonly string[] =>
  topics.flatMap((topic) =>
    (listTopicsOf(side).get(topic)?.partitions ?? []).flatMap(({ known }, at) => (known ? [] : [`${topic}-${at}`])),
  )

export const isSourceServing = (now: Survey): boolean => {
  const { source } = getPair(now)
  const topics = listMovedTopics(now).filter((topic) => listTopicsOf(source).has(topic))
  return topics.length > 0 && listUnservedPartitions(source, topics).length === 0
}

// A fence of ACLs is prefixed, because MirrorMaker copies literal ones to the other side.

export const SIZE_LIMIT_KEY = 'max.message.bytes'
export const FENCING_SIZE = '0'

export const listFenceAcls = (fence: PairFence, topics: readonly string[]): readonly AclBinding[] =>
  (fence.kind === 'acl' ? fence.principals : []).flatMap((principal) =>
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

/** Those of these topics that have the whole fence (`every`), or any part of it (`some`). */
export const listFencedTopics = (
  side: Survey,
  fence: PairFence,
  topics: readonly string[],
  extent: 'every' | 'some',
): readonly string[] => {
  const acls = side.rights.known ? valueOr(side.rights.value.acls, null) : null
  return topics.filter((topic) => {
    if (fence.kind === 'acl') return listFenceAcls(fence, [topic])[extent]((acl) => acls?.has(toAclKey(acl)) === true)
    const overrides = listTopicsOf(side).get(topic)?.overrides
    return fence.kind === 'size' && overrides?.known === true && overrides.value.get(SIZE_LIMIT_KEY) === FENCING_SIZE
  })
}

/** The topics that have any part of the fence, also deleted ones. */
export const listTopicsToOpen = (now: Survey, side: Survey): readonly string[] => {
  const topics = unique([...listPairTopics(now), ...getPairRecord(now).fencedTopics])
  return listFencedTopics(side, getPair(now).settings.fence, topics, 'some')
}

/** The writers of these topics that a fence of ACLs does not name. */
export const listUnfencedWriters = (fence: PairFence, acls: readonly AclBinding[], topics: readonly string[]) =>
  fence.kind === 'acl' ? listWriters(acls, topics).filter((principal) => !fence.principals.includes(principal)) : []

/** The applications that these ACLs of the target let write to no moved topic. Only a fence of ACLs has their names. */
export const listLockedOutWriters = (now: Survey, acls: readonly AclBinding[]): readonly string[] => {
  const { settings, from } = getPair(now)
  const writers = listWriters(acls, listMovedTopics(now))
  if (writers.includes('User:*')) return []
  if (settings.fence.kind === 'acl') return settings.fence.principals.filter((name) => !writers.includes(name))
  // One writer may be the mirror.
  const mirror = listWriters(acls, [`${from.alias}.checkpoints.internal`]).find((name) => writers.includes(name))
  return writers.some((name) => name !== mirror) ? [] : ['the applications']
}

/** Why kdr cannot tell which topics are fenced; null: it can. */
export const explainUnseenFence = ({ contents, rights }: Survey, { kind }: PairFence): string | null => {
  if (!contents.known) return contents.why
  const acls = rights.known ? rights.value.acls : rights
  return kind === 'acl' && !acls.known ? `its ACLs could not be read: ${acls.why}` : null
}

/** Whether applications can write. `down`: its brokers are stopped. */
export type WriteAccess = 'open' | 'fenced' | 'down' | 'unknown'

export const judgeWriteAccess = (now: Survey, which: 'source' | 'target'): WriteAccess => {
  const { source, settings } = getPair(now)
  const side = which === 'source' ? source : now
  if (areBrokersHeldDown(side)) return 'down'
  if (explainUnseenFence(side, settings.fence) !== null) return 'unknown'
  const topics = listMovedTopics(now)
  const fenced = listFencedTopics(side, settings.fence, topics, 'every')
  return topics.length > 0 && fenced.length === topics.length ? 'fenced' : 'open'
}

export const listGrowingTopics = (now: Survey, which: 'source' | 'target', topics: readonly string[]) =>
  topics.filter((topic) => getPair(now).growing[which].has(topic))

/** Of the cluster that answers, else from the disks of its brokers; null: not known. */
export const findClusterId = ({ clusterId, members }: Survey): string | null =>
  valueOr(clusterId, null) ??
  valueOr(members, []).flatMap(({ volumes }) =>
    volumes.flatMap((volume) => valueOr(volume.clusterId, null) ?? []),
  )[0] ??
  null

export const findUnsupported = (now: Survey, which: MirrorSideName, ...uses: readonly MirrorUse[]) => {
  const { mirror, opposite, destination, target } = getMirrorSides(now, which)
  const { settings, transactional } = getPair(now)
  const [id, workerId] = [findClusterId(destination), mirror.workerClusterId]
  const isWorkerOnTarget = id && workerId ? id === workerId : mirror.isWorkerOnTarget
  const setup = { ...mirror, opposite: opposite.settings, target, isWorkerOnTarget, transactional }
  return listUnsupported({ ...setup, fence: settings.fence.kind }, uses)[0] ?? null
}

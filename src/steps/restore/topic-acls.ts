// The task that decides which ACLs a restore of some topics, of copies or of records alone creates, or a recovery of
// topics. It gathers the facts, and judgement/topic-acls.ts has the rules. A whole restore creates every ACL instead.

import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { compact, joinTruncatedBy, unique } from '../../collections.ts'
import { type Decision, decide, type TaskResolution } from '../../engine/task.ts'
import { chooseTopicAcls, isAboutReading, listWiderAcls, narrowAcl } from '../../judgement/topic-acls.ts'
import { ANY_USER, indexAcls } from '../../model/acls.ts'
import { type AclBinding, describeAcl, parseAclKey, toAclKey } from '../../model/contents.ts'
import { listVisibleTopics } from '../../model/facts.ts'
import { omitFenceAcls } from '../../model/fence-acls.ts'
import { isUnknownBecause } from '../../model/known.ts'
import { PAIR_RECORD_TOPIC } from '../../model/pair/pair.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, plural, seconds } from '../../units.ts'
import {
  type AclPlan,
  getAccessPart,
  openChosenChain,
  type RestoreContext,
  readChosenMetadata,
  restoresData,
  restoresMetadata,
} from './context.ts'
import { listPastRestores } from './earlier-restores.ts'
import { explainNoAcls, forecastAccess, mayAllowEveryone } from './permissions.ts'

const NO_ACLS: AclPlan = {
  beforeLoad: [],
  afterLoad: [],
  withheld: [],
  closed: [],
  mayGrant: false,
  unread: null,
  copy: null,
}

const listLiveIds = (now: Survey): ReadonlySet<string> => new Set(compact(listVisibleTopics(now).map(({ id }) => id)))

/**
 * Whether the cluster has had the ACLs of the backup, and no reset since. One topic proves that, if it still has its id
 * from the backup, from a whole restore, or from a run that has seen no reset. So does a client's ACL, unless a run
 * after a reset may have created it. Where topic ids can show no reset, the id of the cluster decides.
 */
const hasHadAcls = async (restore: RestoreContext, world: ReadWorld, now: Survey, { topics, acls }: BackupMetadata) => {
  const [liveIds, past] = [listLiveIds(now), listPastRestores(world, now)]
  const witnesses = past.filter(
    ({ mayGrant, isRestored, options }) =>
      mayGrant === false || (isRestored && options.topics.length === 0 && options.what !== 'data'),
  )
  const listIds = ({ name, id }: (typeof topics)[number]) =>
    compact([id, ...witnesses.map((each) => each.topics.get(name)?.id)])
  if (topics.flatMap(listIds).some((id) => liveIds.has(id))) return true

  const [live, login] = [getAccessPart(now, 'acls'), await world.backup.principal()]
  const granted = new Set(past.flatMap((each) => (each.mayGrant ? [...each.topics.keys()] : [])))
  const isOfClient = ({ principal, resourceType, patternType, resourceName }: AclBinding) =>
    principal !== login && !(resourceType === 'TOPIC' && patternType === 'LITERAL' && granted.has(resourceName))
  const hasOldAcl = live.known && acls.some((acl) => isOfClient(acl) && live.value.has(toAclKey(acl)))
  const canShowReset =
    !hasOldAcl && restore.chosen.value().scope === 'cluster' && now.partitions.known && topics.some(({ id }) => id)
  const { archives } = await openChosenChain(restore, world, world.clock.deadline(minutes(10)))
  return !canShowReset && (!now.clusterId.known || now.clusterId.value === archives.at(-1)?.manifest.cluster_id)
}

/** Whether a lost ALLOW ACL may have been removed on purpose. Who has asked only for records gets no such ACL. */
const mayBeRevoked = async (restore: RestoreContext, world: ReadWorld, now: Survey, metadata: BackupMetadata) => {
  if (restore.options.isTopicRecovery || !restoresMetadata(restore)) return true
  return restoresData(restore) && (await hasHadAcls(restore, world, now, metadata))
}

/** Leaves out the fences of restores, and the write block of a pair, which denies writes by the topics' names. */
const omitOwnAcls = (acls: readonly AclBinding[], topics: ReadonlySet<string>): readonly AclBinding[] => {
  const isWriteBlock = ({ permission, operation, patternType, resourceName }: AclBinding) =>
    permission === 'DENY' && operation === 'WRITE' && patternType === 'PREFIXED' && topics.has(resourceName)
  return omitFenceAcls(acls).filter((acl) => !(topics.has(PAIR_RECORD_TOPIC) && isWriteBlock(acl)))
}

/** The operations that a load needs, and with which no client can read a record. */
const LOAD_OPERATIONS: readonly string[] = ['WRITE', 'DELETE', 'ALTER_CONFIGS']

const describeAcls = (acls: readonly AclBinding[]): string => joinTruncatedBy(acls, describeAcl, 3)

const resolveAcls = async (restore: RestoreContext, world: ReadWorld): Promise<TaskResolution<AclPlan>> => {
  const now = await world.survey(['partitions', 'contents', 'rights'], (each) => [
    each.partitions,
    each.contents.known ? each.contents.value.defaults : each.contents,
    getAccessPart(each, 'acls'),
  ])
  if (explainNoAcls(now) !== null) return { target: NO_ACLS }

  const metadata = await readChosenMetadata(restore, world)
  const names = new Set([...metadata.topics, ...listVisibleTopics(now)].map(({ name }) => name))
  const [live, liveIds] = [getAccessPart(now, 'acls'), listLiveIds(now)]
  // Without the cluster's ACLs, a copy goes by those of the backup, and the ACLs of any other topic may be lost.
  const assumed = restore.options.topicPrefix === null ? [] : metadata.acls
  const backedUp = omitOwnAcls(metadata.acls, names)
  const { formerAcls } = await openChosenChain(restore, world, world.clock.deadline(minutes(10)))
  const former = new Map(Array.from(formerAcls ?? [], ([topic, lives]) => [topic, omitOwnAcls(lives.flat(), names)]))
  const existing = new Set(metadata.topics.flatMap(({ name, id }) => (id && liveIds.has(id) ? [name] : [])))
  const living = existing.difference(former)
  const login = await world.backup.principal()
  const mayGrant = !(await mayBeRevoked(restore, world, now, metadata))
  const topics = chooseTopicAcls(restore.plan.value().topics, {
    backedUp,
    live: omitOwnAcls(live.known ? [...live.value].map(parseAclKey) : assumed, names),
    living,
    former,
    mayAllowEveryone: live.known && mayAllowEveryone(now) !== false,
    mayBeRevoked: !mayGrant,
    login,
  })
  const [create, withheld] = [topics.flatMap((each) => each.create), unique(topics.flatMap((each) => each.withheld))]

  // Under its own name, a topic's clients keep their access. But a later topic of that name may have other clients.
  const isCopy = restore.options.topicPrefix !== null
  const isGone = (topic: string) => (isCopy ? !living.has(topic) : former.has(topic) && live.known)
  const gone = restore.plan
    .value()
    .topics.map(({ topic }) => topic)
    .filter(isGone)
  const lookUp = indexAcls(backedUp)
  const lookUpLive = indexAcls(live.known ? [...live.value].map(parseAclKey) : [])
  // A window may have records of several topics of one name. Only a reader of them all may read it.
  const readsAll = (topic: string, acl: AclBinding) =>
    [...(formerAcls?.get(topic) ?? []), ...(existing.has(topic) ? [lookUpLive('TOPIC', topic)] : [])].every(
      (acls) => listWiderAcls([acl], acls).length === 0,
    )
  const listLastAcls = (topic: string) =>
    (former.get(topic) ?? lookUp('TOPIC', topic))
      .filter((acl) => isAboutReading(acl) && readsAll(topic, acl))
      .map((acl) => toAclKey(narrowAcl(acl, topic)))
  const copy = isCopy || gone.length > 0 ? { login, gone, backedUp: unique(gone.flatMap(listLastAcls)) } : null

  // A login that may not read ACLs may not create them either, and some authorizers keep their rules outside Kafka.
  if (!live.known) {
    const why = `ACLs could not be read: ${live.why}`
    if (!now.rights.known || isUnknownBecause(live, 'timeout')) return { unknown: why }
    const own = [...create, ...withheld.filter((acl) => acl.patternType === 'LITERAL' && acl.resourceName !== '*')]
    if (own.length === 0) return { target: { ...NO_ACLS, copy, unread: `by the backup, the topics need none; ${why}` } }
    const needed = `the backup has ACLs for these topics (${describeAcls(own)})`
    // Kafka keeps the ACLs of a deleted topic, so its recovery needs no permission on the cluster until one is seen lost.
    if (restore.options.isTopicRecovery)
      return { target: { ...NO_ACLS, unread: `${needed}: check that they still exist; ${why}` } }
    return {
      blocked: `${needed}, and ${why}`,
      hint: 'give kdr Alter on the cluster, then run the same command again',
    }
  }

  const forecast = isCopy ? await forecastAccess(world, { acls: create }) : null
  const removed = forecast?.removed.flatMap(({ acls }) => acls) ?? []
  if (removed.length > 0)
    return {
      blocked: `${forecast?.operator} would remove ACLs that protect the copy: ${describeAcls(removed)}`,
      hint: 'declare these ACLs for their users, then run the same command again',
    }

  const stopsLoad = (acl: AclBinding): boolean =>
    acl.permission === 'DENY' && LOAD_OPERATIONS.includes(acl.operation) && [ANY_USER, login].includes(acl.principal)
  return {
    target: {
      beforeLoad: create.filter((acl) => !stopsLoad(acl)).map(toAclKey),
      afterLoad: create.filter(stopsLoad).map(toAclKey),
      withheld: withheld.map(toAclKey),
      closed: topics.flatMap(({ target, closes }) => (closes ? [target] : [])),
      mayGrant,
      unread: null,
      copy,
    },
  }
}

const describeAclPlan = ({ beforeLoad, afterLoad, withheld, unread }: AclPlan): string => {
  if (unread !== null) return unread
  return withheld.length === 0
    ? `${plural(beforeLoad.length + afterLoad.length, 'ACL')} to create`
    : `not restored, because the access may have been revoked: ${describeAcls(withheld.map(parseAclKey))}`
}

export const decideTopicAcls = (restore: RestoreContext): Decision<AclPlan> =>
  decide<AclPlan>({
    id: 'plan-acls',
    title: 'Choose the ACLs of the topics',
    why: 'A restore must give no client access that it does not have now.',
    budget: { expected: seconds(2), deadline: minutes(10) },
    resolve: (world) => resolveAcls(restore, world),
    migrate: (journalled) => ({ copy: null, mayGrant: false, ...journalled }),
    isRoutine: ({ withheld, unread }) => withheld.length === 0 && unread === null,
    summary: describeAclPlan,
  })

/** Builds the task, or returns undefined for a restore that creates all ACLs of the backup. */
export const planTopicAcls = (restore: RestoreContext): Decision<AclPlan> | undefined => {
  const { topics, topicPrefix } = restore.options
  const isWhole = topicPrefix === null && topics.length === 0 && restoresMetadata(restore)
  return isWhole ? undefined : decideTopicAcls(restore)
}

// The task that decides which ACLs a restore of some topics, of copies or of records alone creates, or a recovery of
// topics. It gathers the facts, and judgement/topic-acls.ts has the rules. A whole restore creates every ACL instead.

import type { BackupMetadata } from '../../backup/format/manifest.ts'
import type { RestoreChain, RestoreOptions } from '../../backup/restore/options.ts'
import { compact, joinTruncated, joinTruncatedBy, unique } from '../../collections.ts'
import { type Decision, decide, type TaskResolution } from '../../engine/task.ts'
import { chooseTopicAcls, isAboutReading, listWiderAcls } from '../../judgement/topic-acls.ts'
import { type AclLookup, ANY_USER, indexAcls, narrowAcl } from '../../model/acls.ts'
import { type AclBinding, describeAcl, parseAclKey, toAclKey } from '../../model/contents.ts'
import { listVisibleTopics } from '../../model/facts.ts'
import { omitFenceAcls } from '../../model/fence-acls.ts'
import { isUnknownBecause } from '../../model/known.ts'
import { PAIR_RECORD_TOPIC } from '../../model/pair/pair.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, plural, seconds } from '../../units.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'
import {
  type AclPlan,
  getAccessPart,
  openChosenChain,
  type RefusalFinder,
  type RestoreContext,
  readChosenMetadata,
  restoresData,
  restoresMetadata,
} from './context.ts'
import { listOriginalLives, type OriginalLife } from './deleted-originals.ts'
import { listPastRestores } from './earlier-restores.ts'
import { explainNoAcls, forecastAccess, mayAllowEveryone } from './permissions.ts'
import {
  adviseOnRefusedTopics,
  allowsEveryone,
  createWiderAclFinder,
  describeWiderAcls,
  type TopicNames,
} from './wider-access.ts'

const NO_ACLS: AclPlan = {
  beforeLoad: [],
  afterLoad: [],
  withheld: [],
  closed: [],
  mayGrant: false,
  unread: null,
  isUnchecked: false,
  copy: null,
}

const listLiveIds = (now: Survey): ReadonlySet<string> => new Set(compact(listVisibleTopics(now).map(({ id }) => id)))

/**
 * Whether the cluster has had the ACLs of the backup, and no reset since. One topic proves that, if it still has its id
 * from the backup, from a whole restore, or from a run that has seen no reset. So does a client's ACL, unless a run
 * after a reset may have created it. Where topic ids can show no reset, the id of the cluster decides.
 */
const hasHadAcls = async (restore: AclSources, world: ReadWorld, now: Survey, { topics, acls }: BackupMetadata) => {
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
const mayBeRevoked = async (restore: AclSources, world: ReadWorld, now: Survey, metadata: BackupMetadata) => {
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

/** What the choice of ACLs needs besides the plan. */
export interface AclSources extends Pick<RestoreContext, 'options' | 'open' | 'chosen'> {
  readonly openStore: RecoveryStoreOpener | undefined
  /** Returns the backup with the old records of a topic, if that is not the one of the options. */
  readonly findBackup?: (topic: string) => Pick<RestoreOptions, 'name' | 'toTime'>
}

const surveyAcls = (world: ReadWorld): Promise<Survey> =>
  world.survey(['partitions', 'contents', 'rights'], (each) => [
    each.partitions,
    each.contents.known ? each.contents.value.defaults : each.contents,
    getAccessPart(each, 'acls'),
  ])

/** A run asks twice, and so does the dry run before it. The key is the open chain. */
const lifeCache = new WeakMap<
  RestoreChain,
  { readonly topics: ReadonlySet<string>; readonly lives: readonly OriginalLife[] }
>()

/**
 * Returns, by topic, the lives that decide who may read its records. A topic that still exists has none, nor
 * has one of another cluster. `granted` has the ACLs of the backup if the restore may create them.
 */
const readDecidingLives = async (
  restore: AclSources,
  world: ReadWorld,
  request: Pick<Parameters<typeof listOriginalLives>[0], 'now' | 'topics' | 'omitOwn'>,
  granted: AclLookup | null,
) => {
  const signal = world.clock.deadline(minutes(10))
  const chain = await openChosenChain(restore, world, signal)
  const list = (openStore?: RecoveryStoreOpener) => listOriginalLives({ ...request, chain, openStore }, signal)
  let cached = lifeCache.get(chain)
  if (!cached?.topics.isSupersetOf(request.topics)) {
    cached = { topics: request.topics, lives: await list(restoresData(restore) ? restore.openStore : undefined) }
    lifeCache.set(chain, cached)
  }
  const ofChain = new Set(restore.options.isTopicRecovery ? [] : chain.formerLives?.map(({ topic }) => topic))
  const decides = (lives: readonly OriginalLife[], topic: string) =>
    (restoresData(restore) && lives.some(({ isOwn }) => isOwn)) ||
    (ofChain.has(topic) && lives.some(({ all }) => all.length > 0))
  // After a reset, the ACLs of the backup come back, unless that has recorded their loss.
  const settle = (life: OriginalLife): OriginalLife =>
    granted === null || life.areEarlier || ofChain.has(life.topic)
      ? life
      : { ...life, deciding: [...life.deciding, ...granted('TOPIC', life.topic)], all: [] }
  const byTopic = Map.groupBy(cached.lives.map(settle), ({ topic }) => topic)
  return new Map([...byTopic].filter(([topic, lives]) => request.topics.has(topic) && decides(lives, topic)))
}

const ALLOW_ALL: AclBinding = {
  resourceType: 'TOPIC',
  resourceName: '*',
  patternType: 'LITERAL',
  principal: ANY_USER,
  host: '*',
  operation: 'READ',
  permission: 'ALLOW',
}

/** Lists the ACLs for reading that admit only clients which each of these lists admits. */
const listCommonReaders = (topic: string, lists: readonly (readonly AclBinding[])[]): readonly string[] =>
  lists
    .flat()
    .filter((acl) => isAboutReading(acl) && lists.every((acls) => listWiderAcls([acl], acls).length === 0))
    .map((acl) => toAclKey(narrowAcl(acl, topic)))

const resolveAcls = async (
  restore: AclSources,
  planned: readonly TopicNames[],
  world: ReadWorld,
  now: Survey,
): Promise<TaskResolution<AclPlan>> => {
  if (explainNoAcls(now) !== null) return { target: NO_ACLS }

  const metadata = await readChosenMetadata(restore, world)
  const names = new Set([...metadata.topics, ...listVisibleTopics(now)].map(({ name }) => name))
  const omitOwn = (acls: readonly AclBinding[]) => omitOwnAcls(acls, names)
  const [live, liveIds] = [getAccessPart(now, 'acls'), listLiveIds(now)]
  const isCopy = restore.options.topicPrefix !== null
  // Without the cluster's ACLs, a copy goes by those of the backup, and the ACLs of any other topic may be lost.
  const assumed = isCopy ? metadata.acls : []
  const liveAcls = omitOwn(live.known ? [...live.value].map(parseAclKey) : assumed)
  const backedUp = omitOwn(metadata.acls)
  const login = await world.backup.principal()
  const mayGrant = !(await mayBeRevoked(restore, world, now, metadata))
  const sources = new Set(planned.map(({ topic }) => topic))
  const [lookUp, lookUpLive] = [indexAcls(backedUp), indexAcls(liveAcls)]
  const lives = await readDecidingLives(restore, world, { now, topics: sources, omitOwn }, mayGrant ? lookUp : null)
  const former = new Map(Array.from(lives, ([topic, own]) => [topic, own.flatMap(({ all }) => all)]))
  const existing = new Set(metadata.topics.flatMap(({ name, id }) => (id && liveIds.has(id) ? [name] : [])))
  const living = existing.difference(former)
  const mayBeOpen = live.known && mayAllowEveryone(now) !== false
  const topics = chooseTopicAcls(planned, {
    backedUp,
    live: liveAcls,
    living,
    former,
    mayAllowEveryone: mayBeOpen,
    mayBeRevoked: !mayGrant,
    login,
  })
  const create = topics.flatMap((each) => each.create)
  // Beside a copy, a grant on a reused name would let the old clients read the new topic.
  const reused = new Set(isCopy ? listVisibleTopics(now).map(({ name }) => name) : []).difference(existing)
  const named = topics.filter((_, at) => !reused.has(planned[at]?.topic ?? ''))
  const withheld = unique(named.flatMap((each) => each.withheld.map(toAclKey))).map(parseAclKey)

  const unread = isCopy ? [] : [...lives].flatMap(([topic, own]) => (own.some((one) => one.isUnread) ? topic : []))
  const gone = [...(isCopy ? sources.difference(living) : new Set(lives.keys()).difference(new Set(unread)))]
  const orOpen = (acls: readonly AclBinding[]) => (acls.length === 0 && allowsEveryone(now) ? [ALLOW_ALL] : acls)
  // A topic may get the records of several topics of one name. Only a reader of them all may read it.
  const listReaders = (topic: string) =>
    listCommonReaders(topic, [
      ...(lives
        .get(topic)
        ?.map(({ deciding, isOwn, isUnread }) => (isOwn && !isUnread ? orOpen(deciding) : deciding)) ?? [
        lookUp('TOPIC', topic),
      ]),
      ...(existing.has(topic) ? [orOpen(lookUpLive('TOPIC', topic))] : []),
    ])
  const guarded = planned.flatMap(({ topic, target }) => (mayBeOpen && former.get(topic)?.length ? target : []))
  const readers = unique(gone.flatMap(listReaders))
  const copy = isCopy || gone.length > 0 ? { login, gone, backedUp: readers, guarded, advice: [] } : null

  // A login that may not read ACLs may not create them either, and some authorizers keep their rules outside Kafka.
  if (!live.known) {
    const why = `ACLs could not be read: ${live.why}`
    if (!now.rights.known || isUnknownBecause(live, 'timeout')) return { unknown: why }
    const own = [...create, ...withheld.filter((acl) => acl.patternType === 'LITERAL' && acl.resourceName !== '*')]
    const needed = `the backup has ACLs for these topics (${describeAcls(own)})`
    // Kafka keeps the ACLs of a deleted topic, so its recovery needs no permission on the cluster until one is seen lost.
    const isReturn = !isCopy && !mayGrant && lives.size === sources.size
    const unseen = { ...NO_ACLS, copy: isCopy ? copy : null, isUnchecked: !isCopy && lives.size > 0 }
    if (own.length === 0) return { target: { ...unseen, unread: `by the backup, the topics need none; ${why}` } }
    if (restore.options.isTopicRecovery || isReturn)
      return { target: { ...unseen, unread: `${needed}: check that they still exist; ${why}` } }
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
  const plan = {
    beforeLoad: create.filter((acl) => !stopsLoad(acl)).map(toAclKey),
    afterLoad: create.filter(stopsLoad).map(toAclKey),
    withheld: withheld.map(toAclKey),
    closed: topics.flatMap(({ target, closes }) => (closes ? [target] : [])),
    mayGrant,
    unread: unread.length === 0 ? null : `no backup could read the ACLs of ${joinTruncated(unread)}`,
    isUnchecked: unread.length > 0,
    copy,
  }
  if (copy === null) return { target: plan }
  const getSource = (topic: string) => ({ ...restore.options, ...restore.findBackup?.(topic) })
  return { target: { ...plan, copy: { ...copy, advice: adviseOnRefusedTopics(world, now, plan, planned, getSource) } } }
}

const describeAclPlan = ({ beforeLoad, afterLoad, withheld, unread }: AclPlan): string => {
  if (unread !== null) return unread
  return withheld.length === 0
    ? `${plural(beforeLoad.length + afterLoad.length, 'ACL')} to create`
    : `not restored, because the access may have been revoked: ${describeAcls(withheld.map(parseAclKey))}`
}

export const decideTopicAcls = (restore: AclSources & Pick<RestoreContext, 'plan'>): Decision<AclPlan> =>
  decide<AclPlan>({
    id: 'plan-acls',
    title: 'Choose the ACLs of the topics',
    why: 'A restore must give no client access that it does not have now.',
    budget: { expected: seconds(2), deadline: minutes(10) },
    resolve: async (world) => resolveAcls(restore, restore.plan.value().topics, world, await surveyAcls(world)),
    migrate: ({ copy = null, ...journalled }) => ({
      mayGrant: false,
      isUnchecked: false,
      ...journalled,
      copy: copy && { guarded: [], advice: [], ...copy },
    }),
    isRoutine: ({ withheld, unread }) => withheld.length === 0 && unread === null,
    warning: ({ isUnchecked }) => isUnchecked && { toDo: 'check who can read the restored topics' },
    summary: describeAclPlan,
  })

/** Whether the restore creates all ACLs of the backup, and so chooses none. */
export const isWholeRestore = ({ options }: Pick<RestoreContext, 'options'>): boolean =>
  options.topicPrefix === null && options.topics.length === 0 && restoresMetadata({ options })

/**
 * Returns the function that lists the deleted topics of a plan which `wider-copy` would refuse. The plan leaves them
 * out, so that the others come back. If no other is left, it lists none, and the guard refuses the run.
 */
export const createRefusalFinder =
  (restore: AclSources): RefusalFinder =>
  async (world, { topics }) => {
    if (isWholeRestore(restore) || !restoresData(restore)) return []
    if (topics.length < 2 || world.forced?.includes('wider-copy')) return []

    const now = await surveyAcls(world)
    const acls = await resolveAcls(restore, topics, world, now)
    // The task that chooses the ACLs reports any obstacle.
    if (!('target' in acls)) return []
    const wider = topics.flatMap(createWiderAclFinder(now, acls.target)).filter(({ isGone }) => isGone)
    const byTopic = Map.groupBy(wider, ({ topic }) => topic)
    if (byTopic.size === topics.length) return []
    return (acls.target.copy?.advice ?? []).flatMap(({ topic, steps }) => {
      const own = byTopic.get(topic) ?? []
      return own[0] ? { topic: own[0].target, why: `wider-copy refuses: ${describeWiderAcls(own)}`, steps } : []
    })
  }

// The tasks that restore ACLs (those that deny first) and quotas, and the task that checks whether kdr itself has the
// permissions that a restore needs. SCRAM passwords are not restored: Kafka does not reveal them, so no backup has
// them.

import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { describeBorrowedParts } from '../../backup/moment/describe.ts'
import {
  adviseOnGrants,
  describeAclGrant,
  findPermissionGaps,
  groupIntoAclGrants,
  listRestorePermissions,
  type RequiredPermission,
  type TopicWork,
} from '../../backup/restore/permissions.ts'
import type { PartitionRestorePlan, TopicRestorePlan } from '../../backup/restore/plan.ts'
import { diffTopicConfigs } from '../../backup/restore/topic-configs.ts'
import { compact } from '../../collections.ts'
import type { NoOptionalFields } from '../../engine/journal-values.ts'
import {
  act,
  type Decision,
  inspect,
  type Task,
  type TaskProgress,
  type TaskResolution,
  type WriteTaskSpec,
} from '../../engine/task.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { indexAcls } from '../../model/acls.ts'
import { advise, shellLine } from '../../model/advice.ts'
import { findLack } from '../../model/capabilities.ts'
import {
  type AccessAndGroups,
  type AccessForecast,
  type AclBinding,
  ALLOW_EVERYONE_KEY,
  type ClientAccess,
  type ClientQuota,
  describeAcl,
  findBrokerDefaults,
  parseAclKey,
  toAclKey,
  toQuotaKeys,
} from '../../model/contents.ts'
import { isFenceMarker, omitFenceAcls, toFenceMarker } from '../../model/fence-acls.ts'
import { isKnownAs, type Known, mapKnown } from '../../model/known.ts'
import { findCommonSetting } from '../../model/node.ts'
import type { Survey, SurveyAspect } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected, projectAccessAndGroups } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { validateReplacements } from '../try-replacement.ts'
import {
  type AclPlan,
  countUnloadedRecords,
  findTargetExtent,
  findTopicOverrides,
  getAccessPart,
  listRemovedConfigs,
  needsReplacement,
  protectTask,
  type RestoreContext,
  readChosenMetadata,
  restoresData,
  restoresMetadata,
  startsBeforeBaseOffset,
  type WriteProtection,
} from './context.ts'
import { listPlannedTopics } from './plan-views.ts'
import { getInitialTopicConfigs, toNewTopics } from './topics.ts'

export interface MissingNamesTarget {
  /** The keys of the missing items, in the form that a survey uses. */
  readonly names: readonly string[]
}

type CreateMissingSpec<T> = Pick<
  WriteTaskSpec<T>,
  'id' | 'title' | 'why' | 'resolve' | 'preview' | 'warnings' | 'act'
> & {
  readonly protection?: WriteProtection | undefined
  readonly done: (existing: Known<ReadonlySet<string>>, target: T) => TaskProgress
}

/** Builds a task that creates the ACLs, quotas, users or broker settings of the backup that the cluster lacks. */
export const buildCreateMissingTask = <T extends MissingNamesTarget>(
  part: Exclude<keyof AccessAndGroups, 'groups'>,
  spec: CreateMissingSpec<T> & NoOptionalFields<T>,
): Task =>
  act<T>({
    ...spec,
    brief: true,
    effect: 'change',
    aspects: ['rights'],
    ...protectTask(spec),
    budget: { expected: minutes(1), deadline: minutes(15) },
    expect: (now, { names }) =>
      projectAccessAndGroups(now, (all) => {
        const markers = new Set(part === 'acls' ? names.map(toMarkerKey) : [])
        const add = (old: ReadonlySet<string>) => new Set([...old, ...names].filter((key) => !markers.has(key)))
        return { ...all, [part]: mapKnown(all[part], add) }
      }),
    done: (now, target) => spec.done(getAccessPart(now, part), target),
  })

/** Returns the ACLs that the restore creates where they are missing. */
export const selectAclsToRestore = (
  restore: Pick<RestoreContext, 'options' | 'acls'>,
  backupAcls: readonly AclBinding[],
): readonly AclBinding[] => {
  const planned = restore.acls?.value()
  if (planned !== undefined) return [...planned.beforeLoad, ...planned.afterLoad].map(parseAclKey)
  // An older release may have backed up the fence of a running restore.
  return restoresMetadata(restore) ? omitFenceAcls(backupAcls) : []
}

export const selectQuotasToRestore = (
  { options }: RestoreContext,
  quotas: readonly ClientQuota[],
): readonly ClientQuota[] => (options.topicPrefix === null && options.topics.length === 0 ? quotas : [])

/** Explains why this cluster accepts no ACLs, such as for lack of an authorizer. Returns null if it accepts them. */
export const explainNoAcls = (now: Survey): string | null => {
  // A broker that hides its settings may still have an authorizer.
  const defaults = findBrokerDefaults(now.contents)
  return defaults?.get('authorizer.class.name') === '' ? 'this cluster has no authorizer' : findLack(now, 'acls')
}

/**
 * Whether the brokers may open a topic without any ACL to all clients. They show that the setting exists, but only
 * their files show its value. Returns null if kdr sees neither.
 */
export const mayAllowEveryone = (now: Survey): boolean | null =>
  isKnownAs(findCommonSetting(now.members, 'broker', ALLOW_EVERYONE_KEY, ''), 'false')
    ? false
    : (findBrokerDefaults(now.contents)?.has(ALLOW_EVERYONE_KEY) ?? null)

const compareDenyFirst = (a: AclBinding, b: AclBinding): number =>
  Number(b.permission === 'DENY') - Number(a.permission === 'DENY')

/** Reads the items that the cluster should have, or returns a sentence that says why there is nothing to create. */
export type DesiredStateReader<T> = (world: ReadWorld, signal?: AbortSignal) => Promise<readonly T[] | string>

const listDesired = <T>(itemsOrReason: readonly T[] | string): readonly T[] =>
  typeof itemsOrReason === 'string' ? [] : itemsOrReason

const toMarkerKey = (key: string): string => toAclKey(toFenceMarker(parseAclKey(key)))

/** Returns the keys of the ACLs that will stay. A DENY with the marker of a fence goes when the fence is lifted. */
const selectLastingAcls = (keys: ReadonlySet<string>): ReadonlySet<string> =>
  new Set([...keys].filter((key) => !keys.has(toMarkerKey(key))))

const MAX_LISTED_ACLS = 50

/** On a cluster in use, a missing ACL may have been removed on purpose, so the question names it. */
const listNewAcls = (_: Survey, { names }: MissingNamesTarget): readonly string[] =>
  compact([
    ...names.slice(0, MAX_LISTED_ACLS).map((key) => describeAcl(parseAclKey(key))),
    names.length > MAX_LISTED_ACLS && `and ${plural(names.length - MAX_LISTED_ACLS, 'more ACL')}`,
  ])

const warnOfBorrowedAcls = ({ chosen }: RestoreContext): readonly string[] =>
  describeBorrowedParts(chosen.value().borrowed.filter(({ part }) => part === 'acls')).map(
    (origin) => `${origin}: an ACL that was removed since then comes back`,
  )

/** A closed topic under its own name has clients, and kdr gives them none of their ALLOW ACLs. */
const warnOfClosedTopics = ({ acls, options }: RestoreContext): readonly string[] => {
  const { withheld = [], closed = [] } = acls?.value() ?? {}
  const copy = options.topicPrefix !== null
  const lookUp = indexAcls(withheld.map(parseAclKey))
  const named = closed.filter((topic) => copy || lookUp('TOPIC', topic).length > 0)
  const until = copy ? 'you give them an ALLOW ACL' : 'you have run the kafka-acls commands that kdr names at the end'
  if (named.length === 0) return []
  return [`kdr closes ${joinTruncated(named)}, which could be open to all: clients stay locked out until ${until}`]
}

export const restoreAcls = (restore: RestoreContext): Task =>
  createMissingAcls(
    async (world, signal) => {
      const selected =
        restore.acls?.value().beforeLoad.map(parseAclKey) ??
        selectAclsToRestore(restore, (await readChosenMetadata(restore, world, signal)).acls)
      if (selected.length > 0) return selected
      return restoresMetadata(restore) ? 'there are no ACLs to restore' : 'only data is restored'
    },
    {
      protection: restore.protection,
      warnings: (now, target) => [
        ...warnOfClosedTopics(restore),
        ...warnOfBorrowedAcls(restore),
        ...(restoresData(restore) && restore.acls === undefined ? [] : listNewAcls(now, target)),
      ],
    },
    restore.acls && 'these ACLs decide who may use the topics',
  )

export const restoreAclsAfterLoad = (acls: Decision<AclPlan>): Task =>
  createMissingAcls(
    async () => (acls.value().afterLoad.length === 0 ? 'no ACL is left' : acls.value().afterLoad.map(parseAclKey)),
    {
      id: 'restore-last-acls',
      title: 'Create the ACLs that also deny kdr',
      why: 'They deny writes, deletions or changes of settings, so they would have stopped the load.',
      warnings: listNewAcls,
    },
  )

/** Predicts which of this access a user operator will remove. Returns null without such an operator or any access. */
export const forecastAccess = async (
  { platform, clock }: ReadWorld,
  { acls = [], quotas = [], scramUsers = [] }: Partial<ClientAccess>,
): Promise<AccessForecast | null> =>
  acls.length + quotas.length + scramUsers.length === 0
    ? null
    : ((await platform.declarations?.forecastAccess({ acls, quotas, scramUsers }, clock.deadline(minutes(1)))) ?? null)

/**
 * Returns the keys of the ACLs and quotas that a Kubernetes user operator will remove. kdr does not wait for these to
 * appear, because they may be gone before it checks. The final report names them.
 */
export const listRemovedKeys = async (world: ReadWorld, access: Partial<ClientAccess>): Promise<Set<string>> => {
  const removed = (await forecastAccess(world, access).catch(() => null))?.removed ?? []
  return new Set(removed.flatMap(({ acls, quotas }) => [...acls.map(toAclKey), ...quotas.flatMap(toQuotaKeys)]))
}

export const createMissingAcls = (
  read: DesiredStateReader<AclBinding>,
  spec: Partial<Pick<CreateMissingSpec<MissingNamesTarget>, 'id' | 'title' | 'why' | 'protection' | 'warnings'>> = {},
  outcome = 'principals have their old permissions again',
): Task => {
  let removedByOperator = new Set<string>()
  return buildCreateMissingTask<MissingNamesTarget>('acls', {
    id: 'restore-acls',
    title: 'Create the ACLs',
    why: 'kdr creates the ACLs that deny first. Otherwise clients could do for a moment what was forbidden before.',
    ...spec,
    resolve: async (world) => {
      const now = await world.survey(['contents', 'rights'])
      const noAcls = explainNoAcls(now)
      if (noAcls !== null) return { nothing: `${noAcls}: ACLs would have no effect` }
      const selected = await read(world)
      if (typeof selected === 'string') return { nothing: selected }
      const existing = getAccessPart(now, 'acls')
      if (!existing.known) return { unknown: `ACLs could not be read: ${existing.why}` }
      const lasting = selectLastingAcls(existing.value)
      const missing = selected.map(toAclKey).filter((name) => !lasting.has(name))
      return missing.length === 0 ? { nothing: 'every ACL already exists' } : { target: { names: missing } }
    },
    preview: ({ names }, commands) => ({
      sentence: `create ${plural(names.length, 'ACL')}`,
      outcome,
      commands: [commands.kafka('kafka-acls', ['--list'])],
    }),
    act: async (world, { names }, signal) => {
      const selected = new Set(names)
      const acls = listDesired(await read(world, signal))
      const forecast = await listRemovedKeys(world, { acls })
      const created = acls.filter((acl) => selected.has(toAclKey(acl))).sort(compareDenyFirst)
      await world.change.restore.createAcls(created, signal)
      // If a fence has the same DENY, that becomes the user's own by losing its marker.
      const live = await world.backup.acls(signal)
      const markers = live.known ? live.value.filter(isFenceMarker) : []
      const markerKeys = new Set(names.map(toMarkerKey))
      const ended = markers.filter((marker) => markerKeys.has(toAclKey(marker)))
      if (ended.length > 0) await world.change.restore.deleteAcls(ended, signal)
      removedByOperator = forecast
    },
    done: (existing, { names }) =>
      checkAllExist(mapKnown(existing, selectLastingAcls), names, 'ACL', removedByOperator),
  })
}

/** Returns the progress of a creation, which is done when all `names` exist, except those that an operator removes. */
const checkAllExist = (
  existing: Known<ReadonlySet<string>>,
  names: readonly string[],
  noun: string,
  removed: ReadonlySet<string>,
): TaskProgress => {
  if (!existing.known) return { state: 'unknown', detail: `${noun}s could not be read: ${existing.why}` }
  const kept = names.filter((name) => !removed.has(name))
  const missing = kept.filter((name) => !existing.value.has(name)).length
  if (missing > 0) return { state: 'not-started', detail: `${missing} of ${plural(names.length, noun)} missing` }
  const undeclared = kept.length === names.length ? '' : `; an operator will remove ${names.length - kept.length} more`
  return {
    state: 'done',
    detail: plural(kept.length, `${noun} exists`, `${noun}s exist`) + undeclared,
    warning: kept.length < names.length && 'followed-up',
  }
}

export const QUOTAS_TASK_ID = 'restore-quotas'

export const createMissingQuotas = (
  read: DesiredStateReader<ClientQuota>,
  spec: Partial<Pick<CreateMissingSpec<MissingNamesTarget>, 'id' | 'title' | 'protection' | 'warnings'>> = {},
): Task => {
  let removedByOperator = new Set<string>()
  return buildCreateMissingTask<MissingNamesTarget>('quotas', {
    id: QUOTAS_TASK_ID,
    title: 'Set the quotas',
    ...spec,
    why: 'Quotas protect the cluster when all clients come back at once.',
    resolve: async (world) => {
      const quotas = await read(world)
      if (typeof quotas === 'string') return { nothing: quotas }
      const selected = quotas.flatMap(toQuotaKeys)
      const now = await world.survey(['rights'])
      const noQuotas = findLack(now, 'quotas')
      if (noQuotas !== null)
        return { nothing: `this cluster has no quotas: ${noQuotas}`, warning: selected.length > 0 && 'followed-up' }
      const existing = getAccessPart(now, 'quotas')
      if (!existing.known) return { unknown: `quotas could not be read: ${existing.why}` }
      const missing = selected.filter((name) => !existing.value.has(name))
      return missing.length === 0 ? { nothing: 'every quota is already set' } : { target: { names: missing } }
    },
    preview: ({ names }, commands) => ({
      sentence: `set ${plural(names.length, 'quota')}`,
      outcome: 'clients have their old limits again',
      commands: [commands.kafka('kafka-configs', ['--describe', '--entity-type', 'users'])],
    }),
    act: async (world, { names }, signal) => {
      const selected = new Set(names)
      const quotas = listDesired(await read(world, signal))
      const missing = quotas.filter((quota) => toQuotaKeys(quota).some((name) => selected.has(name)))
      const forecast = await listRemovedKeys(world, { quotas: missing })
      await world.change.restore.alterQuotas(missing, signal)
      removedByOperator = forecast
    },
    done: (existing, { names }) => checkAllExist(existing, names, 'quota', removedByOperator),
  })
}

// The rest of this file checks kdr's own permissions before it creates anything, because a restore that Kafka refuses
// half-way leaves the cluster half restored. A permission that the brokers do not report is no reason to refuse.

interface PermissionCheckResult {
  /** The number of topics and groups whose permissions were checked. */
  readonly needs: number
  /** Permissions that could not be checked. */
  readonly unknown: readonly string[]
}

const topicExists = (now: Survey, { target }: TopicRestorePlan): boolean =>
  now.contents.known && now.contents.value.topics.has(target)

const needsConfigChange = (
  current: ReadonlyMap<string, string | null>,
  desired: Readonly<Record<string, string>>,
  removable: readonly string[],
): boolean => Object.keys(diffTopicConfigs(current, desired, removable)).length > 0

/** Returns the permissions that kdr needs on one topic for the work that is left. */
const findTopicWork = (
  restore: RestoreContext,
  now: Survey,
  topic: TopicRestorePlan,
  partitions: readonly PartitionRestorePlan[],
): TopicWork => {
  const exists = topicExists(now, topic)
  const isReplaced = needsReplacement(now, topic)
  const startsEmpty = (plan: PartitionRestorePlan) => isReplaced || findTargetExtent(now, plan) === null
  const loadsRecords = partitions.some(
    (plan) => plan.records > 0 && (startsEmpty(plan) || countUnloadedRecords(now, plan) > 0n),
  )

  // kdr writes filler records up to the first offset, `base`, and deletes them again.
  const writesFiller = partitions.some(
    (plan) => plan.base > 0n && (startsEmpty(plan) || startsBeforeBaseOffset(now, plan)),
  )

  const settings =
    exists && !isReplaced
      ? findTopicOverrides(now, topic.target)
      : new Map(Object.entries(getInitialTopicConfigs(restore, topic)))
  const changesSettings =
    settings === null ||
    needsConfigChange(settings, topic.final, listRemovedConfigs(restore, topic)) ||
    (loadsRecords && needsConfigChange(settings, topic.load, []))

  return {
    name: topic.target,
    creates: !exists || isReplaced,
    deletes: (exists && isReplaced) || writesFiller,
    writes: loadsRecords || writesFiller,
    reads: partitions.some(({ records }) => records > 0),
    changesSettings,
  }
}

const listTopicWork = (restore: RestoreContext, now: Survey): readonly TopicWork[] => {
  const { topics, partitions } = restore.plan.value()
  const byTopic = Map.groupBy(partitions, ({ target }) => target)
  return topics.map((topic) => findTopicWork(restore, now, topic, byTopic.get(topic.target) ?? []))
}

const listGroupsToRestore = (restore: RestoreContext, { groups }: BackupMetadata): readonly string[] => {
  if (!restoresData(restore) || !restore.options.groups) return []
  const topics = new Set(restore.plan.value().topics.map(({ topic }) => topic))
  return groups.filter(({ offsets }) => offsets.some(({ topic }) => topics.has(topic))).map(({ group }) => group)
}

/** The things that kdr must be able to read if it restores any of them, each with advice for when it cannot. */
const UNREADABLE_PARTS = [
  {
    part: 'groups',
    name: 'consumer groups',
    hint: 'let kdr describe the groups, or restore without their offsets: --no-groups',
  },
  { part: 'acls', name: 'ACLs', hint: 'let kdr describe the cluster, or restore the topics by name: --topic' },
  {
    part: 'quotas',
    name: 'quotas',
    hint: 'let kdr describe the configs of the cluster, or restore the topics by name: --topic',
  },
] as const

const isAnyMissing = (existing: Known<ReadonlySet<string>>, names: readonly string[]): boolean =>
  names.some((name) => !existing.known || !existing.value.has(name))

const AUTHORIZATION_FAILED_PATTERN = /^(TOPIC|CLUSTER)_AUTHORIZATION_FAILED/
const TOPIC_EXISTS_PATTERN = /^TOPIC_ALREADY_EXISTS/

const listReplacedTopics = ({ plan }: RestoreContext, now: Survey) =>
  plan.value().topics.filter((topic) => topicExists(now, topic) && needsReplacement(now, topic))

/**
 * Returns the topics that the cluster would refuse to create, each with Kafka's error. The cause may be a permission, a
 * limit, a policy or the name.
 */
const validateTopicCreation = async (
  restore: RestoreContext,
  world: ReadWorld,
  now: Survey,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  const replaced = listReplacedTopics(restore, now)
  const created = [...restore.plan.value().topics.filter((topic) => !topicExists(now, topic)), ...replaced]
  if (created.length === 0) return new Map()
  const refused = new Map(await world.backup.validateTopics(toNewTopics(restore, created), signal))
  // For a topic that will be replaced, the error "already exists" means success, because Kafka checks the permission
  // first.
  for (const { target } of replaced) if (TOPIC_EXISTS_PATTERN.test(refused.get(target) ?? '')) refused.delete(target)
  return refused
}

const explainMissingPermissions = (
  missing: readonly RequiredPermission[],
  principal: string | null,
  { platform }: ReadWorld,
  { target }: Survey,
): TaskResolution<never> => {
  const grants = groupIntoAclGrants(missing)
  const { text, commands } = adviseOnGrants(grants, principal, platform, target.platform)
  const subject = principal === null ? 'kdr' : `kdr (${principal})`

  return {
    blocked: `${subject} lacks permissions that this restore needs: ${grants.map(describeAclGrant).join('; ')}`,
    hint: commands.length === 0 ? text : advise`${text} ${shellLine(commands.join(' && '))}`,
  }
}

const explainHiddenTopic = (topic: string): TaskResolution<never> => ({
  blocked: `topic ${topic} exists, but kdr could not see it: kdr may not describe it, or it was created just now`,
  hint: 'give kdr a login that has DESCRIBE on the topic, then run the same command again',
})

const explainIrreplaceableTopic = (topic: string, why: string): TaskResolution<never> => ({
  blocked: `kdr does not delete ${topic}, because the cluster refuses to create such a topic under any other name: ${why}`,
  hint: `let an administrator allow it. If the rule does not apply once ${topic} is gone, back it up and delete it yourself`,
})

/**
 * Compares the permissions that the restore needs with those that kdr has, and checks that the cluster would create
 * every topic.
 */
const resolvePermissions = async (
  restore: RestoreContext,
  world: ReadWorld,
  now: Survey,
): Promise<TaskResolution<PermissionCheckResult>> => {
  const signal = world.clock.deadline(minutes(10))
  // In a dry run the cluster may not be built yet, so its brokers cannot be asked.
  if (isProjected(now)) return { nothing: 'kdr checks the permissions once the brokers answer' }

  const metadata = await readChosenMetadata(restore, world, signal)
  const acls = explainNoAcls(now) === null ? selectAclsToRestore(restore, metadata.acls).map(toAclKey) : []
  const quotas =
    restoresMetadata(restore) && findLack(now, 'quotas') === null
      ? selectQuotasToRestore(restore, metadata.quotas).flatMap(toQuotaKeys)
      : []
  const groups = listGroupsToRestore(restore, metadata)
  const authorized = await world.backup.authorizedOperations(listPlannedTopics(restore), groups, signal)
  const refused = await validateTopicCreation(restore, world, now, signal)

  const needs = listRestorePermissions({
    topics: listTopicWork(restore, now),
    groups,
    listsGroups: groups.length > 0 && !getAccessPart(now, 'groups').known,
    createsAcls: isAnyMissing(getAccessPart(now, 'acls'), acls),
    setsQuotas: isAnyMissing(getAccessPart(now, 'quotas'), quotas),
  })

  const gaps = findPermissionGaps(authorized, needs)
  // A refused creation also shows a missing permission, even if the brokers have not reported it.
  const reportedMissing = new Set(gaps.missing.map(({ name, operation }) => `${operation} ${name}`))
  const unauthorizedCreations = [...refused].filter(
    ([name, text]) => AUTHORIZATION_FAILED_PATTERN.test(text) && !reportedMissing.has(`CREATE ${name}`),
  )
  const missing = [
    ...gaps.missing,
    ...unauthorizedCreations.map(([name]): RequiredPermission => ({ resource: 'TOPIC', name, operation: 'CREATE' })),
  ]
  if (missing.length > 0) return explainMissingPermissions(missing, authorized.principal, world, now)

  // A topic is hidden from kdr if Kafka says that it exists, although the survey does not have it.
  const hidden = [...refused].find(([, text]) => TOPIC_EXISTS_PATTERN.test(text))
  if (hidden !== undefined) return explainHiddenTopic(hidden[0])
  const otherRefusal = [...refused].find(([, text]) => !AUTHORIZATION_FAILED_PATTERN.test(text))
  if (otherRefusal !== undefined)
    return { blocked: `the cluster refuses to create topic ${otherRefusal[0]}: ${otherRefusal[1]}` }

  // `unproven` has the topics that the cluster may refuse to create again once kdr has deleted them.
  const unproven = await validateReplacements(world, toNewTopics(restore, listReplacedTopics(restore, now)), signal)
  for (const [topic, why] of unproven) if (why !== null) return explainIrreplaceableTopic(topic, why)

  for (const { part, name, hint } of UNREADABLE_PARTS) {
    const existing = getAccessPart(now, part)
    if ({ groups, acls, quotas }[part].length > 0 && !existing.known)
      return { unknown: `${name} could not be read: ${existing.why}`, hint }
  }

  const unchecked = [
    ...Array.from(unproven.keys(), (topic) => `whether a policy would refuse to create ${topic} again`),
    ...groupIntoAclGrants(gaps.unknown).map(describeAclGrant),
  ]
  return { target: { needs: restore.plan.value().topics.length + groups.length, unknown: unchecked } }
}

/** Returns the aspects to survey. `partitions` has the topic ids, which show whether a topic was already replaced. */
const listPermissionAspects = ({ plan }: RestoreContext): readonly SurveyAspect[] =>
  plan.valueOrNull()?.topics.some(({ was }) => was === 'replace') === true
    ? ['partitions', 'contents', 'rights']
    : ['contents', 'rights']

export const checkRestorePermissions = (restore: RestoreContext): Task =>
  inspect<PermissionCheckResult>({
    id: 'check-permissions',
    title: 'Check the permissions of kdr',
    why: 'A restore that is refused half-way leaves the cluster half restored.',
    aspects: ['contents', 'rights'],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: async (world) => resolvePermissions(restore, world, await world.survey(listPermissionAspects(restore))),
    preview: (_, commands) => ({
      sentence: 'ask the brokers what kdr may do',
      commands: [commands.kafka('kafka-acls', ['--list'])],
    }),
    isRoutine: ({ unknown }) => unknown.length === 0,
    summary: ({ needs, unknown }) =>
      unknown.length === 0
        ? `kdr has every permission for ${plural(needs, 'topic and group', 'topics and groups')}`
        : `no permission is known to be missing; kdr could not check ${joinTruncated(unknown, 3)}`,
  })

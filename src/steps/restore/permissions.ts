// Restores ACLs (those that deny first) and quotas, and checks the permissions that kdr itself needs for a restore.
// Kafka does not reveal passwords, so no backup has them.
import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { buildKafkaAclsArgs, describeAclGrant, findPermissionGaps, groupIntoAclGrants, type RequiredPermission } from '../../backup/restore/permissions.ts'
import type { PartitionRestorePlan, TopicRestorePlan } from '../../backup/restore/plan.ts'
import { diffTopicConfigs } from '../../backup/restore/topic-configs.ts'
import { compact } from '../../collections.ts'
import { act, inspect, type Step, type StepResolution } from '../../engine/step.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { type AclBinding, type ClientQuota, toAclKey, toQuotaKeys } from '../../model/contents.ts'
import { type Known, known, mapKnown } from '../../model/known.ts'
import type { Survey, SurveyAspect } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected, projectAccessAndGroups } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { retryWhileUnknown } from '../checks/retry-unknown.ts'
import {
  countUnloadedRecords,
  findTargetExtent,
  findTopicOverrides,
  listLoadOnlyConfigs,
  needsReplacement,
  openChosenChain,
  type RestoreContext,
  restoresData,
  restoresMetadata,
  startsBeforeBase,
} from './context.ts'
import { getInitialTopicConfigs } from './topics.ts'

interface AclOrQuotaTarget {
  readonly names: readonly string[]
}

export const readChosenMetadata = async (restore: RestoreContext, world: ReadWorld, signal: AbortSignal) => {
  const { archives } = await openChosenChain(restore, world, signal)
  const newest = archives.at(-1)
  if (newest === undefined) throw new Error('the chain is empty')
  return newest.metadata(signal)
}

/** ACLs name topics by their old names. A restore of selected topics takes only the ACLs of those topics. */
export const selectAclsToRestore = ({ options, plan }: RestoreContext, acls: readonly AclBinding[]): readonly AclBinding[] => {
  if (options.topicPrefix !== null) return []
  if (options.topics.length === 0) return acls
  const chosen = new Set(plan.value().topics.map(({ topic }) => topic))
  return acls.filter(({ resourceType, patternType, resourceName }) => resourceType === 'TOPIC' && patternType === 'LITERAL' && chosen.has(resourceName))
}

export const selectQuotasToRestore = ({ options }: RestoreContext, quotas: readonly ClientQuota[]): readonly ClientQuota[] =>
  options.topicPrefix === null && options.topics.length === 0 ? quotas : []

/** Kafka refuses ACLs on a cluster without an authorizer. */
export const hasAuthorizer = (now: Survey): boolean => {
  if (!now.contents.known || !now.contents.value.defaults.known) return true
  // A broker that hides its settings may still have an authorizer.
  return now.contents.value.defaults.value.get('authorizer.class.name') !== ''
}

const compareDenyFirst = (a: AclBinding, b: AclBinding): number => Number(b.permission === 'DENY') - Number(a.permission === 'DENY')

export const restoreAcls = (restore: RestoreContext): Step =>
  act<AclOrQuotaTarget>({
    id: 'restore-acls',
    title: 'Create the ACLs',
    why: 'kdr creates the ACLs that deny first. Otherwise clients could do for a moment what was forbidden before.',
    effect: 'change',
    aspects: ['rights'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(15) },
    resolve: async (world) => {
      if (!restoresMetadata(restore)) return { nothing: 'only data is restored' }
      const now = await world.survey(['contents', 'rights'])
      if (!hasAuthorizer(now)) return { nothing: 'this cluster has no authorizer: ACLs would have no effect' }
      const selected = selectAclsToRestore(restore, (await readChosenMetadata(restore, world, world.clock.deadline(minutes(10)))).acls)
      if (selected.length === 0) return { nothing: 'the backup has no ACLs to restore' }
      const existing = now.rights.known ? now.rights.value.acls : now.rights
      if (!existing.known) return { unknown: `ACLs could not be read: ${existing.why}` }
      const missing = selected.map(toAclKey).filter((name) => !existing.value.has(name))
      return missing.length === 0 ? { nothing: 'every ACL already exists' } : { target: { names: missing } }
    },
    preview: ({ names }, commands) => ({
      sentence: `create ${plural(names.length, 'ACL')}`,
      changes: ['principals have their old permissions again'],
      commands: [commands.kafka('kafka-acls', ['--list'])],
    }),
    act: async (world, { names }, signal) => {
      const selected = new Set(names)
      const { acls } = await readChosenMetadata(restore, world, signal)
      await world.change.restore.createAcls(acls.filter((acl) => selected.has(toAclKey(acl))).sort(compareDenyFirst), signal)
    },
    expect: (now, { names }) => projectAccessAndGroups(now, (rights) => ({ ...rights, acls: mapKnown(rights.acls, (all) => new Set([...all, ...names])) })),
    done: (now, { names }) => checkAllExist(now.rights.known ? now.rights.value.acls : now.rights, names, 'ACL'),
  })

const checkAllExist = (
  existing: { readonly known: true; readonly value: ReadonlySet<string> } | { readonly known: false; readonly why: string },
  names: readonly string[],
  noun: string,
) => {
  if (!existing.known) return { state: 'unknown' as const, detail: `${noun}s could not be read: ${existing.why}` }
  const missing = names.filter((name) => !existing.value.has(name)).length
  return missing === 0
    ? { state: 'done' as const, detail: names.length === 1 ? `1 ${noun} exists` : `${names.length} ${noun}s exist` }
    : { state: 'not-started' as const, detail: `${missing} of ${plural(names.length, noun)} missing` }
}

export const restoreQuotas = (restore: RestoreContext): Step =>
  act<AclOrQuotaTarget>({
    id: 'restore-quotas',
    title: 'Set the quotas',
    why: 'Quotas protect the cluster when all clients come back at once.',
    effect: 'change',
    aspects: ['rights'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(15) },
    resolve: async (world) => {
      if (!restoresMetadata(restore)) return { nothing: 'only data is restored' }
      const selected = selectQuotasToRestore(restore, (await readChosenMetadata(restore, world, world.clock.deadline(minutes(10)))).quotas).flatMap(toQuotaKeys)
      if (selected.length === 0) return { nothing: 'the backup has no quotas to restore' }
      const now = await world.survey(['rights'])
      const existing = now.rights.known ? now.rights.value.quotas : now.rights
      if (!existing.known) return { unknown: `quotas could not be read: ${existing.why}` }
      const missing = selected.filter((name) => !existing.value.has(name))
      return missing.length === 0 ? { nothing: 'every quota is already set' } : { target: { names: missing } }
    },
    preview: ({ names }, commands) => ({
      sentence: `set ${plural(names.length, 'quota')}`,
      changes: ['clients have their old limits again'],
      commands: [commands.kafka('kafka-configs', ['--describe', '--entity-type', 'users'])],
    }),
    act: async (world, { names }, signal) => {
      const selected = new Set(names)
      const { quotas } = await readChosenMetadata(restore, world, signal)
      await world.change.restore.alterQuotas(
        quotas.filter((quota) => toQuotaKeys(quota).some((name) => selected.has(name))),
        signal,
      )
    },
    expect: (now, { names }) =>
      projectAccessAndGroups(now, (rights) => ({
        ...rights,
        quotas: rights.quotas.known ? known(new Set([...rights.quotas.value, ...names]), 'projected') : rights.quotas,
      })),
    done: (now, { names }) => checkAllExist(now.rights.known ? now.rights.value.quotas : now.rights, names, 'quota'),
  })

// kdr checks its own permissions before it creates anything: a restore that Kafka refuses half-way leaves the cluster half restored.
// Permissions that the brokers do not report are no reason to refuse.

interface PermissionCheckResult {
  readonly needs: number
  /** Permissions that could not be checked. */
  readonly unknown: readonly string[]
}

const topicExists = (now: Survey, { target }: TopicRestorePlan): boolean => now.contents.known && now.contents.value.topics.has(target)

const needsConfigChange = (current: ReadonlyMap<string, string | null>, desired: Readonly<Record<string, string>>, removable: readonly string[]): boolean =>
  Object.keys(diffTopicConfigs(current, desired, removable)).length > 0

const listTopicNeeds = (
  restore: RestoreContext,
  now: Survey,
  topic: TopicRestorePlan,
  partitions: readonly PartitionRestorePlan[],
): readonly RequiredPermission[] => {
  const existing = topicExists(now, topic)
  const replaced = needsReplacement(now, topic)
  const isUnwritten = (plan: PartitionRestorePlan) => replaced || findTargetExtent(now, plan) === null
  const loading = partitions.some((plan) => plan.records > 0 && (isUnwritten(plan) || countUnloadedRecords(now, plan) > 0n))
  const filling = partitions.some((plan) => plan.how === 'preserved' && plan.base > 0n && (isUnwritten(plan) || startsBeforeBase(now, plan)))
  const current = existing && !replaced ? findTopicOverrides(now, topic.target) : new Map(Object.entries(getInitialTopicConfigs(restore, topic)))
  const setting =
    current === null || needsConfigChange(current, topic.final, listLoadOnlyConfigs(topic)) || (loading && needsConfigChange(current, topic.load, []))
  const need = (operation: string, more: Partial<RequiredPermission> = {}): RequiredPermission => ({
    resource: 'TOPIC',
    name: topic.target,
    operation,
    ...more,
  })
  return compact([
    need('DESCRIBE'),
    need('DESCRIBE_CONFIGS'),
    ...(existing && !replaced ? [] : [need('CREATE', { orOnCluster: true })]),
    ((existing && replaced) || filling) && need('DELETE'),
    (loading || filling) && need('WRITE'),
    partitions.some(({ records }) => records > 0) && need('READ'),
    setting && need('ALTER_CONFIGS'),
  ])
}

const listAllTopicNeeds = (restore: RestoreContext, now: Survey): readonly RequiredPermission[] => {
  const { topics, partitions } = restore.plan.value()
  const byTopic = new Map(topics.map(({ target }): [string, PartitionRestorePlan[]] => [target, []]))
  for (const plan of partitions) byTopic.get(plan.target)?.push(plan)
  return topics.flatMap((topic) => listTopicNeeds(restore, now, topic, byTopic.get(topic.target) ?? []))
}

/** kdr needs this permission to see every group; a group that it may not see would count as missing. */
const LIST_GROUPS_NEEDS: readonly RequiredPermission[] = [{ resource: 'CLUSTER', name: '', operation: 'DESCRIBE' }]

const listGroupsToRestore = (restore: RestoreContext, { groups }: BackupMetadata): readonly string[] => {
  if (!restoresData(restore) || !restore.options.groups) return []
  const topics = new Set(restore.plan.value().topics.map(({ topic }) => topic))
  return groups.filter(({ offsets }) => offsets.some(({ topic }) => topics.has(topic))).map(({ group }) => group)
}

/** Names what the restore needs and kdr could not read; null: it read everything. */
const explainUnreadable = (
  now: Survey,
  counts: { readonly acls: number; readonly quotas: number; readonly groups: number },
): StepResolution<PermissionCheckResult> | null => {
  const rights = now.rights
  const why = (part: Known<unknown>): string | null => (part.known ? null : part.why)
  const whyUnreadable = (count: number, select: (value: Extract<typeof rights, { known: true }>['value']) => Known<unknown>): string | null =>
    count === 0 ? null : rights.known ? why(select(rights.value)) : rights.why
  const groups = whyUnreadable(counts.groups, (value) => value.groups)
  if (groups !== null)
    return { unknown: `consumer groups could not be read: ${groups}`, hint: 'let kdr describe the groups, or restore without their offsets: --no-groups' }
  const acls = whyUnreadable(counts.acls, (value) => value.acls)
  if (acls !== null) return { unknown: `ACLs could not be read: ${acls}`, hint: 'let kdr describe the cluster, or restore the topics by name: --topic' }
  const quotas = whyUnreadable(counts.quotas, (value) => value.quotas)
  return quotas === null
    ? null
    : { unknown: `quotas could not be read: ${quotas}`, hint: 'let kdr describe the configs of the cluster, or restore the topics by name: --topic' }
}

const isAnyMissing = (existing: Known<ReadonlySet<string>> | { readonly known: false }, names: readonly string[]): boolean =>
  names.some((name) => !existing.known || !existing.value.has(name))

const AUTHORIZATION_FAILED_PATTERN = /^(TOPIC|CLUSTER)_AUTHORIZATION_FAILED/
const TOPIC_EXISTS_PATTERN = /^TOPIC_ALREADY_EXISTS/

/** Topics that the cluster would refuse to create. This also finds limits, policies and invalid names. */
const validateTopicCreation = async (restore: RestoreContext, world: ReadWorld, now: Survey, signal: AbortSignal): Promise<ReadonlyMap<string, string>> => {
  const missing = restore.plan.value().topics.filter((topic) => !topicExists(now, topic))
  if (missing.length === 0) return new Map()
  return world.backup.validateTopics(
    missing.map((topic) => ({
      name: topic.target,
      partitions: topic.partitions,
      replicationFactor: topic.replicationFactor,
      configs: getInitialTopicConfigs(restore, topic),
    })),
    signal,
  )
}

const resolvePermissions = async (restore: RestoreContext, world: ReadWorld, now: Survey): Promise<StepResolution<PermissionCheckResult>> => {
  const signal = world.clock.deadline(minutes(10))
  // Brokers of a cluster that is not built yet cannot be asked.
  if (isProjected(now)) return { nothing: 'kdr checks the permissions once the brokers answer' }
  const metadata = await (await openChosenChain(restore, world, signal)).archives.at(-1)?.metadata(signal)
  if (metadata === undefined) return { blocked: 'the chain is empty' }
  const acls = restoresMetadata(restore) && hasAuthorizer(now) ? selectAclsToRestore(restore, metadata.acls).map(toAclKey) : []
  const quotas = restoresMetadata(restore) ? selectQuotasToRestore(restore, metadata.quotas).flatMap(toQuotaKeys) : []
  const groups = listGroupsToRestore(restore, metadata)
  const { topics } = restore.plan.value()
  const permits = await world.backup.authorizedOperations(
    topics.map(({ target }) => target),
    groups,
    signal,
  )
  const rights = now.rights.known ? now.rights.value : { acls: now.rights, quotas: now.rights, groups: now.rights }
  const refused = await validateTopicCreation(restore, world, now, signal)
  const onCluster = (operation: string): RequiredPermission => ({ resource: 'CLUSTER', name: '', operation })
  const judged = findPermissionGaps(
    permits,
    compact([
      ...listAllTopicNeeds(restore, now),
      ...(groups.length > 0 && !rights.groups.known ? LIST_GROUPS_NEEDS : []),
      ...groups.map((name): RequiredPermission => ({ resource: 'GROUP', name, operation: 'READ' })),
      isAnyMissing(rights.acls, acls) && onCluster('ALTER'),
      isAnyMissing(rights.quotas, quotas) && onCluster('ALTER_CONFIGS'),
    ]),
  )
  const reported = new Set(judged.missing.map(({ name, operation }) => `${operation} ${name}`))
  const uncreated = [...refused].filter(([name, text]) => AUTHORIZATION_FAILED_PATTERN.test(text) && !reported.has(`CREATE ${name}`))
  const missing = [...judged.missing, ...uncreated.map(([name]): RequiredPermission => ({ resource: 'TOPIC', name, operation: 'CREATE' }))]
  if (missing.length > 0) {
    const grants = groupIntoAclGrants(missing)
    const commands = grants.map((grant) => world.platform.commands.kafka('kafka-acls', buildKafkaAclsArgs(grant, permits.principal ?? 'User:<kdr>')))
    return {
      blocked: `kdr${permits.principal === null ? '' : ` (${permits.principal})`} lacks permissions that this restore needs: ${grants.map(describeAclGrant).join('; ')}`,
      hint: `an administrator can grant them with: ${commands.join(' && ')}`,
    }
  }
  const hidden = [...refused].find(([, text]) => TOPIC_EXISTS_PATTERN.test(text))
  if (hidden !== undefined)
    return {
      blocked: `topic ${hidden[0]} exists, but kdr could not see it: kdr may not describe it, or it was created just now`,
      hint: 'grant kdr DESCRIBE on the topic, then run the same command again',
    }
  const other = [...refused].find(([, text]) => !AUTHORIZATION_FAILED_PATTERN.test(text))
  if (other !== undefined) return { blocked: `the cluster refuses to create topic ${other[0]}: ${other[1]}` }
  const unreadable = explainUnreadable(now, { acls: acls.length, quotas: quotas.length, groups: groups.length })
  if (unreadable !== null) return unreadable
  return { target: { needs: topics.length + groups.length, unknown: groupIntoAclGrants(judged.unknown).map(describeAclGrant) } }
}

/** How long kdr waits for brokers that are too busy to answer, for example just after their start. */
const BUSY_BROKER_TIMEOUT_MS = seconds(30)

/** Only its id shows whether a topic was already replaced, and only the partitions have the ids. */
const listPermissionAspects = ({ plan }: RestoreContext): readonly SurveyAspect[] =>
  plan.valueOrNull()?.topics.some(({ was }) => was === 'replace') === true ? ['partitions', 'contents', 'rights'] : ['contents', 'rights']

export const checkRestorePermissions = (restore: RestoreContext): Step =>
  inspect<PermissionCheckResult>({
    id: 'check-permissions',
    title: 'Check the permissions of kdr',
    why: 'A restore that is refused half-way leaves the cluster half restored.',
    aspects: ['contents', 'rights'],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: (world) =>
      retryWhileUnknown(world, (now) => resolvePermissions(restore, world, now), {
        timeout: BUSY_BROKER_TIMEOUT_MS,
        survey: () => world.survey(listPermissionAspects(restore)),
      }),
    preview: (_, commands) => ({ sentence: 'ask the brokers what kdr may do', commands: [commands.kafka('kafka-acls', ['--list'])] }),
    summary: ({ needs, unknown }) =>
      unknown.length === 0
        ? `kdr has every permission for ${plural(needs, 'topic and group', 'topics and groups')}`
        : `no permission is known to be missing; kdr could not check ${joinTruncated(unknown, 3)}`,
  })

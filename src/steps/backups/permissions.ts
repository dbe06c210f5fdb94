// Checks the permissions that this restore needs before kdr creates anything: a restore that Kafka refuses half-way leaves
// the cluster half restored. Permissions that the brokers do not report are not a reason to refuse.
import type { BackupMetadata } from '../../backup/format/manifest.ts'
import type { PartitionPlan, TopicPlan } from '../../backup/restore/plan.ts'
import { grantArguments, grantsOf, grantWords, judgeNeeds, type Need } from '../../backup/restore/rights-needed.ts'
import { changesTo } from '../../backup/restore/topic-configs.ts'
import { look, type Resolution, type Step } from '../../engine/step.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { aclName, quotaNames } from '../../model/contents.ts'
import type { Known } from '../../model/known.ts'
import type { Aspect, Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/project.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { lookUntilTold } from '../checks/look-until-told.ts'
import { unloaded, unplaced } from './extents.ts'
import { chainOf, extentOf, mustGo, overridesOf, type Restoring, removableOf, withDataOf, withMetadataOf } from './restoring.ts'
import { aclsFor, hasAuthorizer, quotasFor } from './rights.ts'
import { firstConfigs } from './topics.ts'

interface Checked {
  readonly needs: number
  /** Permissions that could not be checked. */
  readonly unknown: readonly string[]
}

const isThere = (now: Survey, { target }: TopicPlan): boolean => now.contents.known && now.contents.value.topics.has(target)

const changes = (have: ReadonlyMap<string, string | null>, want: Readonly<Record<string, string>>, removable: readonly string[]): boolean =>
  Object.keys(changesTo(have, want, removable)).length > 0

const topicNeeds = (from: Restoring, now: Survey, topic: TopicPlan, partitions: readonly PartitionPlan[]): readonly Need[] => {
  const there = isThere(now, topic)
  const replaced = mustGo(now, topic)
  const open = (plan: PartitionPlan) => replaced || extentOf(now, plan) === null
  const loading = partitions.some((plan) => plan.records > 0 && (open(plan) || unloaded(now, plan) > 0n))
  const filling = partitions.some((plan) => plan.how === 'preserved' && plan.base > 0n && (open(plan) || unplaced(now, plan)))
  const have = there && !replaced ? overridesOf(now, topic.target) : new Map(Object.entries(firstConfigs(from, topic)))
  const setting = have === null || changes(have, topic.final, removableOf(topic)) || (loading && changes(have, topic.load, []))
  const on = (operation: string, more: Partial<Need> = {}): Need => ({ resource: 'TOPIC', name: topic.target, operation, ...more })
  return [
    on('DESCRIBE'),
    on('DESCRIBE_CONFIGS'),
    ...(there && !replaced ? [] : [on('CREATE', { orOnCluster: true })]),
    ...((there && replaced) || filling ? [on('DELETE')] : []),
    ...(loading || filling ? [on('WRITE')] : []),
    ...(partitions.some(({ records }) => records > 0) ? [on('READ')] : []),
    ...(setting ? [on('ALTER_CONFIGS')] : []),
  ]
}

const allTopicNeeds = (from: Restoring, now: Survey): readonly Need[] => {
  const { topics, partitions } = from.plan.value()
  const byTopic = new Map(topics.map(({ target }): [string, PartitionPlan[]] => [target, []]))
  for (const plan of partitions) byTopic.get(plan.target)?.push(plan)
  return topics.flatMap((topic) => topicNeeds(from, now, topic, byTopic.get(topic.target) ?? []))
}

/** kdr needs this permission to see every group; a group that it may not see would count as missing. */
const SEEING_GROUPS: readonly Need[] = [{ resource: 'CLUSTER', name: '', operation: 'DESCRIBE' }]

const groupsFor = (from: Restoring, { groups }: BackupMetadata): readonly string[] => {
  if (!withDataOf(from) || !from.options.groups) return []
  const topics = new Set(from.plan.value().topics.map(({ topic }) => topic))
  return groups.filter(({ offsets }) => offsets.some(({ topic }) => topics.has(topic))).map(({ group }) => group)
}

/** What the restore needs and kdr could not read; null: it read everything. */
const notSeen = (now: Survey, wanted: { readonly acls: number; readonly quotas: number; readonly groups: number }): Resolution<Checked> | null => {
  const rights = now.rights
  const why = (part: Known<unknown>): string | null => (part.known ? null : part.why)
  const of = (count: number, pick: (value: Extract<typeof rights, { known: true }>['value']) => Known<unknown>): string | null =>
    count === 0 ? null : rights.known ? why(pick(rights.value)) : rights.why
  const groups = of(wanted.groups, (value) => value.groups)
  if (groups !== null)
    return { unknown: `consumer groups could not be read: ${groups}`, hint: 'let kdr describe the groups, or restore without their offsets: --no-groups' }
  const acls = of(wanted.acls, (value) => value.acls)
  if (acls !== null) return { unknown: `ACLs could not be read: ${acls}`, hint: 'let kdr describe the cluster, or restore the topics by name: --topic' }
  const quotas = of(wanted.quotas, (value) => value.quotas)
  return quotas === null
    ? null
    : { unknown: `quotas could not be read: ${quotas}`, hint: 'let kdr describe the configs of the cluster, or restore the topics by name: --topic' }
}

const lacking = (there: Known<ReadonlySet<string>> | { readonly known: false }, names: readonly string[]): boolean =>
  names.some((name) => !there.known || !there.value.has(name))

const AUTHORIZATION = /^(TOPIC|CLUSTER)_AUTHORIZATION_FAILED/
const ALREADY = /^TOPIC_ALREADY_EXISTS/

/** Topics that the cluster would refuse to create. This also finds limits, policies and invalid names. */
const wouldBeRefused = async (from: Restoring, world: ReadWorld, now: Survey, signal: AbortSignal): Promise<ReadonlyMap<string, string>> => {
  const missing = from.plan.value().topics.filter((topic) => !isThere(now, topic))
  if (missing.length === 0) return new Map()
  return world.backup.judgeTopics(
    missing.map((topic) => ({
      name: topic.target,
      partitions: topic.partitions,
      replicationFactor: topic.replicationFactor,
      configs: firstConfigs(from, topic),
    })),
    signal,
  )
}

const resolveRights = async (from: Restoring, world: ReadWorld, now: Survey): Promise<Resolution<Checked>> => {
  const signal = world.clock.deadline(minutes(10))
  // Brokers of a cluster that is not built yet cannot be asked.
  if (isProjected(now)) return { nothing: 'kdr checks the permissions once the brokers answer' }
  const metadata = await (await chainOf(from, world, signal)).archives.at(-1)?.metadata(signal)
  if (metadata === undefined) return { blocked: 'the chain is empty' }
  const acls = withMetadataOf(from) && hasAuthorizer(now) ? aclsFor(from, metadata.acls).map(aclName) : []
  const quotas = withMetadataOf(from) ? quotasFor(from, metadata.quotas).flatMap(quotaNames) : []
  const groups = groupsFor(from, metadata)
  const { topics } = from.plan.value()
  const permits = await world.backup.permits(
    topics.map(({ target }) => target),
    groups,
    signal,
  )
  const rights = now.rights.known ? now.rights.value : { acls: now.rights, quotas: now.rights, groups: now.rights }
  const refused = await wouldBeRefused(from, world, now, signal)
  const onCluster = (operation: string): Need => ({ resource: 'CLUSTER', name: '', operation })
  const judged = judgeNeeds(permits, [
    ...allTopicNeeds(from, now),
    ...(groups.length > 0 && !rights.groups.known ? SEEING_GROUPS : []),
    ...groups.map((name): Need => ({ resource: 'GROUP', name, operation: 'READ' })),
    ...(lacking(rights.acls, acls) ? [onCluster('ALTER')] : []),
    ...(lacking(rights.quotas, quotas) ? [onCluster('ALTER_CONFIGS')] : []),
  ])
  const known = new Set(judged.missing.map(({ name, operation }) => `${operation} ${name}`))
  const uncreated = [...refused].filter(([name, words]) => AUTHORIZATION.test(words) && !known.has(`CREATE ${name}`))
  const missing = [...judged.missing, ...uncreated.map(([name]): Need => ({ resource: 'TOPIC', name, operation: 'CREATE' }))]
  if (missing.length > 0) {
    const grants = grantsOf(missing)
    const commands = grants.map((grant) => world.platform.commands.kafka('kafka-acls', grantArguments(grant, permits.principal ?? 'User:<kdr>')))
    return {
      blocked: `kdr${permits.principal === null ? '' : ` (${permits.principal})`} lacks permissions that this restore needs: ${grants.map(grantWords).join('; ')}`,
      hint: `an administrator can grant them with: ${commands.join(' && ')}`,
    }
  }
  const hidden = [...refused].find(([, words]) => ALREADY.test(words))
  if (hidden !== undefined)
    return {
      blocked: `topic ${hidden[0]} exists, but kdr could not see it: kdr may not describe it, or it was created just now`,
      hint: 'grant kdr DESCRIBE on the topic, then run the same command again',
    }
  const other = [...refused].find(([, words]) => !AUTHORIZATION.test(words))
  if (other !== undefined) return { blocked: `the cluster refuses to create topic ${other[0]}: ${other[1]}` }
  const unseen = notSeen(now, { acls: acls.length, quotas: quotas.length, groups: groups.length })
  if (unseen !== null) return unseen
  return { target: { needs: topics.length + groups.length, unknown: grantsOf(judged.unknown).map(grantWords) } }
}

/** How long kdr waits for brokers that are too busy to answer, for example just after their start. */
const BUSY = seconds(30)

/** Only its id shows whether a topic was already replaced, and only the partitions have the ids. */
const aspectsFor = ({ plan }: Restoring): readonly Aspect[] =>
  plan.taken()?.topics.some(({ was }) => was === 'replace') === true ? ['partitions', 'contents', 'rights'] : ['contents', 'rights']

export const checkPermissions = (from: Restoring): Step =>
  look<Checked>({
    id: 'check-permissions',
    title: 'Check the permissions of kdr',
    why: 'A restore that is refused half-way leaves the cluster half restored.',
    effect: 'read',
    aspects: ['contents', 'rights'],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: (world) => lookUntilTold(world, (now) => resolveRights(from, world, now), { patience: BUSY, look: () => world.survey(aspectsFor(from)) }),
    preview: (_, commands) => ({ sentence: 'ask the brokers what kdr may do', changes: [], commands: [commands.kafka('kafka-acls', ['--list'])] }),
    expect: (now) => now,
    done: (_, { needs, unknown }) => ({
      state: 'done',
      detail:
        unknown.length === 0
          ? `kdr has every permission for ${plural(needs, 'topic and group', 'topics and groups')}`
          : `no permission is known to be missing; kdr could not check ${few(unknown, 3)}`,
    }),
  })

// Finds and judges the differences between a backup and the cluster into which it was restored. All functions are pure.
//
// The expected side comes from the backup and the operator's flags (expected.ts), so that a mistake of the planner
// shows too. The plan only explains differences: where a load began, what kdr has announced, and what it has verified.
import { getBackupSchemasTopic } from '../../backup/read/saved-schemas.ts'
import type { NotRestoredItem } from '../../backup/restore/options.ts'
import type { PartitionRestorePlan, RestorePlan } from '../../backup/restore/plan.ts'
import { decodeOmittedSettings, decodeRefusedSettings } from '../../backup/restore/refused-settings.ts'
import type { RestoreRun } from '../../backup/restore/restore-run.ts'
import { restoresNoTopic } from '../../backup/restore/select-topics.ts'
import { findLack } from '../../model/capabilities.ts'
import { type ClientAccess, findBrokerDefaults, toAclKey, toQuotaKeys } from '../../model/contents.ts'
import {
  compareInventories,
  type MissingItem,
  type MissingKind,
  type MissingOfKind,
} from '../../model/inventory/compare.ts'
import { type Inventory, surveyToInventory } from '../../model/inventory/inventory.ts'
import { mapKnown } from '../../model/known.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { isQuotaAmong } from '../../model/quotas.ts'
import type { Survey } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { GroupRestorePlan } from './consumer-groups.ts'
import { findDeclaredTopic, indexTopicPlans, restoresData, restoresMetadata, toTargetPartition } from './context.ts'
import { buildExpected, type ExpectedState, type RestoreOrder } from './expected.ts'
import { explainNoAcls } from './permissions.ts'

export interface RestoreFacts extends RestoreOrder {
  readonly isRebuild: boolean
  readonly now: Survey
  /** The schemas in the cluster, or null if the run restores them later. */
  readonly schemas: Inventory['schemas'] | null
  readonly plan: RestorePlan
  readonly groups: GroupRestorePlan
  /** The omissions that the report of the run names. */
  readonly announced: readonly NotRestoredItem[]
  /** Whether the run has seen that the topics have their planned settings. */
  readonly isVerified: boolean
  /** The topics that this run has opened to clients. */
  readonly opened: ReadonlySet<string>
  /** Returns the last restore, this one included, whose journal says that it has opened the topic. */
  readonly findOpener: (topic: string) => RestoreRun | undefined
  /** The keys of the ALLOW ACLs that kdr leaves out, because they may have been revoked. */
  readonly withheldAcls: ReadonlySet<string>
  /** Whether the run has already warned that it cannot check the ACLs of the topics. */
  readonly areAclsUnchecked?: boolean | undefined
  /** The access that a Kubernetes operator removes. The report of the restore says how to keep it. */
  readonly undeclared: readonly ClientAccess[]
}

/**
 * - `missing`: the restore is incomplete without it.
 * - `to-do`: the operator has chosen a target that cannot have it, or has asked for ACLs and quotas alone.
 * - `withheld`: it is an ALLOW ACL that may have been revoked.
 * - `not-requested`: it belongs to the whole cluster, and the operator has asked only for some topics.
 * - `explained`: it was chosen or changed on purpose, or another task of the run reports it.
 */
type DifferenceClass = 'missing' | 'to-do' | 'withheld' | 'not-requested' | 'explained'

type PartitionPlans = PartitionMap<PartitionRestorePlan>

/** Returns what the cluster has. A log counts from the start of its load, so expired records are not missing. */
const buildFound = ({ now }: RestoreFacts, plans: PartitionPlans): Inventory => {
  const found = surveyToInventory(now)
  const topics = Array.from(found.topics, ([topic, contents]) => {
    const partitions = contents.partitions.map((log, partition) => {
      const base = plans.get({ topic, partition })?.base ?? 0n
      return mapKnown(log, ({ start, end }) => ({ start, end, records: Math.max(0, Number(end - base)) }))
    })
    return [topic, { ...contents, partitions }] as const
  })
  return { ...found, topics: new Map(topics) }
}

type TopicItem = Extract<MissingItem, { topic: string }>

/**
 * Whether a verification against this plan accounts for the setting. It has seen the planned value, or a retention that
 * is suspended until the operator agrees. Or else the plan has announced that the cluster refuses the value.
 */
const coversSetting = (plan: RestorePlan, { topic, key, value }: MissingOfKind<'topic-setting'>): boolean =>
  indexTopicPlans(plan).get(topic)?.final[key] === value ||
  decodeRefusedSettings(plan).some(
    (refused) => refused.topic === topic && refused.key === key && refused.value === value,
  )

/** Whether the plan has announced that it does not touch this topic. */
const isOmittedTopic = ({ earlier, refused }: RestorePlan, topic: string): boolean =>
  earlier.otherChoice.includes(topic) || refused.some((each) => each.topic === topic)

/** Returns the test for whether a difference in a topic is explained. */
const createTopicRule = (facts: RestoreFacts, expected: ExpectedState, found: Inventory) => {
  const { plan, opened, now, findOpener } = facts
  const schemasTopic = getBackupSchemasTopic(facts.metadata)
  const omitted = Map.groupBy(decodeOmittedSettings(facts.announced), ({ topic }) => topic)
  return (item: TopicItem): boolean => {
    const { topic } = item
    const [isPlanned, live] = [indexTopicPlans(plan).has(topic), found.topics.get(topic)]
    if (isOmittedTopic(plan, topic)) return true
    // Its owners may have deleted or recreated an open topic.
    const isOpen = isPlanned && opened.has(topic)
    if (live === undefined) return isOpen
    if (item.kind === 'topic-setting' && omitted.get(topic)?.some(({ key }) => key === item.key)) return true
    if (item.kind === 'topic-setting' && (facts.isVerified || isOpen) && coversSetting(plan, item)) return true
    if (isOpen && live.id && (findOpener(topic)?.topics.get(topic)?.id ?? live.id) !== live.id) return true

    // A registry's topic in use gets only the missing schemas. A restore of metadata leaves excluded topics alone.
    if (!isPlanned && (restoresData(facts) ? topic === schemasTopic : expected.withoutRecords.has(topic))) return true
    if (item.kind !== 'topic-setting') return !restoresData(facts)
    if (findDeclaredTopic(now, topic) !== undefined) return true
    if (isPlanned) return false

    // kdr has left this topic to its clients, so another value is theirs.
    const earlierPlan = item.found === null && findOpener(topic)?.plan
    return earlierPlan ? coversSetting(earlierPlan, item) : item.found !== null
  }
}

/** Returns the test for whether the lack of a group's offsets is explained. */
const createGroupRule = ({ groups, opened, plan, findOpener }: RestoreFacts) => {
  const reported = new Set([...groups.behind, ...groups.shareGroups])
  const planned = Map.groupBy([...groups.groups, ...groups.running], ({ group }) => group)
  return ({ group, offsets }: MissingOfKind<'group'>): boolean => {
    const committed = new PartitionMap(
      planned.get(group)?.flatMap((each) => each.offsets.map((row) => [row, true] as const)),
    )
    const isDeletedSince = (row: TopicPartition) =>
      indexTopicPlans(plan).has(row.topic)
        ? opened.has(row.topic) && committed.get(row) === true
        : findOpener(row.topic)?.opened.groups.includes(group)
    return reported.has(group) || offsets.every((row) => isDeletedSince(row) || isOmittedTopic(plan, row.topic))
  }
}

/** Explains why the cluster cannot have things of this kind, or returns null if it can. */
export const explainUnsupported = (now: Survey, kind: MissingKind): string | null => {
  if (kind === 'acl') return explainNoAcls(now)
  if (kind === 'quota') return findLack(now, 'quotas')
  if (kind === 'user') return findLack(now, 'scramUsers')
  return kind === 'broker-setting' ? findLack(now, 'brokerSettings') : null
}

const isBrokerSettingExplained = (
  { now, isRebuild }: RestoreFacts,
  { broker, key, value, found }: MissingOfKind<'broker-setting'>,
): boolean => {
  if (broker !== null && now.brokers.known && !now.brokers.value.some(({ id }) => id === broker)) return true
  if (value !== null && found === null && findBrokerDefaults(now.contents)?.get(key) === value) return true
  // An existing cluster keeps its own values. Kafka 4 sets the minimum ISR by itself, and each topic gets its old one.
  return !isRebuild && (found !== null || key === 'min.insync.replicas')
}

/** Classes what is missing of one kind by the operator's request alone. */
const classifyKind = (
  facts: RestoreFacts,
  { loaded }: ExpectedState,
  kind: MissingKind,
  isAclRequested: boolean,
): DifferenceClass => {
  const { options, metadata, isRebuild, now } = facts
  if (kind === 'schema') {
    if (!options.topicPrefix && loaded.has(getBackupSchemasTopic(metadata))) return 'missing'
    return restoresMetadata(facts) ? 'not-requested' : 'explained'
  }
  if (kind !== 'acl' && kind !== 'quota' && kind !== 'user' && kind !== 'broker-setting') return 'missing'
  if (!restoresMetadata(facts)) return 'explained'
  const isWhole = options.topics.length === 0 && options.topicPrefix === null
  if (!(kind === 'acl' ? isAclRequested : isWhole || (isRebuild && kind !== 'quota')))
    return kind === 'broker-setting' ? 'explained' : 'not-requested'
  if (restoresNoTopic(options) && (kind === 'user' || kind === 'broker-setting')) return 'to-do'
  // A rebuilt cluster is meant to be the old one, so it has no such excuse.
  return !isRebuild && explainUnsupported(now, kind) !== null ? 'to-do' : 'missing'
}

/** Compares the cluster with the backup. `loaded` has the topics that should have got their records. */
export const findRestoreDifferences = (facts: RestoreFacts) => {
  const { metadata, undeclared } = facts
  const plans: PartitionPlans = new PartitionMap(facts.plan.partitions.map((plan) => [toTargetPartition(plan), plan]))
  const expected = buildExpected(facts, (target) => plans.get(target)?.records ?? 0)
  const found = { ...buildFound(facts, plans), schemas: facts.schemas ?? expected.inventory.schemas }
  const { missing, uncompared } = compareInventories(expected.inventory, found, 'restore')

  const undeclaredKeys = new Set(
    undeclared.flatMap(({ acls, quotas, scramUsers }) => [
      ...acls.map(toAclKey),
      ...quotas.flatMap(toQuotaKeys),
      ...scramUsers.map(({ user }) => user),
    ]),
  )
  const [isTopicExplained, isGroupExplained] = [createTopicRule(facts, expected, found), createGroupRule(facts)]
  const refused = new Set(facts.plan.refused.map(({ topic }) => topic))
  const isExplained = (item: MissingItem): boolean => {
    switch (item.kind) {
      case 'acl':
        return undeclaredKeys.has(toAclKey(item.acl)) || refused.has(item.acl.resourceName)
      case 'quota':
        return isQuotaAmong(item.quota, undeclaredKeys)
      case 'user':
        return undeclaredKeys.has(item.user)
      case 'broker-setting':
        return isBrokerSettingExplained(facts, item)
      case 'group':
        return isGroupExplained(item)
      case 'schema':
        return false
      default:
        return isTopicExplained(item)
    }
  }
  const schemasClass = classifyKind(facts, expected, 'schema', false)
  const classify = (item: MissingItem): DifferenceClass => {
    if (item.kind === 'acl' && facts.withheldAcls.has(toAclKey(item.acl))) return 'withheld'
    if (isExplained(item)) return 'explained'
    if (item.kind === 'schema') return schemasClass
    return classifyKind(facts, expected, item.kind, item.kind === 'acl' && expected.isAclOwed(item.acl))
  }

  // The run reports an incomplete backup by itself.
  const unread = uncompared.filter(({ side }) => side === 'later')
  return {
    items: Map.groupBy(missing, classify),
    uncompared: Map.groupBy(unread, ({ kind }) =>
      classifyKind(facts, expected, kind, !facts.areAclsUnchecked && metadata.acls.some(expected.isAclOwed)),
    ),
    loaded: expected.loaded,
  }
}

export type RestoreDifferences = ReturnType<typeof findRestoreDifferences>

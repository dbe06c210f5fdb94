// Judges a Schema Registry: whether Kafka gives it what it needs, which instances need a restart, and where each schema
// still exists. The input is a survey. The registry serves reads from memory, so an answer proves neither that it has a
// leader nor that its topic works.
//
// `stored` are the schemas in the registry's topic, and `held` are those in an instance's memory. A "manifest" is an
// exported list of schemas.
import { compact, unique } from '../collections.ts'
import { advise, kdr, kdrNext, type Message } from '../model/advice.ts'
import { isSameAddress, urlToHostPort } from '../model/connection.ts'
import { computeCoordinatorPartition, OFFSETS_TOPIC } from '../model/contents.ts'
import { explainUnread, hasFacts, listNodesWithRole } from '../model/facts.ts'
import { isKnownAs, isKnownFalse, isKnownTrue, type Known, known, listKnownValues, unknown } from '../model/known.ts'
import type { ClusterNode, NodeSettings } from '../model/node.ts'
import { formatPartition, getEffectiveMinIsr } from '../model/partitions.ts'
import {
  DEFAULT_REGISTRY_TOPIC_AND_GROUP,
  describeSchemaVersion,
  type RegistryInstance,
  type RegistryView,
  type SchemaKey,
  toIdKey,
  toSchemaIdentity,
  toVersionKey,
} from '../model/schema-registry.ts'
import { findNodeByName, type Survey } from '../model/survey.ts'
import { minutes, plural } from '../units.ts'
import {
  type DiagnosisContext,
  doesBrokerAnswer,
  type RuleResult,
  ruleExcluded,
  ruleInDoubt,
  ruleMatches,
  ruleUnknown,
} from './diagnosis/rules.ts'
import { joinTruncated } from './findings.ts'
import { describeUndecodableTopics } from './schema-ids.ts'

/** A registry that has run for less than this may still be reading its topic (kafkastore.init.timeout.ms is 60 s). */
export const REGISTRY_STARTUP_MS = minutes(2)

/** Returns null if there is no view. Only `registry.known` tells whether the cluster has no registry. */
export const getRegistryView = ({ registry }: Survey): RegistryView | null => (registry.known ? registry.value : null)

/** The names of the settings that kdr's advice mentions. */
const SETTING_NAMES = {
  confluent: {
    eligibility: 'leader.eligibility',
    host: 'host.name (SCHEMA_REGISTRY_HOST_NAME)',
    port: 'port in listeners (SCHEMA_REGISTRY_LISTENERS)',
    topicAndGroup: 'kafkastore.topic and schema.registry.group.id',
  },
  karapace: {
    eligibility: 'master_eligibility',
    host: 'advertised_hostname (KARAPACE_ADVERTISED_HOSTNAME)',
    port: 'advertised_port (KARAPACE_ADVERTISED_PORT)',
    topicAndGroup: 'topic_name and group_id',
  },
} as const

const getRegistrySettingNames = (now: Survey) => SETTING_NAMES[getRegistryView(now)?.flavour ?? 'confluent']

export const adviseOnDuplicateUrls = (now: Survey): string => {
  const { host, port } = getRegistrySettingNames(now)
  return `give each instance its own ${host} or its own ${port}, then restart them`
}

/** A missing dependency, which makes every restart fail. `lacksData` means that it could not be read. */
interface RegistryDependencyProblem {
  readonly because: string
  readonly protects: readonly string[]
  readonly lacksData: boolean
  /** What to do, if a repair of Kafka is not the answer. */
  readonly instead?: Message
  /** Set if the registry's recovery repairs the topic: it alters a `policy` in place, and otherwise needs an export. */
  readonly shape?: 'missing' | 'partitions' | 'policy'
}

const knownProblem = (because: string, ...protects: readonly string[]): RegistryDependencyProblem => ({
  because,
  protects,
  lacksData: false,
})
const unreadableProblem = (because: string, ...protects: readonly string[]): RegistryDependencyProblem => ({
  because,
  protects,
  lacksData: true,
})

export const adviseExportAndRestore = (): Message =>
  advise`run ${kdr('schemas', 'export', 'FILE')}, then ${kdr('recover', 'schema-registry', '--schemas', 'FILE')}`

const adviseMissingSchemasTopic = (): Message =>
  advise`${adviseExportAndRestore()}. If no instance runs, use --backup latest instead.
    If the topic only has another name, set schemaRegistry.topic`

const checkSchemasTopic = (now: Survey, topic: string): RegistryDependencyProblem | null => {
  if (!now.partitions.known) return unreadableProblem(`the partitions could not be read: ${now.partitions.why}`, topic)

  const table = now.partitions.value
  const info = table.topic(topic)
  const [row, ...more] = table.rowsOf(topic)
  if (info === undefined || row === undefined)
    return {
      ...knownProblem(`${topic} does not exist: a registry that starts now would silently create an empty one`, topic),
      instead: adviseMissingSchemasTopic(),
      shape: 'missing',
    }
  if (more.length > 0)
    return {
      ...knownProblem(`${topic} has ${more.length + 1} partitions instead of one: a registry refuses to start`, topic),
      instead: adviseExportAndRestore(),
      shape: 'partitions',
    }
  if (!info.cleanupPolicy.known)
    return unreadableProblem(`cleanup.policy of ${topic} could not be read: ${info.cleanupPolicy.why}`, topic)
  if (info.cleanupPolicy.value !== 'compact')
    return {
      ...knownProblem(
        `cleanup.policy of ${topic} is ${info.cleanupPolicy.value}, not compact: ` +
          'a registry refuses to start, and schemas expire',
        topic,
      ),
      instead: kdr('recover', 'schema-registry'),
      shape: 'policy',
    }

  const name = formatPartition(row)
  if (row.leader < 0) return knownProblem(`${name} has no leader`, name)
  const minIsr = getEffectiveMinIsr(table, row)
  if (!minIsr.known) return unreadableProblem(`min.insync.replicas of ${topic} could not be read: ${minIsr.why}`, name)
  if (row.isr.length < minIsr.value)
    return knownProblem(`the ISR of ${name} is [${row.isr.join(',')}], below min.insync.replicas ${minIsr.value}`, name)
  return null
}

/**
 * Checks that the registry's group has a coordinator. A registry that does not join its group within 60 s of its start
 * exits (kafkastore.init.timeout.ms).
 */
const checkGroupCoordinator = (now: Survey, group: string): RegistryDependencyProblem | null => {
  if (!now.partitions.known)
    return unreadableProblem(`the partitions could not be read: ${now.partitions.why}`, OFFSETS_TOPIC)

  const rows = [...now.partitions.value.rowsOf(OFFSETS_TOPIC)]
  // Kafka creates this topic when a client looks for its first group.
  if (rows.length === 0) return null

  const row = rows.find(({ partition }) => partition === computeCoordinatorPartition(group, rows.length))
  if (row === undefined)
    return unreadableProblem(`the partition of ${OFFSETS_TOPIC} for group ${group} could not be read`, OFFSETS_TOPIC)

  const name = formatPartition(row)
  return row.leader < 0
    ? knownProblem(`${name}, which stores group ${group}, has no leader: no instance could join the group`, name)
    : null
}

/**
 * Returns the first missing dependency, or null if none is missing. The rules are those of KafkaStore and
 * KafkaGroupLeaderElector in Confluent's registry 7.5.
 */
export const findDependencyProblem = (now: Survey): RegistryDependencyProblem | null => {
  const view = getRegistryView(now)
  if (view === null) return unreadableProblem('the registry could not be read')
  // A standalone registry is another product, such as Apicurio, whose schemas are in no topic that kdr knows.
  if (view.standalone === true) return null
  return checkSchemasTopic(now, view.topic) ?? checkGroupCoordinator(now, view.group)
}

/**
 * Returns the first missing dependency, but null if the partitions are merely unreadable while a broker answers.
 * Without a quorum kdr cannot read the partitions, although the brokers may still serve them.
 */
export const findProvenDependencyProblem = (now: Survey): RegistryDependencyProblem | null => {
  const problem = findDependencyProblem(now)
  return problem?.lacksData === true && doesBrokerAnswer(now) ? null : problem
}

/** Whether the registry's topic must be created again. */
export const needsNewSchemasTopic = (now: Survey): boolean => {
  const shape = findDependencyProblem(now)?.shape
  return shape === 'missing' || shape === 'partitions'
}

/**
 * Lists the URLs that several instances were seen to advertise. The group then elects no leader (SchemaRegistryCoordinator,
 * DUPLICATE_URLS).
 */
export const listDuplicateUrls = (now: Survey): readonly string[] => {
  const view = getRegistryView(now)
  const joined = view?.identities.known === true ? view.identities.value.map(({ url }) => url) : []
  if (!hasFacts(now, 'members')) return unique(listDuplicates(joined))
  const configured = compact(listNodesWithRole(now, 'schema-registry').map(getConfiguredUrl))
  return unique([joined, configured].flatMap(listDuplicates))
}

const listDuplicates = (urls: readonly string[]): readonly string[] =>
  urls.filter((url, at) => urls.indexOf(url) !== at)

/**
 * Returns the URL that an instance will advertise by its configuration, so that a duplicate is found even if only one
 * of the instances is in the group. Returns null if the configuration names no host: it then uses the machine's name.
 */
const getConfiguredUrl = ({ configured }: ClusterNode): string | null => {
  const settings: NodeSettings = configured?.known === true ? configured.value : {}
  const host = settings['host.name']
  const listeners = (settings['listeners'] ?? 'http://0.0.0.0:8081')
    .split(',')
    .map((each) => /^\s*(\w+):\/\/.*:(\d+)\s*$/.exec(each))
  const [, scheme, port] = listeners.find((each) => each !== null) ?? []
  return host === undefined || scheme === undefined || port === undefined
    ? null
    : `${scheme.toLowerCase()}://${host}:${port}`
}

/** Returns why writes fail, as the registry's group reports it. The value is null if there is a leader that answers. */
export const findRegistryLeaderProblem = (view: RegistryView): Known<string | null> => {
  if (!view.leader.known) return view.leader
  const { value: leader, by } = view.leader
  if (leader === null) return known(`group ${view.group} has no leader`, by)
  if (!leader.answers.known) return unknown('kdr cannot tell whether the leader answers', by)
  return known(leader.answers.value ? null : `the leader ${leader.url} does not answer`, by)
}

const isStillStarting = (now: Survey, { startedAt }: ClusterNode): boolean =>
  startedAt.known && startedAt.value !== null && now.takenAt - startedAt.value < REGISTRY_STARTUP_MS

const HANGS = 'accepts connections, but answers nothing'

export const describeStaleness = ({ topic }: RegistryView, behindPeers: readonly string[]): string =>
  `lacks ${joinTruncated(behindPeers, 3)}, which ${topic} and another instance have`

/** Says how an instance that answers disagrees with its topic, its peers or its group, or returns null. */
const describeDrift = (
  view: RegistryView,
  { behindPeers, hasOldMode, isOutsideGroup }: RegistryInstance,
): string | null => {
  const { topic, group } = view
  if (behindPeers) return describeStaleness(view, behindPeers)
  if (hasOldMode) return `no longer follows ${topic}, and has missed the mode READWRITE`
  return isOutsideGroup ? `is no member of group ${group}` : null
}

/** Describes the instances that differ from the topic in a way that only a write test can judge, or returns null. */
export const describeDifferingLists = (now: Survey): string | null => {
  const differences = (getRegistryView(now)?.instances ?? []).flatMap(({ member, url, missed, behindPeers }) =>
    missed && !behindPeers ? `${member ?? url} does not show ${joinTruncated(missed, 3)}` : [],
  )
  if (differences.length === 0) return null
  return `${differences.join('; ')}. ${explainDifferingLists(now.writeTest?.registry?.result === 'passed')}`
}

export const explainDifferingLists = (hasPassedWriteTest: boolean): string =>
  hasPassedWriteTest
    ? "A test write was read back, so the registry may only hide that from kdr's login"
    : 'Only a test write shows whether the registry still follows its topic'

/** Finds instances that are set up as parts of different registries. No restart repairs that. */
export const findRegistryMixUp = (now: Survey): { readonly because: string; readonly advice: string } | null => {
  const view = getRegistryView(now)
  if (view === null) return null
  const advice = `give all instances of a registry the same ${getRegistrySettingNames(now).topicAndGroup}, which no other registry may use. Then restart those that you have changed`
  if (view.leader.known && view.leader.value?.isForeign)
    return {
      because: `${view.leader.value.url} leads group ${view.group}, but has other schemas than ${view.topic}: new schemas may go to another registry`,
      advice: `if that instance belongs to this registry, restart it. Otherwise ${advice}`,
    }

  // The settings of an instance that is down may be incomplete, and must not keep kdr from starting it.
  const serving = view.instances.filter(({ reads }) => isKnownTrue(reads))
  const settings = listKnownValues(compact(serving.map(({ member }) => findNodeByName(now, member ?? '')?.configured)))
  const [topics = [], groups = []] = [
    settings.map((each) => each['kafkastore.topic'] ?? DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic),
    settings.map((each) => each['schema.registry.group.id'] ?? DEFAULT_REGISTRY_TOPIC_AND_GROUP.group),
  ].map(unique)
  if (topics.length > 1 && groups.length === 1)
    return { because: `the instances share a leader, but use different topics: ${topics.join(', ')}`, advice }
  return groups.length > 1 && view.instances.some(({ isOutsideGroup }) => isOutsideGroup)
    ? { because: `the instances are in different groups, each with its own leader: ${groups.join(', ')}`, advice }
    : null
}

/** Whether the instance is known under the URL that a member of the group advertises. */
const isReachedAt = (now: Survey, { url, member }: RegistryInstance, advertised: string): boolean =>
  [urlToHostPort(url), ...(findNodeByName(now, member ?? '')?.addresses ?? [])].some((address) =>
    isSameAddress(address, urlToHostPort(advertised)),
  )

/** Names the instance that advertises a URL under which kdr knows none, as far as kdr can tell. */
const nameAdvertiser = (now: Survey, { instances }: RegistryView, advertised: readonly string[], url: string) => {
  const unmatched = instances.filter((instance) => !advertised.some((each) => isReachedAt(now, instance, each)))
  const configured = unmatched.filter(({ member }) => {
    const node = findNodeByName(now, member ?? '')
    return node !== undefined && getConfiguredUrl(node) === url
  })
  return compact((configured.length > 0 ? configured : unmatched).map(({ member }) => member)).join(' or ')
}

interface LeaderObstacle {
  readonly because: string
  readonly advice: string
  /** False if the other instances may reach an address that kdr cannot reach. */
  readonly isProven: boolean
}

/**
 * Finds a setting that leaves the registry without a usable leader, however often its instances restart. Every instance
 * must answer and be in the group: otherwise the missing one may be the leader, or the only one that may lead.
 */
export const findLeaderObstacle = (now: Survey): LeaderObstacle | null => {
  const view = getRegistryView(now)
  if (view === null || !view.leader.known || !view.identities.known) return null
  const [{ instances }, leader, identities] = [view, view.leader.value, view.identities.value]
  const nodes = unique(compact(instances.map(({ member }) => member)))
  if (identities.length === 0 || identities.length < nodes.length) return null
  if (!instances.every(({ reads }) => isKnownTrue(reads))) return null

  if (leader === null) {
    if (identities.some(({ eligible }) => eligible)) return null
    const setting = getRegistrySettingNames(now).eligibility
    return {
      because: `no instance may lead, because all have ${setting}=false: reads work, writes fail`,
      advice: `set ${setting}=true on one instance, and restart it. If another instance is meant to lead, start that one`,
      isProven: true,
    }
  }

  // In a larger group, the leader may be an instance that kdr does not know, or one that has just died.
  if (isKnownTrue(leader.answers) || identities.length > nodes.length) return null
  if (instances.some((instance) => isReachedAt(now, instance, leader.url))) return null
  const name =
    nameAdvertiser(
      now,
      view,
      identities.map(({ url }) => url),
      leader.url,
    ) || 'the leader'
  const andPort = view.flavour === 'karapace' ? 'check its advertised_port, ' : ''
  const problem = leader.answers.known ? 'nothing answers there' : 'kdr cannot reach that address'
  return {
    because: `${name} runs and leads, but advertises ${leader.url}, and ${problem}. The other instances send their writes to that address`,
    advice: `set ${getRegistrySettingNames(now).host} of ${name} to a name that the other instances and kdr can reach, ${andPort}and restart it`,
    isProven: leader.answers.known || now.writeTest?.registry?.isLeaderUnreached === true,
  }
}

export interface RegistryRestartNeed {
  readonly instance: RegistryInstance
  readonly member: ClusterNode
  /** The instance serves, but lacks schemas that its topic has. */
  readonly isBehind?: boolean
  readonly because: string
}

/** Returns why this instance needs a restart. Returns null if kdr sees no need, or the platform will start it. */
const findRestartNeed = (now: Survey, view: RegistryView, instance: RegistryInstance): RegistryRestartNeed | null => {
  const node = instance.member === null ? undefined : findNodeByName(now, instance.member)
  if (node === undefined || !node.state.known || node.state.value === 'pending') return null
  if (node.state.value === 'stopped' && node.restartPolicy === 'always') return null
  if (node.state.value !== 'running') return { instance, member: node, because: `the instance is ${node.state.value}` }
  const fault = instance.hangs ? HANGS : describeDrift(view, instance)
  if (fault !== null) return { instance, member: node, because: `the instance ${fault}` }
  if (isKnownFalse(instance.reads))
    return isStillStarting(now, node)
      ? null
      : { instance, member: node, because: 'the instance runs but does not answer' }
  const problem = findRegistryLeaderProblem(view)
  return problem.known && problem.value !== null && isKnownTrue(instance.reads) && findLeaderObstacle(now) === null
    ? { instance, member: node, because: problem.value }
    : null
}

/** Returns the unread fact without which kdr cannot say that this node needs no restart, or null if there is none. */
export const findRestartDoubt = (now: Survey, name: string): string | null => {
  if (!hasFacts(now, 'members', 'registry')) return explainUnread(now, 'members', 'registry').unknown
  const [node, view] = [findNodeByName(now, name), now.registry.value]
  if (node === undefined || view === null) return null
  if (!node.state.known) return node.state.why
  const instance = view.instances.find(({ member }) => member === name)
  if (instance === undefined || node.state.value !== 'running') return null
  if (!instance.reads.known) return instance.reads.why
  const problem = findRegistryLeaderProblem(view)
  return !problem.known && view.instances.every(({ reads }) => isKnownTrue(reads)) ? problem.why : null
}

/**
 * Lists the instances that need a restart now. Those that serve nothing come first, while the others still serve reads.
 */
export const listRegistryRestarts = (now: Survey): readonly RegistryRestartNeed[] => {
  const view = getRegistryView(now)
  if (view === null) return []
  const needs = view.instances.flatMap((instance) => findRestartNeed(now, view, instance) ?? [])
  const down = needs.filter(({ instance }) => !isKnownTrue(instance.reads))
  // While some instance is down, restart only those that are down. Their return may give the registry a leader again.
  return down.length > 0 || view.instances.some(({ reads }) => !isKnownTrue(reads)) ? down : needs
}

/** Whether an unfinished import has left the registry in mode IMPORT, in which no client can register a schema. */
export const isLeftInImportMode = (view: RegistryView): boolean =>
  view.instances.some(({ mode }) => isKnownAs(mode, 'IMPORT'))

/** Whether the instance may still have its memory: it answers, hangs, or kdr cannot tell. */
export const mayInstanceRun = ({ reads, hangs }: RegistryInstance): boolean => hangs === true || !isKnownFalse(reads)

export const nameInstances = (instances: readonly RegistryInstance[]): readonly string[] =>
  instances.map(({ member, url }) => member ?? url)

export const listAnsweringUrls = (now: Survey): readonly string[] =>
  (getRegistryView(now)?.instances ?? []).filter(({ reads }) => isKnownTrue(reads)).map(({ url }) => url)

/** Lists the instances, beginning with the leader. */
export const listLeaderFirst = (now: Survey): readonly RegistryInstance[] => {
  const view = getRegistryView(now)
  const leader = view?.leader.known ? view.leader.value?.url : undefined
  const leads = (instance: RegistryInstance) => leader !== undefined && isReachedAt(now, instance, leader)
  return (view?.instances ?? []).toSorted((a, b) => Number(leads(b)) - Number(leads(a)))
}

/** Keys of `expected` that `actual` lacks, or has with another text. */
export const subtractSchemas = (expected: readonly SchemaKey[], actual: readonly SchemaKey[]): readonly SchemaKey[] => {
  const present = Map.groupBy(actual, toSchemaIdentity)
  const isSameText = (a: SchemaKey, b: SchemaKey) => !('digest' in a && 'digest' in b) || a.digest === b.digest
  return expected.filter((key) => present.get(toSchemaIdentity(key))?.some((other) => isSameText(key, other)) !== true)
}

const undelete = (keys: readonly SchemaKey[]) => keys.map((key) => ({ ...key, deleted: false }))

/** Lists, once each, the versions of `keys` that `others` lack. A soft deletion makes no difference. */
export const listSchemasNotIn = (keys: readonly SchemaKey[], others: readonly SchemaKey[]): readonly SchemaKey[] => [
  ...new Map(subtractSchemas(undelete(keys), undelete(others)).map((key) => [toSchemaIdentity(key), key])).values(),
]

/**
 * Lists the versions of `earlier` that the topic lacks without a record of their deletion. Empty if it was not read.
 */
export const listLostSchemas = ({ stored }: RegistryView, earlier: readonly SchemaKey[]): readonly SchemaKey[] => {
  if (!stored.known) return []
  const removed = new Set(stored.value.removed)
  return listSchemasNotIn(earlier, stored.value.keys).filter((key) => !removed.has(toVersionKey(key)))
}

/** Lists the schemas of `inMemory` that the topic has lost, and that the manifest lacks too. */
export const listUnsavedSchemas = (
  view: RegistryView,
  inMemory: readonly SchemaKey[],
  manifest: readonly SchemaKey[],
): readonly SchemaKey[] => subtractSchemas(listLostSchemas(view, inMemory), undelete(manifest))

/**
 * Lists the schemas of a backup that the registry has lost. If the registry has another schema under the same id, that
 * counts as a loss only against the newest backup. Against an older one, the operator may have chosen it.
 */
export const listLostSince = (now: Survey, saved: readonly SchemaKey[], isNewest: boolean): readonly SchemaKey[] => {
  const view = getRegistryView(now)
  if (view?.stored.known !== true) return []
  const ids = new Set(view.stored.value.keys.map(toIdKey))
  return listLostSchemas(view, saved).filter((key) => isNewest || !ids.has(toIdKey(key)))
}

/** Lists the schemas that kdr sees only in the memory of an instance, and that its next restart would lose. */
export const listMemoryOnlySchemas = (view: RegistryView | null): readonly string[] =>
  unique(
    view === null
      ? []
      : listKnownValues(view.instances.map(({ held }) => held))
          .flatMap((held) => listLostSchemas(view, held))
          .map(describeSchemaVersion),
  )

/** Describes the ids that the registry has for several schemas, or returns null if kdr has seen none. */
export const describeRepeatedIds = ({ stored, topic }: RegistryView): string | null => {
  const repeated = stored.known ? (stored.value.repeatedIds ?? []) : []
  const described = repeated.map(
    ({ id, versions, served }) => `id ${id} (${joinTruncated(versions, 3)}; it serves ${served})`,
  )
  return repeated.length === 0
    ? null
    : `Karapace has different schemas under one id in ${topic}, so records of all but one decode wrongly: ${joinTruncated(described, 3)}`
}

/** A starting instance writes to its topic within this time (kafkastore.init.timeout.ms). */
const FIRST_WRITE_MS = minutes(1)

/** Returns a sign that the topic may lack schemas which this node has in its unreadable memory, or null. */
export const findSignOfTopicLoss = (now: Survey, name: string): string | null => {
  const view = getRegistryView(now)
  if (view === null) return null
  if (findDependencyProblem(now)?.shape === 'missing') return `${view.topic} was deleted`
  // The guard for the memory refuses while the topic is unread.
  if (!view.stored.known) return null
  const { keys, firstWrittenAt = 0 } = view.stored.value
  if (keys.length === 0) return `${view.topic} was found empty`
  if (listMemoryOnlySchemas(view).length > 0) return `${view.topic} has lost schemas that another instance has`
  const startedAt = findNodeByName(now, name)?.startedAt
  const isNewer = startedAt?.known && startedAt.value !== null && firstWrittenAt > startedAt.value + FIRST_WRITE_MS
  return isNewer ? `${view.topic} was created again after the start of ${name}` : null
}

/** Whether an instance still serves schemas that its topic is not known to have. */
export const mayHoldLastSchemas = (now: Survey): boolean => {
  const view = getRegistryView(now)
  if (view === null || view.standalone) return false
  if (view.stored.known && !view.isUncompared) return listMemoryOnlySchemas(view).length > 0
  return view.instances.some(({ reads, empty }) => isKnownTrue(reads) && !empty)
}

/** Whether a test write is harmless. On a topic that is gone, it could make a broker create one of the wrong shape. */
export const mayTestRegistry = (now: Survey): boolean => findDependencyProblem(now) === null && !mayHoldLastSchemas(now)

export const adviseExportFirst = (): Message =>
  advise`first run ${kdr('schemas', 'export', 'FILE')}, because the running Schema Registry may have schemas only in its memory`

/**
 * Updates the manifest with the versions that were soft-deleted after it was written, so that they do not count as
 * lost.
 */
export const applySoftDeletes = (
  manifest: readonly SchemaKey[],
  stored: readonly SchemaKey[],
): readonly SchemaKey[] => {
  const deleted = new Set(stored.filter((key) => key.deleted).map(toSchemaIdentity))
  return manifest.map((key) =>
    deleted.has(toSchemaIdentity({ ...key, deleted: true })) ? { ...key, deleted: true } : key,
  )
}

/**
 * Lists the schemas in the registry's topic that the manifest does not have. A version that the manifest has as
 * soft-deleted is also accepted as not deleted, because a restore first imports it and deletes it afterwards.
 */
export const listUnexpectedSchemas = (
  manifest: readonly SchemaKey[],
  stored: readonly SchemaKey[],
): readonly SchemaKey[] =>
  subtractSchemas(stored, [...manifest, ...manifest.map((key) => ({ ...key, deleted: false }))])

// The rest of this file decides whether the Schema Registry fails. The diagnosis and the registry's recovery both use
// it.

const listInstancesDown = (survey: Survey, view: RegistryView): readonly string[] =>
  view.instances.flatMap(({ url, member: node, reads, hangs }) => {
    const state = node === null ? undefined : findNodeByName(survey, node)?.state
    if (state?.known === true && state.value !== 'running') return [`${node} is ${state.value}`]
    return isKnownFalse(reads) ? [`${node ?? url} ${hangs ? HANGS : 'does not answer'}`] : []
  })

/**
 * The advice for a registry other than Confluent's or Karapace. kdr does not know where such a registry stores its
 * schemas, or which instance may write.
 */
export const OTHER_REGISTRY_ADVICE =
  'this is not the Schema Registry of Confluent: once Kafka is healthy, restart it like your applications'

/** Kafka waits for a member that does not join again until the rebalance times out, by default after 5 min. */
const REBALANCE_ADVICE =
  'writes fail until the rebalance ends, which can take 5 min after two instances have advertised the same URL. ' +
  'Check that each instance has its own URL, restart none, and try again then'

/**
 * Diagnoses whether reads or writes fail. HTTP 200 proves neither a leader nor working writes, so kdr also asks the
 * group that elects the leader.
 */
const diagnoseInstances = (survey: Survey): RuleResult => {
  const verdict = 'schema-registry'
  if (!survey.registry.known) return ruleUnknown(`the schema registry: ${survey.registry.why}`)
  const { value: view, by } = survey.registry
  if (view === null) return ruleExcluded(verdict, 'no schema registry is expected', by)

  const down = listInstancesDown(survey, view)
  if (down.length > 0)
    return {
      ...ruleMatches(verdict, joinTruncated(down), by),
      ...(view.standalone === true ? { advice: OTHER_REGISTRY_ADVICE } : {}),
    }

  const duplicates = listDuplicateUrls(survey)
  if (duplicates.length > 0)
    return ruleMatches(
      verdict,
      `more than one instance advertises ${joinTruncated(duplicates)}: they cannot elect a leader, so writes fail`,
      by,
    )

  const [problem, obstacle] = [findRegistryLeaderProblem(view), findLeaderObstacle(survey)]
  const drifts = view.instances.flatMap((each) => {
    const drift = describeDrift(view, each)
    return drift === null ? [] : [`${each.member ?? each.url} ${drift}`]
  })
  const failedWrite = survey.writeTest?.registry?.result === 'failed' && survey.writeTest.registry.detail
  const faults = compact([...drifts, failedWrite])
  // A restart heals these faults, although kdr cannot reach the leader.
  if (obstacle?.isProven === false && faults.length > 0) return ruleMatches(verdict, faults.join('; '), by)
  if (obstacle !== null)
    return {
      ...(obstacle.isProven
        ? ruleMatches(verdict, obstacle.because, view.leader.by)
        : ruleUnknown(`whether the schema registry takes writes: ${obstacle.because}`)),
      advice: obstacle.advice,
    }
  if (problem.known && problem.value !== null)
    return ruleMatches(verdict, `${problem.value}: reads still work from memory, writes fail`, view.leader.by)

  const unreadable = view.instances.filter(({ reads }) => !reads.known).map(({ url }) => url)
  if (unreadable.length > 0) return ruleUnknown(`whether ${joinTruncated(unreadable)} answers`)
  if (!problem.known && view.isRebalancing)
    return failedWrite
      ? { ...ruleMatches(verdict, `${failedWrite}; ${problem.why}`, by), advice: REBALANCE_ADVICE }
      : ruleInDoubt(`whether the schema registry has a leader: ${problem.why}`, REBALANCE_ADVICE)
  if (!problem.known) return ruleUnknown(`whether the schema registry has a leader: ${problem.why}`)

  const importing = view.instances.filter(({ mode }) => isKnownAs(mode, 'IMPORT')).map(({ url }) => url)
  if (importing.length > 0)
    return ruleMatches(
      verdict,
      `${joinTruncated(importing)} is in mode IMPORT, which an interrupted import leaves: ` +
        'clients cannot register schemas',
      by,
    )

  const dependency = findDependencyProblem(survey)
  if (dependency !== null && !dependency.lacksData)
    return {
      ...ruleMatches(verdict, dependency.because, by),
      ...(dependency.shape !== 'policy' && {
        advice: dependency.instead ?? 'repair Kafka first, and leave the registry running',
      }),
    }

  if (faults.length > 0) return ruleMatches(verdict, faults.join('; '), by)

  const repeatedIds = describeRepeatedIds(view)
  if (repeatedIds !== null) return ruleMatches(verdict, repeatedIds, view.stored.by)

  const hasNoSchemas = view.instances.length > 0 && view.instances.every(({ empty }) => empty === true)
  const differingLists = survey.writeTest?.registry?.result === 'passed' ? null : describeDifferingLists(survey)
  const answering = plural(view.instances.length, 'instance answers', 'instances answer')
  return {
    ...ruleExcluded(verdict, `${answering}, and there is a leader`, by),
    stillUnknown: compact([
      differingLists && `whether the schema registry follows ${view.topic}: ${differingLists}`,
      hasNoSchemas
        ? advise`whether schemas were lost: the schema registry has none. An export from before shows it:
            ${kdr('recover', 'schema-registry', '--schemas', 'FILE')}`
        : view.isUncompared && `whether ${view.topic} has every schema that the registry serves`,
    ]),
  }
}

/**
 * Diagnoses the registry. Schemas that exist only in memory come first, because a restart would lose them. The restore of
 * other lost schemas needs a decision, so it waits for the repair of the instances, which needs none.
 */
export const diagnoseRegistry = (survey: Survey, { lostSchemas }: DiagnosisContext = {}): RuleResult => {
  const view = getRegistryView(survey)
  const dependency = findProvenDependencyProblem(survey)
  if (view === null || (dependency !== null && dependency.shape === undefined)) return diagnoseInstances(survey)
  const mixUp = findRegistryMixUp(survey)
  if (mixUp !== null) return { ...ruleMatches('schema-registry', mixUp.because, view.leader.by), advice: mixUp.advice }

  const describe = (names: readonly string[], holder: string) =>
    `${view.topic} has lost ${plural(names.length, 'schema')} that ${holder}: ${joinTruncated(names, 3)}`
  const inMemory = listMemoryOnlySchemas(view)
  if (inMemory.length > 0)
    return {
      ...ruleMatches('schema-registry', describe(inMemory, 'the registry has only in its memory'), view.stored.by),
      advice: adviseExportAndRestore(),
    }
  if (lostSchemas === undefined || lostSchemas.versions.length === 0)
    // No instance can start on several partitions, so that comes before the instances that are down.
    return dependency?.shape === 'partitions'
      ? {
          ...ruleMatches('schema-registry', dependency.because, survey.partitions.by),
          advice: adviseExportAndRestore(),
        }
      : diagnoseInstances(survey)

  const { backup, versions } = lostSchemas
  const because = `${describeUndecodableTopics(lostSchemas)}${describe(versions.map(describeSchemaVersion), `${backup} has`)}`
  const loss = ruleMatches('schema-registry', because, view.stored.by)
  const instances = diagnoseInstances(survey)
  // Without the saved schemas, the recovery can neither create the topic nor finish an import.
  const needsSchemas = needsNewSchemasTopic(survey) || isLeftInImportMode(view)
  if (instances.holds === true && !needsSchemas)
    return {
      ...instances,
      because: advise`${instances.because}; ${because}`,
      evidence: [...instances.evidence, ...loss.evidence],
    }
  return {
    ...loss,
    advice: advise`${kdrNext('recover', 'schema-registry', '--backup', lostSchemas.backup)} restores them; do that before new schemas take their ids`,
  }
}

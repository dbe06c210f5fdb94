// Judges the settings and quotas that can refuse clients (src/model/client-limits.ts). Each becomes one of two findings:
//
// - `refusing-setting` fails the cluster. The value refuses default clients, or a broker keeps logging refusals, and
//   nothing shows that the clients of this cluster work all the same.
// - `tight-limit` is a note, because the clients may be set up for the value.
//
// A usual choice, such as a compacted topic, is no finding until a broker logs refusals.
import { compact, groupBy, joinTruncated, unique } from '../../collections.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { isManagedService } from '../../model/capabilities.ts'
import {
  BATCH_BYTES,
  BROKER_KEY_BY_TOPIC_KEY,
  type BrokerSetting,
  type ClientLimit,
  findViolatedLimit,
  type LoggedRefusal,
  MIN_CONNECTIONS,
  MIN_QUOTAS,
  PER_ADDRESS_LIMIT_KEY,
  PER_ADDRESS_OVERRIDES_KEY,
  REFUSED_BATCH,
  SMALLEST_USUAL_BATCH_BYTES,
  TOPIC_BATCH_LIMITS,
  WRITE_REFUSALS,
} from '../../model/client-limits.ts'
import { type ClientView, COORDINATOR_TOPIC_BY_EXCUSE, COORDINATOR_TOPICS } from '../../model/client-view.ts'
import { computeCoordinatorPartition, OFFSETS_TOPIC } from '../../model/contents.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { isDenied, valueForDisplay } from '../../model/known.ts'
import type { PartitionMapKey, TopicInfo } from '../../model/partitions.ts'
import { buildQuotaArgs, describeQuota, splitQuotas } from '../../model/quotas.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import { KIB, minutes } from '../../units.ts'
import { adviseOnLimit, listNodeLimits } from '../brokers/node-limits.ts'
import { isBrokerUp } from '../brokers/status.ts'

interface LimitFinding {
  readonly kind: 'refusing-setting' | 'tight-limit'
  /** The setting that the finding is about. */
  readonly key: string
  readonly names: readonly string[]
  readonly text: string
  readonly advice: Message
  readonly command: Message | null
}

interface LimitFacts extends Pick<ClientView, 'groups' | 'limits'> {
  readonly survey: Survey
  readonly commands: Pick<PlatformCommands, 'kafka'>
}

/** After a broker's start, the members from before stay in their groups until their sessions expire. */
const OLD_SESSIONS_MS = minutes(1)
/** Kafka's value for "no limit" of a timestamp is the largest 64-bit number. */
const NO_TIME_LIMIT_MS = Number.MAX_SAFE_INTEGER

/** The header of a batch takes 61 bytes, which leaves hardly any room for a record. */
const NO_ROOM_BATCH_BYTES = 128

const RESTART_NOTE = 'A change in the file of a broker needs its restart:'

/** kdr cannot always tell its own write block from another limit of 0, so it prints no command for any of them. */
const WRITE_BLOCK_ADVICE =
  'If a failover has closed this cluster, leave the limit: without it, both clusters take writes. ' +
  'Raise it only if no failover has set it.'

/** These records are wrong, and the setting that refuses them protects the others. So no command changes it. */
const PRODUCER_ADVICE = {
  'no-key':
    'The producer is wrong: a compacted topic needs a key in every record. ' +
    'Leave the compaction on, or the retention deletes the old records.',
  timestamp:
    'Correct the timestamps of the producer, or its clock. Keep the limit unless they are right: ' +
    'the retention deletes records by their timestamps.',
} as const

const toKind = (isRefusing: boolean): LimitFinding['kind'] => (isRefusing ? 'refusing-setting' : 'tight-limit')

const pickWorst = (findings: readonly LimitFinding[]): readonly LimitFinding[] =>
  compact([findings.find(({ kind }) => kind === 'refusing-setting') ?? findings[0]])

const adviseRestartOf = (broker: number): Message => kdr('recover', 'single-broker', '--broker', broker)

const listBrokerIds = ({ brokers }: Survey): readonly number[] => valueForDisplay(brokers, []).map(({ id }) => id)

/** The brokers of a cluster may differ in a setting, so only what these brokers lead says anything about theirs. */
const isLedBy = ({ partitions }: Survey, at: PartitionMapKey, brokers: readonly number[]): boolean =>
  partitions.known && brokers.includes(partitions.value.find(at)?.leader ?? -1)

const isWrittenOn = ({ survey, limits }: LimitFacts, topic: string, brokers: readonly number[]): boolean =>
  limits.written.some((at) => at.topic === topic && isLedBy(survey, at, brokers))

/** Whether these brokers coordinate a group with members that have joined or committed since their start. */
const doGroupsWork = (facts: LimitFacts, brokers: readonly number[], partitionCount: number): boolean => {
  const { survey, groups } = facts
  const hasRunLong = (broker: number): boolean => {
    const startedAt = findBrokerNode(survey, broker)?.startedAt
    return survey.takenAt - ((startedAt && valueForDisplay(startedAt, 0)) ?? 0) > OLD_SESSIONS_MS
  }
  const isCoordinated = (group: string) =>
    isLedBy(survey, { topic: OFFSETS_TOPIC, partition: computeCoordinatorPartition(group, partitionCount) }, brokers)
  const hasStableGroup =
    groups.known && groups.value.groups.some(({ group, state }) => state === 'Stable' && isCoordinated(group))
  return hasStableGroup && (brokers.some(hasRunLong) || isWrittenOn(facts, OFFSETS_TOPIC, brokers))
}

const isExcused = (facts: LimitFacts, { key, excuse, locksOut }: ClientLimit, brokers: readonly number[]): boolean => {
  // A managed service may show fewer brokers than it has, and places the replicas by its own rules.
  if (key === 'default.replication.factor' && isManagedService(facts.survey)) return true
  if (excuse === 'assumed' || excuse === 'nothing') return excuse === 'assumed'
  // Groups that kdr has not read may well work, unless this very limit can have kept kdr from reading them.
  if (excuse === 'groups' && !facts.groups.known && (!locksOut || isDenied(facts.groups))) return true
  const { partitions } = facts.survey
  if (!partitions.known) return false
  const topic = COORDINATOR_TOPIC_BY_EXCUSE[excuse]
  const rows = [...partitions.value.rowsOf(topic)]
  // Kafka creates the topic at the first attempt of a client, even if it then refuses that client.
  if (!locksOut && rows.length === 0) return true
  return excuse === 'groups' ? doGroupsWork(facts, brokers, rows.length) : isWrittenOn(facts, topic, brokers)
}

/** Adds to what the brokers have answered the limits of their listeners, and those of a broker that has not answered. */
const listBrokerLimitSettings = ({ survey, limits: { brokerSettings } }: LimitFacts): readonly BrokerSetting[] => {
  const isNew = ({ broker, key }: BrokerSetting) => !brokerSettings.some((it) => it.broker === broker && it.key === key)
  // The diagnosis of the servers names the limits of a broker that is not up.
  const serving = listBrokerIds(survey).filter((id) => isBrokerUp(survey, id))
  return [...brokerSettings, ...serving.flatMap((id) => listNodeLimits(survey, id).filter(isNew))]
}

const judgeBrokerLimits = (facts: LimitFacts): readonly LimitFinding[] => {
  const settings = listBrokerLimitSettings(facts)
  const brokerCount = valueForDisplay(facts.survey.brokers, null)?.length
  // With overrides, a low limit for all other addresses is an allow list.
  const hasAllowList = settings.some(({ key, value }) => key === PER_ADDRESS_OVERRIDES_KEY && value !== '')
  const violations = settings.flatMap((setting) => {
    const limit = findViolatedLimit(setting, brokerCount)
    return limit === undefined || (hasAllowList && limit.key === PER_ADDRESS_LIMIT_KEY) ? [] : [{ ...setting, limit }]
  })
  return [...groupBy(violations, ({ key, value }) => `${key}=${value}`).values()].flatMap((same) => {
    const brokers = same.map(({ broker }) => broker)
    return same.slice(0, 1).map(({ broker, key, value, limit }) => {
      const isRefusing = !isExcused(facts, limit, brokers)
      return {
        kind: toKind(isRefusing),
        key,
        names: brokers.map(String),
        text: `${key} is ${value} on ${nameBrokers(brokers)}, so ${limit.effect}`,
        advice: `${isRefusing ? 'Set' : 'Unless that is intended, set'} ${adviseOnLimit(key, value, limit)}. ${RESTART_NOTE}`,
        command: adviseRestartOf(broker),
      }
    })
  })
}

/** Names a setting of topics where it was made. A topic that has the same value as a broker is taken to have it from there. */
const traceTopicSetting = ({ limits }: LimitFacts, topics: readonly string[], key: string, value: string) => {
  const origins = limits.brokerSettings.filter(
    (each) => each.key === BROKER_KEY_BY_TOPIC_KEY[key] && each.value === value,
  )
  const [origin] = origins
  const where = origin ? `on ${nameBrokers(origins.map(({ broker }) => broker))}` : `for ${joinTruncated(topics)}`
  return { key: origin?.key ?? key, setting: `${origin?.key ?? key} is ${value} ${where}`, origin }
}

/** Returns the lowest default among the brokers of a topic's replicas, or null if kdr has not read that of each. */
const findLowestDefault = ({ survey, limits }: LimitFacts, topic: string, key: string): number | null => {
  if (!survey.partitions.known) return null
  const brokers = unique([...survey.partitions.value.rowsOf(topic)].flatMap(({ replicas }) => replicas))
  const values = brokers.map((id) =>
    Number(limits.brokerSettings.find((it) => it.broker === id && it.key === BROKER_KEY_BY_TOPIC_KEY[key])?.value),
  )
  return values.length > 0 && values.every(Number.isFinite) ? Math.min(...values) : null
}

/** Advises on a size that is too small. The topic's own value may go only if that of the brokers is known to be larger. */
const adviseLargerSize = (facts: LimitFacts, topic: string, key: string, value: string) => {
  const { origin } = traceTopicSetting(facts, [topic], key, value)
  if (origin !== undefined)
    return { advice: `correct ${origin.key} of the brokers. ${RESTART_NOTE}`, command: adviseRestartOf(origin.broker) }

  const inherited = findLowestDefault(facts, topic, key)
  if (inherited === null || inherited <= Number(value)) return { advice: `raise ${key} of ${topic}.`, command: null }
  return {
    advice: `raise ${key} of ${topic}. This gives it the value of the brokers, ${inherited}:`,
    command: formatAlterConfigCommand(facts.commands, { type: 'topic', name: topic }, { [key]: null }),
  }
}

const isCoordinatorTopic = (name: string): boolean => COORDINATOR_TOPICS.some(({ topic }) => topic === name)

const refusesOwnBatches = ({ limits }: LimitFacts, { name }: TopicInfo, key: string, bytes: number): boolean => {
  if (isCoordinatorTopic(name) && bytes <= SMALLEST_USUAL_BATCH_BYTES) return true
  // A limit of 0 is a deliberate write block, such as that of a failover.
  if (bytes === 0) return false
  const newest = limits.newestBatchBytes.get(name)
  if (newest !== undefined) return newest > bytes
  // The topic is empty, or kdr may not read it. A limit of its own may have been chosen for small records.
  const isInherited = limits.brokerSettings.some(
    (each) => each.key === BROKER_KEY_BY_TOPIC_KEY[key] && Number(each.value) === bytes,
  )
  return bytes < (isInherited ? SMALLEST_USUAL_BATCH_BYTES : NO_ROOM_BATCH_BYTES)
}

const judgeBatchLimits = (facts: LimitFacts): readonly LimitFinding[] =>
  TOPIC_BATCH_LIMITS.flatMap(({ key, field }) => {
    const tight = (valueForDisplay(facts.survey.partitions, null)?.topics ?? []).flatMap((topic) => {
      const bytes = topic[field] ?? BATCH_BYTES
      return bytes < BATCH_BYTES
        ? [{ name: topic.name, bytes, isRefusing: refusesOwnBatches(facts, topic, key, bytes) }]
        : []
    })
    const first = tight.find(({ isRefusing }) => isRefusing) ?? tight[0]
    if (first === undefined) return []

    const same = tight.filter(({ bytes }) => bytes === first.bytes).map(({ name }) => name)
    const names = unique([first.name, ...same])
    const traced = traceTopicSetting(facts, names, key, String(first.bytes))
    const text = `${traced.setting}, so ${REFUSED_BATCH}`
    const finding = { kind: toKind(first.isRefusing), key: traced.key, names, text }
    if (first.bytes === 0 && !isCoordinatorTopic(first.name))
      return [{ ...finding, advice: WRITE_BLOCK_ADVICE, command: null }]

    const { advice, command } = adviseLargerSize(facts, first.name, key, String(first.bytes))
    const condition = first.isRefusing
      ? `A default producer needs ${BATCH_BYTES} bytes, so`
      : 'Unless that is intended,'
    return [{ ...finding, advice: `${condition} ${advice}`, command }]
  })

/** Whether the setting has a value that can refuse a record. */
const canRefuseRecords = (key: string, value: string): boolean => {
  if (key === 'cleanup.policy') return value.includes('compact')
  return Number(value) < (key === 'segment.index.bytes' ? KIB : NO_TIME_LIMIT_MS)
}

/** Another broker may have answered for the topic, so the default of this broker counts too if the brokers differ. */
const listPossibleValues = ({ limits }: LimitFacts, broker: number, topic: string, key: string): readonly string[] => {
  const defaults = limits.brokerSettings.filter((each) => each.key === BROKER_KEY_BY_TOPIC_KEY[key])
  const differ = unique(defaults.map(({ value }) => value)).length > 1
  return [
    ...limits.topicSettings.filter((each) => each.name === topic && each.key === key),
    ...defaults.filter((each) => differ && each.broker === broker),
  ].map(({ value }) => value)
}

type BrokerRefusal = LoggedRefusal & { readonly broker: number }

const judgeRefusedRecords = (facts: LimitFacts, refusal: Exclude<BrokerRefusal, { kind: 'connection' }>) => {
  const { broker, topic } = refusal
  const { keys, what } = WRITE_REFUSALS[refusal.kind]
  // The tightest limit is the likely one. There is none if the setting has been corrected since.
  const [cause] = keys
    .flatMap((key) => listPossibleValues(facts, broker, topic, key).map((value) => ({ key, value })))
    .filter(({ key, value }) => canRefuseRecords(key, value))
    .sort((a, b) => Number(a.value) - Number(b.value))
  if (cause === undefined) return null

  const { key, setting } = traceTopicSetting(facts, [topic], cause.key, cause.value)
  const isRefusing = !isWrittenOn(facts, topic, [broker])
  const outcome = isRefusing ? 'kdr sees no newer record there' : 'Other records still arrive'
  const text = `broker ${broker} keeps refusing ${what} in ${topic}: ${setting}. ${outcome}`
  const finding = { kind: toKind(isRefusing), key, names: [topic], text }
  if (refusal.kind !== 'index') return { ...finding, advice: PRODUCER_ADVICE[refusal.kind], command: null }
  const { advice, command } = adviseLargerSize(facts, topic, cause.key, cause.value)
  return { ...finding, advice: `To accept them, ${advice}`, command }
}

const judgeRefusedConnections = (facts: LimitFacts, refusal: Extract<BrokerRefusal, { kind: 'connection' }>) => {
  const { broker, address, limit } = refusal
  const own = facts.limits.brokerSettings.filter((each) => each.broker === broker)
  const getValue = (key: string) => own.find((each) => each.key === key)?.value
  const overrides = getValue(PER_ADDRESS_OVERRIDES_KEY)
  const key = overrides ? PER_ADDRESS_OVERRIDES_KEY : PER_ADDRESS_LIMIT_KEY
  if (key === PER_ADDRESS_LIMIT_KEY && Number(getValue(key) ?? limit) > limit) return null

  // A limit of the usual size is there to stop a client that leaks connections, and one of 0 to ban an address.
  // With overrides, the limit of all other addresses is an allow list. Unread settings may have one too.
  const isAllowList = Boolean(overrides) && Number(getValue(PER_ADDRESS_LIMIT_KEY)) === limit
  const mayBeBan = limit === 0 && (Boolean(overrides) || own.length === 0)
  const isRefusing = limit < MIN_CONNECTIONS && !isAllowList && !mayBeBan
  return {
    kind: toKind(isRefusing),
    key,
    names: [String(broker)],
    text: `broker ${broker} keeps refusing connections from ${address}: ${key} allows ${limit}`,
    advice: `Unless a client there leaks connections, raise ${key}. ${RESTART_NOTE}`,
    command: adviseRestartOf(broker),
  }
}

/** Reports one finding for each kind of refusal. */
const judgeLoggedRefusals = (facts: LimitFacts): readonly LimitFinding[] => {
  const refusals = listBrokerIds(facts.survey).flatMap((broker) =>
    (findBrokerNode(facts.survey, broker)?.refusals ?? []).map((refusal): BrokerRefusal => ({ ...refusal, broker })),
  )
  return [...groupBy(refusals, ({ kind }) => kind).values()].flatMap((same) => {
    const findings = compact<LimitFinding>(
      same.map((it) =>
        it.kind === 'connection' ? judgeRefusedConnections(facts, it) : judgeRefusedRecords(facts, it),
      ),
    )
    return pickWorst(findings)
  })
}

/** A tiny quota for one client is there to stop it. So is a tiny default, if other clients have their own quotas. */
const judgeQuotas = ({ limits, commands }: LimitFacts): readonly LimitFinding[] => {
  const quotas = splitQuotas(limits.quotas)
  return Object.entries(MIN_QUOTAS).flatMap(([key, min]) => {
    const same = quotas.filter(({ values }) => key in values)
    const isTiny = ({ values }: (typeof quotas)[number]) => (values[key] ?? min) < min
    const quota = same.find((each) => isTiny(each) && each.entity.every(({ name }) => name === null))
    if (quota === undefined) return []
    // Without this quota, a client may fall under another one.
    const isLowest = same.every(({ values }) => (values[key] ?? 0) >= (quota.values[key] ?? 0))
    return {
      kind: toKind(same.every(isTiny)),
      key,
      names: [],
      text: `the quota ${describeQuota(quota)} is ${quota.values[key]}, so clients without a quota of their own stall`,
      advice: `Unless that is intended, raise the quota${isLowest ? ' or remove it:' : '.'}`,
      command: isLowest ? commands.kafka('kafka-configs', buildQuotaArgs(quota, 'remove')) : null,
    }
  })
}

/** Returns one finding for each setting. Of several, that is the first that fails the cluster. */
export const judgeLimits = (facts: LimitFacts): readonly Omit<LimitFinding, 'key'>[] => {
  const all = [judgeLoggedRefusals, judgeBatchLimits, judgeBrokerLimits, judgeQuotas].flatMap((judge) => judge(facts))
  return [...groupBy(all, ({ key }) => key).values()].flatMap(pickWorst).map(({ key: _, ...finding }) => finding)
}

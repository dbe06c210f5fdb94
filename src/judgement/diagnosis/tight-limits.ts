// Judges the settings and quotas that can refuse clients (src/model/client-limits.ts). Each becomes one of two findings:
//
// - `refusing-setting` fails the cluster. No client can work under the value, or a broker keeps logging refusals for it
//   and no record gets through.
// - `tight-limit` is only noticed, because kdr cannot see whether the clients are set up for the value.
//
// A usual choice, such as a compacted topic, is no finding until a broker logs refusals. Usual quotas share one `quota`.
import { compact, joinTruncated, sumBy, unique } from '../../collections.ts'
import { advise, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import {
  BATCH_BYTES,
  BROKER_KEY_BY_TOPIC_KEY,
  type BrokerSetting,
  findViolatedLimit,
  type LoggedRefusal,
  listTightTopics,
  MIN_QUOTAS,
  PER_ADDRESS_LIMIT_KEY,
  PER_ADDRESS_OVERRIDES_KEY,
  REFUSED_BATCH,
  SMALLEST_BATCH_BYTES,
  WRITE_REFUSALS,
} from '../../model/client-limits.ts'
import { COORDINATOR_TOPICS, type LimitView } from '../../model/client-view.ts'
import type { ClientQuota } from '../../model/contents.ts'
import { escapeControlChars } from '../../model/escaping.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { valueForDisplay } from '../../model/known.ts'
import { PAIR_RECORD_TOPIC } from '../../model/pair/pair.ts'
import { buildQuotaArgs, describeQuota, formatQuotaEntity, splitQuotas } from '../../model/quotas.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import { KIB } from '../../units.ts'
import { adviseOnLimit, adviseWhereToSet, listNodeLimits } from '../brokers/node-limits.ts'
import { isBrokerUp } from '../brokers/status.ts'

interface LimitFinding {
  readonly kind: 'refusing-setting' | 'tight-limit' | 'quota'
  /** The setting that the finding is about. */
  readonly key: string
  readonly names: readonly string[]
  readonly text: string
  readonly advice: Message | null
  readonly command: Message | null
}

interface LimitFacts {
  readonly survey: Survey
  readonly limits: LimitView
  readonly commands: Pick<PlatformCommands, 'kafka'>
  /** Set if the cluster is in a pair whose write block is a size limit of 0. */
  readonly blocksBySize?: boolean
}

const MAX_NAMED_QUOTAS = 3

/** Kafka's value for "no limit" of a timestamp is the largest 64-bit number. */
const NO_TIME_LIMIT_MS = Number.MAX_SAFE_INTEGER

/** kdr cannot always tell its own write block from another limit of 0, so it prints no command for any of them. */
const WRITE_BLOCK_ADVICE =
  'If a failover has closed this cluster, leave the limit: without it, both clusters take writes. ' +
  'Raise it only if no failover has set it.'
const ZERO_LIMIT_ADVICE = 'To Kafka, 0 does not mean "no limit". Raise it, unless a failover has closed this cluster.'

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

const listBrokerIds = ({ brokers }: Survey): readonly number[] => valueForDisplay(brokers, []).map(({ id }) => id)

const noteRunTime = ({ source = 'file' }: Pick<BrokerSetting, 'source'> = {}): string =>
  source === 'file' ? '' : ' (set at run time)'

/** Names a setting with its value and its place, as in "max.connections is 2 on broker 1 (set at run time)". */
const placeSetting = (setting: BrokerSetting, same: readonly BrokerSetting[]): string =>
  `${setting.key} is ${setting.value} on ${nameBrokers(same.map(({ broker }) => broker))}${noteRunTime(setting)}`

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
  return [...Map.groupBy(violations, ({ key, value }) => `${key}=${value}`).values()].flatMap((same) =>
    same.slice(0, 1).map((first) => {
      const { key, value, limit } = first
      const isRefusing = limit.usable !== undefined && Number(value) < limit.usable
      const verb = isRefusing ? 'Set' : 'Unless that is intended, set'
      return {
        kind: toKind(isRefusing),
        key,
        names: same.map(({ broker }) => String(broker)),
        text: `${placeSetting(first, same)}, so ${limit.effect}`,
        advice: advise`${verb} ${adviseOnLimit(key, value, limit)} ${adviseWhereToSet(first)}`,
        command: null,
      }
    }),
  )
}

/** Names a setting of topics where it was made. A topic that has the same value as a broker is taken to have it from there. */
const traceTopicSetting = ({ limits }: LimitFacts, topics: readonly string[], key: string, value: string) => {
  const origins = limits.brokerSettings.filter(
    (each) => each.key === BROKER_KEY_BY_TOPIC_KEY[key] && each.value === value,
  )
  const [origin] = origins
  const setting = origin ? placeSetting(origin, origins) : `${key} is ${value} for ${joinTruncated(topics)}`
  return { key: origin?.key ?? key, setting, origin }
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
    return { advice: advise`raise ${origin.key} of broker ${origin.broker} ${adviseWhereToSet(origin)}`, command: null }

  const inherited = findLowestDefault(facts, topic, key)
  if (inherited === null || inherited <= Number(value)) return { advice: `raise ${key} of ${topic}.`, command: null }
  return {
    advice: `raise ${key} of ${topic}. This gives it the value of the brokers, ${inherited}:`,
    command: formatAlterConfigCommand(facts.commands, { type: 'topic', name: topic }, { [key]: null }),
  }
}

/**
 * Whether this limit may be the write block of a failover. A cluster that was down during the failover may have no
 * record of it, so the configuration of the pair counts then.
 */
const mayBeWriteBlock = ({ survey, limits, blocksBySize }: LimitFacts, name: string, bytes: number): boolean => {
  if (bytes !== 0 || COORDINATOR_TOPICS.some(({ topic }) => topic === name)) return false
  const hasRecord = valueForDisplay(survey.partitions, null)?.topic(PAIR_RECORD_TOPIC) !== undefined
  return hasRecord ? !limits.isActiveSide : blocksBySize === true
}

const judgeBatchLimits = (facts: LimitFacts): readonly LimitFinding[] => {
  const tight = listTightTopics(valueForDisplay(facts.survey.partitions, null)?.topics ?? [])
  const groups = Map.groupBy(tight, ({ name, key, bytes }) => `${key}=${bytes} ${mayBeWriteBlock(facts, name, bytes)}`)
  return [...groups.values()].flatMap((same) =>
    same.slice(0, 1).map(({ name, key, bytes }): LimitFinding => {
      const names = same.map((each) => each.name)
      const traced = traceTopicSetting(facts, names, key, String(bytes))
      const isClosed = bytes < SMALLEST_BATCH_BYTES
      const text = `${traced.setting}, so ${isClosed ? 'every write is refused' : REFUSED_BATCH}`
      const finding = { kind: toKind(isClosed), key: traced.key, names, text, command: null }
      if (traced.origin === undefined && bytes === 0)
        return mayBeWriteBlock(facts, name, bytes)
          ? { ...finding, kind: 'tight-limit', advice: WRITE_BLOCK_ADVICE }
          : { ...finding, advice: ZERO_LIMIT_ADVICE }

      const { advice, command } = adviseLargerSize(facts, name, key, String(bytes))
      const condition = isClosed ? `A default producer needs ${BATCH_BYTES} bytes, so` : 'Unless that is intended,'
      return { ...finding, advice: advise`${condition} ${advice}`, command }
    }),
  )
}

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

/** Whether every partition of the topic that this broker leads is known to have got no record since the refusals began. */
const takesNoRecords = ({ survey, limits }: LimitFacts, topic: string, broker: number): boolean => {
  const led = [...(valueForDisplay(survey.partitions, null)?.rowsOf(topic) ?? [])].filter(
    (row) => row.leader === broker,
  )
  const unwritten = new Set(limits.unwritten.flatMap((at) => (at.topic === topic ? [at.partition] : [])))
  return led.length > 0 && led.every(({ partition }) => unwritten.has(partition))
}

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
  const isSilent = takesNoRecords(facts, topic, broker)
  const outcome = isSilent ? '. kdr sees no newer record there' : ''
  const text = `broker ${broker} keeps refusing ${what} in ${topic}: ${setting}${outcome}`
  const finding = { kind: toKind(isSilent && refusal.kind === 'index'), key, names: [topic], text }
  if (refusal.kind !== 'index') return { ...finding, advice: PRODUCER_ADVICE[refusal.kind], command: null }
  const { advice, command } = adviseLargerSize(facts, topic, cause.key, cause.value)
  return { ...finding, advice: advise`To accept them, ${advice}`, command }
}

/** The broker serves kdr, so some connections get through. The diagnosis of the servers names a limit that lets none in. */
const judgeRefusedConnections = (facts: LimitFacts, refusal: Extract<BrokerRefusal, { kind: 'connection' }>) => {
  const { broker, address, limit } = refusal
  const own = facts.limits.brokerSettings.filter((each) => each.broker === broker)
  const overrides = own.find(({ key, value }) => key === PER_ADDRESS_OVERRIDES_KEY && value !== '')
  const setting = overrides ?? own.find(({ key }) => key === PER_ADDRESS_LIMIT_KEY)
  const key = setting?.key ?? PER_ADDRESS_LIMIT_KEY
  // The limit has been raised since.
  if (overrides === undefined && Number(setting?.value) > limit) return null
  return {
    kind: toKind(false),
    key,
    names: [String(broker)],
    text: `broker ${broker} keeps refusing connections from ${address}: ${key} allows ${limit}${noteRunTime(setting)}`,
    advice: advise`Unless a client there leaks connections, raise ${key} ${adviseWhereToSet(setting ?? { broker })}`,
    command: null,
  }
}

/** Reports one finding for each kind of refusal. */
const judgeLoggedRefusals = (facts: LimitFacts): readonly LimitFinding[] => {
  const refusals = listBrokerIds(facts.survey).flatMap((broker) =>
    (findBrokerNode(facts.survey, broker)?.refusals ?? []).map((refusal): BrokerRefusal => ({ ...refusal, broker })),
  )
  return [...Map.groupBy(refusals, ({ kind }) => kind).values()].flatMap((same) => {
    const findings = compact<LimitFinding>(
      same.map((it) =>
        it.kind === 'connection' ? judgeRefusedConnections(facts, it) : judgeRefusedRecords(facts, it),
      ),
    )
    return pickWorst(findings)
  })
}

const describeQuotaValue = (quota: ClientQuota): string =>
  `${describeQuota(quota)} is ${Object.values(quota.values).join()}`

/** Compares a quota for one limit with the least usual value. A result below 1 is tiny. */
const rateQuota = ({ values }: ClientQuota): number =>
  sumBy(Object.entries(values), ([key, value]) => value / (MIN_QUOTAS[key] ?? 1))

/**
 * Names the quotas, the tightest first. kdr cannot see whether a client reaches one. Only a tiny default gets advice,
 * because a tiny quota for one client is there to stop it.
 */
const judgeQuotas = ({ limits, commands }: LimitFacts): readonly LimitFinding[] => {
  const quotas = splitQuotas(limits.quotas).toSorted((a, b) => rateQuota(a) - rateQuota(b))
  const isTinyDefault = (quota: ClientQuota) => rateQuota(quota) < 1 && quota.entity.every(({ name }) => name === null)
  const tiny = quotas.filter(isTinyDefault).map((quota): LimitFinding => {
    // Without this quota, a client may fall under another one.
    const isLowest = Object.entries(quota.values).every(([key, value]) =>
      quotas.every(({ values }) => (values[key] ?? value) >= value),
    )
    return {
      kind: 'tight-limit',
      key: describeQuota(quota),
      names: [],
      text: `the quota ${describeQuotaValue(quota)}, which can stall clients without a quota of their own`,
      advice: `Unless that is intended, raise the quota${isLowest ? ' or remove it:' : '.'}`,
      command: isLowest ? commands.kafka('kafka-configs', buildQuotaArgs(quota, 'remove')) : null,
    }
  })

  const others = quotas.filter((quota) => !isTinyDefault(quota))
  if (others.length === 0) return tiny
  const text = escapeControlChars(`quotas: ${joinTruncated(others.map(describeQuotaValue), MAX_NAMED_QUOTAS)}`)
  const names = unique(others.map(formatQuotaEntity))
  return [...tiny, { kind: 'quota', key: 'quotas', names, text, advice: null, command: null }]
}

/** Returns one finding for each setting. Of several, that is the first that fails the cluster. */
export const judgeLimits = (facts: LimitFacts): readonly Omit<LimitFinding, 'key'>[] => {
  const all = [judgeLoggedRefusals, judgeBatchLimits, judgeBrokerLimits, judgeQuotas].flatMap((judge) => judge(facts))
  return [...Map.groupBy(all, ({ key }) => key).values()].flatMap(pickWorst).map(({ key: _, ...finding }) => finding)
}

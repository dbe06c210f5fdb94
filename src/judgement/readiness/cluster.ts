// The checks of `kdr readiness` for Kafka itself: health, free disk space, the settings of existing and new topics,
// certificates and versions.

import { compact } from '../../collections.ts'
import { advise, kdr, kdrNext } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { isKnownTrue, type Known, mapKnown, valueOrSafeChoice } from '../../model/known.ts'
import {
  ELR_ERASURE_WARNING,
  getEffectiveMinIsr,
  isProbeTopic,
  MIN_ISR_KEY,
  type PartitionRow,
  type PartitionTable,
  type TopicInfo,
} from '../../model/partitions.ts'
import { nameVerdict, type SurveyedBroker } from '../../model/survey.ts'
import { days, formatInstant, parseInstant, plural } from '../../units.ts'
import { nameRelease } from '../brokers/versions.ts'
import { type CheckOutcome, failCheck, joinTruncated, joinTruncatedBy, listNames } from '../findings.ts'
import { isBrokerCordoned, placeReplica } from '../plans/reassignment.ts'
import { planThrottleRemoval } from '../plans/stalled-replicas.ts'
import { listServingBrokers } from '../quorum/identity.ts'
import { isMeasured, listDistinctTopics, listLogDirSizes } from '../survey-views.ts'
import { passReadiness, type ReadinessCheck, type ReadinessFacts, unknownReadiness } from './check.ts'

/** Topics in which the services beside Kafka keep their state, as their images and charts name them. */
const SERVICE_TOPIC_PATTERN = /^_schemas$|connect[-_.](?:cluster[-_.])?(?:configs?|offsets?|status(?:es)?)$/i
/** The most topics or partitions that an advised command names. With more, it is too long to read or paste. */
export const MAX_ITEMS_PER_COMMAND = 50

const isServiceTopic = ({ name, internal }: TopicInfo): boolean => internal || SERVICE_TOPIC_PATTERN.test(name)

const withPartitionTable =
  (check: (facts: ReadinessFacts, table: PartitionTable) => CheckOutcome | null): ReadinessCheck['evaluate'] =>
  (facts) =>
    facts.survey.partitions.known
      ? check(facts, facts.survey.partitions.value)
      : unknownReadiness(facts.survey.partitions.why)

const listNonProbeTopics = (table: PartitionTable): readonly TopicInfo[] =>
  table.topics.filter(({ name }) => !isProbeTopic(name))

const formatAlterTopic = ({ commands }: ReadinessFacts, name: string, key: string, value: string): string =>
  formatAlterConfigCommand(commands, { type: 'topic', name }, { [key]: value })

/** Returns how many replicas a partition should have: the limit, capped at the number of brokers, but at least two. */
const getRequiredReplicas = ({ survey, limits }: ReadinessFacts): number =>
  Math.max(2, Math.min(limits.replicas, survey.brokers.known ? survey.brokers.value.length : limits.replicas))

/**
 * Returns a function that extends a partition's replicas to `required`. It prefers brokers of other racks, and then
 * those with the fewest replicas.
 */
const createReplicaAssigner = (
  brokers: readonly SurveyedBroker[],
  table: PartitionTable,
  required: number,
): ((row: PartitionRow) => readonly number[]) => {
  const racks = new Map(brokers.map(({ id, rack }) => [id, rack]))
  const load = new Map(brokers.map(({ id }) => [id, 0]))
  for (const { replicas } of table.rows()) for (const id of replicas) load.set(id, (load.get(id) ?? 0) + 1)
  const candidates = brokers.filter((broker) => !isBrokerCordoned(broker)).map(({ id }) => id)

  return ({ replicas }) => {
    const extended = [...replicas]
    while (extended.length < required) {
      const next = placeReplica({ racks, load }, candidates, extended)
      if (next === undefined) break
      extended.push(next)
    }
    return extended
  }
}

const checkReplicationFactor = (
  facts: ReadinessFacts,
  table: PartitionTable,
  isExamined: (topic: TopicInfo) => boolean,
): CheckOutcome | null => {
  const { brokers } = facts.survey
  if (!brokers.known) return unknownReadiness(brokers.why)
  const required = getRequiredReplicas(facts)
  const topics = new Set(listNonProbeTopics(table).flatMap((topic) => (isExamined(topic) ? [topic.name] : [])))
  const withTooFewReplicas = Array.from(table.rows()).filter(
    ({ topic, replicas }) => topics.has(topic) && replicas.length < required,
  )
  if (withTooFewReplicas.length === 0)
    return passReadiness(toEvidence(topics.size, 'topic'), `${plural(topics.size, 'topic')} with ${required} replicas`)

  const withOneReplica = withTooFewReplicas.filter(({ replicas }) => replicas.length < 2)
  const formatTopics = (rows: readonly PartitionRow[]) => joinTruncated(listDistinctTopics(rows))
  const evidence =
    withOneReplica.length > 0
      ? `${plural(withOneReplica.length, 'partition')} with a single replica, of ${formatTopics(withOneReplica)}: ` +
        'if that disk is lost, the records are lost'
      : `${plural(withTooFewReplicas.length, 'partition')} with fewer than ${required} replicas, of ${formatTopics(withTooFewReplicas)}: ` +
        'during a restart, only one is left'
  if (brokers.value.length < 2)
    return failCheck(evidence, 'add brokers, then replicas: this cluster has only one broker')

  const assign = createReplicaAssigner(brokers.value, table, required)
  const partitions = withTooFewReplicas
    .slice(0, MAX_ITEMS_PER_COMMAND)
    .map((row) => ({ topic: row.topic, partition: row.partition, replicas: assign(row) }))
  const command = facts.commands.kafka(
    'kafka-reassign-partitions',
    ['--execute', '--reassignment-json-file', '/dev/stdin'],
    { version: 1, partitions },
  )
  const rest =
    withTooFewReplicas.length > MAX_ITEMS_PER_COMMAND
      ? `; the command has the first ${MAX_ITEMS_PER_COMMAND} partitions`
      : ''
  // Kafka caps the minimum ISR at the number of replicas, and counts the new ones from the start of the reassignment.
  const stopsWrites = withTooFewReplicas.some(({ topic, isr }) => {
    const minIsr = table.topic(topic)?.minIsr
    return minIsr?.known !== true || minIsr.value > isr.length
  })
  const pause = stopsWrites ? '. Until the new replicas are in sync, writes with acks=all may fail' : ''

  return failCheck(
    evidence,
    `give each partition ${required} replicas${rest}${pause}`,
    [command],
    withOneReplica.length > 0 ? 'critical' : 'medium',
  )
}

interface TopicSettingRule {
  /** Whether the topic has this problem, or null if the check is not about this topic. */
  readonly isWrong: (topic: TopicInfo, table: PartitionTable) => Known<boolean> | null
  /** The text for topics that have the problem. */
  readonly evidence: string
  /** The text that follows the number of topics if none has the problem. */
  readonly good: string
  /** The setting that repairs the problem when it is set to `value`. */
  readonly key: string
  readonly value: string
}

const buildTopicSettingCheck = ({ isWrong, evidence, good, key, value }: TopicSettingRule) =>
  withPartitionTable((facts, table) => {
    const examined = listNonProbeTopics(table).flatMap((topic) =>
      compact([isWrong(topic, table)]).map((bad) => ({ name: topic.name, bad })),
    )
    const names = listNames(examined.filter(({ bad }) => isKnownTrue(bad)))
    const isBelowMinIsr = (topic: string) => [...table.rowsOf(topic)].some(({ isr }) => isr.length < Number(value))
    const postponed = new Set(key === MIN_ISR_KEY ? names.filter(isBelowMinIsr) : [])
    const ready = names.filter((topic) => !postponed.has(topic))
    const rest =
      ready.length > MAX_ITEMS_PER_COMMAND ? `, and of ${ready.length - MAX_ITEMS_PER_COMMAND} more topics` : ''
    const commands = ready.slice(0, MAX_ITEMS_PER_COMMAND).map((topic) => formatAlterTopic(facts, topic, key, value))
    const fix = compact([
      `set ${key}=${value} of each topic${rest}`,
      postponed.size > 0 &&
        `Wait with ${joinTruncated([...postponed])} until each partition has ${value} replicas in sync, ` +
          'or writes with acks=all fail',
      key === MIN_ISR_KEY && ELR_ERASURE_WARNING,
    ]).join('. ')
    if (names.length > 0) return failCheck(`${joinTruncated(names)}: ${evidence}`, fix, commands)

    const unreadable = examined.find(({ bad }) => !bad.known)
    if (unreadable?.bad.known === false) return unknownReadiness(`${key} of ${unreadable.name}: ${unreadable.bad.why}`)
    return passReadiness(toEvidence(examined.length, 'topic'), `${plural(examined.length, 'topic')}${good}`)
  })

/**
 * Builds a test of min.insync.replicas. It skips topics with fewer than three replicas, which cannot both survive the
 * loss of a broker and have each record on two.
 */
const buildMinIsrTest =
  (which: 'lowest' | 'highest', wrong: (minIsr: number, replicas: number) => boolean) =>
  (topic: TopicInfo, table: PartitionTable) => {
    const [first] = table.rowsOf(topic.name)
    if (first === undefined || first.replicas.length < 3) return null
    const judge = (row: PartitionRow) =>
      mapKnown(getEffectiveMinIsr(table, row, which), (minIsr) => wrong(minIsr, row.replicas.length))
    // If the brokers have different defaults, so may the partitions.
    const rows = topic.minIsrByBroker === undefined ? [] : [...table.rowsOf(topic.name)]
    return rows.map(judge).find(isKnownTrue) ?? judge(first)
  }

/**
 * Fails if a topic of the registry or of Connect is not compacted. It skips topics that a restore is loading: the
 * restore has switched compaction off, and compacting would break the load.
 */
const checkCompaction = (facts: ReadinessFacts, table: PartitionTable): CheckOutcome | null => {
  const serviceTopics = listNonProbeTopics(table).filter(
    ({ name, isLoading }) => SERVICE_TOPIC_PATTERN.test(name) && !isLoading,
  )
  const uncompacted = serviceTopics
    .filter(({ cleanupPolicy }) => cleanupPolicy.known && !cleanupPolicy.value.includes('compact'))
    .map(({ name }) => name)
  if (uncompacted.length === 0) return null
  const commands = uncompacted.map((topic) => formatAlterTopic(facts, topic, 'cleanup.policy', 'compact'))
  const risk = 'Kafka deletes schemas or connector settings after the retention time'
  const evidence = `${joinTruncated(uncompacted)} not compacted: ${risk}`
  // kdr knows these topics only by their names.
  const fix =
    'set cleanup.policy=compact, but only for topics of the Schema Registry or of Connect: ' +
    'Kafka then deletes all records but the last of each key, and refuses records without a key'
  return failCheck(evidence, fix, commands, 'critical')
}

export const TOPIC_READINESS_CHECKS: readonly ReadinessCheck[] = [
  {
    id: 'replication-factor',
    title: 'Replicas of topics',
    severity: 'critical',
    evaluate: withPartitionTable((facts, table) =>
      checkReplicationFactor(facts, table, (topic) => !isServiceTopic(topic)),
    ),
  },
  {
    id: 'internal-topics',
    title: 'Internal topics',
    severity: 'critical',
    evaluate: withPartitionTable(
      (facts, table) => checkCompaction(facts, table) ?? checkReplicationFactor(facts, table, isServiceTopic),
    ),
  },
  {
    id: 'min-isr',
    title: 'Copies of acknowledged records',
    severity: 'high',
    evaluate: buildTopicSettingCheck({
      isWrong: buildMinIsrTest('lowest', (minIsr) => minIsr < 2),
      evidence:
        'a record counts as written when one broker has it. If that disk is lost, acknowledged records are lost',
      good: ' with three replicas or more: acknowledged records are on two brokers or more',
      key: 'min.insync.replicas',
      value: '2',
    }),
  },
  {
    id: 'min-isr-blocks',
    title: 'Writes while a broker is down',
    severity: 'high',
    evaluate: buildTopicSettingCheck({
      isWrong: buildMinIsrTest('highest', (minIsr, replicas) => minIsr >= replicas),
      evidence: 'it needs every replica, so that writes stop when one broker restarts',
      good: ' with three replicas or more: writes continue while one broker is down',
      key: 'min.insync.replicas',
      value: '2',
    }),
  },
  {
    id: 'unclean-election',
    title: 'Unclean leader election',
    severity: 'critical',
    evaluate: buildTopicSettingCheck({
      isWrong: ({ uncleanElection }) => uncleanElection,
      evidence:
        'after a failure, a stale replica may become leader. Kafka then deletes the newer records without a word',
      good: ': off for each',
      key: 'unclean.leader.election.enable',
      value: 'false',
    }),
  },
]

const checkCurrentHealth = ({ diagnosis, survey }: ReadinessFacts): CheckOutcome | null => {
  const { verdict, because, recovery, unfinishedRestore, lostRecords } = diagnosis
  // An unfinished restore has a check of its own.
  if (unfinishedRestore !== undefined) return null
  if (verdict === 'healthy' && lostRecords !== undefined)
    return failCheck(
      advise`lost: ${lostRecords}`,
      'restore these records, or accept their loss',
      [kdr('diagnose')],
      'high',
    )
  if (verdict === 'healthy')
    return passReadiness(
      hasFacts(survey, 'brokers') ? toEvidence(listServingBrokers(survey).length, 'broker') : null,
      because,
      unknownReadiness('no broker serves'),
    )
  if (verdict === 'unknown') return unknownReadiness(because)

  const fix = recovery !== null ? 'repair it first' : advise`${kdrNext('diagnose')} says what to do`
  return failCheck(
    advise`not healthy now (${nameVerdict(verdict, survey)}): ${because}`,
    fix,
    [kdr('diagnose')],
    verdict === 'at-risk' ? 'high' : 'critical',
  )
}

const checkDiskSpace = ({ survey: { brokers }, limits: { diskUsed } }: ReadinessFacts): CheckOutcome | null => {
  if (!brokers.known) return unknownReadiness(brokers.why)

  const measured = brokers.value.flatMap((broker) =>
    listLogDirSizes(broker)
      .filter(isMeasured)
      .map((dir) => ({ id: broker.id, ...dir })),
  )
  const sized = measured.flatMap(({ id, path, usable, total }) =>
    total === 0 ? [] : [{ id, path, used: 1 - usable / total }],
  )
  const full = sized.filter(({ used }) => used >= diskUsed).sort((a, b) => b.used - a.used)
  const percent = (share: number) => `${Math.round(share * 100)} %`
  if (full.length > 0) {
    const disks = joinTruncatedBy(full, ({ id, path, used }) => `broker ${id} ${path} ${percent(used)} full`, 3)
    const fix = advise`${kdrNext('recover', 'disk-full')} makes room; or add disks, or shorten the retention of large topics, which deletes their oldest records`
    return failCheck(`${disks}: a broker with a full disk stops`, fix, [kdr('recover', 'disk-full', '--dry-run')])
  }

  const [unreadable] = brokers.value.filter(({ logDirs }) => !logDirs.known)
  if (unreadable?.logDirs.known === false)
    return unknownReadiness(`the disks of broker ${unreadable.id}: ${unreadable.logDirs.why}`)
  // Kafka before 3.3 does not report sizes (KIP-827).
  if (sized.length === 0)
    return unknownReadiness(
      'the brokers do not report the size of their disks (Kafka 3.3 and later do)',
      'watch the disks with the node exporter',
      'low',
    )
  return passReadiness(
    toEvidence(sized.length, 'log directory'),
    `${percent(Math.max(...sized.map(({ used }) => used)))} used at the most`,
  )
}

const checkThrottles = ({ survey, commands }: ReadinessFacts): CheckOutcome | null => {
  if (!hasFacts(survey, 'throttles', 'reassigning'))
    return unknownReadiness(explainUnread(survey, 'throttles', 'reassigning').unknown, null, 'low')
  const removals = planThrottleRemoval(survey, null)
  if (removals.length === 0)
    return hasFacts(survey, 'brokers')
      ? passReadiness(toEvidence(listServingBrokers(survey).length, 'broker'), 'no throttle is left behind')
      : unknownReadiness(explainUnread(survey, 'brokers').unknown, null, 'low')

  // A throttle needs both a list of replicas and a rate.
  const isInEffect = new Set(survey.throttles.value.map(({ type }) => type)).size > 1
  const effect = isInEffect ? 'after a failure, replicas catch up slowly or never' : 'it may hold replicas back later'

  return failCheck(
    `${joinTruncatedBy(removals, ({ type, name }) => `${type} ${name}`)}: no reassignment needs this throttle; ${effect}`,
    'remove it, as kafka-reassign-partitions --verify does',
    removals.slice(0, MAX_ITEMS_PER_COMMAND).map((each) => formatAlterConfigCommand(commands, each, each.changes)),
    isInEffect ? 'medium' : 'low',
  )
}

/** The replication factors of a topic that sets none, and of Kafka's internal topics. */
const REPLICATION_DEFAULT_KEYS = [
  'default.replication.factor',
  'offsets.topic.replication.factor',
  'transaction.state.log.replication.factor',
] as const
export const READINESS_BROKER_CONFIGS: readonly string[] = [...REPLICATION_DEFAULT_KEYS, 'min.insync.replicas']

const checkTopicDefaults = (facts: ReadinessFacts): CheckOutcome | null => {
  const { settings, survey } = facts
  const examined = [...settings].flatMap(([id, values]) => (values.known ? [{ id, values: values.value }] : []))
  const [unreadable] = [...settings].flatMap(([id, values]) => (values.known ? [] : [{ id, why: values.why }]))
  const required = getRequiredReplicas(facts)

  // The replication factor of an internal topic matters only until that topic exists. After that, the check
  // `internal-topics` judges it.
  const existing = new Set(valueOrSafeChoice(survey.partitions, null)?.topics.map(({ name }) => name))
  const relevantKeys = REPLICATION_DEFAULT_KEYS.filter(
    (key) =>
      !(key.startsWith('offsets.') && existing.has('__consumer_offsets')) &&
      !(key.startsWith('transaction.') && existing.has('__transaction_state')),
  )
  const tooLowKeys = relevantKeys.filter((key) =>
    examined.some(({ values }) => Number(values.get(key) ?? required) < required),
  )
  if (tooLowKeys.length > 0) {
    const findLowValue = (key: string) =>
      examined.map(({ values }) => values.get(key)).find((value) => Number(value) < required)
    const current = joinTruncated(tooLowKeys.map((key) => `${key}=${findLowValue(key)}`))
    const wanted = tooLowKeys.map((key) => `${key}=${required}`).join(', ')
    return failCheck(
      `${current}: new topics begin with too few replicas`,
      `set ${wanted} of every broker, and restart them one by one`,
    )
  }
  if (unreadable !== undefined) return unknownReadiness(`the settings of broker ${unreadable.id}: ${unreadable.why}`)

  const unreportedKeys = relevantKeys.filter((key) => examined.some(({ values }) => (values.get(key) ?? null) === null))
  if (unreportedKeys.length > 0)
    return unknownReadiness(
      `the brokers do not report ${joinTruncated(unreportedKeys)}`,
      'look at their settings by hand',
      'low',
    )
  return passReadiness(toEvidence(examined.length, 'broker'), `new topics get ${required} replicas or more`)
}

/** Lists why kdr could not ask some brokers. An expired certificate is one such reason. */
const listServerErrors = (servers: ReadinessFacts['servers']): readonly string[] => {
  if (servers === null) return []
  return servers.known
    ? [...servers.value].flatMap(([id, facts]) => (facts.known ? [] : [`broker ${id}: ${facts.why}`]))
    : [servers.why]
}

/** OpenSSL's message for a handshake with an expired certificate, which the reason of a failed request quotes. */
const OPENSSL_EXPIRED_MESSAGE = 'certificate has expired'

const checkCertificates = ({
  servers,
  loginUntil,
  survey: { takenAt: now },
  limits,
}: ReadinessFacts): CheckOutcome | null => {
  const certificates = loginUntil === null ? [] : [{ name: "kdr's client certificate", until: loginUntil }]
  if (servers?.known === true)
    for (const [id, facts] of servers.value)
      if (facts.known && facts.value.certificateUntil !== null)
        certificates.push({ name: `the certificate of broker ${id}`, until: facts.value.certificateUntil })
  const unreadable = listServerErrors(servers)
  const expired = unreadable.find((why) => why.includes(OPENSSL_EXPIRED_MESSAGE))
  if (expired !== undefined) return failCheck(expired, 'renew it, and restart the broker', [], 'critical')
  if (certificates.length === 0) return null

  const expiringSoon = certificates
    .filter(({ until }) => until - now < limits.certificate)
    .sort((a, b) => a.until - b.until)
  const [first] = expiringSoon
  if (first === undefined && unreadable.length > 0)
    return unknownReadiness(`the certificate of ${joinTruncated(unreadable, 1)}`)

  const date = formatInstant(Math.min(...certificates.map(({ until }) => until))).slice(0, 10)
  if (first === undefined)
    return passReadiness(toEvidence(certificates.length, 'certificate'), `valid until ${date} or later`)

  const hasExpired = first.until <= now
  const others = expiringSoon.length > 1 ? `, and ${expiringSoon.length - 1} more` : ''
  const verb = hasExpired ? 'expired' : 'expires'
  const evidence = `${first.name}${others} ${verb} on ${date}: then nothing connects, kdr neither`
  return failCheck(evidence, 'renew it, and restart the broker', [], hasExpired ? 'critical' : 'high')
}

/**
 * The release month of each version that `BrokerServerInfo` can name. The Apache project maintains the last three, for
 * about a year.
 */
const RELEASE_MONTHS: Readonly<Record<string, string>> = {
  '2.8': '2021-04',
  '3.0': '2021-09',
  '3.4': '2023-02',
  '3.6': '2023-10',
  '3.7': '2024-02',
  '3.8': '2024-07',
  '3.9': '2024-11',
  '4.0': '2025-03',
  '4.1': '2025-09',
}
const SUPPORT_PERIOD_MS = days(365)

const checkVersions = ({ servers, survey: { takenAt: now } }: ReadinessFacts): CheckOutcome | null => {
  if (servers === null) return null
  if (!servers.known) return unknownReadiness(servers.why, null, 'low')
  const releases = [...servers.value]
    .flatMap(([id, facts]) => (facts.known ? [{ id, release: facts.value.release }] : []))
    .sort((a, b) => a.id - b.id)
  const unsupported = releases.flatMap(({ id, release }) => {
    const since = RELEASE_MONTHS[release ?? ''] ?? ''
    return release !== null && now - parseInstant(since) > SUPPORT_PERIOD_MS ? [{ id, release, since }] : []
  })
  const [oldest] = [...unsupported].sort((a, b) => (a.since < b.since ? -1 : 1))
  const unreadable = listServerErrors(servers)
  if (oldest === undefined && unreadable.length > 0)
    return unknownReadiness(`the version of ${joinTruncated(unreadable, 1)}`, null, 'low')
  if (oldest === undefined) return passReadiness(toEvidence(releases.length, 'broker'), 'released within the last year')
  return failCheck(
    `${nameBrokers(
      unsupported.map(({ id }) => id),
      'runs',
      'run',
    )} Kafka ${nameRelease(oldest.release)}, released in ${oldest.since} or before`,
    'upgrade the brokers one by one: the Apache project repairs a release for about a year; ' +
      'your vendor may do so for longer',
  )
}

export const CLUSTER_READINESS_CHECKS: readonly ReadinessCheck[] = [
  { id: 'health', title: 'Health', severity: 'critical', evaluate: checkCurrentHealth },
  { id: 'disks', title: 'Room on the disks', severity: 'high', evaluate: checkDiskSpace },
  { id: 'throttles', title: 'Replication throttles', severity: 'medium', evaluate: checkThrottles },
  { id: 'new-topics', title: 'New topics', severity: 'medium', evaluate: checkTopicDefaults },
  { id: 'certificates', title: 'TLS certificates', severity: 'high', evaluate: checkCertificates },
  { id: 'version', title: 'Supported version', severity: 'low', evaluate: checkVersions },
]

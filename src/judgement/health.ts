// The health checks of a cluster: brokers, disks, nodes, quorum, partitions and the canary. Each check is a pure
// function of a survey. A check passes only if it has really examined something. If kdr could not read what a check
// needs, the result is UNKNOWN and never PASS.
import { nameBrokers } from '../model/broker-names.ts'
import { type Capability, findLack } from '../model/capabilities.ts'
import { toEvidence } from '../model/evidence.ts'
import { hasFacts, listNodesWithoutBroker } from '../model/facts.ts'
import { isKnownTrue } from '../model/known.ts'
import { type ClusterNode, isScaleDownLeftover, type NodeRole } from '../model/node.ts'
import {
  formatPartition,
  getEffectiveMinIsr,
  isUnderReplicated,
  type PartitionRow,
  type PartitionTable,
} from '../model/partitions.ts'
import type { Survey } from '../model/survey.ts'
import { formatDuration, type Millis, plural } from '../units.ts'
import { getBrokerStatus } from './brokers/status.ts'
import { findControllerDoubt } from './diagnosis/unknown.ts'
import {
  type CheckOutcome,
  DEFAULT_HEALTH_THRESHOLDS,
  failCheck,
  type GradedCheck,
  type GradedOutcome,
  type HealthCheck,
  type HealthThresholds,
  inconclusiveCheck,
  joinTruncated,
  joinTruncatedBy,
  joinTruncatedNames,
  passCheck,
  passOrFailCheck,
  type SourcedOutcome,
  skipCheck,
  unknownCheck,
  unreadableCheck,
  withPreexisting,
  withSource,
} from './findings.ts'
import { checkTieredLogs } from './loss/tiering.ts'
import { computeLeaderImbalance } from './plans/reassignment.ts'
import { buildIsNoWorseThanBefore, NO_PREEXISTING_PROBLEMS, type PreexistingProblems } from './preexisting.ts'
import { findMetadataDoubt, findMetadataLossProof, listServingBrokers } from './quorum/identity.ts'
import { getZooKeeperView } from './survey-views.ts'

/** What every check compares with. */
interface HealthCriteria {
  readonly thresholds: HealthThresholds
  readonly before: PreexistingProblems
  /** Whether a partition is as healthy as before the run. */
  readonly asBefore: (row: PartitionRow) => boolean
}

const checkBrokersUp = (survey: Survey, { before }: HealthCriteria): SourcedOutcome => {
  if (!survey.brokers.known) return unreadableCheck(survey.brokers)
  const ids = survey.brokers.value.map((broker) => broker.id)
  if (ids.length === 0) return withSource(survey.brokers.by, unknownCheck('kdr found no broker'))
  const notUp = ids.map((id) => ({ id, ...getBrokerStatus(survey, id) })).filter(({ status }) => status !== 'up')
  const newlyDown = notUp.filter(({ id }) => !before.brokers.includes(id))
  const describe = (brokers: typeof notUp) => brokers.map(({ because }) => because)
  if (newlyDown.length === 0)
    return withPreexisting(checkNodesMatched(survey, ids.length - notUp.length, ids.length), describe(notUp), 3)
  const areAllUnknown = newlyDown.every(({ status }) => status === 'unknown')
  const detail = joinTruncated(describe(newlyDown), 3)
  return withSource(survey.brokers.by, areAllUnknown ? unknownCheck(detail) : failCheck(detail))
}

/** Passes if kdr knows which broker runs on every broker node. Otherwise a broker may be missing from the count. */
const checkNodesMatched = (survey: Survey, up: number, total: number): SourcedOutcome => {
  if (!survey.members.known) return unreadableCheck(survey.members)
  const unmatched = listNodesWithoutBroker({ ...survey, members: survey.members })
  return unmatched.length > 0
    ? withSource(survey.members.by, unknownCheck(`which broker ${joinTruncatedNames(unmatched)} runs`))
    : withSource(
        survey.brokers.by,
        passCheck(toEvidence(up, 'broker'), `${up} of ${total} registered and answering`, failCheck('no broker is up')),
      )
}

interface LogDirHealth {
  readonly name: string
  /** The name in `PreexistingProblems.directories`. */
  readonly key: string
  readonly error: string | null
  readonly used: number | null
}

/** Lists the log directories, and names the brokers that report none, except for the brokers in `excused`. */
const listLogDirHealth = (
  survey: Survey,
  excused: readonly number[] = [],
): { readonly logDirs: readonly LogDirHealth[]; readonly unreadable: readonly string[] } => {
  if (!survey.brokers.known || survey.brokers.value.length === 0) return { logDirs: [], unreadable: ['any broker'] }
  const logDirs: LogDirHealth[] = []
  const unreadable: string[] = []
  for (const broker of survey.brokers.value) {
    if (!broker.logDirs.known || broker.logDirs.value.length === 0) {
      if (!excused.includes(broker.id))
        unreadable.push(`broker ${broker.id}${broker.logDirs.known ? '' : ` (${broker.logDirs.why})`}`)
      continue
    }
    for (const { path, error, usableBytes, totalBytes } of broker.logDirs.value) {
      const used = usableBytes === null || totalBytes === null || totalBytes <= 0 ? null : 1 - usableBytes / totalBytes
      logDirs.push({ name: `broker ${broker.id} ${path}`, key: `${broker.id} ${path}`, error, used })
    }
  }
  return { logDirs, unreadable }
}

const LOG_DIRS_SOURCE = 'DescribeLogDirs'

const checkDiskUsage = (survey: Survey, { thresholds }: HealthCriteria): SourcedOutcome => {
  const { logDirs, unreadable } = listLogDirHealth(survey)
  const full = logDirs.filter((dir) => dir.used !== null && dir.used >= thresholds.diskUsed)
  if (full.length > 0)
    return withSource(
      LOG_DIRS_SOURCE,
      failCheck(joinTruncated(full.map((dir) => `${dir.name} is ${Math.round((dir.used ?? 0) * 100)} % full`))),
    )

  const sizeless = logDirs.filter((dir) => dir.used === null && dir.error === null).map((dir) => dir.name)
  if (unreadable.length + sizeless.length > 0)
    return withSource(LOG_DIRS_SOURCE, unknownCheck(`disk usage of ${joinTruncated([...unreadable, ...sizeless])}`))

  const shares = logDirs.flatMap(({ used }) => used ?? [])
  const text = `at most ${Math.round(Math.max(0, ...shares) * 100)} % used`
  return withSource(
    LOG_DIRS_SOURCE,
    passCheck(toEvidence(shares.length, 'log directory'), text, unknownCheck('disk usage: no log directory is online')),
  )
}

/** Returns FAIL for a known problem, else UNKNOWN for missing information, else `otherwise`. */
const pickWorstOutcome = (
  problems: readonly string[],
  unknown: string | null,
  otherwise: CheckOutcome,
): CheckOutcome => {
  if (problems.length > 0) return failCheck(joinTruncated(problems))
  return unknown === null ? otherwise : unknownCheck(unknown)
}

const checkOfflineLogDirs = (survey: Survey, { before }: HealthCriteria): SourcedOutcome => {
  // A broker that was already down before the run cannot report its directories.
  const { logDirs, unreadable } = listLogDirHealth(survey, before.brokers)
  const describe = (dirs: readonly LogDirHealth[]) => dirs.map((dir) => `${dir.name}: ${dir.error}`)
  const offline = logDirs.filter((dir) => dir.error !== null)
  const offlineBefore = offline.filter((dir) => before.directories.includes(dir.key))
  const newlyOffline = offline.filter((dir) => !offlineBefore.includes(dir))
  const online = logDirs.length - offline.length
  const unknown = unreadable.length > 0 ? `log directories of ${joinTruncated(unreadable)}` : null
  const outcome = pickWorstOutcome(
    describe(newlyOffline),
    unknown,
    passCheck(toEvidence(online, 'log directory'), `${online} online`),
  )
  return withPreexisting(withSource(LOG_DIRS_SOURCE, outcome), describe(offlineBefore))
}

/** Checks that every broker answers at its advertised address. Otherwise it serves no client. */
const checkAdvertised = (survey: Survey, { before }: HealthCriteria): SourcedOutcome => {
  if (!survey.brokers.known) return unreadableCheck(survey.brokers)

  const reported = survey.brokers.value.flatMap(({ id, endpoint, advertised: answer }) =>
    answer === undefined ? [] : [{ id, endpoint, answer }],
  )
  const describe = (brokers: typeof reported) =>
    brokers.map(({ id, endpoint }) => `broker ${id} does not answer at its advertised address ${endpoint}`)
  const unanswering = reported.filter(({ answer }) => answer.known && !answer.value)
  const unansweringBefore = unanswering.filter(({ id }) => before.misadvertised.includes(id))
  const newlyUnanswering = unanswering.filter((each) => !unansweringBefore.includes(each))
  const unreadable = reported.filter(({ answer }) => !answer.known)
  const unknown =
    unreadable.length > 0
      ? `whether ${nameBrokers(
          unreadable.map(({ id }) => id),
          'answers at its',
          'answer at their',
        )} advertised address`
      : null
  const answering = reported.length - unanswering.length
  const withoutAddress = unknownCheck('kdr reached no advertised address')
  const passing = passCheck(
    toEvidence(answering, 'broker'),
    `${answering} answer at their advertised address`,
    withoutAddress,
  )

  return withPreexisting(
    withSource('ApiVersions', pickWorstOutcome(describe(newlyUnanswering), unknown, passing)),
    describe(unansweringBefore),
  )
}

// The next checks look at the nodes themselves. A cluster may serve although a node of its quorum or a Connect worker
// is down.

/** The roles whose nodes must run. Applications are left out: they may end on purpose, and have checks of their own. */
const INFRASTRUCTURE_ROLES: ReadonlySet<NodeRole> = new Set([
  'broker',
  'controller',
  'zookeeper',
  'schema-registry',
  'connect',
])

const checkNodesRun = (nodes: readonly ClusterNode[]): CheckOutcome => {
  const down = nodes.flatMap(({ name, state }) =>
    state.known && state.value !== 'running' ? [`${name} is ${state.value}`] : [],
  )
  if (down.length > 0) return failCheck(joinTruncated(down))
  const unreadable = nodes.flatMap(({ name, state }) => (state.known ? [] : [`${name} (${state.why})`]))
  if (unreadable.length > 0) return unknownCheck(`the state of ${joinTruncated(unreadable)}`)
  return passCheck(
    toEvidence(nodes.length, 'node'),
    `${nodes.length} of ${nodes.length} run`,
    unknownCheck('the state of any node'),
  )
}

/** Checks that no node has just started. Such a node may fail again, but only time can tell, so this is no failure. */
const checkUptime = (now: Survey, nodes: readonly ClusterNode[], minUptime: Millis): GradedOutcome => {
  const ages = nodes.flatMap(({ name, startedAt }) =>
    startedAt.known && startedAt.value !== null ? [{ name, age: now.takenAt - startedAt.value }] : [],
  )
  const recentlyStarted = ages.filter(({ age }) => age < minUptime).sort((a, b) => a.age - b.age)
  const [youngest] = recentlyStarted
  if (youngest !== undefined) {
    const names = joinTruncatedBy(
      recentlyStarted,
      ({ name, age }) => `${name} started ${formatDuration(Math.max(0, age))} ago`,
      3,
    )
    return inconclusiveCheck(`${names}; check again in ${formatDuration(minUptime - Math.max(0, youngest.age))}`)
  }

  const unreadable = nodes.filter(({ startedAt }) => !startedAt.known).map(({ name }) => name)
  if (unreadable.length > 0) return unknownCheck(`when ${joinTruncated(unreadable)} started`)
  return passCheck(
    toEvidence(ages.length, 'node'),
    `no node has started within ${formatDuration(minUptime)}`,
    unknownCheck('when any node started'),
  )
}

/** Checks that every node runs, and has run for `uptime` without a restart. */
export const checkNodeHealth = (now: Survey, uptime: Millis): readonly GradedCheck[] => {
  const { members } = now
  const mustRun = (node: ClusterNode) =>
    node.roles.some((role) => INFRASTRUCTURE_ROLES.has(role)) && !isScaleDownLeftover(node)
  const judge = (check: (nodes: readonly ClusterNode[]) => GradedOutcome) =>
    members.known ? check(members.value.filter(mustRun)) : unknownCheck(members.why)

  return [
    { id: 'nodes', title: 'Every node runs', source: members.by, ...judge(checkNodesRun) },
    {
      id: 'uptime',
      title: 'No node has started recently',
      source: members.by,
      ...judge((nodes) => checkUptime(now, nodes, uptime)),
    },
  ]
}

/**
 * Passes if the survey has one cluster id, which means that ZooKeeper and Metadata agree. A broker whose disk belongs
 * to another cluster does not start (InconsistentClusterIdException).
 */
const checkOneClusterId = (survey: Survey): SourcedOutcome => {
  const [{ clusterId }, view] = [survey, getZooKeeperView(survey)]
  if (!clusterId.known) return unreadableCheck(clusterId)
  if (view !== null && isKnownTrue(view.quorum) && !view.clusterId.known) return unreadableCheck(view.clusterId)
  return withSource(clusterId.by, passCheck(toEvidence(1, 'cluster id'), clusterId.value))
}

const checkQuorumAndController = (survey: Survey): SourcedOutcome => {
  const { coordination } = survey
  if (!coordination.known) return unreadableCheck(coordination)
  const view = coordination.value
  if (!view.quorum.known) return unreadableCheck(view.quorum)
  if (!view.quorum.value) return withSource(view.quorum.by, failCheck('the quorum is lost'))

  const controller = view.kind === 'zookeeper' ? view.controller : view.leaderId
  if (!controller.known) return withSource(controller.by, unknownCheck(`the controller: ${controller.why}`))
  if (controller.value === null) return withSource(controller.by, failCheck('there is no controller'))

  const lossProof = findMetadataLossProof(survey)
  if (lossProof !== null) return withSource(coordination.by, failCheck(lossProof))
  if (view.kind === 'zookeeper' && view.stalled !== undefined)
    return withSource(coordination.by, failCheck(view.stalled.because))
  if (!hasFacts(survey, 'brokers')) return withSource(survey.brokers.by, unknownCheck('the brokers'))
  const doubt = findMetadataDoubt(survey)?.because ?? findControllerDoubt(survey)
  if (doubt !== null) return withSource(controller.by, unknownCheck(doubt))

  const { length: servingCount } = listServingBrokers(survey)
  const text = `there is a quorum, controller ${controller.value}; it knows ${plural(servingCount, 'serving broker')}`
  return withSource(
    controller.by,
    passCheck(
      toEvidence(servingCount, 'broker'),
      text,
      unknownCheck('whether the quorum knows this cluster: no broker serves'),
    ),
  )
}

type PartitionPredicate<T> = (row: PartitionRow, table: PartitionTable) => T

const NO_PARTITIONS_OUTCOME = skipCheck('the cluster has no partitions')

/**
 * Builds a check that fails if a partition selected by `isExamined` is bad, unless it was so before the run. `isBad`
 * returns null if it cannot tell.
 */
const buildPartitionCheck =
  (
    what: string,
    isBad: PartitionPredicate<boolean | null>,
    isExamined: PartitionPredicate<boolean> = () => true,
    withoutPartitions = NO_PARTITIONS_OUTCOME,
  ) =>
  ({ partitions }: Survey, criteria: HealthCriteria): SourcedOutcome => {
    if (!partitions.known) return unreadableCheck(partitions)

    const table = partitions.value
    const newlyBad: PartitionRow[] = []
    const badBefore: PartitionRow[] = []
    const unreadable: PartitionRow[] = []
    let count = 0

    for (const row of table.rows()) {
      if (!isExamined(row, table)) continue
      count += 1
      const judged = isBad(row, table)
      if (judged === null) unreadable.push(row)
      else if (judged) (criteria.asBefore(row) ? badBefore : newlyBad).push(row)
    }

    const joinNames = (rows: readonly PartitionRow[]) => joinTruncatedBy(rows, formatPartition)
    const preexisting = badBefore.length === 0 ? [] : [`${badBefore.length} ${what}: ${joinNames(badBefore)}`]
    if (newlyBad.length > 0)
      return withPreexisting(
        withSource(partitions.by, failCheck(`${newlyBad.length} ${what}: ${joinNames(newlyBad)}`)),
        preexisting,
      )
    if (unreadable.length > 0)
      return withPreexisting(
        withSource(partitions.by, unknownCheck(`min.insync.replicas of ${joinNames(unreadable)}`)),
        preexisting,
      )
    return withPreexisting(
      withSource(
        partitions.by,
        passCheck(toEvidence(count, 'partition'), `${badBefore.length} of ${count} ${what}`, withoutPartitions),
      ),
      preexisting,
    )
  }

const isUnderMinIsr = (row: PartitionRow, table: PartitionTable): boolean | null => {
  const minIsr = getEffectiveMinIsr(table, row)
  return minIsr.known ? row.isr.length < minIsr.value : null
}

const INTERNAL_TOPICS = new Set(['__consumer_offsets', '__transaction_state', '_schemas'])
const isInternalPartition = (row: PartitionRow, table: PartitionTable): boolean =>
  INTERNAL_TOPICS.has(row.topic) || table.topic(row.topic)?.internal === true

const NO_INTERNAL_TOPICS_OUTCOME = skipCheck('the cluster has no internal topics yet')
const checkInternalTopics = buildPartitionCheck(
  'internal and under-replicated',
  isUnderReplicated,
  isInternalPartition,
  NO_INTERNAL_TOPICS_OUTCOME,
)

const checkLeaderBalance = ({ partitions }: Survey, { thresholds }: HealthCriteria): SourcedOutcome => {
  if (!partitions.known) return unreadableCheck(partitions)
  const skew = computeLeaderImbalance(partitions.value.rows())
  const text = `${Math.round(skew * 100)} % of the partitions are not led by their preferred leader`
  const evidence = toEvidence(partitions.value.size, 'partition')
  return withSource(
    partitions.by,
    passOrFailCheck(skew <= thresholds.leaderImbalance, evidence, text, NO_PARTITIONS_OUTCOME),
  )
}

/** Checks that the canary's records came back. */
const checkCanary = ({ canary: result }: Survey): SourcedOutcome => {
  if (!result.known) return unreadableCheck(result)
  const { sent, received, lost, problem, ledBy } = result.value
  if (problem !== null) return withSource(result.by, failCheck(problem))
  const isComplete = sent > 0 && received >= sent && lost === 0 && ledBy.length > 0
  const text = `${received} of ${sent} records came back through ${nameBrokers(ledBy)}`
  return withSource(result.by, passOrFailCheck(isComplete, toEvidence(received, 'record'), text))
}

/** Checks the canary's latency. This is a check of its own, because busy brokers are slow but lose nothing. */
const checkCanaryLatency = ({ canary: result }: Survey, { thresholds }: HealthCriteria): SourcedOutcome => {
  if (!result.known) return unreadableCheck(result)
  const { p99, received } = result.value
  if (received === 0) return withSource(result.by, unknownCheck('no record came back'))
  const text = `p99 ${formatDuration(p99)}, limit ${formatDuration(thresholds.roundTripP99)}`
  return withSource(result.by, passOrFailCheck(p99 < thresholds.roundTripP99, toEvidence(received, 'record'), text))
}

const HEALTH_CHECKS: readonly (readonly [
  id: string,
  title: string,
  check: (survey: Survey, criteria: HealthCriteria) => SourcedOutcome,
])[] = [
  ['brokers-registered', 'Every expected broker is registered and answers', checkBrokersUp],
  ['cluster-id', 'One cluster id', checkOneClusterId],
  ['quorum', 'There is a quorum and one controller', checkQuorumAndController],
  ['leaderless', 'No partition without a leader', buildPartitionCheck('without a leader', (row) => row.leader < 0)],
  ['under-min-isr', 'No partition under min ISR', buildPartitionCheck('under min ISR', isUnderMinIsr)],
  ['under-replicated', 'No under-replicated partition', buildPartitionCheck('under-replicated', isUnderReplicated)],
  ['internal-topics', 'Internal topics at full ISR', checkInternalTopics],
  ['leader-balance', 'Leaders balanced', checkLeaderBalance],
  ['disk', 'Disks have free space', checkDiskUsage],
  ['log-dirs', 'No offline log directory', checkOfflineLogDirs],
  ['advertised', 'Every broker answers at its advertised address', checkAdvertised],
  ['canary', 'Round trip of a canary record', checkCanary],
  ['canary-time', 'Canary records come back in time', checkCanaryLatency],
]

/**
 * The feature that a check needs of the cluster, by the check's id. If a managed service does not offer the feature,
 * the check is skipped.
 */
const CAPABILITY_BY_CHECK: Readonly<Record<string, Capability>> = {
  quorum: 'quorum',
  'under-min-isr': 'minIsr',
  disk: 'diskSizes',
  'log-dirs': 'logDirs',
}

const skipIfLacking = (survey: Survey, id: string, outcome: SourcedOutcome): SourcedOutcome => {
  const capability = CAPABILITY_BY_CHECK[id]
  const why = outcome.result === 'UNKNOWN' && capability !== undefined ? findLack(survey, capability) : null
  return why === null ? outcome : withSource(outcome.source, skipCheck(why))
}

/** Runs all health checks. The problems in `before` existed before the run, and do not fail a check. */
export const checkClusterHealth = (
  survey: Survey,
  thresholds: HealthThresholds = DEFAULT_HEALTH_THRESHOLDS,
  before: PreexistingProblems | null = null,
): readonly HealthCheck[] => {
  const criteria = {
    thresholds,
    before: before ?? NO_PREEXISTING_PROBLEMS,
    asBefore: before === null ? () => false : buildIsNoWorseThanBefore(before),
  }
  const checks = HEALTH_CHECKS.map(([id, title, check]) => ({
    id,
    title,
    ...skipIfLacking(survey, id, check(survey, criteria)),
  }))
  return [...checks, ...checkTieredLogs(survey)]
}

// Finds the problems that keep clients from working although the brokers may look healthy. They concern internal
// topics, consumer groups, open transactions, slow brokers and the errors that brokers log.
//
// `kdr diagnose` first judges the servers, and then adds these findings. No recovery depends on them. Only the kinds in
// `VERDICT_SOURCES` change the verdict.

import { compact, unique } from '../../collections.ts'
import { advise, joinAdvice, kdr, type Message, spellCommands } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { findLack } from '../../model/capabilities.ts'
import { type ClientView, COORDINATOR_TOPICS, type GroupSample, isUnresponsive } from '../../model/client-view.ts'
import { isGroupRunning, OFFSETS_TOPIC } from '../../model/contents.ts'
import { hasFacts, type SurveyWith } from '../../model/facts.ts'
import {
  type CommittedPosition,
  classifyOffset,
  describePosition,
  describeStall,
  hasMissedRareCommit,
  isOutsideLog,
  isStalled,
  listPositionsOutsideLog,
  mayCommitLater,
  staysOutsideLog,
  type WatchedPosition,
} from '../../model/group-progress.ts'
import { buildGroupResetCall } from '../../model/kafka-tools.ts'
import { isKnownAs, isKnownTrue } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { NO_RECOVERY } from '../../model/recovery.ts'
import { type Diagnosis, findBrokerById, isKafkaFailing, type Survey } from '../../model/survey.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import { formatDuration, formatInstant, type Millis, minutes, plural } from '../../units.ts'
import {
  describeDeletedTopics,
  formatTopicRecovery,
  NO_DELETIONS,
  selectRecoverable,
  type TopicDeletions,
} from '../deleted-topics.ts'
import { evidenceFor, joinTruncated, sortIds } from '../findings.ts'
import { hasLoadedGroups } from './coordinators.ts'
import { listHangingTransactions } from './hanging-transactions.ts'
import { isNotice, type NoticeKind, noticeDisks, noticeRepeatedLines, noticeUpdateStrategies } from './notices.ts'
import { refusesWrites } from './rules.ts'
import { describeStuckDeletions } from './stuck-deletions.ts'
import { judgeLimits } from './tight-limits.ts'
import { NO_USELESS_RESTART } from './warnings.ts'

type ClientFindingKind =
  | 'internal-topic-offline'
  | 'refusing-setting'
  | 'group-outside-log'
  | 'unresponsive-broker'
  | 'slow-broker'
  | 'coordinator-loading'
  | 'open-transaction'
  | 'group-stalled'
  | 'group-may-reset'
  | 'idle-group-outside-log'
  | 'internal-topic-not-creatable'
  | 'deletion-stuck'
  | NoticeKind

export interface ClientFinding {
  readonly kind: ClientFindingKind
  /** The groups, topics, transactional ids or broker ids that the finding is about. */
  readonly names: readonly string[]
  readonly text: string
  /** What to do, or null if the next command of the diagnosis repairs the problem. */
  readonly advice: Message | null
  /** The shell line that the advice leads to. */
  readonly command: Message | null
}

export interface ClientReport {
  /** The findings, the most urgent first. */
  readonly findings: readonly ClientFinding[]
  /** The unusual facts that kdr does not judge. `broker-errors` and `tight-limit` are among the findings too. */
  readonly noticed: readonly ClientFinding[]
  /** What kdr could not read or has left out. These texts are appended to the diagnosis's own list `notSeen`. */
  readonly notSeen: readonly string[]
}

export const EMPTY_CLIENT_REPORT: ClientReport = { findings: [], noticed: [], notSeen: [] }

type KafkaCommands = Pick<PlatformCommands, 'kafka'>

const MAX_NAMES_PER_FINDING = 3
/** The most partitions in an advised reset. More would not fit the screen, and the next diagnosis names the rest. */
const MAX_RESET_PARTITIONS = 20
const LONG_TRANSACTION_MS = minutes(1)

const formatRoundedDuration = (length: Millis): string => formatDuration(Math.round(length / 1000) * 1000)

// Internal topics.

const findOfflineTopics = ({ partitions }: SurveyWith<'partitions'>): readonly ClientFinding[] => {
  return COORDINATOR_TOPICS.flatMap(({ topic, effect }): ClientFinding[] => {
    const rows = [...partitions.value.rowsOf(topic)]
    const offline = rows.filter((row) => refusesWrites(partitions.value, row)).length
    if (offline === 0) return []

    const text =
      offline === rows.length
        ? `${topic} takes no writes: ${effect}`
        : `${topic} takes no writes in ${offline} of ${rows.length} partitions: some ${effect}`
    return [{ kind: 'internal-topic-offline', names: [topic], text, advice: null, command: null }]
  })
}

/**
 * Reports the internal topics that do not exist yet, and would need more replicas (`plannedReplicas`) than there are
 * brokers.
 */
const findUncreatableTopics = (
  survey: SurveyWith<'brokers'>,
  { plannedReplicas }: ClientView,
): readonly ClientFinding[] => {
  const brokerCount = survey.brokers.value.length
  const liveCount = survey.brokers.value.filter(({ registered }) => !isKnownAs(registered, false)).length
  return COORDINATOR_TOPICS.flatMap(({ topic, replicationKey, effect }): ClientFinding[] => {
    const replicas = plannedReplicas.get(topic) ?? 0
    if (replicas <= liveCount) return []

    if (replicas <= brokerCount) {
      // KRaft also places replicas on a broker that is down, provided that it has registered once.
      const cause = `${replicationKey} is ${replicas}, with ${liveCount} of ${brokerCount} brokers up`
      const text = `Kafka may be unable to create ${topic}, and then ${effect}: ${cause}`
      return [{ kind: 'internal-topic-not-creatable', names: [topic], text, advice: null, command: null }]
    }

    const cause = `${replicationKey} is ${replicas}, but the cluster has ${plural(brokerCount, 'broker')}`
    const condition = topic === OFFSETS_TOPIC ? 'Add' : 'If clients need transactions, add'
    const minIsr = topic !== OFFSETS_TOPIC && brokerCount === 1 ? ' and transaction.state.log.min.isr=1' : ''
    return [
      {
        // Many small clusters never need transactions.
        kind: topic === OFFSETS_TOPIC ? 'refusing-setting' : 'internal-topic-not-creatable',
        names: [topic],
        text: `Kafka cannot create ${topic}, so ${effect}: ${cause}`,
        advice: `${condition} brokers, or set ${replicationKey}=${brokerCount}${minIsr} and restart each broker.`,
        command: null,
      },
    ]
  })
}

const findLoadingCoordinators = (loading: readonly number[]): ClientFinding | null =>
  loading.length === 0
    ? null
    : {
        kind: 'coordinator-loading',
        names: sortIds(loading).map(String),
        text:
          `the group coordinator on ${nameBrokers(sortIds(loading))} is still loading ${OFFSETS_TOPIC}: ` +
          'some consumer groups cannot join or commit',
        advice:
          'Wait: a restart would begin the load again. If it takes minutes, the topic has grown too large. ' +
          "Then look in the broker's log-cleaner.log for the reason why it is not compacted.",
        command: null,
      }

// Consumer groups.

const listGroupNames = (positions: readonly CommittedPosition[]): readonly string[] =>
  unique(positions.map(({ group }) => group))

/**
 * Advises an offset reset for the first position's group. It moves only the partitions that are outside the log on the
 * same side, and always to the start, because any later offset could skip records that the group has not read.
 */
const adviseOffsetReset = (
  first: CommittedPosition,
  positions: readonly CommittedPosition[],
  commands: KafkaCommands,
): { readonly effect: string; readonly command: string } => {
  const side = classifyOffset(first)
  const toReset = positions.filter((each) => each.group === first.group && classifyOffset(each) === side)
  const topics = [...Map.groupBy(toReset.slice(0, MAX_RESET_PARTITIONS), ({ topic }) => topic)].map(
    ([topic, rows]) => `${topic}:${sortIds(rows.map(({ partition }) => partition)).join()}`,
  )
  const effect =
    side === 'before-start'
      ? 'to the oldest record that is left'
      : 'to the start of the log (it then skips no record, but may read many twice)'

  return { effect, command: commands.kafka(...buildGroupResetCall(first, topics, '--to-earliest')) }
}

/** Puts the better repair first for a group that a cut has left beyond the end: it reads fewer records twice. */
const withLossRepair = (first: CommittedPosition, advice: string): Message =>
  classifyOffset(first) === 'beyond-end'
    ? advise`If a recovery has reported a loss, run only ${kdr('recover', 'offsets', '--after-loss')}. Otherwise: ${advice}`
    : advice

const describeOtherGroups = (names: readonly string[]): string =>
  names.length > 1 ? `. The same holds for ${joinTruncated(names.slice(1), MAX_NAMES_PER_FINDING)}` : ''

const findStuckGroups = (stuck: readonly WatchedPosition[], commands: KafkaCommands): ClientFinding | null => {
  const [first] = stuck
  if (first === undefined) return null

  const names = listGroupNames(stuck)
  const { effect, command } = adviseOffsetReset(first, stuck, commands)
  const doubt = mayCommitLater(first)
    ? '. A client that resets its offset by itself and commits rarely looks the same for up to a minute'
    : ''
  return {
    kind: 'group-outside-log',
    names,
    text:
      `a consumer group with members stays outside the log: ${describePosition(first)}` +
      `${describeOtherGroups(names)}${doubt}`,
    advice: withLossRepair(first, `Stop the consumers of ${first.group}, then set the group ${effect}:`),
    command,
  }
}

/**
 * Reports the groups with members whose offsets are outside the log, but which are not proven stuck. Their consumers
 * may still reset the offsets by themselves. The proof is missing if kdr has not watched them for long enough, the log
 * is empty, or their subscriptions are unknown.
 */
const findResettingGroups = (
  positions: readonly CommittedPosition[],
  commands: KafkaCommands,
): ClientFinding | null => {
  const [first] = positions
  if (first === undefined) return null

  const names = listGroupNames(positions)
  const { effect, command } = adviseOffsetReset(first, positions, commands)
  return {
    kind: 'group-may-reset',
    names,
    text: `a consumer group with members is outside the log: ${describePosition(first)}${describeOtherGroups(names)}`,
    advice: withLossRepair(
      first,
      `Consumers with a reset policy continue by themselves. If they fail, stop them and set the group ${effect}:`,
    ),
    command,
  }
}

const findIdleGroups = (positions: readonly CommittedPosition[], commands: KafkaCommands): ClientFinding | null => {
  const [first] = positions
  if (first === undefined) return null

  const names = listGroupNames(positions)
  const count = plural(names.length, 'group without members is', 'groups without members are')
  const { effect, command } = adviseOffsetReset(first, positions, commands)
  return {
    kind: 'idle-group-outside-log',
    names,
    text: `${count} outside the log: ${joinTruncated(names, MAX_NAMES_PER_FINDING)}`,
    advice: withLossRepair(first, `If a consumer fails at its start, set its group ${effect}:`),
    command,
  }
}

/**
 * Reports the groups whose committed offsets do not advance. If an offset has moved earlier during `kdr diagnose
 * --watch`, it must stand still for longer. Otherwise a consumer that commits rarely would be reported between any two
 * commits.
 */
const findStalledGroups = (
  watched: readonly WatchedPosition[],
  { groups, watchedSince }: ClientView,
  commands: KafkaCommands,
): ClientFinding | null => {
  const stalled = watched.filter(
    (each) => isStalled(each) && (each.since === watchedSince || hasMissedRareCommit(each)),
  )
  const [first] = stalled
  if (first === undefined) return null

  const names = listGroupNames(stalled)
  const isStreams = groups.known && groups.value.groups.some((each) => each.group === first.group && each.isStreams)
  return {
    kind: 'group-stalled',
    names,
    text: `consumer group ${describeStall(first, stalled)}${describeOtherGroups(names)}`,
    advice: 'Unless its consumers commit that rarely, read their logs or restart them. This shows their hosts:',
    command: isStreams
      ? commands.kafka('kafka-streams-groups', ['--describe', '--members', '--group', first.group])
      : commands.kafka('kafka-consumer-groups', ['--describe', '--group', first.group]),
  }
}

/**
 * Replaces a finding about groups outside the log if their topics were deleted. A reset of such a group would make it
 * read the new records twice once the topic is back, so the only advice is the recovery of the topic.
 */
const withDeletedTopics = (
  finding: ClientFinding | null,
  positions: readonly CommittedPosition[],
  diagnosis: Diagnosis,
  { topics, lost }: TopicDeletions,
): ClientFinding | null => {
  const beyond = positions.filter((each) => classifyOffset(each) === 'beyond-end')
  const [first] = beyond
  if (finding === null || first === undefined) return finding
  const hasGroup = ({ name }: { readonly name: string }) => beyond.some(({ topic }) => topic === name)
  const deleted = lost.some(hasGroup) ? lost : selectRecoverable(topics).filter(hasGroup)
  if (deleted.length === 0) {
    const mayBeDeleted = diagnosis.storedData !== undefined || diagnosis.recovery !== null
    const offer = advise`If the topic was deleted, first bring it back: ${kdr('recover', 'topic', first.topic)}`
    return mayBeDeleted ? { ...finding, advice: advise`${offer}. ${finding.advice}` } : finding
  }

  const names = listGroupNames(beyond.filter(({ topic }) => deleted.some(({ name }) => name === topic)))
  const groups = `${plural(names.length, 'group holds', 'groups hold')} old offsets`
  const text = `${describeDeletedTopics(deleted)}. ${groups}: ${joinTruncated(names, MAX_NAMES_PER_FINDING)}`
  // The diagnosis itself advises on a loss.
  if (deleted === lost) return { ...finding, names, text, advice: null, command: null }
  const advice = advise`If that was intended, run ${kdr('assess', '--accept-reset')}, and diagnose again. Otherwise:`
  return { ...finding, names, text, advice, command: formatTopicRecovery(deleted) }
}

/**
 * Splits the committed offsets that are outside the log into three lists: those of groups whose members are `stuck`,
 * those of groups whose members may still be `resetting` their offsets, and those of `idle` groups without members.
 */
const splitOutsidePositions = (sample: GroupSample, { watched }: ClientView) => {
  const streams = new Set(sample.groups.flatMap(({ group, isStreams }) => (isStreams ? [group] : [])))
  const withProtocol = <T extends CommittedPosition>(each: T): T =>
    streams.has(each.group) ? { ...each, isStreams: true } : each
  const outside = listPositionsOutsideLog(sample).map(withProtocol)
  const running = new Set(sample.groups.filter(isGroupRunning).map(({ group }) => group))
  const idle = outside.filter(({ group }) => !running.has(group))
  if (!watched.known) return { stuck: [], resetting: outside.filter(({ group }) => running.has(group)), idle }

  const ofMembers = watched.value.filter(isOutsideLog).map(withProtocol)
  const stuck = ofMembers.filter(staysOutsideLog)
  const [stuckGroups, watchedGroups] = [new Set(listGroupNames(stuck)), new Set(listGroupNames(ofMembers))]
  return {
    stuck,
    resetting: ofMembers.filter(({ group }) => !stuckGroups.has(group)),
    idle: idle.filter(({ group }) => !watchedGroups.has(group)),
  }
}

/** Lists what kdr could not read about the consumer groups. */
const listUnseenGroups = (survey: Survey, { groups, watched }: ClientView): readonly string[] => {
  if (findLack(survey, 'groups') !== null) return []
  if (!groups.known) return [`the consumer groups: ${groups.why}`]

  const { total, unread, unlisted } = groups.value
  const unmeasured = groups.value.groups
    .flatMap(({ partitions }) => partitions.filter(({ start, end }) => start === null || end === null))
    .filter((partition) => survey.partitions.known && survey.partitions.value.find(partition) !== undefined)
  const partitions = unique(unmeasured.map(formatPartition))
  return compact([
    ...[...unread].map(([why, count]) => {
      const reason = why === 'GROUP_AUTHORIZATION_FAILED' ? `kdr may not DESCRIBE them (${why})` : why
      return `the offsets of ${count} of ${plural(total, 'consumer group')}: ${reason}`
    }),
    ...unlisted.map(({ broker, why }) => `the consumer groups of broker ${broker}: ${why}`),
    partitions.length > 0 &&
      `whether groups are inside the log of ${joinTruncated(partitions, MAX_NAMES_PER_FINDING)}: no answer`,
    !watched.known && `the members of the consumer groups: ${watched.why}`,
  ])
}

// Transactions and brokers.

/**
 * Reports transactions that have been open for long, but that their coordinator will end. hanging-transactions.ts finds
 * those that will never end. The `owner` of a transaction is its description by the coordinator.
 */
const findLongTransactions = (survey: SurveyWith<'transactions'>, commands: KafkaCommands): ClientFinding | null => {
  const hanging = new Set(listHangingTransactions(survey.transactions.value))
  const longOpen = survey.transactions.value
    .flatMap((each) => (each.owner === undefined || hanging.has(each) ? [] : [{ ...each, ...each.owner }]))
    .filter(({ startedAt }) => survey.takenAt - startedAt > LONG_TRANSACTION_MS)
    .sort((a, b) => a.startedAt - b.startedAt)
  const [oldest] = longOpen
  if (oldest === undefined) return null

  const { transactionalId, startedAt, timeout } = oldest
  const names = unique(longOpen.map((each) => each.transactionalId))
  const partitions = longOpen.flatMap((each) => (each.transactionalId === transactionalId ? [each.partition] : []))
  const expiresAt = startedAt + timeout
  const expiry =
    expiresAt > survey.takenAt
      ? `It expires in ${formatRoundedDuration(expiresAt - survey.takenAt)}, at ${formatInstant(expiresAt)}`
      : `It expired at ${formatInstant(expiresAt)}, but its coordinator has not ended it`
  const others =
    names.length > 1 ? `. Also open for over a minute: ${joinTruncated(names.slice(1), MAX_NAMES_PER_FINDING)}` : ''
  return {
    kind: 'open-transaction',
    names,
    text:
      `transaction ${transactionalId} has been open for ${formatRoundedDuration(survey.takenAt - startedAt)}, and blocks ` +
      `read_committed consumers of ${joinTruncated(partitions, MAX_NAMES_PER_FINDING)}. ${expiry}${others}`,
    advice:
      'If its producer has died, start it again with the same transactional id. ' +
      'kdr does not abort the transaction, because the producer may still commit it. This shows its state:',
    command: commands.kafka('kafka-transactions', ['describe', '--transactional-id', transactionalId]),
  }
}

/** Reports long transactions before Kafka 3.0, where only the partition leaders describe them, without their id. */
const findUnnamedTransactions = ({ transactions, takenAt }: SurveyWith<'transactions'>): ClientFinding | null => {
  const long = transactions.value
    .flatMap(({ lastRecordAt, ...each }) =>
      lastRecordAt === undefined || each.hangs !== false ? [] : [{ ...each, age: takenAt - lastRecordAt }],
    )
    .filter(({ age }) => age > LONG_TRANSACTION_MS)
    .sort((a, b) => b.age - a.age)
  const [oldest] = long
  if (oldest === undefined) return null

  const names = unique(long.map(({ producerId }) => `producer ${producerId}`))
  const partitions = long.flatMap((each) => (each.producerId === oldest.producerId ? [each.partition] : []))
  const others = names.length > 1 ? `. The same holds for ${joinTruncated(names.slice(1), MAX_NAMES_PER_FINDING)}` : ''
  return {
    kind: 'open-transaction',
    names,
    text:
      `an open transaction of producer ${oldest.producerId} blocks read_committed consumers of ` +
      `${joinTruncated(partitions, MAX_NAMES_PER_FINDING)}. Its last record is ${formatRoundedDuration(oldest.age)} old${others}`,
    advice:
      'If its producer has died, start it again with the same transactional id, or wait for its timeout. ' +
      'Kafka before 3.0 shows neither the id nor the timeout.',
    command: null,
  }
}

/**
 * Reports a slow or unresponsive broker. If the broker gives no answer at all, kdr cannot tell a pause from a network
 * that only keeps kdr out, and so advises no restart.
 */
const findSlowBroker = (
  survey: Survey,
  { verdict, isSlowVerdict }: Diagnosis,
  { slowBrokers }: ClientView,
  hasPlatform: boolean,
): ClientFinding | null => {
  const silent = slowBrokers.filter(isUnresponsive)
  const reported = silent.length > 0 ? silent : slowBrokers
  const [slowest] = reported.toSorted((a, b) => b.time - a.time)
  if (slowest === undefined) return null

  const ids = sortIds(reported.map(({ broker }) => broker))
  const subject = `${ids.length === 1 ? 'broker' : 'brokers'} ${joinTruncated(ids)}`
  const [time, othersTime] = [formatDuration(slowest.time), formatDuration(slowest.othersTime)]
  const observation =
    silent.length > 0
      ? `${subject} left ${slowest.unanswered} requests of kdr unanswered for ${time} each; the others took ${othersTime}`
      : `${subject} ${ids.length === 1 ? 'answers' : 'answer'} much more slowly than the others ` +
        `(${slowest.timedOut ? 'over' : 'up to'} ${time}, against ${othersTime})`
  const finding = { kind: silent.length > 0 ? 'unresponsive-broker' : 'slow-broker', names: ids.map(String) } as const
  if (isSlowVerdict) return { ...finding, text: observation, advice: null, command: null }

  const reachable = findBrokerById(survey, slowest.broker)?.reachable
  if (silent.length > 0 && (reachable === undefined || !isKnownTrue(reachable))) {
    const advice = 'It may pause, or only kdr may be unable to reach it. Check the network and its garbage collection.'
    return { ...finding, text: observation, advice, command: null }
  }

  const text = `${observation}. That can also delay writes with acks=all to other leaders`
  const check = 'Check its garbage collection, CPU, disk and network.'
  if (verdict === 'unknown') return { ...finding, text, advice: check, command: null }

  const restart = ['--broker', slowest.broker]
  const command = hasPlatform ? kdr('recover', 'single-broker', ...restart) : kdr('show', 'single-broker', ...restart)
  return { ...finding, text, advice: `${check} If it needs a restart:`, command }
}

const findStuckDeletions = (survey: Survey): ClientFinding | null => {
  const stuck = describeStuckDeletions(survey)
  return stuck && { kind: 'deletion-stuck', ...stuck, command: null }
}

interface ClientContext {
  readonly commands: KafkaCommands
  readonly hasPlatform: boolean
  readonly deletions?: TopicDeletions | undefined
  /** The used share from which a disk is noticed. */
  readonly diskUsed: number
  /** Set if the cluster is in a pair whose write block is a size limit of 0. */
  readonly blocksBySize: boolean
}

/**
 * Collects all findings about clients. While Kafka itself fails, it reports only the internal topics, because the other
 * findings would be consequences of that failure.
 */
export const judgeClients = (
  survey: Survey,
  diagnosis: Diagnosis,
  view: ClientView,
  { commands, hasPlatform, deletions = NO_DELETIONS, diskUsed, blocksBySize }: ClientContext,
): ClientReport => {
  // The diagnosis of the servers names the facts of the survey that are unread, and `listUnseenGroups` the others.
  const offline = hasFacts(survey, 'partitions') ? findOfflineTopics(survey) : []
  const uncreatable = hasFacts(survey, 'brokers') ? findUncreatableTopics(survey, view) : []
  const limits = judgeLimits({ survey, limits: view.limits, commands, blocksBySize })
  const noticed = compact<ClientFinding>([
    ...noticeRepeatedLines(survey, spellCommands(diagnosis.because)),
    ...limits.filter(isNotice),
    noticeDisks(survey, diskUsed, diagnosis.fullDisks?.brokers),
    ...noticeUpdateStrategies(survey),
  ])
  if (isKafkaFailing(diagnosis)) return { findings: [...offline, ...uncreatable], noticed, notSeen: [] }

  const sample = view.groups.known && view.groups.value
  const outside = sample && splitOutsidePositions(sample, view)
  const findings = compact([
    ...offline,
    ...limits.filter(({ kind }) => kind === 'refusing-setting'),
    ...uncreatable.filter(({ kind }) => kind === 'refusing-setting'),
    outside && withDeletedTopics(findStuckGroups(outside.stuck, commands), outside.stuck, diagnosis, deletions),
    findSlowBroker(survey, diagnosis, view, hasPlatform),
    sample && findLoadingCoordinators(sample.loading.filter((id) => !hasLoadedGroups(survey, id))),
    hasFacts(survey, 'transactions') && findLongTransactions(survey, commands),
    hasFacts(survey, 'transactions') && findUnnamedTransactions(survey),
    view.watched.known && findStalledGroups(view.watched.value, view, commands),
    outside &&
      withDeletedTopics(findResettingGroups(outside.resetting, commands), outside.resetting, diagnosis, deletions),
    outside && withDeletedTopics(findIdleGroups(outside.idle, commands), outside.idle, diagnosis, deletions),
    ...uncreatable.filter(({ kind }) => kind !== 'refusing-setting'),
    findStuckDeletions(survey),
    ...noticed.filter(({ kind }) => kind === 'broker-errors' || kind === 'tight-limit'),
  ])
  return { findings, noticed, notSeen: diagnosis.verdict === 'unknown' ? [] : listUnseenGroups(survey, view) }
}

/** The kinds of finding that fail a cluster whose servers are healthy, each with the source of its evidence. */
const VERDICT_SOURCES: Partial<Record<ClientFindingKind, string>> = {
  'refusing-setting': 'DescribeConfigs, log of the broker',
  'group-outside-log': 'OffsetFetch, ListOffsets',
}

/**
 * Whether clients suffer from this finding, or soon will, until a person acts. Other kinds of finding may be normal for
 * the cluster, or end by themselves.
 */
export const needsRepair = ({ kind }: ClientFinding): boolean =>
  kind in VERDICT_SOURCES || kind === 'unresponsive-broker'

/** Returns the finding that changes the verdict of the servers, or undefined if their verdict stays. */
export const findVerdictFinding = ({ verdict }: Diagnosis, { findings }: ClientReport): ClientFinding | undefined =>
  verdict === 'healthy' ? findings.find(({ kind }) => kind in VERDICT_SOURCES) : undefined

/** Merges the findings about clients into the diagnosis of the servers. Only the verdict `healthy` can change. */
export const addClientReport = (ofServers: Diagnosis, report: ClientReport): Diagnosis => {
  const diagnosis = { ...ofServers, notSeen: [...ofServers.notSeen, ...report.notSeen] }
  const stuck = findVerdictFinding(ofServers, report)
  if (stuck === undefined) return diagnosis

  const problem = {
    verdict: 'at-risk',
    because: stuck.text,
    instead: stuck.advice === null ? ofServers.instead : joinAdvice(compact([stuck.advice, stuck.command]), ' '),
  } as const
  return {
    ...diagnosis,
    ...problem,
    evidence: [evidenceFor(problem.verdict, stuck.text, VERDICT_SOURCES[stuck.kind] ?? ''), ...diagnosis.evidence],
    compound: [problem.verdict],
    mainLayer: 'applications',
    incidents: [{ ...problem, layer: 'applications', brokers: [], ...NO_RECOVERY, consequenceOf: null }],
    // The cure of a setting may include a restart.
    doNot: stuck.kind === 'refusing-setting' ? [] : [NO_USELESS_RESTART.text],
  }
}

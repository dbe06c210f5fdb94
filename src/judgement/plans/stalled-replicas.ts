// Explains why a replica on a running broker does not catch up, or is not compacted. Such a finding is a "stall".
//
// `explainLaggingReplicas` finds the causes in one survey. When a recovery waits for replicas to catch up, it polls
// surveys and passes them to `createStallDetector`, which finds the replicas that stand still. replica-repairs.ts plans
// the repairs. The end of this file plans the removal of throttles.
//
// A "copy" is the log of a partition on one broker. A "link" is the connection over which one follower fetches from one
// leader.

import { compact, sumBy, unique } from '../../collections.ts'
import type { TaskProgress } from '../../engine/task.ts'
import { advise, joinAdvice, kdr, type Message, nameLoss } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { hasFacts, listAllBrokerIds, type SurveyWith } from '../../model/facts.ts'
import { valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { isFetcherEvent, type ReplicaLogEvent } from '../../model/node.ts'
import { formatPartition, type PartitionRow, parsePartition } from '../../model/partitions.ts'
import { findBrokerNode, type LaggingReplica, type ReplicationThrottle, type Survey } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { formatBytes, formatDuration, type Instant, MIB, type Millis, minutes, seconds } from '../../units.ts'
import { isBrokerUp, listFailedLogDirs } from '../brokers/status.ts'
import { explainStalledLinks } from './stall-evidence.ts'
import { adviseFollowerRestart, adviseOnStalledLinks, listStalledFollowers } from './stalled-links.ts'

/** A replica that does not catch up or is not compacted, with its cause. */
export interface ReplicaStall {
  /**
   * The cause of the stall.
   * - `damaged-leader`: the follower rejects the leader's records as corrupt.
   * - `failed-fetcher`: the follower has stopped fetching, because the leader's records do not fit its own copy.
   * - `throttle`: a replication throttle slows the replica down.
   * - `fetch-error`: the follower logs some other error while fetching.
   * - `unopened`: the broker runs, but answers requests for this replica with an error.
   * - `other-topic-id`: like `unopened`, and the broker has logged that the folder has the id of another topic.
   * - `unexplained`: kdr finds no cause.
   * - `uncleanable`: the log cleaner has stopped compacting this copy after an error.
   * - `unloadable`: the broker cannot load this copy as a coordinator (failed-coordinators.ts).
   */
  readonly cause:
    | 'damaged-leader'
    | 'failed-fetcher'
    | 'throttle'
    | 'fetch-error'
    | 'unopened'
    | 'other-topic-id'
    | 'unexplained'
    | 'uncleanable'
    | 'unloadable'
  readonly row: PartitionRow
  readonly broker: number
  /** The log end offset of the replica, or null if it is not known. */
  readonly end: number | null
  /**
   * Whether a single survey proves the cause. If not, the stall counts only once the replica is seen to stand still.
   */
  readonly isProven: boolean
  /** A sentence that names the partition and the cause. */
  readonly because: string
  /** What to do by hand, or null if kdr has a repair. */
  readonly instead: Message | null
  /** The log says that the fetcher has given the partition up, for whatever reason. */
  readonly hasFetcherFailed?: true
  /**
   * For how long the replica has copied nothing. It is set only once a recovery has given up waiting for the replica.
   */
  readonly timedOutAfter?: Millis
}

export const DAMAGE_PATTERN = /^(?:CorruptRecord|InvalidRecord|BufferUnderflow|Zip)Exception/

/**
 * Matches the errors of a follower's append that come from its own copy: from its offsets, indexes or producer state.
 * Fetching the copy again repairs these. A fetcher also fails when the broker lacks memory, a disk or the newest
 * metadata, and a new copy would not repair that. `BufferOverflow` means that an index file has no free entry.
 */
const OWN_COPY_ERROR_PATTERN = new RegExp(
  '^(?:(?:OffsetsOutOfOrder|UnexpectedAppendOffset|InvalidOffset|OffsetOutOfRange|\\w+OffsetOverflow|CorruptIndex|' +
    'BufferOverflow|CorruptSnapshot|InvalidProducerEpoch|ProducerFenced|OutOfOrderSequence|InvalidTxnState|' +
    'TransactionCoordinatorFenced)Exception|IllegalStateException: Offset mismatch)',
)

const listEvents = (now: Survey, broker: number): readonly ReplicaLogEvent[] =>
  findBrokerNode(now, broker)?.replicaEvents ?? []

const quoteError = ({ error }: ReplicaLogEvent): string => (error === null ? '' : ` (${error})`)

/** Lists the in-sync replicas on serving brokers, in the order of the assignment, without the brokers in `except`. */
export const listOtherCopies = (
  now: Survey,
  { replicas, isr }: PartitionRow,
  except: readonly number[],
): readonly number[] => replicas.filter((id) => isr.includes(id) && !except.includes(id) && isBrokerUp(now, id))

export const findRow = ({ partitions }: Survey, partition: TopicPartition): PartitionRow | undefined =>
  partitions.known ? partitions.value.find(partition) : undefined

export const toReplicaKey = ({ row, broker }: Pick<ReplicaStall, 'row' | 'broker'>): string =>
  `${formatPartition(row)} ${broker}`

/** Only the advice depends on this list: a guard refuses to change replicas while the reassignments are unread. */
export const listReassigningPartitions = ({ reassigning }: Survey): ReadonlySet<string> =>
  new Set(valueForDisplay(reassigning, []).map(formatPartition))

/**
 * The advice for a partition that is being reassigned. kdr does not repair such a partition itself: its repair is a new
 * reassignment, which Kafka could complete before the replicas of the old one are in sync.
 */
const CANCEL_ADVICE = 'cancel its reassignment (kafka-reassign-partitions --cancel)'

/** Lists the intact copies that a cancellation would keep. It deletes those that the reassignment has added. */
const listCopiesAfterCancel = (now: Survey, row: PartitionRow, damaged: number): readonly number[] => {
  const move = valueForDisplay(now.reassigning, []).find((each) => formatPartition(each) === formatPartition(row))
  return listOtherCopies(now, row, [damaged, ...(move?.adding ?? [])])
}

const adviseAgainstCancel = (name: string): string =>
  `do not cancel the reassignment of ${name}: that would delete its only intact copies`

/** Advises the repair by hand of a leader's damaged copy. Returns null if kdr can repair it. */
const adviseOnDamagedLeader = (now: Survey, row: PartitionRow, isMoving: boolean): Message | null => {
  const [other] = listOtherCopies(now, row, [row.leader])
  const name = formatPartition(row)
  if (other === undefined)
    return advise`bring back a broker that has ${name} in sync. If there is none, back up the topic.
      Then kafka-delete-records can remove the damage, but it deletes
      ${nameLoss(`all records of ${name} up to the end of the damaged batch`)}, also the intact ones`
  if (!isMoving) return null

  const [kept] = listCopiesAfterCancel(now, row, row.leader)
  if (kept === undefined)
    return (
      `${adviseAgainstCancel(name)}. Reassign it with broker ${other} first and without broker ${row.leader} ` +
      `(kafka-reassign-partitions --execute --additional), and elect broker ${other} (kafka-leader-election)`
    )
  return (
    `${name}: ${CANCEL_ADVICE}. Put broker ${kept} first in its replicas, and elect it (kafka-leader-election). ` +
    `Then reassign it again, without broker ${row.leader}`
  )
}

/** Advises the repair by hand of a follower's copy. Returns null if kdr can repair it. */
export const adviseOnFollower = (now: Survey, row: PartitionRow, broker: number, isMoving: boolean): Message | null => {
  const name = formatPartition(row)
  if (isMoving)
    return listCopiesAfterCancel(now, row, broker).length > 0
      ? `${name}: ${CANCEL_ADVICE}, and start it again`
      : advise`${adviseAgainstCancel(name)}. Instead, ${adviseMovingCopyAside(name, broker)}`
  const down = row.replicas.filter((id) => !isBrokerUp(now, id))
  return down.length === 0 ? null : `bring ${nameBrokers(down)} back, or restart broker ${broker}`
}

interface ReplicaCircumstances {
  /** What the broker has last logged about this replica. */
  readonly logged: ReplicaLogEvent | undefined
  /** The partition is being reassigned. */
  readonly isMoving: boolean
}

/**
 * Advises moving a copy aside. The broker then fetches the partition again, and the operator still has the old copy.
 */
const adviseMovingCopyAside = (name: string, broker: number): Message =>
  advise`stop broker ${broker}, move the folder ${name} and cleaner-offset-checkpoint out of its log directory, then run ${kdr('diagnose')}`

/**
 * Explains a replica that its broker has not opened. With ZooKeeper, a broker logs the reason once, often only in
 * state-change.log, and does not try again. `refusal` is the error that the broker answers with, and `isLogged` means
 * that it has logged another topic id.
 */
const explainUnopened = (row: PartitionRow, broker: number, refusal: string, isLogged: boolean): ReplicaStall => {
  const [name, stall] = [formatPartition(row), { row, broker, end: null, isProven: isLogged }]
  const subject = `${name} on broker ${broker} has not begun to follow its leader`
  const repair = adviseMovingCopyAside(name, broker)
  if (isLogged) {
    const because = `${subject}: its partition.metadata has another topic id than the cluster`
    const instead = advise`if broker ${row.leader} has the cluster's topic id: ${repair}`
    return { ...stall, cause: 'other-topic-id', because, instead }
  }
  const instead = advise`if that lasts, search the logs of broker ${broker} for ${name}, also state-change.log.
      If its partition.metadata has another topic id than the leader's: ${repair}`
  return { ...stall, cause: 'unopened', because: `${subject}: the broker answers ${refusal}`, instead }
}

/** Finds the cause for one lagging replica, from the survey and from what its broker has logged. */
const explainReplica = (
  now: Survey,
  row: PartitionRow,
  { partition, broker, end, refusal, leaderDamage, throttledTo }: LaggingReplica,
  { logged, isMoving }: ReplicaCircumstances,
): ReplicaStall => {
  if (refusal !== undefined) return explainUnopened(row, broker, refusal, logged?.kind === 'other-topic-id')

  // A log line about another leader or offset is out of date.
  const event = logged?.leader === row.leader && (logged.offset ?? end) === end ? logged : undefined
  const stall = { row, broker, end, isProven: true }
  const subject = `${partition} on broker ${broker}`
  const isInvalid =
    event?.kind === 'invalid-fetch' || (event?.kind === 'fetch-error' && DAMAGE_PATTERN.test(event.error ?? ''))
  if (leaderDamage !== undefined || isInvalid) {
    const proof = leaderDamage ?? `broker ${broker} logs invalid messages after offset ${end}`
    const because = `${subject} cannot catch up: the copy of its leader, broker ${row.leader}, is damaged (${proof})`
    return { ...stall, cause: 'damaged-leader', because, instead: adviseOnDamagedLeader(now, row, isMoving) }
  }

  if (event?.kind === 'fetcher-failed') {
    const because = `${subject} cannot catch up: its fetcher has marked the partition as failed${quoteError(event)}`
    const failed = { ...stall, because, hasFetcherFailed: true } as const
    if (event.offset !== null && OWN_COPY_ERROR_PATTERN.test(event.error ?? ''))
      return { ...failed, cause: 'failed-fetcher', instead: adviseOnFollower(now, row, broker, isMoving) }
    const instead = advise`repair the cause that the log of broker ${broker} shows, then ${adviseFollowerRestart(broker)}`
    return { ...failed, cause: 'fetch-error', instead }
  }

  if (throttledTo !== undefined) {
    const throttle = `${subject} is held back by a replication throttle of ${formatBytes(throttledTo)}/s`
    if (!now.reassigning.known) {
      const instead = 'remove the throttle, unless a reassignment needs it (kafka-reassign-partitions --list)'
      return { ...stall, cause: 'throttle', because: throttle, instead }
    }
    if (!isMoving)
      return { ...stall, cause: 'throttle', because: `${throttle} that no reassignment needs`, instead: null }
    const raise = 'wait, or raise the throttle (kafka-reassign-partitions --execute --additional --throttle)'
    return { ...stall, cause: 'throttle', because: `${throttle}, for its reassignment`, instead: raise }
  }

  if (event !== undefined) {
    const because = `${subject} gets an error from its leader, broker ${row.leader}${quoteError(event)}`
    return { ...stall, cause: 'fetch-error', because, instead: `read the log of broker ${row.leader}` }
  }

  const because =
    end === null
      ? `${subject} is not in sync, and the broker does not say how much it has copied`
      : `${subject} copies nothing from broker ${row.leader}, and kdr finds no cause`
  return { ...stall, cause: 'unexplained', isProven: false, because, instead: adviseOnStalledLinks([stall]) }
}

/** Whether the connection to the leader may be the cause, because no cause within this replica is known. */
export const mayBeCutOff = ({ cause }: ReplicaStall): boolean => cause === 'unexplained' || cause === 'fetch-error'

/**
 * Returns a lookup that takes a follower and a leader, and lists the stalled replicas which suggest that the connection
 * between them is broken. Only replicas outside the ISR are evidence, because the follower of an idle partition stays
 * in the ISR without fetching. A replica that a reassignment adds starts outside the ISR anyway, so it counts only
 * while it is still empty.
 */
export const indexStalledLinks = (now: Survey, lagging: readonly ReplicaStall[]) => {
  const adding = new Set(
    // If the reassignments are unread, every stalled replica counts against its link.
    valueOrSafeChoice(now.reassigning, []).flatMap((move) => move.adding.map((id) => `${formatPartition(move)} ${id}`)),
  )
  const isBeingFilled = (stall: ReplicaStall) => adding.has(toReplicaKey(stall)) && (stall.end ?? 0) > 0
  const byLink = Map.groupBy(
    lagging.filter((stall) => mayBeCutOff(stall) && !isBeingFilled(stall)),
    ({ broker, row }) => `${broker} ${row.leader}`,
  )
  return (follower: number, leader: number): readonly ReplicaStall[] => byLink.get(`${follower} ${leader}`) ?? []
}

/**
 * Takes back kdr's own repair of a failed follower where it is unsafe, and advises a repair by hand instead. That
 * repair deletes the follower's copy. It is unsafe if other replicas from the same leader stall too, or if several
 * followers of the partition have failed.
 */
const withholdDeletions = (now: Survey, lagging: readonly ReplicaStall[]): readonly ReplicaStall[] => {
  const listStalledOnLink = indexStalledLinks(now, lagging)
  const isDeletable = ({ cause, instead }: ReplicaStall) => cause === 'failed-fetcher' && instead === null
  const failed = Map.groupBy(lagging.filter(isDeletable), ({ row }) => formatPartition(row))

  return lagging.map((stall) => {
    if (!isDeletable(stall)) return stall
    const { broker, row } = stall
    const others = listStalledOnLink(broker, row.leader)
    if (others.length > 0) {
      const wait = `let the other replicas on broker ${broker} catch up first`
      return { ...stall, instead: advise`${wait}. If they make no progress, ${adviseOnStalledLinks(others)}` }
    }

    // With several failed followers, Kafka cannot complete the reassignment that removes one of them, and the leader
    // may have the only good copy.
    const name = formatPartition(row)
    if (failed.get(name)?.length === 1) return stall
    // Restarting the followers would not help. Once a person has repaired all but one, kdr repairs the last one.
    const several = `several followers of ${name} have failed, so kdr deletes none of their copies`
    const keep = 'Repair one by hand, and keep its old folder, which may have records that the leader lacks'
    return { ...stall, instead: advise`${several}. ${keep}: ${adviseMovingCopyAside(name, broker)}` }
  })
}

/**
 * Lists every replica on a running broker that is outside the ISR, with its cause. Brokers with a failed log directory
 * are left out, because their disk has to be repaired instead.
 */
export const explainLaggingReplicas = (now: SurveyWith<'lagging' | 'partitions'>): readonly ReplicaStall[] => {
  if (now.lagging.value.length === 0) return []

  const moving = listReassigningPartitions(now)
  const lagging = [...Map.groupBy(now.lagging.value, ({ broker }) => broker)].flatMap(([broker, replicas]) => {
    if (listFailedLogDirs(now, broker).length > 0) return []
    const events = new Map(
      listEvents(now, broker).flatMap((each) => (isFetcherEvent(each) ? [[each.partition, each]] : [])),
    )
    return replicas.flatMap((each) => {
      const row = findRow(now, parsePartition(each.partition))
      if (row === undefined || row.leader < 0 || row.isr.includes(broker)) return []
      const circumstances = { logged: events.get(each.partition), isMoving: moving.has(each.partition) }
      return [explainReplica(now, row, each, circumstances)]
    })
  })
  return withholdDeletions(now, lagging)
}

/** Lists the copies that the log cleaner skips from now on. They grow until the disk is full. */
export const listUncleanableReplicas = (now: SurveyWith<'brokers' | 'partitions'>): readonly ReplicaStall[] => {
  const uncleanable = listAllBrokerIds(now).flatMap((broker) =>
    listEvents(now, broker).flatMap((event) => {
      const row = event.kind === 'uncleanable' ? findRow(now, parsePartition(event.partition ?? '')) : undefined
      return row?.replicas.includes(broker) === true ? [{ broker, event, row }] : []
    }),
  )
  const moving = listReassigningPartitions(now)

  return [...Map.groupBy(uncleanable, ({ row }) => formatPartition(row))].flatMap(([name, copies]) => {
    const brokers = copies.map(({ broker }) => broker)
    return copies.map(({ broker, event, row }): ReplicaStall => {
      const isCurable = DAMAGE_PATTERN.test(event.error ?? '') && listOtherCopies(now, row, brokers).length > 0
      return {
        cause: 'uncleanable',
        row,
        broker,
        end: null,
        isProven: true,
        because: `the log cleaner of broker ${broker} has given up ${name}, which now grows${quoteError(event)}`,
        instead: isCurable
          ? adviseOnFollower(now, row, broker, moving.has(name))
          : `repair the cause that the log of broker ${broker} shows for ${name}, then restart that broker`,
      }
    })
  })
}

type DeadCleaner = Pick<ReplicaStall, 'broker' | 'because' | 'instead'>

/** Lists the brokers whose log cleaner has died. A restart repairs that, unless the cleaner has died repeatedly. */
export const listDeadCleaners = (now: SurveyWith<'brokers'>): readonly DeadCleaner[] =>
  listAllBrokerIds(now).flatMap((broker) => {
    const event = listEvents(now, broker).find(({ kind }) => kind === 'cleaner-died')
    if (event === undefined) return []
    const died = `the log cleaner of broker ${broker} has died${event.repeated ? ' again' : ''}${quoteError(event)}`
    // A NumberFormatException means a corrupt cleaner-offset-checkpoint, because the cleaner parses no other numbers.
    const repair = event.error?.startsWith('NumberFormatException')
      ? `empty the file cleaner-offset-checkpoint in each log directory of broker ${broker}`
      : `repair the cause that the log of broker ${broker} shows`
    const byHand = `${repair}, then restart that broker`
    return [{ broker, because: `${died}: compacted topics grow`, instead: event.repeated ? byHand : null }]
  })

/** Describes the first finding, and says how many others there are. */
export const describeStallFindings = ([first, ...more]: readonly Pick<ReplicaStall, 'because'>[]): string =>
  `${first?.because}${more.length > 0 ? `; and ${more.length} more` : ''}`

/** Whether waiting cannot help this replica. */
export const isHopeless = ({ cause }: ReplicaStall): boolean =>
  cause === 'damaged-leader' || cause === 'failed-fetcher' || cause === 'other-topic-id'

/**
 * How long a replica must stand still to count as stalled. The time is shorter if its cause is one that waiting cannot
 * cure (`hopeless`).
 */
const REPLICA_STALL_TIMEOUT_MS = { slow: seconds(30), hopeless: seconds(10) }

/**
 * How long a recovery waits for a replica that copies nothing. `suspected` applies if the run was started to repair
 * these replicas. Otherwise it waits longer, because a broker that has just started may need minutes.
 */
const NO_PROGRESS_TIMEOUT_MS = { suspected: minutes(1), other: minutes(5) }
/** The size of a fetch, after which a throttled follower pauses: replica.fetch.response.max.bytes, with a margin. */
const THROTTLED_FETCH_BYTES = 20 * MIB

/**
 * Returns a function to call with each new survey. It returns the replicas whose log end offset has not changed within
 * `timeout`, each with that time. A throttled replica gets extra time for the pause after a fetch.
 */
const createProgressTimer = (timeout: Millis) => {
  let lastChanges = new Map<string, { readonly end: number | null; readonly since: Instant }>()
  return ({ lagging, takenAt }: SurveyWith<'lagging'>): ReadonlyMap<string, Millis> => {
    const [previousChanges, timedOut] = [lastChanges, new Map<string, Millis>()]
    lastChanges = new Map()
    for (const { partition, broker, end, refusal, throttledTo } of lagging.value) {
      // Without an answer of the broker, kdr cannot tell whether the replica copies.
      if (end === null && refusal === undefined) continue
      const key = `${partition} ${broker}`
      const previous = previousChanges.get(key)
      const since = previous?.end === end ? previous.since : takenAt
      lastChanges.set(key, { end, since })
      const pause = throttledTo === undefined ? 0 : seconds(THROTTLED_FETCH_BYTES / throttledTo)
      if (takenAt - since >= timeout + pause) timedOut.set(key, timeout + pause)
    }
    return timedOut
  }
}

/** The lagging replicas at one moment. `ends` has their log end offsets, by `toReplicaKey`. */
interface StallSample {
  readonly at: Instant
  readonly ends: ReadonlyMap<string, number | null>
  /** Records to copy, by broker. */
  readonly left: ReadonlyMap<number, number>
}

const takeStallSample = ({ takenAt }: Survey, lagging: readonly LaggingReplica[]): StallSample => ({
  at: takenAt,
  ends: new Map(lagging.map(({ partition, broker, end }) => [`${partition} ${broker}`, end])),
  left: new Map(
    [...Map.groupBy(lagging, ({ broker }) => broker)].map(([id, own]) => [id, sumBy(own, ({ behind }) => behind ?? 0)]),
  ),
})

/**
 * Returns a function that a recovery calls with each new survey while it waits, and that returns the stalled replicas.
 * `isSuspected` means that the run was started to repair these replicas. A replica counts as stalled in these cases:
 * - Its cause is proven, and `isSuspected` is set.
 * - Its cause is proven and cannot be cured by waiting, and it has stood still for the shorter
 *   `REPLICA_STALL_TIMEOUT_MS`.
 * - It is throttled, and its broker has not halved its lag within the longer timeout.
 * - It and all other lagging replicas of its broker have stood still for the longer timeout.
 */
export const createStallDetector = (isSuspected: boolean): ((now: Survey) => readonly ReplicaStall[]) => {
  let samples: readonly StallSample[] = []
  const listTimedOut = createProgressTimer(NO_PROGRESS_TIMEOUT_MS[isSuspected ? 'suspected' : 'other'])
  let lastResult: { readonly lagging: Survey['lagging']; readonly stalls: readonly ReplicaStall[] } | null = null

  return (now) => {
    // If this survey has not read the lagging replicas again, it has the same object as the last one. It is no new
    // sample.
    if (lastResult?.lagging === now.lagging) return lastResult.stalls

    // A survey without the lag is no sample either. It begins no repair, and the wait goes on.
    if (!hasFacts(now, 'lagging', 'partitions')) return []

    const sample = takeStallSample(now, now.lagging.value)
    // For each timeout, find the newest sample that is at least that old. Older samples are no longer needed.
    const [slowSample, hopelessSample] = [REPLICA_STALL_TIMEOUT_MS.slow, REPLICA_STALL_TIMEOUT_MS.hopeless].map((age) =>
      samples.findLast(({ at }) => sample.at - at >= age),
    )
    samples = [...samples.filter(({ at }) => at >= (slowSample?.at ?? 0)), sample]

    const explained = explainLaggingReplicas(now)
    const getEndBefore = (stall: ReplicaStall, before: StallSample | undefined) => before?.ends.get(toReplicaKey(stall))
    const standsStill = (stall: ReplicaStall, before: StallSample | undefined) =>
      getEndBefore(stall, before) === stall.end

    // A fetcher serves its partitions in turn, so one of thousands may stand still for a while.
    const brokersThatCopy = new Set(
      explained.flatMap((stall) => (standsStill(stall, slowSample) ? [] : [stall.broker])),
    )
    const stalls = explained.filter((stall) => {
      if (stall.isProven && isSuspected) return true
      if (stall.isProven && isHopeless(stall)) return standsStill(stall, hopelessSample)
      if (stall.cause !== 'throttle') return standsStill(stall, slowSample) && !brokersThatCopy.has(stall.broker)
      const isSlow = (sample.left.get(stall.broker) ?? 0) * 2 > (slowSample?.left.get(stall.broker) ?? 0)
      return getEndBefore(stall, slowSample) !== undefined && isSlow
    })

    // The other replicas that stand still are only reported: no repair begins, and the wait goes on. So each gets an
    // `instead`, which keeps kdr from repairing it, and loses a cause that would end the wait.
    const stalled = new Set(stalls)
    const onlyReported = explained
      .filter((stall) => !stalled.has(stall) && stall.cause !== 'throttle' && standsStill(stall, slowSample))
      .map(
        (stall): ReplicaStall => ({
          ...stall,
          cause: isHopeless(stall) ? 'unexplained' : stall.cause,
          instead: stall.instead ?? `broker ${stall.broker} still copies other partitions`,
        }),
      )

    const timedOut = listTimedOut(now)
    const withTimeout = (stall: ReplicaStall): ReplicaStall => {
      const timedOutAfter = timedOut.get(toReplicaKey(stall))
      return timedOutAfter === undefined ? stall : { ...stall, timedOutAfter }
    }
    lastResult = { lagging: now.lagging, stalls: [...stalls.map(withTimeout), ...onlyReported] }
    return lastResult.stalls
  }
}

/**
 * Returns why a wait gives up on these replicas, and what to do by hand. Returns null if none of them has timed out.
 */
export const explainStallTimeout = (
  now: Survey,
  stalls: readonly ReplicaStall[],
): { fatalReason: string; repair: Message } | null => {
  const timedOut = stalls.filter((stall) => stall.timedOutAfter !== undefined && !isHopeless(stall))
  const [first] = timedOut
  if (first === undefined) return null

  const fatalReason = `no progress for ${formatDuration(first.timedOutAfter ?? 0)}: ${describeStallFindings(timedOut)}`
  const hasOwnAdvice = first.cause === 'fetch-error' || first.cause === 'unopened'
  if (hasOwnAdvice && first.instead !== null) return { fatalReason, repair: first.instead }

  const { because, checks } = explainStalledLinks(now, timedOut, true)
  const restart = adviseFollowerRestart(listStalledFollowers(timedOut)[0] ?? first.broker)
  return { fatalReason: `${fatalReason}. ${because}`, repair: advise`${checks}, ${restart}` }
}

/**
 * Adds the stalls to the progress report of a step that waits for replicas. The report also ends the wait with a
 * failure once every awaited replica cannot catch up or has timed out.
 */
export const reportStalls = (
  now: Survey,
  progress: TaskProgress,
  stalls: readonly ReplicaStall[],
  isAwaited: (stall: ReplicaStall) => boolean,
): TaskProgress => {
  if (stalls.length === 0 || progress.state === 'done') return progress
  const hopeless = stalls.filter(isHopeless)
  const hopelessFirst = unique([...hopeless, ...stalls])
  const advice = hopelessFirst[0]?.cause === 'unopened' && hopelessFirst[0].instead
  const detail = joinAdvice(compact([progress.detail, describeStallFindings(hopelessFirst), advice]), '; ')

  const givenUp = stalls.filter((stall) => isHopeless(stall) || stall.timedOutAfter !== undefined)
  if (!hasFacts(now, 'lagging', 'partitions') || givenUp.length < explainLaggingReplicas(now).filter(isAwaited).length)
    return { ...progress, detail }
  const [timeout, [first]] = [explainStallTimeout(now, stalls), hopeless]
  if (timeout !== null || first === undefined) return { ...progress, detail, ...timeout }
  const instead = first.instead ?? `kdr has no further repair: read the log of broker ${first.broker}`
  return { ...progress, detail, fatalReason: advise`${describeStallFindings(hopeless)}; ${instead}` }
}

/** The changes that remove one throttle. `changes` has the new value of each setting, or null to delete it. */
export interface ThrottleRemoval extends Pick<ReplicationThrottle, 'type' | 'name'> {
  readonly changes: Readonly<Record<string, string | null>>
}

/**
 * Plans the removal of the throttles that no running reassignment needs, from these topics, or from all if `topics` is
 * null. The brokers' rates are removed only together with the last list of throttled replicas.
 */
export const planThrottleRemoval = (
  now: SurveyWith<'throttles' | 'reassigning'>,
  topics: readonly string[] | null,
): readonly ThrottleRemoval[] => {
  const movesByTopic = Map.groupBy(now.reassigning.value, ({ topic }) => topic)
  const throttles = now.throttles.value
  const isChosen = (name: string) => topics === null || topics.includes(name)
  const topicThrottles = throttles.filter(({ type }) => type === 'topic')

  // Reduces a list of throttled replicas (`partition:broker,…` or `*`) to those that a reassignment needs.
  const keepNeeded = (topic: string, list: string): string | null => {
    const needed = (movesByTopic.get(topic) ?? []).flatMap(({ partition, replicas }) =>
      replicas.map((id) => `${partition}:${id}`),
    )
    const kept = list === '*' ? needed : list.split(/\s*,\s*/).filter((entry) => needed.includes(entry))
    return kept.length === 0 ? null : kept.join(',')
  }

  const topicRemovals = topicThrottles.flatMap(({ type, name, values }) => {
    // A topic that is being reassigned may throttle all replicas with `*`. That is narrowed to the moving replicas only
    // if the caller has named the topic.
    const changed = Object.entries(values)
      .filter(([, list]) => isChosen(name) && !(topics === null && list === '*' && movesByTopic.has(name)))
      .flatMap(([key, list]) => (keepNeeded(name, list) === list ? [] : [[key, keepNeeded(name, list)] as const]))
    return changed.length === 0 ? [] : [{ type, name, changes: Object.fromEntries(changed) }]
  })
  if (movesByTopic.size > 0 || !topicThrottles.every(({ name }) => isChosen(name))) return topicRemovals

  const brokerThrottles = throttles.filter(({ type }) => type === 'broker')
  const toRemoval = ({ type, name, values }: ReplicationThrottle): ThrottleRemoval => ({
    type,
    name,
    changes: Object.fromEntries(Object.keys(values).map((key) => [key, null])),
  })
  return [...topicRemovals, ...brokerThrottles.map(toRemoval)]
}

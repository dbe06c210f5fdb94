// Why a replica on a running broker does not catch up, or is not compacted, and what repairs it. The diagnosis and
// every wait for replicas read the same findings.
import { compact, groupBy, sumBy, unique } from '../../collections.ts'
import type { StepProgress } from '../../engine/step.ts'
import { kdr } from '../../model/kdr-command.ts'
import { valueOr } from '../../model/known.ts'
import { isCleanerEvent, type ReplicaLogEvent } from '../../model/node.ts'
import { formatPartition, type PartitionRow, parsePartition } from '../../model/partitions.ts'
import {
  findBrokerNode,
  type LaggingReplica,
  listPartitionRows,
  listSurveyedBrokerIds,
  type ReplicationThrottle,
  type Survey,
} from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { formatBytes, type Instant, seconds } from '../../units.ts'
import { isBrokerUp, listFailedLogDirs } from '../brokers/status.ts'
import { joinTruncated } from '../findings.ts'

export interface ReplicaStall {
  /**
   * `damaged-leader`: the follower refuses the leader's records. `failed-fetcher`: it has given the partition up.
   * `fetch-error`: another error. `uncleanable`: the log cleaner has given up this copy. `unopened`: its broker
   * answers, but not for this replica. `other-topic-id`: the same, and its log says that the folder is another topic's.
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
  readonly row: PartitionRow
  readonly broker: number
  /** The log end offset of the replica; null: not known. */
  readonly end: number | null
  /** One survey proves the cause. Otherwise it counts only once the replica is seen to stand still. */
  readonly isProven: boolean
  /** Names partition and cause. */
  readonly because: string
  /** What to do by hand; null: kdr has a repair. */
  readonly instead: string | null
}

const DAMAGE_PATTERN = /^(?:CorruptRecord|InvalidRecord|BufferUnderflow|Zip)Exception/

const listEvents = (now: Survey, broker: number): readonly ReplicaLogEvent[] =>
  findBrokerNode(now, broker)?.replicaEvents ?? []

const quoteError = ({ error }: ReplicaLogEvent): string => (error === null ? '' : ` (${error})`)

/** Replicas in sync that serve, in the order of the assignment. */
const listOtherCopies = (now: Survey, { replicas, isr }: PartitionRow, except: readonly number[]): readonly number[] =>
  replicas.filter((id) => isr.includes(id) && !except.includes(id) && isBrokerUp(now, id))

const findRow = ({ partitions }: Survey, at: TopicPartition): PartitionRow | undefined =>
  valueOr(partitions, null)?.find(at)

const listMoving = ({ reassigning }: Survey): ReadonlySet<string> =>
  new Set(valueOr(reassigning, []).map(formatPartition))

/** kdr does not replace a reassignment that runs: Kafka could then end it before the new replicas are in sync. */
const CANCEL_ADVICE = 'cancel its reassignment (kafka-reassign-partitions --cancel)'

const adviseOnDamagedLeader = (now: Survey, row: PartitionRow, isMoving: boolean): string | null => {
  const [other] = listOtherCopies(now, row, [row.leader])
  const name = formatPartition(row)
  if (other === undefined)
    return (
      `bring back a broker that has ${name} in sync. If there is none, back up the topic, and give up the records ` +
      'up to the end of the damaged batch (kafka-delete-records)'
    )
  if (!isMoving) return null
  return (
    `${name}: ${CANCEL_ADVICE}. Put broker ${other} first in its replicas, and elect it (kafka-leader-election). ` +
    `Then reassign it again, without broker ${row.leader}`
  )
}

const adviseOnFollower = (now: Survey, row: PartitionRow, broker: number, isMoving: boolean): string | null => {
  if (isMoving) return `${formatPartition(row)}: ${CANCEL_ADVICE}, and start it again`
  const down = row.replicas.filter((id) => !isBrokerUp(now, id))
  return down.length === 0 ? null : `bring broker ${joinTruncated(down)} back, or restart broker ${broker}`
}

interface ReplicaCircumstances {
  readonly logged: ReplicaLogEvent | undefined
  readonly isMoving: boolean
  /** Leaders with which the broker has another partition in sync. */
  readonly followed: ReadonlySet<number>
}

/** With ZooKeeper, a broker logs the reason once, often only in state-change.log, and does not try again. */
const explainUnopened = (row: PartitionRow, broker: number, refusal: string, isLogged: boolean): ReplicaStall => {
  const [name, stall] = [formatPartition(row), { row, broker, end: null, isProven: isLogged }]
  const subject = `${name} on broker ${broker} has not begun to follow its leader`
  const repair = `stop broker ${broker}, move the folder ${name} out of its log directory, then run ${kdr('diagnose')}`
  if (isLogged) {
    const because = `${subject}: its partition.metadata has another topic id than the cluster`
    const instead = `if broker ${row.leader} has the cluster's topic id: ${repair}`
    return { ...stall, cause: 'other-topic-id', because, instead }
  }
  const instead =
    `if that lasts, search the logs of broker ${broker} for ${name}, also state-change.log. ` +
    `If its partition.metadata has another topic id than the leader's: ${repair}`
  return { ...stall, cause: 'unopened', because: `${subject}: the broker answers ${refusal}`, instead }
}

const explainReplica = (
  now: Survey,
  row: PartitionRow,
  { partition, broker, behind, end, refusal, leaderDamage, throttledTo }: LaggingReplica,
  { logged, isMoving, followed }: ReplicaCircumstances,
): ReplicaStall => {
  if (refusal !== undefined) return explainUnopened(row, broker, refusal, logged?.kind === 'other-topic-id')
  // A line about another leader or offset is history.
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
  const instead = adviseOnFollower(now, row, broker, isMoving)
  if (event?.kind === 'fetcher-failed') {
    const because = `${subject} cannot catch up: its fetcher has marked the partition as failed${quoteError(event)}`
    return { ...stall, cause: 'failed-fetcher', isProven: event.offset !== null, because, instead }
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
  // A new copy helps neither a replica that has every record, nor one that cannot reach its leader.
  const mayHelp = (behind ?? 0) > 0 && followed.has(row.leader)
  const look = `check the network between brokers ${broker} and ${row.leader}, and the log of the controller`
  return { ...stall, cause: 'unexplained', isProven: false, because, instead: mayHelp ? instead : look }
}

/** Every live replica outside the ISR, with its cause. A failed log directory has a repair of its own. */
export const explainLaggingReplicas = (now: Survey): readonly ReplicaStall[] => {
  if (valueOr(now.lagging, []).length === 0) return []
  const [moving, rows] = [listMoving(now), listPartitionRows(now)]
  return [...groupBy(valueOr(now.lagging, []), ({ broker }) => broker)].flatMap(([broker, replicas]) => {
    if (listFailedLogDirs(now, broker).length > 0) return []
    const events = new Map(
      listEvents(now, broker).flatMap((each) => (isCleanerEvent(each) ? [] : [[each.partition, each]])),
    )
    const followed = new Set(rows.flatMap(({ isr, leader }) => (isr.includes(broker) ? [leader] : [])))
    return replicas.flatMap((each) => {
      const row = findRow(now, parsePartition(each.partition))
      if (row === undefined || row.leader < 0 || row.isr.includes(broker)) return []
      return [
        explainReplica(now, row, each, {
          logged: events.get(each.partition),
          isMoving: moving.has(each.partition),
          followed,
        }),
      ]
    })
  })
}

/** Copies that the log cleaner skips from now on: they grow until the disk is full. */
export const listUncleanableReplicas = (now: Survey): readonly ReplicaStall[] => {
  const found = listSurveyedBrokerIds(now).flatMap((broker) =>
    listEvents(now, broker).flatMap((event) => {
      const row = event.kind === 'uncleanable' ? findRow(now, parsePartition(event.partition ?? '')) : undefined
      return row?.replicas.includes(broker) === true ? [{ broker, event, row }] : []
    }),
  )
  const moving = listMoving(now)
  return [...groupBy(found, ({ row }) => formatPartition(row))].flatMap(([name, copies]) => {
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

export const listDeadCleaners = (now: Survey): readonly DeadCleaner[] =>
  listSurveyedBrokerIds(now).flatMap((broker) => {
    const event = listEvents(now, broker).find(({ kind }) => kind === 'cleaner-died')
    if (event === undefined) return []
    const died = `the log cleaner of broker ${broker} has died${event.repeated ? ' again' : ''}${quoteError(event)}`
    // The only numbers that a cleaner parses are those of its checkpoint.
    const repair = event.error?.startsWith('NumberFormatException')
      ? `empty the file cleaner-offset-checkpoint in each log directory of broker ${broker}`
      : `repair the cause that the log of broker ${broker} shows`
    const byHand = `${repair}, then restart that broker`
    return [{ broker, because: `${died}: compacted topics grow`, instead: event.repeated ? byHand : null }]
  })

/** The first finding, and how many others there are. */
export const describeFindings = ([first, ...more]: readonly Pick<ReplicaStall, 'because'>[]): string =>
  `${first?.because}${more.length > 0 ? `; and ${more.length} more` : ''}`

/** Waiting cannot help these replicas. */
export const isHopeless = ({ cause }: ReplicaStall): boolean =>
  cause === 'damaged-leader' || cause === 'failed-fetcher' || cause === 'other-topic-id'

/** How long a replica may make little or no progress. One that cannot catch up needs only a second survey. */
const STALL_TIMEOUT_MS = { slow: seconds(30), hopeless: seconds(10) }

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
    [...groupBy(lagging, ({ broker }) => broker)].map(([id, own]) => [id, sumBy(own, ({ behind }) => behind ?? 0)]),
  ),
})

/**
 * Compares the surveys of one wait, and returns the replicas that have stalled. `isSuspected`: the run is about them,
 * so a proven cause counts at once.
 */
export const createStallDetector = (isSuspected: boolean): ((now: Survey) => readonly ReplicaStall[]) => {
  let samples: readonly StallSample[] = []
  let last: { readonly lagging: Survey['lagging']; readonly stalls: readonly ReplicaStall[] } | null = null
  return (now) => {
    // A partial survey has the values of the full one before it.
    if (last?.lagging === now.lagging) return last.stalls
    const sample = takeStallSample(now, valueOr(now.lagging, []))
    const [slow, hopeless] = [STALL_TIMEOUT_MS.slow, STALL_TIMEOUT_MS.hopeless].map((age) =>
      samples.findLast(({ at }) => sample.at - at >= age),
    )
    samples = [...samples.filter(({ at }) => at >= (slow?.at ?? 0)), sample]
    const all = explainLaggingReplicas(now)
    const getEndBefore = ({ row, broker }: ReplicaStall, before: StallSample | undefined) =>
      before?.ends.get(`${formatPartition(row)} ${broker}`)
    const standsStill = (stall: ReplicaStall, before: StallSample | undefined) =>
      getEndBefore(stall, before) === stall.end
    // A fetcher serves its partitions in turn, so one of thousands may stand still for a while.
    const busy = new Set(all.flatMap((stall) => (standsStill(stall, slow) ? [] : [stall.broker])))
    const stalls = all.filter((stall) => {
      if (stall.isProven && isSuspected) return true
      if (stall.isProven && isHopeless(stall)) return standsStill(stall, hopeless)
      if (stall.cause !== 'throttle') return standsStill(stall, slow) && !busy.has(stall.broker)
      const isSlow = (sample.left.get(stall.broker) ?? 0) * 2 > (slow?.left.get(stall.broker) ?? 0)
      return getEndBefore(stall, slow) !== undefined && isSlow
    })
    // These are only named: no repair begins, and the wait goes on.
    const stalled = new Set(stalls)
    const waiting = all
      .filter((stall) => !stalled.has(stall) && stall.cause !== 'throttle' && standsStill(stall, slow))
      .map(
        (stall): ReplicaStall => ({
          ...stall,
          cause: isHopeless(stall) ? 'unexplained' : stall.cause,
          instead: stall.instead ?? `broker ${stall.broker} still copies other partitions`,
        }),
      )
    last = { lagging: now.lagging, stalls: [...stalls, ...waiting] }
    return last.stalls
  }
}

/** Adds the stalls to the progress of a wait. It fails once only replicas are left that cannot catch up. */
export const reportStalls = (
  now: Survey,
  progress: StepProgress,
  stalls: readonly ReplicaStall[],
  isAwaited: (stall: ReplicaStall) => boolean,
): StepProgress => {
  const hopeless = stalls.filter(isHopeless)
  const [first] = hopeless
  if (stalls.length === 0 || progress.state === 'done') return progress
  const named = unique([...hopeless, ...stalls])
  const advice = named[0]?.cause === 'unopened' && named[0].instead
  const detail = compact([progress.detail, describeFindings(named), advice]).join('; ')
  if (first === undefined || hopeless.length < explainLaggingReplicas(now).filter(isAwaited).length)
    return { ...progress, detail }
  const instead = first.instead ?? `kdr has no further repair: read the log of broker ${first.broker}`
  return { ...progress, detail, fatalReason: `${describeFindings(hopeless)}; ${instead}` }
}

interface PartitionRepair extends TopicPartition {
  /** Its replicas before any repair. */
  readonly replicas: readonly number[]
  readonly because: string
}

export interface LeaderMove extends PartitionRepair {
  /** The broker with the damaged copy. */
  readonly from: number
  readonly to: number
  /** Where a follower stood still; null: none did. */
  readonly offset: number | null
}

export interface ReplicaRefetch extends PartitionRepair {
  readonly brokers: readonly number[]
  /** `behind`: these copies do not catch up. The others may well be in sync. */
  readonly cause: 'behind' | 'damaged' | 'uncleanable'
  /** Brokers whose copies are known to be damaged. They may stay, but do not count as copies. */
  readonly damaged: readonly number[]
}

/** One round of repairs. A damaged leader loses its leadership in one round, and its copy in a later one. */
export interface ReplicaRepairPlan {
  /** Topics whose throttle is lifted. */
  readonly throttled: readonly string[]
  readonly moves: readonly LeaderMove[]
  readonly refetches: readonly ReplicaRefetch[]
}

export const hasRepairs = ({ throttled, moves, refetches }: ReplicaRepairPlan): boolean =>
  throttled.length + moves.length + refetches.length > 0

const planPartition = (
  now: Survey,
  row: PartitionRow,
  stalls: readonly ReplicaStall[],
  earlier: Pick<ReplicaRepairPlan, 'moves' | 'refetches'>,
): LeaderMove | ReplicaRefetch | null => {
  const { topic, partition, leader } = row
  const replicas = (earlier.moves[0] ?? row).replicas
  const isNew = (broker: number) => !earlier.refetches.some(({ brokers }) => brokers.includes(broker))
  const damaged = [
    ...earlier.moves.map(({ from, because }) => ({ broker: from, because })),
    ...stalls.filter(({ cause }) => cause === 'uncleanable'),
  ].filter(({ broker }) => isNew(broker) && row.replicas.includes(broker))
  const whole = listOtherCopies(now, row, [leader, ...damaged.map(({ broker }) => broker)])
  const blocked = stalls.find(({ cause }) => cause === 'damaged-leader')
  const because = (blocked ?? damaged.find(({ broker }) => broker === leader))?.because
  if (because !== undefined) {
    // Two copies may be damaged in different places. The follower then gets a part from each.
    const [to] = blocked === undefined ? whole : [...whole, ...listOtherCopies(now, row, [leader])]
    const offset = blocked?.end ?? null
    const wasTried = earlier.moves.some((move) => move.from === leader && move.offset === offset)
    return to === undefined || wasTried ? null : { topic, partition, replicas, because, from: leader, to, offset }
  }
  const failed = stalls.filter(
    ({ cause, broker }) => ['failed-fetcher', 'unexplained'].includes(cause) && isNew(broker),
  )
  // A copy in sync goes last, and alone.
  const chosen = failed.length > 0 ? failed : damaged.slice(0, 1)
  const brokers = chosen.map(({ broker }) => broker)
  const [first] = chosen
  // Kafka ends a reassignment only when the replicas that stay are in sync.
  if (first === undefined || !row.replicas.every((id) => brokers.includes(id) || row.isr.includes(id))) return null
  const isUncleanable = stalls.some(({ cause, broker }) => cause === 'uncleanable' && brokers.includes(broker))
  const damage = isUncleanable ? 'uncleanable' : 'damaged'
  const cause = failed.length > 0 ? 'behind' : damage
  // The old order comes back with the last damaged copy: until then it could make one of them leader.
  const isLast = damaged.every(({ broker }) => brokers.includes(broker))
  const refetch = { topic, partition, replicas: isLast ? replicas : row.replicas, because: first.because }
  return { ...refetch, brokers, cause, damaged: damaged.map(({ broker }) => broker) }
}

/** The repairs that can be made now. None that an earlier round has tried is planned again. */
export const planReplicaRepairs = (
  now: Survey,
  stalls: readonly ReplicaStall[],
  earlier: readonly ReplicaRepairPlan[],
): ReplicaRepairPlan => {
  const curable = stalls.filter(({ instead }) => instead === null)
  const lifted = new Set(earlier.flatMap(({ throttled }) => throttled))
  const throttled = unique(curable.flatMap(({ cause, row }) => (cause === 'throttle' ? [row.topic] : [])))
  const stallsOf = groupBy(curable, ({ row }) => formatPartition(row))
  const movesOf = groupBy(
    earlier.flatMap(({ moves }) => moves),
    formatPartition,
  )
  const refetchesOf = groupBy(
    earlier.flatMap(({ refetches }) => refetches),
    formatPartition,
  )
  const repairs = compact(
    unique([...stallsOf.keys(), ...movesOf.keys()]).map((name) => {
      const row = findRow(now, parsePartition(name))
      const done = { moves: movesOf.get(name) ?? [], refetches: refetchesOf.get(name) ?? [] }
      return row === undefined || row.leader < 0 ? null : planPartition(now, row, stallsOf.get(name) ?? [], done)
    }),
  )
  return {
    throttled: throttled.filter((topic) => !lifted.has(topic)),
    moves: repairs.filter((each) => 'to' in each),
    refetches: repairs.filter((each) => 'brokers' in each),
  }
}

/** A change of settings by key; null deletes one. */
export interface ThrottleRemoval extends Pick<ReplicationThrottle, 'type' | 'name'> {
  readonly changes: Readonly<Record<string, string | null>>
}

/**
 * How to remove the throttles that no running reassignment needs, from these topics or (null) from all. The rates of
 * the brokers go only with the last list of replicas. Check `throttles.known` and `reassigning.known` first.
 */
export const planThrottleRemoval = (now: Survey, topics: readonly string[] | null): readonly ThrottleRemoval[] => {
  const moving = groupBy(valueOr(now.reassigning, []), ({ topic }) => topic)
  const all = valueOr(now.throttles, [])
  const isChosen = (name: string) => topics === null || topics.includes(name)
  const lists = all.filter(({ type }) => type === 'topic')
  const keepNeeded = (topic: string, list: string): string | null => {
    const needed = (moving.get(topic) ?? []).flatMap(({ partition, replicas }) =>
      replicas.map((id) => `${partition}:${id}`),
    )
    const kept = list === '*' ? needed : list.split(/\s*,\s*/).filter((entry) => needed.includes(entry))
    return kept.length === 0 ? null : kept.join(',')
  }
  const ofTopics = lists.flatMap(({ type, name, values }) => {
    // `*` on a topic that moves is narrowed only if it holds back another partition.
    const changed = Object.entries(values)
      .filter(([, list]) => isChosen(name) && !(topics === null && list === '*' && moving.has(name)))
      .flatMap(([key, list]) => (keepNeeded(name, list) === list ? [] : [[key, keepNeeded(name, list)] as const]))
    return changed.length === 0 ? [] : [{ type, name, changes: Object.fromEntries(changed) }]
  })
  if (moving.size > 0 || !lists.every(({ name }) => isChosen(name))) return ofTopics
  const rates = all.filter(({ type }) => type === 'broker')
  const toRemoval = ({ type, name, values }: ReplicationThrottle): ThrottleRemoval => ({
    type,
    name,
    changes: Object.fromEntries(Object.keys(values).map((key) => [key, null])),
  })
  return [...ofTopics, ...rates.map(toRemoval)]
}

// Finds the copies of `__consumer_offsets` and `__transaction_state` that their brokers cannot load. Two signs show one:
//
// 1. The group coordinator of Kafka 4 keeps refusing its clients.
// 2. Older group coordinators, and all transaction coordinators, serve the part before the damage as if it were all.
//    Only their log shows the failure. A log without INFO lines would not show a later load, so it proves nothing.
//
// Such a copy is a stall with the cause `unloadable`, and replica-repairs.ts plans its repair.
import { unique } from '../../collections.ts'
import { advise, kdr, type Message, nameLoss } from '../../model/advice.ts'
import { type CoordinatorKind, findCoordinatorKind, TOPIC_BY_COORDINATOR } from '../../model/coordinators.ts'
import { listAllBrokerIds, type SurveyWith } from '../../model/facts.ts'
import { formatPartition, type PartitionRow, parsePartition } from '../../model/partitions.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { isProjected } from '../../survey/projection.ts'
import {
  adviseOnFollower,
  DAMAGE_PATTERN,
  findRow,
  listOtherCopies,
  listReassigningPartitions,
  type ReplicaStall,
  toReplicaKey,
} from './stalled-replicas.ts'

/** One sign that a broker cannot load its copy. */
interface LoadFailure {
  readonly kind: CoordinatorKind
  readonly row: PartitionRow
  readonly broker: number
  /** The error that the coordinator keeps answering. */
  readonly refusal?: string
  /** The exception in the broker's log; null: the log names none. */
  readonly logged?: string | null
  /** The log would not show whether a later load has succeeded. */
  readonly mayBeOld?: boolean
}

const listLoggedFailures = (now: SurveyWith<'brokers'>): readonly LoadFailure[] =>
  listAllBrokerIds(now).flatMap((broker) =>
    (findBrokerNode(now, broker)?.replicaEvents ?? []).flatMap(
      ({ kind: event, partition, error, mayBeOld = false }) => {
        if (event !== 'load-failed') return []
        const row = findRow(now, parsePartition(partition ?? ''))
        const kind = row && findCoordinatorKind(row.topic)
        return kind !== undefined && row?.replicas.includes(broker)
          ? [{ kind, row, broker, logged: error, mayBeOld }]
          : []
      },
    ),
  )

const listCoordinatorRefusals = (now: Survey): readonly LoadFailure[] =>
  (now.coordinators?.states ?? []).flatMap(({ kind, partition, broker, status, detail }) => {
    const row = status === 'refuses' ? findRow(now, { topic: TOPIC_BY_COORDINATOR[kind], partition }) : undefined
    return row?.leader === broker ? [{ kind, row, broker, refusal: detail }] : []
  })

const isDamage = ({ logged }: LoadFailure): boolean => DAMAGE_PATTERN.test(logged ?? '')

const EFFECTS = {
  group: { refusing: 'its groups cannot join or commit', partial: 'its groups may get old offsets, or none' },
  transaction: { refusing: 'its transactions cannot begin or end', partial: 'it may have forgotten transactions' },
}

const describeLoadFailure = ({ kind, row, broker, refusal, logged }: LoadFailure): string => {
  const [name, error] = [formatPartition(row), logged ? ` (${logged})` : '']
  const subject = `the ${kind} coordinator on broker ${broker}`
  if (broker !== row.leader) return `broker ${broker} could not load its copy of ${name} when it last led${error}`
  if (logged === undefined) return `${subject} leads ${name}, but keeps answering ${refusal}: ${EFFECTS[kind].refusing}`
  return `${subject} could not load ${name}${error}: ${EFFECTS[kind][refusal === undefined ? 'partial' : 'refusing']}`
}

/** Advises on a partition that has no other copy to lead it. Nothing here deletes a file. */
const adviseWithoutOtherCopy = (failure: LoadFailure): Message => {
  const { kind, row, broker } = failure
  const name = formatPartition(row)
  if (row.replicas.some((id) => !row.isr.includes(id)))
    return advise`keep every copy of ${name}. Bring its other replicas in sync, then run ${kdr('diagnose')}`
  if (!isDamage(failure))
    return `search the log of broker ${broker} for ${name}, and repair the cause. Then restart that broker`

  const [state, whose] =
    row.replicas.length === 1
      ? [`${name} has no other replica`, `broker ${broker}`]
      : [`no replica of ${name} can be loaded`, 'all its brokers']
  const lost = `the ${kind === 'group' ? 'committed offsets' : 'states of transactions'} in the damaged segment of ${name}`
  const repair = advise`${state}, so do not delete it or its topic. Stop ${whose}, and save the folder ${name}.
    Find the damaged segment with kafka-dump-log, and move only its files out of that folder.
    That loses ${nameLoss(lost)}`
  return kind === 'group'
    ? advise`${repair}. After the start, set the offsets that it had: ${kdr('recover', 'offsets', '--group', 'GROUP')}`
    : advise`${repair}. After the start, restart the transactional producers`
}

/**
 * Lists the copies that cannot be loaded, those of leaders first. A follower's copy counts only if the log proves it
 * damaged: it would fail again after the next election.
 */
export const listUnloadableReplicas = (now: SurveyWith<'brokers' | 'partitions'>): readonly ReplicaStall[] => {
  const moving = listReassigningPartitions(now)
  const refusals = listCoordinatorRefusals(now)
  const isRefusing = (failure: LoadFailure) => refusals.some((each) => toReplicaKey(each) === toReplicaKey(failure))
  const signs = [...refusals, ...listLoggedFailures(now).filter((each) => !each.mayBeOld || isRefusing(each))]
  const stalls = [...Map.groupBy(signs, ({ row }) => formatPartition(row))].flatMap(([name, ofPartition]) => {
    const brokers = unique(ofPartition.map(({ broker }) => broker))
    return [...Map.groupBy(ofPartition, ({ broker }) => broker).values()].flatMap((ofCopy): ReplicaStall[] => {
      // A copy may have both signs.
      const failure: LoadFailure = Object.assign({}, ...ofCopy)
      const { row, broker } = failure
      if (broker !== row.leader && !isDamage(failure)) return []
      const instead =
        listOtherCopies(now, row, brokers).length === 0
          ? adviseWithoutOtherCopy(failure)
          : adviseOnFollower(now, row, broker, moving.has(name))
      const because = describeLoadFailure(failure)
      return [{ cause: 'unloadable', row, broker, end: null, isProven: true, because, instead }]
    })
  })
  const isFollower = ({ row, broker }: ReplicaStall) => Number(row.leader !== broker)
  return stalls.sort((a, b) => isFollower(a) - isFollower(b))
}

/** Returns what the present leader of the partition has answered as coordinator, or undefined if kdr has not asked it. */
export const findCoordinatorState = (now: Survey, at: TopicPartition) =>
  now.coordinators?.states.find(
    ({ kind, partition, broker }) =>
      TOPIC_BY_COORDINATOR[kind] === at.topic && partition === at.partition && broker === findRow(now, at)?.leader,
  )

/** Whether the present leader was seen to serve, and has logged no failed load. A dry run assumes that it will. */
export const doesCoordinatorServe = (now: SurveyWith<'brokers'>, at: TopicPartition): boolean =>
  isProjected(now) ||
  (findCoordinatorState(now, at)?.status === 'answers' &&
    !listLoggedFailures(now).some(
      ({ row, broker, mayBeOld }) => !mayBeOld && formatPartition(row) === formatPartition(at) && broker === row.leader,
    ))

/** Lists the leaders that answer, but have logged a failed load which may still apply. */
export const listDoubtfulLoads = (now: SurveyWith<'brokers'>): readonly LoadFailure[] =>
  listLoggedFailures(now).filter(
    ({ row, broker, mayBeOld }) =>
      mayBeOld && broker === row.leader && findCoordinatorState(now, row)?.status === 'answers',
  )

/** Whether the leader's log was read, and leaves no doubt about its load. Most coordinators answer after a failed one. */
export const isLoadConfirmedByLog = (now: SurveyWith<'brokers'>, at: TopicPartition): boolean =>
  findBrokerNode(now, findRow(now, at)?.leader ?? -1)?.replicaEvents !== undefined &&
  !listDoubtfulLoads(now).some(({ row }) => formatPartition(row) === formatPartition(at))

/** Lists those of the partitions whose new coordinator may still come to serve. */
export const listAwaitedCoordinators = (now: Survey, moved: readonly TopicPartition[]): readonly string[] => {
  const isDecided = (at: TopicPartition) =>
    isProjected(now) || ['answers', 'refuses', 'not-checked'].includes(findCoordinatorState(now, at)?.status ?? '')
  return unique(moved.filter((at) => !isDecided(at)).map(formatPartition))
}

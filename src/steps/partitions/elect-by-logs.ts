// The tasks that give a leader to partitions whose brokers all run, but for which Kafka elects none. Every wait for
// replicas runs them as one of its repairs (wait-for-isr.ts), so no recovery leaves such a partition behind.
import type { Task, TaskResolution } from '../../engine/task.ts'
import { joinTruncatedBy } from '../../judgement/findings.ts'
import { chooseLeaderByLogs, type LeaderByLogs } from '../../judgement/plans/leader-by-logs.ts'
import { areAllReplicasRunning } from '../../judgement/plans/unclean-election.ts'
import { findUnread } from '../../judgement/unread-facts.ts'
import { kdr } from '../../model/advice.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { formatPartition, type PartitionRow } from '../../model/partitions.ts'
import { findBrokerById, type Survey, type SurveyAspect } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { minutes, plural } from '../../units.ts'
import { surveyUntil } from '../polling.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import { buildElectionTask, findPartitionRow, restoreReplicaOrder } from './elect-replica.ts'
import { cancelMovesBeforeElection } from './reassign.ts'

/** A partition without a leader. `assigned` is its replica order before the election. */
export interface LeaderlessPartition extends TopicPartition {
  readonly assigned: readonly number[]
}

const ASPECTS: readonly SurveyAspect[] = ['members', 'brokers', 'coordination', 'partitions', 'log-dirs', 'logs']

/** Compares the logs of the partitions that still have no leader. A broker that has just started may need a moment. */
const compareLeaderlessLogs = async (world: ReadWorld, disks: ReplicaDisks, partitions: readonly TopicPartition[]) => {
  let choices: readonly { readonly row: PartitionRow; readonly election: LeaderByLogs | null }[] = []
  const areLogsRead = async (now: Survey): Promise<boolean> => {
    await disks.refresh(world, now, [])
    choices = []
    if (!hasFacts(now, 'partitions')) return false
    choices = partitions
      .flatMap((at) => findPartitionRow(now, at) ?? [])
      .filter((row) => row.leader < 0 && areAllReplicasRunning(now, row))
      .map((row) => ({ row, election: chooseLeaderByLogs(now, disks.facts(), row) }))
    return choices.every(({ election }) => election !== null)
  }
  await disks.readSavedReplicas(world)
  const now = await surveyUntil(world, areLogsRead, { aspects: ASPECTS, timeout: minutes(1) })
  return {
    now,
    elections: choices.flatMap(({ election }) => election ?? []),
    unread: choices.flatMap(({ row, election }) => (election === null ? [row] : [])),
  }
}

/** A partition without a leader may be left out only for a broker that is known not to run. */
const findUnreadRegistration = (now: Survey, partitions: readonly TopicPartition[]) =>
  findUnread(
    'which brokers are registered',
    partitions
      .flatMap((at) => findPartitionRow(now, at) ?? [])
      .filter(({ leader }) => leader < 0)
      .flatMap(({ replicas }) => replicas.map((id) => findBrokerById(now, id)?.registered)),
  )

const resolveElectionsByLogs = async (
  world: ReadWorld,
  disks: ReplicaDisks,
  partitions: readonly TopicPartition[],
  losesRecords: boolean,
): Promise<TaskResolution<{ readonly elections: readonly LeaderByLogs[] }>> => {
  const { now, elections: all, unread } = await compareLeaderlessLogs(world, disks, partitions)
  if (!hasFacts(now, 'partitions', 'brokers')) return explainUnread(now, 'partitions', 'brokers')
  const elections = all.filter(({ lost }) => (lost !== 0) === losesRecords)
  if (elections.length > 0) return { target: { elections } }
  if (unread.length === 0)
    return findUnreadRegistration(now, partitions) ?? { nothing: 'no partition needs this election' }
  if (isProjected(now)) return { nothing: 'kdr compares the logs once the brokers answer' }
  const names = joinTruncatedBy(unread, formatPartition)
  return { unknown: `some broker does not report its log of ${names}`, hint: kdr('diagnose') }
}

const describeElectionLoss = ({ name, because, lost }: Pick<LeaderByLogs, 'name' | 'because' | 'lost'>): string =>
  lost === null
    ? `${because}. Kafka no longer says which replicas were in sync, so kdr cannot count what ${name} lacks`
    : `${because}. The new leader lacks at least ${plural(lost, 'acknowledged record')}`

const WHY = 'Every replica runs, but Kafka elects none. The longest log of the latest epoch has the most records.'

/** Returns the tasks that cancel reassignments in the way, elect by the logs, and restore the replica order. */
export const electLeadersByLogs = (
  disks: ReplicaDisks,
  partitions: readonly LeaderlessPartition[],
): readonly Task[] => [
  // Cancelling deletes the replicas that a reassignment has added, so it must lose nothing.
  cancelMovesBeforeElection(async (world) =>
    (await compareLeaderlessLogs(world, disks, partitions)).elections.filter(({ mayBeBehind }) => !mayBeBehind),
  ),
  buildElectionTask({
    id: 'elect-by-logs',
    title: 'Compare the logs, and elect the replicas that have every record',
    why: WHY,
    resolve: (world) => resolveElectionsByLogs(world, disks, partitions, false),
  }),
  buildElectionTask({
    id: 'elect-by-logs-with-loss',
    title: 'Compare the logs, and elect the replicas that have the most records',
    why: WHY,
    describeLoss: describeElectionLoss,
    resolve: (world) => resolveElectionsByLogs(world, disks, partitions, true),
  }),
  restoreReplicaOrder(partitions),
]

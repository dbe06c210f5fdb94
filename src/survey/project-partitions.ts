// Predicts the partitions after a step has worked, as the controller would change them: leaders, ISRs and replicas.
import { known } from '../model/known.ts'
import type { PartitionRow } from '../model/partitions.ts'
import { PartitionTable, partitionName } from '../model/partitions.ts'
import type { Survey } from '../model/survey.ts'
import { BY, projected, withBroker } from './project.ts'

const withRows = (survey: Survey, change: (row: PartitionRow) => PartitionRow): Survey => ({
  ...survey,
  partitions: projected(survey.partitions, (table) => table.map(change)),
})

/** A partition without a leader gets one from its last known ISR: the first returned replica in assignment order. */
const rejoin = (row: PartitionRow, id: number): PartitionRow => {
  if (!row.replicas.includes(id)) return row
  const record = [...row.isr, ...(row.elr ?? []), ...(row.lastKnownElr ?? [])]
  const canLead = row.leader < 0 && record.includes(id)
  if (row.leader < 0 && !canLead) return row
  return {
    ...row,
    leader: canLead ? id : row.leader,
    leaderEpoch: canLead ? row.leaderEpoch + 1 : row.leaderEpoch,
    isr: row.isr.includes(id) ? row.isr : [...row.isr, id],
    elr: row.elr === null ? null : row.elr.filter((replica) => replica !== id),
  }
}

/** The broker is registered, reachable and in the ISR of all its partitions, and leads those without a leader that it may lead. */
export const withBrokerBack = (survey: Survey, id: number): Survey =>
  withRows(withBroker(survey, id, { registered: known(true, BY), reachable: known(true, BY) }), (row) => rejoin(row, id))

/** The controller elects the broker at once for partitions without a leader that have it in their last known ISR. */
export const withLed = (id: number, survey: Survey): Survey => withRows(survey, (row) => (row.leader < 0 ? rejoin(row, id) : row))

const leave = (row: PartitionRow, id: number): PartitionRow => {
  if (!row.replicas.includes(id)) return row
  const isr = row.isr.filter((replica) => replica !== id)
  const leader = row.leader === id ? (row.replicas.find((replica) => isr.includes(replica)) ?? -1) : row.leader
  const epoch = leader === row.leader ? row.leaderEpoch : row.leaderEpoch + 1
  // The controller keeps the last member of the ISR and elects no leader (PartitionStateMachine, offline leader election).
  return { ...row, isr: isr.length === 0 ? row.isr : isr, leader, leaderEpoch: epoch }
}

/** The broker is not registered, not reachable, and in no ISR except those where it is the last member. */
export const withBrokerOut = (survey: Survey, id: number): Survey =>
  withRows(withBroker(survey, id, { registered: known(false, BY), reachable: known(false, BY) }), (row) => leave(row, id))

/** The preferred leader leads if it is in the ISR. */
export const withLeadersPreferred = (survey: Survey, partitions: readonly { readonly topic: string; readonly partition: number }[]): Survey => {
  const wanted = new Set(partitions.map(partitionName))
  return withRows(survey, (row) => {
    const [preferred] = row.replicas
    const moves = wanted.has(partitionName(row)) && preferred !== undefined && preferred !== row.leader && row.isr.includes(preferred)
    return moves ? { ...row, leader: preferred, leaderEpoch: row.leaderEpoch + 1 } : row
  })
}

/** Partitions with a newly elected leader, which leads alone until others have caught up. */
export const withElected = (survey: Survey, elected: readonly { readonly topic: string; readonly partition: number; readonly leader: number }[]): Survey => {
  const leaders = new Map(elected.map((each) => [partitionName(each), each.leader]))
  return withRows(survey, (row) => {
    const leader = leaders.get(partitionName(row))
    return leader === undefined ? row : { ...row, leader, leaderEpoch: row.leaderEpoch + 1, isr: [leader], elr: [], lastKnownElr: [] }
  })
}

/** The same replicas in another order. The first one is preferred. */
export const withOrders = (
  survey: Survey,
  orders: readonly { readonly topic: string; readonly partition: number; readonly replicas: readonly number[] }[],
): Survey => {
  const wanted = new Map(orders.map((each) => [partitionName(each), each.replicas]))
  return withRows(survey, (row) => ({ ...row, replicas: wanted.get(partitionName(row)) ?? row.replicas }))
}

/** The newly assigned replicas, all in sync. */
export const withReassigned = (
  survey: Survey,
  moves: readonly { readonly topic: string; readonly partition: number; readonly after: readonly number[] }[],
): Survey => {
  const to = new Map(moves.map((move) => [partitionName(move), move.after]))
  return withRows(survey, (row) => {
    const replicas = to.get(partitionName(row))
    if (replicas === undefined) return row
    return { ...row, replicas, isr: replicas, leader: replicas.includes(row.leader) ? row.leader : (replicas[0] ?? -1) }
  })
}

/** These reassignments are cancelled: the replicas that they added are gone again. */
export const withCancelled = (survey: Survey, cancelled: readonly { readonly topic: string; readonly partition: number }[]): Survey => {
  const names = new Set(cancelled.map(partitionName))
  const running = survey.reassigning.known ? survey.reassigning.value : []
  const added = new Map(running.flatMap((each) => (names.has(partitionName(each)) ? [[partitionName(each), each.adding]] : [])))
  const now = withRows(survey, (row) => {
    const adding = added.get(partitionName(row)) ?? []
    return adding.length === 0 ? row : { ...adding.reduce(leave, row), replicas: row.replicas.filter((id) => !adding.includes(id)) }
  })
  return { ...now, reassigning: projected(now.reassigning, (all) => all.filter((each) => !names.has(partitionName(each)))) }
}

/** Unclean election is off for every topic. */
export const withUncleanOff = (survey: Survey): Survey => ({
  ...survey,
  partitions: projected(survey.partitions, (table) =>
    PartitionTable.of(
      table.topics.map((topic) => ({ ...topic, uncleanElection: known(false, BY) })),
      [...table.rows()],
    ),
  ),
})

/** Unknown values count as off, because a step switches unclean election off before any other broker starts. */
export const withUncleanSeen = (survey: Survey): Survey => ({
  ...survey,
  partitions: projected(survey.partitions, (table) =>
    PartitionTable.of(
      table.topics.map((topic) => (topic.uncleanElection.known ? topic : { ...topic, uncleanElection: known(false, BY) })),
      [...table.rows()],
    ),
  ),
})

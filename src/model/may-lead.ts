// Which replicas may lead a partition without loss, by Kafka's own records: ISR, ELR and last leader.
import type { PartitionRow } from './partitions.ts'

/** The controller uses LastKnownElr only if it has a single last leader (PartitionChangeBuilder.canElectLastKnownLeader). */
const lastKnownLeader = ({ leader, isr, elr, lastKnownElr }: PartitionRow): number | null => {
  const [last, ...others] = lastKnownElr ?? []
  return leader < 0 && isr.length === 0 && elr?.length === 0 && last !== undefined && others.length === 0 ? last : null
}

/**
 * The last known ISR (ISR ∪ ELR): each of these replicas may lead without loss. null: none of it is left, or it could not be read (KIP-966: 4.x
 * shows an empty ISR when its last member dies). A single replica has every record, whatever its ELR says.
 */
export const isrOnRecord = (row: PartitionRow): readonly number[] | null => {
  if (row.elr === null) return row.isr.length > 0 && row.leader >= 0 ? row.isr : null
  const union = [...new Set([...row.isr, ...row.elr])]
  if (union.length > 0) return union
  return row.replicas.length === 1 && lastKnownLeader(row) === row.replicas[0] ? row.replicas : null
}

/**
 * The last leader of a partition whose replicas all crashed; otherwise null. The controller elects it as soon as it is back, whatever
 * `unclean.leader.election.enable` says. Kafka calls that unclean, because the leader may lack unflushed records
 * (PartitionChangeBuilder.electAnyLeader, KIP-966).
 */
export const lastLeaderOf = (row: PartitionRow): number | null => (isrOnRecord(row) === null ? lastKnownLeader(row) : null)

/** Replicas that the controller may elect while unclean election is off: the last known ISR, otherwise the last leader; null: none, or not known. */
export const mayLead = (row: PartitionRow): readonly number[] | null => {
  const last = lastLeaderOf(row)
  return last === null ? isrOnRecord(row) : [last]
}

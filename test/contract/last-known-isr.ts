// The last known ISR, as src/judgement reads it.
import { getLastKnownIsr, type PartitionRow } from '../../src/model/partitions.ts'

/**
 * At least one broker is known to hold every acknowledged record, and all such brokers are replicas of the partition.
 */
export const hasLastKnownIsr = (row: PartitionRow): boolean => {
  const isr = getLastKnownIsr(row)
  return isr !== null && isr.length > 0 && isr.every((id) => row.replicas.includes(id))
}

// Applies the rule of election-loss.ts to a replica that kdr has chosen by comparing the disks.
import type { SurveyWith } from '../../model/facts.ts'
import type { PartitionRow } from '../../model/partitions.ts'
import { listIntactCopies } from './baseline.ts'
import type { ReplicaComparison, ReplicaFacts } from './compare-replicas.ts'
import { type ElectionFacts, estimateElectionLoss } from './election-loss.ts'

/**
 * Returns how many acknowledged records the election of the log that ends at `end` loses at least. The result is 0 only
 * if it provably loses none, or if the operator has already accepted the loss of the partition's last records. It is
 * null if nothing shows a loss, and nothing rules one out.
 */
export const countElectionLoss = (
  now: SurveyWith<'partitions'>,
  { accepted, savedReplicas }: ReplicaFacts,
  compared: ReplicaComparison,
  elected: Pick<ElectionFacts, 'logs'> & { readonly row: PartitionRow; readonly end: number },
): number | null => {
  const { name, committed, missing, lostOldest } = compared
  const { acknowledged } = estimateElectionLoss({
    ...elected,
    table: now.partitions.value,
    hasFullestLog: true,
    committed,
    saved: savedReplicas?.get(name) ?? [],
    folders: listIntactCopies(compared),
  })
  const lost = acknowledged.atLeast + (lostOldest?.records ?? 0)
  if (lost > (accepted?.get(name) ?? 0)) return lost
  return acknowledged.atMost === 0 || missing > 0 ? 0 : null
}

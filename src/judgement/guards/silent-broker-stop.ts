// Adapts the advice of the guard `min-isr` to the stop of a broker that is registered, but does not answer kdr.

import { unique } from '../../collections.ts'
import type { Guard } from '../../engine/step.ts'
import { hasFacts, listAllBrokerIds, listUnmatchedBrokerNodes } from '../../model/facts.ts'
import { ELR_ERASURE_WARNING, formatPartition, type PartitionRow } from '../../model/partitions.ts'
import { adviseDiskRepair } from '../brokers/silent-broker.ts'
import { isBrokerUp, isHungWhileRegistered, isSilentWithoutProof, listHostedPartitions } from '../brokers/status.ts'
import { type BrokerTarget, joinTruncated } from '../findings.ts'
import { minIsrGuard } from './partitions.ts'

/** Advises on the partitions that the stop would leave below min ISR. */
const adviseOnHungReplicas = (broker: number, rows: readonly PartitionRow[], isProven: boolean): string => {
  const repair = `${isProven ? '' : 'if it hangs, '}${adviseDiskRepair([broker])}`
  const countOthers = ({ isr }: PartitionRow) => isr.filter((id) => id !== broker).length
  const lastInSync = rows.filter((row) => countOthers(row) === 0)
  if (lastInSync.length > 0)
    return (
      `${repair}, and leave the broker running. It is the last in-sync replica of ` +
      `${joinTruncated(lastInSync.map(formatPartition))}, and no other replica can catch up while it hangs`
    )

  const smallestIsr = rows.reduce((least, row) => Math.min(least, countOthers(row)), Number.POSITIVE_INFINITY)
  return (
    `${repair}: no replica catches up on it or from it before that. Or lower min.insync.replicas of ` +
    `${joinTruncated(unique(rows.map(({ topic }) => topic)))} to ${smallestIsr} for now. ${ELR_ERASURE_WARNING}`
  )
}

/**
 * Returns the guard `min-isr` for the stop of a broker that may be silent. Its usual advice is to wait, but no replica
 * catches up on a hung broker or from it.
 */
export const silentAwareMinIsrGuard = <T extends BrokerTarget>(): Guard<T> => {
  const guard = minIsrGuard<T>()
  const check: Guard<T>['check'] = (now, target) => {
    const [refusals, { broker }] = [guard.check(now, target), target]
    const isProven = isHungWhileRegistered(now, broker)
    if (!isProven && !isSilentWithoutProof(now, broker)) return refusals
    if (!hasFacts(now, 'members', 'brokers', 'partitions', 'reassigning')) return refusals
    // The guard first refuses for a reassignment or another broker, and its advice for those stays.
    const areOthersUp = listAllBrokerIds(now).every((id) => id === broker || isBrokerUp(now, id))
    if (now.reassigning.value.length > 0 || !areOthersUp || listUnmatchedBrokerNodes(now).length > 0) return refusals
    return refusals.map((refusal) => {
      const names = new Set(refusal.protects)
      const rows = listHostedPartitions(now.partitions.value, broker).filter((row) => names.has(formatPartition(row)))
      return refusal.lacksData ? refusal : { ...refusal, instead: adviseOnHungReplicas(broker, rows, isProven) }
    })
  }
  return { ...guard, check }
}

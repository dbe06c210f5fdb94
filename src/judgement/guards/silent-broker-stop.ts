// Adapts the advice of the guard `min-isr` to the stop of a broker that is registered, but does not answer kdr.

import { compact, unique } from '../../collections.ts'
import type { Guard } from '../../engine/task.ts'
import { hasFacts, listAllBrokerIds, listUnmatchedBrokerNodes } from '../../model/facts.ts'
import { ELR_ERASURE_WARNING, formatPartition, type PartitionRow } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { adviseHangRepair, findSilentController, staysUnreachable } from '../brokers/silent-broker.ts'
import { isBrokerUp, isHungWhileRegistered, listHostedPartitions } from '../brokers/status.ts'
import { type BrokerTarget, joinTruncated, joinTruncatedBy } from '../findings.ts'
import { minIsrGuard } from './partitions.ts'

const listOtherInSync = ({ isr }: PartitionRow, broker: number): readonly number[] => isr.filter((id) => id !== broker)

const nameRows = (rows: readonly PartitionRow[]): string => joinTruncatedBy(rows, formatPartition)

/** Says that the partitions with one replica are unavailable either way, and which others the stop would bring back. */
const weighStop = (single: readonly PartitionRow[], waiting: readonly PartitionRow[], isProven: boolean): string => {
  const [has, is] = single.length === 1 ? ['has', 'is'] : ['have', 'are']
  const gain =
    waiting.length === 0
      ? 'The stop would bring no other partition back'
      : `The stop would bring ${plural(waiting.length, 'replicated partition')} back: ${nameRows(waiting)}`
  return `${nameRows(single)} ${has} no other replica, and ${is} ${isProven ? '' : 'then '}already unavailable. ${gain}`
}

/**
 * Advises on the partitions that the stop would leave below min ISR (`rows`). `others` are the broker's other
 * partitions.
 */
const adviseOnHungReplicas = (
  now: Survey,
  broker: number,
  rows: readonly PartitionRow[],
  others: readonly PartitionRow[],
): string => {
  const [isProven, isController] = [isHungWhileRegistered(now, broker), findSilentController(now) === broker]
  const repair = `${isProven ? '' : 'if it hangs, '}${adviseHangRepair(now, [broker])}`
  const single = rows.filter(({ replicas }) => replicas.length === 1)
  const replicated = rows.filter(({ replicas }) => replicas.length > 1)
  // Other leaders drop a hung follower by themselves, unless it is the controller.
  const waiting = others.filter(({ leader, isr }) => leader === broker || (isController && isr.includes(broker)))
  const balance = single.length > 0 && weighStop(single, waiting, isProven)
  const advice = replicated.length === 0 ? repair : adviseOnReplicated(broker, replicated, repair)
  return compact([advice, balance]).join('. ')
}

const adviseOnReplicated = (broker: number, rows: readonly PartitionRow[], repair: string): string => {
  const lastInSync = rows.filter((row) => listOtherInSync(row, broker).length === 0)
  if (lastInSync.length > 0)
    return (
      `${repair}, and leave the broker running. It is the last in-sync replica of ` +
      `${nameRows(lastInSync)}, and no other replica can catch up while it hangs`
    )

  const smallestIsr = rows.reduce(
    (least, row) => Math.min(least, listOtherInSync(row, broker).length),
    Number.POSITIVE_INFINITY,
  )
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
    if (!staysUnreachable(now, broker)) return refusals
    if (!hasFacts(now, 'members', 'brokers', 'partitions', 'reassigning')) return refusals
    // The guard first refuses for a reassignment or another broker, and its advice for those stays.
    const areOthersUp = listAllBrokerIds(now).every((id) => id === broker || isBrokerUp(now, id))
    if (now.reassigning.value.length > 0 || !areOthersUp || listUnmatchedBrokerNodes(now).length > 0) return refusals
    return refusals.map((refusal) => {
      const names = new Set(refusal.protects)
      const hosted = listHostedPartitions(now.partitions.value, broker)
      const rows = hosted.filter((row) => names.has(formatPartition(row)))
      const others = hosted.filter((row) => !names.has(formatPartition(row)))
      return refusal.lacksData ? refusal : { ...refusal, instead: adviseOnHungReplicas(now, broker, rows, others) }
    })
  }
  return { ...guard, check }
}

// Decides from a survey whether any partition is stuck. The diagnosis and the first task of `kdr recover partitions`
// both use this.

import { compact } from '../../collections.ts'
import type { TaskResolution } from '../../engine/task.ts'
import { isBrokerUp, isLockedOut } from '../../judgement/brokers/status.ts'
import {
  describeHangingTransactions,
  listHangingTransactions,
  listProvenHanging,
} from '../../judgement/diagnosis/hanging-transactions.ts'
import { describeUnelectedPartitions, listUnelectedPartitions } from '../../judgement/diagnosis/leaderless.ts'
import { listUnloadableReplicas } from '../../judgement/plans/failed-coordinators.ts'
import {
  describeStallFindings,
  explainLaggingReplicas,
  listDeadCleaners,
  listUncleanableReplicas,
} from '../../judgement/plans/stalled-replicas.ts'
import { findUnreadBrokerNode } from '../../judgement/unread-facts.ts'
import { adviseOnUnknown } from '../../model/advice.ts'
import { explainUnread, hasFacts, listAllBrokerIds } from '../../model/facts.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { describeUnclear } from '../../steps/checks/hanging-transactions.ts'
import { findCoordinationProblem } from '../../steps/outage/failed-broker.ts'
import { plural } from '../../units.ts'

/** The brokers that are up, and a description of what is stuck. */
export interface StuckPartitions {
  readonly brokers: readonly number[]
  readonly because: string
}

/** Finds out why partitions are stuck. If none is, the run is blocked, unless `ifNeeded` asks it to only verify. */
export const resolveStuckPartitions = (now: Survey, ifNeeded = false): TaskResolution<StuckPartitions> => {
  const coordination = findCoordinationProblem(now)
  if (coordination !== null) return coordination
  if (isLockedOut(now)) return { blocked: 'no broker accepts a new connection' }
  const needed = ['members', 'brokers', 'partitions', 'lagging'] as const
  if (!hasFacts(now, ...needed)) return explainUnread(now, ...needed)

  // Other findings are repaired without the transactions. If there are none, the answer below is `unknown`.
  const hanging = listProvenHanging(valueOrSafeChoice(now.transactions, []))
  const lagging = explainLaggingReplicas(now)
  const findings = [
    ...lagging.filter(({ isProven }) => isProven),
    ...listUnloadableReplicas(now),
    ...listDeadCleaners(now),
    ...listUncleanableReplicas(now),
  ]
  const unelected = listUnelectedPartitions(now)
  const because = compact([
    unelected.length > 0 && describeUnelectedPartitions(unelected),
    hanging.length > 0 && describeHangingTransactions(hanging),
    findings.length > 0 && describeStallFindings(findings),
    findings.length === 0 && lagging.length > 0 && `${plural(lagging.length, 'replica lags', 'replicas lag')}`,
  ]).join('; ')

  const brokers = listAllBrokerIds(now).filter((id) => isBrokerUp(now, id))
  if (because !== '') return { target: { brokers, because } }

  if (!now.transactions.known)
    return {
      unknown: `kdr cannot tell whether a transaction hangs: ${now.transactions.why}`,
      hint: adviseOnUnknown(now.transactions),
    }
  // No transaction is proven to hang, so any that this list still has is only a suspect.
  const [unclear] = listHangingTransactions(now.transactions.value)
  if (unclear !== undefined) return describeUnclear(unclear)
  if (ifNeeded) return { target: { brokers, because: 'no partition is stuck any more, so kdr only verifies' } }
  // Without its node, kdr has not looked for a stopped cleaner in the log of a broker.
  return (
    findUnreadBrokerNode(now, listAllBrokerIds(now), () => []) ?? {
      blocked: 'no partition is stuck: there is nothing to recover',
      nothingToRecover: true,
    }
  )
}

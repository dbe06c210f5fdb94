// Builds the tasks that several recoveries share.

import { compact } from '../../collections.ts'
import type { Tasks } from '../../engine/outline.ts'
import { sendCanaryRecords } from '../../steps/canary.ts'
import { checkAffectedGroups } from '../../steps/checks/affected-groups.ts'
import { checkHangingTransactions } from '../../steps/checks/hanging-transactions.ts'
import { createLossMeter, requireFullBaseline } from '../../steps/checks/loss-meter.ts'
import { withStoredWitnesses } from '../../steps/checks/newest-backup.ts'
import { checkOldRecords } from '../../steps/checks/old-records.ts'
import {
  checkStability,
  type RecoveryCriteria,
  recordPriorProblems,
  verifyRecovery,
} from '../../steps/checks/verify-recovery.ts'
import { captureBrokerEvidence } from '../../steps/outage/evidence.ts'
import type { identifyFailedBroker } from '../../steps/outage/failed-broker.ts'
import { type RunSubjects, watchForNodeFailures } from '../../steps/outage/second-failure.ts'
import { electPreferredLeaders } from '../../steps/partitions/preferred-leaders.ts'
import { skipSchemaIdsAfterLoss } from '../../steps/registry/cut-topic.ts'
import { createReplicaDisks, type ReplicaDisks } from '../../steps/replicas/replica-disks.ts'
import type { Millis } from '../../units.ts'
import type { RecoveryOptions, ScenarioSources } from './scenario.ts'

/**
 * Makes these tasks watch the nodes while they wait, so that a wait ends early if a node fails that nothing will bring
 * back. `subjects` says which nodes the run itself is repairing.
 */
export const watchNodes = <Name extends string>(
  subjects: RunSubjects,
  tasks: Record<Name, Tasks>,
): Record<Name, Tasks> => {
  const watch = watchForNodeFailures(subjects)
  const addWatch = (group: Tasks): Tasks =>
    compact([group])
      .flat()
      .map((part) => ({ ...part, watch }))
  const entries = Object.entries<Tasks>(tasks).map(([name, group]) => [name, addWatch(group)])
  return Object.fromEntries(entries) as Record<Name, Tasks>
}

/** Builds the last tasks of a recovery of brokers or of the quorum: they find consumers that skip records, or are stuck. */
export const checkConsumers = (criteria: RecoveryCriteria) => [
  checkAffectedGroups(criteria),
  checkHangingTransactions(),
]

/**
 * Builds the tasks that verify a recovery: test records prove that the cluster serves, the preferred leaders are
 * elected, and the cluster must stay healthy. `getBroker` names the broker that gets its partitions back, or null for
 * all.
 */
export const wireVerification = (
  criteria: RecoveryCriteria,
  disks: ReplicaDisks,
  getBroker: () => number | null,
  stability: Millis,
) => ({
  sendCanary: sendCanaryRecords(criteria),
  verify: [verifyRecovery(criteria), skipSchemaIdsAfterLoss(criteria)],
  electPreferredLeaders: [
    electPreferredLeaders({ getBroker, leaderStarts: disks.leaderStarts }),
    checkOldRecords(disks, criteria.through),
  ],
  checkStability: checkStability({ ...criteria, interval: stability }),
  checkConsumers: checkConsumers(criteria),
})

/** Builds the decisions and tasks that single-broker and disk-full share. */
export const prepareBrokerRecovery = (
  failed: ReturnType<typeof identifyFailedBroker>,
  { thresholds, stability }: RecoveryOptions,
  sources: ScenarioSources,
) => {
  // `disks` tracks the replicas on the brokers' disks, to keep starts safe and to measure a loss of records.
  const disks = createReplicaDisks(() => [failed.value()], sources)
  // The inputs that the following tasks share. They read the failed broker from the field `from`.
  const brokerInputs = { from: failed, disks }
  // The criteria by which the recovery is verified. `through` lists the brokers that kdr's test records must pass
  // through, and `before` gives the state of the cluster before the recovery, if there is one to compare with.
  const criteria = {
    through: () => [failed.value().broker],
    before: failed.before,
    // The loss is also measured against the newest backup and saved state (the "witnesses").
    loss: withStoredWitnesses(createLossMeter(disks), disks, sources),
    thresholds,
  }
  const priorProblems = recordPriorProblems(criteria)

  return {
    from: brokerInputs,
    /** The tasks that read and record before any change. */
    inspections: {
      findBroker: failed.step,
      recordState: [priorProblems.step, requireFullBaseline(disks.record('record-replicas'), failed.before)],
      saveEvidence: captureBrokerEvidence(brokerInputs).step,
    },
    verification: wireVerification({ ...criteria, priorProblems }, disks, () => failed.value().broker, stability),
    watchedNodes: { brokers: criteria.through, priorProblems },
  }
}

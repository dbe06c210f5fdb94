// How recoveries begin and end.
import { phase, type RunbookPart, type RunbookPhase } from '../engine/step.ts'
import { captureBrokerEvidence } from '../steps/brokers/evidence.ts'
import type { identifyFailedBroker } from '../steps/brokers/failed-broker.ts'
import { endWhenNodesFail } from '../steps/brokers/second-failure.ts'
import { sendCanaryRecords } from '../steps/checks/canary.ts'
import { createLossMeter } from '../steps/checks/loss-meter.ts'
import { withStoredWitnesses } from '../steps/checks/newest-backup.ts'
import {
  checkStability,
  type RecoveryCriteria,
  recordPriorProblems,
  verifyRecovery,
} from '../steps/checks/verify-recovery.ts'
import { electPreferredLeaders } from '../steps/partitions/preferred-leaders.ts'
import { createReplicaDisks } from '../steps/partitions/replica-disks.ts'
import type { Millis } from '../units.ts'
import type { RecoveryOptions, ScenarioSources } from './scenario.ts'

export const buildInspectionPhase = (...parts: readonly RunbookPart[]): RunbookPhase =>
  phase('look', 'Look before touching anything', ...parts)

/**
 * Records prove that the cluster serves, then leaders move back, and it stays healthy. `leads`: the broker that gets
 * its partitions back; null: all.
 */
export const buildVerifyPhase = (
  proof: RecoveryCriteria,
  leads: () => number | null,
  stability: Millis,
): RunbookPhase =>
  phase(
    'verify',
    'Verify',
    sendCanaryRecords(proof),
    verifyRecovery(proof),
    electPreferredLeaders({ getBroker: leads }),
    checkStability({ ...proof, interval: stability }),
  )

/** What the recoveries of one broker share. */
interface BrokerRecoveryParts {
  readonly from: {
    readonly from: ReturnType<typeof identifyFailedBroker>
    readonly disks: ReturnType<typeof createReplicaDisks>
  }
  /** The steps that read and record before any change. */
  readonly inspections: readonly RunbookPart[]
  readonly verify: RunbookPhase
  /** For the parts after the inspections: see `endWhenNodesFail`. */
  readonly watched: (...parts: readonly RunbookPart[]) => readonly RunbookPart[]
}

export const prepareBrokerRecovery = (
  failed: ReturnType<typeof identifyFailedBroker>,
  { thresholds, stability }: RecoveryOptions,
  sources: ScenarioSources,
): BrokerRecoveryParts => {
  const disks = createReplicaDisks(() => [failed.value()])
  const from = { from: failed, disks }
  const proof = {
    through: () => [failed.value().broker],
    before: failed.before,
    loss: withStoredWitnesses(createLossMeter(disks), disks, sources),
    thresholds,
  }
  const priorProblems = recordPriorProblems(proof)
  return {
    from,
    inspections: [
      failed.step,
      priorProblems.step,
      disks.record('record-replicas').step,
      captureBrokerEvidence(from).step,
    ],
    verify: buildVerifyPhase({ ...proof, priorProblems }, () => failed.value().broker, stability),
    watched: (...parts) => endWhenNodesFail({ brokers: proof.through, priorProblems }, ...parts),
  }
}

// How the recovery of brokers ends: records prove that the cluster serves, then leaders move back, and the cluster stays healthy with them.
import { phase, type RunbookPhase } from '../engine/step.ts'
import { sendCanaryRecords } from '../steps/checks/canary.ts'
import { checkStability, type RecoveryCriteria, verifyRecovery } from '../steps/checks/verify-recovery.ts'
import { electPreferredLeaders } from '../steps/partitions/preferred-leaders.ts'
import type { Millis } from '../units.ts'

/** `leads`: the broker that gets its partitions back; null: all. */
export const buildVerifyPhase = (proof: RecoveryCriteria, leads: () => number | null, stability: Millis): RunbookPhase =>
  phase(
    'verify',
    'Verify',
    sendCanaryRecords(proof),
    verifyRecovery(proof),
    electPreferredLeaders({ getBroker: leads }),
    checkStability({ ...proof, interval: stability }),
  )

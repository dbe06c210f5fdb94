// Runbook page 1: one broker is down, the others serve. This list follows Kafka's rules where the runbook does not: classify the
// failure before a restart, restart one broker at a time, wait for the old registration and the ISR, and prove the result with records.
import { phase, type RunbookPart } from '../../engine/step.ts'
import { captureBrokerEvidence, classifyBrokerFailure } from '../../steps/brokers/evidence.ts'
import { identifyFailedBroker } from '../../steps/brokers/failed-broker.ts'
import { inspectBrokerDisks } from '../../steps/brokers/inspect-disks.ts'
import { reconnectBroker, startFailedBroker, waitForBrokerRejoin } from '../../steps/brokers/start.ts'
import { stopFailedBroker, waitForRegistrationExpiry } from '../../steps/brokers/stop.ts'
import { createLossMeter } from '../../steps/checks/loss-meter.ts'
import { recordPriorProblems } from '../../steps/checks/verify-recovery.ts'
import { compareReplicasAndElect } from '../../steps/partitions/elect-replica.ts'
import { createReplicaDisks } from '../../steps/partitions/replica-disks.ts'
import { waitForIsr } from '../../steps/partitions/wait-for-isr.ts'
import type { RecoveryOptions } from '../scenario.ts'
import { buildVerifyPhase } from '../verify-phase.ts'

export const buildSingleBrokerSteps = (options: RecoveryOptions): readonly RunbookPart[] => {
  const failed = identifyFailedBroker(options)
  const disks = createReplicaDisks(() => [failed.value()])
  const from = { from: failed, disks }
  const { thresholds, stability } = options
  const proof = {
    through: () => [failed.value().broker],
    before: failed.before,
    loss: createLossMeter(disks),
    thresholds,
  }
  const priorProblems = recordPriorProblems(proof)
  return [
    phase(
      'look',
      'Look before touching anything',
      failed.step,
      priorProblems.step,
      disks.record('record-replicas').step,
      captureBrokerEvidence(from).step,
      classifyBrokerFailure(from),
    ),
    phase(
      'restore',
      'Bring the broker back',
      reconnectBroker(from),
      stopFailedBroker(from),
      waitForRegistrationExpiry(from),
      inspectBrokerDisks(from),
      ...compareReplicasAndElect(from),
      startFailedBroker(from),
      waitForBrokerRejoin(from),
      waitForIsr(from),
    ),
    buildVerifyPhase({ ...proof, priorProblems }, () => failed.value().broker, stability),
  ]
}

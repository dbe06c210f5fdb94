// Runbook page 1: one broker is down, the others serve. This list follows Kafka's rules where the runbook does not: classify the
// failure before a restart, restart one broker at a time, wait for the old registration and the ISR, and prove the result with records.

import { type Part, phase } from '../../engine/step.ts'
import { captureEvidence, classifyStep } from '../../steps/brokers/evidence.ts'
import { checkStatus } from '../../steps/brokers/failed-broker.ts'
import { lookAtDisks } from '../../steps/brokers/look-at-disks.ts'
import { reconnectBroker } from '../../steps/brokers/reconnect.ts'
import { awaitRejoin } from '../../steps/brokers/rejoined.ts'
import { awaitExpiry, stopRemains } from '../../steps/brokers/restart.ts'
import { startBroker } from '../../steps/brokers/start-broker.ts'
import { noteBefore } from '../../steps/checks/found-before.ts'
import { lossMeter } from '../../steps/checks/loss-meter.ts'
import { electForBroker } from '../../steps/partitions/elect-whole.ts'
import { readReplicaDisks } from '../../steps/partitions/replica-disks.ts'
import { awaitIsr } from '../../steps/partitions/replicas.ts'
import type { Options } from '../options.ts'
import { verifyPhase } from '../verify-phase.ts'

export const steps = (options: Options): readonly Part[] => {
  const failed = checkStatus(options)
  const disks = readReplicaDisks(() => [failed.value()])
  const from = { from: failed, disks }
  const { thresholds, stability } = options
  const proof = {
    through: () => [failed.value().broker],
    before: failed.before,
    loss: lossMeter(disks),
    thresholds,
  }
  const noted = noteBefore(proof)
  return [
    phase(
      'look',
      'Look before touching anything',
      failed.step,
      noted.step,
      disks.record('record-replicas').step,
      captureEvidence(from).step,
      classifyStep(from),
    ),
    phase(
      'restore',
      'Bring the broker back',
      reconnectBroker(from),
      stopRemains(from),
      awaitExpiry(from),
      lookAtDisks(from),
      ...electForBroker(from),
      startBroker(from),
      awaitRejoin(from),
      awaitIsr(from),
    ),
    verifyPhase({ ...proof, noted }, () => failed.value().broker, stability),
  ]
}

// The steps for when one broker is down and the others serve. They classify the failure before a restart, restart one
// broker at a time, wait for the old registration and the ISR, and prove the result with records.

import { phase, type RunbookPart } from '../../engine/step.ts'
import { needsRestartWhileServing } from '../../judgement/brokers/status.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { classifyBrokerFailure } from '../../steps/brokers/evidence.ts'
import { identifyFailedBroker } from '../../steps/brokers/failed-broker.ts'
import { inspectBrokerDisks } from '../../steps/brokers/inspect-disks.ts'
import { hasStalledReplica } from '../../steps/brokers/stalled-follower.ts'
import { reconnectBroker } from '../../steps/brokers/start.ts'
import { stopFailedBroker, waitForRegistrationExpiry } from '../../steps/brokers/stop.ts'
import { repairAndStartBroker, repairFailedLogDirs } from '../../steps/disks/repair-and-start.ts'
import { ensureOperatorCreatesPods, giveOperatorBack } from '../../steps/operator.ts'
import { compareReplicasAndElect } from '../../steps/partitions/elect-replica.ts'
import { waitForIsr } from '../../steps/partitions/wait-for-isr.ts'
import { buildInspectionPhase, prepareBrokerRecovery } from '../phases.ts'
import type { RecoveryOptions, ScenarioSources } from '../scenario.ts'

export const buildSingleBrokerSteps = (options: RecoveryOptions, sources: ScenarioSources): readonly RunbookPart[] => {
  const { from, inspections, verify, watched } = prepareBrokerRecovery(identifyFailedBroker(options), options, sources)
  // A broker that served from the start is restarted because the operator named it, or for a fault that it still has.
  const isRestartWanted = async (now: Survey, world: ReadWorld): Promise<boolean> => {
    const { broker, healthy } = from.from.value()
    if (!healthy) return false
    if (!options.ifNeeded || needsRestartWhileServing(now, broker)) return true
    return options.ifStalled === true && hasStalledReplica(world, broker)
  }
  return [
    buildInspectionPhase(...inspections, classifyBrokerFailure(from)),
    ...watched(
      phase(
        'restore',
        'Bring the broker back',
        ensureOperatorCreatesPods('operator', from.disks),
        reconnectBroker(from),
        repairFailedLogDirs(from),
        stopFailedBroker({ ...from, isRestartWanted }),
        waitForRegistrationExpiry(from),
        inspectBrokerDisks(from),
        ...compareReplicasAndElect(from),
        ...repairAndStartBroker(from),
        giveOperatorBack(from.disks),
        ...waitForIsr(from),
      ),
      verify,
    ),
  ]
}

// kdr first frees disk space in safe ways. Then the broker starts and is verified as in single-broker. A serving broker
// is restarted only if its disk needs that.

import { type Decision, phase, type RunbookPart, type Step } from '../../engine/step.ts'
import { describeFullDisk } from '../../judgement/brokers/classify-failure.ts'
import { listServingWithFullDisk } from '../../judgement/plans/reassignment.ts'
import type { Survey } from '../../model/survey.ts'
import { type FailedBroker, identifyFailedBroker } from '../../steps/brokers/failed-broker.ts'
import { inspectBrokerDisks } from '../../steps/brokers/inspect-disks.ts'
import { stopFailedBroker, waitForRegistrationExpiry } from '../../steps/brokers/stop.ts'
import { deleteBrokerLeftovers, stopBrokerForCleanup } from '../../steps/disks/delete-leftovers.ts'
import { growBrokerVolume, moveLargestReplicas } from '../../steps/disks/grow-or-move.ts'
import { checkSpaceToStart, measureBrokerDisk } from '../../steps/disks/measure.ts'
import { repairAndStartBroker } from '../../steps/disks/repair-and-start.ts'
import { ensureOperatorCreatesPods, giveOperatorBack } from '../../steps/operator.ts'
import { compareReplicasAndElect } from '../../steps/partitions/elect-replica.ts'
import { waitForIsr } from '../../steps/partitions/wait-for-isr.ts'
import { buildInspectionPhase, prepareBrokerRecovery } from '../phases.ts'
import type { RecoveryOptions, ScenarioSources } from '../scenario.ts'

/**
 * The disk is full again: from other programs, or from the records that the broker copies. Waiting does not help then,
 * and a resumed run frees space again.
 */
const describeFullAgain = (now: Survey, from: Decision<FailedBroker>): string | null => {
  const full = describeFullDisk(now, from.value().broker)
  return full && `the disk is full again: ${full}. Find out what fills it; the resumed run then makes room again`
}

/** The same step, but it fails as soon as the disk is full again. */
const failWhenDiskFull = (step: Step, from: Decision<FailedBroker>): Step => ({
  ...step,
  done: (now, target) => {
    const progress = step.done(now, target)
    const fatalReason = progress.state === 'done' ? null : describeFullAgain(now, from)
    return fatalReason === null ? progress : { ...progress, fatalReason }
  },
})

export const buildDiskFullSteps = (options: RecoveryOptions, sources: ScenarioSources): readonly RunbookPart[] => {
  const { diskUsed } = options.thresholds
  const failed = identifyFailedBroker({
    ...options,
    ifNeeded: true,
    serving: (now) => listServingWithFullDisk(now, diskUsed),
  })
  const { from, inspections, verify, watched } = prepareBrokerRecovery(failed, options, sources)
  const measured = measureBrokerDisk({ ...from, diskUsed }, options.ifNeeded)
  const full = { ...from, measured, diskUsed }
  const clearing = deleteBrokerLeftovers(from)
  const freeSpace = checkSpaceToStart({ ...full, clearing })
  return [
    buildInspectionPhase(...inspections, measured.step),
    phase(
      'room',
      'Make room on the disk',
      stopBrokerForCleanup(full),
      clearing.step,
      growBrokerVolume(full),
      freeSpace.step,
    ),
    ...watched(
      phase(
        'restore',
        'Bring the broker back',
        ensureOperatorCreatesPods('operator', from.disks),
        stopFailedBroker({ ...from, isRestartWanted: freeSpace.needsRestart }),
        waitForRegistrationExpiry(from),
        inspectBrokerDisks(from),
        ...compareReplicasAndElect(from),
        ...repairAndStartBroker(from, (step) => failWhenDiskFull(step, failed)),
        giveOperatorBack(from.disks),
      ),
      phase('spread', 'Keep the disk from filling up again', ...moveLargestReplicas({ ...from, diskUsed })),
      phase(
        'replicas',
        'Bring its replicas back in sync',
        ...waitForIsr(from, (now) => describeFullAgain(now, failed)),
      ),
      verify,
    ),
  ]
}

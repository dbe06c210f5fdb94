// Builds the tasks of the recovery from a full disk, which steps.ts arranges into numbered steps.
import type { Decision, Task } from '../../engine/task.ts'
import { describeFullDisk } from '../../judgement/brokers/classify-failure.ts'
import { listServingWithFullDisk } from '../../judgement/plans/reassignment.ts'
import { known } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { inspectBrokerDisks } from '../../steps/brokers/inspect-disks.ts'
import { ensureOperatorCreatesPods, giveOperatorBack } from '../../steps/brokers/operator.ts'
import { stopFailedBroker, waitForRegistrationExpiry } from '../../steps/brokers/stop.ts'
import { checkSpaceToStart } from '../../steps/disks/check-room.ts'
import { deleteBrokerLeftovers, stopBrokerForCleanup } from '../../steps/disks/delete-leftovers.ts'
import { growBrokerVolume, moveLargestReplicas } from '../../steps/disks/grow-or-move.ts'
import { measureBrokerDisk } from '../../steps/disks/measure.ts'
import { repairAndStartBroker } from '../../steps/disks/repair-and-start.ts'
import { type FailedBroker, identifyFailedBroker } from '../../steps/outage/failed-broker.ts'
import { compareReplicasAndElect } from '../../steps/partitions/elect-replica.ts'
import { waitForIsr } from '../../steps/partitions/wait-for-isr.ts'
import type { RecoveryOptions, ScenarioSources } from '../shared/scenario.ts'
import { prepareBrokerRecovery, watchNodes } from '../shared/tasks.ts'

/**
 * Returns a message if the broker's disk is full again, and otherwise null. Other programs may have filled it, or the
 * records that the broker copies. Waiting does not help then, but a resumed run frees space again.
 */
const describeFullAgain = (now: Survey, failed: Decision<FailedBroker>): string | null => {
  const full = describeFullDisk(now, failed.value().broker)
  return full && `the disk is full again: ${full}. Find out what fills it; the resumed run then makes room again`
}

/** Returns a copy of the task that fails as soon as the disk is full again. */
const failWhenDiskFull = (step: Task, failed: Decision<FailedBroker>): Task => ({
  ...step,
  done: (now, target) => {
    const progress = step.done(now, target)
    const fatalReason = progress.state === 'done' ? null : describeFullAgain(now, failed)
    return fatalReason === null ? progress : { ...progress, fatalReason }
  },
})

export type DiskFullTasks = ReturnType<typeof wireDiskFull>

export const wireDiskFull = (options: RecoveryOptions, sources: ScenarioSources) => {
  const { diskUsed } = options.thresholds
  // The broker may still serve with a nearly full disk. `ifNeeded` keeps kdr from restarting it without a need.
  const failed = identifyFailedBroker({
    ...options,
    ifNeeded: true,
    serving: (now) => listServingWithFullDisk(now, diskUsed),
  })
  // `brokerInputs` has the failed broker, and `disks`, which tracks the replicas on the brokers' disks.
  const {
    from: brokerInputs,
    inspections,
    verification,
    watchedNodes,
  } = prepareBrokerRecovery(failed, options, sources)
  const measured = measureBrokerDisk({ ...brokerInputs, diskUsed }, options.ifNeeded ? 'if-needed' : 'required')
  const diskInputs = { ...brokerInputs, measured, diskUsed }
  const cleanup = deleteBrokerLeftovers(brokerInputs)
  const freeSpace = checkSpaceToStart({ ...diskInputs, clearing: cleanup })
  const restart = repairAndStartBroker(
    brokerInputs,
    (step) => failWhenDiskFull(step, failed),
    () => waitForIsr(brokerInputs, (now) => describeFullAgain(now, failed)),
  )

  return {
    ...inspections,
    measureDisk: measured.step,
    stopForCleanup: stopBrokerForCleanup(diskInputs),
    deleteLeftovers: cleanup.step,
    growVolume: growBrokerVolume(diskInputs),
    checkSpace: freeSpace.step,
    ...watchNodes(watchedNodes, {
      checkOperator: ensureOperatorCreatesPods('operator', brokerInputs.disks),
      stopBroker: stopFailedBroker({
        ...brokerInputs,
        isRestartWanted: async (now, world) => known(await freeSpace.needsRestart(now, world), 'survey'),
      }),
      waitForRegistrationExpiry: waitForRegistrationExpiry(brokerInputs),
      inspectDisks: inspectBrokerDisks(brokerInputs),
      compareReplicasAndElect: compareReplicasAndElect(brokerInputs),
      repairFilesAndStartBroker: restart.start,
      giveOperatorBack: giveOperatorBack(brokerInputs.disks),
      moveLargestReplicas: moveLargestReplicas({ ...brokerInputs, diskUsed }),
      waitForIsr: restart.catchUp,
      ...verification,
    }),
  }
}

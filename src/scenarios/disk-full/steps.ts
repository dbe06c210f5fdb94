// The numbered steps of the recovery from a full disk. kdr first frees disk space in safe ways. Then it starts and
// verifies the broker as in single-broker. A serving broker is restarted only if its disk needs that.
import { defineNumberedSteps } from '../../engine/outline.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import type { DiskFullTasks } from './tasks.ts'

const ROOM = { id: 'room', title: 'Make room on the disk' }
const RESTORE = { id: 'restore', title: 'Bring the broker back' }
const SPREAD = { id: 'spread', title: 'Keep the disk from filling up again' }
const REPLICAS = { id: 'replicas', title: 'Bring its replicas back in sync' }

const step = defineNumberedSteps<DiskFullTasks>()

export const DISK_FULL_STEPS = [
  step('check-cluster', 'Check the cluster and the full disk', LOOK, (t) => [
    t.findBroker,
    t.recordState,
    t.saveEvidence,
    t.measureDisk,
  ]),
  step('free-space', 'Make room on the disk', ROOM, (t) => [
    t.stopForCleanup,
    t.deleteLeftovers,
    t.growVolume,
    t.checkSpace,
  ]),
  step('stop-broker', 'Stop the broker', RESTORE, (t) => [t.checkOperator, t.stopBroker, t.waitForRegistrationExpiry]),
  step('check-disks', 'Check the data on its disks', RESTORE, (t) => [t.inspectDisks, t.compareReplicasAndElect]),
  step('start-broker', 'Start the broker', RESTORE, (t) => [t.repairFilesAndStartBroker, t.giveOperatorBack]),
  step('move-replicas', 'Move large replicas off the disk', SPREAD, (t) => [t.moveLargestReplicas]),
  step('wait-for-replicas', 'Wait until its replicas are in sync', REPLICAS, (t) => [t.waitForIsr]),
  step('verify', 'Verify the recovery', VERIFY, (t) => [
    t.sendCanary,
    t.verify,
    t.electPreferredLeaders,
    t.checkStability,
    t.checkConsumers,
  ]),
]

// Lists the numbered steps of the recovery of one broker. kdr finds the cause before it restarts the broker, waits
// until the old registration has expired, waits for the replicas to be in sync, and verifies the result with real
// records.
import { defineNumberedSteps } from '../../engine/outline.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import type { SingleBrokerTasks } from './tasks.ts'

const RESTORE = { id: 'restore', title: 'Bring the broker back' }

const step = defineNumberedSteps<SingleBrokerTasks>()

export const SINGLE_BROKER_STEPS = [
  step('check-cluster', 'Check the cluster', LOOK, (t) => [t.findBroker, t.recordState]),
  step('find-cause', 'Find out why the broker failed', LOOK, (t) => [t.saveEvidence, t.classifyFailure]),
  step('stop-broker', 'Reconnect or stop the broker', RESTORE, (t) => [
    t.checkOperator,
    t.reconnectBroker,
    t.repairFailedLogDirs,
    t.stopBroker,
    t.waitForRegistrationExpiry,
  ]),
  step('check-disks', 'Check the data on its disks', RESTORE, (t) => [t.inspectDisks, t.compareReplicasAndElect]),
  step('start-broker', 'Start the broker', RESTORE, (t) => [t.repairFilesAndStartBroker, t.giveOperatorBack]),
  step('wait-for-replicas', 'Wait until its replicas are in sync', RESTORE, (t) => [t.waitForIsr]),
  step('verify', 'Verify the recovery', VERIFY, (t) => [
    t.sendCanary,
    t.verify,
    t.electPreferredLeaders,
    t.checkStability,
    t.checkConsumers,
    t.checkBackups,
  ]),
]

// Lists the numbered steps of the recovery of several brokers. The brokers that still run stay up, and the dead ones
// start in the order that their partitions need. Only replicas of the last known ISR are elected. The exception is a
// partition whose in-sync replicas have all provably lost their disks, and then the operator must accept the loss.
import { defineNumberedSteps } from '../../engine/outline.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import type { MultiBrokerTasks } from './tasks.ts'

const REVIVE = { id: 'revive', title: 'Bring the dead brokers back in place' }
const LOST = { id: 'lost', title: 'Decide about partitions that no broker can lead without loss' }
const REST = { id: 'rest', title: 'Bring back the other brokers' }
const SETTLE = { id: 'settle', title: 'Restore normal operation' }

const step = defineNumberedSteps<MultiBrokerTasks>()

export const MULTI_BROKER_STEPS = [
  step('check-cluster', 'Check the cluster and the disks', LOOK, (t) => [t.inspectDisks, t.findBrokers, t.recordState]),
  step('prepare-starts', 'Prepare a safe start', REVIVE, (t) => [
    t.holdBrokersForCopy,
    t.allowParallelPodStart,
    t.disableUncleanElection,
    t.checkOperator,
    t.makeRoom,
  ]),
  step('start-brokers', 'Start the brokers in a safe order', REVIVE, (t) => [
    t.planSafeStarts,
    t.startSafeBrokers,
    t.waitForIsr,
  ]),
  step('elect-leaders', 'Decide about partitions without a leader', LOST, (t) => [
    t.findLeaderlessPartitions,
    t.electUncleanLeaders,
  ]),
  step('start-other-brokers', 'Start the remaining brokers', REST, (t) => [
    t.makeRoomLater,
    t.planLaterStarts,
    t.startLaterBrokers,
    t.requireRoom,
    t.requireLeadersAndBrokers,
    t.waitForIsrAgain,
  ]),
  step('move-replicas', 'Move replicas off brokers that are gone', null, (t) => [t.moveReplicas]),
  step('clean-up', 'Restore normal operation', SETTLE, (t) => [
    t.relieveFullDisks,
    t.undoTemporarySettings,
    t.electLeadersAfterLoss,
    t.checkLeftovers,
  ]),
  step('verify', 'Verify the recovery', VERIFY, (t) => [
    t.sendCanary,
    t.verify,
    t.electPreferredLeaders,
    t.checkStability,
    t.checkConsumers,
    t.checkBackups,
  ]),
]

// Lists the numbered steps that recover the ZooKeeper ensemble, or the controller quorum of KRaft. The brokers keep
// running, unless every disk of the quorum is lost and a copy must replace its data. How the quorum is repaired depends
// on which nodes still have their data: cases.ts has the cases.
import { defineNumberedSteps } from '../../engine/outline.ts'
import { LOOK, VERIFY } from '../shared/phases.ts'
import type { QuorumTasks } from './tasks.ts'

const RESTORE = { id: 'restore', title: 'Bring the quorum back; the brokers stay up' }
const BROKERS = { id: 'brokers', title: 'Bring the brokers back' }

const step = defineNumberedSteps<QuorumTasks>()

export const QUORUM_STEPS = [
  step('check-quorum', 'Check the quorum and the disks', LOOK, (t) => [
    t.findFailure,
    t.saveEvidence,
    t.confirmFailure,
    t.inspectBrokers,
  ]),
  step('prepare-repair', 'Prepare a safe start', RESTORE, (t) => [
    t.checkOperator,
    t.stopExpiredNodes,
    t.holdBrokersForCopy,
    t.makeRoom,
    t.copyReplicas,
  ]),
  step('repair-quorum', 'Repair the quorum', RESTORE, (t) => [
    t.repairByCase,
    t.repairExitedNodes,
    t.repairOddServers,
    t.replaceVoters,
    t.restartFollowers,
  ]),
  step('wait-for-quorum', 'Wait until the quorum is in sync', RESTORE, (t) => [t.waitForQuorum]),
  step('reconnect-brokers', 'Let the brokers register again', BROKERS, (t) => [
    t.checkClusterId,
    t.startBrokersStoppedForSnapshot,
    t.waitForRegistration,
    t.replaceStalledController,
  ]),
  step('start-brokers', 'Start the brokers that are down', BROKERS, (t) => [
    t.findDeadBrokers,
    t.startDeadBrokers,
    t.giveOperatorBack,
    t.relieveFullDisks,
  ]),
  step('verify', 'Verify the recovery', VERIFY, (t) => [
    t.sendCanary,
    t.verify,
    t.checkStability,
    t.checkConsumers,
    t.checkBackups,
  ]),
]

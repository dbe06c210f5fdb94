// Builds the tasks of the quorum's recovery, which steps.ts arranges into numbered steps.
//
// `declareQuorumDecisions` creates the decisions, and `wireQuorum` passes them to the other tasks.

import { compact } from '../../collections.ts'
import type { Task } from '../../engine/task.ts'
import { checkQuorumHealth, QUORUM_CASES, type QuorumRecoveryCase } from '../../judgement/quorum/status.ts'
import { buildLossFinding } from '../../model/loss.ts'
import { inspectBrokerDisks } from '../../steps/brokers/inspect-disks.ts'
import { ensureOperatorCreatesPods, giveOperatorBack } from '../../steps/brokers/operator.ts'
import { sendCanaryRecords } from '../../steps/canary.ts'
import { createLossMeter, describeStaleLeaderRisk } from '../../steps/checks/loss-meter.ts'
import { withStoredWitnesses } from '../../steps/checks/newest-backup.ts'
import { checkOldRecords } from '../../steps/checks/old-records.ts'
import { checkStability, recordPriorProblems, verifyRecovery } from '../../steps/checks/verify-recovery.ts'
import { repairFullDisks } from '../../steps/disks/several-disks.ts'
import { QUORUM_DEAD_END_WATCH } from '../../steps/outage/quorum-dead-ends.ts'
import { copyBeforeQuorumStart } from '../../steps/partitions/copy-replicas.ts'
import {
  checkQuorumClusterId,
  identifyDeadBrokers,
  reviveDeadBrokers,
  startBrokersInOrder,
  waitForReregistration,
  waitForSnapshotSessions,
} from '../../steps/quorum/brokers.ts'
import { compareLeaderEpochs, recordLeaderEpochs } from '../../steps/quorum/epochs.ts'
import { captureQuorumEvidence } from '../../steps/quorum/evidence.ts'
import { stopExpiredNodes } from '../../steps/quorum/expired-certificates.ts'
import { identifyFailedQuorum } from '../../steps/quorum/failed-quorum.ts'
import { holdBrokersForCopy, inspectSilentBrokers } from '../../steps/quorum/hold-for-copy.ts'
import { repairOddServers } from '../../steps/quorum/odd-servers.ts'
import { rebuildKraftQuorum } from '../../steps/quorum/rebuild-quorum.ts'
import { waitForQuorum } from '../../steps/quorum/repair-node.ts'
import { replaceStalledController } from '../../steps/quorum/replace-controller.ts'
import { restartSwappedFollowers } from '../../steps/quorum/restart-followers.ts'
import { compareSnapshotWithDisks } from '../../steps/quorum/snapshot.ts'
import { confirmFailedQuorum } from '../../steps/quorum/stopped-nodes.ts'
import { repairExitedNodes } from '../../steps/quorum/unusable-data.ts'
import { replaceVotersOfLostDisks } from '../../steps/quorum/votes.ts'
import { refuseForeignVolumes } from '../../steps/rebuild/foreign-volumes.ts'
import { createMissingSets } from '../../steps/rebuild/missing-sets.ts'
import { warnOfOldDisks } from '../../steps/rebuild/old-disks.ts'
import { checkProtectionAfterLostSets } from '../../steps/rebuild/protection.ts'
import { skipSchemaIdsAfterLoss } from '../../steps/registry/cut-topic.ts'
import { createReplicaDisks } from '../../steps/replicas/replica-disks.ts'
import type { RecoveryOptions, ScenarioSources } from '../shared/scenario.ts'
import { checkConsumers, watchNodes } from '../shared/tasks.ts'
import { repairQuorumByCase } from './cases.ts'

export type QuorumTasks = ReturnType<typeof wireQuorum>

export const wireQuorum = (options: RecoveryOptions, sources: ScenarioSources) => {
  const decisions = declareQuorumDecisions(options, sources)
  const { inputs, snapshotPlan, watchedNodes, proof, fullDisks, isCase, hasMetadata } = decisions
  const { failedQuorum: quorum, disks } = inputs

  return {
    findFailure: [createMissingSets(options.goneVolumes), quorum.step],
    saveEvidence: captureQuorumEvidence(inputs).step,
    confirmFailure: decisions.confirmed.parts,
    inspectBrokers: [
      inspectSilentBrokers(() => hasMetadata() || (isCase(QUORUM_CASES.allDataLost) && options.snapshot !== null)),
      ...refuseForeignVolumes(sources.findStoredClusterId, options.clusterId),
      decisions.replicasBefore.step,
      ...warnOfOldDisks(sources.findNewestBackup),
    ],

    // Skip this if the KRaft quorum must be rebuilt, because the rebuild needs the controllers to stay stopped.
    checkOperator: ensureOperatorCreatesPods('operator', disks, () => !isCase(QUORUM_CASES.kraftMajorityEmpty)),
    stopExpiredNodes: stopExpiredNodes(inputs, hasMetadata),
    holdBrokersForCopy: holdBrokersForCopy(disks, hasMetadata),
    makeRoom: fullDisks.makeRoom,
    copyReplicas: copyBeforeQuorumStart(disks, hasMetadata),

    repairByCase: { ...decisions.repairByCase, watch: QUORUM_DEAD_END_WATCH },
    repairExitedNodes: { ...repairExitedNodes(inputs), watch: QUORUM_DEAD_END_WATCH },
    repairOddServers: repairOddServers(inputs),
    replaceVoters: replaceVotersOfLostDisks(inputs),
    restartFollowers: restartSwappedFollowers(inputs),

    ...watchNodes(watchedNodes, {
      waitForQuorum: waitForQuorum(inputs),

      checkClusterId: checkQuorumClusterId(inputs),
      startBrokersStoppedForSnapshot: [waitForSnapshotSessions(snapshotPlan), startBrokersInOrder(snapshotPlan, disks)],
      waitForRegistration: waitForReregistration(inputs),
      replaceStalledController: replaceStalledController(inputs),

      findDeadBrokers: [
        inspectBrokerDisks(),
        decisions.outage.step,
        decisions.priorProblems.step,
        decisions.replicasAfter,
      ],
      startDeadBrokers: decisions.deadBrokers.each,
      giveOperatorBack: giveOperatorBack(disks),
      relieveFullDisks: fullDisks.moveReplicas,

      sendCanary: sendCanaryRecords(proof),
      verify: [verifyRecovery(proof), skipSchemaIdsAfterLoss(proof)],
      checkStability: [
        checkOldRecords(disks, proof.through),
        checkStability({ ...proof, interval: options.stability, roles: ['zookeeper', 'controller'] }),
      ],
      checkConsumers: checkConsumers(proof),
      checkBackups: checkProtectionAfterLostSets(sources.useStore),
    }),
  }
}

/** Creates the decisions that later tasks read, and the criteria by which the recovery is verified (`proof`). */
const declareQuorumDecisions = (
  { thresholds, snapshot, ifNeeded, maxStarts }: RecoveryOptions,
  sources: ScenarioSources,
) => {
  const confirmed = confirmFailedQuorum(identifyFailedQuorum(snapshot !== null, ifNeeded))
  const { quorum } = confirmed
  const outage = identifyDeadBrokers()
  // `disks` tracks the replicas on the brokers' disks, to keep starts safe and to measure a loss of records.
  const disks = createReplicaDisks(() => outage.valueOrNull()?.dead ?? [], sources)
  const replicasBefore = disks.record('record-replicas')
  const inputs = { failedQuorum: quorum, disks }
  const isCase = (which: QuorumRecoveryCase) => quorum.valueOrNull()?.case === which
  // Whether the quorum is lost, but a majority of its nodes may still have the metadata.
  const hasMetadata = () => isCase(QUORUM_CASES.majorityHasData) || isCase(QUORUM_CASES.kraftMajorityHasLog)
  const fullDisks = repairFullDisks({
    diskUsed: thresholds.diskUsed,
    // Free disk space only if the quorum has its metadata. A pod that gets room starts again, and must not join a
    // quorum that has lost it.
    isAllowed: () => hasMetadata() || isCase(QUORUM_CASES.nodeDown),
  })
  const brokers = () => {
    const { dead, survivors } = outage.value()
    return [...survivors, ...dead.map(({ broker }) => broker)].sort((a, b) => a - b)
  }
  // Only with a quorum can kdr see what else is wrong, so this is recorded once the quorum is back.
  const priorProblems = recordPriorProblems({
    through: brokers,
    restarted: () => outage.value().dead.map(({ broker }) => broker),
    before: () => null,
  })

  // The data of a single surviving node is known to be complete only after the leader epochs have been compared.
  const epochsBefore = recordLeaderEpochs()
  const epochsAfter = compareLeaderEpochs(epochsBefore)

  const snapshotPlan = compareSnapshotWithDisks('compare-stopped', snapshot, inputs)
  const rebuild = rebuildKraftQuorum(inputs)
  const epochs = { record: epochsBefore.step, compare: epochsAfter.step }
  const repairByCase = repairQuorumByCase({ inputs, epochs, snapshot, snapshotPlan, rebuild: rebuild.parts })
  // If a disk has to stay full for now, leave the brokers to the recovery of several brokers, which the diagnosis
  // advises next. That recovery makes room in a safe order.
  const deadBrokers = reviveDeadBrokers(
    outage,
    priorProblems,
    { disks, maxStarts },
    () => fullDisks.listPostponed().length === 0,
  )

  // Says why the recovered metadata may be out of date, or returns null. If the epochs were not compared, every
  // partition is in doubt.
  const doubt = () =>
    quorum.value().case === QUORUM_CASES.majorityEmpty
      ? describeStaleLeaderRisk(epochsAfter.valueOrNull()?.inDoubt ?? ['every partition'])
      : (rebuild.doubt() ?? confirmed.doubt())
  // Journal any doubt about the metadata as soon as the quorum is back. A later run could no longer see what the
  // metadata may lack.
  const replicasAfter: Task = {
    ...disks.record('compare-replicas').step,
    loss: () => buildLossFinding('metadata', 'the quorum', { doubts: compact([doubt()]) }),
  }

  const loss = createLossMeter(disks, { doubt, atRisk: deadBrokers.atRisk, uncleanSeen: deadBrokers.uncleanSeen })

  // The criteria by which the recovery is verified. `through` lists the brokers that kdr's test records must pass
  // through, and `before` gives the state of the cluster before the recovery, if there is one to compare with.
  const proof = {
    through: brokers,
    before: () => null,
    priorProblems,
    // The loss is also measured against the newest backup and saved state (the "witnesses").
    loss: withStoredWitnesses(loss, disks, sources),
    thresholds,
    extraChecks: checkQuorumHealth,
    extraAspects: ['zookeeper-trees'] as const,
  }
  const watchedNodes = {
    brokers: () => outage.valueOrNull()?.dead.map(({ broker }) => broker) ?? null,
    voters: () => (quorum.valueOrNull()?.broken ?? []).map(({ name }) => name),
    priorProblems,
  }
  return {
    ...{ inputs, confirmed, repairByCase, snapshotPlan, watchedNodes, proof, fullDisks, isCase, hasMetadata },
    ...{ outage, deadBrokers, priorProblems, replicasBefore, replicasAfter },
  }
}

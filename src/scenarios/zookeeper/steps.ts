// The steps for when the ZooKeeper ensemble (in KRaft clusters the controller quorum) is lost, or has lost a node. The
// brokers keep running, except when a copy must replace data that every disk has lost. Nodes with data start before
// empty ones, and empty ones start one at a time.

import { compact } from '../../collections.ts'
import { choose, forEach, phase, type RunbookPart, SAMPLE_NAME, type Step } from '../../engine/step.ts'
import { checkQuorumHealth, ZOOKEEPER_CASES } from '../../judgement/quorum/status.ts'
import { buildLossFinding } from '../../model/loss.ts'
import { holdBrokersForCopy, inspectSilentBrokers } from '../../steps/brokers/hold-for-copy.ts'
import { inspectBrokerDisks } from '../../steps/brokers/inspect-disks.ts'
import { endWhenNodesFail } from '../../steps/brokers/second-failure.ts'
import { sendCanaryRecords } from '../../steps/checks/canary.ts'
import { createLossMeter, describeStaleLeaderRisk } from '../../steps/checks/loss-meter.ts'
import { withStoredWitnesses } from '../../steps/checks/newest-backup.ts'
import { checkStability, recordPriorProblems, verifyRecovery } from '../../steps/checks/verify-recovery.ts'
import { ensureOperatorCreatesPods, giveOperatorBack } from '../../steps/operator.ts'
import { copyBeforeQuorumStart } from '../../steps/partitions/copy-replicas.ts'
import { createReplicaDisks } from '../../steps/partitions/replica-disks.ts'
import {
  checkQuorumClusterId,
  identifyDeadBrokers,
  reviveDeadBrokers,
  startBrokersInOrder,
  waitForReregistration,
  waitForSnapshotSessions,
} from '../../steps/quorum/brokers.ts'
import { compareLeaderEpochs, recordLeaderEpochs } from '../../steps/quorum/epochs.ts'
import { captureQuorumEvidence, copyRunningSurvivorData, copySurvivorData } from '../../steps/quorum/evidence.ts'
import {
  handOverLostEnsemble,
  identifyFailedQuorum,
  listEmptyQuorumNodes,
  listFailedNodesWithData,
  type QuorumStepInputs,
  sortNodesForStart,
} from '../../steps/quorum/failed-quorum.ts'
import { rebuildKraftQuorum } from '../../steps/quorum/rebuild-quorum.ts'
import { repairQuorumNode, waitForQuorum } from '../../steps/quorum/repair-node.ts'
import { replaceStalledController } from '../../steps/quorum/replace-controller.ts'
import { inspectStoppedDisks, scaleDownStatefulSets } from '../../steps/quorum/scale-down.ts'
import {
  chooseSnapshotNode,
  compareSnapshotWithDisks,
  installZkSnapshot,
  readZkSnapshot,
  type ZkSnapshotFiles,
} from '../../steps/quorum/snapshot.ts'
import { planClusterStop, stopEachBroker, stopEmptyZooKeepers } from '../../steps/quorum/stop-cluster.ts'
import { confirmFailedQuorum } from '../../steps/quorum/stopped-controllers.ts'
import { clearForeignZooKeeperNodes, repairExitedNodes } from '../../steps/quorum/unusable-data.ts'
import { replaceVotersOfLostDisks } from '../../steps/quorum/votes.ts'
import { warnOfOldDisks } from '../../steps/rebuild/old-disks.ts'
import { buildInspectionPhase } from '../phases.ts'
import type { RecoveryOptions, ScenarioSources } from '../scenario.ts'

export const buildZooKeeperSteps = (options: RecoveryOptions, sources: ScenarioSources): readonly RunbookPart[] => {
  const decisions = declareDecisions(options, sources)
  const { inputs, snapshotPlan, watchedNodes, proof } = decisions
  const { failedQuorum: quorum, disks } = inputs
  const hasMetadata = () => ['kraft', ZOOKEEPER_CASES.majorityHasData].includes(quorum.valueOrNull()?.case ?? '')
  return [
    buildInspectionPhase(
      quorum.step,
      captureQuorumEvidence(inputs).step,
      ...decisions.confirmed.parts,
      inspectSilentBrokers(hasMetadata),
      decisions.replicasBefore.step,
      ...warnOfOldDisks(sources.findNewestBackup),
    ),
    phase(
      'restore',
      'Bring the quorum back; the brokers stay up',
      // A rebuild holds the controllers down first.
      ensureOperatorCreatesPods('operator', disks, () => quorum.valueOrNull()?.case !== 'kraft-lost'),
      holdBrokersForCopy(disks, hasMetadata),
      copyBeforeQuorumStart(disks, hasMetadata),
      decisions.repairByCase,
      repairExitedNodes(inputs),
      ...replaceVotersOfLostDisks(inputs),
      ...endWhenNodesFail(watchedNodes, waitForQuorum(inputs)),
    ),
    ...endWhenNodesFail(
      watchedNodes,
      phase(
        'brokers',
        'Bring the brokers back',
        checkQuorumClusterId(inputs),
        waitForSnapshotSessions(snapshotPlan),
        startBrokersInOrder(snapshotPlan, disks),
        waitForReregistration(inputs),
        replaceStalledController(),
        inspectBrokerDisks(),
        decisions.outage.step,
        decisions.priorProblems.step,
        decisions.replicasAfter,
        decisions.deadBrokers.each,
        giveOperatorBack(disks),
      ),
      phase(
        'verify',
        'Verify',
        sendCanaryRecords(proof),
        verifyRecovery(proof),
        checkStability({ ...proof, interval: options.stability, roles: ['zookeeper', 'controller'] }),
      ),
    ),
  ]
}

type NodeSelector = typeof listEmptyQuorumNodes

const repairEachNode = (
  id: string,
  title: string,
  inputs: QuorumStepInputs,
  select: NodeSelector,
  after: readonly RunbookPart[] = [],
): RunbookPart =>
  forEach({
    id,
    title,
    sample: () => [...repairQuorumNode({ ...inputs, member: SAMPLE_NAME }), ...after],
    items: () =>
      sortNodesForStart(inputs, select(inputs.failedQuorum.valueOrNull())).map((node) => ({
        key: node,
        title: node,
        parts: [...repairQuorumNode({ ...inputs, member: node }), ...after],
      })),
  })

const repairAllNodes = (id: string, inputs: QuorumStepInputs): readonly RunbookPart[] => [
  repairEachNode(
    `${id}-with-data`,
    'each node with its data: reconnect, stop what is frozen, start, wait',
    inputs,
    listFailedNodesWithData,
  ),
  repairEachNode(
    `${id}-empty`,
    'each node with an empty disk, one at a time: start, wait until it is in sync',
    inputs,
    listEmptyQuorumNodes,
  ),
]

type SnapshotDecision = ReturnType<typeof compareSnapshotWithDisks>

const restoreFromSnapshot = (
  inputs: QuorumStepInputs,
  snapshot: ZkSnapshotFiles | null,
  snapshotPlan: SnapshotDecision,
): readonly RunbookPart[] => {
  const selectSnapshotNode: NodeSelector = (quorum) =>
    listEmptyQuorumNodes(quorum).filter((node) => node === chooseSnapshotNode(inputs))
  const selectFollowers: NodeSelector = (quorum) =>
    listEmptyQuorumNodes(quorum).filter((node) => node !== chooseSnapshotNode(inputs))
  const clusterStop = planClusterStop()
  return [
    readZkSnapshot(snapshot, inputs).step,
    clusterStop.step,
    compareSnapshotWithDisks('compare-disks', snapshot, inputs).step,
    clearForeignZooKeeperNodes(inputs),
    stopEmptyZooKeepers(inputs),
    stopEachBroker(clusterStop),
    scaleDownStatefulSets(clusterStop),
    inspectStoppedDisks(clusterStop),
    inputs.disks.record('compare-stopped-replicas').step,
    snapshotPlan.step,
    installZkSnapshot(inputs, snapshot, snapshotPlan),
    repairEachNode(
      'restore-first',
      'the ZooKeeper node that has the snapshot: start it, wait',
      inputs,
      selectSnapshotNode,
    ),
    repairEachNode(
      'restore-others',
      'each other ZooKeeper node, one at a time: start, wait until it is in sync',
      inputs,
      selectFollowers,
    ),
  ]
}

const repairQuorum = (
  inputs: QuorumStepInputs,
  epochs: Record<'record' | 'compare', Step>,
  snapshot: ZkSnapshotFiles | null,
  snapshotPlan: SnapshotDecision,
  rebuild: readonly RunbookPart[],
) => {
  const survivor = copySurvivorData(inputs)
  const running = copyRunningSurvivorData(survivor)
  return choose({
    id: 'case',
    title: 'Bring the quorum back',
    isDecidedEarly: true,
    pick: () => {
      const quorum = inputs.failedQuorum.valueOrNull()
      if (quorum === null) return { unknown: 'the quorum could not be read' }
      if (snapshot === null) return { branch: quorum.case, because: quorum.because }
      if (quorum.case === ZOOKEEPER_CASES.allDataLost) return { branch: '4c-restore', because: quorum.because }
      return { branch: quorum.case, because: `${quorum.because}; kdr does not use the copy, because some data is left` }
    },
    branches: [
      { id: 'held', when: 'there is a quorum, and one of its nodes is down', parts: repairAllNodes('held', inputs) },
      {
        id: ZOOKEEPER_CASES.majorityHasData,
        needsZooKeeper: true,
        when: 'ZooKeeper has lost its quorum, and a majority of its nodes may have their data',
        parts: repairAllNodes(ZOOKEEPER_CASES.majorityHasData, inputs),
      },
      {
        id: ZOOKEEPER_CASES.majorityEmpty,
        needsZooKeeper: true,
        when: 'a majority of the ZooKeeper nodes has empty disks, and one has its data',
        parts: [
          survivor.step,
          epochs.record,
          repairEachNode(
            '4b-survivors',
            'each node with its data: reconnect, stop what is frozen, start, wait',
            inputs,
            listFailedNodesWithData,
          ),
          running,
          repairEachNode(
            '4b-empty',
            'each empty node, one at a time: start, wait until it is in sync',
            inputs,
            listEmptyQuorumNodes,
            [epochs.compare],
          ),
        ],
      },
      {
        id: '4c-restore',
        needsZooKeeper: true,
        when: 'no ZooKeeper node has its data, and --snapshot names a copy (only in this case kdr stops the brokers)',
        parts: restoreFromSnapshot(inputs, snapshot, snapshotPlan),
      },
      {
        id: ZOOKEEPER_CASES.allDataLost,
        needsZooKeeper: true,
        when: 'no ZooKeeper node has its data, and there is no copy',
        parts: [handOverLostEnsemble(inputs)],
      },
      {
        id: 'kraft',
        when: 'the KRaft controller quorum is lost, and a majority of the controllers may have its log',
        parts: repairAllNodes('kraft', inputs),
      },
      {
        id: 'kraft-lost',
        when: 'a majority of the KRaft controllers has lost its disk, or came back empty',
        parts: rebuild,
      },
    ],
  })
}

/** What the steps of the list find out, and later ones read. */
const declareDecisions = ({ thresholds, snapshot, ifNeeded }: RecoveryOptions, sources: ScenarioSources) => {
  const confirmed = confirmFailedQuorum(identifyFailedQuorum(snapshot !== null, ifNeeded))
  const { quorum } = confirmed
  const outage = identifyDeadBrokers()
  const disks = createReplicaDisks(() => outage.valueOrNull()?.dead ?? [])
  const replicasBefore = disks.record('record-replicas')
  const inputs = { failedQuorum: quorum, disks }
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
  const epochsBefore = recordLeaderEpochs()
  const epochsAfter = compareLeaderEpochs(epochsBefore)
  // The data of a single surviving node is known to be complete only after the comparison.
  const snapshotPlan = compareSnapshotWithDisks('compare-stopped', snapshot, inputs)
  const rebuild = rebuildKraftQuorum(inputs)
  const repairByCase = repairQuorum(
    inputs,
    { record: epochsBefore.step, compare: epochsAfter.step },
    snapshot,
    snapshotPlan,
    rebuild.parts,
  )
  const deadBrokers = reviveDeadBrokers(outage, priorProblems, disks)
  const doubt = () =>
    quorum.value().case === ZOOKEEPER_CASES.majorityEmpty
      ? describeStaleLeaderRisk(epochsAfter.valueOrNull()?.inDoubt ?? ['every partition'])
      : (rebuild.doubt() ?? confirmed.doubt())
  // Journalled as soon as the quorum is back: a later run cannot see what its metadata may lack.
  const replicasAfter: Step = {
    ...disks.record('compare-replicas').step,
    loss: () => buildLossFinding('metadata', 'the quorum', { doubts: compact([doubt()]) }),
  }
  const loss = createLossMeter(disks, { doubt, atRisk: deadBrokers.atRisk, uncleanSeen: deadBrokers.uncleanSeen })
  const proof = {
    through: brokers,
    before: () => null,
    priorProblems,
    loss: withStoredWitnesses(loss, disks, sources),
    thresholds,
    extraChecks: checkQuorumHealth,
  }
  const watchedNodes = {
    brokers: () => outage.valueOrNull()?.dead.map(({ broker }) => broker) ?? null,
    voters: () => (quorum.valueOrNull()?.broken ?? []).map(({ name }) => name),
    priorProblems,
  }
  return {
    ...{ inputs, confirmed, repairByCase, snapshotPlan, watchedNodes, proof },
    ...{ outage, deadBrokers, priorProblems, replicasBefore, replicasAfter },
  }
}

// Builds the step "Repair the quorum", with one branch for each case of failure. Nodes with data start before empty
// ones, and empty ones start one at a time. Otherwise a majority of empty nodes could elect one of its own, and all
// metadata would be lost.
//
// Each branch is a list of tasks. A "snapshot" is the operator's copy of a ZooKeeper server's data (`--snapshot`).
import { choose, forEach, type RunbookPart, SAMPLE_NAME, type Task } from '../../engine/task.ts'
import { QUORUM_CASES } from '../../judgement/quorum/status.ts'
import { copyRunningSurvivorData, copySurvivorData } from '../../steps/quorum/evidence.ts'
import {
  handOverLostEnsemble,
  listEmptyQuorumNodes,
  listFailedNodesWithData,
  type QuorumTaskInputs,
  sortNodesForStart,
} from '../../steps/quorum/failed-quorum.ts'
import { repairQuorumNode } from '../../steps/quorum/repair-node.ts'
import { inspectStoppedDisks, scaleDownStatefulSets } from '../../steps/quorum/scale-down.ts'
import {
  chooseSnapshotNode,
  compareSnapshotWithDisks,
  installZkSnapshot,
  readZkSnapshot,
  type ZkSnapshotFiles,
} from '../../steps/quorum/snapshot.ts'
import { planClusterStop, stopEachBroker, stopEmptyZooKeepers } from '../../steps/quorum/stop-cluster.ts'
import { clearForeignZooKeeperNodes } from '../../steps/quorum/unusable-data.ts'

/** The stored id of the branch in which all data is lost, and the operator has a copy. */
const RESTORE_FROM_SNAPSHOT = `${QUORUM_CASES.allDataLost}-restore`

type NodeSelector = typeof listEmptyQuorumNodes

/** Repairs each node that `select` picks, one at a time. The parts in `after` follow each node. */
const repairEachNode = (
  id: string,
  title: string,
  inputs: QuorumTaskInputs,
  select: NodeSelector,
  after: readonly RunbookPart[] = [],
): RunbookPart =>
  forEach({
    id,
    title,
    // `sample` has the tasks for a made-up node, so that kdr can list them before it knows the real nodes.
    sample: () => [...repairQuorumNode({ ...inputs, member: SAMPLE_NAME }), ...after],
    items: () =>
      sortNodesForStart(inputs, select(inputs.failedQuorum.valueOrNull())).map((node) => ({
        key: node,
        title: node,
        parts: [...repairQuorumNode({ ...inputs, member: node }), ...after],
      })),
  })

/** Repairs the failed nodes that have their data, and then those with an empty disk. */
const repairAllNodes = (id: string, inputs: QuorumTaskInputs): readonly RunbookPart[] => [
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

/**
 * Builds the tasks for an ensemble that has lost all its data. They compare the operator's snapshot with the brokers'
 * disks, stop the cluster, install the snapshot on one node, and start that node before the others.
 */
const restoreFromSnapshot = (
  inputs: QuorumTaskInputs,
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

/** The tasks that record the partitions' leader epochs before the repair, and compare them afterwards. */
type EpochTasks = Record<'record' | 'compare', Task>

/**
 * Builds the tasks for an ensemble in which one node has its data, which the empty nodes then take. The leader epochs
 * show whether that data was complete.
 */
const repairFromSurvivor = (inputs: QuorumTaskInputs, epochs: EpochTasks): readonly RunbookPart[] => {
  const survivor = copySurvivorData(inputs)
  return [
    survivor.step,
    epochs.record,
    repairEachNode(
      `${QUORUM_CASES.majorityEmpty}-survivors`,
      'each node with its data: reconnect, stop what is frozen, start, wait',
      inputs,
      listFailedNodesWithData,
    ),
    copyRunningSurvivorData(survivor),
    repairEachNode(
      `${QUORUM_CASES.majorityEmpty}-empty`,
      'each empty node, one at a time: start, wait until it is in sync',
      inputs,
      listEmptyQuorumNodes,
      [epochs.compare],
    ),
  ]
}

interface RepairInputs {
  readonly inputs: QuorumTaskInputs
  readonly epochs: EpochTasks
  readonly snapshot: ZkSnapshotFiles | null
  readonly snapshotPlan: SnapshotDecision
  /** The tasks that rebuild a KRaft quorum from a copy of its log. */
  readonly rebuild: readonly RunbookPart[]
}

/** Builds the choice between the repairs. The first task of the run has decided which case applies. */
export const repairQuorumByCase = ({ inputs, epochs, snapshot, snapshotPlan, rebuild }: RepairInputs): RunbookPart =>
  choose({
    id: 'case',
    title: 'Bring the quorum back',
    isDecidedEarly: true,
    pick: () => {
      const quorum = inputs.failedQuorum.valueOrNull()
      if (quorum === null) return { unknown: 'the quorum could not be read' }
      if (snapshot === null) return { branch: quorum.case, because: quorum.because, routine: true }
      if (quorum.case === QUORUM_CASES.allDataLost)
        return { branch: RESTORE_FROM_SNAPSHOT, because: quorum.because, routine: true }
      return { branch: quorum.case, because: `${quorum.because}; kdr does not use the copy, because some data is left` }
    },
    branches: [
      {
        id: QUORUM_CASES.nodeDown,
        when: 'there is a quorum, and one of its nodes is down',
        parts: repairAllNodes(QUORUM_CASES.nodeDown, inputs),
      },
      {
        id: QUORUM_CASES.majorityHasData,
        needsZooKeeper: true,
        when: 'ZooKeeper has lost its quorum, and a majority of its nodes may have their data',
        parts: repairAllNodes(QUORUM_CASES.majorityHasData, inputs),
      },
      {
        id: QUORUM_CASES.majorityEmpty,
        needsZooKeeper: true,
        when: 'a majority of the ZooKeeper nodes has empty disks, and one has its data',
        parts: repairFromSurvivor(inputs, epochs),
      },
      {
        id: RESTORE_FROM_SNAPSHOT,
        needsZooKeeper: true,
        when: 'no ZooKeeper node has its data, and --snapshot names a copy (only in this case kdr stops the brokers)',
        parts: restoreFromSnapshot(inputs, snapshot, snapshotPlan),
      },
      {
        id: QUORUM_CASES.allDataLost,
        needsZooKeeper: true,
        when: 'no ZooKeeper node has its data, and there is no copy',
        parts: [handOverLostEnsemble(inputs)],
      },
      {
        id: QUORUM_CASES.kraftMajorityHasLog,
        when: 'the KRaft controller quorum is lost, and a majority of the controllers may have its log',
        parts: repairAllNodes(QUORUM_CASES.kraftMajorityHasLog, inputs),
      },
      {
        id: QUORUM_CASES.kraftMajorityEmpty,
        when: 'a majority of the KRaft controllers has lost its disk, or came back empty',
        parts: rebuild,
      },
    ],
  })

// The tasks of a quorum's recovery do not take a fact that kdr could not read for "nothing to do" or "done".
import { expect, it } from 'vitest'
import type { Decision, RunbookPart, Task } from '../../../../src/engine/task.ts'
import { findMetadataLossProof } from '../../../../src/judgement/quorum/identity.ts'
import { classifyQuorumFailure } from '../../../../src/judgement/quorum/status.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import type { ReadWorld } from '../../../../src/ports/world.ts'
import { checkQuorumClusterId, startBrokersInOrder } from '../../../../src/steps/quorum/brokers.ts'
import type { FailedQuorum } from '../../../../src/steps/quorum/failed-quorum.ts'
import { rebuildKraftQuorum } from '../../../../src/steps/quorum/rebuild-quorum.ts'
import { replaceStalledController } from '../../../../src/steps/quorum/replace-controller.ts'
import { scaleDownStatefulSets } from '../../../../src/steps/quorum/scale-down.ts'
import { repairExitedNodes } from '../../../../src/steps/quorum/unusable-data.ts'
import { replaceVotersOfLostDisks } from '../../../../src/steps/quorum/votes.ts'
import { createReplicaDisks } from '../../../../src/steps/replicas/replica-disks.ts'
import {
  changeNode,
  changeQuorum,
  changeVolume,
  changeZooKeeper,
  makeHealthySurvey,
  makeTable,
  UNKNOWN_VALUE,
} from '../../../helpers/survey.ts'
import { openSimulation } from '../../../simulated/harness.ts'

const decided = <T>(value: T) => ({ value: () => value, valueOrNull: () => value }) as Decision<T>
const disks = createReplicaDisks(() => [])
const QUORUM: FailedQuorum = {
  kind: 'kraft',
  case: 'held',
  because: '',
  broken: [],
  clusterId: null,
  foreign: false,
  expired: [],
  maySwapAddresses: false,
  keepsMajority: false,
  brokers: [],
}
const inputs = { failedQuorum: decided(QUORUM), disks }
const PARTS: readonly RunbookPart[] = [
  ...rebuildKraftQuorum(inputs).parts,
  ...replaceVotersOfLostDisks(inputs),
  replaceStalledController(inputs),
  checkQuorumClusterId(inputs),
  repairExitedNodes(inputs),
  startBrokersInOrder(decided({ order: [1] }), disks),
  scaleDownStatefulSets(
    decided({ brokers: [], sets: [{ kind: 'StatefulSet', name: 'kafka', replicas: 1, members: ['kafka1'] }] }),
  ),
  disks.record('record-replicas').step,
]
const listTasks = (part: RunbookPart): readonly RunbookPart[] =>
  'sample' in part ? [...part.items(ZOOKEEPER).flatMap(({ parts }) => parts), ...part.sample()] : [part]
const getTask = (id: string) => PARTS.flatMap(listTasks).find((part) => part.id === id) as Task
const resolveOn = (id: string, now: Survey) => {
  const world = { clock: openSimulation().clock, survey: async () => now, reportProgress: () => {} }
  return getTask(id).resolve(world as unknown as ReadWorld)
}

const ZOOKEEPER = makeHealthySurvey()
const COMBINED = makeHealthySurvey('combined')

it.each<[string, string, Survey]>([
  ['stop-controllers', 'the nodes', { ...COMBINED, members: UNKNOWN_VALUE }],
  ['start-controllers', 'the nodes', { ...COMBINED, members: UNKNOWN_VALUE }],
  ['start-controllers', 'the state of one node', changeNode(COMBINED, 'kafka1', { state: UNKNOWN_VALUE })],
  ['look-at-metadata-logs', 'the nodes', { ...COMBINED, members: UNKNOWN_VALUE }],
  ['find-moved-votes', 'the voters', changeQuorum(COMBINED, { voters: UNKNOWN_VALUE })],
  ['replace-controller', 'the quorum', { ...ZOOKEEPER, coordination: UNKNOWN_VALUE }],
  ['replace-controller', 'its own check', changeZooKeeper(ZOOKEEPER, { stallUnread: 'no answer' })],
  ['stop-sets', 'a StatefulSet', changeNode(ZOOKEEPER, 'kafka1', { workload: UNKNOWN_VALUE })],
  ['record-replicas', 'the brokers', { ...ZOOKEEPER, brokers: UNKNOWN_VALUE }],
])('%s answers unknown without %s', async (id, _, now) => {
  expect(await resolveOn(id, now)).toHaveProperty('unknown')
})

it.each<[string, string, Survey, object]>([
  ['check-cluster-id', 'the quorum', { ...ZOOKEEPER, coordination: UNKNOWN_VALUE }, { clusterId: null }],
  ['start-stopped-broker', 'the partitions', { ...ZOOKEEPER, partitions: UNKNOWN_VALUE }, { member: 'kafka1' }],
  [
    'set-data-aside',
    'the state of its node',
    changeNode(ZOOKEEPER, 'zk1', { state: UNKNOWN_VALUE }),
    { member: 'zk1' },
  ],
])('%s is not done without %s', (id, _, now, target) => {
  expect(getTask(id).done(now, target).state).toBe('unknown')
})

it('offers a backup if kdr cannot tell whether brokers serve', async () => {
  expect(await resolveOn('offer-backup', { ...COMBINED, brokers: UNKNOWN_VALUE })).toHaveProperty('target')
})

it('does not say that there is nothing to recover without the cluster id of ZooKeeper', () => {
  expect(classifyQuorumFailure(changeZooKeeper(ZOOKEEPER, { clusterId: UNKNOWN_VALUE }))).toHaveProperty('unknown')
})

it('takes a leftover folder for no proof of lost metadata if brokers may still serve', () => {
  const now = changeVolume({ ...COMBINED, partitions: makeTable([], []) }, 'kafka1', { partitionFolders: ['orders-0'] })
  expect(findMetadataLossProof({ ...now, brokers: UNKNOWN_VALUE })).toBeNull()
})

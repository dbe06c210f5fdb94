// Where a fact is unknown instead of bad, every guard refuses and every row of the diagnosis says so, each with what
// makes it known.
import { describe, expect, it } from 'vitest'
import { formatRefusalHint } from '../../../../src/engine/approval.ts'
import { type Guard, type GuardRefusal, isWriteTask } from '../../../../src/engine/task.ts'
import { stillGoneGuard } from '../../../../src/judgement/brokers/gone-brokers.ts'
import { lastCopyGuard } from '../../../../src/judgement/damaged-files.ts'
import { runningClientsGuard } from '../../../../src/judgement/guards/clients.ts'
import { claimRetentionGuard } from '../../../../src/judgement/guards/platform.ts'
import {
  noMemoryOnlySchemasGuard,
  noUnexpectedSchemasGuard,
  registryDependencyGuard,
  registryReadsGuard,
  uniqueUrlsGuard,
} from '../../../../src/judgement/guards/registry.ts'
import {
  brokerStartGuards,
  brokerStopGuards,
  quorumStartGuards,
  quorumStopGuards,
} from '../../../../src/judgement/guards/start-stop.ts'
import { GUARDS } from '../../../../src/model/guards.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { deleteBrokerLeftovers } from '../../../../src/steps/disks/delete-leftovers.ts'
import { noReassignmentGuard } from '../../../../src/steps/partitions/reassign.ts'
import { applyDeployment } from '../../../../src/steps/rebuild/deploy.ts'
import { makeRegistryInstance, makeRegistrySurvey } from '../../../helpers/registry-survey.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeRows,
  changeVolume,
  changeZooKeeper,
  makeHealthySurvey,
  makeNode,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

/** What the guard of this name says, among those of one step. */
const by =
  <T>(guards: readonly Guard<T>[], target: T) =>
  (name: string, now: Survey): readonly GuardRefusal[] =>
    guards.flatMap((guard) => (guard.name === name ? guard.check(now, target) : []))

const stopBroker = by(brokerStopGuards<{ readonly broker: number }>(), { broker: 2 })
const startBroker = by(brokerStartGuards<{ readonly broker: number }>(), { broker: 2 })
const ofQuorum = { member: 'zk1', clusterId: null }
const [stopNode, startNode] = [by(quorumStopGuards(), ofQuorum), by(quorumStartGuards(), ofQuorum)]
const ofSet = by([claimRetentionGuard()], { members: ['kafka2'] })
const moves = by([noReassignmentGuard(() => ['orders-0'])], {})
const restartRegistry = by(
  [registryDependencyGuard(), uniqueUrlsGuard(), registryReadsGuard(), noMemoryOnlySchemasGuard(() => [])],
  { member: 'sr1' },
)
const restoreSchemas = by([noUnexpectedSchemasGuard(() => [])], {})
const build = applyDeployment([], { gone: [], goneNodes: [] })
const rebuild = by(isWriteTask(build) ? build.guards : [], { source: '', digest: '', changes: [] })
const clearing = deleteBrokerLeftovers({ from: { taken: () => null } as never }).step
const clear = by(isWriteTask(clearing) ? clearing.guards : [], { broker: 2, member: 'kafka2', leftovers: [] })
const moveAside = by([lastCopyGuard()], { member: 'kafka2', findings: [] })
const moveAway = by(
  [
    stillGoneGuard(
      () => ({ gone: [2], dead: [] }),
      () => [2],
    ),
  ],
  {},
)

const down = withDeadBroker(makeHealthySurvey(), 2)
const alone = changeRows(down, (row) => ({ ...row, leader: -1, isr: [2] }))
const with2 = (change: Parameters<typeof changeNode>[2]) => changeNode(makeHealthySurvey(), 'kafka2', change)

const CASES: readonly (readonly [
  guard: string,
  fact: string,
  check: (name: string, now: Survey) => readonly GuardRefusal[],
  now: Survey,
])[] = [
  ['G1', 'the partitions', stopBroker, { ...makeHealthySurvey(), partitions: UNKNOWN_VALUE }],
  ['G1', 'the reassignments in progress', stopBroker, { ...makeHealthySurvey(), reassigning: UNKNOWN_VALUE }],
  ['G2', 'the disk of the only in-sync replica', startBroker, changeVolume(alone, 'kafka2', { state: UNKNOWN_VALUE })],
  ['G2', 'the quorum', startNode, { ...makeHealthySurvey(), coordination: UNKNOWN_VALUE }],
  ['G5', 'the quorum', stopBroker, { ...makeHealthySurvey(), coordination: UNKNOWN_VALUE }],
  ['G5', 'whether the node serves', stopNode, changeZooKeeper(makeHealthySurvey(), { servers: [] })],
  ['UNCLEAN', 'the partitions', startBroker, { ...down, partitions: UNKNOWN_VALUE }],
  ['MOVING', 'the reassignments in progress', moves, { ...makeHealthySurvey(), reassigning: UNKNOWN_VALUE }],
  [
    'CLUSTER',
    'the cluster id in ZooKeeper',
    startNode,
    changeZooKeeper(makeHealthySurvey(), { clusterId: UNKNOWN_VALUE }),
  ],
  ['LAST-COPY', 'the platform', moveAside, { ...makeHealthySurvey(), members: UNKNOWN_VALUE }],
  ['CLAIMS', 'the platform', ofSet, { ...makeHealthySurvey(), members: UNKNOWN_VALUE }],
  ['CLAIMS', 'the StatefulSet', ofSet, with2({ workload: UNKNOWN_VALUE })],
  ['OLD-DATA', 'volumes that no node uses', rebuild, { ...makeHealthySurvey(), volumes: UNKNOWN_VALUE }],
  ['OLD-DATA', 'the platform', rebuild, { ...makeHealthySurvey(), members: UNKNOWN_VALUE }],
  ['OWNER', 'the platform', stopBroker, { ...makeHealthySurvey(), members: UNKNOWN_VALUE }],
  ['OWNER', 'the tool that manages the node', stopBroker, with2({ owner: UNKNOWN_VALUE })],
  ['PDB', 'the platform', stopBroker, { ...makeHealthySurvey(), members: UNKNOWN_VALUE }],
  ['PDB', 'the PodDisruptionBudgets', stopBroker, with2({ disruption: UNKNOWN_VALUE })],
  ['RETURN', 'the platform', stopBroker, { ...makeHealthySurvey(), members: UNKNOWN_VALUE }],
  [
    'RETURN',
    'the workload that would restart the pod',
    stopBroker,
    with2({ restartPolicy: 'always', workload: UNKNOWN_VALUE }),
  ],
  ['KAFKA', 'the partitions', restartRegistry, { ...makeRegistrySurvey(), partitions: UNKNOWN_VALUE }],
  ['URLS', "the members of the registry's group", restartRegistry, makeRegistrySurvey({ identities: UNKNOWN_VALUE })],
  ['READS', 'the registry', restartRegistry, { ...makeRegistrySurvey(), registry: UNKNOWN_VALUE }],
  [
    'READS',
    'whether the other registry instance answers',
    restartRegistry,
    makeRegistrySurvey({ instances: [makeRegistryInstance(1), makeRegistryInstance(2, { reads: UNKNOWN_VALUE })] }),
  ],
  ['MEMORY', 'the registry', restartRegistry, { ...makeRegistrySurvey(), registry: UNKNOWN_VALUE }],
  ['MEMORY', 'the contents of the schemas topic', restartRegistry, makeRegistrySurvey({ stored: UNKNOWN_VALUE })],
  ['EMPTY', 'the contents of the schemas topic', restoreSchemas, makeRegistrySurvey({ stored: UNKNOWN_VALUE })],
  [
    'CLIENTS',
    'which clients run',
    (_, now) => runningClientsGuard(() => ({ topics: ['orders'], groups: [] })).check(now, null),
    makeHealthySurvey(),
  ],
  ['still-gone', 'the platform', moveAway, { ...down, members: UNKNOWN_VALUE }],
  ['still-gone', 'the registered brokers', moveAway, { ...down, brokers: UNKNOWN_VALUE }],
  ['RUNNING', 'whether the broker runs', clear, with2({ state: UNKNOWN_VALUE })],
]

describe('the safety checks when data cannot be read', () => {
  it.each(CASES)(
    'the check %s refuses, and says how to get the missing data, if kdr cannot read %s',
    (name, _, check, now) => {
      const [refusal] = check(name, now)
      expect(refusal).toMatchObject({ guard: name })
      expect(refusal === undefined ? null : formatRefusalHint(refusal)).toMatch(/kdr doctor|attach and mount/)
    },
  )

  // only-ours, SAVED, PRODUCERS and still-stopped need the state of a restore. test/simulated/failover/failover-guards.test.ts
  // tries those of a pair.
  it('all have a test case in this file, except the checks of restores and failovers', () => {
    const ofPairs = Object.keys(GUARDS).slice(Object.keys(GUARDS).indexOf('right-pair'))
    expect(
      new Set([
        ...CASES.map(([name]) => name),
        'only-ours',
        'wider-copy',
        'SAVED',
        'PRODUCERS',
        'still-stopped',
        ...ofPairs,
      ]),
    ).toEqual(new Set(Object.keys(GUARDS)))
  })
})

const allDown = [1, 2, 3].reduce(
  (now, id) => changeVolume(withDeadBroker(now, id), `kafka${id}`, { state: UNKNOWN_VALUE }),
  makeHealthySurvey(),
)
const service = (state: typeof UNKNOWN_VALUE): Survey => {
  const { members } = makeHealthySurvey()
  return {
    ...makeHealthySurvey(),
    members: members.known ? asKnown([...members.value, makeNode('orders-app', ['service'], 90, { state })]) : members,
  }
}
const ensemble = makeHealthySurvey().coordination
const servers = ensemble.known && ensemble.value.kind === 'zookeeper' ? ensemble.value.servers : []

/** In the order of the table: each one is the first that cannot be told. */
const ROWS: readonly (readonly [row: string, now: Survey, because: RegExp])[] = [
  ['everything is lost', allDown, /volumes of the brokers still have their data/],
  [
    'the metadata is lost',
    { ...changeZooKeeper(makeHealthySurvey(), { clusterId: UNKNOWN_VALUE }), clusterId: UNKNOWN_VALUE },
    /the current cluster\.id/,
  ],
  ['the quorum is lost', changeZooKeeper(makeHealthySurvey(), { quorum: UNKNOWN_VALUE }), /the ZooKeeper quorum/],
  [
    'several brokers are down',
    [1, 2].reduce((now, id) => changeBroker(now, id, { reachable: UNKNOWN_VALUE }), makeHealthySurvey()),
    /whether brokers 1, 2 serve/,
  ],
  ['one broker is down', changeBroker(down, 3, { reachable: UNKNOWN_VALUE }), /broker 3/],
  [
    'clients are affected',
    changeBroker(makeHealthySurvey(), 2, { logDirs: UNKNOWN_VALUE }),
    /log directories of broker 2/,
  ],
  [
    'a node of the quorum is down',
    changeZooKeeper(makeHealthySurvey(), { servers: servers.map((one) => ({ ...one, mode: UNKNOWN_VALUE })) }),
    /whether zk1, zk2, zk3 serves/,
  ],
  ['the Schema Registry fails', { ...makeHealthySurvey(), registry: UNKNOWN_VALUE }, /the schema registry/],
  ['Connect fails', { ...makeHealthySurvey(), connect: UNKNOWN_VALUE }, /Connect/],
  ['applications fail', service(UNKNOWN_VALUE), /whether orders-app runs/],
]

describe('the diagnosis', () => {
  it.each(ROWS)('is unknown, and advises kdr doctor, if kdr cannot tell whether %s', (_, now, because) => {
    expect(diagnoseCluster(now)).toMatchObject({
      verdict: 'unknown',
      because: expect.stringMatching(because),
      next: [],
      instead: expect.stringContaining('kdr doctor'),
    })
  })

  it('includes the hint from the error of the request that could not read a value', () => {
    const hint = 'renew the certificate of the registry'
    expect(
      diagnoseCluster({ ...makeHealthySurvey(), registry: { ...UNKNOWN_VALUE, hint } as typeof UNKNOWN_VALUE }),
    ).toMatchObject({
      verdict: 'unknown',
      instead: hint,
    })
  })
})

// The nodes of a Kafka resource with and without pods, and what kdr reads of their operator.
import type { V1Deployment, V1Pod } from '@kubernetes/client-node'
import { describe, expect, it } from 'vitest'
import { listPodKraftDirs } from '../../../../../src/adapters/kubernetes/disks/contents.ts'
import { listDataMounts } from '../../../../../src/adapters/kubernetes/disks/volumes.ts'
import { createKubectlScope } from '../../../../../src/adapters/kubernetes/kubectl-commands.ts'
import { findNodeIdInEnv } from '../../../../../src/adapters/kubernetes/read/inspector.ts'
import { findPodManagingTool } from '../../../../../src/adapters/kubernetes/read/owners.ts'
import { listExpectedPods, parseRoleSelectors } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import { describeNodeOperator } from '../../../../../src/adapters/kubernetes/strimzi/cluster-operator.ts'
import { parseHangProbe } from '../../../../../src/adapters/kubernetes/strimzi/hang-probe.ts'
import { findPausingRun } from '../../../../../src/adapters/kubernetes/strimzi/pause.ts'
import type { StrimziSnapshot } from '../../../../../src/adapters/kubernetes/strimzi/pod-sets.ts'
import { known, unknown } from '../../../../../src/model/known.ts'
import { valueOr } from '../../../../helpers/facts.ts'
import { makeSnapshot } from '../../../../helpers/kubernetes-objects.ts'

const LABELS = { 'strimzi.io/kind': 'Kafka', 'strimzi.io/cluster': 'shop', 'strimzi.io/name': 'shop-kafka' }
const PAUSED = { 'strimzi.io/pause-reconciliation': 'true' }
const FORBIDDEN = unknown<never>('forbidden', 'test')
const VOLUMES = ['data-0', 'data-1']

const makeEntry = (id: number): V1Pod => ({
  metadata: {
    name: `shop-main-${id}`,
    labels: { ...LABELS, 'strimzi.io/broker-role': 'true', 'strimzi.io/controller-role': 'true' },
    ownerReferences: [{ apiVersion: 'core.strimzi.io/v1', kind: 'StrimziPodSet', name: 'shop-main', uid: 'set' }],
  },
  spec: {
    containers: [
      {
        name: 'kafka',
        image: 'kafka:1',
        volumeMounts: VOLUMES.map((name) => ({ name, mountPath: `/var/lib/kafka/${name}` })),
      },
    ],
    volumes: VOLUMES.map((name) => ({ name, persistentVolumeClaim: { claimName: `${name}-shop-main-${id}` } })),
  },
})

const makeResource = <Rest extends object>(name: string, rest: Rest, annotations = {}) => ({
  apiVersion: 'kafka.strimzi.io/v1',
  kind: 'any',
  metadata: { name, labels: LABELS, annotations, generation: 5 },
  ...rest,
})

const POOL = makeResource('main', {
  spec: {
    roles: ['broker', 'controller'],
    storage: {
      volumes: [
        { id: 0, type: 'persistent-claim' },
        { id: 1, type: 'persistent-claim', kraftMetadata: 'shared' },
      ],
    },
  },
  status: { nodeIds: [4, 7] },
})

const makePodSets = (ids: readonly number[], held?: string) =>
  known(
    [makeResource('shop-main', { spec: { pods: ids.map(makeEntry) } }, held ? { 'kdr.dev/held-pods': held } : {})],
    'test',
  )

/** Node 4 has a pod, and node 7 has none. An old scale-down has left the claim of node 9. */
const readNodes = (given: Partial<StrimziSnapshot>) => {
  const strimzi: StrimziSnapshot = {
    kafkas: known([makeResource('shop', {}, PAUSED)], 'test'),
    pools: known([POOL], 'test'),
    podSets: makePodSets([4]),
    operators: [],
    ...given,
  }
  const claims = known(
    [4, 7, 9].map((id) => ({ metadata: { name: `data-0-shop-main-${id}` } })),
    'test',
  )
  const snapshot = { ...makeSnapshot({ pods: [makeEntry(4)], claims }), strimzi }
  return listExpectedPods(snapshot, parseRoleSelectors({})).map((entry) => ({
    ...entry,
    id: valueOr(findNodeIdInEnv(entry.container, entry.roles), null),
    operator: entry.strimzi && describeNodeOperator(entry.strimzi, strimzi, (command, where) => `${where}: ${command}`),
  }))
}

describe('a Strimzi node that has no pod', () => {
  it("derives the node's id, volume claims and metadata directory from its node pool", () => {
    const nodes = readNodes({})
    expect(nodes).toMatchObject([
      { id: 4, absent: null, operator: { heldDown: null } },
      { id: 7, roles: ['broker', 'controller'], container: { image: 'kafka:1' }, operator: { heldDown: 'together' } },
    ])
    const missing = nodes.slice(1)
    expect(missing.flatMap(listDataMounts).map(({ claim }) => claim)).toEqual([
      'data-0-shop-main-7',
      'data-1-shop-main-7',
    ])
    expect(missing.flatMap(listPodKraftDirs)).toEqual([
      '/var/lib/kafka/data-1/kafka-log7',
      '/var/lib/kafka/data-0/kafka-log7',
    ])
  })

  it.each([
    ['alone', JSON.stringify({ generation: 5, pods: [makeEntry(7)] })],
    ['together', JSON.stringify({ generation: 4, pods: [makeEntry(7)] })],
    ['together', '{damaged'],
  ])(
    'can start the node separately from the others only if the pod definition that kdr saved is still current (start mode: %s)',
    (heldDown, saved) => {
      expect(readNodes({ podSets: makePodSets([4], saved) })[1]?.operator?.heldDown).toBe(heldDown)
    },
  )

  it.each([
    ['its StrimziPodSet lists the pod', { podSets: makePodSets([4, 7]) }],
    ['reconciliation is not paused', { kafkas: known([makeResource('shop', {})], 'test') }],
  ])('waits for the operator to create the pod if %s', (_, given) => {
    expect(readNodes(given)[1]).toMatchObject({ absent: { reason: 'NotCreated' }, operator: { heldDown: null } })
  })

  it("still finds the node by its volume claim if kdr may not read Strimzi's resources, but leaves its id and operator unknown", () => {
    const nodes = readNodes({ kafkas: FORBIDDEN, pools: FORBIDDEN, podSets: FORBIDDEN })
    expect(nodes.map(({ name, id, operator }) => [name, id, operator])).toEqual(
      [4, 7, 9].map((id) => [`shop-main-${id}`, null, undefined]),
    )
  })
})

it('distinguishes a Strimzi operator that is scaled to 0 from an operator that kdr cannot find', () => {
  const stopped = { metadata: { name: 'op', namespace: 'ops' }, spec: { replicas: 0 } } as V1Deployment
  expect(readNodes({ operators: [stopped] })[0]?.operator).toMatchObject({
    isRunning: { value: false },
    commands: { restart: 'ops: scale deployment op --replicas=1' },
  })
  expect(readNodes({})[0]?.operator?.isRunning.known).toBe(false)
})

it.each([
  ['kdr', 'run-1'],
  ['kubectl-annotate', null],
])(
  "attributes a Strimzi pause that has kdr's annotation, and was last written by %s, to the run %s",
  (manager, run) => {
    const kafka = makeResource('shop', {}, { ...PAUSED, 'kdr.dev/paused-by': 'run-1' })
    const managedFields = [{ manager, fieldsV1: { 'f:annotations': { 'f:strimzi.io/pause-reconciliation': {} } } }]
    expect(findPausingRun({ ...kafka, metadata: { ...kafka.metadata, managedFields } })).toBe(run)
  },
)

it.each([
  ['state T\nidle 50\n', { isFrozen: true, metadataLogIdle: 50_000 }],
  ['state T\nstate S\n', { isFrozen: false }],
  ['', { isFrozen: false }],
])('detects a frozen process and an idle metadata log from the probe output %j', (output, signs) =>
  expect(parseHangProbe(output)).toEqual(signs),
)

it("detects the GitOps tool that deploys Strimzi's Kafka resource", () => {
  const kafka = makeResource('shop', {}, { 'argocd.argoproj.io/tracking-id': 'data:kafka.strimzi.io/Kafka:kafka/shop' })
  const tools = readNodes({ kafkas: known([kafka], 'test') }).map((node) =>
    findPodManagingTool(
      node,
      makeSnapshot(),
      createKubectlScope({ namespace: 'kafka', context: null, kubeconfig: null }),
    ),
  )
  expect(tools[0]).toMatchObject({ value: { name: 'Strimzi and Argo CD' } })
})

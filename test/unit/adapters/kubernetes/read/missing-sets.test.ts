// When the nodes of a deleted StatefulSet stay in the roster, and which kept volumes count as theirs.
import type { V1PersistentVolume, V1StatefulSet } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import { buildPodVolumes } from '../../../../../src/adapters/kubernetes/disks/volumes.ts'
import type { KubeManifest } from '../../../../../src/adapters/kubernetes/objects.ts'
import { listRoster } from '../../../../../src/adapters/kubernetes/read/missing-sets.ts'
import { parseRoleSelectors } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import type { KubeSnapshot } from '../../../../../src/adapters/kubernetes/read/snapshot.ts'
import { known, unknown } from '../../../../../src/model/known.ts'
import { makePod, makeSnapshot, makeStatefulSet, makeVolumeClaim } from '../../../../helpers/kubernetes-objects.ts'

const makeSet = (name: string, replicas = 2, annotations = {}): V1StatefulSet => ({
  ...makeStatefulSet({ replicas }, { app: name }),
  kind: 'StatefulSet',
  metadata: { name, namespace: 'prod', annotations },
})

const makeKept = (claim: string, policy = 'Retain', namespace = 'prod'): V1PersistentVolume => ({
  metadata: { name: `pv-${claim}` },
  spec: { claimRef: { name: claim, namespace, uid: 'old' }, persistentVolumeReclaimPolicy: policy },
  status: { phase: 'Released' },
})

const seen = <T>(...objects: T[]) => known(objects, 'test')

const describeRoster = (parts: Partial<KubeSnapshot>, declared = [makeSet('kafka')]) => {
  const snapshot = makeSnapshot(parts)
  const selectors = parseRoleSelectors({}, undefined, () => declared as KubeManifest[])
  return listRoster(snapshot, selectors, 'prod').map((entry) => {
    const [volume] = buildPodVolumes(entry, unknown('it does not run', 'test'), snapshot, 'prod')
    return `${entry.name} ${entry.missingSet === undefined ? 'exists' : 'missing'} ${volume?.backing?.phase}`
  })
}

it('lists every declared node of a deleted StatefulSet, and those that only a kept volume shows', () => {
  const volumes = seen(makeKept('data-kafka-0'), makeKept('data-kafka-3'))
  expect(describeRoster({ volumes })).toEqual([
    'kafka-0 missing Kept',
    'kafka-1 missing Missing',
    'kafka-3 missing Kept',
  ])
})

it.each<[string, Partial<KubeSnapshot>]>([
  ['nothing is left', {}],
  ['the volume is about to be deleted', { volumes: seen(makeKept('data-kafka-0', 'Delete')) }],
  ['the volume is of another namespace', { volumes: seen(makeKept('data-kafka-0', 'Retain', 'other')) }],
  [
    'kdr may not list StatefulSets',
    { statefulSets: unknown('forbidden', 'test'), claims: seen(makeVolumeClaim('data-kafka-0')) },
  ],
])('lists no node if %s', (_, parts) => {
  expect(describeRoster(parts)).toEqual([])
})

it('does not miss the brokers that a rebuild has yet to create', () => {
  const statefulSets = seen(makeSet('zookeeper', 1, { 'kdr.dev/rebuilding': '2026-01-15T03:00:00Z' }))
  expect(describeRoster({ statefulSets })).toEqual(['zookeeper-0 exists Missing'])
})

it('does not miss ZooKeeper beside controllers, whatever is left of it', () => {
  const parts = { statefulSets: seen(makeSet('controller', 1)), claims: seen(makeVolumeClaim('data-zookeeper-0')) }
  expect(describeRoster(parts, [makeSet('zookeeper')])).toEqual(['controller-0 exists Missing'])
})

it('names the StatefulSet of pods that have outlived it, and adds no node to them', () => {
  const pods = [makePod({ name: 'kafka-0' })]
  expect(describeRoster({ pods, claims: seen(makeVolumeClaim('data-kafka-0')) })).toEqual(['kafka-0 missing Bound'])
})

it('names a StatefulSet by its volume claims if there is no deployment', () => {
  const claim = { ...makeVolumeClaim(''), metadata: { name: 'log-data-kafka-a-1', labels: { app: 'kafka' } } }
  const [entry] = listRoster(makeSnapshot({ claims: seen(claim) }), parseRoleSelectors({}), 'prod')
  expect(entry).toMatchObject({ name: 'kafka-a-1', missingSet: { name: 'kafka-a', isDeclared: false } })
})

it.each([
  { name: 'kafka', replicas: 0, ordinal: 0, line: 'kafka-0 exists Kept' },
  { name: 'kafka', replicas: 2, ordinal: 0, line: 'kafka-0 exists Released' },
  { name: 'kafka', replicas: 0, ordinal: 5, line: undefined },
  { name: 'zookeeper', replicas: 0, ordinal: 0, line: undefined },
])('binds one kept volume beside other claims only for a broker at 0: %j', ({ name, replicas, ordinal, line }) => {
  const roster = describeRoster(
    {
      statefulSets: seen(makeSet(name, replicas)),
      claims: seen(makeVolumeClaim(`data-${name}-1`)),
      volumes: seen(makeKept(`data-${name}-${ordinal}`)),
    },
    [],
  )
  expect(roster.find((each) => each.startsWith(`${name}-${ordinal}`))).toBe(line)
})

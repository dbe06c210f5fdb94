// Which deleted claims are the cluster's, and which deletions are ordinary.
import type { V1PersistentVolume, V1PersistentVolumeClaim } from '@kubernetes/client-node'
import { describe, expect, it } from 'vitest'
import { listDeletedClaims } from '../../../../../src/adapters/kubernetes/disks/deletion.ts'
import { listKeptVolumes } from '../../../../../src/adapters/kubernetes/read/missing-sets.ts'
import { listExpectedPods, parseRoleSelectors } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import type { KubeSnapshot } from '../../../../../src/adapters/kubernetes/read/snapshot.ts'
import {
  makePod,
  makeSnapshot,
  makeStatefulSet,
  makeVolumeClaim,
  STARTED_AT,
} from '../../../../helpers/kubernetes-objects.ts'
import { asKnown, UNKNOWN_VALUE } from '../../../../helpers/survey.ts'

const makeClaim = (name: string, app: string, isDeleted = true, phase = 'Bound'): V1PersistentVolumeClaim => ({
  ...makeVolumeClaim(name, phase),
  metadata: { name, labels: { app }, ...(isDeleted && { deletionTimestamp: STARTED_AT }) },
})

const makeVolume = (claim: string, kubeNode = 'node1'): V1PersistentVolume => ({
  metadata: { name: `pv-of-${claim}` },
  spec: {
    persistentVolumeReclaimPolicy: 'Delete',
    claimRef: { namespace: 'kafka', name: claim },
    nodeAffinity: {
      required: {
        nodeSelectorTerms: [
          { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [kubeNode] }] },
        ],
      },
    },
  },
  status: { phase: 'Bound' },
})

const find = (isNamespaceDeleted: boolean, claims: V1PersistentVolumeClaim[], more: Partial<KubeSnapshot> = {}) => {
  const snapshot = makeSnapshot({
    pods: [makePod()],
    statefulSets: asKnown([makeStatefulSet()]),
    claims: asKnown(claims),
    volumes: asKnown(claims.map(({ metadata }) => makeVolume(metadata?.name ?? ''))),
    ...more,
  })
  const selectors = parseRoleSelectors({})
  const roster = listExpectedPods(snapshot, selectors)
  const found = listDeletedClaims({ namespace: 'kafka', isNamespaceDeleted, snapshot, roster, selectors })
  return found?.map(({ claim, reclaim }) => `${claim} ${reclaim}`) ?? null
}

const OWN = makeClaim('data-kafka-2', 'kafka')
const NOTHING_LEFT = { pods: [], statefulSets: asKnown([]) }

describe('in a namespace that stays', () => {
  it("lists only a node's claim that is being deleted", () =>
    expect(find(false, [makeClaim('data-kafka-1', 'kafka', false), OWN, makeClaim('data-redis-0', 'redis')])).toEqual([
      'data-kafka-2 Delete',
    ]))
  it('knows the claims of the quorum by their labels after their pods and StatefulSets have gone', () =>
    expect(
      find(false, [makeClaim('log-zk-0', 'zookeeper'), makeClaim('data-c-0', 'controller')], NOTHING_LEFT),
    ).toEqual(['log-zk-0 Delete', 'data-c-0 Delete']))
  it("lists the backups' claim, by its name or by the pod of kdr that mounts it", () => {
    const protect = {
      metadata: { name: 'kdr-protect', labels: { 'app.kubernetes.io/name': 'kdr' } },
      spec: { containers: [], volumes: [{ name: 'backups', persistentVolumeClaim: { claimName: 'nfs' } }] },
    }
    const claims = ['kdr-backups', 'nfs', 'db-backups'].map((name) => makeClaim(name, 'other'))
    expect(find(false, claims, { pods: [makePod(), protect] })).toEqual(['kdr-backups Delete', 'nfs Delete'])
  })
  it('ignores the claim of a pod that was scaled away, unless no pod stays', () => {
    const scale = (replicas: number) => ({ statefulSets: asKnown([makeStatefulSet({ replicas })]) })
    expect(find(false, [OWN], scale(2))).toEqual([])
    expect(find(false, [OWN], scale(0))).toEqual(['data-kafka-2 Delete'])
  })
  it('ignores the claims that kdr replaces: one without a volume, and one on a lost Kubernetes node', () => {
    expect(find(false, [makeClaim('data-kafka-2', 'kafka', true, 'Lost')], { volumes: UNKNOWN_VALUE })).toEqual([])
    expect(find(false, [OWN], { volumes: asKnown([]) })).toEqual([])
    expect(find(false, [OWN], { volumes: asKnown([makeVolume('data-kafka-2', 'node9')]) })).toEqual([])
  })
})

describe('in a namespace that is being deleted', () => {
  const claims = [makeClaim('data-kafka-2', 'kafka', false), makeClaim('data-other-0', 'other', false)]
  const all = ['data-kafka-2 Delete', 'data-other-0 Delete']
  it('lists every claim before Kubernetes has come to it, whoever uses it', () => {
    expect(find(true, claims)).toEqual(all)
    expect(find(true, claims, NOTHING_LEFT)).toEqual(all)
  })
  it('goes by the claims or the volumes alone if it may not list the others', () => {
    expect(find(true, claims, { volumes: UNKNOWN_VALUE })).toEqual(['data-kafka-2 null', 'data-other-0 null'])
    expect(find(true, claims, { claims: UNKNOWN_VALUE })).toEqual(all)
    expect(find(true, claims, { claims: UNKNOWN_VALUE, volumes: UNKNOWN_VALUE })).toBeNull()
  })
})

describe('a released volume', () => {
  const release = (claim: string, { reclaim = 'Delete', phase = 'Released', namespace = 'kafka' } = {}) => ({
    metadata: { name: `old-of-${claim}` },
    spec: { persistentVolumeReclaimPolicy: reclaim, claimRef: { namespace, name: claim } },
    status: { phase },
  })
  const findAmong = (volumes: V1PersistentVolume[], more = {}, claims: V1PersistentVolumeClaim[] = []) =>
    find(false, claims, { volumes: asKnown(volumes), ...more })

  it.each(['Released', 'Failed'])('is in danger in the phase %s, and does not count as kept', (phase) => {
    const volumes = [release('data-kafka-1', { phase })]
    expect(findAmong(volumes)).toEqual(['data-kafka-1 Delete'])
    expect(listKeptVolumes(makeSnapshot({ claims: asKnown([]), volumes: asKnown(volumes) }), 'kafka')).toEqual([])
  })
  it('is listed whoever had it, once no broker is left or the namespace is being deleted', () => {
    const volumes = [release('data-other-0'), release('kdr-backups')]
    expect(findAmong(volumes)).toEqual(['kdr-backups Delete'])
    expect(findAmong(volumes, NOTHING_LEFT)).toHaveLength(2)
    expect(find(true, [], { volumes: asKnown(volumes) })).toHaveLength(2)
  })
  it('stays out if it has Retain, is of another namespace, or its node was scaled away', () => {
    const others = [release('data-kafka-1', { reclaim: 'Retain' }), release('data-kafka-1', { namespace: 'shop' })]
    expect(findAmong([...others, release('data-kafka-3')])).toEqual([])
  })
  it('stays out only once its claim has another volume', () => {
    const withClaim = (phase: string) =>
      findAmong([release('data-kafka-1')], {}, [makeClaim('data-kafka-1', 'kafka', false, phase)])
    expect([withClaim('Pending'), withClaim('Bound')]).toEqual([['data-kafka-1 Delete'], []])
  })
})

import type { V1ObjectMeta } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import { findLocalDisks } from '../../../../../src/adapters/kubernetes/disks/local-disks.ts'
import type { ExpectedPod } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import type { KubeSnapshot } from '../../../../../src/adapters/kubernetes/read/snapshot.ts'
import { unknown } from '../../../../../src/model/known.ts'
import type { NodeVolume, VolumeBacking } from '../../../../../src/model/node.ts'
import { asKnown } from '../../../../helpers/survey.ts'

const LOCAL = { claim: 'data', phase: 'Bound', volume: 'pv', reclaim: 'Retain', node: 'vm1' }
const OF_KARPENTER = { 'karpenter.sh/nodepool': 'kafka' }
const NO_DISRUPTION = { 'karpenter.sh/do-not-disrupt': 'true' }
const NO_SCALE_DOWN = { 'cluster-autoscaler.kubernetes.io/scale-down-disabled': 'true' }

const find = (backing: VolumeBacking | null, metadata: V1ObjectMeta | null = {}, pod: object | null = null) => {
  const nodes =
    metadata === null ? unknown('forbidden', 'Nodes') : asKnown([{ metadata: { name: 'vm1', ...metadata } }])
  const volumes = [{ name: 'data', backing } as NodeVolume]
  return findLocalDisks({ pod } as ExpectedPod, volumes, { nodes } as KubeSnapshot).localDisks
}

it.each([
  ['no annotation', {}, false],
  ["Karpenter's label and annotation", { labels: OF_KARPENTER, annotations: NO_DISRUPTION }, true],
  ["Karpenter's label and the other annotation", { labels: OF_KARPENTER, annotations: NO_SCALE_DOWN }, false],
  ["the Cluster Autoscaler's annotation", { annotations: NO_SCALE_DOWN }, true],
  ["Karpenter's annotation without its label", { annotations: NO_DISRUPTION }, false],
  ['metadata that kdr may not read', null, false],
])('tells whether a Kubernetes node with %s is protected', (_, metadata, isProtected) => {
  expect(find(LOCAL, metadata)).toEqual({ machine: 'vm1', isProtected })
})

it('counts a hostPath of the pod, but neither a volume that can move nor one whose machine is gone', () => {
  const pod = { spec: { nodeName: 'vm1', volumes: [{ name: 'data', hostPath: { path: '/mnt' } }] } }
  expect(find(null, {}, pod)?.machine).toBe('vm1')
  expect([find({ ...LOCAL, node: null }), find({ ...LOCAL, phase: 'Stranded' })]).toEqual([undefined, undefined])
})

import type { CoreV1Event, V1Node, V1Pod } from '@kubernetes/client-node'
import { describe, expect, it } from 'vitest'
import { getClaimBacking } from '../../../../../src/adapters/kubernetes/disks/volumes.ts'
import { findPodRepair } from '../../../../../src/adapters/kubernetes/read/repairs.ts'
import {
  type ExpectedPod,
  listExpectedPods,
  parseRoleSelectors,
} from '../../../../../src/adapters/kubernetes/read/roster.ts'
import type { Known } from '../../../../../src/model/known.ts'
import type { NodeVolume, WaitingCode } from '../../../../../src/model/node.ts'
import { minutes } from '../../../../../src/units.ts'
import { makeKubernetesNode } from '../../../../helpers/kubernetes-objects.ts'
import { asKnown, UNKNOWN_VALUE } from '../../../../helpers/survey.ts'
import { makeChartSnapshot } from './chart-cluster.ts'

const snapshot = makeChartSnapshot()
const entry = listExpectedPods(snapshot, parseRoleSelectors({}))[0] as ExpectedPod

describe('suggesting a repair for a crash-looping container', () => {
  const find = ({
    reason = 'OOMKilled',
    exitCode = 137,
    restartCount = 3,
    life = minutes(1),
    message = '',
    labels = {},
    phase = 'Bound',
    eventAt = 0,
  }) => {
    const terminated = { reason, exitCode, startedAt: new Date(0), finishedAt: new Date(life) }
    const pod = {
      ...entry.pod,
      metadata: { labels },
      status: { containerStatuses: [{ name: 'kafka', restartCount, lastState: { terminated } }] },
    } as V1Pod
    const node = {
      machine: asKnown('node1'),
      owner: asKnown(null),
      waiting: asKnown(null),
      volumes: [{ backing: { phase } } as NodeVolume],
    }
    return findPodRepair({
      entry: { ...entry, pod },
      node,
      snapshot,
      events: [{ message, metadata: {}, lastTimestamp: new Date(eventAt) } as CoreV1Event],
      kubectl: (command) => command,
      now: life,
    })
  }

  it.each([
    [{}, '"memory":"1536Mi"'],
    [{ reason: 'Error', exitCode: 3 }, '"value":"-Xmx512m '],
    [
      { reason: 'Error', message: 'Container kafka failed liveness probe, will be restarted' },
      '"initialDelaySeconds":3600',
    ],
    [{ reason: 'Error', message: 'Container kafka failed startup probe, will be restarted' }, '"failureThreshold":360'],
  ])('suggests a command that restarts no other pod: %j', (given, change) =>
    expect(find(given)?.command).toMatch(new RegExp(`"OnDelete".*${change}.* && delete pod kafka-controller-0`)),
  )

  it.each(
    Object.entries({
      'the container exited only once': { restartCount: 1 },
      'the container ran for a long time': { life: minutes(60) },
      'the pod template has already been changed': { labels: { 'controller-revision-hash': 'old' } },
      'deleting the pod would delete its data': { phase: 'Terminating' },
      'the failing probe belongs to a sidecar': { reason: 'Error', message: 'Container jmx failed liveness probe' },
    }),
  )('suggests no repair if %s', (_, given) => expect(find(given)).toBeNull())

  const killed = { reason: 'Error', exitCode: 1, message: 'Container kafka failed liveness probe, will be restarted' }

  it('blames a probe whatever the exit code is, also by the event of an earlier run', () =>
    expect([find(killed)?.cause, find({ ...killed, eventAt: -minutes(5), life: minutes(5) })?.cause]).toEqual([
      'probe',
      'probe',
    ]))

  it('does not blame a probe for a later run that ended before it could have been killed', () =>
    expect(find({ ...killed, eventAt: -minutes(5), life: 3000 })?.cause).not.toBe('probe'))

  it('names a probe without a command that would delete the data of the pod', () =>
    expect(find({ ...killed, phase: 'Terminating' })).toMatchObject({
      cause: 'probe',
      command: 'describe pod kafka-controller-0',
    }))
})

describe('a pod that cannot be scheduled while a Kubernetes node is cordoned', () => {
  const find = (pinnedTo: string | null, message: string, reason: WaitingCode = 'Unschedulable', zone = 'b') => {
    const nodes = asKnown([
      makeKubernetesNode('node1'),
      {
        ...makeKubernetesNode('node2'),
        metadata: { name: 'node2', labels: { zone: 'b' } },
        spec: { unschedulable: true },
      },
    ])
    const volumes = [{ backing: { phase: 'Bound', node: pinnedTo, volume: 'pv' } } as NodeVolume]
    const nodeSelectorTerms = [{ matchExpressions: [{ key: 'zone', operator: 'In', values: [zone] }] }]
    const zonal = asKnown([{ metadata: { name: 'pv' }, spec: { nodeAffinity: { required: { nodeSelectorTerms } } } }])
    const node = { machine: asKnown(pinnedTo), owner: asKnown(null), waiting: asKnown({ reason, message }), volumes }
    return findPodRepair({
      entry,
      node,
      snapshot: { nodes, volumes: zonal },
      events: [],
      kubectl: (command) => command,
      now: 0,
    })
  }
  const cordoned = '1 node(s) were unschedulable'

  it('gets the command that uncordons it', () => {
    expect(find('node2', cordoned)).toMatchObject({
      because: 'the volume of kafka-controller-0 is on node2, which is cordoned',
      command: 'uncordon node2',
    })
    expect(find(null, `1 node(s) didn't match pod anti-affinity rules, ${cordoned}`)?.command).toBe('uncordon node2')
  })

  it('gets none if its volume is elsewhere, if it lacks room, or if an autoscaler is at work', () =>
    expect([
      find('node1', cordoned),
      find(null, `1 Insufficient cpu, ${cordoned}`),
      find(null, cordoned, 'Scheduling'),
      find(null, cordoned, 'Unschedulable', 'a'),
    ]).toEqual([null, null, null, null]))
})

it.each<[string, Known<readonly V1Node[]>, string]>([
  ['kubernetes.io/hostname', asKnown([]), 'Stranded'],
  ['topology.topolvm.io/node', asKnown([]), 'Stranded'],
  ['topology.kubernetes.io/zone', asKnown([]), 'Bound'],
  ['kubernetes.io/hostname', UNKNOWN_VALUE, 'Bound'],
  [
    'kubernetes.io/hostname',
    asKnown([{ metadata: { name: 'other', labels: { 'kubernetes.io/hostname': 'one' } } }]),
    'Bound',
  ],
])(
  'classifies a volume that is tied to a Kubernetes node by the label %s, given the nodes %j, as %s',
  (key, nodes, phase) => {
    const required = { nodeSelectorTerms: [{ matchExpressions: [{ key, operator: 'In', values: ['one'] }] }] }
    const claims = asKnown([{ metadata: { name: 'data' }, spec: { volumeName: 'pv' }, status: { phase: 'Bound' } }])
    const volumes = asKnown([{ metadata: { name: 'pv' }, spec: { nodeAffinity: { required } } }])
    expect(getClaimBacking(entry, 'data', 'ns', { ...snapshot, claims, volumes, nodes }).phase).toBe(phase)
  },
)

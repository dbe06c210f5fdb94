// Which nodes should exist, where a missing pod last ran, and why it is missing now.
import type { CoreV1Event, V1Deployment, V1PersistentVolume } from '@kubernetes/client-node'
import { describe, expect, it } from 'vitest'
import { buildPodVolumes } from '../../../../../src/adapters/kubernetes/disks/volumes.ts'
import { getPodWorkload, getRestartPolicy } from '../../../../../src/adapters/kubernetes/read/owners.ts'
import {
  type EventsByObject,
  explainPodWaiting,
  findKubeNodeProblem,
  findPodKubeNode,
} from '../../../../../src/adapters/kubernetes/read/placement.ts'
import { listExpectedPods, parseRoleSelectors } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import { known, unknown } from '../../../../../src/model/known.ts'
import { minutes } from '../../../../../src/units.ts'
import {
  makeKubernetesNode,
  makePod,
  makeSnapshot,
  makeStatefulSet,
  makeVolumeClaim,
  STARTED_AT,
} from '../../../../helpers/kubernetes-objects.ts'

const roles = parseRoleSelectors({})
const kafka = (ordinal: number, parts: Parameters<typeof makePod>[0] = {}) =>
  makePod({ name: `kafka-${ordinal}`, ...parts })
const sets = (...all: ReturnType<typeof makeStatefulSet>[]) => known(all, 'StatefulSets')
const NOT_RUNNING = unknown('it does not run', 'disks')

const said = (
  name: string,
  kind: string,
  reason: string,
  message: string,
  type = 'Normal',
  uid = `uid-of-${name}`,
): CoreV1Event => ({
  metadata: {},
  involvedObject: { kind, name, uid },
  reason,
  message,
  type,
  firstTimestamp: STARTED_AT,
  lastTimestamp: STARTED_AT,
})

const told = (...events: CoreV1Event[]): EventsByObject => {
  const names = new Set(events.map(({ involvedObject }) => involvedObject.name ?? ''))
  return new Map(
    [...names].map((name) => [
      name,
      known(
        events.filter(({ involvedObject }) => involvedObject.name === name),
        'Events',
      ),
    ]),
  )
}

const entryOf = (now: ReturnType<typeof makeSnapshot>, name: string) => {
  const entry = listExpectedPods(now, roles).find((candidate) => candidate.name === name)
  if (entry === undefined) throw new Error(`${name} is not on the roster`)
  return entry
}

const waitingOf = (
  now: ReturnType<typeof makeSnapshot>,
  name: string,
  events: EventsByObject = new Map(),
  minutesLater = 1,
) => {
  const entry = entryOf(now, name)
  return explainPodWaiting(
    entry,
    buildPodVolumes(entry, NOT_RUNNING, now, 'kafka'),
    now,
    events,
    STARTED_AT.getTime() + minutes(minutesLater),
  )
}

describe('listing the expected pods of a cluster', () => {
  it('includes a Schema Registry whose Deployment is scaled to 0, but no other Deployment at 0', () => {
    const deployment = (name: string, replicas: number): V1Deployment => ({
      metadata: { name, uid: `uid-of-${name}`, generation: 7 },
      spec: {
        replicas,
        selector: {},
        template: {
          metadata: { labels: { app: name } },
          spec: { containers: [{ name, image: 'confluentinc/cp-schema-registry:7.5.0' }] },
        },
      },
    })
    const all = (...list: V1Deployment[]) => makeSnapshot({ deployments: known(list, 'Deployments') })
    const now = all(deployment('schema-registry', 0), deployment('kafka-connect', 0))
    expect(listExpectedPods(now, roles)).toMatchObject([
      { name: 'schema-registry', roles: ['schema-registry'], pod: null, absent: { reason: 'ScaledDown' } },
    ])
    const entry = entryOf(now, 'schema-registry')
    expect(getRestartPolicy(entry)).toBe('never')
    expect(getPodWorkload(entry, now)).toMatchObject({
      value: { kind: 'Deployment', name: 'schema-registry', version: 'uid-of-schema-registry/7', replicas: 0 },
    })
    expect(waitingOf(now, 'schema-registry')).toMatchObject({ value: { reason: 'ScaledDown' } })
    expect(listExpectedPods(all(deployment('schema-registry', 2)), roles)).toEqual([])
  })

  it('selects pods by label, not by name, and sorts them by ordinal', () => {
    const now = makeSnapshot({ pods: [kafka(10), kafka(2), makePod({ name: 'kafka-ui', labels: { app: 'ui' } })] })
    expect(listExpectedPods(now, roles).map(({ name }) => name)).toEqual(['kafka-2', 'kafka-10'])
  })

  it('includes every ordinal that the StatefulSet should have, starting at ordinals.start', () => {
    const now = makeSnapshot({
      pods: [kafka(5)],
      statefulSets: sets(makeStatefulSet({ replicas: 2, ordinals: { start: 5 } })),
    })
    expect(listExpectedPods(now, roles).map(({ name, absent }) => [name, absent?.reason])).toEqual([
      ['kafka-5', undefined],
      ['kafka-6', 'NotCreated'],
    ])
  })

  it('names the unready pod that blocks the next pod of an OrderedReady StatefulSet, but not of a Parallel one', () => {
    const pods = [kafka(0), kafka(1, { ready: false })]
    expect(entryOf(makeSnapshot({ pods, statefulSets: sets(makeStatefulSet()) }), 'kafka-2').absent?.message).toContain(
      'has to wait until kafka-1 is ready',
    )
    expect(
      entryOf(
        makeSnapshot({ pods, statefulSets: sets(makeStatefulSet({ podManagementPolicy: 'Parallel' })) }),
        'kafka-2',
      ).absent?.message,
    ).not.toContain('kafka-1 is ready')
  })

  it('includes every configured ZooKeeper server, even if it is scaled down and its volume claim is gone', () => {
    const peers = [0, 1, 2].map((ordinal) => `kafka-${ordinal}.kafka-headless:2888:3888`).join(';')
    const template = {
      metadata: { labels: { app: 'zookeeper' } },
      spec: { containers: [{ name: 'zookeeper', env: [{ name: 'ZOOKEEPER_SERVERS', value: peers }] }] },
    }
    const now = makeSnapshot({
      statefulSets: sets(makeStatefulSet({ replicas: 0, template })),
      claims: known([makeVolumeClaim('data-kafka-0')], 'PersistentVolumeClaims'),
    })
    expect(listExpectedPods(now, roles).map(({ name, absent }) => [name, absent?.message.split('; ')[1]])).toEqual([
      ['kafka-0', 'its volume claims still exist'],
      ['kafka-1', 'its volume claims are gone'],
      ['kafka-2', 'its volume claims are gone'],
    ])
  })

  it('includes the brokers of the last applied manifest if no pod and no volume claim is left', () => {
    const lost = makeStatefulSet({ replicas: 0 })
    const declared = { 'kubectl.kubernetes.io/last-applied-configuration': JSON.stringify({ spec: { replicas: 2 } }) }
    const now = (pods: ReturnType<typeof kafka>[]) =>
      makeSnapshot({
        pods,
        claims: known([], 'PersistentVolumeClaims'),
        statefulSets: sets({ ...lost, metadata: { ...lost.metadata, annotations: declared } }),
      })
    expect(listExpectedPods(now([]), roles).map(({ name, absent }) => [name, absent?.reason])).toEqual([
      ['kafka-0', 'ScaledDown'],
      ['kafka-1', 'ScaledDown'],
    ])
    expect(listExpectedPods(now([kafka(7)]), roles).map(({ name }) => name)).toEqual(['kafka-7'])
  })

  it('includes scaled-down nodes whose volume claims still exist', () => {
    const now = makeSnapshot({
      pods: [kafka(0)],
      statefulSets: sets(makeStatefulSet({ replicas: 1 })),
      claims: known([makeVolumeClaim('data-kafka-0'), makeVolumeClaim('data-kafka-2')], 'PersistentVolumeClaims'),
    })
    expect(listExpectedPods(now, roles).map(({ name, absent }) => [name, absent?.reason])).toEqual([
      ['kafka-0', undefined],
      ['kafka-2', 'ScaledDown'],
    ])
    const gone = entryOf(now, 'kafka-2')
    expect([getRestartPolicy(gone), getRestartPolicy(entryOf(now, 'kafka-0'))]).toEqual(['never', 'always'])
    expect(getPodWorkload(gone, now)).toMatchObject({
      value: { kind: 'StatefulSet', version: 'uid-of-set/42', replicas: 1, ordered: true },
    })
    expect(buildPodVolumes(gone, NOT_RUNNING, now, 'kafka')).toMatchObject([
      { path: '/data', backing: { claim: 'data-kafka-2', phase: 'Bound' }, state: { known: false } },
    ])
  })

  it('excludes the pods of Jobs and the evicted pods of a Deployment', () => {
    const ofKind = (kind: string, phase: string) => {
      const subject = makePod({ name: `a-${kind}`.toLowerCase(), phase })
      return {
        ...subject,
        metadata: {
          ...subject.metadata,
          ownerReferences: [{ apiVersion: 'v1', kind, name: 'x', uid: 'x', controller: true }],
        },
      }
    }
    expect(
      listExpectedPods(
        makeSnapshot({
          pods: [ofKind('Job', 'Running'), ofKind('ReplicaSet', 'Failed'), ofKind('ReplicaSet', 'Running')],
        }),
        roles,
      ),
    ).toHaveLength(1)
  })

  it("reports a pod's ReplicaSet as its workload if kdr may not read Deployments", () => {
    const subject = kafka(0)
    const owner = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'kafka-7f9', uid: 'x', controller: true }
    const now = makeSnapshot({
      pods: [{ ...subject, metadata: { ...subject.metadata, ownerReferences: [owner] } }],
      deployments: unknown('no', 'Deployments'),
    })
    expect(getPodWorkload(entryOf(now, 'kafka-0'), now)).toMatchObject({
      known: true,
      value: { kind: 'ReplicaSet', name: 'kafka-7f9', replicas: 1 },
    })
  })

  it("reports a pod's workload as unknown if kdr may not read StatefulSets", () => {
    const now = makeSnapshot({ pods: [kafka(0)], statefulSets: unknown('not permitted', 'StatefulSets') })
    expect(getPodWorkload(entryOf(now, 'kafka-0'), now)).toMatchObject({ known: false, why: 'not permitted' })
  })
})

const released = (name: string, hour: number): V1PersistentVolume => ({
  metadata: { name },
  spec: {
    claimRef: { name: 'data-kafka-2', namespace: 'kafka' },
    persistentVolumeReclaimPolicy: 'Retain',
    nodeAffinity: {
      required: {
        nodeSelectorTerms: [
          { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['node3'] }] },
        ],
      },
    },
  },
  status: { phase: 'Released', lastPhaseTransitionTime: new Date(2026, 0, 15, hour) },
})

describe('describing the volumes of a pod', () => {
  const volumes = (now: ReturnType<typeof makeSnapshot>, disks: Parameters<typeof buildPodVolumes>[1]) =>
    buildPodVolumes(entryOf(now, 'kafka-2'), disks, now, 'kafka')
  const disk = (entries: string[]) => ({
    path: '/data',
    totalBytes: 1,
    usableBytes: 1,
    readable: true,
    meta: null,
    zooKeeper: null,
    zxid: null,
    metadataLog: false,
    myid: null,
    entries,
  })
  const bound = makeSnapshot({
    pods: [kafka(2)],
    claims: known([makeVolumeClaim('data-kafka-2')], 'claims'),
    volumes: known(
      [
        released('pv-7', 9),
        { ...released('pv-9', 9), spec: { claimRef: { name: 'data-kafka-2', namespace: 'other' } } },
      ],
      'volumes',
    ),
  })

  it("mentions a released volume that still refers to the pod's claim, whether or not the claim's new volume can be read", () => {
    const words = '; volume pv-7, Released, still names this claim'
    const backing = { phase: 'Bound', volume: 'pv-of-data-kafka-2' }
    expect(volumes(bound, known([disk([])], 'disks'))).toMatchObject([
      { state: { known: true, value: 'blank', by: `disks${words}` }, backing },
    ])
    expect(volumes(bound, NOT_RUNNING)).toMatchObject([
      { state: { known: false, why: `it does not run${words}` }, backing },
    ])
  })

  it('does not report a released volume as the volume of a pending claim', () => {
    const now = { ...bound, claims: known([makeVolumeClaim('data-kafka-2', 'Pending')], 'claims') }
    expect(volumes(now, NOT_RUNNING)).toMatchObject([
      { state: { why: expect.stringContaining('pv-7') }, backing: { phase: 'Pending', volume: null } },
    ])
  })

  it('reports a volume claim that is being deleted as Terminating', () => {
    const leaving = makeVolumeClaim('data-kafka-2')
    const claims = known([{ ...leaving, metadata: { ...leaving.metadata, deletionTimestamp: STARTED_AT } }], 'claims')
    expect(volumes({ ...bound, claims }, NOT_RUNNING)).toMatchObject([{ backing: { phase: 'Terminating' } }])
  })

  it('reports no volume claim for an emptyDir volume', () => {
    const subject = kafka(2)
    const now = makeSnapshot({
      pods: [
        { ...subject, spec: { containers: subject.spec?.containers ?? [], volumes: [{ name: 'data', emptyDir: {} }] } },
      ],
    })
    const meta = new Map([['broker.id', '2']])
    expect(volumes(now, known([{ ...disk(['orders-0']), meta }], 'disks'))).toMatchObject([
      { state: { value: 'intact' }, backing: null },
    ])
  })
})

describe('explaining why a pod is not scheduled', () => {
  const pending = (message: string) => {
    const subject = kafka(2, { phase: 'Pending', node: '', ready: false, status: { state: {} } })
    return {
      ...subject,
      status: {
        ...subject.status,
        conditions: [
          { type: 'PodScheduled', status: 'False', reason: 'Unschedulable', message, lastTransitionTime: STARTED_AT },
        ],
      },
    }
  }
  const affinity = "0/2 nodes are available: 2 node(s) didn't match pod anti-affinity rules."

  it("gives the scheduler's reason, and names the unhealthy Kubernetes nodes", () => {
    const nodes = known([makeKubernetesNode('node1'), makeKubernetesNode('node2', 'Unknown')], 'Nodes')
    expect(waitingOf(makeSnapshot({ pods: [pending(affinity)], nodes }), 'kafka-2')).toMatchObject({
      value: {
        reason: 'Unschedulable',
        message: `${affinity} (node2: unreachable since 2026-01-15T03:00:00.000Z: Kubelet stopped posting node status.)`,
      },
    })
  })

  it.each([
    ['in its first minute', null, 0.5, 'Scheduling'],
    ['after that', null, 2, 'Unschedulable'],
    ['while the cluster autoscaler adds a Kubernetes node', 'TriggeredScaleUp', 10, 'Scheduling'],
    ['while Karpenter adds one', 'Nominated', 10, 'Scheduling'],
    ['if that takes too long', 'TriggeredScaleUp', 16, 'Unschedulable'],
    ['once the autoscaler has declined', 'NotTriggerScaleUp', 0.5, 'Unschedulable'],
  ])('tells whether the pod may still be placed: %s', (_, event, minutesLater, reason) => {
    const events = event === null ? told() : told(said('kafka-2', 'Pod', event, ''))
    const now = makeSnapshot({
      pods: [pending('3 Insufficient cpu')],
      claims: known([makeVolumeClaim('data-kafka-2')], 'claims'),
    })
    expect(waitingOf(now, 'kafka-2', events, minutesLater)).toMatchObject({ value: { reason } })
  })

  it("names an unbound volume claim, its storage class and the provisioner's error", () => {
    const now = makeSnapshot({
      pods: [pending('pod has unbound immediate PersistentVolumeClaims')],
      claims: known([makeVolumeClaim('data-kafka-2', 'Pending')], 'claims'),
    })
    const events = told(
      said('data-kafka-2', 'PersistentVolumeClaim', 'ProvisioningFailed', 'storageclass "fast" not found', 'Warning'),
    )
    expect(waitingOf(now, 'kafka-2', events)).toMatchObject({
      value: {
        reason: 'PersistentVolumeClaim',
        message:
          'PersistentVolumeClaim data-kafka-2 is Pending (storage class fast): ProvisioningFailed: storageclass "fast" not found',
      },
    })
  })

  it('names a missing volume claim, and says whether its volume still exists', () => {
    const pods = [pending('persistentvolumeclaim "data-kafka-2" not found')]
    const now = makeSnapshot({
      pods,
      volumes: known([released('pv-6', 5), released('pv-7', 9), released('pv-8', 7)], 'PersistentVolumes'),
    })
    expect(waitingOf(now, 'kafka-2')).toMatchObject({
      value: { reason: 'PersistentVolumeClaim', message: expect.stringContaining('its volume pv-7 still exists') },
    })
    const others = '; volume pv-8, Released, still names this claim; volume pv-6, Released, still names this claim'
    expect(buildPodVolumes(entryOf(now, 'kafka-2'), NOT_RUNNING, now, 'kafka')).toMatchObject([
      {
        state: { known: true, value: 'gone', by: expect.stringContaining(others) },
        backing: { phase: 'Released', volume: 'pv-7', reclaim: 'Retain', node: 'node3' },
      },
    ])
    // An operator has begun to give it back: the volume is reserved for the claim, so it does not prove a loss.
    const kept = makeSnapshot({
      pods,
      volumes: known([{ ...released('pv-7', 9), status: { phase: 'Available' } }], 'PersistentVolumes'),
    })
    expect(buildPodVolumes(entryOf(kept, 'kafka-2'), NOT_RUNNING, kept, 'kafka')).toMatchObject([
      { backing: { phase: 'Released', volume: 'pv-7' } },
    ])
    // Without permission to list volumes, kdr cannot tell whether the volume was kept.
    const unseen = makeSnapshot({ pods, volumes: unknown('not permitted', 'PersistentVolumes') })
    expect(buildPodVolumes(entryOf(unseen, 'kafka-2'), NOT_RUNNING, unseen, 'kafka')).toMatchObject([
      { state: { known: false, why: expect.stringContaining('not permitted') }, backing: { phase: 'Missing' } },
    ])
    const gone = makeSnapshot({ pods })
    expect(buildPodVolumes(entryOf(gone, 'kafka-2'), NOT_RUNNING, gone, 'kafka')).toMatchObject([
      { state: { known: true, value: 'gone' }, backing: { phase: 'Missing', volume: null } },
    ])
  })

  it("finds the pod's last Kubernetes node from its local volume, or else from its events", () => {
    const local: V1PersistentVolume = {
      metadata: { name: 'pv-of-data-kafka-2' },
      spec: {
        nodeAffinity: {
          required: {
            nodeSelectorTerms: [
              { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['node3'] }] },
            ],
          },
        },
      },
    }
    const now = makeSnapshot({
      pods: [pending(affinity)],
      claims: known([makeVolumeClaim('data-kafka-2')], 'claims'),
      volumes: known([local], 'volumes'),
    })
    const entry = entryOf(now, 'kafka-2')
    const backings = buildPodVolumes(entry, NOT_RUNNING, now, 'kafka').flatMap(({ backing }) =>
      backing === null ? [] : [backing],
    )
    expect(findPodKubeNode(entry, backings, new Map())).toMatchObject({ value: 'node3' })
    const kubelet = { ...said('kafka-2', 'Pod', 'Killing', 'Stopping container kafka'), source: { host: 'node4' } }
    const events = told(
      said('kafka-2', 'Pod', 'Scheduled', 'Successfully assigned kafka/kafka-2 to node9', 'Normal', 'a predecessor'),
      kubelet,
    )
    const last = findPodKubeNode(entry, [], events)
    expect(last).toMatchObject({ value: 'node9' })
    expect(findKubeNodeProblem(last, now.nodes)).toMatchObject({ value: expect.stringContaining('gone') })
    expect(findPodKubeNode(entry, [], new Map())).toMatchObject({ known: false })
  })
})

describe('explaining why a pod is not created or started', () => {
  const creating = makeSnapshot({
    pods: [
      kafka(2, { phase: 'Pending', ready: false, status: { state: { waiting: { reason: 'ContainerCreating' } } } }),
    ],
  })
  const warning = (reason: string, message: string, uid?: string) =>
    said('kafka-2', 'Pod', reason, message, 'Warning', uid)

  const repeatFor = (count: number, event: CoreV1Event) => ({
    ...event,
    lastTimestamp: new Date(STARTED_AT.getTime() + minutes(count)),
  })

  it.each([
    [0, 1.5, 'ContainerCreating'],
    [0, 20, 'ContainerCreating'],
    [4, 20, 'ContainerCreating'],
    [18, 20, 'FailedMount'],
  ])('takes a failed mount that was repeated for %d min, after %d min, for %s', (repeated, later, reason) => {
    const events = told(repeatFor(repeated, warning('FailedMount', 'timed out')))
    expect(waitingOf(creating, 'kafka-2', events, later)).toMatchObject({ value: { reason } })
  })

  it("uses the pod's own events, not those of an earlier pod with the same name", () => {
    const old = repeatFor(1, warning('FailedMount', 'configmap "kafka" not found', 'a predecessor'))
    expect(waitingOf(creating, 'kafka-2', told(old))).toMatchObject({ value: { reason: 'ContainerCreating' } })
    const own = repeatFor(1, warning('FailedMount', 'secret "kafka" not found'))
    expect(waitingOf(creating, 'kafka-2', told(own, old))).toMatchObject({
      value: { reason: 'FailedMount', message: 'secret "kafka" not found' },
    })
  })

  it('takes a failed mount for a part of the start in its first minute, and once the image is being pulled', () => {
    const failed = warning('FailedMount', 'failed to sync configmap cache')
    const pulling = said('kafka-2', 'Pod', 'Pulling', 'Pulling image')
    for (const waiting of [
      waitingOf(creating, 'kafka-2', told(failed), 0.5),
      waitingOf(creating, 'kafka-2', told(failed, pulling), 9),
    ])
      expect(waiting).toMatchObject({ value: { reason: 'ContainerCreating' } })
  })

  it('forgets a refusal once the StatefulSet has created a pod again', () => {
    const now = makeSnapshot({ statefulSets: sets(makeStatefulSet({ replicas: 1 })) })
    const event = (reason: string, message: string) =>
      said('kafka', 'StatefulSet', reason, message, 'Normal', 'uid-of-set')
    const refusedAfter = (message: string) =>
      waitingOf(now, 'kafka-0', told(event('FailedCreate', 'exceeded quota'), event('SuccessfulCreate', message)))
    expect(refusedAfter('create Claim data-kafka-0 Pod kafka-0')).toMatchObject({ value: { isRefused: true } })
    expect(refusedAfter('create Pod kafka-0 in StatefulSet kafka successful')).not.toMatchObject({
      value: { isRefused: true },
    })
  })

  it("drops the scheduler's warning once the pod has a Kubernetes node", () => {
    const events = told(warning('FailedScheduling', '0/3 nodes are available'))
    expect(waitingOf(creating, 'kafka-2', events)).toMatchObject({ value: { reason: 'ContainerCreating' } })
  })

  it('treats a Multi-Attach error as a normal wait for 10 min, and as a failure after that', () => {
    const message = 'Multi-Attach error for volume "pv-7" Volume is already exclusively attached to one node'
    const timedOut = 'Unable to attach or mount volumes: timed out waiting for the condition'
    const events = told(warning('FailedAttachVolume', message))
    expect(waitingOf(creating, 'kafka-2', events, 9)).toMatchObject({ value: { reason: 'Attaching', message } })
    expect(waitingOf(creating, 'kafka-2', events, 11)).toMatchObject({
      value: { reason: 'FailedAttachVolume', message },
    })
    const both = told(warning('FailedAttachVolume', message), warning('FailedMount', timedOut))
    expect(waitingOf(creating, 'kafka-2', both, 4)).toMatchObject({ value: { reason: 'Attaching', message: timedOut } })
  })

  it("gives the FailedCreate error of the pod's own StatefulSet only", () => {
    const now = makeSnapshot({ statefulSets: sets(makeStatefulSet({ replicas: 1 })) })
    const failed = (uid: string) => told(said('kafka', 'StatefulSet', 'FailedCreate', 'exceeded quota', 'Warning', uid))
    expect(waitingOf(now, 'kafka-0', failed('uid-of-set'))).toMatchObject({
      value: { reason: 'NotCreated', isRefused: true, message: expect.stringContaining('exceeded quota') },
    })
    expect(waitingOf(now, 'kafka-0', failed('another'))).toMatchObject({
      value: { message: expect.not.stringContaining('exceeded quota') },
    })
  })

  it('reports a pod that is being deleted as Terminating, even while it still runs', () => {
    const subject = kafka(2)
    const now = makeSnapshot({
      pods: [
        {
          ...subject,
          metadata: { ...subject.metadata, deletionTimestamp: STARTED_AT, deletionGracePeriodSeconds: 120 },
        },
      ],
    })
    expect(waitingOf(now, 'kafka-2')).toMatchObject({ value: { reason: 'Terminating' } })
  })
})

describe('a pod on a lost Kubernetes node', () => {
  it('reports the pod as waiting for the unreachable Kubernetes node', () => {
    const now = makeSnapshot({ pods: [kafka(2)], nodes: known([makeKubernetesNode('node1', 'Unknown')], 'Nodes') })
    expect(waitingOf(now, 'kafka-2')).toMatchObject({
      value: { reason: 'NodeLost', message: expect.stringContaining('node1 is unreachable') },
    })
  })

  it("assumes that the pod runs if kdr may not read Kubernetes nodes, and reports the node's health as unknown", () => {
    const now = makeSnapshot({ pods: [kafka(2)], nodes: unknown('not permitted', 'Nodes') })
    expect(waitingOf(now, 'kafka-2')).toMatchObject({ value: null })
    expect(findKubeNodeProblem(known('node1', 'spec'), now.nodes)).toEqual(unknown('not permitted', 'Nodes'))
  })
})

describe('describing a problem with a Kubernetes node', () => {
  it('names the tool that cordoned the node', () => {
    const cordoned = {
      ...makeKubernetesNode('node2'),
      metadata: {
        name: 'node2',
        managedFields: [{ manager: 'kubectl', fieldsV1: { 'f:spec': { 'f:unschedulable': {} } } }],
      },
      spec: { unschedulable: true, taints: [{ key: 'node.kubernetes.io/unschedulable', effect: 'NoSchedule' }] },
    }
    expect(findKubeNodeProblem(known('node2', 'spec'), known([cordoned], 'Nodes'))).toMatchObject({
      value: 'cordoned by kubectl',
    })
  })
})

// How a pod's status becomes a node's state, waiting reason, last exit and uid.
import { describe, expect, it } from 'vitest'
import { openKubeClient } from '../../../../../src/adapters/kubernetes/client.ts'
import { describeNotReady } from '../../../../../src/adapters/kubernetes/read/placement.ts'
import {
  findPodStartFailure,
  getPodIncarnation,
  getPodLastExit,
  getPodStartTime,
  getPodState,
  getPodWaitReason,
} from '../../../../../src/adapters/kubernetes/read/pods.ts'
import { startFakeApiServer } from '../../../../helpers/api-server.ts'
import { makePod, STARTED_AT } from '../../../../helpers/kubernetes-objects.ts'

const waiting = (reason: string, message?: string) => ({
  state: { waiting: { reason, ...(message === undefined ? {} : { message }) } },
})
const ended = (exitCode: number, reason: string, signal?: number) => ({
  exitCode,
  reason,
  containerID: 'containerd://dead',
  ...(signal === undefined ? {} : { signal }),
})

describe('the state of a pod', () => {
  it.each([
    ['running', makePod(), 'running'],
    ['running but not ready', makePod({ ready: false }), 'running'],
    ['being created', makePod({ phase: 'Pending', status: waiting('ContainerCreating') }), 'pending'],
    ['without its image', makePod({ phase: 'Pending', status: waiting('ImagePullBackOff') }), 'pending'],
    ['not placed', makePod({ phase: 'Pending', node: '', status: { state: {} } }), 'pending'],
    [
      'crash-looping',
      makePod({ status: { ...waiting('CrashLoopBackOff'), lastState: { terminated: ended(1, 'Error') } } }),
      'stopped',
    ],
    ['just ended', makePod({ status: { state: { terminated: ended(137, 'OOMKilled') } } }), 'stopped'],
    ['evicted', makePod({ phase: 'Failed', status: { state: {} } }), 'stopped'],
  ])('%s', (_, subject, state) => {
    expect(getPodState(subject, null)).toMatchObject({ known: true, value: state })
  })

  it('is unknown if the kubelet is silent, whatever its last report was', () => {
    expect(getPodState(makePod(), 'unreachable since then')).toMatchObject({
      known: false,
      why: expect.stringContaining('node1 is unreachable'),
    })
    expect(getPodState(makePod({ status: { state: { terminated: ended(1, 'Error') } } }), 'unreachable')).toMatchObject(
      { known: false },
    )
  })

  it('of an unscheduled pod does not depend on Kubernetes nodes', () => {
    expect(getPodState(makePod({ phase: 'Pending', node: '', status: { state: {} } }), null)).toMatchObject({
      value: 'pending',
    })
  })
})

describe('invalid times', () => {
  const never = new Date('soon')

  it('make the start time of a running pod unknown', () => {
    expect(getPodStartTime(makePod())).toMatchObject({ known: true, value: STARTED_AT.getTime() })
    expect(getPodStartTime(makePod({ status: { state: { running: { startedAt: never } } } }))).toMatchObject({
      known: false,
    })
    expect(getPodStartTime(makePod({ status: waiting('CrashLoopBackOff') }))).toMatchObject({
      known: true,
      value: null,
    })
  })

  it('do not appear in the messages about a terminating pod and a silent Kubernetes node', () => {
    const going = makePod({ phase: 'Pending', status: waiting('ContainerCreating') })
    expect(
      getPodWaitReason({ ...going, metadata: { ...going.metadata, deletionTimestamp: never } })?.message,
    ).toContain('is being deleted (grace 0 s)')
    const silent = { status: { conditions: [{ type: 'Ready', status: 'Unknown', lastTransitionTime: never }] } }
    expect(describeNotReady(silent)).toBe('unreachable')
  })
})

describe('the uid of a pod', () => {
  it('has its UID and the id of its running container', () => {
    expect(getPodIncarnation(makePod())).toBe('uid-of-kafka-2/0123456789ab')
  })

  it('is null while its container is not running', () => {
    expect(
      getPodIncarnation(makePod({ status: { ...waiting('CrashLoopBackOff'), containerID: 'containerd://dead' } })),
    ).toBeNull()
  })

  it('uses the main container, not the proxy of a service mesh', () => {
    const subject = makePod()
    const status = subject.status?.containerStatuses ?? []
    const side = {
      name: 'istio-proxy',
      image: '',
      imageID: '',
      ready: true,
      restartCount: 0,
      state: { running: {} },
      containerID: 'containerd://fff',
    }
    const meshed = {
      ...subject,
      spec: { containers: [{ name: 'istio-proxy' }, { name: 'kafka' }] },
      status: { ...subject.status, containerStatuses: [side, ...status] },
    }
    expect(getPodIncarnation(meshed)).toBe('uid-of-kafka-2/0123456789ab')
  })
})

describe('the last exit', () => {
  it.each([
    ['after a kill', ended(137, 'Error'), { code: 137, signal: 'SIGKILL', oomKilled: false }],
    ['after a stop', ended(143, 'Error'), { code: 143, signal: 'SIGTERM', oomKilled: false }],
    ['without memory', ended(137, 'OOMKilled'), { code: 137, signal: 'SIGKILL', oomKilled: true }],
    ['with an error', ended(1, 'Error'), { code: 1, signal: null, oomKilled: false }],
    ['with the signal in the status', ended(0, 'Error', 9), { code: 0, signal: 'SIGKILL', oomKilled: false }],
  ])('%s', (_, terminated, exit) => {
    expect(getPodLastExit(makePod({ status: { state: { terminated } } }))).toMatchObject({ value: exit })
    expect(
      getPodLastExit(makePod({ status: { ...waiting('CrashLoopBackOff'), lastState: { terminated } } })),
    ).toMatchObject({ value: exit })
  })

  it('is null before the first restart, and unknown if the status no longer has it', () => {
    expect(getPodLastExit(makePod())).toMatchObject({ known: true, value: null })
    expect(getPodLastExit(makePod({ status: { restartCount: 3, state: { running: {} } } }))).toMatchObject({
      known: false,
    })
  })
})

describe('what a pod waits for', () => {
  it('is nothing while it is running', () => {
    expect(getPodWaitReason(makePod())).toBeNull()
  })

  it("is the kubelet's reason, with its last exit", () => {
    const status = {
      ...waiting('CrashLoopBackOff', 'back-off 40s restarting failed container'),
      lastState: { terminated: ended(1, 'Error') },
    }
    expect(getPodWaitReason(makePod({ status }))).toEqual({
      reason: 'CrashLoopBackOff',
      message: 'back-off 40s restarting failed container; its last run ended with exit 1 (Error)',
    })
  })

  it('is the reason of its init container', () => {
    const subject = makePod({ phase: 'Pending', status: waiting('PodInitializing') })
    const init = {
      name: 'set-id',
      image: '',
      imageID: '',
      ready: false,
      restartCount: 2,
      ...waiting('CrashLoopBackOff', 'back-off'),
      lastState: { terminated: ended(2, 'Error') },
    }
    const stuck = { ...subject, status: { ...subject.status, initContainerStatuses: [init] } }
    expect(getPodWaitReason(stuck)).toMatchObject({
      reason: 'CrashLoopBackOff',
      message: expect.stringContaining('init container set-id: back-off'),
    })
  })

  it('is its end, if it is being deleted', () => {
    const subject = makePod()
    const leaving = {
      ...subject,
      metadata: { ...subject.metadata, deletionTimestamp: STARTED_AT, deletionGracePeriodSeconds: 120 },
    }
    expect(getPodWaitReason(leaving)).toEqual({
      reason: 'Terminating',
      message: 'the pod is being deleted, and has until 2026-01-15T03:00:00.000Z (grace 120 s)',
    })
    expect(getPodState(leaving, null)).toMatchObject({ value: 'running' })
  })
})

it('shows the log of the main container of a pod that keeps exiting', async () => {
  const server = await startFakeApiServer({})
  try {
    const client = openKubeClient({ kubeconfig: server.kubeconfig, context: null, env: {}, namespace: 'kafka' })
    const pod = makePod({ status: { ...waiting('CrashLoopBackOff'), restartCount: 5 } })
    expect((await findPodStartFailure(client, pod, AbortSignal.timeout(20_000)))?.message).toContain('log of kafka')
  } finally {
    await server.close()
  }
})

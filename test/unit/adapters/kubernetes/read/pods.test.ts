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
    ['reports a running pod as running', makePod(), 'running'],
    ['reports a pod that is running but not ready as running', makePod({ ready: false }), 'running'],
    [
      'reports a pod whose container is being created as pending',
      makePod({ phase: 'Pending', status: waiting('ContainerCreating') }),
      'pending',
    ],
    [
      'reports a pod whose image cannot be pulled as pending',
      makePod({ phase: 'Pending', status: waiting('ImagePullBackOff') }),
      'pending',
    ],
    [
      'reports an unscheduled pod as pending',
      makePod({ phase: 'Pending', node: '', status: { state: {} } }),
      'pending',
    ],
    [
      'reports a crash-looping pod as stopped',
      makePod({ status: { ...waiting('CrashLoopBackOff'), lastState: { terminated: ended(1, 'Error') } } }),
      'stopped',
    ],
    [
      'reports a pod whose container has just exited as stopped',
      makePod({ status: { state: { terminated: ended(137, 'OOMKilled') } } }),
      'stopped',
    ],
    ['reports an evicted pod as stopped', makePod({ phase: 'Failed', status: { state: {} } }), 'stopped'],
  ])('%s', (_, subject, state) => {
    expect(getPodState(subject, null)).toMatchObject({ known: true, value: state })
  })

  it('reports an unknown state if the Kubernetes node is unreachable, whatever its last report was', () => {
    expect(getPodState(makePod(), 'unreachable since then')).toMatchObject({
      known: false,
      why: expect.stringContaining('node1 is unreachable'),
    })
    expect(getPodState(makePod({ status: { state: { terminated: ended(1, 'Error') } } }), 'unreachable')).toMatchObject(
      { known: false },
    )
  })

  it('reports an unscheduled pod as pending without needing a Kubernetes node', () => {
    expect(getPodState(makePod({ phase: 'Pending', node: '', status: { state: {} } }), null)).toMatchObject({
      value: 'pending',
    })
  })
})

describe('invalid timestamps in Kubernetes objects', () => {
  const never = new Date('soon')

  it('reports the start time of a running pod as unknown if its timestamp is invalid', () => {
    expect(getPodStartTime(makePod())).toMatchObject({ known: true, value: STARTED_AT.getTime() })
    expect(getPodStartTime(makePod({ status: { state: { running: { startedAt: never } } } }))).toMatchObject({
      known: false,
    })
    expect(getPodStartTime(makePod({ status: waiting('CrashLoopBackOff') }))).toMatchObject({
      known: true,
      value: null,
    })
  })

  it('omits an invalid timestamp from messages about a terminating pod or an unreachable Kubernetes node', () => {
    const going = makePod({ phase: 'Pending', status: waiting('ContainerCreating') })
    expect(
      getPodWaitReason({ ...going, metadata: { ...going.metadata, deletionTimestamp: never } })?.message,
    ).toContain('is being deleted (grace 0 s)')
    const silent = { status: { conditions: [{ type: 'Ready', status: 'Unknown', lastTransitionTime: never }] } }
    expect(describeNotReady(silent)).toBe('unreachable')
  })
})

describe("identifying one run of a pod's container", () => {
  it("combines the pod's UID with the id of its running container", () => {
    expect(getPodIncarnation(makePod())).toBe('uid-of-kafka-2/0123456789ab')
  })

  it('returns null while the container is not running', () => {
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

describe("reading how a pod's container last exited", () => {
  it.each([
    ['reads exit code 137 as SIGKILL', ended(137, 'Error'), { code: 137, signal: 'SIGKILL', oomKilled: false }],
    ['reads exit code 143 as SIGTERM', ended(143, 'Error'), { code: 143, signal: 'SIGTERM', oomKilled: false }],
    ['recognizes an out-of-memory kill', ended(137, 'OOMKilled'), { code: 137, signal: 'SIGKILL', oomKilled: true }],
    ['reads exit code 1 as an error without a signal', ended(1, 'Error'), { code: 1, signal: null, oomKilled: false }],
    [
      'uses the signal that the container status names',
      ended(0, 'Error', 9),
      { code: 0, signal: 'SIGKILL', oomKilled: false },
    ],
  ])('%s', (_, terminated, exit) => {
    expect(getPodLastExit(makePod({ status: { state: { terminated } } }))).toMatchObject({ value: exit })
    expect(
      getPodLastExit(makePod({ status: { ...waiting('CrashLoopBackOff'), lastState: { terminated } } })),
    ).toMatchObject({ value: exit })
  })

  it('returns null before the first restart, and unknown if the status no longer has the last exit', () => {
    expect(getPodLastExit(makePod())).toMatchObject({ known: true, value: null })
    expect(getPodLastExit(makePod({ status: { restartCount: 3, state: { running: {} } } }))).toMatchObject({
      known: false,
    })
  })
})

describe('explaining why a pod is waiting', () => {
  it('gives no reason for a running pod', () => {
    expect(getPodWaitReason(makePod())).toBeNull()
  })

  it("gives the kubelet's reason together with the container's last exit", () => {
    const status = {
      ...waiting('CrashLoopBackOff', 'back-off 40s restarting failed container'),
      lastState: { terminated: ended(1, 'Error') },
    }
    expect(getPodWaitReason(makePod({ status }))).toEqual({
      reason: 'CrashLoopBackOff',
      message: 'back-off 40s restarting failed container; its last run ended with exit 1 (Error)',
    })
  })

  it('gives the reason of a failing init container', () => {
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

  it.each([
    ['before its first run', waiting('PodInitializing'), 'init container proxy: no image'],
    [
      'after a run',
      { ...waiting('CrashLoopBackOff', 'back-off'), lastState: { terminated: ended(1, 'Error') } },
      'exit 1',
    ],
  ])('gives the reason of the main container %s, beside a native sidecar that cannot start', (_, status, reason) => {
    const subject = makePod({ status })
    const sidecar = { name: 'proxy', image: '', imageID: '', ready: false, restartCount: 2 }
    const initContainerStatuses = [{ ...sidecar, ...waiting('ImagePullBackOff', 'no image') }]
    const pod = { ...subject, status: { ...subject.status, initContainerStatuses } }
    expect(getPodWaitReason(pod)?.message).toContain(reason)
  })

  it('reports a pod that is being deleted as Terminating, with its deadline', () => {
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

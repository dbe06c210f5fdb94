// Which pods kdr may delete so that their workload recreates them, when a node counts as started, and which errors a
// wait tolerates.
import { ApiException, type V1ContainerStatus } from '@kubernetes/client-node'
import { describe, expect, it } from 'vitest'
import { checkPodReplaceable, getPodStartProgress } from '../../../../src/adapters/kubernetes/pod-writes.ts'
import { isTransientKubeError } from '../../../../src/adapters/kubernetes/retry.ts'
import { KdrError } from '../../../../src/errors.ts'
import { makePod } from '../../../helpers/kubernetes-objects.ts'

const ofKind = (kind: string) => {
  const subject = makePod()
  return {
    ...subject,
    metadata: {
      ...subject.metadata,
      ownerReferences: [{ apiVersion: 'apps/v1', kind, name: 'kafka-7f9', uid: 'x', controller: true }],
    },
  }
}

describe('deleting a pod so that its workload recreates it', () => {
  it('is refused if the new pod would start beside the old one, on the same disk', () => {
    for (const role of ['broker', 'controller', 'zookeeper'] as const) {
      expect(checkPodReplaceable(ofKind('ReplicaSet'), [role])).toMatchObject({
        code: 'replica-set',
        exit: 'refused',
        hint: 'scale the Deployment to 0, wait until the pod is gone, scale it to 1',
      })
    }
    expect(checkPodReplaceable(ofKind('ReplicaSet'), ['schema-registry'])).toBeNull()
    expect(checkPodReplaceable(ofKind('StatefulSet'), ['broker'])).toBeNull()
  })

  it('is refused if no workload would recreate it', () => {
    const subject = makePod()
    expect(
      checkPodReplaceable({ ...subject, metadata: { ...subject.metadata, ownerReferences: [] } }, ['broker']),
    ).toMatchObject({ code: 'no-controller' })
  })
})

describe('a node that kdr has started', () => {
  const ended = (id: string) => ({ exitCode: 1, containerID: `containerd://${id}` })
  const backOff = (id: string) =>
    makePod({
      status: {
        state: { waiting: { reason: 'CrashLoopBackOff' } },
        lastState: { terminated: ended(id) },
        containerID: `containerd://${id}`,
      },
    })
  const of = (status: Partial<V1ContainerStatus>) => makePod({ status })
  const renamed = (subject: ReturnType<typeof makePod>) => ({
    ...subject,
    metadata: { ...subject.metadata, uid: 'another' },
  })

  it.each([
    ['not if this container had exited before', backOff('one'), backOff('one'), false],
    ['if a new container started and exited', backOff('two'), backOff('one'), true],
    ['if another pod has run a container', renamed(backOff('one')), backOff('one'), true],
    ['if its container is running', makePod(), backOff('one'), true],
    ['if any container has run and there was no pod before', of({ state: { terminated: ended('one') } }), null, true],
    ['not before its container is created', of({ state: { waiting: { reason: 'ContainerCreating' } } }), null, false],
  ])('counts as started: %s', (_, now, before, started) => {
    expect(getPodStartProgress(now, before).started).toBe(started)
  })

  it('does not count as started while its pod is being deleted', () => {
    const subject = makePod()
    expect(
      getPodStartProgress({ ...subject, metadata: { ...subject.metadata, deletionTimestamp: new Date() } }, null),
    ).toMatchObject({ started: false })
  })
})

describe('an error during a wait', () => {
  const answered = (code: number) =>
    new KdrError('no', { code: 'kubernetes-error', cause: new ApiException(code, 'no', '', {}) })

  it.each([
    ['no answer', new KdrError('no', { code: 'kubernetes-unreachable' }), true],
    ['too many requests', new KdrError('no', { code: 'too-many-requests' }), true],
    ['a request that took too long', new DOMException('no', 'TimeoutError'), true],
    ['503', answered(503), true],
    ['400', answered(400), false],
    ['forbidden', new KdrError('no', { code: 'forbidden', cause: new ApiException(403, 'no', '', {}) }), false],
    ['a defect', new TypeError('no'), false],
  ])('%s', (_, error, passes) => {
    expect(isTransientKubeError(error)).toBe(passes)
  })
})

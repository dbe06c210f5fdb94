// The contract of a platform whose brokers belong to a StatefulSet: report what is unknown about scaled-down nodes,
// inspect their disks on request, and start the requested node without a stale one beside it.
import { beforeAll, describe, expect, it } from 'vitest'
import type { ClusterNode, NodeWorkload } from '../../src/model/node.ts'
import type { Clock } from '../../src/ports/clock.ts'
import type { PlatformReader, PlatformWriter, WorkloadWriter } from '../../src/ports/platform.ts'
import { poll } from '../../src/ports/retry.ts'
import type { Millis } from '../../src/units.ts'
import { captureErrorCode, requireKnown } from './subject.ts'

/** Three running nodes, ids 1 to 3, of an OrderedReady StatefulSet. */
export interface StatefulSetSubject {
  readonly platform: PlatformReader
  readonly write: PlatformWriter
  readonly names: readonly [string, string, string]
  newDeadline(length?: Millis): AbortSignal
  readonly clock: Clock
}

const WITHOUT_REPLICAS = { replicas: false }

export const describeStatefulSetContract = (name: string, setUp: () => Promise<StatefulSetSubject>): void => {
  describe(`${name}: nodes of a StatefulSet`, () => {
    let subject: StatefulSetSubject
    let workloads: WorkloadWriter
    beforeAll(async () => {
      subject = await setUp()
      if (subject.write.workloads === null) throw new Error('this platform has no sets')
      workloads = subject.write.workloads
    })

    const listNodes = async (): Promise<readonly ClusterNode[]> => {
      const nodes = await subject.platform.members(subject.newDeadline())
      return subject.names.map((each) => nodes.find((node) => node.name === each)).filter((node) => node !== undefined)
    }
    const readNode = async (at: 0 | 1 | 2): Promise<ClusterNode> => {
      const found = (await listNodes()).find((node) => node.name === subject.names[at])
      if (found === undefined) throw new Error(`${subject.names[at]} is not listed`)
      return found
    }
    const readStatefulSet = async (): Promise<NodeWorkload> => {
      const workload = requireKnown((await readNode(0)).workload)
      if (workload === null) throw new Error('no set makes it')
      return workload
    }
    const states = async () => (await listNodes()).map(({ state }) => requireKnown(state))
    const waitForValues = async (expected: readonly string[], read: () => Promise<readonly string[]> = states) => {
      const until = (values: readonly string[]) => values.join() === expected.join()
      expect(await poll(subject.clock, () => read(), { until, every: 500, attempts: 241 })).toEqual(expected)
    }
    const disks = async () =>
      (await listNodes()).map(({ id, volumes }) => [
        id.known ? id.value : null,
        volumes.map(({ state }) => (state.known ? state.value : '')).join(),
      ])

    it('reports the disks of nodes without a pod as unknown', async () => {
      await workloads.scale(await readStatefulSet(), 0, subject.newDeadline())
      await waitForValues(['stopped', 'stopped', 'stopped'])
      // A container ends a moment before its pod is gone.
      await waitForValues(Array(3).fill('ScaledDown'), async () =>
        (await listNodes()).map(({ waiting }) => requireKnown(waiting)?.reason ?? ''),
      )
      const nodes = await listNodes()
      expect(nodes.map(({ waiting, restartPolicy }) => [requireKnown(waiting)?.reason, restartPolicy])).toEqual(
        Array(3).fill(['ScaledDown', 'never']),
      )
      expect(
        nodes.flatMap(({ volumes }) => volumes.map(({ state, backing }) => [state.known, backing?.phase])),
      ).toEqual(Array(3).fill([false, 'Bound']))
      expect(await readStatefulSet()).toMatchObject({ kind: 'StatefulSet', replicas: 0, first: 0, ordered: true })
    })

    it('inspects the disk of a node that has no pod, but refuses an unknown node or one that has changed since kdr read it', async () => {
      expect(
        await captureErrorCode(
          subject.write.inspect({ name: subject.names[2], uid: 'another' }, WITHOUT_REPLICAS, subject.newDeadline()),
        ),
      ).toBe('member-changed')
      expect(
        await captureErrorCode(
          subject.write.inspect({ name: 'nobody', uid: null }, WITHOUT_REPLICAS, subject.newDeadline()),
        ),
      ).toBe('no-such-member')
      expect(await captureErrorCode(subject.platform.replicas(subject.names[2], subject.newDeadline()))).toBe(
        'data-unreachable',
      )
      await subject.write.inspect({ name: subject.names[2], uid: null }, WITHOUT_REPLICAS, subject.newDeadline(120_000))
      expect(await captureErrorCode(subject.platform.replicas(subject.names[2], subject.newDeadline()))).toBe(
        'data-unreachable',
      )
      expect((await disks())[2]).toEqual([3, 'intact'])
      expect((await disks())[1]).toEqual([null, ''])
    })

    it('starts the requested node, and no other', async () => {
      await subject.write.start({ name: subject.names[2], uid: null }, subject.newDeadline(120_000))
      await waitForValues(['stopped', 'stopped', 'running'])
      expect(await readStatefulSet()).toMatchObject({ first: 2, replicas: 1 })
      expect(
        await captureErrorCode(
          subject.write.inspect({ name: subject.names[2], uid: null }, WITHOUT_REPLICAS, subject.newDeadline()),
        ),
      ).toBe('member-changed')
    })

    it('recreates the StatefulSet without restarting its pods, and saves its manifest first', async () => {
      const { uid } = await readNode(2)
      const savedManifests: string[] = []
      const stale = await readStatefulSet()
      await workloads.recreate(
        stale,
        { podManagementPolicy: 'Parallel', replicas: 1 },
        (manifest) => savedManifests.push(manifest),
        subject.newDeadline(120_000),
      )
      expect(
        await captureErrorCode(
          workloads.recreate(stale, { podManagementPolicy: 'Parallel', replicas: 1 }, () => {}, subject.newDeadline()),
        ),
      ).toBe('workload-changed')
      expect(await readStatefulSet()).toMatchObject({ first: 2, replicas: 1, ordered: false })
      expect(requireKnown((await readNode(2)).uid)).toBe(requireKnown(uid))
      expect(savedManifests).toHaveLength(1)
      expect(savedManifests[0]).toContain('StatefulSet')
    })

    it('starts the pod with the lowest ordinal together with every pod between it and the running pods', async () => {
      await subject.write.start({ name: subject.names[0], uid: null }, subject.newDeadline(120_000))
      await waitForValues(['running', 'running', 'running'])
      expect(await readStatefulSet()).toMatchObject({ first: 0, replicas: 3 })
    })
  })
}

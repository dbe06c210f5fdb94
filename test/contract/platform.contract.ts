// The contract of every platform: report correctly what runs, act only on the incarnation of a node that was surveyed,
// and keep the log of the previous process apart from the current one.
import { beforeAll, describe, expect, it } from 'vitest'
import type { ClusterNode } from '../../src/model/node.ts'
import { formatPartition } from '../../src/model/partitions.ts'
import type { NodeLogRange } from '../../src/ports/platform.ts'
import { minutes } from '../../src/units.ts'
import {
  BROKER_IDS,
  type ClusterSubject,
  captureErrorCode,
  eventually,
  healCluster,
  newDeadline,
  readBrokerNode,
  readMetadata,
  requireKnown,
  startBrokerNode,
  stopClusterNode,
  waitForHealthy,
  waitForUnregistered,
} from './subject.ts'

/**
 * `crashes`: the platform restarts a node that exited by itself, but none that was stopped or killed on purpose.
 * `always`: it restarts every node that ended, so none stays stopped and none has to be started.
 */
export const describePlatformContract = (
  name: string,
  setUp: () => Promise<ClusterSubject>,
  restartPolicy: ClusterNode['restartPolicy'] = 'never',
): void => {
  describe(`${name}: platform`, () => {
    let subject: ClusterSubject
    beforeAll(async () => {
      subject = await setUp()
      await healCluster(subject)
      // On a busy machine, the first read of a pod's disk can time out, and kdr then waits before it asks again.
      await eventually(subject, 'the disks of every broker are read', async () => {
        const nodes = await subject.ports.platform.members(newDeadline(subject))
        const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
        return brokers.every(({ id, volumes }) => id.known && volumes[0]?.state.known)
      })
    })
    testPlatformReads(() => subject)
    testPreconditions(() => subject)
    if (restartPolicy === 'always') testAutoRestartLifeCycle(() => subject)
    else testLifeCycle(() => subject, restartPolicy)
  })
}

const testPlatformReads = (get: () => ClusterSubject): void => {
  it('returns the same cluster identity every time', async () => {
    const { platform } = get().ports
    const identity = await platform.identity(newDeadline(get()))
    expect(identity).toEqual(await platform.identity(newDeadline(get())))
    expect(identity.platform).toBe(platform.kind)
    expect(identity.cluster).not.toBe('')
  })

  it('lists every node with its id, role, process uid and address', async () => {
    const nodes = await get().ports.platform.members(newDeadline(get()))
    const brokers = nodes.filter((node) => node.roles.includes('broker'))
    expect(brokers.map((node) => requireKnown(node.id)).sort()).toEqual([...BROKER_IDS])
    expect(new Set(nodes.map((node) => node.name)).size).toBe(nodes.length)
    for (const node of nodes) {
      expect(requireKnown(node.state)).toBe('running')
      expect(requireKnown(node.uid)).not.toBeNull()
      expect(requireKnown(node.startedAt)).toBeLessThanOrEqual(get().ports.clock.now())
    }
    expect(brokers.flatMap((node) => node.addresses)).toEqual(expect.arrayContaining([...get().endpoints]))
  })

  it("reports each broker's volume as intact, with its cluster id and free space", async () => {
    const { clusterId } = await readMetadata(get())
    for (const id of BROKER_IDS) {
      const [volume] = (await readBrokerNode(get(), id)).volumes
      expect(volume && requireKnown(volume.state)).toBe('intact')
      expect(volume && requireKnown(volume.clusterId)).toBe(clusterId)
      expect(volume && requireKnown(volume.usableBytes)).toBeGreaterThan(0)
    }
  })

  it('reports the grace period and the memory limit of each broker', async () => {
    const { platform } = get().ports
    const precautions = (await platform.precautions?.(newDeadline(get()))) ?? []
    const { name } = await readBrokerNode(get(), 1)
    const own = precautions.filter(({ member: node }) => node === name)
    expect(own).toHaveLength(platform.precautions === undefined ? 0 : 1)
    for (const { grace, heap, memory } of own) {
      expect(requireKnown(grace)).toBeGreaterThan(0)
      expect(requireKnown(heap)).toBeGreaterThan(0)
      expect(memory.known).toBe(true)
    }
  })

  it("reads each partition's topic id and log end offset from a broker's disk", async () => {
    const { platform } = get().ports
    const { name } = await readBrokerNode(get(), 1)
    // For some seconds, the checkpoint still names a topic that another test has deleted.
    const found = (await platform.replicas(name, newDeadline(get()))).filter(({ missing }) => missing !== true)
    const { partitions } = await readMetadata(get())
    const own = [...partitions.rows()].filter(({ replicas }) => replicas.includes(1))
    expect(found.map(formatPartition).sort()).toEqual(own.map(formatPartition).sort())
    for (const { topic, topicId, end, highWatermark } of found) {
      expect(topicId).toBe(partitions.topics.find((each) => each.name === topic)?.id)
      expect(end).toBeGreaterThanOrEqual(highWatermark ?? 0)
    }
    expect(await captureErrorCode(platform.replicas('nobody', newDeadline(get())))).toBe('no-such-member')
  })

  it("reads the last lines of a node's log, oldest first", async () => {
    const { platform } = get().ports
    const { name } = await readBrokerNode(get(), 1)
    // A long-running broker has logged many lines since its start.
    const lines = await platform.logs(name, { tail: 100_000, previous: false }, newDeadline(get()))
    expect(lines.some((line) => /started \(kafka\.server\.Kafka(Raft)?Server\)/.test(line))).toBe(true)
    const few = await platform.logs(name, { tail: 2, previous: false }, newDeadline(get()))
    expect(few).toHaveLength(2)
    expect(lines.join('\n')).toContain(few[0])
  })

  it('refuses a node that does not exist', async () => {
    expect(
      await captureErrorCode(get().ports.platform.logs('nobody', { tail: 1, previous: false }, newDeadline(get()))),
    ).toBe('no-such-member')
    expect(await captureErrorCode(get().write.platform.start({ name: 'nobody', uid: null }, newDeadline(get())))).toBe(
      'no-such-member',
    )
  })

  it('fails an aborted call with the abort reason', async () => {
    const reason = new Error('enough')
    await expect(
      get()
        .ports.platform.members(AbortSignal.abort(reason))
        .then(
          () => 'answered',
          (error) => error,
        ),
    ).resolves.toBe(reason)
  })
}

const testPreconditions = (get: () => ClusterSubject): void => {
  it('refuses to act on a node that has restarted since kdr last saw it', async () => {
    const node = await readBrokerNode(get(), 1)
    const { platform } = get().write
    const grace = { grace: minutes(1) }
    expect(
      await captureErrorCode(
        platform.stop({ name: node.name, uid: `${requireKnown(node.uid)}0` }, grace, newDeadline(get())),
      ),
    ).toBe('member-changed')
    expect(await captureErrorCode(platform.stop({ name: node.name, uid: null }, grace, newDeadline(get())))).toBe(
      'member-changed',
    )
    expect(await captureErrorCode(platform.start({ name: node.name, uid: null }, newDeadline(get())))).toBe(
      'member-changed',
    )
    expect(
      await captureErrorCode(platform.installZooKeeperData({ name: node.name, uid: null }, [], newDeadline(get()))),
    ).toBe('member-changed')
    const after = await readBrokerNode(get(), 1)
    expect([after.uid, after.state]).toEqual([node.uid, node.state])
  })
}

const testAutoRestartLifeCycle = (get: () => ClusterSubject): void => {
  const waitForRestart = (before: ClusterNode): Promise<ClusterNode> =>
    eventually(get(), `${before.name} runs anew`, async () => {
      const nodes = await get().ports.platform.members(newDeadline(get()))
      const now = nodes.find(({ name }) => name === before.name)
      const restarted =
        now?.state.known === true &&
        now.state.value === 'running' &&
        now.uid.known &&
        now.uid.value !== requireKnown(before.uid)
      return restarted && now.id.known && now
    })

  it('stops a broker gracefully, after which the platform restarts it as a new process', async () => {
    const before = await readBrokerNode(get(), 3)
    expect(before.restartPolicy).toBe('always')
    await stopClusterNode(get(), before)
    const after = await waitForRestart(before)
    expect(Number(requireKnown(after.startedAt))).toBeGreaterThan(Number(requireKnown(before.startedAt)))
    expect([requireKnown(after.id), after.volumes[0] && requireKnown(after.volumes[0].state)]).toEqual([3, 'intact'])
    const { platform } = get().write
    expect(
      await captureErrorCode(
        platform.stop({ name: before.name, uid: requireKnown(before.uid) }, { grace: minutes(1) }, newDeadline(get())),
      ),
    ).toBe('member-changed')
    await waitForHealthy(get())
  })

  it('restarts a killed broker automatically, on the same disk', async () => {
    const before = await readBrokerNode(get(), 2)
    expect(await get().faults.inject('kill-broker', { broker: 2 }, newDeadline(get()))).toEqual([before.name])
    const after = await waitForRestart(before)
    expect([requireKnown(after.id), after.volumes[0] && requireKnown(after.volumes[0].state)]).toEqual([2, 'intact'])
    await waitForHealthy(get())

    // A caller that saw the node stopped does not get the log of the new start.
    const readLog = (range: Omit<NodeLogRange, 'tail'>) =>
      get().ports.platform.logs(before.name, { tail: 50, ...range }, newDeadline(get()))
    const ended = await readLog({ previous: false, wasStopped: true })
    expect(ended).toEqual(await readLog({ previous: true }))
    expect(ended).not.toEqual(await readLog({ previous: false }))
  })
}

const testLifeCycle = (get: () => ClusterSubject, restartPolicy: 'never' | 'crashes'): void => {
  it('stops a broker gracefully, and starts it again as a new process', async () => {
    const before = await readBrokerNode(get(), 3)
    await stopClusterNode(get(), before)
    const stopped = await readBrokerNode(get(), 3)
    expect([requireKnown(stopped.state), requireKnown(stopped.uid), requireKnown(stopped.startedAt)]).toEqual([
      'stopped',
      null,
      null,
    ])
    expect(requireKnown(stopped.lastExit)).toMatchObject({ code: 143, oomKilled: false })

    const { platform } = get().write
    await platform.stop({ name: stopped.name, uid: null }, { grace: minutes(1) }, newDeadline(get()))
    expect(
      await captureErrorCode(platform.start({ name: stopped.name, uid: requireKnown(before.uid) }, newDeadline(get()))),
    ).toBe('member-changed')

    // Controlled shutdown ended the session: nothing has to expire first.
    await startBrokerNode(get(), 3)
    const started = await readBrokerNode(get(), 3)
    expect(requireKnown(started.state)).toBe('running')
    expect(requireKnown(started.uid)).not.toBe(requireKnown(before.uid))
    expect(Number(requireKnown(started.startedAt))).toBeGreaterThan(Number(requireKnown(before.startedAt)))
    expect(
      await captureErrorCode(
        platform.stop({ name: before.name, uid: requireKnown(before.uid) }, { grace: minutes(1) }, newDeadline(get())),
      ),
    ).toBe('member-changed')
    await waitForHealthy(get())
  })

  it('keeps the log of the previous process', async () => {
    const { platform } = get().ports
    const { name } = await readBrokerNode(get(), 3)
    const previous = await platform.logs(name, { tail: 2000, previous: true }, newDeadline(get()))
    expect(previous.some((line) => /controlled shutdown/i.test(line))).toBe(true)
    const current = await platform.logs(name, { tail: 2000, previous: false }, newDeadline(get()))
    expect(current.some((line) => /controlled shutdown/i.test(line))).toBe(false)
    expect(current.length).toBeGreaterThan(0)
  })

  it('reports a killed node as stopped, and still returns the log of its last run', async () => {
    const before = await readBrokerNode(get(), 2)
    const { platform } = get().ports
    expect(await get().faults.inject('kill-broker', { broker: 2 }, newDeadline(get()))).toEqual([before.name])
    const killed = await readBrokerNode(get(), 2)
    expect([requireKnown(killed.state), requireKnown(killed.uid)]).toEqual(['stopped', null])
    expect(requireKnown(killed.lastExit)).toMatchObject({ code: 137, signal: 'SIGKILL' })
    const log = await platform.logs(before.name, { tail: 2000, previous: false }, newDeadline(get()))
    expect(log.some((line) => /started \(kafka\.server\.Kafka(Raft)?Server\)/.test(line))).toBe(true)

    await waitForUnregistered(get(), 2)
    await startBrokerNode(get(), 2)
    await waitForHealthy(get())
    const previous = await platform.logs(before.name, { tail: 2000, previous: true }, newDeadline(get()))
    expect(previous.at(-1)).toBe(log.at(-1))
    // A caller that saw the node stopped gets the log of the run that had ended, although the node runs again.
    const ended = await platform.logs(
      before.name,
      { tail: 2000, previous: false, wasStopped: true },
      newDeadline(get()),
    )
    expect(ended.at(-1)).toBe(log.at(-1))
  })

  const restartAtOnce = async (): Promise<ClusterNode> => {
    await get().faults.inject('kill-broker', { broker: 3 }, newDeadline(get()))
    await startBrokerNode(get(), 3)
    return readBrokerNode(get(), 3)
  }

  it('lets a KRaft broker that restarts immediately rejoin once its old session expires', async ({ skip }) => {
    skip(get().mode !== 'kraft', 'does not apply to ZooKeeper')
    await restartAtOnce()
    await waitForHealthy(get())
  })

  it('shows that a broker exits with NodeExists if it starts before its old ZooKeeper session expires', async ({
    skip,
  }) => {
    skip(get().mode !== 'zookeeper', 'does not apply to KRaft')
    const { name } = await restartAtOnce()
    if (restartPolicy === 'crashes') {
      // On a busy machine the session may expire before the container gets as far as registering.
      await waitForHealthy(get())
      const restarts = Number(requireKnown((await readBrokerNode(get(), 3)).restarts))
      const log = await get().ports.platform.logs(name, { tail: 2000, previous: true }, newDeadline(get()))
      expect(log.some((line) => line.includes('NodeExists'))).toBe(restarts > 0)
      return
    }
    const ended = await eventually(get(), 'it exits, or its old session is over before it registers', async () => {
      const node = await readBrokerNode(get(), 3)
      const log = await get().ports.platform.logs(name, { tail: 2000, previous: false }, newDeadline(get()))
      return (
        (requireKnown(node.state) === 'stopped' ||
          log.some((line) => /started \(kafka\.server\.KafkaServer\)/.test(line))) && { member: node, log }
      )
    })
    // Either may come first on this machine. The broker exits exactly if it met its own old registration.
    const hitNodeExists = ended.log.some((line) => line.includes('NodeExists'))
    expect([requireKnown(ended.member.state), hitNodeExists]).toEqual(
      hitNodeExists ? ['stopped', true] : ['running', false],
    )
    if (hitNodeExists) expect(requireKnown(ended.member.lastExit)).toMatchObject({ code: 1, signal: null })
    await healCluster(get())
  })
}

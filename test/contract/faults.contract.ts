// The faults that every disposable cluster must support. Each must hit the nodes that it reports.
import { beforeAll, describe, expect, it } from 'vitest'
import type { Fault } from '../../src/ports/faults.ts'
import { minutes } from '../../src/units.ts'
import {
  type ClusterSubject,
  captureErrorCode,
  eventually,
  healCluster,
  newDeadline,
  readBrokerNode,
  requireKnown,
  waitForHealthy,
} from './subject.ts'

export const describeFaultsContract = (name: string, setUp: () => Promise<ClusterSubject>): void => {
  describe(`${name}: fault injection`, () => {
    let subject: ClusterSubject
    const inject = (fault: Fault, broker?: number) =>
      subject.faults.inject(fault, broker === undefined ? {} : { broker }, newDeadline(subject, 180_000))
    const readBrokerState = async (id: number) => requireKnown((await readBrokerNode(subject, id)).state)
    beforeAll(async () => {
      subject = await setUp()
      await healCluster(subject)
    })

    it('refuses a fault for a broker or role that does not exist', async () => {
      expect(await captureErrorCode(inject('kill-broker', 9))).toBe('no-such-broker')
      expect(await captureErrorCode(inject(subject.mode === 'zookeeper' ? 'stop-controllers' : 'stop-zookeeper'))).toBe(
        'no-such-role',
      )
    })

    it('freezes a broker, which can still be stopped afterwards', async () => {
      const { name: node } = await readBrokerNode(subject, 2)
      expect(await inject('hang-broker', 2)).toEqual([node])
      expect(await readBrokerState(2)).toBe('paused')
      expect(await captureErrorCode(inject('hang-broker', 2))).toBe('nothing-to-break')
      expect(await captureErrorCode(inject('stop-broker', 2))).toBe('nothing-to-break')
      await healCluster(subject)
      expect(await readBrokerState(2)).toBe('running')
    })

    it("wipes a broker's disk, after which the platform reports that broker as stopped with a blank disk", async () => {
      const { name: node } = await readBrokerNode(subject, 3)
      expect(await inject('wipe-broker', 3)).toEqual([node])
      const wiped = await readBrokerNode(subject, 3)
      expect([requireKnown(wiped.state), wiped.volumes[0] && requireKnown(wiped.volumes[0].state)]).toEqual([
        'stopped',
        'blank',
      ])
      expect(wiped.volumes[0] && requireKnown(wiped.volumes[0].clusterId)).toBeNull()
      await healCluster(subject)
      const back = await readBrokerNode(subject, 3)
      expect(back.volumes[0] && requireKnown(back.volumes[0].state)).toBe('intact')
    })

    it('stops a broker with a controlled shutdown', async () => {
      const { name: node } = await readBrokerNode(subject, 1)
      expect(await inject('stop-broker', 1)).toEqual([node])
      expect(await readBrokerState(1)).toBe('stopped')
      expect(await captureErrorCode(inject('kill-broker', 1))).toBe('nothing-to-break')
      const log = await subject.ports.platform.logs(node, { tail: 2000, previous: false }, newDeadline(subject))
      expect(log.some((line) => /controlled shutdown/i.test(line))).toBe(true)
      await healCluster(subject)
    })

    it('kills the running brokers with the highest ids if no broker is named', async () => {
      const names = [(await readBrokerNode(subject, 3)).name, (await readBrokerNode(subject, 2)).name]
      expect(await inject('kill-two')).toEqual(names)
      expect([await readBrokerState(1), await readBrokerState(2), await readBrokerState(3)]).toEqual([
        'running',
        'stopped',
        'stopped',
      ])
      expect(await captureErrorCode(inject('kill-two'))).toBe('nothing-to-break')
      await healCluster(subject)
    })

    const listQuorumNodes = async () => {
      const role = subject.mode === 'zookeeper' ? 'zookeeper' : 'controller'
      const nodes = (await subject.ports.platform.members(newDeadline(subject))).filter(({ roles }) =>
        roles.includes(role),
      )
      return nodes.sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
    }
    const getDiskStates = (nodes: Awaited<ReturnType<typeof listQuorumNodes>>) =>
      nodes.map(({ volumes }) => volumes.map(({ state }) => requireKnown(state)))

    it('reports the disks of the quorum nodes as intact, and archives the data of one node', async () => {
      const nodes = await listQuorumNodes()
      expect(getDiskStates(nodes).flat()).toEqual(getDiskStates(nodes).flat().fill('intact'))
      // The zxid of a disk never exceeds the last transaction that the servers report.
      const addresses = nodes.flatMap((node) => node.addresses.slice(0, 1))
      const responses = await subject.ports.coordination?.fourLetterWord('srvr', addresses, newDeadline(subject))
      const zxids = [...(responses?.values() ?? [])].flatMap((word) =>
        word.known ? [BigInt(/^Zxid: (0x[0-9a-f]+)/m.exec(word.value)?.[1] ?? '0')] : [],
      )
      const last = zxids.sort((a, b) => Number(a - b)).at(-1) ?? 0n
      for (const { zxid } of nodes.flatMap(({ volumes }) => volumes))
        expect(zxid === undefined || (zxid <= last && zxid >= 0n)).toBe(true)
      const copies = await subject.ports.platform.archiveDataDirs(
        nodes[0]?.name ?? '',
        newDeadline(subject, minutes(2)),
      )
      expect(copies.map(({ path }) => path)).toEqual(nodes[0]?.volumes.map(({ path }) => path))
      for (const { tar } of copies) {
        let bytes = 0
        for await (const chunk of tar) bytes += chunk.length
        expect(bytes).toBeGreaterThan(0)
      }
      expect(await captureErrorCode(subject.ports.platform.archiveDataDirs('nobody', newDeadline(subject)))).toBe(
        'no-such-member',
      )
    })

    it('kills one quorum node, and leaves the others running', async () => {
      const names = (await listQuorumNodes()).map((node) => node.name)
      const killed = await inject(subject.mode === 'zookeeper' ? 'kill-zookeeper' : 'kill-controller')
      expect(killed).toEqual([names.at(-1)])
      expect((await listQuorumNodes()).map((node) => requireKnown(node.state))).toEqual(
        names.map((name) => (name === killed[0] ? 'stopped' : 'running')),
      )
      await healCluster(subject)
    })

    it('stops every ZooKeeper server or controller, and leaves the brokers running', async () => {
      const role = subject.mode === 'zookeeper' ? 'zookeeper' : 'controller'
      const stopped = await inject(subject.mode === 'zookeeper' ? 'stop-zookeeper' : 'stop-controllers')
      const nodes = await subject.ports.platform.members(newDeadline(subject))
      const quorum = nodes.filter((node) => node.roles.includes(role))
      expect([...stopped].sort()).toEqual(quorum.map((node) => node.name).sort())
      expect(quorum.map((node) => requireKnown(node.state))).toEqual(quorum.map(() => 'stopped'))
      expect([await readBrokerState(1), await readBrokerState(2), await readBrokerState(3)]).toEqual([
        'running',
        'running',
        'running',
      ])
      // The disks of a stopped node can still be read.
      expect(getDiskStates(await listQuorumNodes()).flat()).toEqual(
        getDiskStates(await listQuorumNodes())
          .flat()
          .fill('intact'),
      )
      await healCluster(subject)
    })

    it('wipes the disks of a ZooKeeper majority, and reports each disk as intact or blank', async ({ skip }) => {
      skip(subject.mode === 'kraft', 'does not apply to KRaft')
      const all = (await listQuorumNodes()).map((node) => node.name)
      expect(await inject('wipe-zookeeper-majority')).toHaveLength(all.length)
      const nodes = await listQuorumNodes()
      expect(nodes.map((node) => requireKnown(node.state))).toEqual(all.map(() => 'stopped'))
      expect(getDiskStates(nodes).map((states) => [...new Set(states)])).toEqual(
        all.map((_, at) => [at === 0 ? 'intact' : 'blank']),
      )
      // Start the survivor first, then one blank server after the other: together the blank ones would elect each
      // other.
      for (const name of all) {
        await subject.write.platform.start({ name, uid: null }, newDeadline(subject, minutes(2)))
        await eventually(subject, `${name} has data`, async () => {
          const now = (await listQuorumNodes()).find((node) => node.name === name)
          // In containers the transaction log has its own disk, which stays empty until the first transaction after the
          // sync.
          return (
            now?.state.known === true &&
            now.state.value === 'running' &&
            now.volumes.some(({ state }) => state.known && state.value === 'intact')
          )
        })
      }
      await waitForHealthy(subject)
    })
  })
}

// Which node decides on an unclean election, and what a change of min.insync.replicas does to a partition without a
// leader. These tests change the settings of the cluster for good, so they come last.
import { beforeAll, describe, expect, it } from 'vitest'
import { hasNoElectableReplica, MIN_ISR_KEY, UNCLEAN_ELECTION_KEY } from '../../src/model/partitions.ts'
import type { TopicPartition } from '../../src/ports/kafka.ts'
import { seconds } from '../../src/units.ts'
import { makeKeyedRecord, readAllValues } from './kafka.contract.ts'
import {
  type ClusterSubject,
  eventually,
  healCluster,
  newDeadline,
  readBrokerNode,
  readMetadata,
  readPartitionRow,
  requireKnown,
  startBrokerNode,
  stopClusterNode,
  waitForHealthy,
  waitForUnregistered,
} from './subject.ts'

/** Adds a setting to the file of a node, which reads it at its next start. */
type AddSetting = (node: string, key: string, value: string) => void

const stopBroker = async (subject: ClusterSubject, id: number): Promise<void> => {
  await stopClusterNode(subject, await readBrokerNode(subject, id))
  await waitForUnregistered(subject, id)
}

const startBroker = async (subject: ClusterSubject, id: number): Promise<void> => {
  await startBrokerNode(subject, id)
  await eventually(subject, `broker ${id} is back`, async () =>
    (await readMetadata(subject)).brokers.some((broker) => broker.id === id),
  )
}

/** Leaves the partitions without a leader. Broker 2 has the record `old`, and broker 3 also `new`. */
const stopReplicasInTurn = async (subject: ClusterSubject, partitions: readonly TopicPartition[]): Promise<void> => {
  const { probe } = subject.write
  const produce = (text: string) =>
    Promise.all(partitions.map((at) => probe.produce(at, [makeKeyedRecord(text)], newDeadline(subject))))
  for (const { topic } of partitions)
    await probe.createTopic(topic, [[3, 2]], { [MIN_ISR_KEY]: '1' }, newDeadline(subject))
  await produce('old')
  await stopBroker(subject, 2)
  await produce('new')
  await stopBroker(subject, 3)
}

const testErasedElr = (get: () => ClusterSubject): void => {
  const changed = { topic: '__kdr_changed', partition: 0 }
  const other = { topic: '__kdr_other', partition: 0 }
  const waitForErasure = (topic: string) =>
    eventually(get(), 'the ELR is erased', async () => hasNoElectableReplica(await readPartitionRow(get(), topic)))
  const setMinIsr = (type: 'topic' | 'broker', name: string, value: string) =>
    get().write.kafka.alterConfigs({ type, name }, { [MIN_ISR_KEY]: value }, newDeadline(get()))

  it('erases the ELR and the last leader of a topic whose min ISR changes', async () => {
    await stopReplicasInTurn(get(), [changed, other])
    await setMinIsr('topic', other.topic, '1')
    await setMinIsr('topic', changed.topic, '2')
    await waitForErasure(changed.topic)
    expect(await readPartitionRow(get(), other.topic)).toMatchObject({ leader: -1, elr: [3], lastKnownElr: [3] })
  })

  it('erases them for every topic when the default of the cluster changes', async () => {
    await setMinIsr('broker', '', '1')
    await waitForErasure(other.topic)
  })

  it('then elects no replica by itself, but reports their logs, and takes an unclean election', async () => {
    await Promise.all([startBroker(get(), 2), startBroker(get(), 3)])
    await get().ports.clock.sleep(seconds(5))
    for (const at of [changed, other]) {
      expect(hasNoElectableReplica(await readPartitionRow(get(), at.topic))).toBe(true)
      const readEnd = async (broker: number) =>
        (await get().ports.kafka.offsets({ kind: 'local-end', broker }, [at], newDeadline(get())))[0]?.offset
      expect([await readEnd(2), await readEnd(3)]).toMatchObject([{ value: 1n }, { value: 2n }])
    }
    expect(await get().write.kafka.electLeaders('unclean', [changed, other], newDeadline(get()))).toEqual(new Map())
    await waitForHealthy(get())
    expect(await readAllValues(get(), changed)).toEqual(['old', 'new'])
  })
}

const testControllerDefault = (get: () => ClusterSubject, addSetting: AddSetting): void => {
  const stale = { topic: '__kdr_default', partition: 0 }
  const listControllers = async () =>
    (await get().ports.platform.members(newDeadline(get()))).filter(({ roles }) => roles.includes('controller'))

  it("reports the controllers' default for unclean election only on the controllers", async () => {
    for (const node of await listControllers()) {
      addSetting(node.name, UNCLEAN_ELECTION_KEY, 'true')
      await stopClusterNode(get(), node)
    }
    await healCluster(get())
    await stopReplicasInTurn(get(), [stale])

    const { partitions, by } = await readMetadata(get())
    const topic = partitions.topic(stale.topic)
    expect([topic && requireKnown(topic.uncleanElection), topic?.leftToNodes]).toEqual([false, [UNCLEAN_ELECTION_KEY]])
    const ask = async (endpoint = '') => {
      const keys = [UNCLEAN_ELECTION_KEY]
      const values = await get().ports.kafka.topicConfigsOnNode(endpoint, stale.topic, keys, newDeadline(get()))
      return values.get(UNCLEAN_ELECTION_KEY)
    }
    const controllers = (await listControllers()).map(({ addresses }) => addresses[0])
    expect(await Promise.all([by, ...controllers].map(ask))).toEqual(['false', 'true', 'true', 'true'])
  })

  it("elects a stale replica by the controllers' default", async () => {
    await startBroker(get(), 2)
    await eventually(get(), 'broker 2 leads', async () => (await readPartitionRow(get(), stale.topic)).leader === 2)
    await healCluster(get())
    expect(await readAllValues(get(), stale)).toEqual(['old'])
  })

  it('lets a dynamic default decide before the files', async () => {
    const change = { [UNCLEAN_ELECTION_KEY]: 'false' }
    await get().write.kafka.alterConfigs({ type: 'broker', name: '' }, change, newDeadline(get()))
    const [controller] = await listControllers()
    await eventually(get(), 'brokers and controllers have the dynamic default', async () => {
      const values = await get().ports.kafka.topicConfigsOnNode(
        controller?.addresses[0] ?? '',
        stale.topic,
        [UNCLEAN_ELECTION_KEY],
        newDeadline(get()),
      )
      const topic = (await readMetadata(get())).partitions.topic(stale.topic)
      return values.get(UNCLEAN_ELECTION_KEY) === 'false' && topic?.leftToNodes?.length === 0
    })
  })
}

/** For a cluster with dedicated KRaft controllers and eligible leader replicas. */
export const describeElectionsContract = (
  name: string,
  setUp: () => Promise<ClusterSubject>,
  addSetting: AddSetting,
): void => {
  describe(`${name}: settings that decide elections`, () => {
    let subject: ClusterSubject
    beforeAll(async () => {
      subject = await setUp()
      await healCluster(subject)
    })
    testErasedElr(() => subject)
    testControllerDefault(() => subject, addSetting)
  })
}

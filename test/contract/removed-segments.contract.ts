// What Kafka does with a replica whose oldest segments were removed while its broker was stopped, and by which trace
// such a log differs from one whose start Kafka has moved itself.
import { beforeAll, describe, expect, it } from 'vitest'
import { BEFORE_FIRST_EPOCH } from '../../src/ports/kafka.ts'
import { MIB } from '../../src/units.ts'
import { waitForKdrTopicsDeleted } from './kafka.contract.ts'
import {
  BROKER_IDS,
  type ClusterSubject,
  captureErrorCode,
  eventually,
  healCluster,
  newDeadline,
  readBrokerNode,
  readPartitionRow,
  requireKnown,
  startBrokerNode,
  stopClusterNode,
  waitForHealthy,
} from './subject.ts'

const AT = { topic: '__kdr_trimmed', partition: 0 }
const RECORDS = 5
const REMOVED = 2

const readStart = async (subject: ClusterSubject, broker: number): Promise<number> => {
  const [answer] = await subject.ports.kafka.offsets({ kind: 'local-start', broker }, [AT], newDeadline(subject))
  return Number(answer && requireKnown(answer.offset))
}

const readStarts = (subject: ClusterSubject) => Promise.all(BROKER_IDS.map((broker) => readStart(subject, broker)))

const readFirstEpochStart = async (subject: ClusterSubject): Promise<number> => {
  const [answer] = await subject.ports.kafka.endOfEpoch([{ ...AT, epoch: BEFORE_FIRST_EPOCH }], newDeadline(subject))
  return Number(answer && requireKnown(answer.endOffset))
}

const readFolder = async (subject: ClusterSubject, broker: number) => {
  const { name } = await readBrokerNode(subject, broker)
  return (await subject.ports.platform.replicas(name, newDeadline(subject))).find(({ topic }) => topic === AT.topic)
}

const fetchFirst = (subject: ClusterSubject) =>
  subject.ports.kafka.fetch(AT, 0n, { maxBytes: MIB, maxWait: 100 }, newDeadline(subject))

const removeOldSegments = async (subject: ClusterSubject, broker: number): Promise<void> => {
  const { name, volumes } = await readBrokerNode(subject, broker)
  const names = Array.from({ length: REMOVED }, (_, offset) => `${AT.topic}-0/${String(offset).padStart(20, '0')}`)
  const files = names.flatMap((base) => ['log', 'index', 'timeindex'].map((ending) => `${base}.${ending}`))
  const entries = [{ dir: volumes[0]?.path ?? '', names: files }]
  await subject.write.platform.moveAside({ name, uid: null }, entries, newDeadline(subject))
}

export const describeRemovedSegmentsContract = (name: string, setUp: () => Promise<ClusterSubject>): void => {
  describe(`${name}: a replica without its oldest segments`, () => {
    let subject: ClusterSubject
    beforeAll(async () => {
      subject = await setUp()
      await healCluster(subject)
    })

    it('still has its first leader epoch on the disk', async () => {
      const { probe } = subject.write
      await probe.createTopic(AT.topic, [[2, 3, 1]], { 'segment.bytes': `${MIB}` }, newDeadline(subject))
      // Each record fills more than half a segment, and so gets its own.
      for (let count = 0; count < RECORDS; count += 1)
        await probe.produce(AT, [{ key: null, value: Buffer.alloc(600_000) }], newDeadline(subject))
      await stopClusterNode(subject, await readBrokerNode(subject, 2))
      await removeOldSegments(subject, 2)

      const folder = await readFolder(subject, 2)
      expect(folder).toMatchObject({ firstSegment: REMOVED, firstEpochStart: 0, end: RECORDS })
      expect(folder).not.toHaveProperty('hasRunSinceChange')
    })

    it('joins the ISR without fetching the old records, which clients still read from the leader', async () => {
      await startBrokerNode(subject, 2)
      await waitForHealthy(subject)
      expect(await readStarts(subject)).toEqual([0, REMOVED, 0])
      expect((await fetchFirst(subject)).records[0]?.offset).toBe(0n)
      expect(await readFirstEpochStart(subject)).toBe(0)

      await eventually(subject, 'a checkpoint', async () => (await readFolder(subject, 2))?.hasRunSinceChange)
      expect(await readFolder(subject, 2)).toMatchObject({ firstSegment: REMOVED, firstEpochStart: 0 })
    })

    it('is elected, and the followers then raise their log start to its own', async () => {
      expect(await subject.write.kafka.electLeaders('preferred', [AT], newDeadline(subject))).toEqual(new Map())
      // The followers of an idle partition may learn the new log start only with the next record.
      await eventually(subject, 'broker 2 takes a record', async () => {
        const { leader } = await readPartitionRow(subject, AT.topic)
        const records = [{ key: null, value: Buffer.from('new') }]
        return leader === 2 && (await subject.write.probe.produce(AT, records, newDeadline(subject)).catch(() => null))
      })
      await eventually(subject, 'every log begins later', async () =>
        (await readStarts(subject)).every((start) => start === REMOVED),
      )
      expect(await captureErrorCode(fetchFirst(subject))).toBe('kafka-offset-out-of-range')
    })

    it('names a first leader epoch before its log start, until Kafka itself moves that start', async () => {
      expect(await readFirstEpochStart(subject)).toBe(0)
      await subject.write.restore.deleteRecords([{ ...AT, before: BigInt(REMOVED + 1) }], newDeadline(subject))
      expect([await readStart(subject, 2), await readFirstEpochStart(subject)]).toEqual([REMOVED + 1, REMOVED + 1])
    })

    it('deletes its test topic afterwards', async () => {
      await subject.write.probe.deleteTopic(AT.topic, newDeadline(subject))
      await waitForKdrTopicsDeleted(subject)
    })
  })
}

// On real brokers of any platform: all are stopped, and the folder of a partition is removed on the last one in sync. Kafka would make that
// broker the leader, and the two good copies would be cut to nothing.
import { expect, it } from 'vitest'
import type { KafkaProbe, KafkaReader } from '../../src/ports/kafka.ts'
import { allInSync, eventsOf, type Stand, until } from '../real/harness.ts'

export interface EmptiedGround {
  readonly here: Stand
  /** The cluster's name, and the flags that choose it. */
  readonly name: string
  readonly flags: readonly string[]
  readonly kafka: KafkaReader & KafkaProbe
  /** Stops brokers 3, 2 and 1, each after the one before has gone. */
  stopBrokers(): Promise<void>
  /** Removes this folder from the log directory of broker 1. */
  removeFolder(name: string): Promise<void>
}

const AT = { topic: '__kdr_emptied', partition: 0 }
const RECORDS = 1000
const soon = () => AbortSignal.timeout(60_000)

/** `minIsr` 1: broker 1 alone may have acknowledged more records, so the run must not say that none are lost. */
export const emptiedReplicaOn = (ground: () => EmptiedGround, minIsr: 1 | 2): void => {
  it(
    'keeps every record of a partition whose folder was removed on the last broker in sync',
    async () => {
      const { here, name, flags, kafka, stopBrokers, removeFolder } = ground()
      const rows = async () => [...(await kafka.metadata(soon())).partitions.rows()]
      const values = Array.from({ length: RECORDS }, (_, at) => `${at}`)
      await kafka.createTopic(AT.topic, [[1, 2, 3]], { 'min.insync.replicas': `${minIsr}` }, soon())
      await until('the partition answers', async () => (await kafka.offsets({ ask: 'high-watermark' }, [AT], soon()))[0]?.offset.known === true)
      await until('full ISR', async () => allInSync(await rows()))
      const records = values.map((value) => ({ key: null, value: Buffer.from(value) }))
      await kafka.produce(AT, records, soon())
      await stopBrokers()
      await removeFolder(`${AT.topic}-${AT.partition}`)

      const grants = ['--non-interactive', '--allow', 'restart,change,stop,delete', '--confirm', name]
      const ran = await here.kdr(['recover', 'multi-broker', ...flags, ...grants, '--output', 'ndjson'])
      const events = eventsOf(ran)
      expect(events.find((event) => event['step'] === 'record-replicas' && event.type === 'step.settled')?.['detail'], ran.out + ran.err).toContain(
        `${AT.topic}-0: broker 1 has no folder of the partition, and lacks ${RECORDS} records of broker`,
      )
      expect(events.at(-1), ran.out + ran.err).toMatchObject(
        minIsr === 2
          ? { outcome: 'recovered', exitCode: 0, rpoRecords: 0 }
          : { outcome: 'unverified', exitCode: 9, rpoRecords: null, why: expect.stringContaining('only on a replica that lost them') },
      )
      await until('full ISR', async () => allInSync(await rows()))
      expect((await rows()).find(({ topic }) => topic === AT.topic)?.replicas).toEqual([1, 2, 3])
      for (const broker of [1, 2, 3])
        await until(`broker ${broker} has every record`, async () => {
          const [end] = await kafka.offsets({ ask: 'local-end', broker }, [AT], soon())
          return end?.offset.known === true && end.offset.value === BigInt(RECORDS)
        })
      await until('the records are read', async () => {
        const read = await kafka.fetch(AT, 0n, { maxBytes: 1 << 20, maxWait: 500 }, soon())
        return read.records.map(({ value }) => value?.toString()).join() === values.join()
      })
      await kafka.deleteTopic(AT.topic, soon())
    },
    15 * 60_000,
  )
}

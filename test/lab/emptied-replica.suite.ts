// For real brokers on any platform: all stop, and the folder of a partition is removed on the last in-sync replica.
// Kafka would elect that broker, and truncate the two good copies to nothing.
import { expect, it } from 'vitest'
import type { KafkaProbe, KafkaReader } from '../../src/ports/kafka.ts'
import { areAllInSync, type KdrSandbox } from '../real/harness.ts'
import { expectExit, grantRecovery, parseEvents } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

export interface EmptiedReplicaTarget {
  readonly sandbox: KdrSandbox
  /** The cluster's name, and the flags that choose it. */
  readonly name: string
  readonly flags: readonly string[]
  readonly kafka: KafkaReader & KafkaProbe
  /** Stops brokers 3, 2 and 1, each after the one before has gone. */
  stopBrokers(): Promise<void>
  /** Removes this folder from the log directory of broker 1. */
  removeFolder(name: string): Promise<void>
}

const PARTITION = { topic: '__kdr_emptied', partition: 0 }
const RECORD_COUNT = 1000

/**
 * Only with `minIsr` 2 and eligible leader replicas (`hasElr`) may Kafka elect broker 2 by itself. Otherwise kdr elects
 * it, and without a saved state nothing proves that it was in sync.
 */
export const testEmptiedReplica = (getTarget: () => EmptiedReplicaTarget, minIsr: 1 | 2, hasElr = false): void => {
  const isClean = minIsr === 2 && hasElr
  it(
    'keeps every record of a partition whose folder was removed from the last in-sync broker',
    async () => {
      const { sandbox, name, flags, kafka, stopBrokers, removeFolder } = getTarget()
      const rows = async () => [...(await kafka.metadata(newDeadline())).partitions.rows()]
      const values = Array.from({ length: RECORD_COUNT }, (_, at) => `${at}`)
      await kafka.createTopic(PARTITION.topic, [[1, 2, 3]], { 'min.insync.replicas': `${minIsr}` }, newDeadline())
      await waitUntil(
        'the partition answers',
        async () =>
          (await kafka.offsets({ kind: 'high-watermark' }, [PARTITION], newDeadline()))[0]?.offset.known === true,
      )
      await waitUntil('full ISR', async () => areAllInSync(await rows()))
      const records = values.map((value) => ({ key: null, value: Buffer.from(value) }))
      await kafka.produce(PARTITION, records, newDeadline())
      await stopBrokers()
      await removeFolder(`${PARTITION.topic}-${PARTITION.partition}`)

      const grants = isClean
        ? grantRecovery(name, 'delete')
        : [...grantRecovery(name, 'delete', 'lose-data'), '--accept-loss', `${PARTITION.topic}:0`]
      const result = await sandbox.kdr(['recover', 'multi-broker', ...flags, ...grants, '--output', 'ndjson'])
      const events = parseEvents(expectExit(result, isClean ? 0 : 9))
      expect(
        events.find((event) => event['step'] === 'record-replicas' && event.type === 'step.settled')?.['detail'],
      ).toContain(
        `${PARTITION.topic}-0: broker 1 has no folder of the partition, and lacks ${RECORD_COUNT} records of broker`,
      )
      expect(events.at(-1)).toMatchObject(
        isClean
          ? { outcome: 'recovered', exitCode: 0, rpoRecords: 0 }
          : {
              outcome: 'unverified',
              exitCode: 9,
              rpoRecords: null,
              why: expect.stringContaining(`${PARTITION.topic}-0: the operator accepted this loss`),
            },
      )
      await waitUntil('full ISR', async () => areAllInSync(await rows()))
      expect((await rows()).find(({ topic }) => topic === PARTITION.topic)?.replicas).toEqual([1, 2, 3])
      for (const broker of [1, 2, 3])
        await waitUntil(`broker ${broker} has every record`, async () => {
          const [end] = await kafka.offsets({ kind: 'local-end', broker }, [PARTITION], newDeadline())
          return end?.offset.known === true && end.offset.value === BigInt(RECORD_COUNT)
        })
      await waitUntil('the records are read', async () => {
        const read = await kafka.fetch(PARTITION, 0n, { maxBytes: 1 << 20, maxWait: 500 }, newDeadline())
        return read.records.map(({ value }) => value?.toString()).join() === values.join()
      })
      await kafka.deleteTopic(PARTITION.topic, newDeadline())
    },
    15 * 60_000,
  )
}

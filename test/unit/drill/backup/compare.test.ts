// The comparison of a lab with a backup finds each way in which a restore can be wrong.
import { describe, expect, it } from 'vitest'
import { openBackupChain } from '../../../../src/backup/read/chain.ts'
import { compareLabWithBackup } from '../../../../src/drill/backup/compare.ts'
import { keepOnlyRecords } from '../../../../src/drill/backup/records-only.ts'
import { BATCH_FIELD_OFFSET } from '../../../../src/model/batches/batch.ts'
import { FakeCluster, makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectedStore } from '../../../helpers/protected-store.ts'

const moveBatch = (batch: Buffer, offset: number): Buffer => {
  batch.writeBigInt64BE(BigInt(offset), BATCH_FIELD_OFFSET.baseOffset)
  return batch
}

/** A cluster with the topic `orders`, and with the group `billing` at this offset. */
const fill = (cluster: FakeCluster, batches: readonly Buffer[], position: number | null): FakeCluster => {
  const logStart = batches[0]?.readBigInt64BE(BATCH_FIELD_OFFSET.baseOffset) ?? 0n
  cluster.topic('orders', { ...makeFakePartition(...batches), logStart })
  const offsets = [{ topic: 'orders', partition: 0, offset: BigInt(position ?? 0), leaderEpoch: -1, metadata: '' }]
  cluster.groups = position === null ? [] : [{ group: 'billing', state: 'Empty', protocolType: 'consumer', offsets }]
  return cluster
}

const backUp = async (batches: readonly Buffer[], position: number, configs = {}) => {
  const source = new ProtectedStore(createMemoryStore())
  Object.assign(fill(source.cluster, batches, position).topics.get('orders') ?? {}, { configs })
  await source.backUp()
  const [backup] = await source.list()
  return openBackupChain(source.store, backup?.name ?? '', null, NO_ABORT)
}

const compare = (archives: Awaited<ReturnType<typeof backUp>>, lab: FakeCluster) =>
  compareLabWithBackup({
    archives,
    topics: ['orders'],
    kafka: lab.backup,
    readLogStart: async (at) => lab.getPartition(at)?.logStart ?? 0n,
    onProgress: () => {},
    signal: NO_ABORT,
  })

describe('the comparison of a restored partition without offset gaps', () => {
  const source = () => [makeBatch(10, 15), makeBatch(15, 20)]

  it('finds no difference if the restored partition has the same records in different batches', async () => {
    const lab = fill(new FakeCluster(), [makeBatch(10, 12), makeBatch(12, 20)], 13)
    expect(await compare(await backUp(source(), 13), lab)).toEqual({
      partitions: 1,
      renumbered: 0,
      records: 10,
      groups: 1,
      differences: [],
    })
    expect(lab.unreleased).toBe(0)
  })

  it.each([
    [
      'a changed record in the middle',
      [makeBatch(10, 14), makeBatch(14, 15, { value: Buffer.from('other') }), makeBatch(15, 20)],
      13,
      'orders-0: the record of offset 14 differs',
    ],
    ['a missing last record', [makeBatch(10, 19)], 13, 'orders-0: the lab has only 9 of 10 records'],
    [
      'an extra record',
      [makeBatch(10, 21)],
      13,
      'orders-0: the lab has a record at offset 20 that the backup does not have',
    ],
    [
      'records that have lost their original offsets',
      [moveBatch(makeBatch(10, 20), 0)],
      3,
      'orders-0: the record of offset 10 is at offset 0',
    ],
    [
      'a group that skips a record',
      source(),
      14,
      'group billing is at offset 14 in orders-0, but its next record is at 13',
    ],
    [
      'a missing consumer group',
      source(),
      null,
      'group billing has no offset in orders-0, but its next record is at 13',
    ],
  ])('reports %s', async (_, batches, position, difference) => {
    const { differences } = await compare(await backUp(source(), 13), fill(new FakeCluster(), batches, position))
    expect(differences).toEqual([difference])
  })

  it('fails as "not compared" if the partition cannot be read', async () => {
    const lab = fill(new FakeCluster(), source(), 13)
    Object.assign(lab.getPartition({ topic: 'orders', partition: 0 }) ?? {}, { error: 'KAFKA_STORAGE_ERROR' })
    await expect(compare(await backUp(source(), 13), lab)).rejects.toMatchObject({ code: 'not-compared' })
  })
})

describe('the comparison of a restored partition with offset gaps', () => {
  const source = () => [makeBatch(0, 3), makeBatch(8, 10)]
  const renumbered = (position: number) =>
    fill(new FakeCluster(), [makeBatch(0, 3), moveBatch(makeBatch(8, 10), 3)], position)

  it.each([
    ['in a gap', 5, 3],
    ['at a record', 9, 4],
    ['at the end', 10, 5],
  ])(
    'accepts changed offsets, and requires a consumer group that was %s to point to its next unread record',
    async (_, before, after) => {
      const archives = await backUp(source(), before)
      expect(await compare(archives, renumbered(after))).toMatchObject({ renumbered: 1, records: 5, differences: [] })
      expect((await compare(archives, renumbered(after - 1))).differences).toHaveLength(1)
    },
  )
})

it('a backup drill restores topics without their retention and compaction settings, which could delete records before they are compared', async () => {
  const configs = { 'cleanup.policy': 'compact,delete', 'retention.ms': '1', 'min.insync.replicas': '2' }
  const [archive] = (await backUp([makeBatch(0, 3)], 1, configs)).map(keepOnlyRecords)

  const metadata = await archive?.metadata(NO_ABORT)
  expect(metadata?.topics.map((topic) => topic.configs)).toEqual([{ 'retention.ms': '-1', 'retention.bytes': '-1' }])
  expect(metadata?.groups).toHaveLength(1)
})

// Reads the log directory of a broker from its files, which this test writes in Kafka's format.
import { mkdirSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import { readLogDirReplicas } from '../../../../src/adapters/log-dir/replicas.ts'
import { updateBatchCrc } from '../../../helpers/batches.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

let root: string
beforeEach(() => {
  root = createTestFolder('logs')
})

/** A batch of format 2: the header, and a body of `body` bytes. */
const batch = (base: number, count: number, producerId: bigint, body = 30, magic = 2, at = -1) => {
  const buffer = Buffer.alloc(61 + body)
  buffer.writeBigInt64BE(BigInt(base), 0)
  buffer.writeInt32BE(49 + body, 8)
  buffer.writeInt32BE(3, 12)
  buffer[16] = magic
  buffer.writeInt32BE(count - 1, 23)
  buffer.writeBigInt64BE(BigInt(at), 35)
  buffer.writeBigInt64BE(producerId, 43)
  return updateBatchCrc(buffer)
}
const segment = (base: number) => `${String(base).padStart(20, '0')}.log`

const partition = (name: string, files: Readonly<Record<string, string | Buffer>>) => {
  mkdirSync(path.join(root, name))
  for (const [file, content] of Object.entries(files)) writeFileSync(path.join(root, name, file), content)
}

describe("reading a broker's log directory", () => {
  it('returns the log end offset, leader epoch and topic id of each partition', async () => {
    writeFileSync(path.join(root, 'replication-offset-checkpoint'), '0\n2\norders 0 14\norders 1 0\n')
    writeFileSync(path.join(root, 'meta.properties'), 'broker.id=1\n')
    partition('orders-0', {
      [segment(0)]: batch(0, 10, -1n),
      // The last batch is incomplete: the broker is still writing it, or it was cut off.
      [segment(10)]: Buffer.concat([
        batch(10, 3, 7n, 30, 2, 1_700_000_000_000),
        batch(13, 2, 4n, 30, 2, 1_699_000_000_000),
        batch(15, 5, 9n).subarray(0, 80),
      ]),
      'leader-epoch-checkpoint': '0\n2\n0 0\n4 12\n',
      'partition.metadata': 'version: 0\ntopic_id: Wq3tYxk2QxWmJwHk0sZ1uA\n',
    })
    partition('orders-1', { [segment(20)]: '' })
    partition('my-topic.v2-11', { [segment(0)]: Buffer.concat([batch(0, 1, -1n), Buffer.alloc(500)]) })
    partition('orders-2.0f3a-delete', { [segment(0)]: '' })
    partition('__cluster_metadata-0', { [segment(0)]: '' })
    const found = [...(await readLogDirReplicas(root))].sort(
      (a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition,
    )
    const machineSince = expect.toSatisfy((since: number) => since > 0 && since <= Date.now() + 1000)
    const none = {
      crashed: true,
      epoch: null,
      epochStart: null,
      writtenAt: null,
      producerId: null,
      machineSince,
      modifiedAt: machineSince,
    }
    expect(found).toEqual([
      {
        ...none,
        topic: 'my-topic.v2',
        partition: 11,
        topicId: null,
        end: 1,
        highWatermark: null,
        written: 3,
        lastValidBatch: { end: 1, epoch: 3, crc: batch(0, 1, -1n).readUInt32BE(17) },
      },
      {
        topic: 'orders',
        partition: 0,
        topicId: 'Wq3tYxk2QxWmJwHk0sZ1uA',
        end: 15,
        crashed: true,
        lastValidBatch: { end: 15, epoch: 3, crc: expect.any(Number) },
        highWatermark: 14,
        epoch: 4,
        epochStart: 12,
        earlierEpochs: '0:0',
        written: 3,
        writtenAt: 1_700_000_000_000,
        producerId: 7n,
        machineSince,
        createdAt: machineSince,
        modifiedAt: machineSince,
      },
      {
        ...none,
        topic: 'orders',
        partition: 1,
        topicId: null,
        end: 20,
        firstSegment: 20,
        highWatermark: 0,
        written: null,
      },
    ])
  })

  it('reports a partition as missing if the checkpoint lists it but it has no directory or no segment', async () => {
    writeFileSync(path.join(root, 'replication-offset-checkpoint'), '0\n2\norders 0 14\norders 1 3\n')
    partition('orders-1', { 'leader-epoch-checkpoint': '0\n1\n0 0\n' })
    expect(await readLogDirReplicas(root)).toMatchObject([
      { topic: 'orders', partition: 0, missing: true, end: 0, highWatermark: 14 },
      { topic: 'orders', partition: 1, missing: true, end: 0, highWatermark: 3 },
    ])
  })

  it('dates a folder by its creation, although a copy has kept an old time of change', async () => {
    partition('orders-0', { [segment(0)]: '', 'partition.metadata': 'version: 0\n' })
    const file = path.join(root, 'orders-0', 'partition.metadata')
    utimesSync(file, 1000, 1000)
    const [found] = await readLogDirReplicas(root)
    // Some file systems do not store the time of creation.
    expect(found?.createdAt).toBe(statSync(file).birthtimeMs || 1_000_000)
  })

  it('ignores record timestamps in the future', async () => {
    partition('orders-0', { [segment(0)]: batch(0, 1, -1n, 30, 2, Date.now() + 86_400_000) })
    const [found] = await readLogDirReplicas(root)
    expect(found?.writtenAt).toBe(statSync(path.join(root, 'orders-0', segment(0))).mtimeMs)
  })

  it('reads a segment with very many small batches and one batch larger than the read buffer', async () => {
    const [many, long] = [300_000, 600_000]
    const one = batch(0, 1, 7n, 9)
    const small = Buffer.alloc(many * one.length, one)
    for (let at = 0; at < many; at += 1) small.writeBigInt64BE(BigInt(at), at * one.length)
    partition('orders-0', {
      [segment(0)]: Buffer.concat([small, batch(many, 5, 4000n, long), batch(many + 5, 1, -1n)]),
    })
    expect(await readLogDirReplicas(root)).toMatchObject([{ end: many + 6, producerId: 4000n }])
  })

  it('marks a replica in an old message format as unread, and fails if the directory is missing', async () => {
    partition('orders-0', { [segment(0)]: batch(0, 1, -1n, 30, 1) })
    expect(await readLogDirReplicas(root)).toMatchObject([{ unread: expect.stringContaining('KIP-98') }])
    await expect(readLogDirReplicas(path.join(root, 'nowhere'))).rejects.toMatchObject({ code: 'ENOENT' })
  })
})

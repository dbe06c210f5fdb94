// A feed gives every record of a partition once, and holds few segments in memory while it does.
import { expect, it } from 'vitest'
import type { StoredSegment } from '../../../../src/backup/read/stored-partitions.ts'
import { openPartitionFeed } from '../../../../src/backup/restore/batch-feed.ts'
import { walkBatches } from '../../../../src/model/batches/batch.ts'
import { decodeRecords, encodeBatches } from '../../../../src/model/batches/records.ts'
import { makeStoredRecord } from '../../../helpers/batches.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const SEGMENTS = 4
/** With 1 KB each, they make several slices. */
const RECORDS = 2100

it.each([
  ['merged', 3500, 0],
  ['merged', 3500, 3601],
  ['unmerged', 1100, 3601],
  ['unchanged', 100_000, 0],
  ['unchanged', 1_500_000, 1700],
])('feeds %s batches of %i bytes from record %i on', async (kind, maxBytes, from) => {
  const held = { now: 0, most: 0 }
  const segments = Array.from({ length: SEGMENTS }, (_, index) => {
    const records = Array.from({ length: RECORDS }, (_, at) =>
      makeStoredRecord(0n, 'x'.repeat(1000), index * RECORDS + at),
    )
    const batches = encodeBatches(records, { codec: 0, maxBytes })
    const bytes = Buffer.concat(batches.map(({ batch }) => batch))
    const release = () => {
      held.now -= 1
      bytes.fill(0)
    }
    const segment = async () => {
      held.most = Math.max(held.most, ++held.now)
      return { bytes, release }
    }
    return { archive: { segment }, segment: { records: RECORDS, batches: batches.length, bytes: bytes.length } }
  })

  const feed = openPartitionFeed(
    { segments: segments as unknown as StoredSegment[] },
    from,
    null,
    0,
    kind === 'unmerged' ? 0n : undefined,
  )
  const times: unknown[] = []
  while (await feed.load(NO_ABORT)) {
    await new Promise(setImmediate)
    times.push(...[...walkBatches(feed.take().batch)].flatMap(decodeRecords).map(({ timestamp }) => timestamp))
    feed.acknowledge(1)
  }
  expect(times).toEqual([...Array(SEGMENTS * RECORDS).keys()].slice(from))
  expect(held).toEqual({ now: 0, most: 2 })
})

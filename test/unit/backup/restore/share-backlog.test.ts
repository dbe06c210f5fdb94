// The batches of a share group's backlog, in the forecast and in the recovery of a topic.
import { expect, it } from 'vitest'
import type { StoredPartition, StoredSegment } from '../../../../src/backup/read/stored-partitions.ts'
import { createSegmentRewriter } from '../../../../src/backup/recover/route-records.ts'
import { estimateBacklogBatches } from '../../../../src/backup/restore/share-backlog.ts'
import { makeTinyBatches } from '../../../helpers/batches.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const bytes = Buffer.concat(makeTinyBatches(10, 4))
const stored = {
  archive: { segment: async () => ({ bytes, release: () => {} }) },
  segment: { baseOffset: '0', lastOffset: '19', batches: 10, bytes: bytes.length },
} as unknown as StoredSegment

it('counts the batches from the first unfinished offset on', () => {
  const partition = { segments: [stored] } as unknown as StoredPartition
  expect([undefined, 0n, 14n, 99n].map((from) => estimateBacklogBatches(partition, from))).toEqual([0, 10, 3, 0])
})

it.each([
  { hasShareGroup: true, batches: 10 },
  { hasShareGroup: false, batches: 1 },
])('moves records to other offsets in $batches batches', async ({ hasShareGroup, batches }) => {
  const rewritten = await createSegmentRewriter(async () => hasShareGroup)(
    stored,
    (records) => new Map([[0, records.map((record) => ({ ...record, offset: record.offset + 5n }))]]),
    NO_ABORT,
  )
  expect(rewritten.get(0)?.segment).toMatchObject({ baseOffset: '5', records: 20, batches })
})

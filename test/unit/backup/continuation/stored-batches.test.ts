// The records of a backup, compared with those that the log now has at the same offsets. Most records have the same
// timestamp, so that only the bounds of a batch can show that the log was rolled back and has grown again.
import { expect, it } from 'vitest'
import { compareBatch, judgeNewerRecord } from '../../../../src/backup/continuation/stored-batches.ts'
import type { ArchiveSegment } from '../../../../src/backup/format/manifest.ts'
import { KdrError } from '../../../../src/errors.ts'
import { BATCH_ATTRIBUTE } from '../../../../src/model/batches/batch.ts'
import {
  FakeCluster,
  type FakePartition,
  makeBatch,
  makeCompactedBatch,
  makeFakePartition,
  makeTransactionMarker,
} from '../../../helpers/fake-cluster.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

/** The backup has the offsets 0 to 4. */
const SEGMENT = { baseOffset: '0', lastOffset: '4', records: 5, minTimestamp: 1, maxTimestamp: 1000 } as ArchiveSegment
const WITH_HOLES = { records: 3 }
const QUERY = { topic: 'orders', partition: 0, topicId: 'id', logStart: 0n, offset: 4n }

const makeLog = (end: number, timestamp = 1000, attributes = 0) =>
  makeFakePartition(makeBatch(0, end, { timestamp, attributes }))
const { transactional, deleteHorizon } = BATCH_ATTRIBUTE
const INSIDE = { offset: 2n }

it.each<[string, FakePartition, string, Partial<typeof QUERY>?, Partial<ArchiveSegment>?]>([
  ['the backed-up batch', makeLog(5), 'same'],
  ['the backed-up batch, for an offset behind the segment', makeLog(5), 'same', { offset: 7n }],
  ['a batch that ends at a later offset', makeLog(8), 'differs'],
  ['a batch with a later timestamp', makeLog(5, 2000), 'differs'],
  ['a batch with an earlier timestamp', makeLog(5, 0), 'differs'],
  ['a batch without a timestamp', makeLog(5, -1), 'none'],
  ['a batch with the timestamp of another backed-up one', makeLog(5, 1), 'none'],
  ['a marker in place of the last record', makeFakePartition(makeTransactionMarker(4, 1n, true)), 'differs'],
  ['another last record that alone has not expired', makeFakePartition(makeBatch(4, 5)), 'differs', { logStart: 4n }],
  ['a batch behind the offset', makeFakePartition(makeBatch(5, 8)), 'none'],
  ['a batch that has partly expired', makeLog(8), 'none', { logStart: 1n }],
  ['a compacted batch', makeFakePartition(makeCompactedBatch(0, 8, [0, 7])), 'none'],
  ['a batch that the cleaner has rewritten', makeLog(8, 1000, deleteHorizon), 'none'],
  ['an inner batch', makeLog(3), 'none', INSIDE],
  ['an inner batch with a later timestamp', makeLog(3, 2000), 'differs', INSIDE, WITH_HOLES],
  ['an inner transaction with a later timestamp', makeLog(3, 2000, transactional), 'differs', INSIDE],
  ['an inner transaction that may have been aborted', makeLog(3, 2000, transactional), 'none', INSIDE, WITH_HOLES],
  ['records that had expired at the backup', makeLog(8), 'same', { logStart: 5n }],
  ['records that have expired since', { ...makeLog(8), logStart: 8n }, 'same'],
  ['a log that may not be read', { ...makeLog(5), error: 'TOPIC_AUTHORIZATION_FAILED' }, 'none'],
])('judges %s', async (_, log, evidence, query = {}, segment = {}) => {
  const cluster = new FakeCluster()
  cluster.topic('orders', log)
  const compared = await compareBatch(cluster.backup, { ...QUERY, ...query }, { ...SEGMENT, ...segment }, NO_ABORT)
  expect(compared).toEqual({ evidence, offset: query.offset === 2n ? 2n : 4n })
})

it('compares a batch behind an open transaction too', async () => {
  const cluster = new FakeCluster()
  cluster.topic('orders', { ...makeLog(8), lastStable: 0n })
  expect((await compareBatch(cluster.backup, QUERY, SEGMENT, NO_ABORT)).evidence).toBe('differs')
})

it.each([
  ['no-leader', 'unanswered'],
  ['archive-corrupt', 'none'],
] as const)('judges a fetch that fails with %s', async (code, evidence) => {
  const fetchRaw = () => Promise.reject(new KdrError('failed', { code }))
  expect((await compareBatch({ fetchRaw }, QUERY, SEGMENT, NO_ABORT)).evidence).toBe(evidence)
})

it.each<[string, bigint, number, Partial<ArchiveSegment>, string]>([
  ['as old as the newest backed-up one', 4n, 1000, {}, 'stored'],
  ['newer, at the last backed-up offset', 4n, 1001, {}, 'differs'],
  ['newer, behind the segment', 5n, 1001, {}, 'unclear'],
  ['newer, in a segment with holes', 4n, 1001, WITH_HOLES, 'unclear'],
  ['newer, in a segment without timestamps', 4n, 1001, { maxTimestamp: -1 }, 'unclear'],
])('judges a record that is %s', (_, offset, timestamp, segment, verdict) => {
  expect(judgeNewerRecord({ offset, timestamp }, { ...SEGMENT, ...segment })).toBe(verdict)
})

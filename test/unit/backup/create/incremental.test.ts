// The reasons for a full backup: every case in which an incremental one would be wrong.

import { describe, expect, it } from 'vitest'
import type { LogContinuation } from '../../../../src/backup/continuation/compare-logs.ts'
import type { PartitionReadPlan } from '../../../../src/backup/create/end-offsets.ts'
import {
  type IncrementalFacts,
  judgeIncrement,
  planIncrementalReads,
} from '../../../../src/backup/create/incremental.ts'
import { ARCHIVE_FORMAT, type ArchiveManifest, type PartitionBackup } from '../../../../src/backup/format/manifest.ts'
import { known, unknown } from '../../../../src/model/known.ts'
import { PartitionMap } from '../../../../src/model/partitions.ts'
import { parseInstant } from '../../../../src/units.ts'

const before = (change: Partial<PartitionBackup> = {}): PartitionBackup => ({
  topic: 't',
  partition: 0,
  topicId: 'one',
  leaderEpoch: 3,
  logStart: '0',
  start: '0',
  end: '100',
  highWatermark: '100',
  records: 100,
  bytes: 1,
  minTimestamp: 1,
  maxTimestamp: 1,
  largestBatch: 1,
  holes: 0,
  gaps: [],
  segments: [],
  ...change,
})

const parentOf = (...partitions: readonly PartitionBackup[]): ArchiveManifest => ({
  backup_date: '2026-01-14T03:00:00.000Z',
  backup_type: 'full',
  kafka_brokers: '',
  topics_count: 1,
  topics: ['t'],
  consumer_groups_count: 0,
  consumer_groups: [],
  backup_size_bytes: 0,
  format: ARCHIVE_FORMAT,
  name: 'full_backup_20260114_030000',
  status: 'complete',
  incomplete: [],
  finished_at: null,
  kdr_version: '0',
  cluster_id: 'c',
  isolation_level: 'read_committed',
  chain: { id: 'a', sequence: 0, parent: null },
  encryption: null,
  compression: 'none',
  left_out: [],
  open_transactions: [],
  partitions,
  entries: [],
})

const plan = (change: Partial<PartitionReadPlan> = {}): PartitionReadPlan => ({
  topic: 't',
  partition: 0,
  topicId: 'one',
  leaderEpoch: 3,
  logStart: 20n,
  start: 20n,
  end: 150n,
  highWatermark: 150n,
  since: null,
  problem: null,
  tail: null,
  neededBy: null,
  ...change,
})

const judged = (log: LogContinuation) => new PartitionMap([[{ topic: 't', partition: 0 }, log]])
const cutAt = (kept: bigint) => judged({ kind: 'cut', kept, isExact: true, mayRepeatEpochs: false })

const facts = (change: Partial<IncrementalFacts> = {}): IncrementalFacts => ({
  present: new Set(['t']),
  plans: [plan()],
  logs: judged({ kind: 'continues', isConfirmed: false }),
  compactionConfigs: new Map([['t', known({ compacted: false, deleteRetention: 86_400_000 }, 'test')]]),
  now: parseInstant('2026-01-15T02:00:00.000Z'),
  ...change,
})

const findFullBackupReason = (parent: ArchiveManifest, seen: IncrementalFacts) => judgeIncrement(parent, seen).full

const compacted = new Map([['t', known({ compacted: true, deleteRetention: 86_400_000 }, 'test')]])

describe('choosing between an incremental and a full backup', () => {
  it('allows an incremental backup after retention deleted records that were not yet backed up', () => {
    expect(findFullBackupReason(parentOf(before({})), facts({ plans: [plan({ logStart: 101n })] }))).toBeNull()
  })

  it.each<[string, Partial<PartitionBackup>, Partial<IncrementalFacts>]>([
    ['there are only new records', {}, {}],
    ['the topic has more partitions now', {}, { plans: [plan(), plan({ partition: 1 })] }],
    ['there are no changes', {}, { plans: [plan({ end: 100n })] }],
    ['the topic was deleted', {}, { plans: [], present: new Set() }],
    [
      'another topic is new',
      {},
      { plans: [plan(), plan({ topic: 'new', topicId: 'two' })], present: new Set(['t', 'new']) },
    ],
    ['the leader has changed without loss', {}, { plans: [plan({ leaderEpoch: 4 })] }],
    [
      'a partition was empty at the last backup',
      { end: '0', records: 0 },
      { logs: new PartitionMap(), plans: [plan({ logStart: 0n })] },
    ],
    [
      'there are no topic ids, but the last backup has no records of the topic',
      { end: '0', records: 0, topicId: null },
      { plans: [plan({ topicId: null, logStart: 0n })] },
    ],
    ['a partition has no leader now', {}, { plans: [plan({ problem: 'no leader', end: 0n, logStart: 0n })] }],
    [
      'the records missing from the last backup are gone from the cluster too',
      { gaps: [{ from: '0', to: '15', why: 'deleted by retention' }] },
      {},
    ],
    [
      'a gap in the last backup was caused by damaged batches',
      { gaps: [{ from: '40', to: '45', why: 'undecodable: …' }] },
      {},
    ],
    ['the topic is compacted and still has its tombstones', {}, { compactionConfigs: compacted }],
    [
      'the topic is compacted and has no new records',
      {},
      {
        compactionConfigs: new Map(),
        now: parseInstant('2027-01-01T00:00:00Z'),
        plans: [plan({ end: 100n })],
      },
    ],
  ])('allows an incremental backup if %s', (_, change, seen) => {
    expect(findFullBackupReason(parentOf(before(change)), facts(seen))).toBeNull()
  })

  it.each<[string, RegExp, Partial<PartitionBackup>, Partial<IncrementalFacts>]>([
    ['the topic was recreated', /recreated/, {}, { plans: [plan({ topicId: 'two' })] }],
    [
      'the cluster no longer reports topic ids',
      /cannot tell whether t was deleted.*no ids/,
      {},
      { plans: [plan({ topicId: null })] },
    ],
    [
      'the last backup has no id for the topic',
      /cannot tell whether t was deleted.*last backup/,
      { topicId: null },
      {},
    ],
    [
      'the log now ends before the end of the last backup',
      /truncated.*ends at 90/,
      {},
      { plans: [plan({ end: 90n, highWatermark: 90n })], logs: cutAt(90n) },
    ],
    [
      'the end offset of the leader epoch is unknown',
      /cannot tell whether t-0/,
      {},
      { logs: judged({ kind: 'unread', part: 'epoch', why: 'no leader' }) },
    ],
    ['this backup omits a topic of the last backup', /this one leaves it out/, {}, { plans: [] }],
    [
      'the last backup lacks records that the cluster still has',
      /lacks offsets 40 to 100/,
      { gaps: [{ from: '40', to: '100', why: 'no leader' }] },
      {},
    ],
    [
      'tombstones may have expired since the last backup',
      /compacted/,
      {},
      { compactionConfigs: compacted, now: parseInstant('2026-01-15T04:00:00.000Z') },
    ],
    [
      "the topic's cleanup policy is unknown",
      /cannot tell whether t is compacted/,
      {},
      { compactionConfigs: new Map([['t', unknown('refused', 'test')]]) },
    ],
  ])('requires a full backup if %s', (_, reason, change, seen) => {
    expect(findFullBackupReason(parentOf(before(change)), facts(seen))).toMatch(reason)
  })

  it.each([
    [/leader epoch 3 ends at offset 90/, cutAt(90n)],
    [/other records before offset 100/, judged({ kind: 'differs', kept: 100n, at: 99n })],
  ])('stays in the chain, which records the loss, if the only log has grown again: %s', (reason, logs) => {
    const restarts = [{ topic: 't', why: expect.stringMatching(reason) }]
    expect(judgeIncrement(parentOf(before()), facts({ logs }))).toMatchObject({ full: null, restarts })
  })
})

describe('planning the reads of an incremental backup', () => {
  it('starts at the end of the previous backup, or at the log start offset for a new partition', () => {
    const [known, fresh, away] = planIncrementalReads(parentOf(before(), before({ partition: 1 })), [
      plan(),
      plan({ partition: 2 }),
      plan({ partition: 1, problem: 'no leader', start: 0n, end: 0n }),
    ])
    expect(known).toMatchObject({ start: 100n, end: 150n })
    expect(fresh).toMatchObject({ start: 20n, end: 150n })
    expect(away).toMatchObject({ start: 100n, end: 100n, problem: expect.stringMatching(/^no leader; the next/) })
  })
})

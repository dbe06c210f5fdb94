// Reads one partition: the backup must have every committed record between start and end once, and a gap with a reason
// for each unreadable part.
import { beforeEach, describe, expect, it } from 'vitest'
import {
  createSeededRandom,
  createSimClock,
  ProcessLife,
  VirtualTime,
} from '../../../../src/adapters/simulated/clock.ts'
import { GroupPositionCounter } from '../../../../src/backup/create/consumer-groups.ts'
import type { PartitionReadPlan } from '../../../../src/backup/create/end-offsets.ts'
import { FetchRetryBudget } from '../../../../src/backup/create/fetch-retries.ts'
import { createRateLimiter, FetchMemoryLimiter, FetchSizeEstimator } from '../../../../src/backup/create/fetcher.ts'
import type { BackupEvent } from '../../../../src/backup/create/options.ts'
import { createProgressTracker } from '../../../../src/backup/create/progress.ts'
import { PartitionBackupReader } from '../../../../src/backup/create/read-partition.ts'
import { SegmentSizePolicy } from '../../../../src/backup/create/segments.ts'
import { type InconsistentApplication, isPostponedGap } from '../../../../src/backup/format/manifest.ts'
import { KdrError } from '../../../../src/errors.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { BATCH_FIELD_OFFSET, walkBatches } from '../../../../src/model/batches/batch.ts'
import { decodeRecords } from '../../../../src/model/batches/records.ts'
import { UNREADABLE_OFFSET_CODE } from '../../../../src/ports/kafka-backup.ts'
import {
  FakeCluster,
  type FakePartition,
  makeBatch,
  makeCompactedBatch,
  makeFakePartition,
  makeTransactionMarker,
  resealBatch,
  TRANSACTIONAL_BIT,
} from '../../../helpers/fake-cluster.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

interface Late {
  readonly age?: number
  readonly batches?: readonly Buffer[]
}

let cluster: FakeCluster
let clock: ReturnType<typeof createSimClock>
beforeEach(() => {
  clock = createSimClock(new VirtualTime(), createSeededRandom(1, 'clock'), new ProcessLife(1))
  cluster = new FakeCluster()
})

const read = async (
  partition: FakePartition,
  change: Partial<PartitionReadPlan> & {
    readonly committed?: readonly bigint[]
    readonly maxBytes?: number
    readonly rack?: string
  } = {},
) => {
  if (!cluster.topics.has('t')) cluster.topic('t', partition)
  const { committed = [], maxBytes = 4 << 20, rack = null, ...rest } = change
  const plan: PartitionReadPlan = {
    topic: 't',
    partition: 0,
    topicId: 'id of t',
    leaderEpoch: 0,
    logStart: partition.logStart,
    start: partition.logStart,
    end: partition.lastStable,
    highWatermark: partition.highWatermark,
    since: null,
    problem: null,
    tail: null,
    neededBy: null,
    ...rest,
  }
  const stored: Buffer[] = []
  const [notes, lost]: [string[], string[]] = [[], []]
  const context = {
    backup: cluster.backup,
    kafka: cluster.kafka,
    clock,
    rack,
    report: (event: BackupEvent) => notes.push(spellCommands(event.type === 'note' ? event.text : '')),
    onCutLost: ({ what }: InconsistentApplication) => lost.push(what),
    progress: createProgressTracker([plan], clock, () => {}),
    throttle: createRateLimiter(null, { fetchBytes: maxBytes, parallel: 1 }, clock),
    memory: new FetchMemoryLimiter(64 << 20),
    sizeEstimator: new FetchSizeEstimator(),
    retryBudget: new FetchRetryBudget(clock),
    sink: {
      compression: 'none' as const,
      size: new SegmentSizePolicy(),
      write: async (path: string, pieces: readonly Buffer[]) => {
        // Copies late, to notice memory that was released too early.
        await new Promise((resolve) => setImmediate(resolve))
        stored.push(...pieces.map((piece) => Buffer.from(piece)))
        return { path, part: 1, offset: 0, length: 0, bytes: 0, sha256: '', encrypted: false }
      },
    },
  }
  const counter = new GroupPositionCounter(committed, plan.start)
  const backup = await new PartitionBackupReader(context, plan, counter, NO_ABORT).read()
  const offsets = [...walkBatches(Buffer.concat(stored))].flatMap(decodeRecords).map(({ offset }) => Number(offset))
  expect(cluster.unreleased).toBe(0)
  return { backup, offsets, notes, lost, places: committed.map((offset) => counter.indexOf(offset)) }
}

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at)

describe('backing up a partition', () => {
  it('stores every record, and computes totals from the batch headers', async () => {
    const { backup, offsets } = await read(
      makeFakePartition(makeBatch(0, 10), makeBatch(10, 30, { codec: 1 }), makeBatch(30, 31)),
    )
    expect(offsets).toEqual(range(0, 31))
    expect(backup).toMatchObject({
      records: 31,
      start: '0',
      end: '31',
      minTimestamp: 1000,
      maxTimestamp: 1030,
      holes: 0,
      gaps: [],
    })
    expect(backup.segments).toMatchObject([{ baseOffset: '0', lastOffset: '30', records: 31, batches: 3 }])
  })

  it('stores no segments for an empty partition', async () => {
    const { backup } = await read({ ...makeFakePartition(), logStart: 7n, highWatermark: 7n, lastStable: 7n })
    expect(backup).toMatchObject({ records: 0, start: '7', end: '7', minTimestamp: -1, segments: [], gaps: [] })
  })

  it('splits a large partition into segments, in offset order', async () => {
    const value = Buffer.alloc(1 << 20, 7)
    const { backup, offsets } = await read(
      makeFakePartition(...range(0, 20).map((at) => makeBatch(at, at + 1, { value }))),
    )
    expect(offsets).toEqual(range(0, 20))
    expect(backup.segments.length).toBeGreaterThan(3)
    expect(backup.segments.reduce((sum, { bytes }) => sum + bytes, 0)).toBe(backup.bytes)
  })

  it('stores a batch that is larger than the fetch size', async () => {
    const { offsets } = await read(
      makeFakePartition(makeBatch(0, 1, { value: Buffer.alloc(10 << 20) }), makeBatch(1, 2)),
    )
    expect(offsets).toEqual([0, 1])
  })

  it('omits transaction markers and aborted records, and counts their offsets as holes', async () => {
    const partition = makeFakePartition(
      makeBatch(0, 2),
      makeBatch(2, 5, { producerId: 5n, attributes: TRANSACTIONAL_BIT }),
      makeTransactionMarker(5, 5n, false),
      makeBatch(6, 8, { producerId: 5n, attributes: TRANSACTIONAL_BIT }),
      makeTransactionMarker(8, 5n, true),
      makeBatch(9, 10),
    )
    partition.aborted = [{ producerId: 5n, firstOffset: 2n }]
    const { backup, offsets, places } = await read(partition, { committed: [0n, 1n, 2n, 4n, 6n, 7n, 9n, 10n, 50n] })
    expect(offsets).toEqual([0, 1, 6, 7, 9])
    expect(backup.holes).toBe(5)
    expect(places).toEqual([0, 1, 2, 2, 2, 3, 4, 5, 5])
  })

  it('stops at the planned end offset, even if the log has grown or the last offsets have no visible records', async () => {
    const partition = makeFakePartition(
      makeBatch(0, 3),
      makeBatch(3, 5, { producerId: 5n, attributes: TRANSACTIONAL_BIT }),
      makeTransactionMarker(5, 5n, false),
      makeBatch(6, 9),
    )
    partition.aborted = [{ producerId: 5n, firstOffset: 3n }]
    const { backup, offsets } = await read(partition, { end: 6n })
    expect(offsets).toEqual([0, 1, 2])
    expect(backup).toMatchObject({ end: '6', gaps: [] })
  })

  it('skips offsets that compaction removed, including those at the end of the log', async () => {
    const partition = makeFakePartition(makeCompactedBatch(0, 10, [2, 5]), makeBatch(20, 22))
    partition.highWatermark = partition.lastStable = 30n
    cluster.topic('t', partition).configs = COMPACTED
    const { backup, offsets, places } = await read(partition, { committed: [2n, 3n, 6n, 15n, 25n] })
    expect(offsets).toEqual([2, 5, 20, 21])
    expect(backup).toMatchObject({ records: 4, holes: 18, gaps: [] })
    expect(places).toEqual([0, 1, 2, 2, 4])
  })

  it('trims batches that cross the start or end offset', async () => {
    const { backup, offsets } = await read(
      makeFakePartition(makeBatch(0, 10, { codec: 1 }), makeBatch(10, 20, { codec: 1 })),
      { start: 4n, end: 17n },
    )
    expect(offsets).toEqual(range(4, 17))
    expect(backup).toMatchObject({ records: 13, holes: 0 })
  })

  it('trims a compacted batch at the exact start offset', async () => {
    const { offsets, places } = await read(makeFakePartition(makeCompactedBatch(0, 10, [1, 2, 7])), {
      start: 2n,
      committed: [0n, 2n, 3n, 8n],
    })
    expect(offsets).toEqual([2, 7])
    expect(places).toEqual([null, 0, 1, 2])
  })
})

describe('backing up a compacted partition', () => {
  const appended = (partition: FakePartition, batch: Buffer): void => {
    partition.batches = [...partition.batches, batch]
    partition.highWatermark = partition.lastStable =
      BigInt(batch.readBigInt64BE(0)) + BigInt(batch.readInt32BE(23)) + 1n
  }

  it('reads on to the new log end offset if compaction replaced records with newer versions during the backup', async () => {
    const partition = makeFakePartition(makeBatch(0, 10), makeBatch(10, 20))
    cluster.topic('t', partition).configs = COMPACTED
    let fetches = 0
    cluster.onFetch = () => {
      fetches += 1
      // The producer writes a newer version of the record at offset 12, and the cleaner deletes the old one.
      if (fetches === 1) partition.batches = [makeBatch(0, 10), makeCompactedBatch(10, 20, [10, 11, 13, 19])]
      if (fetches === 1) appended(partition, makeBatch(20, 25))
      if (fetches === 1) partition.epoch = 3
    }
    const { backup, offsets, places } = await read(partition, {
      committed: [12n, 20n],
      maxBytes: 1,
      end: 20n,
      highWatermark: 20n,
    })
    expect(offsets).toEqual([...range(0, 12), 13, 19, ...range(20, 25)])
    expect(backup).toMatchObject({ end: '25', highWatermark: '25', leaderEpoch: 3, gaps: [] })
    expect(places).toEqual([12, 14])
  })

  it.each([
    ['compaction has removed nothing', {}, [makeBatch(0, 10)]],
    ["the topic's cleanup policy is delete", { 'cleanup.policy': 'delete' }, [makeCompactedBatch(0, 10, [1, 9])]],
  ])('reads only to the planned end offset if %s', async (_, configs, batches) => {
    const partition = makeFakePartition(...batches)
    cluster.topic('t', partition).configs = { ...COMPACTED, ...configs }
    cluster.onFetch = () => appended(partition, makeBatch(10, 15))
    const { backup } = await read(partition, { end: 10n })
    expect(backup).toMatchObject({ end: '10', gaps: [] })
  })

  it('reports a gap if compaction is faster than kdr can read', async () => {
    const partition = makeFakePartition(makeCompactedBatch(0, 10, [1, 9]))
    cluster.topic('t', partition).configs = COMPACTED
    cluster.onFetch = (_, offset) =>
      appended(partition, makeCompactedBatch(Number(offset) + 10, Number(offset) + 20, [Number(offset) + 12]))
    const { backup } = await read(partition, { end: 10n })
    expect(backup.gaps).toEqual([
      { from: backup.end, to: backup.end, why: expect.stringContaining('compaction is faster than kdr can read') },
    ])
  })

  it.each([
    ['takes longer than delete.retention.ms', {}, 61_000, {}, true],
    ['takes less than delete.retention.ms', {}, 30_000, {}, false],
    ['is short, but the previous backup is too old', {}, 30_000, { age: 40_000 }, true],
    ['is long, but the topic is not compacted', { 'cleanup.policy': 'delete' }, 61_000, {}, false],
    ['is long, but compaction has removed nothing', {}, 61_000, { batches: [makeBatch(0, 10)] }, false],
    ['is long and delete.retention.ms is 0', { 'delete.retention.ms': '0' }, 61_000, {}, true],
    ['is brief and delete.retention.ms is 0', { 'delete.retention.ms': '0' }, 2000, {}, false],
  ])(
    'decides whether tombstones may have been missed if reading the partition %s (configs %o)',
    async (_, configs, took, { age = 0, batches = [makeCompactedBatch(0, 10, [1, 9])] }: Late, missed) => {
      const partition = makeFakePartition(...batches)
      cluster.topic('t', partition).configs = { ...COMPACTED, 'delete.retention.ms': '60000', ...configs }
      cluster.onFetch = () => clock.sleep(took, NO_ABORT)
      const { backup } = await read(partition, age === 0 ? {} : { since: clock.now() - age })
      expect(backup.gaps).toEqual(
        missed ? [{ from: '10', to: '10', why: expect.stringContaining('deletes may be missing') }] : [],
      )
    },
  )

  it('reports a gap if kdr cannot read the current log end offset', async () => {
    const partition = makeFakePartition(makeCompactedBatch(0, 10, [1, 9]))
    cluster.topic('t', partition).configs = COMPACTED
    cluster.kafka.offsets = async () => {
      throw new KdrError('t-0 has no leader', { code: 'no-broker-answered' })
    }
    const { backup } = await read(partition)
    expect(backup.gaps).toEqual([{ from: '10', to: '10', why: expect.stringContaining('t-0 has no leader') }])
  })
})

describe('backing up a compacted partition with transactions', () => {
  const transactional = { producerId: 7n, attributes: TRANSACTIONAL_BIT }
  /** The cut is at offset 21, and the log has grown since. */
  const readGrownLog = (rolled: boolean) => {
    const partition = makeFakePartition(
      makeBatch(10, 20, transactional),
      makeTransactionMarker(20, 7n, true),
      makeBatch(21, 30, transactional),
      makeTransactionMarker(30, 7n, true),
    )
    cluster.topic('t', partition).configs['cleanup.policy'] = 'compact'
    const { fetchRaw } = cluster.backup
    // A response ends where its segment does.
    cluster.backup.fetchRaw = (at, offset, options) =>
      fetchRaw(at, offset, rolled && offset <= 20n ? { ...options, maxBytes: 1 } : options)
    return read(partition, { end: 21n, highWatermark: 21n })
  }

  it('stops at the end offset that was planned for a consistent backup if compaction cannot have reached that offset yet', async () => {
    expect(await readGrownLog(false)).toMatchObject({ offsets: range(10, 20), lost: [] })
  })

  it('reads past the planned end offset, and reports the topic as inconsistent, if compaction may have reached that offset', async () => {
    expect(await readGrownLog(true)).toMatchObject({ offsets: [...range(10, 20), ...range(21, 30)], lost: ['topic t'] })
  })
})

describe('backing up a partition that is partly unreadable', () => {
  it('reports a gap if the broker never returns the records', async () => {
    const partition = makeFakePartition(makeBatch(0, 10))
    partition.highWatermark = partition.lastStable = 30n
    const { backup, offsets } = await read(partition)
    expect(offsets).toEqual(range(0, 10))
    expect(backup.gaps).toEqual([
      { from: '10', to: '30', why: 'the broker returned no records, although its log is stable to offset 30' },
    ])
  })

  it('reports no gap if the broker is only slow', async () => {
    const partition = { ...makeFakePartition(makeBatch(0, 10)), batches: [] as Buffer[] }
    const waits: (number | undefined)[] = []
    const { fetchRaw } = cluster.backup
    cluster.backup.fetchRaw = (at, offset, options) => {
      waits.push(options.wait)
      if (waits.length === 8) partition.batches = [makeBatch(0, 10)]
      return fetchRaw(at, offset, options)
    }
    const { backup, offsets } = await read(partition)
    expect(offsets).toEqual(range(0, 10))
    expect(backup.gaps).toEqual([])
    expect(waits).toEqual([undefined, ...range(0, 7).map(() => 5000)])
  })

  it('reports an undecodable gap if the broker never sends a complete batch', async () => {
    cluster.onFetch = () => {
      throw new KdrError('t-0: the batch at offset 0 is incomplete', { code: 'corrupt-batch' })
    }
    const { backup } = await read(makeFakePartition(makeBatch(0, 10)))
    expect(backup.gaps).toEqual([{ from: '0', to: '10', why: 'undecodable: t-0: the batch at offset 0 is incomplete' }])
  })

  it('reports a gap up to the new log start offset after retention, and continues reading', async () => {
    const partition = makeFakePartition(makeBatch(0, 10), makeBatch(10, 20), makeBatch(20, 30))
    cluster.onFetch = () => {
      partition.logStart = 13n
    }
    const { backup, offsets } = await read(partition)
    expect(offsets).toEqual(range(13, 30))
    expect(backup).toMatchObject({ gaps: [{ from: '0', to: '13' }], logStart: '13', start: '0' })
    expect(backup.gaps[0]?.why).toContain('retention')
  })

  it('reports a gap only for a damaged batch, and keeps the records after it', async () => {
    const bad = makeBatch(10, 20)
    bad.writeUInt8(bad.readUInt8(80) ^ 1, 80)
    const { backup, offsets } = await read(makeFakePartition(makeBatch(0, 10), bad, makeBatch(20, 30)))
    expect(offsets).toEqual([...range(0, 10), ...range(20, 30)])
    expect(backup.gaps).toEqual([{ from: '10', to: '20', why: 'undecodable: the checksum of the batch does not hold' }])
  })

  it('resumes at the next readable offset after a batch with a damaged length', async () => {
    const bad = makeBatch(10, 20)
    bad.writeInt32BE(12, AT_LENGTH)
    const { backup, offsets } = await read(makeFakePartition(makeBatch(0, 10), bad, makeBatch(20, 30)))
    expect(offsets).toEqual([...range(0, 10), ...range(20, 30)])
    expect(backup.gaps).toMatchObject([{ from: '10', to: '20' }])
  })

  it('skips only the segments that the leader cannot read, and reports the error immediately', async () => {
    cluster.onFetch = (_, offset) => {
      if ([1, 3].includes(Number(offset / 1000n)))
        throw new KdrError('t-0: the leader answers UNKNOWN_SERVER_ERROR', { code: UNREADABLE_OFFSET_CODE })
    }
    const batches = range(0, 50).map((at) => makeBatch(at * 100, at * 100 + 100))
    const { backup, offsets, notes } = await read(makeFakePartition(...batches), { maxBytes: 1 })
    expect(offsets).toEqual([...range(0, 1000), ...range(2000, 3000), ...range(4000, 5000)])
    expect(backup.gaps).toMatchObject([
      { from: '1000', to: '2000' },
      { from: '3000', to: '4000' },
    ])
    expect(notes).toEqual([expect.stringContaining('UNKNOWN_SERVER_ERROR')])
  })

  it('reports no gap if a second fetch returns the batch undamaged', async () => {
    const good = makeBatch(0, 10)
    const bad = Buffer.from(good)
    bad.writeUInt8(bad.readUInt8(80) ^ 1, 80)
    const partition = makeFakePartition(bad)
    let fetches = 0
    cluster.onFetch = () => {
      fetches += 1
      if (fetches === 2) partition.batches[0] = good
    }
    const { backup, offsets } = await read(partition)
    expect(offsets).toEqual(range(0, 10))
    expect(backup.gaps).toEqual([])
  })

  it('refetches from the leader if a follower returned damaged data', async () => {
    const bad = makeBatch(0, 10)
    bad.writeUInt8(bad.readUInt8(80) ^ 1, 80)
    const racks: (string | null)[] = []
    cluster.onFetch = (_, __, { rack }) => racks.push(rack)
    await read(makeFakePartition(bad), { rack: 'a' })
    expect(racks).toEqual(['a', null])
  })

  it('skips only the marker if a transaction marker is unreadable', async () => {
    const bad = makeTransactionMarker(10, 5n, false)
    bad.writeUInt8(0xff, BATCH_FIELD_OFFSET.records)
    const aborted = makeBatch(8, 10, { producerId: 5n, attributes: TRANSACTIONAL_BIT })
    const later = makeBatch(11, 13, { producerId: 5n, attributes: TRANSACTIONAL_BIT })
    const partition = makeFakePartition(
      makeBatch(0, 8),
      aborted,
      resealBatch(bad),
      later,
      makeTransactionMarker(13, 5n, true),
      makeBatch(14, 15),
    )
    cluster.onFetch = (_, offset) => {
      partition.aborted = offset <= 10n ? [{ producerId: 5n, firstOffset: 8n }] : []
    }
    const { backup, offsets } = await read(partition)
    expect(offsets).toEqual([...range(0, 8), 11, 12, 14])
    expect(backup.gaps).toMatchObject([{ from: '10', to: '11', why: expect.stringContaining('undecodable') }])
  })

  it('reports a gap to the end offset if the topic was deleted', async () => {
    const value = Buffer.alloc(3 << 20)
    cluster.onFetch = (_, offset) => {
      if (offset > 0n) cluster.topics.delete('t')
    }
    const { backup, offsets } = await read(makeFakePartition(makeBatch(0, 1, { value }), makeBatch(1, 2, { value })))
    expect(offsets).toEqual([0])
    expect(backup.gaps).toMatchObject([{ from: '1', to: '2', why: expect.stringContaining('deleted') }])
  })

  it('reports a gap to the end offset if the partition has no leader for too long', async () => {
    cluster.onFetch = (_, offset) => {
      if (offset > 0n) throw new KdrError('t-0 has no leader', { code: 'no-leader' })
    }
    const value = Buffer.alloc(3 << 20)
    const { backup, offsets } = await read(makeFakePartition(makeBatch(0, 1, { value }), makeBatch(1, 2, { value })))
    expect(offsets).toEqual([0])
    expect(backup.gaps).toEqual([{ from: '1', to: '2', why: 't-0 has no leader' }])
  })

  const noLeader = (code?: KdrError['code']) =>
    new KdrError('t-0 cannot be read', { code: 'no-leader', cause: code && new KdrError(code, { code }) })

  it('ends where a broker has fallen silent, so that the next backup continues there', async () => {
    cluster.onFetch = (_, offset) => {
      if (offset > 0n) throw noLeader('broker-silent')
    }
    const { backup, offsets } = await read(makeFakePartition(makeBatch(0, 1), makeBatch(1, 2)), { maxBytes: 1 })
    expect([offsets, backup.end, backup.gaps.map(isPostponedGap)]).toEqual([[0], '1', [true]])
  })

  it.each([
    ['elections of 20 s', noLeader(), 20_000],
    ['silences of 4 min', noLeader('broker-silent'), 240_000],
  ])('outlasts several %s with progress between them', async (_, error, lasts) => {
    const firstAsked = new Map<bigint, number>()
    cluster.onFetch = (__, offset) => {
      const since = firstAsked.get(offset) ?? clock.monotonic()
      firstAsked.set(offset, since)
      if (clock.monotonic() - since < lasts) throw error
    }
    const { offsets } = await read(makeFakePartition(...range(0, 4).map((at) => makeBatch(at, at + 1))), {
      maxBytes: 1,
    })
    expect(offsets).toEqual(range(0, 4))
  })

  it.each([
    ['a silent broker', 300, noLeader('broker-silent')],
    ['a broker that is down', 30, noLeader('broker-refused')],
    ['a partition without a leader', 30, noLeader()],
    ['an unreadable segment', 30, new KdrError('unreadable', { code: UNREADABLE_OFFSET_CODE })],
  ])('gives up %s after %i s, and does not wait again for the next partition', async (_, limit, error) => {
    const budget = new FetchRetryBudget(clock)
    const attempts = budget.begin()
    let waited = 0
    for (; attempts.spend(error); waited += 1) {
      await clock.sleep(1000)
      // A fetch from a healthy broker.
      budget.begin().renew()
    }
    expect(waited).toBe(limit)
    expect(budget.begin().spend(error)).toBe(false)
  })

  it('reports no gap if a leader returns in time', async () => {
    let away = 4
    cluster.onFetch = () => {
      away -= 1
      if (away > 0) throw new KdrError('t-0 has no leader', { code: 'no-leader' })
    }
    const { backup, offsets } = await read(makeFakePartition(makeBatch(0, 5)))
    expect(offsets).toEqual(range(0, 5))
    expect(backup.gaps).toEqual([])
  })

  it('reports a gap to the end offset if the log was truncated', async () => {
    const partition = makeFakePartition(makeBatch(0, 5), makeBatch(5, 10))
    cluster.onFetch = () => {
      partition.batches = [makeBatch(0, 5)]
      partition.highWatermark = partition.lastStable = 5n
    }
    const { backup, offsets } = await read(partition)
    expect(offsets).toEqual(range(0, 5))
    expect(backup.gaps).toMatchObject([{ from: '5', to: '10', why: expect.stringContaining('truncated') }])
  })
})

const AT_LENGTH = 8
const COMPACTED = { 'cleanup.policy': 'compact' }

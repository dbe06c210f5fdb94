// The batches that a restore sends from a segment: unchanged ones if Kafka accepts them, and every record once.

import { execFileSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { splitByExpandedSize } from '../../../../src/backup/read/segment-parts.ts'
import { buildLoadModeConfigs } from '../../../../src/backup/restore/topic-configs.ts'
import {
  BATCH_ATTRIBUTE,
  BATCH_FIELD_OFFSET,
  type BatchView,
  walkBatches,
} from '../../../../src/model/batches/batch.ts'
import { CODEC_ZSTD, MAX_EXPANDED_BYTES } from '../../../../src/model/batches/compression.ts'
import { type DecodedRecord, decodeRecords, encodeBatches } from '../../../../src/model/batches/records.ts'
import { type RepackOptions, repackBatches } from '../../../../src/model/batches/repack.ts'
import { MIB } from '../../../../src/units.ts'
import { makeStoredRecord, repackAll, updateBatchCrc } from '../../../helpers/batches.ts'

const T0 = 1_767_225_600_000

const record = (offset: number, size = 8000): DecodedRecord => ({
  offset: BigInt(offset),
  timestamp: T0 + offset,
  key: offset % 2 === 0 ? null : Buffer.from(`k${offset}`),
  value: offset % 5 === 0 ? null : Buffer.alloc(size, `${offset} `),
  headers: [{ key: Buffer.from('h'), value: null }],
})

const batch = (from: number, to: number, { codec = 0, size = 8000 } = {}): Buffer => {
  const records = Array.from({ length: to - from }, (_, at) => record(from + at, size))
  const [only] = encodeBatches(records, { codec, maxBytes: 1 << 24 })
  const bytes = only?.batch ?? Buffer.alloc(0)
  bytes.writeBigInt64BE(BigInt(from), BATCH_FIELD_OFFSET.baseOffset)
  return bytes
}

const withAttribute = (bytes: Buffer, bit: number): Buffer => {
  bytes.writeInt16BE(bytes.readInt16BE(BATCH_FIELD_OFFSET.attributes) | bit, BATCH_FIELD_OFFSET.attributes)
  return bytes
}

/** The batch as Java's producer writes it if its codec is lz4, which could not make it smaller. */
const inFrame = (plain: Buffer, offset: number): Buffer => {
  const records = plain.subarray(BATCH_FIELD_OFFSET.records)
  const size = Buffer.alloc(4)
  size.writeUInt32LE(records.length + 0x80000000)
  const bytes = Buffer.concat([
    plain.subarray(0, BATCH_FIELD_OFFSET.records),
    Buffer.from('04224d18604082', 'hex'),
    size,
    records,
    Buffer.alloc(4),
  ])
  bytes.writeInt32BE(bytes.length - BATCH_FIELD_OFFSET.leaderEpoch, BATCH_FIELD_OFFSET.length)
  bytes.writeInt16BE(3, BATCH_FIELD_OFFSET.attributes)
  bytes.writeBigInt64BE(BigInt(offset), BATCH_FIELD_OFFSET.baseOffset)
  return bytes
}

/** A batch whose last offset is after its last record, as after compaction. */
const hollow = (bytes: Buffer): Buffer => {
  bytes.writeInt32BE(bytes.readInt32BE(BATCH_FIELD_OFFSET.lastOffsetDelta) + 1, BATCH_FIELD_OFFSET.lastOffsetDelta)
  return bytes
}

const read = (batches: readonly Buffer[], shape: Partial<RepackOptions> = {}) => {
  const pieces = repackAll(batches, shape)
  const views = pieces.flatMap(({ batch: bytes }) => [...walkBatches(bytes)])
  expect(views.map(({ count }) => count)).toEqual(pieces.map(({ count }) => count))
  return {
    pieces,
    views,
    times: views.flatMap((view: BatchView) => decodeRecords(view).map(({ timestamp }) => Number(timestamp) - T0)),
  }
}

const range = (from: number, to: number): readonly number[] => Array.from({ length: to - from }, (_, at) => from + at)

describe('preparing the stored batches of a segment for a restore', () => {
  it('passes large batches through unchanged', () => {
    const batches = [
      batch(0, 3, { size: 80_000 }),
      batch(3, 9, { codec: 1, size: 80_000 }),
      batch(9, 12, { size: 80_000 }),
    ]
    expect(read(batches).pieces.map(({ batch: bytes }) => bytes)).toEqual(batches)
  })

  it('merges small uncompressed batches, and keeps their order relative to compressed batches', () => {
    const packed = batch(60, 66, { codec: 1, size: 5000 })
    const { pieces, times } = read([
      ...range(0, 20).map((at) => batch(at * 3, at * 3 + 3)),
      packed,
      batch(66, 69),
      batch(69, 72),
    ])
    expect(pieces.map(({ count }) => count)).toEqual([60, 6, 6])
    expect(pieces[1]?.batch).toEqual(packed)
    expect(times).toEqual(range(0, 72))
  })

  it('merges lz4 batches only if lz4 did not actually compress them', () => {
    const random = (from: number, to: number): DecodedRecord[] =>
      range(from, to).map((at) => ({
        ...record(at),
        value: Buffer.concat(range(0, 250).map((part) => createHash('sha256').update(`${at} ${part}`).digest())),
      }))
    const noise = range(0, 10).map((at) => {
      const [only] = encodeBatches(random(at * 2, at * 2 + 2), { codec: 0, maxBytes: 1 << 24 })
      return inFrame(only?.batch ?? Buffer.alloc(0), at * 2)
    })
    const packed = [batch(20, 40, { codec: 3 }), batch(40, 60, { codec: 3 })]
    const { pieces, views, times } = read([...noise, ...packed])
    expect(pieces.map(({ count }) => count)).toEqual([20, 20, 20])
    expect(times).toEqual(range(0, 60))
    expect(
      views
        .flatMap((view) => decodeRecords(view))
        .slice(0, 20)
        .map(({ value }) => value),
    ).toEqual(random(0, 20).map(({ value }) => value))
  })

  it('merges batches up to 512 KiB', () => {
    const batches = range(0, 100).map((at) => batch(at * 3, at * 3 + 3, { size: 6000 }))
    const { pieces, times } = read(batches)
    expect(times).toEqual(range(0, 300))
    expect(pieces.map(({ batch: bytes }) => bytes.length <= 512 * 1024)).not.toContain(false)
    const total = Buffer.concat(batches).length
    expect(pieces.length).toBe(Math.ceil(total / (512 * 1024 - (batches[0]?.length ?? 0))))
  })

  it('renumbers a compacted batch to consecutive offsets, and keeps the order of records', () => {
    const { views, times } = read([batch(0, 3), hollow(batch(3, 6)), batch(7, 9)])
    expect(times).toEqual([...range(0, 6), 7, 8])
    expect(
      views.map(({ count, lastOffset, baseOffset }) => BigInt(count) === lastOffset - baseOffset + 1n),
    ).not.toContain(false)
  })

  it('converts LogAppendTime timestamps to CreateTime', () => {
    const { views, times } = read([withAttribute(batch(0, 4), BATCH_ATTRIBUTE.logAppendTime)])
    expect(times).toEqual([3, 3, 3, 3])
    expect(views[0]?.logAppendTime).toBe(false)
  })

  it('merges many very small batches into one', () => {
    const { pieces, times } = read(range(0, 50).map((at) => batch(at, at + 1, { size: 100 })))
    expect(pieces.length).toBe(1)
    expect(times).toEqual(range(0, 50))
  })

  it('merges tiny batches whatever their codec, into the codec of most compressed records', () => {
    const codecs = [0, 3, 0, 1, 0, 3, 2]
    const { views, times } = read(
      range(0, 700).map((at) => batch(at * 2, at * 2 + 2, { codec: codecs[at % 7] ?? 0, size: 200 })),
    )
    expect(views.map(({ codec }) => codec)).toEqual([3])
    expect(times).toEqual(range(0, 1400))
  })

  it('compresses nothing for one compressed batch among many others', () => {
    const { views } = read(range(0, 50).map((at) => batch(at, at + 1, { codec: at === 7 ? 1 : 0, size: 200 })))
    expect(views.map(({ codec, count }) => [codec, count])).toEqual([[0, 50]])
  })

  it.each([1, 2, 3])('keeps a batch and a record that are larger than a merged batch, with codec %i', (codec) => {
    const tiny = (from: number) => range(from, from + 50).map((at) => batch(at, at + 1, { codec, size: 200 }))
    const { views, times } = read([
      ...tiny(0),
      batch(50, 151, { codec }),
      batch(151, 152, { codec, size: 600_000 }),
      ...tiny(152),
    ])
    expect(times).toEqual(range(0, 202))
    const alone = views.filter(({ count }) => count === 1).flatMap(decodeRecords)
    expect(alone.map(({ value }) => value?.length)).toEqual([600_000])
  })

  it('refuses a batch whose last record would otherwise be taken for one of the next batch', () => {
    const withCount = (bytes: Buffer, count: number) => {
      bytes.writeInt32BE(count, BATCH_FIELD_OFFSET.count)
      return bytes
    }
    const batches = [withCount(batch(1, 4, { codec: 3 }), 2), withCount(batch(6, 9, { codec: 3 }), 4)]
    expect(() => read(batches)).toThrow('the record batch at offset 1 is damaged')
  })

  it.each(range(0, 13))('skips the first %i records on request', (skip) => {
    const batches = [
      batch(0, 3),
      hollow(batch(3, 6)),
      batch(7, 12),
      withAttribute(batch(12, 13), BATCH_ATTRIBUTE.logAppendTime),
    ]
    expect(read(batches, { skip }).times).toEqual([...range(0, 6), ...range(7, 13)].slice(skip))
  })

  it('omits records whose timestamp is after --to-time, even in the middle of the log, and also if the first records are skipped', () => {
    const batches = [batch(0, 3), batch(10, 14), batch(4, 8)]
    expect(read(batches, { toTime: T0 + 11 }).times).toEqual([0, 1, 2, 10, 11, 4, 5, 6, 7])
    expect(read(batches, { toTime: T0 + 11, skip: 4 }).times).toEqual([11, 4, 5, 6, 7])
  })
})

it('keeps a batch within the limit of the load, although it grows when kdr encodes it again', () => {
  // The repeat is too far away for kdr's own window.
  const half = randomBytes(3 * MIB)
  const record = { ...makeStoredRecord(0n, ''), value: Buffer.concat([half, half]) }
  const plain = encodeBatches([record], { codec: 0, maxBytes: MIB })[0]!.batch
  const { records, length, attributes } = BATCH_FIELD_OFFSET
  const stored = Buffer.concat([
    plain.subarray(0, records),
    execFileSync('zstd', ['-c', '--long=23'], { input: plain.subarray(records), maxBuffer: 8 * MIB }),
  ])
  stored.writeInt32BE(stored.length - length - 4, length)
  stored.writeInt16BE(CODEC_ZSTD | BATCH_ATTRIBUTE.logAppendTime, attributes)

  const [sent] = repackAll([updateBatchCrc(stored)])
  expect(sent?.batch.length).toBeGreaterThan(stored.length + MIB)
  expect(sent?.batch.length).toBeLessThan(Number(buildLoadModeConfigs({}, stored.length, null)['max.message.bytes']))
})

describe.each([0, 1, 2, 3, 4])('the backlog of a share group, with codec %i', (codec) => {
  const makeLog = () => range(0, 6).map((at) => batch(at * 4, at * 4 + 3, { codec, size: 200 }))
  const count = (batches: readonly Buffer[], options: Partial<RepackOptions> = {}) =>
    read(batches, { unmergedFrom: 10n, ...options }).pieces.map((piece) => piece.count)

  it('keeps its batches, from the one with the first unfinished record on', () => {
    expect(count(makeLog())).toEqual([6, 3, 3, 3, 3])
    expect(count(makeLog(), { unmergedFrom: 11n })).toEqual([9, 3, 3, 3])
  })

  it('keeps apart the batches that must be written again', () => {
    expect(count(makeLog().map(hollow))).toEqual([6, 3, 3, 3, 3])
    expect(count(makeLog().map((each) => withAttribute(each, BATCH_ATTRIBUTE.logAppendTime)))).toEqual([6, 3, 3, 3, 3])
    expect(count(makeLog().map(hollow), { skip: 7, toTime: T0 + 20 })).toEqual([2, 3, 3, 1])
  })
})

describe.each([1, 2, 3, 4])('records that codec %i shrinks very much', (codec) => {
  const makeLog = () => range(0, 200).map((at) => hollow(batch(at, at + 1, { codec, size: 160_000 })))

  it('are repacked a few megabytes at a time, and all arrive', () => {
    const log = makeLog()
    const { batches } = repackBatches(Buffer.concat(log), { averageBatchBytes: 1000, skip: 0, toTime: null })
    const records = batches.reduce((sum, each) => sum + each.count, 0)
    // Every fifth record has no value.
    expect(records * 0.8 * 160_000).toBeLessThan(1.5 * MAX_EXPANDED_BYTES)
    expect(read(log).times).toEqual(range(0, 200))
  })

  it('are decoded a few megabytes at a time', async () => {
    const [segment, parts] = [Buffer.concat(makeLog()), [] as Buffer[]]
    for await (const part of splitByExpandedSize(segment)) parts.push(part)
    expect(parts.length).toBeGreaterThanOrEqual(3)
    expect(Buffer.concat(parts).equals(segment)).toBe(true)
  })
})

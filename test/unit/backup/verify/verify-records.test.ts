// Compares the records of an archive with its manifest: kdr must find and name every difference.
import { describe, expect, it } from 'vitest'
import { PartitionTally } from '../../../../src/backup/create/segments.ts'
import type {
  ArchiveManifest,
  ArchiveSegment,
  BackupMetadata,
  PartitionBackup,
} from '../../../../src/backup/format/manifest.ts'
import type { BackupArchive } from '../../../../src/backup/read/read-archive.ts'
import { flattenFindings } from '../../../../src/backup/read/verifications.ts'
import { verifyArchiveRecords } from '../../../../src/backup/verify/verify-records.ts'
import { BATCH_ATTRIBUTE, BATCH_FIELD_OFFSET, crc32c, walkBatches } from '../../../../src/model/batches/batch.ts'
import { type DecodedRecord, encodeBatches } from '../../../../src/model/batches/records.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { makeEmptyManifest, SAMPLE_METADATA } from '../../../helpers/sample-archive.ts'

const NAME = 'full_backup_20261123_031500'
const TIME = 1_700_000_000_000

const record = (offset: number, value: Buffer | null = Buffer.from(`value ${offset}`)): DecodedRecord => ({
  offset: BigInt(offset),
  timestamp: TIME + offset,
  key: null,
  value,
  headers: [],
})

const batchesOf = (records: readonly DecodedRecord[]): Buffer =>
  Buffer.concat(
    encodeBatches(records, { codec: 0, maxBytes: 1 << 20 }).map(({ batch, baseOffset }) => {
      batch.writeBigInt64BE(baseOffset, 0)
      return batch
    }),
  )

interface Change {
  readonly segment?: Partial<ArchiveSegment>
  readonly partition?: Partial<PartitionBackup>
  readonly bytes?: (bytes: Buffer) => Buffer
  readonly metadata?: Partial<BackupMetadata>
}

const flipped = (bytes: Buffer): Buffer => {
  bytes.writeUInt8(bytes.readUInt8(70) ^ 1, 70)
  return bytes
}

/** Two batches of orders-0 with the offsets 0 to 4 and 7 to 9, so two offsets are missing. */
const archive = (
  change: Change = {},
  records: readonly DecodedRecord[] = [0, 1, 2, 3, 4].map((at) => record(at)),
): BackupArchive => {
  const first = batchesOf(records)
  const second = batchesOf([7, 8, 9].map((at) => record(at)))
  const bytes = Buffer.concat([first, second])
  const segment: ArchiveSegment = {
    path: 'data/orders/0/00000000000000000000.seg',
    baseOffset: '0',
    lastOffset: '9',
    records: 8,
    batches: 2,
    minTimestamp: TIME,
    maxTimestamp: TIME + 9,
    bytes: bytes.length,
    ...change.segment,
  }
  const partition: PartitionBackup = {
    topic: 'orders',
    partition: 0,
    topicId: null,
    leaderEpoch: 0,
    logStart: '0',
    start: '0',
    end: '10',
    highWatermark: '10',
    records: 8,
    bytes: bytes.length,
    minTimestamp: TIME,
    maxTimestamp: TIME + 9,
    largestBatch: Math.max(first.length, second.length),
    holes: 2,
    gaps: [],
    segments: [segment],
    ...change.partition,
  }
  const manifest: ArchiveManifest = {
    ...makeEmptyManifest(NAME, { id: 'c', sequence: 0, parent: null }),
    partitions: [partition],
  }
  return {
    backupManifest: { name: NAME } as BackupArchive['backupManifest'],
    manifest,
    entry: async () => Buffer.alloc(0),
    segment: async () => ({ bytes: change.bytes?.(Buffer.from(bytes)) ?? bytes, release: () => {} }),
    metadata: async () => ({
      ...SAMPLE_METADATA,
      topics: SAMPLE_METADATA.topics.map((topic) => ({ ...topic, id: null, partitions: 1 })),
      ...change.metadata,
    }),
  }
}

const said = async (given: BackupArchive): Promise<string> => {
  const { problems } = flattenFindings((await verifyArchiveRecords(given, () => {}, NO_ABORT)).found)
  return problems.map(({ what, where }) => `${where}: ${what}`).join('\n')
}

const groups = (offset: string, archivedIndex: number | null, partition = 0): BackupMetadata['groups'] => [
  {
    group: 'billing',
    state: 'Empty',
    protocolType: 'consumer',
    offsets: [{ topic: 'orders', partition, offset, leaderEpoch: -1, metadata: null, archivedIndex }],
  },
]

it('finds no problem in an intact archive', async () => {
  expect(await verifyArchiveRecords(archive(), () => {}, NO_ABORT)).toEqual({ found: [], partitions: 1, records: 8 })
})

describe('the delete horizon of a batch', () => {
  /** 5 ms after the first record. */
  const setHorizon = (bytes: Buffer): Buffer => {
    const [first] = walkBatches(bytes)
    const batch = bytes.subarray(0, first?.bytes.length)
    batch.writeInt16BE(BATCH_ATTRIBUTE.deleteHorizon, BATCH_FIELD_OFFSET.attributes)
    batch.writeBigInt64BE(BigInt(TIME + 5), BATCH_FIELD_OFFSET.firstTimestamp)
    // Length, attributes, then the timestamp delta of the first record: -5 as a zigzag varint.
    batch.writeUInt8(9, BATCH_FIELD_OFFSET.records + 2)
    batch.writeUInt32BE(crc32c(batch.subarray(BATCH_FIELD_OFFSET.attributes)), BATCH_FIELD_OFFSET.crc)
    return bytes
  }

  it('does not use the delete horizon as the timestamp of the first record', () => {
    const tally = new PartitionTally()
    for (const batch of walkBatches(setHorizon(batchesOf([record(0)])))) tally.add(batch)
    expect(tally.totals).toMatchObject({ minTimestamp: TIME, maxTimestamp: TIME })
  })

  it.each([TIME, TIME + 5])(
    "reports no damage whether the manifest has the record's timestamp or the delete horizon: %i",
    async (minTimestamp) => {
      expect(await said(archive({ bytes: setHorizon, segment: { minTimestamp }, partition: { minTimestamp } }))).toBe(
        '',
      )
    },
  )
})

describe('verifying the records of an archive', () => {
  const cases: readonly [what: string, change: Change, says: string][] = [
    ['a flipped byte in a batch', { bytes: flipped }, 'the batch at offset 0 has a wrong CRC-32C'],
    ['a truncated segment', { bytes: (bytes) => bytes.subarray(0, -3) }, 'bytes are not a complete batch'],
    ['a wrong record count for a segment', { segment: { records: 9 } }, 'the manifest says 9 records, but kdr found 8'],
    ['a wrong batch count', { segment: { batches: 3 } }, 'the manifest says 3 batches, but kdr found 2'],
    [
      'a wrong record count for a partition',
      { partition: { records: 7 } },
      'orders-0: the manifest says 7 records, but kdr found 8',
    ],
    [
      'a wrong timestamp',
      { segment: { maxTimestamp: TIME } },
      `the manifest says ${TIME} as its latest timestamp, but kdr found ${TIME + 9}`,
    ],
    [
      'a wrong count of offsets without a record',
      { partition: { holes: 0 } },
      'the manifest says 0 offsets without a record, but kdr found 2',
    ],
    ["records after the partition's end offset", { partition: { end: '9' } }, 'its last offset is 9, after its end 9'],
    [
      "records before the partition's start offset",
      { partition: { start: '3' } },
      'the batch at offset 0 begins before 3',
    ],
    [
      'a topic that is missing from the metadata',
      { metadata: { topics: [] } },
      'metadata/topics.json: it lacks orders',
    ],
    [
      'a committed offset for a partition that is not in the backup',
      { metadata: { groups: groups('3', 3, 7) } },
      'group billing has an offset in orders-7',
    ],
    [
      'a committed offset that would skip records after a restore',
      { metadata: { groups: groups('8', 8) } },
      'group billing should have 8 records before its offset 8, but there are 6',
    ],
  ]
  it.each(cases)('detects %s', async (_, change, says) => {
    expect(await said(archive(change))).toContain(says)
  })

  it('detects two swapped batches', async () => {
    const swapped = (bytes: Buffer): Buffer => {
      const length = bytes.readInt32BE(8) + 12
      return Buffer.concat([bytes.subarray(length), bytes.subarray(0, length)])
    }
    expect(await said(archive({ bytes: swapped }))).toContain('the batch at offset 0 begins before 10')
  })
})

describe('warnings when verifying the records of an archive', () => {
  const warnings = async (given: BackupArchive) =>
    flattenFindings((await verifyArchiveRecords(given, () => {}, NO_ABORT)).found).warnings.map(({ what }) => what)

  it('warns about a group whose committed offset is beyond the log end offset', async () => {
    expect(await warnings(archive({ metadata: { groups: groups('50', 8) } }))).toEqual([
      expect.stringContaining('group billing has committed offset 50, after the end of the log at 10'),
    ])
  })

  it('warns about schema ids that have no schema in the backup', async () => {
    const value = Buffer.concat([Buffer.from([0, 0, 0, 0, 42]), Buffer.from('avro')])
    const records = [0, 1, 2, 3, 4].map((at) => record(at, value))
    const first = batchesOf(records).length
    const sized = {
      segment: { bytes: 0 },
      partition: { bytes: first + batchesOf([7, 8, 9].map((at) => record(at))).length, largestBatch: first },
    }
    expect(await warnings(archive({ ...sized, metadata: { schemas: { versions: [{ id: 7 }] } } }, records))).toEqual([
      expect.stringContaining('5 keys or values seem to use schemas'),
    ])
    expect(await warnings(archive({ ...sized, metadata: { schemas: { versions: [{ id: 42 }] } } }, records))).toEqual(
      [],
    )
    expect(await warnings(archive(sized, records))).toEqual([])
  })
})

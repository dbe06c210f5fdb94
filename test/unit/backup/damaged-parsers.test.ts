// kdr's own parsers for archives and copies of disks, with damage that no checksum shows: they must return a value or
// an error with a code, quickly and with little memory.
import { gzipSync } from 'node:zlib'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { parseBackupManifest } from '../../../src/backup/format/backup-manifest.ts'
import { buildTarHeader, computeTarPadding } from '../../../src/backup/format/layout.ts'
import type { ArchiveManifest } from '../../../src/backup/format/manifest.ts'
import { openLegacyArchive } from '../../../src/backup/legacy/legacy-archive.ts'
import { streamLegacyRecords } from '../../../src/backup/legacy/read-legacy.ts'
import { computeCoverage } from '../../../src/backup/prune/inventory.ts'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import { listStoredPartitions } from '../../../src/backup/read/stored-partitions.ts'
import { verifyArchiveFiles } from '../../../src/backup/read/verify-file.ts'
import { decodeSavedSurvey, manifestToSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import { verifyArchiveRecords } from '../../../src/backup/verify/verify-records.ts'
import { KdrError } from '../../../src/errors.ts'
import { replayZooKeeperFiles } from '../../../src/model/formats/zookeeper-data.ts'
import { serializeSavedSurvey } from '../../../src/model/saved-survey.ts'
import { FORGED_SEGMENT_PATH, forgeArchive } from '../../helpers/forged-archive.ts'
import { FUZZ_RUNS, FUZZ_SEED, fuzzParser } from '../../helpers/fuzz.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { makeEmptyManifest, makeRawBatch, SAMPLE_METADATA } from '../../helpers/sample-archive.ts'
import {
  appendChecksum,
  encodeCreateTxn,
  encodeDataTree,
  encodeField,
  encodeFileHeader,
  encodeInt32,
  encodeInt64,
  encodeLogEntry,
  encodeSetDataTxn,
  encodeSnapshot,
  encodeTxn,
} from '../../helpers/zookeeper-files.ts'

/** The number of cases for tests that take some milliseconds each. */
const FEW = Math.ceil(FUZZ_RUNS / 10)

const own = (error: unknown): boolean => error instanceof KdrError

describe("fuzzing a copy of ZooKeeper's data", () => {
  const nodes = { '': '', '/brokers/topics/orders': '{"partitions":{"0":[1,2,3]}}' }
  it("throws only kdr's own errors on a damaged snapshot with a valid checksum", () =>
    fuzzParser(
      encodeDataTree(nodes),
      (bytes) => replayZooKeeperFiles([{ name: 'snapshot.0', content: appendChecksum(bytes) }]),
      own,
    ))

  it("throws only kdr's own errors on a damaged transaction with a valid checksum", () => {
    const several = Buffer.concat([
      encodeInt32(2),
      encodeInt32(5),
      encodeField(encodeSetDataTxn('/a', 'x')),
      encodeInt32(1),
      encodeField(encodeCreateTxn('/b', 'y')),
    ])
    const body = Buffer.concat([
      encodeInt64(1n),
      encodeInt32(1),
      encodeInt64(5n),
      encodeInt64(1000n),
      encodeInt32(14),
      several,
    ])
    const files = (bytes: Buffer) => [
      { name: 'snapshot.0', content: encodeSnapshot(nodes) },
      { name: 'log.1', content: Buffer.concat([encodeFileHeader('ZKLG'), encodeLogEntry(bytes)]) },
    ]
    return fuzzParser(body, (bytes) => replayZooKeeperFiles(files(bytes)), own)
  })

  it("throws only kdr's own errors on a transaction log with wrong checksums", () => {
    const log = Buffer.concat([
      encodeFileHeader('ZKLG'),
      encodeTxn(1n, 5, encodeSetDataTxn('/a', 'x')),
      encodeTxn(2n, 2, encodeField('/a')),
      Buffer.alloc(100),
    ])
    return fuzzParser(
      log,
      (bytes) =>
        replayZooKeeperFiles([
          { name: 'snapshot.0', content: encodeSnapshot(nodes) },
          { name: 'log.1', content: bytes },
        ]),
      own,
    )
  })
})

describe('fuzzing an archive of the legacy backup script', () => {
  const NAME = 'full_backup_20250102_030405'
  const text =
    'CreateTime:5\tPartition:2\tOffset:7\tkey\tvalue\nmore\nCreateTime:6\tPartition:0\tOffset:1\tnull\tnull\n'
  const manifest = JSON.stringify({
    backup_date: '2025-01-02T03:04:05Z',
    backup_type: 'full',
    kafka_brokers: 'k:9092',
    topics: ['orders'],
  })
  const parts = (changed: Readonly<Record<string, Buffer>>): Readonly<Record<string, Buffer>> => ({
    'backup-manifest.json': Buffer.from(manifest),
    'billing-offsets.txt': Buffer.from('billing orders 0 7 9 2 - - -\n'),
    'orders/orders-metadata.txt': Buffer.from(
      'Topic: orders\tTopicId: a\tPartitionCount: 3\tReplicationFactor: 2\tConfigs: \n',
    ),
    'orders/orders-config.txt': Buffer.from(
      'Dynamic configs for topic orders are:\n  retention.ms=1000 sensitive=false synonyms={}\n',
    ),
    'orders/orders-data.jsonl.gz': gzipSync(text),
    ...changed,
  })
  const tarOf = (files: Readonly<Record<string, Buffer>>): Buffer =>
    Buffer.concat([
      ...Object.entries(files).flatMap(([path, content]) => [
        buildTarHeader(`${NAME}/${path}`, content.length, 0),
        content,
        Buffer.alloc(computeTarPadding(content.length)),
      ]),
      Buffer.alloc(1024),
    ])
  const readAll = async (tar: Buffer): Promise<void> => {
    const store = createMemoryStore()
    store.objects.set(`${NAME}.tar.gz`, gzipSync(tar))
    const { archive } = await openLegacyArchive(store, NAME, NO_ABORT)
    for (const partition of archive.manifest.partitions)
      for (const segment of partition.segments) await archive.segment(partition, segment, NO_ABORT)
    for await (const _ of streamLegacyRecords(store, `${NAME}.tar.gz`, 'orders', () => {}, NO_ABORT));
  }
  it("throws only kdr's own errors on a damaged tar structure", () => fuzzParser(tarOf(parts({})), readAll, own, FEW))
  it.each(Object.keys(parts({})))("throws only kdr's own errors on a damaged %s", (path) => {
    const packed = path.endsWith('.gz')
    return fuzzParser(
      packed ? Buffer.from(text) : (parts({})[path] as Buffer),
      (bytes) => readAll(tarOf(parts({ [path]: packed ? gzipSync(bytes) : bytes }))),
      own,
      FEW,
    )
  })
})

describe('fuzzing a kdr archive whose checksums are valid', () => {
  const batch = makeRawBatch(0n, 1, Buffer.from([0x0c, 0, 0, 0, 1, 1, 0]))
  const row = {
    topic: 'orders',
    topicId: null,
    leaderEpoch: 0,
    logStart: '0',
    start: '0',
    end: '1',
    highWatermark: '1',
    records: 1,
    bytes: batch.length,
    minTimestamp: 1_700_000_000_000,
    maxTimestamp: 1_700_000_000_500,
    largestBatch: batch.length,
    holes: 0,
    gaps: [{ from: '0', to: '1', why: 'x' }],
  }
  const segment = {
    path: FORGED_SEGMENT_PATH,
    baseOffset: '0',
    lastOffset: '0',
    records: 1,
    batches: 1,
    minTimestamp: 1_700_000_000_000,
    maxTimestamp: 1_700_000_000_500,
  }
  const none = { records: 0, bytes: 0, minTimestamp: -1, maxTimestamp: -1, largestBatch: 0, segments: [] }
  const partitions = [
    { ...row, partition: 0, segments: [{ ...segment, bytes: batch.length }] },
    { ...row, ...none, partition: 1 },
  ]
  const texts = {
    topics: SAMPLE_METADATA.topics.map((topic) => ({ ...topic, id: null })),
    acls: [],
    quotas: [],
    'scram-users': [],
    groups: SAMPLE_METADATA.groups,
    schemas: null,
  }
  const contents = (changed: Readonly<Record<string, unknown>> = {}) =>
    Object.entries({ ...texts, ...changed }).map(([name, json]) => ({
      path: `metadata/${name}.json`,
      content: Buffer.from(JSON.stringify(json)),
    }))

  /** Runs everything that reads a backup without a cluster. */
  const readAll = async (
    change: (manifest: ArchiveManifest) => ArchiveManifest,
    changed: Readonly<Record<string, unknown>> = {},
  ): Promise<void> => {
    const forged = forgeArchive([...contents(changed), { path: FORGED_SEGMENT_PATH, content: batch }], (manifest) =>
      change({ ...manifest, partitions }),
    )
    // kdr refuses to write some of these values.
    const store = await forged.catch(() => null)
    if (store === null) return
    await verifyArchiveFiles(
      store,
      makeEmptyManifest('x', { id: '', sequence: 0, parent: null }).name,
      null,
      () => {},
      NO_ABORT,
    ).catch(() => {})
    const archive = await openArchive(store, 'full_backup_20261123_031500', null, NO_ABORT)
    await verifyArchiveRecords(archive, () => {}, NO_ABORT)
    computeCoverage(archive.manifest)
    serializeSavedSurvey(manifestToSavedSurvey(archive.manifest, 'x'))
    listStoredPartitions([archive], archive.manifest.topics)
  }

  const ODD = [
    0,
    -1,
    1,
    2 ** 31,
    2 ** 53 - 1,
    2 ** 53,
    1e308,
    0.5,
    '',
    '0',
    '-1',
    '9223372036854775807',
    'a',
    '\u001b[2J',
    null,
    true,
    [],
    {},
    [[]],
  ]
  /** Replaces one value at a time. */
  const withOdd = (json: unknown, place: number, odd: unknown): unknown => {
    let left = place
    const walk = (value: unknown): unknown => {
      left -= 1
      if (left < 0) return left === -1 ? odd : value
      if (Array.isArray(value)) return value.map(walk)
      return typeof value === 'object' && value !== null
        ? Object.fromEntries(Object.entries(value).map(([key, each]) => [key, walk(each)]))
        : value
    }
    return walk(json)
  }
  const stands = async (good: unknown, read: (json: unknown) => Promise<void>): Promise<void> => {
    const count = JSON.stringify(good).split(/[:,[]/).length
    await read(good)
    await fc.assert(
      fc.property(fc.nat(count), fc.constantFrom(...ODD), async (place, odd) => {
        await read(withOdd(good, place, odd)).catch((error: unknown) => {
          if (!own(error)) throw error
        })
      }),
      { numRuns: FEW, seed: FUZZ_SEED },
    )
  }

  it("throws only kdr's own errors on unexpected values in the manifest", () =>
    stands(partitions, (odd) =>
      readAll((manifest) => ({ ...manifest, partitions: odd as ArchiveManifest['partitions'] })),
    ))
  it("throws only kdr's own errors on unexpected values in the metadata", () =>
    stands(texts, (odd) => readAll((manifest) => manifest, odd as Record<string, unknown>)))
})

describe('fuzzing the files that are stored next to the archives', () => {
  it("throws only kdr's own errors on a damaged manifest file", async () => {
    const store = await forgeArchive([])
    const text = store.objects.get('full_backup_20261123_031500.manifest.json') as Buffer
    await fuzzParser(text, (bytes) => parseBackupManifest(bytes.toString(), 'x'), own)
  })

  it("throws only kdr's own errors on a damaged file of saved cluster state", async () => {
    const survey = manifestToSavedSurvey(
      { ...makeEmptyManifest('x', { id: 'c', sequence: 0, parent: null }), partitions: [] },
      'prod',
    )
    const text = Buffer.from(
      serializeSavedSurvey({
        ...survey,
        groups: [{ group: 'g', offsets: [{ topic: 'orders', partition: 2, offset: 5n }] }],
      }),
    )
    await fuzzParser(text, (bytes) => serializeSavedSurvey(decodeSavedSurvey(bytes, 'x')), own)
    await fuzzParser(gzipSync(text), (bytes) => decodeSavedSurvey(bytes, 'x'), own)
  })
})

it('rejects JSON that would exhaust the memory, before parsing it', () => {
  for (const filler of ['[],', '{},', ' ', '\n'])
    expect(() => decodeSavedSurvey(Buffer.from(`{"a":[${filler.repeat(1_000_000)}[]]}`), 'x')).toThrow(
      expect.objectContaining({ code: 'bad-survey' }),
    )
})

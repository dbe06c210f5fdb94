// A backup with any number of partitions and segments, made by kdr's own writer. Each segment repeats a broker's log
// file, or has a few bytes instead of megabytes, so that the manifest of 100 TB needs 10 GB of disk. Node has to read
// TypeScript for it, so the exported functions start the newest one with this file.
import { readFileSync, statSync } from 'node:fs'

export const BACKUP = 'full_backup_20261123_031500'
const PER_TOPIC = 20
const TIME = 1_790_000_000_000

/** What every segment has. `build` returns its bytes, given its first offset. */
const FEW_BYTES = {
  totals: { records: 10_000, batches: 1, minTimestamp: TIME, maxTimestamp: TIME, bytes: 100 },
  largestBatch: 100,
  build: () => Buffer.alloc(100),
}

const readLogContent = async (file) => {
  const { walkBatches } = await import('../src/model/batches/batch.ts')
  const log = readFileSync(file)
  const batches = [...walkBatches(log)]
  return {
    totals: {
      records: Number(batches.at(-1).lastOffset) + 1,
      batches: batches.length,
      minTimestamp: Math.min(...batches.map(({ firstTimestamp }) => firstTimestamp)),
      maxTimestamp: Math.max(...batches.map(({ maxTimestamp }) => maxTimestamp)),
      bytes: log.length,
    },
    largestBatch: Math.max(...batches.map(({ bytes }) => bytes.length)),
    build: (first) => {
      for (const { bytes, baseOffset } of batches) bytes.writeBigInt64BE(BigInt(first) + baseOffset)
      return Buffer.from(log)
    },
  }
}

const manifestOf = (topics, partitions) => ({
  ...{
    backup_date: '2026-11-23T03:15:00Z',
    backup_type: 'full',
    kafka_brokers: 'localhost:9092',
    topics_count: topics.length,
    topics,
  },
  ...{
    consumer_groups_count: 1,
    consumer_groups: ['billing'],
    backup_size_bytes: 0,
    format: 'kdr-archive/1',
    name: BACKUP,
    status: 'complete',
  },
  ...{
    incomplete: [],
    finished_at: '2026-11-23T03:16:00Z',
    kdr_version: '0',
    cluster_id: 'c',
    isolation_level: 'read_committed',
  },
  ...{
    chain: { id: 'c', sequence: 0, parent: null },
    encryption: null,
    compression: 'auto',
    left_out: [],
    open_transactions: [],
    partitions,
    entries: [],
  },
})

const partitionOf = (row, segments, { totals, largestBatch }) => {
  const records = segments.length * totals.records
  const offsets = { logStart: '0', start: '0', end: String(records), highWatermark: String(records) }
  const sizes = {
    records,
    bytes: segments.length * totals.bytes,
    largestBatch: Math.min(segments.length, 1) * largestBatch,
  }
  return {
    ...row,
    topicId: null,
    leaderEpoch: 0,
    ...offsets,
    ...sizes,
    minTimestamp: segments[0]?.minTimestamp ?? -1,
    maxTimestamp: segments[0]?.maxTimestamp ?? -1,
    holes: 0,
    gaps: [],
    segments,
  }
}

const writeSegment = async (writer, path, first, { totals, build }) => {
  await writer.addSegment(path, [build(first)], { compression: 'none' })
  return { path, baseOffset: String(first), lastOffset: String(first + totals.records - 1), ...totals }
}

function* placesOf(topics) {
  for (const topic of topics) for (let partition = 0; partition < PER_TOPIC; partition += 1) yield { topic, partition }
}

const metadataOf = (topics, placed) => {
  const offsets = placed
    ? Array.from(placesOf(topics), (row) => ({ ...row, offset: '0', leaderEpoch: -1, metadata: '', archivedIndex: 0 }))
    : []
  return {
    topics: topics.map((name) => ({
      name,
      id: null,
      internal: false,
      partitions: PER_TOPIC,
      replicationFactor: 3,
      configs: {},
    })),
    ...{ acls: [], quotas: [], scramUsers: [], brokerSettings: [], schemas: null },
    groups: [{ group: 'billing', state: 'Empty', protocolType: 'consumer', offsets }],
  }
}

const writeBackup = async (folder, count, each, log) => {
  const { openDirectoryStore } = await import('../src/adapters/directory/open-directory.ts')
  const { buildMetadataEntries, buildSegmentPath } = await import('../src/backup/format/layout.ts')
  const { PartitionBackupRows } = await import('../src/backup/format/packed-rows.ts')
  const { openArchiveWriter } = await import('../src/backup/write/write-archive.ts')
  const { limitHeapGrowth } = await import('../src/model/memory.ts')
  limitHeapGrowth()
  const content = log === undefined ? FEW_BYTES : await readLogContent(log)
  const topics = Array.from({ length: count / PER_TOPIC }, (_, at) => `topic-${String(at).padStart(6, '0')}`)
  const store = openDirectoryStore({ path: folder, create: true })
  const writer = openArchiveWriter(
    { store, name: BACKUP, provisional: manifestOf(topics, []), encryption: null },
    new AbortController().signal,
  )
  for (const { path, content } of buildMetadataEntries(metadataOf(topics, each === 0))) await writer.add(path, content)
  const rows = new PartitionBackupRows()
  for (const row of placesOf(topics)) {
    const firsts = Array.from({ length: each }, (_, at) => at * content.totals.records)
    const segments = await Promise.all(
      firsts.map((first) =>
        writeSegment(writer, buildSegmentPath(row.topic, row.partition, BigInt(first)), first, content),
      ),
    )
    rows.push(partitionOf(row, segments, content))
  }
  await writer.finish(manifestOf(topics, rows.list()))
  await store.close()
}

/**
 * `segments`: of each partition. Without any, a group has a position in each partition. Resolves with the measurement
 * of the writer.
 */
export const generateBackup = (folder, partitions, { node, run }, segments = 0) =>
  run([node, import.meta.filename, folder, String(partitions), String(segments)])

/** Writes a backup of one topic with about this many bytes. */
export const repeatLogAsBackup = (folder, log, bytes, { node, run }) =>
  run([
    node,
    import.meta.filename,
    folder,
    String(PER_TOPIC),
    String(Math.ceil(bytes / PER_TOPIC / statSync(log).size)),
    log,
  ])

if (process.argv[1] === import.meta.filename)
  await writeBackup(process.argv[2], Number(process.argv[3]), Number(process.argv[4]), process.argv[5])

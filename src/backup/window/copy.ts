// Presents a window of time as one full backup that exists only in memory, which a restore loads like any other. It
// reads each segment that may have a record of the window, and again when the load asks for it.
import { sumBy, unique } from '../../collections.ts'
import { BATCH_FIELD_OFFSET, walkBatches } from '../../model/batches/batch.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { openWindowChains } from '../choose/window-sources.ts'
import { keepBatchRecords } from '../format/fetched-batches.ts'
import type { BackupMetadata, TopicBackup } from '../format/manifest.ts'
import { maxOffset, minOffset } from '../format/offsets.ts'
import { indexArchivePartitions, readStoredSegment } from '../read/stored-partitions.ts'
import { buildCombinedArchive, type CombinedPartition } from '../recover/combined-manifest.ts'
import { type CombinedSegment, describeSegment } from '../recover/route-records.ts'
import type { PrecheckRequest, RestoreArchive, RestoreChain, RestoreOptions } from '../restore/options.ts'
import { createTopicMatcher, selectTopicsToRestore } from '../restore/select-topics.ts'
import { describeWindowLacks } from './lacks.ts'
import {
  indexWindowRows,
  listWindowLogs,
  type TimeWindow,
  type WindowLog,
  type WindowPart,
  type WindowRow,
} from './parts.ts'
import { readWindowPart } from './records.ts'

const PARALLEL_WINDOW_PARTITIONS = 4
const PARALLEL_PARTS = 4

/** Returns the batches of a part with only the records of the window. */
const buildPartBatches = async (...request: Parameters<typeof readWindowPart>): Promise<Buffer> => {
  const pieces: Buffer[] = []
  for await (const batches of readWindowPart(...request)) {
    const kept = Iterator.from(batches).flatMap(({ batch, records }) =>
      records.length === batch.count ? [batch] : keepBatchRecords(batch, records),
    )
    pieces.push(Buffer.concat([...kept.flatMap(({ bytes, count }) => (count > 0 ? [bytes] : []))]))
  }
  return Buffer.concat(pieces)
}

/** Returns the segment that a part adds to the copy, or none. */
const measurePart = async (part: WindowPart, log: WindowLog, window: TimeWindow, signal: AbortSignal) => {
  const bytes = await buildPartBatches(part, log, window, signal)
  if (bytes.length === 0) return []
  const measured = describeSegment(bytes)
  const isWhole = measured.segment.records === part.segment.records && bytes.length === part.segment.bytes
  const read: CombinedSegment['read'] = async (reading) =>
    isWhole
      ? readStoredSegment(part, reading)
      : { bytes: await buildPartBatches(part, log, window, reading), release: () => {} }
  return [{ ...measured, read }]
}

const shiftSegment = ({ segment, read, largestBatch }: CombinedSegment, by: bigint): CombinedSegment => ({
  largestBatch,
  segment: {
    ...segment,
    baseOffset: `${BigInt(segment.baseOffset) + by}`,
    lastOffset: `${BigInt(segment.lastOffset) + by}`,
  },
  read: async (signal) => {
    const borrowed = await read(signal)
    // The checksum of a batch does not cover its base offset.
    for (const { bytes, baseOffset } of walkBatches(borrowed.bytes))
      bytes.writeBigInt64BE(baseOffset + by, BATCH_FIELD_OFFSET.baseOffset)
    return borrowed
  },
})

/**
 * Puts the logs of a partition one after the other. The first one with records keeps its offsets. `isLastLog` says that
 * all records are from the last log, so that the offsets of groups hold.
 */
const joinWindowLogs = async (logs: readonly WindowLog[], window: TimeWindow, signal: AbortSignal) => {
  let [segments, end, isLastLog]: [CombinedSegment[], bigint, boolean] = [[], 0n, true]
  for (const log of logs) {
    isLastLog = segments.length === 0
    const own = (
      await mapConcurrently(log.parts, PARALLEL_PARTS, (part) => measurePart(part, log, window, signal))
    ).flat()
    const by = isLastLog ? 0n : end - BigInt(own[0]?.segment.baseOffset ?? 0)
    segments = [...segments, ...own.map((one) => (by === 0n ? one : shiftSegment(one, by)))]
    end = BigInt(segments.at(-1)?.segment.lastOffset ?? -1) + 1n
  }
  return { segments, end, isLastLog, gaps: [], largestBatch: 0 }
}

/** Describes the topics that the named backup lacks as their last backup does. */
const readFormerTopics = async (rows: Iterable<readonly WindowRow[]>, named: BackupMetadata, signal: AbortSignal) => {
  const present = new Set(named.topics.map(({ name }) => name))
  const lastRows = [...rows]
    .map((own) => own.at(-1) as WindowRow)
    .filter(({ partition }) => !present.has(partition.topic))
  const former: TopicBackup[] = []
  for (const [archive, own] of Map.groupBy(lastRows, (row) => row.archive)) {
    const names = new Set(own.map((row) => row.partition.topic))
    former.push(...(await archive.metadata(signal)).topics.filter(({ name }) => names.has(name)))
  }
  return former
}

/** Leaves out deleted topics, and the logs that a topic had before it began again: Kafka no longer has their records. */
const selectPresentLogs = (rows: ReadonlyMap<string, readonly WindowRow[]>, archives: readonly RestoreArchive[]) =>
  new Map(
    Array.from(indexArchivePartitions(archives, new Set(rows.keys())), ([topic, partitions]) => {
      const current = new Set(Array.from(partitions.get(0) ?? [], ({ archive }) => archive))
      return [topic, (rows.get(topic) ?? []).filter(({ archive }) => current.has(archive))]
    }),
  )

/** Lists all lives of the names that have had a deleted one, each with its last archive. */
const listWindowLives = (topics: readonly (readonly WindowRow[])[], named: BackupMetadata) => {
  const ids = new Map(named.topics.map(({ name, id }) => [name, id]))
  return topics
    .filter((rows) => rows.some(({ partition }) => ids.get(partition.topic) !== partition.topicId))
    .flatMap((rows) => [...new Map(rows.map((row) => [row.partition.topicId, row])).values()])
    .map(({ partition, archive }) => ({ topic: partition.topic, archive }))
}

type WindowPartition = Awaited<ReturnType<typeof joinWindowLogs>>

/** A group keeps its place among the records of the last log. Among those of other logs, it begins again. */
const placeWindowGroups = (metadata: BackupMetadata, partitions: PartitionMap<WindowPartition>) => {
  const place = <Row extends { topic: string; partition: number; offset: string }>(row: Row): Row => {
    const { isLastLog = false, end = 0n, segments = [] } = partitions.get(row) ?? {}
    const first = BigInt(segments[0]?.segment.baseOffset ?? 0)
    return { ...row, offset: String(isLastLog ? maxOffset(first, minOffset(BigInt(row.offset), end)) : first) }
  }
  return {
    groups: metadata.groups.map((one) => ({
      ...one,
      offsets: one.offsets.map((row) => ({ ...place(row), archivedIndex: null })),
    })),
    shareGroups: (metadata.shareGroups ?? []).map((one) => ({ ...one, offsets: one.offsets.map(place) })),
  }
}

/** The window has read what it loads, so only --verify-first needs more. */
const createWindowPrecheck = ({ precheck }: RestoreChain, archives: readonly RestoreArchive[]) => {
  const widen = (request: PrecheckRequest) => ({ ...request, archives: request.topics === 'all' ? archives : [] })
  return (
    precheck && {
      precheck: {
        isNeeded: (request, signal) => precheck.isNeeded(widen(request), signal),
        run: (request, progress, signal) => precheck.run(widen(request), progress, signal),
      } satisfies RestoreChain['precheck'],
    }
  )
}

/** `named` is the state of the named backup, which supplies the settings, the ACLs and the groups. */
export const buildWindowCopy = async (
  named: RestoreChain,
  { archives, gaps, unopened }: Awaited<ReturnType<typeof openWindowChains>>,
  options: RestoreOptions,
  window: TimeWindow,
  signal: AbortSignal,
): Promise<RestoreChain> => {
  const last = named.archives.at(-1) as RestoreArchive
  const stored = await last.metadata(signal)
  const allRows = indexWindowRows(archives, createTopicMatcher(options))
  const rows = options.retainedOnly ? selectPresentLogs(allRows, archives) : allRows
  const former = await readFormerTopics(rows.values(), stored, signal)
  const known = [...stored.topics, ...former]
  const chosen = selectTopicsToRestore(known, options).topics.map(({ source }) => rows.get(source.name) ?? [])

  const partitions = new PartitionMap<WindowPartition>()
  const requests = chosen.flatMap((topic) =>
    Array.from(Map.groupBy(topic, (row) => row.partition.partition).values(), (own) => ({ topic, own })),
  )
  await mapConcurrently(requests, PARALLEL_WINDOW_PARTITIONS, async (request) => {
    const joined = await joinWindowLogs(await listWindowLogs(request, window, signal), window, signal)
    partitions.set((request.own[0] as WindowRow).partition, joined)
  })

  // A former topic, or a partition that only a former topic had, is in the copy if it has records of the window.
  const toPartitions = ({ name, partitions: count }: TopicBackup): readonly CombinedPartition[] => {
    const numbers = unique(rows.get(name)?.map((row) => row.partition.partition) ?? [])
    const filled = numbers.filter((partition) => partitions.get({ topic: name, partition })?.segments.length)
    return Array.from(
      { length: Math.max(count, ...filled.map((partition) => partition + 1)) },
      (_, partition) =>
        partitions.get({ topic: name, partition }) ?? { segments: [], gaps: [], largestBatch: 0, end: 0n },
    )
  }
  const revived = former.filter(
    (topic) => options.topics.includes(topic.name) || sumBy(toPartitions(topic), ({ segments }) => segments.length) > 0,
  )
  const topics = [...stored.topics, ...revived]
  const [combined, names] = [topics.map(toPartitions), new Set(topics.map(({ name }) => name))]
  const metadata: BackupMetadata = {
    ...stored,
    ...placeWindowGroups(stored, partitions),
    ...(stored.excludedTopics && { excludedTopics: stored.excludedTopics.filter(({ name }) => !names.has(name)) }),
    topics: topics.map((topic, at) => ({ ...topic, partitions: combined[at]?.length ?? 0 })),
  }

  // A window is no state of an application, so it cannot be an inconsistent one.
  const { inconsistent: _, ...manifest } = last.manifest
  const archive = buildCombinedArchive({ toTime: null, base: options.name, saved: null }, manifest, metadata, combined)
  const leftOut = manifest.left_out.filter(({ topic }) => !names.has(topic))
  const { missing, notes } = describeWindowLacks(chosen, archives, window, options.retainedOnly === true)
  const { asStored: _stored, ...state } = named
  return {
    ...state,
    ...createWindowPrecheck(named, archives),
    formerLives: listWindowLives(chosen, stored),
    archives: [{ ...archive, manifest: { ...archive.manifest, left_out: leftOut } }],
    gaps: gaps.map((gap) => ({ ...gap, topics: gap.topics.filter((topic) => rows.has(topic)) })),
    moment: { missing: [...unopened, ...missing], afterLastBackup: null, differences: notes },
  }
}

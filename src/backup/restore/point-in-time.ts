// What `--to-time` restores of a chain. Most topics are filtered by the timestamps of their records. That gives no
// moment of the cluster for topics with state: a transaction has several timestamps, Kafka Streams gives a result the
// time of its input, and compaction removes the versions of that time. These topics, and then the groups, come from the
// last backup before that time.
import * as v from 'valibot'
import { unique } from '../../collections.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { corruptArchiveError } from '../format/errors.ts'
import { parseStrictJson, rfc3339TimeSchema } from '../format/json.ts'
import { CUT_ENTRY_PATH } from '../format/layout.ts'
import type { BackupMetadata, PartitionBackup } from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { createLazyArray } from '../format/packed-rows.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { isRepartitionTopic, selectTopicsToRestore } from '../topic-selection.ts'
import type { RestoreArchive, RestoreChain, RestoreOptions } from './options.ts'

type Archives = RestoreChain['archives']

/** Archives of an older kdr have no cut. */
export const hasConsistentCut = ({ manifest }: RestoreArchive): boolean =>
  manifest.entries.some(({ path }) => path === CUT_ENTRY_PATH)

const readCutTime = async (archive: RestoreArchive, signal: AbortSignal): Promise<Instant> => {
  if (!hasConsistentCut(archive)) return parseInstant(archive.manifest.backup_date)
  const fail = (what: string) => corruptArchiveError({ where: `${archive.manifest.name}: ${CUT_ENTRY_PATH}`, what })
  const json = parseStrictJson(String(await archive.entry(CUT_ENTRY_PATH, signal)), fail)
  if (!v.is(v.object({ time: rfc3339TimeSchema }), json)) throw fail('it has no valid time')
  return parseInstant(json.time)
}

/** Offsets without a record that no gap explains: transaction markers, or records that compaction removed. */
const hasHoles = ({ start, end, records, gaps }: PartitionBackup): boolean =>
  gaps.reduce((sum, { from, to }) => sum + BigInt(to) - BigInt(from), BigInt(records)) < BigInt(end) - BigInt(start)

const listTopicsWith = (archives: Archives, test: (row: PartitionBackup) => boolean): ReadonlySet<string> => {
  const topics = new Set<string>()
  for (const { manifest } of archives) for (const row of manifest.partitions) if (test(row)) topics.add(row.topic)
  return topics
}

/** For each topic, kdr reads only its newest segments that have a hole, or that one follows. */
const MAX_SEGMENTS_PER_TOPIC = 4

/** Those of these topics that have transactional batches. */
export const findTransactionalTopics = async (
  archives: Archives,
  topics: ReadonlySet<string>,
  signal: AbortSignal,
): Promise<ReadonlySet<string>> => {
  const [found, read] = [new Set<string>(), new Map<string, number>()]
  for (const archive of archives.toReversed())
    for (const row of archive.manifest.partitions) {
      // The marker of the only transaction may lie behind the end.
      if (!topics.has(row.topic) || !(hasHoles(row) || row.highWatermark !== row.end)) continue
      let next = -1n
      for (const segment of row.segments.toReversed()) {
        if (found.has(row.topic) || (read.get(row.topic) ?? 0) >= MAX_SEGMENTS_PER_TOPIC) break
        const dense = BigInt(segment.baseOffset) + BigInt(segment.records) === next
        next = BigInt(segment.baseOffset)
        if (dense) continue
        read.set(row.topic, (read.get(row.topic) ?? 0) + 1)
        const isTransactional = (bytes: Buffer) => [...walkBatches(bytes)].some((batch) => batch.transactional)
        if (await withBorrowedBuffer(archive.segment(row, segment, signal), isTransactional)) found.add(row.topic)
      }
    }
  return found
}

const isStreamsTopic = (topic: string): boolean => isRepartitionTopic(topic) || topic.endsWith('-changelog')

/** Topics whose records must match each other and the offsets of groups, and the topics that these groups read. */
const findApplicationTopics = async (archives: Archives, selected: ReadonlySet<string>, signal: AbortSignal) => {
  const written = new Set([
    ...(await findTransactionalTopics(archives, selected, signal)),
    ...[...selected].filter(isStreamsTopic),
  ])
  const owned = [...written].filter(isStreamsTopic)
  const { groups } = await (archives.at(-1) as RestoreArchive).metadata(signal)
  const streamsGroups = groups.filter(({ group }) => owned.some((topic) => topic.startsWith(`${group}-`)))
  const inputs = streamsGroups.flatMap(({ offsets }) => unique(offsets.map(({ topic }) => topic)))
  return { written, all: new Set([...written, ...inputs.filter((topic) => selected.has(topic))]) }
}

/** The last archive whose cut is before the time, and of which the time filters no record of these topics; else -1. */
const findArchiveBefore = async (
  archives: Archives,
  time: Instant,
  topics: ReadonlySet<string>,
  signal: AbortSignal,
) => {
  const firstLate = archives.findIndex(
    ({ manifest }) =>
      parseInstant(manifest.backup_date) > time ||
      manifest.partitions.some(({ topic, maxTimestamp }) => maxTimestamp > time && topics.has(topic)),
  )
  let at = (firstLate < 0 ? archives.length : firstLate) - 1
  // An archive that is complete only with the next one is no moment of the cluster.
  const isMoment = async (archive: RestoreArchive): Promise<boolean> =>
    archive.manifest.status === archive.backupManifest.status && (await readCutTime(archive, signal)) <= time
  while (at >= 0 && !(await isMoment(archives[at] as RestoreArchive))) at -= 1
  return at
}

/** Whether the later archives only add records to these topics: none was deleted, recreated or read again. */
const areTopicsContinued = ([moment, ...later]: Archives, topics: ReadonlySet<string>): boolean => {
  const rows = moment?.manifest.partitions.filter(({ topic }) => topics.has(topic)) ?? []
  return later.every(({ manifest }) => {
    const findRow = createPartitionFinder(manifest.partitions)
    const restarted = manifest.restarts?.some(({ topic }) => topics.has(topic)) === true
    return !restarted && rows.every((row) => findRow(row)?.topicId === row.topicId)
  })
}

const NO_RECORDS = { records: 0, bytes: 0, minTimestamp: -1, maxTimestamp: -1, holes: 0, gaps: [], segments: [] }

/** The archive as if these topics had not changed since `moment`. */
const freezeTopics = (archive: RestoreArchive, moment: RestoreArchive, topics: ReadonlySet<string>): RestoreArchive => {
  const { partitions } = archive.manifest
  const findInMoment = createPartitionFinder(moment.manifest.partitions)
  const toRow = (at: number): PartitionBackup => {
    const row = partitions[at] as PartitionBackup
    const end = findInMoment(row)?.end ?? '0'
    return topics.has(row.topic) ? { ...row, ...NO_RECORDS, start: end, end, highWatermark: end } : row
  }
  return { ...archive, manifest: { ...archive.manifest, partitions: createLazyArray(partitions.length, toRow) } }
}

/** The archive with the groups of `moment`, as far as it has their topics. */
const withGroupsOf = (archive: RestoreArchive, moment: RestoreArchive): RestoreArchive => {
  const { consumer_groups, consumer_groups_count, inconsistent = [] } = moment.manifest
  const readMetadata = async (signal: AbortSignal): Promise<BackupMetadata> => {
    const [own, { groups }] = await Promise.all([archive.metadata(signal), moment.metadata(signal)])
    return { ...own, groups }
  }
  const manifest = { ...archive.manifest, consumer_groups, consumer_groups_count, inconsistent }
  return { ...archive, manifest, metadata: readMetadata }
}

/** The chain as a restore with these options reads it. Its records are still to be filtered by `toTime`. */
export const limitChainToTime = async (
  chain: RestoreChain,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RestoreChain> => {
  const { archives } = chain
  const [{ toTime }, last] = [options, archives.at(-1)]
  if (toTime === null || last === undefined || chain.lossy !== null || options.what === 'metadata') return chain
  const { topics } = selectTopicsToRestore((await last.metadata(signal)).topics, options)
  // Later schemas do no harm, and later records of other topics need them.
  const selected = new Set(topics.flatMap(({ source }) => (source.internal ? [] : [source.name])))
  const application = await findApplicationTopics(archives, selected, signal)
  const at = await findArchiveBefore(archives, toTime, application.all, signal)
  const later = archives.slice(at + 1)
  const [holey, filtered] = [listTopicsWith(later, hasHoles), listTopicsWith(later, (row) => row.maxTimestamp > toTime)]
  const compacted = [...holey].filter(
    (topic) => selected.has(topic) && filtered.has(topic) && !application.all.has(topic),
  )
  const moment = archives[at]
  if (moment === undefined) {
    const cutOff = [...application.all].some((topic) => filtered.has(topic)) ? application.written : []
    const unrewound = [...cutOff, ...compacted]
    return unrewound.length === 0 ? chain : { ...chain, unrewound }
  }
  const changed = listTopicsWith(later, ({ records }) => records > 0)
  const rewinds = [...application.written].some((topic) => changed.has(topic))
  const frozen = new Set([...(rewinds ? application.written : []), ...compacted])
  if (frozen.size === 0) return chain
  const rewound = {
    name: moment.manifest.name,
    date: moment.manifest.backup_date,
    topics: [...frozen],
    groups: rewinds,
  }
  const earlier = archives.slice(0, at + 1)
  if (!areTopicsContinued(archives.slice(at), rewinds ? new Set(moment.manifest.topics) : frozen))
    return { ...chain, archives: earlier, rewound: { ...rewound, topics: moment.manifest.topics, groups: true } }
  const kept = later.map((archive) => freezeTopics(archive, moment, frozen))
  const newest = kept.pop() as RestoreArchive
  return { ...chain, archives: [...earlier, ...kept, rewinds ? withGroupsOf(newest, moment) : newest], rewound }
}

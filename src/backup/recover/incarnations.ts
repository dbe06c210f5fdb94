// Finds the backups of a topic that was deleted, recreated or written to by mistake. Topics of the same name with
// different ids are incarnations. Each one lasts for a period, so kdr bisects the backups and opens only a few of them.
import { errorMessage, KdrError } from '../../errors.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords } from '../../model/batches/records.ts'
import { hasLoadModeConfigs } from '../../model/contents.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { hours, type Instant, parseInstant } from '../../units.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { type BackupManifest, GAP_REASON_DELETED } from '../format/manifest.ts'
import { findBackup, isSavedCopy, scanBackupStore } from '../read/catalog.ts'
import { openBackupChain } from '../read/chain.ts'
import { linkBackups } from '../read/links.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { isSameRecordContent, readBackupRecord } from '../restore/checkpoint.ts'
import type { RestoreArchive } from '../restore/options.ts'
import { listStoredPartitions, readStoredSegment, type StoredPartition } from '../restore/stored-partitions.ts'

export interface OpenedStore {
  readonly store: BackupStoreReader
  readonly keyring: ArchiveKeyring | null
}

/** A topic as one backup has it, with the earlier archives of its chain. */
export interface StoredTopic {
  readonly archive: RestoreArchive
  readonly chain: readonly RestoreArchive[]
  readonly partitions: readonly StoredPartition[]
}

/** Reads no record. Throws the errors of `openBackupChain`. */
export const openStoredTopic = async (
  { store, keyring }: OpenedStore,
  backup: string,
  topic: string,
  signal: AbortSignal,
): Promise<StoredTopic> => {
  const chain = await openBackupChain(store, backup, keyring, signal)
  return { archive: chain.at(-1) as RestoreArchive, chain, partitions: listStoredPartitions(chain, [topic]) }
}

/** The backups of one cluster that a restore can follow, oldest first, and why it cannot follow the others. */
export const listUsableBackups = async (store: BackupStoreReader, clusterId: string | null, signal: AbortSignal) => {
  const listing = await scanBackupStore(store, signal)
  const unusable = new Map([
    ...listing.damaged.map(({ name, why }) => [name, why] as const),
    ...linkBackups(listing).broken,
  ])
  const own = listing.backups.filter((backup) => backup.cluster_id === clusterId)
  return {
    backups: own.filter(({ name }) => !unusable.has(name)),
    unusable: own.flatMap(({ name, date }) =>
      unusable.has(name) ? [{ name, date, why: unusable.get(name) ?? '' }] : [],
    ),
  }
}

/** The id of a topic in a backup; undefined: the backup lacks it. Without topic ids, each backup has its own key. */
type TopicKeyLookup = (backup: BackupManifest, topic: string) => Promise<string | undefined>

export const NO_ID_PREFIX = '?'

export const createKeyLookup = (
  store: BackupStoreReader,
  topics: ReadonlySet<string>,
  onDamage: (backup: BackupManifest, why: string) => void,
  signal: AbortSignal,
): TopicKeyLookup => {
  const cache = new Map<string, ReadonlyMap<string, string>>()
  const read = async (backup: BackupManifest): Promise<ReadonlyMap<string, string>> => {
    const keys = new Map<string, string>()
    try {
      const { manifest } = await loadManifestPair(store, backup.name, signal)
      const rows = manifest.partitions.filter(({ topic }) => topics.has(topic))
      for (const { topic, topicId } of rows) keys.set(topic, topicId ?? `${NO_ID_PREFIX}${backup.name}`)
      // The backup before has more of a topic that was deleted while a full backup read it.
      for (const { topic, gaps } of backup.type === 'full' ? rows : [])
        if (gaps.some(({ why }) => why.startsWith(GAP_REASON_DELETED))) keys.delete(topic)
    } catch (error) {
      if (!(error instanceof KdrError) || (error.exit !== 'corrupt' && error.code !== 'no-such-backup')) throw error
      onDamage(backup, errorMessage(error))
    }
    return keys
  }
  return async (backup, topic) => {
    const keys = cache.get(backup.name) ?? (await read(backup))
    cache.set(backup.name, keys)
    return keys.get(topic)
  }
}

export interface StoredIncarnation {
  readonly key: string
  /** Its last backup. */
  readonly last: BackupManifest
}

/** Newest first. Backups that follow each other with the same number of topics count as lacking the topic together. */
export async function* listIncarnations(
  backups: readonly BackupManifest[],
  topic: string,
  lookup: TopicKeyLookup,
): AsyncGenerator<StoredIncarnation> {
  const keyAt = (at: number) => lookup(backups[at] as BackupManifest, topic)
  const seen = new Set<string>()
  for (let at = backups.length - 1; at >= 0; at -= 1) {
    const last = backups[at] as BackupManifest
    const key = await keyAt(at)
    if (key !== undefined && !seen.has(key)) yield { key, last }
    if (key !== undefined) seen.add(key)
    const isOther = (other: BackupManifest, index: number) =>
      index < at && (other.topics !== last.topics || other.chain.id !== last.chain.id)
    let low = key === undefined ? backups.findLastIndex(isOther) + 1 : 0
    if ((await keyAt(low)) === key) at = low
    while (at - low > 1) {
      const middle = Math.floor((low + at) / 2)
      if ((await keyAt(middle)) === key) at = middle
      else low = middle
    }
  }
}

/** The first record of a partition. */
export interface FirstRecord {
  readonly partition: number
  readonly record: DecodedRecord
}

/** How many partitions kdr compares to see whether a topic was restored from an earlier one. */
export const MAX_COMPARED_PARTITIONS = 8

export const readFirstRecords = async (
  { partitions }: StoredTopic,
  signal: AbortSignal,
): Promise<readonly FirstRecord[]> => {
  const found: FirstRecord[] = []
  for (const stored of partitions.filter(({ records }) => records > 0).slice(0, MAX_COMPARED_PARTITIONS)) {
    const record = await readBackupRecord(stored, 0, null, signal)
    if (record !== null) found.push({ partition: stored.partition, record })
  }
  return found
}

/** Whether the earlier topic has one of these records: the later one was then restored from it. */
export const hasAnyRecord = async (earlier: StoredTopic, firsts: readonly FirstRecord[], signal: AbortSignal) => {
  for (const { partition, record } of firsts) {
    const segments = earlier.partitions.find((each) => each.partition === partition)?.segments ?? []
    const first = segments.find(({ segment }) => segment.maxTimestamp >= record.timestamp)
    const isSame = (other: DecodedRecord) => isSameRecordContent(record, other)
    const hasRecord = (bytes: Buffer) =>
      [...walkBatches(bytes)].some(
        (batch) => batch.maxTimestamp >= record.timestamp && decodeRecords(batch).some(isSame),
      )
    if (first !== undefined && (await withBorrowedBuffer(readStoredSegment(first, signal), hasRecord))) return true
  }
  return false
}

/** One incarnation, as far as a recovery takes records from it. */
export interface TopicPart {
  readonly id: string | null
  /** Its backup; null: the topic that the cluster has now, which the run saves first. */
  readonly backup: { readonly name: string; readonly at: Instant } | null
  /** The topic was deleted after its backup and before this time; null: the backup has all that is wanted. */
  readonly deletedBy: Instant | null
  /** A restore was loading it: only records that are younger than all earlier parts are its own. */
  readonly interrupted: boolean
}

/** What the recovered topic is made of, in this order. */
export interface TopicSources {
  /** The backup whose records all come back; null: there is none from before `--to-time`. */
  readonly base: TopicPart | null
  /** With `--to-time`: a later copy of the same topic, for the records between the base and that time. */
  readonly continuation: TopicPart | null
  /** The last copy of that topic: it has the settings and the offsets of the groups. */
  readonly original: TopicPart
  /** The later incarnations, oldest first. */
  readonly appended: readonly TopicPart[]
  readonly notes: readonly string[]
}

interface TopicSearch {
  readonly topic: string
  readonly clusterId: string | null
  readonly toTime: Instant | null
  /** The backup that the operator has named. */
  readonly backup: string | null
  readonly live: {
    readonly id: string | null
    readonly interrupted: boolean
    readonly firsts: readonly FirstRecord[]
  } | null
  readonly now: Instant
}

type SearchResult = { readonly target: TopicSources } | { readonly blocked: string; readonly hint: string }

/** An incarnation that came and went within this time belongs to the same incident as the one before it. */
const INCIDENT_WINDOW_MS = hours(24)

interface Candidate {
  readonly key: string
  /** null: the live topic. */
  readonly last: BackupManifest | null
  readonly at: Instant
  readonly interrupted: boolean
  readonly firsts: () => Promise<readonly FirstRecord[]>
  readonly stored: StoredTopic | null
}

const openSearch = async (opened: OpenedStore, search: TopicSearch, signal: AbortSignal) => {
  const { topic, live, now, toTime } = search
  const { backups, unusable } = await listUsableBackups(opened.store, search.clusterId, signal)
  const onDamage = ({ name, date }: BackupManifest, why: string) => unusable.push({ name, date, why })
  const lookup = createKeyLookup(opened.store, new Set([topic]), onDamage, signal)
  const open = async ({ key, last }: StoredIncarnation): Promise<Candidate> => {
    const stored = await openStoredTopic(opened, last.name, topic, signal)
    const configs = (await stored.archive.metadata(signal)).topics.find(({ name }) => name === topic)?.configs ?? {}
    const interrupted = hasLoadModeConfigs(new Map(Object.entries(configs)))
    return {
      key,
      last,
      at: parseInstant(last.date),
      interrupted,
      stored,
      firsts: () => readFirstRecords(stored, signal),
    }
  }
  const current: Candidate | null = live && {
    key: live.id ?? NO_ID_PREFIX,
    last: null,
    at: now,
    interrupted: live.interrupted,
    stored: null,
    firsts: async () => live.firsts,
  }
  /** Newest first, the live topic included. */
  async function* listCandidates(): AsyncGenerator<Candidate> {
    if (current !== null) yield current
    for await (const found of listIncarnations(backups, topic, lookup))
      if (found.key !== current?.key) yield await open(found)
  }
  const isRestoredFrom = async (later: Candidate, { stored }: Candidate): Promise<boolean> =>
    !later.interrupted && stored !== null && hasAnyRecord(stored, await later.firsts(), signal)
  const findDeletionTime = (last: BackupManifest): Instant | null => {
    const at = parseInstant(last.date)
    // kdr deletes a topic only if the saved copy has all its records.
    if (isSavedCopy(last) || (toTime !== null && at >= toTime)) return null
    const next = backups.find((other) => parseInstant(other.date) > at && other.chain.id === last.chain.id)
    return Math.min(next === undefined ? now : parseInstant(next.date), toTime ?? now)
  }
  const toPart = (
    { key, last, interrupted }: Pick<Candidate, 'key' | 'last' | 'interrupted'>,
    isLast = true,
  ): TopicPart => ({
    id: key.startsWith(NO_ID_PREFIX) ? null : key,
    backup: last && { name: last.name, at: parseInstant(last.date) },
    deletedBy: last !== null && isLast ? findDeletionTime(last) : null,
    interrupted,
  })
  /** Damaged backups after this time may have more of the topic. */
  const listDamageNotes = (since: Instant): readonly string[] =>
    unusable
      .filter(({ date }) => parseInstant(date) > since)
      .slice(0, 3)
      .map(({ name, why }) => `kdr cannot use the later backup ${name}: ${why}`)
  return { backups, lookup, open, listCandidates, isRestoredFrom, toPart, listDamageNotes }
}

type OpenSearch = Awaited<ReturnType<typeof openSearch>>

const describeOlderTopic = (topic: string, { last }: Candidate): string =>
  `the store has a still older topic ${topic}; to begin with that one, add --backup ${last?.name}`

const explainNoOldTopic = ({ topic, live }: TopicSearch, store: string, damage: readonly string[]): SearchResult =>
  live === null
    ? {
        blocked: [`${store} has no backup of this cluster with a topic ${topic}`, ...damage].join('; '),
        hint: `kdr backup list --store ${shellQuote(store)}; --backup NAME takes a backup of another cluster`,
      }
    : {
        blocked: [`${topic} exists, and the store has no earlier topic of this name that it lacks`, ...damage].join(
          '; ',
        ),
        hint:
          `to undo bad writes: kdr recover topic ${shellQuote(topic)} --to-time TIME; ` +
          'to finish a recovery: kdr runs resume',
      }

/** The incarnations of one incident, newest first: back to one that was restored, or that had long been there. */
const collectIncident = async (found: OpenSearch, topic: string) => {
  const parts: Candidate[] = []
  for await (const earlier of found.listCandidates()) {
    for (const [at, later] of parts.entries())
      if (await found.isRestoredFrom(later, earlier)) return { parts: parts.slice(0, at + 1), notes: [] }
    const oldest = parts.findLast(({ last, interrupted }) => last !== null && !interrupted)
    if (oldest !== undefined && oldest.at - earlier.at > INCIDENT_WINDOW_MS)
      return { parts, notes: [describeOlderTopic(topic, earlier)] }
    parts.push(earlier)
  }
  return { parts, notes: [] }
}

const toSources = (found: OpenSearch, old: Candidate, later: readonly Candidate[], notes: readonly string[]) => ({
  base: found.toPart(old),
  continuation: null,
  original: found.toPart(old),
  appended: later.toReversed().map((each) => found.toPart(each)),
  notes: [...notes, ...found.listDamageNotes(old.at)],
})

const chooseNamedSources = async (
  found: OpenSearch,
  search: TopicSearch,
  last: BackupManifest,
): Promise<SearchResult> => {
  const { topic, live } = search
  const key = await found.lookup(last, topic)
  if (key === undefined)
    return { blocked: `${last.name} has no topic ${topic}`, hint: `kdr backup show ${shellQuote(last.name)}` }
  const old = await found.open({ key, last })
  const later: Candidate[] = []
  for await (const each of found.listCandidates()) {
    if (each.key === key && each.last !== null) break
    if (each.at < old.at) break
    if (key === live?.id || (await found.isRestoredFrom(each, old)))
      return {
        blocked: `${each.last?.name ?? topic} already has records of ${last.name}: kdr would restore them twice`,
        hint: `leave out --backup; to undo bad writes: kdr recover topic ${shellQuote(topic)} --to-time TIME`,
      }
    later.push(each)
  }
  return { target: toSources(found, old, later, []) }
}

/** The backups right after a time that kdr opens to find the first one with the topic. */
const MAX_CONTINUATION_PROBES = 4

const chooseSourcesAtTime = async (found: OpenSearch, { topic }: TopicSearch, toTime: Instant) => {
  const isBefore = ({ date }: BackupManifest) => parseInstant(date) <= toTime
  const { value: before } = await listIncarnations(found.backups.filter(isBefore), topic, found.lookup).next()
  const since: Candidate[] = []
  for await (const each of found.listCandidates()) {
    since.unshift(each)
    if (each.key === before?.key) break
  }
  let [original] = since
  if (original === undefined) return null
  let appended: Candidate[] = []
  for (const next of since.slice(1)) {
    // A topic that still existed at that time has no successor yet.
    if ((appended.at(-1) ?? original).at >= toTime) break
    if (toTime - original.at > INCIDENT_WINDOW_MS || (await found.isRestoredFrom(next, original))) {
      original = next
      appended = []
    } else appended.push(next)
  }
  const { key } = original
  const base = before?.key === key ? { ...original, last: before.last as BackupManifest } : null
  // The first copy after that time: compaction and retention have removed least from it.
  let continuation = original.at > toTime || base === null ? original : null
  for (const last of found.backups
    .filter((each) => !isBefore(each))
    .slice(0, MAX_CONTINUATION_PROBES)
    .reverse())
    if ((await found.lookup(last, topic)) === key) continuation = { ...original, last }
  return {
    base: base && found.toPart(base, continuation === null),
    continuation: continuation && found.toPart(continuation, false),
    original: found.toPart(original),
    appended: appended.map((each) => found.toPart(each)),
    notes: found.listDamageNotes(base === null ? 0 : parseInstant(base.last.date)),
  }
}

/** Throws the errors of the store and of damaged archives, and `no-such-backup` for a named one. */
export const chooseTopicSources = async (
  opened: OpenedStore,
  search: TopicSearch,
  signal: AbortSignal,
): Promise<SearchResult> => {
  const found = await openSearch(opened, search, signal)
  const { topic, toTime, backup } = search
  const nothingFound = () => explainNoOldTopic(search, opened.store.location, found.listDamageNotes(0))
  if (backup !== null) return chooseNamedSources(found, search, await findBackup(opened.store, backup, signal))
  if (toTime !== null) {
    const target = await chooseSourcesAtTime(found, search, toTime)
    return target === null ? nothingFound() : { target }
  }
  const { parts, notes } = await collectIncident(found, topic)
  const at = parts.findLastIndex(({ interrupted }) => !interrupted)
  const old = parts[at]
  return old?.last == null ? nothingFound() : { target: toSources(found, old, parts.slice(0, at), notes) }
}

// Finds the topics and records that earlier backups of a cluster have and its latest backup lacks, so that a restore of
// `latest` can name them.
//
// Scheduled backups continue during a disaster. So a topic that was deleted or truncated shortly before the latest
// backup may be part of the disaster, and makes the restore incomplete. Older losses are only mentioned, and so
// is a deleted copy that kdr had restored under a new name.

import { compact, joinTruncated, omitUndefined, sumBy } from '../../collections.ts'
import { KdrError, onCode } from '../../errors.ts'
import { advise, joinAdvice, kdr, kdrNext } from '../../model/advice.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { formatInstant, type Instant, parseInstant, plural } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { decodeGap } from '../format/stored-reasons.ts'
import { findReplacedNames } from '../merge/replaced-archives.ts'
import { isRestoredTopic } from '../protect/lost-cluster.ts'
import { scanStoreFor } from '../read/catalog.ts'
import { orderBackups } from '../read/chain-ids.ts'
import { type BackupListing, linkBackups } from '../read/links.ts'
import { readFirstRecords } from '../recover/compare-records.ts'
import { type OpenedStore, openStoredTopic } from '../recover/incarnations.ts'
import { hadAnyRecord } from '../recover/topic-history.ts'
import { listCopiedTopics } from '../resets/copied-topics.ts'
import { type ResetNote, readAllNotes, selectRestoreNotes } from '../resets/notes.ts'
import type { NotRestoredItem, RestoreOptions } from '../restore/options.ts'
import { createTopicMatcher, isSelectedForBackup } from '../topic-selection.ts'
import { findBackupAfterReset } from './after-reset.ts'
import { listClusterHistory } from './history.ts'
import { describeBackupAfterReset, describeOtherClusters, type LatestBackup } from './latest.ts'
import {
  DISASTER_WINDOW_MS,
  describeTruncation,
  findTruncatedTopics,
  formatRestoreBeside,
  selectOpenTruncations,
  tryReadManifest,
} from './truncations.ts'

/** The most recreated topics for which kdr reads records, to see whether they were restored from the old topic. */
const MAX_RESTORE_CHECKS = 20
const PARALLEL_CHAINS = 4

/** A topic, with the sums of the start and end offsets of its partitions. */
interface TopicExtent {
  readonly topic: string
  readonly start: number
  readonly end: number
  /** The end offset of each partition, by its number. */
  readonly ends: readonly number[]
}

const toTopicKey = (topic: string, id: string | null): string => `${topic} ${id}`

/** The offset ranges of topics, by a key that consists of the topic's name and id. */
type ExtentsByKey = ReadonlyMap<string, TopicExtent>

/** A topic as one chain has it. `last` is the last backup with the topic, and `at` is the time of that backup. */
interface TopicLife extends TopicExtent {
  readonly key: string
  readonly last: BackupManifest
  readonly at: Instant
  /**
   * Whether the chain has records of the topic. If the chain's full backup is unreadable, the offsets before `start`
   * count too, because that backup may still be fetched from an archive tier such as Glacier, or be found again.
   */
  readonly hasRecords: boolean
}

/** Returns the topics of a backup and those that it leaves out, or null if its manifest cannot be read. */
const readManifestTopics = async (store: BackupStoreReader, backup: BackupManifest, signal: AbortSignal) => {
  const manifest = await tryReadManifest(store, backup, signal)
  if (manifest === null) return null
  const [extents, deletedDuringRead] = [new Map<string, TopicExtent & { ends: number[] }>(), new Set<string>()]
  const ids = new Map<string, string | null>()
  for (const { topic, topicId, partition, start, end, gaps } of manifest.partitions) {
    ids.set(topic, topicId)
    const key = toTopicKey(topic, topicId)
    const sum = extents.get(key) ?? { start: 0, end: 0, ends: [] }
    sum.ends[partition] = Number(end)
    extents.set(key, { topic, start: sum.start + Number(start), end: sum.end + Number(end), ends: sum.ends })
    if (backup.type === 'full' && gaps.some((gap) => decodeGap(gap) === 'deleted')) deletedDuringRead.add(key)
  }
  // A full backup has only a part of a topic that was deleted during the read. It does not count as having that topic.
  for (const key of deletedDuringRead) extents.delete(key)
  return { extents, ids, leftOut: new Set(manifest.left_out.map(({ topic }) => topic)) }
}

/**
 * Lists every topic that a chain has had. To read few manifests, it bisects the chain. The id of a deleted topic is
 * never used again. So if two backups have the same topics, and each backup between them has the same number of topics,
 * kdr assumes that those have the same topics too.
 */
const listTopicLives = async (
  store: BackupStoreReader,
  chain: ReturnType<typeof orderBackups>,
  signal: AbortSignal,
): Promise<readonly TopicLife[]> => {
  const lives = new Map<string, TopicLife & { readonly index: number }>()
  const read = async (index: number): Promise<ExtentsByKey | undefined> => {
    const { backup: last, at } = chain[index] as (typeof chain)[number]
    const extents = (await readManifestTopics(store, last, signal))?.extents
    for (const [key, extent] of extents ?? []) {
      const sighting = { ...extent, key, last, at, index }
      const knownLife = lives.get(key) ?? sighting
      const [later, start] = [knownLife.index > index ? knownLife : sighting, Math.min(knownLife.start, sighting.start)]
      lives.set(key, { ...later, start, hasRecords: later.end > (chain[0]?.backup.type === 'full' ? start : 0) })
    }
    return extents
  }

  const bisect = async (from: number, to: number, first?: ExtentsByKey, last?: ExtentsByKey): Promise<void> => {
    const isSame =
      chain.slice(from, to + 1).every(({ backup }) => backup.topics === first?.size) &&
      [...(first?.keys() ?? [])].every((key) => last?.has(key))
    if (isSame || to - from < 2) return
    const middle = Math.floor((from + to) / 2)
    const between = await read(middle)
    await bisect(from, middle, first, between)
    await bisect(middle, to, between, last)
  }

  const first = await read(0)
  if (chain.length > 1) await bisect(0, chain.length - 1, first, await read(chain.length - 1))
  return [...lives.values()]
}

/**
 * Reads the topics of the cluster's backups up to `latest`. `lives` has one item for each topic and chain, newest
 * first. `end` is the time of `latest`. Damaged backups are skipped, and so are those that a merged archive has
 * replaced.
 */
const readHistory = async (
  store: BackupStoreReader,
  listing: BackupListing,
  latest: BackupManifest,
  signal: AbortSignal,
) => {
  const skipped = new Set([
    ...findReplacedNames(listing, linkBackups(listing)),
    ...listing.damaged.map(({ name }) => name),
  ])
  const all = orderBackups(listClusterHistory(listing.backups, latest.cluster_id))
  const history = all.slice(0, all.findIndex(({ backup }) => backup.name === latest.name) + 1)
  const readable = history.filter(({ backup }) => !skipped.has(backup.name))
  const chains = Map.groupBy(readable, ({ backup }) => backup.chain.id)
  const lives =
    history.length < 2
      ? []
      : await mapConcurrently([...chains.values()], PARALLEL_CHAINS, (chain) => listTopicLives(store, chain, signal))

  return {
    lives: lives.flat().sort((one, other) => other.at - one.at),
    end: history.at(-1)?.at ?? 0,
    backups: readable.map(({ backup }) => backup),
  }
}

/**
 * For a topic that was deleted and created again, counts the records of the deleted topic, which the latest backup
 * lacks. Returns 0 if the present topic was restored from an earlier one, and null if kdr cannot read the backups.
 */
const countOmittedRecords = async (
  opened: OpenedStore,
  topic: string,
  latest: BackupManifest,
  { earlier, backups }: { readonly earlier: readonly TopicLife[]; readonly backups: readonly BackupManifest[] },
  signal: AbortSignal,
): Promise<number | null> => {
  try {
    const firstRecords = await readFirstRecords(await openStoredTopic(opened, latest.name, topic, signal), signal)
    let count = 0
    for (const { last } of earlier.slice(0, MAX_RESTORE_CHECKS)) {
      const stored = await openStoredTopic(opened, last.name, topic, signal)
      // If an earlier topic has one of the first records of the present one, the present one was restored from it.
      if (await hadAnyRecord(opened, backups, stored, firstRecords, signal)) return 0
      // The count is that of the newest earlier topic with records.
      count ||= sumBy(stored.partitions, ({ records }) => records)
    }
    return count
  } catch (error) {
    signal.throwIfAborted()
    if (error instanceof KdrError) return null
    throw error
  }
}

const describeRecreated = ({ topic, last }: TopicLife, count: number | null): NotRestoredItem => ({
  what: `an earlier topic ${topic}`,
  why: joinAdvice(
    [
      `${topic} was deleted and created again after ${formatInstant(parseInstant(last.date))}`,
      `${last.name} has the old one${count === null ? '' : `, with ${count} records`}`,
      advise`${kdrNext('recover', 'topic', topic)} brings back both`,
    ],
    '; ',
  ),
})

const describeDeleted = ({ topic, last }: TopicLife): NotRestoredItem => ({
  what: `topic ${topic}`,
  why: advise`${topic} was deleted after ${last.date};
      to bring it back: ${kdr('backup', 'restore', last.name, 'all', '--topic', topic)}`,
})

/**
 * Returns a test for the topics that a restore has written under a new name, and that have no records of their own. A
 * copy has such records if a client has written to it, or if its original has been deleted or truncated since.
 */
const createCopyCheck = (notes: readonly ResetNote[], latest: ExtentsByKey): ((life: TopicLife) => boolean) => {
  const copies = listCopiedTopics(notes).filter(
    ({ original, originalLoss }) => originalLoss !== 'proven' && latest.has(toTopicKey(original.name, original.id)),
  )
  const ends = new Map(copies.map(({ name, id, end }) => [toTopicKey(name, id), end]))
  return ({ key, end }) => end <= (ends.get(key) ?? -1)
}

/** Returns a single item for the restore's report that names all these topics, or undefined if there are none. */
const summarizeOmittedTopics = (
  lives: readonly TopicLife[],
  what: (topics: string) => string,
): NotRestoredItem | undefined =>
  lives[0] && {
    what: what(
      joinTruncated(
        lives.map(({ topic }) => topic),
        10,
      ),
    ),
    why: advise`only in earlier backups; for ${lives[0].topic}: ${formatRestoreBeside(lives[0])}`,
  }

/**
 * Returns what `latest` lacks of the selected topics. `lacks` has the losses that may be part of the disaster, and
 * `notes` has the older ones and the topics that were left out on purpose. Throws the store's errors.
 */
export const findOmittedTopics = async (
  opened: OpenedStore,
  { backup: latest, listing }: { readonly backup: BackupManifest; readonly listing: BackupListing },
  selection: Pick<RestoreOptions, 'topics'>,
  signal: AbortSignal,
) => {
  const { lives, end: latestAt, backups } = await readHistory(opened.store, listing, latest, signal)
  const latestTopics = lives.length === 0 ? null : await readManifestTopics(opened.store, latest, signal)
  const lacks: NotRestoredItem[] = []
  if (latestTopics === null) return { lacks, notes: [] }

  const present = new Map(Array.from(latestTopics.extents, ([key, extent]) => [extent.topic, { ...extent, key }]))
  const matches = createTopicMatcher(selection)
  const wanted = lives.filter(({ topic }) => matches(topic) && isRestoredTopic(topic) && isSelectedForBackup(topic, []))

  // With an older backup or --to-time, the operator has chosen to do without some topics and records.
  const ids = { clusterId: latest.cluster_id, topics: Array.from(latestTopics.ids, ([name, id]) => ({ name, id })) }
  const lossNotes = await readAllNotes(opened.store, signal).catch(onCode([], 'store-denied', 'object-archived'))
  const note = selectRestoreNotes(lossNotes, ids).find(({ at }) => at <= latestAt)
  const restoredIds = new Map(note?.topics.map(({ name, id }) => [name, id]))
  const isGivenUp = (topic: string, lastSeenAt: Instant): boolean =>
    note !== undefined &&
    note.restore.backedUpAt <= lastSeenAt &&
    lastSeenAt < note.at &&
    !note.restore.pending.includes(topic) &&
    (!restoredIds.has(topic) || restoredIds.get(topic) === latestTopics.ids.get(topic))

  const [old, leftOut, expired, givenUp]: [TopicLife[], TopicLife[], TopicLife[], TopicLife[]] = [[], [], [], []]
  const isCopy = createCopyCheck(lossNotes, latestTopics.extents)
  const copies: TopicLife[] = []
  for (const [topic, topicLives] of Map.groupBy(wanted, (life) => life.topic)) {
    const current = present.get(topic)
    const lifeInLatestChain = topicLives.find(
      ({ key, last }) => key === current?.key && last.chain.id === latest.chain.id,
    )
    // If another chain has the same topic from an earlier offset, Kafka deleted those records before the latest chain
    // began.
    expired.push(
      ...topicLives
        .filter(({ key, start }) => key === lifeInLatestChain?.key && start < lifeInLatestChain.start)
        .slice(0, 1),
    )

    // A restore into a rebuilt cluster gives every topic a new id. New records in one partition must not make up for
    // those that another one lacks.
    const wasRestored = (life: TopicLife) =>
      life.last.cluster_id !== latest.cluster_id && life.ends.every((end, at) => (current?.ends[at] ?? 0) >= end)
    const gone = topicLives.filter((life) => life.key !== current?.key && life.hasRecords && !wasRestored(life))
    const earlier = gone.filter((life) => !isCopy(life))
    const [lostLife] = earlier
    if (lostLife === undefined && current === undefined) copies.push(...gone.slice(0, 1))
    if (lostLife === undefined) continue

    if (latestTopics.leftOut.has(topic)) leftOut.push(lostLife)
    else if (isGivenUp(topic, lostLife.at)) givenUp.push(...(restoredIds.has(topic) ? [] : [lostLife]))
    else if (latestAt - lostLife.at > DISASTER_WINDOW_MS) old.push(lostLife)
    else if (current === undefined) lacks.push(describeDeleted(lostLife))
    else {
      const count =
        lacks.length < MAX_RESTORE_CHECKS
          ? await countOmittedRecords(opened, topic, latest, { earlier, backups }, signal)
          : null
      if (count !== 0) lacks.push(describeRecreated(lostLife, count))
    }
  }

  // A truncated topic keeps its id, so the loop above does not find it.
  const keysToRestore = new Set(wanted.flatMap(({ key }) => (latestTopics.extents.has(key) ? key : [])))
  const recent = await findTruncatedTopics(opened.store, backups, DISASTER_WINDOW_MS, signal)
  for (const found of selectOpenTruncations(recent, lossNotes, backups))
    if (
      keysToRestore.has(toTopicKey(found.topic, found.topicId)) &&
      !isGivenUp(found.topic, parseInstant(found.last.date))
    )
      lacks.push({
        what: `the truncated records of ${found.topic}`,
        why: advise`${describeTruncation(found)}; to bring them back: ${formatRestoreBeside(found)}`,
      })

  const hasFullBackup = backups.some(({ type, chain }) => type === 'full' && chain.id === latest.chain.id)
  const whyOlder = hasFullBackup
    ? 'that Kafka had deleted before this chain began'
    : 'from the missing start of this chain'
  const notes = compact([
    summarizeOmittedTopics(leftOut, (topics) => `${topics}, which ${latest.name} leaves out`),
    summarizeOmittedTopics(givenUp, (topics) => `${topics}, which an earlier restore has left out`),
    summarizeOmittedTopics(
      copies,
      (topics) => `${plural(copies.length, 'deleted copy', 'deleted copies')} from a restore (${topics})`,
    ),
    summarizeOmittedTopics(old, (topics) => `${plural(old.length, 'topic')} deleted long before (${topics})`),
    summarizeOmittedTopics(expired, (topics) => `records of ${topics} ${whyOlder}`),
  ])
  return { lacks, notes }
}

/**
 * Returns the options of a restore of `latest`, with added lists of the topics and backups that the store has but this
 * restore does not bring back. The restore's report prints these lists.
 */
export const withOmissions = async (
  opened: OpenedStore,
  latest: LatestBackup,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RestoreOptions> => {
  const restoresPresent = options.what !== 'metadata' && options.toTime === null
  const topics = restoresPresent ? await findOmittedTopics(opened, latest, options, signal) : { lacks: [], notes: [] }
  const [reset, lacksData] = [describeBackupAfterReset(latest), latest.afterReset?.hasRecords === true]
  const [earlierTopics, otherBackups] = [
    [...(options.earlierTopics ?? []), ...topics.lacks, ...(lacksData && restoresPresent ? reset : [])],
    [...(options.otherBackups ?? []), ...describeOtherClusters(latest), ...topics.notes, ...(lacksData ? [] : reset)],
  ].map((items) => (items.length === 0 ? undefined : items))
  return { ...options, ...omitUndefined({ earlierTopics, otherBackups }) }
}

/**
 * Adds the same lists as `withOmissions`, for the rebuild of a lost cluster. Newer backups that were skipped are not
 * listed, because kdr has already shown them when it chose the backup.
 */
export const withRebuildOmissions = async (
  opened: OpenedStore,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RestoreOptions> => {
  const listing = await scanStoreFor(opened.store, { around: [options.name] }, signal)
  const backup = listing.backups.find(({ name }) => name === options.name)
  if (backup === undefined) return options
  const afterReset = await findBackupAfterReset(opened.store, listing, backup, signal)
  const latest = { backup, listing, passedOver: [], otherClusters: [], ...(afterReset?.hasRecords && { afterReset }) }
  return withOmissions(opened, latest, options, signal)
}

// Finds the topics and records that earlier backups of a cluster have and its latest backup lacks, so that a restore of
// `latest` can name them.
//
// Scheduled backups continue during a disaster. So a topic that was deleted or truncated shortly before the latest
// backup may be part of the disaster, and makes the restore incomplete. Older losses are only mentioned, and so
// is a deleted copy that kdr had restored under a new name.

import { compact, joinTruncated, omitUndefined, sumBy } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, joinAdvice, kdr, kdrNext } from '../../model/advice.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { formatInstant, type Instant, parseInstant, plural } from '../../units.ts'
import { describeBackupAfterReset, describeOtherClusters, type LatestBackup } from '../choose/latest.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { findBackupAfterReset } from '../history/after-reset.ts'
import { isRestoredTopic } from '../history/cluster-extents.ts'
import { createCopyCheck, listCopiedTopics } from '../history/copied-topics.ts'
import { findEarlyDeletions } from '../history/early-deletions.ts'
import { listLives, type TopicLife } from '../history/lives.ts'
import { findSettlement, selectRestoreNotes } from '../history/notes.ts'
import { listClusterHistory } from '../history/predecessors.ts'
import {
  cacheTopicStates,
  listTopicStates,
  type TopicIdentity,
  type TopicStateReader,
} from '../history/topic-states.ts'
import {
  DISASTER_WINDOW_MS,
  describeTruncation,
  findTruncatedTopics,
  formatRestoreBeside,
  selectOpenTruncations,
  tryReadManifest,
} from '../history/truncations.ts'
import { scanStoreFor } from '../read/catalog.ts'
import { orderBackups } from '../read/chain-ids.ts'
import { type BackupListing, findReplacedNames, linkBackups } from '../read/links.ts'
import { type OpenedStore, openStoredTopic, withSharedReads } from '../read/opened-store.ts'
import { isSelectedForBackup } from '../read/topic-selection.ts'
import { readFirstRecords } from '../recover/compare-records.ts'
import { hadAnyRecord } from '../recover/topic-history.ts'
import type { NotRestoredItem, RestoreOptions } from '../restore/options.ts'
import { createTopicMatcher } from '../restore/select-topics.ts'
import { type ResetNote, tryReadNotes } from '../store/reset-notes.ts'

/** The most recreated topics for which kdr reads records, to see whether they were restored from the old topic. */
const MAX_RESTORE_CHECKS = 20
const PARALLEL_CHAINS = 4

/** A life as one chain has it. `at` is the time of its last backup, corrected for wrong clocks. */
interface ChainLife extends TopicLife {
  readonly at: Instant
  /**
   * Whether the chain has records of the topic. If the chain's full backup is unreadable, the offsets before `start`
   * count too, because that backup may still be fetched from an archive tier such as Glacier, or be found again.
   */
  readonly hasRecords: boolean
}

const listChainLives = async (
  chain: ReturnType<typeof orderBackups>,
  read: TopicStateReader,
): Promise<readonly ChainLife[]> => {
  const times = new Map(chain.map(({ backup, at }) => [backup, at]))
  return listLives(await Array.fromAsync(listTopicStates([...times.keys()], read))).map((life) => ({
    ...life,
    at: times.get(life.last) ?? life.seenAt,
    hasRecords: life.end > (chain[0]?.backup.type === 'full' ? life.start : 0),
  }))
}

/**
 * Reads the topics of the cluster's backups up to `latest`. `lives` has one item for each topic and chain, newest
 * first. `end` is the time of `latest`. Damaged backups are skipped, and so are those that a merged archive has
 * replaced.
 */
const readHistory = async (
  listing: BackupListing,
  notes: readonly ResetNote[],
  latest: BackupManifest,
  read: TopicStateReader,
) => {
  const skipped = new Set([
    ...findReplacedNames(listing, linkBackups(listing)),
    ...listing.damaged.map(({ name }) => name),
  ])
  const all = orderBackups(listClusterHistory(listing.backups, latest.cluster_id, notes))
  const history = all.slice(0, all.findIndex(({ backup }) => backup.name === latest.name) + 1)
  const readable = history.filter(({ backup }) => !skipped.has(backup.name))
  const chains = Map.groupBy(readable, ({ backup }) => backup.chain.id)
  const lives =
    history.length < 2
      ? []
      : await mapConcurrently([...chains.values()], PARALLEL_CHAINS, (chain) => listChainLives(chain, read))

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
  { earlier, backups }: { readonly earlier: readonly ChainLife[]; readonly backups: readonly BackupManifest[] },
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

const describeRecreated = ({ name: topic, last }: ChainLife, count: number | null): NotRestoredItem => ({
  what: `an earlier topic ${topic}`,
  why: joinAdvice(
    [
      `${topic} was deleted and created again after ${formatInstant(parseInstant(last.date))}`,
      `${last.name} has the old one${count === null ? '' : `, with ${count} records`}`,
      advise`${kdrNext('recover', 'topic', topic, '--backup', last.name)} brings back both`,
    ],
    '; ',
  ),
})

const describeDeleted = ({ name: topic, last }: ChainLife): NotRestoredItem => ({
  what: `topic ${topic}`,
  why: advise`${topic} was deleted after ${last.date};
      to bring it back: ${kdr('backup', 'restore', last.name, 'all', '--topic', topic)}`,
})

/** Returns a single item for the restore's report that names all these topics, or undefined if there are none. */
const summarizeOmittedTopics = (
  lives: readonly ChainLife[],
  what: (topics: string) => string,
): NotRestoredItem | undefined =>
  lives[0] && {
    what: what(
      joinTruncated(
        lives.map(({ name }) => name),
        10,
      ),
    ),
    why: advise`only in earlier backups; for ${lives[0].name}: ${formatRestoreBeside({ ...lives[0], topic: lives[0].name })}`,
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
  const lossNotes = await tryReadNotes(opened.store, signal)
  const read = cacheTopicStates((backup) => tryReadManifest(opened.store, backup, signal))
  const { lives, end: latestAt, backups } = await readHistory(listing, lossNotes, latest, read)
  const latestState = lives.length === 0 ? null : await read(latest)
  const lacks: NotRestoredItem[] = []
  if (latestState === null) return { lacks, notes: [] }

  const present = latestState.topics
  const isPresent = ({ name, id }: TopicIdentity) => present.get(name)?.id === id
  const matches = createTopicMatcher(selection)
  const isWanted = (topic: string) => matches(topic) && isRestoredTopic(topic) && isSelectedForBackup(topic, [])
  const wanted = lives.filter(({ name }) => isWanted(name))

  // With an older backup or --to-time, the operator has chosen to do without some topics and records.
  const ids = { clusterId: latest.cluster_id, topics: [...present.values()] }
  const note = selectRestoreNotes(lossNotes, ids).find(({ at }) => at <= latestAt)
  const restoredIds = new Map(note?.topics.map(({ name, id }) => [name, id]))
  const isGivenUp = (topic: string, lastSeenAt: Instant): boolean =>
    note !== undefined &&
    note.restore.backedUpAt <= lastSeenAt &&
    lastSeenAt < note.at &&
    !note.restore.pending.includes(topic) &&
    (!restoredIds.has(topic) || restoredIds.get(topic) === present.get(topic)?.id)
  const clusterIds = new Set(backups.map(({ cluster_id }) => cluster_id))
  const ownNotes = lossNotes.filter(({ clusterId }) => clusterIds.has(clusterId))
  const isAccepted = (life: ChainLife) => findSettlement(ownNotes, life)?.how === 'accepted'
  // A copy has records of its own if its original has been deleted or truncated since.
  const isCopy = createCopyCheck(
    listCopiedTopics(lossNotes).filter(
      ({ original, originalLoss }) => originalLoss !== 'proven' && isPresent(original),
    ),
  )

  const [old, leftOut, expired, givenUp]: [ChainLife[], ChainLife[], ChainLife[], ChainLife[]] = [[], [], [], []]
  const [copies, accepted]: [ChainLife[], ChainLife[]] = [[], []]
  for (const [topic, topicLives] of Map.groupBy(wanted, ({ name }) => name)) {
    const current = present.get(topic)
    const lifeInLatestChain = topicLives.find((life) => isPresent(life) && life.last.chain.id === latest.chain.id)
    // If another chain has the same topic from an earlier offset, Kafka deleted those records before the latest chain
    // began.
    expired.push(
      ...topicLives.filter((life) => isPresent(life) && life.start < (lifeInLatestChain?.start ?? 0)).slice(0, 1),
    )

    // A restore into a rebuilt cluster gives every topic a new id. New records in one partition must not make up for
    // those that another one lacks.
    const wasRestored = (life: ChainLife) =>
      life.last.cluster_id !== latest.cluster_id && life.ends.every((end, at) => (current?.ends[at] ?? 0) >= end)
    const gone = topicLives.filter((life) => !isPresent(life) && life.hasRecords && !wasRestored(life))
    const earlier = gone.filter((life) => !isCopy(life) && !isAccepted(life))
    const [lostLife] = earlier
    if (lostLife === undefined) {
      const acceptedLife = gone.find(isAccepted)
      if (acceptedLife !== undefined) accepted.push(acceptedLife)
      else if (current === undefined) copies.push(...gone.slice(0, 1))
      continue
    }

    if (latestState.leftOut.has(topic)) leftOut.push(lostLife)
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
  const recent = await findTruncatedTopics(opened.store, backups, DISASTER_WINDOW_MS, signal)
  for (const found of selectOpenTruncations(recent, lossNotes, backups))
    if (
      isWanted(found.topic) &&
      isPresent({ name: found.topic, id: found.topicId }) &&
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
    summarizeOmittedTopics(accepted, (topics) => `the deleted ${topics}, whose loss was accepted`),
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
  const restoresPresent = options.what !== 'metadata' && options.toTime === null && options.fromTime === undefined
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

/** Returns the options with the records that were deleted early. A window of time has them anyway. */
export const withEarlyDeletions = async (
  opened: OpenedStore,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RestoreOptions> => {
  const { name, what, toTime, fromTime, suspendedRetention: suspended = {} } = options
  if (what === 'metadata' || fromTime !== undefined) return options
  const query = { name, toTime, suspended, isWanted: createTopicMatcher(options) }
  const earlyDeletions = await findEarlyDeletions(withSharedReads(opened), query, signal)
  return earlyDeletions.length === 0 ? options : { ...options, earlyDeletions }
}

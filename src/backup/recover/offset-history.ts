// Chooses the offsets that a consumer group goes back to after a wrong reset. It searches the snapshots of the group:
// the backups and saved surveys that have its offsets. A store may have thousands, so kdr reads the newest ones, then
// fewer and fewer of the older ones, and bisects.
import { compact, sumBy } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { SHARE_GROUP_PROTOCOL } from '../../model/contents.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import { iterateSavedPartitions } from '../../model/saved-survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { formatExactUtcTime, formatInstant, type Instant, parseInstant, plural } from '../../units.ts'
import { findClusterBackup } from '../choose/latest.ts'
import { isGapBackupFault, listGroupsWithOffsets, type PartitionBackup } from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { readCutTime } from '../moment/rewind.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import type { OpenedStore } from '../read/opened-store.ts'
import { openArchive } from '../read/read-archive.ts'
import { listExcludedTopics, listTopicsLeftOutOfBackup } from '../read/topic-selection.ts'
import { listSavedSurveys, parseSurveyName, readSavedSurvey } from '../store/saved-surveys.ts'
import { listUsableBackups } from './incarnations.ts'

export interface PastOffset extends TopicPartition {
  readonly offset: bigint
  /** The metadata of the commit, or null in a survey, which does not keep it. */
  readonly metadata: string | null
  /** The id of the topic at that time, or null if not known. */
  readonly topicId: string | null
  /**
   * The log as the snapshot saw it, unless a recovery has written another one since. By `epoch`, the log had reached
   * the offset. A value is null if it is not known.
   */
  readonly log?:
    | { readonly start: bigint | null; readonly end: bigint | null; readonly epoch: number | null }
    | undefined
  /** This is set only for offsets from a backup. */
  readonly isShareGroup?: boolean
  /** Set if a recovery of the topic has left out the record at the old offset. `offset` is then a later one. */
  readonly lacksRecords?: boolean
  /** Set if kdr has recovered the topic since, and cannot carry this offset over. It says why. */
  readonly untranslated?: string
}

interface SnapshotName {
  readonly kind: 'backup' | 'survey'
  readonly name: string
  readonly at: Instant
}

export interface OffsetSnapshot extends Omit<SnapshotName, 'kind'> {
  readonly kind: SnapshotName['kind'] | 'run'
  readonly offsets: readonly PastOffset[]
}

export interface OffsetSearch {
  readonly group: string
  readonly clusterId: string | null
  readonly toTime: Instant | null
  /** The backup or survey that the operator has named. */
  readonly backup: string | null
  /** The offsets that the group has now. */
  readonly current: readonly PastOffset[]
  /** Carries old offsets into the present topics, where kdr has recovered these since. */
  readonly carry: (offsets: readonly PastOffset[]) => Promise<readonly PastOffset[]>
}

interface SnapshotContent {
  /** Set if kdr has recovered one of the group's topics since this snapshot. */
  readonly isCarried?: boolean
  readonly offsets: readonly PastOffset[]
  /** The topics that a backup leaves out. It has no offsets in them. */
  readonly leftOut: readonly string[]
}

const NO_CONTENT: SnapshotContent = { offsets: [], leftOut: [] }

/** The epoch of a commit also shows a cut from before the backup (KIP-320). */
const toBackedUpLog = (row: PartitionBackup | undefined, commitEpoch: number): PastOffset['log'] => {
  const read = row?.gaps.some(isGapBackupFault) ? undefined : row
  const epochs = [commitEpoch, read?.leaderEpoch ?? -1].filter((epoch) => epoch >= 0)
  return {
    start: read ? BigInt(read.logStart) : null,
    end: read ? BigInt(read.highWatermark) : null,
    epoch: epochs.length === 0 ? null : Math.min(...epochs),
  }
}

/**
 * Reads the group's offsets in one snapshot. Returns none if the survey belongs to another cluster, or if the backup
 * recorded its offsets after `toTime`.
 */
const readOffsets = async (
  { store, keyring }: OpenedStore,
  { group, clusterId, toTime, carry }: OffsetSearch,
  { kind, name }: SnapshotName,
  signal: AbortSignal,
): Promise<SnapshotContent> => {
  const toContent = async (saved: readonly PastOffset[], leftOut: readonly string[]): Promise<SnapshotContent> => {
    const offsets = await carry(saved)
    const savedIds = new Set(saved.map(({ topicId }) => topicId))
    return { offsets, leftOut, isCarried: offsets.some(({ topicId }) => !savedIds.has(topicId)) }
  }
  if (kind === 'survey') {
    const survey = await readSavedSurvey(store, name, signal)
    const logs = new PartitionMap(
      Array.from(iterateSavedPartitions(survey), (row) => [{ ...row, topic: row.topic.name }, row]),
    )
    const offsets = survey.clusterId === clusterId ? survey.groups?.find((each) => each.group === group)?.offsets : []
    const ids = new Map(survey.topics.map((topic) => [topic.name, topic.id]))
    const saved = (offsets ?? []).map((row) => {
      const { logStart: start = null, highWatermark: end = null, leaderEpoch: epoch = null } = logs.get(row) ?? {}
      return { ...row, metadata: null, topicId: ids.get(row.topic) ?? null, log: { start, end, epoch } }
    })
    return toContent(saved, [])
  }

  const archive = await openArchive(store, name, keyring, signal)
  if (toTime !== null && (await readCutTime(archive, signal)) > toTime) return NO_CONTENT

  const backupMetadata = await archive.metadata(signal)
  const [{ topics }, groups] = [backupMetadata, listGroupsWithOffsets(backupMetadata)]
  const ids = new Map(topics.map((topic) => [topic.name, topic.id]))
  const found = groups.find((each) => each.group === group)
  const findLog = createPartitionFinder(archive.manifest.partitions)
  const offsets = (found?.offsets ?? []).map(({ topic, partition, offset, metadata, leaderEpoch }) => ({
    topic,
    partition,
    offset: BigInt(offset),
    metadata,
    topicId: ids.get(topic) ?? null,
    log: toBackedUpLog(findLog({ topic, partition }), leaderEpoch),
    isShareGroup: found?.protocolType === SHARE_GROUP_PROTOCOL,
  }))
  const leftOut = [...listTopicsLeftOutOfBackup(archive.manifest), ...listExcludedTopics(archive.manifest)]
  return toContent(offsets, leftOut)
}

/**
 * The search reads each of this many newest snapshots. Beyond them, it skips more and more snapshots between two reads.
 */
const DENSE_SNAPSHOTS = 24
const STEP_GROWTH = 1.25

/**
 * Returns tests that compare past offsets with the group's present ones. Offsets in other topics of the same
 * name are ignored.
 */
const createComparison = (current: readonly PastOffset[]) => {
  const currentByPartition = new Map(current.map((present) => [formatPartition(present), present]))
  /** Returns by how much each past offset exceeds the present one, or null where the group has no offset now. */
  const listDistances = (offsets: readonly PastOffset[]) =>
    offsets.flatMap((past) => {
      const present = currentByPartition.get(formatPartition(past))
      if (present === undefined) return [null]
      return present.topicId === past.topicId ? [past.offset - present.offset] : []
    })
  return {
    isAhead: (offsets: readonly PastOffset[]) =>
      listDistances(offsets).some((distance) => distance !== null && distance > 0n),
    isBehind: (offsets: readonly PastOffset[]) =>
      listDistances(offsets).some((distance) => distance !== null && distance < 0n),
    sumDistances: (offsets: readonly PastOffset[]) => sumBy(listDistances(offsets), Number),
    differs: (offsets: readonly PastOffset[]) => listDistances(offsets).some((distance) => distance !== 0n),
  }
}

export type OffsetChoice =
  | { readonly snapshot: OffsetSnapshot; readonly because: string; readonly warnings: readonly string[] }
  | { readonly blocked: string; readonly hint: Message }

const askForTime = (backup = 'latest'): Message =>
  advise`name a time before the reset: --to-time 2026-11-23T03:15:00Z; ${kdr('backup', 'show', backup)} prints offsets`

const describeSnapshotOmissions = (name: string, { leftOut }: SnapshotContent): string | false =>
  leftOut.length > 0 &&
  `${name} leaves out ${plural(leftOut.length, 'topic')}, such as ${leftOut[0]}: ` +
    'if the group reads one of them, kdr sets no offset there'

/** Lists the snapshots, newest first, and returns the functions that search them. */
const openHistory = async (opened: OpenedStore, search: OffsetSearch, around: Instant | null, signal: AbortSignal) => {
  const { listing, backups, unusable } = await listUsableBackups(opened.store, search.clusterId, signal, [around])
  // If a backup and a survey have the same time, the backup comes first, because only it has the metadata of the
  // offsets.
  const all = [
    ...backups
      .filter((backup) => !isSavedCopy(backup) && backup.cluster_id === search.clusterId)
      .map(({ name, date }): SnapshotName => ({ kind: 'backup', name, at: parseInstant(date) })),
    ...(await listSavedSurveys(opened.store, signal)).map(
      ({ name, takenAt }): SnapshotName => ({ kind: 'survey', name, at: takenAt }),
    ),
  ]
    .filter(({ at }) => search.toTime === null || at <= search.toTime)
    .sort((one, other) => other.at - one.at)

  const cache = new Map<number, SnapshotContent>()
  const skipped: string[] = []

  const readAt = async (index: number): Promise<SnapshotContent> => {
    const snapshot = all[index] as SnapshotName
    const skip = (error: unknown) => {
      const isUnreadable = error instanceof KdrError && ['corrupt', 'wrongKey', 'noSuchStore'].includes(error.exit)
      if (!isUnreadable) throw error
      skipped.push(`kdr could not read ${snapshot.name}: ${errorMessage(error)}`)
      return NO_CONTENT
    }
    const content = cache.get(index) ?? (await readOffsets(opened, search, snapshot, signal).catch(skip))
    cache.set(index, content)
    return content
  }

  /**
   * Returns the index of the newest snapshot from `from` on that has offsets and passes the test, or -1 if there is
   * none.
   */
  const findContent = async (test: (content: SnapshotContent) => boolean, from = 0): Promise<number> => {
    const passes = (index: number) => readAt(index).then((content) => content.offsets.length > 0 && test(content))
    // Step back until a snapshot passes. Then bisect between it (`older`) and the last one that failed (`newer`).
    let newer = from - 1
    while (newer < all.length - 1) {
      const step = newer - from < DENSE_SNAPSHOTS ? 1 : Math.ceil((newer - from) * (STEP_GROWTH - 1))
      let older = Math.min(newer + step, all.length - 1)
      if (await passes(older)) {
        while (older - newer > 1) {
          const middle = Math.floor((older + newer) / 2)
          if (await passes(middle)) older = middle
          else newer = middle
        }
        return older
      }
      newer = older
    }
    return -1
  }

  // Find out which topics the group reads. A deleted group no longer has offsets that show them, but a snapshot of the
  // whole cluster does.
  const clusterWideIndex = await findContent(({ leftOut }) => leftOut.length === 0)
  const topics = new Set(
    [...search.current, ...(clusterWideIndex < 0 ? [] : (await readAt(clusterWideIndex)).offsets)].map(
      ({ topic }) => topic,
    ),
  )

  /** Finds the newest snapshot that passes the test, and skips backups that leave out a topic of the group. */
  const findNewest = (test: (offsets: readonly PastOffset[]) => boolean, from = 0): Promise<number> =>
    findContent(({ offsets, leftOut }) => !leftOut.some((topic) => topics.has(topic)) && test(offsets), from)

  /** Returns the snapshot at `index` as the result, with warnings about snapshots that kdr could not read. */
  const choose = async (index: number, because: string): Promise<OffsetChoice> => {
    const [snapshot, content] = [all[index] as SnapshotName, await readAt(index)]
    const laterDamage = unusable
      .filter(({ date }) => parseInstant(date) > snapshot.at && parseInstant(date) <= (search.toTime ?? Infinity))
      .map(({ name, why }) => `kdr cannot use the later backup ${name}: ${why}`)
    const warnings = compact([
      topics.size === 0 && describeSnapshotOmissions(snapshot.name, content),
      ...[...skipped, ...laterDamage].slice(0, 3),
    ])
    return { snapshot: { ...snapshot, offsets: content.offsets }, because, warnings }
  }

  /** Explains that no snapshot has all offsets of the group, and names a backup that has some, if there is one. */
  const explainNone = async (): Promise<OffsetChoice> => {
    const when = search.toTime === null ? '' : ` from before ${formatInstant(search.toTime)}`
    const partialBackup = all[await findContent(() => true)]?.name
    const what = `${partialBackup === undefined ? '' : 'all '}offsets of group ${search.group}`

    return {
      blocked: [
        `${opened.store.location} has no backup or saved state${when} with ${what}`,
        ...skipped.slice(0, 3),
      ].join('; '),
      hint:
        partialBackup === undefined
          ? advise`${kdrNext('backup', 'show', 'latest')} lists the groups`
          : `--backup ${partialBackup} sets the offsets in the topics of that backup`,
    }
  }

  const readOffsetsAt = async (index: number) => (await readAt(index)).offsets
  const isCarried = async (index: number) => (await readAt(index)).isCarried === true
  return { all, hidesBackups: listing.hidesBackups, readAt: readOffsetsAt, isCarried, findNewest, choose, explainNone }
}

const readNamedSnapshot = async (
  opened: OpenedStore,
  search: OffsetSearch,
  given: string,
  signal: AbortSignal,
): Promise<OffsetChoice> => {
  const survey = parseSurveyName(given.replace(/\.json\.gz$/, ''))
  const backup = survey === null ? await findClusterBackup(opened.store, given, search.clusterId, signal) : null
  const named: SnapshotName =
    backup === null
      ? { kind: 'survey', name: survey?.name ?? given, at: survey?.takenAt ?? 0 }
      : { kind: 'backup', name: backup.name, at: parseInstant(backup.date) }
  const content = await readOffsets(opened, search, named, signal)
  const { offsets } = content

  return offsets.length === 0
    ? {
        blocked: `${named.name} has no offsets of group ${search.group} in this cluster`,
        hint: askForTime(backup?.name),
      }
    : {
        snapshot: { ...named, offsets },
        because: 'the one that you have named',
        warnings: compact([describeSnapshotOmissions(named.name, content)]),
      }
}

const MAX_LISTED_CANDIDATES = 5

/** Sets no offset, and lists the different ones that the group has had from the snapshot `first` backwards. */
const listCandidates = async (
  history: Awaited<ReturnType<typeof openHistory>>,
  { group, current }: OffsetSearch,
  first: number,
): Promise<OffsetChoice> => {
  const candidates: string[] = []
  for (let at = first; at >= 0 && candidates.length < MAX_LISTED_CANDIDATES;) {
    const [{ name, at: time }, offsets] = [history.all[at] as SnapshotName, await history.readAt(at)]
    const moved = createComparison(current).sumDistances(offsets)
    const move = `${plural(Math.abs(moved), 'offset')} ${moved > 0 ? 'ahead' : 'back'}`
    candidates.push(`${name} (${formatExactUtcTime(time)}, ${move})`)
    at = await history.findNewest(createComparison(offsets).differs, at + 1)
  }
  return {
    blocked: `kdr cannot tell which earlier offsets of group ${group} are right. The newest are in ${candidates.join(', ')}`,
    hint: 'choose one with --backup NAME, or name a time before the reset with --to-time',
  }
}

/**
 * Chooses the snapshot to go back to: the named one, or the last one before `toTime`. Without either, the newest backup
 * may already have the reset offsets. So kdr takes the newest snapshot in which the group was ahead of its present
 * offsets, or else the newest with different offsets. If that would be a guess, it only lists the candidates. Throws the
 * errors of the store.
 */
export const chooseOffsetSnapshot = async (
  opened: OpenedStore,
  search: OffsetSearch,
  signal: AbortSignal,
): Promise<OffsetChoice> => {
  const { toTime, backup } = search
  if (backup !== null) return readNamedSnapshot(opened, search, backup, signal)

  const history = await openHistory(opened, search, toTime, signal)
  const choice = await searchHistory(history, search)
  if (toTime !== null || !history.hidesBackups || 'blocked' in choice) return choice
  // The listing may hide later backups from before the reset.
  return searchHistory(await openHistory(opened, search, choice.snapshot.at, signal), search)
}

const searchHistory = async (
  history: Awaited<ReturnType<typeof openHistory>>,
  search: OffsetSearch,
): Promise<OffsetChoice> => {
  const { group, toTime } = search
  const newest = await history.findNewest(() => true)
  if (newest < 0) return history.explainNone()
  if (toTime !== null) return history.choose(newest, `the last one before ${formatInstant(toTime)}`)

  const { isAhead, isBehind, differs } = createComparison(search.current)
  const ahead = await history.findNewest(isAhead)
  const candidate = ahead >= 0 ? ahead : await history.findNewest(differs)
  if (candidate < 0)
    return {
      blocked: `no backup or saved state has other offsets of group ${group} in its topics than it has now`,
      hint: askForTime(),
    }

  // Refuse if the group has had its present offsets before, with others in between. That is what an earlier recovery
  // leaves behind: the offsets in between are the wrong ones, and going back to them would repeat the disaster.
  const beforeCandidate = await history.findNewest(
    createComparison(await history.readAt(candidate)).differs,
    candidate + 1,
  )
  if (beforeCandidate >= 0 && search.current.length > 0 && !differs(await history.readAt(beforeCandidate)))
    return listCandidates(history, search, candidate)
  if (ahead >= 0) return history.choose(candidate, 'the newest one with higher offsets than now')

  // No snapshot is ahead of the group, so the reset may have moved it forward, which looks like ordinary reading. If
  // the group has moved forward more than once, kdr can only guess which move was the reset. A recovery of the topic has
  // verified the group's offsets, so the moves before it do not count against a later candidate.
  const hasEarlierMove =
    beforeCandidate >= 0 && ((await history.isCarried(candidate)) || !(await history.isCarried(beforeCandidate)))
  const isGuess = hasEarlierMove && isBehind(await history.readAt(candidate))
  return isGuess
    ? listCandidates(history, search, candidate)
    : history.choose(candidate, 'the newest one with different offsets')
}

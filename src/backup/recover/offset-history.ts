// The offsets of a consumer group over time, from backups and saved surveys, and the choice of the state to go back to.
// A store may have thousands of both, so kdr reads the newest ones, fewer and fewer of the older ones, and bisects.
import { errorMessage, KdrError } from '../../errors.ts'
import { SHARE_GROUP_PROTOCOL } from '../../model/contents.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { formatInstant, type Instant, parseInstant } from '../../units.ts'
import { listGroupsWithOffsets } from '../format/manifest.ts'
import { findBackup } from '../read/catalog.ts'
import { openArchive } from '../read/read-archive.ts'
import { listSavedSurveys, parseSurveyName, readSavedSurvey } from '../saved-surveys.ts'
import { listUsableBackups, type OpenedStore } from './incarnations.ts'

export interface PastOffset extends TopicPartition {
  readonly offset: bigint
  /** null: a survey does not have it. */
  readonly metadata: string | null
  /** The id of the topic at that time; null: not known. */
  readonly topicId: string | null
  /** Only a backup knows it. */
  readonly isShareGroup?: boolean
}

interface SnapshotName {
  readonly kind: 'backup' | 'survey'
  readonly name: string
  readonly at: Instant
}

export interface OffsetSnapshot extends SnapshotName {
  readonly offsets: readonly PastOffset[]
}

interface OffsetSearch {
  readonly group: string
  readonly clusterId: string | null
  readonly toTime: Instant | null
  /** The backup or survey that the operator has named. */
  readonly backup: string | null
  readonly current: readonly PastOffset[]
}

/** No offsets if the group had none, or if the survey belongs to another cluster. */
const readOffsets = async (
  { store, keyring }: OpenedStore,
  { group, clusterId }: OffsetSearch,
  { kind, name }: SnapshotName,
  signal: AbortSignal,
): Promise<readonly PastOffset[]> => {
  if (kind === 'survey') {
    const survey = await readSavedSurvey(store, name, signal)
    const ids = new Map(survey.topics.map((topic) => [topic.name, topic.id]))
    const offsets = survey.clusterId === clusterId ? survey.groups?.find((each) => each.group === group)?.offsets : []
    return (offsets ?? []).map((at) => ({ ...at, metadata: null, topicId: ids.get(at.topic) ?? null }))
  }
  const archive = await openArchive(store, name, keyring, signal)
  const content = await archive.metadata(signal)
  const [{ topics }, groups] = [content, listGroupsWithOffsets(content)]
  const ids = new Map(topics.map((topic) => [topic.name, topic.id]))
  const found = groups.find((each) => each.group === group)
  return (found?.offsets ?? []).map(({ topic, partition, offset, metadata }) => ({
    topic,
    partition,
    offset: BigInt(offset),
    metadata,
    topicId: ids.get(topic) ?? null,
    isShareGroup: found?.protocolType === SHARE_GROUP_PROTOCOL,
  }))
}

/** Every one of the newest snapshots is read; after them, the steps grow. */
const DENSE_SNAPSHOTS = 24
const STEP_GROWTH = 1.25

/** Compares offsets with those of the group now. Offsets in a topic that was recreated since say nothing. */
const createComparison = (current: readonly PastOffset[]) => {
  const now = new Map(current.map((at) => [formatPartition(at), at]))
  const listDistances = (offsets: readonly PastOffset[]) =>
    offsets.flatMap((past) => {
      const at = now.get(formatPartition(past))
      if (at === undefined) return [null]
      return at.topicId === past.topicId ? [past.offset - at.offset] : []
    })
  return {
    isAhead: (offsets: readonly PastOffset[]) => listDistances(offsets).some((by) => by !== null && by > 0n),
    differs: (offsets: readonly PastOffset[]) => listDistances(offsets).some((by) => by !== 0n),
  }
}

type OffsetChoice =
  | { readonly snapshot: OffsetSnapshot; readonly because: string; readonly skipped: readonly string[] }
  | { readonly blocked: string; readonly hint: string }

const ASK_FOR_TIME = 'name a time before the reset: --to-time 2026-11-23T03:15:00Z; kdr backup show NAME prints offsets'

const openHistory = async (opened: OpenedStore, search: OffsetSearch, signal: AbortSignal) => {
  const { backups } = await listUsableBackups(opened.store, search.clusterId, signal)
  // Of two at the same time the backup comes first: it has the metadata of the offsets.
  const all = [
    ...backups.map(({ name, date }): SnapshotName => ({ kind: 'backup', name, at: parseInstant(date) })),
    ...(await listSavedSurveys(opened.store, signal)).map(
      ({ name, takenAt }): SnapshotName => ({ kind: 'survey', name, at: takenAt }),
    ),
  ]
    .filter(({ at }) => search.toTime === null || at <= search.toTime)
    .sort((one, other) => other.at - one.at)
  const cache = new Map<number, readonly PastOffset[]>()
  const skipped: string[] = []
  const readAt = async (index: number): Promise<readonly PastOffset[]> => {
    const snapshot = all[index] as SnapshotName
    const skip = (error: unknown) => {
      const isUnreadable = error instanceof KdrError && ['corrupt', 'wrongKey', 'noSuchStore'].includes(error.exit)
      if (!isUnreadable) throw error
      skipped.push(`kdr could not read ${snapshot.name}: ${errorMessage(error)}`)
      return []
    }
    const offsets = cache.get(index) ?? (await readOffsets(opened, search, snapshot, signal).catch(skip))
    cache.set(index, offsets)
    return offsets
  }
  /** The index of the newest snapshot from `from` on that has offsets and passes the test; -1: there is none. */
  const findNewest = async (test: (offsets: readonly PastOffset[]) => boolean, from = 0): Promise<number> => {
    const passes = (index: number) => readAt(index).then((offsets) => offsets.length > 0 && test(offsets))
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
  const choose = async (index: number, because: string): Promise<OffsetChoice> => ({
    snapshot: { ...(all[index] as SnapshotName), offsets: await readAt(index) },
    because,
    skipped,
  })
  return { all, skipped, readAt, findNewest, choose }
}

const readNamedSnapshot = async (
  opened: OpenedStore,
  search: OffsetSearch,
  given: string,
  signal: AbortSignal,
): Promise<OffsetChoice> => {
  const survey = parseSurveyName(given.replace(/\.json\.gz$/, ''))
  const backup = survey === null ? await findBackup(opened.store, given, signal) : null
  const named: SnapshotName =
    backup === null
      ? { kind: 'survey', name: survey?.name ?? given, at: survey?.takenAt ?? 0 }
      : { kind: 'backup', name: backup.name, at: parseInstant(backup.date) }
  const offsets = await readOffsets(opened, search, named, signal)
  return offsets.length === 0
    ? { blocked: `${named.name} has no offsets of group ${search.group} in this cluster`, hint: ASK_FOR_TIME }
    : { snapshot: { ...named, offsets }, because: 'you have named it', skipped: [] }
}

/**
 * Without a time, the newest backup may already have the reset offsets. So kdr takes the newest snapshot in which the
 * group was further than now, else the newest in which it was elsewhere. Throws the errors of the store.
 */
export const chooseOffsetSnapshot = async (
  opened: OpenedStore,
  search: OffsetSearch,
  signal: AbortSignal,
): Promise<OffsetChoice> => {
  const { group, toTime, backup } = search
  if (backup !== null) return readNamedSnapshot(opened, search, backup, signal)
  const history = await openHistory(opened, search, signal)
  const newest = await history.findNewest(() => true)
  if (newest < 0) {
    const when = toTime === null ? '' : ` from before ${formatInstant(toTime)}`
    const missing = `${opened.store.location} has no backup or survey${when} with offsets of group ${group}`
    return {
      blocked: [missing, ...history.skipped.slice(0, 3)].join('; '),
      hint: 'kdr backup show latest lists the groups',
    }
  }
  if (toTime !== null) return history.choose(newest, `the last one before ${formatInstant(toTime)}`)
  const { isAhead, differs } = createComparison(search.current)
  const ahead = await history.findNewest(isAhead)
  const found = ahead >= 0 ? ahead : await history.findNewest(differs)
  if (found < 0)
    return {
      blocked: `no backup or survey has other offsets of group ${group} in its topics than it has now`,
      hint: ASK_FOR_TIME,
    }
  // After a recovery, the reset offsets are the ones that differ. Going back to them would repeat the disaster.
  const earlier = await history.findNewest(createComparison(await history.readAt(found)).differs, found + 1)
  if (earlier >= 0 && search.current.length > 0 && !differs(await history.readAt(earlier))) {
    const [then, between] = [earlier, found].map((index) => formatInstant(history.all[index]?.at ?? 0))
    return {
      blocked:
        `group ${group} has the offsets that it had at ${then}, and had others at ${between}: ` +
        'kdr cannot tell which are right',
      hint: ASK_FOR_TIME,
    }
  }
  return history.choose(
    found,
    ahead >= 0
      ? 'the last one in which the group was further than now'
      : 'the last one with other offsets than now; if the group has run since the reset, name a time with --to-time',
  )
}

// Reads which topics a cluster had over a series of backups. The diagnosis, the restore of `latest` and
// `kdr recover topic` all ask `listTopicStates`, so a topic that one of them finds cannot escape the others.
import { sumBy } from '../../collections.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { ArchiveManifest, BackupManifest } from '../format/manifest.ts'
import { decodeGap } from '../format/stored-reasons.ts'
import { getGeneration } from '../read/chain-ids.ts'
import { listExcludedTopics } from '../read/topic-selection.ts'
import { listChanges } from './search.ts'

/** A topic with one id. The id is null on a Kafka without topic ids. */
export interface TopicIdentity {
  readonly name: string
  readonly id: string | null
}

export const toTopicKey = ({ name, id }: TopicIdentity): string => `${name} ${id}`

/** A topic as one backup has it. */
export interface SavedTopic extends TopicIdentity {
  /** The sum of the offsets at which the backup begins, and of those at which it ends. */
  readonly start: number
  readonly end: number
  /** The end offset of each partition, by its number. */
  readonly ends: readonly number[]
  /** The number of offsets between the starts and the ends of its logs. */
  readonly records: number
}

export interface TopicState {
  readonly backup: BackupManifest
  readonly at: Instant
  readonly topics: ReadonlyMap<string, SavedTopic>
  /** The topics that were deleted while this full backup read them. The backup before it has more of their records. */
  readonly deleted: ReadonlySet<string>
  /** The topics that the cluster had, and whose records the backup leaves out. */
  readonly leftOut: ReadonlySet<string>
  /** The left-out topics that `excludeTopics` names. The backup has their settings. */
  readonly excluded: ReadonlySet<string>
}

/** Returns null for a backup that kdr cannot read. It is asked for a backup several times, so it should cache. */
export type TopicStateReader = (backup: BackupManifest) => Promise<TopicState | null>

export const toTopicState = (backup: BackupManifest, manifest: ArchiveManifest): TopicState => {
  const topics = new Map<string, SavedTopic>()
  const deleted = new Set<string>()
  for (const [name, rows] of Map.groupBy(manifest.partitions, ({ topic }) => topic)) {
    if (backup.type === 'full' && rows.some(({ gaps }) => gaps.some((gap) => decodeGap(gap) === 'deleted'))) {
      deleted.add(name)
      continue
    }
    const ends: number[] = []
    for (const { partition, end } of rows) ends[partition] = Number(end)
    topics.set(name, {
      name,
      id: rows[0]?.topicId ?? null,
      start: sumBy(rows, ({ start }) => Number(start)),
      end: sumBy(rows, ({ end }) => Number(end)),
      ends,
      records: sumBy(rows, ({ logStart, end }) => Math.max(0, Number(end) - Number(logStart))),
    })
  }
  const leftOut = new Set(manifest.left_out.map(({ topic }) => topic))
  const excluded = new Set(listExcludedTopics(manifest))
  return { backup, at: parseInstant(backup.date), topics, deleted, leftOut, excluded }
}

/** Creates a reader that reads each manifest once. `read` returns null for a damaged one. */
export const cacheTopicStates = (
  read: (backup: BackupManifest) => Promise<ArchiveManifest | null>,
): TopicStateReader => {
  const states = new Map<string, Promise<TopicState | null>>()
  return (backup) =>
    states.getOrInsertComputed(backup.name, () => read(backup).then((found) => found && toTopicState(backup, found)))
}

interface StateQuery {
  /** If set, only the changes of this topic are wanted. Without a topic id, every backup may have another one. */
  readonly topic?: string
  /** Once this is true, kdr stops narrowing down the changes. It may then miss a topic that lived only briefly. */
  readonly isLate?: (() => boolean) | undefined
}

/**
 * Yields the wanted backups of a series whose backups all cover the same topics. Kafka never uses a topic id again. So
 * nothing has changed between two backups with the same topics, if each backup between them has that many.
 */
async function* searchSeries(series: readonly BackupManifest[], read: TopicStateReader, { topic, isLate }: StateQuery) {
  const isUnchanged = async (from: number, to: number): Promise<boolean> => {
    if (isLate?.()) return true
    const [first, last] = await Promise.all([from, to].map((at) => read(series[at] as BackupManifest)))
    if (!first || !last) return false
    if (topic !== undefined) {
      const [before, after] = [first.topics.get(topic), last.topics.get(topic)]
      if (before || after) return before?.id != null && before.id === after?.id
      // Another chain may exclude other topics.
      if (first.backup.chain.id !== last.backup.chain.id) return false
    }
    return (
      first.topics.values().every(({ name, id }) => last.topics.get(name)?.id === id) &&
      series.slice(from, to + 1).every(({ topics }) => topics === first.topics.size)
    )
  }
  for await (const at of listChanges(series.length, isUnchanged)) yield series[at]
}

/**
 * Yields the states of these backups on either side of each change of their topics, and at both ends, newest first.
 * `backups` has the oldest first. A backup of only some topics says nothing about the others, so each such chain is
 * searched by itself.
 */
export async function* listTopicStates(
  backups: readonly BackupManifest[],
  read: TopicStateReader,
  query: StateQuery = {},
): AsyncGenerator<TopicState> {
  const chains = Map.groupBy(backups, ({ chain }) => chain.id)
  const seriesNames = new Map(
    Array.from(chains, ([id, [first]]) => [id, first && getGeneration(first) > 0 ? `of ${first.cluster_id}` : id]),
  )
  const nameSeries = ({ chain }: BackupManifest) => seriesNames.get(chain.id)
  const searches = new Map(
    Array.from(Map.groupBy(backups, nameSeries), ([name, series]) => [name, searchSeries(series, read, query)]),
  )

  // The next wanted backup of each series, once its search has found it.
  const wanted = new Map<string | undefined, unknown>()
  for (const backup of backups.toReversed()) {
    const name = nameSeries(backup)
    if (!wanted.has(name)) wanted.set(name, (await searches.get(name)?.next())?.value)
    if (wanted.get(name) !== backup) continue
    wanted.delete(name)
    const state = await read(backup)
    if (state !== null) yield { ...state, backup }
  }
}

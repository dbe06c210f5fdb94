// Saves bookmarks round after round, for use in a failover between a primary and a standby cluster. A bookmark is a
// group's committed offset on the active cluster, with an anchor: a description of the records before that offset, by
// which kdr finds the same place in the mirrored topic. The bookmarks go into a topic on the standby. Rounds are
// grouped into series: the first round of a series writes all bookmarks, and the later ones only the changes.
//
// 1. Read the offsets of all groups.
// 2. Read anchors, but only where a group has moved.
// 3. Append what has changed to the bookmarks topic. The first round of a series has everything.
import { KdrError, onKdrError } from '../../errors.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { WritePorts } from '../../ports/world.ts'
import { type LogAnchor, readAnchor } from '../../survey/mirror/anchors.ts'
import {
  type BookmarkRound,
  encodeBookmarkRound,
  type PartitionBookmarks,
  readSourcePositions,
  toBookmarksTopic,
} from '../../survey/mirror/bookmarks.ts'
import { MIRROR_READ_CONCURRENCY, type MirrorLink, requireMirrorLog } from '../../survey/mirror/records.ts'
import { shareReads } from '../../survey/mirror/shared-reads.ts'
import { GIB, type Instant, MIB, type Millis, minutes } from '../../units.ts'

/**
 * How long a series of rounds lasts. To get all bookmarks, a reader must read the topic from the beginning of the last
 * series.
 */
const SERIES_LENGTH_MS = minutes(5)
/** The most anchors to read in a round, at one fetch each. Other offsets are still saved, and use an earlier anchor. */
const MAX_ANCHORS_PER_ROUND = 1000

export type BookmarkWritePorts = Pick<WritePorts, 'kafka' | 'restore'>

const createBookmarksTopic = async (
  { target, route }: MirrorLink,
  { restore }: BookmarkWritePorts,
  keep: Millis,
  signal: AbortSignal,
): Promise<void> => {
  const name = toBookmarksTopic(route)
  const { topics, brokers } = await target.backup.topics([name], signal)
  if (topics.length > 0) return

  const requiredConfigs = { 'cleanup.policy': 'delete', 'retention.ms': `${keep}` }
  const configsWithLimits = { ...requiredConfigs, 'retention.bytes': `${GIB}`, 'segment.bytes': `${128 * MIB}` }
  let refusal: string | undefined
  // A managed service may refuse the limits.
  for (const configs of [configsWithLimits, requiredConfigs]) {
    const topic = { name, partitions: 1, replicationFactor: Math.min(3, brokers.length), configs }
    refusal = (await restore.createTopics([topic], signal)).get(name)
    if (refusal === undefined || refusal.startsWith('TOPIC_ALREADY_EXISTS')) return
  }

  throw new KdrError(`kdr cannot create ${name} on the standby: ${refusal}`, { code: 'bookmarks-refused' })
}

export interface SavedBookmarks extends BookmarkRound {
  /** The number of committed offsets on mirrored topics. `unanchored` counts those without an anchor yet. */
  readonly positions: number
  readonly unanchored: number
  /** Why kdr could not read the records of a partition, or null if it could. */
  readonly problem: string | null
}

interface AnchoredPartition {
  readonly row: PartitionBookmarks
  /** The anchors by offset. The value is null if the log has no record before the offset. */
  readonly anchors: Map<bigint, LogAnchor | null>
  /** The offsets that have no anchor yet, or one that compaction may have outdated. */
  readonly due: Set<bigint>
  readAt: Instant
}

const haveSameGroups = ({ groups }: PartitionBookmarks, other: PartitionBookmarks): boolean =>
  groups.length === other.groups.length &&
  groups.every(({ group, offset }, at) => group === other.groups[at]?.group && offset === other.groups[at].offset)

/**
 * Copies the anchors of the last round for the offsets that have not changed, and marks the offsets that need a new
 * anchor as due. With `refresh`, all offsets of a compacted topic are due.
 */
const carryOver = (row: PartitionBookmarks, before: AnchoredPartition | undefined, refresh: boolean) => {
  const next: AnchoredPartition = { row, anchors: new Map(), due: new Set(), readAt: before?.readAt ?? 0 }
  for (const { offset } of row.groups) {
    const anchor = before?.row.topicId === row.topicId ? before.anchors.get(offset) : undefined
    if (anchor !== undefined) next.anchors.set(offset, anchor)
    if (anchor === undefined || before?.due.has(offset) === true || (refresh && row.compacted)) next.due.add(offset)
  }
  return next
}

/**
 * Returns the function that runs one round, and throws if it has saved nothing. `write` writes to the standby, and
 * `keep` is the retention of the bookmarks topic.
 */
export const createBookmarkSaver = (
  linked: MirrorLink | (() => MirrorLink),
  write: BookmarkWritePorts,
  keep: Millis,
) => {
  let previous = new PartitionMap<AnchoredPartition>()
  let series: { readonly id: string; readonly began: Instant; readonly rounds: number } | null = null
  return async (signal: AbortSignal): Promise<SavedBookmarks> => {
    const link = typeof linked === 'function' ? linked() : linked
    const { source, route, clock } = link
    const { at, partitions, logs } = await readSourcePositions(link, signal)
    const isSeriesOver = series === null || at - series.began >= SERIES_LENGTH_MS
    const current = new PartitionMap(partitions.map((row) => [row, carryOver(row, previous.get(row), isSeriesOver)]))
    const mirrored = [...current.values()].filter(({ row }) => logs.get(row) !== undefined)
    const isUnmoved = ({ row }: AnchoredPartition, offset: bigint) =>
      previous.get(row)?.due.has(offset) === true || previous.get(row)?.anchors.has(offset) === true

    // The partitions whose anchors were read longest ago come first. Within a partition, an offset that has not moved
    // since the last round comes first, because its anchor is likely to stay valid.
    const wanted = mirrored
      .flatMap((entry) => [...entry.due].map((offset) => ({ entry, offset, resting: isUnmoved(entry, offset) })))
      .sort((a, b) => a.entry.readAt - b.entry.readAt || Number(b.resting) - Number(a.resting))
      .slice(0, MAX_ANCHORS_PER_ROUND)
    const newAnchors = new Set<LogAnchor>()
    const shared = shareReads(source)
    const problems = new Map<string, string>()
    await forEachConcurrently(wanted, MIRROR_READ_CONCURRENCY, async ({ entry, offset }) => {
      const { row, anchors, due } = entry
      entry.readAt = at
      if (problems.has(formatPartition(row))) return
      const read = async () => {
        const anchor = await readAnchor(shared, requireMirrorLog(logs, row), offset, {}, signal)
        if (anchor !== null) newAnchors.add(anchor)
        anchors.set(offset, anchor ?? anchors.get(offset) ?? null)
        due.delete(offset)
      }
      await read().catch(onKdrError(signal, ({ message }) => problems.set(formatPartition(row), message)))
    })

    // A later round can only add or change partitions. So a new series must begin if a partition has gone.
    const hasLostRow = [...previous.values()].some(({ row }) => current.get(row) === undefined)
    const { id, began, rounds } =
      series === null || isSeriesOver || hasLostRow ? { id: clock.randomHex(8), began: at, rounds: 0 } : series
    const rows = [...current.values()].flatMap(({ row, anchors }) => {
      const added = [...anchors.values()].flatMap((each) =>
        each && (rounds === 0 || newAnchors.has(each)) ? each : [],
      )
      const before = previous.get(row)?.row
      const isSame = rounds > 0 && added.length === 0 && before !== undefined && haveSameGroups(row, before)
      return isSame ? [] : { ...row, anchors: added }
    })

    // The series is cleared until the write has succeeded, so that the round after a failed write begins a new one.
    ;[previous, series] = [current, null]
    if (rounds === 0) await createBookmarksTopic(link, write, keep, signal)

    const [problem] = problems.values()
    for (const record of encodeBookmarkRound({ series: id, round: rounds, at, problem }, rows))
      await write.kafka.append({ topic: toBookmarksTopic(route), partition: 0 }, [record], signal)
    series = { id, began, rounds: rounds + 1 }

    const positions = mirrored.flatMap(({ row, anchors }) => row.groups.map(({ offset }) => anchors.has(offset)))
    const unanchored = positions.filter((isAnchored) => !isAnchored).length
    return { at, partitions, ends: [], positions: positions.length, unanchored, problem: problem ?? null }
  }
}

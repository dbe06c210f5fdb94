// Says which records a window of time may lack, by the manifests alone. All functions are pure.
import { compact, joinTruncated, unique } from '../../collections.ts'
import { formatPartition } from '../../model/partitions.ts'
import { parseInstant } from '../../units.ts'
import { isGapBackupFault } from '../format/manifest.ts'
import { intersectExtents, maxOffset, subtractExtent } from '../format/offsets.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import type { NotRestoredItem, RestoreArchive } from '../restore/options.ts'
import { listReadRanges, type TimeWindow, type WindowRow } from './parts.ts'

interface WindowLack {
  /** A topic or a partition. */
  readonly name: string
  readonly why: string
  /** Set if a backup has failed. Otherwise the records were gone before a backup, or came after the last one. */
  readonly isFault?: boolean
}

const getRowDate = ({ archive }: Pick<WindowRow, 'archive'>) => parseInstant(archive.manifest.backup_date)

/** `rows` has one partition of one topic id. A restored topic begins after offset 0 without having lost anything. */
const listPartitionLacks = (
  rows: readonly WindowRow[],
  isFirstTopic: boolean,
  { from, to }: TimeWindow,
  isRetainedOnly: boolean,
) => {
  const last = rows.at(-1) as WindowRow
  const name = formatPartition(last.partition)
  const end = rows.reduce((most, { nextStart }) => maxOffset(most, nextStart), 0n)
  const holes = rows.flatMap(listReadRanges).reduce(subtractExtent, end > 0n ? [{ start: 0n, end }] : [])
  const recent = rows.filter((row) => getRowDate(row) >= from)
  const faults = recent.flatMap((row) =>
    row.partition.gaps.filter(isGapBackupFault).filter((gap) =>
      // A gap without offsets means that the partition did not answer, which a later backup makes up for.
      gap.from === gap.to ? row === last : intersectExtents(holes, { start: BigInt(gap.from), end: BigInt(gap.to) })[0],
    ),
  )
  if (faults.length > 0) return faults.map(({ why }): WindowLack => ({ name, why, isFault: true }))

  const isPurged = holes.some((hole) => {
    const after = rows.find(({ nextStart }) => nextStart >= hole.end) ?? last
    const before = rows[rows.indexOf(after) - 1]
    const next = after.partition.segments.find(({ baseOffset }) => BigInt(baseOffset) >= hole.end)
    if (before === undefined ? !isFirstTopic : getRowDate(before) >= to) return false
    return getRowDate(after) >= from && (next?.minTimestamp ?? Infinity) > from
  })
  const isBlocked =
    last.nextStart < BigInt(last.partition.highWatermark) &&
    recent.includes(last) &&
    !rows.some(({ partition }) => partition.maxTimestamp > to)
  const isHanging = last.archive.manifest.open_transactions.some((one) => one.hanging && formatPartition(one) === name)
  return compact<WindowLack>([
    isPurged && !isRetainedOnly && { name, why: 'Kafka deleted offsets before a backup in the store read them' },
    isBlocked && { name, why: `a transaction was open when ${last.archive.manifest.name} read it`, isFault: isHanging },
  ])
}

/** `last` is the last row of one topic id. kdr saves a copy of a topic only after its last write. */
const findUnsavedEnd = (last: WindowRow, archives: readonly RestoreArchive[], { from, to }: TimeWindow) => {
  const [{ manifest }, { topic }] = [last.archive, last.partition]
  if (getRowDate(last) >= to || (isSavedCopy(manifest) && last.archive !== archives.at(-1))) return null
  const next = archives
    .slice(archives.indexOf(last.archive) + 1)
    .find((one) => !one.manifest.left_out.some((each) => each.topic === topic))
  const hasEnded =
    next === undefined ? to === Infinity && last.archive === archives.at(-1) : getRowDate({ archive: next }) < from
  if (hasEnded) return null
  const why = next === undefined ? 'is the last backup' : 'is the last backup before the topic was deleted'
  return { name: topic, why: `${manifest.name} ${why}, and has nothing that was written after ${manifest.backup_date}` }
}

/**
 * `missing` makes the window incomplete. A window without an end asks for the records that the store has, so those
 * which no backup could have are only `notes` there. With `isRetainedOnly`, what Kafka has deleted is not wanted.
 */
export const describeWindowLacks = (
  topics: Iterable<readonly WindowRow[]>,
  archives: readonly RestoreArchive[],
  window: TimeWindow,
  isRetainedOnly = false,
): Record<'missing' | 'notes', readonly NotRestoredItem[]> => {
  const lacks = [...topics].flatMap((all) =>
    [...Map.groupBy(all, ({ partition }) => partition.topicId).values()].flatMap((rows, at): readonly WindowLack[] => [
      ...[...Map.groupBy(rows, ({ partition }) => partition.partition).values()].flatMap((own) =>
        listPartitionLacks(own, at === 0, window, isRetainedOnly),
      ),
      ...compact([findUnsavedEnd(rows.at(-1) as WindowRow, archives, window)]),
    ]),
  )
  const describe = (some: readonly WindowLack[] = []) =>
    Array.from(
      Map.groupBy(some, ({ why }) => why),
      ([why, same]) => ({ what: `possible records of ${joinTruncated(unique(same.map(({ name }) => name)))}`, why }),
    )
  const sorted = Object.groupBy(lacks, ({ isFault }) => (isFault || window.to < Infinity ? 'missing' : 'notes'))
  return { missing: describe(sorted.missing), notes: describe(sorted.notes) }
}

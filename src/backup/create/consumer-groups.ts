// Reads the offsets of consumer groups for a backup. For each committed offset, it also counts how many records the
// backup has before it. A restore may give the records new offsets, and then finds the group's new position from this
// count, even if the old offsets had holes. Only the batch that contains the committed offset has to be decoded.
import { pushToGroup } from '../../collections.ts'
import { errorMessage, type KdrError, onKdrError } from '../../errors.ts'
import { type BatchView, hasOffsetGaps } from '../../model/batches/batch.ts'
import { decodeRecords } from '../../model/batches/records.ts'
import { SHARE_GROUP_PROTOCOL } from '../../model/contents.ts'
import { formatPartition } from '../../model/partitions.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { GroupOffset, GroupOffsets } from '../../ports/kafka-backup.ts'
import type { GroupBackup } from '../format/manifest.ts'
import { buildPartitionIndex } from '../format/manifest-index.ts'
import {
  bigintColumn,
  createLazyArray,
  createNullableTextColumn,
  createTextColumn,
  numberColumn,
  PackedRows,
  packOffsets,
} from '../format/packed-rows.ts'
import { encodeMetadataLack } from '../format/stored-reasons.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import type { CreateBackupPorts } from './options.ts'

/**
 * Returns the records of a batch before `offset`. If kdr cannot decode the batch, 0: the group then reads some records
 * twice but skips none.
 */
const countRecordsBefore = (batch: BatchView, offset: bigint): number => {
  if (!hasOffsetGaps(batch)) return Number(offset - batch.baseOffset)
  try {
    return decodeRecords(batch).filter((record) => record.offset < offset).length
  } catch {
    return 0
  }
}

/**
 * The state of a `GroupPositionCounter`. It uses typed arrays to save memory, because a cluster may have 200,000
 * partitions with committed offsets.
 */
interface PositionCounts {
  /** The committed offsets, sorted. */
  readonly committed: BigInt64Array
  /**
   * For each committed offset, the number of records before it, or -1 until the batch with that offset has been
   * counted.
   */
  readonly before: Float64Array
  /** The number of all records that were counted so far, as an array with one element. */
  readonly records: Float64Array
}

const createCounts = (offsets: readonly bigint[]): PositionCounts => ({
  committed: BigInt64Array.from(offsets).sort(),
  before: new Float64Array(offsets.length).fill(-1),
  records: new Float64Array(1),
})

/** Counts, for each committed offset of one partition, how many records the backup has before it. */
export class GroupPositionCounter {
  readonly #start: bigint
  readonly #counts: PositionCounts
  /** The index of the first committed offset that the batches have not reached yet. */
  #next = 0

  /**
   * `offsets` has the committed offsets of this partition, in any order. Counters with the same `counts` share their
   * state.
   */
  constructor(offsets: readonly bigint[], start: bigint, counts: PositionCounts = createCounts(offsets)) {
    this.#start = start
    this.#counts = counts
  }

  /** Counts a kept batch. The caller must pass the batches in the order of their offsets. */
  countBatch(batch: BatchView): void {
    const { committed, before, records } = this.#counts
    const recordsSoFar = records[0] as number
    for (; this.#next < committed.length; this.#next += 1) {
      const offset = committed[this.#next] as bigint
      if (offset > batch.lastOffset) break
      before[this.#next] = recordsSoFar + (offset <= batch.baseOffset ? 0 : countRecordsBefore(batch, offset))
    }
    records[0] = recordsSoFar + batch.count
  }

  /** Resets the count, for a backup that discards the batches that were counted so far. */
  reset(): void {
    this.#counts.before.fill(-1)
    this.#counts.records.fill(0)
  }

  /**
   * Returns the number of kept records before `offset`, or null if it lies before the start. Call it after the last
   * batch.
   */
  indexOf(offset: bigint): number | null {
    if (offset < this.#start) return null
    const { committed, before, records } = this.#counts
    const index = before[committed.indexOf(offset)] ?? -1
    // If no batch has reached the offset, all records lie before it.
    return index < 0 ? (records[0] as number) : index
  }
}

/**
 * Finds the counter of a partition by its name, such as `orders-3`. A partition in which no group has committed an
 * offset has no counter.
 */
export interface GroupPositionCounters<C = GroupPositionCounter> {
  get(key: string): C | undefined
}

const NO_OFFSETS: readonly bigint[] = []

/** Returns the counters of all partitions with committed offsets. */
export const createPositionCounters = (
  groups: readonly GroupOffsets[],
  plans: readonly PartitionReadPlan[],
): GroupPositionCounters => {
  const partitionIndex = buildPartitionIndex(plans)
  /**
   * The committed offsets of all partitions share one array. Those of partition `i` lie from `firsts[i]` up to
   * `firsts[i + 1]`.
   */
  const firsts = new Uint32Array(plans.length + 1)
  for (const { offsets } of groups)
    for (const row of offsets) {
      const at = partitionIndex.indexOf(row)
      if (at >= 0) firsts[at + 1] = (firsts[at + 1] as number) + 1
    }

  // So far, `firsts` has the count of each partition. Summing them up turns the counts into positions.
  for (let at = 0; at < plans.length; at += 1) firsts[at + 1] = (firsts[at + 1] as number) + (firsts[at] as number)
  const count = firsts[plans.length] as number
  const committed = new BigInt64Array(count)
  const before = new Float64Array(count).fill(-1)
  const records = new Float64Array(plans.length)

  const nextFree = firsts.slice()
  for (const { offsets } of groups)
    for (const row of offsets) {
      const at = partitionIndex.indexOf(row)
      if (at < 0) continue
      committed[nextFree[at] as number] = row.offset
      nextFree[at] = (nextFree[at] as number) + 1
    }

  for (let at = 0; at < plans.length; at += 1) committed.subarray(firsts[at], firsts[at + 1]).sort()
  return {
    get: (key) => {
      const dash = key.lastIndexOf('-')
      const at = partitionIndex.indexOf({ topic: key.slice(0, dash), partition: Number(key.slice(dash + 1)) })
      const [from, to] = [firsts[at], firsts[at + 1]]
      if (from === undefined || from === to) return undefined
      const counts = {
        committed: committed.subarray(from, to),
        before: before.subarray(from, to),
        records: records.subarray(at, at + 1),
      }
      return new GroupPositionCounter(NO_OFFSETS, (plans[at] as PartitionReadPlan).start, counts)
    },
  }
}

/**
 * Returns the counters for one shard. `createPositionCounters` cannot be used for that, because it needs all partitions
 * of each topic.
 */
export const createShardPositionCounters = (
  committed: CommittedOffsets,
  plans: readonly PartitionReadPlan[],
): GroupPositionCounters => {
  const counters = new Map<string, GroupPositionCounter>()
  if (committed.size > 0)
    for (const plan of plans) {
      const offsets = committed.get(formatPartition(plan))
      if (offsets !== undefined) counters.set(formatPartition(plan), new GroupPositionCounter(offsets, plan.start))
    }
  return counters
}

const GROUP_READ_CONCURRENCY = 8

/** Reads the offsets of each group with its own request, so that one failing group does not hide the others. */
const readGroupsOneByOne = async (
  { backup }: CreateBackupPorts,
  incomplete: string[],
  signal: AbortSignal,
): Promise<readonly GroupOffsets[]> => {
  const found = await mapConcurrently(await backup.groupNames(signal), GROUP_READ_CONCURRENCY, (id) =>
    backup.groupOffsets([id], signal).catch((error: unknown) => {
      signal.throwIfAborted()
      incomplete.push(encodeMetadataLack('group', errorMessage(error), id))
      return []
    }),
  )
  return found.flat()
}

/**
 * Reads the offsets of all consumer groups, and adds the failures to `incomplete`. One group that does not answer does
 * not stop the others. If a broker did not list its groups, kdr cannot say which ones are missing. Call this before
 * `planPartitionReads`, so that every committed offset lies within the backup. Throws only the signal's reason.
 */
export const readGroupsForBackup = async (
  ports: CreateBackupPorts,
  incomplete: string[],
  signal: AbortSignal,
): Promise<readonly GroupOffsets[]> => {
  const readAll = () => ports.backup.groupOffsets(null, signal)
  const readSome = (error: KdrError) => {
    incomplete.push(encodeMetadataLack('groups', errorMessage(error)))
    return readGroupsOneByOne(ports, incomplete, signal).catch(onKdrError(signal, () => []))
  }

  // Tries twice, because a broken connection may work the second time.
  const groups = await readAll().catch(onKdrError(signal, readAll)).catch(onKdrError(signal, readSome))
  const columns = {
    topic: createTextColumn(),
    partition: numberColumn,
    offset: bigintColumn,
    leaderEpoch: numberColumn,
    metadata: createNullableTextColumn(),
  }
  return packOffsets(groups, new PackedRows<GroupOffset>(columns))
}

/** The committed offsets of all groups, by partition. */
type CommittedOffsets = ReadonlyMap<string, readonly bigint[]>

/** Returns the offsets that any group has committed, by partition name. */
export const indexCommittedOffsets = (groups: readonly GroupOffsets[]): CommittedOffsets => {
  const byPartition = new Map<string, bigint[]>()
  for (const { offsets } of groups)
    for (const row of offsets) pushToGroup(byPartition, formatPartition(row), row.offset)
  return byPartition
}

/**
 * Yields the groups with the position of each committed offset among the kept records. Leaves out groups without
 * offsets in the kept partitions, except share groups, which a restore must name.
 */
export function* buildGroupBackups(
  groups: readonly GroupOffsets[],
  counters: GroupPositionCounters<Pick<GroupPositionCounter, 'indexOf'>>,
): Generator<GroupBackup> {
  for (const { group, state, protocolType, offsets } of groups) {
    const kept: number[] = []
    for (const [index, row] of offsets.entries()) if (counters.get(formatPartition(row)) !== undefined) kept.push(index)
    const rowAt = (at: number) => {
      const row = offsets[kept[at] as number] as GroupOffset
      return {
        ...row,
        offset: String(row.offset),
        archivedIndex: counters.get(formatPartition(row))?.indexOf(row.offset) ?? null,
      }
    }
    if (kept.length > 0 || protocolType === SHARE_GROUP_PROTOCOL)
      yield { group, state, protocolType, offsets: createLazyArray(kept.length, rowAt) }
  }
}

const GROUP_ROWS_PER_CHUNK = 1000

/**
 * Yields the JSON of the groups in pieces: one group may have 200,000 offsets. Each group is printed with an empty list
 * of offsets, whose end is cut off so that the rows can follow.
 */
export function* serializeGroupBackups(groups: Iterable<GroupBackup>): Generator<Buffer> {
  let before = '['
  for (const { offsets, ...group } of groups) {
    const head = JSON.stringify({ ...group, offsets: [] }, null, 1).replaceAll('\n', '\n ')
    yield Buffer.from(`${before}\n ${offsets.length === 0 ? head : head.slice(0, -']\n }'.length)}`)
    for (let at = 0; at < offsets.length; at += GROUP_ROWS_PER_CHUNK) {
      const rows = JSON.stringify(offsets.slice(at, at + GROUP_ROWS_PER_CHUNK), null, 1).slice(
        '['.length,
        -'\n]'.length,
      )
      yield Buffer.from(`${at === 0 ? '' : ','}${rows.replaceAll('\n', '\n  ')}`)
    }
    if (offsets.length > 0) yield Buffer.from('\n  ]\n }')
    before = ','
  }
  yield Buffer.from(before === '[' ? '[]\n' : '\n]\n')
}

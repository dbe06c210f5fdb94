// Judges from readings of the free space whether the rest of a load will fit. All functions are pure.
//
// Kafka does not say which log directories are on one disk, and equal sizes prove nothing. But a shared disk loses the
// bytes of all its directories, and a separate one only its own. So kdr takes the directories whose free space has
// moved alike as a group, and measures which part of the group's new bytes each of them has lost: all on a shared disk,
// and a third on three separate ones. The rest of the load will take the same part.
//
// A topic that grows on all brokers at once makes separate disks look shared too, and may stop growing at any time. So
// kdr expects more than a directory's own rest only once most of its space is gone, and only as far as the whole load
// so far bears that out. Until then, the writes of others count only by leaving less free space.

import { sumBy, unique } from '../../collections.ts'
import { GIB, MIB } from '../../units.ts'
import { hasSameSpace } from './disk-space.ts'

export interface LogDirSpace {
  readonly broker: number
  readonly path: string
  readonly usableBytes: number
  readonly totalBytes: number
  /** The bytes that the load has yet to write to the replicas in this directory. */
  readonly restBytes: number
}

/** One reading of all log directories, by `toLogDirKey`. */
export type SpaceReading = ReadonlyMap<string, LogDirSpace>

export const toLogDirKey = ({ broker, path }: Pick<LogDirSpace, 'broker' | 'path'>): string => `${broker}:${path}`

/**
 * Has an entry for each log directory. `peak` is the reading with its most free space. `marks` are the readings at
 * which its latest intervals begin and end, oldest first.
 */
export type SpaceTrend = ReadonlyMap<string, { readonly peak: SpaceReading; readonly marks: readonly SpaceReading[] }>

/** An interval ends when the directory has got, or has lost, this part of its free space. */
const INTERVAL_SHARE = 1 / 20
/**
 * A fall counts if this many of the latest intervals show it. So a burst of another client, a follower that catches up
 * or a deleted segment neither causes a stop nor prevents one.
 */
const [AGREEING_INTERVALS, KEPT_INTERVALS] = [3, 5]
/** A directory that loses this part of its group's bytes shares one disk with the whole group. */
const SHARED_DISK_PART = 0.75
/** Below this part of its most free space, kdr expects a directory to lose the bytes of its group too. */
const LOW_SPACE_PART = 1 / 4

/** Returns the space that a load leaves free on a disk, for the broker's own files. */
const computeReserve = ({ totalBytes }: LogDirSpace): number => Math.min(GIB / 8, totalBytes / 50)

/** Returns how much free space a directory has lost between two readings, and how much the load has written to it. */
const measureChange = (key: string, from: SpaceReading | undefined, to: SpaceReading | undefined) => {
  const [before, after] = [from?.get(key), to?.get(key)]
  return before === undefined || after === undefined
    ? { fall: 0, written: 0 }
    : { fall: before.usableBytes - after.usableBytes, written: before.restBytes - after.restBytes }
}

export const addSpaceReading = (trend: SpaceTrend, reading: SpaceReading): SpaceTrend => {
  const next = new Map(trend)
  for (const [key, { usableBytes }] of reading) {
    const { peak: earlier, marks } = trend.get(key) ?? { peak: reading, marks: [] }
    const peak = measureChange(key, earlier, reading).fall < 0 ? reading : earlier
    const { fall, written } = measureChange(key, marks.at(-1), reading)
    const isEnd =
      marks.length === 0 || (written > 0 && Math.max(fall, written) >= (usableBytes + fall) * INTERVAL_SHARE)
    next.set(key, { peak, marks: isEnd ? [...marks.slice(-KEPT_INTERVALS), reading] : marks })
  }
  return next
}

/** Lists the directories that may be on the same disk as `dir`, with `dir` itself. */
const listAlikeDirs = (dir: LogDirSpace, since: SpaceReading | undefined, now: SpaceReading): LogDirSpace[] => {
  const measureFall = (each: LogDirSpace) => measureChange(toLogDirKey(each), since, now).fall
  const fall = measureFall(dir)
  const tolerance = Math.max(Math.abs(fall) / 4, MIB / 16)
  return [...now.values()].filter(
    (other) => hasSameSpace(dir, other) && Math.abs(measureFall(other) - fall) <= tolerance,
  )
}

/** Returns which part of the group's new bytes the directory loses, or null if that is not measured yet. */
const measureLostPart = (key: string, group: readonly LogDirSpace[], marks: readonly SpaceReading[]): number | null => {
  const parts = marks.slice(1).flatMap((to, at) => {
    const written = sumBy(group, (each) => measureChange(toLogDirKey(each), marks[at], to).written)
    if (written <= 0) return []
    const { fall } = measureChange(key, marks[at], to)
    // Large batches make an interval longer than planned. It then counts as several.
    const planned = Math.max(1, (marks[at]?.get(key)?.usableBytes ?? 0) * INTERVAL_SHARE)
    const length = Math.max(1, Math.min(AGREEING_INTERVALS, Math.floor(Math.min(fall, written) / planned)))
    return Array.from({ length }, () => Math.max(0, Math.min(1, fall / written)))
  })
  return parts.sort((a, b) => b - a)[AGREEING_INTERVALS - 1] ?? null
}

export interface SpaceShortage {
  /** One broker, or all whose directories have lost their space as one disk. */
  readonly brokers: readonly number[]
  readonly path: string
  readonly freeBytes: number
  readonly neededBytes: number
}

const judgeLogDir = (trend: SpaceTrend, now: SpaceReading, dir: LogDirSpace): SpaceShortage | null => {
  const key = toLogDirKey(dir)
  const { peak = now, marks = [] } = trend.get(key) ?? {}
  const group = listAlikeDirs(dir, marks[0], now)
  const part = measureLostPart(key, group, marks)
  const reserve = computeReserve(dir)
  if (part === null && dir.usableBytes > reserve) return null

  const groupRest = sumBy(group, ({ restBytes }) => restBytes)
  const own = part === null ? dir.restBytes : Math.min(part * groupRest, dir.restBytes)
  const { fall } = measureChange(key, peak, now)
  const written = sumBy(group, (each) => measureChange(toLogDirKey(each), peak, now).written)
  const lastingPart = part === null ? 0 : Math.min(part, fall / Math.max(1, written))
  const forecast = Math.max(own, lastingPart * groupRest)
  // With large batches, one more interval may take all the space that is left.
  const nextFall = Math.max(0, measureChange(key, marks.at(-2), marks.at(-1)).fall)
  const isLow = dir.usableBytes - nextFall <= (dir.usableBytes + fall) * LOW_SPACE_PART
  if ((isLow ? forecast : own) + reserve < dir.usableBytes) return null

  const isShared = lastingPart >= SHARED_DISK_PART
  return {
    brokers: unique((isShared ? group : [dir]).map(({ broker }) => broker)).sort((a, b) => a - b),
    path: dir.path,
    freeBytes: dir.usableBytes,
    neededBytes: Math.round((isLow || isShared ? forecast : own) + reserve),
  }
}

/** Returns the disk that lacks most space for the rest of the load, or null if the rest fits as far as kdr knows. */
export const findSpaceShortage = (trend: SpaceTrend, now: SpaceReading): SpaceShortage | null => {
  const shortages = [...now.values()].flatMap((dir) => (dir.restBytes > 0 && judgeLogDir(trend, now, dir)) || [])
  return shortages.sort((a, b) => b.neededBytes - b.freeBytes - (a.neededBytes - a.freeBytes))[0] ?? null
}

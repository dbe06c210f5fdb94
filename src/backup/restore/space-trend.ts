// Judges from readings of the free space whether the rest of a load will fit. All functions are pure.
//
// Kafka does not say which log directories are on one disk, and equal sizes prove nothing. But a shared disk loses the
// bytes of all its directories, and a separate one only its own. So kdr takes the directories whose free space has
// moved alike as a group, and measures which part of the group's new bytes each of them has lost: all on a shared disk,
// and a third on three separate ones. The rest of the load will take the same part.
//
// That part is at most the whole, so kdr does not extrapolate what other clients write to a disk that it knows to be
// separate. Their writes count by leaving less free space.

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

/** For each log directory, the readings at which its latest intervals begin and end, oldest first. */
export type SpaceTrend = ReadonlyMap<
  string,
  { readonly firstFreeBytes: number; readonly marks: readonly SpaceReading[] }
>

/** An interval ends when the directory has got, or has lost, this part of its free space. */
const INTERVAL_SHARE = 1 / 20
/**
 * A fall counts if this many of the latest intervals show it. So a burst of another client, a follower that catches up
 * or a deleted segment neither causes a stop nor prevents one.
 */
const [AGREEING_INTERVALS, KEPT_INTERVALS] = [3, 5]
/** A directory that loses this part of its group's bytes shares one disk with the whole group. */
const SHARED_DISK_PART = 0.75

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
    const { firstFreeBytes, marks } = trend.get(key) ?? { firstFreeBytes: usableBytes, marks: [] }
    const { fall, written } = measureChange(key, marks.at(-1), reading)
    const isEnd =
      marks.length === 0 || (written > 0 && Math.max(fall, written) >= (usableBytes + fall) * INTERVAL_SHARE)
    if (isEnd) next.set(key, { firstFreeBytes, marks: [...marks.slice(-KEPT_INTERVALS), reading] })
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
  const { firstFreeBytes = dir.usableBytes, marks = [] } = trend.get(key) ?? {}
  const group = listAlikeDirs(dir, marks[0], now)
  const part = measureLostPart(key, group, marks)
  const reserve = computeReserve(dir)
  if (part === null && dir.usableBytes > reserve) return null

  const forecast = part === null ? dir.restBytes : part * sumBy(group, ({ restBytes }) => restBytes)
  const isShared = part !== null && part >= SHARED_DISK_PART
  // A smaller part may also come from other clients, or from a file system that allocates ahead, as XFS does. So kdr
  // relies on it only once three quarters of the space are gone.
  const bytes = isShared || dir.usableBytes <= firstFreeBytes / 4 ? forecast : Math.min(forecast, dir.restBytes)
  if (bytes + reserve < dir.usableBytes) return null
  return {
    brokers: unique((isShared ? group : [dir]).map(({ broker }) => broker)).sort((a, b) => a - b),
    path: dir.path,
    freeBytes: dir.usableBytes,
    neededBytes: Math.round(bytes + reserve),
  }
}

/** Returns the disk that lacks most space for the rest of the load, or null if the rest fits as far as kdr knows. */
export const findSpaceShortage = (trend: SpaceTrend, now: SpaceReading): SpaceShortage | null => {
  const shortages = [...now.values()].flatMap((dir) => (dir.restBytes > 0 && judgeLogDir(trend, now, dir)) || [])
  return shortages.sort((a, b) => b.neededBytes - b.freeBytes - (a.neededBytes - a.freeBytes))[0] ?? null
}

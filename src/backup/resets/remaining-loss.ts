// Decides what is left of a loss, from the answers of `checkReturnedRecords` for its partitions. All functions are pure.
import { sumBy } from '../../collections.ts'
import type { LostRecords } from '../../model/loss.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { ShrunkenTopic } from '../store/reset-notes.ts'
import { type BackedUpLog, type LostLog, mayBeBack, type ReturnedLog } from './returned-records.ts'

/** A note of kdr 0.9.0 or older names at most this many partitions of a topic. */
const MAX_PARTITIONS_IN_OLD_NOTES = 3

/** Maps every partition of this loss to its lost offsets. Returns null for an older note, which does not have them. */
export const mapLostOffsets = ({ partitions, lostOffsets }: ShrunkenTopic): ReadonlyMap<number, number> | null =>
  lostOffsets?.length === partitions.length
    ? new Map(partitions.map((partition, at) => [partition, lostOffsets[at] ?? 0]))
    : null

const namesAllPartitions = (loss: ShrunkenTopic): boolean =>
  loss.partitions.length > 0 && (mapLostOffsets(loss) !== null || loss.partitions.length < MAX_PARTITIONS_IN_OLD_NOTES)

/** Selects the logs of one topic that kdr must check for this loss. For an older note, that is all of them. */
export const selectLostLogs = (loss: ShrunkenTopic, logs: readonly BackedUpLog[]): readonly LostLog[] => {
  const [offsets, named] = [mapLostOffsets(loss), new Set(loss.partitions)]
  return logs.flatMap((log): LostLog | [] => {
    if (!named.has(log.partition)) return offsets === null ? log : []
    return { ...log, firstLost: log.end - (offsets?.get(log.partition) ?? loss.lost), differs: loss.differs === true }
  })
}

/**
 * Judges a topic that has lost records. Only the return of a partition ends its loss, so one that has expired stays
 * `lacking`. `in-doubt`: an older note does not say whether such a partition had lost any.
 */
export const judgeLostTopic = (loss: ShrunkenTopic, logs: readonly ReturnedLog[]): 'back' | 'lacking' | 'in-doubt' => {
  const named = new Set(loss.partitions)
  const hasLostRecords = ({ partition }: ReturnedLog) => named.size === 0 || named.has(partition)
  const unproven = logs.filter(({ state }) => state !== 'back')
  if (!logs.some(hasLostRecords) || unproven.some((log) => hasLostRecords(log) || !mayBeBack(log))) return 'lacking'
  return unproven.length === 0 || namesAllPartitions(loss) ? 'back' : 'in-doubt'
}

/** Takes the partitions that are back out of the figures of a loss, so that its limit and its minimum stay true. */
export const omitReturnedLogs = (
  loss: ShrunkenTopic,
  logs: readonly BackedUpLog[],
  answers: readonly ReturnedLog[],
): ShrunkenTopic => {
  const named = new Set(loss.partitions)
  const back = new Set(
    answers.flatMap(({ partition, state }) => (state === 'back' && named.has(partition) ? partition : [])),
  )
  if (back.size === 0) return loss

  const offsets = mapLostOffsets(loss)
  const mostReturned = sumBy(logs, ({ partition, logStart, end }) =>
    back.has(partition) ? (offsets?.get(partition) ?? end - logStart) : 0,
  )
  const lower = (minimum: number) => Math.max(0, minimum - mostReturned)
  const isLeft = (_: number, at: number) => !back.has(loss.partitions[at] ?? -1)
  return {
    ...loss,
    isEmptied: false,
    ...(loss.records && { records: { ...loss.records, gone: lower(loss.records.gone) } }),
    ...(loss.atLeast !== undefined && { atLeast: lower(loss.atLeast) }),
    // An older note does not say how many offsets each partition had lost, so its limit stays.
    ...(offsets !== null && {
      lost: loss.lost - mostReturned,
      partitions: loss.partitions.filter(isLeft),
      lostOffsets: [...offsets.values()].filter(isLeft),
    }),
  }
}

/**
 * Whether the topics of a reset with new ids have their records again, as far as the alarm goes. Expired logs raise no
 * alarm, but alone they end none either. A log that is `unclear` needs another one of its topic that is back.
 */
export const isClusterRefilled = (topics: readonly (readonly ReturnedLog[])[]): boolean => {
  const hasProof = (logs: readonly ReturnedLog[]) => logs.some(({ state }) => state === 'back')
  const isRefilled = (logs: readonly ReturnedLog[]) =>
    logs.every(mayBeBack) && (hasProof(logs) || logs.every(({ state }) => state === 'expired'))
  return topics.every(isRefilled) && topics.some(hasProof)
}

/**
 * Whether these counts cover the loss on each of its partitions. No count covers a log with other records, because its
 * loss may begin at any earlier offset.
 */
export const isLossCounted = (loss: ShrunkenTopic, counted: LostRecords): boolean => {
  const { name, lost, partitions, differs } = loss
  if (differs) return false
  const offsets = mapLostOffsets(loss)
  const toLog = (partition: number) => formatPartition({ topic: name, partition })
  const count = (log: string) => counted[log] ?? 0
  const logs = namesAllPartitions(loss)
    ? partitions.map(toLog)
    : Object.keys(counted).filter((log) => log.slice(0, log.lastIndexOf('-')) === name)
  return partitions.every((one) => count(toLog(one)) >= (offsets?.get(one) ?? 1)) && lost <= sumBy(logs, count)
}

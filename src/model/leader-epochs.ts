// Holds the earlier entries of a replica's leader-epoch-checkpoint, as `EPOCH:START,EPOCH:START`, oldest first. They stay
// text because a cluster may have millions of them, and few are ever compared.
import type { ReplicaOnDisk } from './disks.ts'

/** The log of a compacted topic keeps the epochs of years. */
export const MAX_EARLIER_EPOCHS = 32

/** `entries` are all lines of the checkpoint, such as `5 1200`. */
export const pickEarlierEpochs = (entries: readonly string[]): Pick<ReplicaOnDisk, 'earlierEpochs'> =>
  entries.length < 2
    ? {}
    : {
        earlierEpochs: entries
          .slice(-1 - MAX_EARLIER_EPOCHS, -1)
          .map((entry) => entry.trim().replace(/\s+/, ':'))
          .join(),
      }

/**
 * Returns the offset at which the log began its first epoch after this one, or null if it knows no later epoch. If that
 * epoch is older than the entries that kdr keeps, the result is only an upper bound.
 */
export const findNextEpochStart = (
  { epoch, epochStart, earlierEpochs = '' }: ReplicaOnDisk,
  after: number,
): number | null => {
  if (epoch === null || epoch <= after) return null
  for (const [, earlier, start] of earlierEpochs.matchAll(/(-?\d+):(\d+)/g))
    if (Number(earlier) > after) return Number(start)
  return epochStart
}

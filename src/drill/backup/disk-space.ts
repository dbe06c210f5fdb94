// Estimates the disk space for restoring a backup into a lab. Also checks that this machine has that space.
import type { PartitionSpaceNeed } from '../../backup/restore/disk-space.ts'
import { sumBy } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { formatBytes, KIB, MIB } from '../../units.ts'

/** The space for the broker's own topics and log, and for the journal of the restore. */
const LAB_BYTES = 128 * MIB
/** The space for the folder and the small files of a partition. */
const PARTITION_OVERHEAD_BYTES = 64 * KIB
/** The allowance for indexes, and for batches that the restore has to encode again. */
const OVERHEAD_FACTOR = 1.1
/** Other programs use the same disk, so a drill must not fill it. */
const USABLE_SHARE = 0.8

/** Estimates the space that one copy of these partitions takes in a lab. */
export const estimateLabBytes = (needs: readonly PartitionSpaceNeed[]): number =>
  Math.round(LAB_BYTES + sumBy(needs, ({ bytes }) => bytes * OVERHEAD_FACTOR + PARTITION_OVERHEAD_BYTES))

/** Throws `no-room` (exit 5) if the drill would take too much of the free space. */
export const requireLabSpace = (needed: number, free: number, folder: string): void => {
  if (needed <= free * USABLE_SHARE) return

  throw new KdrError(
    `the drill needs about ${formatBytes(needed)} in ${folder}, which has ${formatBytes(free)} free; ` +
      `a drill uses at most ${USABLE_SHARE * 100} % of the free space`,
    {
      code: 'no-room',
      exit: 'refused',
      hint: 'choose fewer topics with --topic, or set KDR_LABS to a folder on a larger disk',
    },
  )
}

// Says whether an old offset of a consumer group still means the same record. After a deletion, a cut or an empty
// start, Kafka gives the old offsets to new records, so a group that continues at its old offset skips them.

/** A log as it is now. */
interface PresentLog {
  readonly start: bigint
  /**
   * Up to this offset, the log is proven to have the records that it had when the old offset was committed. It is null
   * if no part of it is.
   */
  readonly sameUntil: bigint | null
}

interface PlacedOffset {
  /** The offset from which the group misses no record that the log has. */
  readonly offset: bigint
  /** `expired`: Kafka has deleted the next record. `unproven`: the log may have other records before the old offset. */
  readonly meaning: 'same' | 'expired' | 'unproven'
}

/** An old offset counts only in the part of the log that is proven to be the same. In doubt, the group repeats. */
export const placeOldOffset = (old: bigint, { start, sameUntil }: PresentLog): PlacedOffset => {
  if (old < start) return { offset: start, meaning: 'expired' }
  const proven = sameUntil === null || sameUntil < start ? start : sameUntil
  return old <= proven ? { offset: old, meaning: 'same' } : { offset: proven, meaning: 'unproven' }
}

/** Whether a group at this old offset would skip new records after a known cut. */
export const isPastCut = (old: bigint, cut: bigint | number | null): boolean =>
  cut !== null && placeOldOffset(old, { start: 0n, sameUntil: BigInt(cut) }).meaning === 'unproven'

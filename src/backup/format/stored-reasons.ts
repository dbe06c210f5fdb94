// The one decoder of the reasons in manifests. A manifest has them only as sentences, and every kdr reads it strictly,
// so these texts must not change. All other code decides by the codes.

/** How the reason of a gap begins. */
export const GAP_REASONS = {
  expired: 'deleted by retention or by DeleteRecords before it was read',
  deleted: 'the topic was deleted while it was read',
  /** The partition did not answer. */
  unread: 'kdr could not read its offsets',
  /** Damaged batches: reading them again does not help. */
  undecodable: 'undecodable',
} as const

/** Ends `unread`, before a date, if the archive has kept the parent's position and leader epoch for the next one. */
export const POSTPONED_REASON = '; the next backup reads what came after '

/** Follows the name of a partition in the reason of a restart. */
export const TRUNCATED_REASON = 'was truncated since then'

export const LOADING_REASON = 'a restore has not finished loading the topic'

/** Of a topic in `left_out` whose partitions and settings are in the metadata. */
export const EXCLUDED_REASON = 'its records are excluded; only its settings are kept'

interface StoredReason {
  readonly why: string
}

export const decodeGap = ({ why }: StoredReason): keyof typeof GAP_REASONS | 'other' =>
  why.includes(GAP_REASONS.expired)
    ? 'expired'
    : ((['deleted', 'unread', 'undecodable'] as const).find((code) => why.startsWith(GAP_REASONS[code])) ?? 'other')

/** The date of the last backup that read the partition; undefined: the gap names none. */
export const decodeLastReadDate = ({ why }: StoredReason): string | undefined => why.split(POSTPONED_REASON)[1]

/** A restore puts the name of the archive before the reason of each gap. */
export const withoutArchiveName = <Gap extends StoredReason>(gap: Gap): Gap => ({
  ...gap,
  why: gap.why.replace(/^\S+: /, ''),
})

/** For a line of `incomplete`, or the reason of an inconsistent application. */
export const decodeIncomplete = (why: string): 'loading' | 'unread-groups' | 'other' => {
  if (why.includes(LOADING_REASON)) return 'loading'
  return /^consumer groups or|read the offsets of (?:share )?group |read the share groups/.test(why)
    ? 'unread-groups'
    : 'other'
}

/** For a topic that begins again. False if kdr could not tell whether its log was truncated. */
export const isTruncationRestart = ({ why }: StoredReason): boolean =>
  why.replace(/^\S+ /, '').startsWith(TRUNCATED_REASON)

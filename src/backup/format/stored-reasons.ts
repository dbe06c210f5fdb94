// The reasons in a backup's manifest that code decides by, such as the reason for a gap. A manifest stores them only
// as sentences, so they must not change: kdr decodes stored manifests by them. All other code writes and reads codes.

/** The words with which the reason of each kind of gap begins. */
export const GAP_REASONS = {
  expired: 'deleted by retention or by DeleteRecords before it was read',
  deleted: 'the topic was deleted while it was read',
  /** The partition did not answer. */
  unread: 'kdr could not read its offsets',
  /** Damaged batches: reading them again does not help. */
  undecodable: 'undecodable',
} as const

/**
 * The text that is appended to an `unread` reason if the next backup can continue where the previous one ended. The
 * date of that previous backup follows it.
 */
export const POSTPONED_REASON = '; the next backup reads what came after '

/**
 * The reason why a backup reads a topic again from its start after a truncation. In the manifest, it follows the name
 * of the partition.
 */
export const TRUNCATED_REASON = 'was truncated since then'

/** The reason why a backup skips a topic into which a restore is still writing its records. */
export const LOADING_REASON = 'a restore has not finished loading the topic'

/**
 * The reason in the manifest's `left_out` for a topic whose records the user has excluded. The metadata still has its
 * partition count and settings.
 */
export const EXCLUDED_REASON = 'its records are excluded; only its settings are kept'

interface StoredReason {
  readonly why: string
}

/** Returns the kind of a gap, from its reason. */
export const decodeGap = ({ why }: StoredReason): keyof typeof GAP_REASONS | 'other' =>
  why.includes(GAP_REASONS.expired)
    ? 'expired'
    : ((['deleted', 'unread', 'undecodable'] as const).find((code) => why.startsWith(GAP_REASONS[code])) ?? 'other')

/** Returns the date of the last backup that read the partition, or undefined if the gap names none. */
export const decodeLastReadDate = ({ why }: StoredReason): string | undefined => why.split(POSTPONED_REASON)[1]

/** Removes the name of the archive, which a restore puts before the reason of each gap. */
export const withoutArchiveName = <Gap extends StoredReason>(gap: Gap): Gap => ({
  ...gap,
  why: gap.why.replace(/^\S+: /, ''),
})

/**
 * Returns the code for a reason in the manifest's list `incomplete` or `inconsistent`. `unread-groups` means that kdr
 * could not read some groups or their offsets.
 */
export const decodeIncomplete = (why: string): 'loading' | 'unread-groups' | 'other' => {
  if (why.includes(LOADING_REASON)) return 'loading'
  const part = decodeMetadataLack(why)?.part
  return part === 'groups' || part === 'shareGroups' ? 'unread-groups' : 'other'
}

/** Returns whether a topic was read again because of a truncation. It is false if kdr only suspected one. */
export const isTruncationRestart = ({ why }: StoredReason): boolean =>
  // The reason begins with the name of the partition.
  why.replace(/^\S+ /, '').startsWith(TRUNCATED_REASON)

/**
 * The reasons in `incomplete` that cost no record: the part of the metadata that is missing, and the words before the
 * cause. With TOPIC or GROUP, the part is missing only for that one. SAMPLE is a topic that kdr has asked for all.
 */
const METADATA_REASONS = {
  settings: ['settings', 'kdr could not read the settings of TOPIC'],
  inheritedSettings: ['inheritedSettings', 'kdr could not read the settings that SAMPLE inherits'],
  acls: ['acls', 'kdr could not read ACLs'],
  quotas: ['quotas', 'kdr could not read quotas'],
  scramUsers: ['scramUsers', 'kdr could not read SCRAM users'],
  brokerSettings: ['brokerSettings', 'kdr could not read the settings of the brokers'],
  clientSettings: ['clientSettings', 'kdr could not read the settings of groups and client metrics'],
  delegationTokens: ['delegationTokens', 'kdr could not read delegation tokens'],
  schemas: ['schemas', 'kdr could not read the schemas'],
  someSchemas: ['schemas', 'schemas'],
  groups: ['groups', 'consumer groups or their offsets may be missing'],
  group: ['groups', 'kdr could not read the offsets of group GROUP'],
  shareGroups: ['shareGroups', 'kdr could not read the share groups'],
  shareGroup: ['shareGroups', 'kdr could not read the offsets of share group GROUP'],
} as const

export type MetadataReason = keyof typeof METADATA_REASONS
export type MetadataPart = (typeof METADATA_REASONS)[MetadataReason][0]

const METADATA_PATTERNS = Object.values(METADATA_REASONS).map(([part, words]) => {
  const source = words.replace('TOPIC', '(\\S+)').replace('SAMPLE', '\\S+').replace('GROUP', '(.*?)')
  return [part, new RegExp(`^${source}: `, 's')] as const
})

export const encodeMetadataLack = (reason: MetadataReason, cause: string, name = ''): string =>
  `${METADATA_REASONS[reason][1].replace(/TOPIC|SAMPLE|GROUP/, () => name)}: ${cause}`

export interface MetadataLack {
  readonly part: MetadataPart
  /** The topic or group, if the part is missing for only one. */
  readonly name: string | undefined
}

/** Returns the metadata that a reason in `incomplete` stands for, or null if the backup may lack records. */
export const decodeMetadataLack = (why: string): MetadataLack | null => {
  for (const [part, pattern] of METADATA_PATTERNS) {
    const found = pattern.exec(why)
    if (found !== null) return { part, name: found[1] }
  }
  return null
}

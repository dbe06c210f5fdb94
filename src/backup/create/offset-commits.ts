// Parses the offset commits in `__consumer_offsets`, and applies them to groups. An exactly-once application commits
// its offsets in the same transaction as its records. So only this log shows which offsets belong to the transactions
// that a backup includes.
import { type BatchView, corruptBatchError } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords } from '../../model/batches/records.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { GroupOffset, GroupOffsets } from '../../ports/kafka-backup.ts'

export interface OffsetCommitRecord extends TopicPartition {
  /** The offset of this commit record in `__consumer_offsets`. */
  readonly logOffset: bigint
  readonly group: string
  /** The committed offset, or null if it was deleted. */
  readonly value: GroupOffset | null
}

/** The last version of OffsetCommitKey. Keys with later versions belong to other records, such as group metadata. */
const MAX_KEY_VERSION = 1
/** Versions of OffsetCommitValue. */
const LEADER_EPOCH_VERSION = 3
const FLEXIBLE_VERSION = 4

/** Returns a string, and the position after it. */
const readString = (bytes: Buffer, at: number): readonly [string, number] => {
  const end = at + 2 + Math.max(0, bytes.readInt16BE(at))
  return [bytes.toString('utf8', at + 2, end), end]
}

/** Reads a string in Kafka's compact form, which begins with its length plus 1 as a variable-length integer. */
const readCompactString = (bytes: Buffer, from: number): string => {
  let [at, length] = [from, 0]
  for (let shift = 0, more = true; more; shift += 7, at += 1) {
    length |= (bytes.readUInt8(at) & 0x7f) << shift
    more = bytes.readUInt8(at) >= 0x80
  }
  return bytes.toString('utf8', at, at + length - 1)
}

/**
 * Parses an OffsetCommitValue: its version (2 bytes), the offset (8), in later versions the leader epoch (4), and then
 * the metadata.
 */
const parseValue = (value: Buffer): Omit<GroupOffset, keyof TopicPartition> => {
  const [version, offset] = [value.readInt16BE(0), value.readBigInt64BE(2)]
  if (version > FLEXIBLE_VERSION) throw new RangeError(`version ${version}`)
  if (version < LEADER_EPOCH_VERSION) return { offset, leaderEpoch: -1, metadata: readString(value, 10)[0] }
  const metadata = version === FLEXIBLE_VERSION ? readCompactString(value, 14) : readString(value, 14)[0]
  return { offset, leaderEpoch: value.readInt32BE(10), metadata }
}

const parseCommit = ({ offset: logOffset, key, value }: DecodedRecord): readonly OffsetCommitRecord[] => {
  if (key === null || key.readInt16BE(0) > MAX_KEY_VERSION) return []
  const [group, afterGroup] = readString(key, 2)
  const [topic, afterTopic] = readString(key, afterGroup)
  const at = { topic, partition: key.readInt32BE(afterTopic) }
  return [{ ...at, logOffset, group, value: value === null ? null : { ...at, ...parseValue(value) } }]
}

/** Returns the offset commits in a batch. Throws `corrupt-batch`. */
export const parseOffsetCommits = (batch: BatchView): readonly OffsetCommitRecord[] => {
  try {
    return decodeRecords(batch).flatMap(parseCommit)
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw corruptBatchError('it has a commit in a format that kdr does not know', batch.baseOffset, error)
  }
}

/** Returns the groups after these commits, which must be in the order of their log. */
export const applyOffsetCommits = (
  groups: readonly GroupOffsets[],
  commits: readonly OffsetCommitRecord[],
): readonly GroupOffsets[] => {
  const byGroup = Map.groupBy(commits, ({ group }) => group)
  const listed = new Set(groups.map(({ group }) => group))
  const added = [...byGroup.keys()]
    .filter((group) => !listed.has(group))
    .map((group): GroupOffsets => ({ group, state: 'Stable', protocolType: 'consumer', offsets: [] }))

  return [...groups, ...added].map((group) => {
    const own = byGroup.get(group.group)
    if (own === undefined) return group
    const offsets = new PartitionMap<GroupOffset | null>(group.offsets.map((row) => [row, row]))
    for (const commit of own) offsets.set(commit, commit.value)
    return { ...group, offsets: [...offsets.values()].filter((row) => row !== null) }
  })
}

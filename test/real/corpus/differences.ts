// Describes the differences between a cluster and its restored copy. The list is empty if they are equal.
import type { CorpusRecord, CorpusSnapshot, GroupPosition } from './corpus.ts'

interface AllowedDifferences {
  /**
   * Topics with LogAppendTime. They are restored with the same times as CreateTime, because only a broker may set
   * LogAppendTime.
   */
  readonly stamped: readonly string[]
  /** Topics whose partitions had offsets without a record. All others must keep their exact offsets. */
  readonly mapped: readonly string[]
}

const formatPartition = ({ topic, partition }: { readonly topic: string; readonly partition: number }): string =>
  `${topic}-${partition}`
const groupRows = <T extends { readonly topic: string; readonly partition: number }>(
  rows: readonly T[],
): ReadonlyMap<string, readonly T[]> => {
  const found = new Map<string, T[]>()
  for (const row of rows) found.set(formatPartition(row), [...(found.get(formatPartition(row)) ?? []), row])
  return found
}
const groupRecords = (rows: readonly CorpusRecord[]): ReadonlyMap<string, readonly CorpusRecord[]> => {
  const found = new Map<string, CorpusRecord[]>()
  for (const row of rows) {
    const some = found.get(formatPartition(row))
    if (some === undefined) found.set(formatPartition(row), [row])
    else some.push(row)
  }
  return found
}

/** Everything but the record's partition and offset. */
const serializeRecord = (
  { timestamp, stamped, key, value, headers }: CorpusRecord,
  ignoreTimestampType: boolean,
): string => JSON.stringify([timestamp, ignoreTimestampType ? '' : stamped, key, value, headers])

const diffRecords = (
  original: CorpusSnapshot,
  restored: CorpusSnapshot,
  { stamped, mapped }: AllowedDifferences,
): readonly string[] => {
  const [before, after] = [groupRecords(original.records), groupRecords(restored.records)]
  return original.partitions.flatMap(({ topic, partition }) => {
    const name = formatPartition({ topic, partition })
    const [old, now] = [before.get(name) ?? [], after.get(name) ?? []]
    if (old.length !== now.length) return [`${name}: ${old.length} records became ${now.length}`]
    const ignoreTimestampType = stamped.includes(topic)
    for (const [index, record] of old.entries()) {
      const [expected, actual] = [
        serializeRecord(record, ignoreTimestampType),
        serializeRecord(now[index] as CorpusRecord, ignoreTimestampType),
      ]
      if (expected !== actual)
        return [
          `${name}: record ${index} (offset ${record.offset}) was ${expected.slice(0, 300)}, is ${actual.slice(0, 300)}`,
        ]
      if (!mapped.includes(topic) && record.offset !== now[index]?.offset)
        return [`${name}: offset ${record.offset} became ${now[index]?.offset}`]
    }
    return []
  })
}

const diffTopics = (original: CorpusSnapshot, restored: CorpusSnapshot): readonly string[] => {
  const now = new Map(restored.topics.map((each) => [each.topic, each]))
  const lost = original.topics.flatMap((old) => {
    const { is: _, ...expected } = old
    const { is: __, ...actual } = now.get(old.topic) ?? { is: 'topic' }
    return JSON.stringify(expected) === JSON.stringify(actual)
      ? []
      : [`${old.topic} was ${JSON.stringify(expected)}, is ${JSON.stringify(actual)}`]
  })
  const names = new Set(original.topics.map(({ topic }) => topic))
  return [
    ...lost,
    ...restored.topics
      .filter(({ topic }) => !names.has(topic))
      .map(({ topic }) => `${topic} exists, but kdr could not`),
  ]
}

const countRecordsBefore = (records: readonly CorpusRecord[], offset: number): number =>
  records.filter((record) => record.offset < offset).length

/** Every group must continue at the record that it would have read next, with the same offset metadata. */
const diffPositions = (original: CorpusSnapshot, restored: CorpusSnapshot): readonly string[] => {
  const [before, after, ranges] = [
    groupRecords(original.records),
    groupRecords(restored.records),
    groupRows(restored.partitions),
  ]
  const now = new Map(
    restored.positions.map((each): [string, GroupPosition] => [`${each.group} ${formatPartition(each)}`, each]),
  )
  return original.positions.flatMap((old) => {
    const name = `${old.group} ${formatPartition(old)}`
    const actual = now.get(name)
    if (actual === undefined) return [`${name}: lost`]
    const [expected, found] = [
      countRecordsBefore(before.get(formatPartition(old)) ?? [], old.offset),
      countRecordsBefore(after.get(formatPartition(old)) ?? [], actual.offset),
    ]
    const [range] = ranges.get(formatPartition(old)) ?? []
    return [
      ...(expected === found
        ? []
        : [`${name}: had ${expected} records behind it at ${old.offset}, has ${found} at ${actual.offset}`]),
      ...(range !== undefined && actual.offset >= range.start && actual.offset <= range.end
        ? []
        : [`${name}: ${actual.offset} is outside ${JSON.stringify(range)}`]),
      ...(actual.metadata === old.metadata
        ? []
        : [`${name}: its metadata was ${JSON.stringify(old.metadata)}, is ${JSON.stringify(actual.metadata)}`]),
    ]
  })
}

export const diffSnapshots = (
  original: CorpusSnapshot,
  restored: CorpusSnapshot,
  allowed: AllowedDifferences,
): readonly string[] => [
  ...diffTopics(original, restored),
  ...diffRecords(original, restored, allowed),
  ...diffPositions(original, restored),
]

export const filterSnapshot = (snapshot: CorpusSnapshot, keep: (topic: string) => boolean): CorpusSnapshot => ({
  topics: snapshot.topics.filter(({ topic }) => keep(topic)),
  partitions: snapshot.partitions.filter(({ topic }) => keep(topic)),
  records: snapshot.records.filter(({ topic }) => keep(topic)),
  positions: snapshot.positions.filter(({ topic }) => keep(topic)),
})

// Pins topics to an earlier backup, for a restore with --to-time (see point-in-time.ts). The restore then sees the
// chain as if these topics had not changed since that backup. The result has the same archives, with changed copies of
// their manifests and metadata in memory. Nothing in the backup store changes.
import { groupBy, omitUndefined, unique } from '../../collections.ts'
import type { BackupMetadata, PartitionBackup } from '../format/manifest.ts'
import { createLazyArray } from '../format/packed-rows.ts'
import type { RestoreArchive } from './options.ts'

/**
 * For each pinned topic, the index of the last archive that counts. If that archive lacks the topic, it stays empty.
 */
export type TopicPins = ReadonlyMap<string, number>

interface PinRequest {
  readonly archives: readonly RestoreArchive[]
  /** Archives before this index are of an earlier chain. They count only for topics that are pinned to one of them. */
  readonly chainStart: number
  readonly pins: TopicPins
  /**
   * The index of the archive that supplies the offsets of all groups. If this is null, the offsets in each topic come
   * from the last archive that counts for that topic.
   */
  readonly groupsAt: number | null
}

const NO_RECORDS = { records: 0, bytes: 0, minTimestamp: -1, maxTimestamp: -1, holes: 0, gaps: [], segments: [] }

/**
 * Returns, for a pinned topic, the index of the archive that describes it (`source`), and the empty partition rows that
 * stand for it in every later archive. If the archive at `pin` lacks the topic, the last archive that has it describes
 * it, and its partitions end at offset 0.
 */
const freezeTopic = (archives: readonly RestoreArchive[], topic: string, pin: number) => {
  const hasTopic = ({ manifest }: RestoreArchive): boolean => manifest.topics.includes(topic)
  const existed = hasTopic(archives[pin] as RestoreArchive)
  const source = existed ? pin : archives.findLastIndex(hasTopic)
  const sourceRows = (archives[source] as RestoreArchive).manifest.partitions.filter((row) => row.topic === topic)
  const emptyRows = sourceRows.map((row): PartitionBackup => {
    const end = existed ? row.end : '0'
    return { ...row, ...NO_RECORDS, start: end, end, highWatermark: end }
  })
  return { topic, pin, source, rows: emptyRows }
}

type FrozenTopic = ReturnType<typeof freezeTopic>

/** Returns the manifest of archive `at`, with empty partitions for the topics that are pinned to an earlier one. */
const pinManifest = ({ archives, chainStart, pins }: PinRequest, frozen: readonly FrozenTopic[], at: number) => {
  const { manifest } = archives[at] as RestoreArchive
  const countsHere = (topic: string): boolean => {
    const pin = pins.get(topic) ?? archives.length
    return at <= pin && (at >= chainStart || pin < chainStart)
  }

  const keptIndexes: number[] = []
  for (const [index, { topic }] of manifest.partitions.entries()) if (countsHere(topic)) keptIndexes.push(index)
  const pinnedEarlier = frozen.filter(({ pin }) => pin < at)
  const emptyRows = pinnedEarlier.flatMap(({ rows }) => rows)
  const rowAt = (index: number) =>
    (index < keptIndexes.length
      ? manifest.partitions[keptIndexes[index] as number]
      : emptyRows[index - keptIndexes.length]) as PartitionBackup
  const restarts = manifest.restarts?.filter(({ topic }) => countsHere(topic))

  return {
    ...manifest,
    ...omitUndefined({ restarts }),
    topics: [...manifest.topics.filter(countsHere), ...pinnedEarlier.map(({ topic }) => topic)],
    partitions: createLazyArray(keptIndexes.length + emptyRows.length, rowAt),
  }
}

/** Returns the groups of several archives as one list. The first has every group, the others only add offsets. */
const joinGroups = <Group extends { readonly group: string; readonly offsets: readonly { readonly topic: string }[] }>(
  lists: readonly { readonly groups: readonly Group[]; readonly topics: ReadonlySet<string> }[],
): readonly Group[] => {
  const kept = lists.flatMap(({ groups, topics }, at) =>
    groups
      .map((group) => ({ ...group, offsets: group.offsets.filter(({ topic }) => topics.has(topic)) }))
      .filter(({ offsets }) => at === 0 || offsets.length > 0),
  )
  return Array.from(groupBy(kept, ({ group }) => group).values(), (same) => ({
    ...(same[0] as Group),
    offsets: same.flatMap(({ offsets }) => offsets),
  }))
}

/** Returns the metadata of the newest archive, with the settings and group offsets that belong to the pinned topics. */
const pinMetadata = async (
  { archives, pins, groupsAt }: PinRequest,
  frozen: readonly FrozenTopic[],
  signal: AbortSignal,
): Promise<BackupMetadata> => {
  const newest = archives.length - 1
  const read = (at: number) => (archives[at] as RestoreArchive).metadata(signal)
  const newestMetadata = await read(newest)
  const topics = newestMetadata.topics.filter(({ name }) => !pins.has(name))
  for (const { topic, source } of frozen)
    topics.push(...(await read(source)).topics.filter(({ name }) => name === topic))
  const ids = new Map(topics.map(({ name, id }) => [name, id]))
  const lists = []

  for (const at of groupsAt === null ? unique([newest, ...pins.values()]) : [groupsAt]) {
    const metadata = await read(at)
    // Use an archive's group offsets only for a topic with the same id as the restored one, and not for a recreated
    // topic of the same name.
    const suppliedTopics = metadata.topics.filter(
      ({ name, id }) => ids.get(name) === id && (groupsAt ?? pins.get(name) ?? newest) === at,
    )
    lists.push({ metadata, topics: new Set(suppliedTopics.map(({ name }) => name)) })
  }

  const groups = joinGroups(lists.map(({ metadata, topics }) => ({ groups: metadata.groups, topics })))
  const shareGroups = joinGroups(lists.map(({ metadata, topics }) => ({ groups: metadata.shareGroups ?? [], topics })))
  return { ...newestMetadata, topics, groups, shareGroups }
}

/** Returns the archives of the chain with these topics pinned. */
export const pinTopics = async (request: PinRequest, signal: AbortSignal): Promise<readonly RestoreArchive[]> => {
  const { archives, pins, groupsAt } = request
  const frozen = Array.from(pins, ([topic, pin]) => freezeTopic(archives, topic, pin))
  const pinned = archives.map((archive, at) => ({ ...archive, manifest: pinManifest(request, frozen, at) }))
  const metadata = await pinMetadata(request, frozen, signal)
  const newest = pinned.pop() as (typeof pinned)[number]

  // The list of inconsistent applications must come from the same archive as the offsets of the groups.
  const { inconsistent = [] } = (archives[groupsAt ?? archives.length - 1] as RestoreArchive).manifest
  const groupNames = metadata.groups.filter(({ offsets }) => offsets.length > 0).map(({ group }) => group)
  const manifest = { ...newest.manifest, consumer_groups: groupNames, inconsistent }
  return [...pinned, { ...newest, manifest, metadata: async () => metadata }]
}

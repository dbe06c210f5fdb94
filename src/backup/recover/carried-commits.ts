// Finds the commits that consumers may have carried from a deleted topic into the one that was created in its place.
// Kafka deletes a group's offsets with the topic, but a consumer that keeps running commits its old offset again. It
// then waits until the new log has reached that offset, and reads on from there.
//
// So an offset is proven to belong to the new log only if the group was once seen below the offset that it had before.
import { onKdrError } from '../../errors.ts'
import { iterateSavedPartitions, type SavedGroup } from '../../model/saved-survey.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { type GroupBackup, listGroupsWithOffsets } from '../format/manifest.ts'
import { openArchive } from '../read/read-archive.ts'
import { listSavedSurveys, readSavedSurvey } from '../saved-surveys.ts'
import { listUsableBackups, type OpenedStore, type StoredTopic } from './incarnations.ts'

type GroupRows = Pick<GroupBackup, 'group' | 'offsets'> | SavedGroup

/** The groups of a topic at one time. `ends` has the high watermark of each partition. */
interface TopicSnapshot {
  readonly topicId: string | null | undefined
  readonly ends: readonly (bigint | null)[]
  readonly groups: readonly GroupRows[]
}

export const toPartitionGroupKey = (group: string, partition: number): string => `${partition} ${group}`

/** Lists the offsets in one topic by `toPartitionGroupKey`. */
export const listCommits = (groups: readonly GroupRows[], topic: string) =>
  groups.flatMap(({ group, offsets }) =>
    offsets.flatMap(({ topic: name, partition, offset }) =>
      name === topic ? { key: toPartitionGroupKey(group, partition), partition, offset: BigInt(offset) } : [],
    ),
  )

const readTopicSnapshot = async (
  { store, keyring }: OpenedStore,
  { name, isSurvey }: { readonly name: string; readonly isSurvey: boolean },
  topic: string,
  signal: AbortSignal,
): Promise<TopicSnapshot> => {
  if (isSurvey) {
    const survey = await readSavedSurvey(store, name, signal)
    const rows = [...iterateSavedPartitions(survey)].filter((row) => row.topic.name === topic)
    return { topicId: rows[0]?.topic.id, ends: rows.map((row) => row.highWatermark), groups: survey.groups ?? [] }
  }
  const archive = await openArchive(store, name, keyring, signal)
  const rows = archive.manifest.partitions.filter((row) => row.topic === topic)
  const groups = listGroupsWithOffsets(await archive.metadata(signal))
  return { topicId: rows[0]?.topicId, ends: rows.map((row) => BigInt(row.highWatermark)), groups }
}

/** Reads some backups and saved surveys of a topic from the time `since` until its copy `stored`, oldest first. */
const readEarlySnapshots = async (
  opened: OpenedStore,
  { archive: { manifest }, partitions: [log] }: StoredTopic,
  since: Instant,
  signal: AbortSignal,
): Promise<readonly TopicSnapshot[]> => {
  if (log?.topicId == null) return []
  const { backups } = await listUsableBackups(opened.store, manifest.cluster_id, signal, [since])
  const files = [
    ...backups.map(({ name, date }) => ({ name, at: parseInstant(date), isSurvey: false })),
    ...(await listSavedSurveys(opened.store, signal)).map(({ name, takenAt }) => ({
      name,
      at: takenAt,
      isSurvey: true,
    })),
  ]
    .filter(({ at }) => at > since && at < parseInstant(manifest.backup_date))
    .sort((one, other) => one.at - other.at)

  const snapshots: TopicSnapshot[] = []
  // A group is below its old offset soon after the deletion, so the steps grow.
  for (let at = 0; at < files.length; at = Math.ceil(at * 1.5) || 1) {
    const file = files[at] as (typeof files)[number]
    const snapshot = await readTopicSnapshot(opened, file, log.topic, signal).catch(onKdrError(signal, () => null))
    if (snapshot?.topicId === log.topicId) snapshots.push(snapshot)
  }
  return snapshots
}

interface RecreatedTopic {
  readonly topic: string
  readonly stored: StoredTopic
  readonly groups: readonly GroupBackup[]
  /** The last known offsets in the earlier topics by `toPartitionGroupKey`, and the time of the last backup of those topics. */
  readonly earlier: ReadonlyMap<string, bigint>
  readonly since: Instant
  /** The partitions of which no old record comes back. */
  readonly emptyPartitions: ReadonlySet<number>
}

/** Returns the keys of the commits in a recreated topic that may belong to an earlier one. Throws the store's errors. */
export const findCarriedCommits = async (
  opened: OpenedStore,
  { topic, stored, groups, earlier, since, emptyPartitions }: RecreatedTopic,
  signal: AbortSignal,
): Promise<ReadonlySet<string>> => {
  const isUnproven = ({ key, offset }: ReturnType<typeof listCommits>[number]) => offset >= (earlier.get(key) ?? 1n)
  const needsHistory = listCommits(groups, topic).some(isUnproven)
  const history = needsHistory ? await readEarlySnapshots(opened, stored, since, signal) : []

  // A group may have got its first offset after the last backup. Where old records come back, it then begins with those.
  const inEmptyLogs = listCommits(groups, topic).filter(({ partition }) => emptyPartitions.has(partition))
  const carried = new Map(inEmptyLogs.map(({ key }) => [key, 1n]))
  for (const [key, offset] of earlier) if (offset > 0n) carried.set(key, offset)
  for (const snapshot of [...history, { groups, ends: stored.partitions.map(({ end }) => end) }])
    for (const { key, partition, offset } of listCommits(snapshot.groups, topic))
      if (offset > (snapshot.ends[partition] ?? offset)) carried.set(key, offset)
      else if (offset < (carried.get(key) ?? 0n)) carried.delete(key)
  return new Set(carried.keys())
}

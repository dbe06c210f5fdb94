// Keeps a backup from reading topics that a restore is still loading. Such a topic has only some of its records, and
// filler records that the restore deletes later. The backup names it as inconsistent. After the load, the topic is read
// from its beginning (see incremental.ts).
//
// A restore that died may leave a topic with its load settings for good. Once applications write to such a topic,
// incremental backups read it again.
import { inChunks } from '../../collections.ts'
import { hasLoadMarker } from '../../model/contents.ts'
import { LIST_OFFSETS_CHUNK_SIZE } from '../../survey/replica-details.ts'
import { parseInstant } from '../../units.ts'
import type { ArchiveManifest, InconsistentApplication, TopicBackup } from '../format/manifest.ts'
import { decodeIncomplete, LOADING_REASON } from '../format/stored-reasons.ts'
import { createReadPlanRows, type PartitionReadPlan } from './end-offsets.ts'
import type { CreateBackupPorts } from './options.ts'

/** Returns the topics whose settings have the marker that a restore sets during its load. */
export const findLoadingTopics = (topics: readonly TopicBackup[]): ReadonlySet<string> =>
  new Set(topics.flatMap(({ name, configs }) => (hasLoadMarker(new Map(Object.entries(configs ?? {}))) ? [name] : [])))

/** Selects the fenced topics that this login may not read. A backup treats them like topics that are being loaded. */
export const listUnreadableFenced = async (
  { backup }: CreateBackupPorts,
  fenced: readonly string[],
  signal: AbortSignal,
) => {
  if (fenced.length === 0) return []
  const { topics } = await backup.authorizedOperations(fenced, [], signal)
  return [...topics].flatMap(([topic, may]) => (may.known && !may.value.has('READ') ? [topic] : []))
}

export const describeLoadingTopic = (topic: string): InconsistentApplication => ({
  what: `topic ${topic}`,
  why:
    `${LOADING_REASON}, so the backup may have none or only some of its records; ` +
    'finish that restore, or give the topic its own settings',
  topics: [topic],
})

/** Returns the topics that a backup skipped or marked because a restore was loading them. */
export const listLoadingTopicsOfBackup = ({ inconsistent = [] }: ArchiveManifest): ReadonlySet<string> =>
  new Set(inconsistent.flatMap(({ why, topics }) => (decodeIncomplete(why) === 'loading' ? topics : [])))

/** Returns the read plans, changed so that the backup reads nothing of some partitions, as if they had not answered. */
export const skipPartitions = (
  plans: readonly PartitionReadPlan[],
  findProblem: (plan: PartitionReadPlan) => string | null,
): readonly PartitionReadPlan[] => {
  const unread = { logStart: 0n, start: 0n, end: 0n, highWatermark: 0n, tail: null, neededBy: null }
  const rows = createReadPlanRows()
  for (const plan of plans) {
    const problem = findProblem(plan)
    rows.push(problem === null ? plan : { ...plan, ...unread, problem })
  }
  return rows.list()
}

export const skipTopics = (
  plans: readonly PartitionReadPlan[],
  topics: ReadonlySet<string>,
): readonly PartitionReadPlan[] =>
  topics.size === 0 ? plans : skipPartitions(plans, ({ topic }) => (topics.has(topic) ? LOADING_REASON : null))

/**
 * Returns the topics that an incremental backup must skip because a restore is loading them. One kind of topic is read
 * although it has the restore's marker: the previous backup already saw the marker, and the topic has a record that is
 * newer than that backup. A restore writes only old records, so an application must be using that topic.
 */
export const findTopicsToSkip = async (
  { kafka }: CreateBackupPorts,
  parent: ArchiveManifest,
  { plans, loading }: { readonly plans: readonly PartitionReadPlan[]; readonly loading: ReadonlySet<string> },
  signal: AbortSignal,
): Promise<ReadonlySet<string>> => {
  const [skipped, loadingInParent] = [new Set(loading), listLoadingTopicsOfBackup(parent)]
  const partitions = (loadingInParent.size === 0 ? [] : plans).flatMap(({ topic, partition, start, end }) =>
    loading.has(topic) && loadingInParent.has(topic) && end > start ? [{ topic, partition }] : [],
  )
  const query = { kind: 'since', time: parseInstant(parent.backup_date) } as const
  // Kafka answers -1 if the partition has no record since that time.
  for (const rows of inChunks(partitions, LIST_OFFSETS_CHUNK_SIZE))
    for (const { topic, offset } of await kafka.offsets(query, rows, signal))
      if (offset.known && offset.value >= 0n) skipped.delete(topic)
  return skipped
}

// Topics that a restore is loading. They have half of their records, and filler records that the restore deletes later.
// A backup names them and does not read them. After the load, they begin again in the chain (incremental.ts).
// A dead restore may leave a topic in load mode for good. Once applications write to it, incremental backups read it.
import { inChunks } from '../../collections.ts'
import { hasLoadMarker } from '../../model/contents.ts'
import { valueOr } from '../../model/known.ts'
import { LIST_OFFSETS_CHUNK_SIZE } from '../../survey/replica-details.ts'
import { parseInstant } from '../../units.ts'
import type { ArchiveManifest, InconsistentApplication, TopicBackup } from '../format/manifest.ts'
import { decodeIncomplete, LOADING_REASON } from '../format/stored-reasons.ts'
import { createReadPlanRows, type PartitionReadPlan } from './end-offsets.ts'
import type { CreateBackupPorts } from './options.ts'

export const findLoadingTopics = (topics: readonly TopicBackup[]): ReadonlySet<string> =>
  new Set(topics.flatMap(({ name, configs }) => (hasLoadMarker(new Map(Object.entries(configs ?? {}))) ? [name] : [])))

export const describeLoadingTopic = (topic: string): InconsistentApplication => ({
  what: `topic ${topic}`,
  why:
    `${LOADING_REASON}, so the backup may have none or only some of its records; ` +
    'finish that restore, or give the topic its own settings',
  topics: [topic],
})

export const listLoadingTopicsOfBackup = ({ inconsistent = [] }: ArchiveManifest): ReadonlySet<string> =>
  new Set(inconsistent.flatMap(({ why, topics }) => (decodeIncomplete(why) === 'loading' ? topics : [])))

/** The plans without a read of these topics, as for partitions that do not answer. */
export const skipTopics = (
  plans: readonly PartitionReadPlan[],
  topics: ReadonlySet<string>,
): readonly PartitionReadPlan[] => {
  if (topics.size === 0) return plans
  const unread = { logStart: 0n, start: 0n, end: 0n, highWatermark: 0n, tail: null, neededBy: null }
  const rows = createReadPlanRows()
  for (const plan of plans) rows.push(topics.has(plan.topic) ? { ...plan, ...unread, problem: LOADING_REASON } : plan)
  return rows.list()
}

/**
 * The loading topics that an incremental backup does not read. A restore writes records from before it began. So a
 * record that is younger than a backup which has seen the load comes from an application.
 */
export const findTopicsToSkip = async (
  { kafka }: CreateBackupPorts,
  parent: ArchiveManifest,
  { plans, loading }: { readonly plans: readonly PartitionReadPlan[]; readonly loading: ReadonlySet<string> },
  signal: AbortSignal,
): Promise<ReadonlySet<string>> => {
  const [skipped, seen] = [new Set(loading), listLoadingTopicsOfBackup(parent)]
  const partitions = (seen.size === 0 ? [] : plans).flatMap(({ topic, partition, start, end }) =>
    loading.has(topic) && seen.has(topic) && end > start ? [{ topic, partition }] : [],
  )
  const query = { kind: 'since', time: parseInstant(parent.backup_date) } as const
  for (const rows of inChunks(partitions, LIST_OFFSETS_CHUNK_SIZE))
    for (const { topic, offset } of await kafka.offsets(query, rows, signal))
      if (valueOr(offset, -1n) >= 0n) skipped.delete(topic)
  return skipped
}

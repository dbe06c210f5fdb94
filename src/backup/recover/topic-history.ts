// Goes back through the backups of one incarnation of a topic, that is, of the topic with one id. Its last backup may
// lack records that Kafka has deleted, which only an earlier chain has.

import type { BackupManifest } from '../format/manifest.ts'
import type { TopicStateReader } from '../history/topic-states.ts'
import { type OpenedStore, openStoredTopic, type StoredTopic } from '../read/opened-store.ts'
import { indexArchivePartitions } from '../read/stored-partitions.ts'
import { type FirstRecord, hasAnyRecord } from './compare-records.ts'
import { createStateReader, listIncarnations } from './incarnations.ts'

/** The topic as one chain has it, from the backup `first` up to the backup `last`. */
export interface TopicChain {
  readonly first: BackupManifest
  readonly last: BackupManifest
  readonly stored: StoredTopic
}

export const findLastBackup = async (
  backups: readonly BackupManifest[],
  { topic, id }: { readonly topic: string; readonly id: string },
  read: TopicStateReader,
): Promise<BackupManifest | undefined> => {
  for await (const { key, last } of listIncarnations(backups, topic, read)) if (key === id) return last
  return undefined
}

/**
 * Yields the chains that have the topic with this id, newest first. A chain counts twice if it has read the topic again
 * from its start, or if a merge has left out records that the merged backups still have.
 */
export async function* listTopicChains(
  opened: OpenedStore,
  backups: readonly BackupManifest[],
  { topic, id }: { readonly topic: string; readonly id: string },
  signal: AbortSignal,
  read = createStateReader(opened, signal),
): AsyncGenerator<TopicChain> {
  const findLast = (among: readonly BackupManifest[]) => findLastBackup(among, { topic, id }, read)
  let left = backups
  for (let last = await findLast(left); last !== undefined; last = await findLast(left)) {
    const stored = await openStoredTopic(opened, last.name, topic, signal)
    const [oldest] =
      indexArchivePartitions(stored.chain, new Set([topic]))
        .get(topic)
        ?.get(0) ?? []
    const first = oldest?.archive.backupManifest ?? last
    yield { first, last, stored }

    const seen = [first.name, last.name]
    left = left.filter(
      ({ name, chain }) =>
        !seen.includes(name) && (chain.id !== first.chain.id || chain.sequence <= first.chain.sequence),
    )
  }
}

/**
 * Returns whether an earlier incarnation has or had one of `firsts`, the first records of a later one. If so, the later
 * one was restored from it. After `--restore-purged`, those records are not in `earlier`, its last backup.
 */
export const hadAnyRecord = async (
  opened: OpenedStore,
  backups: readonly BackupManifest[],
  earlier: StoredTopic,
  firsts: readonly FirstRecord[],
  signal: AbortSignal,
): Promise<boolean> => {
  if (await hasAnyRecord(earlier, firsts, signal)) return true
  const trimmed = earlier.partitions.find(({ first }) => first > 0n)
  if (trimmed?.topicId == null) return false

  // A topic that clients have filled begins with a record that is newer than these chains, so kdr opens none of them.
  const earliest = Math.min(...firsts.map(({ record }) => Number(record.timestamp)))
  const chainIds = new Set(backups.flatMap(({ chain, max_timestamp }) => (max_timestamp >= earliest ? [chain.id] : [])))
  const candidates = backups.filter(({ chain }) => chainIds.has(chain.id))
  const incarnation = { topic: trimmed.topic, id: trimmed.topicId }
  for await (const { last, stored } of listTopicChains(opened, candidates, incarnation, signal))
    if (last.name !== earlier.archive.manifest.name && (await hasAnyRecord(stored, firsts, signal))) return true
  return false
}

// Handles topics that restart within a merge. A topic restarts when a backup reads it from its beginning again, as
// after a truncation. The merged archive has its records only from the last such backup on. So this file checks whether
// a merge would lose records that way, and lists the restarts for the merged manifest.
//
// The members of a merge are the consecutive backups that it joins into one archive.

import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { ArchiveManifest, TopicRestart } from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { outlineArchive, scanStoreFor } from '../read/catalog.ts'
import type { CatalogCache } from '../read/catalog-cache.ts'
import { linkBackups } from '../read/links.ts'
import { type IndexedArchive, openArchive } from '../read/read-archive.ts'

type PartitionFinder = ReturnType<typeof createPartitionFinder>

/**
 * Returns whether a topic that restarts in this backup lacks offsets that an earlier member has. Kafka may have deleted
 * them by then, or kdr could not read them again.
 */
const losesRecords = ({ restarts = [], partitions }: ArchiveManifest, earlier: readonly PartitionFinder[]): boolean => {
  if (restarts.length === 0) return false
  const restarted = new Set(restarts.map(({ topic }) => topic))
  const rows = partitions.filter(({ topic }) => restarted.has(topic))

  return earlier.some((findRow) =>
    rows.some((row) => {
      const { segments = [] } = findRow(row) ?? {}
      const [first, last] = [segments[0], segments.at(-1)]
      if (first === undefined || last === undefined) return false
      const [from, to] = [BigInt(first.baseOffset), BigInt(last.lastOffset)]
      return (
        from < BigInt(row.start) ||
        to >= BigInt(row.end) ||
        row.gaps.some((gap) => BigInt(gap.from) <= to && BigInt(gap.to) > from)
      )
    }),
  )
}

/**
 * Returns whether merging these archives would lose records because a topic restarts in one of them. The planner of
 * merges does not know the offsets, so it allows restarts that only read the same log again. This function marks the
 * harmful ones in the cache, so that the next plan does not merge across them.
 */
export const markLossyRestarts = (members: readonly IndexedArchive[], cache: CatalogCache): boolean => {
  const lastRestart = members.findLastIndex(({ manifest }) => manifest.restarts !== undefined)
  const finders = members
    .slice(0, Math.max(0, lastRestart))
    .map(({ manifest }) => createPartitionFinder(manifest.partitions))
  const lossy = members.filter(({ manifest }, at) => losesRecords(manifest, finders.slice(0, at)))
  for (const member of lossy)
    cache.outlines.set(member.backupManifest.manifest.sha256, {
      ...outlineArchive(member, cache),
      restartsTopics: true,
    })
  return lossy.length > 0
}

interface RestartContext {
  readonly store: BackupStoreReader
  readonly cache: CatalogCache
  readonly signal: AbortSignal
}

/**
 * Returns the topics that the merged archive does not continue from the backup before it: they restart in a member, or
 * were deleted and created again. Returns undefined if there are none.
 */
export const listMergedRestarts = async (
  { store, cache, signal }: RestartContext,
  members: readonly IndexedArchive[],
): Promise<readonly TopicRestart[] | undefined> => {
  const { manifest: first } = members[0] as IndexedArchive
  if (first.chain.parent === null) return undefined

  // The earliest restart of a topic counts. Only the first member can have one for a recreated or truncated log.
  const newestFirst = members.flatMap(({ manifest }) => manifest.restarts ?? []).reverse()
  const restarts = new Map(newestFirst.map((restart) => [restart.topic, restart]))
  const firstTopics = new Set(first.topics)
  const added = members.at(-1)?.manifest.topics.filter((topic) => !firstTopics.has(topic)) ?? []

  if (added.length > 0) {
    const parent = linkBackups(await scanStoreFor(store, { around: [first.name], cache }, signal)).parents.get(
      first.name,
    )
    const { manifest } = await openArchive(store, parent?.name ?? first.chain.parent.name, null, signal)
    const parentTopics = new Set(manifest.topics)
    for (const topic of added)
      if (parentTopics.has(topic)) restarts.set(topic, { topic, why: `${topic} was deleted and recreated` })
  }
  return restarts.size === 0 ? undefined : [...restarts.values()]
}

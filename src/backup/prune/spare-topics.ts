// Finds the spare topics of a store: deleted copies from a restore under new names, such as `trial.orders`. The prune
// keeps no last copy of them. The store must show all of the following, so a fact that kdr cannot read keeps the chain:
//
// - The cluster's newest backup is complete, and neither has the copy nor excludes it.
// - That backup can restore all of the original, under its old id. No note says that the original may have lost records.
// - Every backup since the restore is readable, and none has the copy with more offsets than the restore has loaded.
//   The note has only the sum of those offsets, so no partition of the copy may be unread or truncated.
import { sumBy } from '../../collections.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { parseInstant } from '../../units.ts'
import { selectStateBackups } from '../history/cluster-states.ts'
import { type CopiedTopic, listCopiedTopics } from '../history/copied-topics.ts'
import { tryReadManifest } from '../history/truncations.ts'
import type { ResetNote } from '../store/reset-notes.ts'
import { groupIntoChains, type InventoriedBackup, type StoredChain, toCoverageKey } from './inventory.ts'

const toCopyKey = ({ name, id }: CopiedTopic['original']): string => toCoverageKey({ topic: name, id })

/** Returns the keys of the copies for which no chain has an offset beyond the restored ones. */
const selectUnwritten = async (
  store: BackupStoreReader,
  copies: readonly CopiedTopic[],
  chains: readonly StoredChain[],
  byName: ReadonlyMap<string, InventoriedBackup>,
  signal: AbortSignal,
): Promise<readonly string[]> => {
  const unwritten = new Set(copies.map(toCopyKey))
  for (const { backups, broken, copies: points } of chains) {
    const findLast = (copy: CopiedTopic) =>
      backups.findLast(({ name }) => byName.get(name)?.topics.has(toCopyKey(copy)))
    const inChain = copies.filter((copy) => points.has(toCopyKey(copy)))
    for (const [last, own] of Map.groupBy(inChain, findLast)) {
      const manifest = last === undefined || broken !== null ? null : await tryReadManifest(store, last, signal)
      const rows = Map.groupBy(manifest?.partitions ?? [], ({ topic, topicId }) =>
        toCopyKey({ name: topic, id: topicId }),
      )
      for (const copy of own) {
        const logs = rows.get(toCopyKey(copy))
        const isRead = logs !== undefined && points.get(toCopyKey(copy))?.[0]?.coverage.missing.size === 0
        if (!isRead || sumBy(logs, ({ end }) => Number(end)) > copy.end) unwritten.delete(toCopyKey(copy))
      }
    }
  }
  return [...unwritten]
}

/** Returns the deleted copies whose originals `newest`, the newest backup of their cluster, can restore. */
const selectDeleted = async (
  store: BackupStoreReader,
  copies: readonly CopiedTopic[],
  chains: readonly StoredChain[],
  { backupManifest, topics }: InventoriedBackup,
  signal: AbortSignal,
): Promise<readonly CopiedTopic[]> => {
  const chain = chains.find(({ backups }) => backups.includes(backupManifest))
  if (chain === undefined || chain.broken !== null || backupManifest.status !== 'complete') return []
  const isWhole = (key: string) => topics.has(key) && chain.copies.get(key)?.[0]?.coverage.missing.size === 0
  const gone = copies.filter(
    (copy) =>
      copy.at < parseInstant(backupManifest.date) && !topics.has(toCopyKey(copy)) && isWhole(toCopyKey(copy.original)),
  )
  const manifest = gone.length === 0 ? null : await tryReadManifest(store, backupManifest, signal)
  if (manifest === null) return []
  const excluded = new Set(manifest.left_out.map(({ topic }) => topic))
  return gone.filter(({ name }) => !excluded.has(name))
}

/** Returns the keys of the spare topics: see `toCoverageKey`. Throws the store's errors. */
export const findSpareTopics = async (
  store: BackupStoreReader,
  inventory: readonly InventoriedBackup[],
  notes: readonly ResetNote[],
  signal: AbortSignal,
): Promise<ReadonlySet<string>> => {
  const unreadable = inventory.flatMap(({ backupManifest, broken }) => (broken === null ? [] : backupManifest))
  const truncated = new Set(notes.flatMap(({ truncation }) => truncation?.topics.map(toCopyKey) ?? []))
  const candidates = listCopiedTopics(notes).filter(
    (copy) =>
      copy.id !== null &&
      copy.original.id !== null &&
      copy.originalLoss === null &&
      !truncated.has(toCopyKey(copy)) &&
      !unreadable.some(({ cluster_id, date }) => cluster_id === copy.clusterId && parseInstant(date) > copy.at) &&
      inventory.some(({ topics }) => topics.has(toCopyKey(copy))),
  )
  if (candidates.length === 0) return new Set()

  const { chains } = groupIntoChains(inventory)
  const byName = new Map(inventory.map((backup) => [backup.backupManifest.name, backup]))
  const states = selectStateBackups(inventory.map(({ backupManifest }) => backupManifest))
  const deleted: CopiedTopic[] = []
  for (const [clusterId, copies] of Map.groupBy(candidates, (copy) => copy.clusterId)) {
    const newest = byName.get(states.findLast(({ cluster_id }) => cluster_id === clusterId)?.name ?? '')
    if (newest !== undefined) deleted.push(...(await selectDeleted(store, copies, chains, newest, signal)))
  }
  return new Set(await selectUnwritten(store, deleted, chains, byName, signal))
}

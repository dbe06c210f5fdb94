// Finds the restores whose records no later backup has yet. Until one has, the cluster and the old backup are the only
// two copies, so such a restore releases nothing to the prune.
import { unique } from '../../collections.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { tryReadManifest } from '../choose/truncations.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { listLeftTopics } from '../resets/noted-losses.ts'
import { getRestoredUntil, type ResetNote } from '../resets/notes.ts'
import { selectStateBackups } from '../resets/states.ts'
import { groupIntoChains, type InventoriedBackup } from './inventory.ts'

/** A note that says that records are back: their topics, and the clusters whose backups can have them. */
interface Restore {
  readonly note: ResetNote
  readonly topics: readonly string[]
  readonly clusters: readonly (string | null)[]
}

const toRestore = (note: ResetNote, notes: readonly ResetNote[]): Restore | [] => {
  const { kind, closes, clusterId, formerClusterId } = note
  if (kind === 'loaded' || kind === 'restored') {
    // The cluster may have been lost again before its first backup, and rebuilt under yet another id.
    const repeated = notes.filter(
      (other) =>
        other.kind === 'restored' &&
        kind === 'restored' &&
        other.at > note.at &&
        other.formerClusterId === formerClusterId &&
        getRestoredUntil(other) >= getRestoredUntil(note),
    )
    const clusters = unique([note, ...repeated].map((each) => each.clusterId))
    return { note, topics: note.topics.map(({ name }) => name), clusters }
  }
  if (closes?.why !== 'restored') return []
  const losses = notes.filter(({ at, lastSeenAt }) => at === closes.at && lastSeenAt === note.lastSeenAt)
  const topics = losses.flatMap((loss) =>
    loss.kind === 'restored' ? listLeftTopics(loss) : (loss.truncation ?? loss).topics.map(({ name }) => name),
  )
  // The old disks bring back the former cluster id.
  const hasOldDisks = losses.some((loss) => loss.kind === 'noticed')
  return { note, topics, clusters: hasOldDisks ? [clusterId, formerClusterId] : [clusterId] }
}

/** Maps a cluster id and a topic name to the time of the last restorable backup that has all its partitions. */
const mapCompleteCopies = (backups: readonly InventoriedBackup[]): ReadonlyMap<string, Instant> => {
  const times = new Map<string, Instant>()
  for (const { full, copies } of groupIntoChains(backups).chains)
    for (const points of isSavedCopy(full) ? [] : copies.values()) {
      const point = points.find(({ coverage }) => coverage.missing.size === 0)
      const key = `${full.cluster_id} ${point?.coverage.topic}`
      if (point !== undefined) times.set(key, Math.max(point.at, times.get(key) ?? 0))
    }
  return times
}

/** Returns the notes of those restores. Throws the store's errors. */
export const findUnsavedRestores = async (
  store: BackupStoreReader,
  backups: readonly InventoriedBackup[],
  notes: readonly ResetNote[],
  signal: AbortSignal,
): Promise<ReadonlySet<ResetNote>> => {
  const restores = notes.flatMap((note) => toRestore(note, notes))
  if (restores.length === 0) return new Set()
  const copies = mapCompleteCopies(backups)
  const complete = selectStateBackups(
    backups.flatMap(({ backupManifest, broken }) => (broken === null ? backupManifest : [])),
  ).filter(({ status }) => status === 'complete')

  const seenTopics = new Map<BackupManifest, ReadonlySet<string> | null>()
  /** Whether this backup shows that the topics were deleted, so that no backup will ever have them. */
  const areDeleted = async (backup: BackupManifest, topics: readonly string[]): Promise<boolean> => {
    if (!seenTopics.has(backup)) {
      const manifest = await tryReadManifest(store, backup, signal)
      seenTopics.set(backup, manifest && new Set([...manifest.topics, ...manifest.left_out.map(({ topic }) => topic)]))
    }
    return topics.every((topic) => seenTopics.get(backup)?.has(topic) === false)
  }

  const unsaved = new Set<ResetNote>()
  for (const { note, topics, clusters } of restores) {
    const since = note.restoredAt ?? note.at
    const lacking = topics.filter((topic) => clusters.every((id) => (copies.get(`${id} ${topic}`) ?? 0) <= since))
    if (topics.length > 0 && lacking.length === 0) continue
    const later = complete.findLast(
      ({ cluster_id, date }) => clusters.includes(cluster_id) && parseInstant(date) > since,
    )
    if (later === undefined || !(await areDeleted(later, lacking))) unsaved.add(note)
  }
  return unsaved
}

// Chooses what `latest` means with --to-time. A chain that begins after that time cannot bring transactions or state
// back to it, and an earlier chain may.
import { scanBackupStore } from '../../../../backup/read/catalog.ts'
import { linkBackups } from '../../../../backup/read/links.ts'
import type { ArchiveSource, RestoreOptions } from '../../../../backup/restore/options.ts'
import { limitChainToTime } from '../../../../backup/restore/point-in-time.ts'
import { listRestoreTargetNames } from '../../../../backup/topic-selection.ts'
import { groupBy } from '../../../../collections.ts'
import { onKdrError } from '../../../../errors.ts'
import type { BackupStoreReader } from '../../../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../../../units.ts'

/** Each one costs the manifests of its chain. */
const MAX_CHAINS_TRIED = 4

/** Of each chain that began before the time, the first backup after it, or else the last one. The newest first. */
const listEarlierChains = async (
  store: BackupStoreReader,
  cluster: string | null,
  time: Instant,
  signal: AbortSignal,
) => {
  const listing = await scanBackupStore(store, signal)
  const { isUsable, parents } = linkBackups(listing)
  const own = listing.backups.filter(({ name, cluster_id }) => cluster_id === cluster && isUsable(name))
  const before = own.filter(({ date }) => parseInstant(date) <= time).toReversed()
  return [...groupBy(before, ({ chain }) => chain.id).values()].flatMap(
    ([last]) => (own.find(({ name }) => parents.get(name) === last) ?? last)?.name ?? [],
  )
}

/** `options.name` is the newest backup. Returns it, unless an earlier chain with the same topics does better. */
export const chooseChainForTime = async (
  store: BackupStoreReader,
  source: ArchiveSource,
  options: RestoreOptions & { readonly toTime: Instant },
  signal: AbortSignal,
): Promise<string> => {
  const open = async (name: string) => limitChainToTime(await source.open(name, () => {}, signal), options, signal)
  const newest = await open(options.name)
  const manifest = newest.archives.at(-1)?.manifest
  if (newest.unrewound === undefined || manifest === undefined) return options.name
  const candidates = await listEarlierChains(store, manifest.cluster_id, options.toTime, signal)
  const wanted = new Set(manifest.topics.filter((topic) => listRestoreTargetNames([topic], options).length > 0))
  for (const name of candidates.slice(0, MAX_CHAINS_TRIED)) {
    const earlier = await open(name).catch(onKdrError(signal, () => null))
    const own = earlier?.archives.at(-1)?.manifest
    if (own === undefined || earlier?.unrewound !== undefined) continue
    // A topic that the backup neither has nor leaves out did not exist yet.
    if (own.topics.some((topic) => wanted.has(topic)) && !own.left_out.some(({ topic }) => wanted.has(topic)))
      return name
  }
  return options.name
}

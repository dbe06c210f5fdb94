// Finds a backup of an earlier chain for a restore with --to-time. If the chain to restore begins after that time, it
// cannot show how transactional, compacted or since deleted topics were then. An earlier chain can.
import { groupBy } from '../../collections.ts'
import { onKdrError } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { scanBackupStore } from '../read/catalog.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { linkBackups } from '../read/links.ts'
import type { ArchiveSource, RestoreOptions } from '../restore/options.ts'
import { limitChainToTime, readCutTime } from '../restore/point-in-time.ts'
import { listClusterHistory } from './history.ts'

/** The most earlier chains to try. For each, kdr must read all its manifests. */
const MAX_CHAINS_TRIED = 4

/**
 * Returns, for each chain of the cluster, the name of its last backup before `time`. The newest comes first. Saved
 * copies do not count: those are the backups that `kdr recover topic` makes of a topic before it deletes it.
 */
const listBackupsBefore = async (
  store: BackupStoreReader,
  cluster: string | null,
  time: Instant,
  signal: AbortSignal,
) => {
  const listing = await scanBackupStore(store, signal)
  const { isUsable } = linkBackups(listing)
  const before = listClusterHistory(listing.backups, cluster).filter(
    (one) => parseInstant(one.date) <= time && isUsable(one.name) && !isSavedCopy(one),
  )
  return [...groupBy(before.toReversed(), ({ chain }) => chain.id).values()].flatMap(([last]) => last?.name ?? [])
}

/**
 * Returns the options with the field `earlier`, which names a backup of an earlier chain, if a restore with --to-time
 * needs a topic from that chain. Otherwise it returns the options unchanged.
 */
export const withEarlierChain = async (
  store: BackupStoreReader,
  source: ArchiveSource,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RestoreOptions> => {
  const { toTime, name } = options
  if (toTime === null) return options

  const open = (one: string) => source.open(one, () => {}, signal)
  const chain = await open(name)
  const [first] = chain.archives
  // No earlier chain is needed if this one's first backup chose its cut by that time. An archive of kdr's predecessor
  // script (`lossy`) belongs to no chain.
  if (first === undefined || chain.lossy !== null || (await readCutTime(first, signal)) <= toTime) return options

  const candidates = await listBackupsBefore(store, first.manifest.cluster_id, toTime, signal)
  const ownNames = new Set(chain.archives.map(({ manifest }) => manifest.name))
  for (const earlier of candidates.filter((one) => !ownNames.has(one)).slice(0, MAX_CHAINS_TRIED)) {
    const limited = await open(earlier)
      .then(({ archives }) => limitChainToTime(chain, archives, options, signal))
      .catch(onKdrError(signal, () => null))
    // `unrewound` lists the topics for which this chain has no archive that is early enough either.
    if (limited === null || limited.unrewound !== undefined) continue
    // `rewound` names the archives from which topics would be restored. The earlier chain is needed only if one is its
    // own.
    return limited.rewound?.some((one) => !ownNames.has(one.name)) === true ? { ...options, earlier } : options
  }
  return options
}

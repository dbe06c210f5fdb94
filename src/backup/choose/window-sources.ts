// Chooses and opens the backups that may have records of a window of time. A record can arrive at any time after its
// timestamp, so these are all backups from the start of the window up to the named one, of every chain.
import { compact } from '../../collections.ts'
import { errorMessage, onCode } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { type Instant, parseInstant } from '../../units.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { findBackupAfterReset } from '../history/after-reset.ts'
import { listClusterHistory } from '../history/predecessors.ts'
import { getGeneration, isSavedCopy } from '../read/chain-ids.ts'
import { parseBackupNameTime } from '../read/latest-backup.ts'
import { type BackupListing, getOriginal, omitVerifiedDamage } from '../read/links.ts'
import { tryKeys } from '../read/try-keys.ts'
import type { NotRestoredItem, RestoreChain, WindowSources } from '../restore/options.ts'
import { tryReadNotes } from '../store/reset-notes.ts'
import { DEFECT_CODES } from './candidates.ts'

/** Lists the backups of the named one's cluster up to it, also those from before a reset or a rebuild. */
const listBackupsUpTo = async (
  store: BackupStoreReader,
  listing: BackupListing,
  named: BackupManifest,
  signal: AbortSignal,
): Promise<readonly BackupManifest[]> => {
  const former = (await findBackupAfterReset(store, listing, named, signal))?.before
  const notes = await tryReadNotes(store, signal)
  const own = new Set(
    compact([former, named]).flatMap((one) => listClusterHistory(listing.backups, one.cluster_id, notes)),
  )
  return listing.backups.slice(0, listing.backups.indexOf(named) + 1).filter((one) => own.has(one))
}

/** Finds the other chains of a window. An archive of the old script and a saved copy stand alone. */
export const findWindowSources = async (
  store: BackupStoreReader,
  listing: BackupListing,
  { name, from }: { readonly name: string; readonly from: Instant },
  signal: AbortSignal,
): Promise<WindowSources> => {
  const named = listing.backups.find((one) => one.name === name)
  if (named === undefined || isSavedCopy(named)) return { chains: [], unreadable: [] }
  const history = await listBackupsUpTo(store, listing, named, signal)
  // The last backup before the window shows which topics it began with.
  const before = history.findLast((one) => parseInstant(one.date) < from && getGeneration(one) > 0)
  const wanted = history.filter((one) => one === before || Math.max(one.max_timestamp, parseInstant(one.date)) >= from)

  const damaged = new Set(omitVerifiedDamage(listing).damaged.map((one) => one.name))
  const intact = history.filter((one) => !damaged.has(one.name))
  const ids = new Set(wanted.map(({ chain }) => chain.id).filter((id) => id !== named.chain.id))
  const ends = new Map(intact.flatMap((one) => (ids.has(one.chain.id) ? [[one.chain.id, one] as const] : [])))
  // A merge by an older kdr has left out expired records, which the merged backups may still have.
  const thinned = new Set(history.flatMap(({ merged }) => (merged?.dropped_records ? merged.stands_for.name : [])))

  // Damage before the end of a chain shows when kdr opens that chain.
  const isAfterEnd = ({ chain }: BackupManifest) =>
    ids.has(chain.id) && chain.sequence > (ends.get(chain.id)?.chain.sequence ?? -1)
  const listed = new Set(listing.backups.flatMap((one) => [one.name, getOriginal(one).name]))
  const isOfThatTime = (one: string) =>
    parseBackupNameTime(one) >= from && parseBackupNameTime(one) < parseInstant(named.date)
  return {
    chains: [...ends.values(), ...intact.filter((one) => thinned.has(one.name))].map((one) => one.name),
    unreadable: [
      ...wanted.filter(isAfterEnd).map((one) => one.name),
      ...[...damaged].filter((one) => !listed.has(one) && isOfThatTime(one)),
    ],
  }
}

/**
 * Opens the other chains of a window, and returns all archives by date. `open` must allow gaps. A chain that kdr cannot
 * open becomes an item of `unopened`, and an outage of the store is thrown.
 */
export const openWindowChains = async (
  open: (name: string) => Promise<RestoreChain>,
  named: RestoreChain,
  { chains, unreadable, from }: WindowSources & { readonly from: Instant },
  signal: AbortSignal,
) => {
  const opened: RestoreChain[] = []
  const unopened: NotRestoredItem[] = unreadable.map((name) => ({
    what: `any records that only ${name} has`,
    why: 'that backup is damaged',
  }))
  for (const name of chains)
    try {
      const chain = await open(name)
      await tryKeys(chain.archives, signal)
      opened.push(chain)
    } catch (error) {
      const item = { what: `any records that only the chain of ${name} has`, why: errorMessage(error) }
      unopened.push(onCode(item, 'no-such-backup', ...DEFECT_CODES)(error))
    }

  // Within a chain, the order counts for more than the clock.
  const dated = [...opened, named].flatMap(({ archives }) => {
    let at = 0
    return archives.flatMap((archive, index) => {
      at = Math.max(at, parseInstant(archive.manifest.backup_date))
      const next = archives[index + 1]
      const nextAt = next === undefined ? Infinity : parseInstant(next.manifest.backup_date)
      // Of the archives before the window, only the last one of each chain matters.
      return Math.max(at, nextAt, archive.backupManifest.max_timestamp) < from ? [] : { archive, at }
    })
  })
  return {
    archives: dated.sort((one, other) => one.at - other.at).map(({ archive }) => archive),
    gaps: [...opened, named].flatMap(({ gaps = [] }) => gaps).filter(({ until }) => parseInstant(until) >= from),
    unopened,
  }
}

// Finds the archives that a restore need not read before its first change: the store records them as recently verified,
// and their files have not been written since. In any doubt, an archive counts as not verified.
//
// A reading is a complete verification of some archives.

import { onCode } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { days, type Instant, minutes, parseInstant } from '../../units.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import { scanStoreFor } from '../read/catalog.ts'
import { findArchiveOrStandIn, linkBackups, listChain } from '../read/links.ts'
import type { BackupArchive } from '../read/read-archive.ts'
import { listObjectsAround } from '../read/sealed-hours.ts'
import {
  findCorruptBackups,
  listVerifications,
  toVerificationFileName,
  VERIFIED_FOLDER,
} from '../read/verifications.ts'
import { listStoredObjects } from '../store/small-objects.ts'

const VERIFICATION_MAX_AGE_MS = days(7)
/**
 * The tolerance for comparing times. It allows for different clocks on two machines, and for the time between the end
 * of a backup and the end of its upload.
 */
const TIME_TOLERANCE_MS = minutes(10)

/** A complete reading of some archives, and the file that records it. */
interface ArchiveReading {
  readonly at: Instant
  readonly file: string
  /** Lists their names. A store has many readings of one long chain, so none keeps its list. */
  readonly listArchives: () => readonly string[]
}

/**
 * Lists the recorded readings of these archives. A verification counts for the whole chain of its backup. An archive
 * that kdr has merged from others was verified when it was written. If any backup of the chain is known to be damaged,
 * no reading counts.
 */
const listReadings = async (store: BackupStoreReader, archives: readonly BackupArchive[], signal: AbortSignal) => {
  const records = await listVerifications(store, signal)
  const merges = archives.flatMap(({ manifest: { name, merged } }): ArchiveReading[] =>
    merged ? [{ at: parseInstant(merged.at), file: toManifestFileName(name), listArchives: () => [name] }] : [],
  )
  if (records.length === 0) return merges

  const around = [...records.map(({ backup }) => backup), ...archives.map(({ manifest }) => manifest.name)]
  const listing = await scanStoreFor(store, { around }, signal)
  const [links, corrupt] = [linkBackups(listing), findCorruptBackups(records)]
  const chains = new Set(archives.map(({ manifest }) => manifest.chain.id))
  if (listing.backups.some(({ name, chain }) => corrupt.has(name) && chains.has(chain.id))) return []

  const results = records.flatMap((record): ArchiveReading[] => {
    const last = findArchiveOrStandIn(record.backup, listing, links)
    if (record.outcome === 'corrupt' || last === undefined || !chains.has(last.chain.id)) return []
    const listArchives = () => listChain(last, links).map(({ name }) => name)
    return [{ at: record.at, file: toVerificationFileName(record), listArchives }]
  })
  return [...merges, ...results]
}

/**
 * Returns whether an archive's files are still the ones that a reading has verified. Files that were written before the
 * reading's time always are. kdr protect dates its result with its oldest reading, so the result also covers newer
 * archives. These count only if their files were not rewritten after their backup ended. `getModified` returns NaN for
 * a missing file.
 */
const isUnchangedSince = (
  { backupManifest: { name, parts }, manifest }: BackupArchive,
  { at, file }: ArchiveReading,
  getModified: (file: string) => Instant,
): boolean => {
  const written = Math.max(...parts.map((part) => getModified(part.name)))
  const finished = parseInstant(manifest.merged?.at ?? manifest.finished_at ?? '')
  const isOriginal = written <= getModified(toManifestFileName(name)) && written <= finished + TIME_TOLERANCE_MS
  return written <= getModified(file) && (written <= at || isOriginal)
}

/**
 * Returns the names of the verified archives, or none in a store that kdr may not list. Throws the store's other
 * errors.
 */
export const findVerifiedArchives = async (
  store: BackupStoreReader,
  archives: readonly BackupArchive[],
  now: Instant,
  signal: AbortSignal,
): Promise<ReadonlySet<string>> => {
  const readings = (await listReadings(store, archives, signal).catch(onCode([], 'store-denied'))).filter(
    ({ at }) => now - VERIFICATION_MAX_AGE_MS <= at && at <= now + TIME_TOLERANCE_MS,
  )
  if (readings.length === 0) return new Set()
  const names = archives.map(({ manifest }) => manifest.name)
  const folders = await Promise.all([
    listObjectsAround(store, names, signal),
    listStoredObjects(store, VERIFIED_FOLDER, signal),
  ])
  const times = new Map(folders.flat().map(({ name, modified }) => [name, modified]))
  const getModified = (file: string): Instant => times.get(file) ?? Number.NaN
  const unverified = new Map(archives.map((archive) => [archive.manifest.name, archive]))
  for (const reading of readings)
    for (const name of reading.listArchives()) {
      const archive = unverified.get(name)
      if (archive !== undefined && isUnchangedSince(archive, reading, getModified)) unverified.delete(name)
    }
  return new Set(names.filter((name) => !unverified.has(name)))
}

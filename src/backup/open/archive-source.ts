// Opens the backups in a backup store for a restore. Opening reads only their manifests, which are their tables of
// contents. This file also provides the precheck, which reads the records before the restore changes anything, so that
// it does not find damage halfway. One process checks nothing twice.
import { sumBy } from '../../collections.ts'
import type { BackupStore, BackupStoreReader } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { openIfLegacyArchive } from '../legacy/loose-archives.ts'
import { type ArchiveExcerpt, findChainRoute, openBackupChain, verifyChainBytes } from '../read/chain.ts'
import { openRemainingChain } from '../read/chain-gaps.ts'
import type { IndexedArchive } from '../read/read-archive.ts'
import { createReadLease, type ReadLease, type ReadLeaseOwner } from '../read/read-leases.ts'
import type { ArchiveSource, ChainPrecheck, PrecheckRequest, RestoreArchive } from '../restore/options.ts'
import { findVerifiedArchives } from '../verify/verified-archives.ts'

/**
 * Selects the segments of these topics to check. `view` is the archive as the restore sees it, perhaps without expired
 * segments or later records.
 */
const selectSegments = (archive: IndexedArchive, view: RestoreArchive, topics: ReadonlySet<string>): ArchiveExcerpt => {
  function* listPaths(): Generator<string> {
    for (const row of view.manifest.partitions)
      if (topics.has(row.topic)) for (const { path } of row.segments) yield path
  }
  return {
    archive,
    segments: listPaths,
    bytes: sumBy(listPaths(), (path) => archive.index.find(path)?.entry.length ?? 0),
  }
}

/** Creates the precheck. `opened` has the archives that it may be asked to read, by name. */
const createPrecheck = (
  store: BackupStoreReader,
  clock: Pick<Clock, 'now'>,
  opened: ReadonlyMap<string, IndexedArchive>,
): ChainPrecheck => {
  /** The topics that this process has checked in each archive. */
  const checked = new WeakMap<RestoreArchive, ReadonlySet<string> | 'all'>()

  /** Returns what the request asks for, without what is verified or this process has already checked. */
  const listUnchecked = async ({ archives, topics, skipsVerified }: PrecheckRequest, signal: AbortSignal) => {
    const verified = skipsVerified ? await findVerifiedArchives(store, archives, clock.now(), signal) : new Set()
    return archives.flatMap((view) => {
      const [archive, checkedTopics] = [opened.get(view.manifest.name) as IndexedArchive, checked.get(view)]
      if (checkedTopics === 'all' || verified.has(view.manifest.name)) return []
      if (topics === 'all') return [{ view, archive, bytes: archive.backupManifest.bytes }]
      const uncheckedTopics = new Set(topics.filter((topic) => !checkedTopics?.has(topic)))
      // An archive that was never checked is read even without a topic, because its metadata needs a check too.
      return checkedTopics !== undefined && uncheckedTopics.size === 0
        ? []
        : [{ view, ...selectSegments(archive, view, uncheckedTopics) }]
    })
  }
  return {
    isNeeded: async (request, signal) => (await listUnchecked(request, signal)).length > 0,
    run: async (request, progress, signal) => {
      const excerpts = await listUnchecked(request, signal)
      await verifyChainBytes(store, excerpts, progress, signal)
      const topics = request.topics === 'all' ? 'all' : new Set(request.topics)
      for (const { view } of excerpts) {
        const checkedTopics = checked.get(view)
        checked.set(
          view,
          topics !== 'all' && checkedTopics instanceof Set ? new Set([...checkedTopics, ...topics]) : topics,
        )
      }
    },
  }
}

export interface ArchiveSourceOptions {
  readonly dryRun?: boolean
  readonly getOwner?: ReadLeaseOwner | undefined
}

/**
 * Returns the object through which a restore opens a chain, or an archive of kdr's predecessor kafka-backup-script.sh.
 * It registers the opened archives in the store (a lease), so that kdr protect does not delete them after it has merged
 * them. A dry run takes no lease.
 */
export const openArchiveSource = (
  store: BackupStore,
  keyring: ArchiveKeyring | null,
  clock: Pick<Clock, 'now' | 'randomHex'>,
  { dryRun = false, getOwner }: ArchiveSourceOptions = {},
): ArchiveSource & Pick<ReadLease, 'release'> => {
  const lease = createReadLease(store, clock, getOwner)
  const opened = new Map<string, IndexedArchive>()
  const precheck = createPrecheck(lease.store, clock, opened)

  return {
    release: lease.release,
    open: async (name, _progress, signal, chosen, allowGaps) => {
      const legacy = await openIfLegacyArchive(store, name, signal)
      if (legacy !== null) return { archives: [legacy.archive], lossy: legacy.lossy }
      const rest = allowGaps ? await openRemainingChain(lease.store, name, keyring, signal, chosen) : null
      const archives =
        rest?.archives ??
        (await openBackupChain(lease.store, name, keyring, signal, await findChainRoute(store, name, signal, chosen)))
      for (const archive of rest?.originals ?? archives) opened.set(archive.manifest.name, archive)
      if (!dryRun) await lease.hold([...opened.keys()], signal)
      return { archives, lossy: null, precheck, ...(rest && { gaps: rest.gaps }) }
    },
  }
}

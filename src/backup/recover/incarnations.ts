// Finds the backups of a topic that was deleted, recreated or written to by mistake. Topics of the same name with
// different ids are incarnations. Each one lasts for a period, so kdr bisects the backups and opens only a few of them.

import { compact } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { Instant } from '../../units.ts'
import { listClusterHistory } from '../choose/history.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { decodeGap } from '../format/stored-reasons.ts'
import { type ScanRequest, scanStoreFor } from '../read/catalog.ts'
import { openBackupChain } from '../read/chain.ts'
import { isAbandonedCopy } from '../read/chain-ids.ts'
import { getOriginal, linkBackups } from '../read/links.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import type { ReadLease } from '../read/read-leases.ts'
import type { RestoreArchive } from '../restore/options.ts'
import { listStoredPartitions, type StoredPartition } from '../restore/stored-partitions.ts'
import { listExcludedTopics } from '../topic-selection.ts'

/** A store with the keys for its archives. */
export interface OpenedStore {
  readonly store: BackupStoreReader
  readonly keyring: ArchiveKeyring | null
  /**
   * Registers these archives as being read, so that kdr protect does not delete them after it has merged them into a
   * larger one. A dry run has no such function.
   */
  readonly hold?: ReadLease['hold']
  /** Opens a load that stands in for a backup (see topic-loads.ts). Returns null for the name of a real backup. */
  readonly openLoad?: (name: string, signal: AbortSignal) => Promise<StoredTopic | null>
  /** The reads that `readOnce` has begun, by their keys. */
  readonly reads?: Map<string, Promise<unknown>>
}

/**
 * Returns a view of the store for one piece of work on many topics, which have the same backups. The view does not
 * notice later changes of the store.
 */
export const withSharedReads = <Opened extends OpenedStore>(opened: Opened): Opened => ({ ...opened, reads: new Map() })

/** Calls `read` only once for each key, if the store is a view of `withSharedReads`. */
export const readOnce = <T>({ reads }: OpenedStore, key: string, read: () => Promise<T>): Promise<T> => {
  const reading = reads?.get(key) ?? read()
  reads?.set(key, reading)
  return reading as Promise<T>
}

export const readManifestOnce = async (opened: OpenedStore, name: string, signal: AbortSignal) =>
  (await readOnce(opened, `manifest ${name}`, () => loadManifestPair(opened.store, name, signal))).manifest

/** Describes one incarnation from which a recovery takes records. */
export interface TopicPart {
  readonly id: string | null
  /** The backup that has this incarnation. null stands for the live topic, which the run saves first. */
  readonly backup: { readonly name: string; readonly at: Instant } | null
  /**
   * The latest time at which the topic may have been deleted. Records between its backup and this time may be lost. It
   * is null if the backup has all the records that are wanted.
   */
  readonly deletedBy: Instant | null
  /**
   * Whether an interrupted restore was loading this incarnation. If so, only its records that no earlier incarnation
   * has are new.
   */
  readonly interrupted: boolean
}

/** A topic as one backup has it, with the earlier archives of its chain. */
export interface StoredTopic {
  readonly archive: RestoreArchive
  readonly chain: readonly RestoreArchive[]
  readonly partitions: readonly StoredPartition[]
}

/** Opens the chain of a backup for one topic, without reading a record. Throws the errors of `openBackupChain`. */
export const openStoredTopic = async (
  opened: OpenedStore,
  backup: string,
  topic: string,
  signal: AbortSignal,
): Promise<StoredTopic> => {
  const { store, keyring, hold, openLoad } = opened
  const loaded = await openLoad?.(backup, signal)
  if (loaded) return loaded
  const chain = await readOnce(opened, `chain ${backup}`, async () => {
    const archives = await openBackupChain(store, backup, keyring, signal)
    await hold?.(
      archives.map(({ manifest }) => manifest.name),
      signal,
    )
    return archives
  })
  return { archive: chain.at(-1) as RestoreArchive, chain, partitions: listStoredPartitions(chain, [topic]) }
}

/** Returns the time in the name of a backup, at the end of that second. */
const parseNameDate = (name: string): string =>
  name.replace(/^.*?_(\d{4})(\d\d)(\d\d)_(\d\d)(\d\d)(\d\d).*$/, '$1-$2-$3T$4:$5:$6.999Z')

/** Lists the usable backups of a cluster and its former ids, oldest first, and the unusable ones with their reasons. */
export const listUsableBackups = async (
  store: BackupStoreReader,
  clusterId: string | null,
  signal: AbortSignal,
  around: ScanRequest['around'] = [],
) => {
  const listing = await scanStoreFor(store, { around }, signal)
  const unusable = new Map([
    ...listing.damaged.map(({ name, why }) => [name, why] as const),
    ...linkBackups(listing).broken,
  ])
  const clusterBackups = listClusterHistory(listing.backups, clusterId).filter((backup) => !isAbandonedCopy(backup))
  const backups = clusterBackups.filter(({ name }) => !unusable.has(name))
  // A merged archive and the last backup in it restore the same moment, which is lost only if both are unusable.
  const usableMoments = new Set(backups.map((backup) => getOriginal(backup).name))
  const listed = new Set(listing.backups.map(({ name }) => name))

  // Backups with an invalid manifest file are listed as unusable too. They may be of any cluster, and their date comes
  // from their name.
  const lost = [
    ...clusterBackups.filter((backup) => !usableMoments.has(getOriginal(backup).name)),
    ...listing.damaged.filter(({ name }) => !listed.has(name)).map(({ name }) => ({ name, date: parseNameDate(name) })),
  ]
  return { listing, backups, unusable: lost.map(({ name, date }) => ({ name, date, why: unusable.get(name) ?? '' })) }
}

export const listUsableBackupsOnce = (
  opened: OpenedStore,
  clusterId: string | null,
  signal: AbortSignal,
  around: ScanRequest['around'] = [],
) =>
  readOnce(opened, `backups of ${clusterId} ${compact(around)}`, () =>
    listUsableBackups(opened.store, clusterId, signal, around),
  )

/**
 * Returns the key of a topic in a backup, or undefined if the backup lacks it. The key is the topic id. On a Kafka
 * without topic ids, it is different for each backup.
 */
type TopicKeyLookup = (backup: BackupManifest, topic: string) => Promise<string | undefined>

/** The start of the key of a topic that has no id. */
export const NO_ID_PREFIX = '?'

/**
 * Creates a lookup that reads each manifest once. It reports damaged backups, and those that exclude one of the topics.
 */
export const createKeyLookup = (
  opened: OpenedStore,
  topics: ReadonlySet<string>,
  onDamage: (backup: BackupManifest, why: string) => void,
  signal: AbortSignal,
  onExcluded: (backup: BackupManifest) => void,
): TopicKeyLookup => {
  const cache = new Map<string, ReadonlyMap<string, string>>()
  const read = async (backup: BackupManifest): Promise<ReadonlyMap<string, string>> => {
    const keys = new Map<string, string>()
    try {
      const manifest = await readManifestOnce(opened, backup.name, signal)
      if (listExcludedTopics(manifest).some((topic) => topics.has(topic))) onExcluded(backup)
      const rows = manifest.partitions.filter(({ topic }) => topics.has(topic))
      for (const { topic, topicId } of rows) keys.set(topic, topicId ?? `${NO_ID_PREFIX}${backup.name}`)
      // If the topic was deleted while a full backup read it, treat that backup as lacking the topic. The backup before
      // it has more of the records.
      for (const { topic, gaps } of backup.type === 'full' ? rows : [])
        if (gaps.some((gap) => decodeGap(gap) === 'deleted')) keys.delete(topic)
    } catch (error) {
      if (!(error instanceof KdrError) || (error.exit !== 'corrupt' && error.code !== 'no-such-backup')) throw error
      onDamage(backup, errorMessage(error))
    }
    return keys
  }
  return async (backup, topic) => {
    const keys = cache.get(backup.name) ?? (await read(backup))
    cache.set(backup.name, keys)
    return keys.get(topic)
  }
}

export interface StoredIncarnation {
  readonly key: string
  /** The last backup that has this incarnation. */
  readonly last: BackupManifest
}

/**
 * Yields the incarnations of a topic, newest first, each with its last backup. If a backup lacks the topic, the search
 * assumes that its neighbours in the same chain lack it too, provided that they have the same number of topics.
 */
export async function* listIncarnations(
  backups: readonly BackupManifest[],
  topic: string,
  lookup: TopicKeyLookup,
): AsyncGenerator<StoredIncarnation> {
  const keyAt = (at: number) => lookup(backups[at] as BackupManifest, topic)
  const yieldedKeys = new Set<string>()
  for (let at = backups.length - 1; at >= 0; at -= 1) {
    const last = backups[at] as BackupManifest
    const key = await keyAt(at)
    if (key !== undefined && !yieldedKeys.has(key)) yield { key, last }
    if (key !== undefined) yieldedKeys.add(key)

    // Bisect to the oldest backup with the same key, so that the loop continues before it.
    const isEarlierAndUnlike = (other: BackupManifest, index: number) =>
      index < at && (other.topics !== last.topics || other.chain.id !== last.chain.id)
    let low = key === undefined ? backups.findLastIndex(isEarlierAndUnlike) + 1 : 0
    if ((await keyAt(low)) === key) at = low
    while (at - low > 1) {
      const middle = Math.floor((low + at) / 2)
      if ((await keyAt(middle)) === key) at = middle
      else low = middle
    }
  }
}

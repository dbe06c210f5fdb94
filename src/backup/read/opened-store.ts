// A store that is open for one piece of work, which reads each of its backups only once.

import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import { openBackupChain } from './chain.ts'
import { type BackupArchive, loadManifestPair } from './read-archive.ts'
import type { ReadLease } from './read-leases.ts'
import { listStoredPartitions, type StoredPartition } from './stored-partitions.ts'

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

/** Opens the chain of a backup without reading a record. Throws the errors of `openBackupChain`. */
export const openChainOnce = (opened: OpenedStore, backup: string, signal: AbortSignal) =>
  readOnce(opened, `chain ${backup}`, async () => {
    const archives = await openBackupChain(opened.store, backup, opened.keyring, signal)
    await opened.hold?.(
      archives.map(({ manifest }) => manifest.name),
      signal,
    )
    return archives
  })

/** A topic as one backup has it, with the earlier archives of its chain. */
export interface StoredTopic {
  readonly archive: BackupArchive
  readonly chain: readonly BackupArchive[]
  readonly partitions: readonly StoredPartition[]
}

/** Opens the chain of a backup for one topic, without reading a record. Throws the errors of `openBackupChain`. */
export const openStoredTopic = async (
  opened: OpenedStore,
  backup: string,
  topic: string,
  signal: AbortSignal,
): Promise<StoredTopic> => {
  const loaded = await opened.openLoad?.(backup, signal)
  if (loaded) return loaded
  const chain = await openChainOnce(opened, backup, signal)
  return { archive: chain.at(-1) as BackupArchive, chain, partitions: listStoredPartitions(chain, [topic]) }
}

// The view that kdr protect has of its store: which backups a restore can bring back completely. The store is listed
// before each backup, and the manifest of an archive is opened only once.
//
// The restorable moment is the latest time to which a restore can bring back the whole cluster.

import { onCode } from '../../errors.ts'
import type { RestorableMoment } from '../../model/saved-survey.ts'
import { createSerialQueue } from '../../ports/async.ts'
import { parseInstant } from '../../units.ts'
import { findKeyChange } from '../choose/parents.ts'
import type { ArchiveEncrypter } from '../format/encryption.ts'
import type { ArchiveManifest, BackupManifest } from '../format/manifest.ts'
import { listClusterHistory } from '../history/predecessors.ts'
import { type StoreListing, scanBackupStore } from '../read/catalog.ts'
import { type CatalogCache, getCatalogCache } from '../read/catalog-cache.ts'
import { isSavedCopy } from '../read/chain-ids.ts'
import { chooseLatestBackup, listRestorableBackups } from '../read/latest-backup.ts'
import {
  type ChainLinks,
  findIncompleteLinks,
  findInheritedLack,
  getOriginal,
  type IncompleteLinks,
  linkBackups,
  listChain,
} from '../read/links.ts'
import { openArchive } from '../read/read-archive.ts'
import { listTopicsLeftOutOfBackup } from '../read/topic-selection.ts'
import type { CachedStore } from './cached-store.ts'

/** The few facts from an archive's manifest that the view remembers. */
interface BackupTraits {
  /** The backup has only some of the cluster's topics. */
  readonly partial: boolean
  readonly consistent: boolean
  readonly brokers: readonly string[]
}

const toTraits = (manifest: ArchiveManifest): BackupTraits => ({
  partial: listTopicsLeftOutOfBackup(manifest).length > 0,
  consistent: manifest.inconsistent === undefined,
  brokers: manifest.kafka_brokers.split(','),
})

/** The most manifests that one search opens, from the newest backup back. */
const MAX_MANIFESTS_OPENED = 20

export class ProtectedStoreView {
  readonly cache: CatalogCache
  links: ChainLinks = linkBackups({ backups: [], damaged: [] })
  listing: StoreListing = { backups: [], damaged: [], loose: [] }
  /** The backups whose chain can be read, oldest first, without the saved copies of topics. */
  #backups: readonly BackupManifest[] = []
  readonly store: CachedStore
  readonly #encryption: ArchiveEncrypter | null
  readonly #traits = new Map<string, BackupTraits>()
  #firstIncomplete: IncompleteLinks = new Map()
  /** Runs one refresh at a time, so that a listing that began earlier cannot replace a later one. */
  readonly #inTurn = createSerialQueue()

  constructor(store: CachedStore, encryption: ArchiveEncrypter | null) {
    this.#encryption = encryption
    this.store = store
    this.cache = getCatalogCache(store)
  }

  /** Lists the store again. Throws the store's errors. */
  refresh(signal: AbortSignal): Promise<void> {
    return this.#inTurn(async () => this.#index(await scanBackupStore(this.store, signal, this.cache)))
  }

  #index(listing: StoreListing): void {
    this.links = linkBackups(listing)
    this.#backups = listing.backups.filter((one) => this.links.isUsable(one.name) && !isSavedCopy(one))
    this.listing = listing
    this.#firstIncomplete = findIncompleteLinks(this.#backups, this.links)
    const present = new Set(this.#backups.map(({ name }) => name))
    for (const name of this.#traits.keys()) if (!present.has(name)) this.#traits.delete(name)
  }

  /**
   * Returns the name of the first backup before `child` in its chain that is incomplete, unless a later backup has
   * everything that it lacked. Returns null if there is none.
   */
  findInheritedLack(parent: BackupManifest | undefined, child: Pick<BackupManifest, 'mends_parent'>): string | null {
    return findInheritedLack(this.#firstIncomplete, parent, child)?.name ?? null
  }

  /** Keeps the traits of a backup that this process has just written, so that its archive need not be opened. */
  remember(manifest: ArchiveManifest): void {
    this.#traits.set(manifest.name, toTraits(manifest))
  }

  async #readTraits(name: string, signal: AbortSignal): Promise<BackupTraits> {
    const traits = this.#traits.get(name) ?? toTraits((await openArchive(this.store, name, null, signal)).manifest)
    this.#traits.set(name, traits)
    return traits
  }

  /** Returns the first backup that makes a restore of this one incomplete; it may be this one. */
  findIncompleteLink(name: string): string | null {
    return this.#firstIncomplete.get(this.links.findStandIn(name)?.name ?? name)?.name ?? null
  }

  /**
   * Returns the newest of the candidates that has every topic and that `accept` accepts, or null. If a merged archive
   * stands in for that backup, it returns the merged one.
   */
  async #findNewest(
    candidates: readonly BackupManifest[],
    accept: (traits: BackupTraits) => boolean,
    signal: AbortSignal,
  ): Promise<BackupManifest | null> {
    let opened = 0
    for (const backup of candidates.toReversed()) {
      if (!this.#traits.has(backup.name) && ++opened > MAX_MANIFESTS_OPENED) break
      const traits = await this.#readTraits(backup.name, signal).catch(onCode(null, 'archive-corrupt'))
      if (traits?.partial === false && accept(traits)) return this.links.findStandIn(getOriginal(backup).name) ?? backup
    }
    return null
  }

  /**
   * Returns the latest restorable moment of a cluster, or null. If the moment that is already `known` comes from the
   * same backup, it is returned instead, because on an idle cluster it is later than the backup's date.
   */
  async findMoment(
    clusterId: string | null,
    known: RestorableMoment | null,
    signal: AbortSignal,
  ): Promise<RestorableMoment | null> {
    if (clusterId === null) return null
    const restorable = listRestorableBackups(this.listing, clusterId, this.links)
    const found = await this.#findNewest(restorable, ({ consistent }) => consistent, signal)
    // A chain that is encrypted for other keys than the configured ones does not count as restorable.
    if (found === null || (await findKeyChange(this, listChain(found, this.links), this.#encryption, signal)) !== null)
      return null
    const backup = getOriginal(found).name
    return backup === known?.backup ? known : { at: parseInstant(found.date), backup }
  }

  /** Returns the backup that a restore of `latest` into this cluster would take. */
  findLatest(clusterId: string | null): BackupManifest | null {
    return chooseLatestBackup(this.listing, listClusterHistory(this.listing.backups, clusterId)).backup
  }

  /** Returns the last backup with every topic of this cluster, or else of the cluster that it replaced in a rebuild. */
  async findLastWhole(
    cluster: { readonly id: string | null; readonly formerId: string | null; readonly brokers: readonly string[] },
    signal: AbortSignal,
  ): Promise<BackupManifest | null> {
    const ofCluster = (id: string | null) => this.#backups.filter((one) => one.cluster_id === id && one.topics > 0)
    // After its own ids, try the other clusters of the store, newest first. One of those counts if it had one of these
    // broker addresses.
    for (const id of new Set([cluster.id, cluster.formerId, ...this.#backups.map((one) => one.cluster_id).reverse()])) {
      const last = await this.#findNewest(ofCluster(id), () => true, signal)
      if (last === null) continue
      const { brokers } = await this.#readTraits(last.name, signal)
      if (id === cluster.id || id === cluster.formerId || brokers.some((one) => cluster.brokers.includes(one)))
        return last
    }
    return null
  }
}

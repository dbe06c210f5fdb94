// Keeps the backup store of kdr protect small. It merges small archives into larger ones. If the operator has allowed
// deletions, it also deletes the archives that a merge has replaced, old chains and old saved surveys. kdr deletes
// archives only while it holds the lock of the store, and makes its list again once it has that lock. It deletes no
// backup of another cluster.

import { sumBy } from '../../collections.ts'
import { errorMessage, hasCode } from '../../errors.ts'
import { days, formatBytes, hours, type Instant, minutes, parseInstant, plural } from '../../units.ts'
import type { BackupEvent } from '../create/options.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { withMerger } from '../merge/merge-archives.ts'
import { planMerges } from '../merge/plan-merges.ts'
import type { BackupRemoval } from '../prune/inventory.ts'
import { describeOverdueChain } from '../prune/overdue.ts'
import { mapForeignClusters, readStoredClusters } from '../prune/owner.ts'
import { planStorePrune } from '../prune/plan-store.ts'
import { listBackupRemovals, removeBackups, removeReplacedArchives } from '../prune/remove.ts'
import { listMergeCandidates, listReplacedArchives } from '../prune/replaced-archives.ts'
import { releaseUnfolded } from '../read/catalog-cache.ts'
import { listWholeStore } from '../read/sealed-hours.ts'
import { listThinnedSurveyFiles } from '../store/saved-surveys.ts'
import { listStoredNames, removeIfPermitted } from '../store/small-objects.ts'
import { withDeletionLock } from '../store/store-lock.ts'
import { hasElapsed, type ProtectDeletions, type ProtectSetup, type ProtectStatus } from './status.ts'
import type { ProtectedStoreView } from './store-view.ts'

/** After a kill during a deletion, a kdr on another machine waits this long for the lock. */
const DELETION_LEASE_MS = minutes(1)
/**
 * How often kdr looks for old chains to delete, which needs every backup's manifest. It also looks when a chain begins
 * or expires.
 */
const PRUNE_INTERVAL_MS = hours(6)
const WHOLE_LISTING_INTERVAL_MS = hours(1)
const SURVEY_PRUNE_INTERVAL_MS = minutes(15)
/**
 * kdr protect warns if another kdr has held the store's lock for this long. A shorter time is normal during a full
 * backup.
 */
const LOCK_WARNING_MS = hours(1)
/**
 * How long kdr waits after a refused deletion. Object Lock keeps an archive for days, and credentials may never be
 * allowed to delete.
 */
const RETRY_KEPT_MS = hours(6)

/** A journal that records nothing, because `deletions.journal` already records the whole batch. */
const BATCH_JOURNAL = { recordIntent: () => {}, recordRemoved: () => {}, recordKept: () => {} }

/** Returns a text that changes when a chain begins, or becomes older than the days to keep. */
const summarizeChainAges = (backups: readonly BackupManifest[], keepDays = 0): string => {
  const ends = new Map(backups.map(({ chain, date }) => [chain.id, parseInstant(date)]))
  const limit = Math.max(...ends.values()) - days(Math.max(1, keepDays))
  return Array.from(ends, ([id, end]) => `${id} ${end < limit}`).join()
}

export class StoreUpkeep {
  readonly #setup: ProtectSetup
  readonly #status: ProtectStatus
  readonly #view: ProtectedStoreView
  readonly #getClusterId: () => string | null
  #surveysPrunedAt = 0
  /** When kdr last looked for old chains, and the result of `summarizeChainAges` at that time. */
  #pruned = { at: 0, chains: '' }
  /** When the store last denied a deletion for lack of permission. */
  #deniedAt = 0
  /** The chains that kdr has already logged as staying beyond the retention rule. */
  #overdue: readonly string[] = []
  /** The ids of the other clusters whose backups kdr has already logged as staying. */
  readonly #foreign = new Set<string | null>()
  /** The chains that cannot be merged, because kdr no longer has their passphrase. */
  readonly #unmergeable = new Set<string | undefined>()
  #lockedSince: Instant | null = null
  /** Archives that the store has refused to delete, and when. */
  readonly #kept = new Map<string, Instant>()

  constructor(setup: ProtectSetup, status: ProtectStatus, view: ProtectedStoreView, getClusterId: () => string | null) {
    this.#setup = setup
    this.#status = status
    this.#view = view
    this.#getClusterId = getClusterId
  }

  /** Lists the whole store once an hour, which finds missing archives. Do not call it during a merge or a deletion. */
  async checkListing(signal: AbortSignal): Promise<void> {
    const [{ store, clock }, { cache }] = [this.#setup.ports, this.#view]
    if (hasElapsed(clock, cache.sealed.listedAt, WHOLE_LISTING_INTERVAL_MS)) await listWholeStore(store, signal)
    releaseUnfolded(cache)
  }

  /** Runs the merges that are due. One that fails does not keep the others from running; its error is thrown last. */
  async merge(clusterId: string | null, signal: AbortSignal): Promise<void> {
    if (clusterId === null) return
    const {
      ports: { store, clock },
      options,
      keyring,
    } = this.#setup
    const [status, { cache }] = [this.#status, this.#view]
    const report = (event: BackupEvent) => event.type === 'note' && status.log('info', event.text)
    const isLive = (chainId?: string) => this.#view.findLatest(clusterId)?.chain.id === chainId
    const plans = planMerges(await listMergeCandidates(store, { clusterId, cache }, signal), clock.now()).filter(
      ({ members }) => !this.#unmergeable.has(members[0]?.chain.id),
    )
    if (plans.length === 0) return

    const errors: unknown[] = []
    await withMerger({ ...options, keyring }, { store, clock, cache, report, isLive }, signal, async (merge) => {
      for (const plan of plans) {
        const merged = await merge(plan).catch((error: unknown) => {
          const chainId = plan.members[0]?.chain.id
          if (signal.aborted || hasCode(error, 'store-locked')) throw error
          // A missing passphrase is an error only for the chain that is still growing. An older chain is left unmerged.
          if (hasCode(error, 'wrong-key') && !isLive(chainId)) this.#unmergeable.add(chainId)
          else errors.push(error)
          return null
        })
        if (merged === null) continue
        status.counts.merges += 1
        status.log(
          'detail',
          `merged ${plural(plan.members.length, 'archive')} into ${merged.name}, ${formatBytes(merged.bytes)}`,
        )
      }
    })
    if (errors.length > 0) throw errors[0]
  }

  /** Deletes old surveys, replaced archives and old chains. Does nothing unless the operator has granted deletions. */
  async remove(signal: AbortSignal): Promise<void> {
    const {
      deletions,
      ports: { clock },
    } = this.#setup
    if (deletions === null || !hasElapsed(clock, this.#deniedAt, RETRY_KEPT_MS)) return

    await this.#removeSurveys(deletions, signal)
    try {
      await this.#removeArchives(deletions, 'merged', () => this.#listReplaced(deletions, signal), signal)
      await this.#removeOldChains(deletions, signal)
      this.#lockedSince = null
    } catch (error) {
      if (!hasCode(error, 'store-locked')) throw error
      this.#lockedSince ??= clock.now()
      if (clock.now() - this.#lockedSince > LOCK_WARNING_MS) throw error
    }
  }

  /** Finds the other clusters of the store, and logs each one once. */
  async #findForeignClusters(signal: AbortSignal): Promise<ReadonlyMap<string | null, string>> {
    const { cluster: name, otherClusters: otherNames = [], ports } = this.#setup
    await this.#view.refresh(signal)
    const [id, { listing, cache }] = [this.#getClusterId(), this.#view]
    if (listing.backups.every(({ cluster_id }) => cluster_id === id)) return new Map()

    const foreign = mapForeignClusters(await readStoredClusters(ports.store, cache, signal), { name, otherNames }, id)
    for (const [other, why] of foreign) {
      const last = listing.backups.findLast(({ cluster_id }) => cluster_id === other)
      if (last !== undefined && !this.#foreign.has(other))
        this.#status.log('info', `kdr keeps ${last.name} and all other backups of its cluster: ${why}`)
      this.#foreign.add(other)
    }
    return foreign
  }

  async #listReplaced({ listInUse }: ProtectDeletions, signal: AbortSignal): Promise<readonly BackupRemoval[]> {
    const { store, clock } = this.#setup.ports
    const query = { now: clock.now(), inUse: await listInUse(), foreign: await this.#findForeignClusters(signal) }
    return listReplacedArchives(store, { ...query, cache: this.#view.cache }, signal)
  }

  /**
   * Deletes the chains that `kdr backup prune` would delete, and logs those that have to stay although they are older
   * than the retention rule allows.
   */
  async #removeOldChains(deletions: ProtectDeletions, signal: AbortSignal): Promise<void> {
    const [{ store, clock }, { policy, listInUse }, view] = [this.#setup.ports, deletions, this.#view]
    if (policy === null) return

    await view.refresh(signal)
    const chains = summarizeChainAges(view.listing.backups, policy.keepDays)
    if (chains === this.#pruned.chains && !hasElapsed(clock, this.#pruned.at, PRUNE_INTERVAL_MS)) return

    const listExpired = async (): Promise<readonly BackupRemoval[]> => {
      const foreign = await this.#findForeignClusters(signal)
      // `forgetsAhead` accepts patterns of topics to forget that match nothing in the store.
      const rules = { ...policy, foreign, forgetsAhead: true, inUse: await listInUse() } as const
      const plan = await planStorePrune(store, rules, { now: clock.now(), cache: view.cache }, signal)
      for (const chain of plan.overdue.filter(({ name }) => !this.#overdue.includes(name)))
        this.#status.log(
          'warning',
          describeOverdueChain(chain, store.location, policy, foreign.size > 0 ? this.#setup.cluster : undefined),
        )
      this.#overdue = plan.overdue.map(({ name }) => name)
      return listBackupRemovals(plan)
    }

    const { backups, damaged, loose } = view.listing
    // If the store has a single intact chain and nothing else, there is nothing to delete.
    if (
      backups.filter(({ type }) => type === 'full').length > 1 ||
      damaged.length + loose.length + view.links.broken.size > 0
    )
      await this.#removeArchives(deletions, 'old', listExpired, signal)

    this.#pruned = { at: clock.now(), chains }
  }

  /**
   * Deletes the archives from `list`. It calls `list` again under the lock, and journals the batch before it deletes.
   */
  async #removeArchives(
    deletions: ProtectDeletions,
    kind: 'merged' | 'old',
    list: () => Promise<readonly BackupRemoval[]>,
    signal: AbortSignal,
  ): Promise<void> {
    const {
      ports: { store, clock },
      options,
    } = this.#setup
    for (const [name, at] of this.#kept) if (hasElapsed(clock, at, RETRY_KEPT_MS)) this.#kept.delete(name)

    // If an archive cannot be deleted, the backup that it continues must stay too. The list has later backups first, so
    // one pass finds them all.
    const listRemovable = async (): Promise<readonly BackupRemoval[]> => {
      const staying = new Set<string | null>(this.#kept.keys())
      const removals = await list()
      for (const { name, parent } of removals) if (staying.has(name)) staying.add(parent)
      return removals.filter(({ name }) => !staying.has(name))
    }

    if ((await listRemovable()).length === 0) return
    await withDeletionLock(store, { holder: options.holder, lease: DELETION_LEASE_MS }, signal, async (lockedStore) => {
      const removals = await listRemovable()
      if (removals.length === 0) return
      await deletions.journal(
        plural(removals.length, `${kind} archive`),
        removals.flatMap(({ objects }) => objects),
        async () => {
          const removeEach = () => removeBackups(lockedStore, removals, BATCH_JOURNAL, signal)
          // If the batch fails because one archive is still under Object Lock, delete the archives one by one, so that
          // the older ones still go.
          const onLocked = (error: unknown) => (hasCode(error, 'object-locked') ? removeEach() : Promise.reject(error))
          const removing =
            kind === 'merged' ? removeReplacedArchives(lockedStore, removals, signal).catch(onLocked) : removeEach()
          const { removed, locked } = await removing.catch((error: unknown) => {
            if (!hasCode(error, 'store-denied')) throw error
            this.#deniedAt = clock.now()
            return { removed: [], locked: removals.map(({ name }) => ({ name, why: errorMessage(error) })) }
          })
          for (const { name } of locked) this.#kept.set(name, clock.now())

          if (locked[0] !== undefined)
            this.#status.log(
              'info',
              `the store keeps ${plural(locked.length, `${kind} archive`)} for now: ${locked[0].why}`,
            )

          this.#status.counts.deletedObjects += sumBy(removed, ({ objects }) => objects.length)
          const text =
            `deleted ${plural(removed.length, `${kind} archive`)}, ` +
            `${formatBytes(sumBy(removed, ({ bytes }) => bytes))}`
          if (removed.length > 0) this.#status.log(kind === 'old' ? 'info' : 'detail', text)
          const gone = new Set(removed)
          return removals.flatMap((one) => (gone.has(one) ? [] : one.objects))
        },
      )
    })
  }

  async #removeSurveys(deletions: ProtectDeletions, signal: AbortSignal): Promise<void> {
    const {
      ports: { store, clock },
      cluster,
      schedule,
    } = this.#setup
    if (!hasElapsed(clock, this.#surveysPrunedAt, SURVEY_PRUNE_INTERVAL_MS)) return

    const files = await listThinnedSurveyFiles(store, { cluster, now: clock.now(), every: schedule.survey }, signal)
    this.#surveysPrunedAt = clock.now()
    if (files.length === 0) return

    await deletions.journal(plural(files.length, 'old saved state'), files, async () => {
      await removeIfPermitted(store, files, signal)
      const left = new Set(await listStoredNames(store, 'surveys/', signal))
      const kept = files.filter((file) => left.has(file))
      this.#status.counts.deletedObjects += files.length - kept.length
      return kept
    })
  }
}

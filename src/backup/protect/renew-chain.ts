// Starts a new chain of backups when the present one has grown too large or too old. kdr protect makes a full backup,
// while the incremental backups of the old chain go on. The next one then continues the new full backup. Only in this
// way do erased values and expired records ever leave the store.
import { sumBy } from '../../collections.ts'
import { days, hours, type Instant, minutes, parseInstant, plural } from '../../units.ts'
import { type BackupSupervisor, createBackup } from '../create/create-backup.ts'
import type { BackupEvent } from '../create/options.ts'
import type { ArchiveManifest, BackupManifest } from '../format/manifest.ts'
import { decodeGap } from '../format/stored-reasons.ts'
import { measureCluster } from '../history/cluster-extents.ts'
import { listShorterPartitions } from '../history/truncations.ts'
import { getGeneration } from '../read/chain-ids.ts'
import { listChain } from '../read/links.ts'
import { openArchive } from '../read/read-archive.ts'
import { listBackedUpTopics, measureTruncation } from '../resets/shrunken-logs.ts'
import { buildProtectBackupName } from '../store/store-lock.ts'
import { type BackupRounds, backupPostponedError } from './backup-rounds.ts'
import { describeNewIds } from './pause.ts'
import { hasElapsed, type ProtectSetup, type ProtectStatus } from './status.ts'
import type { ProtectedStoreView } from './store-view.ts'

const MIN_CHAIN_AGE_MS = days(1)
const FIRST_RETRY_MS = minutes(10)
const MAX_RETRY_MS = hours(6)

/**
 * Returns why a new chain should replace this one now, or null if it need not. Without `keepDays`, the chain's age is
 * no reason, only its size. That way a store from which nothing is deleted grows only in proportion to the records.
 */
export const findRenewalReason = (
  [full, ...increments]: readonly BackupManifest[],
  keepDays: number | undefined,
  now: Instant,
): string | null => {
  const age = full === undefined ? 0 : Math.abs(now - parseInstant(full.date))
  if (full === undefined || age < MIN_CHAIN_AGE_MS) return null
  if (sumBy(increments, ({ bytes }) => bytes) >= full.bytes) return `the increments have outgrown ${full.name}`
  if (keepDays === undefined) return null
  // An older kdr merged chains into full backups. Such a backup keeps erased values until one from the cluster replaces
  // it.
  if (full.merged !== undefined) return `${full.name} was merged from older backups`
  return age >= days(keepDays) ? `${full.name} is older than ${plural(keepDays, 'day')}` : null
}

/** Returns why the new full backup is worse than the last backup of the old chain, or null if it is not. */
const findSetback = (full: ArchiveManifest, last: ArchiveManifest): string | null => {
  // A log may also be cut while the full backup runs.
  const [shorter] = listShorterPartitions(last, full)
  if (shorter !== undefined) return `${shorter.topic} has just lost records`
  // A topic that was deleted while the full backup read it counts as lost.
  const undeleted = full.partitions.filter(({ gaps }) => !gaps.some((gap) => decodeGap(gap) === 'deleted'))
  const loss = describeNewIds(
    measureCluster(last.cluster_id, last.partitions),
    measureCluster(full.cluster_id, undeleted),
    false,
  )
  return loss ?? (last.status === 'complete' ? full.incomplete[0] : null) ?? null
}

export class ChainRenewer {
  isRunning = false
  readonly #setup: ProtectSetup
  readonly #status: ProtectStatus
  readonly #view: ProtectedStoreView
  #failure: { readonly error: unknown; readonly at: Instant; readonly backoff: number } | null = null

  constructor(setup: ProtectSetup, status: ProtectStatus, view: ProtectedStoreView) {
    this.#setup = setup
    this.#status = status
    this.#view = view
  }

  /**
   * Makes the full backup of a new chain if one is due. After a failed attempt, it waits before it tries again, and
   * throws that attempt's error meanwhile.
   */
  async renew({ clusterId, formerClusterId }: BackupRounds, signal: AbortSignal): Promise<void> {
    const [
      {
        ports: { clock },
        deletions,
      },
      view,
    ] = [this.#setup, this.#view]
    await view.refresh(signal)
    const last = await view.findLastWhole({ id: clusterId, formerId: clusterId, brokers: [] }, signal)
    const chain = last === null ? [] : listChain(last, view.links)

    const why = findRenewalReason(chain, deletions?.policy?.keepDays, clock.now())
    if (last === null || why === null || this.#hasSuccessor(last)) {
      this.#failure = null
      return
    }

    const failure = this.#failure
    if (failure !== null && !hasElapsed(clock, failure.at, failure.backoff)) throw failure.error

    this.#status.log('info', `beginning a new chain, while the old one continues: ${why}`)
    this.isRunning = true

    try {
      await this.#writeFullBackup(last, formerClusterId, signal)
    } catch (error) {
      const backoff = failure === null ? FIRST_RETRY_MS : Math.min(MAX_RETRY_MS, 2 * failure.backoff)
      this.#failure = { error, at: clock.now(), backoff }
      throw error
    } finally {
      this.isRunning = false
    }
  }

  /** Returns whether a newer full backup is under way, or waits for its first incremental one. */
  #hasSuccessor(last: BackupManifest): boolean {
    const isSuccessor = (one: BackupManifest): boolean =>
      one.cluster_id === last.cluster_id &&
      // A chain that began later has a higher generation.
      getGeneration(one) > getGeneration(last) &&
      !hasElapsed(this.#setup.ports.clock, parseInstant(one.date), MIN_CHAIN_AGE_MS)
    return this.#status.runningFull !== null || this.#view.listing.backups.some(isSuccessor)
  }

  /** Throws if a log does not continue `last`. The old chain must see a loss first, because a full backup hides it. */
  async #refuseAfterLoss(last: BackupManifest, manifest: ArchiveManifest, signal: AbortSignal): Promise<void> {
    const { ports } = this.#setup
    const { topics } = await ports.backup.topics(null, signal)
    const stored = { manifest, chain: listChain(last, this.#view.links), due: new Set<string>() }
    const earlier = { backup: last, topics: listBackedUpTopics(manifest, 'answered'), stored }
    const { truncation, unread } = await measureTruncation(ports, topics, earlier, signal)
    const [lost] = truncation.topics
    if (lost !== undefined)
      throw backupPostponedError(`kdr stays with the old chain: ${lost.name} has just lost records`)
    // After an incomplete backup, the log may be unreadable for good, and the chain would never be renewed.
    if (unread.length > 0 && last.status === 'complete')
      throw backupPostponedError(`kdr stays with the old chain: ${unread[0]}`)
  }

  /** Writes the full backup of the new chain. It is discarded if it is worse than `last`, the end of the old chain. */
  async #writeFullBackup(last: BackupManifest, formerClusterId: string | null, signal: AbortSignal): Promise<void> {
    const [{ options, ports }, status] = [this.#setup, this.#status]
    const began = ports.clock.now()
    const { manifest: before } = await openArchive(ports.store, last.name, null, signal)
    await this.#refuseAfterLoss(last, before, signal)
    const supervisor: BackupSupervisor = {
      approvePlan: async () => buildProtectBackupName('full', ports.clock.now()),
      approveManifest: (full) => {
        const setback = status.state === 'paused' ? 'the cluster has lost its data' : findSetback(full, before)
        if (setback !== null) throw backupPostponedError(`kdr stays with the old chain: ${setback}`)
      },
      getFormerClusterId: () => formerClusterId,
    }

    const onEvent = (event: BackupEvent) =>
      event.type === 'note' && status.log(event.isWarning ? 'warning' : 'detail', event.text)
    const backup = await createBackup(
      { ...options, type: 'full' },
      { ...ports, cache: this.#view.cache },
      onEvent,
      signal,
      supervisor,
    )
    status.counts.backups += 1
    status.report({ type: 'protect.backup', backup, took: ports.clock.now() - began })
  }
}

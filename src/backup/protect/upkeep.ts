// Keeps the store of kdr protect small: merges archives, and with the grant deletes replaced archives, old chains and
// old surveys. Archives are deleted under the lock of the store, by a plan that is made again under that lock.
import { sumBy } from '../../collections.ts'
import { hasCode, KdrError } from '../../errors.ts'
import { days, formatBytes, hours, type Instant, type Millis, minutes, plural } from '../../units.ts'
import type { BackupEvent } from '../create/options.ts'
import { mergeArchives } from '../merge/merge-archives.ts'
import { planMerges } from '../merge/plan-merges.ts'
import { listMergeCandidates, listReplacedArchives } from '../merge/replaced-archives.ts'
import { type BackupRemoval, readStoreInventory } from '../prune/inventory.ts'
import { planPrune } from '../prune/plan.ts'
import { listBackupRemovals, removeBackups } from '../prune/remove.ts'
import { listLeasedArchives } from '../read/read-leases.ts'
import { listThinnedSurveyFiles } from '../saved-surveys.ts'
import { listStoredNames, removeIfPermitted } from '../small-objects.ts'
import { withStoreLock } from '../write/store-lock.ts'
import type { ProtectDeletions, ProtectSetup, ProtectStatus } from './status.ts'
import type { ProtectedStoreView } from './store-view.ts'

/** After a kill during a deletion, a kdr on another machine waits this long for the lock. */
const DELETION_LEASE_MS = minutes(1)
const PRUNE_INTERVAL_MS = hours(1)
const SURVEY_PRUNE_INTERVAL_MS = minutes(15)
/** A full backup by another kdr holds the lock for a while. After this time, kdr protect reports that. */
const LOCK_WARNING_MS = hours(1)
/** Object Lock keeps an archive for days. */
const RETRY_KEPT_MS = hours(6)

/** The batch is in the journal as a whole. */
const BATCH_JOURNAL = { recordIntent: () => {}, recordRemoved: () => {}, recordKept: () => {} }

export class StoreUpkeep {
  readonly #setup: ProtectSetup
  readonly #status: ProtectStatus
  readonly #view: ProtectedStoreView
  readonly #due = { chains: 0, surveys: 0 }
  #lockedSince: Instant | null = null
  /** Archives that the store has refused to delete, and when. */
  readonly #kept = new Map<string, Instant>()

  constructor(setup: ProtectSetup, status: ProtectStatus, view: ProtectedStoreView) {
    this.#setup = setup
    this.#status = status
    this.#view = view
  }

  /** Runs the merges that are due. One that fails does not keep the others from running; its error is thrown last. */
  async merge(clusterId: string | null, signal: AbortSignal): Promise<void> {
    if (clusterId === null) return
    const {
      ports: { store, clock },
      options,
      keyring,
      deletions,
    } = this.#setup
    const [status, { cache }] = [this.#status, this.#view]
    const report = (event: BackupEvent) => event.type === 'note' && status.log('info', event.text)
    const onStalled = (why: string) => status.setProblem('merge', why)
    const keepDays = deletions?.policy?.keepDays
    const dropExpiredBefore = keepDays === undefined ? null : clock.now() - days(keepDays)
    const errors: unknown[] = []
    for (const plan of planMerges(await listMergeCandidates(store, { clusterId, cache }, signal), clock.now())) {
      const merged = await mergeArchives(
        plan,
        { ...options, keyring, dropExpiredBefore },
        { store, clock, cache, report, onStalled },
        signal,
      ).catch((error: unknown) => void errors.push(error))
      signal.throwIfAborted()
      if (hasCode(errors.at(-1), 'store-locked')) break
      if (merged === null || merged === undefined) continue
      status.counts.merges += 1
      const text = `merged ${plural(plan.members.length, 'archive')} into ${merged.name}, ${formatBytes(merged.bytes)}`
      status.log(plan.type === 'full' ? 'info' : 'detail', text)
    }
    if (errors.length > 0) throw errors[0]
  }

  /** Does nothing without the grant. */
  async remove(signal: AbortSignal): Promise<void> {
    const {
      deletions,
      ports: { clock },
    } = this.#setup
    if (deletions === null) return
    await this.#whenDue('surveys', SURVEY_PRUNE_INTERVAL_MS, () => this.#removeSurveys(deletions, signal))
    try {
      await this.#removeArchives(deletions, 'merged', () => this.#listReplaced(deletions, signal), signal)
      await this.#whenDue('chains', PRUNE_INTERVAL_MS, () =>
        this.#removeArchives(deletions, 'old', () => this.#listExpired(deletions, signal), signal),
      )
      this.#lockedSince = null
    } catch (error) {
      if (!hasCode(error, 'store-locked')) throw error
      this.#lockedSince ??= clock.now()
      if (clock.now() - this.#lockedSince > LOCK_WARNING_MS) throw error
    }
  }

  async #whenDue(what: 'chains' | 'surveys', interval: Millis, work: () => Promise<void>): Promise<void> {
    const now = this.#setup.ports.clock.now()
    if (now < this.#due[what]) return
    await work()
    this.#due[what] = now + interval
  }

  #listReplaced({ listInUse }: ProtectDeletions, signal: AbortSignal): Promise<readonly BackupRemoval[]> {
    const { store, clock } = this.#setup.ports
    return listReplacedArchives(store, { now: clock.now(), inUse: listInUse(), cache: this.#view.cache }, signal)
  }

  /** What kdr backup prune would delete. Its plan reads every manifest, and never deletes the only chain. */
  async #listExpired({ policy, listInUse }: ProtectDeletions, signal: AbortSignal): Promise<readonly BackupRemoval[]> {
    const { store, clock } = this.#setup.ports
    await this.#view.refresh(signal)
    if (policy === null || !this.#view.mayHaveExpired) return []
    const inventory = await readStoreInventory(store, signal)
    const leased = await listLeasedArchives(store, clock.now(), signal)
    return listBackupRemovals(planPrune(inventory, { ...policy, inUse: listInUse(), leased }, clock.now()))
  }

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
    for (const [name, at] of this.#kept) if (clock.now() - at > RETRY_KEPT_MS) this.#kept.delete(name)
    // An archive that stays keeps its parent. Children come first in the list.
    const listRemovable = async (): Promise<readonly BackupRemoval[]> => {
      const staying = new Set<string | null>(this.#kept.keys())
      return (await list()).filter(({ name, parent }) => !(staying.has(name) && staying.add(parent)))
    }
    if ((await listRemovable()).length === 0) return
    await withStoreLock(store, { holder: options.holder, lease: DELETION_LEASE_MS }, signal, async () => {
      const removals = await listRemovable()
      if (removals.length === 0) return
      let refusal = null as string | null
      await deletions.journal(
        plural(removals.length, `${kind} archive`),
        removals.flatMap(({ objects }) => objects),
        async () => {
          const { removed, locked } = await removeBackups(store, removals, BATCH_JOURNAL, signal)
          for (const { name } of locked) this.#kept.set(name, clock.now())
          refusal = locked[0]?.why ?? null
          this.#status.counts.deletedObjects += sumBy(removed, ({ objects }) => objects.length)
          const text =
            `deleted ${plural(removed.length, `${kind} archive`)}, ` +
            `${formatBytes(sumBy(removed, ({ bytes }) => bytes))}`
          this.#status.log(kind === 'old' ? 'info' : 'detail', text)
          const gone = new Set(removed)
          return removals.flatMap((one) => (gone.has(one) ? [] : one.objects))
        },
      )
      if (refusal !== null) throw new KdrError(refusal, { code: 'object-locked', exit: 'refused' })
    })
  }

  async #removeSurveys(deletions: ProtectDeletions, signal: AbortSignal): Promise<void> {
    const {
      ports: { store, clock },
      cluster,
      schedule,
    } = this.#setup
    const files = await listThinnedSurveyFiles(store, { cluster, now: clock.now(), every: schedule.survey }, signal)
    if (files.length === 0) return
    await deletions.journal(plural(files.length, 'old survey'), files, async () => {
      await removeIfPermitted(store, files, signal)
      const left = new Set(await listStoredNames(store, 'surveys/', signal))
      const kept = files.filter((file) => left.has(file))
      this.#status.counts.deletedObjects += files.length - kept.length
      return kept
    })
  }
}

// Keeps the newest chain of backups verified: kdr protect reads each new archive once, and every archive again after a
// while.
//
// The result is recorded in the backup store, so that it outlasts a restart. It is dated with the oldest of the
// readings, so that it never claims a more recent check than each archive has had.

import { KdrError, onCode } from '../../errors.ts'
import { type Instant, parseInstant } from '../../units.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import { formatArchiveProblem } from '../format/errors.ts'
import type { BackupManifest } from '../format/manifest.ts'
import { unfoldBackups } from '../read/catalog.ts'
import { countArchives, findMergedInto, listChain } from '../read/links.ts'
import { listVerifications, recordVerification, toVerificationFileName } from '../read/verifications.ts'
import { verifyArchiveFiles } from '../read/verify-file.ts'
import { hasObject, removeIfPermitted } from '../store/small-objects.ts'
import { hasElapsed, MAX_PROTECT_CLOCK_SKEW_MS, type ProtectSetup, type ProtectStatus } from './status.ts'
import type { ProtectedStoreView } from './store-view.ts'

const RESULT_SCHEMA = 'kdr/backup-verification/1'

export class ChainVerifier {
  readonly #setup: ProtectSetup
  readonly #status: ProtectStatus
  readonly #view: ProtectedStoreView
  /** When each archive of the chain was last read, by the SHA-256 of its manifest. */
  #readAt = new Map<string, Instant>()
  /** The name of the file in the store with the last result that this process has recorded. */
  #recorded: string | null = null

  constructor(setup: ProtectSetup, status: ProtectStatus, view: ProtectedStoreView) {
    this.#setup = setup
    this.#status = status
    this.#view = view
  }

  /**
   * Reads the archives that are due, and records the result. On damage, it records that and throws `archive-corrupt`.
   * The next backup then begins a new chain.
   */
  async verify(clusterId: string | null, signal: AbortSignal): Promise<void> {
    const { ports, schedule } = this.#setup
    await this.#view.refresh(signal)
    const last = await this.#view.findLastWhole({ id: clusterId, formerId: clusterId, brokers: [] }, signal)
    if (last === null) return

    const chain = listChain(last, this.#view.links)
    await this.#recallReadings(chain, signal)
    for (const archive of chain) {
      const now = ports.clock.now()
      const readAt = this.#readAt.get(archive.manifest.sha256) ?? Number.NEGATIVE_INFINITY
      if (!hasElapsed(ports.clock, readAt, schedule.verify)) continue
      // A repeated reading must come from the store, because the cache would hide new damage.
      if (Number.isFinite(readAt)) this.#view.store.forgetContents()
      const members = await unfoldBackups(ports.store, [archive], signal)
      if (members.length < countArchives([archive])) return
      for (const member of members) if (!(await this.#readArchive(member, signal))) return
      this.#readAt.set(archive.manifest.sha256, now)
    }

    await this.#record(chain, signal)
  }

  /**
   * Works out when each archive of the chain was last verified. A merged archive was verified when it was written. A
   * stored result that found no damage counts for its backup and for all earlier ones of the chain.
   */
  async #recallReadings(chain: readonly BackupManifest[], signal: AbortSignal): Promise<void> {
    const { store, clock } = this.#setup.ports
    const listed = new Set(this.#view.listing.backups.map(({ name }) => name))
    const folds = chain.filter(({ folded }) => folded !== undefined)
    // The result of a hidden backup counts from the parent of its fold back.
    const records = (await listVerifications(store, signal)).map(({ backup, ...result }) => ({
      ...result,
      backup: listed.has(backup) ? backup : findMergedInto(backup, folds)?.chain.parent?.name,
    }))
    const readAt = new Map<string, Instant>()
    let lastResultAt = Number.NEGATIVE_INFINITY
    for (const { name, manifest, merged } of chain.toReversed()) {
      for (const { backup, at, outcome } of records)
        if (backup === name && outcome !== 'corrupt') lastResultAt = Math.max(lastResultAt, at)
      const mergedAt = merged === undefined ? lastResultAt : parseInstant(merged.at)
      // A time in the future comes from a wrong clock, and does not count. With no time left, the result is -Infinity.
      const times = [lastResultAt, mergedAt, this.#readAt.get(manifest.sha256) ?? lastResultAt]
      readAt.set(manifest.sha256, Math.max(...times.filter((at) => at <= clock.now() + MAX_PROTECT_CLOCK_SKEW_MS)))
    }

    this.#readAt = readAt
  }

  /** Verifies one archive. Returns false if it was deleted meanwhile, and throws if it is damaged. */
  async #readArchive({ name }: BackupManifest, signal: AbortSignal): Promise<boolean> {
    const {
      ports: { store, clock },
      keyring,
    } = this.#setup
    const problems = await verifyArchiveFiles(store, name, keyring, () => {}, signal).catch(
      onCode(null, 'no-such-backup', 'no-such-object'),
    )
    const [problem] = problems ?? []
    if (problems === null || problem === undefined) return problems !== null

    // An archive that is being deleted looks damaged too. Its manifest file goes first, so check that this still
    // exists.
    this.#view.store.forgetListing()
    if (!(await hasObject(store, toManifestFileName(name), signal))) return false

    this.#status.verifiedAt = null
    const result = { schema: RESULT_SCHEMA, name, level: 'file', outcome: 'corrupt', links: [name], problems } as const
    await recordVerification(store, { backup: name, at: clock.now(), outcome: 'corrupt' }, result, signal)
    throw new KdrError(`${name} is corrupted: ${formatArchiveProblem(problem)}`, {
      code: 'archive-corrupt',
      exit: 'corrupt',
    })
  }

  /** Stores the result for the chain, and removes the one before. */
  async #record(chain: readonly BackupManifest[], signal: AbortSignal): Promise<void> {
    const { store } = this.#setup.ports
    const { name } = chain.at(-1) as BackupManifest
    const at = [...this.#readAt.values()].reduce((oldest, one) => Math.min(oldest, one))
    const outcome = this.#view.findIncompleteLink(name) === null ? 'intact' : 'incomplete'
    this.#status.verifiedAt = outcome === 'intact' ? at : null
    const [previousFile, file] = [this.#recorded, toVerificationFileName({ backup: name, at, outcome })]
    if (previousFile === file) return

    // The result leaves out the list of verified archives (`links`). Listing them would clear any damage that another
    // kdr has just recorded for one of them.
    await recordVerification(
      store,
      { backup: name, at, outcome },
      { schema: RESULT_SCHEMA, name, level: 'file', outcome, problems: [] } as object,
      signal,
    )
    this.#recorded = file
    if (previousFile !== null) await removeIfPermitted(store, [previousFile], signal)
  }
}

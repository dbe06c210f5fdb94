// The runs of a team in a backup store, as one machine sees them. This file fetches the journals of colleagues into a
// local cache, and uploads the journals that this machine has not sent yet (the owed ones). A turn is the part of a run
// that one process performed.
//
// Every function here may wait for the store, so only a separate worker process calls them: see
// src/cli/wiring/team-worker.ts.
import { compact } from '../../collections.ts'
import { errorMessage, hasCode, KdrError, onCode, unlessAborted } from '../../errors.ts'
import { mapConcurrently } from '../../ports/async.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import type { RunStore, StateFiles, TeamLock } from '../../ports/run-store.ts'
import type { ProcessLiveness } from '../../ports/workers.ts'
import {
  type ArchiveEncrypter,
  type ArchiveKeyring,
  createArchiveEncrypter,
  createArchiveKeyring,
} from '../format/encryption.ts'
import { findBackup } from '../read/catalog.ts'
import { loadManifestPair } from '../read/read-archive.ts'
import {
  compareJournalWithCopy,
  cutAfterTurn,
  decodeJournalCopy,
  encodeJournalCopy,
  findTurnEnd,
  isRefusedTurn,
  JOURNAL_COPIES_FOLDER,
  type JournalCopyHeader,
  parseCopyHeader,
  type RunTurn,
  readLocalLines,
  toTurnFileName,
} from './journal-copy.ts'
import { isSameProcess, listLockClaims, parseTeamLock, TEAM_LOCKS_FOLDER, toTeamLock } from './team-lock.ts'
import {
  findLatestVersion,
  listLatestVersions,
  type ObjectVersion,
  readVersion,
  type VersionContent,
  writeNextVersion,
} from './versions.ts'

/** What this machine last saw of a run in the store. */
export interface CachedJournal {
  /**
   * The name of the object in the store, and when it was written, as one text. A change shows that the cache is
   * outdated.
   */
  readonly source: string
  /** The header of the copy, or null if it cannot be read. */
  readonly header: JournalCopyHeader | null
  /** The lines of the copy. This is null if the local journal has them, or if `error` says why they cannot be read. */
  readonly lines: readonly string[] | null
  readonly error: { readonly message: string; readonly isEncrypted: boolean } | null
}

export interface JournalKeys {
  readonly recipients: readonly string[]
  readonly identities: readonly string[]
  readonly passphrase: string | null
  /** Why a configured key could not be read, or null if all could. */
  readonly missing: string | null
}

export interface TeamStoreParts {
  readonly store: BackupStore
  readonly keys: JournalKeys
  readonly runs: RunStore
  readonly cache: StateFiles<CachedJournal>
  readonly owed: StateFiles<RunTurn>
  readonly clock: Clock
  readonly processes: ProcessLiveness
}

export interface StoredJournalCopy {
  readonly found: ObjectVersion
  readonly header: JournalCopyHeader
}

const TEAM_STORE_CONCURRENCY = 8

const describeSource = ({ object }: ObjectVersion): string => `${object.name} ${object.modified}`

export class TeamStore {
  readonly parts: TeamStoreParts
  /** The last copy of each journal that this process has seen or written. */
  readonly #copies = new Map<string, StoredJournalCopy>()
  #keyring: Promise<ArchiveKeyring> | undefined
  #encrypter: ArchiveEncrypter | null | undefined

  constructor(parts: TeamStoreParts) {
    this.parts = parts
  }

  /** Lists the locks that are taken at present. */
  async listLocks(signal: AbortSignal): Promise<readonly TeamLock[]> {
    const { store } = this.parts
    const found = await listLatestVersions(store, TEAM_LOCKS_FOLDER, signal)
    const locks = await mapConcurrently(found, TEAM_STORE_CONCURRENCY, async (listed) => {
      const lock = await readVersion(store, listed, signal)
      // Skip an unreadable lock, so that it does not hide the others. A run on its cluster will report it.
      return lock && this.judgeLock(lock, signal).catch(onCode(null, 'lock-unreadable'))
    })
    return compact(locks)
  }

  /** Returns a lock with the state of its holder, or null if it is free or its run has ended on this machine. */
  async judgeLock(found: VersionContent, signal: AbortSignal): Promise<TeamLock | null> {
    const { store, clock, processes } = this.parts
    const record = parseTeamLock(store, found)
    // If a run on this machine has ended without reaching the store, its lock is only waiting to be released.
    const ownTurn = this.#listOwedTurns().find((turn) => isSameProcess(turn.process, record.process))
    if (ownTurn !== undefined && findTurnEnd(this.readTurn(ownTurn)) !== null) return null

    // The lock of a cluster id counts only while the same process has the main lock that `aliasOf` names.
    if (record.aliasOf !== undefined && record.state !== 'released') {
      const main = await readVersion(store, await findLatestVersion(store, record.aliasOf, signal), signal)
      const holder = main && parseTeamLock(store, main)
      if (holder === null || holder.state === 'released' || !isSameProcess(holder.process, record.process)) return null
    }
    return toTeamLock(found.name, record, (store.now?.() ?? clock.now()) - found.object.modified, processes)
  }

  /** Brings the cache up to date, newest runs first. */
  async fetchJournals(signal: AbortSignal): Promise<void> {
    const { store, cache } = this.parts
    const found = (await listLatestVersions(store, JOURNAL_COPIES_FOLDER, signal)).toReversed()
    const fetched = await mapConcurrently(found, TEAM_STORE_CONCURRENCY, async (each) => {
      const run = each.name.slice(JOURNAL_COPIES_FOLDER.length)
      if (!this.#isCached(run, each)) cache.write(run, await this.#fetchJournal(run, each, signal))
      return run
    })
    for (const run of cache.list()) if (!fetched.includes(run)) cache.remove(run)
  }

  /**
   * Returns whether the cache is up to date for a run. A copy that could not be read is fetched again, unless it is
   * encrypted and this machine still has no key.
   */
  #isCached(run: string, found: ObjectVersion): boolean {
    const { cache, runs, keys } = this.parts
    const cached = cache.read(run)
    if (cached?.source !== describeSource(found)) return false
    if (cached.error !== null)
      return cached.error.isEncrypted && keys.identities.length === 0 && keys.passphrase === null
    return cached.lines !== null || compareJournalWithCopy(readLocalLines(runs, run), cached.header) !== 'behind'
  }

  /**
   * Fetches one journal. A copy that cannot be read is returned with its error, so that it does not hide the others.
   */
  async #fetchJournal(run: string, listed: ObjectVersion, signal: AbortSignal): Promise<CachedJournal> {
    const { store, runs } = this.parts
    let cached: CachedJournal = { source: describeSource(listed), header: null, lines: null, error: null }
    try {
      const found = await readVersion(store, listed, signal)
      if (found === null) throw new KdrError('it was deleted', { code: 'no-such-object' })
      cached = { ...cached, source: describeSource(found), header: parseCopyHeader(found.content) }
      if (compareJournalWithCopy(readLocalLines(runs, run), cached.header) !== 'behind') return cached
      return { ...cached, lines: await decodeJournalCopy(found.content, () => this.#openKeyring()) }
    } catch (error) {
      if (signal.aborted || hasCode(error, 'store-unreachable')) throw error
      const isEncrypted = hasCode(error, 'wrong-key', 'bad-key')
      return { ...cached, error: { message: errorMessage(error), isEncrypted } }
    }
  }

  /**
   * Returns the keys that decrypt journals. The keyring is created only once, because it caches what a passphrase has
   * unlocked, and unlocking takes a second for each turn.
   */
  #openKeyring(): Promise<ArchiveKeyring> {
    const { identities, passphrase } = this.parts.keys
    this.#keyring ??= createArchiveKeyring({ identities, passphrases: compact([passphrase]) })
    return this.#keyring
  }

  #listOwedTurns(): readonly RunTurn[] {
    const { owed } = this.parts
    return compact(owed.list().map((name) => owed.read(name)))
  }

  /** Returns the lines of the local journal, up to the end of this turn. */
  readTurn({ run, begins }: RunTurn): readonly string[] {
    return cutAfterTurn(readLocalLines(this.parts.runs, run), begins)
  }

  /**
   * Sends the journals of runs that ended while the store was unreachable, releases their locks, and returns the ids of
   * these runs. If one fails, the others are still handled, and the error is thrown at the end.
   */
  async catchUp(signal: AbortSignal): Promise<readonly string[]> {
    const ended = this.#listOwedTurns().filter(
      (turn) => this.parts.processes.isGone(turn.process) || findTurnEnd(this.readTurn(turn)) !== null,
    )
    const errors: unknown[] = []
    for (const turn of ended)
      await this.closeTurn(turn, true, signal).catch(unlessAborted(signal, (error) => errors.push(error)))
    if (errors.length > 0) throw errors[0]
    return [...new Set(ended.map(({ run }) => run))]
  }

  /**
   * Sends the journal of a turn that has ended, and then releases its locks. In that order, a colleague who sees the
   * free lock can also read how the run ended. The locks are released even if the journal cannot be sent. The second
   * wait for `sending` then throws its error, and the turn stays owed.
   */
  async closeTurn(turn: RunTurn, sendsJournal: boolean, signal: AbortSignal): Promise<void> {
    const { store, owed } = this.parts
    const sending = sendsJournal ? this.sendJournal(turn, true, signal) : null
    await sending?.catch(unlessAborted(signal, () => {}))
    const state = findTurnEnd(this.readTurn(turn)) === null ? 'crashed' : 'released'
    for (const { name } of listLockClaims(turn).toReversed())
      for (let isDone = false; !isDone;) {
        const found = await readVersion(store, await findLatestVersion(store, name, signal), signal)
        const record = found && parseTeamLock(store, found)
        if (record?.state !== 'held' || record.run !== turn.run || !isSameProcess(record.process, turn.process)) break
        isDone = (await writeNextVersion(store, name, found, JSON.stringify({ ...record, state }), signal)) !== null
      }

    await sending
    owed.remove(toTurnFileName(turn))
  }

  /** Returns the header of a run's journal in the store, or null if the store does not have the run. */
  async readCopy(run: string, signal: AbortSignal): Promise<StoredJournalCopy | null> {
    const { store } = this.parts
    const listed = await findLatestVersion(store, `${JOURNAL_COPIES_FOLDER}${run}`, signal)
    const known = this.#copies.get(run)
    if (listed !== null && known !== undefined && describeSource(listed) === describeSource(known.found)) return known
    const found = await readVersion(store, listed, signal)
    return found && { found, header: parseCopyHeader(found.content) }
  }

  /**
   * Sends the journal if the store lacks lines of it. Returns the store's header if another kdr has continued the run.
   */
  async sendJournal(turn: RunTurn, complete: boolean, signal: AbortSignal): Promise<JournalCopyHeader | null> {
    const { run, process } = turn
    for (;;) {
      const copy = await this.readCopy(run, signal)
      const lines = this.readTurn(turn)
      const order = compareJournalWithCopy(lines, copy?.header ?? null)
      if (order === 'behind') return copy?.header ?? null
      const isOwnTurn = copy?.header.turn.sha256 === turn.begins.sha256
      if (!isOwnTurn && isRefusedTurn(lines)) return null
      if (order === 'same' && (!complete || copy?.header.complete === true)) return null
      const about = { by: `${process.user}@${process.host}`, complete }
      const { header, content } = await encodeJournalCopy(lines, about, await this.#chooseEncrypter(copy, signal))
      const name = `${JOURNAL_COPIES_FOLDER}${run}`
      const found = await writeNextVersion(this.parts.store, name, copy?.found ?? null, content, signal)
      if (found === null) continue
      this.#copies.set(run, { found, header })
      return null
    }
  }

  /**
   * Chooses the encryption of a journal. If this machine has no configured keys, it uses the public keys of the run's
   * last copy, or of the newest backup. Throws `no-key` instead of writing plain text beside encrypted backups.
   */
  async #chooseEncrypter(copy: StoredJournalCopy | null, signal: AbortSignal): Promise<ArchiveEncrypter | null> {
    const { keys } = this.parts
    const copyRecipients = copy?.header.recipients ?? []
    // Reuse the earlier choice. A choice of no encryption (null) holds only while the run's copy is not encrypted.
    if (this.#encrypter || (this.#encrypter === null && copyRecipients.length === 0)) return this.#encrypter
    if (keys.recipients.length > 0 || keys.passphrase !== null) {
      this.#encrypter = await createArchiveEncrypter(keys)
      return this.#encrypter
    }

    const used = copyRecipients.length > 0 ? copyRecipients : await this.#readBackupRecipients(signal)
    const recipients = used.filter((each) => each !== 'passphrase')
    if (recipients.length === 0 && (used.length > 0 || keys.missing !== null))
      throw new KdrError(`its journal must be encrypted, but ${keys.missing ?? 'kdr has no passphrase'}`, {
        code: 'no-key',
        exit: 'wrongKey',
        hint: 'set backup.encryption in the configuration',
      })

    this.#encrypter = recipients.length === 0 ? null : await createArchiveEncrypter({ recipients, passphrase: null })
    return this.#encrypter
  }

  async #readBackupRecipients(signal: AbortSignal): Promise<readonly string[]> {
    const { store } = this.parts
    const newest = await findBackup(store, 'latest', signal).catch(onCode(null, 'no-such-backup'))
    if (newest?.encrypted !== true) return []
    return (await loadManifestPair(store, newest.name, signal)).manifest.encryption?.recipients ?? []
  }
}

// Represents one run in the backup store while its process works. It claims and renews the run's locks, sends its
// journal, and notices when another kdr has taken over. This runs in the worker process: see sharing.ts.
//
// A turn is the part of a run that one process performs; a resume begins a new turn.
import { createSerialQueue, raceAbort } from '../../ports/async.ts'
import type { TeamLock } from '../../ports/run-store.ts'
import { compareJournalWithCopy, type JournalCopyHeader, type RunTurn } from './journal-copy.ts'
import {
  isSameProcess,
  listLockClaims,
  mayTakeTeamLock,
  parseTeamLock,
  TEAM_LOCK_RENEWAL_MS,
  type TeamLockClaim,
  type TeamLockRecord,
} from './team-lock.ts'
import type { TeamStore } from './team-store.ts'
import { findLatestVersion, readVersion, type VersionContent, writeNextVersion } from './versions.ts'

/** A reason why the run may not continue. */
export type RunConflict =
  | { readonly kind: 'locked'; readonly lock: TeamLock }
  /**
   * Another run has the lock, but has not renewed it lately. That keeps this run from starting, but does not stop it
   * once it has begun its changes.
   */
  | { readonly kind: 'stale-lock'; readonly lock: TeamLock }
  | { readonly kind: 'taken-over'; readonly run: string; readonly by: string }
  /** Another machine has continued this run: the store has lines of its journal that this machine lacks. */
  | { readonly kind: 'continued'; readonly by: string }

const toContinued = (header: JournalCopyHeader | null): RunConflict | null =>
  header && { kind: 'continued', by: header.by }

export class SharedRun {
  readonly #team: TeamStore
  #turn: RunTurn
  readonly #since: number
  /** The locks that this run has had, with their version and the time of that write. */
  readonly #claimed = new Map<string, { readonly version: number; readonly at: number }>()
  /**
   * The version of each lock of another run when this run first saw it. A higher version shows that the holder is
   * alive, without relying on any clock.
   */
  readonly #firstSeen = new Map<string, number>()
  readonly #lockQueue = createSerialQueue()
  readonly #journalQueue = createSerialQueue()
  /** Whether the last check of the locks allows this run to send its journal. */
  #maySend = false
  /** Whether another process is working on this same run. Its journal then counts, and this one is not sent. */
  #hasRival = false
  #sentLines = 0
  #isEnding = false

  constructor(team: TeamStore, turn: RunTurn) {
    this.#team = team
    this.#turn = turn
    this.#since = team.parts.clock.now()
  }

  /**
   * Replaces the record of the turn, after the run has seen a further cluster id. The next `hold` claims the lock for
   * that id.
   */
  update(turn: RunTurn): void {
    this.#turn = turn
  }

  /**
   * Claims, checks or renews the locks, and returns any conflict. `isChanging` says that the run has begun its changes.
   */
  hold(isChanging: boolean, signal: AbortSignal): Promise<RunConflict | null> {
    return this.#lockQueue(async () => {
      if (this.#isEnding) return null
      const conflict = await raceAbort(this.#holdLocks(isChanging, signal), signal)
      this.#maySend = conflict === null || (conflict.kind === 'stale-lock' && isChanging)
      this.#hasRival ||= conflict?.kind === 'locked' && conflict.lock.holder.run === this.#turn.run
      return conflict
    })
  }

  async #holdLocks(isChanging: boolean, signal: AbortSignal): Promise<RunConflict | null> {
    // Before a resumed run claims its first lock, check that no other machine has continued it.
    if (this.#claimed.size === 0 && this.#turn.begins.seq > 0) {
      const header = (await this.#team.readCopy(this.#turn.run, signal))?.header ?? null
      if (header !== null && compareJournalWithCopy(this.#team.readTurn(this.#turn), header) === 'behind')
        return toContinued(header)
    }

    // A stale lock does not stop a run that has begun its changes, so such a run still claims its other locks.
    let stale: RunConflict | null = null
    for (const claim of listLockClaims(this.#turn)) {
      const conflict = await this.#holdLock(claim, isChanging, signal)
      if (conflict?.kind === 'stale-lock' && isChanging) stale = conflict
      else if (conflict !== null) return conflict
    }
    return stale
  }

  /** Claims or renews one lock. It tries again if another kdr writes the lock at the same moment. */
  async #holdLock(
    { name, cluster, platform, aliasOf }: TeamLockClaim,
    isChanging: boolean,
    signal: AbortSignal,
  ): Promise<RunConflict | null> {
    const { store, clock } = this.#team.parts
    const { run, process } = this.#turn
    const record: TeamLockRecord = { run, cluster, process, since: this.#since, state: 'held', aliasOf }
    for (;;) {
      const listed = await findLatestVersion(store, name, signal)
      const claim = this.#claimed.get(name)
      const isFresh = claim !== undefined && clock.monotonic() - claim.at < TEAM_LOCK_RENEWAL_MS
      if (isFresh && listed?.version === claim.version) return null
      const found = await readVersion(store, listed, signal)
      const conflict = found && (await this.#judgeHolder(found, platform, isChanging, signal))
      if (conflict !== null) return conflict
      const written = await writeNextVersion(store, name, found, JSON.stringify(record), signal)
      if (written === null) continue
      this.#claimed.set(name, { version: written.version, at: clock.monotonic() })
      return null
    }
  }

  /** Returns the conflict with the present holder of a lock, or null if this run may write the lock. */
  async #judgeHolder(
    storedLock: VersionContent,
    platform: string,
    isChanging: boolean,
    signal: AbortSignal,
  ): Promise<RunConflict | null> {
    const { name, version } = storedLock
    const { run, process } = parseTeamLock(this.#team.parts.store, storedLock)
    if (run === this.#turn.run && isSameProcess(process, this.#turn.process)) return null
    // This run has had the lock, and another process has written it since.
    if (this.#claimed.has(name)) return { kind: 'taken-over', run, by: `${process.user}@${process.host}` }

    const judged = await this.#team.judgeLock(storedLock, signal)
    if (judged === null) return null

    const firstSeenVersion = this.#firstSeen.get(name) ?? version
    this.#firstSeen.set(name, firstSeenVersion)
    const lock = judged.alive === 'unknown' && version > firstSeenVersion ? { ...judged, alive: true } : judged
    if (mayTakeTeamLock(lock, { ...this.#turn, platform }) || (isChanging && lock.alive === false)) return null
    return { kind: lock.alive === true || run === this.#turn.run ? 'locked' : 'stale-lock', lock }
  }

  /** Sends the journal if it has new lines. */
  send(signal: AbortSignal): Promise<RunConflict | null> {
    return this.#journalQueue(async () => {
      const { length } = this.#team.readTurn(this.#turn)
      if (!this.#maySend || this.#isEnding || length === this.#sentLines) return null
      const continuedCopy = await raceAbort(this.#team.sendJournal(this.#turn, false, signal), signal)
      this.#sentLines = length
      return toContinued(continuedCopy)
    })
  }

  /**
   * Sends the last lines and frees the locks, once the run has ended or its process is gone. It may be called again.
   */
  end(signal: AbortSignal): Promise<void> {
    this.#isEnding = true
    return this.#lockQueue(() =>
      this.#journalQueue(() => raceAbort(this.#team.closeTurn(this.#turn, !this.#hasRival, signal), signal)),
    )
  }
}

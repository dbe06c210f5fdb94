// Stores the journal and the evidence of runs, and the locks on targets.
import type { TargetIdentity } from '../model/node.ts'
import type { Instant } from '../units.ts'

/** Append-only, one line for each entry. A line is on disk when `append` returns. */
export interface JournalFile {
  append(line: string): void
  close(): void
}

export interface RunFolder {
  readonly id: string
  /** The path that operators see. It is never parsed. */
  readonly path: string
  /** The lines so far, without line ends. An incomplete last line is omitted, and `torn` is set. */
  read(): { readonly lines: readonly string[]; readonly torn: boolean }
  /** Removes an incomplete last line before anything is appended. */
  open(): JournalFile
  /** Saves evidence in the run's folder, mode 0600. Returns its relative path. */
  evidence(name: string, content: string): string
  /** Saves bytes unchanged, mode 0600. The file exists only if it is complete. Returns its relative path. */
  keep(name: string, source: AsyncIterable<Uint8Array>): Promise<string>
}

export interface RunStore {
  create(id: string): RunFolder
  /** Throws `run-not-found`. */
  find(id: string): RunFolder
  /** Newest first. */
  list(): readonly string[]
}

export interface LockHolder {
  readonly run: string
  readonly user: string
  readonly host: string
  readonly pid: number
  /** The start time of the process, because another process may get the same id later. */
  readonly processStart: string
  readonly since: Instant
  /** Increases with every holder. */
  readonly fence: number
}

export interface HeldLock {
  readonly holder: LockHolder
  /** Throws `lock-lost` if another run has taken the lock over, or if it could not be renewed in time. */
  check(): void
  release(): Promise<void>
}

export interface RunLock {
  /** What the lock covers, as text: a lock file covers one host. */
  readonly covers: string
  /**
   * Throws `locked` (exit 8) with the holder; `takeOver` is the run whose lock may be taken. A run always gets its own
   * lock back once its old process has ended.
   */
  acquire(target: TargetIdentity, run: string, takeOver: string | null): Promise<HeldLock>
  /** The current holder, and whether its process is still alive (unknown on another host). */
  inspect(target: TargetIdentity): Promise<{ readonly holder: LockHolder; readonly alive: boolean | 'unknown' } | null>
}

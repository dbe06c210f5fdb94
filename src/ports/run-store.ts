// Defines the interfaces that store runs and lock clusters, on this machine and for a team. A run is one execution of a
// recovery. Its folder has its journal, which records every event, and its evidence, such as saved logs.

import type { TargetIdentity } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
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
  /** How the run is shared. Omitted if kdr knows of no backup store that has it. */
  readonly shared?: SharedRunInfo
  /** The lines so far, without line ends. An incomplete last line is omitted, and `torn` is set. */
  read(): { readonly lines: readonly string[]; readonly torn: boolean }
  /** Removes an incomplete last line before anything is appended. */
  open(): JournalFile
  /** Saves a text as a file in the run's folder, with mode 0600. Returns its relative path. */
  evidence(name: string, content: string): string
  /** Like `evidence`, but streams bytes into the file. The file exists only once it is complete. */
  keep(name: string, source: AsyncIterable<Uint8Array>): Promise<string>
}

export interface RunStore {
  create(id: string): RunFolder
  /** Throws `run-not-found`. */
  find(id: string): RunFolder
  /** Newest first. */
  list(): readonly string[]
  /** Deletes a run with its evidence. Only the store of this machine's own runs can do that. */
  readonly remove?: (id: string) => void
  /** For each cluster, when a command last found it healthy after a failure. A store in memory may lack this. */
  readonly incidentEnds?: StateFiles<Instant>
}

export interface LockHolder {
  readonly run: string
  readonly user: string
  readonly host: string
  readonly pid: number
  /** The start time of the process, because another process may get the same id later. */
  readonly processStart: string
  readonly since: Instant
  /** The lock's fencing token, which increases with every holder. Lock files and journals store it under this name. */
  readonly fence: number
}

export interface AcquiredLock {
  readonly holder: LockHolder
  /** The clusters of a run that locks several. Omitted: the target of the run. */
  readonly targets?: readonly TargetIdentity[]
  /** Throws `lock-lost` if another run has taken the lock over. */
  check(): void
  /** Whether a renewal is overdue, so that `check` may not know of a takeover. Omitted if the lock needs no renewals. */
  readonly isExpired?: () => boolean
  /** Renews the lock now, so that `check` knows of any takeover. If that fails, the lock counts as expired. */
  readonly confirm?: () => Promise<void>
  release(): Promise<void>
}

export interface RunLock {
  /** Says for people whom the lock keeps out. For example, a lock file keeps out only the processes of one host. */
  readonly covers: string
  /**
   * Takes the lock of a cluster for this run. Throws `locked` (exit 8), naming the holder, if another run has it,
   * unless `takeOver` names that run. A run always gets its own lock back once its old process has ended.
   */
  acquire(target: TargetIdentity, run: string, takeOver: string | null): Promise<AcquiredLock>
  /** The current holder, and whether its process is still alive (unknown on another host). */
  inspect(target: TargetIdentity): Promise<{ readonly holder: LockHolder; readonly alive: boolean | 'unknown' } | null>
}

// A team shares its runs through the backup store: see src/backup/runs.

/** A lock in the backup store that a run holds. */
export interface TeamLock {
  /** The name of the lock, which is the same for one cluster on every machine. */
  readonly name: string
  readonly cluster: string
  readonly holder: LockHolder
  readonly alive: boolean | 'unknown'
}

export interface SharedRunInfo {
  /** The location of the store. */
  readonly store: string
  /** The lock that the run holds there; null: none, or the store has not answered. */
  readonly lock: TeamLock | null
  /** Describes the copy from the store, or is null if the journal is that of this machine. */
  readonly copy: {
    /** Who wrote its last part, as `user@host`. */
    readonly by: string
    /** Whether the copy is complete. If not, the run may have done more than it shows. */
    readonly complete: boolean
    /** This machine has lines of the run that the copy lacks. */
    readonly diverged: boolean
  } | null
}

/**
 * Shares a run through the backup store: it takes a second lock there, and copies the journal. None of these calls
 * waits long for a store that is slow or down.
 */
export interface RunSharing {
  /** The location of the store. */
  readonly store: string
  /**
   * Starts to take the lock and copy the journal. Call it while holding the cluster's own lock, after this process has
   * written its first journal line.
   */
  begin(folder: RunFolder, targets: readonly TargetIdentity[], note: (text: string) => void): void
  /** Also locks the Kafka cluster ids that this reading of the cluster shows, in addition to the targets. */
  lockClusterIds(survey: Survey): void
  /** Aborted with `lock-lost` once the store shows that another kdr works on the cluster, or on this run. */
  readonly lost: AbortSignal
  /**
   * Checks the lock in the store. Call it before the first step and before each change. If the lock is lost, it throws
   * the reason of `lost`.
   */
  confirm(before: 'start' | 'change'): Promise<void>
  end(): Promise<void>
}

/** Small JSON files in one folder of this machine. Each one is replaced as a whole. */
export interface StateFiles<Value> {
  list(): readonly string[]
  /** Returns the content, or null if there is no such file or it cannot be read. */
  read(name: string): Value | null
  write(name: string, value: Value): void
  remove(name: string): void
}

/** The runs of this machine and of colleagues, whose journals a step may read. */
export interface JournalSource {
  readonly runs: RunStore
  /** The current run, or null in a dry run. */
  readonly own: string | null
}

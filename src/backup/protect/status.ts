// The settings and the live status of kdr protect. This file also judges whether the cluster is protected. It is
// protected if its restorable moment is recent.

import { advise, type Message, spellCommands } from '../../model/advice.ts'
import { claimGoodNews, type GoodNews, toEvidence } from '../../model/evidence.ts'
import type { PairSettings } from '../../model/pair/pair.ts'
import type { RestorableMoment, SavedSurvey } from '../../model/saved-survey.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { days, formatDuration, type Instant, type Millis, minutes, seconds } from '../../units.ts'
import type { CreateBackupOptions, CreateBackupPorts, CreateBackupResult } from '../create/options.ts'
import type { ArchiveKeyring } from '../format/encryption.ts'
import type { InconsistentApplication } from '../format/manifest.ts'
import type { BackupInUse, PrunePolicy } from '../prune/retention-rules.ts'

export interface ProtectSchedule {
  /** The time from the beginning of one backup to that of the next. */
  readonly every: Millis
  /** The age of the restorable moment above which kdr protect is unhealthy. */
  readonly maxAge: Millis
  /** The time between two saved surveys. */
  readonly survey: Millis
  /** The time after which kdr verifies an archive again. */
  readonly verify: Millis
}

/** Fills in the defaults for the intervals that `given` lacks. */
export const completeProtectSchedule = (
  given: { [Key in keyof ProtectSchedule]?: Millis | undefined },
): ProtectSchedule => {
  const { every = seconds(10), survey = minutes(1), verify = days(7) } = given
  return { every, survey, verify, maxAge: given.maxAge ?? Math.max(seconds(30), 3 * every) }
}

/**
 * Returns whether `interval` has passed since `since`. It is also true if the clock was set back by that much, so that
 * nothing waits for a time that came from a wrong clock.
 */
export const hasElapsed = (clock: Pick<Clock, 'now'>, since: Instant, interval: Millis): boolean =>
  Math.abs(clock.now() - since) >= interval

/** What kdr protect needs to delete backups. It has this only if the operator has granted deletions. */
export interface ProtectDeletions {
  /**
   * The retention rules for old backups. If this is null, no full backup and its incremental ones are ever deleted for
   * their age.
   */
  readonly policy: PrunePolicy | null
  listInUse(): Promise<readonly BackupInUse[]>
  /**
   * Writes the intended deletion to a journal on disk, and only then runs `remove`. Afterwards it records the result of
   * `remove`, which lists the objects that could not be deleted.
   */
  journal(what: string, objects: readonly string[], remove: () => Promise<readonly string[]>): Promise<void>
}

export type ProtectEvent =
  | { readonly type: 'protect.backup'; readonly backup: CreateBackupResult; readonly took: Millis }
  | { readonly type: 'protect.note'; readonly level: 'warning' | 'info' | 'detail'; readonly text: Message }

/** The losses that are neither restored, counted by a run, nor accepted. */
interface OpenLosses {
  /** The description of a reset, or null. */
  readonly reset: string | null
  /** The records of the losses that are no reset. */
  readonly lostRecords: number
  /** Set if more may be lost than `lostRecords`. */
  readonly isMinimum?: boolean
  /** False if kdr could not read every log, and may have missed a loss. */
  readonly isComplete: boolean
}

export interface ProtectSetup {
  /** The cluster's name in kdr. */
  readonly cluster: string
  /** The names of the other clusters in the configuration. */
  readonly otherClusters?: readonly string[]
  readonly options: CreateBackupOptions
  readonly ports: CreateBackupPorts
  readonly schedule: ProtectSchedule
  readonly keyring: ArchiveKeyring | null
  /** This is null if the operator has not granted deletions. kdr then deletes nothing. */
  readonly deletions: ProtectDeletions | null
  takeSurvey(signal: AbortSignal): Promise<SavedSurvey>
  /**
   * Opens a folder in the backup store as a store of its own, creates it if needed, and closes it after `use`. While
   * kdr protect is paused after a loss, it backs up the already restored topics there. Without this function, as in a
   * drill, it makes no backups during the pause.
   */
  readonly withFolder?: <T>(name: string, use: (store: BackupStore) => Promise<T>) => Promise<T>
  /**
   * Notes lost data in the store, as `kdr backup create` does. It compares the cluster with the newest backups, and
   * with the backup `uncompared`. The result is null if kdr could not find out. A drill has no such function.
   */
  readonly noteLosses?: (signal: AbortSignal, uncompared?: string) => Promise<OpenLosses | null>
  /** The command with which the operator ends a pause of kdr protect. */
  readonly resumeCommand: Message
}

export const PROTECT_TASKS = ['store', 'backup', 'survey', 'verify', 'renew', 'merge', 'delete'] as const
export type ProtectTask = (typeof PROTECT_TASKS)[number] | 'backup of the opened topics' | `bookmarks of ${string}`

/** What kdr protect knows of a pair: a primary cluster and a standby cluster, with MirrorMaker between them. */
export interface PairProtection {
  readonly settings: PairSettings
  /** The time of the newest heartbeat that MirrorMaker has copied to the standby, or null if that is not known. */
  heartbeat: Instant | null
  /**
   * The last time that kdr saved bookmarks, or null if this process has saved none. `unanchored` counts the positions
   * for which it has not yet read the records that identify them.
   */
  saved: { readonly at: Instant; readonly positions: number; readonly unanchored: number } | null
}

/**
 * The states of kdr protect. In `standby`, which has nothing to do with a standby cluster, another kdr protect is
 * working on the same store. In `paused`, the cluster has lost its data.
 */
export const PROTECT_STATES = ['starting', 'standby', 'active', 'paused'] as const

/** The text of a lasting problem often changes in its details. kdr logs it at most so often. */
const PROBLEM_LOG_INTERVAL_MS = minutes(5)

interface TaskProblem {
  readonly text: Message
  readonly since: Instant
  readonly logged: Instant
}

/** The live state of one kdr protect, which all its tasks update and its health check reads. */
export class ProtectStatus {
  state: (typeof PROTECT_STATES)[number] = 'starting'
  /** The latest restorable moment, or null if there is none or kdr cannot see the store. */
  moment: RestorableMoment | null = null
  /**
   * The applications for which the last backup is not consistent, for example because it may have half a transaction.
   */
  inconsistent: readonly InconsistentApplication[] = []
  /** Every archive that a restore of the latest backup needs has been verified as intact since this time. */
  verifiedAt: Instant | null = null
  reset: OpenLosses['reset'] = null
  lostRecords = 0
  /** The full backup that kdr is writing. */
  runningFull: string | null = null
  readonly pairs: PairProtection[] = []
  readonly counts = { backups: 0, merges: 0, deletedObjects: 0 }
  readonly problems = new Map<ProtectTask, TaskProblem>()
  readonly report: (event: ProtectEvent) => void
  readonly #clock: Pick<Clock, 'now'>

  constructor(clock: Pick<Clock, 'now'>, report: (event: ProtectEvent) => void) {
    this.#clock = clock
    this.report = report
  }

  log(level: 'warning' | 'info' | 'detail', text: Message): void {
    this.report({ type: 'protect.note', level, text })
  }

  /** Logs a problem when it begins, and now and then while it lasts. */
  setProblem(task: ProtectTask, text: Message): void {
    const now = this.#clock.now()
    const before = this.problems.get(task)
    const isDue = before === undefined || hasElapsed(this.#clock, before.logged, PROBLEM_LOG_INTERVAL_MS)
    this.problems.set(task, { text, since: before?.since ?? now, logged: isDue ? now : before.logged })
    if (isDue || spellCommands(text) !== spellCommands(before.text))
      this.log(isDue ? 'warning' : 'detail', advise`${task}: ${text}`)
  }

  clearProblem(task: ProtectTask): void {
    const before = this.problems.get(task)
    this.problems.delete(task)
    if (before !== undefined)
      this.log('info', `${task}: works again after ${formatDuration(this.#clock.now() - before.since)}`)
  }
}

export interface ProtectHealth {
  readonly status: GoodNews<'healthy'> | 'unhealthy'
  /** The age of the restorable moment, or null if none is known. */
  readonly age: Millis | null
  readonly why: Message
}

/** How much the clocks of two machines may differ. A moment further in the future has no known age. */
export const MAX_PROTECT_CLOCK_SKEW_MS = seconds(5)

/** Returns a suffix for the health message that says what keeps the restorable moment old. It may be empty. */
const describeObstacle = ({ problems, runningFull, state, inconsistent }: ProtectStatus): Message => {
  // While a full backup runs, the problem of the task `backup` is that of the round before.
  const problem = problems.get('store') ?? (runningFull === null ? problems.get('backup') : undefined)
  if (problem !== undefined) return advise`; ${problem.text}`
  if (runningFull !== null) return `; kdr is writing ${runningFull}`
  if (inconsistent[0] !== undefined) return `; the last backup is not consistent for ${inconsistent[0].what}`
  return state === 'standby' ? '; another kdr protect has the store' : ''
}

/** Judges the cluster as protected if its restorable moment is at most `maxAge` old. */
export const judgeProtection = (status: ProtectStatus, now: Instant, maxAge: Millis): ProtectHealth => {
  const { moment } = status

  // `healthy` needs evidence, here one backup that is not dated in the future. `toEvidence` returns null for a count of
  // 0.
  const evidence = toEvidence(moment !== null && moment.at <= now + MAX_PROTECT_CLOCK_SKEW_MS ? 1 : 0, 'backup')
  if (moment === null || evidence === null)
    return { status: 'unhealthy', age: null, why: advise`no restorable moment is known${describeObstacle(status)}` }
  const age = Math.max(0, now - moment.at)
  const why = `the last restorable moment is ${formatDuration(age)} old`
  return age <= maxAge
    ? { status: claimGoodNews('healthy', evidence), age, why }
    : { status: 'unhealthy', age, why: advise`${why}${describeObstacle(status)}` }
}

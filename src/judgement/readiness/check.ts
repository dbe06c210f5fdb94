// The types and helpers of the checks of `kdr readiness`: the facts that a check may look at, and its answer. UNKNOWN
// needs a reason and never counts as PASS. A check that does not apply answers `null`.

import type { ChainCosts } from '../../backup/restore/costs.ts'
import type { RestoreForecast } from '../../backup/restore/forecast.ts'
import { compact, omitUndefined } from '../../collections.ts'
import type { Message } from '../../model/advice.ts'
import type { Evidence } from '../../model/evidence.ts'
import type { Known } from '../../model/known.ts'
import type { NodePrecautions } from '../../model/node.ts'
import type { Diagnosis, Survey } from '../../model/survey.ts'
import type { BackupVolume } from '../../model/volume-deletion.ts'
import type { ExpiryRule } from '../../ports/backup-store.ts'
import type { BrokerServerInfo, ConfigValues } from '../../ports/kafka.ts'
import type { DeploymentRefresh, PlatformCommands } from '../../ports/platform.ts'
import type { PairFacts } from '../../survey/mirror/pair-state.ts'
import { days, formatInstant, hours, type Instant, type Millis, minutes } from '../../units.ts'
import type { DeploymentComparison } from '../deployment-differences.ts'
import { type CheckOutcome, type CheckSeverity, passCheck } from '../findings.ts'
import type { RebuildLoginVerdict } from '../rebuild-login.ts'
import type { StoreEvidence } from '../store-evidence.ts'

export interface ReadinessLimits {
  /** The largest age of the last good backup. */
  readonly backup: Millis
  /** The largest age of the last verification of a backup. */
  readonly verified: Millis
  /** The largest age of the last drill of each scenario. */
  readonly drill: Millis
  /** The shortest time that a certificate must still be valid. */
  readonly certificate: Millis
  /** The replicas that each partition should have. */
  readonly replicas: number
  /** The used share of a disk, 0 to 1. */
  readonly diskUsed: number
}

/**
 * The default limits. `verified` and `drill` are a day longer than the weekly and monthly schedules, because the jobs
 * take time. `backup` is the recovery point objective (RPO) for a complete loss.
 */
export const DEFAULT_READINESS_LIMITS: ReadinessLimits = {
  backup: hours(1),
  verified: days(8),
  drill: days(32),
  certificate: days(30),
  replicas: 3,
  diskUsed: 0.8,
}

export interface BackupFacts {
  /** The newest complete backup of this cluster and when it began, or null if there is none. */
  readonly last: { readonly name: string; readonly at: Instant } | null
  /** A later backup that does not count, because it has only some topics. */
  readonly partial?: string
  /**
   * When `kdr protect`, which backs up continuously, last completed a backup. Absent if a later backup is from
   * elsewhere.
   */
  readonly protectedAt?: Instant
  /** The bucket's rules that delete or archive current objects. Absent for a folder and for Google Cloud Storage. */
  readonly expiryRules?: Known<readonly ExpiryRule[]>
  /** The store also has backups with another cluster id. */
  readonly ofOthers?: boolean
  /** The newest verification of one of the cluster's backups, or null if there is none. */
  readonly verified: {
    readonly name: string
    readonly at: Instant
    readonly outcome: 'intact' | 'incomplete' | 'corrupt'
  } | null
}

export interface RestoreFacts extends ChainCosts {
  readonly forecast: RestoreForecast
}

/** A topic whose retention was switched off by a restore of `backup`, so that old records are not deleted at once. */
export interface SuspendedRetentionFacts {
  readonly topic: string
  readonly backup: string
  readonly toTime: Instant | null
  readonly topicPrefix?: string | undefined
  /** Whether the record of the restore has the settings. Otherwise only its backup has them. */
  readonly hasSettings: boolean
  /** The retention is still suspended. */
  readonly isSuspended: boolean
}

export interface DrillFacts {
  readonly scenario: string
  /** The time of the last drill that ended with a verified recovery, or null if there is none. */
  readonly last: Instant | null
}

/** The result of a drill that restored a real backup into a lab. */
export interface StoredBackupDrill {
  readonly at: Instant
  readonly hasAllTopics: boolean
  readonly hasPassed: boolean
  /** Where the whole result is. */
  readonly file: string
}

export interface ReadinessFacts {
  readonly survey: Survey
  readonly diagnosis: Pick<Diagnosis, 'verdict' | 'because' | 'recovery' | 'unfinishedRestore' | 'lostRecords'>
  readonly store?: StoreEvidence | null
  readonly commands: PlatformCommands
  /** The platform's settings for each node, such as probes and budgets. Null if the platform has no such settings. */
  readonly precautions: Known<readonly NodePrecautions[]> | null
  /** The volumes that have the backups. Null or omitted if the platform has no volume claims. */
  readonly backupVolumes?: Known<readonly BackupVolume[]> | null
  /** Settings of each broker in effect, by its id. */
  readonly settings: ReadonlyMap<string, Known<ConfigValues>>
  /** Each broker's version and certificate, by its id. Null if kdr has not asked. */
  readonly servers: Known<ReadonlyMap<number, Known<BrokerServerInfo>>> | null
  /** When kdr's own client certificate expires, or null if it has none. */
  readonly loginUntil: Instant | null
  /** Whether kdr's login would work on an empty cluster. Absent if kdr has not tried, or has no login to lose. */
  readonly rebuildLogin?: RebuildLoginVerdict | null
  /** How the deployment files differ from the cluster. Absent if there is nothing to compare, and for metrics. */
  readonly deployment?: Known<DeploymentComparison & DeploymentRefresh> | null
  readonly backups: Known<BackupFacts>
  /** The forecast for a restore of the last backup. Omitted if there is no backup, or kdr has not opened it. */
  readonly restore?: Known<RestoreFacts>
  readonly suspendedRetention?: Known<readonly SuspendedRetentionFacts[]>
  /** The id of the run whose restore is unfinished in the cluster. Omitted if kdr has no journal of that run. */
  readonly openRestore?: string
  readonly drills: readonly DrillFacts[]
  /** Why kdr cannot see the drills of other machines. Omitted if it can. */
  readonly drillsUnseen?: string
  /** The drills of the real backup. Omitted if the cluster has no backup, or no name in the configuration. */
  readonly backupDrills?: { readonly cluster: string; readonly results: Known<readonly StoredBackupDrill[]> }
  /** The facts about the mirror between this cluster and its standby or primary. Omitted if there is no such pair. */
  readonly pair?: Known<PairFacts>
  readonly limits: ReadinessLimits
}

/** One check of `kdr readiness`. */
export interface ReadinessCheck {
  /** A stable id, in kebab-case. */
  readonly id: string
  readonly title: string
  readonly severity: CheckSeverity
  /** The check leaves out the accepted parts of its finding itself. Its own id then accepts no failure. */
  readonly acceptsSingly?: true
  readonly evaluate: (facts: ReadinessFacts, accepted?: readonly string[]) => CheckOutcome | null
}

/**
 * Answers PASS if anything was examined. Otherwise it answers `otherwise`, by default that the check does not apply.
 */
export const passReadiness = (
  examined: Evidence | null,
  detail: Message,
  otherwise: CheckOutcome | null = null,
): CheckOutcome | null => (examined === null ? otherwise : passCheck(examined, detail))

/** Answers UNKNOWN. `fix` says how to make the missing information visible. Without it, kdr refers to its doctor. */
export const unknownReadiness = (
  detail: Message,
  fix: Message | null = null,
  severity?: CheckSeverity,
): CheckOutcome => ({ result: 'UNKNOWN', detail, fix, ...omitUndefined({ severity }) })

/** Formats an age so that people can compare it with a schedule, for example `3 d 4 h` or `2 h 5 min`. */
export const formatAge = (age: Millis): string => {
  const rounded = minutes(Math.round(age / minutes(1)))
  const [d, h, min] = [
    Math.floor(rounded / days(1)),
    Math.floor((rounded % days(1)) / hours(1)),
    (rounded % hours(1)) / minutes(1),
  ]
  if (d > 0) return h === 0 || d > 9 ? `${d} d` : `${d} d ${h} h`
  return compact([h > 0 && `${h} h`, (h === 0 || min > 0) && `${min} min`]).join(' ')
}

export const describeAge = (now: Instant, at: Instant): string =>
  `${formatAge(Math.max(0, now - at))} old (${formatInstant(at).slice(0, 16).replace('T', ' ')} UTC)`

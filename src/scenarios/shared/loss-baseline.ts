// Chooses the baseline for `kdr assess`: the earlier state with which the cluster is compared to find lost records.
// That is the last backup or saved survey from before the loss, because later ones no longer show the lost records.
//
// 1. The journals say which runs have recovered the cluster, and which topics they restored.
// 2. The start of the latest recovery is the cutoff (`computeBaselineCutoff`).
// 3. The newest usable survey or backup before the cutoff is the baseline (`findLatestBaseline`).

import type { BackupManifest } from '../../backup/format/manifest.ts'
import {
  fillInLostTopics,
  findLastSurveyBeforeLoss,
  type LostTopicIdentity,
} from '../../backup/history/survey-history.ts'
import { isLegacyArchive } from '../../backup/legacy/read-legacy.ts'
import { scanStoreFor } from '../../backup/read/catalog.ts'
import { loadManifestPair } from '../../backup/read/read-archive.ts'
import {
  canBelongToCluster,
  listSavedSurveys,
  manifestToSavedSurvey,
  readSavedSurvey,
} from '../../backup/store/saved-surveys.ts'
import { isPlainObject } from '../../collections.ts'
import { KdrError, onCode } from '../../errors.ts'
import type { PastRecovery } from '../../judgement/loss/assess.ts'
import type { AssessBaseline, RestoredPartitionReport } from '../../judgement/loss/partition.ts'
import { advise, kdr } from '../../model/advice.ts'
import type { SavedSurvey } from '../../model/saved-survey.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { RunSummary } from '../../report/history.ts'
import { hasVerifiedRecovery } from '../../report/journal-summary.ts'
import { findRestoresInEvents } from '../../steps/checks/assess-loss.ts'
import { hours, type Instant, minutes, parseInstant } from '../../units.ts'

/** A run that begins within this time after the one before it belongs to the same recovery. */
const RECOVERY_WINDOW_MS = hours(6)
/** Older recoveries do not count: the operator asks about a recent loss. */
const MAX_RECOVERY_AGE_MS = hours(48)

/**
 * Lists the topics that these runs have restored, oldest first. `runs` has the newest first. The runs may include
 * restores of other clusters, which does no harm because topic ids are unique.
 */
export const listRestoredTopics = (runs: readonly RunSummary[]): readonly RestoredPartitionReport[] =>
  runs
    .toReversed()
    .flatMap(({ started, state, lines }) =>
      started === null || state === 'unreadable' ? [] : findRestoresInEvents(lines, parseInstant(started.at)),
    )

export interface RecordedRecovery extends PastRecovery {
  readonly path: string
}

/**
 * Summarises what a run has lost. `finished` is the last event of its journal, and `replayed` the state that kdr has
 * rebuilt from all events.
 */
const toRecordedRecovery = ({ run, path, finished, replayed, lines }: RunSummary, began: Instant): RecordedRecovery => {
  const lost = finished?.rpoRecords ?? null
  // The run has counted no records, but a missed objective or an accepted loss shows that it may have lost some.
  const isUncounted =
    lost === null && ((finished?.verdict.missedTargets.length ?? 0) > 0 || (replayed?.lossAccepted.size ?? 0) > 0)
  const backupTimes = findRestoresInEvents(lines, began).map(({ backedUpAt }) => backedUpAt)
  return {
    run,
    path,
    began,
    verified: hasVerifiedRecovery(finished),
    lost,
    mayHaveLost: isUncounted || (replayed?.lossSeconds ?? 0) > 0,
    backedUpAt: backupTimes.reduce<Instant | null>((newest, at) => Math.max(newest ?? at, at), null),
  }
}

/**
 * Tells whether a run says nothing about when records were lost: it restored topics under other names, or only a
 * group's offsets.
 */
const isUnrelatedToLoss = ({ scenario, options }: NonNullable<RunSummary['started']>): boolean =>
  scenario === 'offsets' || (isPlainObject(options) && typeof options['topicPrefix'] === 'string')

/** Lists the runs that have changed this cluster, oldest first. `runs` has the newest first. */
export const listRecordedRecoveries = (runs: readonly RunSummary[], cluster: string): readonly RecordedRecovery[] =>
  [...runs].reverse().flatMap((summary) => {
    const { started, replayed } = summary
    return started?.cluster === cluster &&
      started.platform !== 'store' &&
      replayed?.changed === true &&
      !isUnrelatedToLoss(started)
      ? [toRecordedRecovery(summary, parseInstant(started.at))]
      : []
  })

/** Returns the runs of the latest recovery, oldest first, or an empty list if there was none in the last 2 days. */
export const findLatestRecoveryRuns = (
  runs: readonly RecordedRecovery[],
  now: Instant,
): readonly RecordedRecovery[] => {
  if (now - (runs.at(-1)?.began ?? 0) > MAX_RECOVERY_AGE_MS) return []
  // The recovery begins with the last run that has a long pause before it.
  return runs.slice(
    runs.findLastIndex(({ began }, index) => began - (runs[index - 1]?.began ?? 0) > RECOVERY_WINDOW_MS),
  )
}

export interface ChosenBaseline extends AssessBaseline {
  /** Why kdr chose this one, if the operator named none, and which topics it lacks. */
  readonly because: string | null
  /** For a backup: whether surveys were saved at its time or later, as `kdr protect` does. */
  readonly isStateSaved?: boolean
}

/** `kdr protect` thins out its older surveys to one in this period. */
const SAVED_STATE_GAP_MS = minutes(15)

/** Adds `isStateSaved` to a baseline that is a backup of this store. */
export const withStateSaving = async (
  store: BackupStoreReader,
  baseline: AssessBaseline,
  signal: AbortSignal,
): Promise<Omit<ChosenBaseline, 'because'>> => {
  if (baseline.kind !== 'backup') return baseline
  const { cluster, takenAt } = baseline.survey
  const surveys = await listSavedSurveys(store, signal).catch(onCode(null, 'store-denied'))
  if (surveys === null) return baseline
  const isStateSaved = surveys.some(
    (each) => canBelongToCluster(each, cluster) && each.takenAt >= takenAt - SAVED_STATE_GAP_MS,
  )
  return { ...baseline, isStateSaved }
}

/** The cluster as it is `now`, the run with which its latest recovery began, and the topics that runs have restored. */
export interface BaselineQuery {
  readonly now: SavedSurvey
  readonly recovery: Pick<RecordedRecovery, 'run' | 'path' | 'began'> | null
  readonly restored: readonly RestoredPartitionReport[]
}

export const noBaselineError = (
  why: string,
  hint = advise`name a saved state or a backup with --against; from now on, run ${kdr('assess', '--save')} every minute`,
): KdrError =>
  new KdrError(`kdr has no earlier state to compare the cluster with: ${why}`, {
    code: 'nothing-to-compare',
    exit: 'unknown',
    hint,
  })

/** Reads a backup's manifest as a baseline. Throws `not-comparable` (exit 7) for an archive of the old script. */
export const readBackupBaseline = async (
  store: BackupStoreReader,
  name: string,
  cluster: string,
  signal: AbortSignal,
): Promise<AssessBaseline> => {
  if (await isLegacyArchive(store, name, signal))
    throw new KdrError(`${name} cannot show losses: an archive of the old script has no offsets`, {
      code: 'not-comparable',
      exit: 'unknown',
    })
  const { manifest } = await loadManifestPair(store, name, signal)
  return { kind: 'backup', name, survey: manifestToSavedSurvey(manifest, cluster) }
}

/**
 * Selects the cluster's own backups. If there are none, and all backups in the store are of one other cluster, selects
 * those: a cluster gets a new id after a complete loss.
 */
const filterComparableBackups = (
  backups: readonly BackupManifest[],
  clusterId: string | null,
): readonly BackupManifest[] => {
  const ownBackups = backups.filter((backup) => backup.cluster_id === clusterId)
  return ownBackups.length > 0 || new Set(backups.map((backup) => backup.cluster_id)).size > 1 ? ownBackups : backups
}

export interface BaselineCutoff {
  /** Later surveys and backups show the cluster after the failure. */
  readonly before: Instant
  readonly because: string
  /** Topics that were lost and restored: surveys and backups from after the loss have none of them. */
  readonly lost: readonly LostTopicIdentity[]
}

/**
 * Returns the time before which a baseline must have been taken. Throws `nothing-to-compare` (exit 7) if no recovery is
 * known, because the newest survey may then be from after the loss.
 */
export const computeBaselineCutoff = ({ now, recovery, restored }: BaselineQuery): BaselineCutoff => {
  if (recovery === null)
    throw noBaselineError(
      `this machine has no record of a recovery of ${now.cluster} in the last 2 days, ` +
        'so the newest saved state may be from after the loss',
      'name a time before the loss, such as --against 2026-11-23T02:59:00Z',
    )
  const restoredByRecovery = restored.filter(({ restoredAt }) => restoredAt >= recovery.began)
  const lost = new Map(
    restoredByRecovery.map(({ topic, sourceTopicId, backedUpAt }) => [
      sourceTopicId,
      { name: topic, id: sourceTopicId, seenAt: backedUpAt },
    ]),
  )
  return { before: recovery.began, because: `the last one before run ${recovery.run}`, lost: [...lost.values()] }
}

interface BaselineCandidate {
  readonly takenAt: Instant
  /** Reads the survey or backup; null if it is from after the loss. */
  read(): Promise<AssessBaseline | null>
}

/** Returns the last saved survey from before the loss, in a list that is empty if there is none. */
const listSurveyCandidates = async (
  store: BackupStoreReader,
  cluster: string,
  cutoff: BaselineCutoff,
  signal: AbortSignal,
): Promise<BaselineCandidate[]> => {
  const { before, lost } = cutoff
  const earlierSurveys = (await listSavedSurveys(store, signal)).filter(
    (survey) => canBelongToCluster(survey, cluster) && survey.takenAt < before,
  )
  const read = async ({ name }: { readonly name: string }): Promise<SavedSurvey | null> => {
    const survey = await readSavedSurvey(store, name, signal)
    return survey.cluster === cluster ? survey : null
  }
  // A survey without all partitions was taken during the failure, so it is the second choice.
  const found =
    (await findLastSurveyBeforeLoss({ surveys: earlierSurveys.filter(({ whole }) => whole), read }, lost)) ??
    (await findLastSurveyBeforeLoss({ surveys: earlierSurveys, read }, lost))
  return found === null
    ? []
    : [
        {
          takenAt: found.stored.takenAt,
          read: async () => ({ kind: 'survey', name: found.stored.name, survey: found.survey }),
        },
      ]
}

/** The most manifests that kdr reads to find a backup with every topic. */
const MAX_LOSS_BASELINE_MANIFESTS = 20

/** Lists the newest undamaged backups from before the cutoff. Their manifests are read only on demand. */
const listBackupCandidates = async (
  store: BackupStoreReader,
  now: SavedSurvey,
  cutoff: BaselineCutoff,
  signal: AbortSignal,
): Promise<BaselineCandidate[]> => {
  const { before, lost } = cutoff
  const { backups, damaged } = await scanStoreFor(store, { around: [before] }, signal)
  const broken = new Set(damaged.map(({ name }) => name))
  const undamaged = backups.filter(({ name, date }) => !broken.has(name) && parseInstant(date) < before)
  const read = async (name: string): Promise<AssessBaseline | null> => {
    const baseline = await readBackupBaseline(store, name, now.cluster, signal)
    const ids = new Set(baseline.survey.topics.map(({ id }) => id))
    // A backup that has none of the lost topics is from after the loss.
    return lost.length > 0 && !lost.some(({ id }) => ids.has(id))
      ? null
      : { ...baseline, survey: fillInLostTopics(baseline.survey, lost) }
  }
  return filterComparableBackups(undamaged, now.clusterId)
    .slice(-MAX_LOSS_BASELINE_MANIFESTS)
    .map(({ name, date }) => ({ takenAt: parseInstant(date), read: () => read(name) }))
}

/** Finds the newest survey or backup before the cutoff. A backup that lacks topics is only the last resort. */
export const findLatestBaseline = async (
  store: BackupStoreReader,
  now: SavedSurvey,
  cutoff: BaselineCutoff,
  signal: AbortSignal,
): Promise<AssessBaseline | null> => {
  const candidates = [
    ...(await listSurveyCandidates(store, now.cluster, cutoff, signal)),
    ...(await listBackupCandidates(store, now, cutoff, signal)),
  ]
  let partial: AssessBaseline | null = null
  for (const { read } of candidates.sort((a, b) => b.takenAt - a.takenAt)) {
    const baseline = await read()
    if (baseline?.kind === 'survey' || baseline?.survey.complete === true) return baseline
    partial ??= baseline
  }
  return partial
}

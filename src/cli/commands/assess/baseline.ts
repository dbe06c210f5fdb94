// Finds the earlier state to compare a cluster with: the one that the operator names, else the last survey or backup
// before the loss. Later ones no longer have the lost records, so they would show no loss. This machine's journals
// say which runs have recovered the cluster, and which topics were restored.
import { existsSync, statSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import type { BackupManifest } from '../../../backup/format/manifest.ts'
import { isLegacyArchive } from '../../../backup/legacy/read-legacy.ts'
import { scanBackupStore } from '../../../backup/read/catalog.ts'
import { loadManifestPair } from '../../../backup/read/read-archive.ts'
import {
  canBelongToCluster,
  decodeSavedSurvey,
  listSavedSurveys,
  manifestToSavedSurvey,
  parseSurveyName,
  readSavedSurvey,
} from '../../../backup/saved-surveys.ts'
import { fillInLostTopics, findLastSurveyBeforeLoss, type LostTopicIdentity } from '../../../backup/survey-history.ts'
import { isPlainObject } from '../../../collections.ts'
import { EXIT_CODES, KdrError, onKdrError } from '../../../errors.ts'
import type { PastRecovery } from '../../../judgement/loss/assess.ts'
import type { AssessBaseline, RestoredPartitionReport } from '../../../judgement/loss/partition.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { kdr } from '../../../model/kdr-command.ts'
import { SAVED_SURVEY_FILE, type SavedSurvey } from '../../../model/saved-survey.ts'
import type { BackupStoreReader } from '../../../ports/backup-store.ts'
import { hasVerifiedRecovery } from '../../../report/journal-summary.ts'
import { findRestoresInEvents } from '../../../steps/checks/assess-loss.ts'
import { glanceAtPair } from '../../../survey/mirror/pair-state.ts'
import { hours, type Instant, parseInstant } from '../../../units.ts'
import type { CommonOptions } from '../../flags.ts'
import type { Invocation } from '../../invocation.ts'
import { formatUtcTime } from '../../output/text.ts'
import type { RunSummary } from '../../run/history.ts'
import { captureSavedSurvey } from '../../run/saved-survey.ts'
import { chooseBackupStore, findBackupStore, resolveBackupName, withStore } from '../../wiring/backup-store.ts'
import { withClusterName } from '../../wiring/cluster-names.ts'
import { withPairOfCluster } from '../../wiring/pair.ts'
import { openLocalFileReader, withWorld } from '../../wiring/world.ts'

/** Runs that begin within this time belong to one recovery. */
const RECOVERY_WINDOW_MS = hours(6)
/** Older recoveries do not count: the operator asks about a recent loss. */
const MAX_RECOVERY_AGE_MS = hours(48)

/**
 * The restored topics, oldest first. `runs` has the newest first. Topic ids are unique, so restores of other clusters
 * do not disturb the result.
 */
export const listRestoredTopics = (runs: readonly RunSummary[]): readonly RestoredPartitionReport[] =>
  runs
    .toReversed()
    .flatMap(({ started, state, lines }) =>
      started === null || state === 'unreadable' ? [] : findRestoresInEvents(lines, Date.parse(started.at)),
    )

export interface RecordedRecovery extends PastRecovery {
  readonly path: string
}

const toRecordedRecovery = ({ run, path, finished, folded, lines }: RunSummary, began: Instant): RecordedRecovery => {
  const lost = finished?.rpoRecords ?? null
  const isUncounted =
    lost === null && (finished?.exitCode === EXIT_CODES.breached.code || (folded?.lossAccepted.size ?? 0) > 0)
  const backups = findRestoresInEvents(lines, began).map(({ backedUpAt }) => backedUpAt)
  return {
    run,
    path,
    began,
    verified: hasVerifiedRecovery(finished),
    lost,
    mayHaveLost: isUncounted || (folded?.lossSeconds ?? 0) > 0,
    backedUpAt: backups.reduce<Instant | null>((newest, at) => Math.max(newest ?? at, at), null),
  }
}

/** A restore under other names, or of a group's offsets, says nothing about the time at which records were lost. */
const isUnrelatedToLoss = ({ scenario, options }: NonNullable<RunSummary['started']>): boolean =>
  scenario === 'offsets' || (isPlainObject(options) && typeof options['topicPrefix'] === 'string')

/** The runs that have changed this cluster, oldest first. `runs` has the newest first. */
export const listRecordedRecoveries = (runs: readonly RunSummary[], cluster: string): readonly RecordedRecovery[] =>
  [...runs].reverse().flatMap((summary) => {
    const { started, folded } = summary
    return started?.cluster === cluster &&
      started.platform !== 'store' &&
      folded?.changed === true &&
      !isUnrelatedToLoss(started)
      ? [toRecordedRecovery(summary, Date.parse(started.at))]
      : []
  })

/** The runs of the latest recovery, oldest first; none if there is none in the last 2 days. */
export const findLatestRecoveryRuns = (all: readonly RecordedRecovery[], now: Instant): readonly RecordedRecovery[] => {
  if (now - (all.at(-1)?.began ?? 0) > MAX_RECOVERY_AGE_MS) return []
  return all.slice(all.findLastIndex(({ began }, at) => began - (all[at - 1]?.began ?? 0) > RECOVERY_WINDOW_MS))
}

export interface ChosenBaseline extends AssessBaseline {
  /** Why kdr chose this one, if the operator named none, and which topics it lacks. */
  readonly because: string | null
}

interface BaselineQuery {
  readonly now: SavedSurvey
  readonly recovery: Pick<RecordedRecovery, 'run' | 'path' | 'began'> | null
  readonly restored: readonly RestoredPartitionReport[]
}

const noBaselineError = (
  why: string,
  hint = `name a survey or backup with --against; from now on, run ${kdr('assess', '--save')} every minute`,
): KdrError =>
  new KdrError(`kdr has no earlier state to compare the cluster with: ${why}`, {
    code: 'nothing-to-compare',
    exit: 'unknown',
    hint,
  })

/** Throws `not-comparable` (exit 7) for an archive of the old script. */
const readBackupBaseline = async (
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
 * The cluster's own backups. If there are none and the store has backups of one cluster only, those: a cluster gets a
 * new id after a complete loss.
 */
const filterComparableBackups = (
  backups: readonly BackupManifest[],
  clusterId: string | null,
): readonly BackupManifest[] => {
  const own = backups.filter((backup) => backup.cluster_id === clusterId)
  return own.length > 0 || new Set(backups.map((backup) => backup.cluster_id)).size > 1 ? own : backups
}

interface BaselineCutoff {
  /** Later surveys and backups show the cluster after the failure. */
  readonly before: Instant
  readonly because: string
  /** Topics that were lost and restored: surveys and backups from after the loss have none of them. */
  readonly lost: readonly LostTopicIdentity[]
}

/** Throws `nothing-to-compare` (exit 7) if no recovery is known: the newest survey may then be from after the loss. */
const computeBaselineCutoff = ({ now, recovery, restored }: BaselineQuery): BaselineCutoff => {
  if (recovery === null)
    throw noBaselineError(
      `this machine has no record of a recovery of ${now.cluster} in the last 2 days, ` +
        'so the newest survey may be from after the loss',
      'name a time before the loss, such as --against 2026-11-23T02:59:00Z',
    )
  const since = restored.filter(({ restoredAt }) => restoredAt >= recovery.began)
  const lost = new Map(
    since.map(({ topic, sourceTopicId, backedUpAt }) => [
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

const listSurveyCandidates = async (
  store: BackupStoreReader,
  cluster: string,
  cutoff: BaselineCutoff,
  signal: AbortSignal,
): Promise<BaselineCandidate[]> => {
  const { before, lost } = cutoff
  const all = (await listSavedSurveys(store, signal)).filter(
    (survey) => canBelongToCluster(survey, cluster) && survey.takenAt < before,
  )
  const read = async ({ name }: { readonly name: string }): Promise<SavedSurvey | null> => {
    const survey = await readSavedSurvey(store, name, signal)
    return survey.cluster === cluster ? survey : null
  }
  // A survey without all partitions was taken during the failure, so it is the second choice.
  const found =
    (await findLastSurveyBeforeLoss({ surveys: all.filter(({ whole }) => whole), read }, lost)) ??
    (await findLastSurveyBeforeLoss({ surveys: all, read }, lost))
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
const MAX_MANIFEST_READS = 20

const listBackupCandidates = async (
  store: BackupStoreReader,
  now: SavedSurvey,
  cutoff: BaselineCutoff,
  signal: AbortSignal,
): Promise<BaselineCandidate[]> => {
  const { before, lost } = cutoff
  const { backups, damaged } = await scanBackupStore(store, signal)
  const broken = new Set(damaged.map(({ name }) => name))
  const undamaged = backups.filter(({ name, date }) => !broken.has(name) && parseInstant(date) < before)
  const read = async (name: string): Promise<AssessBaseline | null> => {
    const against = await readBackupBaseline(store, name, now.cluster, signal)
    const ids = new Set(against.survey.topics.map(({ id }) => id))
    return lost.length > 0 && !lost.some(({ id }) => ids.has(id))
      ? null
      : { ...against, survey: fillInLostTopics(against.survey, lost) }
  }
  return filterComparableBackups(undamaged, now.clusterId)
    .slice(-MAX_MANIFEST_READS)
    .map(({ name, date }) => ({ takenAt: parseInstant(date), read: () => read(name) }))
}

/** The latest candidate; a backup that lacks topics only if there is no other. */
const readLatestCandidate = async (candidates: readonly BaselineCandidate[]): Promise<AssessBaseline | null> => {
  let partial: AssessBaseline | null = null
  for (const { read } of [...candidates].sort((a, b) => b.takenAt - a.takenAt)) {
    const against = await read()
    if (against?.kind === 'survey' || against?.survey.complete === true) return against
    partial ??= against
  }
  return partial
}

/** Throws `nothing-to-compare`, `not-comparable` (both exit 7), the store's errors. */
const findBaselineBefore = async (
  invocation: Invocation,
  { now, recovery }: BaselineQuery,
  cutoff: BaselineCutoff,
): Promise<ChosenBaseline> => {
  const { signal } = invocation.interruption
  // The recovery's own survey is from after the failure: it shows only losses since then. kdr names it in the hint and
  // does not choose it itself.
  const evidencePath = recovery === null ? '' : join(recovery.path, 'evidence', SAVED_SURVEY_FILE)
  const hint = existsSync(evidencePath)
    ? `losses since the recovery began: --against ${shellQuote(evidencePath)}`
    : undefined
  const chosen = findBackupStore(invocation)
  if (chosen === null) throw noBaselineError('no backup store was named by --store or in the configuration', hint)
  return withStore(chosen, async (store) => {
    const against = await readLatestCandidate([
      ...(await listSurveyCandidates(store, now.cluster, cutoff, signal)),
      ...(await listBackupCandidates(store, now, cutoff, signal)),
    ])
    if (against === null)
      throw noBaselineError(`${store.location} has no survey and no backup of this cluster from before the loss`, hint)
    return { ...against, because: cutoff.because }
  })
}

const OTHER_CLUSTER_PREFIX = 'cluster:'
const MAX_GAPS_SHOWN = 3

/** Without the other cluster no record can be compared. The mirror's heartbeats still show since when they are lost. */
const surveyOtherCluster = (invocation: Invocation, name: string, own: string): Promise<SavedSurvey> =>
  withWorld(withClusterName(invocation, name), 'read', (world) => {
    const { signal } = invocation.interruption
    return captureSavedSurvey(world, signal).catch(
      onKdrError(signal, async (error) => {
        const seen = await withPairOfCluster(invocation, own, (pair) => glanceAtPair(pair, world.surveyTimeout, signal))
        if (seen?.source !== name || !seen.lag.known) throw error
        const since = formatUtcTime(seen.at - seen.lag.value)
        const message = `${error.message}; by its heartbeats, the mirror has copied the records up to ${since}`
        throw new KdrError(message, {
          code: error.code,
          exit: error.exit,
          hint: kdr('failover', seen.pair.name, '--dry-run'),
        })
      }),
    )
  })

const readSurveyFile = async (path: string): Promise<SavedSurvey> =>
  decodeSavedSurvey(await (await openLocalFileReader()).bytes(path), path)

const isArchiveFileName = (name: string): boolean => /\.tar\.gz$|\.manifest\.json$/.test(name)

const readNamedBaseline = async (
  invocation: Invocation,
  given: string,
  { now }: BaselineQuery,
): Promise<AssessBaseline> => {
  const { signal } = invocation.interruption
  const path = resolve(given)
  if (!isArchiveFileName(given) && existsSync(path) && statSync(path).isFile())
    return { kind: 'survey', name: given, survey: await readSurveyFile(path) }
  return withStore(
    chooseBackupStore(invocation, isArchiveFileName(given) ? given : undefined),
    async (store): Promise<AssessBaseline> => {
      const name = basename(given).replace(/\.json\.gz$/, '')
      if (parseSurveyName(name) !== null)
        return { kind: 'survey', name, survey: await readSavedSurvey(store, name, signal) }
      return readBackupBaseline(store, await resolveBackupName(store, given, signal), now.cluster, signal)
    },
  )
}

const TIMESTAMP_PATTERN = /^\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)$/

type BaselineInvocation = Invocation<CommonOptions & { readonly against?: string }>

/** `--against` is `latest` (both fields null), a time, or the name of a baseline. */
export const parseAgainstFlag = ({
  options,
}: BaselineInvocation): { readonly name: string | null; readonly time: Instant | null } => {
  const given = options.against ?? 'latest'
  return { name: given === 'latest' ? null : given, time: TIMESTAMP_PATTERN.test(given) ? parseInstant(given) : null }
}

const chooseBaseline = async (invocation: BaselineInvocation, query: BaselineQuery): Promise<ChosenBaseline> => {
  const { name: given, time } = parseAgainstFlag(invocation)
  if (given === null) return findBaselineBefore(invocation, query, computeBaselineCutoff(query))
  if (time !== null)
    return findBaselineBefore(invocation, query, { before: time, because: `the last one before ${given}`, lost: [] })
  if (!given.startsWith(OTHER_CLUSTER_PREFIX))
    return { ...(await readNamedBaseline(invocation, given, query)), because: null }
  const name = given.slice(OTHER_CLUSTER_PREFIX.length)
  return { kind: 'cluster', name, survey: await surveyOtherCluster(invocation, name, query.now.cluster), because: null }
}

/** Adds the missing topics to the explanation: without them, the comparison cannot prove that nothing was lost. */
const explainMissingTopics = (chosen: ChosenBaseline): ChosenBaseline => {
  const { complete, missing } = chosen.survey
  if (complete) return chosen
  const examples = missing.slice(0, MAX_GAPS_SHOWN).join('; ') || 'some may have been hidden from kdr'
  const gaps = `it does not have every topic: ${examples}`
  return { ...chosen, because: chosen.because === null ? gaps : `${chosen.because}; ${gaps}` }
}

/**
 * Throws `nothing-to-compare`, `not-comparable` (both exit 7), and the errors of a missing or damaged survey or backup.
 */
export const findAssessBaseline = async (
  invocation: BaselineInvocation,
  query: BaselineQuery,
): Promise<ChosenBaseline> => explainMissingTopics(await chooseBaseline(invocation, query))

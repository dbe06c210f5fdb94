// Finds the baseline for `kdr assess`: the earlier state that the cluster is compared with to count lost records. It is
// a backup, another cluster, or a saved survey. If the operator names none, kdr takes the last survey or backup before
// the loss.
import { existsSync, statSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { findClusterBackup } from '../../../backup/choose/latest.ts'
import { decodeSavedSurvey, parseSurveyName, readSavedSurvey } from '../../../backup/store/saved-surveys.ts'
import { errorMessage, KdrError, onKdrError, usageError } from '../../../errors.ts'
import type { AssessBaseline } from '../../../judgement/loss/partition.ts'
import { kdr } from '../../../model/advice.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { SAVED_SURVEY_FILE, type SavedSurvey } from '../../../model/saved-survey.ts'
import { resolveBackupName, toBackupName } from '../../../operations/backup-names.ts'
import { captureSavedSurvey } from '../../../operations/saved-survey.ts'
import {
  type BaselineCutoff,
  type BaselineQuery,
  type ChosenBaseline,
  computeBaselineCutoff,
  findLatestBaseline,
  noBaselineError,
  readBackupBaseline,
  withStateSaving,
} from '../../../scenarios/shared/loss-baseline.ts'
import { glanceAtPair } from '../../../survey/mirror/pair-state.ts'
import { formatUtcTime, type Instant } from '../../../units.ts'
import type { CommonOptions } from '../../flags.ts'
import type { Invocation } from '../../invocation.ts'
import { isTypedTime, parseTimeFlag } from '../../typed-times.ts'
import { chooseBackupStore, findBackupStore, withStore } from '../../wiring/backup-store.ts'
import { withClusterName } from '../../wiring/cluster-names.ts'
import { withPairOfCluster } from '../../wiring/pair.ts'
import { openLocalFileReader, withWorld } from '../../wiring/world.ts'

/**
 * Returns the newest survey or backup in the backup store from before `cutoff`. Throws `nothing-to-compare` if there is
 * none.
 */
const findBaselineBefore = async (
  invocation: Invocation,
  { now, recovery }: BaselineQuery,
  cutoff: BaselineCutoff,
): Promise<ChosenBaseline> => {
  const { signal } = invocation.interruption
  // A recovery saves a survey when it begins. That is after the failure, so it cannot show what the failure has cost.
  // kdr only suggests it in the error's hint.
  const evidencePath = recovery === null ? '' : join(recovery.path, 'evidence', SAVED_SURVEY_FILE)
  const hint = existsSync(evidencePath)
    ? `losses since the recovery began: --against ${shellQuote(evidencePath)}`
    : undefined
  const chosen = findBackupStore(invocation)
  if (chosen === null) throw noBaselineError('no backup store was named by --store or in the configuration', hint)

  return withStore(chosen, async (store) => {
    const against = await findLatestBaseline(store, now, cutoff, signal)
    if (against === null)
      throw noBaselineError(
        `${store.location} has no saved state and no backup of this cluster from before the loss`,
        hint,
      )
    return { ...(await withStateSaving(store, against, signal)), because: cutoff.because }
  })
}

const OTHER_CLUSTER_PREFIX = 'cluster:'
const MAX_GAPS_SHOWN = 3

/**
 * Surveys the other cluster of `--against cluster:NAME`. If that cluster does not answer and is mirrored to this one,
 * the error says up to what time MirrorMaker had copied its records.
 */
const surveyOtherCluster = (invocation: Invocation, name: string, ownCluster: string): Promise<SavedSurvey> =>
  withWorld(withClusterName(invocation, name), 'read', (world) => {
    const { signal } = invocation.interruption
    return captureSavedSurvey(world, signal).catch(
      onKdrError(signal, async (error) => {
        const mirror = await withPairOfCluster(invocation, ownCluster, (pair) =>
          glanceAtPair(pair, world.surveyTimeout, signal),
        )
        // The lag of the mirror helps only if the unreachable cluster is the mirror's source.
        if (mirror?.source !== name || !mirror.lag.known) throw error
        const copiedUntil = formatUtcTime(mirror.at - mirror.lag.value)
        const message = `${error.message}; by its heartbeats, the mirror has copied the records up to ${copiedUntil}`
        throw new KdrError(message, {
          code: error.code,
          exit: error.exit,
          hint: kdr('failover', mirror.pair.name, '--dry-run'),
        })
      }),
    )
  })

const readSurveyFile = async (path: string): Promise<SavedSurvey> =>
  decodeSavedSurvey(await (await openLocalFileReader()).bytes(path), path)

export const isArchiveFileName = (name: string): boolean => /\.tar\.gz$|\.manifest\.json$/.test(name)

/** Reads the baseline that `--against` names: a survey in a local file, or a survey or backup in the store. */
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
      const backup = await readBackupBaseline(
        store,
        toBackupName(given) === 'latest'
          ? (await findClusterBackup(store, 'latest', now.clusterId, signal)).name
          : await resolveBackupName(store, given, signal),
        now.cluster,
        signal,
      )
      return withStateSaving(store, backup, signal)
    },
  )
}

type BaselineInvocation = Invocation<CommonOptions & { readonly against?: string }>

/**
 * Parses `--against`. Both fields are null for `latest`. `time` is set if the value is a time, unless a file has that
 * name. Throws a usage error for a time that is invalid or ambiguous.
 */
export const parseAgainstFlag = ({
  options,
}: BaselineInvocation): { readonly name: string | null; readonly time: Instant | null } => {
  const given = options.against ?? 'latest'
  if (!isTypedTime(given) || existsSync(given)) return { name: given === 'latest' ? null : given, time: null }
  try {
    return { name: given, time: parseTimeFlag(given) }
  } catch (error) {
    throw usageError(`--against ${shellQuote(given)} is not a valid time`, errorMessage(error))
  }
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

/** If the baseline lacks some topics, adds them to its explanation, because losses in those topics cannot be seen. */
const explainMissingTopics = (chosen: ChosenBaseline): ChosenBaseline => {
  const { complete, missing } = chosen.survey
  if (complete) return chosen
  const examples = missing.slice(0, MAX_GAPS_SHOWN).join('; ') || 'some may have been hidden from kdr'
  const gaps = `it does not have every topic: ${examples}`
  return { ...chosen, because: chosen.because === null ? gaps : `${chosen.because}; ${gaps}` }
}

/**
 * Returns the baseline to compare the cluster with. Throws `nothing-to-compare`, `not-comparable` (both exit 7), and
 * the errors of a missing or damaged survey or backup.
 */
export const findAssessBaseline = async (
  invocation: BaselineInvocation,
  query: BaselineQuery,
): Promise<ChosenBaseline> => explainMissingTopics(await chooseBaseline(invocation, query))

// kdr assess: finds the records that a cluster has lost, by comparing it with a baseline. A baseline is a backup or a
// saved survey.
//
// The operator can name the baseline. By default, kdr looks at the latest recovery, which may have taken several runs,
// and uses the last baseline before each of them. With --save, the command instead saves a survey for a later
// comparison.

import { resolve } from 'node:path'
import { gzipSync } from 'node:zlib'
import { pruneSavedSurveys, writeSavedSurvey } from '../../../backup/store/saved-surveys.ts'
import { type ExitName, KdrError, onCode } from '../../../errors.ts'
import { explainUnreachable } from '../../../judgement/diagnosis/unreachable.ts'
import {
  concludeAssessment,
  hasLostNothing,
  type LossAssessment,
  listBaselineDoubts,
  listStaleBaselineDoubts,
  mergeAssessments,
} from '../../../judgement/loss/assess.ts'
import type { RestoredPartitionReport } from '../../../judgement/loss/partition.ts'
import { advise, kdr } from '../../../model/advice.ts'
import { type PlainWord, toPlainWord } from '../../../model/evidence.ts'
import { toKnown } from '../../../model/known.ts'
import { type SavedSurvey, serializeSavedSurvey } from '../../../model/saved-survey.ts'
import { noteLosses } from '../../../operations/resets/notes.ts'
import { captureSavedSurvey } from '../../../operations/saved-survey.ts'
import type { World } from '../../../operations/world.ts'
import type { BackupStore } from '../../../ports/backup-store.ts'
import type { ReadPorts } from '../../../ports/world.ts'
import { listRunSummaries } from '../../../report/history.ts'
import {
  type ChosenBaseline,
  findLatestRecoveryRuns,
  listRecordedRecoveries,
  listRestoredTopics,
  type RecordedRecovery,
} from '../../../scenarios/shared/loss-baseline.ts'
import { assessCopies } from '../../../steps/checks/assess-copy.ts'
import { readReporterTopics } from '../../../survey/reporter-topics.ts'
import { formatBytes, formatInstant, plural } from '../../../units.ts'
import { CLUSTER_FLAGS, STORE_FLAG } from '../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { writeOutputFile } from '../../output/atomic-file.ts'
import { openBusyLine } from '../../output/progress.ts'
import { formatThousands, loadTextStyle, printLines, printWrapped } from '../../output/text.ts'
import { noteBackup, toResetTarget } from '../../run/resets.ts'
import { chooseBackupStore, openBackupStore } from '../../wiring/backup-store.ts'
import { withClusterName } from '../../wiring/cluster-names.ts'
import { saveNodes } from '../../wiring/saved-nodes.ts'
import { openLocalState, openWorld, withWorld } from '../../wiring/world.ts'
import { findAssessBaseline, parseAgainstFlag } from './baseline.ts'
import { compareWithBaseline, findRollbacksSince } from './comparison.ts'
import { addGroupRepair } from './group-repair.ts'
import { formatAssessment, formatAssessmentCsv, toAssessmentJson } from './output.ts'

export const spec = defineCommand({
  flags: {
    '--against <baseline>':
      'a time, the name of a saved state or backup, a file, or cluster:NAME (default: ' +
      'latest, the newest from before each run of the latest recovery)',
    '--save [file]': 'save the state of the cluster for a later comparison: to this file, or beside the backups',
    ...STORE_FLAG,
    '--overwrite': 'with --save: replace an existing file',
    '--accept-reset': {
      help: 'record in the store that you accept a reset or the lost records of this cluster',
      conflicts: 'save',
    },
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr assess --save --cluster prod            # every minute, by cron',
    'kdr assess --cluster prod',
    'kdr assess --against 2026-11-23T02:59:00Z   # the newest from before then',
    'kdr assess --against full_backup_20261123_031500',
    'kdr assess --cluster west --against cluster:east   # what a mirror lacks',
    'kdr assess --output csv > lost.csv',
  ],
  formats: ['text', 'json', 'csv'],
})

type AssessInvocation = InvocationOf<typeof spec>

interface AssessRequest {
  readonly invocation: AssessInvocation
  readonly ports: ReadPorts
  /** The survey of the cluster as it is now. */
  readonly now: SavedSurvey
  /** The partitions that runs on this machine have restored from a backup. */
  readonly restored: readonly RestoredPartitionReport[]
  /** The recoveries of this cluster that are recorded on this machine, oldest first. */
  readonly recoveries: readonly RecordedRecovery[]
  readonly onProgress: (text: string) => void
}

interface AssessResult {
  readonly assessment: LossAssessment
  /** The baseline after which the assessment is named. */
  readonly against: ChosenBaseline
}

/** Compares the cluster with one baseline. If that is another cluster, the records of both are compared too. */
const assessAgainst = async (
  { invocation, ports, now, restored, onProgress }: AssessRequest,
  against: ChosenBaseline,
): Promise<AssessResult> => {
  onProgress(`comparing ${now.columns.highWatermark.length} partitions with ${against.name}`)
  const { assessLosses } = await import('../../../steps/checks/assess-loss.ts')
  const { signal } = invocation.interruption
  const reporterTopics = await readReporterTopics(ports, signal)
  const rollbacks = await toKnown(findRollbacksSince(invocation, ports, against, now), 'backup store', signal)
  const inputs = { against, now, restored, reporterTopics, ...(rollbacks.known && { rolledBack: rollbacks.value }) }
  const counted = await assessLosses(ports.kafka, inputs, signal)
  const assessment = rollbacks.known
    ? counted
    : mergeAssessments(counted, [], [`kdr could not compare the records with a backup: ${rollbacks.why}`])
  // `--against cluster:NAME` may name this very cluster. There are no records of another one to compare then.
  const isItself = against.name === now.cluster && against.survey.clusterId === now.clusterId
  if (against.kind !== 'cluster' || isItself) return { assessment, against }

  const partitions = await withWorld(withClusterName(invocation, against.name), 'read', (other) =>
    assessCopies(
      { source: other.ports, target: ports, clock: ports.clock },
      (read, total) => onProgress(`comparing records: ${formatThousands(read)} of about ${formatThousands(total)}`),
      signal,
    ),
  )
  // Judge by the compared records, because the offsets of a mirrored cluster can look complete while records are
  // missing.
  return { assessment: concludeAssessment({ ...assessment, partitions, changed: 0 }), against }
}

/**
 * Compares the cluster with a single baseline, usually the one that the operator has named. If a later recovery has
 * reported a loss that the comparison does not show, the result gets a doubt.
 */
const compareWithOneBaseline = async (
  request: AssessRequest,
  latestRuns: readonly RecordedRecovery[],
): Promise<AssessResult> => {
  const { invocation, now, restored, recoveries } = request
  const { assessment, against } = await assessAgainst(
    request,
    await findAssessBaseline(invocation, { now, restored, recovery: latestRuns[0] ?? null }),
  )
  const { time } = parseAgainstFlag(invocation)
  const laterRunsWithLoss = recoveries.filter(
    ({ began, lost, mayHaveLost }) => began > assessment.against.takenAt && (mayHaveLost || (lost ?? 0) > 0),
  )
  // A baseline says nothing about later records. So doubt one that is much older than the named time, or than a run
  // with a loss.
  const doubts = [
    ...(time === null
      ? []
      : listStaleBaselineDoubts(assessment, Math.min(time, now.takenAt), 'the time that you named')),
    ...laterRunsWithLoss.flatMap((recovery) => listBaselineDoubts(assessment, recovery, recoveries)),
  ]
  return { assessment: mergeAssessments(assessment, [], doubts), against }
}

/** Compares the cluster with the last baseline before each run of the latest recovery, and merges the results. */
const compareWithEachRun = async (
  request: AssessRequest,
  latestRuns: readonly RecordedRecovery[],
): Promise<AssessResult> => {
  const { invocation, now, recoveries } = request
  const resultsByBaseline = new Map<string, AssessResult>()
  const doubts: string[] = []
  for (const recovery of latestRuns) {
    // Count only the topics that were restored up to the next successful run. Later restores belong to a later failure.
    const until =
      latestRuns.find(({ began, verified }) => verified && began >= recovery.began)?.began ?? Number.POSITIVE_INFINITY
    const restored = request.restored.filter(({ restoredAt }) => restoredAt <= until)
    const against = await findAssessBaseline(invocation, { now, restored, recovery }).catch(
      onCode(null, 'nothing-to-compare'),
    )
    // Skip a run that has itself measured that it lost nothing, unless its baseline is a saved survey. A comparison
    // with a backup would add nothing to that measurement.
    if (against?.kind !== 'survey' && hasLostNothing(recovery)) continue
    if (against === null) {
      doubts.push(`there is no saved state and no backup from before run ${recovery.run}`)
      continue
    }

    const result = resultsByBaseline.get(against.name) ?? (await assessAgainst(request, against))
    resultsByBaseline.set(against.name, result)
    doubts.push(...listBaselineDoubts(result.assessment, recovery, recoveries))
  }

  const [first, ...others] = resultsByBaseline.values()
  // Nothing was compared if there was no recent recovery, or if the loop has skipped all of its runs.
  if (first === undefined) return compareWithOneBaseline(request, latestRuns)
  const assessment = mergeAssessments(
    first.assessment,
    others.map((each) => each.assessment),
    doubts,
  )
  return { assessment, against: (resultsByBaseline.get(assessment.against.name) ?? first).against }
}

/**
 * Compares the cluster with the baseline that `--against` names, or else with one baseline for each run. Throws
 * `nothing-to-compare`, `not-comparable` (both exit 7), and the errors of a missing or damaged survey or backup.
 */
const compareWithBaselines = (request: AssessRequest): Promise<AssessResult> => {
  const latestRuns = findLatestRecoveryRuns(request.recoveries, request.now.takenAt)
  return parseAgainstFlag(request.invocation).name === null
    ? compareWithEachRun(request, latestRuns)
    : compareWithOneBaseline(request, latestRuns)
}

/**
 * Takes a survey of the offsets of all partitions. Throws `cluster-not-seen` (exit 7) if that fails. The error advises
 * `kdr diagnose` only if a diagnosis would see more of the cluster.
 */
const captureOrExplain = async (world: World, signal: AbortSignal, isMinutely = false): Promise<SavedSurvey> => {
  try {
    return await captureSavedSurvey(world, signal, { isMinutely })
  } catch (error) {
    if (!(error instanceof KdrError) || error.code !== 'cluster-not-seen') throw error

    const unreachable = explainUnreachable(await world.observe(['members', 'brokers'], null, signal))
    if (unreachable === null) throw error
    throw new KdrError(error.text, {
      code: error.code,
      exit: error.exit,
      hint: unreachable.advice,
      cause: error.cause,
    })
  }
}

interface SavedSurveyLocation {
  readonly name: string
  readonly where: string
  readonly bytes: number
}

const saveSurveyToFile = (file: string, survey: SavedSurvey, overwrite: boolean): SavedSurveyLocation => {
  const text = serializeSavedSurvey(survey)
  const content = file.endsWith('.gz') ? gzipSync(text) : Buffer.from(text)
  writeOutputFile(file, content, overwrite)
  return { name: file, where: file, bytes: content.length }
}

/** Saves the survey to the store and deletes old surveys. If kdr may not delete them, the new one is still saved. */
const saveSurveyToStore = async (
  store: BackupStore,
  survey: SavedSurvey,
  { terminal, interruption }: Invocation,
): Promise<SavedSurveyLocation> => {
  const saved = await writeSavedSurvey(store, survey, interruption.signal)
  try {
    await pruneSavedSurveys(store, survey.cluster, survey.takenAt, interruption.signal)
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    // Say nothing about surveys under Object Lock. The lock expires, and a later call deletes them.
    if (error.code !== 'object-locked')
      printWrapped(terminal, `note: kdr could not delete old saved states: ${error.message}`)
  }
  return { ...saved, where: store.location }
}

const printSavedSurvey = (
  { terminal }: Invocation,
  survey: SavedSurvey,
  { name, where, bytes }: SavedSurveyLocation,
): void => {
  const partitions = survey.columns.highWatermark.length
  if (terminal.format === 'json')
    terminal.json({
      schema: 'kdr/survey-saved/1',
      name,
      store: where === name ? null : where,
      cluster: survey.cluster,
      takenAt: formatInstant(survey.takenAt),
      topics: survey.topics.length,
      partitions,
      groups: survey.groups?.length ?? null,
      bytes,
      missing: survey.missing,
    })
  else terminal.out(name)

  const size = `${plural(partitions, 'partition')} of ${plural(survey.topics.length, 'topic')}, ${formatBytes(bytes)}`
  if (!terminal.quiet) terminal.err(where === name ? size : `${size}, in ${where}`)
  for (const what of survey.missing) printWrapped(terminal, `incomplete: ${what}`)
}

/** Runs `kdr assess --save`. It saves a survey to the file that the flag names, or else to the backup store. */
const runSaveSurvey = async (invocation: AssessInvocation): Promise<ExitName> => {
  const { save, overwrite = false } = invocation.options
  const file = typeof save === 'string' ? save : undefined
  const chosenStore = file === undefined ? chooseBackupStore(invocation) : null
  const world = await openWorld({ ...invocation, gateRole: 'minutely' }, 'read')
  const busy = openBusyLine(invocation.terminal, await loadTextStyle(invocation.terminal))
  const store = chosenStore === null ? null : await openBackupStore(chosenStore, { create: true })

  try {
    busy.update('reading the offsets of every partition')
    const survey = await captureOrExplain(world, invocation.interruption.signal, true)
    const saved =
      store === null
        ? saveSurveyToFile(resolve(file ?? ''), survey, overwrite)
        : await saveSurveyToStore(store, survey, invocation)
    if (store !== null) await saveNodes(invocation, world, store, invocation.interruption.signal)
    busy.close()
    printSavedSurvey(invocation, survey, saved)
    if (chosenStore !== null) await noteBackup({ invocation, world, chosen: chosenStore }, 'saved state')
    return survey.missing.length === 0 ? 'ok' : 'backupIncomplete'
  } finally {
    busy.close()
    await Promise.allSettled([store?.close(), world.close()])
  }
}

/** Runs `kdr assess --accept-reset`. It changes nothing in the cluster, and deletes no backup. */
const acceptReset = async (invocation: AssessInvocation): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const chosen = chooseBackupStore(invocation)
  return withWorld(invocation, 'read', async (world) => {
    const { reset, smallLoss, deletions } = await noteLosses(
      toResetTarget({ invocation, world, chosen }),
      'acceptance',
      interruption.signal,
    )
    const before = reset?.name ?? smallLoss?.backup ?? deletions.topics[0]?.backup ?? null
    const text =
      before === null
        ? `Nothing to accept: ${chosen.where} shows no open reset or loss of ${world.name}.`
        : advise`Accepted: kdr no longer expects ${world.name} to have the data of ${reset?.source ?? `backup ${before}`}.
            To list the records, ACLs, users and settings that stay missing: ${kdr('assess', '--against', before)}`
    if (terminal.format === 'json') terminal.json({ schema: 'kdr/reset-accepted/1', cluster: world.name, before })
    else printWrapped(terminal, text, 'out')
    return 'ok' as const
  })
}

const EXIT_BY_VERDICT: Readonly<Record<PlainWord<LossAssessment['verdict']>, ExitName>> = {
  'nothing lost': 'ok',
  lost: 'lost',
  unknown: 'unknown',
}

export const run = async (invocation: AssessInvocation): Promise<ExitName> => {
  if (invocation.options.acceptReset) return acceptReset(invocation)
  if (invocation.options.save !== undefined) return runSaveSurvey(invocation)
  const { terminal, interruption, env } = invocation
  const style = await loadTextStyle(terminal)
  const world = await openWorld(invocation, 'read')
  const busy = openBusyLine(terminal, style)

  try {
    const runs = listRunSummaries((await openLocalState(env)).store)
    busy.update('reading the offsets of every partition')
    const now = await captureOrExplain(world, interruption.signal)
    busy.update('looking for an earlier saved state or backup')

    const past = { restored: listRestoredTopics(runs), recoveries: listRecordedRecoveries(runs, world.name) }
    const { assessment: found, against } = await compareWithBaselines({
      invocation,
      ports: world.ports,
      now,
      ...past,
      onProgress: (text) => busy.update(text),
    })
    busy.update('comparing settings, ACLs, users, quotas and schemas')
    const comparison = await compareWithBaseline(invocation, world, against, now)
    busy.close()
    const { assessment, repair } = await addGroupRepair(invocation, found)

    if (terminal.format === 'json') terminal.json(toAssessmentJson(assessment, comparison, repair))
    else if (terminal.format === 'csv') printLines(terminal, formatAssessmentCsv(assessment))
    else
      printLines(
        terminal,
        formatAssessment(assessment, comparison, {
          because: against.because,
          isStateSaved: against.isStateSaved,
          repair,
          commands: world.ports.platform.commands,
          style,
          columns: terminal.columns,
          verbose: terminal.verbose,
          selection: terminal.selection,
        }),
      )
    return EXIT_BY_VERDICT[toPlainWord(assessment.verdict)]
  } finally {
    busy.close()
    await world.close()
  }
}

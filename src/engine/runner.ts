// Starts and resumes runs. `executeRun` is the entry to the engine, and proceeds in this order:
//
// 1. Take the lock of the cluster, and write the start or the resume to the journal.
// 2. For a new run without a terminal, make a dry run first (the preflight), to find refusals and missing flags.
//    The engine's word for a dry run is "rehearsal".
// 3. For a new run, save a survey.
// 4. Execute the tasks in order (walk.ts and live.ts).
// 5. Whether the tasks have succeeded or not: judge the result, undo temporary changes, list those that are left,
//    choose the advice, run the team's own closing steps, and write the last line of the journal.

import { createHash } from 'node:crypto'
import { omitUndefined, pick } from '../collections.ts'
import { EXIT_CODES, errorMessage, hasCode, KdrError } from '../errors.ts'
import { fromAdviceRecord, kdr, spellCommands, trackCommands } from '../model/advice.ts'
import { ESCALATION_PERCENTS, type EscalationPercent } from '../model/escalation.ts'
import { shellQuote } from '../model/escaping.ts'
import { splitChecksum, withChecksum } from '../model/formats/checksum.ts'
import { nameCommand } from '../model/kdr-command.ts'
import { toKnown } from '../model/known.ts'
import { isAnyNodeDown, isMissedAnswer } from '../model/missed-answers.ts'
import { isSameCluster, type TargetIdentity } from '../model/node.ts'
import { formatRunId } from '../model/run-id.ts'
import { SAVED_SURVEY_FILE } from '../model/saved-survey.ts'
import type { Survey } from '../model/survey.ts'
import { callWithin, raceAbort } from '../ports/async.ts'
import type { AcquiredLock, RunFolder } from '../ports/run-store.ts'
import { formatDuration, type Millis, seconds } from '../units.ts'
import { BUILD_VERSION } from '../version.ts'
import { findAbandonment, runAbandonedError } from './abandonment.ts'
import { adviseAfterRun, concludeAdvice } from './advice.ts'
import { ApprovalMissingError } from './approval.ts'
import { askAgain, noteOnce } from './ask-again.ts'
import { explainChangedClusterId, explainChangedTarget } from './changed-target.ts'
import { buildRunStarted, RunContext } from './context.ts'
import type { JournalEntry } from './events.ts'
import { findIncidentRuns, type IncidentRun, omitRebuiltCluster } from './incident.ts'
import type { RunDeps, RunResult } from './interaction.ts'
import { Journal, readJournal, tryReadJournal } from './journal.ts'
import {
  decodeJournalValue,
  encodeJournalValue,
  fillMissingOptions,
  mapStrings,
  restoreRedactedOptions,
} from './journal-values.ts'
import { reportLeftChanges } from './left-changes/ending.ts'
import { createLiveInterpreter } from './live.ts'
import { watchForOutage } from './outage.ts'
import { RunHalt } from './outcome.ts'
import { findStepPosition, toOutlineField, withoutStepNumber } from './outline.ts'
import { finishOwnSteps } from './own-steps/ending.ts'
import { outlineOwnSteps, reconcileOwnSteps, requireAnsweredSteps, weaveOwnSteps } from './own-steps/placement.ts'
import { OwnStepRunner } from './own-steps/runner.ts'
import { startPaging } from './paging.ts'
import { createPlanner, planUngrantedLoss } from './plan.ts'
import { type RehearsalResult, rehearse } from './rehearsal.ts'
import { isRunFinal, replayJournal } from './run-state.ts'
import type { RunbookPart } from './task.ts'
import { noteOpenIntents, skipRemovedTasks } from './task-migration.ts'
import { undoTemporaryChanges } from './undo.ts'
import { addIncidentTime, judgeCompletedRun, judgeHaltedRun, judgeIncident } from './verdict.ts'
import { walkRunbook } from './walk.ts'

/**
 * Starts a timer that journals how much of the RTO is used, and returns a function that stops the timer.
 * Each percentage in `ESCALATION_PERCENTS` is reported once, even across resumes, and also during waits and
 * questions. The reports end when the last verification of the recovery has passed.
 */
const watchRto = (context: RunContext): (() => void) => {
  const { deps, past, journal } = context
  const { clock } = deps.ports
  const { rto, rpoWindow } = deps.scenario.objectives
  const stopped = new AbortController()
  const pendingPercents = ESCALATION_PERCENTS.filter((percent) => rto > 0 && !past.rtoMarks.has(percent))
  const recordMark = (percent: EscalationPercent, elapsed: Millis): void => {
    const { lostWindow } = context
    const loss = {
      rpoSeconds: lostWindow?.known === true ? lostWindow.value / 1000 : null,
      rpoTargetSeconds: rpoWindow === undefined ? null : rpoWindow / 1000,
    }
    const isRecorded = journal.tryRecord({
      type: 'rto.used',
      percent,
      elapsedSeconds: elapsed / 1000,
      rtoTargetSeconds: rto / 1000,
      ...loss,
    })
    if (!isRecorded) stopped.abort()
  }
  const reportDueMarks = (): void => {
    while (!stopped.signal.aborted && !context.clockStopped) {
      const [percent] = pendingPercents
      if (percent === undefined) return
      const elapsed = clock.now() - past.startedAt
      const timeToMark = (rto * percent) / 100 - elapsed
      if (timeToMark > 0) {
        clock.deadline(timeToMark, stopped.signal).addEventListener('abort', reportDueMarks, { once: true })
        return
      }
      pendingPercents.shift()
      recordMark(percent, elapsed)
    }
  }
  context.startClock = reportDueMarks
  reportDueMarks()
  return () => stopped.abort()
}

// Every run saves a survey before it changes anything. `kdr assess` later counts losses against it.

/**
 * Redacts the error messages in `missing`, the only part of a saved survey that can quote a secret. The rest stays as
 * it is: a redacted topic name would look like a lost topic, and a redacted number like lost records.
 */
const redactSavedSurvey = (text: string, redact: (text: string) => string): string => {
  const survey = splitChecksum(JSON.parse(text)).content as { readonly missing?: unknown }
  return `${JSON.stringify(withChecksum({ ...survey, missing: mapStrings(survey.missing, (why) => redact(spellCommands(why))) }))}\n`
}

async function* streamText(text: string): AsyncGenerator<Uint8Array> {
  yield Buffer.from(text)
}

/** Saves the survey before the run. If no broker answers or the disk is full, journals that and carries on. */
const saveBaselineSurvey = async ({ deps, world, journal }: RunContext): Promise<void> => {
  const { baseline, interrupt, redact, timeout } = deps
  if (baseline === undefined) return
  const noteMissingSurvey = (why: unknown) =>
    journal.record({
      type: 'note',
      kind: 'no-survey',
      // A cluster that is completely lost never answers.
      ...(deps.scenario.verdict === 'complete-loss' && { routine: true }),
      text: `the state of the cluster was not saved before the run, so ${nameCommand('assess')} needs an earlier one: ${errorMessage(why)}`,
    })

  if (timeout !== undefined)
    journal.record({
      type: 'note',
      kind: 'patience',
      text: `kdr saves the state of the cluster before the first step: this may take ${formatDuration(timeout)}`,
    })

  // The survey has its own deadline, which depends on the size of the cluster and on --timeout.
  const taken = await raceAbort(baseline(interrupt.signal), interrupt.signal)
    .then((text) => ({ text: redactSavedSurvey(text, redact) }))
    .catch((why: unknown) => ({ why }))
  interrupt.signal.throwIfAborted()
  if ('why' in taken) return noteMissingSurvey(taken.why)
  try {
    await world.saveFile(SAVED_SURVEY_FILE, streamText(taken.text))
  } catch (error) {
    if (!hasCode(error, 'no-room')) throw error
    noteMissingSurvey(error)
  }
}

/**
 * Computes a hash of the ids, effects and titles of the tasks, in order. A resume tells the operator if the
 * version that began the run had other tasks.
 */
const computePlanDigest = (parts: readonly RunbookPart[]): string => {
  const shape = (part: RunbookPart): unknown => {
    if (part.kind === 'step') return [part.id, part.effect, part.title]
    if (part.kind === 'phase') return [part.id, part.parts.map(shape)]
    return part.kind === 'choose'
      ? [part.id, part.branches.map((branch) => [branch.id, branch.parts.map(shape)])]
      : [part.id]
  }
  const text = JSON.stringify(parts.map(shape))
  return createHash('sha256').update(text).digest('hex').slice(0, 16)
}

/**
 * Runs a runbook from its first task, or resumes the run `resumed`. Throws, before any change, if the run cannot begin
 * or must not continue. Every other ending is a result.
 */
export const executeRun = <Options>(
  deps: RunDeps<Options>,
  resumed?: string,
  amend?: (options: Options) => Options,
): Promise<RunResult> => (resumed === undefined ? startRun(deps) : resumeRun(deps, resumed, amend))

/**
 * Finds the earlier runs for the same failure. Returns undefined if there are none, unless this run is the recovery of a
 * cluster.
 */
const findEarlierRuns = (deps: RunDeps<never>, target: TargetIdentity, resumed?: string) => {
  const { scenario, ports, store, incidentSources = { runs: store, healthyAt: null } } = deps
  const [{ runs }, now] = [incidentSources, ports.clock.now()]
  if (scenario.joinsIncident) return findIncidentRuns(incidentSources, target, now, resumed, scenario.abandons?.run)
  const earlier = scenario.findEarlierRuns?.(runs, deps.options, { target, now, own: resumed }) ?? []
  return earlier.length === 0 ? undefined : earlier.map((run) => ({ run, ...tryReadJournal(runs.find(run)) }))
}

/** The journal of a cluster's recovery names its earlier runs. That field also marks it as such a recovery. */
const listJournalledRuns = ({ scenario }: RunDeps<never>, earlier: readonly IncidentRun[] | undefined) =>
  scenario.joinsIncident ? earlier?.map(({ run }) => run) : undefined

const startRun = async <Options>(given: RunDeps<Options>): Promise<RunResult> => {
  const deps = { ...given, selection: trackCommands(given.selection) } as unknown as RunDeps<never>
  requireAnsweredSteps(deps.ownSteps)
  const target = await deps.ports.platform.identity(deps.interrupt.signal)
  const run = formatRunId(deps.ports.clock.now(), deps.scenario.id, deps.ports.clock.randomHex(3))
  const lock = await deps.lock.acquire(target, run, deps.takeOver)

  try {
    const earlier = findEarlierRuns(deps, target)
    const folder = deps.store.create(run)
    const journal = new Journal(folder, { ...deps, clock: deps.ports.clock, check: () => lock.check() })
    const parts = deps.scenario.steps(deps.options)
    // `fence` is the lock's fencing token.
    const { mode, pastRunsSeconds, config, clusterFlags } = deps
    const startDetails = {
      run,
      options: encodeJournalValue(deps.options, deps.selection),
      mode,
      pastRunsSeconds,
      fence: lock.holder.fence,
      planDigest: computePlanDigest(parts),
    }

    journal.record(
      buildRunStarted(deps, target, {
        ...startDetails,
        ...omitUndefined({
          config: config || undefined,
          clusterFlags,
          command: deps.typed?.words,
          ownSteps: outlineOwnSteps(deps.ownSteps),
          sharedIn: deps.sharing?.store,
          faultAt: deps.faultAt,
          earlierRuns: listJournalledRuns(deps, earlier),
        }),
      }),
    )

    if (deps.reason) journal.note(`reason: ${deps.reason}`)
    return await runLocked(deps, { folder, journal, parts, target, lock, earlier }, true)
  } finally {
    await deps.sharing?.end()
    await lock.release()
  }
}

const OPENING_ID_TIMEOUT_MS = seconds(5)

/** Returns null if no broker answers at once. The check before each change then compares the ids. */
const readOpeningClusterId = async ({ ports: { kafka, clock }, interrupt }: RunDeps<never>): Promise<string | null> => {
  const read = (signal: AbortSignal) => kafka.partialMetadata([], signal)
  const answer = callWithin(clock, OPENING_ID_TIMEOUT_MS, read, { parent: interrupt.signal })
  const metadata = await toKnown(answer, 'Metadata', interrupt.signal)
  return metadata.known ? metadata.value.clusterId : null
}

/**
 * Continues a run after a crash or a stop. The run keeps its original targets and options, with two exceptions:
 *
 * - `given` supplies the options that an older kdr did not have, and the secrets that the journal has redacted.
 * - `amend` replaces the paths of another machine, and adds what the operator confirms now.
 *
 * Throws before any change if the run must not continue.
 */
const resumeRun = async <Options>(
  given: RunDeps<Options>,
  run: string,
  amend = (options: Options) => options,
): Promise<RunResult> => {
  const folder = given.store.find(run)
  const past = loadRunState(folder)
  // `copy` is set if the journal came from the backup store, because a colleague began the run.
  const copy = folder.shared?.copy
  const options = amend(
    restoreRedactedOptions(
      fillMissingOptions(decodeJournalValue(past.options), given.options),
      given.options,
    ) as Options,
  )
  const { ownSteps, notes } = reconcileOwnSteps(past.ownSteps ?? [], given.ownSteps)
  requireAnsweredSteps(ownSteps)
  const selection = {
    ...trackCommands(
      given.selection,
      readJournal(folder).lines.flatMap(({ lines = [] }) => lines),
    ),
    typed: past.command,
  }
  const scenario = { ...given.scenario, objectives: { ...given.scenario.objectives, ...past.objectives } }
  const deps = { ...given, scenario, options, ownSteps, selection } as unknown as RunDeps<never>

  const target = await deps.ports.platform.identity(deps.interrupt.signal)
  const changed = isSameCluster(target, past.identity)
    ? explainChangedClusterId(past, past.clusterId && (await readOpeningClusterId(deps)))
    : explainChangedTarget(past, target)
  if (changed !== null) throw new KdrError(changed.why, { code: 'target-changed', exit: 'refused', hint: changed.hint })
  if (past.finished !== null && isRunFinal(past.finished))
    throw new KdrError(`run ${run} has finished: ${past.finished.outcome}`, {
      code: 'run-finished',
      exit: 'usage',
      hint: kdr('runs', 'show', run),
    })

  const parts = deps.scenario.steps(deps.options)
  const lock = await deps.lock.acquire(target, run, deps.takeOver)
  try {
    const abandonment = findAbandonment(deps.store, run)
    if (abandonment !== null) throw runAbandonedError(run, abandonment)
    deps.scenario.checkOtherRuns?.(deps.incidentSources?.runs ?? deps.store, target, run)
    const journal = new Journal(folder, { ...deps, clock: deps.ports.clock, check: () => lock.check() })
    const earlier = findEarlierRuns(deps, target, run)
    journal.record({
      type: 'run.resumed',
      kdrVersion: BUILD_VERSION,
      ...omitUndefined({ location: target.location, pairLocations: target.pairLocations }),
      mode: deps.mode,
      actor: deps.actor,
      fence: lock.holder.fence,
      reason: deps.reason ?? null,
      ...(copy && { copy: copy.complete ? 'complete' : 'incomplete' }),
      ...omitUndefined({ sharedIn: deps.sharing?.store, earlierRuns: listJournalledRuns(deps, earlier) }),
      ...toOutlineField(deps.scenario.outline),
    })

    if (copy?.complete === false)
      journal.note(`the journal may lack the last steps of ${copy.by}: kdr checks each step before it acts`)
    if (past.hasOtherVersion && computePlanDigest(parts) !== past.planDigest)
      journal.note('another version of kdr began this run: kdr runs new steps and skips removed ones')
    for (const note of notes) journal.note(note)

    return await runLocked(deps, { folder, journal, parts, target, lock, earlier }, false)
  } finally {
    await deps.sharing?.end()
    await lock.release()
  }
}

/**
 * Reads the state of a run from its journal. Throws `journal-corrupt` (exit 21) if the journal's hash chain is broken.
 */
export const loadRunState = (folder: RunFolder) => {
  const contents = readJournal(folder)
  const past = contents.broken === null ? replayJournal(contents.lines) : null
  if (past !== null) return past
  throw new KdrError(`the journal of ${folder.id} is corrupted: ${contents.broken ?? 'it does not begin with a run'}`, {
    code: 'journal-corrupt',
    exit: 'corrupt',
    hint: `inspect ${folder.path}; start a new run with --take-over ${shellQuote(folder.id)}`,
  })
}

interface LockedRun {
  readonly folder: RunFolder
  readonly journal: Journal
  readonly parts: readonly RunbookPart[]
  readonly target: TargetIdentity
  readonly lock: AcquiredLock
  readonly earlier: readonly IncidentRun[] | undefined
}

/** Executes a run whose lock is taken, from its first task to its last journal line. `fresh` is false at a resume. */
const runLocked = async (
  deps: RunDeps<never>,
  { folder, journal, parts, target, lock, earlier }: LockedRun,
  fresh: boolean,
): Promise<RunResult> => {
  // Use this machine's names for the cluster. A colleague who began the run may have had other names for it.
  const past = { ...loadRunState(folder), ...pick(target, ['cluster', 'identity']), location: target.location }
  const isRepair = deps.scenario.restoresData === false
  const context = new RunContext(
    deps,
    folder,
    journal,
    lock,
    past,
    parts,
    isRepair ? omitRebuiltCluster(earlier ?? []) : earlier,
  )
  // A drill has reached the cluster before it broke it.
  if (deps.faultAt !== undefined) context.answers.assumeContact()
  deps.sharing?.begin(folder, lock.targets ?? [target], (text) => journal.tryRecord({ type: 'note', text }))
  // At a terminal, each question comes with the list of the remaining changes. A run without a terminal needs that list
  // only if it stops at a loss that no flag approves. kdr then names the later losses too, so that the operator can add
  // all flags at once.
  context.planFrom =
    deps.approver.needsPlan === true ? createPlanner(context) : (change) => planUngrantedLoss(context, change)
  const pager = startPaging(context, earlier)
  const stopRtoWatch = watchRto(context)
  const ownStepRunner = new OwnStepRunner(context, folder)

  const walk = async (): Promise<void> => {
    try {
      if (fresh) {
        await runPreflight(context)
        await saveBaselineSurvey(context)
      } else skipRemovedTasks(context)
    } finally {
      // `sharing.begin` has started to take a second lock, in the backup store, in the background. Wait for its result
      // now, even if the preflight has failed: if a colleague holds that lock, this is the more useful error.
      await deps.sharing?.confirm('start')
    }
    ownStepRunner.requireManualAnswers()
    await walkRunbook(
      weaveOwnSteps(parts, deps.ownSteps),
      watchForOutage(
        context,
        createLiveInterpreter(context, (step, key) => ownStepRunner.run(step, key)),
      ),
    )
    // A resumed run skips the items of a loop that need no more work, such as a broker that is healthy by now. Run the
    // team's own steps that are still due for those items, and note the changes whose end was never journalled.
    await ownStepRunner.runLeftovers()
    noteOpenIntents(context)
  }

  const thrown = await walk().then(
    () => null,
    (error: unknown) => ({ error }),
  )
  stopRtoWatch()

  const stoppedAt = thrown === null ? undefined : findStepPosition(deps.scenario.outline, journal.stepNumber)
  const ended = thrown === null ? judgeCompletedRun(context) : judgeHaltedRun(context, thrown.error)
  await undoTemporaryChanges(context)
  const judged = await reportLeftChanges(context, folder, ended)
  const withIncident = earlier === undefined ? judged : await judgeIncident(context, judged, earlier)
  const withOwnSteps = await finishOwnSteps(context, ownStepRunner, {
    ...addIncidentTime(context, folder, withIncident, earlier),
    hint: await adviseAfterRun(context, withIncident),
  })

  context.samples.flush()
  const advised = concludeAdvice(context, withOwnSteps, thrown?.error)
  const { exit, examined, ...result } = spellCommands(
    { run: folder.id, ...withOwnSteps, ...advised, ...omitUndefined({ stoppedAt }) },
    deps.selection,
  )
  recordRunFinished(journal, { type: 'run.finished', ...result, examined, exitCode: EXIT_CODES[exit].code })
  await pager?.close()
  journal.close()

  // An unexpected error is a bug in kdr. The run has been closed as usual, and the command now reports the stack.
  if (thrown !== null && exit === 'failed' && !(thrown.error instanceof RunHalt || thrown.error instanceof KdrError))
    throw thrown.error
  const { last: survey, finding } = context.surveyMemory
  return { ...result, exit, survey, finding, gates: context.gates }
}

/** Shows how a run ended, even if the journal can no longer be written. */
const recordRunFinished = (journal: Journal, entry: JournalEntry): void => {
  try {
    journal.recordEnding(entry)
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    journal.show(entry)
  }
}

/** Rehearses the run and shows only its progress and what the operator must do first, but no plan. */
const rehearseQuietly = (deps: RunDeps<never>, journal: Journal): Promise<RehearsalResult> =>
  rehearse({
    ...deps,
    events: (event) => {
      if (event.type === 'step.progress') deps.events(withoutStepNumber(event))
      else if (event.type === 'todo.foreseen') journal.tryRecord({ type: event.type, followUps: event.followUps })
    },
  })

/**
 * Makes a dry run before a run without a terminal, and throws if a task would refuse or an approval flag is missing.
 */
const runPreflight = async (context: RunContext): Promise<void> => {
  const { approver } = context.deps
  // Only an approver without a terminal has `missingFlags`. At a terminal, the operator decides at each task.
  if (approver.missingFlags === undefined) return
  let firstSurvey: Survey | undefined
  const rehearsal = await rehearseWithRetry(context, (now) => {
    firstSurvey ??= now
  })
  if (context.deps.scenario.probesFirst && rehearsal.verdict.cause === 'nothing-to-recover') return
  const { outcome } = rehearsal
  const isRefused = outcome === 'refused' || outcome === 'unknown'
  const missing = isRefused ? [] : approver.missingFlags(rehearsal.gates)
  if (!isRefused && missing.length === 0) return

  // No task will see the cluster, but a later run needs to know which nodes were down.
  if (firstSurvey !== undefined && context.deps.scenario.joinsIncident) context.samples.take(firstSurvey)
  if (!isRefused) throw new ApprovalMissingError(missing, rehearsal.gates)
  const hint = rehearsal.advice && fromAdviceRecord(rehearsal.advice)
  throw new RunHalt(rehearsal.why, outcome, rehearsal.exit, hint, rehearsal.verdict)
}

/** Makes a dry run, and repeats it while it could not read something that it needs. */
const rehearseWithRetry = async (context: RunContext, onSurvey: (now: Survey) => void): Promise<RehearsalResult> => {
  const { deps, world, answers } = context
  let isInOutage = false
  const observe: typeof deps.observe = async (...args) => {
    const now = await deps.observe(...args)
    answers.noteSurvey(now)
    onSurvey(now)
    isInOutage = isAnyNodeDown(now)
    return now
  }
  const attempt = async () => {
    try {
      const result = await rehearseQuietly({ ...deps, observe, incident: world.incident }, context.journal)
      // The survey may be hours old by now, and the wait counts from the end of the dry run.
      if (result.survey !== null) answers.noteSurvey(result.survey)
      return result
    } catch (error) {
      if (!isMissedAnswer(error) || !answers.hasContact) throw error
      // A node that is down may be the reason. kdr then waits only for the cluster to settle.
      if (!isInOutage) answers.noteError(error, 'survey')
      return { error, lacksData: true, why: errorMessage(error) }
    }
  }
  const last = await askAgain(
    context,
    attempt,
    ({ lacksData, why }) => (lacksData ? { unknown: why } : null),
    noteOnce(context),
  )
  if ('error' in last) throw last.error
  return last
}

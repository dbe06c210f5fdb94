// Decides what kdr advises the operator to do after a run. The advice is called the run's hint.
//
// 1. The task that ended the run may give a hint of its own.
// 2. If that hint names no repair, or the run was refused, kdr diagnoses the cluster again and advises the command that
//    the diagnosis names (`adviseAfterRun`).
// 3. Otherwise kdr advises a resume. A plain resume is advised only if it can end differently: after an interruption, a
//    timeout or missing information, and never twice for the same failure.
// 4. Finally, `concludeAdvice` keeps a refused command from advising itself, and adds the flags of a missing approval.
//
// If the run has failed to start a broker that is still down, the advice names it (`adviseOnFailedStarts`).
// If a node fails during a restore, the restore advises its recovery, and that recovery advises the resume.

import { compact, unique } from '../collections.ts'
import type { AdvisedCommand } from '../message.ts'
import {
  type AdviceRecord,
  advise,
  asNext,
  findReferral,
  formatKdrCommand,
  fromAdviceRecord,
  getNextCommand,
  getReferral,
  kdr,
  type Message,
  pinAdvice,
  toAdviceRecord,
} from '../model/advice.ts'
import { MACHINE_FLAGS, omitFlags, splitShellWords } from '../model/kdr-command.ts'
import { decodeRecovery } from '../model/recovery.ts'
import { DIAGNOSIS_ASPECTS, nameNextCommand, needsServerRepair, type Survey } from '../model/survey.ts'
import { keepChoices } from '../model/typed-command.ts'
import { isIncomplete } from '../model/verdict.ts'
import { ApprovalMissingError, joinGrantFlags } from './approval.ts'
import type { RunContext } from './context.ts'
import type { RehearsalDeps } from './interaction.ts'
import { expectsRunningNodes } from './outage.ts'
import type { JudgedRun } from './verdict.ts'

type AdviceDeps = Pick<RehearsalDeps<never>, 'scenario' | 'options' | 'observe' | 'diagnose' | 'interrupt' | 'typed'>

/** Rewords a hint so that a repair by hand comes first. None of its commands is then shown as the next one. */
const afterRepair = (hint: Message): Message => advise`repair the cause above, then ${hint}`

/**
 * Returns the advice to resume the run, or null if a resume makes no sense after this exit. `past` is the state that
 * the journal had when this process began. `cure` is what a person has to do first.
 */
const adviseResume = ({ past, failure }: RunContext, { exit }: JudgedRun, cure = failure?.repair): Message | null => {
  if (exit !== 'stopped' && exit !== 'failed' && exit !== 'unknown') return null
  const resume = kdr('runs', 'resume', past.run)
  if (failure === null) return resume
  const repair = cure ? advise`${asNext(cure)}. To continue: ${resume}` : null
  if (past.lastFailure?.key === failure.key && past.lastFailure.kind === failure.kind)
    return advise`this run has ended like this before: ${repair ?? advise`repair the cause above by hand, then ${resume}`}`
  if (repair !== null) return repair
  return failure.kind === 'deadline' || failure.kind === 'unknown' ? resume : afterRepair(resume)
}

/**
 * Diagnoses a survey. Returns the command that the diagnosis advises, whether that is this run's own command, and any
 * repair that a person must make.
 */
const askDiagnosis = ({ scenario, options, diagnose }: AdviceDeps, now: Survey) => {
  const diagnosis = diagnose(now)
  const { recovery, next, instead: manualRepair, verdict } = diagnosis
  return {
    diagnosis,
    command: recovery === null ? null : formatKdrCommand(nameNextCommand(next, now)),
    isThisRun: recovery !== null && scenario.isOwnRecovery?.(recovery, options) === true,
    byHand: recovery === null && verdict !== 'unknown' ? manualRepair : null,
    isQuorumFirst: verdict === 'zookeeper',
  }
}

const canAskDiagnosis = ({ scenario, interrupt }: AdviceDeps): boolean =>
  scenario.isOwnRecovery !== undefined && !interrupt.signal.aborted

/** Tells whether a hint names a repair. A hint that only refers to the diagnosis does not. */
const namesRepair = (hint: Message | null): boolean => hint !== null && getReferral(hint) !== 'diagnose'

/** Returns the advice that replaces `hint` after a refusal, or null if `hint` should stay. */
const overruleRefusalHint = async (deps: AdviceDeps, hint: Message | null): Promise<Message | null> => {
  // A run that restores a whole cluster knows more than this diagnosis would: it has also read the unused volumes, the
  // deployment and the backup. So the repair that it names stays.
  if (!canAskDiagnosis(deps) || (deps.scenario.restoresData === true && namesRepair(hint))) return null
  // Like `kdr diagnose`, this survey reuses nothing from an earlier one.
  const now = await deps.observe(DIAGNOSIS_ASPECTS, null, deps.interrupt.signal).catch(() => null)
  if (now === null) return hint === null ? kdr('diagnose') : null

  const { command, isThisRun, byHand } = askDiagnosis(deps, now)
  if (command !== null && !isThisRun) return command
  // The diagnosis would only lead back to this command.
  if (isThisRun && hint !== null && findReferral(getNextCommand(hint)) === 'diagnose') return afterRepair(hint)
  if (namesRepair(hint)) return null
  return isThisRun ? afterRepair(kdr('diagnose')) : (byHand ?? kdr('diagnose'))
}

/** Returns the hint for a refused run or dry run that has changed nothing. `hint` comes from the task that refused. */
export const adviseAfterRefusal = async (deps: AdviceDeps, hint: Message | null): Promise<Message | null> =>
  (await overruleRefusalHint(deps, hint)) ?? hint

/** Returns the repair that a restore needs before its resume, if a node has failed under it. Otherwise returns null. */
const adviseRepairBeforeResume = async (context: RunContext, end: JudgedRun): Promise<Message | null> => {
  const { deps, past, failure } = context
  const hasFailed = failure !== null || end.outcome === 'unknown' || end.outcome === 'failed'
  if (!hasFailed || !context.changed || !expectsRunningNodes(context) || deps.interrupt.signal.aborted) return null
  const now = await deps.observe(DIAGNOSIS_ASPECTS, null, deps.interrupt.signal).catch(() => null)
  // Without a platform, kdr can start no node.
  if (now === null || !now.members.known || now.members.value.length === 0) return null
  const diagnosis = deps.diagnose(now)
  if (!needsServerRepair(diagnosis)) return null

  const { command, byHand } = askDiagnosis(deps, now)
  if (diagnosis.verdict === 'complete-loss') return command ?? byHand
  const resume = kdr('runs', 'resume', past.run)
  if (command === null) return byHand && advise`${byHand}. Then continue the restore: ${resume}`
  context.journal.tryRecord({
    type: 'note',
    text: advise`repair the cluster first, then continue with ${resume}. ${kdr('recover')} does both`,
  })
  return command
}

/** Returns the resume of a restore, if this run has repaired the servers under it. Otherwise returns null. */
const adviseWaitingRestore = ({ deps, surveyMemory: { last } }: RunContext, end: JudgedRun): Message | null => {
  const isRepaired = end.exit === 'ok' || end.exit === 'breached' || end.verdict.cause === 'nothing-to-recover'
  if (!isRepaired || last === null || !canAskDiagnosis(deps) || deps.scenario.restoresData === true) return null
  const restore = deps.findWaitingRestore?.(last) ?? null
  return restore === null || needsServerRepair(deps.diagnose(last)) ? null : kdr('runs', 'resume', restore)
}

/**
 * Returns the advice if a broker that this run has failed to start is still down. Otherwise returns null. The task that
 * has ended the run may be about another broker, and may only have run into the absence of this one.
 */
const adviseOnFailedStarts = async (context: RunContext, end: JudgedRun): Promise<Message | null> => {
  const { deps, world, failure, failedStarts } = context
  const { adviseOnFailedNodes } = deps.scenario
  if (failure === null || failedStarts.size === 0 || !adviseOnFailedNodes || !canAskDiagnosis(deps)) return null
  // Guards know nothing of this run. Other tasks with a repair of their own check for missing brokers, or have an
  // error.
  const hasOwnRepair = namesRepair(end.hint) && getReferral(end.hint) !== 'doctor'
  if (hasOwnRepair && failure.kind !== 'refused') return null
  const now = await world.survey(DIAGNOSIS_ASPECTS).catch(() => null)
  const cures = now && adviseOnFailedNodes(now, [...failedStarts.keys()])
  if (now === null || cures === null) return null

  const { command, isThisRun, byHand, isQuorumFirst } = askDiagnosis(deps, now)
  if (command !== null && (failure.isSecondFailure || !isThisRun))
    return advise`first run ${asNext(command)}. Then, ${cures}`
  // The diagnosis of the brokers names those that are down.
  if (byHand !== null) return isQuorumFirst ? advise`${asNext(byHand)}. Then, ${cures}` : byHand
  const resume = adviseResume(context, end, cures)
  if (resume === null || failure.forceOffer === null) return resume
  return advise`${asNext(resume)}. If the repair is impossible, ${failure.forceOffer}`
}

/** Returns the hint for a run that has ended, or null if there is nothing to advise. */
export const adviseAfterRun = async (context: RunContext, end: JudgedRun): Promise<Message | null> => {
  const { deps, world, failure, surveyMemory } = context
  const aboutRestore = (await adviseRepairBeforeResume(context, end)) ?? adviseWaitingRestore(context, end)
  const aboutNodes = aboutRestore ?? (await adviseOnFailedStarts(context, end))
  if (aboutNodes !== null) return aboutNodes

  if (end.verdict.cause === 'slow-writes')
    return (surveyMemory.last && deps.scenario.adviseOnSlowWrites?.(surveyMemory.last, deps.options)) ?? kdr('diagnose')

  // A second failure is one that this run is not about, such as another broker that dies during the recovery.
  const isSecondFailure = failure?.isSecondFailure === true
  if (end.outcome === 'refused' && !isSecondFailure) {
    const advice = await overruleRefusalHint(deps, end.hint)
    // The refusal came from the dry run that precedes an unattended run, which shows no tasks. Print the refusing
    // task's own advice too, because the operator may know that it fits better than the diagnosis.
    if (failure === null && namesRepair(end.hint) && advice !== null)
      context.journal.tryRecord({ type: 'note', text: advise`the step that refused advises: ${end.hint}` })
    return advice ?? end.hint
  }

  const fallback = end.hint ?? adviseResume(context, end)
  // A task that could not read something only refers to `kdr doctor`, and does not know why. The cause may be a second
  // failure.
  const lacksData = failure !== null && getReferral(end.hint) === 'doctor'
  if (!canAskDiagnosis(deps) || deps.scenario.restoresData === true || (namesRepair(end.hint) && !lacksData))
    return fallback

  const isRecovered = end.exit === 'ok' || end.exit === 'breached' || isIncomplete(end.verdict)
  if (!isRecovered && failure === null) return fallback

  // If the task asks for a repair, it may have stopped waiting for replicas that do not catch up. Only the full survey
  // of a diagnosis reads their lag.
  const needsCauses = isSecondFailure || lacksData || failure?.repair != null
  // The last task of a recovery has just surveyed the cluster.
  const now = isRecovered
    ? surveyMemory.last
    : await world.survey(needsCauses ? DIAGNOSIS_ASPECTS : undefined).catch(() => null)
  if (now === null) return fallback

  const { diagnosis, command, isThisRun, byHand } = askDiagnosis(deps, now)
  const leftToDo = isRecovered && deps.scenario.adviseAfterRecovery?.(now, diagnosis, deps.options)
  if (leftToDo) return leftToDo

  // The diagnosis wins if it names another command. If it names this run's own, a resume is better than a new run,
  // except after a second failure.
  if (command !== null && (isSecondFailure || !isThisRun)) return command
  if (isRecovered) return fallback
  if (byHand !== null) return byHand
  if (isSecondFailure) return kdr('diagnose')
  return command !== null && !lacksData ? (adviseResume(context, end) ?? afterRepair(command)) : fallback
}

/**
 * The flags that only select the cluster, the files or the output. Two commands that differ only in these are the same.
 */
const SELECTING_FLAGS = [...MACHINE_FLAGS, '--cluster', '--store', '--timeout', '--deployment', '--output', '-o']

/**
 * Tells whether the advised command is the one that is running now. `resumed` is the id of the run that this process
 * has resumed, if any.
 */
const isOwnCommand = ({ scenario, options, typed }: AdviceDeps, command: AdvisedCommand, resumed: string | null) => {
  const advised = omitFlags(command.words, SELECTING_FLAGS)
  if (resumed !== null) return ['runs resume', `runs resume ${resumed}`].includes(advised.join(' '))
  const { words, choices = [] } = keepChoices(command, typed?.words)
  const [repeated, typedWords] = [[...words, ...choices], typed?.words ?? []].map((all) =>
    omitFlags(all, SELECTING_FLAGS).filter((word) => !['--dry-run', '-n', '-v'].includes(word)),
  )
  // A further flag, such as --gone, makes it a different command. So does a flag that the advice leaves out.
  const recovery = command.omits ? null : decodeRecovery({ words: advised })
  return (
    repeated?.join() === typedWords?.join() ||
    (recovery?.isPlain === true && scenario.isOwnRecovery?.(recovery, options) === true)
  )
}

/**
 * Rewrites a hint that would advise the very command that has just been refused. Such hints arise because tasks and
 * guards are shared, and do not know which command runs them. If the run has acted, the result advises the diagnosis,
 * which may find something new. Otherwise it asks for a repair first.
 */
export const avoidOwnCommand = (deps: AdviceDeps, hint: Message | null, run?: RunContext): Message | null => {
  const command = hint === null ? null : toAdviceRecord(hint).command
  if (hint === null || command === null || !isOwnCommand(deps, command, run?.past.isResumed ? run.past.run : null))
    return hint
  return run?.hasActed && command.isNext ? kdr('diagnose') : afterRepair(hint)
}

interface FinalAdvice {
  readonly hint: Message | null
  readonly advice: AdviceRecord | null
}

/** Of a longer text, kdr keeps this many lines at the start, and at the end, where a table has its largest losses. */
const LOSS_NOTES = { first: 10, last: 26 } as const
const MAX_GROUP_NOTES = 3

/**
 * Journals the text of the unanswered questions about a loss. Without a terminal the operator has not seen them, and
 * the advised command would accept that loss.
 */
const journalLossQuestions = ({ journal }: RunContext, { gates }: ApprovalMissingError): void => {
  const losses = gates.filter(({ effect }) => effect === 'lose-data')
  // The last line of a question is about the consumer groups, if any is affected. It must not be cut off.
  const groupWarnings = unique(losses.flatMap(({ groups, text }) => (groups === undefined ? [] : text.slice(-1))))
  const lines = losses.flatMap(({ text }) =>
    text.filter((line) => !groupWarnings.includes(line)).map((line) => line.trim()),
  )
  const omittedCount = lines.length - LOSS_NOTES.first - LOSS_NOTES.last
  const shown = compact([
    ...lines.slice(0, LOSS_NOTES.first),
    omittedCount > 0 && `and ${omittedCount} more lines, which a terminal shows`,
    ...lines.slice(LOSS_NOTES.first).slice(-LOSS_NOTES.last),
    ...groupWarnings.slice(0, MAX_GROUP_NOTES),
  ])
  for (const line of shown) journal.tryRecord({ type: 'note', text: `to approve: ${line}` })
}

/**
 * Advises the whole command again, with the given and the missing approval flags. After a change it advises a resume
 * instead, because a new run may find nothing to recover.
 */
const adviseApproval = (context: RunContext, error: ApprovalMissingError): FinalAdvice | null => {
  const { deps, changed, past } = context
  const words = changed ? ['runs', 'resume', past.run] : deps.typed?.words
  if (words === undefined) return null
  journalLossQuestions(context, error)

  const flags = splitShellWords(joinGrantFlags([...(deps.typed?.grants ?? []), ...error.flags]))
  const command: AdvisedCommand = { words: [...words, '--non-interactive', ...flags], hasCluster: true }
  const advice = error.isManual
    ? { command: null, text: ['do each step after --step by hand (=skip leaves one out), then run ', command] }
    : { command, text: [command] }
  return { hint: changed ? fromAdviceRecord(advice) : (error.hint ?? null), advice }
}

/** Returns the final hint of a run, both as a message and as data. `error` is what ended the run early, if any. */
export const concludeAdvice = (context: RunContext, end: JudgedRun, error: unknown): FinalAdvice => {
  const { deps, failure } = context
  const isRefusal =
    end.outcome === 'refused' ||
    (end.outcome === 'stopped' && (failure?.kind === 'refused' || failure?.kind === 'blocked'))
  // After a second, unrelated failure, the same command is good advice, because a new run would handle that failure
  // too.
  const runHint = isRefusal && failure?.isSecondFailure !== true ? avoidOwnCommand(deps, end.hint, context) : end.hint

  const approval =
    error instanceof ApprovalMissingError && getReferral(end.hint) === 'approval'
      ? adviseApproval(context, error)
      : null
  const { hint, advice } = approval ?? { hint: runHint, advice: runHint === null ? null : toAdviceRecord(runHint) }

  // A failover works on two clusters, so its advice also stores the flags that select the cluster.
  return { hint, advice: advice && pinAdvice(advice, deps.selection, deps.selection?.cluster?.pair !== undefined) }
}

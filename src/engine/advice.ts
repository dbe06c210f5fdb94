// What to do after a run. After a refusal, the diagnosis names the next command. A resume is advised alone only where it
// can end differently: after an interruption, a timeout or missing information, and not twice for the same reason.

import { formatKdrCommand, kdr } from '../model/kdr-command.ts'
import { DIAGNOSIS_ASPECTS, nameNextCommand, type Survey } from '../model/survey.ts'
import { isIncomplete } from '../model/verdict.ts'
import type { RunContext } from './context.ts'
import type { RehearsalDeps } from './interaction.ts'
import type { JudgedRun } from './verdict.ts'

type AdviceDeps = Pick<RehearsalDeps<never>, 'scenario' | 'options' | 'observe' | 'diagnose' | 'interrupt'>

const adviseResume = ({ past, failure }: RunContext, { exit }: JudgedRun): string | null => {
  if (exit !== 'stopped' && exit !== 'failed' && exit !== 'unknown') return null
  const resume = kdr('runs', 'resume', past.run)
  if (failure === null) return resume
  if (past.lastFailure?.key === failure.key && past.lastFailure.kind === failure.kind)
    return `this run has ended like this before: repair the cause above by hand, then ${resume}`
  return failure.kind === 'deadline' || failure.kind === 'unknown' ? resume : `repair the cause above, then ${resume}`
}

const askDiagnosis = ({ scenario, options, diagnose }: AdviceDeps, now: Survey) => {
  const { next, instead, verdict } = diagnose(now)
  return {
    command: next.length === 0 ? null : formatKdrCommand(nameNextCommand(next, now)),
    isThisRun: next.length > 0 && scenario.isOwnCommand?.(next, options) === true,
    byHand: next.length === 0 && verdict !== 'unknown' ? instead : null,
  }
}

const canAskDiagnosis = ({ scenario, interrupt }: AdviceDeps): boolean =>
  scenario.isOwnCommand !== undefined && !interrupt.signal.aborted

/** A step that only refers to the diagnosis knows no repair. */
const namesRepair = (hint: string | null): boolean => hint !== null && hint !== kdr('diagnose')

/** For a run or a dry run that has changed nothing. `hint` is that of the step that refused. */
export const adviseAfterRefusal = async (deps: AdviceDeps, hint: string | null): Promise<string | null> => {
  // A rebuild has also read the unused volumes, the deployment and the backup, which this survey lacks.
  if (!canAskDiagnosis(deps) || (deps.scenario.restoresData === true && namesRepair(hint))) return hint
  // Like `kdr diagnose`, it builds on no earlier survey.
  const now = await deps.observe(DIAGNOSIS_ASPECTS, null, deps.interrupt.signal).catch(() => null)
  if (now === null) return hint ?? kdr('diagnose')
  const { command, isThisRun, byHand } = askDiagnosis(deps, now)
  if (command !== null && !isThisRun) return command
  if (namesRepair(hint)) return hint
  return isThisRun ? `repair the cause above, then ${kdr('diagnose')}` : (byHand ?? kdr('diagnose'))
}

/** The line after `Next:`; null: there is nothing to say. */
export const adviseAfterRun = async (context: RunContext, end: JudgedRun): Promise<string | null> => {
  const { deps, world, failure, surveyMemory } = context
  const isSecondFailure = failure?.isSecondFailure === true
  if (end.outcome === 'refused' && !isSecondFailure) {
    const advice = await adviseAfterRefusal(deps, end.hint)
    // The rehearsal of an unattended run shows no step, and the operator may know more than the diagnosis.
    if (failure === null && namesRepair(end.hint) && advice !== end.hint)
      context.journal.tryRecord({ type: 'note', text: `the step that refused advises: ${end.hint}` })
    return advice
  }
  const fallback = end.hint ?? adviseResume(context, end)
  if (!canAskDiagnosis(deps) || deps.scenario.restoresData === true || namesRepair(end.hint)) return fallback
  const isRecovered = end.exit === 'ok' || end.exit === 'breached' || isIncomplete(end.verdict)
  if (!isRecovered && failure === null) return fallback
  // The last step of a recovery has just surveyed the cluster.
  const now = isRecovered
    ? surveyMemory.last
    : await world.survey(isSecondFailure ? DIAGNOSIS_ASPECTS : undefined).catch(() => null)
  if (now === null) return fallback
  const { command, isThisRun, byHand } = askDiagnosis(deps, now)
  if (command !== null && (isSecondFailure || !isThisRun)) return command
  if (isRecovered) return fallback
  if (byHand !== null) return byHand
  if (isSecondFailure) return kdr('diagnose')
  return isThisRun ? (adviseResume(context, end) ?? `repair the cause above, then ${command}`) : fallback
}

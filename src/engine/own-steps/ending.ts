// Finishes a team's own steps at the end of a run: runs those that are placed after the run, and reports every one that
// is not done. For example, if one step has silenced the alerts and the step that enables them again has not run, the
// operator must learn that.
import { compact, unique } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, asNext, kdr } from '../../model/advice.ts'
import { isAfterRun, type OwnStep } from '../../model/own-steps.ts'
import { isIncomplete, listOwnStepRemarks, nameOutcome } from '../../model/verdict.ts'
import type { RunContext } from '../context.ts'
import type { JournalLine } from '../journal.ts'
import { RunHalt } from '../outcome.ts'
import type { JudgedRun } from '../verdict.ts'
import { buildClosingPhase } from './placement.ts'
import { getKey, isPending, listKeysOf, type OwnStepRunner, type RunEndFacts, readState } from './runner.ts'

/** An own step that is not done. `why` says why it failed or cannot run, and is null if the run did not reach it. */
interface UndoneStep {
  readonly own: OwnStep
  readonly why: string | null
}

/**
 * Returns the index of the journal line in which the run last began a change, or -1 if there is none. Probes (tests on
 * kdr's own topics) and the own steps after the run do not count.
 */
const findLastWork = (lines: readonly JournalLine[], steps: readonly OwnStep[]): number => {
  const closing = steps.filter(isAfterRun).map((own) => getKey(own))
  return lines.findLastIndex(
    (line) => line.type === 'step.intent' && line.effect !== 'probe' && !closing.includes(line.step),
  )
}

/**
 * Returns the key under which the journal will record a step that is placed after the run, or null if the step need not
 * run now. `lastWork` is the result of `findLastWork`.
 */
const findDueKey = (own: OwnStep, lines: readonly JournalLine[], lastWork: number, isSuccess: boolean) => {
  // A step that has begun and has no result keeps its key, so that the operator is asked what became of it.
  const openKey = listKeysOf(lines, getKey(own)).find((key) => readState(lines, key) === 'open')
  if (openKey !== undefined) return openKey
  if (own.when === 'failure' && isSuccess) return null
  // If a resume has done new work and ends again, these steps run again, under a new key.
  const endingNumber = lines.slice(0, lastWork).filter(({ type }) => type === 'run.finished').length + 1
  const key = getKey(own, isSuccess || own.when === 'success' ? '' : `[ending ${endingNumber}]`)
  return isPending(readState(lines, key)) ? key : null
}

/** Runs the own steps that are placed after the run, and returns those that are not done. */
const runClosingSteps = async (
  context: RunContext,
  runner: OwnStepRunner,
  isSuccess: boolean,
  end: RunEndFacts,
): Promise<readonly UndoneStep[]> => {
  const lines = runner.readLines()
  const lastWork = findLastWork(lines, runner.steps)
  // The rest of the recovery will not run, so questions no longer show it as a plan.
  if (!isSuccess) context.planFrom = async () => undefined

  const { id, title } = buildClosingPhase([])
  const undone: UndoneStep[] = []
  let isAnnounced = false
  for (const own of runner.steps.filter(isAfterRun)) {
    const key = findDueKey(own, lines, lastWork, isSuccess)
    // If another kdr has taken the run over, that one runs these steps.
    if (key === null || context.deps.sharing?.lost.aborted === true) continue
    // A step for a successful run is left out after a failure, a signal, or an earlier step that is not done. The other
    // steps still run, except that kdr asks nothing more after a signal.
    const isStopping = context.deps.interrupt.signal.aborted
    if (
      own.when === 'success' ? !isSuccess || isStopping || undone.length > 0 : isStopping && runner.needsAnswer(own)
    ) {
      undone.push({ own, why: null })
      continue
    }

    try {
      if (!isAnnounced) context.journal.record({ type: 'phase.started', phase: id, title })
      isAnnounced = true
      await runner.run(own, key, end)
      context.passed.add(key)
    } catch (error) {
      if (!(error instanceof RunHalt || error instanceof KdrError)) throw error
      undone.push({ own, why: error.message })
    }
  }
  return undone
}

/**
 * Lists the own steps within the run that did not run. In a verified run, these are the steps that are placed at a
 * phase or step which the run does not have. Otherwise they are the `after` steps that the run did not reach.
 */
const listUnreachedSteps = (runner: OwnStepRunner, isVerified: boolean): readonly UndoneStep[] => {
  const lines = runner.readLines()
  return runner.steps.flatMap((own): readonly UndoneStep[] => {
    if (isAfterRun(own) || (runner.getAnswer(own) ?? 'retry') !== 'retry') return []
    if (isVerified) return own.unplaced ? [{ own, why: `this run has no phase or step ${own.anchor}` }] : []
    return own.position === 'after' && listKeysOf(lines, getKey(own)).length === 0 ? [{ own, why: null }] : []
  })
}

const listSkippedOwnSteps = (runner: OwnStepRunner): readonly string[] => {
  const lines = runner.readLines()
  const texts = lines.flatMap((line) => {
    if (line.type !== 'step.skipped' || readState(lines, line.key) !== 'skipped') return []
    return runner.steps.flatMap((own) => (getKey(own) === line.step ? [`${own.title} (${line.reason})`] : []))
  })
  return unique(texts)
}

const describeUndone = ({ own: { title }, why }: UndoneStep): string =>
  why?.includes(title) ? why : compact([title, why]).join(': ')

/**
 * Runs the own steps after the run, and adds those that were skipped or not done to its result. If a step is not done,
 * a verified recovery stays verified, but it exits as `stopped` and can be resumed. A withheld step, which is only
 * shown as in a drill, never counts as not done.
 */
export const finishOwnSteps = async (
  context: RunContext,
  runner: OwnStepRunner,
  end: JudgedRun,
): Promise<JudgedRun> => {
  if (runner.steps.length === 0) return end
  // `breached` means recovered, but with a missed objective.
  const isSuccess = end.exit === 'ok' || end.exit === 'breached'
  const isVerified = isSuccess || isIncomplete(end.verdict)
  // If the run has changed nothing, the steps after it have nothing to clean up.
  if (!isVerified && findLastWork(runner.readLines(), runner.steps) < 0) return end

  const facts = { outcome: nameOutcome(end), why: end.why }
  const undone = [
    ...listUnreachedSteps(runner, isVerified),
    ...(await runClosingSteps(context, runner, isSuccess, facts)),
  ].filter(({ own }) => runner.getWithheld(own) === undefined)

  const ownSteps = { leftOut: listSkippedOwnSteps(runner), notDone: undone.map(describeUndone) }
  const why = [end.why, ...listOwnStepRemarks(ownSteps)].join('. ')
  const verdict = { ...end.verdict, ownSteps }
  const [first] = undone
  if (!isSuccess || first === undefined) return { ...end, why, verdict }

  const resume = kdr('runs', 'resume', context.past.run)
  return {
    ...end,
    why,
    verdict,
    exit: 'stopped',
    hint: advise`${asNext(resume)}; after doing it by hand, add --step ${first.own.id}=done`,
  }
}

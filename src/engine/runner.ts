// Starts and resumes runs: lock, journal, the walk through the list, and one way out for every ending. `startRun` and `resumeRun` differ
// only in their initial state.
import { createHash } from 'node:crypto'
import { EXIT_CODES, KdrError, wordsOf } from '../errors.ts'
import { shellWord } from '../model/shell-word.ts'
import type { RunFolder } from '../ports/run-store.ts'
import { formatInstant } from '../units.ts'
import { SIGHT } from './approval.ts'
import { idsOf, passOverRemoved, tellLeftOpen } from './changed-steps.ts'
import { decode, encode, filledWith } from './codec.ts'
import { Context } from './context.ts'
import { endingOf } from './ending.ts'
import type { JournalEntry } from './events.ts'
import { fold, hasEnded } from './fold.ts'
import { approvalMissing } from './gate.ts'
import { Halt } from './halt.ts'
import type { RunDeps, RunResult } from './interaction.ts'
import { Journal, readJournal } from './journal.ts'
import { liveInterpreter } from './live.ts'
import { watchPages } from './paging.ts'
import { recalled } from './recalled.ts'
import { type Rehearsed, rehearse } from './rehearsal.ts'
import { lastProofOf, watchRto } from './rto-marks.ts'
import { saveSurvey } from './save-survey.ts'
import { type Part, rpoTargets } from './step.ts'
import { walk } from './walk.ts'

/** A digest of ids, effects and titles in order. If it differs at a resume, kdr reports that and continues by the step ids. */
const planDigest = (parts: readonly Part[]): string => {
  const shape = (part: Part): unknown => {
    if (part.kind === 'step') return [part.id, part.effect, part.title]
    if (part.kind === 'phase') return [part.id, part.parts.map(shape)]
    return part.kind === 'choose' ? [part.id, part.branches.map((branch) => [branch.id, branch.parts.map(shape)])] : [part.id]
  }
  return createHash('sha256')
    .update(JSON.stringify(parts.map(shape)))
    .digest('hex')
    .slice(0, 16)
}

/** `20261122-171530-single-broker-3f2a`: sorts by time and is unique enough for a folder. */
const runId = (deps: RunDeps<never>): string => {
  const stamp = formatInstant(deps.ports.clock.now()).slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')
  return `${stamp}-${deps.scenario.id}-${deps.ports.clock.randomHex(3)}`
}

/** Runs a scenario from its first step. Throws `locked` (exit 8) before there is a run. Every other ending is a result. */
export const startRun = async <Options>(given: RunDeps<Options>): Promise<RunResult> => {
  const deps = given as unknown as RunDeps<never>
  const target = await deps.ports.platform.identity(deps.interrupt.signal)
  const run = runId(deps)
  const lock = await deps.lock.acquire(target, run, deps.takeOver)
  try {
    const folder = deps.store.create(run)
    const journal = new Journal(folder, { ...deps, clock: deps.ports.clock, check: () => lock.check() })
    const parts = deps.scenario.steps(deps.options)
    const { objectives, title, id } = deps.scenario
    journal.record({
      type: 'run.started',
      schema: 'kdr/events/1',
      run,
      scenario: id,
      title,
      cluster: target.cluster,
      platform: target.platform,
      identity: target.identity,
      options: encode(deps.options),
      mode: deps.mode,
      actor: deps.actor,
      rtoTargetSeconds: objectives.rto / 1000,
      ...rpoTargets(objectives),
      pastRunsSeconds: deps.pastRunsSeconds,
      fence: lock.holder.fence,
      planDigest: planDigest(parts),
      ...(deps.config ? { config: deps.config } : {}),
      ...(deps.clusterFlags === undefined ? {} : { clusterFlags: deps.clusterFlags }),
    })
    if (deps.reason) journal.record({ type: 'note', text: `reason: ${deps.reason}` })
    return await drive(deps, folder, journal, parts, true)
  } finally {
    await lock.release()
  }
}

/**
 * Continues a run after a crash or a stop, with new surveys and judgements. It uses the run's original options; `given` supplies options
 * that an older kdr did not have, and those that the journal must not have. If the run must not continue, it throws before any change.
 */
export const resumeRun = async <Options>(given: RunDeps<Options>, run: string): Promise<RunResult> => {
  const folder = given.store.find(run)
  const past = foldOf(folder)
  const deps = { ...given, options: recalled(filledWith(decode(past.options), given.options), given.options) } as unknown as RunDeps<never>
  const target = await deps.ports.platform.identity(deps.interrupt.signal)
  if (target.identity !== past.identity) {
    throw new KdrError(`run ${run} belongs to ${past.identity}, but ${target.cluster} is now ${target.identity}`, {
      code: 'target-changed',
      exit: 'refused',
      hint: 'start a new run on the new target',
    })
  }
  if (past.finished !== null && hasEnded(past.finished))
    throw new KdrError(`run ${run} has finished: ${past.finished.outcome}`, { code: 'run-finished', exit: 'usage', hint: `kdr runs show ${shellWord(run)}` })
  const parts = deps.scenario.steps(deps.options)
  const lock = await deps.lock.acquire(target, run, deps.takeOver)
  try {
    const journal = new Journal(folder, { ...deps, clock: deps.ports.clock, check: () => lock.check() })
    journal.record({ type: 'run.resumed', mode: deps.mode, actor: deps.actor, fence: lock.holder.fence, reason: deps.reason ?? null })
    if (planDigest(parts) !== past.planDigest)
      journal.record({ type: 'note', text: 'another version of kdr began this run: kdr runs new steps and skips removed ones' })
    return await drive(deps, folder, journal, parts, false)
  } finally {
    await lock.release()
  }
}

/** The state of a run from its journal. Throws `journal-corrupt` (exit 21) if the chain is broken. */
export const foldOf = (folder: RunFolder) => {
  const reading = readJournal(folder)
  const past = reading.broken === null ? fold(reading.lines) : null
  if (past === null) {
    throw new KdrError(`the journal of ${folder.id} is damaged: ${reading.broken ?? 'it does not begin with a run'}`, {
      code: 'journal-corrupt',
      exit: 'corrupt',
      hint: `inspect ${folder.path}; start a new run with --take-over ${shellWord(folder.id)}`,
    })
  }
  return past
}

const drive = async (deps: RunDeps<never>, folder: RunFolder, journal: Journal, parts: readonly Part[], fresh: boolean): Promise<RunResult> => {
  const context = new Context(deps, { folder, journal, past: foldOf(folder), order: idsOf(parts), lastProof: lastProofOf(parts) })
  const pages = watchPages(context)
  const unwatch = watchRto(context)
  const ending = await endingOf(context, async () => {
    if (fresh) {
      await preflight(deps, (text) => journal.record({ type: 'note', text }))
      await saveSurvey(context)
    } else passOverRemoved(context)
    await walk(parts, liveInterpreter(context))
    tellLeftOpen(context)
  }).finally(unwatch)
  context.samples.last()
  const { outcome, examined, exit, why, rtoSeconds, rpoRecords, rpoSeconds, lossAccepted } = ending
  const loss = { rpoRecords, rpoSeconds, lossAccepted }
  const hint = ending.hint ?? (exit === 'stopped' || exit === 'failed' || exit === 'unknown' ? `kdr runs resume ${shellWord(folder.id)}` : null)
  finish(journal, { type: 'run.finished', run: folder.id, outcome, examined, exitCode: EXIT_CODES[exit].code, rtoSeconds, ...loss, why, hint })
  await pages.close()
  journal.close()
  return {
    run: folder.id,
    outcome,
    exit,
    rtoSeconds,
    ...loss,
    why,
    hint,
    survey: context.notes.last,
    finding: context.notes.finding,
    gates: context.gates,
  }
}

/** Shows how a run ended, even if the journal can no longer be written. */
const finish = (journal: Journal, entry: JournalEntry): void => {
  try {
    journal.record(entry)
  } catch (thrown) {
    if (!(thrown instanceof KdrError)) throw thrown
    journal.show(entry)
  }
}

/** The operator did not ask for a plan, so only its progress messages are shown. */
const quietly = (deps: RunDeps<never>): RunDeps<never> => ({ ...deps, events: (event) => (event.type === 'step.progress' ? deps.events(event) : undefined) })

/** At a terminal: shows the questions to come. A rehearsal that fails must not hold up the recovery, which can wait, ask and try again. */
const foresee = async (deps: RunDeps<never>, tell: (text: string) => void): Promise<void> => {
  if (deps.approver.foresee === undefined) return
  try {
    deps.approver.foresee((await rehearse(quietly(deps))).gates)
  } catch (thrown) {
    deps.interrupt.signal.throwIfAborted()
    tell(`kdr cannot list its questions beforehand: ${wordsOf(thrown)}`)
  }
}

/** Without a terminal kdr first rehearses the whole list, so that a missing flag or a refusal shows before any change. */
const preflight = async (deps: RunDeps<never>, tell: (text: string) => void): Promise<void> => {
  await foresee(deps, tell)
  if (deps.approver.missing === undefined) return
  const plan = await planned(deps, tell)
  if (plan.outcome === 'refused' || plan.outcome === 'unknown') throw new Halt(plan.why, plan.outcome, plan.exit, plan.hint)
  const missing = deps.approver.missing(plan.gates)
  if (missing.length > 0) throw approvalMissing(missing)
}

/** A rehearsal uses a single survey. If that lacks information, kdr takes new ones, for as long as a guard would wait. */
const planned = async (deps: RunDeps<never>, tell: (text: string) => void): Promise<Rehearsed> => {
  const { clock } = deps.ports
  let plan = await rehearse(quietly(deps))
  if (plan.unseen) tell(`${plan.why}; trying again for up to ${SIGHT / 1000} s`)
  for (const end = clock.monotonic() + SIGHT; plan.unseen && clock.monotonic() < end; ) {
    await clock.sleep(deps.pace.poll, deps.interrupt.signal)
    plan = await rehearse(quietly(deps))
  }
  return plan
}

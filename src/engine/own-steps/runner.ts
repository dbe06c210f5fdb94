// Runs a team's own steps. For each step, kdr does this:
//
// 1. Ask for approval.
// 2. Write the intent to run the step to the journal.
// 3. Run the command or send the request. For a manual step, the operator's answer says that it is done.
// 4. Journal the result.
//
// kdr cannot see on the cluster what such a step has done. So it reads the step's state from the journal. If the
// journal has an intent but no result, only the operator can say whether the step has worked.

import { compact, isPlainObject, unique } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { advise, asNext, kdr, type Message } from '../../model/advice.ts'
import {
  fillInFacts,
  isAfterRun,
  isOwnStepKey,
  OWN_STEP_PREFIX,
  type OwnCall,
  type OwnStep,
  type OwnStepAnswer,
  type OwnStepFacts,
} from '../../model/own-steps.ts'
import type { RunFolder } from '../../ports/run-store.ts'
import { formatDuration } from '../../units.ts'
import { ApprovalMissingError, askAtGate, buildGate } from '../approval.ts'
import type { RunContext } from '../context.ts'
import { waitForLockRenewal } from '../expired-lock.ts'
import type { FailureChoice } from '../interaction.ts'
import { type JournalLine, readJournal } from '../journal.ts'
import { recordIntent } from '../live.ts'
import { RunHalt, TaskFailure, throwIfInterrupted, toRunHalt } from '../outcome.ts'
import { buildPreview } from '../preview.ts'
import { isHarmlessEffect, type Task, type WriteTask } from '../task.ts'
import { createProgressReporter } from '../wait.ts'
import { describeOwnAction, NO_OWN_STEPS, toRunbookStep } from './placement.ts'

/** Says how the run has ended. The steps that are placed after the run get this information. */
export interface RunEndFacts {
  readonly outcome: string
  readonly why: string
}

/** The state of an own step. `open` means that it has begun, and that its result is not known. */
type OwnStepState = 'new' | 'open' | 'failed' | 'skipped' | 'done'

const STATE_BY_LINE_TYPE: Partial<Readonly<Record<JournalLine['type'], OwnStepState>>> = {
  'step.intent': 'open',
  'step.failed': 'failed',
  'step.skipped': 'skipped',
  'step.settled': 'done',
  'step.nothing': 'done',
}

/** Reads the state of an own step from the last journal line about it. */
export const readState = (lines: readonly JournalLine[], key: string): OwnStepState => {
  const last = lines.findLast((line) => 'key' in line && line.key === key && line.type in STATE_BY_LINE_TYPE)
  if (last?.type === 'step.failed' && last.kind === 'unknown') return 'open'
  return (last && STATE_BY_LINE_TYPE[last.type]) ?? 'new'
}

export const isPending = (state: OwnStepState): boolean => state !== 'done' && state !== 'skipped'

/** Returns the key under which the journal records an own step. `suffix` tells repeated runs of one step apart. */
export const getKey = ({ id }: OwnStep, suffix = ''): string => `${OWN_STEP_PREFIX}${id}${suffix}`

/** Lists the keys under which a step appears in the journal. A step inside a loop has one key for each item. */
export const listKeysOf = (lines: readonly JournalLine[], step: string): readonly string[] =>
  unique(lines.flatMap((line) => ('key' in line && line.step === step ? [line.key] : [])))

/**
 * Lists the ids of the brokers that a run recovers. `decision` is the result of the run's first step, which has either
 * a field `broker`, or a list `dead` of objects with that field.
 */
const listBrokersOf = (decision: unknown): readonly unknown[] => {
  if (!isPlainObject(decision)) return []
  return Array.isArray(decision['dead']) ? decision['dead'].flatMap(listBrokersOf) : [decision['broker'] ?? []].flat()
}

const MAX_OWN_STEP_EXCERPT_CHARS = 200
const LOST_LINES_TEXT = 'the former holder may have run it: the last lines of its journal have not reached the store'

/** One execution of an own step. A step inside a loop is executed once for each item, such as each broker. */
interface OwnStepTurn {
  readonly own: OwnStep
  readonly step: Task & WriteTask<unknown>
  /** The fields that identify this execution in the journal. */
  readonly at: { readonly step: string; readonly key: string }
  readonly facts: OwnStepFacts
  /** Cancels the step's questions. Steps after an interrupted run get a new signal, so that they can still run. */
  readonly signal: AbortSignal
}

/** Runs the own steps of one run, and reads their states from its journal. */
export class OwnStepRunner {
  readonly #context: RunContext
  readonly readLines: () => readonly JournalLine[]
  readonly steps: readonly OwnStep[]

  constructor(context: RunContext, folder: RunFolder) {
    this.#context = context
    this.readLines = () => readJournal(folder).lines
    this.steps = (context.deps.ownSteps ?? NO_OWN_STEPS).steps
  }

  /** Throws `approval-missing` before any change if a manual step has no answer and no terminal can ask for one. */
  requireManualAnswers(): void {
    if (this.#context.deps.approver.missingFlags === undefined) return
    const waiting = this.steps.filter((own) => {
      if (!('instruction' in own.action) || own.optional || own.unplaced || this.getWithheld(own) !== undefined)
        return false
      const lines = this.readLines()
      const states = listKeysOf(lines, getKey(own)).map((key) => readState(lines, key))
      const answer = this.getAnswer(own)
      return (answer === undefined || answer === 'retry') && (states.length === 0 || states.some(isPending))
    })
    if (waiting.length > 0) throw new ApprovalMissingError(waiting.map(({ id }) => ({ doneByHand: id })))
  }

  /**
   * Runs one own step, unless it is already done or skipped. `end` is set for a step after the run. Throws `RunHalt` if
   * the run cannot go on without the step.
   */
  async run(own: OwnStep, key: string, end: RunEndFacts | null = null) {
    const { journal, deps } = this.#context
    if (end === null) throwIfInterrupted(this.#context)
    const lines = this.readLines()
    const state = this.#context.open.has(key) ? 'open' : readState(lines, key)
    // The key of a step inside loops ends with their items: `[2][a]` becomes `2 a`.
    const item = end === null ? key.slice(getKey(own).length + 1, -1).replaceAll('][', ' ') : ''
    const flagAnswer = this.getAnswer(own)
    // For a command or request inside a loop, `--step ID=done` applies only to the item at which the run stopped. The
    // step must still run for the items that the run has not reached yet.
    const answer =
      flagAnswer === 'done' && item !== '' && state === 'new' && 'prepare' in own.action ? undefined : flagAnswer
    if (state === 'done' || (state === 'skipped' && (answer ?? 'skip') === 'skip')) return

    const step = toRunbookStep(own) as OwnStepTurn['step']
    const at = { step: step.id, key }
    journal.show({ type: 'step.started', ...at, title: own.title, why: own.why, effect: own.effect })
    const withheld = this.getWithheld(own)
    if (withheld !== undefined) {
      journal.note(`withheld ${withheld}: ${own.title} (${describeOwnAction(own)})`)
      return journal.record({ type: 'step.nothing', ...at, why: `withheld ${withheld}` })
    }

    const signal = deps.interrupt.signal.aborted ? new AbortController().signal : deps.interrupt.signal
    const turn = { own, step, at, signal, facts: this.#collectFacts(lines, own, item, end) }

    // `retry` also stands for the first attempt. A flag may answer instead, and if the step may have run before, the
    // operator or the policy decides.
    let choice: FailureChoice = { choice: 'retry' }
    if (answer !== undefined) choice = { choice: answer, reason: `--step ${own.id}=${answer}` } as FailureChoice
    else if (state === 'open') choice = await this.#decide(turn, this.#describeInterruption(turn), true)
    else if (state === 'new' && 'prepare' in own.action && this.#mayLackSteps(lines))
      choice = await this.#decide(turn, new TaskFailure('unknown', LOST_LINES_TEXT), true)
    while (choice.choice === 'retry') {
      const result = await this.#attempt(turn)
      if (result === null) return
      choice = result instanceof TaskFailure ? await this.#decide(turn, result) : result
    }

    this.#context.open.delete(key)
    if (choice.choice === 'skip') return journal.record({ type: 'step.skipped', ...at, reason: choice.reason })
    // What the operator has done by hand is a change of this run.
    if (readState(this.readLines(), key) !== 'open') this.#recordIntent(turn)
    this.#settle(turn, 'done, as the operator says', 0)
  }

  /**
   * Runs the own steps that are still due for items of a loop that the run no longer visits. For example, kdr may crash
   * after it has restarted a broker. At the resume that broker is healthy and no longer in the loop, but the team's
   * step after its restart has yet to run.
   */
  async runLeftovers(): Promise<void> {
    for (const own of this.steps.filter((each) => !isAfterRun(each))) {
      const dueKeys = this.readLines().flatMap((line) => {
        // Outside a loop, the key of a step equals its id.
        if (!('key' in line) || line.key === line.step) return []
        const isOwed = own.position === 'after' && own.anchor === line.step
        return isOwed || line.step === getKey(own) ? [getKey(own, line.key.slice(line.step.length))] : []
      })
      for (const key of unique(dueKeys)) if (isPending(readState(this.readLines(), key))) await this.run(own, key)
    }
  }

  /**
   * Tells whether own steps may have run without appearing in this journal. That can happen if this kdr has taken the
   * run over from another machine, and got only an incomplete copy of the journal. The doubt ends once this kdr has had
   * to make one of its built-in changes, because the other kdr cannot have come further than that change.
   */
  #mayLackSteps(lines: readonly JournalLine[]): boolean {
    const { gapAt } = this.#context.past
    const isChange = (line: JournalLine): boolean =>
      line.type === 'step.intent' && !isHarmlessEffect(line.effect) && !line.optional && !isOwnStepKey(line.key)
    return gapAt !== null && !lines.slice(gapAt).some(isChange)
  }

  /** Whether kdr would have to ask the operator before this step. */
  needsAnswer(own: OwnStep): boolean {
    const gate = this.#buildGate(toRunbookStep(own) as OwnStepTurn['step'])
    return gate !== null && this.#context.deps.approver.missingFlags?.([gate]).length !== 0
  }

  getAnswer({ id }: OwnStep): OwnStepAnswer | undefined {
    return this.#context.deps.ownSteps?.answers.get(id)
  }

  /** Returns why the step is only shown and not run, such as `in a drill`. Returns undefined if the step runs. */
  getWithheld({ withheld }: OwnStep): string | undefined {
    return this.#context.deps.mode === 'drill' ? 'in a drill' : withheld
  }

  /**
   * Collects the values that a step's command, request or instruction can use, such as the run's id and the cluster.
   */
  #collectFacts(lines: readonly JournalLine[], { id }: OwnStep, item: string, end: RunEndFacts | null): OwnStepFacts {
    const { deps, past } = this.#context
    // The first step that has journalled a result of its own says what the run recovers.
    const found = lines.find((line) => line.type === 'step.settled' && line.effect === 'read' && line.target !== null)
    const decision = found?.type === 'step.settled' ? found : null
    return {
      run: past.run,
      scenario: past.scenario,
      cluster: past.cluster,
      platform: deps.ports.platform.kind,
      operator: `${deps.actor.user}@${deps.actor.host}`,
      step: id,
      item,
      brokers: listBrokersOf(decision?.target).join(','),
      outcome: end?.outcome ?? '',
      detail: end === null ? (decision?.detail ?? '') : deps.redact(end.why, { isLog: true }),
    }
  }

  #buildPreview({ step, facts }: OwnStepTurn) {
    const preview = buildPreview(this.#context.deps, step, null)
    return { ...preview, changes: preview.changes.map((line) => fillInFacts(line, facts)) }
  }

  #buildGate(step: OwnStepTurn['step'], preview = buildPreview(this.#context.deps, step, null)) {
    return buildGate({ step, target: null, preview, forced: [], cluster: this.#context.cluster })
  }

  #recordIntent(turn: OwnStepTurn): void {
    const { step, at } = turn
    recordIntent(this.#context, step, at.key, { target: null, preview: this.#buildPreview(turn), effect: step.effect })
  }

  /** Journals that the step is done. Returns null, which the callers use for success. */
  #settle({ own: { title, effect }, at }: OwnStepTurn, detail: string, seconds: number): null {
    const { journal, open } = this.#context
    journal.record({ type: 'step.settled', ...at, title, effect, target: null, detail, seconds, proves: null })
    open.delete(at.key)
    return null
  }

  /** Returns the process of an earlier attempt, if it still runs on this machine. */
  #findRunningProcess({ at }: OwnStepTurn) {
    const acted = this.readLines().findLast((line) => line.type === 'step.acted' && line.key === at.key)
    const process = acted?.type === 'step.acted' ? acted.process : undefined
    return process !== undefined && this.#context.deps.ownStepExecutor?.isRunning(process) === true ? process : null
  }

  #describeInterruption(turn: OwnStepTurn): TaskFailure {
    const running = this.#findRunningProcess(turn)
    const more = running === null ? '' : `; its process ${running.pid} still runs, and a retry ends it first`
    return new TaskFailure('unknown', `it was begun before the resume, and kdr cannot tell whether it worked${more}`)
  }

  #formatResume({ own }: OwnStepTurn, answer: OwnStepAnswer): Message {
    return kdr('runs', 'resume', this.#context.past.run, '--step', `${own.id}=${answer}`)
  }

  /** Journals a failure, and lets the operator or the policy choose what to do. `stop` throws `RunHalt`. */
  async #decide(turn: OwnStepTurn, { kind, message }: TaskFailure, isAfterCrash = false): Promise<FailureChoice> {
    const { journal, deps, changed, open } = this.#context
    const { own, at, signal } = turn
    const { title, optional } = own
    const why = `${title}: ${message}`
    const hint =
      kind === 'unknown'
        ? advise`check what it has done, then ${this.#formatResume(turn, 'done')} (or =retry, or =skip)`
        : advise`${asNext(this.#formatResume(turn, 'retry'))} (or =skip to continue without it, or =done)`

    // An optional step must not hold up the recovery, so kdr asks about it only after a crash.
    const asksOperator =
      deps.failureHandler.by === 'operator' && !deps.interrupt.signal.aborted && (!optional || isAfterCrash)
    journal.record({ type: 'step.failed', ...at, title, why, hint: asksOperator || optional ? null : hint, kind })
    open.delete(at.key)

    let answer: FailureChoice = optional ? { choice: 'skip', reason: message } : { choice: 'stop' }
    const choices = ['retry', 'done', 'skip', 'stop'] as const
    if (asksOperator)
      answer = await deps.failureHandler.choose({ key: at.key, title, why, hint: null, choices, own: true }, signal)
    journal.record({ type: 'failure.answered', ...at, choice: answer.choice, by: asksOperator ? 'operator' : 'policy' })
    if (answer.choice === 'stop') throw toRunHalt(new TaskFailure(kind, why, hint), changed)
    return answer
  }

  /**
   * Asks for approval and runs the step once. Returns null on success, a failure, or `skip` if the operator declined.
   */
  async #attempt(turn: OwnStepTurn): Promise<TaskFailure | FailureChoice | null> {
    const { journal, deps } = this.#context
    const { own, step, at } = turn
    const { action } = own
    const isManual = 'instruction' in action
    const isRepeated = isManual && this.readLines().some((line) => line.type === 'gate.asked' && line.key === at.key)
    const shown = this.#buildPreview(turn)
    const warning = isRepeated ? ['kdr has shown this instruction before: check whether it is done already'] : []
    const preview = { ...shown, changes: [...shown.changes, ...warning] }
    journal.show({ type: 'step.preview', ...at, preview, effect: own.effect, projected: false })

    const gate = this.#buildGate(step, preview)
    const since = deps.ports.clock.monotonic()

    // For a manual step, the step's timeout limits the wait for the operator's answer.
    const answered = new AbortController()
    const limit = isManual ? deps.ports.clock.deadline(own.timeout, answered.signal) : answered.signal
    try {
      if (
        gate !== null &&
        !(await askAtGate(
          this.#context,
          step,
          { key: at.key, sentence: preview.sentence, gate },
          AbortSignal.any([turn.signal, limit]),
        ))
      )
        return { choice: 'skip', reason: deps.approver.missingFlags === undefined ? 'declined' : 'no terminal' }
    } catch (error) {
      if (error instanceof RunHalt)
        throw new RunHalt(
          error.message,
          error.outcome,
          error.exit,
          advise`to continue without it: ${this.#formatResume(turn, 'skip')}`,
          error.verdict,
        )
      if (!limit.aborted || turn.signal.aborted) throw error
      return new TaskFailure('deadline', `not ticked off within ${formatDuration(own.timeout)}`)
    } finally {
      answered.abort()
    }

    if (!isManual) return this.#call(turn, action)
    this.#recordIntent(turn)
    return this.#settle(turn, 'ticked off', (deps.ports.clock.monotonic() - since) / 1000)
  }

  /**
   * Runs the step's command or request. After the first Ctrl-C it may still finish within its timeout. It is aborted if
   * another kdr takes the run over.
   */
  async #call(turn: OwnStepTurn, call: OwnCall): Promise<TaskFailure | null> {
    const { journal, deps, world } = this.#context
    const { own, step, at, facts } = turn
    const { ownStepExecutor: executor } = deps
    const { clock } = deps.ports
    if (executor === undefined) throw new Error('a run with own steps needs their executor')

    let prepared: ReturnType<OwnCall['prepare']>
    try {
      prepared = call.prepare()
      executor.check(prepared)
    } catch (error) {
      if (!(error instanceof KdrError)) throw error
      return new TaskFailure('failed', errorMessage(error))
    }

    const running = this.#findRunningProcess(turn)
    if (!isHarmlessEffect(step.effect)) await this.#context.lock.confirm?.()
    if (this.#context.lock.isExpired?.() && !isHarmlessEffect(step.effect)) {
      const failure = await waitForLockRenewal(this.#context).then(() => null, errorMessage)
      if (failure !== null) return new TaskFailure('failed', failure)
    }
    await deps.sharing?.confirm('change')
    this.#recordIntent(turn)
    if (running !== null) await executor.stop(running)

    const since = clock.monotonic()
    const ended = new AbortController()
    const report = createProgressReporter(
      clock,
      (entry) => journal.show(entry),
      step,
      at.key,
      () => own.timeout,
    )
    const reportHeartbeat = (): void => {
      report({ detail: 'waiting for its result' })
      clock.sleep(deps.pace.heartbeat, ended.signal).then(reportHeartbeat, () => {})
    }
    reportHeartbeat()

    const { state, detail, output } = await executor
      .execute(prepared, facts, {
        signal: clock.deadline(own.timeout, AbortSignal.any(compact([ended.signal, deps.sharing?.lost]))),
        onStart: (process) => journal.tryRecord({ type: 'step.acted', ...at, process }),
      })
      .finally(() => ended.abort())
    const seconds = (clock.monotonic() - since) / 1000

    // Redact the output before shortening it, because half of a secret would no longer be recognised.
    const text = deps.redact(output, { isLog: true }).trim()
    if (text !== '') world.saveEvidence(`${at.key.replaceAll(/[^\w.-]+/g, '-').slice(0, 100)}.log`, `${text}\n`)
    if (state === 'done') return this.#settle(turn, detail, seconds)
    deps.sharing?.lost.throwIfAborted()

    if (state === 'timeout')
      return new TaskFailure('unknown', `no result within ${formatDuration(own.timeout)}; ${detail}`)
    const excerpt = ('url' in prepared ? text.replaceAll(/\s+/g, ' ') : (text.split('\n').at(-1) ?? '')).trim()
    return new TaskFailure(
      state,
      compact([detail, excerpt !== '' && excerpt.slice(0, MAX_OWN_STEP_EXCERPT_CHARS)]).join(': '),
    )
  }
}

// Gets approval for the changes of a recovery, either from flags or by asking the operator. It also asks what to do
// after a failure.
//
// - A gate asks y/N, or it is a challenge.
// - At a terminal, grants answer only y/N questions.
// - --force overrides some guards.
// - The plan is the list of upcoming changes that is shown above a question.
//
// Enter, n, Ctrl-D and a closed terminal all mean No. Ctrl-C interrupts the run.
import { compact } from '../../collections.ts'
import { formatDidYouMean } from '../../config/suggest.ts'
import { ALL_PARTITIONS, parsePartitionRanges } from '../../engine/accepted-loss.ts'
import type { Gate } from '../../engine/events.ts'
import type {
  ApprovalGrants,
  Approver,
  ChangePlan,
  FailureChoice,
  FailureHandler,
  FailurePrompt,
  GateAnswer,
  PlannedChange,
  TypedCommand,
} from '../../engine/interaction.ts'
import type { Effect } from '../../engine/task.ts'
import { usageError } from '../../errors.ts'
import { advise, kdr } from '../../model/advice.ts'
import { shellQuote } from '../../model/escaping.ts'
import { findGuardId, GUARDS } from '../../model/guards.ts'
import { omitFlags } from '../../model/kdr-command.ts'
import { plural } from '../../units.ts'
import type { ApprovalOptions } from '../flags.ts'
import type { Invocation } from '../invocation.ts'
import {
  fitsOnScreen,
  formatChallenge,
  formatChange,
  formatGateScreen,
  formatPlan,
  formatReminder,
  formatYesNoQuestion,
  listGateLines,
  MIN_PLAN_ROWS,
  type QuestionLayout,
} from '../output/question.ts'
import { getQuotedErrors } from '../output/quoted-errors.ts'
import { type PromptDeps, TerminalPrompt } from './prompt.ts'

/** Guards that no longer exist. `--force` still accepts their names, without effect. */
const REMOVED_GUARDS = ['G3', 'G4', 'STOPPED', 'registry-stopped']

/** Expands `orders:0-2,5` to orders-0, orders-1, orders-2 and orders-5. `all` stays `all`. Throws `usageError`. */
export const parseAcceptLossFlag = (text: string): readonly string[] => {
  const names = text === ALL_PARTITIONS ? [text] : parsePartitionRanges(text)
  if (names !== null) return names
  throw usageError(
    `--accept-loss ${text} does not name partitions`,
    'name a topic and its partitions, as orders:0-2,5, or all if the question offers it',
  )
}

export type ApprovalInvocation = Invocation<ApprovalOptions>

/** The flags that approve, with the terminal at which they were typed. */
export type Approving = Pick<ApprovalInvocation, 'argv' | 'terminal' | 'options'>
/** An invocation with the approval flags except `--allow`, which has another meaning in a drill. */
export type SessionInvocation = Pick<Invocation<Omit<ApprovalOptions, 'allow'>>, 'argv' | 'terminal' | 'options'>

/** Reads the approvals that flags give. Throws a usage error for an invalid --accept-loss. */
export const parseGrants = ({
  options: { allow = [], confirm, acceptLoss = [], unfenced },
}: Approving): ApprovalGrants => ({
  allow,
  confirm: confirm ?? null,
  acceptLoss: acceptLoss.flatMap(parseAcceptLossFlag),
  unfenced,
})

/**
 * Splits the typed command line into its grants and its other words, so that kdr can suggest it again with other
 * grants.
 */
export const readTypedCommand = (
  { argv, options }: SessionInvocation,
  allow: readonly Effect[] = [],
): TypedCommand | undefined => {
  const valuesByFlag = {
    '--allow': allow,
    '--confirm': compact([options.confirm]),
    '--accept-loss': options.acceptLoss ?? [],
    '--unfenced': compact([options.unfenced]),
    '--force': options.force ?? [],
    // Leave out `--step ID=retry`, which the operator meant for this attempt only.
    '--step': (options.step ?? []).flatMap(([id, answer]) => (answer === 'retry' ? [] : `${id}=${answer}`)),
  }
  return (
    argv && {
      words: omitFlags(argv, Object.keys(valuesByFlag)).filter((word) => word !== '--non-interactive'),
      grants: Object.entries(valuesByFlag).flatMap(([flag, all]) => all.map((value) => `${flag} ${shellQuote(value)}`)),
    }
  )
}

/**
 * Returns the guards that --force names. Throws `usageError` for an unknown guard. The engine rejects the flag for a
 * guard that cannot be forced.
 */
export const parseForcedGuards = ({ options: { force = [] } }: SessionInvocation): readonly string[] =>
  force.map((name) => {
    const guardId = findGuardId(name) ?? REMOVED_GUARDS.find((former) => former === name)
    if (guardId !== undefined) return guardId
    const names = Object.values(GUARDS).flatMap((guard) => (guard.force === null ? [] : [guard.name]))
    throw usageError(
      `there is no guard ${name}${formatDidYouMean(name, names)}`,
      `guards that can be forced in some cases: ${names.join(', ')}`,
    )
  })

/** Whether kdr can ask the operator: it runs at a terminal, without --non-interactive. */
export const canAskOperator = ({ terminal, options }: SessionInvocation): boolean =>
  terminal.interactive && !options.nonInteractive

const YES_NO_EFFECTS: readonly Effect[] = ['restart', 'change']

/** Returns a note if flags grant effects that the operator must still approve by typing at this terminal. */
export const describeIgnoredGrants = (invocation: Approving): readonly string[] => {
  const { allow, confirm, acceptLoss } = parseGrants(invocation)
  const needsTyping =
    confirm !== null || acceptLoss.length > 0 || allow.some((effect) => !YES_NO_EFFECTS.includes(effect))
  return canAskOperator(invocation) && needsTyping
    ? [
        'at a terminal, --allow answers only the questions for restart and change; you answer all others yourself. ' +
          'With --non-interactive, the flags decide',
      ]
    : []
}

/** After this many wrong inputs, the answer is No: an operator who mistypes so often should stop and check. */
const MAX_ANSWER_ATTEMPTS = 3

interface PrompterDeps extends PromptDeps {
  /** The effects of `--allow`, whose y/N questions are not asked. A challenge is always asked. */
  readonly allow?: readonly Effect[]
}

const decline = (answer: string): GateAnswer => ({ approved: false, by: 'operator', answer })

/**
 * Whether the gate asks y/N. Only such a gate can be answered by `--allow` at a terminal, or by an earlier `a` (all).
 */
const isYesNo = ({ ask }: Gate): boolean => ask === 'yes'

/** Lists the later changes of the plan that ask y/N. The first change is the one that is being asked about. */
const listLaterYesNo = (plan: ChangePlan | undefined): readonly PlannedChange[] =>
  plan?.changes.slice(1).filter(({ gate }) => isYesNo(gate)) ?? []

/** The changes that the operator has seen in a plan on the screen. The answer `a` (all) approves no others. */
class ListedChanges {
  readonly #rows = new Set<string>()

  add(changes: readonly PlannedChange[]): void {
    for (const { key, sentence } of changes) this.#rows.add(`${key} ${sentence}`)
  }

  has({ key, sentence }: PlannedChange): boolean {
    return this.#rows.has(`${key} ${sentence}`)
  }
}

/** Everything that is needed to ask the question of one gate at the terminal. */
interface GateDialog {
  readonly prompt: TerminalPrompt
  readonly layout: QuestionLayout
  readonly gate: Gate
  readonly plan: ChangePlan | undefined
  readonly showsPlan: boolean
  readonly listed: ListedChanges
  readonly signal: AbortSignal
}

/**
 * Prints the whole text of a gate if its question leaves out a part: the lines that do not fit the screen, those about
 * single partitions, or those of a `routine` gate, which describe only the usual outcome.
 */
const printChangeIfShortened = ({ prompt, layout, gate, plan }: GateDialog): void => {
  // Lay out the fullest possible screen, with the plan and a hint, to see whether the text could be shortened.
  const { isFolded } = formatGateScreen(layout, { gate, plan, showsPlan: true, hint: [''] })
  if (isFolded || gate.routine || gate.details) prompt.print(['', ...formatChange(layout, gate, true)])
}

/** Answers `?` by printing everything that the question has shortened or left out. */
const explainGate = (dialog: GateDialog): void => {
  const { prompt, layout, gate, plan } = dialog
  const { commands = [], passed = [] } = gate
  if (plan !== undefined && plan.changes.length > 1) prompt.print(['', ...formatPlan(layout, plan).lines])
  dialog.listed.add(plan?.changes ?? [])
  printChangeIfShortened(dialog)
  if (commands.length + passed.length > 0) prompt.print([''])
  if (commands.length > 0)
    prompt.print(prompt.wrap(commands.length === 1 ? 'The same by hand:' : 'The same by hand, in this order:'))
  prompt.print(commands.map((command) => `    $ ${command}`))
  if (passed.length > 0)
    prompt.print(
      prompt.wrap(
        advise`These safety checks have passed, and run again after your answer: ${passed.join(', ')}. What they mean: ${kdr('help', 'guards')}`,
      ),
    )
}

/**
 * Returns a function that asks, with a hint above the question. Only its first call shows the plan. If the gate's text
 * `isPrinted` already, the question repeats only its first statement, once that has left the screen.
 */
const openGateQuestion = (dialog: GateDialog, message: string, isPrinted = false) => {
  const { prompt, layout, gate, plan, signal } = dialog
  let { showsPlan } = dialog
  let isOnScreen = isPrinted && fitsOnScreen(layout, gate)
  return async (hint: string | null): Promise<string | null> => {
    for (;;) {
      const screen = { gate, plan, showsPlan }
      const needsReminder = !isOnScreen
      const formatLinesAbove = () => {
        const hintLines = hint === null ? [] : prompt.wrap(hint)
        if (isPrinted) return [...(needsReminder ? formatReminder(layout, gate) : []), ...hintLines]
        const { lines, listed } = formatGateScreen(layout, { ...screen, hint: hintLines })
        dialog.listed.add(listed)
        return lines
      }
      showsPlan = false
      isOnScreen = false
      const typed = (await prompt.ask<string>({ type: 'input', message }, signal, formatLinesAbove))?.trim() ?? null
      // `?` asks for details, unless it happens to be the text to type.
      if (typed !== '?' || typed === gate.challenge) return typed
      explainGate(dialog)
    }
  }
}

/** Says which changes the answer `a` covers. Returns null if no later change asks y/N. */
const describeAnswerForAll = (dialog: GateDialog): string | null => {
  const later = listLaterYesNo(dialog.plan)
  if (later.length === 0) return null
  const onScreen = new Set(formatGateScreen(dialog.layout, { ...dialog, hint: [] }).listed)
  const count = later.length + 1
  const asksOnlyYesNo = count === dialog.plan?.changes.length
  if (later.every((change) => onScreen.has(change) || dialog.listed.has(change)))
    return asksOnlyYesNo ? `all ${count}` : `all ${count} that ask y/N`
  return asksOnlyYesNo ? 'the listed ones' : 'listed y/N changes'
}

const askYesNo = async (dialog: GateDialog): Promise<GateAnswer> => {
  const laterCount = listLaterYesNo(dialog.plan).length
  const ask = openGateQuestion(dialog, formatYesNoQuestion(describeAnswerForAll(dialog)))
  for (let attempt = 1; attempt <= MAX_ANSWER_ATTEMPTS; attempt += 1) {
    const typed = await ask(attempt > 1 ? 'y: yes, Enter: no, ?: details' : null)
    if (typed === null) return decline('end of input')
    const answer = typed.toLowerCase()
    if (answer === '' || answer === 'n' || answer === 'no') return decline(answer || 'n')
    if (answer === 'y' || answer === 'yes') return { approved: true, by: 'operator', answer: 'y' }
    if (laterCount > 0 && (answer === 'a' || answer === 'all')) return { approved: true, by: 'operator', answer: 'a' }
  }
  return decline('mistyped')
}

/**
 * Whether the answer is the text to type. The question quotes a text of several words, so the answer may have the
 * quotes too, and may lack the blanks.
 */
const matchesChallenge = (answer: string, challenge: string): boolean => {
  const unquoted = answer.replace(/^(["'])(.*)\1$/, '$2')
  const join = (text: string): string => (challenge.includes(' ') ? text.replaceAll(' ', '') : text)
  return answer === challenge || (unquoted !== '' && join(unquoted) === join(challenge))
}

const askChallenge = async (dialog: GateDialog): Promise<GateAnswer> => {
  const { prompt, layout, gate, plan, showsPlan } = dialog
  // By typing the challenge, the operator confirms the whole text. So print all of it, even if it scrolls off the
  // screen.
  const { isFolded } = formatGateScreen(layout, { gate, plan, showsPlan, hint: [''] })
  if (isFolded) {
    const shortPlan = showsPlan && plan !== undefined ? formatPlan(layout, plan, MIN_PLAN_ROWS) : null
    dialog.listed.add(shortPlan?.listed ?? [])
    prompt.print([...(shortPlan?.lines ?? []), ...formatChange(layout, gate)])
  }

  const ask = openGateQuestion(dialog, formatChallenge(gate), isFolded)
  for (let left = MAX_ANSWER_ATTEMPTS; left > 0; left -= 1) {
    const answer = await ask(
      left === MAX_ANSWER_ATTEMPTS ? null : `The text does not match; ${plural(left, 'attempt')} left.`,
    )
    if (answer === null) return decline('end of input')
    if (matchesChallenge(answer, gate.challenge)) return { approved: true, by: 'operator', answer: gate.challenge }
    if (answer === '' || /^no?$/i.test(answer)) return decline(answer)
  }

  prompt.print(prompt.wrap('Cancelled: the text did not match.'))
  return decline('mistyped')
}

const FAILURE_CHOICE_LABELS = {
  retry: 'retry: check the cluster, then do the step again',
  look: 'look again: the cluster may have recovered meanwhile',
  done: 'done: you have done it by hand, or have seen that it worked',
  skip: 'skip the step, with a reason: the run then ends as not verified',
  stop: 'stop here: kdr undoes nothing, and you can resume the run',
} as const

const OWN_STEP_CHOICE_LABELS = {
  ...FAILURE_CHOICE_LABELS,
  retry: 'retry: do the step again',
  skip: 'skip the step, with a reason: the run continues without it',
}

/** Asks the operator what to do after a task has failed: retry, skip or stop, for example. */
const askFailureChoice = async (
  prompt: TerminalPrompt,
  failure: FailurePrompt,
  signal: AbortSignal,
): Promise<FailureChoice> => {
  for (;;) {
    const labels = failure.own ? OWN_STEP_CHOICE_LABELS : FAILURE_CHOICE_LABELS
    const choices = failure.choices.map((value) => ({ value, name: labels[value], short: value }))
    const question = { type: 'select', message: `${failure.title}: what now?`, choices, default: 'stop' } as const
    const choice = await prompt.ask<FailurePrompt['choices'][number]>(question, signal, () =>
      failure.hint === null ? [] : prompt.wrap(`hint: ${failure.hint}`),
    )
    if (choice === null) return { choice: 'stop' }
    if (choice !== 'skip') return { choice }

    const typed = await prompt.ask<string>(
      { type: 'input', message: 'Reason, for the record (Enter goes back):' },
      signal,
    )
    if (typed === null) return { choice: 'stop' }

    const reason = typed.trim()
    if (reason !== '') return { choice: 'skip', reason }
  }
}

/**
 * Formats a change that needs no question because it is already approved. The change is shown only if it has details
 * such as risks, or with -v. Its result gets a line later in any case.
 */
const formatAllowedChange = (
  layout: QuestionLayout,
  { gate, plan, showsPlan }: Pick<GateDialog, 'gate' | 'plan' | 'showsPlan'>,
  { by }: GateAnswer,
): readonly string[] => {
  const { verbose = false } = layout.terminal
  return [
    ...(showsPlan && plan !== undefined ? formatPlan(layout, plan).lines : []),
    ...(verbose || listGateLines(gate, false).length > 1 ? formatChange(layout, gate) : []),
    ...(verbose && by === 'operator' ? ['  allowed by your answer for the plan'] : []),
  ]
}

/**
 * Lists the changes of a plan that one answer can approve: those that ask y/N, and one deletion. A loss, an optional
 * change and a step by hand keep their own questions.
 */
const listJointChanges = (plan: ChangePlan | undefined): readonly PlannedChange[] => {
  const required = plan?.asksOnce ? plan.changes.filter(({ gate }) => !gate.optional && !gate.manual) : []
  const deletion = required.find(({ gate }) => gate.effect === 'delete')
  const joint = required.filter((change) => change === deletion || isYesNo(change.gate))
  return joint.length > 1 && joint[0] === plan?.changes[0] ? joint : []
}

/** Asks the question of the deletion, or else of the first change. The risks of the others are printed above it. */
const askForJointChanges = (dialog: GateDialog, joint: readonly PlannedChange[]): Promise<GateAnswer> => {
  const { prompt, layout, plan } = dialog
  const gates = joint.map(({ gate }) => gate)
  const main = gates.find((gate) => !isYesNo(gate)) ?? gates[0] ?? dialog.gate
  const others = gates.filter((gate) => gate !== main && listGateLines(gate, false).length > 1)
  const scope = joint.length === plan?.changes.length ? 'all' : 'the'
  prompt.print([
    ...(plan === undefined ? [] : formatPlan(layout, plan).lines),
    ...others.flatMap((gate) => formatChange(layout, gate)),
    ...prompt.wrap(`Your answer approves ${scope} ${joint.length} changes that the recovery needs.`),
  ])
  const alone = { ...dialog, gate: main, plan: undefined, showsPlan: false }
  return isYesNo(main) ? askYesNo(alone) : askChallenge(alone)
}

/**
 * Whether the approval of a planned gate holds for the gate that kdr has come to. It must name the same change with the
 * same effect, and have no detail that is new. A `routine` gate has only the usual outcome as its details.
 */
const isCoveredBy = (planned: Gate, { text: [change, ...details], routine }: Gate): boolean =>
  change === planned.text[0] && (routine === true || details.every((line) => planned.text.includes(line)))

/** Returns the approver that asks at the terminal, unless `--allow` or an earlier `a` has answered a y/N question. */
const createOperatorApprover = (deps: PrompterDeps, prompt: TerminalPrompt): Approver => {
  /** The planned gates that `a` has answered. Each counts once. */
  const approvedByAll = new Set<Gate>()
  /** The texts of the gates that the one question of `askForJointChanges` has approved. */
  const approvedJointly = new Set<string>()
  const listed = new ListedChanges()
  const toGateText = ({ text }: Gate): string => text.join('\n')

  const findEarlierAnswer = (gate: Gate): GateAnswer | null => {
    if (!isYesNo(gate)) return null
    if (deps.allow?.includes(gate.effect) === true)
      return { approved: true, by: 'grant', answer: `--allow ${gate.effect}` }
    const planned = [...approvedByAll].find((each) => isCoveredBy(each, gate))
    return planned !== undefined && approvedByAll.delete(planned)
      ? { approved: true, by: 'operator', answer: 'a' }
      : null
  }

  /** The revision of the plan that kdr has shown last, and the revision that it has last shown above a question. */
  const shown = { anywhere: 0, atQuestion: 0 }
  return {
    needsPlan: true,
    ask: async (gate, signal, plan) => {
      const revision = plan?.revision ?? 0
      if (approvedJointly.delete(toGateText(gate))) return { approved: true, by: 'operator', answer: 'a' }
      // With `--allow`, the one question still comes before the first change.
      const joint = listJointChanges(plan)
      const asksJointly = joint.some((each) => !isYesNo(each.gate) || deps.allow?.includes(each.gate.effect) !== true)
      const earlierAnswer = asksJointly ? null : findEarlierAnswer(gate)
      const laterChanges = listLaterYesNo(plan)
      // The plan is shown when it has changed. It is also shown if the next y/N change has not been on the screen,
      // because `a` could not cover that change otherwise.
      const isNextUnlisted = isYesNo(gate) && laterChanges[0] !== undefined && !listed.has(laterChanges[0])
      const showsPlan =
        earlierAnswer === null ? revision > shown.atQuestion || isNextUnlisted : revision > shown.anywhere
      shown.anywhere = revision
      const printed = { ...gate, text: getQuotedErrors(deps.terminal).shorten(gate.text) }
      if (earlierAnswer !== null) {
        prompt.print(formatAllowedChange(deps, { gate: printed, plan, showsPlan }, earlierAnswer))
        return earlierAnswer
      }

      shown.atQuestion = revision
      const dialog = { prompt, layout: deps, gate: printed, plan, showsPlan, listed, signal }
      if (asksJointly) {
        const answer = await askForJointChanges(dialog, joint)
        if (answer.approved) for (const change of joint.slice(1)) approvedJointly.add(toGateText(change.gate))
        return answer
      }
      const answer = await (isYesNo(gate) ? askYesNo(dialog) : askChallenge(dialog))
      if (isYesNo(gate) && answer.answer === 'a') {
        // A new plan has new objects for the same changes, and none may be approved twice.
        const all = laterChanges.filter((change) => listed.has(change)).map((change) => change.gate)
        for (const old of approvedByAll) if (all.some(({ text }) => text[0] === old.text[0])) approvedByAll.delete(old)
        for (const each of all) approvedByAll.add(each)
      }
      return answer
    },
  }
}

/** Returns the two ways to ask the operator: `approver` before a change, and `desk` after a failed task. */
export const createPrompter = (deps: PrompterDeps): { readonly approver: Approver; readonly desk: FailureHandler } => {
  const prompt = new TerminalPrompt(deps)
  return {
    approver: createOperatorApprover(deps, prompt),
    desk: { by: 'operator', choose: (failure, signal) => askFailureChoice(prompt, failure, signal) },
  }
}

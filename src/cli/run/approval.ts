// Who approves the effects of a run: the flags (--allow, --confirm, --accept-loss, --force), or the operator, whom kdr
// asks before an effect and after a failure. At a terminal, flags answer only y/N questions. Enter, n, Ctrl-D and a
// closed terminal mean No; Ctrl-C interrupts. Questions go to standard error, and the first one loads inquirer.
import { setTimeout } from 'node:timers/promises'
import { formatDidYouMean } from '../../config/suggest.ts'
import { ALL_PARTITIONS, parsePartitionRanges } from '../../engine/accepted-loss.ts'
import type { Gate } from '../../engine/events.ts'
import type {
  ApprovalGrants,
  Approver,
  FailureChoice,
  FailureHandler,
  FailurePrompt,
  GateAnswer,
} from '../../engine/interaction.ts'
import type { Effect } from '../../engine/step.ts'
import { usageError } from '../../errors.ts'
import { findGuardId, GUARDS } from '../../model/guards.ts'
import { plural } from '../../units.ts'
import type { ApprovalOptions } from '../flags.ts'
import type { Invocation } from '../invocation.ts'
import { type TextStyle, wrapText } from '../output/text.ts'
import { listenForKeys } from '../output/watch.ts'
import type { Interruption } from '../signals.ts'
import { applyColours, sanitiseText, type Terminal } from '../terminal.ts'

/** `--force` still accepts their names, without effect. */
const REMOVED_GUARDS = ['G3', 'G4']

/** `orders:0-2,5` becomes orders-0, orders-1, orders-2, orders-5; `all` stays `all`. Throws `usageError`. */
export const parseAcceptLossFlag = (text: string): readonly string[] => {
  const names = text === ALL_PARTITIONS ? [text] : parsePartitionRanges(text)
  if (names !== null) return names
  throw usageError(
    `--accept-loss ${text} does not name partitions`,
    'name a topic and its partitions, as orders:0-2,5, or all if the question offers it',
  )
}

export type ApprovalInvocation = Invocation<ApprovalOptions>

/** Without `--allow`, which has another meaning in a drill. */
export type SessionInvocation = Invocation<Omit<ApprovalOptions, 'allow'>>

export const parseGrants = ({
  options: { allow = [], confirm, acceptLoss = [] },
}: ApprovalInvocation): ApprovalGrants => ({
  allow,
  confirm: confirm ?? null,
  acceptLoss: acceptLoss.flatMap(parseAcceptLossFlag),
})

/**
 * The guards that --force names. Throws `usageError` for an unknown guard. The engine rejects the flag for a guard that
 * cannot be forced.
 */
export const parseForcedGuards = ({ options: { force = [] } }: SessionInvocation): readonly string[] =>
  force.map((name) => {
    const known = findGuardId(name) ?? REMOVED_GUARDS.find((former) => former === name)
    if (known !== undefined) return known
    const names = Object.values(GUARDS).flatMap((guard) => (guard.force === null ? [] : [guard.name]))
    throw usageError(
      `there is no guard ${name}${formatDidYouMean(name, names)}`,
      `guards that can be forced in some cases: ${names.join(', ')}`,
    )
  })

/** kdr asks the operator: it runs at a terminal, without --non-interactive. */
export const canAskOperator = ({ terminal, options }: SessionInvocation): boolean =>
  terminal.interactive && !options.nonInteractive

const YES_NO_EFFECTS: readonly Effect[] = ['restart', 'change']

export const describeIgnoredGrants = (invocation: ApprovalInvocation): readonly string[] => {
  const { allow, confirm, acceptLoss } = parseGrants(invocation)
  const typed = confirm !== null || acceptLoss.length > 0 || allow.some((effect) => !YES_NO_EFFECTS.includes(effect))
  return canAskOperator(invocation) && typed
    ? [
        'at a terminal, --allow answers only the questions for restart and change; you answer all others yourself. ' +
          'With --non-interactive, the flags decide',
      ]
    : []
}

type PromptQuestion =
  | { readonly type: 'input'; readonly message: string }
  | {
      readonly type: 'select'
      readonly message: string
      readonly choices: readonly { value: string; name: string }[]
      readonly default: string
    }

interface PromptDeps {
  readonly terminal: Terminal
  readonly style: TextStyle
  readonly interruption: Interruption
  /** Erases the live line. */
  readonly clearProgress: () => void
  readonly host: NodeJS.Process
}

/** Calls `onEnd` at the end of input: inquirer itself would wait forever. */
const listenForEndOfInput = (host: NodeJS.Process, onEnd: () => void): (() => void) => {
  const onKey = (_: string | undefined, key: { readonly ctrl?: boolean; readonly name?: string } | undefined) => {
    if (key?.ctrl === true && key.name === 'd') onEnd()
  }
  host.stdin.on('keypress', onKey)
  host.stdin.once('end', onEnd)
  host.stdin.once('close', onEnd)
  return () => {
    host.stdin.off('keypress', onKey)
    host.stdin.off('end', onEnd)
    host.stdin.off('close', onEnd)
  }
}

/** Time to read keys that were typed before the question appeared. */
const TYPE_AHEAD_MS = 150

/** Drops keys that were typed before the question appeared: they cannot answer it. Ctrl-C still interrupts. */
const dropTypeAhead = async (host: NodeJS.Process, interrupt: () => void): Promise<void> => {
  if (host.stdin.isTTY !== true) return
  const stopListening = listenForKeys(host, ['\u0003'], interrupt)
  await setTimeout(TYPE_AHEAD_MS)
  stopListening()
}

/** kdr's colours and symbols: those of inquirer ignore NO_COLOR on Node 20. */
const buildPromptTheme = (style: TextStyle): object => {
  // inquirer writes to the terminal itself, so the colour codes must be final. It also passes more arguments than the
  // text.
  const bold = (text: string) => applyColours(style.bold(text))
  const dim = (text: string) => applyColours(style.dim(text))
  return {
    prefix: { idle: bold('?'), done: bold('?') },
    icon: { cursor: '>' },
    style: {
      answer: bold,
      message: bold,
      error: (text: string) => applyColours(style.red(text)),
      defaultAnswer: (text: string) => dim(`(${text})`),
      help: dim,
      highlight: bold,
      key: bold,
      disabled: dim,
      description: dim,
    },
  }
}

class TerminalPrompt {
  readonly #deps: PromptDeps
  constructor(deps: PromptDeps) {
    this.#deps = deps
  }

  /** Lines that stay as they are, so that they can be copied. */
  print(lines: readonly string[]): void {
    this.#deps.terminal.err(...lines)
  }

  printWrapped(text: string, indent = '      '): void {
    this.#deps.terminal.err(...wrapText(text, this.#deps.terminal.columns, indent))
  }

  /** The answer, or null at end of input. Throws the interrupt's reason on Ctrl-C or a signal. */
  async ask<T>(question: PromptQuestion, signal: AbortSignal): Promise<T | null> {
    const { interruption, style, host, clearProgress } = this.#deps
    clearProgress()
    signal.throwIfAborted()
    const { createPromptModule } = await import('inquirer')
    await dropTypeAhead(host, () => interruption.raise('SIGINT'))
    signal.throwIfAborted()
    const stop = new AbortController()
    let ended = false
    const stopListening = listenForEndOfInput(host, () => {
      ended = true
      stop.abort()
    })
    const onSignal = () => stop.abort()
    signal.addEventListener('abort', onSignal, { once: true })
    try {
      const prompt = createPromptModule({ input: host.stdin, output: host.stderr, signal: stop.signal })
      const sanitised = { ...question, message: sanitiseText(question.message) }
      const { answer } = (await prompt([
        { ...sanitised, name: 'answer', theme: buildPromptTheme(style) },
      ] as never)) as { answer: T }
      return answer
    } catch (error) {
      signal.throwIfAborted()
      if (ended) return null
      if (!(error instanceof Error) || error.name !== 'ExitPromptError') throw error
      interruption.raise('SIGINT')
      throw interruption.signal.reason
    } finally {
      stopListening()
      signal.removeEventListener('abort', onSignal)
    }
  }
}

/** After this many wrong inputs, the answer is No: an operator who mistypes so often should stop and check. */
const MAX_ANSWER_ATTEMPTS = 3

interface PrompterDeps extends PromptDeps {
  /** `--allow`: answers the y/N questions for these effects. A challenge must always be typed. */
  readonly allow?: readonly Effect[]
}

const decline = (answer: string): GateAnswer => ({ approved: false, by: 'operator', answer })

const explainGate = (prompt: TerminalPrompt, { commands = [], passed = [] }: Gate): void => {
  if (commands.length > 0)
    prompt.printWrapped(commands.length === 1 ? 'The same by hand:' : 'The same by hand, in this order:')
  prompt.print(commands.map((command) => `        $ ${command}`))
  if (passed.length > 0)
    prompt.printWrapped(`Checked, and checked again after your answer: ${passed.join(', ')} (kdr help guards)`)
}

/** `similarGates`: how many questions of this kind the plan has. With several, one answer can count for all of them. */
const askYesNo = async (
  prompt: TerminalPrompt,
  gate: Gate,
  similarGates: number,
  signal: AbortSignal,
): Promise<GateAnswer> => {
  const [keys, all] = similarGates > 1 ? ['y/N/a/?', `, a to allow every ${gate.effect} in this plan`] : ['y/N/?', '']
  for (let left = MAX_ANSWER_ATTEMPTS; left > 0; ) {
    const typed = await prompt.ask<string>({ type: 'input', message: `Do it now? (${keys})` }, signal)
    if (typed === null) return decline('end of input')
    const answer = typed.trim().toLowerCase()
    if (answer === '' || answer === 'n' || answer === 'no') return decline(answer || 'n')
    if (answer === 'y' || answer === 'yes') return { approved: true, by: 'operator', answer: 'y' }
    if (similarGates > 1 && (answer === 'a' || answer === 'all')) return { approved: true, by: 'operator', answer: 'a' }
    if (answer === '?') explainGate(prompt, gate)
    else left -= 1
    prompt.printWrapped(`Type y to do it${all}; Enter declines.`)
  }
  return decline('mistyped')
}

const askChallenge = async (prompt: TerminalPrompt, gate: Gate, signal: AbortSignal): Promise<GateAnswer> => {
  for (let left = MAX_ANSWER_ATTEMPTS - 1; left >= 0; left -= 1) {
    const typed = await prompt.ask<string>(
      { type: 'input', message: `Type ${gate.challenge} to do it, Enter to decline:` },
      signal,
    )
    const answer = typed?.trim() ?? ''
    if (typed === null) return decline('end of input')
    if (answer === gate.challenge) return { approved: true, by: 'operator', answer }
    if (answer === '' || /^no?$/i.test(answer)) return decline(answer)
    const advice =
      left === 0 ? '. kdr takes this as No. Ask a colleague to check with you.' : `; ${plural(left, 'attempt')} left.`
    prompt.printWrapped(`The text does not match${advice}`)
  }
  return decline('mistyped')
}

const FAILURE_CHOICE_LABELS = {
  retry: 'retry: check the cluster, then do the step again',
  look: 'look again: the cluster may have recovered meanwhile',
  skip: 'skip the step, with a reason: the run then ends as not verified',
  stop: 'stop here: kdr undoes nothing, and you can resume the run',
} as const

const askFailureChoice = async (
  prompt: TerminalPrompt,
  failure: FailurePrompt,
  signal: AbortSignal,
): Promise<FailureChoice> => {
  for (;;) {
    const choices = failure.choices.map((value) => ({ value, name: FAILURE_CHOICE_LABELS[value] }))
    const question = { type: 'select', message: `${failure.title}: what now?`, choices, default: 'stop' } as const
    const choice = await prompt.ask<FailurePrompt['choices'][number]>(question, signal)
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

export const createPrompter = (deps: PrompterDeps): { readonly approver: Approver; readonly desk: FailureHandler } => {
  const prompt = new TerminalPrompt(deps)
  let plan: readonly Gate[] = []
  /** Effects that the operator has allowed for the plan as it was shown. */
  const allowed = new Set<Effect>()
  const approver: Approver = {
    previewGates: (gates) => {
      plan = gates
      if (gates.length < 2) return
      deps.clearProgress()
      prompt.printWrapped(`kdr will ask before each of these ${gates.length} changes:`, '  ')
      for (const [at, { text }] of gates.entries()) prompt.printWrapped(`${at + 1}. ${text[0] ?? ''}`, '    ')
    },
    ask: async (gate, signal) => {
      const { effect } = gate
      if (gate.ask === 'yes' && deps.allow?.includes(effect) === true)
        return { approved: true, by: 'grant', answer: `--allow ${effect}` }
      deps.clearProgress()
      for (const line of gate.text) prompt.printWrapped(line)
      if (gate.ask === 'type') return askChallenge(prompt, gate, signal)
      // Only for the facts that the operator has seen: another text needs another answer.
      const shown = plan.some(
        ({ effect: planned, text }) => planned === effect && text.join('\n') === gate.text.join('\n'),
      )
      if (shown && allowed.has(effect)) {
        prompt.printWrapped(`allowed by your answer for every ${effect} in this plan`)
        return { approved: true, by: 'operator', answer: 'a' }
      }
      const answer = await askYesNo(
        prompt,
        gate,
        plan.filter(({ ask, effect: planned }) => ask === 'yes' && planned === effect).length,
        signal,
      )
      if (answer.answer === 'a') allowed.add(effect)
      return answer
    },
  }
  return { approver, desk: { by: 'operator', choose: (failure, signal) => askFailureChoice(prompt, failure, signal) } }
}

/** For runs without a terminal: a failed step stops the run. */
export const STOP_ON_FAILURE: FailureHandler = { by: 'policy', choose: async () => ({ choice: 'stop' }) }

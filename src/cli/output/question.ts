// Formats the screen on which kdr asks the operator to approve a change. The code calls such a question a gate. Above
// the question are the plan, which lists all upcoming changes, and the details of this change. Both are shortened until
// they fit on one screen together with the question.
import { compact, unique } from '../../collections.ts'
import type { Gate } from '../../engine/events.ts'
import type { ChangePlan, PlannedChange } from '../../engine/interaction.ts'
import { formatFollowUp } from '../../model/verdict.ts'
import { plural } from '../../units.ts'
import type { Terminal } from '../terminal.ts'
import { type AdviceLayout, clipText, formatTimeNotes, measureColumns, type TextStyle, wrapText } from './text.ts'

export interface QuestionLayout {
  readonly terminal: Pick<Terminal, 'columns' | 'rows' | 'unicode'> &
    Partial<Pick<Terminal, 'verbose' | 'timeNotes' | 'selection'>>
  readonly style: TextStyle
}

/** The rows for the question itself, and for a notice or a warning above the plan. */
const QUESTION_RESERVED_ROWS = 4
/** Even if the details of the change are long, the plan keeps this many rows. */
export const MIN_PLAN_ROWS = 7
const MIN_CHANGE_ROWS = 3

const getEllipsis = ({ terminal }: QuestionLayout): string => (terminal.unicode ? '…' : '...')

/** Formats the plan's first line. `endsAt` is the reason why kdr cannot plan to the end, or null if it can. */
const formatPlanTitle = ({ done, changes, revision, endsAt }: ChangePlan): string => {
  const total = done + changes.length
  const all = endsAt === null ? plural(total, 'change') : `${total} or more changes`
  const count = done === 0 ? all : `${changes.length} of ${all} left`
  return `${revision > 1 ? 'The plan has changed' : 'Plan'}: ${count}`
}

/**
 * Counts changes by their effect, as in `7 restart, 2 delete`. This summarises the changes that a shortened plan leaves
 * out.
 */
const countEffects = (changes: readonly PlannedChange[]): string => {
  const effects = changes.map(({ gate }) => gate.effect)
  return unique(effects)
    .map((effect) => `${effects.filter((each) => each === effect).length} ${effect}`)
    .join(', ')
}

interface PlanLines {
  readonly lines: readonly string[]
  /** The changes that `lines` show. */
  readonly listed: readonly PlannedChange[]
}

/**
 * Lists the changes, each with the number of its step, in at most `rows` rows: whole sentences if they fit, else one
 * row for each change, else only the first changes. `listedBy` is the key or flag that shows the others.
 */
export const formatPlan = (layout: QuestionLayout, plan: ChangePlan, rows = Infinity, listedBy = '?'): PlanLines => {
  const { columns } = layout.terminal
  const { changes, endsAt } = plan
  const clip = (text: string, end = '') => `${clipText(text, columns - measureColumns(end), getEllipsis(layout))}${end}`
  const numberWidth = Math.max(0, ...unique(changes.map(({ number }) => `${number ?? ''}`.length)))
  const entries = changes.map(({ sentence, gate, number }) => ({
    label: `  ${number === undefined ? '-' : `[${number}]`.padStart(numberWidth + 2)} `,
    sentence,
    effect: gate.effect === 'change' ? '' : ` (${gate.effect})`,
  }))

  const head = [layout.style.bold(formatPlanTitle(plan))]
  const end = endsAt === null ? [] : [`  kdr cannot plan further yet: ${endsAt}`]
  const unshortened = [
    ...head,
    ...entries.flatMap(({ label, sentence, effect }) =>
      wrapText(`${sentence}${effect}`, columns, label, ' '.repeat(label.length)),
    ),
    ...end.flatMap((text) => wrapText(text.trim(), layout.terminal, '  ', '    ')),
  ]
  if (unshortened.length <= rows) return { lines: unshortened, listed: changes }

  const room = rows - head.length - end.length
  // If not all changes fit, one row is needed to say how many are left out.
  const shown = entries.length <= room ? entries.length : Math.max(0, room - 1)
  const rest = changes.slice(shown)
  const lines = compact([
    ...entries.slice(0, shown).map(({ label, sentence, effect }) => clip(`${label}${sentence}`, effect)),
    rest.length > 0 &&
      clip(`  ${getEllipsis(layout)} ${rest.length} more (${listedBy} lists them): ${countEffects(rest)}`),
    ...end.map((text) => clip(text)),
  ])
  return { lines: [...head, ...lines], listed: changes.slice(0, shown) }
}

/** Returns the text of a gate in the order of the screen: what will be lost, the change, and its details. */
export const listGateLines = ({ text, loss, routine, details = [] }: Gate, verbose: boolean): readonly string[] => {
  const [sentence, ...rest] = text.filter((line) => line !== loss)
  // The lines about single partitions come first, so that their summary stays next to the question.
  const byPartition = verbose ? details.map((detail) => detail.text) : []
  return compact([loss, sentence, ...byPartition, ...(routine && !verbose ? [] : rest)])
}

/** Formats the line `Change: …` and its details. If records will be lost, that comes first. */
export const formatChange = (
  { terminal, style }: QuestionLayout,
  gate: Gate,
  verbose = terminal.verbose === true,
): readonly string[] => {
  // Skip the line about the loss here, because it is printed separately in red.
  const [sentence, ...details] = listGateLines(gate, verbose).slice(gate.loss === undefined ? 0 : 1)
  return [
    ...(gate.loss === undefined ? [] : wrapText(gate.loss, terminal).map(style.red)),
    ...wrapText(`${style.bold('Change:')} ${sentence}`, terminal, '', '  '),
    ...details.flatMap((text) => wrapText(text, terminal, '  ', '    ')),
    ...formatTimeNotes(terminal, '  '),
  ]
}

/**
 * Shortens the text of a gate to `rows` lines by leaving out its middle. The start has the change, and the end has the
 * losses and the safety checks that were overridden.
 */
const foldLines = (layout: QuestionLayout, lines: readonly string[], rows: number): readonly string[] => {
  if (lines.length <= rows) return lines
  const tail = Math.floor((rows - 1) / 2)
  const hidden = `  ${getEllipsis(layout)} ${lines.length - rows + 1} more lines (? shows them)`
  return [...lines.slice(0, rows - 1 - tail), hidden, ...lines.slice(-tail)]
}

/** Formats something that the operator must do before the run goes on. */
export const formatUrgentNeed = (text: string, { yellow, warn }: TextStyle, layout: AdviceLayout): readonly string[] =>
  wrapText(`${yellow(warn)} ${text}`, layout, '  ', '      ')

export interface GateScreen {
  readonly gate: Gate
  readonly plan: ChangePlan | undefined
  readonly showsPlan: boolean
  /** The lines between the change and the question. */
  readonly hint: readonly string[]
}

/** Lays out the lines above a question. `isFolded` in the result says that a part of the gate's text is left out. */
export const formatGateScreen = (
  layout: QuestionLayout,
  { gate, plan, showsPlan, hint }: GateScreen,
): PlanLines & { readonly isFolded: boolean } => {
  const listPlan = (rows: number): PlanLines =>
    plan !== undefined && showsPlan ? formatPlan(layout, plan, rows) : { lines: [], listed: [] }
  const room = layout.terminal.rows - QUESTION_RESERVED_ROWS - hint.length
  const unshortened = formatChange(layout, gate)
  // The change gets the rows that the shortest plan leaves, and the plan then gets the rows that the change leaves.
  const change = foldLines(layout, unshortened, Math.max(MIN_CHANGE_ROWS, room - listPlan(MIN_PLAN_ROWS).lines.length))
  // What the operator must do first stands above the first plan, which should not push it off the screen.
  const needs = (plan?.revision === 1 ? (plan.needs ?? []) : []).flatMap((need) =>
    formatUrgentNeed(formatFollowUp(need), layout.style, layout.terminal),
  )
  const planRows = room - change.length
  const { lines, listed } = listPlan(Math.max(planRows - needs.length, Math.min(planRows, MIN_PLAN_ROWS)))
  return { lines: [...lines, ...change, ...hint], listed, isFolded: change !== unshortened }
}

/** Whether the text of a gate fits above its question, if nothing else is on the screen. */
export const fitsOnScreen = (layout: QuestionLayout, gate: Gate): boolean =>
  formatChange(layout, gate).length < layout.terminal.rows

/** Formats the first statement of a gate, for a question whose text has scrolled off the screen. */
export const formatReminder = (layout: QuestionLayout, gate: Gate): readonly string[] =>
  gate.loss === undefined
    ? formatChange(layout, { ...gate, text: gate.text.slice(0, 1) }, false)
    : wrapText(gate.loss, layout.terminal.columns).map(layout.style.red)

/**
 * Returns the text of a yes/no question. `all` names the changes that the answer `a` would approve. If it is null, the
 * question does not offer `a`.
 */
export const formatYesNoQuestion = (all: string | null): string =>
  all === null ? 'Do it now? (y/N/?)' : `Do it now? y = this change, a = ${all}, Enter = no (y/N/a/?)`

/** Returns the text of a question that the operator answers by typing a given word, such as the cluster's name. */
export const formatChallenge = ({ challenge, manual }: Gate): string => {
  const text = challenge.includes(' ') ? `"${challenge}"` : challenge
  return `Type ${text} ${manual ? 'when you have done it' : 'to do it'}, Enter to decline:`
}

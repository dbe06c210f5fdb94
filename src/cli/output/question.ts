// What stands above the question of a gate: the plan, and the change that it asks about. Both are folded until they
// fit one screen together with the question.
import { compact, unique } from '../../collections.ts'
import type { Gate } from '../../engine/events.ts'
import type { ChangePlan, PlannedChange } from '../../engine/interaction.ts'
import { plural } from '../../units.ts'
import type { Terminal } from '../terminal.ts'
import { clipText, type TextStyle, wrapText } from './text.ts'

export interface QuestionLayout {
  readonly terminal: Pick<Terminal, 'columns' | 'rows' | 'unicode'>
  readonly style: TextStyle
}

/** The question itself, and room above the plan for a page or a warning. */
const RESERVED_ROWS = 4
/** A long text leaves this many rows to the plan. */
const MIN_PLAN_ROWS = 7
const MIN_CHANGE_ROWS = 3

const getEllipsis = ({ terminal }: QuestionLayout): string => (terminal.unicode ? '…' : '...')

/** `5`, or `5 or more` if kdr could not plan to the end. */
const formatTotal = ({ done, changes, endsAt }: ChangePlan): string =>
  `${done + changes.length}${endsAt === null ? '' : ' or more'}`

const formatPlanTitle = (plan: ChangePlan): string => {
  const { done, changes, revision, endsAt } = plan
  const all = endsAt === null ? plural(done + changes.length, 'change') : `${formatTotal(plan)} changes`
  const count = done === 0 ? all : `${changes.length} of ${all} left`
  return `${revision > 1 ? 'The plan has changed' : 'Plan'}: ${count}`
}

/** `7 restart, 2 delete`: a folded plan hides no kind of effect. */
const countEffects = (changes: readonly PlannedChange[]): string => {
  const effects = changes.map(({ gate }) => gate.effect)
  return unique(effects)
    .map((effect) => `${effects.filter((each) => each === effect).length} ${effect}`)
    .join(', ')
}

interface PlanLines {
  readonly lines: readonly string[]
  /** The changes that have a row. */
  readonly listed: readonly PlannedChange[]
}

/** In at most `rows` rows: whole sentences if they fit, else one row for each change, else only the first changes. */
export const formatPlan = (layout: QuestionLayout, plan: ChangePlan, rows = Infinity): PlanLines => {
  const { columns } = layout.terminal
  const { done, changes, endsAt } = plan
  const clip = (text: string) => clipText(text, columns, getEllipsis(layout))
  const numberWidth = String(done + changes.length).length
  const effectWidth = Math.max(...unique(changes.map(({ gate }) => gate.effect.length)))
  const entries = changes.map(({ sentence, gate }, at) => ({
    label: `  ${String(done + at + 1).padStart(numberWidth)}. ${gate.effect.padEnd(effectWidth)}  `,
    sentence,
  }))
  const head = ['', layout.style.bold(formatPlanTitle(plan))]
  const end = endsAt === null ? [] : [`  kdr cannot plan further yet: ${endsAt}`]
  const whole = [
    ...head,
    ...entries.flatMap(({ label, sentence }) => wrapText(sentence, columns, label, ' '.repeat(label.length))),
    ...end.flatMap((text) => wrapText(text.trim(), columns, '  ', '    ')),
  ]
  if (whole.length <= rows) return { lines: whole, listed: changes }
  const room = rows - head.length - end.length
  const shown = entries.length <= room ? entries.length : Math.max(0, room - 1)
  const rest = changes.slice(shown)
  const lines = compact([
    ...entries.slice(0, shown).map(({ label, sentence }) => `${label}${sentence}`),
    rest.length > 0 && `  ${getEllipsis(layout)} ${rest.length} more (? lists them): ${countEffects(rest)}`,
    ...end,
  ])
  return { lines: [...head, ...lines.map(clip)], listed: changes.slice(0, shown) }
}

/** `Change 2 of 5: …`, and what the gate says about it. Without a plan, the change has no number. */
export const formatChange = ({ terminal, style }: QuestionLayout, gate: Gate, plan?: ChangePlan): readonly string[] => {
  const [sentence = '', ...details] = gate.text
  const number = plan && style.bold(`Change ${plan.done + 1} of ${formatTotal(plan)}:`)
  return [
    ...wrapText(compact([number, sentence]).join(' '), terminal.columns, '', '  '),
    ...details.flatMap((text) => wrapText(text, terminal.columns, '  ', '    ')),
  ]
}

/** Leaves out the middle: a gate begins with the change, and ends with losses and forced guards. */
const foldLines = (layout: QuestionLayout, lines: readonly string[], rows: number): readonly string[] => {
  if (lines.length <= rows) return lines
  const tail = Math.floor((rows - 1) / 2)
  const hidden = `  ${getEllipsis(layout)} ${lines.length - rows + 1} more lines (? shows them)`
  return [...lines.slice(0, rows - 1 - tail), hidden, ...lines.slice(-tail)]
}

export interface GateScreen {
  readonly gate: Gate
  readonly plan: ChangePlan | undefined
  readonly showsPlan: boolean
  /** The lines between the change and the question. */
  readonly hint: readonly string[]
}

/** `isFolded`: a part of the gate's own text is left out. */
export const formatGateScreen = (
  layout: QuestionLayout,
  { gate, plan, showsPlan, hint }: GateScreen,
): PlanLines & { readonly isFolded: boolean } => {
  const listPlan = (rows: number): PlanLines =>
    plan !== undefined && showsPlan ? formatPlan(layout, plan, rows) : { lines: [], listed: [] }
  const room = layout.terminal.rows - RESERVED_ROWS - hint.length - 1
  const whole = formatChange(layout, gate, plan)
  const change = foldLines(layout, whole, Math.max(MIN_CHANGE_ROWS, room - listPlan(MIN_PLAN_ROWS).lines.length))
  const { lines, listed } = listPlan(room - change.length)
  return { lines: [...lines, '', ...change, ...hint], listed, isFolded: change !== whole }
}

/** The question of a gate that needs a typed answer. */
export const formatChallenge = ({ challenge, manual }: Gate): string => {
  const text = challenge?.includes(' ') ? `"${challenge}"` : challenge
  return `Type ${text} ${manual ? 'when you have done it' : 'to do it'}, Enter to decline:`
}

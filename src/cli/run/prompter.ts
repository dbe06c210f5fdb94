// What kdr asks the operator: before an effect, and after a failure. Enter, n, Ctrl-D and a closed terminal mean No.
import type { Gate } from '../../engine/events.ts'
import type { Answer, Approver, Failure, FailureChoice, FailureDesk } from '../../engine/interaction.ts'
import type { Effect } from '../../engine/step.ts'
import { plural } from '../../units.ts'
import { Asker, type AskerDeps } from './asker.ts'

/** After this many wrong inputs, the answer is No: an operator who mistypes so often should stop and check. */
const ATTEMPTS = 3

interface PrompterDeps extends AskerDeps {
  /** `--allow`: answers the y/N questions for these effects. A challenge must always be typed. */
  readonly allow?: readonly Effect[]
}

const no = (answer: string): Answer => ({ approved: false, by: 'operator', answer })

const explain = (asker: Asker, { commands = [], passed = [] }: Gate): void => {
  if (commands.length > 0) asker.say(commands.length === 1 ? 'The same by hand:' : 'The same by hand, in this order:')
  asker.print(commands.map((command) => `        $ ${command}`))
  if (passed.length > 0) asker.say(`Checked, and checked again after your answer: ${passed.join(', ')} (kdr help guards)`)
}

/** `alike`: how many questions of this kind the plan has; with several, one answer can count for all of them. */
const confirm = async (asker: Asker, gate: Gate, alike: number, signal: AbortSignal): Promise<Answer> => {
  const [keys, all] = alike > 1 ? ['y/N/a/?', `, a to allow every ${gate.effect} in this plan`] : ['y/N/?', '']
  for (let left = ATTEMPTS; left > 0; ) {
    const typed = await asker.ask<string>({ type: 'input', message: `Do it now? (${keys})` }, signal)
    if (typed === null) return no('end of input')
    const answer = typed.trim().toLowerCase()
    if (answer === '' || answer === 'n' || answer === 'no') return no(answer || 'n')
    if (answer === 'y' || answer === 'yes') return { approved: true, by: 'operator', answer: 'y' }
    if (alike > 1 && (answer === 'a' || answer === 'all')) return { approved: true, by: 'operator', answer: 'a' }
    if (answer === '?') explain(asker, gate)
    else left -= 1
    asker.say(`Type y to do it${all}; Enter declines.`)
  }
  return no('mistyped')
}

const challenge = async (asker: Asker, gate: Gate, signal: AbortSignal): Promise<Answer> => {
  for (let left = ATTEMPTS - 1; left >= 0; left -= 1) {
    const typed = await asker.ask<string>({ type: 'input', message: `Type ${gate.challenge} to do it, Enter to decline:` }, signal)
    const answer = typed?.trim() ?? ''
    if (typed === null) return no('end of input')
    if (answer === gate.challenge) return { approved: true, by: 'operator', answer }
    if (answer === '' || /^no?$/i.test(answer)) return no(answer)
    asker.say(
      left === 0
        ? 'The text does not match. kdr takes this as No. Ask a colleague to check with you.'
        : `The text does not match; ${plural(left, 'attempt')} left.`,
    )
  }
  return no('mistyped')
}

const CHOICES = {
  retry: 'retry: check the cluster, then do the step again',
  look: 'look again: the cluster may have recovered meanwhile',
  skip: 'skip the step, with a reason: the run then ends as not verified',
  stop: 'stop here: kdr undoes nothing, and you can resume the run',
} as const

const menu = async (asker: Asker, failure: Failure, signal: AbortSignal): Promise<FailureChoice> => {
  for (;;) {
    const choices = failure.choices.map((value) => ({ value, name: CHOICES[value] }))
    const choice = await asker.ask<Failure['choices'][number]>({ type: 'select', message: `${failure.title}: what now?`, choices, default: 'stop' }, signal)
    if (choice === null) return { choice: 'stop' }
    if (choice !== 'skip') return { choice }
    const typed = await asker.ask<string>({ type: 'input', message: 'Reason, for the record (Enter goes back):' }, signal)
    if (typed === null) return { choice: 'stop' }
    const reason = typed.trim()
    if (reason !== '') return { choice: 'skip', reason }
  }
}

export const prompter = (deps: PrompterDeps): { readonly approver: Approver; readonly desk: FailureDesk } => {
  const asker = new Asker(deps)
  let plan: readonly Gate[] = []
  /** Effects that the operator has allowed for the plan as it was shown. */
  const allowed = new Set<Effect>()
  const approver: Approver = {
    foresee: (gates) => {
      plan = gates
      if (gates.length < 2) return
      deps.stepAside()
      asker.say(`kdr will ask before each of these ${gates.length} changes:`, '  ')
      for (const [at, { text }] of gates.entries()) asker.say(`${at + 1}. ${text[0] ?? ''}`, '    ')
    },
    ask: async (gate, signal) => {
      const { effect } = gate
      if (gate.ask === 'yes' && deps.allow?.includes(effect) === true) return { approved: true, by: 'grant', answer: `--allow ${effect}` }
      deps.stepAside()
      for (const line of gate.text) asker.say(line)
      if (gate.ask === 'type') return challenge(asker, gate, signal)
      // Only for the facts that the operator has seen: another text needs another answer.
      const shown = plan.some(({ effect: planned, text }) => planned === effect && text.join('\n') === gate.text.join('\n'))
      if (shown && allowed.has(effect)) {
        asker.say(`allowed by your answer for every ${effect} in this plan`)
        return { approved: true, by: 'operator', answer: 'a' }
      }
      const answer = await confirm(asker, gate, plan.filter(({ ask, effect: planned }) => ask === 'yes' && planned === effect).length, signal)
      if (answer.answer === 'a') allowed.add(effect)
      return answer
    },
  }
  return { approver, desk: { by: 'operator', choose: (failure, signal) => menu(asker, failure, signal) } }
}

/** For runs without a terminal: a failed step stops the run. */
export const stopDesk: FailureDesk = { by: 'policy', choose: async () => ({ choice: 'stop' }) }

// Gates by risk: the question before an effect, the text to type, and the flags that grant it when there is no terminal. A missing
// terminal never means yes.

import { KdrError } from '../errors.ts'
import { guardName } from '../model/guards.ts'
import { shellWord } from '../model/shell-word.ts'
import type { Gate } from './events.ts'
import type { Approver, Grants } from './interaction.ts'
import { acceptFlag, EVERY_PARTITION, partitionsIn, rangesOf } from './loss.ts'
import { type Act, EFFECTS, type Effect, isDestructive, isHarmless, type Preview, type Refusal } from './step.ts'

/** The riskier of two effects. */
const riskier = (a: Effect, b: Effect): Effect => (EFFECTS.indexOf(a) >= EFFECTS.indexOf(b) ? a : b)

/** The step's effect for this target: raised by the step or by a forced guard, never lowered. */
export const effectOf = (step: Act<unknown>, target: unknown, forced: readonly Refusal[]): Effect => {
  const raised = step.raise === undefined ? step.effect : riskier(step.effect, step.raise(target))
  return forced.reduce((effect, { force }) => (force === null ? effect : riskier(effect, force.as)), raised)
}

export interface GateRequest {
  readonly step: Act<unknown>
  readonly target: unknown
  readonly preview: Preview
  /** Refusals that `--force` overrides. Each one may lose what it names. */
  readonly forced: readonly Refusal[]
  readonly cluster: string
}

/** The gate before this effect; null: it needs none. */
export const gateFor = ({ step, target, preview, forced, cluster }: GateRequest): Gate | null => {
  const effect = effectOf(step, target, forced)
  if (isHarmless(effect)) return null
  const own = step.losses?.(target)
  const byForce = forced.flatMap((refusal) => refusal.force?.partitions ?? [])
  const losses = [...(own?.partitions ?? []), ...byForce]
  const every = effect === 'lose-data' && own?.every === true
  const flags = [`--allow ${effect}`]
  if (isDestructive(effect)) flags.push(`--confirm ${shellWord(cluster)}`)
  if (effect === 'lose-data') flags.push(...(every ? [EVERY_PARTITION, ...byForce] : losses).map(acceptFlag))
  const text = [`${preview.sentence} (${effect}, on ${cluster})`, ...preview.changes, ...(own?.statement ?? [])]
  for (const refusal of forced)
    text.push(
      `${guardName(refusal.guard)} is overridden by --force: ${refusal.because}`,
      ...(refusal.force?.partitions ?? []).map((name) => `  may lose records: ${name}`),
    )
  const passed = step.guards.filter(({ name }) => !forced.some(({ guard }) => guard === name)).map(({ name }) => guardName(name))
  const about = { commands: preview.commands, passed: [...new Set(passed)] }
  if (effect === 'restart' || effect === 'change') return { effect, ask: 'yes', challenge: 'y', text, flags, ...about }
  const challenge = effect === 'lose-data' ? (own?.figure ?? `${losses.length}`) : (step.challenge?.(target) ?? cluster)
  return {
    effect,
    ask: 'type',
    challenge,
    text,
    flags,
    ...about,
    ...(every ? { losses: rangesOf(own.partitions) } : {}),
    ...(effect === 'lose-data' && step.optional === true ? { optional: true as const } : {}),
  }
}

/** Flags that a gate needs and these grants lack. */
const missingFlags = (gate: Gate, grants: Grants, cluster: string): readonly string[] =>
  gate.flags.filter((flag) => {
    const [name, value = ''] = flag.split(' ')
    if (name === '--allow') return !grants.allow.some((effect) => effect === value)
    if (name === '--confirm') return grants.confirm !== cluster
    if (value === EVERY_PARTITION) return !acceptsEvery(gate, grants)
    return !grants.acceptLoss.includes(value.replace(/:(\d+)$/, '-$1'))
  })

/** Granted by `all`, or by the name of every partition. */
const acceptsEvery = ({ losses = [] }: Gate, { acceptLoss }: Grants): boolean => {
  if (acceptLoss.includes(EVERY_PARTITION)) return true
  const accepted = new Set(acceptLoss)
  return losses.length > 0 && losses.every((topic) => partitionsIn(topic)?.every((name) => accepted.has(name)) === true)
}

/** One error for all missing flags, so that the operator sees them at once. */
export const approvalMissing = (flags: readonly string[]): KdrError => {
  const allow = flags.filter((flag) => flag.startsWith('--allow ')).map((flag) => flag.slice('--allow '.length))
  const others = flags.filter((flag) => !flag.startsWith('--allow '))
  const all = [...(allow.length > 0 ? [`--allow ${[...new Set(allow)].join(',')}`] : []), ...new Set(others)].join(' ')
  return new KdrError(`approval is missing, and there is no terminal to ask for it: ${all}`, {
    code: 'approval-missing',
    exit: 'approvalMissing',
    hint: `run the command in a terminal, or add --non-interactive ${all}`,
  })
}

/** Approves exactly what the flags grant. Throws `approval-missing` for everything else. */
export const grantApprover = (grants: Grants, cluster: string): Approver & { readonly missing: (gates: readonly Gate[]) => readonly string[] } => ({
  missing: (gates) => [...new Set(gates.filter(({ optional }) => optional !== true).flatMap((gate) => missingFlags(gate, grants, cluster)))],
  ask: async (gate) => {
    const missing = missingFlags(gate, grants, cluster)
    if (missing.length > 0 && gate.optional === true) return { approved: false, by: 'grant', answer: `not granted: ${missing.join(' ')}` }
    if (missing.length > 0) throw approvalMissing(missing)
    return { approved: true, by: 'grant', answer: gate.flags.join(' ') }
  },
})

/** For drills on kdr's own disposable cluster: approves everything except the loss of data, which must be granted even there. */
export const drillApprover = (lossToo = false): Approver => ({
  ask: async (gate) => ({ approved: lossToo || gate.effect !== 'lose-data', by: 'drill', answer: `drill: ${gate.effect}` }),
})

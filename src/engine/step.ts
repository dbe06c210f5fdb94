// The types of steps and runbooks. A step says what it is about, what it would do, and how to tell that it worked. Gates, journal, lock,
// deadlines and resume belong to the engine. No step knows the mode of the run.
import type { Evidence } from '../model/evidence.ts'
import type { GuardId } from '../model/guards.ts'
import type { Known } from '../model/known.ts'
import type { RebuildQuestion } from '../model/rebuild.ts'
import type { Aspect, Finding, Survey, Verdict } from '../model/survey.ts'
import type { PlatformCommands } from '../ports/platform.ts'
import type { ReadWorld, WriteWorld } from '../ports/world.ts'
import type { Millis } from '../units.ts'
import type { Whole } from './written.ts'

/** In order of risk. A step can raise its effect, never lower it. */
export const EFFECTS = ['read', 'notify', 'probe', 'restart', 'change', 'stop', 'delete', 'lose-data'] as const
export type Effect = (typeof EFFECTS)[number]

/** Changes nothing, or only what kdr itself has made: kdr never asks before it. */
export const isHarmless = (effect: Effect): boolean => effect === 'read' || effect === 'notify' || effect === 'probe'

/** Stops or destroys something: the operator must type its name, or name the cluster. */
export const isDestructive = (effect: Effect): boolean => effect === 'stop' || effect === 'delete' || effect === 'lose-data'

export type Resolution<T> =
  | { readonly target: T }
  /** Nothing to do, with the reason. */
  | { readonly nothing: string }
  /** The run must not continue: the reason, and what to do instead. */
  | { readonly blocked: string; readonly hint?: string }
  | { readonly unknown: string; readonly hint?: string }

export interface Refusal {
  readonly guard: GuardId
  readonly because: string
  /** All partitions (`orders-3`) or nodes that it protects. */
  readonly protects: readonly string[]
  /** It refuses because information is missing. This may change soon, for example when a controller has been elected. */
  readonly blind?: true
  /** The effect with `--force=<guard>`; null: it cannot be forced. `partitions` are those that may lose records. */
  readonly force: { readonly as: Effect; readonly partitions: readonly string[] } | null
  /** What to do instead. */
  readonly instead?: string
}

/** Pure. `check` is a function property, so that TypeScript rejects a guard for another kind of target. */
export interface Guard<T> {
  readonly name: GuardId
  readonly check: (now: Survey, target: T) => Refusal | null
}

interface Losses {
  /** All partitions, for example `orders-3`. */
  readonly partitions: readonly string[]
  /** These are all partitions of the backup: `--accept-loss all` covers them. */
  readonly every?: true
  /** What each partition may lose, one a line. */
  readonly statement: readonly string[]
  /** The text to type: the largest possible number of lost records, or a word if there is no limit. */
  readonly figure: string
}

export interface Preview {
  /** One imperative sentence that names the target. */
  readonly sentence: string
  /** What will be different afterwards, one a line. */
  readonly changes: readonly string[]
  /** The equivalent kubectl, docker, kafka or shell commands. */
  readonly commands: readonly string[]
}

export interface Progress {
  readonly state: 'not-started' | 'under-way' | 'done' | 'unknown'
  /** What is still missing, or what kdr saw, for the waiting operator. */
  readonly detail: string
  /** The progress, if it can be counted. The engine estimates the remaining time from it. */
  readonly measure?: { readonly done: number; readonly total: number; readonly unit: string }
  /** A finer count of what is left, for example records to copy, if `measure` does not change for hours. */
  readonly left?: number
  /** If nothing can be counted: a text that changes while the work goes on. */
  readonly sign?: string
  /** Set if waiting longer cannot help: the step fails at once with this reason. */
  readonly hopeless?: string
}

interface Common<T> {
  /** Stable and never reused: the journal and a resume identify the step by it. */
  readonly id: string
  readonly title: string
  readonly why: string
  readonly aspects: readonly Aspect[]
  /** It waits only for leaders, and for replicas to be in sync. Most surveys of the wait then skip partitions that lack nothing. */
  readonly awaitsIsr?: true
  /** Reads changeable state only from `world.survey()`. */
  readonly resolve: (world: ReadWorld) => Promise<Resolution<T>>
  readonly preview: (target: T, commands: PlatformCommands) => Preview
  /** Pure: the survey after success. A dry run continues with it. */
  readonly expect: (now: Survey, target: T) => Survey
  /** Pure. Called until done or until the deadline, which counts from the last measured progress. The target has the state that it was resolved against. */
  readonly done: (now: Survey, target: T) => Progress
  /** `grows`: the deadline is for a small cluster, see slack.ts. */
  readonly budget: { readonly expected: Millis; readonly deadline: Millis; readonly grows?: true }
  /** How long this target may take, if its own settings allow more than the budget's deadline. */
  readonly takes?: (target: T) => Millis
  /** `recovery`: the RTO clock stops when the last such step is done. `stability`: reported after it. A dry run evaluates neither. */
  readonly proves?: 'recovery' | 'stability'
  /** What the proof of a recovery has read and judged in the survey that ended it. null: nothing, so the run is not verified. */
  readonly examined?: (now: Survey, target: T) => Evidence | null
  /** Lost acknowledged records for the RPO, as far as they are known once this step is done. */
  readonly loss?: (now: Survey, target: T) => Known<number>
  /** The length of the lost period for an RPO in time, as far as it is known once this step is done. The last step that reports one counts. */
  readonly lossWindow?: (now: Survey, target: T) => Known<Millis>
  /** Called with the target after the decision, and on resume with the journalled one: this is how `decide` passes it on. */
  readonly decided?: (target: T) => void
  /** Resets the decision, because the current steps cannot read the journalled value. */
  readonly forget?: () => void
  /** Converts a decision of an older kdr that lacks newer fields. Without this function such a decision is taken again. */
  readonly revise?: (journalled: Readonly<Record<string, unknown>>) => unknown
}

/** A step that looks or waits. It has no way to write. */
export interface Look<T> extends Common<T> {
  readonly effect: 'read'
}

/** `slack`: how much longer than usual to wait for brokers; none if omitted. */
type ActWorld = WriteWorld & { readonly slack?: Millis }

export interface Act<T> extends Common<T> {
  readonly effect: Exclude<Effect, 'read'>
  /** A higher effect for this target. */
  readonly raise?: (target: T) => Effect
  readonly guards: readonly Guard<T>[]
  /** The effect must last: a resumed run checks whether it still does, and otherwise offers the step again. */
  readonly lasting?: true
  /** The recovery works without this step: if the operator declines it, the run continues. */
  readonly optional?: true
  /** Possible losses: the gate states them, `--accept-loss` names each partition, and the operator types the figure. Such a step is `lose-data`. */
  readonly losses?: (target: T) => Losses
  /** The text to type at a `stop` or `delete` gate, from the live target. */
  readonly challenge?: (target: T) => string
  /** Runs at most once for each intent. Resolves when the request is sent; `done` tells when it has worked. */
  readonly act: (world: ActWorld, target: T, signal: AbortSignal) => Promise<Finding | undefined>
}

declare const erased: unique symbol

/** A step without the type of its target, which was checked where the step was written. */
export type Step = (Look<unknown> | Act<unknown>) & { readonly [erased]: true; readonly kind: 'step' }

/** A step whose target later steps read. It is journalled with the decision and read back on resume. */
export interface Decision<T> {
  readonly step: Step
  /** Throws if there is no decision yet. */
  readonly value: () => T
  /** null if there is no decision yet: for code that only lists steps. */
  readonly taken: () => T | null
}

export interface Phase {
  readonly kind: 'phase'
  readonly id: string
  readonly title: string
  readonly parts: readonly Part[]
}

/** Repeats its parts for each item, and lists the items again after each one. The item's key is part of its steps' keys. */
export interface ForEach {
  readonly kind: 'forEach'
  readonly id: string
  readonly title: string
  readonly items: (now: Survey) => readonly { readonly key: string; readonly title: string; readonly parts: readonly Part[] }[]
}

export interface Branch {
  readonly id: string
  /** The condition for this branch, as text. */
  readonly when: string
  readonly parts: readonly Part[]
}

/** Takes one of its branches. All are declared, so that the page and the preview can show them. */
export interface Choose {
  readonly kind: 'choose'
  readonly id: string
  readonly title: string
  /** The id of the branch with the reason, or why it is not known. */
  readonly pick: (now: Survey) => { readonly branch: string; readonly because: string } | { readonly unknown: string }
  readonly branches: readonly Branch[]
}

export type Part = Step | Phase | ForEach | Choose

export interface Objectives {
  readonly rto: Millis
  /** The largest acceptable loss of acknowledged records. */
  readonly rpoRecords: number
  /** The largest acceptable lost period, if its loss was accepted at a gate. If a step reports a lost period, it counts instead of the records. */
  readonly rpoWindow?: Millis
}

/** The objectives for the first journal entry. If the objective is a period, there is no number of records. */
export const rpoTargets = ({ rpoRecords, rpoWindow }: Objectives) =>
  rpoWindow === undefined ? { rpoTargetRecords: rpoRecords, rpoTargetSeconds: null } : { rpoTargetRecords: null, rpoTargetSeconds: rpoWindow / 1000 }

/** What the engine runs: a scenario with its list, or a restore. */
export interface Runbook<Options> {
  readonly id: string
  readonly title: string
  readonly verdict: Verdict
  readonly symptoms: readonly string[]
  readonly objectives: Objectives
  /** Aspects that its surveys need in addition to those of every survey. */
  readonly aspects?: readonly Aspect[]
  /** What its surveys ask the platform when a cluster is rebuilt. */
  readonly about?: (options: Options) => RebuildQuestion
  /** The topics whose contents its surveys read. null, also while they are not known yet: all topics. */
  readonly topics?: (options: Options) => readonly string[] | null
  readonly steps: (options: Options) => readonly Part[]
}

/** The only place that removes the type of a step's target. */
const erase = <T>(definition: Look<T> | Act<T>): Step => ({ ...definition, kind: 'step' }) as unknown as Step

/** A step that proves a recovery must say what it has examined. */
type Proving<T> = { readonly proves?: 'stability' } | ({ readonly proves: 'recovery' } & Required<Pick<Common<T>, 'examined'>>)

export const look = <T>(definition: Look<T> & Proving<T>): Step => erase<T>(definition)
export const act = <T>(definition: Act<T> & Whole<T>): Step => erase<T>(definition)

/** A step read a decision that was not taken. This happens only in a dry run after a refusal. */
export class Undecided extends Error {
  constructor(step: string) {
    super(`it depends on step ${step}, which has no result yet`)
  }
}

/**
 * A look whose target later steps read through `value`. If another version of kdr began the run, its journalled decision is read back. If a
 * field is missing, the decision is taken again. A field that keeps its name but changes its meaning needs a new step id.
 */
export const decide = <T>(definition: Omit<Look<T>, 'decided' | 'forget'> & Whole<T>): Decision<T> => {
  let taken: { readonly value: T } | null = null
  return {
    step: erase<T>({
      ...definition,
      decided: (value: T) => {
        taken = { value }
      },
      forget: () => {
        taken = null
      },
    }),
    value: () => {
      if (taken === null) throw new Undecided(definition.id)
      return taken.value
    },
    taken: () => taken?.value ?? null,
  }
}

export const phase = (id: string, title: string, ...parts: readonly Part[]): Phase => ({ kind: 'phase', id, title, parts })
export const forEach = (definition: Omit<ForEach, 'kind'>): ForEach => ({ kind: 'forEach', ...definition })
export const choose = (definition: Omit<Choose, 'kind'>): Choose => ({ kind: 'choose', ...definition })

/** Whether a step writes. Such a step has guards, a gate and an intent. */
export const isAct = (step: Step): step is Extract<Step, Act<unknown>> => step.effect !== 'read'

// Defines own steps, which a team adds to kdr's runs in its configuration. An own step is a command, an HTTP request or
// an instruction to the operator. It gets facts about the run, such as the cluster's name. src/engine/own-steps runs
// these steps.
import type { Millis } from '../units.ts'

/**
 * The effects, or classes of risk, that an own step may declare. Two of kdr's are missing: `probe` is only for kdr's
 * own test objects, and `lose-data` requires that kdr can say what will be lost.
 */
export const OWN_STEP_EFFECTS = ['read', 'notify', 'restart', 'change', 'stop', 'delete'] as const

/** The values of `when`, which says after which kind of ending a step that is placed after the run is due. */
export const OWN_STEP_ENDINGS = ['success', 'failure', 'always'] as const

/** `--step ID=ANSWER`. `done`: the operator has done it, or has seen that it worked. */
export const OWN_STEP_ANSWERS = ['done', 'retry', 'skip'] as const
export type OwnStepAnswer = (typeof OWN_STEP_ANSWERS)[number]

/** The anchor that stands for the whole run. An anchor is the thing before or after which an own step is placed. */
export const RUN_ANCHOR = 'run'

/** In events and journals, this keeps the ids of a team apart from those of kdr. */
export const OWN_STEP_PREFIX = 'own:'

/** Tells whether a key is that of a team's own step. The prefix is a released part of the journal's format. */
export const isOwnStepKey = (key: string): boolean => key.startsWith(OWN_STEP_PREFIX)

/** What the journal keeps of a step. kdr never runs anything that it has read from a journal. */
export interface OwnStepOutline {
  readonly id: string
  readonly title: string
  readonly effect: (typeof OWN_STEP_EFFECTS)[number]
  readonly position: 'before' | 'after'
  /** `run`, or the id of a phase or a step. */
  readonly anchor: string
  readonly when: (typeof OWN_STEP_ENDINGS)[number]
  /** The run goes on if the step fails or is declined. */
  readonly optional: boolean
  /** A digest of the step's settings, by which a resume notices a change. */
  readonly digest: string
}

export interface OwnCommand {
  readonly command: readonly string[]
  readonly cwd: string
  readonly env: Readonly<Record<string, string>>
}

export interface OwnRequest {
  readonly method: string
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  /**
   * The body, as text or as a value to send as JSON. If it is undefined and the method takes a body, kdr sends the
   * facts of the run.
   */
  readonly body: unknown
  /** PEM; null: the system's authorities. */
  readonly ca: string | null
}

/** The action of a step that runs a command or sends a request. `sentence` describes it for the operator. */
export interface OwnCall {
  readonly sentence: string
  /** The commands that do the same by hand, without secrets. */
  readonly commands: readonly string[]
  /** Builds the command or request, and reads the secrets that it refers to. Throws `bad-reference` or `bad-config`. */
  readonly prepare: () => OwnCommand | OwnRequest
}

export interface OwnStep extends OwnStepOutline {
  readonly why: string
  readonly timeout: Millis
  readonly action: OwnCall | { readonly instruction: string }
  /** The reason why the step is only shown and not run, such as `on a lab`. It is omitted if the step runs. */
  readonly withheld?: string
  /** Set if the step's anchor names no phase or step, so that no run reaches it. */
  readonly unplaced?: true
}

export const isAfterRun = ({ position, anchor }: OwnStepOutline): boolean =>
  position === 'after' && anchor === RUN_ANCHOR

export const OWN_STEP_FACTS = [
  'run',
  'scenario',
  'cluster',
  'platform',
  'operator',
  'step',
  'item',
  'brokers',
  'outcome',
  'detail',
] as const

/** A fact that does not apply is empty. docs/reference/own-steps.md describes them. */
export type OwnStepFacts = Readonly<Record<(typeof OWN_STEP_FACTS)[number], string>>

export const FACT_PLACEHOLDER_PATTERN = /\{\{\s*(\w+)\s*\}\}/g

/** Replaces `{{cluster}}` and the like. `encode` makes a fact safe for the text around it. */
export const fillInFacts = (text: string, facts: OwnStepFacts, encode = (fact: string) => fact): string =>
  text.replaceAll(FACT_PLACEHOLDER_PATTERN, (all, name: string) =>
    Object.hasOwn(facts, name) ? encode(facts[name as keyof OwnStepFacts]) : all,
  )

/** The process group of a command. It outlives a kdr that is killed. */
export interface OwnStepProcess {
  readonly pid: number
  /** A value that tells this process apart from others with the same pid, also on other machines. */
  readonly start: string
}

// Defines the types of a message for the operator. A message can contain kdr commands as data, so that kdr can add the
// flags that select the cluster before it prints them. src/model/advice.ts builds and prints messages. The types are
// here because errors.ts needs them too.

export interface AdvisedCommand {
  /** The words of the command after `kdr`. */
  readonly words: readonly string[]
  /** Set if the words already select a cluster, such as one side of a failover, so that kdr adds no flags for that. */
  readonly hasCluster?: true
  /**
   * Set if the operator can run the command at once, although a sentence stands before it. Only the stored form of
   * advice (`AdviceRecord`) uses this.
   */
  readonly isNext?: true
  /** The operator's flags that the command repeats. Until they are set, they come from the typed command. */
  readonly choices?: readonly string[]
  /** The operator's flags, or names in `--gone`, that the advice means to leave out. Its text must say so. */
  readonly omits?: readonly string[]
}

export type TextPart = string | AdvisedCommand

/** A command of another tool, such as kubectl. It gets no flags, and is stored as a part of the text around it. */
export interface ShellLine {
  readonly line: string
}

/** Words that name the records which a repair by hand gives up. They are stored as a part of the text around them. */
export interface NamedLoss {
  readonly loss: string
}

/** A part of a text as a screen lays it out. */
export type LayoutPart = TextPart | ShellLine | NamedLoss

/**
 * Where advice sends the operator if it names no repair: to `kdr diagnose`, to `kdr doctor`, to the flags that approve
 * a change, or to the resume of an unnamed run. By this value kdr tells whether it can give more exact advice.
 */
export type Referral = 'diagnose' | 'doctor' | 'approval' | 'resume'

/** The fields of an advice, which is a text that recommends commands and keeps them as data. */
export interface AdviceFields {
  /** The pieces of the text in order. Each is either plain text or a kdr command. */
  readonly parts: readonly TextPart[]
  /** The pieces of the text for a screen. Unlike `parts`, they keep the commands of other tools apart, too. */
  readonly layout: readonly LayoutPart[]
  /** The command among `parts` that the operator can run at once. It is null if a person has to do something first. */
  readonly next: AdvisedCommand | null
  readonly referral: Referral | null
}

/**
 * An advice. At run time it is an object with the `AdviceFields`. The type adds `symbol` only so that TypeScript
 * reports an error if code puts an advice into a plain string, which would lose its commands.
 */
export type Advice = AdviceFields & symbol

/** A text for the operator, with or without commands. */
export type Message = string | Advice

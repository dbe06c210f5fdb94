// Builds and prints advice, which is a text with kdr commands in it. The commands stay data until the text is printed
// or stored. Only then does kdr know the flags that select the operator's cluster, and without them a command would
// work on the default cluster.
//
// Advice may have a next command, which is one that the operator can run at once:
//
// - kdr('diagnose') is only a command, which is also the next one.
// - advise`stop it, then run ${kdr('diagnose')}` asks for a repair by hand first, so no command is next.
// - advise`${kdrNext('doctor')} shows what is missing` is a sentence around the next command.
// - advise`undo it: ${shellLine(rollback)}` has a command of another tool, which the screen keeps on one line.
// - advise`that deletes ${nameLoss(records)}` costs records, so the screen asks for a decision before it.
//
// To spell advice means to turn it into a string with those flags, which `spellCommands` does. The compiler refuses
// advice in a plain template, with `+` and in `join`. The selection keeps the commands that it has spelt, so that
// command-layout.ts can give each a line of its own.
//
// In the names here, a "message" is either a plain string or advice. Its `parts` are strings and kdr commands, and its
// `layout` is the same list with the commands of other tools kept apart. The `selection` has the operator's flags.
import { isPlainObject, pick } from '../collections.ts'
import type {
  Advice,
  AdviceFields,
  AdvisedCommand,
  LayoutPart,
  Message,
  NamedLoss,
  Referral,
  ShellLine,
  TextPart,
} from '../message.ts'
import {
  addSelection,
  type CommandSelection,
  chooseLongerTimeout,
  type KdrCommand,
  resolveCommand,
  type SelectedCluster,
  spellCommand,
} from './kdr-command.ts'
import { isUnknownBecause, type Known } from './known.ts'
import { keepChoices } from './typed-command.ts'

export type { Advice, Message }

export const isCommandPart = (part: TextPart): part is AdvisedCommand => typeof part !== 'string'

const isShellLine = (part: LayoutPart): part is ShellLine => typeof part !== 'string' && 'line' in part

export const isNamedLoss = (part: LayoutPart): part is NamedLoss => typeof part !== 'string' && 'loss' in part

const toTextPart = (part: LayoutPart): TextPart => {
  if (isNamedLoss(part)) return part.loss
  return isShellLine(part) ? part.line : part
}

/** Merges neighbouring strings, and omits empty ones. */
const mergeProse = <Part>(parts: readonly (string | Part)[]): readonly (string | Part)[] => {
  const merged: (string | Part)[] = []
  for (const part of parts) {
    const last = merged.at(-1)
    if (typeof part === 'string' && typeof last === 'string') merged[merged.length - 1] = last + part
    else if (part !== '') merged.push(part)
  }
  return merged
}

class AdviceValue implements AdviceFields {
  readonly layout: readonly LayoutPart[]
  readonly parts: readonly TextPart[]
  readonly next: AdvisedCommand | null
  readonly referral: Referral | null

  constructor(layout: readonly LayoutPart[], next: AdvisedCommand | null, referral: Referral | null) {
    this.layout = layout
    this.parts = mergeProse<AdvisedCommand>(layout.map(toTextPart))
    this.next = next
    this.referral = referral
  }

  /**
   * Returns the text without the operator's flags. This is the fallback for conversions that the compiler cannot catch.
   */
  toString(): string {
    return spellParts(this.parts)
  }

  toJSON(): string {
    return spellParts(this.parts)
  }
}

/**
 * The type that `join` returns for a list that may hold advice. Any use of it is a compile error, and its name points
 * to `joinAdvice`.
 */
type UseJoinAdviceInstead = symbol & { readonly useJoinAdvice: true }
/** Is `never` unless the items may be advice. `0 extends 1 & Item` is true only for `any`, which is let through. */
type ListWithAdvice<Item> = 0 extends 1 & Item ? never : [Extract<Item, Advice>] extends [never] ? never : unknown

declare global {
  interface Array<T> {
    join(this: ListWithAdvice<T>, separator?: string): UseJoinAdviceInstead
  }
  interface ReadonlyArray<T> {
    join(this: ListWithAdvice<T>, separator?: string): UseJoinAdviceInstead
  }
}

export const isAdvice = (value: unknown): value is Advice => value instanceof AdviceValue

const createAdvice = (parts: readonly LayoutPart[], next: AdvisedCommand | null, referral: Referral | null = null) =>
  new AdviceValue(parts, next, referral) as AdviceFields as Advice

export const listTextParts = (message: Message): readonly TextPart[] =>
  typeof message === 'string' ? [message] : message.parts

export const listLayoutParts = (message: Message): readonly LayoutPart[] =>
  typeof message === 'string' ? [message] : message.layout

/** Wraps a command of another tool, such as kubectl. Use it alone or inside `advise`. */
export const shellLine = (line: string): Advice => createAdvice([{ line }], null)

/** Wraps the words for the records that a repair by hand deletes or skips. Use it inside `advise`. */
export const nameLoss = (loss: string): Advice => createAdvice([{ loss }], null)

/** Merges neighbouring strings. Parts without a command become a plain string. */
export const buildMessage = (parts: readonly LayoutPart[], next: AdvisedCommand | null = null): Message =>
  parts.every((part) => typeof part === 'string') ? parts.join('') : createAdvice(mergeProse(parts), next)

/** A value for `advise` whose next command is also the next command of the whole text. */
interface NextPart {
  readonly nextOf: Message
}

/** Marks a value of `advise`, so that its next command becomes that of the whole text. */
export const asNext = (message: Message): NextPart => ({ nextOf: message })

type TemplateValue = Message | NextPart | number | bigint | null | undefined

const isNextPart = (value: TemplateValue): value is NextPart => isPlainObject(value) && 'nextOf' in value

/**
 * The template tag that builds a text with advice in it. The result has a next command only if `kdrNext` or `asNext`
 * marks one. A line break in the source, together with its indentation, becomes one space.
 */
export const advise = (texts: TemplateStringsArray, ...values: readonly TemplateValue[]): Message => {
  const parts = texts.flatMap((text, index) => {
    // The raw text tells a line break of the source from a written `\n`, which has to stay.
    const prose = texts.raw[index]?.includes('\n') ? text.replace(/\n +/g, ' ') : text
    if (index === values.length) return [prose]
    const value = values[index]
    const inner = isNextPart(value) ? value.nextOf : value
    return [prose, ...(isAdvice(inner) ? inner.layout : [String(inner)])]
  })
  const [next = null] = values.filter(isNextPart).flatMap(({ nextOf }) => getNextCommand(nextOf) ?? [])
  return buildMessage(parts, next)
}

/** Joins messages like `join`. The next command of the first message becomes that of the whole text. */
export const joinAdvice = (messages: readonly Message[], separator: string): Message => {
  const [first = '', ...more] = messages
  if (more.length === 0) return first
  return buildMessage(
    [...listLayoutParts(first), ...more.flatMap((each) => [separator, ...listLayoutParts(each)])],
    getNextCommand(first),
  )
}

/** Joins the first `limit` messages with commas, and says how many more there are. */
export const joinAdviceTruncated = (messages: readonly Message[], limit = 5): Message => {
  const shown = joinAdvice(messages.slice(0, limit), ', ')
  return messages.length <= limit ? shown : advise`${shown} and ${messages.length - limit} more`
}

/** Removes repeated messages. It compares their texts, because equal advice may be in different objects. */
export const uniqueMessages = (messages: readonly Message[]): readonly Message[] => [
  ...new Map(messages.map((message) => [spellCommands(message), message])).values(),
]

export const getNextCommand = (message: Message | null): AdvisedCommand | null =>
  isAdvice(message) ? message.next : null

export const getReferral = (message: Message | null | undefined): Referral | null =>
  isAdvice(message) ? message.referral : null

/** Marks a message as a referral: advice that knows no repair, and only points to another command or an approval. */
export const referTo = (referral: Referral, message: Message): Advice =>
  createAdvice(listLayoutParts(message), getNextCommand(message), referral)

/** A plain `kdr diagnose` or `kdr doctor` is a referral. */
export const findReferral = (command: AdvisedCommand | null): Referral | null =>
  (['diagnose', 'doctor'] as const).find((name) => command?.words.join() === name) ?? null

/** Builds advice that consists only of this command. */
const adviseCommand = (command: AdvisedCommand): Advice => createAdvice([command], command, findReferral(command))

/** Builds a command from words that are known only at run time, such as those that a diagnosis advises. */
export const formatKdrCommand = (words: readonly string[], cluster?: SelectedCluster): Advice =>
  adviseCommand(
    cluster === undefined
      ? { words }
      : { words: addSelection(words, { cluster: { ...cluster, config: undefined } }), hasCluster: true },
  )

/** Builds a kdr command whose name the compiler checks. Use it alone or inside `advise`. */
export const kdr = (...command: KdrCommand): Advice => formatKdrCommand(command.map(String))

/** Builds a command for the named cluster instead of the selected one, such as the other side of a failover. */
export const kdrOn = (name: string, ...command: KdrCommand): Advice => formatKdrCommand(command.map(String), { name })

/**
 * Builds a repetition of the operator's command that leaves out one of its flags, or some names of its `--gone`. The
 * text around it must say so.
 */
export const kdrWithout = (omitted: string | readonly string[], ...command: KdrCommand): Advice =>
  adviseCommand({ words: command.map(String), omits: [omitted].flat() })

/** Builds a command for `advise`, and marks it as the next one. It must need no repair and no decision before it. */
export const kdrNext = (...command: KdrCommand): NextPart => asNext(kdr(...command))

/**
 * Builds the command that restores a whole cluster, and declares these nodes and volumes lost. When it is printed, it
 * gets the flags with which the operator has chosen what to restore.
 */
export const formatGoneCommand = (names: readonly (string | number)[]): Advice =>
  kdr('recover', 'complete-loss', '--gone', [...new Set(names.map(String))].join())

/** Builds the advice after a timeout. When it is printed, it gets a longer `--timeout` than the operator has given. */
export const adviseLongerTimeout = (): Advice => formatKdrCommand(chooseLongerTimeout())

/** The advice for a value that a step needs and kdr could not read. */
export const adviseOnUnknown = (unread: Known<unknown> & { readonly known: false }): Message =>
  unread.hint ?? (isUnknownBecause(unread, 'timeout') ? adviseLongerTimeout() : kdr('doctor'))

/** The referral for a part of the cluster that does not answer. */
export const adviseDoctor = (): Advice => referTo('doctor', advise`${kdrNext('doctor')} shows what kdr cannot reach`)

/** The type of a value after `spellCommands`: it has a string wherever it had advice. */
export type Spelt<T> = unknown extends T
  ? T
  : T extends Advice
    ? string
    : T extends string | number | boolean | bigint | symbol | null | undefined | ((...args: never[]) => unknown)
      ? T
      : { [Key in keyof T]: Spelt<T[Key]> }

const spellPart = (part: LayoutPart, selection: CommandSelection | undefined): string => {
  if (typeof part === 'string') return part
  if (isNamedLoss(part)) return part.loss
  const line = isShellLine(part) ? part.line : spellCommand(part, selection)
  selection?.spelt?.add(line)
  return line
}

const spellParts = (parts: readonly LayoutPart[], selection?: CommandSelection): string =>
  parts.map((part) => spellPart(part, selection)).join('')

/** Returns a selection that collects the commands that are spelt with it. `lines` adds those of a journal. */
export const trackCommands = (selection: CommandSelection | undefined, lines: readonly string[] = []) => {
  const spelt = selection?.spelt ?? new Set<string>()
  for (const line of lines) spelt.add(line)
  return { ...selection, spelt }
}

const spellValue = (value: unknown, selection: CommandSelection | undefined): unknown => {
  if (isAdvice(value)) return spellParts(value.layout, selection)
  if (Array.isArray(value)) return value.map((item) => spellValue(item, selection))
  if (!isPlainObject(value) || Object.getPrototypeOf(value) !== Object.prototype) return value
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, spellValue(item, selection)]))
}

/**
 * Turns a message, or every message inside a plain value, into a string whose commands have the operator's flags. Do
 * this before a text is redacted, escaped, wrapped or shortened.
 */
export const spellCommands = <T>(value: T, selection?: CommandSelection): Spelt<T> =>
  spellValue(value, selection) as Spelt<T>

/** Advice as plain data, for journals and JSON. It lacks the flags of its writer, so that a colleague gets their own. */
export interface AdviceRecord {
  /** The next command, or null if a person has to repair or decide something first. */
  readonly command: AdvisedCommand | null
  /** The repair, or the sentence around the command. */
  readonly text: readonly TextPart[]
  /** The commands of other tools that `text` has in its strings. The journals of kdr 0.11.0 and older lack them. */
  readonly lines?: readonly string[]
}

/** Sets the commands of other tools apart again in a stored text. `lines` has them in the order of the text. */
const restoreLayout = ({ text, lines = [] }: Pick<AdviceRecord, 'text' | 'lines'>): readonly LayoutPart[] => {
  const pending = [...lines]
  const split = (part: TextPart): readonly LayoutPart[] => {
    const [line] = pending
    if (line === undefined || isCommandPart(part) || !part.includes(line)) return [part]
    pending.shift()
    const at = part.indexOf(line)
    return [part.slice(0, at), { line }, ...split(part.slice(at + line.length))]
  }
  return text.flatMap(split)
}

const grantsSomething = ({ words }: AdvisedCommand): boolean => words.some((word) => /^--(allow|force)(=|$)/.test(word))

/** Converts a hint to plain data. A command with `--allow` or `--force` never becomes the next command. */
export const toAdviceRecord = (hint: Message): AdviceRecord => {
  const next = getNextCommand(hint)
  const parts = listTextParts(hint).filter((part) => part !== '')
  const lines = listLayoutParts(hint).flatMap((part) => (isShellLine(part) ? part.line : []))
  const rest = lines.length === 0 ? {} : { lines }
  if (next === null || grantsSomething(next)) return { command: null, text: parts, ...rest }

  const nextIndex = parts.indexOf(next)
  // A next command that begins the text needs no mark. Anywhere else, `isNext` tells it from the other commands.
  const command: AdvisedCommand = nextIndex === 0 ? next : { ...next, isNext: true }
  return { command, text: parts.with(nextIndex, command), ...rest }
}

/** Converts stored advice back into a message. This is the reverse of `toAdviceRecord`. */
export const fromAdviceRecord = ({ command, text, ...rest }: AdviceRecord): Message => {
  if (command !== null && text.length === 1) return adviseCommand(omitIsNext(command))

  const parts = text.map((part) => (isCommandPart(part) ? omitIsNext(part) : part))
  const markedIndex = text.findIndex((part) => isCommandPart(part) && part.isNext)
  // If no part has the mark `isNext`, the next command is the first part.
  const next = command === null ? '' : (parts[Math.max(markedIndex, 0)] ?? '')
  return buildMessage(restoreLayout({ ...rest, text: parts }), isCommandPart(next) ? next : null)
}

const omitIsNext = ({ isNext: _, ...command }: AdvisedCommand): AdvisedCommand => command

/** Tells whether the message contains this kdr command. A command uses it to avoid advising itself. */
export const namesCommand = (message: Message, name: KdrCommand[0]): boolean =>
  listTextParts(message).some((part) => isCommandPart(part) && part.words[0] === name)

/** Whether the stored advice of a run has this next command. */
export const advisesCommand = (advice: AdviceRecord | null, ...words: KdrCommand): boolean =>
  words.every((word, at) => advice?.command?.words[at] === word)

/**
 * Writes into the commands of the advice what a reader of the journal cannot add: the operator's choices. With
 * `pinsCluster`, it writes all flags into them. That is for a run that is not about one cluster: a failover, a failback,
 * or a run on a backup store.
 */
export const pinAdvice = (
  { command, text, ...rest }: AdviceRecord,
  selection?: CommandSelection,
  pinsCluster = true,
) => {
  const pin = (each: AdvisedCommand): AdvisedCommand =>
    pinsCluster
      ? { ...pick(each, ['isNext', 'omits']), words: resolveCommand(each, selection), hasCluster: true }
      : keepChoices(each, selection?.typed)
  return {
    command: command && pin(command),
    text: text.map((part) => (isCommandPart(part) ? pin(part) : part)),
    ...rest,
  }
}

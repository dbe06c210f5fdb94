// Finds the commands that a screen of kdr leaves to the operator.

export interface PrintedCommand {
  readonly line: string
  /** The rest of its paragraph, where kdr has to name a loss. */
  readonly words: string
}

const PARAGRAPH_PATTERN = /^(?:By hand|To do|Clients|Next):.*(?:\n +\S.*)*/gm
/** One of Kafka's tools with arguments, perhaps behind the command that prints its input. */
const TOOL = String.raw`(?:echo '[^']*' \| )?[^\s(]*\bkafka-[a-z-]+ --`
const OWN_LINE_PATTERN = new RegExp(`^ +(?:${TOOL}|kdr ).*`, 'gm')
/** A call of kubectl that changes something, at the end of its line. */
const KUBECTL_PATTERN =
  /(?<=^ +|: +)kubectl (?:\S+ )*?(?:apply|create|delete|patch|rollout undo|scale|set|uncordon) .*/gm
/** Within a sentence, a command ends with its parentheses or its paragraph. */
const INLINE_PATTERN = new RegExp(`${TOOL}[^)]*`, 'g')

/** Outside its quotes, it has no placeholder and no punctuation of a sentence. */
const isWholeCommand = (line: string): boolean =>
  !/\b[A-Z]{3,}\b|[,;.:)](?: |$)|'/.test(line.replaceAll(/'[^']*'/g, ''))

const splitParagraph = (paragraph: string): readonly PrintedCommand[] => {
  const prose = paragraph.replaceAll(OWN_LINE_PATTERN, '').replaceAll(KUBECTL_PATTERN, '').replaceAll(/\s+/g, ' ')
  const calls = (paragraph.match(KUBECTL_PATTERN) ?? []).filter(isWholeCommand)
  const lines = [...calls, ...(paragraph.match(OWN_LINE_PATTERN) ?? []), ...(prose.match(INLINE_PATTERN) ?? [])]
  // The sweep follows kdr's own command under `Next:` anyway, and those under `Clients:` are only offers.
  const isOwed = (line: string) => !line.startsWith('kdr ') || /^(?:By hand|To do)/.test(paragraph)
  return lines
    .map((line) => ({ line: line.trim(), words: prose.replaceAll(INLINE_PATTERN, '') }))
    .filter(({ line }) => isOwed(line))
}

export const listPrintedCommands = (screen: string): readonly PrintedCommand[] =>
  (screen.match(PARAGRAPH_PATTERN) ?? []).flatMap(splitParagraph)

/** Whether kdr has said beside the command that records of this topic go. */
export const namesLoss = ({ words }: PrintedCommand, topic: string): boolean =>
  words.split(/[.:] /).some((sentence) => sentence.includes(topic) && /delet|discard|los[est]|skip/.test(sentence))

// Text layout for a terminal: wrapping, tables, Markdown pages, symbols with an ASCII fallback. Every status is a word
// or a symbol; colour only repeats it.

import stringWidth from 'fast-string-width'
import { joinTruncated, sumBy } from '../../collections.ts'
import type { Message } from '../../model/advice.ts'
import { layOutCommands, splitAtCommands } from '../../model/command-layout.ts'
import { escapeControlChars } from '../../model/escaping.ts'
import { type CommandSelection, splitOutsideCommands } from '../../model/kdr-command.ts'
import { createPainter, sanitiseText, spellForScreen, stripColours, type Terminal } from '../terminal.ts'

type Paint = (text: string) => string

export interface TextStyle {
  readonly ok: string
  readonly bad: string
  readonly warn: string
  readonly none: string
  readonly busy: string
  readonly bullet: string
  readonly rule: string
  readonly green: Paint
  readonly red: Paint
  readonly yellow: Paint
  readonly dim: Paint
  readonly bold: Paint
}

const noPaint: Paint = (text) => text

/** Returns the symbols and colour functions for this terminal. It loads chalk only if the terminal shows colours. */
export const loadTextStyle = async (terminal: Pick<Terminal, 'colour' | 'unicode'>): Promise<TextStyle> => {
  const symbols = terminal.unicode
    ? { ok: '✔', bad: '✘', warn: '!', none: '–', busy: '…', bullet: '•', rule: '─' }
    : { ok: 'ok', bad: 'FAILED', warn: '!', none: '-', busy: '...', bullet: '*', rule: '-' }
  if (!terminal.colour)
    return { ...symbols, green: noPaint, red: noPaint, yellow: noPaint, dim: noPaint, bold: noPaint }

  const { Chalk } = await import('chalk')
  const chalk = new Chalk({ level: 1 })
  return {
    ...symbols,
    green: createPainter(chalk.green),
    red: createPainter(chalk.red),
    yellow: createPainter(chalk.yellow),
    dim: createPainter(chalk.dim),
    bold: createPainter(chalk.bold),
  }
}

/** Returns the number of columns that a line takes. */
export const measureColumns = (text: string): number => stringWidth(stripColours(text))

// The next patterns only choose where a line may break. They are for older journals, which do not list their commands.

/**
 * Matches a text that ends with a colon and a kubectl command that repairs something, so that the command is not
 * wrapped.
 */
const KUBECTL_REPAIR_PATTERN =
  /^(.*:) (?!.*[,;.] )((?:[^:]* && )?kubectl (?:\S+ )*?(?:(?:patch|taint|delete node) |scale \w+\/|delete pod\/).*)$/

/** Matches the same for a `kafka-storage format` command. */
const FORMAT_REPAIR_PATTERN = /^(.*:) (?!.*[,;.] )([^:]*kafka-storage\S* format -.*)$/

/** Matches a kubectl command without a sentence before or after it. */
const BARE_KUBECTL_PATTERN = /^kubectl (?!.*[,;.:] )/

/** Splits a text at the places where a line may break. A command counts as one word. */
const splitIntoWords = (text: string): readonly string[] => {
  if (BARE_KUBECTL_PATTERN.test(text)) return [text]
  const [, prose = text, ...command] =
    (text.includes('kubectl ') && KUBECTL_REPAIR_PATTERN.exec(text)) ||
    (text.includes('kafka-storage') && FORMAT_REPAIR_PATTERN.exec(text)) ||
    []
  return [...splitOutsideCommands(prose), ...command]
}

/** Matches a row of a table: at least three cells, with two or more blanks between them. */
const TABLE_ROW_PATTERN = /\S {2,}\S.* {2}\S/

/** Breaks prose at blanks. A row of a table keeps its blanks if it fits. */
const wrapProse = (clean: string, width: number, indent = '', hang = indent): readonly string[] => {
  if (TABLE_ROW_PATTERN.test(clean) && measureColumns(indent + clean) <= width) return [indent + clean]

  const lines: string[] = []
  let line = indent
  let used = measureColumns(indent)
  let isLineEmpty = true
  for (const word of splitIntoWords(clean)) {
    const wordColumns = measureColumns(word)
    if (!isLineEmpty && used + 1 + wordColumns > width) {
      lines.push(line)
      line = hang
      used = measureColumns(hang)
      isLineEmpty = true
    }
    line += isLineEmpty ? word : ` ${word}`
    used += isLineEmpty ? wordColumns : wordColumns + 1
    isLineEmpty = false
  }

  return [...lines, line]
}

/** The width of a screen, and the operator's flags with the commands that were spelt for them. A terminal is one. */
export interface AdviceLayout {
  readonly columns: number
  readonly selection?: CommandSelection | undefined
}

/** A plain width does only for a string without commands. */
type LayoutOf<Text extends Message> = AdviceLayout | ([Text] extends [string] ? number : never)

const prepareText = (text: Message, layout: AdviceLayout | number) => {
  const { columns, selection }: AdviceLayout = typeof layout === 'number' ? { columns: layout } : layout
  return { columns, ...spellForScreen(text, selection) }
}

/** Breaks lines at blanks, and gives each command one whole line. `hang` indents every line after the first. */
export const wrapText = <Text extends Message>(
  text: Text,
  layout: LayoutOf<Text>,
  indent = '',
  hang = indent,
): readonly string[] => {
  const { clean, commands, columns } = prepareText(text, layout)
  return layOutCommands(clean, commands, indent, hang, (prose, start) => wrapProse(prose, columns, start, hang))
}

/** Counts the rows that a text takes on a terminal, which wraps long lines. */
export const countScreenRows = (text: string, columns: number): number =>
  text.split('\n').reduce((rows, line) => rows + Math.max(1, Math.ceil(measureColumns(line) / columns)), 0)

/** The rows for the result of a command without -v. A terminal of 24 rows needs the last one for the prompt. */
export const RESULT_ROWS = 23

/** Prints a text as wide as the terminal, with its later lines indented. */
export const printWrapped = (terminal: Terminal, text: Message, stream: 'out' | 'err' = 'err'): void =>
  terminal[stream](...wrapText(text, terminal, '', '  '))

/** Prints lines to stdout one by one. Spreading a very long array into one call would overflow the stack. */
export const printLines = (terminal: Pick<Terminal, 'out'>, lines: readonly Message[]): void => {
  for (const line of lines) terminal.out(line)
}

export const splitLines = (text: string): readonly string[] => text.trimEnd().split('\n')

/** Cuts a text to one line of at most `width` columns. */
export const clipText = (text: string, width: number, ellipsis = '…'): string => {
  const flat = sanitiseText(text)
  if (measureColumns(flat) <= width) return flat
  let cut = ''
  let left = width - ellipsis.length
  for (const character of stripColours(flat)) {
    left -= measureColumns(character)
    if (left < 0) break
    cut += character
  }
  return `${cut}${ellipsis}`
}

/** Cuts a wrapped line if it is a single word that is too long. Any other line that is too long has a command. */
export const clipLongWord = (line: string, width: number, ellipsis: string): string =>
  line.includes(' ') ? line : clipText(line, width, ellipsis)

/** Wraps texts into `rows` lines in all. The longest prose is cut first, down to one line. A command is never cut. */
export const fitTexts = <Text extends Message>(
  texts: readonly Text[],
  rows: number,
  layout: LayoutOf<Text>,
  ellipsis = '…',
): readonly (readonly string[])[] => {
  const pieces = texts.map((text) => {
    const { clean, commands, columns } = prepareText(text, layout)
    return splitAtCommands(clean, commands).map((part) => {
      const lines = typeof part === 'string' ? wrapProse(part, columns) : [part.line]
      const overflow = typeof part === 'string' ? 0 : countScreenRows(part.line, columns) - 1
      return { lines, columns, overflow, kept: lines.length }
    })
  })
  const all = pieces.flat()
  while (sumBy(all, ({ kept, overflow }) => kept + overflow) > rows && all.some(({ kept }) => kept > 1))
    all.reduce((longest, each) => (each.kept > longest.kept ? each : longest)).kept -= 1
  return pieces.map((ofText) =>
    ofText.flatMap(({ lines, kept, columns }) =>
      lines.length <= kept
        ? lines
        : [...lines.slice(0, kept - 1), clipText(lines.slice(kept - 1).join(' '), columns, ellipsis)],
    ),
  )
}

/** Formats a table whose columns are as wide as their widest cell. The last column is not padded. */
export const formatTable = (cells: readonly (readonly string[])[], gap = '  '): readonly string[] => {
  const rows = cells.map((row) => row.map(escapeControlChars))
  const columns = rows.reduce((most, row) => Math.max(most, row.length), 0)
  const widths = Array.from({ length: columns }, (_, column) =>
    rows.reduce((most, row) => Math.max(most, measureColumns(row[column] ?? '')), 0),
  )
  return rows.map((row) =>
    row
      .map((cell, column) =>
        column === row.length - 1 ? cell : cell + ' '.repeat((widths[column] ?? 0) - measureColumns(cell)),
      )
      .join(gap)
      .trimEnd(),
  )
}

/** Joins a list for the screen, and shortens a long one to `a, b and 12 more`. */
export const joinWithLimit = (items: readonly string[], limit = 12): string => joinTruncated(items, limit)

// Wrapping of Markdown pages: on a terminal, text is wrapped, but code blocks stay whole so that they can be copied. A
// file or a pipe gets the page unchanged.

/** Indentation, then the marker of a list item. */
const LIST_PREFIX_PATTERN = /^\s*(?:(?:\d+\.|-) (?:\[ \] )?)?/

export const wrapMarkdownPage = (
  page: string,
  { interactive, columns }: Pick<Terminal, 'interactive' | 'columns'>,
): readonly string[] => {
  let inCodeBlock = false
  return page.split('\n').flatMap((line) => {
    const isDelimiter = /^\s*```/.test(line)
    if (isDelimiter) inCodeBlock = !inCodeBlock
    if (!interactive || isDelimiter || inCodeBlock) return [line]
    const [prefix = ''] = LIST_PREFIX_PATTERN.exec(line) ?? []
    return wrapText(line.slice(prefix.length), columns, prefix, ' '.repeat(prefix.length))
  })
}

/** Formats one line for each value, with its label in the first column. */
export const formatLabelledValues = <Text extends Message>(
  facts: readonly (readonly [name: string, value: Text])[],
  layout: LayoutOf<Text>,
): readonly string[] => {
  const width = Math.max(0, ...facts.map(([name]) => name.length)) + 2
  return facts.flatMap(([name, value]) => wrapText(value, layout, `  ${name.padEnd(width)}`, ' '.repeat(width + 2)))
}

export const formatThousands = (count: number): string => count.toLocaleString('en-US')

/** Formats the notes that say which moments the time flags of the command stand for. */
export const formatTimeNotes = (
  { timeNotes, columns }: Pick<Terminal, 'timeNotes' | 'columns'>,
  indent = '',
): readonly string[] =>
  [...(timeNotes?.values() ?? [])].flatMap((note) => wrapText(note, columns, indent, `${indent}  `))

// Commands print through the `Terminal` of this file; only the help and the team worker's replies bypass it. Results go
// to stdout; progress, notes and errors go to stderr. The terminal also knows what the streams can show, and whether kdr
// can ask questions.
//
// Text from outside, such as topic names and log lines, must not leak secrets or control the terminal. So kdr first
// hides the secrets in every line, and then shows control characters as text. Its own colours travel through this as
// random marks, which become escape codes only at the very end.
import { readFileSync } from 'node:fs'
import { SourceMap } from 'node:module'
import { fileURLToPath } from 'node:url'
import stringWidth from 'fast-string-width'
import { mapStrings } from '../engine/journal-values.ts'
import { createRedactor, findEnvSecrets, type Redactor, UNAMBIGUOUS_SECRET_CHARS } from '../engine/redact.ts'
import {
  EXIT_CODES,
  type ExitName,
  errorLines,
  errorText,
  hasCode,
  KdrError,
  MissingLibraryError,
  usageError,
} from '../errors.ts'
import { advise, kdr, type Message, spellCommands, trackCommands } from '../model/advice.ts'
import { layOutCommands } from '../model/command-layout.ts'
import { escapeControlChars } from '../model/escaping.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import { type Footer, type PinnedFooter, Screen } from './screen.ts'

/**
 * The secrets to hide. `guessedSecrets` are the values of environment variables whose names suggest a secret. The sets
 * are global, because functions that cut or wrap text also need them.
 */
const knownSecrets = new Set<string>()
const guessedSecrets = new Set<string>()
const publicNames = new Set<string>()
let redactor = createRedactor([])

const register = (set: Set<string>, more: readonly unknown[]): void => {
  for (const value of more) if (typeof value === 'string') set.add(value)
  redactor = createRedactor([...knownSecrets], { guesses: [...guessedSecrets], names: [...publicNames] })
}

/**
 * Registers names that are never hidden, such as those of clusters. The commands that kdr suggests contain these names,
 * and must stay usable even if a password happens to be a part of one.
 */
export const registerPublicNames = (names: readonly unknown[]): void => register(publicNames, names)

const redactKnownSecrets: Redactor = (text, kind) => redactor(text, kind)

/**
 * Throws if a line contains a secret. Short secrets are ignored, because an ordinary word may contain one by chance.
 */
const requireNoSecret = (lines: readonly string[]): void => {
  const secrets = [...knownSecrets].filter(({ length }) => length >= UNAMBIGUOUS_SECRET_CHARS)
  const line = lines.find((each) => secrets.some((secret) => each.includes(secret)))
  if (line !== undefined)
    throw usageError(
      `the generated file would contain a secret: ${redactor(line.trim())}`,
      'take the secret out of that setting',
    )
}

/** Hides secrets and control characters. Do this before a text is measured, wrapped or cut. */
export const sanitiseText = (text: string): string => escapeControlChars(redactKnownSecrets(text))

/** Spells and sanitises a text, and returns it with the commands that it may contain. */
export const spellForScreen = (text: Message, selection: CommandSelection | undefined) => {
  const tracked = trackCommands(selection)
  const clean = sanitiseText(spellCommands(text, tracked))
  return { clean, commands: Array.from(tracked.spelt, sanitiseText) }
}

// A colour is a number between marks. The marks begin with random bytes, so that foreign text cannot contain them.
interface ColourMarks {
  readonly begin: string
  readonly colour: RegExp
}
let colourMarks: ColourMarks | undefined

/**
 * Creates the marks. It is called only when a colour is first needed, because loading node:crypto slows `kdr --help`.
 */
const createColourMarks = (): ColourMarks => {
  const begin = `\ufdd0${process.getBuiltinModule('node:crypto').randomBytes(6).toString('hex')}:`
  return { begin, colour: new RegExp(`${begin}(\\d+)\ufdd1`, 'g') }
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: a colour code begins with ESC
const COLOUR_CODE_PATTERN = /\u001b\[(\d+)m/g

/** Wraps a style of chalk. The text is sanitised first, so only chalk's own codes become marks. */
export const createPainter = (paint: (text: string) => string): ((text: string) => string) => {
  colourMarks ??= createColourMarks()
  const { begin } = colourMarks
  return (text) => paint(sanitiseText(text)).replace(COLOUR_CODE_PATTERN, `${begin}$1\ufdd1`)
}

const replaceColours = (text: string, by: string): string =>
  colourMarks !== undefined && text.includes(colourMarks.begin) ? text.replace(colourMarks.colour, by) : text

export const stripColours = (text: string): string => replaceColours(text, '')

/** Turns the marks into the terminal's colour codes. Must be the last change to a text. */
const applyColours = (text: string): string => replaceColours(text, '\u001b[$1m')

/** Returns a line that is safe for a terminal, with kdr's colours. */
export const toTerminalText = (text: string): string => applyColours(sanitiseText(text))

/** Characters that JSON does not escape and a terminal obeys. */
const JSON_CONTROL_PATTERN = /[\u007f-\u009f\u2028\u2029\u202a-\u202e\u2066-\u2069]/g

/** Escapes those characters too. Parsers read the same value. */
const escapeJsonControls = (json: string): string =>
  json.replace(JSON_CONTROL_PATTERN, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`)

const toTerminalJson = (value: unknown, indent: number): string =>
  escapeJsonControls(JSON.stringify(value, null, indent) ?? 'null')

const sourceMaps = new Map<string, SourceMap | null>()

/** Loads the source map of a file. Returns null if it has none, as when kdr runs from its source. */
const loadSourceMap = (url: string): SourceMap | null => {
  const known = sourceMaps.get(url)
  if (known !== undefined) return known
  let map: SourceMap | null = null
  try {
    map = new SourceMap(JSON.parse(readFileSync(`${fileURLToPath(url)}.map`, 'utf8')))
  } catch {}
  sourceMaps.set(url, map)
  return map
}

/**
 * Rewrites each stack frame of the bundle as `main.ts:12:3`. For a package, the source map has only the file. Reads
 * source maps only when it is called: most commands never need one.
 */
export const mapStackToSource = (stack: string): string =>
  stack.replace(/(file:\/\/[^\s()]+\.js):(\d+):(\d+)/g, (frame, url: string, line: string, column: string) => {
    const found = loadSourceMap(url)?.findOrigin(Number(line), Number(column))
    if (found === undefined || !('fileName' in found)) return frame
    const file = found.fileName.replace(/^(\.\.\/)+/, '')
    return file.startsWith('src/') ? `${file}:${found.lineNumber}:${found.columnNumber}` : file
  })

export const OUTPUT_FORMATS = ['text', 'json', 'ndjson', 'csv'] as const
export type OutputFormat = (typeof OUTPUT_FORMATS)[number]

export interface GlobalOptions {
  readonly cluster?: string
  readonly config?: string
  readonly output?: OutputFormat
  /** The timeout for one survey, in ms. */
  readonly timeout?: number
  readonly color: boolean
  readonly quiet: boolean
  readonly verbose: boolean
}

export interface Terminal {
  readonly format: OutputFormat
  /** Whether kdr can ask questions: standard input, output and error are a terminal, and CI is not set. */
  readonly interactive: boolean
  /** Whether standard error may be rewritten in place. */
  readonly live: boolean
  readonly colour: boolean
  readonly unicode: boolean
  readonly columns: number
  readonly rows: number
  readonly quiet: boolean
  readonly verbose: boolean
  /**
   * The cluster, configuration file and backup store of the operator's command. kdr adds the flags that select them to
   * every command that it suggests.
   */
  selection?: CommandSelection | undefined
  /** Says, by flag, which moments kdr has understood. Each question and the plan of a dry run repeat these notes. */
  timeNotes?: ReadonlyMap<string, string>
  /** Prints lines of a result to stdout. A line break inside a line is shown as a blank. A command gets its own line. */
  out(...lines: readonly Message[]): void
  /**
   * Prints a generated file, such as a manifest. Hiding a secret would corrupt it, so this throws if it contains one.
   */
  file(...lines: readonly Message[]): void
  /** Prints a result as JSON: indented for people, or on one line for ndjson. */
  json(value: unknown): void
  /**
   * Prints lines of JSON with the operator's own records, which hiding a secret would falsify. Resolves when the
   * operating system has them, and with false if the reader has closed the pipe.
   */
  records(json: string): Promise<boolean>
  /** Prints progress, notes or errors to standard error, a line each. */
  err(...lines: readonly Message[]): void
  /** Keeps a live line or a question below all other output, on standard error. */
  pin(footer: Footer): PinnedFooter
  /** Replaces the last `rows` rows of the screen by a result. */
  redraw(rows: number, lines: readonly string[]): void
  /** Prepares a text for a file or a message: writes out the commands that it suggests, and hides its secrets. */
  readonly redact: (text: Message, kind?: Parameters<Redactor>[1]) => string
  /** Hides these values from now on. */
  registerSecrets(secrets: readonly string[]): void
}

/** Adds to the selection what the command learns while it runs, such as the cluster that it has found. */
export const refineSelection = (terminal: Terminal, more: CommandSelection): void => {
  terminal.selection = { ...terminal.selection, ...more }
}

type TerminalEnv = Readonly<Record<string, string | undefined>>

const isEnvEnabled = (value: string | undefined): boolean =>
  value !== undefined && value !== '' && value !== '0' && value !== 'false'

const shouldUseColour = (globals: GlobalOptions, environment: TerminalEnv, stream: NodeJS.WriteStream): boolean => {
  if (!globals.color || isEnvEnabled(environment['NO_COLOR'])) return false
  if (environment['FORCE_COLOR'] !== undefined)
    return isEnvEnabled(environment['FORCE_COLOR']) || environment['FORCE_COLOR'] === ''
  return stream.isTTY === true && environment['TERM'] !== 'dumb'
}

const getTerminalWidth = (environment: TerminalEnv, stream: NodeJS.WriteStream): number => {
  const configured = Number(environment['COLUMNS'])
  const width = Number.isInteger(configured) && configured > 0 ? configured : (stream.columns ?? 80)
  return Math.max(40, Math.min(width, 120))
}

const supportsUnicode = (environment: TerminalEnv): boolean => {
  const locale = environment['LC_ALL'] || environment['LC_CTYPE'] || environment['LANG'] || ''
  return environment['TERM'] !== 'dumb' && environment['TERM'] !== 'linux' && /utf-?8/i.test(locale)
}

/** Ignores the errors of a closed pipe, as after `| head`, and of a closed terminal, so that a run ends in order. */
const ignoreClosedPipe = (stream: NodeJS.WriteStream): NodeJS.WriteStream =>
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE' && !(stream.isTTY && error.code === 'EIO')) throw error
  })

/** Detects what the process's streams can do, and returns the `Terminal` that writes to them. */
export const openTerminal = (globals: GlobalOptions, format: OutputFormat, host: NodeJS.Process): Terminal => {
  const stdout = ignoreClosedPipe(host.stdout)
  const stderr = ignoreClosedPipe(host.stderr)
  const environment = host.env
  const isOutsideCi = !isEnvEnabled(environment['CI'])
  register(guessedSecrets, findEnvSecrets(environment))

  const spell = (text: Message): string => spellCommands(text, terminal.selection)
  const splitAdvice = (line: Message): readonly string[] => {
    if (typeof line === 'string') return [line]
    const { clean, commands } = spellForScreen(line, terminal.selection)
    return layOutCommands(clean, commands, '', ' '.repeat(clean.length - clean.trimStart().length + 2))
  }
  const joinLines = (lines: readonly Message[]): string =>
    lines
      .flatMap(splitAdvice)
      .map((line) => `${toTerminalText(line)}\n`)
      .join('')
  const screen = new Screen(host, (line) => ({
    text: toTerminalText(line),
    width: stringWidth(stripColours(sanitiseText(line))),
  }))
  const terminal: Terminal = {
    format,
    // Check stdin last, because Node opens it only on first access, and that is not needed without a terminal.
    interactive: isOutsideCi && stdout.isTTY === true && stderr.isTTY === true && host.stdin.isTTY === true,
    live: isOutsideCi && stderr.isTTY === true && environment['TERM'] !== 'dumb',
    colour: shouldUseColour(globals, environment, stderr),
    unicode: supportsUnicode(environment),
    get columns() {
      return getTerminalWidth(environment, stderr.isTTY ? stderr : stdout)
    },
    get rows() {
      return stderr.rows || 24
    },
    quiet: globals.quiet,
    verbose: globals.verbose,
    out: (...lines) => screen.write(stdout, joinLines(lines)),
    file: (...given) => {
      const lines = given.map(spell)
      requireNoSecret(lines)
      screen.write(stdout, lines.map((line) => `${escapeControlChars(line)}\n`).join(''))
    },
    json: (value) =>
      screen.write(stdout, `${toTerminalJson(mapStrings(value, terminal.redact), format === 'ndjson' ? 0 : 2)}\n`),
    records: (json) => new Promise((done) => stdout.write(escapeJsonControls(json), (error) => done(!error))),
    err: (...lines) => screen.write(stderr, joinLines(lines)),
    pin: (footer) => screen.pin(footer),
    redraw: (rows, lines) => void stdout.write(`${rows === 0 ? '' : `\u001b[${rows}A\r`}\u001b[J${joinLines(lines)}`),
    redact: (text, kind) => redactKnownSecrets(spell(text), kind),
    registerSecrets: (secrets) => register(knownSecrets, secrets),
  }
  return terminal
}

const BUG_HINT = 'this is a bug in kdr: run again with -v for the stack'

/** Returns the hint for an error. An error of the operating system or a timeout is not a bug in kdr. */
const getErrorHint = (error: unknown): Message | null => {
  if (error instanceof KdrError || error instanceof MissingLibraryError) return error.hint ?? null
  if (!(error instanceof Error)) return BUG_HINT
  if (error.name === 'TimeoutError')
    return advise`run the command again; if it fails again, ${kdr('diagnose')} shows what does not answer`
  if (hasCode(error, 'ENOSPC', 'EDQUOT', 'EROFS', 'EACCES', 'EPERM', 'EIO'))
    return 'free space there, or check who may write there'
  return 'syscall' in error ? 'check this path or address; -v shows what kdr tried to do' : BUG_HINT
}

/** Lays out a text after `indent`. `hang` indents every later line. */
type TextWrapper = (text: Message, indent: string, hang: string) => readonly string[]

/**
 * Prints an error to stderr: one JSON document in the machine formats, and text otherwise. Returns the exit code.
 * `wrap` lays out the message and the hint. Further lines of a message are not wrapped: they may be YAML to copy.
 */
export const printError = (terminal: Terminal, error: unknown, wrap: TextWrapper): number => {
  const exit: ExitName = error instanceof KdrError ? error.exit : 'failed'
  const exitCode = EXIT_CODES[exit].code
  const code = error instanceof KdrError || error instanceof MissingLibraryError ? error.code : 'internal'
  const hint = getErrorHint(error)
  if (terminal.format === 'json' || terminal.format === 'ndjson') {
    terminal.err(
      toTerminalJson(
        mapStrings({ schema: 'kdr/error/1', code, message: errorText(error), hint, exitCode }, terminal.redact),
        0,
      ),
    )
    return exitCode
  }

  const [first = '', ...more] = errorLines(error)
  terminal.err(...wrap(first, 'kdr: ', '     '), ...more.map((line) => advise`     ${line}`))
  if (hint !== null) terminal.err(...wrap(hint, '     next: ', ' '.repeat(11)))
  if (terminal.verbose) for (const line of formatErrorCauses(error)) terminal.err(`     ${line}`)
  return exitCode
}

/** Lists the error's code and its chain of causes, for -v. Errors that kdr has not made itself also get their stack. */
const formatErrorCauses = (error: unknown): readonly string[] => {
  const lines: string[] = []
  for (let current: unknown = error; current instanceof Error; current = current.cause) {
    lines.push(
      current === error
        ? `code: ${current instanceof KdrError ? current.code : current.name}`
        : `because: ${current.message}`,
    )
    const [, ...frames] = current instanceof KdrError ? [] : mapStackToSource(current.stack ?? '').split('\n')
    lines.push(...frames)
  }
  return lines
}

/** Resolves when the operating system has all output. */
export const flushOutput = async (host: NodeJS.Process): Promise<void> => {
  await Promise.all(
    [host.stdout, host.stderr].map(
      (stream) => new Promise<void>((done) => (stream.writable ? stream.write('', () => done()) : done())),
    ),
  )
}

// The entry point: builds the command tree, runs one command, prints its error and sets the exit code.

import { type Command, CommanderError } from 'commander'
import { onThreadFailure } from '../backup/format/thread-pool.ts'
import { pick } from '../collections.ts'
import { EXIT_CODES, hasCode, usageError } from '../errors.ts'
import { formatKdrCommand, spellCommands } from '../model/advice.ts'
import { VERSION } from '../version.ts'
import type { CommonOptions } from './flags.ts'
import { type Invocation, readRequestedCluster } from './invocation.ts'
import { surviveLateTimeouts } from './late-timeouts.ts'
import { formatTimeNotes, wrapText } from './output/text.ts'
import { type Interruption, listenForSignals, signalError, surviveHangUp } from './signals.ts'
import {
  flushOutput,
  type GlobalOptions,
  mapStackToSource,
  OUTPUT_FORMATS,
  type OutputFormat,
  openTerminal,
  printError,
  refineSelection,
  registerPublicNames,
  type Terminal,
} from './terminal.ts'
import { buildCommandTree } from './tree.ts'
import { joinTimeWords, resolveTimeFlags } from './typed-times.ts'
import { toUsageError } from './usage-errors.ts'

const isOutputFormat = (word: unknown): word is OutputFormat => OUTPUT_FORMATS.some((format) => format === word)

/** Returns the command without the program's name, as `recover` or `lab up`. */
const getCommandPath = (command: Command): string => {
  const words: string[] = []
  for (let current: Command | null = command; current?.parent; current = current.parent) words.unshift(current.name())
  return words.join(' ')
}

/**
 * Chooses the output format. `--output` must be a format of this command. KDR_OUTPUT is only a preference: a command
 * without that format uses its own.
 */
const resolveOutputFormat = (
  globals: GlobalOptions,
  formats: readonly OutputFormat[],
  path: string,
  environment: NodeJS.ProcessEnv,
): OutputFormat => {
  const [first = 'text'] = formats
  if (globals.output !== undefined) {
    if (formats.includes(globals.output)) return globals.output
    throw usageError(
      `kdr ${path} has no --output ${globals.output}; it has ${formats.join(', ')}`,
      formatKdrCommand([...path.split(' '), '--help']),
    )
  }

  const preferred = environment['KDR_OUTPUT']
  if (preferred === undefined || preferred === '') return first
  if (!isOutputFormat(preferred))
    throw usageError('KDR_OUTPUT is not text, json, ndjson or csv', 'unset KDR_OUTPUT or set one of the four')
  if (formats.includes(preferred)) return preferred
  return preferred === 'ndjson' && formats.includes('json') ? 'json' : first
}

/** Returns the value of `--output` in the raw arguments, or else that of KDR_OUTPUT. */
const findRequestedFormat = (argv: readonly string[], environment: NodeJS.ProcessEnv): string | undefined => {
  const at = argv.findIndex((word) => word === '-o' || word === '--output' || word.startsWith('--output='))
  if (at < 0) return environment['KDR_OUTPUT']
  return argv[at]?.includes('=') ? argv[at]?.split('=')[1] : argv[at + 1]
}

/** Guesses the format for an error in the arguments themselves, before commander has parsed them. */
const guessOutputFormat = (argv: readonly string[], environment: NodeJS.ProcessEnv): OutputFormat => {
  const requested = findRequestedFormat(argv, environment)
  return isOutputFormat(requested) ? requested : 'text'
}

/** Translates flags as other tools spell them into kdr's own. */
const toOwnSpelling = (word: string): string =>
  word === '--json' ? '--output=json' : word.replace(/^--bootstrap-server(?==|$)/, '--bootstrap')

/** Runs the command line, and exits the process with its code even if a connection is still open. */
export const start = async (
  typed: readonly string[],
  host: NodeJS.Process = process,
  wiring: Pick<Invocation, 'composeWorld'> = {},
): Promise<void> => {
  const argv = joinTimeWords(typed.map(toOwnSpelling))
  let exitCode = 0
  /** The terminal is opened when a command runs or an error is printed. */
  let terminal = null as Terminal | null
  // An uncaught exception is a bug in kdr. Map its stack to the source files before Node prints it and exits.
  host.once('uncaughtExceptionMonitor', (error) => {
    error.stack = mapStackToSource(error.stack ?? '')
  })
  surviveLateTimeouts(host)

  const interruption = listenForSignals(host, (text) =>
    terminal === null ? void host.stderr.write(`${spellCommands(text)}\n`) : terminal.err(text),
  )
  const program: Command = buildCommandTree(VERSION, async ({ spec: { formats = ['text', 'json'] }, run }, command) => {
    const options = command.optsWithGlobals<CommonOptions & Partial<GlobalOptions>>()
    const globals = {
      color: true,
      quiet: false,
      verbose: false,
      ...pick(options, ['cluster', 'config', 'output', 'timeout', 'color', 'quiet', 'verbose']),
    }
    terminal = openTerminal(globals, resolveOutputFormat(globals, formats, getCommandPath(command), host.env), host)
    surviveHangUp(host, terminal.interactive)
    onThreadFailure((text) => terminal?.err(`warning: ${text}`))

    const { words, notes, isTypedInUtc } = resolveTimeFlags(argv.slice(2), options)
    terminal.timeNotes = notes
    // A dry run shows the notes with its plan. A time that was typed in UTC needs none before a question.
    const hasPlan = 'dryRun' in options && terminal.format === 'text'
    for (const line of hasPlan || isTypedInUtc || terminal.quiet ? [] : formatTimeNotes(terminal)) terminal.err(line)

    const args = command.processedArgs.map(joinArgument)
    const invocation = { argv: words, args, options, globals, terminal, env: host.env, interruption, program }
    // These paths appear in the commands that kdr suggests, so they must never be hidden as secrets.
    registerPublicNames(Object.values(pick(options, ['config', 'deployment'])).flat())
    // kdr adds these flags to every command that it suggests.
    refineSelection(terminal, {
      spelt: new Set(),
      ...pick(options, ['config', 'store', 'storeAsOf', 'deployment', 'timeout']),
      cluster: readRequestedCluster(invocation),
      typed: invocation.argv,
    })
    exitCode = EXIT_CODES[await run({ ...invocation, ...wiring })].code
  })
  // Make commander throw instead of exiting. Deeper subcommands are created later, and inherit these settings.
  for (const command of [program, ...program.commands])
    command.exitOverride().configureOutput({
      outputError: () => {},
      writeErr: (text) => void host.stderr.write(text),
      // A closed pipe (`--help | head`) is not an error.
      writeOut: (text) => void host.stdout.once('error', () => {}).write(text),
    })

  try {
    await program.parseAsync(argv)
  } catch (error) {
    // kdr has only printed help: no handle is open, so Node ends by itself after the output.
    if (hasCode(error, 'commander.helpDisplayed', 'commander.version')) return
    terminal ??= openTerminal({ color: true, quiet: false, verbose: false }, guessOutputFormat(argv, host.env), host)
    exitCode = reportFailure(terminal, error, interruption, argv.slice(2))
  }

  await flushOutput(host)
  host.exit(exitCode)
}

/** Prints the error, or that a signal ended the command. Returns the exit code. */
const reportFailure = (
  terminal: Terminal,
  error: unknown,
  interruption: Interruption,
  words: readonly string[],
): number => {
  // In a log, a sentence stays on one line.
  const layout = terminal.live ? terminal : { columns: Number.POSITIVE_INFINITY, selection: terminal.selection }
  const print = (failure: unknown): number =>
    printError(terminal, failure, (text, indent, hang) => wrapText(text, layout, indent, hang))
  // `commander.help` means that a command was missing, and that commander has already printed the help.
  if (error instanceof CommanderError)
    return error.code === 'commander.help' ? EXIT_CODES.usage.code : print(toUsageError(error, words))
  // After a signal, any error is probably its consequence, so report the signal instead.
  const cause = interruption.cause()
  if (cause === null) return print(error)
  return print(signalError(cause, interruption.acted()))
}

const joinArgument = (argument: unknown): string | undefined => {
  if (argument === undefined) return undefined
  return Array.isArray(argument) ? argument.join(' ') : String(argument)
}

// The entry point: builds the command tree, runs one command, prints its error and sets the exit code.
import { type Command, CommanderError } from 'commander'
import { EXIT_CODES, KdrError } from '../errors.ts'
import { VERSION } from '../version.ts'
import { SCENARIO_IDS_TEXT } from './commands/recover/tree.ts'
import type { CommandDispatcher } from './flags.ts'
import type { Invocation } from './invocation.ts'
import { getSignalExitCode, type Interruption, listenForSignals } from './signals.ts'
import { flushOutput, type GlobalOptions, mapStackToSource, type OutputFormat, openTerminal, printError, type Terminal } from './terminal.ts'
import { buildCommandTree, getCommandPath } from './tree.ts'

const OUTPUT_FORMATS: readonly OutputFormat[] = ['text', 'json', 'ndjson', 'csv']
const isOutputFormat = (word: unknown): word is OutputFormat => OUTPUT_FORMATS.some((format) => format === word)

const parseGlobalOptions = (options: Readonly<Record<string, unknown>>): GlobalOptions => ({
  ...(typeof options['cluster'] === 'string' ? { cluster: options['cluster'] } : {}),
  ...(typeof options['config'] === 'string' ? { config: options['config'] } : {}),
  ...(isOutputFormat(options['output']) ? { output: options['output'] } : {}),
  ...(typeof options['timeout'] === 'number' ? { timeout: options['timeout'] } : {}),
  color: options['color'] !== false,
  quiet: options['quiet'] === true,
  verbose: options['verbose'] === true,
})

/** `--output` must be a format of this command. KDR_OUTPUT is only a preference: a command without that format uses its own. */
const resolveOutputFormat = (globals: GlobalOptions, formats: readonly OutputFormat[], path: string, environment: NodeJS.ProcessEnv): OutputFormat => {
  const [first = 'text'] = formats
  if (globals.output !== undefined) {
    if (formats.includes(globals.output)) return globals.output
    throw new KdrError(`kdr ${path} has no --output ${globals.output}; it has ${formats.join(', ')}`, {
      code: 'usage',
      exit: 'usage',
      hint: `kdr ${path} --help`,
    })
  }
  const preferred = environment['KDR_OUTPUT']
  if (preferred === undefined || preferred === '') return first
  if (!isOutputFormat(preferred))
    throw new KdrError('KDR_OUTPUT is not text, json, ndjson or csv', { code: 'usage', exit: 'usage', hint: 'unset KDR_OUTPUT or set one of the four' })
  return formats.includes(preferred) ? preferred : preferred === 'ndjson' && formats.includes('json') ? 'json' : first
}

/** The format for an error in the arguments themselves, before commander has parsed them. */
const guessOutputFormat = (argv: readonly string[], environment: NodeJS.ProcessEnv): OutputFormat => {
  const at = argv.findIndex((word) => word === '-o' || word === '--output' || word.startsWith('--output='))
  const word = at < 0 ? environment['KDR_OUTPUT'] : argv[at]?.includes('=') ? argv[at]?.split('=')[1] : argv[at + 1]
  return isOutputFormat(word) ? word : 'text'
}

/** Commander's error as a KdrError: its message, its suggestion, exit 2. */
const fromCommanderError = (error: CommanderError): KdrError =>
  new KdrError(error.message.replace(/^error: /, '').replace(/\s*\n\s*/g, ' '), {
    code: 'usage',
    exit: 'usage',
    hint: error.message.includes("argument 'scenario'") ? `${SCENARIO_IDS_TEXT}: kdr diagnose says which one fits` : 'kdr --help, or --help after the command',
  })

/** The exit code of the command, and the terminal once anything is printed. */
class ProcessOutcome {
  exitCode = 0
  terminal: Terminal | null = null

  open(globals: GlobalOptions, format: OutputFormat, host: NodeJS.Process): Terminal {
    this.terminal = openTerminal(globals, format, host)
    return this.terminal
  }
}

const forEachCommand = (command: Command, change: (command: Command) => void): void => {
  change(command)
  for (const child of command.commands) forEachCommand(child, change)
}

/** Runs the command line and exits with its code; never returns while a handle is open. */
export const start = async (argv: readonly string[], host: NodeJS.Process = process): Promise<void> => {
  const outcome = new ProcessOutcome()
  // A bug in kdr, outside of what the command awaits. Node prints the error and exits.
  host.once('uncaughtExceptionMonitor', (error) => {
    error.stack = mapStackToSource(error.stack ?? '')
  })
  const interruption = listenForSignals(host, (text) => (outcome.terminal === null ? void host.stderr.write(`${text}\n`) : outcome.terminal.err(text)))
  const dispatch: CommandDispatcher = async (plan, command, args) => {
    const options = command.optsWithGlobals()
    const globals = parseGlobalOptions(options)
    const terminal = outcome.open(globals, resolveOutputFormat(globals, plan.formats, getCommandPath(command), host.env), host)
    const { run } = await plan.load()
    const invocation: Invocation = {
      args: args.map(joinArgument),
      options,
      globals,
      terminal,
      env: host.env,
      interruption,
      program: command.parent === null ? command : getRootCommand(command),
    }
    outcome.exitCode = EXIT_CODES[await run(invocation)].code
  }
  const program = buildCommandTree(VERSION, dispatch, argv)
  forEachCommand(program, (command) => {
    command.exitOverride()
    command.configureOutput({
      outputError: () => {},
      writeErr: (text) => void host.stderr.write(text),
      // A closed pipe (`--help | head`) is not an error.
      writeOut: (text) => void host.stdout.once('error', () => {}).write(text),
    })
  })
  try {
    await program.parseAsync(argv)
  } catch (error) {
    if (!isHelpOrVersion(error)) reportFailure(error, outcome, interruption, guessOutputFormat(argv, host.env), host)
  }
  // kdr has only printed help: no handle is open, so Node ends by itself after the output.
  if (outcome.terminal === null) return
  await flushOutput(host)
  host.exit(outcome.exitCode)
}

const isHelpOrVersion = (error: unknown): boolean =>
  error instanceof CommanderError && (error.code === 'commander.helpDisplayed' || error.code === 'commander.version')

/** Prints the error, or that a signal ended the command, and sets the exit code. */
const reportFailure = (error: unknown, outcome: ProcessOutcome, interruption: Interruption, format: OutputFormat, host: NodeJS.Process): void => {
  const terminal = outcome.terminal ?? outcome.open({ color: true, quiet: false, verbose: false }, format, host)
  const cause = interruption.cause()
  if (error instanceof CommanderError) {
    outcome.exitCode = error.code === 'commander.help' ? EXIT_CODES.usage.code : printError(terminal, fromCommanderError(error))
  } else if (cause === null) {
    outcome.exitCode = printError(terminal, error)
  } else {
    terminal.err(cause === 'SIGINT' ? 'kdr: interrupted' : 'kdr: terminated')
    outcome.exitCode = getSignalExitCode(cause, interruption.acted())
  }
}

const getRootCommand = (command: Command): Command => (command.parent === null ? command : getRootCommand(command.parent))

const joinArgument = (argument: unknown): string | undefined =>
  Array.isArray(argument) ? argument.join(' ') : argument === undefined ? undefined : String(argument)

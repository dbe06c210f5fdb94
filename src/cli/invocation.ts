// Defines what a command module must export. Each module below commands/ exports `spec` (its flags and help) and `run`
// (its action). `run` gets an `Invocation`, which holds the parsed command line, the terminal and the environment.
import type { Command } from 'commander'
import type { ExitName } from '../errors.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import type { PlatformLocation } from '../model/location.ts'
import type { ChosenCluster, World } from '../operations/world.ts'
import { CLUSTER_FLAGS, type CommonOptions, type Flag, type FlagTable, type OptionsOf } from './flags.ts'
import type { Interruption } from './signals.ts'
import type { GlobalOptions, OutputFormat, Terminal } from './terminal.ts'

/** One call of a command: its parsed command line, and its access to the terminal, the environment and signals. */
export interface Invocation<Options = CommonOptions> {
  /** The words after `kdr`, as the operator has typed them. */
  readonly argv?: readonly string[]
  /** Positional arguments, in order; a missing optional one is undefined. */
  readonly args: readonly (string | undefined)[]
  readonly options: Options
  readonly globals: GlobalOptions
  readonly terminal: Terminal
  readonly env: Readonly<Record<string, string | undefined>>
  readonly interruption: Interruption
  /** The root of the command tree, for help and completion. */
  readonly program: Command
  /** Opens clusters in place of the real adapters, so that tests can run whole commands on a simulation. */
  readonly composeWorld?: (chosen: ChosenCluster, access: 'read' | 'write') => Promise<World>
  /**
   * True if kdr has made this invocation itself to open a second cluster, such as a standby. The commands that kdr
   * suggests then keep naming the cluster that the operator asked about.
   */
  readonly isOtherCluster?: boolean
  /**
   * What the command is to the gate for reads that can block a broker. It decides whether the command repeats a read
   * that got no answer. Without it, the command only inspects the cluster.
   */
  readonly gateRole?: 'minutely' | 'backup' | 'recovery' | undefined
  /**
   * True if the command rebuilds a lost cluster. kdr then logs in to Kafka with `rebuildLogin` of the configuration,
   * unless a flag gives another login.
   */
  readonly usesRebuildLogin?: boolean
  /** Where an earlier run has acted, if the command continues or describes that run. */
  readonly earlierRun?: {
    readonly locate: (cluster: string) => PlatformLocation | undefined
    readonly isFromColleague: boolean
  }
}

export interface CommandSpec {
  /** Help for the arguments that the table in tree.ts names. */
  readonly arguments?: Readonly<Record<string, string | Pick<Flag, 'help' | 'choices'>>>
  readonly flags?: FlagTable
  /** The only flags that the command's help lists. If omitted, the help lists all flags. */
  readonly flagsInHelp?: readonly string[]
  /** Help between the flags and the examples. */
  readonly moreHelp?: () => string
  readonly examples: readonly string[]
  /** The output formats, with the default first. If omitted, they are text and json. */
  readonly formats?: readonly OutputFormat[]
  /** Returns the help and completion for a first argument of `word`, or undefined if it has none of its own. */
  readonly variant?: (word: string) => CommandVariant | undefined
}

/**
 * A command with a fixed first argument, such as `kdr recover topic`. A variant has its own help and shell completion,
 * but the main command still parses and runs the command line.
 */
export interface CommandVariant extends Omit<CommandSpec, 'variant' | 'formats'> {
  readonly summary: string
  /** Syntax of the arguments after the word. */
  readonly syntax?: string
}

/** Returns `spec` unchanged. The call preserves the exact type of the flags, which `InvocationOf` needs. */
export const defineCommand = <const Spec extends CommandSpec>(spec: Spec): Spec => spec

/** The invocation of a command, with options that are typed by its flags. */
export type InvocationOf<Spec extends CommandSpec> = Invocation<CommonOptions & OptionsOf<Spec['flags']>>

export interface CommandModule {
  readonly spec: CommandSpec
  /** Runs the command. It does not print the errors that it throws, because main.ts does. */
  run(invocation: Invocation): Promise<ExitName>
}

/** Returns the cluster as the command line names it, before kdr has looked it up. */
export const readRequestedCluster = ({ globals, options }: Invocation): CommandSelection['cluster'] => {
  const { cluster: name, config } = globals
  const given: Readonly<Record<string, unknown>> = { ...options, cluster: name }
  const flags = ['--cluster', ...Object.keys(CLUSTER_FLAGS)].flatMap((syntax) => {
    const [flag = ''] = syntax.split(' ')
    // Commander stores `--kafka-user` as the option `kafkaUser`.
    const value = given[flag.slice(2).replace(/-(\w)/g, (_, letter: string) => letter.toUpperCase())]
    return value ? [flag, String(value)] : []
  })
  return { name, config, flags }
}

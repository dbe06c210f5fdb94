// The input and the result of a command module. main.ts builds the input from argv and imports the module.
import type { Command } from 'commander'
import type { ExitName } from '../errors.ts'
import type { Interruption } from './signals.ts'
import type { GlobalOptions, Terminal } from './terminal.ts'

export interface Invocation {
  /** Positional arguments, in order; a missing optional one is undefined. */
  readonly args: readonly (string | undefined)[]
  /** Options by their camel-cased long name, as commander has them. */
  readonly options: Readonly<Record<string, unknown>>
  readonly globals: GlobalOptions
  readonly terminal: Terminal
  readonly env: Readonly<Record<string, string | undefined>>
  readonly interruption: Interruption
  /** The whole command tree, for help and completion. */
  readonly program: Command
}

/** The module of one command, below src/cli/commands. main.ts prints its errors, each once. */
export interface CommandModule {
  run(invocation: Invocation): Promise<ExitName>
}

export const getTextOption = (invocation: Invocation, name: string): string | undefined => {
  const value = invocation.options[name]
  return typeof value === 'string' ? value : undefined
}

export const isFlagSet = (invocation: Invocation, name: string): boolean => invocation.options[name] === true

export const getListOption = (invocation: Invocation, name: string): readonly string[] => {
  const value = invocation.options[name]
  return Array.isArray(value) ? value.map(String) : []
}

/** null if the option was not given. */
export const getNumberOption = (invocation: Invocation, name: string): number | null => {
  const value = invocation.options[name]
  return typeof value === 'number' ? value : null
}

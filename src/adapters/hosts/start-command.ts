// Finds the command with which a stopped service of systemd would start Kafka or ZooKeeper: through its variables,
// environment files and wrapper scripts.
import { posix } from 'node:path'
import { compact, unique } from '../../collections.ts'
import {
  ASSIGNMENT_PATTERN,
  expandWord,
  parseStartCommand,
  type ScriptReader,
  ScriptWalker,
  type ShellVariables,
  type StartCommand,
  TOKEN_PATTERN,
  UNKNOWN_TEXT,
} from '../nodes/start-command.ts'

const SETTINGS_FILE_PATTERN = /^[^-=][^=]*\.(?:properties|cfg|conf)$/

/** Returns the values of a key in a unit's definition. As in systemd, an empty value resets the list. */
const listUnitValues = (definition: string, key: string): readonly string[] => {
  const lines = definition.replaceAll(/\\\n/g, ' ').matchAll(new RegExp(`^${key}=(.*)$`, 'gm'))
  const values = Array.from(lines, ([, value = '']) => value.trim())
  return values.slice(values.lastIndexOf('') + 1)
}

export const getWorkingDirectory = (definition: string): string =>
  listUnitValues(definition, 'WorkingDirectory').at(-1)?.replace(/^[-!]/, '') ?? '/'

/**
 * Returns the program and settings file that a service would start. `definition` is the output of `systemctl show`, or
 * the text of the unit's files. If its scripts can start with different settings files, no file is returned.
 */
export const findStartCommand = async (definition: string, read: ScriptReader): Promise<StartCommand> => {
  const folder = getWorkingDirectory(definition)
  // `systemctl show` prints the command after `argv[]=`. A unit file has it directly, after prefixes such as `-`.
  const lines = listUnitValues(definition, 'ExecStart').map(
    (value) => /argv\[\]=(.*?) ; (?:ignore_errors=|\})/.exec(value)?.[1] ?? value.replace(/^[-@:+!]+/, ''),
  )
  const words = lines.join(' ').split(/[\s;'"]+/)

  // Packages write the whole command into ExecStart, and then kdr need not read any file. That does not work if the
  // command has a variable or a `cd`, or calls zkServer.sh, which takes its file from variables.
  const literal = /\$|\bcd |zkServer/.test(lines.join(' ')) ? null : parseStartCommand(words, folder)
  if (literal !== null) return literal

  const variables: ShellVariables = new Map()
  for (const word of listUnitValues(definition, 'Environment').join(' ').match(TOKEN_PATTERN) ?? []) {
    const [, name, value = ''] = ASSIGNMENT_PATTERN.exec(word.replaceAll(/["']/g, '')) ?? []
    if (name !== undefined) variables.set(name, value)
  }

  const walker = new ScriptWalker(read, folder)
  // The key is `EnvironmentFile` in a unit file, and `EnvironmentFiles` in `systemctl show`.
  for (const value of listUnitValues(definition, 'EnvironmentFiles?'))
    await walker.source(value.replace(/^-| \(ignore_errors=\w+\)$/, ''), variables)
  await walker.walk(lines.join('\n'), variables)
  const [first] = walker.found
  if (first !== undefined)
    return unique(walker.found.map(({ files }) => files.join())).length === 1 ? first : { ...first, files: [] }

  // kdr does not know the program, so it takes an argument that looks like a settings file.
  const file = words.map((word) => expandWord(word, variables)).find((word) => SETTINGS_FILE_PATTERN.test(word))
  const isKnown = file !== undefined && !file.includes(UNKNOWN_TEXT)
  return { program: null, files: compact([isKnown && posix.resolve(folder, file)]), args: words }
}

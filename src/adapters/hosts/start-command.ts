// Finds the command with which a stopped service would start Kafka or ZooKeeper: through its variables, environment
// files and wrapper scripts. kdr reads these and never runs them. A value that only running them would show stays
// unknown: with the wrong settings file, kdr would judge the wrong disk.
import { posix } from 'node:path'
import { compact, unique } from '../../collections.ts'

export interface StartCommand {
  /** null: kdr has found no program that it knows. */
  readonly program: 'kafka' | 'zookeeper' | 'service' | null
  /** Its settings are in the first of these files that exists. */
  readonly files: readonly string[]
  /** The words after the program. */
  readonly args: readonly string[]
}

/** The text of a script or an environment file. null: there is no such text file. */
export type ScriptReader = (path: string) => Promise<string | { readonly unreadable: true } | null>

/** Stands for a part of a word that kdr cannot know. */
export const UNKNOWN_TEXT = '\ufffd'
/** The value of every variable that is not set: after a file that kdr may not read, any variable may be. */
const ANY_VARIABLE = '*'
/** Each one costs a call of ssh. */
const MAX_SCRIPTS = 12

const PROGRAM_PATTERNS = [
  ['kafka', /^(?:kafka-server-start(?:\.sh)?|kafka\.Kafka|[\w.]*SupportedKafka)$/],
  ['zookeeper', /^(?:zookeeper-server-start(?:\.sh)?|zkServer\.sh|[\w.]*\.(?:QuorumPeer|ZooKeeperServer)Main)$/],
  [
    'service',
    /^(?:schema-registry-start|connect-(?:distributed|standalone)(?:\.sh)?|[\w.]*\.(?:SchemaRegistryMain|Connect(?:Distributed|Standalone)))$/,
  ],
] as const
const SETTINGS_FILE_PATTERN = /^[^-=][^=]*\.(?:properties|cfg|conf)$/
const SHELL_PATTERN = /^(?:sh|bash|dash|su|runuser)$/
/** Commands that run the command in their arguments. */
const PREFIX_PATTERN = /^(?:sh|bash|dash|su|runuser|exec|nohup|env|sudo|setsid|nice|ionice|taskset|numactl|daemon)$/
/** Programs and libraries that choose no settings file. */
const SKIPPED_SCRIPT_PATTERN =
  /\/(?:java|kafka-(?:run-class|storage|server-stop)(?:\.sh)?|(?:init-)?functions|vars\.sh)$/

type ShellVariables = Map<string, string>

/** `zkServer.sh [--config FOLDER] start [FILE]`. null: it starts nothing. */
const listZkServerFiles = (script: string, args: readonly string[], variables: ShellVariables): string[] | null => {
  const variable = (name: string) => variables.get(name) ?? variables.get(ANY_VARIABLE)
  const [, folder = variable('ZOOCFGDIR')] = args[0] === '--config' ? args : []
  const [verb = '', name = variable('ZOOCFG') || 'zoo.cfg'] = args[0] === '--config' ? args.slice(2) : args
  if (!verb.startsWith('start')) return null
  if (name.includes('/')) return [name]
  const home = posix.join(script, '../..')
  const folders = folder ? [folder] : [`${home}/conf`, `${home}/etc/zookeeper`, '/etc/zookeeper/conf', '/etc/zookeeper']
  return folders.map((each) => `${each}/${name}`)
}

/** The program among the words of one command; null: there is none. `folder`: the working directory. */
export const parseStartCommand = (
  words: readonly string[],
  folder: string,
  variables: ShellVariables = new Map(),
): StartCommand | null => {
  for (const [at, word] of words.entries()) {
    const [program] = PROGRAM_PATTERNS.find(([, pattern]) => pattern.test(posix.basename(word))) ?? []
    if (program === undefined) continue
    const args = words.slice(at + 1)
    const files = word.endsWith('zkServer.sh')
      ? listZkServerFiles(word, args, variables)
      : args.filter((arg) => !arg.startsWith('-')).slice(0, 1)
    if (files === null || files.length === 0) return null
    const paths = files.map((file) => (file.startsWith('/') ? file : `${folder}/${file}`))
    const isKnown = paths.every((path) => !path.includes(UNKNOWN_TEXT))
    return { program, files: isKnown ? paths.map((path) => posix.normalize(path)) : [], args }
  }
  return null
}

// As much of the shell's language as start scripts use to name a file.

const TOKEN_PATTERN = /#.*|(?:"(?:\\.|[^"\\])*"|'[^']*'|\$\{[^}]*\}|\\.|[^\s"';&|<>])+|[;&|]+|\n/g
const ASSIGNMENT_PATTERN = /^([A-Za-z_]\w*)=(.*)$/s
const KEYWORD_PATTERN = /^(?:if|elif|then|else|do|!|\{|export|readonly|local|declare|-[rx]+|[\w*|-]*\(?\))$/

/** The usual ways in which a script finds its own folder. kdr cannot know the output of other commands. */
const replaceSubstitutions = (text: string, script: string): string => {
  const replaced = text.replaceAll(/\$\(([^()]*)\)|`([^`]*)`/g, (_, inParentheses, inBackticks) => {
    const command = String(inParentheses ?? inBackticks)
      .replaceAll(/["']/g, '')
      .replaceAll(/\$(?:0|\{0\}|\{?BASH_SOURCE(?:\[0\])?\}?)/g, script)
      .trim()
    const [, child] = /^dirname (?:-- )?(\S+)$/.exec(command) ?? []
    if (child !== undefined) return `${child}/..`
    return /^(?:cd (?=.*\bpwd\b)|readlink -f |realpath )(?:-- )?([^\s;&]+)/.exec(command)?.[1] ?? UNKNOWN_TEXT
  })
  return replaced === text ? text : replaceSubstitutions(replaced, script)
}

const expandVariables = (text: string, variables: ShellVariables): string =>
  text.replaceAll(
    /\$(?:([A-Za-z_]\w*|[\d@*])|\{(\w+|[@*])(?::?[-=]([^}]*)|([^}]*))\})/g,
    (_, bare, name, fallback, other) => {
      const value = variables.get(bare ?? name) ?? variables.get(ANY_VARIABLE)
      if (other) return UNKNOWN_TEXT
      // systemd and the login set more variables than kdr sees.
      return fallback === undefined ? (value ?? UNKNOWN_TEXT) : value || expandVariables(fallback, variables)
    },
  )

const expandWord = (word: string, variables: ShellVariables): string =>
  word.replaceAll(/'([^']*)'|"((?:\\.|[^"\\])*)"|(?:\$\{[^}]*\}|[^'"])+/gs, (plain, single, double) =>
    single === undefined ? expandVariables(double ?? plain, variables).replaceAll(/\\?"/g, '') : single,
  )

interface ShellCommand {
  readonly words: readonly string[]
  /** The test that decides whether it runs; null: it always does. */
  readonly condition: string | null
}

const splitCommands = (text: string): readonly ShellCommand[] => {
  const commands: ShellCommand[] = []
  const blocks: string[] = []
  let [words, chained]: [string[], string | null] = [[], null]
  for (const token of `${text.replaceAll(/\\\r?\n/g, ' ')}\n`.match(TOKEN_PATTERN) ?? []) {
    if (!/^[;&|\n]/.test(token)) {
      if (!token.startsWith('#')) words.push(token)
      continue
    }
    const [line, first = ''] = [words.join(' '), words.find((word) => !['then', 'else', 'do'].includes(word))]
    if (first === 'if' || first === 'case') blocks.push(line)
    else if (first === 'fi' || first === 'esac') blocks.pop()
    else if (words[0] === 'else' || words[0] === 'elif') blocks.splice(-1, 1, 'else')
    const start = words.findIndex((word) => !KEYWORD_PATTERN.test(word))
    if (start >= 0) commands.push({ words: words.slice(start), condition: chained ?? blocks.at(-1) ?? null })
    chained = token === '&&' || token === '||' ? `${line} ${token}` : null
    words = []
  }
  return commands
}

const assign = (variables: ShellVariables, name: string, value: string, condition: string | null): void => {
  const isDefault = new RegExp(`(?:-z "?|"x)\\$\\{?${name}\\b(?!.*(?:!=|\\|\\|$))`).test(condition ?? '')
  if (isDefault) variables.set(name, variables.get(name) || variables.get(ANY_VARIABLE) || value)
  else variables.set(name, condition === null || variables.get(name) === value ? value : UNKNOWN_TEXT)
}

class ScriptWalker {
  readonly found: StartCommand[] = []
  readonly #read: ScriptReader
  #folder: string
  #scripts = 0

  constructor(read: ScriptReader, folder: string) {
    this.#read = read
    this.#folder = folder
  }

  /** Walks through a file as `.` does: it changes `variables`. */
  async source(path: string, variables: ShellVariables): Promise<void> {
    if (SKIPPED_SCRIPT_PATTERN.test(path)) return
    this.#scripts += 1
    const file = posix.resolve(this.#folder, path)
    const text = file.includes(UNKNOWN_TEXT) || this.#scripts > MAX_SCRIPTS ? {} : await this.#read(file)
    if (typeof text === 'string') await this.walk(replaceSubstitutions(text, file), variables)
    else if (text !== null) for (const name of [ANY_VARIABLE, ...variables.keys()]) variables.set(name, UNKNOWN_TEXT)
  }

  async walk(text: string, variables: ShellVariables): Promise<void> {
    for (const { words, condition } of splitCommands(text)) {
      const rest = [...words]
      for (let match = ASSIGNMENT_PATTERN.exec(rest[0] ?? ''); match; match = ASSIGNMENT_PATTERN.exec(rest[0] ?? '')) {
        assign(variables, match[1] ?? '', expandWord(match[2] ?? '', variables), condition)
        rest.shift()
      }
      const expanded = rest.map((word) => expandWord(word, variables))
      await this.#run(expanded, variables)
    }
  }

  async #run(quoted: readonly string[], variables: ShellVariables): Promise<void> {
    const [name = '', argument = ''] = quoted
    if (name === '.' || name === 'source') return this.source(argument, variables)
    if (name === 'cd') this.#folder = posix.resolve(this.#folder, argument)
    if (/^(?:echo|printf|logger|test|\[+|p?grep|pkill|chmod|chown|ls)$/.test(name)) return
    const inline = quoted.findIndex((word) => /^-l?e?c$/.test(word))
    if (inline > 0 && quoted.slice(0, inline).some((word) => SHELL_PATTERN.test(posix.basename(word))))
      return this.walk(quoted.slice(inline + 1).join(' '), variables)
    const words = quoted.flatMap((word) => word.split(/\s+/)).filter((word) => word !== '')
    const command = parseStartCommand(words, this.#folder, variables)
    if (command !== null) return void this.found.push(command)
    const isPrefix = (word: string) => PREFIX_PATTERN.test(posix.basename(word))
    const at = words.findIndex((word) => /^\.{0,2}\//.test(word) && !isPrefix(word))
    const [script, ...args] = at === 0 || (at > 0 && isPrefix(name)) ? words.slice(at) : []
    if (script === undefined || script.endsWith('zkServer.sh')) return
    const positional = [1, 2, 3].map((place): [string, string] => [String(place), args[place - 1] ?? ''])
    await this.source(script, new Map([...variables, ...positional, ['@', args.join(' ')]]))
  }
}

/** The values of a key. An empty value drops those before it, as in a unit file. */
const listUnitValues = (definition: string, key: string): readonly string[] => {
  const lines = definition.replaceAll(/\\\n/g, ' ').matchAll(new RegExp(`^${key}=(.*)$`, 'gm'))
  const values = Array.from(lines, ([, value = '']) => value.trim())
  return values.slice(values.lastIndexOf('') + 1)
}

export const getWorkingDirectory = (definition: string): string =>
  listUnitValues(definition, 'WorkingDirectory').at(-1)?.replace(/^[-!]/, '') ?? '/'

/** `definition`: the output of `systemctl show`, or the unit's files. */
export const findStartCommand = async (definition: string, read: ScriptReader): Promise<StartCommand> => {
  const folder = getWorkingDirectory(definition)
  const lines = listUnitValues(definition, 'ExecStart').map(
    (value) => /argv\[\]=(.*?) ; (?:ignore_errors=|\})/.exec(value)?.[1] ?? value.replace(/^[-@:+!]+/, ''),
  )
  const words = lines.join(' ').split(/[\s;'"]+/)
  // Packages spell the command out: then kdr need not read any file.
  const spelled = /\$|\bcd |zkServer/.test(lines.join(' ')) ? null : parseStartCommand(words, folder)
  if (spelled !== null) return spelled
  const variables: ShellVariables = new Map()
  for (const word of listUnitValues(definition, 'Environment').join(' ').match(TOKEN_PATTERN) ?? []) {
    const [, name, value = ''] = ASSIGNMENT_PATTERN.exec(word.replaceAll(/["']/g, '')) ?? []
    if (name !== undefined) variables.set(name, value)
  }
  const walker = new ScriptWalker(read, folder)
  for (const value of listUnitValues(definition, 'EnvironmentFiles?'))
    await walker.source(value.replace(/^-| \(ignore_errors=\w+\)$/, ''), variables)
  await walker.walk(lines.join('\n'), variables)
  const [first] = walker.found
  if (first !== undefined)
    return unique(walker.found.map(({ files }) => files.join())).length === 1 ? first : { ...first, files: [] }
  // A program that kdr does not know, with a file as its argument.
  const file = words.map((word) => expandWord(word, variables)).find((word) => SETTINGS_FILE_PATTERN.test(word))
  const isKnown = file !== undefined && !file.includes(UNKNOWN_TEXT)
  return { program: null, files: compact([isKnown && posix.resolve(folder, file)]), args: words }
}

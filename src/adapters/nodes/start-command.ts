// Follows a command line through its scripts to the start of Kafka or ZooKeeper. kdr reads the scripts and never runs
// them. A value that only running them would show stays unknown: with the wrong settings file, kdr would judge the
// wrong disk.
import { posix } from 'node:path'

export interface StartCommand {
  /** The program that is started, or null if kdr has found none that it knows. */
  readonly program: 'kafka' | 'zookeeper' | 'service' | null
  /** The possible settings files. The program uses the first one that exists. */
  readonly files: readonly string[]
  /** The words after the program. */
  readonly args: readonly string[]
}

/** Reads a script or an environment file. Returns null if there is no such text file. */
export type ScriptReader = (path: string) => Promise<string | { readonly unreadable: true } | null>

type ScriptLocator = (name: string) => Promise<string | null>

/** Stands for a part of a word that kdr cannot know. */
export const UNKNOWN_TEXT = '\ufffd'
/**
 * The key under which the value of all unset variables is kept. After a script has sourced a file that kdr may not
 * read, any variable may have been set, so this value becomes unknown.
 */
const ANY_VARIABLE = '*'
/** The most scripts that kdr reads for one command. Each costs a call of ssh or of the container engine. */
const MAX_SCRIPTS = 12

const PROGRAM_PATTERNS = [
  ['kafka', /^(?:kafka-server-start(?:\.sh)?|kafka\.Kafka|[\w.]*SupportedKafka)$/],
  ['zookeeper', /^(?:zookeeper-server-start(?:\.sh)?|zkServer\.sh|[\w.]*\.(?:QuorumPeer|ZooKeeperServer)Main)$/],
  [
    'service',
    /^(?:schema-registry-start|connect-(?:distributed|standalone)(?:\.sh)?|[\w.]*\.(?:SchemaRegistryMain|Connect(?:Distributed|Standalone)))$/,
  ],
] as const
const SHELL_PATTERN = /^(?:sh|bash|dash|su|runuser)$/
/** Commands that run the command in their arguments. */
const PREFIX_PATTERN =
  /^(?:sh|bash|dash|su|runuser|exec|nohup|env|sudo|setsid|nice|ionice|taskset|numactl|daemon|tini|dumb-init|gosu|su-exec)$/
/** Programs and libraries that choose no settings file. */
const SKIPPED_SCRIPT_PATTERN =
  /\/(?:java|kafka-(?:run-class|storage|server-stop)(?:\.sh)?|(?:init-)?functions|vars\.sh)$/

export type ShellVariables = Map<string, string>

/**
 * Returns the possible settings files of `zkServer.sh [--config FOLDER] start [FILE]`, or null if the call starts
 * nothing.
 */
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

/** Finds a known server among the words of one command, or returns null. `folder` is the working directory. */
export const parseStartCommand = (
  words: readonly string[],
  folder: string,
  variables: ShellVariables = new Map(),
): StartCommand | null => {
  for (const [at, word] of words.entries()) {
    const [program] = PROGRAM_PATTERNS.find(([, pattern]) => pattern.test(posix.basename(word))) ?? []
    if (program === undefined) continue
    // Apache's native image runs `kafka.Kafka setup`, then `kafka.Kafka start --config FILE`.
    const verb = program === 'kafka' ? words[at + 1] : undefined
    if (verb === 'setup') return null
    const args = words.slice(at + (verb === 'start' ? 2 : 1))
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

// The code below interprets as much of the shell's language as start scripts use to name a file.

export const TOKEN_PATTERN = /#.*|(?:"(?:\\.|[^"\\])*"|'[^']*'|\$\{[^}]*\}|\\.|[^\s"';&|<>])+|[;&|]+|\n/g
export const ASSIGNMENT_PATTERN = /^([A-Za-z_]\w*)=(.*)$/s
const KEYWORD_PATTERN = /^(?:if|elif|then|else|do|!|\{|export|readonly|local|declare|-[rx]+|[\w*|-]*\(?\))$/

/**
 * Replaces the command substitutions with which a script finds its own folder, such as `$(dirname $0)`. All other
 * substitutions become `UNKNOWN_TEXT`.
 */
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

export const expandWord = (word: string, variables: ShellVariables): string =>
  word.replaceAll(/'([^']*)'|"((?:\\.|[^"\\])*)"|(?:\$\{[^}]*\}|[^'"])+/gs, (plain, single, double) =>
    single === undefined ? expandVariables(double ?? plain, variables).replaceAll(/\\?"/g, '') : single,
  )

interface ShellCommand {
  readonly words: readonly string[]
  /** The test that decides whether the command runs, or null if it always runs. */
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

/** Records an assignment. One that depends on a test makes the value unknown, unless it only sets a default. */
const assign = (variables: ShellVariables, name: string, value: string, condition: string | null): void => {
  const isDefault = new RegExp(`(?:-z "?|"x)\\$\\{?${name}\\b(?!.*(?:!=|\\|\\|$))`).test(condition ?? '')
  if (isDefault) variables.set(name, variables.get(name) || variables.get(ANY_VARIABLE) || value)
  else variables.set(name, condition === null || variables.get(name) === value ? value : UNKNOWN_TEXT)
}

/** Reads shell scripts command by command, tracks their variables, and collects the servers that they start. */
export class ScriptWalker {
  readonly found: StartCommand[] = []
  /** The commands in `found` that run only if a test passes. */
  readonly conditional = new Set<StartCommand>()
  /** The other programs that the command runs, without the scripts that kdr has read. */
  readonly programs: string[] = []
  /**
   * Every `key=value` that the scripts assign, print or pass on. A script may write these into the node's properties
   * file. Some values are secrets.
   */
  readonly spelled: ShellVariables = new Map()
  readonly #read: ScriptReader
  readonly #locate: ScriptLocator
  #folder: string
  #scripts = 0

  /** `locate` finds a script by its bare name. */
  constructor(read: ScriptReader, folder: string, locate: ScriptLocator = async () => null) {
    this.#locate = locate
    this.#read = read
    this.#folder = folder
  }

  /** Follows a file as the shell's `.` does, so its assignments change `variables`. */
  async source(path: string, variables: ShellVariables): Promise<void> {
    if (SKIPPED_SCRIPT_PATTERN.test(path)) return
    this.#scripts += 1
    const file = posix.resolve(this.#folder, path)
    // A text that is neither a string nor null stands for a script that kdr could not read, which may set any variable.
    const text = file.includes(UNKNOWN_TEXT) || this.#scripts > MAX_SCRIPTS ? {} : await this.#read(file)
    if (typeof text !== 'string') this.programs.push(posix.basename(file))
    if (typeof text === 'string') await this.walk(replaceSubstitutions(text, file), variables)
    else if (text !== null) for (const name of [ANY_VARIABLE, ...variables.keys()]) variables.set(name, UNKNOWN_TEXT)
  }

  /** Follows the commands of a script in order, and applies their assignments to `variables`. */
  async walk(text: string, variables: ShellVariables): Promise<void> {
    for (const { words, condition } of splitCommands(text)) {
      const rest = [...words]
      for (let match = ASSIGNMENT_PATTERN.exec(rest[0] ?? ''); match; match = ASSIGNMENT_PATTERN.exec(rest[0] ?? '')) {
        const [, name = '', value = ''] = match
        assign(variables, name, expandWord(value, variables), condition)
        this.spelled.set(name, variables.get(name) ?? UNKNOWN_TEXT)
        rest.shift()
      }
      const expanded = rest.map((word) => expandWord(word, variables))
      for (const line of expanded.flatMap((word) => word.split(/\n|\\n/))) {
        const [, key, value = ''] = /^([\w.]+)=(\S*)$/.exec(line) ?? []
        if (key !== undefined) assign(this.spelled, key, value.replaceAll(/%[sd]/g, UNKNOWN_TEXT), condition)
      }
      const before = this.found.length
      await this.run(expanded, variables)
      // A start after any other condition than `&&` is conditional. One after `&&` happens unless something has failed.
      if (condition?.endsWith('&&') === false) for (const each of this.found.slice(before)) this.conditional.add(each)
    }
  }

  /**
   * Follows one command, given as its words. It enters a sourced file, the text of `sh -c`, or another script. If the
   * command starts a server, it goes into `found`; any other program goes into `programs`.
   */
  async run(quoted: readonly string[], variables: ShellVariables): Promise<void> {
    const [name = '', argument = ''] = quoted
    if (name === '.' || name === 'source') return this.source(argument, variables)
    if (name === 'cd') this.#folder = posix.resolve(this.#folder, argument)
    if (/^(?:echo|printf|logger|test|\[+|p?grep|pkill|chmod|chown|ls)$/.test(name)) return
    const inline = quoted.findIndex((word) => /^-[leux]*c[eux]*$/.test(word))
    if (inline > 0 && quoted.slice(0, inline).some((word) => SHELL_PATTERN.test(posix.basename(word))))
      return this.walk(quoted.slice(inline + 1).join(' '), variables)
    const words = quoted.flatMap((word) => word.split(/\s+/)).filter((word) => word !== '')
    const command = parseStartCommand(words, this.#folder, variables)
    if (command !== null) return void this.found.push(command)
    const isPrefix = (word: string) => PREFIX_PATTERN.test(posix.basename(word))
    const at = words.findIndex((word) => /^\.{0,2}\//.test(word) && !isPrefix(word))
    const hasPath = at === 0 || (at > 0 && isPrefix(name))
    const start = hasPath ? at : words.findIndex((word) => !isPrefix(word) && !/^-|=/.test(word))
    const [program, ...args] = start < 0 ? [] : words.slice(start)
    if (program === undefined) return
    const script = hasPath ? program : await this.#locate(program)
    if (script === null) return void this.programs.push(posix.basename(program))
    if (script.endsWith('zkServer.sh')) return
    const positional = [1, 2, 3].map((place): [string, string] => [String(place), args[place - 1] ?? ''])
    await this.source(script, new Map([...variables, ...positional, ['@', args.join(' ')]]))
  }
}

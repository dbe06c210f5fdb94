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

/**
 * Reads a script or an environment file. Returns null if there is no such text file, and `unreadable` if kdr may not
 * read it.
 */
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
  for (const [index, word] of words.entries()) {
    const [program] = PROGRAM_PATTERNS.find(([, pattern]) => pattern.test(posix.basename(word))) ?? []
    if (program === undefined) continue
    // Apache's native image runs `kafka.Kafka setup`, then `kafka.Kafka start --config FILE`.
    const verb = program === 'kafka' ? words[index + 1] : undefined
    if (verb === 'setup') return null
    const args = words.slice(index + (verb === 'start' ? 2 : 1))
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

/**
 * Matches a comment, a word with its quotes, or the end of a command: an operator such as `;` or `&&`, or a newline.
 */
export const TOKEN_PATTERN = /#.*|(?:"(?:\\.|[^"\\])*"|'[^']*'|\$\{[^}]*\}|\\.|[^\s"';&|<>])+|[;&|]+|\n/g
export const ASSIGNMENT_PATTERN = /^([A-Za-z_]\w*)=(.*)$/s
/**
 * Matches the words that may come before a command or an assignment, such as `then`, `export` or the label `start)`.
 */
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
  // One pass replaces only the innermost substitutions, so nested ones need further passes.
  return replaced === text ? text : replaceSubstitutions(replaced, script)
}

/**
 * Replaces `$NAME`, `${NAME}` and `${NAME:-fallback}`. Any other form, such as `${NAME%.sh}`, becomes `UNKNOWN_TEXT`.
 */
const expandVariables = (text: string, variables: ShellVariables): string =>
  text.replaceAll(
    /\$(?:([A-Za-z_]\w*|[\d@*])|\{(\w+|[@*])(?::?[-=]([^}]*)|([^}]*))\})/g,
    (_, bare, name, fallback, otherForm) => {
      const value = variables.get(bare ?? name) ?? variables.get(ANY_VARIABLE)
      if (otherForm) return UNKNOWN_TEXT
      // An unset variable is unknown, not empty, because systemd and the login set more variables than kdr sees.
      return fallback === undefined ? (value ?? UNKNOWN_TEXT) : value || expandVariables(fallback, variables)
    },
  )

/** Removes the quotes of a word, and expands its variables except in single quotes. */
export const expandWord = (word: string, variables: ShellVariables): string =>
  word.replaceAll(/'([^']*)'|"((?:\\.|[^"\\])*)"|(?:\$\{[^}]*\}|[^'"])+/gs, (plain, single, double) =>
    single === undefined ? expandVariables(double ?? plain, variables).replaceAll(/\\?"/g, '') : single,
  )

interface ShellCommand {
  readonly words: readonly string[]
  /** The test that decides whether the command runs, or null if it always runs. */
  readonly condition: string | null
}

/**
 * Splits a script into its commands, without comments and leading keywords. The condition of a command is the command
 * before it with `&&` or `||`, or else the innermost `if`, `else` or `case` around it.
 */
const splitCommands = (text: string): readonly ShellCommand[] => {
  const commands: ShellCommand[] = []
  const openBlocks: string[] = []
  let [words, chainCondition]: [string[], string | null] = [[], null]

  for (const token of `${text.replaceAll(/\\\r?\n/g, ' ')}\n`.match(TOKEN_PATTERN) ?? []) {
    if (!/^[;&|\n]/.test(token)) {
      if (!token.startsWith('#')) words.push(token)
      continue
    }

    const [line, first = ''] = [words.join(' '), words.find((word) => !['then', 'else', 'do'].includes(word))]
    if (first === 'if' || first === 'case') openBlocks.push(line)
    else if (first === 'fi' || first === 'esac') openBlocks.pop()
    else if (words[0] === 'else' || words[0] === 'elif') openBlocks.splice(-1, 1, 'else')

    const commandIndex = words.findIndex((word) => !KEYWORD_PATTERN.test(word))
    if (commandIndex >= 0)
      commands.push({ words: words.slice(commandIndex), condition: chainCondition ?? openBlocks.at(-1) ?? null })
    chainCondition = token === '&&' || token === '||' ? `${line} ${token}` : null
    words = []
  }
  return commands
}

/**
 * Records an assignment. One that depends on a test makes the value unknown. The exception is an assignment that only
 * sets a default, as in `[ -z "$NAME" ] && NAME=value`.
 */
const assign = (variables: ShellVariables, name: string, value: string, condition: string | null): void => {
  const isDefault = new RegExp(`(?:-z "?|"x)\\$\\{?${name}\\b(?!.*(?:!=|\\|\\|$))`).test(condition ?? '')
  if (isDefault) variables.set(name, variables.get(name) || variables.get(ANY_VARIABLE) || value)
  else variables.set(name, condition === null || variables.get(name) === value ? value : UNKNOWN_TEXT)
}

/**
 * Reads shell scripts command by command, tracks their variables, and collects the servers that they start. It
 * evaluates no test, and so follows every branch.
 *
 * Three methods call each other: `source` follows a file, `walk` the text of a script, and `run` one command.
 */
export class ScriptWalker {
  /** The commands that start a server. */
  readonly found: StartCommand[] = []
  /** The commands in `found` that run only if a test passes. */
  readonly conditional = new Set<StartCommand>()
  /** The other programs that the command runs, without the scripts that kdr has read. */
  readonly programs: string[] = []
  /**
   * Every `key=value` that the scripts spell out, in an assignment or an argument such as `echo log.dirs=/data`. A
   * script may write these into the node's properties file, so they hint at settings that kdr cannot read elsewhere.
   * Some values are secrets.
   */
  readonly spelled: ShellVariables = new Map()
  readonly #read: ScriptReader
  readonly #locate: ScriptLocator
  /** The working directory, which `cd` changes. */
  #folder: string
  /** How many scripts have been sourced, for `MAX_SCRIPTS`. */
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
    // kdr does not read a script with an unknown path, or one beyond the limit. `{}` marks such a script as unreadable,
    // like the reader's `{ unreadable: true }`.
    const text = file.includes(UNKNOWN_TEXT) || this.#scripts > MAX_SCRIPTS ? {} : await this.#read(file)

    // A file that kdr cannot follow counts as a program. If it is an unreadable script, it may also have set any
    // variable.
    if (typeof text !== 'string') this.programs.push(posix.basename(file))
    if (typeof text === 'string') await this.walk(replaceSubstitutions(text, file), variables)
    else if (text !== null) for (const name of [ANY_VARIABLE, ...variables.keys()]) variables.set(name, UNKNOWN_TEXT)
  }

  /** Follows the commands of a script in order, and applies their assignments to `variables`. */
  async walk(text: string, variables: ShellVariables): Promise<void> {
    for (const { words, condition } of splitCommands(text)) {
      // A command may begin with assignments, or consist of nothing else.
      const rest = [...words]
      for (let match = ASSIGNMENT_PATTERN.exec(rest[0] ?? ''); match; match = ASSIGNMENT_PATTERN.exec(rest[0] ?? '')) {
        const [, name = '', value = ''] = match
        assign(variables, name, expandWord(value, variables), condition)
        this.spelled.set(name, variables.get(name) ?? UNKNOWN_TEXT)
        rest.shift()
      }

      // Collect the `key=value` lines in the arguments. A placeholder of printf, such as `%s`, is unknown.
      const expanded = rest.map((word) => expandWord(word, variables))
      for (const line of expanded.flatMap((word) => word.split(/\n|\\n/))) {
        const [, key, value = ''] = /^([\w.]+)=(\S*)$/.exec(line) ?? []
        if (key !== undefined) assign(this.spelled, key, value.replaceAll(/%[sd]/g, UNKNOWN_TEXT), condition)
      }

      const foundBefore = this.found.length
      await this.run(expanded, variables)
      // A start is conditional inside `if` or `case`, or after `||`. After `&&` it counts as certain, because the
      // command before it normally succeeds.
      if (condition?.endsWith('&&') === false)
        for (const each of this.found.slice(foundBefore)) this.conditional.add(each)
    }
  }

  /**
   * Follows one command, given as its expanded words. It enters a sourced file, the text of `sh -c`, or another script.
   * If the command starts a server, it goes into `found`; any other program goes into `programs`.
   */
  async run(argv: readonly string[], variables: ShellVariables): Promise<void> {
    const [name = '', argument = ''] = argv
    if (name === '.' || name === 'source') return this.source(argument, variables)
    if (name === 'cd') this.#folder = posix.resolve(this.#folder, argument)
    // These commands start nothing, even if an argument names a server, as in `pgrep kafka.Kafka`.
    if (/^(?:echo|printf|logger|test|\[+|p?grep|pkill|chmod|chown|ls)$/.test(name)) return

    // In `sh -c TEXT` or `bash -ec TEXT`, the text is a script.
    const optionCIndex = argv.findIndex((word) => /^-[leux]*c[eux]*$/.test(word))
    if (optionCIndex > 0 && argv.slice(0, optionCIndex).some((word) => SHELL_PATTERN.test(posix.basename(word))))
      return this.walk(argv.slice(optionCIndex + 1).join(' '), variables)

    // The words are split again, because a variable such as `$@` may have expanded to several.
    const words = argv.flatMap((word) => word.split(/\s+/)).filter((word) => word !== '')
    const command = parseStartCommand(words, this.#folder, variables)
    if (command !== null) return void this.found.push(command)

    // The command starts no server itself. Find its program behind prefixes such as `exec` or `sudo -u kafka`: the
    // first path, or else the first word that is no prefix, option or assignment.
    const isPrefix = (word: string) => PREFIX_PATTERN.test(posix.basename(word))
    const pathIndex = words.findIndex((word) => /^\.{0,2}\//.test(word) && !isPrefix(word))
    const isCalledByPath = pathIndex === 0 || (pathIndex > 0 && isPrefix(name))
    const programIndex = isCalledByPath ? pathIndex : words.findIndex((word) => !isPrefix(word) && !/^-|=/.test(word))
    const [program, ...args] = programIndex < 0 ? [] : words.slice(programIndex)
    if (program === undefined) return

    const script = isCalledByPath ? program : await this.#locate(program)
    if (script === null) return void this.programs.push(posix.basename(program))
    // `parseStartCommand` has found that this call, such as `zkServer.sh status`, starts nothing. Inside the script,
    // the walker would follow the `start` branch anyway.
    if (script.endsWith('zkServer.sh')) return

    // The script gets a copy of the variables, because it runs in a shell of its own.
    const positional = [1, 2, 3].map((place): [string, string] => [String(place), args[place - 1] ?? ''])
    await this.source(script, new Map([...variables, ...positional, ['@', args.join(' ')]]))
  }
}

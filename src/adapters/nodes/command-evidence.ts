// Finds out from a container's command which server it starts, and with which settings. This is one of the kinds of
// evidence from which identify.ts decides whether a container is a node of the cluster.
import { posix } from 'node:path'
import { compact } from '../../collections.ts'
import type { NodeEnvironment } from './environment.ts'
import type { NodeEvidence, ProcessEvidence, SettingsEvidence } from './identify.ts'
import { parseOverrides, parseSettingsFile, pickNodeSettings } from './properties.ts'
import { parseStartCommand, ScriptWalker, type StartCommand, UNKNOWN_TEXT } from './start-command.ts'

export interface ContainerFile {
  readonly text: string
  /** True if the file is unchanged from the image. An entry script may still rewrite it before the server reads it. */
  readonly isStock: boolean
}

/** Reads a text file of a container. Returns null if there is no such file, or kdr cannot read it. */
export type ContainerFileReader = (path: string) => Promise<ContainerFile | null>

export interface ContainerCommand {
  readonly entrypoint: readonly string[]
  readonly command: readonly string[]
  readonly variables: NodeEnvironment
  /** The working directory, or `UNKNOWN_TEXT` if only the image defines it. */
  readonly folder: string
}

export interface CommandEvidence extends Pick<NodeEvidence, 'process' | 'script'> {
  /** True if the command runs only tools, such as kafka-topics or sleep. */
  readonly isTool: boolean
}

/** Returns the Kafka server among `all`, or else the ZooKeeper server. One container may run both. */
const pickServer = <T extends Pick<StartCommand, 'program'>>(all: readonly T[]): T | null =>
  all.find(({ program }) => program === 'kafka') ?? all.find(({ program }) => program === 'zookeeper') ?? null

/**
 * Returns the start command of the Kafka or ZooKeeper server among these processes, or null. Only Java and Kafka's
 * native binary count, because a shell or grep may have the server's name as an argument.
 */
export const findServerProcess = (
  processes: readonly { readonly args: readonly string[]; readonly folder: string }[],
) =>
  pickServer(
    processes
      .filter(({ args }) =>
        args.slice(0, 2).some((word, at) => /(?:^|\/)java$/.test(word) || (at === 0 && word.endsWith('kafka.Kafka'))),
      )
      .flatMap(({ args, folder }) => compact([parseStartCommand(args, folder)]).map((each) => ({ ...each, folder }))),
  )

/**
 * Reads a server's settings from its file and its `--override` arguments. `subject` says for messages where the command
 * comes from, such as `its process`.
 */
export const readServerSettings = async (
  { program, files, args, folder }: StartCommand & { readonly folder: string },
  read: ContainerFileReader,
  subject: string,
): Promise<ProcessEvidence> => {
  const overrides = parseOverrides(args)
  const server = program === 'zookeeper' ? program : 'kafka'
  // An argument that kdr could not work out may override any setting.
  const isComplete = !args.some((word) => word.startsWith(UNKNOWN_TEXT))

  for (const path of files) {
    const fileSettings = parseSettingsFile((await read(path))?.text ?? '')
    // A missing or empty file is skipped. But a server may get an empty file on purpose, with all its settings in
    // `--override`.
    if (fileSettings.size === 0 && (overrides.length === 0 || (path !== '/dev/null' && (await read(path)) === null)))
      continue
    const by = `${subject} (${path}${overrides.length > 0 ? ', --override' : ''})`
    return { program: server, settings: pickNodeSettings([...fileSettings, ...overrides], folder), isComplete, by }
  }
  return { program: server, settings: pickNodeSettings(overrides, folder), isComplete: false, by: subject }
}

/** Matches the names of programs that never start a server. */
const TOOL_PATTERN = new RegExp(
  [
    '^kafka-(?:topics|configs|acls|storage|console-|consumer-|producer-|verifiable-|dump-log|broker-api|metadata-|mirror-)',
    '^(?:zookeeper-shell|zkCli)',
    '^(?:kcat|kafkacat|sleep|tail|cat|true|du|tar|rsync)$',
  ].join('|'),
)
/** Matches the names of programs that may start a server, and a name that kdr could not work out. */
const STARTER_PATTERN = new RegExp(`run|start|entry|launch|serve|supervis|init|java|^kafka$|\\.sh$|${UNKNOWN_TEXT}`)

const mayStartServer = (program: string): boolean => STARTER_PATTERN.test(program) && !TOOL_PATTERN.test(program)

/**
 * Returns whether a command runs only tools. Its last program must be a tool, because a script may use tools to prepare
 * and then start a server that kdr does not know.
 */
const runsOnlyTools = ({ found, programs }: ScriptWalker): boolean =>
  found.length === 0 &&
  !programs.some(mayStartServer) &&
  TOOL_PATTERN.test(programs.findLast((each) => !/^(?:done|fi|esac|exit|wait|\}|\d)$/.test(each)) ?? '')

/** Follows `words` through the container's scripts, and returns the walker with its results. */
const walkCommand = async (
  words: readonly string[],
  { variables, folder }: ContainerCommand,
  read: ContainerFileReader,
) => {
  // Finds a script by its name, in PATH or the working directory.
  const locate = async (name: string): Promise<string | null> => {
    if (!mayStartServer(name) || name === 'java') return null
    const folders = name.includes('/') ? [] : (variables.get('PATH') ?? '/usr/local/bin:/usr/bin').split(':')
    const paths = [...folders, folder].map((each) => posix.resolve('/', each, name))
    const files = await Promise.all(paths.map(read))
    return paths.find((_, at) => files[at] !== null) ?? null
  }
  const walker = new ScriptWalker(async (path) => (await read(path))?.text ?? null, posix.resolve('/', folder), locate)
  await walker.run(words, new Map(variables))
  return walker
}

/**
 * Returns whether these settings belong to a server. zookeeper.connect and listeners prove nothing, because clients
 * have them too.
 */
const isServerSettings = (settings: NodeEnvironment): boolean =>
  [
    'KAFKA_PROCESS_ROLES',
    'KAFKA_LOG_DIRS',
    'KAFKA_BROKER_ID',
    'KAFKA_NODE_ID',
    'KAFKA_ADVERTISED_LISTENERS',
    'ZOOKEEPER_CLIENT_PORT',
  ].some((name) => settings.has(name))

/**
 * Follows a container's command through the scripts that `read` can read, and returns what it starts.
 *
 * A stock settings file, which is one that is unchanged from the image, is normally ignored, because the entry script
 * may rewrite it. It counts only if the command certainly starts that one server, and `trustsStock` says that the entry
 * script has already run.
 */
export const readCommandEvidence = async (
  container: ContainerCommand,
  read: ContainerFileReader,
  trustsStock = false,
): Promise<CommandEvidence> => {
  const { entrypoint, command, folder } = container
  const withEntrypoint = await walkCommand([...entrypoint, ...command], container, read)
  // An image's entry point normally runs the command that it is given, so that command is followed by itself too.
  const isWrapped = entrypoint.length === 1 && /^[^-]/.test(command[0] ?? '')
  const commandOnly = isWrapped ? await walkCommand(command, container, read) : withEntrypoint
  const { found, conditional } = commandOnly.found.length > 0 ? commandOnly : withEntrypoint
  if (runsOnlyTools(commandOnly)) return { isTool: true }

  const starts = found
    .filter(({ program }) => program !== 'service')
    .map(async (start) => {
      const isCertain = found.length === 1 && !conditional.has(start)
      const readTrusted: ContainerFileReader = async (path) => {
        const file = await read(path)
        return file?.isStock && !(isCertain && trustsStock) ? null : file
      }
      const server = await readServerSettings({ ...start, folder }, readTrusted, 'its command')
      return isCertain || server.isComplete ? server : null
    })

  const servers = compact(await Promise.all(starts))
  const server = pickServer(servers)
  // If the scripts may start the same program with different settings files, kdr cannot tell which file applies.
  const isAmbiguous = servers.some(({ program, by }) => program === server?.program && by !== server.by)
  // `spelled` has every `key=value` in the scripts, which they may write into a settings file.
  const settings = pickNodeSettings([...withEntrypoint.spelled, ...commandOnly.spelled], folder)

  return {
    isTool: false,
    process: isAmbiguous ? null : server,
    script: isServerSettings(settings) ? { settings, by: 'its entry script' } : null,
  }
}

/**
 * Returns the settings of a server from a file that is mounted at one of these paths, or lies in a mounted
 * configuration folder. Returns null unless there is exactly one such file.
 */
export const findMountedSettings = async (
  mounts: readonly string[],
  read: ContainerFileReader,
): Promise<SettingsEvidence | null> => {
  const paths = mounts.flatMap((path) => {
    if (/\.(?:properties|cfg)$/.test(path)) return path
    return /conf/.test(path) ? [`${path}/server.properties`, `${path}/zoo.cfg`] : []
  })
  const files = paths.map(async (path) => ({
    settings: pickNodeSettings(parseSettingsFile((await read(path))?.text ?? '')),
    by: `the mounted ${path}`,
  }))
  const [only = null, ...others] = (await Promise.all(files)).filter(({ settings }) => isServerSettings(settings))
  return others.length === 0 ? only : null
}

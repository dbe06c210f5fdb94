// Kafka's command-line tools, with the arguments that every platform needs to show and run them.
import { shellQuote } from './escaping.ts'

/** What a tool reads from /dev/stdin: lines as they are, anything else as JSON. */
export type KafkaToolInput = readonly string[] | { readonly version: 1; readonly [more: string]: unknown }

const isLineInput = (input: KafkaToolInput): input is readonly string[] => Array.isArray(input)

export const formatToolInput = (input: KafkaToolInput): string =>
  isLineInput(input) ? input.join('\n') : JSON.stringify(input)

/** The command that prints the input. */
export const buildPrintCommand = (input: KafkaToolInput): string =>
  isLineInput(input) ? `printf '%s\\n' ${input.map(shellQuote).join(' ')}` : `echo ${shellQuote(JSON.stringify(input))}`

/** The command, which reads this input if there is any. */
export const pipeToolInput = (command: string, input: KafkaToolInput | undefined): string =>
  input === undefined ? command : `${buildPrintCommand(input)} | ${command}`

/** Returns the tool and the arguments that reset a group. A topic may name partitions, as in `orders:0,2`. */
export const buildGroupResetCall = (
  { group, isStreams }: { readonly group: string; readonly isStreams?: true | undefined },
  topics: readonly string[],
  ...to: readonly string[]
) => {
  const [tool, flag] = isStreams ? ['kafka-streams-groups', '--input-topic'] : ['kafka-consumer-groups', '--topic']
  return [
    tool,
    ['--reset-offsets', '--group', group, ...topics.flatMap((topic) => [flag, topic]), ...to, '--execute'],
  ] as const
}

/** The options that give a tool the address of the cluster. kdr adds one if a tool needs it and has none. */
const BOOTSTRAP_FLAGS = ['--bootstrap-server', '--bootstrap-controller']
const BOOTSTRAP_TOOLS = [
  'kafka-topics',
  'kafka-leader-election',
  'kafka-reassign-partitions',
  'kafka-transactions',
  'kafka-get-offsets',
  'kafka-metadata-quorum',
  'kafka-configs',
  'kafka-features',
  'kafka-log-dirs',
  'kafka-acls',
  'kafka-delete-records',
  'kafka-consumer-groups',
  'kafka-streams-groups',
  'kafka-broker-api-versions',
  'kafka-console-producer',
  'kafka-console-consumer',
]
/** This tool takes the brokers' address as a setting of its producer, after `--producer-props`. */
const PERF_TEST_TOOL = 'kafka-producer-perf-test'

/**
 * Escapes the name after `--topic` where the tool reads it as a regular expression. Otherwise the deletion of
 * `orders.v1` would also delete `orders-v1`. The dot is the only special character that a topic's name can have.
 */
export const escapeTopicPatterns = (tool: string, args: readonly string[]): readonly string[] =>
  tool === 'kafka-get-offsets' || (tool === 'kafka-topics' && !args.includes('--create'))
    ? args.map((arg, at) => (args[at - 1] === '--topic' ? arg.replaceAll('.', '\\.') : arg))
    : args

/** kafka-consumer-groups does not show groups of the streams protocol. Older versions lack the tool that does. */
export const listGroupTools = (hasStreamsGroups: boolean): readonly string[] =>
  hasStreamsGroups ? ['kafka-consumer-groups', 'kafka-streams-groups'] : ['kafka-consumer-groups']

/** apache/kafka-native has no tools. Returns the image of the same version that has them, or null for other images. */
export const findToolImage = (image: string): string | null => {
  const [, repository, tag = ''] = /^((?:.*\/)?apache\/kafka)-native(:[^@]+)?(?:@.*)?$/.exec(image) ?? []
  return repository === undefined ? null : `${repository}${tag}`
}

/** Escapes a tool's topic, and adds the brokers' address if it needs one. The tool must be able to reach `brokers`. */
export const completeToolArgs = (tool: string, given: readonly string[], brokers: string): readonly string[] => {
  const args = escapeTopicPatterns(tool, given)
  if (tool === PERF_TEST_TOOL) return [...args, `bootstrap.servers=${brokers}`]
  return !BOOTSTRAP_TOOLS.includes(tool) || args.some((arg) => BOOTSTRAP_FLAGS.includes(arg.split('=', 1)[0] ?? ''))
    ? args
    : ['--bootstrap-server', brokers, ...args]
}

/** The option for the login file, for tools that do not call it `--command-config`. */
const LOGIN_OPTION_BY_TOOL: Readonly<Record<string, string>> = {
  'kafka-leader-election': '--admin.config',
  'kafka-console-producer': '--producer.config',
  'kafka-console-consumer': '--consumer.config',
  [PERF_TEST_TOOL]: '--producer.config',
}

/** These tools read ZooKeeper or disks, not brokers. */
const TOOLS_WITHOUT_BROKER = ['zookeeper-shell', 'kafka-storage', 'kafka-dump-log', 'kafka-metadata-shell']

/**
 * Returns the option with which a tool takes a login file, or null if the tool needs none or already has one. Put the
 * option first, because kafka-metadata-quorum and kafka-transactions refuse it after their subcommands.
 */
export const findLoginOption = (tool: string, args: readonly string[]): string | null => {
  const option = LOGIN_OPTION_BY_TOOL[tool] ?? '--command-config'
  return TOOLS_WITHOUT_BROKER.includes(tool) || args.includes(option) ? null : option
}

/**
 * Removes variables that a tool in a broker's container must not inherit: the JMX port is in use, the agents belong to
 * the broker, and a second heap of the same size would exceed the memory limit (Yolean/kubernetes-kafka#144).
 */
export const KAFKA_TOOL_ENV_PREFIX = [
  'env',
  '-u',
  'JMX_PORT',
  '-u',
  'KAFKA_JMX_OPTS',
  '-u',
  'KAFKA_OPTS',
  'KAFKA_HEAP_OPTS=-Xmx256M',
] as const

/** Returns the kafka-configs command that changes these settings. A value of null removes the setting. */
export const formatAlterConfigCommand = (
  commands: { kafka(tool: string, args: readonly string[]): string },
  { type, name }: { readonly type: 'broker' | 'topic' | 'user' | 'group' | 'client-metrics'; readonly name: string },
  changes: Readonly<Record<string, string | null>>,
): string => {
  const set = Object.entries(changes).flatMap(([key, value]) =>
    // kafka-configs separates settings by commas, so a value with a comma goes into brackets.
    value === null ? [] : [`${key}=${value.includes(',') ? `[${value}]` : value}`],
  )
  const unset = Object.entries(changes).flatMap(([key, value]) => (value === null ? [key] : []))
  const changeArgs = [
    ...(set.length > 0 ? ['--add-config', set.join(',')] : []),
    ...(unset.length > 0 ? ['--delete-config', unset.join(',')] : []),
  ]
  return commands.kafka('kafka-configs', [
    '--alter',
    '--entity-type',
    type.endsWith('s') ? type : `${type}s`,
    ...(name === '' ? ['--entity-default'] : ['--entity-name', name]),
    ...changeArgs,
  ])
}

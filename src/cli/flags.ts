// Defines how a command declares its flags, and derives the types of its options from them. This file also has the
// flags and value parsers that several commands share. `kdr --help` loads it, so it must import no large module.

import { InvalidArgumentError } from 'commander'
import { EFFECTS } from '../engine/task.ts'
import { advise, kdr, type Message } from '../model/advice.ts'
import type { BrokerReference } from '../model/broker-reference.ts'
import { OWN_STEP_ANSWERS, type OwnStepAnswer } from '../model/own-steps.ts'
import { hours, parseDuration, seconds } from '../units.ts'
import type { OutputFormat } from './terminal.ts'
import { parseTimeFlag } from './typed-times.ts'

export interface Flag {
  readonly help: string
  /** Parses the value, or throws `InvalidArgumentError`. `before` is the previous result for a repeated flag. */
  parse?(value: string, before: unknown): unknown
  readonly choices?: readonly string[]
  readonly default?: string
  /** The name of an option that cannot be used with this one. */
  readonly conflicts?: string
  readonly hidden?: boolean
  /** The heading under which the help lists this flag. */
  readonly group?: string
}

/** The flags of a command, keyed by their syntax, in the order of the help. A plain string is the flag's help text. */
export type FlagTable = Readonly<Record<string, string | Flag>>

type CamelCase<Words> = Words extends `${infer First}-${infer Rest}`
  ? `${First}${Capitalize<CamelCase<Rest> & string>}`
  : Words
type FirstWord<Text> = Text extends `${infer Word} ${string}` ? Word : Text
type WithoutNo<Name> = Name extends `no-${infer Rest}` ? Rest : Name
/** Commander's name for an option: `dryRun` for `-n, --dry-run`, `schemas` for `--no-schemas`. */
type OptionName<Syntax> = Syntax extends `${string}--${infer Long}`
  ? CamelCase<WithoutNo<FirstWord<Long>>> & string
  : never

type ChoiceOf<Entry> = Entry extends { readonly choices: readonly (infer Choice)[] } ? Choice : string
type ValueOf<Entry> = Entry extends { parse(value: string, before: never): infer Parsed } ? Parsed : ChoiceOf<Entry>
/** The value of a flag whose argument is optional, such as `--watch [seconds]`, is true if the argument is left out. */
type OptionalValue<Syntax, Entry> = Syntax extends `${string}]` ? ValueOf<Entry> | true : boolean
type OptionValue<Syntax, Entry> = Syntax extends `${string}>` ? ValueOf<Entry> : OptionalValue<Syntax, Entry>

type WithDefault<Flags> = {
  [Syntax in keyof Flags]: Flags[Syntax] extends { readonly default: string } ? Syntax : never
}[keyof Flags]
type AllOptions<Flags> = { readonly [Syntax in keyof Flags as OptionName<Syntax>]: OptionValue<Syntax, Flags[Syntax]> }

/** The options object that commander builds from these flags. An option is optional unless its flag has a default. */
export type OptionsOf<Flags> = Partial<AllOptions<Flags>> & AllOptions<Pick<Flags, WithDefault<Flags>>>

/** Returns the flag of an option: `--dry-run` for `dryRun`. */
export const toFlagName = (name: string): string =>
  `--${name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`

export const STREAMING_FORMATS: readonly OutputFormat[] = ['text', 'json', 'ndjson']

/** Parses a flag that may be repeated, by collecting its values in a list. */
export const collectRepeated = (value: string, before: readonly string[] | undefined): readonly string[] => [
  ...(before ?? []),
  value,
]

/** Parses `--step ID=ANSWER`. The id may begin with `own:`, as it does in the journal. */
const parseStepFlag = (
  value: string,
  before: readonly (readonly [string, OwnStepAnswer])[] = [],
): readonly (readonly [string, OwnStepAnswer])[] => {
  const [, id, word] = /^(?:own:)?(.+)=(\w+)$/.exec(value) ?? []
  const answer = OWN_STEP_ANSWERS.find((each) => each === word)
  if (id === undefined || answer === undefined) throw new InvalidArgumentError('Write ID=done, ID=retry or ID=skip.')
  return [...before, [id, answer]]
}

/** Returns a parser for a list with commas, of which every word must be among `known`. */
export const createListParser =
  <Word extends string>(known: readonly Word[], explain: (invalid: string) => string) =>
  (value: string, before: readonly Word[] = []): readonly Word[] => {
    const words = value.split(',').filter((word) => word !== '')
    const invalid = words.find((word) => !known.includes(word as Word))
    if (invalid !== undefined) throw new InvalidArgumentError(explain(invalid))
    return [...before, ...(words as Word[])]
  }

export const createIntegerParser =
  (min: number, max: number, complaint = `Write a whole number from ${min} to ${max}.`) =>
  (value: string): number => {
    const count = Number(value)
    if (!/^\d+$/.test(value) || count < min || count > max) throw new InvalidArgumentError(complaint)
    return count
  }

const parseBrokerId = createIntegerParser(0, 2_147_483_647, 'That number is too large for a broker id.')

/** Parses a broker's id or a node's name, as `2`, `kafka-2` or `host/unit`. Returns null for any other text. */
export const parseNodeReference = (value: string): BrokerReference | null => {
  if (/^\d+$/.test(value)) return parseBrokerId(value)
  return /^[\w.[][\w.@:/[\]-]*$/.test(value) ? value : null
}

export const parseBrokerFlag = (value: string): BrokerReference => {
  const broker = parseNodeReference(value)
  if (broker === null) throw new InvalidArgumentError("Write one broker's id or name, as 2 or kafka-2.")
  return broker
}

/** Parses the number of seconds between two polls. */
export const parseIntervalFlag = (value: string): number => {
  const length = (parseDuration(/^[\d.]+$/.test(value) ? `${value}s` : value) ?? 0) / 1000
  if (length < 1 || length > 3600) throw new InvalidArgumentError('Write seconds, from 1 to 3600.')
  return length
}

export const parseEffectsFlag = createListParser(
  EFFECTS,
  (word) => `${word} is not an effect; the effects are ${EFFECTS.join(', ')}.`,
)

/** Returns a parser that turns a time such as `30s` or `2m` into milliseconds. `max` is in hours. */
export const createTimeoutParser =
  (max: number) =>
  (value: string): number => {
    const length = parseDuration(value) ?? 0
    if (length < seconds(1) || length > hours(max))
      throw new InvalidArgumentError(`Write a time from 1s to ${max}h with its unit, as 30s or 2m.`)
    return length
  }

export const APPROVAL_FLAGS = {
  '--non-interactive': 'never ask; do only what --allow and the flags below it grant',
  '--allow <effects>': {
    help:
      'effects allowed without a question, separated by commas (at a terminal only restart and change): ' +
      // The first three effects are harmless, and never need an approval.
      EFFECTS.slice(3).join(', '),
    parse: parseEffectsFlag,
  },
  '--confirm <cluster>': "the cluster's name; also required for stop, delete and lose-data",
  '--accept-loss <topic:partitions>': {
    help:
      'partitions that may lose records, as orders:0-2,5; or all, if the question offers it; ' +
      'also required for lose-data (repeatable)',
    parse: collectRepeated,
  },
  '--force <guard>': {
    help: 'override a guard that refused and can be forced, as min-isr (repeatable); kdr help guards explains each',
    parse: collectRepeated,
  },
  '--step <id=answer>': {
    help: 'for a step of your own: done (by hand, or seen to have worked), retry or skip (repeatable)',
    parse: parseStepFlag,
  },
  '--take-over <run>': 'take the lock from this run; only if it no longer works on the cluster',
  '--stall-timeout <time>': {
    help: 'how long to ask again if no answer comes (default: 5m)',
    parse: createTimeoutParser(24),
  },
  '--junit <file>': 'write a JUnit report with a case per step and refusal',
  '--reason <text>': 'a reason to keep in the journal',
} as const

export const UNFENCED_FLAG = {
  '--unfenced <cluster>': 'in a failover, continue although kdr can neither fence this lost primary nor hold it down',
} as const

export const DRY_RUN_FLAG = { '-n, --dry-run': 'show every step, question and refusal; change nothing' } as const

export const formatNamespaceHint = (name: string): string => `write --namespace ${name}: in kdr, -n means --dry-run`

/**
 * Returns a hint if the unexpected `argument` follows `-n`, and otherwise null. People who know kubectl type `-n
 * NAMESPACE`, but in kdr `-n` means --dry-run and takes no value.
 */
export const adviseOnNamespace = (argv: readonly string[] | undefined, argument: string): string | null =>
  argv?.some((word, at) => word === argument && argv[at - 1] === '-n') ? formatNamespaceHint(argument) : null

export const adviseOnPractice = (scenario = 'single-broker'): Message =>
  advise`to practise without a cluster, run ${kdr('drill', scenario, '--simulated', '--ask')}`

export const STORE_FLAG = {
  '--store <where>':
    'a folder, or a bucket: s3://NAME/prefix, gs://… or az://… (else backup.store of the configuration)',
} as const

export const STORE_AS_OF_FLAG = {
  '--store-as-of <time>': {
    help: 'read a bucket with versioning as it was at this time, before its backups were deleted',
    parse: parseTimeFlag,
  },
} as const

/** The flags that name a cluster without a configuration, and say how to log in to it. */
export const CLUSTER_FLAGS = {
  '--bootstrap <addresses>': 'brokers of the cluster, as kafka-1:9092,kafka-2:9092, or SSL://kafka-1:9093 for TLS',
  '--namespace <name>': 'Kubernetes namespace of the cluster',
  '--release <name>': 'Helm release, if the namespace has several clusters',
  '--context <name>': 'context of the kubeconfig (default: the current one)',
  '--project <name>': 'compose project of the cluster',
  '--kafka-user <name>': "log in with the Secret of this user, under Strimzi or Bitnami's chart",
  '--command-config <file>': "client.properties with TLS and login, as for Kafka's own tools",
} as const

export const DEPLOYMENT_FLAG = {
  '--deployment <path>': {
    help: 'compose file or manifests of a cluster whose nodes are gone (repeatable)',
    parse: collectRepeated,
  },
} as const

/** The options that src/cli/wiring reads for every command. Each is undefined if the command lacks its flag. */
export type CommonOptions = OptionsOf<
  typeof STORE_FLAG & typeof STORE_AS_OF_FLAG & typeof CLUSTER_FLAGS & typeof DEPLOYMENT_FLAG
>

export type ApprovalOptions = CommonOptions & OptionsOf<typeof APPROVAL_FLAGS & typeof UNFENCED_FLAG>

/** The parts that `kdr readiness install` can print. They are here because the summary in tree.ts lists them too. */
export const INSTALL_PARTS = ['schedule', 'alerts', 'dashboard', 'workers', 'protect', 'roles'] as const

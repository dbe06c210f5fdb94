// The flags and the help of `kdr recover`: the general help, and one for each scenario.

import { InvalidArgumentError } from 'commander'
import { SCENARIO_FLAG_ROWS, type SCENARIO_FLAGS, type ScenarioFlag } from '../../../model/scenario-flags.ts'
import { NAMED_SCENARIOS } from '../../../scenarios/index.ts'
import type { Scenario } from '../../../scenarios/shared/scenario.ts'
import { groupFlags } from '../../command-loader.ts'
import {
  APPROVAL_FLAGS,
  CLUSTER_FLAGS,
  createIntegerParser,
  DEPLOYMENT_FLAG,
  DRY_RUN_FLAG,
  type FlagTable,
  parseBrokerFlag,
  parseNodeReference,
  STORE_AS_OF_FLAG,
  STORE_FLAG,
  STREAMING_FORMATS,
} from '../../flags.ts'
import { type CommandVariant, defineCommand } from '../../invocation.ts'
import { HELP_COLUMNS } from '../../output/overview.ts'
import { wrapText } from '../../output/text.ts'
import { parseTimeFlag } from '../../typed-times.ts'
import { RESTORE_FLAGS } from '../backup/restore/flags.ts'

/** Parses `--gone`, which lists what is lost for good: broker ids, names of nodes and volumes, or data directories. */
const parseGoneFlag = (value: string): readonly (number | string)[] =>
  value.split(',').map((each) => {
    const gone = /^\/./.test(each) ? each : parseNodeReference(each)
    if (gone !== null) return gone
    throw new InvalidArgumentError(
      'Write broker ids or names, as 3,kafka-4; for complete-loss also other nodes and data directories, ' +
        'as 3,zookeeper-1,/data/kafka.',
    )
  })

/** The value of any other flag is a text. */
const PARSERS = {
  broker: parseBrokerFlag,
  gone: parseGoneFlag,
  maxStarts: createIntegerParser(1, 10_000),
  toTime: parseTimeFlag,
  deletedSince: parseTimeFlag,
}

export type ScenarioFlagTable = {
  readonly [Name in ScenarioFlag as (typeof SCENARIO_FLAGS)[Name]['flag']]: Name extends keyof typeof PARSERS
    ? { readonly help: string; readonly parse: (typeof PARSERS)[Name] }
    : { readonly help: string }
}

/** Declares the scenario flags for which `getHelp` has a text. */
const declareFlags = (getHelp: (name: ScenarioFlag) => string | undefined): FlagTable =>
  Object.fromEntries(
    SCENARIO_FLAG_ROWS.flatMap(({ name, flag }) => {
      const [help, parse] = [getHelp(name), Reflect.get(PARSERS, name)]
      return help === undefined ? [] : [[flag, { help, parse }]]
    }),
  )

/** The general help just names the scenarios that have a flag. Their own help explains it. */
const ALL_SCENARIO_FLAGS = declareFlags((name) =>
  NAMED_SCENARIOS.flatMap(({ id, flags }) => (name in flags ? [id] : [])).join(', '),
) as ScenarioFlagTable

const REBUILD_FLAGS = groupFlags('How complete-loss restores the backup:', RESTORE_FLAGS)

const SHARED_FLAGS = {
  ...DRY_RUN_FLAG,
  '--assume-failure': 'with --dry-run: show the plan as if this failure had happened',
  ...STORE_FLAG,
  ...DEPLOYMENT_FLAG,
  ...STORE_AS_OF_FLAG,
  ...groupFlags('Approvals and the journal:', APPROVAL_FLAGS),
  ...groupFlags('A cluster without a configuration:', CLUSTER_FLAGS),
}

/** Lists the flags of one scenario, with the meaning that each has there. */
const listOwnFlags = ({ flags }: Scenario): FlagTable => declareFlags((name) => flags[name])

const formatScenarioRows = (scenario: Scenario): readonly string[] => {
  const { id, aliases = [], title } = scenario
  const flags = Object.keys(listOwnFlags(scenario)).map((syntax) => syntax.replace(/ .*/, ''))
  return [
    `  ${id.padEnd(17)}${title}`,
    ...(aliases.length > 0 ? [`${' '.repeat(19)}also named ${aliases.join(' or ')}`] : []),
    ...(flags.length > 0 ? wrapText(flags.join(', '), HELP_COLUMNS, ' '.repeat(21)) : []),
  ]
}

const describeScenario = (word: string): CommandVariant | undefined => {
  const scenario = NAMED_SCENARIOS.find(({ id, aliases = [] }) => [id, ...aliases].includes(word))
  if (scenario === undefined) return undefined
  const { title, subject, usages, rebuilds } = scenario
  return {
    summary: `${title}: kdr shows the plan, asks before every change, and verifies`,
    ...(subject === 'topic' && { syntax: '[names...]', arguments: { names: 'the names of the topics' } }),
    flags: { ...listOwnFlags(scenario), ...(rebuilds && REBUILD_FLAGS), ...SHARED_FLAGS },
    moreHelp: () => `\nIts steps: kdr show ${word}`,
    examples: usages.map((usage) => `kdr recover ${word} ${usage}`),
  }
}

export const spec = defineCommand({
  arguments: {
    scenario: 'without it, kdr diagnoses and recovers until the cluster is healthy or needs a person',
    names: 'topic: the names of the topics',
  },
  flags: { ...SHARED_FLAGS, ...groupFlags('Only for these scenarios:', ALL_SCENARIO_FLAGS), ...REBUILD_FLAGS },
  flagsInHelp: ['--dry-run', '--cluster', '--namespace', '--store', '--non-interactive', '--allow'],
  moreHelp: () =>
    [
      '',
      'Scenarios and their own flags (kdr recover SCENARIO --help has all flags):',
      ...NAMED_SCENARIOS.flatMap(formatScenarioRows),
    ].join('\n'),
  examples: [
    'kdr recover',
    'kdr recover --namespace kafka --dry-run',
    'kdr recover --max-starts 5 --parallel-pods',
    'kdr recover single-broker --cluster prod --dry-run',
    'kdr recover multi-broker --cluster prod --dry-run --assume-failure',
    'kdr recover complete-loss --namespace kafka --store s3://backups/kafka',
    'kdr recover topic orders --cluster prod --to-time 2026-11-23T03:15:00Z',
  ],
  formats: STREAMING_FORMATS,
  variant: describeScenario,
})

// `kdr recover` in the command tree. The scenarios define which flags they take and what the flags mean.
import { type Command, InvalidArgumentError } from 'commander'
import { SCENARIOS_BY_RTO } from '../../../scenarios/index.ts'
import type { ScenarioFlag } from '../../../scenarios/scenario.ts'
import { addApprovalFlags, type BindAction, collectRepeated, formatExamples, parseBrokerIdFlag, parseTimeFlag, STREAMING_FORMATS } from '../../flags.ts'

/** Reads everything that kdr itself prints after `--gone`: broker ids, names of nodes and volumes, data directories. */
const parseGoneFlag = (value: string): readonly (number | string)[] =>
  value.split(',').map((each) => {
    if (/^\d+$/.test(each)) return parseBrokerIdFlag(each)
    if (/^(?:\/.+|[\w.][\w.-]*)$/.test(each)) return each
    throw new InvalidArgumentError('Write broker ids, as 3,4; for complete-loss also names of nodes and data directories, as 3,zookeeper-1,/data/kafka.')
  })

/** The syntax and the parser of each flag. */
const SCENARIO_FLAGS: Readonly<Record<ScenarioFlag, readonly [syntax: string, read?: (value: string, before: never) => unknown]>> = {
  broker: ['--broker <id>', parseBrokerIdFlag],
  gone: ['--gone <ids>', parseGoneFlag],
  schemas: ['--schemas <file>'],
  snapshot: ['--snapshot <paths>'],
  backup: ['--backup <name>'],
  toTime: ['--to-time <time>', parseTimeFlag],
  deployment: ['--deployment <path>', collectRepeated],
}

/** The meaning of the flag in each scenario that takes it. */
const formatFlagHelp = (flag: ScenarioFlag): string =>
  SCENARIOS_BY_RTO.flatMap(({ id, flags }) => (flags[flag] === undefined ? [] : [`${id}: ${flags[flag]}`])).join('. ')

const SCENARIO_ID_LIST = SCENARIOS_BY_RTO.map(({ id }) => id)
export const SCENARIO_IDS_TEXT = `${SCENARIO_ID_LIST.slice(0, -1).join(', ')} or ${SCENARIO_ID_LIST.at(-1)}`

export const defineRecover = (command: Command, plan: BindAction): void => {
  for (const [flag, [syntax, read]] of Object.entries(SCENARIO_FLAGS) as [ScenarioFlag, (typeof SCENARIO_FLAGS)[ScenarioFlag]][]) {
    if (read === undefined) command.option(syntax, formatFlagHelp(flag))
    else command.option(syntax, formatFlagHelp(flag), read as (value: string) => unknown)
  }
  addApprovalFlags(command.option('-n, --dry-run', 'show every step, question and refusal; change nothing')).addHelpText(
    'after',
    [
      '\nScenarios:',
      ...SCENARIOS_BY_RTO.map(({ id, title }) => `  ${id.padEnd(17)}${title}`),
      formatExamples(
        'kdr recover single-broker --cluster prod --dry-run',
        'kdr recover single-broker --cluster prod --broker 2',
        'kdr recover multi-broker --cluster prod',
        'kdr recover complete-loss --cluster prod --dry-run',
        'kdr recover single-broker --cluster prod --non-interactive --allow restart,change,stop --confirm prod --output ndjson',
      ),
    ].join('\n'),
  )
  plan(command, () => import('./recover.ts'), STREAMING_FORMATS)
}

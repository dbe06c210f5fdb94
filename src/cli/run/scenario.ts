// Checks the flags that only some scenarios have, and resolves the names of brokers in them.
import { pick, unique } from '../../collections.ts'
import { usageError } from '../../errors.ts'
import { type BrokerReference, resolveBrokerReference } from '../../model/broker-reference.ts'
import type { Survey } from '../../model/survey.ts'
import type { ScenarioChoices } from '../../operations/requests.ts'
import { NAMED_SCENARIOS } from '../../scenarios/index.ts'
import type { Scenario } from '../../scenarios/shared/scenario.ts'
import { RESTORE_FLAG_NAMES } from '../commands/backup/restore/flags.ts'
import { toFlagName } from '../flags.ts'

/** The choices as the operator has typed them. */
export interface TypedScenarioChoices extends Omit<ScenarioChoices, 'broker'> {
  readonly broker?: BrokerReference
}

const listScenarioFlags = ({ flags, rebuilds }: Scenario): readonly string[] => [
  ...Object.keys(flags).map(toFlagName),
  ...(rebuilds ? RESTORE_FLAG_NAMES : []),
]

/** The scenario flags that `kdr recover` takes without a scenario too. They only say how nodes start. */
const START_FLAGS = ['maxStarts', 'parallelPods', 'clusterId'] as const

/** Returns the given start flags that this scenario takes, as options and as words of a command. */
export const pickStartFlags = ({ flags }: Scenario, given: TypedScenarioChoices) => {
  const names = START_FLAGS.filter((name) => name in flags && given[name] !== undefined)
  return {
    options: pick(given, names) as Pick<ScenarioChoices, (typeof START_FLAGS)[number]>,
    words: names.flatMap((name) => [toFlagName(name), ...(given[name] === true ? [] : [`${given[name]}`])]),
  }
}

/** Throws a usage error if a flag belongs to another scenario, because it would have no effect. */
export const validateScenarioFlags = (scenario: Scenario | null, given: TypedScenarioChoices): void => {
  const { id, rebuilds } = scenario ?? {}
  const own = scenario === null ? START_FLAGS.map(toFlagName) : listScenarioFlags(scenario)
  const hint =
    scenario === null ? 'name the scenario, or leave out the flag' : `flags of ${id}: ${own.join(', ') || 'none'}`
  // Commander reports `--no-fence` as `fence: false`.
  for (const flag of Object.entries(given).map(([name, value]) => toFlagName(value === false ? `no-${name}` : name))) {
    const owners = NAMED_SCENARIOS.filter((other) => listScenarioFlags(other).includes(flag)).map((other) => other.id)
    if (owners.length > 0 && !own.includes(flag)) throw usageError(`${flag} applies to ${owners.join(', ')} only`, hint)
  }
  const path = given.gone?.find((each) => `${each}`.startsWith('/'))
  if (path !== undefined && rebuilds !== true)
    throw usageError(`--gone ${path} is not a broker`, `${id} takes the ids or names of brokers: --gone 3,kafka-4`)
}

/**
 * Replaces the names in `--broker` and `--gone` by broker ids, which runs and journals use. A rebuild keeps the names,
 * because it takes any node. The cluster is read only if there is a name.
 */
export const resolveBrokerFlags = async (
  { broker, gone }: TypedScenarioChoices,
  { rebuilds }: Scenario,
  readSurvey: () => Promise<Survey>,
): Promise<Pick<ScenarioChoices, 'broker' | 'gone'>> => {
  let survey: Promise<Survey> | undefined
  const toId = async (flag: string, given: BrokerReference): Promise<number> => {
    if (typeof given === 'number') return given
    survey ??= readSurvey()
    return resolveBrokerReference(await survey, flag, given)
  }
  return {
    ...(broker !== undefined && { broker: await toId('--broker', broker) }),
    ...(gone && { gone: rebuilds ? gone : unique(await Promise.all(gone.map((each) => toId('--gone', each)))) }),
  }
}

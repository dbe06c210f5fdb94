// Checks the flags that only some scenarios have.
import { pick } from '../../collections.ts'
import { usageError } from '../../errors.ts'
import type { ScenarioChoices } from '../../operations/requests.ts'
import { ALL_SCENARIOS } from '../../scenarios/index.ts'
import type { Scenario } from '../../scenarios/shared/scenario.ts'
import { RESTORE_FLAG_NAMES } from '../commands/backup/restore/flags.ts'
import { toFlagName } from '../flags.ts'

const listScenarioFlags = ({ flags, rebuilds }: Scenario): readonly string[] => [
  ...Object.keys(flags).map(toFlagName),
  ...(rebuilds ? RESTORE_FLAG_NAMES : []),
]

/** The scenario flags that `kdr recover` takes without a scenario too. They only say how brokers start. */
const START_FLAGS = ['maxStarts', 'parallelPods'] as const

/** Returns the given start flags that this scenario takes, as options and as words of a command. */
export const pickStartFlags = ({ flags }: Scenario, given: ScenarioChoices) => {
  const names = START_FLAGS.filter((name) => name in flags && given[name] !== undefined)
  return {
    options: pick(given, names) as { readonly maxStarts?: number; readonly parallelPods?: true },
    words: names.flatMap((name) => [toFlagName(name), ...(given[name] === true ? [] : [`${given[name]}`])]),
  }
}

/** Throws a usage error if a flag belongs to another scenario, because it would have no effect. */
export const validateScenarioFlags = (scenario: Scenario | null, given: ScenarioChoices): void => {
  const { id, rebuilds } = scenario ?? {}
  const own = scenario === null ? START_FLAGS.map(toFlagName) : listScenarioFlags(scenario)
  const hint =
    scenario === null ? 'name the scenario, or leave out the flag' : `flags of ${id}: ${own.join(', ') || 'none'}`
  // Commander reports `--no-fence` as `fence: false`.
  for (const flag of Object.entries(given).map(([name, value]) => toFlagName(value === false ? `no-${name}` : name))) {
    const owners = ALL_SCENARIOS.filter((other) => listScenarioFlags(other).includes(flag)).map((other) => other.id)
    if (owners.length > 0 && !own.includes(flag)) throw usageError(`${flag} applies to ${owners.join(', ')} only`, hint)
  }
  // Only scenarios that rebuild a cluster take names of nodes.
  const name = given.gone?.find((each) => typeof each === 'string')
  if (name !== undefined && rebuilds !== true)
    throw usageError(`--gone ${name} is not a broker id`, `${id} takes broker ids as in meta.properties: --gone 3,4`)
}

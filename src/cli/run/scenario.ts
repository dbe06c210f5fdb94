// Prepares a scenario for a run: finds it by name, and builds its options from the command line and the cluster's
// configuration.
import { omitUndefined, pick } from '../../collections.ts'
import { type ClusterSettings, DEFAULT_STABILITY_WAIT_MS } from '../../config/load.ts'
import { formatDidYouMean } from '../../config/suggest.ts'
import {
  decodeJournalValue,
  fillMissingOptions,
  findRedactedText,
  restoreRedactedOptions,
} from '../../engine/journal-values.ts'
import { usageError } from '../../errors.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../judgement/findings.ts'
import { advise, formatKdrCommand, kdr } from '../../model/advice.ts'
import { isPairRunKind } from '../../model/pair/pair.ts'
import type { World } from '../../operations/world.ts'
import { ALL_SCENARIOS } from '../../scenarios/index.ts'
import type { RecoveryOptions, Scenario } from '../../scenarios/scenario.ts'
import { RESTORE_FLAG_NAMES } from '../commands/backup/restore/flags.ts'
import { adviseOnNamespace, toFlagName } from '../flags.ts'

/**
 * Finds a scenario by its id or alias. Throws `scenario-not-found` with a suggestion if there is none. A failover or
 * failback is a command of its own, so the hint for the id `failover-planned` is `kdr failover --planned`. If the
 * operator has typed `id`, pass the command line as `argv` for a better hint.
 */
export const resolveScenario = (id: string | undefined, argv?: readonly string[]): Scenario => {
  const ids = ALL_SCENARIOS.map((scenario) => scenario.id)
  const scenario = ALL_SCENARIOS.find((each) => id !== undefined && [each.id, ...(each.aliases ?? [])].includes(id))
  if (scenario !== undefined) return scenario
  throw usageError(
    `there is no scenario ${id ?? ''}${formatDidYouMean(id ?? '', ids)}`,
    isPairRunKind(id)
      ? formatKdrCommand(id.replace('-', ' --').split(' '))
      : (adviseOnNamespace(argv, id ?? '') ?? `scenarios: ${ids.join(', ')}`),
    'scenario-not-found',
  )
}

/**
 * The scenario flags that are plain values. Flags that name files are not here, because `kdr recover` reads those
 * itself.
 */
export interface ScenarioFlagValues {
  readonly broker?: number
  readonly ifNeeded?: boolean
  readonly ifStalled?: boolean
  readonly maxStarts?: number
  readonly parallelPods?: boolean
  readonly gone?: readonly (number | string)[]
}

const listScenarioFlags = ({ flags, rebuilds }: Scenario): readonly string[] => [
  ...Object.keys(flags).map(toFlagName),
  ...(rebuilds ? RESTORE_FLAG_NAMES : []),
]

/** The scenario flags that `kdr recover` takes without a scenario too. They only say how brokers start. */
const START_FLAGS = ['maxStarts', 'parallelPods'] as const

/** Returns the given start flags that this scenario takes, as options and as words of a command. */
export const pickStartFlags = ({ flags }: Scenario, given: ScenarioFlagValues) => {
  const names = START_FLAGS.filter((name) => name in flags && given[name] !== undefined)
  return {
    options: pick(given, names) as { readonly maxStarts?: number; readonly parallelPods?: true },
    words: names.flatMap((name) => [toFlagName(name), ...(given[name] === true ? [] : [`${given[name]}`])]),
  }
}

/** Throws a usage error if a flag belongs to another scenario, because it would have no effect. */
export const validateScenarioFlags = (scenario: Scenario | null, given: ScenarioFlagValues): void => {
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

/** Builds the options of a scenario's run. `settings` is null if there is no cluster, as in `kdr show --offline`. */
export const buildScenarioOptions = (
  settings: ClusterSettings | null,
  { broker, ifNeeded = false, ifStalled, maxStarts, parallelPods, gone = [] }: ScenarioFlagValues,
  {
    schemas = null,
    snapshot = null,
    rebuild,
    data,
  }: Partial<Pick<RecoveryOptions, 'schemas' | 'snapshot' | 'rebuild' | 'data'>> = {},
): RecoveryOptions => {
  const configured = Object.entries(settings?.thresholds ?? {}).filter(([, value]) => value !== undefined)
  return {
    broker: broker ?? null,
    ifNeeded: ifNeeded || ifStalled === true,
    gone: gone.filter((each) => typeof each === 'number'),
    schemas,
    snapshot,
    ...omitUndefined({ ifStalled, maxStarts, parallelPods, rebuild, data }),
    thresholds: { ...DEFAULT_HEALTH_THRESHOLDS, ...Object.fromEntries(configured) },
    stability: settings?.stabilityInterval ?? DEFAULT_STABILITY_WAIT_MS,
  }
}

/**
 * Returns the options for resuming a run. They come from the run's journal, because the operator approved the run with
 * them; the flags of the resume do not change them. The current configuration supplies only the options that an older
 * kdr did not know, and the secret parts of URLs, which journals leave out. Throws `url-lacking` if such a URL is gone.
 */
export const buildResumedOptions = async (
  journalled: unknown,
  settings: ClusterSettings,
  { rebuilds }: Pick<Scenario, 'rebuilds'>,
): Promise<RecoveryOptions> => {
  const { deployment = [], applications = [], event = null } = settings.rebuild ?? {}
  const configured =
    rebuilds === true ? { rebuild: { backup: null, deployment, applications, event, goneNodes: [] } } : {}
  // Default to `ifNeeded`, so that a healthy broker is not restarted. Journals of 0.4.0 and earlier do not record
  // whether the operator had asked for that broker by name.
  const currentOptions = buildScenarioOptions(settings, { ifNeeded: true }, configured)
  const options = restoreRedactedOptions(
    fillMissingOptions(decodeJournalValue(journalled), currentOptions),
    currentOptions,
  ) as RecoveryOptions
  const missingUrl = findRedactedText([options.rebuild?.applications, options.rebuild?.event])
  if (missingUrl === null) return options
  const hint = advise`set the URL again under applications or event of the cluster, then run ${kdr('runs', 'resume')}`
  throw usageError(`the run needs the URL ${missingUrl}, but the configuration no longer has it`, hint, 'url-lacking')
}

/** Gives the scenario its KRaft title and symptoms on a cluster without ZooKeeper. */
export const withClusterTitle = (entry: Scenario, { ports }: Pick<World, 'ports'>): Scenario =>
  ports.coordination === null
    ? { ...entry, title: entry.kraftTitle ?? entry.title, symptoms: entry.kraftSymptoms ?? entry.symptoms }
    : entry

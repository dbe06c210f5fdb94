// Finds a scenario by its name, and builds the options of its run from the choices and the configuration.
import { omitUndefined } from '../../collections.ts'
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
import type { Message } from '../../message.ts'
import { advise, formatKdrCommand, kdr } from '../../model/advice.ts'
import { isPairRunKind } from '../../model/pair/pair.ts'
import { NAMED_SCENARIOS } from '../../scenarios/index.ts'
import type { RecoveryOptions, Scenario } from '../../scenarios/shared/scenario.ts'
import type { ScenarioChoices } from '../requests.ts'
import type { World } from '../world.ts'

/**
 * Finds a scenario by its id or alias. Throws `scenario-not-found` with a suggestion if there is none. A failover or
 * failback is a command of its own, so the hint for the id `failover-planned` is `kdr failover --planned`. `otherHint`
 * replaces the list of scenarios.
 */
export const resolveScenario = (id: string | undefined, otherHint?: Message | null): Scenario => {
  const ids = NAMED_SCENARIOS.map((scenario) => scenario.id)
  const scenario = NAMED_SCENARIOS.find((each) => id !== undefined && [each.id, ...(each.aliases ?? [])].includes(id))
  if (scenario !== undefined) return scenario
  throw usageError(
    `there is no scenario ${id ?? ''}${formatDidYouMean(id ?? '', ids)}`,
    isPairRunKind(id)
      ? formatKdrCommand(id.replace('-', ' --').split(' '))
      : (otherHint ?? `scenarios: ${ids.join(', ')}`),
    'scenario-not-found',
  )
}

/** Builds the options of a scenario's run. `settings` is null if there is no cluster, as in `kdr show --offline`. */
export const buildScenarioOptions = (
  settings: ClusterSettings | null,
  { broker, ifNeeded = false, ifStalled, maxStarts, parallelPods, gone = [], goneVolumes, clusterId }: ScenarioChoices,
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
    ...omitUndefined({ ifStalled, maxStarts, parallelPods, goneVolumes, clusterId, rebuild, data }),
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

/** Adds to the options of a resumed rebuild that the operator confirms now that the Connect workers are stopped. */
export const confirmStoppedConnect = (options: RecoveryOptions): RecoveryOptions => {
  const { rebuild } = options
  return rebuild?.backup
    ? { ...options, rebuild: { ...rebuild, backup: { ...rebuild.backup, connectStopped: true } } }
    : options
}

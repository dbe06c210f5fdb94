// Prepares a scenario for a run: finds it by name, builds its options from the command line and the cluster's
// configuration, and gives it the archives that it restores a lost cluster from.
import { omitUndefined } from '../../collections.ts'
import { type ClusterSettings, DEFAULT_STABILITY_WAIT_MS } from '../../config/load.ts'
import { formatDidYouMean } from '../../config/suggest.ts'
import { decodeJournalValue, fillMissingOptions, findRedactedText, restoreRedactedOptions } from '../../engine/journal-values.ts'
import type { Runbook } from '../../engine/step.ts'
import { usageError } from '../../errors.ts'
import { loadRunbook, NO_SCENARIO_SOURCES, type RecoveryOptions, type Scenario } from '../../scenarios/scenario.ts'
import type { Invocation } from '../invocation.ts'
import type { World } from '../wiring/world.ts'

/** Throws `scenario-not-found` (exit 2) with a suggestion. */
export const resolveScenario = async (id: string | undefined): Promise<Scenario> => {
  const { SCENARIOS_BY_RTO } = await import('../../scenarios/index.ts')
  const ids = SCENARIOS_BY_RTO.map((scenario) => scenario.id)
  const scenario = SCENARIOS_BY_RTO.find((scenario) => scenario.id === id)
  if (scenario !== undefined) return scenario
  throw usageError(`there is no scenario ${id ?? ''}${formatDidYouMean(id ?? '', ids)}`, `scenarios: ${ids.join(', ')}`, 'scenario-not-found')
}

const toFlagName = (name: string): string => `--${name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`

/** Rejects flags of other scenarios before the survey, because they would have no effect. Throws `usageError`. */
export const validateScenarioFlags = async (scenario: Scenario, given: Readonly<Record<string, unknown>>): Promise<void> => {
  const { id, flags } = scenario
  const { SCENARIOS_BY_RTO } = await import('../../scenarios/index.ts')
  const foreignFlag = SCENARIOS_BY_RTO.flatMap((other) => Object.keys(other.flags)).find((name) => given[name] !== undefined && !(name in flags))
  if (foreignFlag === undefined) return validateGoneFlag(scenario, given)
  const owners = SCENARIOS_BY_RTO.filter((other) => foreignFlag in other.flags).map((other) => other.id)
  throw usageError(
    `${toFlagName(foreignFlag)} applies to ${owners.join(', ')} only`,
    `flags of ${id}: ${Object.keys(flags).map(toFlagName).join(', ') || 'none'}`,
  )
}

/** Rejects node names in `--gone`, except for scenarios that rebuild a cluster: the others take broker ids. Throws `usageError`. */
const validateGoneFlag = ({ id, rebuilds }: Scenario, { gone }: Readonly<Record<string, unknown>>): void => {
  const name: unknown = Array.isArray(gone) ? gone.find((each) => typeof each === 'string') : undefined
  if (name === undefined || rebuilds === true) return
  throw usageError(`--gone ${name} is not a broker id`, `${id} takes broker ids as in meta.properties: --gone 3,4`)
}

/**
 * `settings` is null without a cluster, as on a printed page. `given` has the command line's options by their camel-cased names.
 */
export const buildScenarioOptions = async (
  settings: ClusterSettings | null,
  given: Readonly<Record<string, unknown>>,
  { schemas = null, snapshot = null, rebuild }: Partial<Pick<RecoveryOptions, 'schemas' | 'snapshot' | 'rebuild'>> = {},
): Promise<RecoveryOptions> => {
  const { broker, gone } = given
  const { DEFAULT_HEALTH_THRESHOLDS } = await import('../../judgement/findings.ts')
  const configured = Object.entries(settings?.thresholds ?? {}).filter(([, value]) => value !== undefined)
  return {
    broker: typeof broker === 'number' ? broker : null,
    gone: Array.isArray(gone) ? gone.filter((each): each is number => typeof each === 'number') : [],
    schemas,
    snapshot,
    ...omitUndefined({ rebuild }),
    thresholds: { ...DEFAULT_HEALTH_THRESHOLDS, ...Object.fromEntries(configured) },
    stability: settings?.stabilityInterval ?? DEFAULT_STABILITY_WAIT_MS,
  }
}

/**
 * The options from the run's journal, with which it was approved: today's flags do not change them. Today's options only add
 * those that an older kdr did not know, and the tokens of URLs, which the journal leaves out. Throws `url-lacking` (exit 2).
 */
export const buildResumedOptions = async (
  journalled: unknown,
  settings: ClusterSettings,
  { rebuilds }: Pick<Scenario, 'rebuilds'>,
): Promise<RecoveryOptions> => {
  const { deployment = [], applications = [], event = null } = settings.rebuild ?? {}
  const configured = rebuilds === true ? { rebuild: { backup: null, deployment, applications, event, goneNodes: [] } } : {}
  const today = await buildScenarioOptions(settings, {}, configured)
  const options = restoreRedactedOptions(fillMissingOptions(decodeJournalValue(journalled), today), today) as RecoveryOptions
  const missingUrl = findRedactedText([options.rebuild?.applications, options.rebuild?.event])
  if (missingUrl === null) return options
  throw usageError(
    `the run needs the URL ${missingUrl}, but the configuration no longer has it`,
    'set the URL again under applications or event of the cluster, then run kdr runs resume',
    'url-lacking',
  )
}

/** Calls `use` with the scenario's runbook, and closes its archives afterwards. */
export const withScenarioRunbook = async <T>(
  invocation: Invocation,
  world: World,
  { entry, options }: { readonly entry: Scenario; readonly options: RecoveryOptions },
  use: (scenario: Runbook<RecoveryOptions>) => Promise<T>,
): Promise<T> => {
  const backup = options.rebuild?.backup ?? null
  if (backup === null) return use(await loadRunbook(entry))
  const [{ createLazyArchiveSource }, { withNextBestBackupHint }] = await Promise.all([
    import('../wiring/backup-store.ts'),
    import('../commands/recover/choose-backup.ts'),
  ])
  const archives = createLazyArchiveSource(invocation, backup.store)
  try {
    const { passwordOf } = NO_SCENARIO_SOURCES
    const sources = { archives: withNextBestBackupHint(archives, invocation, world, backup), passwordOf: world.settings.scramPassword ?? passwordOf }
    return await use(await loadRunbook(entry, sources))
  } finally {
    await archives.close()
  }
}

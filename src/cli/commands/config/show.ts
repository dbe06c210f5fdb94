// kdr config show: prints the settings in effect and the source of each. Shows a secret only as its reference.
import { redactLocation } from '../../../config/backup.ts'
import { DEFAULT_STABILITY_WAIT_MS, resolveStateDir } from '../../../config/load.ts'
import type { ExitName } from '../../../errors.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../../judgement/findings.ts'
import { formatDuration } from '../../../units.ts'
import { defineCommand, type Invocation } from '../../invocation.ts'
import { formatTable, printLines } from '../../output/text.ts'
import { getLabsFolder, loadCommandConfig } from '../../wiring/cluster-names.ts'
import { openLabLookup } from '../../wiring/world.ts'

export const spec = defineCommand({ examples: ['kdr config show'] })

interface EffectiveSetting {
  readonly path: string
  readonly value: unknown
  readonly origin: string
}

/** Flattens nested settings into one entry for each value, with a path such as `clusters.prod.kafka.bootstrap`. */
const flattenSettings = (value: unknown, path: string, origin: string): readonly EffectiveSetting[] => {
  if (typeof value === 'string' && /(?:^|\.)backup\.store$/.test(path))
    return [{ path, value: redactLocation(value), origin }]

  // A list stays one value, except for `steps`, whose items have settings of their own.
  const isPlainList = Array.isArray(value) && !/(?:^|\.)steps$/.test(path)
  if (value === null || typeof value !== 'object' || isPlainList || Object.keys(value).length === 0)
    return [{ path, value, origin }]
  return Object.entries(value).flatMap(([key, item]) =>
    item === undefined ? [] : flattenSettings(item, path === '' ? key : `${path}.${key}`, origin),
  )
}

/** Lists the defaults of the settings that the file does not set. `present` has the paths of those that it sets. */
const listDefaultSettings = (name: string, present: ReadonlySet<string>): readonly EffectiveSetting[] => {
  const prefix = `clusters.${name}`
  const defaults = [
    ...flattenSettings(DEFAULT_HEALTH_THRESHOLDS, `${prefix}.thresholds`, 'default'),
    { path: `${prefix}.stability.interval`, value: DEFAULT_STABILITY_WAIT_MS, origin: 'default' },
  ]
  return defaults.filter(({ path }) => !present.has(path))
}

const formatPlainValue = (value: unknown): string => (typeof value === 'string' ? value : JSON.stringify(value))

/** Matches the paths of settings whose values are milliseconds. */
const DURATION_PATH_PATTERN =
  /\.(?:interval|roundTripP99|uptime|lagInterval|patience|timeout|retryTimeout|stallTimeout|rto|(?:objectives|complete-loss)\.rpo|bookmarks\.(?:every|keep)|readiness\.(?:backup|verified|drill|certificate)|protect\.(?:every|maxAge|survey|verify))$/

const formatSettingValue = ({ path, value }: EffectiveSetting): string => {
  if (typeof value === 'number' && DURATION_PATH_PATTERN.test(path)) return formatDuration(value)
  return Array.isArray(value) ? value.map(formatPlainValue).join(', ') : formatPlainValue(value)
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { env, globals, terminal } = invocation
  const config = loadCommandConfig(invocation)
  const configPath = config.path ?? 'none'
  const listSection = (name: 'clusters' | 'pairs' | 'backup' | 'restore' | 'escalation' | 'steps') =>
    flattenSettings(config.settings[name] ?? {}, name, configPath).filter(({ path }) => path !== name)

  /** Returns a global setting from its first source: flag, environment, file or default. */
  const resolveGlobal = (
    path: 'config' | 'cluster' | 'output',
    variable: string,
    file: unknown,
    otherwise: unknown,
  ): EffectiveSetting => {
    if (globals[path] !== undefined) return { path, value: globals[path], origin: 'flag' }
    if (env[variable]) return { path, value: env[variable], origin: `$${variable}` }
    return file === undefined
      ? { path, value: otherwise, origin: 'default' }
      : { path, value: file, origin: configPath }
  }

  const clusters = listSection('clusters')
  const present = new Set(clusters.map(({ path }) => path))
  const settings: readonly EffectiveSetting[] = [
    resolveGlobal('config', 'KDR_CONFIG', undefined, configPath),
    resolveGlobal('cluster', 'KDR_CLUSTER', config.settings.default, null),
    resolveGlobal('output', 'KDR_OUTPUT', undefined, 'text'),
    { path: 'state', value: resolveStateDir(env), origin: env['XDG_STATE_HOME'] ? '$XDG_STATE_HOME' : 'default' },
    ...listSection('backup'),
    ...listSection('restore'),
    ...listSection('escalation'),
    ...listSection('steps'),
    ...clusters,
    ...Object.keys(config.settings.clusters ?? {}).flatMap((name) => listDefaultSettings(name, present)),
    ...listSection('pairs'),
  ]

  const labs = (await openLabLookup(env)).list()
  if (terminal.format === 'json') {
    terminal.json({ schema: 'kdr/config/1', path: config.path, settings, labs })
    return 'ok'
  }

  printLines(
    terminal,
    formatTable([
      ['SETTING', 'VALUE', 'FROM'],
      ...settings.map((each) => [each.path, formatSettingValue(each), each.origin]),
    ]),
  )
  if (labs.length > 0) terminal.out(`Labs in ${getLabsFolder(env)}: ${labs.join(', ')}`)
  return 'ok'
}

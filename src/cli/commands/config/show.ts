// kdr config show: prints the settings in effect and the source of each. Shows a secret only as its reference.
import { DEFAULT_STABILITY_WAIT_MS, loadConfig, resolveStateDir } from '../../../config/load.ts'
import type { ExitName } from '../../../errors.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../../judgement/findings.ts'
import { formatDuration } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { formatTable } from '../../output/text.ts'
import { buildConfigRequest, getLabsFolder } from '../../wiring/cluster-names.ts'
import { openLabLookup } from '../../wiring/world.ts'

interface EffectiveSetting {
  readonly path: string
  readonly value: unknown
  readonly origin: string
}

const flattenSettings = (value: unknown, path: string, origin: string): readonly EffectiveSetting[] => {
  if (value === null || typeof value !== 'object' || Array.isArray(value) || Object.keys(value).length === 0) return [{ path, value, origin }]
  return Object.entries(value).flatMap(([key, item]) => (item === undefined ? [] : flattenSettings(item, path === '' ? key : `${path}.${key}`, origin)))
}

/** The value that wins: flag, else environment, else file, else default. */
const resolveSetting = (
  path: string,
  flag: unknown,
  env: readonly [name: string, value: string | undefined],
  file: unknown,
  otherwise: unknown,
  where: string,
): EffectiveSetting => {
  if (flag !== undefined) return { path, value: flag, origin: 'flag' }
  if (env[1] !== undefined && env[1] !== '') return { path, value: env[1], origin: `$${env[0]}` }
  return file === undefined ? { path, value: otherwise, origin: 'default' } : { path, value: file, origin: where }
}

/** The defaults of settings that the file does not set. `present` has the paths that it sets. */
const listDefaultSettings = (name: string, present: ReadonlySet<string>): readonly EffectiveSetting[] => {
  const at = `clusters.${name}`
  const all = [
    ...flattenSettings(DEFAULT_HEALTH_THRESHOLDS, `${at}.thresholds`, 'default'),
    { path: `${at}.stability.interval`, value: DEFAULT_STABILITY_WAIT_MS, origin: 'default' },
  ]
  return all.filter(({ path }) => !present.has(path))
}

const formatListItem = (item: unknown): string => (typeof item === 'string' ? item : JSON.stringify(item))

const formatSettingValue = ({ path, value }: EffectiveSetting): string => {
  if (typeof value === 'number' && /interval|P99/.test(path)) return formatDuration(value)
  return Array.isArray(value) ? value.map(formatListItem).join(', ') : typeof value === 'string' ? value : JSON.stringify(value)
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { env, globals, terminal } = invocation
  const config = loadConfig(buildConfigRequest(invocation))
  const where = config.path ?? 'none'
  const clusters = flattenSettings(config.settings.clusters ?? {}, 'clusters', where).filter(({ path }) => path !== 'clusters')
  const present = new Set(clusters.map(({ path }) => path))
  const settings: readonly EffectiveSetting[] = [
    resolveSetting('config', globals.config, ['KDR_CONFIG', env['KDR_CONFIG']], undefined, where, where),
    resolveSetting('cluster', globals.cluster, ['KDR_CLUSTER', env['KDR_CLUSTER']], config.settings.default, null, where),
    resolveSetting('output', globals.output, ['KDR_OUTPUT', env['KDR_OUTPUT']], undefined, 'text', where),
    { path: 'state', value: resolveStateDir(env), origin: env['XDG_STATE_HOME'] ? '$XDG_STATE_HOME' : 'default' },
    ...flattenSettings(config.settings.backup ?? {}, 'backup', where).filter(({ path }) => path !== 'backup'),
    ...flattenSettings(config.settings.escalation ?? {}, 'escalation', where).filter(({ path }) => path !== 'escalation'),
    ...clusters,
    ...Object.keys(config.settings.clusters ?? {}).flatMap((name) => listDefaultSettings(name, present)),
  ]
  const labs = (await openLabLookup(env)).list()
  if (terminal.format === 'json') {
    terminal.json({ schema: 'kdr/config/1', path: config.path, settings, labs })
    return 'ok'
  }
  for (const line of formatTable([['SETTING', 'VALUE', 'FROM'], ...settings.map((setting) => [setting.path, formatSettingValue(setting), setting.origin])]))
    terminal.out(line)
  if (labs.length > 0) terminal.out(`Labs in ${getLabsFolder(env)}: ${labs.join(', ')}`)
  return 'ok'
}

// kdr config check: checks that the file is valid and that everything it refers to exists.

import { backupSecrets, configuredStore } from '../../../config/backup.ts'
import { checkPem } from '../../../config/check-pem.ts'
import { escalationOf } from '../../../config/escalation.ts'
import { type ClusterSettings, type Config, type ConfigRequest, loadConfig } from '../../../config/load.ts'
import { type Complaint, ConfigError } from '../../../config/parse.ts'
import { resolveCluster } from '../../../config/resolve-cluster.ts'
import { didYouMean } from '../../../config/suggest.ts'
import { type Exit, KdrError, usage } from '../../../errors.ts'
import { CHECK_IDS } from '../../../judgement/readiness/readiness.ts'
import type { Invocation } from '../../invocation.ts'
import { wrap } from '../../output/text.ts'
import { configRequest } from '../../wiring/choose-cluster.ts'
import { checkPlatform } from '../../wiring/references.ts'

interface Check {
  /** The path of the checked setting in the file; empty if the message has it. */
  readonly path: string
  readonly check: () => unknown
}

const complaintOf = async ({ path, check }: Check): Promise<readonly Complaint[]> => {
  try {
    await check()
    return []
  } catch (thrown) {
    if (!(thrown instanceof KdrError)) throw thrown
    return [{ path, line: null, says: thrown.message }]
  }
}

/** Only a recovery reads this password, so a wrong reference would fail there. Throws `bad-reference`. */
const demandPassword = (config: Config, name: string, username: string, request: ConfigRequest): void => {
  const password = resolveCluster(config, name, request).scramPassword?.(username)
  if (password?.known === false) throw new KdrError(password.why, { code: 'bad-reference', exit: 'usage' })
}

/** Settings that are well-formed, but that no command can use. Throws `bad-config`. */
const checkCluster = ({ name, tls, zookeeperAccess, schemaRegistry, connect, prometheus, readiness }: ClusterSettings): void => {
  const pems = { 'kafka.tls': tls, 'zookeeper.tls': zookeeperAccess?.tls, schemaRegistry, connect, prometheus }
  for (const [path, pem] of Object.entries(pems)) if (pem !== null && pem !== undefined) checkPem(`clusters.${name}.${path}`, pem)
  const odd = readiness?.accept?.find((id) => !CHECK_IDS.includes(id))
  if (odd !== undefined)
    throw usage(`clusters.${name}.readiness.accept: there is no finding ${odd}${didYouMean(odd, CHECK_IDS)}`, 'kdr readiness -o json has the ids', 'bad-config')
}

/** Each secret of the ladder: during an incident, a missing one would only show when kdr calls. */
const callChecks = (config: Config, name: string | null, request: ConfigRequest): readonly Check[] => {
  if (name !== null && config.settings.clusters?.[name]?.escalation === undefined) return []
  const channels = escalationOf(config, name, request)?.levels.flatMap((level) => level.channels) ?? []
  return channels
    .flatMap((channel) => ('key' in channel ? [channel.key] : channel.kind === 'slack' || channel.kind === 'webhook' ? [channel.url] : []))
    .map((check) => ({ path: '', check }))
}

/** A cluster without a store of its own has the general one, which is checked once. */
const storeChecks = (config: Config, name: string | null, { cwd }: ConfigRequest): readonly Check[] => {
  if (name !== null && config.settings.clusters?.[name]?.backup?.store === undefined) return []
  return [{ path: `${name === null ? '' : `clusters.${name}.`}backup.store`, check: () => configuredStore(config, name, cwd) }]
}

interface Checked {
  readonly path: string | null
  readonly clusters: readonly string[]
  readonly complaints: readonly Complaint[]
  /** What the file names and this machine lacks: another machine may have it. */
  readonly warnings: readonly Complaint[]
}

/** Resolves every cluster, so that one broken reference does not hide the next. */
const complaintsOf = async (invocation: Invocation): Promise<Checked> => {
  const request = configRequest(invocation)
  const config = loadConfig(request)
  const clusters = Object.keys(config.settings.clusters ?? {})
  const checks: readonly Check[] = [
    { path: '', check: () => backupSecrets(config, null, request) },
    ...[null, ...clusters].flatMap((name) => storeChecks(config, name, request)),
    ...clusters.flatMap((name): readonly Check[] => [
      { path: '', check: () => checkCluster(resolveCluster(config, name, request)) },
      ...(config.settings.clusters?.[name]?.scramUsers ?? []).map(({ username }) => ({
        path: '',
        check: () => demandPassword(config, name, username, request),
      })),
      ...(config.settings.clusters?.[name]?.backup === undefined ? [] : [{ path: '', check: () => backupSecrets(config, name, request) }]),
    ]),
  ]
  const complaints = (await Promise.all(checks.map(complaintOf))).flat()
  // Platforms are checked only if all clusters resolve: a cluster that does not resolve is reported already.
  const platforms = clusters.map((name): Check => {
    const check = async () => {
      const { platform } = resolveCluster(config, name, request)
      await checkPlatform(platform, invocation.env)
    }
    return { path: `clusters.${name}.platform`, check }
  })
  const calls = [null, ...clusters].flatMap((name) => callChecks(config, name, request))
  const warnings = complaints.length > 0 ? [] : (await Promise.all([...platforms, ...calls].map(complaintOf))).flat()
  return { path: config.path, clusters, complaints, warnings }
}

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { terminal } = invocation
  const { path, clusters, complaints, warnings } = await complaintsOf(invocation)
  if (path === null) throw usage('there is no configuration', 'kdr config init writes a commented example', 'config-not-found')
  if (complaints.length > 0) throw new ConfigError(path, complaints)
  const said = warnings.map((warning) => `${warning.path === '' ? '' : `${warning.path} `}${warning.says}`)
  for (const warning of said) terminal.err(...wrap(`warning: ${warning}`, terminal.columns, '', '  '))
  if (terminal.format === 'json') terminal.json({ schema: 'kdr/config-check/1', path, valid: true, clusters, warnings: said })
  else terminal.out(`${path} is valid${clusters.length === 0 ? ', but has no cluster yet: remove the # from its example' : `: ${clusters.join(', ')}`}`)
  return 'ok'
}

// kdr config check: checks that the configuration file is valid and that everything it refers to exists. It opens every
// keystore, truststore and key.

import { X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { compact, unique } from '../../../collections.ts'
import { readBackupSecrets, resolveConfiguredStore } from '../../../config/backup.ts'
import type { ClientProperties } from '../../../config/client-properties.ts'
import { type ClusterSettings, type ConfigRequest, type LoadedConfig, loadConfig } from '../../../config/load.ts'
import { type ConfiguredStep, resolveOwnSteps } from '../../../config/own-steps.ts'
import { ConfigError, type ConfigProblem } from '../../../config/parse.ts'
import type { TlsPem } from '../../../config/references.ts'
import { resolveClusterSettings, resolveEscalation } from '../../../config/resolve-cluster.ts'
import { formatDidYouMean } from '../../../config/suggest.ts'
import { type ExitName, hasCode, KdrError, usageError } from '../../../errors.ts'
import { DIFFERENCE_ID_PATTERN } from '../../../judgement/deployment-differences.ts'
import { READINESS_CHECK_IDS } from '../../../judgement/readiness/readiness.ts'
import { advise, kdrNext, type Message, spellCommands } from '../../../model/advice.ts'
import { type CommandSelection, nameCommand } from '../../../model/kdr-command.ts'
import { formatInstant, plural } from '../../../units.ts'
import { defineCommand, type Invocation } from '../../invocation.ts'
import { printWrapped } from '../../output/text.ts'
import { listClustersOfStore } from '../../wiring/backup-store.ts'
import { buildConfigRequest } from '../../wiring/cluster-names.ts'
import { readCommandConfig } from '../../wiring/select-cluster.ts'
import { loadOwnStepExecutor, openLabLookup, validateLoginSupport, validatePlatformFiles } from '../../wiring/world.ts'

export const spec = defineCommand({
  flags: { '--command-config <file>': 'check this client.properties instead, with its stores and keys' },
  examples: ['kdr config check', 'kdr config check --command-config client.properties'],
})

interface ConfigCheck {
  /** The path of the checked setting in the file; empty if the message has it. */
  readonly path: string
  readonly check: () => unknown
}

/** Runs one check, which throws if something is wrong. Returns that error as a problem, or else an empty list. */
const runConfigCheck = async (
  { path, check }: ConfigCheck,
  selection?: CommandSelection,
): Promise<readonly ConfigProblem[]> => {
  try {
    await check()
    return []
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    // For these errors, the hint says which setting to change, so add it to the message.
    const hint =
      hasCode(error, 'bad-config', 'bad-client-config', 'no-kerberos') && error.hint !== undefined
        ? advise`; ${error.hint}`
        : ''
    return [{ path, line: null, message: spellCommands(advise`${error.text}${hint}`, selection) }]
  }
}

/**
 * Throws `bad-reference` if the password of a SCRAM user cannot be read. Only a recovery reads this password, so a
 * wrong reference would otherwise show only then.
 */
const requireScramPassword = (config: LoadedConfig, name: string, username: string, request: ConfigRequest): void => {
  const password = resolveClusterSettings(config, name, request).scramPassword?.(username)
  if (password?.known === false) throw new KdrError(password.why, { code: 'bad-reference', exit: 'usage' })
}

/** Throws `bad-config` if `readiness.accept` names an unknown check. A mistyped id would silently accept nothing. */
export const requireKnownCheckIds = (cluster: string, ids: readonly string[], hint: Message): void => {
  const invalid = ids.find((id) => !READINESS_CHECK_IDS.includes(id) && !DIFFERENCE_ID_PATTERN.test(id))
  if (invalid === undefined) return
  const suggestion = formatDidYouMean(invalid, READINESS_CHECK_IDS)
  const message = `clusters.${cluster}.readiness.accept: there is no finding ${invalid}${suggestion}`
  throw usageError(message, hint, 'bad-config')
}

/** Resolves a cluster, which opens its keystores and keys, and checks its accepted findings. Throws `bad-config`. */
const validateCluster = (config: LoadedConfig, name: string, request: ConfigRequest): void => {
  const { readiness } = resolveClusterSettings(config, name, request)
  requireKnownCheckIds(name, readiness?.accept ?? [], advise`${kdrNext('readiness', '-o', 'json')} has the ids`)
}

/** Throws `bad-config` if the client certificate has expired. */
const requireValidCertificate = (tls: TlsPem | null = null): void => {
  const expiresAt = tls?.cert ? Date.parse(new X509Certificate(tls.cert).validTo) : Number.POSITIVE_INFINITY
  if (expiresAt < Date.now())
    throw usageError(`has a client certificate that expired at ${formatInstant(expiresAt)}`, 'renew it', 'bad-config')
}

const listCertificateChecks = ({ name, tls, zookeeperAccess }: ClusterSettings): readonly ConfigCheck[] => [
  { path: `clusters.${name}.kafka`, check: () => requireValidCertificate(tls) },
  { path: `clusters.${name}.zookeeper`, check: () => requireValidCertificate(zookeeperAccess?.tls) },
]

const listDeploymentChecks = ({ name, rebuild }: ClusterSettings): readonly ConfigCheck[] =>
  (rebuild?.deployment ?? []).map((file) => ({
    path: `clusters.${name}.deployment`,
    check: () => {
      if (!existsSync(file))
        throw usageError(`names ${file}, which does not exist`, 'a rebuild on this machine needs it', 'bad-config')
    },
  }))

/**
 * Checks the secrets with which kdr calls people. Otherwise a missing one would be noticed only during an incident. If
 * `name` is null, it checks the general section `escalation`.
 */
const listEscalationChecks = (
  config: LoadedConfig,
  name: string | null,
  request: ConfigRequest,
): readonly ConfigCheck[] => {
  if (name !== null && config.settings.clusters?.[name]?.escalation === undefined) return []
  const channels = resolveEscalation(config, name, request)?.levels.flatMap((level) => level.channels) ?? []
  return channels
    .flatMap((channel) => {
      // `key` and `url` are functions that read the secret, so calling one is the check.
      if ('key' in channel) return [channel.key]
      return 'url' in channel ? [channel.url] : []
    })
    .map((check) => ({ path: '', check }))
}

/** Checks that both clusters of each failover pair exist, in the configuration or as labs. */
const listPairChecks = async ({ env }: Invocation, { settings }: LoadedConfig): Promise<readonly ConfigCheck[]> => {
  const knownClusters = [
    ...Object.keys(settings.clusters ?? {}),
    ...(settings.pairs ? (await openLabLookup(env)).list() : []),
  ]
  return Object.entries(settings.pairs ?? {}).map(([name, { clusters }]) => ({
    path: `pairs.${name}.clusters`,
    check: () => {
      const unknownCluster = Object.values(clusters).find((cluster) => !knownClusters.includes(cluster))
      if (unknownCluster !== undefined)
        throw usageError(`there is no cluster ${unknownCluster}${formatDidYouMean(unknownCluster, knownClusters)}`, '')
    },
  }))
}

/**
 * Checks the steps that the team adds in the section `steps`. A problem means that a step would not run where it is
 * meant to. A warning means that this machine lacks something that a step needs.
 */
const checkOwnSteps = async (invocation: Invocation, config: LoadedConfig, request: ConfigRequest) => {
  const names = [null, ...Object.keys({ ...config.settings.clusters, ...config.settings.pairs })]
  // The name null stands for the general steps. Those have no `owner`, and are left out of each cluster's steps so that
  // they are checked only once.
  const steps = names.flatMap((name) =>
    resolveOwnSteps(config, name, request).filter(({ owner }) => name === null || owner !== null),
  )
  if (steps.length === 0) return { problems: [], warnings: [] }

  const { findPlacementProblem, findPreparationProblem, listRunbookOutlines } = await import('../../run/own-steps.ts')
  const [runbooks, executor] = await Promise.all([listRunbookOutlines(), loadOwnStepExecutor(invocation)])
  const collect = (find: (step: ConfiguredStep) => Message | null): readonly ConfigProblem[] =>
    compact(steps.map(find)).map((message) => ({
      path: '',
      line: null,
      message: spellCommands(message, invocation.terminal.selection),
    }))

  return {
    problems: collect((step) => findPlacementProblem(step, runbooks)),
    warnings: collect((step) => findPreparationProblem(step, executor)),
  }
}

/** Returns the check of a cluster's own backup store, or of the general store if `name` is null. */
const listStoreChecks = (config: LoadedConfig, name: string | null, { cwd }: ConfigRequest): readonly ConfigCheck[] => {
  if (name !== null && config.settings.clusters?.[name]?.backup?.store === undefined) return []
  return [
    {
      path: `${name === null ? '' : `clusters.${name}.`}backup.store`,
      check: () => resolveConfiguredStore(config, name, cwd),
    },
  ]
}

/** Several clusters may share a store, but only one of them can run kdr protect on it. */
const listSharedStoreWarnings = (config: LoadedConfig, clusters: readonly string[], { cwd }: ConfigRequest) =>
  unique(clusters.map((name) => resolveConfiguredStore(config, name, cwd))).flatMap((store): ConfigProblem | [] => {
    const names = listClustersOfStore(config, store)
    const message =
      `${names.join(', ')} share the backup store ${store}, on which only one cluster can run ` +
      `${nameCommand('protect')}; to protect them all, give each its own backup.store`
    return names.length > 1 ? { path: '', line: null, message } : []
  })

/**
 * Runs all checks separately, so that one broken reference does not hide the next. The warnings are about things that
 * the file names and this machine lacks, because another machine may have them.
 */
const checkConfiguration = async (invocation: Invocation) => {
  const request = buildConfigRequest(invocation)
  const config = loadConfig(request)
  const clusters = Object.keys(config.settings.clusters ?? {})
  const checks: readonly ConfigCheck[] = [
    { path: '', check: () => readBackupSecrets(config, null, request) },
    ...[null, ...clusters].flatMap((name) => listStoreChecks(config, name, request)),
    ...clusters.flatMap((name): readonly ConfigCheck[] =>
      compact([
        { path: '', check: () => validateCluster(config, name, request) },
        ...(config.settings.clusters?.[name]?.scramUsers ?? []).map(({ username }) => ({
          path: '',
          check: () => requireScramPassword(config, name, username, request),
        })),
        config.settings.clusters?.[name]?.backup !== undefined && {
          path: '',
          check: () => readBackupSecrets(config, name, request),
        },
      ]),
    ),
    ...(await listPairChecks(invocation, config)),
  ]

  const ownSteps = await checkOwnSteps(invocation, config, request)
  const { selection } = invocation.terminal
  const problems = [
    ...(await Promise.all(checks.map((check) => runConfigCheck(check, selection)))).flat(),
    ...ownSteps.problems,
  ]

  // Platforms are checked only if all clusters resolve: a cluster that does not resolve is reported already.
  const resolved = problems.length > 0 ? [] : clusters.map((name) => resolveClusterSettings(config, name, request))
  const machineChecks = resolved.flatMap((settings) => [
    {
      path: `clusters.${settings.name}.platform`,
      check: () => validatePlatformFiles(settings.platform, invocation.env),
    },
    ...listCertificateChecks(settings),
    ...listDeploymentChecks(settings),
    { path: '', check: () => validateLoginSupport(settings.sasl) },
    // Check the secrets of `rebuildLogin`. This is only a warning, because a machine that just makes backups does not
    // need them.
    { path: '', check: () => settings.withRebuildLogin?.() },
  ])

  const escalationChecks = [null, ...clusters].flatMap((name) => listEscalationChecks(config, name, request))
  const warnings =
    problems.length > 0
      ? []
      : (
          await Promise.all([...machineChecks, ...escalationChecks].map((check) => runConfigCheck(check, selection)))
        ).flat()
  const storeWarnings = problems.length > 0 ? [] : listSharedStoreWarnings(config, clusters, request)
  return { path: config.path, clusters, problems, warnings: [...warnings, ...storeWarnings, ...ownSteps.warnings] }
}

/** Checks the certificate and the login of a client.properties. Reading it has already opened its stores and keys. */
const checkClientProperties = async ({ path, tls, sasl }: ClientProperties) => ({
  path,
  clusters: [],
  problems: [],
  warnings: [
    ...(await runConfigCheck({ path, check: () => requireValidCertificate(tls) })),
    ...(await runConfigCheck({ path: '', check: () => validateLoginSupport(sasl) })),
  ],
})

const formatValidConfig = (path: string, clusters: readonly string[]): string =>
  clusters.length === 0
    ? `${path} is valid, but has no cluster yet: remove the # from its example`
    : `${path} is valid: ${clusters.join(', ')}`

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal } = invocation
  const client = readCommandConfig(invocation)
  const { path, clusters, problems, warnings } = await (client === null
    ? checkConfiguration(invocation)
    : checkClientProperties(client))
  if (path === null)
    throw usageError(
      'there is no configuration',
      advise`${kdrNext('config', 'init')} writes a commented example`,
      'config-not-found',
    )
  if (problems.length > 0) throw new ConfigError(path, problems)

  const warningTexts = warnings.map((warning) => `${warning.path === '' ? '' : `${warning.path} `}${warning.message}`)
  for (const warning of warningTexts) printWrapped(terminal, `warning: ${warning}`)
  if (terminal.format === 'json')
    terminal.json({ schema: 'kdr/config-check/1', path, valid: true, clusters, warnings: warningTexts })
  else {
    const valid = client === null ? formatValidConfig(path, clusters) : `${path} is valid: ${client.protocol}`
    terminal.out(warnings.length === 0 ? valid : `${valid} (but see ${plural(warnings.length, 'warning')})`)
  }
  return 'ok'
}

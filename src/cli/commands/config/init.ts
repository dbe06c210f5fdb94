// kdr config init [file]: writes a configuration file for the clusters that kdr finds, or a commented example if it
// finds none. By default the file goes where kdr looks for it, with its JSON Schema beside it. No file is overwritten.
import fs from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { omitUndefined } from '../../../collections.ts'
import { renderConfigJsonSchema } from '../../../config/json-schema.ts'
import { listConfigSearchPaths } from '../../../config/load.ts'
import {
  type DiscoveredPlatform,
  EXAMPLE_CONFIG,
  renderBootstrapConfig,
  renderDiscoveredConfig,
} from '../../../config/templates.ts'
import { type ExitName, errorMessage, hasCode, KdrError, usageError } from '../../../errors.ts'
import { advise, kdr } from '../../../model/advice.ts'
import { getLocationAddress } from '../../../model/location.ts'
import { plural } from '../../../units.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { type DiscoveredCluster, discoverUnnamedClusters } from '../../wiring/cluster-discovery.ts'
import { locatePlatform } from '../../wiring/location.ts'
import { readCommandConfig, resolveKafkaAccess } from '../../wiring/select-cluster.ts'
import { openLabLookup } from '../../wiring/world.ts'

export const spec = defineCommand({
  flags: {
    '--example': 'write the example, which explains every key',
    '--bootstrap <addresses>': 'write one cluster with these brokers',
    '--command-config <file>': 'write one cluster that logs in with this client.properties',
  },
  examples: [
    'kdr config init',
    'kdr config init /etc/kdr/config.yaml',
    'kdr config init --cluster prod --bootstrap kafka-1:9093 --command-config client.properties',
  ],
  formats: ['text'],
})

/** The schema lies beside the configuration, so that both can go into a repository and work on every machine. */
const SCHEMA_FILE = 'kdr.schema.json'
const SCHEMA_COMMENT = `# yaml-language-server: $schema=./${SCHEMA_FILE}`

const getDefaultConfigPath = (env: Invocation['env']): string =>
  listConfigSearchPaths(env, process.cwd()).at(-1) ?? 'kdr.yaml'

const configExistsError = (path: string): KdrError =>
  usageError(
    `${path} already exists; kdr did not change it`,
    advise`name another file: ${kdr('config', 'init', 'FILE')}`,
    'config-exists',
  )

const toConfigPlatforms = ({ what, platform }: DiscoveredCluster): readonly DiscoveredPlatform[] =>
  platform.kind === 'kubernetes' || platform.kind === 'docker' ? [{ what, platform }] : []

/**
 * Names the current Docker context, or else the engine's address, so that another shell finds the same cluster. The
 * context `default` would not do, because it follows DOCKER_HOST.
 */
const pinDockerEngine = async (cluster: DiscoveredCluster, env: Invocation['env']): Promise<DiscoveredCluster> => {
  const { platform } = cluster
  if (platform.kind !== 'docker') return cluster
  const location = await locatePlatform(platform, env)
  if (location === undefined) return cluster
  const { context } = location
  return {
    ...cluster,
    platform: { ...platform, context, host: context === null ? getLocationAddress(location) : null },
  }
}

/** Returns the text of the file, and the clusters that kdr has found for it. */
const buildConfigFile = async (invocation: InvocationOf<typeof spec>) => {
  const { options, globals, env } = invocation
  if (options.example) {
    if ((options.bootstrap ?? options.commandConfig) !== undefined)
      throw usageError('the example has no cluster of yours', 'leave out --example')
    return { text: EXAMPLE_CONFIG, found: [] }
  }

  const { bootstrap, tls, commandConfig } = resolveKafkaAccess(options.bootstrap, readCommandConfig(invocation))
  const kafka = omitUndefined({
    bootstrap: options.bootstrap === undefined ? undefined : bootstrap,
    tls: tls !== null && commandConfig === undefined ? {} : undefined,
    commandConfig,
  })
  if (bootstrap.length > 0) return { text: renderBootstrapConfig(globals.cluster ?? 'kafka', kafka), found: [] }

  const discovered = await discoverUnnamedClusters(invocation, await openLabLookup(env))
  const found = (await Promise.all(discovered.map((each) => pinDockerEngine(each, env)))).flatMap(toConfigPlatforms)
  if (commandConfig !== undefined && found.length !== 1)
    throw usageError(
      `${commandConfig} has no bootstrap.servers, and kdr found ${plural(found.length, 'cluster')} that it may belong to`,
      'add --bootstrap kafka-1:9093, with the address of a broker',
    )
  return { text: found.length === 0 ? EXAMPLE_CONFIG : renderDiscoveredConfig(found, kafka), found }
}

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { args, globals, env, terminal } = invocation
  const path = resolve(args[0] ?? globals.config ?? getDefaultConfigPath(env))
  if (fs.existsSync(path)) throw configExistsError(path)

  const { text, found } = await buildConfigFile(invocation)
  try {
    fs.mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
    fs.writeFileSync(path, `${SCHEMA_COMMENT}\n${text}`, { flag: 'wx', mode: 0o600 })
    const schema = join(dirname(path), SCHEMA_FILE)
    if (!fs.existsSync(schema)) fs.writeFileSync(schema, renderConfigJsonSchema(), { flag: 'wx' })
  } catch (error) {
    if (hasCode(error, 'EEXIST')) throw configExistsError(path)
    throw new KdrError(`cannot write ${path}: ${errorMessage(error)}`, {
      code: 'config-unwritable',
      exit: 'usage',
      cause: error,
    })
  }

  terminal.out(path)
  for (const { what, platform } of found)
    terminal.err(`found: ${platform.kind === 'docker' ? platform.project : platform.namespace} (${what})`)
  terminal.err(
    advise`${text === EXAMPLE_CONFIG ? 'Edit this file' : 'Check this file'}, then run: ${kdr('config', 'check')}`,
  )
  return 'ok'
}

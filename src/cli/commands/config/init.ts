// kdr config init [file]: writes a configuration for the clusters that kdr finds, else a commented example, where kdr
// looks for it. Never overwrites a file.
import fs from 'node:fs'
import { dirname, resolve } from 'node:path'
import { listConfigSearchPaths } from '../../../config/load.ts'
import { type DiscoveredPlatform, EXAMPLE_CONFIG, renderDiscoveredConfig } from '../../../config/templates.ts'
import { type ExitName, errorMessage, hasCode, KdrError, usageError } from '../../../errors.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../invocation.ts'
import { type DiscoveredCluster, discoverUnnamedClusters } from '../../wiring/cluster-discovery.ts'
import { openLabLookup } from '../../wiring/world.ts'

export const spec = defineCommand({
  flags: { '--example': 'write the example, which explains every key' },
  examples: ['kdr config init', 'kdr config init /etc/kdr/config.yaml'],
  formats: ['text'],
})

const getDefaultConfigPath = (env: Invocation['env']): string =>
  listConfigSearchPaths(env, process.cwd()).at(-1) ?? 'kdr.yaml'

const configExistsError = (path: string): KdrError =>
  usageError(
    `${path} already exists; kdr did not change it`,
    'name another file: kdr config init <file>',
    'config-exists',
  )

const toConfigPlatforms = ({ what, platform }: DiscoveredCluster): readonly DiscoveredPlatform[] =>
  platform.kind === 'kubernetes' || platform.kind === 'docker' ? [{ what, platform }] : []

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { args, globals, env, terminal } = invocation
  const path = resolve(args[0] ?? globals.config ?? getDefaultConfigPath(env))
  if (fs.existsSync(path)) throw configExistsError(path)
  const found = invocation.options.example
    ? []
    : (await discoverUnnamedClusters(invocation, await openLabLookup(env))).flatMap(toConfigPlatforms)
  try {
    fs.mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
    fs.writeFileSync(path, found.length === 0 ? EXAMPLE_CONFIG : renderDiscoveredConfig(found), {
      flag: 'wx',
      mode: 0o600,
    })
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
  terminal.err(`${found.length === 0 ? 'Edit this file' : 'Check this file'}, then run: kdr config check`)
  return 'ok'
}

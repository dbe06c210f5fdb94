// Finds the Kubernetes context or the Docker engine in which a command acts.
import { isDeepStrictEqual } from 'node:util'
import type { PlatformSettings } from '../../config/load.ts'
import { usageError } from '../../errors.ts'
import { omitFlags } from '../../model/kdr-command.ts'
import { getLocationAddress, type PlatformLocation } from '../../model/location.ts'
import type { ChosenCluster } from '../../operations/world.ts'
import type { Invocation } from '../invocation.ts'

const withoutPassword = (url: string): string => url.replace(/(\/\/[^/:@]*):[^/]*@/, '$1@')

/**
 * Reads where these settings lead now, and connects to nothing. Returns undefined for a platform without contexts.
 * Throws the errors of a kubeconfig or a Docker context.
 */
export const locatePlatform = async (
  platform: PlatformSettings,
  env: Invocation['env'],
): Promise<PlatformLocation | undefined> => {
  if (platform.kind === 'docker') {
    const { resolveDockerEndpoint } = await import('../../adapters/docker/endpoint.ts')
    const { context, host } = resolveDockerEndpoint(platform, env)
    return { context, engine: withoutPassword(host), project: platform.project }
  }
  if (platform.kind !== 'kubernetes') return undefined

  const { loadKubeconfig } = await import('../../adapters/kubernetes/kubeconfig.ts')
  const { context, server, inCluster } = loadKubeconfig({ ...platform, env })
  const { namespace, kubeconfig } = platform
  return {
    context: inCluster ? null : context,
    server: withoutPassword(server),
    namespace,
    ...(kubeconfig !== null && { kubeconfig }),
  }
}

type ContextSettings = Extract<PlatformSettings, { readonly kind: 'kubernetes' | 'docker' }>

/** Whether the operator has left the choice to the current context. */
const followsCurrentContext = (platform: PlatformSettings, env: Invocation['env']): boolean =>
  platform.kind === 'docker'
    ? !(platform.context || platform.host || env['DOCKER_HOST'] || env['DOCKER_CONTEXT'])
    : platform.kind === 'kubernetes' && platform.context === null

/** Returns the settings that lead to the place of an earlier run, or null if the given ones must stay. */
const findSettingsOfRun = async (
  name: string,
  platform: ContextSettings,
  { earlierRun, env }: Invocation,
): Promise<ContextSettings | null> => {
  const past = earlierRun?.locate(name)
  if (!earlierRun || !past || !followsCurrentContext(platform, env)) return null
  // A journal from the backup store may choose among the contexts of this machine, but never an address.
  const host = 'engine' in past && past.context === null && !earlierRun.isFromColleague ? { host: past.engine } : {}
  const pinned = { ...platform, context: past.context, ...host }
  const [current, found] = await Promise.all(
    [platform, pinned].map((each) => locatePlatform(each, env).catch(() => undefined)),
  )
  if (found === undefined || isDeepStrictEqual(found, current)) return null

  // The same name may mean another server by now, or on this machine.
  const isThere = (location?: PlatformLocation) => location && getLocationAddress(location) === getLocationAddress(past)
  return isThere(found) || !(earlierRun.isFromColleague || isThere(current)) ? pinned : null
}

const withPlatform = (chosen: ChosenCluster, platform: ContextSettings): ChosenCluster => {
  const { settings, name, flags = ['--cluster', name] } = chosen
  return {
    ...chosen,
    settings: { ...settings, platform },
    // The commands that kdr advises must not fall back to the current context.
    ...(platform.kind === 'kubernetes' &&
      platform.context !== null && { flags: [...omitFlags(flags, ['--context']), '--context', platform.context] }),
  }
}

/** Gives a cluster the context that the operator has `named`, or else that of the run which the command continues. */
export const applyContext = async (
  chosen: ChosenCluster,
  invocation: Invocation,
  named: string | undefined,
): Promise<ChosenCluster> => {
  const { platform } = chosen.settings
  if (named !== undefined) {
    if (platform.kind !== 'kubernetes')
      throw usageError(`--context is for Kubernetes, and ${chosen.name} does not run there`, 'remove --context')
    return platform.context === named.trim() ? chosen : withPlatform(chosen, { ...platform, context: named.trim() })
  }
  if (platform.kind !== 'kubernetes' && platform.kind !== 'docker') return chosen
  const ofRun = await findSettingsOfRun(chosen.name, platform, invocation)
  return ofRun === null ? chosen : withPlatform(chosen, ofRun)
}

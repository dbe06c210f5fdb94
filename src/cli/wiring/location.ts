// Finds the Kubernetes context or the Docker engine in which a command acts.
import type { PlatformSettings } from '../../config/load.ts'
import type { PlatformLocation } from '../../model/location.ts'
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

// Finds what would make a rebuild from these Compose files fail on a new machine. Planning a rebuild of the healthy
// cluster would not show these problems, because its images and containers still exist.
import { existsSync, statSync } from 'node:fs'
import { compact } from '../../collections.ts'
import type { RebuildObstacle } from '../../model/rebuild.ts'
import type { DockerRebuild } from './applications.ts'
import type { ComposeService } from './compose.ts'
import type { DockerContainer } from './containers.ts'
import { listExternals, requireCreatableNetworks } from './prerequisites.ts'
import { readComposeDeployment } from './rebuild.ts'

const findMissingDockerfile = ({ service, dockerfile }: ComposeService): RebuildObstacle | null =>
  dockerfile === null || existsSync(dockerfile)
    ? null
    : {
        why: `the image of ${service} is built from ${dockerfile}, which does not exist`,
        fix: 'copy the build context to the deployment files',
      }

/**
 * Reports mounted files that are missing beside the deployment files. Docker would create a folder in their place. The
 * Compose files do not say that a mount is a file, so kdr checks what the existing container mounts.
 */
const findMissingMounts = (
  { service, otherMounts }: ComposeService,
  containers: readonly DockerContainer[],
): readonly RebuildObstacle[] => {
  const mounts = containers.find((each) => each.service === service)?.inspected.Mounts ?? []
  return otherMounts.flatMap(({ path, source }) => {
    const mountedSource = mounts.find(({ Destination }) => Destination === path)?.Source ?? ''
    if (source === null || existsSync(source) || !existsSync(mountedSource) || !statSync(mountedSource).isFile())
      return []
    return [{ why: `${service} mounts the file ${source}, which does not exist`, fix: `copy ${mountedSource} there` }]
  })
}

/**
 * Returns the missing build contexts and mounted files. Throws the errors with which a real rebuild would be refused.
 */
export const findComposeObstacles = async (
  context: DockerRebuild,
  files: readonly string[],
  signal: AbortSignal,
): Promise<readonly RebuildObstacle[]> => {
  const { services, containers } = await readComposeDeployment(context, files, signal, false)
  requireCreatableNetworks(context.engine, listExternals(services))
  return compact(services.flatMap((each) => [findMissingDockerfile(each), ...findMissingMounts(each, containers)]))
}

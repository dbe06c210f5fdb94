// What would stop a rebuild from these compose files on a new machine. The plan for a healthy cluster does not show
// that, because its images and containers still exist.
import { existsSync, statSync } from 'node:fs'
import { compact } from '../../collections.ts'
import type { RebuildObstacle } from '../../model/rebuild.ts'
import type { DockerRebuild } from './applications.ts'
import type { ComposeService } from './compose.ts'
import type { DockerContainer } from './containers.ts'
import { listExternals, requireCreatable } from './prerequisites.ts'
import { readComposeDeployment } from './rebuild.ts'

const findMissingDockerfile = ({ service, dockerfile }: ComposeService): RebuildObstacle | null =>
  dockerfile === null || existsSync(dockerfile)
    ? null
    : {
        why: `the image of ${service} is built from ${dockerfile}, which does not exist`,
        fix: 'copy the build context to the deployment files',
      }

/** Docker would create a folder in place of a missing file. Only the service's container shows that it is a file. */
const findMissingMounts = (
  { service, otherMounts }: ComposeService,
  containers: readonly DockerContainer[],
): readonly RebuildObstacle[] => {
  const mounts = containers.find((each) => each.service === service)?.inspected.Mounts ?? []
  return otherMounts.flatMap(({ path, source }) => {
    const used = mounts.find(({ Destination }) => Destination === path)?.Source ?? ''
    if (source === null || existsSync(source) || !existsSync(used) || !statSync(used).isFile()) return []
    return [{ why: `${service} mounts the file ${source}, which does not exist`, fix: `copy ${used} there` }]
  })
}

/** Throws what the plan would throw then. */
export const findComposeObstacles = async (
  context: DockerRebuild,
  files: readonly string[],
  signal: AbortSignal,
): Promise<readonly RebuildObstacle[]> => {
  const { services, containers } = await readComposeDeployment(context, files, signal)
  requireCreatable(listExternals(services))
  return compact(services.flatMap((each) => [findMissingDockerfile(each), ...findMissingMounts(each, containers)]))
}

// Reads for a backup how the cluster's nodes are deployed, so that a rebuild can tell whether its files are stale.
import type { CreateBackupPorts } from '../../../../backup/create/options.ts'
import { unlessAborted } from '../../../../errors.ts'
import type { DeployedNode } from '../../../../model/deployment-facts.ts'
import type { World } from '../../../../operations/world.ts'
import { type Millis, minutes } from '../../../../units.ts'

/** `kdr protect` backs up every few seconds, and must not ask the platform that often. */
const DEPLOYED_NODES_MAX_AGE_MS = minutes(1)

/** After a failed read, the backup gets the nodes that this process saw last, or none. It is complete either way. */
export const createDeployedNodesReader = ({
  ports: { platform, clock },
  surveyTimeout,
}: Pick<World, 'ports' | 'surveyTimeout'>): NonNullable<CreateBackupPorts['deployedNodes']> => {
  let nodes: readonly DeployedNode[] = []
  let readAt: Millis = Number.NEGATIVE_INFINITY
  return async (signal) => {
    if (clock.monotonic() - readAt < DEPLOYED_NODES_MAX_AGE_MS) return nodes
    const read = platform.rebuild?.facts?.readRunning(clock.deadline(surveyTimeout, signal))
    nodes = (await read?.catch(unlessAborted(signal, () => null))) ?? nodes
    readAt = clock.monotonic()
    return nodes
  }
}

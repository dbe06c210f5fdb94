// Chooses the services of the compose files that belong to the project. Without a profile, each one does. A profile
// may hold the applications, but also a debugging tool or another variant of the cluster, and nothing in the files says
// which profiles were used. So a service in a profile is active only if one of these holds:
//
// 1. Compose itself would start it, because COMPOSE_PROFILES names its profile.
// 2. It has a container.
// 3. A rebuild wants it: it ran at the backup, or the configuration names it.
// 4. It is a node of the cluster, and each profile that could have started another node also starts it.
// 5. It is a node, and the project would have no broker otherwise.
//
// All other services are dormant: kdr names them after a rebuild, and starts one only as a required dependency.
import { unique } from '../../collections.ts'
import { usageError } from '../../errors.ts'
import { type Known, mapKnown } from '../../model/known.ts'
import type { RebuildServices } from '../../ports/platform.ts'
import { keepsClusterData } from '../system/platforms.ts'
import { listBrokerAddresses, listServices } from './applications.ts'
import { isBrokerService } from './clusters.ts'
import { type ComposeService, listVisibleServices } from './compose.ts'
import type { DockerContainer } from './containers.ts'
import type { ProjectIdentifier } from './identity/identifier.ts'
import type { ComposeSnapshot } from './volumes.ts'

/** Reads what the backups say about a project, given the `addresses` of its brokers. Neither function throws. */
export interface ProjectBackups {
  /** The ids that the cluster had at its backups. Empty if there is no backup, or kdr cannot read the store. */
  readonly listClusterIds: (addresses: readonly string[]) => Promise<readonly string[]>
  /** The services that ran at the newest backup, and their folder. null if kdr can read no backup. */
  readonly readNewest: (addresses: readonly string[]) => Promise<Omit<RebuildServices, 'named'> | null>
}

type SelectedServices = Pick<ComposeSnapshot, 'containers' | 'services' | 'dormant' | 'rebuild'>

/** Returns the active services by rules 1 to 4 of this file's header. `wanted` has the names for rule 3. */
export const selectActiveServices = (
  all: readonly ComposeService[],
  containers: readonly Pick<DockerContainer, 'name' | 'service'>[],
  wanted: readonly string[],
): readonly ComposeService[] => {
  const hasContainer = ({ service }: ComposeService) => containers.some((each) => each.service === service)
  const certain = all.filter((each) => each.isEnabled || hasContainer(each))

  // Variants of a service often share the name of their container, and only one of them can have it.
  const taken = new Set([...containers, ...certain].map(({ name }) => name))
  const others = all.filter((each) => !certain.includes(each) && !taken.has(each.name))
  const active = [...certain, ...others.filter(({ service }) => wanted.includes(service))]

  // Rule 4.
  const nodes = active.filter((each) => keepsClusterData(each) && each.profiles.length > 0)
  const startsWithNode = ({ profiles }: ComposeService) =>
    nodes.some((node) => node.profiles.every((profile) => profiles.includes(profile)))
  return all.filter(
    (each) => active.includes(each) || (others.includes(each) && keepsClusterData(each) && startsWithNode(each)),
  )
}

/**
 * Applies rule 5: returns the names of the dormant nodes that become active. `running` has the services that ran at the
 * backup. Throws `bad-deployment` if the files have several variants of the cluster and `running` does not show which.
 */
export const chooseDormantNodes = (nodes: readonly ComposeService[], running: readonly string[]): readonly string[] => {
  const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
  const names = nodes.map(({ service }) => service)
  if (brokers.some(({ service }) => running.includes(service))) return names.filter((name) => running.includes(name))
  if (unique(brokers.map(({ profiles }) => profiles.toSorted().join())).length === 1) return names

  const profiles = unique(brokers.flatMap((each) => each.profiles)).sort()
  throw usageError(
    `the brokers of the compose files are in the profiles ${profiles.join(', ')}, and kdr cannot tell which were used`,
    'name the profiles in the variable COMPOSE_PROFILES, then run the same command again',
    'bad-deployment',
  )
}

/**
 * Returns a selector. Its `select` applies all rules, and gives the active services and the containers their roles. Its
 * `useForRebuild` supplies the names for rule 3.
 */
export const createServiceSelector = (project: string, identifier: ProjectIdentifier, backups?: ProjectBackups) => {
  let rebuild: RebuildServices | null = null
  /**
   * The nodes that rule 5 has chosen. They are remembered, because the rule stops applying once one has a container.
   */
  let chosenNodes: readonly string[] = []

  const identifyActive = async (
    containers: readonly DockerContainer[],
    defined: Known<readonly ComposeService[]>,
    signal: AbortSignal,
  ): Promise<SelectedServices> => {
    const all = listVisibleServices(defined)
    const wanted = [...chosenNodes, ...(rebuild?.running ?? []), ...(rebuild?.named ?? [])]
    const active = selectActiveServices(all, containers, wanted)
    const identified = await identifier.identify(
      containers,
      signal,
      mapKnown(defined, () => active),
    )
    return { ...identified, dormant: all.filter((each) => !active.includes(each)), ...(rebuild && { rebuild }) }
  }

  const select: typeof identifyActive = async (containers, defined, signal) => {
    const selected = await identifyActive(containers, defined, signal)
    const { dormant = [] } = selected
    if (dormant.length === 0 || listServices(selected, project).some(isBrokerService)) return selected

    // Rule 5. No active service is a broker, so the dormant ones are identified too.
    const withAllProfiles = await identifier.identify(containers, signal, defined)
    const nodes = listVisibleServices(withAllProfiles.services).filter(
      (each) => keepsClusterData(each) && dormant.some(({ service }) => service === each.service),
    )
    if (nodes.some(({ roles }) => roles.includes('broker'))) {
      const backup = rebuild ?? (await backups?.readNewest(listBrokerAddresses(listServices(withAllProfiles, project))))
      chosenNodes = chooseDormantNodes(nodes, backup?.running ?? [])
    }
    return identifyActive(containers, defined, signal)
  }

  const useForRebuild = (services: RebuildServices): void => {
    rebuild = services
    // If the backup says which services ran, that list replaces an earlier choice of rule 5.
    chosenNodes = services.running === null ? chosenNodes : []
  }

  return { select, useForRebuild }
}

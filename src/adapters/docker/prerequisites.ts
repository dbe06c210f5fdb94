// Provides what a Compose service needs before it starts: its external volumes and networks, and the services in its
// `depends_on`. kdr starts these dependencies itself, because Compose would also start brokers, and applications that
// must stay stopped.
import { usageError } from '../../errors.ts'
import { keepsClusterData } from '../system/platforms.ts'
import type { ComposeClient, ComposeDependency, ComposeExternal, ComposeService } from './compose.ts'
import { type DockerContainer, isContainerUp, listProjectContainers } from './containers.ts'
import { startContainer, waitForDependency } from './control.ts'
import { formatDockerPrefix } from './endpoint.ts'
import { type DockerEngine, onEngineStatus } from './engine.ts'

interface ServiceDependency extends ComposeDependency {
  readonly definition: ComposeService
}

/**
 * Returns the direct and indirect dependencies of `roots`, in the order in which they must start. A service appears
 * once for each condition that it must meet. The search stops at the cluster's nodes, and where `isWanted` returns
 * false. `dormant` has the services of unused profiles, which count only as required dependencies.
 */
export const listDependencies = (
  all: readonly ComposeService[],
  roots: readonly ComposeService[],
  isWanted: (dependency: ComposeDependency) => boolean = () => true,
  dormant: readonly ComposeService[] = [],
): readonly ServiceDependency[] => {
  const visited = new Set<string>()
  const visit = ({ dependsOn }: ComposeService, isParentRequired: boolean): readonly ServiceDependency[] =>
    dependsOn.filter(isWanted).flatMap(({ service, condition, required: isEntryRequired }) => {
      const definition = [...all, ...(isEntryRequired ? dormant : [])].find((each) => each.service === service)
      const required = isParentRequired && isEntryRequired
      const key = `${service} ${condition} ${required}`
      if (definition === undefined || visited.has(key)) return []
      if (keepsClusterData(definition)) return []
      visited.add(key)
      return [...visit(definition, required), { service, condition, required, definition }]
    })
  return roots.flatMap((root) => visit(root, true))
}

export const isServiceUp = (service: string, containers: readonly DockerContainer[]): boolean =>
  containers.some((each) => each.service === service && isContainerUp(each))

export const describeExternal = ({ kind, name }: ComposeExternal): string =>
  `external ${kind} ${name} (${kind === 'volume' ? 'empty, ' : ''}default driver)`

/**
 * Returns each external volume and network once. If any service needs a network's subnet, that entry is the one kept.
 */
export const listExternals = (services: readonly ComposeService[]): readonly ComposeExternal[] => {
  const all = services.flatMap(({ externals }) => externals)
  return [...Map.groupBy(all, describeExternal).values()].flatMap(
    (same) => same.find(({ needsSubnet }) => needsSubnet) ?? same.slice(0, 1),
  )
}

export const findMissingExternals = async (
  { docker, call }: DockerEngine,
  services: readonly ComposeService[],
  signal: AbortSignal,
): Promise<readonly ComposeExternal[]> => {
  const externals = listExternals(services)
  const inspect = ({ kind, name }: ComposeExternal) =>
    call<unknown>(`look at ${kind} ${name}`, signal, (abortSignal) =>
      (kind === 'volume' ? docker.getVolume(name) : docker.getNetwork(name)).inspect({ abortSignal } as object),
    ).catch(onEngineStatus(404))
  const found = await Promise.all(externals.map(inspect))
  return externals.filter((_, at) => found[at] === null)
}

/**
 * Throws the usage error `no-deployment` if an external network has fixed addresses, because kdr does not know its
 * subnet.
 */
export const requireCreatableNetworks = (
  engine: Pick<DockerEngine, 'endpoint'>,
  externals: readonly ComposeExternal[],
): void => {
  const network = externals.find(({ needsSubnet }) => needsSubnet)
  if (network === undefined) return
  throw usageError(
    `kdr cannot create the external network ${network.name}: the files have fixed addresses on it, but not its subnet`,
    `declare the network in the files, or create it as it was: ${formatDockerPrefix(engine.endpoint)} network create --subnet SUBNET ${network.name}`,
    'no-deployment',
  )
}

/** Creates the missing external volumes and networks of these services, which Compose never creates. */
export const createMissingExternals = async (
  engine: DockerEngine,
  services: readonly ComposeService[],
  signal: AbortSignal,
): Promise<void> => {
  const { docker, call } = engine
  const missing = await findMissingExternals(engine, services, signal)
  requireCreatableNetworks(engine, missing)
  for (const { kind, name: Name } of missing)
    await call<unknown>(`create ${kind} ${Name}`, signal, (abortSignal) =>
      kind === 'volume'
        ? docker.createVolume({ Name, abortSignal })
        : docker.createNetwork({ Name, CheckDuplicate: true, abortSignal }),
    )
}

interface DependencyStarter {
  readonly engine: DockerEngine
  readonly project: string
  readonly compose: ComposeClient
  /** Starts the service if kdr has stopped it for a rebuild, and returns whether it did. */
  readonly releaseIfHeld: (service: string) => Promise<boolean>
}

/** Starts each service once, and waits for its condition. Throws `start-failed`. */
export const startDependencies = async (
  starter: DependencyStarter,
  dependencies: readonly ServiceDependency[],
  signal: AbortSignal,
): Promise<void> => {
  const { engine, project, compose, releaseIfHeld } = starter

  const start = async ({ service, scale }: ComposeService): Promise<void> => {
    const containers = await listProjectContainers(engine, project, signal)
    if (isServiceUp(service, containers) || (await releaseIfHeld(service))) return
    const own = containers.filter((each) => each.service === service)
    if (own.length === 0) await compose.up(service, containers, signal, scale)
    for (const container of own) await startContainer(engine, { name: container.name, uid: null }, container, signal)
  }

  const started = new Set<string>()
  for (const dependency of dependencies) {
    try {
      if (!started.has(dependency.service)) await start(dependency.definition)
      started.add(dependency.service)
      await waitForDependency(starter, dependency, signal)
    } catch (error) {
      if (dependency.required || signal.aborted) throw error
    }
  }
}

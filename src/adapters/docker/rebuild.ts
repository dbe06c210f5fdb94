// Rebuilds the cluster of a Compose project on empty disks, after a complete loss. `readComposeDeployment` plans the
// changes, and `deployComposeCluster` makes them:
//
// 1. Refuse if old data could get into the new cluster, from a disk or from a node that still runs.
// 2. Create the volumes and containers, check the disks again, and write the `rebuilding` marker.
// 3. Start the controllers or ZooKeeper servers, and wait until they have a leader.
// 4. Start the brokers, and wait until they are registered.
// 5. Remove the marker.
//
// If kdr is killed at any point, the next call continues with the remaining nodes.
import { createHash } from 'node:crypto'
import { compact, unique } from '../../collections.ts'
import { type KdrError, usageError } from '../../errors.ts'
import { advise, formatGoneCommand, kdrNext, type Message } from '../../model/advice.ts'
import { METADATA_LOG_DIR, mayBeUnmounted } from '../../model/disks.ts'
import { shellQuote } from '../../model/escaping.ts'
import { known } from '../../model/known.ts'
import type { ClusterNode, NodeVolume } from '../../model/node.ts'
import type { DeploymentChange, DeploymentPlan } from '../../model/rebuild.ts'
import type { DeployRequest } from '../../ports/platform.ts'
import { getMetadataLogDir, parseNodeEnvironment } from '../nodes/environment.ts'
import {
  deploymentChangedError,
  hasLeaderInQuorumState,
  isTopicPartitionFolder,
  isVolumeProvenEmpty,
  keepsClusterData,
  refusedChangeError,
} from '../system/platforms.ts'
import { createDependencyStarter, type DockerRebuild } from './applications.ts'
import { type ComposeClient, type ComposeService, mustComplete, resolveComposeFiles } from './compose.ts'
import { type DockerContainer, hasProcess, isContainerUp } from './containers.ts'
import { startContainer, waitForComposeServices } from './control.ts'
import { formatDockerPrefix } from './endpoint.ts'
import type { DockerEngine } from './engine.ts'
import { listDockerNodes } from './nodes.ts'
import { planOtherServices } from './other-services.ts'
import {
  createMissingExternals,
  describeExternal,
  findMissingExternals,
  isServiceUp,
  listDependencies,
  requireCreatableNetworks,
  startDependencies,
} from './prerequisites.ts'
import { describeFolder } from './project-folder.ts'
import { readRebuildMarkers, removeMarker, writeRebuildingMarker } from './rebuild-markers.ts'
import { listContainerDataPaths, openContainerReader } from './volumes.ts'

/** A node of the cluster, as its files and the engine describe it. */
interface DockerRebuildNode {
  readonly definition: ComposeService
  /** The node as the rest of kdr sees it, with its state and disks. */
  readonly view: ClusterNode
  readonly container: DockerContainer | null
}

/**
 * Returns whether all data on the disks can be from an unfinished rebuild. Such a cluster has no topics yet, so no disk
 * may have a partition. An unreadable disk is treated as if it had one.
 */
const hasOnlyRebuildData = async (
  engine: DockerEngine,
  nodes: readonly DockerRebuildNode[],
  signal: AbortSignal,
): Promise<boolean> => {
  const checks = nodes.map(async ({ container, view }) => {
    if (container === null) return view.volumes.every(isVolumeProvenEmpty)
    if (!view.roles.includes('broker')) return true
    // After an error, the made-up name `unread-0` counts as the folder of a partition.
    const listNames = async (path: string) =>
      (await openContainerReader(engine, container, path, signal))
        .names(path, isTopicPartitionFolder)
        .catch(() => ['unread-0'])
    const names = await Promise.all(listContainerDataPaths(container).map(listNames))
    signal.throwIfAborted()
    return !names.some((each) => each?.some(isTopicPartitionFolder) === true)
  })
  return (await Promise.all(checks)).every(Boolean)
}

/** Returns whether the operator has declared this disk lost, by its node's name, its broker id or its volume. */
const isDeclaredLost = (
  { view: { name, id, roles } }: DockerRebuildNode,
  { backing }: NodeVolume,
  lost: readonly string[],
): boolean =>
  lost.includes(name) ||
  (roles.includes('broker') && id.known && lost.includes(String(id.value))) ||
  (backing !== null && lost.includes(backing.claim))

const isVolumeFilled = (volume: NodeVolume): boolean => volume.state.known && !isVolumeProvenEmpty(volume)

const oldVolumeDataError = (
  { view }: DockerRebuildNode,
  { path, backing }: NodeVolume,
  why: string,
  hint: Message,
): KdrError =>
  refusedChangeError(`${path} of ${view.name}${backing === null ? '' : ` (${backing.claim})`} ${why}`, hint, 'old-data')

/**
 * Throws the refusal `old-data` if a disk may have data of the old cluster. `lost` has the values of `--gone`. They
 * excuse a disk that kdr cannot read, but never one on which it sees data. `before` has the nodes as they were before
 * kdr created their containers.
 */
const refuseOldVolumeData = (nodes: readonly DockerRebuildNode[], lost: readonly string[], before = nodes): void => {
  const disks = nodes.flatMap((node) => node.view.volumes.map((volume) => ({ node, volume })))
  // Of the disks with an unknown state, only these can be declared lost with `--gone`.
  const declarable = disks.filter(
    ({ node, volume: { state } }) => !state.known && (node.container === null || mayBeUnmounted(state)),
  )
  const goneCommand = formatGoneCommand([...lost, ...declarable.map(({ node }) => node.view.name)])
  for (const disk of disks) {
    const { node, volume } = disk
    const { state } = volume
    if (state.known) continue
    const isDeclarable = declarable.includes(disk)
    if (isDeclarable && isDeclaredLost(node, volume, lost)) continue
    const otherwise = isDeclarable
      ? advise`; if it is lost for good, start a new run: ${goneCommand}`
      : ', or an empty one in its place'
    throw oldVolumeDataError(node, volume, `may hold data: ${state.why}`, advise`Attach its disk${otherwise}`)
  }

  // If every disk was seen with data, the nodes still form one cluster, and only need to be started.
  if ([...before, ...nodes].every(({ view }) => view.volumes.every(isVolumeFilled))) return
  const withData = disks.find(({ volume }) => isVolumeFilled(volume))
  const hint = advise`${kdrNext('diagnose')} shows how to keep the data. If you do not need it, remove the container and the volume`
  if (withData !== undefined) throw oldVolumeDataError(withData.node, withData.volume, 'holds data', hint)
}

/**
 * Throws the refusal `still-running` if a node still runs although its disk is lost. Such a node would write the old
 * cluster's state to the new disk.
 */
const refuseSurvivingContainers = (engine: DockerEngine, nodes: readonly DockerRebuildNode[]): void => {
  const survivor = nodes.find(
    ({ container, view }) => container !== null && hasProcess(container) && view.volumes.some(isVolumeProvenEmpty),
  )
  if (survivor === undefined) return
  const { name } = survivor.view
  throw refusedChangeError(
    `${name} still runs, though its disk is lost`,
    `Stop it first: ${formatDockerPrefix(engine.endpoint)} stop ${shellQuote(name)}`,
    'still-running',
  )
}

// The code below plans a rebuild from those services of the Compose files that are brokers, controllers or ZooKeeper
// servers.

interface ComposeDeployment {
  readonly compose: ComposeClient
  readonly containers: readonly DockerContainer[]
  readonly nodes: readonly DockerRebuildNode[]
  /** Every service of the files, except those of other clusters. */
  readonly services: readonly ComposeService[]
  /** The services of profiles that the project does not use. */
  readonly dormant: readonly ComposeService[]
  /** The applications that kdr has stopped. */
  readonly held: readonly string[]
  readonly plan: DeploymentPlan
}

const SECRET_KEY_PATTERN = /pass|secret|key|token|credential|jaas|auth/i

/** Returns, as diff lines, how a container would change if it were recreated. Values that may be secrets are hidden. */
const diffContainer = ({ definition, container }: DockerRebuildNode): readonly string[] => {
  if (container === null) return []
  const image = container.inspected.Config.Image
  const variables = parseNodeEnvironment(container.inspected.Config.Env)
  const changed = [...definition.variables].filter(([key, value]) => variables.get(key) !== value)
  const formatVariable = (key: string, value: string) =>
    `${key}=${SECRET_KEY_PATTERN.test(key) ? '(not shown)' : value}`
  return [
    ...(image === definition.image ? [] : [`-image: ${image}`, `+image: ${definition.image}`]),
    ...changed.flatMap(([key, value]) => {
      const before = variables.get(key)
      return compact([before !== undefined && `-${formatVariable(key, before)}`, `+${formatVariable(key, value)}`])
    }),
  ]
}

const isGone = ({ state }: NodeVolume): boolean => state.known && state.value === 'gone'

const listContainerChanges = (node: DockerRebuildNode): readonly DeploymentChange[] => {
  const { view, container } = node
  if (container !== null && isContainerUp(container)) return []
  const gone = view.volumes.filter(isGone).flatMap(({ backing }) => backing?.claim ?? [])
  return [
    ...unique(gone).map((volume): DeploymentChange => ({ what: `volume ${volume}`, change: 'create', diff: [] })),
    { what: `node ${view.name}`, change: container === null ? 'create' : 'change', diff: diffContainer(node) },
  ]
}

const listStoppedDefinitions = (nodes: readonly DockerRebuildNode[]): readonly ComposeService[] =>
  nodes.filter(({ container }) => container === null || !isContainerUp(container)).map(({ definition }) => definition)

/**
 * Returns the services that must start before the stopped nodes. A completed job runs again, because it may prepare the
 * new disk. An application that kdr has stopped is left out, unless the node waits for it to complete.
 */
const listNodePrerequisites = (
  { services, dormant, held }: Omit<ComposeDeployment, 'plan'>,
  nodes: readonly DockerRebuildNode[],
) => {
  const stopped = listStoppedDefinitions(nodes)
  const dependencies = listDependencies(
    services,
    stopped,
    (each) => mustComplete(each) || !held.includes(each.service),
    dormant,
  )
  return { dependencies, definitions: [...stopped, ...dependencies.map(({ definition }) => definition)] }
}

const planPrerequisites = async (
  engine: DockerEngine,
  deployment: Omit<ComposeDeployment, 'plan'>,
  signal: AbortSignal,
): Promise<readonly DeploymentChange[]> => {
  const { nodes, containers } = deployment
  const { dependencies, definitions } = listNodePrerequisites(deployment, nodes)
  const missing = await findMissingExternals(engine, definitions, signal)
  requireCreatableNetworks(engine, missing)
  const down = unique(dependencies.map(({ service }) => service)).filter((each) => !isServiceUp(each, containers))
  return [
    ...missing.map((each): DeploymentChange => ({ what: describeExternal(each), change: 'create', diff: [] })),
    ...down.map((name): DeploymentChange => {
      const change = containers.some(({ service }) => service === name) ? 'change' : 'create'
      return { what: `service ${name}, which starts before the nodes that depend on it`, change, diff: [] }
    }),
  ]
}

/**
 * Returns a hash of the service definitions, with which kdr notices a change after the operator has seen the plan. The
 * progress of the rebuild does not affect it.
 */
const computeServicesDigest = (services: readonly ComposeService[]): string =>
  createHash('sha256')
    .update(JSON.stringify(services.map(({ service, definition }) => [service, definition]).sort()))
    .digest('hex')

/**
 * Reads the Compose files and the current containers, and plans the rebuild. It changes nothing. Throws the usage error
 * `no-deployment` or `bad-deployment` if the files are missing or have no cluster. Unless `isPlaced`, it reads the
 * files as they would be on a machine without the project's usual folder.
 */
export const readComposeDeployment = async (
  context: DockerRebuild,
  files: readonly string[],
  signal: AbortSignal,
  isPlaced = true,
): Promise<ComposeDeployment> => {
  const { engine, project, readSnapshot, getCompose } = context
  const paths = files.flatMap(resolveComposeFiles)
  const compose = getCompose(project, paths, isPlaced)
  const current = await readSnapshot(signal)
  const { services: defined, dormant = [] } = paths.length === 0 ? current : await context.readServices(compose, signal)
  if (!defined.known) {
    const hint = defined.hint ?? 'Run kdr on a machine that has compose and the files, and name them: --deployment PATH'
    throw usageError(
      `cannot read the compose files of ${project}: ${defined.why}`,
      hint,
      paths.length === 0 ? 'no-deployment' : 'bad-deployment',
    )
  }

  const ofCluster = defined.value.filter(({ service }) => !current.foreign?.has(service))
  const nodeServices = ofCluster.filter(keepsClusterData)
  const source = paths.length === 0 ? `the compose files of ${project}` : paths.join(', ')
  if (nodeServices.length === 0)
    throw usageError(
      `${source}: no service is a broker, controller or ZooKeeper server`,
      'Name the compose file of the cluster. If it is this one, name its nodes below platform.docker in the configuration: ' +
        'roles: { broker: [SERVICE], controller: [SERVICE] }',
      'bad-deployment',
    )

  const views = await listDockerNodes({ ...current, services: defined }, signal)
  const nodes = nodeServices.flatMap((definition): readonly DockerRebuildNode[] => {
    const container = current.containers.find(({ service }) => service === definition.service) ?? null
    const view = views.find(({ name }) => name === (container?.name ?? definition.name))
    return view === undefined ? [] : [{ definition, view, container }]
  })

  const { rebuilding, held } = await readRebuildMarkers(engine, project, signal)
  // A rebuild has begun if an earlier call has left its marker, and no disk has data that could be older.
  const begun = rebuilding && (await hasOnlyRebuildData(engine, nodes, signal))
  const deployment = {
    compose,
    containers: current.containers,
    nodes,
    services: ofCluster,
    dormant,
    held: held.map(({ application }) => application),
  }

  const changes = [...(await planPrerequisites(engine, deployment, signal)), ...nodes.flatMap(listContainerChanges)]
  // All nodes run, but kdr was interrupted before it saw the brokers registered. The only change that remains is to
  // wait for that, and then to remove the marker.
  const remaining: readonly DeploymentChange[] =
    begun && changes.length === 0
      ? [{ what: 'its note that the brokers are not registered yet', change: 'change', diff: [] }]
      : []
  const foreignVolumes = unique(nodes.flatMap(({ view }) => view.foreignVolumes ?? []))
  const folder = await compose.locate(current.containers, signal)
  const plan = {
    source,
    ...(folder && { folder: describeFolder(folder, nodeServices, engine.endpoint.kind === 'socket') }),
    digest: computeServicesDigest(nodeServices),
    changes: [...changes, ...remaining],
    ...(begun ? { begun: true as const } : {}),
    ...(foreignVolumes.length > 0 && { skipped: foreignVolumes }),
    ...planOtherServices(
      { ...current, services: known(ofCluster, defined.by), dormant },
      deployment.held,
      await compose.format(current.containers, context.formatDocker(), signal),
    ),
  }
  return { ...deployment, plan }
}

/**
 * Returns whether a controller or ZooKeeper server has seen an election, judged by its files. A controller stores its
 * leader (QuorumStateStore), and a ZooKeeper server the epoch of each election (QuorumPeer).
 */
const hasElected = async (
  { engine, findContainer }: DockerRebuild,
  { view }: DockerRebuildNode,
  isStandalone: boolean,
  signal: AbortSignal,
): Promise<boolean> => {
  // The container is looked up again, because kdr can identify the folders of some containers only once their server
  // runs.
  const container = await findContainer(view.name, signal)
  if (container === null) return false

  const read = async (path: string, file: string) =>
    (await openContainerReader(engine, container, path, signal)).text(`${path}/${file}`)
  const paths = listContainerDataPaths(container)
  if (!container.roles.includes('zookeeper')) {
    const folder = getMetadataLogDir(container.env) ?? paths[0] ?? ''
    return hasLeaderInQuorumState((await read(folder, `${METADATA_LOG_DIR}/quorum-state`)) ?? '')
  }

  // A single ZooKeeper server holds no election.
  if (isStandalone) return true
  const epochs = await Promise.all(paths.map((path) => read(path, 'version-2/currentEpoch')))
  return epochs.some((epoch) => Number(epoch ?? 0) > 0)
}

const startNodeContainers = async (
  { engine }: DockerRebuild,
  nodes: readonly DockerRebuildNode[],
  signal: AbortSignal,
): Promise<void> => {
  const down = nodes.flatMap(({ container }) => (container === null || hasProcess(container) ? [] : [container]))
  await Promise.all(
    down.map((container) => startContainer(engine, { name: container.name, uid: null }, container, signal)),
  )
}

/**
 * Starts the quorum and then the brokers, each after their dependencies. It waits for a leader in between, because a
 * broker that starts without one exits after 18 s (ZooKeeper) or 1 min (KRaft).
 */
const startCluster = async (
  context: DockerRebuild,
  deployment: ComposeDeployment,
  { registered }: DeployRequest,
  signal: AbortSignal,
): Promise<void> => {
  const { nodes, compose } = deployment
  const quorum = nodes.filter(({ view: { roles } }) => roles.includes('zookeeper') || roles.includes('controller'))
  const brokers = nodes.filter(({ view: { roles } }) => roles.includes('broker'))
  const names = (some: readonly DockerRebuildNode[]) => some.map(({ definition }) => definition.service)
  const starter = createDependencyStarter(context, compose, signal)

  const ofQuorum = listNodePrerequisites(deployment, quorum).dependencies
  await startDependencies(starter, ofQuorum, signal)
  await startNodeContainers(context, quorum, signal)
  for (const node of quorum)
    await waitForComposeServices(
      context,
      names([node]),
      () => hasElected(context, node, quorum.length === 1, signal),
      signal,
    )

  const plainBrokers = brokers.filter((node) => !quorum.includes(node))
  const ofBrokers = listNodePrerequisites(deployment, plainBrokers).dependencies.filter(({ service, condition }) =>
    ofQuorum.every((each) => each.service !== service || each.condition !== condition),
  )
  await startDependencies(starter, ofBrokers, signal)
  await startNodeContainers(context, plainBrokers, signal)
  if (registered !== undefined) await waitForComposeServices(context, names(brokers), registered, signal)
}

/**
 * Rebuilds the cluster as the header of this file describes. Applications are not started, because their data is not
 * restored yet. Throws the refusals `deployment-changed`, `old-data` and `still-running`, and `start-failed` if a node
 * does not come up.
 */
export const deployComposeCluster = async (
  context: DockerRebuild,
  files: readonly string[],
  request: DeployRequest,
  signal: AbortSignal,
): Promise<void> => {
  const { digest, lost = [] } = request
  const deployment = await readComposeDeployment(context, files, signal)
  const { compose, containers, nodes, plan } = deployment
  if (plan.digest !== digest) throw deploymentChangedError(`${plan.source}: changed since it was shown`)

  // If an earlier call has begun the rebuild, the data on the disks is the new cluster's own.
  const begun = plan.begun === true
  if (!begun) {
    refuseOldVolumeData(nodes, lost)
    refuseSurvivingContainers(context.engine, nodes)
  }

  await createMissingExternals(context.engine, listNodePrerequisites(deployment, nodes).definitions, signal)
  // All containers are created before the final check of the disks, because kdr may need a container to read a volume.
  // Stopped ones are included, so that Compose recreates them if their definition has changed.
  const toCreate = nodes
    .filter(({ container }) => container === null || (!begun && !hasProcess(container)))
    .map(({ definition }) => definition.service)
  if (toCreate.length > 0) await compose.create(toCreate, containers, signal)
  const created = await readComposeDeployment(context, files, signal)
  if (!begun) {
    refuseOldVolumeData(created.nodes, lost, nodes)
    await writeRebuildingMarker(context.engine, context.project, signal)
  }

  await startCluster(context, created, request, signal)
  await removeMarker(context.engine, context.project, 'rebuilding', signal)
}

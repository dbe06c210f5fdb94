// Keeps track of the containers and services of one Compose project, and finds the container or the disks of a node.
import { dirname } from 'node:path'
import { compact } from '../../collections.ts'
import { onCode, usageError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { mapKnown } from '../../model/known.ts'
import type { NodeExitStatus } from '../../model/node.ts'
import type { NodeRef, RebuildServices } from '../../ports/platform.ts'
import type { BrokerDisks } from '../log-dir/copy-replicas.ts'
import { openLocalShell } from '../log-dir/data-files.ts'
import { createListenerChoice, type ListenerChoice } from '../nodes/listeners.ts'
import { unknownNodeNameError } from '../system/platforms.ts'
import type { ProgramEnv } from '../system/programs.ts'
import { type DiskWork, needsContainerError, withAbsentDisks } from './absent-volumes.ts'
import { type DockerRebuild, listBrokerAddresses, listServices } from './applications.ts'
import { findForeignServices, isBrokerService } from './clusters.ts'
import {
  type ComposeClient,
  type ComposePlacement,
  type ComposeService,
  type FolderQuery,
  findLabelledFolder,
  openCompose,
} from './compose.ts'
import type { DockerContainer } from './containers.ts'
import { recheckContainer } from './control.ts'
import { withBrokerDisks } from './data-dirs.ts'
import { createDockerDialer } from './dial.ts'
import { formatDockerPrefix, resolveDockerEndpoint } from './endpoint.ts'
import { openDockerEngine } from './engine.ts'
import { type IdentitySettings, ProjectIdentifier } from './identity/identifier.ts'
import { createContainerInventory } from './inventory.ts'
import { findAbsentServices } from './nodes.ts'
import { createServiceSelector, type ProjectBackups } from './profiles.ts'
import { chooseProjectFolder, createMountedFolders } from './project-folder.ts'
import { type ComposeSnapshot, createContainerDiskReader } from './volumes.ts'

/**
 * The containers and services as kdr last read them. Printed commands take container and network names from here.
 * Before the first reading, they have only the names that their caller passes.
 */
export interface LastContainerList {
  readonly all: readonly DockerContainer[]
  /** The services that have no container. */
  readonly absent: readonly ComposeService[]
  readonly snapshot?: ComposeSnapshot
}

export interface DockerSettings extends IdentitySettings {
  /** The cluster's name in the configuration. */
  readonly cluster: string
  /** Compose's project name, as in its labels; containers may have other names. */
  readonly project: string
  /**
   * The engine, as in DOCKER_HOST. If null, `context` or else the environment chooses it, as for the docker command.
   */
  readonly host: string | null
  readonly context: string | null
  /** The absolute paths of the Compose files. If empty, kdr uses the files that the containers' labels name. */
  readonly files: readonly string[]
  /** Absolute paths of files or folders, which kdr uses if the Compose files above are not on this machine. */
  readonly deployment?: readonly string[]
  /** Chooses the cluster, if the project has several. */
  readonly bootstrap?: readonly string[]
  readonly listeners?: ListenerChoice
  readonly backups?: ProjectBackups
  readonly env: ProgramEnv
}

/** Returns a function that formats a docker command line for this engine. */
export const createDockerFormatter = ({
  host,
  context,
}: Pick<DockerSettings, 'host' | 'context'>): ((...argv: readonly string[]) => string) => {
  const docker = [
    'docker',
    ...(host === null ? [] : ['--host', host]),
    ...(context === null ? [] : ['--context', context]),
  ]
  return (...argv) => [...docker, ...argv].map(shellQuote).join(' ')
}

/** Opens the engine and the Compose files of a project, and connects to nothing until the first call. */
export const openComposeProject = (settings: DockerSettings) => {
  const { cluster, project, host, context, files, env, deployment = [], listeners = createListenerChoice() } = settings
  const engine = openDockerEngine(resolveDockerEndpoint({ host, context }, env))
  const inventory = createContainerInventory(engine, project)
  const identifier = new ProjectIdentifier(engine, settings)
  const selector = createServiceSelector(project, identifier, settings.backups)
  const identifiedInventory = identifier.decorate(inventory)
  const identify = async (all: readonly DockerContainer[], signal: AbortSignal) =>
    (await identifier.identify(all, signal)).containers
  const composeClients = new Map<string, ComposeClient>()

  /** The folder that the backup of a rebuild names, or else the newest backup. undefined: not read yet. */
  let savedFolder: string | null | undefined
  const readSavedFolder = async ({ files: named, readServices }: FolderQuery): Promise<string | null> => {
    if (savedFolder) return savedFolder
    const services = await readServices(dirname(named[0] ?? ''))
    const addresses = listBrokerAddresses(listServices({ containers: [], services }, project))
    // The answer is kept, so that a slow store cannot move the project between a question and its step.
    savedFolder ??= (await settings.backups?.readNewest(addresses))?.folder
    return savedFolder ?? null
  }

  const placement: ComposePlacement = {
    choose: async (query, containers) => {
      const labelled = findLabelledFolder(containers)
      return chooseProjectFolder(query, {
        labelled,
        saved: labelled === null ? await readSavedFolder(query) : (savedFolder ?? null),
      })
    },
    prepare: (folder, services) => engine.endpoint.kind === 'socket' && createMountedFolders(folder, services),
  }

  const getCompose: DockerRebuild['getCompose'] = (projectName, otherFiles, isPlaced = otherFiles.length === 0) => {
    const key = JSON.stringify([projectName, otherFiles, isPlaced])
    const isOwn = projectName === project
    const sources = otherFiles.length === 0 && isOwn ? { files, deployment } : { files: otherFiles, deployment: [] }
    const client =
      composeClients.get(key) ??
      openCompose(projectName, sources, engine.endpoint, env, isOwn && isPlaced ? placement : undefined)
    composeClients.set(key, client)
    return client
  }

  const compose = getCompose(project, [])
  const readDisk = createContainerDiskReader(engine)
  const exits = new Map<string, NodeExitStatus>()
  let last: LastContainerList = { all: [], absent: [] }
  const absentNames = () => last.absent.flatMap(({ name, service, hostname }) => compact([name, service, hostname]))

  const readSnapshot = async (signal: AbortSignal, list = inventory.inspectAll): Promise<ComposeSnapshot> => {
    const [engineInfo, listed] = await Promise.all([engine.info(signal), list(signal)])
    identifier.prefetch(listed)
    const selected = await selector.select(listed, await compose.readServices(listed, signal), signal)
    const { containers, services } = selected
    if (containers.length === 0 && !services.known) {
      const message =
        `the engine at ${engine.endpoint.host} has no container of the compose project ${project}, ` +
        'and kdr cannot read its compose files'
      const hint =
        services.hint ??
        `${formatDockerPrefix(engine.endpoint)} compose ls --all lists the projects. ` +
          'If the containers are gone, add --deployment with the compose file'
      throw usageError(`${message}: ${services.why}`, hint, 'no-such-project')
    }

    // If the project has several clusters, the services of the others are foreign, and are left out.
    const foreign = findForeignServices(listServices({ containers, services }, project), settings.bootstrap ?? [])
    const isOwn = ({ service }: { readonly service: string }) => !foreign.has(service)
    const ofCluster = { containers: containers.filter(isOwn), services: mapKnown(services, (all) => all.filter(isOwn)) }

    const commands = { docker: formatDocker(), compose: await compose.format(listed, formatDocker(), signal) }
    const backups = settings.backups && { listBackedUpIds: settings.backups.listClusterIds }
    const snapshot = {
      engine,
      engineInfo,
      ...selected,
      ...ofCluster,
      ...backups,
      foreign,
      listeners,
      readDisk,
      exits,
      commands,
    }
    last = { all: ofCluster.containers, absent: findAbsentServices(ofCluster.services, ofCluster.containers), snapshot }
    return snapshot
  }

  /**
   * Returns the project's name for the cluster's identity. If the project has several clusters, the name also says
   * which, so that each has its own lock and its own history of runs.
   */
  const describeProject = async (signal: AbortSignal): Promise<string> => {
    if (!settings.bootstrap?.length) return project
    const snapshot =
      last.snapshot ?? (await readSnapshot(signal, inventory.update).catch(onCode(null, 'no-such-project')))
    if (!snapshot?.foreign?.size) return project
    const brokers = listServices(snapshot, project).filter(isBrokerService)
    return `${project} (cluster of ${brokers.map(({ service }) => service).sort()[0]})`
  }

  // Printed commands name the current context too, because it may change before the operator pastes them.
  const commandSettings = { ...settings, context: engine.endpoint.context ?? context }
  const formatDocker = createDockerFormatter(commandSettings)

  /**
   * Finds a node's current container. If Docker has it, the Compose files are not read, because that takes seconds in
   * which the container may change.
   */
  const find = async (
    name: string,
    signal: AbortSignal,
  ): Promise<LastContainerList & { readonly container: DockerContainer | null }> => {
    const present = await identify(await inventory.inspectAll(signal), signal)
    const existing = present.find((each) => each.name === name)
    if (existing !== undefined) return { container: existing, all: present, absent: [] }
    const { containers: all } = await readSnapshot(signal)
    const { absent } = last
    const container = all.find((each) => each.name === name) ?? null
    if (container !== null || absent.some((each) => each.name === name)) return { container, all, absent }
    throw unknownNodeNameError(cluster, name, [...all, ...absent])
  }

  /**
   * Finds a node's container from the cache, or null if it has none. Reads of logs and disks use this, because they
   * come right after kdr has inspected all containers.
   */
  const findSurveyed = async (name: string, signal: AbortSignal): Promise<DockerContainer | null> =>
    (await identify(await inventory.update(signal), signal)).find((each) => each.name === name) ??
    (last.absent.some((each) => each.name === name) ? null : (await find(name, signal)).container)

  const readServices: DockerRebuild['readServices'] = async (other, signal) => {
    const listed = await inventory.update(signal)
    return selector.select(listed, await other.readServices(listed, signal), signal)
  }

  const rebuildContext: DockerRebuild = {
    engine,
    project,
    readSnapshot,
    readServices,
    findContainer: findSurveyed,
    getCompose,
    formatDocker,
  }

  const requireContainer = async (name: string, signal: AbortSignal): Promise<DockerContainer> => {
    const container = await findSurveyed(name, signal)
    if (container === null) throw needsContainerError(engine, name)
    return container
  }

  /** Works on a node's disks, also if its container was removed. */
  const reachDisks = async <T>(name: string, mode: 'ro' | 'rw', signal: AbortSignal, work: DiskWork<T>): Promise<T> => {
    const container = await findSurveyed(name, signal)
    if (container !== null) return work.inContainer(container)
    const service = last.absent.find((each) => each.name === name)
    if (service === undefined) throw needsContainerError(engine, name)
    return withAbsentDisks(engine, service, mode, work, signal)
  }

  const withDisks = <T>(
    name: string,
    mode: 'ro' | 'rw',
    signal: AbortSignal,
    work: (disks: BrokerDisks) => Promise<T>,
  ) =>
    reachDisks(name, mode, signal, {
      inContainer: (container) => withBrokerDisks(engine, container, mode, signal, work),
      onHost: (paths) => work({ run: openLocalShell(signal), paths }),
    })

  /**
   * Finds a node's container right before a change. Throws `member-changed` if it has started or stopped since `ref`.
   */
  const findUnchanged = async (ref: NodeRef, signal: AbortSignal) =>
    recheckContainer(engine, ref, (await find(ref.name, signal)).container, signal)

  return {
    engine,
    compose,
    commandSettings,
    formatDocker,
    rebuildContext,
    getLast: () => last,
    readSnapshot,
    describeProject,
    find,
    findSurveyed,
    findUnchanged,
    requireContainer,
    reachDisks,
    withDisks,
    useForRebuild: (services: RebuildServices) => {
      savedFolder = services.folder ?? savedFolder
      selector.useForRebuild(services)
    },
    createDialer: (bootstrap?: readonly string[]) =>
      createDockerDialer(engine, identifiedInventory, absentNames, bootstrap),
    readFolder: async (signal: AbortSignal) =>
      findLabelledFolder(await identify(await inventory.update(signal), signal)),
    listNodesToSave: async (signal: AbortSignal) => {
      await identify(await inventory.update(signal), signal)
      return identifier.listSeenNodes()
    },
    close: async () => {
      inventory.close()
      identifier.close()
      engine.close()
    },
  }
}

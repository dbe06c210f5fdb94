// Implements kdr's platform interfaces (`PlatformReader` and `PlatformWriter`) for a cluster in one Docker Compose
// project. It also builds the docker commands that kdr prints for the operator.

import { compact } from '../../collections.ts'
import { KdrError, onCode, usageError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { findToolImage, KAFKA_TOOL_ENV_PREFIX, pipeToolInput } from '../../model/kafka-tools.ts'
import { mapKnown } from '../../model/known.ts'
import type { NodeExitStatus } from '../../model/node.ts'
import type { NodeRef, PlatformCommands, PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import { readCleanerLogByShell } from '../log-dir/cleaner-log.ts'
import { type BrokerDisks, copyReplicasByShell } from '../log-dir/copy-replicas.ts'
import { moveAsideByShell, openLocalShell, readDataFilesByShell } from '../log-dir/data-files.ts'
import { deleteLogDirLeftovers } from '../log-dir/disk-usage.ts'
import { listLocalMetadataDir, readMetadataLog } from '../log-dir/metadata-log.ts'
import { readLogDirReplicas } from '../log-dir/replicas.ts'
import { isLoopbackAddress, listNodeAddresses } from '../nodes/environment.ts'
import { createListenerChoice, type ListenerChoice } from '../nodes/listeners.ts'
import { addServerArgs, rejectUnsupported, toGraceSeconds, unknownNodeNameError } from '../system/platforms.ts'
import type { ProgramEnv } from '../system/programs.ts'
import { type DiskWork, needsContainerError, withAbsentDisks } from './absent-volumes.ts'
import {
  type DockerRebuild,
  holdDockerApplication,
  listDockerApplications,
  listServices,
  prepareDockerApplication,
  releaseDockerApplication,
} from './applications.ts'
import { findForeignServices, isBrokerService } from './clusters.ts'
import { type ComposeClient, type ComposeService, listVisibleServices, openCompose } from './compose.ts'
import {
  COMPOSE_PROJECT_LABEL,
  type DockerContainer,
  execInContainer,
  execInContainerRaw,
  findMissingNetworks,
} from './containers.ts'
import { recheckContainer, reconnectContainer, startContainer, stopContainer } from './control.ts'
import {
  copyContainerData,
  installContainerMetadataLog,
  measureContainerDisks,
  placeFilesInContainer,
  resolveDataHostPaths,
  withBrokerDisks,
  withContainerShell,
} from './data-dirs.ts'
import { createDockerDialer } from './dial.ts'
import { formatDockerPrefix, resolveDockerEndpoint } from './endpoint.ts'
import { openDockerEngine } from './engine.ts'
import { forecastComposeApplications } from './forecast.ts'
import { type IdentitySettings, ProjectIdentifier } from './identity/identifier.ts'
import { createContainerInventory } from './inventory.ts'
import { listProjectEvents, readContainerLog } from './logs.ts'
import { findLooseDockerVolumes } from './loose-volumes.ts'
import { findAbsentServices, listDockerNodes, listDockerPrecautions, listServiceAddresses } from './nodes.ts'
import { findComposeObstacles } from './obstacles.ts'
import { listRunningServices, startComposeService } from './other-services.ts'
import { createServiceSelector, type ProjectBackups } from './profiles.ts'
import { readContainerMetadataLog, readContainerReplicas } from './read-logs.ts'
import { deployComposeCluster, readComposeDeployment } from './rebuild.ts'
import { type ComposeSnapshot, createContainerDiskReader } from './volumes.ts'

/**
 * The containers and services as kdr last read them. Printed commands take container and network names from here.
 * Before the first reading, they have only the names that their caller passes.
 */
interface LastContainerList {
  readonly all: readonly DockerContainer[]
  /** The services that have no container. */
  readonly absent: readonly ComposeService[]
  readonly snapshot?: ComposeSnapshot
}

interface DockerSettings extends IdentitySettings {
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

/**
 * Returns how to call a Kafka tool in a broker's container. Bitnami's tools end in `.sh`, and Confluent's do not.
 * Apache's image, which kdr recognises by its command, has them outside the PATH.
 */
const resolveContainerToolPath = (tool: string, broker: DockerContainer | undefined): string => {
  if (broker?.env.has('BITNAMI_APP_NAME')) return `${tool}.sh`
  return broker?.inspected.Config.Cmd?.includes('/etc/kafka/docker/run') ? `/opt/kafka/bin/${tool}.sh` : tool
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

const buildDockerCommands = (
  { project, host, context, files }: DockerSettings,
  last: () => LastContainerList,
): PlatformCommands => {
  const formatDocker = createDockerFormatter({ host, context })

  const composeUp = (service: string) =>
    formatDocker(
      'compose',
      '-p',
      project,
      ...files.flatMap((file) => ['-f', file]),
      'up',
      '-d',
      '--no-deps',
      '--no-recreate',
      service,
    )

  const stop = (nodeName: string, grace: number) =>
    formatDocker('stop', '--time', String(toGraceSeconds(grace)), nodeName)

  const start = (nodeName: string) => {
    const absent = last().absent.find(({ name }) => name === nodeName)
    return absent === undefined ? formatDocker('start', nodeName) : composeUp(absent.service)
  }

  const listRunning = (role: 'broker' | 'zookeeper') =>
    last().all.filter(({ roles, status }) => roles.includes(role) && status === 'running')
  return {
    list: () => formatDocker('ps', '--all', '--filter', `label=${COMPOSE_PROJECT_LABEL}=${project}`),
    logs: (nodeName) => formatDocker('logs', '--tail', '200', nodeName),
    stop,
    start,
    restart: (nodeName, grace) => `${stop(nodeName, grace)} && ${start(nodeName)}`,
    exec: (nodeName, argv) => formatDocker('exec', nodeName, ...argv),
    cli: (args) => `${formatDocker()} ${args}`,
    reconnect: (nodeName) => {
      const { all } = last()
      const container = all.find(({ name }) => name === nodeName)
      const missing = container === undefined ? [] : findMissingNetworks(container, all)
      const aliases = ['--alias', container?.service ?? nodeName, '--alias', nodeName]
      return (missing.length > 0 ? missing : [`${project}_default`])
        .map((network) => formatDocker('network', 'connect', ...aliases, network, nodeName))
        .join('; ')
    },
    // The images' own entrypoints format an empty disk.
    format: () => null,
    kafka: (tool, args, input, node) => {
      const [broker] = listRunning('broker')
      const { snapshot } = last()
      const addresses = snapshot && broker ? listServiceAddresses(snapshot, broker) : []
      // The tool runs in the container, where a loopback address reaches no other broker.
      const bootstrap =
        addresses.find((each) => !isLoopbackAddress(each)) ?? addresses[0] ?? `${broker?.service ?? '<broker>'}:9092`
      const zookeeper = listRunning('zookeeper').flatMap(({ env, roles, service }) =>
        listNodeAddresses(env, roles, service),
      )
      const name = node ?? broker?.name ?? 'BROKER'
      const container = last().all.find((each) => each.name === name) ?? broker
      const image = findToolImage(container?.inspected.Config.Image ?? '')
      const command = [
        image ? `/opt/kafka/bin/${tool}.sh` : resolveContainerToolPath(tool, container),
        ...addServerArgs(tool, args, bootstrap, zookeeper.join(',')),
      ]
      const exec = formatDocker(
        image ? 'run' : 'exec',
        ...(input === undefined ? [] : ['-i']),
        ...(image ? ['--rm', '--network', `container:${name}`, '--volumes-from', `${name}:ro`, image] : [name]),
        ...KAFKA_TOOL_ENV_PREFIX,
      )
      return pipeToolInput(`${exec} ${command.map(shellQuote).join(' ')}`, input)
    },
  }
}

/**
 * Opens one Compose project, and connects to nothing until the first call. Throws `docker-endpoint-invalid`.
 *
 * Calls throw `docker-unreachable`, which says nothing about the nodes, and `docker-refused`. They also throw the usage
 * errors `no-such-project`, `cluster-ambiguous` and `no-such-member`.
 */
export const openDocker = (settings: DockerSettings): PlatformReader & PlatformWriter => {
  const { cluster, project, host, context, files, env, deployment = [], listeners = createListenerChoice() } = settings
  const engine = openDockerEngine(resolveDockerEndpoint({ host, context }, env))
  const inventory = createContainerInventory(engine, project)
  const identifier = new ProjectIdentifier(engine, settings)
  const selector = createServiceSelector(project, identifier, settings.backups)
  const identifiedInventory = identifier.decorate(inventory)
  const identify = async (all: readonly DockerContainer[], signal: AbortSignal) =>
    (await identifier.identify(all, signal)).containers
  const composeClients = new Map<string, ComposeClient>()

  /** Returns the cached Compose client for a project. It uses `otherFiles`, or else the project's own files. */
  const getCompose = (projectName: string, otherFiles: readonly string[]): ComposeClient => {
    const key = JSON.stringify([projectName, otherFiles])
    const sources =
      otherFiles.length === 0 && projectName === project ? { files, deployment } : { files: otherFiles, deployment: [] }
    const client = composeClients.get(key) ?? openCompose(projectName, sources, engine.endpoint, env)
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

    const formatCommands = async () => ({
      docker: formatDocker(),
      compose: await compose.format(containers, formatDocker()),
    })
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
      formatCommands,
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

  const createFileReader =
    (mode: 'ro' | null): PlatformReader['dataFiles'] =>
    async (name, paths, signal) =>
      withContainerShell(
        engine,
        await requireContainer(name, signal),
        mode,
        (run, resolve) => readDataFilesByShell(run, paths, resolve),
        signal,
      )

  return {
    kind: 'docker',
    commands: buildDockerCommands(commandSettings, () => last),
    identity: async (signal) => ({
      platform: 'docker',
      cluster,
      identity: `compose project ${await describeProject(signal)} on engine ${(await engine.info(signal)).id}`,
    }),
    members: async (signal) => listDockerNodes(await readSnapshot(signal), signal),
    logs: async (nodeName, options, signal) => {
      const container = await findSurveyed(nodeName, signal)
      // Docker removes the log with the container.
      return container === null ? [] : readContainerLog(engine, container, options, signal)
    },
    cleanerLog: async (nodeName, tail, signal) => {
      const container = await requireContainer(nodeName, signal)
      return readCleanerLogByShell((argv) => execInContainerRaw(engine, container, argv, signal), null, tail)
    },
    archiveDataDirs: async (nodeName, signal) =>
      copyContainerData(engine, await requireContainer(nodeName, signal), signal),
    replicas: (nodeName, signal) =>
      reachDisks(nodeName, 'ro', signal, {
        inContainer: (container) => readContainerReplicas(engine, container, signal),
        onHost: async (folders) => (await Promise.all(folders.map(readLogDirReplicas))).flat(),
      }),
    dataFiles: createFileReader(null),
    inspectDataFiles: createFileReader('ro'),
    moveAside: async (ref, entries, signal) => {
      const current = await findUnchanged(ref, signal)
      if (current === null) throw notRunningError(ref.name, 'it has no container')
      return withContainerShell(
        engine,
        current,
        'rw',
        (run, resolve) => moveAsideByShell(run, entries, resolve),
        signal,
      )
    },
    copyReplicas: async ({ from, to, ...request }, signal) => {
      const requireStopped = () => Promise.all([from, to].map((ref) => findUnchanged(ref, signal)))
      return withDisks(from.name, 'ro', signal, (read) =>
        withDisks(to.name, 'rw', signal, (write) => copyReplicasByShell(read, { ...write, requireStopped }, request)),
      )
    },
    metadataLog: (nodeName, previous, signal) =>
      reachDisks(nodeName, 'ro', signal, {
        inContainer: (container) => readContainerMetadataLog(engine, container, previous, signal),
        onHost: ([folder]) => readMetadataLog(() => listLocalMetadataDir(folder), previous, signal),
      }),
    events: async (since, signal) => listProjectEvents(await readSnapshot(signal), project, since, signal),
    dial: createDockerDialer(engine, identifiedInventory, absentNames),
    // `dial` is for addresses that the user gave. For those that a node advertises, dial.ts is stricter about loopback.
    dialAdvertised: createDockerDialer(engine, identifiedInventory, absentNames, settings.bootstrap ?? []),
    precautions: async (signal) => listDockerPrecautions((await readSnapshot(signal)).containers, formatDocker),
    // Docker has no permissions of its own: a user who reaches the engine may do everything.
    permissions: async () => [],
    close: async () => {
      inventory.close()
      identifier.close()
      engine.close()
    },
    stop: async (ref, { grace }, signal) => {
      const current = await findUnchanged(ref, signal)
      if (current !== null) await stopContainer(engine, current, grace, signal)
    },
    start: async (ref, signal) => {
      const { container, all, absent } = await find(ref.name, signal)
      const current = await recheckContainer(engine, ref, container, signal)
      if (current !== null) return startContainer(engine, ref, current, signal)
      await compose.up(absent.find(({ name }) => name === ref.name)?.service ?? ref.name, all, signal)
    },
    reconnect: async (ref, signal) => {
      const { container, all } = await find(ref.name, signal)
      const definition = listVisibleServices(await compose.readServices(all, signal)).find(
        ({ service }) => service === container?.service,
      )
      const current = await recheckContainer(engine, ref, container, signal)
      if (current === null) throw notRunningError(ref.name, 'it has no container')
      await reconnectContainer(engine, current, all, definition, signal)
    },
    exec: async (ref, argv, signal) => {
      const current = await findUnchanged(ref, signal)
      if (current?.status !== 'running') throw notRunningError(ref.name, 'it does not run')
      return execInContainer(engine, current, [...KAFKA_TOOL_ENV_PREFIX, ...argv], signal)
    },
    inspect: async ({ name }, _, signal) => {
      // An unknown name gets its own error first.
      await find(name, signal)
      return rejectUnsupported(
        `no need to mount the disk of ${name}: kdr reads it through the engine, whether the container runs or not`,
      )
    },
    installZooKeeperData: async (ref, files, signal) => {
      const current = await findUnchanged(ref, signal)
      if (current === null) throw notRunningError(ref.name, 'it has no container')
      return placeFilesInContainer(engine, current, files, signal)
    },
    installMetadataLog: async (ref, install, signal) => {
      const { container, all, absent } = await find(ref.name, signal)
      // A container that was removed with its volumes is created first, and not started.
      if (container === null)
        await compose.create([absent.find(({ name }) => name === ref.name)?.service ?? ref.name], all, signal)
      const current = await findUnchanged(ref, signal)
      if (current === null) throw notRunningError(ref.name, 'it has no container')
      return installContainerMetadataLog(engine, current, install, signal)
    },
    disks: {
      usage: async (name, all, signal) =>
        measureContainerDisks(engine, await requireContainer(name, signal), all, signal),
      claim: null,
      canClearUninspected: false,
    },
    diskSpace: {
      clear: async (name, signal) => {
        const surveyed = await requireContainer(name, signal)
        // With `uid: null`, this throws unless the container is stopped.
        const container = (await recheckContainer(engine, { name, uid: null }, surveyed, signal)) ?? surveyed
        return deleteLogDirLeftovers(await resolveDataHostPaths(engine, container, signal), signal)
      },
      grow: () => rejectUnsupported('a volume of Docker has no size that kdr could change'),
    },
    workloads: null,
    rebuild: {
      applications: (named, signal) => listDockerApplications(rebuildContext, named, signal),
      unusedVolumes: (signal) => findLooseDockerVolumes(rebuildContext, signal),
      plan: async (otherFiles, signal) => (await readComposeDeployment(rebuildContext, otherFiles, signal)).plan,
      listNodesToSave: async (signal) => {
        await identify(await inventory.update(signal), signal)
        return identifier.listSeenNodes()
      },
      findObstacles: (otherFiles, signal) => findComposeObstacles(rebuildContext, otherFiles, signal),
      services: {
        listRunning: (signal) => listRunningServices(rebuildContext, signal),
        useForRebuild: selector.useForRebuild,
        forecast: (query, signal) => forecastComposeApplications(rebuildContext, settings, query, signal),
      },
    },
    builder: {
      startService: (name, signal) => startComposeService(rebuildContext, name, signal),
      hold: (application, signal, grace) => holdDockerApplication(rebuildContext, application, signal, grace),
      prepare: (name, signal) => prepareDockerApplication(rebuildContext, name, signal),
      release: (application, replicas, signal) =>
        releaseDockerApplication(rebuildContext, application, replicas, signal),
      deploy: (otherFiles, plan, signal) => deployComposeCluster(rebuildContext, otherFiles, plan, signal),
    },
  }
}

const notRunningError = (name: string, why: string): KdrError =>
  new KdrError(`${name} cannot be used for this: ${why}`, { code: 'member-not-running', exit: 'refused' })

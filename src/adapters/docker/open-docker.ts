// The platform port over one compose project of a Docker engine, with the docker commands that an operator would type.
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { addBootstrapArgs, KAFKA_TOOL_ENV_PREFIX, pipeToolInput } from '../../model/kafka-tools.ts'
import type { NodeExitStatus } from '../../model/node.ts'
import type { PlatformCommands, PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import { listNodeAddresses } from '../nodes/environment.ts'
import { type DockerRebuildContext, holdDockerApplication, listDockerApplications, releaseDockerApplication } from './applications.ts'
import { type ComposeClient, type ComposeService, openCompose } from './compose.ts'
import { COMPOSE_PROJECT_LABEL, type DockerContainer, execInContainer, findMissingNetworks, listProjectContainers } from './containers.ts'
import { recheckContainer, reconnectContainer, startContainer, stopContainer } from './control.ts'
import { copyContainerData, openDockerDiskSpace, placeFilesInContainer, readContainerReplicas } from './data-dirs.ts'
import { createDockerDialer } from './dial.ts'
import { resolveDockerEndpoint } from './endpoint.ts'
import { openDockerEngine } from './engine.ts'
import { listProjectEvents, readContainerLog } from './logs.ts'
import { findAbsentServices, listDockerNodes, listDockerPrecautions } from './nodes.ts'
import { deployComposeCluster, findLooseDockerVolumes, readComposeDeployment } from './rebuild.ts'
import { createContainerDiskReader } from './volumes.ts'

/** From the last snapshot. Commands take container and network names from it; before the first snapshot, they have only the names that the caller gave. */
interface LastContainerList {
  readonly all: readonly DockerContainer[]
  readonly absent: readonly ComposeService[]
}

interface DockerCommandSettings {
  readonly project: string
  /** As given for this cluster; null: the shell's own environment names the engine. */
  readonly host: string | null
  readonly context: string | null
  readonly files: readonly string[]
}

/** Confluent's tools carry no .sh; Apache's image, recognised by its command, keeps them outside its PATH. */
const resolveToolPath = (tool: string, broker: DockerContainer | undefined): string => {
  if (broker?.env.has('BITNAMI_APP_NAME')) return `${tool}.sh`
  return broker?.inspected.Config.Cmd?.includes('/etc/kafka/docker/run') ? `/opt/kafka/bin/${tool}.sh` : tool
}

const buildToolArgs = (tool: string, args: readonly string[], bootstrap: string, zookeeper: string): readonly string[] => {
  if (tool === 'zookeeper-shell') return /:\d+/.test(args[0] ?? '') ? args : [zookeeper, ...args]
  return addBootstrapArgs(tool, args, bootstrap)
}

/** Whole seconds, as `docker stop` takes them. */
const toWholeSeconds = (grace: number): number => Math.max(1, Math.ceil(grace / 1000))

/** Returns a function that formats a docker command line for this engine. */
export const createDockerFormatter = ({ host, context }: Pick<DockerCommandSettings, 'host' | 'context'>): ((...argv: readonly string[]) => string) => {
  const docker = ['docker', ...(host === null ? [] : ['--host', host]), ...(context === null ? [] : ['--context', context])]
  return (...argv) => [...docker, ...argv].map(shellQuote).join(' ')
}

const buildDockerCommands = ({ project, host, context, files }: DockerCommandSettings, last: () => LastContainerList): PlatformCommands => {
  const line = createDockerFormatter({ host, context })
  const compose = (service: string) =>
    line('compose', '-p', project, ...files.flatMap((file) => ['-f', file]), 'up', '-d', '--no-deps', '--no-recreate', service)
  const stop = (nodeName: string, grace: number) => line('stop', '--time', String(toWholeSeconds(grace)), nodeName)
  const start = (nodeName: string) => {
    const absent = last().absent.find(({ name }) => name === nodeName)
    return absent === undefined ? line('start', nodeName) : compose(absent.service)
  }
  const listRunning = (role: 'broker' | 'zookeeper') => last().all.filter(({ roles, status }) => roles.includes(role) && status === 'running')
  return {
    list: () => line('ps', '--all', '--filter', `label=${COMPOSE_PROJECT_LABEL}=${project}`),
    logs: (nodeName) => line('logs', '--tail', '200', nodeName),
    stop,
    start,
    restart: (nodeName, grace) => `${stop(nodeName, grace)} && ${start(nodeName)}`,
    reconnect: (nodeName) => {
      const { all } = last()
      const container = all.find(({ name }) => name === nodeName)
      const missing = container === undefined ? [] : findMissingNetworks(container, all)
      const aliases = ['--alias', container?.service ?? nodeName, '--alias', nodeName]
      return (missing.length > 0 ? missing : [`${project}_default`]).map((network) => line('network', 'connect', ...aliases, network, nodeName)).join('; ')
    },
    // The images' own entrypoints format an empty disk.
    format: () => null,
    kafka: (tool, args, input) => {
      const [broker] = listRunning('broker')
      const bootstrap = broker === undefined ? '<broker>:9092' : (listNodeAddresses(broker.env, broker.roles, broker.service)[0] ?? `${broker.service}:9092`)
      const zookeeper = listRunning('zookeeper')
        .flatMap(({ env, roles, service }) => listNodeAddresses(env, roles, service))
        .join(',')
      const command = [resolveToolPath(tool, broker), ...buildToolArgs(tool, args, bootstrap, zookeeper)]
      const exec = line('exec', ...(input === undefined ? [] : ['-i']), broker?.name ?? 'BROKER', ...KAFKA_TOOL_ENV_PREFIX)
      return pipeToolInput(`${exec} ${command.map(shellQuote).join(' ')}`, input)
    },
  }
}

interface DockerSettings {
  /** The cluster's name in the configuration. */
  readonly cluster: string
  /** Compose's project name, as in its labels; containers may have other names. */
  readonly project: string
  /** As in DOCKER_HOST; null: chosen by `context`, else by the environment, like the docker command does. */
  readonly host: string | null
  readonly context: string | null
  /** Compose files, absolute; empty: those that the containers' labels name, where they exist on this machine. */
  readonly files: readonly string[]
  readonly env: Readonly<Record<string, string | undefined>>
}

interface ContainerLookup extends LastContainerList {
  readonly container: DockerContainer | null
}

/**
 * Opens one compose project, and connects to nothing until the first call. Throws
 * `docker-endpoint-invalid` (exit usage). Calls throw `docker-unreachable` (kdr saw nothing, which
 * proves nothing), `docker-refused`, `no-such-project` and `no-such-member` (exit usage).
 */
export const openDocker = ({ cluster, project, host, context, files, env }: DockerSettings): PlatformReader & PlatformWriter => {
  const engine = openDockerEngine(resolveDockerEndpoint({ host, context }, env))
  const composes = new Map<string, ComposeClient>()
  /** For the files of another deployment, where given, else for a project's own files. */
  const getCompose = (projectName: string, others: readonly string[]): ComposeClient => {
    const key = JSON.stringify([projectName, others])
    const settings = {
      project: projectName,
      files: others.length === 0 && projectName === project ? files : others,
      host: engine.endpoint.host,
      certs: engine.endpoint.certs,
      env,
    }
    const found = composes.get(key) ?? openCompose(settings)
    composes.set(key, found)
    return found
  }
  const compose = getCompose(project, [])
  const disk = createContainerDiskReader(engine)
  const exits = new Map<string, NodeExitStatus>()
  let last: LastContainerList = { all: [], absent: [] }
  const absentNames = () => last.absent.flatMap(({ name, service, hostname }) => compact([name, service, hostname]))
  const dial = createDockerDialer(engine, project, absentNames)

  const readSnapshot = async (signal: AbortSignal) => {
    const [node, all] = await Promise.all([engine.info(signal), listProjectContainers(engine, project, signal)])
    const wanted = await compose.readServices(all, signal)
    if (all.length === 0 && !wanted.known) {
      throw new KdrError(
        `the engine at ${engine.endpoint.host} has no container of the compose project ${project}, and kdr cannot read its compose files: ${wanted.why}`,
        {
          code: 'no-such-project',
          exit: 'usage',
          hint: 'docker compose ls --all lists the projects. If the containers are gone, name the compose files in the configuration (platform.docker.files)',
        },
      )
    }
    last = { all, absent: findAbsentServices(wanted, all) }
    return { engine, node, all, wanted, disk, exits }
  }

  const rebuildContext: DockerRebuildContext = { engine, project, readSnapshot, getCompose }

  /** Asks only the engine if it has the container: the compose command takes seconds, and the container may change meanwhile. */
  const find = async (name: string, signal: AbortSignal): Promise<ContainerLookup> => {
    const present = await listProjectContainers(engine, project, signal)
    const existing = present.find((each) => each.name === name)
    if (existing !== undefined) return { container: existing, all: present, absent: [] }
    const { all } = await readSnapshot(signal)
    const { absent } = last
    const container = all.find((each) => each.name === name) ?? null
    if (container !== null || absent.some((each) => each.name === name)) return { container, all, absent }
    throw new KdrError(`${cluster} has no node ${name}`, {
      code: 'no-such-member',
      exit: 'usage',
      hint: `Its nodes: ${[...all, ...absent].map((each) => each.name).join(', ')}`,
    })
  }

  return {
    kind: 'docker',
    commands: buildDockerCommands({ project, host, context, files }, () => last),
    identity: async (signal) => ({ platform: 'docker', cluster, identity: `compose project ${project} on engine ${(await engine.info(signal)).id}` }),
    members: async (signal) => listDockerNodes(await readSnapshot(signal), signal),
    logs: async (nodeName, options, signal) => {
      const { container } = await find(nodeName, signal)
      // Docker removes the log with the container.
      return container === null ? [] : readContainerLog(engine, container, options, signal)
    },
    archiveDataDirs: async (nodeName, signal) => {
      const { container } = await find(nodeName, signal)
      if (container === null) throw new KdrError(`${nodeName} has no container, and kdr can read its volumes only through one`, { code: 'data-unreachable' })
      return copyContainerData(engine, container, signal)
    },
    replicas: async (nodeName, signal) => {
      const { container } = await find(nodeName, signal)
      if (container === null) throw new KdrError(`${nodeName} has no container, and kdr can read its volumes only through one`, { code: 'data-unreachable' })
      return readContainerReplicas(engine, container, signal)
    },
    events: async (since, signal) => {
      const { all, wanted } = await readSnapshot(signal)
      const mounted = all.flatMap(({ inspected }) => inspected.Mounts.flatMap(({ Name }) => Name ?? []))
      const volumes = wanted.known ? wanted.value.flatMap((service) => service.volumes.map(({ volume }) => volume)) : []
      return listProjectEvents(engine, project, all, [...mounted, ...volumes], since, signal)
    },
    dial,
    precautions: async (signal) => listDockerPrecautions(await listProjectContainers(engine, project, signal), createDockerFormatter({ host, context })),
    // Docker has no permissions of its own: a user who reaches the engine may do everything.
    permissions: async () => [],
    close: async () => engine.close(),
    stop: async (ref, { grace }, signal) => {
      const { container } = await find(ref.name, signal)
      const current = await recheckContainer(engine, ref, container, signal)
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
      const wanted = await compose.readServices(all, signal)
      const definition = wanted.known ? wanted.value.find(({ service }) => service === container?.service) : undefined
      const current = await recheckContainer(engine, ref, container, signal)
      if (current === null) throw notRunningError(ref.name, 'it has no container')
      await reconnectContainer(engine, current, all, definition, signal)
    },
    exec: async (ref, argv, signal) => {
      const { container } = await find(ref.name, signal)
      const current = await recheckContainer(engine, ref, container, signal)
      if (current?.status !== 'running') throw notRunningError(ref.name, 'it does not run')
      return execInContainer(engine, current, [...KAFKA_TOOL_ENV_PREFIX, ...argv], signal)
    },
    inspect: async ({ name }, _, signal) => {
      await find(name, signal)
      throw new KdrError(`no need to mount the disk of ${name}: kdr reads it through the engine, whether the container runs or not`, {
        code: 'not-on-this-platform',
        exit: 'usage',
      })
    },
    installZooKeeperData: async (ref, files, signal) => {
      const { container } = await find(ref.name, signal)
      const current = await recheckContainer(engine, ref, container, signal)
      if (current === null) throw notRunningError(ref.name, 'it has no container')
      return placeFilesInContainer(engine, current, files, signal)
    },
    ...openDockerDiskSpace(engine, async (name, signal) => (await find(name, signal)).container),
    workloads: null,
    rebuild: {
      applications: (named, signal) => listDockerApplications(rebuildContext, named, signal),
      looseVolumes: (signal) => findLooseDockerVolumes(rebuildContext, signal),
      plan: async (others, signal) => (await readComposeDeployment(rebuildContext, others, signal)).plan,
    },
    builder: {
      hold: (application, signal) => holdDockerApplication(rebuildContext, application, signal),
      release: (application, replicas, signal) => releaseDockerApplication(rebuildContext, application, replicas, signal),
      deploy: (others, plan, signal) => deployComposeCluster(rebuildContext, others, plan, signal),
    },
  }
}

const notRunningError = (name: string, why: string): KdrError =>
  new KdrError(`${name} cannot be used for this: ${why}`, { code: 'member-not-running', exit: 'refused' })

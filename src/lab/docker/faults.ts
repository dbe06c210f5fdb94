// Implements the actions with which kdr breaks a lab in Docker, such as killing, pausing or wiping a container.
// ../inject-fault.ts combines them into faults.
import type Docker from 'dockerode'
import {
  type DockerContainer,
  hasProcess,
  inspectContainer,
  isContainerUp,
  listContainerNetworks,
  listProjectContainers,
} from '../../adapters/docker/containers.ts'
import { resolveDataHostPaths, withContainerShell } from '../../adapters/docker/data-dirs.ts'
import type { DockerEngine } from '../../adapters/docker/engine.ts'
import { listContainerDataPaths } from '../../adapters/docker/volumes.ts'
import type { ShellPathResolver } from '../../adapters/log-dir/data-files.ts'
import type { DiskShell } from '../../adapters/log-dir/shell.ts'
import { pollUntilTrue, systemClock } from '../../adapters/system/clock.ts'
import { isKnownAs } from '../../model/known.ts'
import type { LabPair } from '../../model/lab.ts'
import type { NodeRole } from '../../model/node.ts'
import { FAULTS_BY_PLATFORM, type FaultInjector } from '../../ports/faults.ts'
import { canMountTmpfs, damageLabFiles, fillLabDisks, mountLabDisks, waitForBrokerReturn } from '../disk-faults.ts'
import {
  type FaultPlatform,
  LAB_STOP_GRACE_MS,
  requireRoleNodes,
  requireSupportedFault,
  toFaultCandidate,
  waitForFaultEffect,
} from '../fault-targets.ts'
import { injectNamedFault } from '../inject-fault.ts'
import { triggerOomKill, wipeContainerVolumes } from './fault-actions.ts'
import { type DockerLabFile, readDockerLab } from './lab-file.ts'
import { listDockerLabNodes, openLabEngine, unmountLabVolume } from './project.ts'

const MAX_FREEZE_POLLS = 50
/** A health check that is already due starts within this time. */
const HEALTH_CHECK_DELAY_MS = 250

const isLabContainerRunning = ({ status }: DockerContainer): boolean => status === 'running'

const createDockerPlatform = (
  lab: DockerLabFile,
  stateFile: string,
  engine: DockerEngine,
  signal: AbortSignal,
): FaultPlatform<DockerContainer> => {
  const { docker, call } = engine
  const request = (
    verb: string,
    { id, name }: DockerContainer,
    ask: (handle: Docker.Container, abortSignal: AbortSignal) => Promise<unknown>,
  ) => call(`${verb} ${name}`, signal, (abortSignal) => ask(docker.getContainer(id), abortSignal))
  /** The engine counts `docker kill` as a manual stop, so no restart policy starts the container again. */
  const kill = (container: DockerContainer) =>
    request('kill', container, (handle, abortSignal) => handle.kill({ signal: 'SIGKILL', abortSignal }))
  const start = (container: DockerContainer) =>
    request('start', container, (handle, abortSignal) => handle.start({ abortSignal }))
  const stop = (container: DockerContainer) =>
    request('stop', container, (handle, abortSignal) => handle.stop({ t: LAB_STOP_GRACE_MS / 1000, abortSignal }))
  const killAll = (containers: readonly DockerContainer[]) =>
    Promise.all(containers.filter(hasProcess).map(kill)).then(() => containers)
  const wipeStopped = (containers: readonly DockerContainer[]) =>
    Promise.all(containers.map((container) => wipeContainerVolumes(engine, container, signal)))
  const wipe = (container: DockerContainer) => killAll([container]).then(wipeStopped)
  const oom = (container: DockerContainer) => triggerOomKill(engine, container, signal)

  /**
   * Damages the node's files, starts it, and waits until it exits. Its restart policy may then start it again and
   * again.
   */
  const damage = async (container: DockerContainer) => {
    const paths = listContainerDataPaths(container)
    const work = async (run: DiskShell, resolve: ShellPathResolver = (path) => path) =>
      damageLabFiles(run, await Promise.all(paths.map(resolve)))
    await kill(container)
    // `container` was read before the kill, so its status is corrected here.
    await withContainerShell(engine, { ...container, status: 'exited' }, 'rw', work, signal)
    await start(container)
    const hasExited = async () => {
      const current = await inspectContainer(engine, container.id, signal)
      return current?.status !== 'running' || current.inspected.RestartCount > 0
    }
    await waitForFaultEffect(`the exit of ${container.name}`, hasExited, signal)
  }

  /**
   * Sends SIGSTOP to the container's main process. Unlike after `pause`, Docker still reports the container as running.
   */
  const freeze = async (container: DockerContainer) => {
    await request('freeze', container, (handle, abortSignal) => handle.kill({ signal: 'SIGSTOP', abortSignal }))
    // The container may answer until every thread has stopped. On a remote engine, kdr cannot see when that is.
    const isFrozen = async () =>
      (await listDockerLabNodes(stateFile, signal)).some(
        ({ name, state }) => name === container.name && isKnownAs(state, 'paused'),
      )
    if (engine.endpoint.kind === 'socket')
      await pollUntilTrue(isFrozen, { every: 100, attempts: MAX_FREEZE_POLLS, signal })
  }

  const thaw = (container: DockerContainer) =>
    request('thaw', container, (handle, abortSignal) => handle.kill({ signal: 'SIGCONT', abortSignal }))

  /** Pauses the container, as `docker pause` does, and waits until the engine answers for it again. */
  const pause = async (container: DockerContainer) => {
    await request('pause', container, (handle, abortSignal) => handle.pause({ abortSignal }))
    // A health check that was just starting freezes, too. Then `docker inspect` of the container hangs until the
    // check's timeout.
    await systemClock.sleep(HEALTH_CHECK_DELAY_MS, signal)
    await inspectContainer(engine, container.id, signal)
  }

  const disconnect = async (container: DockerContainer) => {
    for (const network of listContainerNetworks(container)) {
      const ask = (abortSignal: AbortSignal) =>
        docker.getNetwork(network).disconnect({ Container: container.id, Force: true, abortSignal } as object)
      await call(`disconnect ${container.name} from ${network}`, signal, ask)
    }
  }

  /** Removes the container and all its named volumes, as `docker compose rm -v` with a hasty `volume rm` does. */
  const remove = async (container: DockerContainer) => {
    await request('remove', container, (handle, abortSignal) => handle.remove({ force: true, abortSignal }))
    for (const { Type, Name: volume } of container.inspected.Mounts) {
      if (Type !== 'volume' || volume === undefined) continue
      await unmountLabVolume(engine, volume, signal)
      await call(`remove volume ${volume}`, signal, (abortSignal) => docker.getVolume(volume).remove({ abortSignal }))
    }
  }

  /**
   * Fills the broker's disk. While the container is stopped, its volume gets a small file system of its own on this
   * machine. Throws `data-unreachable` if the volume is on another machine.
   */
  const fill = async (container: DockerContainer, address: string) => {
    const { id, name, inspected } = container
    const folders = await resolveDataHostPaths(engine, container, signal)
    await stop(container)
    await mountLabDisks(name, folders).finally(() => start(container))
    await waitForBrokerReturn(name, address, signal)
    const setRestartPolicy = (RestartPolicy: object, callSignal: AbortSignal) =>
      call(`set the restart policy of ${name}`, callSignal, (abortSignal) =>
        docker.getContainer(id).update({ RestartPolicy, abortSignal }),
      )
    // Keep the broker down once it has exited. At a restart by its policy, Kafka would delete the file that fills the
    // disk.
    await setRestartPolicy({ Name: 'no' }, signal)
    try {
      await fillLabDisks(
        name,
        folders,
        async () => (await inspectContainer(engine, id, signal))?.status !== 'running',
        signal,
      )
    } finally {
      await setRestartPolicy(inspected.HostConfig.RestartPolicy ?? { Name: 'no' }, systemClock.deadline(10_000))
    }
  }

  const listContainers = () => listProjectContainers(engine, lab.project, signal)
  /** Containers that have this role and no other. */
  const listRole = async (role: NodeRole) => {
    const found = (await listContainers()).filter(({ roles }) => roles.length === 1 && roles[0] === role)
    return requireRoleNodes(found, lab.name, role, lab.mode === 'zookeeper')
  }

  /**
   * Destroys the whole cluster. All nodes are killed before any disk is removed, because a node that still ran would
   * write again. Registries have no disk, so they are only killed. Applications keep running, and fail.
   */
  const loseEverything = async () => {
    const all = await killAll(
      (await listContainers()).filter(({ roles }) => roles.some((role) => role !== 'service' && role !== 'connect')),
    )
    await Promise.all(all.filter(({ roles }) => !roles.includes('schema-registry')).map(remove))
    return all
  }

  return {
    cluster: lab.name,
    signal,
    actions: { kill, start, stop, wipe, damage, freeze, thaw, fill, pause, disconnect, remove, oom },
    // A container between two restarts has no process that could get a signal.
    refuses: (action, state) => state === 'pending' && action !== 'remove',
    listBrokers: async () => {
      const [nodes, containers] = await Promise.all([listDockerLabNodes(stateFile, signal), listContainers()])
      const brokers = nodes.flatMap((node) => {
        const container = containers.find(({ name }) => name === node.name)
        return container !== undefined && node.roles.includes('broker') ? [toFaultCandidate(node, container)] : []
      })
      // The lab lists the published addresses in the order of the broker ids, which begin at 1.
      return brokers.map((broker) => ({ ...broker, address: lab.bootstrap[broker.id - 1] ?? '' }))
    },
    listRunning: async (role) => (await listRole(role)).filter(isLabContainerRunning),
    killQuorum: async (role) => {
      const all = await listRole(role)
      // Also kill a container that is between two restarts, or its restart policy would bring it back.
      await Promise.all(all.filter(isContainerUp).map(kill))
      return all
    },
    stopRegistries: async () => {
      const all = await listRole('schema-registry')
      // The engine refuses to stop a registry that has ended.
      await Promise.all(all.filter(isLabContainerRunning).map(stop))
      return all
    },
    wipeStopped,
    // A container formats its empty disk by itself when it starts.
    startFormatted: (containers) => Promise.all(containers.map(start)),
    startRegistries: async (registries) => {
      for (const registry of registries) await start(registry)
    },
    getKafkaAccess: () => lab,
    listDataDirs: (container) => resolveDataHostPaths(engine, container, signal),
    // These faults need steps that are special to this platform.
    own: { 'lose-everything': loseEverything },
  }
}

/**
 * Returns the object that causes faults in this Docker lab. Its `inject` throws a usage error for a fault that is
 * impossible, and passes on the engine's errors.
 */
export const openDockerFaults = (stateFile: string, pair: LabPair | null): FaultInjector => {
  const supported = FAULTS_BY_PLATFORM.docker.filter((fault) => fault !== 'fill-disk' || canMountTmpfs())
  return {
    supported,
    inject: async (fault, victim, signal) => {
      signal.throwIfAborted()
      requireSupportedFault(fault, 'containers', supported)
      const lab = readDockerLab(stateFile)
      const engine = openLabEngine(lab)
      return injectNamedFault(createDockerPlatform(lab, stateFile, engine, signal), fault, victim, pair).finally(() =>
        engine.close(),
      )
    },
  }
}

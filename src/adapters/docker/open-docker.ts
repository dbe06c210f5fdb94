import { KdrError } from '../../errors.ts'
import { KAFKA_TOOL_ENV_PREFIX } from '../../model/kafka-tools.ts'
import type { PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import { readCleanerLogByShell } from '../log-dir/cleaner-log.ts'
import { copyReplicasByShell } from '../log-dir/copy-replicas.ts'
import { moveAsideByShell, readDataFilesByShell } from '../log-dir/data-files.ts'
import { deleteLogDirLeftovers } from '../log-dir/disk-usage.ts'
import { listLocalMetadataDir, readMetadataLog } from '../log-dir/metadata-log.ts'
import { readLogDirReplicas } from '../log-dir/replicas.ts'
import { rejectUnsupported } from '../system/platforms.ts'
import {
  holdDockerApplication,
  listDockerApplications,
  prepareDockerApplication,
  releaseDockerApplication,
} from './applications.ts'
import { buildDockerCommands } from './commands.ts'
import { listVisibleServices } from './compose.ts'
import { execInContainer, execInContainerRaw } from './containers.ts'
import { recheckContainer, reconnectContainer, startContainer, stopContainer } from './control.ts'
import {
  copyContainerData,
  installContainerMetadataLog,
  measureContainerDisks,
  placeFilesInContainer,
  resolveDataHostPaths,
  withContainerShell,
} from './data-dirs.ts'
import { openComposeFacts } from './deployment-facts.ts'
import { forecastComposeApplications } from './forecast.ts'
import { listProjectEvents, readContainerLog } from './logs.ts'
import { findLooseDockerVolumes } from './loose-volumes.ts'
import { listDockerNodes, listDockerPrecautions } from './nodes.ts'
import { findComposeObstacles } from './obstacles.ts'
import { listRunningServices, startComposeService } from './other-services.ts'
import { type DockerSettings, openComposeProject } from './project.ts'
import { readContainerMetadataLog, readContainerReplicas } from './read-logs.ts'
import { deployComposeCluster, readComposeDeployment } from './rebuild.ts'

/**
 * Opens one Compose project, and connects to nothing until the first call. Throws `docker-endpoint-invalid`.
 *
 * Calls throw `docker-unreachable`, which says nothing about the nodes, and `docker-refused`. They also throw the usage
 * errors `no-such-project`, `cluster-ambiguous` and `no-such-member`.
 */
export const openDocker = (settings: DockerSettings): PlatformReader & PlatformWriter => {
  const { cluster, project } = settings
  const opened = openComposeProject(settings)
  const { engine, compose, formatDocker, rebuildContext, readSnapshot, describeProject } = opened
  const { find, findSurveyed, findUnchanged, requireContainer, reachDisks, withDisks } = opened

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
    commands: buildDockerCommands(opened.commandSettings, opened.getLast),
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
    dial: opened.createDialer(),
    // `dial` is for addresses that the user gave. For those that a node advertises, dial.ts is stricter about loopback.
    dialAdvertised: opened.createDialer(settings.bootstrap ?? []),
    precautions: async (signal) => listDockerPrecautions((await readSnapshot(signal)).containers, formatDocker),
    // Docker has no permissions of its own: a user who reaches the engine may do everything.
    permissions: async () => [],
    close: opened.close,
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
      facts: openComposeFacts(rebuildContext, settings),
      applications: (named, signal) => listDockerApplications(rebuildContext, named, signal),
      unusedVolumes: (signal) => findLooseDockerVolumes(rebuildContext, signal),
      plan: async (otherFiles, signal) => (await readComposeDeployment(rebuildContext, otherFiles, signal)).plan,
      listNodesToSave: opened.listNodesToSave,
      findObstacles: (otherFiles, signal) => findComposeObstacles(rebuildContext, otherFiles, signal),
      services: {
        listRunning: (signal) => listRunningServices(rebuildContext, signal),
        readFolder: opened.readFolder,
        useForRebuild: opened.useForRebuild,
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

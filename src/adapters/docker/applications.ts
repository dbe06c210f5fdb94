// Finds the Compose services that use a cluster, stops them for a rebuild of the cluster, and starts them again. The
// containers of a held application are not removed, and a marker volume (see rebuild-markers.ts) records how many of
// them were running.

import { compact, unique } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { known } from '../../model/known.ts'
import { CLEAN_EXIT_CODES } from '../../model/node.ts'
import type { KafkaApplication } from '../../model/rebuild.ts'
import { isSwitchedOff } from '../../model/rebuild.ts'
import { type Millis, seconds } from '../../units.ts'
import { listNodeAddresses, type NodeEnvironment } from '../nodes/environment.ts'
import { requireSameAppVersion, type SurveyedApplication, toApplicationRole } from '../system/platforms.ts'
import { type ComposeClient, listVisibleServices, mustComplete } from './compose.ts'
import { type DockerContainer, getStopTimeoutSeconds, isContainerUp, listProjectContainers } from './containers.ts'
import { startContainer, stopContainer } from './control.ts'
import type { DockerEngine } from './engine.ts'
import { findAbsentServices } from './nodes.ts'
import {
  createMissingExternals,
  describeExternal,
  findMissingExternals,
  isServiceUp,
  listDependencies,
  startDependencies,
} from './prerequisites.ts'
import { type HeldAppMarker, readRebuildMarkers, removeMarker, writeHeldMarker } from './rebuild-markers.ts'
import type { ComposeSnapshot } from './volumes.ts'

/** A service of a compose project. */
export interface ProjectService {
  readonly project: string
  readonly service: string
  readonly containers: readonly DockerContainer[]
  readonly env: NodeEnvironment
  readonly roles: DockerContainer['roles']
  readonly args: readonly string[]
  /** How many containers the files ask for; used when the service has none. */
  readonly desiredReplicas: number
  /** The restart policy in the Compose files. Null if this was built from containers instead of the files. */
  readonly restart: string | null
  /** The host names under which other containers can reach the service. */
  readonly names: readonly string[]
  readonly isOnHostNetwork: boolean
}

/** A service that is not part of the cluster. */
interface ClientService extends ProjectService {
  /** The service's name, such as `billing`. For a service of another project, it is `shop/billing`. */
  readonly name: string
  readonly role: KafkaApplication['role']
  /** Why kdr counts the service as a client of the cluster, as text for the operator. */
  readonly because: string
}

const groupByService = (project: string, all: readonly DockerContainer[]): readonly ProjectService[] =>
  [...Map.groupBy(all, ({ service }) => service)].flatMap(([service, containers]) => {
    const [first] = containers
    if (first === undefined) return []
    const { Path: path, Args: args, Config: config } = first.inspected
    const isOnHostNetwork = first.inspected.HostConfig.NetworkMode === 'host'
    const names = [service, config.Hostname, ...containers.map(({ name }) => name)]
    return [
      {
        project,
        service,
        containers,
        env: first.env,
        roles: first.roles,
        args: [path, ...args],
        desiredReplicas: 0,
        restart: null,
        names,
        isOnHostNetwork,
      },
    ]
  })

export const listServices = (
  { containers, services }: Pick<ComposeSnapshot, 'containers' | 'services'>,
  project: string,
): readonly ProjectService[] => [
  ...groupByService(project, containers),
  ...findAbsentServices(services, containers).map(
    ({ service, name, env, roles, args, scale, restart, hostname, isOnHostNetwork }) => {
      const names = compact([service, name, hostname])
      return {
        project,
        service,
        containers: [],
        env,
        roles,
        args,
        desiredReplicas: scale,
        restart,
        names,
        isOnHostNetwork,
      }
    },
  ),
]

const LOOPBACK_PATTERN = /^(?:localhost|127\.|\[::1\])/i

/** Returns every `host:port` under which programs on the brokers' networks can reach a broker. */
export const listBrokerAddresses = (services: readonly ProjectService[]): readonly string[] => {
  const brokers = services.filter(({ roles }) => roles.includes('broker'))
  const all = brokers.flatMap(({ env, roles, service, names }) => {
    const advertised = listNodeAddresses(env, roles, service)
    const ports = advertised.map((address) => address.slice(address.lastIndexOf(':')))
    return [...advertised, ...names.flatMap((name) => ports.map((port) => `${name}${port}`))]
  })
  return unique(all)
}

/**
 * Returns a sentence that says where a service's variables or command name a broker, or null if they do not. A loopback
 * address counts only on the host's network, because elsewhere it means the service itself.
 */
export const findBrokerReference = (
  { env, args, isOnHostNetwork }: ProjectService,
  bootstrap: readonly string[],
): string | null => {
  const addresses = bootstrap.filter((address) => isOnHostNetwork || !LOOPBACK_PATTERN.test(address))
  const findAddress = (text: string) =>
    addresses.find((address) =>
      new RegExp(`(?<![\\w.-])${address.replace(/[.*+?^${}()|[\]\\]/g, '\\$&')}(?!\\d)`, 'i').test(text),
    )
  for (const [key, value] of env) {
    const address = findAddress(value)
    if (address !== undefined) return `${key} names ${address}`
  }
  const address = findAddress(args.join(' '))
  return address === undefined ? null : `its command names ${address}`
}

const DEPENDS_ON_LABEL = 'com.docker.compose.depends_on'

/**
 * Returns a sentence if the service has a broker in `depends_on`, and otherwise null. That is the only visible sign of
 * a client that has the brokers' address in a file. Without the Compose files, kdr reads it from a container label.
 */
const findBrokerDependency = (
  { service, containers }: ProjectService,
  projectServices: readonly ProjectService[],
  { services }: ComposeSnapshot,
): string | null => {
  const declared = listVisibleServices(services).find((each) => each.service === service)
  const names =
    declared?.dependsOn.map((each) => each.service) ??
    (containers[0]?.labels[DEPENDS_ON_LABEL] ?? '').split(',').map((entry) => entry.split(':')[0])
  const broker = projectServices.find((each) => names.includes(each.service) && each.roles.includes('broker'))
  return broker === undefined ? null : `it depends on ${broker.service}`
}

const ROLE_REASONS = { 'schema-registry': 'it is a Schema Registry', connect: 'it is Kafka Connect' } as const

const explainSelection = (
  service: ProjectService,
  role: KafkaApplication['role'],
  bootstrap: readonly string[],
  isNamed: boolean,
): string | null => {
  if (role !== 'application') return ROLE_REASONS[role]
  return isNamed ? 'the configuration names it' : findBrokerReference(service, bootstrap)
}

/**
 * Returns the services that use the cluster. Schema Registry and Connect always count. Of the other services, those in
 * `named` count. If `named` is empty, those count that name a broker's address or depend on a broker.
 */
export const findClientServices = async (
  snapshot: ComposeSnapshot,
  project: string,
  named: readonly string[],
  signal: AbortSignal,
): Promise<ClientService[]> => {
  const projectServices = listServices(snapshot, project)
  const brokerAddresses = listBrokerAddresses(projectServices)
  // A name such as `shop/billing` means a service of another project.
  const otherProjects = unique(named.flatMap((name) => (name.includes('/') ? [name.slice(0, name.indexOf('/'))] : [])))
  const others = await Promise.all(
    otherProjects.map(async (each) => groupByService(each, await listProjectContainers(snapshot.engine, each, signal))),
  )
  const candidates = [
    ...projectServices.map((service) => ({ service, name: service.service })),
    ...others.flat().map((service) => ({ service, name: `${service.project}/${service.service}` })),
  ]

  return candidates.flatMap(({ service, name }) => {
    const role = toApplicationRole(service.roles)
    const isNamed = named.includes(name)
    const isOfOtherProject = name !== service.service
    if (role === null || (!isNamed && (isOfOtherProject || (role === 'application' && named.length > 0)))) return []
    const why =
      explainSelection(service, role, brokerAddresses, isNamed) ??
      findBrokerDependency(service, projectServices, snapshot)
    return why === null ? [] : [{ ...service, name, role, because: why }]
  })
}

/** What the functions of a rebuild need in order to read and change one Compose project. */
export interface DockerRebuild {
  readonly engine: DockerEngine
  /** Compose's name of the cluster's project. */
  readonly project: string
  readonly readSnapshot: (signal: AbortSignal) => Promise<ComposeSnapshot>
  /** Reads the services from Compose files other than the project's own, and identifies their roles. */
  readonly readServices: (
    compose: ComposeClient,
    signal: AbortSignal,
  ) => Promise<Pick<ComposeSnapshot, 'services' | 'dormant'>>
  readonly findContainer: (name: string, signal: AbortSignal) => Promise<DockerContainer | null>
  /**
   * Returns the cached Compose client for any project and files. Without files, it uses the project's own, in the
   * project's usual folder. Named files are read where they are, unless `isPlaced`.
   */
  readonly getCompose: (project: string, files: readonly string[], isPlaced?: boolean) => ComposeClient
  /** Formats a docker command line for this engine. */
  readonly formatDocker: (...argv: readonly string[]) => string
}

/** How long an application may take to stop if its container sets no stop timeout. */
const DEFAULT_GRACE_SECONDS = 30

/**
 * Returns whether a container is meant to be running. That includes one that exited with an error, because many
 * programs exit when Kafka is down.
 */
const shouldContainerRun = (container: DockerContainer): boolean =>
  isContainerUp(container) ||
  container.finishedAt === null ||
  !CLEAN_EXIT_CODES.includes(container.inspected.State.ExitCode)

/** Without a health check, a running container counts as ready. */
const isContainerReady = ({ status, inspected }: DockerContainer): boolean =>
  status === 'running' && ['healthy', undefined].includes(inspected.State.Health?.Status)

/**
 * Returns whether a container is a completed job: it exited with 0, and its restart policy does not keep it running.
 */
export const hasFinished = ({ status, inspected: { State, HostConfig } }: DockerContainer): boolean =>
  status === 'exited' &&
  State.ExitCode === 0 &&
  !['always', 'unless-stopped'].includes(HostConfig.RestartPolicy?.Name ?? '')

const countDesiredReplicas = ({ containers, desiredReplicas }: ClientService): number =>
  containers.length === 0 ? desiredReplicas : containers.filter(shouldContainerRun).length

const toDockerApplication = (client: ClientService, marker: HeldAppMarker | undefined): KafkaApplication => {
  const { name, role, containers, because } = client
  // `savedReplicas` is set only while the application is held: it has a marker, and none of its containers is up.
  const savedReplicas = marker === undefined || containers.some(isContainerUp) ? null : marker.count
  const ids = containers.map(({ id }) => id.slice(0, 12))
  const finished = role === 'application' && savedReplicas === null && ids.length > 0 && containers.every(hasFinished)

  return {
    name,
    role,
    // The version is made of container ids, so it stays the same while a program keeps restarting for lack of Kafka.
    version: `${ids.sort().join('+') || 'no container'}${savedReplicas === null ? '' : ', held back'}`,
    replicas: savedReplicas === null ? countDesiredReplicas(client) : 0,
    ready: known(containers.filter(isContainerReady).length, 'docker inspect'),
    savedReplicas,
    // The hold is broken if the application runs although it has a marker.
    ...(marker !== undefined && savedReplicas === null && { isHoldBroken: true }),
    ...(finished && { finished }),
    ...(containers.length === 0 && { isAbsent: true }),
    because,
    owner: known(null, 'compose starts nothing by itself'),
  }
}

/**
 * Returns the services that must start before an application, and which of them use Kafka (`clients`).
 *
 * A completed job is left out if the application waits for its completion, or if it uses Kafka and would write its
 * records twice. Any other service that exited with 0 may be a stopped server, so it is included. For an application of
 * another project, the lists are empty, because kdr does not read its files.
 */
const listPrerequisites = (snapshot: ComposeSnapshot, project: string, application: string) => {
  const [all, dormant] = [listVisibleServices(snapshot.services), snapshot.dormant ?? []]
  const roots = all.filter(({ service }) => service === application)
  const services = listServices(snapshot, project)

  const usesKafka = (each: ProjectService): boolean =>
    (findBrokerReference(each, listBrokerAddresses(services)) ?? findBrokerDependency(each, services, snapshot)) !==
    null

  const dependencies = listDependencies(
    all,
    roots,
    (dependency) => {
      const finishedJob = services.find(
        ({ service, containers }) => service === dependency.service && containers.some(hasFinished),
      )
      return finishedJob === undefined || !(mustComplete(dependency) || usesKafka(finishedJob))
    },
    dormant,
  )

  const clients = [...services, ...listServices({ containers: [], services: known(dormant, 'files') }, project)]
    .filter((each) => dependencies.some(({ service }) => service === each.service) && usesKafka(each))
    .map(({ service }) => service)
  return { clients, dependencies, definitions: [...roots, ...dependencies.map(({ definition }) => definition)] }
}

/**
 * Lists for the operator what kdr must create or start before an application, and which of those services are Kafka
 * clients or held.
 */
const describePrerequisites = async (
  snapshot: ComposeSnapshot,
  project: string,
  application: string,
  held: readonly HeldAppMarker[],
  signal: AbortSignal,
) => {
  const { clients, dependencies, definitions } = listPrerequisites(snapshot, project, application)
  const isDown = ({ service }: { readonly service: string }) => !isServiceUp(service, snapshot.containers)
  const missing = await findMissingExternals(snapshot.engine, definitions.filter(isDown), signal)
  const down = unique(dependencies.filter(isDown).map(({ service }) => service))
  const prerequisites = [
    ...missing.map((each) => `create ${describeExternal(each)}`),
    ...down.map((name) => `start ${name}`),
  ]
  const startsClients = down.filter((name) => clients.includes(name) || held.some((each) => each.application === name))
  return { ...(prerequisites.length > 0 && { prerequisites }), ...(startsClients.length > 0 && { startsClients }) }
}

/**
 * Returns whether the backup says that the service was not running, and the configuration does not name it. It is false
 * outside a rebuild, and if the backup has no such information.
 */
export const wasIdleAtBackup = (service: string, rebuild: ComposeSnapshot['rebuild']): boolean =>
  rebuild?.running?.includes(service) === false && !rebuild.named.includes(service)

/**
 * Returns whether a rebuild only mentions this service to the operator instead of starting it. A Schema Registry is
 * always started, because kdr needs it to restore the schemas.
 */
export const isIdleClient = ({ name, role, containers }: ClientService, { rebuild }: ComposeSnapshot): boolean =>
  containers.length === 0 && role !== 'schema-registry' && wasIdleAtBackup(name, rebuild)

interface DockerAppStatus {
  readonly client: ClientService
  /** The application as the rest of kdr sees it. */
  readonly view: KafkaApplication
  readonly marker: HeldAppMarker | undefined
  readonly isIdle: boolean
}

const readAppStatuses = async (
  { engine, project, readSnapshot }: DockerRebuild,
  named: readonly string[],
  signal: AbortSignal,
): Promise<DockerAppStatus[]> => {
  const [snapshot, { held }] = await Promise.all([readSnapshot(signal), readRebuildMarkers(engine, project, signal)])
  const statuses = (await findClientServices(snapshot, project, named, signal)).map(async (client) => {
    const marker = held.find(({ application }) => application === client.name)
    const view = {
      ...toDockerApplication(client, marker),
      ...(await describePrerequisites(snapshot, project, client.name, held, signal)),
    }
    return { client, view, marker, isIdle: marker === undefined && isIdleClient(client, snapshot) }
  })
  return Promise.all(statuses)
}

/** Returns whether an operator has stopped this application. kdr leaves it alone unless the configuration names it. */
const isStoppedByHand = ({ view }: DockerAppStatus): boolean =>
  view.role === 'application' && isSwitchedOff(view) && !view.finished

/**
 * Returns the applications of the cluster. Those that are switched off or idle are left out, unless they are in
 * `named`.
 */
export const listDockerApplications = async (
  context: DockerRebuild,
  named: readonly string[],
  signal: AbortSignal,
): Promise<readonly KafkaApplication[]> =>
  (await readAppStatuses(context, named, signal))
    .filter((status) => named.includes(status.view.name) || !(isStoppedByHand(status) || status.isIdle))
    .map(({ view }) => view)

/** Reads an application again. Throws if its containers have changed since kdr listed it. */
const recheckDockerApplication = async (
  context: DockerRebuild,
  application: SurveyedApplication,
  signal: AbortSignal,
): Promise<DockerAppStatus> => {
  const { name } = application
  const status = (await readAppStatuses(context, [name], signal)).find(({ view }) => view.name === name)
  if (status === undefined)
    throw new KdrError(`the engine has no service ${name}`, { code: 'no-such-application', exit: 'usage' })
  requireSameAppVersion(application, status.view.version)
  return status
}

const formatRestartPolicy = ({ inspected }: DockerContainer): string => {
  const { Name: name = '', MaximumRetryCount: maxRetries = 0 } = inspected.HostConfig.RestartPolicy ?? {}
  return `${name || 'no'}:${maxRetries}`
}

/**
 * Sets a container's restart policy. kdr turns the policy off while it keeps a container stopped, because Docker may
 * otherwise start the container again when Docker itself restarts.
 */
const setRestartPolicy = async (
  { docker, call }: DockerEngine,
  container: DockerContainer,
  policy: string,
  signal: AbortSignal,
): Promise<void> => {
  const [name = 'no', maxRetries = '0'] = policy.split(':')
  const desired = `${name}:${Number(maxRetries)}`
  if (formatRestartPolicy(container) === desired) return
  const change = { RestartPolicy: { Name: name, MaximumRetryCount: Number(maxRetries) } }
  await call(`set the restart policy of ${container.name}`, signal, (abortSignal) =>
    docker.getContainer(container.id).update({ ...change, abortSignal }),
  )
}

/**
 * Stops an application and marks it as held. The marker is written first: if kdr is killed before the stop, the program
 * still runs, and the next run stops it.
 */
export const holdDockerApplication = async (
  context: DockerRebuild,
  application: SurveyedApplication,
  signal: AbortSignal,
  grace?: Millis,
): Promise<void> => {
  const { engine, project } = context
  const { client, view } = await recheckDockerApplication(context, application, signal)
  if (view.replicas === 0) return

  const [first] = client.containers
  const restart = first === undefined ? (client.restart ?? '') : formatRestartPolicy(first)
  await writeHeldMarker(engine, project, { application: client.name, count: view.replicas, restart }, signal)

  const stop = async (container: DockerContainer) => {
    await setRestartPolicy(engine, container, 'no', signal)
    const timeout = grace ?? seconds(getStopTimeoutSeconds(container) ?? DEFAULT_GRACE_SECONDS)
    await stopContainer(engine, container, timeout, signal)
  }
  await Promise.all(client.containers.map(stop))
}

/** Starts a held application with `replicas` containers and its old restart policy, and removes its marker. */
export const releaseDockerApplication = async (
  context: DockerRebuild,
  application: SurveyedApplication,
  replicas: number,
  signal: AbortSignal,
): Promise<void> => {
  const { engine, project, getCompose } = context
  const { client, marker } = await recheckDockerApplication(context, application, signal)
  const [restart, containers] = [marker?.restart || client.restart, client.containers.slice(0, replicas)]
  for (const container of containers) {
    if (restart !== null) await setRestartPolicy(engine, container, restart, signal)
    if (!isContainerUp(container)) await startContainer(engine, { name: container.name, uid: null }, container, signal)
  }
  if (containers.length < replicas)
    await getCompose(client.project, []).up(client.service, client.containers, signal, replicas)
  await removeMarker(engine, project, `held-${client.name}`, signal)
}

/**
 * Returns what `startDependencies` needs. A held dependency is started with its old container count and restart policy.
 */
export const createDependencyStarter = (context: DockerRebuild, compose: ComposeClient, signal: AbortSignal) => ({
  ...context,
  compose,
  releaseIfHeld: async (service: string): Promise<boolean> => {
    const application = (await listDockerApplications(context, [service], signal)).find(({ name }) => name === service)
    if (application === undefined || application.savedReplicas === null) return false
    await releaseDockerApplication(context, application, application.savedReplicas, signal)
    return true
  },
})

/** Creates the external volumes and networks of an application, and starts the services that it depends on. */
export const prepareDockerApplication = async (
  context: DockerRebuild,
  name: string,
  signal: AbortSignal,
): Promise<void> => {
  const { engine, project, readSnapshot, getCompose } = context
  const { dependencies, definitions } = listPrerequisites(await readSnapshot(signal), project, name)
  await createMissingExternals(engine, definitions, signal)
  await startDependencies(createDependencyStarter(context, getCompose(project, []), signal), dependencies, signal)
}

// The compose services that use a cluster: finds them, stops them for a rebuild, and starts them again. Their
// containers stay, and a marker on the engine stores how many ran.
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { known } from '../../model/known.ts'
import type { KafkaApplication } from '../../model/rebuild.ts'
import { seconds } from '../../units.ts'
import { detectNodeRoles, listNodeAddresses, type NodeEnvironment } from '../nodes/environment.ts'
import type { ComposeClient } from './compose.ts'
import { type DockerContainer, hasProcess, listProjectContainers } from './containers.ts'
import { startContainer, stopContainer } from './control.ts'
import type { DockerEngine } from './engine.ts'
import { type ComposeSnapshot, findAbsentServices } from './nodes.ts'
import { type HeldAppMarker, readRebuildMarkers, removeHeldMarker, writeHeldMarker } from './rebuild-markers.ts'

// Finds the services that use a cluster: Schema Registry and Connect by their configuration, and
// programs whose environment or command names one of the brokers.

/** A compose service that is not part of the cluster. */
interface ClientService {
  /** `billing`, or `shop/billing` in another project. */
  readonly name: string
  readonly project: string
  readonly service: string
  readonly role: KafkaApplication['role']
  readonly containers: readonly DockerContainer[]
  /** How many containers the files ask for; used when the service has none. */
  readonly desiredReplicas: number
  /** The files' restart policy; null where the files were not read. */
  readonly restart: string | null
  readonly because: string
}

interface ProjectService {
  readonly project: string
  readonly service: string
  readonly containers: readonly DockerContainer[]
  readonly env: NodeEnvironment
  readonly args: readonly string[]
  readonly desiredReplicas: number
  readonly restart: string | null
  /** Names that other containers may use for it. */
  readonly names: readonly string[]
}

const groupByService = (project: string, all: readonly DockerContainer[]): readonly ProjectService[] =>
  [...new Set(all.map(({ service }) => service))].flatMap((service) => {
    const containers = all.filter((each) => each.service === service)
    const [first] = containers
    if (first === undefined) return []
    const { Path: path, Args: args, Config: config } = first.inspected
    const names = [service, config.Hostname, ...containers.map(({ name }) => name)]
    return [{ project, service, containers, env: first.env, args: [path, ...args], desiredReplicas: 0, restart: null, names }]
  })

const listServices = ({ all, wanted }: Pick<ComposeSnapshot, 'all' | 'wanted'>, project: string): readonly ProjectService[] => [
  ...groupByService(project, all),
  ...findAbsentServices(wanted, all).map(({ service, name, env, args, scale, restart, hostname }) => {
    const names = compact([service, name, hostname])
    return { project, service, containers: [], env, args, desiredReplicas: scale, restart, names }
  }),
]

const LOOPBACK_PATTERN = /^(?:localhost|127\.|\[::1\])/i

/** Every `host:port` by which programs on the brokers' networks may name a broker. */
const listBrokerAddresses = (services: readonly ProjectService[]): readonly string[] => {
  const brokers = services.filter(({ env }) => detectNodeRoles(env).includes('broker'))
  const all = brokers.flatMap(({ env, service, names }) => {
    const advertised = listNodeAddresses(env, detectNodeRoles(env), service)
    const ports = advertised.map((address) => address.slice(address.lastIndexOf(':')))
    return [...advertised, ...names.flatMap((name) => ports.map((port) => `${name}${port}`))]
  })
  return [...new Set(all)]
}

/** null: the service names no broker. Its own loopback address is no broker's, unless it shares the host's network. */
const findBrokerReference = ({ env, args, containers }: ProjectService, bootstrap: readonly string[]): string | null => {
  const onHost = containers.some(({ inspected }) => inspected.HostConfig.NetworkMode === 'host')
  const addresses = bootstrap.filter((address) => onHost || !LOOPBACK_PATTERN.test(address))
  const findAddress = (text: string) =>
    addresses.find((address) => new RegExp(`(?<![\\w.-])${address.replace(/[.*+?^${}()|[\]\\]/g, '\\$&')}(?!\\d)`, 'i').test(text))
  for (const [key, value] of env) {
    const address = findAddress(value)
    if (address !== undefined) return `${key} names ${address}`
  }
  const address = findAddress(args.join(' '))
  return address === undefined ? null : `its command names ${address}`
}

const ROLE_REASONS = { 'schema-registry': 'it is a Schema Registry', connect: 'it is Kafka Connect' } as const

/** null: the service is part of the cluster. */
const getApplicationRole = (env: NodeEnvironment): KafkaApplication['role'] | null => {
  const [role] = detectNodeRoles(env)
  if (role === 'schema-registry' || role === 'connect') return role
  return role === 'service' ? 'application' : null
}

const explainSelection = (service: ProjectService, role: KafkaApplication['role'], bootstrap: readonly string[], isNamed: boolean): string | null => {
  if (role !== 'application') return ROLE_REASONS[role]
  return isNamed ? 'the configuration names it' : findBrokerReference(service, bootstrap)
}

/** Schema Registry and Connect always; of other programs the `named` ones, or, with none named, those that name a broker. */
export const findClientServices = async (
  snapshot: ComposeSnapshot,
  project: string,
  named: readonly string[],
  signal: AbortSignal,
): Promise<readonly ClientService[]> => {
  const own = listServices(snapshot, project)
  const bootstrap = listBrokerAddresses(own)
  const projects = [...new Set(named.flatMap((name) => (name.includes('/') ? [name.slice(0, name.indexOf('/'))] : [])))]
  const others = await Promise.all(projects.map(async (each) => groupByService(each, await listProjectContainers(snapshot.engine, each, signal))))
  const candidates = [
    ...own.map((service) => ({ service, name: service.service })),
    ...others.flat().map((service) => ({ service, name: `${service.project}/${service.service}` })),
  ]
  return candidates.flatMap(({ service, name }) => {
    const role = getApplicationRole(service.env)
    const isNamed = named.includes(name)
    const isForeign = name !== service.service
    if (role === null || (!isNamed && (isForeign || (role === 'application' && named.length > 0)))) return []
    const why = explainSelection(service, role, bootstrap, isNamed)
    return why === null ? [] : [{ ...service, name, role, because: why }]
  })
}

export interface DockerRebuildContext {
  readonly engine: DockerEngine
  /** Compose's name of the cluster's project. */
  readonly project: string
  readonly readSnapshot: (signal: AbortSignal) => Promise<ComposeSnapshot>
  /** For another project, or with other files than the project's own. */
  readonly getCompose: (project: string, files: readonly string[]) => ComposeClient
}

const INSPECT_SOURCE = 'docker inspect'
/** Exit codes of a program that was stopped on purpose: a normal exit, or SIGTERM. */
const CLEAN_EXIT_CODES: readonly number[] = [0, 143]
/** The engine's default stop timeout. */
const DEFAULT_GRACE_SECONDS = 30

const isUp = (container: DockerContainer): boolean => hasProcess(container) || container.status === 'restarting'

/** Also true for a container that exited by itself: many programs exit when Kafka is down. */
const shouldRun = (container: DockerContainer): boolean =>
  isUp(container) || container.finishedAt === null || !CLEAN_EXIT_CODES.includes(container.inspected.State.ExitCode)

/** Without a health check, a running container counts as ready. */
const isReady = ({ status, inspected }: DockerContainer): boolean => status === 'running' && ['healthy', undefined].includes(inspected.State.Health?.Status)

const countDesiredReplicas = ({ containers, desiredReplicas }: ClientService): number =>
  containers.length === 0 ? desiredReplicas : containers.filter(shouldRun).length

const toApplication = (user: ClientService, note: HeldAppMarker | undefined): KafkaApplication => {
  const { name, role, containers, because } = user
  const up = containers.filter(isUp).length
  const held = note !== undefined && up === 0 ? note.count : null
  const ids = containers.map(({ id }) => id.slice(0, 12))
  return {
    name,
    role,
    // Container ids do not change when a program ends again and again for lack of Kafka.
    version: `${ids.sort().join('+') || 'no container'}${held === null ? '' : ', held back'}`,
    replicas: held === null ? countDesiredReplicas(user) : 0,
    ready: known(containers.filter(isReady).length, INSPECT_SOURCE),
    held,
    because,
    owner: known(null, 'compose starts nothing by itself'),
  }
}

interface DockerAppStatus {
  readonly client: ClientService
  readonly view: KafkaApplication
  readonly marker: HeldAppMarker | undefined
}

const readAppStatuses = async (
  { engine, project, readSnapshot }: DockerRebuildContext,
  named: readonly string[],
  signal: AbortSignal,
): Promise<readonly DockerAppStatus[]> => {
  const [snapshot, { held }] = await Promise.all([readSnapshot(signal), readRebuildMarkers(engine, project, signal)])
  return (await findClientServices(snapshot, project, named, signal)).map((client) => {
    const marker = held.find(({ application }) => application === client.name)
    return { client, view: toApplication(client, marker), marker }
  })
}

/** Leaves out an application that has ended for good, such as one that only creates topics, unless it was named. */
const isFinished = ({ view: { role, replicas, held } }: DockerAppStatus): boolean => role === 'application' && replicas === 0 && held === null

export const listDockerApplications = async (
  context: DockerRebuildContext,
  named: readonly string[],
  signal: AbortSignal,
): Promise<readonly KafkaApplication[]> =>
  (await readAppStatuses(context, named, signal)).filter((status) => named.includes(status.view.name) || !isFinished(status)).map(({ view }) => view)

type DockerAppRef = Pick<KafkaApplication, 'name' | 'version'>

const recheckApplication = async (context: DockerRebuildContext, { name, version }: DockerAppRef, signal: AbortSignal): Promise<DockerAppStatus> => {
  const status = (await readAppStatuses(context, [name], signal)).find(({ view }) => view.name === name)
  if (status === undefined) throw new KdrError(`the engine has no service ${name}`, { code: 'no-such-application', exit: 'usage' })
  if (status.view.version === version) return status
  throw new KdrError(`${name} has changed since kdr checked it: it was ${version} and is ${status.view.version}`, {
    code: 'application-changed',
    exit: 'refused',
    hint: 'Look again: run the same command',
  })
}

const formatRestartPolicy = ({ inspected }: DockerContainer): string => {
  const { Name: name = '', MaximumRetryCount: maxRetries = 0 } = inspected.HostConfig.RestartPolicy ?? {}
  return `${name || 'no'}:${maxRetries}`
}

/** When the engine itself starts, it also starts some containers that were stopped by hand, depending on this policy. */
const setRestartPolicy = async ({ docker, call }: DockerEngine, container: DockerContainer, policy: string, signal: AbortSignal): Promise<void> => {
  const [name = 'no', maxRetries = '0'] = policy.split(':')
  const desired = `${name}:${Number(maxRetries)}`
  if (formatRestartPolicy(container) === desired) return
  const change = { RestartPolicy: { Name: name, MaximumRetryCount: Number(maxRetries) } }
  await call(`set the restart policy of ${container.name}`, signal, (abortSignal) => docker.getContainer(container.id).update({ ...change, abortSignal }))
}

const getStopTimeoutSeconds = ({ inspected }: DockerContainer): number =>
  (inspected.Config as { readonly StopTimeout?: number | null }).StopTimeout ?? DEFAULT_GRACE_SECONDS

/** Writes the marker first: if kdr is killed before the stop, the program still runs, and the next run stops it. */
export const holdDockerApplication = async (context: DockerRebuildContext, application: DockerAppRef, signal: AbortSignal): Promise<void> => {
  const { engine, project } = context
  const { client, view } = await recheckApplication(context, application, signal)
  if (view.replicas === 0) return
  const [first] = client.containers
  const restart = first === undefined ? (client.restart ?? '') : formatRestartPolicy(first)
  await writeHeldMarker(engine, project, { application: client.name, count: view.replicas, restart }, signal)
  await Promise.all(
    client.containers.map(async (container) => {
      await setRestartPolicy(engine, container, 'no', signal)
      await stopContainer(engine, container, seconds(getStopTimeoutSeconds(container)), signal)
    }),
  )
}

export const releaseDockerApplication = async (
  context: DockerRebuildContext,
  application: DockerAppRef,
  replicas: number,
  signal: AbortSignal,
): Promise<void> => {
  const { engine, project, getCompose } = context
  const { client, marker } = await recheckApplication(context, application, signal)
  const [restart, containers] = [marker?.restart || client.restart, client.containers.slice(0, replicas)]
  for (const container of containers) {
    if (restart !== null) await setRestartPolicy(engine, container, restart, signal)
    if (!isUp(container)) await startContainer(engine, { name: container.name, uid: null }, container, signal)
  }
  if (containers.length < replicas) await getCompose(client.project, []).up(client.service, client.containers, signal, replicas)
  await removeHeldMarker(engine, project, client.name, signal)
}

// Runs bin/kdr.js against labs in Docker, and checks the result independently, at the engine and the brokers.
import { homedir } from 'node:os'
import path from 'node:path'
import { COMPOSE_PROJECT_LABEL } from '../../src/adapters/docker/containers.ts'
import { resolveDockerEndpoint } from '../../src/adapters/docker/endpoint.ts'
import { type DockerEngine, openDockerEngine } from '../../src/adapters/docker/engine.ts'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { findLab } from '../../src/lab/labs.ts'
import { connectLabClients, createSandbox, getSandboxLabs, type KdrSandbox, type LabClients } from '../real/harness.ts'

const INHERITED_VARIABLES = [
  'DOCKER_HOST',
  'DOCKER_CONTEXT',
  'DOCKER_TLS_VERIFY',
  'DOCKER_CERT_PATH',
  'KDR_DOCKER_COMPOSE',
  'KDR_KAFKA_IMAGE',
  'KDR_ZOOKEEPER_IMAGE',
]

/** A sandbox that reaches the Docker engine. Its `clear` finds the engine in the state files of the labs. */
export const createDockerSandbox = (): KdrSandbox => {
  const { env } = process
  const sandbox = createSandbox()
  const inherited = INHERITED_VARIABLES.flatMap((name): [string, string][] => (env[name] ? [[name, env[name]]] : []))
  // Another home would hide the compose plugin and the current context.
  const dockerEnv = {
    DOCKER_HOST: '',
    DOCKER_CONFIG: env['DOCKER_CONFIG'] ?? path.join(homedir(), '.docker'),
    ...Object.fromEntries(inherited),
  }
  return {
    ...sandbox,
    kdr: (args, options = {}) => sandbox.kdr(args, { ...options, env: { ...dockerEnv, ...options.env } }),
    json: (args, options = {}) => sandbox.json(args, { ...options, env: { ...dockerEnv, ...options.env } }),
  }
}

export const openTestEngine = (): DockerEngine =>
  openDockerEngine(resolveDockerEndpoint({ host: null, context: null }, process.env))

/**
 * The id, status, start time and networks of every container of the project, and its volumes. It stays equal unless
 * something was changed.
 */
export const snapshotProject = async (
  { docker }: DockerEngine,
  project: string,
): Promise<Readonly<Record<string, string>>> => {
  const filters = { label: [`${COMPOSE_PROJECT_LABEL}=${project}`] }
  const containers = await docker.listContainers({ all: true, filters })
  const entries = await Promise.all(
    containers.map(async ({ Id }) => {
      const { Name, State, NetworkSettings } = await docker.getContainer(Id).inspect()
      return [
        Name.slice(1),
        `${Id} ${State.Status} ${State.StartedAt} ${Object.keys(NetworkSettings.Networks).join()}`,
      ] as const
    }),
  )
  const { Volumes: volumes } = await docker.listVolumes({ filters })
  return Object.fromEntries([...entries, ...volumes.map((volume): [string, string] => [volume.Name, 'volume'])])
}

interface EngineEvent {
  readonly Type: string
  readonly Action: string
  readonly Actor: { readonly ID: string; readonly Attributes: Readonly<Record<string, string>> }
}

/** Matches the project's containers and those of no project. Networks and volumes match by the project's prefix. */
const concernsProject = (project: string, { Type, Actor: { ID, Attributes } }: EngineEvent): boolean =>
  Type === 'container'
    ? (Attributes[COMPOSE_PROJECT_LABEL] ?? project) === project
    : (Attributes['name'] ?? ID).startsWith(project)

/** To read a file of a container, the engine mounts its volumes. A write is `extract-to-dir`. */
const READ_ACTION_PATTERN = /^(?:exec_|health_status|archive-path$|(?:un)?mount$)/

/**
 * Records events live, because the engine keeps few. The returned function stops that and lists the project's actions,
 * without health checks and reads.
 */
export const watchProjectEvents = async (
  { docker }: DockerEngine,
  project: string,
): Promise<() => Promise<readonly string[]>> => {
  const stream = await docker.getEvents({ filters: JSON.stringify({ type: ['container', 'network', 'volume'] }) })
  let text = ''
  stream.on('data', (chunk) => {
    text += String(chunk)
  })
  return async () => {
    // The engine sends an event a moment after its action.
    await systemClock.sleep(500)
    if ('destroy' in stream && typeof stream.destroy === 'function') stream.destroy()
    const events = text.split('\n').flatMap((line): EngineEvent[] => (line.trim() === '' ? [] : [JSON.parse(line)]))
    return events
      .filter((event) => concernsProject(project, event) && !READ_ACTION_PATTERN.test(event.Action))
      .map(({ Type, Action }) => `${Type} ${Action}`)
  }
}

export interface DockerLabClients extends LabClients {
  readonly project: string
  readonly stateFile: string
}

export const openDockerLabClients = (sandbox: KdrSandbox, name: string): DockerLabClients => {
  const lab = findLab(name, getSandboxLabs(sandbox))
  if (lab?.settings.kind !== 'docker') throw new Error(`there is no lab ${name} in Docker`)
  const platform = openDocker({ cluster: name, ...lab.settings, env: process.env })
  return { ...connectLabClients(platform, lab), project: lab.settings.project, stateFile: lab.stateFile }
}

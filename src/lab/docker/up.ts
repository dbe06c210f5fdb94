// Starts a lab in Docker: the shipped deployment, made small, as a compose project of its own. The quorum starts first,
// then the brokers, then the services. After any failure or interruption, kdr removes the containers, networks and
// volumes of that project.
import { spawn } from 'node:child_process'
import { existsSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { findComposeCommand } from '../../adapters/docker/compose.ts'
import { waitForComposeServices } from '../../adapters/docker/control.ts'
import type { DockerEndpoint } from '../../adapters/docker/endpoint.ts'
import type { DockerEngine } from '../../adapters/docker/engine.ts'
import { generateClusterId } from '../../adapters/system/cluster-id.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import type { LabService, LabVersion } from '../../model/lab.ts'
import { formatDuration } from '../../units.ts'
import { INSTALL_PATHS } from '../installed.ts'
import type { LabTask } from '../kafka-runtime.ts'
import { getLabStateFile, resolveLabFolder } from '../labs.ts'
import { isApplicationServing, isRegistryServing, isZooKeeperServing, probeBrokerIds } from '../probe.ts'
import { writeLabSampleData } from '../sample-data.ts'
import { claimLabPorts, getOwnSetupOwner, isSetupOwnerAlive, labBusyError, labExistsError, releaseLabPorts } from '../setup-claims.ts'
import { KAFKA_RELEASES } from '../versions.ts'
import { resolveLabImages } from './images.ts'
import { DOCKER_APP_SERVICE, type DockerLabFile, readDockerLab, toDockerLabLocation, toLabProjectName, writeDockerLab } from './lab-file.ts'
import { type DockerLabPlan, listDockerPortOffsets, planDockerLab } from './plan.ts'
import { listProjectResources, openLabEngine, removeDockerLab } from './project.ts'

/** `docker compose`, `docker-compose`, or the command in KDR_DOCKER_COMPOSE. Throws `compose-missing`. */
const requireCompose = async (): Promise<readonly string[]> => {
  const found = await findComposeCommand(process.env)
  if (found !== null) return found
  throw new KdrError('a Docker lab needs docker compose, and there is no such command', {
    code: 'compose-missing',
    hint: 'Install it (the docker-compose-plugin package, or Docker Desktop), or name the command in KDR_DOCKER_COMPOSE',
  })
}

interface LabComposeCall {
  readonly compose: readonly string[]
  readonly endpoint: DockerEndpoint
  readonly args: readonly string[]
  readonly variables?: Readonly<Record<string, string>>
  readonly signal: AbortSignal
}

const buildComposeEnv = ({ endpoint, variables }: LabComposeCall): Readonly<Record<string, string | undefined>> => {
  const { DOCKER_CONTEXT: _, ...rest } = process.env
  const { host, certs } = endpoint
  return { ...rest, DOCKER_HOST: host, ...(certs === null ? {} : { DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: certs }), ...variables }
}

/** Returns standard output. Throws `compose-failed` with compose's last lines, or the signal's reason. */
const runCompose = async (call: LabComposeCall): Promise<string> => {
  const { signal } = call
  const [program = '', ...first] = call.compose
  signal.throwIfAborted()
  const child = spawn(program, [...first, ...call.args], { stdio: ['ignore', 'pipe', 'pipe'], signal, env: buildComposeEnv(call) })
  let [stdout, stderr] = ['', '']
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    stdout += text
  })
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr += text
  })
  const ended = await new Promise<number | string | null>((resolve) => {
    child.once('error', (error) => resolve(error.message))
    child.once('close', resolve)
  })
  signal.throwIfAborted()
  if (ended === 0) return stdout
  const lines = stderr
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !/^(?:Container|Network|Volume) \S+ +\w+$/.test(line))
  throw new KdrError(`docker compose failed: ${lines.slice(-3).join('; ') || ended}`, { code: 'compose-failed' })
}

interface DockerLabStartup {
  readonly lab: Omit<DockerLabFile, 'schema'>
  readonly plan: DockerLabPlan
  readonly compose: readonly string[]
  readonly engine: DockerEngine
  readonly options: LabTask
}

/** Writes one file with every value filled in, so that later commands need no variables. */
const writeComposeFile = async ({ lab, plan, compose, engine: { endpoint }, options }: DockerLabStartup, folder: string): Promise<void> => {
  const override = join(folder, 'override.json')
  writeFileSync(override, JSON.stringify(plan.override, null, 2))
  const args = ['-p', lab.project, '-f', join(INSTALL_PATHS.deploy, plan.shipped), '-f', override, 'config', ...plan.quorum, ...plan.brokers, ...plan.services]
  const text = await runCompose({ compose, endpoint, args, variables: plan.variables, signal: options.signal })
  writeFileSync(lab.files[0] ?? '', `# Lab ${lab.name}: docker compose -f docker-compose.yml ps\n${text}`)
}

/** Starts one kind after the other and does its own checks: the file's health checks are slow, and give up on a busy machine. */
const startLabContainers = async ({ lab, plan, compose, engine, options }: DockerLabStartup): Promise<void> => {
  const { progress, signal } = options
  const started = performance.now()
  const elapsed = () => formatDuration(performance.now() - started)
  const start = async (services: readonly string[]) => {
    progress(`starting ${services.join(', ')}`)
    const args = ['-p', lab.project, ...lab.files.flatMap((file) => ['-f', file]), 'up', '-d', '--no-deps', ...services]
    await runCompose({ compose, endpoint: engine.endpoint, args, signal })
  }
  const waitFor = (service: string | undefined, serves: () => Promise<boolean>) =>
    waitForComposeServices({ engine, project: lab.project }, service === undefined ? [] : [service], serves, signal)
  await start(plan.quorum)
  for (const [at, address] of lab.zookeeper.entries()) await waitFor(plan.quorum[at], () => isZooKeeperServing(address))
  if (lab.zookeeper.length > 0) progress(`ZooKeeper serves after ${elapsed()}`)
  await start(plan.brokers)
  for (const [at, address] of lab.bootstrap.entries()) {
    await waitFor(plan.brokers[at], async () => (await probeBrokerIds(address))?.length === lab.bootstrap.length)
    progress(`${plan.brokers[at]} serves after ${elapsed()}`)
  }
  if (plan.services.length > 0) await start(plan.services)
  for (const [at, address] of plan.registries.entries()) await waitFor(plan.services[at], () => isRegistryServing(address))
  if (plan.registries.length > 0) progress(`Schema Registry serves after ${elapsed()}`)
  const { application } = plan
  if (application === null) return
  await waitFor(DOCKER_APP_SERVICE, () => isApplicationServing(application))
  progress(`${DOCKER_APP_SERVICE} serves after ${elapsed()}`)
}

interface DockerLabOptions {
  readonly name: string
  readonly kafka: LabVersion
  readonly home: string
  readonly cache: string
  readonly kafkaHome: string | null
  readonly with?: readonly LabService[]
  readonly sample?: boolean
  readonly progress: (line: string) => void
  readonly signal: AbortSignal
}

/** Whether the lab exists already and can stay as it is. Removes a lab that is damaged or incomplete. */
const canReuseLab = async (folder: string, { name, kafka, progress }: DockerLabOptions): Promise<boolean> => {
  if (!existsSync(folder)) return false
  let lab: DockerLabFile | null = null
  try {
    lab = readDockerLab(getLabStateFile(folder))
  } catch {
    progress(`${name}: its state file is damaged; removing the rest of the lab`)
  }
  if (lab?.settingUp && (await isSetupOwnerAlive(lab.settingUp))) throw labBusyError(name, lab.settingUp)
  if (lab?.settingUp) progress(`${name}: its setup was interrupted; removing the rest of the lab`)
  if (lab === null || lab.settingUp) {
    await removeDockerLab(folder)
    return false
  }
  const { version } = KAFKA_RELEASES[kafka]
  if (lab.kafka === version) return true
  throw labExistsError(name, `Kafka ${lab.kafka}`, version)
}

const requireEngine = async (engine: DockerEngine, signal: AbortSignal): Promise<void> => {
  try {
    await engine.info(signal)
  } catch (cause) {
    signal.throwIfAborted()
    throw new KdrError(`a Docker lab needs a Docker engine: ${errorMessage(cause)}`, {
      code: 'docker-missing',
      hint: 'Start Docker, or name an engine in DOCKER_HOST; a lab of processes needs no Docker: kdr lab up --platform process',
      cause,
    })
  }
}

/** Refuses a compose project of that name that is no lab in this home: it may hold other people's data. */
const requireFreeProject = async (engine: DockerEngine, project: string, signal: AbortSignal): Promise<void> => {
  const { containers, volumes } = await listProjectResources(engine, project, signal)
  if (containers.length + volumes.length === 0) return
  throw new KdrError(`the engine at ${engine.endpoint.host} already has a compose project ${project}, which is not one of your labs`, {
    code: 'lab-exists',
    exit: 'usage',
    hint: `Choose another name. Or, if you do not need that project and its data, remove it: docker compose -p ${project} down --volumes`,
  })
}

/** The address on which ports are published, and the one to dial: loopback, or a remote engine's own. */
const getPublishAddresses = ({ kind, hostname }: DockerEndpoint): { readonly host: string; readonly bind: string } =>
  kind === 'socket' ? { host: '127.0.0.1', bind: '127.0.0.1' } : { host: hostname, bind: '0.0.0.0' }

/** Removes what was started. If that fails, too, the error names both failures. */
const rollBackLab = async (folder: string, name: string, error: unknown): Promise<void> => {
  try {
    await removeDockerLab(folder)
  } catch (cleanupError) {
    const message = `${errorMessage(error)}; then the lab could not be removed: ${errorMessage(cleanupError)}`
    throw new KdrError(message, { code: 'lab-not-removed', hint: `Remove it: kdr lab down --name ${name}`, cause: error })
  }
}

/**
 * Resolves when every broker lists all brokers. Starts no Docker daemon and installs nothing. Throws
 * `docker-missing`, `compose-missing`, `image-missing`, `image-not-built`, `lab-exists`, `lab-busy`,
 * `no-free-ports`, `compose-failed`, `start-failed`.
 */
export const startDockerLab = async (options: DockerLabOptions): Promise<void> => {
  const { name, home, signal, kafka } = options
  const folder = resolveLabFolder(name, home)
  if (await canReuseLab(folder, options)) return
  const release = KAFKA_RELEASES[kafka]
  const services = options.with ?? []
  const project = toLabProjectName(name)
  const engine = openLabEngine({ host: null, context: null })
  try {
    await requireEngine(engine, signal)
    const compose = await requireCompose()
    await requireFreeProject(engine, project, signal)
    const images = await resolveLabImages(engine, { ...options, release, with: services })
    const base = await claimLabPorts(folder, listDockerPortOffsets(release, services))
    const plan = planDockerLab({ name, release, clusterId: generateClusterId(), images, base, ...getPublishAddresses(engine.endpoint), with: services })
    const { bootstrap, zookeeper, application } = plan
    const files = [join(folder, 'docker-compose.yml')]
    const lab = {
      name,
      ...toDockerLabLocation(project, engine.endpoint),
      kafka: release.version,
      mode: release.mode,
      files,
      bootstrap,
      zookeeper,
      ...(application === null ? {} : { application }),
      settingUp: await getOwnSetupOwner(),
    }
    claimLabFolder(folder, lab)
    try {
      const startup: DockerLabStartup = { lab, plan, compose, engine, options }
      await writeComposeFile(startup, folder)
      await startLabContainers(startup)
      if (options.sample) await writeLabSampleData(bootstrap, { profile: 'tidy', release }, options)
      writeDockerLab(getLabStateFile(folder), { ...lab, settingUp: null })
    } catch (error) {
      await rollBackLab(folder, name, error)
      throw error
    }
  } finally {
    engine.close()
  }
}

/** Creates the folder under another name and renames it, so that only one of two kdr gets the name. */
const claimLabFolder = (folder: string, lab: Omit<DockerLabFile, 'schema'>): void => {
  const temporary = mkdtempSync(join(dirname(folder), `.${basename(folder)}-`))
  try {
    writeDockerLab(getLabStateFile(temporary), lab)
    renameSync(temporary, folder)
  } catch (cause) {
    rmSync(temporary, { recursive: true, force: true })
    // Ports are claimed by folder: if another kdr has the folder now, releasing them would release that kdr's ports.
    if (existsSync(folder)) throw labBusyError(lab.name, null, cause)
    releaseLabPorts(folder)
    throw cause
  }
}

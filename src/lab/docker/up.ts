// Starts a lab in Docker: the shipped deployment, made small, as a compose project of its own. The quorum starts first,
// then the brokers, then the services. After any failure or interruption, kdr removes the containers, networks and
// volumes of that project.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildComposeEnv, findComposeCommand } from '../../adapters/docker/compose.ts'
import { waitForComposeServices } from '../../adapters/docker/control.ts'
import type { DockerEndpoint } from '../../adapters/docker/endpoint.ts'
import type { DockerEngine } from '../../adapters/docker/engine.ts'
import { generateClusterId } from '../../adapters/system/cluster-id.ts'
import { type ProgramEnv, runProgram } from '../../adapters/system/programs.ts'
import { errorMessage, KdrError, usageError } from '../../errors.ts'
import { formatDuration } from '../../units.ts'
import { INSTALL_PATHS } from '../installed.ts'
import type { LabTask } from '../kafka-runtime.ts'
import { getLabStateFile, resolveLabFolder } from '../labs.ts'
import { isApplicationServing, isRegistryServing, isZooKeeperServing, probeBrokerIds } from '../probe.ts'
import { writeLabSampleData } from '../sample-data.ts'
import {
  claimLabFolder,
  claimLabPorts,
  getOwnSetupOwner,
  type LabUpOptions,
  labExistsError,
  reuseOrRemoveLab,
  setUpOrRollBack,
} from '../setup-claims.ts'
import { KAFKA_RELEASES } from '../versions.ts'
import { resolveLabImages } from './images.ts'
import {
  DOCKER_APP_SERVICE,
  type DockerLabFile,
  readDockerLab,
  toDockerLabLocation,
  toLabProjectName,
  writeDockerLab,
} from './lab-file.ts'
import { type DockerLabPlan, listDockerPortOffsets, planDockerLab } from './plan.ts'
import { listProjectResources, openLabEngine, removeDockerLab } from './project.ts'

/** `docker compose`, `docker-compose`, or the command in KDR_DOCKER_COMPOSE. Throws `compose-missing`. */
const requireCompose = async (): Promise<readonly string[]> => {
  const found = await findComposeCommand(process.env)
  if (found !== null) return found
  const hint =
    'Install it (the docker-compose-plugin package, or Docker Desktop), or name the command in KDR_DOCKER_COMPOSE'
  throw new KdrError('a Docker lab needs docker compose, and there is no such command', {
    code: 'compose-missing',
    hint,
  })
}

interface DockerLabStartup {
  readonly lab: Omit<DockerLabFile, 'schema'>
  readonly plan: DockerLabPlan
  readonly compose: readonly string[]
  readonly engine: DockerEngine
  readonly task: LabTask
}

/** Returns standard output. Throws `compose-failed` with compose's last lines, or the signal's reason. */
const runCompose = async (
  { lab, compose, engine, task: { signal } }: DockerLabStartup,
  args: readonly string[],
  variables: ProgramEnv = {},
) => {
  const [program = '', ...first] = compose
  signal.throwIfAborted()
  const env = { ...buildComposeEnv(process.env, engine.endpoint), ...variables }
  const { code, error, stdout, stderr } = await runProgram(program, [...first, '-p', lab.project, ...args], {
    env,
    signal,
  })
  signal.throwIfAborted()
  if (code === 0) return stdout.toString('utf8')
  const lines = stderr.split('\n').map((line) => line.trim())
  const reasons = lines.filter((line) => line !== '' && !/^(?:Container|Network|Volume) \S+ +\w+$/.test(line))
  throw new KdrError(`docker compose failed: ${reasons.slice(-3).join('; ') || (error?.message ?? code)}`, {
    code: 'compose-failed',
  })
}

/** Writes one file with every value filled in, so that later commands need no variables. */
const writeComposeFile = async (startup: DockerLabStartup, folder: string): Promise<void> => {
  const { lab, plan } = startup
  const override = join(folder, 'override.json')
  writeFileSync(override, JSON.stringify(plan.override, null, 2))
  const args = [
    '-f',
    join(INSTALL_PATHS.deploy, plan.shipped),
    '-f',
    override,
    'config',
    ...plan.quorum,
    ...plan.brokers,
    ...plan.services,
  ]
  const text = await runCompose(startup, args, plan.variables)
  writeFileSync(lab.files[0] ?? '', `# Lab ${lab.name}: docker compose -f docker-compose.yml ps\n${text}`)
}

/**
 * Starts one kind after the other and does its own checks: the file's health checks are slow, and give up on a busy
 * machine.
 */
const startLabContainers = async (startup: DockerLabStartup): Promise<void> => {
  const { lab, plan, engine } = startup
  const { progress, signal } = startup.task
  const started = performance.now()
  const elapsed = () => formatDuration(performance.now() - started)
  const start = async (services: readonly string[]) => {
    progress(`starting ${services.join(', ')}`)
    await runCompose(startup, [...lab.files.flatMap((file) => ['-f', file]), 'up', '-d', '--no-deps', ...services])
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
  for (const [at, address] of plan.registries.entries())
    await waitFor(plan.services[at], () => isRegistryServing(address))
  if (plan.registries.length > 0) progress(`Schema Registry serves after ${elapsed()}`)
  const { application } = plan
  if (application === null) return
  await waitFor(DOCKER_APP_SERVICE, () => isApplicationServing(application))
  progress(`${DOCKER_APP_SERVICE} serves after ${elapsed()}`)
}

const requireEngine = async (engine: DockerEngine, signal: AbortSignal): Promise<void> => {
  await engine.info(signal).catch((cause: unknown) => {
    signal.throwIfAborted()
    const hint =
      'Start Docker, or name an engine in DOCKER_HOST; a lab of processes needs no Docker: ' +
      'kdr lab up --platform process'
    throw new KdrError(`a Docker lab needs a Docker engine: ${errorMessage(cause)}`, {
      code: 'docker-missing',
      hint,
      cause,
    })
  })
}

/** Refuses a compose project of that name that is no lab in this home: it may hold other people's data. */
const requireFreeProject = async (engine: DockerEngine, project: string, signal: AbortSignal): Promise<void> => {
  const { containers, volumes } = await listProjectResources(engine, project, signal)
  if (containers.length + volumes.length === 0) return
  const hint =
    'Choose another name. Or, if you do not need that project and its data, remove it: ' +
    `docker compose -p ${project} down --volumes`
  throw usageError(
    `the engine at ${engine.endpoint.host} already has a compose project ${project}, which is not one of your labs`,
    hint,
    'lab-exists',
  )
}

/** The address on which ports are published, and the one to dial: loopback, or a remote engine's own. */
const getPublishAddresses = ({ kind, hostname }: DockerEndpoint): { readonly host: string; readonly bind: string } =>
  kind === 'socket' ? { host: '127.0.0.1', bind: '127.0.0.1' } : { host: hostname, bind: '0.0.0.0' }

/**
 * Resolves when every broker lists all brokers. Starts no Docker daemon and installs nothing. Throws
 * `docker-missing`, `compose-missing`, `image-missing`, `image-not-built`, `lab-exists`, `lab-busy`,
 * `no-free-ports`, `compose-failed`, `start-failed`.
 */
export const startDockerLab = async (options: LabUpOptions): Promise<void> => {
  const { name, home, signal, kafka } = options
  const folder = resolveLabFolder(name, home)
  const release = KAFKA_RELEASES[kafka]
  const existing = await reuseOrRemoveLab(
    folder,
    options,
    () => readDockerLab(getLabStateFile(folder)),
    removeDockerLab,
  )
  if (existing?.kafka === release.version) return
  if (existing !== null) throw labExistsError(name, `Kafka ${existing.kafka}`, release.version)
  const services = options.with ?? []
  const project = toLabProjectName(name)
  const engine = openLabEngine({ host: null, context: null })
  try {
    await requireEngine(engine, signal)
    const compose = await requireCompose()
    await requireFreeProject(engine, project, signal)
    const images = await resolveLabImages(engine, { ...options, release, with: services })
    const base = await claimLabPorts(folder, listDockerPortOffsets(release, services))
    const plan = planDockerLab({
      name,
      release,
      clusterId: generateClusterId(),
      images,
      base,
      ...getPublishAddresses(engine.endpoint),
      with: services,
    })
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
    claimLabFolder(folder, name, (temporary) => writeDockerLab(getLabStateFile(temporary), lab))
    await setUpOrRollBack(folder, name, removeDockerLab, async () => {
      const startup: DockerLabStartup = { lab, plan, compose, engine, task: options }
      await writeComposeFile(startup, folder)
      await startLabContainers(startup)
      if (options.sample) await writeLabSampleData(bootstrap, { profile: 'tidy', release }, options)
      writeDockerLab(getLabStateFile(folder), { ...lab, settingUp: null })
    })
  } finally {
    engine.close()
  }
}

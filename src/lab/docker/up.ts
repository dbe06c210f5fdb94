// Starts a lab in Docker. It is the compose file that kdr ships, made small, as a project of its own. The quorum starts
// first, then the brokers, then the services. After any failure or interruption, kdr removes the containers, networks
// and volumes of that project.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import { waitForComposeServices } from '../../adapters/docker/control.ts'
import { generateClusterId } from '../../adapters/system/cluster-id.ts'
import { formatDuration } from '../../units.ts'
import { INSTALL_PATHS } from '../installed.ts'
import { getLabStateFile, resolveLabFolder } from '../labs.ts'
import { isApplicationServing, isRegistryServing, probeBrokerIds, probeZooKeeperServing } from '../probe.ts'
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
import { requireSameStandby } from '../standby/set-up.ts'
import { KAFKA_RELEASES } from '../versions.ts'
import {
  type ComposeRunner,
  getPublishAddresses,
  requireCompose,
  requireEngine,
  requireFreeProject,
  runCompose,
} from './compose.ts'
import { resolveLabImages } from './images.ts'
import {
  DOCKER_APP_SERVICE,
  type DockerLabFile,
  readDockerLab,
  toDockerLabLocation,
  toLabProjectName,
  writeDockerLab,
} from './lab-file.ts'
import { type DockerLabPlan, listComposeServices, listDockerPortOffsets, planDockerLab } from './plan.ts'
import { openLabEngine, removeDockerLab } from './project.ts'
import { startDockerPair } from './standby.ts'

interface DockerLabStartup extends ComposeRunner {
  readonly lab: Omit<DockerLabFile, 'schema'>
  readonly plan: DockerLabPlan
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
 * Starts the quorum, the brokers and the services in turn, and waits until each serves. kdr checks that itself, because
 * the compose file's health checks are slow, and give up on a busy machine.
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
  for (const [at, address] of lab.zookeeper.entries())
    await waitFor(plan.quorum[at], () => probeZooKeeperServing(address))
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

/** Throws `lab-exists` if the options ask for a service that the existing lab does not have. */
const requireServices = ({ kafka, files }: DockerLabFile, { name, with: requested = [] }: LabUpOptions) => {
  if (requested.length === 0) return
  const { services } = parse(readFileSync(files[0] ?? '', 'utf8')) as { readonly services: object }
  const missing = requested.filter((each) => listComposeServices([each]).some((service) => !(service in services)))
  if (missing.length > 0)
    throw labExistsError(name, `Kafka ${kafka} without ${missing.join(' and ')}`, `${kafka} with it`)
}

/**
 * Starts a lab in Docker, and resolves when every broker lists all brokers. It starts no Docker daemon and installs
 * nothing. Throws `docker-missing`, `compose-missing`, `image-missing`, `image-not-built`, `lab-exists`, `lab-busy`,
 * `no-free-ports`, `compose-failed`, `start-failed`.
 */
export const startDockerLab = async (options: LabUpOptions): Promise<void> => {
  const { name, home, signal, kafka } = options
  const folder = resolveLabFolder(name, home)
  const release = KAFKA_RELEASES[kafka]
  // A complete lab of this name is reused if it matches the options. An incomplete one is removed first.
  const existing = await reuseOrRemoveLab(
    folder,
    options,
    () => readDockerLab(getLabStateFile(folder)),
    removeDockerLab,
  )
  if (existing?.kafka === release.version) {
    requireServices(existing, options)
    return requireSameStandby(folder, options)
  }
  if (existing !== null) throw labExistsError(name, `Kafka ${existing.kafka}`, release.version)

  const services = options.with ?? []
  const project = toLabProjectName(name)
  const engine = openLabEngine({ host: null, context: null })
  try {
    await requireEngine(engine, signal)
    const compose = await requireCompose()
    await requireFreeProject(engine, project, signal)
    const images = await resolveLabImages(engine, { ...options, release, with: services })

    const { standby } = options
    if (standby !== undefined)
      return await startDockerPair({ options, standby, engine, compose, image: images['KDR_KAFKA_IMAGE'] ?? '' })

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
      // `settingUp` named this kdr process so far. Null marks the lab as complete.
      writeDockerLab(getLabStateFile(folder), { ...lab, settingUp: null })
    })
  } finally {
    engine.close()
  }
}

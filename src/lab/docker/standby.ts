// Starts a lab with a standby in Docker. The primary is `a`, and the standby is `b`. Each side is a compose project
// with its brokers and the mirror that writes to them. Both use the primary's network.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { waitForComposeServices } from '../../adapters/docker/control.ts'
import { openDocker } from '../../adapters/docker/open-docker.ts'
import { generateClusterId } from '../../adapters/system/cluster-id.ts'
import { compact } from '../../collections.ts'
import { LAB_MIRROR, type LabPair, type LabStandbyOptions } from '../../model/lab.ts'
import { ensureMirrorJars } from '../kafka-runtime.ts'
import { getLabStateFile, resolveLabFolder } from '../labs.ts'
import { probeBrokerIds } from '../probe.ts'
import { getLabPorts } from '../properties.ts'
import { writeLabSampleData } from '../sample-data.ts'
import { claimLabFolder, claimLabPorts, getOwnSetupOwner, type LabUpOptions, setUpOrRollBack } from '../setup-claims.ts'
import {
  buildMirrorContainer,
  buildPairBrokerEnv,
  CONTAINER_PORTS,
  listInternalAddresses,
  MIRROR_JARS_PATH,
} from '../standby/containers.ts'
import { buildMirrorProperties, findMirrorFlow, type LabMirrorInput } from '../standby/mirror-settings.ts'
import { getLabPairFile, toStandbyName } from '../standby/pair-file.ts'
import { completeLabMirror, grantLabLogin } from '../standby/set-up.ts'
import { buildPairProfile, KAFKA_RELEASES } from '../versions.ts'
import { type ComposeRunner, getPublishAddresses, requireFreeProject, runCompose } from './compose.ts'
import { isOwnLabImage } from './images.ts'
import { toDockerLabLocation, toLabProjectName, writeDockerLab } from './lab-file.ts'
import { removeDockerLab } from './project.ts'

interface DockerPairInput extends Pick<ComposeRunner, 'compose' | 'engine'> {
  readonly options: LabUpOptions
  readonly standby: LabStandbyOptions
  readonly image: string
}

/**
 * Claims the ports of one side, and builds its `lab.json`. In the result, `hosts` are the brokers' names within
 * Docker's network, and `logins` the published addresses at which applications log in.
 */
const prepareSide = async ({ options, standby, engine }: DockerPairInput, name: string, alias: 'a' | 'b') => {
  const [folder, project] = [resolveLabFolder(name, options.home), toLabProjectName(name)]
  const { ids } = buildPairProfile(standby.brokers)
  const offsets = getLabPorts(0)
  const ports = getLabPorts(
    await claimLabPorts(folder, [...ids.map(offsets.broker), ...ids.map(offsets.login), offsets.connect]),
  )
  const { host } = getPublishAddresses(engine.endpoint)
  const lab = {
    name,
    ...toDockerLabLocation(project, engine.endpoint),
    kafka: KAFKA_RELEASES[options.kafka].version,
    mode: 'kraft' as const,
    files: [join(folder, 'docker-compose.yml')],
    bootstrap: ids.map((id) => `${host}:${ports.broker(id)}`),
    zookeeper: [],
    settingUp: await getOwnSetupOwner(),
  }
  const [hosts, logins] = [ids.map((id) => `${project}-kafka-${id}`), ids.map((id) => `${host}:${ports.login(id)}`)]
  return { alias, folder, lab, ports, hosts, logins, brokers: ids.map((id) => `kafka-${id}`) }
}

type DockerPairSide = Awaited<ReturnType<typeof prepareSide>>

/**
 * Renders the compose file of one side, as JSON, which is valid YAML. `mirror.jars` is a folder to mount for the
 * mirror.
 */
const renderComposeFile = (
  { options, engine, image }: DockerPairInput,
  { alias, lab, ports, hosts, logins, brokers }: DockerPairSide,
  mirror: LabMirrorInput & { readonly jars: string | null },
): string => {
  const { bind } = getPublishAddresses(engine.endpoint)
  const [release, clusterId] = [KAFKA_RELEASES[options.kafka], generateClusterId()]
  const common = { image, networks: ['pair'], restart: 'unless-stopped', mem_limit: '1g' }
  const buildBroker = (name: string, at: number) => {
    const [id, published] = [at + 1, { login: logins[at] ?? '', host: lab.bootstrap[at] ?? '' }]
    return {
      ...common,
      container_name: hosts[at],
      environment: buildPairBrokerEnv({ release, clusterId, hosts, id, published }),
      ports: [
        `${bind}:${ports.broker(id)}:${CONTAINER_PORTS.host}`,
        `${bind}:${ports.login(id)}:${CONTAINER_PORTS.login}`,
      ],
      volumes: [`${name}-data:/var/lib/kafka/data`],
    }
  }
  const services: Record<string, object> = Object.fromEntries(brokers.map((name, at) => [name, buildBroker(name, at)]))

  // A flow is one direction of the mirror. A side runs the flow that writes to it, if it has one.
  const flow = findMirrorFlow(mirror, alias)
  if (flow !== null) {
    const properties = buildMirrorProperties(mirror, flow, `0.0.0.0:${CONTAINER_PORTS.connect}`)
    const { command, env } = buildMirrorContainer(mirror, properties)
    services[flow.service] = {
      ...common,
      container_name: `${lab.project}-${flow.service}`,
      entrypoint: command,
      environment: env,
      ports: compact([mirror.mirror === 'connect' && `${bind}:${ports.connect}:${CONTAINER_PORTS.connect}`]),
      volumes: compact([mirror.jars !== null && `${mirror.jars}:${MIRROR_JARS_PATH}:ro`]),
    }
  }

  // The primary's project creates the network, and the standby's project joins it.
  const networks = { pair: { name: `${toLabProjectName(options.name)}_pair`, external: alias === 'b' } }
  const volumes = Object.fromEntries(brokers.map((name) => [`${name}-data`, {}]))
  // Compose would replace `$NAME` with a variable, so each `$` is doubled.
  return JSON.stringify({ name: lab.project, services, networks, volumes }, null, 2).replaceAll('$', () => '$$')
}

/**
 * Marks the mirror from the standby to the primary as stopped on purpose, which kdr calls to hold it. Otherwise compose
 * would start it together with the other services.
 */
const holdReverseMirror = async ({ lab }: DockerPairSide, signal: AbortSignal): Promise<void> => {
  const platform = openDocker({ ...lab, cluster: lab.name, env: process.env })
  try {
    for (const each of (await platform.rebuild?.applications([LAB_MIRROR.reverse.service], signal)) ?? [])
      await platform.builder?.hold(each, signal)
  } finally {
    await platform.close()
  }
}

/** Starts both clusters and the mirror from the primary to the standby. After a failure, it removes both. */
export const startDockerPair = async (input: DockerPairInput): Promise<void> => {
  const { options, standby, engine } = input
  const { name, signal, progress } = options
  const release = KAFKA_RELEASES[options.kafka]
  await requireFreeProject(engine, toLabProjectName(toStandbyName(name)), signal)
  // kdr's own image lacks MirrorMaker's jars, so they are mounted into it.
  const jars = isOwnLabImage(input.image)
    ? await ensureMirrorJars(release, options.cache, options.kafkaHome, options)
    : null

  const [a, b] = [await prepareSide(input, name, 'a'), await prepareSide(input, toStandbyName(name), 'b')]
  const mirror = { ...standby, jars, servers: { a: listInternalAddresses(a.hosts), b: listInternalAddresses(b.hosts) } }
  const { host } = getPublishAddresses(engine.endpoint)
  const connect = standby.mirror === 'connect' ? `http://${host}:${b.ports.connect}` : null
  const pair: LabPair = {
    ...standby,
    primary: name,
    standby: b.lab.name,
    connect,
    logins: { a: a.logins, b: b.logins },
  }

  const writeSide = (side: DockerPairSide) =>
    claimLabFolder(side.folder, side.lab.name, (temporary) => {
      writeDockerLab(getLabStateFile(temporary), side.lab)
      writeFileSync(getLabPairFile(temporary), JSON.stringify(pair, null, 2))
      writeFileSync(join(temporary, 'docker-compose.yml'), renderComposeFile(input, side, mirror))
    })
  const start = ({ lab }: DockerPairSide, services: readonly string[]) => {
    progress(`starting ${services.join(', ')} of ${lab.name}`)
    return runCompose({ ...input, lab, task: options }, ['-f', ...lab.files, 'up', '-d', '--no-deps', ...services])
  }
  const waitFor = ({ lab: { project } }: DockerPairSide, services: readonly string[], serves: () => Promise<boolean>) =>
    waitForComposeServices({ engine, project }, services, serves, signal)

  writeSide(a)
  await setUpOrRollBack(a.folder, name, removeDockerLab, async () => {
    writeSide(b)
    for (const side of [a, b]) await start(side, side.brokers)
    for (const side of [a, b])
      for (const address of side.lab.bootstrap)
        await waitFor(side, side.brokers, async () => (await probeBrokerIds(address))?.length === standby.brokers)

    if (options.sample) await writeLabSampleData(a.lab.bootstrap, { profile: 'tidy', release }, options)
    await grantLabLogin(a.lab, signal)
    await holdReverseMirror(a, signal)

    const services = [LAB_MIRROR.forward.service]
    await start(b, services)
    await completeLabMirror({ ...mirror, connect }, b.lab, (serves) => waitFor(b, services, serves), options)

    // Mark both labs as complete. The primary is last, so that a complete primary always has a complete standby.
    for (const { folder, lab } of [b, a]) writeDockerLab(getLabStateFile(folder), { ...lab, settingUp: null })
  })
}

// The files of a generated compose project: how each server gets its properties, its volume and its image.
import { stringify } from 'yaml'
import { compact } from '../../../src/collections.ts'
import { type GeneratedServer, SMALL_NODE } from './servers.ts'
import { createDraw, type Traits } from './traits.ts'

/** By their paths in the project's folder. */
type ProjectFiles = Readonly<Record<string, string>>

interface ServerLaunch {
  readonly definition: object
  readonly files: ProjectFiles
  readonly mounts?: readonly string[]
}

const isZooKeeper = ({ roles }: GeneratedServer): boolean => roles.includes('zookeeper')

const listPairs = (properties: object): readonly string[] => Object.entries(properties).map((pair) => pair.join('='))

const formatProperties = (server: GeneratedServer): string =>
  `${listPairs({ ...server.properties, ...(!isZooKeeper(server) && SMALL_NODE) }).join('\n')}\n`

const formatStart = (server: GeneratedServer, file: string): string =>
  compact([
    server.clusterId !== null &&
      `test -e ${server.properties['log.dirs']}/meta.properties || kafka-storage format -t ${server.clusterId} -c ${file}`,
    `exec ${isZooKeeper(server) ? 'zookeeper' : 'kafka'}-server-start ${file}`,
  ]).join('; ')

const formatScript = (server: GeneratedServer, file: string): string =>
  `#!/bin/bash\nset -e\ncat > ${file} <<END\n${formatProperties(server)}END\n${formatStart(server, file)}\n`

const launchFromFile = (server: GeneratedServer, word: string, overrides: object = {}): ServerLaunch => {
  const [source, target] = [`${server.service}.properties`, `/etc/${word}/node.properties`]
  const command = [formatStart(server, target), ...listPairs(overrides)].join(' --override ')
  return {
    definition: { command: ['bash', '-c', command] },
    files: { [source]: formatProperties(server) },
    mounts: [`./${source}:${target}:ro`],
  }
}

/** The file has other values. kafka-storage takes no overrides, so with KRaft the file keeps what that tool needs. */
const launchWithOverrides = (server: GeneratedServer, word: string): ServerLaunch => {
  const { properties: own, clusterId, roles } = server
  if (!roles.includes('broker')) return launchFromFile(server, word)
  const properties =
    clusterId === null
      ? { 'broker.id': 77, 'log.dirs': '/tmp/kafka-logs', 'zookeeper.connect': `${server.service}:1` }
      : { ...own, 'advertised.listeners': `${own['inter.broker.listener.name']}://${server.service}:1` }
  return launchFromFile({ ...server, properties }, word, own)
}

const launchFromVariables = (server: GeneratedServer, word: string, seed: number): ServerLaunch => {
  const nameOf = (key: string) => `${word}_${createDraw(seed).word(key)}`.toUpperCase()
  const entries = Object.entries(server.properties)
  const properties = Object.fromEntries(entries.map(([key]) => [key, `$${nameOf(key)}`]))
  return {
    definition: {
      command: [`/opt/start/${server.service}`],
      environment: Object.fromEntries(entries.map(([key, value]) => [nameOf(key), value])),
    },
    files: { [`image/${server.service}`]: formatScript({ ...server, properties }, `/tmp/${word}.conf`) },
  }
}

const LAUNCHERS: Readonly<Record<Traits['settings'], typeof launchFromVariables>> = {
  variables: launchFromVariables,
  file: (server, word) => launchFromFile(server, word),
  override: launchWithOverrides,
  script: (server, word) => ({
    definition: { entrypoint: [`/${word}.sh`] },
    files: { [`${server.service}.sh`]: formatScript(server, `/tmp/${word}.properties`) },
    mounts: [`./${server.service}.sh:/${word}.sh:ro`],
  }),
}

const defineSidecar = ({ sidecar }: Traits, { service, bootstrap }: GeneratedServer): object | null =>
  ({
    none: null,
    client: { environment: { KAFKA_BROKERS: bootstrap }, depends_on: [service] },
    exporter: { network_mode: `service:${service}` },
    'log reader': { volumes_from: [`${service}:ro`] },
  })[sidecar]

export interface ProjectPlan {
  readonly seed: number
  readonly traits: Traits
  readonly project: string
  readonly servers: readonly GeneratedServer[]
  readonly baseImage: string
}

export const nameExternalVolume = (project: string, service: string): string => `${project}-${service}-disk`

/** Unless compose builds the image, the caller builds the folder `image` with the project's name as its tag. */
export const buildProjectFiles = ({ seed, traits, project, servers, baseImage }: ProjectPlan): ProjectFiles => {
  const draw = createDraw(seed)
  const launches = servers.map((server) => ({ server, ...LAUNCHERS[traits.settings](server, draw.word('own'), seed) }))
  const services = launches.map(({ server: { service, mount, published }, definition, mounts = [] }) => {
    const named = `${service}-data:${mount}`
    const data = {
      named,
      external: named,
      bind: `./data/${service}:${mount}`,
      anonymous: mount,
      image: null,
      none: null,
    }
    const shared = {
      ...(traits.image === 'build' ? { build: './image' } : { image: project, pull_policy: 'never' }),
      ...(draw.pick('container name', [true, false]) && { container_name: `${service}-of-${project}` }),
      restart: draw.pick('restart', ['no', 'unless-stopped']),
      // Docker creates a missing folder of the host for root.
      ...(traits.volume === 'bind' && { user: '0' }),
    }
    return [service, { ...shared, ...definition, ports: published, volumes: compact([data[traits.volume], ...mounts]) }]
  })
  const sidecar = defineSidecar(traits, servers.at(-1) as GeneratedServer)
  const idle = { image: baseImage, command: ['sleep', 'infinity'], stop_signal: 'SIGKILL' }
  const volumes = servers.map(({ service }) => [
    `${service}-data`,
    traits.volume === 'external' ? { external: true, name: nameExternalVolume(project, service) } : {},
  ])
  const compose = {
    services: { ...Object.fromEntries(services), ...(sidecar && { 'kafka-helper': { ...idle, ...sidecar } }) },
    ...(['named', 'external'].includes(traits.volume) && { volumes: Object.fromEntries(volumes) }),
  }
  const dockerfile = [
    `FROM ${baseImage}`,
    'COPY . /opt/start',
    traits.volume === 'image' && `VOLUME ${servers[0]?.mount}`,
  ]
  return {
    ...Object.fromEntries(launches.flatMap(({ files }) => Object.entries(files))),
    'image/Dockerfile': compact(dockerfile).join('\n'),
    'compose.yaml': stringify(compose, { version: '1.1', lineWidth: 0 }),
  }
}

// The servers of a generated deployment, each with its properties.
import { compact } from '../../../src/collections.ts'
import { createDraw, type Traits } from './traits.ts'

export interface GeneratedServer {
  readonly service: string
  readonly roles: readonly ('broker' | 'controller' | 'zookeeper')[]
  readonly properties: Readonly<Record<string, string | number>>
  /** Where its volume is mounted. The data is there, or one folder below. */
  readonly mount: string
  /** null: it needs no formatted disk. */
  readonly clusterId: string | null
  readonly published: readonly string[]
  /** For a client in its own container. */
  readonly bootstrap: string
}

/** Free ports of this machine. Each server takes one of each list. */
export interface HostPorts {
  readonly decoy: readonly number[]
  readonly published: readonly number[]
}

const ROLES: Readonly<Record<Traits['shape'], readonly GeneratedServer['roles'][]>> = {
  combined: [['broker', 'controller']],
  controller: [['controller'], ['broker']],
  zookeeper: [['zookeeper'], ['broker']],
  'two brokers': [['broker', 'controller'], ['broker']],
}

/** The image has these folders. */
const MOUNT_PATHS = ['/var/lib/kafka/data', '/kafka', '/data', '/srv/state']
const MISLEADING_NAMES = { broker: 'zookeeper', controller: 'schema-registry', zookeeper: 'kafka' }

/** No trait: these make a node small, and patient with a slow start. */
export const SMALL_NODE = {
  'log.cleaner.dedupe.buffer.size': 2097152,
  'offsets.topic.num.partitions': 3,
  'offsets.topic.replication.factor': 1,
  'num.network.threads': 1,
  'num.io.threads': 2,
  'initial.broker.registration.timeout.ms': 240000,
  'zookeeper.connection.timeout.ms': 240000,
}

/** The quorum is the first service. */
export const drawServices = (seed: number, { shape, names }: Traits) =>
  ROLES[shape].map((roles, at) => {
    const [role = 'broker'] = roles
    const name = { usual: role, random: createDraw(seed).word(`service ${at}`), misleading: MISLEADING_NAMES[role] }
    return { roles, service: `${name[names]}${shape === 'two brokers' ? at : ''}` }
  })

const drawListeners = (
  seed: number,
  { shape, reach, decoy }: Traits,
  service: string,
  ports: HostPorts,
  at: number,
) => {
  const draw = createDraw(seed)
  const [inner, outer] = [draw.pick('port', [9092, 19092, 7000]), ports.published[at] ?? 0]
  const decoyHost = decoy === 'loopback' ? '127.0.0.1' : service
  const network = (reach !== 'published' || shape === 'two brokers') && { port: inner, address: `${service}:${inner}` }
  const published = reach !== 'network' && { port: outer, address: `localhost:${outer}` }
  const unreached = decoy !== 'none' && {
    port: decoy === 'loopback' ? (ports.decoy[at] ?? 0) : 9099,
    address: `${decoyHost}:${ports.decoy[at]}`,
  }
  const names = draw.shuffle('listener names', [
    'PLAINTEXT',
    'INTERNAL',
    'EXTERNAL',
    draw.word('listener').toUpperCase(),
  ])
  const all = compact([network, published, unreached]).map((each, index) => ({ ...each, name: names[index] ?? '' }))
  // A single KRaft broker never calls itself here, so any listener will do.
  const interBroker = shape === 'combined' || shape === 'controller' ? draw.pick('inter-broker', all) : all[0]
  return {
    listeners: draw.shuffle('listener order', all),
    interBroker: interBroker?.name ?? '',
    bootstrap: all[0]?.address ?? '',
    published: published ? [`127.0.0.1:${outer}:${outer}`] : [],
  }
}

export const drawServers = (seed: number, traits: Traits, ports: HostPorts, clusterId: string) => {
  const draw = createDraw(seed)
  const services = drawServices(seed, traits)
  const [firstId, mount] = [draw.pick('id', [0, 1, 1, 101, 900]), draw.pick('mount', MOUNT_PATHS)]
  const data = `${mount}${draw.pick('folder', ['', '/logs'])}`
  const isKraft = traits.shape !== 'zookeeper'
  const quorumPort = draw.pick('quorum port', isKraft ? [9093, 29093] : [2181, 32181])
  const quorum = `${services[0]?.service}:${quorumPort}`
  return services.map(({ service, roles }, at): GeneratedServer => {
    const server = { service, roles, mount, clusterId: isKraft ? clusterId : null, published: [], bootstrap: '' }
    if (roles.includes('zookeeper'))
      return { ...server, properties: { dataDir: data, clientPort: quorumPort, 'admin.enableServer': 'false' } }
    const { listeners, interBroker, ...access } = drawListeners(seed, traits, service, ports, at)
    const isBroker = roles.includes('broker')
    const bound = [...(isBroker ? listeners : []), roles.includes('controller') && { name: 'QUORUM', port: quorumPort }]
    const properties = {
      ...(isKraft
        ? {
            'node.id': firstId + at,
            'process.roles': roles.join(),
            'controller.quorum.voters': `${firstId}@${quorum}`,
            'controller.listener.names': 'QUORUM',
          }
        : { 'broker.id': firstId, 'zookeeper.connect': quorum }),
      'log.dirs': data,
      listeners: compact(bound)
        .map(({ name, port }) => `${name}://:${port}`)
        .join(),
      'listener.security.protocol.map': [...listeners, { name: 'QUORUM' }]
        .map(({ name }) => `${name}:PLAINTEXT`)
        .join(),
      ...(isBroker && {
        'advertised.listeners': listeners.map(({ name, address }) => `${name}://${address}`).join(),
        'inter.broker.listener.name': interBroker,
        'num.partitions': 3,
        'default.replication.factor': traits.shape === 'two brokers' ? 2 : 1,
      }),
    }
    return { ...server, ...(isBroker && access), properties }
  })
}

// The znodes that Kafka writes, with their contents, from the state of the simulated cluster.
import type { Cluster } from './cluster.ts'
import { advertisedBy } from './state.ts'

export type Node = { readonly data: string; readonly czxid: bigint; readonly version?: number } | { readonly children: readonly string[] }

const FOLDERS: Readonly<Record<string, readonly string[]>> = {
  '/': [
    'admin',
    'brokers',
    'cluster',
    'config',
    'consumers',
    'controller',
    'controller_epoch',
    'feature',
    'isr_change_notification',
    'latest_producer_id_block',
    'log_dir_event_notification',
    'zookeeper',
  ],
  '/brokers': ['ids', 'seqid', 'topics'],
  '/cluster': ['id'],
  '/admin': ['delete_topics'],
  '/admin/delete_topics': [],
}

const brokerNode = (cluster: Cluster, id: number): Node | null => {
  const registration = cluster.registrations.get(id)
  const member = cluster.broker(id)
  if (registration === undefined || member === undefined) return null
  const address = advertisedBy(member)
  const { rack } = member
  const [host, port] = address.split(':')
  const data = {
    features: {},
    listener_security_protocol_map: { PLAINTEXT: 'PLAINTEXT' },
    endpoints: [`PLAINTEXT://${address}`],
    jmx_port: -1,
    port: Number(port),
    host,
    version: 5,
    timestamp: String(registration.since),
    ...(rack === null ? {} : { rack }),
  }
  return { data: JSON.stringify(data), czxid: registration.czxid }
}

const controllerNode = (cluster: Cluster): Node | null =>
  cluster.controller === null
    ? null
    : {
        data: JSON.stringify({ version: 2, brokerid: cluster.controller, timestamp: String(cluster.now), kraftControllerEpoch: -1 }),
        czxid: BigInt(cluster.controllerEpoch),
      }

const topicNode = (cluster: Cluster, rest: readonly string[]): Node | null => {
  const [name, folder, index, leaf] = rest
  const topic = cluster.topics.get(name ?? '')
  if (topic === undefined) return null
  if (folder === undefined) {
    const partitions = Object.fromEntries(topic.partitions.map((partition) => [partition.index, partition.replicas]))
    return { data: JSON.stringify({ removing_replicas: {}, partitions, topic_id: topic.id, adding_replicas: {}, version: 3 }), czxid: topic.czxid }
  }
  if (folder !== 'partitions') return null
  if (index === undefined) return { children: topic.partitions.map((partition) => String(partition.index)) }
  const partition = topic.partitions[Number(index)]
  if (partition === undefined) return null
  if (leaf === undefined) return { children: ['state'] }
  if (leaf !== 'state') return null
  const old = cluster.ensemble.epoch > 1 ? cluster.misbehaviour.recordBehind(topic.name, partition.index) : 0
  const leaderEpoch = Math.max(0, partition.epoch - old)
  const state = { controller_epoch: cluster.controllerEpoch, leader: partition.leader, version: 1, leader_epoch: leaderEpoch, isr: partition.isr }
  return { data: JSON.stringify(state), czxid: topic.czxid, version: partition.version }
}

const configured = (cluster: Cluster, name: string): readonly string[] => ((cluster.configsOf(name)?.size ?? 0) === 0 ? [] : [name === '' ? '<default>' : name])

/** kafka.zk.ConfigEntityZNode: only overrides; `<default>` is the brokers' dynamic default. */
const configNode = (cluster: Cluster, kind: string | undefined, [name = '']: readonly string[]): Node | null => {
  const configs = kind === 'topics' ? cluster.topics.get(name)?.configs : cluster.configsOf(name === '<default>' ? '' : name)
  if (configs === undefined || (kind === 'brokers' && configs.size === 0)) return null
  return { data: JSON.stringify({ version: 1, config: Object.fromEntries(configs) }), czxid: 0x100000020n }
}

export const lookUp = (cluster: Cluster, path: string): Node | null => {
  const [first, second, ...rest] = path.split('/').filter((part) => part !== '')
  const folder = FOLDERS[path]
  const { emptied, keepsId } = cluster.ensemble
  if (emptied && !(keepsId && path.startsWith('/cluster'))) return path === '/' ? { children: [...(keepsId ? ['cluster'] : []), 'zookeeper'] } : null
  if (folder !== undefined) return { children: folder }
  if (path === '/cluster/id') return { data: JSON.stringify({ version: '1', id: cluster.clusterId }), czxid: 0x100000018n }
  if (path === '/controller') return controllerNode(cluster)
  if (path === '/controller_epoch') return { data: String(cluster.controllerEpoch), czxid: 0x100000019n, version: cluster.controllerEpoch }
  if (path === '/config/brokers') return { children: ['', ...cluster.brokers.map(({ id }) => `${id}`)].flatMap((name) => configured(cluster, name)) }
  if (first === 'config') return configNode(cluster, second, rest)
  if (first !== 'brokers') return null
  if (second === 'ids') return rest.length === 0 ? { children: [...cluster.registrations.keys()].sort().map(String) } : brokerNode(cluster, Number(rest[0]))
  if (second === 'topics') return rest.length === 0 ? { children: [...cluster.topics.keys()] } : topicNode(cluster, rest)
  return null
}

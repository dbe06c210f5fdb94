// ZooKeeper in the simulated cluster: the znodes that Kafka writes, four-letter words, sessions that read znodes while
// a majority serves, and snapshot files.
//
// No znode is stored: each is built from the cluster's state when it is read. `cluster.ensemble` is the ZooKeeper
// servers. It is `emptied` if they have come back with empty disks, and have lost Kafka's znodes.
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { adler32, replayZooKeeperFiles, selectChroot, type ZooKeeperFile } from '../../model/formats/zookeeper-data.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { ZNode, ZNodeReader, ZooKeeperReader, ZooKeeperWriter } from '../../ports/services.ts'
import { applyChroot } from '../zookeeper/open-zookeeper.ts'
import { encodeJuteBytes, encodeJuteInt, zkUnreachableError } from '../zookeeper/protocol.ts'
import type { SimCluster } from './cluster.ts'
import { excludeIds, reconcileCluster } from './controller.ts'
import { requestEach, waitForClientTimeout } from './kafka-client.ts'
import type { SimPortContext } from './port-calls.ts'
import { getAdvertisedAddress, isNodeUp, type SimNode } from './state.ts'

type SimZnode =
  | { readonly data: string; readonly czxid: bigint; readonly version?: number; readonly modified?: ZNode['modified'] }
  | { readonly children: readonly string[] }

const STATIC_ZNODES: Readonly<Record<string, readonly string[]>> = {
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

const buildBrokerZnode = (cluster: SimCluster, id: number): SimZnode | null => {
  const registration = cluster.registrations.get(id)
  const node = cluster.broker(id)
  if (registration === undefined || node === undefined) return null
  const address = getAdvertisedAddress(node)
  const { rack } = node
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
  return {
    data: JSON.stringify(data),
    czxid: registration.czxid,
    modified: { zxid: registration.czxid, at: registration.since },
  }
}

const buildControllerZnode = (cluster: SimCluster): SimZnode | null =>
  cluster.controller === null
    ? null
    : {
        data: JSON.stringify({
          version: 2,
          brokerid: cluster.controller,
          timestamp: String(cluster.now),
          kraftControllerEpoch: -1,
        }),
        czxid: BigInt(cluster.controllerEpoch),
      }

/**
 * Builds a znode below /brokers/topics. `pathParts` is the rest of its path: `NAME/partitions/0/state`, or a prefix of
 * that.
 */
const buildTopicZnode = (cluster: SimCluster, pathParts: readonly string[]): SimZnode | null => {
  const [name, folder, index, leaf] = pathParts
  const topic = cluster.topics.get(name ?? '')
  if (topic === undefined) return null
  if (folder === undefined) {
    const partitions = Object.fromEntries(topic.partitions.map((partition) => [partition.index, partition.replicas]))
    const listMoving = (side: 'from' | 'to', other: 'from' | 'to') =>
      Object.fromEntries(
        topic.partitions.flatMap(({ index, moving }) =>
          moving ? [[index, excludeIds(moving[side], moving[other])]] : [],
        ),
      )
    const [removing, adding] = [listMoving('from', 'to'), listMoving('to', 'from')]
    return {
      data: JSON.stringify({
        removing_replicas: removing,
        partitions,
        topic_id: topic.id,
        adding_replicas: adding,
        version: 3,
      }),
      czxid: topic.czxid,
    }
  }

  if (folder !== 'partitions') return null
  if (index === undefined) return { children: topic.partitions.map((partition) => String(partition.index)) }
  const partition = topic.partitions[Number(index)]
  if (partition === undefined) return null
  if (leaf === undefined) return { children: ['state'] }
  if (leaf !== 'state') return null

  // A test can make the state outdated, as after a restore. That applies only once the servers have elected a new
  // leader.
  const staleEpochs = cluster.ensemble.epoch > 1 ? cluster.hooks.getStaleEpochs(topic.name, partition.index) : 0
  const leaderEpoch = Math.max(0, partition.epoch - staleEpochs)
  const state = {
    controller_epoch: cluster.controllerEpoch,
    leader: partition.leader,
    version: 1,
    leader_epoch: leaderEpoch,
    isr: partition.isr,
  }
  return { data: JSON.stringify(state), czxid: topic.czxid, version: partition.version }
}

/** Returns the name of a broker's znode below /config/brokers, or nothing if that broker has no dynamic settings. */
const listConfigZnode = (cluster: SimCluster, name: string): readonly string[] =>
  (cluster.getBrokerConfigs(name)?.size ?? 0) === 0 ? [] : [name === '' ? '<default>' : name]

/**
 * Builds the znode with the overrides of a topic or broker (kafka.zk.ConfigEntityZNode). The name `<default>` stands
 * for the dynamic defaults of all brokers.
 */
const buildConfigZnode = (
  cluster: SimCluster,
  kind: string | undefined,
  [name = '']: readonly string[],
): SimZnode | null => {
  const configs =
    kind === 'topics' ? cluster.topics.get(name)?.configs : cluster.getBrokerConfigs(name === '<default>' ? '' : name)
  if (configs === undefined || (kind === 'brokers' && configs.size === 0)) return null
  return { data: JSON.stringify({ version: 1, config: Object.fromEntries(configs) }), czxid: 0x100000020n }
}

/** Finds one of Kafka's znodes by its path below the chroot. Returns null if it does not exist. */
const findKafkaZnode = (cluster: SimCluster, path: string): SimZnode | null => {
  const [first, second, ...rest] = path.split('/').filter((part) => part !== '')
  const staticChildren = STATIC_ZNODES[path]
  const { emptied, keepsId } = cluster.ensemble

  // Emptied servers have none of Kafka's znodes, except /cluster if they were given the old cluster id (`keepsId`).
  if (emptied && !(keepsId && path.startsWith('/cluster')))
    return path === '/' ? { children: compact([keepsId && 'cluster', 'zookeeper']) } : null

  if (staticChildren !== undefined) return { children: staticChildren }
  if (path === '/cluster/id')
    return { data: JSON.stringify({ version: '1', id: cluster.clusterId }), czxid: 0x100000018n }
  if (path === '/controller') return buildControllerZnode(cluster)
  if (path === '/controller_epoch')
    return {
      data: String(cluster.controllerEpoch),
      czxid: 0x100000019n,
      version: cluster.controllerEpoch,
      modified: {
        // The epoch also serves as the czxid of /controller. A higher zxid here shows that this znode was written after
        // the election, which is why ZooKeeper refuses the controller's writes (`fenced`).
        zxid: BigInt(cluster.controllerEpoch + Number(cluster.controllerStall === 'fenced')),
        at: cluster.now,
      },
    }

  if (path === '/config/brokers')
    return {
      children: ['', ...cluster.brokers.map(({ id }) => `${id}`)].flatMap((name) => listConfigZnode(cluster, name)),
    }
  if (first === 'config') return buildConfigZnode(cluster, second, rest)

  if (first !== 'brokers') return null
  if (second === 'ids')
    return rest.length === 0
      ? { children: [...cluster.registrations.keys()].sort().map(String) }
      : buildBrokerZnode(cluster, Number(rest[0]))
  if (second === 'topics')
    return rest.length === 0 ? { children: [...cluster.topics.keys()] } : buildTopicZnode(cluster, rest)
  return null
}

const NOT_SERVING_RESPONSE = 'This ZooKeeper instance is not currently serving requests\n'
/** The last zxid of every server that has data. It never changes in the simulation. */
export const SIM_LAST_ZXID = '0x10000006e'
const ZOOKEEPER_VERSION = '3.6.4--d65253dcf68e9097c6e95a126463fd5fdeb4521c, built on 12/18/2022 18:10 GMT'

const getServerMode = ({ ensemble }: SimCluster, node: SimNode): string => {
  if (node.observer) return 'observer'
  if (ensemble.nodes.length === 1 || node.isStandalone) return 'standalone'
  return ensemble.leader === node.id ? 'leader' : 'follower'
}

const formatSrvr = (cluster: SimCluster, node: SimNode): string =>
  [
    `Zookeeper version: ${ZOOKEEPER_VERSION}`,
    'Latency min/avg/max: 0/0.6/21',
    'Received: 1204',
    'Sent: 1215',
    'Connections: 3',
    'Outstanding: 0',
    `Zxid: ${SIM_LAST_ZXID}`,
    `Mode: ${getServerMode(cluster, node)}`,
    'Node count: 152',
    '',
  ].join('\n')

const formatMntr = (cluster: SimCluster, node: SimNode): string => {
  const mode = getServerMode(cluster, node)
  const followers = cluster.ensemble.voters.filter((other) => other !== node && cluster.ensemble.serves(other)).length
  const lines = [
    `zk_version\t${ZOOKEEPER_VERSION}`,
    `zk_server_state\t${mode}`,
    'zk_znode_count\t152',
    'zk_ephemerals_count\t4',
  ]
  if (mode === 'leader') lines.push(`zk_synced_followers\t${followers}.0`, `zk_followers\t${followers}`)
  return `${lines.join('\n')}\n`
}

const answerFourLetterWord = async (
  cluster: SimCluster,
  word: string,
  server: string,
  signal: AbortSignal,
): Promise<Known<string>> => {
  const by = `${word} from ${server}`
  const node = cluster.ensemble.nodes.find((candidate) => candidate.address === server)
  if (node?.state === 'paused') {
    await waitForClientTimeout(cluster, signal).catch(() => undefined)
    return unknown('no answer in time', by)
  }
  if (node === undefined || !isNodeUp(node)) return unknown(`connect ECONNREFUSED ${server}`, by)
  if (!cluster.options.fourLetterWords.includes(word))
    return known(`${word} is not executed because it is not in the whitelist.\n`, by)
  if (word === 'ruok') return known('imok', by)
  if (!cluster.ensemble.serves(node) && !node.isStandalone) return known(NOT_SERVING_RESPONSE, by)
  return known(word === 'srvr' ? formatSrvr(cluster, node) : formatMntr(cluster, node), by)
}

/**
 * Returns once a client would have a session, which needs a serving majority. Throws `zookeeper-unreachable` otherwise.
 */
const waitForSession = async (cluster: SimCluster, signal: AbortSignal): Promise<void> => {
  if (cluster.ensemble.serving) return
  await waitForClientTimeout(cluster, signal)
  if (!cluster.ensemble.serving)
    throw new KdrError('no ZooKeeper server serves', {
      code: 'zookeeper-unreachable',
      hint: advise`see ${kdrNext('diagnose')}`,
    })
}

const toZNode = (node: SimZnode): ZNode =>
  'children' in node
    ? { data: Buffer.alloc(0), czxid: 0x100000005n, version: 0 }
    : {
        data: Buffer.from(node.data),
        czxid: node.czxid,
        version: node.version ?? 0,
        ...(node.modified && { modified: node.modified }),
      }

export const listSimServerLines = ({ ensemble }: SimCluster): readonly string[] =>
  ensemble.nodes.map(
    ({ id, address, observer }) =>
      `server.${id}=127.0.0.1:2888:3888:${observer ? 'observer' : 'participant'};${address}`,
  )

/** Builds the znode /zookeeper/config, in the format of ZooKeeper 3.5 and later (QuorumMaj.toString). */
const buildEnsembleConfig = (cluster: SimCluster): SimZnode => ({
  data: [...listSimServerLines(cluster), 'version=0'].join('\n'),
  czxid: 0n,
})

/** Finds a znode by its full path. Kafka's znodes are below the chroot, and ZooKeeper's own are outside it. */
const findZnode = (cluster: SimCluster, path: string): SimZnode | null => {
  const { chroot } = cluster.options
  if (path === '/zookeeper') return { children: ['config', 'quota'] }
  if (path === '/zookeeper/config') return buildEnsembleConfig(cluster)
  if (path === chroot || path.startsWith(`${chroot}/`)) return findKafkaZnode(cluster, path.slice(chroot.length) || '/')
  if (path === '/')
    return {
      children: [...(cluster.ensemble.emptied && !cluster.ensemble.keepsId ? [] : [chroot.slice(1)]), 'zookeeper'],
    }
  return null
}

export const createSimZooKeeperReader = ({ cluster, call }: SimPortContext): ZooKeeperReader => {
  const read = <T>(
    name: string,
    path: string,
    signal: AbortSignal,
    convert: (node: SimZnode) => T,
  ): Promise<T | null> =>
    call(`coordination.${name}`, signal, async () => {
      await waitForSession(cluster, signal)
      const node = findZnode(cluster, path)
      return node === null ? null : convert(node)
    })
  const listChildren = (path: string, node: SimZnode): readonly string[] =>
    'children' in node
      ? node.children
      : compact([path.startsWith(`${cluster.options.chroot}/brokers/topics/`) && 'partitions'])
  const znodeReader: ZNodeReader = {
    get: (path, signal) => read('get', path, signal, toZNode),
    children: (path, signal) => read('children', path, signal, (node) => listChildren(path, node)),
  }
  const chrootReader = applyChroot(znodeReader, null)
  return {
    ...chrootReader,
    // These reads take no time, so that they do not shift the random delays of all other calls.
    onServer: (server) => {
      const find = <T>(path: string, convert: (znode: SimZnode) => T): T | null => {
        const node = cluster.ensemble.nodes.find(({ address }) => address === server)
        if (node === undefined || !isNodeUp(node) || cluster.hooks.refusesSession(node.name))
          throw zkUnreachableError(server, 'it closed the connection')
        const znode =
          node.hasOwnHistory && /\/(?:controller|brokers\/ids)$/.test(path) ? null : findZnode(cluster, path)
        return znode && convert(znode)
      }
      const reader: ZNodeReader = {
        get: async (path) => find(path, toZNode),
        children: async (path) => find(path, (znode) => listChildren(path, znode)),
      }
      return applyChroot(reader, chrootReader.ensemble?.chroot ?? null)
    },
    preferServers: () => false,
    fourLetterWord: (word, servers, signal) =>
      call(`coordination.${word}`, signal, () =>
        requestEach(servers, (server) => answerFourLetterWord(cluster, word, server, signal)),
      ),
    close: async () => undefined,
  }
}

/** Returns the function that deletes /controller, so that the brokers elect a controller again. */
export const createSimZooKeeperWriter = ({ cluster, call, record }: SimPortContext): ZooKeeperWriter => ({
  deleteController: (signal) =>
    call('coordination.deleteController', signal, async () => {
      await waitForSession(cluster, signal)
      record('elect', 'controller')
      cluster.controller = null
      reconcileCluster(cluster)
    }),
})

// Writes the simulated ZooKeeper data as a real snapshot file (FileSnap), and reads it back. So a test
// that copies a disk, keeps the copy and restores it uses real bytes.

/** The name of the snapshot file. It is always the same, because the simulation's last zxid never changes. */
export const SIM_SNAPSHOT_FILE = `snapshot.${SIM_LAST_ZXID.slice(2)}`

/**
 * Encodes a snapshot: a header, no sessions, no ACLs, each znode with an empty stat, the path `/` that ends the list,
 * and a checksum.
 */
const encodeSnapshot = (nodes: readonly (readonly [path: string, data: Buffer])[]): Buffer => {
  const tree = Buffer.concat([
    Buffer.from('ZKSN'),
    encodeJuteInt(2), // format version
    Buffer.alloc(8), // database id
    encodeJuteInt(0), // number of sessions
    encodeJuteInt(0), // number of ACLs
    ...nodes.flatMap(([path, data]) => [encodeJuteBytes(path), encodeJuteBytes(data), Buffer.alloc(68)]),
    encodeJuteBytes('/'),
  ])
  const sum = Buffer.alloc(8)
  sum.writeBigInt64BE(BigInt(adler32(tree)))
  return Buffer.concat([tree, sum, encodeJuteBytes('/')])
}

const listSnapshotPaths = (cluster: SimCluster): readonly string[] => [
  '/cluster/id',
  '/controller_epoch',
  ...[...cluster.topics.values()].flatMap(({ name, partitions }) => [
    `/brokers/topics/${name}`,
    `/config/topics/${name}`,
    ...partitions.map(({ index }) => `/brokers/topics/${name}/partitions/${index}/state`),
  ]),
]

export const buildSimSnapshot = (cluster: SimCluster): Buffer =>
  encodeSnapshot([
    // In a snapshot, the root znode has the empty path.
    ['', Buffer.alloc(0)],
    ...listSnapshotPaths(cluster).flatMap((path): [string, Buffer][] => {
      const node = findKafkaZnode(cluster, path)
      return node === null || 'children' in node ? [] : [[`${cluster.options.chroot}${path}`, Buffer.from(node.data)]]
    }),
  ])

/**
 * Sets the cluster's topics and partitions to their state in a copy of ZooKeeper's files. Topics that the copy lacks
 * are deleted.
 */
export const restoreSimSnapshot = (cluster: SimCluster, files: readonly ZooKeeperFile[]): void => {
  const data = selectChroot(replayZooKeeperFiles(files).data, cluster.options.chroot)
  for (const [name, topic] of cluster.topics) {
    if (!data.has(`/brokers/topics/${name}`)) cluster.topics.delete(name)
    for (const partition of topic.partitions) {
      const state = data.get(`/brokers/topics/${name}/partitions/${partition.index}/state`)
      if (state === undefined) continue
      const {
        leader,
        leader_epoch: epoch,
        isr,
      } = JSON.parse(state.toString()) as { leader: number; leader_epoch: number; isr: number[] }
      Object.assign(partition, { leader, epoch, isr })
    }
  }
}

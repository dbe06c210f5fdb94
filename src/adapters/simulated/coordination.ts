// ZooKeeper in the simulated cluster: four-letter words, and sessions that read znodes while a majority serves.
import { KdrError } from '../../errors.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { CoordinationReader, ZNode, ZNodes } from '../../ports/coordination.ts'
import type { Call } from './call.ts'
import { pass } from './clock.ts'
import type { Cluster } from './cluster.ts'
import { PATIENCE } from './kafka-logs.ts'
import { isUp, type SimMember } from './state.ts'
import { lookUp, type Node } from './znodes.ts'

const NOT_SERVING = 'This ZooKeeper instance is not currently serving requests\n'
/** The last transaction of every server that has data. */
export const ZXID = '0x10000006e'
const VERSION = '3.6.4--d65253dcf68e9097c6e95a126463fd5fdeb4521c, built on 12/18/2022 18:10 GMT'

const modeOf = ({ ensemble }: Cluster, member: SimMember): string => {
  if (member.observer) return 'observer'
  return ensemble.members.length === 1 ? 'standalone' : ensemble.leader === member.id ? 'leader' : 'follower'
}

const srvr = (cluster: Cluster, member: SimMember): string =>
  [
    `Zookeeper version: ${VERSION}`,
    'Latency min/avg/max: 0/0.6/21',
    'Received: 1204',
    'Sent: 1215',
    'Connections: 3',
    'Outstanding: 0',
    `Zxid: ${ZXID}`,
    `Mode: ${modeOf(cluster, member)}`,
    'Node count: 152',
    '',
  ].join('\n')

const mntr = (cluster: Cluster, member: SimMember): string => {
  const mode = modeOf(cluster, member)
  const followers = cluster.ensemble.voters.filter((other) => other !== member && cluster.ensemble.serves(other)).length
  const lines = [`zk_version\t${VERSION}`, `zk_server_state\t${mode}`, 'zk_znode_count\t152', 'zk_ephemerals_count\t4']
  if (mode === 'leader') lines.push(`zk_synced_followers\t${followers}.0`, `zk_followers\t${followers}`)
  return `${lines.join('\n')}\n`
}

const answer = async (cluster: Cluster, word: string, server: string, signal: AbortSignal): Promise<Known<string>> => {
  const by = `${word} from ${server}`
  const member = cluster.ensemble.members.find((candidate) => candidate.address === server)
  if (member?.state === 'paused') {
    await pass(cluster.time, PATIENCE, signal).catch(() => undefined)
    return unknown('no answer in time', by)
  }
  if (member === undefined || !isUp(member)) return unknown(`connect ECONNREFUSED ${server}`, by)
  if (!cluster.words.includes(word)) return known(`${word} is not executed because it is not in the whitelist.\n`, by)
  if (word === 'ruok') return known('imok', by)
  if (!cluster.ensemble.serves(member)) return known(NOT_SERVING, by)
  return known(word === 'srvr' ? srvr(cluster, member) : mntr(cluster, member), by)
}

/** A client finds a session only where a majority serves. */
const mustServe = async (cluster: Cluster, signal: AbortSignal): Promise<void> => {
  if (cluster.ensemble.serving) return
  await pass(cluster.time, PATIENCE, signal)
  if (!cluster.ensemble.serving) throw new KdrError('no ZooKeeper server serves', { code: 'zookeeper-unreachable', hint: 'see kdr diagnose' })
}

const toZNode = (node: Node): ZNode =>
  'children' in node
    ? { data: Buffer.alloc(0), czxid: 0x100000005n, version: 0 }
    : { data: Buffer.from(node.data), czxid: node.czxid, version: node.version ?? 0 }

/** In the format of all servers from 3.5 on (QuorumMaj.toString). */
const ensembleConfig = ({ ensemble }: Cluster): Node => {
  const servers = ensemble.members.map(({ id, address, observer }) => `server.${id}=127.0.0.1:2888:3888:${observer ? 'observer' : 'participant'};${address}`)
  return { data: [...servers, 'version=0'].join('\n'), czxid: 0n }
}

/** By its full path: znodes that are not Kafka's are outside its chroot. */
const nodeAt = (cluster: Cluster, path: string): Node | null => {
  const { chroot } = cluster
  if (path === '/zookeeper') return { children: ['config', 'quota'] }
  if (path === '/zookeeper/config') return ensembleConfig(cluster)
  if (path === chroot || path.startsWith(`${chroot}/`)) return lookUp(cluster, path.slice(chroot.length) || '/')
  if (path === '/') return { children: [...(cluster.ensemble.emptied && !cluster.ensemble.keepsId ? [] : [chroot.slice(1)]), 'zookeeper'] }
  return null
}

const createZNodes = (cluster: Cluster, call: Call, below: () => string): ZNodes => {
  const read = async (path: string, signal: AbortSignal): Promise<Node | null> => {
    await mustServe(cluster, signal)
    return nodeAt(cluster, path === '/' ? below() || '/' : `${below()}${path}`)
  }
  return {
    get: (path, signal) =>
      call('coordination.get', signal, async () => {
        const node = await read(path, signal)
        return node === null ? null : toZNode(node)
      }),
    children: (path, signal) =>
      call('coordination.children', signal, async () => {
        const node = await read(path, signal)
        return node === null ? null : 'children' in node ? node.children : path.startsWith('/brokers/topics/') ? ['partitions'] : []
      }),
  }
}

export const createCoordinationReader = (cluster: Cluster, call: Call): CoordinationReader => {
  let chroot: string | null = null
  return {
    word: (word, servers, signal) =>
      call(`coordination.${word}`, signal, async () => {
        const answers = await Promise.all(
          servers.map(async (server): Promise<readonly [string, Known<string>]> => [server, await answer(cluster, word, server, signal)]),
        )
        return new Map(answers)
      }),
    ...createZNodes(cluster, call, () => chroot ?? ''),
    ensemble: {
      ...createZNodes(cluster, call, () => ''),
      get chroot() {
        return chroot
      },
      settle: (found) => {
        chroot = found
      },
    },
    close: async () => undefined,
  }
}

// The outages that come from growth and traffic. Every setting is reasonable, and the cluster has worked with it.
// Most of them need root: for a small file system, for nftables, or for a cgroup.
import { execFile, execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, renameSync, rmdirSync, statfsSync, writeFileSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { ProcessNode } from '../../src/adapters/process/state-file.ts'
import { MIB, seconds } from '../../src/units.ts'
import { openDropRules } from '../chaos/firewall.ts'
import { installFromPyPi } from '../lab/install.ts'
import { type Change, findNode } from './changes.ts'
import { runClients } from './clients.ts'
import {
  getDisk,
  getEnvironmentFile,
  PORTS,
  restartIfRunning,
  type Shape,
  type SweepCluster,
  setProperties,
  toAddress,
} from './cluster.ts'
import { near } from './played-cluster.ts'

const ROOMY_DISK = 'size=1g,nr_inodes=1m'
/** No operator looks at an outage in its first seconds. */
const SETTLE_MS = seconds(15)

/** Matches if one sentence has both, in either order. */
const resizeDisk = (disk: string, options: string) => execFileSync('mount', ['-o', `remount,${options}`, disk])

/** Moves the node's data to a file system of its own. */
const mountDisk = (cluster: SweepCluster, node: string): void => {
  const disk = getDisk(findNode(cluster, node))
  renameSync(disk, `${disk}.old`)
  mkdirSync(disk)
  execFileSync('mount', ['-t', 'tmpfs', '-o', ROOMY_DISK, 'kdr-lab', disk])
  cluster.cleanups.push(() => execFileSync('umount', ['--lazy', disk]))
  cpSync(`${disk}.old`, disk, { recursive: true, preserveTimestamps: true })
}

/** The operator's cure is a larger disk. */
const fillingDisk = (
  base: Pick<Change, 'title' | 'shape'>,
  node: string,
  lacking: 'bytes' | 'inodes',
  grow: (cluster: SweepCluster) => Promise<unknown>,
): Change => ({
  ...base,
  isLive: true,
  prepare: (cluster) => mountDisk(cluster, node),
  make: async (cluster) => {
    const disk = getDisk(findNode(cluster, node))
    const { blocks, bfree, bsize, files, ffree } = statfsSync(disk)
    resizeDisk(
      disk,
      lacking === 'bytes' ? `size=${(blocks - bfree) * bsize + 20 * MIB}` : `nr_inodes=${files - ffree + 100}`,
    )
    await grow(cluster)
    const name = lacking === 'bytes' ? /disk[^.;]{0,60} full|full disk|no space left|\b0 B (left|of)/i : /inode/
    return { names: [name], undo: () => resizeDisk(disk, ROOMY_DISK) }
  },
})

export const growingTopic = (shape: Shape): Change =>
  fillingDisk({ title: 'a topic outgrows the disk of kafka1', shape }, 'kafka1', 'bytes', (cluster) =>
    runClients(cluster, { action: 'grow-topic', partitions: 1, megabytes: 30 }),
  )

export const manyPartitions = (shape: Shape): Change =>
  fillingDisk({ title: 'new partitions use up the inodes of kafka1', shape }, 'kafka1', 'inodes', (cluster) =>
    runClients(cluster, { action: 'grow-topic', partitions: 40, megabytes: 0 }),
  )

const writeZnodes = (fate: 'keep' | 'delete') =>
  promisify(execFile)('python3', [path.join(import.meta.dirname, 'znodes.py'), toAddress(PORTS.zookeeper(1)), fate], {
    env: { ...process.env, PYTHONPATH: installFromPyPi('kazoo==2.11.0') },
  })

export const busyZooKeeper = (shape: Shape): Change =>
  fillingDisk({ title: 'transaction logs fill the disk of zk1', shape }, 'zk1', 'bytes', () => writeZnodes('delete'))

/** The operator's cure is a larger heap. */
export const manyZnodes = (shape: Shape): Change => ({
  title: 'znodes outgrow the heap of zk1',
  shape,
  isLive: true,
  make: async (cluster) => {
    await writeZnodes('keep')
    const configuredNode = findNode(cluster, 'zk1')
    const undo = () => writeFileSync(getEnvironmentFile(configuredNode), 'OPTIONS=-Xmx512m\n')
    return { names: [/heap|OutOfMemory/], undo, restart: () => restartIfRunning(configuredNode) }
  },
})

/** Each is the condition under which nftables drops a packet. */
const LINK_FAULTS = {
  'loses half of its packets': 'numgen random mod 2 == 0',
  'carries only 2 kB/s': 'limit rate over 2 kbytes/second burst 16 kbytes',
  'drops packets above 576 bytes': 'meta length > 576',
}

const SLOW_BROKER = near('broker 1\\b|kafka1', 'is slow|unanswered|times out|network')

/** The rules match only the ports at which the node serves clients and brokers. */
export const badLink = (shape: Shape, fault: keyof typeof LINK_FAULTS): Change => ({
  title: `the link to kafka1 ${fault}`,
  shape,
  isLive: true,
  isErratic: true,
  make: async (cluster) => {
    const ports = [PORTS.broker(1), PORTS.internal(1)]
    const rules = openDropRules('input')
    cluster.cleanups.push(rules.remove)
    await rules.add(['sport', 'dport'].map((end) => `ip daddr 127.0.0.1 tcp ${end} { ${ports} } ${LINK_FAULTS[fault]}`))
    await setTimeout(SETTLE_MS)
    return { names: [SLOW_BROKER], undo: rules.remove }
  },
})

const openCpuGroup = () => {
  const isV1 = existsSync('/sys/fs/cgroup/cpu/cpu.cfs_quota_us')
  const folder = path.join('/sys/fs/cgroup', isV1 ? 'cpu' : '', `kdr-outage-${process.pid}`)
  /** Microseconds of CPU in every 100 ms, or null for no limit. */
  const limit = (quota: number | null) =>
    writeFileSync(path.join(folder, isV1 ? 'cpu.cfs_quota_us' : 'cpu.max'), String(quota ?? (isV1 ? -1 : 'max')))
  return { folder, limit }
}

/** The node also has so little CPU after a restart, as on a machine with a greedy neighbour. */
export const starvedBroker = (shape: Shape): Change => ({
  title: 'kafka1 gets 1 % of a core',
  shape,
  isLive: true,
  isErratic: true,
  prepare: (cluster) => {
    const { folder } = openCpuGroup()
    mkdirSync(folder)
    cluster.cleanups.push(() => rmdirSync(folder))
    writeFileSync(getEnvironmentFile(findNode(cluster, 'kafka1')), `echo $$ > '${folder}/cgroup.procs'\n`)
  },
  make: async () => {
    const { limit } = openCpuGroup()
    limit(1000)
    await setTimeout(SETTLE_MS)
    return { names: [SLOW_BROKER, 'CPU'], undo: () => limit(null) }
  },
})

/** Keeps `count` idle connections open, and replaces each that ends. Returns the function that ends the leak. */
const leakConnections = (cluster: SweepCluster, port: number, count: number): (() => void) => {
  const sockets = new Set<Socket>()
  const leak = setInterval(() => {
    for (let opened = 0; opened < 20 && sockets.size < count; opened += 1) {
      const socket = connect(port, '127.0.0.1').resume()
      sockets.add(socket.on('error', () => {}).on('close', () => sockets.delete(socket)))
    }
  }, 100)
  const end = () => {
    clearInterval(leak)
    for (const socket of sockets) socket.destroy()
  }
  cluster.cleanups.push(end)
  return end
}

const BROKER_LIMITS = {
  'open files': {
    set: (node: ProcessNode) => writeFileSync(getEnvironmentFile(node), 'ulimit -n 500\n'),
    names: ['open files', 'ulimit', 'nofile'],
  },
  'max.connections': {
    set: (node: ProcessNode) => setProperties(node, { 'max.connections': 300 }),
    names: ['max.connections', 'too many connections'],
  },
}

export const leakToBroker = (shape: Shape, limit: keyof typeof BROKER_LIMITS): Change => ({
  title: `leaked connections use up the ${limit} of kafka1`,
  shape,
  isLive: true,
  prepare: (cluster) => BROKER_LIMITS[limit].set(findNode(cluster, 'kafka1')),
  make: async (cluster) => {
    const undo = leakConnections(cluster, PORTS.broker(1), 500)
    await setTimeout(SETTLE_MS)
    return { names: BROKER_LIMITS[limit].names, undo }
  },
})

/** The leak comes from the broker's machine. The limit is ZooKeeper's default, which a lab turns off. */
export const leakToZooKeeper = (shape: Shape): Change => ({
  title: 'leaked connections use up the maxClientCnxns of zk1',
  shape,
  make: (cluster) => {
    setProperties(findNode(cluster, 'zk1'), { maxClientCnxns: 60 })
    const undo = leakConnections(cluster, PORTS.zookeeper(1), 61)
    return { names: [/maxClientCnxns|too many connections/i], undo }
  },
})

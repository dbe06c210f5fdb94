// The outages that pass by themselves, before an operator looks. The broker keeps its session and its partitions, so
// its metadata shows neither their beginning nor their end.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, renameSync, statSync } from 'node:fs'
import { pollUntilTrue } from '../../src/adapters/system/clock.ts'
import { minutes, seconds } from '../../src/units.ts'
import { type Change, findNode } from './changes.ts'
import { getDisk, type Shape, type SweepCluster, setProperties, startNodes, stopNodes } from './cluster.ts'

export const returningZooKeeper = (shape: Shape): Change => ({
  title: 'zk1 is dead for a while',
  shape,
  isLive: true,
  passingSign: 'session',
  make: async (cluster) => {
    const servers = [findNode(cluster, 'zk1')]
    await stopNodes(servers, 0)
    return { names: [], undo: () => startNodes(servers, minutes(2)) }
  },
})

/** Serves the data of kafka1 through bindfs, and returns the id of that process. It needs root. */
const mountVolume = async (cluster: SweepCluster): Promise<number> => {
  const disk = getDisk(findNode(cluster, 'kafka1'))
  const files = `${disk}.files`
  renameSync(disk, files)
  mkdirSync(disk)
  const server = spawn('bindfs', ['-f', files, disk], { stdio: 'inherit' })
  await once(server, 'spawn')
  const isMounted = async () => statSync(disk).dev !== statSync(files).dev
  if (!(await pollUntilTrue(isMounted, { every: 100, timeout: seconds(20) })))
    throw new Error(`bindfs has not mounted ${disk}`)
  cluster.cleanups.push(() => execFileSync('umount', ['--lazy', disk]))
  return Number(server.pid)
}

/** As on a network volume, reads hang too. */
export const stallingVolume = (shape: Shape): Change => {
  let server = 0
  return {
    title: 'the volume of kafka1 stalls for a while',
    shape,
    isLive: true,
    passingSign: 'growth',
    prepare: async (cluster) => {
      // Kafka's default, which a lab lowers. A fetch from this volume blocks one of them.
      setProperties(findNode(cluster, 'kafka1'), { 'num.network.threads': 3 })
      server = await mountVolume(cluster)
    },
    make: async () => {
      // The shell also ends the stall if this process dies, and in time for an interrupted sweep to remove its cluster.
      const script = 'kill -STOP $1; echo stalled; timeout 300 cat; kill -CONT $1'
      const shell = spawn('sh', ['-c', script, 'sh', String(server)], { detached: true })
      const ended = once(shell, 'exit')
      await once(shell.stdout, 'data')
      const undo = () => {
        shell.stdin.end()
        return ended
      }
      return { names: [], undo }
    },
  }
}

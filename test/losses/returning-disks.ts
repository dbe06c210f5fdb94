// The episode in which a topic loses the disks of all its partitions. The disks then return one at a time, or never.
import type { SimPartition } from '../../src/adapters/simulated/state.ts'
import { sumBy } from '../../src/collections.ts'
import type { EpisodeStage } from './cluster.ts'

/** Empties a log, which keeps its topic id. Returns the function that brings its records back. */
const takeLog = ({ cluster, ledger }: EpisodeStage, partition: SimPartition) => {
  const log = cluster.getLog(partition)
  const { start } = log
  const records = log.records.splice(0)
  log.startAt(0, cluster.simulation.clock.now())
  partition.epoch += 1
  return () => {
    // The old folder replaces the new one, with the records that were written meanwhile.
    ledger.displace(cluster.read(partition))
    log.records.splice(0, log.end, ...records)
    log.startAt(start, cluster.simulation.clock.now())
    partition.epoch += 1
    ledger.regain(cluster.read(partition))
  }
}

export const loseAndReturnDisks = async (stage: EpisodeStage, topic: string): Promise<void> => {
  const { cluster, ledger } = stage
  const partitions = cluster.listPartitions(topic)
  // A check of only the largest or the first logs is most likely to err if those share a disk.
  const countRecords = (partition: SimPartition) => cluster.read(partition).length
  const ordered = cluster.isDrawn(0.5) ? partitions.toSorted((a, b) => countRecords(b) - countRecords(a)) : partitions
  const logsPerDisk = cluster.random.between(3, partitions.length - 1)
  ledger.lose(cluster.readAll(topic))
  const disks = Array.from(Map.groupBy(ordered.entries(), ([at]) => Math.floor(at / logsPerDisk)).values(), (logs) =>
    logs.map(([, partition]) => takeLog(stage, partition)),
  )
  stage.tell('lost disks', cluster.describeLogs())
  await stage.notice()

  const returning = (cluster.isDrawn(0.7) ? disks : disks.toReversed()).slice(
    0,
    cluster.random.between(1, disks.length),
  )
  for (const disk of returning) {
    if (cluster.isDrawn(0.3)) await cluster.append(cluster.pick(partitions), 2)
    for (const bringBack of disk) bringBack()
    const isLast = disk === returning.at(-1) && sumBy(returning, ({ length }) => length) === partitions.length
    stage.tell(isLast ? 'return of the last disk' : 'return of a disk', cluster.describeLogs())
    await stage.notice()
    if (cluster.isDrawn(0.3)) await stage.backUp('full')
    if (cluster.isDrawn(0.3)) await stage.prune()
  }
}

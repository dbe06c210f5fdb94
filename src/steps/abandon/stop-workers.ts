// The task of `kdr runs abandon` that stops the pods and the other kdr processes which still load records for the run.

import { stopShardedLoads } from '../../backup/restore/shard-lease.ts'
import { buildRunLoadPrefix, listShardedLoads, type ShardedLoadSetup } from '../../backup/restore/shard-markers.ts'
import { perform, type Task } from '../../engine/task.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, seconds } from '../../units.ts'
import { buildSharedLoadPorts, readClusterId } from '../restore/shards/coordinator.ts'
import type { AbandonedRestore } from './restore.ts'

const BUDGET = { expected: seconds(10), deadline: minutes(15) }

export const stopWorkers = ({ run }: AbandonedRestore, sharing: ShardedLoadSetup): Task => {
  const listLoads = async (world: ReadWorld, signal: AbortSignal) => {
    // A cluster without an id cannot have a sharded load.
    const cluster = await readClusterId(world, signal)
    if (cluster === null) return []
    const loads = await listShardedLoads(sharing.markers, cluster, signal)
    return loads.filter(({ id }) => id.startsWith(buildRunLoadPrefix(cluster, run)))
  }
  return perform<{ readonly run: string }, void>({
    id: 'abandon-stop-workers',
    title: 'Stop the workers of the restore',
    brief: true,
    why: 'Pods and other shards keep loading records after the run that began them has ended.',
    effect: 'change',
    guards: [],
    budget: BUDGET,
    resolve: async (world) =>
      (await listLoads(world, world.clock.deadline(BUDGET.deadline))).length === 0
        ? { nothing: 'no worker loads records for this run' }
        : { target: { run } },
    preview: () => ({
      sentence: `stop the workers that load records for run ${run}`,
      outcome: 'they stop within 2 min, and the loaded records stay',
    }),
    act: async (world, _, signal) => {
      const report = (detail: string) => world.reportProgress({ detail })
      await stopShardedLoads(buildSharedLoadPorts(world, sharing), await listLoads(world, signal), report, signal)
    },
    summary: () => 'the workers have stopped',
  })
}

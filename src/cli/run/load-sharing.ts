// Lets other processes load a part of the records during a restore. These are pods, or kdr commands that the operator
// starts with --shard. They coordinate through marker files in the backup store. The kdr that runs the restore itself
// is the coordinator.
import type { RestorePodOptions } from '../../backup/restore/options.ts'
import type { ShardedLoadSetup } from '../../backup/restore/shard-markers.ts'
import type { LoadSharing, LoadSharingRequest } from '../../operations/ports.ts'
import type { World } from '../../operations/world.ts'
import { formatInstant, type Millis, minutes } from '../../units.ts'
import type { CommonOptions } from '../flags.ts'
import type { Invocation } from '../invocation.ts'
import { CoordinatorLock } from '../jobs/follow-job.ts'
import { chooseStoreByLocation } from '../wiring/backup-store.ts'
import { loadLocalProcesses, openLocalState } from '../wiring/world.ts'

/**
 * How long the coordinator waits for a process that makes no progress, before it takes over that part. This is longer
 * than a leader change after a broker failure.
 */
const SHARD_STALL_TIMEOUT_MS: Millis = minutes(10)

/** Prepares the marker files and, if requested, the pods. */
export const openLoadSharing = async (
  invocation: Invocation<CommonOptions & { readonly shardTimeout?: Millis }>,
  world: World,
  { store, options: { store: where, name, pods, verifyFirst }, isRebuild, events }: LoadSharingRequest,
): Promise<LoadSharing> => {
  const { clock } = await openLocalState(invocation.env)
  const lock = new CoordinatorLock(world.lock)
  const note = (text: string): void => events({ type: 'note', at: formatInstant(clock.now()), text })
  const coordinator = { backup: name, lock, note, isRebuild, verifiesAlways: isRebuild && verifyFirst === true }
  const openJobs = async (given: RestorePodOptions) => {
    const { openRestoreJobs } = await import('../commands/backup/restore/in-cluster.ts')
    return openRestoreJobs(invocation, world, {
      ...coordinator,
      pods: given,
      chosen: chooseStoreByLocation(invocation, where),
    })
  }

  const jobs = pods && (await openJobs(pods))
  const sharing: ShardedLoadSetup = {
    markers: { store, processes: await loadLocalProcesses() },
    takeoverTimeout: invocation.options.shardTimeout ?? SHARD_STALL_TIMEOUT_MS,
    ...(jobs && { loaders: jobs.loaders }),
  }

  return {
    lock,
    sharing,
    hasRemainingPods: jobs && ((run, signal) => jobs.loaders.hasRemainingPods(run, signal)),
    close: async (): Promise<void> => jobs?.loaders.end(invocation).finally(jobs.close),
  }
}

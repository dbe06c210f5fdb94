// Lets other processes load a part of the records during a restore. These are pods, or kdr commands that the operator
// starts with --shard. They coordinate through marker files in the backup store. The kdr that runs the restore itself
// is the coordinator.
import type { RestoreOptions } from '../../backup/restore/options.ts'
import type { ShardedLoadSetup } from '../../backup/restore/shard-markers.ts'
import type { World } from '../../operations/world.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import { formatInstant, type Millis, minutes } from '../../units.ts'
import type { CommonOptions } from '../flags.ts'
import type { Invocation } from '../invocation.ts'
import { CoordinatorLock } from '../jobs/follow-job.ts'
import type { ChosenStore } from '../wiring/backup-store.ts'
import { loadLocalProcesses } from '../wiring/world.ts'
import type { RunSession } from './session.ts'

/**
 * How long the coordinator waits for a process that makes no progress, before it takes over that part. This is longer
 * than a leader change after a broker failure.
 */
const SHARD_STALL_TIMEOUT_MS: Millis = minutes(10)

interface LoadSharingRequest {
  readonly session: RunSession
  readonly chosen: ChosenStore
  readonly store: BackupStore
  readonly options: RestoreOptions
  /** True if kdr is rebuilding a lost cluster, whose namespace may not exist yet. */
  readonly isRebuild?: boolean
}

/**
 * Prepares the marker files and, if requested, the pods. The restore must use the returned `lock`, which stops this kdr
 * from starting or removing pods after another kdr has taken over.
 */
export const openLoadSharing = async (
  invocation: Invocation<CommonOptions & { readonly shardTimeout?: Millis }>,
  world: World,
  { session, chosen, store, options: { name, pods, verifyFirst }, isRebuild = false }: LoadSharingRequest,
) => {
  const lock = new CoordinatorLock(world.lock)
  const note = (text: string): void =>
    session.events({ type: 'note', at: formatInstant(session.localState.clock.now()), text })
  const podSettings = pods && {
    chosen,
    backup: name,
    pods,
    lock,
    note,
    isRebuild,
    verifiesAlways: isRebuild && verifyFirst === true,
  }

  const jobs =
    podSettings &&
    (await (await import('../commands/backup/restore/in-cluster.ts')).openRestoreJobs(invocation, world, podSettings))
  const sharing: ShardedLoadSetup = {
    markers: { store, processes: await loadLocalProcesses() },
    takeoverTimeout: invocation.options.shardTimeout ?? SHARD_STALL_TIMEOUT_MS,
    ...(jobs && { loaders: jobs.loaders }),
  }

  return {
    lock,
    sharing,
    loaders: jobs?.loaders,
    /** Removes the pods, or leaves them running after an interrupt. Call it before the result is printed. */
    close: async (): Promise<void> => jobs?.loaders.end(invocation).finally(jobs.close),
  }
}

// One worker (pod) of a Kubernetes Job that makes a backup. It finds the Job's backup, and reads its shard. If it is
// the last to finish, it also joins all shards into one backup (the seal). A worker may be killed at any time, and
// continues after a restart. plan-shards.ts describes the protocol.
import { KdrError } from '../../errors.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import { firstTimeOnly, poll } from '../../ports/retry.ts'
import { formatDuration, hours, type Millis, minutes, seconds } from '../../units.ts'
import type {
  BackupContext,
  BackupEventListener,
  CreateBackupOptions,
  CreateBackupPorts,
  CreateBackupResult,
} from '../create/options.ts'
import { bindJobToBackup, findJobBackup, hasShardFile, removeStaleJobBindings } from '../create/shard-files.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import { JOB_MARKERS_FOLDER } from '../store/marker-files.ts'
import { hasObject, listStoredNames, putIfAbsent } from '../store/small-objects.ts'
import { STALE_LOCK_TIMEOUT_MS } from '../store/store-lock.ts'
import { planShardedBackup } from './plan-shards.ts'
import { type BackupShardResult, backUpShard } from './read-shard.ts'
import { sealBackup } from './seal.ts'

/**
 * How long worker 1, which plans the backup, waits for the others to report their racks. A worker that starts later
 * gets partitions without regard to its rack.
 */
const RACK_WAIT_TIMEOUT_MS: Millis = seconds(20)
const SHARD_WORKER_POLL_INTERVAL_MS: Millis = seconds(1)
/** After this time, most pods have started, and kdr names the workers that it still waits for. */
const RACK_WAIT_NOTICE_MS: Millis = seconds(3)

const buildRackPrefix = (jobToken: string): string => `${JOB_MARKERS_FOLDER}${jobToken}-rack.`

/**
 * Reports this worker's rack to worker 1, which plans the backup, in the name of an empty file. The file may already
 * exist if this worker was restarted.
 */
export const publishRack = (store: BackupStore, jobToken: string, shard: number, rack: string, signal: AbortSignal) =>
  putIfAbsent(store, `${buildRackPrefix(jobToken)}${shard}.${encodeURIComponent(rack)}`, '\n', signal)

/**
 * Waits for the workers to report their racks, and returns them. If worker 1 has no rack, it does not wait, because the
 * others will have none either.
 */
export const waitForRacks = async (
  { options, ports, report, signal }: BackupContext<{ readonly rack: string | null }>,
  { jobToken, of }: BackupWorker,
) => {
  const racks = Array.from({ length: of }, (_, at) => (at === 0 ? options.rack : null))
  if (options.rack === null) return racks

  const prefix = buildRackPrefix(jobToken)
  const listLateWorkers = async (): Promise<readonly number[]> => {
    for (const name of await listStoredNames(ports.store, prefix, signal)) {
      const [shard = '', ...rack] = name.slice(prefix.length).split('.')
      if (Number(shard) > 1 && Number(shard) <= of) racks[Number(shard) - 1] = decodeURIComponent(rack.join('.'))
    }
    return racks.flatMap((rack, at) => (rack === null ? [at + 1] : []))
  }

  const reportLate = firstTimeOnly((late: readonly number[]) => {
    const workers = `${late.length === 1 ? 'worker' : 'workers'} ${late.join(', ')}`
    report({
      type: 'note',
      text:
        `waiting up to ${formatDuration(RACK_WAIT_TIMEOUT_MS)} for the zone of ${workers}; ` +
        'its Kubernetes node may have none',
    })
  })

  const onWait = (late: readonly number[], waited: Millis) => waited >= RACK_WAIT_NOTICE_MS && reportLate(late)
  await poll(ports.clock, listLateWorkers, {
    until: (late) => late.length === 0,
    every: SHARD_WORKER_POLL_INTERVAL_MS,
    timeout: RACK_WAIT_TIMEOUT_MS,
    signal,
    onWait,
  })
  return racks
}

/** How long a worker waits for the plan. Kubernetes may first have to start a Kubernetes node for worker 1. */
const PLAN_WAIT_TIMEOUT_MS: Millis = minutes(30)
/** How long a worker waits to seal the backup, while another backup has the lock of the store. */
const SEAL_LOCK_TIMEOUT_MS: Millis = hours(6)

export interface BackupWorker {
  /** A token that is unique to the Job. */
  readonly jobToken: string
  readonly shard: number
  /** The number of shards, and so of workers. */
  readonly of: number
}

export interface BackupWorkerResult {
  readonly name: string
  /** The result of the shard, or null if this worker had already read it before it was restarted. */
  readonly done: BackupShardResult | null
  /** The result of the backup, or null if another worker seals it. */
  readonly result: CreateBackupResult | null
}

interface BackupWorkerListeners {
  readonly report: BackupEventListener
  /** Gets the name of the backup as soon as it has one. */
  readonly onNamed: (name: string) => void
}

const planNewBackup = async (
  context: BackupContext,
  worker: BackupWorker,
  onNamed: (name: string) => void,
): Promise<string> => {
  const { options, ports, report, signal } = context
  await removeStaleJobBindings(ports.store, worker.jobToken, ports.clock.now(), signal)

  const bind = async (name: string): Promise<void> => {
    await bindJobToBackup(ports.store, worker.jobToken, name, signal)
    onNamed(name)
  }

  const planning = {
    of: worker.of,
    lockTimeout: STALE_LOCK_TIMEOUT_MS,
    onNamed: bind,
    racks: () => waitForRacks(context, worker),
  }
  return planShardedBackup(options, ports, planning, report, signal)
}

const waitForPlan = async (
  { options: { rack }, ports: { store, clock }, report, signal }: BackupContext,
  { jobToken, shard }: BackupWorker,
): Promise<string> => {
  const find = () => findJobBackup(store, jobToken, signal)
  if (rack !== null && (await find()) === null) await publishRack(store, jobToken, shard, rack, signal)
  const onWait = firstTimeOnly(() => report({ type: 'note', text: 'waiting for worker 1, which plans the backup' }))
  const name = await poll(clock, find, {
    until: (found) => found !== null,
    every: SHARD_WORKER_POLL_INTERVAL_MS,
    timeout: PLAN_WAIT_TIMEOUT_MS,
    signal,
    onWait,
  })
  if (name === null)
    throw new KdrError(`worker 1 has not planned the backup within ${formatDuration(PLAN_WAIT_TIMEOUT_MS)}`, {
      code: 'no-plan',
    })
  return name
}

const areAllShardsDone = async (
  store: BackupStore,
  name: string,
  of: number,
  signal: AbortSignal,
): Promise<boolean> => {
  for (let shard = 1; shard <= of; shard += 1)
    if (!(await hasShardFile(store, name, shard, 'done', signal))) return false
  return true
}

/** Runs one worker. Throws the errors of `createBackup`, after which a later attempt continues. */
export const runBackupWorker = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  worker: BackupWorker,
  { report, onNamed }: BackupWorkerListeners,
  signal: AbortSignal,
): Promise<BackupWorkerResult> => {
  const { store, clock } = ports
  const { jobToken, shard, of } = worker
  const context = { options, ports, report, signal }

  // Only worker 1 plans the backup. After a restart, it finds the one that it has already planned.
  const plannedName = await (shard === 1 ? findJobBackup(store, jobToken, signal) : waitForPlan(context, worker))
  if (plannedName !== null) onNamed(plannedName)
  const name = plannedName ?? (await planNewBackup(context, worker, onNamed))
  const isSealed = () => hasObject(store, toManifestFileName(name), signal)
  const isShardStored = (await isSealed()) || (await hasShardFile(store, name, shard, 'done', signal))

  // Fail early if no broker answers. Otherwise the shard would be stored with every partition missing, although a later
  // attempt may succeed.
  if (!isShardStored) await ports.backup.topics([], signal)
  const done = isShardStored ? null : await backUpShard(options, ports, { name, shard, alone: true }, report, signal)
  if (!(await isSealed()) && !(await areAllShardsDone(store, name, of, signal))) return { name, done, result: null }

  return {
    name,
    done,
    result: await sealBackup(options, ports, name, signal, {
      report,
      wait: { clock, report, timeout: SEAL_LOCK_TIMEOUT_MS },
    }),
  }
}

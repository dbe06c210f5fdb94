// One worker of a backup Job: it finds the backup of the Job, reads its shard, and seals the backup if it is the last to
// finish. It may be killed at any time, and continues after a restart.
import { KdrError } from '../../errors.ts'
import type { BackupStore } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import { formatDuration, hours, type Millis, minutes, seconds } from '../../units.ts'
import type { BackupEventListener, CreateBackupOptions, CreateBackupPorts, CreateBackupResult } from '../create/options.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import { JOB_MARKERS_FOLDER, toObjectSource } from '../write/marker-files.ts'
import { BACKUP_STORE_LOCK_KEY, STALE_LOCK_TIMEOUT_MS, waitForStoreLock } from '../write/store-lock.ts'
import { planShardedBackup, type ShardRacks } from './plan-shards.ts'
import { type BackupShardResult, backUpShard } from './read-shard.ts'
import { sealBackupUnderLock } from './seal.ts'
import { bindJobToBackup, findJobBackup, removeStaleJobBindings, toShardFileName } from './shard-files.ts'

// Each worker reports its rack to worker 1 before that plans the backup, in the name of an empty file.

/** The workers start at about the same time. One that starts later gets any partitions. */
const RACK_WAIT_TIMEOUT_MS: Millis = seconds(20)
const POLL_INTERVAL_MS: Millis = seconds(1)
/** Most pods have started by then. kdr names those that have not. */
const RACK_WAIT_NOTICE_MS: Millis = seconds(3)

const buildRackPrefix = (jobToken: string): string => `${JOB_MARKERS_FOLDER}${jobToken}-rack.`

export const publishRack = async (store: BackupStore, jobToken: string, shard: number, rack: string, signal: AbortSignal): Promise<void> => {
  await store.put(`${buildRackPrefix(jobToken)}${shard}.${encodeURIComponent(rack)}`, toObjectSource('\n'), signal).catch((error: unknown) => {
    // This worker reported its rack before it was restarted.
    if (!(error instanceof KdrError) || error.code !== 'object-exists') throw error
  })
}

/** The rack of each worker; `own` is that of the first. Without it, the others will not know theirs either. */
export const waitForRacks = async (
  { store, clock }: { readonly store: BackupStore; readonly clock: Clock },
  { word: jobToken, of }: { readonly word: string; readonly of: number },
  own: string | null,
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<ShardRacks> => {
  const racks: (string | null)[] = Array.from({ length: of }, () => null)
  if (own === null) return racks
  racks[0] = own
  const prefix = buildRackPrefix(jobToken)
  const startedAt = clock.monotonic()
  for (let reported = false; ; await clock.sleep(POLL_INTERVAL_MS, signal)) {
    for await (const { name } of store.list({ prefix }, signal)) {
      const [shard = '', ...rack] = name.slice(prefix.length).split('.')
      if (Number(shard) > 1 && Number(shard) <= of) racks[Number(shard) - 1] = decodeURIComponent(rack.join('.'))
    }
    const late = racks.flatMap((rack, at) => (rack === null ? [at + 1] : []))
    const waited = clock.monotonic() - startedAt
    if (late.length === 0 || waited >= RACK_WAIT_TIMEOUT_MS) return racks
    if (reported || waited < RACK_WAIT_NOTICE_MS) continue
    const workers = `${late.length === 1 ? 'worker' : 'workers'} ${late.join(', ')}`
    report({ type: 'note', text: `waiting up to ${formatDuration(RACK_WAIT_TIMEOUT_MS)} for the zone of ${workers}; its Kubernetes node may have none` })
    reported = true
  }
}

/** Kubernetes may first have to start a Kubernetes node for the first worker. */
const PLAN_WAIT_TIMEOUT_MS: Millis = minutes(30)
/** Another backup may have the lock of the store while this one waits to be sealed. */
const SEAL_LOCK_TIMEOUT_MS: Millis = hours(6)

export interface BackupWorker {
  /** Unique to the Job. */
  readonly jobToken: string
  readonly shard: number
  readonly of: number
}

export interface BackupWorkerResult {
  readonly name: string
  /** null: this worker read the shard before it was restarted. */
  readonly done: BackupShardResult | null
  /** null: another worker seals the backup. */
  readonly result: CreateBackupResult | null
}

interface BackupWorkerListeners {
  readonly report: BackupEventListener
  /** Gets the name of the backup as soon as it has one. */
  readonly onNamed: (name: string) => void
}

const planOrResume = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  { jobToken, of }: BackupWorker,
  { report, onNamed }: BackupWorkerListeners,
  signal: AbortSignal,
): Promise<string> => {
  const { store, clock } = ports
  const before = await findJobBackup(store, jobToken, signal)
  if (before !== null) {
    onNamed(before)
    return before
  }
  await removeStaleJobBindings(store, jobToken, clock.now(), signal)
  const named = async (name: string): Promise<void> => {
    await bindJobToBackup(store, jobToken, name, signal)
    onNamed(name)
  }
  const racks = (): Promise<ShardRacks> => waitForRacks(ports, { word: jobToken, of }, options.rack, report, signal)
  return planShardedBackup(options, ports, { of, lockTimeout: STALE_LOCK_TIMEOUT_MS, onNamed: named, racks }, report, signal)
}

const waitForPlan = async (
  { rack }: CreateBackupOptions,
  { store, clock }: CreateBackupPorts,
  { jobToken, shard }: BackupWorker,
  { report, onNamed }: BackupWorkerListeners,
  signal: AbortSignal,
): Promise<string> => {
  if (rack !== null && (await findJobBackup(store, jobToken, signal)) === null) await publishRack(store, jobToken, shard, rack, signal)
  const deadline = clock.monotonic() + PLAN_WAIT_TIMEOUT_MS
  for (let reported = false; ; reported = true) {
    const name = await findJobBackup(store, jobToken, signal)
    if (name !== null) {
      onNamed(name)
      return name
    }
    if (clock.monotonic() >= deadline)
      throw new KdrError(`worker 1 has not planned the backup within ${formatDuration(PLAN_WAIT_TIMEOUT_MS)}`, { code: 'no-plan' })
    if (!reported) report({ type: 'note', text: 'waiting for worker 1, which plans the backup' })
    await clock.sleep(POLL_INTERVAL_MS, signal)
  }
}

const areAllShardsDone = async ({ store }: CreateBackupPorts, name: string, of: number, signal: AbortSignal): Promise<boolean> => {
  for (let shard = 1; shard <= of; shard += 1) if ((await store.head(toShardFileName(name, shard, 'done'), signal)) === null) return false
  return true
}

/** Throws the errors of `createBackup`; a later attempt continues. */
export const runBackupWorker = async (
  options: CreateBackupOptions,
  ports: CreateBackupPorts,
  worker: BackupWorker,
  listeners: BackupWorkerListeners,
  signal: AbortSignal,
): Promise<BackupWorkerResult> => {
  const { store } = ports
  const { shard, of } = worker
  const { report } = listeners
  const name = await (shard === 1 ? planOrResume(options, ports, worker, listeners, signal) : waitForPlan(options, ports, worker, listeners, signal))
  const isSealed = async (): Promise<boolean> => (await store.head(toManifestFileName(name), signal)) !== null
  const stored = (await isSealed()) || (await store.head(toShardFileName(name, shard, 'done'), signal)) !== null
  // Fails early if no broker answers: every partition would be missing, and a later attempt may succeed.
  if (!stored) await ports.backup.topics([], signal)
  const done = stored ? null : await backUpShard(options, ports, { name, shard, alone: true }, report, signal)
  if (!(await isSealed()) && !(await areAllShardsDone(ports, name, of, signal))) return { name, done, result: null }
  const lock = await waitForStoreLock(ports, { key: BACKUP_STORE_LOCK_KEY, holder: options.holder, timeout: SEAL_LOCK_TIMEOUT_MS }, report, signal)
  try {
    return { name, done, result: await sealBackupUnderLock(options, ports, name, signal) }
  } finally {
    await lock.release()
  }
}

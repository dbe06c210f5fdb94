// Runs one of several kdr processes that make a backup together. Each process reads one shard.
// - With `--shard 2/8`, the operator starts the processes. The first one plans the backup, and the others join it.
// - With `--workers 4`, this process is a pod of a Kubernetes Job, and Kubernetes tells it its number.
import type { CreateBackupPorts } from '../../../../backup/create/options.ts'
import { planShardedBackup, type ShardRacks } from '../../../../backup/shards/plan-shards.ts'
import { type BackupShardResult, backUpShard } from '../../../../backup/shards/read-shard.ts'
import { type BackupWorker, type BackupWorkerResult, runBackupWorker } from '../../../../backup/shards/worker.ts'
import { type ExitName, usageError } from '../../../../errors.ts'
import { advise, kdr } from '../../../../model/advice.ts'
import { poll } from '../../../../ports/retry.ts'
import { formatBytes, formatDuration, formatInstant, type Millis, minutes, plural, seconds } from '../../../../units.ts'
import { readJobWorker } from '../../../jobs/job-spec.ts'
import type { TransferLine } from '../../../output/progress.ts'
import { formatThousands, printLines, printWrapped } from '../../../output/text.ts'
import type { Terminal } from '../../../terminal.ts'
import type { ShardFlag } from '../flags.ts'
import {
  formatBackupResult,
  getBackupExit,
  markIfUndecryptable,
  noteNewStore,
  type ShardedCreateInvocation,
  toBackupResultJson,
  withBackupSetup,
} from './setup.ts'

/** How long the other shards wait for the first one. */
const FIRST_SHARD_TIMEOUT_MS: Millis = minutes(10)
const SHARD_COMMAND_POLL_INTERVAL_MS: Millis = seconds(1)

/**
 * Waits until the first shard has planned a backup, and returns its name. Throws a usage error (exit 2) if no backup
 * waits for this shard in time.
 */
const waitForShardPlan = async (
  { store, clock }: CreateBackupPorts,
  { shard, of }: ShardFlag,
  line: TransferLine,
  signal: AbortSignal,
): Promise<string> => {
  const { findBackupAwaitingShard } = await import('../../../../backup/create/shard-files.ts')
  const find = async (attempt: number): Promise<string | null> => {
    const name = await findBackupAwaitingShard(store, shard, of, clock.now(), signal)
    if (name === null && attempt === 1) line.note(`waiting for shard 1 of ${of}, which plans the backup`)
    return name
  }

  const name = await poll(clock, find, {
    until: (found) => found !== null,
    every: SHARD_COMMAND_POLL_INTERVAL_MS,
    timeout: FIRST_SHARD_TIMEOUT_MS,
    signal,
  })
  if (name !== null) return name

  throw usageError(
    `no backup in ${store.location} waits for shard ${shard} of ${of}`,
    advise`start shard 1 first: ${kdr('backup', 'create', '--shard', `1/${of}`)}`,
  )
}

const formatShardSize = ({ partitions, records, bytes }: BackupShardResult): string =>
  `${plural(partitions, 'partition')}, ${formatThousands(records)} records, ${formatBytes(bytes)} of Kafka data`

const toShardJson = (
  name: string,
  { shard, of }: ShardFlag,
  store: string,
  shardResult: BackupShardResult,
  took: Millis,
): unknown => {
  const { partitions, records, bytes, incomplete } = shardResult
  return {
    schema: 'kdr/backup-shard/1',
    name,
    shard,
    of,
    store,
    partitions,
    records,
    bytes,
    incomplete,
    seconds: took / 1000,
  }
}

/**
 * Returns the rack of each shard from `--rack`, with null where it is not known. The first shard may list the racks of
 * all shards, in order. Throws a usage error if that list has the wrong length.
 */
const parseShardRacks = (given: string | null, { shard, of }: ShardFlag): ShardRacks => {
  const racks = shard === 1 && given !== null ? given.split(',') : [given]
  if (racks.length > 1 && racks.length !== of)
    throw usageError(
      `--rack lists ${plural(racks.length, 'rack')} for ${plural(of, 'shard')}`,
      'name the rack of each machine, in the order of the shards: --rack a,b,c',
    )
  if (racks.length > 1) return racks
  return Array.from({ length: of }, (_, at) => (at === shard - 1 ? given : null))
}

/** Backs up the shard that --shard names. `kdr backup seal` later joins all shards into one backup. */
export const runCreateShard = async (invocation: ShardedCreateInvocation, flag: ShardFlag): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const { signal } = interruption
  const { shard, of } = flag
  const racks = parseShardRacks(invocation.options.rack ?? null, flag)

  return withBackupSetup(invocation, async ({ chosen: { where }, ports, line, onEvent, ...setup }) => {
    const options = { ...setup.options, rack: racks[shard - 1] ?? null }
    noteNewStore(where, line)
    interruption.onFirstSignal(() =>
      line.note('Stopping: kdr deletes what it has stored of this shard. Press Ctrl-C again to exit at once.'),
    )

    const plan = () =>
      planShardedBackup(options, ports, { of, lockTimeout: 0, racks: async () => racks }, onEvent, signal)
    const name = invocation.options.of ?? (await (shard === 1 ? plan() : waitForShardPlan(ports, flag, line, signal)))
    const began = ports.clock.monotonic()
    const shardResult = await backUpShard(options, ports, { name, shard }, onEvent, signal)
    line.close()

    const took = ports.clock.monotonic() - began
    if (terminal.format === 'text') {
      printWrapped(terminal, `Shard ${shard} of ${of} of ${name} is stored`, 'out')
      printWrapped(terminal, `  ${formatShardSize(shardResult)} in ${formatDuration(took)}`, 'out')
      printWrapped(
        terminal,
        advise`  When all shards are stored: ${kdr('backup', 'seal', name, '--store', where)}`,
        'out',
      )
    } else terminal.json(toShardJson(name, flag, ports.store.location, shardResult, took))
    return 'ok'
  })
}

const printWorkerResult = (
  terminal: Terminal,
  worker: BackupWorker,
  { name, done: shardResult, result }: BackupWorkerResult,
  where: string,
  took: Millis,
): void => {
  if (terminal.format === 'text') {
    const size = shardResult === null ? '' : `: ${formatShardSize(shardResult)}`
    printWrapped(terminal, `Worker ${worker.shard} of ${worker.of} has stored its part of ${name}${size}`, 'out')
    if (result !== null) printLines(terminal, formatBackupResult(result, where, null, terminal.columns))
    return
  }
  if (shardResult !== null) terminal.json(toShardJson(name, worker, where, shardResult, took))
  if (result !== null) terminal.json(toBackupResultJson(result, where, took))
}

/** Backs up this pod's shard. The pod that completes the backup also prints its result. */
export const runCreateWorker = async (invocation: ShardedCreateInvocation): Promise<ExitName> => {
  const { terminal, interruption, env } = invocation
  const worker = readJobWorker(invocation, {
    machines: advise`on machines of your own, start ${kdr('backup', 'create', '--shard', '1/4')} on one, 2/4 on the next, and so on`,
    alone: 'without --workers, one pod makes the backup',
  })
  return withBackupSetup(invocation, async ({ chosen, options: jobOptions, ports, line, onEvent }) => {
    const { clock, store } = ports
    // --rate is for all workers together.
    const bytesPerSecond = jobOptions.bytesPerSecond === null ? null : Math.ceil(jobOptions.bytesPerSecond / worker.of)
    const options = { ...jobOptions, rack: jobOptions.rack ?? (env['KDR_RACK'] || null), bytesPerSecond }
    const began = clock.monotonic()

    const onNamed = (name: string): void => {
      if (terminal.format === 'ndjson')
        terminal.json({
          at: formatInstant(clock.now()),
          type: 'backup.worker',
          name,
          worker: worker.shard,
          of: worker.of,
        })
    }

    const outcome = await runBackupWorker(options, ports, worker, { report: onEvent, onNamed }, interruption.signal)
    line.close()
    // Only the worker that completes the backup may fail, or Kubernetes would stop the others.
    const result = outcome.result && (await markIfUndecryptable(outcome.result, chosen, options))
    printWorkerResult(terminal, worker, { ...outcome, result }, store.location, clock.monotonic() - began)
    return result === null ? 'ok' : getBackupExit(result)
  })
}

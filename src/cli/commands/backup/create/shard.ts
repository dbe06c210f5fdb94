// One of several kdr processes that make a backup together. With --shard 2/8, the first shard plans the backup and
// the others join it. With --workers 4 in a pod of a Job, Kubernetes says which worker this is.
import type { CreateBackupPorts } from '../../../../backup/create/options.ts'
import type { ShardRacks } from '../../../../backup/shards/plan-shards.ts'
import type { BackupShardResult } from '../../../../backup/shards/read-shard.ts'
import type { BackupWorker, BackupWorkerResult } from '../../../../backup/shards/worker.ts'
import { type ExitName, usageError } from '../../../../errors.ts'
import { shellQuote } from '../../../../model/escaping.ts'
import { formatBytes, formatDuration, formatInstant, type Millis, minutes, plural, seconds } from '../../../../units.ts'
import { getTextOption, type Invocation } from '../../../invocation.ts'
import { readJobWorker } from '../../../jobs/job-spec.ts'
import { openTransferLine } from '../../../output/progress.ts'
import { formatThousands, loadTextStyle, wrapText } from '../../../output/text.ts'
import { chooseBackupStore, openBackupStore } from '../../../wiring/backup-store.ts'
import { openWorld } from '../../../wiring/world.ts'
import type { ShardFlag } from '../tree.ts'
import { buildCreateOptions, createBackupEventPrinter, createSchemaExporter, formatBackupResult, formatNewStoreNote, toBackupResultJson } from './create.ts'

/** How long the other shards wait for the first one. */
const FIRST_SHARD_TIMEOUT_MS: Millis = minutes(10)
const POLL_INTERVAL_MS: Millis = seconds(1)

/** Throws `no-such-backup` (exit 2) if no backup waits for this shard. */
const waitForShardPlan = async (
  { store, clock }: CreateBackupPorts,
  { shard, of }: ShardFlag,
  note: (text: string) => void,
  signal: AbortSignal,
): Promise<string> => {
  const { findBackupAwaitingShard } = await import('../../../../backup/shards/shard-files.ts')
  const deadline = clock.monotonic() + FIRST_SHARD_TIMEOUT_MS
  for (let announced = false; ; announced = true) {
    const name = await findBackupAwaitingShard(store, shard, of, clock.now(), signal)
    if (name !== null) return name
    if (clock.monotonic() >= deadline)
      throw usageError(`no backup in ${store.location} waits for shard ${shard} of ${of}`, `start shard 1 first: kdr backup create --shard 1/${of}`)
    if (!announced) note(`waiting for shard 1 of ${of}, which plans the backup`)
    await clock.sleep(POLL_INTERVAL_MS, signal)
  }
}

const formatStoredShard = (
  name: string,
  where: string,
  { shard, of }: ShardFlag,
  { partitions, records, bytes }: BackupShardResult,
  took: Millis,
): readonly string[] => [
  `Shard ${shard} of ${of} of ${name} is stored`,
  `  ${plural(partitions, 'partition')}, ${formatThousands(records)} records, ${formatBytes(bytes)} of batches in ${formatDuration(took)}`,
  `When all shards are stored: kdr backup seal ${shellQuote(name)} --store ${shellQuote(where)}`,
]

/** The first shard may name the racks of all, in their order. Throws `usageError` for another number of them. */
const parseShardRacks = (given: string | null, { shard, of }: ShardFlag): ShardRacks => {
  const named = shard === 1 && given !== null ? given.split(',') : [given]
  if (named.length > 1 && named.length !== of)
    throw usageError(
      `--rack names ${plural(named.length, 'rack')} for ${plural(of, 'shard')}`,
      'name the rack of each machine, in the order of the shards: --rack a,b,c',
    )
  return Array.from({ length: of }, (_, at) => (named.length > 1 ? named[at] : at === shard - 1 ? given : null) ?? null)
}

export const runCreateShard = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const shardFlag = invocation.options['shard'] as ShardFlag
  const racks = parseShardRacks(getTextOption(invocation, 'rack') ?? null, shardFlag)
  const chosen = chooseBackupStore(invocation)
  const world = await openWorld(invocation, 'read')
  const { clock, backup, kafka } = world.ports
  const options = { ...(await buildCreateOptions(invocation, chosen, world)), rack: racks[shardFlag.shard - 1] ?? null }
  const store = await openBackupStore(chosen, { create: true })
  const line = openTransferLine(terminal, await loadTextStyle(terminal), () => clock.monotonic())
  const newStoreNote = formatNewStoreNote(chosen.where)
  if (newStoreNote !== null) line.note(newStoreNote)
  interruption.onFirstSignal(() => line.note('Stopping: kdr deletes what it has stored of this shard. Press Ctrl-C again to exit at once.'))
  try {
    const ports: CreateBackupPorts = { backup, kafka, schemas: createSchemaExporter(invocation, world), store, clock }
    const onEvent = createBackupEventPrinter(invocation, line, () => clock.now())
    const [{ planShardedBackup }, { backUpShard }] = await Promise.all([
      import('../../../../backup/shards/plan-shards.ts'),
      import('../../../../backup/shards/read-shard.ts'),
    ])
    const { signal } = interruption
    const given = getTextOption(invocation, 'of')
    const name =
      given ??
      (shardFlag.shard === 1
        ? await planShardedBackup(options, ports, { of: shardFlag.of, lockTimeout: 0, racks: async () => racks }, onEvent, signal)
        : await waitForShardPlan(ports, shardFlag, (text) => line.note(text), signal))
    const began = clock.monotonic()
    const done = await backUpShard(options, ports, { name, shard: shardFlag.shard }, onEvent, signal)
    line.close()
    const took = clock.monotonic() - began
    if (terminal.format === 'text')
      for (const text of formatStoredShard(name, chosen.where, shardFlag, done, took)) terminal.out(...wrapText(text, terminal.columns, '', '  '))
    else {
      const { partitions, records, bytes, incomplete } = done
      terminal.json({
        schema: 'kdr/backup-shard/1',
        name,
        shard: shardFlag.shard,
        of: shardFlag.of,
        store: store.location,
        partitions,
        records,
        bytes,
        incomplete,
        seconds: took / 1000,
      })
    }
    return 'ok'
  } finally {
    line.close()
    await Promise.allSettled([store.close(), world.close()])
  }
}

const printWorkerResult = (
  { terminal }: Invocation,
  { shard, of }: BackupWorker,
  { name, done, result }: BackupWorkerResult,
  where: string,
  took: Millis,
): void => {
  if (terminal.format !== 'text') {
    if (done !== null) {
      const { partitions, records, bytes, incomplete } = done
      terminal.json({ schema: 'kdr/backup-shard/1', name, shard, of, store: where, partitions, records, bytes, incomplete, seconds: took / 1000 })
    }
    if (result !== null) terminal.json(toBackupResultJson(result, where, took))
    return
  }
  const read = done === null ? '' : `: ${plural(done.partitions, 'partition')}, ${formatThousands(done.records)} records, ${formatBytes(done.bytes)} of batches`
  terminal.out(...wrapText(`Worker ${shard} of ${of} has stored its part of ${name}${read}`, terminal.columns, '', '  '))
  if (result !== null) terminal.out(...formatBackupResult(result, where, null, terminal.columns))
}

export const runCreateWorker = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const worker = readJobWorker(invocation, {
    machines: 'on machines of your own, start kdr backup create --shard 1/4 on one, 2/4 on the next, and so on',
    alone: 'without --workers, one pod makes the backup',
  })
  const chosen = chooseBackupStore(invocation)
  const world = await openWorld(invocation, 'read')
  const { clock, backup, kafka } = world.ports
  const all = await buildCreateOptions(invocation, chosen, world)
  // --rate is for all workers together.
  const rack = all.rack ?? (invocation.env['KDR_RACK'] || null)
  const options = { ...all, rack, bytesPerSecond: all.bytesPerSecond === null ? null : Math.ceil(all.bytesPerSecond / worker.of) }
  const store = await openBackupStore(chosen, { create: true })
  const line = openTransferLine(terminal, await loadTextStyle(terminal), () => clock.monotonic())
  try {
    const ports: CreateBackupPorts = { backup, kafka, schemas: createSchemaExporter(invocation, world), store, clock }
    const { runBackupWorker } = await import('../../../../backup/shards/worker.ts')
    const began = clock.monotonic()
    const onNamed = (name: string): void => {
      if (terminal.format === 'ndjson') terminal.json({ at: formatInstant(clock.now()), type: 'backup.worker', name, worker: worker.shard, of: worker.of })
    }
    const worked = await runBackupWorker(
      options,
      ports,
      worker,
      { report: createBackupEventPrinter(invocation, line, () => clock.now()), onNamed },
      interruption.signal,
    )
    line.close()
    printWorkerResult(invocation, worker, worked, store.location, clock.monotonic() - began)
    return worked.result?.status === 'incomplete' ? 'backupIncomplete' : 'ok'
  } finally {
    line.close()
    await Promise.allSettled([store.close(), world.close()])
  }
}

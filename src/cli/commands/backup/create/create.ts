// kdr backup create: reads the cluster and writes one archive. It changes nothing in the cluster, so it needs no gate.
// An incomplete backup lists what is missing and exits 20. Shards, workers and kdr backup seal share the options, the
// progress and the result.
import { existsSync } from 'node:fs'
import type { BackupEvent, BackupProgress, CreateBackupOptions, CreateBackupPorts, CreateBackupResult } from '../../../../backup/create/options.ts'
import { compact, pick } from '../../../../collections.ts'
import { type ExitName, KdrError, usageError } from '../../../../errors.ts'
import { formatBytes, formatDuration, formatInstant, type Millis, plural } from '../../../../units.ts'
import { VERSION } from '../../../../version.ts'
import { CLUSTER_FLAGS, collectRepeated, createIntegerParser, STORE_FLAG, STREAMING_FORMATS } from '../../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../../invocation.ts'
import { FOLLOW_JOB_FLAG, IN_CLUSTER_FLAGS, isInClusterRequested } from '../../../jobs/job-spec.ts'
import { isJobWorker, openTransferLine, type TransferLine, throttleProgress } from '../../../output/progress.ts'
import { formatLabelledValues, formatThousands, loadTextStyle, printLines, wrapText } from '../../../output/text.ts'
import { type ChosenStore, chooseBackupStore, loadEncryptionKeys, openBackupStore } from '../../../wiring/backup-store.ts'
import { formatStoreLockHolder, openLocalState, openWorld, type World } from '../../../wiring/world.ts'
import { parseRateFlag, parseShardFlag, WORKERS_FLAG } from '../flags.ts'
import { formatBackupGap, formatBackupStatus, formatOpenTransactionNote } from '../output.ts'

export const spec = defineCommand({
  flags: {
    ...STORE_FLAG,
    ...IN_CLUSTER_FLAGS,
    ...FOLLOW_JOB_FLAG,
    ...WORKERS_FLAG,
    '--full': { help: 'a full backup (the default)', conflicts: 'incremental' },
    '--incremental': 'only records since the last backup; a full backup if records would be missing otherwise',
    '--topic <glob>': { help: 'only topics that match, as orders.* (repeatable)', parse: collectRepeated },
    '--compression <how>': { help: 'compression of records that the producers did not compress', choices: ['auto', 'none', 'gzip', 'zstd'], default: 'auto' },
    '--rate <bytes>': { help: 'read at most this much a second, as 50MB', parse: parseRateFlag },
    '--rack <rack>': 'read from followers in this rack, if the brokers allow it; with --shard 1/3, the racks of all three machines, as a,b,c',
    '--parallel <n>': { help: 'number of partitions to read at once', parse: createIntegerParser(1, 64) },
    '--no-schemas': 'do not back up the Schema Registry',
    '--shard <k/n>': { help: 'read shard k of n, as 2/8; other machines read the others, then kdr backup seal makes the backup', parse: parseShardFlag },
    '--of <backup>': 'with --shard: the backup that the shard belongs to (default: the newest that waits for it)',
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr backup create --store /var/kafka-backups',
    'kdr backup create --incremental --cluster prod --output json',
    "kdr backup create --topic 'orders.*' --topic payments --rate 50MB",
    'kdr backup create --store s3://kafka-backups/prod --rack eu-central-1a',
    'kdr backup create --store s3://kafka-backups/prod --shard 1/4',
    'kdr backup create --in-cluster --workers 4 --image registry.example/kdr:1',
  ],
  formats: STREAMING_FORMATS,
})

export type CreateInvocation = InvocationOf<typeof spec>

const DEFAULT_PARALLEL_READS = 8

/** All schemas. If kdr cannot see the Schema Registry, this throws and the backup is incomplete: unknown does not mean that there are no schemas. */
const createSchemaExporter =
  (invocation: CreateInvocation, world: World): CreateBackupPorts['schemas'] =>
  async (signal) => {
    if (invocation.options.schemas === false) return null
    const { platform, schemaRegistry } = world.settings
    // Only a platform or the configuration can show a registry, and Kafka's answer about its own nodes is large.
    if (platform.kind === 'none' && schemaRegistry.urls.length === 0) return null
    // Surveys only what finds the registry: a full survey takes more time and memory than all other work before the first record.
    const { registry } = await world.observe(['members', 'registry'], null, signal)
    if (!registry.known) throw new KdrError(`kdr could not see the Schema Registry: ${registry.why}`, { code: 'nothing-seen', exit: 'unknown' })
    if (registry.value === null) return null
    const { clusterId } = await world.ports.kafka.partialMetadata([], signal)
    const { exportSchemas } = await import('../../../../survey/export-schemas.ts')
    const content = await exportSchemas(world.ports, registry.value, clusterId, signal)
    return { content, missing: content.missing }
  }

const buildCreateOptions = async ({ options, env }: CreateInvocation, chosen: ChosenStore, world: World): Promise<CreateBackupOptions> => ({
  type: options.incremental ? 'incremental' : 'full',
  topics: options.topic ?? [],
  schemasTopic: world.settings.schemaRegistry.topic,
  compression: options.compression,
  encryption: await loadEncryptionKeys(chosen),
  bytesPerSecond: options.rate ?? null,
  rack: options.rack ?? null,
  parallel: options.parallel ?? DEFAULT_PARALLEL_READS,
  kdrVersion: VERSION,
  holder: formatStoreLockHolder((await openLocalState(env)).actor),
})

export const computeBackupShare = ({ bytes, estimatedBytes }: BackupProgress): number | null =>
  estimatedBytes === null || estimatedBytes === 0 ? null : Math.min(1, bytes / estimatedBytes)

/** Passes progress to the terminal line and, with ndjson, to stdout. */
export const createBackupEventPrinter = ({ terminal, env }: Invocation, line: TransferLine, now: () => number): ((event: BackupEvent) => void) => {
  const print = ({ remaining, ...progress }: BackupProgress): void =>
    terminal.json({ at: formatInstant(now()), type: 'backup.progress', ...progress, remainingSeconds: remaining === null ? null : remaining / 1000 })
  const json = isJobWorker(env) ? throttleProgress({ env }, () => performance.now(), print) : print
  return (event) => {
    if (event.type === 'note') line.note(event.text)
    else {
      const { partitions, ofPartitions, bytes, records, rate, remaining } = event.progress
      const doing = `${partitions} of ${plural(ofPartitions, 'partition')}`
      line.update({ doing, bytes, records, share: computeBackupShare(event.progress), rate, remaining })
    }
    if (terminal.format !== 'ndjson') return
    if (event.type === 'note') terminal.json({ at: formatInstant(now()), type: 'backup.note', text: event.text })
    else json(event.progress)
  }
}

export const toBackupResultJson = (result: CreateBackupResult, where: string, took: Millis): unknown => ({
  schema: 'kdr/backup/1',
  ...pick(result, ['name', 'type', 'status']),
  store: where,
  chain: result.chain.id,
  sequence: result.chain.sequence,
  ...pick(result, ['parent', 'topics', 'partitions', 'records', 'groups', 'bytes', 'stored']),
  seconds: took / 1000,
  ...pick(result, ['gaps', 'incomplete', 'forcedFull', 'openTransactions', 'leftOut']),
})

export const getBackupExit = (result: Pick<CreateBackupResult, 'status'> | null): ExitName => (result?.status === 'incomplete' ? 'backupIncomplete' : 'ok')

const formatGapCount = ({ gaps, partitions, status }: Omit<CreateBackupResult, 'chain'>): string => {
  if (gaps.length > 0) return String(gaps.length)
  if (partitions === 0) return 'not checked: kdr has read no partition'
  return status === 'complete' ? 'none' : `none in ${plural(partitions, 'partition')} that kdr has read`
}

/** `took` is null if several kdr processes have read the records. */
export const formatBackupResult = (result: Omit<CreateBackupResult, 'chain'>, where: string, took: Millis | null, columns: number): readonly string[] => {
  const { topics, partitions, records, groups, bytes, stored, parent, gaps, incomplete, openTransactions } = result
  const speed = took === null ? '' : ` in ${formatDuration(took)}${took < 1 ? '' : `, ${formatBytes((bytes * 1000) / took)}/s`}`
  return [
    `${result.name} ${formatBackupStatus(result.status)}${result.status === 'empty' ? ': the cluster has no topic to back up' : ''}`,
    ...formatLabelledValues(
      compact([
        ['in', where],
        ['contains', `${plural(topics, 'topic')}, ${plural(partitions, 'partition')}, ${formatThousands(records)} records, ${formatBytes(bytes)} of batches`],
        groups !== undefined && (['groups', `offsets of ${plural(groups, 'consumer group')}`] as const),
        ['stored', `${formatBytes(stored)}${speed}`],
        parent !== null && (['after', parent] as const),
        ['gaps', formatGapCount(result)],
      ]),
      columns,
    ),
    ...gaps.flatMap((gap) => wrapText(formatBackupGap(gap), columns, '  - ', '    ')),
    ...openTransactions.filter(({ hanging }) => !hanging).flatMap((open) => wrapText(formatOpenTransactionNote(open), columns, '  - ', '    ')),
    ...incomplete.flatMap((why) => wrapText(`INCOMPLETE: ${why}`, columns, '', '  ')),
  ]
}

interface BackupSetup {
  /** The store as the operator named it. */
  readonly where: string
  readonly options: CreateBackupOptions
  readonly ports: CreateBackupPorts
  readonly line: TransferLine
  readonly onEvent: (event: BackupEvent) => void
}

/** Opens the cluster, the store and the progress line for a whole backup, a shard or a worker, and closes them after `work`. */
export const withBackupSetup = async (invocation: CreateInvocation, work: (setup: BackupSetup) => Promise<ExitName>): Promise<ExitName> => {
  const { terminal } = invocation
  const chosen = chooseBackupStore(invocation)
  const world = await openWorld(invocation, 'read')
  const { clock, backup, kafka } = world.ports
  const options = await buildCreateOptions(invocation, chosen, world)
  const store = await openBackupStore(chosen, { create: true })
  const line = openTransferLine(terminal, await loadTextStyle(terminal), () => clock.monotonic())
  try {
    const ports = { backup, kafka, schemas: createSchemaExporter(invocation, world), store, clock }
    return await work({ where: chosen.where, options, ports, line, onEvent: createBackupEventPrinter(invocation, line, () => clock.now()) })
  } finally {
    line.close()
    await Promise.allSettled([store.close(), world.close()])
  }
}

/** A mistyped path, or one whose volume is not mounted, would become a store on the wrong disk. */
export const noteNewStore = (where: string, line: TransferLine): void => {
  if (!where.startsWith('s3:') && !existsSync(where)) line.note(`${where} does not exist yet: kdr creates it as a new store`)
}

export const run = async (invocation: CreateInvocation): Promise<ExitName> => {
  const { terminal, interruption } = invocation
  const { of, shard, workers } = invocation.options
  if (of !== undefined && shard === undefined)
    throw usageError('--of names the backup that a shard belongs to, and needs --shard', 'kdr backup create --shard 2/4 --of NAME')
  if (isInClusterRequested(invocation)) return (await import('./in-cluster.ts')).createBackupInCluster(invocation)
  if (workers !== undefined) return (await import('./shard.ts')).runCreateWorker(invocation)
  if (shard !== undefined) return (await import('./shard.ts')).runCreateShard(invocation, shard)
  return withBackupSetup(invocation, async ({ where, options, ports, line, onEvent }) => {
    const began = ports.clock.monotonic()
    noteNewStore(where, line)
    interruption.onFirstSignal(() => line.note('Stopping: kdr deletes the unfinished archive. Press Ctrl-C again to exit at once.'))
    const { createBackup } = await import('../../../../backup/create/create-backup.ts')
    const result = await createBackup(options, ports, onEvent, interruption.signal)
    line.close()
    const took = ports.clock.monotonic() - began
    if (terminal.format === 'text') printLines(terminal, formatBackupResult(result, ports.store.location, took, terminal.columns))
    else terminal.json(toBackupResultJson(result, ports.store.location, took))
    return getBackupExit(result)
  })
}

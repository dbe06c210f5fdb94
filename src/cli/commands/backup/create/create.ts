// kdr backup create: reads the cluster and writes one archive. It changes nothing in the cluster, so it needs no gate.
// An incomplete backup lists what is missing and exits 20. Shards, workers and kdr backup seal share the options, the
// progress and the result.
import { existsSync } from 'node:fs'
import type { BackupEvent, BackupProgress, CreateBackupOptions, CreateBackupPorts, CreateBackupResult } from '../../../../backup/create/options.ts'
import { compact } from '../../../../collections.ts'
import { type ExitName, KdrError, usageError } from '../../../../errors.ts'
import { formatBytes, formatDuration, formatInstant, type Millis, plural } from '../../../../units.ts'
import { VERSION } from '../../../../version.ts'
import { getListOption, getNumberOption, getTextOption, type Invocation, isFlagSet } from '../../../invocation.ts'
import { isJobWorker, openTransferLine, type TransferLine, throttleProgress } from '../../../output/progress.ts'
import { formatLabelledValues, formatThousands, loadTextStyle, wrapText } from '../../../output/text.ts'
import { type ChosenStore, chooseBackupStore, loadEncryptionKeys, openBackupStore } from '../../../wiring/backup-store.ts'
import { openLocalState, openWorld, type World } from '../../../wiring/world.ts'
import { formatBackupGap, formatBackupStatus, formatOpenTransactionNote } from '../output.ts'

const DEFAULT_PARALLEL_READS = 8

const parseCompressionFlag = (invocation: Invocation): CreateBackupOptions['compression'] => {
  const named = getTextOption(invocation, 'compression')
  return named === 'none' || named === 'gzip' || named === 'zstd' ? named : 'auto'
}

/**
 * All schemas. If kdr cannot see the Schema Registry, this throws and the backup is incomplete: unknown does not mean that there
 * are no schemas.
 */
export const createSchemaExporter =
  (invocation: Invocation, world: World): CreateBackupPorts['schemas'] =>
  async (signal) => {
    if (invocation.options['schemas'] === false) return null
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

export const buildCreateOptions = async (invocation: Invocation, chosen: ChosenStore, world: World): Promise<CreateBackupOptions> => {
  const { user, host, pid } = (await openLocalState(invocation.env)).actor
  return {
    type: isFlagSet(invocation, 'incremental') ? 'incremental' : 'full',
    topics: getListOption(invocation, 'topic'),
    schemasTopic: world.settings.schemaRegistry.topic,
    compression: parseCompressionFlag(invocation),
    encryption: await loadEncryptionKeys(chosen),
    bytesPerSecond: getNumberOption(invocation, 'rate'),
    rack: getTextOption(invocation, 'rack') ?? null,
    parallel: getNumberOption(invocation, 'parallel') ?? DEFAULT_PARALLEL_READS,
    kdrVersion: VERSION,
    holder: `${user}@${host}, process ${pid}`,
  }
}

export const computeBackupShare = ({ bytes, estimatedBytes }: BackupProgress): number | null =>
  estimatedBytes === null || estimatedBytes === 0 ? null : Math.min(1, bytes / estimatedBytes)

/** Passes progress to the terminal line and, with ndjson, to stdout. */
export const createBackupEventPrinter = ({ terminal, env }: Invocation, line: TransferLine, now: () => number): ((event: BackupEvent) => void) => {
  const print = (progress: BackupProgress): void =>
    terminal.json({
      at: formatInstant(now()),
      type: 'backup.progress',
      ...progress,
      remaining: undefined,
      remainingSeconds: toSecondsOrNull(progress.remaining),
    })
  const json = isJobWorker(env) ? throttleProgress({ env }, () => performance.now(), print) : print
  return (event) => {
    if (event.type === 'note') line.note(event.text)
    else {
      const { partitions, ofPartitions, bytes, records, rate, remaining } = event.progress
      line.update({
        doing: `${partitions} of ${plural(ofPartitions, 'partition')}`,
        bytes,
        records,
        share: computeBackupShare(event.progress),
        rate,
        remaining,
      })
    }
    if (terminal.format !== 'ndjson') return
    if (event.type === 'note') terminal.json({ at: formatInstant(now()), type: 'backup.note', text: event.text })
    else json(event.progress)
  }
}

const toSecondsOrNull = (length: Millis | null): number | null => (length === null ? null : length / 1000)

export const toBackupResultJson = (result: CreateBackupResult, where: string, took: Millis): unknown => ({
  schema: 'kdr/backup/1',
  name: result.name,
  type: result.type,
  status: result.status,
  store: where,
  chain: result.chain.id,
  sequence: result.chain.sequence,
  parent: result.parent,
  topics: result.topics,
  partitions: result.partitions,
  records: result.records,
  groups: result.groups,
  bytes: result.bytes,
  stored: result.stored,
  seconds: took / 1000,
  gaps: result.gaps,
  incomplete: result.incomplete,
  forcedFull: result.forcedFull,
  openTransactions: result.openTransactions,
  leftOut: result.leftOut,
})

/** A mistyped path, or one whose volume is not mounted, would become a store on the wrong disk. */
export const formatNewStoreNote = (where: string): string | null =>
  where.startsWith('s3:') || existsSync(where) ? null : `${where} does not exist yet: kdr creates it as a new store`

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

export const run = async (invocation: Invocation): Promise<ExitName> => {
  if (getTextOption(invocation, 'of') !== undefined && invocation.options['shard'] === undefined)
    throw usageError('--of names the backup that a shard belongs to, and needs --shard', 'kdr backup create --shard 2/4 --of NAME')
  const { isInClusterRequested } = await import('../../../jobs/job-spec.ts')
  if (isInClusterRequested(invocation, ['workers'])) return (await import('./in-cluster.ts')).createBackupInCluster(invocation)
  if (invocation.options['workers'] !== undefined) return (await import('./shard.ts')).runCreateWorker(invocation)
  if (invocation.options['shard'] !== undefined) return (await import('./shard.ts')).runCreateShard(invocation)
  const { terminal, interruption } = invocation
  const chosen = chooseBackupStore(invocation)
  const world = await openWorld(invocation, 'read')
  const { clock } = world.ports
  const options = await buildCreateOptions(invocation, chosen, world)
  const store = await openBackupStore(chosen, { create: true })
  const line = openTransferLine(terminal, await loadTextStyle(terminal), () => clock.monotonic())
  const began = clock.monotonic()
  const newStoreNote = formatNewStoreNote(chosen.where)
  if (newStoreNote !== null) line.note(newStoreNote)
  interruption.onFirstSignal(() => line.note('Stopping: kdr deletes the unfinished archive. Press Ctrl-C again to exit at once.'))
  try {
    const { createBackup } = await import('../../../../backup/create/create-backup.ts')
    const { backup, kafka } = world.ports
    const ports: CreateBackupPorts = { backup, kafka, schemas: createSchemaExporter(invocation, world), store, clock }
    const result = await createBackup(
      options,
      ports,
      createBackupEventPrinter(invocation, line, () => clock.now()),
      interruption.signal,
    )
    line.close()
    const took = clock.monotonic() - began
    if (terminal.format === 'text') for (const text of formatBackupResult(result, store.location, took, terminal.columns)) terminal.out(text)
    else terminal.json(toBackupResultJson(result, store.location, took))
    return result.status === 'incomplete' ? 'backupIncomplete' : 'ok'
  } finally {
    line.close()
    await Promise.allSettled([store.close(), world.close()])
  }
}

// The setup that all ways of making a backup share: one process, several machines with --shard, or pods with
// --in-cluster. It opens the cluster (`World`) and the backup store, builds the options of the backup, and prints its
// progress and result.

import { existsSync } from 'node:fs'
import type {
  BackupEvent,
  BackupProgress,
  CreateBackupOptions,
  CreateBackupPorts,
  CreateBackupResult,
} from '../../../../backup/create/options.ts'
import { formatBackupGap } from '../../../../backup/format/gaps.ts'
import { listExcludedTopics } from '../../../../backup/read/topic-selection.ts'
import { canDecrypt } from '../../../../backup/read/try-keys.ts'
import { compact, joinTruncated, omitUndefined, pick } from '../../../../collections.ts'
import { isBucketLocation } from '../../../../config/backup.ts'
import { type ExitName, errorMessage, KdrError, onCode, unlessAborted } from '../../../../errors.ts'
import type { SavedDeployment } from '../../../../model/rebuild.ts'
import { formatStoreLockHolder, type World } from '../../../../operations/world.ts'
import { formatBytes, formatDuration, formatInstant, type Millis, minutes, plural } from '../../../../units.ts'
import { VERSION } from '../../../../version.ts'
import type { CommonOptions } from '../../../flags.ts'
import type { Invocation } from '../../../invocation.ts'
import type { PodInvocation } from '../../../jobs/job-spec.ts'
import { isJobWorker, openTransferLine, type TransferLine, throttleProgress } from '../../../output/progress.ts'
import { formatLabelledValues, formatThousands, loadTextStyle, wrapText } from '../../../output/text.ts'
import { noteBackup } from '../../../run/resets.ts'
import {
  type ChosenStore,
  chooseBackupStore,
  loadDecryptionKeys,
  loadEncryptionKeys,
  openBackupStore,
} from '../../../wiring/backup-store.ts'
import { saveNodes } from '../../../wiring/saved-nodes.ts'
import { saveClusterName, saveLocation } from '../../../wiring/sightings.ts'
import { openLocalState, openWorld } from '../../../wiring/world.ts'
import type { ShardFlag } from '../flags.ts'
import {
  formatBackupStatus,
  formatDeploymentLacks,
  formatDeploymentObjects,
  formatOpenTransactionNote,
} from '../output.ts'
import { createDeployedNodesReader } from './deployed-nodes.ts'

/** The options of kdr backup create that say what to read, and how. */
interface BackupSetupOptions extends CommonOptions {
  readonly incremental?: boolean
  readonly topic?: readonly string[]
  readonly excludeTopic?: readonly string[]
  readonly compression: CreateBackupOptions['compression']
  readonly rate?: number
  readonly rack?: string
  readonly parallel?: number
  readonly schemas?: boolean
}

/** The invocation of a backup that several processes make together. */
export type ShardedCreateInvocation = Invocation<
  BackupSetupOptions & PodInvocation['options'] & { readonly shard?: ShardFlag; readonly of?: string }
>

const DEFAULT_PARALLEL_READS = 8

/**
 * Returns the function that exports all schemas for a backup. If kdr cannot tell whether there is a Schema Registry,
 * that function throws, and the backup counts as incomplete.
 */
export const createSchemaExporter =
  (invocation: Invocation<BackupSetupOptions>, world: World): CreateBackupPorts['schemas'] =>
  async (signal) => {
    if (invocation.options.schemas === false) return null
    const { platform, schemaRegistry } = world.settings
    // kdr learns of a registry only from the configuration or from a platform such as Kubernetes. Without either, there
    // is none to find.
    if (platform.kind === 'none' && schemaRegistry.urls.length === 0) return null

    // Read only the nodes and the registry. Reading the cluster's whole state would cost much time and memory.
    const { registry } = await world.observe(['members', 'registry'], null, signal)
    if (!registry.known)
      throw new KdrError(`kdr could not see the Schema Registry: ${registry.why}`, {
        code: 'nothing-seen',
        exit: 'unknown',
      })
    if (registry.value === null) return null

    const { clusterId } = await world.ports.kafka.partialMetadata([], signal)
    const { exportSchemas } = await import('../../../../survey/export-schemas.ts')
    const content = await exportSchemas(world.ports, registry.value, clusterId, signal)
    return { content, missing: content.missing }
  }

/**
 * How long the Kubernetes resources are cached. `kdr protect` backs up every few seconds, and there may be thousands of
 * them.
 */
const DEPLOYMENT_MAX_AGE_MS = minutes(1)
const DEPLOYMENT_TIMEOUT_MS = minutes(2)

/**
 * Returns the function that reads the resources of the cluster's Kubernetes operator (such as Strimzi) for a backup. If
 * they cannot be read, the backup notes that, but still counts as complete: it has every record, and later incremental
 * backups must be able to build on it.
 */
export const createDeploymentExporter = (
  invocation: Pick<Invocation, 'terminal'>,
  world: World,
  store: CreateBackupPorts['store'],
  { encryption }: CreateBackupOptions,
): NonNullable<CreateBackupPorts['deployment']> => {
  const { platform, kafka, clock } = world.ports
  let cached: { readonly at: Millis; readonly saved: SavedDeployment | null } | null = null
  return async (signal) => {
    if (cached !== null && clock.monotonic() - cached.at < DEPLOYMENT_MAX_AGE_MS) return cached.saved

    // Also save the roles of the nodes in the store, so that kdr still knows them when their containers are gone.
    await saveNodes(invocation, world, store, signal)
    await saveLocation(world, store, signal)
    await saveClusterName(world, store, signal)
    const deadline = clock.deadline(DEPLOYMENT_TIMEOUT_MS, signal)
    const getId = async () => (await kafka.partialMetadata([], deadline)).clusterId
    const saved = await platform.rebuild?.saved?.read({ getId, encrypted: encryption !== null }, deadline).catch(
      unlessAborted(signal, (error) => ({
        objects: [],
        lacks: [`the resources of its operator, so kdr cannot rebuild the cluster from it: ${errorMessage(error)}`],
      })),
    )

    cached = { at: clock.monotonic(), saved: saved ?? null }
    return cached.saved
  }
}

/**
 * How long a stopped service still counts as running. `docker compose down` stops the applications before the brokers,
 * and `kdr protect` may make a backup in between.
 */
const SERVICE_MEMORY_MS = minutes(2)

/** Returns a function that lists the running compose services, which a backup records. It ignores a failure. */
export const createServiceLister = ({
  ports,
  surveyTimeout,
}: Pick<World, 'ports' | 'surveyTimeout'>): NonNullable<CreateBackupPorts['runningServices']> => {
  const { platform, clock } = ports
  const lastSeen = new Map<string, Millis>()
  return async (signal) => {
    const running = await platform.rebuild?.services
      ?.listRunning(clock.deadline(surveyTimeout, signal))
      .catch(unlessAborted(signal, () => []))
    const now = clock.monotonic()
    for (const name of running ?? []) lastSeen.set(name, now)
    return [...lastSeen].flatMap(([name, at]) => (now - at < SERVICE_MEMORY_MS ? name : [])).sort()
  }
}

/** Returns a function that reads the folder of the compose project. After a failure, it gives its last answer. */
export const createFolderReader = ({
  ports: { platform, clock },
  surveyTimeout,
}: Pick<World, 'ports' | 'surveyTimeout'>): NonNullable<CreateBackupPorts['projectFolder']> => {
  let folder: string | null = null
  return async (signal) => {
    const read = platform.rebuild?.services?.readFolder(clock.deadline(surveyTimeout, signal))
    folder = (await read?.catch(unlessAborted(signal, () => null))) ?? folder
    return folder
  }
}

/** Builds the options of a backup from the flags and the configuration. */
export const buildCreateOptions = async (
  { options, env }: Invocation<BackupSetupOptions>,
  chosen: ChosenStore,
  world: World,
): Promise<CreateBackupOptions> => ({
  type: options.incremental ? 'incremental' : 'full',
  topics: options.topic ?? [],
  excludeTopics: options.excludeTopic ?? chosen.settings.excludeTopics ?? [],
  schemasTopic: world.settings.schemaRegistry.topic,
  compression: options.compression,
  encryption: await loadEncryptionKeys(chosen),
  bytesPerSecond: options.rate ?? null,
  rack: options.rack ?? null,
  parallel: options.parallel ?? DEFAULT_PARALLEL_READS,
  kdrVersion: VERSION,
  holder: formatStoreLockHolder((await openLocalState(env)).actor),
})

/** Returns the finished fraction of a backup, from 0 to 1, or null if its size is not known. */
export const computeBackupShare = ({ bytes, estimatedBytes }: BackupProgress): number | null =>
  estimatedBytes === null || estimatedBytes === 0 ? null : Math.min(1, bytes / estimatedBytes)

/** Returns the function that shows a backup's notes and progress on `line` and, with ndjson, also on stdout. */
export const createBackupEventPrinter = (
  { terminal, env }: Invocation,
  line: TransferLine,
  now: () => number,
): ((event: BackupEvent) => void) => {
  const print = ({ remaining, ...progress }: BackupProgress): void =>
    terminal.json({
      at: formatInstant(now()),
      type: 'backup.progress',
      ...progress,
      remainingSeconds: remaining === null ? null : remaining / 1000,
    })
  const printProgress = isJobWorker(env) ? throttleProgress({ env }, () => performance.now(), print) : print
  return (event) => {
    if (event.type === 'note') line.note(event.text)
    else {
      const { partitions, ofPartitions, bytes, records, rate, remaining } = event.progress
      const doing = `${partitions} of ${plural(ofPartitions, 'partition')}`
      line.update({ doing, bytes, records, share: computeBackupShare(event.progress), rate, remaining })
    }

    if (terminal.format !== 'ndjson') return
    if (event.type === 'note') terminal.json({ at: formatInstant(now()), type: 'backup.note', text: event.text })
    else printProgress(event.progress)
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
  ...pick(result, ['gaps', 'incomplete', 'forcedFull', 'openTransactions', 'inconsistent', 'leftOut']),
  ...omitUndefined({ deployment: result.deployment, undecryptable: result.undecryptable }),
})

/** Marks a backup that the configured identity cannot decrypt. It stays, because its key may be kept elsewhere. */
export const markIfUndecryptable = async (
  result: CreateBackupResult,
  chosen: ChosenStore,
  { encryption }: Pick<CreateBackupOptions, 'encryption'>,
): Promise<CreateBackupResult> => {
  if (encryption === null) return result
  const isReadable = await loadDecryptionKeys(chosen).then(
    (keyring) => keyring === null || canDecrypt(keyring, encryption),
    onCode(false, 'bad-key'),
  )
  return isReadable ? result : { ...result, undecryptable: true }
}

const UNDECRYPTABLE_TEXT =
  'NOT RESTORABLE: the configured identity does not decrypt this backup. ' +
  'Correct identity or recipients under backup.encryption.'

/** A backup that is not consistent counts as incomplete, as its restore does. */
export const getBackupExit = (result: Omit<CreateBackupResult, 'chain'>): ExitName => {
  if (result.undecryptable) return 'wrongKey'
  return result.status === 'incomplete' || result.inconsistent?.length ? 'backupIncomplete' : 'ok'
}

const formatGapCount = ({ gaps, partitions, status }: Omit<CreateBackupResult, 'chain'>): string => {
  if (gaps.length > 0) return String(gaps.length)
  if (partitions === 0) return 'not checked: kdr has read no partition'
  return status === 'complete' ? 'none' : `none in ${plural(partitions, 'partition')} that kdr has read`
}

const formatBackupHeadline = ({ name, status }: Pick<CreateBackupResult, 'name' | 'status'>): string => {
  const reason = status === 'empty' ? ': the cluster has no topic to back up' : ''
  return `${name} ${formatBackupStatus(status)}${reason}`
}

/** Returns a text such as ` in 12 s, 50 MB/s`, or an empty one if the duration is unknown. */
const formatBackupSpeed = (bytes: number, took: Millis | null): string => {
  if (took === null) return ''
  const rate = took < 1 ? '' : `, ${formatBytes((bytes * 1000) / took)}/s`
  return ` in ${formatDuration(took)}${rate}`
}

/** Returns the summary of a finished backup. `took` is null if several kdr processes have read the records. */
export const formatBackupResult = (
  result: Omit<CreateBackupResult, 'chain'>,
  where: string,
  took: Millis | null,
  columns: number,
): readonly string[] => {
  const { topics, partitions, records, groups, bytes, stored, parent, gaps, incomplete, openTransactions } = result
  const excluded = listExcludedTopics({ left_out: result.leftOut })
  const speed = formatBackupSpeed(bytes, took)

  return [
    formatBackupHeadline(result),
    ...formatLabelledValues(
      compact([
        ['in', where],
        [
          'contains',
          `${plural(topics, 'topic')}, ${plural(partitions, 'partition')}, ${formatThousands(records)} records, ` +
            `${formatBytes(bytes)} of Kafka data`,
        ],
        groups !== undefined && (['groups', `offsets of ${plural(groups, 'consumer group')}`] as const),
        result.deployment !== undefined && (['resources', formatDeploymentObjects(result.deployment)] as const),
        excluded.length > 0 && (['excluded', `the records of ${joinTruncated(excluded, 10)}`] as const),
        ['stored', `${formatBytes(stored)}${speed}`],
        parent !== null && (['after', parent] as const),
        ['gaps', formatGapCount(result)],
      ]),
      columns,
    ),
    ...gaps.flatMap((gap) => wrapText(formatBackupGap(gap), columns, '  - ', '    ')),
    ...openTransactions
      // The note says that the next backup will have the records, which does not hold for a hanging transaction.
      .filter(({ hanging }) => !hanging)
      .flatMap((open) => wrapText(formatOpenTransactionNote(open), columns, '  - ', '    ')),
    ...(result.inconsistent ?? []).flatMap(({ what, why }) =>
      wrapText(`NOT CONSISTENT: ${what}: ${why}`, columns, '', '  '),
    ),
    ...(result.undecryptable ? wrapText(UNDECRYPTABLE_TEXT, columns, '', '  ') : []),
    ...formatDeploymentLacks(result.deployment, columns),
    ...incomplete.flatMap((why) => wrapText(`INCOMPLETE: ${why}`, columns, '', '  ')),
  ]
}

interface BackupSetup {
  readonly chosen: ChosenStore
  readonly options: CreateBackupOptions
  readonly ports: CreateBackupPorts
  readonly line: TransferLine
  readonly onEvent: (event: BackupEvent) => void
}

/**
 * Opens the cluster, the store and the progress line for a whole backup, a shard or a worker, and closes them after
 * `work`.
 */
export const withBackupSetup = async (
  invocation: Invocation<BackupSetupOptions>,
  work: (setup: BackupSetup) => Promise<ExitName>,
): Promise<ExitName> => {
  const { terminal } = invocation
  const chosen = chooseBackupStore(invocation)
  const world = await openWorld({ ...invocation, gateRole: 'backup' }, 'read')
  const { clock, backup, kafka } = world.ports
  const options = await buildCreateOptions(invocation, chosen, world)
  const store = await openBackupStore(chosen, { create: true })
  const line = openTransferLine(terminal, await loadTextStyle(terminal), () => clock.monotonic())

  try {
    const deployment = createDeploymentExporter(invocation, world, store, options)
    const ports = {
      backup,
      kafka,
      schemas: createSchemaExporter(invocation, world),
      deployment,
      runningServices: createServiceLister(world),
      projectFolder: createFolderReader(world),
      deployedNodes: createDeployedNodesReader(world),
      store,
      clock,
    }
    const exit = await work({
      chosen,
      options,
      ports,
      line,
      onEvent: createBackupEventPrinter(invocation, line, () => clock.now()),
    })
    line.close()
    await noteBackup({ invocation, world, chosen })
    return exit
  } finally {
    line.close()
    await Promise.allSettled([store.close(), world.close()])
  }
}

/**
 * Warns if the store's folder does not exist yet. A mistyped path, or one whose volume is not mounted, would become a
 * store on the wrong disk.
 */
export const noteNewStore = (where: string, line: TransferLine): void => {
  if (!isBucketLocation(where) && !existsSync(where))
    line.note(`${where} does not exist yet: kdr creates it as a new store`)
}

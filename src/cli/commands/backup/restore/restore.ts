// kdr backup restore NAME metadata|data|all: restores a backup into a cluster. Like a recovery, it asks before changes
// and keeps a journal, so `kdr runs resume` can continue it.
//
// A killed restore leaves its lock on the cluster. If the operator repeats the same command, kdr resumes that restore
// without needing its id or --take-over. It never takes the lock of any other run.
//
// Several processes can share the loading of records, each with one shard. The first is the coordinator, which does
// everything else.
import { isDeepStrictEqual } from 'node:util'
import { withEarlierChain } from '../../../../backup/choose/earlier-chain.ts'
import { chooseLatest, describeBackupAfterReset, type LatestBackup } from '../../../../backup/choose/latest.ts'
import { withOmissions } from '../../../../backup/choose/omissions.ts'
import { isLegacyArchive } from '../../../../backup/legacy/read-legacy.ts'
import { describeKnownDamage, findBackup } from '../../../../backup/read/catalog.ts'
import { RESTORE_REPORT_STEP_ID, type RestoreOptions, type RestoreReport } from '../../../../backup/restore/options.ts'
import type { EventSink } from '../../../../engine/events.ts'
import type { RunResult } from '../../../../engine/interaction.ts'
import { decodeJournalValue } from '../../../../engine/journal-values.ts'
import { type ExitName, onCode, usageError } from '../../../../errors.ts'
import { advise, kdr, type Message, type Spelt } from '../../../../model/advice.ts'
import { isRunOfScenario } from '../../../../model/run-id.ts'
import { releaseLeasesOfEndedRun } from '../../../../operations/backups.ts'
import { createForecastWatch, readMeasuredLoads, shareRestoreRecord } from '../../../../operations/restore/records.ts'
import type { World } from '../../../../operations/world.ts'
import type { BackupStoreReader } from '../../../../ports/backup-store.ts'
import type { RunStore } from '../../../../ports/run-store.ts'
import { isResumable, listRunsOf, type RunSummary, readRunSummary } from '../../../../report/history.ts'
import { buildRestoreRunbook, RESTORE_RUNBOOK_ID } from '../../../../scenarios/restore-backup.ts'
import type { Millis } from '../../../../units.ts'
import {
  APPROVAL_FLAGS,
  type ApprovalOptions,
  CLUSTER_FLAGS,
  collectRepeated,
  createTimeoutParser,
  DRY_RUN_FLAG,
  parseTimeFlag,
  STORE_AS_OF_FLAG,
  STORE_FLAG,
  STREAMING_FORMATS,
} from '../../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../../invocation.ts'
import { isInClusterRequested, readJobWorker } from '../../../jobs/job-spec.ts'
import { printWrapped } from '../../../output/text.ts'
import { parseForcedGuards, parseGrants } from '../../../run/approval.ts'
import { createLazyRecoveryStore } from '../../../run/data-recovery.ts'
import { openLoadSharing } from '../../../run/load-sharing.ts'
import { noteTopicRestore } from '../../../run/resets.ts'
import { openRestoreHistory } from '../../../run/restore-history.ts'
import {
  buildRehearsalDeps,
  buildRunDeps,
  openRunSession,
  type RunResultReport,
  type RunSession,
} from '../../../run/session.ts'
import type { ResumedRun } from '../../../run/team-deps.ts'
import {
  type ChosenStore,
  chooseBackupStore,
  chooseStoreByLocation,
  createArchiveSource,
  loadDecryptionKeys,
  openBackupStore,
  resolveBackupName,
  toBackupName,
  withStore,
} from '../../../wiring/backup-store.ts'
import { identifyCluster } from '../../../wiring/latest-backup.ts'
import { type LocalState, openWorld } from '../../../wiring/world.ts'
import { BACKUP_ARGUMENT, parseShardFlag } from '../flags.ts'
import { formatRestoreReport } from '../output.ts'
import { RESTORE_FLAGS, readRestoreFlags } from './flags.ts'
import { rejectLoadFlags, runRetentionRestore } from './retention.ts'

export const spec = defineCommand({
  arguments: {
    ...BACKUP_ARGUMENT,
    what: {
      help:
        'metadata: topics, ACLs and quotas; data: records and consumer groups; ' +
        'retention: only the retention that a complete loss has left off',
      choices: ['metadata', 'data', 'all', 'retention'],
    },
  },
  flags: {
    ...STORE_FLAG,
    ...STORE_AS_OF_FLAG,
    '--topic <glob>': { help: 'only topics that match (repeatable)', parse: collectRepeated },
    '--topic-prefix <prefix>': 'put this before the name of every restored topic',
    '--to-time <time>': { help: 'go back to this time, as 2026-11-23T03:15:00Z', parse: parseTimeFlag },
    '--retained-only': 'leave out the records that retention or DeleteRecords had already removed from Kafka',
    '--existing <policy>': {
      help: 'what to do with topics that already hold records; recreate deletes them first',
      choices: ['refuse', 'recreate'],
      default: 'refuse',
    },
    ...RESTORE_FLAGS,
    '--lossy': 'accept an archive of the old script (text only: no headers, no binary values)',
    '--no-groups': 'do not restore the offsets of consumer groups',
    '--shard <k/n>': {
      help: 'load shard k of n, as 2/4; shard 1 leads: it checks, asks and verifies, the others only load records',
      parse: parseShardFlag,
    },
    '--shard-timeout <time>': {
      help:
        'shard 1: take over a shard that has loaded nothing for this time (default: 10m); ' +
        'others: wait this long for shard 1 (default: 24h)',
      parse: createTimeoutParser(24),
    },
    '--run <run>': { help: 'of a pod: the restore that it works for', hidden: true },
    ...DRY_RUN_FLAG,
    ...APPROVAL_FLAGS,
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr backup restore latest all --dry-run',
    'kdr backup restore full_backup_20261123_031500 metadata --cluster new',
    'kdr backup restore full_backup_20261123_031500 retention --cluster prod',
    'kdr backup restore full_backup_20261123_031500 data --cluster new',
    "kdr backup restore latest all --topic 'orders.*' --topic-prefix restored. --to-time 2026-11-23T03:00:00Z",
    'kdr backup restore latest all --cluster new --non-interactive --allow change --output json',
    "kdr backup restore latest all --cluster new --first 'payments*' --exclude-topic clicks",
    'kdr backup restore latest all --cluster new --shard 1/4',
    'kdr backup restore latest all --cluster new --in-cluster --workers 4 --image registry.example/kdr:0.6.0',
  ],
  formats: STREAMING_FORMATS,
})

type RestoreInvocation = InvocationOf<typeof spec>

/**
 * How to deal with an earlier restore that was interrupted. `resume` is a run of the same restore. `takeOver` is a run
 * that left only its lock: it died before it wrote a journal, or after its end but before it released the lock.
 */
type InterruptedRestore = { readonly resume: RunSummary } | { readonly takeOver: string } | null

/**
 * Whether the options in a journal are those of this restore. It ignores the fields that kdr fills in from the backup
 * store, because they change over time.
 */
const isSameRestore = (journalled: unknown, options: RestoreOptions): boolean => {
  const ignoredFields = { earlierTopics: null, otherBackups: null, measuredLoads: null }
  return isDeepStrictEqual({ ...(journalled as object), ...ignoredFields }, { ...options, ...ignoredFields })
}

const findRunSummary = (store: RunStore, run: string): RunSummary | null => {
  try {
    return readRunSummary(store, run)
  } catch (error) {
    return onCode(null, 'run-not-found')(error)
  }
}

/**
 * Looks for a killed restore that still has the cluster's lock. Returns null unless its process is certainly dead, and
 * it either is the same restore or has left nothing to resume.
 */
export const findKilledRestore = async (
  { lock, ports }: Pick<World, 'lock' | 'ports'>,
  { store, actor }: Pick<LocalState, 'store' | 'actor'>,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<InterruptedRestore> => {
  const lockState = await lock.inspect(await ports.platform.identity(signal))
  if (lockState === null || lockState.alive !== false) return null

  const { run } = lockState.holder
  const summary = findRunSummary(store, run)
  // A lock without a journal comes from a run that died before its first line, or from another user whose journal is
  // elsewhere. Take it over only if it is this user's restore.
  if (summary === null && (lockState.holder.user !== actor.user || !isRunOfScenario(run, RESTORE_RUNBOOK_ID)))
    return null

  // With no journal, an empty one or a finished one, there is nothing to resume, and only the lock is left.
  if (summary === null || (summary.broken === null && summary.lines.length === 0) || summary.finished !== null)
    return { takeOver: run }

  // `replayed` is the run's state as rebuilt from its journal, or null if the journal is unreadable.
  if (
    summary.replayed === null ||
    summary.replayed.scenario !== RESTORE_RUNBOOK_ID ||
    !isSameRestore(decodeJournalValue(summary.replayed.options), options)
  )
    return null
  return { resume: summary }
}

/**
 * Returns the newest run of the same restore that was stopped while its pods continued. Returns null if there is none,
 * or if its pods are gone. It also returns null if another kdr works on this cluster, because that kdr may be
 * coordinating the same restore.
 */
export const findDetachedRestore = async (
  { lock, ports }: Pick<World, 'lock' | 'ports'>,
  { store }: Pick<LocalState, 'store'>,
  options: RestoreOptions,
  hasPods: (run: string) => Promise<boolean>,
  signal: AbortSignal,
): Promise<RunSummary | null> => {
  const target = await ports.platform.identity(signal)
  if ((await lock.inspect(target))?.alive === true) return null

  const isSame = ({ copyOf, replayed }: RunSummary): boolean =>
    copyOf === null &&
    replayed?.identity === target.identity &&
    isSameRestore(decodeJournalValue(replayed.options), options)
  const earlierRun = listRunsOf(store, RESTORE_RUNBOOK_ID).find(isSame)
  return earlierRun !== undefined && isResumable(earlierRun) && (await hasPods(earlierRun.run)) ? earlierRun : null
}

/**
 * The permissions that a restore needs on the platform, such as Kubernetes. `look` means read-only; it writes only to
 * Kafka.
 */
const RESTORE_PLATFORM_NEED = 'look'

const isRestoreReport = (value: unknown): value is Spelt<RestoreReport> =>
  typeof value === 'object' && value !== null && 'notRestored' in value

/** The fields of the JSON document if no restore was verified. */
const EMPTY_RESTORE_JSON = {
  status: null,
  topics: null,
  records: null,
  offsets: null,
  groups: null,
  partitions: [],
  notRestored: [],
  inconsistent: [],
} as const

/** Takes the report of a restore from the run's events, and offers it as text and as JSON. */
export const createRestoreReporter = ({ name, what }: Pick<RestoreOptions, 'name' | 'what'>, columns: number) => {
  let report: Spelt<RestoreReport> | null = null
  const sink: EventSink = (event) => {
    if (event.type !== 'step.settled' || event.step !== RESTORE_REPORT_STEP_ID) return
    const target: unknown = decodeJournalValue(event.target)
    if (isRestoreReport(target)) report = target
  }
  return {
    sink,
    json: (run: object) => ({ ...run, schema: 'kdr/restore/1', name, what, ...(report ?? EMPTY_RESTORE_JSON) }),
    lines: () => (report === null ? [] : formatRestoreReport(report, columns)),
  }
}

/** The flags that restore and resume share. Only a restore has --shard-timeout. */
type CoordinatorInvocation = Invocation<ApprovalOptions & { readonly shardTimeout?: Millis }>

/** Opens everything that the coordinator needs: the backup store, the cluster, the output, and any pods. */
const openRestoreSession = async (
  invocation: CoordinatorInvocation,
  chosen: ChosenStore,
  options: RestoreOptions,
  report: RunResultReport,
  dryRun: boolean,
) => {
  const store = await openBackupStore(chosen, { create: false })
  try {
    const source = await createArchiveSource(chosen, store, { dryRun, getOwner: () => session.getRun() })
    const baseWorld = await openWorld(invocation, dryRun ? 'read' : 'write')
    const session: RunSession = await openRunSession(invocation, baseWorld, dryRun, report)
    const shared = await openLoadSharing(invocation, baseWorld, { session, chosen, store, options })
    // `loaders` are the pods of --in-cluster. `settlePods` removes them, unless they should go on without kdr.
    const { lock, loaders, sharing, close: settlePods } = shared
    const world = { ...baseWorld, lock }

    const findInterrupted = async (): Promise<InterruptedRestore> => {
      const { signal } = invocation.interruption
      const killed = await findKilledRestore(world, session.localState, options, signal)
      if (killed !== null || loaders === undefined) return killed
      const detached = await findDetachedRestore(
        world,
        session.localState,
        options,
        (run) => loaders.hasRemainingPods(run, signal),
        signal,
      )
      return detached && { resume: detached }
    }

    const copies = createLazyRecoveryStore(invocation, chosen.where, { getOwner: session.getRun })
    const close = async (): Promise<void> => {
      await settlePods()
      session.close()
      await Promise.allSettled([store.close(), copies.close(), world.close()])
    }

    const scenario = buildRestoreRunbook(source, sharing, copies.openStore)
    return { world, session, scenario, findInterrupted, settlePods, close }
  } catch (error) {
    await store.close()
    throw error
  }
}

type RestoreSession = Awaited<ReturnType<typeof openRestoreSession>>

interface RestoreRequest {
  readonly chosen: ChosenStore
  readonly options: RestoreOptions
  readonly dryRun: boolean
}

/** Opens the cluster and the backup, lets `work` run the restore, cleans up its pods, and prints the result. */
const coordinateRestore = async (
  invocation: CoordinatorInvocation,
  { chosen, options, dryRun }: RestoreRequest,
  work: (opened: RestoreSession) => Promise<RunResult>,
): Promise<ExitName> => {
  const report = createRestoreReporter(options, invocation.terminal.columns)
  const forecast = createForecastWatch()
  const opened = await openRestoreSession(invocation, chosen, options, forecast.addTo(report), dryRun)
  try {
    const result = await work({ ...opened, scenario: forecast.watch(opened.scenario) })
    await opened.settlePods()
    await shareRestoreRecord(invocation, options.store, result.run)
    if (options.topicPrefix === null && options.topics.length > 0)
      await noteTopicRestore({ invocation, world: opened.world, chosen }, result)
    await releaseLeasesOfEndedRun(invocation, options.store, result.run)
    return opened.session.finish(result)
  } finally {
    await opened.close()
  }
}

/** Runs a new restore or its dry run. If the same restore was interrupted earlier, it resumes that run instead. */
const startRestore = (
  invocation: RestoreInvocation,
  chosen: ChosenStore,
  options: RestoreOptions,
  dryRun: boolean,
): Promise<ExitName> =>
  coordinateRestore(invocation, { chosen, options, dryRun }, async ({ world, session, scenario, findInterrupted }) => {
    if (dryRun)
      return (await import('../../../../engine/rehearsal.ts')).rehearse({
        ...buildRehearsalDeps(invocation, world, session, scenario, options),
        history: await openRestoreHistory(invocation, world),
      })

    const { executeRun } = await import('../../../../engine/runner.ts')
    const interrupted = await findInterrupted()
    const defaultDeps = await buildRunDeps(invocation, world, session, {
      scenario,
      options,
      need: RESTORE_PLATFORM_NEED,
    })

    // Do not show the times of earlier restores, which had other sizes. kdr shows a forecast instead.
    const deps = { ...defaultDeps, pastRunsSeconds: [] }
    if (interrupted === null) return executeRun(deps)
    if ('takeOver' in interrupted) return executeRun({ ...deps, takeOver: deps.takeOver ?? interrupted.takeOver })

    const { run, lines } = interrupted.resume
    invocation.terminal.err(`Resuming ${run}: this restore was stopped before it finished.`)
    session.recall(lines)
    return executeRun(deps, run)
  })

/** Resumes a restore. `invocation` must name the run's cluster. The journal names the store. */
export const resumeRestore = async (
  invocation: CoordinatorInvocation,
  options: RestoreOptions,
  resumed: ResumedRun,
): Promise<ExitName> =>
  coordinateRestore(
    invocation,
    { chosen: chooseStoreByLocation(invocation, options.store), options, dryRun: false },
    async ({ world, session, scenario }) => {
      const { past } = resumed
      session.recall(past.lines)
      const { executeRun } = await import('../../../../engine/runner.ts')
      return executeRun(
        await buildRunDeps(invocation, world, session, { scenario, options, need: RESTORE_PLATFORM_NEED, resumed }),
        past.run,
      )
    },
  )

const formatShardExample = (): Message => kdr('backup', 'restore', 'latest', 'all', '--shard', '1/4')

const listWorkerHints = (backup: string) => ({
  machines: advise`on machines of your own, start ${kdr('backup', 'restore', backup, 'all', '--shard', '1/4')} on one, 2/4 on the next, and so on`,
  alone: 'without --in-cluster, this machine loads the records',
})
const formatInClusterExample = (): Message =>
  kdr('backup', 'restore', 'latest', 'all', '--in-cluster', '--workers', '4')

const parseRestoreScope = (word: string | undefined): RestoreOptions['what'] =>
  word === 'metadata' || word === 'data' ? word : 'all'

/**
 * Returns the name of the backup, and throws if it is missing or corrupt. So a wrong name fails before kdr reads the
 * cluster.
 */
const resolveExistingBackup = async (store: BackupStoreReader, given: string, signal: AbortSignal): Promise<string> => {
  const name = await resolveBackupName(store, given, signal)
  return (await isLegacyArchive(store, name, signal)) ? name : (await findBackup(store, name, signal)).name
}

/**
 * Completes the options from the backup store: an earlier backup if --to-time needs one, and the topics that `latest`
 * lacks.
 */
const completeFromStore = (
  chosen: ChosenStore,
  options: RestoreOptions,
  latest: LatestBackup | null,
  signal: AbortSignal,
): Promise<RestoreOptions> =>
  withStore(chosen, async (store) => {
    const source = await createArchiveSource(chosen, store, { dryRun: true })
    const completed = await withEarlierChain(store, source, options, signal)
    return latest === null
      ? completed
      : withOmissions({ store, keyring: await loadDecryptionKeys(chosen) }, latest, completed, signal)
  })

export const run = async (invocation: RestoreInvocation): Promise<ExitName> => {
  const { args, interruption, options } = invocation
  const inPods = isInClusterRequested(invocation)
  const [backupArgument = '', what] = args
  // Check the flags now, so that a typing error fails before kdr reads the cluster.
  parseForcedGuards(invocation)
  parseGrants(invocation)
  if (what === 'retention') rejectLoadFlags(options)

  // A worker is a pod of the Job that the coordinator has started.
  const isWorker = !inPods && options.workers !== undefined
  const shard = isWorker ? readJobWorker(invocation, listWorkerHints(backupArgument)) : options.shard
  if (inPods && shard !== undefined)
    throw usageError(
      '--shard is for kdr on machines of your own, and --in-cluster starts pods',
      formatInClusterExample(),
    )
  if (options.shardTimeout !== undefined && shard === undefined)
    throw usageError('--shard-timeout needs --shard', formatShardExample())

  const chosen = chooseBackupStore(invocation, backupArgument)
  const flags = readRestoreFlags(invocation, chosen)
  const isCoordinator = !isWorker && (shard === undefined || shard.shard === 1)

  // The coordinator replaces `latest` by the exact name, so that a resume restores the same backup. The other shards
  // keep `latest`, and load whichever backup the coordinator restores.
  const takesLatest = toBackupName(backupArgument) === 'latest'
  const request = {
    identify: () => identifyCluster(invocation, (backup) => kdr('backup', 'restore', backup, what ?? 'all')),
    toTime: options.toTime ?? null,
  }
  const latest =
    takesLatest && isCoordinator
      ? await withStore(chosen, (store) => chooseLatest(store, request, interruption.signal))
      : null
  const name = takesLatest
    ? (latest?.backup.name ?? 'latest')
    : await withStore(chosen, (store) => resolveExistingBackup(store, backupArgument, interruption.signal))
  for (const { why } of latest === null ? [] : describeBackupAfterReset(latest))
    printWrapped(invocation.terminal, advise`note: ${why}`)
  const damage = await withStore(chosen, (store) => describeKnownDamage(store, name, interruption.signal))
  if (damage !== null) printWrapped(invocation.terminal, `note: ${damage}`)

  const restore: RestoreOptions = {
    ...flags,
    name,
    what: parseRestoreScope(what),
    topics: options.topic ?? [],
    topicPrefix: options.topicPrefix ?? null,
    existing: options.existing,
    acceptLossy: options.lossy === true,
    groups: options.groups !== false,
    ...(shard === undefined || shard.of === 1 ? {} : { shards: shard.of }),
  }

  // The coordinator runs the restore. Any other shard only loads its part of the records.
  if (isCoordinator || shard === undefined) {
    const completed = await completeFromStore(chosen, restore, latest, interruption.signal)
    if (what === 'retention') return runRetentionRestore(invocation, { ...completed, what: 'metadata' })
    const measuredLoads = await readMeasuredLoads(invocation, chosen)
    return startRestore(invocation, chosen, { ...completed, measuredLoads }, options.dryRun === true)
  }

  return (await import('./shard.ts')).runRestoreShard(
    invocation,
    chosen,
    restore,
    shard,
    isWorker ? (options.run ?? '') : null,
  )
}

// kdr backup restore --shard 2/4: loads one shard of the records of a restore. Another kdr, the coordinator, runs the
// restore itself, either as shard 1 or by starting pods. This process asks no question and takes no lock, because the
// coordinator has done both.

import { isDeepStrictEqual } from 'node:util'
import { DEFAULT_RESTORE_OPTIONS, type RestoreOptions } from '../../../../backup/restore/options.ts'
import type { ShardedLoadPlan } from '../../../../backup/restore/shard-markers.ts'
import { pick } from '../../../../collections.ts'
import { type ExitName, usageError } from '../../../../errors.ts'
import { type Spelt, spellCommands } from '../../../../model/advice.ts'
import { getRestoreFlag, listRestoreOptions, readFlagValue } from '../../../../model/restore-flags.ts'
import type { Survey } from '../../../../model/survey.ts'
import type { World } from '../../../../operations/world.ts'
import type { Clock } from '../../../../ports/clock.ts'
import type { ProcessLiveness } from '../../../../ports/workers.ts'
import type { ProgressUpdate } from '../../../../ports/world.ts'
import type { LoadWorld } from '../../../../steps/restore/loader.ts'
import { readClusterId } from '../../../../steps/restore/shards/coordinator.ts'
import { hasLiveCoordinator } from '../../../../steps/restore/shards/monitors.ts'
import { type RestoreWorkerResult, runRestoreWorker } from '../../../../steps/restore/shards/worker.ts'
import { formatDuration, formatInstant, hours, type Millis, plural } from '../../../../units.ts'
import type { CommonOptions } from '../../../flags.ts'
import type { Invocation } from '../../../invocation.ts'
import { isJobWorker, openStatusLine, throttleProgress } from '../../../output/progress.ts'
import { formatThousands, loadTextStyle, printWrapped } from '../../../output/text.ts'
import { type ChosenStore, createArchiveSource, openBackupStore } from '../../../wiring/backup-store.ts'
import { preloadAllModules } from '../../../wiring/preload.ts'
import { loadLocalProcesses, openWorld } from '../../../wiring/world.ts'
import type { ShardFlag } from '../flags.ts'

type RestoreShardInvocation = Invocation<CommonOptions & { readonly dryRun?: boolean; readonly shardTimeout?: Millis }>

/** How long a shard waits for the coordinator, which may first have to verify the whole backup. */
const COORDINATOR_WAIT_TIMEOUT_MS: Millis = hours(24)

/**
 * Returns why this shard's command does not fit the coordinator's restore, or null if it fits. The command may leave
 * out flags, but must not give them other values.
 */
const describeRestoreMismatch = (requested: RestoreOptions, coordinated: RestoreOptions): string | null => {
  if (requested.name !== 'latest' && requested.name !== coordinated.name) return `it restores ${coordinated.name}`
  const differing = listRestoreOptions(({ workers }) => workers).find((name) =>
    [{ ...DEFAULT_RESTORE_OPTIONS, topics: [] }, coordinated].every(
      (other) => !isDeepStrictEqual(readFlagValue(requested, name), readFlagValue(other, name)),
    ),
  )
  return differing === undefined ? null : `its ${getRestoreFlag(differing)} is not the same`
}

/**
 * Treats an earlier process with this host name as replaced by this one. Pods of one Job with the same index have the
 * same host name, and never run at the same time.
 */
const withPodReplacement = (processes: ProcessLiveness): ProcessLiveness => ({
  ...processes,
  replaces: ({ host }) => host === processes.own.host,
})

const formatLoadProgress = ({ detail, measure }: Spelt<ProgressUpdate>): string =>
  measure === undefined || measure.total === 0
    ? detail
    : `${Math.floor((100 * measure.done) / measure.total)} %, ${detail}`

/** Builds the access to the cluster that the loader needs. Its surveys read only `topics`. */
const buildShardLoadWorld = (
  world: World,
  topics: readonly string[],
  signal: AbortSignal,
  onProgress: LoadWorld['reportProgress'],
): Omit<LoadWorld, 'stallTimeout'> => {
  if (world.write === null) throw new Error('loading needs a world with a write half')
  let lastSurvey: Survey | null = null
  return {
    ...pick(world.ports, ['clock', 'kafka', 'backup']),
    change: world.write,
    interruptSignal: signal,
    reportProgress: onProgress,
    survey: async (aspects = ['contents']) => {
      lastSurvey = await world.observe(aspects, lastSurvey, signal, undefined, topics)
      return lastSurvey
    },
  }
}

const formatLoadedShard = (
  { run, name, partitions, records }: RestoreWorkerResult,
  { shard, of }: ShardFlag,
  took: Millis,
): readonly string[] => [
  `Shard ${shard} of ${of} of ${name} is loaded`,
  `  ${plural(partitions, 'partition')}, ${formatThousands(records)} records in ${formatDuration(took)}`,
  `Run ${run} finishes the restore`,
]

/**
 * Returns the function that prints the progress as JSON. Once a record is loaded, it also tells the signal handler that
 * the cluster has changed, which decides the exit code after Ctrl-C.
 */
export const createLoadProgressReporter = (
  invocation: Pick<Invocation, 'terminal' | 'interruption' | 'env'>,
  clock: Pick<Clock, 'now' | 'monotonic'>,
) => {
  const { terminal, interruption, env } = invocation
  const print = ({ detail, measure }: ProgressUpdate): void =>
    terminal.json({ at: formatInstant(clock.now()), type: 'restore.progress', detail, ...measure })
  // Throttle the progress in a pod. It comes with every answer of a broker, and would push other lines out of the pod's
  // log.
  const printProgress = isJobWorker(env) ? throttleProgress({ env }, () => clock.monotonic(), print) : print
  return (update: ProgressUpdate): void => {
    if ((update.measure?.done ?? 0) > 0) interruption.setBackgroundWork('the restore, which another kdr leads')
    if (terminal.format === 'ndjson') printProgress(update)
  }
}

/**
 * Loads one shard. In a pod, `run` is the id of the restore that started it. With null, the shard joins any restore.
 */
export const runRestoreShard = async (
  invocation: RestoreShardInvocation,
  chosen: ChosenStore,
  requested: RestoreOptions,
  shard: ShardFlag,
  run: string | null,
): Promise<ExitName> => {
  const { terminal, interruption, options } = invocation
  if (requested.what === 'metadata' || options.dryRun === true)
    throw usageError(`shard ${shard.shard} only loads records`, `use the first shard for that: --shard 1/${shard.of}`)

  const store = await openBackupStore(chosen, { create: false })
  const world = await openWorld({ ...invocation, gateRole: 'recovery' }, 'write')
  const { clock } = world.ports
  let lastUpdate: ProgressUpdate | null = null
  const line = openStatusLine(terminal, await loadTextStyle(terminal), () =>
    lastUpdate === null ? null : formatLoadProgress(spellCommands(lastUpdate, terminal.selection)),
  )
  const reportProgress = createLoadProgressReporter(invocation, clock)

  const onProgress = (update: ProgressUpdate): void => {
    lastUpdate = update
    line.changed()
    reportProgress(update)
  }

  interruption.onFirstSignal(() =>
    line.note(
      'Stopping: the loaded records stay, and the same command continues from there. Press Ctrl-C again to exit at once.',
    ),
  )

  try {
    const source = await createArchiveSource(chosen, store, { getOwner: () => run })
    preloadAllModules()
    const began = clock.monotonic()
    const processes = await loadLocalProcesses()
    if (run !== null && terminal.format === 'ndjson')
      terminal.json({ at: formatInstant(clock.now()), type: 'restore.worker', worker: shard.shard, of: shard.of })

    // The shards and the coordinator communicate through small files in the backup store, called markers.
    const markers = { store, processes: run === null ? processes : withPodReplacement(processes) }
    const loaded = await runRestoreWorker(
      {
        ports: { markers, clock, cluster: (signal) => readClusterId(world.ports, signal) },
        ...shard,
        run,
        ...(run === null
          ? {}
          : {
              hasCoordinator: async () =>
                hasLiveCoordinator(world.lock, await world.ports.platform.identity(interruption.signal), run),
            }),
        bytesPerSecond: requested.bytesPerSecond,
        waitTimeout: invocation.options.shardTimeout ?? COORDINATOR_WAIT_TIMEOUT_MS,
        explainDifference: ({ options: coordinated }: ShardedLoadPlan) =>
          describeRestoreMismatch(requested, coordinated),
        createWorld: (topics) => buildShardLoadWorld(world, topics, interruption.signal, onProgress),
        open: (name, ...request) => source.open(name, () => {}, ...request),
        report: (text) => line.note(text),
      },
      interruption.signal,
    )
    line.close()
    await source.release(interruption.signal)

    const took = clock.monotonic() - began
    if (terminal.format === 'text')
      for (const text of formatLoadedShard(loaded, shard, took)) printWrapped(terminal, text, 'out')
    else
      terminal.json({
        schema: 'kdr/restore-shard/1',
        ...loaded,
        shard: shard.shard,
        of: shard.of,
        store: store.location,
        seconds: took / 1000,
      })
    return 'ok'
  } finally {
    line.close()
    await Promise.allSettled([store.close(), world.close()])
  }
}

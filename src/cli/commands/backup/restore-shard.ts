// kdr backup restore --shard 2/4: loads one shard of a restore that another kdr leads. It asks nothing, because that one has asked, and it takes
// no lock, because that one has it.
import { isDeepStrictEqual } from 'node:util'
import { AS_IT_WAS, type RestoreOptions } from '../../../backup/restore/options.ts'
import type { LoadPlan } from '../../../backup/restore/shards/notes.ts'
import { type Exit, usage } from '../../../errors.ts'
import type { Survey } from '../../../model/survey.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Processes } from '../../../ports/processes.ts'
import type { Told } from '../../../ports/world.ts'
import type { Helped } from '../../../steps/backups/help-load.ts'
import { isLed } from '../../../steps/backups/leader-watch.ts'
import type { LoadWorld } from '../../../steps/backups/loading.ts'
import { clusterOf } from '../../../steps/backups/stop-others.ts'
import { formatDuration, formatInstant, hours, type Millis, plural } from '../../../units.ts'
import { type Invocation, optionNumber } from '../../invocation.ts'
import { inJob, paced } from '../../output/paced.ts'
import { styleFor, wrap } from '../../output/text.ts'
import { countWords, statusLine } from '../../output/transfer.ts'
import { archiveSource } from '../../wiring/archives.ts'
import type { ChosenStore } from '../../wiring/choose-store.ts'
import { loadEverything } from '../../wiring/load-everything.ts'
import { openStore } from '../../wiring/open-store.ts'
import { openProcesses, openWorld, type World } from '../../wiring/open-world.ts'
import type { ShardOption } from './tree.ts'

/** The leading run first reads the whole backup. */
const PATIENCE: Millis = hours(24)

/** The options that change what is loaded, with their flags. */
const FLAGS = { topics: '--topic', topicPrefix: '--topic-prefix', toTime: '--to-time', offsets: '--offsets' } as const

/** Why the operator's command does not fit a restore. It may leave out flags, but not name others. */
export const differing = (asked: RestoreOptions, leading: RestoreOptions): string | null => {
  if (asked.name !== 'latest' && asked.name !== leading.name) return `it restores ${leading.name}`
  const usual: Partial<RestoreOptions> = { ...AS_IT_WAS, topics: [] }
  for (const [key, flag] of Object.entries(FLAGS) as [keyof typeof FLAGS, string][])
    if (!isDeepStrictEqual(asked[key], usual[key]) && !isDeepStrictEqual(asked[key], leading[key])) return `its ${flag} is not the same`
  return null
}

/** Pods of one Job with the same number have the same host name, and never run at the same time. */
const inPod = (processes: Processes): Processes => ({ ...processes, replaces: ({ host }) => host === processes.own.host })

const progressWords = ({ detail, measure }: Told): string =>
  measure === undefined || measure.total === 0 ? detail : `${Math.floor((100 * measure.done) / measure.total)} %, ${detail}`

const worldOf = (world: World, topics: readonly string[], { interruption }: Pick<Invocation, 'interruption'>, tell: LoadWorld['tell']): LoadWorld => {
  if (world.write === null) throw new Error('loading needs a world with a write half')
  let last: Survey | null = null
  return {
    clock: world.ports.clock,
    kafka: world.ports.kafka,
    backup: world.ports.backup,
    change: world.write,
    stopping: interruption.signal,
    tell,
    survey: async (aspects = ['contents']) => {
      last = await world.observe(aspects, last, interruption.signal, undefined, topics)
      return last
    },
  }
}

const lines = ({ run, name, partitions, records }: Helped, { shard, of }: ShardOption, took: Millis): readonly string[] => [
  `Shard ${shard} of ${of} of ${name} is loaded`,
  `  ${plural(partitions, 'partition')}, ${countWords(records)} records in ${formatDuration(took)}`,
  `Run ${run} finishes the restore`,
]

/** Tells scripts of the progress, and the signals of the first record: from then on, Ctrl-C no longer ends kdr before any change. */
export const hearing = ({ terminal, interruption, env }: Pick<Invocation, 'terminal' | 'interruption' | 'env'>, clock: Pick<Clock, 'now' | 'monotonic'>) => {
  const print = ({ detail, measure }: Told): void => terminal.json({ at: formatInstant(clock.now()), type: 'restore.progress', detail, ...measure })
  // Kubernetes keeps only the newest lines of a pod's log, and there is progress with every answer of a broker.
  const json = inJob(env) ? paced({ env }, () => clock.monotonic(), print) : print
  return (now: Told): void => {
    if ((now.measure?.done ?? 0) > 0) interruption.goesOn('the restore, which another kdr leads')
    if (terminal.format === 'ndjson') json(now)
  }
}

/** `run`: the only run to help with, for a pod that its kdr has started; null: any. */
export const runShard = async (
  invocation: Invocation,
  chosen: ChosenStore,
  asked: RestoreOptions,
  shard: ShardOption,
  run: string | null = null,
): Promise<Exit> => {
  const { terminal, interruption, options } = invocation
  if (asked.what === 'metadata' || options['dryRun'] === true)
    throw usage(`shard ${shard.shard} only loads records`, `use the first shard for that: --shard 1/${shard.of}`)
  const store = await openStore(chosen, { create: false })
  const world = await openWorld(invocation, 'write')
  const { clock } = world.ports
  let told: Told | null = null
  const line = statusLine(terminal, await styleFor(terminal), () => (told === null ? null : progressWords(told)))
  const heard = hearing(invocation, clock)
  const tell = (now: Told): void => {
    told = now
    line.changed()
    heard(now)
  }
  interruption.onFirst(() => line.note('Stopping: the loaded records stay, and the same command goes on from there. Press Ctrl-C again to exit at once.'))
  try {
    const source = await archiveSource(chosen, store, { whole: false })
    const { helpLoad } = await import('../../../steps/backups/help-load.ts')
    await loadEverything()
    const began = clock.monotonic()
    const processes = await openProcesses()
    if (run !== null && terminal.format === 'ndjson')
      terminal.json({ at: formatInstant(clock.now()), type: 'restore.worker', worker: shard.shard, of: shard.of })
    const helped = await helpLoad(
      {
        ports: { notes: { store, processes: run === null ? processes : inPod(processes) }, clock, cluster: (signal) => clusterOf(world.ports, signal) },
        ...shard,
        run,
        ...(run === null ? {} : { led: async () => isLed(world.lock, await world.ports.platform.identity(interruption.signal), run) }),
        bytesPerSecond: asked.bytesPerSecond,
        patience: optionNumber(invocation, 'shardTimeout') ?? PATIENCE,
        differs: ({ options: leading }: LoadPlan) => differing(asked, leading),
        worldOf: (topics) => worldOf(world, topics, invocation, tell),
        open: (name, signal) => source.open(name, () => {}, signal),
        say: (words) => line.note(words),
      },
      interruption.signal,
    )
    line.close()
    const took = clock.monotonic() - began
    if (terminal.format === 'text') for (const text of lines(helped, shard, took)) terminal.out(...wrap(text, terminal.columns, '', '  '))
    else terminal.json({ schema: 'kdr/restore-shard/1', ...helped, shard: shard.shard, of: shard.of, store: store.where, seconds: took / 1000 })
    return 'ok'
  } finally {
    line.close()
    await Promise.allSettled([store.close(), world.close()])
  }
}

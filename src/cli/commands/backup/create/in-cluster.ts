// kdr backup create --in-cluster: starts a Kubernetes Job whose pods (the workers) read the records and store them.
// This machine only follows their logs, and shows their combined progress.
import type { BackupEvent, BackupProgress, CreateBackupResult } from '../../../../backup/create/options.ts'
import { discardShardedBackup, type ShardDiscardResult } from '../../../../backup/create/shard-files.ts'
import { compact, sumBy } from '../../../../collections.ts'
import { isBucketLocation } from '../../../../config/backup.ts'
import { type ExitName, errorMessage, usageError } from '../../../../errors.ts'
import { advise, kdr, type Message, spellCommands } from '../../../../model/advice.ts'
import { formatStoreLockHolder } from '../../../../operations/world.ts'
import { minutes, plural, seconds } from '../../../../units.ts'
import type { Invocation } from '../../../invocation.ts'
import type { WorkerMessage } from '../../../jobs/follow-job.ts'
import { runInClusterJob } from '../../../jobs/run-job.ts'
import {
  formatWorkerShares,
  openTransferLine,
  type TransferLine,
  type TransferProgress,
} from '../../../output/progress.ts'
import { loadTextStyle, printLines } from '../../../output/text.ts'
import { type ChosenStore, chooseBackupStore, withStore } from '../../../wiring/backup-store.ts'
import { abortAfter } from '../../../wiring/timeouts.ts'
import { openLocalState } from '../../../wiring/world.ts'
import {
  computeBackupShare,
  createBackupEventPrinter,
  formatBackupResult,
  getBackupExit,
  type ShardedCreateInvocation,
} from './setup.ts'

const sumIfAllKnown = (values: readonly (number | null)[]): number | null =>
  values.reduce((total, value) => (total === null || value === null ? null : total + value), 0)

/** Combines the progress of all worker pods into the progress of one backup. */
export class BackupWorkersProgress {
  readonly #latest = new Map<number, BackupProgress>()
  /** The number of workers. */
  #of = 1

  setWorkerCount(of: number): void {
    this.#of = of
  }

  /** Replaces the progress of a worker. It can go down, because a restarted worker begins at zero. */
  update(worker: number, progress: BackupProgress): void {
    this.#latest.set(worker, progress)
  }

  done(worker: number, { partitions, records, bytes }: Pick<BackupProgress, 'partitions' | 'records' | 'bytes'>): void {
    this.#latest.set(worker, {
      partitions,
      ofPartitions: partitions,
      records,
      bytes,
      rate: 0,
      estimatedBytes: bytes,
      remaining: 0,
    })
  }

  /** Returns the totals of all workers. The remaining time is that of the slowest worker. */
  all(): BackupProgress {
    const reports = [...this.#latest.values()]
    const total = (field: 'partitions' | 'ofPartitions' | 'bytes' | 'records' | 'rate'): number =>
      sumBy(reports, (progress) => progress[field])
    // The total size and the remaining time are unknown until every worker has reported.
    const haveAllReported = reports.length === this.#of
    const remaining = haveAllReported ? reports.map((progress) => progress.remaining) : [null]

    return {
      partitions: total('partitions'),
      ofPartitions: total('ofPartitions'),
      bytes: total('bytes'),
      records: total('records'),
      rate: total('rate'),
      estimatedBytes: haveAllReported ? sumIfAllKnown(reports.map(({ estimatedBytes }) => estimatedBytes)) : null,
      remaining: remaining.some((left) => left === null) ? null : Math.max(...remaining.map(Number)),
    }
  }

  /** Returns the totals for the progress line, with the finished fraction of each worker. */
  transfer(): TransferProgress {
    const all = this.all()
    const { partitions, ofPartitions, bytes, records, rate, remaining } = all
    const shares = Array.from({ length: this.#of }, (_, at) => {
      const progress = this.#latest.get(at + 1)
      if (progress === undefined) return 0
      // A worker with nothing to read is done.
      return progress.remaining === 0 && progress.partitions === progress.ofPartitions
        ? 1
        : computeBackupShare(progress)
    })
    const doing = `${partitions} of ${plural(ofPartitions, 'partition')}${formatWorkerShares(shares)}`
    return { doing, bytes, records, share: computeBackupShare(all), rate, remaining }
  }
}

/** The JSON document `kdr/backup/1`, which a worker prints when the backup is finished. */
type BackupResultJson = Omit<CreateBackupResult, 'chain'> & { readonly seconds: number; readonly store: string }

/** Builds the command line of the worker pods, which repeats the operator's flags for reading the records. */
const buildWorkerArgs = ({ options }: ShardedCreateInvocation, workers: number): readonly string[] => {
  const { incremental, topic = [], excludeTopic = [], compression, rate, rack, parallel, schemas } = options
  return compact([
    ...['backup', 'create', '--workers', String(workers)],
    incremental && '--incremental',
    ...topic.flatMap((glob) => ['--topic', glob]),
    ...excludeTopic.flatMap((glob) => ['--exclude-topic', glob]),
    ...Object.entries({ compression, rate, rack, parallel }).flatMap(([name, value]) =>
      value === undefined ? [] : [`--${name}`, String(value)],
    ),
    schemas === false && '--no-schemas',
    ...['--output', 'ndjson'],
  ])
}

/** Turns the messages of the workers into progress and notes. */
class BackupWorkerMonitor {
  readonly #progress = new BackupWorkersProgress()
  readonly #noted = new Set<string>()
  readonly #line: TransferLine
  readonly #onEvent: (event: BackupEvent) => void
  /** The name of the backup, once a worker has reported it. */
  name: string | null = null

  constructor(invocation: Invocation, line: TransferLine) {
    this.#line = line
    // Use the usual printer for notes and JSON progress, but not for the progress line, which `#show` updates itself.
    this.#onEvent = createBackupEventPrinter(invocation, { ...line, update: () => {} }, () => Date.now())
  }

  /** Prints each text once: all workers may report the same. */
  note(text: Message): void {
    const key = spellCommands(text)
    if (this.#noted.has(key)) return
    this.#noted.add(key)
    this.#onEvent({ type: 'note', text })
  }

  #show(): void {
    this.#line.update(this.#progress.transfer())
    this.#onEvent({ type: 'progress', progress: this.#progress.all() })
  }

  /** Handles one JSON line of a worker's log. Returns the result of the backup if the line has it, or else null. */
  onMessage(message: WorkerMessage, worker: number): BackupResultJson | null {
    if (message['schema'] === 'kdr/backup/1') return message as unknown as BackupResultJson
    if (message['type'] === 'backup.note') this.note(`worker ${worker}: ${message['text']}`)
    if (message['type'] === 'backup.worker') {
      this.name = String(message['name'])
      this.#progress.setWorkerCount(Number(message['of']))
    }
    if (message['type'] === 'backup.progress') {
      const remaining = message['remainingSeconds']
      this.#progress.update(worker, {
        ...(message as unknown as BackupProgress),
        remaining: typeof remaining === 'number' ? seconds(remaining) : null,
      })
      this.#show()
    }
    if (message['schema'] === 'kdr/backup-shard/1') {
      this.#progress.done(worker, message as unknown as BackupProgress)
      this.#show()
    }
    return null
  }
}

/**
 * Deletes the unfinished backup that the workers have stored, if this machine can reach it. Returns a sentence about
 * the result.
 */
const discardUnfinishedBackup = async (
  invocation: Invocation,
  chosen: ChosenStore,
  name: string | null,
  note: (text: Message) => void,
): Promise<Message> => {
  if (name === null) return 'Nothing was stored.'
  const filesStayMessage = advise`The unfinished files of ${name} stay in ${chosen.where};
      ${kdr('backup', 'prune')} deletes them when they are a week old.`
  // A folder store is a volume of the pods. The same path on this machine is a different folder, so delete nothing.
  if (!isBucketLocation(chosen.where)) return filesStayMessage

  try {
    const { clock, actor } = await openLocalState(invocation.env)
    const options = {
      holder: formatStoreLockHolder(actor),
      report: (event: BackupEvent) => void (event.type === 'note' && note(event.text)),
    }
    const sentences: Readonly<Record<ShardDiscardResult, Message>> = {
      deleted: `kdr has deleted the unfinished files of ${name}.`,
      unsealed: advise`All parts of ${name} are stored, and stay. To make a backup of them:
          ${kdr('backup', 'seal', name, '--store', chosen.where)}`,
      backup: `${name} was complete already, and stays.`,
    }

    const result = await withStore(chosen, (store) =>
      discardShardedBackup({ store, clock }, name, options, abortAfter(minutes(5))),
    )
    return sentences[result]
  } catch (error) {
    note(`kdr could not delete the unfinished files: ${errorMessage(error)}`)
    return filesStayMessage
  }
}

/** Makes a backup in a Kubernetes Job, or follows the Job that --follow names, and prints the result. */
export const createBackupInCluster = async (invocation: ShardedCreateInvocation): Promise<ExitName> => {
  const { terminal } = invocation
  if (invocation.options.shard !== undefined)
    throw usageError(
      '--shard is for kdr on machines of your own, and --in-cluster starts pods',
      kdr('backup', 'create', '--in-cluster', '--workers', '4'),
    )

  const store = chooseBackupStore(invocation)
  const line = openTransferLine(terminal, await loadTextStyle(terminal), () => performance.now())
  const monitor = new BackupWorkerMonitor(invocation, line)
  const workers = invocation.options.workers ?? 1
  const began = performance.now()

  try {
    const document = await runInClusterJob<BackupResultJson>(invocation, {
      commandPath: ['backup', 'create'],
      args: buildWorkerArgs(invocation, workers),
      workers,
      store,
      needsCluster: true,
      onMessage: (message, worker) => monitor.onMessage(message, worker),
      note: (text) => monitor.note(text),
      clearProgress: () => line.close(),
      deleteWarning: 'This also deletes the records that its workers have stored.',
      cleanUp: () => discardUnfinishedBackup(invocation, store, monitor.name, (text) => monitor.note(text)),
    })
    line.close()

    // With --follow, the Job began before this kdr did, so the time since `began` is not the time of the backup.
    const took = invocation.options.follow === undefined ? performance.now() - began : null
    if (terminal.format === 'text')
      printLines(terminal, formatBackupResult(document, document.store, took, terminal.columns))
    else terminal.json(took === null ? document : { ...document, seconds: took / 1000 })
    return getBackupExit(document)
  } finally {
    line.close()
  }
}

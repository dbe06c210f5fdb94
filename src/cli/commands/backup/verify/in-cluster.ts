// kdr backup verify --in-cluster: starts a Kubernetes Job whose pods read the backup. This machine only follows their
// logs, and prints the result.
import { compact, sumBy } from '../../../../collections.ts'
import { type ExitName, usageError } from '../../../../errors.ts'
import { toBackupName } from '../../../../operations/backup-names.ts'
import type { Invocation } from '../../../invocation.ts'
import type { PodInvocation } from '../../../jobs/job-spec.ts'
import { runInClusterJob } from '../../../jobs/run-job.ts'
import { formatWorkerShares, openTransferLine, type TransferProgress } from '../../../output/progress.ts'
import { loadTextStyle } from '../../../output/text.ts'
import { chooseBackupStore } from '../../../wiring/backup-store.ts'
import { type BackupVerificationJson, printBackupVerification } from './output.ts'

type VerifyJobInvocation = Invocation<
  PodInvocation['options'] & { readonly relist?: boolean; readonly level: 'file' | 'record' }
>

/** Combines the progress of all worker pods. Each has an equal part of the work. */
export class VerifyWorkersProgress {
  readonly #latest = new Map<number, TransferProgress>()
  /** The number of workers. */
  #of = 1

  /** Records the progress of one worker out of `of`, and returns the combined progress. */
  update(worker: number, progress: TransferProgress, of: number): TransferProgress {
    this.#of = Math.max(this.#of, of, worker)
    this.#latest.set(worker, progress)
    const each = [...this.#latest.values()]
    const shares = Array.from({ length: this.#of }, (_, at) => this.#latest.get(at + 1)?.share ?? 0)
    const records = each.flatMap((one) => one.records ?? [])
    return {
      doing: `${progress.doing}${formatWorkerShares(shares)}`,
      bytes: sumBy(each, ({ bytes }) => bytes),
      records: records.length === 0 ? null : sumBy(records, (count) => count),
      share: sumBy(shares, (share) => share) / this.#of,
    }
  }
}

/** Verifies a backup in a Kubernetes Job, or follows the Job that --follow names, and prints the result. */
export const verifyBackupInCluster = async (invocation: VerifyJobInvocation): Promise<ExitName> => {
  const { args, terminal } = invocation
  const [given = ''] = args
  const { workers = 1, relist, level } = invocation.options
  if (workers > 1 && relist) throw usageError('--relist reads the whole archive in one pod', 'leave out --workers')

  const workerArgs = workers > 1 ? ['--workers', String(workers)] : []
  const line = openTransferLine(terminal, await loadTextStyle(terminal), () => performance.now())
  const store = chooseBackupStore(invocation, given)
  const progress = new VerifyWorkersProgress()

  try {
    const document = await runInClusterJob<BackupVerificationJson>(invocation, {
      commandPath: ['backup', 'verify', given],
      args: compact([
        'backup',
        'verify',
        toBackupName(given),
        '--level',
        level,
        relist && '--relist',
        ...workerArgs,
        '--output',
        'ndjson',
      ]),
      workers,
      needsCluster: false,
      store,
      onMessage: (message, worker) => {
        if (message['schema'] === 'kdr/backup-verification/1') return message as unknown as BackupVerificationJson
        if (message['type'] !== 'verify.progress') return null
        const combined = progress.update(worker, message as unknown as TransferProgress, Number(message['of'] ?? 1))
        line.update(combined)
        if (terminal.format === 'ndjson') terminal.json({ at: message['at'], type: 'verify.progress', ...combined })
        return null
      },
      note: (text) => line.note(text),
      clearProgress: () => line.close(),
      deleteWarning: 'A verification changes nothing.',
      cleanUp: async () => '',
    })
    line.close()
    return printBackupVerification(invocation, document, store.where)
  } finally {
    line.close()
  }
}

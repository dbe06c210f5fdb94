// kdr backup verify NAME: reads a backup and the earlier ones that it builds on, and names every problem. A backup is
// intact only if kdr has read and checked every byte. An incomplete and a corrupt backup have different exit codes.
//
// With --workers, this process is one of several pods (workers) that share the reading. "The old script" is the shell
// script that made backups before kdr.
import { CorruptArchiveError } from '../../../../backup/format/errors.ts'
import { openIfLegacyArchive } from '../../../../backup/legacy/loose-archives.ts'
import type { BackupArchive } from '../../../../backup/read/read-archive.ts'
import { createReadLease } from '../../../../backup/read/read-leases.ts'
import { overlayManifestFile, rebuildManifestFile, relistBackup } from '../../../../backup/read/unlisted-archives.ts'
import {
  type BackupVerifyResult,
  mergeVerifyFindings,
  recordVerification,
  SINGLE_VERIFY_SHARD,
  type VerifyFindings,
} from '../../../../backup/read/verifications.ts'
import type { NotRestoredItem } from '../../../../backup/restore/options.ts'
import { checkBackupChain, listMissingContent, readChainLinks } from '../../../../backup/verify/check-chain.ts'
import {
  agreeOnBackupToVerify,
  collectVerifyFindings,
  hasSubmittedFindings,
  submitVerifyFindings,
  type VerifyWorker,
} from '../../../../backup/verify/worker-results.ts'
import { type ExitName, errorMessage, usageError } from '../../../../errors.ts'
import { advise, kdrNext, spellCommands } from '../../../../model/advice.ts'
import { nameCommand } from '../../../../model/kdr-command.ts'
import type { BackupStore } from '../../../../ports/backup-store.ts'
import { CLUSTER_FLAGS, STORE_AS_OF_FLAG, STORE_FLAG, STREAMING_FORMATS } from '../../../flags.ts'
import { defineCommand, type Invocation, type InvocationOf } from '../../../invocation.ts'
import { FOLLOW_JOB_FLAG, IN_CLUSTER_FLAGS, isInClusterRequested, readJobWorker } from '../../../jobs/job-spec.ts'
import {
  openTransferLine,
  type TransferLine,
  type TransferProgress,
  throttleProgress,
} from '../../../output/progress.ts'
import { loadTextStyle, printWrapped } from '../../../output/text.ts'
import {
  type ChosenStore,
  chooseStoreWithoutCluster,
  loadDecryptionKeys,
  withStore,
} from '../../../wiring/backup-store.ts'
import { resolveBackupToRead } from '../../../wiring/latest-backup.ts'
import { openLocalState } from '../../../wiring/world.ts'
import { BACKUP_ARGUMENT, WORKERS_FLAG } from '../flags.ts'
import { type BackupVerificationJson, printBackupVerification } from './output.ts'

export const spec = defineCommand({
  arguments: BACKUP_ARGUMENT,
  flags: {
    ...STORE_FLAG,
    ...STORE_AS_OF_FLAG,
    ...IN_CLUSTER_FLAGS,
    ...FOLLOW_JOB_FLAG,
    '--level <level>': {
      help: 'file: check every digest; record: also decode every record batch',
      choices: ['file', 'record'],
      default: 'file',
    },
    ...WORKERS_FLAG,
    '--relist': 'write a lost backup manifest again, if the archive is complete',
    ...CLUSTER_FLAGS,
  },
  examples: [
    'kdr backup verify latest',
    'kdr backup verify latest --level record --output json',
    'kdr backup verify latest --in-cluster --workers 4 --image registry.example/kdr:0.12.0',
  ],
  formats: STREAMING_FORMATS,
})

type BackupVerifyInvocation = InvocationOf<typeof spec>

/**
 * The result for an archive of the old script. Opening it has read and checked all of it. Such an archive is always
 * incomplete.
 */
const toLegacyVerification = (archive: BackupArchive, level: BackupVerifyResult['level']): BackupVerifyResult => {
  const { name } = archive.backupManifest
  return {
    name,
    level,
    outcome: 'incomplete',
    links: [name],
    problems: listMissingContent(archive),
    warnings: [],
    records: null,
  }
}

/** Stores the result, so that kdr readiness finds it from any machine. A read-only store is no reason to fail. */
const tryRecordVerification = async (
  store: BackupStore,
  { env, terminal, interruption }: Invocation,
  document: BackupVerificationJson,
): Promise<void> => {
  const { clock } = await openLocalState(env)
  try {
    await recordVerification(
      store,
      { backup: document.name, at: clock.now(), outcome: document.outcome },
      document,
      interruption.signal,
    )
  } catch (error) {
    interruption.signal.throwIfAborted()
    printWrapped(
      terminal,
      `note: ${nameCommand('readiness')} will not know of this verification: ${errorMessage(error)}`,
    )
  }
}

/** With ndjson, also prints the progress for scripts. A worker adds the number of workers. */
const withJsonProgress = (invocation: Invocation, line: TransferLine, worker: VerifyWorker | null): TransferLine => {
  const { terminal } = invocation
  if (terminal.format !== 'ndjson') return line
  const print = ({ doing, bytes, records, share }: TransferProgress): void =>
    terminal.json({
      at: new Date().toISOString(),
      type: 'verify.progress',
      doing,
      bytes,
      records,
      share,
      ...(worker && { of: worker.of }),
    })

  const printThrottled = throttleProgress(invocation, () => performance.now(), print)
  return {
    ...line,
    update: (progress) => {
      line.update(progress)
      // Never throttle a worker's final progress: the kdr that follows its log must see that it is done.
      if (worker !== null && progress.share === 1) print(progress)
      else printThrottled(progress)
    },
  }
}

/**
 * Verifies this worker's share and saves its findings in the store. Returns the findings of all workers if they are all
 * there, and otherwise null.
 */
const submitWorkerFindings = async (
  store: BackupStore,
  worker: VerifyWorker,
  work: () => Promise<VerifyFindings>,
  signal: AbortSignal,
) => {
  if (!(await hasSubmittedFindings(store, worker, signal)))
    await submitVerifyFindings(store, worker, await work(), signal)
  return collectVerifyFindings(store, worker, signal)
}

/** Returns which of the Job's workers this process is, or null without --workers. */
const readVerifyWorker = (invocation: BackupVerifyInvocation): VerifyWorker | null => {
  if (invocation.options.workers === undefined) return null
  if (invocation.options.relist) throw usageError('--relist reads the whole archive at once', 'leave out --workers')
  const hint = 'without --workers, one kdr verifies the backup'
  const { jobToken, shard, of } = readJobWorker(invocation, { machines: hint, alone: hint })
  return { jobToken, index: shard - 1, of }
}

/** Returns the name of the backup. Workers agree on it through the store, so that `latest` is the same for all. */
const chooseBackupToVerify = async (invocation: Invocation, store: BackupStore, worker: VerifyWorker | null) => {
  const { signal } = invocation.interruption
  const own = await resolveBackupToRead(invocation, store, 'verify')
  if (worker === null) return own
  const { clock } = await openLocalState(invocation.env)
  return { ...own, name: await agreeOnBackupToVerify(store, worker, async () => own.name, clock.now(), signal) }
}

/** `latest` is not intact if kdr had to pass over newer backups, even if the older one is. */
const addPassedOver = (
  { terminal }: Invocation,
  document: BackupVerificationJson,
  passedOver: readonly NotRestoredItem[],
): BackupVerificationJson => {
  if (passedOver.length === 0) return document
  const problems = passedOver.map(({ what, why }) => ({ where: what, what: spellCommands(why, terminal.selection) }))
  const outcome = document.outcome === 'corrupt' ? 'corrupt' : 'incomplete'
  return { ...document, outcome, problems: [...document.problems, ...problems] }
}

interface VerifyContext {
  readonly store: BackupStore
  readonly worker: VerifyWorker | null
  readonly line: TransferLine
}

/** Verifies the backup, or this worker's share of it. Returns null if another worker will have the result. */
const verifyBackup = async (
  invocation: BackupVerifyInvocation,
  chosen: ChosenStore,
  { store, worker, line }: VerifyContext,
): Promise<BackupVerificationJson | null> => {
  const { signal } = invocation.interruption
  const { name, passedOver } = await chooseBackupToVerify(invocation, store, worker)
  const { level, relist } = invocation.options

  // `rebuilt` is a manifest made from the archive. It is null without --relist, or if the backup still has its
  // manifest.
  const rebuilt = relist ? await rebuildManifestFile(store, name, signal) : null
  const legacy = rebuilt === null ? await openIfLegacyArchive(store, name, signal) : null

  const toDocument = (result: BackupVerifyResult, relisted = false): BackupVerificationJson => ({
    schema: 'kdr/backup-verification/1',
    ...result,
    relisted,
  })

  // An archive of the old script is one compressed text, so workers cannot split it. The first one reports it.
  // The result is not recorded: it says nothing about kdr's own backups, and the store may be the script's folder.
  if (legacy !== null)
    return worker === null || worker.index === 0 ? toDocument(toLegacyVerification(legacy.archive, level)) : null

  // The read lease is a marker in the store, which keeps `kdr protect` from deleting the backups while kdr reads them.
  const lease = createReadLease(store, (await openLocalState(invocation.env)).clock)
  const reader = rebuilt === null ? lease.store : overlayManifestFile(store, rebuilt)
  const task = {
    store: reader,
    opener: await loadDecryptionKeys(chosen),
    level,
    share: worker ?? SINGLE_VERIFY_SHARD,
    line,
    signal,
  }

  const checkChain = async (): Promise<VerifyFindings> => {
    const links = await readChainLinks(task.store, name, signal)
    await lease.hold(
      links.map((link) => link.name),
      signal,
    )
    return checkBackupChain(task, links).finally(() => lease.release(signal))
  }

  const findings =
    worker === null ? [await checkChain()] : await submitWorkerFindings(store, worker, checkChain, signal)
  if (findings === null) return null
  const result = mergeVerifyFindings(findings, level)
  const relisted = rebuilt !== null && result.outcome !== 'corrupt'
  if (relisted) await relistBackup(store, rebuilt, signal)
  const document = toDocument(result, relisted)
  // Record the result before it is printed: a kdr that follows this pod may end it as soon as it sees the result.
  await tryRecordVerification(store, invocation, document)
  return addPassedOver(invocation, document, passedOver)
}

/** The error for a damaged archive advises this command, which has nothing more to say once it has ended with it. */
const rethrowWithoutOwnCommand =
  ({ where }: ChosenStore) =>
  (error: unknown): never => {
    if (!(error instanceof CorruptArchiveError)) throw error
    const hint = advise`use an intact copy, or another backup: ${kdrNext('backup', 'list', '--store', where)}`
    throw new CorruptArchiveError(error.problem, error.cause, hint)
  }

export const run = async (invocation: BackupVerifyInvocation): Promise<ExitName> => {
  const { args, terminal } = invocation
  if (isInClusterRequested(invocation)) return (await import('./in-cluster.ts')).verifyBackupInCluster(invocation)
  const worker = readVerifyWorker(invocation)
  const chosen = chooseStoreWithoutCluster(invocation, args[0] ?? '')

  return withStore(chosen, async (store) => {
    const transfer = openTransferLine(terminal, await loadTextStyle(terminal), () => performance.now())
    const line = withJsonProgress(invocation, transfer, worker)
    const document = await verifyBackup(invocation, chosen, { store, worker, line })
      .catch(rethrowWithoutOwnCommand(chosen))
      .finally(() => line.close())
    if (document === null) {
      if (terminal.format === 'text') terminal.out('This worker has verified its part; the last one has the result.')
      return 'ok'
    }
    return printBackupVerification(invocation, document, chosen.where)
  })
}

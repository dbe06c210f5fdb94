// kdr backup verify NAME: reads the whole chain that a restore would need and names every problem. A backup is intact
// only if kdr has read and checked every byte. The exit code tells incomplete from corrupt.
import { toManifestFileName } from '../../../../backup/format/backup-manifest.ts'
import type { BackupArchive } from '../../../../backup/read/read-archive.ts'
import { type BackupVerifyResult, mergeVerifyFindings, SINGLE_VERIFY_SHARD, type VerifyFindings } from '../../../../backup/verify/results.ts'
import type { VerifyWorker } from '../../../../backup/verify/worker-results.ts'
import { type ExitName, errorMessage, usageError } from '../../../../errors.ts'
import { shellQuote } from '../../../../model/escaping.ts'
import { type PlainWord, toPlainWord } from '../../../../model/evidence.ts'
import type { BackupStore, BackupStoreReader } from '../../../../ports/backup-store.ts'
import { plural } from '../../../../units.ts'
import { getTextOption, type Invocation, isFlagSet } from '../../../invocation.ts'
import { isInClusterRequested, readJobWorker } from '../../../jobs/job-spec.ts'
import { openTransferLine, type TransferLine, type TransferProgress, throttleProgress } from '../../../output/progress.ts'
import { formatThousands, loadTextStyle, wrapText } from '../../../output/text.ts'
import { type ChosenStore, chooseBackupStore, loadDecryptionKeys, openBackupStore, resolveBackupName } from '../../../wiring/backup-store.ts'
import { openLocalState } from '../../../wiring/world.ts'
import { checkBackupChain, listMissingContent } from './chain.ts'

export interface BackupVerificationJson extends BackupVerifyResult {
  readonly schema: 'kdr/backup-verification/1'
  /** Whether --relist wrote a lost manifest file again. */
  readonly relisted: boolean
}

const EXIT_BY_OUTCOME: Readonly<Record<PlainWord<BackupVerifyResult['outcome']>, ExitName>> = {
  intact: 'ok',
  incomplete: 'backupIncomplete',
  corrupt: 'corrupt',
}

const OUTCOME_LABELS: Readonly<Record<PlainWord<BackupVerifyResult['outcome']>, string>> = {
  intact: 'intact',
  incomplete: 'INCOMPLETE: its records are good, but some are missing',
  corrupt: 'CORRUPT: do not restore it',
}

const formatBackupVerification = (
  { name, level, outcome, links, problems, warnings, records }: BackupVerifyResult,
  where: string,
  columns: number,
): readonly string[] => [
  ...wrapText(`${name} ${OUTCOME_LABELS[toPlainWord(outcome)]}`, columns, '', '  '),
  ...problems.flatMap(({ what, where }) => wrapText(`${where}: ${what}`, columns, '  - ', '    ')),
  ...warnings.flatMap(({ what, where }) => wrapText(`warning: ${where}: ${what}`, columns, '  - ', '    ')),
  ...wrapText(
    `Read ${plural(links.length, 'archive')} from the first byte to the last${records === null ? '' : `, decoded ${formatThousands(records)} records`}.`,
    columns,
  ),
  ...(level === 'file' && outcome === 'intact'
    ? ['To also decode every batch:', `  kdr backup verify ${shellQuote(name)} --store ${shellQuote(where)} --level record`]
    : []),
]

export const printBackupVerification = ({ terminal }: Invocation, document: BackupVerificationJson, where: string): ExitName => {
  if (terminal.format === 'text') for (const text of formatBackupVerification(document, where, terminal.columns)) terminal.out(text)
  else terminal.json(document)
  if (document.relisted)
    terminal.err(...wrapText(`kdr has written ${toManifestFileName(document.name)} again; kdr backup list shows ${document.name}.`, terminal.columns))
  return EXIT_BY_OUTCOME[toPlainWord(document.outcome)]
}

/**
 * The result for an archive of the old script. Opening it has read and checked all of it. Such an archive is always incomplete.
 */
const toLegacyVerification = (archive: BackupArchive, level: BackupVerifyResult['level']): BackupVerifyResult => {
  const { name } = archive.backupManifest
  return { name, level, outcome: 'incomplete', links: [name], problems: listMissingContent(archive), warnings: [], records: null }
}

interface RebuiltManifest {
  /** The store as it would be with the restored manifest. */
  readonly reader: BackupStoreReader
  write(store: BackupStore): Promise<void>
}

/** Rebuilds a lost backup manifest; null if it exists. Throws `no-such-backup` (exit 23), `archive-corrupt` (exit 21). */
const rebuildLostManifest = async (store: BackupStore, name: string, signal: AbortSignal): Promise<RebuiltManifest | null> => {
  const { rebuildManifestFile, overlayManifestFile, relistBackup } = await import('../../../../backup/read/unlisted-archives.ts')
  const rebuilt = await rebuildManifestFile(store, name, signal)
  return rebuilt && { reader: overlayManifestFile(store, rebuilt), write: (to) => relistBackup(to, rebuilt, signal) }
}

/** Stores the result, so that kdr readiness finds it from any machine. A read-only store is no reason to fail. */
const recordVerification = async (
  store: BackupStore,
  { env, terminal, interruption }: Invocation,
  { name, outcome }: BackupVerifyResult,
  document: unknown,
): Promise<void> => {
  const [{ recordVerification }, { clock }] = await Promise.all([import('../../../../backup/verify/results.ts'), openLocalState(env)])
  try {
    await recordVerification(store, { backup: name, at: clock.now(), outcome }, document, interruption.signal)
  } catch (error) {
    interruption.signal.throwIfAborted()
    terminal.err(...wrapText(`note: kdr readiness will not know of this verification: ${errorMessage(error)}`, terminal.columns, '', '  '))
  }
}

/** With ndjson, also prints the progress for scripts. A worker adds the number of workers. */
const withJsonProgress = (invocation: Invocation, line: TransferLine, worker: VerifyWorker | null): TransferLine => {
  const { terminal } = invocation
  if (terminal.format !== 'ndjson') return line
  const print = ({ doing, bytes, records, share }: TransferProgress): void =>
    terminal.json({ at: new Date().toISOString(), type: 'verify.progress', doing, bytes, records, share, ...(worker && { of: worker.of }) })
  const json = throttleProgress(invocation, () => performance.now(), print)
  return {
    ...line,
    update: (now) => {
      line.update(now)
      // The kdr that follows a worker must see that it is done.
      if (worker !== null && now.share === 1) print(now)
      else json(now)
    },
  }
}

/** Does one worker's share. Returns the findings of all workers once the last one has submitted its own, else null. */
const submitWorkerFindings = async (
  store: BackupStore,
  worker: VerifyWorker,
  work: () => Promise<VerifyFindings>,
  signal: AbortSignal,
): Promise<readonly VerifyFindings[] | null> => {
  const { collectVerifyFindings, submitVerifyFindings, hasSubmittedFindings } = await import('../../../../backup/verify/worker-results.ts')
  if (!(await hasSubmittedFindings(store, worker, signal))) await submitVerifyFindings(store, worker, await work(), signal)
  return collectVerifyFindings(store, worker, signal)
}

const readVerifyWorker = (invocation: Invocation): VerifyWorker | null => {
  if (invocation.options['workers'] === undefined) return null
  if (isFlagSet(invocation, 'relist')) throw usageError('--relist reads the whole archive at once', 'leave out --workers')
  const alone = 'without --workers, one kdr verifies the backup'
  const { jobToken, shard, of } = readJobWorker(invocation, { machines: alone, alone })
  return { jobToken, index: shard - 1, of }
}

const chooseBackupToVerify = async (invocation: Invocation, store: BackupStore, worker: VerifyWorker | null): Promise<string> => {
  const { signal } = invocation.interruption
  const choose = (): Promise<string> => resolveBackupName(store, invocation.args[0] ?? '', signal)
  if (worker === null) return choose()
  const [{ agreeOnBackupToVerify }, { clock }] = await Promise.all([import('../../../../backup/verify/worker-results.ts'), openLocalState(invocation.env)])
  return agreeOnBackupToVerify(store, worker, choose, clock.now(), signal)
}

/** null: another worker will have the result. */
const verifyBackup = async (
  invocation: Invocation,
  chosen: ChosenStore,
  { store, worker, line }: { readonly store: BackupStore; readonly worker: VerifyWorker | null; readonly line: TransferLine },
): Promise<BackupVerificationJson | null> => {
  const { signal } = invocation.interruption
  const [{ readChainLinks }, { openIfLegacyArchive }] = await Promise.all([import('./chain.ts'), import('../../../wiring/legacy-archives.ts')])
  const name = await chooseBackupToVerify(invocation, store, worker)
  const level = getTextOption(invocation, 'level') === 'record' ? 'record' : 'file'
  const rebuilt = isFlagSet(invocation, 'relist') ? await rebuildLostManifest(store, name, signal) : null
  const legacy = rebuilt === null ? await openIfLegacyArchive(store, name, signal) : null
  const document = (result: BackupVerifyResult, relisted = false): BackupVerificationJson => ({ schema: 'kdr/backup-verification/1', ...result, relisted })
  // Such an archive is one compressed text: it cannot be shared.
  if (legacy !== null) return worker === null || worker.index === 0 ? document(toLegacyVerification(legacy.archive, level)) : null
  const task = { store: rebuilt?.reader ?? store, opener: await loadDecryptionKeys(chosen), level, share: worker ?? SINGLE_VERIFY_SHARD, line, signal } as const
  const work = async (): Promise<VerifyFindings> => checkBackupChain(task, await readChainLinks(task.store, name, signal))
  const findings = worker === null ? [await work()] : await submitWorkerFindings(store, worker, work, signal)
  if (findings === null) return null
  const result = mergeVerifyFindings(findings, level)
  const relisted = rebuilt !== null && result.outcome !== 'corrupt'
  if (relisted) await rebuilt.write(store)
  return document(result, relisted)
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { args, terminal } = invocation
  if (isInClusterRequested(invocation, ['workers'])) return (await import('./in-cluster.ts')).verifyBackupInCluster(invocation)
  const worker = readVerifyWorker(invocation)
  const chosen = chooseBackupStore(invocation, args[0] ?? '')
  const store = await openBackupStore(chosen, { create: false })
  const transfer = openTransferLine(terminal, await loadTextStyle(terminal), () => performance.now())
  const line = withJsonProgress(invocation, transfer, worker)
  try {
    const document = await verifyBackup(invocation, chosen, { store, worker, line })
    line.close()
    if (document === null) {
      if (terminal.format === 'text') terminal.out('This worker has verified its part; the last one has the result.')
      return 'ok'
    }
    // First: a kdr that follows this one may end it as soon as it has the result.
    await recordVerification(store, invocation, document, document)
    return printBackupVerification(invocation, document, chosen.where)
  } finally {
    line.close()
    await store.close()
  }
}

// Prints the verification of a backup, whether this kdr or pods have read it.
import { toManifestFileName } from '../../../../backup/format/backup-manifest.ts'
import type { BackupVerifyResult } from '../../../../backup/read/verifications.ts'
import type { ExitName } from '../../../../errors.ts'
import { advise, kdr, type Message } from '../../../../model/advice.ts'
import { type PlainWord, toPlainWord } from '../../../../model/evidence.ts'
import { plural } from '../../../../units.ts'
import type { Invocation } from '../../../invocation.ts'
import { type AdviceLayout, formatThousands, printLines, printWrapped, wrapText } from '../../../output/text.ts'

export interface BackupVerificationJson extends BackupVerifyResult {
  readonly schema: 'kdr/backup-verification/1'
  /** Whether --relist wrote a lost manifest file again. */
  readonly relisted: boolean
}

const OUTCOMES: Readonly<
  Record<PlainWord<BackupVerifyResult['outcome']>, { readonly exit: ExitName; readonly label: string }>
> = {
  intact: { exit: 'ok', label: 'intact' },
  incomplete: { exit: 'backupIncomplete', label: 'INCOMPLETE: its records are good, but some are missing' },
  corrupt: { exit: 'corrupt', label: 'CORRUPT: do not restore it' },
}

const UNDECRYPTED_TEXT =
  'NOT DECRYPTED: kdr has no key, and has decrypted nothing. To prove that you can restore this backup, ' +
  'verify it with its identity or passphrase under backup.encryption.'

const formatBackupVerification = (
  result: BackupVerifyResult,
  where: string,
  layout: AdviceLayout,
): readonly Message[] => {
  const { name, level, outcome, links, problems, warnings, records, undecrypted } = result
  const decoded = records === null ? '' : `, decoded ${formatThousands(records)} records`
  const decodeHint = [
    'To also decode every batch:',
    advise`  ${kdr('backup', 'verify', name, '--store', where, '--level', 'record')}`,
  ]
  return [
    ...wrapText(`${name} ${OUTCOMES[toPlainWord(outcome)].label}`, layout, '', '  '),
    ...(undecrypted ? wrapText(UNDECRYPTED_TEXT, layout, '', '  ') : []),
    ...problems.flatMap(({ what, where }) => wrapText(`${where}: ${what}`, layout, '  - ', '    ')),
    ...warnings.flatMap(({ what, where }) => wrapText(`warning: ${where}: ${what}`, layout, '  - ', '    ')),
    ...wrapText(`Read ${plural(links.length, 'archive')} from the first byte to the last${decoded}.`, layout),
    ...(level === 'file' && outcome === 'intact' && !undecrypted ? decodeHint : []),
  ]
}

/** Prints the result as text or JSON, and returns the exit for it. `where` is the backup store. */
export const printBackupVerification = (
  { terminal }: Invocation,
  document: BackupVerificationJson,
  where: string,
): ExitName => {
  if (terminal.format === 'text') printLines(terminal, formatBackupVerification(document, where, terminal))
  else terminal.json(document)
  if (document.relisted)
    printWrapped(
      terminal,
      advise`kdr has written ${toManifestFileName(document.name)} again; ${kdr('backup', 'list')} shows ${document.name}.`,
    )
  return OUTCOMES[toPlainWord(document.outcome)].exit
}

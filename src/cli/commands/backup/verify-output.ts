// Prints the result of a verification, wherever the work was done.
import { sidecarName } from '../../../backup/format/backup-manifest.ts'
import type { Verified } from '../../../backup/verify/findings.ts'
import type { Exit } from '../../../errors.ts'
import { type Plain, plain } from '../../../model/evidence.ts'
import { shellWord } from '../../../model/shell-word.ts'
import { plural } from '../../../units.ts'
import type { Invocation } from '../../invocation.ts'
import { wrap } from '../../output/text.ts'
import { countWords } from '../../output/transfer.ts'

export interface VerifiedDocument extends Verified {
  readonly schema: 'kdr/backup-verification/1'
  /** Whether --relist wrote a lost manifest file again. */
  readonly relisted: boolean
}

const EXITS: Readonly<Record<Plain<Verified['outcome']>, Exit>> = { intact: 'ok', incomplete: 'backupIncomplete', corrupt: 'corrupt' }

const OUTCOMES: Readonly<Record<Plain<Verified['outcome']>, string>> = {
  intact: 'intact',
  incomplete: 'INCOMPLETE: its records are good, but some are missing',
  corrupt: 'CORRUPT: do not restore it',
}

const verifiedLines = ({ name, level, outcome, links, problems, warnings, records }: Verified, where: string, columns: number): readonly string[] => [
  ...wrap(`${name} ${OUTCOMES[plain(outcome)]}`, columns, '', '  '),
  ...problems.flatMap(({ what, where }) => wrap(`${where}: ${what}`, columns, '  - ', '    ')),
  ...warnings.flatMap(({ what, where }) => wrap(`warning: ${where}: ${what}`, columns, '  - ', '    ')),
  ...wrap(
    `Read ${plural(links.length, 'archive')} from the first byte to the last${records === null ? '' : `, decoded ${countWords(records)} records`}.`,
    columns,
  ),
  ...(level === 'file' && outcome === 'intact'
    ? ['To also decode every batch:', `  kdr backup verify ${shellWord(name)} --store ${shellWord(where)} --level record`]
    : []),
]

export const printed = ({ terminal }: Invocation, document: VerifiedDocument, where: string): Exit => {
  if (terminal.format === 'text') for (const text of verifiedLines(document, where, terminal.columns)) terminal.out(text)
  else terminal.json(document)
  if (document.relisted) terminal.err(...wrap(`kdr has written ${sidecarName(document.name)} again; kdr backup list shows ${document.name}.`, terminal.columns))
  return EXITS[plain(document.outcome)]
}

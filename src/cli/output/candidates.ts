// Prints the backups from which a lost cluster could be rebuilt.
import { MAX_CANDIDATE_ROWS } from '../../backup/choose/candidate-contents.ts'
import type { BackupCandidate, BackupCriteria, BackupDefect } from '../../backup/choose/candidates.ts'
import { computeBackupLossWindow } from '../../backup/choose/rebuild.ts'
import { compact, joinTruncatedBy } from '../../collections.ts'
import type { Message } from '../../message.ts'
import { advise, kdr } from '../../model/advice.ts'
import { formatDuration, formatInstant, type Instant, type Millis } from '../../units.ts'
import type { Terminal } from '../terminal.ts'
import { type AdviceLayout, formatTable, measureColumns, wrapText } from './text.ts'

const DEFECT_LABELS: Readonly<Record<BackupDefect['kind'], string>> = {
  incomplete: 'INCOMPLETE',
  partial: 'PARTIAL',
  damaged: 'CORRUPT',
  'wrong-key': 'WRONG KEY',
  'old-script': 'OLD SCRIPT',
}

const formatCandidateDate = (at: Instant): string =>
  Number.isNaN(at) ? '?' : formatInstant(at).slice(0, 16).replace('T', ' ')

/**
 * Formats the candidate backups as a table no wider than `columns`, newest first, and marks the `selected` one.
 * `getLossWindow` gives the longest time whose records a backup lacks. It is left out once a backup is selected,
 * because the run then measures the loss more exactly.
 */
export const formatCandidateTable = (
  all: readonly BackupCandidate[],
  selected: BackupCandidate | null,
  getLossWindow: (candidate: BackupCandidate) => Millis,
  { columns, selection, verbose }: AdviceLayout & { readonly verbose?: boolean },
): readonly Message[] => {
  // Once a backup is selected, the only other one of interest is the newest, with the reason against it.
  const newestCount = selected === null || verbose ? MAX_CANDIDATE_ROWS : 1
  const shown = all.filter(({ name }, at) => at < newestCount || name === selected?.name)
  const rows = shown.map((candidate) => {
    const loss = getLossWindow(candidate)
    const usable = candidate.lacks === undefined ? 'complete' : 'all records'
    const state = candidate.defect === null ? usable : DEFECT_LABELS[candidate.defect.kind]
    return [
      candidate.name,
      formatCandidateDate(candidate.at),
      Number.isNaN(loss) ? '?' : formatDuration(loss),
      String(candidate.records ?? '?'),
      candidate.name === selected?.name ? `${state}, selected` : state,
    ]
  })

  // Leave out the reason "wrong key" here. It is the same for every backup, and the error below the table gives it.
  const defects = shown.flatMap(({ name, defect }) =>
    defect === null || defect.kind === 'wrong-key'
      ? []
      : wrapText(advise`${name}: ${defect.why}`, { columns, selection }, '  ', '    '),
  )

  const lacking = [...Map.groupBy(shown, ({ lacks }) => lacks)].flatMap(([lacks, same]) =>
    lacks === undefined
      ? []
      : wrapText(`${joinTruncatedBy(same, ({ name }) => name, 1)}: without ${lacks}`, columns, '  ', '    '),
  )

  const hiddenCount = all.length - shown.length
  const cells = [['BACKUP', 'DATE (UTC)', 'LOSES', 'RECORDS', 'STATE'], ...rows].map((row) =>
    selected === null ? row : row.toSpliced(2, 1),
  )
  // If the table is too wide, drop the date column: most names contain their date.
  const table = [cells, cells.map((row) => row.toSpliced(1, 1))]
    .map((each) => formatTable(each))
    .find((lines) => lines.every((line) => measureColumns(line) <= columns))

  return compact([
    ...(table ??
      rows.flatMap(([name, , loss, records, state]) =>
        wrapText(
          `${name}: ${state}; ${records} records${selected === null ? `; loses ${loss}` : ''}`,
          columns,
          '',
          '  ',
        ),
      )),
    ...lacking,
    ...defects,
    hiddenCount > 0 && advise`and ${hiddenCount} more: ${kdr('backup', 'list')}`,
  ])
}

export const printCandidates = (
  terminal: Terminal,
  all: readonly BackupCandidate[],
  selected: BackupCandidate | null,
  criteria: BackupCriteria,
): void => {
  if (terminal.quiet || terminal.format !== 'text' || all.length === 0) return
  const getLossWindow = (each: BackupCandidate) =>
    each.at > criteria.now ? Number.NaN : computeBackupLossWindow(each, criteria)
  const table = formatCandidateTable(all, selected, getLossWindow, terminal)
  for (const line of table) terminal.err(line)
}

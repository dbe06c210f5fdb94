// Prints the output of `kdr drill complete-loss --backup-of`, which restores a real backup into a lab. The output has a
// warning that real records will be on this machine, the progress, and the result.
import { compact } from '../../../../collections.ts'
import type { BackupDrillReport } from '../../../../drill/backup/report.ts'
import type { EventSink } from '../../../../engine/events.ts'
import { formatBytes, formatUtcTime, plural } from '../../../../units.ts'
import { openStatusLine } from '../../../output/progress.ts'
import { createLogRenderer, createNdjsonRenderer, type RunRenderer } from '../../../output/renderers.ts'
import { formatThousands, type TextStyle, wrapText } from '../../../output/text.ts'
import type { Terminal } from '../../../terminal.ts'
import { formatDrillResult } from '../cluster.ts'

export const describeRealRecords = (cluster: string, folder: string, needed: number, free: number): string =>
  `warning: real records of ${cluster} will be on this machine until the drill ends. They are not encrypted. ` +
  `The lab needs about ${formatBytes(needed)} of ` +
  `${formatBytes(free)} free in ${folder}`

/**
 * Shows the current step of the restore in one line. The steps themselves, with their advice for the clients of a real
 * cluster, are shown only with -v.
 */
export const openRestoreProgress = (terminal: Terminal, style: TextStyle): Pick<RunRenderer, 'sink' | 'close'> => {
  if (terminal.format === 'ndjson') return createNdjsonRenderer(terminal)
  if (terminal.verbose) return createLogRenderer(terminal, style)

  let [title, progress]: [string | null, string] = [null, '']
  const line = openStatusLine(terminal, style, () => title && `${title}${progress}`)
  const sink: EventSink = (event) => {
    if (event.type === 'step.started') [title, progress] = [event.title, '']
    if (event.type === 'step.progress' && event.done !== null && event.total !== null)
      progress = `: ${formatThousands(event.done)} of ${formatThousands(event.total)} ${event.unit ?? ''}`.trimEnd()
    if (title !== null) line.changed()
  }
  return { sink, close: line.close }
}

const describeComparedOffsets = ({ partitions, renumbered }: NonNullable<BackupDrillReport['compared']>): string =>
  renumbered === 0
    ? 'compared in every partition'
    : `compared in ${partitions - renumbered} of ${plural(partitions, 'partition')}; any restore renumbers the ` +
      'others, as after compaction or transactions'

const MAX_PROBLEMS_SHOWN = 10
const DRILL_LABEL_COLUMNS = 'Records  '.length

/** Formats the result of the drill. `stored` is the location of its saved report, or null if kdr could not save it. */
export const formatBackupDrillReport = (
  report: BackupDrillReport,
  stored: string | null,
  style: TextStyle,
  columns: number,
): readonly string[] => {
  const { compared, topics, problems } = report
  const scope = report.scope === 'all' ? 'the whole backup' : 'not the whole cluster'
  const values = compact<readonly [string, string]>([
    report.backedUpAt !== null && ['Backup', `${report.backup}, taken ${formatUtcTime(report.backedUpAt)}`],
    topics !== null && ['Topics', `${topics} (${scope}), without their settings and ACLs`],
    ['Records', compared === null ? 'not compared' : `${formatThousands(compared.records)} match the backup`],
    compared !== null && ['Offsets', describeComparedOffsets(compared)],
    compared !== null && ['Groups', `${compared.groups} compared`],
    stored !== null && ['Result', stored],
  ])
  const rows = values.flatMap(([label, value]) =>
    wrapText(value, columns - DRILL_LABEL_COLUMNS).map((line, at) => [at === 0 ? label : '', line]),
  )

  const hiddenProblems = problems.length - MAX_PROBLEMS_SHOWN
  const shown = compact([
    ...problems.slice(0, MAX_PROBLEMS_SHOWN).map(({ what }) => what),
    hiddenProblems > 0 &&
      `and ${plural(hiddenProblems, 'more problem')}: the stored result and --output json have them all`,
  ])
  const scenario = `complete-loss, with the backup of ${report.cluster}`
  return formatDrillResult({ ...report, scenario, problems: shown }, rows, style, { columns })
}

// kdr runs report [run]: drafts a post-incident report from the journal of a recovery, as Markdown, JSON or one HTML
// file.
import { formatResumeWithLock } from '../../../backup/runs/sharing.ts'
import { adviseAfterAbandonment } from '../../../engine/abandonment.ts'
import { mapStrings } from '../../../engine/journal-values.ts'
import type { ExitName } from '../../../errors.ts'
import { computeAchievedObjectives } from '../../../judgement/run-statistics.ts'
import { advise, advisesCommand, kdr, type Message, spellCommands, trackCommands } from '../../../model/advice.ts'
import { formatResumeCommand } from '../../../operations/resume-command.ts'
import {
  chooseRunToReport,
  describeUnreadableRun,
  isResumable,
  listOtherJournals,
  listRunSummaries,
  type RunSummary,
  toPastRuns,
} from '../../../report/history.ts'
import { renderHtmlReport } from '../../../report/html.ts'
import { getRunKind, hasObjectives, listJournalCommands } from '../../../report/journal-summary.ts'
import { renderMarkdownReport } from '../../../report/page.ts'
import { buildIncidentReport } from '../../../report/report.ts'
import type { IncidentReport } from '../../../report/report-data.ts'
import { STORE_FLAG } from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { writeReportFile } from '../../output/atomic-file.ts'
import { adoptClusterOfRun, openRunHistory } from '../../run/team-history.ts'
import { parseTimeFlag } from '../../typed-times.ts'

export const spec = defineCommand({
  flags: {
    '--html <file>': 'write it as one HTML file with charts; replaces an existing file',
    '--detected <time>': { help: 'when the first alert came, as 2026-11-23T03:15:00Z', parse: parseTimeFlag },
    ...STORE_FLAG,
  },
  examples: [
    'kdr runs report > report.md',
    'kdr runs report d990a4 --html report.html',
    'kdr runs report --output json',
  ],
})

/** Returns what is left to do, with its command, or null if nothing is. */
const formatNextAction = (summary: RunSummary): Message | null => {
  const { started, finished, run, shared } = summary
  if (summary.abandoned !== undefined)
    return advise`Run ${summary.abandoned.by} has abandoned this run: ${adviseAfterAbandonment(summary.abandoned)}`
  // If the run has ended by advising another recovery, because it found a different failure, that advice comes first.
  if (finished !== null && advisesCommand(finished.advice, 'recover')) return finished.hint
  if (finished === null && shared?.lock?.alive === true)
    return advise`Wait for the recovery: ${kdr('runs', 'show', run, '--follow')}`
  if (isResumable(summary)) return advise`Finish the recovery: ${formatResumeWithLock(run, shared?.lock)}`
  // A run on the backup store, such as a prune, cannot be resumed, so advise starting it again. A `call` is a run of
  // `kdr escalate`.
  if (started?.platform === 'store' && getRunKind(started) !== 'call' && finished?.exitCode !== 0)
    return formatResumeCommand(started)
  return finished?.hint ?? null
}

/** Summarises the runs and drills of the same scenario that ended before this one began. */
const summariseEarlierRuns = (all: readonly RunSummary[], { run, started }: RunSummary) => {
  if (started === null || !hasObjectives(getRunKind(started))) return null
  const past = all
    .filter((other) => other.run !== run && other.finished !== null && other.finished.at <= started.at)
    .flatMap(toPastRuns)
  return {
    runs: computeAchievedObjectives(past, started.scenario, false),
    drills: computeAchievedObjectives(past, started.scenario, true),
  }
}

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { args, options, terminal } = invocation
  const { html: file, detected = null } = options
  const { store } = await openRunHistory(invocation)
  const summary = adoptClusterOfRun(invocation, chooseRunToReport(store, args[0], invocation.globals.cluster))
  const all = listRunSummaries(store)
  const selection = trackCommands(terminal.selection, listJournalCommands(summary.lines))
  const drafted = buildIncidentReport({
    ...summary,
    unreadable: describeUnreadableRun(summary),
    detected,
    earlier: summariseEarlierRuns(all, summary),
    incidentRuns: listOtherJournals(summary, all),
    next: spellCommands(formatNextAction(summary), selection),
    selection,
  })

  // Hide secrets before any markup is added. Markup could split a secret, which would then no longer be found.
  const report = mapStrings(drafted, terminal.redact) as IncidentReport
  const commands = Array.from(selection.spelt, (line) => terminal.redact(line))
  if (file !== undefined)
    writeReportFile(file, renderHtmlReport(report, commands), {
      what: 'the report',
      code: 'file-unwritable',
      mode: 0o600,
    })
  if (terminal.format === 'json') terminal.json(report)
  else if (file === undefined) terminal.out(...renderMarkdownReport(report, commands))
  else terminal.err(`Wrote ${file}`)
  return summary.broken === null ? 'ok' : 'corrupt'
}

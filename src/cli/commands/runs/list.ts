// kdr runs list: lists the runs of this machine, and those that colleagues have shared through the backup store, newest
// first.

import { describeTeamLock } from '../../../backup/runs/team-lock.ts'
import type { ExitName } from '../../../errors.ts'
import { nameRunScenario } from '../../../model/quorum-names.ts'
import { ABANDON_RUNBOOK_ID } from '../../../model/run-id.ts'
import {
  acceptsResume,
  describeUnreadableRun,
  isResumable,
  type RunSummary,
  readRunSummary,
} from '../../../report/history.ts'
import {
  describeClosedRun,
  describeRunResult,
  getRunKind,
  hasObjectives,
  hasVerifiedRecovery,
  listRunCaveats,
} from '../../../report/journal-summary.ts'
import { STORE_FLAG } from '../../flags.ts'
import { defineCommand, type Invocation } from '../../invocation.ts'
import { formatDurationSeconds } from '../../output/run-messages.ts'
import { formatTable, measureColumns, printLines, printWrapped, wrapText } from '../../output/text.ts'
import { formatOpenRun, openRunHistory } from '../../run/team-history.ts'

export const spec = defineCommand({
  flags: STORE_FLAG,
  examples: ['kdr runs list', 'kdr runs list --store s3://kafka-backups/prod'],
})

const formatListedRunResult = (summary: RunSummary): string => {
  const { state, finished, lines, shared } = summary
  // An earlier attempt to abandon a run keeps its own result.
  if (summary.abandoned !== undefined && (finished === null || summary.started?.scenario !== ABANDON_RUNBOOK_ID))
    return ['abandoned', ...(finished ? listRunCaveats(lines, finished) : [])].join(', ')
  if (summary.supersededBy !== undefined) return 'superseded'
  if (summary.closed !== undefined) return describeClosedRun(lines, finished)
  if (state === 'unfinished' && shared?.lock?.alive === true) return 'under way'
  const text = state === 'finished' && finished !== null ? describeRunResult(lines, finished) : state
  return isResumable(summary) ? `${text}, can be resumed` : text
}

export const toRunListJson = (summary: RunSummary) => {
  const { started, finished, shared } = summary
  return {
    run: summary.run,
    scenario: started?.scenario ?? null,
    kind: started === null ? null : getRunKind(started),
    cluster: started?.cluster ?? null,
    platform: started?.platform ?? null,
    mode: started?.mode ?? null,
    startedAt: started?.at ?? null,
    finishedAt: finished?.at ?? null,
    state: summary.state,
    outcome: finished?.outcome ?? null,
    result: formatListedRunResult(summary),
    exitCode: finished?.exitCode ?? null,
    rtoSeconds: finished?.rtoSeconds ?? null,
    rpoRecords: finished?.rpoRecords ?? null,
    rpoSeconds: finished?.rpoSeconds ?? null,
    lossAccepted: finished?.lossAccepted ?? [],
    verdict: finished?.verdict ?? null,
    stoppedAt: finished?.stoppedAt ?? null,
    resumable: acceptsResume(summary),
    abandonedBy: summary.abandoned?.by ?? null,
    supersededBy: summary.supersededBy ?? null,
    closed: summary.closed ?? null,
    path: summary.path,
    shared: shared ? { store: shared.store, alive: shared.lock?.alive ?? null, copy: shared.copy } : null,
  }
}

const formatRto = ({ state, started, finished }: RunSummary): string => {
  const isTimed =
    state === 'finished' && started !== null && hasObjectives(getRunKind(started)) && hasVerifiedRecovery(finished)
  return isTimed ? formatDurationSeconds(finished?.rtoSeconds ?? 0) : '-'
}

/** Returns the end of a run's id, which is enough to name the run. */
const shortenRunId = (run: string): string => /^\d{8}-\d{6}-.+-([0-9a-f]{6})$/.exec(run)?.[1] ?? run

const describeListedRun = (summary: RunSummary) => ({
  run: summary.run,
  row: [
    shortenRunId(summary.run),
    summary.started?.at.slice(0, 16).replace('T', ' ') ?? '?',
    summary.started === null ? '?' : nameRunScenario(summary.started),
    summary.started?.cluster ?? '?',
    formatRto(summary),
  ],
  outcome: formatListedRunResult(summary),
  unreadable: describeUnreadableRun(summary),
  advice: isResumable(summary) ? formatOpenRun(summary) : null,
})

const HEADER = { row: ['RUN', 'STARTED (UTC)', 'SCENARIO', 'CLUSTER', 'TIME'], outcome: 'OUTCOME' }
const MIN_OUTCOME_COLUMNS = 12

/** Wraps each outcome within its column. If long names leave no room for that column, it goes below its row. */
const formatRunTable = (runs: readonly (typeof HEADER)[], columns: number): readonly string[] => {
  const all = [HEADER, ...runs]
  const rows = formatTable(all.map(({ row }) => row))
  const start = rows.reduce((most, row) => Math.max(most, measureColumns(row)), 0) + 2
  return rows.flatMap((row, at) => {
    const outcome = all[at]?.outcome ?? ''
    return start + MIN_OUTCOME_COLUMNS > columns
      ? [row, ...wrapText(outcome, columns, ' '.repeat(8))]
      : wrapText(outcome, columns, row + ' '.repeat(start - measureColumns(row)), ' '.repeat(start))
  })
}

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { terminal } = invocation
  const { store, views, encrypted, notes } = await openRunHistory(invocation)
  // Each journal is read and let go in turn, because all of them may not fit into the memory.
  const runs = store.list()
  const locks = views.flatMap((view) => view.locks)
  if (terminal.format === 'json') {
    const listed = runs.map((run) => toRunListJson(readRunSummary(store, run)))
    terminal.json({ schema: 'kdr/runs/1', runs: listed, encrypted, notes })
    return 'ok'
  }

  if (runs.length === 0) terminal.err(notes.length + locks.length === 0 ? 'No runs yet.' : 'No runs that kdr can read.')
  const listed = runs.map((run) => describeListedRun(readRunSummary(store, run)))
  if (listed.length > 0) printLines(terminal, formatRunTable(listed, terminal.columns))
  for (const { run, unreadable } of listed)
    if (unreadable !== null) printWrapped(terminal, `Skipped: ${run}: ${unreadable}`)

  const open = listed.find(({ advice }) => advice !== null)?.advice
  if (open) terminal.err(open)
  // A colleague's run may hold a lock in the store although kdr has no journal of it to list.
  const unlisted = locks.filter(({ holder }) => !runs.includes(holder.run))
  for (const line of new Set(unlisted.map(describeTeamLock))) printWrapped(terminal, line)
  return 'ok'
}

// kdr runs list: prints all runs, newest first.
import type { ExitName } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { describeRunResult, getRunKind, hasObjectives, hasVerifiedRecovery } from '../../../report/journal-summary.ts'
import { defineCommand, type Invocation } from '../../invocation.ts'
import { formatDurationSeconds } from '../../output/run-messages.ts'
import { formatTable, printLines, printWrapped } from '../../output/text.ts'
import { describeUnreadableRun, isResumable, listRunSummaries, type RunSummary } from '../../run/history.ts'
import { openLocalState } from '../../wiring/world.ts'

export const spec = defineCommand({ examples: ['kdr runs list'] })

const formatRunResult = (summary: RunSummary): string => {
  const { state, finished, lines } = summary
  const text = state === 'finished' && finished !== null ? describeRunResult(lines, finished) : state
  return isResumable(summary) ? `${text}, can be resumed` : text
}

export const toRunListJson = (summary: RunSummary) => {
  const { started, finished } = summary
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
    result: formatRunResult(summary),
    exitCode: finished?.exitCode ?? null,
    rtoSeconds: finished?.rtoSeconds ?? null,
    rpoRecords: finished?.rpoRecords ?? null,
    rpoSeconds: finished?.rpoSeconds ?? null,
    lossAccepted: finished?.lossAccepted ?? [],
    resumable: isResumable(summary),
    path: summary.path,
  }
}

const formatRto = ({ state, started, finished }: RunSummary): string => {
  const isTimed =
    state === 'finished' && started !== null && hasObjectives(getRunKind(started)) && hasVerifiedRecovery(finished)
  return isTimed ? formatDurationSeconds(finished?.rtoSeconds ?? 0) : '-'
}

/** The end of the id, which is enough to name the run. */
const shortenRunId = (run: string): string => /^\d{8}-\d{6}-.+-([0-9a-f]{6})$/.exec(run)?.[1] ?? run

export const run = async ({ env, terminal }: Invocation): Promise<ExitName> => {
  const { store } = await openLocalState(env)
  const runs = listRunSummaries(store)
  if (terminal.format === 'json') {
    terminal.json({ schema: 'kdr/runs/1', runs: runs.map(toRunListJson) })
    return 'ok'
  }
  if (runs.length === 0) terminal.err('No runs yet.')
  const rows = runs.map((summary) => [
    shortenRunId(summary.run),
    summary.started?.at.slice(0, 16).replace('T', ' ') ?? '?',
    summary.started?.scenario ?? '?',
    summary.started?.cluster ?? '?',
    formatRto(summary),
    formatRunResult(summary),
  ])
  if (rows.length > 0)
    printLines(terminal, formatTable([['RUN', 'STARTED (UTC)', 'SCENARIO', 'CLUSTER', 'RTO', 'OUTCOME'], ...rows]))
  for (const summary of runs) {
    const why = describeUnreadableRun(summary)
    if (why !== null) printWrapped(terminal, `Skipped: ${summary.run}: ${why}`)
  }
  const open = runs.find(isResumable)
  if (open !== undefined) terminal.err(`Unfinished: kdr runs resume ${shellQuote(open.run)}`)
  return 'ok'
}

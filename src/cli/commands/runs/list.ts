// kdr runs list: prints all runs, newest first.
import type { Exit } from '../../../errors.ts'
import { shellWord } from '../../../model/shell-word.ts'
import { hasObjectives, hasVerified, kindOf, resultWords } from '../../../report/result.ts'
import type { Invocation } from '../../invocation.ts'
import { table, wrap } from '../../output/text.ts'
import { duration } from '../../output/words.ts'
import { allRuns, type RunSummary, resumable, whyUnreadable } from '../../run/past-runs.ts'
import { openKeeping } from '../../wiring/open-world.ts'

const resultOf = (summary: RunSummary): string => {
  const { state, finished, lines } = summary
  const words = state === 'finished' && finished !== null ? resultWords(lines, finished) : state
  return resumable(summary) ? `${words}, can be resumed` : words
}

export const rowOf = (summary: RunSummary) => {
  const { started, finished } = summary
  return {
    run: summary.run,
    scenario: started?.scenario ?? null,
    kind: started === null ? null : kindOf(started),
    cluster: started?.cluster ?? null,
    platform: started?.platform ?? null,
    mode: started?.mode ?? null,
    startedAt: started?.at ?? null,
    finishedAt: finished?.at ?? null,
    state: summary.state,
    outcome: finished?.outcome ?? null,
    result: resultOf(summary),
    exitCode: finished?.exitCode ?? null,
    rtoSeconds: finished?.rtoSeconds ?? null,
    rpoRecords: finished?.rpoRecords ?? null,
    rpoSeconds: finished?.rpoSeconds ?? null,
    lossAccepted: finished?.lossAccepted ?? [],
    resumable: resumable(summary),
    path: summary.path,
  }
}

const rtoOf = ({ state, started, finished }: RunSummary): string => {
  const isTimed = state === 'finished' && started !== null && hasObjectives(kindOf(started)) && hasVerified(finished)
  return isTimed ? duration(finished?.rtoSeconds ?? 0) : '-'
}

/** The end of the id, which is enough to name the run. */
const shortId = (run: string): string => /^\d{8}-\d{6}-.+-([0-9a-f]{6})$/.exec(run)?.[1] ?? run

export const run = async ({ env, terminal }: Invocation): Promise<Exit> => {
  const { store } = await openKeeping(env)
  const runs = allRuns(store)
  if (terminal.format === 'json') {
    terminal.json({ schema: 'kdr/runs/1', runs: runs.map(rowOf) })
    return 'ok'
  }
  if (runs.length === 0) terminal.err('No runs yet.')
  const rows = runs.map((summary) => [
    shortId(summary.run),
    summary.started?.at.slice(0, 16).replace('T', ' ') ?? '?',
    summary.started?.scenario ?? '?',
    summary.started?.cluster ?? '?',
    rtoOf(summary),
    resultOf(summary),
  ])
  if (rows.length > 0) for (const line of table([['RUN', 'STARTED (UTC)', 'SCENARIO', 'CLUSTER', 'RTO', 'OUTCOME'], ...rows])) terminal.out(line)
  for (const summary of runs) {
    const why = whyUnreadable(summary)
    if (why !== null) terminal.err(...wrap(`Skipped: ${summary.run}: ${why}`, terminal.columns, '', '  '))
  }
  const open = runs.find(resumable)
  if (open !== undefined) terminal.err(`Unfinished: kdr runs resume ${shellWord(open.run)}`)
  return 'ok'
}

// kdr runs report [run]: drafts the lessons-learned page of a run from its journal, as Markdown, JSON or one HTML file.
import { writeFileSync } from 'node:fs'
import { mapStrings } from '../../../engine/codec.ts'
import { type Exit, KdrError, usage, wordsOf } from '../../../errors.ts'
import { achievedIn } from '../../../judgement/health/achieved.ts'
import { shellWord } from '../../../model/shell-word.ts'
import type { RunStore } from '../../../ports/run-store.ts'
import { htmlOf } from '../../../report/html/page.ts'
import { markdownOf } from '../../../report/markdown.ts'
import { reportOf } from '../../../report/report.ts'
import { hasObjectives, kindOf } from '../../../report/result.ts'
import type { Report } from '../../../report/types.ts'
import { type Invocation, optionNumber, optionText } from '../../invocation.ts'
import { goOnWith } from '../../output/words.ts'
import { allRuns, namedRun, pastOf, type RunSummary, resumable, summarise, whyUnreadable } from '../../run/past-runs.ts'
import { openKeeping } from '../../wiring/open-world.ts'

/** The run that was named; otherwise the latest recovery or restore, not the verification or the call after it; otherwise the latest run. No copy. Throws `run-not-found`. */
export const chosenRun = (store: RunStore, named: string | undefined): RunSummary => {
  if (named !== undefined) return summarise(store, namedRun(store, named))
  let other: RunSummary | null = null
  for (const run of store.list()) {
    const summary = summarise(store, run)
    if (summary.copyOf !== null) continue
    if (summary.started === null || hasObjectives(kindOf(summary.started))) return summary
    other ??= summary
  }
  if (other !== null) return other
  throw usage('there are no runs yet', 'kdr drill single-broker makes one, on a disposable cluster', 'run-not-found')
}

/** What is left to do, with its command; null: nothing. */
export const nextOf = (summary: RunSummary): string | null => {
  const { started, finished, run } = summary
  if (resumable(summary)) return `Finish the recovery: kdr runs resume ${shellWord(run)}`
  if (started?.platform === 'store' && kindOf(started) !== 'call' && finished?.exitCode !== 0) return goOnWith(started)
  return finished?.hint ?? null
}

/** Runs and drills of the same scenario that ended before this one began. */
const earlierThan = (store: RunStore, { run, started }: RunSummary) => {
  if (started === null || !hasObjectives(kindOf(started))) return null
  const past = allRuns(store)
    .filter((other) => other.run !== run && other.finished !== null && other.finished.at <= started.at)
    .flatMap(pastOf)
  return { runs: achievedIn(past, started.scenario, false), drills: achievedIn(past, started.scenario, true) }
}

const writeHtml = (file: string, text: string): void => {
  try {
    writeFileSync(file, text, { mode: 0o600 })
  } catch (thrown) {
    throw new KdrError(`the report cannot be written to ${file}: ${wordsOf(thrown)}`, {
      code: 'file-unwritable',
      exit: 'usage',
      hint: 'name a file in a folder that exists and may be written',
      cause: thrown,
    })
  }
}

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { args, env, terminal } = invocation
  const { store } = await openKeeping(env)
  const summary = chosenRun(store, args[0])
  const drafted = reportOf({
    ...summary,
    unreadable: whyUnreadable(summary),
    detected: optionNumber(invocation, 'detected'),
    earlier: earlierThan(store, summary),
    next: nextOf(summary),
  })
  // Before any markup is added: that could split a secret, which would then no longer be found.
  const report = mapStrings(drafted, terminal.redact) as Report
  const file = optionText(invocation, 'html')
  if (file !== undefined) writeHtml(file, htmlOf(report))
  if (terminal.format === 'json') terminal.json(report)
  else if (file === undefined) terminal.out(...markdownOf(report))
  else terminal.err(`Wrote ${file}`)
  return summary.broken === null ? 'ok' : 'corrupt'
}

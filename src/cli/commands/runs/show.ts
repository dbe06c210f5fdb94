// kdr runs show [run]: prints the timeline of a run from its journal.

import type { JournalLine } from '../../../engine/journal.ts'
import { type Exit, usage } from '../../../errors.ts'
import { guardName } from '../../../model/guards.ts'
import type { Clock } from '../../../ports/clock.ts'
import { type Of, scoreWords } from '../../../report/lines.ts'
import { drillFailureIn, hasSucceeded, outcomeWord } from '../../../report/result.ts'
import { formatDuration, plural } from '../../../units.ts'
import { type Invocation, optionFlag } from '../../invocation.ts'
import { type Style, some, styleFor, wrap } from '../../output/text.ts'
import { duration, endingLines, gateWords, goOnWith, pageWords, sampleWords, usedWords } from '../../output/words.ts'
import { namedRun, type RunSummary, summarise } from '../../run/past-runs.ts'
import type { Terminal } from '../../terminal.ts'
import { openKeeping } from '../../wiring/open-world.ts'
import { rowOf } from './list.ts'

const endWords = (lines: readonly JournalLine[], line: Of<'run.finished'>): string => {
  const evidence = line.examined ? ` (${plural(line.examined.count, line.examined.what)})` : ''
  return `${hasSucceeded(line) ? 'finished' : 'ended'}: ${outcomeWord(lines, line)}, exit ${line.exitCode}${evidence}`
}

/** Nothing if the journal is damaged: its last good line may be the one that was changed. */
const resultLines = ({ started, finished, broken, lines }: RunSummary): readonly string[] => {
  if (finished === null || broken !== null) return []
  const failure = drillFailureIn(lines)
  return ['', ...(failure === null ? [] : [`${scoreWords(failure)}. The run itself said:`]), ...endingLines(finished, started)]
}

/** A journal line as text; null if the lines around it already say the same. */
const words = (lines: readonly JournalLine[], line: JournalLine): string | null => {
  switch (line.type) {
    case 'run.started':
      return `${line.title} started on ${line.cluster} by ${line.actor.user}@${line.actor.host} (${line.mode})`
    case 'run.resumed':
      return `resumed by ${line.actor.user}@${line.actor.host} (${line.mode})${line.reason === null ? '' : `: ${line.reason}`}`
    case 'phase.started':
      return `-- ${line.title}`
    case 'phase.finished':
      return null
    case 'choice.made':
      return `${line.title ?? line.choose}: ${line.because} (${line.branch})`
    case 'gate.asked':
      return `${line.key} ${gateWords(line.gate)}`
    case 'gate.answered':
      return `${line.key} ${line.approved ? 'approved' : 'declined'} by ${line.by}: ${line.answer}`
    case 'guard.refused':
      return `${line.key} ${guardName(line.guard)} ${line.forced ? 'was forced' : 'refused'}: ${line.because}${line.protects.length === 0 ? '' : ` (${some(line.protects)})`}`
    case 'step.intent':
      return `${line.key} begins: ${line.preview.sentence}`
    case 'step.acted':
      return `${line.key} has acted, waiting for the effect`
    case 'step.settled':
      return `${line.key} done in ${duration(line.seconds)}: ${line.detail}${line.proves === null ? '' : ` [proves ${line.proves}]`}`
    case 'step.nothing':
      return `${line.key} nothing to do: ${line.why}`
    case 'step.failed':
      return `${line.key} ${line.kind}: ${line.why}`
    case 'step.skipped':
      return `${line.key} skipped: ${line.reason}`
    case 'failure.answered':
      return `${line.key} ${line.by === 'policy' ? 'without a terminal, kdr' : line.by} chose: ${line.choice}`
    case 'evidence.kept':
      return `kept ${line.file}`
    case 'note':
      return `note: ${line.text}`
    case 'page.begun':
    case 'page.ended':
      return pageWords(line)
    case 'cluster.sampled':
      return sampleWords(line)
    case 'rto.used':
      return usedWords(line)
    case 'run.finished':
      return endWords(lines, line)
    case 'drill.scored':
      return scoreWords(line)
    default:
      // A type that only a newer kdr has.
      return String((line as JournalLine).type)
  }
}

const timeline = (terminal: Terminal, lines: readonly JournalLine[], from = 0): void => {
  const start = Date.parse(lines[0]?.at ?? '')
  for (const line of lines.slice(from)) {
    const text = words(lines, line)
    if (text === null) continue
    const stamp = `${line.at.slice(11, 19)} +${formatDuration(Date.parse(line.at) - start).padStart(11)}  `
    terminal.out(...wrap(text, terminal.columns, stamp, ' '.repeat(stamp.length)))
  }
}

const show = (terminal: Terminal, style: Style, summary: RunSummary, following: boolean): void => {
  const { started, finished, torn, broken } = summary
  terminal.out(style.bold(`${summary.run}${started === null ? '' : `: ${started.title} on ${started.cluster}`}`))
  terminal.out(`${started?.at.slice(0, 10) ?? ''} (times are UTC); journal and evidence: ${summary.path}`)
  timeline(terminal, summary.lines)
  if (torn) terminal.out(style.yellow('A crash cut off the last line of the journal. The change in that line did not happen.'))
  if (broken !== null) terminal.out(style.red(`The journal is damaged from here on: ${broken}.`))
  if (finished !== null) for (const line of resultLines(summary)) terminal.out(line)
  else if (summary.copyOf !== null) terminal.out(`This is a copy of run ${summary.copyOf}; kdr cannot resume a copy.`)
  else if (broken === null && started !== null && !following) terminal.out(`Unfinished: ${goOnWith(started)}`)
}

const LOOK = 500

/** Prints new lines of the journal until the run has ended. */
const follow = async (summarised: () => RunSummary, from: RunSummary, { terminal, interruption }: Invocation, clock: Clock): Promise<RunSummary> => {
  let now = from
  while (now.state === 'unfinished') {
    await clock.sleep(LOOK, interruption.signal)
    const next = summarised()
    if (terminal.format === 'ndjson') for (const line of next.lines.slice(now.lines.length)) terminal.json(line)
    else timeline(terminal, next.lines, now.lines.length)
    now = next
  }
  return now
}

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { args, env, terminal } = invocation
  const { store, clock } = await openKeeping(env)
  const following = optionFlag(invocation, 'follow')
  if (following && terminal.format === 'json') throw usage('--follow cannot be used with --output json', 'use --output ndjson: it prints a line for each event')
  const id = args[0] === undefined ? undefined : namedRun(store, args[0])
  const chosen = id ?? store.list().find((run) => summarise(store, run).copyOf === null)
  if (chosen === undefined) throw usage('there are no runs yet', 'kdr diagnose, then kdr recover', 'run-not-found')
  const summary = summarise(store, chosen)
  if (terminal.format === 'ndjson') for (const line of summary.lines) terminal.json(line)
  else if (terminal.format === 'json')
    terminal.json({ schema: 'kdr/runs/1', ...rowOf(summary), torn: summary.torn, broken: summary.broken, timeline: summary.lines })
  else show(terminal, await styleFor(terminal), summary, following)
  if (following && summary.state === 'unfinished') {
    const ended = await follow(() => summarise(store, chosen), summary, invocation, clock)
    if (terminal.format === 'text') for (const line of resultLines(ended)) terminal.out(line)
    return ended.broken === null ? 'ok' : 'corrupt'
  }
  return summary.broken === null ? 'ok' : 'corrupt'
}

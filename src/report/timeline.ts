// The run as a page tells it: what was found, what was changed, what took long, who was called. `kdr runs show` has every line.
import type { JournalLine } from '../engine/journal.ts'
import { isHarmless } from '../engine/step.ts'
import { guardName } from '../model/guards.ts'
import { detailOf, findingsOf } from './cause.ts'
import { capital, deliveryWords, duration, isA, type Of, scoreWords, secondsBetween, stepName, troubleOf, withTime } from './lines.ts'
import type { Moment } from './types.ts'

/** A step that only looks is worth a line if it took this share of the run, and this many seconds. */
const LONG = { share: 0.05, seconds: 5 }

const MODES: Readonly<Record<string, string>> = { interactive: '', scripted: ' unattended', drill: ' as a drill' }

/** `ada@laptop resumed the run unattended` */
const didWords = ({ actor, mode }: Of<'run.started'> | Of<'run.resumed'>, did: string): string =>
  `${actor.user}@${actor.host} ${did}${MODES[mode] ?? `, ${mode}`}`

const isLong = (lines: readonly JournalLine[], seconds: number): boolean =>
  seconds >= Math.max(LONG.seconds, LONG.share * secondsBetween(lines[0]?.at ?? '', lines.at(-1)?.at ?? ''))

/** What became of a change: the next line that says so about the same step. */
const resultOf = (lines: readonly JournalLine[], { seq, key }: Of<'step.intent'>): string => {
  const next = lines.slice(seq + 1).find((line): line is Of<'step.settled' | 'step.failed'> => isA('step.settled', 'step.failed')(line) && line.key === key)
  if (next === undefined) return 'the journal does not say whether it worked'
  return next.type === 'step.settled' ? withTime(next) : `failed: ${next.why}`
}

/** Tests that touch only what kdr made for them. */
const isQuiet = ({ effect }: Of<'step.settled'> | Of<'step.intent'>): boolean => effect !== 'read' && isHarmless(effect)

/** The line of the change itself has told its first result. */
const isTold = (lines: readonly JournalLine[], { seq, key }: Of<'step.settled' | 'step.failed'>): boolean => {
  const before = lines.slice(0, seq).findLast((each): each is Of<'step.intent' | 'step.failed'> => isA('step.intent', 'step.failed')(each) && each.key === key)
  return before?.type === 'step.intent' && !isQuiet(before)
}

/** Some findings begin with a word of their own: `down: broker 2`. */
const foundWords = (detail: string): string => (/^[a-z ]+: /.test(detail) ? capital(detail) : `Found: ${detail}`)

const settledWords = (lines: readonly JournalLine[], findings: ReturnType<typeof findingsOf>, line: Of<'step.settled'>): string | null => {
  if (isQuiet(line)) return null
  if (line.effect !== 'read') return isTold(lines, line) ? null : `${stepName(lines, line)}: ${withTime(line)}`
  if (findings.get(line.step)?.seq === line.seq) return foundWords(detailOf(line))
  const name = stepName(lines, line)
  return line.proves !== null || isLong(lines, line.seconds) ? `${name}: ${withTime(line)}` : null
}

/** Every failure, except one that a change above has already told. */
const failedWords = (lines: readonly JournalLine[], line: Of<'step.failed'>): string | null =>
  isTold(lines, line) ? null : `Failed: ${troubleOf(lines, line)}`

/** The reason, unless a step has just given it. */
const endOf = (lines: readonly JournalLine[], { seq, why, outcome }: Of<'run.finished'>): string =>
  lines.slice(0, seq).some((line) => line.type === 'step.failed' && line.why === why) ? outcome : why

/** null: the page needs no line for it. */
const wordsOf = (lines: readonly JournalLine[], findings: ReturnType<typeof findingsOf>, line: JournalLine): string | null => {
  switch (line.type) {
    case 'run.started':
      return `${didWords(line, 'started kdr')}: ${line.title}`
    case 'run.resumed':
      return `${didWords(line, 'resumed the run')}${line.reason === null ? '' : `: ${line.reason}`}`
    case 'step.intent':
      return isQuiet(line) ? null : `${capital(line.preview.sentence)}: ${resultOf(lines, line)}`
    case 'step.settled':
      return settledWords(lines, findings, line)
    case 'step.failed':
      return failedWords(lines, line)
    case 'step.skipped':
      return `${stepName(lines, { step: line.step, key: line.key })} was skipped: ${line.reason}`
    case 'gate.answered':
      return line.approved ? null : `${stepName(lines, line)} was declined`
    case 'guard.refused':
      return line.forced ? `The guard ${guardName(line.guard)} was overridden: ${line.because}` : null
    case 'page.ended':
      return `kdr ${deliveryWords(line)}`
    case 'drill.scored':
      return scoreWords(line)
    case 'rto.used':
      return line.percent < 100 ? `${line.percent} % of the time target was used` : `The time target of ${duration(line.rtoTargetSeconds)} was missed`
    case 'note':
      return capital(line.text)
    case 'run.finished':
      return `The run ended: ${endOf(lines, line)}`
    default:
      return null
  }
}

export const timelineOf = (lines: readonly JournalLine[]): readonly Moment[] => {
  const findings = findingsOf(lines)
  return lines.flatMap((line) => {
    const text = wordsOf(lines, findings, line)
    return text === null ? [] : [{ at: line.at, seconds: secondsBetween(lines[0]?.at ?? line.at, line.at), text }]
  })
}

// Where the time of a run went: its phases, the target, the questions to the operator, and the time in which kdr did not run.
import type { JournalLine } from '../engine/journal.ts'
import { isA, type Of, secondsBetween } from './lines.ts'
import { hasVerified } from './result.ts'
import type { Budget, PhaseTime, Sample } from './types.ts'

/** A crash writes no end. A phase ends at the latest with the last line before kdr was started again. */
export const phasesOf = (lines: readonly JournalLine[]): readonly PhaseTime[] => {
  const start = lines[0]?.at ?? ''
  const phases = new Map<string, { title: string; spans: { from: number; to: number }[] }>()
  const open = new Map<string, number>()
  const close = (phase: string, to: number): void => {
    const from = open.get(phase)
    if (from !== undefined) phases.get(phase)?.spans.push({ from, to: Math.max(from, to) })
    open.delete(phase)
  }
  let last = 0
  for (const line of lines) {
    const now = secondsBetween(start, line.at)
    if (line.type === 'run.resumed' || line.type === 'run.finished')
      for (const phase of [...open.keys()]) close(phase, line.type === 'run.finished' ? now : last)
    if (line.type === 'phase.started') {
      if (!phases.has(line.phase)) phases.set(line.phase, { title: line.title, spans: [] })
      open.set(line.phase, now)
    }
    if (line.type === 'phase.finished') close(line.phase, now)
    last = now
  }
  for (const phase of [...open.keys()]) close(phase, last)
  return [...phases].map(([phase, { title, spans }]) => ({ phase, title, spans }))
}

/** The journal begins with the first numbers. If they came late, the run could not see any before. */
const LATE = 3

export const samplesOf = (lines: readonly JournalLine[]): readonly Sample[] => {
  const start = lines[0]?.at ?? ''
  const samples = lines.filter(isA('cluster.sampled')).map(({ at, partitions = null, underReplicated, leaderless, consumerLag }) => {
    return { at, seconds: secondsBetween(start, at), partitions, underReplicated, leaderless, consumerLag }
  })
  const blind = { at: start, seconds: 0, partitions: null, underReplicated: null, leaderless: null, consumerLag: null }
  return (samples[0]?.seconds ?? 0) > LATE ? [blind, ...samples] : samples
}

/** From each question to its answer, if a person gave it. */
const answersOf = (lines: readonly JournalLine[]): number => {
  let asked: string | null = null
  let waited = 0
  for (const line of lines) {
    if (line.type === 'gate.asked' || line.type === 'step.failed') asked = line.at
    if ((line.type === 'gate.answered' || line.type === 'failure.answered') && line.by === 'operator' && asked !== null)
      waited += secondsBetween(asked, line.at)
  }
  return waited
}

/** From the last line before a resume until kdr went on. */
const interruptedOf = (lines: readonly JournalLine[]): number =>
  lines.reduce((sum, line, at) => (line.type === 'run.resumed' ? sum + secondsBetween(lines[at - 1]?.at ?? line.at, line.at) : sum), 0)

/** What counts towards the time target: until the recovery was verified, otherwise the time so far. */
export const budgetOf = (lines: readonly JournalLine[], started: Of<'run.started'>, finished: Of<'run.finished'> | null): Budget => {
  const rto = hasVerified(finished) ? (finished?.rtoSeconds ?? null) : null
  return {
    targetSeconds: started.rtoTargetSeconds,
    usedSeconds: rto ?? secondsBetween(started.at, (finished ?? lines.at(-1) ?? started).at),
    verified: rto !== null,
    answersSeconds: answersOf(lines),
    interruptedSeconds: interruptedOf(lines),
  }
}

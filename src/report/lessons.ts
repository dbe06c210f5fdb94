// First drafts of what to learn from a run: contributing factors, detection gaps, action items and prevention. Each one follows from the
// journal. People know more, so the page leaves room for their own.
import type { JournalLine } from '../engine/journal.ts'
import { guardName } from '../model/guards.ts'
import { capital, duration, isA, secondsBetween, stepName, troubleOf } from './lines.ts'
import { hasObjectives } from './result.ts'
import type { Report } from './types.ts'

type Draft = Omit<Report, 'factors' | 'detectionGaps' | 'actions' | 'prevention'>

const unique = (texts: readonly string[]): readonly string[] => [...new Set(texts)]

/** What was already wrong, as the run noted it before it changed anything; null: nothing. */
const before = (lines: readonly JournalLine[]): string | null => {
  const noted = lines.filter(isA('step.settled')).find(({ step }) => step === 'note-before')
  return noted === undefined || noted.detail === 'no other problem' ? null : noted.detail
}

const skippedIn = (lines: readonly JournalLine[]): readonly string[] => unique(lines.filter(isA('step.skipped')).map((line) => stepName(lines, line)))

export const factorsOf = (lines: readonly JournalLine[], { budget }: Draft): readonly string[] => {
  const earlier = before(lines)
  const refused = lines
    .filter(isA('guard.refused'))
    .map(({ guard, because, forced }) => `The guard ${guardName(guard)} ${forced ? 'was overridden' : 'refused'}: ${because}`)
  const failed = lines.filter(isA('step.failed')).filter(({ kind }) => kind !== 'refused')
  return [
    ...(earlier === null ? [] : [`Already wrong before the run: ${earlier}`]),
    ...unique(refused),
    ...unique(failed.map((line) => `Failed: ${troubleOf(lines, line)}`)),
    ...(budget !== null && budget.interruptedSeconds > 0 ? [`kdr was stopped or crashed, and did not run for ${duration(budget.interruptedSeconds)}`] : []),
    ...(budget !== null && budget.answersSeconds >= 30 ? [`kdr waited ${duration(budget.answersSeconds)} for answers`] : []),
  ]
}

/** Logs that could not be saved. An empty log hides nothing. */
const lostLogs = (lines: readonly JournalLine[]): readonly string[] =>
  lines.filter(isA('step.settled')).flatMap(({ target }) => {
    const missing = typeof target === 'object' && target !== null && 'missing' in target && 'files' in target ? target.missing : []
    return Array.isArray(missing) ? missing.filter((name): name is string => typeof name === 'string' && !name.endsWith('(empty)')) : []
  })

/** From the first alert until kdr was started; null: people have not given the time of the alert. */
const delayOf = ({ detectedAt, startedAt }: Draft): number | null => (detectedAt === null || startedAt === null ? null : secondsBetween(detectedAt, startedAt))

export const gapsOf = (lines: readonly JournalLine[], draft: Draft): readonly string[] => {
  const late = delayOf(draft)
  const logs = lostLogs(lines)
  const unseen = lines.filter(isA('step.failed')).filter(({ kind }) => kind === 'unknown')
  return [
    ...(late === null ? [] : [`${duration(late)} passed from the first alert until kdr was started`]),
    ...(logs.length === 0 ? [] : [`These logs could not be saved: ${logs.join(', ')}`]),
    ...unique(unseen.map(({ why }) => `kdr could not see enough: ${why}`)),
    ...lines.filter(isA('note')).flatMap(({ text }) => (text.startsWith('no survey was saved') ? [capital(text)] : [])),
  ]
}

/** The longest part of the run. */
const longest = ({ phases }: Draft): { readonly title: string; readonly seconds: number } | undefined =>
  phases.map(({ title, spans }) => ({ title, seconds: spans.reduce((sum, { from, to }) => sum + to - from, 0) })).sort((a, b) => b.seconds - a.seconds)[0]

const processActions = (draft: Draft): readonly string[] => {
  const { budget, loss } = draft
  if (budget === null || !hasObjectives(draft.kind)) return []
  const most = longest(draft)
  const late = budget.usedSeconds > budget.targetSeconds
  return [
    ...(late && most !== undefined ? [`Shorten the recovery: the phase “${most.title}” took ${duration(most.seconds)}`] : []),
    ...(budget.answersSeconds >= 30 ? [`Agree on who answers kdr at night: it waited ${duration(budget.answersSeconds)}`] : []),
    ...((loss?.records ?? 0) > 0 || (loss?.seconds ?? 0) > 0 ? ['Back up more often, so that fewer records can be lost'] : []),
  ]
}

const monitoringActions = (delay: number | null): readonly string[] => {
  if (delay === null) return ['Find out which alert reported this failure, and when. If none did, add one']
  return delay < 300 ? [] : [`Make sure that alerts reach the on-call engineer sooner: ${duration(delay)} passed until the recovery began`]
}

export const actionsOf = (lines: readonly JournalLine[], draft: Draft, next: string | null): Report['actions'] => {
  const earlier = before(lines)
  return {
    immediate: [
      ...(next === null ? [] : [next]),
      ...(draft.cause.text === null ? [] : [`Find out why this happened: ${draft.cause.text}`]),
      ...(earlier === null ? [] : [`Repair what was wrong before the run: ${earlier}`]),
      ...skippedIn(lines).map((name) => `Do what was skipped: ${name}`),
    ],
    process: processActions(draft),
    monitoring: monitoringActions(delayOf(draft)),
  }
}

export const preventionOf = ({ earlier, scenario, kind }: Draft): Report['prevention'] => {
  const drills = earlier?.drills.runs ?? 0
  return {
    infrastructure: [],
    automation: [],
    training:
      kind === 'recovery'
        ? [`Practise this recovery every month: kdr drill ${scenario} (${drills === 0 ? 'no earlier drill' : `${drills} so far`} on this machine)`]
        : [],
  }
}

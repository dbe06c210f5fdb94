// The order and the words of the page, once for Markdown and HTML: the headings are those of the runbook's template.
import type { Achieved } from '../judgement/health/achieved.ts'
import { plural } from '../units.ts'
import { duration, offset, secondsBetween } from './lines.ts'
import { hasObjectives } from './result.ts'
import { highest, peakOf, rowsOf } from './samples.ts'
import type { Budget, Loss, Report } from './types.ts'

type Cells = readonly string[]

type Picture = 'budget' | 'phases' | 'partitions'

interface Table {
  readonly title: string
  /** null: names and values. An empty value is for people to fill in. */
  readonly head: Cells | null
  readonly rows: readonly Cells[]
}

export type Block =
  | { readonly kind: 'heading'; readonly level: 2 | 3; readonly text: string }
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'notice' | 'list'; readonly items: Cells }
  | ({ readonly kind: 'table' } & Table)
  /** HTML draws it. The table says the same, for Markdown and for people who cannot see the picture. */
  | { readonly kind: 'picture'; readonly picture: Picture; readonly table: Table }
  /** Action items, with room for an owner, a date, and more items. */
  | { readonly kind: 'actions'; readonly title: string; readonly items: Cells }
  /** Room for what only people know. */
  | { readonly kind: 'room'; readonly for: string }

const heading = (level: 2 | 3, text: string): Block => ({ kind: 'heading', level, text })

/** `2026-12-24 03:20:05 UTC` */
export const stampOf = (at: string): string => `${at.slice(0, 10)} ${at.slice(11, 19)} UTC`

/** Only the time on the day when the run began. */
const clockOf = (at: string, { startedAt }: Report): string =>
  at.slice(0, 10) === startedAt?.slice(0, 10) ? at.slice(11, 19) : `${at.slice(0, 10)} ${at.slice(11, 19)}`

const figures = ({ runs, recovered, rtoSeconds }: Achieved, one: string): string => {
  if (runs === 0) return 'none on this machine'
  const times = rtoSeconds === null ? '' : `; last ${duration(rtoSeconds.last)}, median ${duration(rtoSeconds.median)}, worst ${duration(rtoSeconds.worst)}`
  return `${recovered === runs ? plural(runs, one) : `${recovered} of ${plural(runs, one)} recovered`}${times}`
}

const lostWords = ({ records, seconds }: Loss): string => {
  const found = [...(records ? [`${records}`] : []), ...(seconds ? [`the records of ${duration(seconds)}`] : [])]
  if (found.length > 0) return found.join(', ')
  return records === null && seconds === null ? 'not known' : 'none'
}

const lossWords = (loss: Loss): string => {
  const { targetRecords, targetSeconds, accepted } = loss
  const target = targetSeconds === null ? `at most ${targetRecords ?? 0}` : `at most those of ${duration(targetSeconds)}`
  return `${lostWords(loss)}; target: ${target}${accepted.length === 0 ? '' : `; loss accepted for ${accepted.includes('all') ? 'every partition of the backup' : accepted.join(', ')}`}`
}

const usedWords = ({ state }: Report, { usedSeconds, verified }: Budget): string => {
  if (verified) return duration(usedSeconds)
  return state === 'finished' ? `not recovered; the run ended after ${duration(usedSeconds)}` : `${duration(usedSeconds)} so far`
}

const factsOf = (report: Report): readonly Cells[] => {
  const { budget, loss, earlier, detectedAt, startedAt, resolvedAt } = report
  const cluster = ['Cluster', `${report.cluster ?? 'not known'}${report.platform === null ? '' : ` (${report.platform})`}`]
  if (startedAt !== null && !hasObjectives(report.kind)) return [cluster, ['Started', stampOf(startedAt)], ['Run', report.run]]
  return [
    ...(report.cause.text === null ? [] : [['What failed', report.cause.text]]),
    cluster,
    ['First alert', detectedAt === null ? '' : stampOf(detectedAt)],
    ['Recovery started', startedAt === null ? 'not known' : stampOf(startedAt)],
    ['Recovery verified', resolvedAt === null ? 'no' : stampOf(resolvedAt)],
    ...(detectedAt === null || resolvedAt === null ? [] : [['From alert to recovery', duration(secondsBetween(detectedAt, resolvedAt))]]),
    ...(budget === null ? [] : [['Recovery time (RTO)', `${usedWords(report, budget)}; target: ${duration(budget.targetSeconds)}`]]),
    ...(loss === null ? [] : [['Records lost (RPO)', lossWords(loss)]]),
    ...(earlier === null
      ? []
      : [
          ['Earlier runs', figures(earlier.runs, 'run')],
          ['Earlier drills', figures(earlier.drills, 'drill')],
        ]),
    ['Run', report.run],
  ]
}

const timeWords = ({ budget }: Report): string => {
  if (budget === null) return ''
  const parts = [
    ...(budget.answersSeconds >= 1 ? [`kdr waited ${duration(budget.answersSeconds)} for answers.`] : []),
    ...(budget.interruptedSeconds >= 1 ? [`kdr did not run for ${duration(budget.interruptedSeconds)}.`] : []),
  ]
  return parts.join(' ')
}

const phaseRows = ({ phases }: Report): readonly Cells[] =>
  phases.map(({ title, spans }) => [title, duration(spans.reduce((sum, { from, to }) => sum + to - from, 0))])

const sampleTable = ({ samples }: Report): Table => {
  const columns = highest(samples, 'consumerLag') === null ? 3 : 4
  return {
    title: 'Partitions and consumers over the run',
    head: ['After', 'Lack replicas', 'Without a leader', 'Consumer lag'].slice(0, columns),
    rows: rowsOf(samples).map((cells) => cells.slice(0, columns)),
  }
}

/** What happened, and what the run has seen. */
const timeline = (report: Report): readonly Block[] => {
  const rows = report.timeline.map(({ at, seconds, text }) => [clockOf(at, report), offset(seconds), text])
  return [heading(2, 'Incident timeline'), { kind: 'table', title: 'What happened', head: ['Time (UTC)', 'After', 'What happened'], rows }]
}

const phases = (report: Report): readonly Block[] => {
  if (report.phases.length === 0) return []
  const time = timeWords(report)
  return [
    heading(3, 'Where the time went'),
    { kind: 'picture', picture: 'phases', table: { title: 'Time of each phase', head: ['Phase', 'Time'], rows: phaseRows(report) } },
    ...(time === '' ? [] : [{ kind: 'text', text: time } as const]),
  ]
}

const partitions = (report: Report): readonly Block[] => [
  heading(3, 'Partitions and consumers'),
  { kind: 'text', text: peakOf(report.samples) },
  ...(report.samples.length === 0 ? [] : [{ kind: 'picture', picture: 'partitions', table: sampleTable(report) } as const]),
]

const decisions = (report: Report): readonly Block[] => {
  if (report.decisions.length === 0) return []
  const rows = report.decisions.map(({ at, what, who, why }) => [clockOf(at, report), what, who, why ?? ''])
  return [heading(3, 'Decisions'), { kind: 'table', title: 'Decisions', head: ['Time (UTC)', 'Decision', 'Who', 'Why'], rows }]
}

const listOr = (items: Cells, room: string): readonly Block[] => [
  ...(items.length === 0 ? [] : [{ kind: 'list', items } as const]),
  { kind: 'room', for: room },
]

/** A run that was refused, for example, ends before it finds a cause. */
const causeWords = ({ cause, why }: Report): string => {
  const text = cause.text ?? `The journal does not name a cause${why === null ? '' : `. The run ended: ${why}`}`
  return `${text.replace(/\.$/, '')}.`
}

const analysis = (report: Report): readonly Block[] => {
  const { cause, factors, detectionGaps } = report
  return [
    heading(2, 'Root cause analysis'),
    heading(3, 'Primary cause'),
    { kind: 'text', text: causeWords(report) },
    ...(cause.evidence.length === 0 ? [] : [{ kind: 'list', items: cause.evidence } as const]),
    ...(cause.files.length === 0 ? [] : [{ kind: 'text', text: `Evidence in the folder of the run: ${cause.files.join(', ')}.` } as const]),
    { kind: 'room', for: 'Why did it happen?' },
    heading(3, 'Contributing factors'),
    ...listOr(factors, 'What else contributed?'),
    heading(3, 'Detection gaps'),
    ...listOr(detectionGaps, 'Who noticed it, how, and what should have noticed it earlier?'),
  ]
}

const lessons = ({ actions, prevention }: Report): readonly Block[] => [
  heading(2, 'Action items'),
  { kind: 'actions', title: 'Immediate fixes', items: actions.immediate },
  { kind: 'actions', title: 'Process improvements', items: actions.process },
  { kind: 'actions', title: 'Monitoring enhancements', items: actions.monitoring },
  heading(2, 'Prevention measures'),
  { kind: 'actions', title: 'Infrastructure changes', items: prevention.infrastructure },
  { kind: 'actions', title: 'Automation improvements', items: prevention.automation },
  { kind: 'actions', title: 'Training needs', items: prevention.training },
]

export const titleOf = ({ title, mode }: Report): string => `Lessons learned: ${title}${mode === 'drill' ? ' (drill)' : ''}`

export const blocksOf = (report: Report): readonly Block[] => [
  { kind: 'text', text: report.summary },
  ...(report.missing.length === 0 ? [] : [{ kind: 'notice', items: report.missing } as const]),
  { kind: 'picture', picture: 'budget', table: { title: 'Overview', head: null, rows: factsOf(report) } },
  ...timeline(report),
  ...phases(report),
  ...partitions(report),
  ...decisions(report),
  ...analysis(report),
  ...lessons(report),
]

// The page is about the incident: it draws the outage, and folds what repeats.
import { expect, it } from 'vitest'
import type { StoredJournalEntry } from '../../../src/engine/events.ts'
import type { JournalLine } from '../../../src/engine/journal.ts'
import { renderHtmlReport } from '../../../src/report/html.ts'
import { renderMarkdownReport } from '../../../src/report/page.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { makeRunStarted } from '../../helpers/runs.ts'

/** Of an unfinished run with one line every 20 s. */
const reportOn = (...entries: readonly object[]) => {
  const lines = [makeRunStarted('one'), ...entries].map((entry, seq) => ({
    ...(entry as StoredJournalEntry),
    v: 1,
    prev: '',
    seq,
    at: new Date(Date.UTC(2026, 11, 24, 3, 0, 20 * seq)).toISOString(),
  })) as readonly JournalLine[]
  const given = { torn: false, broken: null, unreadable: null, detected: null, earlier: null, next: null }
  const report = buildIncidentReport({ lines, run: 'one', finished: null, ...given })
  return { report, text: renderMarkdownReport(report).join('\n'), html: renderHtmlReport(report) }
}

const sample = (underReplicated: number | null, outage: boolean) => {
  const counts = { partitions: underReplicated === null ? null : 9, underReplicated, leaderless: underReplicated }
  return { type: 'cluster.sampled', ...counts, consumerLag: 1, outage }
}
const lost = { type: 'step.settled', step: 'check-loss', key: 'check-loss', effect: 'read', detail: 'all lost' }
const open = (...topics: readonly string[]) => ({ ...lost, step: 'open-topics', opened: { topics, groups: [] } })
const ALL_OPEN = { type: 'step.nothing', step: 'require-topics-open', key: 'require-topics-open', why: 'all are open' }
const APPLICATIONS = { ...lost, step: 'start-applications' }

it.each([
  ['no broker ran', [sample(null, true), sample(0, false)], 'outage', 'until 40 s after the start'],
  ['a rebuild opened no topic', [lost, sample(null, false), sample(0, false)], 'outage', 'until its last line'],
  ['a rebuild loaded its topics', [lost, sample(0, false), open('orders'), ALL_OPEN], 'outage', 'until 1 min after'],
  ['an older kdr loaded its topics', [lost, sample(0, false), APPLICATIONS], 'outage', 'until 1 min after'],
  ['an older kdr never saw a lost cluster', [lost], 'outage', 'until its last line'],
  ['kdr could read nothing', [sample(null, false)], 'blind', 'until its last line: they may all have been offline'],
])(
  'marks the period in which %s in the chart of a report, and draws no bar for consumer lag',
  (_, entries, band, until) => {
    const { text, html } = reportOn(...entries)
    expect(text).toContain(
      `${band === 'outage' ? 'Total outage' : 'kdr saw no partition'} from the start of the run ${until}`,
    )
    expect(html.match(/<rect class="(?:outage|blind|consumerLag)" x="[\d.]+%"/g)).toEqual([
      `<rect class="${band}" x="0.000%"`,
    ])
  },
)

it.each([
  [[open('bulk'), open(), ALL_OPEN], 'until 1 min 20 s after the start'],
  [[], 'until its last line'],
])('tells how long the other topics stayed closed after the first ones had opened', (rest, until) => {
  const { text, html } = reportOn(lost, sample(0, false), open('orders'), ...rest)
  expect(text).toContain('until 1 min after the start: no topic was open to clients.')
  expect(text).toContain(`Some topics stayed closed to clients from 1 min ${until}.`)
  expect(text).toContain('| 40 s | 0 | 0 | 1 | all |\n| 1 min | 0 | 0 | 1 | some |')
  expect(html).toContain('<rect class="closed"')
})

it('does not call an upper bound of the lost period a lower bound', () => {
  const { report } = reportOn({ ...lost, lossSeconds: 20, isLossUpperBound: true })
  expect(renderMarkdownReport({ ...report, loss: { ...report.loss!, atLeast: true } }).join('\n')).toContain(
    '| Records lost | the records of at most 20 s, and perhaps older ones;',
  )
})

it("an incident report shows no outage just because the first reading of the cluster's state was slow", () => {
  expect(reportOn(sample(3, false)).text).not.toMatch(/outage|offline/)
})

it('an incident report states an accepted data loss in its summary even before the run has ended', () => {
  const { report } = reportOn({ ...lost, lossSeconds: 90 })
  expect(report.summary).toContain('The records of 1 min 30 s were lost.')
})

it('the timeline of an incident report merges repeated pager messages to the same role into one row, but shows failed messages separately', () => {
  const call = (by: string, why: string | null = null) => ({
    type: 'page.ended',
    role: 'On call',
    by,
    cause: 'waiting',
    delivered: why === null,
    why,
  })
  const note = { type: 'note', text: 'still waiting' }
  const { text, report } = reportOn(
    call('Slack'),
    call('PagerDuty'),
    note,
    note,
    call('Slack', '503'),
    call('PagerDuty'),
  )
  expect(text.split('\n').filter((row) => /call|waiting/.test(row))).toEqual([
    '| 03:00:20 | 20 s | kdr called On call, Slack and PagerDuty (3 messages, the last at 03:02:00) |',
    '| 03:01:00 | 1 min | Still waiting (2 times, the last at 03:01:20) |',
    '| 03:01:40 | 1 min 40 s | kdr could not call On call, Slack: 503 |',
  ])
  expect(report.timeline).toHaveLength(7)
})

it('an incident report merges routine approvals into one row, and shows details only for the approval of a data loss', () => {
  const approve = (key: string, effect: string) => [
    { type: 'gate.asked', step: key, key, gate: { effect, text: [`do ${key}`, `details of ${key}`] } },
    { type: 'gate.answered', step: key, key, approved: true, by: 'operator', answer: 'y' },
  ]
  const { text } = reportOn(
    ...approve('a', 'lose-data'),
    ...approve('b', 'change'),
    ...approve('c', 'restart'),
    ...approve('d', 'delete'),
  )
  expect(text.split('\n').filter((row) => row.endsWith('| u@h |'))).toEqual([
    '| 03:00:40 | Do a. Details of a | u@h |',
    '| 03:01:20 | Do b, and what followed (2 approvals, the last at 03:02:00) | u@h |',
    '| 03:02:40 | Do d | u@h |',
  ])
})

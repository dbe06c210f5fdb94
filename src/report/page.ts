// Defines the order and the text of the report of `kdr runs report`, a page of lessons learned, as a list of blocks,
// and renders these as Markdown. html.ts renders the same blocks as HTML.
import { compact, unique } from '../collections.ts'
import { type AchievedObjectives, STATISTIC_FIGURES } from '../judgement/run-statistics.ts'
import { splitAtCommands } from '../model/command-layout.ts'
import { escapeControlChars, escapeMarkdown } from '../model/escaping.ts'
import { formatAcksLimit } from '../model/loss.ts'
import { formatUtcTime, plural } from '../units.ts'
import {
  capitalizeSentence,
  formatElapsed,
  formatIncidentTime,
  formatSeconds,
  hasObjectives,
  secondsBetween,
} from './journal-summary.ts'
import { formatStepPosition } from './numbered-steps.ts'
import {
  formatSpans,
  type IncidentReport,
  listTimedParts,
  type ReportDecision,
  type ReportLoss,
  type ReportSample,
  type ReportTopic,
  type RtoUsage,
  type TimelineEntry,
} from './report-data.ts'
import { findPeakSample, summarizeSamples, thinSamples } from './samples.ts'

type ReportCells = readonly string[]

export interface ReportTable {
  readonly title: string
  /** The column titles, or null for a table of names and values. An empty value is for people to fill in. */
  readonly head: ReportCells | null
  readonly rows: readonly ReportCells[]
}

export type ReportBlock =
  | { readonly kind: 'heading'; readonly level: 2 | 3; readonly text: string }
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'notice' | 'list'; readonly items: ReportCells }
  | ({ readonly kind: 'table' } & ReportTable)
  /**
   * A chart, which only HTML draws. The table has the same content, for Markdown and for people who cannot see the
   * chart.
   */
  | { readonly kind: 'picture'; readonly picture: 'budget' | 'phases' | 'partitions'; readonly table: ReportTable }
  /** Action items, with blanks for an owner, a date, and more items. */
  | { readonly kind: 'actions'; readonly title: string; readonly items: ReportCells }
  /** A blank for what only people know. */
  | { readonly kind: 'blank'; readonly question: string }

const buildHeading = (level: 2 | 3, text: string): ReportBlock => ({ kind: 'heading', level, text })

/** Formats a time. The date is left out on the day when the run began. */
const formatTimeOfDay = (at: string, { startedAt }: IncidentReport): string =>
  at.slice(0, 10) === startedAt?.slice(0, 10) ? at.slice(11, 19) : `${at.slice(0, 10)} ${at.slice(11, 19)}`

/** Sums up the earlier runs or drills with their recovery times. `noun` is the word for one of them. */
const describeEarlierRuns = ({ runs, recovered, incidentSeconds }: AchievedObjectives, noun: string): string => {
  if (runs === 0) return 'none on this machine'
  const figures =
    incidentSeconds &&
    STATISTIC_FIGURES.map((name) => {
      const isLowerBound = incidentSeconds.bounds?.includes(name) === true
      return `${name} ${formatIncidentTime({ seconds: incidentSeconds[name], isLowerBound })}`
    })
  const times = figures === null ? '' : `; ${figures.join(', ')}`
  return `${recovered === runs ? plural(runs, noun) : `${recovered} of ${plural(runs, noun)} recovered`}${times}`
}

const describeLostAmount = ({ records, seconds, atLeast, isUpperBound }: ReportLoss): string => {
  const period = seconds ? `the records of ${isUpperBound ? 'at most ' : ''}${formatSeconds(seconds)}` : null
  if (records) return compact([`${atLeast ? 'at least ' : ''}${records}`, period]).join(', ')
  // The upper bound is about the period. A shortfall may concern older records.
  if (period !== null && isUpperBound) return `${period}${atLeast ? ', and perhaps older ones' : ''}`
  if (period !== null) return `${atLeast ? 'at least ' : ''}${period}`
  return records === null && seconds === null ? 'not known' : 'none'
}

const describeRpo = (loss: ReportLoss): string => {
  const { targetRecords, targetSeconds, accepted } = loss
  const target =
    targetSeconds === null ? `at most ${targetRecords ?? 0}` : `at most those of ${formatSeconds(targetSeconds)}`
  const summary = `${describeLostAmount(loss)}${formatAcksLimit(loss)}; target: ${target}`
  if (accepted.length === 0) return summary
  const partitions = accepted.includes('all') ? 'every partition' : accepted.join(', ')
  return `${summary}; loss accepted for ${partitions}`
}

const describeRto = ({ state, incidentTime }: IncidentReport, { usedSeconds, verified }: RtoUsage): string => {
  const own = formatSeconds(usedSeconds)
  const both = incidentTime && `${formatIncidentTime(incidentTime)} since the failure (this run: ${own})`
  if (verified) return both ?? own
  if (incidentTime && incidentTime.seconds > usedSeconds) return `not recovered after ${both}`
  return state === 'finished' ? `not recovered; the run ended after ${own}` : `${own} so far`
}

/** Once the incident is over, only its beginning can make its time a lower bound. */
const mayHaveFailedEarlier = ({ incidentTime, verdict, mode }: IncidentReport): boolean =>
  incidentTime?.isLowerBound === true &&
  (verdict?.incident?.over === true || verdict?.deletion !== undefined) &&
  mode !== 'drill'

const buildOverviewRows = (report: IncidentReport): readonly ReportCells[] => {
  const { budget, loss, earlier, detectedAt, resolvedAt, stoppedAt } = report
  const startedAt = report.runs[0]?.startedAt ?? report.startedAt
  const cluster = [
    'Cluster',
    `${report.cluster ?? 'not known'}${report.platform === null ? '' : ` (${report.platform})`}`,
  ]
  if (startedAt !== null && !hasObjectives(report.kind))
    return [cluster, ['Started', formatUtcTime(startedAt)], ['Run', report.run]]
  return compact([
    report.cause.text !== null && ['What failed', report.cause.text],
    cluster,
    report.failedAt !== null && [
      report.mode === 'drill' ? 'Fault injected' : 'First node stopped',
      `${formatUtcTime(report.failedAt)}${mayHaveFailedEarlier(report) ? ' or earlier' : ''}`,
    ],
    report.diedAt !== null && ['Cluster died', formatUtcTime(report.diedAt)],
    ['First alert', detectedAt === null ? '' : formatUtcTime(detectedAt)],
    ['Recovery started', startedAt === null ? 'not known' : formatUtcTime(startedAt)],
    ['Recovery verified', resolvedAt === null ? 'no' : formatUtcTime(resolvedAt)],
    stoppedAt !== null && [
      report.state === 'finished' ? 'Stopped at step' : 'Last seen at step',
      formatStepPosition(stoppedAt),
    ],
    detectedAt !== null &&
      resolvedAt !== null && ['From alert to recovery', formatSeconds(secondsBetween(detectedAt, resolvedAt))],
    budget !== null && [
      'Recovery time',
      `${describeRto(report, budget)}; target: ${formatSeconds(budget.targetSeconds)}`,
    ],
    loss !== null && ['Records lost', describeRpo(loss)],
    earlier !== null && ['Earlier recoveries', describeEarlierRuns(earlier.runs, 'run')],
    earlier !== null && ['Earlier drills', describeEarlierRuns(earlier.drills, 'drill')],
    ['Run', report.run],
  ])
}

const describeIdleTime = ({ budget }: IncidentReport): string => {
  if (budget === null) return ''
  return compact([
    budget.answersSeconds >= 1 && `kdr waited ${formatSeconds(budget.answersSeconds)} for answers.`,
    budget.interruptedSeconds >= 1 && `kdr did not run for ${formatSeconds(budget.interruptedSeconds)}.`,
  ]).join(' ')
}

const buildSampleTable = ({ samples }: IncidentReport): ReportTable => {
  // A column is left out if the run never read it. In an outage without a broker, all partitions lack a leader.
  const hasLag = findPeakSample(samples, 'consumerLag') !== null
  const hasClosedTopics = samples.some(({ closedTopics }) => closedTopics !== undefined)
  const toCells = ({ seconds, underReplicated, leaderless, consumerLag, outage, closedTopics }: ReportSample) =>
    compact([
      formatElapsed(seconds),
      `${underReplicated ?? 'not seen'}`,
      outage && (closedTopics !== 'all' || leaderless === null) ? 'all' : `${leaderless ?? 'not seen'}`,
      hasLag && `${consumerLag ?? 'not seen'}`,
      hasClosedTopics && (closedTopics ?? 'none'),
    ])
  const head = compact([
    'After',
    'Lack replicas',
    'Without a leader',
    hasLag && 'Consumer lag',
    hasClosedTopics && 'Closed topics',
  ])
  return { title: 'Partitions and consumers over the run', head, rows: thinSamples(samples).map(toCells) }
}

type ItemGroup<Item> = readonly [first: Item, ...repeats: Item[]]

/**
 * Groups repeated items. Each item joins the first group for which `repeats` is true, or starts a new one. `repeats`
 * gets the group's first item, the new item, and whether the group is the latest one.
 */
const foldItems = <Item>(
  items: readonly Item[],
  repeats: (first: Item, item: Item, isLast: boolean) => boolean,
): readonly ItemGroup<Item>[] => {
  const groups: [Item, ...Item[]][] = []
  for (const item of items) {
    const group = groups.find(([first], at) => repeats(first, item, at === groups.length - 1))
    if (group === undefined) groups.push([item])
    else group.push(item)
  }
  return groups
}

const formatRepeats = (group: ItemGroup<{ readonly at: string }>, noun: string, report: IncidentReport): string =>
  group.length === 1
    ? ''
    : ` (${plural(group.length, noun)}, the last at ${formatTimeOfDay(group.at(-1)?.at ?? '', report)})`

/**
 * Tells whether two entries share a row: messages to one role always do, and other equal entries if they are adjacent.
 */
const isRepeatedEntry = (first: TimelineEntry, entry: TimelineEntry, isLast: boolean): boolean =>
  first.by === undefined || entry.by === undefined
    ? isLast && first.text === entry.text
    : first.text.replace(`, ${first.by}`, '') === entry.text.replace(`, ${entry.by}`, '')

const buildRunsSection = (report: IncidentReport): readonly ReportBlock[] => {
  if (report.runs.length < 2) return []
  const rows = report.runs.map(({ run, startedAt, result }) => [formatTimeOfDay(startedAt, report), run, result])
  return [
    buildHeading(2, 'Runs of this incident'),
    { kind: 'table', title: 'Runs', head: ['Started (UTC)', 'Run', 'Result'], rows },
  ]
}

const buildTimelineSection = (report: IncidentReport): readonly ReportBlock[] => {
  const isNumbered = report.steps.length > 0
  const rows = foldItems(report.timeline, isRepeatedEntry).map((group) => {
    const [{ at, seconds, text, by, number }] = group
    // `by` is the service that carried a message. The row of a group of messages names all their services.
    const services = unique(group.map((each) => each.by)).join(' and ')
    const folded =
      by === undefined
        ? `${text}${formatRepeats(group, 'time', report)}`
        : `${text.replace(`, ${by}`, () => `, ${services}`)}${formatRepeats(group, 'message', report)}`
    return [formatTimeOfDay(at, report), formatElapsed(seconds), ...(isNumbered ? [`${number ?? ''}`] : []), folded]
  })
  const head = compact(['Time (UTC)', 'After', isNumbered && 'Step', 'What happened'])
  return [buildHeading(2, 'Incident timeline'), { kind: 'table', title: 'What happened', head, rows }]
}

const buildTimesSection = (report: IncidentReport): readonly ReportBlock[] => {
  const { kind, parts } = listTimedParts(report)
  if (parts.length === 0) return []
  const time = describeIdleTime(report)
  const rows = parts.map(({ title, spans }) => [title, formatSpans(spans)])
  const head = [kind === 'step' ? 'Step' : 'Phase', 'Time']
  return compact([
    buildHeading(3, 'Where the time went'),
    { kind: 'picture', picture: 'phases', table: { title: `Time of each ${kind}`, head, rows } },
    time !== '' && ({ kind: 'text', text: time } as const),
  ])
}

const describeLostWrites = ({ lostFrom, deletedBefore, lostAtLeast }: ReportTopic): string => {
  if (lostFrom === null || deletedBefore === null) return '-'
  const period = `from ${formatUtcTime(lostFrom)} until the deletion, before ${formatUtcTime(deletedBefore)}`
  return lostAtLeast === 0 ? period : `${period}; at least ${lostAtLeast}`
}

/** The impact of deleted topics, on a cluster whose replicas are all there. */
const buildTopicsSection = (topics: readonly ReportTopic[]): readonly ReportBlock[] => [
  buildHeading(2, 'Impact'),
  {
    kind: 'table',
    title: 'Topics',
    head: ['Topic', 'Restored records', 'Appended records', 'Lost writes'],
    rows: topics.map((each) => [
      each.topic,
      `${each.restored ?? 'not recovered'}`,
      `${each.appended ?? '-'}`,
      describeLostWrites(each),
    ]),
  },
]

const buildPartitionsSection = (report: IncidentReport): readonly ReportBlock[] =>
  compact([
    buildHeading(2, 'Impact'),
    { kind: 'text', text: summarizeSamples(report.samples) },
    report.samples.length > 0 && ({ kind: 'picture', picture: 'partitions', table: buildSampleTable(report) } as const),
  ])

/** Tells whether an approval may share a row with others. A stop, a deletion and a loss keep rows of their own. */
const isRoutineApproval = ({ effect }: ReportDecision): boolean => effect === 'restart' || effect === 'change'

const isRepeatedDecision = (first: ReportDecision, next: ReportDecision, isLast: boolean): boolean =>
  isLast &&
  first.who === next.who &&
  ((isRoutineApproval(first) && isRoutineApproval(next)) || (first.what === next.what && first.why === next.why))

/** Describes one row of decisions. The text of a question counts as a reason only for an accepted loss. */
const describeDecisions = (group: ItemGroup<ReportDecision>, report: IncidentReport): string => {
  const [first] = group
  const { what, why, effect } = first
  if (isRoutineApproval(first) && group.length > 1)
    return `${what}, and what followed${formatRepeats(group, 'approval', report)}`
  // Only an approval has an `effect`. Other decisions show their reason, unless they decline a change.
  const hasReason = why !== null && (effect === undefined ? first.declined !== true : effect === 'lose-data')
  return `${what}${hasReason ? `. ${capitalizeSentence(why)}` : ''}${formatRepeats(group, 'time', report)}`
}

const buildDecisionsSection = (report: IncidentReport): readonly ReportBlock[] => {
  if (report.decisions.length === 0) return []
  const rows = foldItems(report.decisions, isRepeatedDecision).map((group) => [
    formatTimeOfDay(group[0].at, report),
    describeDecisions(group, report),
    group[0].who,
  ])
  return [
    buildHeading(3, 'Decisions'),
    { kind: 'table', title: 'Decisions', head: ['Time (UTC)', 'Decision', 'Who'], rows },
  ]
}

const buildListWithBlank = (items: ReportCells, question: string): readonly ReportBlock[] =>
  compact([items.length > 0 && ({ kind: 'list', items } as const), { kind: 'blank', question }])

/** Returns the sentence about the cause. A run may have found none, for example if it was refused. */
const describeReportedCause = ({ cause, why }: IncidentReport): string => {
  const text = cause.text ?? `The journal does not name a cause${why === null ? '' : `. The run ended: ${why}`}`
  return `${text.replace(/\.$/, '')}.`
}

const buildAnalysisSection = (report: IncidentReport): readonly ReportBlock[] => {
  const { cause, factors, detectionGaps } = report
  return compact([
    buildHeading(2, 'Root cause analysis'),
    buildHeading(3, 'Primary cause'),
    { kind: 'text', text: describeReportedCause(report) },
    cause.evidence.length > 0 && ({ kind: 'list', items: cause.evidence } as const),
    cause.files.length > 0 &&
      ({ kind: 'text', text: `Evidence in the folder of the run: ${cause.files.join(', ')}.` } as const),
    { kind: 'blank', question: 'Why did it happen?' },
    buildHeading(3, 'Contributing factors'),
    ...buildListWithBlank(factors, 'What else contributed?'),
    buildHeading(3, 'Detection gaps'),
    ...buildListWithBlank(detectionGaps, 'Who noticed it, how, and what should have noticed it earlier?'),
  ])
}

const buildLessonsSection = ({ actions, prevention }: IncidentReport): readonly ReportBlock[] => [
  buildHeading(2, 'Action items'),
  { kind: 'actions', title: 'Immediate fixes', items: actions.immediate },
  { kind: 'actions', title: 'Process improvements', items: actions.process },
  { kind: 'actions', title: 'Monitoring enhancements', items: actions.monitoring },
  buildHeading(2, 'Prevention measures'),
  { kind: 'actions', title: 'Infrastructure changes', items: prevention.infrastructure },
  { kind: 'actions', title: 'Automation improvements', items: prevention.automation },
  { kind: 'actions', title: 'Training needs', items: prevention.training },
]

export const formatReportTitle = ({ title, mode }: IncidentReport): string =>
  `Lessons learned: ${title}${mode === 'drill' ? ' (drill)' : ''}`

export const buildReportBlocks = (report: IncidentReport): readonly ReportBlock[] =>
  compact([
    { kind: 'text', text: report.summary },
    report.missing.length > 0 && ({ kind: 'notice', items: report.missing } as const),
    { kind: 'picture', picture: 'budget', table: { title: 'Overview', head: null, rows: buildOverviewRows(report) } },
    ...(report.topics?.length ? buildTopicsSection(report.topics) : buildPartitionsSection(report)),
    ...buildRunsSection(report),
    ...buildTimelineSection(report),
    ...buildTimesSection(report),
    ...buildDecisionsSection(report),
    ...buildAnalysisSection(report),
    ...buildLessonsSection(report),
  ])

// The page as Markdown. Every text from the journal is escaped here, so that a topic named `**x**` stays a name.

/** Puts a command between more backticks than it has in a row, so that it needs no escapes. */
const getBackticks = (code: string, least: number): string =>
  '`'.repeat(Math.max(least, ...(code.match(/`+/g) ?? []).map(({ length }) => length + 1)))

/** Escapes prose. A command becomes code on a line of its own. In a table, even code must escape its bars. */
const renderMarkdownText = (text: string, commands: readonly string[], bar = '|'): string =>
  splitAtCommands(text, commands)
    .map((part) => {
      if (typeof part === 'string') return escapeMarkdown(part)
      const ticks = getBackticks(part.line, 1)
      return `${ticks}${escapeControlChars(part.line).replaceAll('|', bar)}${ticks}`
    })
    .join('<br>')

/**
 * Repeats the commands of these texts, because a terminal shows the row of a table as it is. Each has its own block,
 * because they may exclude each other, and a block is copied whole.
 */
const renderCommandBlock = (texts: readonly string[], commands: readonly string[]): readonly string[] => {
  const parts = texts.flatMap((text) => splitAtCommands(text, commands))
  const lines = unique(parts.flatMap((part) => (typeof part === 'string' ? [] : escapeControlChars(part.line))))
  const fence = getBackticks(lines.join(' '), 3)
  return lines.flatMap((line) => ['', `${fence}sh`, line, fence])
}

const renderMarkdownTable = (
  { head, rows }: Omit<ReportTable, 'title'>,
  commands: readonly string[],
): readonly string[] => {
  const names = head ?? ['', '']
  return [
    names,
    names.map(() => '---'),
    ...rows.map((cells) => cells.map((cell) => renderMarkdownText(cell, commands, '\\|'))),
  ].map((cells) => `| ${cells.join(' | ')} |`)
}

const renderMarkdownBlock = (block: ReportBlock, commands: readonly string[]): readonly string[] => {
  switch (block.kind) {
    case 'heading':
      return [`${'#'.repeat(block.level)} ${escapeMarkdown(block.text)}`]
    case 'text':
      return [renderMarkdownText(block.text, commands)]
    case 'notice':
      return block.items.flatMap((item, at) => compact([at !== 0 && '>', `> **Note:** ${escapeMarkdown(item)}.`]))
    case 'list':
      return block.items.map((item) => `- ${renderMarkdownText(item, commands)}`)
    case 'table':
      return renderMarkdownTable(block, commands)
    case 'picture':
      return renderMarkdownTable(block.table, commands)
    case 'actions':
      return [
        `### ${block.title}`,
        '',
        ...renderMarkdownTable(
          { head: ['Action', 'Owner', 'Due'], rows: [...block.items, ''].map((item) => [item, '', '']) },
          commands,
        ),
        ...renderCommandBlock(block.items, commands),
      ]
    case 'blank':
      return [`**${block.question}** ____________`]
  }
}

/** Renders the page as Markdown, in lines without line ends. `commands` are those that its texts may have. */
export const renderMarkdownReport = (report: IncidentReport, commands: readonly string[] = []): readonly string[] => [
  `# ${escapeMarkdown(formatReportTitle(report))}`,
  ...buildReportBlocks(report).flatMap((block) => ['', ...renderMarkdownBlock(block, commands)]),
]

// Formats the result of kdr assess as text, JSON and CSV. An assessment counts the records that a cluster has lost
// since an earlier backup or snapshot (`against`).

import { isStreamsInternalTopic } from '../../../backup/read/topic-selection.ts'
import { compact, joinTruncated, sumBy, unique } from '../../../collections.ts'
import { formatIdRanges } from '../../../engine/accepted-loss.ts'
import type { BaselineLabel, GroupAssessment, LossAssessment } from '../../../judgement/loss/assess.ts'
import type { PartitionAssessment, PartitionLossState } from '../../../judgement/loss/partition.ts'
import { advise, kdr, type Message, spellCommands } from '../../../model/advice.ts'
import { describeEvidence } from '../../../model/evidence.ts'
import type { MissingItem } from '../../../model/inventory/compare.ts'
import { describeMissing, describeUncompared } from '../../../model/inventory/describe.ts'
import { buildGroupResetCall } from '../../../model/kafka-tools.ts'
import type { CommandSelection } from '../../../model/kdr-command.ts'
import { formatPartition } from '../../../model/partitions.ts'
import { nameBaselineKind } from '../../../model/saved-survey.ts'
import type { PlatformCommands } from '../../../ports/platform.ts'
import { formatInstant, formatUtcTime, plural } from '../../../units.ts'
import { formatDurationSeconds } from '../../output/run-messages.ts'
import {
  countScreenRows,
  fitTexts,
  formatLabelledValues,
  formatThousands,
  RESULT_ROWS,
  type TextStyle,
  wrapText,
} from '../../output/text.ts'
import type { BaselineComparison } from './comparison.ts'

const toBaselineJson = ({ kind, name, takenAt }: BaselineLabel) => ({ kind, name, takenAt: formatInstant(takenAt) })

/** Lists what the assessment could not check. Single partitions with an unknown loss are reported elsewhere. */
const listUnchecked = ({ doubts, groupsUnchecked, examined, partitions, against }: LossAssessment): readonly string[] =>
  compact([
    examined === null &&
      partitions.every(({ lost }) => lost !== null) &&
      `${against.name} has no records, so there is nothing to compare`,
    ...doubts,
    groupsUnchecked,
  ])

const toMissingJson = (item: MissingItem) => ({
  ...item,
  ...(item.kind === 'group' && { offsets: item.offsets.map((row) => ({ ...row, offset: row.offset.toString() })) }),
  what: describeMissing([item])[0],
})

/** Returns the JSON document of an assessment, which docs/reference/json.md describes. */
export const toAssessmentJson = (
  assessment: LossAssessment,
  comparison: BaselineComparison,
  repair: Message | null = null,
): unknown => {
  const { cluster, verdict, examined, against, alsoAgainst, window, records, partitions, groups } = assessment
  return {
    schema: 'kdr/assessment/1',
    cluster,
    verdict,
    examined,
    unchecked: listUnchecked(assessment),
    against: toBaselineJson(against),
    alsoAgainst: alsoAgainst.map(toBaselineJson),
    window:
      window === null
        ? null
        : { from: formatInstant(window.from), to: formatInstant(window.to), seconds: (window.to - window.from) / 1000 },
    records,
    partitions: partitions.map(({ topic, partition, state, lost, because }) => ({
      topic,
      partition,
      state,
      lost,
      because,
    })),
    groups:
      groups?.map(({ group, topic, partition, offset, state }) => ({
        group,
        topic,
        partition,
        offset: offset.toString(),
        state,
      })) ?? null,
    repairGroups: repair,
    comparison: { ...comparison, missing: comparison.missing.map(toMissingJson) },
  }
}

const escapeCsvCell = (value: string | number | null): string => {
  const text = value === null ? '' : String(value)
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
}

/** Returns the lines of a CSV file (RFC 4180) with one row for each partition. */
export const formatAssessmentCsv = ({ partitions }: LossAssessment): readonly string[] => [
  'topic,partition,state,lost,because',
  ...partitions.map(({ topic, partition, state, lost, because }) =>
    [topic, partition, state, lost, because].map(escapeCsvCell).join(','),
  ),
]

const isSurelyIntact = ({ lost, sure }: PartitionAssessment): boolean => lost === 0 && sure

interface LossRow {
  readonly topic: string
  readonly state: PartitionLossState
  readonly partitions: readonly PartitionAssessment[]
}

/** Groups the partitions of a topic with the same state; the greatest loss comes first. */
const groupLossRows = (partitions: readonly PartitionAssessment[]): readonly LossRow[] => {
  const rows = Map.groupBy(
    partitions,
    ({ topic, state, lost }) => `${topic} ${state} ${lost === null ? '?' : lost > 0}`,
  )
  // An unknown loss counts as half a record, so that it sorts after a counted loss and before no loss.
  const lostIn = (row: readonly PartitionAssessment[]): number => sumBy(row, ({ lost }) => lost ?? 0.5)
  return [...rows.values()]
    .sort((a, b) => lostIn(b) - lostIn(a))
    .map((all) => ({ topic: all[0]?.topic ?? '', state: all[0]?.state ?? 'not-comparable', partitions: all }))
}

const formatTotalLoss = (partitions: readonly PartitionAssessment[]): string => {
  if (partitions.every(({ lost }) => lost === null)) return 'loss unknown'
  const lost = sumBy(partitions, (row) => row.lost ?? 0)
  return lost === 0 ? 'nothing lost' : `${formatThousands(lost)} lost`
}

/** Formats the partitions of a row, and below them the reason for the one that has lost the most. */
const formatLossRow = ({ topic, state, partitions }: LossRow, columns: number): readonly string[] => {
  const [worst] = [...partitions].sort((a, b) => (b.lost ?? 0) - (a.lost ?? 0))
  const worstLabel = partitions.length === 1 || worst === undefined ? '' : `${formatPartition(worst)}: `
  const ranges = formatIdRanges(partitions.map(({ partition }) => partition)).join(',')
  return [
    ...wrapText(`${topic} ${ranges}: ${state}, ${formatTotalLoss(partitions)}`, columns, '  ', '    '),
    ...wrapText(`${worstLabel}${worst?.because ?? ''}`, columns, '    ', '    '),
  ]
}

const formatSection = (heading: string, lines: readonly string[]): readonly string[] =>
  lines.length === 0 ? [] : ['', heading, ...lines]

const GROUP_STATE_TEXTS: Readonly<Record<GroupAssessment['state'], string>> = {
  'beyond-end': 'is past the end of the log: its consumers start by their reset policy, or skip new records',
  skips: 'was committed before the loss: its consumers skip new records',
  'before-start': 'is before the start of the log: those records were deleted unread',
  missing: 'is gone: its consumers start by their reset policy',
}

/** The recovery of a deleted topic also sets its groups, so it comes before any reset of their offsets. */
const adviseOnDeletedTopics = ({ partitions, groups, against }: LossAssessment): readonly Message[] => {
  const isDeleted = ({ topic, state, lost }: PartitionAssessment) =>
    (state === 'recreated' || state === 'missing') && lost !== 0 && !isStreamsInternalTopic(topic)
  const topics = unique(partitions.filter(isDeleted).map(({ topic }) => topic))
  return against.kind === 'cluster' || !groups?.some(({ topic }) => topics.includes(topic))
    ? []
    : [
        'If topics were deleted, first bring them back, which also sets their groups:',
        advise`  ${kdr('recover', 'topic', ...topics)}`,
      ]
}

const formatGroupRow = (row: GroupAssessment, columns: number): readonly string[] =>
  wrapText(
    `${row.group} ${formatPartition(row)}: offset ${row.offset} ${GROUP_STATE_TEXTS[row.state]}`,
    columns,
    '  ',
    '    ',
  )

/** Says how to repair the committed offsets that are wrong after the loss, with the command for one as an example. */
const adviseOnGroups = (
  assessment: LossAssessment,
  { commands, repair = null }: AssessmentLayout,
): readonly Message[] => {
  const { groups } = assessment
  if (groups === null || groups.length === 0) return []
  // `next` is the offset from which the group would miss no record, if kdr knows it.
  const repairable = groups.find(({ next }) => next !== null)

  const byHand =
    repair === null ? 'Stop the consumers of the group, then set its offset:' : 'Or set each offset by hand:'

  const formatRepair = (at: GroupAssessment): string =>
    commands.kafka(...buildGroupResetCall(at, [`${at.topic}:${at.partition}`], '--to-offset', `${at.next}`))

  return [
    ...adviseOnDeletedTopics(assessment),
    ...(repair === null ? [] : ['Stop their consumers, then let kdr set the groups back:', advise`  ${repair}`]),
    ...(repairable === undefined ? [] : [byHand, `  ${formatRepair(repairable)}`]),
  ]
}

const formatHeadline = (
  { verdict, examined, groups, against, records: { lost, sure } }: LossAssessment,
  { missing }: BaselineComparison,
  style: TextStyle,
): string => {
  if (lost === null) return style.yellow(`${style.warn} kdr cannot tell whether records were lost`)
  if (verdict === 'unknown' || examined === null)
    return style.yellow(`${style.warn} No record was lost, but the consumer groups are not checked`)
  if (lost === 0 && groups !== null && groups.length > 0)
    return style.yellow(
      `${style.warn} No record was lost, but see ${plural(groups.length, 'offset')} of consumer groups below`,
    )
  if (lost === 0 && missing.length > 0)
    return style.yellow(`${style.warn} No record was lost, but see below what is missing or changed`)
  if (lost === 0)
    return style.green(
      `${style.ok} Nothing was lost of what ${describeEvidence(examined)} had at ${formatUtcTime(against.takenAt)}`,
    )

  return style.red(
    `${style.bad} ${plural(lost, 'record').replace(/^\d+/, formatThousands(lost))} lost${sure ? '' : ' (an estimate)'}`,
  )
}

const formatStateCounts = (partitions: readonly PartitionAssessment[]): string => {
  const byState = Map.groupBy(partitions, ({ state, offsets, lost }) =>
    offsets === 0 && lost === 0 ? 'without records' : state,
  )
  const largestFirst = [...byState].sort(([, a], [, b]) => b.length - a.length)
  return largestFirst.map(([state, { length }]) => `${formatThousands(length)} ${state}`).join(', ')
}

export interface AssessmentLayout {
  /** Why kdr chose this snapshot or backup for the comparison, if the operator named none. */
  readonly because: string | null
  readonly isStateSaved?: boolean | undefined
  /** The command with which kdr sets the groups back, if it can. */
  readonly repair?: Message | null
  readonly commands: PlatformCommands
  readonly style: TextStyle
  readonly columns: number
  readonly verbose?: boolean
  readonly selection?: CommandSelection | undefined
}

const adviseOnUncountedLoss = (isStateSaved: boolean): readonly Message[] => [
  'A backup cannot show the records that were written after it. To find those,',
  'check what your producers have sent since then.',
  ...(isStateSaved
    ? []
    : [
        'To let kdr count more next time, save the state of the cluster every minute:',
        advise`  ${kdr('assess', '--save')}`,
      ]),
]

type Fact = readonly [label: string, text: string]

/** The widest label of a fact, with the blanks around it. */
const LABEL_COLUMNS = '  not checked  '.length
const MAX_NAMES = 6

/** Sums up each section of the full text in one fact. */
const summarizeSections = (
  rows: readonly LossRow[],
  groups: readonly GroupAssessment[],
  missing: readonly MissingItem[],
): readonly Fact[] => {
  const topics = [...Map.groupBy(rows, ({ topic }) => topic)].map(
    ([topic, own]) => `${topic} (${formatTotalLoss(own.flatMap(({ partitions }) => partitions))})`,
  )
  const groupNames = joinTruncated(unique(groups.map(({ group }) => group)), MAX_NAMES)
  return compact<Fact>([
    topics.length > 0 && ['topics', joinTruncated(topics, MAX_NAMES)],
    groups.length > 0 && [
      'groups',
      `${plural(groups.length, 'offset is', 'offsets are')} wrong or gone: ${groupNames}`,
    ],
    missing.length > 0 && ['differs', describeMissing(missing, MAX_NAMES).join('; ')],
  ])
}

/** Formats facts in `rows` lines. Those with the same label are joined, and the longest are cut. */
const fitFacts = (facts: readonly Fact[], rows: number, { columns, style }: AssessmentLayout): readonly string[] => {
  const byLabel = [...Map.groupBy(facts, ([label]) => label)]
  const texts = byLabel.map(([, same]) => same.map(([, text]) => text).join('; '))
  return fitTexts(texts, rows, columns - LABEL_COLUMNS, style.busy).flatMap((lines, at) =>
    lines.map((line, row) => `  ${row === 0 ? byLabel[at]?.[0] : ''}`.padEnd(LABEL_COLUMNS) + line),
  )
}

/**
 * Formats an assessment for people: the result, what was compared, the affected partitions and groups, and what to do.
 * Without `verbose`, the lists are summed up if they do not fit on one screen.
 */
export const formatAssessment = (
  assessment: LossAssessment,
  comparison: BaselineComparison,
  layout: AssessmentLayout,
): readonly Message[] => {
  const { because, isStateSaved = false, style, columns, verbose = false, selection } = layout
  const { cluster, against, alsoAgainst, window, partitions, changed, records } = assessment
  const newerRecordsCaveat =
    changed > 0 && records.lost === 0
      ? [`records written after that, in ${plural(changed, 'partition')} with a new leader or topic`]
      : []
  const lossPeriod =
    window &&
    `${formatUtcTime(window.from)} to ${formatUtcTime(window.to)} ` +
      `(${formatDurationSeconds((window.to - window.from) / 1000)}), at the most`
  const facts: readonly Fact[] = compact([
    ['cluster', cluster],
    ['against', `${nameBaselineKind(against.kind)} ${against.name}${because === null ? '' : ` (${because})`}`],
    ...alsoAgainst.map(({ kind, name }) => ['and against', `${nameBaselineKind(kind)} ${name}`] as const),
    against.kind === 'survey' &&
      comparison.backup !== null &&
      (['metadata', `against backup ${comparison.backup}`] as const),
    ['as of', `${formatUtcTime(against.takenAt)}; later records are not counted`],
    lossPeriod !== null && (['written', lossPeriod] as const),
    ['partitions', partitions.length === 0 ? 'none' : formatStateCounts(partitions)],
    ...[...listUnchecked(assessment), ...newerRecordsCaveat, ...describeUncompared(comparison.uncompared)].map(
      (text) => ['not checked', text] as const,
    ),
  ])

  const isUncounted = against.kind === 'backup' && assessment.records.lost === null
  const headline = formatHeadline(assessment, comparison, style)
  const rows = groupLossRows(partitions.filter((row) => !isSurelyIntact(row)))
  const groups = assessment.groups ?? []
  const groupAdvice = adviseOnGroups(assessment, layout)
  const countAdvice = isUncounted ? ['', ...adviseOnUncountedLoss(isStateSaved)] : []
  const countRows = (lines: readonly Message[]) => countScreenRows(spellCommands(lines, selection).join('\n'), columns)

  const full = [
    headline,
    ...formatLabelledValues(facts, columns),
    ...formatSection(
      'Partitions:',
      rows.flatMap((row) => formatLossRow(row, columns)),
    ),
    ...formatSection(
      'Consumer groups:',
      groups.flatMap((row) => formatGroupRow(row, columns)),
    ),
    ...groupAdvice,
    ...formatSection(
      'Missing or changed:',
      describeMissing(comparison.missing, Number.POSITIVE_INFINITY).flatMap((text) =>
        wrapText(text, columns, '  ', '    '),
      ),
    ),
    ...countAdvice,
  ]
  if (verbose || countRows(full) <= RESULT_ROWS) return full

  const ending = ['-v lists each partition, offset and difference.', ...groupAdvice, ...countAdvice]
  const summary = [...facts, ...summarizeSections(rows, groups, comparison.missing)]
  return [headline, ...fitFacts(summary, RESULT_ROWS - countRows([headline, ...ending]), layout), ...ending]
}

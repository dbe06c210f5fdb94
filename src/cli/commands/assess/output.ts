// Prints the losses as text, JSON and CSV.
import type { Assessment, Baseline } from '../../../judgement/assess/assess.ts'
import type { JudgedGroup } from '../../../judgement/assess/groups.ts'
import type { JudgedPartition, PartitionState } from '../../../judgement/assess/types.ts'
import { describeEvidence } from '../../../model/evidence.ts'
import { partitionName } from '../../../model/partitions.ts'
import type { PlatformCommands } from '../../../ports/platform.ts'
import { formatInstant, type Instant, plural } from '../../../units.ts'
import { type Style, wrap } from '../../output/text.ts'
import { countWords } from '../../output/transfer.ts'
import { duration } from '../../output/words.ts'
import { factLines } from '../backup/output.ts'

const baselineJson = ({ kind, name, takenAt }: Baseline) => ({ kind, name, takenAt: formatInstant(takenAt) })

/** What the verdict does not cover, apart from single partitions. */
const uncheckedIn = ({ doubts, groupsUnchecked, examined, partitions, against }: Assessment): readonly string[] => [
  ...(examined === null && partitions.every(({ lost }) => lost !== null) ? [`${against.name} has no records, so there is nothing to compare`] : []),
  ...doubts,
  ...(groupsUnchecked === null ? [] : [groupsUnchecked]),
]

/** docs/json.md describes this document. */
export const assessmentJson = (assessment: Assessment): unknown => {
  const { cluster, verdict, examined, against, alsoAgainst, window, records, partitions, groups } = assessment
  return {
    schema: 'kdr/assessment/1',
    cluster,
    verdict,
    examined,
    unchecked: uncheckedIn(assessment),
    against: baselineJson(against),
    alsoAgainst: alsoAgainst.map(baselineJson),
    window: window === null ? null : { from: formatInstant(window.from), to: formatInstant(window.to), seconds: (window.to - window.from) / 1000 },
    records,
    partitions: partitions.map(({ topic, partition, state, lost, because }) => ({ topic, partition, state, lost, because })),
    groups: groups?.map(({ group, topic, partition, offset, state }) => ({ group, topic, partition, offset: offset.toString(), state })) ?? null,
  }
}

const cell = (value: string | number | null): string => {
  const text = value === null ? '' : String(value)
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
}

/** One row for each partition, in the format of RFC 4180. */
export const assessmentCsv = ({ partitions }: Assessment): readonly string[] => [
  'topic,partition,state,lost,because',
  ...partitions.map(({ topic, partition, state, lost, because }) => [topic, partition, state, lost, because].map(cell).join(',')),
]

const timeWords = (at: Instant): string => formatInstant(at).replace('T', ' ').replace(/\.\d+/, '')

/** `0-2,5` */
const ranges = (numbers: readonly number[]): string => {
  const parts: string[] = []
  for (let at = 0; at < numbers.length; at += 1) {
    const first = numbers[at] ?? 0
    let last = first
    while (numbers[at + 1] === last + 1) {
      at += 1
      last += 1
    }
    parts.push(first === last ? String(first) : `${first}-${last}`)
  }
  return parts.join(',')
}

const isWell = ({ lost, sure }: JudgedPartition): boolean => lost === 0 && sure

interface Row {
  readonly topic: string
  readonly state: PartitionState
  readonly partitions: readonly JudgedPartition[]
}

/** Groups the partitions of a topic with the same state; the greatest loss comes first. */
const rowsOf = (partitions: readonly JudgedPartition[]): readonly Row[] => {
  const rows = new Map<string, JudgedPartition[]>()
  for (const partition of partitions) {
    const key = `${partition.topic} ${partition.state} ${partition.lost === null ? '?' : partition.lost > 0}`
    const row = rows.get(key)
    if (row === undefined) rows.set(key, [partition])
    else row.push(partition)
  }
  const lostIn = (row: readonly JudgedPartition[]): number => row.reduce((sum, { lost }) => sum + (lost ?? 0.5), 0)
  return [...rows.values()]
    .sort((a, b) => lostIn(b) - lostIn(a))
    .map((all) => ({ topic: all[0]?.topic ?? '', state: all[0]?.state ?? 'not-comparable', partitions: all }))
}

const MOST_ROWS = 20

const lostWords = (partitions: readonly JudgedPartition[]): string => {
  if (partitions.every(({ lost }) => lost === null)) return 'loss unknown'
  const lost = partitions.reduce((sum, row) => sum + (row.lost ?? 0), 0)
  return lost === 0 ? 'nothing lost' : `${countWords(lost)} lost`
}

const rowLines = ({ topic, state, partitions }: Row, columns: number): readonly string[] => {
  const [worst] = [...partitions].sort((a, b) => (b.lost ?? 0) - (a.lost ?? 0))
  const which = partitions.length === 1 || worst === undefined ? '' : `${partitionName(worst)}: `
  return [
    ...wrap(`${topic} ${ranges(partitions.map(({ partition }) => partition))}: ${state}, ${lostWords(partitions)}`, columns, '  ', '    '),
    ...wrap(`${which}${worst?.because ?? ''}`, columns, '    ', '    '),
  ]
}

const partitionLines = (partitions: readonly JudgedPartition[], columns: number): readonly string[] => {
  const rows = rowsOf(partitions.filter((row) => !isWell(row)))
  if (rows.length === 0) return []
  const left = rows.length - MOST_ROWS
  return ['', 'Partitions:', ...rows.slice(0, MOST_ROWS).flatMap((row) => rowLines(row, columns)), ...(left > 0 ? [`  and ${left} more: --output csv`] : [])]
}

const GROUP_WORDS: Readonly<Record<JudgedGroup['state'], string>> = {
  'beyond-end': 'is past the end of the log: its consumers start by their reset policy, or skip new records',
  skips: 'was committed before the loss: its consumers skip new records',
  'before-start': 'is before the start of the log: those records were deleted unread',
  missing: 'is gone: its consumers start by their reset policy',
}

const groupLines = (groups: Assessment['groups'], commands: PlatformCommands, columns: number): readonly string[] => {
  if (groups === null || groups.length === 0) return []
  const left = groups.length - MOST_ROWS
  const repaired = groups.find(({ next }) => next !== null)
  const args = [
    '--reset-offsets',
    '--group',
    repaired?.group ?? '',
    '--topic',
    `${repaired?.topic}:${repaired?.partition}`,
    '--to-offset',
    `${repaired?.next}`,
    '--execute',
  ]
  return [
    '',
    'Consumer groups:',
    ...groups
      .slice(0, MOST_ROWS)
      .flatMap((row) => wrap(`${row.group} ${partitionName(row)}: offset ${row.offset} ${GROUP_WORDS[row.state]}`, columns, '  ', '    ')),
    ...(left > 0 ? [`  and ${left} more: --output json`] : []),
    ...(repaired === undefined ? [] : ['Stop the consumers of the group, then set its offset:', `  ${commands.kafka('kafka-consumer-groups', args)}`]),
  ]
}

const headOf = ({ verdict, examined, groups, against, records: { lost, sure } }: Assessment, style: Style): string => {
  if (lost === null) return style.yellow(`${style.warn} kdr cannot tell whether records were lost`)
  if (verdict === 'unknown' || examined === null) return style.yellow(`${style.warn} No record was lost, but the consumer groups are not checked`)
  if (lost === 0 && groups !== null && groups.length > 0)
    return style.yellow(`${style.warn} No record was lost, but see ${plural(groups.length, 'offset')} of consumer groups below`)
  if (lost === 0) return style.green(`${style.ok} Nothing was lost of what ${describeEvidence(examined)} had at ${timeWords(against.takenAt)}`)
  return style.red(`${style.bad} ${plural(lost, 'record').replace(/^\d+/, countWords(lost))} lost${sure ? '' : ' (an estimate)'}`)
}

const countStates = (partitions: readonly JudgedPartition[]): string => {
  const counts = new Map<string, number>()
  for (const { state, offsets, lost } of partitions) {
    const word = offsets === 0 && lost === 0 ? 'without records' : state
    counts.set(word, (counts.get(word) ?? 0) + 1)
  }
  return [...counts]
    .sort(([, a], [, b]) => b - a)
    .map(([state, count]) => `${countWords(count)} ${state}`)
    .join(', ')
}

export interface Shown {
  /** Why kdr chose this survey or backup, if the operator named none. */
  readonly because: string | null
  readonly commands: PlatformCommands
  readonly style: Style
  readonly columns: number
}

export const assessmentLines = (assessment: Assessment, { because, commands, style, columns }: Shown): readonly string[] => {
  const { cluster, against, alsoAgainst, window, partitions, changed, groups, records } = assessment
  const since = changed > 0 && records.lost === 0 ? [`records written after that, in ${plural(changed, 'partition')} with a new leader or topic`] : []
  const facts: (readonly [string, string])[] = [
    ['cluster', cluster],
    ['against', `${against.kind} ${against.name}${because === null ? '' : ` (${because})`}`],
    ...alsoAgainst.map(({ kind, name }) => ['and against', `${kind} ${name}`] as const),
    ['as of', `${timeWords(against.takenAt)}; later records are not counted`],
    ...(window === null
      ? []
      : [['written', `${timeWords(window.from)} to ${timeWords(window.to)} (${duration((window.to - window.from) / 1000)}), at the most`] as const]),
    ['partitions', partitions.length === 0 ? 'none' : countStates(partitions)],
    ...[...uncheckedIn(assessment), ...since].map((text) => ['not checked', text] as const),
  ]
  const blind = against.kind === 'backup' && assessment.records.lost === null
  return [
    headOf(assessment, style),
    ...factLines(facts, columns),
    ...partitionLines(partitions, columns),
    ...groupLines(groups, commands, columns),
    ...(blind ? ['', 'From now on, run kdr assess --save every minute: kdr can then compare with a survey.'] : []),
  ]
}

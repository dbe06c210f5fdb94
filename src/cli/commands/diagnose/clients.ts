// Lays out the findings about Kafka's clients, such as a stuck consumer group, on the screen of `kdr diagnose`. Each
// finding has a text, and may have advice and a command. So have the facts that kdr has only noticed.
import { compact, sumBy } from '../../../collections.ts'
import type { ClientFinding } from '../../../judgement/diagnosis/client-findings.ts'
import { NOTICE_SUBJECTS, type NoticeKind } from '../../../judgement/diagnosis/notices.ts'
import type { Spelt } from '../../../model/advice.ts'
import { type AdviceLayout, clipLongWord, fitTexts, type TextStyle, wrapText } from '../../output/text.ts'

/** A label and the lines beside it. */
export type LabelledLines = readonly [label: string, lines: readonly string[]]

interface FindingsLayout extends AdviceLayout {
  readonly rows: number
  /** The number of terminal rows that a line takes beside its label. */
  readonly countRows: (line: string) => number
  /** The first finding of this kind is already on the screen as the verdict. Only its advice is added here. */
  readonly verdictFinding: ClientFinding['kind'] | null
}

const MORE_ADVICE = '-v shows what to do about each of these'

const formatAdvice = ({ advice, command }: Spelt<ClientFinding>, layout: AdviceLayout): readonly string[] =>
  advice === null ? [] : compact([...wrapText(advice, layout), command])

/** A text that is cut to fewer rows says too little, so further notices of a subject then stay out. */
const MIN_ROWS_PER_NOTICE = 2
const MAX_ROWS_PER_NOTICE = 3

/** Lays out the notices within `rows`, with one label for each subject. Only without a limit do they get their advice. */
export const layOutNotices = (
  noticed: readonly Spelt<ClientFinding>[],
  { rows, ...layout }: Omit<FindingsLayout, 'countRows' | 'verdictFinding'>,
  style: TextStyle,
): readonly LabelledLines[] => {
  if (rows === Number.POSITIVE_INFINITY)
    return noticed.map((each) => ['Noticed:', [...wrapText(each.text, layout), ...formatAdvice(each, layout)]])

  const subjects = [...Map.groupBy(noticed, ({ kind }) => NOTICE_SUBJECTS[kind as NoticeKind]).values()]
  const fits = (limit: number) => sumBy(subjects, ({ length }) => Math.min(length, limit)) * MIN_ROWS_PER_NOTICE <= rows
  const perSubject = [5, 4, 3, 2].find(fits) ?? 1
  const shown = subjects.slice(0, Math.max(0, rows)).flatMap((same) => {
    const hasMore =
      same.length > perSubject || same.some(({ kind }) => kind === 'tight-limit' || kind === 'update-strategy')
    return same.slice(0, perSubject).map(({ text }, at, { length }) => ({
      label: at === 0 ? 'Noticed:' : '',
      text: hasMore && at === length - 1 ? `${text} (-v says more)` : text,
    }))
  })
  const texts = shown.map(({ text }) => text)
  const fitted = fitTexts(texts, Math.min(rows, texts.length * MAX_ROWS_PER_NOTICE), layout, style.busy)
  return shown.map(({ label }, at) => [
    label,
    (fitted[at] ?? []).map((line) => clipLongWord(line, layout.columns, style.busy)),
  ])
}

/**
 * Lays out the findings within `rows`. If they need more, the last findings lose their advice, and then the texts are
 * cut. A command is never wrapped or cut, so that it can be copied.
 */
export const layOutClientFindings = (
  findings: readonly Spelt<ClientFinding>[],
  { rows, countRows, verdictFinding, ...layout }: FindingsLayout,
  style: TextStyle,
): readonly LabelledLines[] => {
  const asVerdict = findings.find(({ kind }) => kind === verdictFinding)
  const formatFinding = (finding: Spelt<ClientFinding>, withAdvice: boolean): LabelledLines => {
    const advice = withAdvice ? formatAdvice(finding, layout) : []
    return finding === asVerdict ? ['By hand:', advice] : ['Clients:', [...wrapText(finding.text, layout), ...advice]]
  }

  // Begin with advice for all findings, and drop that of the last one until the rest fits.
  for (let advisedCount = findings.length; advisedCount > 0; advisedCount -= 1) {
    const blocks = compact<LabelledLines>([
      ...findings.map((finding, at) => formatFinding(finding, at < advisedCount)),
      advisedCount < findings.length && ['', [MORE_ADVICE]],
    ])
    if (sumBy(blocks, ([, lines]) => sumBy(lines, countRows)) <= rows) return blocks
  }
  if (findings.length === 0) return []

  const texts = findings.flatMap((finding) => (finding === asVerdict ? [] : [finding.text]))
  const clippedBlocks = fitTexts(texts, rows - 1, layout, style.busy).map((lines): LabelledLines => ['Clients:', lines])
  return [...clippedBlocks, ['', [MORE_ADVICE]]]
}

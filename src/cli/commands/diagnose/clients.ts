// Lays out the findings about Kafka's clients, such as a stuck consumer group, on the screen of `kdr diagnose`. Each
// finding has a text, and may have advice and a command.
import { compact, sumBy } from '../../../collections.ts'
import type { ClientFinding } from '../../../judgement/diagnosis/client-findings.ts'
import type { Spelt } from '../../../model/advice.ts'
import { fitTexts, type TextStyle, wrapText } from '../../output/text.ts'

/** A label and the lines beside it. */
export type LabelledLines = readonly [label: string, lines: readonly string[]]

interface FindingsLayout {
  readonly width: number
  readonly rows: number
  /** The number of terminal rows that a line takes beside its label. */
  readonly countRows: (line: string) => number
  /** The first finding of this kind is already on the screen as the verdict. Only its advice is added here. */
  readonly verdictFinding: ClientFinding['kind'] | null
}

const MORE_ADVICE = '-v shows what to do about each of these'

/**
 * Lays out the findings within `rows`. If they need more, the last findings lose their advice, and then the texts are
 * cut. A command is never wrapped or cut, so that it can be copied.
 */
export const layOutClientFindings = (
  findings: readonly Spelt<ClientFinding>[],
  { width, rows, countRows, verdictFinding }: FindingsLayout,
  style: TextStyle,
): readonly LabelledLines[] => {
  const asVerdict = findings.find(({ kind }) => kind === verdictFinding)
  const formatAdvice = ({ advice, command }: Spelt<ClientFinding>): readonly string[] =>
    advice === null ? [] : compact([...wrapText(advice, width), command])
  const formatFinding = (finding: Spelt<ClientFinding>, withAdvice: boolean): LabelledLines => {
    const advice = withAdvice ? formatAdvice(finding) : []
    return finding === asVerdict ? ['By hand:', advice] : ['Clients:', [...wrapText(finding.text, width), ...advice]]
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
  const clippedBlocks = fitTexts(texts, rows - 1, width, style.busy).map((lines): LabelledLines => ['Clients:', lines])
  return [...clippedBlocks, ['', [MORE_ADVICE]]]
}

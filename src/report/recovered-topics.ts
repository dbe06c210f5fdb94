// Reads from the journal of `kdr recover topic` what has become of each topic, for the incident report. The run may be
// unfinished, or from a kdr that recovered only one topic at a time.
import { isPlainObject, sumBy } from '../collections.ts'
import type { JournalLine } from '../engine/journal.ts'
import type { ReportTopic } from './report-data.ts'

interface JournalledTopic {
  readonly topic?: string
  readonly restored?: number
  readonly appended?: number
  readonly unsaved?: readonly { readonly from: string; readonly to: string; readonly atLeast: number | null }[]
}

const listJournalledTopics = (lines: readonly JournalLine[], step: string): readonly JournalledTopic[] => {
  const line = lines.findLast((each) => each.type === 'step.settled' && each.step === step)
  if (line?.type !== 'step.settled' || !isPlainObject(line.target)) return []
  const { topics = [line.target], obstacles = [] } = line.target as Record<string, readonly JournalledTopic[]>
  return [...topics, ...obstacles]
}

const listTopicsOfRun = (lines: readonly JournalLine[]): readonly ReportTopic[] => {
  const recovered = new Map(listJournalledTopics(lines, 'report-recovery').map((each) => [each.topic, each]))
  return listJournalledTopics(lines, 'find-topic').map(({ topic = '', unsaved = [] }) => ({
    topic,
    restored: recovered.get(topic)?.restored ?? null,
    appended: recovered.get(topic)?.appended ?? null,
    lostFrom: unsaved[0]?.from ?? null,
    deletedBefore: unsaved.at(-1)?.to ?? null,
    lostAtLeast: sumBy(unsaved, ({ atLeast }) => atLeast ?? 0),
  }))
}

/** Lists the topics of all runs of an incident, which come oldest first. The last run with a topic speaks for it. */
export const listRecoveredTopics = (journals: readonly (readonly JournalLine[])[]): readonly ReportTopic[] => [
  ...new Map(journals.flatMap(listTopicsOfRun).map((each) => [each.topic, each])).values(),
]

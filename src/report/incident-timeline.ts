// Builds the timeline of a whole incident: the stops of the nodes, the first alert, and every run.
import { compact, isPlainObject } from '../collections.ts'
import { listNodeStops } from '../engine/incident-time.ts'
import type { JournalLine } from '../engine/journal.ts'
import { formatInstant, type Instant, parseInstant } from '../units.ts'
import { isLineType } from './journal-summary.ts'
import type { TimelineEntry } from './report-data.ts'
import { buildTimeline } from './timeline.ts'

type Journals = readonly (readonly JournalLine[])[]

/** Returns when the last broker of a lost cluster stopped, if the platform has proven that to a rebuild. */
export const findClusterDeath = (journals: Journals): string | null => {
  const proven = journals
    .flat()
    .filter(isLineType('step.settled'))
    .flatMap(({ step, target }) =>
      step === 'check-loss' && isPlainObject(target) && target['isProven'] ? [target['before']] : [],
    )
  // 0.7.0 also took an earlier look at the brokers for proof.
  return listNodeStops(journals.flat()).find(({ at }) => proven.includes(at))?.at ?? null
}

const describeNodeStops = (
  journals: Journals,
  failedAt: string | null,
): readonly Pick<TimelineEntry, 'at' | 'text'>[] =>
  listNodeStops(journals.flat()).map(({ node, at, time }) => ({
    at,
    text: `${node} stopped${failedAt !== null && time < parseInstant(failedAt) ? ', before this failure' : ''}`,
  }))

/** The seconds count from the start of the run in `lines`. Only its entries have the number of a step. */
export const buildIncidentTimeline = (
  lines: readonly JournalLine[],
  otherRuns: Journals,
  detected: Instant | null,
  failedAt: string | null,
): readonly TimelineEntry[] => {
  const own = buildTimeline(lines)
  const startedAt = lines.find(isLineType('run.started'))?.at
  const deletion = lines.filter(isLineType('step.settled')).find((line) => line.deletion)?.deletion
  const others = compact([
    ...describeNodeStops([...otherRuns, lines], failedAt),
    deletion && { at: deletion.backedUpAt, text: 'The last backup of a deleted topic began' },
    deletion && { at: deletion.before, text: 'The deletion had happened by this time' },
    detected !== null && { at: formatInstant(detected), text: 'The first alert came' },
    ...otherRuns.flatMap((run) => {
      const label = (run[0]?.at ?? '') > (startedAt ?? '') ? 'Later run' : 'Earlier run'
      return buildTimeline(run).map(({ at, text }) => ({ at, text: `${label}: ${text}` }))
    }),
  ])
  if (startedAt === undefined || others.length === 0) return own
  const timed = others.map(({ at, text }) => ({
    at,
    seconds: (parseInstant(at) - parseInstant(startedAt)) / 1000,
    text,
  }))
  return [...timed, ...own].sort((one, other) => one.seconds - other.seconds)
}

// Builds the timeline of a whole incident: the stops of the nodes, the first alert, and every run up to this one.
import { compact } from '../collections.ts'
import type { JournalLine } from '../engine/journal.ts'
import { formatInstant, type Instant, parseInstant } from '../units.ts'
import { isLineType } from './journal-summary.ts'
import type { TimelineEntry } from './report-data.ts'
import { buildTimeline } from './timeline.ts'

type Journals = readonly (readonly JournalLine[])[]

/** Lists the stops that the platform showed to these runs, oldest first. Several runs may have seen the same one. */
export const listNodeStops = (journals: Journals): readonly Pick<TimelineEntry, 'at' | 'text'>[] => {
  const stops = journals
    .flatMap((lines) => lines.filter(isLineType('cluster.sampled')))
    .flatMap(({ stoppedAt }) => Object.entries(stoppedAt ?? {}))
    .filter(([, at]) => typeof at === 'string' && !Number.isNaN(parseInstant(at)))
  const once = new Map(stops.map(([node, at]) => [`${node} ${at}`, { at, text: `${node} stopped` }]))
  return [...once.values()].sort((one, other) => parseInstant(one.at) - parseInstant(other.at))
}

/** The seconds count from the start of the run in `lines`. Only its entries have the number of a step. */
export const buildIncidentTimeline = (
  lines: readonly JournalLine[],
  earlierRuns: Journals,
  detected: Instant | null,
): readonly TimelineEntry[] => {
  const own = buildTimeline(lines)
  const startedAt = lines.find(isLineType('run.started'))?.at
  const others = compact([
    ...listNodeStops([...earlierRuns, lines]),
    detected !== null && { at: formatInstant(detected), text: 'The first alert came' },
    ...earlierRuns.flatMap(buildTimeline).map(({ at, text }) => ({ at, text: `Earlier run: ${text}` })),
  ])
  if (startedAt === undefined || others.length === 0) return own
  const timed = others.map(({ at, text }) => ({
    at,
    seconds: (parseInstant(at) - parseInstant(startedAt)) / 1000,
    text,
  }))
  return [...timed, ...own].sort((one, other) => one.seconds - other.seconds)
}

// Builds the timeline of a whole incident: the stops of the nodes, the first alert, and every run up to this one.
import { compact } from '../collections.ts'
import type { JournalLine } from '../engine/journal.ts'
import { isHarmlessEffect } from '../engine/step.ts'
import { formatInstant, hours, type Instant, parseInstant } from '../units.ts'
import { isLineType } from './journal-summary.ts'
import type { TimelineEntry } from './report-data.ts'
import { buildTimeline } from './timeline.ts'

type Journals = readonly (readonly JournalLine[])[]

/** Lists the stops that the platform showed in these lines, oldest first. Several runs may have seen the same one. */
const listNodeStops = (lines: readonly JournalLine[]) => {
  const stops = lines
    .filter(isLineType('cluster.sampled'))
    .flatMap(({ stoppedAt }) => Object.entries(stoppedAt ?? {}))
    .filter(([, at]) => typeof at === 'string' && !Number.isNaN(parseInstant(at)))
  const once = new Map(stops.map(([node, at]) => [`${node} ${at}`, { node, at, time: parseInstant(at) }]))
  return [...once.values()].sort((one, other) => one.time - other.time)
}

/** Stops that are further apart than this are different failures. */
const MAX_FAILURE_GAP_MS = hours(1)

/**
 * Returns when the first node of this failure stopped, or null if that is not known. The failure is the last series of
 * stops before kdr changed anything. A series that ended long before the first run counts only if the runs were about
 * it: they started one of its nodes, or found no broker running.
 */
export const findFailureStart = (journals: Journals): string | null => {
  const lines = journals.flat()
  const changes = lines.filter(isLineType('step.intent')).filter(({ effect }) => !isHarmlessEffect(effect))
  const untouched = changes[0] === undefined ? lines : lines.slice(0, lines.indexOf(changes[0]))
  const stops = listNodeStops(untouched)
  const series = stops.slice(
    stops.findLastIndex(({ time }, at) => time - (stops[at - 1]?.time ?? 0) > MAX_FAILURE_GAP_MS),
  )

  const recentFrom = parseInstant(lines[0]?.at ?? '') - MAX_FAILURE_GAP_MS
  const isOfThisIncident =
    untouched.filter(isLineType('cluster.sampled')).some(({ outage }) => outage) ||
    series.some(({ node, time }) => time >= recentFrom || changes.some(({ startsNode }) => startsNode === node))
  return isOfThisIncident ? (series[0]?.at ?? null) : null
}

const describeNodeStops = (journals: Journals): readonly Pick<TimelineEntry, 'at' | 'text'>[] => {
  const failedAt = findFailureStart(journals)
  return listNodeStops(journals.flat()).map(({ node, at, time }) => ({
    at,
    text: `${node} stopped${failedAt !== null && time < parseInstant(failedAt) ? ', before this failure' : ''}`,
  }))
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
    ...describeNodeStops([...earlierRuns, lines]),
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

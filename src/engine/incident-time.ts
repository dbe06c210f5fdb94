// Measures the time of an incident from the journals of its runs: from the failure until the checks have passed. A run
// stores the result in its verdict. All functions are pure.
import type { IncidentTime } from '../model/verdict.ts'
import { hours, type Instant, minutes, parseInstant } from '../units.ts'
import { STEADY_RUN_MS } from './down-nodes.ts'
import type { DownNode } from './events.ts'
import type { JournalLine } from './journal.ts'
import { isHarmlessEffect } from './task.ts'

type Lines = readonly JournalLine[]

/** Lists the stops that the platform showed in these lines, oldest first. Several runs may have seen the same one. */
export const listNodeStops = (lines: Lines) => {
  const stops = lines
    .filter((line) => line.type === 'cluster.sampled')
    .flatMap(({ stoppedAt, down }) => [
      ...Object.entries(stoppedAt ?? {}),
      ...(down ?? []).flatMap(({ member, failingSince }) => (failingSince ? [[member, failingSince] as const] : [])),
    ])
    .filter(([, at]) => typeof at === 'string' && !Number.isNaN(parseInstant(at)))
  const once = new Map(stops.map(([node, at]) => [`${node} ${at}`, { node, at, time: parseInstant(at) }]))
  return [...once.values()].sort((one, other) => one.time - other.time)
}

const isChange = (line: JournalLine): boolean => line.type === 'step.intent' && !isHarmlessEffect(line.effect)

/** Lists which nodes were down whenever a process of kdr first saw the cluster. An older kdr has not recorded that. */
const listSightings = (lines: Lines): readonly Sighting[] =>
  lines.flatMap((line) =>
    line.type === 'cluster.sampled' && line.down ? [{ time: parseInstant(line.at), down: line.down }] : [],
  )

interface Sighting {
  readonly time: Instant
  readonly down: readonly DownNode[]
}

/** The kubelet's longest wait before it restarts a container. */
const MAX_BACK_OFF_MS = minutes(5)

/** Whether a pod has restarted so seldom since `time` that one of its processes must have lasted. */
const hasSeldomRestarted = (node: DownNode, time: Instant, { restarts }: DownNode, laterTime: Instant): boolean => {
  if (restarts === undefined) return false
  const count = restarts.count - (node.restarts?.since === restarts.since ? node.restarts.count : 0)
  const longestLoop = (count + 1) * (MAX_BACK_OFF_MS + restarts.lastSeconds * 1000)
  return count > 0 && laterTime - Math.max(time, parseInstant(restarts.since)) > longestLoop + STEADY_RUN_MS
}

/** Whether a later sighting shows that a node has worked after `time`. The restarts of a crash loop do not show it. */
const hasWorkedSince = (node: DownNode, time: Instant, sighting: Sighting): boolean => {
  const later = sighting.down.find(({ member }) => member === node.member)
  if (later === undefined) return true
  return parseInstant(later.workedFrom ?? '') > time || hasSeldomRestarted(node, time, later, sighting.time)
}

const getScenario = ([first]: Lines): string | null => (first?.type === 'run.started' ? first.scenario : null)

/**
 * Whether a run was about another failure, or about none: it changed nothing, and every node that it saw down has
 * worked since. Only sightings before the next change count, because kdr may then have started the nodes itself.
 */
const isUnrelatedRun = (run: Lines, others: readonly Lines[]): boolean => {
  const sightings = listSightings(run)
  if (sightings.length === 0 || run.some(isChange)) return false
  const changeTimes = others.flatMap((other) => other.filter(isChange).map(({ at }) => parseInstant(at)))
  const otherSightings = others.flatMap((other) =>
    listSightings(other).map((sighting) => ({ ...sighting, scenario: getScenario(other) })),
  )
  return sightings.every(({ time, down }) => {
    const until = changeTimes.reduce((first, at) => (at >= time && at < first ? at : first), Number.POSITIVE_INFINITY)
    const later = otherSightings.filter((sighting) => sighting.time > time && sighting.time <= until)
    // Some failures take no node down, such as lost schemas. The same recovery then continues this run's work.
    if (down.length === 0)
      return later.length > 0 && !later.some((each) => each.down.length === 0 && each.scenario === getScenario(run))
    return down.every((node) => later.some((each) => hasWorkedSince(node, time, each)))
  })
}

/** Selects those of the incident's `otherRuns` that are about the same failure as the run in `lines`. */
export const selectRelatedRuns = (lines: Lines, otherRuns: readonly Lines[]): readonly Lines[] => {
  const isEarlier = ([first]: Lines) => parseInstant(first?.at ?? '') <= parseInstant(lines[0]?.at ?? '')
  const runs = isUnrelatedRun(lines, otherRuns) ? otherRuns.filter(isEarlier) : otherRuns
  return runs.filter((run) => !isUnrelatedRun(run, [...runs.filter((each) => each !== run), lines]))
}

/** Stops that are further apart than this are different series. */
const MAX_STOP_GAP_MS = hours(1)

const selectLastSeries = (stops: ReturnType<typeof listNodeStops>) =>
  stops.slice(stops.findLastIndex(({ time }, at) => time - (stops[at - 1]?.time ?? 0) > MAX_STOP_GAP_MS))

/**
 * Finds when the first of the recovered nodes stopped. Those are the nodes that a run has started, or that were down and
 * are `running` at the end. `running` is null until the checks have passed. The time is exact only if the platform knew
 * when each of them failed.
 */
const findFirstStop = (lines: Lines, running: readonly string[] | null) => {
  const changes = lines.filter((line) => line.type === 'step.intent').filter(isChange)
  // After its first change, kdr may have stopped a node itself.
  const untouched = changes[0] === undefined ? lines : lines.slice(0, lines.indexOf(changes[0]))
  const samples = untouched.filter((line) => line.type === 'cluster.sampled')
  const stops = listNodeStops(samples)
  const started = changes.flatMap(({ startsNode }) => startsNode ?? [])
  const isRecovered = (node: string) => started.includes(node) || running?.includes(node) === true
  const recovered = stops.filter(({ node }) => isRecovered(node))
  const isRebuild = changes.some(({ step }) => step === 'apply-deployment')

  if (recovered.length === 0) {
    // While it is open which nodes the runs recover, a recent series counts, and so does one that left no broker.
    const series = running === null || isRebuild ? selectLastSeries(stops) : []
    const recentFrom = parseInstant(lines[0]?.at ?? '') - MAX_STOP_GAP_MS
    const isRelated = samples.some(({ outage }) => outage) || series.some(({ time }) => time >= recentFrom)
    return { at: (isRelated && series[0]?.at) || null, isExact: false }
  }

  // A rebuild also replaces the nodes that had stopped long before the cluster was lost.
  const [first] = isRebuild ? selectLastSeries(recovered) : recovered
  const isLooping = samples.some(({ down }) => down?.some((node) => node.failingSince && isRecovered(node.member)))
  const isExact =
    !isLooping &&
    started.every((name) => stops.some(({ node }) => node === name)) &&
    samples.every(({ stoppedAt, untimed }) => stoppedAt === undefined || untimed?.some(isRecovered) === false)
  return { at: first?.at ?? null, isExact }
}

/** Finds the time by which the first of the recovered topics had been deleted. */
const findFirstDeletion = (lines: Lines) => {
  const [at] = lines.flatMap((line) => (line.type === 'step.settled' && line.deletion?.before) || []).sort()
  return at === undefined ? null : { at, isExact: false }
}

/** The runbooks that have an RTO, but may follow no failure. */
export const PLANNED_RUNBOOK_IDS: readonly string[] = [
  'verify',
  'restore-backup',
  'restore-retention',
  'failover-planned',
  'failback',
]

interface RunEnd {
  /** The run's own time until its checks passed, or else its time so far. */
  readonly seconds: number
  /** The nodes that are known to have run when the checks passed, or null if the checks have not passed. */
  readonly running: readonly string[] | null
  /** False if the cluster needs another run. */
  readonly isOver: boolean
}

/** Measures the incident up to the end of the run in `lines`. Returns undefined if that run recovers from no failure. */
export const measureIncident = (lines: Lines, otherRuns: readonly Lines[], end: RunEnd): IncidentTime | undefined => {
  const [own] = lines
  if (own?.type !== 'run.started' || own.rtoTargetSeconds === 0 || PLANNED_RUNBOOK_IDS.includes(own.scenario))
    return undefined
  const all = [...selectRelatedRuns(lines, otherRuns), lines]
    .flat()
    .sort((one, other) => parseInstant(one.at) - parseInstant(other.at))
  const first = all.find((line) => line.type === 'run.started') ?? own
  // Only the recovery of a cluster has `earlierRuns`. Other runs bring no node back.
  const failure =
    first.faultAt === undefined
      ? (findFirstDeletion(all) ?? findFirstStop(own.earlierRuns ? all : [], end.running))
      : { at: first.faultAt, isExact: true }

  const [failedAt, firstRunAt] = [parseInstant(failure.at ?? first.at), parseInstant(first.at)]
  const seconds = (parseInstant(own.at) - Math.min(failedAt, firstRunAt) + Math.round(end.seconds * 1000)) / 1000
  return {
    failedAt: failure.at,
    seconds,
    isLowerBound: !failure.isExact || failedAt > firstRunAt || end.running === null || !end.isOver,
    isTargetMissed: seconds > own.rtoTargetSeconds,
  }
}

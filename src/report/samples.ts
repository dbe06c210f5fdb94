// Reads the samples of the cluster's health from a journal, and describes them: outages, partitions and consumer lag. A
// number that the run did not read is reported as such, never as zero.
import { compact, omitUndefined, unique } from '../collections.ts'
import type { JournalLine } from '../engine/journal.ts'
import { plural } from '../units.ts'
import { formatElapsed, isLineType, secondsBetween } from './journal-summary.ts'
import type { ReportSample } from './report-data.ts'

/**
 * An older kdr wrote no sample until it saw a partition. So if its first sample came later than this, it saw no
 * partition until then.
 */
const LATE_SAMPLE_SECONDS = 10

const UNSEEN_COUNTS = { partitions: null, underReplicated: null, leaderless: null, consumerLag: null }

/** A rebuild reaches these steps only with all topics open. An older kdr has only the second, and noted no openings. */
const TASKS_AFTER_OPENING: readonly string[] = ['require-topics-open', 'start-applications']

/** Finds the lines with which a rebuild opened its first and its last topics to clients, if it has got that far. */
const findOpenings = (lines: readonly JournalLine[]) => {
  const openings = lines.filter(isLineType('step.settled')).filter(({ opened }) => (opened?.topics.length ?? 0) > 0)
  const after = lines.find(
    (line) => (line.type === 'step.settled' || line.type === 'step.nothing') && TASKS_AFTER_OPENING.includes(line.step),
  )
  const last = after && (openings.at(-1) ?? after)
  return { first: openings[0] ?? last, last }
}

/**
 * Lists the samples of a run. The brokers of a rebuilt cluster run long before its topics are loaded, so the outage of
 * a rebuild lasts until topics open to clients.
 */
export const listSamples = (lines: readonly JournalLine[]): readonly ReportSample[] => {
  const start = lines[0]?.at ?? ''
  const sampled = lines.filter(isLineType('cluster.sampled'))
  const isRebuild = lines.filter(isLineType('step.settled')).some(({ step }) => step === 'check-loss')
  const { first, last } = isRebuild ? findOpenings(lines) : {}
  const findClosedTopics = (seq: number): ReportSample['closedTopics'] => {
    if (!isRebuild || (last !== undefined && seq >= last.seq)) return undefined
    return first !== undefined && seq >= first.seq ? 'some' : 'all'
  }

  // An opening changes none of the numbers, so it has no sample of its own in the journal.
  const atOpenings = unique(compact([first, last])).map(({ seq, at }) => ({
    ...(sampled.findLast((sample) => sample.seq < seq) ?? UNSEEN_COUNTS),
    seq,
    at,
    outage: false,
  }))
  const samples = [...sampled, ...atOpenings]
    .sort((one, other) => one.seq - other.seq)
    .map(({ seq, at, partitions = null, underReplicated, leaderless, consumerLag, outage }) => ({
      at,
      seconds: secondsBetween(start, at),
      partitions,
      underReplicated,
      leaderless,
      consumerLag,
      outage: outage === true || findClosedTopics(seq) === 'all',
      ...omitUndefined({ closedTopics: findClosedTopics(seq) }),
    }))
  // The samples of an older kdr have no field `outage`. If they begin late, add one without numbers for the start.
  const isLate = (samples[0]?.seconds ?? (isRebuild ? Number.POSITIVE_INFINITY : 0)) > LATE_SAMPLE_SECONDS
  if (!isLate || sampled[0]?.outage !== undefined) return samples
  const closed = omitUndefined({ closedTopics: findClosedTopics(0) })
  return [{ at: start, seconds: 0, ...UNSEEN_COUNTS, outage: isRebuild, ...closed }, ...samples]
}

export type SampleMeasure = Exclude<keyof ReportSample, 'at' | 'seconds' | 'outage' | 'closedTopics'>

/** Finds the sample with the highest value of a measure. Returns null if the run never read that measure. */
export const findPeakSample = (samples: readonly ReportSample[], measure: SampleMeasure): ReportSample | null =>
  samples.reduce<ReportSample | null>(
    (peak, sample) => (sample[measure] !== null && sample[measure] > (peak?.[measure] ?? -1) ? sample : peak),
    null,
  )

/** Tells whether the run saw neither partitions nor an outage at this sample. */
export const isBlindSample = ({ underReplicated, outage }: ReportSample): boolean => underReplicated === null && !outage

export const isOutageSample = ({ outage }: ReportSample): boolean => outage

export const isPartlyClosedSample = ({ closedTopics, outage }: ReportSample): boolean =>
  closedTopics === 'some' && !outage

export interface SamplePeriod {
  readonly from: number
  /** The end of the period, or null if it lasts until the end of the run. */
  readonly to: number | null
}

/** Lists the periods in which a condition holds. Each sample lasts until the next, and the first counts from 0. */
export const listSamplePeriods = (
  samples: readonly ReportSample[],
  holds: (sample: ReportSample) => boolean,
): readonly SamplePeriod[] =>
  samples.flatMap((sample, at) => {
    const before = samples[at - 1]
    if (!holds(sample) || (before !== undefined && holds(before))) return []
    const to = samples.slice(at).find((later) => !holds(later))?.seconds ?? null
    return [{ from: before === undefined ? 0 : sample.seconds, to }]
  })

const formatPeriods = (periods: readonly SamplePeriod[]): string | null => {
  const [first, ...more] = periods
  if (first === undefined) return null
  const start = first.from === 0 ? 'the start of the run' : formatElapsed(first.from)
  const end = first.to === null ? 'its last line' : `${formatElapsed(first.to)} after the start`
  return `from ${start} until ${end}${more.length === 0 ? '' : `, and in ${plural(more.length, 'later period')}`}`
}

/** Describes the time in which the cluster served nothing or only some topics, or may have. */
const describeSampledOutage = (samples: readonly ReportSample[]): readonly string[] => {
  const outage = formatPeriods(listSamplePeriods(samples, isOutageSample))
  const blind = formatPeriods(listSamplePeriods(samples, isBlindSample))
  const partlyClosed = formatPeriods(listSamplePeriods(samples, isPartlyClosedSample))
  const isRebuild = samples.some(({ closedTopics }) => closedTopics !== undefined)
  const impact = isRebuild ? 'no topic was open to clients' : 'no partition could be read or written'
  return compact([
    outage !== null && `Total outage ${outage}: ${impact}.`,
    partlyClosed !== null && `Some topics stayed closed to clients ${partlyClosed}.`,
    blind !== null && `kdr saw no partition ${blind}: they may all have been offline.`,
  ])
}

const describeFinalUnderReplication = (count: number | null): string => {
  if (count === null) return 'At the end they could not be seen.'
  return count === 0 ? 'At the end none did.' : `At the end ${count} still did.`
}

const describeUnderReplication = (samples: readonly ReportSample[], peak: ReportSample): string => {
  if (peak.underReplicated === 0) {
    const total = findPeakSample(samples, 'partitions')?.partitions ?? null
    if (total === null)
      return 'The run saw no partition that lacked replicas; its journal does not say how many partitions it saw.'
    const when = samples.some(({ underReplicated }) => underReplicated === null) ? ' at other times' : ''
    return `Of the ${plural(total, 'partition')} that the run saw${when}, none lacked replicas.`
  }
  const partitions = plural(peak.underReplicated ?? 0, 'partition')
  const atEnd = describeFinalUnderReplication(samples.at(-1)?.underReplicated ?? null)
  return `Up to ${partitions} lacked replicas, ${formatElapsed(peak.seconds)} after the start. ${atEnd}`
}

const describePartitionHealth = (samples: readonly ReportSample[]): string => {
  const peak = findPeakSample(samples, 'underReplicated')
  if (peak === null) return describeSampledOutage(samples).join(' ')
  const leaderless = findPeakSample(samples, 'leaderless')?.leaderless ?? 0
  return compact([
    ...describeSampledOutage(samples),
    describeUnderReplication(samples, peak),
    leaderless !== 0 && `Up to ${plural(leaderless, 'partition')} had no leader.`,
  ]).join(' ')
}

const describePeakLag = (samples: readonly ReportSample[]): string => {
  const peak = findPeakSample(samples, 'consumerLag')
  return peak === null
    ? 'This run did not look at consumer lag.'
    : `Consumer groups were up to ${plural(peak.consumerLag ?? 0, 'record')} behind.`
}

/** Sums up the samples in a few sentences, for people who do not see the chart. */
export const summarizeSamples = (samples: readonly ReportSample[]): string =>
  samples.length === 0
    ? 'This journal has no numbers about partitions and consumer lag.'
    : `${describePartitionHealth(samples)} ${describePeakLag(samples)}`

const MAX_SAMPLE_ROWS = 12

/** Picks about `MAX_SAMPLE_ROWS` samples for a table: the peak, the outage, openings, and others at equal distances. */
export const thinSamples = (samples: readonly ReportSample[]): readonly ReportSample[] => {
  if (samples.length <= MAX_SAMPLE_ROWS) return samples
  const step = (samples.length - 1) / (MAX_SAMPLE_ROWS - 2)
  const peak = findPeakSample(samples, 'underReplicated')
  const outage = samples.find(isOutageSample)
  return samples.filter(
    (sample, at) =>
      sample === peak ||
      sample === outage ||
      sample.closedTopics !== samples[at - 1]?.closedTopics ||
      Math.floor(at / step) !== Math.floor((at - 1) / step),
  )
}

// Forecasts how long a restore takes to load its records, at the rates that earlier restores have measured. The time
// depends on the bytes, their weight and the number of filler records. This file also builds the texts for the forecast
// and for the flags that would shorten the restore. All functions are pure.
import { compact, isPlainObject } from '../../collections.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { formatBytes, formatDuration, hours, type Millis, plural, seconds } from '../../units.ts'
import type { MeasuredLoad, RestoreOptions } from './options.ts'

/** The default RTO of a complete loss, and of a restore. */
export const RESTORE_RTO_MS: Millis = hours(4)

/**
 * The least size of a restore from which kdr takes the rate for any backup. A smaller one mostly measures its own
 * start-up, and is used only for a backup of a similar size.
 */
export const MIN_TRIAL_BYTES = 500e6

/** The rate of filler records until one is measured. One core of Kafka 4.3 takes 20 s to check 200 million of them. */
const ASSUMED_OFFSETS_PER_SECOND = 10e6

/** What a restore has to write, for one replica. */
export interface RestoreWork {
  readonly bytes: number
  /** How many times as long these bytes take as large, uncompressed records: see batch-shapes.ts. */
  readonly weight: number
  /** Whether a sample of the records could not be read, so that the weight assumes the slowest codec. */
  readonly isWeightGuessed: boolean
  /** The empty records that give the first record of each partition its old offset. */
  readonly filledOffsets: number
  /** The part of `bytes` that only --restore-purged loads. */
  readonly expiredBytes: number
  /** The topics with the most bytes, the largest first. */
  readonly largestTopics: readonly { readonly topic: string; readonly bytes: number; readonly weight: number }[]
}

/**
 * How a forecast compares with its target. It is `too-close` if the measured error of forecasts would take it over the
 * target, and `unknown` if no restore has measured a rate and the filler records alone do not decide it.
 */
type ForecastVerdict = 'within' | 'too-close' | 'over' | 'unknown'

/** The field `forecast` in the JSON output; see docs/reference/json.md. */
export interface RestoreForecast extends RestoreWork {
  /** The time to fill the offsets and load the records, or null if no restore has measured a rate. */
  readonly seconds: number | null
  readonly fillSeconds: number
  readonly targetSeconds: number
  readonly verdict: ForecastVerdict
  readonly bytesPerSecond: number | null
  readonly workers: number
  /** Whether --rate is below the measured rate. */
  readonly isRateLimited: boolean
  readonly measured: MeasuredLoad | null
  /** The topics for a trial restore that is large enough to measure the rate. An empty list means all topics. */
  readonly trialTopics: readonly string[]
}

type LoadSettings = Pick<RestoreOptions, 'pods' | 'shards' | 'bytesPerSecond'>

export const countLoadWorkers = ({ pods, shards = 1 }: LoadSettings): number => pods?.workers ?? shards

/** Estimates how long writing this many filler records takes, at the newest measured rate. */
export const estimateFillSeconds = (offsets: number, loads: readonly MeasuredLoad[] = []): number =>
  offsets / (loads.find((load) => load.offsetsPerSecond !== null)?.offsetsPerSecond ?? ASSUMED_OFFSETS_PER_SECOND)

/**
 * Weights within this factor count as similar. The weights hold where processors limit a load, and not where the
 * network does, so a rate that was measured with similar batches is better than a converted one.
 */
const SIMILAR_WEIGHT_FACTOR = 1.5

/** A load without a weight is taken to have had the same batches. */
const hasSimilarWeight = (work: RestoreWork, { weight }: Pick<MeasuredLoad, 'weight'>): boolean =>
  !weight || Math.max(weight / work.weight, work.weight / weight) <= SIMILAR_WEIGHT_FACTOR

/** The weights of heavy batches are rather too high than too low, by about this factor. */
const WEIGHT_MARGIN = 1.5

/**
 * Returns how many times as fast the work loads as the measured load did. Weights that are too high would make the
 * forecast for lighter batches too short, so kdr takes their margin out.
 */
const computeRateFactor = (work: RestoreWork, load: MeasuredLoad): number => {
  const ratio = (load.weight ?? work.weight) / work.weight
  return ratio > SIMILAR_WEIGHT_FACTOR ? ratio / WEIGHT_MARGIN : ratio
}

/** Returns the items that pass the test, or all if none does. */
const prefer = <T>(items: readonly T[], test: (item: T) => boolean): readonly T[] =>
  items.some(test) ? items.filter(test) : items

const MAX_TRIAL_TOPICS = 10

/**
 * Chooses the smallest topic that is large enough for a trial, if possible one with typical batches. Otherwise it
 * chooses the fewest topics that are large enough together.
 */
const chooseTrialTopics = (work: RestoreWork): readonly string[] => {
  const bySize = work.largestTopics
  const large = bySize.filter(({ bytes }) => bytes >= MIN_TRIAL_BYTES)
  const single = prefer(large, (topic) => hasSimilarWeight(work, topic)).at(-1)
  if (single !== undefined) return [single.topic]
  let sum = 0
  const last = bySize.slice(0, MAX_TRIAL_TOPICS).findIndex(({ bytes }) => {
    sum += bytes
    return sum >= MIN_TRIAL_BYTES
  })
  // If they are too small even together, `last` is -1. The list is then empty, which means all topics.
  return bySize.slice(0, last + 1).map(({ topic }) => topic)
}

/** In the benchmark, forecasts were up to a third too short. So a load can take this many times as long. */
const MAX_ERROR_FACTOR = 1.5

type ForecastTimes = Pick<RestoreForecast, 'seconds' | 'fillSeconds' | 'targetSeconds'>

const judgeForecast = ({ seconds: total, fillSeconds, targetSeconds }: ForecastTimes): ForecastVerdict => {
  const expected = total ?? fillSeconds
  if (expected > targetSeconds) return 'over'
  if (expected * MAX_ERROR_FACTOR > targetSeconds) return 'too-close'
  return total === null ? 'unknown' : 'within'
}

/** Completes the field `forecast` of a journal. kdr 0.9.0 wrote no verdict, and the first releases no forecast. */
export const migrateForecast = (journalled: unknown) =>
  isPlainObject(journalled) ? { verdict: judgeForecast(journalled as ForecastTimes), ...journalled } : null

/**
 * Makes the forecast from earlier `loads`, which have the newest first. Without `settings`, it assumes as many workers
 * as the newest usable load had.
 */
export const forecastRestore = (
  work: RestoreWork,
  loads: readonly MeasuredLoad[],
  settings: LoadSettings | null,
  rto: Millis = RESTORE_RTO_MS,
): RestoreForecast => {
  const usable = loads.filter(({ bytes }) => bytes >= Math.min(MIN_TRIAL_BYTES, work.bytes / 2))
  const workers = settings === null ? (usable[0]?.workers ?? 1) : countLoadWorkers(settings)
  const withSameWorkers = prefer(usable, (load) => load.workers === workers)
  const [measured = null] = prefer(
    prefer(withSameWorkers, ({ weight }) => weight !== null),
    (load) => hasSimilarWeight(work, load),
  )
  const unlimitedRate =
    measured && (measured.bytes / measured.seconds) * (workers / measured.workers) * computeRateFactor(work, measured)
  // --rate limits each process of a restore with --shard separately, but all pods of --in-cluster together.
  const limit = (settings?.bytesPerSecond ?? Number.POSITIVE_INFINITY) * (settings?.shards ?? 1)
  const bytesPerSecond = unlimitedRate && Math.min(unlimitedRate, limit)
  const fillSeconds = estimateFillSeconds(work.filledOffsets, loads)
  const times = {
    seconds: bytesPerSecond && work.bytes / bytesPerSecond + fillSeconds,
    fillSeconds,
    targetSeconds: rto / 1000,
  }

  return {
    ...work,
    largestTopics: work.largestTopics.slice(0, 3),
    ...times,
    verdict: judgeForecast(times),
    bytesPerSecond,
    workers,
    isRateLimited: unlimitedRate !== null && limit < unlimitedRate,
    measured,
    trialTopics: chooseTrialTopics(work),
  }
}

export const formatRoughSeconds = (count: number): string => formatDuration(seconds(Math.ceil(count)))

/** Returns the command for a trial restore under other names, which measures the rate. */
export const formatTrialCommand = ({ trialTopics }: RestoreForecast): Message => {
  const topics = trialTopics.flatMap((topic) => ['--topic', topic])
  return kdr('backup', 'restore', 'latest', 'all', ...topics, '--topic-prefix', 'trial.', '--no-groups')
}

const VERDICT_WORDS = { within: 'within', 'too-close': 'TOO CLOSE to', over: 'OVER', unknown: 'against' } as const

const describeCloseCall = ({ seconds: total, fillSeconds }: RestoreForecast): string =>
  `; it can take up to ${formatRoughSeconds((total ?? fillSeconds) * MAX_ERROR_FACTOR)}, ` +
  'without the time to rebuild the cluster and to check the records'

export const describeForecastTime = (forecast: RestoreForecast): string => {
  const { seconds: total, bytes, bytesPerSecond, measured, workers, verdict } = forecast
  const target = `${VERDICT_WORDS[verdict]} the target of ${formatRoughSeconds(forecast.targetSeconds)}`
  const closeCall = verdict === 'too-close' ? describeCloseCall(forecast) : ''
  if (total === null || bytesPerSecond === null || measured === null)
    return verdict === 'unknown'
      ? `no restore has measured how long ${formatBytes(bytes)} take to load, ${target}`
      : `keeping the offsets alone takes about ${formatRoughSeconds(forecast.fillSeconds)}: ${target}${closeCall}`

  const scaled = workers === measured.workers ? '' : ` with ${measured.workers} and extrapolated`
  const converted = hasSimilarWeight(forecast, measured) ? '' : ', converted from batches of another kind'
  const basis = forecast.isRateLimited
    ? 'the limit of --rate'
    : `measured on ${measured.at.slice(0, 10)}${scaled}${converted}`
  const guess = forecast.isWeightGuessed ? '; this is a guess, because kdr could not read a sample of the records' : ''
  const by = workers === 1 && scaled === '' ? '' : ` by ${plural(workers, 'worker')}`

  return (
    `loading ${formatBytes(bytes)} takes about ${formatRoughSeconds(total)}: ${target} ` +
    `(${formatBytes(bytesPerSecond)}/s${by}, ${basis})${closeCall}${guess}`
  )
}

/**
 * kdr advises enough workers to load within this share of the target. Even with the largest error, a quarter of the
 * target is then left for the rebuild and the checks.
 */
const LOAD_SHARE_OF_TARGET = 0.75 / MAX_ERROR_FACTOR
/**
 * kdr advises a flag only if it saves at least this share of the time, and if the restore takes at least this share of
 * the target time.
 */
const NOTABLE_SHARE = 0.1

/** Returns the flags that would shorten a long restore, each with its effect. */
export const listForecastRemedies = (forecast: RestoreForecast): readonly string[] => {
  const { bytes, bytesPerSecond, fillSeconds, targetSeconds, workers, isRateLimited } = forecast
  const total = forecast.seconds ?? fillSeconds
  if (total < targetSeconds * NOTABLE_SHARE) return []

  const toSeconds = (count: number): number => (bytesPerSecond === null ? 0 : count / bytesPerSecond)
  const describeSaving = (flag: string, saved: number) =>
    saved >= total * NOTABLE_SHARE && `${flag} saves ${formatRoughSeconds(saved)}`
  const needed = Math.max(2 * workers, Math.ceil((toSeconds(bytes) * workers) / (targetSeconds * LOAD_SHARE_OF_TARGET)))
  const byWorkers = describeSaving(`--in-cluster --workers ${needed}`, toSeconds(bytes) * (1 - workers / needed))
  const [largest, second] = forecast.largestTopics
  // The plan of a resumed run may be from a release without weights.
  const largestFactor = isRateLimited || largest?.weight === undefined ? 1 : largest.weight / forecast.weight

  return compact([
    isRateLimited ? 'a higher --rate' : byWorkers && `${byWorkers} on Kubernetes, if brokers and store keep up`,
    describeSaving('--offsets mapped', fillSeconds),
    describeSaving('leaving out --restore-purged', toSeconds(forecast.expiredBytes)),
    largest && second && describeSaving(`--exclude-topic ${largest.topic}`, toSeconds(largest.bytes * largestFactor)),
    second && '--first opens chosen topics early',
  ])
}

/** Returns whether the forecast has an estimate, or the load is so large that an operator should want one. */
export const isForecastNotable = (forecast: RestoreForecast | null): boolean =>
  forecast !== null &&
  (forecast.seconds !== null ||
    forecast.bytes >= MIN_TRIAL_BYTES ||
    forecast.fillSeconds >= forecast.targetSeconds * NOTABLE_SHARE)

/** Describes the forecast for a plan and its first question, one line for each item. */
export const describeForecast = (forecast: RestoreForecast | null): readonly Message[] => {
  if (forecast === null) return []
  if (!isForecastNotable(forecast)) return ['restore time: no estimate yet']

  const remedies = listForecastRemedies(forecast)
  const needsTrial = forecast.measured === null && forecast.bytes >= MIN_TRIAL_BYTES
  return compact([
    describeForecastTime(forecast),
    remedies.length > 0 && `to shorten it: ${remedies.join('; ')}`,
    remedies.length > 0 &&
      advise`decide now: to load other records later, you must start again with ${kdr('runs', 'abandon', '--topics', 'delete')}`,
    needsTrial && advise`a trial on a running cluster measures it: ${formatTrialCommand(forecast)}`,
  ])
}

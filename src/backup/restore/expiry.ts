// Finds the records that Kafka's retention deletes right after a restore, and chooses the topics whose retention
// therefore stays suspended until the operator agrees.
//
// Kafka deletes whole log segments. These are not the segments of a backup, which are much smaller.
import { sumBy } from '../../collections.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { type BrokerConfigDefaults, describeRetention, getRetentionMs } from '../../model/retention.ts'
import { days, GIB, type Instant, minutes, plural } from '../../units.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { readStoredSegment, type StoredPartition } from '../read/stored-partitions.ts'
import type { RestoreChain } from './options.ts'
import type { RestorePlan, TopicRestorePlan } from './plan.ts'
import { addExpiringRecords, type ExpiringRecords, findExpiringRecords, type RecordRun } from './topic-configs.ts'

/** Records that expire this soon after the load are gone before a consumer has read them. */
const EXPIRY_GRACE_MS = minutes(1)

/** The most segments that kdr reads for one count. Beyond them, it counts only segments that expire as a whole. */
const MAX_SEGMENT_READS = 64

/** Kafka's defaults for the age and the size at which it begins a new log segment. */
const DEFAULT_SEGMENT = { ms: days(7), bytes: GIB }

type TopicSettings = TopicRestorePlan['final']

interface ExpiryScope {
  readonly defaults: BrokerConfigDefaults
  readonly toTime: Instant | null
  /** When the load ends. */
  readonly loadedAt: Instant
  readonly signal: AbortSignal
}

const toPartition = (partition: number, runs: readonly RecordRun[]) => ({
  partition,
  bytes: sumBy(runs, ({ bytes }) => bytes),
  segments: runs.map((segment) => ({ segment })),
})

const listBatches = (bytes: Buffer): readonly RecordRun[] =>
  Array.from(walkBatches(bytes), (batch) => ({
    records: batch.count,
    bytes: batch.bytes.length,
    minTimestamp: batch.firstTimestamp,
    maxTimestamp: batch.maxTimestamp,
  }))

/** Returns a reader of a partition's segments, which divides the one in which the retention ends into batches. */
const createRunReader = ({ defaults, toTime, loadedAt, signal }: ExpiryScope) => {
  const latest = toTime ?? Number.POSITIVE_INFINITY
  let reads = 0
  return async ({ segments }: StoredPartition, settings: TopicSettings): Promise<readonly RecordRun[]> => {
    const oldest = loadedAt + EXPIRY_GRACE_MS - (getRetentionMs(settings, defaults) ?? Number.POSITIVE_INFINITY)
    const edgeAt = segments.findIndex(({ segment }) => segment.maxTimestamp >= oldest)
    const edge = segments[edgeAt]
    const isDivided = edge !== undefined && edge.segment.minTimestamp < oldest && reads < MAX_SEGMENT_READS
    if (isDivided) reads += 1
    const batches = isDivided ? await withBorrowedBuffer(readStoredSegment(edge, signal), listBatches) : null
    return segments
      .flatMap((each, at) => (at === edgeAt && batches !== null ? batches : [each.segment]))
      .filter(({ minTimestamp }) => minTimestamp <= latest)
      .map((run) => ({ ...run, maxTimestamp: Math.min(run.maxTimestamp, latest) }))
  }
}

/** Joins runs of records into the log segments that a broker would write. */
const toLogSegments = (runs: readonly RecordRun[], settings: TopicSettings): readonly RecordRun[] => {
  const maxAge = Math.min(Number(settings['segment.ms'] ?? DEFAULT_SEGMENT.ms), DEFAULT_SEGMENT.ms)
  const maxBytes = Math.min(Number(settings['segment.bytes'] ?? DEFAULT_SEGMENT.bytes), DEFAULT_SEGMENT.bytes)
  const segments: RecordRun[] = []
  for (const run of runs) {
    const last = segments.at(-1)
    if (last === undefined || run.maxTimestamp - last.minTimestamp > maxAge || last.bytes + run.bytes > maxBytes)
      segments.push(run)
    else
      segments[segments.length - 1] = {
        records: last.records + run.records,
        bytes: last.bytes + run.bytes,
        minTimestamp: last.minTimestamp,
        maxTimestamp: Math.max(last.maxTimestamp, run.maxTimestamp),
      }
  }
  return segments
}

interface TopicRecords {
  readonly settings: TopicSettings
  readonly partitions: readonly StoredPartition[]
}

const measureTopic = async (
  { settings, partitions }: TopicRecords,
  readRuns: ReturnType<typeof createRunReader>,
  { defaults, loadedAt }: ExpiryScope,
) => {
  const find = ({ partition }: StoredPartition, runs: readonly RecordRun[]) =>
    findExpiringRecords(settings, defaults, [toPartition(partition, runs)], loadedAt + EXPIRY_GRACE_MS)
  const found: ExpiringRecords[] = []
  /** How many records are restored, and how many of them Kafka deletes at once. */
  let [restored, deleted] = [0, 0]
  // The runs of all partitions of a long chain would fill the memory.
  for (const stored of describeRetention(settings, defaults) === '' ? [] : partitions) {
    const runs = await readRuns(stored, settings)
    found.push(find(stored, runs))
    restored += sumBy(runs, ({ records }) => records)
    deleted += find(stored, toLogSegments(runs, settings)).records
  }
  return { found: addExpiringRecords(found), losesMost: deleted > restored / 2 }
}

/** Returns a lower bound of the records that are beyond the retention, for each of these topics. */
export const countExpiringRecords = async (topics: readonly TopicRecords[], scope: ExpiryScope) => {
  const readRuns = createRunReader(scope)
  const counts: number[] = []
  for (const topic of topics) counts.push((await measureTopic(topic, readRuns, scope)).found.records)
  return counts
}

interface ExpiryInput extends ExpiryScope {
  readonly now: Instant
  readonly listPartitions: (topic: string) => readonly StoredPartition[]
  /** Says to which loss the operator must agree first: of `any` record, of `most`, or `none`. */
  readonly asksFor: (topic: string) => 'any' | 'most' | 'none'
  readonly rescued: RestoreChain['rescued']
  /** Whether the topic gets its retention from a Kubernetes resource, which has a question of its own. */
  readonly isDeclared: (target: string) => boolean
}

/** Returns the topics whose retention stays suspended, and a note for each topic with records beyond its retention. */
export const planExpiry = async (topics: readonly TopicRestorePlan[], input: ExpiryInput) => {
  const { defaults, now, listPartitions, asksFor, isDeclared } = input
  const readRuns = createRunReader(input)
  const [beyond, notes]: [RestorePlan['beyond'][number][], string[]] = [[], []]
  for (const { topic, target, final: settings } of topics) {
    const partitions = listPartitions(topic)
    const { found, losesMost } = await measureTopic({ settings, partitions }, readRuns, input)
    if (found.records === 0) continue

    const losesAny = losesMost || findExpiringRecords(settings, defaults, partitions, now).records > 0
    const rescued = input.rescued?.get(topic)
    // A retention that was lowered must not delete the records a second time, whatever the flags say.
    const isLowered = Object.keys(rescued ?? {}).length > 0
    const isSuspended = isLowered || { any: losesAny, most: losesMost, none: false }[asksFor(topic)]
    if (isSuspended) beyond.push({ topic: target, ...found, rescued: rescued ?? null })

    const usual =
      isSuspended || isDeclared(target)
        ? 'kdr keeps them until you agree that they expire'
        : 'Kafka deletes them soon after the restore'
    const former = describeRetention({ ...settings, ...rescued }, defaults) || 'unlimited'
    const outcome = isLowered ? `it was ${former} before, so kdr leaves it off` : usual
    const limits = describeRetention(settings, defaults)
    notes.push(`at least ${plural(found.records, 'record')} of ${target} exceed its retention of ${limits}: ${outcome}`)
  }
  return { beyond, notes }
}

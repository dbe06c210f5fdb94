// Collects evidence of why a replica does not catch up, or is not compacted: the log of its running broker, the
// throttles, and the records that it has to fetch next. src/judgement/plans/stalled-replicas.ts judges that evidence.
// The log patterns come from AbstractFetcherThread, LogCleaner, ReplicaManager and the coordinators.
import { omitUndefined, unique } from '../collections.ts'
import { errorMessage, hasCode, KdrError } from '../errors.ts'
import { corruptBatchError, hasValidBatchCrc, walkBatches } from '../model/batches/batch.ts'
import { type Known, known, valueOrSafeChoice } from '../model/known.ts'
import { isCleanerEvent, type ReplicaLogEvent } from '../model/node.ts'
import { type PartitionRow, parsePartition } from '../model/partitions.ts'
import type { LaggingReplica, ReplicationThrottle, Survey } from '../model/survey.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { MetadataView, TopicPartition } from '../ports/kafka.ts'
import type { KafkaBackupReader } from '../ports/kafka-backup.ts'
import { MIB } from '../units.ts'
import { readReplicationThrottles, THROTTLE_KEYS } from './replica-details.ts'
import { noteIfUnread, readInWave, type SurveyContext } from './requests.ts'

// Kafka also logs the names of clients and groups, which may be any text. So an event is matched only from the first
// character of a message.
const FETCHER = String.raw`\[ReplicaFetcher replicaId=\d+, leaderId=(?<leader>\d+), fetcherId=\d+\]:? `
const CLEANER = String.raw`\[kafka-log-cleaner-thread-\d+\]:? `
const COORDINATOR = String.raw`\[(?:GroupCoordinator id=|GroupMetadataManager brokerId=|Transaction State Manager )\d+\]:? `
const PARTITION = String.raw`(?<partition>[\w.-]+)`
const POSITION = String.raw`for partition ${PARTITION} (?:at )?offset (?<offset>\d+)`

const EVENT_PATTERNS = (
  [
    ['invalid-fetch', `${FETCHER}Found invalid messages during fetch ${POSITION}`],
    ['fetch-error', `${FETCHER}(?:Error|(?:Error|Unexpected error occurred) while processing data) ${POSITION}`],
    ['fetcher-failed', `${FETCHER}Partition ${PARTITION} marked as failed`],
    [
      'other-topic-id',
      String.raw`\[Broker id=\d+\] Topic I[Dd] in memory: \S+ does not match the topic I[Dd] for partition ${PARTITION}`,
    ],
    [
      'uncleanable',
      String.raw`(?:${CLEANER})?Unexpected exception thrown .* partition \(${PARTITION}\) as uncleanable`,
    ],
    ['cleaner-died', `${CLEANER}Error due to`],
    [
      'load-failed',
      `${COORDINATOR}(?:Failed to load metadata from|Error loading (?:offsets from|transactions from transaction log)) ${PARTITION}`,
    ],
  ] as const
).map(([kind, text]) => [kind, new RegExp(String.raw`^(?:\[[\w-]+\] )?${text}`)] as const)
/** Matches a log line up to its level, and then its thread and logger if the layout has them next. */
export const HEADER_PATTERN =
  /^.{0,120}?\b(?:TRACE|DEBUG|INFO|WARN|ERROR|FATAL)\]?:? +(?:(?:\[[^\]]*\] +)?[\w.$:]+ +- |\[.{1,200}?@\d+\] - )?/
const EXCEPTION_PATTERN = /\b([A-Z]\w*(?:Exception|Error))\b(?:: (.{1,120}))?/
/** Matches a line of the stack trace that follows an event. ZooKeeper prints one exception without its package. */
export const TRACE_PATTERN = /^(?:\s|Caused by: |(?:[a-z][\w$]*\.)+[A-Z]|EndOfStreamException: )/
const FOLDER_REPLACED_PATTERN = /(?:Created log|Log) for partition ([\w.-]+) (?:in|is renamed to) /
/**
 * Matches a later load. Before Kafka 4, the group coordinator logs "Scheduling loading" for a new leader epoch too, and
 * then loads nothing. So only its "Finished loading" counts, which the other coordinators log even after a failure.
 */
const NEW_LOAD_PATTERN = new RegExp(
  `${COORDINATOR}(?:Scheduling loading of|Finished loading offsets and group|Loading transaction) metadata from ${PARTITION}`,
)
const COORDINATOR_INFO_PATTERN = new RegExp(String.raw`\bINFO\b.*${COORDINATOR}`)
/** A load also fails if the broker loses the leadership meanwhile, which says nothing about its copy. */
const LOST_LEADERSHIP_PATTERN = /^(?:NotLeaderOrFollower|NotCoordinator|FencedLeaderEpoch)Exception/
const FETCHER_ADDED_PATTERN = /Added fetcher to broker \d+ for partitions /
/** From Kafka 3.5 to 3.9 the thread logs its start and its death to the main log, and the rest to the cleaner's. */
const CLEANER_STARTED_PATTERN = /Starting the log cleaner|\[kafka-log-cleaner-thread-0\]:? Starting/

/** Returns the first exception in a line, with its message, or null if there is none. */
export const findException = (line: string): string | null => {
  const [, name, message] = EXCEPTION_PATTERN.exec(line) ?? []
  if (name === undefined || name === 'Error') return null
  return message === undefined ? name : `${name}: ${message.trim()}`
}

const matchEvent = (line: string): ReplicaLogEvent | null => {
  const message = line.replace(HEADER_PATTERN, '')
  for (const [kind, pattern] of EVENT_PATTERNS) {
    const match = pattern.exec(message)
    if (match === null) continue
    const { partition = null, leader, offset } = match.groups ?? {}
    return {
      kind,
      partition,
      leader: leader === undefined ? null : Number(leader),
      offset: offset === undefined ? null : Number(offset),
      error: null,
      repeated: false,
    }
  }
  return null
}

const LOG4J_TIME_PATTERN = /^\[(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3})\]/

/** Pairs each line with its time. A line without a time belongs to the entry before it. */
const attachTimes = (lines: readonly string[]) => {
  let time = ''
  return lines.map((line) => {
    time = LOG4J_TIME_PATTERN.exec(line)?.[1] ?? time
    return { time, line }
  })
}

/**
 * Merges a broker's main log and its log cleaner's log in the order of time. `hasStart` says whether `main` reaches
 * back to the start of the process.
 *
 * The cleaner's log may reach further back, to earlier processes whose errors no longer apply. So its lines from before
 * `main` are kept only from the last start of the cleaner on. With `hasStart`, none of them is kept.
 */
export const mergeCleanerLog = (
  main: readonly string[],
  cleaner: readonly string[],
  hasStart: boolean,
): readonly string[] => {
  if (cleaner.length === 0) return main
  const [mainLines, cleanerLines] = [attachTimes(main), attachTimes(cleaner)]
  const mainBeginsAt = mainLines.find(({ time }) => time !== '')?.time
  const olderCleanerLines = cleanerLines.filter(({ time }) => mainBeginsAt === undefined || time < mainBeginsAt)
  const cleanerStartIndex = olderCleanerLines.findLastIndex(({ line }) => CLEANER_STARTED_PATTERN.test(line))
  const recent = [...mainLines, ...cleanerLines.slice(olderCleanerLines.length)].sort(
    (a, b) => Number(a.time > b.time) - Number(a.time < b.time),
  )
  return [...(hasStart ? [] : olderCleanerLines.slice(cleanerStartIndex + 1)), ...recent].map(({ line }) => line)
}

/**
 * Returns the errors that still apply at the end of these log lines, which must be from one process. For each
 * partition, these are the last errors of its fetcher, the log cleaner and its coordinator. An error no longer applies
 * once the log shows a new folder, a new fetcher, a restarted cleaner or a new load.
 */
export const parseReplicaEvents = (lines: readonly string[]): readonly ReplicaLogEvent[] => {
  const fetcherEvents = new Map<string | null, ReplicaLogEvent>()
  const cleanerEvents = new Map<string | null, ReplicaLogEvent>()
  const loadEvents = new Map<string | null, ReplicaLogEvent>()
  const selectEvents = (event: ReplicaLogEvent) => {
    if (event.kind === 'load-failed') return loadEvents
    return isCleanerEvent(event) ? cleanerEvents : fetcherEvents
  }
  let wasCleanerRevived = false
  // This is the last event, to which the following lines of a stack trace belong.
  let lastEvent: ReplicaLogEvent | null = null

  for (const line of lines) {
    if (TRACE_PATTERN.test(line)) {
      const error: string | null = lastEvent === null || /^\s/.test(line) ? null : findException(line)
      if (lastEvent === null || error === null) continue
      lastEvent = { ...(lastEvent as ReplicaLogEvent), error }
      selectEvents(lastEvent).set(lastEvent.partition, lastEvent)
      continue
    }

    lastEvent = matchEvent(line)
    if (lastEvent !== null) {
      const previousEvent = fetcherEvents.get(lastEvent.partition)
      // "Marked as failed" names no offset and no reason, so take them from the fetch error before it.
      if (
        lastEvent.kind === 'fetcher-failed' &&
        previousEvent?.kind === 'fetch-error' &&
        previousEvent.leader === lastEvent.leader
      )
        lastEvent = { ...previousEvent, kind: lastEvent.kind }
      if (lastEvent.kind === 'cleaner-died') lastEvent = { ...lastEvent, repeated: wasCleanerRevived }
      selectEvents(lastEvent).set(lastEvent.partition, lastEvent)
      continue
    }

    const loadedPartition = NEW_LOAD_PATTERN.exec(line)?.[1]
    if (loadedPartition !== undefined) loadEvents.delete(loadedPartition)

    const replacedPartition = FOLDER_REPLACED_PATTERN.exec(line)?.[1]
    if (replacedPartition !== undefined)
      for (const events of [fetcherEvents, cleanerEvents, loadEvents]) events.delete(replacedPartition)
    else if (FETCHER_ADDED_PATTERN.test(line)) for (const name of line.split(/[\s(),]+/)) fetcherEvents.delete(name)
    // The death of the cleaner concerns no single partition, so its key is null.
    else if (CLEANER_STARTED_PATTERN.test(line) && cleanerEvents.delete(null)) wasCleanerRevived = true
  }

  const failedLoads = [...loadEvents.values()].filter(({ error }) => !LOST_LEADERSHIP_PATTERN.test(error ?? ''))
  const mayBeOld = failedLoads.length > 0 && !lines.some((line) => COORDINATOR_INFO_PATTERN.test(line))
  return [
    ...fetcherEvents.values(),
    ...cleanerEvents.values(),
    ...failedLoads.map((event) => (mayBeOld ? { ...event, mayBeOld } : event)),
  ]
}

/** The default of replica.fetch.max.bytes. A follower refuses the whole answer if one batch in it is damaged. */
const REPLICA_FETCH_BYTES = MIB

/** Checks the checksums and offsets of the batches, and returns the offset after them. Throws `corrupt-batch`. */
const verifyBatches = (batches: Buffer, from: bigint): bigint => {
  let next: bigint | null = null
  for (const { bytes, baseOffset, lastOffset } of walkBatches(batches)) {
    // The checksum does not cover the offsets.
    if (next !== null && baseOffset < next) throw corruptBatchError('its offset is impossible', next)
    if (!hasValidBatchCrc(bytes)) throw corruptBatchError('its checksum is wrong', baseOffset)
    next = lastOffset + 1n
  }
  return next ?? from
}

/**
 * Fetches from the leader as a follower does, and checks the batches. Returns the damage, or else the next offset.
 * Throws if kdr cannot read the partition.
 */
export const checkLeaderRecords = async (
  reader: Pick<KafkaBackupReader, 'fetchRaw'>,
  at: TopicPartition,
  offset: bigint,
  signal: AbortSignal,
): Promise<{ readonly damage: string } | { readonly next: bigint }> => {
  const read = async () => {
    const options = { maxBytes: REPLICA_FETCH_BYTES, rack: null, uncommitted: true, once: true }
    const answer = await reader.fetchRaw(at, offset, options, signal)
    try {
      if (answer.error === 'CORRUPT_MESSAGE')
        throw new KdrError(`it cannot read offset ${offset}: ${answer.error}`, { code: 'corrupt-batch' })
      if (answer.error !== null) throw new Error(answer.error)
      return { next: verifyBatches(answer.batches, offset), highWatermark: answer.highWatermark }
    } finally {
      answer.release()
    }
  }

  try {
    const { next, highWatermark } = await read()
    // The batches seem to end beyond the high watermark. But a leader notes that watermark before it reads, so under
    // load it may be outdated. The offsets are wrong only if a second answer confirms it.
    if (next > offset && next > highWatermark && next > (await read()).highWatermark)
      throw corruptBatchError('its offset is impossible', offset)
    return { next }
  } catch (error) {
    if (hasCode(error, 'corrupt-batch')) return { damage: errorMessage(error) }
    throw error
  }
}

/**
 * The most replicas for which kdr checks the leader's next records. Thousands may lag after a broker's return, and the
 * brokers' logs show most damage anyway.
 */
const MAX_CHECKED_REPLICAS = 16

const toStallKey = ({ partition, broker }: LaggingReplica): string => `${partition} ${broker}`

/**
 * Lists the replicas that lag now and also lagged in the previous survey. A shorter lag is not worth investigating.
 * Without a previous survey, it lists all lagging replicas.
 */
export const listStillLagging = (
  { wants, base }: SurveyContext,
  lagging: Survey['lagging'],
): readonly LaggingReplica[] => {
  if (!wants('stalls') || !lagging.known) return []
  if (base === null) return lagging.value
  const laggedBefore = new Set(valueOrSafeChoice(base.lagging, []).map(toStallKey))
  return lagging.value.filter((each) => laggedBefore.has(toStallKey(each)))
}

/** Returns a lookup of the lowest rate that throttles a follower (KIP-73). It gives null if none does. */
const createRateLookup = (throttles: readonly ReplicationThrottle[]) => {
  const values = new Map(throttles.map((each) => [`${each.type} ${each.name}`, each.values]))
  return ({ topic, partition, leader }: PartitionRow, follower: number): number | null => {
    // `THROTTLE_KEYS` has the leader's key first and the follower's second, so `side` selects the right one.
    const rates = [leader, follower].flatMap((broker, side) => {
      const list = values.get(`topic ${topic}`)?.[THROTTLE_KEYS.topic[side] ?? '']?.split(/\s*,\s*/) ?? []
      const rate = values.get(`broker ${broker}`)?.[THROTTLE_KEYS.broker[side] ?? '']
      return rate !== undefined && (list.includes('*') || list.includes(`${partition}:${broker}`)) ? [Number(rate)] : []
    })
    return rates.length === 0 ? null : Math.min(...rates)
  }
}

/**
 * Adds to each lagging replica its throttle, and any damage in the leader's records that it has to fetch next. Evidence
 * that cannot be read is left out.
 */
export const explainLag = async (
  context: SurveyContext,
  metadata: Known<MetadataView>,
  lagging: Survey['lagging'],
): Promise<Survey['lagging']> => {
  const { ports, base } = context
  const stalled = listStillLagging(context, lagging)
  if (stalled.length === 0 || !lagging.known || !metadata.known) return lagging

  const view = metadata.value
  const previousEnds = new Map(
    (base === null ? [] : valueOrSafeChoice(base.lagging, [])).map((each) => [toStallKey(each), each.end]),
  )
  // Damage in the leader's records stops a replica completely, so only replicas that have not moved are checked.
  const unmoved = stalled.filter(
    (each) =>
      each.end !== null && (each.behind ?? 0) > 0 && (base === null || previousEnds.get(toStallKey(each)) === each.end),
  )
  const topics = unique(stalled.map(({ partition }) => parsePartition(partition).topic))
  const [throttles, leaderChecks] = await Promise.all([
    readInWave(context, 'last', 'DescribeConfigs', (signal) =>
      readReplicationThrottles(ports.kafka, view, signal, topics),
    ),
    mapConcurrently(unmoved.slice(0, MAX_CHECKED_REPLICAS), 4, async (each) => {
      const result = await readInWave(context, 'last', 'Fetch', (signal) =>
        checkLeaderRecords(ports.backup, parsePartition(each.partition), BigInt(each.end ?? 0), signal),
      )
      noteIfUnread(context, 'whether the records of a leader are damaged', result)
      return [each, result.known && 'damage' in result.value ? result.value.damage : undefined] as const
    }),
  ])

  const findRate = createRateLookup(
    valueOrSafeChoice(noteIfUnread(context, 'whether a throttle holds replicas back', throttles), []),
  )
  const damages = new Map(leaderChecks)
  const explained = lagging.value.map((each) => {
    const row = view.partitions.find(parsePartition(each.partition))
    const throttledTo = (row && findRate(row, each.broker)) ?? undefined
    return { ...each, ...omitUndefined({ throttledTo, leaderDamage: damages.get(each) }) }
  })
  return known(explained, lagging.by)
}

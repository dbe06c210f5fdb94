// Finds brokers that keep their registration but do no work, as on a stalled disk. kdr's own silence proves nothing,
// because its network may be at fault. So the other brokers are the witnesses. A silent broker hangs if:
//
// 1. It leads a replicated partition. A broker that has just come back leads none.
// 2. Leaders that answer have dropped it from their ISRs, and no throttle or reassignment explains that.
// 3. While kdr watches, it rejoins no ISR, and no record passes through it.
// 4. It is not catching up. The other brokers cannot see that, so the disks of its replicas must stand still. If kdr
//    cannot measure them, a single missing ISR proves nothing while the broker is in others.
import { unique } from '../collections.ts'
import { isKnownAs, isKnownTrue, isUnknownBecause, known } from '../model/known.ts'
import type { ClusterNode } from '../model/node.ts'
import { formatPartition, type PartitionRow } from '../model/partitions.ts'
import type { Survey, SurveyedBroker } from '../model/survey.ts'
import type { KafkaReader, OffsetQuery } from '../ports/kafka.ts'
import { seconds } from '../units.ts'
import type { DiscoveryResult } from './discovery.ts'
import { LASTING_MS } from './lasting.ts'
import { THROTTLE_KEYS } from './replica-details.ts'
import { type BrokerWatch, noteIfUnread, readKnown, type SurveyContext } from './requests.ts'

/** A broker that kdr has seen at work counts as hung only after this long without a further sign of work. */
const QUIET_AFTER_WORK_MS = seconds(30)

/** The metadata log of an idle cluster grows by this much in half an hour. A replica that catches up needs a moment. */
const METADATA_GROWTH_BYTES = 256 * 1024

/** A silent broker, and the brokers that answer. */
interface Suspect {
  readonly id: number
  readonly member: SurveyedBroker['member']
  readonly witnesses: ReadonlySet<number>
}

const listReplicatedRows = (rows: Iterable<PartitionRow>, id: number): readonly PartitionRow[] =>
  Array.from(rows).filter(({ replicas }) => replicas.length > 1 && replicas.includes(id))

const listDroppedRows = (rows: readonly PartitionRow[], { id, witnesses }: Suspect): readonly PartitionRow[] =>
  rows.filter(({ leader, isr }) => witnesses.has(leader) && !isr.includes(id))

const listFollowedRows = (rows: readonly PartitionRow[], { id, witnesses }: Suspect): readonly PartitionRow[] =>
  rows.filter(({ leader, isr }) => witnesses.has(leader) && isr.includes(id))

/**
 * Returns the free space of each disk with replicas, by path, or null if one cannot be measured. A disk that has only
 * the metadata log is left out: it goes on growing while the others stall.
 */
const measureFreeBytes = (nodes: readonly ClusterNode[], { member }: Suspect): BrokerWatch['freeBytes'] => {
  const all = nodes.find(({ name }) => isKnownAs(member, name))?.volumes ?? []
  const hasSeenReplicas = all.some(({ partitionFolders }) => partitionFolders !== undefined)
  const volumes = all.filter(({ state, partitionFolders }) => !hasSeenReplicas || !state.known || partitionFolders)
  const sizes = volumes.flatMap(({ path, usableBytes }) =>
    usableBytes.known ? [[path, usableBytes.value] as const] : [],
  )
  return sizes.length > 0 && sizes.length === volumes.length ? new Map(sizes) : null
}

/** Of several disks, one may have both replicas and the metadata log. So only a larger change shows work on replicas. */
const hasWrittenReplicas = (before: BrokerWatch['freeBytes'], after: BrokerWatch['freeBytes']): boolean => {
  if (before === null || after === null) return false
  const tolerance = after.size > 1 ? METADATA_GROWTH_BYTES : 0
  return [...after].some(([path, bytes]) => Math.abs(bytes - (before.get(path) ?? bytes)) > tolerance)
}

/**
 * Reads from the witnesses the offsets that rise only while the suspect works: the log end offsets of its followers,
 * and the high watermarks of the partitions in whose ISR it follows. Throws if none could be read, because that does
 * not show that they stand still.
 */
const readWorkOffsets = async (
  kafka: KafkaReader,
  rows: readonly PartitionRow[],
  suspect: Suspect,
  signal: AbortSignal,
): Promise<BrokerWatch['offsets']> => {
  const { id, witnesses } = suspect
  const read = async (query: OffsetQuery, partitions: readonly PartitionRow[]) =>
    (await kafka.offsets(query, partitions, signal)).map((answer) => ({
      key: `${formatPartition(answer)} ${JSON.stringify(query)}`,
      offset: answer.offset,
    }))
  const followed = listFollowedRows(rows, suspect)
  const ledByFollower = Map.groupBy(
    rows.filter(({ leader }) => leader === id),
    ({ isr }) => isr.find((each) => witnesses.has(each)),
  )
  const batches = await Promise.all([
    followed.length === 0 ? [] : read({ kind: 'high-watermark' }, followed),
    ...Array.from(ledByFollower, ([broker, led]) =>
      broker === undefined ? [] : read({ kind: 'local-end', broker }, led),
    ),
  ])
  const answers = batches.flat()
  const offsets = new Map(answers.flatMap(({ key, offset }) => (offset.known ? [[key, offset.value] as const] : [])))
  if (answers.length > 0 && offsets.size === 0) throw new Error('the other brokers have returned no offset')
  return offsets
}

/** Omits the partitions in which a working replica may stay out of sync for hours. An unread throttle may be one. */
const omitSlowedRows = async (
  kafka: KafkaReader,
  reassigning: Survey['reassigning'],
  rows: readonly PartitionRow[],
  signal: AbortSignal,
): Promise<readonly PartitionRow[]> => {
  if (!reassigning.known) return []
  const moving = new Set(reassigning.value.map(formatPartition))
  const configs = await kafka.configs('topic', unique(rows.map(({ topic }) => topic)), THROTTLE_KEYS.topic, signal)
  return rows.filter((row) => {
    const throttled = configs.get(row.topic)
    return (
      throttled?.known === true && ![...throttled.value.values()].some(Boolean) && !moving.has(formatPartition(row))
    )
  })
}

/** Watches one suspect, and returns the leaders that have dropped it. The list is empty unless it hangs. */
const watchSuspect = async (
  { ports: { kafka, platform }, clock, brokerWatches }: SurveyContext,
  { members, reassigning }: Pick<DiscoveryResult, 'members' | 'reassigning'>,
  surveyedRows: readonly PartitionRow[],
  suspect: Suspect,
  signal: AbortSignal,
): Promise<readonly number[]> => {
  const takeSample = async (rows: readonly PartitionRow[], freeBytes: BrokerWatch['freeBytes']) => ({
    freeBytes,
    dropped: listDroppedRows(rows, suspect).map(formatPartition),
    offsets: await readWorkOffsets(kafka, rows, suspect, signal),
  })
  const readRows = async () => {
    const { rows } = await kafka.partialMetadata(unique(surveyedRows.map(({ topic }) => topic)), signal)
    return listReplicatedRows(rows, suspect.id)
  }

  // An earlier survey may have begun the watch. kdr waits only for the first judgement.
  const earlier = brokerWatches?.get(suspect.id)
  const surveyedBytes = members.known ? measureFreeBytes(members.value, suspect) : null
  const before = earlier ?? { ...(await takeSample(surveyedRows, surveyedBytes)), hangsFrom: 0 }
  if (earlier === undefined) await clock.sleep(LASTING_MS, signal)
  const rows = earlier === undefined ? await readRows() : surveyedRows
  const measuresAgain = earlier === undefined && surveyedBytes !== null
  const freeBytes = measuresAgain ? measureFreeBytes(await platform.members(signal), suspect) : surveyedBytes

  const after = await takeSample(rows, freeBytes)
  const isMeasured = before.freeBytes !== null && freeBytes !== null
  const stillDropped = new Set(after.dropped)
  const hasWorked =
    hasWrittenReplicas(before.freeBytes, freeBytes) ||
    before.dropped.some((name) => !stillDropped.has(name)) ||
    [...after.offsets].some(([key, offset]) => offset > (before.offsets.get(key) ?? offset))
  const hangsFrom = hasWorked ? clock.monotonic() + QUIET_AFTER_WORK_MS : before.hangsFrom
  // Small changes add up, so that frequent surveys do not overlook a slow copy.
  const baseline = isMeasured && !hasWorked ? before.freeBytes : freeBytes
  brokerWatches?.set(suspect.id, { ...after, freeBytes: baseline, hangsFrom })
  if (clock.monotonic() < hangsFrom) return []

  const unexplained = await omitSlowedRows(kafka, reassigning, listDroppedRows(rows, suspect), signal)
  if (!isMeasured && unexplained.length === 1 && listFollowedRows(rows, suspect).length > 0) return []
  return unique(unexplained.map(({ leader }) => leader)).toSorted((a, b) => a - b)
}

const isSilent = ({ registered, reachable }: SurveyedBroker): boolean =>
  isKnownTrue(registered) && isUnknownBecause(reachable, 'timeout')

/** A partial survey lacks the current ISRs, so a broker that is still silent keeps the finding of the last survey. */
const keepFinding = ({ base }: SurveyContext, broker: SurveyedBroker): SurveyedBroker => {
  const droppedBy = base?.brokers.known ? base.brokers.value.find(({ id }) => id === broker.id)?.droppedBy : undefined
  return droppedBy === undefined ? broker : { ...broker, droppedBy }
}

/** Returns the brokers, with `droppedBy` set on those that the other brokers show to be hung. */
export const findHungBrokers = async (
  context: SurveyContext,
  { metadata, members, reassigning }: Pick<DiscoveryResult, 'metadata' | 'members' | 'reassigning'>,
  brokers: Survey['brokers'],
): Promise<Survey['brokers']> => {
  if (!brokers.known || !context.wants('brokers')) return brokers
  const witnesses = new Set(
    brokers.value.flatMap(({ id, registered, reachable }) =>
      isKnownTrue(registered) && isKnownTrue(reachable) ? id : [],
    ),
  )

  const judge = async (broker: SurveyedBroker): Promise<SurveyedBroker> => {
    if (isSilent(broker) && context.quick) return keepFinding(context, broker)
    const suspect = { id: broker.id, member: broker.member, witnesses }
    const rows =
      isSilent(broker) && metadata.known ? listReplicatedRows(metadata.value.partitions.rows(), broker.id) : []
    if (!rows.some(({ leader }) => leader === broker.id) || listDroppedRows(rows, suspect).length === 0) {
      context.brokerWatches?.delete(broker.id)
      return broker
    }

    const droppedBy = await readKnown(
      context,
      LASTING_MS + context.settings.deadline,
      'Metadata, ListOffsets',
      (signal) => watchSuspect(context, { members, reassigning }, rows, suspect, signal),
    )
    noteIfUnread(context, `whether broker ${broker.id} hangs`, droppedBy)
    return droppedBy.known && droppedBy.value.length > 0 ? { ...broker, droppedBy: droppedBy.value } : broker
  }
  return known(await Promise.all(brokers.value.map(judge)), brokers.by)
}

// Compares the metadata in the memory of each broker with ZooKeeper. With KRaft, it compares each broker with the one
// that has applied most of the metadata log, and checks that all follow that log. quorum-consistency.ts finds a quorum
// that has lost most of its metadata; this file finds single items.

import { compact, parseJsonObject, pick, sumBy, unique } from '../collections.ts'
import { isKnownAs, isKnownTrue } from '../model/known.ts'
import { formatPartition, isProbeTopic } from '../model/partitions.ts'
import { isFollowingLeader, type KraftView } from '../model/quorum.ts'
import type { Disagreement, Survey } from '../model/survey.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { BrokerMetadata, MetadataView } from '../ports/kafka.ts'
import type { ZooKeeperReader } from '../ports/services.ts'
import { type Instant, plural, seconds } from '../units.ts'
import type { DiscoveryResult } from './discovery.ts'
import { keepLasting, LASTING_MS } from './lasting.ts'
import { readPartitionState } from './partitions.ts'
import { noteIfUnread, readKnown, type SurveyContext } from './requests.ts'

/** In a larger cluster, kdr compares only the first topics. With ZooKeeper, it also compares the names of all. */
const MAX_AGREEMENT_PARTITIONS = 3000
/** How long the controller may take to tell the brokers of a new topic or of new partitions. */
const CREATION_MS = seconds(30)

/** What one server knows, by item. `topic` is null for an item that belongs to no topic. */
type Knowledge = Map<string, { readonly topic: string | null; readonly value: string }>

interface Difference extends Omit<Disagreement, 'brokers'> {
  readonly topic: string | null
  readonly broker: number
}

const formatIds = (ids: readonly number[]): string => `[${ids.toSorted((a, b) => a - b)}]`

const toKnowledge = ({ brokers, topics }: BrokerMetadata, hasId: (topic: string) => boolean): Knowledge => {
  const knowledge: Knowledge = new Map([['the live brokers', { topic: null, value: formatIds(brokers) }]])
  for (const { name: topic, id, partitions } of topics) {
    const value = `${plural(partitions.length, 'partition')}${hasId(topic) ? ` and the id ${id}` : ''}`
    knowledge.set(`topic ${topic}`, { topic, value })
    for (const { partition, leader, replicas, isr } of partitions)
      knowledge.set(formatPartition({ topic, partition }), {
        topic,
        value: `leader ${leader}, replicas ${formatIds(replicas)}, ISR ${formatIds(isr)}`,
      })
  }
  return knowledge
}

const compareMetadata = (
  broker: number,
  own: BrokerMetadata,
  reference: Difference['reference'],
  other: BrokerMetadata,
): readonly Difference[] => {
  // Topics of an old Kafka have no id.
  const withoutId = new Set([...own.topics, ...other.topics].flatMap(({ name, id }) => (id === null ? [name] : [])))
  const hasId = (topic: string) => !withoutId.has(topic)
  const [ofBroker, ofReference] = [toKnowledge(own, hasId), toKnowledge(other, hasId)]
  const differs = (item: string) => ofBroker.get(item)?.value !== ofReference.get(item)?.value
  return [...new Map([...ofBroker, ...ofReference])].flatMap(([item, { topic }]) => {
    // If a whole topic differs, its partitions say nothing new.
    const isImplied = topic !== null && item !== `topic ${topic}` && differs(`topic ${topic}`)
    if (!differs(item) || isImplied || isProbeTopic(topic ?? '')) return []
    const [theirs, expected] = [ofBroker.get(item)?.value ?? null, ofReference.get(item)?.value ?? null]
    return [{ item, topic, broker, theirs, reference, expected }]
  })
}

/** Reads these topics from ZooKeeper. `changing` are those that the controller is creating or deleting. */
const readZooKeeperMetadata = async (
  zk: ZooKeeperReader,
  names: readonly string[],
  now: Instant,
  signal: AbortSignal,
) => {
  const changing = new Set<string | null>(await zk.children('/admin/delete_topics', signal))
  const topics = await mapConcurrently(names, 8, async (name) => {
    const znode = await zk.get(`/brokers/topics/${name}`, signal)
    if (znode === null) return null
    const { topic_id: id, partitions: assignments } = parseJsonObject(znode.data) ?? {}
    const partitions = await mapConcurrently(Object.entries(assignments ?? {}), 8, async ([partition, replicas]) => {
      const state = await readPartitionState(zk, name, partition, signal)
      if (state === null && now - (znode.modified?.at ?? 0) < CREATION_MS) changing.add(name)
      return { partition: Number(partition), replicas: replicas as number[], leader: -1, isr: [], ...state }
    })
    return { name, id: typeof id === 'string' ? id : null, partitions }
  })
  const brokers = ((await zk.children('/brokers/ids', signal)) ?? []).map(Number)
  return { brokers, topics: compact(topics), changing }
}

/** Returns the topics to compare, or null for all. */
const selectTopics = ({ partitions }: MetadataView): readonly string[] | null => {
  if (partitions.size <= MAX_AGREEMENT_PARTITIONS) return null
  return unique(Array.from({ length: MAX_AGREEMENT_PARTITIONS }, (_, at) => partitions.row(at).topic))
}

const countUncomparedPartitions = (metadata: MetadataView): number => {
  const { partitions } = metadata
  const topics = selectTopics(metadata)
  return topics === null ? 0 : partitions.size - sumBy(topics, (topic) => [...partitions.rowsOf(topic)].length)
}

interface Comparison {
  readonly context: SurveyContext
  readonly metadata: MetadataView
  readonly readBrokers: (topics: readonly string[] | null) => Promise<readonly (BrokerMetadata & { id: number })[]>
  readonly signal: AbortSignal
}

const listSuspectTopics = (suspects: readonly Difference[]) => unique(compact(suspects.map(({ topic }) => topic)))

const compareTopicsWithZooKeeper = async (
  { context: { clock }, metadata, readBrokers, signal }: Comparison,
  zk: ZooKeeperReader,
) => {
  const stored = new Set(await zk.children('/brokers/topics', signal))
  const served = new Set(metadata.partitions.topics.map(({ name }) => name))
  const oneSided = [...stored, ...served].filter((name) => stored.has(name) !== served.has(name))

  const look = async (names: readonly string[] | null) => {
    const brokers = await readBrokers(names)
    const all = names ?? unique([...stored, ...brokers.flatMap(({ topics }) => topics.map(({ name }) => name))])
    const reference = await readZooKeeperMetadata(zk, all, clock.now(), signal)
    return brokers
      .flatMap((own) => compareMetadata(own.id, own, 'ZooKeeper', reference))
      .filter(({ topic }) => !reference.changing.has(topic))
  }
  const selected = selectTopics(metadata)
  const found = await look(selected && unique([...oneSided, ...selected]))
  return keepLasting(clock, found, (suspects) => look(listSuspectTopics(suspects)), signal)
}

const compareWithControllers = async ({ context, metadata, readBrokers, signal }: Comparison, view: KraftView) => {
  const readOffsets = () =>
    mapConcurrently(metadata.brokers, 16, async ({ id, endpoint }) => ({
      id,
      offset: (await context.ports.kafka.metadataOffset(endpoint, signal)) ?? -1n,
    }))
  const firstOffsets = await readOffsets()
  const [newest] = firstOffsets.toSorted((a, b) => Number(b.offset - a.offset))
  const end = view.voters.known
    ? view.voters.value.find(({ id }) => isKnownAs(view.leaderId, id))?.logEndOffset
    : undefined

  const look = async (
    names: readonly string[] | null,
    offsets: typeof firstOffsets,
  ): Promise<readonly Difference[]> => {
    const brokers = await readBrokers(names)
    const reference = brokers.find(({ id }) => id === newest?.id)
    const stuck = offsets.filter(
      ({ id, offset }) => !isFollowingLeader(view, id) && offset >= 0n && offset + 1n < (end ?? 0n),
    )
    return [
      ...stuck.map(
        ({ id: broker, offset }): Difference => ({
          item: 'the metadata log',
          topic: null,
          broker,
          theirs: `offset ${offset}`,
          reference: 'the active controller',
          expected: `offset ${end}`,
        }),
      ),
      ...(reference ? brokers.flatMap((own) => compareMetadata(own.id, own, `broker ${reference.id}`, reference)) : []),
    ]
  }
  const found = await look(selectTopics(metadata), firstOffsets)
  return keepLasting(
    context.clock,
    found,
    async (suspects) => look(listSuspectTopics(suspects), await readOffsets()),
    signal,
  )
}

/** Lists the lasting disagreements. While a broker or the quorum is down, they are expected, and kdr looks for none. */
export const readDisagreements = async (
  context: SurveyContext,
  { coordination, metadata }: Pick<DiscoveryResult, 'coordination' | 'metadata'>,
  brokers: Survey['brokers'],
): Promise<Pick<Survey, 'disagreements' | 'uncomparedPartitions'>> => {
  const {
    kafka: { brokerMetadata },
    coordination: zk,
  } = context.ports
  if (!context.wants('agreement') || !brokerMetadata || !coordination.known || !metadata.known || !brokers.known)
    return {}
  const view = coordination.value
  const areAllUp = brokers.value.every(({ registered, reachable }) => isKnownTrue(registered) && isKnownTrue(reachable))
  // A topic that is hidden from kdr's login would look like one that the brokers lack.
  if (!areAllUp || !isKnownTrue(view.quorum) || view.forgot !== undefined || !metadata.value.complete.known) return {}

  const found = await readKnown(
    context,
    context.timeLeft('last') + LASTING_MS,
    'Metadata of each broker',
    async (signal) => {
      const readBrokers: Comparison['readBrokers'] = (topics) =>
        mapConcurrently(metadata.value.brokers, 16, async ({ id, endpoint }) => ({
          id,
          ...(await brokerMetadata(endpoint, topics, signal)),
        }))
      const comparison = { context, metadata: metadata.value, readBrokers, signal }
      if (view.kind === 'kraft') return compareWithControllers(comparison, view)
      return zk === null ? [] : compareTopicsWithZooKeeper(comparison, zk)
    },
  )
  noteIfUnread(context, 'whether all servers have the same metadata', found)
  if (!found.known) return {}
  const uncomparedPartitions = countUncomparedPartitions(metadata.value)
  const omitted = uncomparedPartitions === 0 ? {} : { uncomparedPartitions }
  if (found.value.length === 0) return omitted

  const alike = [...Map.groupBy(found.value, ({ item, theirs }) => `${item} ${theirs}`).values()]
  return {
    ...omitted,
    disagreements: alike.map((same) => ({
      ...pick(same[0] as Difference, ['item', 'theirs', 'reference', 'expected']),
      brokers: same.map(({ broker }) => broker).sort((a, b) => a - b),
    })),
  }
}

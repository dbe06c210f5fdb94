// Compares what serving brokers know with what their quorum knows. Brokers answer from memory, so they look well beside a quorum that came back
// empty. In a sound cluster the first answers agree, and kdr sends no further request.
import { isKnownTrue, type Known } from '../model/known.ts'
import { follows, type QuorumView } from '../model/kraft.ts'
import type { Member } from '../model/member.ts'
import { isProbeTopic } from '../model/partitions.ts'
import type { ZooKeeperView } from '../model/zookeeper.ts'
import type { CoordinationReader } from '../ports/coordination.ts'
import type { MetadataView, RecordedView } from '../ports/kafka.ts'
import { plural, seconds } from '../units.ts'
import type { Looking } from './looking.ts'
import { each, reading } from './reading.ts'

/** After an election, a broker asks for the new leader when its fetch times out (controller.quorum.fetch.timeout.ms is 2 s). */
const FOLLOW_TIMEOUT = seconds(3)
const OFFSET_TIMEOUT = seconds(1)
const POLL = seconds(0.25)

const topicsOf = ({ partitions }: MetadataView): readonly string[] => partitions.topics.map(({ name }) => name).filter((name) => !isProbeTopic(name))

const without = (names: readonly string[], others: readonly string[]): readonly string[] => {
  const there = new Set(others)
  return names.filter((name) => !there.has(name))
}

/** A broker may keep a few deleted topics in its cache. */
const isMost = (missing: readonly string[], served: readonly string[]): boolean => missing.length * 2 > served.length

const missingWords = (missing: readonly string[]): string =>
  `the brokers serve ${plural(missing.length, 'topic')} that the quorum does not know, such as ${missing[0]}`

interface BrokerOffset {
  readonly id: number
  /** The last record of the metadata log that it has applied; null: it does not say. */
  readonly offset: bigint | null
}

/** Brokers that do not answer are left out: they do not serve. */
const readOffsets = async (look: Looking, brokers: MetadataView['brokers']): Promise<readonly BrokerOffset[]> => {
  const timeout = Math.min(OFFSET_TIMEOUT, look.left('second'))
  const answers = await each(brokers, 32, async ({ id, endpoint }) => {
    const offset = await reading(look, timeout, 'ApiVersions', (signal) => look.ports.kafka.metadataOffset(endpoint, signal))
    return offset.known ? [{ id, offset: offset.value }] : []
  })
  return answers.flat()
}

/** A broker applies only committed records, and every leader has those. `view` must be newer than the offsets. */
const aheadWords = (view: QuorumView, brokers: readonly BrokerOffset[]): string | null => {
  const { leaderId, voters } = view
  const end = leaderId.known && voters.known ? voters.value.find(({ id }) => id === leaderId.value)?.logEndOffset : undefined
  const ahead = brokers.find(({ id, offset }) => !follows(view, id) && end !== undefined && end >= 0n && offset !== null && offset > end)
  return ahead === undefined ? null : `broker ${ahead.id} is at offset ${ahead.offset} of the metadata log, and the log of the leader ends at ${end}`
}

const isStopped = (members: Known<readonly Member[]>, broker: number): boolean =>
  members.known &&
  members.value.some(({ roles, id, state }) => roles.includes('broker') && id.known && id.value === broker && state.known && state.value !== 'running')

/** How long this leader is known to lead. */
const ledFor = ({ base, clock }: Looking, { epoch }: QuorumView): number =>
  base?.coordination.known === true && base.coordination.value.kind === 'kraft' && base.coordination.value.epoch === epoch ? clock.now() - base.takenAt : 0

interface Witnesses {
  readonly members: Known<readonly Member[]>
  readonly metadata: MetadataView
  /** Asks the leader once more; null: it did not answer. */
  readonly again: () => Promise<QuorumView | null>
  /** Reads the log of the controllers. */
  readonly log: () => Promise<Known<RecordedView>>
}

/** No broker follows, and none is ahead: the new log may have grown past them. Only its content can tell. */
const compareLog = async (view: QuorumView, { metadata, log }: Witnesses, detached: readonly number[]): Promise<QuorumView> => {
  const record = await log()
  const served = topicsOf(metadata)
  if (!record.known || served.length === 0) return { ...view, detached }
  const missing = without(
    served,
    record.value.partitions.topics.map(({ name }) => name),
  )
  return isMost(missing, served) ? { ...view, forgot: missingWords(missing) } : view
}

/** A newer view, with `forgot` or `detached` where serving brokers do not follow its leader. */
export const compareControllers = async (look: Looking, first: QuorumView, seen: Witnesses): Promise<QuorumView> => {
  const { clock } = look
  const listed = seen.metadata.brokers.filter(({ id }) => !isStopped(seen.members, id))
  const absent = listed.filter(({ id }) => !follows(first, id))
  if (!isKnownTrue(first.quorum) || absent.length === 0) return first
  const deadline = clock.monotonic() + FOLLOW_TIMEOUT - ledFor(look, first)
  const answering = await readOffsets(look, absent)
  let view = first
  while (answering.some(({ id }) => !follows(view, id))) {
    const next = await seen.again()
    if (next === null) break
    view = next
    const forgot = aheadWords(view, answering)
    if (forgot !== null) return { ...view, forgot }
    if (answering.every(({ id }) => follows(next, id)) || clock.monotonic() >= deadline || look.left('first') <= POLL) break
    await clock.sleep(POLL, look.outer)
  }
  if (answering.length === 0 || listed.some(({ id }) => follows(view, id))) return view
  const detached = answering.map(({ id }) => id)
  return compareLog(view, seen, detached)
}

/** `topics`: those of the tree. Kafka creates and deletes topics meanwhile, so kdr asks both sides again before it trusts a difference. */
export const compareZooKeeper = async (
  look: Looking,
  zk: CoordinationReader,
  view: ZooKeeperView,
  topics: Known<readonly string[]>,
  metadata: MetadataView,
): Promise<ZooKeeperView> => {
  const served = topicsOf(metadata)
  const isOwn = isKnownTrue(view.quorum) && view.clusterId.known && view.clusterId.value === metadata.clusterId
  if (!isOwn || !topics.known || !isMost(without(served, topics.value), served)) return view
  const confirmed = await reading(look, look.left('second'), '/brokers/topics, Metadata', async (signal) => {
    const missing = without(served, (await zk.children('/brokers/topics', signal)) ?? [])
    const { rows } = await look.ports.kafka.glance(missing, signal)
    return [...new Set(rows.map(({ topic }) => topic))]
  })
  if (!confirmed.known)
    return { ...view, quorum: { ...confirmed, why: `${missingWords(without(served, topics.value))}; a second look failed: ${confirmed.why}` } }
  return isMost(confirmed.value, served) ? { ...view, forgot: missingWords(confirmed.value) } : view
}

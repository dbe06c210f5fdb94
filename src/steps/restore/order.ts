// The task that decides in which order a restore loads its topics. The decision also records what later tasks must know
// about clients: which topics the restore's fence protects, and which belong to Kafka Streams or Kafka Connect.

import { listGroupsWithOffsets } from '../../backup/format/manifest.ts'
import { findTransactionalTopics } from '../../backup/moment/rewind.ts'
import { getBackupSchemasTopic } from '../../backup/read/saved-schemas.ts'
import { findTopicCopies } from '../../backup/recover/client-writes.ts'
import { adviseOnCopy, listAbandonedCopies, type NamedCopy } from '../../backup/recover/saved-copies.ts'
import { findConnectOffsetTopics, listStreamsGroups } from '../../backup/restore/find-applications.ts'
import { createTopicMatcher } from '../../backup/restore/select-topics.ts'
import { LOAD_TASK_ID } from '../../backup/restore/task-ids.ts'
import { listDelayedGroups, orderTopics, type TopicOrder } from '../../backup/restore/topic-order.ts'
import { compact, joinTruncated, unique } from '../../collections.ts'
import { type Decision, decide } from '../../engine/task.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import type { OpenedNames } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { formatInstant, hours, type Instant, parseInstant, seconds } from '../../units.ts'
import { surveyApplications } from '../applications/applications.ts'
import type { RecoveryStoreOpener } from '../data-context.ts'
import { openChosenChain, type RestoreContext, readChosenMetadata, restoresData } from './context.ts'
import { listPastRestores } from './earlier-restores.ts'
import { createClientFence } from './fence.ts'
import { listPlannedTopics } from './plan-views.ts'

export interface RestoreOrder extends TopicOrder {
  /** The topics that the restore's fence protected when the load began. */
  readonly fenced: readonly string[]
  /**
   * The topics that an earlier run has deleted after saving them, because clients had written to them. The backup store
   * has those clients' records.
   */
  readonly saved: readonly string[]
  /** The saved copies of an abandoned rebuild. This run names them, and appends none of their records. */
  readonly abandonedCopies: readonly NamedCopy[]
  /**
   * All topics and groups of the backup, for the last task that lifts the fence: an earlier run may have fenced more
   * than this one. Both lists are empty in a restore during which no client may run.
   */
  readonly all: OpenedNames
  /**
   * The groups of Kafka Streams applications. They are opened to clients after the last topic, because a backup does
   * not show which topics they write to.
   */
  readonly streamsGroups: readonly string[]
  readonly connect: ConnectTopics
  /** When the order was decided, in RFC 3339. It is null in a journal of kdr 0.4.0. */
  readonly decidedAt: string | null
}

/** The topics in which Kafka Connect stores the positions of its sources. */
interface ConnectTopics {
  readonly all: readonly string[]
  /** The same as `all` if some Connect workers may run where kdr cannot stop them, and otherwise an empty list. */
  readonly outside: readonly string[]
  /** The topics that stay closed until the operator confirms that those workers are stopped. */
  readonly closed: readonly string[]
}

const NO_CONNECT: ConnectTopics = { all: [], outside: [], closed: [] }

/** What a restore needs in order to continue while clients are running. */
export interface LiveClients {
  readonly fence: ReturnType<typeof createClientFence>
  readonly openStore: RecoveryStoreOpener
  /**
   * Returns the time at which this run found the cluster lost. Returns null if an earlier run had already rebuilt the
   * cluster; that run may have saved copies of topics.
   */
  readonly lostAt: () => Instant | null
}

/**
 * Returns the time up to which saved copies belong to an abandoned rebuild, or 0. A run may be abandoned after the next
 * rebuild has begun, whose copies must still count.
 */
const findAbandonTime = async (world: ReadWorld): Promise<Instant> => {
  const rebuilds = listPastRestores(world, await world.survey([])).filter(({ kind }) => kind === 'complete-loss')
  const last = rebuilds.findLast(({ abandoned, plan }) => abandoned !== null && plan !== null)
  if (last === undefined) return 0
  const later = rebuilds.filter(({ plan, startedAt }) => plan !== null && startedAt > last.changedAt)
  return Math.min(last.activeAt, ...later.map(({ startedAt }) => startedAt))
}

const findAbandonedCopies = async (
  restore: RestoreContext,
  live: LiveClients,
  world: ReadWorld,
  now: Survey,
  signal: AbortSignal,
) => {
  if (live.lostAt() !== null || isProjected(now)) return []
  const { clusterId } = await world.backup.topics([], signal)
  const search = {
    clusterId,
    since: parseInstant(restore.chosen.value().date),
    abandonedAt: await findAbandonTime(world),
  }
  return listAbandonedCopies((await live.openStore()).store, search, signal)
}

/**
 * Returns the copies that kdr has saved since this loss of topics that clients wrote to too early. Older copies belong
 * to an earlier loss of a cluster with the same id, or to an abandoned rebuild. They are left out, because their
 * records would end up after newer ones.
 */
export const readTopicCopies = async (
  restore: RestoreContext,
  live: LiveClients,
  world: ReadWorld,
  signal: AbortSignal,
) => {
  const { clusterId } = await world.backup.topics([], signal)
  const since = live.lostAt() ?? Math.max(parseInstant(restore.chosen.value().date), await findAbandonTime(world))
  const chain = await openChosenChain(restore, world, signal)
  return findTopicCopies((await live.openStore()).store, chain, { clusterId, since }, signal)
}

/**
 * Creates the fence for the topics that `coverage` lists as still to be restored, and for their groups. `whole` is true
 * if the cluster already has every record of the backup.
 */
export const fenceUnrestoredTopics = (
  restore: Pick<RestoreContext, 'options' | 'open' | 'chosen'>,
  coverage: Decision<{ readonly topics: readonly { readonly topic: string }[]; readonly whole: boolean }>,
): LiveClients['fence'] =>
  createClientFence({
    ...restore,
    names: async (world) => {
      // If the records are already loaded, no fence is needed. An older release without the fence may have begun the
      // run.
      const isLoaded = coverage.value().whole || world.hasSettled(LOAD_TASK_ID)
      const topics = new Set(isLoaded ? [] : coverage.value().topics.map(({ topic }) => topic))
      const readers = listGroupsWithOffsets(await readChosenMetadata(restore, world)).filter(({ offsets }) =>
        offsets.some(({ topic }) => topics.has(topic)),
      )
      return { topics: [...topics], groups: readers.map(({ group }) => group) }
    },
  })

/**
 * Reads from the backup which topics come `first`, and which are `tied`: they must be opened to clients together, as
 * when one transaction writes to them. Finding those ties reads records, so it is done only if some topics come first,
 * or with `needsTies`. `closed` has the topics that must stay closed to clients for now.
 */
const readTopicOrder = async (
  restore: RestoreContext,
  world: ReadWorld,
  { needsTies = false, closed = [] }: { readonly needsTies?: boolean; readonly closed?: readonly string[] },
  signal: AbortSignal,
): Promise<TopicOrder & Pick<RestoreOrder, 'streamsGroups' | 'decidedAt'>> => {
  const { options } = restore
  const { first: globs = [] } = options
  const { topics, partitions } = restore.plan.value()
  const targetNames = new Map(topics.map(({ topic, target }) => [topic, target]))
  const loaded = new Set(partitions.map(({ topic }) => topic))
  const metadata = await readChosenMetadata(restore, world, signal)
  const { archives } = await openChosenChain(restore, world, signal)

  // A topic that must stay closed to clients is not put into an early stage, where it would delay the other topics.
  const mayOpen = (topic: string) => !closed.includes(topic)
  const important =
    globs.length === 0 || !restoresData(restore)
      ? []
      : [...targetNames.keys()].filter(createTopicMatcher({ topics: globs })).filter(mayOpen)
  const { first, tied, groups } = orderTopics({
    topics: [...targetNames.keys()],
    important,
    schemasTopic: getBackupSchemasTopic(metadata),
    groups: listGroupsWithOffsets(metadata)
      .map(({ group, offsets }) => ({
        group,
        topics: unique(offsets.map(({ topic }) => topic)).filter((topic) => loaded.has(topic)),
      }))
      .filter((group) => group.topics.length > 0),
    producers:
      important.length > 0 || needsTies
        ? (await findTransactionalTopics(archives, new Set([...loaded].filter(mayOpen)), signal)).producersByTopic
        : new Map(),
  })
  const rename = (names: readonly string[]) => names.map((name) => targetNames.get(name) ?? name)

  return {
    first: first.map((stage) => rename(stage.filter(mayOpen))),
    streamsGroups: listStreamsGroups(metadata),
    decidedAt: formatInstant(world.clock.now()),
    tied: tied.map(rename),
    groups: options.groups ? groups.map((group) => ({ ...group, topics: rename(group.topics) })) : [],
  }
}

/** Returns the topics of which an earlier run has saved records that clients wrote too early. */
const findSavedTopics = async (
  restore: RestoreContext,
  live: LiveClients,
  world: ReadWorld,
  now: Survey,
  signal: AbortSignal,
) => {
  // No earlier run can have saved any if this run found the cluster lost. A dry run may have no cluster to ask yet.
  if (live.lostAt() !== null || isProjected(now)) return []
  const copies = await readTopicCopies(restore, live, world, signal)
  return [...copies].flatMap(([topic, all]) => (all.some(({ ends }) => ends.some((end) => end > 0n)) ? [topic] : []))
}

/**
 * Whether some Connect workers may run where kdr cannot stop them. With several offsets topics, kdr must assume that
 * they do: each Connect cluster has its own topic, and the platform does not show which cluster a worker belongs to.
 */
const mayHaveOutsideWorkers = ({ applications }: Survey, offsetTopics: readonly string[]): boolean => {
  const workers = valueOrSafeChoice(applications, []).filter(({ role }) => role === 'connect')
  return offsetTopics.length > 1 || workers.length === 0 || workers.some(({ isUnscalable }) => isUnscalable)
}

const findConnectTopics = async (
  restore: RestoreContext,
  world: ReadWorld,
  signal: AbortSignal,
): Promise<ConnectTopics> => {
  const [chain, metadata] = [
    await openChosenChain(restore, world, signal),
    await readChosenMetadata(restore, world, signal),
  ]
  const all = await findConnectOffsetTopics(chain, metadata, new Set(listPlannedTopics(restore)), signal)
  const outside = all.length > 0 && mayHaveOutsideWorkers(await surveyApplications(world), all) ? all : []
  return { all, outside, closed: restore.options.connectStopped ? [] : outside }
}

const describeRestoreOrder = (order: RestoreOrder): string => {
  if (order.first.length === 0) return 'all topics together'
  const stages = order.first.map((topics, at) => `${at === 0 ? 'first' : 'then'} ${joinTruncated(topics, 10)}`)
  const delayed = listDelayedGroups(order).filter(({ group }) => !order.streamsGroups.includes(group))
  return compact([
    ...stages,
    'then the rest',
    order.streamsGroups.length > 0 &&
      `Kafka Streams waits for the last topic: ${joinTruncated(order.streamsGroups, 10)}`,
    ...delayed.slice(0, 10).map(({ group, topics }) => `group ${group} waits for ${joinTruncated(topics)}`),
    delayed.length > 10 && `${delayed.length - 10} more groups wait for later topics`,
  ]).join('; ')
}

/** Builds the task that decides the order. `live` is null for a restore during which no client may run. */
export const decideRestoreOrder = (restore: RestoreContext, live: LiveClients | null): Decision<RestoreOrder> =>
  decide<RestoreOrder>({
    id: 'order-topics',
    title: 'Choose the order of the topics',
    why: 'Schemas and important topics come first. Topics of one transaction or Kafka Streams application go together.',
    budget: { expected: seconds(2), deadline: hours(1) },
    resolve: async (world) => {
      const signal = world.clock.deadline(hours(1))
      if (live === null)
        return {
          target: {
            ...(await readTopicOrder(restore, world, {}, signal)),
            connect: NO_CONNECT,
            fenced: [],
            saved: [],
            abandonedCopies: [],
            all: { topics: [], groups: [] },
          },
        }

      const now = await world.survey(['contents', 'rights'], ({ contents, rights }) => [contents, rights])
      const fenced = listPlannedTopics(restore).filter((topic) => live.fence.describe(now, topic).isFenced)
      const connect = await findConnectTopics(restore, world, signal)
      // "Ties" are topics that must be opened to clients together. If there is only one stage, they matter only if the
      // fence can keep topics closed.
      const order = await readTopicOrder(
        restore,
        world,
        { needsTies: fenced.length > 0, closed: connect.closed },
        signal,
      )

      const metadata = await readChosenMetadata(restore, world, signal)
      const all = {
        topics: metadata.topics.map(({ name }) => name),
        groups: listGroupsWithOffsets(metadata).map(({ group }) => group),
      }
      const saved = await findSavedTopics(restore, live, world, now, signal)
      const abandonedCopies = await findAbandonedCopies(restore, live, world, now, signal)
      return { target: { ...order, fenced, all, connect, saved, abandonedCopies } }
    },
    migrate: (journalled) => ({
      streamsGroups: [],
      connect: NO_CONNECT,
      decidedAt: null,
      abandonedCopies: [],
      ...journalled,
    }),
    isRoutine: ({ first }) => first.length === 0,
    followUps: ({ abandonedCopies }) => abandonedCopies.map((copy) => adviseOnCopy(copy, restore.options.store)),
    summary: describeRestoreOrder,
  })

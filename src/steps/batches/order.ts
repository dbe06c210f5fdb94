// The step that decides in which batches a restore loads its topics.

import { listGroupsWithOffsets } from '../../backup/format/manifest.ts'
import { getBackupSchemasTopic } from '../../backup/read/saved-schemas.ts'
import { findTopicCopies } from '../../backup/recover/client-writes.ts'
import { findTransactionalTopics } from '../../backup/restore/point-in-time.ts'
import { listDelayedGroups, orderTopics, type TopicOrder } from '../../backup/restore/topic-order.ts'
import { createTopicMatcher } from '../../backup/topic-selection.ts'
import { compact, joinTruncated, unique } from '../../collections.ts'
import { type Decision, decide } from '../../engine/step.ts'
import type { Survey } from '../../model/survey.ts'
import type { OpenedNames } from '../../model/verdict.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { hours, type Instant, parseInstant, seconds } from '../../units.ts'
import type { RecoveryStoreOpener } from '../data/context.ts'
import {
  indexTopicPlans,
  LOAD_STEP_ID,
  openChosenChain,
  type RestoreContext,
  readChosenMetadata,
  restoresData,
} from '../restore/context.ts'
import { createClientFence } from '../restore/fence.ts'

export interface RestoreOrder extends TopicOrder {
  /** Topics that no client could use when the load began. */
  readonly fenced: readonly string[]
  /** Topics that an earlier run has saved and deleted: the store has records of their clients. */
  readonly saved: readonly string[]
  /** Every name of the backup, if clients may run: an earlier run may have fenced more than this one restores. */
  readonly all: OpenedNames
}

/** What a restore needs to continue while clients run. */
export interface LiveClients {
  readonly fence: ReturnType<typeof createClientFence>
  readonly openStore: RecoveryStoreOpener
  /** When the run found the cluster lost; null: it was rebuilt already, so an earlier run may have saved topics. */
  readonly lostAt: () => Instant | null
}

/** Older copies belong to an earlier loss of a cluster with the same id. Their records would come after newer ones. */
export const readTopicCopies = async (
  restore: RestoreContext,
  live: LiveClients,
  world: ReadWorld,
  signal: AbortSignal,
) => {
  const { clusterId } = await world.backup.topics([], signal)
  const since = live.lostAt() ?? parseInstant(restore.chosen.value().date)
  const chain = await openChosenChain(restore, world, signal)
  return findTopicCopies((await live.openStore()).store, chain, { clusterId, since }, signal)
}

/** `coverage`: the topics that the restore has to write, as it was known before the cluster was built. */
export const fenceUnrestoredTopics = (
  restore: Pick<RestoreContext, 'options' | 'open' | 'chosen'>,
  coverage: Decision<{ readonly topics: readonly { readonly topic: string }[]; readonly whole: boolean }>,
): LiveClients['fence'] =>
  createClientFence({
    ...restore,
    names: async (world) => {
      // An older kdr may have begun the run, and loaded everything without a fence.
      const isLoaded = coverage.value().whole || world.hasSettled?.(LOAD_STEP_ID) === true
      const topics = new Set(isLoaded ? [] : coverage.value().topics.map(({ topic }) => topic))
      const readers = listGroupsWithOffsets(await readChosenMetadata(restore, world)).filter(({ offsets }) =>
        offsets.some(({ topic }) => topics.has(topic)),
      )
      return { topics: [...topics], groups: readers.map(({ group }) => group) }
    },
  })

const readTopicOrder = async (
  restore: RestoreContext,
  world: ReadWorld,
  needsTies: boolean,
  signal: AbortSignal,
): Promise<TopicOrder> => {
  const { options } = restore
  const { first: globs = [] } = options
  const { topics, partitions } = restore.plan.value()
  const targets = new Map(topics.map(({ topic, target }) => [topic, target]))
  const loaded = new Set(partitions.map(({ topic }) => topic))
  const metadata = await readChosenMetadata(restore, world, signal)
  const { archives } = await openChosenChain(restore, world, signal)
  const important =
    globs.length === 0 || !restoresData(restore)
      ? []
      : [...targets.keys()].filter(createTopicMatcher({ topics: globs }))
  const { first, tied, groups } = orderTopics({
    topics: [...targets.keys()],
    important,
    schemasTopic: getBackupSchemasTopic(metadata),
    groups: listGroupsWithOffsets(metadata)
      .map(({ group, offsets }) => ({
        group,
        topics: unique(offsets.map(({ topic }) => topic)).filter((topic) => loaded.has(topic)),
      }))
      .filter((group) => group.topics.length > 0),
    producers: important.length > 0 || needsTies ? await findTransactionalTopics(archives, loaded, signal) : new Map(),
  })
  const rename = (names: readonly string[]) => names.map((name) => targets.get(name) ?? name)
  return {
    first: first.map(rename),
    tied: tied.map(rename),
    groups: options.groups ? groups.map((group) => ({ ...group, topics: rename(group.topics) })) : [],
  }
}

const findSavedTopics = async (
  restore: RestoreContext,
  live: LiveClients,
  world: ReadWorld,
  now: Survey,
  signal: AbortSignal,
) => {
  if (live.lostAt() !== null || isProjected(now)) return []
  const copies = await readTopicCopies(restore, live, world, signal)
  return [...copies].flatMap(([topic, all]) => (all.some(({ ends }) => ends.some((end) => end > 0n)) ? [topic] : []))
}

const describeOrder = (order: TopicOrder): string => {
  if (order.first.length === 0) return 'all topics together'
  const batches = order.first.map((topics, at) => `${at === 0 ? 'first' : 'then'} ${joinTruncated(topics, 10)}`)
  const delayed = listDelayedGroups(order)
  return compact([
    ...batches,
    'then the rest',
    ...delayed.slice(0, 10).map(({ group, topics }) => `group ${group} waits for ${joinTruncated(topics)}`),
    delayed.length > 10 && `${delayed.length - 10} more groups wait for later topics`,
  ]).join('; ')
}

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
            ...(await readTopicOrder(restore, world, false, signal)),
            fenced: [],
            saved: [],
            all: { topics: [], groups: [] },
          },
        }
      const now = await world.survey(['contents', 'rights'])
      const fenced = [...indexTopicPlans(restore.plan.value()).keys()].filter(
        (topic) => live.fence.describe(now, topic).isFenced,
      )
      // In one batch, a tie has an effect only where a fence can keep a loaded topic closed.
      const order = await readTopicOrder(restore, world, fenced.length > 0, signal)
      const metadata = await readChosenMetadata(restore, world, signal)
      const all = {
        topics: metadata.topics.map(({ name }) => name),
        groups: listGroupsWithOffsets(metadata).map(({ group }) => group),
      }
      return { target: { ...order, fenced, all, saved: await findSavedTopics(restore, live, world, now, signal) } }
    },
    isRoutine: ({ first }) => first.length === 0,
    summary: describeOrder,
  })

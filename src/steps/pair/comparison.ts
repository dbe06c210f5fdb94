// Compares the target of a failover or failback with what its source had, by the source itself or by its backups. A
// mirror keeps neither ids nor offsets, so kdr compares the names of topics and their numbers of partitions.
import { toInventoryTopic } from '../../backup/read/backup-inventory.ts'
import { buildFinalTopicConfigs } from '../../backup/restore/topic-configs.ts'
import { compact, unique } from '../../collections.ts'
import { inspect, type Task } from '../../engine/task.ts'
import { getPair, isMoved, listTopicsOf } from '../../judgement/pair.ts'
import type { Message } from '../../model/advice.ts'
import { findBrokerDefaults } from '../../model/contents.ts'
import { compareInventories, type MissingOfKind, selectMissing } from '../../model/inventory/compare.ts'
import { describeMissing, describeUncompared } from '../../model/inventory/describe.ts'
import {
  NOT_IN_INVENTORY,
  surveyToInventory,
  toAccessInventory,
  toUnknownInventory,
} from '../../model/inventory/inventory.ts'
import { known, unknown } from '../../model/known.ts'
import { isTopicMirrored, toSourceTopic, toTargetTopic } from '../../model/pair/mirror.ts'
import { BLOCKING_SIZE_LIMIT, SIZE_LIMIT_KEY } from '../../model/size-block.ts'
import type { Survey } from '../../model/survey.ts'
import { type FollowUp, shortfall } from '../../model/verdict.ts'
import type { NewTopic } from '../../ports/kafka-backup.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import { minutes } from '../../units.ts'
import { formatAddPartitions, listMendingFollowUps, mendWithKafkaTool } from '../restore/mend-missing.ts'
import { isMoveProjected, type PairMove, resolveOnPair, SHORT_BUDGET } from './context.ts'
import type { SourceSettings, SourceSettingsReader } from './settings.ts'

/** A topic that the target lacks, or has with too few partitions. It has its name on the source. */
export type LackingTopic = MissingOfKind<'topic' | 'partitions'>

/**
 * Returns `all` topics that the target lacks. The mirror is meant to copy the `missing` ones, and may be meant to copy
 * the `doubtful` ones: kdr could not read its filter.
 */
export const compareSides = (move: PairMove, now: Survey, { metadata, origin }: SourceSettings) => {
  const pair = getPair(now)
  const { route, settings } = pair.incoming
  const originals = (metadata?.topics ?? []).filter(
    ({ name }) => isTopicMirrored(route, null, name) || isMoved(pair, name),
  )
  const source = {
    ...toUnknownInventory(NOT_IN_INVENTORY),
    topics: new Map(originals.map((topic) => [topic.name, toInventoryTopic(topic)])),
    complete: metadata === null ? unknown(origin, 'backup store') : known(true as const, origin),
  }
  const target = surveyToInventory({ contents: now.contents, rights: NOT_IN_INVENTORY })
  const copies = new Map(Array.from(target.topics, ([name, topic]) => [toSourceTopic(route, name) ?? '', topic]))
  const { missing, uncompared } = compareInventories(source, { ...target, topics: copies }, 'mirror')

  const all = selectMissing(missing, 'topic', 'partitions')
  // The schemas move in a task of their own.
  const moved = all.filter(({ topic }) => isMoved(pair, topic) && topic !== move.source.schemasTopic)
  const isCertain = ({ kind }: LackingTopic) => kind === 'partitions' || (settings ?? pair.outgoing.settings) !== null
  return { all, missing: moved.filter(isCertain), doubtful: moved.filter((each) => !isCertain(each)), uncompared }
}

/** Compares the SCRAM users, which kdr can create only if it has their passwords. */
export const compareUsers = (now: Survey, { metadata, origin }: SourceSettings) => {
  const { users } = toAccessInventory({ scramUsers: metadata?.scramUsers ?? [] }, origin)
  const source = { ...toUnknownInventory(NOT_IN_INVENTORY), users }
  const { missing, uncompared } = compareInventories(source, surveyToInventory(now), 'restore')
  return { missing, uncompared: uncompared.filter(({ kind }) => kind === 'user') }
}

/** Returns the copy of a topic as the target can take it. */
export const planCopy = (now: Survey, { metadata }: SourceSettings, { topic, partitions }: LackingTopic): NewTopic => {
  const original = metadata?.topics.find(({ name }) => name === topic)
  const replicas = original?.replicationFactor ?? 1
  const replicationFactor = now.contents.known ? Math.min(replicas, now.contents.value.brokers) : replicas
  const { configs } = buildFinalTopicConfigs(
    topic,
    original?.configs ?? {},
    replicationFactor,
    findBrokerDefaults(now.contents),
  )
  // That limit is the write block of the source.
  if (configs[SIZE_LIMIT_KEY] === BLOCKING_SIZE_LIMIT) delete configs[SIZE_LIMIT_KEY]
  return { name: toTargetTopic(getPair(now).incoming.route, topic), partitions, replicationFactor, configs }
}

export const formatCreateTopic = (
  commands: PlatformCommands,
  { name, partitions, replicationFactor, configs }: NewTopic,
): string =>
  commands.kafka('kafka-topics', [
    ...['--create', '--topic', name, '--partitions', `${partitions}`, '--replication-factor', `${replicationFactor}`],
    ...Object.entries(configs).flatMap(([key, value]) => ['--config', `${key}=${value}`]),
  ])

interface ComparedSides {
  readonly origin: string
  readonly missing: readonly string[]
  readonly uncompared: readonly string[]
  readonly followUps: readonly FollowUp<Message>[]
}

/** Builds the closing comparison. The clients have moved by then, so its findings stop nothing. */
export const compareWithSource = (move: PairMove, read: SourceSettingsReader, isCancelled: () => boolean): Task => {
  const [from, to] = [move.incoming.source.cluster, move.incoming.target.cluster]
  return inspect<ComparedSides>({
    id: 'compare-inventory',
    title: `Compare ${to} with what ${from} had`,
    why: 'A mirror finds a new topic or partition only after some minutes.',
    budget: { ...SHORT_BUDGET, deadline: minutes(10) },
    resolve: resolveOnPair<ComparedSides>(async (now, world) => {
      if (isCancelled()) return { nothing: 'no client has moved' }
      if (isMoveProjected(now)) return { nothing: 'kdr checks this after the switch' }
      const [settings, { commands }] = [await read(world), world.platform]
      const [{ missing, doubtful, uncompared }, users] = [
        compareSides(move, now, settings),
        compareUsers(now, settings),
      ]

      const mendTopic = (item: LackingTopic) => {
        const copy = planCopy(now, settings, item)
        if (item.kind === 'partitions') return formatAddPartitions(commands, copy.name, copy.partitions)
        // If the mirror renames topics, producers need the original name too.
        const names = unique([copy.name, item.topic]).filter((name) => !listTopicsOf(now).has(name))
        return names.map((name) => formatCreateTopic(commands, { ...copy, name })).join(' && ')
      }
      const followUps = compact([
        ...listMendingFollowUps(missing, mendTopic),
        doubtful.length > 0 && {
          text: `check whether the mirror was meant to copy ${describeMissing(doubtful).join()}, which ${to} lacks`,
          command: null,
        },
        ...listMendingFollowUps(users.missing, (item) => mendWithKafkaTool(commands, item)),
      ])
      const unread = describeUncompared([...uncompared, ...users.uncompared])
      return { target: { origin: settings.origin, missing: describeMissing(missing), uncompared: unread, followUps } }
    }),
    preview: () => 'compare the topics and their numbers of partitions',
    isRoutine: () => true,
    warning: ({ missing, uncompared }) => missing.length + uncompared.length > 0 && 'followed-up',
    summary: ({ origin, missing, uncompared }) =>
      [...missing.map((what) => `MISSING: ${what}`), ...uncompared.map((what) => `not compared: ${what}`)].join('; ') ||
      `compared with ${origin}`,
    shortfalls: (_, { missing }) => missing.map((what) => shortfall('not-restored', `${to} lacks ${what}`)),
    coverage: (_, { uncompared }) =>
      uncompared.length === 0 ? undefined : { extent: 'nothing', what: `whether ${to} lacks ${uncompared.join('; ')}` },
    followUps: ({ followUps }) => followUps,
  })
}

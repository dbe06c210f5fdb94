// Handles the topics that a restore brings back without records. Either the backup leaves their records out on purpose
// (backup.excludeTopics), or --exclude-topic leaves them for later. These topics are not in the restore's plan, so it
// never deletes, loads or changes them. It only reports them, and creates the missing ones with their settings.

import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { applyInheritedConfigs } from '../../backup/restore/inherited-configs.ts'
import { formatRestoreOfTopics, type NotRestoredItem, type RestoreOptions } from '../../backup/restore/options.ts'
import { restoresNoTopic, selectTopicsToRestore, type TopicToRestore } from '../../backup/restore/select-topics.ts'
import { buildFinalTopicConfigs } from '../../backup/restore/topic-configs.ts'
import { compact, joinTruncated } from '../../collections.ts'
import { decide, perform, type Task } from '../../engine/task.ts'
import { kdr, type Message } from '../../model/advice.ts'
import { type ClusterContents, getBrokerDefaults } from '../../model/contents.ts'
import { shortfall } from '../../model/verdict.ts'
import type { NewTopic } from '../../ports/kafka-backup.ts'
import { minutes, plural, seconds } from '../../units.ts'
import {
  protectTask,
  type RestoreContext,
  readChosenMetadata,
  restoresData,
  restoresMetadata,
  TOPICS_UNREADABLE,
} from './context.ts'
import { listUnknownSettings, trySettings } from './unknown-configs.ts'

type ChosenRestore = Pick<RestoreContext, 'options' | 'open' | 'chosen'>

/** Returns the topics that this restore brings back without records. */
export const selectTopicsWithoutRecords = (
  { topics, excludedTopics = [] }: BackupMetadata,
  options: RestoreOptions,
): readonly TopicToRestore[] => [
  ...selectTopicsToRestore(restoresNoTopic(options) ? [] : excludedTopics, { ...options, excludeTopics: [] }).topics,
  ...(options.excludeTopics === undefined ? [] : selectTopicsToRestore(topics, options).deferred),
]

/** Returns the notes about these topics for the plan and the report. */
export const listExcludedRecords = (
  metadata: BackupMetadata,
  options: RestoreOptions,
  contents: ClusterContents,
): readonly NotRestoredItem[] =>
  selectTopicsWithoutRecords(metadata, options).flatMap(({ name, source }) => {
    // kdr creates a missing topic with all its partitions, so only an existing one can have too few.
    const partitions = contents.topics.get(name)?.partitions.length ?? source.partitions
    return compact([
      {
        what: `records of ${name}`,
        why: metadata.excludedTopics?.includes(source)
          ? 'the backup leaves them out on purpose, with the offsets of their groups'
          : '--exclude-topic leaves them for a later restore, with the offsets of their groups',
      },
      partitions < source.partitions && {
        what: `topic ${name}: ${source.partitions} partitions`,
        why: `it exists with ${partitions}, and kdr leaves it as it is`,
      },
    ])
  })

/** Returns the topics to create, with their old settings and those that they inherited from the old brokers. */
const planMissingTopics = (metadata: BackupMetadata, options: RestoreOptions, contents: ClusterContents) => {
  const defaults = getBrokerDefaults(contents)
  const countReplicas = ({ source }: TopicToRestore): number =>
    Math.min(options.replicationFactor ?? source.replicationFactor, Math.max(1, contents.brokers))
  const missing = selectTopicsWithoutRecords(metadata, options).filter(({ name }) => !contents.topics.has(name))
  const inherited = metadata.inheritedSettings ?? {}
  return applyInheritedConfigs(missing, { inherited, defaults, countReplicas }).topics.map((topic): NewTopic => {
    const [{ name, source }, replicationFactor] = [topic, countReplicas(topic)]
    const { configs } = buildFinalTopicConfigs(name, source.configs ?? {}, replicationFactor, defaults)
    return { name, partitions: source.partitions, replicationFactor, configs }
  })
}

/**
 * Builds the task that creates the missing topics. It must come before the ACLs are restored, because those may allow a
 * client to create such a topic with another number of partitions. If Kafka refuses a topic, the run continues, so that
 * the topics with records are still restored, and ends as incomplete.
 */
export const createTopicsWithoutRecords = (restore: ChosenRestore & Pick<RestoreContext, 'protection'>): Task => {
  let refusals: readonly string[] = []
  return perform<{ readonly topics: readonly NewTopic[] }, readonly string[]>({
    id: 'create-empty-topics',
    title: 'Create the topics whose records are left out',
    why: 'The backup or --exclude-topic leaves out their records. Their clients still need the partitions and the settings.',
    effect: 'change',
    aspects: ['contents'],
    ...protectTask(restore),
    budget: { expected: seconds(5), deadline: minutes(30) },
    resolve: async (world) => {
      if (!restoresMetadata(restore)) return { nothing: 'only data is restored' }
      const metadata = await readChosenMetadata(restore, world)
      if (selectTopicsWithoutRecords(metadata, restore.options).length === 0)
        return { nothing: 'there is no such topic' }
      const { contents } = await world.survey(['contents'])
      if (!contents.known) return { unknown: `${TOPICS_UNREADABLE}: ${contents.why}` }
      const topics = planMissingTopics(metadata, restore.options, contents.value)
      return topics.length === 0 ? { nothing: 'they already exist' } : { target: { topics } }
    },
    preview: ({ topics }) =>
      `create ${plural(topics.length, 'empty topic')}: ${joinTruncated(topics.map(({ name }) => name))}`,
    act: async (world, { topics }, signal) => {
      const selected = selectTopicsWithoutRecords(await readChosenMetadata(restore, world), restore.options)
      const refused = await world.change.restore.createTopics(topics, signal)
      const created = new Set(topics.map(({ name }) => name).filter((name) => !refused.has(name)))
      await trySettings(world, listUnknownSettings(selected.filter(({ name }) => created.has(name))), signal)
      return Array.from(refused, ([topic, why]) => `topic ${topic}: ${why}`)
    },
    summary: (receipt, { topics }) => {
      // Keep Kafka's refusals for `shortfalls`, which does not get the result of `act`.
      refusals = receipt
      return [`${plural(topics.length - receipt.length, 'topic')} created`, ...receipt].join('; ')
    },
    shortfalls: () =>
      refusals
        .filter((why) => !why.includes('TOPIC_ALREADY_EXISTS'))
        .map((why) => shortfall('not-restored', `not restored: ${why}`)),
  })
}

/**
 * Returns the command that restores these topics later. A whole restore has already restored all ACLs, so the command
 * then restores only data. After a restore of selected topics, it must also restore their ACLs.
 */
const formatLaterRestore = (options: RestoreOptions, topics: readonly string[]): Message =>
  options.topics.length === 0
    ? formatRestoreOfTopics(options, 'data', options.excludeTopics ?? [])
    : formatRestoreOfTopics(options, options.what, topics)

/** Builds the task that reports the topics which --exclude-topic leaves for later, with the command to restore them. */
export const noteDeferredTopics = (restore: ChosenRestore): Task => {
  const { options } = restore
  const describe = (topics: readonly string[]) => `the records of ${joinTruncated(topics)}`
  return decide<{ readonly topics: readonly string[] }>({
    id: 'note-excluded-topics',
    title: 'Note the records that are left for later',
    why: 'The end of the run names the command that restores them.',
    budget: { expected: seconds(1), deadline: minutes(10) },
    resolve: async (world) => {
      if (options.excludeTopics === undefined || !restoresData(restore)) return { nothing: 'no records are left out' }
      const { deferred } = selectTopicsToRestore((await readChosenMetadata(restore, world)).topics, options)
      const topics = deferred.map(({ source }) => source.name)
      return topics.length === 0 ? { nothing: 'no records are left out' } : { target: { topics } }
    },
    preview: ({ topics }) => `leave out ${describe(topics)}`,
    summary: ({ topics }) => describe(topics),
    shortfalls: (_, { topics }) => [
      shortfall('not-restored', `left for later: ${describe(topics)}`, { accepted: true }),
    ],
    followUps: ({ topics }) =>
      compact([
        { text: `restore ${describe(topics)}`, command: formatLaterRestore(options, topics) },
        options.topicPrefix === null &&
          options.toTime === null && {
            text: 'instead, for each of these topics that clients have written to by then',
            command: kdr('recover', 'topic', topics[0] ?? 'NAME', '--backup', options.name, '--store', options.store),
          },
      ]),
  }).step
}

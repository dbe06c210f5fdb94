// The tasks of a restore that delete the topics which the backup replaces, and create the missing topics.

import { adviseOnForeignRecords } from '../../backup/restore/options.ts'
import { describeUnsavedRecords, type TopicRestorePlan } from '../../backup/restore/plan.ts'
import { compact, inChunksBySize, pick } from '../../collections.ts'
import { act, type Task, type TaskProgress } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { advise, type Message } from '../../model/advice.ts'
import { isManagedService } from '../../model/capabilities.ts'
import type { TopicContents } from '../../model/contents.ts'
import { known } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { phraseTopicDeletion } from '../../model/typed-answers.ts'
import type { NewTopic } from '../../ports/kafka-backup.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { projectTopics } from '../../survey/projection.ts'
import { minutes, plural } from '../../units.ts'
import {
  indexTopicPlans,
  listLoadWarnings,
  needsReplacement,
  protectTask,
  type RestoreContext,
  requireReadableChain,
  restoresData,
  TOPICS_UNREADABLE,
  toTopicShapes,
} from './context.ts'
import { listLeftOutFacts } from './left-out-records.ts'

export interface RestoreTopicsTarget {
  readonly topics: readonly string[]
}

/**
 * The most topics and partitions that kdr creates in one request, after which it reports progress. Brokers create a few
 * hundred replicas a second.
 */
const CREATED_TOPICS_PER_REQUEST = 500
const CREATED_PARTITIONS_PER_REQUEST = 2000

export const getTopicPlans = (
  { plan }: RestoreContext,
  { topics }: RestoreTopicsTarget,
): readonly TopicRestorePlan[] => {
  const planned = indexTopicPlans(plan.value())
  return topics.flatMap((name) => planned.get(name) ?? [])
}

type TopicOverrides = TopicContents['overrides']

/** Predicts the survey for a dry run, in which these topics exist and have the settings that `change` returns. */
export const withTopicOverrides = (
  restore: RestoreContext,
  now: Survey,
  target: RestoreTopicsTarget,
  change: (plan: TopicRestorePlan, overrides: TopicOverrides) => TopicOverrides,
): Survey =>
  projectTopics(now, toTopicShapes(getTopicPlans(restore, target)), (topic, name) => {
    const plan = indexTopicPlans(restore.plan.value()).get(name)
    return plan === undefined ? topic : { ...topic, overrides: change(plan, topic.overrides) }
  })

const filterExistingTopics = ({ contents }: Survey, topics: readonly string[]): readonly string[] | null =>
  contents.known ? topics.filter((name) => contents.value.topics.has(name)) : null

/**
 * Describes the planned topics that exist with another partition count or replication factor. This happens when a
 * client creates one first, such as through auto.create.topics.enable.
 */
export const describeTopicMismatches = (now: Survey, plans: readonly TopicRestorePlan[]): readonly string[] =>
  plans.flatMap(({ target, partitions, replicationFactor }) => {
    const existing = now.contents.known ? now.contents.value.topics.get(target) : undefined
    // A managed service may ignore the requested replication factor, so do not compare it there.
    const isReplicated = existing?.replicationFactor === replicationFactor || isManagedService(now)
    if (existing === undefined || (existing.partitions.length === partitions && isReplicated)) return []
    const actualPartitions = plural(existing.partitions.length, 'partition')
    const actual = `${actualPartitions} and replication factor ${existing.replicationFactor}`
    return [`${target} has ${actual}, not ${partitions} and ${replicationFactor}`]
  })

const adviseOnMismatch = (now: Survey, plans: readonly TopicRestorePlan[]): Message =>
  advise`another client created it meanwhile (auto.create.topics.enable?):
    stop that client; then ${adviseOnForeignRecords(
      plans.flatMap((plan) => (describeTopicMismatches(now, [plan]).length > 0 ? [plan.target] : [])),
    )}`

const checkTopicsDeleted = (now: Survey, { topics }: RestoreTopicsTarget): TaskProgress => {
  const left = filterExistingTopics(now, topics)
  if (left === null) return { state: 'unknown', detail: TOPICS_UNREADABLE }
  if (left.length === 0) return { state: 'done', detail: `${plural(topics.length, 'topic')} deleted` }
  return { state: 'not-started', detail: `${joinTruncated(left, 3)} still exist` }
}

/** `requireSaved` throws unless a topic with records of unknown origin has a complete copy. */
export const deleteReplacedTopics = (
  restore: RestoreContext,
  requireSaved?: (world: WriteWorld, topic: string, signal: AbortSignal) => Promise<void>,
): Task => {
  const needsCopy = (name: string): boolean =>
    requireSaved !== undefined && restore.plan.value().earlier.unknownOrigin.some(({ topic }) => topic === name)
  return act<RestoreTopicsTarget>({
    id: 'delete-topics',
    title: 'Delete the topics that the backup replaces',
    brief: true,
    why: 'In a topic with other records, the records of the backup would lose their order and their offsets.',
    effect: 'delete',
    aspects: ['contents'],
    ...protectTask(restore),
    budget: { expected: minutes(1), deadline: minutes(15) },
    challenge: ({ topics }) => phraseTopicDeletion(topics),
    resolve: async (world) => {
      const replaced = restore.plan.value().topics.flatMap(({ was, target }) => (was === 'replace' ? [target] : []))
      if (replaced.length === 0) return { nothing: 'no topic has to be replaced' }
      await requireReadableChain(restore, world)
      const now = await world.survey(['partitions', 'contents'])

      // After a resume, the name may already belong to the restored topic, which must not be deleted.
      const toDelete = getTopicPlans(restore, { topics: replaced }).filter(
        (plan) => !world.hasSettled('create-topics') || needsReplacement(now, plan),
      )
      const left = filterExistingTopics(
        now,
        toDelete.map(({ target }) => target),
      )
      if (left === null) return { unknown: TOPICS_UNREADABLE }
      return left.length === 0 ? { nothing: 'they are already deleted' } : { target: { topics: left } }
    },
    preview: ({ topics }, commands) => ({
      sentence: `delete ${plural(topics.length, 'topic')} with all records: ${joinTruncated(topics, 10)}`,
      changes: compact([
        topics.some(needsCopy)
          ? `only the records of ${joinTruncated(topics.filter(needsCopy))} stay in a saved copy; kdr creates the topics again from the backup`
          : 'their records are lost for good; kdr creates the topics again from the backup',
        describeUnsavedRecords(getTopicPlans(restore, { topics: topics.filter((topic) => !needsCopy(topic)) })),
        ...listLeftOutFacts(restore.plan.value().leftOut),
      ]),
      commands: topics.slice(0, 5).map((topic) => commands.kafka('kafka-topics', ['--delete', '--topic', topic])),
    }),
    act: async (world, { topics }, signal) => {
      for (const topic of topics.filter(needsCopy)) await requireSaved?.(world, topic, signal)
      await world.change.restore.deleteTopics(topics, signal)
    },
    expect: (now, target) => projectTopics(now, toTopicShapes(getTopicPlans(restore, target)), () => null),
    done: checkTopicsDeleted,
  })
}

/** Returns the settings that a topic is created with: those for the load, or the final ones if no data follows. */
export const getInitialTopicConfigs = (restore: RestoreContext, { load, final }: TopicRestorePlan) =>
  restoresData(restore) ? load : final

export const toNewTopics = (restore: RestoreContext, plans: readonly TopicRestorePlan[]): readonly NewTopic[] =>
  plans.map((plan) => ({
    name: plan.target,
    ...pick(plan, ['partitions', 'replicationFactor']),
    configs: getInitialTopicConfigs(restore, plan),
  }))

const checkTopicsCreated = (
  now: Survey,
  { topics }: RestoreTopicsTarget,
  compared: readonly TopicRestorePlan[],
): TaskProgress => {
  const existing = filterExistingTopics(now, topics)
  if (existing === null) return { state: 'unknown', detail: TOPICS_UNREADABLE }
  const [mismatch] = describeTopicMismatches(now, compared)
  if (mismatch !== undefined)
    return {
      state: 'not-started',
      detail: mismatch,
      fatalReason: advise`${mismatch}; ${adviseOnMismatch(now, compared)}`,
    }
  const measure = { done: existing.length, total: topics.length, unit: 'topics' }
  return existing.length === topics.length
    ? { state: 'done', detail: `${plural(topics.length, 'topic')} created`, measure }
    : { state: 'not-started', detail: `${existing.length} of ${plural(topics.length, 'topic')} created`, measure }
}

const formatCreateCommand = (
  commands: PlatformCommands,
  { name, partitions, replicationFactor, configs }: NewTopic,
): string => {
  const shape = ['--partitions', String(partitions), '--replication-factor', String(replicationFactor)]
  const settings = Object.entries(configs).flatMap(([key, value]) => ['--config', `${key}=${value}`])
  return commands.kafka('kafka-topics', ['--create', '--topic', name, ...shape, ...settings])
}

/**
 * Builds the task that creates the missing topics. With `allowsMismatch`, a topic that a client has created with other
 * partitions is no error, because a later task replaces it. `listWarnings` adds to its question.
 */
export const createRestoredTopics = (
  restore: RestoreContext,
  { allowsMismatch = false, listWarnings = (): readonly string[] => [] } = {},
): Task =>
  act<RestoreTopicsTarget>({
    id: 'create-topics',
    keepsTarget: allowsMismatch,
    title: 'Create the topics',
    brief: true,
    why:
      'The topics get their old number of partitions. ' +
      'While kdr loads records, Kafka does not expire, compact or refuse them.',
    effect: 'change',
    aspects: ['contents'],
    ...protectTask(restore),
    budget: { expected: minutes(1), deadline: minutes(30) },
    resolve: async (world) => {
      const planned = restore.plan.value().topics.map(({ target }) => target)
      const now = await world.survey(['contents'])
      const existing = filterExistingTopics(now, planned)
      if (existing === null) return { unknown: TOPICS_UNREADABLE }
      const [mismatch] = describeTopicMismatches(now, restore.plan.value().topics)
      if (mismatch !== undefined && !allowsMismatch)
        return { blocked: mismatch, hint: adviseOnMismatch(now, restore.plan.value().topics) }
      const found = new Set(existing)
      const missing = planned.filter((name) => !found.has(name))
      return missing.length === 0 ? { nothing: 'every topic already exists' } : { target: { topics: missing } }
    },
    preview: ({ topics }, commands) => ({
      sentence: `create ${plural(topics.length, 'topic')}: ${joinTruncated(topics, 10)}`,
      outcome: restoresData(restore)
        ? 'they keep every record until loading is finished'
        : 'they are empty and have their old settings',
      changes: restoresData(restore) ? [...listLoadWarnings(restore), ...listWarnings()] : [],
      commands: toNewTopics(restore, getTopicPlans(restore, { topics }).slice(0, 5)).map((topic) =>
        formatCreateCommand(commands, topic),
      ),
    }),
    act: async (world, target, signal) => {
      const planned = toNewTopics(restore, getTopicPlans(restore, target))
      let done = 0
      const chunks = inChunksBySize(
        planned,
        ({ partitions }) => partitions,
        CREATED_PARTITIONS_PER_REQUEST,
        CREATED_TOPICS_PER_REQUEST,
      )
      for (const chunk of chunks) {
        const refused = await world.change.restore.createTopics(chunk, signal)
        // A topic that a client has just created is no error here. `done` compares its partitions with the plan.
        const refusal = [...refused].find(([, text]) => !text.includes('TOPIC_ALREADY_EXISTS'))
        if (refusal !== undefined)
          throw new KdrError(`topic ${refusal[0]} was not created: ${refusal[1]}`, { code: 'topic-not-created' })
        done += chunk.length
        world.reportProgress({ detail: 'creating', measure: { done, total: planned.length, unit: 'topics' } })
      }
    },
    expect: (now, target) =>
      withTopicOverrides(restore, now, target, (plan) =>
        known(new Map(Object.entries(getInitialTopicConfigs(restore, plan))), 'projected'),
      ),
    done: (now, target) => checkTopicsCreated(now, target, allowsMismatch ? [] : getTopicPlans(restore, target)),
  })

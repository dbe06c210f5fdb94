// After a restore, kdr suspends the retention of topics whose restored records would expire at once, unless the
// operator accepts that loss. The tasks in this file can run at any later time, and give those topics the retention
// that their run has left off, or else the one that they have in the backup.
import { applyInheritedConfigs } from '../../backup/restore/inherited-configs.ts'
import { createTopicMatcher, selectTopicsToRestore } from '../../backup/restore/select-topics.ts'
import { diffTopicConfigs } from '../../backup/restore/topic-configs.ts'
import { joinTruncated, joinTruncatedBy } from '../../collections.ts'
import { act, type Decision, decide, type Task, type TaskResolution, verify } from '../../engine/task.ts'
import { advise, kdr, kdrNext } from '../../model/advice.ts'
import { findBrokerDefaults, hasLoadModeConfigs } from '../../model/contents.ts'
import { toEvidence } from '../../model/evidence.ts'
import { findTopicId, listVisibleTopics } from '../../model/facts.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { formatPartition } from '../../model/partitions.ts'
import { describeRetention, hasUnlimitedRetention, pickRetention, RETENTION_KEYS } from '../../model/retention.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { hours, minutes, plural, seconds } from '../../units.ts'
import {
  findDeclaredTopic,
  findTopicOverrides,
  type RestoreContext,
  surveyWithDefaults,
  TOPICS_UNREADABLE,
} from './context.ts'
import { applyTopicConfigChanges, checkConfigsChanged } from './topic-configs.ts'

interface SuspendedTopic {
  readonly topic: string
  readonly id: string | null
  readonly partitions: number
  /** The topic's own retention settings. A missing key means the brokers' default. */
  readonly retention: Readonly<Record<string, string>>
  /** A description of the limits that will apply, for the operator. */
  readonly limits: string
}

interface SuspendedTopics {
  readonly topics: readonly SuspendedTopic[]
}

type RetentionSource = Pick<RestoreContext, 'options' | 'open'>

/**
 * Whether the topic's retention is suspended, and these tasks should restore it. They leave alone a topic that another
 * restore is still loading, and a topic that a Kubernetes topic operator manages: each gets its settings from there.
 */
const isRetentionSuspended = (now: Survey, topic: string): boolean => {
  const current = findTopicOverrides(now, topic) ?? new Map()
  return hasUnlimitedRetention(current) && !hasLoadModeConfigs(current) && findDeclaredTopic(now, topic) === undefined
}

/** The topics that may lack their retention, each with the settings that it should have. */
type RetentionCandidates = readonly (readonly [topic: string, settings: Readonly<Record<string, string | null>>])[]

const listLeftCandidates = (now: Survey, options: RetentionSource['options']): RetentionCandidates => {
  const [left, matches] = [new Map(Object.entries(options.leftRetention ?? {})), createTopicMatcher(options)]
  return listVisibleTopics(now).flatMap(({ name, id }) => {
    const settings = left.get(id ?? name)
    return settings && matches(name) ? [[name, settings] as const] : []
  })
}

const selectSuspended = (now: Survey, candidates: RetentionCandidates): readonly SuspendedTopic[] =>
  candidates.flatMap(([topic, settings]) => {
    if (!now.contents.known || !isRetentionSuspended(now, topic)) return []
    const retention = pickRetention(settings)
    const policy = findTopicOverrides(now, topic)?.get('cleanup.policy')
    const configs = { ...retention, ...(policy && { 'cleanup.policy': policy }) }
    const limits = describeRetention(configs, findBrokerDefaults(now.contents))
    const partitions = now.contents.value.topics.get(topic)?.partitions.length ?? 0
    // A topic without limits had no retention before either.
    return limits === '' ? [] : [{ topic, id: findTopicId(now, topic), partitions, retention, limits }]
  })

const resolveSuspendedTopics = async (
  world: ReadWorld,
  { options, open }: RetentionSource,
): Promise<TaskResolution<SuspendedTopics>> => {
  const now = await surveyWithDefaults(world)
  if (!now.contents.known) return { unknown: `${TOPICS_UNREADABLE}: ${now.contents.why}`, hint: kdr('diagnose') }
  if (!now.partitions.known) return { unknown: `${TOPICS_UNREADABLE}: ${now.partitions.why}`, hint: kdr('diagnose') }
  if (now.declarations?.known === false) return { unknown: `the declared topics: ${now.declarations.why}` }
  const liveTopics = now.contents.value.topics
  const refuseUnreadable = (candidates: RetentionCandidates) => {
    const [name] = candidates.find(([topic]) => liveTopics.get(topic)?.overrides.known === false) ?? []
    return name === undefined ? null : { unknown: `the settings of ${name} could not be read` }
  }

  const left = listLeftCandidates(now, options)
  const stillLeft = selectSuspended(now, left)
  const resolution = refuseUnreadable(left) ?? (stillLeft.length > 0 ? { target: { topics: stillLeft } } : null)
  if (resolution !== null) return resolution
  // Once runs have noted what they leave off, any other unlimited retention is the operator's own.
  if (options.leftRetention !== undefined)
    return {
      blocked: 'no topic is without a retention that a run has left off',
      hint: 'to give topics the retention that they have in a backup, name that backup instead of latest',
      nothingToRecover: true,
    }

  const signal = world.clock.deadline(hours(1))
  const metadata = await (await open(world, signal)).archives.at(-1)?.metadata(signal)
  const { topics: backupTopics, unmatchedGlobs } = selectTopicsToRestore(metadata?.topics ?? [], options)
  if (unmatchedGlobs.length > 0)
    return {
      blocked: `the backup has no topic ${unmatchedGlobs.join(' or ')}`,
      hint: kdr('backup', 'show', options.name),
    }

  // A topic may have inherited its retention from the old brokers. The number of replicas matters only for
  // min.insync.replicas, which is not restored here.
  const defaults = findBrokerDefaults(now.contents)
  const facts = { inherited: metadata?.inheritedSettings ?? {}, defaults, countReplicas: () => 1 }
  const backedUp = applyInheritedConfigs(backupTopics, facts).topics.flatMap(({ name, source: { configs } }) =>
    configs === null ? [] : [[name, configs] as const],
  )
  const [unreadable, topics] = [refuseUnreadable(backedUp), selectSuspended(now, backedUp)]
  if (unreadable !== null) return unreadable
  if (topics.length > 0) return { target: { topics } }

  return {
    blocked: `no topic is without the retention that it has in ${options.name}`,
    hint: advise`${kdrNext('readiness')} names such topics, and the backup that has their retention`,
    nothingToRecover: true,
  }
}

const joinSuspendedTopicNames = ({ topics }: SuspendedTopics): string =>
  joinTruncatedBy(topics, ({ topic }) => topic, 10)

export const findSuspendedRetention = (source: RetentionSource): Decision<SuspendedTopics> =>
  decide<SuspendedTopics>({
    id: 'find-held-retention',
    title: 'Find the topics whose retention is off',
    why: 'They keep every record, although they had a retention. Their disks fill up.',
    budget: { expected: seconds(10), deadline: hours(1) },
    resolve: (world) => resolveSuspendedTopics(world, source),
    migrate: ({ topics }) => ({ topics: (topics as readonly object[]).map((each) => ({ id: null, ...each })) }),
    summary: (suspended) => `${plural(suspended.topics.length, 'topic')}: ${joinSuspendedTopicNames(suspended)}`,
  })

/** Returns the changes that restore a topic's retention. A null removes the unlimited value that kdr has set. */
const toChanges = ({ retention }: SuspendedTopic) => ({ 'retention.ms': null, 'retention.bytes': null, ...retention })

const checkRetention = (now: Survey, { topics }: SuspendedTopics) =>
  checkConfigsChanged(
    topics.map(({ topic, retention }) => {
      const current = findTopicOverrides(now, topic)
      return current && diffTopicConfigs(current, retention, RETENTION_KEYS)
    }),
    `${plural(topics.length, 'topic has', 'topics have')} the old retention`,
    (left) => `${plural(left, 'topic does', 'topics do')} not have it yet`,
  )

/** Returns the topics whose retention is still suspended. A person may have set one in the meantime. */
const resolveStillSuspended = async (
  world: ReadWorld,
  suspended: SuspendedTopics,
): Promise<TaskResolution<SuspendedTopics>> => {
  const now = await world.survey()
  const unread = suspended.topics.map(({ topic }) => topic).filter((topic) => findTopicOverrides(now, topic) === null)
  if (unread.length > 0) return { unknown: `the settings of ${joinTruncated(unread)} could not be read` }
  const topics = suspended.topics.filter(({ topic }) => isRetentionSuspended(now, topic))
  return topics.length === 0 ? { nothing: 'every topic has a retention again' } : { target: { topics } }
}

export const restoreSuspendedRetention = (suspended: Decision<SuspendedTopics>): Task =>
  act<SuspendedTopics>({
    id: 'restore-retention',
    title: 'Restore the retention of the topics',
    why: 'Kafka then deletes older records within minutes. The backup keeps those that were restored from it.',
    effect: 'lose-data',
    aspects: ['contents'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(10) },
    resolve: (world) => resolveStillSuspended(world, suspended.value()),
    losses: ({ topics }) => ({
      headline: `Kafka will delete the records beyond the retention of ${plural(topics.length, 'topic')}.`,
      partitions: topics.flatMap(({ topic, partitions }) =>
        Array.from({ length: partitions }, (_, partition) => formatPartition({ topic, partition })),
      ),
      allPartitions: true,
      statement: topics.map(({ topic, limits }) => `${topic}: records beyond ${limits} expire`),
      challenge: 'expire',
    }),
    preview: (target, commands) => ({
      sentence: `restore the retention of ${joinSuspendedTopicNames(target)} and let older records expire`,
      commands: target.topics
        .slice(0, 5)
        .map((each) => formatAlterConfigCommand(commands, { type: 'topic', name: each.topic }, toChanges(each))),
    }),
    act: (world, { topics }, signal) =>
      applyTopicConfigChanges(world, new Map(topics.map((each) => [each.topic, toChanges(each)])), signal),
    // A dry run needs no prediction here, because only the verification follows, and a dry run skips that.
    expect: (now) => now,
    done: checkRetention,
  })

export const verifyRetention = (suspended: Decision<SuspendedTopics>): Task =>
  verify<SuspendedTopics>({
    id: 'verify-retention',
    title: 'Check that every topic has a retention',
    why: 'A policy of the cluster or another tool may undo a setting.',
    proves: 'recovery',
    aspects: ['contents'],
    budget: { expected: seconds(1) },
    resolve: async () => ({ target: suspended.value() }),
    preview: (target) => `read the settings of ${joinSuspendedTopicNames(target)}`,
    examined: (_, { topics }) => toEvidence(topics.length, 'topic'),
    done: (now, { topics }) => {
      const left = topics.filter(
        ({ topic }) => findTopicOverrides(now, topic) === null || isRetentionSuspended(now, topic),
      )
      return left.length === 0
        ? { state: 'done', detail: `${plural(topics.length, 'topic has', 'topics have')} a retention again` }
        : { state: 'under-way', detail: `kdr sees no retention on ${joinSuspendedTopicNames({ topics: left })}` }
    },
  })

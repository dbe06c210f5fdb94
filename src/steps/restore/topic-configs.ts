// Topic settings during a restore. kdr suspends expiry and limits while it loads records, and restores them at the end.
// Restored records may be beyond their topic's retention, by age or by size. kdr then holds the retention settings back
// until an operator accepts the loss.
import type { RestorePlan, TopicRestorePlan } from '../../backup/restore/plan.ts'
import { diffTopicConfigs, hasLoadModeConfigs } from '../../backup/restore/topic-configs.ts'
import { omitUndefined } from '../../collections.ts'
import { act, type Step } from '../../engine/step.ts'
import { KdrError } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { known } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { projectTopics } from '../../survey/projection.ts'
import { minutes, plural } from '../../units.ts'
import { formatAlterConfigCommand } from '../partitions/tool-commands.ts'
import {
  checkLoadProgress,
  findTopicOverrides,
  indexTopicPlans,
  listLoadOnlyConfigs,
  listPartitionsBeforeBase,
  type RestoreContext,
  restoresData,
} from './context.ts'
import { getTopicPlans, type RestoreTopicsTarget, toTopicShapes } from './topics.ts'

const RETENTION_KEYS: readonly string[] = ['retention.ms', 'retention.bytes']
const UNLIMITED_RETENTION = { 'retention.ms': '-1', 'retention.bytes': '-1' }

const hasUnlimitedRetention = (current: ReadonlyMap<string, string | null>): boolean =>
  Object.entries(UNLIMITED_RETENTION).every(([key, value]) => current.get(key) === value)

const isRetentionSuspended = (now: Survey, topic: string): boolean => {
  const current = findTopicOverrides(now, topic)
  return current !== null && hasUnlimitedRetention(current)
}

const beyondRetentionCache = new WeakMap<RestorePlan, ReadonlySet<string>>()

/** Cached for each plan. */
const listTopicsBeyondRetention = (plan: RestorePlan): ReadonlySet<string> => {
  const topics = beyondRetentionCache.get(plan) ?? new Set(plan.beyond.map(({ topic }) => topic))
  beyondRetentionCache.set(plan, topics)
  return topics
}

/** The topic's final settings. kdr keeps retention that an operator has already restored. */
export const computeFinalConfigs = ({ plan }: RestoreContext, now: Survey, { target, final }: TopicRestorePlan): Readonly<Record<string, string>> => {
  if (!listTopicsBeyondRetention(plan.value()).has(target)) return final
  const current = findTopicOverrides(now, target)
  const alreadyRestored = current !== null && !hasLoadModeConfigs(current) && !hasUnlimitedRetention(current)
  return alreadyRestored ? final : { ...final, ...UNLIMITED_RETENTION }
}

type TopicConfigChanges = Readonly<Record<string, string | null>>

/** Changes the settings of these topics. Throws `settings-refused` with the refused ones, after it has changed the others. */
const alterTopicConfigs = async (
  { change }: Pick<WriteWorld, 'change'>,
  changesByTopic: ReadonlyMap<string, TopicConfigChanges>,
  signal: AbortSignal,
): Promise<void> => {
  const refused = Array.from(await change.restore.alterTopics(changesByTopic, signal), ([name, why]) => `${name}: ${why}`)
  if (refused.length > 0) throw new KdrError(`Kafka refused the settings of ${joinTruncated(refused, 3)}`, { code: 'settings-refused' })
}

interface TopicConfigStepSpec {
  readonly id: string
  readonly title: string
  readonly why: string
  readonly nothingToDo: string
  readonly sentence: string
  readonly change: string
  readonly desired: (plan: TopicRestorePlan, now: Survey) => Readonly<Record<string, string>>
  /** The settings in a preview, which cannot know what the cluster will have by then. */
  readonly previewed: (plan: TopicRestorePlan) => TopicConfigChanges
  readonly removable: (plan: TopicRestorePlan) => readonly string[]
  /** Why this step is not needed, regardless of the topics' settings. */
  readonly skip: (now: Survey) => string | null
  readonly lasting?: true
}

const computeConfigChanges = (now: Survey, plan: TopicRestorePlan, { desired, removable }: TopicConfigStepSpec) => {
  const current = findTopicOverrides(now, plan.target)
  return current === null ? null : diffTopicConfigs(current, desired(plan, now), removable(plan))
}

const buildTopicConfigStep = (restore: RestoreContext, spec: TopicConfigStepSpec): Step =>
  act<RestoreTopicsTarget>({
    id: spec.id,
    title: spec.title,
    why: spec.why,
    effect: 'change',
    ...omitUndefined({ recheckOnResume: spec.lasting }),
    aspects: ['contents'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(30) },
    resolve: async (world) => {
      const now = await world.survey(['contents'])
      const skip = spec.skip(now)
      if (skip !== null) return { nothing: skip }
      const wrong: string[] = []
      for (const plan of restore.plan.value().topics) {
        const changes = computeConfigChanges(now, plan, spec)
        if (changes === null) return { unknown: `the settings of ${plan.target} could not be read` }
        if (Object.keys(changes).length > 0) wrong.push(plan.target)
      }
      return wrong.length === 0 ? { nothing: spec.nothingToDo } : { target: { topics: wrong } }
    },
    preview: ({ topics }, commands) => ({
      sentence: `${spec.sentence} of ${plural(topics.length, 'topic')}: ${joinTruncated(topics, 10)}`,
      changes: [spec.change],
      commands: getTopicPlans(restore, { topics })
        .slice(0, 5)
        .map((plan) => formatAlterConfigCommand(commands, { type: 'topic', name: plan.target }, spec.previewed(plan))),
    }),
    act: async (world, target, signal) => {
      const now = await world.survey(['contents'])
      const changesByTopic = new Map<string, TopicConfigChanges>()
      for (const plan of getTopicPlans(restore, target)) {
        const changes = computeConfigChanges(now, plan, spec)
        if (changes === null) throw new KdrError(`the settings of ${plan.target} could not be read`, { code: 'not-seen' })
        if (Object.keys(changes).length > 0) changesByTopic.set(plan.target, changes)
      }
      await alterTopicConfigs(world, changesByTopic, signal)
    },
    expect: (now, target) =>
      projectTopics(now, toTopicShapes(getTopicPlans(restore, target)), (topic, name) => {
        const plan = indexTopicPlans(restore.plan.value()).get(name)
        if (plan === undefined || !topic.overrides.known) return topic
        const removable = spec.removable(plan)
        const kept = [...topic.overrides.value].filter(([key]) => !removable.includes(key))
        return { ...topic, overrides: known(new Map([...kept, ...Object.entries(spec.desired(plan, now))]), 'projected') }
      }),
    done: (now, target) => {
      const skip = spec.skip(now)
      if (skip !== null) return { state: 'done', detail: skip }
      const changes = getTopicPlans(restore, target).map((plan) => computeConfigChanges(now, plan, spec))
      if (changes.includes(null)) return { state: 'unknown', detail: 'the settings of topics could not be read' }
      const left = changes.filter((each) => each !== null && Object.keys(each).length > 0).length
      return left === 0
        ? { state: 'done', detail: `the settings of ${plural(target.topics.length, 'topic')} are as planned` }
        : { state: 'not-started', detail: `${left} of ${plural(target.topics.length, 'topic')} do not have their settings yet` }
    },
  })

export const enterLoadMode = (restore: RestoreContext): Step =>
  buildTopicConfigStep(restore, {
    id: 'enter-load-mode',
    title: 'Suspend retention and limits of existing topics',
    why: 'Otherwise Kafka would delete old records within minutes, and refuse others for their size or timestamp.',
    nothingToDo: 'retention and limits are already suspended',
    sentence: 'suspend retention, compaction and limits',
    change: 'nothing expires until the records are loaded',
    desired: ({ load }) => load,
    previewed: ({ load }) => load,
    removable: () => [],
    // Once the final settings are restored, a resumed run does not suspend them again.
    skip: (now) => {
      if (!restoresData(restore)) return 'no data is restored'
      return checkLoadProgress(restore, now).state === 'done' && listPartitionsBeforeBase(restore, now).length === 0 ? 'every record is already loaded' : null
    },
    lasting: true,
  })

export const restoreTopicConfigs = (
  restore: RestoreContext,
  why = 'Retention, compaction and limits apply again. Records older than the retention expire now.',
): Step =>
  buildTopicConfigStep(restore, {
    id: 'restore-configs',
    title: 'Restore the settings of the topics',
    why,
    nothingToDo: 'every topic already has its settings',
    sentence: 'restore the settings',
    change: 'retention, compaction and limits apply as before',
    desired: (plan, now) => computeFinalConfigs(restore, now, plan),
    previewed: ({ load, final }) => ({ ...(restoresData(restore) ? Object.fromEntries(Object.keys(load).map((key) => [key, null])) : {}), ...final }),
    removable: listLoadOnlyConfigs,
    skip: () => null,
    lasting: true,
  })

interface ExpireRecordsTarget {
  readonly topics: RestorePlan['beyond']
}

/** The retention of the topic in the backup, or else the default of the cluster. */
const getBackupRetention = (restore: RestoreContext, topic: string): Readonly<Record<string, string>> => {
  const final = indexTopicPlans(restore.plan.value()).get(topic)?.final ?? {}
  return Object.fromEntries(RETENTION_KEYS.flatMap((key) => (final[key] === undefined ? [] : [[key, final[key]]])))
}

const computeRetentionChanges = (restore: RestoreContext, now: Survey, topic: string): Readonly<Record<string, string | null>> | null => {
  const current = findTopicOverrides(now, topic)
  return current === null ? null : diffTopicConfigs(current, getBackupRetention(restore, topic), RETENTION_KEYS)
}

export const expireOldRecords = (restore: RestoreContext): Step =>
  act<ExpireRecordsTarget>({
    id: 'expire-old',
    title: 'Let records beyond the retention of their topic expire',
    why: 'These records are restored from the backup. When retention applies again, Kafka deletes them within minutes.',
    effect: 'lose-data',
    optional: true,
    aspects: ['contents'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(10) },
    losses: ({ topics }) => ({
      partitions: topics.flatMap(({ topic, partitions }) => partitions.map((partition) => formatPartition({ topic, partition }))),
      statement: topics.map(({ topic, records, by }) => `${topic}: at least ${plural(records, 'record')} beyond its retention, by ${by.join(' and ')}`),
      challenge: `${topics.reduce((sum, { records }) => sum + records, 0)}`,
    }),
    resolve: async (world) => {
      const now = await world.survey()
      const suspended = restore.plan.value().beyond.filter(({ topic }) => isRetentionSuspended(now, topic))
      return suspended.length === 0 ? { nothing: 'no record is beyond the retention of its topic' } : { target: { topics: suspended } }
    },
    preview: ({ topics }, commands) => ({
      sentence: `restore the retention of ${joinTruncated(topics.map(({ topic }) => topic))} and let older records expire`,
      changes: ['if you decline, these topics keep every restored record'],
      commands: topics
        .slice(0, 5)
        .map(({ topic }) =>
          commands.kafka('kafka-configs', ['--alter', '--entity-type', 'topics', '--entity-name', topic, '--delete-config', RETENTION_KEYS.join(',')]),
        ),
    }),
    act: async (world, { topics }, signal) => {
      const now = await world.survey(['contents'])
      const changesByTopic = new Map(
        topics.flatMap(({ topic }) => [computeRetentionChanges(restore, now, topic)].flatMap((changes) => (changes === null ? [] : [[topic, changes]]))),
      )
      await alterTopicConfigs(world, changesByTopic, signal)
    },
    expect: (now, { topics }) =>
      projectTopics(now, toTopicShapes(getTopicPlans(restore, { topics: topics.map(({ topic }) => topic) })), (topic, name) => {
        const kept = topic.overrides.known ? [...topic.overrides.value].filter(([key]) => !RETENTION_KEYS.includes(key)) : []
        return { ...topic, overrides: known(new Map([...kept, ...Object.entries(getBackupRetention(restore, name))]), 'projected') }
      }),
    done: (now, { topics }) => {
      const changes = topics.map(({ topic }) => computeRetentionChanges(restore, now, topic))
      if (changes.includes(null)) return { state: 'unknown', detail: 'the settings of topics could not be read' }
      const left = changes.filter((each) => each !== null && Object.keys(each).length > 0).length
      return left === 0
        ? { state: 'done', detail: `${plural(topics.length, 'topic')} have their old retention again` }
        : { state: 'not-started', detail: `${plural(left, 'topic')} do not have their retention yet` }
    },
  })

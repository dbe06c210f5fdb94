// The tasks that change topic settings during a restore:
// 1. `enterLoadMode` suspends retention, compaction and limits while the records are loaded.
// 2. `restoreTopicConfigs` restores the settings afterwards. If restored records would expire at once, by age or by
//    size, their topic's retention stays suspended. The restore's plan lists these topics in `beyond`.
// 3. `expireOldRecords` restores the retention of those topics too, if the operator accepts the loss.

import type { RestorePlan, TopicRestorePlan } from '../../backup/restore/plan.ts'
import { diffTopicConfigs } from '../../backup/restore/topic-configs.ts'
import { pick, sumBy } from '../../collections.ts'
import { findUnblock } from '../../engine/left-changes/check.ts'
import { act, type Task, type TaskProgress } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { hasLoadModeConfigs } from '../../model/contents.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { known } from '../../model/known.ts'
import { formatRetentionReturn } from '../../model/left-changes.ts'
import { formatPartition } from '../../model/partitions.ts'
import { hasUnlimitedRetention, pickRetention, RETENTION_KEYS, UNLIMITED_RETENTION } from '../../model/retention.ts'
import type { Survey } from '../../model/survey.ts'
import { askForRecordLoss } from '../../model/typed-answers.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { minutes, plural } from '../../units.ts'
import { describeKafkaRefusals } from '../tool-commands.ts'
import {
  checkLoadProgress,
  findDeclaredTopic,
  findTopicOverrides,
  indexTopicPlans,
  listLoadOnlyConfigs,
  listPartitionsBeforeBaseOffset,
  omitManagedTopics,
  protectTask,
  type RestoreContext,
  restoresData,
  toTaskId,
} from './context.ts'
import { getTopicPlans, type RestoreTopicsTarget, withTopicOverrides } from './topics.ts'

/** Whether the topic's retention may still be suspended. Returns true if its settings cannot be read. */
const mayHaveSuspendedRetention = ({ contents }: Survey, topic: string): boolean => {
  if (!contents.known) return true
  const overrides = contents.value.topics.get(topic)?.overrides
  return overrides !== undefined && (!overrides.known || hasUnlimitedRetention(overrides.value))
}

const beyondRetentionCache = new WeakMap<RestorePlan, ReadonlySet<string>>()

/** Returns the topics whose restored records are beyond their retention. The result is cached for each plan. */
const listTopicsBeyondRetention = (plan: RestorePlan): ReadonlySet<string> => {
  const topics = beyondRetentionCache.get(plan) ?? new Set(plan.beyond.map(({ topic }) => topic))
  beyondRetentionCache.set(plan, topics)
  return topics
}

/**
 * Returns the settings that a topic gets after the load. Retention stays unlimited if records would expire, unless a
 * person has already restored it. It also stays unlimited if a Kubernetes topic operator manages the topic, because
 * that program sets the retention later.
 */
export const computeFinalConfigs = (
  { plan }: RestoreContext,
  now: Survey,
  { target, final }: TopicRestorePlan,
): Readonly<Record<string, string>> => {
  if (findDeclaredTopic(now, target) !== undefined) return { ...final, ...UNLIMITED_RETENTION }
  if (!listTopicsBeyondRetention(plan.value()).has(target)) return final
  const current = findTopicOverrides(now, target)
  const alreadyRestored = current !== null && !hasLoadModeConfigs(current) && !hasUnlimitedRetention(current)
  return alreadyRestored ? final : { ...final, ...UNLIMITED_RETENTION }
}

type TopicConfigChanges = Readonly<Record<string, string | null>>

/**
 * Changes the settings of these topics. Throws `settings-refused` with the refused ones, after it has changed the
 * others.
 */
export const applyTopicConfigChanges = async (
  { change }: WriteWorld,
  changesByTopic: ReadonlyMap<string, TopicConfigChanges>,
  signal: AbortSignal,
): Promise<void> => {
  const refused = await change.restore.alterTopics(changesByTopic, signal)
  if (refused.size > 0)
    throw new KdrError(`Kafka refused the settings of ${describeKafkaRefusals(refused, 3)}`, {
      code: 'settings-refused',
      hint: 'the loaded records stay; an administrator can allow these settings in the policy of the cluster',
    })
}

/** Returns the progress of a task from each topic's remaining changes, where null means unreadable settings. */
export const checkConfigsChanged = (
  changes: readonly (TopicConfigChanges | null)[],
  done: string,
  describeLeft: (left: number) => string,
): TaskProgress => {
  if (changes.includes(null)) return { state: 'unknown', detail: 'the settings of topics could not be read' }
  const left = changes.filter((each) => each !== null && Object.keys(each).length > 0).length
  return left === 0 ? { state: 'done', detail: done } : { state: 'not-started', detail: describeLeft(left) }
}

interface TopicConfigTaskSpec extends Pick<Task, 'id' | 'title' | 'why'>, Pick<RestoreContext, 'protection'> {
  readonly nothingToDo: string
  /** The beginning of the question's sentence. `change` is the outcome that the question promises. */
  readonly sentence: string
  readonly change: string
  /** Returns the settings that the topic should have. */
  readonly desired: (plan: TopicRestorePlan, now: Survey) => Readonly<Record<string, string>>
  /**
   * Returns the settings that the printed command removes. They are listed separately, because the preview cannot know
   * which settings the topic will have when the task runs.
   */
  readonly removedInPreview: (plan: TopicRestorePlan) => readonly string[]
  /** Returns the settings to remove from the topic, unless they are among the desired ones. */
  readonly removable: (plan: TopicRestorePlan) => readonly string[]
  /** Returns why this task is not needed regardless of the topics' settings, or null. */
  readonly skip: (now: Survey) => string | null
}

/** Returns the changes for each topic that needs any, or a sentence that says why they are not known. */
const collectConfigChanges = (
  now: Survey,
  plans: readonly TopicRestorePlan[],
  spec: TopicConfigTaskSpec,
): ReadonlyMap<string, TopicConfigChanges> | string => {
  const changesByTopic = new Map<string, TopicConfigChanges>()
  if (now.declarations?.known === false) return `the declared topics could not be read: ${now.declarations.why}`
  for (const plan of omitManagedTopics(now, plans)) {
    const changes = computeConfigChanges(now, plan, spec)
    if (changes === null) return `the settings of ${plan.target} could not be read`
    if (Object.keys(changes).length > 0) changesByTopic.set(plan.target, changes)
  }
  return changesByTopic
}

const computeConfigChanges = (now: Survey, plan: TopicRestorePlan, { desired, removable }: TopicConfigTaskSpec) => {
  const current = findTopicOverrides(now, plan.target)
  if (current === null) return null
  // A run that was cut off before it could delete the topic has left its block.
  return { ...findUnblock(now, plan.target), ...diffTopicConfigs(current, desired(plan, now), removable(plan)) }
}

const CONFIG_ASPECTS = ['contents', 'declarations'] as const

/** Builds a task that gives every planned topic the desired settings, except those that a topic operator manages. */
const buildTopicConfigTask = (restore: RestoreContext, spec: TopicConfigTaskSpec): Task => {
  /** The survey in which the task found its work. The preview needs it, and gets none of its own. */
  let lastSurvey: Survey | null = null
  const previewChanges = (plan: TopicRestorePlan): TopicConfigChanges => ({
    ...Object.fromEntries(spec.removedInPreview(plan).map((key) => [key, null])),
    ...(lastSurvey === null ? plan.load : spec.desired(plan, lastSurvey)),
  })
  return act<RestoreTopicsTarget>({
    id: toTaskId(restore, spec.id),
    ...pick(spec, ['title', 'why']),
    brief: true,
    effect: 'change',
    recheckOnResume: true,
    aspects: CONFIG_ASPECTS,
    ...protectTask(spec),
    budget: { expected: minutes(1), deadline: minutes(30) },
    resolve: async (world) => {
      const now = await world.survey(CONFIG_ASPECTS)
      lastSurvey = now
      const skip = spec.skip(now)
      if (skip !== null) return { nothing: skip }
      const changes = collectConfigChanges(now, restore.plan.value().topics, spec)
      if (typeof changes === 'string') return { unknown: changes }
      return changes.size === 0 ? { nothing: spec.nothingToDo } : { target: { topics: [...changes.keys()] } }
    },
    preview: ({ topics }, commands) => ({
      sentence: `${spec.sentence} of ${plural(topics.length, 'topic')}: ${joinTruncated(topics, 10)}`,
      outcome: spec.change,
      commands: getTopicPlans(restore, { topics })
        .slice(0, 5)
        .map((plan) => formatAlterConfigCommand(commands, { type: 'topic', name: plan.target }, previewChanges(plan))),
    }),
    act: async (world, target, signal) => {
      const changes = collectConfigChanges(await world.survey(CONFIG_ASPECTS), getTopicPlans(restore, target), spec)
      if (typeof changes === 'string') throw new KdrError(changes, { code: 'not-seen' })
      await applyTopicConfigChanges(world, changes, signal)
    },
    expect: (now, target) =>
      withTopicOverrides(restore, now, target, (plan, overrides) => {
        if (!overrides.known) return overrides
        const removable = spec.removable(plan)
        const kept = [...overrides.value].filter(([key]) => !removable.includes(key))
        return known(new Map([...kept, ...Object.entries(spec.desired(plan, now))]), 'projected')
      }),
    done: (now, target) => {
      const skip = spec.skip(now)
      if (skip !== null) return { state: 'done', detail: skip }
      const plans = omitManagedTopics(now, getTopicPlans(restore, target))
      const changes = plans.map((plan) => computeConfigChanges(now, plan, spec))
      const topicCount = plural(target.topics.length, 'topic')
      return checkConfigsChanged(
        changes,
        `the settings of ${topicCount} are as planned`,
        (left) => `${left} of ${topicCount} do not have their settings yet`,
      )
    },
  })
}

export const enterLoadMode = (restore: RestoreContext): Task =>
  buildTopicConfigTask(restore, {
    id: 'enter-load-mode',
    protection: restore.protection,
    title: 'Suspend retention and limits of existing topics',
    why: 'Otherwise Kafka would delete old records within minutes, and refuse others for their size or timestamp.',
    nothingToDo: 'retention and limits are already suspended',
    sentence: 'suspend retention, compaction and limits',
    change: 'nothing expires until the records are loaded',
    desired: ({ load }) => load,
    removedInPreview: () => [],
    removable: () => [],
    // An earlier run may have loaded everything.
    skip: (now) => {
      if (!restoresData(restore)) return 'no data is restored'
      return checkLoadProgress(restore, now).state === 'done' &&
        listPartitionsBeforeBaseOffset(restore, now).length === 0
        ? 'every record is already loaded'
        : null
    },
  })

export const restoreTopicConfigs = (restore: RestoreContext): Task =>
  buildTopicConfigTask(restore, {
    id: 'restore-configs',
    title: 'Restore the settings of the topics',
    why:
      restore.watch === undefined
        ? 'Retention, compaction and limits apply again. A topic that would lose most records keeps them for now.'
        : 'Compaction, limits and retention apply again. ' +
          'A topic with records beyond its retention keeps them until you agree to their loss.',
    nothingToDo: 'every topic already has its settings',
    sentence: 'restore the settings',
    change: 'retention, compaction and limits apply as before',
    desired: (plan, now) => computeFinalConfigs(restore, now, plan),
    removedInPreview: ({ load }) => Object.keys(load),
    removable: listLoadOnlyConfigs,
    skip: () => null,
  })

/** Returns the topic's own retention settings in the backup. A missing key means the cluster's default. */
const getBackupRetention = (restore: RestoreContext, topic: string): Readonly<Record<string, string>> =>
  pickRetention(indexTopicPlans(restore.plan.value()).get(topic)?.final ?? {})

const computeRetentionChanges = (restore: RestoreContext, now: Survey, topic: string): TopicConfigChanges | null => {
  const current = findTopicOverrides(now, topic)
  return current === null ? null : diffTopicConfigs(current, getBackupRetention(restore, topic), RETENTION_KEYS)
}

export const expireOldRecords = (restore: RestoreContext): Task =>
  act<{ readonly topics: RestorePlan['beyond'] }>({
    id: 'expire-old',
    title: 'Let records beyond the retention of their topic expire',
    brief: true,
    why: 'These records are restored from the backup. When retention applies again, Kafka deletes them within minutes.',
    effect: 'lose-data',
    optional: true,
    aspects: ['contents'],
    guards: [],
    budget: { expected: minutes(1), deadline: minutes(10) },
    losses: ({ topics }) => ({
      headline: `Kafka will delete at least ${plural(
        sumBy(topics, ({ records }) => records),
        'restored record',
      )}.`,
      partitions: topics.flatMap(({ topic, partitions }) =>
        partitions.map((partition) => formatPartition({ topic, partition })),
      ),
      statement: topics.map(
        ({ topic, records, by }) =>
          `${topic}: at least ${plural(records, 'record')} beyond its retention, by ${by.join(' and ')}`,
      ),
      ...askForRecordLoss(sumBy(topics, ({ records }) => records)),
    }),
    resolve: async (world) => {
      const { beyond } = restore.plan.value()
      const nothing = 'no record is beyond the retention of its topic'
      if (beyond.length === 0) return { nothing }
      const offered = beyond.filter(({ rescued }) => !rescued)
      if (offered.length === 0) return { nothing: 'the retention stays off where deleted records are back' }
      const now = await world.survey()
      if (now.declarations?.known === false) return { unknown: `the declared topics: ${now.declarations.why}` }
      const suspended = offered.filter(
        ({ topic }) => findDeclaredTopic(now, topic) === undefined && mayHaveSuspendedRetention(now, topic),
      )
      return suspended.length === 0 ? { nothing } : { target: { topics: suspended } }
    },
    preview: ({ topics }, commands) => {
      const names = topics.map(({ topic }) => topic)
      const formatCommand = (name: string): string => {
        const changes = { 'retention.ms': null, 'retention.bytes': null, ...getBackupRetention(restore, name) }
        return formatAlterConfigCommand(commands, { type: 'topic', name }, changes)
      }
      return {
        sentence: `restore the retention of ${joinTruncated(names)} and let older records expire`,
        changes: ['if you decline, these topics keep every restored record'],
        // Keep kdr's own command first: a run that skips this task prints the first command in its summary.
        commands: [formatRetentionReturn(), ...names.slice(0, 5).map(formatCommand)],
      }
    },
    act: async (world, { topics }, signal) => {
      const now = await world.survey(['contents'])
      const changesByTopic = new Map<string, TopicConfigChanges>()
      for (const { topic } of topics) {
        const changes = computeRetentionChanges(restore, now, topic)
        if (changes === null) throw new KdrError(`the settings of ${topic} could not be read`, { code: 'not-seen' })
        changesByTopic.set(topic, changes)
      }
      await applyTopicConfigChanges(world, changesByTopic, signal)
    },
    expect: (now, { topics }) =>
      withTopicOverrides(restore, now, { topics: topics.map(({ topic }) => topic) }, ({ target }, overrides) => {
        if (!overrides.known) return overrides
        const kept = [...overrides.value].filter(([key]) => !RETENTION_KEYS.includes(key))
        return known(new Map([...kept, ...Object.entries(getBackupRetention(restore, target))]), 'projected')
      }),
    done: (now, { topics }) => {
      const changes = topics.map(({ topic }) => computeRetentionChanges(restore, now, topic))
      const done = `the old retention applies again to ${plural(topics.length, 'topic')}`
      return checkConfigsChanged(
        changes,
        done,
        (left) => `the old retention does not apply to ${plural(left, 'topic')} yet`,
      )
    },
  })

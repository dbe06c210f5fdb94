// Restores the topic settings that kdr does not know, such as those of a newer Kafka. They may refuse records, so they
// come after the load. The cluster decides about each one: a refusal stops no restore. kdr never removes such a
// setting.
import type { NotRestoredItem } from '../../backup/restore/options.ts'
import { getUnknownConfigs } from '../../backup/restore/plan.ts'
import type { TopicToRestore } from '../../backup/restore/select-topics.ts'
import { pickUnknownConfigs } from '../../backup/restore/topic-configs.ts'
import { joinTruncated, unique } from '../../collections.ts'
import { perform, type Task } from '../../engine/task.ts'
import { mapKnown } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { poll } from '../../ports/retry.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { findDeclaredTopic, findTopicOverrides, type RestoreContext, toTaskId } from './context.ts'
import { withTopicOverrides } from './topics.ts'

interface TopicSetting {
  readonly topic: string
  readonly key: string
  readonly value: string
}

export const listUnknownSettings = (topics: readonly TopicToRestore[]): readonly TopicSetting[] =>
  topics.flatMap(({ name, source }) => toTopicSettings(name, pickUnknownConfigs(source.configs ?? {})))

const toTopicSettings = (topic: string, configs: Readonly<Record<string, string>>): readonly TopicSetting[] =>
  Object.entries(configs).map(([key, value]) => ({ topic, key, value }))

const listPlannedSettings = ({ plan }: RestoreContext): readonly TopicSetting[] =>
  plan.value().topics.flatMap((topic) => toTopicSettings(topic.target, getUnknownConfigs(topic)))

/** Selects the settings that their topics are not seen to have. A declared topic gets its own from its operator. */
const selectLacking = (now: Survey, settings: readonly TopicSetting[]): readonly TopicSetting[] =>
  settings.filter(
    ({ topic, key, value }) =>
      findDeclaredTopic(now, topic) === undefined && findTopicOverrides(now, topic)?.get(key) !== value,
  )

const describeSetting = ({ topic, key, value }: TopicSetting): string => `${topic}: ${key}=${value}`

/**
 * Sends the settings, and returns Kafka's errors by topic. It waits for the others to show, which ignored ones never
 * do.
 */
const alterAndWait = async (world: WriteWorld, settings: readonly TopicSetting[], signal: AbortSignal) => {
  const changes = Array.from(
    Map.groupBy(settings, ({ topic }) => topic),
    ([topic, own]) => [topic, Object.fromEntries(own.map(({ key, value }) => [key, value]))] as const,
  )
  const refused = await world.change.restore.alterTopics(new Map(changes), signal)
  const accepted = settings.filter(({ topic }) => !refused.has(topic))
  const areVisible = async () => {
    const overrides = await world.backup.topicOverrides(unique(accepted.map(({ topic }) => topic)), signal)
    return accepted.every(({ topic, key, value }) => {
      const own = overrides.get(topic)
      return own?.known === true && own.value.get(key) === value
    })
  }
  await poll(world.clock, areVisible, { until: Boolean, every: seconds(0.2), timeout: seconds(5), signal })
  return refused
}

/** Sets as many of the settings as the cluster accepts, and describes the others. */
export const trySettings = async (world: WriteWorld, settings: readonly TopicSetting[], signal: AbortSignal) => {
  if (settings.length === 0) return []
  const refusedTopics = await alterAndWait(world, settings, signal)
  // One bad setting fails all of its topic, so each gets an attempt of its own.
  const left = settings.filter(({ topic }) => refusedTopics.has(topic))
  const refusals: string[] = []
  for (const same of Map.groupBy(left, ({ key }) => key).values()) {
    const refused = await alterAndWait(world, same, signal)
    for (const setting of same.filter(({ topic }) => refused.has(topic)))
      refusals.push(`${describeSetting(setting)} (${refused.get(setting.topic)})`)
  }
  return refusals
}

export const restoreUnknownConfigs = (restore: RestoreContext): Task =>
  perform<{ readonly settings: readonly TopicSetting[] }, readonly string[]>({
    id: toTaskId(restore, 'restore-unknown-configs'),
    title: 'Restore the topic settings that kdr does not know',
    why: 'A newer Kafka or another product may have more settings. The cluster decides whether it accepts them.',
    brief: true,
    effect: 'change',
    guards: [],
    aspects: ['contents', 'declarations'],
    budget: { expected: seconds(2), deadline: minutes(30) },
    resolve: async (world) => {
      const planned = listPlannedSettings(restore)
      if (planned.length === 0) return { nothing: 'the backup has no such setting' }
      const now = await world.survey(['contents', 'declarations'])
      if (now.declarations?.known === false) return { unknown: `the declared topics: ${now.declarations.why}` }
      const settings = selectLacking(now, planned)
      return settings.length === 0 ? { nothing: 'there is no such setting to change' } : { target: { settings } }
    },
    preview: ({ settings }) => ({
      sentence: `restore ${plural(settings.length, 'topic setting')} that kdr does not know`,
      changes: Array.from(
        Map.groupBy(settings, ({ key, value }) => `${key}=${value}`),
        ([setting, same]) => `${joinTruncated(same.map(({ topic }) => topic))}: ${setting}`,
      ),
    }),
    act: (world, { settings }, signal) => trySettings(world, settings, signal),
    expect: (now, { settings }) =>
      withTopicOverrides(restore, now, { topics: unique(settings.map(({ topic }) => topic)) }, (plan, overrides) =>
        mapKnown(overrides, (own) => new Map([...own, ...Object.entries(getUnknownConfigs(plan))])),
      ),
    summary: (refusals) =>
      refusals.length === 0
        ? 'the cluster has refused none'
        : `this cluster does not take ${joinTruncated(refusals, 3)}`,
    warning: (refusals) => refusals.length > 0 && 'notice',
  })

/** Lists the settings that are still missing at the end of a restore, for its report. */
export const listUnacceptedConfigs = (
  restore: RestoreContext,
  now: Survey,
  unplanned: readonly TopicToRestore[],
): readonly NotRestoredItem[] =>
  selectLacking(now, [...listPlannedSettings(restore), ...listUnknownSettings(unplanned)]).map(
    ({ topic, key, value }) => ({
      what: `topic ${topic}: ${key}`,
      why: `kdr does not know this setting, and the cluster has not taken its value ${value}`,
    }),
  )

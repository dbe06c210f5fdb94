// The tasks that only `kdr backup restore NAME metadata` has. Its topics may be in use, and may have records that no
// backup has. So the question shows each old and new value, and settings that delete records get their own question.

import type { BackupMetadata } from '../../backup/format/manifest.ts'
import { DELETING_KEYS, explainDeletion, type SettingChange } from '../../backup/restore/setting-changes.ts'
import { diffTopicConfigs } from '../../backup/restore/topic-configs.ts'
import { joinTruncated } from '../../collections.ts'
import { act, type PossibleLosses, type Task, type TaskResolution, verify } from '../../engine/task.ts'
import { findLack } from '../../model/capabilities.ts'
import { getBrokerDefaults, toAclKey, toQuotaKeys } from '../../model/contents.ts'
import { type Evidence, toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts } from '../../model/facts.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { known } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { minutes, plural, seconds } from '../../units.ts'
import {
  findTopicOverrides,
  getAccessPart,
  listRemovedConfigs,
  omitManagedTopics,
  type RestoreContext,
  readChosenMetadata,
  surveyWithDefaults,
  VERIFY_TASK_ID,
} from './context.ts'
import { explainNoAcls, listRemovedKeys, selectAclsToRestore } from './permissions.ts'
import { applyTopicConfigChanges, checkConfigsChanged, computeFinalConfigs } from './topic-configs.ts'
import { type RestoreTopicsTarget, withTopicOverrides } from './topics.ts'

interface TopicChange {
  readonly topic: string
  readonly partitions: number
  readonly settings: readonly SettingChange[]
  /** How these settings delete records, or null if they delete none. */
  readonly deletion: string | null
}

interface SettingsTarget extends RestoreTopicsTarget {
  readonly changes: readonly TopicChange[]
}

/** Finds either the changes that may delete records, or all others. */
const findChanges = (restore: RestoreContext, now: Survey, deletesRecords: boolean): TaskResolution<SettingsTarget> => {
  if (!hasFacts(now, 'contents')) return explainUnread(now, 'contents')
  if (now.declarations?.known === false)
    return { unknown: `the declared topics could not be read: ${now.declarations.why}` }

  const changes: TopicChange[] = []
  for (const plan of omitManagedTopics(now, restore.plan.value().topics)) {
    const { overrides, partitions = [] } = now.contents.value.topics.get(plan.target) ?? {}
    if (overrides?.known !== true) return { unknown: `the settings of ${plan.target} could not be read` }
    const current = overrides.value
    const all = Object.entries(
      diffTopicConfigs(current, computeFinalConfigs(restore, now, plan), listRemovedConfigs(restore, plan)),
    ).map(([key, to]) => ({ key, from: current.get(key) ?? null, to }))
    const reason = explainDeletion(current, all, partitions, getBrokerDefaults(now.contents.value))
    const settings = all.filter(({ key }) => (reason !== null && DELETING_KEYS.includes(key)) === deletesRecords)
    const deletion = deletesRecords ? reason : null
    if (settings.length > 0) changes.push({ topic: plan.target, partitions: partitions.length, settings, deletion })
  }
  if (changes.length > 0) return { target: { topics: changes.map(({ topic }) => topic), changes } }
  return { nothing: deletesRecords ? 'no setting of the backup deletes records' : 'there is no such setting to change' }
}

const toNewValues = (settings: readonly SettingChange[]) => Object.fromEntries(settings.map(({ key, to }) => [key, to]))

const describeChange = ({ topic, settings }: TopicChange): readonly string[] =>
  settings.map(({ key, from, to }) => `${topic}: ${key} from ${from ?? 'the default'} to ${to ?? 'the default'}`)

const describeLosses = ({ topics, changes }: SettingsTarget): PossibleLosses => ({
  headline: `Kafka may delete records of ${joinTruncated(topics)}, also records that no backup has.`,
  partitions: changes.flatMap(({ topic, partitions }) =>
    Array.from({ length: partitions }, (_, partition) => formatPartition({ topic, partition })),
  ),
  statement: [
    ...changes.map(({ topic, deletion }) => `${topic}: ${deletion}`),
    'to leave the settings of a topic as they are, add --exclude-topic NAME',
  ],
  challenge: 'expire',
})

const changeSettings = (restore: RestoreContext, deletesRecords: boolean, names: Pick<Task, 'id' | 'title' | 'why'>) =>
  act<SettingsTarget>({
    ...names,
    ...(deletesRecords ? { effect: 'lose-data', losses: describeLosses } : { effect: 'change' }),
    brief: true,
    recheckOnResume: true,
    guards: [],
    aspects: ['contents', 'declarations'],
    budget: { expected: minutes(1), deadline: minutes(30) },
    resolve: async (world) => findChanges(restore, await surveyWithDefaults(world), deletesRecords),
    preview: ({ topics, changes }, commands) => ({
      sentence:
        `restore ${deletesRecords ? 'settings that delete records' : 'the settings'} ` +
        `of ${plural(topics.length, 'topic')}: ${joinTruncated(topics, 10)}`,
      changes: changes.flatMap(describeChange),
      commands: changes
        .slice(0, 5)
        .map(({ topic, settings }) =>
          formatAlterConfigCommand(commands, { type: 'topic', name: topic }, toNewValues(settings)),
        ),
    }),
    act: (world, { changes }, signal) =>
      applyTopicConfigChanges(
        world,
        new Map(changes.map(({ topic, settings }) => [topic, toNewValues(settings)])),
        signal,
      ),
    expect: (now, target) => {
      const byTopic = new Map(target.changes.map(({ topic, settings }) => [topic, toNewValues(settings)]))
      return withTopicOverrides(restore, now, target, (plan, overrides) => {
        if (!overrides.known) return overrides
        const values = Object.entries({ ...Object.fromEntries(overrides.value), ...byTopic.get(plan.target) })
        return known(new Map(values.filter(([, value]) => value !== null)), 'projected')
      })
    },
    done: (now, { topics, changes }) => {
      const left = changes.map(({ topic, settings }) => {
        const current = findTopicOverrides(now, topic)
        return current && toNewValues(settings.filter(({ key, to }) => (current.get(key) ?? null) !== to))
      })
      return checkConfigsChanged(
        left,
        `the settings of ${plural(topics.length, 'topic')} are as planned`,
        (count) => `${count} of ${plural(topics.length, 'topic')} do not have their settings yet`,
      )
    },
  })

export const restoreLiveSettings = (restore: RestoreContext): readonly Task[] => [
  changeSettings(restore, false, {
    id: 'restore-configs',
    title: 'Restore the settings that delete no records',
    why: 'The topics get the settings that they have in the backup. Their records stay.',
  }),
  changeSettings(restore, true, {
    id: 'restore-deleting-configs',
    title: 'Restore the settings that delete records',
    why: 'A shorter retention or compaction also applies to the records that were written after the backup.',
  }),
]

/**
 * Returns the evidence of a restore without topics: the ACLs or quotas of the backup that the cluster is seen to have.
 */
export const findAccessEvidence = (now: Survey, { acls, quotas }: BackupMetadata): Evidence | null => {
  const countPresent = (part: 'acls' | 'quotas', keys: readonly string[]) => {
    const live = getAccessPart(now, part)
    return keys.filter((key) => live.known && live.value.has(key)).length
  }
  return (
    toEvidence(countPresent('acls', acls.map(toAclKey)), 'ACL') ??
    toEvidence(countPresent('quotas', quotas.flatMap(toQuotaKeys)), 'quota')
  )
}

/** Builds the task that verifies a restore without topics: the cluster must have the ACLs and quotas of the backup. */
export const verifyAclsAndQuotas = (restore: RestoreContext): Task =>
  verify<Record<'acls' | 'quotas', readonly string[]>>({
    id: VERIFY_TASK_ID,
    title: 'Verify the restore',
    brief: true,
    why: 'The cluster must have every ACL and quota of the backup.',
    proves: 'recovery',
    coverage: () => ({ extent: 'all', what: 'the ACLs and quotas' }),
    examined: (_, { acls, quotas }) => toEvidence(acls.length, 'ACL') ?? toEvidence(quotas.length, 'quota'),
    aspects: ['contents', 'rights'],
    budget: { expected: seconds(5), deadline: minutes(10) },
    resolve: async (world) => {
      const metadata = await readChosenMetadata(restore, world)
      const now = await world.survey(['contents', 'rights'])
      const acls = explainNoAcls(now) === null ? selectAclsToRestore(restore, metadata.acls) : []
      const quotas = findLack(now, 'quotas') === null ? metadata.quotas : []
      const removed = await listRemovedKeys(world, { acls, quotas })
      const isKept = (key: string) => !removed.has(key)
      return { target: { acls: acls.map(toAclKey).filter(isKept), quotas: quotas.flatMap(toQuotaKeys).filter(isKept) } }
    },
    preview: () => 'read the ACLs and quotas',
    done: (now, wanted) => {
      for (const part of (['acls', 'quotas'] as const).filter((each) => wanted[each].length > 0)) {
        const live = getAccessPart(now, part)
        if (!live.known) return { state: 'unknown', detail: `the ACLs or quotas could not be read: ${live.why}` }
        if (wanted[part].some((key) => !live.value.has(key)))
          return { state: 'under-way', detail: 'some ACLs or quotas of the backup are missing' }
      }
      const counts = `${plural(wanted.acls.length, 'ACL')} and ${plural(wanted.quotas.length, 'quota')}`
      return { state: 'done', detail: `the cluster has ${counts} of the backup` }
    },
  })

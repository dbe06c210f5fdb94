// Restores the client state that Kafka keeps in addition to offsets: group settings (KIP-848) and subscriptions to
// client metrics (KIP-714). kdr sets the settings that the cluster lacks, and reports what it cannot bring back, such
// as delegation tokens.
//
// Unlike most state, these settings are not part of kdr's general reading of the cluster. They are read here, because
// Kafka 4.0 shows the settings of a group that does not exist yet only to a request that names that group.

import { type BackupMetadata, listGroupsWithOffsets } from '../../backup/format/manifest.ts'
import type { NotRestoredItem } from '../../backup/restore/options.ts'
import { perform, type Task } from '../../engine/task.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import { unknown, valueOrSafeChoice } from '../../model/known.ts'
import type { ClientSettings } from '../../ports/kafka-backup.ts'
import { poll } from '../../ports/retry.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import { isProjected } from '../../survey/projection.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { indexTopicPlans, protectTask, type RestoreContext, readChosenMetadata, restoresMetadata } from './context.ts'

const CLIENT_SETTINGS_TIMEOUT_MS = minutes(1)
/** How to poll for a changed setting. Brokers learn of a change a moment after the controller has accepted it. */
const READ_BACK = { every: 250, timeout: seconds(30) }

/** Whether the restore has all topics of the backup, under their old names. */
const restoresAllSettings = ({ options }: RestoreContext): boolean =>
  options.topics.length === 0 && options.topicPrefix === null

/**
 * Returns the settings to restore. A restore of the whole backup gets all of them. A restore of selected topics gets
 * those of the groups that read these topics. A restore under new topic names gets none.
 */
const selectClientSettings = (restore: RestoreContext, metadata: BackupMetadata): readonly ClientSettings[] => {
  const all = restoresMetadata(restore) ? (metadata.clientSettings ?? []) : []
  if (restoresAllSettings(restore) || all.length === 0) return all
  if (restore.options.topicPrefix !== null) return []
  const topics = indexTopicPlans(restore.plan.value())
  const readers = listGroupsWithOffsets(metadata).filter(({ offsets }) =>
    offsets.some(({ topic }) => topics.has(topic)),
  )
  const names = new Set(readers.map(({ group }) => group))
  return all.filter(({ type, name }) => type === 'group' && names.has(name))
}

const describeResource = ({ type, name }: ClientSettings): string =>
  `${type === 'group' ? 'group' : 'client metrics'} ${name}`

const describeValues = ({ configs }: ClientSettings): string =>
  Object.entries(configs)
    .map(([key, value]) => `${key}=${value}`)
    .join(', ')

/** Compares `wanted` with the cluster. `missing` has the settings it lacks or hides; `changed` those that differ. */
const compareClientSettings = async (
  { backup, clock }: Pick<ReadWorld, 'backup' | 'clock'>,
  wanted: readonly ClientSettings[],
) => {
  const groups = wanted.filter(({ type }) => type === 'group').map(({ name }) => name)
  const answer = await backup
    .clientSettings(groups, clock.deadline(CLIENT_SETTINGS_TIMEOUT_MS))
    .catch((error: unknown) => unknown(errorMessage(error), 'DescribeConfigs'))
  const existing = new Map(valueOrSafeChoice(answer, []).map((each) => [describeResource(each), each.configs]))

  const selectSettings = (matches: (found: string | undefined, value: string) => boolean) =>
    wanted.flatMap((each) => {
      const found = existing.get(describeResource(each)) ?? {}
      const entries = Object.entries(each.configs).filter(([key, value]) => matches(found[key], value))
      return entries.length === 0 ? [] : [{ ...each, configs: Object.fromEntries(entries) }]
    })

  return {
    unreadable: answer.known ? null : answer.why,
    missing: selectSettings((found) => found === undefined),
    changed: selectSettings((found, value) => found !== undefined && found !== value),
  }
}

/**
 * Applies the settings, and returns them with Kafka's error, if there is one. Kafka refuses a whole request if one
 * value is invalid, so after a refusal kdr tries each value separately.
 */
const setClientSettings = async (
  world: WriteWorld,
  settings: ClientSettings,
  signal: AbortSignal,
): Promise<readonly { readonly settings: ClientSettings; readonly refusal: string | null }[]> => {
  const refusal = await world.change.restore
    .alterClientSettings(settings, signal)
    .then(() => null, unlessAborted(signal, errorMessage))
  const entries = Object.entries(settings.configs)
  if (refusal === null || entries.length === 1) return [{ settings, refusal }]
  const results = []
  for (const [key, value] of entries)
    results.push(...(await setClientSettings(world, { ...settings, configs: { [key]: value } }, signal)))
  return results
}

/** Builds the task that applies the settings which the cluster lacks. It never changes an existing value. */
export const restoreClientSettings = (restore: RestoreContext): Task =>
  perform<
    { readonly settings: readonly ClientSettings[] },
    { readonly made: number; readonly problems: readonly string[] }
  >({
    id: 'restore-client-settings',
    title: 'Restore the settings of groups and client metrics',
    why: 'Since Kafka 4, the cluster decides where a share group begins to read, and when a consumer times out.',
    effect: 'change',
    ...protectTask(restore),
    budget: { expected: seconds(10), deadline: minutes(15) },
    resolve: async (world) => {
      const wanted = selectClientSettings(restore, await readChosenMetadata(restore, world))
      if (wanted.length === 0) return { nothing: 'there are no such settings to restore' }
      // In a dry run the cluster may not be built yet, so assume that all settings are missing.
      if (isProjected(await world.survey([]))) return { target: { settings: wanted } }
      const { missing, unreadable } = await compareClientSettings(world, wanted)
      if (unreadable !== null)
        return {
          nothing: `they could not be read, so kdr changes none: ${unreadable}`,
          warning: { toDo: 'check the settings of groups and client metrics' },
        }
      return missing.length === 0 ? { nothing: 'every setting is already there' } : { target: { settings: missing } }
    },
    preview: ({ settings }, commands) => ({
      sentence: `restore the settings of ${joinTruncatedBy(settings, describeResource, 10)}`,
      changes: ['settings that the cluster already has stay as they are'],
      commands: settings.slice(0, 5).map((each) => formatAlterConfigCommand(commands, each, each.configs)),
    }),
    act: async (world, { settings }, signal) => {
      const results = []
      for (const each of settings) results.push(...(await setClientSettings(world, each, signal)))

      const accepted = results.filter(({ refusal }) => refusal === null).map((each) => each.settings)
      const { missing } = await poll(world.clock, () => compareClientSettings(world, accepted), {
        ...READ_BACK,
        until: (last) => last.missing.length === 0,
        signal,
      })
      const problems = [...results.flatMap(({ refusal }) => refusal ?? []), ...missing.map(describeResource)]
      return { made: accepted.length - missing.length, problems }
    },
    warning: ({ problems }) =>
      problems.length > 0 && { toDo: 'set the remaining settings of groups and client metrics' },
    summary: ({ made, problems }) =>
      `${plural(made, 'change')} made${problems.length === 0 ? '' : `; NOT SET: ${joinTruncated(problems)}`}`,
  })

/** Returns the delegation tokens of the backup that are still valid and missing from the cluster. */
const listLostTokens = async (world: ReadWorld, { delegationTokens = [] }: BackupMetadata) => {
  const valid = delegationTokens.filter(({ validUntil }) => validUntil > world.clock.now())
  if (valid.length === 0) return []
  const answer = await world.backup.delegationTokens(world.clock.deadline(CLIENT_SETTINGS_TIMEOUT_MS))
  const existing = new Set(valueOrSafeChoice(answer, []).map(({ id }) => id))
  return valid
    .filter(({ id }) => !existing.has(id))
    .map(({ id, owner }) => ({
      what: `delegation token ${id} of ${owner}`,
      why: answer.known
        ? 'Kafka cannot import tokens: create a new one for its application'
        : `Kafka cannot import tokens, and kdr could not read whether this one still exists: ${answer.why}`,
    }))
}

/**
 * Returns the items for the restore's report. `lost` has the settings and tokens that are missing, which make the
 * restore incomplete. `changed` has the settings for which the cluster keeps another value, which do not.
 */
export const listUnrestoredClientSettings = async (
  restore: RestoreContext,
  world: ReadWorld,
): Promise<Record<'lost' | 'changed', readonly NotRestoredItem[]>> => {
  const metadata = await readChosenMetadata(restore, world)
  const tokens = restoresMetadata(restore) && restoresAllSettings(restore) ? await listLostTokens(world, metadata) : []
  const wanted = selectClientSettings(restore, metadata)
  if (wanted.length === 0) return { lost: tokens, changed: [] }

  const { missing, changed, unreadable } = await compareClientSettings(world, wanted)
  const toItem = (why: string) => (each: ClientSettings) => ({
    what: `${describeResource(each)}: ${describeValues(each)}`,
    why,
  })

  const whyMissing = unreadable === null ? 'this cluster did not accept it' : `kdr could not read it: ${unreadable}`
  return {
    lost: [...missing.map(toItem(whyMissing)), ...tokens],
    changed: changed.map(toItem('this cluster has another value, which stays')),
  }
}

// Reads what a backup keeps beside records and groups: topics and their settings, ACLs, quotas, users, the settings of
// brokers, groups and client metrics, share groups, tokens, and schemas.
// Each part that kdr cannot read makes the backup incomplete, with a reason.

import { inChunks, omitUndefined, unique } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { INHERITED_TOPIC_CONFIGS } from '../../model/contents.ts'
import { omitSecretValues } from '../../model/deployment-facts.ts'
import { listFenceMarkerNames, omitFenceAcls } from '../../model/fence-acls.ts'
import { type Known, unknown, valueOrSafeChoice } from '../../model/known.ts'
import { BLOCK_MARKER_KEYS, omitSizeBlock } from '../../model/size-block.ts'
import type { ConfigValues } from '../../ports/kafka.ts'
import type { TopicMetadata } from '../../ports/kafka-backup.ts'
import type { ShareGroupBackup, TopicBackup } from '../format/manifest.ts'
import { encodeMetadataLack, type MetadataReason } from '../format/stored-reasons.ts'
import { type CreateBackupPorts, TOPICS_PER_CONFIG_REQUEST } from './options.ts'

type MetadataPorts = Pick<
  CreateBackupPorts,
  'backup' | 'kafka' | 'schemas' | 'deployment' | 'runningServices' | 'projectFolder' | 'deployedNodes'
>

const readTopicOverridesInChunks = async (
  { backup }: MetadataPorts,
  topics: readonly TopicMetadata[],
  signal: AbortSignal,
) => {
  const all = new Map<string, Known<ConfigValues>>()
  for (const chunk of inChunks(topics, TOPICS_PER_CONFIG_REQUEST)) {
    const names = chunk.map(({ name }) => name)
    const failed = unlessAborted(
      signal,
      (error) => new Map(names.map((name) => [name, unknown(errorMessage(error), 'DescribeConfigs')])),
    )
    for (const [name, configs] of await backup.topicOverrides(names, signal).catch(failed)) all.set(name, configs)
  }
  return all
}

const toTopicBackup = (
  { name, id, internal, partitions }: TopicMetadata,
  configs: Known<ConfigValues> | undefined,
  incomplete: string[],
): TopicBackup => {
  if (configs?.known !== true) incomplete.push(encodeMetadataLack('settings', configs?.why ?? 'no answer', name))
  return {
    name,
    id,
    internal,
    partitions: partitions.length,
    replicationFactor: Math.max(...partitions.map(({ replicas }) => replicas.length)),
    configs: configs?.known === true ? Object.fromEntries(omitSizeBlock(configs.value)) : null,
  }
}

const INHERITED_AND_MARKER_KEYS = unique([...Object.keys(INHERITED_TOPIC_CONFIGS), ...BLOCK_MARKER_KEYS])
const NO_ANSWER = unknown<never>('no answer', 'DescribeConfigs')

/**
 * Reads the broker defaults that topics inherit. All topics inherit the same values, so for each setting kdr asks the
 * first topic that does not override it. Asking the brokers would need another permission, and managed services hide
 * their settings.
 */
const readInheritedSettings = async (
  { kafka }: MetadataPorts,
  topics: readonly TopicBackup[],
  overrides: ReadonlyMap<string, Known<ConfigValues>>,
  incomplete: string[],
  signal: AbortSignal,
): Promise<Readonly<Record<string, string>>> => {
  const heirs = Object.keys(INHERITED_TOPIC_CONFIGS).flatMap((key) => {
    const heir = topics.find(
      ({ name }) => valueOrSafeChoice(overrides.get(name) ?? NO_ANSWER, null)?.has(key) === false,
    )
    return heir === undefined ? [] : [{ key, topic: heir.name }]
  })
  if (heirs.length === 0) return {}

  const answers = await kafka
    .configs('topic', unique(heirs.map(({ topic }) => topic)), INHERITED_AND_MARKER_KEYS, signal)
    .catch(unlessAborted(signal, errorMessage))
  const values: Record<string, string> = {}
  const problems = new Set<string>()
  for (const { key, topic } of heirs) {
    const answer = typeof answers === 'string' ? unknown(answers, 'DescribeConfigs') : answers.get(topic)
    if (answer?.known !== true) problems.add(encodeMetadataLack('inheritedSettings', answer?.why ?? 'no answer', topic))
    // The topic may have been blocked since its own settings were read.
    const value = answer?.known === true ? omitSizeBlock(answer.value).get(key) : null
    if (typeof value === 'string') values[key] = value
  }

  incomplete.push(...problems)
  return values
}

/**
 * Reads the offsets of the share groups. A group without offsets in these topics is kept too, so that a restore knows
 * that nothing of it is missing.
 */
const readShareGroups = async (
  { backup }: MetadataPorts,
  topics: readonly TopicMetadata[],
  incomplete: string[],
  signal: AbortSignal,
): Promise<readonly ShareGroupBackup[]> => {
  const onFailure = unlessAborted(signal, (error) => {
    incomplete.push(encodeMetadataLack('shareGroups', errorMessage(error)))
    return []
  })
  const kept = new Set(topics.map(({ name }) => name))
  return [...(await backup.shareGroupOffsets(signal).catch(onFailure))].flatMap(([group, read]) => {
    if (!read.known) {
      incomplete.push(encodeMetadataLack('shareGroup', read.why, group))
      return []
    }
    const offsets = read.value.filter(({ topic }) => kept.has(topic))
    return [
      { group, offsets: offsets.map(({ topic, partition, offset }) => ({ topic, partition, offset: String(offset) })) },
    ]
  })
}

const unlessEmpty = <T extends object>(items: T): T | undefined => (Object.keys(items).length === 0 ? undefined : items)

const readSchemas = async ({ schemas }: MetadataPorts, incomplete: string[], signal: AbortSignal): Promise<unknown> => {
  try {
    const exported = await schemas(signal)
    for (const what of exported?.missing ?? []) incomplete.push(encodeMetadataLack('someSchemas', what))
    return exported?.content ?? null
  } catch (error) {
    signal.throwIfAborted()
    incomplete.push(encodeMetadataLack('schemas', errorMessage(error)))
    return null
  }
}

/**
 * Reads all metadata of a backup, and adds to `incomplete` what it could not read. It must run before kdr reads the end
 * offsets, so that no restored share group skips a record. Throws only the signal's reason.
 */
export const captureClusterMetadata = async (
  ports: MetadataPorts,
  topics: readonly TopicMetadata[],
  incomplete: string[],
  signal: AbortSignal,
  excluded: readonly TopicMetadata[] = [],
  /** The list to which problems with reading ACLs, quotas and users are added. By default, that is `incomplete`. */
  accessProblems = incomplete,
) => {
  const { backup } = ports
  const asUnknown = (by: string) => unlessAborted(signal, (error) => unknown(errorMessage(error), by))
  const [overrides, acls, quotas, users, settings, schemas, shareGroups, clientSettings, tokens, features] =
    await Promise.all([
      readTopicOverridesInChunks(ports, [...topics, ...excluded], signal),
      backup.acls(signal).catch(asUnknown('DescribeAcls')),
      backup.quotas(signal).catch(asUnknown('DescribeClientQuotas')),
      backup.scramUsers(signal).catch(asUnknown('DescribeUserScramCredentials')),
      backup.brokerSettings(signal).catch(asUnknown('DescribeConfigs')),
      readSchemas(ports, incomplete, signal),
      readShareGroups(ports, topics, incomplete, signal),
      backup.clientSettings([], signal).catch(asUnknown('DescribeConfigs')),
      backup.delegationTokens(signal).catch(asUnknown('DescribeDelegationToken')),
      backup.features(signal).catch(asUnknown('ApiVersions')),
    ])

  const valuesOrReport = <T>(what: MetadataReason, read: Known<readonly T[]>, problems = incomplete): readonly T[] => {
    if (read.known) return read.value
    problems.push(encodeMetadataLack(what, read.why))
    return []
  }

  const describe = (topic: TopicMetadata) => toTopicBackup(topic, overrides.get(topic.name), incomplete)
  const [described, excludedTopics] = [topics.map(describe), excluded.map(describe)]
  return {
    /** The topics that a restore has fenced. They are no part of the stored metadata. */
    fenced: listFenceMarkerNames(valueOrSafeChoice(acls, [])).topics,
    topics: described,
    // The fence of a running restore is temporary, so its ACLs are not backed up.
    acls: omitFenceAcls(valuesOrReport('acls', acls, accessProblems)),
    quotas: valuesOrReport('quotas', quotas, accessProblems),
    scramUsers: valuesOrReport('scramUsers', users, accessProblems),
    brokerSettings: valuesOrReport('brokerSettings', settings),
    schemas,
    ...omitUndefined({
      inheritedSettings: unlessEmpty(
        await readInheritedSettings(ports, [...described, ...excludedTopics], overrides, incomplete, signal),
      ),
      shareGroups: unlessEmpty(shareGroups),
      clientSettings: unlessEmpty(valuesOrReport('clientSettings', clientSettings)),
      delegationTokens: unlessEmpty(valuesOrReport('delegationTokens', tokens)),
      excludedTopics: unlessEmpty(excludedTopics),
      // A restore only compares the feature levels with those of its target, so a backup without them is still
      // complete.
      featureLevels: unlessEmpty(features.known ? features.value.levels : {}),
      runningServices: unlessEmpty((await ports.runningServices?.(signal)) ?? []),
      projectFolder: (await ports.projectFolder?.(signal)) ?? undefined,
      deployedNodes: unlessEmpty(omitSecretValues((await ports.deployedNodes?.(signal)) ?? [])),
      deployment: (await ports.deployment?.(signal)) ?? undefined,
    }),
  }
}

// Reads what a backup keeps beside records and groups: topics and their settings, ACLs, quotas, users, the settings of
// brokers, and schemas. Each part that kdr cannot read makes the backup incomplete, with a reason.
import { inChunks } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { type Known, unknown, valueOr } from '../../model/known.ts'
import type { ConfigValues } from '../../ports/kafka.ts'
import type { TopicMetadata } from '../../ports/kafka-backup.ts'
import type { TopicBackup } from '../format/manifest.ts'
import { type CreateBackupPorts, TOPICS_PER_CONFIG_REQUEST } from './options.ts'

const readTopicOverrides = async (
  { backup }: CreateBackupPorts,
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
  if (configs?.known !== true)
    incomplete.push(`kdr could not read the settings of ${name}: ${configs?.why ?? 'no answer'}`)
  return {
    name,
    id,
    internal,
    partitions: partitions.length,
    replicationFactor: Math.max(...partitions.map(({ replicas }) => replicas.length)),
    configs: configs?.known === true ? Object.fromEntries(configs.value) : null,
  }
}

const readSchemas = async (
  { schemas }: CreateBackupPorts,
  incomplete: string[],
  signal: AbortSignal,
): Promise<unknown> => {
  try {
    const exported = await schemas(signal)
    for (const what of exported?.missing ?? []) incomplete.push(`schemas: ${what}`)
    return exported?.content ?? null
  } catch (error) {
    signal.throwIfAborted()
    incomplete.push(`kdr could not read the schemas: ${errorMessage(error)}`)
    return null
  }
}

/** Adds to `incomplete` what it could not read. Throws only the signal's reason. */
export const captureClusterMetadata = async (
  ports: CreateBackupPorts,
  topics: readonly TopicMetadata[],
  incomplete: string[],
  signal: AbortSignal,
) => {
  const { backup } = ports
  const asUnknown = (by: string) => unlessAborted(signal, (error) => unknown(errorMessage(error), by))
  const [overrides, acls, quotas, users, settings, schemas] = await Promise.all([
    readTopicOverrides(ports, topics, signal),
    backup.acls(signal).catch(asUnknown('DescribeAcls')),
    backup.quotas(signal).catch(asUnknown('DescribeClientQuotas')),
    backup.scramUsers(signal).catch(asUnknown('DescribeUserScramCredentials')),
    backup.brokerSettings(signal).catch(asUnknown('DescribeConfigs')),
    readSchemas(ports, incomplete, signal),
  ])
  const valuesOrReport = <T>(what: string, read: Known<readonly T[]>): readonly T[] => {
    if (!read.known) incomplete.push(`kdr could not read ${what}: ${read.why}`)
    return valueOr(read, [])
  }
  return {
    topics: topics.map((topic) => toTopicBackup(topic, overrides.get(topic.name), incomplete)),
    acls: valuesOrReport('ACLs', acls),
    quotas: valuesOrReport('quotas', quotas),
    scramUsers: valuesOrReport('SCRAM users', users),
    brokerSettings: valuesOrReport('the settings of the brokers', settings),
    schemas,
  }
}

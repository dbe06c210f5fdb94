// Describes which features of Kafka a cluster offers. Managed services, and other programs that speak Kafka's protocol,
// lack some requests or refuse them to every client. A feature for which only kdr lacks the permission does not count
// as lacking: its values are reported as unknown.
import { type Known, unknownBecause, type ValueSource } from './known.ts'

/** Each capability, as the manual and the messages name it. */
export const CAPABILITY_NAMES = {
  fetch: 'reading records',
  topicSettings: 'the settings of topics',
  groups: 'the offsets of consumer groups',
  produce: 'writing records',
  createTopics: 'creating topics',
  alterTopics: 'changing the settings of topics',
  deleteTopics: 'deleting topics',
  deleteRecords: 'deleting records',
  commitOffsets: 'committing offsets',
  quorum: 'the metadata quorum',
  logDirs: 'log directories',
  diskSizes: 'free disk space',
  reassignments: 'reassignments',
  transactions: 'hanging transactions',
  leaderEpochs: 'logs that were cut and written again',
  minIsr: 'min.insync.replicas',
  uncleanElection: 'unclean leader election',
  acls: 'ACLs',
  quotas: 'quotas',
  scramUsers: 'SCRAM users',
  brokerSettings: 'the settings of brokers',
  clientSettings: 'the settings of groups and client metrics',
} as const

export type Capability = keyof typeof CAPABILITY_NAMES

export interface ClusterCapabilities {
  /**
   * True if kdr has access to the platform, so the operator runs these brokers. Every refused request then means a
   * missing permission.
   */
  readonly selfRun: boolean
  /**
   * True for a managed service: the cluster lacks something that Apache Kafka has had since 2.8, or its id is that of a
   * known service.
   */
  readonly isService: boolean
  /** What it lacks, each with the reason: `the brokers do not offer DescribeLogDirs`. */
  readonly lacking: Readonly<Partial<Record<Capability, string>>>
}

/** The part of a survey that this file uses. The field is missing if kdr did not ask for it. */
interface WithCapabilities {
  readonly capabilities?: Known<ClusterCapabilities>
}

/** Returns why the cluster does not offer a capability, or null if it does or if that is not known. */
export const findLack = ({ capabilities }: WithCapabilities, capability: Capability): string | null =>
  (capabilities?.known === true && capabilities.value.lacking[capability]) || null

export const isManagedService = ({ capabilities }: WithCapabilities): boolean =>
  capabilities?.known === true && capabilities.value.isService

/** `log directories: the brokers do not offer DescribeLogDirs`, for each of these that the cluster lacks. */
export const describeLacks = (survey: WithCapabilities, capabilities: readonly Capability[]): readonly string[] =>
  capabilities.flatMap((capability) => {
    const why = findLack(survey, capability)
    return why === null ? [] : [`${CAPABILITY_NAMES[capability]}: ${why}`]
  })

export const BACKUP_CAPABILITIES: readonly Capability[] = ['fetch', 'topicSettings', 'groups']

/** A restore of records needs all of these. It deletes topics because it first tests the cluster with one. */
export const RESTORE_CAPABILITIES: readonly Capability[] = [
  ...BACKUP_CAPABILITIES,
  'produce',
  'createTopics',
  'alterTopics',
  'deleteTopics',
  'commitOffsets',
]

/**
 * Builds the unknown value for a topic setting that is missing from the brokers' answer. Apache Kafka always reports
 * the settings that kdr asks for.
 */
export const toMissingSetting = (key: string, by: ValueSource): Known<never> =>
  unknownBecause('no-setting', `the answer lacks ${key}`, by)

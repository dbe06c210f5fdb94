// Reads the inventory of a backup: what the cluster had when the backup was made.
import { toBrokerSettingKey } from '../../model/contents.ts'
import { omitFenceAcls } from '../../model/fence-acls.ts'
import {
  type Inventory,
  type InventoryTopic,
  savedSurveyToInventory,
  toAccessInventory,
  toUnknownInventory,
} from '../../model/inventory/inventory.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import { replaySchemaRecords } from '../../model/schemas/records.ts'
import {
  type ArchiveManifest,
  type BackupMetadata,
  listGroupsWithOffsets,
  type TopicBackup,
} from '../format/manifest.ts'
import { decodeMetadataLack, type MetadataPart } from '../format/stored-reasons.ts'
import { manifestToSavedSurvey } from '../store/saved-surveys.ts'
import { listExportedRecords } from './saved-schemas.ts'
import { listTopicsLeftOutOfBackup } from './topic-selection.ts'

/**
 * Matches the broker settings that do not outlive their cluster. Listeners come from the deployment. Throttles belong
 * to a reassignment, and cordoned log directories to a disk.
 */
const PASSING_SETTING_PATTERNS: readonly RegExp[] = [
  /^(?:advertised\.)?listeners$/,
  /^listener\.security\.protocol\.map$/,
  /throttled\.rate$/,
  /^cordoned\.log\.dirs$/,
  /^replica\.alter\.log\.dirs\.io\.max/,
]

/**
 * Lists the backup's broker settings to restore. A `broker` of null means all brokers, and a `value` of null is a
 * secret that Kafka did not reveal. `name` is the setting's key in a survey.
 */
export const listBackedUpSettings = ({ brokerSettings }: BackupMetadata) =>
  (brokerSettings ?? [])
    .flatMap(({ broker, configs }) =>
      Object.entries(configs).map(([key, value]) => ({
        broker,
        key,
        value,
        name: toBrokerSettingKey(broker, key, value),
      })),
    )
    .filter(({ key }) => !PASSING_SETTING_PATTERNS.some((pattern) => pattern.test(key)))

const NOT_BACKED_UP = unknown('the backup does not have them', 'backup')

/** `logs` has the offsets of the topic's partitions, as far as they are known. */
export const toInventoryTopic = (
  { id, partitions, configs }: TopicBackup,
  logs: InventoryTopic['partitions'] = [],
): InventoryTopic => ({
  id,
  partitions: Array.from({ length: partitions }, (_, partition) => logs[partition] ?? NOT_BACKED_UP),
  overrides: configs === null ? NOT_BACKED_UP : known(new Map(Object.entries(configs)), 'backup'),
})

/** Returns the parts of the inventory that do not belong to a topic. */
export const metadataToInventory = (
  { name, incomplete }: ArchiveManifest,
  metadata: BackupMetadata,
): Omit<Inventory, 'topics' | 'complete'> => {
  const groups = listGroupsWithOffsets(metadata).map(({ group, offsets }) => {
    const rows = offsets.map(({ topic, partition, offset }) => ({ topic, partition, offset: BigInt(offset) }))
    return [group, known(rows, name)] as const
  })
  const settings = new Set(listBackedUpSettings(metadata).map((setting) => setting.name))
  const access = toAccessInventory({ ...metadata, acls: omitFenceAcls(metadata.acls) }, name)
  const schemas = replaySchemaRecords(listExportedRecords(metadata))

  // A backup stores a part that it could not read as an empty one.
  const unread = new Set(incomplete.map((why) => decodeMetadataLack(why)?.part))
  const isUnread = (part: MetadataPart, { length }: readonly unknown[]) => length === 0 && unread.has(part)
  const lacksSettings = metadata.brokerSettings === null || isUnread('brokerSettings', metadata.brokerSettings)
  return {
    acls: isUnread('acls', metadata.acls) ? NOT_BACKED_UP : access.acls,
    quotas: isUnread('quotas', metadata.quotas) ? NOT_BACKED_UP : access.quotas,
    users: isUnread('scramUsers', metadata.scramUsers) ? NOT_BACKED_UP : access.users,
    settings: lacksSettings ? NOT_BACKED_UP : known(settings, name),
    schemas: isUnread('schemas', schemas.versions) ? NOT_BACKED_UP : known(schemas, name),
    groups: isUnread('groups', groups) ? NOT_BACKED_UP : known(new Map(groups), name),
  }
}

/** The manifest alone, which needs no key, gives the topics with their ids and offsets. */
export const backupToInventory = (manifest: ArchiveManifest, metadata: Known<BackupMetadata>): Inventory => {
  const { topics: logs, complete } = savedSurveyToInventory(manifestToSavedSurvey(manifest, ''))
  if (!metadata.known) {
    const topics = new Map(Array.from(logs, ([name, topic]) => [name, { ...topic, overrides: metadata }]))
    return { ...toUnknownInventory(metadata), topics, complete }
  }
  const topics = [...metadata.value.topics, ...(metadata.value.excludedTopics ?? [])]
  const isWhole = manifest.status === 'complete' && listTopicsLeftOutOfBackup(manifest).length === 0
  return {
    ...metadataToInventory(manifest, metadata.value),
    topics: new Map(topics.map((topic) => [topic.name, toInventoryTopic(topic, logs.get(topic.name)?.partitions)])),
    complete: isWhole ? known(true, manifest.name) : complete,
  }
}

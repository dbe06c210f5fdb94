// Defines the inventory: what a cluster has, without the contents of its records. It is read from the cluster
// (survey/inventory.ts), from a backup (backup/read/backup-inventory.ts) or from a saved survey. A part that its source
// lacks, or that kdr could not read, is unknown. compare.ts compares two inventories.
import {
  type AccessAndGroups,
  type ClientAccess,
  type OffsetExtent,
  toAclKey,
  toQuotaKeys,
  toScramUserKey,
} from '../contents.ts'
import { type Known, known, mapKnown, unknown, unknownBecause } from '../known.ts'
import { iterateSavedPartitions, type SavedOffset, type SavedSurvey } from '../saved-survey.ts'
import type { SchemaKey } from '../schema-registry.ts'
import type { Survey } from '../survey.ts'

export interface InventoryPartition extends OffsetExtent {
  /** The number of records, if they were counted. Transactions and compaction leave offsets without one. */
  readonly records?: number
}

export interface InventoryTopic {
  /** The topic's id. It is null if Kafka has no topic ids, or kdr has not kept this one. */
  readonly id?: string | null
  readonly partitions: readonly Known<InventoryPartition>[]
  /** The settings of the topic itself. */
  readonly overrides: Known<ReadonlyMap<string, string | null>>
}

export interface InventorySchemas {
  readonly versions: readonly SchemaKey[]
  /** The versions that a client has deleted for good, by `toVersionKey`. */
  readonly removed: readonly string[]
}

/** ACLs, quotas, SCRAM users and broker settings have the keys of `AccessAndGroups`. */
export interface Inventory extends Omit<AccessAndGroups, 'groups'> {
  readonly topics: ReadonlyMap<string, InventoryTopic>
  /** True if no topic is hidden or left out. Only then does the absence of a topic prove anything. */
  readonly complete: Known<true>
  readonly schemas: Known<InventorySchemas>
  /** The offsets of each consumer group and share group. */
  readonly groups: Known<ReadonlyMap<string, Known<readonly SavedOffset[]>>>
}

/** Returns an inventory that lacks every part for the same reason. */
export const toUnknownInventory = (lack: Known<never>): Inventory => ({
  topics: new Map(),
  complete: lack,
  acls: lack,
  quotas: lack,
  users: lack,
  settings: lack,
  schemas: lack,
  groups: lack,
})

export const NOT_IN_INVENTORY = unknownBecause('not-asked', 'kdr has not read them', 'inventory')

export const toAccessInventory = ({ acls = [], quotas = [], scramUsers = [] }: Partial<ClientAccess>, by: string) => ({
  acls: known(new Set(acls.map(toAclKey)), by),
  quotas: known(new Set(quotas.flatMap(toQuotaKeys)), by),
  users: known(
    new Set(scramUsers.flatMap(({ user, mechanisms }) => mechanisms.map((each) => toScramUserKey(user, each)))),
    by,
  ),
})

const toInventoryGroups = (groups: AccessAndGroups['groups']): Inventory['groups'] =>
  mapKnown(
    groups,
    (all) =>
      new Map(
        Array.from(all, ([group, { offsets, unreadable }]) => {
          const rows = Array.from(offsets, ([{ topic, partition }, { offset }]) => ({ topic, partition, offset }))
          return [group, unreadable === undefined ? known(rows, groups.by) : unknown(unreadable, groups.by)]
        }),
      ),
  )

/** Returns the inventory in a survey. It lacks the schemas. */
export const surveyToInventory = ({ contents, rights }: Pick<Survey, 'contents' | 'rights'>): Inventory => ({
  ...(rights.known ? { ...rights.value, groups: toInventoryGroups(rights.value.groups) } : toUnknownInventory(rights)),
  topics: contents.known ? contents.value.topics : new Map(),
  complete: contents.known ? contents.value.complete : contents,
  schemas: NOT_IN_INVENTORY,
})

/** Returns the inventory in a saved survey, which has only topics, offsets and groups. */
export const savedSurveyToInventory = (survey: SavedSurvey): Inventory => {
  const by = 'saved state'
  const notSaved = unknownBecause('not-offered', 'a saved state does not have them', by)
  const unread = unknown('kdr could not read them', by)
  const topics = new Map(
    survey.topics.map(({ name, id }) => [name, { id, partitions: [] as Known<OffsetExtent>[], overrides: notSaved }]),
  )
  for (const { topic, logStart: start, highWatermark: end } of iterateSavedPartitions(survey))
    topics.get(topic.name)?.partitions.push(start === null || end === null ? unread : known({ start, end }, by))

  const groups = survey.groups?.map(({ group, offsets }) => [group, known(offsets, by)] as const)
  return {
    ...toUnknownInventory(notSaved),
    topics,
    complete: survey.complete ? known(true, by) : unknown(survey.missing[0] ?? 'some may be hidden from kdr', by),
    groups: groups === undefined ? unread : known(new Map(groups), by),
  }
}

export const filterInventoryTopics = (inventory: Inventory, isKept: (topic: string) => boolean): Inventory => ({
  ...inventory,
  topics: new Map([...inventory.topics].filter(([name]) => isKept(name))),
})

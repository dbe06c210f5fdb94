// Computes the current schemas from the records of `_schemas`, in the format of Confluent's registry
// (io.confluent.kafka.schemaregistry.storage: SchemaKey, SchemaValue, ConfigKey, ModeKey, DeleteSubjectKey, NoopKey).
import { parseJsonObject } from '../collections.ts'
import {
  compareSchemaVersions,
  GLOBAL_SUBJECT,
  getSubjectContext,
  type SchemaReference,
  type SchemaSet,
  type SchemaVersion,
  type SettingsBySubject,
} from './schema-registry.ts'

type SchemaRecordJson = Readonly<Record<string, unknown>>

const stringOr = (value: unknown, fallback: string): string => (typeof value === 'string' ? value : fallback)
const numberOr = (value: unknown, fallback: number): number => (typeof value === 'number' ? value : fallback)

/** Fields that newer registries store in addition to the schema text. */
export const pickSchemaExtras = (value: SchemaRecordJson): Pick<SchemaVersion, 'metadata' | 'ruleSet'> => ({
  ...(value['metadata'] == null ? {} : { metadata: value['metadata'] }),
  ...(value['ruleSet'] == null ? {} : { ruleSet: value['ruleSet'] }),
})

const toSchemaVersion = (value: SchemaRecordJson): SchemaVersion => ({
  subject: stringOr(value['subject'], ''),
  version: numberOr(value['version'], -1),
  id: numberOr(value['id'], -1),
  deleted: value['deleted'] === true,
  type: stringOr(value['schemaType'], 'AVRO'),
  schema: stringOr(value['schema'], ''),
  references: Array.isArray(value['references']) ? (value['references'] as SchemaReference[]) : [],
  ...pickSchemaExtras(value),
})

/** Takes the records one after the other. The state after the last one is the current content of `_schemas`. */
export class SchemasTopicState {
  readonly #versions = new Map<string, Map<number, SchemaVersion>>()
  readonly #configs = new Map<string, string>()
  readonly #modes = new Map<string, string>()
  /** The highest id that was ever assigned, including deleted schemas. */
  highestId = 0

  /** Throws if a record is not valid JSON. */
  apply(record: Readonly<Record<'key' | 'value', Buffer | null>>): void {
    const key = parseJsonObject(record.key)
    if (key === null) return
    const value = parseJsonObject(record.value)
    const subject = stringOr(key['subject'], GLOBAL_SUBJECT)
    if (key['keytype'] === 'SCHEMA') this.#applySchema(subject, numberOr(key['version'], -1), value)
    if (key['keytype'] === 'CONFIG') setOrDelete(this.#configs, subject, value?.['compatibilityLevel'])
    if (key['keytype'] === 'MODE') setOrDelete(this.#modes, subject, value?.['mode'])
    if (key['keytype'] === 'DELETE_SUBJECT' && value !== null) this.#deleteUpTo(subject, numberOr(value['version'], -1))
    if (key['keytype'] === 'CLEAR_SUBJECT' && value !== null) this.#clear(subject)
  }

  #applySchema(subject: string, version: number, value: SchemaRecordJson | null): void {
    const versions = this.#versions.get(subject) ?? new Map<number, SchemaVersion>()
    if (value === null) versions.delete(version)
    else {
      const registered = toSchemaVersion(value)
      versions.set(version, registered)
      this.highestId = Math.max(this.highestId, registered.id)
    }
    if (versions.size === 0) this.#versions.delete(subject)
    else this.#versions.set(subject, versions)
  }

  #deleteUpTo(subject: string, last: number): void {
    const versions = this.#versions.get(subject)
    for (const [version, registered] of versions ?? [])
      if (version <= last) versions?.set(version, { ...registered, deleted: true })
  }

  /**
   * Written before mode IMPORT: removes soft-deleted versions of the subject, of all subjects of a context, or of all
   * subjects (InMemoryCache.clearSubjects).
   */
  #clear(cleared: string): void {
    for (const [subject, versions] of this.#versions) {
      if (cleared !== GLOBAL_SUBJECT && cleared !== subject && cleared !== getSubjectContext(subject)) continue
      for (const [version, { deleted }] of versions) if (deleted) versions.delete(version)
      if (versions.size === 0) this.#versions.delete(subject)
    }
  }

  /** Sorted by subject and version. */
  toSchemaSet(): SchemaSet {
    const versions = [...this.#versions.values()].flatMap((each) => [...each.values()])
    versions.sort(compareSchemaVersions)
    return { versions, configs: toSortedRecord(this.#configs), modes: toSortedRecord(this.#modes) }
  }
}

const setOrDelete = (map: Map<string, string>, subject: string, value: unknown): void => {
  if (typeof value === 'string') map.set(subject, value)
  else map.delete(subject)
}

const toSortedRecord = (map: ReadonlyMap<string, string>): SettingsBySubject =>
  Object.fromEntries([...map].sort(([a], [b]) => (a < b ? -1 : 1)))

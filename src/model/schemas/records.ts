// Reads and writes the records of `_schemas`, in the format of Karapace and of Confluent's registry
// (io.confluent.kafka.schemaregistry.storage: SchemaKey, SchemaValue, ConfigKey, ModeKey, DeleteSubjectKey, NoopKey).
import { hash } from 'node:crypto'
import { isPlainObject, parseJsonObject, pushToGroup, unique } from '../../collections.ts'
import {
  compareSchemaVersions,
  GLOBAL_SUBJECT,
  getSubjectContext,
  isOwnSubject,
  type RegistryFlavour,
  type SchemaKey,
  type SchemaManifest,
  type SchemaReference,
  type SchemaSet,
  type SchemaVersion,
  type SettingsBySubject,
  type SubjectConfig,
  toIdKey,
  toVersionKey,
} from '../schema-registry.ts'
import { type GivenSchemaIds, toGivenIds } from './given-ids.ts'

export type SchemaRecord = Readonly<Record<'key' | 'value', Buffer | null>>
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

/** Parses a record of the topic. One that is not JSON gets no `type`, because registries skip it. */
export const parseSchemaRecord = (record: SchemaRecord) => {
  try {
    const { keytype: type, subject, version } = parseJsonObject(record.key) ?? {}
    const value = record.value?.length === 0 ? null : parseJsonObject(record.value)
    return { type, subject: stringOr(subject, GLOBAL_SUBJECT), version: numberOr(version, -1), value }
  } catch {
    return { type: undefined, subject: GLOBAL_SUBJECT, version: -1, value: null }
  }
}

/** Whether a registry has written any of these records. Another program may use a topic with the same name. */
export const hasRegistryRecords = (records: readonly SchemaRecord[]): boolean =>
  records.some((record) => parseSchemaRecord(record).type !== undefined)

/** Normalises JSON by sorting its keys, as Karapace does. Other text only loses its white space. */
export const canonicalizeJson = (text: string): string => {
  try {
    return JSON.stringify(JSON.parse(text), (_, value: unknown) =>
      isPlainObject(value) ? toSortedRecord(Object.entries(value)) : value,
    )
  } catch {
    return text.replaceAll(/\s+/g, '')
  }
}

export const digestSchema = ({ schema }: Pick<SchemaVersion, 'schema'>): string =>
  hash('sha256', canonicalizeJson(schema)).slice(0, 16)

export const toSchemaKey = ({ subject, version, id, deleted, schema }: SchemaVersion): SchemaKey => ({
  subject,
  version,
  id,
  deleted,
  digest: digestSchema({ schema }),
})

/**
 * Encodes a record. The fields of the key must be in Confluent's order, because compaction compares the bytes of keys.
 */
const encodeRecord = (key: object, value: object | null): SchemaRecord => ({
  key: Buffer.from(JSON.stringify(key)),
  value: value && Buffer.from(JSON.stringify(value)),
})

export const encodeSchemaTombstone = ({ subject, version }: SchemaVersion): SchemaRecord =>
  encodeRecord({ keytype: 'SCHEMA', subject, version, magic: 1 }, null)

export const encodeSchemaRecord = ({ type, references, ...rest }: SchemaVersion): SchemaRecord =>
  encodeRecord(
    { keytype: 'SCHEMA', subject: rest.subject, version: rest.version, magic: 1 },
    { ...rest, ...(type !== 'AVRO' && { schemaType: type }), ...(references.length > 0 && { references }) },
  )

export const encodeSubjectRecord = (keytype: string, subject: string | null, value: object | null): SchemaRecord =>
  encodeRecord({ keytype, subject: subject || null, magic: 0 }, value)

/**
 * Encodes a set of schemas as the records that a registry would have written. `fields` has the whole configurations,
 * which replace the mere compatibility levels in `configs`. They are ordered by id, so referenced schemas come first.
 */
export const encodeSchemaSet = (
  { versions, configs, modes }: SchemaSet,
  fields: ReadonlyMap<string, SubjectConfig> = new Map(),
): readonly SchemaRecord[] => [
  ...unique(versions.map(({ subject }) => getSubjectContext(subject).slice(1, -1)))
    .filter((context) => context !== '')
    .map((context) => ({ tenant: 'default', context }))
    .map((name) => encodeRecord({ keytype: 'CONTEXT', ...name, magic: 0 }, name)),
  ...versions.toSorted((a, b) => a.id - b.id).map(encodeSchemaRecord),
  ...unique([...Object.keys(configs), ...fields.keys()]).map((subject) =>
    encodeSubjectRecord('CONFIG', subject, fields.get(subject) ?? { compatibilityLevel: configs[subject] }),
  ),
  // Write no modes if all are the default. Karapace reports the default mode for every subject, but has no such
  // records.
  ...Object.entries(Object.values(modes).every((mode) => mode === 'READWRITE') ? {} : modes).map(([subject, mode]) =>
    encodeSubjectRecord('MODE', subject, { mode }),
  ),
]

const fromBase64 = (text: string | null) => (text === null ? null : Buffer.from(text, 'base64'))

/** Returns the records of an export of schemas (a manifest). If it has no raw records, they are generated. */
export const listManifestRecords = (manifest: SchemaManifest): readonly SchemaRecord[] =>
  manifest.raw?.records.map(({ key, value }) => ({ key: fromBase64(key), value: fromBase64(value) })) ??
  encodeSchemaSet(manifest)

/** The types of record that the REST API can restore, or that hold nothing to restore. */
const IMPORTED_KEY_TYPES = ['SCHEMA', 'CONFIG', 'MODE', 'CONTEXT', 'DELETE_SUBJECT', 'CLEAR_SUBJECT', 'NOOP']

/** Lists the other types that still have a value in these records, such as the associations of Confluent 8. */
export const listUnimportableTypes = (records: readonly SchemaRecord[]): readonly string[] => {
  const latest = new Map(records.map((record) => [record.key?.toString('latin1'), record]))
  const types = [...latest.values()].map(parseSchemaRecord).flatMap(({ type, value }) => (value === null ? [] : [type]))
  return unique(types.filter((type) => typeof type === 'string')).filter((type) => !IMPORTED_KEY_TYPES.includes(type))
}

export const toCompatibilityLevels = (configs: ReadonlyMap<string, SubjectConfig>): SettingsBySubject =>
  toSortedRecord(
    [...configs].flatMap(([subject, { compatibilityLevel: level }]) =>
      typeof level === 'string' ? [[subject, level] as const] : [],
    ),
  )

/** An id that Karapace's topic gives to several schemas. */
export interface RepeatedId {
  /** The versions of the schema that had the id first, and those of all others. */
  readonly first: readonly SchemaVersion[]
  readonly later: readonly SchemaVersion[]
  /** The schema that clients get for the id. Its version may be deleted. */
  readonly served: SchemaVersion
}

export const isSameSchemaText = (a: SchemaVersion, b: SchemaVersion): boolean =>
  a.schema === b.schema || digestSchema(a) === digestSchema(b)

/** Replays the records of `_schemas` one by one, as a registry does, and holds the resulting state. */
export class SchemasTopicState {
  readonly #versions = new Map<string, Map<number, SchemaVersion>>()
  /** Every version that was ever registered, by `toIdKey`. */
  readonly #history = new Map<string, SchemaVersion[]>()
  readonly #modes = new Map<string, string>()
  readonly configs = new Map<string, SubjectConfig>()
  /** Versions with a tombstone, and those that have given up a repeated id, by `toVersionKey`. */
  readonly removed = new Set<string>()

  readonly #flavour: RegistryFlavour

  constructor(records: readonly SchemaRecord[] = [], flavour: RegistryFlavour = 'confluent') {
    this.#flavour = flavour
    for (const record of records) this.apply(record)
  }

  apply(record: SchemaRecord): void {
    const { type, subject, version, value } = parseSchemaRecord(record)
    if (type === 'SCHEMA') this.#applySchema(subject, version, value)
    if (type === 'CONFIG') setOrDelete(this.configs, subject, value)
    if (type === 'MODE') setOrDelete(this.#modes, subject, stringOr(value?.['mode'], '') || null)
    if (type === 'DELETE_SUBJECT' && value !== null) this.#deleteUpTo(subject, numberOr(value['version'], -1))
    if (type === 'CLEAR_SUBJECT' && value !== null) this.#clear(subject)
  }

  /**
   * Returns the highest id that was ever assigned in this context, including deleted schemas. Without a context, all
   * contexts count.
   */
  findHighestId(context?: string): number {
    return findHighestId([...this.#history.values()].flat(), context)
  }

  /** Describes all ids that were ever assigned, including those of deleted schemas. */
  toGivenIds(): GivenSchemaIds {
    return toGivenIds([...this.#history.values()].flat())
  }

  /**
   * Returns the schema that the registry serves for an id, given by `toIdKey`. Karapace serves that of the last record
   * with the id, even after a permanent deletion of its version (InMemoryDatabase.schemas).
   */
  findServed(idKey: string): SchemaVersion | undefined {
    const history = this.#history.get(idKey)
    if (this.#flavour === 'karapace') return history?.at(-1)
    return history?.findLast(({ subject, version, id }) => this.#versions.get(subject)?.get(version)?.id === id)
  }

  /** Lists the ids for which clients get another schema than a version with that id has, unless it is deleted. */
  listRepeatedIds(): readonly RepeatedId[] {
    return [...this.#history.values()].flatMap((history) => {
      const served = history.at(-1)
      if (this.#flavour !== 'karapace' || served === undefined) return []
      const versions = unique(
        history.flatMap(({ subject, version }) => this.#versions.get(subject)?.get(version) ?? []),
      ).filter(({ id }) => id === served.id)
      const live = versions.filter(({ deleted }) => !deleted)
      const [owner] = live
      if (owner === undefined || live.every((each) => isSameSchemaText(each, served))) return []
      const first = versions.filter((each) => isSameSchemaText(each, owner))
      return [{ first, later: versions.filter((each) => !first.includes(each)), served }]
    })
  }

  /**
   * Confluent's registry ignores a record whose id has another schema (KafkaStoreMessageHandler.validateUpdate). Another
   * spelling of the same schema counts here, because the flavour may be unknown, and a replay must not drop its version.
   */
  #isIdTaken(next: SchemaVersion): boolean {
    const owner = this.#flavour === 'karapace' ? undefined : this.findServed(toIdKey(next))
    return owner !== undefined && !isSameSchemaText(owner, next)
  }

  #applySchema(subject: string, version: number, value: SchemaRecordJson | null): void {
    const versions = this.#versions.get(subject) ?? new Map<number, SchemaVersion>()
    if (value === null) {
      versions.delete(version)
      this.removed.add(toVersionKey({ subject, version }))
    } else {
      const registered = toSchemaVersion(value)
      if (this.#isIdTaken(registered)) return
      const old = versions.get(version)
      if (
        this.#flavour === 'karapace' &&
        old !== undefined &&
        old.id !== registered.id &&
        isSameSchemaText(old, registered)
      )
        this.removed.add(toVersionKey(old))
      versions.set(version, registered)
      pushToGroup(this.#history, toIdKey(registered), registered)
    }
    if (versions.size === 0) this.#versions.delete(subject)
    else this.#versions.set(subject, versions)
  }

  /** Applies a DELETE_SUBJECT record, which soft-deletes the subject's versions up to `last`. */
  #deleteUpTo(subject: string, last: number): void {
    const versions = this.#versions.get(subject)
    for (const [version, registered] of versions ?? [])
      if (version <= last) versions?.set(version, { ...registered, deleted: true })
  }

  /**
   * Applies a CLEAR_SUBJECT record, which a registry writes before it enters the mode IMPORT. It removes the
   * soft-deleted versions of one subject, of one context, or of all subjects (InMemoryCache.clearSubjects).
   */
  #clear(cleared: string): void {
    for (const [subject, versions] of this.#versions) {
      if (cleared !== GLOBAL_SUBJECT && cleared !== subject && cleared !== getSubjectContext(subject)) continue
      for (const [version, { deleted }] of versions) if (deleted) versions.delete(version)
      if (versions.size === 0) this.#versions.delete(subject)
    }
  }

  /** Returns the current state, with the versions sorted by subject and version. */
  toSchemaSet(): SchemaSet {
    const versions = [...this.#versions.values()].flatMap((each) => [...each.values()])
    versions.sort(compareSchemaVersions)
    return { versions, configs: toCompatibilityLevels(this.configs), modes: toSortedRecord(this.#modes) }
  }
}

const setOrDelete = <T>(map: Map<string, T>, subject: string, value: T | null): void => {
  if (value === null) map.delete(subject)
  else map.set(subject, value)
}

const toSortedRecord = <T>(entries: Iterable<readonly [string, T]>): Readonly<Record<string, T>> =>
  Object.fromEntries([...entries].sort(([a], [b]) => (a < b ? -1 : 1)))

/** Returns the highest id in a context, or in any context if none is given. */
export const findHighestId = (
  all: readonly { readonly id: number; readonly subject?: string }[],
  context?: string,
): number =>
  all
    .filter(({ subject = '' }) => context === undefined || getSubjectContext(subject) === context)
    .reduce((highest, { id }) => Math.max(highest, id), 0)

/** The contents of a topic with these records, without kdr's own subjects. */
export const replaySchemaRecords = (records: readonly SchemaRecord[], flavour?: RegistryFlavour) => {
  const state = new SchemasTopicState(
    records.filter((record) => !isOwnSubject(parseSchemaRecord(record))),
    flavour,
  )
  const repeatedIds = state.listRepeatedIds().map(({ first, later, served }) => ({
    id: served.id,
    versions: unique([...first, ...later, served].map(toVersionKey)),
    served: toVersionKey(served),
  }))
  return { ...state.toSchemaSet(), removed: [...state.removed], ...(repeatedIds.length > 0 && { repeatedIds }) }
}

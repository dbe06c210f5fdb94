// The records of the `_schemas` topic, and the in-memory store that is built from them. The format is that of
// Confluent's registry 7.5 (storage/SchemaKey, SchemaValue and others): each registry can read the other's records. kdr
// itself decodes them with separate code in src/model, so that a mistake in one shows where kdr meets this registry.
import type { RegistryFlavour } from '../../../src/model/schema-registry.ts'
import type { RecordInput } from '../../../src/ports/kafka.ts'

export const REGISTRY_MODES = ['READWRITE', 'READONLY', 'READONLY_OVERRIDE', 'IMPORT'] as const
export type LabRegistryMode = (typeof REGISTRY_MODES)[number]

export const COMPATIBILITY_LEVELS = [
  'NONE',
  'BACKWARD',
  'BACKWARD_TRANSITIVE',
  'FORWARD',
  'FORWARD_TRANSITIVE',
  'FULL',
  'FULL_TRANSITIVE',
] as const
export type LabCompatibilityLevel = (typeof COMPATIBILITY_LEVELS)[number]

export interface StoredReference {
  readonly name: string
  readonly subject: string
  readonly version: number
}

export interface StoredSchema {
  readonly subject: string
  readonly version: number
  readonly id: number
  readonly schemaType: string
  readonly references: readonly StoredReference[]
  readonly schema: string
  readonly metadata?: unknown
  readonly deleted: boolean
}

/** With any other fields, such as `normalize` and `alias`. */
export type StoredConfig = Readonly<Record<string, unknown>>

/** `:.team:orders-value` → `:.team:`; empty for the default context. */
export const toContextPrefix = (subject: string | null): string => /^:\.[^:]+:/.exec(subject ?? '')?.[0] ?? ''

/** Subject null means the whole registry. Value null is a tombstone. */
export type StoreEntry =
  | { readonly type: 'schema'; readonly subject: string; readonly version: number; readonly value: StoredSchema | null }
  | { readonly type: 'config'; readonly subject: string | null; readonly config: StoredConfig | null }
  | { readonly type: 'context'; readonly context: string }
  | { readonly type: 'mode'; readonly subject: string | null; readonly mode: LabRegistryMode | null }
  | { readonly type: 'delete-subject'; readonly subject: string; readonly version: number }
  | { readonly type: 'clear-subject'; readonly subject: string | null }
  | { readonly type: 'noop' }

/** Confluent's registry leaves this type out of records and answers. */
export const AVRO_TYPE = 'AVRO'

const toSchemaValue = ({
  subject,
  version,
  id,
  schemaType,
  references,
  metadata,
  schema,
  deleted,
}: StoredSchema): object => ({
  subject,
  version,
  id,
  ...(schemaType === AVRO_TYPE ? {} : { schemaType }),
  ...(references.length === 0 ? {} : { references }),
  metadata,
  schema,
  deleted,
})

const toSubjectField = (subject: string | null): object => (subject === null ? {} : { subject })

/** Key and value as JSON. The key's fields are in Confluent's order, because compaction compares its bytes. */
const toKeyAndValue = (entry: StoreEntry): readonly [object, object | null] => {
  switch (entry.type) {
    case 'schema':
      return [
        { keytype: 'SCHEMA', subject: entry.subject, version: entry.version, magic: 1 },
        entry.value && toSchemaValue(entry.value),
      ]
    case 'config':
      return [
        { keytype: 'CONFIG', subject: entry.subject, magic: 0 },
        entry.config && { ...toSubjectField(entry.subject), ...entry.config },
      ]
    case 'mode':
      return [
        { keytype: 'MODE', subject: entry.subject, magic: 0 },
        entry.mode && { ...toSubjectField(entry.subject), mode: entry.mode },
      ]
    case 'delete-subject':
      return [
        { keytype: 'DELETE_SUBJECT', subject: entry.subject, magic: 0 },
        { subject: entry.subject, version: entry.version },
      ]
    case 'clear-subject':
      return [{ keytype: 'CLEAR_SUBJECT', subject: entry.subject, magic: 0 }, toSubjectField(entry.subject)]
    case 'context':
      return [
        { keytype: 'CONTEXT', tenant: 'default', context: entry.context, magic: 0 },
        { tenant: 'default', context: entry.context },
      ]
    case 'noop':
      return [{ keytype: 'NOOP', magic: 0 }, null]
  }
}

export const encodeStoreEntry = (entry: StoreEntry): RecordInput => {
  const [key, value] = toKeyAndValue(entry)
  return { key: Buffer.from(JSON.stringify(key)), value: value === null ? null : Buffer.from(JSON.stringify(value)) }
}

type RecordJson = Readonly<Record<string, unknown>>

const parseJsonObject = (bytes: Buffer | null): RecordJson | null => {
  try {
    const value: unknown = bytes === null ? null : JSON.parse(bytes.toString('utf8'))
    return typeof value === 'object' && value !== null ? (value as RecordJson) : null
  } catch {
    return null
  }
}

const findEnumValue = <T extends string>(all: readonly T[], value: unknown): T | null =>
  all.find((each) => each === value) ?? null
const stringOr = (value: unknown, fallback: string): string => (typeof value === 'string' ? value : fallback)
const numberOr = (value: unknown, fallback: number): number => (typeof value === 'number' ? value : fallback)

const parseReferences = (value: unknown): readonly StoredReference[] =>
  (Array.isArray(value) ? value : []).map((each: RecordJson | null) => ({
    name: stringOr(each?.['name'], ''),
    subject: stringOr(each?.['subject'], ''),
    version: numberOr(each?.['version'], -1),
  }))

const toStoredSchema = (subject: string, version: number, value: RecordJson | null): StoredSchema | null =>
  value === null
    ? null
    : {
        subject,
        version,
        id: numberOr(value['id'], -1),
        schemaType: stringOr(value['schemaType'], AVRO_TYPE),
        references: parseReferences(value['references']),
        schema: stringOr(value['schema'], ''),
        ...(value['metadata'] != null && { metadata: value['metadata'] }),
        deleted: value['deleted'] === true,
      }

/** null: a key that this registry does not use. */
export const decodeStoreEntry = (record: RecordInput): StoreEntry | null => {
  const key = parseJsonObject(record.key)
  const value = parseJsonObject(record.value)
  const subject = typeof key?.['subject'] === 'string' ? key['subject'] : null
  switch (key?.['keytype']) {
    case 'SCHEMA': {
      const version = numberOr(key['version'], -1)
      return subject === null
        ? null
        : { type: 'schema', subject, version, value: toStoredSchema(subject, version, value) }
    }
    case 'CONFIG': {
      const { subject: _, ...config } = value ?? {}
      return { type: 'config', subject, config: value && config }
    }
    case 'CONTEXT':
      return value && { type: 'context', context: stringOr(key['context'], '.') }
    case 'MODE':
      return { type: 'mode', subject, mode: findEnumValue(REGISTRY_MODES, value?.['mode']) }
    case 'DELETE_SUBJECT':
      return subject === null || value === null
        ? null
        : { type: 'delete-subject', subject, version: numberOr(value['version'], 0) }
    case 'CLEAR_SUBJECT':
      return value === null ? null : { type: 'clear-subject', subject }
    case 'NOOP':
      return { type: 'noop' }
    default:
      return null
  }
}

// The store holds every record of `_schemas`, applied in order. It answers all reads, so they work while Kafka is down,
// as in Confluent's registry.

/** Whether soft-deleted schemas count. */
export type DeletedFilter = 'without' | 'with' | 'only'

const matchesDeletedFilter = (schema: StoredSchema, deleted: DeletedFilter): boolean =>
  deleted === 'with' || schema.deleted === (deleted === 'only')

const hasSameReferences = (a: readonly StoredReference[], b: readonly StoredReference[]): boolean =>
  JSON.stringify(a) === JSON.stringify(b)

/** Two schemas with the same content are the same schema and share their id. */
type StoredContent = Pick<StoredSchema, 'schema' | 'schemaType' | 'references' | 'metadata'>

const isSameContent = (a: StoredContent, b: StoredContent): boolean =>
  a.schema === b.schema &&
  a.schemaType === b.schemaType &&
  hasSameReferences(a.references, b.references) &&
  JSON.stringify(a.metadata) === JSON.stringify(b.metadata)

export class SchemaStore {
  readonly #subjects = new Map<string, Map<number, StoredSchema>>()
  readonly #configs = new Map<string | null, StoredConfig>()
  readonly #modes = new Map<string | null, LabRegistryMode>()
  readonly #maxIds = new Map<string, number>()
  /** The last record of each id. Karapace serves it for that id, even after a permanent deletion. */
  readonly lastById = new Map<number, StoredSchema>()
  readonly contexts = new Set(['.'])
  readonly flavour: RegistryFlavour

  constructor(flavour: RegistryFlavour = 'confluent') {
    this.flavour = flavour
  }

  /** The highest id so far in the subject's context, deleted ones included: the registry never gives an id twice. */
  maxId(subject: string): number {
    return this.#maxIds.get(toContextPrefix(subject)) ?? 0
  }

  apply(entry: StoreEntry): void {
    switch (entry.type) {
      case 'schema':
        if (entry.value !== null && this.flavour === 'confluent' && this.isIdTaken(entry.value)) return
        if (entry.value !== null) this.lastById.set(entry.value.id, entry.value)
        this.#applySchema(entry.subject, entry.version, entry.value)
        return
      case 'context':
        this.contexts.add(entry.context)
        return
      case 'delete-subject':
        for (const each of this.versions(entry.subject, 'without'))
          if (each.version <= entry.version) this.#applySchema(entry.subject, each.version, { ...each, deleted: true })
        return
      case 'clear-subject':
        for (const each of this.all('only'))
          if ([null, each.subject, toContextPrefix(each.subject)].includes(entry.subject))
            this.#applySchema(each.subject, each.version, null)
        return
      case 'config':
        if (entry.config === null) this.#configs.delete(entry.subject)
        else this.#configs.set(entry.subject, entry.config)
        return
      case 'mode':
        if (entry.mode === null) this.#modes.delete(entry.subject)
        else this.#modes.set(entry.subject, entry.mode)
        return
      case 'noop':
    }
  }

  #applySchema(subject: string, version: number, value: StoredSchema | null): void {
    const versions = this.#subjects.get(subject) ?? new Map<number, StoredSchema>()
    if (value === null) versions.delete(version)
    else versions.set(version, value)
    if (versions.size === 0) this.#subjects.delete(subject)
    else this.#subjects.set(subject, versions)
    this.#maxIds.set(toContextPrefix(subject), Math.max(this.maxId(subject), value?.id ?? 0))
  }

  /** The id has another schema. Confluent ignores such a record (KafkaStoreMessageHandler.validateUpdate). */
  isIdTaken({ subject, id, schema }: Pick<StoredSchema, 'subject' | 'id' | 'schema'>): boolean {
    return id <= this.maxId(subject) && this.findById(id, 'with', subject).some((each) => each.schema !== schema)
  }

  /** All schemas, sorted by subject and version. */
  all(deleted: DeletedFilter): readonly StoredSchema[] {
    return [...this.#subjects.keys()].sort().flatMap((subject) => this.versions(subject, deleted))
  }

  subjects(deleted: DeletedFilter): readonly string[] {
    return [...new Set(this.all(deleted).map(({ subject }) => subject))]
  }

  /** Oldest first; empty when there is no such subject. */
  versions(subject: string, deleted: DeletedFilter): readonly StoredSchema[] {
    return [...(this.#subjects.get(subject)?.values() ?? [])]
      .filter((each) => matchesDeletedFilter(each, deleted))
      .sort((a, b) => a.version - b.version)
  }

  version(subject: string, version: number | 'latest', deleted: DeletedFilter): StoredSchema | null {
    const versions = this.versions(subject, deleted)
    return (version === 'latest' ? versions.at(-1) : versions.find((each) => each.version === version)) ?? null
  }

  /**
   * The schema with this id, in all its subjects in the context of `subject`. Soft-deleted ones count by default,
   * because they still decode old records.
   */
  findById(id: number, deleted: DeletedFilter = 'with', subject = ''): readonly StoredSchema[] {
    return this.all(deleted).filter(
      (each) => each.id === id && toContextPrefix(each.subject) === toContextPrefix(subject),
    )
  }

  /** The same schema in any subject: all of them share one id. */
  findByContent(content: StoredContent, deleted: DeletedFilter): readonly StoredSchema[] {
    return this.all(deleted).filter((each) => isSameContent(each, content))
  }

  /** Ids of the schemas that refer to this one. */
  referrers(subject: string, version: number): readonly number[] {
    const refers = (each: StoredSchema) =>
      each.references.some((reference) => reference.subject === subject && reference.version === version)
    return [
      ...new Set(
        this.all('without')
          .filter(refers)
          .map(({ id }) => id),
      ),
    ]
  }

  config(subject: string | null): StoredConfig | null {
    return this.#configs.get(subject) ?? null
  }

  level(subject: string | null): LabCompatibilityLevel | null {
    return findEnumValue(COMPATIBILITY_LEVELS, this.config(subject)?.['compatibilityLevel'])
  }

  /** The level that applies to the subject: its own, else that of its context, else Confluent's default. */
  effectiveLevel(subject: string | null): LabCompatibilityLevel {
    return this.level(subject) ?? this.level(toContextPrefix(subject) || null) ?? 'BACKWARD'
  }

  mode(subject: string | null): LabRegistryMode | null {
    return this.#modes.get(subject) ?? null
  }

  effectiveMode(subject: string | null): LabRegistryMode {
    if (this.mode(null) === 'READONLY_OVERRIDE') return 'READONLY_OVERRIDE'
    return this.mode(subject) ?? this.mode(toContextPrefix(subject) || null) ?? 'READWRITE'
  }
}

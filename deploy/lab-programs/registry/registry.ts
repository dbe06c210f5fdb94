// The registry's rules, as in Confluent's 7.5 (storage/KafkaSchemaRegistry): what may be registered, which id and
// version it gets, what may be deleted, and when IMPORT is allowed. Writes run on the leader, one call at a time.

// biome-ignore lint/correctness/noUnresolvedImports: its main is a folder, which Node resolves and Biome does not.
import avro from 'avsc'
import { errorMessage } from '../../../src/errors.ts'
import {
  AVRO_TYPE,
  type LabCompatibilityLevel,
  type LabRegistryMode,
  type SchemaStore,
  type StoredConfig,
  type StoredReference,
  type StoredSchema,
  type StoreEntry,
  toContextPrefix,
} from './store.ts'

// Errors in the form of Confluent's registry: an HTTP status and a code of its own (rest/exceptions/Errors).

export class RestError extends Error {
  override readonly name = 'RestError'
  readonly status: number
  readonly code: number

  constructor(code: number, message: string) {
    super(message)
    this.code = code
    this.status = code > 999 ? Math.floor(code / 100) : code
  }
}

export const subjectNotFoundError = (subject: string) => new RestError(40401, `Subject '${subject}' not found.`)
export const versionNotFoundError = (version: number | 'latest') =>
  new RestError(40402, `Version ${version} not found.`)
export const schemaNotFoundError = (id: number | null) =>
  new RestError(40403, id === null ? 'Schema not found' : `Schema ${id} not found`)
export const invalidSchemaError = (why: string) => new RestError(42201, why)
const notPermittedError = (why: string) => new RestError(42205, why)

// Avro schemas, with the avsc library: whether a schema is valid with its references, and whether one can read
// another's data.

/** A schema's text and its references. */
interface AvroSource {
  readonly schema: string
  readonly references: readonly StoredReference[]
}

/** null when there is no such version. */
export type ResolveReference = (reference: StoredReference) => AvroSource | null

/** Removes whitespace outside strings; numbers and the order of fields stay as written. */
export const canonicalizeSchema = (schema: string): string =>
  schema.replace(/("(?:[^"\\]|\\.)*")|\s+/g, (_, text: string | undefined) => text ?? '')

type AvroTypeRegistry = Record<string, avro.Type>

const compileAvroType = (schema: string, registry: AvroTypeRegistry): avro.Type =>
  avro.Type.forSchema(JSON.parse(schema) as avro.Schema, { registry, wrapUnions: 'always' })

/** Depth first: avsc must know a referenced type by name before the schema that uses it. */
const addReferences = (
  source: AvroSource,
  resolve: ResolveReference,
  registry: AvroTypeRegistry,
  done: Set<string>,
): void => {
  for (const reference of source.references) {
    const key = JSON.stringify([reference.subject, reference.version])
    if (done.has(key)) continue
    done.add(key)
    const found = resolve(reference)
    if (found === null)
      throw invalidSchemaError(
        `No schema reference found for subject "${reference.subject}" and version ${reference.version}`,
      )
    addReferences(found, resolve, registry, done)
    compileAvroType(found.schema, registry)
  }
}

/** Throws 42201. */
export const parseAvro = (source: AvroSource, resolve: ResolveReference): avro.Type => {
  const registry: AvroTypeRegistry = {}
  addReferences(source, resolve, registry, new Set())
  try {
    return compileAvroType(source.schema, registry)
  } catch (error) {
    throw invalidSchemaError(
      `Invalid schema ${source.schema} with refs ${JSON.stringify(source.references)} of type AVRO, details: ` +
        `${errorMessage(error)}`,
    )
  }
}

/** Why the reader cannot read what the writer wrote; null when it can. */
const findResolutionError = (reader: avro.Type, writer: avro.Type): string | null => {
  try {
    reader.createResolver(writer)
    return null
  } catch (error) {
    return errorMessage(error)
  }
}

/** Why `next` may not follow `earlier` (oldest first) at this level; empty when it may. */
export const findIncompatibilities = (
  level: LabCompatibilityLevel,
  next: avro.Type,
  earlier: readonly avro.Type[],
): readonly string[] => {
  if (level === 'NONE') return []
  const against = level.endsWith('_TRANSITIVE') ? earlier : earlier.slice(-1)
  const backward = level.startsWith('BACKWARD') || level.startsWith('FULL')
  const forward = level.startsWith('FORWARD') || level.startsWith('FULL')
  return against
    .flatMap((old) => [
      ...(backward ? [findResolutionError(next, old)] : []),
      ...(forward ? [findResolutionError(old, next)] : []),
    ])
    .filter((why) => why !== null)
}

export interface SubmittedSchema extends AvroSource {
  readonly schemaType: string
  readonly metadata?: unknown
  /** Only in IMPORT mode. */
  readonly id: number | null
  readonly version: number | null
}

export const SCHEMA_TYPES = ['JSON', 'PROTOBUF', AVRO_TYPE]

/** Writes a record and resolves once it has been read back. */
type WriteStoreEntry = (entry: StoreEntry) => Promise<void>

export class LabRegistry {
  readonly #store: SchemaStore
  readonly #put: WriteStoreEntry

  constructor(store: SchemaStore, put: WriteStoreEntry) {
    this.#store = store
    this.#put = put
  }

  /** A reference without a context is in the context of its schema. */
  #resolveFor(parent: string): ResolveReference {
    return ({ subject, version }) =>
      this.#store.version(
        toContextPrefix(subject) === '' ? toContextPrefix(parent) + subject : subject,
        version,
        'with',
      )
  }

  /** The schema as it is stored and compared. Only Avro is validated. Throws 42201. */
  #content(subject: string, { schema, schemaType, references: given, metadata }: SubmittedSchema) {
    // -1 means the latest version at this moment.
    const references = given.map((each) =>
      each.version < 0
        ? { ...each, version: this.#store.version(each.subject, 'latest', 'without')?.version ?? -1 }
        : each,
    )
    if (!SCHEMA_TYPES.includes(schemaType)) throw invalidSchemaError(`Invalid schema type ${schemaType}`)
    if (schema.trim() === '') throw invalidSchemaError('Empty schema')
    if (schemaType === AVRO_TYPE) parseAvro({ schema, references }, this.#resolveFor(subject))
    return {
      schema: schemaType === 'PROTOBUF' ? schema : canonicalizeSchema(schema),
      schemaType,
      references,
      ...(metadata != null && { metadata }),
    }
  }

  /** Why this schema may not follow these versions (oldest first) of the subject. Throws 42201. */
  incompatibilities(
    subject: string,
    next: AvroSource & { readonly schemaType: string },
    earlier: readonly StoredSchema[],
  ): readonly string[] {
    if (next.schemaType !== AVRO_TYPE) return []
    const level = this.#store.effectiveLevel(subject)
    const type = parseAvro(next, this.#resolveFor(subject))
    const types = earlier
      .filter(({ schemaType }) => schemaType === AVRO_TYPE)
      .map((each) => parseAvro(each, this.#resolveFor(subject)))
    return findIncompatibilities(level, type, types)
  }

  /** The version of the subject that has this schema, or null. */
  lookUp(subject: string, submitted: SubmittedSchema, deleted: 'with' | 'without'): StoredSchema | null {
    const content = this.#content(subject, submitted)
    return this.#store.findByContent(content, deleted).find((each) => each.subject === subject) ?? null
  }

  #assertCanRegister(subject: string, { id }: SubmittedSchema): void {
    const mode = this.#store.effectiveMode(subject)
    this.#assertCanWrite(subject)
    if (id !== null && mode !== 'IMPORT') throw notPermittedError(`Subject ${subject} is not in import mode`)
    if (id === null && mode !== 'READWRITE') throw notPermittedError(`Subject ${subject} is not in read-write mode`)
  }

  #assertCanWrite(subject: string | null): void {
    if (this.#store.effectiveMode(subject).startsWith('READONLY'))
      throw notPermittedError(`Subject ${subject} is in read-only mode`)
  }

  /** Returns the id. Throws 409, 42201, 42205. */
  async register(subject: string, submitted: SubmittedSchema): Promise<number> {
    this.#assertCanRegister(subject, submitted)
    const content = this.#content(subject, submitted)
    const prefix = toContextPrefix(subject)
    const same = this.#store.findByContent(content, 'with').filter((each) => toContextPrefix(each.subject) === prefix)
    const shared = same[0]?.id ?? null
    const importing = submitted.id !== null
    const existing = same.find((each) => each.subject === subject && !each.deleted)
    if (
      existing !== undefined &&
      (submitted.id ?? existing.id) === existing.id &&
      (submitted.version ?? existing.version) === existing.version
    )
      return existing.id
    const earlier = this.#store.versions(subject, 'without')
    const next = Math.max(0, ...this.#store.versions(subject, 'with').map(({ version }) => version)) + 1
    if (!importing) {
      const why = this.incompatibilities(subject, content, earlier)
      if (why.length > 0)
        throw new RestError(
          409,
          `Schema being registered is incompatible with an earlier schema for subject "${subject}", details: ` +
            `[${why.join('; ')}]`,
        )
      if (submitted.version !== null && submitted.version !== next)
        throw invalidSchemaError('Version is not one more than previous version')
    }
    const id = submitted.id ?? shared ?? this.#store.maxId(subject) + 1
    if (this.#store.isIdTaken({ subject, id, ...content }))
      throw notPermittedError(`Overwrite new schema with id ${id} is not permitted.`)
    const context = prefix.slice(1, -1) || '.'
    if (!this.#store.contexts.has(context)) await this.#put({ type: 'context', context })
    const version = submitted.version ?? next
    await this.#put({ type: 'schema', subject, version, value: { subject, version, id, ...content, deleted: false } })
    // The new version replaces a soft-deleted one with the same schema.
    for (const old of same)
      if (old.subject === subject && old.deleted && old.id === id && old.version < version)
        await this.#put({ type: 'schema', subject, version: old.version, value: null })
    return id
  }

  #assertUnreferenced({ subject, version }: StoredSchema): void {
    if (this.#store.referrers(subject, version).length > 0)
      throw new RestError(
        42206,
        `One or more references exist to the schema {magic=1,keytype=SCHEMA,subject=${subject},version=${version}}.`,
      )
  }

  /** Returns the deleted versions. Throws 40401, 40404, 40405, 42205, 42206. */
  async deleteSubject(subject: string, permanent: boolean): Promise<readonly number[]> {
    const [live, all] = [this.#store.versions(subject, 'without'), this.#store.versions(subject, 'with')]
    if (all.length === 0) throw subjectNotFoundError(subject)
    if (!permanent && live.length === 0)
      throw new RestError(40404, `Subject '${subject}' was soft deleted.Set permanent=true to delete permanently`)
    this.#assertCanWrite(subject)
    if (permanent && live.length > 0)
      throw new RestError(40405, `Subject '${subject}' was not deleted first before being permanently deleted`)
    const removed = permanent ? all : live
    for (const each of removed) this.#assertUnreferenced(each)
    if (permanent) for (const { version } of removed) await this.#put({ type: 'schema', subject, version, value: null })
    else {
      await this.#put({ type: 'delete-subject', subject, version: Math.max(...removed.map(({ version }) => version)) })
      await this.#forget(subject)
    }
    return removed.map(({ version }) => version)
  }

  /** Throws 40401, 40402, 40406, 40407, 42205, 42206. */
  async deleteVersion(subject: string, requested: number | 'latest', permanent: boolean): Promise<number> {
    this.#assertCanWrite(subject)
    if (this.#store.versions(subject, 'with').length === 0) throw subjectNotFoundError(subject)
    const found = this.#store.version(subject, requested, requested === 'latest' && !permanent ? 'without' : 'with')
    if (found === null) throw versionNotFoundError(requested)
    const name = `Subject '${subject}' Version ${found.version}`
    if (!permanent && found.deleted)
      throw new RestError(40406, `${name} was soft deleted.Set permanent=true to delete permanently`)
    if (permanent && !found.deleted)
      throw new RestError(40407, `${name} was not deleted first before being permanently deleted`)
    this.#assertUnreferenced(found)
    await this.#put({
      type: 'schema',
      subject,
      version: found.version,
      value: permanent ? null : { ...found, deleted: true },
    })
    if (!permanent && this.#store.versions(subject, 'without').length === 0) await this.#forget(subject)
    return found.version
  }

  /** A subject that is soft-deleted loses its own settings. */
  async #forget(subject: string): Promise<void> {
    if (this.#store.mode(subject) !== null) await this.#put({ type: 'mode', subject, mode: null })
    if (this.#store.config(subject) !== null) await this.#put({ type: 'config', subject, config: null })
  }

  /** Fields that are not given keep their values. */
  async setConfig(subject: string | null, fields: StoredConfig | null): Promise<void> {
    this.#assertCanWrite(subject)
    await this.#put({ type: 'config', subject, config: fields && { ...this.#store.config(subject), ...fields } })
  }

  /** Unless forced, IMPORT needs a registry or subject without schemas; soft-deleted ones are removed. Throws 42205. */
  async setMode(subject: string | null, mode: LabRegistryMode | null, force: boolean): Promise<void> {
    if (mode === 'IMPORT' && this.#store.mode(subject) !== 'IMPORT' && !force) {
      const subjects = this.#store
        .subjects('without')
        .filter((each) => [null, each, toContextPrefix(each)].includes(subject))
      if (subjects.length > 0) throw notPermittedError('Cannot import since found existing subjects')
      await this.#put({ type: 'clear-subject', subject })
    }
    await this.#put({ type: 'mode', subject, mode })
  }
}

// Answers kdr's Schema Registry requests from the simulated instances, by Confluent's rules for versions and ids, soft
// deletion, references and modes. Compatibility is checked only as far as drills and tests need it.
//
// A numeric error, such as 40401, is the `error_code` of Confluent's REST API. A subject's context is a prefix such as
// `:.ctx:`, and each context counts its own schema ids.
import { KdrError } from '../../errors.ts'
import {
  CANARY_SUBJECT_PREFIX,
  GLOBAL_SUBJECT,
  getSubjectContext,
  type SchemaReference,
  type SchemaSet,
  type SchemaVersion,
  type SubjectConfig,
} from '../../model/schema-registry.ts'
import {
  encodeSchemaRecord,
  encodeSchemaTombstone,
  encodeSubjectRecord,
  type SchemaRecord,
  type SchemasTopicState,
} from '../../model/schemas/records.ts'
import {
  ACCEPTED_BUT_SILENT,
  type SchemaRegistryProbe,
  type SchemaRegistryReader,
  type SchemaRegistryWriter,
  type SchemaText,
} from '../../ports/services.ts'
import type { SimCluster } from './cluster.ts'
import { waitForClientTimeout } from './kafka-client.ts'
import type { SimPortContext } from './port-calls.ts'
import {
  electRegistryLeader,
  getSimRegistryUrl,
  listSimRegistries,
  refreshRegistryCache,
  simRegistryError,
  writeSchemasRecord,
} from './registry.ts'
import { isNodeUp, type SimNode } from './state.ts'

const listSubjectVersions = ({ versions }: SchemaSet, subject: string): readonly SchemaVersion[] =>
  versions.filter((version) => version.subject === subject)
const excludeDeleted = (versions: readonly SchemaVersion[]): readonly SchemaVersion[] =>
  versions.filter(({ deleted }) => !deleted)
const listVisible = ({ versions }: SchemaSet, includeDeleted: boolean): readonly SchemaVersion[] =>
  includeDeleted ? versions : excludeDeleted(versions)
const omitDeletedFlag = ({ deleted: _, ...rest }: SchemaVersion): Omit<SchemaVersion, 'deleted'> => rest

const findSimSchemaVersion = ({ versions }: SchemaSet, subject: string, version: number): SchemaVersion | undefined =>
  versions.find((each) => each.subject === subject && each.version === version)

const getSimSchemaVersion = (schemas: SchemaSet, subject: string, version: number): Omit<SchemaVersion, 'deleted'> => {
  const found = findSimSchemaVersion(schemas, subject, version)
  if (listSubjectVersions(schemas, subject).length === 0)
    throw simRegistryError(40401, `Subject '${subject}' not found.`)
  if (found === undefined) throw simRegistryError(40402, `Version ${version} not found.`)
  return omitDeletedFlag(found)
}

interface SimAvroField {
  readonly name: string
  readonly type: unknown
  readonly default?: unknown
}

/** Returns the fields of an Avro record schema, or null for any other schema. */
const parseAvroFields = (schema: string): readonly SimAvroField[] | null => {
  const parsed: unknown = JSON.parse(schema)
  if (typeof parsed !== 'object' || parsed === null || !('fields' in parsed) || !Array.isArray(parsed.fields))
    return null
  return parsed.fields as SimAvroField[]
}

/** Checks BACKWARD compatibility of two Avro records: each field keeps its type, and each new field has a default. */
const isBackwardCompatible = (reader: string, writer: string): boolean => {
  const [readerFields, writerFields] = [parseAvroFields(reader), parseAvroFields(writer)]
  if (readerFields === null || writerFields === null)
    return JSON.stringify(JSON.parse(reader)) === JSON.stringify(JSON.parse(writer))
  return readerFields.every((field) => {
    const writerField = writerFields.find(({ name }) => name === field.name)
    return writerField === undefined
      ? field.default !== undefined
      : JSON.stringify(writerField.type) === JSON.stringify(field.type)
  })
}

const isCompatible = (schemas: SchemaSet, subject: string, { schema }: SchemaText): boolean => {
  const latest = excludeDeleted(listSubjectVersions(schemas, subject)).at(-1)
  if (latest === undefined) throw simRegistryError(40401, `Subject '${subject}' not found.`)
  const level = schemas.configs[subject] ?? schemas.configs[GLOBAL_SUBJECT] ?? 'BACKWARD'
  return level === 'NONE' || isBackwardCompatible(schema, latest.schema)
}

const isKarapace = ({ options }: SimCluster): boolean => options.registryFlavour === 'karapace'

const isHung = ({ registries }: SimCluster, { name, state }: SimNode): boolean =>
  state === 'paused' || registries.caches.get(name)?.fault === 'hang-registry'

/**
 * Performs a write on the leading registry instance, against that instance's cache. Followers forward writes to it, and
 * fail with 50003 or 50004 if they cannot.
 */
class SimRegistryWrite {
  readonly #cluster: SimCluster
  readonly #leader: SimNode

  constructor(cluster: SimCluster) {
    const leader = electRegistryLeader(cluster)
    if (leader === null) throw simRegistryError(isKarapace(cluster) ? 50003 : 50004, 'Master not known.')
    if (!isNodeUp(leader) || isHung(cluster, leader))
      throw simRegistryError(50003, 'Error while forwarding the request to the master')
    this.#cluster = cluster
    this.#leader = leader
  }

  get schemas(): SchemaSet {
    return refreshRegistryCache(this.#cluster, this.#leader).toSchemaSet()
  }

  #getMode(subject: string): string {
    const { modes } = this.schemas
    return modes[subject] ?? modes[getSubjectContext(subject)] ?? 'READWRITE'
  }

  #assertWritable(subject: string): void {
    if (this.#getMode(subject).startsWith('READONLY'))
      throw simRegistryError(42205, `Subject ${subject} is in read-only mode`)
  }

  #write(record: SchemaRecord): void {
    writeSchemasRecord(this.#cluster, this.#leader, record)
  }

  setMode(subject: string | null, mode: string): void {
    // A mode applies to all subjects (null), to one subject, or to one context.
    const isAffected = (each: SchemaVersion) => [null, each.subject, getSubjectContext(each.subject)].includes(subject)
    const entersImport = mode === 'IMPORT' && this.#getMode(subject ?? GLOBAL_SUBJECT) !== 'IMPORT'
    const affected = entersImport ? this.schemas.versions.filter(isAffected) : []
    if (excludeDeleted(affected).length > 0)
      throw simRegistryError(42205, 'Cannot import since found existing subjects')
    // Soft-deleted versions do not prevent an import: the registry removes them.
    if (affected.length > 0) this.#write(encodeSubjectRecord('CLEAR_SUBJECT', subject, { subject }))
    this.#write(encodeSubjectRecord('MODE', subject, { mode }))
  }

  setConfig(subject: string | null, config: SubjectConfig): void {
    this.#assertWritable(subject ?? GLOBAL_SUBJECT)
    const oldConfig = refreshRegistryCache(this.#cluster, this.#leader).configs.get(subject ?? GLOBAL_SUBJECT)
    this.#write(encodeSubjectRecord('CONFIG', subject, { ...oldConfig, ...config }))
  }

  #assertReferencesExist(references: readonly SchemaReference[]): void {
    const missing = references.find(
      ({ subject, version }) => findSimSchemaVersion(this.schemas, subject, version) === undefined,
    )
    if (missing !== undefined)
      throw simRegistryError(42201, `No schema reference found for ${missing.subject} ${missing.version}`)
  }

  importVersion(version: SchemaVersion): void {
    if (this.#getMode(version.subject) !== 'IMPORT')
      throw simRegistryError(42205, `Subject ${version.subject} is not in import mode`)
    this.#assertReferencesExist(version.references)
    this.#write(encodeSchemaRecord({ ...version, deleted: false }))
  }

  /**
   * Registers a schema as the subject's next version, and returns its id. A schema that the subject has is not added
   * again.
   */
  register(subject: string, text: SchemaText): number {
    if (this.#getMode(subject) !== 'READWRITE')
      throw simRegistryError(42205, `Subject ${subject} is in ${this.#getMode(subject)} mode`)
    this.#assertReferencesExist(text.references)
    const subjectVersions = listSubjectVersions(this.schemas, subject)
    const existing = excludeDeleted(subjectVersions).find(({ schema }) => schema === text.schema)
    if (existing !== undefined) return existing.id

    const latest = excludeDeleted(subjectVersions).at(-1)
    if (latest !== undefined && !isCompatible(this.schemas, subject, text))
      throw simRegistryError(409, 'Schema being registered is incompatible with an earlier schema')

    // A schema that is already registered in this context keeps its id.
    const context = getSubjectContext(subject)
    const sameSchema = this.schemas.versions.find(
      (each) => each.schema === text.schema && getSubjectContext(each.subject) === context,
    )
    const id = sameSchema?.id ?? refreshRegistryCache(this.#cluster, this.#leader).findHighestId(context) + 1
    this.#write(
      encodeSchemaRecord({ ...text, subject, version: (subjectVersions.at(-1)?.version ?? 0) + 1, id, deleted: false }),
    )
    return id
  }

  #assertUnreferenced(subject: string, version: number): void {
    const referrer = excludeDeleted(this.schemas.versions).find(({ references }) =>
      references.some((each) => each.subject === subject && each.version === version),
    )
    if (referrer !== undefined)
      throw simRegistryError(42206, `One or more references exist to the schema ${subject} ${version}`)
  }

  /** Soft-deletes one version. */
  deleteVersion(subject: string, version: number): void {
    this.#assertUnreferenced(subject, version)
    const found = findSimSchemaVersion(this.schemas, subject, version)
    if (found === undefined) throw simRegistryError(40402, `Version ${version} not found.`)
    this.#assertWritable(subject)
    this.#write(encodeSchemaRecord({ ...found, deleted: true }))
  }

  removeConfig(subject: string): void {
    if (this.schemas.configs[subject] !== undefined) this.#write(encodeSubjectRecord('CONFIG', subject, null))
  }

  /** Deletes the subject permanently. */
  remove(subject: string): void {
    this.removeConfig(subject)
    const subjectVersions = listSubjectVersions(this.schemas, subject)
    if (subjectVersions.length === 0) return
    for (const { version } of subjectVersions) this.#assertUnreferenced(subject, version)
    this.#write(
      encodeSubjectRecord('DELETE_SUBJECT', subject, { subject, version: subjectVersions.at(-1)?.version ?? 0 }),
    )
    for (const version of subjectVersions) this.#write(encodeSchemaTombstone(version))
  }
}

/** Returns the instance that answers at this URL. If there is none, it throws the error that a real client would. */
const connectToRegistry = async (cluster: SimCluster, url: string, signal: AbortSignal): Promise<SimNode> => {
  const node = listSimRegistries(cluster).find((candidate) => getSimRegistryUrl(candidate) === url)
  if (node !== undefined && isHung(cluster, node)) {
    await waitForClientTimeout(cluster, signal)
    throw new KdrError(`${url} did not answer in time`, { code: 'registry-silent', cause: ACCEPTED_BUT_SILENT })
  }
  if (node !== undefined && isNodeUp(node)) return node
  throw new KdrError(`${url} cannot be reached: connect ECONNREFUSED`, { code: 'registry-unreachable' })
}

export const createSimRegistryReader = ({ cluster, call }: SimPortContext): SchemaRegistryReader => {
  const read = <T>(
    name: string,
    url: string,
    signal: AbortSignal,
    answer: (schemas: SchemaSet, state: SchemasTopicState) => T,
  ): Promise<T> =>
    call(`registry.${name}`, signal, async () => {
      const state = refreshRegistryCache(cluster, await connectToRegistry(cluster, url, signal))
      return answer(state.toSchemaSet(), state)
    })
  return {
    subjects: (url, { deleted }, signal) =>
      read('subjects', url, signal, (schemas) => [
        ...new Set(listVisible(schemas, deleted).map(({ subject }) => subject)),
      ]),
    // Karapace inverts `deleted` in this request.
    list: (url, { deleted }, signal) =>
      read('list', url, signal, (schemas) =>
        listVisible(schemas, deleted !== isKarapace(cluster)).map(omitDeletedFlag),
      ),
    versions: (url, subject, { deleted }, signal) =>
      read('versions', url, signal, (schemas) =>
        listVisible(schemas, deleted).flatMap((each) => (each.subject === subject ? [each.version] : [])),
      ),
    schema: (url, subject, version, signal) =>
      read('schema', url, signal, (schemas, { configs }) =>
        getSimSchemaVersion(schemas, String(configs.get(subject)?.['alias'] ?? subject), version),
      ),
    byId: (url, id, signal, context = '') =>
      read('byId', url, signal, (_, state) => {
        const found = state.findServed(`${context}${id}`)
        return found === undefined ? null : { type: found.type, schema: found.schema, references: found.references }
      }),
    config: (url, subject, signal) =>
      read('config', url, signal, (_, { configs }) => {
        const config = configs.get(subject ?? GLOBAL_SUBJECT)
        return config === undefined && subject !== null ? null : { compatibilityLevel: 'BACKWARD', ...config }
      }),
    mode: (url, subject, signal) =>
      read(
        'mode',
        url,
        signal,
        ({ modes }) => modes[subject ?? GLOBAL_SUBJECT] ?? (subject === null ? 'READWRITE' : null),
      ),
    compatible: (url, subject, schema, signal) =>
      read('compatible', url, signal, (schemas) => isCompatible(schemas, subject, schema)),
  }
}

/** Returns the subject if it is one that kdr creates to test writes (a canary). Throws `not-a-canary` otherwise. */
const requireSimCanarySubject = (subject: string): string => {
  if (!subject.startsWith(CANARY_SUBJECT_PREFIX))
    throw new KdrError(`subject ${subject} is not kdr's own`, { code: 'not-a-canary' })
  return subject
}

export const createSimRegistryWriter = ({
  cluster,
  call,
  record,
}: SimPortContext): SchemaRegistryWriter & SchemaRegistryProbe => {
  /** Runs one write on the leading registry. `what` describes it in the list of changes that tests check. */
  const write = <T>(
    name: string,
    url: string,
    signal: AbortSignal,
    what: string,
    change: (leader: SimRegistryWrite) => T,
  ): Promise<T> =>
    call(`registry.${name}`, signal, async () => {
      await connectToRegistry(cluster, url, signal)
      const result = change(new SimRegistryWrite(cluster))
      record('registry', what)
      return result
    })
  return {
    setMode: (url, subject, mode, signal) =>
      write('setMode', url, signal, `mode ${mode}`, (leader) => leader.setMode(subject, mode)),
    setConfig: (url, subject, config, signal) =>
      write('setConfig', url, signal, `config ${subject ?? ''}`, (leader) => leader.setConfig(subject, config)),
    importVersion: (url, version, signal) =>
      write('importVersion', url, signal, `import ${version.subject} ${version.version}`, (leader) =>
        leader.importVersion(version),
      ),
    addVersion: (url, subject, schema, signal) =>
      write('addVersion', url, signal, `register ${subject}`, (leader) => void leader.register(subject, schema)),
    deleteVersion: (url, subject, version, signal) =>
      write('deleteVersion', url, signal, `delete ${subject} ${version}`, (leader) =>
        leader.deleteVersion(subject, version),
      ),
    register: async (url, subject, schema, signal) =>
      write('register', url, signal, `register ${requireSimCanarySubject(subject)}`, (leader) =>
        leader.register(subject, schema),
      ),
    configure: async (url, subject, level, signal) =>
      write('configure', url, signal, `config ${requireSimCanarySubject(subject)}`, (leader) =>
        level === null ? leader.removeConfig(subject) : leader.setConfig(subject, { compatibilityLevel: level }),
      ),
    remove: async (url, subject, signal) =>
      write('remove', url, signal, `remove ${requireSimCanarySubject(subject)}`, (leader) => leader.remove(subject)),
  }
}

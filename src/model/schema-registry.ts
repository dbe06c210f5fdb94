// Schemas as a registry stores them, and the manifest that `kdr schemas export` writes. It has enough to give every
// subject, version and id back to a registry, so that old records can still be decoded.
import type { Known } from './known.ts'

export interface SchemaReference {
  readonly name: string
  readonly subject: string
  readonly version: number
}

/** Identifies a registered version. Records have the id, so it must never change. */
export interface SchemaKey {
  readonly subject: string
  readonly version: number
  readonly id: number
  /** Soft-deleted: no longer listed, but its id still decodes old records. */
  readonly deleted: boolean
}

export interface SchemaVersion extends SchemaKey {
  /** AVRO, JSON or PROTOBUF. */
  readonly type: string
  readonly schema: string
  readonly references: readonly SchemaReference[]
  /**
   * Properties, tags and sensitive fields (Confluent 7.4 and later), and rules such as encryption; omitted if there are
   * none. Copied unchanged.
   */
  readonly metadata?: unknown
  readonly ruleSet?: unknown
}

/** `:.ctx:orders-value` → `:.ctx:`; empty for the default context. */
export const getSubjectContext = (subject: string): string => /^:\.[^:]*:/.exec(subject)?.[0] ?? ''

/**
 * A reference without a context is in the context of the schema that refers to it
 * (QualifiedSubject.qualifySubjectWithParent).
 */
export const qualifyReference = (reference: string, parent: string): string =>
  getSubjectContext(reference) === '' ? `${getSubjectContext(parent)}${reference}` : reference

/** Settings by subject; the empty subject is the global one. Only explicit settings. */
export type SettingsBySubject = Readonly<Record<string, string>>
export const GLOBAL_SUBJECT = ''

/** All contents of a registry. */
export interface SchemaSet {
  readonly versions: readonly SchemaVersion[]
  /** Compatibility levels. */
  readonly configs: SettingsBySubject
  readonly modes: SettingsBySubject
}

/** A record of `_schemas` in base64; null for the value of a tombstone. */
export interface RawSchemaRecord {
  readonly offset: string
  readonly key: string | null
  readonly value: string | null
}

export interface SchemaManifest extends SchemaSet {
  readonly schema: 'kdr/schemas/1'
  readonly clusterId: string | null
  /** RFC 3339. */
  readonly takenAt: string
  /** The instance or topic that was read. */
  readonly registry: string
  /** The records of the topic, so that they can be written again; null: they could not be read. */
  readonly raw: { readonly topic: string; readonly records: readonly RawSchemaRecord[] } | null
  /** What could not be read. A manifest is complete only if this is empty. */
  readonly missing: readonly string[]
}

/** Subjects that kdr creates to test writes. They are never compared. */
export const CANARY_SUBJECT_PREFIX = '__kdr_canary_'

export const isCanarySubject = ({ subject }: { readonly subject: string }): boolean =>
  subject.startsWith(CANARY_SUBJECT_PREFIX)

/** `orders-value 3 (id 17)`, in the words of an operator. */
export const describeSchemaVersion = ({
  subject,
  version,
  id,
}: Pick<SchemaKey, 'subject' | 'version' | 'id'>): string => `${subject} ${version} (id ${id})`

/** Equal for the same subject, version, id and deletion. */
export const toSchemaIdentity = ({ subject, version, id, deleted }: SchemaKey): string =>
  JSON.stringify([subject, version, id, deleted])

export const compareSchemaVersions = (a: SchemaKey, b: SchemaKey): number => {
  if (a.subject === b.subject) return a.version - b.version
  return a.subject < b.subject ? -1 : 1
}

export const toSchemaKey = ({ subject, version, id, deleted }: SchemaKey): SchemaKey => ({
  subject,
  version,
  id,
  deleted,
})

// The Schema Registry in a survey: the answers of each instance, the group that elects their leader, and the contents
// of `_schemas`. HTTP 200 proves neither a leader nor working writes.

export interface RegistryInstance {
  /** The address that kdr asked, `http://host:port`. */
  readonly url: string
  /** The node at that address; null: the platform shows none. */
  readonly member: string | null
  /**
   * GET /subjects was answered. False after a refused connection or an error of the registry; unknown without an answer
   * or after a refused login.
   */
  readonly reads: Known<boolean>
  /** It answered that it has no subject. */
  readonly empty?: true
  /** Global mode: READWRITE, READONLY, IMPORT. */
  readonly mode: Known<string>
  /** Every version that it serves, including soft-deleted ones, without kdr's own canaries; aspect `schemas`. */
  readonly held: Known<readonly SchemaKey[]>
}

/**
 * The topic and the group that Confluent's registry uses by default for its schemas and for the election of its leader.
 */
export const DEFAULT_REGISTRY_TOPIC_AND_GROUP = { topic: '_schemas', group: 'schema-registry' } as const

/** An instance with its advertised URL, from the group. */
export interface RegistryIdentity {
  readonly url: string
  readonly eligible: boolean
}

export interface RegistryLeader {
  readonly url: string
  /** The leader answers at its advertised URL. */
  readonly answers: Known<boolean>
}

/** The contents of `_schemas`, read record by record. */
interface SchemasTopicContents extends Pick<SchemaSet, 'configs' | 'modes'> {
  readonly records: number
  readonly keys: readonly SchemaKey[]
}

export interface RegistryView {
  readonly topic: string
  readonly group: string
  readonly instances: readonly RegistryInstance[]
  /** Instances in the group. */
  readonly identities: Known<readonly RegistryIdentity[]>
  /** From DescribeGroups; null: the group has no leader, so reads work and writes fail. */
  readonly leader: Known<RegistryLeader | null>
  /** Aspect `schemas`. */
  readonly stored: Known<SchemasTopicContents>
  /**
   * Another product with Confluent's API (Apicurio): every instance can write, and its schemas are in no topic that kdr
   * knows.
   */
  readonly standalone?: true
}

/** The results of kdr's test of a registry. */
export interface RegistryProbeResult {
  /** Topics with a real record that could be decoded with the schema of its id. */
  readonly decoded: readonly string[]
  /**
   * Topics whose schema type kdr cannot decode (JSON, PROTOBUF): the registry knows the id, and nothing else was
   * tested.
   */
  readonly undecoded: readonly string[]
  /** Topics with a subject but without a record to decode. */
  readonly withoutRecords: readonly string[]
  /** Failed tests, as text. */
  readonly problems: readonly string[]
}

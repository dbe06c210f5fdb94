// Schemas as a registry stores them, and the manifest that `kdr schemas export` writes. It has enough to give every
// subject, version and id back to a registry, so that old records can still be decoded.

import type { Instant } from '../units.ts'
import type { Known } from './known.ts'

export interface SchemaReference {
  readonly name: string
  readonly subject: string
  readonly version: number
}

/** Identifies a registered version. Records have the id, so it must never change. */
interface SchemaNumbers {
  readonly subject: string
  readonly version: number
  readonly id: number
  /** Soft-deleted: no longer listed, but its id still decodes old records. */
  readonly deleted: boolean
}

/** A registered version with the digest of its text. Journals and saved states of an older kdr lack the digest. */
export type SchemaKey = SchemaNumbers | (SchemaNumbers & { readonly digest: string })

export interface SchemaVersion extends SchemaNumbers {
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

/** Returns the context of a subject, such as `:.ctx:` for `:.ctx:orders-value`. It is empty for the default context. */
export const getSubjectContext = (subject: string): string => /^:\.[^:]*:/.exec(subject)?.[0] ?? ''

export const toPlainSubject = ({ subject }: Pick<SchemaKey, 'subject'>): string =>
  subject.slice(getSubjectContext(subject).length)

/** Returns a key for a schema id. It includes the context, because each context counts its own ids. */
export const toIdKey = ({ subject, id }: Pick<SchemaKey, 'subject' | 'id'>): string =>
  `${getSubjectContext(subject)}${id}`

/** Whether one id has different schemas among these versions. Only Karapace keeps such versions. */
export const hasRepeatedId = (keys: readonly SchemaKey[]): boolean => {
  const withText = keys.flatMap((key) => ('digest' in key ? [key] : []))
  return new Set(withText.map(toIdKey)).size < new Set(withText.map((key) => `${toIdKey(key)} ${key.digest}`)).size
}

export const toVersionKey = ({ subject, version }: Pick<SchemaKey, 'subject' | 'version'>): string =>
  `${subject} ${version}`

/**
 * A reference without a context is in the context of the schema that refers to it
 * (QualifiedSubject.qualifySubjectWithParent).
 */
export const qualifyReference = (reference: string, parent: string): string =>
  getSubjectContext(reference) === '' ? `${getSubjectContext(parent)}${reference}` : reference.replace(/^:\.:/, '')

/** Settings by subject; the empty subject is the global one. Only explicit settings. */
export type SettingsBySubject = Readonly<Record<string, string>>
export const GLOBAL_SUBJECT = ''

/** A configuration with all its fields, such as `compatibilityLevel`, `normalize` and `alias`. */
export type SubjectConfig = Readonly<Record<string, unknown>>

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
  /**
   * The raw records of the schemas topic, followed by generated records for the schemas that only a running instance
   * had. An older kdr may have written null.
   */
  readonly raw: { readonly topic: string; readonly records: readonly RawSchemaRecord[] } | null
  /** What could not be read. A manifest is complete only if this is empty. */
  readonly missing: readonly string[]
}

/** Subjects that kdr creates to test writes. They are never compared. */
export const CANARY_SUBJECT_PREFIX = '__kdr_canary_'

export const isCanarySubject = ({ subject }: { readonly subject: string }): boolean =>
  subject.startsWith(CANARY_SUBJECT_PREFIX)

/** A subject of kdr's own, whose versions keep the registry's id counter above the ids of lost schemas. */
export const RESERVED_IDS_SUBJECT = '__kdr_reserved_ids'

export const isIdPlaceholder = (version: { readonly subject: string }): boolean =>
  toPlainSubject(version) === RESERVED_IDS_SUBJECT

export const isOwnSubject = (version: { readonly subject: string }): boolean =>
  isCanarySubject(version) || isIdPlaceholder(version)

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

// The following types describe what kdr reads about a running Schema Registry: the answers of each instance, the group
// that elects their leader, and the contents of `_schemas`. All three are needed, because HTTP 200 proves neither a
// leader nor working writes.

export interface RegistryInstance {
  /** The address that kdr asked, `http://host:port`. */
  readonly url: string
  /** The node at that address; null: the platform shows none. */
  readonly member: string | null
  /**
   * Whether the instance has answered GET /subjects. It is false after a refused connection, an error of the
   * registry or a hang, and unknown after another timeout or a refused login.
   */
  readonly reads: Known<boolean>
  /** Set if the instance keeps accepting connections and answering nothing. Its memory may still have schemas. */
  readonly hangs?: true
  /**
   * The versions and deletions in the topic that the instance still does not show after some seconds, if there are any.
   * They prove no failure: a registry may list only the subjects that kdr's login may read.
   */
  readonly missed?: readonly string[]
  /** Those of the missed versions that another instance shows. They prove that this instance is stale. */
  readonly behindPeers?: readonly string[]
  /** Set if the topic has the mode READWRITE, and the instance still has another one after some seconds. */
  readonly hasOldMode?: true
  /** Set if the instance answers, but is still no member of the registry's group after some seconds. */
  readonly isOutsideGroup?: true
  /** Set if the instance answered that it has no subject. */
  readonly empty?: true
  /** Global mode: READWRITE, READONLY, IMPORT. */
  readonly mode: Known<string>
  /**
   * The schemas in the instance's memory: every version that it serves, including soft-deleted ones, but without kdr's
   * test subjects. kdr reads them only on request. The evidence file `survey.json` stores them under this name.
   */
  readonly held: Known<readonly SchemaKey[]>
}

/**
 * The topic and the group that Confluent's registry uses by default for its schemas and for the election of its leader.
 */
export const DEFAULT_REGISTRY_TOPIC_AND_GROUP = { topic: '_schemas', group: 'schema-registry' } as const

/**
 * The product that runs a registry. If two records give one id to different schemas, Confluent's registry ignores the
 * later record. Karapace keeps both versions, and serves the later schema for that id.
 */
export type RegistryFlavour = 'confluent' | 'karapace'

/** An instance with its advertised URL, from the group. */
export interface RegistryIdentity {
  readonly url: string
  readonly eligible: boolean
  /** Karapace has the same topic and group, but no mode IMPORT. */
  readonly isKarapace?: true
}

export interface RegistryLeader {
  readonly url: string
  /** The leader answers at its advertised URL. */
  readonly answers: Known<boolean>
  /** Set if it is none of the known instances, and keeps serving other schemas than the topic has. */
  readonly isForeign?: true
}

/** The contents of `_schemas`, read record by record. */
interface SchemasTopicContents extends Pick<SchemaSet, 'configs' | 'modes'> {
  readonly records: number
  /** The time of offset 0. Omitted after its compaction, and for a registry that writes no NOOP record at its start. */
  readonly firstWrittenAt?: Instant
  readonly keys: readonly SchemaKey[]
  /** Versions that were deleted permanently, by `toVersionKey`, until compaction removes their tombstones. */
  readonly removed?: readonly string[]
  /** The ids that Karapace has for several schemas, with their versions and the served one, by `toVersionKey`. */
  readonly repeatedIds?: readonly {
    readonly id: number
    readonly versions: readonly string[]
    readonly served: string
  }[]
  /** kdr may not read the topic, so these are the contents of an instance. */
  readonly isDenied?: true
}

export interface RegistryView {
  readonly topic: string
  readonly group: string
  readonly instances: readonly RegistryInstance[]
  /** Omitted unless kdr has seen that the registry is Karapace. */
  readonly flavour?: RegistryFlavour
  /** Instances in the group. */
  readonly identities: Known<readonly RegistryIdentity[]>
  /** From DescribeGroups; null: the group has no leader, so reads work and writes fail. */
  readonly leader: Known<RegistryLeader | null>
  /** Set if `identities` and `leader` are unknown because the group is rebalancing. */
  readonly isRebalancing?: true
  /** The contents of the schemas topic. They are read only on request. */
  readonly stored: Known<SchemasTopicContents>
  /** Set if kdr was asked to compare the schemas, but could not read those of the topic or of an instance. */
  readonly isUncompared?: true
  /**
   * Another product with Confluent's API (Apicurio): every instance can write, and its schemas are in no topic that kdr
   * knows.
   */
  readonly standalone?: true
}

/** A schema id in the sampled keys or values of a topic. */
export interface SchemaUse {
  readonly topic: string
  readonly of: 'key' | 'value'
  readonly id: number
  /** True if the registry has a subject such as `TOPIC-value` for these keys or values (TopicNameStrategy). */
  readonly hasSubject: boolean
  /** Timestamp and data of the oldest such record. */
  readonly since: number
  readonly data: Buffer
}

export interface RecordSchemaCheck {
  /** Topics with a real record that could be decoded with the schema of its id. */
  readonly decoded: readonly string[]
  /** Topics that kdr cannot decode (JSON, PROTOBUF): the registry knows the id, and nothing else was tested. */
  readonly undecoded: readonly string[]
  /** Descriptions of the topics whose records consumers cannot decode. */
  readonly undecodable: readonly string[]
  /** Descriptions of the topics that have a subject, but that kdr could not read. */
  readonly unread: readonly string[]
  /** Topics without a subject that kdr could not read. */
  readonly skipped: readonly string[]
  /** Topics with records that name their schema in a header. kdr does not check those records. */
  readonly byHeader?: readonly string[]
}

/** The results of kdr's test of a registry. */
export interface RegistryProbeResult extends RecordSchemaCheck {
  readonly hasWritten: boolean
  /** Set if every instance has served the test schema. */
  readonly isReadBack?: boolean
  /** Says that the test subject could not be removed. That is no failed write. */
  readonly leftover?: string
  /** Failed tests of writes, as text. */
  readonly problems: readonly string[]
}

/** Confluent's wire format: a zero byte, then the schema id, big-endian. */
export const SCHEMA_HEADER_BYTES = 5

// Messages about ACLs, client quotas and SCRAM users, and DescribeCluster v0 for the principal's own permissions.
import { KdrError } from '../../../errors.ts'
import type { AclBinding } from '../../../model/contents.ts'
import type { QuotaChange } from '../../../model/quotas.ts'
import {
  arrayOf,
  blob,
  bool,
  type Encoded,
  f64,
  fixed,
  i8,
  i16,
  i32,
  i64,
  listRequest,
  skipped,
  str,
  strOrNull,
  struct,
  structs,
  throttled,
  untagged,
} from '../protocol/layout.ts'
import { defineMessage, STATUS_FIELDS, withOlderVersion } from '../protocol/message.ts'
import { BROKER_LAYOUT } from './metadata.ts'

export interface TopicAclPattern {
  readonly name: string
  readonly prefixed: boolean
}

// DescribeAcls v3 for all ACLs and CreateAcls v3. Codes have the names that Kafka's own tools print.

const ACL_RESOURCE_TYPES = [
  'UNKNOWN',
  'ANY',
  'TOPIC',
  'GROUP',
  'CLUSTER',
  'TRANSACTIONAL_ID',
  'DELEGATION_TOKEN',
  'USER',
] as const
const ACL_PATTERN_TYPES = ['UNKNOWN', 'ANY', 'MATCH', 'LITERAL', 'PREFIXED'] as const
const ACL_OPERATIONS = [
  'UNKNOWN',
  'ANY',
  'ALL',
  'READ',
  'WRITE',
  'CREATE',
  'DELETE',
  'ALTER',
  'DESCRIBE',
  'CLUSTER_ACTION',
  'DESCRIBE_CONFIGS',
  'ALTER_CONFIGS',
  'IDEMPOTENT_WRITE',
  'CREATE_TOKENS',
  'DESCRIBE_TOKENS',
  'TWO_PHASE_COMMIT',
] as const
const ACL_PERMISSION_TYPES = ['UNKNOWN', 'ANY', 'DENY', 'ALLOW'] as const

/** The operations in a bit field of KIP-430. */
export const parseOperationBits = (bits: number): ReadonlySet<string> =>
  new Set(ACL_OPERATIONS.filter((_, code) => (bits & (1 << code)) !== 0))

/** All operations: the permissions in a cluster without an authorizer. */
export const ALL_ACL_OPERATIONS: ReadonlySet<string> = new Set(ACL_OPERATIONS.slice(ACL_OPERATIONS.indexOf('READ')))

/** Returns the numeric code of a name, which is its index in `names`. `CODE_17` gives 17. */
const toAclCode = (names: readonly string[], name: string): number => {
  const digits = /^CODE_(\d+)$/.exec(name)?.[1]
  const code = digits === undefined ? names.indexOf(name) : Number(digits)
  if (code < 0) throw new KdrError(`an ACL contains ${name}, which Kafka does not know`, { code: 'acl-not-readable' })
  return code
}

/**
 * Returns the layout of a numeric code that kdr handles by name. A code that only a later Kafka knows gets a name such
 * as `CODE_17`.
 */
const namedCode = (names: readonly string[]) =>
  i8.from((name: string) => toAclCode(names, name)).map((code) => names[code] ?? `CODE_${code}`)

const ACL_RESOURCE = {
  resourceType: namedCode(ACL_RESOURCE_TYPES),
  resourceName: str,
  patternType: namedCode(ACL_PATTERN_TYPES),
}
const ACL_ENTRY = {
  principal: str,
  host: str,
  operation: namedCode(ACL_OPERATIONS),
  permission: namedCode(ACL_PERMISSION_TYPES),
}
const DESCRIBED_ACLS = throttled(
  untagged({ ...STATUS_FIELDS, resources: structs({ ...ACL_RESOURCE, entries: structs(ACL_ENTRY) }) }),
)

/** Returns the layout of a request that matches every ACL on this type of resource. */
const aclFilter = (resourceType: 'ANY' | 'TOPIC') =>
  struct({
    resourceType: fixed(ACL_RESOURCE.resourceType, resourceType),
    resourceName: fixed(strOrNull, null),
    patternType: fixed(ACL_RESOURCE.patternType, 'ANY'),
    principal: fixed(strOrNull, null),
    host: fixed(strOrNull, null),
    operation: fixed(ACL_ENTRY.operation, 'ANY'),
    permission: fixed(ACL_ENTRY.permission, 'ANY'),
  })

const DescribeAclsV3 = defineMessage({
  name: 'DescribeAcls',
  key: 29,
  version: 3,
  request: aclFilter('ANY'),
  response: DESCRIBED_ACLS.map(({ resources, ...status }) => ({
    ...status,
    bindings: resources.flatMap(({ entries, ...resource }) =>
      entries.map((entry): AclBinding => ({ ...resource, ...entry })),
    ),
  })),
})

/** Lists all ACLs. Brokers before Kafka 3.3 get version 2, which only lacks ACLs on users (KIP-373). */
export const DescribeAllAcls = withOlderVersion(DescribeAclsV3, 2)

/**
 * Lists the name patterns of all topic ACLs. The error is SECURITY_DISABLED (54) without an authorizer, and 31 without
 * DESCRIBE on the cluster.
 */
export const DescribeTopicAcls = defineMessage({
  name: 'DescribeAcls',
  key: 29,
  version: 2,
  request: aclFilter('TOPIC'),
  response: DESCRIBED_ACLS.map(({ resources, ...status }) => ({
    ...status,
    patterns: resources.map(
      ({ resourceName, patternType }): TopicAclPattern => ({
        name: resourceName,
        prefixed: patternType === 'PREFIXED',
      }),
    ),
  })),
})

const CreateAclsV3 = defineMessage({
  name: 'CreateAcls',
  key: 30,
  version: 3,
  request: listRequest(structs({ ...ACL_RESOURCE, ...ACL_ENTRY })),
  response: throttled(structs(STATUS_FIELDS)),
})

/** Creates ACLs. The results are in the order of the request. */
export const CreateAcls = withOlderVersion(CreateAclsV3, 2)

const DELETED_ACLS = structs({ ...STATUS_FIELDS, ...ACL_RESOURCE, ...ACL_ENTRY })

/** Deletes ACLs, each by a filter that matches exactly that ACL. The results are in the order of the request. */
export const DeleteAcls = defineMessage({
  name: 'DeleteAcls',
  key: 31,
  version: 2,
  request: listRequest(structs({ ...ACL_RESOURCE, ...ACL_ENTRY })),
  response: throttled(
    structs({ ...STATUS_FIELDS, deleted: DELETED_ACLS }).map((filters) =>
      filters.map(({ deleted, ...status }) => deleted.find(({ error }) => error !== 0) ?? status),
    ),
  ),
})

// Client quotas and SCRAM users: DescribeClientQuotas v1, AlterClientQuotas v1 (KIP-546),
// DescribeUserScramCredentials v0, which returns no secrets, and AlterUserScramCredentials v0 (KIP-554).

const QUOTA_ENTITY = structs({ type: str, name: strOrNull })
const QUOTA_VALUES = structs({ key: str, value: f64 }).map((values) =>
  Object.fromEntries(values.map(({ key, value }) => [key, value])),
)
const QUOTA_CHANGES = structs({ key: str, value: f64, remove: bool }).from((values: QuotaChange['values']) =>
  Object.entries(values).map(([key, value]) => ({ key, value: value ?? 0, remove: value === null })),
)

/** Every quota of every entity. */
export const DescribeClientQuotas = defineMessage({
  name: 'DescribeClientQuotas',
  key: 48,
  version: 1,
  request: struct({ filters: fixed(arrayOf(str), []), strict: fixed(bool, false) }),
  response: throttled(untagged({ ...STATUS_FIELDS, quotas: structs({ entity: QUOTA_ENTITY, values: QUOTA_VALUES }) })),
})

export const AlterClientQuotas = defineMessage({
  name: 'AlterClientQuotas',
  key: 49,
  version: 1,
  request: listRequest(structs({ entity: QUOTA_ENTITY, values: QUOTA_CHANGES }), { validateOnly: fixed(bool, false) }),
  response: throttled(structs({ ...STATUS_FIELDS, entity: QUOTA_ENTITY })),
})

const SCRAM_FIELDS = { mechanism: namedCode(['UNKNOWN', 'SCRAM-SHA-256', 'SCRAM-SHA-512']), iterations: i32 }
/** Kafka gets only the salted password (RFC 5802). */
const SCRAM_CREDENTIALS = structs({ user: str, ...SCRAM_FIELDS, salt: blob, salted: blob })

/** Lists all SCRAM users. The error is 31 without DESCRIBE on the cluster. */
export const DescribeUserScramCredentials = defineMessage({
  name: 'DescribeUserScramCredentials',
  key: 50,
  version: 0,
  // An empty list and null both mean all users. kdr sends the empty list, because with null, Kafka 4.3 never answers a
  // principal that lacks the permission.
  request: struct({ users: fixed(arrayOf(str), []) }),
  response: throttled(
    untagged({
      ...STATUS_FIELDS,
      users: structs({ user: str, error: i16, message: skipped(str), mechanisms: structs(SCRAM_FIELDS) }),
    }),
  ),
})

export const AlterUserScramCredentials = defineMessage({
  name: 'AlterUserScramCredentials',
  key: 51,
  version: 0,
  request: struct({ deletions: fixed(arrayOf(str), []), upserts: SCRAM_CREDENTIALS }).from(
    (upserts: Encoded<typeof SCRAM_CREDENTIALS>) => ({ upserts }),
  ),
  response: throttled(structs({ user: skipped(str), ...STATUS_FIELDS })),
})

/**
 * The bit of DESCRIBE in a field of permissions. Its position is the code in org.apache.kafka.common.acl.AclOperation.
 */
export const DESCRIBE_OPERATION_BIT = 1 << 8

/** The principal's permissions on the cluster, one bit for each operation; all bits without an authorizer. */
export const DescribeCluster = defineMessage({
  name: 'DescribeCluster',
  key: 60,
  version: 0,
  request: struct({ withPermissions: fixed(bool, true) }),
  response: throttled(
    untagged({
      ...STATUS_FIELDS,
      clusterId: skipped(str),
      controller: skipped(i32),
      brokers: skipped(arrayOf(BROKER_LAYOUT)),
      operations: i32,
    }),
  ),
})

const PRINCIPAL_FIELDS = { type: str, name: str }

/** All tokens that the principal may see (KIP-48). Their secrets are not kept. */
export const DescribeDelegationToken = defineMessage({
  name: 'DescribeDelegationToken',
  key: 41,
  version: 2,
  request: struct({ owners: fixed(arrayOf(str), null) }),
  response: untagged({
    error: i16,
    tokens: arrayOf(
      struct({
        ...PRINCIPAL_FIELDS,
        issued: skipped(i64),
        expires: skipped(i64),
        validUntil: i64,
        id: str,
        hmac: skipped(blob),
        renewers: skipped(structs(PRINCIPAL_FIELDS)),
      }).map(({ type, name, id, validUntil }) => ({ id, owner: `${type}:${name}`, validUntil: Number(validUntil) })),
    ),
  }),
})

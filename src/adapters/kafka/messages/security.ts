// Messages about ACLs, client quotas and SCRAM users, and DescribeCluster v0 for the principal's own permissions.
import { KdrError } from '../../../errors.ts'
import type { AclBinding, ClientQuota } from '../../../model/contents.ts'
import type { ScramUser } from '../../../ports/kafka-backup.ts'
import { readResponseStatus, type WireMessage } from '../protocol/message.ts'
import type { WireReader } from '../protocol/wire.ts'

export interface TopicAclPattern {
  readonly name: string
  readonly prefixed: boolean
}

// DescribeAcls v3 for all ACLs and CreateAcls v3. Codes have the names that Kafka's own tools print.

const ACL_FILTER_ANY = 1
const ACL_RESOURCE_TYPES = ['UNKNOWN', 'ANY', 'TOPIC', 'GROUP', 'CLUSTER', 'TRANSACTIONAL_ID', 'DELEGATION_TOKEN', 'USER'] as const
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

/** A code that only a later Kafka knows keeps its number: `CODE_17`. */
const toAclName = (names: readonly string[], code: number): string => names[code] ?? `CODE_${code}`

/** The operations in a bit field of KIP-430. */
export const parseOperationBits = (bits: number): ReadonlySet<string> => new Set(ACL_OPERATIONS.filter((_, code) => (bits & (1 << code)) !== 0))

/** All operations: the permissions in a cluster without an authorizer. */
export const ALL_ACL_OPERATIONS: ReadonlySet<string> = new Set(ACL_OPERATIONS.slice(ACL_OPERATIONS.indexOf('READ')))

const toAclCode = (names: readonly string[], name: string): number => {
  const code = /^CODE_(\d+)$/.exec(name)?.[1]
  const found = code === undefined ? names.indexOf(name) : Number(code)
  if (found < 0) throw new KdrError(`an ACL contains ${name}, which Kafka does not know`, { code: 'acl-not-readable' })
  return found
}

const DescribeAclsV3: WireMessage<null, { readonly error: number; readonly message: string | null; readonly bindings: readonly AclBinding[] }> = {
  name: 'DescribeAcls',
  key: 29,
  version: 3,
  flexible: true,
  encode: (writer) => {
    writer.i8(ACL_FILTER_ANY).string(null).i8(ACL_FILTER_ANY).string(null).string(null).i8(ACL_FILTER_ANY).i8(ACL_FILTER_ANY).tags()
  },
  decode: (reader) => {
    const { error, message } = readResponseStatus(reader)
    const resources = reader.array((each) => {
      const resourceType = toAclName(ACL_RESOURCE_TYPES, each.i8())
      const resourceName = each.string()
      const patternType = toAclName(ACL_PATTERN_TYPES, each.i8())
      const bindings = each.array((entry): AclBinding => {
        const [principal, host] = [entry.string(), entry.string()]
        const [operation, permission] = [toAclName(ACL_OPERATIONS, entry.i8()), toAclName(ACL_PERMISSION_TYPES, entry.i8())]
        entry.tags()
        return { resourceType, resourceName, patternType, principal, host, operation, permission }
      })
      each.tags()
      return bindings
    })
    return { error, message, bindings: resources.flat() }
  },
}

/** Before 3.3 no ACL concerns users (KIP-373); the layout is the same. */
export const DescribeAllAcls: typeof DescribeAclsV3 = { ...DescribeAclsV3, older: { ...DescribeAclsV3, version: 2 } }

const CreateAclsV3: WireMessage<readonly AclBinding[], readonly { readonly error: number; readonly message: string | null }[]> = {
  name: 'CreateAcls',
  key: 30,
  version: 3,
  flexible: true,
  encode: (writer, bindings) => {
    writer.array(bindings, (each, acl) =>
      each
        .i8(toAclCode(ACL_RESOURCE_TYPES, acl.resourceType))
        .string(acl.resourceName)
        .i8(toAclCode(ACL_PATTERN_TYPES, acl.patternType))
        .string(acl.principal)
        .string(acl.host)
        .i8(toAclCode(ACL_OPERATIONS, acl.operation))
        .i8(toAclCode(ACL_PERMISSION_TYPES, acl.permission))
        .tags(),
    )
    writer.tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return reader.array((each) => {
      const answer = { error: each.i16(), message: each.nullableString() }
      each.tags()
      return answer
    })
  },
}

/** Answers are in the order of the request. */
export const CreateAcls: typeof CreateAclsV3 = { ...CreateAclsV3, older: { ...CreateAclsV3, version: 2 } }

// Client quotas and SCRAM users: DescribeClientQuotas v1, AlterClientQuotas v1 (KIP-546),
// DescribeUserScramCredentials v0, which returns no secrets, and AlterUserScramCredentials v0 (KIP-554).

const readQuotaEntity = (reader: WireReader): ClientQuota['entity'][number] => {
  const entity = { type: reader.string(), name: reader.nullableString() }
  reader.tags()
  return entity
}

/** Every quota of every entity. */
export const DescribeClientQuotas: WireMessage<null, { readonly error: number; readonly message: string | null; readonly quotas: readonly ClientQuota[] }> = {
  name: 'DescribeClientQuotas',
  key: 48,
  version: 1,
  flexible: true,
  encode: (writer) => {
    writer
      .array([], () => {})
      .bool(false)
      .tags()
  },
  decode: (reader) => {
    const { error, message } = readResponseStatus(reader)
    const quotas = reader.array((each): ClientQuota => {
      const entity = each.array(readQuotaEntity)
      const values = each.array((value) => {
        const pair = [value.string(), value.f64()] as const
        value.tags()
        return pair
      })
      each.tags()
      return { entity, values: Object.fromEntries(values) }
    })
    return { error, message, quotas }
  },
}

export const AlterClientQuotas: WireMessage<
  readonly ClientQuota[],
  readonly { readonly error: number; readonly message: string | null; readonly entity: ClientQuota['entity'] }[]
> = {
  name: 'AlterClientQuotas',
  key: 49,
  version: 1,
  flexible: true,
  encode: (writer, quotas) => {
    writer.array(quotas, (each, { entity, values }) =>
      each
        .array(entity, (list, { type, name }) => list.string(type).string(name).tags())
        .array(Object.entries(values), (list, [key, value]) => list.string(key).f64(value).bool(false).tags())
        .tags(),
    )
    writer.bool(false).tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return reader.array((each) => {
      const answer = { error: each.i16(), message: each.nullableString(), entity: each.array(readQuotaEntity) }
      each.tags()
      return answer
    })
  },
}

const SCRAM_MECHANISMS = ['UNKNOWN', 'SCRAM-SHA-256', 'SCRAM-SHA-512']

/** For all users; error 31 without DESCRIBE on the cluster. */
export const DescribeUserScramCredentials: WireMessage<
  null,
  { readonly error: number; readonly message: string | null; readonly users: readonly (ScramUser & { readonly error: number })[] }
> = {
  name: 'DescribeUserScramCredentials',
  key: 50,
  version: 0,
  flexible: true,
  encode: (writer) => {
    // An empty list instead of null, although both mean all users: for null, 4.3 never answers a principal that it refuses.
    writer.array([], () => {}).tags()
  },
  decode: (reader) => {
    const { error, message } = readResponseStatus(reader)
    const users = reader.array((each) => {
      const user = each.string()
      const failed = each.i16()
      each.nullableString() // error message
      const mechanisms = each.array((one) => {
        const code = one.i8()
        const row = { mechanism: SCRAM_MECHANISMS[code] ?? `CODE_${code}`, iterations: one.i32() }
        one.tags()
        return row
      })
      each.tags()
      return { user, error: failed, mechanisms }
    })
    return { error, message, users }
  },
}

/** Kafka gets only the salted password (RFC 5802). */
interface SaltedScramCredential {
  readonly user: string
  readonly mechanism: string
  readonly iterations: number
  readonly salt: Buffer
  readonly salted: Buffer
}

export const AlterUserScramCredentials: WireMessage<readonly SaltedScramCredential[], readonly { readonly error: number; readonly message: string | null }[]> =
  {
    name: 'AlterUserScramCredentials',
    key: 51,
    version: 0,
    flexible: true,
    encode: (writer, credentials) => {
      writer
        .array([], () => {}) // deletions
        .array(credentials, (each, { user, mechanism, iterations, salt, salted }) =>
          each.string(user).i8(SCRAM_MECHANISMS.indexOf(mechanism)).i32(iterations).bytes(salt).bytes(salted).tags(),
        )
        .tags()
    },
    decode: (reader) => {
      reader.i32() // throttle time
      return reader.array((each) => {
        each.string() // user
        const answer = { error: each.i16(), message: each.nullableString() }
        each.tags()
        return answer
      })
    },
  }

const ACL_RESOURCE_TOPIC = 2

const ACL_PATTERN_PREFIXED = 4

/** Patterns of all topic ACLs. SECURITY_DISABLED (54) without an authorizer; error 31 without DESCRIBE on the cluster. */
export const DescribeTopicAcls: WireMessage<null, { readonly error: number; readonly message: string | null; readonly patterns: readonly TopicAclPattern[] }> =
  {
    name: 'DescribeAcls',
    key: 29,
    version: 2,
    flexible: true,
    encode: (writer) => {
      writer.i8(ACL_RESOURCE_TOPIC).string(null).i8(ACL_FILTER_ANY).string(null).string(null).i8(ACL_FILTER_ANY).i8(ACL_FILTER_ANY).tags()
    },
    decode: (reader) => {
      const { error, message } = readResponseStatus(reader)
      const patterns = reader.array((each) => {
        each.i8() // resource type
        const pattern = { name: each.string(), prefixed: each.i8() === ACL_PATTERN_PREFIXED }
        each.array((entry) => {
          entry.string()
          entry.string()
          entry.i8()
          entry.i8()
          entry.tags()
        })
        each.tags()
        return pattern
      })
      return { error, message, patterns }
    },
  }

/** Bits of org.apache.kafka.common.acl.AclOperation by code. */
export const DESCRIBE_OPERATION_BIT = 1 << 8

/** The principal's permissions on the cluster, one bit for each operation; all bits without an authorizer. */
export const DescribeCluster: WireMessage<null, { readonly error: number; readonly message: string | null; readonly operations: number }> = {
  name: 'DescribeCluster',
  key: 60,
  version: 0,
  flexible: true,
  encode: (writer) => {
    writer.bool(true).tags()
  },
  decode: (reader) => {
    const answer = readResponseStatus(reader)
    reader.string() // cluster id
    reader.i32() // controller
    reader.array((broker) => {
      broker.i32()
      broker.string()
      broker.i32()
      broker.nullableString()
      broker.tags()
    })
    return { ...answer, operations: reader.i32() }
  },
}

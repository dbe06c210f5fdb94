// Lists the Kafka permissions that a restore needs, compares them with those that kdr has, and builds the commands that
// grant the missing ones. A restore and `kdr doctor` both use this list. All functions are pure: other code asks the
// brokers. If the brokers do not say whether kdr has a permission, that does not stop the restore.
import { compact, unique } from '../../collections.ts'
import { adviseLogin, isSharedPrincipal } from '../../model/acl-advice.ts'
import type { AuthorizedOperations } from '../../ports/kafka-backup.ts'
import type { PlatformReader } from '../../ports/platform.ts'

/** A permission, with the names of Kafka's own tools. */
export interface RequiredPermission {
  readonly resource: 'CLUSTER' | 'TOPIC' | 'GROUP'
  /** The name of the topic or the group. It is empty for the cluster. */
  readonly name: string
  readonly operation: string
  /** The same permission on the cluster is also enough, as for CREATE of topics. */
  readonly orOnCluster?: true
}

/** What a restore does to one topic. */
export interface TopicWork {
  readonly name: string
  readonly creates: boolean
  /** Whether it deletes the topic, or filler records. */
  readonly deletes: boolean
  readonly writes: boolean
  readonly reads: boolean
  readonly changesSettings: boolean
}

/** What a restore does to a cluster, as far as that needs permissions. */
interface RestoreWork {
  readonly topics: readonly TopicWork[]
  /** The groups whose offsets it commits. */
  readonly groups: readonly string[]
  /** Whether it must be able to list every group. A group that kdr may not see would count as missing. */
  readonly listsGroups: boolean
  readonly createsAcls: boolean
  readonly setsQuotas: boolean
}

const listTopicPermissions = (work: TopicWork): readonly RequiredPermission[] => {
  const need = (operation: string): RequiredPermission => ({ resource: 'TOPIC', name: work.name, operation })
  return compact([
    need('DESCRIBE'),
    need('DESCRIBE_CONFIGS'),
    work.creates && { ...need('CREATE'), orOnCluster: true as const },
    work.deletes && need('DELETE'),
    work.writes && need('WRITE'),
    work.reads && need('READ'),
    work.changesSettings && need('ALTER_CONFIGS'),
  ])
}

export const listRestorePermissions = (work: RestoreWork): readonly RequiredPermission[] => {
  const onCluster = (operation: string): RequiredPermission => ({ resource: 'CLUSTER', name: '', operation })
  return compact([
    ...work.topics.flatMap(listTopicPermissions),
    work.listsGroups && onCluster('DESCRIBE'),
    ...work.groups.map((name): RequiredPermission => ({ resource: 'GROUP', name, operation: 'READ' })),
    work.createsAcls && onCluster('ALTER'),
    work.setsQuotas && onCluster('ALTER_CONFIGS'),
  ])
}

interface PermissionGaps {
  readonly missing: readonly RequiredPermission[]
  readonly unknown: readonly RequiredPermission[]
}

/** Returns whether kdr has this permission, or null if the brokers have not said. */
const hasOperation = (
  { cluster, topics, groups }: AuthorizedOperations,
  { resource, name, operation }: RequiredPermission,
): boolean | null => {
  const granted = resource === 'CLUSTER' ? cluster : (resource === 'TOPIC' ? topics : groups).get(name)
  return granted?.known === true ? granted.value.has(operation) : null
}

/** Checks like `hasOperation`, but also accepts the permission on the cluster where that is enough. */
const isAllowed = (authorized: AuthorizedOperations, need: RequiredPermission): boolean | null => {
  const own = hasOperation(authorized, need)
  if (own === true || need.orOnCluster !== true) return own
  const onCluster = hasOperation(authorized, { ...need, resource: 'CLUSTER' })
  return onCluster === false ? own : onCluster
}

/** Returns the needed permissions that kdr lacks, and those about which the brokers gave no answer. */
export const findPermissionGaps = (
  authorized: AuthorizedOperations,
  needs: readonly RequiredPermission[],
): PermissionGaps => ({
  missing: needs.filter((need) => isAllowed(authorized, need) === false),
  unknown: needs.filter((need) => isAllowed(authorized, need) === null),
})

export interface AclGrant {
  readonly resource: RequiredPermission['resource']
  readonly names: readonly string[]
  /** Set if the names are prefixes. */
  readonly isPrefixed?: true
  readonly operations: readonly string[]
}

/** Groups names with the same missing permissions, to print one command for each group. */
export const groupIntoAclGrants = (needs: readonly RequiredPermission[]): readonly AclGrant[] => {
  const byResource = Map.groupBy(needs, ({ resource, name }) => JSON.stringify([resource, name]))
  const perResource = [...byResource.values()].map((same) => ({
    ...(same[0] as RequiredPermission),
    operations: unique(same.map(({ operation }) => operation)).sort(),
  }))
  const byOperations = Map.groupBy(perResource, ({ resource, operations }) => JSON.stringify([resource, operations]))
  return [...byOperations.values()].map((same) => {
    const { resource, operations } = same[0] as (typeof perResource)[number]
    return { resource, names: same.map(({ name }) => name), operations }
  })
}

/** Spells an operation as kafka-acls takes it, such as `AlterConfigs` for ALTER_CONFIGS. */
const toCliOperationName = (operation: string): string =>
  operation.toLowerCase().replace(/(?:^|_)(.)/g, (_, first: string) => first.toUpperCase())

const MAX_LISTED_NAMES = 5
const RESOURCE_LABELS = { CLUSTER: 'the cluster', TOPIC: 'topic', GROUP: 'group' } as const

export const describeAclGrant = ({ resource, names, operations }: AclGrant): string => {
  const operationList = operations.map(toCliOperationName).join(', ')
  if (resource === 'CLUSTER') return `${operationList} on ${RESOURCE_LABELS.CLUSTER}`
  const more = names.length > MAX_LISTED_NAMES ? ` and ${names.length - MAX_LISTED_NAMES} more` : ''
  const label = `${RESOURCE_LABELS[resource]}${names.length === 1 ? '' : 's'}`
  return `${operationList} on ${label} ${names.slice(0, MAX_LISTED_NAMES).join(', ')}${more}`
}

const buildResourceArgs = (resource: AclGrant['resource'], names: readonly string[]): readonly string[] => {
  if (resource === 'CLUSTER') return ['--cluster']
  const flag = resource === 'TOPIC' ? '--topic' : '--group'
  return names.flatMap((name) => [flag, name])
}

/** Returns the arguments of kafka-acls, with every name, so that the operator can run the command unchanged. */
export const buildKafkaAclsArgs = (
  { resource, names, operations, isPrefixed }: AclGrant,
  principal: string,
): readonly string[] => [
  '--add',
  '--allow-principal',
  principal,
  ...operations.flatMap((operation) => ['--operation', toCliOperationName(operation)]),
  ...buildResourceArgs(resource, names),
  ...(isPrefixed ? ['--resource-pattern-type', 'prefixed'] : []),
]

/** The file that printed commands name for an administrator's login, because kdr's own may be unable to grant ACLs. */
const ADMIN_LOGIN_FILE = 'admin.properties'

/**
 * Says how kdr gets these permissions. `commands` has the kafka-acls commands to print after `text`. It is empty if
 * other clients would get the permissions too, or if a Kubernetes operator would remove them.
 */
export const adviseOnGrants = (
  grants: readonly AclGrant[],
  principal: string | null,
  { commands, listener }: Pick<PlatformReader, 'commands' | 'listener'>,
  platformKind: string,
): { readonly text: string; readonly commands: readonly string[] } => {
  if (isSharedPrincipal(principal)) return { text: adviseLogin(platformKind), commands: [] }
  const operatorAdvice = listener?.current()?.grantAdvice
  if (operatorAdvice !== undefined) return { text: operatorAdvice, commands: [] }

  const needsLogin = commands.hasKafkaLogin?.() === true
  const login = needsLogin ? ['--command-config', ADMIN_LOGIN_FILE] : []
  return {
    text: `ask an administrator to run this${needsLogin ? `, with the administrator's own login in ${ADMIN_LOGIN_FILE}` : ''}:`,
    commands: grants.map((grant) =>
      commands.kafka('kafka-acls', [...login, ...buildKafkaAclsArgs(grant, principal ?? 'User:<kdr>')]),
    ),
  }
}

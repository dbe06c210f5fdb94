// Predicts which restored ACLs, quotas and SCRAM logins Strimzi's User Operator would remove, and builds the KafkaUsers
// that would keep them. For a name N, the operator makes the principals N and CN=N match the KafkaUser N. If there is
// none, it removes everything from both (KafkaUserOperator). The functions here do no I/O.
import { stringify } from 'yaml'
import { compact, omitUndefined, unique } from '../../../collections.ts'
import {
  type AccessForecast,
  type AclBinding,
  type ClientAccess,
  type ClientQuota,
  type RemovedAccess,
  toAclKey,
} from '../../../model/contents.ts'
import { isPauseRequested } from './pause.ts'
import { STRIMZI_CLUSTER_LABEL, type StrimziResource } from './resources.ts'

interface KafkaUserAcl {
  readonly resource: { readonly type: string; readonly name?: string; readonly patternType?: string }
  readonly operations?: readonly string[]
  /** The older form of `operations`, which only v1beta2 has. */
  readonly operation?: string
  readonly host?: string
  readonly type?: string
}

export type KafkaUserResource = StrimziResource<{
  readonly authentication?: { readonly type: string }
  readonly authorization?: { readonly type: string; readonly acls?: readonly KafkaUserAcl[] }
  readonly quotas?: Readonly<Record<string, number>>
}>

export interface UserOperatorRules {
  readonly apiVersion: string
  readonly cluster: string
  readonly namespace: string
  readonly users: readonly KafkaUserResource[]
  readonly managesAcls: boolean
  /** Matches the principals that the operator leaves alone, unless they have a KafkaUser. */
  readonly ignored: RegExp | null
}

export const IGNORED_USERS_VARIABLE = 'STRIMZI_IGNORED_USERS_PATTERN'
const SCRAM_MECHANISM = 'SCRAM-SHA-512'
const RESOURCE_NAME_PATTERN = /^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$/

/** `DescribeConfigs` → `DESCRIBE_CONFIGS`. */
const toConstantCase = (name: string): string => name.replaceAll(/(?<=[a-z])(?=[A-Z])/g, '_').toUpperCase()
/** `producer_byte_rate` → `producerByteRate`. */
const toCamelCase = (name: string): string =>
  name.toLowerCase().replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase())

const toBindings = (principal: string, { resource, host = '*', type = 'allow', ...rule }: KafkaUserAcl) =>
  (rule.operations ?? compact([rule.operation])).map(
    (operation): AclBinding => ({
      resourceType: toConstantCase(resource.type),
      resourceName: resource.type === 'cluster' ? 'kafka-cluster' : (resource.name ?? ''),
      patternType: resource.patternType === 'prefix' ? 'PREFIXED' : 'LITERAL',
      principal,
      host,
      operation: toConstantCase(operation),
      permission: type.toUpperCase(),
    }),
  )

const toKafkaUserAcl = (acl: AclBinding): KafkaUserAcl => ({
  resource: {
    type: toCamelCase(acl.resourceType),
    ...(acl.resourceType !== 'CLUSTER' && {
      name: acl.resourceName,
      patternType: acl.patternType === 'PREFIXED' ? 'prefix' : 'literal',
    }),
  },
  operations: [acl.operation.charAt(0) + toCamelCase(acl.operation).slice(1)],
  host: acl.host,
  type: acl.permission.toLowerCase(),
})

/**
 * Returns the user of a quota. Null for a default quota or one that involves a client id, which the operator never
 * changes.
 */
const getQuotaUser = ({ entity: [first, ...others] }: ClientQuota): string | null =>
  first?.type === 'user' && others.length === 0 ? first.name : null

/** Returns the part of `access` that belongs to this user, and that is of a kind which the operator changes. */
const selectUserAccess = (access: ClientAccess, user: string, managesAcls: boolean): ClientAccess => ({
  acls: managesAcls ? access.acls.filter(({ principal }) => principal === `User:${user}`) : [],
  quotas: access.quotas.filter((quota) => getQuotaUser(quota) === user),
  scramUsers: access.scramUsers
    .filter((each) => each.user === user)
    .map(({ mechanisms }) => ({ user, mechanisms: mechanisms.filter((each) => each.mechanism === SCRAM_MECHANISM) }))
    .filter(({ mechanisms }) => mechanisms.length > 0),
})

const getKafkaUserName = ({ metadata, spec }: KafkaUserResource): string =>
  spec?.authentication?.type.startsWith('tls') ? `CN=${metadata.name}` : metadata.name

/** Returns the part of a user's access that its KafkaUser does not declare, and that the operator would remove. */
const omitDeclared = (userAccess: ClientAccess, resource: KafkaUserResource): ClientAccess => {
  const { authentication, authorization, quotas = {} } = resource.spec ?? {}
  const bindings = (authorization?.acls ?? []).flatMap((rule) => toBindings(`User:${getKafkaUserName(resource)}`, rule))
  const declared = new Set(bindings.map(toAclKey))
  return {
    acls: userAccess.acls.filter((acl) => !declared.has(toAclKey(acl))),
    quotas: userAccess.quotas.flatMap(({ entity, values }) => {
      const undeclared = Object.entries(values).filter(([key, value]) => quotas[toCamelCase(key)] !== value)
      return undeclared.length === 0 ? [] : [{ entity, values: Object.fromEntries(undeclared) }]
    }),
    scramUsers: authentication?.type === 'scram-sha-512' ? [] : userAccess.scramUsers,
  }
}

/** Chooses the authentication of a new KafkaUser. `tls-external` issues no certificate, so the client keeps its own. */
const chooseAuthentication = (user: string, { scramUsers }: ClientAccess) => {
  if (user.startsWith('CN=')) return { type: 'tls-external' }
  return scramUsers.length > 0 ? { type: 'scram-sha-512' } : undefined
}

/** Builds a KafkaUser that declares the `lost` access, by extending the existing one (`old`) if there is one. */
const buildKafkaUser = (rules: UserOperatorRules, user: string, lost: ClientAccess, old?: KafkaUserResource) => {
  const quotas = lost.quotas.flatMap(({ values }) =>
    Object.entries(values).map(([key, value]) => [toCamelCase(key), value]),
  )
  const acls = [...(old?.spec?.authorization?.acls ?? []), ...lost.acls.map(toKafkaUserAcl)]
  return {
    apiVersion: old?.apiVersion ?? rules.apiVersion,
    kind: 'KafkaUser',
    metadata: {
      name: user.replace(/^CN=/, ''),
      namespace: rules.namespace,
      labels: { ...old?.metadata.labels, [STRIMZI_CLUSTER_LABEL]: rules.cluster },
    },
    spec: {
      ...old?.spec,
      ...omitUndefined({ authentication: old?.spec?.authentication ?? chooseAuthentication(user, lost) }),
      ...(acls.length > 0 && { authorization: { type: 'simple', acls } }),
      ...(quotas.length > 0 && { quotas: { ...old?.spec?.quotas, ...Object.fromEntries(quotas) } }),
    },
  }
}

const hasNoAccessSettings = ({ acls, quotas, scramUsers }: ClientAccess): boolean =>
  acls.length + quotas.length + scramUsers.length === 0

/**
 * Returns the parts of `access` that the operator would remove, each with a remedy, and those that it would leave
 * alone.
 */
export const forecastUserOperator = (
  rules: UserOperatorRules,
  access: ClientAccess,
): Pick<AccessForecast, 'removed' | 'tolerated'> => {
  const resources = new Map(rules.users.map((resource) => [resource.metadata.name, resource]))
  /** The principal that each KafkaUser stands for, including the KafkaUsers that kdr proposes. */
  const userByName = new Map(rules.users.map((resource) => [resource.metadata.name, getKafkaUserName(resource)]))
  const removed: RemovedAccess[] = []
  const tolerated: ClientAccess[] = []
  const users = compact([
    ...access.acls.map(({ principal }) => /^User:(.+)$/.exec(principal)?.[1]),
    ...access.quotas.map(getQuotaUser),
    ...access.scramUsers.map(({ user }) => user),
  ])

  for (const user of unique(users)) {
    const userAccess = selectUserAccess(access, user, rules.managesAcls)
    const name = user.replace(/^CN=/, '')
    const resource = resources.get(name)
    // For `CN=a,O=b`, the operator looks only at `a` and `CN=a`, so it never touches the access of the whole name.
    const isLongName = user.includes('CN=') && name.includes('=')
    // The operator leaves a user alone if its KafkaUser is paused, or if it has none and the operator ignores its name.
    if (resource === undefined ? isLongName || rules.ignored?.test(user) : isPauseRequested(resource)) {
      tolerated.push(userAccess)
      continue
    }

    // `a` and `CN=a` are two users, but would need the same KafkaUser `a`. `owner` is the one for which that stands.
    const owner = userByName.get(name) ?? user
    const lost = resource !== undefined && owner === user ? omitDeclared(userAccess, resource) : userAccess
    if (hasNoAccessSettings(lost)) continue
    userByName.set(name, owner)

    const reportRemoved = (remedy: string, manifest: string | null = null) =>
      removed.push({ ...lost, principal: `User:${user}`, remedy, manifest })
    if (owner !== user) reportRemoved(`KafkaUser ${name} is for User:${owner}, and cannot be for both`)
    else if (!RESOURCE_NAME_PATTERN.test(name))
      reportRemoved(
        `no KafkaUser can have this name: add it to ${IGNORED_USERS_VARIABLE} of the operator, and restore again`,
      )
    else {
      const password = lost.scramUsers.length > 0 ? ', with a new password in its Secret' : ''
      const remedy = `${resource === undefined ? 'a new' : 'a changed'} KafkaUser ${name} keeps this${password}`
      reportRemoved(remedy, stringify(buildKafkaUser(rules, user, lost, resource)))
    }
  }

  return {
    removed,
    tolerated: {
      acls: tolerated.flatMap(({ acls }) => acls),
      quotas: tolerated.flatMap(({ quotas }) => quotas),
      scramUsers: tolerated.flatMap(({ scramUsers }) => scramUsers),
    },
  }
}

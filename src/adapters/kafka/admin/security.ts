// Reads and changes ACLs, client quotas and SCRAM users, and reads the permissions of kdr's own principal.

import { randomBytes } from 'node:crypto'
import { inChunks } from '../../../collections.ts'
import { errorMessage, KdrError, unlessAborted } from '../../../errors.ts'
import { ANONYMOUS_PRINCIPAL } from '../../../model/acl-advice.ts'
import type { AclBinding, ClientQuota } from '../../../model/contents.ts'
import { isFenceMarker } from '../../../model/fence-acls.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import { formatQuotaEntity, type QuotaChange } from '../../../model/quotas.ts'
import type {
  AclOperations,
  AuthorizedOperations,
  DelegationToken,
  NewScramCredential,
  ScramUser,
} from '../../../ports/kafka-backup.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { knownUnlessRefused, readOrUnknown } from '../connection/failures.ts'
import type { LinkSettings } from '../connection/link.ts'
import {
  findGroupRoutes,
  openControllerChannel,
  readCoordinatorView,
  requestFromController,
} from '../connection/routing.ts'
import { SCRAM_HASHES, saltScramPassword } from '../connection/sasl.ts'
import { DescribeGroupsWithPermissions } from '../messages/groups.ts'
import { MetadataWithPermissions } from '../messages/metadata.ts'
import {
  ALL_ACL_OPERATIONS,
  AlterClientQuotas,
  AlterUserScramCredentials,
  CreateAcls,
  DeleteAcls,
  DescribeAllAcls,
  DescribeClientQuotas,
  DescribeCluster,
  DescribeDelegationToken,
  DescribeTopicAcls,
  DescribeUserScramCredentials,
  parseOperationBits,
} from '../messages/security.ts'
import { formatKafkaError, kafkaResponseError, SECURITY_DISABLED } from '../protocol/error-codes.ts'
import type { WireMessage } from '../protocol/message.ts'
import { readCapabilities } from './capabilities.ts'
import { hasBuiltInAuthorizer } from './metadata.ts'

const SECURITY_NAMES_PER_REQUEST = 1000
/**
 * The errors of a principal that may not describe a resource. It then has no READ, WRITE, DELETE or ALTER either,
 * because each of those implies DESCRIBE.
 */
const AUTHORIZATION_ERROR_CODES = [29, 30, 31]
/** The value of the field `operations` if the request did not ask for permissions, or the broker does not know them. */
const OPERATIONS_OMITTED = -(2 ** 31)

type AuthorizedOperationsRow = { readonly name: string; readonly error: number; readonly operations: number }

/**
 * Returns the permissions in a response, whose `operations` has one bit for each. With an error, a 0 there does not
 * prove that kdr has none, so the error decides.
 */
const toKnownOperations = ({ error, operations }: AuthorizedOperationsRow, by: string): Known<AclOperations> => {
  if (operations !== OPERATIONS_OMITTED && (operations !== 0 || error === 0))
    return known(parseOperationBits(operations), by)
  return AUTHORIZATION_ERROR_CODES.includes(error)
    ? known(new Set<string>(), by)
    : unknown(error === 0 ? 'the broker did not report the permissions' : formatKafkaError(error), by)
}

const readAuthorizedOperations = async (
  cluster: ClusterClient,
  endpoint: string,
  message: WireMessage<readonly string[] | null, readonly AuthorizedOperationsRow[]>,
  names: readonly string[],
  signal: AbortSignal,
): Promise<readonly (readonly [string, Known<AclOperations>])[]> => {
  const by = `${message.name} from ${endpoint}`
  const permissions: (readonly [string, Known<AclOperations>])[] = []
  for (const chunk of inChunks(names, SECURITY_NAMES_PER_REQUEST)) {
    try {
      for (const row of await cluster.request(endpoint, 'read', message, chunk, signal))
        permissions.push([row.name, toKnownOperations(row, by)])
    } catch (error) {
      signal.throwIfAborted()
      for (const name of chunk) permissions.push([name, unknown(errorMessage(error), by)])
    }
  }
  return permissions
}

const toPermissionMap = (
  names: readonly string[],
  permissions: readonly (readonly [string, Known<AclOperations>])[],
): ReadonlyMap<string, Known<AclOperations>> => {
  const byName = new Map(permissions)
  return new Map(names.map((name) => [name, byName.get(name) ?? unknown('the answer lacks this name', 'the brokers')]))
}

/** Sorts groups by the endpoint of their coordinator. A group without a coordinator goes to `fallbackEndpoint`. */
const groupByCoordinator = async (
  cluster: ClusterClient,
  groups: readonly string[],
  fallbackEndpoint: string,
  signal: AbortSignal,
): Promise<Map<string, string[]>> => {
  if (groups.length === 0) return new Map()
  const routes = await findGroupRoutes(cluster, await readCoordinatorView(cluster, signal), groups, signal)
  const endpoints = new Map(
    routes.map((route, at) => [groups[at], 'endpoint' in route ? route.endpoint : fallbackEndpoint]),
  )
  return Map.groupBy(groups, (group) => endpoints.get(group) ?? fallbackEndpoint)
}

const readClusterOperations = (
  cluster: ClusterClient,
  endpoint: string,
  signal: AbortSignal,
): Promise<Known<AclOperations>> =>
  readOrUnknown(`DescribeCluster from ${endpoint}`, signal, async (by) =>
    toKnownOperations({ name: '', ...(await cluster.request(endpoint, 'read', DescribeCluster, null, signal)) }, by),
  )

/**
 * Returns kdr's principal, provided that the brokers do not map names. Returns null if the name comes from a
 * certificate, a token or a Kerberos ticket.
 */
export const inferPrincipal = ({ sasl, tls }: Pick<LinkSettings, 'sasl' | 'tls'>): string | null => {
  if (sasl !== null) return 'username' in sasl && sasl.delegationToken !== true ? `User:${sasl.username}` : null
  return tls === null || tls.cert === null ? ANONYMOUS_PRINCIPAL : null
}

/**
 * Asks the brokers what kdr's principal may do with the cluster, these topics and these groups (KIP-430). Without an
 * authorizer, it may do everything. Throws `no-broker-answered`.
 */
export const readKafkaPermissions = async (
  cluster: ClusterClient,
  settings: Pick<LinkSettings, 'sasl' | 'tls'>,
  topics: readonly string[],
  groups: readonly string[],
  signal: AbortSignal,
): Promise<AuthorizedOperations> => {
  const { by } = await cluster.metadata([], signal)
  const principal = inferPrincipal(settings)
  const acls = await cluster
    .request(by, 'read', DescribeTopicAcls, null, signal)
    .catch(unlessAborted(signal, () => null))
  if (acls?.error === SECURITY_DISABLED) {
    const allOperations = known(ALL_ACL_OPERATIONS, `DescribeAcls from ${by}`)
    return {
      principal,
      cluster: allOperations,
      topics: new Map(topics.map((name) => [name, allOperations])),
      groups: new Map(groups.map((name) => [name, allOperations])),
    }
  }

  const coordinators = await groupByCoordinator(cluster, groups, by, signal)
  const [ofCluster, ofTopics, ofGroups] = await Promise.all([
    readClusterOperations(cluster, by, signal),
    readAuthorizedOperations(cluster, by, MetadataWithPermissions, topics, signal),
    Promise.all(
      [...coordinators].map(([endpoint, chunk]) =>
        readAuthorizedOperations(cluster, endpoint, DescribeGroupsWithPermissions, chunk, signal),
      ),
    ),
  ])
  return {
    principal,
    cluster: ofCluster,
    topics: toPermissionMap(topics, ofTopics),
    groups: toPermissionMap(groups, ofGroups.flat()),
  }
}

// Reads and restores all ACLs, client quotas and SCRAM users.

const ENTRIES_PER_REQUEST = 500

/**
 * Lists all ACLs. The list is empty if the cluster has no authorizer. It is unknown if an authorizer other than Kafka's
 * own lists none, because that may store its rules elsewhere. Throws `no-broker-answered`.
 */
export const listAclBindings = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<Known<readonly AclBinding[]>> => {
  const metadata = await cluster.metadata([], signal)
  return readOrUnknown(`DescribeAcls from ${metadata.by}`, signal, async (by) => {
    const { error, message, bindings } = await cluster.request(metadata.by, 'read', DescribeAllAcls, null, signal)
    if (error === SECURITY_DISABLED) return known([], by)
    if (error !== 0) return knownUnlessRefused({ error, message }, bindings, by)
    if (bindings.length > 0 || (await hasBuiltInAuthorizer(cluster, metadata, signal))) return known(bindings, by)
    // A managed service keeps its roles outside the cluster, so there an empty list is complete.
    if ((await readCapabilities(cluster, signal)).isService) return known([], by)
    return unknown(
      "the broker listed no ACLs, but its authorizer may not be Kafka's own and may store its rules elsewhere",
      by,
    )
  })
}

/**
 * Lists the ACLs that mark a restore's fence. An empty list can be trusted, because any authorizer that has accepted
 * these ACLs also lists them. Throws `no-broker-answered`.
 */
export const listFenceMarkers = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<Known<readonly AclBinding[]>> => {
  const { by: endpoint } = await cluster.metadata([], signal)
  return readOrUnknown(`DescribeAcls from ${endpoint}`, signal, async (by) => {
    const answer = await cluster.request(endpoint, 'read', DescribeAllAcls, null, signal)
    if (answer.error === SECURITY_DISABLED) return known([], by)
    return knownUnlessRefused(answer, answer.bindings.filter(isFenceMarker), by)
  })
}

/**
 * Lists all client quotas. With ZooKeeper, the broker reads them from there, and waits while it is down. Throws
 * `no-broker-answered`.
 */
export const listClientQuotas = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<Known<readonly ClientQuota[]>> => {
  const { by: endpoint } = await cluster.metadata([], signal)
  return readOrUnknown(`DescribeClientQuotas from ${endpoint}`, signal, async (by) => {
    const answer = await cluster.request(endpoint, 'quotas', DescribeClientQuotas, null, signal)
    return knownUnlessRefused(answer, answer.quotas, by)
  })
}

/** Lists all SCRAM users with their mechanisms. Throws `no-broker-answered` or `no-controller`. */
export const listScramUsers = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<Known<readonly ScramUser[]>> => {
  const endpoint = await cluster.controller(signal)
  return readOrUnknown(`DescribeUserScramCredentials from ${endpoint}`, signal, async (by) => {
    const answer = await cluster.request(endpoint, 'configs', DescribeUserScramCredentials, null, signal)
    const failed = answer.users.find(({ error }) => error !== 0)
    if (answer.error === 0 && failed !== undefined)
      return unknown(`user ${failed.user}: ${formatKafkaError(failed.error)}`, by)
    const users = answer.users.map(({ user, mechanisms }) => ({ user, mechanisms }))
    return knownUnlessRefused(answer, users, by)
  })
}

/**
 * Creates or deletes ACLs. DENY rules go first, so that no user has a forbidden permission for a moment while ACLs are
 * created. Throws Kafka's error, or `acl-not-readable`.
 */
export const changeAclBindings = async (
  cluster: ClusterClient,
  verb: 'create' | 'delete',
  bindings: readonly AclBinding[],
  signal: AbortSignal,
): Promise<void> => {
  const denying = bindings.filter(({ permission }) => permission === 'DENY')
  const others = bindings.filter(({ permission }) => permission !== 'DENY')
  const controller = openControllerChannel(cluster)
  for (const chunk of [...inChunks(denying, ENTRIES_PER_REQUEST), ...inChunks(others, ENTRIES_PER_REQUEST)]) {
    const { answer } = await requestFromController(
      controller,
      verb === 'create' ? CreateAcls : DeleteAcls,
      chunk,
      signal,
    )
    for (const [at, { resourceType, resourceName, principal }] of chunk.entries()) {
      const { error, message } = answer[at] ?? { error: -1, message: 'the answer lacks the ACL' }
      if (error !== 0)
        throw kafkaResponseError(
          `cannot ${verb} the ACL for ${principal} on ${resourceType} ${resourceName}`,
          error,
          message,
        )
    }
  }
}

/** Sets or removes client quotas. Throws Kafka's error if it refuses one. */
export const alterClientQuotas = async (
  cluster: ClusterClient,
  quotas: readonly QuotaChange[],
  signal: AbortSignal,
): Promise<void> => {
  const controller = openControllerChannel(cluster)
  // Kafka refuses a request that names an entity twice.
  const merged = Array.from(Map.groupBy(quotas, ({ entity }) => JSON.stringify(entity)).values(), (same) =>
    same.reduce((one, other) => ({ entity: one.entity, values: { ...one.values, ...other.values } })),
  )
  for (const chunk of inChunks(merged, ENTRIES_PER_REQUEST)) {
    const { answer, endpoint } = await requestFromController(controller, AlterClientQuotas, chunk, signal)
    const failed = answer.find(({ error }) => error !== 0)
    if (failed !== undefined)
      throw kafkaResponseError(`cannot set the quota of ${formatQuotaEntity(failed)}`, failed.error, failed.message)
    if (answer.length < chunk.length)
      throw kafkaResponseError(`AlterClientQuotas at ${endpoint}`, -1, 'the answer lacks some quotas')
  }
}

/**
 * Creates a SCRAM user, or replaces its password. kdr salts the password here, so that no broker gets the password
 * itself. Throws Kafka's error, or `scram-mechanism-unknown`.
 */
export const upsertScramUser = async (
  cluster: ClusterClient,
  { user, mechanism, iterations, password }: NewScramCredential,
  signal: AbortSignal,
): Promise<void> => {
  const hash = SCRAM_HASHES[mechanism]
  if (hash === undefined)
    throw new KdrError(`cannot create user ${user}: kdr does not support ${mechanism}`, {
      code: 'scram-mechanism-unknown',
    })

  const salt = randomBytes(24)
  const credential = {
    user,
    mechanism,
    iterations,
    salt,
    salted: await saltScramPassword(password, salt, iterations, hash),
  }
  const { answer } = await requestFromController(
    openControllerChannel(cluster),
    AlterUserScramCredentials,
    [credential],
    signal,
  )
  const { error, message } = answer[0] ?? { error: -1, message: 'the answer lacks the user' }
  if (error !== 0) throw kafkaResponseError(`cannot create user ${user}`, error, message)
}

/**
 * Lists the delegation tokens that kdr may see. If the broker returns an error, the list is empty: either tokens are
 * disabled, or kdr has not logged in.
 */
export const listDelegationTokens = (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<Known<readonly DelegationToken[]>> =>
  readOrUnknown('DescribeDelegationToken', signal, async (by) => {
    const { by: endpoint } = await cluster.metadata([], signal)
    if (!(await cluster.link(endpoint, 'read').offers(DescribeDelegationToken, signal))) return known([], by)
    return known((await cluster.request(endpoint, 'read', DescribeDelegationToken, null, signal)).tokens, by)
  })

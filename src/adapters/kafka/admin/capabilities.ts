// Finds out which capabilities a cluster lacks, such as ACLs or the listing of log directories. Managed services lack
// many that Apache Kafka has. The result is cached.
//
// 1. ApiVersions shows which requests the brokers do not offer at all.
// 2. Small harmless requests, called probes, show which of the offered requests the brokers refuse.
// 3. A refused capability counts as lacking only if it is withheld from every client, so that no permission for kdr
//    would help.

import { pick } from '../../../collections.ts'
import { unlessAborted } from '../../../errors.ts'
import type { Capability, ClusterCapabilities } from '../../../model/capabilities.ts'
import { isUnknownBecause, type Known, known } from '../../../model/known.ts'
import { createSharedSignal, raceAbort } from '../../../ports/async.ts'
import { minutes, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import { type ClusterClient, LEADER_AND_ISR_KEY, type RequestLane } from '../connection/cluster.ts'
import type { BrokerLink } from '../connection/link.ts'
import {
  AlterConfigs,
  DescribeConfigs,
  IncrementalAlterConfigs,
  ListClientMetricsResources,
} from '../messages/configs.ts'
import { FindCoordinator, ListGroups, OffsetCommit, OffsetFetch } from '../messages/groups.ts'
import { formatBrokerEndpoint } from '../messages/metadata.ts'
import { DescribeQuorum } from '../messages/quorum.ts'
import { Fetch, ListOffsets, OffsetForLeaderEpoch, Produce } from '../messages/records.ts'
import {
  DescribeClientQuotas,
  DescribeCluster,
  DescribeTopicAcls,
  DescribeUserScramCredentials,
  parseOperationBits,
} from '../messages/security.ts'
import {
  CreateTopics,
  DeleteRecords,
  DeleteTopics,
  DescribeLogDirs,
  ListPartitionReassignments,
} from '../messages/topics.ts'
import { DescribeProducers, InitProducerId } from '../messages/transactions.ts'
import { getKafkaErrorName } from '../protocol/error-codes.ts'
import type { WireMessage } from '../protocol/message.ts'

type OfferedVersions = Awaited<ReturnType<BrokerLink['versions']>>

interface VersionedRequest {
  readonly name: string
  readonly key: number
  readonly version: number
  readonly older?: VersionedRequest
}

/** Returns the newest version of the message that the broker offers, or null if it offers none. */
export const pickOfferedVersion = <Message extends VersionedRequest>(
  versions: OfferedVersions,
  message: Message,
): Message | null => {
  const range = versions[message.key]
  if (range !== undefined && range.minVersion <= message.version && message.version <= range.maxVersion) return message
  return message.older === undefined ? null : pickOfferedVersion(versions, message.older as Message)
}

const explainUnoffered = (versions: OfferedVersions, request: VersionedRequest): string | null => {
  if (pickOfferedVersion(versions, request) !== null) return null
  const range = versions[request.key]
  return range === undefined
    ? `the brokers do not offer ${request.name}`
    : `the brokers offer ${request.name} v${range.minVersion} to v${range.maxVersion}, which kdr cannot use`
}

const REQUESTS_BY_CAPABILITY: Readonly<Partial<Record<Capability, readonly VersionedRequest[]>>> = {
  fetch: [Fetch, ListOffsets],
  topicSettings: [DescribeConfigs],
  groups: [ListGroups, OffsetFetch],
  produce: [Produce, InitProducerId],
  createTopics: [CreateTopics],
  deleteTopics: [DeleteTopics],
  deleteRecords: [DeleteRecords],
  commitOffsets: [OffsetCommit, FindCoordinator],
  logDirs: [DescribeLogDirs],
  reassignments: [ListPartitionReassignments],
  transactions: [DescribeProducers],
  leaderEpochs: [OffsetForLeaderEpoch],
  acls: [DescribeTopicAcls],
  quotas: [DescribeClientQuotas],
  scramUsers: [DescribeUserScramCredentials],
  brokerSettings: [DescribeConfigs],
}

/**
 * Apache Kafka may lack these too, depending on its version and configuration. So their absence is no sign of a managed
 * service.
 */
const OPTIONAL_CAPABILITIES: ReadonlySet<string> = new Set<Capability>(['scramUsers', 'clientSettings', 'acls'])

/** The capabilities that a cluster lacks, each with the reason. */
type LackingCapabilities = Partial<Record<Capability, string>>

/** Returns whether the cluster lacks something that Apache Kafka always has, which is the sign of a managed service. */
const hasServiceSign = (lacking: LackingCapabilities): boolean =>
  Object.keys(lacking).some((one) => !OPTIONAL_CAPABILITIES.has(one))

const listUnofferedRequests = (versions: OfferedVersions): LackingCapabilities => {
  const lacking: LackingCapabilities = {}
  // Go backwards, so that the reason of the first request in the list is the one that stays.
  for (const [capability, requests] of Object.entries(REQUESTS_BY_CAPABILITY))
    for (const request of requests.toReversed()) {
      const why = explainUnoffered(versions, request)
      if (why !== null) lacking[capability as Capability] = why
    }

  // Either of two requests can change a topic's settings.
  const whyNotIncremental = explainUnoffered(versions, IncrementalAlterConfigs)
  if (whyNotIncremental !== null && pickOfferedVersion(versions, AlterConfigs) === null)
    lacking.alterTopics = whyNotIncremental
  // Apache Kafka offers DescribeQuorum with KRaft, and LeaderAndIsr with ZooKeeper. A cluster with neither hides its
  // quorum.
  if (versions[DescribeQuorum.key] === undefined && versions[LEADER_AND_ISR_KEY] === undefined)
    lacking.quorum = `the brokers do not offer ${DescribeQuorum.name}`
  return lacking
}

interface RefusalProbe {
  readonly request: VersionedRequest
  /** The permission on the cluster that Kafka requires for this request. */
  readonly needs: 'DESCRIBE' | 'DESCRIBE_CONFIGS'
  /** Resolves to Kafka's error code. */
  readonly send: (cluster: ClusterClient, broker: ProbedBroker, signal: AbortSignal) => Promise<number>
}

interface ProbedBroker {
  readonly id: number
  readonly endpoint: string
}

const defineProbe = <Q>(
  request: WireMessage<Q, { readonly error: number }>,
  body: Q,
  lane: RequestLane,
  needs: RefusalProbe['needs'] = 'DESCRIBE',
): RefusalProbe => ({
  request,
  needs,
  send: async (cluster, { endpoint }, signal) => (await cluster.request(endpoint, lane, request, body, signal)).error,
})

/** The probe of each capability. The third argument is the lane: which of the connections to a broker it uses. */
const REFUSAL_PROBES: Readonly<Partial<Record<Capability, RefusalProbe>>> = {
  quorum: defineProbe(DescribeQuorum, null, 'controller'),
  logDirs: defineProbe(DescribeLogDirs, 'none', 'disk'),
  reassignments: defineProbe(ListPartitionReassignments, { timeout: 1000 }, 'controller'),
  acls: defineProbe(DescribeTopicAcls, null, 'configs'),
  quotas: defineProbe(DescribeClientQuotas, null, 'configs', 'DESCRIBE_CONFIGS'),
  scramUsers: defineProbe(DescribeUserScramCredentials, null, 'configs'),
  clientSettings: defineProbe(ListClientMetricsResources, null, 'configs', 'DESCRIBE_CONFIGS'),
  brokerSettings: {
    request: DescribeConfigs,
    needs: 'DESCRIBE_CONFIGS',
    send: async (cluster, { id, endpoint }, signal) => {
      const request = { type: 'broker' as const, names: ['', String(id)], keys: ['log.retention.ms'] }
      const answers = await cluster.request(endpoint, 'configs', DescribeConfigs, request, signal)
      return answers.find(({ error }) => error !== 0)?.error ?? 0
    },
  },
}

const NOT_AUTHORIZED = 'CLUSTER_AUTHORIZATION_FAILED'
const NO_AUTHORIZER = 'SECURITY_DISABLED'
/** The errors that no permission would cure. */
const FINAL_REFUSALS = ['UNSUPPORTED_VERSION', 'POLICY_VIOLATION']
/**
 * This error alone proves no managed service: Apache Kafka also returns it if a load balancer sends a request to the
 * wrong broker.
 */
const INVALID_REQUEST = 'INVALID_REQUEST'

/** The prefix of Confluent Cloud's cluster ids, and the capabilities that none of its roles grants. */
const CONFLUENT_CLOUD = { prefix: 'lkc-', withholds: ['quorum', 'logDirs', 'reassignments', 'quotas', 'scramUsers'] }

/**
 * Returns whether a request has failed because the brokers refuse it or do not offer it, as opposed to not answering.
 */
const isRefusedRead = (read: Known<unknown>): boolean =>
  isUnknownBecause(read, 'not-offered') || isUnknownBecause(read, 'refused')

interface RefusalFacts {
  /** The name of the error of each probe that was answered. */
  readonly errors: ReadonlyMap<string, string>
  /** kdr's permissions on the cluster, as the brokers report them. */
  readonly granted: ReadonlySet<string>
  readonly isConfluentCloud: boolean
}

/** The probes that a broker forwards to the controllers. */
const FORWARDED_PROBES: readonly string[] = ['quorum', 'reassignments']
/**
 * The timeout of a forwarded probe. Controllers without a quorum never answer, and that must not delay the backup or
 * the diagnosis of a broken cluster.
 */
const FORWARDED_TIMEOUT_MS = seconds(2)

/**
 * Returns the unoffered capabilities, together with those that the brokers withhold from every client. A probe that
 * `isDeniedDespiteGrant` has failed as not authorized although kdr has the permission for it, so no ACL would help.
 */
const addWithheld = (
  unoffered: LackingCapabilities,
  { errors, granted, isConfluentCloud }: RefusalFacts,
): LackingCapabilities => {
  const lacking = { ...unoffered }
  const addIf = (isWithheld: (capability: string, error: string, isDeniedDespiteGrant: boolean) => boolean): void => {
    for (const [capability, { request, needs }] of Object.entries(REFUSAL_PROBES)) {
      const error = errors.get(capability)
      if (error !== undefined && isWithheld(capability, error, error === NOT_AUTHORIZED && granted.has(needs)))
        lacking[capability as Capability] = `the brokers refuse ${request.name} to every client (${error})`
    }
  }

  // The controllers may refuse kdr a permission that the brokers grant. Only a forwarded probe that has succeeded rules
  // that out.
  const controllersPermit = FORWARDED_PROBES.some((capability) => errors.get(capability) === getKafkaErrorName(0))
  addIf(
    (capability, error, isDeniedDespiteGrant) =>
      FINAL_REFUSALS.includes(error) ||
      (isDeniedDespiteGrant && (controllersPermit || !FORWARDED_PROBES.includes(capability))) ||
      (isConfluentCloud && error === NOT_AUTHORIZED && CONFLUENT_CLOUD.withholds.includes(capability)),
  )

  // Once the cluster is known to be a managed service, weaker evidence is enough.
  if (isConfluentCloud || hasServiceSign(lacking))
    addIf((_, error, isDeniedDespiteGrant) => isDeniedDespiteGrant || error === INVALID_REQUEST)
  if (errors.get('acls') === NO_AUTHORIZER) lacking.acls = 'this cluster has no authorizer'
  return lacking
}

/**
 * Asks the cluster for its capabilities. `isFinal` in the result is false if a probe got no answer; such a result is
 * not cached.
 */
const askCapabilities = async (cluster: ClusterClient, signal: AbortSignal) => {
  const { selfRun } = cluster.capabilities
  const { answer, by } = await cluster.metadata([], signal)
  const versions = await cluster.link(by, 'read').versions(signal)
  const unoffered = listUnofferedRequests(versions)
  const isConfluentCloud = !selfRun && answer.clusterId?.startsWith(CONFLUENT_CLOUD.prefix) === true
  const looksLikeApache = !isConfluentCloud && !hasServiceSign(unoffered)

  // Do not probe Apache Kafka with ZooKeeper. Its brokers read quotas and users from ZooKeeper, and wait without limit
  // if that is down.
  const isApacheWithZooKeeper = versions[LEADER_AND_ISR_KEY] !== undefined && looksLikeApache
  const brokers = answer.brokers.map((one) => ({ id: one.id, endpoint: formatBrokerEndpoint(one) }))
  const broker = brokers.find(({ endpoint }) => endpoint === by) ?? brokers[0]

  const errors = new Map<string, string>()
  let granted: ReadonlySet<string> = new Set()
  let isFinal = true
  const onSilence = unlessAborted(signal, () => {
    isFinal = false
  })

  // `selfRun` means that the user runs the brokers. Every refusal there is a missing permission, so kdr sends no
  // probes.
  if (!selfRun && !isApacheWithZooKeeper && broker !== undefined) {
    const probes = Object.entries(REFUSAL_PROBES).filter(([, { request }]) => pickOfferedVersion(versions, request))
    await Promise.all(
      probes.map(([capability, { send }]) => {
        const hasShortTimeout = looksLikeApache && FORWARDED_PROBES.includes(capability)
        const limit = hasShortTimeout ? systemClock.deadline(FORWARDED_TIMEOUT_MS) : signal
        const answered = raceAbort(send(cluster, broker, signal), limit)
        return answered.then((code) => errors.set(capability, getKafkaErrorName(code)), onSilence)
      }),
    )
    // Read kdr's permissions, to tell a missing ACL from a request that is withheld from every client.
    if ([...errors.values()].includes(NOT_AUTHORIZED) && pickOfferedVersion(versions, DescribeCluster) !== null) {
      const described = await cluster.request(by, 'read', DescribeCluster, null, signal).catch(onSilence)
      if (described?.error === 0) granted = parseOperationBits(described.operations)
    }
  }

  const lacking = addWithheld(unoffered, { errors, granted, isConfluentCloud })
  const isService = isConfluentCloud || hasServiceSign(lacking)
  // Version 4 of DescribeLogDirs is the first that reports the size of a disk.
  const whyNoDiskSizes =
    lacking.logDirs ?? explainUnoffered(versions, { ...pick(DescribeLogDirs, ['name', 'key']), version: 4 })
  if (isService && whyNoDiskSizes !== null) lacking.diskSizes = whyNoDiskSizes
  // If the user runs the cluster's nodes, the quorum never counts as lacking: the safety checks before a start or stop
  // must insist on reading it.
  if (selfRun) delete lacking.quorum
  return { table: { selfRun, isService, lacking }, isFinal }
}

/**
 * How long the capabilities are cached. A process that runs for weeks notices an upgrade of its cluster after this
 * time.
 */
const CAPABILITIES_TTL_MS = minutes(10)

/** Returns the cluster's capabilities, from the cache if possible. Throws `no-broker-answered`. */
export const readCapabilities = (cluster: ClusterClient, signal: AbortSignal): Promise<ClusterCapabilities> => {
  const cache = cluster.capabilities
  if (cache.asked === undefined || cache.asked.until < performance.now()) {
    // Other callers wait for the same answer, so no caller's signal ends it. Each request has a timeout.
    const table = askCapabilities(cluster, createSharedSignal()).then((result) => {
      if (!result.isFinal) delete cache.asked
      return result.table
    })
    table.catch(() => delete cache.asked)
    cache.asked = { table, until: performance.now() + CAPABILITIES_TTL_MS }
  }
  return raceAbort(cache.asked.table, signal)
}

/**
 * Returns the result of `reading`, but turns a refusal into an empty list if the cluster lacks the capability: a
 * cluster without ACLs has none to back up. If the cluster offers the request only in versions that kdr cannot use, the
 * result stays unknown, because such items may exist.
 */
export const noneIfLacking = async <T>(
  cluster: ClusterClient,
  capability: Capability,
  reading: Promise<Known<readonly T[]>>,
  signal: AbortSignal,
): Promise<Known<readonly T[]>> => {
  const read = await reading
  if (!isRefusedRead(read)) return read
  const why = (await readCapabilities(cluster, signal)).lacking[capability]
  if (why === undefined) return read
  const versions = await cluster.link((await cluster.metadata([], signal)).by, 'read').versions(signal)
  const isUnusable = (request: VersionedRequest) =>
    versions[request.key] !== undefined && pickOfferedVersion(versions, request) === null
  return REQUESTS_BY_CAPABILITY[capability]?.some(isUnusable) ? read : known([], why)
}

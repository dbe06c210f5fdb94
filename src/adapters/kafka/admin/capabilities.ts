// Asks once what a cluster offers: ApiVersions shows the requests that it has, and a few small ones show which of these
// it refuses. A refusal counts only if no permission would cure it.
import { pick } from '../../../collections.ts'
import { unlessAborted } from '../../../errors.ts'
import type { Capability, ClusterCapabilities } from '../../../model/capabilities.ts'
import { isUnknownBecause, type Known, known } from '../../../model/known.ts'
import { createSharedSignal, raceAbort } from '../../../ports/async.ts'
import { minutes, seconds } from '../../../units.ts'
import {
  type ClusterClient,
  formatBrokerEndpoint,
  LEADER_AND_ISR_KEY,
  type RequestLane,
} from '../connection/cluster.ts'
import type { BrokerLink } from '../connection/link.ts'
import {
  AlterConfigs,
  DescribeConfigs,
  IncrementalAlterConfigs,
  ListClientMetricsResources,
} from '../messages/configs.ts'
import { FindCoordinator, ListGroups, OffsetCommit, OffsetFetch } from '../messages/groups.ts'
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

/** The newest version of the message that the broker offers; null: none. */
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

/** Apache Kafka lacks these too, by its version or its configuration. */
const OPTIONAL_CAPABILITIES: ReadonlySet<string> = new Set<Capability>(['scramUsers', 'clientSettings', 'acls'])

type Lacks = Partial<Record<Capability, string>>

const hasServiceSign = (lacking: Lacks): boolean => Object.keys(lacking).some((one) => !OPTIONAL_CAPABILITIES.has(one))

const listUnofferedRequests = (versions: OfferedVersions): Lacks => {
  const lacking: Lacks = {}
  for (const [capability, requests] of Object.entries(REQUESTS_BY_CAPABILITY))
    for (const request of requests.toReversed()) {
      const why = explainUnoffered(versions, request)
      if (why !== null) lacking[capability as Capability] = why
    }
  const unchangeable = explainUnoffered(versions, IncrementalAlterConfigs)
  if (unchangeable !== null && pickOfferedVersion(versions, AlterConfigs) === null) lacking.alterTopics = unchangeable
  // Apache Kafka has the first with KRaft, and the second with ZooKeeper.
  if (versions[DescribeQuorum.key] === undefined && versions[LEADER_AND_ISR_KEY] === undefined)
    lacking.quorum = `the brokers do not offer ${DescribeQuorum.name}`
  return lacking
}

interface RefusalProbe {
  readonly request: VersionedRequest
  /** The permission on the cluster that Kafka checks for it. */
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
/** No permission cures these. */
const FINAL_REFUSALS = ['UNSUPPORTED_VERSION', 'POLICY_VIOLATION']
/** Apache Kafka answers this too, if a load balancer leads to another broker. */
const INVALID_REQUEST = 'INVALID_REQUEST'

/** Confluent Cloud gives no role for these. Its ids of clusters begin with this. */
const CONFLUENT_CLOUD = { prefix: 'lkc-', withholds: ['quorum', 'logDirs', 'reassignments', 'quotas', 'scramUsers'] }

/** Whether a request has failed because the brokers refuse or lack it. A silent cluster is not asked for more. */
const isRefusal = (read: Known<unknown>): boolean =>
  isUnknownBecause(read, 'not-offered') || isUnknownBecause(read, 'refused')

interface RefusalFacts {
  /** The name of the error of each probe that was answered. */
  readonly errors: ReadonlyMap<string, string>
  /** The permissions of kdr on the cluster, by the brokers' own word. */
  readonly granted: ReadonlySet<string>
  readonly isConfluentCloud: boolean
}

/** The controllers answer these probes. */
const FORWARDED_PROBES: readonly string[] = ['quorum', 'reassignments']
/** Without a quorum they never do. That must not hold up the backup or the survey of a broken cluster. */
const FORWARDED_TIMEOUT_MS = seconds(2)

const addWithheld = (unoffered: Lacks, { errors, granted, isConfluentCloud }: RefusalFacts): Lacks => {
  const lacking = { ...unoffered }
  const addIf = (isWithheld: (capability: string, error: string, isPermitted: boolean) => boolean): void => {
    for (const [capability, { request, needs }] of Object.entries(REFUSAL_PROBES)) {
      const error = errors.get(capability)
      if (error !== undefined && isWithheld(capability, error, error === NOT_AUTHORIZED && granted.has(needs)))
        lacking[capability as Capability] = `the brokers refuse ${request.name} to every client (${error})`
    }
  }
  // kdr may lack a permission on the controllers. Only a probe that they have taken rules that out.
  const controllersPermit = FORWARDED_PROBES.some((capability) => errors.get(capability) === getKafkaErrorName(0))
  addIf(
    (capability, error, isPermitted) =>
      FINAL_REFUSALS.includes(error) ||
      (isPermitted && (controllersPermit || !FORWARDED_PROBES.includes(capability))) ||
      (isConfluentCloud && error === NOT_AUTHORIZED && CONFLUENT_CLOUD.withholds.includes(capability)),
  )
  if (isConfluentCloud || hasServiceSign(lacking))
    addIf((_, error, isPermitted) => isPermitted || error === INVALID_REQUEST)
  if (errors.get('acls') === NO_AUTHORIZER) lacking.acls = 'this cluster has no authorizer'
  return lacking
}

/** `isFinal` false: a probe got no answer. */
const askCapabilities = async (cluster: ClusterClient, signal: AbortSignal) => {
  const { selfRun } = cluster.capabilities
  const { answer, by } = await cluster.metadata([], signal)
  const versions = await cluster.link(by, 'read').versions(signal)
  const unoffered = listUnofferedRequests(versions)
  const isConfluentCloud = !selfRun && answer.clusterId?.startsWith(CONFLUENT_CLOUD.prefix) === true
  const looksPlain = !isConfluentCloud && !hasServiceSign(unoffered)
  // With ZooKeeper, a broker reads quotas and users from there, and waits without limit if it is down.
  const isPlainZooKeeper = versions[LEADER_AND_ISR_KEY] !== undefined && looksPlain
  const brokers = answer.brokers.map((one) => ({ id: one.id, endpoint: formatBrokerEndpoint(one) }))
  const broker = brokers.find(({ endpoint }) => endpoint === by) ?? brokers[0]
  const errors = new Map<string, string>()
  let granted: ReadonlySet<string> = new Set()
  let isFinal = true
  const onSilence = unlessAborted(signal, () => {
    isFinal = false
  })
  if (!selfRun && !isPlainZooKeeper && broker !== undefined) {
    const probes = Object.entries(REFUSAL_PROBES).filter(([, { request }]) => pickOfferedVersion(versions, request))
    await Promise.all(
      probes.map(([capability, { send }]) => {
        const isLimited = looksPlain && FORWARDED_PROBES.includes(capability)
        const limit = isLimited ? AbortSignal.timeout(FORWARDED_TIMEOUT_MS) : signal
        const answered = raceAbort(send(cluster, broker, signal), limit)
        return answered.then((code) => errors.set(capability, getKafkaErrorName(code)), onSilence)
      }),
    )
    if ([...errors.values()].includes(NOT_AUTHORIZED) && pickOfferedVersion(versions, DescribeCluster) !== null) {
      const described = await cluster.request(by, 'read', DescribeCluster, null, signal).catch(onSilence)
      if (described?.error === 0) granted = parseOperationBits(described.operations)
    }
  }
  const lacking = addWithheld(unoffered, { errors, granted, isConfluentCloud })
  const isService = isConfluentCloud || hasServiceSign(lacking)
  // Version 4 is the first with the size of a disk.
  const sizeless =
    lacking.logDirs ?? explainUnoffered(versions, { ...pick(DescribeLogDirs, ['name', 'key']), version: 4 })
  if (isService && sizeless !== null) lacking.diskSizes = sizeless
  // Guards that start and stop nodes need the quorum itself.
  if (selfRun) delete lacking.quorum
  return { table: { selfRun, isService, lacking }, isFinal }
}

/** A process that runs for weeks sees an upgrade of its cluster after this time. */
const CAPABILITIES_TTL_MS = minutes(10)

/** Throws `no-broker-answered`. */
export const readCapabilities = (cluster: ClusterClient, signal: AbortSignal): Promise<ClusterCapabilities> => {
  const cache = cluster.capabilities
  if (cache.asked === undefined || cache.asked.until < performance.now()) {
    // Other callers wait for the same answer, so no caller's signal ends it. Each request has a timeout.
    const table = askCapabilities(cluster, createSharedSignal()).then((found) => {
      if (!found.isFinal) delete cache.asked
      return found.table
    })
    table.catch(() => delete cache.asked)
    cache.asked = { table, until: performance.now() + CAPABILITIES_TTL_MS }
  }
  return raceAbort(cache.asked.table, signal)
}

/** A cluster has none of the things that it does not offer. It may have those that only kdr cannot ask for. */
export const noneIfLacking = async <T>(
  cluster: ClusterClient,
  capability: Capability,
  reading: Promise<Known<readonly T[]>>,
  signal: AbortSignal,
): Promise<Known<readonly T[]>> => {
  const read = await reading
  if (!isRefusal(read)) return read
  const why = (await readCapabilities(cluster, signal)).lacking[capability]
  if (why === undefined) return read
  const versions = await cluster.link((await cluster.metadata([], signal)).by, 'read').versions(signal)
  const isUnusable = (request: VersionedRequest) =>
    versions[request.key] !== undefined && pickOfferedVersion(versions, request) === null
  return REQUESTS_BY_CAPABILITY[capability]?.some(isUnusable) ? read : known([], why)
}

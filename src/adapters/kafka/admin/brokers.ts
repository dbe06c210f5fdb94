// Asks single brokers about themselves: whether they answer (a ping), their log directories, their Kafka release and
// their certificate.
import { errorCode, errorMessage, hasCode, KdrError, unlessAborted } from '../../../errors.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { LogDir } from '../../../model/survey.ts'
import type { BrokerPing, BrokerServerInfo } from '../../../ports/kafka.ts'
import { explainTlsError } from '../../system/tls.ts'
import { type ClusterClient, PING_LANE } from '../connection/cluster.ts'
import { readOrUnknown, unknownKafkaError } from '../connection/failures.ts'
import type { ApiVersionRanges } from '../connection/kafkajs.ts'
import { lacksCredentials, WrongListenerError } from '../connection/sasl.ts'
import { formatBrokerEndpoint, Metadata } from '../messages/metadata.ts'
import { DescribeLogDirs } from '../messages/topics.ts'
import { getKafkaErrorName } from '../protocol/error-codes.ts'

/**
 * Turns the error of a ping into its result. A broker that refuses the login is `ready`, because it has answered
 * ApiVersions before. A failed TLS handshake proves nothing about the broker, so it gives `silent`.
 */
const toFailedPing = (endpoint: string, error: unknown): BrokerPing => {
  const detail = errorMessage(error)
  const code = errorCode(error)
  if (error instanceof WrongListenerError) return { endpoint, answer: 'ready', id: null, detail, loginRefused: true }
  // kdr has closed its own client, which says nothing about the broker.
  if (code === 'closed') throw error
  if (code === 'authentication-failed' || lacksCredentials(error))
    return { endpoint, answer: 'ready', id: null, detail }
  if (code === 'broker-silent') return { endpoint, answer: 'silent', id: null, detail, timedOut: true }
  if (error instanceof KdrError && explainTlsError(error.cause)?.kind === 'host')
    return { endpoint, answer: 'silent', id: null, detail, isCertificateForOtherHost: true }
  return { endpoint, answer: code === 'broker-refused' ? 'refused' : 'silent', id: null, detail }
}

/** A new certificate seems to start in the future if this machine's clock is a little late. */
const CERTIFICATE_START_SKEW_MS = 600_000

interface PingAttempt {
  readonly ping: BrokerPing
  /**
   * Whether the connection broke. If it was an old connection, the error says nothing about the broker's present state.
   */
  readonly broke: boolean
}

/**
 * Pings one endpoint with a Metadata request for no topics. A broker does not report its own id, so kdr takes the id of
 * the broker that advertises this endpoint.
 */
const pingOnce = async (cluster: ClusterClient, endpoint: string, signal: AbortSignal): Promise<PingAttempt> => {
  const link = cluster.link(endpoint, PING_LANE)
  const findExpiry = () => {
    const { certificateFrom: from, certificateUntil: until } = link
    if (from !== null && from > Date.now() + CERTIFICATE_START_SKEW_MS) return { certificateExpiredAt: from }
    return until !== null && until < Date.now() ? { certificateExpiredAt: until } : null
  }

  // An open connection keeps working after its certificate has expired. Close it, so that the retry sees what new
  // clients get.
  if (findExpiry() !== null) {
    const error = new KdrError(`the certificate of ${endpoint} is not valid now`, { code: 'broker-unreachable' })
    link.destroy(error)
    return { ping: { ...toFailedPing(endpoint, error), ...findExpiry() }, broke: true }
  }

  const needsHandshake = link.certificateUntil === null
  try {
    const { brokers, controllerId } = await cluster.request(endpoint, PING_LANE, Metadata, [], signal)
    const id = brokers.find((broker) => formatBrokerEndpoint(broker) === endpoint)?.id ?? null
    // A broker that has no metadata yet lists neither brokers nor a controller. An empty list alone is not enough: a
    // broker also returns that on a listener that it does not advertise.
    const uninformed = brokers.length === 0 && controllerId < 0 ? { uninformed: true as const } : {}
    // The link has kept the answer to ApiVersions, so this sends no request.
    const release = inferKafkaRelease(await cluster.link(endpoint, PING_LANE).versions(signal))
    return {
      ping: { endpoint, answer: 'ready', id, ...uninformed, release, detail: 'answered ApiVersions and Metadata' },
      broke: false,
    }
  } catch (error) {
    signal.throwIfAborted()
    const expiry = findExpiry()
    // If this ping's own handshake has shown an expired certificate, do not retry. That would only double the wait for
    // a slow broker.
    const isConclusive = needsHandshake && expiry !== null
    return {
      ping: { ...toFailedPing(endpoint, error), ...expiry },
      broke: !isConclusive && hasCode(error, 'broker-refused', 'broker-unreachable'),
    }
  }
}

/**
 * Pings all endpoints at once. A ping whose connection broke is repeated once, because only a failed new connection
 * proves that no program listens.
 */
export const pingBrokers = (
  cluster: ClusterClient,
  endpoints: readonly string[],
  signal: AbortSignal,
): Promise<readonly BrokerPing[]> =>
  Promise.all(
    endpoints.map(async (endpoint) => {
      signal.throwIfAborted()
      const first = await pingOnce(cluster, endpoint, signal)
      return (first.broke ? await pingOnce(cluster, endpoint, signal) : first).ping
    }),
  )

/** Returns null for -1, with which a broker says that it does not know the size. */
const toByteCount = (bytes: bigint): number | null => (bytes < 0n ? null : Number(bytes))

/** Lists the replicas of a log directory, each as its partition (`orders-3`) and its bytes. */
const listReplicaSizes = (dir: {
  readonly topics: readonly string[]
  readonly sizes: readonly (readonly number[])[]
}) =>
  dir.topics.flatMap((topic, at) => {
    // The numbers alternate: a partition, its bytes, the next partition, its bytes.
    const pairs = dir.sizes[at] ?? []
    return Array.from({ length: pairs.length / 2 }, (_, row) => ({
      name: `${topic}-${pairs[2 * row]}`,
      bytes: pairs[2 * row + 1] ?? 0,
    }))
  })

const readBrokerLogDirs = (
  cluster: ClusterClient,
  endpoint: string,
  signal: AbortSignal,
  withPartitions: boolean,
): Promise<Known<readonly LogDir[]>> =>
  readOrUnknown(`DescribeLogDirs from ${endpoint}`, signal, async (by) => {
    const { error, dirs } = await cluster.request(
      endpoint,
      'disk',
      DescribeLogDirs,
      withPartitions ? 'all' : 'none',
      signal,
    )
    if (error !== 0) return unknownKafkaError(error, by)
    const rows = dirs.map((dir) => ({
      path: dir.path,
      error: dir.error === 0 ? null : getKafkaErrorName(dir.error),
      usableBytes: toByteCount(dir.usableBytes),
      totalBytes: toByteCount(dir.totalBytes),
      ...(dir.isCordoned && { isCordoned: true }),
      ...(withPartitions && { partitions: new Set(listReplicaSizes(dir).map(({ name }) => name)) }),
    }))
    return known(rows, by)
  })

/**
 * Returns the log directories of each broker, or why they are unknown. Throws `no-broker-answered` only if kdr cannot
 * find out where the brokers are.
 */
export const describeLogDirs = async (
  cluster: ClusterClient,
  brokers: readonly number[],
  signal: AbortSignal,
  withPartitions = false,
): Promise<ReadonlyMap<number, Known<readonly LogDir[]>>> => {
  const endpoints = await cluster.brokerEndpoints(signal)
  const read = async (id: number) => {
    const endpoint = endpoints.get(id)
    return [
      id,
      endpoint === undefined
        ? unknown(`broker ${id} is not registered`, 'Metadata')
        : await readBrokerLogDirs(cluster, endpoint, signal, withPartitions),
    ] as const
  }
  return new Map(await Promise.all(brokers.map(read)))
}

/** Returns the bytes of each partition's largest replica. Brokers that do not answer are left out. */
export const readPartitionSizes = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, number>> => {
  const sizes = new Map<string, number>()
  const endpoints = await cluster.brokerEndpoints(signal)
  await Promise.all(
    Array.from(endpoints.values(), async (endpoint) => {
      const { dirs } = await cluster
        .request(endpoint, 'disk', DescribeLogDirs, 'all', signal)
        .catch(unlessAborted(signal, () => ({ dirs: [] })))
      for (const dir of dirs)
        for (const { name, bytes } of listReplicaSizes(dir)) sizes.set(name, Math.max(sizes.get(name) ?? 0, bytes))
    }),
  )
  return sizes
}

/** Lets the gate note which replicas share a disk. A broker that does not tell keeps its old layout. */
export const learnDiskLayouts = async (cluster: ClusterClient, signal: AbortSignal): Promise<void> => {
  const read = async (endpoint: string) => {
    const { dirs } = await cluster.request(endpoint, 'disk', DescribeLogDirs, 'all', signal)
    return dirs.map((dir) => [dir.path, listReplicaSizes(dir).map(({ name }) => name)] as const)
  }
  await Promise.all(cluster.listGateTargets().map((at) => cluster.gate.learnLayout(at, () => read(at.endpoint))))
}

const [PRODUCE_API_KEY, FETCH_API_KEY, LIST_OFFSETS_API_KEY] = [0, 1, 2]

/**
 * Infers a broker's Kafka release from the API versions that it offers. Some releases offer the same versions (3.1 to
 * 3.4, and 3.5 and 3.6); the result is then the newest of them. Returns null for 4.2 and later.
 */
export const inferKafkaRelease = (versions: ApiVersionRanges): string | null => {
  const offers = (api: number, version: number): boolean => (versions[api]?.maxVersion ?? -1) >= version
  if (offers(LIST_OFFSETS_API_KEY, 11)) return null
  if (offers(PRODUCE_API_KEY, 12)) return offers(PRODUCE_API_KEY, 13) ? '4.1' : '4.0'
  if (offers(FETCH_API_KEY, 17)) return '3.9'
  if (offers(PRODUCE_API_KEY, 10)) return offers(PRODUCE_API_KEY, 11) ? '3.8' : '3.7'
  if (offers(FETCH_API_KEY, 13)) return offers(FETCH_API_KEY, 15) ? '3.6' : '3.4'
  return offers(LIST_OFFSETS_API_KEY, 7) ? '3.0' : '2.8'
}

const readBrokerFacts = (
  cluster: ClusterClient,
  endpoint: string,
  signal: AbortSignal,
): Promise<Known<BrokerServerInfo>> =>
  readOrUnknown(`ApiVersions from ${endpoint}`, signal, async (by) => {
    const link = cluster.link(endpoint, PING_LANE)
    const versions = await link.versions(signal)
    return known({ release: inferKafkaRelease(versions), certificateUntil: link.certificateUntil }, by)
  })

/** Returns the release and the certificate's expiry of every registered broker. Throws `no-broker-answered`. */
export const readAllBrokerFacts = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<ReadonlyMap<number, Known<BrokerServerInfo>>> => {
  const brokers = await cluster.brokerEndpoints(signal)
  return new Map(
    await Promise.all(
      Array.from(brokers, async ([id, endpoint]) => [id, await readBrokerFacts(cluster, endpoint, signal)] as const),
    ),
  )
}

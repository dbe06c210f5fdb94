// Queries to each broker: pings, log directories and groups.
import { KdrError, wordsOf } from '../../errors.ts'
import type { GroupDescription } from '../../model/groups.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { GroupInfo, LogDir } from '../../model/survey.ts'
import type { Ping } from '../../ports/kafka.ts'
import { type Cluster, PULSE } from './cluster.ts'
import { locateGroups, readCoordinators } from './coordinators.ts'
import { errorName, errorWords, failOn } from './error-codes.ts'
import { endpointOf } from './freshest.ts'
import { DescribeGroups, ListGroups } from './messages/access.ts'
import { DescribeLogDirs } from './messages/log-dirs.ts'
import { Metadata } from './messages/metadata.ts'

/** An error that Kafka itself answered: for example, a listener without SASL answers a login with ILLEGAL_SASL_STATE. */
const isKafkaAnswer = (error: unknown): boolean => error instanceof KdrError && error.cause instanceof Error && error.cause.name === 'KafkaJSProtocolError'

/** A refused login comes after an answer to ApiVersions: the broker is ready. A failed TLS handshake proves nothing: `silent`. */
const pingFailure = (endpoint: string, error: unknown): Ping => {
  const detail = wordsOf(error)
  const code = error instanceof KdrError ? error.code : ''
  if (isKafkaAnswer(error) && code !== 'authentication-failed') return { endpoint, answer: 'ready', id: null, detail, turnedAway: true }
  if (code === 'closed') throw error
  if (code === 'authentication-failed') return { endpoint, answer: 'ready', id: null, detail }
  return { endpoint, answer: code === 'broker-refused' ? 'refused' : 'silent', id: null, detail }
}

interface Pinged {
  readonly ping: Ping
  /** Whether the connection broke: on an old connection, no error then proves anything. */
  readonly broke: boolean
}

/** A broker does not tell its own id; it is the broker that advertises this endpoint. */
const pingOnce = async (cluster: Cluster, endpoint: string, signal: AbortSignal): Promise<Pinged> => {
  try {
    const { brokers, controllerId } = await cluster.ask(endpoint, PULSE, Metadata, [], signal)
    const id = brokers.find((broker) => endpointOf(broker) === endpoint)?.id ?? null
    // A broker lists no broker, either, on a listener that it does not advertise. But then it knows the controller.
    const uninformed = brokers.length === 0 && controllerId < 0 ? { uninformed: true as const } : {}
    return { ping: { endpoint, answer: 'ready', id, ...uninformed, detail: 'answered ApiVersions and Metadata' }, broke: false }
  } catch (error) {
    signal.throwIfAborted()
    const broke = error instanceof KdrError && (error.code === 'broker-refused' || error.code === 'broker-unreachable')
    return { ping: pingFailure(endpoint, error), broke }
  }
}

/** Tries again after a broken connection: only a failed new connection proves that no program listens. */
export const ping = (cluster: Cluster, endpoints: readonly string[], signal: AbortSignal): Promise<readonly Ping[]> =>
  Promise.all(
    endpoints.map(async (endpoint) => {
      signal.throwIfAborted()
      const first = await pingOnce(cluster, endpoint, signal)
      return (first.broke ? await pingOnce(cluster, endpoint, signal) : first).ping
    }),
  )

const bytesOrNull = (bytes: bigint): number | null => (bytes < 0n ? null : Number(bytes))

const logDirsOf = async (cluster: Cluster, broker: number, endpoint: string | undefined, signal: AbortSignal): Promise<Known<readonly LogDir[]>> => {
  if (endpoint === undefined) return unknown(`broker ${broker} is not registered`, 'Metadata')
  const source = `DescribeLogDirs from ${endpoint}`
  try {
    const { error, dirs } = await cluster.ask(endpoint, 'disk', DescribeLogDirs, 'none', signal)
    if (error !== 0) return unknown(errorWords(error), source)
    const rows = dirs.map((dir) => ({
      path: dir.path,
      error: dir.error === 0 ? null : errorName(dir.error),
      usableBytes: bytesOrNull(dir.usableBytes),
      totalBytes: bytesOrNull(dir.totalBytes),
    }))
    return known(rows, source)
  } catch (error) {
    signal.throwIfAborted()
    return unknown(wordsOf(error), source)
  }
}

/** Throws `no-broker-answered` only when kdr cannot find out where the brokers are. */
export const readLogDirs = async (
  cluster: Cluster,
  brokers: readonly number[],
  signal: AbortSignal,
): Promise<ReadonlyMap<number, Known<readonly LogDir[]>>> => {
  const endpoints = await cluster.registered(signal)
  return new Map(await Promise.all(brokers.map(async (id) => [id, await logDirsOf(cluster, id, endpoints.get(id), signal)] as const)))
}

/** Bytes of each partition on its largest replica, from the brokers that answer. */
export const readSizes = async (cluster: Cluster, signal: AbortSignal): Promise<ReadonlyMap<string, number>> => {
  const sizes = new Map<string, number>()
  const endpoints = await cluster.registered(signal)
  await Promise.all(
    Array.from(endpoints.values(), async (endpoint) => {
      const { dirs } = await cluster.ask(endpoint, 'disk', DescribeLogDirs, 'all', signal).catch(() => {
        signal.throwIfAborted()
        return { dirs: [] }
      })
      for (const { topics, sizes: all } of dirs)
        for (const [at, topic] of topics.entries()) {
          const rows = all[at] ?? []
          for (let row = 0; row < rows.length; row += 2) {
            const place = `${topic}-${rows[row]}`
            sizes.set(place, Math.max(sizes.get(place) ?? 0, rows[row + 1] ?? 0))
          }
        }
    }),
  )
  return sizes
}

/** Each broker lists the groups that it coordinates. Throws `groups-incomplete` if one does not answer, and names it. */
export const readGroups = async (cluster: Cluster, signal: AbortSignal): Promise<readonly GroupInfo[]> => {
  const endpoints = [...(await cluster.registered(signal)).values()]
  const results = await Promise.allSettled(
    endpoints.map(async (endpoint) => {
      const { error, groups } = await cluster.ask(endpoint, 'look', ListGroups, null, signal)
      failOn(`ListGroups of ${endpoint}`, error)
      return groups
    }),
  )
  signal.throwIfAborted()
  const failures = results.flatMap((result) => (result.status === 'rejected' ? [wordsOf(result.reason)] : []))
  if (failures.length > 0) throw new KdrError(`not every broker listed its groups: ${failures.join('; ')}`, { code: 'groups-incomplete' })
  return results.flatMap((result) => (result.status === 'fulfilled' ? result.value.map(({ id, state }) => ({ id, state })) : []))
}

const noCoordinator = (group: string, why: string): KdrError => new KdrError(`group ${group} has no coordinator: ${why}`, { code: 'no-coordinator' })

/** Throws `no-coordinator`. */
export const readGroup = async (cluster: Cluster, group: string, signal: AbortSignal): Promise<GroupDescription> => {
  const [place] = await locateGroups(cluster, await readCoordinators(cluster, signal), [group], signal)
  if (place === undefined || 'why' in place) throw noCoordinator(group, place?.why ?? 'no answer')
  const { error, ...described } = await cluster.ask(place.endpoint, 'look', DescribeGroups, group, signal)
  failOn(`DescribeGroups of ${group} at ${place.endpoint}`, error)
  return described
}

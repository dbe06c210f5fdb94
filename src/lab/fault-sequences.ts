// Faults in several steps that are the same on every platform: loss of the ISR, and damage to `_schemas`.
import { connect } from 'node:net'
import type { Duplex } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { alterResourceConfigs } from '../adapters/kafka/admin/configs.ts'
import { alterReassignments } from '../adapters/kafka/admin/controller.ts'
import { deleteCanaryTopic } from '../adapters/kafka/admin/topics.ts'
import { ClusterClient } from '../adapters/kafka/connection/cluster.ts'
import { systemClock } from '../adapters/system/clock.ts'
import { KdrError } from '../errors.ts'
import { impossibleFaultError } from '../ports/faults.ts'
import { type Millis, minutes, seconds } from '../units.ts'

// Which brokers are lost, and in which order, decides which replica can become leader.

/** What a platform can do to a broker, by its id. */
export interface BrokerFaultActions {
  readonly kill: (id: number) => Promise<void>
  /** Kills the broker first if it runs. */
  readonly wipe: (id: number) => Promise<void>
  readonly start: (id: number) => Promise<void>
  /** Ids that this broker lists; null while it does not answer. */
  readonly listed: (id: number) => Promise<readonly number[] | null>
}

const BROKER_LIST_TIMEOUT_MS: Millis = minutes(2)
/** The controller shrinks ISRs and informs the brokers in one step, but not at the same moment. */
const ISR_SETTLE_MS: Millis = seconds(2)

const waitForBrokerList = async ({ listed }: BrokerFaultActions, id: number, expected: readonly number[], signal: AbortSignal): Promise<void> => {
  const deadline = performance.now() + BROKER_LIST_TIMEOUT_MS
  for (;;) {
    const ids = await listed(id)
    if (ids !== null && [...ids].sort((a, b) => a - b).join() === [...expected].sort((a, b) => a - b).join()) break
    if (performance.now() > deadline)
      throw new KdrError(`broker ${id} does not list exactly ${expected.join(', ')} after ${BROKER_LIST_TIMEOUT_MS / 1000} s`, { code: 'not-broken' })
    await sleep(300, undefined, { signal })
  }
  await sleep(ISR_SETTLE_MS, undefined, { signal })
}

const assignBrokerRoles = (
  ids: readonly number[],
  requestedId: number | undefined,
): { readonly survivor: number; readonly last: number; readonly others: readonly number[] } => {
  const sorted = [...ids].sort((a, b) => a - b)
  const last = requestedId ?? sorted.at(-1) ?? -1
  const others = sorted.filter((id) => id !== last)
  const [survivor] = others
  if (survivor === undefined || others.length < 2) throw impossibleFaultError(`only ${ids.length} brokers run; 3 are needed`, 'nothing-to-break')
  return { survivor, last, others }
}

/** Shrinks the ISRs to one broker, wipes that broker, and starts one that was not in the ISRs. Returns the stopped brokers. */
export const injectLoseIsr = async (
  actions: BrokerFaultActions,
  ids: readonly number[],
  requestedId: number | undefined,
  signal: AbortSignal,
): Promise<readonly number[]> => {
  const { survivor, last, others } = assignBrokerRoles(ids, requestedId)
  await Promise.all(others.map(actions.kill))
  await waitForBrokerList(actions, last, [last], signal)
  await actions.wipe(last)
  await actions.start(survivor)
  await waitForBrokerList(actions, survivor, [survivor], signal)
  return [last, ...others.filter((id) => id !== survivor)]
}

/**
 * One broker falls behind, then all others die at once, and only the first comes back. It is in no ISR,
 * so each partition waits for another broker.
 */
export const injectIsrApart = async (
  actions: BrokerFaultActions,
  ids: readonly number[],
  requestedId: number | undefined,
  signal: AbortSignal,
): Promise<readonly number[]> => {
  const { survivor, last, others } = assignBrokerRoles(ids, requestedId)
  await actions.kill(survivor)
  const rest = [last, ...others.filter((id) => id !== survivor)]
  await waitForBrokerList(actions, last, rest, signal)
  await Promise.all(rest.map(actions.kill))
  await sleep(seconds(8), undefined, { signal }) // their sessions end; no broker runs that could list them
  await actions.start(survivor)
  await waitForBrokerList(actions, survivor, [survivor], signal)
  return rest
}

// What disasters do to `_schemas`, on every platform: the topic is deleted, or only one replica on one
// broker is left. The caller stops the registries and the broker.

const SCHEMAS_TOPIC_NAME = '_schemas'
const SCHEMAS_PARTITION = { topic: SCHEMAS_TOPIC_NAME, partition: 0 }
const REASSIGN_TIMEOUT_MS: Millis = seconds(60)
const POLL_INTERVAL_MS: Millis = 200

export interface LabKafkaAccess {
  /** `host:port` of every broker. */
  readonly bootstrap: readonly string[]
  readonly dial?: (host: string, port: number) => Duplex
}

const withCluster = async <T>(
  { bootstrap, dial = (host, port) => connect({ host, port }) }: LabKafkaAccess,
  use: (cluster: ClusterClient) => Promise<T>,
): Promise<T> => {
  const cluster = new ClusterClient(bootstrap, { clientId: 'kdr-lab', tls: null, sasl: null, dial, requestTimeout: seconds(15) })
  try {
    return await use(cluster)
  } finally {
    cluster.close()
  }
}

/** Broker ids, the leader's first. Throws `nothing-to-break`, exit usage. */
const readSchemasReplicas = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<{ readonly replicas: readonly number[]; readonly isr: readonly number[] }> => {
  const { answer } = await cluster.metadata([SCHEMAS_TOPIC_NAME], signal)
  const row = answer.topics.find(({ name }) => name === SCHEMAS_TOPIC_NAME)?.partitions[0]
  if (row === undefined) throw impossibleFaultError(`there is no topic ${SCHEMAS_TOPIC_NAME}`, 'nothing-to-break')
  const replicas = [...row.replicas].sort((a, b) => Number(b === row.leader) - Number(a === row.leader))
  return { replicas, isr: row.isr }
}

/** Stop the registries first. The first one that starts again silently creates an empty topic. */
export const deleteLabSchemasTopic = (access: LabKafkaAccess, signal: AbortSignal): Promise<void> =>
  withCluster(access, (cluster) => deleteCanaryTopic(cluster, SCHEMAS_TOPIC_NAME, signal))

/**
 * Leaves `_schemas` on one broker alone, with min ISR 1, as in clusters where the replication factor was never set. Returns that broker: the requested one,
 * else the last that has a replica. Without it, `_schemas` is offline, and all other topics keep a majority. Throws `nothing-to-break` (exit usage),
 * `not-reassigned`.
 */
export const shrinkSchemasToOneReplica = (access: LabKafkaAccess, requestedId: number | undefined, signal: AbortSignal): Promise<number> =>
  withCluster(access, async (cluster) => {
    const { replicas } = await readSchemasReplicas(cluster, signal)
    const chosen = requestedId ?? replicas.at(-1) ?? -1
    await alterResourceConfigs(cluster, { type: 'topic', name: SCHEMAS_TOPIC_NAME }, { 'min.insync.replicas': '1' }, signal)
    const refused = await alterReassignments(cluster, [{ ...SCHEMAS_PARTITION, replicas: [chosen] }], signal)
    const why = [...refused.values()][0]
    if (why !== undefined) throw impossibleFaultError(`cannot move ${SCHEMAS_TOPIC_NAME} to broker ${chosen} alone: ${why}`, 'nothing-to-break')
    for (const deadline = performance.now() + REASSIGN_TIMEOUT_MS; ; await systemClock.sleep(POLL_INTERVAL_MS, signal)) {
      const now = await readSchemasReplicas(cluster, signal)
      if (now.replicas.length === 1 && now.isr.includes(chosen)) return chosen
      if (performance.now() > deadline)
        throw new KdrError(`${SCHEMAS_TOPIC_NAME} is not on broker ${chosen} alone after ${REASSIGN_TIMEOUT_MS / 1000} s`, { code: 'not-reassigned' })
    }
  })

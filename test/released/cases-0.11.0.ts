// The incidents in which 0.11.0 wrote the samples of `0.11.0-unfinished.tar.gz`.
import type { AskBroker, BlockingRequest } from '../../src/adapters/kafka/blocking/requests.ts'
import type { LateAnswer } from '../../src/adapters/kafka/connection/timeouts.ts'
import { LATEST_TIMESTAMP, type ListOffsets } from '../../src/adapters/kafka/messages/records.ts'
import type { RequestOf } from '../../src/adapters/kafka/protocol/message.ts'
import type { Invocation } from '../../src/cli/invocation.ts'
import { openRequestGate } from '../../src/cli/wiring/request-gate.ts'
import { KdrError } from '../../src/errors.ts'
import type { KafkaReader } from '../../src/ports/kafka.ts'
import { partitionsScenario } from '../../src/scenarios/partitions/index.ts'
import { loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { parseAcl } from '../simulated/authorizer.ts'
import { composeRealRun, openSimulation } from '../simulated/harness.ts'
import { NotingShop } from '../simulated/noting-shop.ts'

export const LOST_TOPICS = ['audit', 'orders', 'payments']

/**
 * Each topic had the keys a to e at its backup, and `billing` had read three of them. All three topics were deleted.
 * Producers have recreated `orders` with f and g, and `payments` with h. A record's value is the name of its topic.
 */
export const openLostTopics = async (acls: readonly string[] | null): Promise<NotingShop> => {
  const shop = new NotingShop()
  const topics = [...LOST_TOPICS, '__consumer_offsets'].map((name) => ({ name, partitions: 1, configs: {} }))
  const rights = { acls: acls?.map(parseAcl) ?? null }
  shop.simulation = openSimulation({ mode: 'kraft', topics, groups: [], rights })
  const { clock, write } = shop.simulation
  const send = async (topic: string, keys: string) => {
    const records = [...keys].map((key) => ({ key: Buffer.from(key), value: Buffer.from(topic) }))
    await write.kafka.append({ topic, partition: 0 }, records, NO_ABORT)
    await clock.sleep(seconds(1))
  }

  for (const topic of LOST_TOPICS) await send(topic, 'abcde')
  const offsets = LOST_TOPICS.map((topic) => ({ topic, partition: 0, offset: 3n, leaderEpoch: -1, metadata: '' }))
  await write.restore.commitOffsets('billing', offsets, NO_ABORT)
  await shop.backUp()

  await write.restore.deleteTopics(LOST_TOPICS, NO_ABORT)
  for (const [name, keys] of Object.entries({ orders: 'fg', payments: 'h' })) {
    await write.restore.createTopics([{ name, partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
    await clock.sleep(seconds(1))
    await send(name, keys)
  }
  return shop
}

const ORDERS = { name: 'orders', partitions: 6, configs: { 'min.insync.replicas': '2' } }
const STRICT = { name: 'strict', partitions: 3, configs: { 'min.insync.replicas': '3' } }

/** Broker 2 needs 4 s for a ping. In the case `kept`, it also leads a partition that needs it for its min ISR. */
export const openSlowBroker = async (id: 'moved' | 'kept') => {
  const simulation = openSimulation({
    mode: 'kraft',
    registries: 0,
    topics: id === 'kept' ? [ORDERS, STRICT] : [ORDERS],
  })
  const scenario = await loadRunbook(partitionsScenario)
  const deps = composeRealRun(simulation, { scenario, broker: 2, ifNeeded: true })
  const { kafka, clock } = deps.ports
  const ping: KafkaReader['ping'] = async (endpoints, signal) => {
    const pings = await kafka.ping(endpoints, signal)
    if (pings.some((each) => each.id === 2)) await clock.sleep(seconds(4), signal)
    return pings
  }
  return { simulation, deps: { ...deps, ports: { ...deps.ports, kafka: { ...kafka, ping } } } }
}

/** What a broker with three partitions of `orders` answers from memory. */
export interface BrokerMemory {
  readonly epoch: number
  readonly ends: readonly bigint[]
}

export const DURING_OUTAGE: BrokerMemory = { epoch: 5, ends: [10n, 20n, 30n] }

/** Answers like a broker on which lookups in `orders-1` block. */
const answerFrom = ({ epoch, ends }: BrokerMemory) =>
  (async (_: string, { name }: { readonly name: string }, request: RequestOf<typeof ListOffsets>) => {
    const rows = ends.map((offset, partition) => ({ topic: 'orders', partition, offset, error: 0 }))
    const partitions = rows.map((row) => ({ ...row, leader: 1, leaderEpoch: epoch, replicas: [1], isr: [1] }))
    const topics = [{ name: 'orders', id: 'fvNmErhvTZHyxsWEq1rivw', partitions }]
    if (name === 'Metadata') return { controllerId: 1, brokers: [{ id: 1 }], topics }
    if (name !== 'ListOffsets') return []
    if (request.timestamp === LATEST_TIMESTAMP) return rows
    if (request.partitions[0]?.partition === 1) throw new KdrError('no answer', { code: 'broker-silent' })
    return []
  }) as AskBroker

/** Opens the gate of one command, whose XDG_STATE_HOME is `home`. It knows no ZooKeeper, and opens no connection. */
export const openGatedCommand = (home: string, broker: BrokerMemory) => {
  const refuse = () => {
    throw new Error('this command has no platform')
  }
  const invocation = { env: { XDG_STATE_HOME: home }, interruption: { signal: NO_ABORT } } as unknown as Invocation
  const [requestTimeout, closing] = [seconds(2), Promise.withResolvers<void>()]
  const access = { getEnsemble: () => null, platform: { members: refuse }, dial: refuse, closed: NO_ABORT }
  const gate = openRequestGate(invocation, { ...access, requestTimeout })
  const unfinished: Promise<unknown>[] = []
  const target = {
    cluster: 'aCbIcef4FyoKCgepmWbhsg',
    endpoint: 'kafka1.example:9092',
    brokers: [1],
    listed: [1],
    timeout: requestTimeout,
    ask: answerFrom(broker),
    closing: closing.promise,
    finishFirst: (work: Promise<unknown>) => void unfinished.push(work),
  }
  return {
    send: <Answer>(request: BlockingRequest, send: (onLate: (late: LateAnswer) => void) => Promise<Answer>) =>
      gate.send(target, request, NO_ABORT, send),
    close: async () => {
      closing.resolve()
      await Promise.allSettled(unfinished)
    },
  }
}

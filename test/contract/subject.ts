// The cluster that a contract suite runs on, and the waits that every suite needs. They use the subject's own clock,
// so they work in virtual and in real time.
import { expect } from 'vitest'
import { KdrError } from '../../src/errors.ts'
import type { ClusterNode } from '../../src/model/node.ts'
import { formatPartition, type PartitionRow } from '../../src/model/partitions.ts'
import type { FaultInjector } from '../../src/ports/faults.ts'
import type { MetadataView } from '../../src/ports/kafka.ts'
import type { ReadPorts, WritePorts } from '../../src/ports/world.ts'
import { type Millis, minutes, seconds } from '../../src/units.ts'
import type { LabClients } from '../real/harness.ts'
import { waitForValue } from '../real/waiting.ts'

/** Three brokers with ids 1 to 3, all up, sessions of 6 s. */
export interface ClusterSubject {
  readonly mode: 'zookeeper' | 'kraft'
  readonly ports: ReadPorts
  readonly write: WritePorts
  readonly faults: FaultInjector
  /** `host:port` of broker 1, 2 and 3, in that order. */
  readonly endpoints: readonly string[]
  readonly zookeeperServers: readonly string[]
}

export const toClusterSubject = (
  { ports, write, endpoints, zookeeper }: LabClients,
  mode: ClusterSubject['mode'],
  faults: FaultInjector,
): ClusterSubject => ({
  mode,
  ports,
  write,
  faults,
  endpoints,
  zookeeperServers: zookeeper,
})

export const BROKER_IDS = [1, 2, 3] as const
/** A machine under load needs minutes for what takes seconds. */
const WAIT_TIMEOUT_MS: Millis = minutes(2)

export const newDeadline = (subject: ClusterSubject, timeoutMs: Millis = seconds(30)): AbortSignal =>
  subject.ports.clock.deadline(timeoutMs)

/** `waitForValue` on the subject's clock. */
export const eventually = <T>(
  subject: ClusterSubject,
  what: string,
  check: () => Promise<T | null | undefined | false>,
): Promise<T> => waitForValue<T>(what, check, { clock: subject.ports.clock, every: 500, timeout: WAIT_TIMEOUT_MS })

/** The code of the KdrError that `attempt` rejects with. */
export const captureErrorCode = async (attempt: Promise<unknown>): Promise<string> => {
  const rejection = await attempt.then(
    () => new Error('it did not throw'),
    (error: unknown) => error,
  )
  expect(rejection).toBeInstanceOf(KdrError)
  return (rejection as KdrError).code
}

/** Fails the test with the reason if the value is unknown. */
export const requireKnown = <T>(
  known: { readonly known: true; readonly value: T } | { readonly known: false; readonly why: string },
): T => {
  if (!known.known) throw new Error(`unknown: ${known.why}`)
  return known.value
}

export const readBrokerNode = async (subject: ClusterSubject, id: number): Promise<ClusterNode> => {
  const nodes = await subject.ports.platform.members(newDeadline(subject))
  const node = nodes.find(
    (candidate) => candidate.roles.includes('broker') && candidate.id.known && candidate.id.value === id,
  )
  if (node === undefined) throw new Error(`no member runs broker ${id}`)
  return node
}

export const readMetadata = (subject: ClusterSubject): Promise<MetadataView> =>
  subject.ports.kafka.metadata(newDeadline(subject))

export const readPartitionRow = async (
  subject: ClusterSubject,
  topic: string,
  partition = 0,
): Promise<PartitionRow> => {
  const { partitions } = await readMetadata(subject)
  const row = [...partitions.rows()].find((candidate) => candidate.topic === topic && candidate.partition === partition)
  if (row === undefined) throw new Error(`Metadata lacks ${formatPartition({ topic, partition })}`)
  return row
}

/** Waits until Metadata no longer lists the broker: its session has expired. */
export const waitForUnregistered = (subject: ClusterSubject, id: number): Promise<true> =>
  eventually(subject, `broker ${id} is no longer registered`, async () =>
    (await readMetadata(subject)).brokers.every((broker) => broker.id !== id),
  )

export const startBrokerNode = async (subject: ClusterSubject, id: number): Promise<void> => {
  const node = await readBrokerNode(subject, id)
  await subject.write.platform.start({ name: node.name, uid: null }, newDeadline(subject, minutes(2)))
}

export const stopClusterNode = async (subject: ClusterSubject, node: ClusterNode): Promise<void> => {
  await subject.write.platform.stop(
    { name: node.name, uid: requireKnown(node.uid) },
    { grace: minutes(2) },
    newDeadline(subject, minutes(3)),
  )
}

export const hasFullIsr = (row: PartitionRow): boolean => row.leader >= 0 && row.isr.length === row.replicas.length

/** Brokers answer from cached metadata. Only requests that the controller answers show that it is active. */
const isControllerActive = async (subject: ClusterSubject): Promise<boolean> => {
  const { kafka } = subject.ports
  const answers = [
    kafka.reassigning(newDeadline(subject)),
    ...(subject.mode === 'kraft' ? [kafka.quorum(null, newDeadline(subject))] : []),
  ]
  const settled = await Promise.allSettled(answers)
  return settled.every((answer) => answer.status === 'fulfilled')
}

/** Waits until every broker answers and is listed, every replica is in sync, and the controller is active. */
export const waitForHealthy = (subject: ClusterSubject): Promise<true> =>
  eventually(subject, 'every broker is back and every replica in sync', async () => {
    if (!(await isControllerActive(subject))) return false
    const pings = await subject.ports.kafka.ping(subject.endpoints, newDeadline(subject))
    if (pings.some((ping) => ping.answer !== 'ready')) return false
    const view = await readMetadata(subject)
    return view.brokers.length === BROKER_IDS.length && [...view.partitions.rows()].every(hasFullIsr)
  })

/**
 * Starts every stopped or paused node, brokers once their old sessions have expired, and waits until the cluster is
 * healthy.
 */
export const healCluster = async (subject: ClusterSubject): Promise<void> => {
  const nodes = await subject.ports.platform.members(newDeadline(subject))
  for (const node of nodes) if (node.state.known && node.state.value === 'paused') await stopClusterNode(subject, node)
  const now = await subject.ports.platform.members(newDeadline(subject))
  const stopped = now.filter((node) => node.state.known && node.state.value === 'stopped')
  const start = (node: ClusterNode) =>
    subject.write.platform.start({ name: node.name, uid: null }, newDeadline(subject, minutes(2)))
  await Promise.all(stopped.filter((node) => !node.roles.includes('broker')).map(start))
  const dead = stopped.filter((node) => node.roles.includes('broker'))
  if (dead.length > 0) await subject.ports.clock.sleep(seconds(8))
  await Promise.all(dead.map(start))
  await waitForHealthy(subject)
}

// Elects a replica that kdr has chosen, outside the last known ISR. Kafka has no request for that: it elects the first live replica. So kdr
// puts the chosen one first, and restores the order afterwards.
import { act, type Step } from '../../engine/step.ts'
import { KdrError } from '../../errors.ts'
import { few } from '../../judgement/diagnosis/evidence.ts'
import { governed } from '../../judgement/guards/guards.ts'
import { type PartitionRow, partitionName } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import type { WriteWorld } from '../../ports/world.ts'
import { withOrders } from '../../survey/project-partitions.ts'
import { type Millis, minutes, seconds } from '../../units.ts'
import { nobodyMoves } from './reassign.ts'
import { forPartitions, reassigning } from './typed-commands.ts'

export interface Choice extends TopicPartition {
  /** The same replicas with the chosen one first; null: the controller would elect it anyway. */
  readonly reordered: readonly number[] | null
}

interface Order extends TopicPartition {
  readonly replicas: readonly number[]
}

export const rowOf = ({ partitions }: Survey, at: TopicPartition): PartitionRow | undefined => (partitions.known ? partitions.value.find(at) : undefined)

const ordersOf = (choices: readonly Choice[]): readonly Order[] =>
  choices.flatMap(({ topic, partition, reordered }) => (reordered === null ? [] : [{ topic, partition, replicas: reordered }]))

const describeRefused = (refused: ReadonlyMap<string, string>): string => few([...refused].map(([name, error]) => `${name}: ${error}`))

const ORDER_ATTEMPTS = 50
const ORDER_POLL: Millis = 200

/**
 * A new order of the same replicas takes effect at once, without any ISR (KIP-455; ReplicationControlManager.changePartitionReassignment,
 * KafkaController.isReassignmentComplete).
 */
const reorder = async (world: WriteWorld, orders: readonly Order[], signal: AbortSignal): Promise<void> => {
  const refused = await world.change.kafka.reassign(orders, signal)
  if (refused.size > 0) throw new KdrError(`Kafka refused the new replica order of ${describeRefused(refused)}`, { code: 'not-reordered' })
  for (let attempt = 0; attempt < ORDER_ATTEMPTS; attempt += 1) {
    const { partitions } = await world.kafka.metadata(signal)
    if (orders.every((order) => partitions.find(order)?.replicas.join() === order.replicas.join())) return
    await world.clock.sleep(ORDER_POLL, signal)
  }
  throw new KdrError(`the replicas of ${few(orders.map(partitionName))} did not get their new order: kdr has elected no leader`, { code: 'not-reordered' })
}

/** Throws `not-reordered`, `not-elected`. */
export const electChosen = async (world: WriteWorld, choices: readonly Choice[], signal: AbortSignal): Promise<undefined> => {
  const orders = ordersOf(choices)
  if (orders.length > 0) await reorder(world, orders, signal)
  const partitions = choices.map(({ topic, partition }) => ({ topic, partition }))
  const refused = await world.change.kafka.electLeaders('unclean', partitions, signal)
  if (refused.size > 0) throw new KdrError(`Kafka elected no leader for ${describeRefused(refused)}`, { code: 'not-elected' })
  return undefined
}

export const electionCommands = (commands: PlatformCommands, choices: readonly Choice[]): readonly string[] => {
  const orders = ordersOf(choices)
  const partitions = choices.map(({ topic, partition }) => ({ topic, partition }))
  const [only, ...others] = partitions
  const unclean = ['--election-type', 'unclean']
  return [
    ...(orders.length === 0 ? [] : [reassigning(commands, orders)]),
    only !== undefined && others.length === 0
      ? commands.kafka('kafka-leader-election', [...unclean, '--topic', only.topic, '--partition', `${only.partition}`])
      : forPartitions(commands, 'kafka-leader-election', unclean, '--path-to-json-file', partitions),
  ]
}

const sameMembers = (a: readonly number[], b: readonly number[]): boolean => a.length === b.length && a.every((id) => b.includes(id))

const describeOrder = (order: Order): string => `${partitionName(order)} to [${order.replicas.join(',')}]`

/** `assigned`: the order before the election. A partition that is assigned to other brokers by now is left alone. */
export const restoreOrders = (partitions: readonly (TopicPartition & { readonly assigned: readonly number[] })[]): Step =>
  act<{ readonly orders: readonly Order[] }>({
    id: 'restore-order',
    title: 'Restore the replica order of the partition',
    why: 'The first replica is the preferred leader. The order was changed only to elect the replica with the most records.',
    effect: 'change',
    aspects: ['partitions'],
    budget: { expected: seconds(3), deadline: minutes(2) },
    guards: [governed(), nobodyMoves(({ orders }) => orders.map(partitionName))],
    resolve: async (world) => {
      const now = await world.survey()
      if (!now.partitions.known) return { unknown: `the partitions could not be read: ${now.partitions.why}` }
      const orders = partitions.flatMap(({ topic, partition, assigned }): Order[] => {
        const order = rowOf(now, { topic, partition })?.replicas ?? []
        return sameMembers(order, assigned) && order.join() !== assigned.join() ? [{ topic, partition, replicas: assigned }] : []
      })
      return orders.length === 0 ? { nothing: 'the replicas already have their own order' } : { target: { orders } }
    },
    preview: ({ orders }, commands) => ({
      sentence: `assign ${few(orders.map(describeOrder), 3)} again, in this order`,
      changes: ['no data is copied or moved'],
      commands: [reassigning(commands, orders)],
    }),
    act: async (world, { orders }, signal) => {
      const refused = await world.change.kafka.reassign(orders, signal)
      if (refused.size > 0) throw new KdrError(`Kafka refused the replica order of ${describeRefused(refused)}`, { code: 'reassignment-refused' })
      return undefined
    },
    expect: (now, { orders }) => withOrders(now, orders),
    done: (now, { orders }) => {
      if (!now.partitions.known) return { state: 'unknown', detail: `the partitions could not be read: ${now.partitions.why}` }
      const left = orders.filter((order) => rowOf(now, order)?.replicas.join() !== order.replicas.join())
      if (left.length > 0) return { state: 'not-started', detail: `${few(left.map(partitionName))} still has the order of the election` }
      return { state: 'done', detail: `assigned ${few(orders.map(describeOrder), 3)}` }
    },
  })

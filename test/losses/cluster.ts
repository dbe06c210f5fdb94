// The one broker of a story, whose logs the story changes directly, and the story's source of chance.
import { createSeededRandom, type SeededRandom } from '../../src/adapters/simulated/clock.ts'
import { appendToLeader } from '../../src/adapters/simulated/controller.ts'
import type { SimPartition } from '../../src/adapters/simulated/state.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import type { Simulation } from '../simulated/simulation.ts'
import type { LedgerRecord, LossLedger } from './ledger.ts'

/** Describes the topics of one broker. `partitionCounts` has the users' topics. */
export const listStoryTopics = (partitionCounts: Readonly<Record<string, number>>) =>
  Object.entries({ __consumer_offsets: 1, ...partitionCounts }).map(([name, partitions]) => ({
    name,
    partitions,
    replicationFactor: 1,
  }))

export class StoryCluster<Servers extends Pick<Simulation, 'state' | 'clock' | 'write'> = Simulation> {
  readonly random: SeededRandom
  /** A story may deploy another cluster in its place. */
  simulation: Servers
  #written = 0

  constructor(seed: number, simulation: Servers) {
    this.random = createSeededRandom(seed, 'losses')
    this.simulation = simulation
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.random.between(0, items.length - 1)] as Item
  }

  /** Draws one of these items by its weight. */
  pickWeighted<Item>(items: readonly (readonly [number, Item])[]): Item {
    return this.pick(items.flatMap(([weight, item]) => Array.from({ length: weight }, () => item)))
  }

  isDrawn(chance: number): boolean {
    return this.random.next() < chance
  }

  listPartitions(topic?: string): readonly SimPartition[] {
    return [...this.simulation.state.topics.values()]
      .filter(({ name, internal }) => !internal && name === (topic ?? name))
      .flatMap(({ partitions }) => partitions)
  }

  getLog(partition: SimPartition) {
    return this.simulation.state.getLog(partition.leader, partition)
  }

  read(partition: SimPartition, from = 0, to?: number): readonly LedgerRecord[] {
    const { records, start } = this.getLog(partition)
    const topic = partition.topic.name
    return records
      .slice(Math.max(start, from), to)
      .map(({ value, timestamp }) => ({ topic, value: String(value), timestamp }))
  }

  readAll(topic?: string): readonly LedgerRecord[] {
    return this.listPartitions(topic).flatMap((partition) => this.read(partition))
  }

  /** Each record gets a timestamp of its own, or shares it with the others of this call. */
  async append(partition: SimPartition, count: number): Promise<void> {
    const { state, clock } = this.simulation
    const sharesTimestamp = this.isDrawn(0.3)
    for (let at = 0; at < count; at += 1) {
      if (at === 0 || !sharesTimestamp) await clock.sleep(5)
      this.#written += 1
      const value = Buffer.from(`${partition.topic.name}#${this.#written}`)
      appendToLeader(state, partition, [{ key: null, value }])
    }
  }

  /** Kafka cuts a log between two batches, so the records of a restored batch become single ones. */
  truncate(partition: SimPartition, end: number): void {
    const { records } = this.getLog(partition)
    const split = records[end]?.batch
    records.length = end
    for (const [at, { batch, ...single }] of records.entries()) if (batch && batch === split) records[at] = single
  }

  async deleteRecords({ topic, index }: SimPartition, before: number): Promise<void> {
    const row = { topic: topic.name, partition: index, before: BigInt(before) }
    await this.simulation.write.restore.deleteRecords([row], NO_ABORT)
  }

  /** Creates a topic with two records in each partition. */
  async createTopic(name: string, partitions: number, configs = {}): Promise<void> {
    await this.simulation.write.restore.createTopics([{ name, partitions, replicationFactor: 1, configs }], NO_ABORT)
    for (const partition of this.listPartitions(name)) await this.append(partition, 2)
  }

  describeLogs(): string {
    const describe = (partition: SimPartition) => {
      const { start, end } = this.getLog(partition)
      return `${partition.topic.name}-${partition.index}:${start}..${end}@${partition.epoch}`
    }
    return this.listPartitions().map(describe).join(' ')
  }
}

/** What an episode, a fixed order of several steps, needs of its story. */
export interface EpisodeStage {
  readonly cluster: StoryCluster
  readonly ledger: LossLedger
  readonly problems: string[]
  tell(kind: string, detail?: string): void
  backUp(type: 'full' | 'incremental'): Promise<void>
  prune(forget?: readonly string[]): Promise<unknown>
  /** Lets the operator or a scheduled backup look at the cluster. */
  notice(): Promise<void>
}

// Two consumer groups with auto.offset.reset=latest, and the records that each has really read.
import type { SimPartition } from '../../../src/adapters/simulated/state.ts'
import type { TypedStory } from '../typed-story.ts'

/** `billing` always catches up, and `audit` lags. */
const GROUPS = ['billing', 'audit']

const toPartitionKey = ({ topic, index }: SimPartition): string => `${topic.name}-${index}`

export class StoryConsumers {
  readonly #story: TypedStory
  /** For each group, the records that it has read, or need not read. */
  readonly #settled = new Map(GROUPS.map((group) => [group, new Set<string>()]))

  constructor(story: TypedStory) {
    this.#story = story
  }

  #findOffset(group: string, partition: SimPartition): number | undefined {
    const committed = this.#story.state.groups.get(group)?.offsets.get(toPartitionKey(partition))
    return committed && Number(committed.offset)
  }

  #commit(group: string, partition: SimPartition, offset: number): void {
    const { groups } = this.#story.state
    const offsets = new Map(groups.get(group)?.offsets)
    const at = { topic: partition.topic.name, partition: partition.index }
    offsets.set(toPartitionKey(partition), { ...at, offset: BigInt(offset), leaderEpoch: -1, metadata: null })
    groups.set(group, { state: 'Empty', protocolType: 'consumer', offsets })
  }

  /** Lets the groups read on. With `areNew`, they begin at the start. Otherwise a group without an offset is not running. */
  consume(topics: readonly string[], areNew = false): void {
    const { cluster } = this.#story
    for (const group of GROUPS)
      for (const partition of topics.flatMap((topic) => cluster.listPartitions(topic))) {
        const offset = this.#findOffset(group, partition) ?? (areNew ? 0 : undefined)
        if (offset === undefined) continue
        const { start, end } = cluster.getLog(partition)
        const from = Math.min(end, Math.max(start, offset))
        const to = group === 'billing' ? end : cluster.random.between(from, end)
        for (const { value } of cluster.read(partition, from, to)) this.#settled.get(group)?.add(value)
        this.#commit(group, partition, to)
      }
  }

  /** The deletion of a topic has removed its offsets, so a restarted consumer jumps to the end of the new log. */
  restartAtLatest(topic: string): void {
    const { cluster } = this.#story
    for (const group of GROUPS.filter(() => cluster.isDrawn(0.7))) {
      for (const partition of cluster.listPartitions(topic))
        this.#commit(group, partition, cluster.getLog(partition).end)
      this.#story.tell('restart at latest', `${group} ${topic}`)
    }
  }

  /** No group needs to read an erased record. */
  forgo(values: readonly string[]): void {
    for (const settled of this.#settled.values()) for (const value of values) settled.add(value)
  }

  /** Demands that each group will still read all records that it has not read. */
  judge(topic: string): void {
    const { cluster } = this.#story
    for (const [group, settled] of this.#settled)
      for (const partition of cluster.listPartitions(topic)) {
        const { end } = cluster.getLog(partition)
        const offset = this.#findOffset(group, partition) ?? end
        const skipped = cluster.read(partition, 0, offset).find(({ value }) => !settled.has(value))
        const where = `${group} is at ${offset} of ${toPartitionKey(partition)}`
        this.#story.demand(
          skipped === undefined && offset <= end,
          'no group skips a record',
          `${where}, past ${skipped?.value}`,
        )
      }
  }
}

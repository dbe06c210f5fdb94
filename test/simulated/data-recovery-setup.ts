// A simulated cluster with a topic, a group and a store, and the runs that recover the topic or the group's offsets.
import { compareByPartition } from '../../src/backup/format/offsets.ts'
import { partitionByMurmur2 } from '../../src/backup/recover/route-records.ts'
import { writeSavedSurvey } from '../../src/backup/store/saved-surveys.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { executeRun } from '../../src/engine/runner.ts'
import {
  loadRunbook,
  NO_SCENARIO_SOURCES,
  type RecoveryOptions,
  type Scenario,
} from '../../src/scenarios/shared/scenario.ts'
import { DATA_REPORT_TASK_ID, type DataRecoveryOptions } from '../../src/steps/data-context.ts'
import { takeSavedSurvey } from '../../src/survey/saved-survey.ts'
import { createMemoryStore, type MemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { composeRun, openSimulation } from './harness.ts'
import { withSurroundings } from './operations.ts'
import { backUpSimulation, dumpPartition } from './restore-setup.ts'
import type { Simulation } from './simulation.ts'

export const toStoreSources = (store: MemoryStore) => ({
  ...NO_SCENARIO_SOURCES,
  openStore: async () => ({
    store,
    keyring: null,
    saveOptions: async () => ({ encryption: null, kdrVersion: '0', holder: 'test' }),
  }),
})

const TOPICS = [
  { name: 'orders', partitions: 3, configs: { 'retention.ms': '86400000' } },
  { name: 'other', partitions: 1, configs: {} },
  { name: '__consumer_offsets', partitions: 5, configs: { 'cleanup.policy': 'compact' } },
]

export const numbered = (prefix: string, count: number): readonly string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`)

export class Shop {
  simulation: Simulation = openSimulation({ mode: 'kraft', topics: TOPICS, groups: [] })
  readonly store = createMemoryStore()

  async countPartitions(): Promise<number> {
    return (await this.simulation.ports.backup.topics(['orders'], NO_ABORT)).topics[0]?.partitions.length ?? 0
  }

  /** Each key is also its value. One second passes before and after. */
  async send(keys: readonly string[], partitioner = partitionByMurmur2): Promise<void> {
    await this.simulation.clock.sleep(1000)
    const count = await this.countPartitions()
    for (const [partition, own] of Map.groupBy(
      keys.map((key) => Buffer.from(key)),
      (key) => partitioner(key, count),
    ))
      await this.simulation.write.kafka.append(
        { topic: 'orders', partition },
        own.map((key) => ({ key, value: key })),
        NO_ABORT,
      )
    await this.simulation.clock.sleep(1000)
  }

  async backUp(): Promise<string> {
    const name = await backUpSimulation(this.simulation, this.store, 'incremental')
    await this.simulation.clock.sleep(1000)
    return name
  }

  /** Deletes all records but the last `left[partition]`. */
  async purge(left: readonly number[] = []): Promise<void> {
    const deletions = (await this.read()).flatMap((records, partition) => {
      const before = (records.at(-1)?.offset ?? -1n) + 1n - BigInt(left[partition] ?? 0)
      return before > 0n ? [{ topic: 'orders', partition, before }] : []
    })
    await this.simulation.write.restore.deleteRecords(deletions, NO_ABORT)
  }

  async beginChain(): Promise<string> {
    const name = await backUpSimulation(this.simulation, this.store, 'full')
    await this.simulation.clock.sleep(1000)
    return name
  }

  async saveSurvey(): Promise<void> {
    await writeSavedSurvey(
      this.store,
      await takeSavedSurvey(this.simulation.ports, { cluster: 'simulated', timeout: 20_000 }, NO_ABORT),
      NO_ABORT,
    )
    await this.simulation.clock.sleep(1000)
  }

  async break(fault: 'delete-topic' | 'recreate-topic' | 'reset-offsets'): Promise<void> {
    await this.simulation.faults.inject(fault, { topic: 'orders', group: 'billing' }, NO_ABORT)
  }

  /** The records of each partition, with their offsets. */
  async read(): Promise<readonly (readonly { readonly offset: bigint; readonly key: string }[])[]> {
    const all = []
    for (let partition = 0; partition < (await this.countPartitions()); partition += 1) {
      const [, ...lines] = await dumpPartition(this.simulation, 'orders', partition)
      all.push(
        lines.map((line) => line.split(' ')).map(([offset = '', , key = '']) => ({ offset: BigInt(offset), key })),
      )
    }
    return all
  }

  async readKeys(): Promise<readonly (readonly string[])[]> {
    return (await this.read()).map((records) => records.map(({ key }) => key))
  }

  /** Commits the offset after all records but the last `unread` of each partition. */
  async consume(group: string, unread = 0): Promise<void> {
    const offsets = (await this.read()).map((records, partition) => ({
      topic: 'orders',
      partition,
      offset: BigInt(Math.max(0, Number(records.at(-1)?.offset ?? -1) + 1 - unread)),
      leaderEpoch: -1,
      metadata: 'state',
    }))
    await this.simulation.write.restore.commitOffsets(group, offsets, NO_ABORT)
  }

  async setShareOffsets(starts: readonly number[]): Promise<void> {
    const offsets = starts.map((start, partition) => ({
      topic: 'orders',
      partition,
      offset: BigInt(start),
      leaderEpoch: -1,
      metadata: null,
    }))
    await this.simulation.write.restore.setShareGroupOffsets('workers', offsets, NO_ABORT)
  }

  async readShareOffsets(): Promise<readonly number[]> {
    const found = (await this.simulation.ports.backup.shareGroupOffsets(NO_ABORT)).get('workers')
    return found?.known === true ? found.value.toSorted(compareByPartition).map(({ offset }) => Number(offset)) : []
  }

  /** The keys that the group would read next, sorted. */
  async listUnread(group: string): Promise<readonly string[]> {
    const [found] = await this.simulation.ports.backup.groupOffsets([group], NO_ABORT)
    const getNext = (partition: number) => found?.offsets.find((at) => at.partition === partition)?.offset ?? 0n
    return (await this.read())
      .flatMap((records, at) => records.filter(({ offset }) => offset >= getNext(at)).map(({ key }) => key))
      .sort()
  }

  async compose(
    entry: Scenario,
    data: Partial<DataRecoveryOptions> = {},
    given: Partial<RunDeps<RecoveryOptions>> = {},
  ) {
    const { deps, events } = composeRun(this.simulation, {
      scenario: withSurroundings(await loadRunbook(entry, toStoreSources(this.store)), { backups: this.store }),
      ...given,
    })
    const name = entry.subject === 'topic' ? 'orders' : 'billing'
    const options = { ...deps.options, data: { store: 'memory', name, backup: null, toTime: null, ...data } }
    return { deps: { ...deps, options }, events }
  }

  async recover(...request: Parameters<Shop['compose']>) {
    const { deps, events } = await this.compose(...request)
    const result = await executeRun(deps)
    const isReport = (event: RunEvent) => event.type === 'step.settled' && event.step === DATA_REPORT_TASK_ID
    return { ...result, report: (events.find(isReport) as { readonly target?: unknown } | undefined)?.target }
  }
}

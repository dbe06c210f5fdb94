// The consumer groups of a story, with their own ledger: which records each has read. After the commands that kdr has
// printed, no group may skip a record that it has never read, unless kdr has named that group.
import { createSeededRandom, type SeededRandom } from '../../src/adapters/simulated/clock.ts'
import type { SimPartition } from '../../src/adapters/simulated/state.ts'
import { writeSavedSurvey } from '../../src/backup/store/saved-surveys.ts'
import { unique } from '../../src/collections.ts'
import type { RunResult } from '../../src/engine/interaction.ts'
import { splitShellWords } from '../../src/model/kdr-command.ts'
import type { SavedSurvey } from '../../src/model/saved-survey.ts'
import { splitCommand } from '../../src/model/typed-command.ts'
import { recover } from '../../src/operations/recover/recover.ts'
import { offsetsScenario } from '../../src/scenarios/offsets/index.ts'
import { assessLosses } from '../../src/steps/checks/assess-loss.ts'
import type { DataRecoveryOptions } from '../../src/steps/data-context.ts'
import { takeSavedSurvey } from '../../src/survey/saved-survey.ts'
import { createMemoryStore, type MemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { openPorts } from '../simulated/operations.ts'
import { composeRestore } from '../simulated/restore-setup.ts'
import type { StoryCluster } from './cluster.ts'
import type { LedgerRecord } from './ledger.ts'

/** `billing` commits its leader epochs, as the Java client does. `audit` commits none. */
const GROUPS = ['billing', 'audit'] as const

const nameOf = ({ topic, index }: SimPartition): string => `${topic.name}-${index}`

interface GroupStage {
  readonly cluster: StoryCluster
  readonly problems: string[]
  tell(kind: string, detail?: string): void
}

export class StoryGroups {
  /** The groups draw from their own source of chance, so that they change no other step of a seed. */
  readonly #random: SeededRandom
  readonly #stage: GroupStage
  readonly #topics: readonly string[]
  /** For each group, the records that it has read, or may skip. */
  readonly #settled = new Map(GROUPS.map((group) => [group as string, new Set<string>()]))
  #baseline: SavedSurvey | null = null

  constructor(seed: number, stage: GroupStage, topics: readonly string[]) {
    this.#random = createSeededRandom(seed, 'groups')
    this.#stage = stage
    this.#topics = topics
  }

  get #simulation() {
    return this.#stage.cluster.simulation
  }

  #listPartitions(): readonly SimPartition[] {
    return this.#topics.flatMap((topic) => this.#stage.cluster.listPartitions(topic))
  }

  #findOffset(group: string, partition: SimPartition): number | undefined {
    const committed = this.#simulation.state.groups.get(group)?.offsets.get(nameOf(partition))
    return committed && Number(committed.offset)
  }

  /** Lets each group read some records, or all. A group whose next record is gone jumps to the start of the log. */
  consume(names: readonly string[] = GROUPS, catchesUp = false): void {
    const { cluster } = this.#stage
    const { groups } = this.#simulation.state
    for (const group of names) {
      const offsets = new Map(groups.get(group)?.offsets)
      for (const partition of this.#listPartitions()) {
        const { start, end, records } = cluster.getLog(partition)
        const from = Math.max(start, this.#findOffset(group, partition) ?? 0)
        if (from > end) continue
        const to = catchesUp || this.#random.next() < 0.5 ? end : this.#random.between(from, end)
        for (const { value } of cluster.read(partition, from, to)) this.#settled.get(group)?.add(value)
        const leaderEpoch = group === 'billing' ? (records[to - 1]?.epoch ?? -1) : -1
        const at = { topic: partition.topic.name, partition: partition.index }
        offsets.set(nameOf(partition), { ...at, offset: BigInt(to), leaderEpoch, metadata: null })
      }
      groups.set(group, { state: 'Empty', protocolType: 'consumer', offsets })
    }
  }

  /** No group needs to read these records, because they have expired, or a recovery has reported them as lost. */
  forgo(records: readonly LedgerRecord[]): void {
    for (const settled of this.#settled.values()) for (const { value } of records) settled.add(value)
  }

  /** Returns a function that puts the present offsets back, as a snapshot of the broker's disk does. */
  copyOffsets(): () => void {
    const { groups } = this.#simulation.state
    const copy = structuredClone([...groups])
    return () => {
      for (const [group, state] of copy) groups.set(group, state)
    }
  }

  /**
   * Call this before a topic is deleted. The result lets some groups commit their old offsets in the recreated topic, as
   * consumers do that run through the deletion. `consume` leaves them stalled until the new log has reached those.
   */
  keepPositions(topic: string): () => void {
    const { groups } = this.#simulation.state
    const running = GROUPS.filter(() => this.#random.next() < 0.5)
    const kept = running.map((group) => [group, new Map(groups.get(group)?.offsets)] as const)
    return () => {
      for (const [group, offsets] of kept)
        for (const partition of this.#stage.cluster.listPartitions(topic)) {
          const old = offsets.get(nameOf(partition))
          if (old === undefined) continue
          groups.get(group)?.offsets.set(nameOf(partition), old)
          this.#stage.tell('stalled consumer', `${group} ${nameOf(partition)} ${old.offset}`)
        }
    }
  }

  #listSkips(topic?: string): readonly { readonly group: string; readonly what: string }[] {
    const { cluster } = this.#stage
    return GROUPS.flatMap((group) =>
      (topic === undefined ? this.#listPartitions() : cluster.listPartitions(topic)).flatMap((partition) => {
        const offset = this.#findOffset(group, partition) ?? 0
        const skipped = cluster.read(partition, 0, offset).find(({ value }) => !this.#settled.get(group)?.has(value))
        if (skipped !== undefined) return { group, what: skipped.value }
        return offset > cluster.getLog(partition).end ? { group, what: `the next records of ${nameOf(partition)}` } : []
      }),
    )
  }

  judge(topic?: string): void {
    for (const { group, what } of this.#listSkips(topic)) this.#stage.problems.push(`group ${group} skips ${what}`)
  }

  #recoverOffsets(store: MemoryStore, flags: Partial<DataRecoveryOptions>): Promise<RunResult> {
    const data = { store: 'memory', name: '', backup: null, toTime: null, ...flags }
    const ports = openPorts(composeRestore(this.#simulation, store, {}).deps)
    return recover({ scenario: offsetsScenario, choices: { data } }, ports)
  }

  /**
   * Runs the commands of an ending for the groups that skip a record. Those for the other groups would only cost time.
   * Returns whether the ending has such a command for any group. With `topic`, others may still wait for their recovery.
   */
  async followEnding({ verdict }: RunResult, store: MemoryStore, topic?: string): Promise<boolean> {
    const commands = (verdict.followUps ?? [])
      .map(({ command }) => splitCommand(splitShellWords(command ?? '')))
      .filter(({ args }) => args.join(' ') === 'kdr recover offsets')
    for (const { find } of commands) {
      const [name = '', fromRun = ''] = [find('--group')?.value, find('--from-run')?.value]
      if (!this.#listSkips().some(({ group }) => group === name)) continue
      const { exit, why } = await this.#recoverOffsets(store, { name, fromRun })
      this.#stage.tell('group set back by an ending', `${name} ${exit} ${why}`)
      // No backup has the lower offsets. If a purge came before the group has caught up, kdr could not see its jump.
      this.consume([name], true)
    }
    this.judge(topic)
    return commands.length > 0
  }

  #survey(): Promise<SavedSurvey> {
    return takeSavedSurvey(this.#simulation.ports, { cluster: 'simulated', timeout: 20_000 }, NO_ABORT)
  }

  /** Saves the state with which `kdr assess` compares the cluster after the next loss. */
  async saveBaseline(): Promise<void> {
    this.#baseline = await this.#survey()
  }

  /** If a loss makes a group skip records, runs `kdr assess`, and the commands that it leads to. */
  async repairAfterLoss(): Promise<void> {
    const survey = this.#baseline
    this.#baseline = null
    if (survey === null || this.#listSkips().length === 0) return
    // The saved state gets a store of its own, because the stories test what the diagnosis knows from backups alone.
    const store = createMemoryStore()
    const { name } = await writeSavedSurvey(store, survey, NO_ABORT)
    const inputs = { against: { kind: 'survey', name, survey }, now: await this.#survey(), restored: [] } as const
    const named = (await assessLosses(this.#simulation.ports.kafka, inputs, NO_ABORT)).groups ?? []
    const afterLoss = { baselines: [name] }

    // The first command moves the groups that are certain to skip records. A suspected one needs --group.
    for (const group of ['', ...unique(named.flatMap(({ group, finding }) => (finding ? group : [])))]) {
      if (!this.#listSkips().some((skip) => skip.group === (group || skip.group))) continue
      const { exit, why } = await this.#recoverOffsets(store, { name: group, afterLoss })
      this.#stage.tell('group set back after a loss', `${group} ${exit} ${why}`)
    }
    // kdr knows no cut for these, so the operator chooses the start of the log.
    for (const { group, topic, partition } of named.filter(({ finding }) => finding === undefined)) {
      this.#simulation.state.groups.get(group)?.offsets.delete(`${topic}-${partition}`)
    }
    this.judge()
  }
}

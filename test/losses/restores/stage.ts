// The ordinary life of a story of restores, what its backups have, and the demands on every run that has succeeded.
import { encodeBatches } from '../../../src/model/batches/records.ts'
import { patchForProduce } from '../../../src/model/batches/rewrite.ts'
import type { AclBinding } from '../../../src/model/contents.ts'
import { days, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import type { LedgerRecord } from '../ledger.ts'
import { type CommandResult, GRANTS, TypedStory } from '../typed-story.ts'
import { StoryAccess } from './access.ts'
import { StoryConsumers } from './consumers.ts'

export const PARTITION_COUNTS: Readonly<Record<string, number>> = { orders: 2, payroll: 1, visits: 1 }
export const TOPICS = Object.keys(PARTITION_COUNTS)
/** No story deletes or restores this topic alone, so that its deletions never look like a reset. */
export const LASTING_TOPIC = 'countries'

interface StoredBackup {
  readonly name: string
  readonly at: number
  /** The records that Kafka had then. */
  readonly retained: readonly LedgerRecord[]
  /** These, and the erased ones that its chain still has. */
  readonly chained: readonly LedgerRecord[]
  readonly acls: readonly AclBinding[]
  readonly topicIds: ReadonlyMap<string, string>
}

export const listValues = (records: readonly LedgerRecord[], topic: string): readonly string[] =>
  records.flatMap((record) => (record.topic === topic ? record.value : []))

export abstract class RestoreStage extends TypedStory {
  readonly access = new StoryAccess(this, TOPICS)
  readonly consumers = new StoryConsumers(this)
  readonly backups: StoredBackup[] = []
  /** The records of recreated topics, which a recovery has saved in the store before it replaced them. */
  readonly saved: LedgerRecord[] = []
  /** When Kafka deleted each erased record. */
  readonly erasedAt = new Map<string, number>()
  /** The settings of all topics. The simulation expires no record, so a story can outlast the retention. */
  readonly configs: Readonly<Record<string, string>> = {
    'retention.ms': String(this.cluster.pick([minutes(30), days(30)])),
  }

  #sent = 0

  get newest(): StoredBackup {
    return this.backups.at(-1) as StoredBackup
  }

  /** Sends each partition a batch. Some of its records have a timestamp from before the last backups. */
  async write(topics = TOPICS): Promise<void> {
    const { cluster } = this
    const { restore } = cluster.simulation.write
    for (const { topic, index } of topics.flatMap((name) => cluster.listPartitions(name))) {
      await this.wait(10)
      const records = Array.from({ length: cluster.random.between(1, 3) }, (_, at) => {
        this.#sent += 1
        const value = `${topic.name}#sent-${this.#sent}`
        const delay = cluster.isDrawn(0.2) ? cluster.random.between(1, minutes(4)) : 0
        if (delay > 0) this.tell('late record', value)
        const timestamp = Math.floor(this.now) - delay
        return { offset: BigInt(at), timestamp, key: null, value: Buffer.from(value), headers: [] }
      })
      for (const { batch } of encodeBatches(records, { codec: 0, maxBytes: 1000 })) {
        patchForProduce(batch, await restore.producer(NO_ABORT), 0)
        const [answer] = await restore.produceRaw([{ topic: topic.name, partition: index, batch }], NO_ABORT)
        this.demand(answer?.error === null, 'the broker takes each batch', answer?.error)
      }
    }
    this.consumers.consume(topics)
  }

  async erase(): Promise<void> {
    const { cluster } = this
    const partition = cluster.pick(cluster.listPartitions(cluster.pick(TOPICS)))
    const { start, end } = cluster.getLog(partition)
    const before = cluster.random.between(start, end)
    const values = cluster.read(partition, start, before).map(({ value }) => value)
    await cluster.deleteRecords(partition, before)
    for (const value of values) this.erasedAt.set(value, this.now)
    this.consumers.forgo(values)
    this.consumers.consume([partition.topic.name])
    this.tell('erasure', values.join(' '))
  }

  async backUp(type: 'full' | 'incremental'): Promise<void> {
    const [at, retained] = [this.now, this.cluster.readAll()]
    const { name, parent } = JSON.parse((await this.run(`backup create --${type} -o json`)).out)
    // A restore brings back the records that were erased after its backup.
    for (const { value } of retained) this.erasedAt.delete(value)
    const topicIds = new Map([...this.state.topics].map(([topic, { id }]) => [topic, id]))
    const previous = this.backups.find((one) => one.name === parent)
    // A chain begins again for a topic that was recreated.
    const erased = previous?.chained.filter(
      ({ topic, value }) => this.erasedAt.has(value) && previous.topicIds.get(topic) === topicIds.get(topic),
    )
    const chained = [...(erased ?? []), ...retained]
    this.backups.push({ name, at, retained, chained, acls: this.access.acls, topicIds })
    this.tell(`${parent === null ? 'full' : 'incremental'} backup`, `${name} ${this.cluster.describeLogs()}`)
  }

  /** Lists the records of these topics that were erased after an earlier backup of the same topic had read them. */
  listErased(topics: readonly string[]): readonly LedgerRecord[] {
    const { at, topicIds } = this.newest
    const stored = this.backups.flatMap((backup) =>
      backup.retained.filter(
        ({ topic }) => topics.includes(topic) && backup.topicIds.get(topic) === topicIds.get(topic),
      ),
    )
    const erased = stored.filter(({ value }) => (this.erasedAt.get(value) ?? Infinity) <= at)
    return [...new Map(erased.map((record) => [record.value, record])).values()]
  }

  /** Lists those that the retention would have kept at the newest backup, by more than the tolerance for clocks. */
  listErasedEarly(topics: readonly string[]): readonly LedgerRecord[] {
    const oldest = this.newest.at - Number(this.configs['retention.ms']) + minutes(2)
    return this.listErased(topics).filter(({ timestamp }) => timestamp > oldest)
  }

  /** Returns the exit codes of a run that leaves the erased records out. Exit 9 is a missed target of time or loss. */
  listDueCodes(topics: readonly string[]): readonly number[] {
    if (this.listErasedEarly(topics).length > 0) return [20]
    return this.listErased(topics).length > 0 ? [0, 9, 20] : [0, 9]
  }

  /** Demands that only these `readers` can read the topic. */
  judgeReaders(topic: string, readers: readonly string[]): void {
    for (const client of this.access.listReaders(topic))
      this.demand(
        readers.includes(client),
        'nobody reads a restored topic who was kept out',
        `${client} reads ${topic}`,
      )
    const created = this.access.listCreatedAllows()
    this.demand(created.length === 0, 'kdr creates no ALLOW for a client', created)
  }

  /** Demands that the topic has no record that was erased before that time. */
  judgeErased(topic: string, before: number): void {
    for (const value of this.readValues(topic))
      this.demand((this.erasedAt.get(value) ?? before + 1) > before, 'no erased record is back', `${value} in ${topic}`)
  }

  judgeRecords(topic: string, expected: readonly string[], rule: string): void {
    const [present, wanted] = [this.readValues(topic), expected].map((values) => values.toSorted().join(' '))
    this.demand(present === wanted, rule, `${topic} has ${present}, and not ${wanted}`)
  }

  /**
   * Demands that the ending and `kdr readiness` name each temporary setting that the run has left on these topics. The
   * one command of the ending must then take them all back.
   */
  async judgeSettings(topics: readonly string[], runs: readonly CommandResult[]): Promise<void> {
    const listChanged = (topic: string) => {
      const present = Object.fromEntries(this.state.topics.get(topic)?.configs ?? Object.entries(this.configs))
      return Object.keys({ ...present, ...this.configs }).filter((key) => present[key] !== this.configs[key])
    }
    const rule = 'no temporary setting is left unnamed'
    const fences = this.access.acls.filter(({ principal }) => principal.startsWith('KdrFence:'))
    this.demand(fences.length === 0, rule, `the fence of ${fences[0]?.resourceName}`)
    const left = topics.filter((topic) => listChanged(topic).length > 0)
    if (left.length === 0) return

    this.tell('retention left off', left.join(' '))
    const endings = runs.map(({ screen }) => screen.slice(screen.indexOf('\n\n')).replaceAll(/\s+/g, ' '))
    const ending = endings.join(' ')
    const readiness = (await this.kdr('readiness -v')).text
    for (const topic of left) {
      const keys = listChanged(topic)
      this.demand(
        keys.every((key) => key.startsWith('retention.')),
        rule,
        `${keys} of ${topic}`,
      )
      const mention = new RegExp(`retention.{0,200}[ ,]${topic}\\b`)
      this.demand(mention.test(readiness), rule, `kdr readiness omits the retention of ${topic}`)
      this.demand(ending.includes('retention') && ending.includes(topic), rule, `the ending omits ${topic}: ${ending}`)
    }
    for (const each of endings) {
      const [, command] = /kdr (backup restore \S+ retention .*?--cluster prod)/.exec(each) ?? []
      if (command !== undefined) await this.kdr(`${command} ${GRANTS}`)
    }
    for (const topic of left)
      this.demand(listChanged(topic).length === 0, 'one command turns the retention on again', `${topic}: ${ending}`)
  }
}

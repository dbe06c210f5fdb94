// A random story in which Kafka expires records by time and by size, and backups record accidents before a loss: a
// purge, or a mistyped retention of a topic or of the brokers. No run may exit 0 without the records that only such an
// accident has removed, and a story without one must raise no alarm.
import type { SimPartition } from '../../../src/adapters/simulated/state.ts'
import { sumBy } from '../../../src/collections.ts'
import { encodeBatches } from '../../../src/model/batches/records.ts'
import { patchForProduce } from '../../../src/model/batches/rewrite.ts'
import { days, hours, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { type CommandLine, type CommandResult, GRANTS, TypedStory } from '../typed-story.ts'

/** The intended settings. `audit` inherits the 7 days of the brokers. */
const SETTINGS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  orders: { 'retention.ms': String(days(30)) },
  audit: {},
  clicks: { 'retention.ms': String(hours(12)) },
  metrics: { 'retention.ms': String(days(30)), 'retention.bytes': '400' },
}
const TOPICS = Object.keys(SETTINGS)
const STREAMS_TOPIC = 'shop-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic'
/** No accident hits this topic, so that no loss looks like a reset. */
const LASTING_TOPIC = 'countries'
const WINDOW_MS = hours(36)
const [RECOVERED, INCOMPLETE] = [[0, 9], 20]

interface SentBatch {
  readonly topic: string
  readonly values: readonly string[]
  readonly timestamp: number
  readonly bytes: number
  readonly end: number
  isBackedUp: boolean
  /** When the accident began that has removed the batch. */
  accidentAt: number | null
}

type Limits = { readonly ms: number; readonly bytes: number }

const toLimits = (settings: Readonly<Record<string, string | undefined>>, inherited = days(7)): Limits => {
  const [ms, bytes] = [Number(settings['retention.ms'] ?? inherited), Number(settings['retention.bytes'] ?? -1)]
  return { ms: ms < 0 ? Infinity : ms, bytes: bytes < 0 ? Infinity : bytes }
}

/** Kafka deletes a segment once its newest record is too old, or once the log after it fills the size limit. */
const isExpired = (batches: readonly SentBatch[], at: number, { ms, bytes }: Limits, now: number): boolean =>
  (batches[at]?.timestamp ?? 0) + ms < now || sumBy(batches.slice(at + 1), (batch) => batch.bytes) >= bytes

class AccidentStory extends TypedStory {
  readonly #logs = new Map<SimPartition, SentBatch[]>()
  readonly #backups: { readonly name: string; readonly at: number; readonly limits: ReadonlyMap<string, Limits> }[] = []
  /** When the retention of each topic was last mistyped. */
  readonly #mistypedAt = new Map<string, number>()
  #sent = 0

  #readLimits(topic: string): Limits {
    const inherited = Number(this.state.getBrokerConfigs('')?.get('log.retention.ms') ?? days(7))
    return toLimits(Object.fromEntries(this.state.topics.get(topic)?.configs ?? []), inherited)
  }

  async #write(topics = [...TOPICS, STREAMS_TOPIC]): Promise<void> {
    const { cluster } = this
    const { restore } = cluster.simulation.write
    for (const partition of topics.flatMap((name) => cluster.listPartitions(name))) {
      await this.wait(10)
      const [topic, timestamp] = [partition.topic.name, Math.floor(this.now)]
      const values = Array.from({ length: cluster.random.between(1, 3) }, () => `${topic}#sent-${++this.#sent}`)
      const records = values.map((value, at) => ({
        offset: BigInt(at),
        timestamp,
        key: null,
        value: Buffer.from(value),
        headers: [],
      }))
      for (const { batch } of encodeBatches(records, { codec: 0, maxBytes: 10_000 })) {
        patchForProduce(batch, await restore.producer(NO_ABORT), 0)
        await restore.produceRaw([{ topic, partition: partition.index, batch }], NO_ABORT)
        const sent = { topic, values, timestamp, bytes: batch.length, end: cluster.getLog(partition).end }
        this.#logs.getOrInsert(partition, []).push({ ...sent, isBackedUp: false, accidentAt: null })
      }
    }
  }

  #listKept(partition: SimPartition): readonly SentBatch[] {
    return (this.#logs.get(partition) ?? []).filter(({ end }) => end > this.cluster.getLog(partition).start)
  }

  async #expire(): Promise<void> {
    for (const partition of this.#logs.keys()) {
      const [{ name }, kept] = [partition.topic, this.#listKept(partition)]
      if (name === STREAMS_TOPIC) await this.cluster.deleteRecords(partition, this.cluster.getLog(partition).end)
      for (const [at, batch] of name === STREAMS_TOPIC ? [] : kept.entries()) {
        if (!isExpired(kept, at, this.#readLimits(name), this.now)) break
        await this.cluster.deleteRecords(partition, batch.end)
        const intended = toLimits(SETTINGS[name] ?? {})
        if (!isExpired(kept, at, intended, this.now)) batch.accidentAt = this.#mistypedAt.get(name) ?? null
        else
          this.tell(batch.timestamp + intended.ms < this.now ? 'expiry by time' : 'expiry by size', `${batch.values}`)
      }
    }
  }

  async #purge(): Promise<void> {
    for (const partition of this.cluster.listPartitions(this.cluster.pick(TOPICS))) {
      const kept = this.#listKept(partition)
      const purged = kept.slice(0, this.cluster.random.between(1, kept.length + 1))
      for (const batch of purged) batch.accidentAt = this.now
      await this.cluster.deleteRecords(partition, purged.at(-1)?.end ?? 0)
      this.tell('purge', purged.flatMap(({ values }) => values).join(' '))
    }
  }

  #setBrokerRetention(ms: number): void {
    this.state.getBrokerConfigs('')?.set('log.retention.ms', String(ms))
  }

  /** Half of the mistakes are corrected after the next backup. */
  async #mistype(): Promise<void> {
    const { cluster } = this
    const [kind, topic, key, value] = cluster.pick([
      ['mistyped retention of a topic', cluster.pick(TOPICS), 'retention.ms', '1000'],
      ['mistyped size limit', cluster.pick(TOPICS), 'retention.bytes', '10'],
      ['mistyped retention of the brokers', 'audit', null, '1000'],
    ] as const)
    const set = async (to: string | null) => {
      if (key === null) this.#setBrokerRetention(Number(to ?? days(7)))
      else await cluster.simulation.write.restore.alterTopics(new Map([[topic, { [key]: to }]]), NO_ABORT)
    }
    this.#mistypedAt.getOrInsert(topic, this.now)
    await set(value)
    this.tell(kind, topic)
    await this.wait(minutes(5))
    await this.#expire()
    await this.#backUp()
    if (cluster.isDrawn(0.5)) return
    await set(key === null ? null : (SETTINGS[topic]?.[key] ?? null))
    this.tell('correction', topic)
  }

  async #backUp(): Promise<void> {
    const type = this.#backups.length === 0 || this.cluster.isDrawn(0.25) ? 'full' : 'incremental'
    const at = this.now
    for (const partition of this.#logs.keys()) for (const batch of this.#listKept(partition)) batch.isBackedUp = true
    const { name } = JSON.parse((await this.run(`backup create --${type} -o json`)).out)
    this.#backups.push({ name, at, limits: new Map(TOPICS.map((topic) => [topic, this.#readLimits(topic)])) })
    this.tell(`${type} backup`, `${name} ${this.cluster.describeLogs()}`)
  }

  /** Lists the backed-up records that only an accident of the last 36 h has removed. */
  #listOwed(topics: readonly string[], at: number): readonly SentBatch[] {
    // A mistake that has lasted for that whole time is the topic's retention.
    const findLimits = (topic: string): Limits => {
      const recent = this.#backups.flatMap((backup) => (backup.at > at - WINDOW_MS && backup.limits.get(topic)) || [])
      return { ms: Math.max(...recent.map(({ ms }) => ms)), bytes: Math.max(...recent.map(({ bytes }) => bytes)) }
    }
    return [...this.#logs.values()].flatMap((batches) =>
      batches.filter(
        ({ topic, isBackedUp, accidentAt }, index) =>
          topics.includes(topic) &&
          isBackedUp &&
          (accidentAt ?? 0) > at - WINDOW_MS &&
          !isExpired(batches, index, findLimits(topic), at + minutes(2)),
      ),
    )
  }

  /** An accident may count until a backup from before the window shows it. An empty topic may count for good. */
  #mayRaiseAlarm(topics: readonly string[], at: number): boolean {
    const since = this.#backups.findLast((backup) => backup.at <= at - WINDOW_MS - minutes(1))?.at ?? 0
    return topics.some((topic) => {
      const batches = [...this.#logs.values()].flat().filter((batch) => batch.topic === topic)
      const isHit = batches.some(
        ({ accidentAt }) => accidentAt !== null && (accidentAt > since || this.#mistypedAt.has(topic)),
      )
      return isHit || (batches.some(({ accidentAt }) => accidentAt !== null) && this.readValues(topic).length === 0)
    })
  }

  /** Loses the cluster or some topics, and returns the command that brings them back. */
  async #lose(name: string) {
    const { cluster } = this
    const kind = cluster.pick(['whole restore', 'restore of some topics', 'recovery', 'copy'] as const)
    const some = [...TOPICS.filter(() => cluster.isDrawn(0.6)), STREAMS_TOPIC]
    const topics =
      kind === 'whole restore' ? [...TOPICS, STREAMS_TOPIC] : some.slice(0, kind === 'recovery' ? -1 : undefined)
    if (topics.length === 0) topics.push('orders')
    const mayAlarm = this.#mayRaiseAlarm(topics, this.now)
    const retained = topics.flatMap((topic) => this.readValues(topic))
    const flags = topics.map((topic) => ` --topic ${topic}`).join('')
    if (kind === 'whole restore') await this.redeploy()
    else if (kind !== 'copy') for (const topic of topics) this.deleteTopic(topic)
    this.tell(kind, topics.join(' '))
    const isMapped = kind !== 'recovery' && cluster.isDrawn(0.25)
    if (isMapped) this.tell('new offsets')
    const restore = `backup restore ${name} all${isMapped ? ' --offsets mapped' : ''}`
    const line = {
      'whole restore': restore,
      'restore of some topics': restore + flags,
      recovery: `recover topic ${topics.join(' ')}`,
      copy: `${restore}${flags} --topic-prefix copy. --no-groups`,
    }[kind]
    return { line, topics, retained, mayAlarm, prefix: kind === 'copy' ? 'copy.' : '' }
  }

  /** Demands that the owed records are there once, and that neither the topic's settings nor `Next:` deletes them. */
  #judgeRescue(result: CommandResult, owed: readonly SentBatch[], prefix: string, others: readonly string[]): void {
    const present = TOPICS.flatMap((topic) => this.readValues(prefix + topic))
    for (const value of [...owed.flatMap(({ values }) => values), ...others])
      this.demand(present.filter((one) => one === value).length === 1, 'a record is back once', value)
    for (const { topic } of owed) {
      const [limits, intended] = [this.#readLimits(prefix + topic), toLimits(SETTINGS[topic] ?? {})]
      const isSafe = limits.ms >= intended.ms && limits.bytes >= intended.bytes
      this.demand(isSafe, 'the mistyped retention stays off', `${topic} has ${JSON.stringify(limits)}`)
    }
    if (owed.length > 0) this.demand(!/Next:.* retention/.test(result.text), 'no Next: expires the rescued records')
  }

  protected async playSteps(): Promise<void> {
    const { cluster } = this
    await cluster.createTopic(LASTING_TOPIC, 1, { 'retention.ms': '-1' })
    const created = [...TOPICS, STREAMS_TOPIC].map((name) => ({
      name,
      partitions: name === 'orders' ? 2 : 1,
      replicationFactor: 1,
      configs: SETTINGS[name] ?? { 'retention.ms': '-1' },
    }))
    await cluster.simulation.write.restore.createTopics(created, NO_ABORT)

    const isOrdinary = cluster.isDrawn(0.25)
    for (let round = cluster.random.between(3, 7); round > 0; round -= 1) {
      await this.#write()
      await this.#backUp()
      await this.wait(cluster.pick([minutes(10), hours(5), hours(14)]))
      if (!isOrdinary && cluster.isDrawn(0.4)) await (cluster.isDrawn(0.5) ? this.#purge() : this.#mistype())
      await this.#expire()
    }
    if (cluster.isDrawn(0.7)) await this.#write()
    await this.#backUp()

    const { name, at } = this.#backups.at(-1) ?? { name: '', at: 0 }
    const { line, topics, retained, mayAlarm, prefix } = await this.#lose(name)
    const owed = this.#listOwed(topics, at)
    // Records that went before a backup read them leave a gap, which a rescue reports.
    const hasGap = [...this.#logs.values()]
      .flat()
      .some(({ topic, isBackedUp }) => TOPICS.includes(topic) && !isBackedUp)
    const rescueCodes = hasGap ? [...RECOVERED, INCOMPLETE] : RECOVERED
    const kept = retained.filter((value) => !value.startsWith(STREAMS_TOPIC))
    if (owed.length > 0 && cluster.isDrawn(0.3)) {
      this.tell('load of purged records')
      const result = await this.run(`${line} --restore-purged --restore-retention ${GRANTS}`, rescueCodes)
      return this.#judgeRescue(result, owed, prefix, kept)
    }

    const codes = owed.length > 0 ? [INCOMPLETE] : [...RECOVERED, ...(mayAlarm ? [INCOMPLETE] : [])]
    const first = await this.run(`${line} ${GRANTS}`, codes)
    if (owed.length === 0) return this.tell(first.code === INCOMPLETE ? 'alarm for an older accident' : 'no alarm')

    const [, command] =
      /kdr ((?:recover topic|backup restore) [^\n]*--restore-purged[^\n]*--cluster prod)/.exec(
        first.screen.replaceAll(/ \\\n */g, ' '),
      ) ?? []
    this.demand(command !== undefined, 'the ending has the command that brings the records back')
    const hit = TOPICS.filter((topic) => owed.some((batch) => batch.topic === topic))
    const target = prefix === '' ? '' : `purged.${prefix}`
    if (prefix === '' && cluster.isDrawn(0.5)) {
      await this.#write(hit)
      if (cluster.isDrawn(0.5)) await this.run('backup create')
      this.tell('writes before the rescue')
    }
    const before = hit.flatMap((topic) => this.readValues(prefix + topic))
    this.tell('rescue', cluster.describeLogs())
    this.#judgeRescue(await this.run(`${command} ${GRANTS}`, rescueCodes), owed, target, before)
  }
}

export const playAccidentStory = (seed: number, commandLine: CommandLine) => new AccidentStory(seed, commandLine).play()

// What a story knows about its records without asking kdr: which backup has which, and which the cluster has lost.

export interface LedgerRecord {
  readonly topic: string
  readonly value: string
  readonly timestamp: number
}

interface LedgerBackup {
  readonly name: string
  readonly isWhole: boolean
  readonly records: ReadonlyMap<string, LedgerRecord>
}

/** What kdr has printed about the open losses. */
interface LossReport {
  readonly text: string
  readonly isReset: boolean
}

const listNumbers = (text: string, words: string): readonly number[] =>
  Array.from(text.matchAll(new RegExp(`${words} ([\\d,]+) (?:backed-up|lost) record`, 'g')), ([, digits = '']) =>
    Number(digits.replaceAll(',', '')),
  )

export class LossLedger {
  /** The backups in the store, oldest first. */
  backups: readonly LedgerBackup[] = []
  /** How many records the story has lost so far, also those without a backup. */
  lostCount = 0
  /** The recovered records, and the lost ones that had a backup, until the operator gives them up. */
  readonly #owed = new Map<string, LedgerRecord>()
  /** The lost records of which kdr must still warn. */
  readonly #open = new Map<string, LedgerRecord>()

  /** The records that are back on their old disk, and in no backup since. The newest backups lack them. */
  readonly #regained = new Set<string>()
  /** Those of them whose old backup the operator has given up. They count as never backed up. */
  readonly #givenUp = new Set<string>()

  /** The purged records, which an incremental backup still has if its chain had them. */
  readonly #purged = new Set<string>()

  get isLossOpen(): boolean {
    return this.#open.size > 0
  }

  hasOpenLoss(topic: string): boolean {
    return [...this.#open.values()].some((record) => record.topic === topic)
  }

  #isStored({ value }: LedgerRecord): boolean {
    return this.backups.some(({ records }) => records.has(value))
  }

  #isWatched(record: LedgerRecord): boolean {
    return this.#isStored(record) && !this.#givenUp.has(record.value)
  }

  addBackup(name: string, isWhole: boolean, records: readonly LedgerRecord[]): void {
    for (const { value } of records) for (const list of [this.#regained, this.#givenUp]) list.delete(value)
    const parent = name.startsWith('incremental') ? this.backups.findLast((one) => one.isWhole) : undefined
    const all = [...(parent?.records.values() ?? [])].filter(({ value }) => this.#purged.has(value)).concat(records)
    this.backups = [...this.backups, { name, isWhole, records: new Map(all.map((one) => [one.value, one])) }]
  }

  /** `withTopic` has the records of the topics that the same event has removed. Alone, they are no loss. */
  lose(records: readonly LedgerRecord[], withTopic: readonly LedgerRecord[] = []): void {
    this.lostCount += records.length + withTopic.length
    if (!records.some((record) => this.#isWatched(record))) return
    for (const record of [...records, ...withTopic].filter((one) => this.#isWatched(one)))
      for (const list of [this.#owed, this.#open]) list.set(record.value, record)
  }

  /** An old disk has replaced these records. The operator has put it back, so kdr need only keep their backups. */
  displace(records: readonly LedgerRecord[]): void {
    this.lostCount += records.length
    for (const record of this.selectRecoverable(records)) this.#owed.set(record.value, record)
  }

  /** These lost records are back on their old disk. */
  regain(records: readonly LedgerRecord[]): void {
    for (const { value } of records) {
      this.#open.delete(value)
      this.#regained.add(value)
    }
  }

  /** Selects the records that a recovery must bring back. It goes by the last backups of their topic. */
  selectRecoverable(records: readonly LedgerRecord[]): readonly LedgerRecord[] {
    return records.filter((record) => this.#isStored(record) && !this.#regained.has(record.value))
  }

  /** A recovery has loaded these records. From now on, the store must always have a backup of each. */
  addRecovery(records: readonly LedgerRecord[]): void {
    this.#purged.clear()
    for (const record of records) this.#owed.set(record.value, record)
  }

  purge(records: readonly LedgerRecord[]): void {
    this.remove(records)
    for (const { value } of records) this.#purged.add(value)
  }

  /** The operator has removed these records, or Kafka has expired them. */
  remove(records: readonly LedgerRecord[]): void {
    for (const { value } of records) this.#owed.delete(value)
  }

  /** After a restore, kdr need not warn of the earlier losses of its topics. */
  silence(isRestored: (topic: string) => boolean): void {
    for (const { topic, value } of [...this.#open.values()]) if (isRestored(topic)) this.#open.delete(value)
  }

  /** The operator gives up every record that the cluster does not have. */
  accept(present: readonly LedgerRecord[]): void {
    const kept = new Set(present.map(({ value }) => value))
    for (const value of [...this.#owed.keys()]) if (!kept.has(value)) this.#owed.delete(value)
    this.#open.clear()
    for (const value of this.#regained) {
      this.#givenUp.add(value)
      this.#owed.delete(value)
    }
  }

  /** Takes note of a prune, and returns what is wrong with it. */
  judgePrune(deleted: ReadonlySet<string>): readonly string[] {
    this.backups = this.backups.filter(({ name }) => !deleted.has(name))
    const gone = [...this.#owed.values()].filter((record) => !this.#isStored(record))
    return gone.map(({ value }) => `the prune has deleted the last backup of the lost record ${value}`)
  }

  /** Whether a restore that this text advises has the record. */
  #isAdvised(text: string, { topic, value }: LedgerRecord): boolean {
    return [...text.matchAll(/kdr backup restore (\S+) all((?: --topic \S+)*)/g)].some(
      ([, name, flags = '']) =>
        (flags === '' || flags.split(' ').includes(topic)) &&
        this.backups.some((backup) => backup.name === name && backup.records.has(value)),
    )
  }

  /** Returns what is wrong with the diagnosis. `report` is null if it has raised no alarm. */
  judgeReport(report: LossReport | null): readonly string[] {
    const open = [...this.#open.values()]
    if (report === null) return open.slice(0, 1).map(({ value }) => `no alarm, although ${value} is lost`)
    const { text, isReset } = report
    if (this.lostCount === 0) return [`an alarm without a loss: ${text}`]

    const [limits, minimums] = [listNumbers(text, 'up to'), listNumbers(text, 'at least')]
    // A reset and a smaller loss each have a figure. A smaller loss alone has its figure twice.
    const limit = isReset ? limits.reduce((sum, one) => sum + one, 0) : Math.min(...limits)
    const hasLimit = limits.length > 0 && minimums.length === 0 && !text.includes('records that kdr could not count')
    const problems = hasLimit && limit < open.length ? [`${open.length} records are lost, but kdr says: ${text}`] : []
    if (minimums.some((one) => one > this.lostCount))
      problems.push(`only ${this.lostCount} records were lost, but kdr says: ${text}`)
    // kdr advises on one reset at a time, and spells out only a few commands.
    const omitted =
      isReset || text.includes('Repeat that') ? undefined : open.find((one) => !this.#isAdvised(text, one))
    return omitted === undefined ? problems : [...problems, `the advice omits ${omitted.value}: ${text}`]
  }
}

// Keeps the true history in step with the cluster and the store of a story.
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { type CommandLine, TypedStory } from '../typed-story.ts'
import { type Backup, type Life, TrueHistory } from './lives.ts'

export abstract class HistoryStage extends TypedStory {
  readonly history: TrueHistory
  /** Counts the clusters of the story. A new one may have the id of the lost one. */
  deployment = 1
  hasKeptClusterId = false
  /** The lost cluster, until a restore or the operator has settled its loss. */
  lostDeployment: number | null = null
  /** The lost clusters that kdr has restored into another one. */
  readonly restoredDeployments = new Set<number>()

  constructor(seed: number, commandLine: CommandLine) {
    super(seed, commandLine)
    this.history = new TrueHistory(commandLine.store)
  }

  /** Ends the lives whose topics have gone, and begins those of the new topics. `findLoad` says what a restore has put in. */
  noteLives(findLoad: (name: string) => readonly Life[] | undefined = () => undefined): void {
    const { history, now, deployment } = this
    const { topics } = this.state
    for (const life of history.living) if (topics.get(life.name)?.id !== life.id) life.endedAt = now
    for (const { name, id, internal } of topics.values()) {
      if (internal || history.findLiving(name)) continue
      const from = findLoad(name)
      const load = from && { at: now, records: this.readValues(name), from }
      history.lives.push({
        name,
        id,
        deployment,
        bornAt: now,
        endedAt: Number.POSITIVE_INFINITY,
        ...(load && { load }),
      })
    }
  }

  readLiving(): ReadonlyMap<Life, readonly string[]> {
    return new Map(this.history.living.map((life) => [life, this.readValues(life.name)]))
  }

  async backUp(type: 'full' | 'incremental'): Promise<void> {
    const [at, records, { deployment }] = [this.now, this.readLiving(), this]
    const made = JSON.parse((await this.run(`backup create --${type} -o json`)).out)
    const parent = this.history.backups.find(({ name }) => name === made.parent)
    const { name } = made
    this.history.backups.push({
      name,
      file: `${name}.manifest.json`,
      at,
      deployment,
      parent,
      records,
      isSavedCopy: false,
    })
    this.tell(`${made.type} backup`, name)
  }

  /** Runs a command that may save the cluster's state before it begins, and the `replaced` topics. */
  async runAndNote(line: string, replaced: readonly string[] = []) {
    const { history, commandLine } = this
    const look = { at: this.now, deployment: this.deployment }
    const living = this.readLiving()
    const result = await this.kdr(line)

    const listNew = (folder: string, known: readonly { readonly file: string }[]) =>
      (existsSync(join(commandLine.store, folder)) ? readdirSync(join(commandLine.store, folder)) : [])
        .map((name) => join(folder, name))
        .filter((file) => !known.some((each) => each.file === file))
    history.savedStates.push(...listNew('surveys', history.savedStates).map((file) => ({ ...look, file })))
    const isReplaced = ({ name, id }: Life) => replaced.includes(name) && this.state.topics.get(name)?.id !== id
    const records = new Map([...living].filter(([life]) => isReplaced(life)))
    for (const file of listNew('', history.backups).filter((name) => name.endsWith('.manifest.json'))) {
      const name = file.replace('.manifest.json', '')
      history.backups.push({ ...look, name, file, parent: undefined, records, isSavedCopy: true })
    }
    return result
  }

  /** The backup that `latest` means. A backup of the cluster after its loss does not count while the loss is open. */
  findLatest(): Backup | undefined {
    return this.history.usable.findLast(
      ({ isSavedCopy, deployment }) => !isSavedCopy && deployment === (this.lostDeployment ?? deployment),
    )
  }

  /** Whether the store lacks a part of a chain. */
  get isDamaged(): boolean {
    const { history } = this
    return history.backups.some((backup) => history.isListed(backup) && !history.isUsable(backup))
  }
}

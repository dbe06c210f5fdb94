// A random story of topics that come and go, of lost clusters, and of a store that is copied and damaged. Every reader
// of the store must agree with the true history in lives.ts.
import { cpSync, existsSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { days, type Instant, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import type { CommandLine } from '../typed-story.ts'
import { askDiagnosis, askLatest, askList, askProtect, askPrune, askRehearsal } from './readers.ts'
import { recoverLives, restoreLostCluster } from './recoveries.ts'
import { HistoryStage } from './stage.ts'

/** No story deletes these topics, so that its deletions never look like a reset. */
const LASTING_TOPICS = ['orders']
/** Few names, so that each has several lives. */
const NAMES = ['feed', 'news']
/** The manual's script leaves these out of a second copy. */
const UNCOPIED = /^(\.|survey_|verified$|reading$|runs$|jobs$|restores$|index$)/

type Step = readonly [weight: number, play: () => unknown]

class HistoryStory extends HistoryStage {
  /** The times between the steps, which `--deleted-since` may name. */
  readonly #times: Instant[] = []
  readonly #copy = `${this.commandLine.store}-copy`
  readonly #away = `${this.commandLine.store}-away`
  #rotations = 0

  #listLiving(): readonly string[] {
    return this.history.living.map(({ name }) => name).filter((name) => !LASTING_TOPICS.includes(name))
  }

  #listFree(): readonly string[] {
    return NAMES.filter((name) => !this.state.topics.has(name))
  }

  async #write(): Promise<void> {
    for (const partition of this.cluster.listPartitions()) await this.cluster.append(partition, 1)
  }

  async #pause(): Promise<void> {
    await this.wait(minutes(1))
    this.#times.push(this.now)
    await this.wait(minutes(1))
  }

  /** Deletes one topic and creates another at once, so that the number of topics stays the same. */
  async #replace(kind: string, deleted: string | null, created: string | null): Promise<void> {
    if (deleted !== null) this.deleteTopic(deleted)
    if (created !== null) await this.cluster.createTopic(created, 1)
    this.noteLives()
    this.tell(kind, `${deleted ?? ''} > ${created ?? ''}`)
  }

  #rotate(): Promise<void> {
    const old = this.#listLiving().find((name) => name.startsWith('log-')) ?? null
    this.#rotations += 1
    return this.#replace('rotation', old, `log-${this.#rotations % 3}`)
  }

  #changeTopics(): unknown {
    const [living, free] = [this.#listLiving().filter((name) => NAMES.includes(name)), this.#listFree()]
    const [one, other] = [this.cluster.pick(living), this.cluster.pick(free)]
    const [hasOne, hasOther] = [Number(living.length > 0), Number(free.length > 0)]
    return this.cluster.pickWeighted<() => unknown>([
      [3 * hasOne, () => this.#replace('emptying', one, one)],
      [2 * hasOne, () => this.#replace('deletion', one, null)],
      [3 * hasOne * hasOther, () => this.#replace('renaming', one, other)],
      [hasOther * (hasOne ? 1 : 5), () => this.#replace('creation', null, other)],
      [1, () => this.#rotate()],
    ])()
  }

  #backUpOnSchedule(chanceOfFull = 0.25): Promise<void> {
    return this.backUp(this.cluster.isDrawn(chanceOfFull) ? 'full' : 'incremental')
  }

  /** Nothing in a story is about one day old, so no rule depends on minutes. */
  async #letDaysPass(): Promise<void> {
    await this.wait(days(3))
    await this.#write()
    this.tell('days')
    await this.#backUpOnSchedule(0.7)
  }

  async #accept(): Promise<void> {
    await this.run('assess --accept-reset')
    this.history.accept(this.now, this.isDamaged ? null : this.deployment)
    if (this.lostDeployment !== null) this.history.abandonedDeployments.add(this.lostDeployment)
    this.tell(this.lostDeployment === null ? 'acceptance' : 'acceptance of a reset')
    this.lostDeployment = null
  }

  async #saveState(): Promise<void> {
    await this.runAndNote('assess --save')
    this.tell('saved state')
  }

  /** Only adds files, as the manual's script does. */
  #copyStore(): void {
    const filter = (path: string) => !UNCOPIED.test(basename(path))
    cpSync(this.commandLine.store, this.#copy, { recursive: true, force: false, preserveTimestamps: true, filter })
    this.tell('second copy')
  }

  #loseStore(): void {
    this.#copyStore()
    rmSync(this.commandLine.store, { recursive: true })
    renameSync(this.#copy, this.commandLine.store)
    this.tell('move to the second copy')
  }

  /** Some backup of the cluster stays usable, and so do the sources of the restored topics. */
  #takeArchiveAway(): void {
    const { history } = this
    const isSource = (life: (typeof history.lives)[number]) => history.isBack(life)
    const candidates = history.usable.filter(({ records }) => ![...records.keys()].some(isSource)).slice(1)
    if (candidates.length === 0) return
    const { name, file } = this.cluster.pick(candidates)
    mkdirSync(this.#away, { recursive: true })
    const files = this.cluster.isDrawn(0.5) ? [`${name}.tar.gz`] : [`${name}.tar.gz`, file]
    for (const each of files) renameSync(join(this.commandLine.store, each), join(this.#away, each))
    this.tell('archive taken away', files.join(' '))
  }

  #putArchivesBack(): void {
    for (const file of readdirSync(this.#away)) renameSync(join(this.#away, file), join(this.commandLine.store, file))
    rmSync(this.#away, { recursive: true })
    this.tell('archives put back')
  }

  /** The operator restores the lost cluster without kdr protect, or gives it up, or never comes. */
  async #loseCluster(): Promise<void> {
    const { clusterId } = this.state
    this.lostDeployment = this.deployment
    this.deployment += 1
    if (this.cluster.isDrawn(0.2)) {
      await this.cluster.simulation.faults.inject('lose-everything', {}, NO_ABORT)
      for (const life of this.history.living) life.endedAt = this.now
      return restoreLostCluster(this, 'recover complete-loss')
    }
    await this.redeploy()
    this.hasKeptClusterId = this.cluster.isDrawn(0.3)
    if (this.hasKeptClusterId) this.state.clusterId = clusterId
    this.noteLives()
    this.tell(this.hasKeptClusterId ? 'empty cluster with the old id' : 'empty cluster')
    if (this.cluster.isDrawn(0.5)) await this.#ask()
    if (this.cluster.isDrawn(0.7)) return restoreLostCluster(this, 'backup restore latest all')

    for (const name of LASTING_TOPICS) await this.#replace('creation', null, name)
    if (this.cluster.isDrawn(0.5)) await this.#accept()
    await this.#backUpOnSchedule()
  }

  async #ask(): Promise<void> {
    await this.#write()
    const isOpen = this.lostDeployment !== null
    const hasLostOne = this.restoredDeployments.size + this.history.abandonedDeployments.size > 0
    await this.cluster.pickWeighted<(stage: HistoryStage) => Promise<void>>([
      [3, askDiagnosis],
      // After a reset, a backup of the clients' new records is the latest one, with a warning.
      [isOpen && this.history.living.length > 0 ? 0 : 2, askLatest],
      [isOpen || hasLostOne ? 3 : 1, askProtect],
      [2, askList],
      [2, askPrune],
      [hasLostOne && !isOpen ? 2 : 0, askRehearsal],
    ])(this)
  }

  #recover(): Promise<void> {
    const { history, cluster } = this
    const names = history.lives.flatMap((life) =>
      history.living.includes(life) || history.isBack(life) ? [] : life.name,
    )
    if (names.length === 0 || cluster.isDrawn(0.4)) return recoverLives(this, cluster.pick(this.#times))
    return recoverLives(this, cluster.pick(names))
  }

  #drawStep(): Step[1] {
    const isAway = existsSync(this.#away)
    return this.cluster.pickWeighted<Step[1]>([
      [2, () => this.#accept()],
      [2, () => this.#saveState()],
      [2, () => this.#letDaysPass()],
      [1, () => this.#copyStore()],
      [existsSync(this.#copy) ? 2 : 0, () => this.#loseStore()],
      [isAway ? 0 : 2, () => this.#takeArchiveAway()],
      [isAway ? 3 : 0, () => this.#putArchivesBack()],
      [3, () => this.#ask()],
      [1, () => this.#recover()],
    ])
  }

  async #live(rounds: number): Promise<void> {
    for (let round = 0; round < rounds; round += 1) {
      await this.#pause()
      await this.#changeTopics()
      await this.#write()
      await this.#pause()
      if (this.cluster.isDrawn(0.7)) await this.#backUpOnSchedule()
      if (this.cluster.isDrawn(0.8)) await this.#drawStep()()
    }
  }

  protected async playSteps(): Promise<void> {
    const { cluster } = this
    for (const name of [...LASTING_TOPICS, 'feed']) await this.#replace('creation', null, name)
    await this.backUp('full')
    if (cluster.isDrawn(0.7)) await this.#live(cluster.random.between(2, 5))
    else {
      // Old chains without a last copy show whether the backups of a lost cluster expire.
      await this.backUp('full')
      await this.#live(cluster.random.between(0, 2))
      await this.#loseCluster()
      if (this.lostDeployment === null) await this.#live(cluster.random.between(0, 1))
      if (cluster.isDrawn(0.7)) await this.#letDaysPass()
      await askPrune(this)
    }
    await this.#pause()
    await this.#ask()
    if (this.lostDeployment !== null) return
    await this.#recover()
    await this.#ask()
  }
}

export const playHistoryStory = (seed: number, commandLine: CommandLine) => new HistoryStory(seed, commandLine).play()

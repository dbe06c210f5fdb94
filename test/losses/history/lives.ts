// The true history of a story: every life of every topic, and which backups and saved states have seen it. It shares
// no code with kdr. Where the store leaves room for doubt, it tells what is `sure` from what is `possible`.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { days, hours, type Instant } from '../../../src/units.ts'

/** A topic from its creation until its deletion, or the loss of its cluster. */
export interface Life {
  readonly name: string
  readonly id: string
  readonly deployment: number
  readonly bornAt: Instant
  endedAt: Instant
  /** What a restore or a recovery has loaded into it, and from which lives. */
  readonly load?: { readonly at: Instant; readonly records: readonly string[]; readonly from: readonly Life[] }
  /** Whether the operator has accepted its loss. That is sure if the diagnosis could name it then. */
  acceptance?: Certainty
}

/** A backup or a saved state. */
export interface Look {
  /** The manifest file or the saved state, within the store. */
  readonly file: string
  readonly at: Instant
  readonly deployment: number
}

export interface Backup extends Look {
  readonly name: string
  readonly parent: Backup | undefined
  /** Whether a recovery has saved the topics that it replaces. */
  readonly isSavedCopy: boolean
  readonly records: ReadonlyMap<Life, readonly string[]>
}

export type Certainty = 'sure' | 'possible'

export const listChain = (backup: Backup): readonly Backup[] => [
  ...(backup.parent ? listChain(backup.parent) : []),
  backup,
]

export class TrueHistory {
  /** These lists are oldest first, and keep what the store has lost. */
  readonly lives: Life[] = []
  readonly backups: Backup[] = []
  readonly savedStates: Look[] = []
  /** The lost clusters that the operator has given up. */
  readonly abandonedDeployments = new Set<number>()
  readonly #store: string

  constructor(store: string) {
    this.#store = store
  }

  get names(): readonly string[] {
    return [...new Set(this.lives.map(({ name }) => name))]
  }

  get living(): readonly Life[] {
    return this.lives.filter(({ endedAt }) => endedAt === Number.POSITIVE_INFINITY)
  }

  findLiving(name: string): Life | undefined {
    return this.living.find((life) => life.name === name)
  }

  isListed({ file }: Look): boolean {
    return existsSync(join(this.#store, file))
  }

  hasArchive({ name }: Backup): boolean {
    return existsSync(join(this.#store, `${name}.tar.gz`))
  }

  isUsable(backup: Backup): boolean {
    return listChain(backup).every((link) => this.isListed(link) && this.hasArchive(link))
  }

  get usable(): readonly Backup[] {
    return this.backups.filter((backup) => this.isUsable(backup))
  }

  /** The records of a life that a recovery can bring back, and when they were stored. */
  findStored(life: Life): { readonly at: Instant; readonly records: readonly string[] } | undefined {
    const last = this.usable.findLast(({ records }) => records.has(life))
    return last ? { at: last.at, records: last.records.get(life) ?? [] } : life.load
  }

  /** Whether a restore has put the life's records into a later one. */
  isBack(life: Life): boolean {
    return this.lives.some(({ load }) => load?.from.includes(life))
  }

  /** Whether a backup or a saved state from before that time lacks the life, which had begun. */
  isShownGone(life: Life, before: Instant): boolean {
    const looks = [
      ...this.usable.filter(({ isSavedCopy }) => !isSavedCopy),
      ...this.savedStates.filter((state) => this.isListed(state)),
    ]
    return looks.some(({ at, deployment }) => at >= life.endedAt && at < before && deployment === life.deployment)
  }

  /** The operator accepts every open loss. `seen` is the cluster whose deletions of the last day kdr can see, if any. */
  accept(now: Instant, seen: number | null): void {
    for (const life of this.lives.filter(({ endedAt }) => endedAt <= now)) {
      const isNamed = life.deployment === seen && now - life.endedAt < days(1) && this.findStored(life) !== undefined
      life.acceptance = isNamed ? 'sure' : (life.acceptance ?? 'possible')
    }
  }

  /**
   * Lists the ended lives that `kdr recover topic` brings back, newest first. They are those of one incident: each
   * ended within a day of the next. A restored life has all that was wanted of the earlier ones.
   */
  listIncident(name: string, certainty: Certainty, since?: Instant): readonly Life[] {
    const isSure = certainty === 'sure'
    const live = this.findLiving(name)
    if (live?.load) return []
    const joined: Life[] = []
    const lives = this.lives.filter((life) => life.name === name && life !== live).toReversed()
    for (const life of lives) {
      if (isSure && this.abandonedDeployments.has(life.deployment)) break
      const stored = this.findStored(life)
      if (stored === undefined) {
        // Saved states and unusable backups may show kdr a life that it cannot bring back.
        if (isSure && life.acceptance !== undefined) break
        continue
      }
      if (since !== undefined && (isSure ? life.endedAt < since : this.isShownGone(life, since))) break
      const isLast = live === undefined && joined.length === 0 && (!isSure || life === lives[0])
      if (!isLast && (isSure ? life.acceptance !== undefined : life.acceptance === 'sure')) break
      const next = joined.at(-1)
      if (next !== undefined) {
        const pauses = [next.endedAt - life.endedAt, (this.findStored(next)?.at ?? 0) - stored.at]
        if ((isSure ? Math.max(...pauses) : Math.min(...pauses)) > days(1)) break
      }
      joined.push(life)
      if (life.load) break
    }
    return joined
  }

  /** Lists the lives of which a restore of `latest` warns: those that ended in the 36 h before that backup. */
  listMissedBy({ at, deployment }: Backup, certainty: Certainty): readonly Life[] {
    const gone = this.lives.filter(({ endedAt }) => endedAt <= at)
    if (certainty === 'possible') return gone
    const isOpen = (life: Life) => !this.isBack(life) && life.acceptance === undefined
    const isBackedUp = (life: Life) => this.usable.some(({ records }) => records.has(life))
    return gone.filter(
      (life) => life.deployment === deployment && life.endedAt > at - hours(36) && isOpen(life) && isBackedUp(life),
    )
  }

  /** Lists the backed-up lives of this cluster that were deleted since that time, and that nothing has brought back. */
  listDeleted(deployment: number, since: Instant, certainty: Certainty): readonly Life[] {
    const gone = this.lives.filter((life) => !this.living.includes(life) && !this.isBack(life))
    if (certainty === 'possible') return gone.filter((life) => !this.isShownGone(life, since))
    return gone.filter(
      (life) =>
        life.deployment === deployment &&
        life.endedAt > since &&
        life.acceptance === undefined &&
        this.listIncident(life.name, 'sure', since).includes(life),
    )
  }
}

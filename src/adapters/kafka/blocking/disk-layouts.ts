// Remembers in which log directory each replica is. While a disk stalls, a broker cannot tell that any more.

import type { StateFiles } from '../../../ports/run-store.ts'
import { type Instant, minutes } from '../../../units.ts'
import type { Debt } from './debts.ts'
import type { DiskLayout } from './evidence.ts'

type LayoutOwner = Pick<Debt, 'cluster' | 'brokers'>

/** The path of each directory, with the partitions in it. */
type LogDirContents = readonly (readonly [string, readonly string[]])[]

export interface StoredLayout {
  readonly askedAt: Instant
  readonly dirs: LogDirContents
}

const LAYOUT_MAX_AGE_MS = minutes(10)

const toLayoutName = ({ cluster, brokers }: LayoutOwner): string => encodeURIComponent(`${cluster}-${brokers}`)

export class DiskLayouts {
  readonly #files: StateFiles<StoredLayout> | undefined
  readonly #known = new Map<string, StoredLayout & { readonly layout: DiskLayout }>()

  constructor(files?: StateFiles<StoredLayout>) {
    this.#files = files
  }

  /** The layout is empty if kdr has never seen it. */
  get(owner: LayoutOwner): DiskLayout {
    return this.#load(toLayoutName(owner)).layout
  }

  isOld(owner: LayoutOwner): boolean {
    return Math.abs(Date.now() - this.#load(toLayoutName(owner)).askedAt) > LAYOUT_MAX_AGE_MS
  }

  /** Keeps the old layout if `read` fails. Either way, the layout then counts as new. */
  async renew(owner: LayoutOwner, read: () => Promise<LogDirContents>): Promise<void> {
    const name = toLayoutName(owner)
    const stored = { dirs: await read().catch(() => this.#load(name).dirs), askedAt: Date.now() }
    this.#keep(name, stored)
    try {
      this.#files?.write(name, stored)
    } catch {
      // kdr must also work with a state folder that is full or read-only.
    }
  }

  #load(name: string) {
    const known = this.#known.get(name)
    if (known !== undefined) return known
    const stored = this.#files?.read(name)
    return this.#keep(name, Array.isArray(stored?.dirs) ? stored : { askedAt: 0, dirs: [] })
  }

  #keep(name: string, stored: StoredLayout) {
    const layout = new Map(stored.dirs.flatMap(([path, names]) => names.map((each) => [each, path] as const)))
    const known = { ...stored, layout }
    this.#known.set(name, known)
    return known
  }
}

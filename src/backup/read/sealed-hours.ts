// Lists the top of a backup store at a cost that does not depend on its age. The names of incremental backups sort by
// time, and old hours rarely change. So kdr seals such an hour: it folds its backups once, and later listings jump over
// it. Only a listing of the whole store compares each sealed hour with its digest, and so finds a missing archive.
import { compact, sumBy, unique } from '../../collections.ts'

import { forEachConcurrently, mapConcurrently, suppressUnhandledRejection } from '../../ports/async.ts'
import type { BackupStoreReader, StoredObject } from '../../ports/backup-store.ts'
import { hours as hoursToMillis, type Millis } from '../../units.ts'
import { listNotedBackups, tryReadNotes } from '../store/reset-notes.ts'
import { listStoredObjects } from '../store/small-objects.ts'
import { type CatalogCache, getCatalogCache, type SealedHours, type ShownObjects } from './catalog-cache.ts'
import {
  areWorthSkipping,
  type BackupPin,
  digestObjects,
  findHourOfName,
  findLastHour,
  hasHiddenBackups,
  listDifferingHours,
  listHoursAround,
  type SealedHour,
  sealHour,
  toHourName,
} from './folds.ts'
import { loadStoreIndex, MIN_INDEXED_BACKUPS } from './store-index.ts'

/** An hour stays open until so many objects follow it. With a full hour, they still fit on one page of a listing. */
const OPEN_OBJECTS = 240
/** kdr protect lists the whole store every hour, so the other readers of its store never have to. */
const MAX_LISTING_AGE_MS = hoursToMillis(2)
const PARALLEL_HOURS = 8

export interface ListingRules {
  /** kdr lists the whole store if it last did so longer ago. */
  readonly maxAge?: Millis
  /** Folds by samples. Only a reader that gives no good news about the backups may ask for that. */
  readonly maySample?: boolean
  /** Returns the pins of the store's notes. */
  readonly readPins?: () => Promise<readonly BackupPin[]>
  /** Called for each hour that kdr has sealed. */
  readonly onProgress?: () => void
}

export const readBackupPins = async (store: BackupStoreReader, signal: AbortSignal): Promise<readonly BackupPin[]> =>
  (await tryReadNotes(store, signal)).flatMap(listNotedBackups)

/** One listing of a store. It also brings the cache's sealed hours up to date, which other listings may do meanwhile. */
class HourSealer {
  readonly #store: BackupStoreReader
  readonly #cache: CatalogCache
  readonly #sealed: SealedHours
  readonly #rules: ListingRules
  readonly #signal: AbortSignal
  /** The sealed hours of this listing. */
  #hours = new Map<string, SealedHour>()
  /** The sealed hours that were known before this listing. */
  #former: readonly SealedHour[] = []
  /** Set if this listing jumps over the hours up to `last`. It must list the `stale` ones one by one. */
  #jump: { readonly last: string; readonly stale: Set<string> } | undefined
  #pins: Promise<ReadonlyMap<string, readonly { readonly pin: BackupPin }[]>> | undefined

  constructor(store: BackupStoreReader, cache: CatalogCache, rules: ListingRules, signal: AbortSignal) {
    this.#store = store
    this.#cache = cache
    this.#sealed = rules.maySample ? cache.sampled : cache.sealed
    this.#rules = rules
    this.#signal = signal
  }

  async #listPins(hour: string): Promise<readonly BackupPin[]> {
    this.#pins ??= (this.#rules.readPins?.() ?? readBackupPins(this.#store, this.#signal)).then((pins) =>
      Map.groupBy(
        unique(pins).flatMap((pin) => unique(listHoursAround(pin)).map((hour) => ({ pin, hour }))),
        (each) => each.hour,
      ),
    )
    return (await this.#pins).get(hour)?.map(({ pin }) => pin) ?? []
  }

  async #lacksPin(sealed: SealedHour): Promise<boolean> {
    return hasHiddenBackups(sealed) && (await this.#listPins(sealed.hour)).some((pin) => !sealed.pins.includes(pin))
  }

  async #foldUnlessKnown(hour: string, objects: readonly StoredObject[]): Promise<SealedHour> {
    const known = this.#sealed.hours.get(hour)
    if (known?.digest === digestObjects(objects) && !(await this.#lacksPin(known))) return known
    this.#cache.unfolded.delete(hour)
    const { maySample = false } = this.#rules
    const context = { store: this.#store, known: this.#cache.manifestFiles, signal: this.#signal, maySample }
    return sealHour(context, { hour, objects, pins: await this.#listPins(hour) })
  }

  /** Seals an hour, which it lists unless it gets its objects. The hour is stale until that has worked. */
  async #seal(hour: string, listed?: readonly StoredObject[]): Promise<void> {
    const { stale } = this.#sealed
    // This process may have changed the hour since the store listed these objects.
    const current = stale.has(hour) ? undefined : listed
    const mark = Symbol()
    stale.set(hour, mark)
    const objects = current ?? (await listStoredObjects(this.#store, hour, this.#signal))
    const sealed = await this.#foldUnlessKnown(hour, objects)
    for (const hours of [this.#hours, this.#sealed.hours])
      if (objects.length === 0) hours.delete(hour)
      else hours.set(hour, sealed)
    if (stale.get(hour) === mark) stale.delete(hour)
    this.#rules.onProgress?.()
  }

  /** Decides whether this listing jumps over the sealed hours. Before that, a process looks for the store's index. */
  async #planJump(): Promise<void> {
    const sealed = this.#sealed
    sealed.loading ??= loadStoreIndex(this.#store, this.#cache, sealed, this.#signal)
    await sealed.loading.catch((error: unknown) => {
      delete sealed.loading
      throw error
    })
    const age = Math.abs((this.#cache.clock?.now() ?? Number.POSITIVE_INFINITY) - sealed.listedAt)
    const { maxAge = sealed.isDoubted ? 0 : MAX_LISTING_AGE_MS } = this.#rules
    this.#former = [...sealed.hours.values()]
    if (sealed.listedAt === 0 || age >= maxAge || !areWorthSkipping(this.#former)) return
    this.#hours = new Map(sealed.hours)
    this.#jump = { last: findLastHour(sealed.hours.keys()), stale: new Set(sealed.stale.keys()) }
  }

  /** Yields the objects at the top of the store. Its first ones show whether it is large enough for a jump. */
  async *#listObjects(): AsyncGenerator<StoredObject> {
    const first: StoredObject[] = []
    for await (const object of this.#store.list({}, this.#signal)) {
      if (first.length === MIN_INDEXED_BACKUPS) yield object
      else if (first.push(object) === MIN_INDEXED_BACKUPS) {
        await this.#planJump()
        if (this.#jump !== undefined) break
        yield* first
      }
    }
    if (this.#jump !== undefined) yield* this.#listBesideHours(first, this.#jump.last)
    else if (first.length < MIN_INDEXED_BACKUPS) yield* first
  }

  /** Yields the objects before the sealed hours, such as full backups, and those behind the `last` one. */
  async *#listBesideHours(first: readonly StoredObject[], last: string): AsyncGenerator<StoredObject> {
    const [store, signal] = [this.#store, this.#signal]
    const isBeforeHours = ({ name }: StoredObject) => findHourOfName(name) === undefined && name < last
    yield* first.filter(isBeforeHours)
    if (first.every(isBeforeHours))
      for await (const object of store.list({ after: first.at(-1)?.name ?? '' }, signal))
        if (isBeforeHours(object)) yield object
        else break
    // `~` is sorted behind every character of a backup's name.
    yield* store.list({ after: `${last}~` }, signal)
  }

  /** Lists the hours of the chains whose full backup is gone, as after a prune by another process. */
  #listHoursOfDeletedChains(others: readonly StoredObject[]): readonly string[] {
    const [names, files] = [new Set(others.map(({ name }) => name)), this.#cache.manifestFiles]
    const deleted = new Set<string | undefined>(
      [...files].flatMap(([name, { content }]) =>
        content.type === 'full' && !names.has(name) ? content.chain.id : [],
      ),
    )
    return [...this.#hours.values()].flatMap(({ hour, objects }) =>
      objects.some(({ name }) => deleted.has(files.get(name)?.content.chain.id)) ? hour : [],
    )
  }

  /** Reads the listing, and seals each hour that enough objects follow. Returns the objects that it has not sealed. */
  async #sealOldHours(present: string) {
    const others: StoredObject[] = []
    const open: { readonly hour: string; readonly objects: StoredObject[] }[] = []
    const sealing: Promise<void>[] = []
    for await (const object of this.#listObjects()) {
      const hour = findHourOfName(object.name)
      if (hour === undefined) {
        others.push(object)
        continue
      }
      if (hour !== open.at(-1)?.hour) open.push({ hour, objects: [] })
      open.at(-1)?.objects.push(object)
      const [oldest, ...later] = open
      const following = sumBy(later, ({ objects }) => objects.length)
      // After a wrong clock, later names may follow the hour in which backups are still made.
      if (oldest === undefined || following < OPEN_OBJECTS || oldest.hour >= present) continue
      open.shift()
      sealing.push(suppressUnhandledRejection(this.#seal(oldest.hour, oldest.objects)))
      if (sealing.length >= PARALLEL_HOURS) await sealing.shift()
    }
    await Promise.all(sealing)
    return { others, open: open.flatMap(({ objects }) => objects) }
  }

  async list(): Promise<ShownObjects> {
    const began = this.#cache.clock?.now()
    const { others, open } = await this.#sealOldHours(began === undefined ? '~' : toHourName(began))
    if (this.#jump === undefined) {
      this.#sealed.hours = new Map(this.#hours)
      this.#sealed.listedAt = began ?? 0
      this.#sealed.isDoubted = false
      this.#sealed.isIndexWrong ||= listDifferingHours(this.#former, [...this.#hours.values()]).length > 0
    } else {
      const { last, stale } = this.#jump
      for (const hour of this.#listHoursOfDeletedChains(others)) stale.add(hour)
      for (const sealed of this.#hours.values()) if (await this.#lacksPin(sealed)) stale.add(sealed.hour)
      const due = [...stale].filter((hour) => hour <= last)
      await forEachConcurrently(due, PARALLEL_HOURS, (hour) => this.#seal(hour))
    }
    const hours = [...this.#hours.values()]
    const objects = [...others, ...hours.flatMap((each) => each.objects), ...open]
    return { objects: objects.sort((one, other) => (one.name < other.name ? -1 : 1)), hours }
  }
}

/** Lists the top of the store itself, even if the cache has a shared listing. Throws the store's errors. */
export const listAndSeal = (store: BackupStoreReader, cache: CatalogCache, rules: ListingRules, signal: AbortSignal) =>
  new HourSealer(store, cache, rules, signal).list()

/** Lists the top of the store without the files of hidden backups, which are intact. Throws the store's errors. */
export const listShownObjects = (
  store: BackupStoreReader,
  signal: AbortSignal,
  cache = getCatalogCache(store),
): Promise<ShownObjects> => cache.listShown?.(signal) ?? listAndSeal(store, cache, {}, signal)

/** Makes the next listing take the hour of this name from the store itself. */
export const markHourStale = ({ sealed }: CatalogCache, name: string): void => {
  const hour = findHourOfName(name)
  if (hour !== undefined) sealed.stale.set(hour, Symbol())
}

/** Tells the cache of objects that this process has written or deleted. */
export const noteChangedObjects = (cache: CatalogCache, names: readonly string[]): void => {
  for (const hour of compact(names.map(findHourOfName))) {
    markHourStale(cache, hour)
    cache.unfolded.delete(hour)
  }
}

/** Lists all objects of an old hour, once for each seal. If they are not those of the seal, no seal is trusted. */
const listWholeHour = async (store: BackupStoreReader, hour: string, cache: CatalogCache, signal: AbortSignal) => {
  const { unfolded, sealed } = cache
  const known = unfolded.get(hour)?.objects
  const objects = known ?? (await listStoredObjects(store, hour, signal))
  unfolded.set(hour, { objects, isUsed: true })
  if (known === undefined && digestObjects(objects) !== (sealed.hours.get(hour)?.digest ?? digestObjects([]))) {
    markHourStale(cache, hour)
    sealed.isDoubted = true
  }
  return objects
}

/** Lists all objects of these sealed hours. Throws the store's errors. */
export const listWholeHours = async (
  store: BackupStoreReader,
  hours: readonly string[],
  cache: CatalogCache,
  signal: AbortSignal,
): Promise<readonly StoredObject[]> =>
  (await mapConcurrently(hours, PARALLEL_HOURS, (hour) => listWholeHour(store, hour, cache, signal))).flat()

/** Lists the top of the store with all files of the backups of these names. Throws the store's errors. */
export const listObjectsAround = async (store: BackupStoreReader, names: readonly string[], signal: AbortSignal) => {
  const { objects, hours } = await listShownObjects(store, signal)
  const wanted = new Set(names.map(findHourOfName))
  const folded = hours.filter((each) => wanted.has(each.hour) && hasHiddenBackups(each)).map(({ hour }) => hour)
  return [...objects, ...(await listWholeHours(store, folded, getCatalogCache(store), signal))]
}

/**
 * Lists the hours of these names, if scans jump over them. Returns true if any hour has been found changed. The next
 * scan then lists the whole store. Throws the store's errors.
 */
export const hasChangedHour = async (
  store: BackupStoreReader,
  names: readonly string[],
  signal: AbortSignal,
  cache = getCatalogCache(store),
): Promise<boolean> => {
  const { clock, listShown, sealed } = cache
  // Without a clock no scan jumps, and a reader with a shared listing has accepted its age.
  if (clock === null || listShown !== undefined || !areWorthSkipping(sealed.hours.values())) return false
  const last = findLastHour(sealed.hours.keys())
  const hours = unique(compact(names.map(findHourOfName))).filter((hour) => hour <= last)
  await listWholeHours(store, hours, cache, signal)
  return sealed.isDoubted === true
}

/** Lists the whole store, so that the following scans show every missing archive. Throws the store's errors. */
export const listWholeStore = async (store: BackupStoreReader, signal: AbortSignal, cache = getCatalogCache(store)) => {
  // The next scan lists a small store in full anyway.
  const { hours, listedAt } = cache.sealed
  if (cache.clock === null || (listedAt > 0 && !areWorthSkipping(hours.values()))) return
  await (cache.listShown?.(signal, 0) ?? listAndSeal(store, cache, { maxAge: 0 }, signal))
}

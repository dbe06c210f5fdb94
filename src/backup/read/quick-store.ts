// Wraps a store for one diagnosis, which looks for lost records and gives no good news about the backups. It lists the
// store once, trusts an index of any age, and folds by samples. Its searches open the same few archives several times.
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { KIB } from '../../units.ts'
import { getCatalogCache, type ShownObjects, withCatalogCache } from './catalog-cache.ts'
import { listAndSeal } from './sealed-hours.ts'

const MAX_REMEMBERED_READ_BYTES = 256 * KIB

/** `onProgress` is called for each hour of a large store that kdr has listed. */
export const withQuickCatalog = <Store extends BackupStoreReader>(store: Store, onProgress: () => void): Store => {
  const cache = getCatalogCache(store)
  const rules = { maxAge: Number.POSITIVE_INFINITY, maySample: true, onProgress }
  const reads = new Map<string, Promise<Buffer>>()
  let shown: Promise<ShownObjects> | undefined

  const listShown = (signal: AbortSignal) => {
    shown ??= listAndSeal(store, cache, rules, signal)
    return shown
  }
  const head: BackupStoreReader['head'] = async (name, signal) =>
    (await shown)?.objects.find((object) => object.name === name) ?? store.head(name, signal)
  const read: BackupStoreReader['read'] = async (name, range, signal, into) => {
    if (range.end - range.start > MAX_REMEMBERED_READ_BYTES) return store.read(name, range, signal, into)
    const key = `${range.start} ${range.end} ${name}`
    const reading = reads.get(key) ?? store.read(name, range, signal)
    reads.set(key, reading)
    reading.catch(() => reads.delete(key))
    // The caller gets a copy, because it may change the bytes.
    return Buffer.from(await reading)
  }
  return withCatalogCache({ ...store, head, read }, { ...cache, isQuick: true, listShown })
}

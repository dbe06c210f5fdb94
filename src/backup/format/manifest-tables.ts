// Holds the rows of manifests. A chain of a busy cluster has 60,000 archives, and a table of their own would take at
// least a page for each of them. So manifests are read into the same tables, one after the other, and share what
// repeats in them.
import { isDeepStrictEqual } from 'node:util'
import { createEntryRows, numberColumn, PackedRows, PartitionBackupRows } from './packed-rows.ts'

/** Only one manifest at a time may be read into these tables, and none after one that was invalid. */
export class ManifestTables {
  readonly partitions = new PartitionBackupRows()
  readonly entries = createEntryRows()
  /** The numbers of each manifest's index: see manifest-index.ts. */
  readonly index = new PackedRows<{ readonly number: number }>({ number: numberColumn })
  readonly #lastValues: Map<string, unknown>

  /** Tables that are filled at the same time may have the same `lastValues`. */
  constructor(lastValues = new Map<string, unknown>()) {
    this.#lastValues = lastValues
  }

  /** Returns the value that the manifest before had under this key if it is equal, so that both use the same memory. */
  share<T>(key: string, value: T): T {
    if (!isDeepStrictEqual(this.#lastValues.get(key), value)) this.#lastValues.set(key, value)
    return this.#lastValues.get(key) as T
  }
}

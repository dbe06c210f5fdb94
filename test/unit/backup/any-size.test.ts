// The heap that a large backup takes, not the time: ten times as many segments must not take more.
import { expect, it } from 'vitest'
import { numberColumn, PackedRows } from '../../../src/backup/format/packed-rows.ts'
import { ScratchMemory } from '../../../src/backup/format/scratch.ts'
import { readStoreInventory } from '../../../src/backup/prune/inventory.ts'
import { scanBackupStore } from '../../../src/backup/read/catalog.ts'
import { openBackupChain } from '../../../src/backup/read/chain.ts'
import { collectGarbage } from '../../helpers/garbage.ts'
import { makeLargeBackup } from '../../helpers/large-backup.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'

const MIB = 1024 * 1024

/** The heap that the result of `work` takes, in bytes. */
const heldBy = async (work: () => Promise<unknown>): Promise<number> => {
  collectGarbage()
  const before = process.memoryUsage().heapUsed
  const result = await work()
  collectGarbage()
  const held = process.memoryUsage().heapUsed - before
  expect(result).toBeTruthy()
  // The heap shrinks when the collector frees something of an earlier test; that must not lower the limit.
  return Math.max(0, held)
}

it('opens the manifest of a 1 TB backup with no more heap than that of a 0.1 TB backup', {
  timeout: 300_000,
}, async () => {
  const held: number[][] = []
  for (const segments of [12, 120]) {
    const { store, name, text } = await makeLargeBackup({ topics: 88, partitions: 8, segments })
    expect(text / segments).toBeGreaterThan(200_000)
    const { backups, damaged } = await scanBackupStore(store, NO_ABORT)
    expect([backups.length, damaged]).toEqual([1, []])
    held.push([
      await heldBy(async () => {
        const [archive] = await openBackupChain(store, name, null, NO_ABORT)
        expect(archive?.manifest.entries).toHaveProperty('length', 88 * 8 * segments)
        return archive
      }),
      await heldBy(async () => {
        const { backups: found } = await readStoreInventory(store, NO_ABORT)
        expect(found[0]?.broken).toBeNull()
        return found
      }),
    ])
  }
  for (const [at, bytes] of (held[1] ?? []).entries()) expect(bytes).toBeLessThan((held[0]?.[at] ?? 0) + MIB)
})

it('keeps memory use bounded when a table of rows grows beyond its memory limit', () => {
  const rows = new PackedRows<{ readonly at: number }>({ at: numberColumn }, new ScratchMemory(MIB))
  const before = process.memoryUsage().arrayBuffers
  for (let at = 0; at < 2_000_000; at += 1) rows.push({ at })
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(2 * MIB)
  for (const at of [0, 1_234_567, 1_999_999]) expect(rows.get(at)).toEqual({ at })
})

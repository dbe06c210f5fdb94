// The records of a partition in a chain: from every backup, but not from a deleted topic of the same name.
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import type { ArchiveManifest, BackupChainLink } from '../../../../src/backup/format/manifest.ts'
import { PartitionBackupRows } from '../../../../src/backup/format/packed-rows.ts'
import { GAP_REASONS } from '../../../../src/backup/format/stored-reasons.ts'
import { openArchive } from '../../../../src/backup/read/read-archive.ts'
import {
  computePreservedBaseOffset,
  countDenseRecordsBefore,
  findRestartsInChain,
  listStoredPartitions,
} from '../../../../src/backup/read/stored-partitions.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../../helpers/sample-archive.ts'

interface LinkShape {
  readonly start: bigint
  readonly id?: string
  readonly gone?: true
  readonly gap?: string
}

const shaped =
  ({ id, gap }: LinkShape) =>
  (manifest: ArchiveManifest): ArchiveManifest => ({
    ...manifest,
    partitions: manifest.partitions.map((row) => ({
      ...row,
      topicId: id ?? row.topicId,
      gaps: gap === undefined ? [] : [{ from: '0', to: '1', why: gap }],
    })),
  })

const chainOf = async (...links: readonly LinkShape[]) => {
  const store = createMemoryStore()
  let chain: BackupChainLink = { id: 'chain', sequence: 0, parent: null }
  const archives = []
  for (const [at, link] of links.entries()) {
    const name = `${at === 0 ? 'full' : 'incremental'}_backup_20261123_0${at}0000`
    const { sidecar } = await writeSampleArchive({
      store,
      name,
      chain,
      topic: link.gone ? 'invoices' : 'orders',
      start: link.start,
      change: shaped(link),
    })
    archives.push({ ...(await openArchive(store, name, null, NO_ABORT)) })
    chain = { id: 'chain', sequence: at + 1, parent: { name, sha256: sidecar.manifest.sha256 } }
  }
  return archives
}

describe('collecting a partition from a backup chain', () => {
  it('includes the segments and gaps of every backup', async () => {
    const archives = await chainOf({ start: 0n }, { start: 20n, gap: 'lost' }, { start: 40n })
    const [first] = listStoredPartitions(archives, ['orders'])
    expect(first).toMatchObject({ records: 60, first: 0n, end: 60n, dense: true })
    expect(first?.gaps).toEqual([{ from: '0', to: '1', why: 'incremental_backup_20261123_010000: lost' }])
    expect(findRestartsInChain(archives, ['orders'])).toEqual([])
  })

  it('unpacks only the rows of the requested topics', async () => {
    const archives = await chainOf({ start: 0n, gone: true }, { start: 20n, gone: true }, { start: 0n })
    const unpack = vi.spyOn(PartitionBackupRows.prototype, 'get')
    onTestFinished(() => unpack.mockRestore())
    expect(listStoredPartitions(archives, ['orders'])[0]?.records).toBe(20)
    expect(unpack.mock.results.filter(({ value }) => value.topic !== 'orders')).toEqual([])
  })

  it('follows a partition whose position in the manifests changes', async () => {
    const archives = (await chainOf({ start: 0n }, { start: 20n }, { start: 40n })).map((archive, at) =>
      at === 1
        ? { ...archive, manifest: { ...archive.manifest, partitions: archive.manifest.partitions.toReversed() } }
        : archive,
    )
    for (const { partition, segments, records } of listStoredPartitions(archives, ['orders'])) {
      expect(records).toBe(60)
      expect(new Set(segments.map((one) => one.partition.partition))).toEqual(new Set([partition]))
    }
  })

  it('excludes the records of an earlier, deleted topic with the same name', async () => {
    const archives = await chainOf(
      { start: 0n, gap: 'of the other' },
      { start: 0n, gone: true },
      { start: 0n, id: 'other' },
      { start: 20n, id: 'other' },
    )
    const stored = listStoredPartitions(archives, ['orders'])
    expect(stored).toHaveLength(2)
    expect(stored[0]).toMatchObject({ records: 40, first: 0n, end: 40n, dense: true, gaps: [] })
    expect(findRestartsInChain(archives, ['orders'])).toMatchObject([
      { topic: 'orders', archive: 'incremental_backup_20261123_020000' },
    ])
    // The last archive does not have a topic that was deleted before it.
    expect(listStoredPartitions(archives.slice(0, 2), ['orders'])).toEqual([])
  })
})

describe('preserving offsets when records expired before a backup could read them', () => {
  const gap = (from: number, to: number, why: string = GAP_REASONS.expired) => ({
    from: String(from),
    to: String(to),
    why,
  })
  const stored = { first: 10n, records: 30, dense: true }

  it.each([
    ['keeps the first offset if nothing has expired', [], 30, 10n],
    ['keeps the first offset if the gap precedes the first record', [gap(0, 10)], 30, 10n],
    ['shifts the records before a gap up, so that the later records keep their offsets', [gap(20, 50)], 30, 40n],
    ['shifts all records up to the end of a trailing gap', [gap(40, 90)], 30, 60n],
    ['keeps the first offset if only records before the gap are restored', [gap(20, 50)], 10, 10n],
  ])('%s', (_, gaps, records, base) => {
    expect(computePreservedBaseOffset({ ...stored, gaps }, records)).toBe(base)
  })

  it('counts how many stored records precede a given offset, leaving out the offsets in gaps', () => {
    const places = [5n, 10n, 15n, 20n, 30n, 50n, 55n].map((offset) =>
      countDenseRecordsBefore({ first: 10n, gaps: [gap(0, 10), gap(20, 50)] }, offset),
    )
    expect(places).toEqual([-5n, 0n, 5n, 10n, 10n, 10n, 15n])
  })

  it('can preserve offsets across a gap in the backup only if the records in that gap had expired', async () => {
    const lacking = async (why: string) => {
      const archives = await chainOf({ start: 0n }, { start: 40n })
      const [full, next] = archives
      if (full === undefined || next === undefined) throw new Error('two were made')
      const partitions = next.manifest.partitions.map((row) => ({ ...row, start: '20', gaps: [gap(20, 40, why)] }))
      return listStoredPartitions([full, { ...next, manifest: { ...next.manifest, partitions } }], ['orders'])[0]
    }
    expect(await lacking(GAP_REASONS.expired)).toMatchObject({ records: 40, dense: true })
    expect(await lacking('the leader answered KAFKA_STORAGE_ERROR')).toMatchObject({ records: 40, dense: false })
  })
})

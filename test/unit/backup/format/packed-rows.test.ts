// Packed rows must give back what they got, in memory or from the temporary file.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { ArchiveSegment, PartitionBackup } from '../../../../src/backup/format/manifest.ts'
import {
  bigintColumn,
  booleanColumn,
  createLazyArray,
  createNullableTextColumn,
  createPathColumn,
  createSparseColumn,
  numberColumn,
  offsetTextColumn,
  PackedRows,
  PartitionBackupRows,
  sha256Column,
} from '../../../../src/backup/format/packed-rows.ts'
import { SCRATCH_PAGE_BYTES, ScratchByteBuffer, ScratchMemory } from '../../../../src/backup/format/scratch.ts'

interface Row {
  readonly path: string
  readonly size: number
  readonly sealed: boolean
  readonly base: string
  readonly end: bigint
  readonly sha256: string
  readonly id: string | null
  readonly why: string | null
}

const rowsIn = (scratch: ScratchMemory) =>
  new PackedRows<Row>(
    {
      path: createPathColumn(),
      size: numberColumn,
      sealed: booleanColumn,
      base: offsetTextColumn,
      end: bigintColumn,
      sha256: sha256Column,
      id: createNullableTextColumn(),
      why: createSparseColumn<string | null>(null),
    },
    scratch,
  )

const names = fc.constantFrom('orders', 'a.b_c-d', 'x'.repeat(249))
const paths = fc.oneof(
  fc
    .record({
      name: names,
      partition: fc.nat(9_999_999),
      base: fc.bigInt({ min: 0n, max: 2n ** 63n - 1n }),
      codec: fc.constantFrom('', '.zst', '.gz'),
    })
    .map(
      ({ name, partition, base, codec }) => `data/${name}/${partition}/${String(base).padStart(20, '0')}.seg${codec}`,
    ),
  fc.constantFrom(
    'metadata/topics.json',
    'data/orders/0/99999999999999999999.seg',
    'data/../0/00000000000000000000.seg',
    '',
  ),
)
const anyRow: fc.Arbitrary<Row> = fc.record({
  path: paths,
  size: fc.maxSafeNat(),
  sealed: fc.boolean(),
  base: fc.bigInt({ min: -1n, max: 2n ** 63n - 1n }).map(String),
  end: fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
  sha256: fc.string({ unit: fc.constantFrom(...'0123456789abcdef'), minLength: 64, maxLength: 64 }),
  id: fc.option(fc.constantFrom('', 'AAAAAAAAAAAAAAAAAAAAAA')),
  why: fc.option(fc.string()),
})

describe('a table of rows packed into binary pages', () => {
  it('returns every row unchanged, whatever the order of writing', async () => {
    await fc.assert(
      fc.property(fc.uniqueArray(fc.tuple(fc.nat(3000), anyRow), { selector: ([at]) => at, maxLength: 50 }), (all) => {
        const rows = rowsIn(new ScratchMemory(2 * SCRATCH_PAGE_BYTES))
        for (const [at, row] of all) rows.set(at, row)
        for (const [at, row] of all) expect(rows.get(at)).toEqual(row)
      }),
      { numRuns: 50 },
    )
  })

  it.each([
    ['a temporary file', undefined],
    ['memory if no file can be opened', () => null],
  ])('keeps rows beyond the memory limit in %s', (_, open) => {
    const scratch = new ScratchMemory(4 * SCRATCH_PAGE_BYTES, open)
    const [one, other] = [rowsIn(scratch), rowsIn(scratch)]
    const row = (at: number): Row => ({
      path: `data/orders/${at % 8}/${String(at).padStart(20, '0')}.seg`,
      ...{
        size: at,
        sealed: at % 2 === 0,
        base: String(at),
        end: BigInt(-at),
        sha256: String(at).padStart(64, '0'),
        id: null,
        why: at % 999 === 0 ? 'gap' : null,
      },
    })
    for (let at = 0; at < 20_000; at += 1) (at % 3 === 0 ? one : other).push(row(at))
    for (let at = 0; at < 20_000; at += 7)
      expect((at % 3 === 0 ? one : other).get(at % 3 === 0 ? at / 3 : at - Math.ceil(at / 3))).toEqual(row(at))
  })
})

it('the packed table of partitions returns each partition with its segments, also after rows were updated', () => {
  const segment = (at: number): ArchiveSegment => ({
    path: `data/orders/0/${String(at).padStart(20, '0')}.seg`,
    ...{
      baseOffset: String(at),
      lastOffset: String(at),
      records: 1,
      batches: 1,
      minTimestamp: -1,
      maxTimestamp: at,
      bytes: 100,
    },
  })
  const partition = (number: number, segments: readonly ArchiveSegment[]): PartitionBackup => ({
    ...{
      topic: 'orders',
      partition: number,
      topicId: null,
      leaderEpoch: 0,
      logStart: '0',
      start: '0',
      end: '9',
      highWatermark: '9',
      records: segments.length,
    },
    ...{ bytes: 0, minTimestamp: -1, maxTimestamp: -1, largestBatch: 0, holes: 0, gaps: [], segments },
  })
  const rows = new PartitionBackupRows()
  const all = [partition(0, [segment(0), segment(1)]), partition(1, []), partition(2, [segment(5)])]
  for (const at of [2, 0, 1]) rows.set(at, all[at] as PartitionBackup)
  expect(rows.list()).toEqual(all)
  const gap = { from: '0', to: '9', why: 'lost' }
  rows.change((one) => {
    if (one.partition === 0) return { ...one, gaps: [gap] }
    return one.partition === 2 ? { ...one, segments: [] } : one
  })
  expect(rows.list()).toEqual([{ ...all[0], gaps: [gap] }, all[1], { ...all[2], segments: [] }])
})

it('a scratch buffer returns its bytes in the order in which they were added', () => {
  const bytes = new ScratchByteBuffer(new ScratchMemory(SCRATCH_PAGE_BYTES))
  const pieces = [1, 70_000, 0, SCRATCH_PAGE_BYTES, 5, 200_000].map((length, at) => Buffer.alloc(length, at + 1))
  for (const piece of pieces) bytes.push(piece)
  expect(Buffer.concat([...bytes.drain()]).equals(Buffer.concat(pieces))).toBe(true)
})

it('a lazily computed array behaves like a plain array', () => {
  const lazy = createLazyArray(5, (at) => ({ at }))
  const plain = Array.from({ length: 5 }, (_, at) => ({ at }))
  expect(lazy).toEqual(plain)
  expect([lazy.length, lazy[4], lazy[5], lazy.at(-1), [...lazy].length, 3 in lazy, 5 in lazy]).toEqual([
    5,
    { at: 4 },
    undefined,
    { at: 4 },
    5,
    true,
    false,
  ])
  expect([
    lazy.slice(1, 3),
    lazy.map(({ at }) => at),
    lazy.filter(({ at }) => at > 3),
    lazy.flatMap(({ at }) => [at, at]).length,
  ]).toEqual([plain.slice(1, 3), [0, 1, 2, 3, 4], [{ at: 4 }], 10])
  expect([JSON.stringify(lazy), Array.isArray(lazy), Object.keys(lazy)]).toEqual([
    JSON.stringify(plain),
    true,
    ['0', '1', '2', '3', '4'],
  ])
})

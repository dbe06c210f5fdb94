// The text of a manifest, written in pieces: it must be the same as from JSON.stringify.
import { expect, it } from 'vitest'
import type { ArchiveManifest } from '../../../../src/backup/format/manifest.ts'
import { parseArchiveManifest, serializeArchiveManifest } from '../../../../src/backup/format/manifest-json.ts'
import { makeEmptyManifest } from '../../../helpers/sample-archive.ts'

const segmentsOf = (partition: number, count: number): ArchiveManifest['partitions'][number]['segments'] =>
  Array.from({ length: count }, (_, at) => ({
    path: `data/orders/${partition}/${String(at).padStart(20, '0')}.seg`,
    baseOffset: String(at),
    lastOffset: String(at),
    records: 1,
    batches: 1,
    minTimestamp: -1,
    maxTimestamp: at,
    bytes: 100,
  }))

const manifestOf = (counts: readonly number[]): ArchiveManifest => {
  const partitions = counts.map((count, partition) => ({
    topic: 'orders',
    partition,
    topicId: null,
    leaderEpoch: 0,
    logStart: '0',
    start: '0',
    end: String(count),
    highWatermark: String(count),
    records: count,
    bytes: count * 100,
    minTimestamp: -1,
    maxTimestamp: count - 1,
    largestBatch: 100,
    holes: 0,
    gaps: [{ from: '0', to: '1', why: '"segments":[ "quoted", ünï \u2028' }],
    segments: segmentsOf(partition, count),
  }))
  const entries = partitions
    .flatMap(({ segments }) => segments)
    .map(({ path }, at) => ({
      path,
      part: 1,
      offset: at * 200,
      length: 200,
      bytes: 100,
      sha256: 'a'.repeat(64),
      encrypted: false,
    }))
  return {
    ...makeEmptyManifest('full_backup_20261123_031500', { id: 'chain', sequence: 0, parent: null }),
    partitions,
    entries,
  }
}

it.each([[], [0], [1], [999, 1000, 1001, 0, 3], [12_000]].map((counts) => [counts]))(
  'serializes a manifest exactly as JSON.stringify does, and parses it back, with the segment counts %j',
  (counts) => {
    const manifest = manifestOf(counts)
    const text = Buffer.concat([...serializeArchiveManifest(manifest)])
    expect(text.toString('utf8')).toBe(`${JSON.stringify(manifest)}\n`)
    const parsed = parseArchiveManifest(text, 'it')
    expect(parsed).toEqual(manifest)
    // After the next manifest, its rows come from the packed tables.
    parseArchiveManifest(Buffer.from(JSON.stringify(manifestOf([2]))), 'next')
    expect(parsed).toEqual(manifest)
  },
)

it.each([
  [
    'partitions.1.segments.2.records',
    (manifest: ArchiveManifest) => Object.assign(manifest.partitions[1]?.segments[2] ?? {}, { records: -1 }),
  ],
  ['partitions.0.end', (manifest: ArchiveManifest) => Object.assign(manifest.partitions[0] ?? {}, { end: '-1' })],
  ['partitions.1.holes', (manifest: ArchiveManifest) => Object.assign(manifest.partitions[1] ?? {}, { holes: -1 })],
  ['entries.3.sha256', (manifest: ArchiveManifest) => Object.assign(manifest.entries[3] ?? {}, { sha256: 'none' })],
  ['entries.0.more', (manifest: ArchiveManifest) => Object.assign(manifest.entries[0] ?? {}, { more: 1 })],
])('names the path of an invalid value in a manifest: %s', (at, change) => {
  const manifest = manifestOf([2, 3])
  change(manifest)
  expect(() => parseArchiveManifest(Buffer.concat([...serializeArchiveManifest(manifest)]), 'it')).toThrow(`${at}: `)
})

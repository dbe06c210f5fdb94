// Writes the manifest in the archive, and derives the backup manifest beside the archive from it.
import { withChecksum } from '../../model/checksum.ts'
import type { Manifest, PartFile, Sidecar } from './manifest.ts'

/** The number of rows that kdr turns into text at a time. */
const ROWS = 1000
const CHUNK = 1 << 20

function* arrayOf(items: readonly unknown[]): Generator<string> {
  const { length } = items
  yield '['
  for (let at = 0; at < length; at += ROWS) yield `${at === 0 ? '' : ','}${JSON.stringify(items.slice(at, at + ROWS)).slice(1, -1)}`
  yield ']'
}

/** `long` has the fields whose text comes in pieces. */
function* objectOf(object: object, long: Readonly<Record<string, () => Generator<string>>>): Generator<string> {
  let before = '{'
  for (const [key, value] of Object.entries(object)) {
    if (value === undefined) continue
    yield `${before}${JSON.stringify(key)}:`
    before = ','
    const bits = long[key]
    if (bits === undefined) yield JSON.stringify(value)
    else yield* bits()
  }
  yield '}'
}

function* partitionsOf(partitions: Manifest['partitions']): Generator<string> {
  let before = '['
  for (const partition of partitions) {
    yield before
    before = ','
    if (partition.segments.length <= ROWS) yield JSON.stringify(partition)
    else yield* objectOf(partition, { segments: () => arrayOf(partition.segments) })
  }
  yield partitions.length === 0 ? '[]' : ']'
}

/** The bytes of all these texts, in pieces of up to 1 MiB. Joined strings would stay in memory until the next major garbage collection. */
function* piecesOf(texts: Iterable<string>): Generator<Buffer> {
  let [piece, used] = [Buffer.allocUnsafe(CHUNK), 0]
  for (const text of texts) {
    const bytes = Buffer.byteLength(text)
    if (used + bytes > piece.length) {
      if (used > 0) yield piece.subarray(0, used)
      ;[piece, used] = [Buffer.allocUnsafe(Math.max(CHUNK, bytes)), 0]
    }
    used += piece.write(text, used)
  }
  if (used > 0) yield piece.subarray(0, used)
}

function* textsOf(manifest: Manifest): Generator<string> {
  yield* objectOf(manifest, { partitions: () => partitionsOf(manifest.partitions), entries: () => arrayOf(manifest.entries) })
  yield '\n'
}

/** The text of the manifest, the same as from JSON.stringify, but in pieces: a large manifest is too long for one string. */
export const manifestText = (manifest: Manifest): Generator<Buffer> => piecesOf(textsOf(manifest))

export const sidecarText = (sidecar: Sidecar): string => `${JSON.stringify(withChecksum(sidecar), null, 1)}\n`

export const sidecarOf = (manifest: Manifest, parts: readonly PartFile[], place: Sidecar['manifest']): Sidecar => {
  let [records, latest] = [0, -1]
  for (const partition of manifest.partitions) {
    records += partition.records
    latest = Math.max(latest, partition.maxTimestamp)
  }
  return {
    format: manifest.format,
    name: manifest.name,
    type: manifest.backup_type,
    status: manifest.status === 'complete' ? 'complete' : 'incomplete',
    date: manifest.backup_date,
    cluster_id: manifest.cluster_id,
    chain: {
      id: manifest.chain.id,
      sequence: manifest.chain.sequence,
      parent: manifest.chain.parent && { name: manifest.chain.parent.name, sha256: manifest.chain.parent.sha256 },
    },
    topics: manifest.topics_count,
    records,
    bytes: parts.reduce((sum, { bytes }) => sum + bytes, 0),
    parts: parts.map(({ name, bytes }) => ({ name, bytes })),
    manifest: { offset: place.offset, length: place.length, bytes: place.bytes, sha256: place.sha256 },
    max_timestamp: latest,
    encrypted: manifest.encryption !== null,
  }
}

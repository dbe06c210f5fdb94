// The objects of a store in which kdr protect has merged nothing: a backup every 10 s, in chains of a week. They are
// copies of one real increment, the seed, which has one record in each partition of one topic, and none in others. The newest copy has the
// seed's date and records, so that kdr protect can continue it on the seed's cluster. Each earlier copy ends one offset
// earlier. Only the digests that link the chains are computed beforehand; the bytes are built when they are read.
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { deflateRawSync } from 'node:zlib'
import { openDirectoryStore } from '../src/adapters/directory/open-directory.ts'
import { serializeBackupManifest } from '../src/backup/format/backup-manifest.ts'
import { buildStoredMember, computeStoredMemberBytes } from '../src/backup/format/gzip-member.ts'
import {
  buildSegmentPath,
  buildTarHeader,
  CUT_ENTRY_PATH,
  computeTarEntryBytes,
  computeTarPadding,
} from '../src/backup/format/layout.ts'
import { MANIFEST_ENTRY_PATH } from '../src/backup/format/manifest.ts'
import { buildPartEnd } from '../src/backup/read/check-manifest.ts'
import { openArchive } from '../src/backup/read/read-archive.ts'
import { toVerificationFileName } from '../src/backup/read/verifications.ts'
import { BATCH_FIELD_OFFSET, crc32, crc32c } from '../src/model/batches/batch.ts'

const CHAIN_BACKUPS = 60_480
const EVERY_MS = 10_000
/** JSON may end with blanks. So texts are padded to a size that is known without building them. */
const [MANIFEST_FILE_BYTES, PROVISIONAL_BYTES] = [1024, 2048]
/** Changes when the bytes of the copies do, so that no older digests are used. */
const DIGESTS_VERSION = 2

const sha256 = (content) => createHash('sha256').update(content).digest('hex')
const word = (number) => Buffer.from(new Uint32Array([number]).buffer)
const toDate = (time) => new Date(time).toISOString()

const buildTar = (entry, content, time) => [
  buildTarHeader(entry, content.length, Math.floor(time / 1000)),
  content,
  Buffer.alloc(computeTarPadding(content.length)),
]

/** Level 0 gives every text of one size a member of one size. */
const buildManifestMember = (text, time) => {
  const tar = Buffer.concat(buildTar(MANIFEST_ENTRY_PATH, Buffer.from(text), time))
  const rest = Buffer.concat([deflateRawSync(tar, { level: 0 }), word(crc32(tar)), word(tar.length)])
  return Buffer.concat([Buffer.from('1f8b08040000000000ff08004b440400', 'hex'), word(crc32(rest)), rest])
}

const moveBatch = (seed, offset, time) => {
  const batch = Buffer.from(seed)
  batch.writeBigInt64BE(BigInt(offset), BATCH_FIELD_OFFSET.baseOffset)
  batch.writeBigInt64BE(BigInt(time), BATCH_FIELD_OFFSET.firstTimestamp)
  batch.writeBigInt64BE(BigInt(time), BATCH_FIELD_OFFSET.maxTimestamp)
  batch.writeUInt32BE(crc32c(batch.subarray(BATCH_FIELD_OFFSET.attributes)), BATCH_FIELD_OFFSET.crc)
  return batch
}

const readSeed = async (folder) => {
  const { signal } = new AbortController()
  const file = readdirSync(folder).findLast((name) => /^incremental.*\.manifest\.json$/.test(name))
  const archive = await openArchive(openDirectoryStore({ path: folder }), file.split('.')[0], null, signal)
  const manifest = JSON.parse(JSON.stringify(archive.manifest))
  const written = manifest.partitions.filter((row) => row.end !== '0')
  const [{ end, bytes }] = written
  assert.ok(
    written.every((row) => row.records === 1 && row.end === end && row.bytes === bytes),
    'the seed needs one record in each written partition, of the same size and at the same offset',
  )
  const read = (entry) => archive.entry(entry, signal)
  const paths = manifest.entries.map((entry) => entry.path).filter((one) => /^metadata\/(?!cut\.)/.test(one))
  return {
    manifest,
    written,
    summary: archive.backupManifest,
    metadata: await Promise.all(paths.map(async (one) => ({ path: one, content: await read(one) }))),
    batches: await Promise.all(written.map(({ segments }) => read(segments[0].path))),
  }
}

/**
 * Returns the objects by name, each with `bytes`, `modified` and `build`. An increment has `ballast` further bytes that
 * nobody can read, and a full backup those of a whole chain: kdr protect merges and renews by size. They lie before
 * what `build` returns. Without ballast, every byte is valid. The last backup of each chain counts as verified.
 */
export const generateBusyStore = async (folder, count, ballast) => {
  const seed = await readSeed(folder)
  const { partitions, backup_date: lastDate, chain: seedChain } = seed.manifest
  const lastOffset = Number(seed.written[0].start)
  assert.ok(count <= lastOffset + 1, `the seed's partitions need at least ${count} records`)

  const timeOf = (at) => Date.parse(lastDate) - (count - 1 - at) * EVERY_MS
  const typeOf = (at) => (at % CHAIN_BACKUPS === 0 ? 'full' : 'incremental')
  const nameOf = (at) =>
    `${typeOf(at)}_backup_${toDate(timeOf(at))
      .replace(/[-:.Z]/g, '')
      .replace('T', '_')}`
  const ballastOf = (at) => (typeOf(at) === 'full' ? ballast * CHAIN_BACKUPS : ballast)
  const digests = Buffer.alloc(32 * count)
  const digestOf = (at) => digests.toString('hex', 32 * at, 32 * at + 32)
  const chainOf = (at) => {
    const [earlier, sequence] = [Math.floor(at / CHAIN_BACKUPS), at % CHAIN_BACKUPS]
    const id = [seedChain.id.split('.')[0], earlier + 1, earlier, earlier === 0 ? 0 : CHAIN_BACKUPS - 1].join('.')
    return { id, sequence, parent: sequence === 0 ? null : { name: nameOf(at - 1), sha256: digestOf(at - 1) } }
  }

  /** Returns what differs between the copies. */
  const describe = (at) => {
    const [time, offset] = [timeOf(at), lastOffset - (count - 1 - at)]
    const cut = Buffer.from(`${JSON.stringify({ time: toDate(time) })}\n`)
    const batch = moveBatch(seed.batches[0], offset, time - EVERY_MS / 2)
    return {
      ...{ name: nameOf(at), date: toDate(time), since: toDate(time - EVERY_MS), chain: JSON.stringify(chainOf(at)) },
      ...{ offset, start: typeOf(at) === 'full' ? 0 : offset, end: offset + 1, padded: `${offset}`.padStart(20, '0') },
      ...{ cut, cutDigest: sha256(cut), batch, batchDigest: sha256(batch), timestamp: time - EVERY_MS / 2 },
    }
  }

  const listEntries = (at, { offset, cut, batch }) => [
    { path: CUT_ENTRY_PATH, content: cut },
    ...seed.metadata,
    ...seed.written.map(({ topic, partition }, index) => ({
      path: buildSegmentPath(topic, partition, BigInt(offset)),
      content: at === count - 1 ? seed.batches[index] : batch,
    })),
  ]

  const provisionalLength = buildManifestMember(' '.repeat(PROVISIONAL_BYTES), 0).length
  /** Returns the manifest of a copy and of those like it, with `@key@` for each value of `describe`. */
  const buildTemplate = (at) => {
    const isLast = at === count - 1
    let end = ballastOf(at) + provisionalLength
    const entries = listEntries(at, describe(at)).map(({ path: entry, content }) => {
      const [offset, length] = [end, computeStoredMemberBytes(computeTarEntryBytes(entry, content.length))]
      const varying = entry === CUT_ENTRY_PATH ? '@cutDigest@' : entry.startsWith('data/') && !isLast && '@batchDigest@'
      end += length
      const place = { path: entry.replace(/\d{20}/, '@padded@'), part: 1, offset, length, bytes: content.length }
      return { ...place, sha256: varying || sha256(content), encrypted: false }
    })
    const times = isLast ? {} : { minTimestamp: '#timestamp', maxTimestamp: '#timestamp' }
    const rows = partitions.map(({ segments: [segment], ...row }) => {
      if (segment === undefined) return { ...row, segments: [] }
      const place = { path: `data/${row.topic}/${row.partition}/@padded@.seg`, baseOffset: '@offset@' }
      const segments = [{ ...segment, ...times, ...place, lastOffset: '@offset@' }]
      return { ...row, ...times, start: '@start@', end: '@end@', highWatermark: '@end@', segments }
    })
    const head = {
      ...{ ...seed.manifest, name: '@name@', backup_type: typeOf(at), backup_date: '@date@', finished_at: '@date@' },
      ...{ since_timestamp: typeOf(at) === 'full' ? undefined : '@since@', chain: '#chain' },
    }
    const split = (json) => `${JSON.stringify(json).replace(/"#(\w+)"/g, '@$1@')}\n`.split('@')
    const final = split({ ...head, partitions: rows, entries })
    // Room for the longest names and numbers.
    const bytes = fill(final, describe(at)).length + 400 + 40 * seed.written.length
    const provisional = split({ ...head, status: 'in-progress', partitions: [], entries: [] })
    return { final, provisional, bytes, offset: end, length: buildManifestMember(' '.repeat(bytes), 0).length }
  }
  const fill = (pieces, values) => pieces.reduce((text, piece, at) => text + (at % 2 ? values[piece] : piece), '')
  const templates = new Map()
  const templateOf = (at) => {
    const kind = at === count - 1 ? 'last' : typeOf(at)
    if (!templates.has(kind)) templates.set(kind, buildTemplate(at))
    return templates.get(kind)
  }
  const buildManifest = (at, values) => fill(templateOf(at).final, values).padEnd(templateOf(at).bytes)

  const cache = path.join(folder, `.digests-${DIGESTS_VERSION}-${seed.summary.name}-${count}-${ballast}`)
  if (existsSync(cache)) readFileSync(cache).copy(digests)
  else {
    for (let at = 0; at < count; at += 1) digests.write(sha256(buildManifest(at, describe(at))), 32 * at, 'hex')
    writeFileSync(cache, digests)
  }

  const partEnd = buildPartEnd()
  const bytesOf = (at) => templateOf(at).offset + templateOf(at).length + partEnd.length
  const buildManifestFile = (at) => {
    const [name, bytes, { offset, length, bytes: textBytes }] = [nameOf(at), bytesOf(at), templateOf(at)]
    const text = serializeBackupManifest({
      ...{ ...seed.summary, name, type: typeOf(at), date: toDate(timeOf(at)), chain: chainOf(at), bytes },
      parts: [{ name: `${name}.tar.gz`, bytes }],
      manifest: { offset, length, bytes: textBytes, sha256: digestOf(at) },
      ...(at < count - 1 && { max_timestamp: timeOf(at) - EVERY_MS / 2 }),
    })
    return Buffer.from(text.padEnd(MANIFEST_FILE_BYTES))
  }

  /** Most reads want only the manifest, which is much cheaper to build than the entries. */
  const buildArchive = (at, from) => {
    const [values, time, { offset, provisional }] = [describe(at), timeOf(at), templateOf(at)]
    const tail = [buildManifestMember(buildManifest(at, values), time), partEnd]
    if (from >= offset) return Buffer.concat(tail)
    return Buffer.concat([
      buildManifestMember(fill(provisional, values).padEnd(PROVISIONAL_BYTES), time),
      ...listEntries(at, values).flatMap((one) => [...buildStoredMember(buildTar(one.path, one.content, time))]),
      ...tail,
    ])
  }

  const objects = new Map()
  for (let at = 0; at < count; at += 1) {
    const [name, modified] = [nameOf(at), timeOf(at)]
    objects.set(`${name}.manifest.json`, { bytes: MANIFEST_FILE_BYTES, modified, build: () => buildManifestFile(at) })
    objects.set(`${name}.tar.gz`, { bytes: bytesOf(at), modified, build: (from) => buildArchive(at, from) })
    if (at < count - 1 && typeOf(at + 1) !== 'full') continue
    const result = { schema: 'kdr/backup-verification/1', name, level: 'file', outcome: 'intact', problems: [] }
    const [content, now] = [Buffer.from(JSON.stringify(result)), Date.now()]
    const record = toVerificationFileName({ backup: name, at: now, outcome: 'intact' })
    objects.set(record, { bytes: content.length, modified: now, build: () => content })
  }
  return { objects, chainEnds: [...objects.keys()].flatMap((key) => /^verified\/([^.]+)/.exec(key)?.[1] ?? []) }
}

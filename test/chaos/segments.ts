// Reads and cuts the segment files of a real broker, with a parser of its own: a fault in kdr's must not hide a loss.
import { existsSync, readdirSync, readFileSync, rmSync, truncateSync, utimesSync } from 'node:fs'
import path from 'node:path'
import { hasCode } from '../../src/errors.ts'
import type { Instant } from '../../src/units.ts'
import { type StoredReplica, toRecordId } from './ledger.ts'

/** Positions in the header of a record batch, format 2. */
const HEADER = { length: 8, epoch: 12, crc: 17, attributes: 21, lastDelta: 23, maxTimestamp: 35, count: 57, end: 61 }
const ATTRIBUTE = { codec: 0x07, transactional: 0x10, control: 0x20 }

/** A running broker may delete a file or a folder at any time. */
const readUnlessDeleted = <T>(read: () => T, empty: T): T => {
  try {
    return read()
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return empty
    throw error
  }
}

/** An id for each record of an uncompressed batch. A record that no client of the episode wrote gets its position. */
const readRecordIds = (batch: Buffer): readonly string[] => {
  let position = HEADER.end
  const readVarint = (): number => {
    let value = 0
    for (let factor = 1, byte = 0x80; byte >= 0x80; factor *= 0x80) {
      byte = batch.readUInt8(position)
      position += 1
      value += (byte % 0x80) * factor
    }
    return value % 2 === 0 ? value / 2 : -(value + 1) / 2
  }
  const readBytes = (): Buffer | null => {
    const length = readVarint()
    if (length < 0) return null
    position += length
    return batch.subarray(position - length, position)
  }

  const isCompressed = (batch.readInt16BE(HEADER.attributes) & ATTRIBUTE.codec) !== 0
  return Array.from({ length: batch.readInt32BE(HEADER.count) }, (_, index) => {
    const fallback = `${batch.readBigInt64BE()} ${index} ${batch.readUInt32BE(HEADER.crc)}`
    if (isCompressed) return fallback

    const end = readVarint() + position
    // Skips the attributes, and the deltas of timestamp and offset.
    position += 1
    readVarint()
    readVarint()
    const id = toRecordId({ key: readBytes(), value: readBytes() })
    position = end
    return id ?? fallback
  })
}

const readBatches = (file: string) => {
  const data = readUnlessDeleted(() => readFileSync(file), Buffer.alloc(0))
  const batches = []
  for (let position = 0; position + HEADER.end <= data.length;) {
    const size = HEADER.epoch + data.readInt32BE(position + HEADER.length)
    if (size < HEADER.end || position + size > data.length) break
    const bytes = data.subarray(position, position + size)
    batches.push({
      position,
      end: Number(bytes.readBigInt64BE()) + bytes.readInt32BE(HEADER.lastDelta) + 1,
      isTransactional: (bytes.readInt16BE(HEADER.attributes) & ATTRIBUTE.transactional) !== 0,
      isMarker: (bytes.readInt16BE(HEADER.attributes) & ATTRIBUTE.control) !== 0,
      writtenAt: Number(bytes.readBigInt64BE(HEADER.maxTimestamp)),
      ids: readRecordIds(bytes),
    })
    position += size
  }
  return batches
}

const listPartitionFolders = (logDir: string): readonly string[] =>
  readdirSync(logDir)
    .filter((name) => /-\d+$/.test(name) && !name.startsWith('__cluster_metadata'))
    .sort()

const listSegments = (folder: string): readonly string[] =>
  readUnlessDeleted(() => readdirSync(folder), [])
    .filter((name) => name.endsWith('.log'))
    .sort()
    .map((name) => path.join(folder, name))

/** The offsets of a checkpoint file, by partition. */
const readCheckpoint = (logDir: string, name: string): ReadonlyMap<string, number> => {
  const text = readUnlessDeleted(() => readFileSync(path.join(logDir, name), 'utf8'), '')
  const rows = [...text.matchAll(/^(\S+) (\d+) (\d+)$/gm)]
  return new Map(rows.map(([, topic, index, offset]) => [`${topic}-${index}`, Number(offset)]))
}

export const readLogDir = (broker: number, logDir: string): readonly StoredReplica[] => {
  const highWatermarks = readCheckpoint(logDir, 'replication-offset-checkpoint')
  // Read before the segments, because a cleaner writes its checkpoint after it has replaced them.
  const cleanedUpTo = readCheckpoint(logDir, 'cleaner-offset-checkpoint')

  return listPartitionFolders(logDir).map((partition) => {
    const batches = listSegments(path.join(logDir, partition)).flatMap(readBatches)
    const listIds = (some: typeof batches) =>
      some.flatMap(({ ids }) => ids.map((id) => (id.includes('<') ? id : `${partition} ${id}`)))
    // A partition has only one transactional producer, so every marker ends all records before it.
    const afterLastMarker = batches.slice(batches.findLastIndex(({ isMarker }) => isMarker) + 1)
    return {
      broker,
      partition,
      records: listIds(batches),
      open: listIds(afterLastMarker.filter(({ isTransactional }) => isTransactional)),
      cleaned: listIds(batches.filter(({ end }) => end <= (cleanedUpTo.get(partition) ?? 0))),
      end: batches.at(-1)?.end ?? 0,
      highWatermark: highWatermarks.get(partition) ?? 0,
    }
  })
}

/** Removes all files of these partitions that belong to a segment before the last one. */
export const removeClosedSegments = (logDir: string, isChosen: (partition: string) => boolean): void => {
  for (const folder of listPartitionFolders(logDir)
    .filter(isChosen)
    .map((name) => path.join(logDir, name))) {
    const last = Number.parseInt(path.basename(listSegments(folder).at(-1) ?? ''), 10)
    for (const file of readdirSync(folder)) if (Number.parseInt(file, 10) < last) rmSync(path.join(folder, file))
  }
}

/**
 * Each open segment loses what came after its own last flush: Linux writes back file by file. A clean shutdown has
 * flushed everything. `backdate`: the file gets the time of that flush, as after a real power cut.
 */
export const cutOpenSegments = (logDir: string, drawFlushTime: () => Instant, backdate: boolean): void => {
  if (existsSync(path.join(logDir, '.kafka_cleanshutdown'))) return
  for (const file of listPartitionFolders(logDir).flatMap((name) => listSegments(path.join(logDir, name)).slice(-1))) {
    const flushedAt = drawFlushTime()
    const unflushed = readBatches(file).find(({ writtenAt }) => writtenAt > flushedAt)
    if (unflushed === undefined) continue
    truncateSync(file, unflushed.position)
    if (backdate) utimesSync(file, new Date(flushedAt), new Date(flushedAt))
  }
}

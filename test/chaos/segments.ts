// Reads and cuts the segment files of a real broker, with a parser of its own: a fault in kdr's must not hide a loss.
import { existsSync, readdirSync, readFileSync, truncateSync, utimesSync } from 'node:fs'
import path from 'node:path'
import { hasCode } from '../../src/errors.ts'
import type { Instant } from '../../src/units.ts'
import { RECORD_ID_PATTERN } from './clients.ts'
import type { StoredReplica } from './ledger.ts'

/** Positions in the header of a record batch, format 2. */
const HEADER = { length: 8, epoch: 12, crc: 17, maxTimestamp: 35, count: 57, end: 61 }

/** A running broker may delete a file or a folder at any time. */
const readUnlessDeleted = <T>(read: () => T, empty: T): T => {
  try {
    return read()
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return empty
    throw error
  }
}

const readBatches = (file: string) => {
  const data = readUnlessDeleted(() => readFileSync(file), Buffer.alloc(0))
  const batches = []
  for (let position = 0; position + HEADER.end <= data.length; ) {
    const size = HEADER.epoch + data.readInt32BE(position + HEADER.length)
    if (size < HEADER.end || position + size > data.length) break
    const bytes = data.subarray(position, position + size)
    batches.push({
      position,
      offset: Number(bytes.readBigInt64BE()),
      count: bytes.readInt32BE(HEADER.count),
      crc: bytes.readUInt32BE(HEADER.crc),
      writtenAt: Number(bytes.readBigInt64BE(HEADER.maxTimestamp)),
      ids: bytes.toString('latin1', HEADER.end).match(RECORD_ID_PATTERN),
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

export const readLogDir = (broker: number, logDir: string): readonly StoredReplica[] => {
  const checkpoint = readUnlessDeleted(
    () => readFileSync(path.join(logDir, 'replication-offset-checkpoint'), 'utf8'),
    '',
  )
  const marks = new Map(
    [...checkpoint.matchAll(/^(\S+) (\d+) (\d+)$/gm)].map(([, topic, index, mark]) => [`${topic}-${index}`, mark]),
  )
  return listPartitionFolders(logDir).map((partition) => {
    const batches = listSegments(path.join(logDir, partition)).flatMap(readBatches)
    const last = batches.at(-1)
    return {
      broker,
      partition,
      records: batches.flatMap(
        ({ ids, offset, count, crc }) =>
          ids ?? Array.from({ length: count }, (_, at) => `${partition} ${offset + at} ${crc}`),
      ),
      end: last === undefined ? 0 : last.offset + last.count,
      highWatermark: Number(marks.get(partition) ?? 0),
    }
  })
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

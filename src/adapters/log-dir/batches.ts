// Finds where a segment ends, by the headers of its batches (DefaultRecordBatch), and parses the small
// files beside it. Used for folders on this machine and for folders that only a pod can read.

import { KdrError } from '../../errors.ts'
import { partitionName } from '../../model/partitions.ts'
import { missingReplica, type ReplicaOnDisk } from '../../model/replicas.ts'

/** `topic-3`; directories that are being deleted or moved have another ending (LocalLog). */
const PARTITION = /^(.+)-(\d+)$/

/** The partition of a directory inside a log directory; null: it holds no partition of a topic. */
export const partitionOf = (name: string): { readonly topic: string; readonly partition: number } | null => {
  const [, topic, index] = PARTITION.exec(name) ?? []
  return topic === undefined || index === undefined || topic === '__cluster_metadata' ? null : { topic, partition: Number(index) }
}

/** Adds the partitions that the checkpoint of a log directory names, and that have no segment there. */
export const withMissing = (found: readonly ReplicaOnDisk[], highWatermarks: ReadonlyMap<string, number>): readonly ReplicaOnDisk[] => {
  const names = new Set(found.map(partitionName))
  const missing = [...highWatermarks].flatMap(([name, offset]) => {
    const named = names.has(name) ? null : partitionOf(name)
    return named === null ? [] : [missingReplica(named.topic, named.partition, offset)]
  })
  return [...found, ...missing]
}

/**
 * The position of the last batch that an offset index names, in a segment of `size` bytes. An entry has a relative offset and a position,
 * four bytes each; preallocated space is zeros (OffsetIndex). The index of a segment that was cut short names batches beyond its end, so
 * this takes an entry only if the next one shows that its batch is whole.
 */
export const lastIndexedPosition = (index: Buffer, size: number): number => {
  let cut = false
  for (let at = index.length - (index.length % 8) - 8; at >= 0; at -= 8) {
    if (index.readUInt32BE(at) === 0) continue
    const position = index.readUInt32BE(at + 4)
    if (position < size && !cut) return position
    cut = position >= size
  }
  return 0
}

/** Bytes of a batch's beginning in format 2 (KIP-98), with its last offset, latest time and producer id. */
export const HEADER = 61
const AT = { length: 8, epoch: 12, magic: 16, lastOffsetDelta: 23, maxTimestamp: 35, producerId: 43 } as const

interface Batch {
  readonly bytes: number
  /** The offset after its last record. */
  readonly end: number
  readonly epoch: number
  /** Below 0: none. */
  readonly maxTimestamp: number
  /** Below 0: none. */
  readonly producerId: bigint
}

/** null: the batch was cut short, is being written, or is preallocated zeros. Throws `data-unreachable`. */
export const batchAt = (header: Buffer, left: number, path: string): Batch | null => {
  if (left < HEADER) return null
  const bytes = header.readInt32BE(AT.length) + 12
  if (bytes <= 12 || bytes > left) return null
  if (header[AT.magic] !== 2) throw new KdrError(`${path} is in a record format older than KIP-98`, { code: 'data-unreachable' })
  const end = Number(header.readBigInt64BE(0)) + header.readInt32BE(AT.lastOffsetDelta) + 1
  const maxTimestamp = Number(header.readBigInt64BE(AT.maxTimestamp))
  return { bytes, end, epoch: header.readInt32BE(AT.epoch), maxTimestamp, producerId: header.readBigInt64BE(AT.producerId) }
}

export interface End {
  /** null: there is no complete batch. */
  readonly end: number | null
  /** The leader epoch of the last batch. */
  readonly written: number | null
  /** The latest time in any batch, in ms; null: no batch has one. */
  readonly writtenAt: number | null
  readonly producerId: bigint | null
}

export const NO_BATCH: End = { end: null, written: null, writtenAt: null, producerId: null }

const greater = <T extends number | bigint>(a: T | null, b: T): T | null => (b < 0 || (a !== null && a >= b) ? a : b)

/** The segment's end after this further batch. */
export const after = ({ writtenAt, producerId }: End, batch: Batch): End => ({
  end: batch.end,
  written: batch.epoch,
  writtenAt: greater(writtenAt, batch.maxTimestamp),
  producerId: greater(producerId, batch.producerId),
})

/** The end of a segment whose last part is `content`, beginning with a batch. Throws `data-unreachable`. */
export const endIn = (content: Buffer, path: string): End => {
  let found = NO_BATCH
  for (let at = 0; ; ) {
    const batch = batchAt(content.subarray(at), content.length - at, path)
    if (batch === null) return found
    found = after(found, batch)
    at += batch.bytes
  }
}

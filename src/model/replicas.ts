// The replica of a partition on the disks of one broker, read from its files, for when the broker does not answer.
import type { Instant } from '../units.ts'

export interface ReplicaOnDisk {
  readonly topic: string
  readonly partition: number
  /** From partition.metadata (KIP-516); null: there is none. */
  readonly topicId: string | null
  /** The offset after the last record. */
  readonly end: number
  /** From the last checkpoint, which is a few seconds old (replica.high.watermark.checkpoint.interval.ms); null: no checkpoint has it. */
  readonly highWatermark: number | null
  /** The latest leader epoch that the replica knows (leader-epoch-checkpoint), with or without records; null: it never had a leader, or the log is empty. */
  readonly epoch: number | null
  /** The log end offset when that epoch began. On the leader of that epoch, every record committed before is below it. null: as for `epoch`. */
  readonly epochStart: number | null
  /** The leader epoch of the last record; null: the last segment has none. */
  readonly written: number | null
  /** The latest timestamp of the last records, from the producer's or the broker's clock; null: they have none. */
  readonly writtenAt: Instant | null
  /** The last boot time of the machine with the disk. Records that a broker wrote since then survive if it is killed. null: not known. */
  readonly machineSince: Instant | null
  /** The highest producer id in the last segment; null: none. */
  readonly producerId: bigint | null
  /** When the last segment was last changed. Omitted: not known. */
  readonly modifiedAt?: Instant
  /** The high watermark checkpoint names the partition, but the log directory has no folder with a segment of it. */
  readonly missing?: true
}

/** A replica of which only the line in the high watermark checkpoint is left. */
export const missingReplica = (topic: string, partition: number, highWatermark: number | null): ReplicaOnDisk => ({
  topic,
  partition,
  topicId: null,
  end: 0,
  highWatermark,
  epoch: null,
  epochStart: null,
  written: null,
  writtenAt: null,
  machineSince: null,
  producerId: null,
  missing: true,
})

// Reads the records of all planned partitions into an archive.

import { holdHeap } from '../../model/heap-growth.ts'
import { FETCHED_AT_ONCE } from '../../ports/kafka-backup.ts'
import { seconds } from '../../units.ts'
import type { PartitionRows } from '../format/rows/manifest-rows.ts'
import type { ArchiveWriter } from '../write/write-archive.ts'
import type { PartitionPlan } from './ends.ts'
import { Memory } from './fetch-memory.ts'
import { fetchRoom } from './fetch-size.ts'
import type { Counters } from './positions.ts'
import { Progress } from './progress.ts'
import { readData } from './read-data.ts'
import { SegmentSize } from './segments.ts'
import { spareCompression } from './spare-compression.ts'
import { openThrottle } from './throttle.ts'
import type { CreateOptions, CreatePorts, Tell } from './types.ts'

const FETCH_BYTES = 4 * 1024 * 1024
/** Time to wait for partitions without a leader, for all of them together. The adapter has already waited before. */
const PATIENCE = seconds(30)

type Reading = Pick<CreateOptions, 'bytesPerSecond' | 'parallel' | 'rack' | 'compression' | 'schemasTopic'>

export const readAll = async (
  options: Reading,
  ports: CreatePorts,
  { plans, counters, writer }: { readonly plans: readonly PartitionPlan[]; readonly counters: Counters; readonly writer: ArchiveWriter },
  tell: Tell,
  signal: AbortSignal,
): Promise<PartitionRows> => {
  // Every batch leaves garbage behind.
  holdHeap()
  const { backup, kafka, clock } = ports
  const progress = new Progress(plans, clock, tell)
  const { bytesPerSecond, parallel, rack, compression } = options
  const context = {
    backup,
    kafka,
    clock,
    rack,
    progress,
    throttle: openThrottle(bytesPerSecond, { fetchBytes: FETCH_BYTES, parallel }, clock),
    memory: new Memory(FETCHED_AT_ONCE),
    room: await fetchRoom(ports, plans, signal),
    patience: { left: PATIENCE },
    sink: {
      compression: spareCompression(compression),
      size: new SegmentSize(),
      write: (path: string, pieces: readonly Buffer[], how: Parameters<ArchiveWriter['addSegment']>[2]) => writer.addSegment(path, pieces, how),
    },
  }
  const reads = await readData(context, { plans, counters, parallel, first: options.schemasTopic }, signal)
  progress.done()
  return reads
}

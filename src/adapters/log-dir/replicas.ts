// Reads a broker's log directory from its files, whether the broker runs or not: where each partition ends, its epoch and
// its topic id. The files are on this machine, or come as a tar stream.
// Formats of kafka.log.LogManager, LeaderEpochCheckpointFile, PartitionMetadataFile, DefaultRecordBatch.
import { open, readdir, readFile } from 'node:fs/promises'
import { uptime } from 'node:os'
import { join } from 'node:path'
import type { ReplicaOnDisk } from '../../model/replicas.ts'
import { entriesOf, type Gathering, inParts } from '../system/tar.ts'
import { after, batchAt, type End, HEADER, lastIndexedPosition, NO_BATCH, partitionOf, withMissing } from './batches.ts'

export const HIGH_WATERMARKS = 'replication-offset-checkpoint'
const EPOCHS = 'leader-epoch-checkpoint'
const TOPIC_ID = 'partition.metadata'
const SEGMENT = /^\d{20}\.log$/

const isMissing = (thrown: unknown): boolean => thrown instanceof Error && 'code' in thrown && thrown.code === 'ENOENT'

const contentOf = async (path: string): Promise<Buffer | null> => {
  try {
    return await readFile(path)
  } catch (thrown) {
    if (isMissing(thrown)) return null
    throw thrown
  }
}

const textOf = async (path: string): Promise<string | null> => (await contentOf(path))?.toString('utf8') ?? null

/** Lines of a CheckpointFile, which begins with a version and a count. */
const linesOf = (text: string | null): readonly string[] => (text ?? '').split(/\r?\n/).slice(2).filter(Boolean)

/** Lines of `topic partition offset`, by partition name. */
const highWatermarksIn = (text: string | null): ReadonlyMap<string, number> =>
  new Map(
    linesOf(text).map((line) => {
      const [topic, partition, offset] = line.split(' ')
      return [`${topic}-${partition}`, Number(offset)]
    }),
  )

/** What kdr needs of the files in the folder of one partition. */
interface PartitionFiles {
  readonly name: string
  readonly epochs: string | null
  readonly metadata: string | null
  /** The last segment. */
  readonly segment: { readonly name: string; readonly end: End; readonly modifiedAt: number }
}

const replicaOf = (
  { name, epochs, metadata, segment }: PartitionFiles,
  watermarks: ReadonlyMap<string, number>,
  machineSince: number | null,
): ReplicaOnDisk[] => {
  const named = partitionOf(name)
  if (named === null) return []
  const [epoch, start] = linesOf(epochs).at(-1)?.split(' ') ?? []
  const { end, writtenAt, ...last } = segment.end
  return [
    {
      ...named,
      ...last,
      topicId: /^topic_id:\s*(\S+)/m.exec(metadata ?? '')?.[1] ?? null,
      end: end ?? Number(segment.name.slice(0, 20)),
      // Producers set these times, some of them in the future, but no record is newer than the file.
      writtenAt: writtenAt === null ? null : Math.min(writtenAt, segment.modifiedAt),
      modifiedAt: segment.modifiedAt,
      machineSince,
      highWatermark: watermarks.get(name) ?? null,
      epoch: epoch === undefined ? null : Number(epoch),
      epochStart: start === undefined ? null : Number(start),
    },
  ]
}

/** Bytes for each read. A segment may hold a million batches, and one read for each of them would take 1 min. */
const CHUNK = 256 << 10
/** Longer segments are read from the batch that their offset index names last. */
const WHOLE_SEGMENT = 64 << 20

/** Goes through a segment, batch by batch. A batch that was cut short or is being written does not count. */
const readSegment = async (path: string): Promise<Omit<PartitionFiles['segment'], 'name'>> => {
  const file = await open(path)
  try {
    const { size, mtimeMs } = await file.stat()
    const chunk = Buffer.alloc(Math.min(CHUNK, size))
    const scan = async (first: number): Promise<End> => {
      let [from, until] = [first, first]
      let found = NO_BATCH
      for (let at = first; ; ) {
        if (at + HEADER > until && at + HEADER <= size) {
          from = at
          until = at + (await file.read(chunk, 0, chunk.length, at)).bytesRead
        }
        const batch = batchAt(chunk.subarray(at - from), size - at, path)
        if (batch === null) return found
        found = after(found, batch)
        at += batch.bytes
      }
    }
    const index = size > WHOLE_SEGMENT ? await contentOf(path.replace(/log$/, 'index')) : null
    const tail = index === null ? NO_BATCH : await scan(lastIndexedPosition(index, size))
    return { end: tail.end === null ? await scan(0) : tail, modifiedAt: mtimeMs }
  } finally {
    await file.close()
  }
}

const readPartition = async (folder: string, name: string): Promise<PartitionFiles[]> => {
  const own = join(folder, name)
  const [names, epochs, metadata] = await Promise.all([readdir(own), textOf(join(own, EPOCHS)), textOf(join(own, TOPIC_ID))])
  const last = names
    .filter((each) => SEGMENT.test(each))
    .sort()
    .at(-1)
  return last === undefined ? [] : [{ name, epochs, metadata, segment: { name: last, ...(await readSegment(join(own, last))) } }]
}

/** How many partitions are read in parallel: a broker may hold thousands. */
const WIDTH = 32

/** Replicas in one log directory. Throws the file system's errors, and `data-unreachable` for unknown formats. */
export const replicasIn = async (folder: string): Promise<readonly ReplicaOnDisk[]> => {
  // Before the segments: a running broker must not seem to have committed more than it has.
  const watermarks = highWatermarksIn(await textOf(join(folder, HIGH_WATERMARKS)))
  const names = (await readdir(folder, { withFileTypes: true })).filter((entry) => !entry.isFile() && partitionOf(entry.name) !== null)
  const machineSince = Date.now() - uptime() * 1000
  const found: ReplicaOnDisk[] = []
  for (let at = 0; at < names.length; at += WIDTH) {
    const part = await Promise.all(names.slice(at, at + WIDTH).map(({ name }) => readPartition(folder, name)))
    found.push(...part.flat().flatMap((files) => replicaOf(files, watermarks, machineSince)))
  }
  return withMissing(found, watermarks)
}

/** Follows the batches of a segment as its bytes arrive, and keeps only one header. */
const segmentScanner = (path: string, size: number): Gathering & { readonly end: () => End } => {
  let found = NO_BATCH
  let header: Buffer = Buffer.alloc(0)
  let [received, next] = [0, 0]
  return {
    add: (part) => {
      const from = received
      received += part.length
      while (next + header.length < received) {
        const at = next + header.length - from
        header = Buffer.concat([header, part.subarray(at, at + HEADER - header.length)])
        if (header.length < HEADER) return
        const batch = batchAt(header, size - next, path)
        if (batch !== null) found = after(found, batch)
        next = batch === null ? size : next + batch.bytes
        header = Buffer.alloc(0)
      }
    },
    finish: () => Buffer.alloc(0),
    end: () => found,
  }
}

/**
 * The same from a tar of one log directory, whose entries stand under its own name. Every byte of the directory passes. `checkpoint`: the text
 * of its file of high watermarks, read before. Throws on an archive that is cut off, and `data-unreachable` for unknown formats.
 */
export const replicasInArchive = async (
  tar: AsyncIterable<Uint8Array>,
  checkpoint: string | null,
  machineSince: number | null,
): Promise<readonly ReplicaOnDisk[]> => {
  const partitions = new Map<string, { -readonly [Key in keyof PartitionFiles]?: PartitionFiles[Key] }>()
  const locate = (path: string) => {
    const [, name = '', file = '', ...below] = path.split('/')
    return partitionOf(name) === null || below.length > 0 ? { name, file: '' } : { name, file }
  }
  let scanner = segmentScanner('', 0)
  const gather = (path: string, size: number): Gathering | null => {
    const { file } = locate(path)
    if (!SEGMENT.test(file)) return file === EPOCHS || file === TOPIC_ID ? inParts() : null
    scanner = segmentScanner(path, size)
    return scanner
  }
  for await (const { name: path, content, modifiedAt } of entriesOf(tar, { gather, whole: true })) {
    const { name, file } = locate(path)
    const files = partitions.get(name) ?? {}
    if (file === EPOCHS) files.epochs = content.toString('utf8')
    if (file === TOPIC_ID) files.metadata = content.toString('utf8')
    if (SEGMENT.test(file) && file > (files.segment?.name ?? '')) files.segment = { name: file, end: scanner.end(), modifiedAt }
    partitions.set(name, files)
  }
  const watermarks = highWatermarksIn(checkpoint)
  const found = [...partitions].flatMap(([name, { epochs = null, metadata = null, segment }]) =>
    segment === undefined ? [] : replicaOf({ name, epochs, metadata, segment }, watermarks, machineSince),
  )
  return withMissing(found, watermarks)
}

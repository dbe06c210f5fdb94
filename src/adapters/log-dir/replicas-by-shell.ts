// Reads the state of a broker's replicas, such as their log end offsets, through a shell that reaches its disks in a
// pod or on its host. It first lists all partitions, and then reads the ends of their last segments, a few at a time.
import { promisify } from 'node:util'
import { gunzip } from 'node:zlib'
import { omitUndefined, sumBy } from '../../collections.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import type { ReplicaOnDisk } from '../../model/disks.ts'
import { type Instant, MIB, seconds } from '../../units.ts'
import {
  CLEAN_SHUTDOWN_FILE,
  completeLogDirReplicas,
  findLastIndexedPosition,
  parsePartitionDirName,
  pickRemoteStart,
} from './replicas.ts'
import { EMPTY_SEGMENT_END, SegmentScanner } from './segments.ts'
import type { DiskShell } from './shell.ts'

const inflate = promisify(gunzip)

/** Shorter segments are read whole. Longer ones are read from the batch that their offset index names last. */
const FULL_SCAN_MAX_BYTES = MIB
/**
 * The longest part of one file that kdr reads. A command in a pod returns 64 MiB at most, and kdr keeps it in memory.
 */
const MAX_RANGE_BYTES = 32 * MIB
const EXEC_LIMITS = { bytes: 16 * MIB, files: 50 }

/**
 * Lists the log directories. The start of each output line says what it is:
 *
 * - `b`: when the machine booted, in seconds since 1970.
 * - `@`: a log directory.
 * - `clean`: the broker has shut down cleanly.
 * - `h`: a partition and its high watermark.
 * - `s`: a partition and its log start offset.
 * - `p`: a partition's folder, its last segment and that segment's size, the leader epoch, the topic id, the size of
 *   the index, the first offset of the epoch, the segment's modification time, and the first segment.
 *
 * An unreadable folder makes the script fail, so that it is not mistaken for a missing one.
 */
const LIST_SCRIPT = `
{ read -r u _ < /proc/uptime && n=$(date +%s) && echo "b$((n - \${u%.*}))"; } 2> /dev/null
for d in "$@"; do
  for l in "$d" "$d"/*; do
    [ -f "$l/meta.properties" ] || continue
    echo "@$l"
    [ -e "$l/${CLEAN_SHUTDOWN_FILE}" ] && echo clean
    c=$l/replication-offset-checkpoint
    [ -f "$c" ] && while read -r t p o || [ -n "$t" ]; do [ -n "$o" ] && echo "h$t-$p $o"; done < "$c"
    c=$l/log-start-offset-checkpoint
    [ -f "$c" ] && while read -r t p o || [ -n "$t" ]; do [ -n "$o" ] && echo "s$t-$p $o"; done < "$c"
    for p in "$l"/*-*; do
      [ -d "$p" ] || continue
      case \${p##*-} in *[!0-9]*) continue ;; esac
      for f in "$p/." "$p/leader-epoch-checkpoint" "$p/partition.metadata"; do
        [ -x "$p" ] && { [ ! -e "$f" ] || [ -r "$f" ]; } || { echo "cannot read $f" >&2; exit 1; }
      done
      s=; s0=; e=-; b0=-; t=-; i=0
      for f in "$p"/*.log; do s=$f; s0=\${s0:-$f}; done
      [ -f "$s" ] || continue
      [ -f "$p/leader-epoch-checkpoint" ] && while read -r a b || [ -n "$a" ]; do case $a$b in *[!0-9-]*) ;; *) [ -n "$b" ] && e=$a && b0=$b ;; esac; done < "$p/leader-epoch-checkpoint"
      [ -f "$p/partition.metadata" ] && while read -r k v || [ -n "$k" ]; do [ "$k" = topic_id: ] && case $v in '' | *[[:space:]]*) ;; *) t=$v ;; esac; done < "$p/partition.metadata"
      z=$(stat -Lc '%s %Y' "$s" 2> /dev/null) && m=\${z#* } && z=\${z% *} || { z=$(wc -c < "$s") && m=-; } || exit 1
      [ "$z" -gt ${FULL_SCAN_MAX_BYTES} ] && [ -f "\${s%.log}.index" ] && i=$(wc -c < "\${s%.log}.index")
      echo "p\${p##*/} \${s##*/} $((z)) $e $t $((i)) $b0 $m \${s0##*/}"
    done
  done
done
echo end
`

/**
 * Prints parts of files. Each takes three arguments: the path, the first byte (counted from 1) and the length. The
 * output is compressed, because an index is mostly zeros, and because gzip notices if it was cut short.
 */
const READ_SCRIPT = 'while [ "$#" -gt 2 ]; do tail -c "+$2" "$1" | head -c "$3"; shift 3; done | gzip -1 -c'

interface ListedSegment extends Omit<ReplicaOnDisk, 'end' | 'written' | 'writtenAt' | 'producerId'> {
  readonly path: string
  readonly base: number
  readonly bytes: number
  /** The size of the segment's index, or 0 if it has none or is short enough to be read whole. */
  readonly indexBytes: number
}

const dataUnreachableError = (text: string): KdrError => new KdrError(text, { code: 'data-unreachable' })

const parseOptional = <T>(field: string | undefined, convert: (field: string) => T): T | null =>
  field === undefined || field === '-' ? null : convert(field)

/** Parses an integer. Returns null for anything else, such as a field of a damaged checkpoint. */
const parseInteger = (field = ''): number | null => (/^-?\d+$/.test(field) ? Number(field) : null)

const parseSeconds = (field: string | undefined): Instant | null => parseOptional(field, (text) => Number(text) * 1000)

interface LogDirListing {
  /** The last segment of each partition. */
  readonly found: readonly ListedSegment[]
  readonly watermarks: ReadonlyMap<string, number>
  readonly isClean: boolean
}

const parseLogDirListing = (text: string, machineSince: number | null): LogDirListing => {
  const [folder = '', ...lines] = text.split('\n')

  const parseOffsets = (mark: string) =>
    new Map(
      lines
        .filter((line) => line.startsWith(mark))
        .map((line) => line.slice(1).split(' '))
        .flatMap(([name = '', offset]) => (parseInteger(offset) === null ? [] : [[name, Number(offset)] as const])),
    )

  const [watermarks, logStarts] = [parseOffsets('h'), parseOffsets('s')]
  const found = lines
    .filter((line) => line.startsWith('p'))
    .flatMap((line) => {
      const [name = '', segment = '', bytes, epoch, topicId, indexSize, epochStart, modified, firstSegment = ''] = line
        .slice(1)
        .split(' ')
      const parsed = parsePartitionDirName(name)
      if (parsed === null || !/^\d{20}\.log$/.test(segment)) return []
      const epochs = { epoch: parseInteger(epoch), epochStart: parseInteger(epochStart) }
      const state = {
        highWatermark: watermarks.get(name) ?? null,
        ...epochs,
        topicId: parseOptional(topicId, (field) => field),
        machineSince,
      }
      const path = `${folder}/${name}/${segment}`
      const optional = omitUndefined({
        modifiedAt: parseSeconds(modified) ?? undefined,
        ...pickRemoteStart(logStarts.get(name), firstSegment),
      })
      return [
        {
          ...parsed,
          ...state,
          ...optional,
          path,
          base: Number(segment.slice(0, 20)),
          bytes: Number(bytes),
          indexBytes: Number(indexSize),
        },
      ]
    })
  return { found, watermarks, isClean: lines.includes('clean') }
}

export interface FileByteRange {
  readonly path: string
  readonly from: number
  readonly bytes: number
}

/** Splits the ranges into groups that each fit the output limit of one shell command. */
const batchRanges = (ranges: readonly FileByteRange[]): readonly (readonly FileByteRange[])[] => {
  const parts: FileByteRange[][] = []
  let bytes = 0
  for (const range of ranges) {
    const part = parts.at(-1)
    bytes += range.bytes
    if (part !== undefined && part.length < EXEC_LIMITS.files && bytes <= EXEC_LIMITS.bytes) part.push(range)
    else {
      parts.push([range])
      bytes = range.bytes
    }
  }
  return parts
}

/**
 * Reads these ranges with one command. Throws `data-unreachable` unless it gets exactly the expected number of bytes,
 * because a running broker may change its files meanwhile.
 */
export const readRangeBatch = async (run: DiskShell, part: readonly FileByteRange[]): Promise<readonly Buffer[]> => {
  const { stdout, stderr } = await run([
    'sh',
    '-c',
    READ_SCRIPT,
    'kdr',
    ...part.flatMap(({ path, from, bytes }) => [path, String(from + 1), String(bytes)]),
  ])
  const total = sumBy(part, ({ bytes }) => bytes)
  const content = await inflate(stdout, { maxOutputLength: total + 1 }).catch((cause: unknown) => {
    throw dataUnreachableError(
      `${part.length} files were not read to their end: ${stderr.trim() || errorMessage(cause)}`,
    )
  })
  if (content.length !== total) throw dataUnreachableError(`${part[0]?.path} or another file changed while kdr read it`)

  let end = 0
  return part.map(({ bytes }) => {
    end += bytes
    return content.subarray(end - bytes, end)
  })
}

/** Reads the ranges in groups, and converts each one right away, so that only one group is in memory. */
const readRanges = async <T>(
  run: DiskShell,
  ranges: readonly FileByteRange[],
  convert: (content: Buffer, path: string) => T,
): Promise<readonly T[]> => {
  const long = ranges.find(({ bytes }) => bytes > MAX_RANGE_BYTES)
  if (long !== undefined)
    throw dataUnreachableError(
      `${long.path} has no usable index, and its end is too long to read: more than ${MAX_RANGE_BYTES / MIB} MiB`,
    )
  const results: T[] = []
  for (const part of batchRanges(ranges)) {
    const contents = await readRangeBatch(run, part)
    results.push(...part.map(({ path }, at) => convert(contents[at] ?? Buffer.alloc(0), path)))
  }
  return results
}

/** Kafka's default of index.interval.bytes. An index has at most one entry of 8 bytes for each interval. */
const INDEX_INTERVAL_BYTES = 4096

/**
 * Returns, by segment path, the position of the last batch that the segment's index names. The index of an open segment
 * is preallocated at 10 MiB, so kdr first reads only as much as the default interval can fill. If the entries go
 * further, it calls itself with `readsWholeIndex` to read all of the index.
 */
const readLastIndexedPositions = async (
  run: DiskShell,
  segments: readonly ListedSegment[],
  readsWholeIndex = false,
): Promise<ReadonlyMap<string, number>> => {
  const indexPath = ({ path }: ListedSegment): string => path.replace(/log$/, 'index')
  const indexReadBytes = ({ bytes, indexBytes }: ListedSegment): number =>
    readsWholeIndex ? indexBytes : Math.min(indexBytes, 8 * (Math.floor(bytes / INDEX_INTERVAL_BYTES) + 2))

  const byIndex = new Map(segments.map((segment) => [indexPath(segment), segment]))
  const positions = new Map<string, number>()
  const withMoreEntries: ListedSegment[] = []
  const ranges = segments.map(
    (segment): FileByteRange => ({ path: indexPath(segment), from: 0, bytes: indexReadBytes(segment) }),
  )

  await readRanges(run, ranges, (index, path) => {
    const segment = byIndex.get(path)
    if (segment === undefined) return
    // If the last entry that was read is not zero, the index may have more entries.
    if (index.length < segment.indexBytes && index.readUInt32BE(index.length - 8) > 0) withMoreEntries.push(segment)
    else positions.set(segment.path, findLastIndexedPosition(index, segment.bytes))
  })
  return withMoreEntries.length === 0
    ? positions
    : new Map([...positions, ...(await readLastIndexedPositions(run, withMoreEntries, true))])
}

/** Scans the end of each last segment, and returns the replicas with their log end offsets. */
const readSegmentEnds = async (
  run: DiskShell,
  segments: readonly ListedSegment[],
): Promise<readonly ReplicaOnDisk[]> => {
  const indexed = segments.filter(({ indexBytes }) => indexBytes > 0)
  const positions = await readLastIndexedPositions(run, indexed)
  const ranges = segments.map(
    ({ path, bytes }): FileByteRange => ({
      path,
      from: positions.get(path) ?? 0,
      bytes: bytes - (positions.get(path) ?? 0),
    }),
  )
  const ends = await readRanges(
    run,
    ranges,
    (content, path) => new SegmentScanner(path, content.length).add(content).end,
  )

  return segments.map(({ path, base, bytes: _, indexBytes: __, ...replica }, at) => {
    const { end, writtenAt, ...lastRecords } = ends[at] ?? EMPTY_SEGMENT_END
    if (end === null && (positions.get(path) ?? 0) > 0)
      throw dataUnreachableError(`${path} has no batch at the position that its index gives`)
    // Producers set these times, some of them in the future, but no record is newer than the file. The shell rounds the
    // time of the file down to a whole second.
    const latest = (replica.modifiedAt ?? Number.POSITIVE_INFINITY) + seconds(1)
    return {
      ...replica,
      end: end ?? base,
      ...lastRecords,
      writtenAt: writtenAt === null ? null : Math.min(writtenAt, latest),
    }
  })
}

const listLogDirs = async (
  run: DiskShell,
  paths: readonly string[],
  ownDisks: boolean,
): Promise<readonly LogDirListing[]> => {
  const { stdout, stderr } = await run(['sh', '-c', LIST_SCRIPT, 'kdr', ...paths])
  const text = stdout.toString('utf8').trimEnd()
  const [head = '', ...folders] = text.split(/^@/m)
  if (folders.length === 0 || !text.endsWith('\nend'))
    throw dataUnreachableError(`no log directory was read at ${paths.join(', ')}: ${stderr.trim()}`)
  const boot = ownDisks ? /^b(\d+)$/m.exec(head)?.[1] : undefined
  return folders.map((part) => parseLogDirListing(part, parseSeconds(boot)))
}

/** A read is repeated, because it fails if a running broker changes a file meanwhile. */
const MAX_ATTEMPTS = 3

/**
 * Returns the replicas in the log directories at or directly below these paths. Set `ownDisks` if the disks cannot have
 * come from another machine. Only then is the machine's boot time reported, from which kdr judges whether unflushed
 * records may be lost. Throws `data-unreachable`, and the errors of `run`.
 */
export const readReplicasByShell = async (
  run: DiskShell,
  paths: readonly string[],
  ownDisks = false,
): Promise<readonly ReplicaOnDisk[]> => {
  for (let attempt = 1; ; attempt += 1) {
    try {
      const replicas: (readonly ReplicaOnDisk[])[] = []
      for (const { found, watermarks, isClean } of await listLogDirs(run, paths, ownDisks))
        replicas.push(completeLogDirReplicas(await readSegmentEnds(run, found), watermarks, isClean))
      return replicas.flat()
    } catch (error) {
      if (attempt === MAX_ATTEMPTS || !hasCode(error, 'data-unreachable')) throw error
    }
  }
}

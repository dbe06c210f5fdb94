// Reads the state of a broker's replicas, such as their log end offsets, through a shell that reaches its disks in a
// pod or on its host. It first lists all partitions, and then reads the ends of their last segments, a few at a time.
import { omitUndefined } from '../../collections.ts'
import { errorMessage, hasCode } from '../../errors.ts'
import type { ReplicaOnDisk } from '../../model/disks.ts'
import { MAX_EARLIER_EPOCHS } from '../../model/leader-epochs.ts'
import { GIB, type Instant, MIB, seconds } from '../../units.ts'
import { RECOVERY_POINT_FILE } from '../nodes/data-folders.ts'
import { dataUnreachableError } from './data-files.ts'
import { type FileByteRange, readRangeBatch } from './file-ranges.ts'
import {
  CLEAN_SHUTDOWN_FILE,
  completeLogDirReplicas,
  HIGH_WATERMARK_FILE,
  parsePartitionDirName,
  pickLogBeginning,
} from './replicas.ts'
import { findSegmentEnds, type RangeContent, type SegmentFile } from './segment-ends.ts'
import { EMPTY_SEGMENT_END } from './segments.ts'
import type { DiskShell } from './shell.ts'

/** Shorter segments are read whole. Longer ones are read from the batch that their offset index names last. */
const FULL_SCAN_MAX_BYTES = MIB

/**
 * Lists the log directories. The start of each output line says what it is:
 *
 * - `b`: when the machine booted, in seconds since 1970.
 * - `@`: a log directory.
 * - `clean`: the broker has shut down cleanly.
 * - `h`: a partition and its high watermark.
 * - `s`: a partition and its log start offset.
 * - `m`: a partition.metadata, when it was last changed, and when it was created if `stat` knows that.
 * - `p`: a partition's folder, its last segment and that segment's size, the leader epoch, the topic id, the size of
 *   the index, the first offset of the epoch, the segment's modification time, the first segment, the first offset of
 *   the first epoch, `ran` if a checkpoint is newer than the folder, and the earlier epochs.
 *
 * An unreadable folder makes the script fail, so that it is not mistaken for a missing one. Sizes come from `stat`
 * where possible, because BusyBox's `wc` reads the whole file.
 */
const LIST_SCRIPT = `
for c in dd head tail; do command -v "$c" > /dev/null || { echo "the program $c is missing" >&2; exit 1; }; done
measure() { stat -Lc '%s %Y' "$1" || { n=$(wc -c < "$1") && echo "$((n)) -"; }; } 2> /dev/null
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
    (cd "$l" && stat -Lc 'm%n %Y %W' ./*-*/partition.metadata) 2> /dev/null
    for p in "$l"/*-*; do
      [ -d "$p" ] || continue
      case \${p##*-} in *[!0-9]*) continue ;; esac
      for f in "$p/." "$p/leader-epoch-checkpoint" "$p/partition.metadata"; do
        [ -x "$p" ] && { [ ! -e "$f" ] || [ -r "$f" ]; } || { echo "cannot read $f" >&2; exit 1; }
      done
      s=; s0=; e=-; b0=-; t=-; i=0; h=; j=0; b1=-; r=-
      for f in "$p"/${'[0-9]'.repeat(20)}.log; do s=$f; s0=\${s0:-$f}; done
      case $s in *].log) continue ;; esac
      [ -f "$p/leader-epoch-checkpoint" ] && while read -r a b || [ -n "$a" ]; do
        case $a$b in *[!0-9-]*) continue ;; esac
        [ -n "$b" ] || continue
        [ "$j" -gt 0 ] && h=$h$e:$b0, || b1=$b
        [ "$j" -gt ${MAX_EARLIER_EPOCHS} ] && h=\${h#*,}
        e=$a; b0=$b; j=$((j + 1))
      done < "$p/leader-epoch-checkpoint"
      [ -f "$p/partition.metadata" ] && while read -r k v || [ -n "$k" ]; do [ "$k" = topic_id: ] && case $v in '' | *[[:space:]]*) ;; *) t=$v ;; esac; done < "$p/partition.metadata"
      # shellcheck disable=SC3013 # Every shell has -nt, and POSIX since 2024.
      { [ "$l/${HIGH_WATERMARK_FILE}" -nt "$p" ] || [ "$l/${RECOVERY_POINT_FILE}" -nt "$p" ]; } && r=ran
      z=$(measure "$s") || z='- -'
      m=\${z#* }; z=\${z% *}
      [ "$z" != - ] && [ "$z" -gt ${FULL_SCAN_MAX_BYTES} ] && i=$(measure "\${s%.log}.index") || i=0
      echo "p\${p##*/} \${s##*/} $z $e $t \${i% *} $b0 $m \${s0##*/} $b1 $r \${h%,}"
    done
  done
done
echo end
`

interface ListedSegment extends SegmentFile, Omit<ReplicaOnDisk, 'end' | 'written' | 'writtenAt' | 'producerId'> {
  readonly base: number
}

const parseOptional = <T>(field: string | undefined, convert: (field: string) => T): T | null =>
  field === undefined || field === '-' ? null : convert(field)

/** Parses an integer. Returns null for anything else, such as a field of a damaged checkpoint. */
const parseIntegerField = (field = ''): number | null => (/^-?\d+$/.test(field) ? Number(field) : null)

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
        .flatMap(([name = '', offset]) =>
          parseIntegerField(offset) === null ? [] : [[name, Number(offset)] as const],
        ),
    )

  const [watermarks, logStarts] = [parseOffsets('h'), parseOffsets('s')]
  // The shell rounds these times down to a whole second.
  const creationTimes = new Map(
    lines.flatMap((line) => {
      const [, name, changed, created = 0] = /^m\.\/(\S+)\/partition\.metadata (\d+) (\d+)?/.exec(line) ?? []
      return name === undefined ? [] : [[name, seconds(Math.max(Number(changed), Number(created)) + 1)] as const]
    }),
  )
  const found = lines
    .filter((line) => line.startsWith('p'))
    .flatMap((line) => {
      const [name = '', segment = '', bytes, epoch, topicId, indexSize, ...rest] = line.slice(1).split(' ')
      const [epochStart, modified, firstSegment = '', firstEpochStart, ran, earlierEpochs] = rest
      const parsed = parsePartitionDirName(name)
      if (parsed === null || !/^\d{20}\.log$/.test(segment)) return []
      const epochs = { epoch: parseIntegerField(epoch), epochStart: parseIntegerField(epochStart) }
      const state = {
        highWatermark: watermarks.get(name) ?? null,
        ...epochs,
        topicId: parseOptional(topicId, (field) => field),
        machineSince,
      }
      const path = `${folder}/${name}/${segment}`
      const optional = omitUndefined({
        modifiedAt: parseSeconds(modified) ?? undefined,
        createdAt: creationTimes.get(name),
        earlierEpochs: earlierEpochs || undefined,
        ...pickLogBeginning({
          firstSegment,
          checkpointed: logStarts.get(name),
          firstEpochStart: parseIntegerField(firstEpochStart) ?? undefined,
          hasRunSinceChange: ran === 'ran',
        }),
      })
      return [
        {
          ...parsed,
          ...state,
          ...optional,
          path,
          base: Number(segment.slice(0, 20)),
          bytes: parseIntegerField(bytes),
          indexBytes: Number(indexSize),
        },
      ]
    })
  return { found, watermarks, isClean: lines.includes('clean') }
}

/** Reads the ranges with one command. If that fails, it reads each half, until it has found the files at fault. */
const readEachRange = async (run: DiskShell, ranges: readonly FileByteRange[]): Promise<readonly RangeContent[]> => {
  try {
    return await readRangeBatch(run, ranges)
  } catch (error) {
    if (!hasCode(error, 'data-unreachable')) throw error
    if (ranges.length === 1) return [{ unread: errorMessage(error) }]
    const half = Math.ceil(ranges.length / 2)
    return [...(await readEachRange(run, ranges.slice(0, half))), ...(await readEachRange(run, ranges.slice(half)))]
  }
}

/** Scans the end of each last segment, and returns the replicas with their log end offsets. */
const readSegmentEnds = async (
  run: DiskShell,
  segments: readonly ListedSegment[],
): Promise<readonly ReplicaOnDisk[]> => {
  const ends = await findSegmentEnds(segments, {
    read: (ranges) => readEachRange(run, ranges),
    chunkBytes: 16 * MIB,
    fullScanBytes: FULL_SCAN_MAX_BYTES,
    longScanBytes: GIB,
  })

  return segments.map(({ base, path: _path, bytes: _bytes, indexBytes: _indexBytes, ...replica }, at) => {
    const { end, writtenAt, ...lastRecords } = ends[at] ?? EMPTY_SEGMENT_END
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

const listLogDirsByShell = async (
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
const MAX_SHELL_READ_ATTEMPTS = 3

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
  // The replicas that earlier attempts have read, by the path of their last segment.
  const read = new Map<string, ReplicaOnDisk | undefined>()
  const needsRead = ({ path }: ListedSegment): boolean => !read.has(path) || read.get(path)?.unread !== undefined
  for (let attempt = 1; ; attempt += 1) {
    try {
      const dirs = await listLogDirsByShell(run, paths, ownDisks)
      const segments = dirs.flatMap(({ found }) => found).filter(needsRead)
      const replicas = await readSegmentEnds(run, segments)
      for (const [at, { path }] of segments.entries()) read.set(path, replicas[at])
      if (attempt < MAX_SHELL_READ_ATTEMPTS && segments.some(needsRead)) continue
      return dirs.flatMap(({ found, watermarks, isClean }) =>
        completeLogDirReplicas(
          found.flatMap(({ path }) => read.get(path) ?? []),
          watermarks,
          isClean,
        ),
      )
    } catch (error) {
      if (attempt === MAX_SHELL_READ_ATTEMPTS || !hasCode(error, 'data-unreachable')) throw error
    }
  }
}

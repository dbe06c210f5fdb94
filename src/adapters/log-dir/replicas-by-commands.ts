// Reads what a broker's disks hold of each partition, by commands in a shell that reaches them: in a pod, or on the broker's host. It first lists all partitions, then reads the ends of their last segments, a few at a time.
import { promisify } from 'node:util'
import { gunzip } from 'node:zlib'
import { KdrError, wordsOf } from '../../errors.ts'
import type { ReplicaOnDisk } from '../../model/replicas.ts'
import { endIn, lastIndexedPosition, NO_BATCH, partitionOf, withMissing } from './batches.ts'
import type { Run } from './run.ts'

const inflate = promisify(gunzip)

/** Shorter segments are read whole. Longer ones are read from the batch that their offset index names last. */
const WHOLE = 1 << 20
/** An exec returns 64 MiB at most, and kdr holds what it reads in memory. */
const MOST = 32 << 20
const AT_ONCE = { bytes: 16 << 20, files: 50 }

/**
 * Lines: b<seconds since the epoch at the machine's boot>, @log directory, h<topic-partition> <high watermark>, p<directory> <last segment> <bytes>
 * <leader epoch> <topic id> <bytes of its index> <where that epoch began> <when the segment was changed, in s>. A folder that may not be read ends the script: it is not missing.
 */
const LIST = `
{ read -r u x < /proc/uptime && n=$(date +%s) && echo "b$((n - \${u%.*}))"; } 2> /dev/null
for d in "$@"; do
  for l in "$d" "$d"/*; do
    [ -f "$l/meta.properties" ] || continue
    echo "@$l"
    c=$l/replication-offset-checkpoint
    [ -f "$c" ] && while read -r t p o || [ -n "$t" ]; do [ -n "$o" ] && echo "h$t-$p $o"; done < "$c"
    for p in "$l"/*-*; do
      [ -d "$p" ] || continue
      case \${p##*-} in *[!0-9]*) continue ;; esac
      for f in "$p/." "$p/leader-epoch-checkpoint" "$p/partition.metadata"; do
        [ -x "$p" ] && { [ ! -e "$f" ] || [ -r "$f" ]; } || { echo "cannot read $f" >&2; exit 1; }
      done
      s=; e=-; b0=-; t=-; i=0
      for f in "$p"/*.log; do s=$f; done
      [ -f "$s" ] || continue
      [ -f "$p/leader-epoch-checkpoint" ] && while read -r a b || [ -n "$a" ]; do [ -n "$b" ] && e=$a && b0=$b; done < "$p/leader-epoch-checkpoint"
      [ -f "$p/partition.metadata" ] && while read -r k v || [ -n "$k" ]; do [ "$k" = topic_id: ] && t=$v; done < "$p/partition.metadata"
      z=$(stat -Lc '%s %Y' "$s" 2> /dev/null) && m=\${z#* } && z=\${z% *} || { z=$(wc -c < "$s") && m=-; } || exit 1
      [ "$z" -gt ${WHOLE} ] && [ -f "\${s%.log}.index" ] && i=$(wc -c < "\${s%.log}.index")
      echo "p\${p##*/} \${s##*/} $((z)) $e $t $((i)) $b0 $m"
    done
  done
done
echo end
`

/**
 * For each file: its path, the first byte, counted from 1, and how many bytes. Compressed, because an
 * index is mostly zeros, and because gzip notices a cut.
 */
const READ = 'while [ "$#" -gt 2 ]; do tail -c "+$2" "$1" | head -c "$3"; shift 3; done | gzip -c'

interface Found extends Omit<ReplicaOnDisk, 'end' | 'written' | 'writtenAt' | 'producerId'> {
  readonly path: string
  readonly base: number
  readonly bytes: number
  /** 0: the segment is short, or it has no index. */
  readonly indexBytes: number
}

const unreachable = (words: string): KdrError => new KdrError(words, { code: 'data-unreachable' })

const orNull = <T>(word: string | undefined, convert: (word: string) => T): T | null => (word === undefined || word === '-' ? null : convert(word))

interface LogDirectory {
  readonly found: readonly Found[]
  readonly watermarks: ReadonlyMap<string, number>
}

const inFolder = (text: string, machineSince: number | null): LogDirectory => {
  const [folder = '', ...lines] = text.split('\n')
  const pairs = lines.filter((line) => line.startsWith('h')).map((line) => line.slice(1).split(' '))
  const watermarks = new Map(pairs.map(([name = '', offset]) => [name, Number(offset)]))
  const found = lines
    .filter((line) => line.startsWith('p'))
    .flatMap((line) => {
      const [name = '', segment = '', bytes, epoch, topicId, index, start, modified] = line.slice(1).split(' ')
      const named = partitionOf(name)
      if (named === null || !/^\d{20}\.log$/.test(segment)) return []
      const epochs = { epoch: orNull(epoch, Number), epochStart: orNull(start, Number) }
      const about = { highWatermark: watermarks.get(name) ?? null, ...epochs, topicId: orNull(topicId, (word) => word), machineSince }
      const path = `${folder}/${name}/${segment}`
      const modifiedAt = orNull(modified, (word) => Number(word) * 1000)
      return [
        {
          ...named,
          ...about,
          ...(modifiedAt === null ? {} : { modifiedAt }),
          path,
          base: Number(segment.slice(0, 20)),
          bytes: Number(bytes),
          indexBytes: Number(index),
        },
      ]
    })
  return { found, watermarks }
}

interface Piece {
  readonly path: string
  readonly from: number
  readonly bytes: number
}

/** Parts small enough for the output limit of an exec. */
const inParts = (pieces: readonly Piece[]): readonly (readonly Piece[])[] => {
  const parts: Piece[][] = []
  let bytes = 0
  for (const piece of pieces) {
    const part = parts.at(-1)
    bytes += piece.bytes
    if (part !== undefined && part.length < AT_ONCE.files && bytes <= AT_ONCE.bytes) part.push(piece)
    else {
      parts.push([piece])
      bytes = piece.bytes
    }
  }
  return parts
}

/** The answer must be exactly as long as listed: a running broker continues to write, and begins new segments. */
const readPart = async (run: Run, part: readonly Piece[]): Promise<readonly Buffer[]> => {
  const { stdout, stderr } = await run(['sh', '-c', READ, 'kdr', ...part.flatMap(({ path, from, bytes }) => [path, String(from + 1), String(bytes)])])
  const total = part.reduce((sum, { bytes }) => sum + bytes, 0)
  const content = await inflate(stdout, { maxOutputLength: total + 1 }).catch((cause: unknown) => {
    throw unreachable(`${part.length} files were not read to their end: ${stderr.trim() || wordsOf(cause)}`)
  })
  if (content.length !== total) throw unreachable(`${part[0]?.path} or another file changed while kdr read it`)
  let at = 0
  return part.map(({ bytes }) => {
    at += bytes
    return content.subarray(at - bytes, at)
  })
}

/** Converts each piece at once, so that kdr holds only one part in memory. */
const read = async <T>(run: Run, pieces: readonly Piece[], convert: (content: Buffer, path: string) => T): Promise<readonly T[]> => {
  const long = pieces.find(({ bytes }) => bytes > MOST)
  if (long !== undefined) throw unreachable(`${long.path} has no usable index, and its end is too long to read: more than ${MOST >> 20} MiB`)
  const made: T[] = []
  for (const part of inParts(pieces)) {
    const contents = await readPart(run, part)
    made.push(...part.map(({ path }, at) => convert(contents[at] ?? Buffer.alloc(0), path)))
  }
  return made
}

/** Kafka's default of index.interval.bytes. An index has at most one entry of 8 bytes for each interval. */
const INDEX_INTERVAL = 4096

/**
 * By segment: the position of the last batch that its index names. The index of an open segment is preallocated at 10 MiB, so kdr first reads
 * only as much as the default interval can fill. `whole`: all of it.
 */
const lastPositions = async (run: Run, segments: readonly Found[], whole = false): Promise<ReadonlyMap<string, number>> => {
  const indexOf = ({ path }: Found): string => path.replace(/log$/, 'index')
  const lengthOf = ({ bytes, indexBytes }: Found): number => (whole ? indexBytes : Math.min(indexBytes, 8 * (Math.floor(bytes / INDEX_INTERVAL) + 2)))
  const byIndex = new Map(segments.map((segment) => [indexOf(segment), segment]))
  const positions = new Map<string, number>()
  const longer: Found[] = []
  const pieces = segments.map((segment): Piece => ({ path: indexOf(segment), from: 0, bytes: lengthOf(segment) }))
  await read(run, pieces, (index, path) => {
    const segment = byIndex.get(path)
    if (segment === undefined) return
    if (index.length < segment.indexBytes && index.readUInt32BE(index.length - 8) > 0) longer.push(segment)
    else positions.set(segment.path, lastIndexedPosition(index, segment.bytes))
  })
  return longer.length === 0 ? positions : new Map([...positions, ...(await lastPositions(run, longer, true))])
}

const withEnds = async (run: Run, found: readonly Found[]): Promise<readonly ReplicaOnDisk[]> => {
  const places = await lastPositions(
    run,
    found.filter(({ indexBytes }) => indexBytes > 0),
  )
  const pieces = found.map(({ path, bytes }): Piece => ({ path, from: places.get(path) ?? 0, bytes: bytes - (places.get(path) ?? 0) }))
  const ends = await read(run, pieces, endIn)
  return found.map(({ path, base, bytes: _, indexBytes: __, ...replica }, at) => {
    const { end, ...written } = ends[at] ?? NO_BATCH
    if (end === null && (places.get(path) ?? 0) > 0) throw unreachable(`${path} has no batch at the position that its index gives`)
    return { ...replica, end: end ?? base, ...written }
  })
}

const list = async (run: Run, paths: readonly string[], ownDisks: boolean): Promise<readonly LogDirectory[]> => {
  const { stdout, stderr } = await run(['sh', '-c', LIST, 'kdr', ...paths])
  const text = stdout.toString('utf8').trimEnd()
  const [head = '', ...folders] = text.split(/^@/m)
  if (folders.length === 0 || !text.endsWith('\nend')) throw unreachable(`no log directory was read at ${paths.join(', ')}: ${stderr.trim()}`)
  const boot = ownDisks ? /^b(\d+)$/m.exec(head)?.[1] : undefined
  return folders.map((part) =>
    inFolder(
      part,
      orNull(boot, (word) => Number(word) * 1000),
    ),
  )
}

const TRIES = 3

/**
 * For the log directories at or directly below these paths. `ownDisks`: the disks cannot have come from another machine, which may have died
 * with records that were not flushed. Throws `data-unreachable`, and what `run` throws.
 */
export const replicasAt = async (run: Run, paths: readonly string[], ownDisks = false): Promise<readonly ReplicaOnDisk[]> => {
  for (let tries = 1; ; tries += 1) {
    try {
      const replicas: (readonly ReplicaOnDisk[])[] = []
      for (const { found, watermarks } of await list(run, paths, ownDisks)) replicas.push(withMissing(await withEnds(run, found), watermarks))
      return replicas.flat()
    } catch (thrown) {
      if (tries === TRIES || !(thrown instanceof KdrError && thrown.code === 'data-unreachable')) throw thrown
    }
  }
}

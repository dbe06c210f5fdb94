// Measures what fills a broker's log directories, and frees space in them. Both are done by shell scripts that run in
// the broker's container or on its host; disk-usage.ts does the same on this machine.
//
// kdr deletes only leftovers: files and folders that Kafka has marked for deletion, and would delete at its next start.
// So it does no harm if the broker starts during the deletion.
import { sumBy } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { isDiskFull } from '../../model/disks.ts'
import type {
  BrokerDiskUsage,
  DeletableFiles,
  DiskCleanupResult,
  PartitionSize,
  PathSize,
} from '../../ports/platform.ts'
import { KIB, MIB } from '../../units.ts'
import { isKafkaLogDirEntry, pickLargestFiles } from './disk-usage.ts'
import { parsePartitionDirName } from './replicas.ts'
import { type DiskShell, parseDfLine } from './shell.ts'

/**
 * Defines the shell function `marked DIRECTORY COMMAND`, which runs the command for each leftover in a log directory.
 * disk-usage.ts uses the same rules.
 */
const MARKED_FUNCTION = `
marked() {
  for p in "$1"/*; do
    [ -d "$p" ] && [ ! -L "$p" ] || continue
    case \${p##*/} in
      *[[:space:]]* | __cluster_metadata-*) continue ;;
      ?*-?*.?*-delete) "$2" "$p"; continue ;;
    esac
    case \${p##*-} in '' | *[!0-9]*) continue ;; esac
    for f in "$p"/*.deleted; do
      case $f in *.checkpoint.deleted) continue ;; esac
      [ -f "$f" ] && [ ! -L "$f" ] && "$2" "$f"
    done
  done
}
`

/**
 * Deletes the leftovers. Each argument is a log directory, or a mount with log directories one level below. The script
 * prints du's line for each deleted entry, and then `#` with df's line.
 */
const DELETE_SCRIPT = `${MARKED_FUNCTION}
gone() { du -sk "$1" && rm -rf "$1" || exit 1; }
for d in "$@"; do
  for l in "$d" "$d"/*; do [ -f "$l/meta.properties" ] && marked "$l" gone; done
  df -Pk "$d" | tail -n 1 | while read -r line; do echo "#$line"; done
done
echo end
`

/**
 * Deletes the leftovers below these paths. Returns the bytes freed, and whether all disks now have enough space. Throws
 * `data-unreachable`, and the shell's errors.
 */
export const deleteLeftoversByShell = async (run: DiskShell, paths: readonly string[]): Promise<DiskCleanupResult> => {
  const { code, stdout, stderr } = await run(['sh', '-c', DELETE_SCRIPT, 'kdr', ...paths])
  const lines = stdout.toString('utf8').trimEnd().split('\n')
  if (lines.at(-1) !== 'end')
    throw new KdrError(`not everything was deleted: ${stderr.trim() || `exit ${code}`}`, { code: 'data-unreachable' })
  const kib = sumBy(lines, (line) => Number(/^(\d+)\s/.exec(line)?.[1] ?? 0))
  const spaces = lines.flatMap((line) => (line.startsWith('#') ? [parseDfLine(line)] : []))
  const measured = spaces.length > 0 && spaces.every(({ usableBytes }) => usableBytes !== null)
  return {
    bytes: kib * 1024,
    enough: measured ? !spaces.some(({ usableBytes, totalBytes }) => isDiskFull(usableBytes, totalBytes)) : null,
  }
}

/**
 * Measures each argument, which is a log directory or a mount with log directories one level below. It prints:
 *
 * - `@` and the argument;
 * - the path of each log directory;
 * - du's lines for its folders, its files and the other entries of the mount;
 * - `-` and du's line for each leftover.
 */
const USAGE_SCRIPT = `${MARKED_FUNCTION}
tell() { echo "-$(du -sk "$1")"; }
for d in "$@"; do
  echo "@$d"
  for l in "$d" "$d"/*; do
    [ -f "$l/meta.properties" ] || continue
    echo "$l"
    du -k "$l"
    marked "$l" tell
    for f in "$l"/* "$d"/*; do
      [ -f "$f" ] && du -k "$f"
      [ -d "$f" ] && [ "\${f%/*}" != "$l" ] && [ ! -f "$f/meta.properties" ] && du -skx "$f"
    done
  done
done 2>/dev/null
echo end
`

interface DuEntry extends PathSize {
  readonly name: string
  /** True if the entry is directly in a log directory, and false if it lies beside the log directories. */
  readonly top: boolean
}

/**
 * Returns du's entries directly in a log directory or beside it. Deeper ones are already part of their folder's size.
 */
const parseDuEntries = (lines: readonly string[]): readonly DuEntry[] => {
  const logDirs = lines.filter((line) => line.startsWith('/'))
  return lines.flatMap((line): DuEntry[] => {
    const [, kib, path = ''] = /^(\d+)\s+(\/.*)$/.exec(line) ?? []
    if (kib === undefined || logDirs.includes(path)) return []
    const [parent, name] = [path.slice(0, path.lastIndexOf('/')), path.slice(path.lastIndexOf('/') + 1)]
    const isInLogDir = logDirs.some((dir) => path.startsWith(`${dir}/`))
    return isInLogDir && !logDirs.includes(parent) ? [] : [{ path, name, bytes: Number(kib) * 1024, top: isInLogDir }]
  })
}

/** Smaller entries do not explain why a disk is full. */
const MIN_FOREIGN_FILE_BYTES = 256 * MIB

/** Parses the output of `USAGE_SCRIPT`. Returns null if the script was cut short. */
export const parseDiskUsage = (stdout: string): BrokerDiskUsage | null => {
  const text = stdout.trimEnd()
  if (text.slice(text.lastIndexOf('\n') + 1) !== 'end') return null

  const sections = text
    .split(/^@/m)
    .slice(1)
    .map((part) => part.split('\n'))
  const partitions = sections.flatMap(([path = '', ...lines]) =>
    parseDuEntries(lines).flatMap(({ name, bytes, top }): PartitionSize[] => {
      const partition = top ? parsePartitionDirName(name) : null
      return partition === null ? [] : [{ path, ...partition, bytes }]
    }),
  )

  const leftovers = sections.flatMap(([path = '', ...lines]): DeletableFiles[] => {
    const sizes = lines.flatMap((line) => /^-(\d+)\s/.exec(line)?.[1] ?? [])
    return sizes.length === 0 ? [] : [{ path, count: sizes.length, bytes: sumBy(sizes, Number) * KIB }]
  })

  const others = sections.flatMap(([, ...lines]) =>
    parseDuEntries(lines).filter(
      ({ name, top, bytes }) => bytes >= MIN_FOREIGN_FILE_BYTES && !(top && isKafkaLogDirEntry(name)),
    ),
  )
  const byPath = new Map(others.map(({ path, bytes }) => [path, { path, bytes }]))
  return { partitions, leftovers, others: pickLargestFiles(byPath.values()), reserved: [] }
}

/**
 * Returns the sizes of the partitions, leftovers and large other files below these paths. Throws `data-unreachable`,
 * and the shell's errors.
 */
export const measureDiskUsageByShell = async (run: DiskShell, paths: readonly string[]): Promise<BrokerDiskUsage> => {
  const { stdout, stderr } = await run(['sh', '-c', USAGE_SCRIPT, 'kdr', ...paths])
  const diskUsage = parseDiskUsage(stdout.toString('utf8'))
  if (diskUsage !== null) return diskUsage
  throw new KdrError(`cannot read what fills ${paths.join(', ')}: ${stderr.trim()}`, { code: 'data-unreachable' })
}

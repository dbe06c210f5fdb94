// Reads what is on a running node's disks with a shell script inside its pod: id, data and free space.
import { lastZxid, METADATA_LOG, type ZooKeeperContent, zooKeeperContent } from '../../../model/quorum-disk.ts'
import type { ExecResult } from '../../../ports/platform.ts'
import { spaceIn } from '../../log-dir/df.ts'

export interface Disk {
  readonly path: string
  readonly totalBytes: number | null
  readonly usableBytes: number | null
  /** False when the mount itself could not be listed: then it does not count as empty. */
  readonly readable: boolean
  /** From meta.properties, in the mount itself or one folder below. */
  readonly meta: ReadonlyMap<string, string> | null
  /** What ZooKeeper's folder version-2 holds; null: there is no such folder. */
  readonly zooKeeper: ZooKeeperContent | null
  /** The data reaches at least this transaction; null where no file name has one. */
  readonly zxid: bigint | null
  /** Whether a controller's metadata log is there. */
  readonly metadataLog: boolean
  readonly myid: number | null
  /** Names of other entries, up to a limit. */
  readonly entries: readonly string[]
}

/**
 * For a plain POSIX shell with df and ls, which every image has. Lines: @path, !unreadable, #df,
 * +property, v and v<file of version-2>, c, m<myid>, -entry. Where a log directory's meta.properties is
 * in the mount itself, a few entries are enough: beside its checkpoint files, they name a partition.
 */
const SCRIPT = `
identity() {
  [ -d "$1/version-2" ] && { echo v; ls "$1/version-2" | grep -E '^(snapshot|log)[.]' | head -n 2000 | while read -r f; do echo "v$f"; done; }
  [ -d "$1/${METADATA_LOG}" ] && echo c
  [ -f "$1/myid" ] && { read -r id < "$1/myid"; echo "m$id"; }
  [ -f "$1/meta.properties" ] && while read -r line || [ -n "$line" ]; do echo "+$line"; done < "$1/meta.properties"
}
record() {
  ls -A "$1" | grep -vE '^(meta[.]properties.*|bootstrap[.]checkpoint|lost[+]found|${METADATA_LOG})$' | head -n 12 | while read -r f; do echo "-$f"; done
}
for d in "$@"; do
  echo "@$d"
  ls -A "$d" > /dev/null 2>&1 || { echo '!'; continue; }
  df -Pk "$d" 2>/dev/null | tail -n 1 | while read -r line; do echo "#$line"; done
  identity "$d"
  [ -f "$d/meta.properties" ] && { record "$d"; continue; }
  for e in "$d"/* "$d"/.[!.]*; do
    [ -e "$e" ] || continue
    [ -d "$e" ] && identity "$e"
    [ -f "$e/meta.properties" ] && { record "$e"; continue; }
    [ -d "$e" ] && [ "\${e##*/}" != lost+found ] && [ -z "$(ls -A "$e" 2>/dev/null)" ] && continue
    echo "-\${e##*/}"
  done | head -n 100
done
`

export const diskCommand = (paths: readonly string[]): readonly string[] => ['sh', '-c', SCRIPT, 'kdr', ...paths]

/** From `/root//folder`, takes the folder, or the root where the folder does not exist yet. */
const OR_ROOT = `
n=$#
while [ "$n" -gt 0 ]; do
  d=$1; shift
  [ -d "$d" ] || d=\${d%%//*}
  set -- "$@" "$d"
  n=$((n - 1))
done
`

/** The same for volumes that are mounted whole. Each path is the volume's root, two slashes, and the folder in it. */
export const unmountedCommand = (paths: readonly string[]): readonly string[] => ['sh', '-c', `${OR_ROOT}${SCRIPT}`, 'kdr', ...paths]

const propertyOf = (line: string): readonly [string, string][] => {
  const [, key, value] = /^\s*([^#!\s=:][^\s=:]*)\s*[=:]\s*(.*?)\s*$/.exec(line) ?? []
  return key === undefined || value === undefined ? [] : [[key, value.replace(/\\([:=#!\\])/g, '$1')]]
}

const diskOf = (path: string, lines: readonly string[]): Disk => {
  const of = (mark: string) => lines.filter((line) => line.startsWith(mark)).map((line) => line.slice(1))
  const meta = of('+').flatMap(propertyOf)
  const [myid] = of('m').filter((text) => /^\d+$/.test(text))
  return {
    path,
    ...spaceIn(of('#')[0]),
    readable: !lines.includes('!'),
    meta: meta.length === 0 ? null : new Map(meta),
    zooKeeper: lines.includes('v') ? zooKeeperContent(of('v')) : null,
    zxid: lastZxid(of('v')),
    metadataLog: lines.includes('c'),
    myid: myid === undefined ? null : Number(myid),
    entries: of('-'),
  }
}

/** Parses the script's output, by mount path. */
export const parseDisks = ({ stdout }: Pick<ExecResult, 'stdout'>): readonly Disk[] =>
  stdout
    .split(/^@/m)
    .slice(1)
    .map((part) => {
      const [path = '', ...lines] = part.split(/\r?\n/)
      return diskOf(path, lines)
    })

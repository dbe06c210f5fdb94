// Reads the small files of log directories, and moves files aside, through a shell that reaches the disks. The scripts
// use only basic tools, so they run in any image and on the operator's machine. The callers decide whether a
// file is damaged.
import { posix } from 'node:path'
import { inChunks, inChunksBySize, sumBy } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import {
  type DataFile,
  KEPT_FILES_DIR,
  type LogDirEntries,
  type LogDirFiles,
  SNAPSHOT_NAME_PATTERN,
} from '../../model/damaged-files/formats.ts'
import { OLD_DISK_PREFIX } from '../../model/disks.ts'
import { MIB } from '../../units.ts'
import { runProgram } from '../system/programs.ts'
import type { DiskShell } from './shell.ts'

/** Opens a shell on this machine. */
export const openLocalShell =
  (signal: AbortSignal): DiskShell =>
  async ([program = '', ...args], input) => {
    const { code, stdout, stderr, error } = await runProgram(program, args, { signal, ...(input && { input }) })
    signal.throwIfAborted()
    return { code: code ?? -1, stdout, stderr: error?.message ?? stderr }
  }

/** Translates a path as the node sees it into the path at which the shell finds it. */
export type ShellPathResolver = (path: string) => string | Promise<string>

/**
 * Lists $1, which is a log directory or a mount with log directories one level below. It prints `@` and each log
 * directory, `/` and each folder, and the size and path of each file of interest.
 *
 * A broker may have a million files, so the script passes many files to each `stat`. It uses `wc` only where `stat`
 * is missing or has other options, because BusyBox's `wc` reads whole files. A name with a line break would be misread,
 * so it makes the script fail.
 */
const LIST_SCRIPT = `
[ -e "$1" ] || { echo end; exit; }
cd "$1" && ls . > /dev/null || exit 1
if stat -Lc %s . > /dev/null 2>&1; then sizes() { stat -Lc '%s %n' "$@"; }; else sizes() { wc -c "$@"; }; fi
used() { [ -f "$1/meta.properties" ] || [ -f "$1/recovery-point-offset-checkpoint" ]; }
plain() { case $1 in *'
'*) echo "a name has a line break: $1" >&2; exit 1 ;; esac; }
list() {
  l=$1; echo "@$l"; set --
  for p in "$l"/* "$l"/.[!.]*; do
    plain "$p"
    [ -f "$p" ] && [ -r "$p" ] && set -- "$@" "$p"
    [ -d "$p" ] || continue
    printf '/%s\\n' "$p"
    first=; last=
    for f in "$p"/* "$p"/.[!.]*; do
      plain "$f"; n=\${f##*/}
      case \${n%%.*} in
        '' | *[!0-9]*) ;;
        *) case $n in *.*.*) continue ;; *.log) last=$f; first=\${first:-$f}; continue ;; *.txnindex) ;; *) continue ;; esac ;;
      esac
      [ -f "$f" ] && [ -r "$f" ] && set -- "$@" "$f"
      [ "$#" -lt 200 ] || { sizes "$@" || exit 1; set --; }
    done
    [ -z "$first" ] || set -- "$@" "$first"
    [ "$first" = "$last" ] || set -- "$@" "$last"
  done
  [ "$#" -eq 0 ] || sizes "$@" || exit 1
}
if used .; then list .; else
  below=
  for d in ./*; do used "$d" && below=1 && list "$d"; done
  [ -n "$below" ] || list .
fi
echo end
`

const READ_SCRIPT = 'cd "$1" && shift && cat "$@"'

const TEXT_FILE_PATTERN =
  /^(?:[a-z-]+-checkpoint|meta\.properties|partition\.metadata|quorum-state|bootstrap\.checkpoint)$/
const MAX_DATA_FILE_BYTES = 32 * MIB
/** The most bytes of snapshots and transaction indexes that kdr reads into memory for one log directory. */
const MAX_BINARY_BYTES = 64 * MIB
/** The command line and the output of an exec are limited. */
const EXEC_LIMITS = { bytes: 8 * MIB, files: 200 }

const unreachableError = (text: string): KdrError => new KdrError(text, { code: 'data-unreachable' })

interface ListedFile extends Omit<DataFile, 'content'> {
  /** Relative to the listed path. */
  readonly path: string
}

/**
 * Chooses the files to read: all known text files, and as many producer snapshots and transaction indexes as fit the
 * limit. The newest snapshots come first, because Kafka loads only the newest.
 */
const selectFilesToRead = (files: readonly ListedFile[]): readonly ListedFile[] => {
  const small = files.filter(({ bytes }) => bytes <= MAX_DATA_FILE_BYTES)
  const binary = [
    ...small.filter(({ name }) => SNAPSHOT_NAME_PATTERN.test(name)).sort((a, b) => (a.name < b.name ? 1 : -1)),
    ...small.filter(({ name }) => name.endsWith('.txnindex')),
  ]
  // The first chunk is as much as fits the limit.
  const [affordable = []] = inChunksBySize(binary, ({ bytes }) => bytes, MAX_BINARY_BYTES)
  return [...small.filter(({ name }) => TEXT_FILE_PATTERN.test(name)), ...affordable]
}

/** Reads these files, and returns their contents by path. */
const readContents = async (run: DiskShell, root: string, files: readonly ListedFile[]) => {
  const contents = new Map<string, Buffer>()
  for (const part of inChunksBySize(files, ({ bytes }) => bytes, EXEC_LIMITS.bytes, EXEC_LIMITS.files)) {
    const {
      code,
      stdout: joined,
      stderr,
    } = await run(['sh', '-c', READ_SCRIPT, 'kdr', root, ...part.map(({ path }) => path)])
    const total = sumBy(part, ({ bytes }) => bytes)
    if (code !== 0 || joined.length !== total)
      throw unreachableError(stderr.trim() || `a file in ${root} changed while kdr read it`)

    let position = 0
    for (const { path, bytes } of part) {
      contents.set(path, joined.subarray(position, position + bytes))
      position += bytes
    }
  }
  return contents
}

/**
 * Parses one log directory from the output of `LIST_SCRIPT`, and reads its small files. `root` is where the shell finds
 * the node's `path`.
 */
const readListedDir = async (run: DiskShell, root: string, path: string, listing: string): Promise<LogDirFiles> => {
  const [dir = '', ...lines] = listing.split('\n')
  const listed = lines.flatMap((line): ListedFile[] => {
    const [, bytes, file] = /^\s*(\d+) (\.\/.+)$/.exec(line) ?? []
    return file === undefined ? [] : [{ path: file, name: posix.basename(file), bytes: Number(bytes) }]
  })
  const contents = await readContents(run, root, selectFilesToRead(listed))
  const byFolder = Map.groupBy(listed, (file) => posix.dirname(file.path))
  const listFiles = (folder: string): readonly DataFile[] =>
    (byFolder.get(folder) ?? []).map(({ path: file, ...rest }) => ({ ...rest, content: contents.get(file) ?? null }))
  const folders = lines.flatMap((line) => (line.startsWith('/') ? [line.slice(1)] : []))

  return {
    path: posix.join(path, dir),
    files: listFiles(dir),
    folders: folders.map((folder) => ({ name: posix.basename(folder), files: listFiles(folder) })),
  }
}

/**
 * Returns the files of the log directories at or directly below these paths, with the contents of the small ones.
 * Throws `data-unreachable`, and the errors of `run`.
 */
export const readDataFilesByShell = async (
  run: DiskShell,
  paths: readonly string[],
  resolve: ShellPathResolver = (path) => path,
): Promise<readonly LogDirFiles[]> => {
  const dirs: LogDirFiles[] = []
  for (const path of paths) {
    const root = await resolve(path)
    const { code, stdout, stderr } = await run(['sh', '-c', LIST_SCRIPT, 'kdr', root])
    const text = stdout.toString('utf8')
    if (code !== 0 || !/(?:^|\n)end\n$/.test(text))
      throw unreachableError(`cannot list the files in ${path}: ${stderr.trim() || `exit ${code}`}`)
    for (const listing of text.split(/^@/m).slice(1)) dirs.push(await readListedDir(run, root, path, listing))
  }
  return dirs
}

/**
 * Creates a new numbered folder below $2 for files that are moved aside, and prints its path. Kafka 2.8 opens $2 as if
 * it were a partition, so $2 gets the owner of Kafka's files.
 */
export const CREATE_KEPT_DIR_SCRIPT = `
cd "$1" && k=$2 && mkdir -p "$k" || exit 1
# shellcheck disable=SC2046 # The columns become the arguments.
set -- $(ls -ldn meta.properties 2> /dev/null || ls -ldn .)
chown "$3:$4" "$k" 2> /dev/null
n=1; while [ -e "$k/kept-$n" ]; do n=$((n + 1)); done
mkdir "$k/kept-$n" && echo "$k/kept-$n"
`

/**
 * Moves the named entries into the folder $2, each with one rename, and skips those that are already gone. Only root
 * may move lost+found, so other users remove it instead if it is empty.
 */
const MOVE_SCRIPT = `
cd "$1" || exit 1
to=$2; shift 2
for f in "$@"; do
  [ -e "./$f" ] || [ -L "./$f" ] || continue
  case $f in */*) mkdir -p "$to/\${f%/*}" || exit 1 ;; esac
  mv "./$f" "$to/$f" || { [ "$f" = lost+found ] && rmdir ./lost+found; } || exit 1
done
`

/**
 * Moves a node's data into the folder $2. The files that mark a directory as used go last, so that a half-moved
 * directory never counts as empty.
 */
const MOVE_ALL_SCRIPT = `
cd "$1" || exit 1
to=$2
move() { [ ! -e "./$1" ] && [ ! -L "./$1" ] || mv "./$1" "$to/$1" || exit 1; }
for f in * .[!.]*; do
  case $f in ${OLD_DISK_PREFIX}* | lost+found | myid | version-2 | .lock | meta.properties) ;; *) move "$f" ;; esac
done
move version-2; move .lock; move meta.properties
`

/**
 * Moves entries of log directories aside, and returns the folders that now have them. Throws `data-unreachable`, and
 * the errors of `run`.
 */
export const moveAsideByShell = async (
  run: DiskShell,
  entries: readonly LogDirEntries[],
  resolve: ShellPathResolver = (path) => path,
): Promise<readonly string[]> => {
  const kept: string[] = []
  for (const { dir, names, keptIn = KEPT_FILES_DIR, everything } of entries) {
    const root = await resolve(dir)
    const runScript = async (script: string, args: readonly string[]): Promise<string> => {
      const { code, stdout, stderr } = await run(['sh', '-c', script, 'kdr', root, ...args])
      if (code === 0) return stdout.toString('utf8').trim()
      throw new KdrError(`cannot move files in ${dir}: ${stderr.trim() || `exit ${code}`}`, {
        code: 'data-unreachable',
        hint: `move these out of ${dir} yourself, then run the same command again: ${everything ? 'all files and folders' : names.join(', ')}`,
      })
    }
    const folder = await runScript(CREATE_KEPT_DIR_SCRIPT, [keptIn])
    for (const part of inChunks(names, EXEC_LIMITS.files)) await runScript(MOVE_SCRIPT, [folder, ...part])
    if (everything) await runScript(MOVE_ALL_SCRIPT, [folder])
    kept.push(posix.join(dir, folder))
  }
  return kept
}

export const dataUnreachableError = (text: string): KdrError => new KdrError(text, { code: 'data-unreachable' })

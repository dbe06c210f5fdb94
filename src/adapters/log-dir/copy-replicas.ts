// Copies the folders of partitions from one stopped broker to another, through two shells that reach their disks. For
// each log directory of the target, it works in this order:
//
// 1. Check that there is enough free space.
// 2. Copy a group of folders into a staging folder. The bytes pass through kdr, which checks every batch.
// 3. Stage the new checkpoint files, and check that both brokers are still stopped.
// 4. Swap: move the old folders aside, where they are kept, and rename the complete copies into their place.
//
// `copied-state.ts` says which files are copied, and what else changes in the log directory.
import { createHash, randomUUID } from 'node:crypto'
import { posix } from 'node:path'
import { inChunks, inChunksBySize, sumBy } from '../../collections.ts'
import { buildOwnKeptDir, KEPT_FILES_DIR, type LogDirEntries } from '../../model/damaged-files/formats.ts'
import { isDiskFull, type ReplicaCopyFailure, type ReplicaFolder } from '../../model/disks.ts'
import type { ReplicaCopyRequest, ReplicaCopyResult } from '../../ports/platform.ts'
import { formatBytes, GIB, hours, MIB, seconds } from '../../units.ts'
import {
  type Checkpoints,
  CLEANER_OFFSET_FILE,
  isCopiedFile,
  parseFutureFolder,
  planCheckpoints,
  SOURCE_CHECKPOINTS,
  TARGET_CHECKPOINTS,
} from './copied-state.ts'
import { CREATE_KEPT_DIR_SCRIPT, dataUnreachableError, moveAsideByShell } from './data-files.ts'
import { type FileByteRange, RANGE_FUNCTION, readRangeBatch } from './file-ranges.ts'
import { HIGH_WATERMARK_FILE, parseOffsetCheckpoint } from './replicas.ts'
import { SEGMENT_FILE_PATTERN, type SegmentBatch, SegmentScanner } from './segments.ts'
import { type DiskShell, parseDfLine } from './shell.ts'

export interface BrokerDisks {
  readonly run: DiskShell
  /** The broker's data paths, as the shell sees them. The log directories are at or directly below these paths. */
  readonly paths: readonly string[]
  /** True if the shell runs as the broker's user, who may not be the owner of the existing files. */
  readonly runsAsBroker?: boolean
}

interface TargetDisks extends BrokerDisks {
  /** Throws if one of the two brokers has started. */
  readonly requireStopped: () => Promise<unknown>
}

/** How long a pod or container that mounts the disks for a copy may live. */
export const REPLICA_COPY_LIFETIME_MS = hours(12)
/** The most that one shell command transfers, because its command line and output are limited. */
const EXEC_LIMITS = { bytes: 8 * MIB, files: 100 }
/** The size of a group of folders that are swapped together. If kdr is killed, it copies only the last group again. */
const GROUP_LIMITS = { bytes: GIB, folders: 100 }

/** Runs the script in `dir`. */
const runIn = async (run: DiskShell, dir: string, script: string, args: readonly string[] = [], input?: Buffer) => {
  const scriptInDir = `export LC_ALL=C; cd "$1" && shift || exit 1\n${script}`
  const { code, stdout, stderr } = await run(['sh', '-c', scriptInDir, 'kdr', dir, ...args], input)
  if (code !== 0) throw dataUnreachableError(`in ${dir}: ${stderr.trim().split('\n')[0] || `exit ${code}`}`)
  return stdout.toString('utf8')
}

/**
 * Lists the log directories. For each, it prints `@` and its path, then the `ls` line of its meta.properties, then `/`
 * and the name of each folder, then `h` and each partition in its high watermark checkpoint.
 */
const LIST_DIRS_SCRIPT = `
for l in . ./*; do
  [ -f "$l/meta.properties" ] || continue
  echo "@$l"; ls -ldnL "$l/meta.properties" || exit 1
  for p in "$l"/*-*; do [ ! -d "$p" ] || echo "/\${p##*/}"; done
  [ ! -f "$l/${HIGH_WATERMARK_FILE}" ] || while read -r t p _; do echo "h$t-$p"; done < "$l/${HIGH_WATERMARK_FILE}"
done
`

interface ListedLogDir {
  readonly path: string
  /** The broker's `uid:gid`. This and `umask` are derived from the owner and mode of its meta.properties. */
  readonly owner: string
  readonly umask: string
  /** The lines that `LIST_DIRS_SCRIPT` has printed: `/orders-0` for a folder, `horders-0` for a checkpoint entry. */
  readonly lines: ReadonlySet<string>
}

/** The umask digit for the permissions of a group or of others, as `ls` shows them. Anything else gives 7. */
const UMASK_DIGITS: Readonly<Record<string, number>> = { rw: 0, 'r-': 2 }

const listLogDirFolders = async ({ run, paths }: BrokerDisks): Promise<readonly ListedLogDir[]> => {
  const dirs: ListedLogDir[] = []
  for (const root of paths)
    for (const listing of (await runIn(run, root, LIST_DIRS_SCRIPT)).split(/^@/m).slice(1)) {
      const [dir = '', meta = '', ...lines] = listing.split('\n')
      const [mode = '', , uid, gid] = meta.split(/\s+/)
      const umask = `0${UMASK_DIGITS[mode.slice(4, 6)] ?? 7}${UMASK_DIGITS[mode.slice(7, 9)] ?? 7}`
      dirs.push({ path: posix.join(root, dir), owner: `${uid}:${gid}`, umask, lines: new Set(lines) })
    }
  return dirs
}

/**
 * Returns the log directory that has or had the partition, or else the first one. A copy must go there, because a
 * broker exits if two of its log directories have the same partition.
 */
const chooseLogDir = (dirs: readonly ListedLogDir[], name: string): ListedLogDir => {
  const dir =
    dirs.find(({ lines }) => lines.has(`/${name}`)) ?? dirs.find(({ lines }) => lines.has(`h${name}`)) ?? dirs[0]
  if (dir === undefined) throw dataUnreachableError(`kdr found no log directory for ${name}`)
  return dir
}

interface FolderFile {
  readonly folder: string
  readonly name: string
  readonly bytes: number
}

/** Lists files with their sizes. It uses `ls`, because BusyBox's `wc` would read each file. */
const LIST_FILES_SCRIPT = 'for p in "$@"; do echo "@$p"; ls -lnL "./$p/" || exit 1; done'

/** Returns the files to copy, grouped by folder and sorted by name. */
const listFolderFiles = async (run: DiskShell, dir: string, folders: readonly ReplicaFolder[]) => {
  const files: FolderFile[] = []
  for (const some of inChunks(folders, EXEC_LIMITS.files)) {
    const text = await runIn(
      run,
      dir,
      LIST_FILES_SCRIPT,
      some.map(({ name }) => name),
    )
    for (const [folder = '', ...lines] of text.split(/^@/m).map((listing) => listing.split('\n')))
      for (const line of lines) {
        const [, bytes, name] = /^-(?:\S+\s+){4}(\d+)\s+(?:\S+\s+){3}([\w.-]+)$/.exec(line) ?? []
        if (name !== undefined && isCopiedFile(name)) files.push({ folder, name, bytes: Number(bytes) })
      }
  }
  return Map.groupBy(files, ({ folder }) => folder)
}

/**
 * Creates a checker for the segments of one folder, which gets their bytes as they are copied. `findFailure` then
 * reports if the valid records end too early, or differ from those of the replica that the copy replaces.
 */
const createLogCheck = ({ name, end, replaces }: ReplicaFolder, files: readonly FolderFile[]) => {
  let divergesAt: number | null = null

  // `replaces` is the last valid batch of the target's old log. If the source has that offset in the same leader epoch,
  // it must have the same batch there. The log cleaner changes a batch's checksum, but not its end.
  const compareWithReplaced = (batch: SegmentBatch): void => {
    if (replaces?.epoch !== batch.epoch || batch.base >= replaces.end || batch.end < replaces.end) return
    if (batch.end !== replaces.end || (batch.crc !== replaces.crc && !batch.isCompacted)) divergesAt = replaces.end - 1
  }

  const segments = files.filter((file) => SEGMENT_FILE_PATTERN.test(file.name))
  const scanners = new Map(
    segments.map((file) => [file, new SegmentScanner(`${name}/${file.name}`, file.bytes, compareWithReplaced)]),
  )
  const lastSegment = segments.at(-1)

  const findFailure = (): ReplicaCopyFailure | null => {
    if (divergesAt !== null)
      return { name, diverged: true, why: `the logs differ at offset ${divergesAt}, in the same leader epoch` }

    // Kafka cuts a log off at its first damage, so the copy ends in the first damaged segment, if there is one.
    const endingSegment = segments.find((file) => !scanners.get(file)?.isWhole) ?? lastSegment
    const { lastValidBatch, unread } = (endingSegment && scanners.get(endingSegment)?.end) ?? {}
    if (unread !== undefined) return { name, diverged: false, why: unread }
    // A segment without a valid batch ends at its base offset, which is its name.
    const validEnd = lastValidBatch?.end ?? Number.parseInt(endingSegment?.name ?? '0', 10)
    if (endingSegment !== undefined && validEnd === end) return null

    const why = `the valid records of the source end at offset ${validEnd}, not at ${end}`
    return {
      name,
      diverged: false,
      why,
      ...(endingSegment === lastSegment && lastValidBatch && { sourceEndsWith: lastValidBatch }),
    }
  }

  return { add: (file: FolderFile, content: Buffer) => scanners.get(file)?.add(content), lastSegment, findFailure }
}

/** Reads these checkpoint files of a log directory. A missing file has no offsets, and an unreadable one throws. */
const readCheckpointFiles = async (run: DiskShell, dir: string, files: readonly string[]): Promise<Checkpoints> => {
  const text = await runIn(
    run,
    dir,
    'for f in "$@"; do printf "\\n/"; [ ! -e "$f" ] || cat "$f" || exit 1; done',
    files,
  )
  const contents = text.split('\n/').slice(1)
  return new Map(files.map((file, at) => [file, parseOffsetCheckpoint(contents[at] ?? null)]))
}

interface SourceFolder extends ReplicaFolder {
  readonly dir: string
  readonly checkpoints: Checkpoints
  readonly files: readonly FolderFile[]
  readonly bytes: number
  readonly check: ReturnType<typeof createLogCheck>
}

const listSourceFolders = async (source: BrokerDisks, folders: readonly ReplicaFolder[]) => {
  const dirs = await listLogDirFolders(source)
  const sourceFolders: SourceFolder[] = []
  for (const [dir, inDir] of Map.groupBy(folders, ({ name }) => chooseLogDir(dirs, name).path)) {
    const byFolder = await listFolderFiles(source.run, dir, inDir)
    const checkpoints = await readCheckpointFiles(source.run, dir, SOURCE_CHECKPOINTS)
    for (const folder of inDir) {
      const files = byFolder.get(folder.name) ?? []
      sourceFolders.push({
        ...folder,
        dir,
        checkpoints,
        files,
        bytes: sumBy(files, ({ bytes }) => bytes),
        check: createLogCheck(folder, files),
      })
    }
  }
  return sourceFolders
}

/**
 * One log directory of the target. The copies are written to its folder `staging`, and the old folders are moved to
 * `kept`. Both paths are relative to the log directory.
 */
interface CopyDestination extends ListedLogDir, TargetDisks {
  readonly staging: string
  readonly kept: string
  /** All log directories of the broker, with this one. */
  readonly dirs: readonly ListedLogDir[]
}

/**
 * Deletes old staging folders, and prints the free space. The shell of a killed kdr may still be swapping folders, so
 * each staging folder is renamed first. That keeps such a shell from installing a half-deleted copy.
 */
const CLEAN_SCRIPT = `
for s in "$1"/incoming-*; do [ ! -d "$s" ] || { mv "$s" "$s-" && rm -rf "$s-"; } || exit 1; done
df -Pk . || true
`

/**
 * Appends the parts of its input to the named files. `head` reads exactly $2 bytes, because kdr cannot close the input
 * without losing the answer. $3 is the input's checksum; without `sha256sum`, only its length is checked.
 */
const APPEND_SCRIPT = `${RANGE_FUNCTION}
umask "$1"; { [ "$2" = 0 ] || head -c "$2"; } > .input || exit 1
if command -v sha256sum > /dev/null; then s=$(sha256sum < .input); [ "\${s%% *}" = "$3" ]; else [ "$(wc -c < .input)" -eq "$2" ]; fi ||
  { echo 'the copy differs from the bytes that kdr sent' >&2; exit 1; }
shift 3; at=0
while [ "$#" -gt 1 ]; do range .input "$at" "$2" >> "./$1" || exit 1; at=$((at + $2)); shift 2; done
`

const appendToStaged = async (to: CopyDestination, parts: readonly (readonly [path: string, content: Buffer])[]) => {
  const input = Buffer.concat(parts.map(([, content]) => content))
  const checksum = createHash('sha256').update(input).digest('hex')
  const args = parts.flatMap(([path, content]) => [path, `${content.length}`])
  await runIn(
    to.run,
    `${to.path}/${to.staging}`,
    APPEND_SCRIPT,
    [to.umask, `${input.length}`, checksum, ...args],
    input,
  )
}

function* splitIntoRanges(folders: readonly SourceFolder[]) {
  // An empty file gets one empty range, so that it is created too.
  for (const { dir, files, check } of folders)
    for (const file of files)
      for (let from = 0; from === 0 || from < file.bytes; from += EXEC_LIMITS.bytes) {
        const bytes = Math.min(EXEC_LIMITS.bytes, file.bytes - from)
        const range: FileByteRange = { path: `${dir}/${file.folder}/${file.name}`, from, bytes }
        yield { ...range, file, check }
      }
}

/** Copies the folders into the staging folder, feeds each folder's `check`, and compares the sizes afterwards. */
const stageFolders = async (
  source: DiskShell,
  to: CopyDestination,
  folders: readonly SourceFolder[],
  onBytes: (bytes: number) => void,
): Promise<void> => {
  const create = 'umask "$1" && mkdir -p "$2" && cd "$2" && shift 2 && mkdir -- "$@"'
  await runIn(to.run, to.path, create, [to.umask, to.staging, ...folders.map(({ name }) => name)])

  for (const ranges of inChunksBySize(
    splitIntoRanges(folders),
    ({ bytes }) => bytes,
    EXEC_LIMITS.bytes,
    EXEC_LIMITS.files,
  )) {
    const contents = await readRangeBatch(source, ranges)
    const parts = ranges.map(({ file, check }, at) => {
      const content = contents[at] ?? Buffer.alloc(0)
      check.add(file, content)
      return [`${file.folder}/${file.name}`, content] as const
    })
    await appendToStaged(to, parts)
    onBytes(sumBy(ranges, ({ bytes }) => bytes))
  }

  const staged = await listFolderFiles(to.run, `${to.path}/${to.staging}`, folders)
  const wrongSize = folders.find(({ name, bytes }) => sumBy(staged.get(name) ?? [], (file) => file.bytes) !== bytes)
  if (wrongSize !== undefined)
    throw dataUnreachableError(`the copy of ${wrongSize.name} in ${to.path} has another size than its source`)
}

/** Prints the folders whose staged copy has another topic id. */
const OTHER_TOPICS_SCRIPT = `
new=$1; shift
for p in "$@"; do
  f=$p/partition.metadata
  [ ! -s "./$f" ] || [ ! -s "$new/$f" ] || [ "$(cat "./$f")" = "$(cat "$new/$f")" ] || echo "$p"
done
`

/** Stages the checkpoint files that change. Returns pairs of a staged file and the path that it will get. */
const stageCheckpoints = async (to: CopyDestination, folders: readonly SourceFolder[]): Promise<readonly string[]> => {
  const names = folders.map(({ name }) => name)
  const otherTopics = (await runIn(to.run, to.path, OTHER_TOPICS_SCRIPT, [to.staging, ...names])).split('\n')
  const copied = folders.map(({ name, end, checkpoints: source }) => ({
    name,
    end,
    source,
    replacesOtherTopic: otherTopics.includes(name),
  }))

  const pairs: string[] = []
  for (const [at, { path }] of to.dirs.entries()) {
    const before = await readCheckpointFiles(
      to.run,
      path,
      path === to.path ? TARGET_CHECKPOINTS : [CLEANER_OFFSET_FILE],
    )
    for (const { file, text } of planCheckpoints(before, copied)) {
      // The file of another log directory gets a number, because all of them are staged in one folder.
      const staged = path === to.path ? file : `${file}.${at}`
      await appendToStaged(to, [[staged, Buffer.from(text)]])
      pairs.push(staged, `${path}/${file}`)
    }
  }
  return pairs
}

/**
 * Prints when each file was last changed. Without `stat` it prints nothing, and older segments keep the time of the
 * copy.
 */
const LIST_TIMES_SCRIPT = `stat -Lc '%Y %n' -- "$@" 2> /dev/null || true`
const TOUCH_SCRIPT = 'while [ "$#" -gt 1 ]; do TZ=UTC0 touch -c -t "$2" "./$1"; shift 2; done'

/**
 * Gives the staged segments the modification times of their sources. Retention may go by these times, and kdr uses the
 * time of each last segment when it compares disks.
 */
const keepSegmentTimes = async (source: DiskShell, to: CopyDestination, folders: readonly SourceFolder[]) => {
  const times = new Map<string, number>()
  for (const [dir, inDir] of Map.groupBy(folders, (folder) => folder.dir)) {
    const segments = inDir.flatMap(({ files }) => files).filter(({ name }) => SEGMENT_FILE_PATTERN.test(name))
    for (const some of inChunks(segments, EXEC_LIMITS.files)) {
      const text = await runIn(
        source,
        dir,
        LIST_TIMES_SCRIPT,
        some.map(({ folder, name }) => `${folder}/${name}`),
      )
      for (const [, time, path = ''] of text.matchAll(/^(\d+) (\S+)$/gm)) times.set(path, seconds(Number(time)))
    }
  }

  // The last segment gets the time that kdr had read before the copy, which is known even where the source has no
  // `stat`.
  for (const { name, modifiedAt, check } of folders)
    if (modifiedAt !== null && check.lastSegment !== undefined)
      times.set(`${name}/${check.lastSegment.name}`, modifiedAt)

  for (const some of inChunks([...times], EXEC_LIMITS.files)) {
    const args = some.flatMap(([path, time]) => [path, formatTouchTime(time)])
    await runIn(to.run, `${to.path}/${to.staging}`, TOUCH_SCRIPT, args)
  }
}

/** Hands the staged files to the broker's user, and syncs them to disk if the image has `sync`. */
const FINISH_SCRIPT = `
chown -R "$1" . || [ "$2" = true ] || [ "$(id -u)" = "\${1%:*}" ] || exit 1
! command -v sync > /dev/null || sync ./* ./*/* 2> /dev/null || sync
`

/** Formats a time for `touch -t`, such as `202501311200.59`. */
const formatTouchTime = (time: number): string =>
  new Date(time).toISOString().slice(0, 19).replace(/\D/g, '').replace(/\d\d$/, '.$&')

/**
 * Moves the staged checkpoints and folders into place. POSIX cannot exchange two folders, so each takes two renames,
 * and the script goes on even if kdr is killed. If the machine dies between the renames, the folder is missing, and the
 * next run copies it again.
 *
 * The checkpoints go first, because a later run would not correct them for a folder that is complete. A checkpoint may
 * be on another disk, so it is first moved beside its target, and then renamed atomically.
 */
const SWAP_SCRIPT = `
trap '' HUP INT TERM PIPE
new=$1; kept=$2; shift 2
while [ "$1" != / ]; do
  [ ! -f "$2" ] || [ -e "$kept/$1" ] || cat "$2" > "$kept/$1" || exit 1
  mv -f "$new/$1" "$2.kdr" || exit 1
  sync "$2.kdr" 2> /dev/null
  mv -f "$2.kdr" "$2" || exit 1
  sync "\${2%/*}" 2> /dev/null
  shift 2
done
shift
for p in "$@"; do
  [ ! -e "./$p" ] || mv "./$p" "$kept/" || exit 1
  mv "$new/$p" . || { mv "$kept/$p" .; exit 1; }
done
sync . "$kept" 2> /dev/null || true
`

/** Returns the folder for files that are moved aside. Its name must differ between the log directories of a broker. */
const chooseKeptDir = (dirs: readonly ListedLogDir[], { path }: ListedLogDir): string =>
  dirs.length > 1 ? buildOwnKeptDir(path) : KEPT_FILES_DIR

/** Returns the `-future` folders of these partitions in all log directories, so that they can be moved aside. */
const listFutureFolders = ({ dirs }: CopyDestination, partitions: readonly string[]): readonly LogDirEntries[] =>
  dirs.flatMap((dir) => {
    const folders = [...dir.lines].flatMap((line) => (line.startsWith('/') ? [line.slice(1)] : []))
    const names = folders.filter((name) => partitions.includes(parseFutureFolder(name) ?? ''))
    return names.length === 0 ? [] : [{ dir: dir.path, names, keptIn: chooseKeptDir(dirs, dir) }]
  })

/** Puts the staged folders in place of the old ones. Returns the folders to which it has moved `-future` replicas. */
const swapFolders = async (to: CopyDestination, folders: readonly SourceFolder[]): Promise<readonly string[]> => {
  const names = folders.map(({ name }) => name)
  const checkpoints = await stageCheckpoints(to, folders)
  await runIn(to.run, `${to.path}/${to.staging}`, FINISH_SCRIPT, [to.owner, `${to.runsAsBroker === true}`])

  await to.requireStopped()
  const kept = await moveAsideByShell(to.run, listFutureFolders(to, names))
  // The `/` tells the script where the checkpoints end and the folders begin.
  await runIn(to.run, to.path, SWAP_SCRIPT, [to.staging, to.kept, ...checkpoints, '/', ...names])
  return kept
}

/** Prepares a log directory for `bytes` of copies. Throws `data-unreachable` if they would fill its disk. */
const openDestination = async (target: TargetDisks, dir: ListedLogDir, keptIn: string, bytes: number) => {
  const { totalBytes, usableBytes } = parseDfLine(await runIn(target.run, dir.path, CLEAN_SCRIPT, [keptIn]))
  if (usableBytes !== null && isDiskFull(usableBytes - bytes, totalBytes))
    throw dataUnreachableError(
      `${dir.path} has ${formatBytes(usableBytes)} free, too little for ${formatBytes(bytes)} of copies`,
    )
  const kept = (await runIn(target.run, dir.path, CREATE_KEPT_DIR_SCRIPT, ['.', keptIn])).trim()
  return { ...target, ...dir, kept, staging: `${keptIn}/incoming-${randomUUID()}` }
}

/**
 * Copies the folders as the header of this file describes, and returns where the old ones are kept and which copies
 * failed. Throws `data-unreachable`, and the errors of the shells and of `requireStopped`. Folders that were swapped
 * before such an error stay in place.
 */
export const copyReplicasByShell = async (
  source: BrokerDisks,
  target: TargetDisks,
  { folders, onProgress }: Pick<ReplicaCopyRequest, 'folders' | 'onProgress'>,
): Promise<ReplicaCopyResult> => {
  await target.requireStopped()
  const [sourceFolders, dirs] = [await listSourceFolders(source, folders), await listLogDirFolders(target)]
  const progress = { folders: 0, bytesLeft: sumBy(sourceFolders, ({ bytes }) => bytes) }

  const onBytes = (bytes: number): void => {
    progress.bytesLeft -= bytes
    onProgress(progress)
  }

  const result = { kept: [] as string[], failures: [] as ReplicaCopyFailure[] }
  for (const [dir, inDir] of Map.groupBy(sourceFolders, ({ name }) => chooseLogDir(dirs, name))) {
    const [keptIn, size] = [chooseKeptDir(dirs, dir), sumBy(inDir, ({ bytes }) => bytes)]
    const to = { ...(await openDestination(target, dir, keptIn, size)), dirs }
    try {
      for (const group of inChunksBySize(inDir, ({ bytes }) => bytes, GROUP_LIMITS.bytes, GROUP_LIMITS.folders)) {
        await stageFolders(source.run, to, group, onBytes)
        const valid = group.filter(({ check }) => check.findFailure() === null)
        result.failures.push(...group.flatMap(({ check }) => check.findFailure() ?? []))
        await keepSegmentTimes(source.run, to, valid)
        if (valid.length > 0) result.kept.push(...(await swapFolders(to, valid)))
        progress.folders += group.length
      }
    } finally {
      await runIn(to.run, to.path, CLEAN_SCRIPT, [keptIn]).catch(() => undefined)
    }
    result.kept.push(`${to.path}/${to.kept}`)
  }
  return result
}

// Installs a file or a folder in a data directory of a stopped node, either on this machine or through a shell. Each
// entry is written under a temporary name and then renamed, so it appears complete or not at all. The entry that it
// replaces is kept under another name.
import { createHash } from 'node:crypto'
import { chown, mkdir, open, rename, rm, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { compact, unique } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import type { NodeFile } from '../../model/disks.ts'
import type { DiskShell } from './shell.ts'

export interface InstallEntry {
  readonly dir: string
  readonly name: string
  /** The temporary name under which the entry is written. */
  readonly staging: string
  /** The path in `dir` to which the replaced entry is moved. A free number is appended to it. */
  readonly kept: string
  /** The entry gets the owner of the first of these paths that exists, or else the owner of `dir`. */
  readonly ownerOf: readonly string[]
  /** A file, or the files of a folder. */
  readonly content: Buffer | readonly NodeFile[]
}

/**
 * Installs the entries in order. Returns the paths at which the replaced entries are kept, or null if there were none.
 */
export type FileInstaller = (entries: readonly InstallEntry[]) => Promise<string | null>

export interface FileOwner {
  readonly uid: number
  readonly gid: number
}

const listStagedFiles = ({ dir, staging, content }: InstallEntry): readonly NodeFile[] =>
  Buffer.isBuffer(content)
    ? [{ name: `${dir}/${staging}`, content }]
    : content.map((file) => ({ ...file, name: `${dir}/${staging}/${file.name}` }))

/** Writes a new file, and syncs it to disk. If `content` is null, it only syncs the existing file or folder. */
const writeAndSync = async (path: string, content: Buffer | null): Promise<void> => {
  const handle = await open(path, content === null ? 'r' : 'wx', 0o640)
  try {
    if (content !== null) await handle.writeFile(content)
    await handle.sync()
  } finally {
    await handle.close()
  }
}

const statOrNull = (path: string) => stat(path).catch(() => null)

/** Returns the first free numbered path for the replaced entry, and creates the folder above it. */
const prepareKeptPath = async ({ dir, kept }: InstallEntry, { uid, gid }: FileOwner): Promise<string> => {
  const stem = join(dir, kept)
  if ((await mkdir(dirname(stem), { recursive: true })) !== undefined) await chown(dirname(stem), uid, gid)
  for (let count = 1; ; count += 1) if ((await statOrNull(`${stem}${count}`)) === null) return `${stem}${count}`
}

const findFileOwner = async ({ dir, ownerOf }: InstallEntry): Promise<FileOwner> =>
  compact(await Promise.all(ownerOf.map(statOrNull)))[0] ?? stat(dir)

const installEntry = async (entry: InstallEntry, runsAs: FileOwner | null): Promise<string | null> => {
  const { dir, name, staging, content } = entry
  const isNewDir = (await mkdir(dir, { recursive: true })) !== undefined
  const { uid, gid } = runsAs ?? (await findFileOwner(entry))
  if (isNewDir) await chown(dir, uid, gid)

  const [target, staged] = [join(dir, name), join(dir, staging)]
  await rm(staged, { recursive: true, force: true })
  if (!Buffer.isBuffer(content)) await mkdir(staged, { mode: 0o750 })
  for (const file of listStagedFiles(entry)) {
    await writeAndSync(file.name, file.content)
    await chown(file.name, uid, gid)
  }

  await chown(staged, uid, gid)
  await writeAndSync(staged, null)

  const kept = (await statOrNull(target)) === null ? null : await prepareKeptPath(entry, { uid, gid })
  if (kept !== null) await rename(target, kept)
  await rename(staged, target)
  await writeAndSync(dir, null)
  return kept
}

/** Creates an installer for this machine. `runsAs` is the user that the server runs as, if that is known. */
export const createLocalInstaller =
  (runsAs: FileOwner | null = null): FileInstaller =>
  async (entries) => {
    const kept: (string | null)[] = []
    for (const entry of entries) kept.push(await installEntry(entry, runsAs))
    return compact(kept).join(', ') || null
  }

// The code below installs entries through a shell.

const writeFailedError = (text: string): KdrError =>
  new KdrError(text, {
    code: 'data-unreachable',
    hint: 'check that the disk has free space and that kdr may write to it, then run the same command again',
  })

/**
 * Prepares the directory and the staging path. The folders above the directory are made accessible to all users,
 * because the server's user must pass through them.
 */
const PREPARE_SCRIPT = `
umask 022; mkdir -p "$(dirname "$1")" || exit 1
umask 027; mkdir -p "$1" && rm -rf "\${1:?}/\${2:?}" && { [ "$3" = file ] || mkdir "$1/$2"; }
`
/**
 * Writes the input to the file $1, and prints its checksum. `head` reads exactly $2 bytes, because kdr cannot close the
 * input without losing the answer.
 */
const WRITE_SCRIPT = 'umask 027; head -c "$2" | dd of="$1" bs=65536 conv=fsync 2> /dev/null && sha256sum < "$1"'
/**
 * Hands files that root has written to the server's user. It does the same for their directory if that belongs to root,
 * as it does on a new mount.
 */
const CHOWN_SCRIPT = `
new=$1; user=$2; shift 2; o=
for f in "$@"; do [ -n "$o" ] || o=$(stat -Lc %u:%g "$f" 2> /dev/null); done
case $o in 0:*) [ -z "$user" ] || { o=$user; chown "$o" "$(dirname "$new")" || exit 1; } ;; esac
chown -R "$o" "$new"
`
/**
 * Moves the old entry aside, and renames the new one into its place. In a small image without `sync`, the renames reach
 * the disk when the volume is unmounted.
 */
const COMMIT_SCRIPT = `
n=1; while [ -e "$1/$4$n" ]; do n=$((n + 1)); done
if [ -e "$1/$2" ]; then mkdir -p "$(dirname "$1/$4")" && mv "$1/$2" "$1/$4$n" || exit 1; echo "$1/$4$n"; fi
mv "$1/$3" "$1/$2" || exit 1
if command -v sync > /dev/null; then sync; fi
`

const runScriptOrThrow = async (
  run: DiskShell,
  script: string,
  args: readonly string[],
  input?: Buffer,
): Promise<string> => {
  const { code, stdout, stderr } = await run(['sh', '-c', script, 'kdr', ...args], input)
  if (code !== 0) throw writeFailedError(`cannot write the copy: ${stderr.trim() || `exit ${code}`}`)
  return stdout.toString('utf8').trim()
}

const writeVerified = async (run: DiskShell, { name: path, content }: NodeFile): Promise<void> => {
  const checksum = await runScriptOrThrow(run, WRITE_SCRIPT, [path, String(content.length)], content)
  const expected = createHash('sha256').update(content).digest('hex')
  if (!checksum.startsWith(expected))
    throw writeFailedError(`${path} differs from the copy that kdr sent: ${checksum || 'no checksum'}`)
}

/**
 * Creates an installer that works through a shell, and throws `data-unreachable` if it fails. Pass `root` if the shell
 * runs as root, with the server's user in `runsAs`, or '' if that is not known.
 */
export const createShellInstaller =
  (run: DiskShell, root: { readonly runsAs: string } | null = null): FileInstaller =>
  async (entries) => {
    for (const entry of entries) {
      const { dir, staging, content, ownerOf } = entry
      await runScriptOrThrow(run, PREPARE_SCRIPT, [dir, staging, Buffer.isBuffer(content) ? 'file' : 'folder'])
      for (const file of listStagedFiles(entry)) await writeVerified(run, file)
      if (root !== null) await runScriptOrThrow(run, CHOWN_SCRIPT, [`${dir}/${staging}`, root.runsAs, ...ownerOf, dir])
    }

    // The entries are renamed only after all of them are written, so a failed write replaces nothing.
    const kept: string[] = []
    for (const entry of entries)
      kept.push(await runScriptOrThrow(run, COMMIT_SCRIPT, [entry.dir, entry.name, entry.staging, entry.kept]))
    return kept.filter(Boolean).join(', ') || null
  }

// The code below installs a copy of a ZooKeeper server's files.

interface ZkDataDirs {
  /** Snapshots and epochs (dataDir). */
  readonly data: string
  /** Transaction logs (dataLogDir), often the same. */
  readonly log: string
}

/**
 * Installs ZooKeeper's `version-2` folders. The snapshots go last, because the server has no data without them.
 *
 * In a container, the server runs as its image's user, but the volume may belong to root. So the files get the owner of
 * an existing `version-2` or `myid`, which that user has written.
 */
export const installZkData = (
  install: FileInstaller,
  { data, log }: ZkDataDirs,
  files: readonly NodeFile[],
): Promise<string | null> =>
  install(
    unique([log, data]).map((dir) => ({
      dir,
      name: 'version-2',
      staging: 'version-2.kdr-new',
      kept: 'version-2.kept-',
      ownerOf: [`${data}/version-2`, `${log}/version-2`, `${data}/myid`, data],
      content: files.filter(({ name }) => dir === (name.startsWith('log.') ? log : data)),
    })),
  )

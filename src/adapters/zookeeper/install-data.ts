// Installs a copy of a ZooKeeper server's files in its data folders: on this machine, or by a shell that reaches them.
// The copy appears whole under its name or not at all, and older files are kept beside it.
import { createHash } from 'node:crypto'
import { chown, mkdir, open, readdir, rename, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import type { ZooKeeperFile } from '../../model/zookeeper-data.ts'
import type { DiskShell } from '../log-dir/shell.ts'

interface ZkDataDirs {
  /** Snapshots and epochs (dataDir). */
  readonly data: string
  /** Transaction logs (dataLogDir), often the same. */
  readonly log: string
}

const STAGING_DIR = 'version-2.kdr-new'

const isTransactionLog = ({ name }: ZooKeeperFile): boolean => name.startsWith('log.')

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

const findFreeKeptName = async (folder: string): Promise<string> => {
  const taken = await readdir(folder)
  for (let count = 1; ; count += 1) if (!taken.includes(`version-2.kept-${count}`)) return `version-2.kept-${count}`
}

export interface ZkFileOwner {
  readonly uid: number
  readonly gid: number
}

/**
 * The owner of the server's newest files. A server in a container runs as its image's user, perhaps on a volume that
 * belongs to root and is open to all users. The server itself writes version-2, and its image `myid`. Without those,
 * the folder's owner.
 */
const findDataOwner = async ({ data, log }: ZkDataDirs): Promise<ZkFileOwner> => {
  for (const path of [join(data, 'version-2'), join(log, 'version-2'), join(data, 'myid')]) {
    const found = await statOrNull(path)
    if (found !== null) return found
  }
  return stat(data)
}

const installInFolder = async (
  folder: string,
  files: readonly ZooKeeperFile[],
  { uid, gid }: ZkFileOwner,
): Promise<string | null> => {
  const [target, fresh] = [join(folder, 'version-2'), join(folder, STAGING_DIR)]
  await rm(fresh, { recursive: true, force: true })
  await mkdir(fresh, { mode: 0o750 })
  for (const { name, content } of files) {
    await writeAndSync(join(fresh, name), content)
    await chown(join(fresh, name), uid, gid)
  }
  await chown(fresh, uid, gid)
  await writeAndSync(fresh, null)
  const kept = (await statOrNull(target)) === null ? null : await findFreeKeptName(folder)
  if (kept !== null) await rename(target, join(folder, kept))
  await rename(fresh, target)
  await writeAndSync(folder, null)
  return kept === null ? null : join(folder, kept)
}

/**
 * `runsAs`: the server's user, if known. Returns the path of the older files; null: there were none.
 * Places snapshots last: without them there is no data.
 */
export const installZkData = async (
  dirs: ZkDataDirs,
  files: readonly ZooKeeperFile[],
  runsAs: ZkFileOwner | null = null,
): Promise<string | null> => {
  const { data, log } = dirs
  for (const folder of [data, log]) await mkdir(folder, { recursive: true })
  const owner = runsAs ?? (await findDataOwner(dirs))
  if (data === log) return installInFolder(data, files, owner)
  const snapshots = files.filter((file) => !isTransactionLog(file))
  const keptLogs = await installInFolder(log, files.filter(isTransactionLog), owner)
  const keptSnapshots = await installInFolder(data, snapshots, owner)
  return compact([keptLogs, keptSnapshots]).join(', ') || null
}

// The same by a shell.

const writeFailedError = (text: string): KdrError =>
  new KdrError(text, {
    code: 'data-unreachable',
    hint: 'put the copy there yourself (folder version-2, beside myid), then run the same command again',
  })

const PREPARE_SCRIPT =
  'umask 027; for d in "$@"; ' +
  `do mkdir -p "$d" && rm -rf "$d/${STAGING_DIR}" && mkdir "$d/${STAGING_DIR}" || exit 1; done`
/** `head` stops after this many bytes: closing the input would end the connection before the answer. */
const WRITE_SCRIPT = 'umask 027; head -c "$2" | dd of="$1" bs=65536 conv=fsync 2> /dev/null && sha256sum < "$1"'
/** Small images lack `sync`: there, unmounting the volume writes the renamed files to disk. */
const COMMIT_SCRIPT = `
for d in "$@"; do
  n=1; while [ -e "$d/version-2.kept-$n" ]; do n=$((n + 1)); done
  if [ -e "$d/version-2" ]; then mv "$d/version-2" "$d/version-2.kept-$n" || exit 1; echo "$d/version-2.kept-$n"; fi
  mv "$d/${STAGING_DIR}" "$d/version-2" || exit 1
done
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

const writeVerified = async (run: DiskShell, path: string, content: Buffer): Promise<void> => {
  const checksum = await runScriptOrThrow(run, WRITE_SCRIPT, [path, String(content.length)], content)
  const expected = createHash('sha256').update(content).digest('hex')
  if (!checksum.startsWith(expected))
    throw writeFailedError(`${path} differs from the copy that kdr sent: ${checksum || 'no checksum'}`)
}

/**
 * A root shell must hand the files to the server's user: the owner of its older files, else of its myid, else of the
 * folder.
 */
const CHOWN_SCRIPT =
  'for d in "$@"; do o=; for f in "$d/version-2" "$d/myid" "$d"; ' +
  `do [ -n "$o" ] || o=$(stat -Lc %u:%g "$f" 2> /dev/null); done; chown -R "$o" "$d/${STAGING_DIR}" || exit 1; done`

/** Returns the paths of the older files; null: there were none. Throws `data-unreachable`. */
export const installZkDataByShell = async (
  run: DiskShell,
  dirs: ZkDataDirs,
  files: readonly ZooKeeperFile[],
  asRoot = false,
): Promise<string | null> => {
  const folders = [...new Set([dirs.log, dirs.data])]
  await runScriptOrThrow(run, PREPARE_SCRIPT, folders)
  for (const file of files)
    await writeVerified(
      run,
      `${isTransactionLog(file) ? dirs.log : dirs.data}/${STAGING_DIR}/${file.name}`,
      file.content,
    )
  if (asRoot) await runScriptOrThrow(run, CHOWN_SCRIPT, folders)
  const kept = await runScriptOrThrow(run, COMMIT_SCRIPT, folders)
  return kept === '' ? null : kept.split('\n').join(', ')
}

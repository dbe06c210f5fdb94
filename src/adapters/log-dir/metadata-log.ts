// Reads a node's copy of the KRaft metadata log, also while the node writes to it, and installs one on a stopped node.
// The files come from this machine, from a shell that reaches the disk, or from a tar.
import { readdir, readFile, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { compact } from '../../collections.ts'
import { errorMessage, hasCode, KdrError, onCode } from '../../errors.ts'
import { KEPT_FILES_DIR } from '../../model/damaged-files/formats.ts'
import { METADATA_LOG_DIR, type NodeFile } from '../../model/disks.ts'
import { parseServerProperties } from '../../model/formats/java-properties.ts'
import type { MetadataLogCopy, MetadataLogInstall, StorageIdentity } from '../../model/formats/metadata-log.ts'
import { MIB } from '../../units.ts'
import { createChunkCollector, type TarEntrySource } from '../system/tar.ts'
import type { FileInstaller, InstallEntry } from './install-files.ts'
import { encodeSealSegment, parseMetadataFiles, selectMetadataFiles } from './metadata-records.ts'
import type { DiskShell } from './shell.ts'

const META_PROPERTIES = 'meta.properties'
const QUORUM_STATE = 'quorum-state'

interface MetadataFileSize {
  readonly name: string
  readonly size: number
}

interface MetadataDirListing {
  /** The text of meta.properties; null: there is none. */
  readonly meta: string | null
  /** The files in the folder of the log. */
  readonly files: readonly MetadataFileSize[]
  /** Reads a file. The result is longer than the listed size if the node has appended to the file since. */
  readonly read: (file: MetadataFileSize) => Promise<Buffer>
}

export const listLocalMetadataDir = async (dir: string): Promise<MetadataDirListing> => {
  const folder = join(dir, METADATA_LOG_DIR)
  const names = await readdir(folder).catch(onCode([], 'ENOENT'))
  const measure = (name: string) =>
    stat(join(folder, name)).then(({ size }) => ({ name, size }), onCode(null, 'ENOENT'))
  return {
    meta: await readFile(join(dir, META_PROPERTIES), 'utf8').catch(onCode(null, 'ENOENT')),
    files: compact(await Promise.all(names.map(measure))),
    read: ({ name }) => readFile(join(folder, name)),
  }
}

/**
 * Prints the meta.properties and the log files of the directory $1. If $1 is not formatted, the script looks for the
 * log in the other arguments, and one level below them.
 */
const LIST_SCRIPT = `
d=$1; shift
[ -f "$d/${META_PROPERTIES}" ] || for r in "$@"; do
  for e in "$r/${METADATA_LOG_DIR}" "$r"/*/${METADATA_LOG_DIR}; do [ -d "$e" ] && { d=\${e%/*}; break 2; }; done
done
echo "@$d"
[ -e "$d" ] || exit 0
cd "$d" || exit 1
[ ! -e ${META_PROPERTIES} ] || { sed 's/^/+/' ${META_PROPERTIES} && echo; } || exit 1
[ ! -e ${METADATA_LOG_DIR} ] || LC_ALL=C ls -ln ${METADATA_LOG_DIR}/ || exit 1
`
const READ_SCRIPT = 'dd if="$1" bs=1048576 skip="$2" count="$3"'
/** Below the output limit of a command in a pod. */
const READ_CHUNK_MIB = 32

/** Lists the metadata log through a shell. If the directory `expected` is not formatted, it looks in `searched`. */
export const listMetadataDirByShell = async (
  run: DiskShell,
  expected: string,
  searched: readonly string[] = [],
): Promise<MetadataDirListing & { readonly dir: string }> => {
  const runScript = async (script: string, ...args: readonly string[]): Promise<Buffer> => {
    const { code, stdout, stderr } = await run(['sh', '-c', script, 'kdr', ...args])
    if (code !== 0) throw new Error(stderr.trim().split('\n')[0] || `exit ${code}`)
    return stdout
  }

  const lines = (await runScript(LIST_SCRIPT, expected, ...searched)).toString('utf8').split('\n')
  const linesWith = (mark: string) => lines.filter((line) => line.startsWith(mark)).map((line) => line.slice(1))
  const [dir = expected] = linesWith('@')

  const read = async ({ name, size }: MetadataFileSize): Promise<Buffer> => {
    const parts: Buffer[] = []
    for (let skippedMib = 0; skippedMib * MIB < size; skippedMib += READ_CHUNK_MIB)
      parts.push(
        await runScript(READ_SCRIPT, `${dir}/${METADATA_LOG_DIR}/${name}`, String(skippedMib), String(READ_CHUNK_MIB)),
      )
    return Buffer.concat(parts)
  }

  const files = linesWith('-').map((line) => {
    const columns = line.trim().split(/\s+/)
    return { name: columns.at(-1) ?? '', size: Number(columns[4]) }
  })
  return { dir, meta: linesWith('+').join('\n') || null, files, read }
}

/** Lists the folder of the log from its archive. `readEntries` is null if there is no such folder. */
export const listArchivedMetadataDir = async (
  meta: string | null,
  readEntries: TarEntrySource | null,
): Promise<MetadataDirListing> => {
  const contents = new Map<string, Buffer>()
  const chooseCollector = (name: string) =>
    /^[^/]+\/(?:[\d-]+\.(?:log|checkpoint)|quorum-state)$/.test(name) ? createChunkCollector() : null
  for await (const { name, content } of readEntries?.({ chooseCollector, requireEndMark: true }) ?? [])
    if (content.length > 0) contents.set(basename(name), content)
  return {
    meta,
    files: [...contents].map(([name, { length: size }]) => ({ name, size })),
    read: async ({ name }) => contents.get(name) ?? Buffer.alloc(0),
  }
}

const parseStorageIdentity = (meta: string | null): StorageIdentity | null => {
  const properties = parseServerProperties(meta ?? '')
  const [clusterId, nodeId] = [properties.get('cluster.id'), Number(properties.get('node.id'))]
  return clusterId === undefined ? null : { clusterId, nodeId, directoryId: properties.get('directory.id') ?? null }
}

/**
 * Reads and parses the listed files. Their names and sizes are the fingerprint, which shows whether `previous` is still
 * current.
 */
const readListed = async (
  { meta, files, read }: MetadataDirListing,
  previous: MetadataLogCopy | null,
): Promise<Omit<MetadataLogCopy, 'unwritable'>> => {
  const quorumState = files.find(({ name }) => name === QUORUM_STATE)
  const electionEpoch = Number(
    /"leaderEpoch":\s*(\d+)/.exec(String(quorumState && (await read(quorumState))))?.[1] ?? 0,
  )
  const selected = selectMetadataFiles(files)
  const fingerprint = selected.map(({ name, size }) => `${name}:${size}`).join()
  const current = { fingerprint, electionEpoch, identity: parseStorageIdentity(meta) }
  if (previous?.fingerprint === fingerprint) return { ...previous, ...current }

  const contents: NodeFile[] = []
  for (const file of selected) {
    const content = (await read(file)).subarray(0, file.size)
    if (content.length < file.size) throw new Error(`${file.name} became shorter while kdr read it`)
    contents.push({ name: file.name, content })
  }
  return { ...parseMetadataFiles(contents), ...current }
}

/**
 * Reads and parses a node's metadata log. If the files are unchanged since `previous`, it reuses that result. It tries
 * twice, because a running node may delete old files during the read. Throws `data-unreachable`.
 *
 * `unwritable` says why kdr could not install a log on this node. It is only passed on to the result.
 */
export const readMetadataLog = async (
  list: () => Promise<MetadataDirListing>,
  previous: MetadataLogCopy | null,
  signal: AbortSignal,
  unwritable: string | null = null,
): Promise<MetadataLogCopy> => {
  const read = async () => {
    signal.throwIfAborted()
    return { ...(await readListed(await list(), previous)), unwritable }
  }
  return read()
    .catch(read)
    .catch((cause: unknown) => {
      signal.throwIfAborted()
      if (hasCode(cause, 'data-unreachable')) throw cause
      throw new KdrError(`cannot read ${METADATA_LOG_DIR}: ${errorMessage(cause)}`, { code: 'data-unreachable', cause })
    })
}

const toIdentityEntry = (dir: string, { clusterId, nodeId, directoryId }: StorageIdentity): InstallEntry => {
  const directory = directoryId === null ? '' : `directory.id=${directoryId}\n`
  return {
    dir,
    name: META_PROPERTIES,
    staging: `${META_PROPERTIES}.tmp`,
    kept: `${META_PROPERTIES}.kept-`,
    ownerOf: [`${dir}/${META_PROPERTIES}`],
    content: Buffer.from(`version=1\ncluster.id=${clusterId}\nnode.id=${nodeId}\n${directory}`),
  }
}

/**
 * Installs a copy of the metadata log on a stopped node, whose directories are given with that of the log first. It
 * adds the seal, a segment with kdr's own records. It writes no `quorum-state`, so Kafka takes the epoch of the last
 * record (QuorumState.initialize). Returns where the replaced files are kept, or null if there were none.
 */
export const installMetadataLog = async (
  install: FileInstaller,
  [dir = '', ...others]: readonly string[],
  { files, seal, identity, formatsAll }: MetadataLogInstall,
): Promise<string | null> => {
  // meta.properties is installed first. After a crash, a directory with a log but without that file would look damaged.
  const keptIdentity =
    identity &&
    (await install([
      // `formatsAll` is set if the other directories are proven empty, and so need a meta.properties too.
      ...(formatsAll ? others : []).map((other) => toIdentityEntry(other, { ...identity, directoryId: null })),
      toIdentityEntry(dir, identity),
    ]))

  // A crash may leave the staging folder behind. Its name ends in `-future`, so that a starting broker ignores it
  // (LocalLog.parseTopicPartitionName).
  const keptLog = await install([
    {
      dir,
      name: METADATA_LOG_DIR,
      staging: `${METADATA_LOG_DIR}.new-future`,
      kept: `${KEPT_FILES_DIR}/replaced-`,
      ownerOf: [`${dir}/${METADATA_LOG_DIR}`, `${dir}/${META_PROPERTIES}`],
      content: [...files, encodeSealSegment(seal)],
    },
  ])
  return compact([keptLog, keptIdentity]).join(', ') || null
}

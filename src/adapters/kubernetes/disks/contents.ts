// Reads what is on a node's disks by shell commands inside a running pod: its id, its free space, its data directories
// as tar archives, what they hold of each partition, and what fills them.
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import {
  classifyZooKeeperFiles,
  findLastZxid,
  isFormattedOnly,
  METADATA_LOG_DIR,
  type ReplicaOnDisk,
} from '../../../model/disks.ts'
import { parsePropertyLine } from '../../../model/formats/java-properties.ts'
import type { MetadataLogCopy } from '../../../model/formats/metadata-log.ts'
import type { ClusterNode } from '../../../model/node.ts'
import type { BrokerDiskUsage, DataDirArchive, DiskUsageReader } from '../../../ports/platform.ts'
import { archiveFolderByShell } from '../../log-dir/archive-by-shell.ts'
import { dataUnreachableError } from '../../log-dir/data-files.ts'
import { measureDiskUsageByShell } from '../../log-dir/disk-usage-by-shell.ts'
import { listMetadataDirByShell, readMetadataLog } from '../../log-dir/metadata-log.ts'
import { readReplicasByShell } from '../../log-dir/replicas-by-shell.ts'
import { type DiskShell, parseDfLine } from '../../log-dir/shell.ts'
import { getMetadataLogDir, listNodeDataPaths, sortMetadataDirFirst } from '../../nodes/environment.ts'
import { FILE_SYSTEM_ID_FUNCTION, parseFileSystemId } from '../../system/file-system-id.ts'
import { isInsideFolder } from '../../system/platforms.ts'
import type { KubeClient } from '../client.ts'
import { execInPodRaw } from '../network/exec.ts'
import { getMainContainer, getPodIncarnation, readPod } from '../read/pods.ts'
import type { ExpectedPod } from '../read/roster.ts'
import { readClaimSize } from './claims.ts'
import { listDataMounts, type PodDisk } from './volumes.ts'

/**
 * Describes each mount in its arguments, with only a POSIX shell and basic tools. Each output line begins with a mark:
 *
 * - `@`: the path of a mount. `!` follows if it is unreadable.
 * - `#`: the line of df.
 * - `=`: the id of its file system, if there is one.
 * - `+`: a line of meta.properties.
 * - `v`: ZooKeeper's version-2 folder exists, or a file in it.
 * - `c`: the folder of the metadata log exists, or a file in it.
 * - `m`: the content of myid.
 * - `-`: any other entry.
 *
 * Of a log directory it prints only a few entries, which are enough to include a partition. It adds the `-stray`
 * folders that a broker has set aside, about one for each topic. Without grep it fails, because a full disk would look
 * empty.
 */
const DISK_SCRIPT = `
command -v grep > /dev/null || { echo 'the program grep is missing' >&2; exit 1; }
${FILE_SYSTEM_ID_FUNCTION}identity() {
  [ -d "$1/version-2" ] && { echo v; ls "$1/version-2" | grep -E '^(snapshot|log)[.]' | head -n 2000 | while read -r f; do echo "v$f"; done; }
  [ -d "$1/${METADATA_LOG_DIR}" ] && { echo c; ls -A "$1/${METADATA_LOG_DIR}" | head -n 2 | while read -r f; do echo "c$f"; done; }
  [ -f "$1/myid" ] && { read -r id < "$1/myid"; echo "m$id"; }
  [ -f "$1/meta.properties" ] && while read -r line || [ -n "$line" ]; do echo "+$line"; done < "$1/meta.properties"
}
record() {
  ls -A "$1" | grep -vE '^(meta[.]properties.*|bootstrap[.]checkpoint|lost[+]found|${METADATA_LOG_DIR})$' | head -n 12 | while read -r f; do echo "-$f"; done
  { ls "$1" | grep -E '[-]stray$' | head -n 3; ls "$1" | grep -E '[-]0[.].*-stray$' | head -n 50; } | while read -r f; do echo "-$f"; done
}
for d in "$@"; do
  echo "@$d"
  ls -A "$d" > /dev/null 2>&1 || { echo '!'; continue; }
  df -Pk "$d" 2>/dev/null | tail -n 1 | while read -r line; do echo "#$line"; done
  echo "=$(file_system_id "$d")"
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

export const buildDiskCommand = (paths: readonly string[]): readonly string[] => [
  'sh',
  '-c',
  DISK_SCRIPT,
  'kdr',
  ...paths,
]

/** Replaces each argument of the form `/root//folder` by the root if the folder does not exist yet. */
const FOLDER_OR_ROOT_SCRIPT = `
n=$#
while [ "$n" -gt 0 ]; do
  d=$1; shift
  [ -d "$d" ] || d=\${d%%//*}
  set -- "$@" "$d"
  n=$((n - 1))
done
`

/**
 * Returns a command like `buildDiskCommand` for volumes that are mounted without their subPath. Each path is the
 * volume's root, two slashes, and the folder in it.
 */
export const buildUnmountedDiskCommand = (paths: readonly string[]): readonly string[] => [
  'sh',
  '-c',
  FOLDER_OR_ROOT_SCRIPT + DISK_SCRIPT,
  'kdr',
  ...paths,
]

/** Parses the lines that `DISK_SCRIPT` has printed for one mount. Its comment explains the marks. */
const parseDisk = (path: string, lines: readonly string[]): PodDisk => {
  const linesWith = (mark: string) => lines.filter((line) => line.startsWith(mark)).map((line) => line.slice(1))
  const meta = linesWith('+').flatMap(parsePropertyLine)
  const [myid] = linesWith('m').filter((text) => /^\d+$/.test(text))

  return {
    path,
    ...parseDfLine(linesWith('#')[0]),
    ...parseFileSystemId(linesWith('=')[0]),
    readable: !lines.includes('!'),
    meta: meta.length === 0 ? null : new Map(meta),
    zooKeeper: lines.includes('v') ? classifyZooKeeperFiles(linesWith('v')) : null,
    zxid: findLastZxid(linesWith('v')),
    // A metadata folder that the node has only formatted does not count as a log.
    metadataLog: lines.includes('c') && (meta.length === 0 || !isFormattedOnly(linesWith('c').filter(Boolean))),
    myid: myid === undefined ? null : Number(myid),
    entries: linesWith('-'),
  }
}

/** Parses the script's output, by mount path. */
export const parseDiskScriptOutput = ({ stdout }: { readonly stdout: string | Buffer }): readonly PodDisk[] =>
  String(stdout)
    .split(/^@/m)
    .slice(1)
    .map((part) => {
      const [path = '', ...lines] = part.split(/\r?\n/)
      return parseDisk(path, lines)
    })

const podCopyFailedError = (podName: string, why: string): KdrError =>
  new KdrError(`cannot copy the data of ${podName}: ${why}`, {
    code: 'data-unreachable',
    hint:
      'mount its volume claim read-only in a separate pod (on the same Kubernetes node if the volume is ' +
      'ReadWriteOnce), and copy the data from there',
  })

/** Yields a gzipped tar of a folder in a pod. Throws `data-unreachable`. */
async function* streamPodArchive(
  client: KubeClient,
  podName: string,
  container: string,
  path: string,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  try {
    yield* archiveFolderByShell((argv) => execInPodRaw(client, podName, container, argv, signal), path)
  } catch (error) {
    throw hasCode(error, 'data-unreachable') ? podCopyFailedError(podName, errorMessage(error)) : error
  }
}

/**
 * Reads a broker's replicas through its running pod. Throws `data-unreachable`, also if kdr may not run a command
 * there.
 */
export const readReplicasInPod = async (
  client: KubeClient,
  entry: ExpectedPod,
  signal: AbortSignal,
): Promise<readonly ReplicaOnDisk[]> => {
  const { name, pod, container } = entry
  const unreadableError = (why: string): KdrError => dataUnreachableError(`cannot read the disks of ${name}: ${why}`)
  if (getPodIncarnation(pod) === null || container === undefined)
    throw unreadableError('its pod does not run, and kdr has not mounted its volume claims yet')
  const paths = listDataMounts(entry).map(({ path }) => path)
  try {
    return await readReplicasByShell((argv) => execInPodRaw(client, name, container.name, argv, signal), paths)
  } catch (error) {
    throw hasCode(error, 'forbidden', 'exec-failed') ? unreadableError(errorMessage(error)) : error
  }
}

/**
 * Returns the directories of a KRaft node, with that of the metadata log first. If no setting names them, it uses the
 * default of the known images.
 */
export const listPodKraftDirs = (entry: ExpectedPod): readonly string[] => {
  const env = new Map((entry.container?.env ?? []).map(({ name, value = '' }) => [name, value]))
  const { configured, defaults } = listNodeDataPaths(env, entry.roles)
  const mounts = listDataMounts(entry)
  const mounted = defaults.filter((path) => mounts.some((mount) => isInsideFolder(path, mount.path)))
  return sortMetadataDirFirst(configured.length > 0 ? configured : mounted.slice(0, 1), getMetadataLogDir(env))
}

/** Returns why kdr could not put a metadata log into this directory of a stopped node, or null if it could. */
const explainUnwritable = (entry: ExpectedPod, dir: string | undefined): string | null => {
  if (dir === undefined) return 'its environment does not name its log directory (KAFKA_LOG_DIRS)'
  const isOnClaim = listDataMounts(entry).some(({ claim, path }) => claim !== null && isInsideFolder(dir, path))
  return isOnClaim ? null : `${dir} is on no volume claim, so it ends with its pod`
}

/**
 * Reads a node's metadata log. `run` must be a shell that has the node's volumes at their usual paths. Throws
 * `data-unreachable`.
 */
export const readPodMetadataLog = (
  run: DiskShell,
  entry: ExpectedPod,
  previous: MetadataLogCopy | null,
  signal: AbortSignal,
): Promise<MetadataLogCopy> => {
  const [dir] = listPodKraftDirs(entry)
  const mounts = listDataMounts(entry).map(({ path }) => path)
  const list = () => listMetadataDirByShell(run, dir ?? mounts[0] ?? '', mounts)
  return readMetadataLog(list, previous, signal, explainUnwritable(entry, dir))
}

/** Returns a tar archive of each of these `paths` in a running pod, which are the mounts of its volume claims. */
export const copyPodData = async (
  client: KubeClient,
  podName: string,
  paths: readonly string[],
  signal: AbortSignal,
): Promise<readonly DataDirArchive[]> => {
  const pod = await readPod(client, podName, signal)
  const container = pod === null ? undefined : getMainContainer(pod)
  if (container === undefined || pod?.status?.phase !== 'Running')
    throw podCopyFailedError(podName, 'its pod does not run')
  return paths.map((path) => ({ path, tar: streamPodArchive(client, podName, container.name, path, signal) }))
}

const readDiskUsage = async (
  client: KubeClient,
  { name, volumes, state }: ClusterNode,
  signal: AbortSignal,
): Promise<BrokerDiskUsage> => {
  const pod = await readPod(client, name, signal)
  const container = pod === null ? undefined : getMainContainer(pod)
  if (container === undefined || !state.known || state.value !== 'running')
    throw dataUnreachableError(`pod ${name} does not run, so kdr cannot read its disk from inside`)
  const paths = volumes.map(({ path }) => path)
  return measureDiskUsageByShell((argv) => execInPodRaw(client, name, container.name, argv, signal), paths)
}

/** Creates the reader for the disk usage of running brokers, and for the size of their volume claims. */
export const openPodDiskReader = (
  client: KubeClient,
  listNodes: (signal: AbortSignal) => Promise<readonly ClusterNode[]>,
): DiskUsageReader => ({
  usage: async (name, _, signal) => {
    const node = (await listNodes(signal)).find((each) => each.name === name)
    if (node === undefined) throw dataUnreachableError(`there is no node ${name}`)
    return readDiskUsage(client, node, signal)
  },
  claim: (name, signal) => readClaimSize(client, name, signal),
  // kdr cannot measure the disk of a stopped broker, but it can still delete leftover files there, in a temporary pod.
  canClearUninspected: true,
})

/** Opens a shell in the node's own pod. Throws `data-unreachable` if that does not run. */
export const openPodShell = (
  client: KubeClient,
  { name, pod, container }: ExpectedPod,
  signal: AbortSignal,
): DiskShell => {
  if (getPodIncarnation(pod) === null || container === undefined)
    throw dataUnreachableError(`pod ${name} does not run, so kdr cannot read its disk from inside`)
  return (argv) => execInPodRaw(client, name, container.name, argv, signal)
}

// Reads a node's data folders: which node wrote them, and whether they are blank or gone. Each folder is read alone.
// `classifyDataFolders` decides over all folders of a node together, because a controller's log is in only one of them.

import { compact, unique } from '../../collections.ts'
import { errorMessage } from '../../errors.ts'
import {
  BOOTSTRAP_SNAPSHOT,
  classifyKafkaDirs,
  classifyUnusedZooKeeperDir,
  classifyZooKeeperFiles,
  computeZooKeeperDiskState,
  type DataDirListing,
  findLastZxid,
  isDataFileName,
  isFormattedOnly,
  isOldDiskFolder,
  METADATA_LOG_DIR,
  omitFormattedLog,
  type ZooKeeperContent,
} from '../../model/disks.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { NodeRole, NodeVolume } from '../../model/node.ts'
import { findConfiguredNodeId, getMetadataLogDir, hasKafkaRole, type NodeEnvironment } from './environment.ts'

type DataFolderState = Known<'intact' | 'blank' | 'gone'>

export interface DataFolderSpace {
  readonly usable: Known<number>
  readonly total: Known<number>
  /** As in `NodeVolume`. */
  readonly fileSystem?: string
  /** Set if the disk is mounted read-only. */
  readonly readOnly?: true
}

/** Reads a node's folders. Paths are as the node sees them. */
export interface DirectoryReader {
  /** True if `names` always returns the whole listing, and ignores `stopAt`. */
  readonly listsAllNames: boolean
  /** Text of a small file; null when there is none. */
  text(path: string): Promise<string | null>
  /** Names in a folder, up to the first for which `stopAt` is true; null when there is no such folder. */
  names(path: string, stopAt: (name: string) => boolean): Promise<readonly string[] | null>
  space(path: string): Promise<DataFolderSpace>
}

export interface ConfiguredNode {
  readonly name: string
  readonly roles: readonly NodeRole[]
  readonly env: NodeEnvironment
  readonly identity?: { readonly idSource: string | null }
}

export interface DataFolder {
  readonly path: string
  /** The state as judged from this folder alone. `classifyDataFolders` gives the final state. */
  readonly state: DataFolderState
  readonly clusterId: Known<string | null>
  /** node.id, broker.id or myid; null where the folder carries none. */
  readonly id: number | null
  /** The folder's listing. Only the folders of brokers and controllers have it. */
  readonly dir?: DataDirListing
  /** The kind of files in the folder. Only the folders of ZooKeeper servers have it. */
  readonly content?: ZooKeeperContent
  /** The id of ZooKeeper's last transaction, as far as the file names show it. */
  readonly zxid?: bigint
  /** Whether the metadata log is there. This is set only for the folder in which that log belongs. */
  readonly metadata?: boolean
}

export interface DataFolderLocation {
  readonly path: string
  /**
   * Whether a missing or empty folder proves a loss: true for a volume or the container's own disk,
   * false for a folder of the host, which may not be mounted.
   */
  readonly own: boolean
}

const readProperty = (text: string, key: string): string | null =>
  new RegExp(`^\\s*${key.replace('.', '\\.')}\\s*[=:]\\s*(.*?)\\s*$`, 'm').exec(text)?.[1]?.replaceAll('\\', '') ?? null
const parseNodeIdText = (text: string | null): number | null =>
  text !== null && /^\s*\d+\s*$/.test(text) ? Number(text) : null

const META_PROPERTIES = 'meta.properties'
const isPartitionData = (name: string): boolean =>
  name !== META_PROPERTIES && name !== METADATA_LOG_DIR && isDataFileName(name)

export const RECOVERY_POINT_FILE = 'recovery-point-offset-checkpoint'

/**
 * Lists a folder up to the first entry that shows data, or that is a folder of old data which kdr has moved aside. A
 * reader that works from a tar stream would have to skip all that old data to get the next name. So kdr then looks for
 * the checkpoint file instead, which a broker writes at every start.
 */
const listUpToData = async (reader: DirectoryReader, path: string): Promise<readonly string[] | null> => {
  const names = await reader.names(path, (name) => isPartitionData(name) || isOldDiskFolder(name))
  if (names === null || !names.some(isOldDiskFolder) || names.some(isPartitionData)) return names
  return (await reader.text(`${path}/${RECOVERY_POINT_FILE}`)) === null ? names : [...names, RECOVERY_POINT_FILE]
}

/**
 * Lists enough of a Kafka data folder to judge it, or returns null if it is missing. One entry with data is enough, so
 * kdr reads only the first entries of a disk with many partitions.
 */
const listKafkaEntries = async (
  reader: DirectoryReader,
  path: string,
  meta: string | null,
  isBroker: boolean,
): Promise<readonly string[] | null> => {
  const metadataFiles = await reader.names(`${path}/${METADATA_LOG_DIR}`, (name) => name !== BOOTSTRAP_SNAPSHOT)
  // A controller has no partition at which the listing could stop early. So its folder is not listed if its metadata
  // log already proves that there is data.
  const names =
    !isBroker && meta !== null && metadataFiles !== null && !isFormattedOnly(metadataFiles)
      ? []
      : await listUpToData(reader, path)
  return names === null
    ? null
    : omitFormattedLog(
        unique(compact([...names, meta !== null && META_PROPERTIES, metadataFiles !== null && METADATA_LOG_DIR])),
        metadataFiles ?? [],
      )
}

/** Returns the cluster id from the text of meta.properties. `meta` is null if there is no such file. */
const parseMetaClusterId = (meta: string | null, by: string): Known<string | null> => {
  if (meta === null) return known(null, by)
  const clusterId = readProperty(meta, 'cluster.id')
  return clusterId === null ? unknown('it holds no cluster.id', by) : known(clusterId, by)
}

const readKafkaFolder = async (
  reader: DirectoryReader,
  { path, own }: DataFolderLocation,
  owner: string,
  isBroker: boolean,
): Promise<DataFolder> => {
  const by = `${path}/${META_PROPERTIES} of ${owner}`
  const meta = await reader.text(`${path}/${META_PROPERTIES}`)
  const names = await listKafkaEntries(reader, path, meta, isBroker)
  return {
    path,
    state: unknown('not judged yet', by),
    clusterId: parseMetaClusterId(meta, by),
    id: meta === null ? null : parseNodeIdText(readProperty(meta, 'node.id') ?? readProperty(meta, 'broker.id')),
    dir: { path, names, own, metaVersion: readProperty(meta ?? '', 'version') ?? undefined },
  }
}

const readZooKeeperFolder = async (
  reader: DirectoryReader,
  { path, own }: DataFolderLocation,
  owner: string,
): Promise<DataFolder> => {
  const by = `${path}/version-2 of ${owner}`
  const [myid, names] = await Promise.all([
    reader.text(`${path}/myid`),
    reader.names(`${path}/version-2`, (name) => classifyZooKeeperFiles([name]) === 'data'),
  ])
  // The last zxid can be read only from the complete listing.
  const zxid = reader.listsAllNames ? findLastZxid(names ?? []) : null

  return {
    path,
    // `blank` is only a placeholder here, which `classifyDataFolders` replaces according to `content`.
    state:
      names === null
        ? classifyUnusedZooKeeperDir(
            { path, own, names: await reader.names(path, isDataFileName) },
            `${path} of ${owner}`,
          )
        : known('blank', by),
    ...(names === null ? {} : { content: classifyZooKeeperFiles(names) }),
    ...(zxid === null ? {} : { zxid }),
    clusterId: known(null, 'a ZooKeeper disk has no cluster id'),
    id: parseNodeIdText(myid),
  }
}

/** Reads one data folder of a node. If that fails, the folder's state is unknown, and never blank. */
export const readDataFolder = async (
  reader: Promise<DirectoryReader>,
  { name, roles }: Pick<ConfiguredNode, 'name' | 'roles'>,
  location: DataFolderLocation,
  signal: AbortSignal,
): Promise<DataFolder> => {
  try {
    return hasKafkaRole(roles)
      ? await readKafkaFolder(await reader, location, name, roles.includes('broker'))
      : await readZooKeeperFolder(await reader, location, name)
  } catch (error) {
    signal.throwIfAborted()
    const why = errorMessage(error)
    const by = `${location.path} of ${name}`
    const unread = hasKafkaRole(roles) ? { dir: { ...location, names: null, unread: why } } : {}
    return { path: location.path, state: unknown(why, by), clusterId: unknown(why, by), id: null, ...unread }
  }
}

/**
 * Returns the folder's listing, or a substitute if kdr did not read the folder because its volume is gone or not
 * mounted.
 */
const toKafkaDir = ({ path, state, dir }: DataFolder): DataDirListing =>
  dir ?? { path, names: null, own: true, ...(state.known ? {} : { unread: state.why }) }

/** Judges all folders of one node together, and returns them in the same order. */
export const classifyDataFolders = <T extends DataFolder>(
  { name, roles, env }: ConfiguredNode,
  folders: readonly T[],
): readonly T[] => {
  if (hasKafkaRole(roles)) {
    const states = classifyKafkaDirs(
      { roles, metadataDir: getMetadataLogDir(env) },
      folders.map(toKafkaDir),
      `data folders of ${name}`,
    )
    return folders.map((folder, at) => ({
      ...folder,
      ...states[at],
      // A folder that kdr did not read keeps its state, which says why.
      ...(folder.dir === undefined ? { state: folder.state } : {}),
    }))
  }

  const contents = folders.flatMap(({ content }) => content ?? [])
  return folders.map((folder) =>
    folder.content === undefined
      ? folder
      : { ...folder, state: computeZooKeeperDiskState(folder.content, contents, folder.state.by) },
  )
}

/** Returns the size and free space of a folder's disk, which are unknown if the read fails. Only an abort throws. */
export const measureFolderSpace = async (
  reader: DirectoryReader,
  path: string,
  owner: string,
  signal: AbortSignal,
): Promise<DataFolderSpace> => {
  try {
    return await reader.space(path)
  } catch (error) {
    signal.throwIfAborted()
    const [why, by] = [errorMessage(error), `space of ${path} in ${owner}`]
    return { usable: unknown(why, by), total: unknown(why, by) }
  }
}

/** Judges a node's folders, and returns them as volumes, without the fields that were only needed for judging. */
export const toNodeVolumes = (
  node: ConfiguredNode,
  folders: readonly (NodeVolume & DataFolder)[],
): readonly NodeVolume[] =>
  classifyDataFolders(node, folders).map(({ id: _, dir: __, content: ___, ...volume }) => volume)

/** Returns the node id from the disks, or else from the node's settings. `because` says why the disks have no id. */
export const resolveNodeId = (
  { name, env, roles, identity }: ConfiguredNode,
  folders: readonly Pick<DataFolder, 'id' | 'path'>[],
  because = `no ${hasKafkaRole(roles) ? 'meta.properties' : 'myid'} was found`,
): Known<number> => {
  for (const { id, path } of folders)
    if (id !== null) return known(id, `${path}/${hasKafkaRole(roles) ? 'meta.properties' : 'myid'} of ${name}`)
  const configured = findConfiguredNodeId(env, roles)
  if (configured === null) return unknown(`${because}, and its environment sets no id`, `environment of ${name}`)
  return known(configured.id, `${identity?.idSource ?? `${configured.by} of ${name}`}, as ${because}`)
}

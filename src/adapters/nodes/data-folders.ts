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
  /** It is mounted read-only. */
  readonly readOnly?: true
}

/** Reads a node's folders. Paths are as the node sees them. */
export interface DirectoryReader {
  /** `names` never stops early. */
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
  /** Judged by this folder alone. */
  readonly state: DataFolderState
  readonly clusterId: Known<string | null>
  /** node.id, broker.id or myid; null where the folder carries none. */
  readonly id: number | null
  /** Set for a broker or controller. */
  readonly dir?: DataDirListing
  /** Set for a ZooKeeper server. */
  readonly content?: ZooKeeperContent
  readonly zxid?: bigint
  /** Set where the controllers' log belongs: whether it is there. */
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
const parseId = (text: string | null): number | null =>
  text !== null && /^\s*\d+\s*$/.test(text) ? Number(text) : null

const META_PROPERTIES = 'meta.properties'
const isPartitionData = (name: string): boolean =>
  name !== META_PROPERTIES && name !== METADATA_LOG_DIR && isDataFileName(name)

export const RECOVERY_POINT_FILE = 'recovery-point-offset-checkpoint'

/** An archive would send all the old data before the next name. A broker writes its checkpoint at every start. */
const listUpToData = async (reader: DirectoryReader, path: string): Promise<readonly string[] | null> => {
  const names = await reader.names(path, (name) => isPartitionData(name) || isOldDiskFolder(name))
  if (names === null || !names.some(isOldDiskFolder) || names.some(isPartitionData)) return names
  return (await reader.text(`${path}/${RECOVERY_POINT_FILE}`)) === null ? names : [...names, RECOVERY_POINT_FILE]
}

/** One entry with data is enough: on a disk with many partitions, kdr reads only the first entries. */
const listKafkaEntries = async (
  reader: DirectoryReader,
  path: string,
  meta: string | null,
  isBroker: boolean,
): Promise<readonly string[] | null> => {
  const log = await reader.names(`${path}/${METADATA_LOG_DIR}`, (name) => name !== BOOTSTRAP_SNAPSHOT)
  // A controller has no partition at which the listing would stop.
  const names =
    !isBroker && meta !== null && log !== null && !isFormattedOnly(log) ? [] : await listUpToData(reader, path)
  return names === null
    ? null
    : omitFormattedLog(
        unique(compact([...names, meta !== null && META_PROPERTIES, log !== null && METADATA_LOG_DIR])),
        log ?? [],
      )
}

/** `meta`: the text of meta.properties; null: there is no such file. */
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
    id: meta === null ? null : parseId(readProperty(meta, 'node.id') ?? readProperty(meta, 'broker.id')),
    dir: { path, names, own },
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
  const zxid = reader.listsAllNames ? findLastZxid(names ?? []) : null
  return {
    path,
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
    id: parseId(myid),
  }
}

/** A folder that cannot be read is unknown, never blank. */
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

/** For a folder that kdr did not read: its volume is gone or not mounted. */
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

/** Space that cannot be read is unknown; only an abort throws. */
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

/** Without the fields that only `classifyDataFolders` needs. */
export const toNodeVolumes = (
  node: ConfiguredNode,
  read: readonly (NodeVolume & DataFolder)[],
): readonly NodeVolume[] => classifyDataFolders(node, read).map(({ id: _, dir: __, content: ___, ...volume }) => volume)

/** The id on the disks, else the one in the environment. `because`: why the disks have none. */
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

// Searches a container's volumes for the data of a Kafka or ZooKeeper node, by files such as meta.properties and myid.
// kdr uses this to identify a container whose settings do not name its data folders.
import { compact, unique } from '../../collections.ts'
import { isOldDiskFolder } from '../../model/disks.ts'
import { parseServerProperties } from '../../model/formats/java-properties.ts'
import { type DirectoryReader, RECOVERY_POINT_FILE } from './data-folders.ts'
import type { RoleEvidence } from './identify.ts'
import { pickNodeSettings } from './properties.ts'

const MAX_DATA_FOLDER_DEPTH = 2
const MAX_SUBFOLDERS = 16

/** Returns the folders at or below `path` in which a server keeps data. */
export const findDataFolders = async (reader: DirectoryReader, path: string, depth = 0): Promise<readonly string[]> => {
  // For a file, `names` throws.
  const names = (await reader.names(path, () => false).catch(() => null)) ?? []
  if (names.some((name) => ['meta.properties', 'myid', 'version-2'].includes(name))) return [path]
  const below =
    depth < MAX_DATA_FOLDER_DEPTH ? names.filter((name) => !isOldDiskFolder(name)).slice(0, MAX_SUBFOLDERS) : []
  return (await Promise.all(below.map((name) => findDataFolders(reader, `${path}/${name}`, depth + 1)))).flat()
}

interface FoundFolder {
  readonly path: string
  readonly reader: DirectoryReader
}

/** Returns the node id in a Kafka data folder, and whether a broker has used it. Returns null if it has no node id. */
const readKafkaMarks = async ({ path, reader }: FoundFolder) => {
  const meta = parseServerProperties((await reader.text(`${path}/meta.properties`)) ?? '')
  const id = meta.get('node.id') ?? meta.get('broker.id')
  if (id === undefined) return null
  // A broker has the metadata log too, so no file proves a controller.
  return { path, id, isBroker: meta.has('broker.id') || (await reader.text(`${path}/${RECOVERY_POINT_FILE}`)) !== null }
}

/**
 * Returns what marks a folder as ZooKeeper's, or null. `isDataDir` tells dataDir, with myid and the snapshots, from
 * dataLogDir.
 */
const readZooKeeperMarks = async ({ path, reader }: FoundFolder) => {
  const isSnapshot = (name: string) => name.startsWith('snapshot.')
  const [myid, names] = await Promise.all([reader.text(`${path}/myid`), reader.names(`${path}/version-2`, isSnapshot)])
  return myid === null && names === null ? null : { path, myid, isDataDir: myid !== null || names?.some(isSnapshot) }
}

/**
 * Returns the roles and settings that these data folders prove. Returns null if they have no node's data, or the data
 * of several nodes.
 */
export const readDiskEvidence = async (folders: readonly FoundFolder[]): Promise<RoleEvidence | null> => {
  const kafka = compact(await Promise.all(folders.map(readKafkaMarks)))
  const [first] = kafka
  if (first !== undefined) {
    if (unique(kafka.map(({ id }) => id)).length > 1) return null
    return {
      roles: kafka.some(({ isBroker }) => isBroker) ? ['broker'] : [],
      settings: pickNodeSettings(
        Object.entries({ 'node.id': first.id, 'log.dirs': kafka.map(({ path }) => path).join() }),
      ),
      by: `${first.path}/meta.properties`,
    }
  }

  // One ZooKeeper server has one dataDir, and at most one separate folder for its transaction logs.
  const zooKeeper = compact(await Promise.all(folders.map(readZooKeeperMarks)))
  const dataDir = zooKeeper.find(({ isDataDir }) => isDataDir) ?? zooKeeper[0]
  const [logDir, ...more] = zooKeeper.filter((each) => each !== dataDir)
  if (dataDir === undefined || logDir?.isDataDir || more.length > 0) return null

  return {
    roles: ['zookeeper'],
    settings: pickNodeSettings(
      Object.entries({ dataDir: dataDir.path, dataLogDir: logDir?.path ?? '', myid: dataDir.myid ?? '' }),
    ),
    by: `${dataDir.path}/${dataDir.myid === null ? 'version-2' : 'myid'}`,
  }
}

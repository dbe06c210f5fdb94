// Names the setting that points to a data folder. A typing error in its path looks like a disk that is empty, gone or
// of another cluster, and kdr cannot tell the two apart. So the operator checks the path before any advice for a loss.
import { joinTruncated } from '../../collections.ts'
import { advise, type Message } from '../../model/advice.ts'
import { lacksItsData } from '../../model/disks.ts'
import { valueForDisplay } from '../../model/known.ts'
import { type ClusterNode, type FolderSetting, isNodeDown, type NodeVolume } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'

interface NodeFolder extends FolderSetting {
  readonly node: string
}

const listNodeFolders = ({ name, folderSettings = [] }: ClusterNode): readonly NodeFolder[] =>
  folderSettings.map((setting) => ({ ...setting, node: name }))

/** On Kubernetes, a volume is the mount that contains the folder. */
const findFolderVolume = ({ volumes }: ClusterNode, { path }: FolderSetting): NodeVolume | undefined =>
  volumes.filter((each) => `${path}/`.startsWith(`${each.path}/`)).sort((a, b) => b.path.length - a.path.length)[0]

export const findVolumeSetting = (node: ClusterNode, volume: NodeVolume): FolderSetting | undefined =>
  node.folderSettings?.find((setting) => findFolderVolume(node, setting) === volume)

/** A volume claim that is deleted or lost is no wrong path. */
export const mayHaveWrongPath = (volume: NodeVolume): boolean =>
  lacksItsData(volume) && (volume.backing === null || volume.backing.phase === 'Bound')

/** Lists the folders that lack their data, or all of them if none is on a volume of the node. */
const listEmptyFolders = (node: ClusterNode): readonly NodeFolder[] => {
  const folders = listNodeFolders(node).map((folder) => ({ folder, volume: findFolderVolume(node, folder) }))
  const isElsewhere = node.volumes.length > 0 && folders.every(({ volume }) => volume === undefined)
  return folders.flatMap(({ folder, volume }) => (isElsewhere || (volume && mayHaveWrongPath(volume)) ? folder : []))
}

/** A controller keeps its log in metadata.log.dir, or else in the first of log.dirs. */
const listFoldersWithMetadata = (node: ClusterNode): readonly NodeFolder[] => {
  const folders = listNodeFolders(node)
  if (node.roles.includes('zookeeper')) return folders
  const own = folders.filter(({ key }) => key === 'metadata.log.dir')
  return node.roles.includes('controller') ? [...own, ...folders].slice(0, 1) : []
}

const listNodes = ({ members }: Survey): readonly ClusterNode[] => valueForDisplay(members, [])

export const listQuorumFolders = (now: Survey): readonly NodeFolder[] => listNodes(now).flatMap(listFoldersWithMetadata)

/** Lists the folders with the data of another cluster than `clusterId`. */
export const listFoldersOfOtherCluster = (now: Survey, clusterId: string | null): readonly NodeFolder[] =>
  listNodes(now).flatMap((node) =>
    listNodeFolders(node).filter((folder) => {
      const id = findFolderVolume(node, folder)?.clusterId
      return id?.known === true && id.value !== null && id.value !== clusterId
    }),
  )

const MAX_NAMED_FOLDERS = 3

const adviseCheck = (folders: readonly NodeFolder[]): string => {
  const names = [...Map.groupBy(folders, ({ key, path }) => `${key} (${path})`)].map(
    ([setting, same]) => `${setting} of ${joinTruncated(same.map(({ node }) => node))}`,
  )
  return `first check ${joinTruncated(names, MAX_NAMED_FOLDERS)}: a wrong path looks like a lost disk`
}

/** Puts the check of these folders before the advice for a loss. A node that runs keeps its path until a restart. */
export const adviseFolderCheckFirst = (folders: readonly NodeFolder[], advice: Message): Message =>
  folders.length === 0
    ? advice
    : advise`${adviseCheck(folders)}. If it is wrong, correct it and restart that node. Otherwise ${advice}`

/** Advises checking the empty folders of the nodes that are down, unless `said` names them. Null if there are none. */
export const adviseOnEmptyFolders = (now: Survey, said: string): string | null => {
  const empty = listNodes(now).filter(isNodeDown).flatMap(listEmptyFolders)
  const isSaid = empty.some(({ key, path }) => said.includes(key) && said.includes(path))
  return empty.length === 0 || isSaid ? null : adviseCheck(empty)
}

// Matches anonymous volumes to the nodes whose containers were removed. Docker does not remember which container a
// volume belonged to, so only its contents can tell:
//
// 1. Search the anonymous volumes that no Compose container uses for data of Kafka or ZooKeeper.
// 2. Match that data to each node's missing disks, by node id, cluster id and folder.
// 3. Mark a disk as unknown if a volume may have its data, and as gone if none can.
//
// Here a "disk" is a data folder that a node should have, and a "volume" is a Docker volume that may hold it.
//
// Two projects may share a cluster id, so kdr attaches no volume itself. It prints the command for the operator.
import { posix } from 'node:path'
import { compact, unique } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { isKnownAs, known, unknown, valueOrSafeChoice } from '../../model/known.ts'
import type { ClusterNode, DetachedVolumes, NodeVolume } from '../../model/node.ts'
import { keepsClusterData } from '../system/platforms.ts'
import { type ComposeService, listVisibleServices } from './compose.ts'
import { getEngineStatus } from './engine.ts'
import { describeVolumeData, findVolumeData, readZooKeeperClusterId, type VolumeData } from './volume-contents.ts'
import { type ComposeSnapshot, isAnonymousVolume, openVolumeReader } from './volumes.ts'

const SOURCE = 'the anonymous volumes of the engine'
/**
 * The label that only containers created by Compose have. The project label is no proof, because other containers can
 * inherit it from a built image.
 */
const COMPOSE_CONFIG_HASH_LABEL = 'com.docker.compose.config-hash'

interface CandidateVolume extends VolumeData {
  readonly volume: string
  /** The volume's folder on this machine. */
  readonly root: string
}

interface VolumeSearch {
  readonly found: readonly CandidateVolume[]
  /** True if kdr could read every volume. */
  readonly isComplete: boolean
}

const FAILED_SEARCH: VolumeSearch = { found: [], isComplete: false }

/**
 * Lists the anonymous volumes that no Compose container owns. A sidecar or a container that was started by hand does
 * not count as an owner, because it may still mount a node's old volume.
 */
const listUnownedVolumes = async ({ engine: { docker, call }, containers }: ComposeSnapshot, signal: AbortSignal) => {
  const [{ Volumes: all }, users] = await Promise.all([
    call('list the volumes', signal, (abortSignal) => docker.listVolumes({ abortSignal })),
    call('list the containers', signal, (abortSignal) => docker.listContainers({ all: true, abortSignal })),
  ])
  const sidecars = containers.filter((each) => !keepsClusterData(each)).map(({ id }) => id)
  const owners = users.filter(({ Id, Labels }) => Labels[COMPOSE_CONFIG_HASH_LABEL] && !sidecars.includes(Id))
  const owned = new Set(owners.flatMap(({ Mounts }) => Mounts.map(({ Name }) => Name)))
  return (all ?? []).filter(({ Name }) => isAnonymousVolume(Name) && !owned.has(Name))
}

/** Searches the unowned volumes for the data of nodes, in the usual places and in these `folders`. */
const searchUnownedVolumes = async (
  snapshot: ComposeSnapshot,
  folders: readonly string[],
  signal: AbortSignal,
): Promise<VolumeSearch> => {
  const read = async (volume: string, root: string) => {
    const reader = await openVolumeReader(snapshot.engine, volume, '/', signal)
    const identify = async (data: VolumeData): Promise<CandidateVolume> => {
      const clusterId = data.kind === 'zookeeper' ? await readZooKeeperClusterId(root, data) : data.clusterId
      return { ...data, clusterId, volume, root }
    }
    return reader && Promise.all((await findVolumeData(reader, folders)).map(identify))
  }

  const volumes = await listUnownedVolumes(snapshot, signal)
  if (!snapshot.engineInfo.reachesContainers) return { found: [], isComplete: volumes.length === 0 }
  // A volume that was removed meanwhile has no data. Any other error leaves the search incomplete.
  const onError = (error: unknown) => (getEngineStatus(error) === 404 ? [] : null)
  const results = await Promise.all(volumes.map(({ Name, Mountpoint }) => read(Name, Mountpoint).catch(onError)))
  signal.throwIfAborted()
  return { found: compact(results).flat(), isComplete: !results.includes(null) }
}

/**
 * Returns every place at which the data folder could be inside a volume. If the image is not known, the volume may have
 * been mounted at any folder above the data.
 */
const listPossibleFolders = ({ path }: NodeVolume): readonly string[] =>
  path.split('/').map((_, at, parts) => parts.slice(at + 1).join('/'))

/** Returns the disk's folder relative to the root of its anonymous volume. */
const getFolderInVolume = ({ path, anonymousMount }: NodeVolume): string => posix.relative(anonymousMount ?? path, path)

/**
 * Returns whether the disk's data may be on an old anonymous volume. `anonymousMount` is the path at which that volume
 * was mounted: null if the path is not known, and undefined if there was no such volume.
 */
const mayBeDetached = ({ anonymousMount, state }: NodeVolume): boolean =>
  anonymousMount !== undefined && !isKnownAs(state, 'intact')

/**
 * Returns whether the node may have written this data, by the ids that are known. `clusterIds` are the cluster ids on
 * the cluster's other disks.
 */
const mayBelongTo = (data: VolumeData, { roles, id }: ClusterNode, clusterIds: readonly string[]): boolean =>
  roles.includes('zookeeper') === (data.kind === 'zookeeper') &&
  (data.id === null || !id.known || data.id === id.value) &&
  (data.clusterId === null || clusterIds.length === 0 || clusterIds.includes(data.clusterId))

/**
 * Returns whether a service's definition contains the data's cluster id. The last character is not compared, because
 * Kafka rewrites it if the id has bits beyond the 128th.
 */
const namesCluster = (definition: string, { clusterId }: VolumeData): boolean =>
  clusterId !== null && definition.includes(clusterId.slice(0, 21))

/**
 * Returns whether the data lies in the disk's folder. A ZooKeeper server with two disks keeps only transaction logs on
 * the one whose path ends in `log` or `logs`.
 */
const fitsFolder = (data: VolumeData, disk: NodeVolume, { volumes }: ClusterNode): boolean =>
  data.folder === getFolderInVolume(disk) &&
  (data.kind === 'kafka' || data.hasOnlyLogs === (volumes.length > 1 && /logs?$/.test(disk.path)))

/**
 * Returns two commands that attach old volumes to a service. The first creates the container with these volumes. The
 * second recreates it from the project's own files, and Compose carries the volumes over. So the files need no change,
 * and nothing is copied.
 */
const formatAttachCommand = (compose: string, service: string, mounts: ReadonlyMap<string, string>): string => {
  const override = {
    services: { [service]: { volumes: [...mounts.keys()].map((path, at) => `kdr-old-${at}:${path}`) } },
    volumes: Object.fromEntries([...mounts.values()].map((name, at) => [`kdr-old-${at}`, { external: true, name }])),
  }
  const create = `up --no-start --no-deps ${shellQuote(service)}`
  return `echo ${shellQuote(JSON.stringify(override))} | ${compose} -f - ${create} && ${compose} ${create}`
}

/**
 * Returns a command with which the operator can search the volumes, for when kdr cannot read them from this machine.
 */
const formatSearchCommand = (docker: string, image: string): string =>
  `for v in $(${docker} volume ls -qf dangling=true); do ${docker} run --rm --network none --user 0 -v $v:/$v:ro ` +
  `--entrypoint grep ${shellQuote(image)} -rE '^[0-9]+$|id=| [0-9]+ [1-9]' --include meta.properties --include myid ` +
  '--include replication-offset-checkpoint /$v; done'

interface DiskMatch {
  readonly node: ClusterNode
  /** The node's service, or undefined if kdr has not read the Compose files. */
  readonly service: ComposeService | undefined
  readonly disk: NodeVolume
  /** True if some volume may have data of the node, even if it is in another folder. */
  readonly hasTrace: boolean
  /** The volumes that fit the disk. */
  readonly candidates: readonly CandidateVolume[]
  /** Volumes that would fit, but have another cluster id than the backups. */
  readonly foreign: readonly CandidateVolume[]
}

/**
 * Omits the data of other clusters than those of the backups, unless the compose files name their id. ZooKeeper's first
 * snapshot has neither an id nor data, so it counts only beside a volume with transactions.
 */
const omitOtherClusters = (found: readonly CandidateVolume[], backupIds: readonly string[], definition: string) => {
  if (backupIds.length === 0) return found
  const kept = found.filter(
    (data) => data.clusterId === null || backupIds.includes(data.clusterId) || namesCluster(definition, data),
  )
  return kept.every(({ kind, isUsed }) => kind === 'zookeeper' && !isUsed) ? [] : kept
}

/**
 * Returns, for each disk that may have lost its volume, the volumes that fit. The expected cluster id comes from the
 * cluster's other disks. If none is left, it comes from the backups and the Compose files.
 */
const matchDisks = async (
  { services, listBackedUpIds }: ComposeSnapshot,
  nodes: readonly ClusterNode[],
  found: readonly CandidateVolume[],
): Promise<readonly DiskMatch[]> => {
  const clusterIds = nodes.flatMap(({ volumes }) =>
    volumes.flatMap(({ clusterId }) => valueOrSafeChoice(clusterId, null) ?? []),
  )
  const needsBackups = clusterIds.length === 0 && found.some(({ clusterId }) => clusterId !== null)
  const addresses = nodes.flatMap((node) => (node.roles.includes('broker') ? node.addresses : []))
  const backupIds = (needsBackups && (await listBackedUpIds?.(addresses))) || []

  return nodes.flatMap((node) => {
    const service = listVisibleServices(services).find(({ name }) => name === node.name)
    const definition = service?.definition ?? ''
    const ofThisNode = found.filter((data) => mayBelongTo(data, node, clusterIds))
    const possible = omitOtherClusters(ofThisNode, backupIds, definition)
    const foreign = ofThisNode.filter((data) => data.clusterId !== null && !possible.includes(data))

    // If the service's definition has a cluster id, only the volumes with that id are candidates.
    const namedInFiles = possible.filter((data) => namesCluster(definition, data))
    const declaresId = clusterIds.length === 0 && /CLUSTER_ID":"[\w-]{22}"/.test(definition)
    const ofThisCluster = namedInFiles.length > 0 || declaresId ? namedInFiles : possible

    return node.volumes.filter(mayBeDetached).map((disk) => {
      const candidates = ofThisCluster.filter((data) => fitsFolder(data, disk, node))
      return { node, service, disk, hasTrace: possible.length > 0, candidates, foreign }
    })
  })
}

/** Returns the one volume that fits a disk. Returns null if none or several fit, or if it also fits another disk. */
const findOnlyVolume = ({ node, disk, candidates }: DiskMatch, all: readonly DiskMatch[]): string | null => {
  const [first, ...more] = candidates
  const others = all.filter((each) => each.node !== node || each.disk.anonymousMount !== disk.anonymousMount)
  const isContested = others.some((each) => each.candidates.some(({ volume }) => volume === first?.volume))
  return first === undefined || more.length > 0 || isContested ? null : first.volume
}

/** Returns whether an old volume may still have the disk's data: one fits, or kdr could not read all volumes. */
const mayBeAttached = ({ disk, candidates }: DiskMatch, isComplete: boolean): boolean =>
  disk.anonymousMount !== null && (candidates.length > 0 || !isComplete)

/**
 * Returns the disk with its state after the search: unknown if a volume may have its data, gone if no volume has any
 * data of the node, and otherwise unchanged.
 */
const judgeDisk = (match: DiskMatch, isComplete: boolean): NodeVolume => {
  const { node, service, disk, hasTrace, candidates } = match
  if (mayBeAttached(match, isComplete)) {
    const names = candidates.map(({ volume }) => volume.slice(0, 12)).join(' or ')
    const why = `its container was removed, and its data may be on ${names ? `the anonymous volume ${names}` : 'an anonymous volume'}`
    const condition = service === undefined ? 'with --deployment and the compose files, ' : ''
    const hint = `attach the old volumes again: ${condition}the diagnosis has the command under "Volume:"`
    const { metadata: _, ...rest } = disk
    // A known state comes from the empty volume that a new container has got in place of the old one. That disk then
    // counts as not mounted.
    return { ...rest, state: { ...unknown(why, SOURCE, hint), ...(disk.state.known && { code: 'not-mounted' }) } }
  }

  if (hasTrace || !isComplete || disk.state.known) return disk
  const by = `${SOURCE}: none has data of ${node.name}`
  return { ...disk, state: known('gone', by), clusterId: known(null, by) }
}

/**
 * Returns the old volumes that fit one node, and the command that attaches them. Returns null if there are none, or kdr
 * has not read the Compose files. `ofNode` has the matches of that node, and `all` those of all nodes.
 */
const describeDetached = async (
  { commands }: ComposeSnapshot,
  ofNode: readonly DiskMatch[],
  all: readonly DiskMatch[],
  isComplete: boolean,
): Promise<DetachedVolumes | null> => {
  const attachable = ofNode.filter((match) => mayBeAttached(match, isComplete))
  const service = attachable[0]?.service
  if (service === undefined) return null

  const chosen = attachable.map((match) => (isComplete ? findOnlyVolume(match, all) : null))
  const mounts = new Map(attachable.map(({ disk }, at) => [disk.anonymousMount ?? disk.path, chosen[at] ?? 'VOLUME']))
  const matches = attachable.flatMap(({ disk: { path }, candidates }) =>
    candidates.map(async (data) => {
      const contents = await describeVolumeData(data.root, data).catch(errorMessage)
      return { volume: data.volume, path, contents }
    }),
  )

  return {
    matches: await Promise.all(matches),
    isChosen: !chosen.includes(null),
    attach: formatAttachCommand(commands.compose, service.service, mounts),
    search: isComplete ? null : formatSearchCommand(commands.docker, service.image),
  }
}

const describeForeignVolume = ({ volume, clusterId }: CandidateVolume): string =>
  `the anonymous volume ${volume.slice(0, 12)}, whose cluster id ${clusterId} is not that of the backups`

/**
 * Returns the nodes with what kdr has found out about their old anonymous volumes. It queries Docker only if a node may
 * have lost such a volume.
 */
export const matchAnonymousVolumes = async (
  snapshot: ComposeSnapshot,
  nodes: readonly ClusterNode[],
  signal: AbortSignal,
): Promise<readonly ClusterNode[]> => {
  const folders = unique(nodes.flatMap(({ volumes }) => volumes.filter(mayBeDetached).flatMap(listPossibleFolders)))
  if (folders.length === 0) return nodes
  const search = await searchUnownedVolumes(snapshot, folders, signal).catch(unlessAborted(signal, () => FAILED_SEARCH))
  const all = await matchDisks(snapshot, nodes, search.found)

  const amend = async (node: ClusterNode): Promise<ClusterNode> => {
    const ofNode = all.filter((match) => match.node === node)
    const judged = new Map(ofNode.map((match) => [match.disk, judgeDisk(match, search.isComplete)]))
    const detached = await describeDetached(snapshot, ofNode, all, search.isComplete)
    const foreignVolumes = unique(ofNode.flatMap(({ foreign }) => foreign.map(describeForeignVolume)))
    return {
      ...node,
      volumes: node.volumes.map((disk) => judged.get(disk) ?? disk),
      ...(detached && { detached }),
      ...(foreignVolumes.length > 0 && { foreignVolumes }),
    }
  }

  return Promise.all(nodes.map(amend))
}

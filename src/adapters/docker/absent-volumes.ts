// Where the data of a service is after its container was removed: on a named volume, in a folder of the host, on a
// volume without a name, or gone with the container.
import { errorMessage, unlessAborted } from '../../errors.ts'
import { known, unknown } from '../../model/known.ts'
import type { NodeVolume } from '../../model/node.ts'
import { type DataFolder, measureFolderSpace, readDataFolder } from '../nodes/data-folders.ts'
import { listNodeDataPaths } from '../nodes/environment.ts'
import { isInsideFolder } from '../system/platforms.ts'
import type { ComposeService } from './compose.ts'
import { type DockerEngine, getEngineStatus } from './engine.ts'
import { type ComposeSnapshot, openVolumeReader } from './volumes.ts'

type AbsentVolume = NodeVolume & DataFolder

const VOLUME_SOURCE = 'docker volume inspect'
const FILES_SOURCE = 'docker compose config'

const NEEDS_CONTAINER = unknown<never>(
  'its container is gone: kdr can read this volume once a container mounts it again',
  VOLUME_SOURCE,
  'create the containers with docker compose up --no-start, then run this again',
)

const MAY_BE_ANONYMOUS = unknown<never>(
  'its container is gone, and may have left the data on a volume without a name',
  FILES_SOURCE,
  'look for the data with docker volume ls --filter dangling=true, and mount its volumes in the compose file',
)

const buildUnreadVolume = (
  name: string,
  path: string,
  state: AbsentVolume['state'],
  backing: NodeVolume['backing'] = null,
): AbsentVolume => {
  const space = unknown<number>(state.known ? 'there is no such volume' : 'no container has it mounted', state.by)
  const clusterId = state.known ? known(null, state.by) : state
  return { name, path, state, clusterId, usableBytes: space, totalBytes: space, backing, id: null }
}

const readNamedVolume = async (
  { engine, engineInfo }: ComposeSnapshot,
  { name, roles }: ComposeService,
  { volume, external, path: destination }: ComposeService['volumes'][number],
  path: string,
  signal: AbortSignal,
): Promise<AbsentVolume> => {
  const backing = { claim: volume, phase: 'Bound', volume, reclaim: null, node: engineInfo.name }
  try {
    const reader = await openVolumeReader(engine, volume, destination, signal)
    if (reader === null) return buildUnreadVolume(volume, path, NEEDS_CONTAINER, backing)
    const [folder, { usable, total }] = await Promise.all([
      readDataFolder(Promise.resolve(reader), { name, roles }, { path, own: true }, signal),
      measureFolderSpace(reader, path, name, signal),
    ])
    return { ...folder, name: volume, usableBytes: usable, totalBytes: total, backing }
  } catch (error) {
    signal.throwIfAborted()
    if (getEngineStatus(error) !== 404)
      return buildUnreadVolume(volume, path, unknown(errorMessage(error), VOLUME_SOURCE), backing)
    // Compose recreates its own volumes, empty. It never creates an `external` volume, so that one has no backing.
    const lost = external ? null : { ...backing, phase: 'Lost', volume: null, node: null }
    return buildUnreadVolume(volume, path, known('gone', `${VOLUME_SOURCE}: there is no ${volume}`), lost)
  }
}

/** The paths at which each container of the image gets a volume; null: kdr cannot read the image. */
const readImageVolumes = ({ docker, call }: DockerEngine, image: string, signal: AbortSignal) =>
  call(`look at image ${image}`, signal, (abortSignal) => docker.getImage(image).inspect({ abortSignal } as object))
    .then(({ Config }) => Object.keys(Config.Volumes ?? {}))
    .catch(unlessAborted(signal, () => null))

/** Without a configured path, only the usual paths that have a mount count. */
export const readAbsentVolumes = async (
  snapshot: ComposeSnapshot,
  service: ComposeService,
  signal: AbortSignal,
): Promise<readonly AbsentVolume[]> => {
  const { configured, defaults } = listNodeDataPaths(service.env, service.roles)
  if (defaults.length === 0) return []
  const ofImage = await readImageVolumes(snapshot.engine, service.image, signal)
  // The deepest mount hides the others, and a mount of the files replaces that of the image.
  const mounts = [
    ...service.volumes,
    ...service.otherMounts,
    ...(ofImage ?? []).map((path) => ({ path, source: null })),
  ]
    .map((mount) => ({ ...mount, path: mount.path.replace(/(?<=.)\/+$/, '') }))
    .sort((a, b) => b.path.length - a.path.length)
  const findMount = (path: string) => mounts.find((mount) => isInsideFolder(path, mount.path))
  const read = async (path: string): Promise<AbsentVolume> => {
    const mount = findMount(path)
    if (mount !== undefined && 'volume' in mount) return readNamedVolume(snapshot, service, mount, path, signal)
    if (mount?.source) return buildUnreadVolume(mount.source, path, NEEDS_CONTAINER)
    // The volumes of another container, which may have names.
    if (mounts.some((each) => each.path === '/')) return buildUnreadVolume(path, path, MAY_BE_ANONYMOUS)
    if (mount !== undefined || ofImage === null)
      return { ...buildUnreadVolume(path, path, MAY_BE_ANONYMOUS), anonymousMount: mount?.path ?? null }
    return buildUnreadVolume(path, path, known('gone', `${FILES_SOURCE}: ${path} was inside the removed container`))
  }
  return Promise.all((configured.length > 0 ? configured : defaults.filter(findMount)).map(read))
}

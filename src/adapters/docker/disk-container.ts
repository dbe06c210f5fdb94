// Runs a temporary container that mounts the volumes of a node, so that kdr has a shell on the disks of a stopped node.
// The container has no network, and removes itself even if kdr is killed.
import type Docker from 'dockerode'
import type { DiskShell } from '../log-dir/shell.ts'
import { systemClock } from '../system/clock.ts'
import { buildOneFileTar } from '../system/tar.ts'
import { COMPOSE_ONE_OFF_LABEL, type DockerContainer, execInContainerRaw } from './containers.ts'
import { type DockerEngine, getEngineStatus } from './engine.ts'
import { isAnonymousVolume } from './volumes.ts'

const DEFAULT_LIFETIME_SECONDS = 900
const CREATE_TIMEOUT_MS = 60_000

/** The file through which a command gets its standard input, because kdr's exec calls cannot send any. */
const INPUT_FILE = 'kdr-input'

/**
 * Returns the node's volumes and bind mounts as explicit mounts. `VolumesFrom` is avoided, because the temporary
 * container would inherit anonymous volumes, and Docker could delete such a volume along with that container.
 */
const listMounts = ({ inspected }: DockerContainer, mode: 'ro' | 'rw'): Docker.MountSettings[] =>
  inspected.Mounts.flatMap(({ Type, Name, Source, Destination, RW }): Docker.MountSettings[] => {
    const mount = { Target: Destination, ReadOnly: mode === 'ro' || !RW }
    if (Type === 'bind') return [{ ...mount, Type, Source }]
    if (Type !== 'volume' || Name === undefined) return []

    // The options may name a subfolder of the volume. Without NoCopy, the engine fills an empty volume from the image.
    const declared = inspected.HostConfig.Mounts?.find(({ Target }) => Target === Destination)?.VolumeOptions
    const options = { ...declared, NoCopy: true } as NonNullable<Docker.MountSettings['VolumeOptions']>
    return [{ ...mount, Type, Source: Name, VolumeOptions: options }]
  })

/** The node's files belong to the ids of its user namespace. After `:Z`, SELinux opens them only to its level. */
const copyIsolation = ({ inspected: { HostConfig, ProcessLabel } }: DockerContainer) => {
  const level = /:(s\d.*)/.exec(ProcessLabel)?.[1]
  // Podman shows `private` for a mapping of ids that this name alone does not repeat.
  const UsernsMode = HostConfig.UsernsMode === 'private' ? '' : HostConfig.UsernsMode
  return { UsernsMode, SecurityOpt: level === undefined ? [] : [`label=level:${level}`] }
}

/** The node whose disks a temporary container mounts. */
interface DiskOwner {
  readonly name: string
  readonly image: string
  /** The name to use if the image is gone. With the containerd image store, a rebuild removes even one that runs. */
  readonly imageName?: string
  readonly isolation?: Pick<Docker.HostConfig, 'UsernsMode' | 'SecurityOpt'>
  readonly user: string
  readonly groups: readonly string[]
  readonly mounts: Docker.MountSettings[]
}

/** Runs `work` while a temporary container has the node's image, user and mounts. Throws if Docker refuses. */
export const withTemporaryContainer = async <T>(
  engine: DockerEngine,
  { name, image, imageName, isolation, user, groups, mounts }: DiskOwner,
  work: (temporary: Docker.Container) => Promise<T>,
  signal: AbortSignal,
  lifetimeSeconds = DEFAULT_LIFETIME_SECONDS,
): Promise<T> => {
  const what = `mount the volumes of ${name}`
  signal.throwIfAborted()
  // The caller cannot abort the creation. kdr would not learn the container's id, and it would hold the volumes for good.
  const create = (Image: string) =>
    engine.call(what, systemClock.deadline(CREATE_TIMEOUT_MS), (abortSignal) =>
      engine.docker.createContainer({
        Image,
        Entrypoint: ['sleep', String(lifetimeSeconds)],
        Cmd: [],
        User: user,
        // An image that Compose has built has the project's label. The one-off label keeps kdr from listing this as a
        // node.
        Labels: { 'kdr.dev/purpose': 'disks', [COMPOSE_ONE_OFF_LABEL]: 'True' },
        Healthcheck: { Test: ['NONE'] },
        HostConfig: { ...isolation, Mounts: mounts, GroupAdd: [...groups], NetworkMode: 'none', AutoRemove: true },
        abortSignal,
      }),
    )
  const temporary = await create(image).catch((error: unknown) => {
    if (imageName === undefined || getEngineStatus(error) !== 404) throw error
    return create(imageName)
  })

  try {
    await engine.call(what, signal, (abortSignal) => temporary.start({ abortSignal }))
    return await work(temporary)
  } finally {
    // `v` removes the empty anonymous volumes that the image has added. It is left out if a node's own is among them.
    const v = !mounts.some(({ Source }) => isAnonymousVolume(Source))
    await temporary.remove({ force: true, v }).catch(() => undefined)
  }
}

/** Runs `work` with a shell in a temporary container that mounts the node's volumes. Throws if Docker refuses. */
export const withDiskContainer = <T>(
  engine: DockerEngine,
  container: DockerContainer,
  mode: 'ro' | 'rw',
  work: (run: DiskShell) => Promise<T>,
  signal: AbortSignal,
  lifetimeSeconds?: number,
): Promise<T> => {
  const { name, inspected } = container
  const openShell = (temporary: Docker.Container): DiskShell => {
    const exec = (argv: readonly string[]) =>
      execInContainerRaw(engine, { id: temporary.id, name: `a container for ${name}` }, argv, signal)
    return async (argv, input) => {
      if (input === undefined) return exec(argv)
      const tar = await buildOneFileTar(INPUT_FILE, input)
      await engine.call(`write to the volumes of ${name}`, signal, (abortSignal) =>
        temporary.putArchive(tar, { path: '/', abortSignal }),
      )
      return exec(['sh', '-c', `exec "$@" < /${INPUT_FILE}`, 'kdr', ...argv])
    }
  }
  const owner = {
    name,
    image: inspected.Image,
    imageName: inspected.Config.Image,
    isolation: copyIsolation(container),
    user: inspected.Config.User,
    groups: inspected.HostConfig.GroupAdd ?? [],
    mounts: listMounts(container, mode),
  }
  return withTemporaryContainer(engine, owner, (temporary) => work(openShell(temporary)), signal, lifetimeSeconds)
}

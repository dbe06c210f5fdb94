// Runs a temporary container that mounts the volumes of a node, so that kdr has a shell on the disks of a stopped node.
// The container has no network, and removes itself even if kdr is killed.
import type Docker from 'dockerode'
import type { DiskShell } from '../log-dir/shell.ts'
import { buildOneFileTar } from '../system/tar.ts'
import { COMPOSE_ONE_OFF_LABEL, type DockerContainer, execInContainerRaw } from './containers.ts'
import type { DockerEngine } from './engine.ts'

const DEFAULT_LIFETIME_SECONDS = 900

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

/**
 * Runs `work` with a shell in a temporary container that has the node's image, user and mounts. Throws if Docker
 * refuses.
 */
export const withDiskContainer = async <T>(
  engine: DockerEngine,
  container: DockerContainer,
  mode: 'ro' | 'rw',
  work: (run: DiskShell) => Promise<T>,
  signal: AbortSignal,
  lifetimeSeconds = DEFAULT_LIFETIME_SECONDS,
): Promise<T> => {
  const { name, inspected } = container
  const what = `mount the volumes of ${name}`
  const temporary = await engine.call(what, signal, (abortSignal) =>
    engine.docker.createContainer({
      Image: inspected.Image,
      Entrypoint: ['sleep', String(lifetimeSeconds)],
      Cmd: [],
      User: inspected.Config.User,
      // An image that Compose has built has the project's label. The one-off label keeps kdr from listing this as a
      // node.
      Labels: { 'kdr.dev/purpose': 'disks', [COMPOSE_ONE_OFF_LABEL]: 'True' },
      Healthcheck: { Test: ['NONE'] },
      HostConfig: {
        Mounts: listMounts(container, mode),
        GroupAdd: inspected.HostConfig.GroupAdd ?? [],
        NetworkMode: 'none',
        AutoRemove: true,
      },
      abortSignal,
    }),
  )

  try {
    await engine.call(what, signal, (abortSignal) => temporary.start({ abortSignal }))
    const exec = (argv: readonly string[]) =>
      execInContainerRaw(engine, { id: temporary.id, name: `a container for ${name}` }, argv, signal)
    return await work(async (argv, input) => {
      if (input === undefined) return exec(argv)
      const tar = buildOneFileTar(INPUT_FILE, input)
      await engine.call(what, signal, (abortSignal) => temporary.putArchive(tar, { path: '/', abortSignal }))
      return exec(['sh', '-c', `exec "$@" < /${INPUT_FILE}`, 'kdr', ...argv])
    })
  } finally {
    await temporary.remove({ force: true }).catch(() => undefined)
  }
}

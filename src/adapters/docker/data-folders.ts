// Reads the folders that a container keeps its data in. Where kdr runs on the engine's own host and may
// read the volumes, it reads them directly, without cost or trace. Elsewhere the engine hands out
// archives: that works for stopped containers, too, and needs no program inside them.
import { readdir, readFile, statfs } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { KdrError } from '../../errors.ts'
import { known, unknown } from '../../model/known.ts'
import { seconds } from '../../units.ts'
import type { Shelf, Space } from '../nodes/folders.ts'
import { type Entry, entriesOf, inParts, type TarOptions } from '../system/tar.ts'
import type { Container } from './containers.ts'
import { type Engine, statusOf } from './engine.ts'
import { runInside } from './exec.ts'

type Mount = Container['inspected']['Mounts'][number]

export const isInside = (path: string, folder: string): boolean => path === folder || path.startsWith(folder.endsWith('/') ? folder : `${folder}/`)

/** The mount at this path or at the nearest folder above it. */
export const mountOf = ({ inspected }: Container, path: string): Mount | undefined =>
  inspected.Mounts.filter(({ Destination }) => isInside(path, Destination)).sort((a, b) => b.Destination.length - a.Destination.length)[0]

const unseen = (why: string, by: string): Space => ({ usable: unknown(why, by), total: unknown(why, by) })

const isMissing = (thrown: unknown): boolean => thrown instanceof Error && 'code' in thrown && thrown.code === 'ENOENT'

const orMissing = async <T>(look: Promise<T>): Promise<T | null> => {
  try {
    return await look
  } catch (thrown) {
    if (isMissing(thrown)) return null
    throw thrown
  }
}

/**
 * The folder of a named volume on this machine; null where the volume is elsewhere or kdr may not enter it. Bind mounts are
 * left out: where kdr itself runs in a container, the same path may be another folder. Throws what `Engine.call` throws:
 * 404 when there is no such volume.
 */
const volumeFolder = async (engine: Engine, volume: string, signal: AbortSignal): Promise<string | null> => {
  const { Driver, Mountpoint, Options } = await engine.call(`look at volume ${volume}`, signal, (abortSignal) =>
    engine.docker.getVolume(volume).inspect({ abortSignal }),
  )
  const { reachesContainers: ownHost } = await engine.info(signal)
  // A volume with a device of its own (NFS, for example) is an empty folder while no container uses it.
  if (!ownHost || Driver !== 'local' || Object.keys(Options ?? {}).length > 0) return null
  return (await readdir(Mountpoint).catch(() => null)) === null ? null : Mountpoint
}

/** Whether the volume is on the engine's own disk. Then an empty folder proves an empty volume. */
export const isPlainVolume = async (engine: Engine, volume: string, signal: AbortSignal): Promise<boolean> => {
  const { Driver, Options } = await engine.call(`look at volume ${volume}`, signal, (abortSignal) => engine.docker.getVolume(volume).inspect({ abortSignal }))
  return Driver === 'local' && Object.keys(Options ?? {}).length === 0
}

/** The volume as mounted at `destination`; null as for `volumeFolder`. */
export const volumeShelf = async (engine: Engine, volume: string, destination: string, signal: AbortSignal): Promise<Shelf | null> => {
  const folder = await volumeFolder(engine, volume, signal)
  if (folder === null) return null
  const here = (inside: string) => join(folder, relative(destination, inside))
  return {
    whole: true,
    text: (inside) => orMissing(readFile(here(inside), 'utf8')),
    names: (inside) => orMissing(readdir(here(inside))),
    space: async (inside) => {
      const by = `statfs of ${here(inside)}`
      const { bavail, blocks, bsize } = await statfs(here(inside))
      return { usable: known(bavail * bsize, by), total: known(blocks * bsize, by) }
    },
  }
}

/** Entries of `path` inside the container, up to the first for which `enough` is true; null when there is no such path. */
const entries = async (
  engine: Engine,
  { id, name }: Container,
  path: string,
  signal: AbortSignal,
  enough: (entry: Entry) => boolean,
  options: TarOptions = {},
): Promise<readonly Entry[] | null> => {
  const ending = new AbortController()
  const both = AbortSignal.any([signal, ending.signal])
  try {
    return await engine.call(`read ${path} of ${name}`, signal, async () => {
      const stream = await engine.docker.getContainer(id).getArchive({ path, abortSignal: both })
      // kdr ends the stream half-way on purpose: the engine's error about that does not matter.
      stream.on('error', () => {})
      const found: Entry[] = []
      for await (const entry of entriesOf(stream as AsyncIterable<Uint8Array> & NodeJS.ReadableStream, options)) {
        found.push(entry)
        if (enough(entry)) break
      }
      return found
    })
  } catch (thrown) {
    if (statusOf(thrown) === 404) return null
    throw thrown
  } finally {
    ending.abort()
  }
}

/** So that an exec that hangs does not hold up the whole survey. */
const DF_DEADLINE = seconds(3)

/** `df -Pk` is POSIX: every image with a shell has it. Without an answer, the space is unknown. */
const df = async (engine: Engine, container: Container, path: string, signal: AbortSignal): Promise<Space> => {
  const by = `df of ${path} in ${container.name}`
  if (container.status !== 'running') return unseen('df needs a running container', by)
  const soon = AbortSignal.any([signal, AbortSignal.timeout(DF_DEADLINE)])
  const { code, stdout } = await runInside(engine, container, ['df', '-Pk', path], soon)
  const [total, , usable] = /^\S.*?\s(\d+)\s+(\d+)\s+(\d+)\s+\d+%/m.exec(stdout)?.slice(1).map(Number) ?? []
  if (code !== 0 || total === undefined || usable === undefined) return unseen(`df ended with ${code}`, by)
  return { usable: known(usable * 1024, by), total: known(total * 1024, by) }
}

/** The checkpoint of a broker with many partitions is the longest text that kdr reads. */
const MAX_TEXT_BYTES = 32 << 20

const engineShelf = (engine: Engine, container: Container, signal: AbortSignal): Shelf => ({
  whole: false,
  text: async (path) => {
    const [file] = (await entries(engine, container, path, signal, () => true, { gather: (_, size) => (size <= MAX_TEXT_BYTES ? inParts() : null) })) ?? []
    return file === undefined || file.folder ? null : file.content.toString('utf8')
  },
  names: async (path, enough) => {
    // All entries stand under the folder's own name. On a full disk, kdr reads only the first entry.
    const top = (entry: Entry) => entry.name.split('/')[1] ?? ''
    const found = await entries(engine, container, path, signal, (entry) => top(entry) !== '' && enough(top(entry)))
    return found === null ? null : found.map(top).filter((name) => name !== '')
  },
  space: (path) => df(engine, container, path, signal),
})

/** Where a container's folder is on this machine. Throws `data-unreachable` where kdr can read it only through the engine. */
export const hereOf = async (engine: Engine, container: Container, path: string, signal: AbortSignal): Promise<string> => {
  const mount = mountOf(container, path)
  const folder = mount?.Type === 'volume' && mount.Name !== undefined ? await volumeFolder(engine, mount.Name, signal) : null
  if (folder !== null && mount !== undefined) return join(folder, relative(mount.Destination, path))
  throw new KdrError(`${path} of ${container.name} is on no volume that this machine reaches`, {
    code: 'data-unreachable',
    hint: "run kdr on the engine's own host, as a user that may enter its volumes",
  })
}

/** Reads one data folder of a container. Where its volume cannot be inspected (driver down), the engine reads it. */
export const shelfOf = async (engine: Engine, container: Container, path: string, signal: AbortSignal): Promise<Shelf> => {
  const mount = mountOf(container, path)
  const own = mount?.Type === 'volume' && mount.Name !== undefined ? await volumeShelf(engine, mount.Name, mount.Destination, signal).catch(() => null) : null
  signal.throwIfAborted()
  return own ?? engineShelf(engine, container, signal)
}

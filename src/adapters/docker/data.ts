// A container's data directories: as the engine's own archives, which also work for a stopped container,
// and as files, where the engine's volumes are on this machine.
import { uptime } from 'node:os'
import { addAbortSignal, pipeline, type Readable } from 'node:stream'
import { createGzip } from 'node:zlib'
import { KdrError } from '../../errors.ts'
import type { ReplicaOnDisk } from '../../model/replicas.ts'
import type { CopiedFile } from '../../model/zookeeper-copy/copied-file.ts'
import type { DataCopy } from '../../ports/platform.ts'
import { HIGH_WATERMARKS, replicasIn, replicasInArchive } from '../log-dir/replicas.ts'
import { type Owner, placeFiles } from '../zookeeper/place.ts'
import type { Container } from './containers.ts'
import { hereOf, shelfOf } from './data-folders.ts'
import { pathsOf } from './disk.ts'
import type { Engine } from './engine.ts'

async function* archive(engine: Engine, { id, name }: Container, path: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const stream = await engine.call(`copy ${path} of ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).getArchive({ path, abortSignal }))
  const gzip = createGzip({ level: 1 })
  // When an archive breaks off, pipeline destroys gzip with its error, and the loop below throws it.
  pipeline(stream, gzip, () => undefined)
  for await (const chunk of gzip) yield chunk as Uint8Array
}

export const dataOf = (engine: Engine, container: Container, signal: AbortSignal): readonly DataCopy[] =>
  pathsOf(container).map((path) => ({ path, tar: archive(engine, container, path, signal) }))

/** For a bind mount, an engine on another machine, and a user that may not enter the volumes. */
const replicasByEngine = async (engine: Engine, container: Container, path: string, signal: AbortSignal): Promise<readonly ReplicaOnDisk[]> => {
  const checkpoint = await (await shelfOf(engine, container, path, signal)).text(`${path}/${HIGH_WATERMARKS}`)
  const { reachesContainers: ownHost } = await engine.info(signal)
  const { id, name } = container
  const stream = await engine.call(`read ${path} of ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).getArchive({ path, abortSignal }))
  return replicasInArchive(addAbortSignal(signal, stream as Readable), checkpoint, ownHost ? Date.now() - uptime() * 1000 : null)
}

/** Throws `data-unreachable`, and what the engine refuses. */
export const replicasOf = async (engine: Engine, container: Container, signal: AbortSignal): Promise<readonly ReplicaOnDisk[]> => {
  const read = async (path: string): Promise<readonly ReplicaOnDisk[]> => {
    const folder = await hereOf(engine, container, path, signal).catch((error: unknown) => {
      if (error instanceof KdrError && error.code === 'data-unreachable') return null
      throw error
    })
    return folder === null ? replicasByEngine(engine, container, path, signal) : replicasIn(folder)
  }
  return (await Promise.all(pathsOf(container).map(read))).flat()
}

/** Images with a folder for logs of its own name it so. */
const isLogFolder = (path: string): boolean => /log$/.test(path)

const PASSWD = '/etc/passwd'

/**
 * The user that the image runs as, by number or from the image's /etc/passwd. null for root, whose start
 * script changes the owner itself, and where the user is unknown.
 */
const userOf = async (engine: Engine, container: Container, signal: AbortSignal): Promise<Owner | null> => {
  const [user = '', group = ''] = (container.inspected.Config.User ?? '').split(':')
  if (['', '0', 'root'].includes(user)) return null
  const isNumber = (word: string | undefined): boolean => /^\d+$/.test(word ?? '')
  if (isNumber(user) && isNumber(group)) return { uid: Number(user), gid: Number(group) }
  const list = (await (await shelfOf(engine, container, PASSWD, signal)).text(PASSWD)) ?? ''
  const [, , uid, gid] =
    list
      .split('\n')
      .map((line) => line.split(':'))
      .find(([name, , id]) => name === user || id === user) ?? []
  if (isNumber(uid) && isNumber(gid)) return { uid: Number(uid), gid: isNumber(group) ? Number(group) : Number(gid) }
  return isNumber(user) ? { uid: Number(user), gid: 0 } : null
}

/** Throws `data-unreachable`. */
export const placeOn = async (engine: Engine, container: Container, files: readonly CopiedFile[], signal: AbortSignal): Promise<string | null> => {
  const paths = pathsOf(container)
  const data = paths.find((path) => !isLogFolder(path)) ?? ''
  const log = paths.find(isLogFolder) ?? data
  const places = { data: await hereOf(engine, container, data, signal), log: await hereOf(engine, container, log, signal) }
  return placeFiles(places, files, await userOf(engine, container, signal))
}

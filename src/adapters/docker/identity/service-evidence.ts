// Gathers the evidence from which kdr decides whether a Compose service without a container is a Kafka or ZooKeeper
// node. The sources are its command, the files that it would mount, and its named volumes. Without a container, kdr
// cannot read the files of its image.

import { readFile, stat } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { type ContainerFileReader, findMountedSettings, readCommandEvidence } from '../../nodes/command-evidence.ts'
import { findDataFolders, readDiskEvidence } from '../../nodes/disk-evidence.ts'
import { listNodeDataPaths } from '../../nodes/environment.ts'
import { hasAllSettings } from '../../nodes/identify.ts'
import { UNKNOWN_TEXT } from '../../nodes/start-command.ts'
import { isInsideFolder } from '../../system/platforms.ts'
import type { ComposeService } from '../compose.ts'
import type { DockerEngine } from '../engine.ts'
import { openVolumeReader } from '../volumes.ts'
import type { GatheredEvidence } from './container-evidence.ts'
import { MAX_SETTINGS_BYTES } from './container-reads.ts'

/** `docker compose config` doubles each dollar sign that is meant for the container. */
export const unescapeDollars = (text: string): string => text.replaceAll('$$', '$')

const readSmallFile = async (path: string): Promise<string | null> => {
  const file = await stat(path)
  return file.isFile() && file.size <= MAX_SETTINGS_BYTES ? readFile(path, 'utf8') : null
}

/**
 * Returns a reader for the files that the service would mount. It reads them from this machine or the Compose files.
 */
export const openMountReader =
  ({ otherMounts, configs }: ComposeService): ContainerFileReader =>
  async (path) => {
    const content = configs.find((each) => each.path === path)?.content
    if (content) return { text: unescapeDollars(content), isStock: false }
    const [mount] = [...configs, ...otherMounts]
      .filter((each) => isInsideFolder(path, each.path))
      .sort((a, b) => b.path.length - a.path.length)
    if (!mount?.source) return null
    const text = await readSmallFile(join(mount.source, posix.relative(mount.path, path))).catch(() => null)
    return text === null ? null : { text, isStock: false }
  }

/** Searches the service's named volumes for a node's data. Returns null if its data folders are known anyway. */
const searchServiceVolumes = async (
  engine: DockerEngine,
  { volumes, env, roles }: ComposeService,
  signal: AbortSignal,
) => {
  const { configured, defaults } = listNodeDataPaths(env, roles)
  if (configured.length > 0 || defaults.some((each) => volumes.some(({ path }) => isInsideFolder(each, path))))
    return null
  const found = volumes.map(async ({ volume, path: mount }) => {
    const reader = await openVolumeReader(engine, volume, mount, signal).catch(() => null)
    return reader === null ? [] : (await findDataFolders(reader, mount)).map((path) => ({ path, reader }))
  })
  return readDiskEvidence((await Promise.all(found)).flat())
}

/** Returns the evidence on one service. Its `roles` and `env` must still be those of its variables alone. */
export const gatherServiceEvidence = async (
  engine: DockerEngine,
  service: ComposeService,
  signal: AbortSignal,
): Promise<GatheredEvidence> => {
  const { args, variables, hostname, workingDir, otherMounts, configs } = service
  const read = openMountReader(service)
  const command = {
    entrypoint: [],
    command: args.map(unescapeDollars),
    variables: new Map([['HOSTNAME', hostname ?? UNKNOWN_TEXT], ...variables]),
    folder: workingDir ?? UNKNOWN_TEXT,
  }

  const declared = await readCommandEvidence(command, read)
  if (declared.isTool || hasAllSettings(declared.process)) return declared
  const [disk, mounted] = await Promise.all([
    searchServiceVolumes(engine, service, signal).catch(() => null),
    findMountedSettings(
      [...configs, ...otherMounts].map(({ path }) => path),
      read,
    ),
  ])
  return { ...declared, disk, mounted }
}

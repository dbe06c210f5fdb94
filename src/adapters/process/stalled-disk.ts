// Recognises a stalled disk under a local process. kdr must not read such a disk itself: the read would take one of
// Node's few I/O threads for good, and kdr could not even exit.
import { readFile } from 'node:fs/promises'
import { unknown } from '../../model/known.ts'
import type { NodeVolume } from '../../model/node.ts'
import { openLocalShell } from '../log-dir/data-files.ts'
import { isDiskStalled, STALLED_DISK_REASON, SURVEY_PROBE_SECONDS } from '../log-dir/stalled-disk.ts'
import { readProcStatFields } from '../system/actor.ts'
import { isInsideFolder, keepsClusterData } from '../system/platforms.ts'
import type { ProcessNode } from './state-file.ts'
import { listNodeDataDirs, parseMountPoints } from './volumes.ts'

/**
 * Whether a data directory of the node gives no answer. Only mounts of their own are tried, because kdr has just read
 * the node's settings from the file system of its home.
 */
export const hasStalledDisk = async (
  node: ProcessNode,
  waitSeconds = SURVEY_PROBE_SECONDS,
  // The check ends by itself. Each has its own signal, because checks pile up while disks stall.
  signal = new AbortController().signal,
): Promise<boolean> => {
  if (!keepsClusterData(node)) return false
  const [dirs, mounts] = await Promise.all([
    listNodeDataDirs(node),
    readFile('/proc/self/mounts', 'utf8').catch(() => ''),
  ])
  const otherMounts = parseMountPoints(mounts).filter((point) => point !== '/' && !isInsideFolder(node.file, point))
  const mounted = dirs.filter((dir) => otherMounts.some((point) => isInsideFolder(dir, point)))
  return isDiskStalled(openLocalShell(signal), mounted, waitSeconds)
}

export const buildStalledVolumes = async (node: ProcessNode): Promise<readonly NodeVolume[]> =>
  (await listNodeDataDirs(node)).map((path, at) => {
    const unread = unknown<never>(STALLED_DISK_REASON, `listing of ${path}`)
    const name = at === 0 ? 'data' : `data${at + 1}`
    return { name, path, state: unread, clusterId: unread, usableBytes: unread, totalBytes: unread, backing: null }
  })

/** Whether a process that still holds a lock is a zombie. Its main thread has then ended, and another one cannot. */
export const isKilledButAlive = (pid: number): boolean => {
  try {
    return readProcStatFields(pid)[0] === 'Z'
  } catch {
    return false
  }
}

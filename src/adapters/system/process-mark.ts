// Identifies the process of this kdr, and checks whether the process of another kdr is gone.
import { readFileSync, readlinkSync } from 'node:fs'
import type { ProcessIdentity, ProcessLiveness } from '../../ports/workers.ts'
import { getLocalActor, readProcessStart } from './actor.ts'

const readTrimmedOrEmpty = (read: () => string): string => {
  try {
    return read().trim()
  } catch {
    return ''
  }
}

const readOwnProcessMark = (): ProcessIdentity => ({
  ...getLocalActor(),
  machine: readTrimmedOrEmpty(() => readFileSync('/etc/machine-id', 'utf8')),
  namespace: readTrimmedOrEmpty(() => readlinkSync('/proc/self/ns/pid')),
  boot: readTrimmedOrEmpty(() => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8')),
  processStart: readProcessStart(process.pid) ?? 'unknown',
})

const isProcessGone = (other: ProcessIdentity): boolean => {
  const mine = readOwnProcessMark()
  if (other.host !== mine.host || other.machine !== mine.machine) return false
  // A reboot has ended the process. But without a machine id, this may be another machine with the same host name.
  if (other.boot !== mine.boot) return other.machine !== ''
  // A process id can be looked up only in its own PID namespace.
  return other.namespace === mine.namespace && readProcessStart(other.pid) !== other.processStart
}

/**
 * Returns the identity of this process, and `isGone`, which is true only if another process has certainly ended. A
 * process on another machine never counts as gone.
 */
export const openSystemProcesses = (): ProcessLiveness => ({ own: readOwnProcessMark(), isGone: isProcessGone })

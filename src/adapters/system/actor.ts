// The user and host of this kdr, and how to identify a process although process ids are reused.
import fs from 'node:fs'
import os from 'node:os'
import { runProgramSync } from './programs.ts'

const getUserName = (): string => {
  try {
    return os.userInfo().username
  } catch {
    // no entry in the password file, as in many containers
    return process.env['USER'] ?? `uid ${process.getuid?.() ?? 'unknown'}`
  }
}

export const getLocalActor = (): { readonly user: string; readonly host: string; readonly pid: number } => ({
  user: getUserName(),
  host: os.hostname(),
  pid: process.pid,
})

/**
 * Fields of /proc/PID/stat after the process name, which may itself hold spaces and brackets. The first is the state,
 * the 20th the start.
 */
export const readProcStatFields = (pid: number): readonly string[] => {
  const stat = fs.readFileSync(`/proc/${pid}/stat`, 'utf8')
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')
}

const readStartFromProc = (pid: number): string | null => {
  const fields = readProcStatFields(pid)
  if (fields[0] === 'Z' || fields[0] === 'X') return null
  return `${fs.readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()}/${fields[19]}`
}

const readStartFromPs = (pid: number): string | null =>
  runProgramSync('ps', ['-o', 'lstart=', '-p', String(pid)], { ...process.env, LC_ALL: 'C' }).trim() || null

/** Identifies one process among all with the same id: boot and start time. null when no such process runs. */
export const readProcessStart = (pid: number): string | null => {
  try {
    return fs.existsSync('/proc/self/stat') ? readStartFromProc(pid) : readStartFromPs(pid)
  } catch {
    return null
  }
}

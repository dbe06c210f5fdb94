// Returns the user and host of this kdr, and identifies a process by its start time, because process ids are reused.
import fs from 'node:fs'
import os from 'node:os'
import { runProgramSync } from './programs.ts'

const getLocalUserName = (): string => {
  try {
    return os.userInfo().username
  } catch {
    // The user has no entry in the password file, as in many containers.
    return process.env['USER'] ?? `uid ${process.getuid?.() ?? 'unknown'}`
  }
}

export const getLocalActor = (): { readonly user: string; readonly host: string; readonly pid: number } => ({
  user: getLocalUserName(),
  host: os.hostname(),
  pid: process.pid,
})

/**
 * Returns the fields of /proc/PID/stat after the process name, which may itself contain spaces and brackets. The first
 * field is the state, and the 20th is the start time.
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

/**
 * Returns a text with a process's start time, which tells it apart from other processes that had the same id. Returns
 * null if no such process runs.
 */
export const readProcessStart = (pid: number): string | null => {
  try {
    return fs.existsSync('/proc/self/stat') ? readStartFromProc(pid) : readStartFromPs(pid)
  } catch {
    return null
  }
}

// Lets the ssh commands that kdr starts share a login.
import { lstatSync, mkdirSync } from 'node:fs'

/**
 * Returns the ssh options that let all commands share one login to each host, which stays open for a minute. The path
 * of the socket is short, because some systems allow only 104 bytes. If kdr cannot get a folder that only this user may
 * enter, it returns no options, and each command logs in separately. Each `group` has its own login.
 */
export const buildMultiplexOptions = (group = ''): readonly string[] => {
  const uid = process.getuid?.() ?? -1
  const folder = `${process.env['XDG_RUNTIME_DIR'] ?? '/tmp'}/kdr-ssh-${uid}`
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 })
    const stats = lstatSync(folder)
    return stats.isDirectory() && stats.uid === uid && (stats.mode & 0o077) === 0
      ? ['ControlMaster=auto', 'ControlPersist=60', `ControlPath=${folder}/%C${group}`]
      : []
  } catch {
    return []
  }
}

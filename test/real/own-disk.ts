// A file system of a test's own, which it may freeze. It needs root.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'

/** Moves the folder onto a new file system, whose image is in `home`. */
export const moveToOwnDisk = (folder: string, home: string): void => {
  const [image, files] = [join(home, 'disk.img'), join(home, 'files')]
  renameSync(folder, files)
  mkdirSync(folder)
  execFileSync('truncate', ['-s', '2G', image])
  execFileSync('mkfs.ext4', ['-q', image])
  execFileSync('mount', ['-o', 'loop', image, folder])
  execFileSync('rmdir', [join(folder, 'lost+found')])
  execFileSync('cp', ['-a', `${files}/.`, folder])
}

/** Freezes the file system, and returns the function that thaws it. The shell also thaws it if this process dies. */
export const freezeDisk = async (folder: string): Promise<() => Promise<unknown>> => {
  const script = 'mountpoint -q "$1" && fsfreeze -f "$1" || exit 1; echo frozen; read -r _; fsfreeze -u "$1"'
  const shell = spawn('sh', ['-c', script, 'sh', folder], { detached: true, stdio: ['pipe', 'pipe', 'inherit'] })
  const ended = once(shell, 'exit')
  await Promise.race([once(shell.stdout, 'data'), ended])
  expect(shell.exitCode, 'fsfreeze has failed').toBeNull()
  return () => {
    shell.stdin.end()
    return ended
  }
}

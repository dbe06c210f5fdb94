// Installs a package into the cache of the tests.
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { KDR_CACHE_FOLDER } from './real-lab.ts'

/** Returns the folder, which is `name` below the cache. Two tests may install at the same time. */
export const installIntoCache = (name: string, getCommand: (folder: string) => readonly string[]): string => {
  const home = join(KDR_CACHE_FOLDER, name)
  if (existsSync(home)) return home
  mkdirSync(dirname(home), { recursive: true })
  const temporary = mkdtempSync(join(dirname(home), '.fetching-'))
  try {
    const [command = '', ...args] = getCommand(join(temporary, 'new'))
    execFileSync(command, args, { cwd: temporary, stdio: 'pipe' })
    renameSync(join(temporary, 'new'), home)
  } catch (error) {
    if (!existsSync(home)) throw error
  } finally {
    rmSync(temporary, { recursive: true, force: true })
  }
  return home
}

const PIP_INSTALL = ['python3', '-m', 'pip', 'install', '--quiet', '--root-user-action=ignore', '--no-compile']

export const installFromPyPi = (name: string, ...args: readonly string[]): string =>
  installIntoCache(name, (folder) => [...PIP_INSTALL, '--target', folder, ...args])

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

const DESCRIBE_PYTHON = 'import sys, sysconfig; print(sys.executable); print(sysconfig.get_config_var("SOABI"))'
const PIP_INSTALL = ['-m', 'pip', 'install', '--quiet', '--root-user-action=ignore', '--no-compile']

/**
 * Returns a folder for `PYTHONPATH`. Each ABI of Python has its own, because a compiled module loads in no other.
 * pip runs by the full path of Python: `.python-version` does not apply in the cache.
 */
export const installFromPyPi = (requirement: string): string => {
  const [python = '', abi = ''] = execFileSync('python3', ['-c', DESCRIBE_PYTHON], { encoding: 'utf8' }).split('\n')
  return installIntoCache(join(abi, requirement), (folder) => [python, ...PIP_INSTALL, '--target', folder, requirement])
}

/** librdkafka's client for Python, with Confluent's serializers. */
export const CONFLUENT_KAFKA = 'confluent-kafka[avro,json]==2.16.2'

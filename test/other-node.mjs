// Other versions of Node, from the npm package `node`: for tests and the benchmarks.
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import path from 'node:path'

const root = path.join(import.meta.dirname, '..')

/** Path of that Node's binary, which is installed where it is missing; null where npm cannot. */
export const otherNode = (major) => {
  const prefix = path.join(root, '.cache', `node-${major}`)
  const binary = path.join(prefix, 'node_modules', 'node', 'bin', 'node')
  if (!existsSync(binary))
    spawnSync('npm', ['install', '--no-save', '--no-audit', '--no-fund', '--prefix', prefix, `node@${major}`], {
      stdio: 'ignore',
    })
  return existsSync(binary) ? binary : null
}

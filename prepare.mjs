// What npm runs after `npm ci` in a clone, and before it packs kdr from a git URL. For `npm install -g git+…`, npm
// treats its own temporary clone as the global package: it leaves out what the build needs, and links to a folder that
// it deletes. Both are mended here.
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, lstatSync, mkdirSync, realpathSync, unlinkSync } from 'node:fs'
import path from 'node:path'

const isGlobal = process.env.npm_config_global === 'true'
const here = realpathSync('.')

const npm = (...args) => {
  const env = Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^npm_config_(global|location|prefix|local_prefix|global_prefix)$/i.test(name),
    ),
  )
  const { status } = spawnSync('npm', args, { stdio: 'inherit', env, shell: process.platform === 'win32' })
  if (status !== 0) process.exit(status ?? 1)
}

// npm runs this script for every `npx kdr` in a clone. A new build would delete dist under a kdr that still runs.
// The build writes this file last.
if (process.env.npm_command === 'exec' && existsSync('dist/THIRD-PARTY.txt')) process.exit(0)

if (!existsSync('node_modules/esbuild/package.json'))
  npm('ci', '--ignore-scripts', '--include=dev', '--no-audit', '--no-fund')
npm('run', 'build')

const prefix = process.env.npm_config_global_prefix ?? process.env.npm_config_prefix
if (isGlobal && prefix !== undefined && path.basename(here).startsWith('git-clone')) {
  for (const folder of [path.join(prefix, 'lib', 'node_modules', 'kdr'), path.join(prefix, 'node_modules', 'kdr')]) {
    if (!existsSync(folder) || !lstatSync(folder).isSymbolicLink() || realpathSync(folder) !== here) continue
    unlinkSync(folder)
    // npm unpacks kdr there next, and keeps the packages that it needs.
    mkdirSync(folder)
    for (const line of spawnSync(process.execPath, ['deploy/registry-image/packages.mjs', '.'], { encoding: 'utf8' })
      .stdout.trim()
      .split('\n')) {
      const [, from = '', name = ''] = /^(.*) (\S+)$/.exec(line) ?? []
      if (name !== '') cpSync(from, path.join(folder, 'node_modules', name), { recursive: true })
    }
  }
}

// Installs kdr with npm as a user does, into folders of the test.
import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'

const PROJECT_ROOT = path.join(import.meta.dirname, '..', '..')

export type InstallMode = 'globally' | 'in a project'

/** Without the variables by which `npm test` tells its children about the current project. */
const getCleanEnvironment = (): NodeJS.ProcessEnv =>
  Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^npm_(config_(global|location|prefix|local_prefix|global_prefix)|package_|lifecycle_)/i.test(name),
    ),
  )

/** The optional package kerberos can neither download its binary nor compile it. */
const WITHOUT_COMPILER = { npm_config_build_from_source: 'true', NODE_GYP_FORCE_PYTHON: '/nonexistent' }

/** Lets `npm install -g` install below `prefix` from another home folder, with this machine's registry and cache. */
export const getNpmEnvironment = (prefix: string): NodeJS.ProcessEnv => ({
  npm_config_userconfig: path.join(homedir(), '.npmrc'),
  npm_config_cache: path.join(homedir(), '.npm'),
  ...Object.fromEntries(
    Object.entries(getCleanEnvironment()).filter(([name]) => /^npm_config_|_proxy$|^NODE_EXTRA_CA_CERTS$/i.test(name)),
  ),
  ...WITHOUT_COMPILER,
  npm_config_prefix: prefix,
  npm_config_audit: 'false',
  PATH: `${path.join(prefix, 'bin')}:${process.env['PATH']}`,
})

const runProgram = (cwd: string, command: string, ...args: readonly string[]): string =>
  execFileSync(command, args, {
    cwd,
    env: { ...getCleanEnvironment(), ...WITHOUT_COMPILER },
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
    maxBuffer: 1 << 26,
  })

/** The built package as npm publishes it. */
export const packKdr = (folder: string): string =>
  path.join(
    folder,
    runProgram(PROJECT_ROOT, 'npm', 'pack', '--ignore-scripts', '--silent', '--pack-destination', folder).trim(),
  )

/** The source in a git repository of its own, as `git+file:` takes it. */
export const createSourceRepository = (folder: string): string => {
  const skipped = new Set(['.git', '.cache', 'node_modules', 'dist'].map((name) => path.join(PROJECT_ROOT, name)))
  cpSync(PROJECT_ROOT, folder, { recursive: true, filter: (file) => !skipped.has(file) })
  runProgram(folder, 'git', 'init', '--quiet')
  runProgram(folder, 'git', 'add', '--all')
  runProgram(
    folder,
    'git',
    '-c',
    'user.name=kdr',
    '-c',
    'user.email=kdr@localhost',
    'commit',
    '--quiet',
    '--message',
    'kdr',
  )
  return `git+file://${folder}`
}

/** `spec` is a tarball or a URL. Returns the path of the installed `kdr`. */
export const installKdr = (spec: string, mode: InstallMode, folder: string): string => {
  const prefix = mkdtempSync(path.join(folder, 'installed-'))
  if (mode === 'in a project') writeFileSync(path.join(prefix, 'package.json'), '{ "private": true }')
  runProgram(
    prefix,
    'npm',
    'install',
    ...(mode === 'globally' ? ['--global'] : []),
    '--prefix',
    prefix,
    '--no-audit',
    '--no-fund',
    spec,
  )
  return path.join(prefix, ...(mode === 'globally' ? ['bin'] : ['node_modules', '.bin']), 'kdr')
}

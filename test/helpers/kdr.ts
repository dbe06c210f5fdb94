// Runs the real binary in its own home folder, with only PATH from this machine's environment.
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { createTempFolder, removeFolder } from './temp-folder.ts'

const KDR_BIN = fileURLToPath(new URL('../../bin/kdr.js', import.meta.url))
const SHARED_CACHE = fileURLToPath(new URL('../../.cache', import.meta.url))

interface CliResult {
  readonly code: number | null
  readonly out: string
  readonly err: string
}

export interface KdrRunner {
  readonly home: string
  (args: readonly string[], env?: Readonly<Record<string, string>>, input?: string): Promise<CliResult>
  remove(): void
}

export const createKdrRunner = (home = createTempFolder('cli')): KdrRunner => {
  if (!existsSync(fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))))
    throw new Error('dist is missing: npm run build')
  const run = (args: readonly string[], env: Readonly<Record<string, string>> = {}, input = ''): Promise<CliResult> =>
    new Promise((done) => {
      const child = spawn(process.execPath, [KDR_BIN, ...args], {
        cwd: home,
        env: {
          PATH: process.env['PATH'] ?? '',
          HOME: home,
          XDG_STATE_HOME: join(home, 'state'),
          XDG_CONFIG_HOME: join(home, 'config'),
          // Otherwise kdr would compile its code again for every home folder.
          XDG_CACHE_HOME: SHARED_CACHE,
          // Otherwise kdr would query this machine's Docker engine.
          DOCKER_HOST: `unix://${join(home, 'no-docker.sock')}`,
          ...env,
        },
      })
      let out = ''
      let err = ''
      child.stdout.on('data', (bytes) => (out += String(bytes)))
      child.stderr.on('data', (bytes) => (err += String(bytes)))
      child.on('close', (code) => done({ code, out, err }))
      child.stdin.end(input)
    })
  return Object.assign(run, { home, remove: () => removeFolder(home) })
}

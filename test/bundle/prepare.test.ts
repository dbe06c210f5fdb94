// npm runs prepare.mjs for `npm ci`, `npm pack` and every `npx kdr`.
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { createTempFolder, removeFolder } from '../helpers/temp-folder.ts'

it.each([
  { command: 'exec', file: 'dist/THIRD-PARTY.txt', builds: false },
  { command: 'exec', file: 'dist/cli/main.js', builds: true },
  { command: 'ci', file: 'dist/THIRD-PARTY.txt', builds: true },
  { command: 'pack', file: 'dist/THIRD-PARTY.txt', builds: true },
])('under npm $command, in a clone with $file, builds: $builds', ({ command, file, builds }) => {
  const clone = createTempFolder('prepare')
  onTestFinished(() => removeFolder(clone))
  for (const each of [file, 'node_modules/esbuild/package.json']) {
    mkdirSync(dirname(join(clone, each)), { recursive: true })
    writeFileSync(join(clone, each), '{}')
  }
  writeFileSync(join(clone, 'package.json'), JSON.stringify({ scripts: { build: 'touch built' } }))

  execFileSync(process.execPath, [join(import.meta.dirname, '../../prepare.mjs')], {
    cwd: clone,
    env: { PATH: process.env['PATH'], HOME: clone, npm_command: command, npm_config_update_notifier: 'false' },
  })

  expect(existsSync(join(clone, 'built'))).toBe(builds)
})

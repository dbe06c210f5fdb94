// kdr works outside of the clone: everything that it needs is in the package. Real drills and other ways to install it:
// test/long.
import { execFileSync } from 'node:child_process'
import { copyFileSync, lstatSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { installKdr, packKdr } from '../helpers/npm-install.ts'
import { createTempFolder } from '../helpers/temp-folder.ts'
import { listRunnableBlocks } from '../manual/pages.ts'
import { createOfflineShell, createUserShell } from '../manual/shell.ts'
import { createSandbox } from './harness.ts'

const sandbox = createSandbox()
const folder = createTempFolder('installed')
let bin: string
let tarball: string
beforeAll(() => {
  tarball = packKdr(folder)
  bin = installKdr(tarball, 'globally', folder)
}, 300_000)
afterAll(async () => {
  await sandbox.clear()
  rmSync(folder, { recursive: true, force: true })
})

/** Of all files below a folder. */
const bytesIn = (where: string): number =>
  readdirSync(where, { recursive: true, encoding: 'utf8' })
    .map((name) => lstatSync(path.join(where, name)))
    .reduce((sum, entry) => sum + (entry.isFile() ? entry.size : 0), 0)

it('drills a simulated cluster when installed from its tarball', async () => {
  expect(await sandbox.json(['drill', 'single-broker', '--simulated'], { bin })).toMatchObject({
    platform: 'simulated',
    outcome: 'recovered',
    problems: [],
  })
})

it('rebuilds a simulated cluster with the recovery kit of Getting started, where npm reaches no registry', async () => {
  const [packKit = '', useKit = ''] = listRunnableBlocks('docs/getting-started.md').slice(-2)
  const first = createUserShell({ npm_config_prefix: path.join(bin, '..', '..') })
  const second = await createOfflineShell({})
  for (const { remove } of [first, second]) onTestFinished(remove)
  copyFileSync(tarball, path.join(first.home, path.basename(tarball)))
  await first.run(`mkdir deployment protect; touch kdr.key prod.env; echo '{}' > kdr.yaml\n${packKit}`)
  copyFileSync(path.join(first.home, 'kdr-kit.tgz'), path.join(second.home, 'kdr-kit.tgz'))

  expect(useKit).toContain('kdr recover complete-loss')
  const drill = 'kdr drill complete-loss --simulated --output json > drill.json'
  await second.run(useKit.replace('kdr recover complete-loss', drill))

  expect(JSON.parse(await second.run('cat drill.json'))).toMatchObject({ outcome: 'recovered', problems: [] })
  expect(await second.run('command -v kdr')).toContain(second.home)
  expect(await second.run('kdr doctor')).toMatch(/^PASS +Libraries for compression/m)
}, 120_000)

it('explains how to get Kerberos support if its optional package could not be built', async () => {
  const file = path.join(folder, 'kerberos.properties')
  writeFileSync(file, 'security.protocol=SASL_PLAINTEXT\nsasl.mechanisms=GSSAPI\n')
  const flags = ['--bootstrap', await findClosedAddress(), '--command-config', file]
  const { code, err } = await sandbox.kdr(['diagnose', ...flags], { bin })
  expect(err.replaceAll(/\s+/g, ' ')).toMatch(/optional npm package kerberos, which is not installed.*libkrb5-dev/)
  expect(code).toBe(2)
})

it('takes less than 60 MB when installed, with all its packages', () => {
  const bytes = bytesIn(path.join(bin, '..', '..'))
  expect(bytes).toBeGreaterThan(1e6)
  expect(bytes).toBeLessThan(60e6)
})

it('caches compiled code in a folder that only its user may open', () => {
  const cache = path.join(folder, 'cache')
  execFileSync(process.execPath, [bin, '--help'], { env: { XDG_CACHE_HOME: cache } })
  const compiled = path.join(cache, 'kdr-compiled')
  expect(bytesIn(compiled)).toBeGreaterThan(0)
  expect(lstatSync(compiled).mode & 0o777).toBe(0o700)
})

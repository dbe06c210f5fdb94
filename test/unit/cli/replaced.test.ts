// An upgrade replaces kdr's files. A run that has begun must not need them any more.
import { execFile } from 'node:child_process'
import { cpSync, existsSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { createSuiteFolder } from '../../helpers/temp-folder.ts'

const ROOT = join(import.meta.dirname, '..', '..', '..')
const home = createSuiteFolder('replaced')
const installed = join(home, 'kdr')

/** Removes kdr as soon as it prints that the first change begins. */
const REMOVER = `
import { rmSync } from 'node:fs'
const write = process.stdout.write
process.stdout.write = function (text, ...more) {
  if (String(text).includes('"step.intent"')) rmSync(${JSON.stringify(installed)}, { recursive: true, force: true })
  return write.call(this, text, ...more)
}
`

it("a recovery finishes even if kdr's own installation is deleted while it runs", async () => {
  for (const part of ['bin', 'dist', 'package.json'])
    cpSync(join(ROOT, part), join(installed, part), { recursive: true })
  symlinkSync(join(ROOT, 'node_modules'), join(installed, 'node_modules'))
  const remover = join(home, 'remover.mjs')
  writeFileSync(remover, REMOVER)
  // At its end, this recovery decodes a record. No other part of a run needs the package for that.
  const drill = ['drill', 'schema-registry', '--fault', 'lose-schemas', '--simulated', '--output', 'ndjson']
  const args = ['--import', remover, join(installed, 'bin', 'kdr.js'), ...drill]
  const { stdout } = await promisify(execFile)(process.execPath, args, {
    env: { PATH: process.env['PATH'], HOME: home },
    maxBuffer: 1 << 26,
  })
  expect(existsSync(installed)).toBe(false)
  const events = stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as { readonly type?: string; readonly outcome?: string })
  expect(events.find(({ type }) => type === 'run.finished')).toMatchObject({ outcome: 'recovered' })
})

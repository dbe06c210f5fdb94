// The table of the long tests, in a repository of its own.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { createTestFolder } from '../helpers/temp-folder.ts'

const TIERS = [
  { name: 'docker', files: ['a', 'b'] },
  { name: 'process', files: ['c', 'd'] },
]

it('the runner of the long tests skips tests that have passed on the same source, and after a change starts with those that ran longest ago', async () => {
  const { openLongResults } = await import(join(import.meta.dirname, '..', 'long-results.mjs'))
  const root = createTestFolder('long')
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@example.com', ...args], { cwd: root })
  const commit = () => git('add', '.') && git('commit', '--no-gpg-sign', '-m', 'change')
  const open = () => openLongResults(root, ['a', 'b', 'c', 'd'])
  const listDue = () =>
    open()
      .order(TIERS, { skipPassed: true })
      .map(({ files }: (typeof TIERS)[number]) => files.join(''))
  git('init', '-q')
  mkdirSync(join(root, 'test'))
  writeFileSync(join(root, 'code'), '1')
  commit()
  expect(listDue()).toEqual(['ab', 'cd'])

  open().record('a', { hasPassed: true, seconds: 3, skipped: 2 }, new Date(1000))
  open().record('c', { hasPassed: false, seconds: 4, skipped: 2 }, new Date(2000))
  commit()
  expect(listDue()).toEqual(['b', 'dc'])
  expect(readFileSync(join(root, 'test/long-results.tsv'), 'utf8')).toMatch(
    /^a\t\w{8}\tpassed\t3\t1970.*\t2\nb\t-\tnot run/m,
  )

  writeFileSync(join(root, 'code'), '2')
  expect(listDue()).toEqual(['ba', 'dc'])
  open().record('b', { hasPassed: true, seconds: 3, skipped: 2 }, new Date(3000))
  expect(listDue()).toEqual(['ab', 'dc'])
})

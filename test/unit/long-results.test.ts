// The table of the long tests, in a repository of its own.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { createTestFolder } from '../helpers/temp-folder.ts'

const { openLongResults } = await import(join(import.meta.dirname, '..', 'long-results.mjs'))

const TIERS = [
  { name: 'docker', files: ['a', 'b'] },
  { name: 'process', files: ['c', 'd'] },
]

it('the runner of the long tests skips tests that have passed on the same source, and after a change starts with those that ran longest ago', async () => {
  const root = createTestFolder('long')
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@example.com', ...args], { cwd: root })
  const commit = () => git('add', '.') && git('commit', '--no-gpg-sign', '-m', 'change')
  const open = () => openLongResults(root, ['a', 'b', 'c', 'd'])
  const listDue = (since?: string) =>
    open()
      .order(TIERS, { skipPassed: true, since })
      .map(({ files }: (typeof TIERS)[number]) => files.join(''))
  git('init', '-q')
  writeFileSync(join(root, '.gitignore'), '.cache\n')
  writeFileSync(join(root, 'code'), '1')
  commit()
  expect(listDue()).toEqual(['ab', 'cd'])

  open().record('a', { hasPassed: true, seconds: 3, skipped: 2 }, new Date(1000))
  open().record('c', { hasPassed: false, seconds: 4, skipped: 2 }, new Date(2000))
  expect(listDue()).toEqual(['b', 'dc'])
  expect(readFileSync(join(root, '.cache/long-results.tsv'), 'utf8')).toMatch(
    /^a\t\w{8}\tpassed\t3\t1970.*\t2\nb\t-\tnot run/m,
  )

  writeFileSync(join(root, 'code'), '2')
  expect(listDue()).toEqual(['ba', 'dc'])
  open().record('b', { hasPassed: true, seconds: 3, skipped: 2 }, new Date(3000))
  expect(listDue()).toEqual(['ab', 'dc'])

  commit()
  expect([listDue(), listDue('HEAD'), listDue('HEAD~1')].map(([docker]) => docker)).toEqual(['ab', 'ab', 'b'])
  expect(() => listDue('nowhere')).toThrow('there is no such commit')
})

it('the runner of the long tests begins with the slowest file, and saves only the durations of files that have passed', () => {
  const root = createTestFolder('long')
  const durations = join(root, 'test/long-durations.tsv')
  mkdirSync(join(root, 'test'))
  writeFileSync(durations, 'file\tseconds\na\t10\nb\t20\nremoved\t30\n')
  const results = openLongResults(root, ['a', 'b', 'c', 'd'])
  expect(results.order(TIERS, { skipPassed: true })[0].files).toEqual(['b', 'a'])

  results.record('a', { hasPassed: false, seconds: 1, skipped: 0 })
  results.record('c', { hasPassed: true, seconds: 40, skipped: 0 })
  results.saveDurations()
  expect(readFileSync(durations, 'utf8')).toBe('file\tseconds\na\t10\nb\t20\nc\t40\n')
})

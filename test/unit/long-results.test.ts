// The table of the long tests, in a repository of its own.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { createTestFolder } from '../helpers/temp-folder.ts'

const { openLongResults } = await import(join(import.meta.dirname, '..', 'long-results.mjs'))

const TIERS = [
  { name: 'docker', files: ['a', 'b'] },
  { name: 'process', files: ['c', 'd'] },
]

const FILES = ['a', 'b', 'c', 'd']
const PASS = { hasPassed: true, seconds: 3, unplayed: [] }

const createRepository = () => {
  const root = createTestFolder('long')
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@example.com', ...args], { cwd: root })
  const write = (file: string, text: string) => writeFileSync(join(root, file), text)
  const commit = () => git('add', '.') && git('commit', '--no-gpg-sign', '-m', 'change')
  git('init', '-q')
  write('.gitignore', '.cache\n')
  write('code', '1')
  commit()
  return { root, write, commit, open: (env = {}) => openLongResults(root, FILES, env) }
}

it('the runner of the long tests skips tests that have passed on the same source, and after a change starts with those that ran longest ago', () => {
  const { root, write, open } = createRepository()
  const listDue = () =>
    open()
      .order(TIERS, { skipPassed: true })
      .map(({ files }: (typeof TIERS)[number]) => files.join(''))
  expect(listDue()).toEqual(['ab', 'cd'])

  open().record('a', PASS, new Date(1000))
  open().record('c', { ...PASS, hasPassed: false }, new Date(2000))
  expect(listDue()).toEqual(['b', 'dc'])
  expect(readFileSync(join(root, '.cache/long-results.tsv'), 'utf8')).toMatch(
    /^a\t\w{8}\tpassed\t3\t1970.*\t0\nb\t-\tnot run/m,
  )

  write('code', '2')
  expect(listDue()).toEqual(['ba', 'dc'])
  open().record('b', PASS, new Date(3000))
  expect(listDue()).toEqual(['ab', 'dc'])
})

describe('a pass of a long test', () => {
  it('does not count with a skipped test that applies', () => {
    const results = createRepository().open()
    results.record('a', PASS)
    results.record('b', { ...PASS, unplayed: ['needs root'] })
    expect(results.listUnproven(FILES)).toEqual(['b', 'c', 'd'])
  })

  it('does not count for a later commit, even if that changes only a page', () => {
    const { write, commit, open } = createRepository()
    open().record('a', PASS)
    write('README.md', 'new')
    expect(open().doubt).toBe('the tree has uncommitted changes')
    commit()
    expect([open().doubt, open().listUnproven(['a'])]).toEqual([null, ['a']])
  })

  it('does not count if the tree has changed during the run, even if the change is taken back', () => {
    const { write, open } = createRepository()
    const results = open()
    results.record('a', PASS)
    write('code', '2')
    results.record('b', PASS)
    write('code', '1')
    results.record('c', PASS)
    expect(open().listUnproven(['a', 'b', 'c'])).toEqual(['b', 'c'])
  })

  it('does not count if a variable has chosen its cases', () => {
    const { open } = createRepository()
    const results = open({ KDR_SEED: '7' })
    results.record('a', PASS)
    expect([results.doubt, open().listUnproven(['a'])]).toEqual(['KDR_SEED is set', ['a']])
  })
})

it('the runner of the long tests begins with the slowest file, and saves only the durations of files that have passed', () => {
  const root = createTestFolder('long')
  const durations = join(root, 'test/long-durations.tsv')
  mkdirSync(join(root, 'test'))
  writeFileSync(durations, 'file\tseconds\na\t10\nb\t20\nremoved\t30\n')
  const results = openLongResults(root, FILES)
  expect(results.order(TIERS, { skipPassed: true })[0].files).toEqual(['b', 'a'])

  results.record('a', { hasPassed: false, seconds: 1, unplayed: [] })
  results.record('c', { hasPassed: true, seconds: 40, unplayed: [] })
  results.saveDurations()
  expect(readFileSync(durations, 'utf8')).toBe('file\tseconds\na\t10\nb\t20\nc\t40\n')
})

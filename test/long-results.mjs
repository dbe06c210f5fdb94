// The last result of every long test file, in test/long-results.tsv. The long tests take hours, so a run takes the file
// that has waited longest first, and a run that was stopped continues where it was.
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import path from 'node:path'

const TABLE = 'test/long-results.tsv'
const COLUMNS = ['file', 'commit', 'result', 'seconds', 'at', 'skipped']

/** The last commit that changed more than documents and results; with `+` if there are uncommitted changes. */
const readCommit = (root) => {
  const git = (...args) =>
    spawnSync('git', [...args, '--', '.', `:!${TABLE}`, ':!*.md'], { cwd: root, encoding: 'utf8' }).stdout?.trim()
  const commit = git('log', '-1', '--format=%H')?.slice(0, 8)
  return commit && !git('status', '--porcelain') ? commit : `${commit ?? ''}+`
}

/** `files`: all long test files. Rows of other files are dropped. */
export const openLongResults = (root, files) => {
  const table = path.join(root, TABLE)
  const commit = readCommit(root)
  const read = () => {
    const lines = existsSync(table) ? readFileSync(table, 'utf8').trim().split(/\r?\n/).slice(1) : []
    const rows = lines.map((line) => Object.fromEntries(line.split('\t').map((cell, at) => [COLUMNS[at], cell])))
    return new Map(rows.map((row) => [row.file, row]))
  }
  return {
    /**
     * The tiers that have files to run, each with the longest wait first.
     * `skipPassed` leaves out the files that have passed at this very commit.
     */
    order: (tiers, { skipPassed }) => {
      const rows = read()
      const hasPassed = ({ row }) => row?.result === 'passed' && row.commit === commit && !commit.endsWith('+')
      const ranAt = ({ row }) => Date.parse(row?.at) || 0
      const queue = tiers
        .flatMap((tier) => tier.files.map((file) => ({ tier, file, row: rows.get(file) })))
        .filter((entry) => !(skipPassed && hasPassed(entry)))
        .sort((a, b) => ranAt(a) - ranAt(b))
      return tiers
        .filter((tier) => queue.some((entry) => entry.tier === tier))
        .map((tier) => ({
          ...tier,
          files: queue.filter((entry) => entry.tier === tier).map(({ file }) => file),
        }))
    },
    record: (file, { hasPassed, seconds, skipped }, at = new Date()) => {
      const result = hasPassed ? 'passed' : 'failed'
      const rows = read().set(file, {
        file,
        commit,
        result,
        seconds: Math.round(seconds),
        at: at.toISOString(),
        skipped,
      })
      const toCells = (name) => COLUMNS.map((column) => (rows.get(name) ?? { file: name, result: 'not run' })[column])
      const lines = [COLUMNS, ...files.toSorted().map(toCells)].map((cells) =>
        cells.map((cell) => cell ?? '-').join('\t'),
      )
      writeFileSync(`${table}.new`, `${lines.join('\n')}\n`)
      renameSync(`${table}.new`, table)
    },
  }
}

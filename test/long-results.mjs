// The last result of every long test file on this machine, in .cache/long-results.tsv. The long tests take hours, so a
// run takes the file that has waited longest first, and a run that was stopped continues where it was.
//
// The repository keeps only how long each file takes. `npm run test:durations` copies these times from the results.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import path from 'node:path'

const RESULTS = { file: '.cache/long-results.tsv', columns: ['file', 'commit', 'result', 'seconds', 'at', 'skipped'] }
const DURATIONS = { file: 'test/long-durations.tsv', columns: ['file', 'seconds'] }

/** Returns the rows of a table by their test file. A table that does not exist has none. */
const readTable = (root, { file, columns }) => {
  const table = path.join(root, file)
  const lines = existsSync(table) ? readFileSync(table, 'utf8').trim().split(/\r?\n/).slice(1) : []
  const rows = lines.map((line) => Object.fromEntries(line.split('\t').map((cell, at) => [columns[at], cell])))
  return new Map(rows.map((row) => [row.file, row]))
}

const writeTable = (root, { file, columns }, rows) => {
  const table = path.join(root, file)
  const lines = [columns, ...rows.map((row) => columns.map((column) => row[column] ?? '-'))]
  mkdirSync(path.dirname(table), { recursive: true })
  writeFileSync(`${table}.new`, lines.map((cells) => `${cells.join('\t')}\n`).join(''))
  renameSync(`${table}.new`, table)
}

/** The seconds that each file takes while two others run beside it. */
export const readLongDurations = (root) =>
  new Map([...readTable(root, DURATIONS)].map(([file, { seconds }]) => [file, Number(seconds)]))

/** Lists a commit and those after it. */
const listCommitsSince = (root, since) => {
  const { status, stdout } = spawnSync('git', ['rev-list', 'HEAD', '--not', `${since}^@`, '--'], {
    cwd: root,
    encoding: 'utf8',
  })
  if (status !== 0) throw new Error(`--since ${since}: there is no such commit`)
  return stdout
    .trim()
    .split('\n')
    .map((commit) => commit.slice(0, 8))
}

/** The last commit that changed more than documents and durations; with `+` if there are uncommitted changes. */
const readCommit = (root) => {
  const git = (...args) =>
    spawnSync('git', [...args, '--', '.', `:!${DURATIONS.file}`, ':!*.md'], {
      cwd: root,
      encoding: 'utf8',
    }).stdout?.trim()
  const commit = git('log', '-1', '--format=%H')?.slice(0, 8)
  return commit && !git('status', '--porcelain') ? commit : `${commit ?? ''}+`
}

/** `files`: all long test files. Rows of other files are dropped. */
export const openLongResults = (root, files) => {
  const commit = readCommit(root)
  return {
    /**
     * The tiers that have files to run, each with the longest wait first. Among files that have never run here, the
     * slowest come first, so that no slow file runs alone at the end.
     * `skipPassed` leaves out the files that have passed at this very commit, or from the commit `since` on.
     */
    order: (tiers, { skipPassed, since }) => {
      const rows = readTable(root, RESULTS)
      const durations = readLongDurations(root)
      const commits = [commit, ...(since === undefined ? [] : listCommitsSince(root, since))]
      const secondsOf = ({ file }) => durations.get(file) ?? 0
      const hasPassed = ({ row }) => row?.result === 'passed' && commits.includes(row.commit) && !commit.endsWith('+')
      const ranAt = ({ row }) => Date.parse(row?.at) || 0
      const queue = tiers
        .flatMap((tier) => tier.files.map((file) => ({ tier, file, row: rows.get(file) })))
        .filter((entry) => !(skipPassed && hasPassed(entry)))
        .sort((a, b) => ranAt(a) - ranAt(b) || secondsOf(b) - secondsOf(a))
      return tiers
        .filter((tier) => queue.some((entry) => entry.tier === tier))
        .map((tier) => ({
          ...tier,
          files: queue.filter((entry) => entry.tier === tier).map(({ file }) => file),
        }))
    },
    record: (file, { hasPassed, seconds, skipped }, at = new Date()) => {
      const result = hasPassed ? 'passed' : 'failed'
      const rows = readTable(root, RESULTS).set(file, {
        file,
        commit,
        result,
        seconds: Math.round(seconds),
        at: at.toISOString(),
        skipped,
      })
      const toRow = (name) => rows.get(name) ?? { file: name, result: 'not run' }
      writeTable(root, RESULTS, files.toSorted().map(toRow))
    },
    /** A failed file has ended early, so it keeps its old duration. */
    saveDurations: () => {
      const rows = readTable(root, DURATIONS)
      for (const [file, row] of readTable(root, RESULTS)) if (row.result === 'passed') rows.set(file, row)
      const known = files.toSorted().flatMap((file) => rows.get(file) ?? [])
      writeTable(root, DURATIONS, known)
    },
  }
}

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

/** When each file has last run, in milliseconds. 0: never on this machine. */
export const readLastRuns = (root) => {
  const rows = readTable(root, RESULTS)
  return (file) => Date.parse(rows.get(file)?.at) || 0
}

/** These variables change what a long test plays, so its result says nothing about its fixed cases. */
const CASE_VARIABLES = ['KDR_SEED', 'KDR_SEEDS', 'KDR_PLAN', 'KDR_GIGABYTES', 'KDR_OUTAGE_MINUTES', 'KDR_REGISTRY_URL']

/** The commit, and the `doubt` why a result would not be one of this commit, or null. */
const readSource = (root, env) => {
  const git = (...args) => spawnSync('git', args, { cwd: root, encoding: 'utf8' })
  const [head, status] = [git('rev-parse', 'HEAD'), git('status', '--porcelain', '--untracked-files=normal')]
  if (head.status !== 0 || status.status !== 0) return { commit: '', doubt: 'git names no commit' }
  const commit = head.stdout.slice(0, 8)
  if (status.stdout !== '') return { commit, doubt: 'the tree has uncommitted changes' }
  const variable = CASE_VARIABLES.find((name) => env[name] !== undefined)
  return { commit, doubt: variable === undefined ? null : `${variable} is set` }
}

/** `files`: all long test files. Rows of other files are dropped. */
export const openLongResults = (root, files, env = process.env) => {
  const { commit, doubt } = readSource(root, env)
  let hasChanged = false
  /** The tests read the tree while they run, so a change spoils every later result of this run. */
  const isSameSource = () => {
    const now = readSource(root, env)
    hasChanged ||= now.commit !== commit || now.doubt !== null
    return doubt === null && !hasChanged
  }
  /** Lists those of the files that have not passed on this very commit, or have skipped a test that applies. */
  const listUnproven = (chosen) => {
    const rows = isSameSource() ? readTable(root, RESULTS) : new Map()
    const isProof = (row) => row?.result === 'passed' && row.commit === commit && row.skipped === '0'
    return chosen.filter((file) => !isProof(rows.get(file)))
  }
  return {
    commit,
    doubt,
    listUnproven,
    /**
     * The tiers that have files to run, each with the longest wait first. Among files that have never run here, the
     * slowest come first, so that no slow file runs alone at the end.
     * `skipPassed` keeps only the unproven files.
     */
    order: (tiers, { skipPassed }) => {
      const lastRunOf = readLastRuns(root)
      const durations = readLongDurations(root)
      const secondsOf = (file) => durations.get(file) ?? 0
      const compare = (a, b) => lastRunOf(a) - lastRunOf(b) || secondsOf(b) - secondsOf(a)
      return tiers
        .map((tier) => ({ ...tier, files: (skipPassed ? listUnproven(tier.files) : tier.files).toSorted(compare) }))
        .filter((tier) => tier.files.length > 0)
    },
    /** A `+` after the commit marks a result that proves nothing about it. */
    record: (file, { hasPassed, seconds, unplayed }, at = new Date()) => {
      const result = hasPassed ? 'passed' : 'failed'
      const rows = readTable(root, RESULTS).set(file, {
        file,
        commit: isSameSource() ? commit : `${commit}+`,
        result,
        seconds: Math.round(seconds),
        at: at.toISOString(),
        skipped: unplayed.length,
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

// The summary of a test run: counted from the reports of test/report.mjs, printed at the end, and added to what an
// earlier run wrote to $KDR_TEST_TOTALS, so that CI ends with one line for all of its runs.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { stripVTControlCharacters } from 'node:util'

const root = path.join(import.meta.dirname, '..')
const shared = process.env.KDR_TEST_TOTALS
const earlier = shared && existsSync(shared) ? JSON.parse(readFileSync(shared, 'utf8')) : {}

const total = earlier.total ?? { passed: 0, failed: 0, skipped: 0 }
/** Printed again at the end: a log's tail is what people get to see. */
const failures = earlier.failures ?? []
const problems = earlier.problems ?? []
const times = earlier.times ?? []
const files = earlier.files ?? []

/** The name of each file that has run, and its seconds. */
export const listFileTimes = () => files

export const addProblem = (message) => problems.push(message)

const read = (report) => (existsSync(report) ? JSON.parse(readFileSync(report, 'utf8')) : [])
/**
 * One short line, so that a log's tail has room for many failures. A long output has its cause at the beginning or at
 * the end.
 */
const shorten = (message) => {
  const line = stripVTControlCharacters(message).replaceAll(/\s+/g, ' ')
  return line.length <= 900 ? line : `${line.slice(0, 450)} … ${line.slice(-450)}`
}

/**
 * Adds one tier by its report. What prepares tests counts as a failure like a test does; a tier that ran nothing, or
 * ended badly without a failure, is one of its own. Returns whether it has passed, and the tests that it has
 * skipped although they apply.
 */
export const addTierReport = (label, report, status, seconds) => {
  const tier = read(report)
  const sum = (what) => tier.reduce((all, file) => all + file[what], 0)
  const failed = tier.flatMap((file) =>
    file.failures.map(
      ({ name, message }) => `${label}: ${path.relative(root, file.name)}: ${name}: ${shorten(message)}`,
    ),
  )
  for (const file of tier) files.push({ name: path.relative(root, file.name), seconds: file.seconds })
  failures.push(...failed)
  total.passed += sum('passed')
  total.failed += failed.length
  total.skipped += sum('skipped')
  times.push(`${label} ${Math.round(seconds)} s`)
  if (sum('passed') + failed.length === 0) addProblem(`${label} ran no test`)
  else if (status !== 0 && failed.length === 0) addProblem(`${label} ended with ${status}`)
  const hasPassed = status === 0 && failed.length === 0 && sum('passed') > 0
  return { hasPassed, unplayed: tier.flatMap((file) => file.unplayed) }
}

/** Prints the end and returns the exit code. */
export const printSummary = () => {
  if (shared) writeFileSync(shared, JSON.stringify({ total, failures, problems, times, files }))
  const slowest = files.toSorted((a, b) => b.seconds - a.seconds).slice(0, 16)
  console.log(`\nslowest: ${slowest.map(({ name, seconds }) => `${name} ${seconds} s`).join(', ')}`)
  console.log(`took: ${times.join(', ')}`)
  for (const failure of failures) console.log(`failed: ${failure}`)
  for (const message of problems) console.error(`FAILED: ${message}`)
  const failed = total.failed + problems.length
  console.log(`tests: ${total.passed} passed, ${failed} failed, ${total.skipped} skipped`)
  return failed > 0 ? 1 : 0
}

// Runs the tests for Stryker in one process, which loads the source once and switches from mutant to mutant. Stryker's
// own runner for vitest starts a worker for each mutant, which takes a hundred times as long as most of these tests.
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import { startTests } from 'vitest/internal/browser'
import { listTests } from './mutation.config.mjs'

const CONFIG = {
  root: process.cwd(),
  setupFiles: ['test/helpers/advice-matchers.ts'],
  sequence: { hooks: 'stack', setupFiles: 'list' },
  maxConcurrency: 1,
  // Stryker ends a run that takes too long.
  testTimeout: 0,
  hookTimeout: 0,
}

// The mutated source reads the active mutant here, and writes here which mutants each test has reached.
globalThis.__stryker__ ??= {}
const stryker = globalThis.__stryker__

let imports = 0

/** Runs those tests of a file that `isWanted`, up to the first failure. A test's id is its file and its position. */
const runFile = async (file, isWanted) => {
  const results = []
  let position = 0
  const hasFailed = () => results.some(({ failure }) => failure !== undefined)
  const [{ result }] = await startTests([path.resolve(file)], {
    config: CONFIG,
    // A test file declares its tests while it loads, so it must load again, under a new address.
    importFile: (name, why) => import(`${pathToFileURL(name)}${why === 'collect' ? `?${imports++}.ts` : ''}`),
    onBeforeRunTask: (test) => {
      stryker.currentTestId = `${file}#${position++}`
      if (hasFailed() || !isWanted(stryker.currentTestId)) test.mode = 'skip'
    },
    onAfterRunTask: ({ fullTestName: name, result: { errors, duration } }) => {
      results.push({ id: stryker.currentTestId, name, file, duration, failure: errors?.[0].message })
    },
  })
  stryker.currentTestId = undefined
  if (result?.state === 'fail' && !hasFailed())
    results.push({ id: `${file}#0`, name: file, file, duration: 0, failure: result.errors?.[0].message ?? 'failed' })
  return results
}

const toFile = (id) => id.split('#')[0]

const toStrykerTest = ({ id, name, file, duration, failure }) => ({
  id,
  name,
  fileName: path.resolve(file),
  timeSpentMs: duration,
  ...(failure === undefined ? { status: 0 } : { status: 1, failureMessage: failure }),
})

class Runner {
  capabilities() {
    return { reloadEnvironment: false }
  }

  async dryRun({ files }) {
    const results = []
    for (const file of listTests(files.map((one) => path.relative('.', one))))
      results.push(...(await runFile(file, () => true)))
    return { status: 'complete', tests: results.map(toStrykerTest), mutantCoverage: stryker.mutantCoverage }
  }

  async mutantRun({ activeMutant, testFilter, hitLimit }) {
    const files = listTests([path.relative('.', activeMutant.fileName)])
    const covering = testFilter.filter((id) => files.includes(toFile(id)))
    // Neighbouring mutants often fail the same test, so the last one that has failed runs first.
    const [likely, others] = [true, false].map((is) => covering.filter((id) => (id === this.lastFailed) === is))
    const batches = [likely, ...files.map((file) => others.filter((id) => toFile(id) === file))]
    for (const ids of batches.filter(({ length }) => length > 0)) {
      Object.assign(stryker, { activeMutant: activeMutant.id, hitLimit, hitCount: 0 })
      const results = await runFile(toFile(ids[0]), (id) => ids.includes(id))
      const failed = results.find(({ failure }) => failure !== undefined)
      if (failed === undefined) continue
      this.lastFailed = failed.id
      return { status: 'killed', killedBy: [failed.id], failureMessage: failed.failure, nrOfTests: covering.length }
    }
    return { status: 'survived', nrOfTests: covering.length }
  }
}

export const strykerPlugins = [{ kind: 'TestRunner', name: 'in-process', injectableClass: Runner }]

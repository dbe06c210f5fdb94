// A vitest reporter that writes what test/summary.mjs counts: $KDR_TEST_REPORT gets each file's time and numbers, and
// every failure with its message. Vitest's own JSON keeps quiet about a failed `beforeAll`, whose tests are only
// "skipped".
import { writeFileSync } from 'node:fs'
import { stripVTControlCharacters } from 'node:util'

/** A failed comparison of objects says only how many fields they have. Its diff has the values. */
const listDiffLines = ({ diff }) =>
  stripVTControlCharacters(diff ?? '')
    .split('\n')
    .filter((line) => /^[+-] (?!Expected|Received)/.test(line))

const describeErrors = (errors) =>
  errors.map((error) => [String(error.message ?? error), ...listDiffLines(error)].join(' ')).join('; ')

/** A skipped test counts as lacking a program, a lab or root, unless its note says otherwise. */
const isInapplicable = (note) => note?.startsWith('does not apply') ?? false

const summarizeFile = (module) => {
  const failures = []
  const unplayed = []
  const counts = { passed: 0, skipped: 0 }
  const failed = (name, errors) => failures.push({ name, message: describeErrors(errors) })
  if (module.errors().length > 0) failed('the file', module.errors())
  for (const suite of module.children.allSuites())
    if (suite.errors().length > 0) failed(`what prepares or ends "${suite.fullName}"`, suite.errors())
  for (const test of module.children.allTests()) {
    const { state, errors, note } = test.result()
    if (state === 'failed') failed(test.fullName, errors)
    else if (state === 'passed') counts.passed += 1
    else {
      counts.skipped += 1
      if (!isInapplicable(note)) unplayed.push(test.fullName)
    }
  }
  return {
    name: module.moduleId,
    seconds: Math.round(module.diagnostic().duration / 1000),
    ...counts,
    unplayed,
    failures,
  }
}

export default class Report {
  onTestRunEnd(modules, unhandled) {
    const files = modules.map(summarizeFile)
    if (unhandled.length > 0)
      files.push({
        name: 'unhandled',
        seconds: 0,
        passed: 0,
        skipped: 0,
        unplayed: [],
        failures: [{ name: 'errors', message: describeErrors(unhandled) }],
      })
    writeFileSync(process.env.KDR_TEST_REPORT, JSON.stringify(files))
  }
}

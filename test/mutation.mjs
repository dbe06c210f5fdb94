// Breaks each condition of the safety code in turn with Stryker, and checks that the unit tests beside that code fail.
//
//   npm run test:mutation [-- FILE...] [--fresh] [--workers N]
//
// It repeats only what has changed since its last run, unless --fresh is given. Stryker is installed into .cache.
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { SOURCES } from './mutation.config.mjs'

const STRYKER_VERSION = '10.3.0'
const MIN_CAUGHT_PERCENT = 90

/** Stryker's mutators that change no condition. What remains: tests, comparisons, `&&`, `||`, `??`, `!` and booleans. */
const OTHER_MUTATORS = [
  'ArithmeticOperator',
  'ArrayDeclaration',
  'ArrowFunction',
  'AssignmentOperator',
  'BlockStatement',
  'MethodExpression',
  'ObjectLiteral',
  'OptionalChaining',
  'Regex',
  'StringLiteral',
  'UnaryOperator',
  'UpdateOperator',
]

const root = path.join(import.meta.dirname, '..')
const home = path.join(root, '.cache', `stryker-${STRYKER_VERSION}`)
const stryker = path.join(home, 'node_modules/@stryker-mutator/core/bin/stryker.js')
const [copy, report] = [path.join(home, 'project'), path.join(home, 'report.json')]

const run = (program, args, cwd) => {
  const { status } = spawnSync(program, args, { cwd, stdio: 'inherit' })
  if (status !== 0) process.exit(status ?? 1)
}

const { values, positionals } = parseArgs({
  options: { fresh: { type: 'boolean' }, workers: { type: 'string', default: '1' } },
  allowPositionals: true,
})
const files = positionals.length > 0 ? positionals : SOURCES

if (!existsSync(stryker)) {
  const name = `@stryker-mutator/core@${STRYKER_VERSION}`
  run('npm', ['install', '--no-save', '--no-audit', '--no-fund', '--prefix', home, name], root)
}

// Stryker changes this copy in place. Its own sandbox needs TypeScript's JavaScript API, which TypeScript 7 lacks.
rmSync(copy, { recursive: true, force: true })
mkdirSync(copy)
for (const name of ['package.json', 'src', 'test'])
  cpSync(path.join(root, name), path.join(copy, name), { recursive: true, filter: (one) => !one.endsWith('released') })
if (values.fresh) rmSync(report, { force: true })

const settings = {
  testRunner: 'in-process',
  plugins: ['./test/mutation-runner.mjs'],
  // A condition that runs only while its module loads would need a new process.
  ignoreStatic: true,
  mutate: files,
  mutator: { excludedMutations: OTHER_MUTATORS },
  inPlace: true,
  disableTypeChecks: false,
  concurrency: Number(values.workers),
  // The tests of backups allocate many buffers, and spend a quarter less time with a larger heap.
  testRunnerNodeArgs: ['--min-semi-space-size=64', '--max-semi-space-size=64', '--initial-old-space-size=1024'],
  // A timeout counts as caught, so a busy machine must not cause one.
  timeoutMS: 60_000,
  incremental: true,
  incrementalFile: report,
  reporters: ['progress-append-only'],
}
writeFileSync(path.join(copy, 'stryker.config.json'), JSON.stringify(settings))
run(process.execPath, [stryker, 'run'], copy)

const isCaught = ({ status }) => status === 'Killed' || status === 'Timeout'

const describeSurvivor = (source, { location: { start, end }, replacement }) => {
  const line = source.split('\n')[start.line - 1]
  const original = line.slice(start.column - 1, start.line === end.line ? end.column - 1 : undefined)
  return `  ${start.line}: ${original}  ->  ${replacement.replace(/\s+/g, ' ')}`
}

const all = []
for (const [file, { source, mutants }] of Object.entries(JSON.parse(readFileSync(report, 'utf8')).files)) {
  // The report also has the files of earlier runs.
  if (!files.some((one) => one.split(':')[0] === file)) continue
  const tried = mutants
    .filter(({ status }) => status !== 'Ignored')
    .sort((a, b) => a.location.start.line - b.location.start.line)
  all.push(...tried)
  console.log(`${file}: ${tried.filter(isCaught).length} of ${tried.length} caught`)
  for (const mutant of tried) if (!isCaught(mutant)) console.log(describeSurvivor(source, mutant))
}
const percent = (100 * all.filter(isCaught).length) / all.length
console.log(`${all.filter(isCaught).length} of ${all.length} mutated conditions caught (${percent.toFixed(1)} %)`)
process.exitCode = percent >= MIN_CAUGHT_PERCENT ? 0 : 1

// `npm run test:search -- MINUTES`: plays the searches of test/schedule.mjs with fresh seeds, in rounds, until the time
// is up or one fails. The search that is running then still finishes.
import { spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import path from 'node:path'
import { matchTestFiles } from './plan.mjs'
import { SEARCHES } from './schedule.mjs'

const root = path.join(import.meta.dirname, '..')
const vitest = path.join(root, 'node_modules', 'vitest', 'vitest.mjs')

const [typed = '10', ...words] = process.argv.slice(2)
const searches = SEARCHES.map((search) => ({
  ...search,
  files: search.files
    .flatMap((pattern) => matchTestFiles(pattern))
    .filter((file) => words.length === 0 || words.some((word) => file.includes(word))),
})).filter(({ files }) => files.length > 0)

if (!(Number(typed) > 0) || searches.length === 0) {
  console.error(
    searches.length === 0 ? `no search has ${words.join(', ')} in its path` : `"${typed}" is no number of minutes`,
  )
  console.error('usage: npm run test:search -- MINUTES [WORD...]')
  process.exit(2)
}

/** Ends the process if the search fails. */
const play = ({ files, seeds, title }) => {
  // The fixed samples have the seeds below 10,000.
  const first = randomInt(10_000, 1_000_000_000)
  const KDR_SEED = Array.from({ length: seeds }, (_, at) => first + at).join()
  const args = ['run', ...files, '--bail=1', ...(title === undefined ? [] : ['-t', title])]
  const { status, signal } = spawnSync(process.execPath, [vitest, ...args, '--reporter=dot'], {
    cwd: root,
    stdio: 'inherit',
    env: { ...process.env, KDR_SEED },
  })
  if (status === 0) return
  const command = args.map((word) => (word.includes(' ') ? `'${word}'` : word)).join(' ')
  console.error(`\nThe search ${signal === null ? 'has failed' : `was ended by ${signal}`}. To repeat it:`)
  console.error(`  KDR_SEED=${KDR_SEED} npx vitest ${command}`)
  if (seeds > 1) console.error('KDR_SEED also takes just the seed that the failure names.')
  process.exit(1)
}

const deadline = performance.now() + Number(typed) * 60_000
// A short run begins elsewhere each time, so that it does not always play the same searches.
const start = randomInt(searches.length)
let played = 0
do {
  play(searches[(start + played) % searches.length])
  played += 1
} while (performance.now() < deadline)
console.log(`no failure; played ${Math.min(played, searches.length)} of ${searches.length} searches, in ${played} runs`)

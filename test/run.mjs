// Runs the tiers of test/plan.mjs that this machine can run. With KDR_TIERS=all, as in CI, for the gate of a release
// and for a given time, it starts and stops the labs itself, and a tier that cannot run is a failure.
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { constants, setPriority, tmpdir } from 'node:os'
import path from 'node:path'
import { openLongResults } from './long-results.mjs'
import { announcePlan, LONG_FILES, planTests, saveNotQuickFiles } from './plan.mjs'
import { addProblem, addTierReport, listFileTimes, printSummary } from './summary.mjs'

const args = process.argv.slice(2)
const plan = planTests(args)
const root = path.join(import.meta.dirname, '..')
const vitest = path.join(root, 'node_modules', 'vitest', 'vitest.mjs')
const folder = mkdtempSync(path.join(tmpdir(), 'kdr-tests-'))
const startsLabs = plan.startsLabs || process.env.KDR_TIERS === 'all'

// What a stopped run has to end.
const labList = path.join(folder, 'labs')
const runningVitests = new Set()
const runningPlatforms = new Set()
let isStopped = false

const BACKGROUND_NICE = 10

/** Linux shares the processors between sessions, so the child has its own. Signals to ours do not reach it. */
const moveToBackground = (child) => {
  const stop = () => process.kill(-child.pid)
  // Its workers, too.
  child.kill = stop
  process.on('exit', stop)
  child.on('exit', () => process.off('exit', stop))
  try {
    setPriority(child.pid, BACKGROUND_NICE)
    const file = `/proc/${child.pid}/autogroup`
    if (existsSync(file)) writeFileSync(file, String(BACKGROUND_NICE))
  } catch (error) {
    console.log(`the background tests run with the usual priority: ${error.code}`)
  }
}

/**
 * Linux shares the processors between sessions, and each broker of a lab is one. So beside several labs, all tests and
 * their kdr together would get as much as one broker. Only root may change that. Returns what undoes it, or null.
 */
const raiseSessionPriority = () => {
  const file = '/proc/self/autogroup'
  if (process.getuid?.() !== 0 || !existsSync(file)) return null
  const nice = /nice (-?\d+)/.exec(readFileSync(file, 'utf8'))?.[1]
  try {
    writeFileSync(file, '-8')
  } catch (error) {
    console.log(`the tests run with the usual priority: ${error.code}`)
    return null
  }
  const restore = () => writeFileSync(file, nice ?? '0')
  process.on('exit', restore)
  return restore
}

const spawnVitest = (args, env, { buffered, background }) =>
  new Promise((resolve) => {
    if (isStopped) return
    const child = spawn(process.execPath, [vitest, 'run', ...args], {
      stdio: buffered ? ['ignore', 'pipe', 'pipe'] : 'inherit',
      cwd: root,
      env: {
        ...process.env,
        ...plan.env,
        ...env,
        KDR_TEST_LABS: labList,
        ...(background && { KDR_TEST_BACKGROUND: '1' }),
      },
      detached: background,
    })
    runningVitests.add(child)
    child.on('exit', () => runningVitests.delete(child))
    if (background) moveToBackground(child)
    let output = ''
    for (const stream of buffered ? [child.stdout, child.stderr] : []) {
      stream.setEncoding('utf8').on('data', (text) => {
        output += text
      })
    }
    // A file that was stopped has no result.
    child.on('close', (status) => isStopped || resolve({ status, output }))
  })

/** `buffered`: the tier runs beside another, so its output is printed when it has ended. */
const runFiles = async ({ name, files, workers, flags = [] }, { env = {}, buffered = false, background = false }) => {
  console.log(`\n== ${name}`)
  const start = performance.now()
  const report = path.join(folder, `${name.replaceAll(/[ /]/g, '-')}.json`)
  const args = [...files, ...flags, `--maxWorkers=${workers}`, '--reporter=default', '--reporter=./test/report.mjs']
  const { status, output } = await spawnVitest(args, { ...env, KDR_TEST_REPORT: report }, { buffered, background })
  if (buffered) console.log(`\n== ${name}, its output\n${output}`)
  const seconds = (performance.now() - start) / 1000
  return { ...addTierReport(name, report, status, seconds), seconds }
}

const longResults = openLongResults(root, LONG_FILES)

if (plan.gate && longResults.doubt !== null) {
  console.error(`FAILED: the gate cannot pass, because ${longResults.doubt}`)
  rmSync(folder, { recursive: true, force: true })
  process.exit(1)
}

const startedFiles = new Set()
const countMinutes = () => performance.now() / 60_000

/** One process for each file, so that its result is kept when the run is stopped. */
const runLongFiles = async ({ files, cleanUp }, options) => {
  for (const file of files) {
    if (startedFiles.has(file)) continue
    startedFiles.add(file)
    if (countMinutes() >= (plan.minutes ?? Infinity)) {
      console.log(`\n${file}: not run, the time is up`)
      continue
    }
    // After a failure the lab is broken, and every later test would wait for its timeout.
    const outcome = await runFiles({ name: file, files: [file], workers: 1, flags: ['--bail=1'] }, options)
    if (plan.gate && outcome.hasPassed && outcome.unplayed.length > 0)
      addProblem(`${file} has skipped tests that need a program, a lab or root: ${outcome.unplayed.join('; ')}`)
    longResults.record(file, outcome)
    if (file !== files.at(-1)) await cleanUp?.()
  }
}

/** Judges by the stored results, so the files that an earlier run has passed on this commit count too. */
const judgeGate = (files) => {
  const { commit, listUnproven } = longResults
  const unproven = listUnproven(files)
  if (unproven.length > 0)
    return addProblem(`the gate lacks a pass on a clean tree of ${commit} for ${unproven.join(', ')}`)
  console.log(
    `\ngate: all ${files.length} files have passed on ${commit}; this run took ${Math.round(countMinutes())} min`,
  )
}

const reportNotRun = (name, why) => {
  console.log(`\n${name}: not run, ${why}`)
  if (startsLabs) addProblem(`${name} could not run: ${why}`)
}

const runTier = async (tier, options) => {
  if (isStopped) return
  const lab = startsLabs ? tier.lab : undefined
  if (lab) runningPlatforms.add(lab)
  const { env = {}, why } = (await lab?.up()) ?? {}
  if (why !== undefined) return reportNotRun(tier.name, why)
  const restorePriority = tier.raisesPriority ? raiseSessionPriority() : null
  try {
    const obstacle = (await tier.findObstacle?.(env)) ?? null
    if (obstacle !== null) return reportNotRun(tier.name, obstacle)
    await (tier.isLong ? runLongFiles : runFiles)(tier, { env, ...options })
  } finally {
    restorePriority?.()
    await lab?.down()
    runningPlatforms.delete(lab)
  }
}

/** Brokers that stayed would take the processors from the next run. */
const stopRun = async (signal) => {
  // npm repeats the signal of the terminal.
  if (isStopped) return
  isStopped = true
  console.log('\nstopped: taking the labs down')
  await Promise.all([...runningVitests].map((child) => child.kill() && once(child, 'exit')))
  const script = ['test/lab/remove-leftovers.ts', labList]
  if (existsSync(labList)) spawnSync(process.execPath, script, { cwd: root, stdio: 'inherit' })
  await Promise.all([...runningPlatforms].map((lab) => lab.down()))
  rmSync(folder, { recursive: true, force: true })
  process.exit(128 + constants.signals[signal])
}

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, stopRun)

await announcePlan(plan, { startsLabs })
if (plan.isLong) {
  raiseSessionPriority()
  // The lane of Kubernetes is the longest, and no other lane can take its files.
  process.env.KDR_LAB_CPU_SHARES ??= '14000'
}
const orderLane = (lane) => (plan.isLong ? longResults.order(lane, { skipPassed: plan.skipsPassed }) : lane)
let background
for (const lanes of plan.stages) {
  if (lanes.flat().some(({ name }) => name === plan.background?.startsBeside))
    background = runTier(plan.background, { buffered: true, background: true })
  await Promise.all(
    lanes.map(orderLane).map(async (lane, at) => {
      // The first lane shows its progress, except among the long tests, whose lanes all print for hours.
      for (const tier of lane) await runTier(tier, { buffered: lanes.length > 1 && (plan.isLong || at > 0) })
    }),
  )
}
if (plan.background && !background)
  addProblem(`${plan.background.name} did not start: see startsBeside in test/plan.mjs`)
await background
if (!isStopped) {
  if (plan.gate) judgeGate(plan.gate)
  if (process.env.KDR_SAVE_TIMES && args.length === 0) saveNotQuickFiles(listFileTimes())
  rmSync(folder, { recursive: true, force: true })
  process.exit(printSummary())
}

// Which tests each command runs, by the table in test/schedule.mjs. A tier is one call of vitest: its files, what it
// needs of the machine, and its minutes on two fast cores.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { readLastRuns, readLongDurations } from './long-results.mjs'
import { SCHEDULE } from './schedule.mjs'
import { DOCKER, HOSTS, KUBERNETES, NEEDS_CHROMIUM, NEEDS_KAFKA } from './tiers.mjs'

const ROOT = path.join(import.meta.dirname, '..')

const TEST_FILES = readdirSync(import.meta.dirname, { recursive: true })
  .filter((file) => file.endsWith('.test.ts'))
  .map((file) => path.join('test', file))
  .sort()

/** Lists the files that match a pattern, as `unit/*` or `real/(drill|manual)`. Throws if there is none. */
export const matchTestFiles = (pattern, files = TEST_FILES) => {
  const matcher = new RegExp(`^test/${pattern.replaceAll('*', '.*')}\\.test\\.ts$`)
  const matches = files.filter((file) => matcher.test(file))
  if (matches.length === 0) throw new Error(`test/schedule.mjs: no test file is left for ${pattern}`)
  return matches
}

/** Returns each file with its row. */
export const scheduleFiles = (files, schedule = SCHEDULE) => {
  const left = new Set(files)
  const take = (pattern) => matchTestFiles(pattern, [...left]).filter((file) => left.delete(file))
  const scheduled = schedule.flatMap((row) => row.files.flatMap(take).map((file) => ({ ...row, file })))
  if (left.size > 0) throw new Error(`test/schedule.mjs has no row for ${[...left].join(', ')}`)
  return scheduled
}

const SCHEDULED = scheduleFiles(TEST_FILES)

const defineTier = (name, tier) => ({
  name,
  ...tier,
  files: SCHEDULED.flatMap((row) => (row.tier === name ? row.file : [])),
})

const defineTiers = (tiers) =>
  Object.fromEntries(Object.entries(tiers).map(([name, tier]) => [name, defineTier(name, tier)]))

const USUAL = defineTiers({
  // Many unit tests wait for a process or a timer, which leaves room for a third worker.
  unit: { minutes: 1, workers: 3 },
  simulated: { minutes: 2, workers: 2 },
  drill: { minutes: 1, workers: 1, ...NEEDS_KAFKA },
})

/** The drill runs beside the simulated tests, whose virtual time a busy machine does not change. */
const USUAL_STAGE = [[USUAL.simulated, USUAL.unit], [USUAL.drill]]

const CI = defineTiers({
  slow: { minutes: 10, workers: 2 },
  bundle: { minutes: 4, workers: 1 },
  // Tests of real clusters mostly wait for sessions to expire, so two run side by side. More would starve each other.
  real: { minutes: 4, workers: 2, raisesPriority: true, ...NEEDS_KAFKA },
  hosts: { minutes: 3, workers: 1, ...HOSTS },
  pages: { minutes: 1, workers: 1, ...NEEDS_CHROMIUM },
  docker: { minutes: 2, workers: 1, ...DOCKER },
  contract: { minutes: 3, workers: 1, ...NEEDS_KAFKA },
  kubernetes: { minutes: 6, workers: 1, ...KUBERNETES },
})

/** Stages run one after the other, and the lanes of a stage side by side. Two cores carry three labs at most. */
const CI_STAGES = [
  [[CI.slow], [CI.hosts, CI.bundle, CI.pages]],
  [[CI.real]],
  [[CI.kubernetes], [CI.docker, CI.contract]],
]

/** Takes the processor time that the last stage leaves while it waits. The earlier stages leave none. */
const BACKGROUND = defineTier('simulations', {
  startsBeside: 'kubernetes',
  minutes: 8,
  workers: 2,
})

const SWEEPS = defineTier('sweeps', { minutes: 6, workers: 2 })

/** These variables replace the samples of CI by all cases. */
const EXHAUSTIVE_ENV = {
  KDR_KILLS: 'all',
  KDR_ENDINGS: 'all',
  KDR_PAIRS: 'all',
  KDR_DISASTERS: 'all',
  KDR_DAMAGED: '1000',
}

const LONG_ROWS = SCHEDULED.filter(({ tier }) => tier === undefined)

/** A long test belongs to the first of these tiers whose `paths` match it. */
const LONG_TIERS = [
  { name: 'long-docker', paths: /docker|deployments\/runbook/, ...DOCKER },
  { name: 'long-kubernetes', paths: /kubernetes/, ...KUBERNETES },
  { name: 'long-hosts', paths: /-hosts\./, ...HOSTS },
  { name: 'long-process', paths: /./, ...NEEDS_KAFKA },
]

const LONG_SECONDS = readLongDurations(ROOT)
/** The median of the measured files counts for a file until it has been measured. */
const UNMEASURED_SECONDS = [...LONG_SECONDS.values()].sort((a, b) => a - b)[LONG_SECONDS.size >> 1]

/** A job is one call of vitest for a long test file. */
const LONG_JOBS = LONG_ROWS.map(({ file, when }) => ({
  file,
  isInGate: when === 'release',
  seconds: LONG_SECONDS.get(file) ?? UNMEASURED_SECONDS,
}))

export const LONG_FILES = LONG_JOBS.map(({ file }) => file)

const findLongTier = (file) => LONG_TIERS.find(({ paths }) => paths.test(file))
const LAB_LANES = ['long-kubernetes', 'long-docker', 'long-hosts']

/** Each lane runs the files of its lab, then those of processes that no other lane has begun. */
const toLongLanes = (tiers) =>
  LAB_LANES.map((own) => tiers.filter(({ name, lab }) => name === own || lab === undefined)).filter(
    (lane) => lane.length > 0,
  )

const planLongJobs = (jobs) => {
  const tiers = LONG_TIERS.map((tier) => {
    const own = jobs.filter(({ file }) => findLongTier(file) === tier)
    const minutes = Math.ceil(own.reduce((sum, { seconds }) => sum + seconds, 0) / 60)
    return { ...tier, isLong: true, minutes, files: own.map(({ file }) => file) }
  })
  return { isLong: true, stages: [toLongLanes(tiers.filter(({ files }) => files.length > 0))] }
}

const TIERS = [
  ...Object.values(USUAL),
  ...CI_STAGES.flat(2),
  BACKGROUND,
  SWEEPS,
  ...new Set(planLongJobs(LONG_JOBS).stages.flat(2)),
]

/**
 * Takes the jobs that have waited longest, as far as they fit into the lanes. Among those that have never run, chance
 * decides, so that new machines do not all play the same.
 */
export const chooseWaitingJobs = (jobs, minutes, lastRunOf) => {
  const lanes = LAB_LANES.map(() => 0)
  return jobs
    .map((job) => ({ job, lastRun: lastRunOf(job.file), lot: Math.random() }))
    .sort((a, b) => a.lastRun - b.lastRun || a.lot - b.lot)
    .flatMap(({ job }) => {
      const own = LAB_LANES.indexOf(findLongTier(job.file).name)
      const lane = own >= 0 ? own : lanes.indexOf(Math.min(...lanes))
      if (lanes[lane] + job.seconds > minutes * 60) return []
      lanes[lane] += job.seconds
      return job
    })
}

/** The gate plays its own files for every release, so they get none of this time. */
const planWaitingTests = (jobs, minutes) => {
  const others = jobs.filter(({ isInGate }) => !isInGate)
  const chosen = chooseWaitingJobs(others, minutes, readLastRuns(ROOT))
  if (chosen.length === 0) throw new Error(`none of these long tests outside the gate fits into ${minutes} min`)
  const tooLong = others.filter(({ seconds }) => seconds > minutes * 60).map(({ file }) => file)
  const leftOut = [
    `the gate (npm run test:release), and ${others.length - chosen.length} of the ${others.length} other files`,
    ...(tooLong.length > 0 ? [`always, because each takes more than ${minutes} min: ${tooLong.join(', ')}`] : []),
  ]
  return { ...planLongJobs(chosen), minutes, startsLabs: true, leftOut }
}

/** `args`: optionally minutes, then subjects. Only the files whose path contains one of the subjects count, or all. */
const planLongTests = (args) => {
  if (args.length === 0) return { ...planLongJobs(LONG_JOBS), skipsPassed: true }
  const minutes = /^\d+$/.test(args[0]) ? Number(args[0]) : null
  const subjects = args.slice(minutes === null ? 0 : 1)
  const unknown = subjects.filter((subject) => !LONG_FILES.some((file) => file.includes(subject)))
  if (unknown.length > 0)
    throw new Error(`no long test has ${unknown.join(', ')} in its path:\n${LONG_FILES.join('\n')}`)
  const jobs = LONG_JOBS.filter(
    ({ file }) => subjects.length === 0 || subjects.some((subject) => file.includes(subject)),
  )
  return minutes === null ? planLongJobs(jobs) : planWaitingTests(jobs, minutes)
}

const planGate = (args) => {
  if (args.length > 0) throw new Error(`the gate is the same for every release, and takes no ${args.join(' ')}`)
  const jobs = LONG_JOBS.filter(({ isInGate }) => isInGate)
  const leftOut = [
    'the tests of CI, which must have passed on this commit (.ci/run)',
    `${LONG_JOBS.length - jobs.length} other long files (npm run test:long), and the sweeps (npm run test:exhaustive)`,
  ]
  // The gate has one lab for each of two cores. Beside a third, brokers and kdr miss their timeouts on slow cores.
  const stages = planLongJobs(jobs).stages.map((lanes) => lanes.filter((lane) => lane.some(({ lab }) => lab)))
  return { isLong: true, stages, gate: jobs.map(({ file }) => file), skipsPassed: true, startsLabs: true, leftOut }
}

/** The files of `npm test` that take 2 s or more. A file that the list does not know yet counts as quick. */
const NOT_QUICK_LIST = path.join(import.meta.dirname, 'not-quick.txt')
const NOT_QUICK = readFileSync(NOT_QUICK_LIST, 'utf8').split('\n')

const WITHOUT_SERVERS = [...USUAL.unit.files, ...USUAL.simulated.files]
const isGuardTest = (file) => file.includes('guard')

/** Writes that list again, from the seconds that each file of a whole `npm test` has taken. */
export const saveNotQuickFiles = (times) => {
  const slow = times.flatMap(({ name, seconds }) => (seconds >= 2 && !isGuardTest(name) ? name : []))
  writeFileSync(
    NOT_QUICK_LIST,
    `${slow
      .filter((file) => WITHOUT_SERVERS.includes(file))
      .sort()
      .join('\n')}\n`,
  )
}

/** A selection from other tiers: the fast files, and every test of guards that needs no server, however slow. */
const QUICK = {
  name: 'quick',
  minutes: 2,
  workers: 2,
  files: [
    ...WITHOUT_SERVERS.filter((file) => isGuardTest(file) || !NOT_QUICK.includes(file)),
    ...[...CI.slow.files, ...BACKGROUND.files].filter(isGuardTest),
  ],
}

const LEFT_OUT_OF_CI =
  'sweeps and the cases outside the samples (npm run test:exhaustive), and what takes hours (npm run test:long)'
const CI_TIER_NAMES = [...Object.keys(CI), BACKGROUND.name].join(', ')

const RUNS = {
  quick: { stages: [[[QUICK]]], leftOut: ['the files in test/not-quick.txt, and real brokers (npm test)'] },
  usual: { stages: [USUAL_STAGE], leftOut: [`${CI_TIER_NAMES} (npm run test:all), ${LEFT_OUT_OF_CI}`] },
  rest: { stages: CI_STAGES, background: BACKGROUND, leftOut: [LEFT_OUT_OF_CI] },
  all: { stages: [USUAL_STAGE, ...CI_STAGES], background: BACKGROUND, leftOut: [LEFT_OUT_OF_CI] },
  exhaustive: { stages: [[[CI.slow, BACKGROUND, SWEEPS]]], env: EXHAUSTIVE_ENV },
}

/**
 * `args`: nothing (`npm test`), `quick`, `all`, `rest` (what CI adds to `npm test`), `exhaustive`, `long` with minutes
 * or subjects, `release`, or names of tiers.
 */
export const planTests = (args) => {
  const [first = 'usual', ...more] = args
  if (first === 'long') return planLongTests(more)
  if (first === 'release') return planGate(more)
  if (more.length === 0 && first in RUNS) return RUNS[first]
  const unknown = args.filter((name) => !TIERS.some((tier) => tier.name === name))
  if (unknown.length > 0)
    throw new Error(
      `there is no tier ${unknown.join(', ')}: ${[...Object.keys(RUNS), 'long', 'release', ...TIERS.map(({ name }) => name)].join(', ')}`,
    )
  return { stages: [[TIERS.filter(({ name }) => args.includes(name))]] }
}

export const estimateMinutes = (stages, runnable = stages.flat(2)) => {
  const sumMinutes = (list) =>
    list.filter((tier) => runnable.includes(tier)).reduce((sum, tier) => sum + tier.minutes, 0)
  // A tier that is in every lane fills them evenly.
  const estimateStage = (lanes) => {
    const isOwn = (tier) => !lanes.every((lane) => lane.includes(tier))
    const evenShare = Math.ceil(sumMinutes([...new Set(lanes.flat())]) / Math.max(1, lanes.length))
    return Math.max(evenShare, ...lanes.map((lane) => sumMinutes(lane.filter(isOwn))))
  }
  return stages.reduce((sum, lanes) => sum + estimateStage(lanes), 0)
}

/** Says before anything runs what will, what will not and why, and about how long it takes. */
export const announcePlan = async ({ stages, background = [], leftOut = [], env }, { startsLabs }) => {
  const chosen = [...new Set([stages, background].flat(3))]
  const obstacles = await Promise.all(
    chosen.map(({ findObstacle, lab }) => (startsLabs && lab !== undefined ? null : (findObstacle?.({}) ?? null))),
  )
  const runnable = chosen.filter((_, at) => obstacles[at] === null)
  // The minutes of a tier are those of its samples.
  const time = env ? 'with all their cases' : `about ${estimateMinutes(stages, runnable)} min on two fast cores`
  console.log(`runs: ${runnable.map(({ name }) => name).join(', ')}; ${time}`)
  for (const [at, { name }] of chosen.entries())
    if (obstacles[at] !== null) console.log(`cannot run: ${name}: ${obstacles[at]}`)
  for (const each of leftOut) console.log(`left out: ${each}`)
}

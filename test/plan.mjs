// Which tests each command runs. A tier is one call of vitest: its files, what it needs of the machine, and its time on
// two cores. Every test file is in exactly one tier: what `npm test` and CI do not name is a long test.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { readLongDurations } from './long-results.mjs'
import { DOCKER, HOSTS, KUBERNETES, NEEDS_CHROMIUM, NEEDS_KAFKA } from './tiers.mjs'

const TEST_FILES = readdirSync(import.meta.dirname, { recursive: true })
  .filter((file) => file.endsWith('.test.ts'))
  .map((file) => path.join('test', file))
  .sort()

const assigned = new Set()

const toMatcher = (pattern) => new RegExp(`^test/${pattern.replaceAll('*', '.*')}\\.test\\.ts$`)

/** Takes the files that match a pattern, as `unit/*` or `real/(drill|manual)`, unless an earlier call has taken them. */
const take = (...patterns) =>
  patterns.flatMap((pattern) => {
    const matcher = toMatcher(pattern)
    const files = TEST_FILES.filter((file) => matcher.test(file) && !assigned.has(file))
    if (files.length === 0) throw new Error(`test/plan.mjs: no test file is left for ${pattern}`)
    for (const file of files) assigned.add(file)
    return files
  })

// They depend most on the version of Node, so they stay on the one that started the tests.
const BUNDLE_FILES = take(
  'bundle/*',
  'unit/cli/replaced',
  'unit/backup/(write/write-archive|verify/worker-results|shards/worker)',
)

// Without real servers, but too slow for `npm test`.
const SLOW_FILES = take(
  // They start kdr or other programs many times.
  'unit/cli/(edge|foreign-text|silent|odd-past|commands/backup/backup|commands/backup-drill|commands/unreachable|commands/escalate|commands/completion|*/policies)',
  'unit/cli/commands/readiness/install/environment',
  'unit/cli/commands/(show|same-numbers|recover/assume-failure|config/command-config|config/own-steps|runs/simulated)',
  'unit/adapters/process/(rebuild|control)',
  'unit/adapters/s3/aws-settings',
  'unit/adapters/log-dir/(copy-replicas|replicas-by-shell|minimal-images)',
  'unit/model/memory-heap-growth',
  'unit/cli/(help|run/team-runs|commands/backup/verify/in-cluster)',
  'released/(commands|opens-*)',
  // They write or damage many archives.
  'unit/backup/(protect/chains|protect/year|read/unlisted-archives)',
  'unit/backup/(create/create-backup|stored-files|damage|any-size|prune/remove|format/encryption)',
  // They search through random histories or damaged input.
  'unit/backup/(merge/random-histories|merge/merge-archives|create/cut|damaged-parsers)',
  'unit/(adapters/damaged-answers|config/parse-damaged)',
  'unit/(model/batches/batch-damaged|model/batches/repack-random|survey/mirror/positions|backup/shards/plan-shards-racks)',
  // They wait for real timeouts.
  'unit/adapters/(kafka/connection/link-sessions|kafka/connection/tokens|http/client|kubernetes/disks/claims)',
  // Only a new Node has the fault that it looks for.
  'unit/adapters/http/proxy',
  // They play hundreds of runs.
  'unit/(scenarios/diagnose|report/report|report/report-result)',
  // Their backups use real threads.
  'simulated/*/(quorum-rebuild|missing-data|advice|protect|schema-ids|recover-topic|endings|complete-loss*|restore-(shards|operators|backup|other-choice))',
  'simulated/*/(planted-mistakes|reset-ways-out|shrunken-logs|write-test)',
  'simulated/*/(abandon*|protect-after-restore|restore-quotas|left-changes|assumed-grants|expired-lock)',
  'simulated/*/(restore-(broker-failure|client-state)|recover-data-history|diagnose-(clients|unfinished-restore))',
)

// Hundreds of runs in virtual time, so a busy machine does not change their results.
const SIMULATION_FILES = take(
  'simulated/*/(failover|failover-(setups|guards|edges|seeds)|multi-broker|folders|ordinals|dead-ends)',
  'simulated/*/(diagnose-screen|running-brokers|impolite-majorities|hidden-facts|power-cut|start-groups|ordered-pods)',
  'simulated/*/(full-disks|old-disks|healed-nodes|blackout|missed-answers|vanished-causes|quorum-scaled-down)',
  'simulated/*/(incident-loss|affected-groups|disk-retries|damaged-files|stalled-links|blind-looks|slow-copies)',
  'simulated/*/(operator|stall-evidence|zookeeper-sets|removed-segments|one-diagnosis|elections|all-nodes|expired-certificates)',
  'simulated/*/(*kill|disturbed-calls|seeds|life|random-faults|home|follow-next|every-scenario|plan|disk-full|stuck-partitions)',
)

// Tests of real clusters mostly wait for sessions to expire, so two run side by side. More would starve each other.
const USUAL = [
  { name: 'unit', minutes: 3, workers: 2, files: take('unit/*', 'manual/*', 'released/*') },
  { name: 'simulated', minutes: 2, workers: 2, files: take('simulated/*', 'contract/simulated') },
  { name: 'drill', minutes: 1, workers: 1, ...NEEDS_KAFKA, files: take('real/drill') },
]

/**
 * The Node of kdr's image, on which the tests run faster than on Node 20. A tier without `nodeVersion` runs on the
 * Node that started the tests.
 */
const FAST_NODE = '24'

const CI = {
  slow: { minutes: 13, workers: 2, nodeVersion: FAST_NODE, files: SLOW_FILES },
  bundle: { minutes: 4, workers: 1, files: BUNDLE_FILES },
  real: {
    minutes: 14,
    workers: 2,
    raisesPriority: true,
    nodeVersion: FAST_NODE,
    ...NEEDS_KAFKA,
    files: take(
      'real/(every-scenario-4|complete-loss|failover-drill|multi-broker-emptied-replica|released-4)',
      'real/(backup-round-trip|backup-stores|complete-loss-clients|random-faults)',
      'real/(installed|alerts|printed-commands|terminal|closed-terminal|screen|secrets|managed-service|client-properties)',
    ),
  },
  hosts: { minutes: 3, workers: 1, ...HOSTS, files: take('hosts/*') },
  runbook: { minutes: 3, workers: 1, ...DOCKER, files: take('deployments/runbook') },
  pages: { minutes: 1, workers: 1, ...NEEDS_CHROMIUM, files: take('pages/*') },
  docker: { minutes: 2, workers: 1, ...DOCKER, files: take('docker/recovery') },
  contract: {
    minutes: 3,
    workers: 1,
    ...NEEDS_KAFKA,
    files: take('contract/real-(directory|kafka-requests|released-leases|s3|system)'),
  },
  kubernetes: {
    minutes: 10,
    workers: 1,
    nodeVersion: FAST_NODE,
    ...KUBERNETES,
    files: take('kubernetes/(recovery|image|kubeconfig|manifests|permissions|readiness|routes|strimzi)'),
  },
}

const toLane = (...names) => names.map((name) => ({ name, ...CI[name] }))

/** Stages run one after the other, and the lanes of a stage side by side. Two cores carry three labs at most. */
const CI_STAGES = [
  [toLane('slow'), toLane('hosts', 'bundle')],
  [toLane('real')],
  [toLane('runbook'), toLane('pages')],
  [toLane('kubernetes'), toLane('docker', 'contract')],
]

/** Takes the processor time that the last stages leave while they wait. The earlier stages leave none. */
const BACKGROUND = {
  name: 'simulations',
  startsBeside: 'runbook',
  minutes: 6,
  workers: 2,
  nodeVersion: FAST_NODE,
  files: SIMULATION_FILES,
}

const LONG_SECONDS = readLongDurations(path.join(import.meta.dirname, '..'))
/** The time that counts for a file until it has been measured. */
const UNMEASURED_SECONDS = 900

const withFiles = (tier, files) => {
  const seconds = files.reduce((sum, file) => sum + (LONG_SECONDS.get(file) ?? UNMEASURED_SECONDS), 0)
  return { ...tier, files, minutes: Math.ceil(seconds / 60) }
}

const LONG = [
  { name: 'long-docker', ...DOCKER, files: take('*docker*') },
  { name: 'long-kubernetes', ...KUBERNETES, files: take('*kubernetes*') },
  { name: 'long-hosts', ...HOSTS, files: take('long/*-hosts') },
  { name: 'long-process', ...NEEDS_KAFKA, files: take('*') },
].map((tier) => withFiles({ ...tier, nodeVersion: FAST_NODE }, tier.files))

/**
 * What a release runs in Docker and on Kubernetes: a drill of every scenario in one mode, the tests of the adapters,
 * and one file for each feature that no drill reaches. On processes and hosts, it runs every long test.
 */
const RELEASE_PLATFORM_FILES = [
  'long/(every-scenario|failover|complete-loss-from-nothing)-*',
  'docker/*',
  'kubernetes/(?!drills)*',
  'long/(manual-getting-started|strimzi-combined|lock-lease|complete-loss-workers)-*',
].map(toMatcher)

const isInRelease = (file) => !/docker|kubernetes/.test(file) || RELEASE_PLATFORM_FILES.some((each) => each.test(file))

/** Each lane runs the files of its lab, then those of processes that no other lane has begun. */
const toLongLanes = (tiers) =>
  ['long-kubernetes', 'long-docker', 'long-hosts']
    .map((own) => tiers.filter(({ name, lab }) => name === own || lab === undefined))
    .filter((lane) => lane.length > 0)

const planLongFiles = (isChosen) => {
  const tiers = LONG.map((tier) => withFiles(tier, tier.files.filter(isChosen)))
  return { isLong: true, stages: [toLongLanes(tiers.filter(({ files }) => files.length > 0))] }
}

const NODE_VERSIONS = ['20', '22', '24']

const TIERS = [...USUAL, ...CI_STAGES.flat(2), BACKGROUND, ...LONG]

/**
 * The long tests whose path contains one of the subjects, or all. Only a run of all repeats the contracts on other Node
 * versions.
 */
const planLongTests = (subjects) => {
  if (subjects.length === 0) return { ...planLongFiles(() => true), skipsPassed: true, nodeVersions: NODE_VERSIONS }
  const unknown = subjects.filter(
    (subject) => subject !== 'node' && !LONG.some(({ files }) => files.some((file) => file.includes(subject))),
  )
  if (unknown.length > 0)
    throw new Error(
      `no long test has ${unknown.join(', ')} in its path:\n${LONG.flatMap(({ files }) => files).join('\n')}`,
    )
  return {
    ...planLongFiles((file) => subjects.some((subject) => file.includes(subject))),
    nodeVersions: subjects.includes('node') ? NODE_VERSIONS : [],
  }
}

/** With `--since COMMIT`, a file also counts as passed if it has passed at that commit or a later one. */
const planRelease = (args) => {
  const { since } = parseArgs({ args, options: { since: { type: 'string' } } }).values
  return { ...planLongFiles(isInRelease), skipsPassed: true, since, startsLabs: true, nodeVersions: NODE_VERSIONS }
}

/** The files of `npm test` that take 2 s or more. A file that the list does not know yet counts as quick. */
const NOT_QUICK_LIST = path.join(import.meta.dirname, 'not-quick.txt')
const NOT_QUICK = readFileSync(NOT_QUICK_LIST, 'utf8').split('\n')

const WITHOUT_SERVERS = USUAL.filter(({ findObstacle }) => findObstacle === undefined).flatMap(({ files }) => files)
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
    ...[...SLOW_FILES, ...SIMULATION_FILES].filter(isGuardTest),
  ],
}

const RUNS = {
  quick: { stages: [[[QUICK]]] },
  usual: { stages: [[USUAL]] },
  rest: { stages: CI_STAGES, background: BACKGROUND },
  all: { stages: [[USUAL], ...CI_STAGES], background: BACKGROUND },
}

/**
 * `args`: nothing (`npm test`), `quick`, `all`, `rest` (what CI adds to `npm test`), `long` and subjects, `release`, or
 * names of tiers.
 */
export const planTests = (args) => {
  const [first = 'usual', ...more] = args
  if (first === 'long') return planLongTests(more)
  if (first === 'release') return planRelease(more)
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
export const announcePlan = async ({ stages, background = [] }, { startsLabs }) => {
  const chosen = [...new Set([stages, background].flat(3))]
  const obstacles = await Promise.all(
    chosen.map(({ findObstacle, lab }) => (startsLabs && lab !== undefined ? null : (findObstacle?.({}) ?? null))),
  )
  const runnable = chosen.filter((_, at) => obstacles[at] === null)
  const total = estimateMinutes(stages, runnable)
  console.log(`runs: ${runnable.map(({ name }) => name).join(', ')}; about ${total} min on two cores`)
  for (const [at, { name }] of chosen.entries())
    if (obstacles[at] !== null) console.log(`cannot run: ${name}: ${obstacles[at]}`)
  if (chosen.includes(QUICK)) console.log('left out: the files in test/not-quick.txt, and real brokers (npm test)')
  const leftOut = [...CI_STAGES.flat(2), BACKGROUND].filter((tier) => !chosen.includes(tier)).map(({ name }) => name)
  if (leftOut.length > 0 && chosen.includes(USUAL[0]))
    console.log(`left out: ${leftOut.join(', ')} (npm run test:all), and what takes hours (npm run test:long)`)
}

// What each command that reads a store costs after a month of a busy cluster's backups, and with 100 backups.
// ../busy-bucket.mjs imitates the bucket. Every command starts with an empty state folder and an empty cache.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, readFileSync, statSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { NAME } from '../lab.mjs'
import { median, stopped } from '../measure.mjs'
import { produce } from '../records.mjs'

const FEW = 100
const [TOPIC, PARTITIONS, RESTORED] = ['busy', 100, 'again-']
/** Two thirds of the partitions get no record. */
const [QUIET_TOPIC, QUIET_PARTITIONS] = ['busy-quiet', 200]
const STEADY_ROUNDS = 7
const MAX_WAIT_MINUTES = 30

const waitFor = async (what, isDone) => {
  for (const start = performance.now(); !isDone(); await sleep(100, undefined, { signal: stopped }))
    if (performance.now() - start > MAX_WAIT_MINUTES * 60_000) throw new Error(`waited too long for ${what}`)
}

/** Makes the real increment that the bucket copies. */
const createSeed = async ({ home, kdr }, lab, backups) => {
  const seed = path.join(home, 'busy-seed')
  const create = ['backup', 'create', '--bootstrap', lab.bootstrap, '--store', seed]
  await lab.create([`${TOPIC}:${PARTITIONS}:3`], Math.max(backups, FEW))
  await lab.create([`${QUIET_TOPIC}:${QUIET_PARTITIONS}:3`], 0)
  await kdr(create)
  await lab.create([`${TOPIC}:${PARTITIONS}`], 1)
  await kdr([...create, '--incremental'])
  return seed
}

const openBucket = async ({ home, node, program, run }, lab, seed, backups) => {
  const args = ['bench/busy-bucket.mjs', seed, '--backups', `${backups}`]
  const cwd = path.join(import.meta.dirname, '..', '..')
  const server = spawn(node, args, { cwd, stdio: ['ignore', 'pipe', 'inherit'] })
  const [line] = await Promise.race([once(server.stdout, 'data'), once(server, 'exit').then(() => [])])
  if (line === undefined) throw new Error('the bucket did not start')
  const { env, chainEnds } = JSON.parse(line)

  /** Returns the number of requests since the last call. */
  const countRequests = async () => {
    const counts = await (await fetch(`${env.AWS_ENDPOINT_URL_S3}/requests`)).json()
    console.error(`    ${JSON.stringify(counts)}`)
    return Object.values(counts).reduce((sum, count) => sum + count, 0)
  }
  /** `script` is a shell's, and gets kdr's command line as its arguments. */
  const kdr = async (command, script = 'exec "$@"') => {
    const folder = mkdtempSync(path.join(home, 'busy-'))
    const where = [
      '--store',
      's3://busy',
      ...(['list', 'show'].includes(command[1]) ? [] : ['--bootstrap', lab.bootstrap]),
    ]
    console.error(`  kdr ${command.join(' ')}, with ${backups} backups`)
    await countRequests()
    const used = await run(['sh', '-c', script, 'sh', ...program, ...command, ...where], {
      env: { ...env, XDG_STATE_HOME: folder, XDG_CACHE_HOME: folder },
    })
    return { ...used, requests: await countRequests() }
  }
  return { kdr, countRequests, chainEnds, close: () => server.kill() }
}

/** Runs kdr protect until it has made this many backups after its first. */
const measureProtect = async ({ home }, lab, bucket, rounds) => {
  const events = path.join(mkdtempSync(path.join(home, 'busy-')), 'events')
  const read = (file) => (statSync(file, { throwIfNoEntry: false }) ? readFileSync(file, 'utf8') : '')
  const countBackups = () => read(events).split('"protect.backup"').length - 1
  const watch = async () => {
    const start = performance.now()
    await waitFor('the first backup', () => countBackups() > 0)
    const first = (performance.now() - start) / 1000
    await bucket.countRequests()
    const writing = rounds > 0 && produce(lab, TOPIC, 'none', { records: 15 * rounds, throughput: 1 })
    const counts = []
    while (counts.length < rounds) {
      await waitFor('the next backup', () => countBackups() > counts.length + 1)
      counts.push(await bucket.countRequests())
    }
    await writing
    return { first, requests: median(counts) }
  }
  // kdr protect writes no backup of an idle cluster.
  await lab.create([`${TOPIC}:${PARTITIONS}`], 1)
  const command = ['protect', '--listen', '19466', '--output', 'ndjson']
  const running = bucket.kdr(command, `echo $$ > '${events}.pid'; exec "$@" > '${events}'`)
  const watching = watch().finally(() => process.kill(Number(read(`${events}.pid`)), 'SIGTERM'))
  return (await Promise.all([watching, running]))[0]
}

/** Restores the first chain, and takes the time until a broker has a record on its disk. */
const measureRestore = async ({ home }, lab, bucket) => {
  const data = path.join(home, 'kdr', 'labs', NAME, 'kafka1', 'data')
  const sizeOf = (folder) => statSync(path.join(data, folder, `${'0'.repeat(20)}.log`), { throwIfNoEntry: false })?.size
  const command = ['backup', 'restore', bucket.chainEnds[0], 'all', '--topic-prefix', RESTORED]
  const pidFile = path.join(mkdtempSync(path.join(home, 'busy-')), 'pid')
  const readPid = () => Number(readFileSync(pidFile, 'utf8'))
  let hasEnded = false
  const start = performance.now()
  const running = bucket
    .kdr([...command, '--non-interactive', '--allow', 'change'], `"$@" & echo $! > '${pidFile}'; wait; true`)
    .finally(() => (hasEnded = true))
  const hasRecord = () => readdirSync(data).some((one) => one.startsWith(RESTORED) && sizeOf(one) > 0)
  // The whole load would take a request for each partition of each backup.
  const watch = async () => {
    await waitFor('the first record', () => hasEnded || hasRecord())
    if (!hasRecord()) throw new Error('the restore has ended without a record')
    if (!hasEnded) process.kill(readPid(), 'SIGTERM')
    return (performance.now() - start) / 60_000
  }
  const [first, used] = await Promise.all([watch(), running]).finally(() => lab.remove(RESTORED))
  return { ...used, first }
}

const measureWiped = async (bucket) => {
  const used = await bucket.kdr(['diagnose', '--check', '--output', 'json'], '! "$@"')
  const { because } = JSON.parse(used.out)
  if (!because.includes('lost its data')) throw new Error(`the diagnosis does not name the reset: ${because}`)
  return used
}

/** Returns the figures by store and command. A command that has failed has its error there. */
const measureAll = async (machine, lab, backups) => {
  const seed = await createSeed(machine, lab, backups)
  const [buckets, figures] = [{}, { few: {}, busy: {} }]
  const inEach = async (key, measure) => {
    for (const size of ['few', 'busy']) figures[size][key] = await measure(buckets[size]).catch((error) => error)
  }
  try {
    buckets.few = await openBucket(machine, lab, seed, FEW)
    buckets.busy = await openBucket(machine, lab, seed, backups)
    // The first kdr protect finds the store as an earlier release has left it.
    await inEach('upgrade', (bucket) => measureProtect(machine, lab, bucket, 0))
    await inEach('protect', (bucket) => measureProtect(machine, lab, bucket, STEADY_ROUNDS))
    await inEach('list', ({ kdr }) => kdr(['backup', 'list', '--last', '10']))
    await inEach('metrics', ({ kdr }) => kdr(['readiness', '--format', 'prometheus']))
    await inEach('readiness', ({ kdr }) => kdr(['readiness'], '"$@"; [ $? -ne 2 ]'))
    await inEach('show', ({ kdr, chainEnds }) => kdr(['backup', 'show', chainEnds[0]]))
    await inEach('restore', (bucket) => measureRestore(machine, lab, bucket))
    await lab.remove(TOPIC)
    await lab.create([`${TOPIC}:${PARTITIONS}:3`], 5)
    await inEach('wiped', measureWiped)
    return figures
  } finally {
    for (const bucket of Object.values(buckets)) bucket.close()
    await lab.remove(TOPIC)
  }
}

export const busyStore = ({ backups }) => {
  let measuring = null
  const row = (what, key, figure, unit, target) => ({
    what: `${backups.toLocaleString('en')} backups: ${what}`,
    lab: 'once',
    unit,
    target: () => target,
    run: async (machine, lab) => {
      measuring ??= measureAll(machine, lab, backups)
      const { few, busy } = await measuring
      for (const found of unit === undefined ? [busy[key], few[key]] : [busy[key]])
        if (found instanceof Error) throw found
      return { ours: busy[key][figure], ...(unit === undefined && { theirs: few[key][figure] }) }
    },
  })
  const readerRows = (what, key) => [
    row(what, key, 'requests', 'requests', 100),
    row(`${what} ÷ with ${FEW} backups`, key, 'wall', undefined, 2),
  ]
  return [
    ...readerRows('`kdr diagnose --check` finds a wiped cluster', 'wiped'),
    ...readerRows('the metrics job', 'metrics'),
    ...readerRows('`kdr backup list --last 10`', 'list'),
    row(`\`kdr readiness\` ÷ with ${FEW} backups`, 'readiness', 'wall', undefined, 3),
    row(`\`kdr backup show\` ÷ with ${FEW} backups`, 'show', 'wall', undefined, 3),
    row('a steady round of `kdr protect`', 'protect', 'requests', 'requests', 10),
    row('`kdr protect` until its first backup', 'protect', 'first', 's', 30),
    row('the same in the store of an earlier release', 'upgrade', 'first', 's', undefined),
    row('`kdr backup restore` of a chain until its first record', 'restore', 'first', 'min', 5),
    { ...row('its peak memory until then', 'restore', 'rss', 'MiB', 512), limit: { most: 700 } },
    row('its requests until then', 'restore', 'requests', 'requests', undefined),
  ]
}

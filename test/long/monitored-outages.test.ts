// kdr protect, the minutely jobs and diagnoses run beside an outage that a broker's clients survive. They must not use
// up the broker's request handlers, and must see everything again afterwards.
//
// KDR_OUTAGE_MINUTES sets how long each outage lasts. A broker closes idle connections only after 10 min.
import { type ChildProcess, execFile, execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { afterEach, expect, test } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { openFolderLedger } from '../../src/adapters/kafka/blocking/debts.ts'
import type { ProcessState } from '../../src/adapters/process/state-file.ts'
import { scanBackupStore } from '../../src/backup/read/catalog.ts'
import { readManifestPair } from '../../src/backup/read/read-archive.ts'
import { sumBy } from '../../src/collections.ts'
import { findLab } from '../../src/lab/labs.ts'
import { minutes, seconds } from '../../src/units.ts'
import { createSandbox, getSandboxLabs, openLabClients, startCustomLab } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'
import { freezeDisk, moveToOwnDisk } from '../real/own-disk.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const OUTAGE_MS = minutes(Number(process.env['KDR_OUTAGE_MINUTES'] ?? 2))
/** From this time on, kdr must block no further thread. */
const SETTLED_MS = Math.min(minutes(5), OUTAGE_MS / 2)
/** A short test runs its jobs more often than every minute, so that they could still block eight threads. */
const JOB_INTERVAL_MS = Math.min(minutes(1), OUTAGE_MS / 8)
const TEST_OPTIONS = { timeout: OUTAGE_MS + minutes(20) }
const LAB = 'watched'

const run = promisify(execFile)
const cleanUps: (() => unknown)[] = []
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).toReversed()) await cleanUp()
}, minutes(5))

/** Starts one broker with the default number of request handlers, and with `orders` on each of its disks. */
const startBroker = async (kafka: '3.5' | '4', hasSecondDisk = false) => {
  const sandbox = createSandbox()
  cleanUps.push(sandbox.clear)
  await startCustomLab(sandbox, LAB, { kafka, isSingleBroker: true })
  const clients = openLabClients(sandbox, LAB)
  cleanUps.push(clients.close)
  const stateFile = findLab(LAB, getSandboxLabs(sandbox))?.stateFile ?? ''
  const state: ProcessState = JSON.parse(readFileSync(stateFile, 'utf8'))
  const broker = state.nodes.find(({ roles }) => roles.includes('broker'))
  if (broker === undefined) throw new Error('the lab has no broker')
  const findUid = async (name: string) => (await clients.uids())[name] ?? ''
  const findPid = async (name: string) => Number.parseInt(await findUid(name), 10)
  const start = (name: string) => clients.platform.start({ name, uid: null }, newDeadline())

  await clients.platform.stop(
    { name: broker.name, uid: await findUid(broker.name) },
    { grace: minutes(1) },
    newDeadline(),
  )
  const secondDisk = join(broker.home, 'second')
  if (hasSecondDisk) {
    mkdirSync(secondDisk)
    moveToOwnDisk(secondDisk, sandbox.home)
    cleanUps.push(() => execFileSync('umount', ['-l', secondDisk]))
    broker.dataDirs.push(secondDisk)
    writeFileSync(stateFile, JSON.stringify(state))
    const meta = readFileSync(join(broker.dataDirs[0] ?? '', 'meta.properties'), 'utf8')
    writeFileSync(join(secondDisk, 'meta.properties'), meta.replace(/^directory\.id=.*$/m, ''))
  }
  appendFileSync(broker.file, `\nnum.io.threads=8\nlog.dirs=${broker.dataDirs}\n`)
  await start(broker.name)

  const kcat = (args: readonly string[], input = '') => {
    const call = run('kcat', ['-q', '-b', `${clients.endpoints}`, '-m', '30', '-t', 'orders', ...args], {
      timeout: 60_000,
    })
    call.child.stdin?.end(input)
    return call
  }
  const orders = { name: 'orders', partitions: 4, replicationFactor: 1, configs: {} }
  await waitUntil('the topic is created', () => clients.kafka.createTopics([orders], newDeadline()), minutes(4))
  for (const partition of ['0', '1', '2', '3']) await kcat(['-P', '-p', partition], 'first\n')
  const pid = await findPid(broker.name)

  return {
    sandbox,
    state,
    secondDisk,
    endpoints: clients.endpoints,
    findPid,
    start,
    kcat,
    findPartitionOn: (disk = broker.dataDirs[0] ?? '') =>
      readdirSync(disk).flatMap((name) => /^orders-(\d)$/.exec(name)?.[1] ?? [])[0] ?? '',
    /** Lists the requests of kdr's kinds in which a handler waits, in both of two thread dumps. */
    listBlocked: async () => {
      const dump = async () =>
        (await run('jstack', [String(pid)], { maxBuffer: 1 << 26 })).stdout.split('\n\n').flatMap((thread) => {
          const found = /request-handler-(\d+)".*KafkaApis\.handle((?!Produce)[A-Z]\w+)/s.exec(thread)
          return found === null ? [] : `${found[1]} ${found[2]}`
        })
      const first = await dump()
      await sleep(seconds(1))
      return (await dump()).filter((thread) => first.includes(thread))
    },
  }
}

type Broker = Awaited<ReturnType<typeof startBroker>>

/** A machine that monitors the cluster, with its own state folder and store. Only with `platform` does it see ZooKeeper. */
const openMonitor = async ({ sandbox, endpoints }: Broker, access: 'platform' | 'bootstrap') => {
  const home = join(sandbox.home, access)
  const [store, config] = [join(home, 'store'), join(home, 'kdr.yaml')]
  const stateFile = findLab(LAB, getSandboxLabs(sandbox))?.stateFile
  const cluster =
    access === 'platform' ? { platform: { process: { state: stateFile } } } : { kafka: { bootstrap: endpoints } }
  mkdirSync(home)
  writeFileSync(config, JSON.stringify({ clusters: { [LAB]: cluster } }))
  const kdr = (args: readonly string[], started: (child: ChildProcess) => void = () => {}) =>
    sandbox.kdr(['--config', config, ...args, '--store', store], { env: { XDG_STATE_HOME: home }, started })

  const ledger = openFolderLedger(join(home, 'kdr', 'owed-answers'))
  const daemons: ChildProcess[] = []
  const startDaemon = (args: readonly string[]) => {
    const ended = kdr(args, (child) => daemons.push(child))
    const child = daemons.at(-1)
    cleanUps.push(() => child?.kill('SIGTERM') && ended)
  }
  startDaemon(['protect'])
  await waitUntil('the first backup', () => readdirSync(store).some((name) => name.includes('manifest')), minutes(4))
  startDaemon(['diagnose', '--watch', '15'])

  return {
    kdr,
    store,
    areDaemonsRunning: () => daemons.every(({ exitCode, signalCode }) => exitCode === null && signalCode === null),
    stopDaemons: () => daemons.map((child) => child.kill('SIGTERM')),
    runJobs: () =>
      Promise.all([kdr(['assess', '--save']), kdr(['readiness', '--format', 'prometheus']), kdr(['diagnose'])]),
    /** Counts the threads that the state folder knows to be blocked. A lookup has taken a second one, to find its log. */
    countOwed: () => {
      const overdue = ledger.list().filter(({ marks }) => marks !== undefined)
      return sumBy(overdue, ({ kind }) => (kind === 'lookup' ? 2 : 1))
    },
  }
}

type Monitor = Awaited<ReturnType<typeof openMonitor>>

/** Runs the jobs for the whole outage. After each round, clients must work, and kdr must be within its limit. */
const monitorOutage = async (broker: Broker, monitors: readonly Monitor[], partition: string) => {
  const [began, history] = [performance.now(), [] as string[]]
  let settled = Number.POSITIVE_INFINITY
  for (let round = 1; performance.now() - began < OUTAGE_MS; round += 1) {
    const due = sleep(JOB_INTERVAL_MS)
    for (const { runJobs } of monitors) await runJobs()
    const [blocked, debts] = [await broker.listBlocked(), monitors.map(({ countOwed }) => countOwed())]
    history.push(`${Math.round((performance.now() - began) / 1000)} s: debts ${debts}; blocked: ${blocked}`)
    console.log(history.at(-1))
    // A thread does not show who has blocked it. So each must be known to a state folder, which may claim at most two.
    const limit = Math.min(
      settled,
      sumBy(debts, (count) => Math.min(2, count)),
    )
    expect(blocked.length, history.join('\n')).toBeLessThanOrEqual(limit)
    if (round > 1 && performance.now() - began > SETTLED_MS) settled = Math.min(settled, blocked.length)

    await broker.kcat(['-P', '-p', partition], `round ${round}\n`)
    expect((await broker.kcat(['-C', '-p', partition, '-o', '-1', '-c', '1'])).stdout).toBe(`round ${round}\n`)
    await due
  }
  expect(await broker.listBlocked(), 'the outage has blocked no request').not.toEqual([])
  for (const { areDaemonsRunning } of monitors) expect(areDaemonsRunning()).toBe(true)
}

/** Expects that kdr protect has saved the records that were written to this partition during the outage. */
const expectRecordsSaved = async ({ kcat }: Broker, { store }: Monitor, partition: string) => {
  const end = Number((await kcat(['-C', '-p', partition, '-o', '-1', '-c', '1', '-f', '%o'])).stdout) + 1
  const reader = openDirectoryStore({ path: store })
  cleanUps.push(() => reader.close())
  const hasAll = async () => {
    const newest = (await scanBackupStore(reader, newDeadline())).backups.at(-1)?.name ?? ''
    const { partitions } = (await readManifestPair(reader, newest, newDeadline())).manifest
    return partitions.some(
      (row) => row.topic === 'orders' && `${row.partition}` === partition && Number(row.end) === end,
    )
  }
  await waitUntil(`a backup reaches offset ${end}`, hasAll, minutes(2))
}

/** Expects that the threads are free, and that no debt keeps kdr from a complete backup. */
const expectRecovered = async (broker: Broker, monitors: readonly Monitor[]) => {
  await waitUntil('no thread is blocked', async () => (await broker.listBlocked()).length === 0, minutes(2))
  for (const { stopDaemons } of monitors) stopDaemons()
  for (const { kdr, countOwed } of monitors) {
    await waitUntil('a complete backup', async () => expectExit(await kdr(['backup', 'create']), 0), minutes(2))
    // A comparison looks up offsets by time.
    expectExit(await kdr(['assess', '--against', new Date().toISOString()]), 0)
    // A single debt holds nothing back, and a slow answer on a busy machine may leave one.
    expect(countOwed()).toBeLessThan(2)
  }
}

test.for(['dead', 'frozen'] as const)('clients keep working while ZooKeeper is %s', TEST_OPTIONS, async (fault) => {
  const broker = await startBroker('3.5')
  const monitors = [await openMonitor(broker, 'platform'), await openMonitor(broker, 'bootstrap')]
  const servers = broker.state.nodes.flatMap(({ name, roles }) => (roles.includes('zookeeper') ? name : []))
  const pids = await Promise.all(servers.map(broker.findPid))
  const signal = (name: NodeJS.Signals) => pids.map((pid) => process.kill(pid, name))

  signal(fault === 'dead' ? 'SIGKILL' : 'SIGSTOP')
  if (fault === 'frozen') cleanUps.push(() => signal('SIGCONT'))
  await monitorOutage(broker, monitors, '0')
  for (const monitor of monitors) await expectRecordsSaved(broker, monitor, '0')

  if (fault === 'frozen') signal('SIGCONT')
  else await Promise.all(servers.map(broker.start))
  await expectRecovered(broker, monitors)
})

test.skipIf(process.getuid?.() !== 0)(
  'clients of one disk keep working while the other stalls',
  TEST_OPTIONS,
  async () => {
    const broker = await startBroker('4', true)
    const monitors = [await openMonitor(broker, 'platform'), await openMonitor(broker, 'bootstrap')]
    const [sound, stalled] = [broker.findPartitionOn(), broker.findPartitionOn(broker.secondDisk)]

    const thaw = await freezeDisk(broker.secondDisk)
    cleanUps.push(thaw)
    // This write hangs, and keeps the lock of its log.
    await broker.kcat(['-P', '-p', stalled, '-X', 'message.timeout.ms=3000'], 'hangs\n').catch(() => {})
    await monitorOutage(broker, monitors, sound)
    for (const monitor of monitors) await expectRecordsSaved(broker, monitor, sound)

    await thaw()
    await expectRecovered(broker, monitors)
  },
)

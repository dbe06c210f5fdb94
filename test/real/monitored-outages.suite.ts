// kdr protect, the minutely jobs and diagnoses run beside an outage that a broker's clients survive. They must not use
// up the broker's request handlers, and must see everything again afterwards.
//
// KDR_OUTAGE_MINUTES sets how long each outage lasts. Only after 10 min do the backups ask again, and does a broker
// close idle connections. Outages of that length run side by side.
import { type ChildProcess, execFile, execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { describe, expect, type TestContext, test } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import type { ProcessState } from '../../src/adapters/process/state-file.ts'
import { scanBackupStore } from '../../src/backup/read/catalog.ts'
import { readManifestPair } from '../../src/backup/read/read-archive.ts'
import { findLab } from '../../src/lab/labs.ts'
import { type Millis, minutes, seconds } from '../../src/units.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { createSandbox, getSandboxLabs, openLabClients, startCustomLab } from './harness.ts'
import { expectExit } from './kdr-run.ts'
import { freezeDisk, moveToOwnDisk } from './own-disk.ts'
import { newDeadline, waitUntil } from './waiting.ts'

const OUTAGE_MS = minutes(Number(process.env['KDR_OUTAGE_MINUTES'] ?? 2))
/** The ages of an outage at which the backups ask: at first, and twice again. */
const TRIES_MS = [0, minutes(10), minutes(60)] as const
/** From this time after a try until the next one, kdr must block no further thread. */
const SETTLED_MS = Math.min(minutes(5), OUTAGE_MS / 2)
/** A short test runs its jobs more often than every minute, so that they could still block eight threads. */
const JOB_INTERVAL_MS = Math.min(minutes(1), OUTAGE_MS / 8)
const LAB = 'watched'
/** Kafka's default number of request handlers. */
const IO_THREADS = 8
const JOBS_LIMIT = IO_THREADS / 2
const OPERATOR_LIMIT = JOBS_LIMIT + 2

const run = promisify(execFile)

interface BrokerOptions {
  readonly kafka: '3.5' | '4'
  readonly hasSecondDisk?: boolean
  /** Two more brokers run beside it. */
  readonly hasPeers?: boolean
}

/** Starts broker 1 with the default number of request handlers, and with `orders` on each of its disks. */
const startBroker = async (context: TestContext, { kafka, hasSecondDisk, hasPeers }: BrokerOptions) => {
  const cleanUps: (() => unknown)[] = []
  context.onTestFinished(async () => {
    for (const cleanUp of cleanUps.toReversed()) await cleanUp()
  }, minutes(5))
  const sandbox = createSandbox()
  cleanUps.push(sandbox.clear)
  await startCustomLab(sandbox, LAB, { kafka, ...(hasPeers ? { controllers: 'combined' } : { isSingleBroker: true }) })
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
  appendFileSync(broker.file, `\nnum.io.threads=${IO_THREADS}\nlog.dirs=${broker.dataDirs}\n`)
  await start(broker.name)
  // Until the broker has registered again, the controller would put its replicas on the first disk.
  const isListed = async () => (await clients.kafka.metadata(newDeadline())).brokers.some(({ id }) => id === 1)
  await waitUntil('broker 1 is listed', isListed, minutes(4))

  const kcat = (args: readonly string[], input = '') => {
    const call = run('kcat', ['-q', '-b', `${clients.endpoints}`, '-m', '30', '-t', 'orders', ...args], {
      timeout: 60_000,
    })
    call.child.stdin?.end(input)
    return call
  }
  const createTopic = (name: string) => {
    const topic = { name, partitions: 4, replicationFactor: hasPeers ? 3 : 1, configs: { 'min.insync.replicas': '1' } }
    const create = async () =>
      (await clients.kafka.createTopics([topic], newDeadline())).size === 0 ||
      (await clients.rows()).some((row) => row.topic === name)
    return waitUntil(`${name} is created`, create, minutes(4))
  }
  await createTopic('orders')
  for (const partition of ['0', '1', '2', '3']) await kcat(['-P', '-p', partition], 'first\n')
  const pid = await findPid(broker.name)
  const dumpThreads = async () => (await run('jstack', [String(pid)], { maxBuffer: 1 << 26 })).stdout

  return {
    title: context.task.name,
    cleanUps,
    sandbox,
    state,
    secondDisk,
    clients,
    createTopic,
    findPid,
    start,
    kcat,
    findPartitionOn: (disk = broker.dataDirs[0] ?? '') =>
      readdirSync(disk).flatMap((name) => /^orders-(\d)$/.exec(name)?.[1] ?? [])[0] ??
      expect.fail(`${disk} has no partition of orders`),
    isWriteHanging: async () => (await dumpThreads()).includes('KafkaApis.handleProduceRequest'),
    /** Lists the requests of kdr's kinds in which a handler waits, in both of two thread dumps. */
    listBlocked: async () => {
      const dump = async () =>
        (await dumpThreads()).split('\n\n').flatMap((thread) => {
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

/** Gives a partition of `orders` these replicas. The returned function makes the first of them its leader. */
const placeReplicas = async ({ clients }: Broker, number: string, replicas: readonly number[]) => {
  const at = { topic: 'orders', partition: Number(number) }
  const findRow = async () =>
    (await clients.rows()).find(({ topic, partition }) => topic === at.topic && partition === at.partition)
  expect(await clients.kafka.reassign([{ ...at, replicas }], newDeadline())).toEqual(new Map())
  await waitUntil(`orders-${number} is on ${replicas}`, async () => `${(await findRow())?.replicas}` === `${replicas}`)
  return () =>
    waitUntil(`broker ${replicas[0]} leads orders-${number}`, async () => {
      await clients.kafka.electLeaders('preferred', [at], newDeadline())
      return (await findRow())?.leader === replicas[0]
    })
}

type Access = 'platform' | 'bootstrap'

/**
 * A machine that monitors the cluster, with its own state folder and store. A thread does not show who has blocked it,
 * so each broker has only one. Without `platform`, it reaches only the brokers.
 */
const openMonitor = async ({ sandbox, state, clients, cleanUps }: Broker, access: Access) => {
  const home = join(sandbox.home, access)
  const [store, config] = [join(home, 'store'), join(home, 'kdr.yaml')]
  const stateFile = findLab(LAB, getSandboxLabs(sandbox))?.stateFile
  const usesZooKeeper = state.nodes.some(({ roles }) => roles.includes('zookeeper'))
  const remote = {
    kafka: { bootstrap: clients.endpoints },
    ...(usesZooKeeper && { zookeeper: { servers: [await findClosedAddress()] } }),
  }
  const cluster = access === 'platform' ? { platform: { process: { state: stateFile } } } : remote
  mkdirSync(home)
  writeFileSync(config, JSON.stringify({ clusters: { [LAB]: cluster } }))
  const kdr = (args: readonly string[], started: (child: ChildProcess) => void = () => {}) =>
    sandbox.kdr(['--config', config, ...args, '--store', store], { env: { XDG_STATE_HOME: home }, started })

  const daemons: ChildProcess[] = []
  const startDaemon = (args: readonly string[]) => {
    const ended = kdr(args, (child) => daemons.push(child))
    const child = daemons.at(-1)
    const stop = () => {
      child?.kill('SIGTERM')
      return ended
    }
    cleanUps.push(stop)
    return stop
  }
  const address = await findClosedAddress()
  const waitForBackup = (timeout: Millis) => {
    const since = Date.now()
    const isProtected = async () => {
      const { status, why, restorableAt } = JSON.parse(await (await fetch(`http://${address}/healthz`)).text())
      if (status !== 'healthy') throw new Error(why)
      return Date.parse(restorableAt) > since
    }
    return waitUntil('kdr protect is healthy with a new backup', isProtected, timeout)
  }
  const stopProtect = startDaemon(['protect', '--listen', address])
  await waitForBackup(minutes(4))
  const stopWatch = startDaemon(['diagnose', '--watch', '15'])

  return {
    kdr,
    store,
    waitForBackup,
    stopProtect,
    stopWatch,
    areDaemonsRunning: () => daemons.every(({ exitCode, signalCode }) => exitCode === null && signalCode === null),
    runJobs: () =>
      Promise.all([kdr(['assess', '--save']), kdr(['readiness', '--format', 'prometheus']), kdr(['diagnose'])]),
  }
}

type Monitor = Awaited<ReturnType<typeof openMonitor>>

const expectClientsToWork = async ({ kcat }: Broker, partition: string, text: string) => {
  await kcat(['-P', '-p', partition], `${text}\n`)
  expect((await kcat(['-C', '-p', partition, '-o', '-1', '-c', '1'])).stdout).toBe(`${text}\n`)
}

/** Runs the jobs for the whole outage. After each round, clients must work, and kdr must be within its limit. */
const monitorOutage = async (broker: Broker, monitor: Monitor, partition: string, afterFirstRound?: () => unknown) => {
  const [began, history] = [performance.now(), [] as string[]]
  /** The number of blocked threads that each try has left. */
  const settled = new Map<Millis, number>()
  for (let round = 1; performance.now() - began < OUTAGE_MS; round += 1) {
    const due = sleep(JOB_INTERVAL_MS)
    await monitor.runJobs()
    const blocked = await broker.listBlocked()
    const age = performance.now() - began
    history.push(`${Math.round(age / 1000)} s: blocked: ${blocked}`)
    console.log(`${broker.title}: ${history.at(-1)}`)
    const lastTry = TRIES_MS.findLast((at) => at <= age) ?? 0
    expect(blocked.length, history.join('\n')).toBeLessThanOrEqual(settled.get(lastTry) ?? JOBS_LIMIT)
    if (round > 2 && age > lastTry + SETTLED_MS && !settled.has(lastTry)) settled.set(lastTry, blocked.length)

    await expectClientsToWork(broker, partition, `round ${round}`)
    if (round === 1) await afterFirstRound?.()
    await due
  }
  expect(monitor.areDaemonsRunning()).toBe(true)
}

/** Without a blocked request, the test would not have met the outage that it is about. */
const expectBlockedRequest = async ({ listBlocked }: Broker) =>
  expect(await listBlocked(), 'the outage has blocked no request').not.toEqual([])

/** An operator tries so many recoveries and restores that one thread for each would pass the limit. */
const expectOperatorWithinLimit = async (broker: Broker, { kdr }: Monitor, partition: string) => {
  const commands = [['recover'], ['backup', 'restore', 'latest', 'all', '--topic-prefix', 'copy.']]
  for (let attempt = 0; attempt < OPERATOR_LIMIT; attempt += 1) {
    const args = [...(commands[attempt % commands.length] ?? []), '--dry-run']
    await kdr(args, (child) => setTimeout(() => child.kill('SIGTERM'), seconds(30)).unref())
  }
  const blocked = await broker.listBlocked()
  console.log(`${broker.title}: after the operator's commands: blocked: ${blocked}`)
  expect(blocked.length, `${blocked}`).toBeLessThanOrEqual(OPERATOR_LIMIT)
  await expectClientsToWork(broker, partition, 'after the operator')
}

/** Expects that kdr protect has saved the records that were written to this partition during the outage. */
const expectRecordsSaved = async ({ kcat, cleanUps }: Broker, { store }: Monitor, partition: string) => {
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

/** Expects that the threads are free, and that the backups go on within 2 min, in the same chain. */
const expectRecovered = async (broker: Broker, { kdr, waitForBackup, stopProtect, stopWatch }: Monitor) => {
  await waitUntil('no thread is blocked', async () => (await broker.listBlocked()).length === 0, minutes(2))
  await waitForBackup(minutes(2))
  await stopWatch()
  expect((await stopProtect()).err.match(/making a full backup: .*/g)).toHaveLength(1)
  expectExit(await kdr(['backup', 'create']), 0)
  // A comparison looks up offsets by time.
  expectExit(await kdr(['assess', '--against', new Date().toISOString()]), 0)
}

interface Outages {
  readonly zookeeper: readonly { readonly fault: 'dead' | 'frozen'; readonly access: Access }[]
  readonly disks: readonly { readonly leader: 'stays' | 'moves'; readonly access: Access }[]
}

export const describeMonitoredOutages = ({ zookeeper, disks }: Outages) =>
  describe('clients keep working', { concurrent: OUTAGE_MS >= TRIES_MS[1], timeout: OUTAGE_MS + minutes(25) }, () => {
    test.for(zookeeper)('while ZooKeeper is $fault, by $access', async ({ fault, access }, context) => {
      const broker = await startBroker(context, { kafka: '3.5' })
      const monitor = await openMonitor(broker, access)
      const servers = broker.state.nodes.flatMap(({ name, roles }) => (roles.includes('zookeeper') ? name : []))
      const pids = await Promise.all(servers.map(broker.findPid))
      const signal = (name: NodeJS.Signals) => pids.map((pid) => process.kill(pid, name))

      signal(fault === 'dead' ? 'SIGKILL' : 'SIGSTOP')
      if (fault === 'frozen') broker.cleanUps.push(() => signal('SIGCONT'))
      await monitorOutage(broker, monitor, '0')
      // If kdr sees that ZooKeeper is down, it may send no such request at all.
      if (access === 'bootstrap') await expectBlockedRequest(broker)
      await expectRecordsSaved(broker, monitor, '0')
      await expectOperatorWithinLimit(broker, monitor, '0')

      if (fault === 'frozen') signal('SIGCONT')
      else await Promise.all(servers.map(broker.start))
      // Without a session of its own, kdr sees the end only in changed metadata.
      if (access === 'bootstrap') await broker.createTopic('later')
      await expectRecovered(broker, monitor)
    })

    test.skipIf(process.getuid?.() !== 0).for(disks)(
      'while a disk stalls and its leader $leader, by $access',
      async ({ leader, access }, context) => {
        const broker = await startBroker(context, { kafka: '4', hasSecondDisk: true, hasPeers: leader === 'moves' })
        const [sound, stalled] = [broker.findPartitionOn(), broker.findPartitionOn(broker.secondDisk)]
        let moveLeader: (() => unknown) | undefined
        if (leader === 'moves') {
          // Only the stalled partition has a follower, so that few fetches of other brokers count as kdr's.
          for (const partition of ['0', '1', '2', '3']) await placeReplicas(broker, partition, [1])
          moveLeader = await placeReplicas(broker, stalled, [2, 1])
        }
        const monitor = await openMonitor(broker, access)

        const thaw = await freezeDisk(broker.secondDisk)
        broker.cleanUps.push(thaw)
        // This write keeps the lock of its log. A change of the leader waits for it, and then all later reads wait too.
        await waitUntil('a write hangs', async () => {
          await broker.kcat(['-P', '-p', stalled, '-X', 'message.timeout.ms=3000'], 'hangs\n').catch(() => {})
          return broker.isWriteHanging()
        })
        await monitorOutage(broker, monitor, sound, moveLeader)
        await expectBlockedRequest(broker)
        await expectRecordsSaved(broker, monitor, sound)
        await expectOperatorWithinLimit(broker, monitor, sound)

        await thaw()
        await broker.kcat(['-P', '-p', stalled], 'grows\n')
        await expectRecovered(broker, monitor)
      },
    )
  })

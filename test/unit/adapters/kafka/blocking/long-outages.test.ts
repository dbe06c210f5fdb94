// The printed jobs and an operator's commands beside outages of 8 h, in virtual time. The broker counts the threads that
// their reads block, as a thread dump would. Each command has its own gate, and all share one ledger.
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { openMemoryLedger } from '../../../../../src/adapters/kafka/blocking/debts.ts'
import { DiskLayouts } from '../../../../../src/adapters/kafka/blocking/disk-layouts.ts'
import { type GateTarget, RequestGate } from '../../../../../src/adapters/kafka/blocking/gate.ts'
import {
  ALL_LOGS,
  type AskBroker,
  type BlockingRequest,
  describeFetch,
  findBlockingRequest,
} from '../../../../../src/adapters/kafka/blocking/requests.ts'
import type { GateRole } from '../../../../../src/adapters/kafka/blocking/rule.ts'
import type { LateAnswer } from '../../../../../src/adapters/kafka/connection/timeouts.ts'
import { KdrError } from '../../../../../src/errors.ts'
import { hours, minutes, seconds } from '../../../../../src/units.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/** Partitions 0 and 1 are on the sound disk, and 2 and 3 on the one that stalls. Only 0 and 3 get records. */
const ROWS = [0, 1, 2, 3].map((partition) => ({ topic: 'orders', partition }))
const DIRS = [
  ['/sound', ['orders-0', 'orders-1']],
  ['/slow', ['orders-2', 'orders-3']],
] as const

const names = ({ partitions }: BlockingRequest, ...wanted: number[]) =>
  partitions?.some(({ partition }) => wanted.includes(partition)) ?? false

const waitsForWrite = (read: BlockingRequest) => read.kind === 'disk' && (names(read, 3) || read.subject === ALL_LOGS)

/** Which reads each outage blocks. */
const OUTAGES = {
  'ZooKeeper is down': (read: BlockingRequest) => read.kind === 'zookeeper',
  'a write hangs': waitsForWrite,
  'the leader has moved off a hanging write': (read: BlockingRequest) => waitsForWrite(read) || names(read, 3),
  'a network mount hangs': (read: BlockingRequest) =>
    read.name === 'DescribeLogDirs' || (read.name === 'Fetch' && names(read, 2, 3)),
  'the page cache still takes writes': (read: BlockingRequest) => read.name === 'Fetch' && names(read, 2),
}
type Outage = keyof typeof OUTAGES

const sleep = (duration: number) => new Promise((resolve) => setTimeout(resolve, duration))

const openCluster = ({ threads = 8, knowsDisks = true, timeout = seconds(2) } = {}) => {
  const broker = {
    ...{ outage: null as Outage | null, hasMoved: false, isStillInSync: false },
    ...{ ends: [1, 1, 1, 1], blocked: [] as (() => void)[] },
  }
  const [ledger, layouts] = [openMemoryLedger(), new DiskLayouts()]

  /** A blocked thread stays blocked until the outage ends. Its connection is closed after 10 min. */
  const serve = async (read: BlockingRequest, onLate?: (late: LateAnswer) => void) => {
    if (broker.outage === null || !OUTAGES[broker.outage](read)) return
    const answer = Promise.withResolvers<void>()
    broker.blocked.push(answer.resolve)
    const idle = setTimeout(answer.reject, minutes(10))
    await sleep(timeout)
    onLate?.({ answer: answer.promise, hangUp: () => clearTimeout(idle) })
    throw new KdrError('timed out', { code: 'broker-silent' })
  }
  const ask: AskBroker = async (endpoint, message, body, onLate) => {
    const read = findBlockingRequest(message, body)
    if (read !== null) {
      await serve(read, onLate)
      return read.partitions?.map((row) => ({ ...row, error: 0, offset: broker.ends[row.partition] })) as never
    }
    const values = new Map(Object.entries({ 'num.io.threads': `${threads}`, 'log.dirs': '/sound,/slow' }))
    if (message.name !== 'Metadata') return [{ error: 0, values }] as never
    const partitions = ROWS.map(({ partition }) => {
      const isAway = broker.hasMoved && partition === 3
      // The stalled broker has stopped applying metadata, so only the new leader shows that it has left the ISR.
      const isr = isAway && broker.outage !== null && !broker.isStillInSync && endpoint === 'b:2' ? [2] : [1, 2]
      return { partition, leader: isAway ? 2 : 1, leaderEpoch: Number(isAway), replicas: [1, 2], isr }
    })
    return {
      controllerId: 1,
      brokers: [1, 2].map((id) => ({ id, host: 'b', port: id })),
      topics: [{ name: 'orders', partitions }],
    } as never
  }

  const openCommand = (role: GateRole) => {
    const gate = new RequestGate({ ledger, layouts, role })
    const closing = Promise.withResolvers<void>()
    const client = { timeout, ask, closing: closing.promise, finishFirst: () => {} }
    const target: GateTarget = { cluster: 'c', endpoint: 'b:1', brokers: [1], listed: [1], ...client }
    const send = (read: BlockingRequest) => gate.send(target, read, NO_ABORT, (onLate) => serve(read, onLate))
    const succeeds = (read: BlockingRequest) =>
      send(read).then(
        () => true,
        () => false,
      )
    /** Returns the rows that the broker has answered. */
    const readRows = async (kind: 'partition' | 'disk', rows: typeof ROWS) => {
      const answered = []
      for (const partitions of gate.divide(target, kind, rows))
        if (await succeeds({ kind, name: 'ListOffsets', partitions, isRoutineLookup: kind === 'disk' }))
          answered.push(...partitions)
      return answered
    }
    const listLed = () => ROWS.filter(({ partition }) => !broker.hasMoved || partition !== 3)
    const readSettings = () => succeeds({ kind: 'zookeeper', name: 'DescribeConfigs', subject: 'settings of orders' })

    return {
      close: closing.resolve,
      listOwed: () => gate.listOwed(target, true, NO_ABORT),
      survey: async () => {
        await Promise.all([succeeds({ kind: 'disk', name: 'DescribeLogDirs' }), readSettings()])
        await Promise.all([readRows('partition', ROWS), readRows('disk', listLed())])
      },
      /** Returns the partitions that the backup has read, and `settings` if it has those. */
      backUp: async () => {
        const saved: (number | string)[] = (await readSettings()) ? ['settings'] : []
        const planned = await readRows('partition', listLed())
        await readRows('disk', planned)
        for (const row of planned)
          if (await succeeds(describeFetch([{ ...row, offset: 0n }]))) saved.push(row.partition)
        const readDirs = () => send({ kind: 'disk', name: 'DescribeLogDirs', subject: ALL_LOGS }).then(() => DIRS)
        if (knowsDisks) await gate.learnLayout(target, readDirs)
        return saved
      },
    }
  }

  type Command = ReturnType<typeof openCommand>
  const run = <T>(role: GateRole, work: (command: Command) => Promise<T>) => {
    const command = openCommand(role)
    return work(command).finally(command.close)
  }
  const protect = openCommand('backup')

  /** Runs the printed jobs for this long, and returns what the last backup has read. */
  const runJobs = async (duration: number, backups: 'kdr protect' | 'scheduled backups') => {
    let saved: readonly (number | string)[] = []
    for (let minute = 0; minute < duration / minutes(1); minute += 1) {
      const isSlowDiskGrowing = broker.outage === 'the page cache still takes writes'
      broker.ends = broker.ends.map((end, at) => end + Number(at === 0 || (at === 3 && isSlowDiskGrowing)))
      const jobs: Promise<unknown>[] = [1, 2].map(() => run('minutely', ({ survey }) => survey()))
      const backUp = async (command: Command) => {
        saved = await command.backUp()
      }
      if (backups === 'kdr protect') jobs.push(backUp(protect))
      else if (minute % 30 === 0) jobs.push(run('backup', backUp))
      await vi.advanceTimersByTimeAsync(minutes(1))
      await Promise.all(jobs)
    }
    return saved
  }
  const finish = async <T>(work: Promise<T>) => {
    await vi.advanceTimersByTimeAsync(minutes(1))
    return work
  }
  const begin = (outage: Outage) => {
    broker.outage = outage
    broker.hasMoved = outage === 'the leader has moved off a hanging write'
  }
  const end = () => {
    broker.outage = null
    for (const free of broker.blocked.splice(0)) free()
  }
  return { broker, run, runJobs, finish, begin, end }
}

const ALL_OUTAGES = Object.keys(OUTAGES) as Outage[]
const EVERYTHING = expect.arrayContaining(['settings', 0, 1, 2])

describe.each(['kdr protect', 'scheduled backups'] as const)('with %s', (backups) => {
  const openAfterBackup = async (options?: Parameters<typeof openCluster>[0]) => {
    const cluster = openCluster(options)
    await cluster.runJobs(minutes(1), backups)
    return cluster
  }

  describe.each([
    { threads: 8, knowsDisks: true },
    backups === 'kdr protect' ? { threads: 4, knowsDisks: true } : { threads: 8, knowsDisks: false },
  ])('$threads threads, disks known: $knowsDisks', (options) => {
    it.each(ALL_OUTAGES)('the jobs hold at most half for 8 h, and operators two more, while %s', async (outage) => {
      const { broker, run, runJobs, finish, begin } = await openAfterBackup(options)
      begin(outage)
      expect(await runJobs(hours(8), backups)).toContain(0)
      const ofJobs = broker.blocked.length
      expect(ofJobs).toBeGreaterThan(0)
      expect(ofJobs).toBeLessThanOrEqual(options.threads / 2)

      for (const role of ['inspection', 'recovery', 'recovery', 'inspection', 'recovery', 'recovery'] as const)
        await finish(run(role, async ({ survey, backUp }) => Promise.all([survey(), backUp()])))
      expect(broker.blocked.length).toBeLessThanOrEqual(Math.min(ofJobs + 2, options.threads - 1))
    })

    it.each([1, 120])('the limit holds if the leader moves after %i min of a hanging write', async (delay) => {
      const { broker, runJobs, begin } = await openAfterBackup(options)
      begin('a write hangs')
      await runJobs(minutes(delay), backups)
      begin('the leader has moved off a hanging write')
      expect(await runJobs(hours(8), backups)).toContain(0)
      expect(broker.blocked.length).toBeLessThanOrEqual(options.threads / 2)
    })
  })

  it.each(['ZooKeeper is down', 'a write hangs'] as const)(
    'the first hang costs one thread while %s',
    async (outage) => {
      const { broker, runJobs, begin } = await openAfterBackup()
      begin(outage)
      expect(await runJobs(minutes(9), backups)).toEqual(expect.arrayContaining([0, 1]))
      expect(broker.blocked).toHaveLength(1)
    },
  )

  it.each(ALL_OUTAGES)(
    'backups are complete at the next try, if no evidence shows that no longer %s',
    async (outage) => {
      const { runJobs, begin, end } = await openAfterBackup()
      begin(outage)
      await runJobs(minutes(5), backups)
      end()
      expect(await runJobs(minutes(61), backups)).toEqual(EVERYTHING)
    },
  )

  it('a late answer also ends the debts that were made while it hung', async () => {
    const { broker, run, runJobs, finish, begin, end } = await openAfterBackup()
    broker.isStillInSync = true
    begin('a write hangs')
    const listening = run('inspection', async ({ survey }) => survey().then(() => sleep(minutes(5))))
    await finish(Promise.resolve())
    begin('the leader has moved off a hanging write')
    await runJobs(minutes(2), backups)
    end()
    await runJobs(minutes(3), backups)
    await listening
    expect(await finish(run('backup', ({ backUp }) => backUp()))).toEqual(EVERYTHING)
  })

  it('a return to the ISR ends the debts, also if the broker has left it only after the hangs', async () => {
    const { broker, runJobs, begin, end } = await openAfterBackup()
    broker.isStillInSync = true
    begin('the leader has moved off a hanging write')
    await runJobs(minutes(35), backups)
    broker.isStillInSync = false
    await runJobs(minutes(2), backups)
    end()
    expect(await runJobs(minutes(2), backups)).toEqual(EVERYTHING)
  })

  it.each(['a write hangs', 'a network mount hangs', 'the leader has moved off a hanging write'] as const)(
    'growth of one log ends all debts of its directory after %s',
    async (outage) => {
      const { broker, run, runJobs, finish, begin, end } = await openAfterBackup()
      begin(outage)
      await runJobs(minutes(45), backups)
      end()
      if (!broker.hasMoved) broker.ends[3] = 99
      expect(await runJobs(minutes(2), backups)).toEqual(EVERYTHING)
      expect(await finish(run('inspection', ({ listOwed }) => listOwed()))).toEqual([])
    },
  )
})

it.each([2, 15])('a diagnosis waits for its lookup, and the next only remembers it (timeout %i s)', async (timeout) => {
  const { broker, run, finish, begin } = openCluster({ timeout: seconds(timeout) })
  begin('a write hangs')
  const diagnose = () => finish(run('inspection', ({ survey, listOwed }) => survey().then(listOwed)))
  expect(await diagnose()).toMatchObject([{ broker: 1, partitions: ['orders-3'], isWaiting: true, isAtLimit: false }])
  expect(await diagnose()).toMatchObject([{ partitions: ['orders-3'], isWaiting: false }])
  expect(broker.blocked).toHaveLength(1)
})

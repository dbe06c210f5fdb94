// The gate for requests that can block a broker's thread, in virtual time. Each command has its own gate, and all share
// one state folder.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { openFolderLedger } from '../../../../../src/adapters/kafka/blocking/debts.ts'
import { type BrokerSessions, RequestGate } from '../../../../../src/adapters/kafka/blocking/gate.ts'
import {
  type AskBroker,
  type BlockingRequest,
  describeFetch,
  findBlockingRequest,
} from '../../../../../src/adapters/kafka/blocking/requests.ts'
import type { GateRole } from '../../../../../src/adapters/kafka/blocking/rule.ts'
import { DescribeConfigs } from '../../../../../src/adapters/kafka/messages/configs.ts'
import { Fetch, ListOffsets, OffsetForLeaderEpoch } from '../../../../../src/adapters/kafka/messages/records.ts'
import { DescribeClientQuotas } from '../../../../../src/adapters/kafka/messages/security.ts'
import type { RequestOf } from '../../../../../src/adapters/kafka/protocol/message.ts'
import { errorMessage, KdrError } from '../../../../../src/errors.ts'
import { minutes, seconds } from '../../../../../src/units.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../../helpers/temp-folder.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const TIMEOUT_MS = seconds(2)
const OWED = expect.stringContaining('has not answered an earlier')

const listOffsets = (timestamp: bigint, partitions = [0, 1, 2]) =>
  findBlockingRequest(ListOffsets, {
    replica: -1,
    isolation: 0,
    timestamp,
    partitions: partitions.map((partition) => ({ topic: 'orders', partition })),
  })
const fetchOf = (partition: number) =>
  findBlockingRequest(Fetch, { topic: 'orders', partition, offset: 0n, maxBytes: 1, maxWait: 0 }) as BlockingRequest
const QUOTAS = findBlockingRequest(DescribeClientQuotas, null) as BlockingRequest
const LOOKUP = listOffsets(-3n, [1]) as BlockingRequest

const finish = async <T>(work: Promise<T>): Promise<T> => {
  let isDone = false
  const result = work.finally(() => {
    isDone = true
  })
  while (!isDone) await vi.advanceTimersByTimeAsync(100)
  return result
}

/** One broker with three partitions. If a disk stalls, it is that of partition 1. */
const openBroker = (folder = createTestFolder('owed')) => {
  const broker = {
    /** How long a request takes. With null, its thread is blocked. */
    delay: 0 as number | null,
    isFrozen: false,
    sessions: null as BrokerSessions,
    epoch: 5,
    ends: [10n, 10n, 10n],
    threads: [] as { readonly answer: () => void; readonly disconnect: () => void }[],
    sent: 0,
  }
  const ledger = openFolderLedger(folder)
  const ask = (async (_: string, { name }: { readonly name: string }, request: RequestOf<typeof ListOffsets>) => {
    const silence = new KdrError('no answer', { code: 'broker-silent' })
    if (broker.isFrozen) throw silence
    const rows = broker.ends.map((offset, partition) => ({ topic: 'orders', partition, offset, error: 0 }))
    const partitions = rows.map((row) => ({ ...row, leader: 1, leaderEpoch: broker.epoch, replicas: [1], isr: [1] }))
    if (name === 'Metadata') return { controllerId: 1, brokers: [{ id: 1 }], topics: [{ name: 'orders', partitions }] }
    return request.timestamp === -1n ? rows : []
  }) as AskBroker

  const openCommand = (role: GateRole = 'backup') => {
    const readSessions = async () => broker.sessions
    const gate = new RequestGate({ ledger, role, readSessions })
    const unfinished: Promise<unknown>[] = []
    let startClosing = () => {}
    const closing = new Promise<void>((resolve) => {
      startClosing = resolve
    })
    const target = { cluster: 'c', endpoint: 'b:1', brokers: [1], listed: [1], timeout: TIMEOUT_MS, ask, closing }
    const send = (request: BlockingRequest) =>
      gate
        .send({ ...target, finishFirst: (work) => unfinished.push(work) }, request, NO_ABORT, async (onLate) => {
          const { delay } = broker
          broker.sent += 1
          const answer = new Promise<void>((resolve, reject) => {
            if (delay === null) broker.threads.push({ answer: resolve, disconnect: () => reject(new Error('closed')) })
            else setTimeout(resolve, delay)
          })
          if (delay !== null && delay < TIMEOUT_MS) return answer.then(() => 'answered')
          await new Promise((resolve) => setTimeout(resolve, TIMEOUT_MS))
          onLate({ answer, hangUp: () => {} })
          throw new KdrError('timed out', { code: 'broker-silent' })
        })
        .catch(errorMessage)
    const close = () => {
      startClosing()
      return Promise.allSettled(unfinished)
    }
    return { send, close }
  }

  /** Runs a command that sends one request. */
  const run = async (request: BlockingRequest, role?: GateRole) => {
    const command = openCommand(role)
    const result = await finish(command.send(request))
    await finish(command.close())
    return result
  }
  /** Lets the first request hang, and both tries of the backups, and lets another hour pass. */
  const useUpDebts = async (request: BlockingRequest) => {
    broker.delay = null
    for (const pause of [10, 50, 60]) {
      expect(await run(request)).toBe('timed out')
      await vi.advanceTimersByTimeAsync(minutes(pause))
    }
    broker.delay = 0
    expect([await run(request), broker.sent]).toEqual([OWED, 3])
  }
  return { broker, ledger, openCommand, run, useUpDebts }
}

it('takes every read for blocking that names a partition or needs ZooKeeper', () => {
  expect([-1n, -2n, -3n].map((time) => listOffsets(time)?.kind)).toEqual(['partition', 'partition', 'disk'])
  expect(findBlockingRequest(OffsetForLeaderEpoch, [])?.kind).toBe('partition')
  expect(findBlockingRequest(DescribeConfigs, { type: 'broker', names: ['1'], keys: null })).toBeNull()
  expect(findBlockingRequest(DescribeConfigs, { type: 'topic', names: ['a'], keys: null })?.kind).toBe('zookeeper')
})

describe('a request that needs ZooKeeper', () => {
  it('is held back if the quorum is lost', async () => {
    const { broker, run } = openBroker()
    broker.sessions = 'quorum-lost'
    const reason =
      'kdr has not sent DescribeClientQuotas, because ZooKeeper has lost its quorum; it asks once that is back'
    expect([await run(QUOTAS), broker.sent]).toEqual([reason, 0])
  })

  it('is not sent again because of a quorum from which the broker is cut off', async () => {
    const { broker, run, useUpDebts } = openBroker()
    broker.sessions = [2, 3]
    await useUpDebts(QUOTAS)
    expect([await run(QUOTAS, 'minutely'), broker.sent]).toEqual([expect.stringContaining('cannot see'), 3])
  })

  it('is sent by a minutely job only if it sees the session of the broker', async () => {
    const { broker, run } = openBroker()
    expect([await run(QUOTAS, 'minutely'), broker.sent]).toEqual([expect.stringContaining('cannot see'), 0])
    broker.sessions = [1]
    expect(await run(QUOTAS, 'minutely')).toBe('answered')
  })

  it('is sent again only after 10 min, when the broker has closed the idle connection', async () => {
    const { broker, openCommand, run } = openBroker()
    const protect = openCommand()
    broker.delay = null
    await finish(Promise.all([protect.send(QUOTAS), protect.send(QUOTAS), protect.send(QUOTAS)]))
    await vi.advanceTimersByTimeAsync(minutes(9))
    expect([await finish(protect.send(QUOTAS)), await run(QUOTAS, 'recovery'), broker.sent]).toEqual([OWED, OWED, 1])
    await vi.advanceTimersByTimeAsync(minutes(1))
    broker.threads[0]?.disconnect()
    expect([await finish(protect.send(QUOTAS)), await run(QUOTAS), broker.sent]).toEqual(['timed out', OWED, 2])
  })

  it('blocks one thread if eight commands send it at once', async () => {
    const { broker, openCommand } = openBroker()
    broker.delay = null
    await finish(Promise.all(Array.from({ length: 8 }, () => openCommand().send(QUOTAS))))
    expect(broker.sent).toBe(1)
  })

  it('is answered for eight commands at once on a healthy cluster', async () => {
    const { broker, ledger, openCommand } = openBroker()
    broker.delay = 50
    const results = await finish(Promise.all(Array.from({ length: 8 }, () => openCommand().send(QUOTAS))))
    expect([results, ledger.list()]).toEqual([Array(8).fill('answered'), []])
  })

  it('is not settled by an answer for which the broker may not have needed ZooKeeper', async () => {
    const { broker, ledger, run } = openBroker()
    broker.delay = null
    await run(QUOTAS)
    await vi.advanceTimersByTimeAsync(minutes(10))
    broker.delay = 0
    const missingTopic = findBlockingRequest(DescribeConfigs, { type: 'topic', names: ['gone'], keys: null })
    expect([await run(missingTopic as BlockingRequest), ledger.list().length]).toEqual(['answered', 1])
  })

  it('is sent once by each recovery, until operators hold two threads', async () => {
    const { broker, openCommand, run, useUpDebts } = openBroker()
    await useUpDebts(QUOTAS)
    broker.delay = null
    const recovery = openCommand('recovery')
    expect(await finish(recovery.send(QUOTAS))).toBe('timed out')
    await vi.advanceTimersByTimeAsync(minutes(1))
    broker.threads.at(-1)?.disconnect()
    expect([await finish(recovery.send(QUOTAS)), await run(QUOTAS, 'inspection')]).toEqual([OWED, OWED])
    expect([await run(QUOTAS, 'recovery'), await run(QUOTAS, 'recovery'), broker.sent]).toEqual(['timed out', OWED, 5])
  })

  it('is settled by the answer that a recovery gets', async () => {
    const { ledger, run, useUpDebts } = openBroker()
    await useUpDebts(QUOTAS)
    expect([await run(QUOTAS, 'recovery'), ledger.list()]).toEqual(['answered', []])
  })

  it('says when kdr asks again, and at the limit how to make it ask', async () => {
    vi.setSystemTime(Date.UTC(2027, 0, 9, 3))
    const folder = createTestFolder('owed')
    const { broker, run } = openBroker(folder)
    broker.delay = null
    const messages = []
    for (const pause of [10, 50, 0]) {
      await run(QUOTAS)
      messages.push((await run(QUOTAS)).split('ZooKeeper is down. ')[1])
      await vi.advanceTimersByTimeAsync(minutes(pause))
    }
    expect(messages).toEqual([
      'Backups ask again from 2027-01-09 03:10:00 UTC on, and a recovery or restore asks once at its start',
      'Backups ask again from 2027-01-09 04:00:00 UTC on, and a recovery or restore asks once at its start',
      `Backups no longer ask, because each try blocks a thread. To make kdr ask after the outage, delete the folder ${folder}`,
    ])
  })

  it('is sent again after the late answer', async () => {
    const { broker, ledger, openCommand } = openBroker()
    const protect = openCommand()
    broker.delay = null
    await finish(protect.send(QUOTAS))
    await vi.advanceTimersByTimeAsync(minutes(3))
    broker.delay = 0
    broker.threads[0]?.answer()
    await vi.advanceTimersByTimeAsync(1)
    expect([await finish(protect.send(QUOTAS)), ledger.list()]).toEqual(['answered', []])
  })

  it.each([
    ['the session of the broker', { sessions: [1] }],
    ['a change in Metadata', { epoch: 6 }],
  ])('is sent again after %s, also once backups no longer ask', async (_, evidence) => {
    const { broker, ledger, run, useUpDebts } = openBroker()
    await useUpDebts(QUOTAS)
    Object.assign(broker, evidence)
    expect([await run(QUOTAS), ledger.list()]).toEqual(['answered', []])
  })
})

describe('no debt outlasts', () => {
  it.each([QUOTAS, LOOKUP, fetchOf(1)])(
    'a slow broker whose answers to $name come after kdr has ended',
    async (request) => {
      const { broker, run } = openBroker()
      broker.delay = seconds(12)
      for (const _ of [1, 2, 3, 4, 5]) expect(await run(request)).toBe('timed out')
      broker.delay = 0
      expect(await run(request)).toBe('answered')
    },
  )

  it('one slow fetch, as far as lookups are concerned', async () => {
    const { broker, run } = openBroker()
    broker.delay = seconds(12)
    await run(fetchOf(1))
    broker.delay = 0
    expect(await run(LOOKUP)).toBe('answered')
  })

  it('a broker that answers nothing at all', async () => {
    const { broker, ledger, run } = openBroker()
    Object.assign(broker, { delay: null, isFrozen: true })
    expect([await run(LOOKUP), ledger.list()]).toEqual(['timed out', []])
  })

  it('commands that were killed in the middle of a request', async () => {
    const { ledger, openCommand, run, broker } = openBroker()
    broker.delay = null
    void openCommand().send(QUOTAS)
    await vi.advanceTimersByTimeAsync(100)
    const [debt] = ledger.list()
    if (debt?.waiter == null) throw new Error('the request has no debt')
    ledger.remove(debt)
    for (const id of ['a', 'b']) ledger.write({ ...debt, id, waiter: { ...debt.waiter, start: 'an earlier process' } })
    vi.clearAllTimers()
    broker.delay = 0
    expect([await run(QUOTAS), ledger.list()]).toEqual(['answered', []])
  })
})

describe('beside a stalled disk', () => {
  it('a minutely job sends no lookup by time', async () => {
    const { broker, run } = openBroker()
    expect([await run(LOOKUP, 'minutely'), broker.sent]).toEqual([expect.stringContaining('no offset by time'), 0])
  })

  it('a minutely job may check whether lost records are back', async () => {
    const partitions = [{ topic: 'orders', partition: 0, timestamp: 17n }]
    const request = findBlockingRequest(ListOffsets, { replica: -1, isolation: 0, timestamp: 2n ** 53n, partitions })
    expect(await openBroker().run(request as BlockingRequest, 'minutely')).toBe('answered')
  })

  it('the growth of the stalled log is evidence, and that of other logs is not', async () => {
    const { broker, ledger, run, useUpDebts } = openBroker()
    await useUpDebts(LOOKUP)
    broker.ends = [11n, 10n, 11n]
    expect(await run(LOOKUP)).toEqual(OWED)
    broker.ends = [11n, 11n, 11n]
    expect([await run(LOOKUP), ledger.list()]).toEqual(['answered', []])
  })

  it('a restart of the broker is evidence', async () => {
    const { broker, run, useUpDebts } = openBroker()
    await useUpDebts(LOOKUP)
    broker.epoch += 2
    expect(await run(LOOKUP)).toBe('answered')
  })

  it('only the answer counts as long as it can arrive', async () => {
    const { broker, openCommand, run } = openBroker()
    broker.delay = null
    await finish(openCommand().send(LOOKUP))
    await vi.advanceTimersByTimeAsync(minutes(1))
    broker.ends = [11n, 11n, 11n]
    expect([await run(LOOKUP), broker.sent]).toEqual([OWED, 1])
  })

  it('an answer about another partition is no evidence', async () => {
    const { broker, ledger, run } = openBroker()
    broker.delay = null
    await run(fetchOf(1))
    broker.delay = 0
    expect([await run(fetchOf(0)), ledger.list().length]).toEqual(['answered', 1])
  })

  it('kdr does not fetch from the log that a lookup has found stalled', async () => {
    const { broker, run } = openBroker()
    broker.delay = null
    await run(LOOKUP)
    broker.delay = 0
    expect([await run(fetchOf(0)), await run(fetchOf(1))]).toEqual(['answered', OWED])
  })

  it('kdr goes on fetching from the logs that grow', async () => {
    const { broker, run, useUpDebts } = openBroker()
    await useUpDebts(fetchOf(1))
    broker.ends = [11n, 10n, 10n]
    expect([await run(fetchOf(0)), await run(fetchOf(2))]).toEqual(['answered', OWED])
  })
})

describe('after a fetch from several logs has stalled', () => {
  const TOGETHER = describeFetch([0, 1, 2].map((partition) => ({ topic: 'orders', partition, offset: 0n })))

  it('kdr goes on fetching from those that grow, and only the growth of all is evidence', async () => {
    const { broker, ledger, run, useUpDebts } = openBroker()
    await useUpDebts(TOGETHER)
    broker.ends = [11n, 10n, 11n]
    expect([await run(fetchOf(0)), await run(fetchOf(1)), await run(TOGETHER)]).toEqual(['answered', OWED, OWED])
    broker.ends = [11n, 11n, 11n]
    expect([await run(TOGETHER), ledger.list()]).toEqual(['answered', []])
  })

  it('the answers for each of them at the next try end the debt, also if no log grows', async () => {
    const { broker, ledger, run } = openBroker()
    broker.delay = null
    await run(TOGETHER)
    await vi.advanceTimersByTimeAsync(minutes(10))
    broker.delay = 0
    for (const partition of [0, 2]) await run(fetchOf(partition))
    expect(ledger.list()).toMatchObject([{ marks: { suspects: ['orders-1'] } }])
    expect(await run(fetchOf(1))).toBe('answered')
    expect([await run(TOGETHER, 'inspection'), ledger.list()]).toEqual(['answered', []])
  })
})

it('keeps the debts in memory if the state folder cannot be written', async () => {
  const file = join(createTestFolder('owed'), 'file')
  writeFileSync(file, '')
  const { ledger, useUpDebts } = openBroker(join(file, 'folder'))
  await useUpDebts(QUOTAS)
  for (const debt of ledger.list()) ledger.remove(debt)
  expect(ledger.list()).toEqual([])
})

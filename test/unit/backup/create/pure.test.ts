// Decisions of a backup without I/O: topics, rate, memory and compression.
import { describe, expect, it } from 'vitest'
import {
  createSeededRandom,
  createSimClock,
  ProcessLife,
  VirtualTime,
} from '../../../../src/adapters/simulated/clock.ts'
import { createRateLimiter, FetchMemoryLimiter } from '../../../../src/backup/create/fetcher.ts'
import { listTopicsLeftOutOfBackup, selectTopicsToBackUp } from '../../../../src/backup/read/topic-selection.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const clockOf = () => createSimClock(new VirtualTime(), createSeededRandom(1, 'clock'), new ProcessLife(1))

describe('selecting the topics to back up', () => {
  const topics = [
    'orders',
    'orders.eu',
    'ordersXeu',
    'pay',
    '_schemas',
    '__consumer_offsets',
    '__transaction_state',
    '__kdr_canary_12',
  ].map((name) => ({
    name,
    id: null,
    internal: name.startsWith('__'),
    partitions: [],
  }))
  const names = (globs: readonly string[]) =>
    selectTopicsToBackUp(topics, globs, '_schemas').kept.map(({ name }) => name)

  it('keeps all topics except internal and canary topics, with the schemas topic first', () => {
    const { kept, leftOut } = selectTopicsToBackUp(topics, [], '_schemas')
    expect(kept.map(({ name, internal }) => [name, internal])).toEqual([
      ['_schemas', true],
      ['orders', false],
      ['orders.eu', false],
      ['ordersXeu', false],
      ['pay', false],
    ])
    expect(leftOut.map(({ topic }) => topic)).toEqual(['__consumer_offsets', '__kdr_canary_12', '__transaction_state'])
  })

  it("keeps a topic that only looks like MirrorMaker's checkpoints", () => {
    const similar = ['flink.checkpoints.internal', 'mm2-configs.east.internal'].map((name) => ({ ...topics[0]!, name }))
    const { kept, leftOut } = selectTopicsToBackUp(similar, [], '_schemas')
    expect([kept[0]?.name, leftOut[0]?.topic]).toEqual(['flink.checkpoints.internal', 'mm2-configs.east.internal'])
    // A backup of an older kdr, which has left it out, still counts as one of the whole cluster.
    expect(listTopicsLeftOutOfBackup({ left_out: [{ topic: 'east.checkpoints.internal', why: '' }] })).toEqual([])
  })

  it.each([
    [['orders'], ['orders']],
    [['orders.*'], ['orders.eu']],
    [['orders?eu'], ['orders.eu', 'ordersXeu']],
    [
      ['pay', 'order*'],
      ['orders', 'orders.eu', 'ordersXeu', 'pay'],
    ],
    [['__consumer_offsets', 'pay'], ['pay']],
  ])('selects the topics that match the patterns %s', (globs, kept) => {
    expect(names(globs)).toEqual(kept)
  })

  it('rejects a pattern that matches nothing', () => {
    expect(() => names(['orders', 'oders*'])).toThrow(/no topic matches oders\*/)
  })
})

describe('the rate limiter of a backup', () => {
  it.each([
    [1 << 20, 6, 5 << 20],
    [20 << 20, 6, 300 << 20],
    [100 << 10, 2, 1 << 20],
  ])('limits reading to %i bytes per second with %i parallel partitions', async (rate, parallel, total) => {
    const clock = clockOf()
    const began = clock.monotonic()
    const throttle = createRateLimiter(rate, { fetchBytes: 4 << 20, parallel }, clock)
    let left = total
    const lane = async () => {
      while (left > 0) {
        await throttle.wait(NO_ABORT)
        const bytes = Math.min(left, throttle.maxBytes)
        left -= bytes
        await clock.sleep(3)
        throttle.record(bytes)
      }
      await throttle.wait(NO_ABORT)
    }
    await Promise.all(Array.from({ length: parallel }, lane))
    const measured = (total / (clock.monotonic() - began)) * 1000
    expect(measured).toBeLessThanOrEqual(rate)
    expect(measured).toBeGreaterThan(rate * 0.95)
  })

  it('does not slow down many small fetches that stay below the limit', async () => {
    const clock = clockOf()
    const began = clock.monotonic()
    const throttle = createRateLimiter(1 << 20, { fetchBytes: 4 << 20, parallel: 1 }, clock)
    for (let at = 0; at < 1000; at += 1) {
      await throttle.wait(NO_ABORT)
      throttle.record(100)
    }
    expect(clock.monotonic() - began).toBeLessThan(300)
  })
})

describe('the memory limiter for fetches', () => {
  it('serves waiting callers in order', async () => {
    const memory = new FetchMemoryLimiter(100)
    expect(memory.tryAcquire(80)).toBe(true)
    const order: string[] = []
    const large = memory.acquire(90, NO_ABORT).then(() => order.push('large'))
    const small = memory.acquire(10, NO_ABORT).then(() => order.push('small'))
    expect(memory.tryAcquire(5)).toBe(false)
    memory.release(80)
    await Promise.all([large, small])
    expect(order).toEqual(['large', 'small'])
  })

  it('grants a request above the limit when no other memory is in use', async () => {
    const memory = new FetchMemoryLimiter(100)
    await memory.acquire(50, NO_ABORT)
    const large = memory.acquire(500, NO_ABORT)
    memory.release(50)
    await large
    expect(memory.tryAcquire(1)).toBe(false)
  })

  it('removes an aborted caller from the queue', async () => {
    const memory = new FetchMemoryLimiter(100)
    await memory.acquire(60, NO_ABORT)
    const leaving = new AbortController()
    const large = memory.acquire(90, leaving.signal)
    const small = memory.acquire(40, NO_ABORT)
    leaving.abort(new Error('enough'))
    await expect(large).rejects.toThrow('enough')
    await small
  })
})

// Small decisions of the Kafka adapter: which Metadata answer is fresher, which topic names cover all ACLs, how far a
// voter lags behind, which names canary topics may have.
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { toQuorumVoters } from '../../../../src/adapters/kafka/admin/controller.ts'
import { buildAclSampleNames } from '../../../../src/adapters/kafka/admin/metadata.ts'
import { assertCanaryTopic } from '../../../../src/adapters/kafka/admin/topics.ts'
import { compareFreshness, isFresher } from '../../../../src/adapters/kafka/connection/freshness.ts'
import { parseBrokerEndpoint } from '../../../../src/adapters/kafka/connection/socket.ts'
import { awaitResponse, collectResponses } from '../../../../src/adapters/kafka/connection/timeouts.ts'
import type { MetadataResponse } from '../../../../src/adapters/kafka/messages/metadata.ts'
import { getKafkaErrorName, kafkaResponseError } from '../../../../src/adapters/kafka/protocol/error-codes.ts'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const answer = (topics: Readonly<Record<string, readonly number[]>>): MetadataResponse => ({
  brokers: [],
  clusterId: null,
  controllerId: -1,
  topics: Object.entries(topics).map(([name, epochs]) => ({
    error: 0,
    name,
    id: null,
    internal: false,
    count: epochs.length,
    partitions: epochs.map((leaderEpoch, partition) => ({
      error: 0,
      partition,
      leader: 1,
      leaderEpoch,
      replicas: [1],
      isr: [1],
    })),
    leaderRows: Int32Array.from(epochs.flatMap((leaderEpoch, partition) => [partition, 1, leaderEpoch])),
  })),
})

describe('choosing the fresher of two Metadata responses', () => {
  test('prefers the response with higher leader epochs', () => {
    expect(compareFreshness(answer({ a: [4, 2] }), answer({ a: [3, 2] }))).toBeGreaterThan(0)
  })

  test('ignores the high leader epoch of a deleted topic', () => {
    expect(compareFreshness(answer({ a: [3], deleted: [900] }), answer({ a: [4] }))).toBeLessThan(0)
  })

  test('does not prefer the empty response of a broker that has just started', () => {
    expect(compareFreshness(answer({}), answer({ a: [0] }))).toBeLessThan(0)
  })

  test("prefers the controller's response only if the leader epochs are equal", () => {
    const broker = { answer: answer({ a: [4] }), isFromController: false }
    const controller = { answer: answer({ a: [4] }), isFromController: true }
    const formerController = { answer: answer({ a: [3] }), isFromController: true }
    expect([isFresher(controller, broker), isFresher(broker, controller)]).toEqual([true, false])
    expect([isFresher(formerController, broker), isFresher(broker, formerController)]).toEqual([false, true])
  })

  test('gives a consistent result whichever response is passed first', async () => {
    const topics = fc.dictionary(fc.constantFrom('a', 'b', 'c'), fc.array(fc.nat(9), { maxLength: 3 }))
    await fc.assert(
      fc.property(topics, topics, (a, b) => {
        expect(
          Math.sign(compareFreshness(answer(a), answer(b))) + Math.sign(compareFreshness(answer(b), answer(a))),
        ).toBe(0)
      }),
    )
  })
})

describe('the sample topic names with which kdr tests its permissions', () => {
  /** The patterns that apply to a name. */
  const deciding = (patterns: readonly { name: string; prefixed: boolean }[], name: string) =>
    patterns
      .filter((pattern) =>
        pattern.prefixed ? name.startsWith(pattern.name) : pattern.name === '*' || pattern.name === name,
      )
      .map((pattern) => `${pattern.prefixed} ${pattern.name}`)
      .sort()
      .join()

  test('cover every possible topic: for each topic, some sample name matches the same ACL patterns', async () => {
    const word = fc.string({ unit: fc.constantFrom('a', 'b', '*'), minLength: 1, maxLength: 4 })
    await fc.assert(
      fc.property(fc.array(fc.record({ name: word, prefixed: fc.boolean() })), word, (patterns, topic) => {
        const sampled = buildAclSampleNames(patterns, '0123').map((name) => deciding(patterns, name))
        expect(sampled).toContain(deciding(patterns, topic === '*' ? 'a' : topic))
      }),
    )
  })
})

describe('the lag of KRaft quorum voters', () => {
  const replica = (id: number, lastFetch: bigint, lastCaughtUp: bigint) => ({
    id,
    logEndOffset: 10n,
    lastFetch,
    lastCaughtUp,
  })

  test("measures a voter's lag from the latest timestamp in the leader's response, and reports no lag for the leader", () => {
    const voters = toQuorumVoters({
      leaderId: 1,
      voters: [replica(1, -1n, -1n), replica(2, 5000n, 4900n), replica(3, 2000n, -1n)],
    })
    expect(voters.map((voter) => [voter.id, voter.lastFetchAgo, voter.lastCaughtUpAgo])).toEqual([
      [1, 0, 0],
      [2, 0, 100],
      [3, 3000, null],
    ])
  })
})

test('names Kafka error codes, and falls back to the number for unknown codes', () => {
  expect([getKafkaErrorName(41), getKafkaErrorName(-1), getKafkaErrorName(999)]).toEqual([
    'NOT_CONTROLLER',
    'UNKNOWN_SERVER_ERROR',
    'ERROR_999',
  ])
  expect(kafkaResponseError('x', 19)).toMatchObject({
    code: 'kafka-not-enough-replicas',
    message: 'x: NOT_ENOUGH_REPLICAS',
  })
})

test('splits an endpoint into host and port, also with an IPv6 address', () => {
  expect(parseBrokerEndpoint('broker.example:9092')).toEqual({ host: 'broker.example', port: 9092 })
  expect(parseBrokerEndpoint('[::1]:9092')).toEqual({ host: '::1', port: 9092 })
})

test('kdr refuses to write test records to a topic whose name does not begin with __kdr_', () => {
  expect(() => assertCanaryTopic('__kdr_canary')).not.toThrow()
  for (const name of ['orders', '_schemas', '__consumer_offsets', 'x__kdr_', '']) {
    expect(() => assertCanaryTopic(name)).toThrow(expect.objectContaining({ code: 'not-a-canary' }))
  }
})

describe('waiting for a broker response', () => {
  const never = new Promise<never>(() => {})

  test('fails at the deadline', async () => {
    await expect(awaitResponse(never, 10, NO_ABORT, () => new Error('late'))).rejects.toThrow('late')
  })

  test('fails with the abort reason, whether aborted before or during the wait', async () => {
    const during = new AbortController()
    const waiting = awaitResponse(never, 10_000, during.signal, () => new Error('late'))
    during.abort(new Error('stop'))
    await expect(waiting).rejects.toThrow('stop')
    await expect(awaitResponse(Promise.resolve(1), 10, during.signal, () => new Error('late'))).rejects.toThrow('stop')
    await expect(systemClock.sleep(10_000, during.signal)).rejects.toThrow('stop')
  })

  test('collects the responses of several brokers without waiting for a hung broker', async () => {
    expect(await collectResponses([never, Promise.resolve(1), Promise.reject(new Error('down'))], 5)).toEqual([1])
    expect(await collectResponses([Promise.reject(new Error('down'))], 5)).toEqual([])
    expect(await collectResponses([], 5)).toEqual([])
  })
})

// A recovery is judged by what it changed: earlier problems are reported but do not fail it. Missing information is no problem.

import { describe, expect, it } from 'vitest'
import { decode, encode } from '../../../../src/engine/codec.ts'
import type { Step } from '../../../../src/engine/step.ts'
import { DEFAULT_THRESHOLDS } from '../../../../src/judgement/health/check.ts'
import { type FoundBefore, foundBefore } from '../../../../src/judgement/health/found-before.ts'
import { overall } from '../../../../src/judgement/health/graded.ts'
import { checkHealth } from '../../../../src/judgement/health/health.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import type { ReadWorld } from '../../../../src/ports/world.ts'
import { noteBefore } from '../../../../src/steps/checks/found-before.ts'
import { uncountable } from '../../../../src/steps/checks/loss-meter.ts'
import { checkStability, verifyRecovery } from '../../../../src/steps/checks/verify-recovery.ts'
import { awaitIsr } from '../../../../src/steps/partitions/replicas.ts'
import { blind, changeBroker, changeRows, dead, healthy, row, seen, table, topic } from '../../../helpers/survey.ts'

const oneReplica = (survey: Survey): Survey => ({
  ...survey,
  partitions: table([topic('orders'), topic('__consumer_offsets')], [row('orders', 0, [1, 2, 3]), row('__consumer_offsets', 0, [1])]),
})
const lagging = (survey: Survey, ...out: readonly number[]): Survey =>
  changeRows(survey, (one) => ({ ...one, isr: one.replicas.filter((id) => !out.includes(id)), leader: 1 }))
/** Without a leader, and this broker alone was in sync last. */
const onlyLedBy = (id: number, survey: Survey): Survey => changeRows(survey, (one) => (one.partition === 0 ? { ...one, leader: -1, isr: [id] } : one))
const offline = (survey: Survey, id: number): Survey =>
  changeBroker(survey, id, { logDirs: seen([{ path: '/disk2', error: 'KAFKA_STORAGE_ERROR', usableBytes: null, totalBytes: null }]) })
const nowhere = (survey: Survey, id: number): Survey => changeBroker(survey, id, { advertised: seen(false) })

/** Leaders are not what this is about. */
const BARS = { ...DEFAULT_THRESHOLDS, leaderImbalance: 1 }

/** What the run about broker 2 makes of `now`, when it began at `before`. */
const judged = (before: Survey, now: Survey): string => overall(checkHealth(now, BARS, foundBefore(before, [2])))

describe('what was wrong before', () => {
  it.each([
    ['fewer replicas than min ISR', oneReplica(dead(healthy(), 2)), oneReplica(healthy())],
    ['a replica of another broker that lags', lagging(dead(healthy(), 2), 2, 3), lagging(healthy(), 3)],
    ['another broker that is down', dead(dead(healthy(), 2), 3), dead(healthy(), 3)],
    ['a failed log directory of another broker', offline(dead(healthy(), 2), 3), offline(healthy(), 3)],
    ['another broker that no client reaches', nowhere(dead(healthy(), 2), 3), nowhere(healthy(), 3)],
    ['a partition that only another dead broker may lead', onlyLedBy(3, dead(dead(healthy(), 2), 3)), onlyLedBy(3, dead(healthy(), 3))],
  ])('does not fail it: %s', (_, before, now) => {
    expect(judged(before, now)).toBe('PASS')
    expect(checkHealth(now, DEFAULT_THRESHOLDS, foundBefore(before, [2])).some((check) => check.before !== undefined)).toBe(true)
    expect(overall(checkHealth(now, BARS))).toBe('FAIL')
  })

  it.each([
    ['the damage of the broker itself', dead(healthy(), 2), lagging(healthy(), 2)],
    ['its own log directory', offline(healthy(), 2), offline(healthy(), 2)],
    ['its own address', nowhere(healthy(), 2), nowhere(healthy(), 2)],
    ['a replica that went missing meanwhile', lagging(dead(healthy(), 2), 2), lagging(healthy(), 3)],
    ['a broker that went down meanwhile', dead(healthy(), 2), dead(healthy(), 3)],
    ['a partition that lost its leader meanwhile', lagging(dead(healthy(), 2), 2, 3), changeRows(lagging(healthy(), 3), (one) => ({ ...one, leader: -1 }))],
    ['a partition that it was to lead', onlyLedBy(2, dead(healthy(), 2)), onlyLedBy(2, healthy())],
  ])('is not %s', (_, before, now) => expect(judged(before, now)).toBe('FAIL'))

  it.each([
    ['the partitions', { ...dead(healthy(), 2), partitions: blind }, lagging(healthy(), 3)],
    ['the brokers', { ...dead(healthy(), 2), brokers: blind }, dead(healthy(), 3)],
    ['the log directories', changeBroker(dead(healthy(), 2), 3, { logDirs: blind }), offline(healthy(), 3)],
    ['the advertised address', changeBroker(dead(healthy(), 2), 3, { advertised: blind }), nowhere(healthy(), 3)],
  ])('does not count values that could not be read: %s', (_, before, now) => expect(judged(before, now)).toBe('FAIL'))

  it('stays unknown if it cannot be read now', () => {
    const before = nowhere(offline(dead(healthy(), 2), 3), 3)
    expect(judged(before, changeBroker(healthy(), 3, { logDirs: blind }))).toBe('UNKNOWN')
    expect(judged(before, changeBroker(healthy(), 3, { advertised: blind }))).toBe('UNKNOWN')
  })

  it('does not keep a broker waiting for a leader that only another dead one can be', () => {
    const failed = { step: {} as Step, value: () => ({ broker: 2, member: 'kafka2' }), taken: () => null } as unknown as Parameters<typeof awaitIsr>[0]['from']
    const done = (now: Survey) => awaitIsr({ from: failed }).done(now, { broker: 2, member: 'kafka2' })
    expect(done(onlyLedBy(3, dead(healthy(), 3)))).toMatchObject({ state: 'done', detail: expect.stringContaining('wait for another broker') })
    expect(done(onlyLedBy(2, healthy())).state).toBe('under-way')
    const unread = changeRows(onlyLedBy(3, dead(healthy(), 3)), (one) => ({ ...one, elr: null }))
    expect(done(unread).state).toBe('under-way')
  })

  it('is small, however many partitions lack the same brokers', () => {
    const rows = Array.from({ length: 50_000 }, (_, partition) => row('orders', partition, [1, 2, 3], { isr: [1] }))
    const found = foundBefore({ ...dead(healthy(), 2), partitions: table([topic('orders')], rows) }, [2])
    expect(found.lacking).toHaveLength(1)
    expect(JSON.stringify(encode(found)).length).toBeLessThan(400_000)
  })
})

describe('a resumed run', () => {
  const proof = { through: () => [2], loss: uncountable('not measured here', 'test'), thresholds: DEFAULT_THRESHOLDS }
  const world = (survey: Survey): ReadWorld => ({ survey: async () => survey }) as unknown as ReadWorld
  const verify = (step: Step, now: Survey) => step.done(now, { brokers: [2], since: now.takenAt - 10_000 })

  it('is judged by what its journal has of the cluster before', async () => {
    const before = lagging(dead(healthy(), 2), 2, 3)
    const first = noteBefore({ ...proof, before: () => before })
    const resolved = await first.step.resolve(world(healthy()))
    if (!('target' in resolved)) throw new Error('not noted')
    const journalled = decode(encode(resolved.target)) as FoundBefore
    const resumed = noteBefore({ ...proof, before: () => null })
    resumed.step.decided?.(journalled)
    const now = lagging(healthy(), 3)
    expect(verify(verifyRecovery({ ...proof, before: () => null, noted: resumed }), now)).toMatchObject({
      state: 'done',
      detail: expect.stringContaining('problems from before the run'),
    })
    expect(verify(verifyRecovery({ ...proof, before: () => null }), now).state).toBe('under-way')
    expect(checkStability({ ...proof, before: () => null, noted: resumed, interval: 5000 }).done(now, { since: 0, brokers: [] }).state).toBe('done')
  })

  it('is stable although one look does not show since when a broker runs, and not when it was restarted', async () => {
    const step = checkStability({ ...proof, before: () => null, interval: 5000 })
    const clock = { sleep: async () => {} }
    const looks = [changeBroker(healthy(), 2, { incarnation: blind }), healthy()]
    const found = await step.resolve({ survey: async () => looks.shift(), clock } as unknown as ReadWorld)
    if (!('target' in found)) throw new Error('not resolved')
    expect(step.done(changeBroker(healthy(), 2, { incarnation: blind }), found.target).hopeless).toBeUndefined()
    expect(step.done(changeBroker(healthy(), 2, { incarnation: seen(7n) }), found.target).hopeless).toContain('broker 2 restarted')
    const hidden = changeBroker(healthy(), 2, { incarnation: blind })
    expect(await step.resolve({ survey: async () => hidden, clock } as unknown as ReadWorld)).toHaveProperty('unknown')
  })

  it('that an older kdr began is not failed for what no recovery can change', () => {
    expect(verify(verifyRecovery({ ...proof, before: () => null }), oneReplica(healthy())).state).toBe('done')
  })
})

// A recovery is judged by what it changed: earlier problems are reported but do not fail it. Missing information is no
// problem.
import { describe, expect, it } from 'vitest'
import { decodeJournalValue, encodeJournalValue } from '../../../src/engine/journal-values.ts'
import type { Task } from '../../../src/engine/task.ts'
import { computeOverallGrade, DEFAULT_HEALTH_THRESHOLDS } from '../../../src/judgement/findings.ts'
import { checkClusterHealth } from '../../../src/judgement/health.ts'
import { findPreexistingProblems, type PreexistingProblems } from '../../../src/judgement/preexisting.ts'
import type { Survey } from '../../../src/model/survey.ts'
import type { ReadWorld } from '../../../src/ports/world.ts'
import { createUnknownLossMeter } from '../../../src/steps/checks/loss-meter.ts'
import { checkStability, recordPriorProblems, verifyRecovery } from '../../../src/steps/checks/verify-recovery.ts'
import { waitForIsr } from '../../../src/steps/partitions/wait-for-isr.ts'
import { createReplicaDisks } from '../../../src/steps/replicas/replica-disks.ts'
import {
  asKnown,
  changeBroker,
  changeRows,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../helpers/survey.ts'

const oneReplica = (survey: Survey): Survey => ({
  ...survey,
  partitions: makeTable(
    [makeTopic('orders'), makeTopic('__consumer_offsets')],
    [makeRow('orders', 0, [1, 2, 3]), makeRow('__consumer_offsets', 0, [1])],
  ),
})
const lagging = (survey: Survey, ...out: readonly number[]): Survey =>
  changeRows(survey, (one) => ({ ...one, isr: one.replicas.filter((id) => !out.includes(id)), leader: 1 }))
/** Without a leader, and this broker alone was in sync last. */
const onlyLedBy = (id: number, survey: Survey): Survey =>
  changeRows(survey, (one) => (one.partition === 0 ? { ...one, leader: -1, isr: [id] } : one))
const offline = (survey: Survey, id: number): Survey =>
  changeBroker(survey, id, {
    logDirs: asKnown([{ path: '/disk2', error: 'KAFKA_STORAGE_ERROR', usableBytes: null, totalBytes: null }]),
  })
const nowhere = (survey: Survey, id: number): Survey => changeBroker(survey, id, { advertised: asKnown(false) })

/** Leaders are not what this is about. */
const BARS = { ...DEFAULT_HEALTH_THRESHOLDS, leaderImbalance: 1 }

/** What the run about broker 2 makes of `now`, when it began at `before`. */
const judged = (before: Survey, now: Survey): string =>
  computeOverallGrade(checkClusterHealth(now, BARS, findPreexistingProblems(before, [2])))

describe('the health check after a recovery', () => {
  it.each([
    [
      'fewer replicas than min ISR',
      oneReplica(withDeadBroker(makeHealthySurvey(), 2)),
      oneReplica(makeHealthySurvey()),
    ],
    [
      'a replica of another broker that lags',
      lagging(withDeadBroker(makeHealthySurvey(), 2), 2, 3),
      lagging(makeHealthySurvey(), 3),
    ],
    [
      'another broker that is down',
      withDeadBroker(withDeadBroker(makeHealthySurvey(), 2), 3),
      withDeadBroker(makeHealthySurvey(), 3),
    ],
    [
      'a failed log directory of another broker',
      offline(withDeadBroker(makeHealthySurvey(), 2), 3),
      offline(makeHealthySurvey(), 3),
    ],
    [
      'another broker that no client reaches',
      nowhere(withDeadBroker(makeHealthySurvey(), 2), 3),
      nowhere(makeHealthySurvey(), 3),
    ],
    [
      'a partition that only another dead broker may lead',
      onlyLedBy(3, withDeadBroker(withDeadBroker(makeHealthySurvey(), 2), 3)),
      onlyLedBy(3, withDeadBroker(makeHealthySurvey(), 3)),
    ],
  ])('passes despite a problem from before the run: %s', (_, before, now) => {
    expect(judged(before, now)).toBe('PASS')
    expect(
      checkClusterHealth(now, DEFAULT_HEALTH_THRESHOLDS, findPreexistingProblems(before, [2])).some(
        (check) => check.before !== undefined,
      ),
    ).toBe(true)
    expect(computeOverallGrade(checkClusterHealth(now, BARS))).toBe('FAIL')
  })

  it.each([
    [
      'replicas of the recovered broker that still lag',
      withDeadBroker(makeHealthySurvey(), 2),
      lagging(makeHealthySurvey(), 2),
    ],
    [
      'a failed log directory of the recovered broker',
      offline(makeHealthySurvey(), 2),
      offline(makeHealthySurvey(), 2),
    ],
    [
      'an unreachable address of the recovered broker',
      nowhere(makeHealthySurvey(), 2),
      nowhere(makeHealthySurvey(), 2),
    ],
    [
      'a replica that left the ISR during the run',
      lagging(withDeadBroker(makeHealthySurvey(), 2), 2),
      lagging(makeHealthySurvey(), 3),
    ],
    [
      'a broker that went down during the run',
      withDeadBroker(makeHealthySurvey(), 2),
      withDeadBroker(makeHealthySurvey(), 3),
    ],
    [
      'a partition that lost its leader during the run',
      lagging(withDeadBroker(makeHealthySurvey(), 2), 2, 3),
      changeRows(lagging(makeHealthySurvey(), 3), (one) => ({ ...one, leader: -1 })),
    ],
    [
      'a leaderless partition that the recovered broker should lead',
      onlyLedBy(2, withDeadBroker(makeHealthySurvey(), 2)),
      onlyLedBy(2, makeHealthySurvey()),
    ],
  ])('fails for %s', (_, before, now) => expect(judged(before, now)).toBe('FAIL'))

  it.each([
    [
      'the partitions',
      { ...withDeadBroker(makeHealthySurvey(), 2), partitions: UNKNOWN_VALUE },
      lagging(makeHealthySurvey(), 3),
    ],
    [
      'the brokers',
      { ...withDeadBroker(makeHealthySurvey(), 2), brokers: UNKNOWN_VALUE },
      withDeadBroker(makeHealthySurvey(), 3),
    ],
    [
      'the log directories',
      changeBroker(withDeadBroker(makeHealthySurvey(), 2), 3, { logDirs: UNKNOWN_VALUE }),
      offline(makeHealthySurvey(), 3),
    ],
    [
      'the advertised address',
      changeBroker(withDeadBroker(makeHealthySurvey(), 2), 3, { advertised: UNKNOWN_VALUE }),
      nowhere(makeHealthySurvey(), 3),
    ],
  ])('does not ignore a problem as pre-existing if kdr could not read %s before the run', (_, before, now) =>
    expect(judged(before, now)).toBe('FAIL'),
  )

  it('is unknown if something that was already broken before the run cannot be read now', () => {
    const before = nowhere(offline(withDeadBroker(makeHealthySurvey(), 2), 3), 3)
    expect(judged(before, changeBroker(makeHealthySurvey(), 3, { logDirs: UNKNOWN_VALUE }))).toBe('UNKNOWN')
    expect(judged(before, changeBroker(makeHealthySurvey(), 3, { advertised: UNKNOWN_VALUE }))).toBe('UNKNOWN')
  })

  it('does not wait for the ISR of a partition that only another dead broker can lead', () => {
    const failed = {
      step: {} as Task,
      value: () => ({ broker: 2, member: 'kafka2' }),
      taken: () => null,
    } as unknown as Parameters<typeof waitForIsr>[0]['from']
    const done = (now: Survey) =>
      (waitForIsr({ from: failed, disks: createReplicaDisks(() => []) })[0] as Task).done(now, null)
    expect(done(onlyLedBy(3, withDeadBroker(makeHealthySurvey(), 3)))).toMatchObject({
      state: 'done',
      detail: expect.stringContaining('wait for another broker'),
    })
    expect(done(onlyLedBy(2, makeHealthySurvey())).state).toBe('under-way')
    const unread = changeRows(onlyLedBy(3, withDeadBroker(makeHealthySurvey(), 3)), (one) => ({ ...one, elr: null }))
    expect(done(unread).state).toBe('under-way')
  })

  it('keeps its list of pre-existing problems small, however many partitions lack the same brokers', () => {
    const rows = Array.from({ length: 50_000 }, (_, partition) => makeRow('orders', partition, [1, 2, 3], { isr: [1] }))
    const found = findPreexistingProblems(
      { ...withDeadBroker(makeHealthySurvey(), 2), partitions: makeTable([makeTopic('orders')], rows) },
      [2],
    )
    expect(found.lacking).toHaveLength(1)
    expect(JSON.stringify(encodeJournalValue(found)).length).toBeLessThan(400_000)
  })
})

describe('the final verification of a run', () => {
  const proof = {
    through: () => [2],
    loss: createUnknownLossMeter('not measured here', 'test'),
    thresholds: DEFAULT_HEALTH_THRESHOLDS,
  }
  const world = (survey: Survey): ReadWorld => ({ survey: async () => survey }) as unknown as ReadWorld
  const verify = (step: Task, now: Survey) => step.done(now, { brokers: [2], since: now.takenAt - 10_000 })

  it('reads the list of pre-existing problems from the journal after a resume', async () => {
    const before = lagging(withDeadBroker(makeHealthySurvey(), 2), 2, 3)
    const first = recordPriorProblems({ ...proof, before: () => before })
    const resolved = await first.step.resolve(world(makeHealthySurvey()))
    if (!('target' in resolved)) throw new Error('not noted')
    const journalled = decodeJournalValue(encodeJournalValue(resolved.target)) as PreexistingProblems
    const resumed = recordPriorProblems({ ...proof, before: () => null })
    resumed.step.onDecided?.(journalled)
    const now = lagging(makeHealthySurvey(), 3)
    expect(verify(verifyRecovery({ ...proof, before: () => null, priorProblems: resumed }), now)).toMatchObject({
      state: 'done',
      detail: expect.stringContaining('problems from before the run'),
    })
    expect(verify(verifyRecovery({ ...proof, before: () => null }), now).state).toBe('under-way')
    expect(
      checkStability({ ...proof, before: () => null, priorProblems: resumed, interval: 5000 }).done(now, {
        since: 0,
        brokers: [],
        nodes: [],
      }).state,
    ).toBe('done')
  })

  it('tolerates one reading that lacks the start time of a broker, but fails if the broker has restarted', async () => {
    const step = checkStability({ ...proof, before: () => null, interval: 5000 })
    const clock = { monotonic: () => 0, sleep: async () => {} }
    const found = await step.resolve({ survey: async () => makeHealthySurvey(), clock } as unknown as ReadWorld)
    if (!('target' in found)) throw new Error('not resolved')
    expect(
      step.done(changeBroker(makeHealthySurvey(), 2, { incarnation: UNKNOWN_VALUE }), found.target).fatalReason,
    ).toBeUndefined()
    expect(
      step.done(changeBroker(makeHealthySurvey(), 2, { incarnation: asKnown(7n) }), found.target).fatalReason,
    ).toContain('broker 2 restarted')
    const hidden = changeBroker(makeHealthySurvey(), 2, { incarnation: UNKNOWN_VALUE })
    expect(await step.resolve({ survey: async () => hidden, clock } as unknown as ReadWorld)).toHaveProperty('unknown')
  })

  it('accepts a topic with fewer replicas than min ISR if an older kdr began the run and recorded no pre-existing problems', () => {
    expect(verify(verifyRecovery({ ...proof, before: () => null }), oneReplica(makeHealthySurvey())).state).toBe('done')
  })
})

// Changes that were half done when kdr died. kdr offers a change again if nothing else continues it, waits for a change
// that continues by itself, and does neither for a reassignment that Kafka refused.
import { describe, expect, it } from 'vitest'
import { type Decision, isWriteTask, type Task } from '../../../../src/engine/task.ts'
import { planReassignment } from '../../../../src/judgement/plans/reassignment.ts'
import type { ReplicationThrottle, Survey } from '../../../../src/model/survey.ts'
import type { ReadWorld, WriteWorld } from '../../../../src/ports/world.ts'
import {
  cancelStuckMoves,
  moveReplicas,
  type ReplicaMovePlan,
  waitForRunningMoves,
} from '../../../../src/steps/partitions/reassign.ts'
import {
  planThrottles,
  removeReplicationThrottle,
  setReplicationThrottle,
} from '../../../../src/steps/partitions/throttle.ts'
import { disableUncleanElection } from '../../../../src/steps/replicas/unclean-election.ts'
import { withFacts } from '../../../helpers/facts.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import {
  asKnown,
  makeHealthySurvey,
  makeReassignments,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const RATES = { 'leader.replication.throttled.rate': '40000007', 'follower.replication.throttled.rate': '40000007' }
const LISTS = { 'leader.replication.throttled.replicas': '*', 'follower.replication.throttled.replicas': '*' }
const on: readonly ReplicationThrottle[] = [
  { type: 'broker', name: '1', values: RATES },
  { type: 'broker', name: '2', values: RATES },
  { type: 'topic', name: 'orders', values: LISTS },
]
const throttled = on.map(({ type, name }) => ({ type, name, before: {} }))
const moves = [0, 1].map((partition) => ({ topic: 'orders', partition, before: [1, 3], after: [1, 2] }))
const value: ReplicaMovePlan = { moves, throttled, lost: [] }
const plan: Decision<ReplicaMovePlan> = { step: {} as Task, value: () => value, valueOrNull: () => value }

const laid = (...on: readonly ReplicationThrottle[]): Survey => ({ ...makeHealthySurvey(), throttles: asKnown(on) })

describe('a replication throttle', () => {
  it('is set or removed again after a crash that left it partly set or removed', () => {
    expect(setReplicationThrottle(plan).done(laid(...on.slice(0, 2)), value)).toMatchObject({
      state: 'not-started',
      detail: expect.stringContaining('2 of 3'),
    })
    expect(removeReplicationThrottle(plan).done(laid(...on.slice(2)), { throttled })).toMatchObject({
      state: 'not-started',
      detail: '1 throttles are left',
    })
    expect(setReplicationThrottle(plan).done(laid(...on), value)).toMatchObject({ state: 'done' })
    expect(removeReplicationThrottle(plan).done(laid(), { throttled })).toMatchObject({ state: 'done' })
  })

  /** What the step would write, by `type name`. */
  const written = async (step: Task, survey: Survey): Promise<Record<string, unknown>> => {
    const changes: Record<string, unknown> = {}
    const alterConfigs = async ({ type, name }: { type: string; name: string }, change: unknown) => {
      changes[`${type} ${name}`] = change
    }
    const world = { survey: async () => survey, change: { kafka: { alterConfigs } } } as unknown as WriteWorld
    const found = await step.resolve(world)
    if (!isWriteTask(step) || !('target' in found)) return found as Record<string, unknown>
    await step.act(world, found.target, NO_ABORT)
    return changes
  }
  const own = { 'leader.replication.throttled.rate': '5000000', 'follower.replication.throttled.rate': '5000000' }
  const listed = { 'leader.replication.throttled.replicas': '0:1,0:2' }
  const theirs: readonly ReplicationThrottle[] = [
    { type: 'broker', name: '2', values: own },
    { type: 'topic', name: 'orders', values: listed },
  ]
  const planned = (survey: Survey): Decision<ReplicaMovePlan> => {
    const moved: ReplicaMovePlan = {
      moves,
      throttled: planThrottles(withFacts(survey, 'brokers', 'throttles'), ['orders']),
      lost: [],
    }
    return { step: {} as Task, value: () => moved, valueOrNull: () => moved }
  }
  const none: Decision<ReplicaMovePlan> = { step: {} as Task, value: () => value, valueOrNull: () => null }

  it("keeps the throttle rates that the operator had set, and restores the operator's lists of throttled replicas afterwards", async () => {
    const mine = planned(laid(...theirs))
    expect(await written(setReplicationThrottle(mine), laid(...theirs))).toEqual({
      'broker 1': RATES,
      'broker 3': RATES,
      'topic orders': LISTS,
    })
    const after = laid(
      { type: 'broker', name: '1', values: RATES },
      { type: 'broker', name: '2', values: own },
      { type: 'topic', name: 'orders', values: LISTS },
    )
    expect(await written(removeReplicationThrottle(mine), after)).toEqual({
      'broker 1': { 'leader.replication.throttled.rate': null, 'follower.replication.throttled.rate': null },
      'topic orders': { ...listed, 'follower.replication.throttled.replicas': null },
    })
  })

  it('that an abandoned run left behind is recognised by its rate and removed by the next run', async () => {
    expect(Object.keys(await written(removeReplicationThrottle(none), laid(...on)))).toEqual([
      'topic orders',
      'broker 1',
      'broker 2',
    ])
    expect(
      planThrottles(withFacts(laid(...on), 'brokers', 'throttles'), ['orders']).every(
        ({ before }) => Object.keys(before).length === 0,
      ),
    ).toBe(true)
    expect(
      await written(removeReplicationThrottle(none), laid(...theirs, { type: 'topic', name: 'all', values: LISTS })),
    ).toEqual({
      nothing: expect.stringContaining('broker 2, topic orders, topic all: kdr keeps throttles that it did not set'),
    })
  })
})

describe('unclean leader election', () => {
  it('is switched off for the remaining topics after kdr crashed when only some were done', () => {
    const survey = {
      ...makeHealthySurvey(),
      partitions: makeTable([makeTopic('a'), makeTopic('b', { uncleanElection: asKnown(true) })], []),
    }
    expect(disableUncleanElection().done(survey, { topics: ['a', 'b'] })).toMatchObject({
      state: 'not-started',
      detail: expect.stringContaining('b'),
    })
    expect(disableUncleanElection().done(survey, { topics: ['a'] })).toMatchObject({ state: 'done' })
  })
})

describe('a reassignment', () => {
  const at = (replicas: readonly (readonly number[])[], moving: readonly string[]): Survey => ({
    ...makeHealthySurvey(),
    partitions: makeTable(
      [makeTopic('orders')],
      replicas.map((each, partition) => makeRow('orders', partition, each)),
    ),
    reassigning: makeReassignments(...moving),
  })
  const step = moveReplicas(plan)
  const { done } = step
  const refusal = (now: Survey) =>
    isWriteTask(step)
      ? step.guards
          .filter(({ name }) => name === 'MOVING')
          .map((guard) => guard.check(now, value)[0] ?? null)
          .at(0)
      : undefined

  it('is waited for while a partition moves, and is requested again for partitions that never started', () => {
    const half = [
      [1, 2],
      [1, 3],
    ]
    expect(done(at(half, ['orders-1']), value)).toMatchObject({ state: 'under-way' })
    expect(done(at(half, []), value)).toMatchObject({
      state: 'not-started',
      detail: expect.stringContaining('1 are not moving'),
    })
    expect(done(at([moves[0]?.after ?? [], moves[1]?.after ?? []], []), value)).toMatchObject({ state: 'done' })
  })

  it("that Kafka accepted only in part fails with Kafka's reason once the accepted moves are done", async () => {
    const half = [
      [1, 2],
      [1, 3],
    ]
    const again = moveReplicas(plan)
    const world = {
      change: { kafka: { reassign: async () => new Map([['orders-1', 'INVALID_REPLICA_ASSIGNMENT']]) } },
    } as unknown as WriteWorld
    if (isWriteTask(again)) await expect(again.act(world, value, NO_ABORT)).rejects.toThrow('1 partitions were refused')
    expect(again.done(at(half, ['orders-0']), value)).not.toHaveProperty('fatalReason')
    expect(again.done(at(half, []), value)).toMatchObject({
      fatalReason: expect.stringContaining('orders-1: INVALID_REPLICA_ASSIGNMENT'),
    })
  })

  it('is refused for partitions that another client is moving, or if running reassignments cannot be read', () => {
    const before = moves.map((move) => move.before)
    expect(refusal(at(before, ['orders-1']))).toMatchObject({ guard: 'MOVING', protects: ['orders-1'] })
    expect(refusal({ ...at(before, []), reassigning: UNKNOWN_VALUE })).toMatchObject({
      lacksData: true,
      protects: ['orders-0', 'orders-1'],
    })
    expect(refusal(at(before, ['other-0']))).toBeNull()
  })
})

describe('a reassignment that the operator started', () => {
  /** orders-0 leaves broker 3 for broker 4; broker 3 is given up. */
  const one = { topic: 'orders', partition: 0, replicas: [1, 4, 3], adding: [4], removing: [3] }
  const at = (replicas: readonly number[], under: readonly (typeof one)[], change = {}): Survey => ({
    ...withDeadBroker(makeHealthySurvey(), 3),
    partitions: makeTable([makeTopic('orders')], [makeRow('orders', 0, replicas, change)]),
    reassigning: asKnown(under),
  })
  const lost = { value: () => ({ gone: [3], dead: [] }) }
  const resolve = (step: Task, now: Survey) => step.resolve({ survey: async () => now } as unknown as ReadWorld)
  const moves = [{ topic: 'orders', partition: 0, before: [1, 4, 3], after: [1, 4] }]

  it('is waited for, not cancelled or planned again, if it moves replicas off the lost broker', async () => {
    const now = {
      ...at(one.replicas, [one], { isr: [1] }),
      lagging: asKnown([{ partition: 'orders-0', broker: 4, behind: 70, end: 0 }]),
    }
    expect(await resolve(cancelStuckMoves(lost), now)).toHaveProperty('nothing')
    expect(planReassignment(withFacts(now, 'brokers', 'partitions', 'reassigning'), [3]).moves).toEqual([])
    expect(await resolve(waitForRunningMoves([3]), now)).toEqual({ target: { moves } })
    expect(waitForRunningMoves([3]).done(now, { moves })).toMatchObject({ state: 'under-way', left: 70 })
    expect(waitForRunningMoves([3]).done(at([1, 4], []), { moves })).toMatchObject({ state: 'done' })
    expect(waitForRunningMoves([3]).done(at([1, 3], []), { moves }).fatalReason).toContain(
      'its reassignment was cancelled',
    )
  })

  it('is cancelled if it can never finish, because it targets the lost broker or has no leader to copy from', async () => {
    const target = { target: { partitions: [{ topic: 'orders', partition: 0 }] } }
    expect(
      await resolve(
        cancelStuckMoves(lost),
        at([1, 3, 4], [{ ...one, replicas: [1, 3, 4], adding: [3], removing: [4] }]),
      ),
    ).toEqual(target)
    expect(await resolve(cancelStuckMoves(lost), at(one.replicas, [one], { leader: -1, isr: [1] }))).toEqual(target)
  })

  it('is not cancelled if the added replica may have more records than the one that would remain', async () => {
    const now = at(one.replicas, [one], { leader: -1, isr: [3] })
    expect(await resolve(cancelStuckMoves(lost), now)).toHaveProperty('nothing')
  })

  it('is shown with its original replicas when a dry run simulates cancelling it', () => {
    const now = at([1, 3, 4], [{ ...one, replicas: [1, 3, 4], adding: [3], removing: [4] }], { isr: [1, 4] })
    const after = cancelStuckMoves(lost).expect(now, { partitions: [{ topic: 'orders', partition: 0 }] })
    expect(after.partitions.known && after.partitions.value.row(0)).toMatchObject({
      leader: 1,
      replicas: [1, 4],
      isr: [1, 4],
    })
    expect(after.reassigning).toMatchObject({ value: [] })
    expect(planReassignment(withFacts(now, 'brokers', 'partitions', 'reassigning'), [3]).moves).toHaveLength(1)
    expect(planReassignment(withFacts(after, 'brokers', 'partitions', 'reassigning'), [3]).moves).toEqual([])
  })
})

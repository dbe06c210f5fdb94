// Whose data is lost, and who may lead what all its replicas left: proof, the operator's word, and the last leader of a
// crash.
import { describe, expect, it } from 'vitest'
import { planStartOrder } from '../../../../src/judgement/plans/start-order.ts'
import {
  assessLeaderless,
  isDataProvenLost,
  isLostLastLeader,
} from '../../../../src/judgement/plans/unclean-election.ts'
import type { VolumeBacking } from '../../../../src/model/node.ts'
import {
  findCrashedLastLeader,
  getLastKnownIsr,
  listElectableReplicas,
  type PartitionRow,
} from '../../../../src/model/partitions.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { withFacts } from '../../../helpers/facts.ts'
import {
  asKnown,
  changeVolume,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const crashed = (last: number, replicas: readonly number[] = [1, 2, 3]): PartitionRow =>
  makeRow('orders', 0, replicas, { leader: -1, isr: [], elr: [], lastKnownElr: [last] })
const with3 = (...rows: readonly PartitionRow[]): Survey => ({
  ...withDeadBroker(makeHealthySurvey('kraft'), 3),
  partitions: makeTable([makeTopic('orders')], rows),
})

describe('the proof that the disk of a broker is permanently lost', () => {
  const claim = (phase: string): VolumeBacking => ({
    claim: 'data-kafka-2',
    phase,
    volume: 'pv-1',
    reclaim: 'Retain',
    node: null,
  })
  const disk = (state: Parameters<typeof changeVolume>[2]['state'], phase?: string): Survey =>
    changeVolume(withDeadBroker(makeHealthySurvey(), 3), 'kafka3', {
      state: state ?? UNKNOWN_VALUE,
      backing: phase === undefined ? null : claim(phase),
    })
  const cases: readonly (readonly [string, Survey, readonly number[], boolean])[] = [
    ['holds if the volume is gone', disk(asKnown('gone')), [], true],
    ['holds if the file system is empty', disk(asKnown('blank')), [], true],
    ['does not hold if the disk is intact', disk(asKnown('intact')), [], false],
    ['does not hold if the disk could not be read', disk(UNKNOWN_VALUE), [], false],
    ['does not hold if the volume is only released', disk(asKnown('gone'), 'Released'), [], false],
    ['holds if the disk could not be read and the broker is declared gone', disk(UNKNOWN_VALUE), [3], true],
    ['does not hold if another broker is declared gone', disk(UNKNOWN_VALUE), [2], false],
    ['does not hold for an intact disk even if the broker is declared gone', disk(asKnown('intact')), [3], false],
  ]
  it.each(cases)('%s', (_, survey, given, gone) => {
    expect(isDataProvenLost(survey, 3, given)).toBe(gone)
  })

  it('is given only by --gone for a broker that has no container, pod or process on the platform', () => {
    const survey = with3(makeRow('orders', 0, [1, 9]))
    expect([isDataProvenLost(survey, 9, []), isDataProvenLost(survey, 9, [9])]).toEqual([false, true])
  })

  it('is needed before an unclean election, so kdr waits for the last in-sync broker if its disk cannot be read', () => {
    const alone = makeRow('orders', 0, [1, 2, 3], { leader: -1, isr: [3] })
    const unseen = changeVolume(with3(alone), 'kafka3', { state: UNKNOWN_VALUE })
    expect(planStartOrder(withFacts(unseen, 'brokers'), [3], 'too').held).toMatchObject([{ broker: 3 }])
    expect(assessLeaderless(unseen, () => undefined)).toMatchObject([
      { can: 'wait', because: expect.stringMatching(/only broker 3 .*its disk could not be read/) },
    ])
    expect(assessLeaderless(unseen, () => undefined, [3])).not.toMatchObject([{ can: 'wait' }])
  })
})

describe('the last known eligible leader replicas (LastKnownElr)', () => {
  it('count as the last known ISR only for a partition with a single replica', () => {
    expect([getLastKnownIsr(crashed(2)), findCrashedLastLeader(crashed(2)), listElectableReplicas(crashed(2))]).toEqual(
      [null, 2, [2]],
    )
    expect([getLastKnownIsr(crashed(2, [2])), findCrashedLastLeader(crashed(2, [2]))]).toEqual([[2], null])
    const eligible = { ...crashed(2), elr: [3] }
    expect([getLastKnownIsr(eligible), findCrashedLastLeader(eligible), listElectableReplicas(eligible)]).toEqual([
      [3],
      null,
      [3],
    ])
    const unread = { ...crashed(2), elr: null, lastKnownElr: null }
    expect([getLastKnownIsr(unread), findCrashedLastLeader(unread), listElectableReplicas(unread)]).toEqual([
      null,
      null,
      null,
    ])
  })

  it('are named as the reason why kdr starts the broker that led last', () => {
    const { order } = planStartOrder(withFacts(with3(crashed(3)), 'brokers'), [3], 'postpone')
    expect(order).toMatchObject([
      { broker: 3, because: expect.stringContaining('it was the last leader of orders-0 before all replicas crashed') },
    ])
  })
})

describe('a dead broker that Kafka still names as the leader', () => {
  const led = (leader: number, isr: readonly number[], replicas = [1, 2, 3]) =>
    with3(makeRow('orders', 0, replicas, { leader, isr, elr: [], lastKnownElr: [] }))

  it.each<[string, Survey, boolean]>([
    ['it alone was in sync', led(3, [3]), true],
    ['another replica is in sync', led(3, [3, 1]), false],
    ['the partition has no other replica', led(3, [3], [3]), false],
    ['the partition has no leader any more', led(-1, [3]), false],
    ['the partitions are unread', { ...led(3, [3]), partitions: UNKNOWN_VALUE }, false],
  ])('is the lost last leader, or not, if its disk is blank and %s', (_, survey, expected) => {
    expect(isLostLastLeader(changeVolume(survey, 'kafka3', { state: asKnown('blank') }), 3)).toBe(expected)
  })

  it('is not lost while its disk is unread', () => {
    expect(isLostLastLeader(changeVolume(led(3, [3]), 'kafka3', { state: UNKNOWN_VALUE }), 3)).toBe(false)
  })
})

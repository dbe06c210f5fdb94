// Whose data is lost, and who may lead what all its replicas left: proof, the operator's word, and the last leader of a crash.
import { describe, expect, it } from 'vitest'
import { startOrder } from '../../../../src/judgement/plans/start-order.ts'
import { judgeLeaderless, provenGone } from '../../../../src/judgement/plans/unclean.ts'
import { isrOnRecord, lastLeaderOf, mayLead } from '../../../../src/model/may-lead.ts'
import type { Backing } from '../../../../src/model/member.ts'
import type { PartitionRow } from '../../../../src/model/partitions.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { blind, changeVolume, dead, healthy, row, seen, table, topic } from '../../../helpers/survey.ts'

const crashed = (last: number, replicas: readonly number[] = [1, 2, 3]): PartitionRow =>
  row('orders', 0, replicas, { leader: -1, isr: [], elr: [], lastKnownElr: [last] })
const with3 = (...rows: readonly PartitionRow[]): Survey => ({ ...dead(healthy('kraft'), 3), partitions: table([topic('orders')], rows) })

describe('proof that a disk is lost', () => {
  const claim = (phase: string): Backing => ({ claim: 'data-kafka-2', phase, volume: 'pv-1', reclaim: 'Retain', node: null })
  const disk = (state: Parameters<typeof changeVolume>[2]['state'], phase?: string): Survey =>
    changeVolume(dead(healthy(), 3), 'kafka3', { state: state ?? blind, backing: phase === undefined ? null : claim(phase) })
  const cases: readonly (readonly [string, Survey, readonly number[], boolean])[] = [
    ['it is gone', disk(seen('gone')), [], true],
    ['it is an empty file system', disk(seen('blank')), [], true],
    ['it is intact', disk(seen('intact')), [], false],
    ['it was not seen', disk(blind), [], false],
    ['its volume is only released', disk(seen('gone'), 'Released'), [], false],
    ['it was not seen, and the broker is given up', disk(blind), [3], true],
    ['another broker is given up', disk(blind), [2], false],
    ['it is intact although the broker is given up', disk(seen('intact')), [3], false],
  ]
  it.each(cases)('%s', (_, survey, given, gone) => {
    expect(provenGone(survey, 3, given)).toBe(gone)
  })

  it('of a broker that nothing runs is the word of the operator alone', () => {
    const survey = with3(row('orders', 0, [1, 9]))
    expect([provenGone(survey, 9, []), provenGone(survey, 9, [9])]).toEqual([false, true])
  })

  it('is the same for the plan and for the judgement of one run', () => {
    const alone = row('orders', 0, [1, 2, 3], { leader: -1, isr: [3] })
    const unseen = changeVolume(with3(alone), 'kafka3', { state: blind })
    expect(startOrder(unseen, [3], 'too').held).toMatchObject([{ broker: 3 }])
    expect(judgeLeaderless(unseen, () => undefined)).toMatchObject([
      { can: 'wait', because: expect.stringMatching(/only broker 3 .*its disk could not be read/) },
    ])
    expect(judgeLeaderless(unseen, () => undefined, [3])).not.toMatchObject([{ can: 'wait' }])
  })
})

describe('LastKnownElr', () => {
  it('is no last known ISR, but for a single replica', () => {
    expect([isrOnRecord(crashed(2)), lastLeaderOf(crashed(2)), mayLead(crashed(2))]).toEqual([null, 2, [2]])
    expect([isrOnRecord(crashed(2, [2])), lastLeaderOf(crashed(2, [2]))]).toEqual([[2], null])
    const eligible = { ...crashed(2), elr: [3] }
    expect([isrOnRecord(eligible), lastLeaderOf(eligible), mayLead(eligible)]).toEqual([[3], null, [3]])
    const unread = { ...crashed(2), elr: null, lastKnownElr: null }
    expect([isrOnRecord(unread), lastLeaderOf(unread), mayLead(unread)]).toEqual([null, null, null])
  })

  it('is reported when its broker starts', () => {
    const { order } = startOrder(with3(crashed(3)), [3], 'held')
    expect(order).toMatchObject([{ broker: 3, because: expect.stringContaining('it was the last leader of orders-0 before all replicas crashed') }])
  })
})

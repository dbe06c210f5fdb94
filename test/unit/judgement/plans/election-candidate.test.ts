// Which replica an unclean election chooses, and which facts about it reach the limit of the loss.
import { expect, it } from 'vitest'
import type { ElectionEvidence } from '../../../../src/judgement/loss/election-loss.ts'
import {
  assessLeaderless,
  awaitsElectionByLogs,
  formatRecordRange,
} from '../../../../src/judgement/plans/unclean-election.ts'
import type { PartitionRow } from '../../../../src/model/partitions.ts'
import type { LogEndOffsets, Survey } from '../../../../src/model/survey.ts'
import {
  asKnown,
  changeBroker,
  changeVolume,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

/** The end and the last epoch of a log, or null if its broker does not answer. */
type Log = readonly [end: number, epoch: number | null] | null

interface Outage {
  /** The logs of the brokers 1 and 2. Broker 3 was the last in sync, and has lost its disk. */
  readonly logs?: readonly [Log, Log]
  readonly row?: Partial<PartitionRow>
  readonly dead?: readonly number[]
  readonly givenUp?: readonly number[]
  readonly trimmed?: readonly number[]
  readonly committed?: number
}

const WHOLE: Log = [100, 4]
const ERASED = { isr: [], elr: [], lastKnownElr: [] }

const assess = ({ logs = [WHOLE, WHOLE], row, dead = [], givenUp, trimmed, committed }: Outage) => {
  const local = logs.flatMap((log, at) => (log === null ? [] : { broker: at + 1, end: log[0], epoch: log[1] }))
  const ends: LogEndOffsets = { highWatermark: null, leaderEpoch: 4, local }
  const now: Survey = {
    ...changeVolume([3, ...dead].reduce(withDeadBroker, makeHealthySurvey()), 'kafka3', { state: asKnown('gone') }),
    partitions: makeTable(
      [makeTopic('orders', { minIsr: asKnown(3) })],
      [makeRow('orders', 0, [1, 2, 3], { leader: -1, isr: [3], ...row })],
    ),
    logs: asKnown(new Map([['orders-0', ends]])),
  }
  // A saved state proves that both replicas were in sync.
  const state = { takenAt: 10, nextAt: 11, topicId: 'id-of-orders', logStart: 0, highWatermark: 0 }
  const evidence: ElectionEvidence = {
    saved: [{ ...state, replicas: [1, 2, 3], isr: [1, 2, 3] }],
    folders: local.map(({ broker, end }) => ({ broker, end, createdAt: 1, machineSince: 1 })),
  }
  const before = () => (committed === undefined ? undefined : { ...ends, highWatermark: committed })
  const isTrimmed = trimmed && ((_: string, broker: number) => trimmed.includes(broker))
  return assessLeaderless(now, before, givenUp, isTrimmed, () => evidence)[0]
}

it.each<[string, Outage, number, string]>([
  ['the first of equal logs', {}, 1, '0'],
  ['the first assigned one of equal logs', { row: { replicas: [3, 2, 1] } }, 2, '0'],
  ['the longer log', { logs: [[90, 4], WHOLE] }, 2, '0'],
  ['the longer log, if it comes first', { logs: [WHOLE, [90, 4]] }, 1, '0'],
  ['the later epoch', { logs: [[100, 3], WHOLE] }, 2, '0'],
  ['the later epoch, if it comes first', { logs: [WHOLE, [100, 3]] }, 1, '0'],
  ['any log before an empty one', { logs: [[0, null], WHOLE] }, 2, '0'],
  [
    'the later epoch, without a limit if another log is longer',
    { logs: [[120, 3], WHOLE] },
    2,
    'at least 0, possibly more',
  ],
  ['a log with its oldest segments', { trimmed: [1] }, 2, '0'],
  ['a trimmed log, without a limit', { trimmed: [1, 2], row: { replicas: [3, 2, 1] } }, 2, 'at least 0, possibly more'],
  ['a log that lacks committed records', { committed: 130 }, 1, 'at least 30, possibly more'],
  ['the only live log, if the other broker is given up', { dead: [1], givenUp: [1] }, 2, '0'],
])('elects %s', (_, outage, broker, loss) => {
  const verdict = assess(outage)
  const { candidate, others, acknowledged, assigned, reordered } =
    verdict?.can === 'unclean' ? verdict.election : expect.unreachable(verdict?.because)
  expect([candidate.broker, formatRecordRange(acknowledged)]).toEqual([broker, loss])
  expect(others.map((other) => other.broker)).toEqual(outage.dead ? [] : [3 - broker])
  // The controller elects the first live replica.
  expect((reordered ?? assigned).find((id) => id !== 3 && !outage.dead?.includes(id))).toBe(broker)
  expect((reordered ?? assigned).toSorted()).toEqual([1, 2, 3])
})

it('counts the other records that the candidate lacks, and names the longer logs', () => {
  expect(assess({ logs: [[120, 3], WHOLE] })).toMatchObject({
    election: { longer: [1], unacknowledged: { atLeast: 20, atMost: null }, wasLastLeader: false },
  })
  expect(assess({ committed: 130 })).toMatchObject({ election: { unacknowledged: { atLeast: 30 }, reordered: null } })
  expect(formatRecordRange({ atLeast: 1, atMost: 5 })).toBe('1 to 5')
})

it.each<[string, Outage, string, string]>([
  ['the last known ISR is unread', { row: { isr: [], elr: null, lastKnownElr: null } }, 'nobody', 'last known ISR'],
  ['no replica is live', { dead: [1, 2] }, 'nobody', 'none of its replicas'],
  ['a broker with a disk is down', { dead: [2] }, 'nobody', 'bring it back first'],
  ['a log is unread', { logs: [WHOLE, null] }, 'nobody', 'last epoch of broker 2'],
  ['the epoch of a log with records is unread', { logs: [WHOLE, [5, null]] }, 'nobody', 'last epoch of broker 2'],
  [
    'Kafka has erased the electable replicas, and one may return',
    { row: ERASED },
    'wait',
    'once broker 3 (its disk is lost) is back',
  ],
])('elects nobody while %s', (_, outage, can, words) => {
  expect(assess(outage)).toMatchObject({ can, because: expect.stringContaining(words) })
})

it('elects after Kafka has erased the electable replicas once the missing brokers are given up', () => {
  expect(assess({ row: ERASED, givenUp: [3] })).toMatchObject({ election: { acknowledged: { atMost: null } } })
})

it('judges only the partitions that have no leader, and whose replicas do not all run', () => {
  const [now, erased] = [makeHealthySurvey(), makeRow('orders', 0, [1, 2, 3], { leader: -1, ...ERASED })]
  expect([awaitsElectionByLogs(now, erased), awaitsElectionByLogs(now, { ...erased, isr: [3] })]).toEqual([true, false])
  const failed = changeBroker(now, 1, {
    logDirs: asKnown([{ path: '/data', error: 'KAFKA_STORAGE_ERROR', usableBytes: null, totalBytes: null }]),
  })
  expect(awaitsElectionByLogs(failed, erased)).toBe(false)
  expect(assess({ row: { leader: 0 } })).toBeUndefined()
  expect(assessLeaderless({ ...now, partitions: UNKNOWN_VALUE }, () => undefined)).toEqual([])
})

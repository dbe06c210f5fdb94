// The rule that limits the loss of an unclean election. Each case changes one fact of an election that provably loses
// nothing: broker 3 was the last in sync and is lost, and a saved state shows brokers 1 and 2 in sync before.
import { describe, expect, it } from 'vitest'
import { readSurveysBeforeOutage } from '../../../../src/backup/choose/newest-logs.ts'
import { parseSavedSurvey, writeSavedSurvey } from '../../../../src/backup/store/saved-surveys.ts'
import {
  type ElectionFacts,
  estimateElectionLoss,
  type IntactFolder,
  indexSavedReplicas,
  type SavedReplicas,
} from '../../../../src/judgement/loss/election-loss.ts'
import { type Known, known, unknown } from '../../../../src/model/known.ts'
import { type PartitionRow, PartitionTable } from '../../../../src/model/partitions.ts'
import { type SavedSurvey, serializeSavedSurvey } from '../../../../src/model/saved-survey.ts'
import { minutes } from '../../../../src/units.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const SAVED_AT = 1_800_000_000_000
const ROW: PartitionRow = {
  ...{ topic: 'orders', partition: 0, leader: -1, leaderEpoch: 5 },
  ...{ replicas: [1, 2, 3], isr: [], elr: [3], lastKnownElr: [3] },
}
const ERASED: PartitionRow = { ...ROW, elr: [], lastKnownElr: [] }
const STATE: SavedReplicas = {
  ...{ takenAt: SAVED_AT, nextAt: SAVED_AT + minutes(1), topicId: 'id' },
  ...{ logStart: 0, highWatermark: 100, replicas: [1, 2, 3], isr: [1, 2, 3] },
}

const buildTable = (minIsr: Known<number>, id: string | null = 'id', more = {}) =>
  PartitionTable.of(
    [
      {
        name: 'orders',
        id,
        internal: false,
        cleanupPolicy: known('delete', ''),
        minIsr,
        uncleanElection: known(false, ''),
        ...more,
      },
    ],
    [ROW],
  )
const buildFolder = (broker: number, end: number): IntactFolder => ({
  broker,
  end,
  createdAt: SAVED_AT - 1,
  machineSince: SAVED_AT - 1,
})
const [FIRST, SECOND] = [buildFolder(1, 120), buildFolder(2, 100)]

const estimate = (change: Partial<ElectionFacts> = {}) =>
  estimateElectionLoss({
    ...{ table: buildTable(known(2, '')), row: ROW, end: 120, hasFullestLog: true, committed: 0 },
    ...{
      logs: change.folders?.length === 2 ? change.folders : [FIRST, SECOND],
      folders: [FIRST, SECOND],
      saved: [STATE],
    },
    ...change,
  })
const withSecond = (change: Partial<IntactFolder>) => ({ folders: [FIRST, { ...SECOND, ...change }] })
const withState = (change: Partial<SavedReplicas>) => ({ saved: [{ ...STATE, ...change }] })
const afterState = (change: Partial<SavedReplicas>) => ({
  saved: [{ ...STATE, takenAt: SAVED_AT + minutes(1), nextAt: SAVED_AT + minutes(2), ...change }, STATE],
})

describe('the acknowledged records that an unclean election loses', () => {
  it.each<[string, Partial<ElectionFacts>]>([
    ['both live replicas were in sync with their present folders', {}],
    ['they have left the ISR in a later state', afterState({ isr: [3], highWatermark: 120 })],
    ['the replicas had another order', withState({ replicas: [3, 1, 2] })],
    [
      'the assignment was another one only before',
      { saved: [STATE, { ...STATE, takenAt: SAVED_AT - 1, replicas: [3] }] },
    ],
    ['the boot time of a machine is not known', withSecond({ machineSince: null })],
    ['the new leader ends at the high watermark', { committed: 120 }],
    ['the next state came 20 min later', withState({ nextAt: SAVED_AT + minutes(20) })],
    ['a replica that Kafka may elect is intact', { saved: [], row: { ...ROW, elr: [2] } }],
    ['Kafka has erased the eligible replicas, and all are intact', { saved: [], row: { ...ERASED, replicas: [1, 2] } }],
    ['one witness is enough for min ISR 3', { table: buildTable(known(3, '')), folders: [FIRST] }],
    [
      'the partition was empty',
      { ...withState({ highWatermark: 0 }), end: 0, folders: [buildFolder(1, 0), buildFolder(2, 0)] },
    ],
  ])('are none if %s', (_, change) => {
    expect(estimate(change)).toEqual({ acknowledged: { atLeast: 0, atMost: 0 }, lacksProof: false })
  })

  it.each<[string, Partial<ElectionFacts>]>([
    ['there is no saved state', { saved: [] }],
    ['the replica that Kafka may elect is damaged', { saved: [], row: { ...ROW, elr: [2] }, folders: [FIRST] }],
    ['the replica that Kafka may elect has more', { saved: [], row: { ...ROW, elr: [1] }, end: 100 }],
    ['an older kdr saved the state', withState({ replicas: [], isr: [] })],
    ['a replica was never seen in sync', withState({ isr: [1, 3] })],
    [
      'the disk was replaced after the state, however much it has copied',
      withSecond({ createdAt: SAVED_AT, end: 119 }),
    ],
    ['the age of a folder is not known', { folders: [FIRST, { broker: 2, end: 100, machineSince: null }] }],
    ['a disk is an older copy', withSecond({ end: 99 })],
    ['a disk is older than the last state with it in sync', afterState({ highWatermark: 101 })],
    ['a machine has rebooted since', withSecond({ machineSince: SAVED_AT })],
    ['a folder is damaged or was not read', { folders: [FIRST] }],
    ['a broker reports another end than its files had', { logs: [FIRST, { broker: 2, end: 101 }] }],
    ['only another broker reports the end of a folder', { logs: [FIRST, { broker: 4, end: 100 }] }],
    ['a replica was added since', withState({ replicas: [1, 2] })],
    ['a replica was removed since', withState({ replicas: [1, 2, 3, 4] })],
    ['a replica was moved since', withState({ replicas: [1, 2, 4] })],
    ['the assignment was another one in between', afterState({ replicas: [1, 2, 3, 4], isr: [3, 4] })],
    ['the state is of an earlier topic with this name', withState({ topicId: 'other', highWatermark: 500 })],
    ['the topic has no id', { ...withState({ topicId: null }), table: buildTable(known(2, ''), null) }],
    ['saving had stopped long before', withState({ nextAt: SAVED_AT + minutes(20) + 1 })],
  ])('have no limit for lack of proof if %s', (_, change) => {
    expect(estimate(change)).toEqual({ acknowledged: { atLeast: 0, atMost: null }, lacksProof: true })
  })

  it.each<[string, Partial<ElectionFacts>, number]>([
    ['min ISR is 1', { table: buildTable(known(1, '')) }, 0],
    ['min ISR is not known', { table: buildTable(unknown('denied', '')) }, 0],
    [
      'one broker has min ISR 1',
      { table: buildTable(known(2, ''), 'id', { minIsrByBroker: { 1: 2, 2: 2, 3: 1 } }) },
      0,
    ],
    ['Kafka has erased the eligible replicas', { row: ERASED }, 0],
    ['only one replica is live', { logs: [FIRST] }, 0],
    ['another log has more', { hasFullestLog: false }, 0],
    ['the new leader has not started yet', { end: null, committed: 130 }, 0],
    ['the run has seen a higher high watermark', { committed: 121 }, 1],
    ['the newest state has a higher high watermark', afterState({ highWatermark: 150 }), 30],
    ['some of those records have expired', afterState({ highWatermark: 150, logStart: 140 }), 10],
    ['both show a loss', { ...afterState({ highWatermark: 150 }), committed: 160 }, 40],
  ])('have no limit even with proof if %s', (_, change, atLeast) => {
    expect(estimate(change)).toEqual({ acknowledged: { atLeast, atMost: null }, lacksProof: false })
  })
})

const buildSurvey = (takenAt: number, second: bigint | null = 9n, cluster = 'prod'): SavedSurvey => ({
  ...{ takenAt, cluster, clusterId: 'c', complete: true, transactions: false, groups: [], missing: [] },
  topics: [{ name: 'orders', id: 'id', cleanupPolicy: 'delete', partitions: 2 }],
  columns: {
    ...{ logStart: [2n, null], highWatermark: [7n, second], lastStable: [7n, second] },
    ...{ leaderEpoch: [0, 0], lastTimestamp: [null, null] },
    ...{
      replicas: [
        [1, 2],
        [2, 3],
      ],
      isr: [[1], [3, 2]],
    },
  },
})

describe('the saved states before an outage', () => {
  it('give the replicas of each partition that had a leader, newest first', () => {
    const stored = (survey: SavedSurvey) => parseSavedSurvey(serializeSavedSurvey(survey), 'state')
    const index = indexSavedReplicas([
      { survey: stored(buildSurvey(1000)), nextAt: 2000 },
      { survey: stored(buildSurvey(2000, null)), nextAt: 3000 },
    ])
    const first = { topicId: 'id', logStart: 2, highWatermark: 7, replicas: [1, 2], isr: [1] }
    expect(Object.fromEntries(index)).toEqual({
      'orders-0': [
        { ...first, takenAt: 2000, nextAt: 3000 },
        { ...first, takenAt: 1000, nextAt: 2000 },
      ],
      'orders-1': [
        { takenAt: 1000, nextAt: 2000, topicId: 'id', logStart: 9, highWatermark: 9, replicas: [2, 3], isr: [3, 2] },
      ],
    })
  })

  it('name no replica if an older kdr saved them', () => {
    const survey = buildSurvey(1000)
    const { replicas: _, isr: __, ...columns } = survey.columns
    const old = parseSavedSurvey(serializeSavedSurvey({ ...survey, columns }), 'state')
    expect(indexSavedReplicas([{ survey: old, nextAt: 0 }]).get('orders-0')).toMatchObject([{ replicas: [], isr: [] }])
  })

  it('are read in widening steps from the newest and from the last complete one, and none from the future', async () => {
    const store = createMemoryStore()
    const at = (minute: number) => SAVED_AT + minutes(minute)
    for (let minute = 0; minute <= 21; minute += 1)
      await writeSavedSurvey(store, buildSurvey(at(minute), minute <= 9 ? 9n : null), NO_ABORT)
    await writeSavedSurvey(store, buildSurvey(at(19.5), 9n, 'other'), NO_ABORT)

    const states = await readSurveysBeforeOutage(store, 'prod', { began: at(30), now: at(20) }, NO_ABORT)
    expect(states.map(({ survey, nextAt }) => [survey.takenAt, nextAt])).toEqual([
      [at(20), at(30)],
      ...[19, 18, 16, 12, 4, 9, 8, 7, 5, 1].map((minute) => [at(minute), at(minute + 1)]),
    ])
    expect(await readSurveysBeforeOutage(store, 'none', { began: at(30), now: at(30) }, NO_ABORT)).toEqual([])
  })
})

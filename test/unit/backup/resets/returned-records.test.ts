// What a log shows about the return of its backed-up records, and what the check costs.
import { expect, it } from 'vitest'
import {
  checkReturnedRecords,
  type LogReader,
  type LostLog,
  mapPresentTopics,
  type PresentTopic,
  type ReturnState,
} from '../../../../src/backup/resets/returned-records.ts'
import { known, unknown } from '../../../../src/model/known.ts'
import { PartitionTable } from '../../../../src/model/partitions.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { asKnown, makeRow, makeTopic, UNKNOWN_VALUE } from '../../../helpers/survey.ts'

/** The backup has the offsets 0 to 3 of epoch 2, with the timestamps 10, 20, 30 and 40. */
const BACKED_UP: LostLog = {
  ...{ topic: 'orders', partition: 0, topicId: 'old', logStart: 0, end: 4, leaderEpoch: 2 },
  ...{ records: 4, newestAt: 40, maxTimestamp: 40 },
}
const OLD = [10, 20, 30, 40]

interface Log extends Partial<PresentTopic> {
  /** The timestamps of the records from `start` on. */
  readonly times: readonly number[]
  readonly start?: number
  /** Where the backup's epoch ends. It is the log's end by default, and null if the leader knows no such epoch. */
  readonly epochEnd?: number | null
  /** The first request that the leader does not answer, counted from 1. */
  readonly silentFrom?: number
}

const serve = ({ times, start = 0, epochEnd = start + times.length, silentFrom = Number.POSITIVE_INFINITY }: Log) => {
  const requests: number[] = []
  const toKnown = (offset: number | null) =>
    offset === null || requests.length >= silentFrom ? unknown('no answer', 'test') : known(BigInt(offset), 'test')
  const kafka: LogReader = {
    offsets: async (query, rows) => {
      requests.push(rows.length)
      return rows.map((row, index) => {
        const answer = { ...row, leaderEpoch: null }
        if (query.kind !== 'since-each')
          return { ...answer, offset: toKnown(query.kind === 'log-start' ? start : start + times.length) }
        const at = times.findIndex((time) => time >= (query.times[index] as number))
        return {
          ...answer,
          offset: toKnown(at < 0 ? -1 : start + at),
          ...(at >= 0 && { timestamp: times[at] as number }),
        }
      })
    },
    endOfEpoch: async (rows) => {
      requests.push(rows.length)
      return rows.map((row) => ({ ...row, endOffset: toKnown(epochEnd) }))
    },
  }
  return { kafka, requests }
}

const NEW_ID = { id: 'new' }

it.each<[string, Log, Partial<LostLog>, ReturnState]>([
  ['has its old disk again', { times: OLD }, { firstLost: 2 }, 'back'],
  ['has grown since its return', { times: [...OLD, 90], epochEnd: 4 }, { firstLost: 2 }, 'back'],
  ['is restored into its emptied topic', { times: OLD, epochEnd: 0 }, { firstLost: 0 }, 'back'],
  ['is restored with new offsets', { times: [30, 40], ...NEW_ID }, { records: 2, firstLost: 3 }, 'back'],
  ['is restored into a new topic, whose epochs mean nothing', { times: OLD, epochEnd: 2, ...NEW_ID }, {}, 'back'],
  ['has a backup without an epoch', { times: OLD, epochEnd: 2 }, { leaderEpoch: -1 }, 'back'],
  ['has lost its first records to retention', { times: [30, 40], start: 2 }, {}, 'back'],
  ['is empty', { times: [] }, {}, 'missing'],
  ['is too short, although its newest record is there', { times: [40, 40, 40], ...NEW_ID }, {}, 'missing'],
  ['is too short for its chain', { times: [40], start: 2 }, { logStart: 2, leaderEpoch: -1 }, 'missing'],
  ['has only new records', { times: [90, 91, 92, 93], ...NEW_ID }, {}, 'missing'],
  ['has only older records', { times: [1, 2, 3, 4], ...NEW_ID }, {}, 'missing'],
  ['has only older records after a purge', { times: [2, 3, 4], start: 1, ...NEW_ID }, {}, 'missing'],
  ['has older and newer records after a purge', { times: [20, 90, 91], start: 1, ...NEW_ID }, {}, 'missing'],
  ['was cut in a new epoch, and has regrown', { times: [40, 40, 90, 91], epochEnd: 2 }, {}, 'missing'],
  ['was cut after its first epoch, and has regrown', { times: OLD, epochEnd: 2 }, { leaderEpoch: 0 }, 'missing'],
  ['has holes, and is shorter in an unknown epoch', { times: [40, 40], epochEnd: null }, { records: 2 }, 'missing'],
  ['was cut in a new epoch, and has expired', { times: [], start: 5, epochEnd: 2 }, {}, 'missing'],
  ['was rolled back, and has regrown', { times: [40, 40, 90, 91] }, { firstLost: 2 }, 'missing'],
  ['is back after a rollback, with one timestamp', { times: [40, 40, 40, 40] }, { firstLost: 2 }, 'back'],
  ['is back after a rollback, and has grown', { times: [40, 40, 40, 40, 90] }, { firstLost: 2 }, 'back'],
  ['had other records behind its newest', { times: [10, 40, 5, 6] }, { firstLost: 2, differs: true }, 'missing'],
  ['had other records, and has its newest again', { times: OLD }, { firstLost: 3, differs: true }, 'back'],
  [
    'is written again with new offsets',
    { times: [30, 40], epochEnd: 0 },
    { records: 2, logStart: 2, firstLost: 2, differs: true },
    'back',
  ],
  ['is no longer there', { times: OLD, partitions: 0 }, {}, 'missing'],
  ['has expired whole', { times: [], start: 4 }, {}, 'expired'],
  ['has only newer records after its expiry', { times: [90], start: 4 }, {}, 'expired'],
  ['is compacted, and has newer records', { times: [10, 20, 30, 90], isCompacted: true }, {}, 'unclear'],
  ['is compacted, and has no newer record', { times: [1, 2, 3, 4], isCompacted: true }, {}, 'missing'],
  ['has an earlier record with a later timestamp', { times: [70, 20, 30, 40] }, { maxTimestamp: 70 }, 'unclear'],
  ['has records without timestamps', { times: OLD }, { newestAt: -1 }, 'unclear'],
  ['has records without timestamps, as in the backup', { times: [-1, -1, -1, -1] }, { newestAt: -1 }, 'unclear'],
  ['is mirrored without its expired records', { times: [30, 40], ...NEW_ID }, { logStart: 2 }, 'unclear'],
  ['does not tell its end', { times: OLD, silentFrom: 1 }, {}, 'unread'],
  ['does not answer the search by time', { times: OLD, silentFrom: 3 }, {}, 'unread'],
  ['does not tell its first newer record', { times: [40, 40, 40, 40], silentFrom: 4 }, { firstLost: 2 }, 'unread'],
  ['does not tell its start', { times: [], start: 4, silentFrom: 4 }, {}, 'unread'],
])('judges a log that %s', async (_, log, lost, state) => {
  const present = new Map([['orders', { id: 'old', partitions: 1, isCompacted: false, ...log }]])
  const answers = await checkReturnedRecords(serve(log).kafka, present, [{ ...BACKED_UP, ...lost }], NO_ABORT)
  expect(answers).toEqual(new Map([['orders', [{ topic: 'orders', partition: 0, state }]]]))
})

it('finds the records of a deleted topic missing, without a request', async () => {
  const { kafka, requests } = serve({ times: OLD })
  const answers = await checkReturnedRecords(kafka, new Map(), [BACKED_UP], NO_ABORT)
  expect([answers.get('orders')?.[0]?.state, requests]).toEqual(['missing', []])
})

it('counts a log as unread if the answer leaves it out', async () => {
  const kafka = { ...serve({ times: OLD }).kafka, offsets: async () => [] }
  const present = new Map([['orders', { id: 'old', partitions: 1, isCompacted: false }]])
  expect((await checkReturnedRecords(kafka, present, [BACKED_UP], NO_ABORT)).get('orders')?.[0]?.state).toBe('unread')
})

it('leaves out a topic that is being loaded, and calls one compacted only if Kafka says so', () => {
  const topics = [
    makeTopic('loading', { isLoading: true }),
    makeTopic('compacted', { cleanupPolicy: asKnown('compact,delete') }),
    makeTopic('plain'),
    makeTopic('unread', { cleanupPolicy: UNKNOWN_VALUE }),
  ]
  const rows = topics.map(({ name }) => makeRow(name, 0, [1]))
  const present = Array.from(mapPresentTopics(PartitionTable.of(topics, rows)), ([name, one]) => [
    name,
    one.isCompacted,
  ])
  expect(Object.fromEntries(present)).toEqual({ compacted: true, plain: false, unread: false })
})

it('checks each of 20,000 partitions, in at most 20 calls', async () => {
  // Some logs need the search for a newer record, and others their start.
  const logs = Array.from({ length: 20_000 }, (_, partition) => ({
    ...BACKED_UP,
    partition,
    firstLost: 2,
    newestAt: partition % 2 === 0 ? 40 : 41,
  }))
  const { kafka, requests } = serve({ times: [40, 40, 40, 40] })
  const present = new Map([['orders', { id: 'old', partitions: logs.length, isCompacted: false }]])
  const answers = (await checkReturnedRecords(kafka, present, logs, NO_ABORT)).get('orders')
  expect(answers?.map(({ state }) => state)).toEqual(logs.map((_, at) => (at % 2 === 0 ? 'back' : 'missing')))
  expect(requests).toHaveLength(20)
})

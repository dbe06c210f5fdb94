// What the log of a running broker says about its replicas, and which throttles may go.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { encodePlainBatch } from '../../../src/adapters/kafka/data/records.ts'
import { readCleanerLogByShell } from '../../../src/adapters/log-dir/cleaner-log.ts'
import { openLocalShell } from '../../../src/adapters/log-dir/data-files.ts'
import { formatReplicaRemovedLog, formatUncleanableLog } from '../../../src/adapters/simulated/log-lines.ts'
import { planThrottleRemoval } from '../../../src/judgement/plans/stalled-replicas.ts'
import { unfoldLogLine } from '../../../src/model/formats/log-lines.ts'
import type { ReplicationThrottle } from '../../../src/model/survey.ts'
import { parseLogSignals } from '../../../src/survey/log-signals.ts'
import { checkLeaderRecords, mergeCleanerLog, parseReplicaEvents } from '../../../src/survey/stalls.ts'
import { withFacts } from '../../helpers/facts.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { asKnown, makeHealthySurvey } from '../../helpers/survey.ts'
import { createTestFolder } from '../../helpers/temp-folder.ts'

const FETCHER = '[2026-01-15 03:00:00,000] ERROR [ReplicaFetcher replicaId=3, leaderId=1, fetcherId=0]'
const FAILED = [
  `${FETCHER} Unexpected error occurred while processing data for partition my-pay-0 at offset 7`,
  'kafka.common.OffsetsOutOfOrderException: Out of order offsets',
  '\tat kafka.log.UnifiedLog.append(UnifiedLog.scala:1)',
  `${FETCHER} Partition my-pay-0 marked as failed (kafka.server.ReplicaFetcherThread)`,
]
const DIED = ['ERROR [kafka-log-cleaner-thread-0]: Error due to (kafka.log.LogCleaner)', 'java.lang.OutOfMemoryError']

describe('the parser of replica events in a broker log', () => {
  it('takes the offset and cause of a failed partition from the preceding log entry', () =>
    expect(parseReplicaEvents(FAILED)).toMatchObject([
      {
        kind: 'fetcher-failed',
        partition: 'my-pay-0',
        leader: 1,
        offset: 7,
        error: expect.stringMatching(/^OffsetsOut/),
      },
    ]))

  it.each([
    [
      '[GroupCoordinator id=2] Failed to load metadata from __consumer_offsets-7 with epoch 2 due to Invalid record size.',
      '[GroupCoordinator id=2] Scheduling loading of metadata from __consumer_offsets-7 with epoch 3',
    ],
    [
      '[GroupMetadataManager brokerId=2] Error loading offsets from __consumer_offsets-7',
      '[GroupMetadataManager brokerId=2] Finished loading offsets and group metadata from __consumer_offsets-7 in 3 milliseconds',
    ],
    [
      '[Transaction State Manager 2]: Error loading transactions from transaction log __transaction_state-7',
      '[Transaction State Manager 2]: Loading transaction metadata from __transaction_state-7 at epoch 3',
    ],
  ])('keeps the failed load of a coordinator until the next load: %s', (failure, load) => {
    const lines = [`ERROR ${failure}`, 'org.apache.kafka.common.InvalidRecordException: Invalid record size']
    expect(parseReplicaEvents([`INFO ${load}`, ...lines])).toMatchObject([
      {
        kind: 'load-failed',
        partition: expect.stringMatching(/^__\w+-7$/),
        error: expect.stringMatching(/^InvalidRecord/),
      },
    ])
    expect(parseReplicaEvents([...lines, `INFO ${load}`])).toEqual([])
  })

  it('keeps a failed load after a new leader epoch, for which Kafka 3 loads nothing', () => {
    const manager = '[GroupMetadataManager brokerId=2]'
    const lines = [
      `ERROR ${manager} Error loading offsets from __consumer_offsets-7`,
      `INFO ${manager} Scheduling loading of offsets and group metadata from __consumer_offsets-7 for epoch 4`,
      `INFO ${manager} Already loading offsets and group metadata from __consumer_offsets-7`,
    ]
    expect(parseReplicaEvents(lines).map(({ kind, mayBeOld }) => [kind, mayBeOld])).toEqual([
      ['load-failed', undefined],
    ])
  })

  it('ignores a load that failed because the broker lost the leadership', () => {
    const lines = [
      'ERROR [GroupCoordinator id=2] Failed to load metadata from __consumer_offsets-7 with epoch 2 due to null.',
      'org.apache.kafka.common.errors.NotLeaderOrFollowerException: Could not read records',
    ]
    expect(parseReplicaEvents(lines)).toEqual([])
  })

  it('does not blame a follower for the damage of its leader', () => {
    const damage = 'org.apache.kafka.common.errors.CorruptRecordException: Record is corrupt'
    const lines = [`${FETCHER} Found invalid messages during fetch for partition pay-0 offset 3`, damage]
    expect(parseReplicaEvents(lines)).toMatchObject([{ kind: 'invalid-fetch', leader: 1, offset: 3 }])
    expect([parseLogSignals(lines), parseLogSignals([damage])]).toMatchObject([[], [{ kind: 'corrupt-data' }]])
  })

  it('reads a log whose entries are single lines of JSON', () => {
    const line = JSON.stringify({
      message: 'Unexpected exception thrown when cleaning log. Marking its partition (pay-0) as uncleanable',
      stack: 'kafka.log.LogCleaningException: x\nCaused by: org.apache.kafka.common.errors.CorruptRecordException: bad',
    })
    expect(parseReplicaEvents(unfoldLogLine(line))).toMatchObject([
      { kind: 'uncleanable', error: 'CorruptRecordException: bad' },
    ])
  })

  it.each([
    [
      'a new fetcher for that partition (ended)',
      'INFO Added fetcher to broker 2 for partitions HashMap(a-1 -> State(1), my-pay-0 -> State(2))',
      0,
    ],
    [
      'a new log folder for that partition (ended)',
      'INFO Created log for partition my-pay-0 in /data/my-pay-0 with properties {}',
      0,
    ],
    [
      'a fetcher for another partition (not ended)',
      'INFO Added fetcher to broker 2 for partitions Map(pay-0 -> State(2))',
      1,
    ],
  ])("decides whether a replica's failure has ended when the log then shows %s", (_, line, left) =>
    expect(parseReplicaEvents([...FAILED, line])).toHaveLength(left),
  )

  it('distinguishes a log cleaner that died again after a restart from two cleaner threads that died', () => {
    expect(parseReplicaEvents([...DIED, 'INFO Starting the log cleaner'])).toEqual([])
    expect(parseReplicaEvents([...DIED, ...DIED])).toMatchObject([{ repeated: false, error: 'OutOfMemoryError' }])
    expect(parseReplicaEvents([...DIED, 'INFO Starting the log cleaner', ...DIED])).toMatchObject([{ repeated: true }])
  })
})

describe('the log message of a replica failure', () => {
  it.each([...DIED.slice(0, 1), ...FAILED, ...formatUncleanableLog('pay-0')])(
    'is ignored if it only appears inside a group id: %s',
    (text) => {
      const message = `[GroupCoordinator 1]: Preparing to rebalance group ${text}`
      expect(
        parseReplicaEvents([
          `[2026-01-15 03:00:00,000] INFO ${message}`,
          ...unfoldLogLine(JSON.stringify({ message })),
        ]),
      ).toEqual([])
    },
  )

  it.each(['2026-01-15 03:00:00,000 ERROR', '2026-01-15 03:00:00 ERROR [thread-0] LogCleaner$CleanerThread:138 -'])(
    'is recognised after the log prefix %s',
    (header) => expect(parseReplicaEvents([`${header} [kafka-log-cleaner-thread-0]: Error due to`])).toHaveLength(1),
  )
})

describe('the errors in log-cleaner.log', () => {
  const at = (hour: number, lines: readonly string[]) =>
    lines.map((line, index) => (index === 0 ? `[2026-01-15 0${hour}:00:00,000] ${line}` : line))
  const started = (hour: number) => at(hour, ['INFO Starting the log cleaner'])
  const other = at(5, ['INFO Rolled new log segment'])
  const givenUp = at(2, formatUncleanableLog('pay-0'))
  const listKinds = (main: readonly string[], cleaner: readonly string[], hasStart = false) =>
    parseReplicaEvents(mergeCleanerLog(main, cleaner, hasStart)).map(({ kind }) => kind)

  it('count only if they were logged since the last start of the log cleaner or the broker', () => {
    expect(listKinds(other, [...started(1), ...givenUp, ...at(3, DIED)])).toEqual(['uncleanable', 'cleaner-died'])
    expect(listKinds(other, [...givenUp, ...at(3, DIED), ...started(4)])).toEqual([])
    expect(listKinds(other, [...givenUp, ...started(6)], true)).toEqual([])
  })

  it("count as resolved by a later entry in the broker's main log, and errors in the main log by a later entry in log-cleaner.log", () => {
    expect(listKinds(at(5, DIED), started(4))).toEqual(['cleaner-died'])
    expect(listKinds(at(5, DIED), started(6))).toEqual([])
    expect(listKinds([...DIED, 'INFO [kafka-log-cleaner-thread-0]: Starting'], [])).toEqual([])
    expect(listKinds(at(5, [formatReplicaRemovedLog('pay-0')]), givenUp)).toEqual([])
  })

  it('are also read from the rotated files', async () => {
    const folder = createTestFolder('logs with spaces')
    const read = () => readCleanerLogByShell(openLocalShell(NO_ABORT), folder, 3)
    expect(await read()).toEqual([])
    writeFileSync(join(folder, 'log-cleaner.log.2026-01-15-03'), 'a\nb\nc\n')
    writeFileSync(join(folder, 'log-cleaner.log'), 'd\n')
    expect(await read()).toEqual(['b', 'c', 'd'])
  })
})

it.each([
  [[0n, 1n], { next: 1n }],
  [[0n, 0n], { damage: expect.stringContaining('impossible') }],
])(
  'kdr treats a fetched batch above the high watermark as log damage only if a second fetch confirms it (high watermarks: %s)',
  async (marks, result) => {
    const batches = encodePlainBatch([{ key: null, value: Buffer.from('kdr') }], 0)
    const answer = { error: null, logStart: 0n, lastStable: 0n, aborted: [], batches, release: () => {} }
    const fetchRaw = async () => ({ ...answer, highWatermark: marks.shift() ?? 0n })
    expect(await checkLeaderRecords({ fetchRaw }, { topic: 'pay', partition: 0 }, 0n, NO_ABORT)).toEqual(result)
  },
)

describe('the removal of throttles', () => {
  const LIST = 'follower.replication.throttled.replicas'
  const RATE = 'follower.replication.throttled.rate'
  const throttles: readonly ReplicationThrottle[] = [
    { type: 'topic', name: 'a', values: { [LIST]: '0:3,1:3' } },
    { type: 'topic', name: 'b', values: { [LIST]: '*' } },
    { type: 'broker', name: '3', values: { [RATE]: '1000' } },
  ]
  const plan = (topics: readonly string[] | null, ...moving: readonly string[]) => {
    const reassigning = moving.map((topic) => ({ topic, partition: 1, replicas: [1, 3], adding: [3], removing: [] }))
    const survey = { ...makeHealthySurvey(), throttles: asKnown(throttles), reassigning: asKnown(reassigning) }
    return planThrottleRemoval(withFacts(survey, 'reassigning', 'throttles'), topics).map(
      ({ name, changes }) => `${name} ${Object.values(changes)[0]}`,
    )
  }

  it("removes the brokers' throttle rates only when the last topic's list of throttled replicas is removed", () => {
    expect(plan(['a'])).toEqual(['a null'])
    expect(plan(['a', 'b'])).toEqual(['a null', 'b null', '3 null'])
  })

  it('keeps the throttled replicas that a running reassignment needs', () => {
    expect(plan(null, 'a', 'b')).toEqual(['a 1:3'])
    expect(plan(['b'], 'b')).toEqual(['b 1:1,1:3'])
  })
})

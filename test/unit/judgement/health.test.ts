// Every check passes on a healthy cluster, fails only for its own fault, and is UNKNOWN if its values could not be
// read.
import { describe, expect, it } from 'vitest'
import {
  type CheckGrade,
  computeOverallGrade,
  DEFAULT_HEALTH_THRESHOLDS,
  type GradedCheck,
} from '../../../src/judgement/findings.ts'
import { checkClusterHealth } from '../../../src/judgement/health.ts'
import type { PlainWord } from '../../../src/model/evidence.ts'
import type { LogDir, Survey } from '../../../src/model/survey.ts'
import { toGrade } from '../../helpers/grades.ts'
import {
  asKnown,
  changeBroker,
  changeQuorum,
  changeRows,
  changeZooKeeper,
  listUnknownVariants,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
  TEST_SOURCE,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../helpers/survey.ts'

const dir = (change: Partial<LogDir>): LogDir => ({
  path: '/d',
  error: null,
  usableBytes: 60,
  totalBytes: 100,
  ...change,
})
const canary = (change: object): Survey => ({
  ...makeHealthySurvey(),
  canary: asKnown({ at: 0, sent: 3, received: 3, p99: 10, ledBy: [1], lost: 0, problem: null, ...change }),
})
const skewed = (count: number, of: number): Survey => ({
  ...makeHealthySurvey(),
  partitions: makeTable(
    [makeTopic('orders')],
    Array.from({ length: of }, (_, p) => makeRow('orders', p, [1, 2, 3], { leader: p < count ? 2 : 1 })),
  ),
})
const resultOf = (survey: Survey, id: string): CheckGrade | undefined =>
  checkClusterHealth(survey).find((check) => check.id === id)?.result

/** `imok` from every server proves three processes. */
const leaderless = (mode: 'not-serving' | 'follower'): Survey => {
  const { coordination } = makeHealthySurvey()
  if (!coordination.known || coordination.value.kind !== 'zookeeper') throw new Error('not ZooKeeper')
  const servers = coordination.value.servers.map((server) => ({
    ...server,
    mode: asKnown(mode),
    syncedFollowers: asKnown(null),
  }))
  return changeZooKeeper(makeHealthySurvey(), {
    servers,
    quorum: mode === 'not-serving' ? asKnown(false) : UNKNOWN_VALUE,
  })
}

const CASES: readonly (readonly [string, string, Survey, PlainWord<CheckGrade>])[] = [
  ['brokers-registered', 'a dead broker', withDeadBroker(makeHealthySurvey(), 2), 'FAIL'],
  [
    'brokers-registered',
    'a broker that does not answer',
    changeBroker(makeHealthySurvey(), 2, { reachable: UNKNOWN_VALUE }),
    'UNKNOWN',
  ],
  ['brokers-registered', 'an empty list of brokers', { ...makeHealthySurvey(), brokers: asKnown([]) }, 'UNKNOWN'],
  ['cluster-id', 'sources that disagree', { ...makeHealthySurvey(), clusterId: UNKNOWN_VALUE }, 'UNKNOWN'],
  [
    'advertised',
    'addresses that were not tried',
    [1, 2, 3].reduce((now, id) => changeBroker(now, id, { advertised: UNKNOWN_VALUE }), makeHealthySurvey()),
    'UNKNOWN',
  ],
  ['quorum', 'a lost quorum', changeZooKeeper(makeHealthySurvey(), { quorum: asKnown(false) }), 'FAIL'],
  ['quorum', 'ZooKeeper servers that do not serve', leaderless('not-serving'), 'FAIL'],
  ['quorum', 'ZooKeeper followers without a leader', leaderless('follower'), 'UNKNOWN'],
  ['quorum', 'no controller', changeZooKeeper(makeHealthySurvey(), { controller: asKnown(null) }), 'FAIL'],
  [
    'quorum',
    'an unknown quorum leader',
    changeQuorum(makeHealthySurvey('kraft'), { leaderId: UNKNOWN_VALUE }),
    'UNKNOWN',
  ],
  [
    'leaderless',
    'a partition without a leader',
    changeRows(makeHealthySurvey(), (one) => ({ ...one, leader: one.partition === 0 ? -1 : one.leader })),
    'FAIL',
  ],
  ['under-min-isr', 'an ISR of one', changeRows(makeHealthySurvey(), (one) => ({ ...one, isr: [1] })), 'FAIL'],
  [
    'under-min-isr',
    'an unknown min ISR',
    {
      ...makeHealthySurvey(),
      partitions: makeTable([makeTopic('orders', { minIsr: UNKNOWN_VALUE })], [makeRow('orders', 0, [1, 2])]),
    },
    'UNKNOWN',
  ],
  [
    'under-min-isr',
    'one replica and min ISR 2, before 3.7',
    { ...makeHealthySurvey(), partitions: makeTable([makeTopic('metrics')], [makeRow('metrics', 0, [1])]) },
    'FAIL',
  ],
  [
    'under-min-isr',
    'one replica and min ISR 2, from 3.7 on',
    {
      ...makeHealthySurvey(),
      partitions: makeTable([makeTopic('metrics', { minIsrCapped: true })], [makeRow('metrics', 0, [1])]),
    },
    'PASS',
  ],
  [
    'under-replicated',
    'one URP',
    changeRows(makeHealthySurvey(), (one) => (one.partition === 2 ? { ...one, isr: [1, 2] } : one)),
    'FAIL',
  ],
  [
    'internal-topics',
    'one URP of __consumer_offsets',
    changeRows(makeHealthySurvey(), (one) => (one.topic.startsWith('__') ? { ...one, isr: [1, 2] } : one)),
    'FAIL',
  ],
  [
    'internal-topics',
    'one URP of another topic',
    changeRows(makeHealthySurvey(), (one) => (one.topic.startsWith('__') ? one : { ...one, isr: [1, 2] })),
    'PASS',
  ],
  ['leader-balance', '1 of 10 leaders not preferred', skewed(1, 10), 'PASS'],
  ['leader-balance', '2 of 10 leaders not preferred', skewed(2, 10), 'FAIL'],
  [
    'disk',
    'a disk that is 79 % full',
    changeBroker(makeHealthySurvey(), 1, { logDirs: asKnown([dir({ usableBytes: 21 })]) }),
    'PASS',
  ],
  [
    'disk',
    'a disk that is 80 % full',
    changeBroker(makeHealthySurvey(), 1, { logDirs: asKnown([dir({ usableBytes: 20 })]) }),
    'FAIL',
  ],
  [
    'disk',
    'an unknown disk size',
    changeBroker(makeHealthySurvey(), 1, { logDirs: asKnown([dir({ usableBytes: null })]) }),
    'UNKNOWN',
  ],
  ['disk', 'unreadable log directories', changeBroker(makeHealthySurvey(), 1, { logDirs: UNKNOWN_VALUE }), 'UNKNOWN'],
  [
    'log-dirs',
    'an offline log directory',
    changeBroker(makeHealthySurvey(), 1, { logDirs: asKnown([dir({}), dir({ error: 'KAFKA_STORAGE_ERROR' })]) }),
    'FAIL',
  ],
  ['canary', 'a slow round trip', canary({ p99: 2000 }), 'PASS'],
  ['canary-time', 'a slow round trip', canary({ p99: 2000 }), 'FAIL'],
  ['canary-time', 'no record read back', canary({ received: 0 }), 'UNKNOWN'],
  ['canary', 'one lost record', canary({ lost: 1 }), 'FAIL'],
  ['canary', 'one record not read back', canary({ received: 2 }), 'FAIL'],
  ['canary', 'no record sent', canary({ sent: 0, received: 0 }), 'FAIL'],
  ['canary', 'a produce error', canary({ problem: 'NOT_ENOUGH_REPLICAS' }), 'FAIL'],
  ['canary', 'an unknown round trip', { ...makeHealthySurvey(), canary: UNKNOWN_VALUE }, 'UNKNOWN'],
  ...['leaderless', 'under-min-isr', 'under-replicated', 'internal-topics', 'leader-balance'].map(
    (id): readonly [string, string, Survey, CheckGrade] => [
      id,
      'unreadable partitions',
      { ...makeHealthySurvey(), partitions: UNKNOWN_VALUE },
      'UNKNOWN',
    ],
  ),
]

describe('checkClusterHealth', () => {
  it.each(['zookeeper', 'kraft', 'combined'] as const)('passes a healthy %s cluster', (kind) => {
    const checks = checkClusterHealth(makeHealthySurvey(kind))
    expect(checks.filter((check) => check.result !== 'PASS')).toEqual([])
    expect(new Set(checks.map((check) => check.id)).size).toBe(checks.length)
    expect(computeOverallGrade(checks)).toBe('PASS')
  })
  it.each(CASES.map(([id, name, survey, result]) => ({ id, name, survey, result })))(
    'grades the health check $id, given $name, as $result',
    ({ id, survey, result }) => {
      expect(resultOf(survey, id)).toBe(result)
      if (result !== 'PASS') expect(computeOverallGrade(checkClusterHealth(survey))).not.toBe('PASS')
    },
  )
  it('skips the partition checks for which the cluster has no partitions, and still passes', () => {
    expect(resultOf(skewed(0, 3), 'internal-topics')).toBe('NOT_CHECKED')
    const checks = checkClusterHealth(skewed(0, 0))
    const skipped = checks.filter(({ result }) => result === 'NOT_CHECKED').map(({ id }) => id)
    expect(skipped).toEqual(['leaderless', 'under-min-isr', 'under-replicated', 'internal-topics', 'leader-balance'])
    expect(computeOverallGrade(checks)).toBe('PASS')
  })
  it('never passes a check because of missing information', () => {
    for (const [id, , survey, result] of CASES) {
      if (result === 'PASS') continue
      for (const dim of listUnknownVariants(survey))
        expect(computeOverallGrade(checkClusterHealth(dim.survey)), `${id} without ${dim.path}`).not.toBe('PASS')
    }
  })
  it('applies custom thresholds for latency and disk usage', () => {
    const check = (thresholds: Partial<typeof DEFAULT_HEALTH_THRESHOLDS>, id: string) =>
      checkClusterHealth(canary({ p99: 2500 }), { ...DEFAULT_HEALTH_THRESHOLDS, ...thresholds }).find(
        (one) => one.id === id,
      )?.result
    expect(check({}, 'canary-time')).toBe('FAIL')
    expect(check({ roundTripP99: 3000 }, 'canary-time')).toBe('PASS')
    expect(check({ diskUsed: 0.3 }, 'disk')).toBe('FAIL')
  })
})

describe('computeOverallGrade', () => {
  const check = (result: PlainWord<CheckGrade>): GradedCheck => ({
    id: result,
    title: '',
    result: toGrade(result),
    detail: '',
    source: TEST_SOURCE,
  })
  it.each([
    [[], 'UNKNOWN'],
    [['PASS'], 'PASS'],
    [['PASS', 'NOT_CHECKED'], 'PASS'],
    [['NOT_CHECKED'], 'INCONCLUSIVE'],
    [['PASS', 'UNKNOWN'], 'UNKNOWN'],
    [['UNKNOWN', 'FAIL', 'PASS'], 'FAIL'],
  ] as const)('combines the results %j into %s', (results, verdict) => {
    expect(computeOverallGrade(results.map(check))).toBe(verdict)
  })
})

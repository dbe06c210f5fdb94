// Each weakness is found by name, with its severity and something to copy; what cannot be seen is never taken for good.
import { describe, expect, it } from 'vitest'
import { formatAge, type ReadinessFacts } from '../../../../src/judgement/readiness/check.ts'
import { checkReadiness, summarizeReadiness } from '../../../../src/judgement/readiness/readiness.ts'
import { unknown } from '../../../../src/model/known.ts'
import type { ClusterNode, NodePrecautions } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { valueOr } from '../../../helpers/facts.ts'
import { findReadinessIssues, makePrecautions, makeReadyFacts } from '../../../helpers/readiness.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeRows,
  listUnknownVariants,
  makeRoundRobinRows,
  makeRow,
  makeTable,
  makeTopic,
  SURVEY_TIME,
  UNKNOWN_VALUE,
} from '../../../helpers/survey.ts'

const DAY = 86_400_000
const onSurvey = (change: (survey: Survey) => Survey): ReadinessFacts => {
  const facts = makeReadyFacts()
  return { ...facts, survey: change(facts.survey) }
}
const withTopics = (...[topics, rows]: Parameters<typeof makeTable>): ReadinessFacts =>
  onSurvey((survey) => ({ ...survey, partitions: makeTable(topics, rows) }))
const precaution = (change: Partial<NodePrecautions>): ReadinessFacts =>
  makeReadyFacts({
    precautions: asKnown(['kafka1', 'kafka2'].map((name) => ({ ...makePrecautions(name), ...change }))),
  })
const volumes = (reclaim: string | null): ReadinessFacts =>
  onSurvey((survey) =>
    changeNode(survey, 'kafka1', {
      volumes: [
        {
          ...valueOr(survey.members, [])[3]!.volumes[0]!,
          backing: { claim: 'data', phase: 'Bound', volume: 'pv', reclaim, node: null },
        },
      ],
    }),
  )
const workload = (deletesClaims: { whenScaled: boolean; whenDeleted: boolean }): ReadinessFacts =>
  onSurvey((survey) =>
    changeNode(survey, 'kafka1', {
      workload: asKnown({
        kind: 'StatefulSet',
        name: 'kafka',
        version: '',
        replicas: 3,
        first: 0,
        ordered: true,
        deletesClaims,
      }),
    }),
  )

it('reports no readiness finding for a cluster that is prepared for a disaster', () => {
  const judged = checkReadiness(makeReadyFacts(), [])
  expect(judged.filter(({ result }) => result !== 'PASS')).toEqual([])
  expect(judged.length).toBeGreaterThan(15)
  expect(summarizeReadiness(judged)).toBe('ready')
})

const WEAK: readonly (readonly [id: string, severity: string, what: string, facts: ReadinessFacts])[] = [
  [
    'replication-factor',
    'critical',
    'a topic with one replica',
    withTopics([makeTopic('orders')], makeRoundRobinRows('orders', 3, 3, 1)),
  ],
  [
    'replication-factor',
    'medium',
    'a topic with two replicas',
    withTopics([makeTopic('orders')], makeRoundRobinRows('orders', 3, 3, 2)),
  ],
  [
    'internal-topics',
    'critical',
    '__consumer_offsets with one replica',
    withTopics([makeTopic('__consumer_offsets')], makeRoundRobinRows('__consumer_offsets', 3, 3, 1)),
  ],
  [
    'internal-topics',
    'critical',
    'a schemas topic that is not compacted',
    withTopics([makeTopic('_schemas')], makeRoundRobinRows('_schemas', 1, 3)),
  ],
  [
    'min-isr',
    'high',
    'min ISR 1',
    withTopics([makeTopic('orders', { minIsr: asKnown(1) })], makeRoundRobinRows('orders', 1, 3)),
  ],
  [
    'min-isr-blocks',
    'high',
    'min ISR 3 with three replicas',
    withTopics([makeTopic('orders', { minIsr: asKnown(3) })], makeRoundRobinRows('orders', 1, 3)),
  ],
  [
    'unclean-election',
    'critical',
    'unclean election',
    withTopics([makeTopic('orders', { uncleanElection: asKnown(true) })], makeRoundRobinRows('orders', 1, 3)),
  ],
  [
    'machines',
    'high',
    'two brokers on one machine',
    onSurvey((survey) => changeNode(survey, 'kafka1', { machine: asKnown('node-4') })),
  ],
  ['machines', 'medium', 'anti-affinity that is only preferred', precaution({ apart: 'preferred' })],
  [
    'racks',
    'high',
    'zones that are not set as racks',
    makeReadyFacts({
      precautions: asKnown(['a', 'b'].map((zone) => ({ ...makePrecautions(zone), zone: asKnown(zone) }))),
    }),
  ],
  [
    'quorum-size',
    'high',
    'a quorum of two',
    onSurvey((survey) => ({
      ...survey,
      coordination: asKnown({ ...valueOr(survey.coordination, null)!, votes: asKnown(2) } as never),
    })),
  ],
  ['disruption-budget', 'high', 'a missing PodDisruptionBudget', precaution({ evictions: asKnown(null) })],
  [
    'disruption-budget',
    'high',
    'a PodDisruptionBudget that allows two evictions',
    precaution({ evictions: asKnown({ by: 'budget', atOnce: 2 }) }),
  ],
  [
    'disruption-budget',
    'medium',
    'a PodDisruptionBudget that allows no eviction',
    precaution({ evictions: asKnown({ by: 'budget', atOnce: 0 }) }),
  ],
  ['grace-period', 'high', 'a grace period of 30 s', precaution({ grace: asKnown(30_000) })],
  [
    'liveness-probe',
    'high',
    'a liveness probe that would kill a broker in log recovery',
    precaution({ start: asKnown(60_000) }),
  ],
  [
    'restarts',
    'medium',
    'a service that is not started after a reboot',
    {
      ...onSurvey((survey) => ({ ...survey, target: { ...survey.target, platform: 'hosts' } })),
      precautions: asKnown([{ ...makePrecautions('kafka1'), boots: false }]),
    },
  ],
  ['memory', 'high', 'a heap as large as the memory limit', precaution({ heap: asKnown(2e9) })],
  ['data-volumes', 'medium', 'volumes that are deleted with their claims', volumes('Delete')],
  ['data-volumes', 'medium', 'a reclaim policy that kdr cannot read', volumes(null)],
  [
    'data-volumes',
    'high',
    'volume claims that are deleted on a scale-down',
    workload({ whenScaled: true, whenDeleted: false }),
  ],
  [
    'disks',
    'high',
    'a disk that is nearly full',
    onSurvey((survey) =>
      changeBroker(survey, 1, { logDirs: asKnown([{ path: '/d', error: null, usableBytes: 1, totalBytes: 10 }]) }),
    ),
  ],
  [
    'throttles',
    'medium',
    'a throttle without a reassignment',
    onSurvey((survey) => ({
      ...survey,
      throttles: asKnown([
        { type: 'topic', name: 'orders', values: { 'leader.replication.throttled.replicas': '0:1' } },
        { type: 'broker', name: '1', values: { 'leader.replication.throttled.rate': '20000' } },
      ]),
    })),
  ],
  [
    'new-topics',
    'medium',
    'a default of one replica for new topics',
    makeReadyFacts({ settings: new Map([['1', asKnown(new Map([['default.replication.factor', '1']]))]]) }),
  ],
  [
    'certificates',
    'high',
    'a certificate that expires in 10 days',
    makeReadyFacts({
      servers: asKnown(new Map([[1, asKnown({ release: null, certificateUntil: SURVEY_TIME + 10 * DAY })]])),
    }),
  ],
  ['certificates', 'critical', 'an expired certificate', makeReadyFacts({ loginUntil: SURVEY_TIME - DAY })],
  [
    'version',
    'low',
    'an old Kafka version',
    makeReadyFacts({ servers: asKnown(new Map([[1, asKnown({ release: '3.4', certificateUntil: null })]])) }),
  ],
  [
    'backup',
    'critical',
    'a store without backups',
    makeReadyFacts({ backups: asKnown({ last: null, verified: null }) }),
  ],
  [
    'backup',
    'high',
    'an old backup',
    makeReadyFacts({ backups: asKnown({ last: { name: 'full', at: SURVEY_TIME - DAY }, verified: null }) }),
  ],
  [
    'backup-verified',
    'high',
    'a backup that was never verified',
    makeReadyFacts({ backups: asKnown({ last: { name: 'full', at: SURVEY_TIME }, verified: null }) }),
  ],
  [
    'backup-verified',
    'critical',
    'a damaged backup',
    makeReadyFacts({
      backups: asKnown({ last: null, verified: { name: 'full', at: SURVEY_TIME, outcome: 'corrupt' as const } }),
    }),
  ],
  [
    'drills',
    'low',
    'two months without a drill',
    makeReadyFacts({ drills: [{ scenario: 'zookeeper', last: SURVEY_TIME - 60 * DAY }] }),
  ],
  [
    'health',
    'critical',
    'a broker that is down',
    makeReadyFacts({
      diagnosis: {
        verdict: 'single-broker',
        because: 'broker 1 is down',
        recovery: { scenario: 'single-broker', broker: 1 },
      },
    }),
  ],
]

it.each(WEAK)('reports the readiness finding %s with severity %s for %s', (id, severity, _, facts) => {
  const found = findReadinessIssues(facts).get(id)
  expect(found).toMatchObject({ severity })
  expect(found?.evidence).not.toBe('')
  expect(found?.fix).toBeTruthy()
})

describe('the fixes for readiness findings', () => {
  it('add replicas on other racks first, and keep the existing replicas', () => {
    const facts = withTopics([makeTopic('orders')], [makeRow('orders', 0, [1])])
    const racked = [1, 2, 3].reduce(
      (survey, id) => changeBroker(survey, id, { rack: id === 3 ? 'b' : 'a' }),
      facts.survey,
    )
    const [command = ''] = findReadinessIssues({ ...facts, survey: racked }).get('replication-factor')?.commands ?? []
    expect(command).toContain('kafka-reassign-partitions --execute')
    expect(command).toContain('{"topic":"orders","partition":0,"replicas":[1,3,2]}')
  })

  it('do not raise the minimum ISR of a topic that would then refuse writes', () => {
    const topics = ['orders', 'payments'].map((name) => makeTopic(name, { minIsr: asKnown(1) }))
    const rows = [makeRow('orders', 0, [1, 2, 3], { isr: [1] }), makeRow('payments', 0, [1, 2, 3])]
    expect(findReadinessIssues(withTopics(topics, rows)).get('min-isr')).toMatchObject({
      fix: expect.stringContaining('Wait with orders until each partition has 2 replicas in sync'),
      commands: [expect.stringContaining('--entity-name payments --add-config min.insync.replicas=2')],
    })
  })

  it.each([
    [1, 'give each partition 3 replicas'],
    [2, 'give each partition 3 replicas. Until the new replicas are in sync, writes with acks=all may fail'],
  ])('say whether new replicas stop the writes under a minimum ISR of %i', (minIsr, fix) => {
    const facts = withTopics([makeTopic('orders', { minIsr: asKnown(minIsr) })], [makeRow('orders', 0, [1])])
    expect(findReadinessIssues(facts).get('replication-factor')).toMatchObject({ fix })
  })

  it('say what compaction deletes, because an ordinary topic may be named like one of Connect', () => {
    const facts = withTopics([makeTopic('vpn-connect-status')], makeRoundRobinRows('vpn-connect-status', 1, 3))
    expect(findReadinessIssues(facts).get('internal-topics')?.fix).toContain('all records but the last of each key')
  })

  it('list a command of the platform once even if several nodes need it', () => {
    expect(findReadinessIssues(precaution({ grace: asKnown(30_000) })).get('grace-period')).toMatchObject({
      fix: 'set the grace period',
      commands: ['kubectl patch it'],
    })
  })
})

it('reports a volume that is deleted with its pod as critical only if it has Kafka data', () => {
  const withFolder = (state: 'intact' | 'blank'): ReadinessFacts =>
    onSurvey((survey) => {
      const [own] = valueOr(survey.members, []).find(({ name }) => name === 'kafka1')?.volumes ?? []
      if (own === undefined) throw new Error('kafka1 has no volume')
      return changeNode(survey, 'kafka1', { volumes: [own, { ...own, backing: null, state: asKnown(state) }] })
    })
  expect(findReadinessIssues(withFolder('blank')).has('data-volumes')).toBe(false)
  expect(findReadinessIssues(withFolder('intact')).get('data-volumes')).toMatchObject({ severity: 'critical' })
})

it('reports readiness as unknown, with the reason, if a critical value could not be read', () => {
  const facts = makeReadyFacts({ backups: UNKNOWN_VALUE })
  const judged = checkReadiness(facts, [])
  expect(judged[0]).toMatchObject({
    id: 'backup',
    result: 'UNKNOWN',
    severity: 'critical',
    evidence: 'the port timed out',
  })
  expect(summarizeReadiness(judged)).toBe('unknown')
})

it('reports the check for recent drills as unknown if kdr cannot read the drills of other machines', () => {
  const drills = [{ scenario: 'zookeeper', last: null }]
  const found = (facts: Partial<ReadinessFacts>) =>
    checkReadiness(makeReadyFacts({ drills, ...facts }), []).find(({ id }) => id === 'drills')
  expect(found({})).toMatchObject({ result: 'FAIL' })
  expect(found({ drillsUnseen: 'access denied' })).toMatchObject({
    result: 'UNKNOWN',
    evidence: expect.stringContaining('access denied'),
  })
})

it('never reports a cluster with findings as ready because a value could not be read', () => {
  // A value that was not seen may hide a check that passed, and never one that failed elsewhere.
  const weak = onSurvey((survey) => changeRows(survey, (one) => ({ ...one, replicas: one.replicas.slice(0, 1) })))
  for (const { path, survey } of listUnknownVariants(weak.survey))
    expect(summarizeReadiness(checkReadiness({ ...weak, survey }, [])), path).not.toBe('ready')
})

it('ignores the readiness findings that the configuration marks as accepted', () => {
  const facts = withTopics([makeTopic('orders')], makeRoundRobinRows('orders', 3, 3, 1))
  expect(summarizeReadiness(checkReadiness(facts, []))).toBe('findings')
  expect(summarizeReadiness(checkReadiness(facts, ['replication-factor']))).toBe('ready')
})

describe('a readiness check with too little evidence', () => {
  const resultOf = (facts: ReadinessFacts, id: string) =>
    checkReadiness(facts, []).find((each) => each.id === id)?.result
  const valid = asKnown({ release: null, certificateUntil: SURVEY_TIME + 90 * DAY })
  const withSecond = (why: string): ReadinessFacts =>
    makeReadyFacts({
      servers: asKnown(
        new Map([
          [1, valid],
          [2, unknown(why, 'test')],
        ]),
      ),
    })
  const verified = { name: 'full', at: SURVEY_TIME, outcome: 'incomplete' as const }

  it.each([
    [
      'min-isr',
      'only topics with one replica',
      withTopics([makeTopic('orders', { minIsr: asKnown(1) })], makeRoundRobinRows('orders', 3, 3, 1)),
      undefined,
    ],
    [
      'min-isr-blocks',
      'only topics with two replicas',
      withTopics([makeTopic('orders')], makeRoundRobinRows('orders', 3, 3, 2)),
      undefined,
    ],
    ['certificates', 'a broker that does not answer', withSecond('no answer'), 'UNKNOWN'],
    [
      'certificates',
      'a handshake that fails because a certificate has expired',
      withSecond('certificate has expired'),
      'FAIL',
    ],
    ['version', 'a broker that does not answer', withSecond('no answer'), 'UNKNOWN'],
    [
      'new-topics',
      'brokers that hide their defaults',
      makeReadyFacts({ settings: new Map([['1', asKnown(new Map())]]) }),
      'UNKNOWN',
    ],
    [
      'data-volumes',
      'a node without a known volume',
      onSurvey((survey) => changeNode(survey, 'kafka1', { volumes: [] })),
      'UNKNOWN',
    ],
    ['data-volumes', 'no nodes', onSurvey((survey) => ({ ...survey, members: asKnown([]) })), 'UNKNOWN'],
    ['machines', 'no nodes', onSurvey((survey) => ({ ...survey, members: asKnown([]) })), 'UNKNOWN'],
    [
      'backup-verified',
      'an incomplete backup',
      makeReadyFacts({ backups: asKnown({ last: { name: 'full', at: SURVEY_TIME }, verified }) }),
      'FAIL',
    ],
  ] as const)('does not pass the check %s, given %s', (id, _, facts, result) =>
    expect(resultOf(facts, id)).toBe(result),
  )
})

it('formats an age with rounding that carries over, such as "2 h" for 1 h 59 min 40 s', () => {
  expect([7_180_000, 86_390_000, 7_500_000].map(formatAge)).toEqual(['2 h', '1 d', '2 h 5 min'])
})

describe('the start order of pods', () => {
  const makeSet = (ordered: boolean, replicas: number): ClusterNode['workload'] => {
    const deletesClaims = { whenScaled: false, whenDeleted: false }
    return asKnown({ kind: 'StatefulSet', name: 'kafka', version: '', replicas, first: 0, ordered, deletesClaims })
  }
  const judge = (workload: ClusterNode['workload']) => {
    const facts = onSurvey((survey) => ({
      ...changeNode(survey, 'kafka1', { workload }),
      target: { ...survey.target, platform: 'kubernetes' },
    }))
    return checkReadiness(facts, []).find(({ id }) => id === 'pod-management')
  }

  it('advises Parallel for an OrderedReady StatefulSet of brokers', () => {
    expect(judge(makeSet(true, 3))).toMatchObject({
      severity: 'low',
      fix: expect.stringMatching(/podManagementPolicy: Parallel.*--cascade=orphan/),
    })
  })

  it.each([
    ['a Parallel StatefulSet', 'PASS', makeSet(false, 3)],
    ['an unread StatefulSet', 'UNKNOWN', UNKNOWN_VALUE],
    ['two pods, which never start together', undefined, makeSet(true, 2)],
  ])('gives %s the result %s', (_, result, workload) => {
    expect(judge(workload)?.result).toBe(result)
  })
})

describe('local volumes', () => {
  const judge = (change: Partial<ClusterNode>) => {
    const facts = onSurvey((survey) => ({
      ...changeNode(survey, 'kafka1', change),
      target: { ...survey.target, platform: 'kubernetes' },
    }))
    return checkReadiness(facts, []).find(({ id }) => id === 'local-volumes')
  }

  it('prints the command that keeps node autoscalers from deleting their machines', () => {
    expect(judge({ localDisks: { machine: 'vm1', isProtected: false } })).toMatchObject({
      result: 'FAIL',
      commands: [
        expect.stringMatching(/annotate --overwrite node vm1 .*do-not-disrupt=true .*scale-down-disabled=true/),
      ],
    })
  })

  it('passes once the machines are protected, and says nothing without local volumes', () => {
    expect(judge({ localDisks: { machine: 'vm1', isProtected: true } })?.result).toBe('PASS')
    expect(judge({})).toBeUndefined()
  })
})

it('only notes that it may not read the lifecycle rules of the bucket', () => {
  const backups = {
    ...valueOr(makeReadyFacts().backups, { last: null, verified: null }),
    expiryRules: unknown('denied', 'test'),
  }
  const facts = makeReadyFacts({ backups: asKnown(backups) })
  expect(findReadinessIssues(facts).get('backup-expiry')).toMatchObject({ result: 'UNKNOWN', severity: 'low' })
  expect(summarizeReadiness(checkReadiness(facts, []))).toBe('ready')
})

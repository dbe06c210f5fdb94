// Each weakness is found by name, with its severity and something to copy; what cannot be seen is never taken for good.
import { describe, expect, it } from 'vitest'
import type { Facts } from '../../../../src/judgement/readiness/check.ts'
import { judgeReadiness, outcomeOf } from '../../../../src/judgement/readiness/readiness.ts'
import { unknown, valueOr } from '../../../../src/model/known.ts'
import type { Precautions } from '../../../../src/model/precautions.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { careful, foundIn, readyFacts } from '../../../helpers/readiness.ts'
import { blind, changeBroker, changeMember, changeRows, dimmed, NOW, row, seen, spread, table, topic } from '../../../helpers/survey.ts'

const DAY = 86_400_000
const onSurvey = (change: (survey: Survey) => Survey): Facts => {
  const facts = readyFacts()
  return { ...facts, survey: change(facts.survey) }
}
const withTopics = (...[topics, rows]: Parameters<typeof table>): Facts => onSurvey((survey) => ({ ...survey, partitions: table(topics, rows) }))
const precaution = (change: Partial<Precautions>): Facts =>
  readyFacts({ precautions: seen(['kafka1', 'kafka2'].map((name) => ({ ...careful(name), ...change }))) })
const volumes = (reclaim: string | null): Facts =>
  onSurvey((survey) =>
    changeMember(survey, 'kafka1', {
      volumes: [{ ...valueOr(survey.members, [])[3]!.volumes[0]!, backing: { claim: 'data', phase: 'Bound', volume: 'pv', reclaim, node: null } }],
    }),
  )
const workload = (deletesClaims: { whenScaled: boolean; whenDeleted: boolean }): Facts =>
  onSurvey((survey) =>
    changeMember(survey, 'kafka1', {
      workload: seen({ kind: 'StatefulSet', name: 'kafka', version: '', replicas: 3, first: 0, ordered: true, deletesClaims }),
    }),
  )

it('finds nothing in a cluster that is ready', () => {
  const judged = judgeReadiness(readyFacts(), [])
  expect(judged.filter(({ result }) => result !== 'PASS')).toEqual([])
  expect(judged.length).toBeGreaterThan(15)
  expect(outcomeOf(judged)).toBe('ready')
})

const WEAK: readonly (readonly [id: string, severity: string, what: string, facts: Facts])[] = [
  ['replication-factor', 'critical', 'a topic with one replica', withTopics([topic('orders')], spread('orders', 3, 3, 1))],
  ['replication-factor', 'medium', 'a topic with two replicas', withTopics([topic('orders')], spread('orders', 3, 3, 2))],
  ['internal-topics', 'critical', 'offsets with one replica', withTopics([topic('__consumer_offsets')], spread('__consumer_offsets', 3, 3, 1))],
  ['internal-topics', 'critical', 'schemas that expire', withTopics([topic('_schemas')], spread('_schemas', 1, 3))],
  ['min-isr', 'high', 'min ISR 1', withTopics([topic('orders', { minIsr: seen(1) })], spread('orders', 1, 3))],
  ['min-isr-blocks', 'high', 'min ISR 3 of 3', withTopics([topic('orders', { minIsr: seen(3) })], spread('orders', 1, 3))],
  ['unclean-election', 'critical', 'unclean election', withTopics([topic('orders', { uncleanElection: seen(true) })], spread('orders', 1, 3))],
  ['machines', 'high', 'two brokers on a machine', onSurvey((survey) => changeMember(survey, 'kafka1', { node: seen('node-4') }))],
  ['machines', 'medium', 'no anti-affinity', precaution({ apart: 'preferred' })],
  ['racks', 'high', 'zones that Kafka does not know', readyFacts({ precautions: seen(['a', 'b'].map((zone) => ({ ...careful(zone), zone: seen(zone) }))) })],
  [
    'quorum-size',
    'high',
    'a quorum of two',
    onSurvey((survey) => ({ ...survey, coordination: seen({ ...valueOr(survey.coordination, null)!, votes: seen(2) } as never) })),
  ],
  ['disruption-budget', 'high', 'no budget', precaution({ evictions: seen(null) })],
  ['disruption-budget', 'high', 'a budget for two', precaution({ evictions: seen({ by: 'budget', atOnce: 2 }) })],
  ['disruption-budget', 'medium', 'a budget for none', precaution({ evictions: seen({ by: 'budget', atOnce: 0 }) })],
  ['grace-period', 'high', '30 s to stop', precaution({ grace: seen(30_000) })],
  ['liveness-probe', 'high', 'a probe that kills in log recovery', precaution({ start: seen(60_000) })],
  [
    'restarts',
    'medium',
    'a service that is not started after a reboot',
    {
      ...onSurvey((survey) => ({ ...survey, target: { ...survey.target, platform: 'hosts' } })),
      precautions: seen([{ ...careful('kafka1'), boots: false }]),
    },
  ],
  ['memory', 'high', 'a heap as large as the limit', precaution({ heap: seen(2e9) })],
  ['data-volumes', 'medium', 'volumes that go with their claims', volumes('Delete')],
  ['data-volumes', 'medium', 'a reclaim policy that kdr may not see', volumes(null)],
  ['data-volumes', 'high', 'claims that go when scaled down', workload({ whenScaled: true, whenDeleted: false })],
  [
    'disks',
    'high',
    'a disk that is nearly full',
    onSurvey((survey) => changeBroker(survey, 1, { logDirs: seen([{ path: '/d', error: null, usableBytes: 1, totalBytes: 10 }]) })),
  ],
  ['new-topics', 'medium', 'one replica for new topics', readyFacts({ settings: new Map([['1', seen(new Map([['default.replication.factor', '1']]))]]) })],
  [
    'certificates',
    'high',
    'a certificate for 10 more days',
    readyFacts({ servers: seen(new Map([[1, seen({ release: null, certificateUntil: NOW + 10 * DAY })]])) }),
  ],
  ['certificates', 'critical', 'an expired certificate', readyFacts({ loginUntil: NOW - DAY })],
  ['version', 'low', 'an old Kafka', readyFacts({ servers: seen(new Map([[1, seen({ release: '3.4', certificateUntil: null })]])) })],
  ['backup', 'critical', 'no backup', readyFacts({ backups: seen({ last: null, verified: null }) })],
  ['backup', 'high', 'an old backup', readyFacts({ backups: seen({ last: { name: 'full', at: NOW - DAY }, verified: null }) })],
  ['backup-verified', 'high', 'a backup never verified', readyFacts({ backups: seen({ last: { name: 'full', at: NOW }, verified: null }) })],
  [
    'backup-verified',
    'critical',
    'a damaged backup',
    readyFacts({ backups: seen({ last: null, verified: { name: 'full', at: NOW, outcome: 'corrupt' as const } }) }),
  ],
  ['drills', 'low', 'no drill for two months', readyFacts({ drills: [{ scenario: 'zookeeper', last: NOW - 60 * DAY }] })],
  [
    'health',
    'critical',
    'a broker that is down',
    readyFacts({ diagnosis: { verdict: 'single-broker', because: 'broker 1 is down', next: ['recover', 'single-broker'] } }),
  ],
]

it.each(WEAK)('%s, %s: %s', (id, severity, _, facts) => {
  const found = foundIn(facts).get(id)
  expect(found).toMatchObject({ severity })
  expect(found?.evidence).not.toBe('')
  expect(found?.fix).toBeTruthy()
})

describe('the fixes', () => {
  it('give a partition replicas on other racks first, and keep those it has', () => {
    const facts = withTopics([topic('orders')], [row('orders', 0, [1])])
    const racked = [1, 2, 3].reduce((survey, id) => changeBroker(survey, id, { rack: id === 3 ? 'b' : 'a' }), facts.survey)
    const [command = ''] = foundIn({ ...facts, survey: racked }).get('replication-factor')?.commands ?? []
    expect(command).toContain('kafka-reassign-partitions --execute')
    expect(command).toContain('{"topic":"orders","partition":0,"replicas":[1,3,2]}')
  })

  it('come from the platform, each once', () => {
    expect(foundIn(precaution({ grace: seen(30_000) })).get('grace-period')).toMatchObject({ fix: 'set the grace period', commands: ['kubectl patch it'] })
  })
})

it('tells a folder for temporary files from data that ends with its pod', () => {
  const withFolder = (state: 'intact' | 'blank'): Facts =>
    onSurvey((survey) => {
      const [own] = valueOr(survey.members, []).find(({ name }) => name === 'kafka1')?.volumes ?? []
      if (own === undefined) throw new Error('kafka1 has no volume')
      return changeMember(survey, 'kafka1', { volumes: [own, { ...own, backing: null, state: seen(state) }] })
    })
  expect(foundIn(withFolder('blank')).has('data-volumes')).toBe(false)
  expect(foundIn(withFolder('intact')).get('data-volumes')).toMatchObject({ severity: 'critical' })
})

it('is unknown where something important was not seen, and says why', () => {
  const facts = readyFacts({ backups: blind })
  const judged = judgeReadiness(facts, [])
  expect(judged[0]).toMatchObject({ id: 'backup', result: 'UNKNOWN', severity: 'critical', evidence: 'the port timed out' })
  expect(outcomeOf(judged)).toBe('unknown')
})

it('is unknown whether there were drills if kdr cannot see those of other machines', () => {
  const drills = [{ scenario: 'zookeeper', last: null }]
  const found = (facts: Partial<Facts>) => judgeReadiness(readyFacts({ drills, ...facts }), []).find(({ id }) => id === 'drills')
  expect(found({})).toMatchObject({ result: 'FAIL' })
  expect(found({ drillsUnseen: 'access denied' })).toMatchObject({ result: 'UNKNOWN', evidence: expect.stringContaining('access denied') })
})

it('never finds less than without a blind spot', () => {
  // A value that was not seen may hide a check that passed, and never one that failed elsewhere.
  const weak = onSurvey((survey) => changeRows(survey, (one) => ({ ...one, replicas: one.replicas.slice(0, 1) })))
  for (const { path, survey } of dimmed(weak.survey)) expect(outcomeOf(judgeReadiness({ ...weak, survey }, [])), path).not.toBe('ready')
})

it('puts aside what the configuration accepts', () => {
  const facts = withTopics([topic('orders')], spread('orders', 3, 3, 1))
  expect(outcomeOf(judgeReadiness(facts, []))).toBe('findings')
  expect(outcomeOf(judgeReadiness(facts, ['replication-factor']))).toBe('ready')
})

describe('no check passes on what it has not examined', () => {
  const resultOf = (facts: Facts, id: string) => judgeReadiness(facts, []).find((each) => each.id === id)?.result
  const valid = seen({ release: null, certificateUntil: NOW + 90 * DAY })
  const withSecond = (why: string): Facts =>
    readyFacts({
      servers: seen(
        new Map([
          [1, valid],
          [2, unknown(why, 'test')],
        ]),
      ),
    })
  const verified = { name: 'full', at: NOW, outcome: 'incomplete' as const }

  it.each([
    ['min-isr', 'only topics with one replica', withTopics([topic('orders', { minIsr: seen(1) })], spread('orders', 3, 3, 1)), undefined],
    ['min-isr-blocks', 'only topics with two replicas', withTopics([topic('orders')], spread('orders', 3, 3, 2)), undefined],
    ['certificates', 'a broker that does not answer', withSecond('no answer'), 'UNKNOWN'],
    ['certificates', 'a handshake that fails for an expired one', withSecond('certificate has expired'), 'FAIL'],
    ['version', 'a broker that does not answer', withSecond('no answer'), 'UNKNOWN'],
    ['new-topics', 'brokers that hide their defaults', readyFacts({ settings: new Map([['1', seen(new Map())]]) }), 'UNKNOWN'],
    ['data-volumes', 'a node without a known volume', onSurvey((survey) => changeMember(survey, 'kafka1', { volumes: [] })), 'UNKNOWN'],
    ['data-volumes', 'no nodes', onSurvey((survey) => ({ ...survey, members: seen([]) })), 'UNKNOWN'],
    ['machines', 'no nodes', onSurvey((survey) => ({ ...survey, members: seen([]) })), 'UNKNOWN'],
    ['backup-verified', 'an incomplete backup', readyFacts({ backups: seen({ last: { name: 'full', at: NOW }, verified }) }), 'FAIL'],
  ] as const)('%s: %s', (id, _, facts, result) => expect(resultOf(facts, id)).toBe(result))
})

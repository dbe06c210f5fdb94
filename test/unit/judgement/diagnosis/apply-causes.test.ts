// How causes decide a diagnosis. The logs in survey/logs are excerpts from real servers.
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { classifyQuorumFailure } from '../../../../src/judgement/quorum/status.ts'
import { findStartObstacle } from '../../../../src/judgement/starts/obstacles.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { unknownBecause } from '../../../../src/model/known.ts'
import type { ClusterNode } from '../../../../src/model/node.ts'
import { findNodeByName, type Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { findDynamicSettings } from '../../../../src/survey/dynamic-settings.ts'
import { findExitErrors, findStartErrors, parseLogSignals } from '../../../../src/survey/log-signals.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeQuorum,
  changeVolume,
  changeZooKeeper,
  makeHealthySurvey,
  makeNode,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const readLog = (name: string) =>
  readFileSync(new URL(`../../survey/logs/${name}.txt`, import.meta.url), 'utf8').split('\n')

const diagnose = (survey: Survey) => spellCommands(diagnoseCluster(survey))

const exitWith = (lines: readonly string[], settingKeys?: readonly string[]): Partial<ClusterNode> => {
  const startErrors = findStartErrors(lines)
  return {
    state: asKnown('stopped'),
    lastExit: asKnown({ code: 1, signal: null, oomKilled: false }),
    signals: asKnown(parseLogSignals(lines)),
    ...findExitErrors(lines, settingKeys),
    ...(startErrors && { startErrors }),
  }
}

const crash = (lines: readonly string[], survey = makeHealthySurvey('kraft')) =>
  changeNode(withDeadBroker(survey, 2), 'kafka2', exitWith(lines))

describe('a cause beside a read that has failed', () => {
  const unread = changeQuorum(makeHealthySurvey('kraft'), { quorum: UNKNOWN_VALUE })

  it('comes first in the advice, and leaves the verdict unknown without a quorum', () => {
    const { verdict, because, instead, next } = diagnose(crash(readLog('4.3.1-port'), unread))
    expect({ verdict, next }).toEqual({ verdict: 'unknown', next: [] })
    expect(instead).toMatch(/^on kafka2: end the process that uses the port.*If the verdict stays unknown, /)
    expect(because).toContain('Address already in use')
    expect(because).not.toContain('end the process')
  })

  it('does not replace a recovery', () => {
    expect(diagnose(crash(readLog('4.3.1-port'))).recovery?.scenario).toBe('single-broker')
  })

  it('is no failure if it is only in the log of a broker that serves', () => {
    const repeatedErrors = [{ text: 'authentication failed', leader: null }]
    expect(diagnose(changeNode(makeHealthySurvey(), 'kafka2', { repeatedErrors })).verdict).toBe('healthy')
  })
})

describe('an error exit', () => {
  it.each([
    ['alone', []],
    ['after the log of an earlier process', [...readLog('4.3.1-normal'), ...readLog('4.3.1-sigterm')]],
  ])('on a taken JMX port names the port and its cure, %s', (_, earlier) => {
    const { because } = diagnose(crash([...earlier, ...readLog('jvm-jmx-port')]))
    expect(because).toMatch(/9999.*; end the process that uses the port/)
    expect(because).not.toContain('undo the last change')
  })

  it.each([
    ['Failed to load SSL keystore /etc/kafka/server.jks of type JKS', '/etc/kafka/server.jks'],
    ['Error binding to 0.0.0.0:7071', 'port 7071'],
    ['Invalid property ssl.key.password.', 'ssl.key.password'],
  ])('names the subject of an outer exception: %s', (message, subject) => {
    const { because } = diagnose(
      crash([
        '[2027-01-02 12:31:29,000] INFO Reading the file /etc/kafka/other.conf (kafka.Kafka$)',
        '[2027-01-02 12:31:30,000] ERROR Exiting Kafka due to fatal exception (kafka.Kafka$)',
        `org.apache.kafka.common.KafkaException: ${message}`,
        '\tat kafka.Kafka.main(Kafka.scala:97)',
        'Caused by: java.lang.IllegalStateException: not possible',
      ]),
    )
    expect(because).toContain(`not possible (the error concerns ${subject})`)
  })

  it.each([
    ['4.3.1-keystore', /CERTIFICATE entries in PEM file.*\/keystore\.pem/],
    ['3.9-no-jaas', /JAAS configuration.*concerns the settings sasl\.\* or listener\.security\.protocol\.map/],
    ['4.3.1-no-remote-class', /NullPointerException \(the error concerns the settings remote\.log\.\*\)/],
  ])('names the file, or the settings of the part of Kafka that has failed: %s', (log, because) => {
    expect(diagnose(crash(readLog(log))).because).toMatch(because)
  })

  const exitOn = (message: string, frame = 'kafka.Kafka.main') => [
    '\tprincipal.builder.class = com.example.Names',
    '[2027-01-02 12:31:30,000] ERROR Exiting Kafka due to fatal exception (kafka.Kafka$)',
    `org.apache.kafka.common.KafkaException: ${message}`,
    `\tat ${frame}(Kafka.scala:97)`,
  ]
  it.each([
    ['remote.log.storage.system.enable', readLog('4.3.1-no-remote-class')],
    ['ssl.keystore.type', exitOn('SSL key store is specified, but key store password is not specified.')],
    ['principal.builder.class', exitOn('Could not instantiate class com.example.Names')],
    ['delegation.token.secret.key', exitOn('null', 'kafka.server.DelegationTokenManager.startup')],
  ])("names the node's own setting %s", (key, lines) => {
    const others = ['log.dirs', 'node.id', 'listeners', 'num.io.threads']
    const node = exitWith(lines, [...others, key])
    const { because } = diagnose(changeNode(withDeadBroker(makeHealthySurvey('kraft'), 2), 'kafka2', node))
    expect(because).toContain(`(the error concerns its setting ${key})`)
  })
})

describe('a running broker that refuses kdr', () => {
  const refuse = (why: string) => {
    const reachable = { ...UNKNOWN_VALUE, why, hint: 'Set kafka.tls' }
    return changeBroker(makeHealthySurvey('kraft'), 2, { reachable })
  }
  const RESTART = 'kdr recover single-broker --broker 2'

  it('has the limit in its file named, with the restart', () => {
    const configured = asKnown({ 'max.connections.per.ip': '2' })
    const { because, instead } = diagnose(changeNode(refuse('read ECONNRESET'), 'kafka2', { configured }))
    expect(because).toContain('cause on kafka2: max.connections.per.ip is 2')
    expect(instead).toContain(`to at least 10 in its file, and restart it: ${RESTART}`)
  })

  it.each([
    ['listener.name.client.max.connections -> 1', /max.connections to at least 10 with kafka-configs/],
    ['', /^check whether clients can write/],
  ])('has the last dynamic limits in its log judged: "%s"', (last, advice) => {
    const update = '[DynamicConfigPublisher broker id=2] Updating node 2 with new configuration :'
    const dynamicSettings = findDynamicSettings([`${update} max.connections -> 1 (x)`, `${update} ${last} (x)`]) ?? {}
    const silent = changeBroker(makeHealthySurvey('kraft'), 2, {
      reachable: unknownBecause('timeout', 'no answer', 'test'),
    })
    expect(diagnose(changeNode(silent, 'kafka2', { dynamicSettings })).instead).toMatch(advice)
  })

  it.each([
    ['300', true],
    ['2147483647', false],
  ])('has max.connections=%s named if that can be why it is silent', (limit, isNamed) => {
    const reachable = unknownBecause('timeout', 'no answer', 'test')
    const silent = changeBroker(makeHealthySurvey('kraft'), 2, { reachable })
    const { instead } = diagnose(changeNode(silent, 'kafka2', { configured: asKnown({ 'max.connections': limit }) }))
    expect(instead?.includes(`with max.connections=${limit}`)).toBe(isNamed)
  })

  it.each<[Partial<ClusterNode>, string]>([
    [
      { refusals: [{ kind: 'connection', address: '10.0.0.7', limit: 0, since: 0 }] },
      'max.connections.per.ip.overrides',
    ],
    [
      {
        settingKeys: ['authorizer.class.name'],
        repeatedErrors: [{ text: 'CLUSTER_AUTHORIZATION_FAILED', leader: null }],
      },
      'add the principal of the brokers to super.users',
    ],
  ])('has the refusals in its log traced to a setting: %j', (change, advice) => {
    expect(diagnose(changeNode(refuse('read ECONNRESET'), 'kafka2', change)).instead).toContain(advice)
  })

  it('has the settings of its listener named after those of kdr', () => {
    const { instead } = diagnose(refuse('it requires a client certificate that it trusts'))
    expect(instead).toMatch(new RegExp(`^Set kafka.tls. If clients fail too, check ssl.client.auth.*${RESTART}$`))
  })

  it('needs a new certificate if its own is not valid yet', () => {
    const survey = refuse('its certificate is not yet valid')
    const { because } = diagnose(changeBroker(survey, 2, { certificateExpiredAt: survey.takenAt + 86_400_000 }))
    expect(because).toContain('its certificate is not valid before')
  })
})

it('advises the restart of a broker with a wrong advertised address once its file has changed', () => {
  const survey = changeBroker(makeHealthySurvey(), 2, { advertised: asKnown(false) })
  expect(diagnose(survey).recovery).toBeNull()
  const { recovery } = diagnose(changeNode(survey, 'kafka2', { changedFile: 'server.properties' }))
  expect(recovery).toMatchObject({ scenario: 'single-broker', broker: 2 })
})

describe.each([
  ['zookeeper', 'broker.id'],
  ['kraft', 'node.id'],
] as const)('an id that two nodes have (%s)', (kind, setting) => {
  const twin = { id: asKnown(2), state: asKnown('stopped' as const) }
  const findObstacle = (survey: Survey, name: string) =>
    findStartObstacle(survey, findNodeByName(survey, name) as ClusterNode)

  it('makes a working cluster at-risk, and names the setting and the file', () => {
    const healthy = makeHealthySurvey(kind)
    const added = { ...makeNode('kafka4', ['broker'], 2), ...twin }
    const members = asKnown([...(healthy.members.known ? healthy.members.value : []), added])
    const { verdict, because, instead, next } = diagnose({ ...healthy, members })
    expect({ verdict, next }).toEqual({ verdict: 'at-risk', next: [] })
    expect(because).toBe('kafka4 has the id 2, like kafka2')
    expect(instead).toContain(`set ${setting} of kafka4`)
    expect(instead).toContain(`${added.volumes[0]?.path}/meta.properties`)
  })

  it('is the cause of the failure of the broker that the node should run', () => {
    const dead = changeBroker(withDeadBroker(makeHealthySurvey(kind), 3), 3, { member: UNKNOWN_VALUE })
    expect(diagnose(changeNode(dead, 'kafka3', twin))).toMatchObject({
      verdict: 'single-broker',
      brokers: [3],
      next: [],
      instead: expect.stringMatching(/^on kafka3: set /),
    })
  })

  it('keeps both from starting if both are stopped, unless only one has partitions', () => {
    const both = changeNode(withDeadBroker(makeHealthySurvey(kind), 2), 'kafka3', twin)
    expect([findObstacle(both, 'kafka2'), findObstacle(both, 'kafka3')]).not.toContain(null)
    const withData = changeVolume(both, 'kafka2', { partitionFolders: ['orders-0'] })
    expect(findObstacle(withData, 'kafka2')).toBeNull()
    expect(findObstacle(withData, 'kafka3')?.because).toContain('like kafka2')
  })
})

describe('the znode /migration after a rollback', () => {
  const left = changeZooKeeper(makeHealthySurvey(), { migrating: asKnown(true), migrationLeftover: true, chroot: '/k' })

  it.each([
    [left, 'at-risk'],
    [withDeadBroker(left, 2), 'single-broker'],
  ])('is named with its removal, which comes before any recovery', (survey, verdict) => {
    expect(diagnose(survey)).toMatchObject({
      verdict,
      because: expect.stringContaining('the znode /k/migration is left'),
      instead: expect.stringContaining('delete /k/migration'),
      next: [],
    })
    expect(classifyQuorumFailure(survey)).toMatchObject({ hint: expect.stringContaining('delete /k/migration') })
  })
})

it.each([
  [['min.insync.replicas'], /^these topics take min.insync.replicas from the file of the brokers.*--entity-default/],
  [[], /^give orders more replicas/],
])('advises on a min ISR above the replicas where it is set (%j)', (leftToNodes, instead) => {
  const partitions = makeTable(
    [makeTopic('orders', { minIsr: asKnown(4), leftToNodes })],
    [makeRow('orders', 0, [1, 2, 3])],
  )
  expect(diagnose({ ...makeHealthySurvey(), partitions }).instead).toMatch(instead)
})

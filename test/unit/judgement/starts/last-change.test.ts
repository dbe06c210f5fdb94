// What kdr quotes and advises after a failed start. The logs in survey/logs are excerpts from real servers.
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { classifyFailure } from '../../../../src/judgement/brokers/classify-failure.ts'
import { listNodeCauses } from '../../../../src/judgement/diagnosis/causes.ts'
import { zooKeeperDiskGuard } from '../../../../src/judgement/guards/zookeeper-disk.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { unknown } from '../../../../src/model/known.ts'
import type { ClusterNode } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { findStartErrors, parseLogSignals } from '../../../../src/survey/log-signals.ts'
import {
  asKnown,
  changeNode,
  changeQuorum,
  changeVolume,
  makeHealthySurvey,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const readLog = (name: string) =>
  readFileSync(new URL(`../../survey/logs/${name}.txt`, import.meta.url), 'utf8').split('\n')

const exitWith = (lines: readonly string[]): Partial<ClusterNode> => {
  const startErrors = findStartErrors(lines)
  return { state: asKnown('stopped'), signals: asKnown(parseLogSignals(lines)), ...(startErrors && { startErrors }) }
}

const crash = (lines: readonly string[], survey = makeHealthySurvey('kraft'), change: Partial<ClusterNode> = {}) =>
  changeNode(withDeadBroker(survey, 2), 'kafka2', { ...exitWith(lines), ...change })

const explain = (survey: Survey) => spellCommands(listNodeCauses(survey))[0]

const [LOGIN, NO_QUORUM, BAD_SETTING] = [readLog('4.3.1-login'), readLog('4.3.1-no-quorum'), readLog('4.3.1-config')]
const ROLLOUT = { rollout: { revision: 'new', obstacle: null, command: 'kubectl rollout undo' } } as const

describe('the first error of a failed start', () => {
  it.each([
    ['nothing', []],
    ['an error of Log4j', ['2027-01-02T12:31:30Z main ERROR Reconfiguration failed: No configuration found']],
    [
      'a harmless error that kdr does not know',
      ['[2027-01-02 12:31:30,000] ERROR No metrics sink (com.example.Plugin)'],
    ],
  ])('shows a refused login after %s', (_, noise) => {
    expect(explain(crash(LOGIN.toSpliced(2, 0, ...noise)))).toMatchObject({
      because: expect.stringMatching(/unable to register.*failed authentication.*Invalid username or password$/),
      advice: expect.stringMatching(/^undo the last change of passwords/),
    })
  })

  it('is quoted although the quorum is lost, unlike the mere lack of a quorum', () => {
    const lost = changeQuorum(makeHealthySurvey('combined'), { quorum: asKnown(false) })
    expect(explain(crash(LOGIN, lost))?.because).toContain('Invalid username or password')
    expect(explain(crash(NO_QUORUM, lost))).toBeUndefined()
  })

  it('comes neither from an earlier start, nor from the shutdown, nor from a process that has served', () => {
    const failure = classifyFailure(crash([...LOGIN, ...NO_QUORUM]), 2)
    expect(failure.because).not.toContain('first error')
    expect(failure.confirm).toBeUndefined()
    expect(findStartErrors([...readLog('4.3.1-normal'), 'ERROR Failed to append'])).toBeUndefined()
  })

  it('has its root exception, as in a login that ZooKeeper refuses', () => {
    const { because } = classifyFailure(crash(readLog('3.5.2-login'), makeHealthySurvey()), 2)
    expect(because).toMatch(/its first error: SASL authentication failed.*caused by \S+SaslException/)
  })

  it.each([
    ['zookeeper', readLog('zookeeper-config'), 'For input string: "abc"'],
    ['controller', BAD_SETTING, 'Invalid value abc'],
    [
      'schema-registry',
      ['ERROR Error starting the schema registry', 'a.InitException: x', 'Caused by: a.KeyException: no key'],
      'no key',
    ],
  ] as const)('is quoted once for a %s, with the advice to undo', (role, lines, quote) => {
    const cause = explain(changeNode(makeHealthySurvey(), 'zk1', { ...exitWith(lines), roles: [role] }))
    expect(cause?.because.split(quote)).toHaveLength(2)
    expect(cause?.advice).toMatch(/^undo the last change of its settings or version/)
  })
})

describe('the advice to undo the last change', () => {
  it.each([
    [{ metadataVersion: 25 }, 'no Kafka older than 4.0'],
    [{ metadataVersion: 33 }, 'no Kafka older than 4.4'],
    [{ metadataVersion: 99 }, 'lacks level 99'],
    [{}, 'metadata.version is unknown'],
  ])('limits a downgrade by %j, also in a rollout', (version, limit) => {
    const survey = { ...makeHealthySurvey('kraft'), ...version }
    expect(explain(crash(BAD_SETTING, survey))?.advice).toContain(limit)
    expect(spellCommands(diagnoseCluster(crash(BAD_SETTING, survey, ROLLOUT)).instead)).toContain(limit)
  })

  it('names an image that differs from that of a running node', () => {
    const survey = changeNode(makeHealthySurvey('kraft'), 'kafka1', { image: 'kafka:4.0' })
    expect(explain(crash(BAD_SETTING, survey, { image: 'kafka:4.1' }))?.advice).toContain(
      'kafka:4.1, and kafka1 has kafka:4.0',
    )
  })

  it('is a rollback for a refused login in a rollout, and is also given for a crash loop without one', () => {
    expect(spellCommands(diagnoseCluster(crash(LOGIN, undefined, ROLLOUT)).instead)).toMatch(/^roll back now/)
    const looping = crash(BAD_SETTING, undefined, { restartPolicy: 'always', restarts: asKnown(3) })
    expect(spellCommands(diagnoseCluster(looping).because)).toContain('; undo the last change')
  })

  it('is not given for a used port or an expired certificate', () => {
    expect(explain(crash(readLog('4.3.1-port')))?.advice).toMatch(/^end the process/)
    const expired = NO_QUORUM.toSpliced(
      2,
      0,
      'ERROR Connection to node 1 failed authentication due to: SSL handshake failed',
      'ERROR Request failed',
      'org.apache.kafka.common.errors.SslAuthenticationException: SSL handshake failed',
      'Caused by: java.security.cert.CertificateExpiredException: NotAfter: Fri Jan 01',
    )
    expect(explain(crash(expired, undefined, ROLLOUT))?.advice).toMatch(/^renew the certificate/)
  })
})

describe('Kafka 4 on a broker of a ZooKeeper cluster', () => {
  const LOG = readLog('4.3.1-on-zookeeper')
  const COMBINED = { configured: asKnown({ 'process.roles': 'broker,controller' }) }
  const withOldDisk = (survey: Survey, mayHaveMetadataLog = false) =>
    changeVolume(survey, 'kafka2', { zooKeeperFormat: { mayHaveMetadataLog } })
  const check = (survey: Survey) => zooKeeperDiskGuard().check(crash(LOG, survey, COMBINED), { member: 'kafka2' })

  it.each([{}, ROLLOUT])('gets only the advice to go back, and may then start (%j)', (change) => {
    const survey = crash(LOG, withOldDisk(makeHealthySurvey()), change)
    expect(explain(survey)?.advice).toMatch(/go back to the earlier version.*Do not add KRaft settings or format/)
    expect(explain(survey)?.advice).not.toContain('correct')
    expect(classifyFailure(survey, 2).restart).toBe('yes')
  })

  it('is not assumed in a KRaft cluster', () => expect(explain(crash(LOG))?.advice).toMatch(/^undo the last change/))

  it.each([false, true])('never starts as a controller (a failed start has left a metadata folder: %s)', (hasFolder) =>
    expect(check(withOldDisk(makeHealthySurvey(), hasFolder))).toMatchObject([{ guard: 'CLUSTER', force: null }]),
  )

  it('never starts as a controller while ZooKeeper does not answer', () => {
    const survey = { ...withOldDisk(makeHealthySurvey(), true), coordination: unknown('no answer', 'ZooKeeper') }
    expect(check(survey)).toMatchObject([{ guard: 'CLUSTER', force: null }])
  })

  it('is not taken for a quorum that has lost its metadata', () => {
    const lost = changeQuorum(withOldDisk(makeHealthySurvey('combined')), { quorum: asKnown(false) })
    expect(diagnoseCluster(crash(LOG, lost))).toMatchObject({ next: [], instead: expect.stringMatching(/^go back/) })
  })

  it('is not assumed for a migrated broker, a blank disk, or a combined node without its metadata log', () => {
    const kraft = changeVolume(makeHealthySurvey('combined'), 'kafka1', { metadata: true })
    expect(check(withOldDisk(makeHealthySurvey('combined'), true))).toEqual([])
    expect(check(withOldDisk(kraft))).toEqual([])
    expect(check(changeVolume(kraft, 'kafka2', { metadata: false }))).toEqual([])
    expect(check(changeVolume(makeHealthySurvey(), 'kafka2', { state: asKnown('blank') }))).toEqual([])
  })
})

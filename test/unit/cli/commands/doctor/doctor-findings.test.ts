// Doctor's findings on nodes and services: what kdr could not see is unknown, and nodes of an operator are named.
import { expect, it } from 'vitest'
import {
  checkBrokersReachable,
  checkPlatformVisible,
  checkQuorumVisible,
  checkServicesVisible,
  describeFreeLock,
} from '../../../../../src/cli/commands/doctor/cluster.ts'
import type { TeamView } from '../../../../../src/cli/run/team-history.ts'
import { unknown } from '../../../../../src/model/known.ts'
import type { Survey } from '../../../../../src/model/survey.ts'
import { makeRegistryInstance, makeRegistrySurvey } from '../../../../helpers/registry-survey.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeQuorum,
  makeHealthySurvey,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../../helpers/survey.ts'

const results = (findings: ReturnType<typeof checkServicesVisible>) =>
  findings.map(({ id, result, required }) => [id, result, required])

it('kdr doctor reports an operator that restarts the nodes as an optional check, unless kdr works with it', () => {
  const strimzi = { name: 'Strimzi', reconciles: 'restart', instead: '', pause: null } as const
  const workload = unknown('StrimziPodSet my-kafka recreates it, which kdr does not read', 'test')
  const managed = ['kafka1', 'kafka2', 'kafka3'].reduce(
    (now, name) => changeNode(now, name, { workload, owner: asKnown(strimzi) }),
    makeHealthySurvey('kraft'),
  )
  expect(results(checkPlatformVisible(managed))).toEqual([
    ['platform', 'PASS', true],
    ['operator', 'FAIL', false],
  ])
  expect(checkPlatformVisible(managed)[1]?.detail).toMatch(/^Strimzi restarts kafka1, kafka2, kafka3/)
  const operator = {
    ...{ name: 'Strimzi', resource: 'Kafka my', pause: null, isRunning: asKnown(true), heldDown: null },
    commands: { pause: '', unpause: '', restart: '' },
  }
  expect(results(checkPlatformVisible(changeNode(managed, 'kafka1', { operator })))).toEqual([
    ['platform', 'PASS', true],
  ])
  expect(results(checkPlatformVisible(changeNode(makeHealthySurvey(), 'kafka1', { workload })))).toEqual([
    ['platform', 'UNKNOWN', true],
  ])
})

it('kdr doctor reports an unreadable Schema Registry or Kafka Connect as unknown, and skips these checks if the cluster has neither', () => {
  const connect: Survey['connect'] = asKnown([{ member: 'connect-1', connectors: UNKNOWN_VALUE }])
  expect(results(checkServicesVisible(makeHealthySurvey()))).toEqual([])
  expect(results(checkServicesVisible(makeRegistrySurvey()))).toEqual([['schema-registry', 'PASS', true]])
  expect(
    results(
      checkServicesVisible(
        makeRegistrySurvey({ instances: [makeRegistryInstance(1), makeRegistryInstance(2, { reads: UNKNOWN_VALUE })] }),
      ),
    ),
  ).toEqual([['schema-registry', 'UNKNOWN', true]])
  expect(results(checkServicesVisible(makeRegistrySurvey({ leader: UNKNOWN_VALUE })))).toEqual([
    ['schema-registry', 'UNKNOWN', true],
  ])
  expect(results(checkServicesVisible({ ...makeHealthySurvey(), registry: UNKNOWN_VALUE, connect }))).toEqual([
    ['schema-registry', 'UNKNOWN', true],
    ['connect', 'UNKNOWN', true],
  ])
})

it('kdr doctor does not pass a platform on which it finds no nodes, or a Schema Registry that has an instance down', () => {
  expect(results(checkPlatformVisible({ ...makeHealthySurvey(), members: asKnown([]) }))).toEqual([
    ['platform', 'UNKNOWN', true],
  ])
  expect(
    results(
      checkServicesVisible(makeRegistrySurvey({ instances: [makeRegistryInstance(1, { reads: asKnown(false) })] })),
    ),
  ).toEqual([['schema-registry', 'FAIL', false]])
})

it('kdr doctor requires every running broker to answer, and reports stopped brokers in a separate check', () => {
  expect(results(checkBrokersReachable(makeHealthySurvey()))).toEqual([['brokers', 'PASS', true]])
  expect(results(checkBrokersReachable(withDeadBroker(makeHealthySurvey(), 3)))).toEqual([
    ['brokers', 'PASS', true],
    ['brokers-up', 'FAIL', false],
  ])
  expect(results(checkBrokersReachable(changeBroker(makeHealthySurvey(), 3, { reachable: UNKNOWN_VALUE })))).toEqual([
    ['brokers', 'UNKNOWN', true],
  ])
  expect(
    checkBrokersReachable(
      changeBroker(makeHealthySurvey(), 3, {
        reachable: unknown('kafka3:9093 does not answer: certificate has expired', 'test'),
        certificateExpiredAt: 1,
      }),
    ),
  ).toMatchObject([
    {
      result: 'FAIL',
      required: true,
      detail: expect.stringMatching(/^2 of 3 answer; broker 3 .*certificate has expired/),
      fix: expect.stringMatching(/^renew/),
    },
  ])
})

it("kdr doctor fails the quorum check if the KRaft quorum has a leader but has lost the cluster's metadata", () => {
  expect(checkQuorumVisible(makeHealthySurvey('kraft')).result).toBe('PASS')
  expect(checkQuorumVisible(changeQuorum(makeHealthySurvey('kraft'), { forgot: 'broker 1 is ahead' }))).toMatchObject({
    result: 'FAIL',
    fix: expect.stringMatching(/^restart no broker/),
  })
})

it('kdr doctor says that the lock covers colleagues if runs are shared, also while the store does not answer', () => {
  const describeWith = (problem: Error | null) =>
    describeFreeLock('this host', { team: { where: 's3://runs' }, problem } as TeamView)
  expect(describeFreeLock('this host', undefined)).toBe('free; it covers this host')
  expect(describeWith(null)).toBe('free; it covers every kdr that shares its runs in s3://runs')
  expect(describeWith(new Error('s3://runs does not answer'))).toMatch(
    /^it covers every kdr that shares its runs in s3:..runs, but kdr may have missed a lock there .s3:..runs does not/,
  )
})

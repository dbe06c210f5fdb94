// Doctor's findings on nodes and services: what kdr could not see is unknown, and nodes of an operator are named.

import { expect, it } from 'vitest'
import { brokerFindings, quorumFinding } from '../../../../../src/cli/commands/doctor/cluster.ts'
import { platformFindings } from '../../../../../src/cli/commands/doctor/platform.ts'
import { serviceFindings } from '../../../../../src/cli/commands/doctor/services.ts'
import { unknown } from '../../../../../src/model/known.ts'
import type { Survey } from '../../../../../src/model/survey.ts'
import { instance, withView } from '../../../../helpers/registry.ts'
import { blind, changeBroker, changeMember, changeQuorum, dead, healthy, seen } from '../../../../helpers/survey.ts'

const results = (findings: ReturnType<typeof serviceFindings>) => findings.map(({ id, result, required }) => [id, result, required])

it('requires nothing for nodes that an operator restarts, and names the operator', () => {
  const strimzi = { name: 'Strimzi', minds: 'restart', instead: '', pause: null } as const
  const workload = unknown('StrimziPodSet my-kafka recreates it, which kdr does not read', 'test')
  const managed = ['kafka1', 'kafka2', 'kafka3'].reduce((now, name) => changeMember(now, name, { workload, owner: seen(strimzi) }), healthy('kraft'))
  expect(results(platformFindings(managed))).toEqual([
    ['platform', 'PASS', true],
    ['operator', 'FAIL', false],
  ])
  expect(platformFindings(managed)[1]?.detail).toMatch(/^Strimzi restarts kafka1, kafka2, kafka3/)
  expect(results(platformFindings(changeMember(healthy(), 'kafka1', { workload })))).toEqual([['platform', 'UNKNOWN', true]])
})

it('reports an unseen Schema Registry or Connect as unknown, and nothing if the cluster has none', () => {
  const connect: Survey['connect'] = seen([{ member: 'connect-1', connectors: blind }])
  expect(results(serviceFindings(healthy()))).toEqual([])
  expect(results(serviceFindings(withView()))).toEqual([['schema-registry', 'PASS', true]])
  expect(results(serviceFindings(withView({ instances: [instance(1), instance(2, { reads: blind })] })))).toEqual([['schema-registry', 'UNKNOWN', true]])
  expect(results(serviceFindings(withView({ leader: blind })))).toEqual([['schema-registry', 'UNKNOWN', true]])
  expect(results(serviceFindings({ ...healthy(), registry: blind, connect }))).toEqual([
    ['schema-registry', 'UNKNOWN', true],
    ['connect', 'UNKNOWN', true],
  ])
})

it('passes no platform without nodes, and no registry of which an instance is down', () => {
  expect(results(platformFindings({ ...healthy(), members: seen([]) }))).toEqual([['platform', 'UNKNOWN', true]])
  expect(results(serviceFindings(withView({ instances: [instance(1, { reads: seen(false) })] })))).toEqual([['schema-registry', 'FAIL', false]])
})

it('needs every broker that runs to answer, and names those that are down', () => {
  expect(results(brokerFindings(healthy()))).toEqual([['brokers', 'PASS', true]])
  expect(results(brokerFindings(dead(healthy(), 3)))).toEqual([
    ['brokers', 'PASS', true],
    ['brokers-up', 'FAIL', false],
  ])
  expect(results(brokerFindings(changeBroker(healthy(), 3, { reachable: blind })))).toEqual([['brokers', 'UNKNOWN', true]])
  expect(brokerFindings(changeBroker(healthy(), 3, { reachable: unknown('kafka3:9093 does not answer: certificate has expired', 'test') }))).toMatchObject([
    {
      result: 'FAIL',
      required: true,
      detail: expect.stringMatching(/^2 of 3 answer; broker 3 .*certificate has expired/),
      fix: expect.stringMatching(/^renew/),
    },
  ])
})

it('fails a quorum that has a leader but has lost the metadata', () => {
  expect(quorumFinding(healthy('kraft')).result).toBe('PASS')
  expect(quorumFinding(changeQuorum(healthy('kraft'), { forgot: 'broker 1 is ahead' }))).toMatchObject({
    result: 'FAIL',
    fix: expect.stringMatching(/^restart no broker/),
  })
})

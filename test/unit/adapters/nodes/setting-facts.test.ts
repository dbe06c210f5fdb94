import { expect, it } from 'vitest'
import {
  toCommandFacts,
  toFileFacts,
  toImageFact,
  toVariableFacts,
} from '../../../../src/adapters/nodes/setting-facts.ts'
import { type DeploymentFact, omitSecretValues } from '../../../../src/model/deployment-facts.ts'

const toKept = (facts: readonly DeploymentFact[]) =>
  Object.fromEntries(omitSecretValues([{ name: '', facts }])[0]?.facts.map(({ name, value }) => [name, value]) ?? [])

it('keeps no part of a JAAS setting that has several lines', () => {
  const text = 'node.id=1\nsasl.jaas.config=Module required \\\n  user_a.b="hunter2";\nuser_c="hunter2"\nhunter.two\n'
  expect(toKept(toFileFacts('/etc/node.properties', text))).toEqual({ 'node.id': '1', 'sasl.jaas.config': null })
})

it('takes nothing from a file that is not that of a server', () => {
  expect(toFileFacts('/etc/users.properties', 'log.reader=hunter2')).toEqual([])
})

it('finds the settings of a command', () => {
  const script = 'export KAFKA_BROKER_RACK="a"; exec start file --override num.io.threads=4; echo hunter2'
  const words = ['sh', '-c', script, '--override', 'sasl.jaas.config=Module required user_a=hunter2;']
  expect(toKept(toCommandFacts(words))).toEqual({
    'KAFKA_BROKER_RACK in the command': 'a',
    'num.io.threads in the command': '4',
    'sasl.jaas.config in the command': null,
  })
})

it('leaves out what a platform fills in', () => {
  expect(toVariableFacts(Object.entries({ https_proxy: 'x', KAFKA_OPTS: '' }))).toEqual([])
  expect(toImageFact('docker.io/library/zookeeper:latest')).toEqual(toImageFact('zookeeper'))
})

import type { V1Container, V1Service } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import type { ExpectedPod } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import { findServiceOfHost, listUsedServices } from '../../../../../src/adapters/kubernetes/read/service-names.ts'
import type { NodeRole } from '../../../../../src/model/node.ts'

const makeEntry = (name: string, role: NodeRole, subdomain: string, parts: Partial<V1Container> = {}): ExpectedPod => {
  const container = { name: role, ports: [{ name: 'client', containerPort: 9092 }], ...parts }
  const pod = { metadata: { labels: { app: role } }, spec: { subdomain, containers: [container] } }
  return { name, roles: [role], pod, container, statefulSet: null, deployment: null, absent: null }
}
const zookeeper = makeEntry('zk-0', 'zookeeper', 'zk-headless')
const context = { namespace: 'prod', roster: [zookeeper], declared: [] }

it.each([
  ['kafka-0.headless.prod.svc.cluster.local', 'prod/headless'],
  ['kafka.other.svc', 'other/kafka'],
  ['kafka.prod', 'prod/kafka'],
  ['zk-0.zk-headless', 'prod/zk-headless'],
  ['zk-0.zk-headless.prod.svc.own.domain', 'prod/zk-headless'],
  ['kafka-0.headless.prod.svc.second.cluster', null],
  ['broker1.kafka.svc.example.com', null],
  ['zk1.corp', null],
  ['worker1', null],
  ['10.0.0.7', null],
])('takes %s for a name of Service %s', (host, expected) => {
  const service = findServiceOfHost(host, context)
  expect(service && `${service.namespace}/${service.name}`).toBe(expected)
})

const listUsed = (parts: Partial<V1Container>, declared: readonly V1Service[] = []) =>
  listUsedServices(makeEntry('kafka-0', 'broker', 'kafka', parts), [9092], { ...context, declared }).map(
    ({ name, isEssential }) => `${name}${isEssential ? '!' : ''}`,
  )

it.each([
  ['KAFKA_ZOOKEEPER_CONNECT', 'zk-0.zk-headless:2181/chroot', ['zk-headless!']],
  ['KAFKA_ZOOKEEPER_CONNECT', 'zookeeper:2181', ['zookeeper!']],
  ['KAFKA_ZOOKEEPER_CONNECT', 'old.prod.svc:2181,zk1.corp:2181', ['old']],
  ['KAFKA_ZOOKEEPER_CONNECT', '$(ZK)-service:2181,localhost:2181', []],
  ['KAFKA_CFG_CONTROLLER_QUORUM_VOTERS', '1@c-0.voters.prod.svc:9093', ['voters!']],
  ['ZOO_SERVERS', 'server.1=zk-0.zk-headless:2888:3888;2181', ['zk-headless!']],
  ['KAFKA_ADVERTISED_LISTENERS', 'PLAINTEXT://$(POD_NAME).kafka:9092', ['kafka!']],
  ['KAFKA_AUTHORIZER_CLASS_NAME', 'org.apache.kafka.metadata.StandardAuthorizer', []],
])('finds the Services in %s=%s', (name, value, expected) =>
  expect(listUsed({ env: [{ name, value }] })).toEqual(expected),
)

it('counts a Service of the deployment if it leads clients to the broker, but not one for its metrics', () => {
  const declare = (name: string, targetPort: number | string, app = 'broker'): V1Service => ({
    metadata: { name },
    spec: { selector: { app }, ports: [{ port: 1, targetPort }] },
  })
  expect(
    listUsed({}, [declare('bootstrap', 'client'), declare('metrics', 9404), declare('other', 9092, 'ui')]),
  ).toEqual(['bootstrap'])
})

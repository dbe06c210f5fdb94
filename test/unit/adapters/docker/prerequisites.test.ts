// What a service needs before it starts, from the output of `docker compose config`.
import { expect, it } from 'vitest'
import { parseComposeConfig } from '../../../../src/adapters/docker/compose.ts'
import { resolveDockerEndpoint } from '../../../../src/adapters/docker/endpoint.ts'
import {
  listDependencies,
  listExternals,
  requireCreatableNetworks,
} from '../../../../src/adapters/docker/prerequisites.ts'

const parse = (services: object, resources = {}) =>
  parseComposeConfig('shop', JSON.stringify({ services, ...resources }))

it('derives the name of a locally built image as Docker Compose does', () => {
  expect(
    parse({ kafka: { build: { context: '/srv/kafka' } }, remote: { build: { context: 'https://example.com/a.git' } } }),
  ).toMatchObject([
    { image: 'shop-kafka', dockerfile: '/srv/kafka/Dockerfile' },
    { image: 'shop-remote', dockerfile: null },
  ])
})

it('kdr lists the dependencies of a compose service in start order, and leaves out Kafka nodes and their own dependencies', () => {
  const all = parse({
    billing: {
      depends_on: { kafka: {}, migrate: { condition: 'service_completed_successfully' }, cache: { required: false } },
    },
    kafka: { environment: { KAFKA_BROKER_ID: 1, KAFKA_ZOOKEEPER_CONNECT: 'zk:2181' }, depends_on: { chown: {} } },
    migrate: { depends_on: { database: { condition: 'service_healthy' } } },
    cache: {},
    chown: {},
    database: {},
  })
  expect(listDependencies(all, all.slice(0, 1))).toMatchObject([
    { service: 'database', condition: 'service_healthy', required: true },
    { service: 'migrate', required: true },
    { service: 'cache', condition: 'service_started', required: false },
  ])
})

it('refuses to create an external Docker network whose subnet it would have to guess', () => {
  const all = parse(
    { billing: { networks: { lan: null } }, kafka: { networks: { lan: { ipv4_address: '10.1.0.5' } } } },
    { networks: { lan: { name: 'office', external: true } } },
  )
  const engine = { endpoint: resolveDockerEndpoint({ host: 'unix:///none', context: null }, {}) }
  expect(() => requireCreatableNetworks(engine, listExternals(all.slice(0, 1)))).not.toThrow()
  expect(() => requireCreatableNetworks(engine, listExternals(all))).toThrow(
    'cannot create the external network office',
  )
})

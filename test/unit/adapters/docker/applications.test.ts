// Which services of a compose project use its cluster, according to their configuration.

import type Docker from 'dockerode'
import { describe, expect, it } from 'vitest'
import { findClientServices } from '../../../../src/adapters/docker/applications.ts'
import type { DockerContainer } from '../../../../src/adapters/docker/containers.ts'
import type { DockerEngine } from '../../../../src/adapters/docker/engine.ts'
import { detectNodeRoles, parseNodeEnvironment } from '../../../../src/adapters/nodes/environment.ts'
import { createListenerChoice } from '../../../../src/adapters/nodes/listeners.ts'
import { known } from '../../../../src/model/known.ts'

const BROKER = {
  KAFKA_BROKER_ID: '1',
  KAFKA_ZOOKEEPER_CONNECT: 'zookeeper-1:2181',
  KAFKA_ADVERTISED_LISTENERS: 'PLAINTEXT://kafka-1:29092,OUTSIDE://localhost:9092,VPN://kafka.example.com:9095',
}

const container = (
  service: string,
  variables: Readonly<Record<string, string>>,
  args: readonly string[] = [],
  network = 'shop_default',
): DockerContainer => {
  const env = parseNodeEnvironment(Object.entries(variables).map(([key, value]) => `${key}=${value}`))
  const inspected = {
    Path: args[0] ?? 'run',
    Args: args.slice(1),
    Config: { Hostname: 'abc' },
    HostConfig: { NetworkMode: network },
  }
  return {
    id: service,
    name: `shop-${service}-1`,
    service,
    labels: {},
    env,
    roles: detectNodeRoles(env),
    status: 'running',
    startedAt: 1,
    finishedAt: null,
    inspected: inspected as unknown as Docker.ContainerInspectInfo,
  }
}

const found = async (all: readonly DockerContainer[], named: readonly string[] = []) => {
  // No other project is involved, so kdr does not call the engine.
  const look = {
    engine: {} as DockerEngine,
    containers: [container('kafka-1', BROKER), ...all],
    services: known([], 'files'),
  }
  const users = await findClientServices(
    {
      ...look,
      engineInfo: { name: 'n', reachesContainers: true },
      readDisk: async () => ({ id: known(1, ''), volumes: [] }),
      listeners: createListenerChoice(),
      commands: { docker: 'docker', compose: 'docker compose' },
      exits: new Map(),
    },
    'shop',
    named,
    AbortSignal.timeout(1000),
  )
  return Object.fromEntries(users.map(({ name, because }) => [name, because]))
}

describe('finding the compose services that use a Kafka cluster', () => {
  it('finds services whose environment or command names a broker', async () => {
    const all = [
      container('billing', { BROKERS: 'kafka-1:29092' }),
      container('orders', { URL: 'SASL_SSL://KAFKA.example.com:9095,other:1' }),
      container('reader', {}, ['kcat', '-b', 'shop-kafka-1-1:29092']),
      container('database', { HOST: 'database:5432' }),
      container('alike', { BROKERS: 'my-kafka-1:29092,kafka-1:290921' }),
    ]
    expect(await found(all)).toEqual({
      billing: 'BROKERS names kafka-1:29092',
      orders: 'URL names kafka.example.com:9095',
      reader: 'its command names shop-kafka-1-1:29092',
    })
  })

  it('finds services that depend directly on a broker', async () => {
    const dependent = (service: string, label: string) => ({
      ...container(service, {}),
      labels: { 'com.docker.compose.depends_on': label },
    })
    const all = [
      dependent('relay', 'redis:service_started:false,kafka-1:service_healthy:false'),
      dependent('proxy', 'relay:service_started:false'),
    ]
    expect(await found(all)).toEqual({ relay: 'it depends on kafka-1' })
  })

  it('counts localhost as a broker address only for services on the host network', async () => {
    const variables = { BROKERS: 'localhost:9092' }
    expect(await found([container('inside', variables), container('outside', variables, [], 'host')])).toEqual({
      outside: 'BROKERS names localhost:9092',
    })
  })

  it('finds only the configured services if a list is given, plus Schema Registry and Kafka Connect', async () => {
    const all = [
      container('billing', { BROKERS: 'kafka-1:29092' }),
      container('hidden', {}),
      container('registry', { SCHEMA_REGISTRY_HOST_NAME: 'registry' }),
      container('connect', { CONNECT_GROUP_ID: 'connect' }),
    ]
    expect(Object.keys(await found(all, ['hidden', 'kafka-1', 'nobody'])).sort()).toEqual([
      'connect',
      'hidden',
      'registry',
    ])
  })
})

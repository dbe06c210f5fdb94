// Which address kdr dials for an advertised address. The containers have the fields of docker inspect that matter here.
import { describe, expect, it } from 'vitest'
import type { DockerContainer } from '../../../../src/adapters/docker/containers.ts'
import { findRelayTarget, resolveContainerRoute } from '../../../../src/adapters/docker/dial.ts'
import { resolveDockerEndpoint } from '../../../../src/adapters/docker/endpoint.ts'
import { listBrokerListeners } from '../../../../src/adapters/nodes/environment.ts'
import type { SocketAddress } from '../../../../src/adapters/system/streams.ts'

interface Cut {
  readonly status?: string
  readonly ip?: string | null
  readonly ports?: Readonly<Record<string, readonly { readonly HostIp: string; readonly HostPort: string }[]>>
  readonly aliases?: readonly string[]
  readonly mode?: string
  readonly role?: string
  readonly env?: Readonly<Record<string, string>>
}

const container = (
  service: string,
  {
    status = 'running',
    ip = '172.18.0.9',
    ports = {},
    aliases = [],
    mode = 'lab_net',
    role = 'broker',
    env = {},
  }: Cut = {},
): DockerContainer =>
  ({
    id: `${service}0123456789ab`,
    name: `lab-${service}-1`,
    service,
    status,
    roles: [role],
    env: new Map(Object.entries(env)),
    inspected: {
      Config: { Hostname: service, Domainname: '' },
      HostConfig: { NetworkMode: mode, PortBindings: ports },
      NetworkSettings: {
        Ports: status === 'running' && ip !== null ? ports : {},
        Networks:
          ip === null
            ? {}
            : { lab_net: { IPAddress: status === 'running' ? ip : '', GlobalIPv6Address: '', Aliases: aliases } },
      },
    },
  }) as unknown as DockerContainer

const HOST_PORT = { '9092/tcp': [{ HostIp: '127.0.0.1', HostPort: '9093' }] }
const OPEN_PORT = { '9092/tcp': [{ HostIp: '0.0.0.0', HostPort: '9093' }] }
const here = {
  endpoint: resolveDockerEndpoint({ host: 'unix:///x.sock', context: null }, {}),
  reachesContainers: true,
  absent: [],
}
const far = {
  endpoint: resolveDockerEndpoint({ host: 'tcp://far.example:2376', context: null }, {}),
  reachesContainers: false,
  absent: [],
}
const desktop = { ...here, reachesContainers: false }
const at = (text: string): SocketAddress => ({
  host: text.slice(0, text.lastIndexOf(':')),
  port: Number(text.slice(text.lastIndexOf(':') + 1)),
})

describe('connecting to containers of a Docker engine on this host', () => {
  const all = [
    container('kafka-1', { ip: '172.18.0.5' }),
    container('kafka-2', { ports: HOST_PORT, aliases: ['broker-two'] }),
  ]

  it.each(['kafka-2', 'lab-kafka-2-1', 'broker-two', 'KAFKA-2.', 'kafka-20123456789ab'.slice(0, 12), '172.18.0.9'])(
    'finds the container by %s',
    (name) => {
      expect(resolveContainerRoute({ host: name, port: 29092 }, all, here)).toEqual(at('172.18.0.9:29092'))
    },
  )

  it('prefers the published port, and otherwise connects to the IP address of the container', () => {
    expect(resolveContainerRoute(at('kafka-2:9092'), all, here)).toEqual(at('127.0.0.1:9093'))
    expect(resolveContainerRoute(at('localhost:9093'), all, here)).toEqual(at('127.0.0.1:9093'))
    expect(resolveContainerRoute(at('kafka-1:29092'), all, here)).toEqual(at('172.18.0.5:29092'))
  })

  it('does not change an address that belongs to no container', () => {
    expect(resolveContainerRoute(at('kafka.example:9092'), all, here)).toEqual(at('kafka.example:9092'))
    expect(resolveContainerRoute(at('127.0.0.1:8081'), all, here)).toEqual(at('127.0.0.1:8081'))
  })

  it('refuses the address of a stopped or removed container, because another server could answer there', () => {
    const stopped = [container('kafka-2', { status: 'exited', ports: HOST_PORT })]
    for (const address of ['kafka-2:29092', 'localhost:9093'])
      expect(resolveContainerRoute(at(address), stopped, here)).toHaveProperty('refused')
    expect(resolveContainerRoute(at('kafka-3:29092'), all, { ...here, absent: ['kafka-3'] })).toHaveProperty('refused')
  })

  it('reports a container without a network as unreachable', () => {
    const cutOff = [container('kafka-2', { ip: null, ports: HOST_PORT })]
    for (const address of ['kafka-2:29092', 'kafka-2:9092', 'localhost:9093'])
      expect(resolveContainerRoute(at(address), cutOff, here)).toHaveProperty('unreachable')
  })

  it('connects to the running container of a service, not to the stopped container', () => {
    const twins = [
      container('kafka', { status: 'exited' }),
      { ...container('kafka', { ip: '172.18.0.7' }), id: 'feedfeedfeedfeed', name: 'lab-kafka-2' },
    ]
    expect(resolveContainerRoute(at('kafka:9092'), twins, here)).toEqual(at('172.18.0.7:9092'))
  })

  it('connects to a container on the host network at the address of its Docker engine', () => {
    expect(resolveContainerRoute(at('kafka-1:9092'), [container('kafka-1', { mode: 'host' })], far)).toEqual(
      at('far.example:9092'),
    )
  })
})

describe('connecting to containers whose IP addresses are unreachable (remote engine, Docker Desktop)', () => {
  it('connects to published ports and localhost addresses on the host of the Docker engine', () => {
    const all = [container('kafka-2', { ports: OPEN_PORT })]
    expect(resolveContainerRoute(at('kafka-2:9092'), all, far)).toEqual(at('far.example:9093'))
    expect(resolveContainerRoute(at('localhost:9093'), all, far)).toEqual(at('far.example:9093'))
    expect(resolveContainerRoute(at('localhost:8081'), all, far)).toEqual(at('far.example:8081'))
    expect(resolveContainerRoute(at('kafka-2:9092'), all, desktop)).toEqual(at('127.0.0.1:9093'))
  })

  it('reports a port as unreachable if it is unpublished, or published only on the remote loopback', () => {
    expect(resolveContainerRoute(at('kafka-2:29092'), [container('kafka-2')], far)).toHaveProperty('unreachable')
    expect(resolveContainerRoute(at('kafka-2:9092'), [container('kafka-2', { ports: HOST_PORT })], far)).toHaveProperty(
      'unreachable',
    )
    expect(
      resolveContainerRoute(at('localhost:9093'), [container('kafka-2', { ports: HOST_PORT })], far),
    ).toHaveProperty('unreachable')
    expect(resolveContainerRoute(at('kafka-2:29092'), [container('kafka-2')], desktop)).toHaveProperty('unreachable')
  })
})

describe('connecting through the engine', () => {
  const findRelay = (address: string, ...all: readonly DockerContainer[]) =>
    findRelayTarget(at(address), all, resolveContainerRoute(at(address), all, { ...far, bootstrap: [] }))

  it("uses the container's own port, also for one that is published on the remote loopback", () => {
    const broker = container('kafka-2', { ports: HOST_PORT })
    expect(findRelay('kafka-2:29092', broker)).toMatchObject({ container: broker, port: 29092 })
    expect(findRelay('localhost:9093', broker)).toMatchObject({ container: broker, port: 9092 })
    expect(findRelay('kafka.example:9093', broker)).toBeNull()
  })

  it('does not guess between nodes that advertise the same loopback address', () => {
    const env = { KAFKA_ADVERTISED_LISTENERS: 'LOCAL://127.0.0.1:29092' }
    expect(findRelay('127.0.0.1:29092', container('a', { env }))).toMatchObject(at('127.0.0.1:29092'))
    expect(findRelay('127.0.0.1:29092', container('a', { env }), container('b', { env, status: 'exited' }))).toBeNull()
  })
})

describe('a loopback address that a broker in Docker advertises', () => {
  const env = {
    KAFKA_ADVERTISED_LISTENERS: 'LOCAL://127.0.0.1:29092,CLIENTS://kafka:9092',
    KAFKA_INTER_BROKER_LISTENER_NAME: 'LOCAL',
  }
  const broker = container('kafka', { env, ports: HOST_PORT })
  const LOCAL = at('127.0.0.1:29092')
  const route = (all: readonly DockerContainer[], bootstrap: readonly string[] = []) =>
    resolveContainerRoute(LOCAL, all, { ...here, bootstrap })

  it('ranks the loopback listener last, even if it is the inter-broker listener', () => {
    expect(listBrokerListeners(broker.env, 'kafka').map(({ name }) => name)).toEqual(['CLIENTS', 'LOCAL'])
  })

  it('never connects to a local port that the compose project does not publish', () => {
    expect(route([broker])).toHaveProperty('unreachable')
    expect(route([broker], ['localhost:9093'])).toHaveProperty('unreachable')
    expect(route([broker, container('exporter', { mode: 'host', role: 'service' })])).toHaveProperty('unreachable')
    expect(route([container('kafka', { env, mode: 'host', status: 'exited' })])).toHaveProperty('refused')
    expect(route([])).toHaveProperty('refused')
  })

  it('connects to the local port if the compose project or the bootstrap address shows that it belongs to the cluster', () => {
    const ports = { '29092/tcp': [{ HostIp: '0.0.0.0', HostPort: '29092' }] }
    const random = container('kafka', { env, ports })
    random.inspected.HostConfig.PortBindings = {}
    expect(route([random])).toEqual(LOCAL)
    expect(route([container('kafka', { env, mode: 'host' })])).toEqual(LOCAL)
    expect(route([broker], ['localhost:29092'])).toEqual(LOCAL)
    expect(route([container('kafka', { env: { KAFKA_ZOOKEEPER_CONNECT: 'host.docker.internal:29092/k' } })])).toEqual(
      LOCAL,
    )
  })
})

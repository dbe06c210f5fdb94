// kdr takes listener, CA and login from Strimzi's resources or Bitnami's chart. A server of this test stands for the API
// server.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest'
import { openKafka } from '../../../../../src/adapters/kafka/open-kafka.ts'
import type { ListenerRequest } from '../../../../../src/adapters/kubernetes/access/request.ts'
import { buildLoginScript } from '../../../../../src/adapters/kubernetes/access/secrets.ts'
import { openKubernetes } from '../../../../../src/adapters/kubernetes/open-kubernetes.ts'
import { checkDeclaredLogin } from '../../../../../src/cli/commands/doctor/login.ts'
import { createRedactor } from '../../../../../src/engine/redact.ts'
import { spellCommands } from '../../../../../src/model/advice.ts'
import { renderKubeconfig } from '../../../../helpers/fake-machine.ts'
import { listenOnLoopback } from '../../../../helpers/local-server.ts'
import { createSuiteFolder } from '../../../../helpers/temp-folder.ts'

const folder = createSuiteFolder('listener')
const soon = () => AbortSignal.timeout(20_000)
const KINDS = ['Kafka', 'KafkaUser', 'StrimziPodSet'].map((kind) => ({
  kind,
  name: `${kind.toLowerCase()}s`,
  namespaced: true,
}))

/** Lists by their resource, single objects by `resource/name`. */
let objects: Record<string, object>
let forbidden: RegExp
let requested: string[]

const server = createServer(async (request, response) => {
  const send = (code: number, body: object) =>
    response.writeHead(code, { 'content-type': 'application/json' }).end(JSON.stringify(body))
  const { pathname } = new URL(request.url ?? '', 'http://api')
  if (request.method === 'POST') {
    const { resource } = JSON.parse(Buffer.concat(await request.toArray()).toString()).spec.resourceAttributes
    return send(201, { spec: {}, status: { allowed: !forbidden.test(resource) } })
  }
  if (pathname.endsWith('.strimzi.io/v1beta2')) return send(200, { resources: KINDS })
  const [, key = ''] = pathname.split('/namespaces/kafka/')
  requested.push(key)
  if (forbidden.test(key)) return send(403, { message: 'forbidden' })
  const found = objects[key] ?? (key === '' || key.includes('/') ? null : [])
  if (found === null) return send(404, { message: 'not found' })
  return send(200, Array.isArray(found) ? { metadata: {}, items: found } : found)
})

beforeAll(async () => {
  const address = `http://127.0.0.1:${await listenOnLoopback(server)}`
  writeFileSync(join(folder, 'config'), renderKubeconfig('c', address))
})
afterAll(() => {
  server.closeAllConnections()
  server.close()
})
afterEach(() => vi.restoreAllMocks())

const secret = (data: Record<string, string>) => ({
  data: Object.fromEntries(Object.entries(data).map(([key, value]) => [key, btoa(value)])),
})

const strimziPod = (cluster: string, role: 'broker' | 'controller') => ({
  metadata: {
    name: `${cluster}-${role}-0`,
    labels: { 'strimzi.io/kind': 'Kafka', 'strimzi.io/cluster': cluster, [`strimzi.io/${role}-role`]: 'true' },
  },
  spec: {
    subdomain: `${cluster}-kafka-brokers`,
    containers: [
      {
        name: 'kafka',
        image: 'registry.example/streams/broker',
        args: ['/opt/kafka/kafka_run.sh'],
        ports: [9090, 9091, 9092, 9093, 9094].map((containerPort) => ({ containerPort })),
      },
    ],
  },
})

const PLAIN = { name: 'plain', port: 9092, type: 'internal', tls: false }
const MUTUAL = { name: 'tls', port: 9093, type: 'internal', tls: true, authentication: { type: 'tls' } }
const SCRAM = { name: 'scram', port: 9094, type: 'internal', tls: true, authentication: { type: 'scram-sha-512' } }

const kafkaWith = (listeners: readonly object[], status?: object) => [
  { metadata: { name: 'shop', namespace: 'kafka' }, spec: { kafka: { listeners } }, status },
]

const open = async (request: Partial<ListenerRequest> = {}, selectors = {}) => {
  const platform = openKubernetes({
    cluster: 'test',
    namespace: 'kafka',
    kubeconfig: join(folder, 'config'),
    context: null,
    env: {},
    selectors,
    connection: { bootstrap: [], tls: null, sasl: null, ...request },
  })
  const nodes = await platform.members(soon())
  const secretsRead = () => requested.filter((key) => key.startsWith('secrets')).sort()
  const command = platform.commands.kafka('kafka-topics', ['--list'])
  return { platform, nodes, secretsRead, command, listener: platform.listener?.current() }
}

beforeEach(() => {
  forbidden = /^nothing$/
  requested = []
})

describe('finding the listener and credentials of a Strimzi cluster', () => {
  const BROKER = 'shop-broker-0.shop-kafka-brokers.kafka.svc'
  beforeEach(() => {
    objects = {
      pods: [strimziPod('shop', 'broker'), strimziPod('shop', 'controller')],
      kafkas: kafkaWith([{ ...MUTUAL, name: 'outside', port: 9095, type: 'nodeport' }, MUTUAL, SCRAM]),
      kafkausers: [
        { metadata: { name: 'kdr' }, spec: { authentication: { type: 'tls' } } },
        { metadata: { name: 'app' }, spec: { authentication: { type: 'scram-sha-512' } }, status: { secret: 'u-app' } },
      ],
      'secrets/shop-cluster-ca-cert': secret({ 'ca.crt': 'NEW', 'ca-2026.crt': 'OLD', 'ca.password': 'other' }),
      'secrets/kdr': secret({ 'user.crt': 'CERT', 'user.key': 'KEY' }),
      'secrets/u-app': secret({ password: 'hunter22' }),
    }
  })

  it('logs in with mutual TLS on the internal listener, even if the Kafka resource has no status', async () => {
    const { listener, nodes, secretsRead } = await open({ kafkaUser: 'kdr' })
    expect(listener).toMatchObject({ tls: { ca: 'NEW\nOLD', cert: 'CERT', key: 'KEY' }, sasl: null, problem: null })
    expect(nodes.map(({ addresses }) => addresses[0])).toEqual([`${BROKER}:9093`, undefined])
    expect(nodes.flatMap(({ addresses }) => addresses).join()).not.toMatch(/:909[01]/)
    expect(secretsRead()).toEqual(['secrets/kdr', 'secrets/shop-cluster-ca-cert'])
  })

  it('logs in with the SCRAM password of a KafkaUser, and keeps that password out of the Kafka commands that kdr prints', async () => {
    const onSecrets = vi.fn()
    const { listener, command } = await open({ kafkaUser: 'app', onSecrets })
    expect(listener?.sasl).toMatchObject({ mechanism: 'scram-sha-512', username: 'app', password: 'hunter22' })
    expect(onSecrets).toHaveBeenCalledWith(['hunter22'])
    expect(command).toMatch(/get secret shop-cluster-ca-cert u-app .*SASL_SSL.* \/opt\/kafka\/bin\/kafka-topics.sh /)
    expect(command).toContain(`--bootstrap-server ${BROKER}:9094 --list`)
    expect(createRedactor(['hunter22'])(command)).toBe(command)
  })

  it('lists the KafkaUsers if every listener needs a login, and reads none of their Secrets', async () => {
    const { listener, secretsRead } = await open()
    expect(listener?.problem).toMatchObject({ code: 'no-kafka-user', hint: expect.stringMatching(/users: kdr, app$/) })
    expect(secretsRead()).toEqual(['secrets/shop-cluster-ca-cert'])
  })

  it('uses a listener without authentication if no user is given', async () => {
    objects['kafkas'] = kafkaWith([MUTUAL, PLAIN])
    const { listener, command, secretsRead } = await open()
    expect(listener).toMatchObject({ tls: null, problem: null })
    expect(command).toMatch(/^kubectl .* exec shop-broker-0 .*svc:9092 --list$/)
    expect(secretsRead()).toEqual([])
  })

  it('reports a user that does not exist, or whose authentication matches no listener', async () => {
    objects['kafkas'] = kafkaWith([MUTUAL])
    expect((await open({ kafkaUser: 'typo' })).listener?.problem?.message).toContain(
      'Secret typo of user typo does not',
    )
    expect((await open({ kafkaUser: 'app' })).listener?.problem?.message).toContain('fits no listener')
  })

  it('reads no Secret if credentials are configured, and picks the port that matches them', async () => {
    const sasl = { mechanism: 'scram-sha-512', username: 'app', password: 'own' } as const
    const { listener, command, secretsRead } = await open({ tls: { ca: 'OWN', cert: null }, sasl })
    expect(listener).toMatchObject({ tls: { ca: null }, sasl: null, problem: null })
    expect(command).toMatch(/get secret shop-cluster-ca-cert u-app .*svc:9094 --list$/)
    expect(secretsRead()).toEqual([])
  })

  it('adds no TLS settings for a configured bootstrap address that matches no listener', async () => {
    expect((await open({ bootstrap: ['proxy.example:9093'] })).listener).toMatchObject({ tls: null, problem: null })
  })

  it("connects to the client port, not to Strimzi's internal ports, if kdr may not read the Kafka resource", async () => {
    forbidden = /^kafka/
    const { listener, nodes } = await open({ tls: { ca: 'OWN', cert: null } })
    expect(listener?.problem).toBeNull()
    expect(nodes[0]?.addresses[0]).toBe(`${BROKER}:9092`)
  })

  it('makes kdr doctor print a Role for exactly the Secrets that kdr may not read', async () => {
    forbidden = /^secrets/
    const [finding] = await checkDeclaredLogin((await open({ kafkaUser: 'kdr' })).platform, soon())
    expect(finding).toMatchObject({ result: 'FAIL', required: true })
    expect(finding?.fix).toMatch(
      /name: kdr-secrets\n.*resourceNames: \["kdr", "shop-cluster-ca-cert"\]\n +verbs: \["get"\]/s,
    )
  })

  it('makes kdr doctor name the Secrets that kdr reads, in a message that survives redaction', async () => {
    const [finding] = await checkDeclaredLogin((await open({ kafkaUser: 'kdr' })).platform, soon())
    expect(createRedactor([])(spellCommands(finding?.detail ?? ''))).toBe(
      'kdr reads Secret kdr and Secret shop-cluster-ca-cert',
    )
  })

  it('uses the port of the chosen listener also in the address of a broker that currently has no pod', async () => {
    const { metadata, spec } = strimziPod('shop', 'broker')
    const labels = { ...metadata.labels, 'strimzi.io/controller-name': 'shop-broker' }
    const claim = { metadata: { name: 'data-0-shop-broker-0', labels } }
    const podSet = {
      metadata: { name: 'shop-broker', labels },
      spec: { pods: [{ metadata: { ...metadata, labels }, spec }] },
    }
    objects = { ...objects, pods: [], persistentvolumeclaims: [claim], strimzipodsets: [podSet] }
    const { nodes, listener } = await open({ kafkaUser: 'kdr' })
    expect(nodes.map(({ addresses }) => addresses[0])).toEqual([`${BROKER}:9093`])
    expect(listener?.tls?.cert).toBe('CERT')
  })

  it('refuses a namespace with two Kafka clusters, unless a selector chooses one', async () => {
    objects['pods'] = [strimziPod('shop', 'broker'), strimziPod('logs', 'broker'), strimziPod('logs', 'controller')]
    await expect(open()).rejects.toThrow('several Kafkas: logs, shop')
    const { nodes } = await open({}, { broker: 'strimzi.io/cluster=shop' })
    expect(nodes.map(({ name }) => name)).toEqual(['shop-broker-0'])
  })

  it('picks up a Kafka resource and its Secrets that are created after kdr has started, and also a CA that is replaced later', async () => {
    const later = objects
    objects = {}
    const { platform } = await open({ kafkaUser: 'kdr' })
    const dialled: string[] = []
    const dial = (host: string, port: number) => {
      dialled.push(`${host}:${port}`)
      return new PassThrough().destroy(new Error('down'))
    }
    const { listener } = platform
    const kafka = openKafka({
      bootstrap: [],
      clientId: 'kdr',
      tls: null,
      sasl: null,
      requestTimeout: 5000,
      dial,
      listener,
    })
    const failLater = async () => {
      const now = performance.now()
      vi.spyOn(performance, 'now').mockReturnValue(now + 60_000)
      await expect(kafka.metadata(soon())).rejects.toMatchObject({ code: 'no-broker-answered' })
    }
    objects = { ...later, pods: [] }
    await failLater()
    expect(dialled).toContain('shop-kafka-bootstrap.kafka.svc:9093')
    objects['secrets/shop-cluster-ca-cert'] = secret({ 'ca.crt': 'REBUILT' })
    await failLater()
    expect(listener?.current()?.tls).toEqual({ ca: 'REBUILT', cert: 'CERT', key: 'KEY' })
  })
})

describe('finding the listener and credentials of a Bitnami chart', () => {
  const configure = (protocol: string, mechanisms: string) => {
    const lines = [
      'listeners=CLIENT://:9092,INTERNAL://:9094',
      `listener.security.protocol.map=INTERNAL:SASL_PLAINTEXT,CLIENT:${protocol}`,
      `sasl.enabled.mechanisms=${mechanisms}`,
    ]
    objects['configmaps/shop-configuration'] = { data: { 'server.properties': lines.join('\n') } }
  }
  beforeEach(() => {
    const labels = { 'app.kubernetes.io/name': 'kafka', 'app.kubernetes.io/component': 'controller-eligible' }
    const spec = {
      subdomain: 'shop-headless',
      initContainers: [{ name: 'prepare', env: [{ name: 'KAFKA_CLIENT_USERS', value: 'user1,ops' }] }],
      containers: [{ name: 'kafka', image: 'bitnami/kafka', ports: [{ name: 'client', containerPort: 9092 }] }],
      volumes: [
        { name: 'kafka-configmaps', configMap: { name: 'shop-configuration' } },
        { name: 'kafka-sasl', projected: { sources: [{ secret: { name: 'shop-user-passwords' } }] } },
        { name: 'kafka-certs', projected: { sources: [{ secret: { name: 'shop-tls' } }] } },
      ],
    }
    objects = {
      pods: [{ metadata: { name: 'shop-controller-0', labels }, spec }],
      'secrets/shop-user-passwords': secret({ 'client-passwords': 'first-one,second-one' }),
      'secrets/shop-tls': secret({ 'ca.crt': 'CA' }),
    }
    configure('SASL_PLAINTEXT', 'PLAIN,SCRAM-SHA-256')
  })

  it('lists the users if none is given, and reads no Secret', async () => {
    const { listener, secretsRead } = await open()
    expect(listener?.problem?.hint).toMatch(/users: user1, ops$/)
    expect(secretsRead()).toEqual([])
  })

  it("picks the given user's password from the Secret, also in a printed command", async () => {
    const { listener, command } = await open({ kafkaUser: 'ops' })
    expect(listener).toMatchObject({ tls: null, sasl: { mechanism: 'plain', password: 'second-one' }, problem: null })
    expect(createRedactor([])(command)).toBe(command)
    const input = 'required username="ops" password="first-one,second-one";\n'
    const filter = command.split(' | ')[1] ?? ''
    expect(execFileSync('sh', ['-c', filter], { input }).toString()).toBe(input.replace('first-one,', ''))
  })

  it('uses the security protocol and SASL mechanism from the ConfigMap', async () => {
    configure('SASL_SSL', 'SCRAM-SHA-256')
    const { listener } = await open({ kafkaUser: 'user1' })
    expect(listener).toMatchObject({ tls: { ca: 'CA' }, sasl: { mechanism: 'scram-sha-256', password: 'first-one' } })
  })

  it('needs no user for a PLAINTEXT listener', async () => {
    configure('PLAINTEXT', 'PLAIN')
    expect((await open()).listener).toMatchObject({ tls: null, sasl: null, problem: null })
  })
})

it('kdr reads no Secrets, ConfigMaps or Kafka resources if the brokers belong to neither Strimzi nor Bitnami', async () => {
  objects = {
    pods: [{ metadata: { name: 'kafka-0', labels: { app: 'kafka' } }, spec: { containers: [{ name: 'k' }] } }],
  }
  expect((await open()).listener).toBeNull()
  expect(requested.join()).not.toMatch(/secrets|kafkas|configmaps/)
})

it('the Kafka client finds the broker pods on a later attempt if the first listing of pods failed', async () => {
  objects = { pods: [{ metadata: { name: 'late', labels: { app: 'kafka' } }, spec: { containers: [{ name: 'k' }] } }] }
  const kubeconfig = join(folder, 'config')
  const { members, listener } = openKubernetes({
    cluster: 'a',
    namespace: 'kafka',
    kubeconfig,
    context: null,
    env: {},
    selectors: {},
  })
  await expect(members(AbortSignal.abort())).rejects.toThrow()
  const dial = () => new PassThrough().destroy(new Error('down'))
  const kafka = openKafka({
    bootstrap: [],
    clientId: 'kdr',
    tls: null,
    sasl: null,
    requestTimeout: 5000,
    dial,
    listener,
  })
  await vi.waitFor(() => expect(kafka.metadata(soon())).rejects.toThrow('late:9092'), { timeout: 5000 })
})

it('the login script for a Kafka tool moves the credentials from stdin into a temporary file, and deletes that file afterwards', () => {
  const temporary = mkdtempSync(join(folder, 'tmp-'))
  const script = `tool() { cat "$2"; echo "$3"; cat; }; ${buildLoginScript('tool', '--command-config', true)}`
  const options = { input: 'a="1\\n2"\nb=2\n\nrecord\n', env: { ...process.env, TMPDIR: temporary } }
  expect(execFileSync('sh', ['-c', script, 'sh', 'an arg'], options).toString()).toBe(
    'a="1\\n2"\nb=2\nan arg\nrecord\n',
  )
  expect(readdirSync(temporary)).toEqual([])
})

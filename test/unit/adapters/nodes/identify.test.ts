// What a container is, by the evidence that images and deployments in the wild give.
import { describe, expect, it } from 'vitest'
import {
  findServerProcess,
  readCommandEvidence,
  readServerSettings,
} from '../../../../src/adapters/nodes/command-evidence.ts'
import {
  findConfiguredNodeId,
  listNodeAddresses,
  listNodeDataPaths,
} from '../../../../src/adapters/nodes/environment.ts'
import { identifyNode, type NodeEvidence } from '../../../../src/adapters/nodes/identify.ts'
import { identifyNeighbours, type NodeCandidate } from '../../../../src/adapters/nodes/neighbours.ts'
import { findLoggedSettings, pickNodeSettings } from '../../../../src/adapters/nodes/properties.ts'
import { toSavedNode } from '../../../../src/adapters/nodes/saved-node.ts'

type Texts = Readonly<Record<string, string>>

const toMap = (texts: Texts = {}) => new Map(Object.entries(texts))
const makeSource = (by: string, texts: Texts) => ({
  by,
  roles: ['broker'] as const,
  settings: pickNodeSettings(toMap(texts)),
})
const makeProcess = (texts: Texts) => ({ ...makeSource('process', texts), program: 'kafka' as const, isComplete: true })
const makeReader =
  (files: Texts, isStock = false) =>
  async (path: string) =>
    files[path] === undefined ? null : { text: files[path], isStock }

const summarize = (evidence: Partial<NodeEvidence>): string => {
  const { roles, env } = identifyNode({ variables: toMap(), host: 'own', ...evidence })
  return [
    roles,
    findConfiguredNodeId(env, roles)?.id,
    listNodeAddresses(env, roles, 'own'),
    listNodeDataPaths(env, roles).configured,
  ]
    .join(' ')
    .trim()
}

const FILE =
  'process.roles=broker,\\\n  controller\nnode.id=1\nlisteners=A://:19092\nlog.dirs=data\nssl.key.password=hunter2'

describe('the precedence of sources when identifying a node', () => {
  const sources = Object.entries({
    process: makeProcess({ 'process.roles': 'broker', 'node.id': '1' }),
    disk: makeSource('disk', { 'node.id': '2' }),
    addresses: makeSource('addresses', { 'node.id': '3' }),
    saved: makeSource('saved', { 'node.id': '4' }),
    variables: toMap({ KAFKA_CFG_PROCESS_ROLES: 'broker', KAFKA_CFG_NODE_ID: '5' }),
  })

  it.each(sources.map(([name], at) => [name, at] as const))(
    'prefers the source "%s" to all sources of lower rank',
    (_, at) => expect(summarize(Object.fromEntries(sources.slice(at)))).toContain(`broker ${at + 1} `),
  )

  it("prefers the roles in kdr's configuration to every other source", () =>
    expect(summarize({ ...Object.fromEntries(sources), configuredRoles: ['service'] })).toBe('service'))

  it('ignores an environment variable that the running server did not use', () =>
    expect(
      summarize({
        process: makeProcess({ 'zookeeper.connect': 'zk', port: '9000' }),
        variables: toMap({ KAFKA_LOG_DIRS: '/unused' }),
      }),
    ).toBe('broker  own:9000 /tmp/kafka-logs'))

  it("keeps a log directory that kdr saved earlier, even if only the node's other log directory is found on disk", () =>
    expect(
      summarize({
        disk: makeSource('disk', { 'log.dirs': '/a' }),
        saved: makeSource('saved', { 'log.dirs': '/a,/b' }),
      }),
    ).toContain('/a,/b'))

  it("reports a node's role as uncertain if no source of settings names it", () =>
    expect(identifyNode({ variables: toMap(), process: { ...makeProcess({}), isComplete: false } })).toMatchObject({
      roles: ['service'],
      doubt: expect.any(String),
    }))
})

describe('identifying a node from its running process', () => {
  it.each(['/usr/bin/java -cp libs kafka.Kafka conf/s', '/opt/kafka/kafka.Kafka start --config /opt/conf/s -Dx=y'])(
    'reads the properties file and overrides, without secrets, of the command %s',
    async (line) => {
      const server = findServerProcess([
        { args: `${line} --override node.id=7 --override a.password=hunter2`.split(' '), folder: '/opt' },
      ])
      const process = server && (await readServerSettings(server, makeReader({ '/opt/conf/s': FILE }), 'its process'))
      expect(summarize({ process })).toBe('broker,controller 7 own:19092 /opt/data')
      expect([process?.by, ...(process?.settings ?? [])].join()).not.toContain('hunter2')
    },
  )

  it.each(['grep kafka.Kafka /log', 'java kafka.tools.StorageTool format', '/opt/kafka/kafka.Kafka setup --dir /etc'])(
    'does not mistake this command for a Kafka server: %s',
    (line) => expect(findServerProcess([{ args: line.split(' '), folder: '/' }])).toBeNull(),
  )

  it("replaces a container's temporary IP address with its host name in the advertised listeners", () =>
    expect(
      summarize({
        process: makeProcess({
          'zookeeper.connect': 'zk',
          listeners: 'A://172.18.0.3:1,B://:2',
          'advertised.listeners': 'A://172.18.0.3:1,B://10.0.0.9:2',
        }),
      }),
    ).toContain('own:1,10.0.0.9:2'))

  it("saves a node's setting for a later recovery only if it cannot be derived from the container's environment variables", () => {
    const variables = toMap({ KAFKA_PROCESS_ROLES: 'broker', KAFKA_LISTENERS: 'A://k:1' })
    const save = (folder: string) =>
      toSavedNode(
        'k',
        identifyNode({ variables, process: makeProcess({ ...Object.fromEntries(variables), 'log.dirs': folder }) }),
        variables,
      )
    expect(save('/var/lib/kafka/data')).toBeNull()
    expect(save('/own')?.settings).toEqual({ KAFKA_LOG_DIRS: '/own' })
  })

  it('reads the settings that a server logged, but not a truncated list or one logged by a tool', () => {
    const list = [
      '[1] INFO KafkaConfig values:',
      '\tlog.dirs = null',
      '\tprocess.roles = [broker, controller]',
      ' (kafka.server.KafkaConfig)',
    ]
    const start = '[0] INFO [ControllerServer id=1] Starting controller'
    expect(findLoggedSettings([start, ...list])).toEqual(toMap({ KAFKA_PROCESS_ROLES: 'broker,controller' }))
    expect([list, [start, ...list.slice(0, -1)]].map(findLoggedSettings)).toEqual([null, null])
  })
})

describe('identifying a stopped container from its start command', () => {
  const follow = (script: string, isStock = false, command: readonly string[] = []) =>
    readCommandEvidence(
      { entrypoint: ['start.sh'], command, variables: toMap({ N: '7' }), folder: '/' },
      makeReader({ '/usr/bin/start.sh': script, '/s': FILE }, isStock),
      true,
    )

  it.each([
    [
      'kafka-storage.sh format -c /s && exec kafka-server-start.sh /s --override node.id=$N',
      'broker,controller 7 own:19092 /data',
    ],
    ['KAFKA_NODE_ID=$N KAFKA_PROCESS_ROLES=broker exec run', 'broker 7 own:9092'],
    [
      'cat > /t <<EOF\nprocess.roles=broker\nnode.id=$N\nlisteners=A://k:1\nlog.dirs=/d\nEOF\nkafka-server-start /t',
      'broker 7 k:1 /d',
    ],
    ['kafka-server-start /s --override log.dirs=/$(hostname)', 'broker,controller 1 own:19092'],
  ])("derives the node's settings from the script %s", async (script, expected) =>
    expect(summarize(await follow(script))).toBe(expected),
  )

  it("counts a container whose script may start Kafka as a broker only if its properties file differs from the image's default", async () => {
    const script = 'case $1 in\nstart)\nexec kafka-server-start.sh /s;;\nesac\nexec "$@"'
    expect(summarize(await follow(script, true, ['watch-topic']))).toBe('service')
    expect(summarize(await follow(script, false, ['start']))).toContain('broker')
    expect(await follow(script, false, ['sh', '-c', 'kafka-topics.sh --list'])).toEqual({ isTool: true })
  })

  it.each(['/etc/confluent/docker/run', '/opt/go', 'kafka-up'])(
    'does not mistake a container for an idle tool if it sleeps before running %s',
    async (program) => expect((await follow(`sleep 5; ${program}`)).isTool).toBe(false),
  )
})

describe('identifying nodes from the other services of the deployment', () => {
  const make = (name: string, variables: Texts = {}, more: Partial<NodeCandidate> = {}): NodeCandidate => ({
    name,
    hosts: [name],
    launch: name,
    mounts: [],
    isTool: false,
    runsNoServer: false,
    evidence: { variables: toMap(variables) },
    ...more,
  })
  const listRoles = (...all: NodeCandidate[]) => identifyNeighbours(all).map(({ roles }) => roles.join())
  const BROKER = {
    KAFKA_BROKER_ID: '1',
    KAFKA_ZOOKEEPER_CONNECT: 'zk:2181/root',
    KAFKA_ADVERTISED_LISTENERS: 'A://kafka:9092',
  }
  const broker = make('kafka', BROKER)

  it("identifies ZooKeeper by a broker's connect string, unless that address may be a proxy", () => {
    expect(listRoles(broker, make('zk'))[1]).toBe('zookeeper')
    expect(listRoles(broker, make('zk'), make('real', { ZOO_MY_ID: '1' }))[1]).toBe('service')
  })

  it('identifies a controller by the list of quorum voters', () =>
    expect(
      listRoles(
        make('kafka', {
          NODE_ROLE: 'combined',
          KAFKA_CONTROLLER_QUORUM_VOTERS: '1@kafka:9093',
          KAFKA_LISTENERS: 'PLAINTEXT://:9092,CONTROLLER://:9093',
        }),
      ),
    ).toEqual(['broker,controller']))

  it.each([
    make('init', BROKER, { isTool: true }),
    make('exporter', BROKER),
    make('ui', { KAFKA_ZOOKEEPER_CONNECT: 'zk:2181' }),
  ])("does not count a service as a node if it only shares a broker's variables: $name", (other) =>
    expect(listRoles(broker, other)).toEqual(['broker', 'service']),
  )

  it("does not count a service as a node if it only has a copy of a broker's data", () => {
    const evidence = { variables: toMap(), disk: makeSource('disk', { 'node.id': '1', 'log.dirs': '/copy' }) }
    expect(listRoles(broker, make('backup', {}, { evidence, mounts: [{ path: '/copy', source: 'copy' }] }))[1]).toBe(
      'service',
    )
  })

  it('counts a service without an id or listeners as a broker if a running broker has the same environment variables', () => {
    const own = { KAFKA_ZOOKEEPER_CONNECT: 'zk' }
    const evidence = { variables: toMap(own), process: makeProcess(own) }
    expect(listRoles(make('a', {}, { evidence }), make('b', own))).toEqual(['broker', 'broker'])
  })

  it('counts a service with broker settings and its own data volume as a broker, whatever its command and id', () =>
    expect(
      listRoles(broker, make('held', BROKER, { isTool: true, mounts: [{ path: '/var/lib/kafka', source: 'own' }] }))[1],
    ).toBe('broker'))
})

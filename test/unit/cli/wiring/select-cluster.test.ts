// Without a configuration, kdr uses the Kafka that this machine can reach, and never guesses among several.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { Invocation } from '../../../../src/cli/invocation.ts'
import { type LabLookup, withClusterOfRun } from '../../../../src/cli/wiring/cluster-names.ts'
import { selectCluster } from '../../../../src/cli/wiring/select-cluster.ts'
import { findClosedAddress } from '../../../helpers/closed-address.ts'
import { createFakeMachine, type FakeMachine, renderKubeconfig } from '../../../helpers/fake-machine.ts'
import { createKeyFiles } from '../../../helpers/key-files.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

let around: FakeMachine
let told: string[]
beforeEach(() => {
  around = createFakeMachine()
  told = []
})
afterEach(() => around.close())

const BROKER = ['KAFKA_BROKER_ID=1', 'KAFKA_ZOOKEEPER_CONNECT=zk:2181']
const KAFKA = { app: 'kafka' }
const labs = (...names: readonly string[]): LabLookup => ({
  list: () => names,
  find: (name) => ({
    settings:
      name === 'boxes'
        ? { kind: 'docker', project: 'kdr-boxes', host: null, context: null, files: [] }
        : { kind: 'process', state: '/lab.json' },
    bootstrap: [],
    zookeeper: [],
  }),
})

const find = (
  options: Readonly<Record<string, string>> = {},
  {
    half = 'read' as 'read' | 'write',
    has = labs(),
    cluster = undefined as string | undefined,
    timeout = undefined as number | undefined,
  } = {},
) => {
  const terminal = { registerSecrets: () => {}, err: (line: string) => told.push(line), quiet: false }
  const interruption = { signal: NO_ABORT }
  return selectCluster(
    {
      args: [],
      options,
      globals: { cluster, timeout },
      env: around.env,
      terminal,
      interruption,
    } as unknown as Invocation,
    has,
    half,
  )
}

describe('the discovery of a single Kafka cluster', () => {
  it('selects the cluster in the current Kubernetes context and says so, after listing only pods and StatefulSets', async () => {
    await around.kubernetes([
      ['shop', { app: 'web' }],
      ['events', KAFKA],
    ])
    expect(await find()).toMatchObject({
      name: 'production/events',
      flags: ['--context', 'production', '--namespace', 'events'],
      settings: { platform: { kind: 'kubernetes', context: 'production', namespace: 'events' } },
    })
    expect(told).toEqual([expect.stringContaining('production/events, the only Kafka that it found')])
    expect(around.requests.every(({ path }) => /\/(pods|statefulsets)$/.test(path))).toBe(true)
  })

  it('selects the cluster in the Docker engine, and ignores containers without Kafka', async () => {
    await around.docker([
      ['shop', ['PORT=80']],
      ['streams', BROKER],
    ])
    expect(await find()).toMatchObject({
      name: 'streams',
      settings: { platform: { kind: 'docker', project: 'streams' } },
    })
  })

  it('requires the operator to name the discovered cluster if the command would change it', async () => {
    await around.docker([['streams', BROKER]])
    await expect(find({}, { half: 'write' })).rejects.toMatchObject({
      code: 'no-cluster',
      exit: 'usage',
      hint: expect.stringContaining('--project streams'),
    })
    expect(await find({ project: 'streams' }, { half: 'write' })).toMatchObject({ name: 'streams' })
    expect(await find({}, { half: 'write', cluster: 'streams' })).toMatchObject({ name: 'streams' })
  })

  it('finds the cluster in the only namespace that kdr may read', async () => {
    await around.kubernetes([['events', KAFKA]], { only: 'events' })
    expect(await find()).toMatchObject({ name: 'production/events' })
  })
})

it('kdr lists the clusters with the flags that select them if it discovers several, and lists a lab cluster in Docker only once', async () => {
  await around.kubernetes([['events', KAFKA]])
  await around.docker([
    ['streams', BROKER],
    ['kdr-boxes', BROKER],
  ])
  const refused = await find({}, { has: labs('boxes') }).catch((error: unknown) => error)
  expect(refused).toMatchObject({ code: 'no-cluster', exit: 'usage' })
  const { lines } = refused as { readonly lines: readonly string[] }
  expect(lines.slice(1).map((line) => line.trim().split(/ {2,}/))).toEqual([
    ['boxes', 'lab', '--cluster boxes'],
    ['production/events', 'Kubernetes, 1 Kafka pod', '--context production --namespace events'],
    ['streams', 'Docker, 1 Kafka container', '--project streams'],
  ])
})

describe('a discovery that finds no Kafka cluster', () => {
  it('says where kdr looked', async () => {
    await expect(find()).rejects.toMatchObject({
      code: 'no-cluster',
      lines: [
        expect.stringContaining('there is no configuration and no lab'),
        'Kubernetes: no kubeconfig',
        expect.stringMatching(/^Docker: no engine at unix:/),
      ],
    })
  })

  it('says that the API server refuses connections, or does not answer', async () => {
    writeFileSync(
      join(around.home, 'kubeconfig'),
      renderKubeconfig('production', `http://${await findClosedAddress()}`),
    )
    await expect(find()).rejects.toThrow(/context production: the API server http:\S+ does not answer \(ECONNREFUSED\)/)
    await around.kubernetes([], { silent: true })
    await expect(find()).rejects.toThrow(/context production: no answer within 1 s/)
  })
})

describe('a platform that needs more than a second', () => {
  it.each([
    ['--namespace', 'production/events', () => around.kubernetes([['events', KAFKA]], { delay: 1200 })],
    ['--project', 'streams', () => around.docker([['streams', BROKER]], { delay: 1200 })],
  ])('gets the advice %s, and is found with --timeout', async (flag, name, start) => {
    await start()
    await expect(find()).rejects.toMatchObject({
      code: 'no-cluster',
      hint: `search longer with --timeout 30s, or name the cluster with ${flag} NAME, which needs no search`,
    })
    expect(await find({}, { timeout: 30_000 })).toMatchObject({ name })
  })
})

it('selects the only lab even if the Kubernetes API server does not answer', async () => {
  await around.kubernetes([], { silent: true })
  expect(await find({}, { has: labs('lab'), half: 'write' })).toMatchObject({ name: 'lab', kind: 'lab' })
  expect(told).toEqual([
    expect.stringMatching(/the lab lab\. It could not search everything: Kubernetes, context production/),
  ])
})

describe('the flags that select a cluster', () => {
  it.each([
    [{ project: 'a', namespace: 'b' }, '--project and --namespace cannot be used together'],
    [{ project: 'a', context: 'b' }, '--project and --context cannot be used together'],
    [{ namespace: '' }, '--namespace is empty'],
    [{ namespace: 'Kafka_1' }, 'is not the name of a namespace'],
    [{ namespace: 'kafka', bootstrap: 'nowhere' }, 'is not a list of host:port'],
  ])('are refused before any request if they are %j', async (options, says) => {
    await around.kubernetes([['kafka', KAFKA]])
    await expect(find(options)).rejects.toMatchObject({ exit: 'usage', message: expect.stringContaining(says) })
    expect(around.requests).toEqual([])
  })

  it('cannot be combined with --cluster', () =>
    expect(find({ namespace: 'kafka' }, { cluster: 'prod' })).rejects.toThrow('--namespace and --cluster'))

  it('use the current context without a search if only --namespace is given', async () => {
    await around.kubernetes([])
    expect(await find({ namespace: 'kafka' }, { half: 'write' })).toMatchObject({
      name: 'production/kafka',
      kind: 'found',
    })
    expect(await find({ namespace: 'kafka', bootstrap: 'kafka-1:9093' })).toMatchObject({
      settings: { bootstrap: ['kafka-1:9093'], platform: { kind: 'kubernetes' } },
      flags: ['--context', 'production', '--namespace', 'kafka', '--bootstrap', 'kafka-1:9093'],
    })
    expect(around.requests).toEqual([])
  })

  it('let kdr find the namespace if only --context is given, but a command that changes the cluster also needs --namespace', async () => {
    await around.kubernetes([['events', KAFKA]])
    expect(await find({ context: 'production' })).toMatchObject({ name: 'production/events' })
    await expect(find({ context: 'production' }, { half: 'write' })).rejects.toMatchObject({
      hint: expect.stringContaining('--namespace events'),
    })
    await expect(find({ context: 'gone' })).rejects.toThrow(/no context gone/)
  })

  it('take precedence over the configuration, which takes precedence over discovery', async () => {
    await around.kubernetes([['events', KAFKA]])
    mkdirSync(join(around.home, 'kdr'))
    writeFileSync(
      join(around.home, 'kdr', 'config.yaml'),
      'default: prod\nclusters: { prod: { kafka: { bootstrap: a:1 } } }\n',
    )
    expect(await find()).toMatchObject({ name: 'prod', kind: 'config' })
    expect(await find({ project: 'streams' })).toMatchObject({ name: 'streams' })
  })
})

describe('--bootstrap', () => {
  it('needs no configuration', async () => {
    expect(await find({ bootstrap: 'a:9092,b:9092' })).toMatchObject({
      name: 'a:9092',
      settings: { platform: { kind: 'none' }, bootstrap: ['a:9092', 'b:9092'], tls: null },
      flags: ['--bootstrap', 'a:9092,b:9092'],
    })
    await expect(find({ bootstrap: 'nowhere' })).rejects.toThrow('is not a list of host:port')
  })

  it('uses TLS if the address has the protocol SSL, and never a plain connection instead', async () => {
    expect(await find({ bootstrap: 'SSL://a:9093' })).toMatchObject({
      name: 'a:9093',
      settings: { tls: { ca: null, cert: null, key: null } },
    })
    await expect(find({ bootstrap: 'SASL_SSL://a:9093' })).rejects.toMatchObject({
      exit: 'usage',
      message: expect.stringContaining('needs a login'),
    })
  })
})

describe('--command-config', () => {
  const LOGIN = 'sasl.jaas.config=x.PlainLoginModule required username="kdr" password="pa55word";'
  const write = (...lines: readonly string[]): string => {
    const path = join(around.home, 'client.properties')
    writeFileSync(path, ['security.protocol=SASL_SSL', 'sasl.mechanism=PLAIN', LOGIN, ...lines].join('\n'))
    return path
  }
  const sasl = { mechanism: 'plain', username: 'kdr', password: 'pa55word' }

  it('provides the login for a cluster that is selected by flags or by name', async () => {
    const commandConfig = write()
    expect(await find({ bootstrap: 'a:9093', commandConfig })).toMatchObject({
      settings: { bootstrap: ['a:9093'], sasl, tls: { ca: null } },
      flags: ['--bootstrap', 'a:9093', '--command-config', commandConfig],
    })
    expect(await find({ project: 'streams', commandConfig })).toMatchObject({
      settings: { platform: { kind: 'docker' }, sasl },
    })
    expect(await find({ commandConfig }, { has: labs('lab'), cluster: 'lab' })).toMatchObject({
      kind: 'lab',
      settings: { sasl, commandConfig },
      flags: ['--cluster', 'lab', '--command-config', commandConfig],
    })
  })

  it('selects the cluster by bootstrap.servers if no flag or configuration selects one', async () => {
    const commandConfig = write('bootstrap.servers=a:9093,b:9093')
    expect(await find({ commandConfig })).toMatchObject({
      name: 'a:9093',
      settings: { bootstrap: ['a:9093', 'b:9093'], sasl },
      flags: ['--command-config', commandConfig],
    })
    expect(await find({ commandConfig, bootstrap: 'c:9093' })).toMatchObject({ name: 'c:9093' })
    mkdirSync(join(around.home, 'kdr'))
    writeFileSync(join(around.home, 'kdr', 'config.yaml'), 'clusters: { prod: { kafka: { bootstrap: c:9093 } } }\n')
    await expect(find({ commandConfig })).rejects.toMatchObject({
      exit: 'usage',
      hint: expect.stringContaining('--cluster prod or --bootstrap a:9093,b:9093'),
    })
    expect(await find({ commandConfig }, { cluster: 'prod' })).toMatchObject({
      name: 'prod',
      settings: { bootstrap: ['c:9093'], sasl },
    })
  })

  it('is refused if its security protocol differs from that of the address, or if the file is missing', async () => {
    const commandConfig = write()
    await expect(find({ bootstrap: 'SSL://a:9093', commandConfig })).rejects.toThrow(
      /names SSL, but security.protocol in \S+ is SASL_SSL/,
    )
    await expect(find({ commandConfig: ' ' })).rejects.toThrow('--command-config is empty')
    await expect(find({ commandConfig: join(around.home, 'gone') })).rejects.toMatchObject({
      code: 'bad-client-config',
      exit: 'usage',
    })
  })
})

describe('--kafka-user', () => {
  it('is among the flags of every command that kdr prints', async () => {
    expect(await find({ context: 'production', namespace: 'events', kafkaUser: 'kdr' })).toMatchObject({
      flags: ['--context', 'production', '--namespace', 'events', '--kafka-user', 'kdr'],
      settings: { kafkaUser: 'kdr' },
    })
  })

  it('reloads a configured CA certificate that is renewed on disk', async () => {
    const keys = createKeyFiles(around.home)
    keys.sign('renewed', 'renewed', 'basicConstraints=CA:TRUE')
    const ca = keys.write('ca.crt', keys.read('root.pem'))
    const prod = { platform: { kubernetes: { namespace: 'events' } }, kafka: { tls: { ca } } }
    mkdirSync(join(around.home, 'kdr'))
    writeFileSync(join(around.home, 'kdr', 'config.yaml'), JSON.stringify({ clusters: { prod } }))
    const { settings } = await find({ kafkaUser: 'kdr' }, { cluster: 'prod' })

    keys.write('ca.crt', keys.read('renewed.pem'))
    await setImmediate()
    expect(String(settings.tls?.ca)).toContain(keys.read('renewed.pem').trim())
  })

  it.each([
    [{ bootstrap: 'kafka-1:9092', kafkaUser: 'kdr' }, 'needs a cluster on Kubernetes'],
    [{ namespace: 'events', kafkaUser: '' }, 'is not the name of a user'],
    [{ namespace: 'events', kafkaUser: 'kdr', commandConfig: '/c' }, 'cannot be used together'],
  ])('refuses to select a cluster with the options %j', (options, why) => expect(find(options)).rejects.toThrow(why))
})

describe('a resumed run', () => {
  const resumed = (options: Readonly<Record<string, string>>, clusterFlags: readonly string[] | undefined) => {
    const { options: all, globals } = withClusterOfRun({ options, globals: {} } as unknown as Invocation, {
      cluster: 'production/events',
      clusterFlags,
    })
    return { ...all, ...globals }
  }
  it('finds its cluster by the flags in its journal', () => {
    expect(resumed({}, ['--context', 'production', '--namespace', 'events', '--command-config', '/c'])).toEqual({
      context: 'production',
      namespace: 'events',
      commandConfig: '/c',
    })
    expect(resumed({ commandConfig: '/new' }, ['--cluster', 'lab', '--command-config', '/c'])).toEqual({
      cluster: 'lab',
      commandConfig: '/new',
    })
    expect(resumed({}, undefined)).toEqual({ cluster: 'production/events' })
  })

  it('keeps its Kafka user, unless another login is given', () => {
    const flags = ['--namespace', 'events', '--kafka-user', 'kdr']
    expect(resumed({}, flags)).toEqual({ namespace: 'events', kafkaUser: 'kdr' })
    expect(resumed({ commandConfig: '/c' }, flags)).toEqual({ namespace: 'events', commandConfig: '/c' })
  })

  it('refuses flags that select another cluster', () => {
    expect(() => resumed({ namespace: 'other' }, ['--context', 'production', '--namespace', 'events'])).toThrow(
      'the run works on production/events, not on --namespace other',
    )
    expect(() => resumed({ namespace: 'other' }, undefined)).toThrow('not on --namespace other')
  })
})

it('accepts the name of a discovered cluster, or a bootstrap address, as --cluster', async () => {
  await around.kubernetes([])
  expect(await find({}, { cluster: 'production/events', half: 'write' })).toMatchObject({
    settings: { platform: { namespace: 'events' } },
  })
  expect(await find({}, { cluster: 'kafka-1:9092' })).toMatchObject({
    settings: { bootstrap: ['kafka-1:9092'], platform: { kind: 'none' } },
  })
  await expect(find({}, { cluster: 'other/events' })).rejects.toMatchObject({ code: 'cluster-not-found' })
})

// Logins outlast their tokens, tickets and sessions on a real broker, and a mistake in one names its setting.
import { cpSync, existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openKafka } from '../../src/adapters/kafka/open-kafka.ts'
import { openNoPlatform } from '../../src/cli/wiring/no-platform.ts'
import { compact } from '../../src/collections.ts'
import type { KeyFiles } from '../helpers/key-files.ts'
import { scramLogin } from '../lab/client-forms.ts'
import { keytabLogin, oauthLogin } from '../lab/login-forms.ts'
import {
  findKerberosObstacle,
  KERBEROS_MODULE,
  kerberosEnv,
  tokenOutages,
  tokenRequests,
  withKdc,
  withTokenServer,
} from '../lab/login-servers.ts'
import { type SecuredNode, startSecuredNode } from '../lab/secured-node.ts'
import { expectExit, RESTORE_GRANTS } from '../real/kdr-run.ts'
import { openTestProducer, type TestProducer } from '../real/test-producer.ts'
import { newDeadline, waitForValue, waitUntil } from '../real/waiting.ts'

const NO_KERBEROS = findKerberosObstacle() !== null
/** Each record is a batch of 100 KB, which a restore does not merge with others. */
const VALUES = Array.from({ length: 125 }, (_, at) => String(at).padEnd(100_000, '.'))

let node: SecuredNode
let kafka: ReturnType<typeof openKafka>
let producer: TestProducer
let store: readonly string[]

beforeAll(async () => {
  node = await startSecuredNode(compact([withTokenServer, !NO_KERBEROS && withKdc]))
  const bootstrap = [node.address('ADMIN')]
  const { dial } = openNoPlatform('secured', bootstrap)
  kafka = openKafka({ bootstrap, clientId: 'kdr-test', tls: null, sasl: null, dial, requestTimeout: 20_000 })
  await kafka.createTopics([{ name: 'orders', partitions: 1, replicationFactor: 1, configs: {} }], newDeadline())
  producer = await waitUntil('the broker gives a producer id', () => openTestProducer(kafka))
  await waitUntil('the topic has a leader', async () => (await producer.count('orders')) === 0)
  for (const value of VALUES) await producer.writeValues('orders', [value])
  store = ['--store', node.keys.file('store')]
  expectExit(await node.sandbox.kdr(['backup', 'create', '--bootstrap', ...bootstrap, ...store, '--timeout', '60s']), 0)
})
afterAll(async () => {
  await kafka?.close()
  await node?.stop()
})

const asProperties = (name: string, listener: string, lines: readonly string[], protocol = node.protocol(listener)) => [
  ...['--bootstrap', node.address(listener), '--command-config'],
  node.keys.write(`${name}.properties`, [`security.protocol=${protocol}`, ...lines].join('\n')),
]

const asConfig = (name: string, listener: string, sasl: object) => {
  const clusters = { prod: { kafka: { bootstrap: [node.address(listener)], sasl } } }
  return ['--config', node.keys.write(`${name}.yaml`, JSON.stringify({ clusters })), '--cluster', 'prod']
}

/** Returns how many seconds it took. Each has a state folder and a store, and so a lock, of its own. */
const restoreSlowly = async (name: string, flags: readonly string[], rate: string, env = {}): Promise<number> => {
  const copy = node.keys.file(`store-${name}`)
  cpSync(node.keys.file('store'), copy, { recursive: true })
  const began = performance.now()
  const restore = ['backup', 'restore', 'latest', 'all', '--store', copy, '--topic-prefix', `${name}.`, '--rate', rate]
  const ran = await node.sandbox.kdr([...restore, ...flags, ...RESTORE_GRANTS, '--timeout', '60s'], {
    env: { ...env, XDG_STATE_HOME: node.keys.file(`state-${name}`) },
  })
  expect(expectExit(ran, 0).err).not.toContain('Warning')
  const restored = await producer.readValues(`${name}.orders`)
  expect(restored.map((value, at) => value === VALUES[at])).toEqual(VALUES.map(() => true))
  return (performance.now() - began) / 1000
}

const restoreAsClient = (client: string, rate: string) =>
  restoreSlowly(client, asProperties(client, 'OAUTH', oauthLogin(node.keys, client)), rate)

describe.concurrent('a restore with expiring credentials', { timeout: 600_000 }, () => {
  it('runs for two minutes with OAuth tokens of 10 s and a token server that fails every third request', async () => {
    expect(await restoreAsClient('steady', '100KB')).toBeGreaterThan(120)
    expect(tokenRequests.get('steady')?.length).toBeGreaterThan(18)
  })

  it('survives a new OAuth token that names another principal', async () => {
    await restoreAsClient('changing', '300KB')
    expect(node.keys.read('server.log')).toContain('Cannot change principals')
  })

  it('waits for a token server that is away for longer than a token lasts', async () => {
    const restoring = restoreAsClient('outage', '300KB')
    const count = () => producer.count('outage.orders').catch(() => 0)
    await Promise.race([
      restoring,
      waitForValue('the load begins', async () => (await count()) > 0, { timeout: 300_000 }),
    ])
    tokenOutages.set('outage', Date.now() + 20_000)
    await sleep(12_000)
    const stalledAt = await count()
    await sleep(5000)
    expect(await count()).toBe(stalledAt)
    expect(stalledAt).toBeLessThan(VALUES.length)
    await restoring
  })

  it.skipIf(NO_KERBEROS)("survives Kerberos tickets of 10 s, and leaves the user's ticket cache alone", async () => {
    const sasl = { mechanism: 'gssapi', keytab: 'brief.keytab', krb5Config: 'krb5.conf' }
    const { KRB5CCNAME } = kerberosEnv(node.keys, 'untouched')
    expect(await restoreSlowly('brief', asConfig('brief', 'KERBEROS', sasl), '300KB', { KRB5CCNAME })).toBeGreaterThan(
      30,
    )
    expect(existsSync(node.keys.file('untouched'))).toBe(false)
  })
})

it("sets a non-ASCII SCRAM password with which both Kafka's tools and kdr can log in", async () => {
  const password = 'm²µ´e\u0301'
  // Java reads the file as Latin-1.
  const escaped = password.replaceAll(/[^ -~]/g, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`)
  await kafka.setScramUser({ user: 'kdr', mechanism: 'SCRAM-SHA-512', iterations: 4096, password }, newDeadline())
  const [, address = '', , file = ''] = asProperties('scram', 'SASLPLAIN', scramLogin(escaped))
  expect(
    await node.tool('kafka-topics', ['--bootstrap-server', address, '--command-config', file, '--list']),
  ).toContain('orders')
  const backup = ['backup', 'create', '--topic', 'orders', '--store', node.keys.file('scram'), '--timeout', '60s']
  expectExit(await node.sandbox.kdr([...backup, '--bootstrap', address, '--command-config', file]), 0)
})

type Mistake = readonly [name: string, listener: string, lines: (keys: KeyFiles) => readonly string[], says: RegExp]

const withService = (name: string) => (keys: KeyFiles) => [...keytabLogin(keys), `sasl.kerberos.service.name=${name}`]

const MISTAKES: readonly Mistake[] = [
  ['no login', 'SASLPLAIN', () => ['security.protocol=PLAINTEXT'], /requires a login by .*PLAIN.*security\.protocol/],
  ['a needless login', 'ADMIN', () => scramLogin(), /takes none.*security\.protocol/],
  ['another mechanism', 'OAUTH', () => scramLogin(), /offers OAUTHBEARER, not SCRAM-SHA-512.*sasl\.mechanism/],
  ['a wrong password', 'SASLPLAIN', () => scramLogin('guessed'), /refused the login.*password in sasl\.jaas\.config/],
  [
    'no truststore for the token server',
    'OAUTH',
    (keys) => oauthLogin(keys, 'a', []),
    /token server.*ssl\.truststore\.location/,
  ],
]

const KERBEROS_MISTAKES: readonly Mistake[] = [
  [
    'another principal',
    'KERBEROS',
    (keys) => keytabLogin(keys, 'kdr.keytab', 'other'),
    /has no key for other@KDR.TEST.*keyTab and principal/,
  ],
  [
    'another service',
    'KERBEROS',
    withService('hdfs'),
    /Server hdfs\/localhost.* not found.*sasl\.kerberos\.service\.name/,
  ],
  [
    'no ticket',
    'KERBEROS',
    () => [`sasl.jaas.config=${KERBEROS_MODULE} required useTicketCache=true serviceName=kafka;`],
    /no ticket.*Run kinit/,
  ],
]

for (const mistake of [...MISTAKES, ...KERBEROS_MISTAKES]) {
  const [name, listener, lines, says] = mistake
  it.skipIf(NO_KERBEROS && KERBEROS_MISTAKES.includes(mistake))(
    `names the setting to change if the client properties have ${name}`,
    async () => {
      const flags = asProperties('mistake', listener, lines(node.keys), 'SASL_PLAINTEXT')
      const env = kerberosEnv(node.keys, 'empty')
      const { out, err } = expectExit(await node.sandbox.kdr(['diagnose', ...flags, '--timeout', '60s'], { env }), 7)
      expect((out + err).replaceAll(/\s+/g, ' ')).toMatch(says)
    },
  )
}

// Values of a client.properties that come from elsewhere: config providers, a JAAS file, librdkafka's keys.
import { mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { rootCertificates } from 'node:tls'
import { describe, expect, it } from 'vitest'
import { readClientProperties } from '../../../src/config/client-properties.ts'
import type { MovedFile } from '../../../src/config/load.ts'
import { createSuiteFolder } from '../../helpers/temp-folder.ts'

const folder = createSuiteFolder('sources')
const write = (name: string, text: string): string => {
  writeFileSync(join(folder, name), text)
  return join(folder, name)
}
const secrets = write('secrets.properties', 'login = pa55word\n')
mkdirSync(join(folder, 'mounted'))
const mounted = write('mounted/login', 'pa55word\n')

const learned: string[] = []
const read = (
  lines: readonly string[],
  env: Readonly<Record<string, string>> = {},
  moved: readonly MovedFile[] = [],
) => {
  learned.length = 0
  const file = write('client.properties', ['security.protocol=SASL_PLAINTEXT', ...lines].join('\n'))
  return readClientProperties(
    file,
    { cwd: tmpdir(), env, registerSecrets: (more) => void learned.push(...more) },
    moved,
  )
}

describe('config providers in client properties', () => {
  const withProvider = (kind: string, reference: string, ...more: readonly string[]) => [
    'config.providers=other, mine',
    `config.providers.mine.class=org.apache.kafka.common.config.provider.${kind}ConfigProvider`,
    'sasl.mechanism=PLAIN',
    `sasl.jaas.config=x.PlainLoginModule required username="kdr" password="\${${reference}}";`,
    ...more,
  ]

  it.each([
    ['File', `mine:${secrets}:login`, { files: [{ from: secrets, to: secrets }], variables: [] }],
    ['File', 'mine:secrets.properties:login', { files: [{ from: 'secrets.properties', to: secrets }] }],
    ['Directory', `mine:${folder}/mounted:login`, { files: [{ from: mounted, to: mounted }] }],
    ['EnvVar', 'mine:LOGIN', { files: [], variables: ['LOGIN'] }],
  ])('resolves a value through the %s provider, and records its source', (kind, reference, clientInputs) => {
    expect(read(withProvider(kind, reference), { LOGIN: 'pa55word' })).toMatchObject({
      sasl: { password: 'pa55word' },
      clientInputs,
    })
    expect(learned).toContain('pa55word')
  })

  it('finds the file of a config provider at its new path after it was copied elsewhere, such as into a pod', () =>
    expect(
      read(withProvider('File', 'mine:/gone/secrets:login'), {}, [{ from: '/gone/secrets', to: secrets }]),
    ).toMatchObject({ sasl: { password: 'pa55word' } }))

  it('leaves values that only look like placeholders, and settings that kdr does not use, unresolved', () =>
    expect(read(withProvider('Vault', 'a:b', `client.id=\${mine:x}`))).toMatchObject({ sasl: { password: `\${a:b}` } }))

  it.each([
    [withProvider('File', `mine:${secrets}:other`), /refers to the key other, which \S+ lacks/],
    [withProvider('File', 'mine:/gone/secrets:login'), /cannot read the file in sasl.jaas.config/],
    [withProvider('EnvVar', 'mine:UNSET'), /refers to \$UNSET, which is not set/],
    [withProvider('EnvVar', 'env:LOGIN'), /config.providers does not list/],
    [withProvider('Vault', 'mine:a:b'), /needs config.providers.mine.class, which is \S+VaultConfigProvider/],
    [withProvider('EnvVar', 'mine:LOGIN', 'config.providers.mine.param.allowlist.pattern=KAFKA_.*'), /pattern forbids/],
    [
      withProvider('File', `mine:${secrets}:login`, `config.providers.mine.param.allowed.paths=${folder}/secrets`),
      /allowed.paths forbids/,
    ],
  ])('rejects a reference that cannot be resolved or is forbidden (case %#)', (lines, words) =>
    expect(() => read(lines, { LOGIN: 'pa55word' })).toThrow(words),
  )
})

describe('a JAAS file named in KAFKA_OPTS', () => {
  const named = (text: string) => ({
    KAFKA_OPTS: `-Xmx1g -Djava.security.auth.login.config=${write('jaas.conf', text)}`,
  })
  const SECTIONS = `/* KafkaClient { x.ScramLoginModule required username="old" password="old"; }; */
    OldKafkaClient { x.ScramLoginModule required username="older" password="}"; };
    KafkaClient {
      x.PlainLoginModule required username="plain" password="other"; // it's not this one
      x.ScramLoginModule required username=kdr password="a//b;\\"}";
    };`

  it.each(['\n', '\r\n'])('uses the login module that matches the SASL mechanism', (end) =>
    expect(read(['sasl.mechanism=SCRAM-SHA-256'], named(SECTIONS.replaceAll('\n', end)))).toMatchObject({
      sasl: { username: 'kdr', password: 'a//b;"}' },
      clientInputs: { variables: ['KAFKA_OPTS'], files: [{ to: join(folder, 'jaas.conf') }] },
    }),
  )

  it('prefers sasl.jaas.config to the JAAS file', () =>
    expect(
      read(['sasl.mechanism=PLAIN', 'sasl.jaas.config=x.Y required username="own" password="p";'], named(SECTIONS)),
    ).toMatchObject({ sasl: { username: 'own' }, clientInputs: { variables: [] } }))

  it.each([
    ['KafkaServer { x.Y required; };', /jaas.conf has no section KafkaClient/],
    ['KafkaClient { x.Y required username="kdr"; };', /KafkaClient in \S+jaas.conf has no password/],
  ])('names the file in the error for the content %s', (text, words) =>
    expect(() => read(['sasl.mechanism=PLAIN'], named(text))).toThrow(words),
  )
})

describe("client properties with librdkafka's keys", () => {
  it('reads the user and password, and keeps a backslash in the password literally', () =>
    expect(
      read(['metadata.broker.list=a:1', 'sasl.mechanisms=SCRAM-SHA-512', 'sasl.username=kdr', 'sasl.password=a\\u"b']),
    ).toMatchObject({
      bootstrap: 'a:1',
      sasl: { mechanism: 'scram-sha-512', username: 'kdr', password: 'a\\u"b' },
      clientInputs: { librdkafka: true },
    }))

  it('reads the settings of an OAuth token server', () =>
    expect(
      read([
        'sasl.mechanisms=OAUTHBEARER',
        'sasl.oauthbearer.token.endpoint.url=https://login.invalid/token',
        'sasl.oauthbearer.client.id=kdr',
        'sasl.oauthbearer.client.secret=pa55word',
        'sasl.oauthbearer.extensions=logicalCluster=lkc-1,identityPoolId=pool-2',
      ]).sasl,
    ).toMatchObject({
      server: { clientId: 'kdr', clientSecret: 'pa55word' },
      extensions: { logicalCluster: 'lkc-1', identityPoolId: 'pool-2' },
    }))

  it('names a missing key in the error', () =>
    expect(() => read(['sasl.mechanisms=PLAIN', 'sasl.username=kdr'])).toThrow('sasl.password is missing'))
})

it('explains that quotes in a properties file become part of the value', () =>
  expect(() => read(['sasl.mechanism="PLAIN"'])).toThrow('sasl.mechanism has quotes'))

it('ignores a missing truststore that KAFKA_OPTS names, as Java does', () => {
  const env = { KAFKA_OPTS: '-Djavax.net.ssl.trustStore=/gone/cacerts' }
  expect(read(['security.protocol=SSL'], env).tls).toMatchObject({ ca: null })
})

it('ignores the JAAS file in KAFKA_OPTS if the properties have a librdkafka-style login', () => {
  const lines = [
    'sasl.mechanism=OAUTHBEARER',
    'sasl.oauthbearer.token.endpoint.url=https://idp.invalid/token',
    'sasl.oauthbearer.client.id=kdr',
    'sasl.oauthbearer.client.secret=s3cret',
  ]
  const env = {
    KAFKA_OPTS: `-Djava.security.auth.login.config=${write('broker.conf', 'KafkaServer { a required; };')}`,
  }
  expect(read(lines, env).sasl).toMatchObject({ server: { clientId: 'kdr' } })
})

it('finds a folder of CA certificates after its files were moved into a pod', () => {
  mkdirSync(join(folder, 'authorities'))
  for (const at of [0, 1]) write(`authorities/${at}.pem`, rootCertificates[at] ?? '')
  const lines = ['security.protocol=SSL', 'ssl.ca.location=authorities/']
  const here = read(lines)
  expect(here.tls?.ca?.match(/BEGIN/g)).toHaveLength(2)
  renameSync(join(folder, 'authorities'), join(folder, 'pod'))
  const moved = here.clientInputs.files.map(({ from, to }) => ({ from, to: to.replace('authorities', 'pod') }))
  expect(read(lines, {}, moved).tls).toEqual(here.tls)
})

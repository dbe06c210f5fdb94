// A client.properties in the configuration, and in the pods and schedules that kdr prints. No broker is asked.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { createKdrRunner } from '../../../../helpers/kdr.ts'
import { createKeyFiles, STORE_PASSWORD } from '../../../../helpers/key-files.ts'
import { expectExit, flattenOutput } from '../../../../real/kdr-run.ts'

const kdr = createKdrRunner()
afterAll(() => kdr.remove())
const folder = join(kdr.home, 'operator')
mkdirSync(folder)
const keys = createKeyFiles(folder)
keys.write('password', STORE_PASSWORD)
const PROVIDERS = 'org.apache.kafka.common.config.provider'
const file = keys.write(
  'client.properties',
  [
    'security.protocol=SASL_SSL',
    'sasl.mechanism=PLAIN',
    'config.providers=dir',
    `config.providers.dir.class=${PROVIDERS}.DirectoryConfigProvider`,
    'ssl.truststore.location=operator/root.pem',
    `ssl.keystore.location=${keys.exportPkcs12('kdr.p12')}`,
    `ssl.keystore.password=\${dir:${folder}:password}`,
  ].join('\n'),
)
const jaas = keys.write(
  'jaas.conf',
  'KafkaClient { x.PlainLoginModule required username="kdr" password="l0gin-pa55"; };',
)
const env = { KAFKA_OPTS: `-Djava.security.auth.login.config=${jaas}` }
const run = async (code: number, line: string) => expectExit(await kdr(line.split(' '), env), code)

it('kdr config init records the --command-config file in the new configuration, and kdr config check then opens its keystores', async () => {
  await run(0, `config init new.yaml --cluster prod --bootstrap kafka-1.invalid:9093 --command-config ${file}`)
  expect(parse(readFileSync(join(kdr.home, 'new.yaml'), 'utf8')).clusters).toEqual({
    prod: { kafka: { bootstrap: ['kafka-1.invalid:9093'], commandConfig: file } },
  })
  expect((await run(0, 'config check --config new.yaml')).out).toContain('is valid: prod')
  keys.write('password', 'gu3ssed')
  for (const flags of ['--config new.yaml', `--command-config ${file}`])
    expect(flattenOutput(await run(2, `config check ${flags}`))).toContain('ssl.keystore.password does not open')
  keys.write('password', STORE_PASSWORD)
})

it('warns that cron jobs need the environment variables and relative paths that the --command-config file uses', async () => {
  const flags = `--bootstrap kafka-1.invalid:9093 --command-config ${file} --store /backups`
  const text = flattenOutput(await run(0, `readiness install schedule --for cron ${flags}`))
  expect(text).toContain('KAFKA_OPTS')
  expect(text).toContain('the full path of operator/root.pem')
})

it('prints a command that puts client.properties and every file that it refers to into a Secret for pods', async () => {
  const prod = { platform: { kubernetes: { namespace: 'kafka' } }, kafka: { commandConfig: file } }
  writeFileSync(join(kdr.home, 'pods.yaml'), JSON.stringify({ backup: { store: 's3://backups' }, clusters: { prod } }))
  const { out } = await run(0, 'readiness install schedule --config pods.yaml')
  expect(out).not.toMatch(/pa55|redacted/)
  const pod = join(kdr.home, 'pod')
  mkdirSync(pod)
  const config = parseAllDocuments(out).flatMap((each) => each.toJS().data?.['config.yaml'] ?? [])
  writeFileSync(join(pod, 'config.yaml'), config[0])
  const [, options = ''] = /create secret generic \S+ (.*)/.exec(out) ?? []
  const words = execFileSync('sh', ['-c', `printf '%s\\n' ${options}`], { env, encoding: 'utf8' })
  for (const [, key = '', path = ''] of words.matchAll(/^--from-file=([^=]+)=(.*)$/gm)) renameSync(path, join(pod, key))
  expect(words).toContain(`--from-literal=KAFKA_OPTS=${env.KAFKA_OPTS}`)
  expect(out).toContain('name: KAFKA_OPTS')
  await run(0, `config check --config ${pod}/config.yaml`)
})

it('prints durations with readable units in kdr config show', async () => {
  const prod = {
    kafka: { commandConfig: file },
    stallTimeout: '20m',
    thresholds: { uptime: '10m' },
    readiness: { backup: '2h', replicas: 3 },
  }
  writeFileSync(join(kdr.home, 'shown.yaml'), JSON.stringify({ clusters: { prod } }))
  const { out } = expectExit(await kdr(['config', 'show', '--config', 'shown.yaml'], { COLUMNS: '200' }), 0)
  for (const row of [/stallTimeout +20 min /, /uptime +10 min /, /backup +2 h /, /replicas +3 /])
    expect(out).toMatch(row)
})

const printAlerts = (prod: object) => {
  keys.write('mistake.yaml', JSON.stringify({ clusters: { prod } }))
  return `readiness install alerts --config ${keys.file('mistake.yaml')}`
}
const kafka = { bootstrap: ['kafka-1.invalid:9093'] }
keys.write('empty.pem', '')

it.each([
  [{ kafka: { ...kafka, tls: { ca: 'issuing.pem', cert: 'kdr.pem' } } }, 'kdr shows no client certificate'],
  [{ kafka: { ...kafka, tls: { key: 'kdr.key' } } }, 'kdr shows no client certificate'],
  [{ kafka: { ...kafka, tls: { ca: 'empty.pem' } } }, "kdr trusts the system's authorities"],
  [{ kafka, schemaRegistry: { urls: ['https://registry.invalid'], ca: 'kdr.key' } }, 'kdr cannot reach this service'],
  [{ kafka, zookeeper: { servers: ['zk.invalid:2281'], tls: { ca: 'kdr.key' } } }, 'kdr cannot reach this service'],
])('rejects an unusable TLS setting in kdr config check, while other commands only warn: %j', async (prod, warning) => {
  expect(flattenOutput(await run(0, printAlerts(prod)))).toContain(warning)
  await run(2, `config check --config ${keys.file('mistake.yaml')}`)
})

it('kdr refuses a private key that does not match the Kafka client certificate, also in commands other than kdr config check', async () => {
  const line = printAlerts({ kafka: { ...kafka, tls: { cert: 'kdr.pem', key: 'other.key' } } })
  expect(flattenOutput(await run(2, line))).toContain('does not belong')
})

it('warns that scheduled pods lack Kerberos and a ticket if the login uses GSSAPI', async () => {
  const prod = { platform: { kubernetes: { namespace: 'kafka' } }, kafka: { sasl: { mechanism: 'gssapi' } } }
  const config = keys.write('ticket.yaml', JSON.stringify({ backup: { store: 's3://backups' }, clusters: { prod } }))
  const text = flattenOutput(await run(0, `readiness install schedule --config ${config}`))
  expect(text).toMatch(/no ticket of kinit.*an image with Kerberos/)
})

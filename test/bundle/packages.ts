// Uses every package that kdr loads on demand once, through bin/kdr.js, and checks a result that only the working
// package gives. This file starts the servers itself.
import { execFileSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener, type Server } from 'node:http'
import type { Server as SocketServer } from 'node:net'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { identityToRecipient } from 'age-encryption'
import { expect, onTestFinished } from 'vitest'
import { openDirectoryStore } from '../../src/adapters/directory/open-directory.ts'
import { createArchiveEncrypter } from '../../src/backup/format/encryption.ts'
import { BATCH_FIELD_OFFSET } from '../../src/model/batches/batch.ts'
import { CODEC_ZSTD, compressRecords } from '../../src/model/batches/compression.ts'
import { encodeBatches } from '../../src/model/batches/records.ts'
import { generateX25519Key } from '../helpers/age-key.ts'
import { makeStoredRecord } from '../helpers/batches.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import type { KdrRunner } from '../helpers/kdr.ts'
import { createKeyFiles, STORE_PASSWORD } from '../helpers/key-files.ts'
import { getPort, listenOnLoopback } from '../helpers/local-server.ts'
import { startRefusingBroker } from '../helpers/refusing-broker.ts'
import { makeRawBatch, type SampleArchiveOptions, writeSampleArchive } from '../helpers/sample-archive.ts'
import { decodeMskToken, startStsServer } from '../helpers/sts-server.ts'
import { hasKerberosPackage } from '../lab/login-servers.ts'
import { KDR_COMMAND, runInTerminal } from '../real/pseudo-terminal.ts'

export interface BundledKdr {
  readonly home: string
  readonly env: Readonly<Record<string, string>>
  /** `line` is split at spaces. */
  run(line: string, env?: Readonly<Record<string, string>>): ReturnType<KdrRunner>
}

const expectSuccess = async (
  kdr: BundledKdr,
  line: string,
  env: Readonly<Record<string, string>> = {},
): Promise<string> => {
  const { code, out, err } = await kdr.run(line, env)
  expect(code, out + err).toBe(0)
  return out
}

/** Returns the flag that names the file. */
const writeConfig = ({ home }: BundledKdr, settings: object): string => {
  writeFileSync(
    join(home, 'package.yaml'),
    JSON.stringify({
      default: 'any',
      clusters: { any: { platform: { process: { state: 'lab.json' } } } },
      ...settings,
    }),
  )
  return '--config package.yaml'
}

const trackServer = (server: SocketServer): string => {
  onTestFinished(() => void server.close())
  return `127.0.0.1:${getPort(server)}`
}

const startHttpServer = async (listener: RequestListener): Promise<Server> => {
  const server = createServer(listener)
  await listenOnLoopback(server)
  return server
}

const writeSampleBackup = async (
  { home }: BundledKdr,
  folder: string,
  options: Omit<SampleArchiveOptions, 'store'> = {},
): Promise<void> => {
  const store = openDirectoryStore({ path: join(home, folder), create: true })
  await writeSampleArchive({ store, ...options })
  await store.close()
}

const checkBatchDecoding = (codec: number) => async (kdr: BundledKdr) => {
  const batch = (base: bigint, count: number): Buffer => {
    const records = Array.from({ length: count }, (_, at) =>
      makeStoredRecord(BigInt(at), 'value', 1_700_000_000_000 + (at === 0 ? 0 : 500)),
    )
    const [plain] = encodeBatches(records, { codec: 0, maxBytes: 1000 })
    const payload = plain?.batch.subarray(BATCH_FIELD_OFFSET.records) ?? Buffer.alloc(0)
    return makeRawBatch(base, count, compressRecords(codec, payload), codec)
  }
  await writeSampleBackup(kdr, `codec-${codec}`, { batch })
  expect(await expectSuccess(kdr, `backup verify latest --store codec-${codec} --level record`)).toContain(
    'decoded 40 records',
  )
}

/** The credentials come from a profile: the SDK loads the code for that on demand, too. */
const writeAwsProfile = ({ home }: BundledKdr): Readonly<Record<string, string>> => {
  writeFileSync(
    join(home, 'aws-credentials'),
    '[default]\naws_access_key_id = AKIDEXAMPLE\naws_secret_access_key = secret\n',
  )
  return { AWS_SHARED_CREDENTIALS_FILE: join(home, 'aws-credentials'), AWS_EC2_METADATA_DISABLED: 'true' }
}

/** Runs `diagnose` against a broker that refuses every login. */
const tryLogin = async (kdr: BundledKdr, flags: (broker: string) => string, env: Readonly<Record<string, string>>) => {
  const logins: string[] = []
  const broker = trackServer(
    await startRefusingBroker('Access denied', (request) => logins.push(request.toString('latin1'))),
  )
  const { code, out, err } = await kdr.run(`diagnose ${flags(broker)} --timeout 30s`, env)
  const [, token = ''] = /auth=Bearer ([\w-]+)/.exec(logins[0] ?? '') ?? []
  return { code, token, text: (out + err).replaceAll(/\s+/g, ' ') }
}

const withSasl = (kdr: BundledKdr, sasl: object) => (broker: string) =>
  writeConfig(kdr, { clusters: { any: { kafka: { bootstrap: [broker], sasl } } } })

const MSK_FORMS = [
  'sasl.mechanism=AWS_MSK_IAM',
  'sasl.mechanism=OAUTHBEARER\nsasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler',
]

const checkMskLogin = async (kdr: BundledKdr): Promise<void> => {
  const sts = await startStsServer(3600)
  const env = { ...writeAwsProfile(kdr), ...sts.env, AWS_REGION: 'eu-west-1' }
  const expectKey = async (flags: (broker: string) => string, key: string): Promise<void> => {
    const { token, text } = await tryLogin(kdr, flags, env)
    expect(text).toContain('refused the login: Access denied')
    expect(text).not.toContain('Warning')
    expect(decodeMskToken(token)).toMatchObject({
      host: 'kafka.eu-west-1.amazonaws.com',
      'X-Amz-Credential': expect.stringMatching(`^${key}/\\d{8}/eu-west-1/kafka-cluster/aws4_request$`),
      'X-Amz-Signature': expect.stringMatching(/^[0-9a-f]{64}$/),
    })
  }
  await expectKey(withSasl(kdr, { mechanism: 'aws-msk-iam' }), 'AKIDEXAMPLE')
  const role =
    'awsRoleArn="arn:aws:iam::1:role/kafka" awsRoleSessionName="ops" awsRoleExternalId="e1" awsStsRegion="us-west-2"'
  for (const [at, form] of MSK_FORMS.entries()) {
    const lines = ['security.protocol=SASL_PLAINTEXT', form, `sasl.jaas.config=x.LoginModule required ${role};`]
    writeFileSync(join(kdr.home, 'msk.properties'), lines.join('\n'))
    await expectKey((broker) => `--bootstrap ${broker} --command-config msk.properties`, `ROLEKEY${at + 1}`)
    expect(sts.requests[at]).toMatchObject({
      RoleArn: 'arn:aws:iam::1:role/kafka',
      RoleSessionName: 'ops',
      ExternalId: 'e1',
      signer: 'AKIDEXAMPLE us-west-2',
    })
  }
}

/** The package is optional. With it, the library misses a ticket; without it, kdr says how to get the package. */
const checkKerberosLogin = async (kdr: BundledKdr): Promise<void> => {
  const env = { KRB5_CONFIG: '/dev/null', KRB5CCNAME: `FILE:${join(kdr.home, 'no-ticket')}` }
  const config = withSasl(kdr, { mechanism: 'gssapi' })
  const { code, text } = await tryLogin(kdr, config, env)
  const checked = await kdr.run(`config check ${config('localhost:9092')}`)
  expect([code, checked.code, checked.err.includes('libkrb5-dev')]).toEqual(
    hasKerberosPackage() ? [7, 0, false] : [2, 0, true],
  )
  expect(text).toMatch(hasKerberosPackage() ? /Kerberos gave no ticket.*Run kinit/ : /optional npm package kerberos/)
}

const checkBucketListing = async (kdr: BundledKdr): Promise<void> => {
  const signatures: unknown[] = []
  const server = await startHttpServer((request, response) => {
    signatures.push(request.headers.authorization)
    response
      .writeHead(200, { 'content-type': 'application/xml' })
      .end('<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>')
  })
  const config = writeConfig(kdr, {
    backup: {
      store: 's3://backups',
      s3: { endpoint: `http://${trackServer(server)}`, region: 'eu-west-1', pathStyle: true },
    },
  })
  expect(
    JSON.parse(await expectSuccess(kdr, `backup list ${config} --output json`, writeAwsProfile(kdr))),
  ).toMatchObject({ backups: [] })
  expect(signatures[0]).toContain('Credential=AKIDEXAMPLE/')
}

/** With a federated workload identity, whose token server is the test's own. */
const checkGoogleBucket = async (kdr: BundledKdr): Promise<void> => {
  const server = await startHttpServer(({ url, headers }, response) => {
    const status = url === '/token' || headers.authorization === 'Bearer granted' ? 200 : 401
    const answer = {
      access_token: 'granted',
      expires_in: 3600,
      items: [{ name: 'full_backup_20261123_031500.manifest.json' }],
    }
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(answer))
  })
  const [endpoint, file] = [`http://${trackServer(server)}`, join(kdr.home, 'google.json')]
  const login = { type: 'external_account', audience: 'kdr', subject_token_type: 'jwt', token_url: `${endpoint}/token` }
  writeFileSync(file, JSON.stringify({ ...login, credential_source: { file } }))
  const list = `backup list ${writeConfig(kdr, { backup: { store: 'gs://backups', gcs: { endpoint } } })}`
  const env = { GOOGLE_APPLICATION_CREDENTIALS: file, METADATA_SERVER_DETECTION: 'none' }
  expect(await expectSuccess(kdr, list, env)).toContain('full_backup_20261123_031500')
  writeFileSync(file, 'secret key')
  const { err } = await kdr.run(list, env)
  expect([err.includes('GOOGLE_APPLICATION_CREDENTIALS'), err.includes('secret key')]).toEqual([true, false])
}

const checkAzureContainer = async (kdr: BundledKdr): Promise<void> => {
  const blob =
    '<Blob><Name>full_backup_20261123_031500.manifest.json</Name><Properties><Content-Length>0</Content-Length></Properties></Blob>'
  const server = await startHttpServer(({ headers }, response) => {
    response
      .writeHead(headers.authorization?.startsWith('SharedKey acme:') ? 200 : 403, {
        'content-type': 'application/xml',
      })
      .end(`<EnumerationResults><Blobs>${blob}</Blobs></EnumerationResults>`)
  })
  const account = `DefaultEndpointsProtocol=http;AccountName=acme;AccountKey=${btoa('key')}`
  const env = { AZURE_STORAGE_CONNECTION_STRING: `${account};BlobEndpoint=http://${trackServer(server)}/acme` }
  expect(await expectSuccess(kdr, 'backup list --store az://backups', env)).toContain('full_backup_20261123_031500')
}

const checkDecryption = async (kdr: BundledKdr): Promise<void> => {
  const identity = await generateX25519Key()
  await writeSampleBackup(kdr, 'encrypted', {
    sealer: await createArchiveEncrypter({ recipients: [await identityToRecipient(identity)], passphrase: null }),
  })
  const verify = `backup verify latest ${writeConfig(kdr, { backup: { store: 'encrypted', encryption: { identity: { env: 'IDENTITY' } } } })} --output json`
  expect(JSON.parse(await expectSuccess(kdr, verify, { IDENTITY: identity }))).toMatchObject({
    outcome: 'intact',
    warnings: [],
  })
}

const checkLegacyArchive = async (kdr: BundledKdr): Promise<void> => {
  const name = 'full_backup_20250102_030405'
  const at = join(kdr.home, 'legacy', name)
  mkdirSync(join(at, 'orders'), { recursive: true })
  writeFileSync(
    join(at, 'orders', 'orders-metadata.txt'),
    'Topic: orders\tPartitionCount: 1\tReplicationFactor: 1\tConfigs: \n',
  )
  writeFileSync(
    join(at, 'orders', 'orders-data.jsonl.gz'),
    gzipSync('CreateTime:1700000000000\tPartition:0\tOffset:0\tk\tv\n'),
  )
  const manifest = {
    backup_date: '20250102_030405',
    backup_type: 'full',
    kafka_brokers: 'k:9092',
    topics_count: 1,
    topics: ['orders'],
  }
  writeFileSync(join(at, 'backup-manifest.json'), JSON.stringify(manifest))
  execFileSync('tar', ['-czf', `${at}.tar.gz`, '-C', join(kdr.home, 'legacy'), name])
  expect((await kdr.run(`backup show ${name} --store legacy`)).out).toMatch(/orders +1 +1\b/)
}

const checkHttpProxy = async (kdr: BundledKdr): Promise<void> => {
  const tunnels: unknown[] = []
  // The proxy answers the page itself, so the name is never looked up.
  const proxy = await startHttpServer((_, response) => response.end())
  proxy.on('connect', (request, socket) => {
    tunnels.push(request.url)
    socket.write('HTTP/1.1 200 OK\r\n\r\n')
    proxy.emit('connection', socket)
  })
  const config = writeConfig(kdr, {
    escalation: { levels: [{ role: 'on call', notify: [{ webhook: 'http://pager.invalid/kdr' }] }] },
  })
  expect(
    await expectSuccess(kdr, `escalate --test ${config}`, { HTTP_PROXY: `http://${trackServer(proxy)}` }),
  ).toContain('delivered')
  expect(tunnels).toEqual(['pager.invalid:80'])
}

const checkNotifyCommand = async (kdr: BundledKdr): Promise<void> => {
  const page = join(kdr.home, 'page.json')
  await expectSuccess(
    kdr,
    `escalate --test ${writeConfig(kdr, { escalation: { levels: [{ role: 'on call', notify: [{ command: ['tee', page] }] }] } })}`,
  )
  expect(JSON.parse(readFileSync(page, 'utf8'))).toMatchObject({ schema: 'kdr/page/1' })
}

const checkPrunePrompt = async (kdr: BundledKdr): Promise<void> => {
  await writeSampleBackup(kdr, 'pruned', {
    name: 'full_backup_20250101_000000',
    date: '2025-01-01T00:00:00Z',
    chain: { id: 'old', sequence: 0, parent: null },
  })
  await writeSampleBackup(kdr, 'pruned')
  const config = writeConfig(kdr, { backup: { store: 'pruned' } })
  const challenge = join(kdr.home, 'pruned')
  const { code, screen } = await runInTerminal(
    kdr.home,
    `${KDR_COMMAND} backup prune ${config.replace(' ', ` ${kdr.home}/`)} --keep-full 1`,
    [[/to decline/, `${challenge}\r`]],
    kdr.env,
  )
  expect(code, screen).toBe(0)
  expect(JSON.parse(await expectSuccess(kdr, 'backup list --store pruned --output json')).backups).toHaveLength(1)
}

/** The recovery ends by decoding a record with its restored schema. */
const checkAvroDecoding = async (kdr: BundledKdr): Promise<void> => {
  const { code, out, err } = await kdr.run('drill schema-registry --fault lose-schemas --simulated')
  expect(code, out + err).toBe(0)
  expect(err).toMatch(/records of 1 topics? decode/)
}

/** A JKS truststore with one certificate and no checksum, and a PKCS12 keystore in the ciphers of Java 8. */
const checkStores = async (kdr: BundledKdr): Promise<void> => {
  const folder = join(kdr.home, 'stores')
  mkdirSync(folder)
  const keys = createKeyFiles(folder)
  const { raw } = new X509Certificate(keys.read('root.pem'))
  const entry = `00000002 0001 61 0000000000000000 0005 ${Buffer.from('X.509').toString('hex')}`
  const head = `feedfeed 00000002 00000001 ${entry} ${raw.length.toString(16).padStart(8, '0')}`
  const tls = {
    truststore: keys.write('trust.jks', Buffer.concat([Buffer.from(head.replaceAll(' ', ''), 'hex'), raw])),
    keystore: keys.exportPkcs12('kdr.p12', 'kdr', `-legacy -passout pass:${STORE_PASSWORD}`),
    keystorePassword: { env: 'STORE' },
  }
  const config = writeConfig(kdr, { clusters: { any: { kafka: { bootstrap: [await findClosedAddress()], tls } } } })
  expect(await expectSuccess(kdr, `config check ${config}`, { STORE: STORE_PASSWORD })).toContain('is valid')
}

/** Keyed by the packages that each check uses. */
export const PACKAGE_CHECKS: Readonly<Record<string, (kdr: BundledKdr) => Promise<void>>> = {
  '@aws-sdk/client-sts @aws-sdk/credential-provider-node @smithy/signature-v4 kafkajs': checkMskLogin,
  kerberos: checkKerberosLogin,
  '@aws-sdk/client-s3': checkBucketListing,
  '@googleapis/storage': checkGoogleBucket,
  '@azure/storage-blob': checkAzureContainer,
  '@node-rs/crc32 snappy': checkBatchDecoding(2),
  'lz4-napi': checkBatchDecoding(3),
  '@toondepauw/node-zstd': checkBatchDecoding(CODEC_ZSTD),
  'age-encryption': checkDecryption,
  avsc: checkAvroDecoding,
  chalk: async (kdr) =>
    expect(await expectSuccess(kdr, 'contacts --config kdr.test.yaml', { FORCE_COLOR: '1' })).toContain('\u001b['),
  dockerode: async (kdr) => expect(await expectSuccess(kdr, 'clusters --timeout 30s')).toContain('--project shop'),
  execa: checkNotifyCommand,
  inquirer: checkPrunePrompt,
  'jks-js node-forge': checkStores,
  'node:http': checkHttpProxy,
  tar: checkLegacyArchive,
  yaml: async (kdr) =>
    expect(await expectSuccess(kdr, `readiness install alerts ${writeConfig(kdr, {})}`)).toMatch(
      /^groups:\n {2}- name: /m,
    ),
}

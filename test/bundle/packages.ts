// One use of every package that kdr loads on demand, through bin/kdr.js, with a result that only the working package gives. The servers
// are those of this file.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener, type Server } from 'node:http'
import type { AddressInfo, Server as SocketServer } from 'node:net'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { generateIdentity, identityToRecipient } from 'age-encryption'
import { expect, onTestFinished } from 'vitest'
import { openDirectory } from '../../src/adapters/directory/open-directory.ts'
import { openSealer } from '../../src/backup/format/encryption.ts'
import { AT } from '../../src/model/batches/batch.ts'
import { compress, ZSTD } from '../../src/model/batches/codecs.ts'
import { encodeBatches } from '../../src/model/batches/records.ts'
import { record } from '../helpers/batches.ts'
import type { Kdr } from '../helpers/kdr.ts'
import { refusingBroker } from '../helpers/refusing-broker.ts'
import { rawBatch, type SampleOptions, writeSample } from '../helpers/sample-archive.ts'
import { atTerminal, KDR } from '../real/at-terminal.ts'

export interface Binary {
  readonly home: string
  readonly env: Readonly<Record<string, string>>
  /** `line` is split at spaces. */
  run(line: string, env?: Readonly<Record<string, string>>): ReturnType<Kdr>
}

const succeeds = async (kdr: Binary, line: string, env: Readonly<Record<string, string>> = {}): Promise<string> => {
  const { code, out, err } = await kdr.run(line, env)
  expect(code, out + err).toBe(0)
  return out
}

/** Returns the flag that names the file. */
const configure = ({ home }: Binary, settings: object): string => {
  writeFileSync(
    join(home, 'package.yaml'),
    JSON.stringify({ default: 'any', clusters: { any: { platform: { process: { state: 'lab.json' } } } }, ...settings }),
  )
  return '--config package.yaml'
}

const addressOf = (server: SocketServer): string => {
  onTestFinished(() => void server.close())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

const serve = async (listener: RequestListener): Promise<Server> => {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return server
}

const sampleIn = async ({ home }: Binary, folder: string, options: Omit<SampleOptions, 'store'> = {}): Promise<void> => {
  const store = openDirectory({ path: join(home, folder), create: true })
  await writeSample({ store, ...options })
  await store.close()
}

/** Node 20 cannot compress with zstd, so this is a frame with one stored block. */
const zstdFrame = (data: Buffer): Buffer => {
  const head = Buffer.from([0x28, 0xb5, 0x2f, 0xfd, 0x20, data.length, 0, 0, 0])
  head.writeUIntLE(data.length * 8 + 1, 6, 3)
  return Buffer.concat([head, data])
}

const decodesBatches = (codec: number) => async (kdr: Binary) => {
  const batch = (base: bigint, count: number): Buffer => {
    const records = Array.from({ length: count }, (_, at) => record(BigInt(at), 'value', 1_700_000_000_000 + (at === 0 ? 0 : 500)))
    const [plain] = encodeBatches(records, { codec: 0, maxBytes: 1000 })
    const payload = plain?.batch.subarray(AT.records) ?? Buffer.alloc(0)
    return rawBatch(base, count, codec === ZSTD ? zstdFrame(payload) : compress(codec, payload), codec)
  }
  await sampleIn(kdr, `codec-${codec}`, { batch })
  expect(await succeeds(kdr, `backup verify latest --store codec-${codec} --level record`)).toContain('decoded 40 records')
}

/** The credentials come from a profile: the SDK loads the code for that on demand, too. */
const awsProfile = ({ home }: Binary): Readonly<Record<string, string>> => {
  writeFileSync(join(home, 'aws-credentials'), '[default]\naws_access_key_id = AKIDEXAMPLE\naws_secret_access_key = secret\n')
  return { AWS_SHARED_CREDENTIALS_FILE: join(home, 'aws-credentials'), AWS_EC2_METADATA_DISABLED: 'true' }
}

const logsInToMsk = async (kdr: Binary): Promise<void> => {
  const logins: string[] = []
  const broker = addressOf(await refusingBroker('Access denied', (request) => logins.push(request.toString('latin1'))))
  const config = configure(kdr, { clusters: { any: { kafka: { bootstrap: [broker], sasl: { mechanism: 'aws-msk-iam', region: 'eu-west-1' } } } } })
  const { out, err } = await kdr.run(`diagnose ${config} --timeout 30s`, awsProfile(kdr))
  const [, token = ''] = /auth=Bearer ([\w-]+)/.exec(logins[0] ?? '') ?? []
  expect(token, out + err).not.toBe('')
  const signed = new URL(Buffer.from(token, 'base64url').toString())
  expect(signed.host).toBe('kafka.eu-west-1.amazonaws.com')
  expect(signed.searchParams.get('X-Amz-Credential')).toMatch(/^AKIDEXAMPLE\/\d{8}\/eu-west-1\/kafka-cluster\/aws4_request$/)
  expect(signed.searchParams.get('X-Amz-Signature')).toMatch(/^[0-9a-f]{64}$/)
}

const listsBucket = async (kdr: Binary): Promise<void> => {
  const signatures: unknown[] = []
  const server = await serve((request, response) => {
    signatures.push(request.headers.authorization)
    response.writeHead(200, { 'content-type': 'application/xml' }).end('<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>')
  })
  const config = configure(kdr, { backup: { store: 's3://backups', s3: { endpoint: `http://${addressOf(server)}`, region: 'eu-west-1', pathStyle: true } } })
  expect(JSON.parse(await succeeds(kdr, `backup list ${config} --output json`, awsProfile(kdr)))).toMatchObject({ backups: [] })
  expect(signatures[0]).toContain('Credential=AKIDEXAMPLE/')
}

const decrypts = async (kdr: Binary): Promise<void> => {
  const identity = await generateIdentity()
  await sampleIn(kdr, 'encrypted', { sealer: await openSealer({ recipients: [await identityToRecipient(identity)], passphrase: null }) })
  const verify = `backup verify latest ${configure(kdr, { backup: { store: 'encrypted', encryption: { identity: { env: 'IDENTITY' } } } })} --output json`
  expect(JSON.parse(await succeeds(kdr, verify, { IDENTITY: identity }))).toMatchObject({ outcome: 'intact', warnings: [] })
}

const readsLegacyArchive = async (kdr: Binary): Promise<void> => {
  const name = 'full_backup_20250102_030405'
  const at = join(kdr.home, 'legacy', name)
  mkdirSync(join(at, 'orders'), { recursive: true })
  writeFileSync(join(at, 'orders', 'orders-metadata.txt'), 'Topic: orders\tPartitionCount: 1\tReplicationFactor: 1\tConfigs: \n')
  writeFileSync(join(at, 'orders', 'orders-data.jsonl.gz'), gzipSync('CreateTime:1700000000000\tPartition:0\tOffset:0\tk\tv\n'))
  const manifest = { backup_date: '20250102_030405', backup_type: 'full', kafka_brokers: 'k:9092', topics_count: 1, topics: ['orders'] }
  writeFileSync(join(at, 'backup-manifest.json'), JSON.stringify(manifest))
  execFileSync('tar', ['-czf', `${at}.tar.gz`, '-C', join(kdr.home, 'legacy'), name])
  expect((await kdr.run(`backup show ${name} --store legacy`)).out).toMatch(/orders +1 +1\b/)
}

const callsThroughProxy = async (kdr: Binary): Promise<void> => {
  const tunnels: unknown[] = []
  // The proxy answers the page itself, so the name is never looked up.
  const proxy = await serve((_, response) => response.end())
  proxy.on('connect', (request, socket) => {
    tunnels.push(request.url)
    socket.write('HTTP/1.1 200 OK\r\n\r\n')
    proxy.emit('connection', socket)
  })
  const config = configure(kdr, { escalation: { levels: [{ role: 'on call', notify: [{ webhook: 'http://pager.invalid/kdr' }] }] } })
  expect(await succeeds(kdr, `escalate --test ${config}`, { HTTP_PROXY: `http://${addressOf(proxy)}` })).toContain('delivered')
  expect(tunnels).toEqual(['pager.invalid:80'])
}

const runsProgram = async (kdr: Binary): Promise<void> => {
  const page = join(kdr.home, 'page.json')
  await succeeds(kdr, `escalate --test ${configure(kdr, { escalation: { levels: [{ role: 'on call', notify: [{ command: ['tee', page] }] }] } })}`)
  expect(JSON.parse(readFileSync(page, 'utf8'))).toMatchObject({ schema: 'kdr/page/1' })
}

const asksBeforePruning = async (kdr: Binary): Promise<void> => {
  await sampleIn(kdr, 'pruned', { name: 'full_backup_20250101_000000', date: '2025-01-01T00:00:00Z', chain: { id: 'old', sequence: 0, parent: null } })
  await sampleIn(kdr, 'pruned')
  const config = configure(kdr, { backup: { store: 'pruned' } })
  const challenge = join(kdr.home, 'pruned')
  const { code, screen } = await atTerminal(
    kdr.home,
    `${KDR} backup prune ${config.replace(' ', ` ${kdr.home}/`)} --keep-full 1`,
    [[/to decline/, `${challenge}\r`]],
    kdr.env,
  )
  expect(code, screen).toBe(0)
  expect(JSON.parse(await succeeds(kdr, 'backup list --store pruned --output json')).backups).toHaveLength(1)
}

/** The recovery ends by decoding a record with its restored schema. */
const decodesAvro = async (kdr: Binary): Promise<void> => {
  const { code, out, err } = await kdr.run('drill schema-registry --fault lose-schemas --simulated')
  expect(code, out + err).toBe(0)
  expect(err).toMatch(/records of 1 topics? decode/)
}

/** By the packages that it uses. */
export const PACKAGE_USES: Readonly<Record<string, (kdr: Binary) => Promise<void>>> = {
  '@aws-sdk/credential-provider-node @smithy/signature-v4 kafkajs': logsInToMsk,
  '@aws-sdk/client-s3': listsBucket,
  '@node-rs/crc32 snappy': decodesBatches(2),
  'lz4-napi': decodesBatches(3),
  // From Node 22.15 on, kdr uses Node's own zstd.
  fzstd: decodesBatches(ZSTD),
  'age-encryption': decrypts,
  avsc: decodesAvro,
  chalk: async (kdr) => expect(await succeeds(kdr, 'contacts --config kdr.test.yaml', { FORCE_COLOR: '1' })).toContain('\u001b['),
  dockerode: async (kdr) => expect(await succeeds(kdr, 'clusters --timeout 30s')).toContain('--project shop'),
  execa: runsProgram,
  hpagent: callsThroughProxy,
  inquirer: asksBeforePruning,
  tar: readsLegacyArchive,
  yaml: async (kdr) => expect(await succeeds(kdr, `readiness install alerts ${configure(kdr, {})}`)).toMatch(/^groups:\n {2}- name: /m),
}

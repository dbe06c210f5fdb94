// The outages of a running Schema Registry, on one real broker with two imitated instances. Each test follows kdr's
// advice to its end. Then every old record must decode, and a new schema must get an unused id.
import { spawn } from 'node:child_process'
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { openLabFaults } from '../../src/lab/faults.ts'
import { startLab } from '../../src/lab/lifecycle.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'
import { createSandbox, getSandboxLabs, type LabClients, openLabClients, stopProcessLab } from '../real/harness.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { callRegistry } from '../real/registry-client.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const NAME = 'outages'
const ORDERS = { topic: 'orders', partition: 0 }
const GRANTS = grantRecovery('prod', 'delete')

const sandbox = createSandbox()
const inHome = (name: string) => path.join(sandbox.home, name)
const inLab = (...parts: readonly string[]) => path.join(getSandboxLabs(sandbox), NAME, ...parts)
let clients: LabClients
let addresses: readonly string[] = []
/** The ids of the records in `orders`. The record at offset N has the field `fN`. */
const ids: number[] = []

const kdr = async (exit: number | readonly number[], ...words: readonly string[]) =>
  flattenOutput(expectExit(await sandbox.kdr([...words, '--config', inHome('kdr.yaml'), '--timeout', '15s']), exit))

const stop = async (name: string) =>
  clients.platform.stop({ name, uid: (await clients.uids())[name] ?? null }, { grace: 20_000 }, newDeadline())

const restartWith = async (name: string, settings: string): Promise<void> => {
  await stop(name)
  appendFileSync(inLab(name, 'node.properties'), settings)
  await clients.platform.start({ name, uid: null }, newDeadline())
}

const writeWithNewSchema = async (): Promise<void> => {
  const fields = [{ name: `f${ids.length}`, type: 'string', default: '' }]
  const schema = JSON.stringify({ type: 'record', name: 'Order', fields })
  const id = await waitUntil('a schema is registered', async () => {
    const { body } = await callRegistry(addresses[0] ?? '', 'POST', '/subjects/orders-value/versions', { schema })
    return (body as { id?: number }).id
  })
  expect(ids).not.toContain(id)
  ids.push(id)
  const value = Buffer.from([0, 0, 0, id >> 8, id & 255, 6, ...Buffer.from('hey')])
  await waitUntil('the record is written', () =>
    clients.kafka.append(ORDERS, [{ key: null, value }], newDeadline()).then(() => true),
  )
}

const expectWorkingClients = async (): Promise<void> => {
  // biome-ignore lint/correctness/noUnresolvedImports: its main is a folder, which Node resolves and Biome does not.
  const { default: avro } = await import('avsc')
  const { records } = await waitUntil('orders is read', () =>
    clients.kafka.fetch(ORDERS, 0n, { maxBytes: 1 << 20, maxWait: 500 }, newDeadline()),
  )
  expect(records).toHaveLength(ids.length)
  for (const address of addresses)
    for (const { offset, value } of records) {
      const { body } = await callRegistry(address, 'GET', `/schemas/ids/${value?.readInt32BE(1)}`)
      const type = avro.Type.forSchema(JSON.parse((body as { schema: string }).schema))
      expect(type.fromBuffer((value as Buffer).subarray(5))).toMatchObject({ [`f${offset}`]: 'hey' })
    }
  await writeWithNewSchema()
}

beforeAll(async () => {
  const folders = { home: getSandboxLabs(sandbox), cache: KDR_CACHE_FOLDER, kafkaHome: null }
  const task = { progress: () => {}, signal: NO_ABORT }
  await startLab({
    name: NAME,
    platform: 'process',
    kafka: '4',
    isSingleBroker: true,
    with: ['schema-registry'],
    ...folders,
    ...task,
  })
  clients = openLabClients(sandbox, NAME)
  const nodes = await clients.platform.members(newDeadline())
  addresses = nodes.flatMap((node) => (node.roles.includes('schema-registry') ? node.addresses.slice(0, 1) : []))
  await clients.kafka.createTopics(
    [{ name: 'orders', partitions: 1, replicationFactor: 1, configs: {} }],
    newDeadline(),
  )
  await restartWith('kafka1', 'auto.create.topics.enable=true\nnum.partitions=3\n')

  mkdirSync(inHome('store'))
  const prod = { platform: { process: { state: inLab('lab.json') } }, stability: { interval: '1s' } }
  writeFileSync(
    inHome('kdr.yaml'),
    JSON.stringify({ default: 'prod', clusters: { prod }, backup: { store: inHome('store'), shareRuns: false } }),
  )
  await writeWithNewSchema()
})
afterAll(() => stopProcessLab({ sandbox, name: NAME, clients }))

it('restarts instances whose readers have died', async () => {
  for (const address of addresses) await callRegistry(address, 'POST', '/lab/kill-reader')
  expect(await kdr(0, 'recover', ...GRANTS)).toMatch(/RECOVERED and verified.*takes no write/)
  await expectWorkingClients()
})

it('restarts a hung instance', async () => {
  await openLabFaults(inLab('lab.json')).inject('hang-registry', {}, newDeadline())
  expect(await kdr(0, 'recover', ...GRANTS)).toMatch(/answers nothing.*cannot read the schemas in its memory/)
  await expectWorkingClients()
})

it('replaces a topic that the broker has created with three partitions, while a client keeps asking for it', async () => {
  const settings = ['allow.auto.create.topics=true', 'topic.metadata.refresh.interval.ms=100'].flatMap((each) => [
    '-X',
    each,
  ])
  const client = spawn('kcat', ['-b', clients.endpoints.join(), '-P', '-t', '_schemas', ...settings], {
    stdio: ['pipe', 'ignore', 'ignore'],
  })
  onTestFinished(() => void client.kill('SIGKILL'))
  // The topic may be back before the deletion is seen to end.
  await clients.kafka.deleteTopics(['_schemas'], AbortSignal.timeout(5000)).catch(() => {})
  await waitUntil(
    'the topic is back',
    async () => (await clients.rows()).filter(({ topic }) => topic === '_schemas').length === 3,
  )

  expect(await kdr(5, 'recover', ...GRANTS)).toMatch(
    /kdr schemas export FILE.*kdr recover schema-registry --schemas FILE/,
  )
  await kdr(20, 'schemas', 'export', inHome('split.json'))
  await kdr(0, 'recover', 'schema-registry', '--schemas', inHome('split.json'), ...GRANTS)
  await expectWorkingClients()
})

it('names the backup with a deleted subject that records use', async () => {
  await kdr(0, 'backup', 'create')
  for (const query of ['', '?permanent=true'])
    await callRegistry(addresses[0] ?? '', 'DELETE', `/subjects/orders-value${query}`)
  const text = await kdr(5, 'recover', ...GRANTS)
  expect(text).toContain('records of orders do not decode')
  const [, next = ''] = /Next: kdr (recover schema-registry --backup \S+)/.exec(text) ?? []
  await kdr(0, ...next.split(' '), ...GRANTS)
  await expectWorkingClients()
})

it('names instances that follow one leader, but use different topics', async () => {
  const file = inLab('schema-registry2', 'node.properties')
  const properties = readFileSync(file, 'utf8')
  await restartWith('schema-registry2', 'kafkastore.topic=_other\n')
  await waitUntil('the instance answers', () => callRegistry(addresses[1] ?? '', 'GET', '/subjects'))
  expect(await kdr(5, 'recover', ...GRANTS)).toContain('use different topics')
  writeFileSync(file, properties)
  await restartWith('schema-registry2', '')
  await waitUntil('the instance answers', () => callRegistry(addresses[1] ?? '', 'GET', '/subjects'))
  await expectWorkingClients()
})

it('advises the export first in a complete loss, which saves a schema that is newer than the backup', async () => {
  await kdr(0, 'backup', 'create')
  const { body } = await callRegistry(addresses[0] ?? '', 'POST', '/subjects/late/versions', { schema: '"int"' })
  await openLabFaults(inLab('lab.json')).inject('wipe-broker', {}, newDeadline())
  expect(await kdr(0, 'diagnose')).toMatch(/complete-loss.*first run kdr schemas export FILE/)
  await kdr(20, 'schemas', 'export', inHome('lost.json'))
  const rebuilt = await kdr(
    0,
    'recover',
    'complete-loss',
    ...grantRecovery('prod', 'delete', 'lose-data'),
    '--accept-loss',
    'all',
  )
  expect(rebuilt).toMatch(/late 1 .* that the backup lacks; kdr keeps a copy.*1 version restored/)
  expect((await callRegistry(addresses[1] ?? '', 'GET', '/subjects/late/versions/1')).body).toMatchObject(
    body as object,
  )
  await expectWorkingClients()
})

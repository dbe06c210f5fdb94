// Confluent's serializers write before and after the last backup, and the registry loses its topic. After the recovery,
// each record decodes as it did, or the run has named its topic.
// KDR_REGISTRY_COMMAND names a program that starts another registry from a properties file, as schema-registry-start does.
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { isIdPlaceholder } from '../../src/model/schema-registry.ts'
import { CONFLUENT_KAFKA, installFromPyPi } from '../lab/install.ts'
import { getSandboxLabs, openLabClients, type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'
import { callRegistry, recreateSchemasTopic } from '../real/registry-client.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const COMMAND = process.env['KDR_REGISTRY_COMMAND']
const NAME = 'serializers'
const PROGRAMS = path.join(import.meta.dirname, '../lab/serializers')
const NODES = ['schema-registry1', 'schema-registry2']
const TOPICS = ['orders:avro', 'users:avro', 'parcels:json', 'payments:avro', 'mails:avro', 'news:avro']
const GRANTS = ['--non-interactive', '--confirm', NAME, '--allow', 'restart,change,lose-data']

let lab: ProcessLab
let address: string
let packages: string

const kdr = (...args: readonly string[]) => lab.sandbox.kdr([...args, '--cluster', NAME, '--timeout', '60s'])
const getStoreFlag = () => ['--store', path.join(lab.sandbox.home, 'store')]
const diagnose = async () => JSON.parse((await kdr('diagnose', ...getStoreFlag(), '--output', 'json')).out) as unknown

const runClient = async (...args: readonly string[]) => {
  const argv = [path.join(PROGRAMS, 'client.py'), lab.clients.endpoints.join(), `http://${address}`, ...args]
  const { stdout } = await promisify(execFile)('python3', argv, { env: { ...process.env, PYTHONPATH: packages } })
  return JSON.parse(stdout) as Record<string, readonly unknown[]>
}
const readAll = () => runClient('read', ...TOPICS)

const restartRegistry = async (meanwhile: () => unknown): Promise<void> => {
  const uids = await lab.clients.uids()
  for (const name of NODES)
    await lab.clients.platform.stop({ name, uid: uids[name] ?? null }, { grace: 20_000 }, newDeadline())
  await meanwhile()
  const { platform, kafka } = lab.clients
  for (const name of NODES) await platform.start({ name, uid: null }, newDeadline())
  const nodes = (await platform.members(newDeadline())).filter(({ name }) => NODES.includes(name))
  address = nodes[0]?.addresses[0] ?? ''
  const isWritable = async () => {
    for (const {
      addresses: [each = ''],
    } of nodes)
      expect(await callRegistry(each, 'PUT', '/config', { compatibility: 'BACKWARD' })).toMatchObject({ status: 200 })
    return (await kafka.describeGroup('schema-registry', newDeadline())).members.length === NODES.length
  }
  await waitUntil('both instances accept a write', isWritable, 300_000)
  for (const name of NODES)
    expect(readFileSync(path.join(getSandboxLabs(lab.sandbox), NAME, name, 'start.sh'), 'utf8')).toContain(
      COMMAND ?? 'main.js',
    )
}
const loseSchemas = () => restartRegistry(() => recreateSchemasTopic(lab.clients, []))

const useOtherRegistry = async (): Promise<void> => {
  if (COMMAND === undefined) return
  const program = JSON.stringify([path.join(PROGRAMS, 'other-registry.mjs'), COMMAND]).slice(1, -1)
  const file = path.join(getSandboxLabs(lab.sandbox), NAME, 'lab.json')
  writeFileSync(file, readFileSync(file, 'utf8').replaceAll(/"[^"]+\/registry\/main\.js"/g, program))
  await lab.clients.close()
  lab = { ...lab, clients: openLabClients(lab.sandbox, NAME) }
}

/** Returns the topics that the shortfalls of the run name. */
const recover = async (exit: number, ...flags: readonly string[]): Promise<readonly string[]> => {
  const { out } = expectExit(await kdr('recover', 'schema-registry', ...GRANTS, '--output', 'json', ...flags), exit)
  const { shortfalls } = (JSON.parse(out) as { verdict: { shortfalls: { what: string }[] } }).verdict
  const named = shortfalls.flatMap(
    ({ what }) => /records of (.+?) (?:do not|may) decode/.exec(what)?.[1]?.split(', ') ?? [],
  )
  return [...new Set(named)].sort()
}

describe("schema recovery for records written by Confluent's serializers", { timeout: 900_000 }, () => {
  const saved = { orders: [{ id: 'x-orders' }], users: [{ name: 'x-users' }], parcels: [{ to: 'x-parcels' }] }
  beforeAll(async () => {
    packages = installFromPyPi(CONFLUENT_KAFKA)
    lab = await startProcessLab(NAME, '4', ['--with', 'schema-registry'])
    await restartRegistry(useOtherRegistry)
    const topics = TOPICS.map((each) => ({
      name: each.split(':')[0] ?? '',
      partitions: 1,
      replicationFactor: 3,
      configs: {},
    }))
    await lab.clients.write.restore.createTopics(topics, newDeadline())
    await runClient('write', 'orders:avro:id', 'users:avro:name', 'parcels:json:to')
    await callRegistry(address, 'POST', '/subjects/retired/versions', { schema: '"int"' })
    await callRegistry(address, 'DELETE', '/subjects/retired')
    await callRegistry(address, 'POST', '/subjects/:.team:pay-value/versions', { schema: '"long"' })
    await callRegistry(address, 'PUT', '/config/orders-value', { compatibility: 'FULL' })
    expectExit(await kdr('backup', 'create', ...getStoreFlag()), 0)
  }, 900_000)
  afterAll(() => stopProcessLab(lab))

  it('keeps the records decodable after _schemas was recreated under the running registry', async () => {
    expect(await diagnose()).toMatchObject({ verdict: 'healthy' })
    await recreateSchemasTopic(lab.clients, [])
    expect(await diagnose()).toMatchObject({
      verdict: 'schema-registry',
      doNot: expect.arrayContaining([expect.stringContaining('do not restart')]),
    })
    const file = path.join(lab.sandbox.home, 'memory.json')
    expectExit(await kdr('schemas', 'export', file), 20)
    expect(await recover(0, '--schemas', file)).toEqual([])
    expect(await readAll()).toMatchObject(saved)
  })

  it('names the topics whose records no longer decode correctly if a producer registers a schema before the recovery', async () => {
    await runClient('write', 'payments:avro:iban')
    await loseSchemas()
    await runClient('write', 'mails:avro:subject')
    expect((await readAll())['orders']).toEqual([{ subject: 'x-orders' }])
    expect(await diagnose()).toMatchObject({ verdict: 'schema-registry', because: expect.stringContaining('has lost') })
    expect(await recover(20, '--backup', 'latest', ...getStoreFlag())).toEqual(['mails', 'orders', 'payments'])
    await runClient('write', 'news:avro:title')
    expect(await readAll()).toEqual({
      ...saved,
      orders: [{ subject: 'x-orders' }],
      payments: [null],
      mails: [{ subject: 'x-mails' }],
      news: [{ title: 'x-news' }],
    })
  })

  it('restores the old schema of an id that was reused after the loss if --accept-loss all is given, and the schema survives a registry restart', async () => {
    expect(await recover(20, '--backup', 'latest', ...getStoreFlag(), '--accept-loss', 'all')).toEqual([
      'mails',
      'orders',
      'payments',
    ])
    await runClient('write', 'mails:avro:subject')
    const expected = {
      ...saved,
      payments: [null],
      mails: [{ id: 'x-mails' }, { subject: 'x-mails' }],
      news: [{ title: 'x-news' }],
    }
    expect(await readAll()).toEqual(expected)
    await restartRegistry(() => {})
    expect(await readAll()).toEqual(expected)
    expect(await diagnose()).toMatchObject({ verdict: 'healthy' })
  })

  it('makes the records decodable again by restoring a backup while the Schema Registry keeps running', async () => {
    await lab.clients.write.restore.deleteTopics(
      TOPICS.map((each) => each.split(':')[0] ?? ''),
      newDeadline(),
    )
    await loseSchemas()
    expectExit(await kdr('backup', 'restore', 'latest', 'all', ...getStoreFlag(), ...GRANTS), 0)
    expect(await readAll()).toMatchObject(saved)
    const ask = async (at: string) => (await callRegistry(address, 'GET', at)).body
    expect(await ask('/config/orders-value')).toEqual({ compatibilityLevel: 'FULL' })
    const subjects = (await ask('/subjects')) as string[]
    expect(subjects.filter((subject) => !isIdPlaceholder({ subject })).sort()).toEqual([
      ':.team:pay-value',
      'orders-value',
      'parcels-value',
      'users-value',
    ])
  })
})

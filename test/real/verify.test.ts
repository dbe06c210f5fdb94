// kdr verify on a real cluster with a registry and an application: it passes, and each problem alone makes it fail by
// name.
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { readNodeProcess, startNodeProcess, stopNodeProcess } from '../../src/adapters/process/control.ts'
import { type ProcessNode, readProcessState } from '../../src/adapters/process/state-file.ts'
import { canMountTmpfs, mountLabDisks } from '../../src/lab/disk-faults.ts'
import { findLab } from '../../src/lab/labs.ts'
import { LAB_APPLICATION_TOPIC } from '../../src/model/lab.ts'
import { areAllInSync, type ProcessLab, startProcessLab, stopProcessLab } from './harness.ts'
import { expectExit } from './kdr-run.ts'
import { callRegistry } from './registry-client.ts'
import { newDeadline, waitUntil } from './waiting.ts'

const NAME = 'verify4'
const SUBJECT = 'orders-value'
let lab: ProcessLab
let config = ''
let nodes: readonly ProcessNode[] = []

const nodeOf = (role: ProcessNode['roles'][number]): ProcessNode => {
  const found = nodes.find(({ roles }) => roles.includes(role))
  if (found === undefined) throw new Error(`the lab has no ${role}`)
  return found
}

interface Document {
  readonly result: string
  readonly exitCode: number
  readonly checks: readonly { readonly id: string; readonly result: string; readonly detail: string }[]
  readonly notChecked: readonly { readonly what: string }[]
  readonly load: { readonly bytesPerSecond: number } | null
}

const verify = async (...args: readonly string[]): Promise<Document> =>
  (await lab.sandbox.json(['verify', ...args, '--config', config])) as Document
const having = ({ checks }: Document, result: string): readonly string[] =>
  checks.flatMap((check) => (check.result === result ? [`${check.id}: ${check.detail}`] : []))
const ids = (document: Document, result: string) => having(document, result).map((words) => words.split(':')[0])

const register = async (version: number, id: number): Promise<void> => {
  const [registry = ''] = nodeOf('schema-registry').listeners
  const schema = JSON.stringify({ type: 'record', name: 'Order', fields: [{ name: 'id', type: 'string' }] })
  await callRegistry(registry, 'PUT', `/mode/${SUBJECT}`, { mode: 'IMPORT' })
  expect(await callRegistry(registry, 'POST', `/subjects/${SUBJECT}/versions`, { schema, version, id })).toMatchObject({
    status: 200,
  })
  await callRegistry(registry, 'PUT', `/mode/${SUBJECT}`, { mode: 'READWRITE' })
}

beforeAll(async () => {
  lab = await startProcessLab(NAME, '4', ['--with', 'schema-registry,application'])
  const found = findLab(NAME, path.join(lab.sandbox.home, 'kdr', 'labs'))
  if (found === null) throw new Error('no lab')
  nodes = readProcessState(found.stateFile).nodes
  const application = nodeOf('service')
  const url = `http://${application.listeners[0]}`
  config = path.join(lab.sandbox.home, 'kdr.yaml')
  writeFileSync(
    config,
    `default: prod
clusters:
  prod:
    platform: { process: { state: ${found.stateFile} } }
    thresholds: { lagInterval: 3s, diskUsed: 0.99, roundTripP99: 20s, throughput: 0.01, slowdown: 100 }
    applications: [{ name: ${application.name}, health: '${url}/health' }]
    event: { url: '${url}/events', topic: ${LAB_APPLICATION_TOPIC} }
`,
  )
  await register(1, 7)
  await waitUntil('the application is healthy', async () => (await fetch(`${url}/health`)).ok)
})
afterAll(() => stopProcessLab(lab))

describe('kdr verify', () => {
  it('passes on a healthy cluster, writes a JUnit report, and leaves no canary topic', async () => {
    const junit = path.join(lab.sandbox.home, 'verify.xml')
    const ran = await lab.sandbox.kdr(['verify', '--config', config, '--junit', junit], { env: { COLUMNS: '80' } })
    expect(ran.out).toMatch(/^PASS: \d+ inconclusive, \d+ passed of \d+ checks; \d+ not checked$/m)
    expect(ran.out).toMatch(/A test event arrives in its topic/)
    expectExit(ran, 0)
    expect(readFileSync(junit, 'utf8')).toMatch(/failures="0" errors="0"/)
    // Nothing of it stays, and there is nothing to resume.
    expect((await lab.clients.rows()).filter(({ topic }) => topic.startsWith('__kdr_canary_'))).toEqual([])
    expect(await lab.sandbox.json(['runs', 'list'])).toMatchObject({
      runs: [{ scenario: 'verify', outcome: 'recovered', resumable: false }],
    })
  })

  it('checks Kafka with only a bootstrap address, and lists the checks that it had to leave out', async () => {
    const document = (await lab.sandbox.json([
      'verify',
      'system',
      '--bootstrap',
      lab.clients.endpoints.join(','),
    ])) as Document
    expect(having(document, 'FAIL')).toEqual([])
    expect(having(document, 'UNKNOWN')).toEqual([])
    expect(document.notChecked.map(({ what }) => what)).toEqual(['Nodes', 'Schema Registry', 'Kafka Connect'])
    expect(document.exitCode).toBe(0)
  })

  it('fails if one partition is under-replicated while every node runs', async () => {
    const { kafka } = lab.clients
    const row = (await lab.clients.rows()).find(({ topic }) => topic === '__kdr_orders')
    if (row === undefined) throw new Error('no partition')
    const value = Buffer.alloc(100_000, 'x')
    for (let sent = 0; sent < 20; sent += 1) await kafka.append(row, [{ key: null, value }], newDeadline())
    const [first = 1, second = 2, third = 3] = row.replicas
    await kafka.reassign([{ ...row, replicas: [first, second] }], newDeadline())
    await waitUntil('two replicas', async () =>
      (await lab.clients.rows()).some(
        (now) => now.topic === row.topic && now.partition === row.partition && now.replicas.length === 2,
      ),
    )
    const throttle = (rate: string | null, replicas: string | null) =>
      Promise.all([
        ...[first, second, third].map((id) =>
          kafka.alterConfigs(
            { type: 'broker', name: String(id) },
            { 'leader.replication.throttled.rate': rate, 'follower.replication.throttled.rate': rate },
            newDeadline(),
          ),
        ),
        kafka.alterConfigs(
          { type: 'topic', name: row.topic },
          { 'leader.replication.throttled.replicas': replicas, 'follower.replication.throttled.replicas': replicas },
          newDeadline(),
        ),
      ])
    await throttle('1', '*')
    await kafka.reassign([{ ...row, replicas: row.replicas }], newDeadline())
    const document = await verify('system')
    expect(ids(document, 'FAIL')).toEqual(['under-replicated'])
    expect(having(document, 'FAIL')[0]).toContain(`${row.topic}-${row.partition}`)
    expect(document.exitCode).toBe(1)
    await throttle(null, null)
    await waitUntil('every replica is back', async () => areAllInSync(await lab.clients.rows()))
  })

  it("fails if a schema's id differs from its id in the schema export", async () => {
    const manifest = path.join(lab.sandbox.home, 'schemas.json')
    expectExit(await lab.sandbox.kdr(['schemas', 'export', manifest, '--config', config]), 0)
    expect(having(await verify('system', '--schemas', manifest), 'FAIL')).toEqual([])
    const [registry = ''] = nodeOf('schema-registry').listeners
    await callRegistry(registry, 'DELETE', `/subjects/${SUBJECT}`)
    await callRegistry(registry, 'DELETE', `/subjects/${SUBJECT}?permanent=true`)
    await register(1, 8)
    const document = await verify('system', '--schemas', manifest)
    expect(having(document, 'FAIL')).toEqual([
      expect.stringMatching(/^registry-schemas: 1 of 1 are missing or have another text: orders-value 1 \(id 7\)/),
    ])
  })

  it('fails if Schema Registry answers reads but cannot write', async () => {
    const { kafka } = lab.clients
    await kafka.alterConfigs({ type: 'topic', name: '_schemas' }, { 'max.message.bytes': '10' }, newDeadline())
    const document = await verify('system')
    expect(ids(document, 'FAIL')).toEqual(['registry-proof'])
    expect(having(document, 'FAIL')[0]).toContain('a write fails')
    await kafka.alterConfigs({ type: 'topic', name: '_schemas' }, { 'max.message.bytes': null }, newDeadline())
    await waitUntil('the registry writes again', async () => ids(await verify('system'), 'FAIL').length === 0)
  })

  it('fails for a committed offset beyond the log end offset, and for lag that grows', async () => {
    const commit = (group: string, topic: string, offset: bigint) =>
      lab.clients.kafka.commitOffsets(
        group,
        [{ topic, partition: 0, offset, leaderEpoch: -1, metadata: '' }],
        newDeadline(),
      )
    await commit('ahead', '__kdr_orders', 1_000_000n)
    const ahead = await verify('application')
    expect(having(ahead, 'FAIL')).toEqual([
      expect.stringMatching(/^group-offsets: ahead is at 1000000 of __kdr_orders-0, which ends at \d+$/),
    ])
    await commit('ahead', '__kdr_orders', 0n)
    // The application writes one record a second, and this group reads none.
    const rows = (await lab.clients.rows()).filter(({ topic }) => topic === LAB_APPLICATION_TOPIC)
    const offsets = rows.map(({ topic, partition }) => ({
      topic,
      partition,
      offset: 0n,
      leaderEpoch: -1,
      metadata: '',
    }))
    await lab.clients.kafka.commitOffsets('behind', offsets, newDeadline())
    const behind = await verify('application')
    expect(having(behind, 'FAIL')).toEqual([
      expect.stringMatching(
        /^lag: behind is \d+ records? behind, and that grows; it has no members\. .*memberlessGroups$/,
      ),
    ])
  })

  it('saves a performance baseline, and compares a later run with it', async () => {
    const first = await verify('performance', '--save-baseline')
    expect(ids(first, 'INCONCLUSIVE')).toEqual(['throughput', 'latency'])
    expect(first.load?.bytesPerSecond).toBeGreaterThan(0)
    expect(ids(await verify('performance'), 'PASS')).toEqual(['throughput', 'latency'])
  })

  it.skipIf(!canMountTmpfs())('fails for a disk that is 90 % full', async () => {
    const node = nodeOf('broker')
    const [folder = ''] = node.dataDirs
    await stopNodeProcess(
      node,
      { name: node.name, uid: (await readNodeProcess(node))?.uid ?? null },
      60_000,
      newDeadline(),
    )
    await mountLabDisks(node.name, node.dataDirs)
    const { statfsSync } = await import('node:fs')
    const { blocks, bfree, bsize } = statfsSync(folder)
    writeFileSync(path.join(folder, 'filler'), Buffer.alloc(Math.max(0, Math.floor((bfree - blocks * 0.1) * bsize))))
    await startNodeProcess(node, { name: node.name, uid: null }, newDeadline())
    await waitUntil('every replica is back', async () => areAllInSync(await lab.clients.rows()))
    const strict = path.join(lab.sandbox.home, 'strict.yaml')
    writeFileSync(strict, readFileSync(config, 'utf8').replace('diskUsed: 0.99', 'diskUsed: 0.85'))
    const document = (await lab.sandbox.json(['verify', 'system', '--config', strict])) as Document
    expect(having(document, 'FAIL')).toContainEqual(expect.stringMatching(/^disk: .*is (89|90|91) % full/))
  })
})

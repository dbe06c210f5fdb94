// The Schema Registry suite on processes, and what needs access to them: a wrong configuration, a killed import,
// and old records that decode again in a new cluster.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { registerSampleSchemas, SAMPLE_VERSIONS } from '../helpers/sample-schemas.ts'
import {
  expectAllVersions,
  expectRegistryRecovery,
  getSchemasFile,
  IMPORT_STEPS,
  loseSchemas,
  openRegistryClient,
  type RegistryTestLab,
  readInstanceVersions,
  testImportAndKafkaFailures,
  testRegistryRecovery,
  waitForVersions,
  waitForWritableRegistry,
} from '../lab/schema-registry.suite.ts'
import { expectRefusal, runDiagnose, type TestLab, useLab } from '../lab/test-lab.ts'
import { areAllInSync, getSandboxLabs } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'
import { openProcessTestLab, type ProcessTestLab } from '../real/process-lab.ts'
import { callRegistry } from '../real/registry-client.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const KILL_PRELOAD = path.join(import.meta.dirname, '..', 'real', 'kill-in-import.mjs')
const REGISTRY_NODES = ['schema-registry1', 'schema-registry2'] as const
const ORDERS_PARTITIONS = [1, 2].map((partition) => ({ topic: '__kdr_orders', partition }))

interface ProcessRegistryLab extends RegistryTestLab, ProcessTestLab {
  /** `host:port` of the first instance. */
  readonly address: string
}

const openEmptyRegistryLab = async (name: string, kafka: LabVersion): Promise<ProcessRegistryLab> => {
  const lab = await openProcessTestLab(name, kafka, ['--with', 'schema-registry'])
  const nodes = await lab.clients.platform.members(newDeadline())
  const addresses = REGISTRY_NODES.map((each) => nodes.find((node) => node.name === each)?.addresses[0] ?? '')
  return {
    ...lab,
    versions: SAMPLE_VERSIONS,
    fullSubject: 'customer',
    workloads: REGISTRY_NODES,
    address: addresses[0] ?? '',
    listUrls: () => addresses.map((address) => `http://${address}`),
  }
}

const readOrders = async ({ clients }: TestLab): Promise<readonly Buffer[]> => {
  const pages = await Promise.all(
    ORDERS_PARTITIONS.map((at) => clients.kafka.fetch(at, 0n, { maxBytes: 1 << 20, maxWait: 500 }, newDeadline())),
  )
  return pages.flatMap(({ records }) => records.map(({ value }) => value ?? Buffer.alloc(0)))
}

/** Uses avsc directly, with the schema that the record's id names. */
const decodeAvro = async (address: string, value: Buffer): Promise<unknown> => {
  expect(value[0]).toBe(0)
  const { body } = await callRegistry(address, 'GET', `/schemas/ids/${value.readInt32BE(1)}`)
  // biome-ignore lint/correctness/noUnresolvedImports: its main is a folder, which Node resolves and Biome does not.
  const { default: avro } = await import('avsc')
  return avro.Type.forSchema(JSON.parse((body as { schema: string }).schema)).fromBuffer(value.subarray(5))
}

const testProcessFaults = (getLab: () => ProcessRegistryLab): void => {
  it('names the setting to change if two Schema Registry instances advertise the same URL, and restarts nothing', async () => {
    const lab = getLab()
    const { platform, kafka, uids } = lab.clients
    const start = (name: string) => platform.start({ name, uid: null }, newDeadline())
    const stop = async (name: string) =>
      platform.stop({ name, uid: (await uids())[name] ?? null }, { grace: 20_000 }, newDeadline())
    const file = lab.nodePath(REGISTRY_NODES[1], 'node.properties')
    const properties = readFileSync(file, 'utf8')
    await stop(REGISTRY_NODES[1])
    writeFileSync(
      file,
      `${properties}advertised.port=${lab.address.split(':')[1]}\nkafkastore.init.timeout.ms=600000\n`,
    )
    await start(REGISTRY_NODES[1])
    await waitUntil(
      'both are in the group',
      async () => (await kafka.describeGroup('schema-registry', newDeadline())).members.length === 2,
    )
    expect(await runDiagnose(lab)).toMatchObject({ verdict: 'schema-registry' })
    expect(await expectRefusal(lab, 'schema-registry')).toMatch(/advertises http.*host\.name/)
    writeFileSync(file, properties)
    for (const node of REGISTRY_NODES) await stop(node)
    for (const node of REGISTRY_NODES) await start(node)
    await waitForWritableRegistry(lab)
  })

  it('resumes a schema import after kdr was killed, keeps the schema ids, and takes the registry out of IMPORT mode', async () => {
    const lab = getLab()
    await loseSchemas(lab)
    const grants = ['--non-interactive', '--allow', 'restart,change']
    const args = ['recover', 'schema-registry', ...lab.flags, ...grants, '--schemas', getSchemasFile(lab, 'plain')]
    expectExit(await lab.sandbox.kdr(args, { env: { KDR_KILL_REGISTER: '3' }, preload: KILL_PRELOAD }), 'SIGKILL')
    expect((await readInstanceVersions(lab))[0]).toHaveLength(3)
    expect(await openRegistryClient(lab).mode(`http://${lab.address}`, null, newDeadline())).toBe('IMPORT')
    expectExit(await lab.sandbox.kdr(['runs', 'resume', ...grants]), 0)
    await expectAllVersions(lab)
  })
}

const kafka = '4'

describe(`kdr on Kafka ${kafka} as local processes`, () => {
  const getLab = useLab(async () => {
    const lab = await openEmptyRegistryLab(`registry-${kafka}`, kafka)
    await waitForWritableRegistry(lab)
    await registerSampleSchemas(openRegistryClient(lab), lab.clients.kafka, `http://${lab.address}`, newDeadline())
    return lab
  })
  testRegistryRecovery(getLab, () => {
    testImportAndKafkaFailures(getLab)
    testProcessFaults(getLab)
  })

  it('restores the old schemas beside a schema that was registered after the loss', async () => {
    const lab = getLab()
    await loseSchemas(lab)
    expect(
      (await callRegistry(lab.address, 'POST', '/subjects/foreign/versions', { schema: '"string"' })).body,
    ).toEqual({ id: 1 })
    await waitForVersions(lab, ['foreign 1 1'])
    await expectRegistryRecovery(
      { ...lab, versions: [...lab.versions, 'foreign 1 1'].sort() },
      '--schemas',
      getSchemasFile(lab, 'plain'),
    )
  })

  it("runs the team's script as kdr advises for .avsc files, and its schema gets no id of an old record", async () => {
    const lab = getLab()
    const [folder, config] = [path.join(lab.sandbox.home, 'kafka-schemas'), path.join(lab.sandbox.home, 'team.yaml')]
    const header = 'content-type: application/vnd.schemaregistry.v1+json'
    const body = JSON.stringify({ schema: '"long"' })
    const script = `#!/bin/sh\ncurl -fsS --noproxy '*' -H '${header}' -d '${body}' http://${lab.address}/subjects/again/versions > answer`
    mkdirSync(folder)
    writeFileSync(path.join(folder, 'register-schemas.sh'), script, { mode: 0o755 })
    const platform = { process: { state: path.join(getSandboxLabs(lab.sandbox), `registry-${kafka}`, 'lab.json') } }
    writeFileSync(config, `clusters: ${JSON.stringify({ prod: { platform, stability: { interval: '1s' } } })}\n`)
    const recover = (...flags: readonly string[]) =>
      lab.sandbox.kdr(['recover', 'schema-registry', '--cluster', 'prod', '--config', config, ...flags])

    await loseSchemas(lab)
    const { err } = expectExit(await recover('--schemas', folder), 2)
    writeFileSync(config, `steps:\n${/^ +- title:.*\n(?: +\w.*\n)+/m.exec(err)?.[0]}`, { flag: 'a' })
    expectExit(await recover('--allow', 'restart,change'), 20)
    expect(JSON.parse(readFileSync(path.join(folder, 'answer'), 'utf8')).id).toBeGreaterThan(1000)
  })

  it('restores the schema ids in a new cluster, so that the old records can be decoded', async () => {
    const orders = await readOrders(getLab())
    expect(orders).toHaveLength(2)
    const fresh = await openEmptyRegistryLab(`fresh-${kafka}`, kafka)
    onTestFinished(() => fresh.close(), 300_000)
    await waitForWritableRegistry(fresh)
    for (const [index, at] of ORDERS_PARTITIONS.entries())
      await fresh.clients.kafka.produce(at, [{ key: null, value: orders[index] ?? null }], newDeadline())
    const copies = await readOrders(fresh)
    expect(copies).toEqual(orders)
    expect((await callRegistry(fresh.address, 'GET', '/schemas/ids/7')).status).toBe(404)
    expect(await expectRegistryRecovery(fresh, '--schemas', getSchemasFile(getLab(), 'plain'))).toEqual(
      expect.arrayContaining(IMPORT_STEPS),
    )
    expect(await Promise.all(copies.map((value) => decodeAvro(fresh.address, value)))).toMatchObject([
      { id: 'a1' },
      { id: 'a1', note: '' },
    ])
    expect(areAllInSync(await fresh.clients.rows())).toBe(true)
  })
})

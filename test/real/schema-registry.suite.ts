// The Schema Registry recovery through bin/kdr.js, on the lab's two instances over a real cluster: every cause, every refusal,
// and old records that decode again, also in a new cluster.
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openSchemaRegistry } from '../../src/adapters/schema-registry/open-registry.ts'
import type { LabVersion } from '../../src/model/lab.ts'
import type { SchemaManifest } from '../../src/model/schema-registry.ts'
import type { KafkaRecord } from '../../src/ports/kafka.ts'
import { readSchemaVersions } from '../../src/survey/schema-registry.ts'
import { formatSchemaVersions, registerSampleSchemas, SAMPLE_VERSIONS } from '../helpers/sample-schemas.ts'
import { areAllInSync, type KdrResult, type ProcessLab, parseEvents, startProcessLab, stopProcessLab, waitUntil } from './harness.ts'
import { callRegistry } from './registry-client.ts'

const KILL_PRELOAD = path.join(import.meta.dirname, 'kill-in-import.mjs')
const newDeadline = () => AbortSignal.timeout(60_000)
const REGISTRY_NODES = ['schema-registry1', 'schema-registry2'] as const
const ORDERS_PARTITIONS = [1, 2].map((partition) => ({ topic: '__kdr_orders', partition }))

/** A lab with two registries, and direct access to them for the test's checks. */
const openRegistryLab = async (lab: ProcessLab) => {
  const { sandbox, clients, name } = lab
  const registry = openSchemaRegistry({ dial: clients.platform.dial, ca: null, auth: null, timeout: 20_000 })
  const nodes = await clients.platform.members(newDeadline())
  const urls = REGISTRY_NODES.map((each) => `http://${nodes.find((node) => node.name === each)?.addresses[0]}`)
  const waitForWritable = (url: string) =>
    waitUntil(
      `${url} takes a write`,
      async () => {
        await registry.configure(url, '__kdr_canary_test', 'NONE', newDeadline())
        return true
      },
      120_000,
    )
  const fileOf = (node: string, file: string) => path.join(sandbox.home, 'kdr', 'labs', name, node, file)
  return {
    ...lab,
    registry,
    urls,
    fileOf,
    kdr: (...args: readonly string[]) => sandbox.kdr([...args, '--cluster', name]),
    recover: (...flags: readonly string[]) =>
      sandbox.kdr(['recover', 'schema-registry', '--cluster', name, '--non-interactive', '--allow', 'restart,change,stop', '--confirm', name, ...flags]),
    injectFault: async (fault: string, ...flags: readonly string[]) => {
      const result = await sandbox.kdr(['lab', 'break', fault, '--name', name, ...flags])
      expect(result.code, result.err).toBe(0)
    },
    start: (node: string) => clients.platform.start({ name: node, uid: null }, newDeadline()),
    stop: async (node: string) => clients.platform.stop({ name: node, uid: (await clients.uids())[node] ?? null }, { grace: 20_000 }, newDeadline()),
    writable: async () => {
      for (const url of urls) await waitForWritable(url)
      await registry.remove(urls[0] ?? '', '__kdr_canary_test', newDeadline())
    },
    served: async (url: string) => formatSchemaVersions(await readSchemaVersions(registry, url, newDeadline())),
    records: async (): Promise<readonly KafkaRecord[]> => {
      const pages = await Promise.all(ORDERS_PARTITIONS.map((at) => clients.kafka.fetch(at, 0n, { maxBytes: 1 << 20, maxWait: 500 }, newDeadline())))
      return pages.flatMap((page) => page.records)
    },
  }
}
type RegistryLab = Awaited<ReturnType<typeof openRegistryLab>>

const flattenOutput = (result: KdrResult): string => (result.out + result.err).replaceAll(/\s+/g, ' ')
const findLastStep = (result: KdrResult) =>
  parseEvents(result)
    .filter(({ type }) => type === 'step.started')
    .at(-1)
const listIntentKeys = (result: KdrResult) =>
  parseEvents(result)
    .filter(({ type }) => type === 'step.intent')
    .map((event) => String(event['key']))

/** Reads from one instance in a loop. The returned function stops it, and counts the answered and the failed reads. */
const startReadLoop = (url: string) => {
  const count = { answered: 0, failed: 0 }
  let running = true
  const ended = (async () => {
    while (running) {
      const response = await callRegistry(url.replace('http://', ''), 'GET', '/schemas/ids/7').catch(() => ({ status: 0 }))
      if (response.status === 200) count.answered += 1
      else count.failed += 1
      await new Promise((resolve) => setTimeout(resolve, 50))
    }
  })()
  return async () => {
    running = false
    await ended
    return count
  }
}

/** Uses avsc directly, with the schema that the record's id names. */
const decodeAvro = async (url: string, value: Buffer | null): Promise<unknown> => {
  const bytes = value ?? Buffer.alloc(0)
  expect(bytes[0]).toBe(0)
  const { body } = await callRegistry(url.replace('http://', ''), 'GET', `/schemas/ids/${bytes.readInt32BE(1)}`)
  // biome-ignore lint/correctness/noUnresolvedImports: its main is a folder, which Node resolves and Biome does not.
  const { default: avro } = await import('avsc')
  return avro.Type.forSchema(JSON.parse((body as { schema: string }).schema)).fromBuffer(bytes.subarray(5))
}

export const describeProcessRegistry = (kafka: LabVersion) =>
  describe(`the schema registry of Kafka ${kafka}`, () => {
    let folder: string
    let registryLab: RegistryLab
    let oldRecords: readonly KafkaRecord[] = []
    /** With the topic's records, and without. */
    const fullManifest = () => path.join(folder, 'schemas.json')
    const plainManifest = () => path.join(folder, 'schemas-plain.json')

    beforeAll(async () => {
      folder = mkdtempSync(path.join(tmpdir(), 'kdr-schemas-'))
      registryLab = await openRegistryLab(await startProcessLab(`registry-${kafka}`, kafka, ['--with', 'schema-registry']))
      await registryLab.writable()
      await registerSampleSchemas(registryLab.registry, registryLab.clients.kafka, registryLab.urls[0] ?? '', newDeadline())
      await expectVersions(SAMPLE_VERSIONS)
    })
    afterAll(async () => {
      await stopProcessLab(registryLab)
      rmSync(folder, { recursive: true, force: true })
    })

    const expectVersions = async (expected: readonly string[]) => {
      for (const url of registryLab.urls)
        await waitUntil(`${url} serves ${expected.length} versions`, async () => (await registryLab.served(url)).length === expected.length)
      for (const url of registryLab.urls) expect(await registryLab.served(url)).toEqual(expected)
    }
    const expectRecovery = async (...flags: readonly string[]): Promise<KdrResult> => {
      const result = await registryLab.recover('--output', 'ndjson', ...flags)
      expect(result.code, result.out + result.err).toBe(0)
      expect(parseEvents(result).at(-1)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      await expectVersions(SAMPLE_VERSIONS)
      for (const url of registryLab.urls) expect(await registryLab.registry.mode(url, null, newDeadline())).toBe('READWRITE')
      expect(await registryLab.registry.config(registryLab.urls[1] ?? '', 'customer', newDeadline())).toBe('FULL')
      return result
    }
    /** Expects this exit code, and that nothing was touched. */
    const expectRefused = async (code: number, ...flags: readonly string[]): Promise<string> => {
      const before = await registryLab.clients.uids()
      const result = await registryLab.recover(...flags)
      expect(result.code, result.out + result.err).toBe(code)
      expect(await registryLab.clients.uids()).toEqual(before)
      return flattenOutput(result)
    }

    it('well: healthy, nothing to recover, and exported for its owner only', async () => {
      await waitUntil(
        'healthy',
        async () => (JSON.parse((await registryLab.kdr('diagnose', '--output', 'json')).out) as { verdict: string }).verdict === 'healthy',
      )
      expect(await expectRefused(5)).toContain('nothing to recover')
      const result = await registryLab.kdr('schemas', 'export', fullManifest(), '--output', 'json')
      expect(result.code, result.err).toBe(0)
      expect(JSON.parse(result.out)).toMatchObject({
        schema: 'kdr/schemas-export/1',
        file: fullManifest(),
        versions: SAMPLE_VERSIONS.length,
        complete: true,
        missing: [],
      })
      expect(statSync(fullManifest()).mode & 0o777).toBe(0o600)
      const manifest = JSON.parse(readFileSync(fullManifest(), 'utf8')) as SchemaManifest
      expect(formatSchemaVersions(manifest.versions)).toEqual(SAMPLE_VERSIONS)
      expect(manifest.raw?.records.length).toBeGreaterThan(SAMPLE_VERSIONS.length)
      writeFileSync(plainManifest(), JSON.stringify({ ...manifest, checksum: undefined, raw: null }))
      const again = await registryLab.kdr('schemas', 'export', fullManifest())
      expect(again.code, again.err).toBe(2)
      expect(JSON.parse(readFileSync(fullManifest(), 'utf8'))).toEqual(manifest)
    })

    it('one killed: diagnosed, previewed, refused without a grant, and restarted while the other serves every read', async () => {
      await registryLab.injectFault('kill-registry')
      const before = await registryLab.clients.uids()
      const [down] = REGISTRY_NODES.filter((node) => before[node] === null)
      const other = registryLab.urls[REGISTRY_NODES.findIndex((node) => node !== down)] ?? ''
      const end = startReadLoop(other)
      const diagnosis = JSON.parse((await registryLab.kdr('diagnose', '--output', 'json')).out) as object
      expect(diagnosis).toMatchObject({ verdict: 'schema-registry', next: expect.arrayContaining(['recover', 'schema-registry']) })
      const dry = await registryLab.kdr('recover', 'schema-registry', '--dry-run', '--output', 'ndjson')
      expect(dry.code, dry.out + dry.err).toBe(0)
      expect(findLastStep(dry)).toMatchObject({ step: 'check-stability' })
      expect((await registryLab.kdr('recover', 'schema-registry', '--non-interactive')).code).toBe(4)
      expect(await registryLab.clients.uids()).toEqual(before)
      const result = await expectRecovery()
      expect(listIntentKeys(result)[0]).toBe(`restart-registry[${down}]`)
      const reads = await end()
      expect(reads.failed).toBe(0)
      expect(reads.answered).toBeGreaterThan(50)
      const after = await registryLab.clients.uids()
      for (const [node, uid] of Object.entries(before)) if (uid !== null) expect(after[node], node).toBe(uid)
    })

    it('all stopped: exported as incomplete, recovered one after the other', async () => {
      await registryLab.injectFault('stop-registry')
      const part = path.join(folder, 'part.json')
      const result = await registryLab.kdr('schemas', 'export', part)
      expect(result.code, result.err).toBe(20)
      expect((JSON.parse(readFileSync(part, 'utf8')) as SchemaManifest).missing.length).toBeGreaterThan(0)
      expect(listIntentKeys(await expectRecovery()).filter((key) => key.startsWith('restart'))).toEqual(
        REGISTRY_NODES.map((node) => `restart-registry[${node}]`),
      )
    })

    it('_schemas without a leader: a restart is refused and the Kafka repair named; after that it works again', async () => {
      await registryLab.injectFault('schemas-leaderless')
      await registryLab.injectFault('kill-registry')
      await waitUntil('nobody leads it', async () => (await registryLab.clients.rows()).some(({ topic, leader }) => topic === '_schemas' && leader < 0))
      await waitUntil('the Kafka repair is told', async () => (await expectRefused(5)).includes('kdr recover single-broker'))
      const kafkaFirst = await registryLab.kdr('recover', 'single-broker', '--non-interactive', '--allow', 'restart,change,stop', '--confirm', registryLab.name)
      expect(kafkaFirst.code, kafkaFirst.out + kafkaFirst.err).toBe(0)
      await expectRecovery()
    })

    it('two that advertise the same URL: diagnosed, and told what to set instead of being restarted', async () => {
      const file = registryLab.fileOf(REGISTRY_NODES[1], 'node.properties')
      const properties = readFileSync(file, 'utf8')
      await registryLab.stop(REGISTRY_NODES[1])
      writeFileSync(file, `${properties}advertised.port=${new URL(registryLab.urls[0] ?? '').port}\nkafkastore.init.timeout.ms=600000\n`)
      await registryLab.start(REGISTRY_NODES[1])
      await waitUntil(
        'both are in the group',
        async () => (await registryLab.clients.kafka.describeGroup('schema-registry', newDeadline())).members.length === 2,
      )
      const diagnosis = JSON.parse((await registryLab.kdr('diagnose', '--output', 'json')).out) as { verdict: string }
      expect(diagnosis.verdict).toBe('schema-registry')
      expect(await expectRefused(5)).toMatch(/advertises http.*host\.name/)
      writeFileSync(file, properties)
      for (const node of REGISTRY_NODES) await registryLab.stop(node)
      for (const node of REGISTRY_NODES) await registryLab.start(node)
      await registryLab.writable()
    })

    it('its topic lost: nothing is known of it without a manifest, and replayed with one', async () => {
      await registryLab.injectFault('lose-schemas')
      await registryLab.writable()
      for (const url of registryLab.urls) expect(await registryLab.served(url)).toEqual([])
      const result = await expectRecovery('--schemas', fullManifest())
      expect(listIntentKeys(result)).toEqual(expect.arrayContaining(['stop-registry[schema-registry1]', 'replay-schemas', 'start-registry[schema-registry2]']))
    })

    it('its topic lost, and kdr killed in the middle of the import: resumed, no id changed, back in READWRITE', async () => {
      await registryLab.injectFault('lose-schemas')
      await registryLab.writable()
      const args = ['recover', 'schema-registry', '--cluster', registryLab.name, '--non-interactive', '--allow', 'restart,change', '--schemas', plainManifest()]
      const killed = await registryLab.sandbox.kdr(args, { env: { KDR_KILL_REGISTER: '3' }, preload: KILL_PRELOAD })
      expect(killed.signal, killed.out + killed.err).toBe('SIGKILL')
      const half = await registryLab.served(registryLab.urls[0] ?? '')
      expect(half.length).toBe(3)
      expect(await registryLab.registry.mode(registryLab.urls[0] ?? '', null, newDeadline())).toBe('IMPORT')
      const resumed = await registryLab.sandbox.kdr(['runs', 'resume', '--non-interactive', '--allow', 'restart,change'])
      expect(resumed.code, resumed.out + resumed.err).toBe(0)
      await expectVersions(SAMPLE_VERSIONS)
      for (const url of registryLab.urls) expect(await registryLab.registry.mode(url, null, newDeadline())).toBe('READWRITE')
    })

    it('not empty: nothing is imported over what is there', async () => {
      await registryLab.injectFault('lose-schemas')
      await registryLab.writable()
      const foreign = { schema: '"string"' }
      const { body } = await callRegistry(registryLab.urls[0]?.replace('http://', '') ?? '', 'POST', '/subjects/foreign/versions', foreign)
      expect(body).toEqual({ id: 1 })
      await expectVersions(['foreign 1 1'])
      expect(await expectRefused(5, '--schemas', plainManifest())).toContain('42205')
      await expect(registryLab.registry.setMode(registryLab.urls[0] ?? '', null, 'IMPORT', newDeadline())).rejects.toMatchObject({ code: 'registry-42205' })
      await expectVersions(['foreign 1 1'])
      oldRecords = await registryLab.records()
      expect(oldRecords).toHaveLength(2)
    })

    it('in a fresh cluster: the old records decode, ids preserved', async () => {
      await stopProcessLab(registryLab)
      registryLab = await openRegistryLab(await startProcessLab(`fresh-${kafka}`, kafka, ['--with', 'schema-registry']))
      await registryLab.writable()
      const { kafka: probe } = registryLab.clients
      for (const [index, { value }] of oldRecords.entries())
        await probe.produce(ORDERS_PARTITIONS[index] ?? { topic: '__kdr_orders', partition: 0 }, [{ key: null, value }], newDeadline())
      const records = await registryLab.records()
      expect(records.map(({ value }) => value?.toString('hex'))).toEqual(oldRecords.map(({ value }) => value?.toString('hex')))
      const [url = ''] = registryLab.urls
      expect((await callRegistry(url.replace('http://', ''), 'GET', '/schemas/ids/7')).status).toBe(404)
      const result = await expectRecovery('--schemas', plainManifest())
      expect(listIntentKeys(result)).toEqual(expect.arrayContaining(['enter-import', 'import-schemas', 'leave-import']))
      expect(await decodeAvro(url, records[0]?.value ?? null)).toMatchObject({ id: 'a1' })
      expect(await decodeAvro(url, records[1]?.value ?? null)).toMatchObject({ id: 'a1', note: '' })
      expect(areAllInSync(await registryLab.clients.rows())).toBe(true)
    })
  })

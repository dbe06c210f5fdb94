// What Confluent's registry 7.5 answers on contexts, schema types, metadata, configurations and modes. The suite uses
// only subjects and a context with new names, and leaves them in the registry.
import { beforeAll, describe, expect, it } from 'vitest'
import type { SchemaVersion } from '../../src/model/schema-registry.ts'
import type { SchemaRegistryProbe, SchemaRegistryReader, SchemaRegistryWriter } from '../../src/ports/services.ts'
import { callRegistry } from '../real/registry-client.ts'
import { captureErrorCode } from './subject.ts'

interface RegistrySubject {
  readonly registry: SchemaRegistryReader & SchemaRegistryWriter & SchemaRegistryProbe
  /** The leader: a follower serves a write a moment later. */
  readonly url: string
}

const signal = new AbortController().signal
const toAvro = (name: string) => JSON.stringify({ type: 'record', name, fields: [{ name: 'id', type: 'string' }] })
const PROTOBUF = 'syntax = "proto3";\n\nmessage Parcel {\n  string id = 1;\n}\n'
const METADATA = { properties: { owner: 'shop' } }

/** The simulation has no HTTP: without `hasHttp`, the suite leaves out the requests that kdr's port never sends. */
export const describeRegistryAnswers = (name: string, setUp: () => Promise<RegistrySubject>, hasHttp = true): void => {
  describe(`${name}: Schema Registry API behaviour`, () => {
    const own = `kdr${Date.now()}`
    const context = `:.${own}:`
    const canary = `__kdr_canary_${own}`
    let registry: RegistrySubject['registry']
    let url: string
    beforeAll(async () => {
      const subject = await setUp()
      registry = subject.registry
      url = subject.url
    })
    const toText = (suffix: string) => ({ type: 'AVRO', schema: toAvro(`${own}${suffix}`), references: [] })
    const toVersion = (subject: string, id: number, more: Partial<SchemaVersion> = {}) => ({
      subject: `${context}${subject}`,
      version: 1,
      id,
      ...toText(subject),
      ...more,
    })
    const versions = [
      toVersion('a', 900_001, { metadata: METADATA }),
      toVersion('b', 900_002, { type: 'JSON', schema: '{"type":"object"}' }),
      toVersion('c', 900_003, { type: 'PROTOBUF', schema: PROTOBUF }),
    ]

    it('imports Avro, JSON and Protobuf schemas with metadata into an empty context in IMPORT mode', async () => {
      const put = (version: (typeof versions)[number]) =>
        registry.importVersion(url, { deleted: false, ...version }, signal)
      expect(await captureErrorCode(put(toVersion('a', 1)))).toBe('registry-42205')
      await registry.setMode(url, context, 'IMPORT', signal)
      for (const version of versions) await put(version)
      await registry.setMode(url, context, 'READWRITE', signal)
      expect(await captureErrorCode(registry.setMode(url, context, 'IMPORT', signal))).toBe('registry-42205')
      const listed = await registry.list(url, { deleted: false }, signal)
      expect(listed?.filter(({ subject }) => subject.startsWith(context))).toEqual(versions)
      expect(await registry.subjects(url, { deleted: false }, signal)).toContain(`${context}a`)
    })

    it('keeps a separate sequence of schema ids for each context', async () => {
      expect(await registry.byId(url, 900_001, signal)).toBeNull()
      expect(await registry.byId(url, 900_001, signal, context)).toEqual(toText('a'))
      expect(await registry.register(url, canary, toText('canary'), signal)).toBeLessThan(900_000)
    })

    it('enters the mode IMPORT despite soft-deleted versions, and removes them', async () => {
      const emptied = `:.${own}e:`
      const version = { ...toVersion('d', 900_004), subject: `${emptied}d`, deleted: false }
      const listOwn = async () =>
        (await registry.list(url, { deleted: true }, signal))?.filter(({ subject }) => subject === version.subject)
      await registry.setMode(url, emptied, 'IMPORT', signal)
      await registry.importVersion(url, version, signal)
      await registry.setMode(url, emptied, 'READWRITE', signal)
      await registry.deleteVersion(url, version.subject, 1, signal)
      expect(await listOwn()).toHaveLength(1)
      await registry.setMode(url, emptied, 'IMPORT', signal)
      expect(await listOwn()).toEqual([])
      await registry.setMode(url, emptied, 'READWRITE', signal)
    })

    it("keeps every field of a subject's config, and adds the default compatibility level", async () => {
      await registry.setConfig(url, own, { normalize: true }, signal)
      expect(await registry.config(url, own, signal)).toEqual({ normalize: true, compatibilityLevel: 'BACKWARD' })
      const more = { compatibilityLevel: 'FULL', compatibilityGroup: 'major' }
      await registry.setConfig(url, own, more, signal)
      expect(await registry.config(url, own, signal)).toEqual({ normalize: true, ...more })
    })

    it('reads a schema through a subject alias', async () => {
      await registry.setConfig(url, `${own}-alias`, { alias: canary }, signal)
      expect(await registry.schema(url, `${own}-alias`, 1, signal)).toMatchObject({
        subject: canary,
        ...toText('canary'),
      })
    })

    it('refuses new schemas, config changes and deletions in READONLY mode', async () => {
      await registry.setMode(url, canary, 'READONLY', signal)
      expect(await captureErrorCode(registry.configure(url, canary, 'NONE', signal))).toBe('registry-42205')
      expect(await captureErrorCode(registry.register(url, canary, toText('next'), signal))).toBe('registry-42205')
      expect(await captureErrorCode(registry.deleteVersion(url, canary, 1, signal))).toBe('registry-42205')
    })

    if (hasHttp) testHttpAnswers(() => new URL(url).host, `${own}h`)
  })
}

const testHttpAnswers = (getAddress: () => string, own: string): void => {
  const ask = async (method: string, path: string, body?: unknown) =>
    (await callRegistry(getAddress(), method, path, body)).body
  const context = `:.${own}:`

  it('starts a new context at id 1, and lists its schemas only on request', async () => {
    expect(await ask('POST', `/subjects/${context}a/versions`, { schema: toAvro('A') })).toEqual({ id: 1 })
    const listed = expect.objectContaining({ subject: `${context}a` })
    for (const query of ['', '?offset=0&limit=500'])
      expect(await ask('GET', `/schemas${query}`)).not.toContainEqual(listed)
    expect(await ask('GET', '/schemas?subjectPrefix=:*:')).toContainEqual(listed)
    expect(await ask('GET', `/schemas?subjectPrefix=${context}`)).toEqual([listed])
    expect(await ask('GET', '/contexts')).toEqual(expect.arrayContaining(['.', `.${own}`]))
  })

  it('registers all three schema types, and returns the version for a schema with metadata', async () => {
    expect(((await ask('GET', '/schemas/types')) as string[]).sort()).toEqual(['AVRO', 'JSON', 'PROTOBUF'])
    const register = (subject: string, body: object) => ask('POST', `/subjects/${context}${subject}/versions`, body)
    expect(await register('b', { schemaType: 'JSON', schema: '{"type":"object"}' })).toEqual({ id: 2 })
    expect(await register('c', { schemaType: 'PROTOBUF', schema: PROTOBUF })).toEqual({ id: 3 })
    const body = { schema: toAvro('D'), metadata: METADATA }
    expect(await register('d', body)).toEqual({ id: 4, version: 1, ...body })
    expect(await ask('GET', `/schemas/ids/1?fetchMaxId=true&subject=${context}`)).toEqual({
      schema: toAvro('A'),
      maxId: 4,
    })
  })

  it('reports the ids of its Kafka cluster and its registry cluster', async () => {
    const clusters = {
      'kafka-cluster': expect.stringMatching(/^[\w-]{22}$/),
      'schema-registry-cluster': expect.any(String),
    }
    expect(await ask('GET', '/v1/metadata/id')).toMatchObject({ scope: { clusters } })
  })

  it('reports an unknown subject as not found on deletion, even in READONLY mode', async () => {
    await ask('PUT', `/mode/${context}`, { mode: 'READONLY' })
    expect(await ask('DELETE', `/subjects/${context}unknown`)).toMatchObject({ error_code: 40401 })
    expect(await ask('DELETE', `/subjects/${context}a`)).toMatchObject({ error_code: 42205 })
  })
}

// The rules of the registry, over records that are written and read as in Kafka, and the rules of its election.
import { describe, expect, it } from 'vitest'
import { buildApiRoutes } from '../../../../deploy/lab-programs/registry/api.ts'
import {
  decodeAssignment,
  decodeIdentity,
  electLeader,
  encodeAssignment,
  encodeIdentity,
} from '../../../../deploy/lab-programs/registry/election.ts'
import { LabRegistry, type SubmittedSchema } from '../../../../deploy/lab-programs/registry/registry.ts'
import { parseLabRegistrySettings } from '../../../../deploy/lab-programs/registry/settings.ts'
import {
  AVRO_TYPE,
  decodeStoreEntry,
  encodeStoreEntry,
  SchemaStore,
} from '../../../../deploy/lab-programs/registry/store.ts'
import type { RegistryFlavour } from '../../../../src/model/schema-registry.ts'
import type { RecordInput } from '../../../../src/ports/kafka.ts'

const fresh = (log: readonly RecordInput[] = [], flavour?: RegistryFlavour) => {
  const memory = new SchemaStore(flavour)
  const topic: RecordInput[] = []
  const append = (record: RecordInput) => {
    topic.push(record)
    const entry = decodeStoreEntry(record)
    if (entry !== null) memory.apply(entry)
  }
  log.forEach(append)
  return { memory, topic, registry: new LabRegistry(memory, async (entry) => append(encodeStoreEntry(entry))) }
}

const avro = (schema: unknown, more: Partial<SubmittedSchema> = {}): SubmittedSchema => ({
  schema: JSON.stringify(schema),
  schemaType: AVRO_TYPE,
  references: [],
  id: null,
  version: null,
  ...more,
})
const refused = (code: number) => expect.objectContaining({ name: 'RestError', code })

describe("ids and versions in the lab's Schema Registry", () => {
  it('gives the same schema the same id in every subject, whatever its whitespace, and a new schema the next id', async () => {
    const { registry, memory } = fresh()
    expect(await registry.register('a', avro('int'))).toBe(1)
    expect(await registry.register('a', avro('int'))).toBe(1)
    expect(await registry.register('b', { ...avro('int'), schema: ' "int" ' })).toBe(1)
    expect(await registry.register('a', avro('long'))).toBe(2)
    expect(memory.versions('a', 'without').map(({ version, id }) => [version, id])).toEqual([
      [1, 1],
      [2, 2],
    ])
  })

  it('keeps the id, and assigns a new version, when a soft-deleted schema is registered again', async () => {
    const { registry, memory } = fresh()
    await registry.register('a', avro('int'))
    expect(await registry.deleteSubject('a', false)).toEqual([1])
    expect(memory.findById(1)).toHaveLength(1)
    expect(await registry.register('a', avro('int'))).toBe(1)
    expect(memory.versions('a', 'with').map(({ version, deleted }) => [version, deleted])).toEqual([[2, false]])
  })

  it('does not reuse ids after a hard delete', async () => {
    const { registry } = fresh()
    await registry.register('a', avro('int'))
    await registry.deleteSubject('a', false)
    await registry.deleteSubject('a', true)
    expect(await registry.register('a', avro('long'))).toBe(2)
  })

  it('lets a second registry read the same state from the topic', async () => {
    const { registry, memory, topic } = fresh()
    await registry.register('a', avro('int'))
    await registry.register('a', avro('long'))
    await registry.register('b', avro('string'))
    await registry.deleteVersion('a', 1, false)
    await registry.deleteSubject('b', false)
    await registry.setConfig('a', { compatibilityLevel: 'FULL' })
    const again = fresh(topic).memory
    expect(again.all('with')).toEqual(memory.all('with'))
    expect([again.maxId('a'), again.level('a')]).toEqual([3, 'FULL'])
  })
})

describe("deleting schemas in the lab's Schema Registry", () => {
  it('requires a soft delete before a hard delete, rejects a second soft delete, and keeps referenced schemas', async () => {
    const { registry } = fresh()
    await registry.register('money', avro({ type: 'record', name: 'Money', fields: [] }))
    await registry.register(
      'order',
      avro(
        { type: 'record', name: 'Order', fields: [{ name: 'm', type: 'Money' }] },
        { references: [{ name: 'Money', subject: 'money', version: -1 }] },
      ),
    )
    await expect(registry.deleteSubject('money', false)).rejects.toEqual(refused(42206))
    await expect(registry.deleteVersion('money', 1, false)).rejects.toEqual(refused(42206))
    await expect(registry.deleteSubject('order', true)).rejects.toEqual(refused(40405))
    await expect(registry.deleteVersion('order', 1, true)).rejects.toEqual(refused(40407))
    await registry.deleteVersion('order', 'latest', false)
    await expect(registry.deleteSubject('order', false)).rejects.toEqual(refused(40404))
    await expect(registry.deleteVersion('order', 1, false)).rejects.toEqual(refused(40406))
    expect(await registry.deleteVersion('order', 1, true)).toBe(1)
    await expect(registry.deleteSubject('order', false)).rejects.toEqual(refused(40401))
    await registry.deleteSubject('money', false)
  })

  it('drops the config and mode of a soft-deleted subject', async () => {
    const { registry, memory } = fresh()
    await registry.register('a', avro('int'))
    await registry.setConfig('a', { compatibilityLevel: 'NONE' })
    await registry.setMode('a', 'READWRITE', false)
    await registry.deleteSubject('a', false)
    expect([memory.level('a'), memory.mode('a')]).toEqual([null, null])
  })
})

describe("modes of the lab's Schema Registry", () => {
  it('allows IMPORT mode only on an empty registry, unless forced', async () => {
    const { registry, memory } = fresh()
    await registry.register('a', avro('int'))
    await expect(registry.setMode(null, 'IMPORT', false)).rejects.toEqual(refused(42205))
    await registry.setMode('other', 'IMPORT', false)
    await registry.deleteSubject('a', false)
    await registry.setMode(null, 'IMPORT', false)
    expect(memory.all('with')).toEqual([])
    await registry.setMode(null, 'READWRITE', false)
    await registry.register('a', avro('int'))
    await registry.setMode(null, 'IMPORT', true)
  })

  it('keeps the given ids and versions in IMPORT mode, skips compatibility checks, and rejects a reused id', async () => {
    const { registry, memory } = fresh()
    await expect(registry.register('a', avro('int', { id: 70, version: 3 }))).rejects.toEqual(refused(42205))
    await registry.setMode(null, 'IMPORT', false)
    await expect(registry.register('a', avro('int'))).rejects.toEqual(refused(42205))
    expect(await registry.register('a', avro('int', { id: 70, version: 3 }))).toBe(70)
    expect(await registry.register('a', avro('string', { id: 71, version: 1 }))).toBe(71)
    await expect(registry.register('b', avro('long', { id: 70, version: 1 }))).rejects.toEqual(refused(42205))
    expect(memory.versions('a', 'without').map(({ version, id }) => [version, id])).toEqual([
      [1, 71],
      [3, 70],
    ])
    await registry.setMode(null, 'READWRITE', false)
    expect(await registry.register('b', avro('bytes'))).toBe(72)
  })

  it('refuses every write in READONLY mode except a change of mode', async () => {
    const { registry } = fresh()
    await registry.register('a', avro('int'))
    await registry.setMode(null, 'READONLY', false)
    for (const write of [
      registry.register('a', avro('long')),
      registry.deleteSubject('a', false),
      registry.setConfig('a', { compatibilityLevel: 'FULL' }),
    ])
      await expect(write).rejects.toEqual(refused(42205))
    await registry.setMode(null, 'READWRITE', false)
    await registry.register('a', avro('long'))
  })
})

it('rejects incompatible schemas, invalid schemas and unknown schema types', async () => {
  const { registry } = fresh()
  await registry.register('a', avro('long'))
  await expect(registry.register('a', avro('string'))).rejects.toEqual(refused(409))
  await expect(registry.register('a', { ...avro(''), schema: '{oops' })).rejects.toEqual(refused(42201))
  await expect(registry.register('a', { ...avro('int'), schemaType: 'THRIFT' })).rejects.toEqual(refused(42201))
  await registry.setConfig('a', { compatibilityLevel: 'NONE' })
  expect(await registry.register('a', avro('string'))).toBe(2)
})

describe("leader election in the lab's Schema Registry", () => {
  const identity = (port: number, eligible = true) => ({ scheme: 'http' as const, host: 'h', port, eligible })

  it("uses Confluent's format for its identity and the leader", () => {
    expect(encodeIdentity(identity(8081)).toString()).toBe(
      '{"version":1,"host":"h","port":8081,"master_eligibility":true,"scheme":"http"}',
    )
    const assignment = electLeader([
      { memberId: 'sr-1-b', identity: identity(3) },
      { memberId: 'sr-1-a', identity: identity(2) },
    ])
    expect(encodeAssignment(assignment).toString()).toBe(
      '{"version":1,"error":0,"master":"sr-1-a","master_identity":{"version":1,"host":"h","port":2,"master_eligibility":true,"scheme":"http"}}',
    )
    expect(decodeAssignment(encodeAssignment(assignment))).toEqual(assignment)
    expect(decodeIdentity(encodeIdentity(identity(3, false)))).toEqual(identity(3, false))
  })

  it('elects the smallest URL, whichever member ids a restart has given out', () => {
    const members = [
      { memberId: 'a', identity: identity(2) },
      { memberId: 'b', identity: identity(1) },
    ]
    expect([electLeader(members).master, electLeader(members.toReversed()).master]).toEqual(['b', 'b'])
  })

  it('never elects an ineligible instance, and reports duplicate addresses as an error', () => {
    expect(electLeader([{ memberId: 'a', identity: identity(1, false) }])).toEqual({
      error: 0,
      master: null,
      identity: null,
    })
    expect(
      electLeader([
        { memberId: 'a', identity: identity(1) },
        { memberId: 'b', identity: identity(1) },
      ]).error,
    ).toBe(1)
  })
})

describe.each([
  { flavour: 'confluent', served: '"int"', subjects: ['a'], listed: [], master: null },
  { flavour: 'karapace', served: '"long"', subjects: ['a', 'b'], listed: ['a'], master: 'm' },
] as const)("the lab's Schema Registry as $flavour", ({ flavour, served, subjects, listed, master }) => {
  const get = ({ memory, registry }: ReturnType<typeof fresh>, path: string, ...params: readonly string[]) =>
    buildApiRoutes(memory, registry)
      .find((route) => route.method === 'GET' && route.path === path)
      ?.handle({ params, query: new URLSearchParams(), body: {} })

  it(`serves ${served} if two records give one id to different schemas`, async () => {
    const [first, second] = [fresh(), fresh()]
    await first.registry.register('a', avro('int'))
    await second.registry.register('b', avro('long'))
    const both = fresh([...first.topic, ...second.topic], flavour)
    expect(get(both, '/schemas/ids/{}', '1')).toMatchObject({ schema: served })
    expect(get(both, '/subjects')).toEqual(subjects)
  })

  it(`lists ${listed.length} soft-deleted versions among the schemas, unasked`, async () => {
    const lab = fresh([], flavour)
    await lab.registry.register('a', avro('int'))
    await lab.registry.deleteSubject('a', false)
    expect(get(lab, '/schemas')).toMatchObject(listed.map((subject) => ({ subject })))
  })

  it(`names the master ${master} if no member is eligible`, () => {
    const identity = { scheme: 'http', host: 'h', port: 1, eligible: false } as const
    expect(electLeader([{ memberId: 'm', identity }], flavour).master).toBe(master)
    expect(encodeIdentity(identity, flavour).includes('karapace_version')).toBe(flavour === 'karapace')
  })
})

it("reads the lab registry's settings under Confluent's property names", () => {
  const text =
    'listeners=http://0.0.0.0:8081\nhost.name=sr\nkafkastore.bootstrap.servers=PLAINTEXT://a:1, b:2\nleader.eligibility=false\n'
  expect(parseLabRegistrySettings(text)).toMatchObject({
    listen: { host: '0.0.0.0', port: 8081 },
    identity: { host: 'sr', port: 8081, eligible: false },
    flavour: 'confluent',
    bootstrap: ['a:1', 'b:2'],
    topic: '_schemas',
    group: 'schema-registry',
  })
  expect(parseLabRegistrySettings(`${text}lab.flavour=karapace`).flavour).toBe('karapace')
  expect(() => parseLabRegistrySettings(`${text}lab.flavour=other`)).toThrow(/lab.flavour/)
  expect(() => parseLabRegistrySettings('listeners=https://x:1\nhost.name=sr\n')).toThrow(/listeners/)
})

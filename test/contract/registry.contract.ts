// What kdr reads from two Schema Registry instances and the group that elects their leader, and what it may change.
import { beforeAll, describe, expect, it } from 'vitest'
import type { SchemaVersion } from '../../src/model/schema-registry.ts'
import type { SchemaText } from '../../src/ports/services.ts'
import { minutes } from '../../src/units.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { describeRegistryAnswers } from './registry-answers.contract.ts'
import { type ClusterSubject, captureErrorCode, eventually, healCluster, newDeadline, requireKnown } from './subject.ts'

const makeAvroSchema = (name: string, ...fields: readonly object[]): SchemaText => ({
  type: 'AVRO',
  schema: JSON.stringify({ type: 'record', name, fields }),
  references: [],
})
const makeSchemaVersion = (
  subject: string,
  number: number,
  id: number,
  text: SchemaText,
  deleted = false,
): SchemaVersion => ({
  subject,
  version: number,
  id,
  deleted,
  ...text,
})

const ID_FIELD = { name: 'id', type: 'string' }
const NOTE_FIELD = { name: 'note', type: 'string', default: '' }
const CUSTOMER = makeSchemaVersion('customer', 1, 14, makeAvroSchema('Customer', { name: 'name', type: 'string' }))
const BASKET = makeSchemaVersion('basket-value', 1, 22, {
  ...makeAvroSchema('Basket', { name: 'of', type: 'Customer' }),
  references: [{ name: 'Customer', subject: 'customer', version: 1 }],
})
/** In the order in which they can be registered; ids and versions with gaps. */
const ALL_VERSIONS = [
  makeSchemaVersion('orders-value', 1, 17, makeAvroSchema('Order', ID_FIELD)),
  makeSchemaVersion('orders-value', 3, 19, makeAvroSchema('Order', ID_FIELD, NOTE_FIELD)),
  CUSTOMER,
  BASKET,
  makeSchemaVersion('retired', 1, 13, makeAvroSchema('Retired', { name: 'x', type: 'int' }), true),
]
const LIVE_VERSIONS = ALL_VERSIONS.filter(({ deleted }) => !deleted)
const omitDeletedFlag = ({ deleted: _, ...rest }: SchemaVersion) => rest

const CANARY_SUBJECT = '__kdr_canary_contract'
const compareVersions = (a: { subject: string; version: number }, b: { subject: string; version: number }) => {
  if (a.subject === b.subject) return a.version - b.version
  return a.subject < b.subject ? -1 : 1
}

export const describeRegistryContract = (name: string, setUp: () => Promise<ClusterSubject>, hasHttp = true): void => {
  describe(`${name}: Schema Registry`, () => {
    let subject: ClusterSubject
    let urls: readonly string[]
    beforeAll(async () => {
      subject = await setUp()
      await healCluster(subject)
      const nodes = await subject.ports.platform.members(newDeadline(subject))
      urls = nodes.flatMap(({ roles, addresses }) =>
        roles.includes('schema-registry') ? [`http://${addresses[0]}`] : [],
      )
      expect(urls).toHaveLength(2)
      await waitForWritable(subject, urls)
    })
    testEmptyRegistry(
      () => subject,
      () => urls,
    )
    testImport(
      () => subject,
      () => urls,
    )
    testCanarySubject(
      () => subject,
      () => urls,
    )
    testRegistryFaults(
      () => subject,
      () => urls,
    )
    const openLeader = async () => {
      const { members } = await subject.ports.kafka.describeGroup('schema-registry', newDeadline(subject))
      const { host, port } = JSON.parse(`${members[0]?.assignment}`).master_identity as { host: string; port: number }
      return { registry: { ...subject.ports.registry, ...subject.write.registry }, url: `http://${host}:${port}` }
    }
    describeRegistryAnswers(name, openLeader, hasHttp)
  })
}

/** Waits until every instance accepts a write: there is a leader, and all of them know it. */
const waitForWritable = async (subject: ClusterSubject, urls: readonly string[]): Promise<void> => {
  const { registry } = subject.write
  for (const url of urls) {
    await eventually(subject, `${url} takes a write`, () =>
      registry.configure(url, CANARY_SUBJECT, 'NONE', newDeadline(subject)).then(
        () => true,
        () => false,
      ),
    )
  }
  await registry.remove(urls[0] ?? '', CANARY_SUBJECT, newDeadline(subject))
}

type Getter<T> = () => T

const testEmptyRegistry = (get: Getter<ClusterSubject>, urls: Getter<readonly string[]>): void => {
  it('answers every kind of read request while the registry is empty', async () => {
    const { registry } = get().ports
    for (const url of urls()) {
      const signal = newDeadline(get())
      expect(await registry.subjects(url, { deleted: true }, signal)).toEqual([])
      expect(await registry.list(url, { deleted: true }, signal)).toEqual([])
      expect(await registry.versions(url, 'nobody', { deleted: true }, signal)).toEqual([])
      expect(await registry.byId(url, 999, signal)).toBeNull()
      expect([await registry.config(url, null, signal), await registry.mode(url, null, signal)]).toEqual([
        { compatibilityLevel: 'BACKWARD' },
        'READWRITE',
      ])
      expect([await registry.config(url, 'nobody', signal), await registry.mode(url, 'nobody', signal)]).toEqual([
        null,
        null,
      ])
      expect(await captureErrorCode(registry.schema(url, 'nobody', 1, signal))).toBe('registry-40401')
    }
  })

  it("finds the leader and the advertised URLs in the registry's Kafka group", async () => {
    const group = await eventually(get(), 'the group is stable, with both', async () => {
      const described = await get().ports.kafka.describeGroup('schema-registry', newDeadline(get()))
      return described.state === 'Stable' && described.members.length === 2 ? described : null
    })
    expect(group.protocolType).toBe('sr')
    const groupMembers = group.members.map(({ metadata, assignment }) => ({
      own: JSON.parse(metadata.toString('utf8')) as {
        host: string
        port: number
        scheme: string
        master_eligibility: boolean
      },
      assigned: JSON.parse(assignment.toString('utf8')) as {
        error: number
        master_identity: { host: string; port: number }
      },
    }))
    expect(groupMembers.map(({ own }) => `${own.scheme}://${own.host}:${own.port}`).sort()).toEqual([...urls()].sort())
    const leaders = new Set(
      groupMembers.map(({ assigned }) => `http://${assigned.master_identity.host}:${assigned.master_identity.port}`),
    )
    expect(groupMembers.map(({ assigned }) => assigned.error)).toEqual([0, 0])
    expect(leaders.size).toBe(1)
    expect(urls()).toContain([...leaders][0])
  })

  it('reports a closed port as unreachable, and fails an aborted call with the abort reason', async () => {
    const { registry } = get().ports
    expect(
      await captureErrorCode(
        registry.subjects(`http://${await findClosedAddress()}`, { deleted: false }, newDeadline(get())),
      ),
    ).toBe('registry-unreachable')
    const reason = new Error('enough')
    await expect(registry.subjects(urls()[0] ?? '', { deleted: false }, AbortSignal.abort(reason))).rejects.toBe(reason)
  })
}

const importAllVersions = async (get: Getter<ClusterSubject>, url: string): Promise<void> => {
  const { registry } = get().write
  await registry.setMode(url, null, 'IMPORT', newDeadline(get()))
  for (const each of ALL_VERSIONS) await registry.importVersion(url, each, newDeadline(get()))
  await registry.deleteVersion(url, 'retired', 1, newDeadline(get()))
  await registry.setConfig(url, 'customer', { compatibilityLevel: 'FULL' }, newDeadline(get()))
  await registry.setMode(url, 'customer', 'READONLY', newDeadline(get()))
  await registry.setConfig(url, null, { compatibilityLevel: 'FORWARD' }, newDeadline(get()))
  await registry.setMode(url, null, 'READWRITE', newDeadline(get()))
}

/** A follower serves a write a moment after the leader does. */
const waitForImport = (get: Getter<ClusterSubject>, urls: readonly string[]): Promise<readonly true[]> =>
  Promise.all(
    urls.map((url) =>
      eventually(get(), `${url} serves what was imported`, async () => {
        const { registry } = get().ports
        const live = await registry.list(url, { deleted: false }, newDeadline(get()))
        return (
          live?.length === LIVE_VERSIONS.length && (await registry.mode(url, null, newDeadline(get()))) === 'READWRITE'
        )
      }),
    ),
  )

const expectAllVersions = async (get: Getter<ClusterSubject>, urls: readonly string[]): Promise<void> => {
  const { registry } = get().ports
  for (const url of urls) {
    const [all, live] = [
      await registry.list(url, { deleted: true }, newDeadline(get())),
      await registry.list(url, { deleted: false }, newDeadline(get())),
    ]
    expect([...(all ?? [])].sort(compareVersions)).toEqual(ALL_VERSIONS.map(omitDeletedFlag).sort(compareVersions))
    expect([...(live ?? [])].sort(compareVersions)).toEqual(LIVE_VERSIONS.map(omitDeletedFlag).sort(compareVersions))
  }
}

const testImport = (get: Getter<ClusterSubject>, urls: Getter<readonly string[]>): void => {
  it('imports versions with their ids only in IMPORT mode, through any instance', async () => {
    const { registry } = get().write
    const [first = '', second = ''] = urls()
    expect(await captureErrorCode(registry.importVersion(first, CUSTOMER, newDeadline(get())))).toBe('registry-42205')
    await registry.setMode(second, null, 'IMPORT', newDeadline(get()))
    // A referenced schema must be imported first.
    expect(await captureErrorCode(registry.importVersion(second, BASKET, newDeadline(get())))).toBe('registry-42201')
    await importAllVersions(get, second)
    await waitForImport(get, urls())
    await expectAllVersions(get, urls())
  })

  it('serves each imported version, and soft-deleted versions on request', async () => {
    const { registry } = get().ports
    for (const url of urls()) {
      const signal = newDeadline(get())
      expect([...(await registry.subjects(url, { deleted: false }, signal))].sort()).toEqual([
        'basket-value',
        'customer',
        'orders-value',
      ])
      expect([...(await registry.subjects(url, { deleted: true }, signal))].sort()).toEqual([
        'basket-value',
        'customer',
        'orders-value',
        'retired',
      ])
      expect(await registry.versions(url, 'orders-value', { deleted: false }, signal)).toEqual([1, 3])
      expect(await registry.versions(url, 'retired', { deleted: false }, signal)).toEqual([])
      expect(await registry.versions(url, 'retired', { deleted: true }, signal)).toEqual([1])
      for (const each of ALL_VERSIONS) {
        expect(await registry.schema(url, each.subject, each.version, signal)).toEqual(omitDeletedFlag(each))
        expect(await registry.byId(url, each.id, signal)).toEqual({
          type: each.type,
          schema: each.schema,
          references: each.references,
        })
      }
      expect(await captureErrorCode(registry.schema(url, 'orders-value', 2, signal))).toBe('registry-40402')
      expect([await registry.config(url, 'customer', signal), await registry.mode(url, 'customer', signal)]).toEqual([
        { compatibilityLevel: 'FULL' },
        'READONLY',
      ])
      expect([await registry.config(url, null, signal), await registry.mode(url, null, signal)]).toEqual([
        { compatibilityLevel: 'FORWARD' },
        'READWRITE',
      ])
      expect([
        await registry.config(url, 'orders-value', signal),
        await registry.mode(url, 'orders-value', signal),
      ]).toEqual([null, null])
    }
  })

  it('refuses an import into a registry that is not empty, and changes nothing', async () => {
    const { registry } = get().write
    for (const url of urls()) {
      expect(await captureErrorCode(registry.setMode(url, null, 'IMPORT', newDeadline(get())))).toBe('registry-42205')
      expect(
        await captureErrorCode(
          registry.importVersion(url, { ...CUSTOMER, subject: 'another', id: 50 }, newDeadline(get())),
        ),
      ).toBe('registry-42205')
    }
    await expectAllVersions(get, urls())
  })

  it('refuses to delete a schema that other schemas refer to', async () => {
    const { registry } = get().write
    await registry.setMode(urls()[0] ?? '', 'customer', 'READWRITE', newDeadline(get()))
    expect(await captureErrorCode(registry.deleteVersion(urls()[0] ?? '', 'customer', 1, newDeadline(get())))).toBe(
      'registry-42206',
    )
    await expectAllVersions(get, urls())
  })
}

const testCanarySubject = (get: Getter<ClusterSubject>, urls: Getter<readonly string[]>): void => {
  it('checks, registers and permanently deletes a test (canary) schema', async () => {
    const { registry } = get().write
    const reader = get().ports.registry
    const [first = '', second = ''] = urls()
    await registry.configure(first, CANARY_SUBJECT, 'BACKWARD', newDeadline(get()))
    const id = await registry.register(first, CANARY_SUBJECT, makeAvroSchema('Canary', ID_FIELD), newDeadline(get()))
    expect(id).toBeGreaterThan(Math.max(...ALL_VERSIONS.map((each) => each.id)))
    expect(
      await registry.register(second, CANARY_SUBJECT, makeAvroSchema('Canary', ID_FIELD), newDeadline(get())),
    ).toBe(id)
    for (const url of urls()) {
      await eventually(
        get(),
        `${url} knows the canary`,
        async () =>
          (await reader.config(url, CANARY_SUBJECT, newDeadline(get())))?.['compatibilityLevel'] === 'BACKWARD' &&
          reader.byId(url, id, newDeadline(get())),
      )
      expect(
        await reader.compatible(
          url,
          CANARY_SUBJECT,
          makeAvroSchema('Canary', ID_FIELD, NOTE_FIELD),
          newDeadline(get()),
        ),
      ).toBe(true)
      expect(
        await reader.compatible(
          url,
          CANARY_SUBJECT,
          makeAvroSchema('Canary', { ...ID_FIELD, type: 'long' }),
          newDeadline(get()),
        ),
      ).toBe(false)
    }
    await registry.remove(second, CANARY_SUBJECT, newDeadline(get()))
    await registry.remove(first, CANARY_SUBJECT, newDeadline(get()))
    for (const url of urls()) {
      await eventually(
        get(),
        `${url} has forgotten the canary`,
        async () => !(await reader.subjects(url, { deleted: true }, newDeadline(get()))).includes(CANARY_SUBJECT),
      )
      expect(await reader.config(url, CANARY_SUBJECT, newDeadline(get()))).toBeNull()
    }
    await expectAllVersions(get, urls())
  })

  it('removes the setting of a test subject that has no schema', async () => {
    const [url = ''] = urls()
    const read = () => get().ports.registry.config(url, CANARY_SUBJECT, newDeadline(get()))
    for (const level of ['FULL', null, null]) {
      await get().write.registry.configure(url, CANARY_SUBJECT, level, newDeadline(get()))
      await eventually(
        get(),
        `the level is ${level}`,
        async () => ((await read())?.['compatibilityLevel'] ?? null) === level,
      )
    }
  })

  it("refuses a probe that would change any subject but kdr's own test (canary) subjects", async () => {
    const { registry } = get().write
    const [url = ''] = urls()
    expect(
      await captureErrorCode(
        registry.register(url, 'orders-value', makeAvroSchema('Order', ID_FIELD), newDeadline(get())),
      ),
    ).toBe('not-a-canary')
    expect(await captureErrorCode(registry.configure(url, 'orders-value', 'NONE', newDeadline(get())))).toBe(
      'not-a-canary',
    )
    expect(await captureErrorCode(registry.remove(url, 'orders-value', newDeadline(get())))).toBe('not-a-canary')
    await expectAllVersions(get, urls())
  })
}

const testRegistryFaults = (get: Getter<ClusterSubject>, urls: Getter<readonly string[]>): void => {
  const startAll = async () => {
    const nodes = await get().ports.platform.members(newDeadline(get()))
    for (const { name, roles, uid } of nodes)
      if (roles.includes('schema-registry') && requireKnown(uid) === null)
        await get().write.platform.start({ name, uid: null }, newDeadline(get(), minutes(2)))
  }

  it('keeps serving while one instance is down, and lets that instance catch up afterwards', async () => {
    const [killed] = await get().faults.inject('kill-registry', {}, newDeadline(get(), minutes(1)))
    const nodes = await get().ports.platform.members(newDeadline(get()))
    const gone = `http://${nodes.find(({ name }) => name === killed)?.addresses[0]}`
    const [left = ''] = urls().filter((url) => url !== gone)
    expect(await captureErrorCode(get().ports.registry.subjects(gone, { deleted: false }, newDeadline(get())))).toBe(
      'registry-unreachable',
    )
    await expectAllVersions(get, [left])
    await waitForWritable(get(), [left])
    await startAll()
    await waitForWritable(get(), urls())
    await expectAllVersions(get, urls())
  })

  it('is empty after the schemas topic was lost, and imports every version under its old id', async () => {
    await get().faults.inject('lose-schemas', {}, newDeadline(get(), minutes(2)))
    await waitForWritable(get(), urls())
    for (const url of urls())
      expect(await get().ports.registry.list(url, { deleted: true }, newDeadline(get()))).toEqual([])
    await importAllVersions(get, urls()[0] ?? '')
    await waitForImport(get, urls())
    await expectAllVersions(get, urls())
  })

  it('serves every version again after all instances were restarted', async () => {
    await get().faults.inject('stop-registry', {}, newDeadline(get(), minutes(1)))
    for (const url of urls())
      expect(await captureErrorCode(get().ports.registry.subjects(url, { deleted: false }, newDeadline(get())))).toBe(
        'registry-unreachable',
      )
    await startAll()
    await waitForWritable(get(), urls())
    await expectAllVersions(get, urls())
  })
}

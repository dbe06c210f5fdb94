// The lab's Schema Registry on a real cluster: two instances over a real `_schemas` topic and a real group.
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openLabFaults } from '../../src/lab/faults.ts'
import { findLab } from '../../src/lab/labs.ts'
import type { Fault } from '../../src/ports/faults.ts'
import { type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import {
  callRegistry,
  type RegistryResponse,
  readSchemasTopic,
  recreateSchemasTopic,
  setSchemasCleanupPolicy,
} from '../real/registry-client.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const NAMES = ['schema-registry1', 'schema-registry2'] as const
type InstanceName = (typeof NAMES)[number]

let lab: ProcessLab
let instanceAddresses: Readonly<Record<InstanceName, string>>

const makeRecordSchema = (name: string, ...fields: readonly object[]) => ({
  schema: JSON.stringify({ type: 'record', name, fields }),
})
const id = { name: 'id', type: 'long' }
const text = { name: 'text', type: 'string' }

const callBoth = (method: string, where: string): Promise<readonly RegistryResponse[]> =>
  Promise.all(NAMES.map((name) => callRegistry(instanceAddresses[name], method, where)))
const expectOk = async (answer: Promise<RegistryResponse>): Promise<unknown> => {
  const { status, body } = await answer
  expect({ status, body }).toMatchObject({ status: 200 })
  return body
}
const expectErrorCode = async (answer: Promise<RegistryResponse>, code: number) =>
  expect((await answer).body).toMatchObject({ error_code: code })

const inject = (fault: Fault, broker?: number) =>
  openLabFaults(findLab(lab.name, path.join(lab.sandbox.home, 'kdr', 'labs'))?.stateFile ?? '').inject(
    fault,
    broker === undefined ? {} : { broker },
    newDeadline(),
  )

const getNodePath = (name: string, file: string) => path.join(lab.sandbox.home, 'kdr', 'labs', lab.name, name, file)
const readLog = (name: string) => readFileSync(getNodePath(name, 'out.log'), 'utf8')
/** As its own log says it last. */
const findLeader = (name: InstanceName): InstanceName | undefined => {
  const address = [...readLog(name).matchAll(/Leader is (\S+)/g)].at(-1)?.[1]
  return NAMES.find((each) => instanceAddresses[each] === address)
}

const readUid = async (name: string) => (await lab.clients.uids())[name] ?? null
const stop = async (name: string) =>
  lab.clients.platform.stop({ name, uid: await readUid(name) }, { grace: 20_000 }, newDeadline())
const start = (name: string) => lab.clients.platform.start({ name, uid: null }, newDeadline())
const waitForReads = (name: InstanceName) =>
  waitUntil(
    `${name} serves`,
    async () => (await callRegistry(instanceAddresses[name], 'GET', '/subjects')).status === 200,
  )
const waitForWritable = (name: InstanceName) =>
  waitUntil(
    `${name} writes`,
    async () =>
      (await callRegistry(instanceAddresses[name], 'PUT', '/config/__kdr_probe', { compatibility: 'NONE' })).status ===
      200,
    120_000,
  )
const listAllSchemas = async (name: InstanceName) =>
  callRegistry(instanceAddresses[name], 'GET', '/schemas?deleted=true')

beforeAll(async () => {
  lab = await startProcessLab('registries', '4', ['--with', 'schema-registry'])
  const members = await lab.clients.platform.members(newDeadline())
  instanceAddresses = Object.fromEntries(
    NAMES.map((name) => [name, members.find((member) => member.name === name)?.addresses[0] ?? '']),
  ) as typeof instanceAddresses
})
afterAll(() => stopProcessLab(lab))

describe('the two Schema Registry instances of a lab (a local test cluster)', () => {
  it('run as nodes of the lab, agree on one leader, and use a topic with one partition and three replicas', async () => {
    const status = (await lab.sandbox.json(['lab', 'status', '--name', lab.name])) as {
      members: { name: string; role: string; state: string }[]
    }
    expect(
      status.members.filter(({ role }) => role === 'schema-registry').map(({ name, state }) => [name, state]),
    ).toEqual(NAMES.map((name) => [name, 'running']))
    expect(findLeader(NAMES[0])).toBeDefined()
    expect(findLeader(NAMES[0])).toBe(findLeader(NAMES[1]))
    const row = (await lab.clients.rows()).find(({ topic }) => topic === '_schemas')
    expect(row?.replicas).toHaveLength(3)
    const table = (await lab.clients.kafka.metadata(newDeadline())).partitions
    expect([...table.rows()].filter(({ topic }) => topic === '_schemas')).toHaveLength(1)
  })

  it('assign the same ids through either instance, because the follower forwards writes to the leader', async () => {
    expect(
      await expectOk(
        callRegistry(
          instanceAddresses[NAMES[0]],
          'POST',
          '/subjects/users-value/versions',
          makeRecordSchema('User', id),
        ),
      ),
    ).toEqual({ id: 1 })
    expect(
      await expectOk(
        callRegistry(
          instanceAddresses[NAMES[1]],
          'POST',
          '/subjects/users-value/versions',
          makeRecordSchema('User', id, { ...text, default: '' }),
        ),
      ),
    ).toEqual({ id: 2 })
    expect(
      await expectOk(
        callRegistry(
          instanceAddresses[NAMES[1]],
          'POST',
          '/subjects/other-value/versions',
          makeRecordSchema('User', id),
        ),
      ),
    ).toEqual({ id: 1 })
    for (const name of NAMES) {
      await waitUntil(
        `${name} knows id 2`,
        async () => (await callRegistry(instanceAddresses[name], 'GET', '/schemas/ids/2')).status === 200,
      )
      expect(await expectOk(callRegistry(instanceAddresses[name], 'GET', '/subjects/users-value/versions'))).toEqual([
        1, 2,
      ])
      expect(await expectOk(callRegistry(instanceAddresses[name], 'GET', '/schemas/ids/1/versions'))).toEqual([
        { subject: 'other-value', version: 1 },
        { subject: 'users-value', version: 1 },
      ])
    }
    const follower = NAMES.find((name) => name !== findLeader(name)) ?? NAMES[0]
    expect(readLog(follower)).toMatch(/POST \/subjects\/\S+\/versions 200/)
  })

  it('store schema references, resolve them in compatibility checks, and refuse to delete a referenced subject', async () => {
    const money = { name: 'Money', subject: 'money', version: 1 }
    await expectOk(
      callRegistry(
        instanceAddresses[NAMES[0]],
        'POST',
        '/subjects/money/versions',
        makeRecordSchema('Money', { name: 'cents', type: 'long' }),
      ),
    )
    const order = { ...makeRecordSchema('Order', { name: 'total', type: 'Money' }), references: [money] }
    const { id: given } = (await expectOk(
      callRegistry(instanceAddresses[NAMES[0]], 'POST', '/subjects/orders-value/versions', order),
    )) as { id: number }
    expect(await expectOk(callRegistry(instanceAddresses[NAMES[0]], 'GET', `/schemas/ids/${given}`))).toMatchObject({
      references: [money],
    })
    const bad = { ...makeRecordSchema('Order', { name: 'total', type: 'string' }), references: [money] }
    expect(
      await expectOk(
        callRegistry(instanceAddresses[NAMES[0]], 'POST', '/compatibility/subjects/orders-value/versions/latest', bad),
      ),
    ).toEqual({
      is_compatible: false,
    })
    expect(
      await expectOk(
        callRegistry(
          instanceAddresses[NAMES[0]],
          'POST',
          '/compatibility/subjects/orders-value/versions/latest',
          order,
        ),
      ),
    ).toEqual({
      is_compatible: true,
    })
    await expectErrorCode(callRegistry(instanceAddresses[NAMES[0]], 'DELETE', '/subjects/money'), 42206)
  })

  it('refuse an incompatible schema, and store the compatibility level of a subject', async () => {
    const next = makeRecordSchema('User', { ...id, type: 'string' })
    expect(
      await expectOk(
        callRegistry(instanceAddresses[NAMES[1]], 'POST', '/compatibility/subjects/users-value/versions/latest', next),
      ),
    ).toEqual({
      is_compatible: false,
    })
    await expectErrorCode(
      callRegistry(instanceAddresses[NAMES[1]], 'POST', '/subjects/users-value/versions', next),
      409,
    )
    await expectOk(callRegistry(instanceAddresses[NAMES[1]], 'PUT', '/config/users-value', { compatibility: 'NONE' }))
    for (const name of NAMES)
      await waitUntil(`${name} knows the level`, async () =>
        JSON.stringify((await callRegistry(instanceAddresses[name], 'GET', '/config/users-value')).body).includes(
          'NONE',
        ),
      )
    await expectErrorCode(callRegistry(instanceAddresses[NAMES[0]], 'GET', '/config/orders-value'), 40408)
    await expectErrorCode(callRegistry(instanceAddresses[NAMES[0]], 'PUT', '/config', { compatibility: 'SOME' }), 42203)
    await expectOk(callRegistry(instanceAddresses[NAMES[0]], 'DELETE', '/config/users-value'))
  })

  it("answer requests for missing items with Confluent's error codes", async () => {
    await expectErrorCode(callRegistry(instanceAddresses[NAMES[0]], 'GET', '/subjects/nobody/versions'), 40401)
    await expectErrorCode(callRegistry(instanceAddresses[NAMES[0]], 'GET', '/subjects/users-value/versions/9'), 40402)
    await expectErrorCode(callRegistry(instanceAddresses[NAMES[0]], 'GET', '/subjects/users-value/versions/x'), 42202)
    await expectErrorCode(callRegistry(instanceAddresses[NAMES[0]], 'GET', '/schemas/ids/999'), 40403)
    await expectErrorCode(
      callRegistry(instanceAddresses[NAMES[0]], 'POST', '/subjects/users-value', makeRecordSchema('Nobody')),
      40403,
    )
    await expectErrorCode(
      callRegistry(instanceAddresses[NAMES[0]], 'POST', '/subjects/users-value/versions', { schema: '{' }),
      42201,
    )
    expect(
      await expectOk(
        callRegistry(instanceAddresses[NAMES[0]], 'POST', '/subjects/users-value', makeRecordSchema('User', id)),
      ),
    ).toMatchObject({
      version: 1,
      id: 1,
    })
    expect(await expectOk(callRegistry(instanceAddresses[NAMES[0]], 'GET', '/'))).toEqual({})
  })

  it('delete a subject permanently only after a soft delete', async () => {
    await expectOk(
      callRegistry(instanceAddresses[NAMES[1]], 'POST', '/subjects/gone-value/versions', makeRecordSchema('Gone')),
    )
    await expectErrorCode(
      callRegistry(instanceAddresses[NAMES[1]], 'DELETE', '/subjects/gone-value?permanent=true'),
      40405,
    )
    expect(await expectOk(callRegistry(instanceAddresses[NAMES[1]], 'DELETE', '/subjects/gone-value'))).toEqual([1])
    await waitUntil('both know', async () =>
      (await callBoth('GET', '/subjects')).every(({ body }) => !(body as string[]).includes('gone-value')),
    )
    expect(await expectOk(callRegistry(instanceAddresses[NAMES[0]], 'GET', '/subjects?deleted=true'))).toContain(
      'gone-value',
    )
    await expectOk(
      callRegistry(instanceAddresses[NAMES[0]], 'POST', '/subjects/soft-value/versions', makeRecordSchema('Soft')),
    )
    await expectOk(callRegistry(instanceAddresses[NAMES[0]], 'DELETE', '/subjects/soft-value/versions/1'))
    expect(
      await expectOk(callRegistry(instanceAddresses[NAMES[1]], 'DELETE', '/subjects/gone-value?permanent=true')),
    ).toEqual([1])
    expect(
      await expectOk(callRegistry(instanceAddresses[NAMES[0]], 'GET', '/subjects/soft-value/versions?deleted=true')),
    ).toEqual([1])
  })

  it('refuse IMPORT mode while they have schemas', async () => {
    await expectErrorCode(callRegistry(instanceAddresses[NAMES[0]], 'PUT', '/mode', { mode: 'IMPORT' }), 42205)
    await expectErrorCode(
      callRegistry(instanceAddresses[NAMES[0]], 'POST', '/subjects/users-value/versions', {
        ...makeRecordSchema('User', id),
        id: 70,
        version: 9,
      }),
      42205,
    )
    expect(await expectOk(callRegistry(instanceAddresses[NAMES[1]], 'GET', '/mode'))).toEqual({ mode: 'READWRITE' })
  })

  it('serve every schema again after a restart', async () => {
    const before = await listAllSchemas(NAMES[0])
    for (const name of NAMES) {
      await stop(name)
      await start(name)
      await waitForReads(name)
      expect(await listAllSchemas(name)).toEqual(before)
    }
    expect(readLog(NAMES[0])).not.toContain('FATAL')
  })
})

describe("the test cluster's Schema Registry when one instance is down", () => {
  it('makes the other instance the leader, and answers reads meanwhile', async () => {
    await waitForWritable(NAMES[0])
    const [gone] = await inject('kill-registry')
    expect(gone).toBe(NAMES[1])
    expect((await callRegistry(instanceAddresses[NAMES[0]], 'GET', '/schemas/ids/1')).status).toBe(200)
    await waitForWritable(NAMES[0])
    expect(findLeader(NAMES[0])).toBe(NAMES[0])
    await start(NAMES[1])
    await waitForReads(NAMES[1])
    await waitForWritable(NAMES[1])
  })

  it('hands over the leadership at once after a graceful shutdown', async () => {
    const leader = findLeader(NAMES[0]) ?? NAMES[0]
    const other = NAMES.find((name) => name !== leader) ?? NAMES[1]
    await stop(leader)
    const end = performance.now()
    await waitForWritable(other)
    // Sooner than the session of 10 s: the next heartbeat tells.
    expect(performance.now() - end).toBeLessThan(9000)
    expect(readFileSync(getNodePath(leader, 'exit'), 'utf8').trim()).toBe('143')
    await start(leader)
    await waitForReads(leader)
  })

  it('refuses writes but answers reads while two instances advertise the same address', async () => {
    const file = getNodePath(NAMES[1], 'node.properties')
    const properties = readFileSync(file, 'utf8')
    const port = instanceAddresses[NAMES[0]].split(':')[1]
    await stop(NAMES[1])
    await waitForWritable(NAMES[0])
    writeFileSync(file, `${properties}advertised.port=${port}\nkafkastore.init.timeout.ms=4000\n`)
    // It may have ended before anybody saw it run.
    await start(NAMES[1]).catch((error) => expect(error).toMatchObject({ code: 'start-failed' }))
    await waitUntil('it ends', async () => (await readUid(NAMES[1])) === null)
    expect(readLog(NAMES[1])).toMatch(
      /multiple members advertising the same URL[\s\S]*FATAL .*Timed out waiting for join group/,
    )
    await expectErrorCode(
      callRegistry(instanceAddresses[NAMES[0]], 'PUT', '/config/__kdr_probe', { compatibility: 'NONE' }),
      50004,
    )
    expect((await callRegistry(instanceAddresses[NAMES[0]], 'GET', '/schemas/ids/1')).status).toBe(200)
    writeFileSync(file, properties)
    await stop(NAMES[0])
    for (const name of NAMES) await start(name)
    for (const name of NAMES) await waitForWritable(name)
  })
})

describe("the test cluster's Schema Registry when its topic is lost", () => {
  it("serves every id again, also soft-deleted ones, after the topic's records are replayed", async () => {
    const before = await listAllSchemas(NAMES[0])
    const records = await readSchemasTopic(lab.clients)
    for (const name of NAMES) await stop(name)
    await recreateSchemasTopic(lab.clients, records)
    for (const name of NAMES) await start(name)
    for (const name of NAMES) {
      await waitForReads(name)
      expect(await listAllSchemas(name)).toEqual(before)
    }
    const highest = Math.max(...(before.body as { id: number }[]).map(({ id: each }) => each))
    await waitForWritable(NAMES[0])
    const { id: next } = (await expectOk(
      callRegistry(instanceAddresses[NAMES[0]], 'POST', '/subjects/next-value/versions', makeRecordSchema('Next')),
    )) as {
      id: number
    }
    expect(next).toBeGreaterThan(highest)
  })

  it('is empty after the injected fault lose-schemas, and accepts its old ids and versions in IMPORT mode', async () => {
    const before = (await listAllSchemas(NAMES[0])).body as {
      subject: string
      version: number
      id: number
      schema: string
      references?: object[]
    }[]
    const hit = await inject('lose-schemas')
    expect(hit).toEqual([...NAMES])
    for (const name of NAMES) await waitForReads(name)
    expect((await listAllSchemas(NAMES[0])).body).toEqual([])
    await waitUntil(
      'a leader',
      async () => (await callRegistry(instanceAddresses[NAMES[0]], 'PUT', '/mode', { mode: 'IMPORT' })).status === 200,
    )
    const wanted = [...before].sort((a, b) => (a.references?.length ?? 0) - (b.references?.length ?? 0))
    for (const { subject, ...each } of wanted)
      expect(
        await expectOk(callRegistry(instanceAddresses[NAMES[1]], 'POST', `/subjects/${subject}/versions`, each)),
      ).toEqual({ id: each.id })
    await expectOk(callRegistry(instanceAddresses[NAMES[0]], 'PUT', '/mode', { mode: 'READWRITE' }))
    for (const name of NAMES)
      await waitUntil(
        `${name} has them`,
        async () => JSON.stringify((await listAllSchemas(name)).body) === JSON.stringify(before),
      )
  })

  it('refuses to start if the cleanup policy of its topic is not compact', async () => {
    await stop(NAMES[1])
    await setSchemasCleanupPolicy(lab.clients, 'delete')
    // It may have ended before anybody saw it run.
    await start(NAMES[1]).catch((error) => expect(error).toMatchObject({ code: 'start-failed' }))
    await waitUntil('it ends', async () => (await readUid(NAMES[1])) === null)
    expect(readLog(NAMES[1])).toMatch(/FATAL .*cleanup\.policy is delete and must be compact/)
    expect((await callRegistry(instanceAddresses[NAMES[0]], 'GET', '/schemas/ids/1')).status).toBe(200)
    await setSchemasCleanupPolicy(lab.clients, 'compact')
    await start(NAMES[1])
    await waitForReads(NAMES[1])
  })

  it('answers reads but times out on writes while the _schemas topic has no leader', async () => {
    const hit = await inject('schemas-leaderless', 2)
    expect(hit).toEqual(['kafka2'])
    await waitUntil('nobody leads it', async () =>
      (await lab.clients.rows()).some(({ topic, leader }) => topic === '_schemas' && leader < 0),
    )
    const leaderless = (await lab.clients.rows())
      .filter(({ leader }) => leader < 0)
      .map(({ topic, replicas }) => [topic, replicas])
    expect(leaderless).toEqual([['_schemas', [2]]])
    await waitUntil(
      'the group has a coordinator',
      async () =>
        (
          (await callRegistry(instanceAddresses[NAMES[0]], 'PUT', '/mode', { mode: 'READWRITE' })).body as {
            error_code: number
          }
        ).error_code === 50002,
    )
    expect((await callRegistry(instanceAddresses[NAMES[1]], 'GET', '/schemas/ids/1')).status).toBe(200)
    await lab.clients.platform.start({ name: 'kafka2', uid: null }, newDeadline())
    for (const name of NAMES) await waitForWritable(name)
  })

  it('has no running instance after the injected fault stop-registry', async () => {
    const hit = await inject('stop-registry')
    expect(hit).toEqual([...NAMES])
    expect([await readUid(NAMES[0]), await readUid(NAMES[1])]).toEqual([null, null])
  })
})

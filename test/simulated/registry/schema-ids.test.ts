// No schema id gets a second meaning unnoticed: in a recovery, a restore, a verification and a diagnosis.
import { describe, expect, it } from 'vitest'
import { findSchemaBackup } from '../../../src/backup/choose/schema-backup.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunResult } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { listLostSince } from '../../../src/judgement/schema-registry.ts'
import { known } from '../../../src/model/known.ts'
import { encodeSchemaRecord, encodeSchemaTombstone, encodeSubjectRecord } from '../../../src/model/schemas/records.ts'
import { DIAGNOSIS_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import type { SchemaManifestFile } from '../../../src/steps/registry/assess.ts'
import { TOPIC_DENIED_CODE } from '../../../src/survey/read-schemas.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registryRunbook } from '../../helpers/runbooks.ts'
import { SAMPLE_VERSIONS } from '../../helpers/sample-schemas.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { exportManifestFile, openWithSchemas, REGISTRY_URLS, readServedVersions } from '../registry-setup.ts'
import { backUpSimulation, composeRestore } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const [FIRST, SECOND] = REGISTRY_URLS
const toAvro = (name: string) => JSON.stringify({ type: 'record', name, fields: [{ name, type: 'string' }] })
const frame = (id: number) => Buffer.from([0, 0, 0, id >> 8, id & 255, 6, 97, 98, 99])

const write = async ({ write, clock, ports }: Simulation, topic: string, ...values: readonly Buffer[]) => {
  if ((await ports.backup.topics([topic], NO_ABORT)).topics.length === 0)
    await write.restore.createTopics([{ name: topic, partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
  await clock.sleep(1000)
  await write.kafka.append(
    { topic, partition: 0 },
    values.map((value) => ({ key: null, value })),
    NO_ABORT,
  )
}

/** As a serializer does: registers a schema under the topic's name, and writes a record. */
const produce = async (simulation: Simulation, topic: string, id: number) => {
  const version = { subject: `${topic}-value`, version: 1, id, deleted: false, type: 'AVRO', references: [] }
  await simulation.write.kafka.append(
    { topic: '_schemas', partition: 0 },
    [encodeSchemaRecord({ ...version, schema: toAvro(topic) })],
    NO_ABORT,
  )
  await write(simulation, topic, frame(id))
}

const lose = (simulation: Simulation) => simulation.faults.inject('lose-schemas', {}, NO_ABORT)
const readSchema = async ({ ports }: Simulation, id: number) =>
  (await ports.registry.byId(SECOND, id, NO_ABORT))?.schema
const takeNextId = ({ write }: Simulation) =>
  write.registry.register(
    FIRST,
    '__kdr_canary_next',
    { type: 'AVRO', schema: toAvro('next'), references: [] },
    NO_ABORT,
  )
const summarize = ({ exit, verdict, why }: RunResult) => ({
  exit,
  named: verdict?.shortfalls.map(({ what }) => what).join('\n'),
  why,
})
const survey = (simulation: Simulation) => composeRun(simulation).deps.observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)

const recover = async (simulation: Simulation, file: SchemaManifestFile | null, ...acceptLoss: readonly string[]) => {
  const approver = createGrantApprover(
    { allow: ['restart', 'change', 'lose-data'], confirm: 'simulated', acceptLoss },
    'simulated',
  )
  return summarize(
    await executeRun(
      composeRun(simulation, { scenario: registryRunbook, approver, ...(file && { schemas: file }) }).deps,
    ),
  )
}
const toIncomplete = (named: RegExp) => ({ exit: 'backupIncomplete', named: expect.stringMatching(named) })

describe('a schema that was registered after the last schema export', () => {
  it.each([true, false])(
    'is named as lost, and its id is not assigned again (export with topic records: %s)',
    async (raw) => {
      const simulation = await openWithSchemas()
      const { file } = await exportManifestFile(simulation, raw)
      await write(simulation, 'payments', ...Array.from({ length: 3000 }, () => Buffer.alloc(100, 'older')))
      await produce(simulation, 'payments', 14)
      await lose(simulation)
      expect(await recover(simulation, file)).toMatchObject(toIncomplete(/^records of payments .* id 14$/))
      expect(await takeNextId(simulation)).toBeGreaterThan(14)
      expect(await readSchema(simulation, 14)).toBeUndefined()
    },
  )

  it('is named as lost, with the topic that may now decode wrongly, although a new schema has taken its id', async () => {
    const simulation = await openWithSchemas()
    const { file } = await exportManifestFile(simulation)
    await produce(simulation, 'payments', 13)
    await lose(simulation)
    await produce(simulation, 'mails', 13)
    expect(await recover(simulation, file)).toMatchObject(
      toIncomplete(/^id 13 .* mails-value 1: records of payments may decode wrongly$/),
    )
  })
})

it('a schema recovery without a schema export keeps the ids that stored records use from being assigned again, and a second run finds nothing to do', async () => {
  const simulation = await openWithSchemas()
  await lose(simulation)
  expect(await recover(simulation, null)).toMatchObject(toIncomplete(/__kdr_orders .* id 7, 9/))
  expect(await recover(simulation, null)).toMatchObject({
    exit: 'refused',
    why: expect.stringContaining('nothing to recover'),
  })
  expect(await takeNextId(simulation)).toBeGreaterThan(9)
})

it.each([true, false])(
  'restores the schemas whose ids are free, and conflicting ones only with --accept-loss (export with topic records: %s)',
  async (raw) => {
    const simulation = await openWithSchemas()
    const { file } = await exportManifestFile(simulation, raw)
    await lose(simulation)
    await produce(simulation, 'mails', 7)
    const named = toIncomplete(/id 7 meant __kdr_orders-value 1, .* mails-value 1: records of __kdr_orders, mails may/)
    expect(await recover(simulation, file)).toMatchObject(named)
    expect((await readServedVersions(simulation, FIRST)).toSorted()).toEqual(
      [...SAMPLE_VERSIONS.slice(1), 'mails-value 1 7'].sort(),
    )
    expect(await recover(simulation, file, 'all')).toMatchObject(named)
    expect(await readSchema(simulation, 7)).toContain('Order')
    expect(await readServedVersions(simulation, FIRST)).toContainEqual(expect.stringMatching(/^mails-value 2 \d{4}$/))
  },
)

it('does not mistake other binary data for a schema id', async () => {
  const simulation = await openWithSchemas()
  const data = {
    counts: ['0000000000000005'],
    longs: ['0000000020000001', '0000000020000002'],
    times: ['0000019b76daa800'],
    ints: ['00000005'],
    sized: ['00000003616263'],
    random: ['0000000020aabbccdd', '00f1e2d3c4b5a69788'],
    texts: ['006100620063'],
  }
  for (const [topic, values] of Object.entries(data))
    await write(simulation, topic, ...values.map((hex) => Buffer.from(hex, 'hex')))
  await simulation.faults.inject('stop-registry', {}, NO_ABORT)
  expect(await recover(simulation, null)).toMatchObject({ exit: 'ok', named: '' })
})

describe.each(['READ,WRITE', 'READ', ''])('a schema recovery with the permissions [%s] on _schemas', (operations) => {
  it("restores every field of a subject's configuration, and the mode READONLY", async () => {
    const full = await openWithSchemas()
    const config = { compatibilityLevel: 'NONE', alias: 'customer', normalize: true }
    await full.write.registry.setConfig(FIRST, 'client', config, NO_ABORT)
    await full.write.registry.setMode(FIRST, null, 'READONLY', NO_ABORT)
    const { file } = await exportManifestFile(full)
    await lose(full)
    await full.write.kafka.append(
      { topic: '_schemas', partition: 0 },
      [encodeSubjectRecord('NOOP', null, null)],
      NO_ABORT,
    )
    const { kafka, backup } = full.ports
    const fetch: typeof kafka.fetch = (at, ...rest) =>
      at.topic === '_schemas' && operations === ''
        ? Promise.reject(new KdrError('denied', { code: TOPIC_DENIED_CODE }))
        : kafka.fetch(at, ...rest)
    const authorizedOperations: typeof backup.authorizedOperations = async (...asked) => ({
      ...(await backup.authorizedOperations(...asked)),
      topics: new Map([['_schemas', known(new Set(operations.split(',')), 'test')]]),
    })
    const ports = { ...full.ports, kafka: { ...kafka, fetch }, backup: { ...backup, authorizedOperations } }
    const before = full.world.effects.length
    expect(await recover({ ...full, ports }, file)).toMatchObject({ exit: 'ok' })
    expect(full.world.effects.slice(before).some(({ what }) => what === 'append')).toBe(operations.includes('WRITE'))
    expect(await ports.registry.config(SECOND, 'client', NO_ABORT)).toEqual(config)
    expect(await ports.registry.mode(SECOND, null, NO_ABORT)).toBe('READONLY')
  })
})

it("diagnoses schemas that exist only in the registry's memory, and warns against a restart", async () => {
  const simulation = await openWithSchemas()
  await simulation.write.restore.deleteTopics(['_schemas'], NO_ABORT)
  const topic = { name: '_schemas', partitions: 1, replicationFactor: 3, configs: { 'cleanup.policy': 'compact' } }
  await simulation.write.restore.createTopics([topic], NO_ABORT)
  expect(diagnoseCluster(await survey(simulation))).toMatchObject({
    verdict: 'schema-registry',
    because: expect.stringContaining('5 schemas that the registry has only in its memory'),
    doNot: expect.arrayContaining([expect.stringContaining('do not restart')]),
  })
})

describe('schemas in backups', () => {
  const backUp = async (simulation: Simulation, store: MemoryStore) => {
    await simulation.clock.sleep(60_000)
    return backUpSimulation(simulation, store, 'full', [], null, (await exportManifestFile(simulation)).manifest)
  }

  it('are taken from the last backup before their loss, and a schema that was deleted on purpose does not count as lost', async () => {
    const [simulation, store] = [await openWithSchemas(), createMemoryStore()]
    const find = async () => {
      const now = await survey(simulation)
      return findSchemaBackup(
        { store, keyring: null },
        now,
        (saved, isNewest) => listLostSince(now, saved, isNewest),
        NO_ABORT,
      )
    }
    await backUp(simulation, store)
    const tombstones = (await exportManifestFile(simulation)).manifest.versions.slice(-1).map(encodeSchemaTombstone)
    await simulation.write.kafka.append({ topic: '_schemas', partition: 0 }, tombstones, NO_ABORT)
    expect(await find()).toMatchObject({ versions: [] })
    const backup = await backUp(simulation, store)
    await lose(simulation)
    for (let later = 0; later < 3; later += 1) {
      expect(await find()).toMatchObject({ backup, versions: { length: 4 } })
      await backUp(simulation, store)
    }
  })

  it.each([
    ['everything', {}, { exit: 'ok' }],
    ['a topic without its schemas', { topics: ['payments'] }, toIncomplete(/payments/)],
    ['only the topic of the registry', { topics: ['_schemas'], existing: 'recreate' }, { exit: 'refused' }],
  ] as const)(
    'are restored only if the restore covers them, and never overwrite a schema of the running registry, in a restore of %s',
    async (name, options, expected) => {
      const [source, store] = [await openWithSchemas(), createMemoryStore()]
      await produce(source, 'payments', 13)
      const target = openSimulation({ registries: 2, seed: 9 })
      await produce(target, 'mails', 1)
      const { deps } = composeRestore(target, store, { name: await backUp(source, store), ...options })
      // An unattended run plans twice.
      const approver = { ...deps.approver, missingFlags: () => [] }
      expect(summarize(await executeRun({ ...deps, approver }))).toMatchObject(expected)
      expect(await readSchema(target, 13)).toBe(name === 'everything' ? toAvro('payments') : undefined)
      expect(await readSchema(target, 1)).toBe(toAvro('mails'))
    },
  )

  it('make a restore incomplete if the operator declines to restore them', async () => {
    const [source, store] = [await openWithSchemas(), createMemoryStore()]
    await write(source, 'notes', Buffer.from('plain'))
    const { deps } = composeRestore(openSimulation({ registries: 2 }), store, { name: await backUp(source, store) })
    const ask: typeof deps.approver.ask = async (gate, ...rest) => ({
      ...(await deps.approver.ask(gate, ...rest)),
      approved: !gate.text.join().includes('in topic _schemas'),
    })
    expect(summarize(await executeRun({ ...deps, approver: { ask } }))).toMatchObject(toIncomplete(/5 saved schemas/))
  })
})

// A team's script that registers its schema files again relies on this.
it.each([false, true])(
  'reserves the ids in use without an export, if the registry is down (topic gone: %s)',
  async (isGone) => {
    const simulation = await openWithSchemas()
    await produce(simulation, 'payments', 14)
    await lose(simulation)
    await simulation.faults.inject('stop-registry', {}, NO_ABORT)
    if (isGone) {
      const { restore } = simulation.write
      await restore.deleteTopics(['_schemas'], NO_ABORT)
      expect((await recover(simulation, null)).exit).toBe('refused')
      await restore.createTopics(
        [{ name: '_schemas', partitions: 1, replicationFactor: 3, configs: { 'cleanup.policy': 'compact' } }],
        NO_ABORT,
      )
      await simulation.clock.sleep(1000)
    }
    expect(await recover(simulation, null)).toMatchObject(toIncomplete(/records of payments/))
    expect(await takeNextId(simulation)).toBeGreaterThan(1014)
  },
)

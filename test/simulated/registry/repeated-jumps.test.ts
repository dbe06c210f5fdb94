// Every jump of the schema ids goes above the earlier ones, whichever command made them, and on whichever machine.
import { describe, expect, it } from 'vitest'
import { listStoredNames, putSmallObject } from '../../../src/backup/store/small-objects.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { KdrError } from '../../../src/errors.ts'
import { isIdPlaceholder, type SchemaVersion } from '../../../src/model/schema-registry.ts'
import {
  encodeSchemaRecord,
  encodeSchemaTombstone,
  findHighestId,
  SchemasTopicState,
} from '../../../src/model/schemas/records.ts'
import type { BackupStore } from '../../../src/ports/backup-store.ts'
import type { RunStore } from '../../../src/ports/run-store.ts'
import { readSchemaRecords } from '../../../src/survey/read-schemas.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registryRunbook } from '../../helpers/runbooks.ts'
import { composeRebuild } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { operate, withSurroundings } from '../operations.ts'
import { exportManifestFile } from '../registry-setup.ts'
import { backUpSimulation, DEFAULT_RESTORE_OPTIONS, openSourceCluster } from '../restore-setup.ts'

const toVersion = (subject: string, id: number): SchemaVersion => ({
  subject,
  version: 1,
  id,
  deleted: false,
  type: 'AVRO',
  schema: JSON.stringify({ type: 'record', name: `Id${id}`, fields: [] }),
  references: [],
})
const AT = { topic: '_schemas', partition: 0 }
const ORDER = toVersion('order-value', 1)
const openMachine = (): RunStore => openSimulation().store
const deny = (): never => {
  throw new KdrError('access denied', { code: 'store-denied' })
}

/** Opens a cluster whose backup has the id 1. */
const openCluster = async () => {
  const simulation = await openSourceCluster({ mode: 'kraft', registries: 1, applications: [] })
  await simulation.write.kafka.append(AT, [encodeSchemaRecord(ORDER)], NO_ABORT)
  const store = createMemoryStore()
  const name = await backUpSimulation(simulation, store)

  interface Where {
    readonly backups?: BackupStore
    readonly machine?: RunStore
  }
  const run = async <Options>(deps: RunDeps<Options>, { backups = store, machine = deps.store }: Where) => {
    const scenario = withSurroundings(deps.scenario, { backups })
    const approver = createDrillApprover(true)
    const { exit, why, verdict } = await operate({ ...deps, scenario, approver, store: machine, mode: 'interactive' })
    expect(exit, why).toBe('ok')
    return (verdict.followUps ?? []).map(({ text }) => text).filter((text) => text.includes('of the schema ids'))
  }

  return {
    store,
    getRuns: () => simulation.store,
    /** Loses the schemas, and restores them from an export. Without `raw` records, kdr imports them. */
    recoverSchemas: async (where: Where = {}, { raw = true, added = [] as readonly SchemaVersion[] } = {}) => {
      await simulation.write.kafka.append(AT, added.map(encodeSchemaRecord), NO_ABORT)
      const { file } = await exportManifestFile(simulation, raw)
      await simulation.write.kafka.append(AT, [ORDER, ...added].map(encodeSchemaTombstone), NO_ABORT)
      return run(composeRun(simulation, { scenario: registryRunbook, schemas: file }).deps, where)
    },
    rebuild: async (where: Where = {}) => {
      getDisasters(simulation).loseEverything()
      await simulation.clock.sleep(30_000)
      const backup = { ...DEFAULT_RESTORE_OPTIONS, name, restoreRetention: true as const }
      return run(composeRebuild({ simulation, store, name, before: {} }, { applications: [], backup }).deps, where)
    },
    /** Returns the id of the highest placeholder in a context, or 0. */
    readJump: async (context = '') => {
      const { versions } = new SchemasTopicState(
        await readSchemaRecords(simulation.ports, '_schemas', NO_ABORT),
      ).toSchemaSet()
      return findHighestId(versions.filter(isIdPlaceholder), context)
    },
  }
}

describe.each([
  { how: 'a replay', raw: true },
  { how: 'an import', raw: false },
])('after $how of schemas', ({ raw }) => {
  it('a rebuild on another machine jumps higher, also in a context that its backup lacks', async () => {
    const cluster = await openCluster()
    await cluster.recoverSchemas({}, { raw, added: [toVersion(':.team:bill-value', 5000)] })
    expect(await cluster.readJump(':.team:')).toBe(6000)
    expect(await cluster.rebuild({ machine: openMachine() })).toEqual([])
    expect([await cluster.readJump(), await cluster.readJump(':.team:')]).toEqual([7000, 7000])
  })

  it('the ids are above a note with damaged content, also in a context that only an earlier jump had', async () => {
    const cluster = await openCluster()
    await cluster.recoverSchemas({}, { added: [toVersion(':.team:bill-value', 5000)] })
    await cluster.rebuild()
    await putSmallObject(cluster.store, 'schema-ids/id_0000009000.json', 'damaged', NO_ABORT)
    expect(await cluster.recoverSchemas({ machine: openMachine() }, { raw })).toEqual([])
    expect([await cluster.readJump(), await cluster.readJump(':.team:')]).toEqual([10_000, 10_000])
  })

  it('the journal stands in for a note that the store has refused', async () => {
    const cluster = await openCluster()
    const warnings = await cluster.recoverSchemas({ backups: { ...cluster.store, put: async () => deny() } }, { raw })
    expect(warnings).toEqual([expect.stringMatching(/could not note .*access denied/)])
    expect(await listStoredNames(cluster.store, 'schema-ids/', NO_ABORT)).toEqual([])
    expect(await cluster.rebuild()).toEqual([])
    expect(await cluster.readJump()).toBe(2001)
  })
})

it('has the note in the store before the registry has the placeholder', async () => {
  const cluster = await openCluster()
  const jumps: number[] = []
  const put: BackupStore['put'] = async (name, ...rest) => {
    if (name.startsWith('schema-ids/')) jumps.push(await cluster.readJump())
    return cluster.store.put(name, ...rest)
  }
  await cluster.recoverSchemas({ backups: { ...cluster.store, put } })
  await cluster.rebuild({ backups: { ...cluster.store, put } })
  expect([jumps, await cluster.readJump()]).toEqual([[0, 0], 2001])
})

it('jumps much further, and says so, if it cannot list the notes', async () => {
  const cluster = await openCluster()
  const list: BackupStore['list'] = (options, signal) =>
    options.prefix === 'schema-ids/' ? deny() : cluster.store.list(options, signal)
  const jumps: number[] = []
  for (const machine of [openMachine(), openMachine()]) {
    const warnings = await cluster.rebuild({ machine, backups: { ...cluster.store, list } })
    expect(warnings).toEqual([expect.stringMatching(/could not read .*access denied/)])
    jumps.push(await cluster.readJump())
  }
  expect(Math.min(...jumps)).toBeGreaterThan(100_000)
  expect(new Set(jumps).size).toBe(2)
})

it('jumps much further only once because of a damaged journal', async () => {
  const cluster = await openCluster()
  cluster.getRuns().create('20200101-000000-schema-registry-abcd').open().append('damaged')
  expect(await cluster.rebuild()).toEqual([expect.stringContaining('schema-registry-abcd cannot be read')])
  const first = await cluster.readJump()
  expect(first).toBeGreaterThan(100_000)
  expect(await cluster.rebuild()).toEqual([])
  expect(await cluster.readJump()).toBe(first + 1000)
})

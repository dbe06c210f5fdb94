// Where Karapace differs from Confluent's registry, kdr follows the one that it talks to.
import { describe, expect, it } from 'vitest'
import { serializeSchemaManifest } from '../../../src/backup/format/schema-manifest.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { RegistryFlavour } from '../../../src/model/schema-registry.ts'
import { encodeSchemaRecord, encodeSchemaTombstone } from '../../../src/model/schemas/records.ts'
import { DIAGNOSIS_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import type { SchemaManifestFile } from '../../../src/steps/registry/assess.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registryRunbook } from '../../helpers/runbooks.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { exportManifestFile, openWithSchemas, REGISTRY_URLS, readServedVersions } from '../registry-setup.ts'
import type { Simulation } from '../simulation.ts'

const [URL] = REGISTRY_URLS
const toVersion = (name: string, id: number, version = 1) => ({
  subject: `${name}-value`,
  version,
  id,
  deleted: false,
  type: 'AVRO',
  schema: JSON.stringify({ type: 'record', name: `${name}${version}`, fields: [] }),
  references: [],
})
/** The sample schemas have the id 7 for the first version of `__kdr_orders-value`. */
const LATER = toVersion('mails', 7)

const append = ({ write }: Simulation, ...records: readonly ReturnType<typeof encodeSchemaRecord>[]) =>
  write.kafka.append({ topic: '_schemas', partition: 0 }, records, NO_ABORT)
const openWithRepeatedId = async (registryFlavour: RegistryFlavour = 'karapace') => {
  const simulation = await openWithSchemas({ registryFlavour })
  await append(simulation, encodeSchemaRecord(LATER), encodeSchemaRecord(toVersion('mails', 13, 2)))
  return simulation
}
const diagnose = async (simulation: Simulation) =>
  diagnoseCluster(await composeRun(simulation).deps.observe(DIAGNOSIS_ASPECTS, null, NO_ABORT))
const readSchema = async ({ ports }: Simulation) => (await ports.registry.byId(URL, 7, NO_ABORT))?.schema
const listMails = async (simulation: Simulation) =>
  (await readServedVersions(simulation, URL)).filter((version) => version.startsWith('mails'))
const listRestarts = ({ world }: Simulation) =>
  world.effects.filter(({ by, what }) => by === 'kdr' && (what === 'start' || what === 'stop'))

const recover = async (simulation: Simulation, schemas: SchemaManifestFile | null, acceptsLoss: boolean) => {
  const approver = createGrantApprover(
    acceptsLoss
      ? { allow: ['lose-data'], confirm: 'simulated', acceptLoss: ['all'] }
      : { allow: ['restart', 'change'], confirm: 'simulated', acceptLoss: [] },
    'simulated',
  )
  const { exit, why, hint, verdict } = await executeRun(
    composeRun(simulation, { scenario: registryRunbook, approver, schemas }).deps,
  )
  return { exit, why, hint, named: verdict?.shortfalls.map(({ what }) => what).join('\n') }
}
const CLASH = {
  exit: 'backupIncomplete',
  named: expect.stringContaining('id 7 meant __kdr_orders-value 1, and was given again to mails-value 1'),
}

describe('an id that the topic gives to two schemas', () => {
  it("is no failure of Confluent's registry, which ignores the later record", async () => {
    const simulation = await openWithRepeatedId('confluent')
    expect(await readSchema(simulation)).toContain('Order')
    expect((await diagnose(simulation)).verdict).toBe('healthy')
  })

  it('is diagnosed as such in Karapace, and stays unless the operator accepts the loss', async () => {
    const simulation = await openWithRepeatedId()
    expect(await diagnose(simulation)).toMatchObject({
      verdict: 'schema-registry',
      because: expect.stringContaining('id 7 (__kdr_orders-value 1, mails-value 1; it serves mails-value 1)'),
      next: expect.arrayContaining(['recover', 'schema-registry']),
    })
    expect((await exportManifestFile(simulation)).manifest.missing).toEqual([])
    expect(await recover(simulation, null, false)).toMatchObject(CLASH)
    expect(await readSchema(simulation)).toContain('mails')
  })

  it.each([false, true])('gets its first meaning back without a restart (with an export: %s)', async (hasExport) => {
    const simulation = await openWithRepeatedId()
    const { file } = await exportManifestFile(simulation)
    expect(await recover(simulation, hasExport ? file : null, true)).toMatchObject(CLASH)
    expect(await readSchema(simulation)).toContain('Order')
    expect(await listMails(simulation)).toEqual(['mails-value 1 1013', 'mails-value 2 13'])
    expect(listRestarts(simulation)).toEqual([])
    expect((await diagnose(simulation)).verdict).toBe('healthy')

    // The export still has the later schema under the old id.
    expect(await recover(simulation, file, true)).toMatchObject({ exit: 'ok' })
    expect(await readSchema(simulation)).toContain('Order')
  })

  it('gets its first meaning back although the later version was deleted', async () => {
    const simulation = await openWithRepeatedId()
    await append(simulation, encodeSchemaTombstone(LATER))
    expect(await readSchema(simulation)).toContain('mails')
    expect(await recover(simulation, null, true)).toMatchObject(CLASH)
    expect([await readSchema(simulation), await listMails(simulation)]).toEqual([
      expect.stringContaining('Order'),
      ['mails-value 2 13'],
    ])
    expect((await diagnose(simulation)).verdict).toBe('healthy')
  })

  it('keeps its live meaning if an export brings the later schema', async () => {
    const { file, manifest } = await exportManifestFile(await openWithRepeatedId())
    const simulation = await openWithSchemas({ registryFlavour: 'karapace' })
    simulation.files.set(file.path, serializeSchemaManifest(manifest))
    expect(await recover(simulation, file, false)).toMatchObject(CLASH)
    expect(await readSchema(simulation)).toContain('Order')
    expect(await listMails(simulation)).toEqual(['mails-value 1 7', 'mails-value 2 13'])
  })

  it('does not keep kdr from starting a dead instance', async () => {
    const simulation = await openWithRepeatedId()
    await simulation.faults.inject('kill-registry', {}, NO_ABORT)
    expect(await recover(simulation, null, false)).toMatchObject(CLASH)
    expect(listRestarts(simulation)).not.toEqual([])
  })
})

it.each([
  ['confluent', 'leader.eligibility'],
  ['karapace', 'master_eligibility'],
] as const)('restarts nothing if no instance of %s may lead, and names %s', async (registryFlavour, setting) => {
  const simulation = openSimulation({ registries: 2, registryFlavour, mayRegistriesLead: false })
  expect(await diagnose(simulation)).toMatchObject({
    verdict: 'schema-registry',
    because: expect.stringContaining(`all have ${setting}=false`),
  })
  expect(await recover(simulation, null, false)).toMatchObject({
    exit: 'refused',
    hint: expect.stringContaining(`set ${setting}=true`),
  })
  expect(listRestarts(simulation)).toEqual([])
})

it("names Karapace's own settings if two instances advertise the same URL", async () => {
  const simulation = openSimulation({ registries: 2, registryFlavour: 'karapace', sameUrl: true })
  expect((await recover(simulation, null, false)).hint).toMatch(/advertised_hostname .* advertised_port/)
})

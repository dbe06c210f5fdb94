// The schema registry's list in the simulated world: every cause, every branch of the restore, every way of driving it.
import { describe, expect, it } from 'vitest'
import { serializeSchemaManifest, sortSchemasForImport } from '../../../src/backup/format/schema-manifest.ts'
import { prepareDrillSchemas } from '../../../src/drill/prepare.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { Effect } from '../../../src/engine/task.ts'
import { KdrError } from '../../../src/errors.ts'
import { known, unknown } from '../../../src/model/known.ts'
import { planIdSkip } from '../../../src/model/schemas/merge.ts'
import { listManifestRecords, replaySchemaRecords } from '../../../src/model/schemas/records.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import type { RecoveryOptions } from '../../../src/scenarios/shared/scenario.ts'
import { exportSchemas } from '../../../src/survey/export-schemas.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { projectRegistry } from '../../../src/survey/projection.ts'
import { readSchemaVersions } from '../../../src/survey/read-schemas.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registryRunbook } from '../../helpers/runbooks.ts'
import { formatSchemaVersions, SAMPLE_VERSIONS } from '../../helpers/sample-schemas.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'
import { runDrill } from '../operations.ts'
import { exportManifestFile, openWithSchemas, REGISTRY_URLS, readServedVersions } from '../registry-setup.ts'
import type { Simulation } from '../simulation.ts'

const [FIRST, SECOND] = REGISTRY_URLS

const deps = (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}): RunDeps<RecoveryOptions> =>
  composeRun(simulation, { scenario: registryRunbook, ...given }).deps

const verdict = async (simulation: Simulation) =>
  diagnoseCluster(await deps(simulation).observe(STANDARD_ASPECTS, null, NO_ABORT))
const kdr = (simulation: Simulation, ...what: readonly string[]) =>
  simulation.world.effects
    .filter((effect) => effect.by === 'kdr' && what.includes(effect.what))
    .map(({ what: word, target }) => `${word} ${target}`)
const granting = (...allow: readonly Effect[]) =>
  createGrantApprover({ allow, confirm: 'simulated', acceptLoss: [] }, 'simulated')

describe.each(['zookeeper', 'kraft'] as const)('the Schema Registry recovery in a %s cluster', (mode) => {
  it('is not needed while every instance answers and one leads: the diagnosis is healthy', async () => {
    const simulation = await openWithSchemas({ mode })
    expect(await verdict(simulation)).toMatchObject({ verdict: 'healthy', notSeen: [] })
    expect(await executeRun(deps(simulation))).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('nothing to recover'),
    })
    expect(kdr(simulation, 'start', 'stop')).toEqual([])
  })

  it.each(['kill-registry', 'stop-registry'] as const)(
    'diagnoses the fault %s, restarts the instances, and serves every schema',
    async (fault) => {
      const simulation = await openWithSchemas({ mode })
      const broken = await simulation.faults.inject(fault, {}, NO_ABORT)
      expect(await verdict(simulation)).toMatchObject({
        verdict: 'schema-registry',
        next: expect.arrayContaining(['recover', 'schema-registry']),
      })
      expect(await executeRun(deps(simulation))).toMatchObject({ outcome: 'recovered', exit: 'ok', rpoRecords: 0 })
      expect(kdr(simulation, 'start', 'stop')).toEqual(broken.map((name) => `start ${name}`))
      for (const url of REGISTRY_URLS) expect(await readServedVersions(simulation, url)).toEqual(SAMPLE_VERSIONS)
      expect(listViolations(simulation)).toEqual([])
    },
  )

  it("can be previewed and run unattended while the registry's group is rebalancing", async () => {
    const simulation = await openWithSchemas({ mode })
    await simulation.faults.inject('kill-registry', {}, NO_ABORT)
    await simulation.ports.clock.sleep(10_500, NO_ABORT)
    expect((await simulation.ports.kafka.describeGroup('schema-registry', NO_ABORT)).state).toBe('PreparingRebalance')
    expect(await rehearse(deps(simulation))).toMatchObject({ exit: 'ok' })
    expect(await executeRun(deps(simulation, { approver: granting() }))).toMatchObject({ exit: 'approvalMissing' })
    expect(await executeRun(deps(simulation, { approver: granting('restart') }))).toMatchObject({
      outcome: 'recovered',
      exit: 'ok',
    })
  })

  it.each([true, false])('restores lost schemas with every id (export with topic records: %s)', async (raw) => {
    const simulation = await openWithSchemas({ mode })
    const { file } = await exportManifestFile(simulation, raw)
    await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
    expect(await readServedVersions(simulation, FIRST)).toEqual([])
    // Only an export tells a registry that lost its schemas from a new one.
    expect(await verdict(simulation)).toMatchObject({
      verdict: 'healthy',
      notSeen: [expect.stringContaining('whether schemas were lost')],
    })
    const result = await executeRun(deps(simulation, { schemas: file }))
    expect(result.outcome, result.why).toBe('recovered')
    for (const url of REGISTRY_URLS) expect(await readServedVersions(simulation, url)).toEqual(SAMPLE_VERSIONS)
    expect(await simulation.ports.registry.config(SECOND, 'customer', NO_ABORT)).toEqual({ compatibilityLevel: 'FULL' })
    expect(await simulation.ports.registry.mode(FIRST, null, NO_ABORT)).toBe('READWRITE')
    expect(kdr(simulation, 'append').length > 0).toBe(raw)
    expect(listViolations(simulation)).toEqual([])
  })

  it('reaches the last step in a dry run for every fault, and changes nothing', async () => {
    for (const fault of ['kill-registry', 'stop-registry', 'lose-schemas'] as const) {
      const simulation = await openWithSchemas({ mode })
      const { file } = await exportManifestFile(simulation)
      await simulation.faults.inject(fault, {}, NO_ABORT)
      const before = simulation.world.effects.length
      const { deps: staged, events } = composeRun(simulation, { scenario: registryRunbook, schemas: file })
      const result = await rehearse(staged)
      expect(result, `${fault}: ${result.why}`).toMatchObject({ outcome: 'unverified', exit: 'ok' })
      expect(events.filter((event) => event.type === 'step.started').at(-1)).toMatchObject({ step: 'check-stability' })
      expect(simulation.world.effects.slice(before).filter(({ by }) => by === 'kdr')).toEqual([])
    }
  })

  it('runs unattended with the required --allow flags, and changes nothing without them', async () => {
    const simulation = await openWithSchemas({ mode })
    const { file } = await exportManifestFile(simulation)
    await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
    const effects = simulation.world.effects.length
    for (const allow of [[], ['restart']] as const) {
      expect(await executeRun(deps(simulation, { schemas: file, approver: granting(...allow) }))).toMatchObject({
        exit: 'approvalMissing',
      })
    }
    expect(simulation.world.effects.slice(effects).filter(({ by }) => by === 'kdr')).toEqual([])
    expect(await executeRun(deps(simulation, { schemas: file, approver: granting('change') }))).toMatchObject({
      outcome: 'recovered',
    })
  })
})

describe('a slow Schema Registry', () => {
  it("is read completely although listing its schemas takes longer than the timeout for reading the cluster's state", async () => {
    const simulation = await openWithSchemas()
    const { registry, clock } = simulation.ports
    const slow = {
      ...registry,
      list: async (...asked: Parameters<typeof registry.list>) =>
        clock.sleep(20_000).then(() => registry.list(...asked)),
    }
    const ports = { ...simulation.ports, registry: slow }
    const settings = { endpoints: simulation.endpoints, zookeeper: simulation.zookeeperServers, deadline: 6000 }
    const survey = await createSurveyTaker(ports, settings)([...STANDARD_ASPECTS, 'schemas'], null, NO_ABORT)
    const view = survey.registry.known ? survey.registry.value : null
    expect(view?.instances.map(({ held }) => held.known && held.value.length)).toEqual([
      SAMPLE_VERSIONS.length,
      SAMPLE_VERSIONS.length,
    ])
    expect(view?.stored.known).toBe(true)
    expect(survey.partitions.known && survey.brokers.known).toBe(true)
  })

  it('is not waited for if it does not answer at all', async () => {
    const simulation = await openWithSchemas({ faults: { hang: [{ call: 'registry.subjects', probability: 1 }] } })
    const start = simulation.clock.monotonic()
    const survey = await composeRun(simulation).deps.observe([...STANDARD_ASPECTS, 'schemas'], null, NO_ABORT)
    expect(simulation.clock.monotonic() - start).toBeLessThan(10_000)
    const view = survey.registry.known ? survey.registry.value : null
    expect(view?.instances.map(({ reads, held }) => [reads.known, held.known])).toEqual([
      [false, false],
      [false, false],
    ])
  })
})

it("exports schemas from the _schemas topic if no instance answers, and includes a schema that is only in an instance's memory", async () => {
  const simulation = await openWithSchemas()
  await simulation.faults.inject('stop-registry', {}, NO_ABORT)
  const { manifest } = await exportManifestFile(simulation)
  expect(formatSchemaVersions(manifest.versions)).toEqual(SAMPLE_VERSIONS)
  expect(manifest.missing).toHaveLength(2)
  expect(manifest.raw?.records.length).toBeGreaterThan(SAMPLE_VERSIONS.length)
  const apart = await openWithSchemas()
  const { registry } = apart.ports
  const more = { subject: 'elsewhere', version: 1, id: 99, type: 'AVRO', schema: '"int"', references: [] }
  const odd = {
    ...registry,
    list: async (...asked: Parameters<typeof registry.list>) => [...((await registry.list(...asked)) ?? []), more],
  }
  const survey = await composeRun(apart).deps.observe(['members', 'registry'], null, NO_ABORT)
  if (!survey.registry.known || survey.registry.value === null) throw new Error('there is no registry')
  const whole = await exportSchemas({ ...apart.ports, registry: odd }, survey.registry.value, null, NO_ABORT)
  expect(whole.missing).toEqual(['elsewhere 1 (id 99) is not in _schemas'])
  expect(formatSchemaVersions(replaySchemaRecords(listManifestRecords(whole)).versions)).toEqual(
    [...SAMPLE_VERSIONS, 'elsewhere 1 99'].sort(),
  )
})

it.each([true, false])(
  'restores schemas in a new cluster so that old records decode (export with topic records: %s)',
  async (raw) => {
    const old = await openWithSchemas()
    const { manifest } = await exportManifestFile(old, raw)
    const topics = [
      { name: '__kdr_orders', partitions: 3, configs: { 'min.insync.replicas': '2' } },
      {
        name: '__consumer_offsets',
        partitions: 5,
        configs: { 'min.insync.replicas': '2', 'cleanup.policy': 'compact' },
      },
    ]
    const fresh = openSimulation({ seed: 9, registries: 2, topics })
    for (const partition of [1, 2]) {
      const at = { topic: '__kdr_orders', partition }
      const { records } = await old.ports.kafka.fetch(at, 0n, { maxBytes: 1 << 20, maxWait: 100 }, NO_ABORT)
      expect(records).toHaveLength(1)
      await fresh.write.probe.produce(at, records, NO_ABORT)
    }
    expect(await fresh.ports.registry.byId(FIRST, 7, NO_ABORT)).toBeNull()
    const text = serializeSchemaManifest(manifest)
    fresh.files.set('old.json', text)
    const { deps: staged, events } = composeRun(fresh, {
      scenario: registryRunbook,
      schemas: { path: 'old.json', sha256: await fresh.ports.files.digest(text) },
    })
    const result = await executeRun(staged)
    expect(result.outcome, result.why).toBe('recovered')
    for (const url of REGISTRY_URLS) expect(await readServedVersions(fresh, url)).toEqual(SAMPLE_VERSIONS)
    expect(events.find((event) => event.type === 'step.settled' && event.step === 'probe-registry')).toMatchObject({
      detail: expect.stringContaining('records of 1 topic decode'),
    })
  },
)

describe("a recovery from a schema export that is older than the registry's contents", () => {
  it('does not count a schema version that was soft-deleted after the export as lost, and restarts the failed instance', async () => {
    const simulation = await openWithSchemas()
    const { file, manifest } = await exportManifestFile(simulation)
    const alive = manifest.versions.filter(({ deleted }) => !deleted)
    const free = alive.find((one) =>
      alive.every(({ references }) => references.every(({ subject }) => subject !== one.subject)),
    )
    if (free === undefined) throw new Error('every version is referred to')
    await simulation.write.registry.deleteVersion(FIRST, free.subject, free.version, NO_ABORT)
    await simulation.faults.inject('kill-registry', {}, NO_ABORT)
    const result = await executeRun(deps(simulation, { schemas: file }))
    expect(result.outcome, result.why).toBe('recovered')
    for (const url of REGISTRY_URLS)
      expect(await readServedVersions(simulation, url)).toContain(`${free.subject} ${free.version} ${free.id} deleted`)
  })

  it("leaves no subject in IMPORT mode, and restores the registry's exported mode", async () => {
    const simulation = await openWithSchemas()
    const { manifest } = await exportManifestFile(simulation, false)
    await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
    const text = serializeSchemaManifest({
      ...manifest,
      modes: { ...manifest.modes, '': 'READONLY', customer: 'IMPORT' },
    })
    simulation.files.set('half.json', text)
    const file = { path: 'half.json', sha256: await simulation.ports.files.digest(text) }
    const result = await executeRun(deps(simulation, { schemas: file }))
    expect(await simulation.ports.registry.mode(FIRST, 'customer', NO_ABORT)).not.toBe('IMPORT')
    expect(await simulation.ports.registry.mode(FIRST, null, NO_ABORT), result.why).toBe('READONLY')
  })
})

it('refills a deleted _schemas topic from the memory of the instances, as kdr diagnose advises', async () => {
  const simulation = await openWithSchemas()
  for (const url of REGISTRY_URLS) expect(await readServedVersions(simulation, url)).toEqual(SAMPLE_VERSIONS)
  await simulation.write.restore.deleteTopics(['_schemas'], NO_ABORT)
  const { instead } = diagnoseCluster(await deps(simulation).observe(STANDARD_ASPECTS, null, NO_ABORT))
  expect(instead).toMatch(/kdr schemas export FILE.*kdr recover schema-registry --schemas FILE/)
  const { file } = await exportManifestFile(simulation)
  expect(await rehearse(deps(simulation, { schemas: file }))).toMatchObject({ exit: 'ok' })
  const result = await executeRun(deps(simulation, { schemas: file }))
  expect(result.outcome, result.why).toBe('recovered')
  for (const url of REGISTRY_URLS) expect(await readServedVersions(simulation, url)).toEqual(SAMPLE_VERSIONS)
  expect(listViolations(simulation)).toEqual([])
})

it('a schema recovery refuses without a schema export if no record refers to a schema, because it cannot tell whether any was lost', async () => {
  const simulation = openSimulation({ registries: 2 })
  await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
  expect(await executeRun(deps(simulation))).toMatchObject({
    exit: 'refused',
    hint: expect.stringContaining('to check for lost schemas'),
  })
})

describe('a schema import that another run left unfinished', () => {
  it.each([0, 2, SAMPLE_VERSIONS.length])(
    'is finished by a new run if %i versions were already imported, and the registry ends in READWRITE mode',
    async (count) => {
      const simulation = await openWithSchemas()
      const { file, manifest } = await exportManifestFile(simulation, false)
      await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
      const { registry } = simulation.write
      await registry.setMode(FIRST, null, 'IMPORT', NO_ABORT)
      const order = sortSchemasForImport(manifest.versions, file.path)
      for (const version of order.slice(0, count)) await registry.importVersion(FIRST, version, NO_ABORT)
      if (count === SAMPLE_VERSIONS.length) {
        await registry.deleteVersion(FIRST, 'retired', 1, NO_ABORT)
        await registry.setConfig(FIRST, 'customer', { compatibilityLevel: 'FULL' }, NO_ABORT)
        await registry.setConfig(FIRST, null, { compatibilityLevel: 'BACKWARD' }, NO_ABORT)
      }
      const result = await executeRun(deps(simulation, { schemas: file }))
      expect(result.outcome, result.why).toBe('recovered')
      for (const url of REGISTRY_URLS) {
        expect(await readServedVersions(simulation, url)).toEqual(SAMPLE_VERSIONS)
        expect(await simulation.ports.registry.mode(url, null, NO_ABORT)).toBe('READWRITE')
      }
    },
  )
})

it('passes a drill of lost schemas with its own schemas and records, and leaves no topic behind', async () => {
  const simulation = openSimulation({ registries: 2 })
  const { deps: staged, events } = composeRun(simulation, { scenario: registryRunbook })
  const keep = (name: string, text: string) => {
    simulation.files.set(name, text)
    return name
  }
  const prepare = prepareDrillSchemas(staged, keep)
  const asked = {
    deps: staged,
    faults: simulation.faults,
    fault: 'lose-schemas',
    expects: { verdict: 'healthy' },
    kafka: 'simulated',
  } as const
  const report = await runDrill({ ...asked, prepare, onPhase: () => {}, before: [] })
  expect(report).toMatchObject({ outcome: 'recovered', problems: [] })
  const proof = events.find((event) => event.type === 'step.settled' && event.step === 'probe-registry')
  expect(proof).toMatchObject({ detail: expect.stringContaining('records of 1 topic decode') })
  const { partitions } = await simulation.ports.kafka.metadata(NO_ABORT)
  expect(partitions.topics.map(({ name }) => name).filter((name) => name.startsWith('__kdr'))).toEqual([])
})

describe('the default drill of the registry', () => {
  /** `afterRecovery` runs between the recovery and the drill's own comparison. */
  const drill = (simulation: Simulation, afterRecovery = async () => {}) => {
    const { deps: staged } = composeRun(simulation, { scenario: registryRunbook })
    const prepareSchemas = prepareDrillSchemas(staged, (name, text) => {
      simulation.files.set(name, text)
      return name
    })
    const prepare: typeof prepareSchemas = async (healthy) => {
      const prepared = await prepareSchemas(healthy)
      return { ...prepared, check: (signal) => afterRecovery().then(() => prepared.check?.(signal) ?? []) }
    }
    const request = { deps: staged, faults: simulation.faults, fault: 'stop-registry', kafka: 'simulated' } as const
    return runDrill({ ...request, prepare, onPhase: () => {}, before: [] })
  }

  it('fails if a schema is gone after a verified recovery', async () => {
    const simulation = openSimulation({ registries: 2 })
    const key = Buffer.from(JSON.stringify({ keytype: 'SCHEMA', subject: 'kdr-drill-basket', version: 1, magic: 1 }))
    const loseSchema = async () =>
      void (await simulation.write.kafka.append({ topic: '_schemas', partition: 0 }, [{ key, value: null }], NO_ABORT))
    const lost = expect.stringContaining('has lost 1 of 5 schemas: kdr-drill-basket 1 (id 112)')
    expect(await drill(simulation, loseSchema)).toMatchObject({ outcome: 'recovered', problems: [lost, lost] })
  })

  it('registers its schemas as a client would, if the registry refuses mode IMPORT', async () => {
    const simulation = openSimulation({ registries: 2 })
    const setMode = () => Promise.reject(new KdrError('Mode changes are not allowed', { code: 'registry-42205' }))
    Object.assign(simulation.write.registry, { setMode })
    expect(await drill(simulation)).toMatchObject({ result: 'PASS', problems: [] })
    expect(await readServedVersions(simulation, FIRST)).toHaveLength(5)
  })

  it('passes twice on a registry that had only the placeholder of a restore, and keeps its ids skipped', async () => {
    const simulation = openSimulation({ registries: 2 })
    await simulation.write.kafka.append({ topic: '_schemas', partition: 0 }, planIdSkip([], 0).records, NO_ABORT)
    for (const _ of [1, 2]) expect(await drill(simulation)).toMatchObject({ result: 'PASS', problems: [] })
    const ids = (await readSchemaVersions(simulation.ports.registry, FIRST, NO_ABORT)).map(({ id }) => id)
    expect(ids.map((id) => id > 1000)).toEqual(Array(5).fill(true))
  })

  it('passes on a registry that has schemas of its own, and adds none', async () => {
    const simulation = await openWithSchemas()
    expect(await drill(simulation)).toMatchObject({ result: 'PASS', problems: [] })
    for (const url of REGISTRY_URLS) expect(await readServedVersions(simulation, url)).toEqual(SAMPLE_VERSIONS)
  })
})

describe('a Schema Registry recovery', () => {
  it("imports an export into a registry that has only kdr's live placeholder, and leaves a higher one", async () => {
    const { manifest } = await exportManifestFile(await openWithSchemas(), false)
    const simulation = openSimulation({ registries: 2 })
    await simulation.write.kafka.append({ topic: '_schemas', partition: 0 }, planIdSkip([], 0).records, NO_ABORT)
    const { file } = await exportManifestFile(simulation, false)
    const text = serializeSchemaManifest(manifest)
    simulation.files.set(file.path, text)
    const schemas = { path: file.path, sha256: await simulation.ports.files.digest(text) }

    const { exit, why } = await executeRun(deps(simulation, { schemas }))
    expect(exit, why).toBe('ok')
    expect(await readServedVersions(simulation, FIRST)).toEqual(SAMPLE_VERSIONS)
    const live = await simulation.ports.registry.versions(FIRST, '__kdr_reserved_ids', { deleted: false }, NO_ABORT)
    expect(live).toEqual([2000])
  })

  const leaderless = async () => {
    const simulation = await openWithSchemas()
    await simulation.faults.inject('schemas-leaderless', {}, NO_ABORT)
    await simulation.clock.sleep(20_000)
    return simulation
  }

  it('refuses a restart while _schemas has no leader, and advises recovering the broker', async () => {
    const simulation = await leaderless()
    await simulation.faults.inject('kill-registry', {}, NO_ABORT)
    const before = kdr(simulation, 'start', 'stop', 'registry')
    const result = await executeRun(deps(simulation))
    expect(result).toMatchObject({ exit: 'refused', hint: expect.stringContaining('kdr recover single-broker') })
    expect(kdr(simulation, 'start', 'stop', 'registry')).toEqual(before)
  })

  it('has a safety check that refuses a restart while _schemas has no leader, and that --force cannot override', async () => {
    const { registryDependencyGuard } = await import('../../../src/judgement/guards/registry.ts')
    const simulation = await leaderless()
    const now = await deps(simulation).observe([...STANDARD_ASPECTS, 'schemas'], null, NO_ABORT)
    expect(registryDependencyGuard().check(now, {})[0]).toMatchObject({
      guard: 'KAFKA',
      force: null,
      protects: ['_schemas-0'],
    })
  })

  it('refuses if two instances advertise the same URL, and names the setting to change', async () => {
    const simulation = openSimulation({ registries: 2, sameUrl: true })
    expect(await verdict(simulation)).toMatchObject({
      verdict: 'schema-registry',
      because: expect.stringContaining('advertises'),
    })
    const result = await executeRun(deps(simulation))
    expect(result).toMatchObject({ exit: 'refused', hint: expect.stringContaining('host.name') })
    expect(kdr(simulation, 'start', 'stop')).toEqual([])
  })

  it('refuses if two instances advertise the same URL, although a rebalance hides that at first', async () => {
    const own = deps(openSimulation({ registries: 2, sameUrl: true }))
    let hiddenUntil: number | null = null
    const observe: typeof own.observe = async (...args) => {
      const now = await own.observe(...args)
      hiddenUntil ??= now.takenAt + 10_000
      if (now.takenAt > hiddenUntil) return now
      return projectRegistry(now, (view) => ({
        ...view,
        identities: unknown('rebalancing', 'DescribeGroups'),
        leader: known(null, 'DescribeGroups'),
      }))
    }
    expect(await executeRun({ ...own, observe })).toMatchObject({
      exit: 'refused',
      hint: expect.stringContaining('host.name'),
    })
  })

  it('refuses a schema export file that has changed since the run began', async () => {
    const simulation = await openWithSchemas()
    const { file } = await exportManifestFile(simulation)
    await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
    simulation.files.set(file.path, `${simulation.files.get(file.path)} `)
    expect(await executeRun(deps(simulation, { schemas: file }))).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('has changed since this run began'),
    })
  })
})

describe('an interrupted schema import', () => {
  it('is diagnosed, and the recovery puts the registry back into READWRITE mode', async () => {
    const simulation = await openWithSchemas()
    const { file, manifest } = await exportManifestFile(simulation)
    await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
    await simulation.write.registry.setMode(FIRST, null, 'IMPORT', NO_ABORT)
    for (const version of manifest.versions.filter(({ references }) => references.length === 0))
      await simulation.write.registry.importVersion(FIRST, version, NO_ABORT)
    expect(await verdict(simulation)).toMatchObject({
      verdict: 'schema-registry',
      because: expect.stringContaining('IMPORT'),
    })
    const result = await executeRun(deps(simulation, { schemas: file }))
    expect(result.outcome, result.why).toBe('recovered')
    expect(await simulation.ports.registry.mode(FIRST, null, NO_ABORT)).toBe('READWRITE')
    for (const url of REGISTRY_URLS) expect(await readServedVersions(simulation, url)).toEqual(SAMPLE_VERSIONS)
  })

  it('still returns to READWRITE mode if another client has registered schemas meanwhile', async () => {
    const simulation = await openWithSchemas()
    const { file } = await exportManifestFile(simulation, false)
    await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
    const { registry } = simulation.write
    let others = 1
    const importVersion: typeof registry.importVersion = async (at, version, signal) => {
      await registry.importVersion(at, version, signal)
      if (others-- > 0)
        await registry.importVersion(
          at,
          { subject: 'foreign', version: 1, id: 99, deleted: false, type: 'AVRO', schema: '"string"', references: [] },
          signal,
        )
    }
    await executeRun(
      deps(simulation, { schemas: file, write: { ...simulation.write, registry: { ...registry, importVersion } } }),
    )
    expect(await readServedVersions(simulation, FIRST)).toContain('foreign 1 99')
    expect(await simulation.ports.registry.mode(FIRST, null, NO_ABORT)).toBe('READWRITE')
  })

  it('is not treated as finished before the global compatibility level is set', async () => {
    const simulation = await openWithSchemas()
    const { registry } = simulation.write
    await registry.setConfig(FIRST, null, { compatibilityLevel: 'FULL_TRANSITIVE' }, NO_ABORT)
    const { file } = await exportManifestFile(simulation, false)
    await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
    let breaks = 1
    const setConfig: typeof registry.setConfig = async (at, subject, level, signal) => {
      if (subject === null && breaks-- > 0) throw new KdrError('it did not answer', { code: 'registry-silent' })
      return registry.setConfig(at, subject, level, signal)
    }
    const write = { ...simulation.write, registry: { ...registry, setConfig } }
    const first = await executeRun(deps(simulation, { schemas: file, write }))
    if (first.outcome !== 'recovered') await executeRun(deps(simulation, { schemas: file, write }))
    expect(await simulation.ports.registry.config(FIRST, null, NO_ABORT)).toEqual({
      compatibilityLevel: 'FULL_TRANSITIVE',
    })
  })

  it('is completed by appending records to _schemas if the registry has some schemas and would refuse an import', async () => {
    const simulation = await openWithSchemas()
    const { file, manifest } = await exportManifestFile(simulation, false)
    await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
    const { registry } = simulation.write
    await registry.setMode(FIRST, null, 'IMPORT', NO_ABORT)
    for (const version of manifest.versions.slice(0, 1)) await registry.importVersion(FIRST, version, NO_ABORT)
    await registry.setMode(FIRST, null, 'READWRITE', NO_ABORT)
    expect(await executeRun(deps(simulation, { schemas: file }))).toMatchObject({ exit: 'ok' })
    expect(await readServedVersions(simulation, SECOND)).toEqual(SAMPLE_VERSIONS)
  })
})

describe('the Schema Registry recovery on a platform that restarts every stopped node', () => {
  it.each<Fault>(['kill-registry', 'stop-registry', 'lose-schemas'])(
    'ends with every schema served, without a start or stop by kdr, after %s',
    async (fault) => {
      const simulation = await openWithSchemas({ restartPolicy: 'always' })
      const { file } = await exportManifestFile(simulation)
      await simulation.faults.inject(fault, {}, NO_ABORT)
      const result = await executeRun(deps(simulation, { schemas: file }))
      // The platform may have restarted a killed node before the first survey.
      if (result.outcome !== 'recovered') expect(result.why).toContain('nothing to recover')
      for (const url of REGISTRY_URLS) expect(await readServedVersions(simulation, url)).toEqual(SAMPLE_VERSIONS)
      expect(kdr(simulation, 'start', 'stop')).toEqual([])
    },
  )
})

it('says why it does not restart a registry whose topic is gone', async () => {
  const simulation = await openWithSchemas()
  await simulation.faults.inject('kill-registry', {}, NO_ABORT)
  await simulation.write.restore.deleteTopics(['_schemas'], NO_ABORT)
  await simulation.clock.sleep(5000)
  expect((await executeRun(deps(simulation))).why).toContain('create an empty one: do not restart the registry')
})

it.each(['members', 'registry'] as const)(
  'restarts a dead instance although kdr misses its %s for a while',
  async (fact) => {
    const simulation = await openWithSchemas()
    const broken = await simulation.faults.inject('stop-registry', {}, NO_ABORT)
    const { deps: usual, events } = composeRun(simulation, { scenario: registryRunbook })
    let misses = 4
    const observe: typeof usual.observe = async (...given) => {
      const now = await usual.observe(...given)
      const isDecided = events.some((event) => event.type === 'step.settled' && event.step === 'prove-loss')
      return isDecided && misses-- > 0 ? { ...now, [fact]: unknown('no answer', 'test') } : now
    }
    expect(await executeRun({ ...usual, observe })).toMatchObject({ exit: 'ok' })
    expect(kdr(simulation, 'start', 'stop')).toEqual(broken.map((name) => `start ${name}`))
  },
)

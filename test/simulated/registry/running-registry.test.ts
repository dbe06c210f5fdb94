// The failures of a registry that runs: a hang, a dead reader, and a topic of the wrong shape.
import { describe, expect, it } from 'vitest'
import { createSimTopic, deleteSimTopic } from '../../../src/adapters/simulated/controller.ts'
import { listSimRegistries, refreshRegistryCache } from '../../../src/adapters/simulated/registry.ts'
import type { SimNode } from '../../../src/adapters/simulated/state.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { Effect } from '../../../src/engine/step.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { encodeSchemaRecord } from '../../../src/model/schemas/records.ts'
import { DIAGNOSIS_ASPECTS, STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/diagnose.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { registryRunbook } from '../../helpers/runbooks.ts'
import { SAMPLE_VERSIONS } from '../../helpers/sample-schemas.ts'
import { composeRun } from '../harness.ts'
import {
  exportManifestFile,
  openWithSchemas,
  REGISTRY_URLS,
  readServedVersions,
  recreateSimSchemasTopic,
} from '../registry-setup.ts'
import type { Simulation } from '../simulation.ts'

const [FIRST] = REGISTRY_URLS
const NEW_SCHEMA = {
  subject: 'late',
  version: 1,
  id: 50,
  deleted: false,
  type: 'AVRO',
  schema: '"int"',
  references: [],
}

const diagnose = async (simulation: Simulation) =>
  diagnoseCluster(await composeRun(simulation).deps.observe(DIAGNOSIS_ASPECTS, null, NO_ABORT))

const compose = (simulation: Simulation, allow: readonly Effect[], given: Parameters<typeof composeRun>[1] = {}) => {
  const approver = createGrantApprover({ allow, confirm: 'simulated', acceptLoss: ['all'] }, 'simulated')
  return composeRun(simulation, { scenario: registryRunbook, approver, ...given }).deps
}

const listStops = ({ world }: Simulation) =>
  world.effects.flatMap(({ by, what, target }) => (by === 'kdr' && what === 'stop' ? [target] : []))

const setFault = ({ state }: Simulation, at: number, fault: 'kill-registry-reader' | undefined): string => {
  const node = listSimRegistries(state)[at] as SimNode
  refreshRegistryCache(state, node)
  Object.assign(state.registries.caches.get(node.name) ?? {}, { fault })
  return node.name
}

const expectHealed = async (
  simulation: Simulation,
  ...[allow, given]: [readonly Effect[], Parameters<typeof compose>[2]?]
) => {
  const result = await executeRun(compose(simulation, allow, given))
  expect(result.outcome, result.why).toBe('recovered')
  for (const url of REGISTRY_URLS) expect(await readServedVersions(simulation, url)).toEqual(SAMPLE_VERSIONS)
  expect((await diagnose(simulation)).verdict).toBe('healthy')
}

describe('an instance whose reader has died', () => {
  it.each([[[0]], [[1]], [[0, 1]]])('is found by a write, and only %j restart', async (broken) => {
    const simulation = await openWithSchemas()
    const names = broken.map((at) => setFault(simulation, at, 'kill-registry-reader'))
    expect((await rehearse(compose(simulation, []))).why).toContain('writes were not tested')
    expect((await executeRun(compose(simulation, []))).exit).toBe('approvalMissing')
    await expectHealed(simulation, ['restart'])
    expect(listStops(simulation)).toEqual(names)
  })

  it('is not restarted if it takes writes again by the time of the answer', async () => {
    const simulation = await openWithSchemas()
    setFault(simulation, 0, 'kill-registry-reader')
    const grants = compose(simulation, ['restart']).approver
    const ask: typeof grants.ask = (...question) => {
      setFault(simulation, 0, undefined)
      return grants.ask(...question)
    }
    await expectHealed(simulation, [], { approver: { ...grants, ask } })
    expect(listStops(simulation)).toEqual([])
  })

  it('is diagnosed once it has missed a deletion, which the guard takes for no loss', async () => {
    const simulation = await openWithSchemas()
    const name = setFault(simulation, 1, 'kill-registry-reader')
    await simulation.write.registry.deleteVersion(FIRST, 'basket', 1, NO_ABORT)
    expect((await diagnose(simulation)).because).toContain('has missed the deletion of basket 1')
    expect((await executeRun(compose(simulation, ['restart']))).exit).toBe('ok')
    expect(listStops(simulation)).toEqual([name])
  })

  it.each([
    [2, 'healthy'],
    [60, 'schema-registry'],
  ])('for %i s gives the verdict %s', async (lag, verdict) => {
    const simulation = await openWithSchemas()
    setFault(simulation, 1, 'kill-registry-reader')
    await simulation.write.kafka.append({ topic: '_schemas', partition: 0 }, [encodeSchemaRecord(NEW_SCHEMA)], NO_ABORT)
    simulation.state.time.after(seconds(lag), () => setFault(simulation, 1, undefined))
    expect((await diagnose(simulation)).verdict).toBe(verdict)
  })
})

it('restarts an instance that has left its group', async () => {
  const simulation = await openWithSchemas()
  simulation.state.registries.joined.delete(setFault(simulation, 1, undefined))
  expect((await diagnose(simulation)).because).toContain('is no member of group')
  await expectHealed(simulation, ['restart'])
})

it.each([true, false])('judges a leader that kdr does not know by its schemas (foreign: %s)', async (isForeign) => {
  const simulation = await openWithSchemas()
  const { platform, registry } = simulation.ports
  const [{ members }, { list }] = [platform, registry]
  const leader = setFault(simulation, 0, undefined)
  platform.members = async (signal) => (await members(signal)).filter(({ name }) => name !== leader)
  registry.list = async (url, ...rest) => (isForeign && url === FIRST ? [NEW_SCHEMA] : list(url, ...rest))

  const { verdict, because } = await diagnose(simulation)
  expect(verdict, spellCommands(because)).toBe(isForeign ? 'schema-registry' : 'healthy')
  const { exit, why } = await executeRun(compose(simulation, ['restart']))
  expect([exit, why.includes('has other schemas than'), listStops(simulation)], why).toEqual(['refused', isForeign, []])
})

it('tests no write on a registry that is read-only on purpose', async () => {
  const simulation = await openWithSchemas()
  await simulation.write.registry.setMode(FIRST, null, 'READONLY', NO_ABORT)
  expect(await executeRun(compose(simulation, ['restart']))).toMatchObject({
    exit: 'refused',
    why: expect.stringContaining('writes were not tested'),
  })
})

describe('a hung instance', () => {
  it('is restarted after a question that says that its memory is unread', async () => {
    const simulation = await openWithSchemas()
    const hung = await simulation.faults.inject('hang-registry', {}, NO_ABORT)
    expect((await diagnose(simulation)).next).toContain('schema-registry')
    const { gates } = await rehearse(compose(simulation, []))
    expect(gates.flatMap(({ text }) => text).join()).toContain('cannot read the schemas in its memory')
    await expectHealed(simulation, ['restart'])
    expect(listStops(simulation)).toEqual(hung)
  })

  it('needs the export of the other instance, and lose-data, if the topic was created again', async () => {
    const simulation = await openWithSchemas()
    await simulation.faults.inject('hang-registry', {}, NO_ABORT)
    await recreateSimSchemasTopic(simulation, 1)
    expect((await executeRun(compose(simulation, ['restart', 'change', 'lose-data']))).exit).toBe('refused')
    const { file: schemas } = await exportManifestFile(simulation)
    expect((await executeRun(compose(simulation, ['restart', 'change'], { schemas }))).exit).toBe('approvalMissing')
    expect(listStops(simulation)).toEqual([])
    await expectHealed(simulation, ['restart', 'change', 'lose-data'], { schemas })
  })
})

describe('a topic of the wrong shape', () => {
  it('gets its policy back in place', async () => {
    const simulation = await openWithSchemas()
    await simulation.write.kafka.alterConfigs(
      { type: 'topic', name: '_schemas' },
      { 'cleanup.policy': 'delete' },
      NO_ABORT,
    )
    expect((await diagnose(simulation)).next).toContain('schema-registry')
    await expectHealed(simulation, ['change'])
  })

  it('is replaced with an export and the grant delete, although a broker creates it first once', async () => {
    const simulation = await openWithSchemas()
    await recreateSimSchemasTopic(simulation, 3)
    expect(spellCommands((await diagnose(simulation)).instead)).toMatch(/^run kdr schemas export FILE/)
    const { file: schemas } = await exportManifestFile(simulation)
    expect((await executeRun(compose(simulation, ['restart', 'change'], { schemas }))).exit).toBe('approvalMissing')

    const { restore } = simulation.write
    let deletions = 0
    const deleteTopics: typeof restore.deleteTopics = async (...request) => {
      if (deletions++ > 0) return restore.deleteTopics(...request)
      deleteSimTopic(simulation.state, '_schemas')
      createSimTopic(simulation.state, { name: '_schemas', assignments: [[1], [2], [3]], configs: {} })
    }
    const write = { ...simulation.write, restore: { ...restore, deleteTopics } }
    await expectHealed(simulation, ['restart', 'change', 'delete'], { schemas, write })
    expect(deletions).toBe(2)
  })

  it('is not replaced while any partition has a schema that the export lacks', async () => {
    const simulation = await openWithSchemas()
    await recreateSimSchemasTopic(simulation, 3)
    const { file: schemas } = await exportManifestFile(simulation)
    await simulation.write.kafka.append({ topic: '_schemas', partition: 2 }, [encodeSchemaRecord(NEW_SCHEMA)], NO_ABORT)
    const allow = ['restart', 'change', 'delete'] as const
    expect((await executeRun(compose(simulation, allow, { schemas }))).why).toContain('the export lacks schemas')
    const { file } = await exportManifestFile(simulation)
    expect((await executeRun(compose(simulation, allow, { schemas: file }))).exit).toBe('ok')
    expect(await readServedVersions(simulation, FIRST)).toContain('late 1 50')
  })
})

it('begins the diagnosis of a complete loss with the export while an instance serves schemas', async () => {
  const simulation = await openWithSchemas()
  const survey = () => composeRun(simulation).deps.observe([...DIAGNOSIS_ASPECTS, 'volumes'], null, NO_ABORT)
  const { registry } = await composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
  await simulation.faults.inject('lose-everything', {}, NO_ABORT)
  const lost = await survey()
  expect(spellCommands(diagnoseCluster(lost).because)).not.toContain('export')
  expect(spellCommands(diagnoseCluster({ ...lost, registry }).because)).toMatch(/^first run kdr schemas export/)
})

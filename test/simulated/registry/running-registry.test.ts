// The failures of a registry that runs: a hang, a dead reader, and a topic of the wrong shape.
import { describe, expect, it } from 'vitest'
import { createSimTopic, deleteSimTopic } from '../../../src/adapters/simulated/controller.ts'
import { listSimRegistries, refreshRegistryCache, simRegistryError } from '../../../src/adapters/simulated/registry.ts'
import type { SimNode } from '../../../src/adapters/simulated/state.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { Effect } from '../../../src/engine/task.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { encodeSchemaRecord } from '../../../src/model/schemas/records.ts'
import { DIAGNOSIS_ASPECTS, STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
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

  it('is suspected once it has missed a deletion, which the guard takes for no loss', async () => {
    const simulation = await openWithSchemas()
    const name = setFault(simulation, 1, 'kill-registry-reader')
    await simulation.write.registry.deleteVersion(FIRST, 'basket', 1, NO_ABORT)
    expect(spellCommands((await diagnose(simulation)).notSeen).join()).toContain(
      'does not show the deletion of basket 1',
    )
    expect((await executeRun(compose(simulation, ['restart']))).exit).toBe('ok')
    expect(listStops(simulation)).toEqual([name])
  })

  it.each([
    [2, false],
    [60, true],
  ])('for %i s is stale: %s', async (lag, isStale) => {
    const simulation = await openWithSchemas()
    setFault(simulation, 1, 'kill-registry-reader')
    await simulation.write.kafka.append({ topic: '_schemas', partition: 0 }, [encodeSchemaRecord(NEW_SCHEMA)], NO_ABORT)
    simulation.state.time.after(seconds(lag), () => setFault(simulation, 1, undefined))
    const { verdict, because } = await diagnose(simulation)
    expect(verdict).toBe(isStale ? 'schema-registry' : 'healthy')
    expect(spellCommands(because).includes('lacks late 1')).toBe(isStale)
  })

  it.each([[[1]], [[0, 1]]])('restarts in mode READONLY only if a peer has what it lacks: %j', async (broken) => {
    const simulation = await openWithSchemas()
    await simulation.write.registry.setMode(FIRST, null, 'READONLY', NO_ABORT)
    const names = broken.map((at) => setFault(simulation, at, 'kill-registry-reader'))
    await simulation.write.kafka.append({ topic: '_schemas', partition: 0 }, [encodeSchemaRecord(NEW_SCHEMA)], NO_ABORT)
    const { exit, why } = await executeRun(compose(simulation, ['restart']))
    expect([exit, listStops(simulation)], why).toEqual(broken.length === 1 ? ['ok', names] : ['refused', []])
  })

  it('is restarted without a write test if it has missed the end of a read-only mode', async () => {
    const simulation = await openWithSchemas()
    await simulation.write.registry.setMode(FIRST, null, 'READONLY', NO_ABORT)
    const name = setFault(simulation, 1, 'kill-registry-reader')
    await simulation.write.registry.setMode(FIRST, null, 'READWRITE', NO_ABORT)
    await expectHealed(simulation, ['restart'])
    expect(listStops(simulation)).toEqual([name])
  })
})

describe('a registry that hides a subject from kdr', () => {
  const hide = ({ ports: { registry } }: Simulation) => {
    const { list } = registry
    registry.list = async (...request) =>
      (await list(...request))?.filter(({ subject }) => subject !== 'basket') ?? null
  }

  it('is not restarted, with or without an export', async () => {
    const simulation = await openWithSchemas()
    const { file: schemas } = await exportManifestFile(simulation)
    hide(simulation)
    for (const given of [{}, { schemas }])
      expect((await executeRun(compose(simulation, ['restart'], given))).why).toMatch(
        /works.*not show basket.*read back/,
      )
    expect(listStops(simulation)).toEqual([])
  })

  it('passes the verification after the repair of another failure', async () => {
    const simulation = await openWithSchemas()
    hide(simulation)
    const name = setFault(simulation, 1, 'kill-registry-reader')
    const { exit, why } = await executeRun(compose(simulation, ['restart']))
    expect([exit, listStops(simulation)], why).toEqual(['ok', [name]])
  })

  it('fails the verification if the run has restored that subject', async () => {
    const simulation = await openWithSchemas()
    const { file: schemas } = await exportManifestFile(simulation)
    await simulation.faults.inject('lose-schemas', {}, NO_ABORT)
    hide(simulation)
    const { outcome, why } = await executeRun(compose(simulation, ['restart', 'change'], { schemas }))
    expect(why).toContain('differ in basket')
    expect(outcome).not.toBe('recovered')
  })
})

describe('the write test', () => {
  const fail = () => Promise.reject(simRegistryError(500, 'Internal Server Error'))
  const failSettings = ({ write: { registry } }: Simulation, fails: (url: string, level: string | null) => boolean) => {
    const { configure } = registry
    registry.configure = (url, subject, level, signal) =>
      fails(url, level) ? fail() : configure(url, subject, level, signal)
  }

  it('takes a failed clean-up for no failed write', async () => {
    const simulation = await openWithSchemas()
    failSettings(simulation, (_, level) => level === null)
    simulation.write.registry.remove = fail
    const name = setFault(simulation, 1, 'kill-registry-reader')
    await expectHealed(simulation, ['restart'])
    expect(listStops(simulation)).toEqual([name])
  })

  it('fails the run if a follower takes no write after its restart either', async () => {
    const simulation = await openWithSchemas()
    failSettings(simulation, (url) => url !== FIRST)
    const { outcome, why } = await executeRun(compose(simulation, ['restart']))
    expect(why).toContain('takes no write')
    expect(outcome).not.toBe('recovered')
    expect(listStops(simulation)).toHaveLength(1)
  })
})

it('restarts an instance that has left its group', async () => {
  const simulation = await openWithSchemas()
  simulation.state.registries.joined.delete(setFault(simulation, 1, undefined))
  expect((await diagnose(simulation)).because).toContain('is no member of group')
  await expectHealed(simulation, ['restart'])
})

describe('a setting that leaves the registry without a usable leader', () => {
  /** Changes what the instances tell their group. */
  const editGroup = ({ ports: { kafka } }: Simulation, edit: (json: string) => string) => {
    const { describeGroup } = kafka
    const editBytes = (bytes: Buffer) => Buffer.from(edit(bytes.toString()))
    kafka.describeGroup = async (...request) => {
      const group = await describeGroup(...request)
      const members = group.members.map((each) => ({
        ...each,
        metadata: editBytes(each.metadata),
        assignment: editBytes(each.assignment),
      }))
      return { ...group, members }
    }
  }
  const advertiseWrongly = (json: string) => json.replaceAll('"127.0.0.1","port":19081', '"127.0.0.9","port":19081')
  const forbidLeading = (json: string) =>
    json.replace('"master_eligibility":true', '"master_eligibility":false').replace(/"master_identity":.*/, '"x":0}')
  const SETTINGS = [
    ['host.name', advertiseWrongly, /^registry1 runs and leads, but advertises http:..127.0.0.9:19081/],
    ['leader.eligibility', forbidLeading, /^no instance may lead/],
  ] as const

  it("is named in Karapace's own terms", async () => {
    const simulation = await openWithSchemas({ registryFlavour: 'karapace' })
    editGroup(simulation, advertiseWrongly)
    expect(spellCommands((await diagnose(simulation)).instead)).toMatch(/^set advertised_hostname .* advertised_port/)
  })

  it.each(SETTINGS)('is named, and nothing restarts: %s', async (setting, edit, reason) => {
    const simulation = await openWithSchemas()
    editGroup(simulation, edit)
    const { because, instead, recovery } = await diagnose(simulation)
    expect(spellCommands(because)).toMatch(reason)
    expect([spellCommands(instead), recovery]).toEqual([expect.stringContaining(setting), null])
    const { exit, hint } = await executeRun(compose(simulation, ['restart']))
    expect([exit, hint, listStops(simulation)]).toEqual(['refused', expect.stringContaining(setting), []])
  })

  it.each(SETTINGS)('is named once a stopped instance is back: %s', async (setting, edit) => {
    const simulation = await openWithSchemas()
    editGroup(simulation, edit)
    await simulation.faults.inject('stop-registry', {}, NO_ABORT)
    const { why, hint } = await executeRun(compose(simulation, ['restart']))
    expect(`${why} ${hint}`).toContain(setting)
    expect(listStops(simulation)).toEqual([])
    expect(await readServedVersions(simulation, FIRST)).toEqual(SAMPLE_VERSIONS)
  })

  it('does not matter for the address of a single instance', async () => {
    const simulation = await openWithSchemas({ registries: 1 })
    editGroup(simulation, advertiseWrongly)
    expect((await diagnose(simulation)).verdict).toBe('healthy')
  })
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

describe('a group that keeps rebalancing', () => {
  it('is found by a write, and kdr waits for its end without a restart', async () => {
    const simulation = await openWithSchemas()
    const { registries, time } = simulation.state
    registries.rebalancing = true
    time.after(seconds(280), () => {
      registries.rebalancing = false
    })
    const { deps, events } = composeRun(simulation, { scenario: registryRunbook })
    const { registry } = deps.write
    const configure: typeof registry.configure = (...given) =>
      registries.rebalancing
        ? Promise.reject(simRegistryError(50004, 'Leader not known.'))
        : registry.configure(...given)
    const result = await executeRun({ ...deps, write: { ...deps.write, registry: { ...registry, configure } } })
    expect(result.exit, result.why).toBe('ok')
    expect(JSON.stringify(events)).toMatch(/takes no write: Leader not known.*the group is rebalancing/)
    expect(listStops(simulation)).toEqual([])
  })

  it('says how long that may take, if the registry still takes writes', async () => {
    const simulation = await openWithSchemas()
    simulation.state.registries.rebalancing = true
    expect(await executeRun(compose(simulation, []))).toMatchObject({
      exit: 'unknown',
      hint: expect.stringContaining('can take 5 min'),
    })
  })
})

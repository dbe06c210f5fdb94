// Chooses among the clusters of the configuration and the labs; and what kdr can do without a platform.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import type { Invocation } from '../../../../src/cli/invocation.ts'
import { chooseNamedCluster, getLabsFolder, type LabLookup } from '../../../../src/cli/wiring/cluster-names.ts'
import { openSimulatedWorld } from '../../../../src/cli/wiring/labs.ts'
import { openNoPlatform, withKafkaNodeList } from '../../../../src/cli/wiring/no-platform.ts'
import { EXAMPLE_CONFIG } from '../../../../src/config/templates.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { nameRecovery } from '../../../../src/model/recovery.ts'
import { STANDARD_ASPECTS } from '../../../../src/model/survey.ts'
import { withManualRecovery } from '../../../../src/operations/diagnose/advise.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import { createSurveyTaker } from '../../../../src/survey/observe.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

let folder = ''
beforeEach(() => {
  folder = createTestFolder('clusters')
})

const labs = (...names: readonly string[]): LabLookup => ({
  list: () => names,
  find: () => ({ settings: { kind: 'process', state: '/lab.json' }, bootstrap: [], zookeeper: [] }),
})
const choose = (text: string | null, { has = labs(), cluster = undefined as string | undefined } = {}) => {
  const config = join(folder, 'kdr.yaml')
  if (text !== null) writeFileSync(config, text)
  const globals = { config: text === null ? undefined : config, cluster }
  const invocation = {
    args: [],
    options: {},
    globals,
    env: { XDG_CONFIG_HOME: folder },
    terminal: { registerSecrets: () => {} },
  } as unknown as Invocation
  return chooseNamedCluster(invocation, has)
}
const one = (name: string) => `  ${name}: { platform: { docker: { project: kafka } } }\n`

describe('without --cluster, kdr', () => {
  it('uses the only cluster, whether it is configured or a lab', () => {
    expect(choose(`clusters:\n${one('prod')}`)).toMatchObject({ name: 'prod', kind: 'config' })
    expect(choose('{}', { has: labs('lab') })).toMatchObject({ name: 'lab', kind: 'lab' })
  })

  it('does not choose among several clusters', () => {
    for (const [text, has] of [
      [`clusters:\n${one('prod')}${one('test')}`, labs()],
      [`clusters:\n${one('prod')}`, labs('lab')],
    ] as const)
      expect(() => choose(text, { has })).toThrow(/no cluster was named; known clusters: prod/)
  })

  it('says that the configuration has no cluster yet if it is still the unedited example file', () => {
    expect(() => choose(EXAMPLE_CONFIG)).toThrow(
      expect.objectContaining({
        message: expect.stringContaining('kdr.yaml has no cluster yet'),
        hint: expect.stringContaining('remove the #'),
      }),
    )
  })

  it('does not mistake a property of JavaScript objects, such as "constructor", for a cluster', () => {
    expect(() => choose(`clusters:\n${one('prod')}`, { cluster: 'constructor' })).toThrow(
      'there is no cluster constructor',
    )
  })
})

it('keeps labs in the folder that KDR_LABS names, wherever the state folder is', () => {
  expect(getLabsFolder({ XDG_STATE_HOME: '/new', KDR_LABS: '/old/kdr/labs' })).toBe('/old/kdr/labs')
  expect(getLabsFolder({ XDG_STATE_HOME: '/new' })).toBe('/new/kdr/labs')
})

describe('a cluster without a platform such as Kubernetes or Docker', () => {
  it('needs no platform in the configuration', () =>
    expect(choose('clusters: { far: { kafka: { bootstrap: a:9092 } } }').settings.platform).toEqual({ kind: 'none' }))

  it('does not let kdr list, start or stop its nodes', async () => {
    const platform = openNoPlatform('far', ['a:9092'])
    await expect(platform.members(NO_ABORT)).rejects.toMatchObject({ code: 'no-platform' })
    await expect(platform.start({ name: 'kafka-1', uid: null }, NO_ABORT)).rejects.toMatchObject({
      code: 'no-platform',
      exit: 'refused',
    })
    expect(platform.commands.kafka('kafka-topics', ['--list'])).toBe('kafka-topics.sh --bootstrap-server a:9092 --list')
  })

  it('shows a dead broker as unreachable, and advises the manual steps instead of kdr recover', async () => {
    const { world, faults } = await openSimulatedWorld({ seed: 1, mode: 'kraft', cluster: 'far' })
    const signal = AbortSignal.timeout(10_000)
    await faults.inject('kill-broker', { broker: 3 }, signal)
    const { ports, endpoints } = world
    await ports.clock.sleep(30_000, signal)
    const platform = withKafkaNodeList({ ...openNoPlatform('far', endpoints), dial: ports.platform.dial }, ports.kafka)
    expect(await platform.identity(signal)).toMatchObject({
      cluster: 'far',
      identity: expect.stringMatching(/^kafka cluster \S+$/),
    })
    const observe = createSurveyTaker({ ...ports, platform }, { endpoints, zookeeper: [], deadline: 8000 })
    const told = withManualRecovery(diagnoseCluster(await observe(STANDARD_ASPECTS, null, signal)))
    expect(spellCommands(told, { cluster: { name: 'far', flags: ['--bootstrap', 'far:9092'] } })).toMatchObject({
      verdict: 'single-broker',
      brokers: [3],
      next: [],
      instead: expect.stringContaining('kdr show single-broker --broker 3 --bootstrap far:9092'),
    })
    expect(told.because).toContain('does not answer')
    expect(JSON.stringify(told)).not.toContain('kdr recover')

    // The repair of a slow broker uses only Kafka's API.
    const repair = nameRecovery({ scenario: 'partitions', broker: 2, ifNeeded: true })
    expect(withManualRecovery({ ...told, ...repair, instead: null })).toMatchObject({ ...repair, instead: null })
  })
})

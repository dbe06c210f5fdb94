// What a run asks before a start, and what it says after one has failed.

import { expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { damageSimFiles } from '../../../src/adapters/simulated/disks.ts'
import { crashWithFault } from '../../../src/adapters/simulated/lifecycle.ts'
import { formatNoQuorumLog } from '../../../src/adapters/simulated/log-lines.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { diagnoseNow, runCommand } from '../follow-next.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { takeSurvey } from '../hidden-facts/judge-diagnosis.ts'
import type { Simulation } from '../simulation.ts'

const withPlatform = (simulation: Simulation, change: Partial<Simulation['ports']['platform']>): Simulation => ({
  ...simulation,
  ports: { ...simulation.ports, platform: { ...simulation.ports.platform, ...change } },
})

it.each([
  [{ mode: 'kraft', combined: 3 }, 'kafka'],
  [{ mode: 'kraft' }, 'ctl'],
  [{ mode: 'zookeeper' }, 'zk'],
] as const)(
  'a quorum with a bad setting gets a question about the repair, and none about data (%j)',
  async (options, prefix) => {
    const simulation = openSimulation(options)
    const names = [1, 2, 3].map((number) => `${prefix}${number}`)
    for (const name of names) getDisasters(simulation).ail(name, 'bad-configuration')
    const events: RunEvent[] = []
    const { gates, why, hint, run } = await runCommand(simulation, ['recover', 'quorum'], (event) => events.push(event))

    expect(gates[0]?.text.join(), why).toMatch(/was it repaired\?.*Invalid value 7d/)
    expect(events.filter(({ type }) => type === 'step.failed')).toMatchObject([{ step: 'explain-exit' }])
    expect(hint).toContain('undo the last change')

    for (const name of names) getDisasters(simulation).spoil(name, false)
    expect(await runCommand(simulation, ['runs', 'resume', run])).toMatchObject({ outcome: 'recovered' })
  },
)

it('the diagnosis and the recovery of a registry quote the error of its start', async () => {
  const simulation = openSimulation({ registries: 1 })
  const node = simulation.state.nodes.find(({ role }) => role === 'schema-registry')
  if (node === undefined) throw new Error('the simulation has no registry')
  node.startupFault = { kind: 'bad-configuration', lines: ['ERROR Server died unexpectedly', 'a.KeyException: no key'] }
  crashWithFault(simulation.state, node)
  expect(await runCommand(simulation, ['recover', 'schema-registry'])).toMatchObject({
    why: expect.stringContaining('no key'),
    hint: expect.stringMatching(/^on registry\S*: undo the last change/),
  })
  expect(spellCommands((await diagnoseNow(simulation)).because)).toMatch(/no key.*undo the last change/)
})

it('reads the finalized metadata.version for the advice', async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  simulation.state.features = { levels: { 'metadata.version': 27 }, newestMetadataVersion: 27 }
  getDisasters(simulation).ail('kafka3', 'bad-configuration')
  expect((await executeRun(composeRun(simulation).deps)).hint).toContain('no Kafka older than 4.1')
})

it('finds the first error of a start that has logged many thousand lines', async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
  const log = ['ERROR The key service refused', ...Array<string>(9000).fill('INFO Retrying'), ...formatNoQuorumLog(3)]
  const verbose = withPlatform(simulation, {
    logs: async (name, { tail }) => (name === 'kafka3' ? log.slice(-tail) : []),
  })
  expect(spellCommands(diagnoseCluster(await takeSurvey(verbose)).because)).toContain(
    'its first error: The key service refused',
  )
})

it.each([singleBrokerRunbook, multiBrokerRunbook])(
  '$id ends with the limit of open files to raise',
  async (scenario) => {
    const simulation = openSimulation()
    await simulation.faults.inject('exhaust-files', { broker: 3 }, NO_ABORT)
    if (scenario === multiBrokerRunbook) await simulation.faults.inject('expire-certificate', { broker: 2 }, NO_ABORT)
    const { deps, events } = composeRun(simulation, { scenario })
    expect(await executeRun(deps)).toMatchObject({ exit: 'ok' })
    expect(events.findLast((event) => event.type === 'run.finished')?.verdict?.followUps).toMatchObject([
      { text: expect.stringMatching(/^on broker 3, raise the limit of open files.*happens again/) },
    ])
  },
)

it.each([
  [['checkpoint'], ['look', 'move-aside', 'start']],
  [[], ['look', 'start']],
] as const)(
  'on Docker without root, a container reads the files before the first start (damage: %j)',
  async (damage, expected) => {
    const simulation = openSimulation({ mode: 'kraft' })
    await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
    if (damage.length > 0) damageSimFiles(simulation.state, getSimNode(simulation.state, 'kafka3'), damage)
    await simulation.clock.sleep(minutes(1))
    const docker = withPlatform(simulation, {
      kind: 'docker',
      logs: async () => [],
      dataFiles: () => Promise.reject(new KdrError('only root reads the volume', { code: 'data-unreachable' })),
    })

    // An unattended run must not need a grant for a repair that nothing calls for.
    expect(JSON.stringify((await rehearse(composeRun(docker).deps)).gates)).not.toContain('move-files-aside')
    expect(await executeRun(composeRun(docker).deps)).toMatchObject({ exit: 'ok' })
    const effects = simulation.world.effects.filter(({ by, target }) => by === 'kdr' && target === 'kafka3')
    expect(effects.map(({ what }) => what)).toEqual(expected)
  },
)

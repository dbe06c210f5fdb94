// Nodes whose files are damaged: kdr finds all of them at once, and moves none that may be a last copy.
import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { damageSimFiles, listSimDataFiles, type SimFileDamage } from '../../../src/adapters/simulated/disks.ts'
import { updateStatefulSet } from '../../../src/adapters/simulated/lifecycle.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { findDamagedFiles, listUnmovableFindings } from '../../../src/judgement/damaged-files.ts'
import { classifyKafkaDirs } from '../../../src/model/disks.ts'
import { known, mapKnown, unknown } from '../../../src/model/known.ts'
import type { ClusterNode, TargetIdentity } from '../../../src/model/node.ts'
import { findNodeByName, STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { withVolumesChanged } from '../../../src/steps/nodes.ts'
import { parseLogSignals } from '../../../src/survey/log-signals.ts'
import { projectNode } from '../../../src/survey/projection.ts'
import { minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { followDiagnosis, listRecoveryProblems } from '../follow-diagnosis.ts'
import { type ComposedRun, composeRun, makeGrantApprover, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const ALL: readonly SimFileDamage[] = ['snapshot', 'quorum-state', 'checkpoint', 'epochs', 'topic-id', 'foreign-folder']

const damage = ({ state }: Simulation, name: string, kinds: readonly SimFileDamage[], folder?: string) =>
  damageSimFiles(state, getSimNode(state, name), kinds, folder)

const listEffects = ({ world }: Simulation, what: string): readonly string[] =>
  world.effects.flatMap((effect) => (effect.by === 'kdr' && effect.what === what ? [effect.target] : []))

const expectHealed = async (simulation: Simulation) =>
  expect(listRecoveryProblems(simulation, await followDiagnosis(simulation))).toEqual([])

const expectSecondRound = async ({ deps, events }: ComposedRun) => {
  expect(await executeRun(deps)).toMatchObject({ exit: 'ok' })
  const keys = events.flatMap((event) => (event.type === 'step.intent' ? [event.key] : []))
  expect(keys.filter((key) => key.startsWith('move-files-aside'))).toEqual([expect.stringContaining('[files-again]')])
}

describe('damaged files in a data directory', () => {
  it.each([
    ['a broker', {}, 'kafka3', ALL],
    ['a pod in a crash loop', { restartPolicy: 'always', set: true }, 'kafka-2', ALL],
    ['a combined node', { combined: 3 }, 'kafka3', ALL],
    ['a controller', {}, 'ctl2', ['snapshot', 'quorum-state']],
    ['a controller in a crash loop', { restartPolicy: 'always' }, 'ctl2', ['snapshot', 'quorum-state']],
  ] as const)('are named and moved aside in one step on %s', async (_, options, name, kinds) => {
    const simulation = openSimulation({ mode: 'kraft', ...options })
    damage(simulation, name, kinds)
    await simulation.clock.sleep(minutes(1))
    const now = await composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
    expect(diagnoseCluster(now).because).toContain('a snapshot in __cluster_metadata-0 is damaged')
    await expectHealed(simulation)
    expect(listEffects(simulation, 'move-aside')).toEqual([name])
    expect(listEffects(simulation, 'start').length).toBeLessThanOrEqual(1)
  })

  it.each([
    ['kafka-2', ALL],
    ['ctl2', ['snapshot', 'quorum-state']],
  ] as const)('may be moved aside on %s although that node exits before it logs its node id', async (name, kinds) => {
    const simulation = openSimulation({ mode: 'kraft', restartPolicy: 'always', set: true })
    damage(simulation, name, kinds)
    await simulation.clock.sleep(minutes(1))
    const now = await composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
    const hideId = (node: ClusterNode) =>
      node.name === name ? { ...node, id: unknown<number>('no id', 'test') } : node
    const idless = { ...now, members: mapKnown(now.members, (nodes) => nodes.map(hideId)) }
    const node = findNodeByName(idless, name) as ClusterNode
    const files = listSimDataFiles(simulation.state, getSimNode(simulation.state, name))
    const findings = findDamagedFiles(idless, files, [])
    expect(findings.length).toBeGreaterThanOrEqual(kinds.length)
    expect(listUnmovableFindings(idless, node, findings)).toEqual([])
  })

  it.each(['zookeeper', 'kraft'] as const)(
    'are moved aside on two brokers after a power cut, with %s',
    async (mode) => {
      const simulation = openSimulation({ mode })
      getDisasters(simulation).cutPower(simulation.world.members().map(({ name }) => name))
      damage(simulation, 'kafka1', ['topic-id', 'checkpoint'])
      damage(simulation, 'kafka2', ['epochs', 'foreign-folder'])
      await expectHealed(simulation)
      expect(new Set(listEffects(simulation, 'move-aside'))).toEqual(new Set(['kafka1', 'kafka2']))
    },
  )

  it("are moved aside in the same run if only the broker's start reveals them", async () => {
    const simulation = openSimulation({ mode: 'kraft', restartPolicy: 'always', set: true })
    const { state } = simulation
    const node = getSimNode(state, 'kafka-2')
    damage(simulation, node.name, ALL)
    for (const set of state.statefulSets) if (set.role === 'broker') updateStatefulSet(state, set, { replicas: 2 })
    // Its pod is gone, and with it the log and the next restart.
    Object.assign(node, { log: [], previousLog: [], boot: node.boot + 1 })
    await simulation.clock.sleep(minutes(1))
    await expectSecondRound(composeRun(simulation, { broker: node.id }))
  })

  it('are moved aside in the same run on a controller that its platform restarts', async () => {
    const simulation = openSimulation({ mode: 'kraft', restartPolicy: 'always' })
    damage(simulation, 'ctl2', ['snapshot'])
    Object.assign(getSimNode(simulation.state, 'ctl2'), { log: [], previousLog: [], exits: 0 })
    await expectSecondRound(composeRun(simulation, { scenario: quorumRunbook }))
  })

  it('are not moved in a dry run, or without approval', async () => {
    const simulation = openSimulation({ mode: 'kraft' })
    damage(simulation, 'kafka3', ALL)
    await simulation.clock.sleep(minutes(1))
    const { gates } = await rehearse(composeRun(simulation).deps)
    expect(gates[0]?.text.join('\n')).toMatch(/kafka3 aside.*replication-offset-checkpoint.*lost\+found/s)
    const { deps } = composeRun(simulation, { approver: makeGrantApprover('simulated', 'restart') })
    expect(await executeRun(deps)).toMatchObject({ exit: 'approvalMissing' })
    expect(listEffects(simulation, 'move-aside')).toEqual([])
  })
})

describe('damaged files that may be the last copy', () => {
  it.each([
    [
      'the topic id file of an only replica',
      ['topic-id'],
      /single-0.*no other broker that runs has the partition in sync/,
    ],
    ['a segment of an only replica', ['segment'], /unclean-election refuses.*single-0\/0+\.log.*cuts that log off/],
    ['a damaged meta.properties', ['identity', 'checkpoint'], /meta.properties is damaged/],
  ] as const)('does not move %s aside, and does not start the broker', async (_, kinds, why) => {
    const simulation = openSimulation({
      mode: 'kraft',
      topics: [{ name: 'single', partitions: 1, assignments: [[3]] }],
    })
    damage(simulation, 'kafka3', kinds, 'single-0')
    await simulation.clock.sleep(minutes(1))
    expect(await executeRun(composeRun(simulation, { broker: 3 }).deps)).toMatchObject({
      why: expect.stringMatching(why),
    })
    expect([...listEffects(simulation, 'move-aside'), ...listEffects(simulation, 'start')]).toEqual([])
  })

  it('moves a damaged segment aside if another broker has its partition in sync', async () => {
    const simulation = openSimulation({ mode: 'kraft' })
    damage(simulation, 'kafka3', ['segment'])
    await simulation.clock.sleep(minutes(1))
    await expectHealed(simulation)
    expect(listEffects(simulation, 'move-aside')).toEqual(['kafka3'])
  })

  it("does not move a controller's metadata while the other controllers have no quorum", async () => {
    const simulation = openSimulation({ mode: 'kraft' })
    for (const name of ['ctl2', 'ctl3']) damage(simulation, name, ['snapshot'])
    const result = await executeRun(composeRun(simulation, { scenario: quorumRunbook }).deps)
    expect(result.why).toMatch(/last-copy refuses: ctl\d may have the last copy.*quorum is lost/)
    expect(listEffects(simulation, 'move-aside')).toEqual([])
  })

  it("does not move a broker's metadata log if the controllers have lost their metadata", async () => {
    const simulation = openSimulation({ mode: 'kraft' })
    getDisasters(simulation).forgetQuorum()
    damage(simulation, 'kafka3', ['snapshot'])
    await simulation.clock.sleep(minutes(1))
    expect(await executeRun(composeRun(simulation, { broker: 3 }).deps)).toMatchObject({ exit: 'refused' })
    expect(listEffects(simulation, 'move-aside')).toEqual([])
  })
})

describe('a log directory with data but without meta.properties', () => {
  /** Until kdr has emptied the disk. */
  const composeUnmarkedRun = async (
    replicas: readonly number[],
    platform: TargetIdentity['platform'] = 'simulated',
  ) => {
    const simulation = openSimulation({
      mode: 'kraft',
      topics: [{ name: 'extra', partitions: 1, assignments: [replicas] }],
    })
    const node = getSimNode(simulation.state, 'kafka3')
    await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
    await simulation.clock.sleep(minutes(1))
    const { deps } = composeRun(simulation)
    const listing = { path: '', names: ['extra-0'], own: true }
    const [status] = classifyKafkaDirs({ roles: ['broker'], metadataDir: null }, [listing], 'test')
    const signals = known(
      parseLogSignals(['java.lang.RuntimeException: No readable meta.properties files found.']),
      'test',
    )
    const observe: typeof deps.observe = async (...asked) => {
      const now = await deps.observe(...asked)
      if (listEffects(simulation, 'move-aside').length > 0) return now
      const unmarked = withVolumesChanged(now, node.name, (volume) => ({ ...volume, ...status }))
      return { ...projectNode(unmarked, node.name, { signals }), target: { ...now.target, platform } }
    }
    return { simulation, deps: { ...deps, observe } }
  }

  it('is moved aside before the first start, and the broker copies its replicas', async () => {
    const { deps } = await composeUnmarkedRun([3, 1, 2])
    const { exit, why, gates } = await executeRun(deps)
    expect(exit, why).toBe('ok')
    expect(gates.flatMap(({ text }) => text).join()).toMatch(/meta.properties is missing.*on a BLANK disk/)
  })

  it.each([
    ['it has the last copy of a partition', [3], 'simulated'],
    ['the platform does not format it at the start', [3, 1, 2], 'docker'],
  ] as const)(
    'is not moved aside, and kdr prints the command that formats it, if %s',
    async (_, replicas, platform) => {
      const { simulation, deps } = await composeUnmarkedRun(replicas, platform)
      const { hint, why } = await executeRun(deps)
      expect(hint, why).toContain(`format kafka3 for ${simulation.state.clusterId} --ignore-formatted`)
      expect([...listEffects(simulation, 'move-aside'), ...listEffects(simulation, 'start')]).toEqual([])
    },
  )
})

it('names the manual repair, both in the run and in the diagnosis, if no ZooKeeper server has a snapshot', async () => {
  const simulation = openSimulation({ mode: 'zookeeper' })
  const servers = ['zk1', 'zk2', 'zk3'].map((name) => getSimNode(simulation.state, name))
  const lines = [
    'ERROR Unable to load database on disk (org.apache.zookeeper.server.quorum.QuorumPeer)',
    'java.io.IOException: No snapshot found, but there are log entries. Something is broken!',
    'ERROR Unexpected exception, exiting abnormally (org.apache.zookeeper.server.quorum.QuorumPeerMain)',
  ]
  for (const server of servers) {
    getDisasters(simulation).ail(server.name, 'torn-log')
    server.startupFault = { kind: 'torn-log', lines }
  }
  await simulation.clock.sleep(minutes(1))
  const { deps } = composeRun(simulation, { scenario: quorumRunbook })
  const repair = expect.stringMatching(/zk1, zk2, zk3.*snapshot.trust.empty=true/)
  expect(await executeRun(deps)).toMatchObject({ hint: repair, advice: { command: null } })
  const diagnosis = diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT))
  expect(diagnosis).toMatchObject({ next: [], instead: repair, because: expect.not.stringContaining('intact') })
  for (const { name } of servers) getDisasters(simulation).mend(name)
  expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered' })
})

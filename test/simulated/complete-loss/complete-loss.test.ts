// Everything is lost, disks included: the cluster is built again, has its data, and its applications run.

import { describe, expect, it } from 'vitest'
import { createDrillApprover, createGrantApprover } from '../../../src/engine/approval.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { formatQuorumCommand } from '../../../src/judgement/quorum/identity.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { STANDARD_ASPECTS, type Survey } from '../../../src/model/survey.ts'
import { isClusterDataLost } from '../../../src/operations/recover/rebuild-options.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { sampleUnknownVariants } from '../../helpers/repetitions.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { asKnown, changeNode, changeVolume } from '../../helpers/survey.ts'
import { composeRebuild, openBackedUpCluster, openLostCluster } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations } from '../harness.ts'
import { backUpSimulation, dumpAllPartitions, dumpPartition } from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'
import { reportStopTimes } from '../stop-times.ts'

const MODES = ['zookeeper', 'kraft'] as const

const byKdr = ({ world }: Simulation) => world.effects.filter(({ by }) => by === 'kdr')
/** What kdr did after everything was lost. */
const doneSince = ({ world }: Simulation) => {
  const from = world.effects.findLastIndex(({ by, what }) => by === 'fault' && what === 'wipe')
  return world.effects.slice(from + 1).filter(({ by }) => by === 'kdr')
}

describe.each(MODES)('the recovery from a complete loss in %s', (mode) => {
  it('is advised by the diagnosis and succeeds, and each application runs again with its former number of instances', async () => {
    const loss = await openLostCluster({ mode, registries: 2 })
    const { simulation, before } = loss
    expect(diagnoseCluster(await composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)).verdict).toBe(
      'complete-loss',
    )
    const { deps } = composeRebuild(loss)
    const result = await executeRun(deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(result.exit).toBe('ok')
    const after = await dumpAllPartitions(simulation)
    // The shop writes to orders-0 as soon as it runs again: after what came back.
    expect(after).toEqual({
      ...before,
      'orders-0': ['0 to 101', ...(before['orders-0'] ?? []).slice(1), expect.stringContaining('first of shop')],
    })
    const applications = await simulation.ports.platform.rebuild?.applications([], NO_ABORT)
    expect(
      applications?.map(({ name, replicas, ready, savedReplicas }) => [
        name,
        replicas,
        ready.known && ready.value,
        savedReplicas,
      ]),
    ).toEqual([
      ['schema-registry', 2, 2, null],
      ['billing', 1, 1, null],
      ['shop', 3, 3, null],
    ])
    expect(listViolations(simulation)).toEqual([])
    expect(simulation.world.harms).toEqual([])
  })

  it('shows every approval prompt and reaches the last step in a dry run, and changes nothing', async () => {
    const loss = await openLostCluster({ mode })
    const { deps, events } = composeRebuild(loss)
    const result = await rehearse(deps)
    expect(result, result.why).toMatchObject({ exit: 'ok', outcome: 'unverified' })
    expect(events.filter(({ type }) => type === 'step.started').at(-1)).toMatchObject({ step: 'demand-applications' })
    expect(result.gates.map(({ effect, text }) => `${effect}: ${text[0]}`)).toEqual([
      expect.stringMatching(/^lose-data: restore full_backup/),
      expect.stringMatching(/^stop: stop .*shop \(3 instances\)/),
      expect.stringMatching(/^change: apply the start scripts/),
      expect.stringMatching(/^change: create 3 topics/),
      expect.stringMatching(/^change: fill 1 partition/),
      expect.stringMatching(/^change: load 350 records/),
      expect.stringMatching(/^change: restore the settings/),
      expect.stringMatching(/^change: commit offsets/),
      expect.stringMatching(/^change: start billing, shop \(3 instances\)/),
    ])
    expect(doneSince(loss.simulation)).toEqual([])
  })

  it("is refused while a volume is left, with advice on how to keep that volume's data", async () => {
    const kept = [
      {
        how: 'release',
        because: /pv-kafka2 still exists: Released/,
        hint: new RegExp(`give pv-kafka2 back .*; then ${spellCommands(formatQuorumCommand(mode))}`),
      },
      {
        how: 'unmount',
        because: /whether .*data of kafka2 is lost.*nothing is mounted/,
        hint: new RegExp(`mount .* it again, then ${spellCommands(formatQuorumCommand(mode))}; .*--gone 2`),
      },
    ] as const
    for (const { how, because, hint } of kept) {
      const loss = await openBackedUpCluster({ mode })
      getDisasters(loss.simulation)[how]('kafka2')
      getDisasters(loss.simulation).loseEverything()
      const result = await executeRun(composeRebuild(loss).deps)
      expect(result, how).toMatchObject({
        exit: how === 'release' ? 'refused' : 'unknown',
        why: expect.stringMatching(because),
        hint: expect.stringMatching(hint),
      })
      expect(doneSince(loss.simulation)).toEqual([])
    }
  })

  it.each(['runs', 'is stopped'])(
    'refuses, and advises moving the metadata aside, if every broker disk is lost but the quorum still has its disks and %s',
    async (quorum) => {
      const loss = await openBackedUpCluster({ mode })
      const { simulation } = loss
      for (const _ of [1, 2, 3]) await simulation.faults.inject('wipe-broker', {}, NO_ABORT)
      if (quorum === 'is stopped') getDisasters(simulation).cutPower()
      await simulation.clock.sleep(30_000)
      const diagnosis = diagnoseCluster(await composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT))
      if (quorum === 'runs')
        expect(diagnosis).toMatchObject({ next: [], instead: expect.stringContaining('move their data aside') })
      expect(await executeRun(composeRebuild(loss).deps)).toMatchObject({
        exit: 'refused',
        why: expect.stringMatching(
          /every broker disk is lost, but the metadata .* is still on (zk1, zk2, zk3|ctl1, ctl2, ctl3)$/,
        ),
        hint: expect.stringMatching(
          /^stop (zk1, zk2, zk3|ctl1, ctl2, ctl3), move their data aside, .* run kdr recover complete-loss again$/,
        ),
      })
      getDisasters(simulation).loseEverything()
      await simulation.clock.sleep(30_000)
      const result = await executeRun(composeRebuild(loss).deps)
      expect(result.outcome, result.why).toBe('recovered')
    },
  )

  it('is refused if all nodes have only stopped and still have their data', async () => {
    const loss = await openBackedUpCluster({ mode })
    getDisasters(loss.simulation).cutPower()
    const before = byKdr(loss.simulation).length
    const result = await executeRun(composeRebuild(loss).deps)
    expect(result).toMatchObject({
      exit: 'refused',
      why: expect.stringMatching(/not everything is lost: .* has its data/),
      hint: expect.stringContaining(mode === 'kraft' ? 'kdr recover quorum' : 'kdr recover zookeeper'),
    })
    expect(byKdr(loss.simulation)).toHaveLength(before)
  })

  it('is refused on a healthy cluster', async () => {
    const loss = await openBackedUpCluster({ mode })
    const result = await executeRun(composeRebuild(loss).deps)
    expect(result).toMatchObject({
      exit: 'refused',
      why: expect.stringMatching(/not everything is lost: the cluster has quorum and \d topics/),
    })
  })
})

describe.each(MODES)('a complete-loss recovery of a %s cluster that is not lost', (mode) => {
  it('changes nothing after any other fault', async () => {
    const { store, name, before, simulation: well } = await openBackedUpCluster({ mode, registries: 1 })
    for (const fault of well.faults.supported.filter((each) => each !== 'lose-everything')) {
      const { simulation } = await openBackedUpCluster({ mode, registries: 1 })
      const injected = await simulation.faults.inject(fault, {}, NO_ABORT).catch(() => null)
      if (injected === null) continue
      await simulation.clock.sleep(15_000)
      const done = byKdr(simulation).length
      const result = await executeRun(composeRebuild({ simulation, store, name, before }).deps)
      expect(['refused', 'unknown'], `${fault}: ${result.why}`).toContain(result.exit)
      expect(byKdr(simulation).slice(done), fault).toEqual([])
    }
  })

  it("plans no change when a part of the cluster's state could not be read", async () => {
    const loss = await openBackedUpCluster({ mode })
    const { deps } = composeRebuild(loss)
    const survey = await deps.observe([...STANDARD_ASPECTS, ...(deps.scenario.aspects ?? [])], null, NO_ABORT)
    for (const { path, survey: less } of sampleUnknownVariants(survey)) {
      const result = await rehearse({ ...deps, observe: async () => less })
      if (result.exit === 'ok') expect(result.gates, path).toEqual([])
    }
  })
})

describe('the recovery from a complete loss', () => {
  it('is refused if the volumes were only released, and the advised multi-broker recovery loses nothing', async () => {
    const { simulation, store, name, before } = await openBackedUpCluster()
    const written = await dumpPartition(simulation, 'orders', 0)
    for (const broker of ['kafka1', 'kafka2', 'kafka3']) getDisasters(simulation).release(broker)
    await simulation.clock.sleep(30_000)
    const refused = await executeRun(composeRebuild({ simulation, store, name, before }).deps)
    expect(refused).toMatchObject({
      exit: 'refused',
      hint: expect.stringMatching(/give pv-kafka1 back .* then kdr recover multi-broker/),
    })
    for (const broker of ['kafka1', 'kafka2', 'kafka3']) getDisasters(simulation).giveBack(broker)
    const result = await executeRun(composeRun(simulation, { scenario: multiBrokerRunbook }).deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(await dumpPartition(simulation, 'orders', 0)).toEqual(written)
    expect(listViolations(simulation)).toEqual([])
  })

  it('restores into an empty cluster that the platform has already redeployed, with a registry that started without its topic', async () => {
    const loss = await openLostCluster({ registries: 1, applications: [] })
    const { simulation } = loss
    const plan = await simulation.ports.platform.rebuild?.plan([], NO_ABORT)
    await simulation.write.platform.builder?.deploy([], plan ?? { digest: '' }, NO_ABORT)
    getDisasters(simulation).revive('registry1')
    await simulation.clock.sleep(60_000)
    const nothing = Buffer.from(JSON.stringify({ keytype: 'NOOP', magic: 0 }))
    await simulation.write.kafka.append({ topic: '_schemas', partition: 0 }, [{ key: nothing, value: null }], NO_ABORT)
    const result = await executeRun(composeRebuild(loss, { applications: [] }).deps)
    expect(result.outcome, `${result.why} ${result.hint}`).toBe('recovered')
  })

  it('confirms that the cluster is lost, and lists the manual steps, on a platform on which kdr cannot rebuild clusters', async () => {
    const loss = await openLostCluster()
    const { ports } = loss.simulation
    const simulation = {
      ...loss.simulation,
      ports: { ...ports, platform: { ...ports.platform, kind: 'kubernetes' as const, rebuild: null } },
    }
    const { deps } = composeRebuild({ ...loss, simulation })
    expect(
      await isClusterDataLost(deps, { gone: [], goneNodes: [] }, { applications: [], deployment: [] }, NO_ABORT),
    ).toBe(true)
    expect(await executeRun(deps)).toMatchObject({
      exit: 'refused',
      why: expect.stringMatching(/all disks of .* are lost, and kdr cannot rebuild clusters on this platform/),
      hint: expect.stringMatching(
        new RegExp(
          `look for volumes that no node uses.* deploy the cluster again .*: kdr backup restore ${loss.name} all --store \\S+ --cluster simulated$`,
        ),
      ),
    })
    expect(doneSince(loss.simulation)).toEqual([])
  })

  it.each(['lost', 'built again'])(
    'does not mistake the start time of a broker that runs on a lost disk for the time of the loss (cluster: %s)',
    async (state) => {
      const statement = async (change: (now: Survey) => Survey) => {
        const loss = await openLostCluster({ applications: [] })
        const { platform } = loss.simulation.ports
        if (state === 'built again') {
          await loss.simulation.write.platform.builder?.deploy(
            [],
            (await platform.rebuild?.plan([], NO_ABORT)) ?? { digest: '' },
            NO_ABORT,
          )
          await loss.simulation.clock.sleep(60_000)
        }
        const { deps } = composeRebuild(loss, { applications: [] })
        return (
          await rehearse({ ...deps, observe: async (...asked) => change(await deps.observe(...asked)) })
        ).gates[0]?.text.join()
      }
      const old = { state: asKnown('running' as const), startedAt: asKnown(0) }
      const survivor = (now: Survey) =>
        changeNode(changeVolume(now, 'kafka3', { state: asKnown('blank'), clusterId: asKnown(null) }), 'kafka3', old)
      const stated = await statement((now) => now)
      expect(stated).toMatch(/Everything written since .* UTC \(at most \d[\d. mins]+\) will be lost/)
      expect(await statement(survivor)).toBe(stated)
    },
  )

  it.each([
    ["ends the lost period at the platform's stop times", true, ['ok', [], undefined]],
    ['gives the lost period as an upper bound without stop times', false, ['breached', ['rpo'], true]],
  ])('%s', async (_, hasStopTimes, expected) => {
    const loss = await openLostCluster({ applications: [] })
    const { clock, endpoints: addresses } = loss.simulation
    if (hasStopTimes) reportStopTimes(loss.simulation.ports)
    // The options of a run of 0.7.0 have such findings.
    const findings = [{ at: clock.now(), isStopped: true, location: null, addresses }]
    await clock.sleep(3_600_000)
    const stopEvidence = { lastSeen: { at: 0, location: null, addresses }, findings }
    const { exit, verdict } = await executeRun(composeRebuild(loss, { applications: [], stopEvidence }).deps)
    expect([exit, verdict.missedTargets, verdict.isLossUpperBound]).toEqual(expected)
  })

  it("goes ahead although one broker's disk cannot be read if --gone declares that broker lost", async () => {
    const loss = await openBackedUpCluster()
    getDisasters(loss.simulation).unmount('kafka2')
    getDisasters(loss.simulation).loseEverything()
    const result = await executeRun(composeRebuild(loss, {}, { gone: [2] }).deps)
    expect(result.outcome, result.why).toBe('recovered')
  })

  it('refuses a damaged backup before anything is created', async () => {
    const loss = await openLostCluster()
    const part = [...loss.store.objects.keys()].find((name) => name.endsWith('.tar.gz')) ?? ''
    const bytes = loss.store.objects.get(part)
    bytes?.writeUInt8(bytes.readUInt8(bytes.length >> 2) ^ 0xff, bytes.length >> 2)
    const result = await executeRun(composeRebuild(loss).deps)
    expect(result, result.why).toMatchObject({ exit: 'corrupt' })
    expect(doneSince(loss.simulation)).toEqual([])
  })

  it('names the topics that a partial backup leaves out, and reports them as lost', async () => {
    const loss = await openBackedUpCluster({ applications: [] })
    const name = await backUpSimulation(loss.simulation, loss.store, 'full', ['people'])
    getDisasters(loss.simulation).loseEverything()
    await loss.simulation.clock.sleep(30_000)
    const { deps } = composeRebuild({ ...loss, name }, { applications: [] })
    const [gate] = (await rehearse(deps)).gates
    expect(gate?.text).toContainEqual('All records of 2 topics that the backup leaves out are lost: empty, orders')
    expect(gate?.losses).toEqual(['people:0', 'empty:0', 'orders:0'])
    const result = await executeRun(deps)
    expect(result, result.why).toMatchObject({
      exit: 'breached',
      why: expect.stringContaining('leaves out 2 topics: empty, orders'),
    })
  })

  it('stops the applications before the deployment, and starts them in order after their data is back', async () => {
    const loss = await openLostCluster()
    await executeRun(composeRebuild(loss).deps)
    const what = doneSince(loss.simulation).map((effect) =>
      effect.what === 'release' || effect.what === 'hold' ? `${effect.what} ${effect.target}` : effect.what,
    )
    expect(what.indexOf('hold billing')).toBeLessThan(what.indexOf('deploy'))
    expect(what.indexOf('release billing')).toBeGreaterThan(what.lastIndexOf('commit-offsets'))
    expect(what.indexOf('release shop')).toBeGreaterThan(what.indexOf('release billing'))
  })

  it('names the applications that fail to start again, and starts the others', async () => {
    const applications = [
      { name: 'billing', topic: 'bills', neverReady: true as const },
      { name: 'shop', topic: 'orders', replicas: 3 },
    ]
    const loss = await openLostCluster({ applications })
    const named = ['billing', 'gone', 'shop'].map((name) => ({ name, health: [] }))
    const result = await executeRun(composeRebuild(loss, { applications: named }).deps)
    expect(result, result.why).toMatchObject({ exit: 'stopped', hint: expect.stringContaining('resume') })
    expect(result.why).toMatch(/INCOMPLETE: .*billing: 0 of 1 ready; gone: the platform does not have it/)
    expect(result.rtoSeconds).not.toBeNull()
    const after = await loss.simulation.ports.platform.rebuild?.applications([], NO_ABORT)
    expect(after?.find(({ name }) => name === 'shop')).toMatchObject({ replicas: 3, savedReplicas: null })
  })

  it('needs --accept-loss all in an unattended run', async () => {
    const loss = await openLostCluster()
    const none = createGrantApprover({ allow: ['change', 'stop'], confirm: 'simulated', acceptLoss: [] }, 'simulated')
    const refused = await executeRun(composeRebuild(loss, {}, { approver: none }).deps)
    expect(refused).toMatchObject({ exit: 'approvalMissing', why: expect.stringContaining('--accept-loss all') })
    expect(doneSince(loss.simulation)).toEqual([])
    const declined = await executeRun(composeRebuild(loss, {}, { approver: createDrillApprover() }).deps)
    expect(declined.exit).toBe('declined')
    const granted = createGrantApprover(
      { allow: ['change', 'stop', 'lose-data'], confirm: 'simulated', acceptLoss: ['all'] },
      'simulated',
    )
    expect((await executeRun(composeRebuild(loss, {}, { approver: granted }).deps)).exit).toBe('ok')
  })
})

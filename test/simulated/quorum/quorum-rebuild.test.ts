// KRaft controllers that have lost the metadata log are rebuilt from the best copy of it.
import { describe, expect, it } from 'vitest'
import { createDrillApprover, createGrantApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { EMPTY_METADATA_LOG } from '../../../src/model/formats/metadata-log.ts'
import { unknown } from '../../../src/model/known.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { seconds } from '../../../src/units.ts'
import { valueOr } from '../../helpers/facts.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import { describeKills } from '../kill-and-resume.ts'
import type { Simulation } from '../simulation.ts'

const GRANTED = { scenario: quorumRunbook, approver: createDrillApprover(true) }
const FAULTS = ['wipe-controller-majority', 'lose-controllers', 'reformat-controllers'] as const

const broken = async (fault: Fault): Promise<Simulation> => {
  const simulation = openSimulation({ mode: 'kraft' })
  await simulation.faults.inject(fault, {}, NO_ABORT)
  await simulation.clock.sleep(seconds(10))
  return simulation
}

const listTouched = ({ world }: Simulation): readonly string[] =>
  world.effects.flatMap(({ by, what, target }) =>
    by === 'kdr' && ['stop', 'start', 'place'].includes(what) ? [`${what} ${target}`] : [],
  )

it('starts a controller after the others if its disk is formatted but its metadata log is empty', async () => {
  const simulation = await broken('stop-controllers')
  const { platform } = simulation.ports
  const metadataLog: typeof platform.metadataLog = async (name, ...rest) => {
    const copy = await platform.metadataLog(name, ...rest)
    return name === 'ctl1' ? { ...EMPTY_METADATA_LOG, identity: copy.identity } : copy
  }
  const ports = { ...simulation.ports, platform: { ...platform, metadataLog } }
  const result = await executeRun(composeRun(simulation, { ...GRANTED, ports }).deps)
  expect(result, result.why).toMatchObject({ exit: 'ok' })
  expect(listTouched(simulation).at(-1)).toBe('start ctl1')
})

describe.each(FAULTS)('the controller quorum after the fault %s', (fault) => {
  it("is rebuilt unattended from a broker's copy of the metadata log, without restarting a broker", async () => {
    const simulation = await broken(fault)
    const grants = { allow: ['restart', 'stop', 'lose-data'], confirm: 'simulated', acceptLoss: ['all'] } as const
    const { deps, events } = composeRun(simulation, { ...GRANTED, approver: createGrantApprover(grants, 'simulated') })
    expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered', exit: 'ok', rpoRecords: 0 })
    expect(listTouched(simulation).join()).not.toContain('kafka')
    const gate = events
      .flatMap((event) => (event.type === 'gate.asked' ? [event.gate] : []))
      .find(({ effect }) => effect === 'lose-data')
    expect(gate?.text.join('\n')).toMatch(/metadata log of kafka1 .*may lack the last changes.*kdr backup create/s)
    const first = events.find((event) => event.type === 'gate.asked')
    expect(first?.gate.text.join('\n')).toContain('before you answer: kdr backup create --cluster simulated')
    expect(JSON.stringify(events)).toContain('metadata-log-kafka1-00000000000000000000.log')
    expect(listViolations(simulation)).toEqual([])
  })

  it('is not changed unless the possible loss is accepted', async () => {
    const simulation = await broken(fault)
    const approver = makeGrantApprover('simulated', 'restart', 'change', 'stop')
    const result = await executeRun(composeRun(simulation, { ...GRANTED, approver }).deps).catch((error: Error) => ({
      why: error.message,
    }))
    expect(result.why).toContain('--accept-loss all')
    expect(listTouched(simulation)).toEqual([])
  })
})

describe('the recovery of controllers that restarted with empty disks', () => {
  it('stops the leading controller last', async () => {
    const simulation = await broken('reformat-controllers')
    await executeRun(composeRun(simulation, GRANTED).deps)
    expect(
      listTouched(simulation)
        .filter((effect) => effect.startsWith('stop'))
        .at(-1),
    ).toBe('stop ctl3')
  })

  it.each([
    ['they have been stopped since, and their disks look intact', ['ctl1', 'ctl2', 'ctl3']],
    ['every broker has died', ['kafka1', 'kafka2', 'kafka3']],
  ])('rebuilds the quorum also if %s', async (_, dead) => {
    const simulation = await broken('reformat-controllers')
    await simulation.clock.sleep(seconds(30))
    getDisasters(simulation).cutPower(dead)
    const result = await executeRun(composeRun(simulation, GRANTED).deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(listViolations(simulation)).toEqual([])
  })
})

it('replaces the empty metadata log of a third controller before starting it, if the other two already have the recovered log', async () => {
  const simulation = await broken('reformat-controllers')
  getDisasters(simulation).cutPower(['ctl1', 'ctl2', 'ctl3'])
  const seal = { epoch: 1001, offset: 5000, at: 0, nextProducerId: 0n, corrections: [], uncleanOff: [] }
  const copy = { files: [], seal, identity: null, formatsAll: false }
  for (const name of ['ctl1', 'ctl2'])
    await simulation.write.platform.installMetadataLog({ name, uid: null }, copy, NO_ABORT)
  const result = await executeRun(composeRun(simulation, GRANTED).deps)
  expect(result.outcome, result.why).toBe('recovered')
  expect(listTouched(simulation).filter((effect) => effect.endsWith('ctl3'))).toEqual(['place ctl3', 'start ctl3'])
})

it("a quorum rebuild that follows an interrupted one reads the controllers' volume claims before it starts a controller", async () => {
  const simulation = openSimulation({ mode: 'kraft', set: true })
  const { state } = simulation
  for (const [at, node] of state.ensemble.nodes.entries()) Object.assign(node, { name: `ctl-${at}` })
  const set = { name: 'ctl', role: 'controller', version: 1, replicas: 3, first: 0, ordered: false } as const
  Object.assign(state, { statefulSets: [...state.statefulSets, { ...state.statefulSets[0], ...set }] })
  getDisasters(simulation).forgetQuorum()
  await simulation.clock.sleep(seconds(30))
  const { platform } = simulation.write
  await platform.workloads?.scale({ kind: 'StatefulSet', name: 'ctl', version: '1' }, 0, NO_ABORT)
  await simulation.clock.sleep(seconds(60))
  const seal = { epoch: 1001, offset: 5000, at: 0, nextProducerId: 0n, corrections: [], uncleanOff: [] }
  for (const name of ['ctl-0', 'ctl-1'])
    await platform.installMetadataLog(
      { name, uid: null },
      { files: [], seal, identity: null, formatsAll: false },
      NO_ABORT,
    )
  const result = await executeRun(composeRun(simulation, GRANTED).deps)
  expect(result.outcome, result.why).toBe('recovered')
  expect(listTouched(simulation).slice(2, 5).toSorted()).toEqual(['place ctl-0', 'place ctl-1', 'place ctl-2'])
})

it('refuses to rebuild the quorum while a controller is only unreachable', async () => {
  const simulation = await broken('wipe-controller-majority')
  const { platform } = simulation.ports
  const silent = unknown<never>('no route to host', 'ssh')
  const members = async (signal: AbortSignal) =>
    (await platform.members(signal)).map((node) =>
      node.name === 'ctl1' ? { ...node, state: silent, uid: silent, volumes: [] } : node,
    )
  const ports = { ...simulation.ports, platform: { ...platform, members } }
  expect(await executeRun(composeRun({ ...simulation, ports }, GRANTED).deps)).toMatchObject({
    exit: 'refused',
    why: expect.stringContaining('kdr cannot reach ctl1, which could come back as a second quorum'),
  })
  expect(listTouched(simulation)).toEqual([])
})

it('lets no wiped combined node lead a partition', async () => {
  const simulation = openSimulation({ mode: 'kraft', combined: 3 })
  for (const { topic, index } of simulation.world.partitions())
    await simulation.write.kafka.append(
      { topic: topic.name, partition: index },
      [{ key: null, value: Buffer.from('a') }],
      NO_ABORT,
    )
  for (const broker of [2, 3]) await simulation.faults.inject('wipe-broker', { broker }, NO_ABORT)
  const result = await executeRun(composeRun(simulation, GRANTED).deps)
  expect(result.outcome, result.why).toBe('recovered')
  expect(listViolations(simulation)).toEqual([])
})

const stopCombinedPods = async (): Promise<Simulation> => {
  const simulation = openSimulation({ mode: 'kraft', combined: 3, set: true })
  const [set] = (await simulation.ports.platform.members(NO_ABORT)).flatMap(
    ({ workload }) => valueOr(workload, null) ?? [],
  )
  getDisasters(simulation).cutPower(['kafka-0', 'kafka-1', 'kafka-2'])
  const change = { podManagementPolicy: 'Parallel', replicas: 0 } as const
  if (set !== undefined) await simulation.write.platform.workloads?.recreate(set, change, () => '', NO_ABORT)
  return simulation
}

it('a quorum rebuild can tell that no record was lost even if the combined broker and controller pods were already down when it began', async () => {
  const simulation = await stopCombinedPods()
  const result = await executeRun(composeRun(simulation, GRANTED).deps)
  expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  expect(listViolations(simulation)).toEqual([])
})

it('rebuilds the quorum of combined pods whose volume claims are gone, so that their ids cannot be read', async () => {
  const simulation = await stopCombinedPods()
  for (const name of ['kafka-1', 'kafka-2']) getDisasters(simulation).release(name)
  const result = await executeRun(composeRun(simulation, GRANTED).deps)
  // The two may have written on without kafka-0.
  expect(result).toMatchObject({ outcome: 'unverified', why: expect.stringContaining('only on the lost disks') })
  expect(listTouched(simulation)).toContain('place kafka-2')
  expect(listViolations(simulation)).toEqual([])
})

describeKills(
  (['reformat-controllers'] as const).map((fault) => ({
    name: `the rebuild after ${fault}`,
    given: GRANTED,
    broken: () => broken(fault),
    same: (_, { kdr, ...state }) => ({ ...state, kdr: kdr.toSorted() }),
  })),
)

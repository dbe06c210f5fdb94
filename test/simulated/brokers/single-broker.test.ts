// The single-broker list in the simulated world: every fault, both kinds of cluster, every way of driving it.
import { describe, expect, it } from 'vitest'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import { runDrill } from '../operations.ts'

const MODES = ['zookeeper', 'kraft'] as const
const FAULTS: readonly Fault[] = ['kill-broker', 'hang-broker', 'wipe-broker', 'stop-broker']

describe.each(MODES)('the single-broker recovery in a %s cluster', (mode) => {
  it.each(FAULTS)(
    'diagnoses and recovers the fault %s under load, without losing an acknowledged record',
    async (fault) => {
      const simulation = openSimulation({ mode })
      const { deps } = composeRun(simulation)
      const report = await runDrill({
        deps,
        faults: simulation.faults,
        fault,
        kafka: mode,
        onPhase: () => {},
        before: [],
      })
      expect(report.problems).toEqual([])
      expect(report.ledger.acknowledged).toBeGreaterThan(100)
      expect(report).toMatchObject({
        outcome: 'recovered',
        ledger: { lost: 0 },
        diagnosis: { expected: 'single-broker', got: 'single-broker' },
      })
      expect(report.rtoSeconds).toBeLessThan(600)
      expect(listViolations(simulation)).toEqual([])
    },
  )

  it('starts a killed broker once, and ends with a full ISR for every partition', async () => {
    const simulation = openSimulation({ mode })
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    const result = await executeRun(composeRun(simulation).deps)
    expect(result).toMatchObject({ outcome: 'recovered', exit: 'ok', rpoRecords: 0 })
    expect(simulation.world.partitions().every(({ isr, replicas }) => isr.length === replicas.length)).toBe(true)
    expect(simulation.world.effects.filter(({ by, what }) => by === 'kdr' && what === 'start')).toHaveLength(1)
  })

  it('reaches the last step in a dry run, and changes nothing', async () => {
    const simulation = openSimulation({ mode })
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    const before = simulation.world.effects.length
    const { deps, events } = composeRun(simulation)
    const result = await rehearse(deps)
    expect(result).toMatchObject({ outcome: 'unverified', exit: 'ok' })
    expect(events.filter((event) => event.type === 'step.started').at(-1)).toMatchObject({ step: 'check-backups' })
    expect(result.gates.map(({ effect }) => effect)).toEqual(['restart', 'change'])
    expect(simulation.world.effects.slice(before).filter(({ by }) => by === 'kdr')).toEqual([])
  })

  it('runs unattended with the required --allow flags, and changes nothing without them', async () => {
    const simulation = openSimulation({ mode })
    await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
    const less = await executeRun(composeRun(simulation, { approver: makeGrantApprover('simulated', 'restart') }).deps)
    expect(less).toMatchObject({ exit: 'approvalMissing', why: expect.stringContaining('--allow change') })
    expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
    expect(
      await executeRun(composeRun(simulation, { approver: makeGrantApprover('simulated', 'restart', 'change') }).deps),
    ).toMatchObject({
      outcome: 'recovered',
    })
  })

  it('refuses if no broker is down, if two are down, or if --broker names an unknown broker', async () => {
    const simulation = openSimulation({ mode })
    expect(await executeRun(composeRun(simulation).deps)).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('no broker is down'),
    })
    expect(await executeRun(composeRun(simulation, { approver: makeGrantApprover('simulated') }).deps)).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('no broker is down'),
    })
    const { deps, events } = composeRun(simulation)
    expect(await rehearse(deps)).toMatchObject({ exit: 'refused' })
    expect(events.findLast(({ type }) => type === 'step.withheld')).toMatchObject({
      step: 'check-stability',
      why: expect.stringContaining('no preview'),
    })
    await simulation.faults.inject('kill-two', {}, NO_ABORT)
    expect(await executeRun(composeRun(simulation).deps)).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('single-broker recovers one broker only'),
    })
    expect(await executeRun(composeRun(simulation, { broker: 9 }).deps)).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('no broker 9'),
    })
    expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
  })

  it('refuses to restart a live broker while another is down, and names the partitions', async () => {
    const simulation = openSimulation({ mode })
    await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
    await simulation.clock.sleep(20_000)
    const result = await executeRun(composeRun(simulation, { broker: 1 }).deps)
    expect(result).toMatchObject({ exit: 'refused', why: expect.stringMatching(/min-isr.*orders-0/) })
  })

  it('never starts a broker with a blank disk that would become a leader', async () => {
    const simulation = openSimulation({
      mode,
      topics: [{ name: 'solo', partitions: 2, replicationFactor: 1, configs: { 'min.insync.replicas': '1' } }],
    })
    await simulation.faults.inject('wipe-broker', { broker: 1 }, NO_ABORT)
    const result = await executeRun(composeRun(simulation).deps)
    expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('blank-disk') })
    expect(simulation.world.effects.filter(({ by, what }) => by === 'kdr' && what === 'start')).toEqual([])
  })

  it("says in the approval prompt that the broker's disk is blank", async () => {
    const simulation = openSimulation({ mode })
    await simulation.faults.inject('wipe-broker', { broker: 2 }, NO_ABORT)
    const { gates } = await rehearse(composeRun(simulation).deps)
    expect(gates[0]).toMatchObject({
      effect: 'change',
      text: expect.arrayContaining([expect.stringContaining('BLANK disk')]),
    })
  })

  it('writes the same journal, byte for byte, for the same seed', async () => {
    const journal = async () => {
      const simulation = openSimulation({ mode, seed: 42 })
      const { deps } = composeRun(simulation)
      await runDrill({
        deps,
        faults: simulation.faults,
        fault: 'kill-broker',
        kafka: mode,
        onPhase: () => {},
        before: [],
      })
      return simulation.store
        .find(simulation.store.list()[0] ?? '')
        .read()
        .lines.join('\n')
    }
    expect(await journal()).toBe(await journal())
  })
})

describe.each(MODES)(
  'the single-broker recovery in a %s cluster whose platform restarts every stopped node',
  (mode) => {
    it.each(['kill-broker', 'hang-broker', 'stop-broker'] as const)(
      'recovers the fault %s under load without starting the broker itself, and loses no acknowledged record',
      async (fault) => {
        const simulation = openSimulation({ mode, restartPolicy: 'always' })
        const { deps } = composeRun(simulation)
        const report = await runDrill({
          deps,
          faults: simulation.faults,
          fault,
          kafka: mode,
          onPhase: () => {},
          before: [],
        })
        expect(report.problems).toEqual([])
        expect(report).toMatchObject({ outcome: 'recovered', ledger: { lost: 0 } })
        // It is stopped where it hangs, and never started beside its platform.
        const done = simulation.world.effects.filter(({ by }) => by === 'kdr').map(({ what }) => what)
        expect(done.filter((what) => what === 'stop' || what === 'start')).toEqual(
          fault === 'hang-broker' ? ['stop'] : [],
        )
        expect(listViolations(simulation)).toEqual([])
      },
    )
  },
)

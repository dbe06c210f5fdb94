// Brokers that were scaled to 0, in a StatefulSet that starts them in order: the broker with the data would start last,
// and the first pod may never be ready.
import { describe, expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import { runDrill } from '../operations.ts'

const scaled = async (mode: 'zookeeper' | 'kraft') => {
  const simulation = openSimulation({ mode, set: true })
  await simulation.faults.inject('scale-to-zero', {}, NO_ABORT)
  return simulation
}

const detail = (events: ReturnType<typeof composeRun>['events'], step: string) =>
  events.flatMap((event) => (event.type === 'step.settled' && event.step === step ? [event.detail] : []))[0] ?? ''

describe.each(['zookeeper', 'kraft'] as const)(
  'the recovery of a %s cluster whose broker StatefulSet is scaled to 0',
  (mode) => {
    it('is advised as a multi-broker recovery, and is refused as a single-broker recovery', async () => {
      const simulation = await scaled(mode)
      const { deps } = composeRun(simulation, { scenario: multiBrokerRunbook })
      expect(diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT))).toMatchObject({
        verdict: 'multi-broker',
        next: ['recover', 'multi-broker', '--if-needed', '--cluster', 'simulated'],
      })
      const single = await executeRun(composeRun(simulation, { scenario: singleBrokerRunbook }).deps)
      expect(['refused', 'unknown']).toContain(single.outcome)
      expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
    })

    it('passes a drill without losing an acknowledged record, and restores the pod management policy', async () => {
      const simulation = openSimulation({ mode, set: true })
      const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook })
      const report = await runDrill({
        deps,
        faults: simulation.faults,
        fault: 'scale-to-zero',
        kafka: mode,
        onPhase: () => {},
        before: [],
      })
      expect(report.problems).toEqual([])
      expect(report).toMatchObject({ outcome: 'recovered', ledger: { lost: 0 } })
      expect(detail(events, 'look-at-disks')).toBe(
        'kafka-0: intact, broker 1; kafka-1: intact, broker 2; kafka-2: intact, broker 3',
      )
      expect(detail(events, 'check-order')).toMatch(
        /kafka-2 \(broker 3\) waits until kafka-0 \(ScaledDown\), kafka-1 \(ScaledDown\) are ready/,
      )
      expect(simulation.state.statefulSets.find(({ name }) => name === 'kafka')?.ordered).toBe(true)
      expect(listViolations(simulation)).toEqual([])
      const mine = simulation.world.effects
        .filter(({ by, what }) => by === 'kdr' && ['start', 'recreate', 'look'].includes(what))
        .map(({ what, target }) => `${what} ${target}`)
      expect(mine.slice(0, 3).sort()).toEqual(['look kafka-0', 'look kafka-1', 'look kafka-2'])
      // With KRaft, the partitions allow the order 0, 1, 2.
      expect(mine.slice(3)).toEqual(
        mode === 'kraft'
          ? ['start kafka-0', 'start kafka-1', 'start kafka-2']
          : ['recreate kafka', 'start kafka-2', 'start kafka-1', 'start kafka-0', 'recreate kafka'],
      )
    })

    it('inspects every disk, although each inspection takes 14 minutes', async () => {
      const simulation = await scaled(mode)
      const { platform } = simulation.write
      const inspect: typeof platform.inspect = async (member, options, signal) => {
        await simulation.clock.sleep(minutes(14), signal)
        return platform.inspect(member, options, signal)
      }
      const { deps, events } = composeRun(simulation, {
        scenario: multiBrokerRunbook,
        write: { ...simulation.write, platform: { ...platform, inspect } },
      })
      const result = await executeRun(deps)
      expect(result, result.why).toMatchObject({ outcome: 'recovered' })
      expect(detail(events, 'look-at-disks')).toMatch(/kafka-0: intact.*kafka-1: intact.*kafka-2: intact/)
    })

    it('reaches the last step in a dry run, and changes nothing', async () => {
      const simulation = await scaled(mode)
      const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook })
      const result = await rehearse(deps)
      expect(result, result.why).toMatchObject({ outcome: 'unverified', exit: 'ok' })
      expect(events.filter((event) => event.type === 'step.started').at(-1)).toMatchObject({ step: 'check-backups' })
      expect(result.gates.map(({ effect }) => effect)).toContain('delete')
      expect(simulation.world.effects.filter(({ by }) => by === 'kdr')).toEqual([])
    })

    it('changes nothing without the required --allow flags', async () => {
      const simulation = await scaled(mode)
      for (const effects of [[], ['restart', 'change', 'stop']] as const) {
        const result = await executeRun(
          composeRun(simulation, { scenario: multiBrokerRunbook, approver: makeGrantApprover('simulated', ...effects) })
            .deps,
        )
        expect(result, result.why).toMatchObject({ exit: 'approvalMissing' })
      }
      expect(simulation.world.effects.filter(({ by, what }) => by === 'kdr' && what !== 'look')).toEqual([])
    })

    it('starts the other brokers despite a first pod that never starts, names that pod, and resumes once it is repaired', async () => {
      const simulation = await scaled(mode)
      getDisasters(simulation).spoil('kafka-0', true)
      const { deps } = composeRun(simulation, { scenario: multiBrokerRunbook, approver: createDrillApprover() })
      const first = await executeRun(deps)
      expect(first.outcome, first.why).not.toBe('recovered')
      expect(first.why).toMatch(/not back yet: broker 1: .*Failed to load SSL keystore/)
      expect(simulation.world.registered()).toContain(3)
      await simulation.clock.sleep(60_000)
      expect(simulation.world.registered()).toEqual([2, 3])
      expect(simulation.world.partitions().filter(({ leader }) => leader < 0)).toEqual([])
      getDisasters(simulation).spoil('kafka-0', false)
      const next = simulation.reboot()
      const resumed = await executeRun(
        composeRun(next, { scenario: multiBrokerRunbook, approver: createDrillApprover(), takeOver: first.run }).deps,
        first.run,
      )
      expect(resumed.outcome, resumed.why).toBe('recovered')
      expect(listViolations(next)).toEqual([])
    })

    it('starts the other brokers although a crashing first pod keeps Kubernetes from creating their pods', async () => {
      const simulation = openSimulation({ mode, set: true })
      getDisasters(simulation).spoil('kafka-0', true)
      await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
      await simulation.clock.sleep(15_000)
      await simulation.faults.inject('kill-two', {}, NO_ABORT)
      await simulation.clock.sleep(30_000)
      const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook })
      expect(diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT))).toMatchObject({
        verdict: 'multi-broker',
      })
      const first = await executeRun(deps)
      expect(detail(events, 'check-order')).toMatch(
        /kafka-2 \(broker 3\) waits until kafka-0 \(CrashLoopBackOff\), kafka-1 \(NotCreated\) are ready/,
      )
      expect(first.why).toMatch(/not back yet: broker 1: .*Failed to load SSL keystore/)
      expect(simulation.world.registered()).toEqual([2, 3])
      expect(listViolations(simulation)).toEqual([])
    })
  },
)

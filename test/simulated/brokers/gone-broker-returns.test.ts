// A broker that `--gone` names returns: during a question, or before a resume.

import { describe, expect, it } from 'vitest'
import type { RunEvent } from '../../../src/engine/events.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeGoneRun, openWithGoneBrokers } from '../gone-brokers.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const listReplicas = ({ world }: Simulation) =>
  world.partitions().flatMap(({ topic, replicas }) => (topic.name === 'orders' ? replicas.join() : []))

const listIntents = (events: readonly RunEvent[]) =>
  events.flatMap((event) => (event.type === 'step.intent' ? event.step : []))

const AS_CREATED = ['1,2,4', '2,3,5', '4,3,1']

/** Runs until the journal has the intent of this step, and returns kdr's next process. */
const killAtIntent = async (first: Simulation, gone: readonly number[], step: string): Promise<Simulation> => {
  const events = (event: RunEvent) => void (event.type === 'step.intent' && event.step === step && first.kill())
  await expect(executeRun(composeRun(first, { scenario: multiBrokerRunbook, gone, events }).deps)).rejects.toThrow()
  return first.reboot()
}

const resume = (simulation: Simulation, gone: readonly number[]) => {
  const [run = ''] = simulation.store.list()
  return executeRun(composeRun(simulation, { scenario: multiBrokerRunbook, gone, takeOver: run }).deps, run)
}

const revive = async (simulation: Simulation, broker: number) => {
  getDisasters(simulation).revive(`kafka${broker}`)
  await simulation.clock.sleep(seconds(30))
}

describe('a broker of --gone that returns', () => {
  it.each([
    ['lay-throttle', 'kraft', seconds(30)],
    ['move-replicas', 'zookeeper', seconds(30)],
    ['move-replicas', 'kraft', 0],
  ] as const)('keeps its replicas, during the question of %s (%s, %i ms before the yes)', async (at, mode, after) => {
    const simulation = await openWithGoneBrokers(mode, [4])
    const { deps, events } = composeGoneRun(simulation, [4], { at, returns: 4, after })
    const result = await executeRun(deps)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', exit: 'ok' })
    expect(listReplicas(simulation)).toEqual(AS_CREATED)
    expect(listIntents(events)).not.toContain(at)
    expect(listIntents(events).includes('lift-throttle')).toBe(at === 'move-replicas')
    expect(listViolations(simulation)).toEqual([])
  })

  it('keeps its replicas, while those of another broker move', async () => {
    const simulation = await openWithGoneBrokers('kraft', [4, 5])
    const result = await executeRun(composeGoneRun(simulation, [4, 5], { at: 'move-replicas', returns: 4 }).deps)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', exit: 'ok' })
    expect(listReplicas(simulation)).toEqual(['1,2,4', expect.stringMatching(/^2,3,[14]$/), '4,3,1'])
  })

  it('keeps its replicas in a resume that has the planned moves in its journal', async () => {
    const simulation = await killAtIntent(await openWithGoneBrokers('zookeeper', [4]), [4], 'move-replicas')
    await revive(simulation, 4)
    expect(await resume(simulation, [4])).toMatchObject({ outcome: 'recovered', exit: 'ok' })
    expect(listReplicas(simulation)).toEqual(AS_CREATED)
  })

  it('keeps the reassignment that has waited for it', async () => {
    const simulation = await openWithGoneBrokers('kraft', [])
    getDisasters(simulation).cutPower(['kafka4'])
    await simulation.write.kafka.reassign([{ topic: 'orders', partition: 1, replicas: [2, 3, 4] }], NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    const { deps, events } = composeGoneRun(simulation, [4], { at: 'cancel-moves', returns: 4, after: 0 })
    expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered', exit: 'ok' })
    expect(listIntents(events)).not.toContain('cancel-moves')
    expect(listReplicas(simulation)).toEqual(['1,2,4', '2,3,4', '4,3,1'])
  })

  it('is left out of the advised command if a new run names it', async () => {
    const simulation = await openWithGoneBrokers('kraft', [3, 5])
    const approver = makeGrantApprover('simulated')
    const { deps } = composeRun(simulation, { scenario: multiBrokerRunbook, gone: [4, 5], approver })
    expect(await executeRun(deps)).toMatchObject({
      exit: 'refused',
      hint: 'leave broker 4 out: kdr recover multi-broker --gone 5',
    })
  })
})

describe('the only broker with every record, which --gone names,', () => {
  const openWithLostLeader = async (assignment: readonly number[]) => {
    const orders = { name: 'orders', partitions: 1, assignments: [assignment], configs: { 'min.insync.replicas': '1' } }
    const simulation = openSimulation({ mode: 'kraft', brokers: 4, topics: [orders] })
    const disasters = getDisasters(simulation)
    disasters.cutPower(['kafka2'])
    await simulation.clock.sleep(seconds(30))
    const record = { key: null, value: Buffer.from('only on 3') }
    await simulation.write.kafka.append({ topic: 'orders', partition: 0 }, [record], NO_ABORT)
    disasters.unmount('kafka3')
    await revive(simulation, 2)
    return simulation
  }

  it('leads again if it starts just before the loss is approved, and no record is lost', async () => {
    const simulation = await openWithLostLeader([3, 2])
    const { deps, events } = composeGoneRun(simulation, [3], { at: 'elect-unclean', returns: 3, after: 0 })
    const ask: typeof deps.approver.ask = (...question) => {
      if (events.findLast((event) => event.type === 'gate.asked')?.step === 'elect-unclean')
        getDisasters(simulation).mount('kafka3')
      return deps.approver.ask(...question)
    }
    const result = await executeRun({ ...deps, approver: { ask } })
    expect(events).toContainEqual(expect.objectContaining({ type: 'gate.asked', step: 'elect-unclean' }))
    expect(listIntents(events)).not.toContain('elect-unclean')
    // The run has seen the disk missing, so it cannot prove that nothing is lost.
    expect(result, result.why).toMatchObject({ outcome: 'unverified' })
    expect(listReplicas(simulation)).toEqual(['3,2'])
    expect(simulation.world.lost()).toEqual([])
  })

  it('is not reported as without loss if it returns on an empty disk before a resume', async () => {
    const first = await openWithLostLeader([3])
    getDisasters(first).mount('kafka3')
    await first.faults.inject('wipe-broker', { broker: 3 }, NO_ABORT)
    getDisasters(first).cutPower(['kafka2'])
    await first.clock.sleep(seconds(30))
    const simulation = await killAtIntent(first, [3], 'start-broker')
    await revive(simulation, 3)
    const result = await resume(simulation, [3])
    expect(simulation.world.lost()).toHaveLength(1)
    expect(result).toMatchObject({ outcome: 'unverified', why: expect.stringContaining('orders-0') })
  })
})

// The question before an unclean election and the ending of its run agree, and the ending reports what happened.
import { describe, expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { Approver, RunResult } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { protectedRunbook, saveState } from '../saved-states.ts'
import type { Simulation } from '../simulation.ts'

const PARTITIONS = [0, 1].map((partition) => ({ topic: 'orders', partition }))

const listLimits = ({ gates }: RunResult) => gates.flatMap(({ details = [] }) => details.map((each) => each.maxRecords))

const recover = (simulation: Simulation, approver: Approver, resumed?: string) =>
  executeRun(composeRun(simulation, { scenario: protectedRunbook, approver }).deps, resumed)

describe.each(['zookeeper', 'kraft'] as const)('the last in-sync replica loses its disk in a %s cluster', (mode) => {
  /** `afterSave` happens between the saved state and the outage. `putBack` lets broker 3 run on its lost disk. */
  const open = async (afterSave: (simulation: Simulation) => void = () => {}) => {
    const topics = [{ name: 'orders', partitions: 2, configs: { 'min.insync.replicas': '2' } }]
    const simulation = openSimulation({ mode, topics })
    for (const at of PARTITIONS)
      await simulation.write.kafka.append(at, [{ key: null, value: Buffer.from('paid') }], NO_ABORT)
    await saveState(simulation)
    afterSave(simulation)
    const restoreDisk = getDisasters(simulation).copyDisk('kafka3')
    await simulation.faults.inject('lose-isr', {}, NO_ABORT)
    const putBack = async () => {
      restoreDisk()
      getDisasters(simulation).revive('kafka3')
      await simulation.clock.sleep(seconds(30))
    }
    return { simulation, putBack }
  }
  const replaceFolder = (index: number) => (simulation: Simulation) => {
    const { state } = simulation
    state.getLog(2, state.partition('orders', index)!).createdAt = state.now
  }
  const openUnproven = () =>
    open((simulation) => {
      for (const { partition } of PARTITIONS) replaceFolder(partition)(simulation)
    })

  it('limits the loss only of the partitions with proof, in the question and in the ending', async () => {
    const { simulation } = await open(replaceFolder(1))
    const result = await recover(simulation, createDrillApprover(true))
    expect(listLimits(result)).toEqual([0, null])
    expect(result.gates.flatMap(({ text }) => text)).toContainEqual(
      expect.stringContaining('orders-1: the other replicas may be incomplete'),
    )
    expect(result).toMatchObject({ exit: 'breached', verdict: { loss: { kind: 'unknown' } } })
    expect(result.why).toMatch(/possibly more, of orders-1: the operator accepted this loss$/)
  })

  it('ends with the limit of the election that was made, if the proof was gone by then', async () => {
    const { simulation } = await open()
    const declined = await recover(simulation, createDrillApprover())
    expect(listLimits(declined)).toEqual([0, 0])
    replaceFolder(0)(simulation)
    const result = await recover(simulation, createDrillApprover(true), declined.run)
    expect(listLimits(result)).toEqual([null, 0])
    expect(result.why).toMatch(/possibly more, of orders-0: the operator accepted this loss$/)
  })

  it('reports no loss and no acceptance if the operator declines, and the disk comes back', async () => {
    const { simulation, putBack } = await openUnproven()
    const { run } = await recover(simulation, createDrillApprover())
    await putBack()
    const result = await recover(simulation, createDrillApprover(), run)
    expect(result, result.why).toMatchObject({ exit: 'ok', lossAccepted: [], verdict: { loss: { kind: 'none' } } })
  })

  it('reports no acceptance if the disk comes back during the question', async () => {
    const { simulation, putBack } = await openUnproven()
    const result = await recover(simulation, {
      ask: async (gate, ...rest) => {
        if (gate.effect === 'lose-data') await putBack()
        return createDrillApprover(true).ask(gate, ...rest)
      },
    })
    expect(listLimits(result)).toEqual([null, null])
    expect(result, result.why).toMatchObject({ exit: 'ok', lossAccepted: [] })
  })

  it.each(['a resume', 'a new run'])('doubts the loss in %s after an election by hand', async (next) => {
    const { simulation } = await openUnproven()
    // Until it has started again, a crashed broker may still be an eligible leader replica.
    for (const node of ['kafka1', 'kafka2']) getDisasters(simulation).revive(node)
    await simulation.clock.sleep(seconds(30))
    const { run } = await recover(simulation, createDrillApprover())
    await simulation.write.kafka.electLeaders('unclean', PARTITIONS, NO_ABORT)
    const { deps } = composeRun(simulation, next === 'a resume' ? { scenario: protectedRunbook } : { broker: 3 })
    const result = await executeRun(deps, next === 'a resume' ? run : undefined)
    expect(result, result.why).toMatchObject({ exit: 'breached', lossAccepted: [] })
    expect(result.why).toContain('orders-0 got a leader without kdr')
    expect(result.why).not.toContain('accepted')
  })
})

it('asks for the election although the session of the broker with the lost disk has not ended yet', async () => {
  const simulation = openSimulation({ topics: [{ name: 'orders', partitions: 1, configs: {} }] })
  const partition = simulation.state.partition('orders', 0) ?? expect.unreachable()
  partition.isr = [partition.leader]
  await simulation.faults.inject('wipe-broker', { broker: partition.leader }, NO_ABORT)
  const result = await recover(simulation, createDrillApprover(true))
  expect(result, result.why).toMatchObject({ exit: 'breached', lossAccepted: ['orders-0'] })
})

// `kdr recover` without a scenario: when it continues with another run, and when it leaves the next step to a person.

import { expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { inspect } from '../../../src/engine/task.ts'
import { KdrError } from '../../../src/errors.ts'
import { kdr } from '../../../src/model/advice.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRealRun, makeGrantApprover, openSimulation } from '../harness.ts'
import { recoverAlone } from '../recover-alone.ts'
import type { Simulation } from '../simulation.ts'

const inject = async (simulation: Simulation, fault: Fault, broker = 2): Promise<Simulation> => {
  await simulation.beside().faults.inject(fault, { broker }, NO_ABORT)
  await simulation.beside().clock.sleep(seconds(30))
  return simulation
}
const openBroken = (fault: Fault) => inject(openSimulation({ registries: 2 }), fault)
const openTwiceBroken = async () => inject(await openBroken('stop-registry'), 'kill-broker')

const recover = async (...given: Parameters<typeof recoverAlone>) => {
  const { end, exit, attempts } = await recoverAlone(...given)
  return { end, exit, runs: attempts.map(({ request }) => (request.resume === null ? request.scenario : 'resume')) }
}

const crashRun = async (world: Simulation): Promise<string> => {
  const simulation = world.beside()
  const events = ({ type }: RunEvent) => type === 'gate.asked' && simulation.kill()
  await expect(executeRun(composeRealRun(simulation, { events }))).rejects.toThrow()
  return world.store.list()[0] ?? ''
}

it('starts no recovery run on a healthy cluster', async () => {
  expect(await recover(openSimulation())).toEqual({ end: 'healthy', exit: 'ok', runs: [] })
})

it('recovers the broker first and the Schema Registry after it', async () => {
  expect(await recover(await openTwiceBroken())).toEqual({
    end: 'healthy',
    exit: 'ok',
    runs: ['single-broker', 'schema-registry'],
  })
})

it('continues with another recovery after a second failure has stopped the first run', async () => {
  const simulation = await openBroken('kill-broker')
  let second: Promise<unknown> | undefined
  const events = ({ type }: RunEvent) => {
    if (type === 'step.acted') second ??= simulation.faults.inject('stop-zookeeper', {}, NO_ABORT)
  }
  expect(await recover(simulation, { events })).toEqual({
    end: 'healthy',
    exit: 'ok',
    runs: ['single-broker', 'zookeeper'],
  })
  await second
})

it.each([
  ['kill-broker', 'single-broker'],
  ['kill-two', 'multi-broker'],
  ['fill-disk', 'disk-full'],
  ['stop-zookeeper', 'zookeeper'],
] as const)('goes on to abort a hanging transaction that fails the verification after %s', async (fault, scenario) => {
  const hangingTransaction = { topic: 'orders', partition: 3 }
  const simulation = await inject(openSimulation({ faults: { hangingTransaction } }), fault)
  const { end, attempts } = await recoverAlone(simulation, {
    approver: createDrillApprover(true),
    failureHandler: { by: 'operator', choose: () => Promise.reject(new Error('kdr has asked what to do')) },
  })
  expect(attempts.map(({ request }) => request.scenario)).toEqual([scenario, 'partitions'])
  expect(attempts[0]?.exit).toBe('stopped')
  expect(attempts[0]?.events).toContainEqual(expect.objectContaining({ type: 'step.failed', step: 'look-for-hanging' }))
  expect([end, simulation.state.hanging.size]).toEqual(['healthy', 0])
})

it('does not start a complete-loss recovery automatically', async () => {
  expect(await recover(await openBroken('lose-everything'))).toEqual({ end: 'decision', exit: 'refused', runs: [] })
})

it('stops the series of recoveries if an --allow flag is missing', async () => {
  const approver = makeGrantApprover('simulated')
  expect(await recover(await openTwiceBroken(), { approver })).toEqual({
    end: 'run-stopped',
    exit: 'approvalMissing',
    runs: ['single-broker'],
  })
})

it('does not claim that nothing changed when the operator declines the second run', async () => {
  let runs = 0
  const result = await recover(await openTwiceBroken(), {
    events: ({ type }) => {
      if (type === 'run.started') runs += 1
    },
    approver: { ask: async () => ({ approved: runs === 1, by: 'operator', answer: runs === 1 ? 'y' : 'n' }) },
  })
  expect(result).toEqual({ end: 'run-stopped', exit: 'stopped', runs: ['single-broker', 'schema-registry'] })
})

it.each([
  ['policy', 'no-progress'],
  ['operator', 'run-stopped'],
] as const)('does not repeat a broker start that has failed (who chose to stop: %s)', async (by, end) => {
  const simulation = await openBroken('kill-broker')
  const start = () => Promise.reject(new KdrError('no start', { code: 'no-platform' }))
  const result = await recover(simulation, {
    write: { ...simulation.write, platform: { ...simulation.write.platform, start } },
    failureHandler: { by, choose: async () => ({ choice: 'stop' }) },
  })
  expect(result).toMatchObject({ end, runs: ['single-broker'] })
  expect(result.exit).not.toBe('ok')
})

it('gives up after two runs if a broker is killed after each start', async () => {
  const simulation = await openBroken('kill-broker')
  const result = await recover(simulation, {
    events: ({ type }) => type === 'step.acted' && getDisasters(simulation).cutPower(['kafka2']),
  })
  expect(result).toMatchObject({ end: 'no-progress', runs: ['single-broker', 'single-broker'] })
})

it('resumes a recovery run that has crashed', async () => {
  const simulation = await openBroken('kill-broker')
  await crashRun(simulation)
  expect(await recover(simulation)).toEqual({ end: 'healthy', exit: 'ok', runs: ['resume'] })
})

it('takes the lock of another run only with --take-over', async () => {
  const simulation = await openBroken('kill-broker')
  const takeOver = await crashRun(simulation)
  await inject(simulation, 'kill-broker', 3)
  expect(await recover(simulation)).toEqual({ end: 'decision', exit: 'refused', runs: [] })
  expect(await recover(simulation, { takeOver })).toEqual({ end: 'healthy', exit: 'ok', runs: ['multi-broker'] })
})

it('starts no run while another run works on the cluster', async () => {
  const simulation = await openBroken('kill-broker')
  const seen: unknown[] = []
  const ask = async () => {
    seen.push(await recover(simulation))
    return { approved: false, by: 'operator', answer: 'n' } as const
  }
  await recover(simulation, { approver: { ask } })
  expect(seen).toEqual([{ end: 'locked', exit: 'locked', runs: [] }])
})

it.each([
  [kdr('recover', 'quorum'), ['single-broker', 'zookeeper']],
  [kdr('recover', 'multi-broker', '--gone', 2), ['single-broker']],
  [kdr('recover', 'complete-loss'), ['single-broker']],
])(
  'follows the advice of a refused run automatically only if that advice needs no decision by the operator (case %#)',
  async (hint, runs) => {
    const refuse = inspect({
      id: 'refuse',
      title: 'Refuse',
      why: 'A test.',
      budget: { expected: 1, deadline: seconds(1) },
      resolve: async () => ({ blocked: 'no', hint }),
      summary: () => '',
    })
    const scenario = { ...singleBrokerRunbook, steps: () => [refuse] }
    expect(await recover(await openBroken('kill-broker'), { scenario })).toMatchObject({ end: 'no-progress', runs })
  },
)

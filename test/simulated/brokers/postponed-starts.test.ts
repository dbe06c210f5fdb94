// What a run says and does once the cause of a postponed or failed start has been repaired by hand.
import { expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { FailureHandler } from '../../../src/engine/interaction.ts'
import { seconds } from '../../../src/units.ts'
import { getDisasters } from '../disasters.ts'
import { AT_TERMINAL, openWithRecords, runCommand } from '../follow-next.ts'
import { breakNode } from '../hand-repairs.ts'
import { listViolations } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const RECOVER = 'recover multi-broker --if-needed'

const breakBrokers = async (readOnly: readonly string[], killed: readonly string[] = []) => {
  const simulation = await openWithRecords({ registries: 0 })
  for (const name of readOnly) breakNode(simulation, name, 'read-only-mount')
  getDisasters(simulation).cutPower(killed)
  await simulation.clock.sleep(seconds(30))
  return simulation
}

const run = async (
  simulation: Simulation,
  command: string,
  failureHandler: FailureHandler = AT_TERMINAL.failureHandler,
) => {
  const events: RunEvent[] = []
  const result = await runCommand(simulation, command.split(' '), (event) => events.push(event), {
    ...AT_TERMINAL,
    failureHandler,
  })
  return { ...result, events, settled: events.flatMap((event) => (event.type === 'step.settled' ? [event.key] : [])) }
}

it('advises a new recovery after a refusal, and a resume also starts the repaired brokers', async () => {
  const simulation = await breakBrokers(['kafka1', 'kafka2'])
  const first = await run(simulation, RECOVER)
  expect(first).toMatchObject({ outcome: 'refused', hint: expect.stringContaining('To continue: kdr recover;') })

  for (const name of ['kafka1', 'kafka2']) getDisasters(simulation).mend(name)
  const second = await run(simulation, `runs resume ${first.run}`)
  expect(second, second.why).toMatchObject({ exit: 'ok', verdict: { loss: { kind: 'none' } } })
  const [plan] = second.events.filter((event) => event.type === 'plan.made')
  expect(plan?.changes.filter(({ key }) => key.startsWith('start-broker'))).toHaveLength(2)
  expect(listViolations(simulation)).toEqual([])
})

it('starts each broker on the node that has its disk now, after a repair of swapped disks', async () => {
  const simulation = await breakBrokers(['kafka1', 'kafka2'])
  // kdr matches a stopped node to a broker by its disk.
  const swap = () => {
    const [one, other] = [getSimNode(simulation.state, 'kafka1'), getSimNode(simulation.state, 'kafka2')]
    Object.assign(one, { name: 'kafka2' })
    Object.assign(other, { name: 'kafka1' })
  }
  swap()
  const { run: id } = await run(simulation, RECOVER)
  swap()
  for (const name of ['kafka1', 'kafka2']) getDisasters(simulation).mend(name)
  const { exit, why } = await run(simulation, `runs resume ${id}`)
  expect(exit, why).toBe('ok')
  expect(listViolations(simulation)).toEqual([])
})

it('keeps the baselines of the first process, however often the starts are planned again', async () => {
  const simulation = await breakBrokers(['kafka1', 'kafka2'])
  const { run: id, settled } = await run(simulation, RECOVER)
  expect(settled).toContain('record-replicas')

  getDisasters(simulation).mend('kafka1')
  const second = await run(simulation, `runs resume ${id}`)
  expect(second.why).toMatch(/not back yet: broker 2: [^;]*read-only/)
  getDisasters(simulation).spoil('kafka2', true)
  expect((await run(simulation, `runs resume ${id}`)).hint).toMatch(/^on kafka2: undo the last change/)
  getDisasters(simulation).mend('kafka2')
  const last = await run(simulation, `runs resume ${id}`)
  expect(last, last.why).toMatchObject({ exit: 'ok', verdict: { loss: { kind: 'none' } } })
  expect([...second.settled, ...last.settled]).not.toContain('record-replicas')
})

it('keeps the earlier plan if a resume cannot plan at all', async () => {
  const simulation = await breakBrokers(['kafka1'], ['kafka2', 'kafka3'])
  const { run: id } = await run(simulation, RECOVER)
  for (const name of ['kafka2', 'kafka3']) breakNode(simulation, name, 'read-only-mount')
  await simulation.clock.sleep(seconds(30))
  expect((await run(simulation, `runs resume ${id}`)).why).toContain('no broker serves, and none may start')

  for (const name of ['kafka1', 'kafka2', 'kafka3']) getDisasters(simulation).mend(name)
  for (const name of ['kafka2', 'kafka3']) getDisasters(simulation).revive(name)
  await simulation.clock.sleep(seconds(30))
  const { events, outcome } = await run(simulation, `runs resume ${id}`)
  // What the first process saw before the start of broker 2 still counts for the loss.
  expect(events).toContainEqual(expect.objectContaining({ type: 'step.started', key: 'see-unclean[2]' }))
  expect(simulation.world.registered(), outcome).toHaveLength(3)
})

it('drops the old reason when the operator repairs the broker and lets kdr check again', async () => {
  const simulation = await breakBrokers(['kafka1'], ['kafka2'])
  const reasons: string[] = []
  const { hint, run: id } = await run(simulation, RECOVER, {
    by: 'operator',
    choose: async ({ why }) => {
      if (reasons.push(why) > 1) return { choice: 'stop' }
      getDisasters(simulation).mend('kafka1')
      return { choice: 'look' }
    },
  })
  expect(reasons).toEqual([expect.stringContaining('read-only'), 'not back yet: broker 1: it can start now'])
  expect(hint).toBe(`kdr runs resume ${id}`)
})

it('advises the repair of the quorum before that of a broker whose start has failed', async () => {
  const simulation = await breakBrokers([], ['kafka1', 'kafka2'])
  getDisasters(simulation).spoil('kafka1', true)
  const { hint } = await runCommand(simulation, RECOVER.split(' '), (event) => {
    if (event.type === 'step.acted' && event.key === 'start-broker[2]')
      getDisasters(simulation).cutPower(['zk1', 'zk2', 'zk3'])
  })
  expect(hint).toMatch(/^first run kdr recover zookeeper.*\. Then, on kafka1: undo the last change/)
})

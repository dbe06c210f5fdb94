// ZooKeeper lost its disks and was started again on new ones: it serves an empty tree, and there is a copy of the old
// one.
import { describe, expect, it } from 'vitest'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { composeRun, makeGrantApprover, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'
import { copyZooKeeperData } from '../zookeeper-copies.ts'

const touched = (simulation: Simulation) =>
  simulation.world.effects.filter(({ by, what }) => by === 'kdr' && /^(?:start|stop|place)$/.test(what))

const emptied = async () => {
  const simulation = openSimulation()
  for (let partition = 0; partition < 6; partition += 1)
    await simulation.write.kafka.append(
      { topic: 'orders', partition },
      [{ key: null, value: Buffer.from('kept') }],
      NO_ABORT,
    )
  const snapshot = await copyZooKeeperData(simulation)
  await simulation.faults.inject('lose-zookeeper', {}, NO_ABORT)
  for (const name of ['zk1', 'zk2', 'zk3']) await simulation.write.platform.start({ name, uid: null }, NO_ABORT)
  await simulation.clock.sleep(20_000)
  return { simulation, given: { scenario: quorumRunbook, snapshot } }
}

describe('a ZooKeeper ensemble that runs on empty disks', () => {
  it('is stopped and emptied before the snapshot is restored, and no broker is started meanwhile', async () => {
    const { simulation, given } = await emptied()
    const before = touched(simulation).length
    await executeRun(composeRun(simulation, given).deps)
    const acts = touched(simulation).slice(before)
    const names = ['zk1', 'zk2', 'zk3']
    expect(acts.slice(0, 11).map(({ what, target }) => `${what} ${target}`)).toEqual([
      ...names.flatMap((name) => [`stop ${name}`, `place ${name}`]),
      ...['kafka1', 'kafka2', 'kafka3'].map((name) => `stop ${name}`),
      'place zk1',
      'start zk1',
    ])
  })

  it('is left unchanged by a dry run, and by a run without approval or without --snapshot', async () => {
    const { simulation, given } = await emptied()
    const before = touched(simulation)
    const preview = await rehearse(composeRun(simulation, given).deps)
    expect(preview, preview.why ?? '').toMatchObject({ exit: 'ok' })
    const refused = await executeRun(
      composeRun(simulation, { ...given, approver: makeGrantApprover('simulated', 'restart', 'change') }).deps,
    )
    expect(refused).toMatchObject({ exit: 'approvalMissing' })
    const without = await executeRun(composeRun(simulation, { scenario: quorumRunbook }).deps)
    expect(without).toMatchObject({ exit: 'refused', hint: expect.stringContaining('--snapshot') })
    expect(touched(simulation)).toEqual(before)
  })

  it('is not changed while its data cannot be read', async () => {
    const { simulation, given } = await emptied()
    const { coordination } = simulation.ports
    if (coordination === null) throw new Error('it has ZooKeeper')
    const unread = () => Promise.reject(new Error('no answer'))
    const ports = { ...simulation.ports, coordination: { ...coordination, get: unread, children: unread } }
    const observe = createSurveyTaker(ports, {
      endpoints: simulation.endpoints,
      zookeeper: simulation.zookeeperServers,
      deadline: 6000,
    })
    const before = touched(simulation)
    const result = await executeRun(composeRun(simulation, { ...given, ports, observe }).deps)
    expect(result.exit).not.toBe('ok')
    expect(touched(simulation)).toEqual(before)
  })
})

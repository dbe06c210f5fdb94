// An ensemble that has lost every disk, restored from a copy where StatefulSets create brokers and ZooKeeper nodes:
// every stopped node would be back at once, and no pod shows the disks of nodes that do not run.
import { describe, expect, it } from 'vitest'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'
import { copyZooKeeperData } from '../zookeeper-copies.ts'

const LONG = 30_000
const lose = (simulation: Simulation) => simulation.faults.inject('lose-zookeeper', {}, NO_ABORT)
/** Disks are looked at side by side: those looks are told by name. */
const doneBy = (simulation: Simulation) => {
  const done = simulation.world.effects.flatMap(({ by, what, target }) =>
    by === 'kdr' && /^(?:scale|stop|start|look|place|recreate)$/.test(what) ? [`${what} ${target}`] : [],
  )
  const looks = done.filter((what) => what.startsWith('look')).sort()
  return done.map((what) => (what.startsWith('look') ? looks.shift() : what))
}

const write = async (simulation: Simulation, value: string): Promise<void> => {
  for (let partition = 0; partition < 6; partition += 1)
    await simulation.write.kafka.append(
      { topic: 'orders', partition },
      [{ key: null, value: Buffer.from(value) }],
      NO_ABORT,
    )
}

const setOf = async (simulation: Simulation, member: string) => {
  const found = (await simulation.ports.platform.members(NO_ABORT)).find(({ name }) => name === member)
  if (found?.workload.known !== true || found.workload.value === null) throw new Error(`no set makes ${member}`)
  return found.workload.value
}

const prepared = async (options: Parameters<typeof openSimulation>[0] = {}) => {
  const simulation = openSimulation({ set: true, ...options })
  await write(simulation, 'before')
  const snapshot = await copyZooKeeperData(simulation)
  return { simulation, given: { scenario: quorumRunbook, snapshot } }
}

const RESTORED = [
  'scale kafka',
  'stop kafka-0',
  'stop kafka-1',
  'stop kafka-2',
  'look kafka-0',
  'look kafka-1',
  'look kafka-2',
  'place zookeeper-0',
  'start zookeeper-0',
  'start zookeeper-1',
  'start zookeeper-2',
  'start kafka-0',
  'start kafka-1',
  'start kafka-2',
]

const startsOf = (simulation: Simulation) => doneBy(simulation).filter((what) => what?.startsWith('start kafka'))

/** Out of sync when the copy was taken, and back since. */
const behind = async (broker: number) => {
  const simulation = openSimulation({ set: true })
  await write(simulation, 'before')
  getDisasters(simulation).spoil(`kafka-${broker - 1}`, true)
  await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
  await simulation.clock.sleep(LONG)
  const snapshot = await copyZooKeeperData(simulation)
  await write(simulation, 'without it')
  getDisasters(simulation).spoil(`kafka-${broker - 1}`, false)
  await simulation.clock.sleep(4 * LONG)
  await lose(simulation)
  return { simulation, given: { scenario: quorumRunbook, snapshot } }
}

describe('restoring ZooKeeper from a snapshot in StatefulSets', () => {
  it('stops the brokers, inspects their disks, restores one server, starts each node in turn, and loses no record', async () => {
    const { simulation, given } = await prepared()
    await lose(simulation)
    await write(simulation, 'while nobody governs')
    const { deps, events } = composeRun(simulation, given)
    const result = await executeRun(deps)
    expect(result, result.why ?? '').toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(doneBy(simulation)).toEqual(RESTORED)
    const files = events.flatMap((event) => (event.type === 'evidence.kept' ? [event.file] : []))
    expect(files).toEqual(expect.arrayContaining(['evidence/log-ends-before.tsv', 'evidence/log-ends.tsv']))
    for (const member of ['kafka-0', 'zookeeper-0'])
      expect(await setOf(simulation, member)).toMatchObject({ first: 0, replicas: 3 })
    expect(listViolations(simulation)).toEqual([])
  })

  it('scales down a ZooKeeper server that runs on an empty disk, and inspects that disk before the restore', async () => {
    const { simulation, given } = await prepared()
    await lose(simulation)
    await simulation.write.platform.workloads?.scale(await setOf(simulation, 'zookeeper-0'), 1, NO_ABORT)
    await simulation.clock.sleep(LONG)
    const before = doneBy(simulation).length
    const result = await executeRun(composeRun(simulation, given).deps)
    expect(result, result.why ?? '').toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(doneBy(simulation).slice(before)).toEqual(
      expect.arrayContaining(['scale zookeeper', 'look zookeeper-0', 'place zookeeper-0']),
    )
    expect(listViolations(simulation)).toEqual([])
  })

  it.each([
    [1, ['start kafka-1', 'start kafka-2', 'start kafka-0']],
    [2, ['start kafka-0', 'start kafka-1', 'start kafka-2']],
  ])(
    "starts the brokers that are in the ISRs of the snapshot first, as far as the StatefulSet's ordinals allow (broker %i was out of sync)",
    async (broker, starts) => {
      const { simulation, given } = await behind(broker)
      const result = await executeRun(composeRun(simulation, given).deps)
      expect(result, result.why ?? '').toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      expect(startsOf(simulation)).toEqual(starts)
      expect(await setOf(simulation, 'kafka-0')).toMatchObject({ first: 0, replicas: 3 })
      expect(listViolations(simulation)).toEqual([])
    },
  )

  it('reaches the last step in a dry run, and changes nothing', async () => {
    const { simulation, given } = await prepared()
    await lose(simulation)
    const { deps, events } = composeRun(simulation, given)
    const result = await rehearse(deps)
    expect(result, result.why ?? '').toMatchObject({ outcome: 'unverified', exit: 'ok' })
    expect(events.filter((event) => event.type === 'step.started').at(-1)).toMatchObject({ step: 'check-backups' })
    expect(doneBy(simulation)).toEqual([])
  })

  it('changes nothing without approval: exit 4', async () => {
    const { simulation, given } = await prepared()
    await lose(simulation)
    const approver = makeGrantApprover('simulated', 'restart', 'change')
    expect(await executeRun(composeRun(simulation, { ...given, approver }).deps)).toMatchObject({
      exit: 'approvalMissing',
    })
    expect(doneBy(simulation)).toEqual([])
  })

  it('refuses a snapshot that is older than a leader election, before it stops anything', async () => {
    const { simulation, given } = await prepared()
    await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
    await simulation.clock.sleep(LONG)
    await write(simulation, 'under other leaders')
    await lose(simulation)
    const result = await executeRun(composeRun(simulation, given).deps)
    expect(result).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('leaders were elected after the snapshot'),
    })
    expect(doneBy(simulation)).toEqual([])
  })
})

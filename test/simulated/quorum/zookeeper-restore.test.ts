// An ensemble that has lost every disk, restored from a copy in the simulated world: kdr stops the brokers, compares
// their disks, and starts brokers that lack records only when another broker leads.
import { describe, expect, it } from 'vitest'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'
import { copyZooKeeperData } from '../zookeeper-copies.ts'

const LONG = 30_000
const lose = (simulation: Simulation) => simulation.faults.inject('lose-zookeeper', {}, NO_ABORT)
const acts = (simulation: Simulation) =>
  simulation.world.effects.flatMap(({ by, what, target }) =>
    by === 'kdr' && /^(?:stop|start|place)$/.test(what) ? [`${what} ${target}`] : [],
  )

const write = async (simulation: Simulation, value: string): Promise<void> => {
  for (let partition = 0; partition < 6; partition += 1)
    await simulation.write.kafka.append(
      { topic: 'orders', partition },
      [{ key: null, value: Buffer.from(value) }],
      NO_ABORT,
    )
}

const prepared = async (): Promise<{
  readonly simulation: Simulation
  readonly given: {
    readonly scenario: typeof quorumRunbook
    readonly snapshot: Awaited<ReturnType<typeof copyZooKeeperData>>
  }
}> => {
  const simulation = openSimulation()
  await write(simulation, 'before')
  const snapshot = await copyZooKeeperData(simulation)
  return { simulation, given: { scenario: quorumRunbook, snapshot } }
}

describe('restoring ZooKeeper from a snapshot', () => {
  it('stops the brokers, restores one server, starts the servers one at a time and then the brokers, and loses no record', async () => {
    const { simulation, given } = await prepared()
    await lose(simulation)
    await write(simulation, 'while nobody governs')
    const { deps, events } = composeRun(simulation, given)
    const result = await executeRun(deps)
    expect(result, result.why ?? '').toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(acts(simulation)).toEqual([
      'stop kafka1',
      'stop kafka2',
      'stop kafka3',
      'place zk1',
      'start zk1',
      'start zk2',
      'start zk3',
      'start kafka1',
      'start kafka2',
      'start kafka3',
    ])
    const files = events.flatMap((event) => (event.type === 'evidence.kept' ? [event.file] : []))
    expect(files).toEqual(expect.arrayContaining(['evidence/log-ends-before.tsv', 'evidence/log-ends.tsv']))
    expect(listViolations(simulation)).toEqual([])
  })

  it('starts the brokers that are in the ISRs of the snapshot before a broker that rejoined them after the snapshot', async () => {
    const { simulation, given } = await prepared()
    await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
    await simulation.clock.sleep(LONG)
    const later = await copyZooKeeperData(simulation, '/simulated/later')
    await write(simulation, 'without broker 1')
    await simulation.write.platform.start({ name: 'kafka1', uid: null }, NO_ABORT)
    await lose(simulation)
    const before = acts(simulation).length
    const result = await executeRun(composeRun(simulation, { ...given, snapshot: later }).deps)
    expect(result, result.why ?? '').toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(
      acts(simulation)
        .slice(before)
        .filter((what) => what.startsWith('start kafka')),
    ).toEqual(['start kafka2', 'start kafka3', 'start kafka1'])
    expect(listViolations(simulation)).toEqual([])
  })

  it('reaches the last step in a dry run, and changes nothing', async () => {
    const { simulation, given } = await prepared()
    await lose(simulation)
    const { deps, events } = composeRun(simulation, given)
    const result = await rehearse(deps)
    expect(result, result.why ?? '').toMatchObject({ outcome: 'unverified', exit: 'ok' })
    expect(events.filter((event) => event.type === 'step.started').at(-1)).toMatchObject({ step: 'check-backups' })
    expect(acts(simulation)).toEqual([])
  })

  it('changes nothing without approval: exit 4', async () => {
    const { simulation, given } = await prepared()
    await lose(simulation)
    expect(
      await executeRun(composeRun(simulation, { ...given, approver: makeGrantApprover('simulated') }).deps),
    ).toMatchObject({ exit: 'approvalMissing' })
    expect(acts(simulation)).toEqual([])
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
    expect(acts(simulation)).toEqual([])
  })

  it('refuses a snapshot that lacks a topic, before it stops anything', async () => {
    const { simulation, given } = await prepared()
    await simulation.write.probe.createTopic('__kdr_canary_later', [[1, 2, 3]], {}, NO_ABORT)
    await simulation.clock.sleep(LONG)
    await lose(simulation)
    const result = await executeRun(composeRun(simulation, given).deps)
    expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('does not have this partition') })
    expect(acts(simulation)).toEqual([])
  })

  it('refuses a snapshot of another cluster, and a snapshot that has changed since the run began', async () => {
    const { simulation, given } = await prepared()
    const other = openSimulation({ seed: 2 })
    const alien = await copyZooKeeperData(other)
    simulation.files.set('/simulated/alien', other.files.get(alien.paths[0] ?? '') ?? '')
    await lose(simulation)
    const snapshot = { ...alien, paths: ['/simulated/alien'] }
    const result = await executeRun(composeRun(simulation, { ...given, snapshot }).deps)
    expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('the snapshot is from cluster') })
    const changed = await executeRun(
      composeRun(simulation, { ...given, snapshot: { ...given.snapshot, sha256: '00' } }).deps,
    )
    expect(changed.why).toContain('has changed since this run began')
    expect(acts(simulation)).toEqual([])
  })

  it('does not use the snapshot if a ZooKeeper server still has its data', async () => {
    const { simulation, given } = await prepared()
    await simulation.faults.inject('wipe-zookeeper-majority', {}, NO_ABORT)
    expect(await executeRun(composeRun(simulation, given).deps)).toMatchObject({ outcome: 'recovered' })
    expect(acts(simulation).filter((what) => what.startsWith('place'))).toEqual([])
  })
})

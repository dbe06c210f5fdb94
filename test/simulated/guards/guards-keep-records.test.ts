// Whole runs in which only a guard stands between a start and the loss of a last copy.
import { describe, expect, it } from 'vitest'
import { killSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, makeGrantApprover, openSimulation } from '../harness.ts'
import { openOperatedSimulation } from '../operator.ts'
import type { Simulation } from '../simulation.ts'

const PACE = { poll: seconds(2), heartbeat: seconds(15) }
const makeRecords = (length: number) => Array.from({ length }, (_, at) => ({ key: null, value: Buffer.from(`${at}`) }))
const countOrdersOnDisks = ({ world }: Simulation): number =>
  world.acknowledged().filter(({ topic, copies }) => topic === 'orders' && copies > 0).length

describe.each(['kraft', 'zookeeper'] as const)('three brokers that can only start together (%s)', (mode) => {
  it.each([
    { alone: 2, last: 3, force: [] },
    { alone: 2, last: 3, force: ['G2'] },
    { alone: 3, last: 2, force: ['G2'] },
  ])(
    'keep a last copy if broker $alone has lost an unreplicated partition, with --force $force',
    async ({ alone, last, force }) => {
      const configs = { 'min.insync.replicas': '1' }
      const topics = [
        { name: 'orders', partitions: 1, assignments: [[last, 1, alone]], configs },
        { name: 'scratch', partitions: 1, assignments: [[alone]], configs },
      ]
      const held = new Map([1, 2, 3].map((id) => [`kafka${id}`, 'together'] as const))
      const simulation = openOperatedSimulation(
        { pause: { run: null, isConfirmed: true }, held },
        { mode, topics, brokers: 4 },
      )
      const { state, clock, write } = simulation
      for (const { name } of topics) await write.kafka.append({ topic: name, partition: 0 }, makeRecords(20), NO_ABORT)
      await clock.sleep(seconds(10))
      // Broker 1 leaves the ISR first, and is the only one to keep its disk.
      for (const id of [1, alone, last]) {
        const node = state.broker(id) ?? expect.unreachable()
        killSimNode(state, node)
        if (id !== 1) {
          state.disks.delete(id)
          node.disk = 'blank'
        }
        await clock.sleep(seconds(25))
      }

      const approver = createDrillApprover(true)
      const result = await executeRun(
        composeRun(simulation, { scenario: multiBrokerRunbook, force, approver, pace: PACE }).deps,
      )
      await clock.sleep(seconds(60))
      expect(countOrdersOnDisks(simulation)).toBe(20)
      expect(result).toMatchObject({ why: expect.stringMatching(/blank-disk refuses.*orders-0/), lossAccepted: [] })
      expect(String(result.hint)).not.toContain('--force=blank-disk continues')
    },
  )
})

it.each([0, 1, 2, 3])(
  'keeps every record of three combined nodes after a power cut, with %i disks unread',
  async (count) => {
    const topics = [{ name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }]
    const simulation = openSimulation({ mode: 'kraft', combined: 3, topics })
    const partitions = [0, 1, 2].map((partition) => ({ topic: 'orders', partition }))
    for (const each of partitions) await simulation.write.kafka.append(each, makeRecords(10), NO_ABORT)
    await simulation.clock.sleep(seconds(1))
    const names = ['kafka1', 'kafka2', 'kafka3']
    getDisasters(simulation).cutPower()
    // Each node keeps the only whole log of one partition.
    for (const each of partitions)
      for (const name of names)
        if (name !== names[each.partition]) getDisasters(simulation).damageFolder(name, each, 'shortened')

    const { platform } = simulation.ports
    const replicas: typeof platform.replicas = async (name, signal) => {
      if (names.indexOf(name) < count) throw new KdrError('Input/output error', { code: 'data-unreachable' })
      return platform.replicas(name, signal)
    }
    const ports = { ...simulation.ports, platform: { ...platform, replicas } }
    const approver = makeGrantApprover('simulated', 'restart', 'change', 'stop', 'delete')
    const { why } = await executeRun(
      composeRun(simulation, { scenario: quorumRunbook, ports, approver, pace: PACE }).deps,
    )
    expect(countOrdersOnDisks(simulation)).toBe(30)
    expect(why.includes('unclean-election refuses')).toBe(count > 0)
  },
)

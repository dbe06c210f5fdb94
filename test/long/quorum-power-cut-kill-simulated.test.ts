// kill -9 of kdr around every effect of a recovery that holds brokers, copies replicas and elects them, simulated.
import { createDrillApprover } from '../../src/engine/approval.ts'
import { seconds } from '../../src/units.ts'
import { quorumRunbook } from '../helpers/runbooks.ts'
import { getDisasters } from '../simulated/disasters.ts'
import { findEffectsWithoutIntent, openSimulation } from '../simulated/harness.ts'
import { describeKills, type KillCase } from '../simulated/kill-and-resume.ts'
import type { SimulationOptions } from '../simulated/simulation.ts'

const RECORDS = ['a', 'b', 'c'].map((value) => ({ key: null, value: Buffer.from(value) }))

const toKillCase = (options: Partial<SimulationOptions>): KillCase => ({
  name: `a power cut, ${JSON.stringify(options)}`,
  // After a power cut, nothing proves that the longest log has every record. `invariants` checks that it has.
  given: { scenario: quorumRunbook, approver: createDrillApprover(true) },
  outcome: 'unverified',
  broken: async () => {
    const simulation = openSimulation({ ...options, topics: [{ name: 'orders', partitions: 8 }] })
    for (const { index } of simulation.world.partitions())
      await simulation.write.kafka.append({ topic: 'orders', partition: index }, RECORDS, new AbortController().signal)
    await simulation.clock.sleep(seconds(1))
    getDisasters(simulation).blackout()
    if (options.mode === 'kraft') getDisasters(simulation).revive('kafka1')
    await simulation.clock.sleep(seconds(10))
    return simulation
  },
  same: ({ world }) => world.partitions().map(({ replicas, isr }) => [replicas, isr.length]),
  invariants: (simulation) => [
    ...findEffectsWithoutIntent(simulation),
    ...simulation.world.lost().map(({ partition, offset }) => `record ${offset} of orders-${partition} is gone`),
  ],
})

describeKills(([{ mode: 'zookeeper' }, { mode: 'kraft' }, { mode: 'kraft', combined: 3 }] as const).map(toKillCase))

// Brokers that die during a restore. The restore has the cluster's lock, so it must end before they can be recovered.

import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { minutes } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { useCommandLine } from '../command-line.ts'
import { openSimulation } from '../harness.ts'
import { checkOutage, type OutageCase } from '../restore-outages.ts'
import { backUpSimulation, composeRestore, openSourceCluster } from '../restore-setup.ts'

it('gives up a restore within minutes if the brokers die right after the last record was written', async () => {
  const store = createMemoryStore()
  const name = await backUpSimulation(await openSourceCluster(), store)
  const target = openSimulation({ topics: [] })
  const { deps, events } = composeRestore(target, store, { name })
  const running = [1, 2, 3]
  const observe: typeof deps.observe = async (...args) => {
    if (events.some((event) => event.type === 'step.acted' && event.step === 'load-data'))
      for (const broker of running.splice(0)) await target.faults.inject('kill-broker', { broker }, NO_ABORT)
    return deps.observe(...args)
  }
  expect(await executeRun({ ...deps, observe })).toMatchObject({
    why: expect.stringContaining('the restore cannot go on: kafka1 is stopped'),
    hint: expect.stringMatching(/^kdr recover multi-broker/),
  })
  expect(target.clock.monotonic()).toBeLessThan(minutes(3))
})

const openCommandLine = useCommandLine()

it.each<OutageCase>([
  { restore: 'rebuild', mode: 'kraft', fault: 'kill-broker', at: 'producer', follow: 'run' },
  { restore: 'rebuild', mode: 'zookeeper', fault: 'power-cut', at: 'producer', follow: 'recover' },
  { restore: 'backup', mode: 'kraft', fault: 'power-cut', at: 'producer', follow: 'diagnose' },
])('finishes a restore ($restore) after $fault, by the advice of $follow', (given) =>
  checkOutage(openCommandLine(), given),
)

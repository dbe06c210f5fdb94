// The journals in which 0.11.0 moved the leaderships off the slow broker 2. It recorded them on its simulated cluster,
// as the user operator@laptop. The recorded writes leave out those of the canary.
//
// - moved: broker 2 gave up both of its leaderships.
// - kept: it kept `strict-1`, which needs it for its min ISR.
import { join } from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { readTemporaryChanges } from '../../src/engine/left-changes/journal.ts'
import { diagnoseAndAdvise } from '../../src/operations/diagnose/advise.ts'
import { readRunSummary } from '../../src/report/history.ts'
import { createMemoryStore } from '../helpers/memory-store.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { openPorts, operate } from '../simulated/operations.ts'
import { openSlowBroker } from './cases-0.11.0.ts'
import { readRecordedCuts } from './recorded-runs.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const { folder, remove } = unpackReleasedSamples('0.11.0-unfinished')
afterAll(remove)

const CUTS = ['step.settled find-slow', 'reassign in leave-slow-broker', 'electLeaders in leave-slow-broker']
const RUNS = {
  moved: readRecordedCuts(join(folder, 'slow-broker/moved'), CUTS),
  kept: readRecordedCuts(join(folder, 'slow-broker/kept'), []),
}

const MOVED = [1, 4].map((partition) => ({ topic: 'orders', partition, replicas: [2, 3, 1], temporary: [3, 1, 2] }))
const LEFT = [{ kind: 'moved-leaders', items: MOVED }]

const replayUntil = async (id: keyof typeof RUNS, cut = RUNS[id].end) => {
  const { simulation, deps } = await openSlowBroker(id)
  const incident = { deps: deps as RunDeps<unknown>, clusters: [simulation.state], backups: createMemoryStore() }
  return { simulation, deps: { ...deps, store: await RUNS[id].replay(incident, cut) } }
}

it.each([
  ['moved', { outcome: 'recovered', verdict: { cause: null, left: LEFT } }],
  [
    'kept',
    {
      outcome: 'unverified',
      verdict: { cause: 'slow-writes', left: LEFT, followUps: [{ kind: 'repair-slow-broker' }] },
    },
  ],
] as const)('reads how the run %s has ended, and which leaderships it has moved', async (id, finished) => {
  const summary = readRunSummary((await replayUntil(id)).deps.store, RUNS[id].run)
  const started = { kdrVersion: '0.11.0+source', scenario: 'partitions', options: { broker: 2 } }
  expect(summary).toMatchObject({ broken: null, torn: false, started, finished })
  expect(readTemporaryChanges(summary.lines)).toMatchObject(LEFT)
})

it('shows the moved leaderships in a diagnosis, until the operator has given them back', async () => {
  const { simulation, deps } = await replayUntil('moved')
  // With the simulation's own ports, broker 2 is fast again.
  const ports = openPorts({ ...deps, ports: simulation.ports })
  const diagnose = async () => diagnoseAndAdvise({ world: await ports.openWorld('read'), signal: NO_ABORT }, ports)

  const { left } = await diagnose()
  expect(left).toMatchObject([{ ...LEFT[0], run: RUNS.moved.run, state: 'present' }])
  expect(left?.[0]?.command).toContain('{"topic":"orders","partition":4,"replicas":[2,3,1]}')

  await simulation.write.kafka.reassign(MOVED, NO_ABORT)
  expect((await diagnose()).left).toEqual([])
})

describe.each(RUNS.moved.cuts)('a repair that was killed after line $lines ($name)', (cut) => {
  const resumeRepair = async () => {
    const { simulation, deps } = await replayUntil('moved', cut)
    return { simulation, result: await operate(deps, RUNS.moved.run) }
  }

  it('leaves the slow broker no leadership when it is resumed', async () => {
    const { simulation, result } = await resumeRepair()
    expect(result.exit, result.why).toBe('ok')
    const rows = [...(await simulation.ports.kafka.metadata(NO_ABORT)).partitions.rows()]
    expect(rows.filter(({ leader, replicas }) => leader === 2 || replicas[0] === 2)).toEqual([])
  })

  it('still knows the old order of the replicas', async () => {
    expect((await resumeRepair()).result.verdict.left).toMatchObject(LEFT)
  })
})

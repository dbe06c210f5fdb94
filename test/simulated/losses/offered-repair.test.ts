// After a loss, kdr recover without a scenario goes on to offer kdr recover offsets --after-loss.
import { expect, it } from 'vitest'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { seconds } from '../../../src/units.ts'
import { useCommandLine } from '../command-line.ts'
import { getDisasters } from '../disasters.ts'
import { recoverAlone } from '../recover-alone.ts'
import type { Simulation } from '../simulation.ts'
import { AT, commit, KEEPS_GROUPS, kill, openLoss, write } from './cut-log-setup.ts'

const openCommandLine = useCommandLine()

const readOffset = ({ state }: Pick<Simulation, 'state'>, group = 'billing') =>
  Number(state.groups.get(group)?.offsets.get('orders-0')?.offset)

const recover = async (simulation: Simulation, approver = createDrillApprover(true)) => {
  const { end, exit, loss, attempts } = await recoverAlone(simulation, { approver })
  const offers = attempts.filter(({ request }) => request.isAfterLoss).map((each) => each.exit)
  return { end, exit, lost: loss?.records, offers, offset: readOffset(simulation) }
}

it('sets a stopped group back to the cut, and still reports the loss', async () => {
  const simulation = await openLoss('a deleted folder')
  expect(await recover(simulation)).toEqual({ end: 'healthy', exit: 'breached', lost: 10, offers: ['ok'], offset: 10 })
  expect(readOffset(simulation, 'reports')).toBe(2)
})

it('asks once, and ends as before if the operator says no', async () => {
  expect(await recover(await openLoss('a deleted folder'), KEEPS_GROUPS)).toEqual({
    ...{ end: 'healthy', exit: 'breached', lost: 10 },
    ...{ offers: ['declined'], offset: 20 },
  })
})

it('leaves a group alone whose consumers run', async () => {
  const simulation = await openLoss('a deleted folder')
  commit(simulation, 'billing', 20, { isRunning: true })
  expect(await recover(simulation)).toMatchObject({ exit: 'breached', offers: ['refused'], offset: 20 })
})

it('makes no offer if no group had read the lost records', async () => {
  const simulation = await openLoss('a deleted folder')
  commit(simulation, 'billing', 5)
  expect(await recover(simulation)).toMatchObject({ exit: 'breached', offers: [], offset: 5 })
})

it('shows the offer on the command line as a second run, before the one ending', async () => {
  const { deploy, kdr } = openCommandLine()
  const configs = { 'min.insync.replicas': '1' }
  const life = deploy({
    mode: 'kraft',
    topics: [
      { name: 'orders', partitions: 1, assignments: [[1, 2]], configs },
      { name: '__consumer_offsets', partitions: 1, assignments: [[3]], configs },
    ],
  })
  const simulation = { ...life, clock: life.ports.clock } as unknown as Simulation
  await write(simulation, 10)
  await kill(simulation, 2)
  await write(simulation, 10)
  commit(simulation, 'billing', 20)
  await simulation.clock.sleep(seconds(70))
  await kill(simulation, 1)
  getDisasters(simulation).damageFolder('kafka1', AT, 'missing')

  const { code, text } = await kdr('recover --allow restart,change,lose-data --accept-loss orders:0 --confirm prod')
  expect(code, text).toBe(9)
  expect(text).toMatch(/Running: kdr recover offsets --after-loss.*billing: orders-0 10 \(was 20\).*after 2 runs/)
  expect(text.match(/Next:/g)?.length ?? 0).toBeLessThan(2)
  expect(readOffset(life)).toBe(10)
})

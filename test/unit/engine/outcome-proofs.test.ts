// A resumed run keeps the time of its first proof, unless the cluster broke again. The report tells the same time.
import { describe, expect, it } from 'vitest'
import { readJournal } from '../../../src/engine/journal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { Task } from '../../../src/engine/task.ts'
import { isLineType } from '../../../src/report/journal-summary.ts'
import { buildIncidentReport } from '../../../src/report/report.ts'
import { hours, parseInstant } from '../../../src/units.ts'
import {
  createRoom,
  type LampRoom,
  type LampRunOptions,
  makeLampRunbook,
  prepareLampRun,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'

const DAY = hours(24)
const declining = (...lamps: readonly string[]): LampRunOptions => ({
  answer: ({ text }) => !lamps.some((lamp) => text.join().includes(lamp)),
})
const RETRY: LampRunOptions = { choices: [{ choice: 'retry' }] }

/**
 * The hall is proven lit, and the operator leaves the porch for the next day. The torch is a probe, the candle is
 * optional.
 */
const untilTomorrow = async (hall = 'off') => {
  const room = createRoom('hall', 'candle', 'torch', 'porch')
  room.lamps.set('hall', hall)
  const parts = [
    { ...switchOn(room, 'hall'), recheckOnResume: true } as Task,
    { ...switchOn(room, 'candle'), optional: true } as Task,
    switchOn(room, 'torch', { effect: 'probe' }),
    verifyLight('hall'),
    switchOn(room, 'porch'),
  ]
  const scenario = { ...makeLampRunbook(...parts), objectives: { rto: 8000, rpoRecords: 0 } }
  let at = prepareLampRun(room, scenario, declining('candle', 'porch'))
  const { run, why } = await executeRun(at.deps)
  expect(why).toContain('declined: Switch porch on')
  await at.simulation.clock.sleep(DAY)
  const resume = (direction: LampRunOptions = {}) => {
    at = prepareLampRun(room, scenario, { ...direction, simulation: at.simulation.reboot() })
    return executeRun(at.deps, run)
  }
  const report = () => {
    const reading = readJournal(at.simulation.store.find(run))
    const finished = reading.lines.findLast(isLineType('run.finished')) ?? null
    return buildIncidentReport({
      ...reading,
      run,
      finished,
      unreadable: null,
      detected: null,
      earlier: null,
      next: null,
    })
  }
  return { here: room, resume, report }
}

const failOnce = (room: LampRoom, lamp: string): void => {
  room.lamps.set(lamp, 'off')
  room.hooks.before = (switched) => {
    if (switched !== lamp) return
    room.hooks = {}
    throw new Error(`the ${lamp} does not light`)
  }
}

describe.each([
  ['a step that is rechecked on resume acts again', 'off', (room: LampRoom) => room.lamps.set('hall', 'off')],
  ['a step that earlier had nothing to do makes a change', 'on', (room: LampRoom) => room.lamps.set('hall', 'off')],
  ['a test write fails', 'off', (room: LampRoom) => failOnce(room, 'torch')],
])('the recovery time, if %s after a resume', (_, hall, breakAgain) => {
  it('is counted until the cluster is verified again', async () => {
    const { here: room, resume } = await untilTomorrow(hall)
    breakAgain(room)
    const result = await resume(RETRY)
    expect(result).toMatchObject({ outcome: 'recovered', exit: 'breached' })
    expect(result.rtoSeconds).toBeGreaterThan(DAY / 1000)
  })

  it('is counted until the cluster is verified again, even if that needs another resume', async () => {
    const { here: room, resume } = await untilTomorrow(hall)
    breakAgain(room)
    expect((await resume(declining('porch'))).outcome).not.toBe('recovered')
    expect(await resume()).toMatchObject({ outcome: 'recovered', exit: 'breached' })
  })
})

it('the recovery time ends at the first successful verification, even if optional changes, test writes or a failed change follow it', async () => {
  const { here: room, resume } = await untilTomorrow()
  room.lamps.set('torch', 'off')
  failOnce(room, 'porch')
  expect((await resume()).outcome).not.toBe('recovered')
  expect(await resume()).toMatchObject({ outcome: 'recovered', exit: 'ok' })
  expect(room.switched).toEqual(['hall', 'torch', 'candle', 'torch', 'porch'])
})

it.each(['on', 'off'])(
  "the report gives the end of the recovery time as the time of resolution, if the test's simulated resource is %s when the run is resumed a day later",
  async (hall) => {
    const { here: room, resume, report } = await untilTomorrow()
    room.lamps.set('hall', hall)
    const { rtoSeconds } = await resume()
    const { startedAt, resolvedAt } = report()
    expect((parseInstant(resolvedAt ?? '') - parseInstant(startedAt ?? '')) / 1000).toBeCloseTo(rtoSeconds ?? -1, 1)
  },
)

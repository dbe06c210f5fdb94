// A resumed run keeps the time of its first proof, unless the cluster broke again. The report tells the same time.
import { describe, expect, it } from 'vitest'
import { readJournal } from '../../../src/engine/journal.ts'
import { resumeRun, startRun } from '../../../src/engine/runner.ts'
import type { Step } from '../../../src/engine/step.ts'
import { isA } from '../../../src/report/lines.ts'
import { reportOf } from '../../../src/report/report.ts'
import { hours, parseInstant } from '../../../src/units.ts'
import { type Direction, type Room, room, scenarioOf, stage, switchOn, verifyLight } from '../../helpers/lamps.ts'

const DAY = hours(24)
const declining = (...lamps: readonly string[]): Direction => ({ answer: ({ text }) => !lamps.some((lamp) => text.join().includes(lamp)) })
const RETRY: Direction = { choices: [{ choice: 'retry' }] }

/** The hall is proven lit, and the operator leaves the porch for the next day. The torch is a probe, the candle is optional. */
const untilTomorrow = async (hall = 'off') => {
  const here = room('hall', 'candle', 'torch', 'porch')
  here.lamps.set('hall', hall)
  const parts = [
    { ...switchOn(here, 'hall'), lasting: true } as Step,
    { ...switchOn(here, 'candle'), optional: true } as Step,
    switchOn(here, 'torch', { effect: 'probe' }),
    verifyLight('hall'),
    switchOn(here, 'porch'),
  ]
  const scenario = { ...scenarioOf(...parts), objectives: { rto: 8000, rpoRecords: 0 } }
  let at = stage(here, scenario, declining('candle', 'porch'))
  const { run, why } = await startRun(at.deps)
  expect(why).toContain('declined: Switch porch on')
  await at.simulation.clock.sleep(DAY)
  const resume = (direction: Direction = {}) => {
    at = stage(here, scenario, { ...direction, simulation: at.simulation.reboot() })
    return resumeRun(at.deps, run)
  }
  const report = () => {
    const reading = readJournal(at.simulation.store.find(run))
    const finished = reading.lines.findLast(isA('run.finished')) ?? null
    return reportOf({ ...reading, run, finished, unreadable: null, detected: null, earlier: null, next: null })
  }
  return { here, resume, report }
}

const failOnce = (here: Room, lamp: string): void => {
  here.lamps.set(lamp, 'off')
  here.acts.before = (switched) => {
    if (switched !== lamp) return
    here.acts = {}
    throw new Error(`the ${lamp} does not light`)
  }
}

describe.each([
  ['a lasting step acts again', 'off', (here: Room) => here.lamps.set('hall', 'off')],
  ['a step acts that had nothing to do', 'on', (here: Room) => here.lamps.set('hall', 'off')],
  ['a probe fails', 'off', (here: Room) => failOnce(here, 'torch')],
])('when %s after a resume', (_, hall, breakAgain) => {
  it('counts until the new proof', async () => {
    const { here, resume } = await untilTomorrow(hall)
    breakAgain(here)
    const result = await resume(RETRY)
    expect(result).toMatchObject({ outcome: 'recovered', exit: 'breached' })
    expect(result.rtoSeconds).toBeGreaterThan(DAY / 1000)
  })

  it('does so in the next resume, too', async () => {
    const { here, resume } = await untilTomorrow(hall)
    breakAgain(here)
    expect((await resume(declining('porch'))).outcome).not.toBe('recovered')
    expect(await resume()).toMatchObject({ outcome: 'recovered', exit: 'breached' })
  })
})

it('keeps the first proof through an optional change, a probe that passes, and a change that fails after the proof', async () => {
  const { here, resume } = await untilTomorrow()
  here.lamps.set('torch', 'off')
  failOnce(here, 'porch')
  expect((await resume()).outcome).not.toBe('recovered')
  expect(await resume()).toMatchObject({ outcome: 'recovered', exit: 'ok' })
  expect(here.thrown).toEqual(['hall', 'torch', 'candle', 'torch', 'porch'])
})

it.each(['on', 'off'])('reports the proof that the recovery time counts to, if the hall is %s the next day', async (hall) => {
  const { here, resume, report } = await untilTomorrow()
  here.lamps.set('hall', hall)
  const { rtoSeconds } = await resume()
  const { startedAt, resolvedAt } = report()
  expect((parseInstant(resolvedAt ?? '') - parseInstant(startedAt ?? '')) / 1000).toBeCloseTo(rtoSeconds ?? -1, 1)
})

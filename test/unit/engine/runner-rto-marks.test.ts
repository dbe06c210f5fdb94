// How much of the time target is used is told by itself: while a step waits, once for each mark, through resumes.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import {
  createRoom,
  type LampRoom,
  type LampRun,
  makeLampRunbook,
  prepareLampRun,
  readRunJournal,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'

const slow = (rto: number) => ({
  ...makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall')),
  objectives: { rto, rpoRecords: 0 },
})
let room: LampRoom = createRoom('hall')

/** The lamp is warm this long after its switch was thrown. */
const warmingFor = (length: number, at: () => LampRun): void => {
  room.hooks.instead = (lamp) => {
    room.lamps.set(lamp, 'warming')
    void at()
      .simulation.clock.sleep(length)
      .then(
        () => room.lamps.set(lamp, 'on'),
        () => {},
      )
  }
}

const marksIn = (at: LampRun, run: string): readonly number[] =>
  readRunJournal(at, run).flatMap((line) => (line.type === 'rto.used' ? [line.percent] : []))

it('a slow recovery warns at 50, 80 and 100 % of the RTO, still finishes, and exits with 9', async () => {
  room = createRoom('hall')
  const at: LampRun = prepareLampRun(room, slow(8000))
  warmingFor(9000, () => at)
  const result = await executeRun(at.deps)
  expect(result).toMatchObject({ outcome: 'recovered', exit: 'breached' })
  expect(at.events.filter(({ type }) => type === 'rto.used')).toMatchObject([
    { percent: 50, elapsedSeconds: 4, rtoTargetSeconds: 8 },
    { percent: 80, elapsedSeconds: 6.4 },
    { percent: 100, elapsedSeconds: 8 },
  ])
  expect(marksIn(at, result.run)).toEqual([50, 80, 100])
})

const twiceProven = () => {
  const data = { ...verifyLight('hall'), id: 'verify-data' } as ReturnType<typeof verifyLight>
  return {
    ...makeLampRunbook(data, switchOn(room, 'porch'), verifyLight('porch')),
    objectives: { rto: 8000, rpoRecords: 0 },
  }
}

it('the recovery time continues past an intermediate verification, until the final verification', async () => {
  room = createRoom('hall', 'porch')
  room.lamps.set('hall', 'on')
  const at: LampRun = prepareLampRun(room, twiceProven())
  warmingFor(9000, () => at)
  const result = await executeRun(at.deps)
  expect(result).toMatchObject({ outcome: 'recovered', exit: 'breached' })
  expect(marksIn(at, result.run)).toEqual([50, 80, 100])
})

it('a run that fails after an intermediate verification reports no recovery time', async () => {
  room = createRoom('hall', 'porch')
  room.lamps.set('hall', 'on')
  room.hooks.instead = () => {}
  expect(await executeRun(prepareLampRun(room, twiceProven()).deps)).toMatchObject({
    outcome: 'failed',
    rtoSeconds: null,
  })
})

it('a run gives no more RTO warnings once the recovery has been verified', async () => {
  room = createRoom('hall')
  const at: LampRun = prepareLampRun(room, slow(8000))
  const { run } = await executeRun(at.deps)
  await at.simulation.clock.sleep(20_000)
  expect(marksIn(at, run)).toEqual([])
})

it('a resumed run gives the remaining RTO warnings, and does not repeat those from before the crash', async () => {
  room = createRoom('hall')
  const first: LampRun = prepareLampRun(room, slow(8000))
  warmingFor(60_000, () => first)
  // Lines: run.started, gate.asked, gate.answered, step.intent, step.acted, rto.used.
  first.simulation.crashAfterLine(7)
  await expect(executeRun(first.deps)).rejects.toThrow('killed')
  const again = prepareLampRun(room, slow(8000), { simulation: first.simulation.reboot() })
  const [run = ''] = again.simulation.store.list()
  expect(marksIn(again, run)).toEqual([50])
  await again.simulation.clock.sleep(3000)
  room.lamps.set('hall', 'on')
  expect(await executeRun(again.deps, run)).toMatchObject({ outcome: 'recovered' })
  expect(marksIn(again, run)).toEqual([50, 80])
})

it('the recovery time does not grow if a verified run is resumed twice, a day later, and repeats its verifications', async () => {
  room = createRoom('hall', 'porch', 'stairs')
  const data = { ...verifyLight('hall'), id: 'verify-data' } as ReturnType<typeof verifyLight>
  const parts = [switchOn(room, 'hall'), data, switchOn(room, 'porch'), verifyLight('porch'), switchOn(room, 'stairs')]
  const scenario = { ...makeLampRunbook(...parts), objectives: { rto: 8000, rpoRecords: 0 } }
  const notTheStairs = ({ text }: { text: readonly string[] }) => !text.join().includes('stairs')
  let at: LampRun = prepareLampRun(room, scenario, { answer: notTheStairs })
  const { run } = await executeRun(at.deps)
  at = prepareLampRun(room, scenario, { simulation: at.simulation.reboot(), answer: notTheStairs })
  await at.simulation.clock.sleep(86_400_000)
  expect(await executeRun(at.deps, run)).toMatchObject({ outcome: 'stopped' })
  at = prepareLampRun(room, scenario, { simulation: at.simulation.reboot() })
  const result = await executeRun(at.deps, run)
  expect(result).toMatchObject({ outcome: 'recovered', exit: 'ok' })
  expect(result.rtoSeconds).toBeLessThan(8)
})

/** The hall is proven lit, and the operator leaves the porch for the next day. */
const untilTomorrow = async (choices: NonNullable<Parameters<typeof prepareLampRun>[2]>['choices'] = []) => {
  room = createRoom('hall', 'porch')
  const scenario = {
    ...makeLampRunbook(switchOn(room, 'hall'), verifyLight('hall'), switchOn(room, 'porch')),
    objectives: { rto: 8000, rpoRecords: 0 },
  }
  const first: LampRun = prepareLampRun(room, scenario, { answer: ({ text }) => !text.join().includes('porch') })
  const { run, outcome } = await executeRun(first.deps)
  expect(outcome).toBe('stopped')
  const again = prepareLampRun(room, scenario, { simulation: first.simulation.reboot(), choices })
  await again.simulation.clock.sleep(86_400_000)
  return { again, run }
}

it('the recovery time ends when the cluster is verified, even if the remaining steps are resumed a day later', async () => {
  const { again, run } = await untilTomorrow()
  const result = await executeRun(again.deps, run)
  expect(result).toMatchObject({ outcome: 'recovered', exit: 'ok' })
  expect(result.rtoSeconds).toBeLessThan(8)
  expect(marksIn(again, run)).toEqual([])
})

it('the recovery time extends to the next successful verification if a resumed run finds the verified cluster broken again', async () => {
  const { again, run } = await untilTomorrow([{ choice: 'retry' }])
  room.lamps.set('hall', 'off')
  void again.simulation.clock.sleep(7000).then(() => room.lamps.set('hall', 'on'))
  const result = await executeRun(again.deps, run)
  expect(result).toMatchObject({ outcome: 'recovered', exit: 'breached' })
  expect(result.rtoSeconds).toBeGreaterThan(86_400)
  expect(marksIn(again, run)).toEqual([50, 80, 100])
})

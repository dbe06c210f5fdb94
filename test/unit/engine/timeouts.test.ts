// How long the engine waits: as long as what it waits for gets nearer, and no longer than that.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import type { TaskProgress } from '../../../src/engine/task.ts'
import { waitUntilDone } from '../../../src/engine/wait.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import type { Survey } from '../../../src/model/survey.ts'
import type { WriteWorld } from '../../../src/ports/world.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { createRoom, makeLampRunbook, prepareLampRun, switchOn, verifyLight } from '../../helpers/lamps.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { createSimulation } from '../../simulated/simulation.ts'

/**
 * Waits with a deadline of 10 minutes; `at` tells the progress of each minute. Returns how it ended, and after how many
 * minutes.
 */
const waited = async (at: (minute: number) => TaskProgress) => {
  const { clock } = createSimulation({ seed: 7, mode: 'kraft' })
  const limits: number[] = []
  const minute = () => Math.round(clock.monotonic() / minutes(1))
  const result = await waitUntilDone({
    clock,
    deadline: minutes(10),
    poll: minutes(1),
    heartbeat: minutes(1),
    fullSurvey: async () => ({}) as Survey,
    done: () => spellCommands(at(minute())),
    show: (_, __, ___, limit) => void limits.push(limit / minutes(1)),
    signal: NO_ABORT,
  })
  return { result, after: minute(), limits }
}
const under = (change: Partial<TaskProgress>): TaskProgress => ({ state: 'under-way', detail: 'copying', ...change })
const counted = (done: number, total = 100): Partial<TaskProgress> => ({ measure: { done, total, unit: 'partitions' } })

describe('a step that waits', () => {
  it('continues past its deadline as long as a count or an activity shows progress', async () => {
    const done: TaskProgress = { state: 'done', detail: 'copied' }
    for (const change of [
      (minute: number) => counted(Math.floor(minute / 9)),
      (minute: number) => ({ ...counted(0), left: 1000 - Math.floor(minute / 9) }),
      (minute: number) => ({ activity: `segment ${Math.floor(minute / 9)}` }),
    ])
      expect(await waited((minute) => (minute < 300 ? under(change(minute)) : done))).toMatchObject({
        result: { result: 'done' },
        after: 300,
      })
  })

  it('times out if there is no progress for the length of its deadline, and says so', async () => {
    const { result, after, limits } = await waited((minute) => under(counted(Math.min(minute, 45))))
    expect(result).toMatchObject({ result: 'deadline', why: expect.stringMatching(/^no progress for 10 min/) })
    expect(after).toBe(55)
    expect([limits[0], limits.at(-1)]).toEqual([10, 55])
  })

  it('does not count a number that only goes back and forth as progress', async () => {
    expect(await waited((minute) => under({ ...counted(50 - (minute % 2)), left: 7 + (minute % 3) }))).toMatchObject({
      after: 10,
    })
  })

  it('does not count an activity that starts over as progress', async () => {
    expect(await waited((minute) => under({ activity: `log ${Math.min(minute, 99) % 4}` }))).toMatchObject({
      after: 13,
    })
  })

  it('times out at its deadline if the step reports no measurable progress', async () => {
    const { result, after } = await waited((minute) => under({ detail: `minute ${minute}` }))
    expect(result).toMatchObject({ why: expect.stringMatching(/^not done within 10 min/) })
    expect(after).toBe(10)
  })
})

describe('a change with a deadline of 10 s', () => {
  const lit = async (tell: (world: WriteWorld, at: number) => void) => {
    const room = createRoom('hall')
    const step = switchOn(room, 'hall')
    const act = async (world: WriteWorld, _: unknown, signal: AbortSignal) => {
      for (let at = 0; at < 5; at += 1) {
        tell(world, at)
        await world.clock.sleep(seconds(8), signal)
      }
      room.lamps.set('hall', 'on')
    }
    return executeRun(prepareLampRun(room, makeLampRunbook({ ...step, act } as typeof step, verifyLight('hall'))).deps)
  }

  it('may take 40 s if it reports measurable progress, but not otherwise', async () => {
    expect(
      await lit((world, at) =>
        world.reportProgress({ detail: 'warming', measure: { done: at, total: 5, unit: 'lamps' } }),
      ),
    ).toMatchObject({
      outcome: 'recovered',
    })
    expect(
      await lit((world) => world.reportProgress({ detail: 'warming', measure: { done: 1, total: 5, unit: 'lamps' } })),
    ).toMatchObject({
      outcome: 'unknown',
    })
    expect(await lit((world, at) => world.reportProgress({ detail: `still ${at}` }))).toMatchObject({
      outcome: 'unknown',
    })
  })

  it('names the full deadline in its timeout error, even after earlier progress', async () => {
    const stalled = await lit((world, at) =>
      world.reportProgress({ detail: 'warming', measure: { done: Math.min(at, 2), total: 5, unit: 'lamps' } }),
    )
    expect(stalled.why).toContain('no progress for 10 s')
    const silent = await lit(() => {})
    expect(silent.why).toContain('no answer within 10 s')
  })

  it('gets more time if the step sets a longer minimum timeout for its target', async () => {
    const room = createRoom('hall')
    room.hooks.instead = () => room.lamps.set('hall', 'warming')
    const step = switchOn(room, 'hall')
    const at = prepareLampRun(
      room,
      makeLampRunbook({ ...step, minTimeout: () => seconds(60) } as typeof step, verifyLight('hall')),
    )
    const lighting = at.simulation.clock.sleep(seconds(50)).then(() => room.lamps.set('hall', 'on'))
    expect(await executeRun(at.deps)).toMatchObject({ outcome: 'recovered' })
    await lighting
  })
})

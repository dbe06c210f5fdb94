// Pods that wait for the kdr that leads them: it is gone only if that was seen for 10 min.
import { expect, it } from 'vitest'
import { spellCommands } from '../../../../../src/model/advice.ts'
import { createCoordinatorCheck, monitorWhile } from '../../../../../src/steps/restore/shards/monitors.ts'
import { minutes } from '../../../../../src/units.ts'
import { createSimulation } from '../../../../simulated/simulation.ts'

const watched = async (led: () => Promise<boolean>, length: number) => {
  const { clock } = createSimulation({ seed: 1, mode: 'kraft' })
  const said: string[] = []
  const look = createCoordinatorCheck(clock, 'r1', led, (words) => said.push(words))
  for (const end = clock.monotonic() + length; clock.monotonic() < end;)
    await Promise.all([look(), clock.sleep(minutes(1))])
  return said
}

it('stops a restore worker when no kdr process has coordinated the run for 10 min', async () => {
  await expect(watched(async () => false, minutes(9))).resolves.toEqual([])
  await expect(watched(async () => false, minutes(12))).rejects.toMatchObject({ code: 'run-unled' })
})

it("keeps a restore worker running, and says why, while the coordinator's lock cannot be read", async () => {
  const said = await watched(() => new Promise(() => {}), minutes(30))
  expect(said[0]).toBe('kdr cannot see whether another kdr leads run r1: no answer within 10 s')
})

it('reports a failed check of the other restore workers, and checks again', async () => {
  const { clock } = createSimulation({ seed: 1, mode: 'kraft' })
  const said: string[] = []
  let looks = 0
  const refresh = async () => {
    looks += 1
    if (looks === 1) throw new TypeError('no such field')
  }
  await monitorWhile({ clock, reportProgress: ({ detail }) => void said.push(spellCommands(detail)) }, refresh, () =>
    clock.sleep(minutes(1)),
  )
  expect(said).toEqual(['cannot watch the other shards: no such field'])
  expect(looks).toBeGreaterThan(1)
})

import { expect, it } from 'vitest'
import { systemClock } from '../../../../../../src/adapters/system/clock.ts'
import { createDeployedNodesReader } from '../../../../../../src/cli/commands/backup/create/deployed-nodes.ts'
import type { World } from '../../../../../../src/operations/world.ts'
import { minutes } from '../../../../../../src/units.ts'

it('asks the platform once a minute, and lets no failed read fail a backup', async () => {
  const nodes = [{ name: 'kafka', facts: [] }]
  const answers = [null, nodes, null]
  let now = 0
  const readRunning = async () => answers.shift() ?? Promise.reject(new Error('forbidden'))
  const ports = { platform: { rebuild: { facts: { readRunning } } }, clock: { ...systemClock, monotonic: () => now } }
  const read = createDeployedNodesReader({ ports, surveyTimeout: 1000 } as unknown as World)
  const readAt = (time: number) => {
    now = time
    return read(new AbortController().signal)
  }
  expect([await readAt(0), await readAt(1000)]).toEqual([[], []])
  expect([await readAt(minutes(1)), await readAt(minutes(2))]).toEqual([nodes, nodes])
  expect(answers).toEqual([])
})

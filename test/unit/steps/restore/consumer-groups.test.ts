// A restore may commit the offsets of tens of thousands of groups.
import { expect, it } from 'vitest'
import type { Decision } from '../../../../src/engine/task.ts'
import { commitGroupOffsets, type GroupRestorePlan } from '../../../../src/steps/restore/consumer-groups.ts'
import { createSimulation } from '../../../simulated/simulation.ts'

it('previews the offsets of 500 groups without scanning the list of groups once for each group', () => {
  const names = Array.from({ length: 500 }, (_, at) => `group-${at}`)
  const offsets = [{ topic: 'orders', partition: 0, offset: 1n, leaderEpoch: -1, metadata: null }]
  const plan: GroupRestorePlan = {
    groups: names.map((group) => ({ group, offsets })),
    run: null,
    left: [],
    staleCommits: [],
    notRestored: [],
    behind: [],
    unset: [],
    running: [],
    shareGroups: [],
  }
  let reads = 0
  const groups = new Proxy(names.slice(100), {
    get: (target, key) => {
      reads += 1
      return Reflect.get(target, key)
    },
  })
  const { platform } = createSimulation({ seed: 1, mode: 'kraft' }).ports
  const { commands } = commitGroupOffsets({ value: () => plan } as Decision<GroupRestorePlan>).preview(
    { groups },
    platform.commands,
  )
  expect(commands).toHaveLength(5)
  expect(commands[0]).toContain('group-100')
  expect(reads).toBeLessThan(5 * names.length)
})

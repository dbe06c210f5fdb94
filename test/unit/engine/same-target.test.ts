// A run acts only on the target that it began with. Quick surveys keep the last known target while the platform is silent.
import { expect, it } from 'vitest'
import type { Observe } from '../../../src/engine/interaction.ts'
import { startRun } from '../../../src/engine/runner.ts'
import { room, type SwitchOptions, scenarioOf, stage, switchOn, verifyLight } from '../../helpers/lamps.ts'

/** The platform is silent from the question on. */
const unseenAfterGate = async (options: SwitchOptions) => {
  const here = room('hall')
  const { deps, asked } = stage(here, scenarioOf(switchOn(here, 'hall', options), verifyLight('hall')))
  let first: Awaited<ReturnType<Observe>>['target'] | undefined
  const observe: Observe = async (aspects, base, ...rest) => {
    const now = await deps.observe(aspects, base, ...rest)
    first ??= now.target
    return asked.length === 0 ? now : { ...now, target: base === null ? { ...first, identity: '' } : first }
  }
  const { why } = await startRun({ ...deps, observe })
  return { why, thrown: here.thrown }
}

it.each(['stop', 'delete'] as const)('does not %s on a target that it only remembers, even without a guard', async (effect) => {
  const { why, thrown } = await unseenAfterGate({ effect })
  expect(thrown).toEqual([])
  expect(why).toContain('cannot tell whether this is still the target')
})

it('goes on with a change that has no guard', async () => {
  expect((await unseenAfterGate({ effect: 'change' })).thrown).toEqual(['hall'])
})

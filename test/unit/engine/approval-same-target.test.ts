// A run acts only on the target that it began with. Quick surveys keep the last known target while the platform is
// silent.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import type { SurveyTaker } from '../../../src/survey/observe.ts'
import {
  createRoom,
  makeLampRunbook,
  prepareLampRun,
  type SwitchOnOptions,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'

/** The platform is silent from the question on. */
const unseenAfterGate = async (options: SwitchOnOptions) => {
  const room = createRoom('hall')
  const { deps, asked } = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall', options), verifyLight('hall')))
  let first: Awaited<ReturnType<SurveyTaker>>['target'] | undefined
  const observe: SurveyTaker = async (aspects, base, ...rest) => {
    const now = await deps.observe(aspects, base, ...rest)
    first ??= now.target
    return asked.length === 0 ? now : { ...now, target: base === null ? { ...first, identity: '' } : first }
  }
  const { why } = await executeRun({ ...deps, observe })
  return { why, thrown: room.switched }
}

it.each(['stop', 'delete'] as const)(
  'refuses to %s a node that can no longer be identified after the approval, even if the step has no safety check',
  async (effect) => {
    const { why, thrown: error } = await unseenAfterGate({ effect })
    expect(error).toEqual([])
    expect(why).toContain('cannot tell whether this is still the target')
  },
)

it('a change that neither stops a node nor has a safety check is still made if the platform stops answering after the approval', async () => {
  expect((await unseenAfterGate({ effect: 'change' })).thrown).toEqual(['hall'])
})

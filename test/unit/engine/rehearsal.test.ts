// A dry run reaches the last step on projected surveys, shows every gate and refusal, and acts on nothing.
import { describe, expect, it } from 'vitest'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { choose } from '../../../src/engine/task.ts'
import { KdrError } from '../../../src/errors.ts'
import {
  createRoom,
  getLampState,
  makeLampRunbook,
  prepareLampRun,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'

describe('a dry run', () => {
  it('previews every step by assuming that the earlier steps succeed, and changes nothing', async () => {
    const room = createRoom('hall', 'stairs')
    const at = prepareLampRun(
      room,
      makeLampRunbook(switchOn(room, 'hall'), switchOn(room, 'stairs', { effect: 'stop' }), verifyLight('stairs')),
    )
    const result = await rehearse(at.deps)
    expect(result).toMatchObject({ outcome: 'unverified', exit: 'ok' })
    expect(result.gates.map(({ effect }) => effect)).toEqual(['restart', 'stop'])
    expect(
      at.events.filter(({ type }) => type === 'step.withheld').map((event) => 'key' in event && event.key),
    ).toEqual(['switch-hall', 'switch-stairs', 'verify'])
    expect(at.events.find((event) => event.type === 'step.withheld' && event.key === 'verify')).toMatchObject({
      evaluated: false,
    })
    expect(room.switched).toEqual([])
    expect(at.simulation.store.list()).toEqual([])
  })

  it('shows that a safety check would refuse, continues, and exits with 5', async () => {
    const room = createRoom('hall', 'stairs')
    const refusing = {
      name: 'G5' as const,
      check: () => [{ guard: 'G5' as const, because: 'no', protects: ['hall'], force: null }],
    }
    const at = prepareLampRun(
      room,
      makeLampRunbook(switchOn(room, 'hall', { guards: [refusing] }), switchOn(room, 'stairs')),
    )
    expect(await rehearse(at.deps)).toMatchObject({ outcome: 'refused', exit: 'refused' })
    expect(at.events.at(-2)).toMatchObject({ type: 'step.withheld', key: 'switch-stairs' })
  })

  it('exits with 7 if important values could not be read', async () => {
    const room = createRoom('hall')
    room.visible = false
    expect(await rehearse(prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'))).deps)).toMatchObject({
      outcome: 'unknown',
      exit: 'unknown',
    })
  })

  it('can be interrupted while a step is still reading the cluster', async () => {
    const room = createRoom('hall')
    const controller = new AbortController()
    const slow = {
      ...switchOn(room, 'hall'),
      resolve: () => new Promise<never>(() => queueMicrotask(() => controller.abort(terminated))),
    }
    const terminated = new KdrError('terminated', { code: 'interrupted', exit: 'terminated' })
    const at = prepareLampRun(room, makeLampRunbook(slow))
    await expect(
      rehearse({ ...at.deps, interrupt: { signal: controller.signal, cause: () => 'SIGTERM' } }),
    ).rejects.toBe(terminated)
    expect(room.switched).toEqual([])
  })

  it('previews only the branch of a decision that applies now, but every branch if the decision depends on earlier changes', async () => {
    const room = createRoom('hall', 'a', 'b')
    const which = choose({
      id: 'which',
      title: 'Which',
      readsSurvey: true,
      pick: (now) => ({ branch: getLampState(now, 'hall') === 'on' ? 'a' : 'b', because: 'so' }),
      branches: [
        { id: 'a', when: 'lit', parts: [switchOn(room, 'a')] },
        { id: 'b', when: 'dark', parts: [switchOn(room, 'b')] },
      ],
    })
    const live = prepareLampRun(room, makeLampRunbook(which))
    await rehearse(live.deps)
    expect(live.events.filter(({ type }) => type === 'choice.previewed')).toHaveLength(1)
    const projected = prepareLampRun(room, makeLampRunbook(switchOn(room, 'hall'), which))
    const { changes, gates } = await rehearse(projected.deps)
    expect(projected.events.filter(({ type }) => type === 'choice.previewed')).toHaveLength(2)
    // The branch that the run would not take is no part of the plan, so it needs no approval either.
    expect(changes.map(({ sentence }) => sentence)).toEqual(['switch hall on', 'switch a on'])
    expect(gates).toHaveLength(2)
  })
})

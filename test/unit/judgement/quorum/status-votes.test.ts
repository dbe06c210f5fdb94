// A vote of a dynamic quorum (KIP-853) moves from a lost disk to the one in its place: only when the others hold the
// quorum without it.
import { describe, expect, it } from 'vitest'
import { isWriteTask } from '../../../../src/engine/task.ts'
import { classifyQuorumFailure } from '../../../../src/judgement/quorum/status.ts'
import type { QuorumVoter } from '../../../../src/model/quorum.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import type { ReadWorld, WriteWorld } from '../../../../src/ports/world.ts'
import { replaceKraftVoter } from '../../../../src/steps/quorum/votes.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { asKnown, changeQuorum, makeHealthySurvey, UNKNOWN_VALUE } from '../../../helpers/survey.ts'

const voter = (id: number, lastFetchAgo: number | null, directoryId: string): QuorumVoter => ({
  id,
  logEndOffset: 9n,
  lastFetchAgo,
  lastCaughtUpAgo: lastFetchAgo,
  directoryId,
  listeners: [{ name: 'CONTROLLER', host: 'localhost', port: 19040 + id }],
  ...(lastFetchAgo === null ? { neverFetched: true as const } : {}),
})

/** Controller 102 came back on a new disk, and follows without a vote. */
const renewed = (third: number | null = 10): Survey =>
  changeQuorum(makeHealthySurvey('kraft'), {
    voters: asKnown([voter(101, 0, 'disk-101'), voter(102, null, 'old-102'), voter(103, third, 'disk-103')]),
    observers: [voter(1, 20, 'disk-1'), voter(102, 20, 'new-102')],
  })

const TARGET = { member: 'ctl2', id: 102, gone: 'old-102', fresh: 'new-102', listeners: [] }
const step = replaceKraftVoter(TARGET)
const refusals = (now: Survey): readonly string[] =>
  isWriteTask(step)
    ? step.guards.flatMap((guard) =>
        guard.check(now, TARGET).length === 0
          ? []
          : [`${guard.name} ${guard.check(now, TARGET)[0]?.lacksData ?? ''}`.trim()],
      )
    : []

describe('the replacement of a KRaft voter whose disk was lost', () => {
  it('is needed even if the controller already runs and follows the leader on its new disk', () => {
    expect(classifyQuorumFailure(renewed())).toMatchObject({ target: { case: 'held', broken: [{ voteless: true }] } })
  })

  it('is allowed while the other voters fetch, and refused if one is silent or the quorum cannot be read', () => {
    expect(refusals(renewed())).toEqual([])
    expect(refusals(renewed(60_000))).toEqual(['G5'])
    expect(refusals({ ...renewed(), coordination: UNKNOWN_VALUE })).toEqual(['G5 true'])
  })

  it('only adds the new voter if an earlier run has already removed the old one', async () => {
    const neither = changeQuorum(makeHealthySurvey('kraft'), {
      voters: asKnown([voter(101, 0, 'disk-101'), voter(103, 1, 'disk-103')]),
      observers: [voter(1, 20, 'disk-1'), voter(102, 20, 'new-102')],
    })
    const asked: string[] = []
    const kafka = { removeVoter: async () => void asked.push('remove'), addVoter: async () => void asked.push('add') }
    const world = (now: Survey) =>
      ({ survey: async () => now, clock: { monotonic: () => 0 }, change: { kafka } }) as unknown as ReadWorld &
        WriteWorld
    expect(await step.resolve(world(neither))).toEqual({ target: TARGET })
    expect(await step.resolve(world(makeHealthySurvey('kraft')))).toHaveProperty('nothing')
    if (isWriteTask(step)) for (const now of [neither, renewed()]) await step.act(world(now), TARGET, NO_ABORT)
    expect(asked).toEqual(['add', 'remove', 'add'])
  })

  it('is done once the new directory id is a voter, and advises add-controller if neither the old nor the new id is one', () => {
    const state = (voters: readonly QuorumVoter[]) =>
      step.done(changeQuorum(makeHealthySurvey('kraft'), { voters: asKnown(voters) }), TARGET).state
    expect(state([voter(101, 0, 'disk-101'), voter(102, 5, 'new-102'), voter(103, 1, 'disk-103')])).toBe('done')
    const neither = changeQuorum(makeHealthySurvey('kraft'), {
      voters: asKnown([voter(101, 0, 'disk-101'), voter(103, 1, 'disk-103')]),
    })
    expect(step.done(neither, TARGET).fatalReason).toContain('add-controller')
    expect(state([voter(101, 0, 'disk-101'), voter(102, null, 'old-102'), voter(103, 1, 'disk-103')])).toBe(
      'not-started',
    )
    expect(step.done({ ...makeHealthySurvey('kraft'), coordination: UNKNOWN_VALUE }, TARGET).state).toBe('unknown')
  })
})

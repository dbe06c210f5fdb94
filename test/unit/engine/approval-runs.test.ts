// The order of guards, question and action in a run: an approval holds only for the facts that it was given for.
import { describe, expect, it } from 'vitest'
import { omitUndefined } from '../../../src/collections.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import type { GuardRefusal } from '../../../src/engine/task.ts'
import {
  createRoom,
  type LampRunOptions,
  makeLampRunbook,
  prepareLampRun,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'

const FINAL: GuardRefusal = { guard: 'G2', because: 'no', protects: [], force: null }
const FOG: GuardRefusal = { ...FINAL, because: 'fog', lacksData: true }
const losing = (...partitions: string[]): GuardRefusal => ({ ...FINAL, force: { as: 'lose-data', partitions } })

/** A guard that gives these answers in turn, and then keeps the last. */
const answering = (...answers: GuardRefusal[][]) => ({
  guards: [{ name: 'G2', check: () => (answers.length > 1 ? answers.shift() : answers[0]) }],
})

/** Prepares a run that switches the hall on. `change` amends that step, and `before` are lamps to switch on first. */
const prepare = (change: object, options: LampRunOptions = {}, ...before: string[]) => {
  const room = createRoom('hall', ...before)
  const step = { ...switchOn(room, 'hall', { guardTimeout: 1000 }), ...change }
  const lamps = prepareLampRun(
    room,
    makeLampRunbook(...before.map((lamp) => switchOn(room, lamp)), step, verifyLight('hall')),
    options,
  )
  const run = async (deps: Partial<RunDeps<null>> = {}) => ({
    ...(await executeRun({ ...lamps.deps, ...deps })),
    switched: room.switched,
    questions: lamps.asked.length,
  })
  const listEvents = (wanted: string) => lamps.events.filter(({ type }) => type === wanted)
  return { ...lamps, room, run, listEvents }
}
const FORCE = { force: ['G2'] }
const ACTED = { switched: ['hall'], questions: 1 }

describe('the guards', () => {
  it('stop a step before its question, and journal which refusal was forced', async () => {
    const { run, listEvents } = prepare(answering([losing('a-0'), FINAL], []), FORCE)
    expect(await run()).toMatchObject({ outcome: 'refused', switched: [], questions: 0 })
    expect(listEvents('guard.refused')).toMatchObject([{ forced: true }, { forced: false }])
  })

  it('run again after the answer', async () => {
    expect(await prepare(answering([], [FINAL])).run()).toMatchObject({
      outcome: 'refused',
      switched: [],
      questions: 1,
    })
  })

  it('wait for missing information, and say so once', async () => {
    const { run, events } = prepare(answering([FOG], [FOG], [FOG], [FOG], [], [FOG], []))
    expect(await run()).toMatchObject(ACTED)
    expect(JSON.stringify(events).match(/looking again: [^"]*refuses: fog/g)).toHaveLength(2)
  })

  it('are not forced if the information arrives in time', async () => {
    expect(await prepare(answering([{ ...losing('a-0'), lacksData: true }], []), FORCE).run()).toMatchObject({
      ...ACTED,
      lossAccepted: [],
    })
  })

  it('are the last check after a wait', async () => {
    expect(await prepare(answering([], [FOG], [], [FINAL])).run()).toMatchObject({ outcome: 'refused', switched: [] })
  })

  it.each([
    ['a wait', [[FOG], []], 0],
    ['a refusal', [[FINAL]], 0],
    ['a wait that follows the answer', [[], [FOG], []], 1],
  ])('let a step end without acting if the cluster heals during %s', async (_, answers, questions) => {
    const left = [...answers]
    const check = () => {
      if (left.length === 1) lamps.room.lamps.set('hall', 'on')
      return left.shift() ?? []
    }
    const lamps = prepare({ guards: [{ name: 'G2', check }] })
    expect(await lamps.run()).toMatchObject({ outcome: 'recovered', switched: [], questions })
  })
})

describe('an approval', () => {
  it('is not needed for a probe', async () => {
    const { run, listEvents } = prepare({ effect: 'probe' })
    expect(await run()).toMatchObject({ switched: ['hall'], questions: 0 })
    expect(listEvents('step.preview')[0]).toMatchObject({ projected: false })
  })

  it('is asked again if more can be lost by then', async () => {
    const { run } = prepare(answering([losing('a-0')], [losing('a-0'), losing('b-0')]), FORCE)
    expect(await run()).toMatchObject({ switched: ['hall'], questions: 2, lossAccepted: ['a-0', 'b-0'] })
  })

  it('never covers another target, and is asked three times at most', async () => {
    let version = 0
    const { run } = prepare({ resolve: async () => ({ target: { lamp: 'hall', version: ++version } }) })
    expect(await run()).toMatchObject({ switched: [], questions: 3, why: expect.stringContaining('changed 3 times') })
  })

  it('is not used if the work is done by then', async () => {
    const lamps = prepare({}, { answer: (): boolean => Boolean(lamps.room.lamps.set('hall', 'on')) })
    expect(await lamps.run()).toMatchObject({ outcome: 'recovered', switched: [] })
  })

  /** After the answer, the next `count` full surveys show this identity. Quick ones keep the earlier identity. */
  const runOn = (identity: string, change: object, count = Number.POSITIVE_INFINITY) => {
    const { run, deps, asked } = prepare({ resolve: async () => ({ target: { lamp: 'hall' } }), ...change })
    let left = count
    return run({
      observe: async (aspects, ...rest) => {
        const now = await deps.observe(aspects, ...rest)
        return asked.length > 0 && aspects.length > 0 && left-- > 0
          ? { ...now, target: { ...now.target, identity } }
          : now
      },
    })
  }

  it.each([
    ['a guarded', answering([])],
    ['a destructive', { effect: 'stop' }],
  ])('of %s step holds only for the same cluster', async (_, change) => {
    expect(await runOn('other', change)).toMatchObject({ switched: [], why: expect.stringContaining('is now other') })
    expect(await runOn('', change)).toMatchObject({ switched: [], why: expect.stringContaining('cannot tell whether') })
    expect(await runOn('', change, 2)).toMatchObject(ACTED)
  })
})

describe('a no', () => {
  const NO = { answer: ({ text }: { readonly text: readonly string[] }) => !text[0]?.includes('hall') }

  it('ends the run', async () => {
    expect(await prepare({}, NO).run()).toMatchObject({ outcome: 'declined', switched: [] })
    expect(await prepare({}, NO, 'porch').run()).toMatchObject({ outcome: 'stopped', switched: ['porch'] })
  })

  it.each([
    ['restart', []],
    ['change', ['porch']],
  ] as const)('to a %s lets these earlier changes be undone: %j', async (effect, undone) => {
    const room = createRoom('cellar', 'hall', 'porch')
    const temporary = { ...switchOn(room, 'cellar'), undo: switchOn(room, 'porch') }
    const runbook = makeLampRunbook(temporary, switchOn(room, 'hall', { effect }), verifyLight('hall'))
    await executeRun(prepareLampRun(room, runbook, NO).deps)
    expect(room.switched).toEqual(['cellar', ...undone])
  })

  it('leaves out an optional step', async () => {
    const { run, listEvents } = prepare({ optional: true }, NO)
    expect(await run()).toMatchObject({ switched: [] })
    expect(listEvents('step.nothing')).toMatchObject([{ declined: true }])
  })
})

describe('a fact that only a person can confirm', () => {
  const CONFIRMED = { needsConfirmation: () => true }

  it('is confirmed by a yes at a terminal, and otherwise left for a resume', async () => {
    expect(await prepare(CONFIRMED).run()).toMatchObject(ACTED)
    const { run, listEvents } = prepare(CONFIRMED, { answer: () => false })
    expect(await run()).toMatchObject({ switched: [] })
    expect(listEvents('step.nothing')).toMatchObject([{ why: expect.stringContaining('left for a resume') }])
  })

  it.each([
    [undefined, ['hall']],
    ['switch-porch', ['hall']],
    ['another-step', []],
  ])('is confirmed by flags only at a resume after its request (by %s)', async (confirmationRequestedBy, switched) => {
    const approver = createGrantApprover({ allow: ['restart'], confirm: null, acceptLoss: [] }, 'simulated')
    const room = createRoom('cellar', 'hall', 'porch')
    const confirmed = { ...switchOn(room, 'hall'), ...CONFIRMED, ...omitUndefined({ confirmationRequestedBy }) }
    const request = {
      ...switchOn(room, 'porch'),
      resolve: async () =>
        room.switched.length === 0 ? { nothing: 'not yet' } : { blocked: 'check the hall, then resume' },
    }
    const { deps } = prepareLampRun(
      room,
      makeLampRunbook(switchOn(room, 'cellar'), confirmed, request, verifyLight('hall')),
      { approver },
    )
    const first = await executeRun(deps)
    expect(room.switched).toEqual(['cellar'])
    await executeRun(deps, first.run)
    expect(room.switched).toEqual(['cellar', ...switched])
  })
})

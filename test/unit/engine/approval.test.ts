// What --force overrides, what a gate asks and requires, and which grants answer it.
import { describe, expect, it } from 'vitest'
import {
  buildGate,
  createDrillApprover,
  createGrantApprover,
  describeRefusal,
  formatRefusalHint,
  joinGrantFlags,
  runGuards,
} from '../../../src/engine/approval.ts'
import type { ApprovalGrants } from '../../../src/engine/interaction.ts'
import type { Guard, GuardRefusal, PossibleLosses, WriteTask } from '../../../src/engine/task.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { makeHealthySurvey } from '../../helpers/survey.ts'

const refusal = (change: Partial<GuardRefusal> = {}): GuardRefusal => ({
  guard: 'G2',
  because: 'no',
  protects: [],
  force: null,
  ...change,
})
const losing = (...partitions: string[]) =>
  refusal({ because: `risks ${partitions}`, protects: partitions, force: { as: 'lose-data', partitions } })
const OWNER = refusal({ guard: 'OWNER', force: { as: 'stop', partitions: [] } })
const guardOf = (...refusals: GuardRefusal[]): Guard<unknown> => ({
  name: refusals[0]?.guard ?? 'G5',
  check: () => refusals,
})
const run = (force: string[], ...guards: Guard<unknown>[]) => runGuards({ guards }, makeHealthySurvey(), null, force)

describe('--force', () => {
  it('never overrides a refusal that cannot be forced', () => {
    expect(run(['G2'], guardOf(refusal()))).toEqual({ refused: refusal(), forced: [] })
    expect(run(['G2'], guardOf(losing('a-0'), refusal()))).toEqual({ refused: refusal(), forced: [losing('a-0')] })
  })

  it('has to name every guard that refuses', () => {
    const guards = [guardOf(), guardOf(losing('a-0')), guardOf(OWNER)]
    expect(run(['G2'], ...guards).refused).toEqual(OWNER)
    expect(run(['G2', 'OWNER'], ...guards)).toEqual({ refused: null, forced: [losing('a-0'), OWNER] })
  })

  it('is offered with everything that it would override', () => {
    const { refused } = run(
      [],
      guardOf(losing('a-0'), losing('b-0')),
      guardOf(OWNER),
      guardOf(refusal({ lacksData: true })),
    )
    expect(refused).toEqual({ ...losing('a-0', 'b-0'), because: 'risks a-0; risks b-0' })
    expect(run([], guardOf(losing('a-0'), losing())).refused?.force).toEqual(losing().force)
  })

  it('is not offered if another refusal makes it useless', () => {
    expect(run([], guardOf(losing('a-0')), guardOf(refusal())).refused).toEqual(refusal())
    for (const final of [refusal(), refusal({ lacksData: true })])
      expect(run([], guardOf({ ...OWNER, lacksData: true }), guardOf(final)).refused).toEqual(
        refusal({ lacksData: true }),
      )
  })

  it('runs no guard after one that cannot be forced', () => {
    expect(run(['OWNER'], guardOf(refusal()), guardOf(OWNER)).forced).toEqual([])
  })

  it.each([
    [null, refusal()],
    [expect.stringContaining('kdr doctor'), refusal({ lacksData: true })],
    ['wait; --force=operator continues anyway', { ...OWNER, instead: 'wait' }],
    ['--force=blank-disk continues and may lose: a-0', losing('a-0')],
    ['--force=blank-disk continues and may lose records of any partition', losing()],
  ])('appears in the hint %s', (hint, given) => {
    expect(spellCommands(formatRefusalHint(given))).toEqual(hint)
  })
})

it('names what a refusal protects', () => {
  expect([refusal(), losing('a-0')].map(describeRefusal)).toEqual([
    'blank-disk refuses: no',
    'blank-disk refuses: risks a-0 [a-0]',
  ])
})

const findGate = (change: object, ...forced: GuardRefusal[]) =>
  buildGate({
    step: { effect: 'restart', guards: [guardOf(), guardOf(OWNER)], ...change } as unknown as WriteTask<unknown>,
    target: null,
    preview: { sentence: 'do it', changes: [], commands: [], routine: true },
    forced,
    cluster: 'prod',
  })
const gateOf = (change: object, ...forced: GuardRefusal[]) =>
  findGate(change, ...forced) ?? expect.unreachable('no gate')
const losingStep = (change: Partial<PossibleLosses> = {}) => ({
  effect: 'lose-data',
  losses: (): PossibleLosses => ({
    headline: '7 records are lost.',
    partitions: ['a-0', 'a-1'],
    statement: ['a-0: 7'],
    challenge: '7',
    ...change,
  }),
})
const BY_HAND = { effect: 'read', own: { id: 'call', action: { instruction: 'call them' } } }

describe('a gate', () => {
  it('is left out only for a harmless or withheld step', () => {
    expect(findGate({ effect: 'probe' })).toBeNull()
    expect(findGate({ own: { ...BY_HAND.own, withheld: 'a drill' } })).toBeNull()
    expect(findGate({ own: { action: {} } })).toMatchObject({ ask: 'yes' })
  })

  it.each(['restart', 'change'])('asks for a yes before a %s', (effect) => {
    expect(gateOf({ effect })).toEqual({
      effect,
      ask: 'yes',
      challenge: 'y',
      text: [`do it (${effect}, on prod)`],
      requires: { allow: effect },
      flags: [`--allow ${effect}`],
      commands: [],
      passed: ['quorum-majority', 'operator'],
      routine: true,
    })
  })

  it.each(['stop', 'delete'])('asks for a name before a %s', (effect) => {
    expect(gateOf({ effect })).toMatchObject({
      ask: 'type',
      challenge: 'prod',
      flags: [`--allow ${effect}`, '--confirm prod'],
    })
    expect(gateOf({ effect, challenge: () => 'kafka1' }).challenge).toBe('kafka1')
    expect(gateOf({ effect }).routine).toBeUndefined()
  })

  it('gets riskier by its target or by --force, and never less risky', () => {
    expect(gateOf({ raiseEffect: () => 'delete' }, OWNER).effect).toBe('delete')
    expect(gateOf({ effect: 'stop', raiseEffect: () => 'probe' }).effect).toBe('stop')
    expect(gateOf({ effect: 'probe' }, OWNER)).toMatchObject({ effect: 'stop', passed: ['quorum-majority'] })
    expect(gateOf({}, refusal({ force: { as: 'change', partitions: [] } })).routine).toBeUndefined()
  })

  it('names the loss of its step', () => {
    expect(gateOf(losingStep())).toMatchObject({
      challenge: '7',
      text: ['do it (lose-data, on prod)', '7 records are lost.', 'a-0: 7'],
    })
    expect(gateOf({ effect: 'lose-data' }).loss).toBe('This step may lose records.')
  })

  it('names the losses of all forced refusals, each once', () => {
    expect(gateOf({}, losing('a-0'), losing('a-0', 'b-0'))).toMatchObject({
      challenge: 'risk 2 partitions',
      loss: 'With --force, records of a-0, b-0 may be lost.',
      flags: ['--allow lose-data', '--confirm prod', '--accept-loss a:0', '--accept-loss b:0'],
    })
    expect(gateOf({}, losing('a-0'), losing()).loss).toBe('With --force, records of any partition may be lost.')
  })

  it('asks whether an instruction was carried out', () => {
    expect(gateOf({ ...BY_HAND, optional: true })).toMatchObject({ challenge: 'done', manual: true, optional: true })
  })
})

describe('a run without a terminal', () => {
  const approver = (grants: Partial<ApprovalGrants> = {}) =>
    createGrantApprover({ allow: ['stop', 'lose-data'], confirm: 'prod', acceptLoss: [], ...grants }, 'prod')
  const STOP = { effect: 'stop' }
  const UNFENCED = { ...STOP, requires: () => ({ unfenced: 'east' }) }
  const ALL = losingStep({ allPartitions: true })

  it.each<[string, object, Partial<ApprovalGrants>]>([
    ['its effect and its cluster', STOP, {}],
    ['the unfenced cluster', UNFENCED, { unfenced: 'east' }],
    ['each lost partition', losingStep(), { acceptLoss: ['a-0', 'a-1'] }],
    ['all partitions of a backup', ALL, { acceptLoss: ['all'] }],
    ['each partition of a backup', { ...ALL, optional: true }, { acceptLoss: ['a-0', 'a-1'] }],
  ])('approves a change if the flags name %s', async (_, step, grants) => {
    expect(approver(grants).missingFlags([gateOf(step)])).toEqual([])
    expect(await approver(grants).ask(gateOf(step), NO_ABORT)).toMatchObject({ approved: true })
  })

  it.each<[string, object, Partial<ApprovalGrants>, string[]]>([
    ['another effect', { effect: 'delete' }, {}, ['--allow delete']],
    ['another cluster', STOP, { confirm: 'test' }, ['--confirm prod']],
    ['another unfenced cluster', UNFENCED, { unfenced: 'west' }, ['--unfenced east']],
    ['a part of the loss', losingStep(), { acceptLoss: ['a-0', 'all'] }, ['--accept-loss a:1']],
    ['a part of a backup', ALL, { acceptLoss: ['a-0'] }, ['--accept-loss all']],
    [
      'no loss, and kdr knows no partition',
      losingStep({ allPartitions: true, partitions: [] }),
      {},
      ['--accept-loss all'],
    ],
    ['no step done by hand', BY_HAND, {}, ['--step call=done']],
  ])('stops if the flags name %s', async (_, step, grants, flags) => {
    expect(approver(grants).missingFlags([gateOf(step)])).toHaveLength(1)
    await expect(approver(grants).ask(gateOf(step), NO_ABORT)).rejects.toMatchObject({
      flags,
      isManual: step === BY_HAND,
    })
  })

  it('does not let `all` accept the loss of a forced guard', async () => {
    await expect(approver({ acceptLoss: ['all'] }).ask(gateOf(ALL, losing('b-0')), NO_ABORT)).rejects.toMatchObject({
      flags: ['--accept-loss b:0'],
    })
  })

  it('leaves out an optional loss that is not granted', async () => {
    const gate = gateOf({ ...ALL, optional: true })
    expect(approver().missingFlags([gate])).toEqual([])
    expect(await approver().ask(gate, NO_ABORT)).toMatchObject({ approved: false })
  })

  it('names the missing flags of the whole plan at once', async () => {
    const gates = [{}, { effect: 'change' }, ALL, STOP, { ...ALL, optional: true }].map((step) => gateOf(step))
    const plan = { done: 0, endsAt: null, revision: 1, changes: gates.map((gate) => ({ key: '', sentence: '', gate })) }
    await expect(approver().ask(gateOf({}), NO_ABORT, plan)).rejects.toMatchObject({
      message: expect.stringMatching(/: --allow restart,change --accept-loss all$/),
      gates: gates.slice(0, 3),
    })
    expect(joinGrantFlags(['--confirm prod', '--confirm prod'])).toBe('--confirm prod')
  })
})

it('approves a loss in a drill only if that is allowed', async () => {
  expect(await createDrillApprover().ask(gateOf({ effect: 'delete' }), NO_ABORT)).toMatchObject({ approved: true })
  expect(await createDrillApprover().ask(gateOf(losingStep()), NO_ABORT)).toMatchObject({ approved: false })
  expect(await createDrillApprover(true).ask(gateOf(losingStep()), NO_ABORT)).toMatchObject({ approved: true })
})

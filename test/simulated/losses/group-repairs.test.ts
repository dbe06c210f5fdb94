// kdr recover offsets --after-loss sets the groups that a loss has left beyond a cut back to that cut, once.
import { expect, it } from 'vitest'
import { writeSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import type { OperationPorts } from '../../../src/operations/ports.ts'
import { recover as runRecovery } from '../../../src/operations/recover/recover.ts'
import { offsetsScenario } from '../../../src/scenarios/offsets/index.ts'
import { loadRunbook, type RecoveryOptions } from '../../../src/scenarios/shared/scenario.ts'
import { DATA_REPORT_TASK_ID } from '../../../src/steps/data-context.ts'
import { takeSavedSurvey } from '../../../src/survey/saved-survey.ts'
import { hours } from '../../../src/units.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRealRun, makeGrantApprover } from '../harness.ts'
import { openPorts, operate, withSurroundings } from '../operations.ts'
import type { Simulation } from '../simulation.ts'
import { AT, commit, getLeaderEpoch, growLog, LOSSES, openCluster, openLoss, recover, write } from './cut-log-setup.ts'

interface Request extends Partial<RunDeps<RecoveryOptions>> {
  readonly group?: string
  readonly against?: { readonly name: string; readonly backups: MemoryStore }
  readonly dryRun?: true
  readonly resumed?: string
  readonly wrapPorts?: (ports: OperationPorts) => OperationPorts
}

const repair = async (simulation: Simulation, request: Request = {}) => {
  const { group = '', against, dryRun, resumed, wrapPorts = (ports) => ports, ...given } = request
  const events: RunEvent[] = []
  const scenario = withSurroundings(await loadRunbook(offsetsScenario), against ?? {})
  const deps = composeRealRun(simulation, { scenario, events: (event) => void events.push(event), ...given })
  const afterLoss = { baselines: against ? [against.name] : [] }
  const choices = { data: { store: '', name: group, backup: null, toTime: null, afterLoss } }
  const result = await (resumed === undefined
    ? runRecovery({ scenario: offsetsScenario, choices, dryRun }, wrapPorts(openPorts(deps)))
    : operate(deps, resumed))
  const questions = events.flatMap((event) => (event.type === 'gate.asked' ? [event.gate.text.join('\n')] : []))
  const report = events.flatMap((event) =>
    event.type === 'step.settled' && event.step === DATA_REPORT_TASK_ID ? [event.target] : [],
  )[0]
  return { ...result, questions, report }
}

const readOffsets = ({ state }: Simulation) =>
  Object.fromEntries([...state.groups].map(([group, { offsets }]) => [group, Number(offsets.get('orders-0')?.offset)]))

/** The log is cut from 20 to 10 records. `billing` is at 20, and `audit` at 15, committed without a leader epoch. */
const openRecovered = async () => {
  const simulation = await openLoss('a deleted folder')
  commit(simulation, 'audit', 15)
  await recover(simulation)
  return simulation
}

const readOn = (simulation: Simulation, group: string, offset: number) =>
  commit(simulation, group, offset, { leaderEpoch: getLeaderEpoch(simulation) })

it.each([
  [0, 0, 0],
  [7, 7, 5],
  [30, 10, 5],
])('sets all named groups back with one question, after %i new records', async (written, billing, audit) => {
  const simulation = await openRecovered()
  if (written > 0) await write(simulation, written)
  expect(await repair(simulation, { dryRun: true })).toMatchObject({ exit: 'ok' })
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 20, audit: 15 })

  const result = await repair(simulation)
  expect(result, result.why).toMatchObject({ exit: 'ok', report: { status: 'complete', suspected: [] } })
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 10, audit: 10 })
  expect(result.questions).toHaveLength(1)
  expect(result.questions[0]).toContain(`billing reads ${billing} records again: orders-0 from 20 back to 10`)
  expect(result.questions[0]).toContain(`audit reads ${audit} records again`)
  expect(simulation.store.find(result.run).read().lines.join()).toContain('offsets-before.csv')
})

it('never repeats a repair, although the group has come to its old offset again or has read further', async () => {
  const simulation = await openRecovered()
  await write(simulation, 30)
  const { run } = await repair(simulation)
  commit(simulation, 'audit', 15)
  readOn(simulation, 'billing', 40)
  for (const group of ['', 'audit', 'billing'])
    expect(await repair(simulation, { group })).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining(`run ${run} has already set back`),
    })
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 40, audit: 15 })
})

it('changes nothing while a group has members, or without a grant', async () => {
  const simulation = await openRecovered()
  expect((await repair(simulation, { approver: makeGrantApprover('simulated') })).exit).not.toBe('ok')
  commit(simulation, 'audit', 15, { isRunning: true })
  expect(await repair(simulation)).toMatchObject({ exit: 'refused', why: expect.stringContaining('group audit') })
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 20, audit: 15 })

  const approver = makeGrantApprover('simulated', 'change')
  expect((await repair(simulation, { group: 'billing', approver })).exit).toBe('ok')
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 10, audit: 15 })
})

it.each([20, 35])(
  'moves a group that has committed offset %i since the loss only if --group names it',
  async (offset) => {
    const simulation = await openRecovered()
    await write(simulation, 30)
    readOn(simulation, 'billing', offset)
    expect(await repair(simulation)).toMatchObject({
      verdict: { cause: 'incomplete', followUps: [{ command: 'kdr recover offsets --after-loss --group billing' }] },
      report: { suspected: ['billing'] },
    })
    expect(readOffsets(simulation)).toEqual({ reports: 2, billing: offset, audit: 10 })
    expect((await repair(simulation)).hint).toContain('--after-loss --group billing')
    expect((await repair(simulation, { group: 'billing' })).exit).toBe('ok')
    expect(readOffsets(simulation)['billing']).toBe(10)
  },
)

it('moves a group that the recovery has only suspected only if --group names it', async () => {
  const simulation = await openLoss('a deleted folder')
  await recover(
    simulation,
    growLog(simulation, () => void readOn(simulation, 'billing', 40)),
  )
  expect(await repair(simulation)).toMatchObject({ exit: 'refused', why: expect.stringContaining('only suspected') })
  expect((await repair(simulation, { group: 'reports' })).exit).toBe('refused')
  expect((await repair(simulation, { group: 'billing' })).exit).toBe('ok')
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 10 })
})

it('sets no group forward', async () => {
  const simulation = await openRecovered()
  commit(simulation, 'billing', 4)
  expect((await repair(simulation)).exit).toBe('ok')
  expect((await repair(simulation, { group: 'billing' })).exit).toBe('refused')
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 4, audit: 10 })
})

it('sets a group to the log start offset if the records at the cut have expired, and says so', async () => {
  const simulation = await openRecovered()
  await write(simulation, 30)
  await simulation.write.restore.deleteRecords([{ ...AT, before: 12n }], NO_ABORT)
  expect((await repair(simulation, { group: 'audit' })).report).toMatchObject({
    status: 'incomplete',
    warnings: [expect.stringContaining('10 to 11 of orders-0 have expired')],
  })
  expect(readOffsets(simulation)['audit']).toBe(12)
})

it('names a group whose skipped records have all expired', async () => {
  const simulation = await openRecovered()
  await write(simulation, 30)
  await simulation.write.restore.deleteRecords([{ ...AT, before: 17n }], NO_ABORT)
  const missed = expect.stringContaining('10 to 14 of orders-0 have expired, so audit misses them')
  expect(await repair(simulation, { group: 'audit' })).toMatchObject({ exit: 'refused', why: missed })
  expect((await repair(simulation)).report).toMatchObject({ warnings: expect.arrayContaining([missed]) })
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 17, audit: 15 })
})

it('does not repeat a repair by hand because a later loss has left the group beyond the end', async () => {
  const simulation = await openRecovered()
  // Both groups were set back by hand, and have read on.
  await write(simulation, 20)
  await LOSSES['an emptied disk'](simulation)
  readOn(simulation, 'billing', 40)
  commit(simulation, 'audit', 38)
  await recover(simulation)
  await repair(simulation)
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 30, audit: 30 })
})

it('names a group that it leaves beyond a cut whose offset is not known', async () => {
  const simulation = await openRecovered()
  await write(simulation, 30)
  // A recovery writes this if it has seen neither the old log nor the end of a leader epoch.
  const wrapPorts = (given: OperationPorts): OperationPorts => ({
    ...given,
    openHistory: async (world) => {
      const runs = await given.openHistory(world)
      const find: typeof runs.find = (run) => {
        const [folder, { lines, ...rest }] = [runs.find(run), runs.find(run).read()]
        const edited = lines.map((line) => line.replaceAll('"cutKnown":true', '"cutKnown":false'))
        return { ...folder, read: () => ({ ...rest, lines: edited }) }
      }
      return { ...runs, find }
    },
  })
  expect((await repair(simulation, { wrapPorts })).report).toMatchObject({
    status: 'incomplete',
    warnings: [expect.stringContaining('group audit is not set back: orders-0 was cut at or before offset 10')],
  })
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 10, audit: 15 })
})

it('records the repair of a group although Kafka refuses that of the next one', async () => {
  const simulation = await openRecovered()
  await write(simulation, 30)
  const { restore } = simulation.write
  const { commitOffsets } = restore
  const committed: string[] = []
  Object.assign(restore, {
    commitOffsets: async (...request: Parameters<typeof commitOffsets>) => {
      if (committed.length > 0) throw new Error('the group has members')
      committed.push(request[0])
      return commitOffsets(...request)
    },
  })
  const { run, exit } = await repair(simulation)
  Object.assign(restore, { commitOffsets })
  const [group = ''] = committed
  expect([exit, readOffsets(simulation)[group]]).toEqual(['failed', 10])

  readOn(simulation, group, 40)
  expect((await repair(simulation, { group, takeOver: run })).why).toContain(`run ${run} has already set back`)
  expect(await repair(simulation, { resumed: run })).toMatchObject({ exit: 'ok', report: { repairs: [{}, {}] } })
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 10, audit: 10, [group]: 40 })
})

it('leaves the offsets in a topic that was recreated since the loss', async () => {
  const simulation = await openRecovered()
  await simulation.faults.inject('recreate-topic', { topic: 'orders' }, NO_ABORT)
  await write(simulation, 30)
  commit(simulation, 'audit', 15)
  for (const group of ['', 'audit'])
    expect(await repair(simulation, { group })).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('recreated'),
    })
  expect(readOffsets(simulation)['audit']).toBe(15)
})

it('goes back to the first of two cuts, and repairs a group again after a further loss', async () => {
  const simulation = await openRecovered()
  await repair(simulation, { group: 'billing' })
  // The second loss leaves 13 records, and billing has committed 20 again.
  await write(simulation, 3)
  await LOSSES['an emptied disk'](simulation)
  await recover(simulation)
  expect((await repair(simulation)).exit).toBe('ok')
  expect(readOffsets(simulation)).toEqual({ reports: 2, billing: 13, audit: 10 })
})

it('does not set a group back to the cut of an old incident that was only suspected', async () => {
  const simulation = await openLoss('a deleted folder')
  await recover(
    simulation,
    growLog(simulation, () => void readOn(simulation, 'billing', 40)),
  )
  await simulation.clock.sleep(hours(49))
  await LOSSES['an emptied disk'](simulation)
  commit(simulation, 'billing', 50)
  await recover(simulation)
  expect((await repair(simulation, { group: 'billing' })).exit).toBe('ok')
  expect(readOffsets(simulation)['billing']).toBe(40)
})

it.each(['before', 'after'])(
  'takes the groups that kdr assess names by a state that was saved %s the lost records were written',
  async (when) => {
    const simulation = await openCluster('kraft')
    const backups = createMemoryStore()
    const save = async () => {
      const survey = await takeSavedSurvey(simulation.ports, { cluster: 'simulated', timeout: 20_000 }, NO_ABORT)
      return (await writeSavedSurvey(backups, survey, NO_ABORT)).name
    }
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(30_000)
    const early = await save()
    await write(simulation, 10)
    commit(simulation, 'billing', 20)
    await simulation.clock.sleep(70_000)
    const against = { backups, name: when === 'before' ? early : await save() }
    await simulation.faults.inject('wipe-broker', { broker: 1 }, NO_ABORT)
    await simulation.clock.sleep(30_000)
    // The recovery cannot read the groups, so its journal names none.
    const groupOffsets = () => Promise.reject(new Error('not allowed'))
    await recover(simulation, { ports: { ...simulation.ports, backup: { ...simulation.ports.backup, groupOffsets } } })
    await write(simulation, when === 'before' ? 3 : 30)

    expect((await repair(simulation)).exit).toBe('refused')
    expect((await repair(simulation, { against })).exit).toBe('ok')
    expect(readOffsets(simulation)['billing']).toBe(10)
    await write(simulation, 30)
    commit(simulation, 'billing', 20)
    expect((await repair(simulation, { against })).exit).toBe('refused')
  },
)

it.each(['step.intent', 'commit', 'change.confirmed', 'step.settled'])(
  'resumes after a kill at the %s of its change, and leaves a group alone that has read on since',
  async (point) => {
    const first = await openRecovered()
    await write(first, 30)
    const reference = await openRecovered()
    const { lines } = reference.store.find((await repair(reference)).run).read()
    const findLine = (type: string) =>
      1 + lines.findIndex((line) => line.includes(`"${type}"`) && line.includes(':"set-groups-back"'))
    if (point === 'commit') first.crashBeforeLine(findLine('change.confirmed'))
    else first.crashAfterLine(findLine(point))
    const earlier = first.store.list()
    await repair(first).catch(() => {})

    const second = first.reboot()
    const resumed = second.store.list().find((run) => !earlier.includes(run)) ?? ''
    const isSet = point !== 'step.intent'
    expect(readOffsets(second)['audit']).toBe(isSet ? 10 : 15)
    if (isSet) readOn(second, 'audit', 25)
    const { verdict } = await repair(second, { resumed, takeOver: resumed })
    expect(verdict.cause).toBe(point === 'commit' ? 'incomplete' : null)
    expect(readOffsets(second)).toEqual({ reports: 2, billing: 10, audit: isSet ? 25 : 10 })
  },
)

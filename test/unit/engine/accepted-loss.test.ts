// What may be lost, who agreed to it, and what that makes of the run's end.
import { describe, expect, it } from 'vitest'
import { formatPartitionRanges, joinPartitions, parsePartitionRanges } from '../../../src/engine/accepted-loss.ts'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { ApprovalGrants } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { act, type Runbook, type RunbookPart, type Task, type WriteTask } from '../../../src/engine/task.ts'
import { type Known, known, unknown } from '../../../src/model/known.ts'
import { buildLossFinding } from '../../../src/model/loss.ts'
import { hours, minutes } from '../../../src/units.ts'
import {
  createRoom,
  type LampRoom,
  type LampTarget,
  makeLampRunbook,
  prepareLampRun,
  switchOn,
  verifyLight,
} from '../../helpers/lamps.ts'

const PARTITIONS = ['orders-0', 'orders-1', 'orders-2', 'bills-0']

/** A switch that gives up every record of a backup's partitions, or only those that are named. */
const givingUp = (room: LampRoom, allPartitions: boolean, window?: Known<number>): Task =>
  act<LampTarget>({
    ...(switchOn(room, 'hall') as unknown as WriteTask<LampTarget>),
    effect: 'lose-data',
    losses: () => ({
      headline: 'The last 35 min will be lost.',
      partitions: PARTITIONS,
      ...(allPartitions ? { allPartitions } : {}),
      statement: ['35 min of records'],
      challenge: '35',
    }),
    ...(window === undefined ? {} : { lossWindow: () => window }),
  })

const proof = (window?: Known<number>, loss = buildLossFinding('leaders', 'toy')): Task =>
  ({ ...verifyLight('hall'), loss: () => loss, ...(window === undefined ? {} : { lossWindow: () => window }) }) as Task

const inTime = (...parts: readonly RunbookPart[]): Runbook<null> => ({
  ...makeLampRunbook(...parts),
  objectives: { rto: hours(4), rpoRecords: 0, rpoWindow: hours(1) },
})

it('a refusal names many partitions as ranges, and other lists in full', () => {
  const many = Array.from({ length: 288 }, (_, at) => `orders-${at}`)
  expect(joinPartitions([...many, 'audit-log-2'])).toBe('orders:0-287, audit-log:2')
  expect(joinPartitions(many.slice(0, 2))).toBe('orders-0, orders-1')
  expect(joinPartitions([...many, 'broker 2'])).toBe([...many, 'broker 2'].join(', '))
})

describe('the partitions whose data loss the operator must accept', () => {
  it('are formatted as ranges by topic, which parse back to the same partitions', () => {
    const names = [...PARTITIONS, 'a-b-7', 'a-b-9', 'a-b-8', 'a-b-11']
    const ranges = formatPartitionRanges(names)
    expect(ranges).toEqual(['orders:0-2', 'bills:0', 'a-b:7-9,11'])
    expect(new Set(ranges.flatMap((range) => parsePartitionRanges(range) ?? []))).toEqual(new Set(names))
  })

  const ended = async (every: boolean, acceptLoss: readonly string[]) => {
    const room = createRoom('hall')
    const grants: ApprovalGrants = { allow: ['lose-data'], confirm: 'simulated', acceptLoss }
    const at = prepareLampRun(room, inTime(givingUp(room, every), proof()), {
      approver: createGrantApprover(grants, 'simulated'),
    })
    return { result: await executeRun(at.deps), thrown: room.switched.length }
  }

  it.each([
    ['with --accept-loss all if the loss covers the whole backup', true, ['all']],
    ['one by one if the loss covers the whole backup', true, PARTITIONS],
    ['one by one if the loss does not cover the whole backup', false, PARTITIONS],
  ])('can be accepted %s', async (_, every, accept) => {
    expect(await ended(every, accept)).toMatchObject({
      result: { exit: 'ok', lossAccepted: every ? ['all'] : PARTITIONS },
      thrown: 1,
    })
  })

  it.each([
    [
      '--accept-loss all if the loss does not cover the whole backup',
      false,
      ['all'],
      '--accept-loss orders:0-2 --accept-loss bills:0',
    ],
    ['a list that lacks one partition', true, PARTITIONS.slice(1), '--accept-loss all'],
    ['an empty list', true, [], '--accept-loss all'],
  ])('are not accepted by %s', async (_, every, accept, missing) => {
    expect(await ended(every, accept)).toMatchObject({
      result: { exit: 'approvalMissing', why: expect.stringContaining(missing), lossAccepted: [] },
      thrown: 0,
    })
  })

  it('can be accepted at a terminal only by typing the size of the loss', async () => {
    const room = createRoom('hall')
    const at = prepareLampRun(room, inTime(givingUp(room, true), proof()))
    await executeRun(at.deps)
    expect(at.asked).toMatchObject([
      {
        ask: 'type',
        challenge: '35',
        flags: ['--allow lose-data', '--confirm simulated', '--accept-loss all'],
        losses: ['orders:0-2', 'bills:0'],
      },
    ])
  })
})

describe('a recovery point objective (RPO) that is given as a time', () => {
  const endedWith = async (window: Known<number>, accepted = true) => {
    const room = createRoom('hall')
    // Records that were written after a backup cannot be counted.
    const parts = [
      accepted ? givingUp(room, true) : switchOn(room, 'hall'),
      proof(window, buildLossFinding('backup', 'toy', { doubts: ['nobody counted them'] })),
    ]
    const at = prepareLampRun(room, inTime(...parts))
    const result = await executeRun(at.deps)
    return { result, finished: at.events.at(-1), started: at.events[0] }
  }

  it('is met by an accepted loss of a shorter period, and the result states that loss', async () => {
    const { result, finished, started } = await endedWith(known(minutes(35), 'toy'))
    expect(result).toMatchObject({
      outcome: 'recovered',
      exit: 'ok',
      rpoRecords: null,
      rpoSeconds: 2100,
      lossAccepted: ['all'],
    })
    expect(result.why).toBe('recovered and verified; the records of 35 min are lost, as accepted')
    expect(finished).toMatchObject({ type: 'run.finished', exitCode: 0, rpoSeconds: 2100, lossAccepted: ['all'] })
    expect(started).toMatchObject({ type: 'run.started', rpoTargetRecords: null, rpoTargetSeconds: 3600 })
  })

  it.each([
    ['that is longer', known(minutes(61), 'toy'), true],
    ['that is shorter but was not accepted', known(minutes(35), 'toy'), false],
  ])('is missed, with exit 9, by a loss %s', async (_, window, accepted) => {
    expect((await endedWith(window, accepted)).result).toMatchObject({ outcome: 'recovered', exit: 'breached' })
  })

  it('is not met, with exit 9, if the loss cannot be measured', async () => {
    expect((await endedWith(unknown('no backup has a date', 'toy'))).result).toMatchObject({
      outcome: 'unverified',
      exit: 'breached',
      rpoSeconds: null,
    })
  })

  it('is still met after a resume, which remembers the accepted loss and does not ask again', async () => {
    const room = createRoom('hall')
    const scenario = inTime(givingUp(room, true, known(minutes(35), 'toy')), verifyLight('hall'))
    const first = prepareLampRun(room, scenario)
    // Lines: run.started, gate.asked, gate.answered, step.intent, step.acted, step.settled.
    first.simulation.crashAfterLine(6)
    await expect(executeRun(first.deps)).rejects.toThrow('killed')
    const again = prepareLampRun(room, scenario, { simulation: first.simulation.reboot() })
    expect(await executeRun(again.deps, again.simulation.store.list()[0] ?? '')).toMatchObject({
      exit: 'ok',
      rpoSeconds: 2100,
      lossAccepted: ['all'],
    })
    expect(again.asked).toEqual([])
  })
})

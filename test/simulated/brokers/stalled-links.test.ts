// kdr deletes a replica only if its broker can fetch it again: never for an unknown cause, never while the link to the
// leader looks cut, and one replica before the others.
import { describe, expect, it } from 'vitest'
import { formatFailedFetcherLog } from '../../../src/adapters/simulated/log-lines.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { createFollowerStallCheck } from '../../../src/judgement/plans/link-progress.ts'
import { planReplicaRepairs } from '../../../src/judgement/plans/replica-repairs.ts'
import { explainLaggingReplicas } from '../../../src/judgement/plans/stalled-replicas.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { known, mapKnown } from '../../../src/model/known.ts'
import { DIAGNOSIS_ASPECTS, type LaggingReplica, type Survey } from '../../../src/model/survey.ts'
import { partitionsScenario } from '../../../src/scenarios/partitions/index.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { withFacts } from '../../helpers/facts.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const scenario = await loadRunbook(partitionsScenario)
const pace = { poll: seconds(2), heartbeat: seconds(60) }

/** Broker 1 leads partitions 0 to 2 of `pay`, broker 2 leads partition 3, and broker 3 leads partition 4. */
const openCluster = (): Simulation => {
  const assignments = [
    [1, 2, 3],
    [1, 2, 3],
    [1, 2, 3],
    [2, 3, 1],
    [3, 1, 2],
  ]
  const configs = { 'min.insync.replicas': '1' }
  return openSimulation({
    mode: 'kraft',
    topics: ['pay', 'idle'].map((name) => ({ name, partitions: assignments.length, assignments, configs })),
  })
}

type LogLines = typeof formatFailedFetcherLog
const NO_LOG: LogLines = () => []

/** The follower leaves the ISR and fetches nothing more, while the leader takes a record. */
const stall = async ({ state, write }: Simulation, index: number, broker: number, log = formatFailedFetcherLog) => {
  const [partition, node] = [state.partition('pay', index), state.broker(broker)]
  if (partition === undefined || node === undefined) throw new Error('the cluster lacks this replica')
  partition.isr = partition.isr.filter((id) => id !== broker)
  state.getLog(broker, partition).failedIn = { boot: node.boot, epoch: partition.epoch }
  node.log.push(...log(broker, partition.leader, `pay-${index}`, state.getLog(broker, partition).end))
  await write.kafka.append({ topic: 'pay', partition: index }, [{ key: null, value: Buffer.from('kdr') }], NO_ABORT)
}

const diagnose = async (simulation: Simulation) =>
  diagnoseCluster(await composeRun(simulation).deps.observe(DIAGNOSIS_ASPECTS, null, NO_ABORT))

/** `deletions` has the partitions of each request that removes replicas. */
const recover = async (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) => {
  const deletions: number[][] = []
  const kafka = given.write?.kafka ?? simulation.write.kafka
  const reassign: typeof kafka.reassign = (moves, signal) => {
    const shrunk = moves.filter(({ replicas }) => (replicas?.length ?? 3) < 3)
    if (shrunk.length > 0) deletions.push(shrunk.map(({ partition }) => partition))
    return kafka.reassign(moves, signal)
  }
  const write = { ...simulation.write, kafka: { ...kafka, reassign } }
  const began = simulation.clock.now()
  const result = await executeRun(composeRun(simulation, { scenario, pace, ...given, write }).deps)
  return { result, deletions, took: simulation.clock.now() - began, hint: spellCommands(result.hint ?? '') }
}

/** Approves every gate, after `change` has happened. */
const approveAfter = (change: () => unknown): Approver => ({
  ask: async (...question) => {
    await change()
    return createDrillApprover().ask(...question)
  },
})

describe('replicas that lag without a logged cause', () => {
  it.each([
    ['a broker that is cut off', [0, 2, 3, 1, 3, 3, 4, 2], 'Broker 2 is at one end of every replica that lags'],
    ['a leader that is cut off and takes writes alone', [3, 1, 3, 3], 'Every replica that lags copies from broker 2'],
    ['one follower', [0, 2], 'Every replica that lags is on broker 2, and copies from broker 1'],
  ])(
    'are not deleted in the case of %s, and kdr names the network as the likely cause within two minutes',
    async (_, pairs, finding) => {
      const simulation = openCluster()
      for (let at = 0; at < pairs.length; at += 2) await stall(simulation, pairs[at] ?? 0, pairs[at + 1] ?? 0, NO_LOG)

      const diagnosis = await diagnose(simulation)
      expect(diagnosis).toMatchObject({ brokers: [2], next: [], because: expect.stringContaining(finding) })
      expect(diagnosis.instead).toMatch(/check the network between broker 2 and broker 1.*restart broker \d/)

      const { result, deletions, took, hint } = await recover(simulation)
      expect(deletions).toEqual([])
      expect(result).toMatchObject({ exit: 'failed', why: expect.stringContaining(finding) })
      expect(hint).toContain('check the network between broker 2')
      expect(took).toBeLessThan(minutes(2))
    },
  )
})

describe('a replica whose fetcher has marked the partition as failed', () => {
  const failWith =
    (error: string): LogLines =>
    (...event) =>
      formatFailedFetcherLog(...event).with(1, error)

  it.each<[string, LogLines]>([
    ['the broker lacks memory', failWith('java.lang.OutOfMemoryError: Java heap space')],
    ['the broker lacks file handles', failWith('java.io.IOException: Too many open files')],
    [
      'the log has no reason, as after an outdated leader epoch',
      (...event) => formatFailedFetcherLog(...event).slice(2),
    ],
  ])('is not deleted if %s', async (_, log) => {
    const simulation = openCluster()
    await stall(simulation, 0, 2, log)
    expect(await diagnose(simulation)).toMatchObject({ next: [], instead: expect.stringContaining('restart broker 2') })
    expect(await recover(simulation)).toMatchObject({ result: { exit: 'failed' }, deletions: [] })
  })

  it('is not deleted while another partition from the same leader is stalled', async () => {
    const simulation = openCluster()
    await stall(simulation, 0, 2)
    await stall(simulation, 1, 2, NO_LOG)
    expect(await diagnose(simulation)).toMatchObject({
      next: [],
      instead: expect.stringContaining('check the network'),
    })
    expect(await recover(simulation)).toMatchObject({ result: { exit: 'failed' }, deletions: [] })
  })

  it("is deleted and fetched again if the broker's only other stalled partition has another leader", async () => {
    const simulation = openCluster()
    await stall(simulation, 0, 2)
    await stall(simulation, 4, 2, NO_LOG)
    expect(await recover(simulation)).toMatchObject({ result: { exit: 'failed' }, deletions: [[0]] })
  })

  it("is not deleted if the partition's other follower has failed too", async () => {
    const simulation = openCluster()
    for (const broker of [2, 3]) await stall(simulation, 0, broker)
    const { result, deletions } = await recover(simulation)
    expect([result.why, deletions]).toEqual([expect.stringContaining('several followers of pay-0 have failed'), []])

    // A restart would fail in the same way.
    const { instead } = await diagnose(simulation)
    expect(instead).toContain('stop broker 2, move the folder pay-0')
    expect(instead).not.toContain('restart')
  })

  it('is not deleted if fetching from its leader stalls while kdr waits for approval', async () => {
    const simulation = openCluster()
    await stall(simulation, 0, 2)
    const approver = approveAfter(() => stall(simulation, 1, 2, NO_LOG))
    const { result, deletions } = await recover(simulation, { approver })
    expect([result.why, deletions]).toEqual([expect.stringContaining('kdr keeps pay-0 on broker 2'), []])
  })

  it('is not deleted if a new fetcher takes over while kdr waits for approval', async () => {
    const simulation = openCluster()
    await stall(simulation, 0, 2)
    const line = 'INFO Added fetcher to broker 1 for partitions Map(pay-0 -> State(0))'
    const approver = approveAfter(() => simulation.state.broker(2)?.log.push(line))
    expect((await recover(simulation, { approver })).deletions).toEqual([])
  })
})

describe('several replicas whose fetchers have failed', () => {
  const breakFour = async () => {
    const simulation = openCluster()
    for (const index of [0, 1, 2, 4]) await stall(simulation, index, 2)
    return simulation
  }

  it('are deleted in two rounds: one replica first, and the rest once it has received records', async () => {
    const { result, deletions } = await recover(await breakFour())
    expect(result, result.why).toMatchObject({ exit: 'ok' })
    expect(deletions).toEqual([[0], [1, 2, 4]])
  })

  it('are left alone after the first deletion if that first replica receives no records from its leader', async () => {
    const simulation = await breakFour()
    const { kafka } = simulation.write
    const reassign: typeof kafka.reassign = async (moves, signal) => {
      const refused = await kafka.reassign(moves, signal)
      if (moves[0]?.replicas?.length === 3) await stall(simulation, 0, 2, NO_LOG)
      return refused
    }
    const { result, deletions, took } = await recover(simulation, {
      write: { ...simulation.write, kafka: { ...kafka, reassign } },
    })
    expect(deletions).toEqual([[0]])
    expect(result).toMatchObject({ exit: 'failed', why: expect.stringContaining('no progress for 5 min') })
    expect(took).toBeLessThan(minutes(7))
  })
})

/** On broker 2, pay-0 and pay-1 lag behind broker 1. `log` is what the broker has logged about pay-0. */
const stallTwo = async (log: LogLines) => {
  const simulation = openCluster()
  await stall(simulation, 0, 2, log)
  await stall(simulation, 1, 2, NO_LOG)
  return { simulation, observe: composeRun(simulation).deps.observe }
}

const changeLagging = (now: Survey, changes: Readonly<Record<string, Partial<LaggingReplica>>>): Survey => ({
  ...now,
  lagging: mapKnown(now.lagging, (all) => all.map((each) => ({ ...each, ...changes[each.partition] }))),
})

describe('a throttled replica with the same leader and follower as a failed replica', () => {
  it('postpones the deletion of the failed replica until after the throttle has been lifted', async () => {
    const { observe } = await stallTwo(formatFailedFetcherLog)
    const now = changeLagging(await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT), { 'pay-1': { throttledTo: 1000 } })
    expect(planReplicaRepairs(now, explainLaggingReplicas(withFacts(now, 'lagging', 'partitions')), [])).toMatchObject({
      throttled: ['pay'],
      refetches: [],
    })
  })

  it.each([
    ['prevents the deletion of the failed replica while it makes no progress', false, []],
    ['allows the deletion of the failed replica once it makes progress', true, [[0]]],
  ])('%s', async (_, isMoving, expected) => {
    const { simulation, observe: read } = await stallTwo(formatFailedFetcherLog)
    const move = { topic: 'pay', partition: 1, replicas: [1, 2, 3], adding: [2], removing: [] }
    let end = 1
    const observe: typeof read = async (...asked) => {
      if (isMoving) end += 1
      const now = changeLagging(await read(...asked), { 'pay-1': { throttledTo: 1e6, end } })
      return { ...now, reassigning: known([move], 'test') }
    }
    const { result, deletions, hint } = await recover(simulation, { observe, pace: { ...pace, poll: seconds(30) } })
    expect(deletions, result.why).toEqual(expected)
    if (!isMoving) expect(hint, result.why).toContain('check the network')
  })
})

describe('the restart of a stalled follower', () => {
  type Changes = (at: number) => Parameters<typeof changeLagging>[1]
  const both = (change: Partial<LaggingReplica>) => () => ({ 'pay-0': change, 'pay-1': change })
  const otherMoves: Changes = (at) => ({ 'pay-1': { end: at } })

  it.each<[string, boolean, LogLines, Changes]>([
    ['is needed if no replica from the same leader makes progress', true, NO_LOG, both({})],
    [
      'is needed for a failed fetcher although another replica makes progress',
      true,
      formatFailedFetcherLog,
      otherMoves,
    ],
    ['is needed if the broker has not opened the replicas', true, NO_LOG, both({ end: null, refusal: 'NOT_LEADER' })],
    ['is not needed while another replica from the same leader makes progress', false, NO_LOG, otherMoves],
    ['is not needed while a throttle explains the pause', false, NO_LOG, both({ throttledTo: 1000 })],
    ['is not needed if the log end offsets could not be read', false, NO_LOG, both({ end: null })],
  ])('%s', async (_, isNeeded, log, changes) => {
    const now = await (await stallTwo(log)).observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
    const check = createFollowerStallCheck(2)
    const checkAt = (at: number) => check({ ...changeLagging(now, changes(at)), takenAt: seconds(at) })
    expect([0, 5, 31].map(checkAt)).toEqual([false, false, isNeeded])
  })
})

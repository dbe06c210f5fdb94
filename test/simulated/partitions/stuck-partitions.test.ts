// Replicas that do not catch up, hanging transactions and stopped cleaners: named by the diagnosis, and repaired by the
// command that it advises or by a recovery that waits for them.
import { describe, expect, it } from 'vitest'
import { createSimTopic } from '../../../src/adapters/simulated/controller.ts'
import { CLEANER_DIED_LOG, formatFailedFetcherLog } from '../../../src/adapters/simulated/log-lines.ts'
import { createDrillApprover, createGrantApprover } from '../../../src/engine/approval.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { createStallDetector } from '../../../src/judgement/plans/stalled-replicas.ts'
import { known, unknown } from '../../../src/model/known.ts'
import { formatPartition } from '../../../src/model/partitions.ts'
import { DIAGNOSIS_ASPECTS, findBrokerNode } from '../../../src/model/survey.ts'
import type { PartitionFault } from '../../../src/ports/faults.ts'
import type { PlatformReader } from '../../../src/ports/platform.ts'
import { partitionsScenario } from '../../../src/scenarios/partitions/index.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, singleBrokerRunbook } from '../../helpers/runbooks.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'
import { describeKillsAtChanges } from '../kill-and-resume.ts'
import type { Simulation } from '../simulation.ts'

const scenario = await loadRunbook(partitionsScenario)
const pace = { poll: seconds(2), heartbeat: seconds(60) }

/** Broker 3 is the victim. Broker 2 leads, unless the fault is about a cleaner. */
const breakWith = async (fault: PartitionFault, mode: 'zookeeper' | 'kraft' = 'zookeeper') => {
  const simulation = openSimulation({ mode })
  await simulation.faults.inject(fault, {}, NO_ABORT)
  return simulation
}
const getStuck = ({ world }: Simulation) => {
  const found = world.partitions().find(({ topic, index }) => topic.name.startsWith('sample-') && index === 0)
  if (found === undefined) throw new Error('the fault made no topic')
  return found
}
const locate = (simulation: Simulation) => ({ topic: getStuck(simulation).topic.name, partition: 0 })
const diagnose = async (simulation: Simulation) =>
  diagnoseCluster(await composeRun(simulation).deps.observe(DIAGNOSIS_ASPECTS, null, NO_ABORT))
const recover = async (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) => {
  const { deps, events } = composeRun(simulation, { scenario, pace, ...given })
  const result = await executeRun(deps)
  const acts = events.flatMap((event) => (event.type === 'step.intent' ? [event.step] : []))
  return { result, acts: acts.filter((id) => id !== 'canary' && id !== 'elect-preferred') }
}
const observeThrough = ({ endpoints, zookeeperServers: zookeeper }: Simulation, ports: Simulation['ports']) =>
  createSurveyTaker(ports, { endpoints, zookeeper, deadline: seconds(6) })
const shrinkTo = (simulation: Simulation, replicas: readonly number[]) => {
  // The controller of the simulation would wait for the replica that is stuck.
  const partition = getStuck(simulation)
  Object.assign(partition, { replicas, isr: partition.isr.filter((id) => replicas.includes(id)) })
  partition.topic.configs.set('min.insync.replicas', '1')
}

const REPAIRS: readonly (readonly [PartitionFault, RegExp, readonly string[]])[] = [
  ['leave-throttle', /-0 on broker 3 is held back by a replication throttle/, ['lift-leftover-throttle']],
  ['damage-leader-copy', /its leader, broker 2, is damaged/, ['leave-damaged-copies', 'fetch-again']],
  ['fail-follower', /marked the partition as failed \(OffsetsOutOfOrder/, ['fetch-again']],
  ['hang-transaction', /producer 4711 hangs/, ['abort-transactions']],
  ['damage-compacted-copy', /cleaner of broker 3 has given up/, ['leave-damaged-copies', 'fetch-again']],
  ['kill-cleaner', /cleaner of broker 3 has died \(OutOfMemoryError/, ['restart-cleaners']],
]

describe.each(REPAIRS)('a partition that is stuck after the fault %s', (fault, cause, repairs) => {
  it('is diagnosed, previewed in a dry run, and repaired', async () => {
    const simulation = await breakWith(fault, 'kraft')
    const { replicas } = getStuck(simulation)
    expect(await diagnose(simulation)).toMatchObject({
      verdict: 'at-risk',
      because: expect.stringMatching(cause),
      next: expect.arrayContaining(['recover', 'partitions']),
    })
    const preview = composeRun(simulation, { scenario })
    expect((await rehearse(preview.deps)).exit).toBe('ok')
    const gated = preview.events.flatMap((event) => (event.type === 'step.withheld' && event.gate ? [event.step] : []))
    expect(gated.filter((id) => id !== 'elect-preferred')).toEqual(repairs)
    const { result, acts } = await recover(simulation)
    expect(result, result.why).toMatchObject({ exit: 'ok', rpoRecords: 0 })
    expect(acts).toEqual(repairs)
    expect(getStuck(simulation).replicas).toEqual(replicas)
    expect((await diagnose(simulation)).verdict).toBe('healthy')
    expect(listViolations(simulation)).toEqual([])
  })
})

describe('a recovery that waits for a replica', () => {
  it.each([
    ['leave-throttle', singleBrokerRunbook, 'lift-leftover-throttle'],
    ['damage-leader-copy', singleBrokerRunbook, 'fetch-again'],
    ['leave-throttle', multiBrokerRunbook, 'lift-leftover-throttle'],
  ] as const)('repairs the fault %s within two minutes', async (fault, runbook, last) => {
    const simulation = await breakWith(fault)
    await simulation.faults.inject(runbook === multiBrokerRunbook ? 'kill-two' : 'kill-broker', { broker: 3 }, NO_ABORT)
    const { result, acts } = await recover(simulation, { scenario: runbook })
    expect(result, result.why).toMatchObject({ exit: 'ok', rpoRecords: 0 })
    expect(acts.at(-1)).toBe(last)
    expect(result.rtoSeconds).toBeLessThan(120)
  })

  it("stops at once, and changes no replica, if the leader's copy is damaged and no other replica is in sync", async () => {
    const simulation = await breakWith('damage-leader-copy')
    shrinkTo(simulation, [2, 3])
    expect(await diagnose(simulation)).toMatchObject({ next: [], instead: expect.stringContaining('delete-records') })
    await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
    const since = simulation.clock.now()
    const { result, acts } = await recover(simulation, { scenario: singleBrokerRunbook })
    expect(result.why).toMatch(/is damaged.*bring back a broker/)
    expect(simulation.clock.now() - since).toBeLessThan(seconds(90))
    expect(acts).toEqual(['start-broker'])
  })
})

describe('a stuck replica', () => {
  it('is not deleted without --allow delete', async () => {
    const simulation = await breakWith('damage-leader-copy')
    const approver = createGrantApprover({ allow: ['change'], confirm: null, acceptLoss: [] }, 'simulated')
    expect(await recover(simulation, { approver })).toMatchObject({ result: { exit: 'approvalMissing' }, acts: [] })
  })

  it('is not deleted while the only other replica is damaged', async () => {
    const simulation = await breakWith('fail-follower')
    shrinkTo(simulation, [2, 3])
    const { backup } = simulation.ports
    let fetches = 0
    // The survey reads the records that the follower lacks. The step reads all of them.
    const fetchRaw: typeof backup.fetchRaw = async (...request) => {
      fetches += 1
      return { ...(await backup.fetchRaw(...request)), error: 'CORRUPT_MESSAGE' }
    }
    const { result, acts } = await recover(simulation, {
      ports: { ...simulation.ports, backup: { ...backup, fetchRaw } },
    })
    expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('may have the last intact records') })
    expect([fetches, acts]).toEqual([1, []])
  })

  it('is not deleted if it has records that the leader lacks', async () => {
    const simulation = await breakWith('fail-follower')
    const { kafka } = simulation.ports
    const offsets: typeof kafka.offsets = async (request, ...rest) =>
      (await kafka.offsets(request, ...rest)).map((each) => {
        if (!('broker' in request) || request.broker !== 3 || each.topic !== locate(simulation).topic) return each
        return each.partition === 0 ? { ...each, offset: known(9n, 'ListOffsets'), leaderEpoch: 0 } : each
      })
    simulation.state.broker(3)?.log.push(...formatFailedFetcherLog(3, 2, formatPartition(locate(simulation)), 9))
    const ports = { ...simulation.ports, kafka: { ...kafka, offsets } }
    const { result, acts } = await recover(simulation, { ports, observe: observeThrough(simulation, ports) })
    expect([result.why, acts]).toEqual([expect.stringMatching(/it may lack offsets \d to 8/), []])
  })

  it('is not deleted if min.insync.replicas needs it', async () => {
    const simulation = await breakWith('damage-compacted-copy')
    getStuck(simulation).topic.configs.set('min.insync.replicas', '3')
    const { result, acts } = await recover(simulation)
    expect(result.why).toContain('below min.insync.replicas')
    expect(acts).not.toContain('fetch-again')
  })
})

it("kdr deletes nothing, and advises a restart that does repair the replica, if a stuck replica's error is no longer in the broker's log", async () => {
  const simulation = await breakWith('fail-follower')
  for (const node of simulation.world.members()) node.log.length = 0
  const restart = 'recover single-broker --broker 3 --if-stalled'
  expect(await diagnose(simulation)).toMatchObject({ next: [], instead: expect.stringContaining(restart) })
  expect(await recover(simulation)).toMatchObject({ result: { exit: 'failed' }, acts: [] })

  const { result, acts } = await recover(simulation, { scenario: singleBrokerRunbook, broker: 3, ifStalled: true })
  expect(result, result.why).toMatchObject({ exit: 'ok' })
  expect(acts).not.toContain('fetch-again')
})

it('names the records that a repair by hand deletes, and asks for a decision before it', async () => {
  const simulation = await breakWith('damage-leader-copy')
  shrinkTo(simulation, [2, 3])
  const screen = await formatScreen(await readDiagnosisView(simulation))
  const lost = `all records of ${formatPartition(locate(simulation))} up to the end of the damaged batch`
  expect(screen.join(' ').replace(/ +/g, ' ')).toContain(
    `it deletes ${lost}, also the intact ones Next: decide whether you can give up ${lost}. Only if so, do the above`,
  )
  expect(screen.length).toBeLessThanOrEqual(24)
})

it.each([
  [[2, 1], /: cancel its reassignment .* Put broker 1 first/],
  [[2, 3], /^do not cancel the reassignment .* with broker 1 first and without broker 2/],
])('advises cancelling a move from %j only if that keeps the intact copy of broker 1', async (from, advice) => {
  const simulation = await breakWith('damage-leader-copy')
  Object.assign(getStuck(simulation), { moving: { from, to: [2, 1, 3] } })
  expect(String((await diagnose(simulation)).instead)).toMatch(advice)
})

it('keeps a throttle that a reassignment needs', async () => {
  const simulation = await breakWith('leave-throttle')
  Object.assign(getStuck(simulation), { moving: { from: [2, 1], to: [2, 1, 3] } })
  expect(await diagnose(simulation)).toMatchObject({
    next: [],
    because: expect.stringContaining('for its reassignment'),
  })
})

it('asks to accept the loss before it aborts a transaction that may have been committed', async () => {
  const simulation = await breakWith('hang-transaction')
  expect(String((await diagnose(simulation)).instead)).toMatch(
    /^abort it, which discards the records .* from offset \d+ on: /,
  )
  await simulation.write.kafka.reassign([{ ...locate(simulation), replicas: [1, 2, 3] }], NO_ABORT)
  await simulation.write.kafka.electLeaders('preferred', [locate(simulation)], NO_ABORT)
  expect(await recover(simulation)).toMatchObject({ result: { exit: 'declined' }, acts: [] })
  const { result } = await recover(simulation, { approver: createDrillApprover(true) })
  expect(result).toMatchObject({ exit: 'breached', why: expect.stringContaining('may have been committed') })
  expect((await diagnose(simulation)).verdict).toBe('healthy')
})

it('asks to accept the loss before it aborts a transaction whose coordinator reports a commit', async () => {
  const simulation = await breakWith('hang-transaction')
  const transactions = async () => [{ transactionalId: 'pay', producerId: 4711n, state: 'CompleteCommit' }]
  const ports = { ...simulation.ports, kafka: { ...simulation.ports.kafka, transactions } }
  const observe = observeThrough(simulation, ports)
  expect(await recover(simulation, { observe })).toMatchObject({ result: { exit: 'declined' }, acts: [] })
})

it('aborts no transaction whose coordinator may be down', async () => {
  const simulation = await breakWith('hang-transaction')
  createSimTopic(simulation.state, { name: '__transaction_state', assignments: [[3]], configs: {} })
  await simulation.faults.inject('stop-broker', { broker: 3 }, NO_ABORT)
  const { result, acts } = await recover(simulation)
  expect([result.why, acts]).toEqual([expect.stringContaining('its coordinator may be down'), []])
})

it("the diagnosis detects a dead log cleaner from the cleaner's own log file, and reports healthy if kdr may read no log", async () => {
  const simulation = openSimulation()
  const judge = async (given: Partial<PlatformReader>) => {
    const ports = { ...simulation.ports, platform: { ...simulation.ports.platform, ...given } }
    return diagnoseCluster(await observeThrough(simulation, ports)(DIAGNOSIS_ASPECTS, null, NO_ABORT)).verdict
  }
  const refuse = () => Promise.reject(new Error('forbidden'))
  expect(await judge({ logs: async () => [], cleanerLog: async () => CLEANER_DIED_LOG })).toBe('at-risk')
  expect(await judge({ logs: refuse, cleanerLog: refuse })).toBe('healthy')
  // The log of the incarnation before is history.
  expect(await judge({ logs: async (_, { previous }) => (previous ? CLEANER_DIED_LOG : []) })).toBe('healthy')
})

it("reads the log of a dead broker while another request for the cluster's state hangs", async () => {
  const simulation = await breakWith('leave-throttle')
  await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
  const { kafka, platform, clock } = simulation.ports
  const logs: typeof platform.logs = (...request) => clock.sleep(50, NO_ABORT).then(() => platform.logs(...request))
  const offsets: typeof kafka.offsets = (_, __, signal) => clock.sleep(seconds(60), signal).then(() => [])
  const ports = { ...simulation.ports, kafka: { ...kafka, offsets }, platform: { ...platform, logs } }
  const survey = await observeThrough(simulation, ports)(DIAGNOSIS_ASPECTS, null, NO_ABORT)
  expect(findBrokerNode(survey, 1)?.signals.known).toBe(true)
})

describeKillsAtChanges([
  {
    name: 'a damaged leader',
    broken: () => breakWith('damage-leader-copy'),
    given: { scenario },
    same: (simulation, always) => ({ ...always, replicas: getStuck(simulation).replicas }),
  },
])

it('adds a replica back on resume if a failed run had removed it', async () => {
  const simulation = await breakWith('fail-follower')
  const { kafka } = simulation.write
  const reassign: typeof kafka.reassign = async (moves, signal) => {
    if (moves[0]?.replicas?.length === 3) throw new Error('the connection is lost')
    return kafka.reassign(moves, signal)
  }
  const { result } = await recover(simulation, { write: { ...simulation.write, kafka: { ...kafka, reassign } } })
  expect([result.exit, getStuck(simulation).replicas]).toEqual(['failed', [2, 1]])
  expect((await executeRun(composeRun(simulation, { scenario, pace }).deps, result.run)).exit).toBe('ok')
  expect(getStuck(simulation)).toMatchObject({ replicas: [2, 1, 3], isr: expect.arrayContaining([3]) })
})

describe('a replica that never begins to follow', () => {
  const observeWith = async (why: string, log: (name: string) => readonly string[] = () => []) => {
    const simulation = await breakWith('fail-follower')
    const { kafka, platform } = simulation.ports
    const offsets: typeof kafka.offsets = async (query, ...rest) =>
      (await kafka.offsets(query, ...rest)).map((each) =>
        query.kind === 'local-end' ? { ...each, offset: unknown(why, 'test') } : each,
      )
    const logs = async () => log(formatPartition(locate(simulation)))
    const ports = { ...simulation.ports, kafka: { ...kafka, offsets }, platform: { ...platform, logs } }
    return { simulation, observe: observeThrough(simulation, ports) }
  }

  it("makes the recovery stop waiting within a minute if the broker's log shows that the replica has another topic id", async () => {
    const { simulation, observe } = await observeWith('NOT_LEADER_OR_FOLLOWER', (name) => [
      `ERROR [Broker id=3] Topic ID in memory: a does not match the topic ID for partition ${name} received: b.`,
    ])
    const [began, { deps }] = [simulation.clock.now(), composeRun(simulation, { scenario, pace })]
    expect((await executeRun({ ...deps, observe })).why).toMatch(/-0 on broker 3 .* has another topic id/)
    expect(simulation.clock.now() - began).toBeLessThan(seconds(60))
  })

  it.each([
    ['NOT_LEADER_OR_FOLLOWER', /-0 on broker 3 has not begun to follow/],
    ['no answer', /-0 on broker 3 is not in sync/],
  ])(
    'is named as stalled after lagging for half a minute for the reason "%s", even while its broker makes progress on another replica',
    async (why, because) => {
      const { simulation, observe } = await observeWith(why)
      const now = await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
      if (!now.partitions.known || !now.lagging.known) throw new Error('the survey is incomplete')
      const [stuck, table] = [now.lagging.value, now.partitions.value]
      const [other] = [...table.rows()].filter((row) => row.topic !== locate(simulation).topic && row.leader === 1)
      const partitions = known(
        table.map((row) => ({ ...row, isr: row.isr.filter((id) => id !== 3) })),
        'test',
      )
      const detect = createStallDetector(false)
      const detectAt = (at: number) => {
        const copying = { partition: formatPartition(other ?? table.row(0)), broker: 3, end: at, behind: 100 - at }
        return detect({ ...now, partitions, takenAt: seconds(at), lagging: known([...stuck, copying], 'test') })
      }
      expect([0, 20, 31].map(detectAt)).toMatchObject([[], [], [{ because: expect.stringMatching(because) }]])
    },
  )
})

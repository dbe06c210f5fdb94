// Coordinators of groups and transactions that refuse, load for long, or cannot load their copy: what the diagnosis
// says, and how `recover partitions` repairs them.
import { describe, expect, it } from 'vitest'
import { appendToLeader } from '../../../src/adapters/simulated/controller.ts'
import type { SimPartition } from '../../../src/adapters/simulated/state.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { listNotChecked } from '../../../src/judgement/diagnosis/diagnose.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { COORDINATOR_LIMIT_MS, type CoordinatorKind, TOPIC_BY_COORDINATOR } from '../../../src/model/coordinators.ts'
import { DIAGNOSIS_ASPECTS } from '../../../src/model/survey.ts'
import type { KafkaReader } from '../../../src/ports/kafka.ts'
import { partitionsScenario } from '../../../src/scenarios/partitions/index.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { electDamagedCopy } from '../../contract/coordinators.contract.ts'
import { readPartitionRow } from '../../contract/subject.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { toCoordinatorSubject } from '../coordinator-subject.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'
import { describeKillsAtChanges } from '../kill-and-resume.ts'
import type { Simulation } from '../simulation.ts'

const scenario = await loadRunbook(partitionsScenario)
const pace = { poll: seconds(2), heartbeat: seconds(60) }
const OFFSETS_0 = { topic: TOPIC_BY_COORDINATOR.group, partition: 0 }

/** Broker 1 leads partition 0 of both topics. */
const openCluster = async (mode: 'kraft' | 'zookeeper' = 'kraft', assignments?: number[][]) => {
  const simulation = openSimulation({ mode, registries: 0, topics: [{ name: 'orders', partitions: 1 }] })
  const subject = toCoordinatorSubject(simulation, assignments)
  for (const kind of ['group', 'transaction'] as const) await subject.useCoordinator(kind)
  return { simulation, subject }
}

/** Broker 2 leads partition 0 with a damaged copy. Its replicas are 2, 1 and 3. */
const breakCoordinator = async (kind: CoordinatorKind, mode: 'kraft' | 'zookeeper' = 'kraft') => {
  const opened = await openCluster(mode)
  return { ...opened, row: await electDamagedCopy(opened.subject, kind, 0) }
}

type Answer = (broker: number, kind: CoordinatorKind, error: string | null) => string | null

/** Replaces the answers of the coordinators in all later surveys. */
const changeAnswers = ({ ports: { kafka }, endpoints }: Simulation, change: Answer): void => {
  const ask = kafka.coordinatorErrors
  const coordinatorErrors: KafkaReader['coordinatorErrors'] = async (endpoint, kind, ids, signal) =>
    (await ask(endpoint, kind, ids, signal)).map((error) => change(endpoints.indexOf(endpoint) + 1, kind, error))
  Object.assign(kafka, { coordinatorErrors })
}

/** Lets the group coordinators of one broker answer with an error, for this long. */
const failGroups = (simulation: Simulation, id: number, answer: string, duration = Number.POSITIVE_INFINITY) => {
  const end = simulation.clock.now() + duration
  changeAnswers(simulation, (broker, kind, error) =>
    broker === id && kind === 'group' && error === null && simulation.clock.now() < end ? answer : error,
  )
}

const dropInfoLines = ({ ports: { platform } }: Simulation): void => {
  const read = platform.logs
  const logs: typeof read = async (...args) => (await read(...args)).filter((line) => !/\bINFO\b/.test(line))
  Object.assign(platform, { logs })
}

const diagnose = async ({ ports, endpoints, zookeeperServers: zookeeper, clock }: Simulation, kafkaOnly = false) => {
  const start = clock.now()
  const observe = createSurveyTaker(ports, { endpoints, zookeeper, deadline: seconds(6), kafkaOnly })
  const survey = await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
  const diagnosis = diagnoseCluster(survey)
  const advice = spellCommands(diagnosis.instead ?? '')
  return { ...diagnosis, advice, notChecked: listNotChecked(survey), took: clock.now() - start }
}

const recover = async (simulation: Simulation) => {
  const { deps, events } = composeRun(simulation, { scenario, pace })
  const result = await executeRun(deps)
  const acts = events.flatMap((event) => (event.type === 'step.intent' ? [event.step] : []))
  return { result, acts: acts.filter((id) => id !== 'canary' && id !== 'elect-preferred') }
}

describe('a coordinator that cannot load its copy', () => {
  it.each([
    ['group', 'kraft', /group coordinator on broker 2 could not load __consumer_offsets-0 .*cannot join or commit/],
    ['group', 'zookeeper', /could not load __consumer_offsets-0 .*may get old offsets, or none/],
    ['transaction', 'kraft', /could not load __transaction_state-0 .*may have forgotten transactions/],
  ] as const)('is diagnosed, previewed and replaced: %s, %s', async (kind, mode, cause) => {
    const { simulation, subject, row } = await breakCoordinator(kind, mode)
    const diagnosis = await diagnose(simulation)
    expect(diagnosis).toMatchObject({ verdict: 'at-risk', because: expect.stringMatching(cause), brokers: [2] })
    expect(diagnosis.next.slice(0, 3)).toEqual(['recover', 'partitions', '--if-needed'])
    expect(diagnosis.took).toBeLessThan(seconds(2))

    const preview = composeRun(simulation, { scenario })
    expect((await rehearse(preview.deps)).exit).toBe('ok')
    const gated = preview.events.flatMap((event) => (event.type === 'step.withheld' && event.gate ? [event.step] : []))
    expect(gated.slice(0, 2)).toEqual(['leave-damaged-copies', 'fetch-again'])

    const { result, acts } = await recover(simulation)
    expect(result, result.why).toMatchObject({ exit: 'ok', rpoRecords: 0 })
    expect(acts).toEqual(['leave-damaged-copies', 'fetch-again'])
    expect(await readPartitionRow(subject, row.topic)).toMatchObject({ leader: 2, replicas: row.replicas })
    expect((await diagnose(simulation)).verdict).toBe('healthy')
    expect(listViolations(simulation)).toEqual([])
  })

  it('keeps its copy until the new coordinator has loaded', async () => {
    const { simulation } = await breakCoordinator('group')
    const loadedAt = simulation.clock.now() + minutes(2)
    failGroups(simulation, 1, 'COORDINATOR_LOAD_IN_PROGRESS', minutes(2))
    const { kafka } = simulation.write
    const [reassign, removals] = [kafka.reassign, [] as number[]]
    kafka.reassign = (moves, signal) => {
      if (moves[0]?.replicas?.length === 2) removals.push(simulation.clock.now())
      return reassign(moves, signal)
    }
    const { result } = await recover(simulation)
    expect(result.exit, result.why).toBe('ok')
    expect(removals.map((at) => at >= loadedAt)).toEqual([true])
  })

  it('tries the third replica if the second is damaged too', async () => {
    const { simulation, subject, row } = await breakCoordinator('group', 'zookeeper')
    subject.damageCopy(1, row)
    const { result, acts } = await recover(simulation)
    expect(result.exit, result.why).toBe('ok')
    expect(acts).toEqual(['leave-damaged-copies', 'leave-damaged-copies', 'fetch-again', 'fetch-again'])
  })

  it.each(['kraft', 'zookeeper'] as const)('deletes nothing if every copy is damaged (%s)', async (mode) => {
    const { simulation, subject, row } = await breakCoordinator('group', mode)
    for (const broker of [1, 3]) subject.damageCopy(broker, row)
    const { result, acts } = await recover(simulation)
    expect(result.exit).not.toBe('ok')
    expect(acts).toEqual(['leave-damaged-copies', 'leave-damaged-copies'])
    const diagnosis = await diagnose(simulation)
    expect(diagnosis).toMatchObject({ next: [], advice: expect.stringContaining('no replica of __consumer_offsets-0') })
  })

  it('keeps its copy if the new coordinator answers, but kdr cannot read its log and finds its copy damaged', async () => {
    const { simulation, subject, row } = await breakCoordinator('group', 'zookeeper')
    appendToLeader(simulation.state, simulation.state.partition(row.topic, 0) as SimPartition, [
      { key: null, value: null },
    ])
    subject.damageCopy(1, row)
    const { platform } = simulation.ports
    const { logs } = platform
    const hideLog: typeof logs = async (name, ...rest) => {
      if (name === 'kafka1') throw new Error('permission denied')
      return logs(name, ...rest)
    }
    Object.assign(platform, { logs: hideLog })
    const { result, acts } = await recover(simulation)
    expect([result.why, acts]).toEqual([expect.stringContaining('last intact records'), ['leave-damaged-copies']])
  })

  it('is repaired once, and healthy afterwards, if the brokers log no INFO lines', async () => {
    const { simulation } = await breakCoordinator('group')
    dropInfoLines(simulation)
    expect((await diagnose(simulation)).because).toMatch(/could not load __consumer_offsets-0 \(CorruptRecord/)
    const { result, acts } = await recover(simulation)
    expect([result.exit, acts], result.why).toEqual(['ok', ['leave-damaged-copies', 'fetch-again']])
    expect((await diagnose(simulation)).verdict).toBe('healthy')
  })

  it('is an open question if it answers, and its log would not show a later load', async () => {
    const { simulation } = await breakCoordinator('transaction')
    dropInfoLines(simulation)
    const { verdict, notSeen } = await diagnose(simulation)
    expect([verdict, spellCommands(notSeen)]).toEqual([
      'healthy',
      [expect.stringMatching(/^whether broker 2 has loaded __transaction_state-0 since it logged a failure/)],
    ])
  })

  it('gets only advice if it has the only replica', async () => {
    const { simulation, subject } = await openCluster('kraft', [[1], [2]])
    subject.damageCopy(1, await readPartitionRow(subject, OFFSETS_0.topic))
    await simulation.faults.inject('stop-broker', { broker: 1 }, NO_ABORT)
    await simulation.write.platform.start({ name: 'kafka1', uid: null }, NO_ABORT)
    await simulation.clock.sleep(minutes(1))
    expect(await diagnose(simulation)).toMatchObject({
      verdict: 'at-risk',
      next: [],
      advice: expect.stringMatching(
        /^__consumer_offsets-0 has no other replica, so do not delete it.* save the folder.* loses the committed offsets in the damaged segment/,
      ),
    })
    const { result, acts } = await recover(simulation)
    expect([result.exit === 'ok', acts]).toEqual([false, []])
  })

  it('loses its leadership but keeps its copy if kdr may not ask the new coordinator', async () => {
    const { simulation } = await breakCoordinator('group')
    changeAnswers(simulation, () => 'GROUP_AUTHORIZATION_FAILED')
    const { result, acts } = await recover(simulation)
    expect([result.exit === 'ok', acts]).toEqual([false, ['leave-damaged-copies']])
  })

  it('has no transaction aborted that it has forgotten', async () => {
    const { simulation } = await breakCoordinator('transaction')
    await simulation.faults.inject('hang-transaction', {}, NO_ABORT)
    expect((await recover(simulation)).acts).toEqual(['leave-damaged-copies', 'fetch-again'])
    // The sound coordinator does not know it either, so it hangs indeed.
    expect((await recover(simulation)).acts).toEqual(['abort-transactions'])
  })
})

describeKillsAtChanges([
  {
    name: 'a coordinator with a damaged copy',
    broken: async () => (await breakCoordinator('group')).simulation,
    given: { scenario },
    same: ({ state }, always) => ({ ...always, replicas: state.partition(OFFSETS_0.topic, 0)?.replicas }),
  },
])

describe('the diagnosis of coordinators', () => {
  it('reports a refusal that lasts, also without a line in the log', async () => {
    const { simulation } = await breakCoordinator('group')
    simulation.state.broker(2)?.log.splice(0)
    const diagnosis = await diagnose(simulation)
    expect(diagnosis.because).toMatch(/on broker 2 leads __consumer_offsets-0, but keeps answering NOT_COORDINATOR/)
    expect(diagnosis.took).toBeGreaterThanOrEqual(COORDINATOR_LIMIT_MS)
    expect(await recover(simulation)).toMatchObject({
      result: { exit: 'ok' },
      acts: ['leave-damaged-copies', 'fetch-again'],
    })
  })

  it.each(['NOT_COORDINATOR', 'COORDINATOR_LOAD_IN_PROGRESS'])('ignores %s that passes', async (answer) => {
    const { simulation } = await openCluster()
    failGroups(simulation, 1, answer, COORDINATOR_LIMIT_MS - seconds(1))
    expect(await diagnose(simulation)).toMatchObject({ verdict: 'healthy', notSeen: [], notChecked: [] })
  })

  it('ignores the refusals of a broker that has lost the leadership', async () => {
    const { simulation } = await openCluster()
    const { kafka } = simulation.write
    await kafka.reassign([{ ...OFFSETS_0, replicas: [2, 1, 3] }], NO_ABORT)
    changeAnswers(simulation, (broker, kind, error) => (kind === 'group' && broker !== 3 ? 'NOT_COORDINATOR' : error))
    await kafka.reassign([{ ...OFFSETS_0, partition: 1, replicas: [3, 2, 1] }], NO_ABORT)
    const moved = [OFFSETS_0, { ...OFFSETS_0, partition: 1 }]
    const electing = simulation.clock.sleep(seconds(3)).then(() => kafka.electLeaders('preferred', moved, NO_ABORT))
    const { verdict, notSeen } = await diagnose(simulation)
    expect([verdict, spellCommands(notSeen)]).toEqual([
      'healthy',
      [expect.stringMatching(/leadership has just changed$/)],
    ])
    await electing
  })

  it('reports a long load, and advises no recovery', async () => {
    const { simulation } = await openCluster()
    failGroups(simulation, 1, 'COORDINATOR_LOAD_IN_PROGRESS')
    expect(await diagnose(simulation)).toMatchObject({
      verdict: 'at-risk',
      because: expect.stringContaining('broker 1 has been loading __consumer_offsets-0 for over 8 s'),
      next: [],
      advice: expect.stringMatching(/^wait/),
    })
    expect((await recover(simulation)).acts).toEqual([])
  })

  it('does not wait for a load while a broker is down', async () => {
    const { simulation } = await openCluster()
    await simulation.faults.inject('stop-broker', { broker: 3 }, NO_ABORT)
    failGroups(simulation, 1, 'COORDINATOR_LOAD_IN_PROGRESS')
    const { verdict, took } = await diagnose(simulation)
    expect([verdict, took < COORDINATOR_LIMIT_MS]).toEqual(['single-broker', true])
  })

  it('says "not checked" if the login may not ask, or the brokers lack the request', async () => {
    const { simulation } = await openCluster()
    changeAnswers(simulation, (_, kind) => {
      if (kind === 'transaction') throw new KdrError('not offered', { code: 'api-not-offered' })
      return 'GROUP_AUTHORIZATION_FAILED'
    })
    expect(await diagnose(simulation)).toMatchObject({
      verdict: 'healthy',
      notSeen: [],
      notChecked: [
        'group coordinators: kdr may not describe all groups',
        'transaction coordinators: the brokers do not offer the request',
      ],
    })
  })

  it('says "not checked" if other brokers serve the refused ids', async () => {
    const { simulation } = await openCluster()
    changeAnswers(simulation, (broker, kind, error) => {
      if (kind === 'transaction') return error
      return broker === 3 ? null : 'NOT_COORDINATOR'
    })
    const { verdict, notChecked } = await diagnose(simulation)
    expect([verdict, notChecked]).toEqual([
      'healthy',
      [expect.stringMatching(/^group coordinators: the brokers place/)],
    ])
  })

  it('does not ask a managed service', async () => {
    const { simulation } = await openCluster()
    changeAnswers(simulation, () => 'NOT_COORDINATOR')
    Object.assign(simulation.ports.kafka, {
      capabilities: async () => ({ selfRun: false, isService: true, lacking: {} }),
    })
    const { verdict, notChecked } = await diagnose(simulation, true)
    expect([verdict, notChecked]).toEqual([
      'healthy',
      expect.arrayContaining(['group coordinators: a managed service runs them']),
    ])
  })

  it('is unknown if the coordinators of brokers that are up never answer', async () => {
    const { simulation } = await openCluster()
    simulation.state.hooks.hangs = (name) => name === 'kafka.coordinatorErrors'
    expect(await diagnose(simulation)).toMatchObject({
      verdict: 'unknown',
      because: expect.stringMatching(/whether the coordinators on brokers 1, 2.* serve: no answer for 8 s/),
      advice: expect.stringMatching(/^check the log/),
    })
  })

  it('asks again after a timeout', async () => {
    const { simulation } = await openCluster()
    const end = simulation.clock.now() + seconds(7)
    simulation.state.hooks.hangs = (name) => name === 'kafka.coordinatorErrors' && simulation.clock.now() < end
    expect(await diagnose(simulation)).toMatchObject({ verdict: 'healthy', notSeen: [] })
  })

  it('names coordinators that kdr cannot connect to as an open question', async () => {
    const { simulation } = await openCluster()
    changeAnswers(simulation, () => {
      throw new Error('connection closed')
    })
    expect(spellCommands((await diagnose(simulation)).notSeen)).toEqual([
      expect.stringMatching(/^whether the coordinators on brokers 1, 2.* serve: connection closed/),
    ])
  })
})

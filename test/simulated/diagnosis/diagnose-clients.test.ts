// What `kdr diagnose` and `kdr recover` say about clients on a cluster whose servers are healthy.
import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { appendLog } from '../../../src/adapters/simulated/lifecycle.ts'
import { getDiagnosisExit, toDiagnosisJson } from '../../../src/cli/commands/diagnose/diagnose.ts'
import { toDiagnosedState } from '../../../src/cli/commands/recover/loop.ts'
import { sumBy } from '../../../src/collections.ts'
import { known, mapKnown, unknown, unknownBecause } from '../../../src/model/known.ts'
import { DIAGNOSIS_ASPECTS, type OpenTransaction, type Survey } from '../../../src/model/survey.ts'
import { diagnoseAndAdvise } from '../../../src/operations/diagnose/advise.ts'
import { buildDiagnosisView, type DiagnosisView } from '../../../src/operations/diagnose/view.ts'
import type { World } from '../../../src/operations/world.ts'
import type { KafkaReader } from '../../../src/ports/kafka.ts'
import { recoverUntilHealthy } from '../../../src/scenarios/shared/recovery-loop.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { type Millis, minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { changeBroker, changeNode, UNKNOWN_VALUE, withDeadBroker } from '../../helpers/survey.ts'
import { formatScreen } from '../diagnose-screen.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { openPorts } from '../operations.ts'
import { recoverAlone } from '../recover-alone.ts'
import { produceSampleRecords } from '../restore-setup.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'
import { transcribeRun } from '../transcript.ts'

const TOPICS = [
  { name: 'orders', partitions: 1 },
  { name: '__consumer_offsets', partitions: 3, configs: { 'min.insync.replicas': '2' } },
]

/** A cluster whose log orders-0 has the offsets from `start` to 100. */
const openCluster = async (start = 50n, options: Partial<SimulationOptions> = {}): Promise<Simulation> => {
  const simulation = openSimulation({ mode: 'kraft', registries: 0, topics: TOPICS, ...options })
  await produceSampleRecords(simulation, 'orders', 0, 0, 100, 10)
  await simulation.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: start }], NO_ABORT)
  return simulation
}

/** `subscribed`: the topics that its members read; null: the group has no members. */
const setGroup = ({ state }: Simulation, group: string, offset: bigint, subscribed: readonly string[] | null) => {
  const offsets = new Map([['orders-0', { topic: 'orders', partition: 0, offset, leaderEpoch: -1, metadata: '' }]])
  const members = subscribed === null ? { state: 'Empty' } : { state: 'Stable', topics: subscribed }
  state.groups.set(group, { protocolType: 'consumer', offsets, ...members })
}

/** The consumers of the group fail after 2 s, between the two samples of a diagnosis. */
const failSoon = (simulation: Simulation, group: string, offset: bigint): void => {
  setGroup(simulation, group, offset, ['orders'])
  void simulation.clock.sleep(seconds(2)).then(() => setGroup(simulation, group, offset, null))
}

interface DiagnoseOptions {
  /** Replaces requests of the part that reads about clients. */
  readonly kafka?: Partial<KafkaReader>
  readonly changeSurvey?: (survey: Survey) => Survey
  readonly previous?: DiagnosisView
  readonly mayWait?: boolean
}

const diagnose = async (simulation: Simulation, options: DiagnoseOptions = {}): Promise<DiagnosisView> => {
  const { kafka, changeSurvey = (survey) => survey, previous, mayWait = true } = options
  const ports = openPorts(composeRun(simulation).deps)
  const opened = await ports.openWorld('read')
  const world: World = {
    ...opened,
    name: 'prod',
    ports: { ...opened.ports, kafka: { ...opened.ports.kafka, ...kafka } },
    observe: (...request) => opened.observe(...request).then(changeSurvey),
    settings: { ...opened.settings, thresholds: { ignoreGroups: ['ignored'] } },
    surveyTimeout: seconds(8),
    ...(!mayWait && { timeout: seconds(3) }),
  }
  return diagnoseAndAdvise({ world, previous: previous?.clientView, signal: NO_ABORT }, ports)
}

const summarize = ({ diagnosis, clients }: DiagnosisView) => [
  diagnosis.verdict,
  ...clients.findings.map(({ kind, names }) => `${kind}: ${names.join()}`),
]

const readScreen = async (view: DiagnosisView): Promise<string> =>
  (await formatScreen(view)).join(' ').replace(/ +/g, ' ')

/** Delays the pings of these brokers. */
const delayPings = (simulation: Simulation, getDelay: (broker: number) => Millis): Partial<KafkaReader> => {
  const { kafka } = composeRun(simulation).deps.ports
  return {
    ping: async (endpoints, limit) => {
      const pings = await kafka.ping(endpoints, limit)
      await simulation.clock.sleep(getDelay(pings[0]?.id ?? -1), limit)
      return pings
    },
  }
}

const withTransaction = (age: Millis) => (survey: Survey) => {
  const owner = { transactionalId: 'job-1', startedAt: survey.takenAt - age, timeout: minutes(15) }
  const open: OpenTransaction = {
    partition: 'orders-0',
    producerId: 7n,
    openSince: 60n,
    state: 'Ongoing',
    hangs: false,
    owner,
  }
  return { ...survey, transactions: known([open], 'test') }
}

describe('diagnosis of consumer groups', () => {
  it('reports healthy at once despite a large lag, an offset in a topic that the group no longer reads, and an ignored group', async () => {
    const simulation = await openCluster()
    setGroup(simulation, 'batch', 50n, ['orders'])
    setGroup(simulation, 'moved-on', 10n, ['events'])
    setGroup(simulation, 'ignored', 10n, ['orders'])

    const began = simulation.clock.now()
    const view = await diagnose(simulation)
    expect(simulation.clock.now() - began).toBeLessThan(seconds(1))
    expect(summarize(view)).toEqual(['healthy'])
    expect(await readScreen(view)).toMatch(
      /Impact: all 4 partitions have a leader and every replica Next: nothing to repair. No write was tested; to test: kdr recover$/,
    )
  })

  it("resets a group of the streams protocol with that protocol's tool", async () => {
    const simulation = await openCluster()
    setGroup(simulation, 'billing', 10n, ['orders'])
    Object.assign(simulation.state.groups.get('billing') ?? {}, { state: 'Empty', protocolType: 'streams' })
    expect(await readScreen(await diagnose(simulation))).toMatch(
      /kafka-streams-groups.* --reset-offsets --group billing --input-topic orders:0 --to-earliest --execute/,
    )
  })

  it.each([
    [10n, 'billing is at 10 of orders-0, which starts at 50'],
    [500n, 'billing is at 500 of orders-0, which ends at 100'],
  ])(
    'reports at-risk for a group whose consumers fail at offset %s outside the log, and advises a repair that skips no record',
    async (offset, text) => {
      const simulation = await openCluster()
      failSoon(simulation, 'billing', offset)

      const view = await diagnose(simulation)
      expect(summarize(view)).toEqual(['at-risk', 'group-outside-log: billing'])
      const command = `--reset-offsets --group billing --topic orders:0 --to-earliest --execute`
      expect(await readScreen(view)).toContain(text)
      expect(await readScreen(view)).toContain(`${command} Next: do the above`)
      expect((await readScreen(view)).includes('kdr recover offsets --after-loss')).toBe(offset === 500n)
      expect(toDiagnosisJson(view)).toMatchObject({
        impact: { level: 'affected' },
        next: [],
        instead: expect.stringContaining(command),
      })
    },
  )

  it('reports healthy if the consumer resets its offset by itself', async () => {
    const simulation = await openCluster()
    setGroup(simulation, 'billing', 10n, ['orders'])
    const resetting = simulation.clock.sleep(seconds(5)).then(() => setGroup(simulation, 'billing', 100n, ['orders']))
    expect(summarize(await diagnose(simulation))).toEqual(['healthy'])
    await resetting
  })

  it('reports at-risk for a running group whose offset is outside the log, and says at the first diagnosis that the group may only commit rarely', async () => {
    const simulation = await openCluster()
    setGroup(simulation, 'billing', 10n, ['orders'])
    const previous = await diagnose(simulation)
    expect(summarize(previous)).toEqual(['at-risk', 'group-outside-log: billing'])
    expect(await readScreen(previous)).toMatch(/commits rarely looks the same.*By hand: Stop the consumers/)
    expect(await readScreen(previous)).not.toMatch(/Clients:|Also:|Impact:/)

    await simulation.clock.sleep(seconds(70))
    const later = await diagnose(simulation, { previous })
    expect(summarize(later)).toEqual(['at-risk', 'group-outside-log: billing'])
    expect(later.diagnosis.because).not.toContain('commits rarely')
  })

  it.each([
    ['its offset is before an empty log', 100n, 10n, true],
    ['its offset is beyond an empty log', 100n, 500n, true],
    ['there is no time for a second sample', 50n, 10n, false],
  ])('only adds a note for a group whose offset is outside the log if %s', async (_, start, offset, mayWait) => {
    const simulation = await openCluster(start)
    failSoon(simulation, 'billing', offset)
    expect(summarize(await diagnose(simulation, { mayWait }))).toEqual(['healthy', 'group-may-reset: billing'])
  })

  it('shows the advice for a lagging mirror as well as the repair of a group at risk', async () => {
    const simulation = await openCluster()
    failSoon(simulation, 'billing', 10n)
    const view = await diagnose(simulation)
    const pair = { pair: 'dr', source: 'prod', target: 'standby', lag: null, choices: [] }
    const mirror = { ...pair, state: 'behind', text: 'behind', advice: 'restart MirrorMaker' } as const

    const withMirror = buildDiagnosisView(view, view.survey, view.serverDiagnosis, null, mirror, view.clients)
    expect(await readScreen(withMirror)).toMatch(/--reset-offsets.*restart MirrorMaker/)
  })

  it('does not wait for answers about consumer groups and transactions while a broker is down', async () => {
    const simulation = await openCluster(50n, { mode: 'zookeeper' })
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    let surveyedAt = 0
    const changeSurvey = (survey: Survey) => {
      surveyedAt = simulation.clock.now()
      return survey
    }

    const kafka = { coordinatorGroups: () => new Promise<never>(() => {}), ...delayPings(simulation, () => 900) }
    expect(summarize(await diagnose(simulation, { kafka, changeSurvey }))).toEqual(['single-broker'])
    expect(simulation.clock.now()).toBe(surveyedAt)
  })

  it('names the first few of 1,200 abandoned groups, and says how many groups it has not read', async () => {
    const simulation = await openCluster()
    for (let at = 0; at < 1200; at += 1) setGroup(simulation, `a${1000 + at}`, 10n, null)
    setGroup(simulation, 'z-running', 100n, ['orders'])

    const screen = await readScreen(await diagnose(simulation))
    expect(screen).toContain('Verdict: healthy')
    expect(screen).toContain('1000 groups without members are outside the log: a1000, a1001, a1002 and 997 more')
    expect(screen).toContain(
      'the offsets of 200 of 1201 consumer groups: kdr reads at most 1000 groups without members',
    )
    expect(screen).not.toMatch(/Impact: all|nothing to repair/)
  })

  it('still reports healthy, with a note, if kdr may not describe the groups', async () => {
    const simulation = await openCluster()
    setGroup(simulation, 'billing', 10n, ['orders'])
    const committedOffsets: KafkaReader['committedOffsets'] = async (_, groups) =>
      new Map(groups.map((group) => [group, unknown('GROUP_AUTHORIZATION_FAILED', 'test')]))

    const view = await diagnose(simulation, { kafka: { committedOffsets } })
    expect(summarize(view)).toEqual(['healthy'])
    expect(await readScreen(view)).toContain('Unknown: the offsets of 1 of 1 consumer group: kdr may not DESCRIBE')
  })

  it('names a group that does not advance between two diagnoses of --watch', async () => {
    const simulation = await openCluster()
    for (const group of ['stuck', 'reading']) setGroup(simulation, group, 60n, ['orders'])
    setGroup(simulation, 'at-marker', 99n, ['orders'])
    setGroup(simulation, 'moved-on', 60n, ['events'])
    setGroup(simulation, 'nightly', 60n, null)
    const previous = await diagnose(simulation)
    expect(summarize(previous)).toEqual(['healthy'])

    await simulation.clock.sleep(seconds(10))
    setGroup(simulation, 'reading', 61n, ['orders'])
    const view = await diagnose(simulation, { previous })
    expect(summarize(view)).toEqual(['healthy', 'group-stalled: stuck'])
    expect(await readScreen(view)).toContain('has not advanced for 10 s in orders-0, where 40 records wait')

    await simulation.clock.sleep(seconds(60))
    const later = await diagnose(simulation, { previous: view })
    expect(summarize(later)).toEqual(['healthy', 'group-stalled: stuck'])
    await simulation.clock.sleep(seconds(10))
    expect(summarize(await diagnose(simulation, { previous: later }))).toEqual([
      'healthy',
      'group-stalled: reading,stuck',
    ])
  })
})

describe('diagnosis of internal topics', () => {
  it('does not name a coordinator that loads only for a moment', async () => {
    const simulation = await openCluster()
    const coordinatorGroups = async () => known({ groups: [], isLoading: true }, 'test')
    expect(summarize(await diagnose(simulation, { kafka: { coordinatorGroups } }))).toEqual(['healthy'])

    // If kdr may not ask the coordinators, it cannot tell for how long.
    const changeSurvey = ({ coordinators: _, ...survey }: Survey) => survey
    expect(summarize(await diagnose(simulation, { kafka: { coordinatorGroups }, changeSurvey }))).toEqual([
      'healthy',
      'coordinator-loading: 1,2,3',
    ])
  })

  it.each([
    ['3', []],
    ['4', ['internal-topic-not-creatable: __transaction_state']],
  ])(
    'names an internal topic that does not exist yet only if its replication factor (%s) exceeds the number of brokers',
    async (factor, findings) => {
      const simulation = await openCluster()
      const configs: KafkaReader['configs'] = async (_, names, keys) =>
        new Map(
          names.map((name) => [
            name,
            known(new Map(keys.map((key) => [key, key.startsWith('transaction.state') ? factor : null])), 'test'),
          ]),
        )
      expect(summarize(await diagnose(simulation, { kafka: { configs } }))).toEqual(['healthy', ...findings])
    },
  )

  it('names a missing offsets topic that needs more replicas than there are live brokers', async () => {
    const simulation = openSimulation({ mode: 'zookeeper', registries: 0, topics: TOPICS.slice(0, 1) })
    await simulation.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    const configs: KafkaReader['configs'] = async (_, names, keys) =>
      new Map(names.map((name) => [name, known(new Map(keys.map((key) => [key, '3'])), 'test')]))

    const view = await diagnose(simulation, { kafka: { configs } })
    expect(summarize(view)).toEqual(['single-broker', 'internal-topic-not-creatable: __consumer_offsets'])
    expect(view.clients.findings[0]?.text).toContain('is 3, with 2 of 3 brokers up')
  })

  it('names the offsets topic that a dead broker has taken offline, and still advises recovering the broker', async () => {
    const simulation = await openCluster(50n, {
      topics: [...TOPICS.slice(0, 1), { name: '__consumer_offsets', partitions: 3, replicationFactor: 1 }],
    })
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))

    const view = await diagnose(simulation)
    expect(summarize(view)).toEqual(['single-broker', 'internal-topic-offline: __consumer_offsets'])
    expect(await readScreen(view)).toMatch(
      /in 1 of 3 partitions: some consumer groups cannot join or commit Next: kdr recover/,
    )
  })
})

describe('an open transaction', () => {
  it('is named by the diagnosis, with its age and its expiry, once it is a minute old', async () => {
    const view = await diagnose(await openCluster(), { changeSurvey: withTransaction(minutes(8)) })
    expect(summarize(view)).toEqual(['healthy', 'open-transaction: job-1'])
    expect(await readScreen(view)).toContain(
      'transaction job-1 has been open for 8 min, and blocks read_committed consumers of orders-0. It expires in 7 min',
    )
    expect(await readScreen(view)).not.toMatch(/Impact:|nothing to repair/)
  })

  it('is named by its producer id in the diagnosis if Kafka does not list transactions', async () => {
    const changeSurvey = (survey: Survey): Survey => {
      const open = { partition: 'orders-0', producerId: 7n, openSince: 60n, state: null, hangs: false }
      return { ...survey, transactions: known([{ ...open, lastRecordAt: survey.takenAt - minutes(8) }], 'test') }
    }
    expect(await readScreen(await diagnose(await openCluster(), { changeSurvey }))).toContain(
      'producer 7 blocks read_committed consumers of orders-0. Its last record is 8 min old',
    )
  })

  it('is not named by the diagnosis while it is less than a minute old', async () => {
    expect(summarize(await diagnose(await openCluster(), { changeSurvey: withTransaction(seconds(59)) }))).toEqual([
      'healthy',
    ])
  })
})

describe('a slow broker', () => {
  it.each([
    [300, 'healthy', 'slow-broker'],
    [900, 'healthy', 'slow-broker'],
    [seconds(4), 'at-risk', 'unresponsive-broker'],
  ])('is named by the diagnosis if every answer takes %s ms, and the verdict is %s', async (delay, verdict, kind) => {
    const simulation = await openCluster()
    const view = await diagnose(simulation, { kafka: delayPings(simulation, (id) => (id === 2 ? delay : 0)) })
    expect(summarize(view)).toEqual([verdict, `${kind}: 2`])
  })

  /** Diagnoses with pings that take as long as `getDelay` says, given the time since the diagnosis began. */
  const diagnoseDelayed = async (
    getDelay: (broker: number, elapsed: Millis) => Millis,
    options: DiagnoseOptions = {},
    opened?: Simulation,
  ) => {
    const simulation = opened ?? (await openCluster())
    const began = simulation.clock.now()
    const kafka = delayPings(simulation, (id) => getDelay(id, simulation.clock.now() - began))
    const view = await diagnose(simulation, { ...options, kafka })
    return { view, simulation, took: simulation.clock.now() - began }
  }
  const delayBroker2 = (id: number) => (id === 2 ? seconds(4) : 0)

  it('decides the verdict after 30 s, and only a suspicious diagnosis waits', async () => {
    const { view, took } = await diagnoseDelayed(delayBroker2)
    expect(view.diagnosis).toMatchObject({ brokers: [2], because: expect.stringMatching(/^broker 2 is slow/) })
    expect(getDiagnosisExit(view, true)).toBe('failed')
    expect(took).toBeGreaterThan(seconds(30))
    expect(took).toBeLessThan(seconds(35))
    expect((await diagnoseDelayed(() => 0)).took).toBeLessThan(seconds(1))
  })

  it('decides the verdict if only every third request times out', async () => {
    let count = 0
    const { view } = await diagnoseDelayed((id) => (id === 2 && count++ % 3 === 0 ? seconds(4) : 0))
    expect(view.diagnosis).toMatchObject({ verdict: 'at-risk', brokers: [2] })
  })

  it.each([5, 15, 28])('leaves the verdict alone if it only pauses for %i s', async (length) => {
    const { view } = await diagnoseDelayed((id, elapsed) => (id === 2 ? Math.max(0, seconds(length) - elapsed) : 0))
    expect(view.diagnosis.verdict).toBe('healthy')
  })

  it("leaves the verdict alone if kdr's link loses requests to every broker in turn", async () => {
    const counts = [0, 0, 0, 0]
    const { view } = await diagnoseDelayed((id) => (counts[id]!++ % 3 === id - 1 ? seconds(4) : 0))
    expect(summarize(view)).toEqual(['healthy'])
  })

  it('replaces the verdict unknown that its own timeouts have caused, and keeps the doubt', async () => {
    const changeSurvey = (survey: Survey) =>
      changeBroker(survey, 2, { logDirs: unknownBecause('timeout', 'no answer', 'DescribeLogDirs') })
    expect((await diagnoseDelayed(() => 0, { changeSurvey })).view.diagnosis.verdict).toBe('unknown')
    const { diagnosis } = (await diagnoseDelayed(delayBroker2, { changeSurvey })).view
    expect(diagnosis).toMatchObject({ verdict: 'at-risk', brokers: [2] })
    expect(diagnosis.notSeen.join()).toContain('the log directories of broker 2')
  })

  it('is not watched for another 30 s in each round of --watch', async () => {
    const { view: previous, simulation } = await diagnoseDelayed(delayBroker2)
    const { view, took } = await diagnoseDelayed(delayBroker2, { previous }, simulation)
    expect(view.diagnosis.verdict).toBe('at-risk')
    expect(took).toBeLessThan(seconds(8))
    expect(summarize((await diagnoseDelayed(() => 0, { previous: view }, simulation)).view)).toEqual(['healthy'])
  })

  it('gets no repair if a second broker is slow too', async () => {
    const { view } = await diagnoseDelayed((id) => (id === 1 ? 0 : seconds(4)))
    expect(view).toMatchObject({ diagnosis: { verdict: 'at-risk', brokers: [2, 3] }, next: [] })
  })

  it('is not reported as slow, and no restart is advised, if it has never answered kdr', async () => {
    const simulation = await openCluster()
    const changeSurvey = (survey: Survey): Survey => ({
      ...survey,
      brokers: mapKnown(survey.brokers, (all) =>
        all.map((each) => (each.id === 2 ? { ...each, reachable: unknown('no answer', 'test') } : each)),
      ),
    })
    const kafka = delayPings(simulation, (id) => (id === 2 ? minutes(1) : 0))
    expect((await diagnose(simulation, { kafka, changeSurvey })).clients.findings).toMatchObject([
      { text: expect.stringContaining('broker 2 left 2 requests of kdr unanswered for 1 s'), command: null },
    ])
  })

  it('is not named by the diagnosis because of one late answer', async () => {
    const simulation = await openCluster()
    const delays = [seconds(3)]
    const kafka = delayPings(simulation, (id) => (id === 2 ? (delays.pop() ?? 0) : 0))
    expect(summarize(await diagnose(simulation, { kafka }))).toEqual(['healthy'])
  })

  it.each([
    ['all brokers are slow', (id: number) => 400 + 100 * id],
    ['it has only the latency of another region', (id: number) => (id === 2 ? 150 : 0)],
  ])('is not named by the diagnosis if %s', async (_, getDelay) => {
    const simulation = await openCluster()
    expect(summarize(await diagnose(simulation, { kafka: delayPings(simulation, getDelay) }))).toEqual(['healthy'])
  })
})

it('fits all kinds of client problems on one screen, and still shows the repair for the most urgent one', async () => {
  const simulation = await openCluster()
  for (let at = 0; at < 20; at += 1)
    if (at % 2 === 0) failSoon(simulation, `billing-${at}`, 10n)
    else setGroup(simulation, `billing-${at}`, 10n, null)
  const kafka = delayPings(simulation, (id) => (id === 2 ? 900 : 0))
  const view = await diagnose(simulation, { kafka, changeSurvey: withTransaction(minutes(8)) })

  const lines = await formatScreen(view)
  expect(view.clients.findings).toHaveLength(4)
  expect(sumBy(lines, ({ length }) => Math.ceil(length / 80))).toBeLessThanOrEqual(22)
  expect(lines.join('\n')).toContain('--reset-offsets --group billing-0')
  expect(lines.slice(-2).join('\n')).toMatch(/^Next: .*\n +kdr diagnose$/)
})

describe('kdr recover without a scenario', () => {
  const recoverWithoutRun = (simulation: Simulation, options?: DiagnoseOptions) =>
    recoverUntilHealthy({
      diagnose: async () => toDiagnosedState(await diagnose(simulation, options)),
      testWrites: async (state) => state,
      run: () => Promise.reject(new Error('no recovery repairs a client')),
      wait: () => Promise.reject(new Error('there is nothing to wait for')),
      now: () => simulation.clock.now(),
      takeOver: null,
      isDryRun: false,
    })

  it('asks for a manual repair if only a consumer group is at risk', async () => {
    const simulation = await openCluster()
    failSoon(simulation, 'billing', 10n)
    expect(await recoverWithoutRun(simulation)).toMatchObject({ end: 'by-hand', exit: 'refused' })
  })

  it.each([
    [300, 'ok'],
    [seconds(4), 'refused'],
  ])('ends, if a broker takes %s ms to answer and kdr may not watch it, with the status %s', async (delay, exit) => {
    const simulation = await openCluster()
    const kafka = delayPings(simulation, (id) => (id === 2 ? delay : 0))
    expect(await recoverWithoutRun(simulation, { kafka, mayWait: false })).toMatchObject({ exit })
  })

  it('does not fail for an abandoned group or an open transaction', async () => {
    const simulation = await openCluster()
    setGroup(simulation, 'billing', 10n, null)
    expect(await recoverWithoutRun(simulation, { changeSurvey: withTransaction(minutes(8)) })).toMatchObject({
      end: 'healthy',
      exit: 'ok',
    })
  })

  it('succeeds with one run for a dead broker, although a group stays at risk', async () => {
    const simulation = await openCluster()
    setGroup(simulation, 'billing', 10n, ['orders'])
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))

    const { end, exit, attempts, state } = await recoverAlone(simulation, {}, undefined, (each) => {
      failSoon(each, 'billing', 10n)
      return diagnose(each)
    })
    expect([end, exit, attempts.length]).toEqual(['healthy', 'ok', 1])
    expect(summarize(state.view)).toEqual(['at-risk', 'group-outside-log: billing'])
  })
})

describe('a broker that answers', () => {
  const log = ({ state }: Simulation, ...lines: readonly string[]) =>
    appendLog(state, getSimNode(state, 'kafka2'), lines)
  const REFUSED = 'ERROR [ReplicaManager broker=2] Error processing append operation on partition orders-0'

  it.each([
    ['an error twice', [REFUSED, REFUSED], 30, true],
    ['an error once', [REFUSED], 30, false],
    ['an error twice, long ago', [REFUSED, REFUSED], 180, false],
    ['warnings', Array(3).fill('WARN Unexpected error from /10.0.0.1'), 1, false],
    ['errors of an outage that is over', Array(3).fill('ERROR [RaftManager id=2] No leader'), 30, false],
    ['errors of a past ZooKeeper outage', Array(3).fill('ERROR Unable to resolve address: zookeeper-1'), 30, false],
  ])('stays healthy after it has logged %s', async (_, lines, age, isShown) => {
    const simulation = await openCluster()
    log(simulation, ...lines)
    await simulation.clock.sleep(seconds(age))
    const view = await diagnose(simulation)
    expect(summarize(view)).toEqual(isShown ? ['healthy', 'broker-errors: 2'] : ['healthy'])
    const screen = await readScreen(view)
    expect(view.impact.level).toBe(isShown ? 'unknown' : 'no impact')
    expect(screen.includes('broker 2 keeps logging "Error processing append')).toBe(isShown)
  })

  it.each([
    [12, 0, 'at-risk'],
    [3, 0, 'healthy'],
    [12, 15, 'healthy'],
  ])('with a fetcher that has failed for %i s until %i s ago is %s', async (length, age, verdict) => {
    const simulation = await openCluster()
    for (let second = 0; second < length; second += 1) {
      await simulation.clock.sleep(seconds(1))
      log(
        simulation,
        'ERROR [ReplicaFetcher replicaId=2, leaderId=1, fetcherId=0] Error for partition orders-0 at offset 1',
      )
    }
    await simulation.clock.sleep(seconds(age))
    expect((await diagnose(simulation)).diagnosis.verdict).toBe(verdict)
  })

  it.each([
    [60, 'at-risk'],
    [1, 'unknown'],
  ])('and denies its own partition for %i s gives the verdict %s', async (duration, verdict) => {
    const simulation = await openCluster()
    const { ports, endpoints, clock } = simulation
    const until = clock.now() + seconds(duration)
    const denial = unknown('NOT_LEADER_OR_FOLLOWER', 'test')
    const deny = <T extends { topic: string }>(rows: readonly T[], change: Partial<T>) =>
      rows.map((row) => (row.topic === 'orders' && clock.now() < until ? { ...row, ...change } : row))
    const kafka: KafkaReader = {
      ...ports.kafka,
      offsets: async (...asked) => deny(await ports.kafka.offsets(...asked), { offset: denial }),
      producers: async (...asked) => deny(await ports.kafka.producers(...asked), { producers: denial }),
    }
    const observe = createSurveyTaker({ ...ports, kafka }, { endpoints, zookeeper: [], deadline: seconds(8) })
    const survey = await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
    const view = await diagnose(simulation, { changeSurvey: () => survey })
    expect(view.diagnosis.verdict).toBe(verdict)
    expect(/broker \d leads orders-0, but keeps answering/.test(view.diagnosis.because)).toBe(verdict === 'at-risk')
    expect(view.impact.leaderless).toBe(verdict === 'at-risk' ? 1 : 0)
  })

  const cutOff = (survey: Survey) => changeBroker(survey, 2, { registered: known(false, 'test') })

  it.each([true, false])(
    'but is young and not registered gets a warning only if it has lost the quorum (%s)',
    async (hasLost) => {
      const changeSurvey = (survey: Survey) =>
        changeNode(cutOff(survey), 'kafka2', {
          startedAt: known(survey.takenAt - minutes(1), 'test'),
          ...(hasLost && { hasLostQuorum: true }),
        })
      const view = await diagnose(await openCluster(), { changeSurvey })
      expect(/acks=1.*network to the controllers/.test(view.diagnosis.because)).toBe(hasLost)
      expect(view.impact.text.includes('acks=1')).toBe(hasLost)
    },
  )

  it('but is cut off from the controllers limits the loss line of its recovery to acks=all', async () => {
    const simulation = await openCluster()
    await simulation.clock.sleep(minutes(5))
    const { deps } = composeRun(simulation)
    const node = getSimNode(simulation.state, 'kafka2')
    const { boot } = node
    const observe: typeof deps.observe = async (...asked) => {
      const survey = await deps.observe(...asked)
      return node.boot === boot && node.state === 'running' ? cutOff(survey) : survey
    }
    const { lines, result } = await transcribeRun({ ...deps, observe })
    expect(lines.join('\n')).toContain('Loss: none with acks=all')
    expect(result.exit).toBe('ok')
  })

  it.each([
    ['kraft', 'stop-controllers', true],
    ['kraft', 'stop-controllers', false],
    ['zookeeper', 'stop-zookeeper', true],
    ['zookeeper', 'stop-zookeeper', false],
  ] as const)(
    'limits the loss line of a quorum recovery only if it stays cut off (%s, %s, %s)',
    async (mode, fault, isCutOff) => {
      const simulation = await openCluster(50n, { mode })
      await simulation.faults.inject(fault, {}, NO_ABORT)
      await simulation.clock.sleep(minutes(5))
      const { deps } = composeRun(simulation, { scenario: quorumRunbook })
      const node = getSimNode(simulation.state, 'kafka2')
      const { boot } = node
      const observe: typeof deps.observe = async (...asked) => {
        const survey = await deps.observe(...asked)
        return isCutOff && survey.brokers.known && node.boot === boot && node.state === 'running'
          ? cutOff(survey)
          : survey
      }
      const { lines } = await transcribeRun({ ...deps, observe })
      expect(lines.join('\n')).toMatch(isCutOff ? /^Loss: none with acks=all/m : /^Loss: none$/m)
    },
  )
})

it.each([
  ['a healthy cluster', (survey: Survey) => survey, ['ok', 'ok']],
  ['a dead broker', (survey: Survey) => withDeadBroker(survey, 2), ['ok', 'failed']],
  ['unread partitions', (survey: Survey) => ({ ...survey, partitions: UNKNOWN_VALUE }), ['unknown', 'unknown']],
])('chooses the exit for %s, without and with --check', async (_, changeSurvey, exits) => {
  const view = await diagnose(await openCluster(), { changeSurvey })
  expect([getDiagnosisExit(view), getDiagnosisExit(view, true)]).toEqual(exits)
})

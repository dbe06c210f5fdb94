// If kdr finds no cause for a broker that does not replicate, the diagnosis and the run show the same evidence.
import { describe, expect, it } from 'vitest'
import { formatLog4jTime } from '../../../src/adapters/simulated/log-lines.ts'
import { pickPlatformReader } from '../../../src/cli/wiring/port-halves.ts'
import { createRedactor } from '../../../src/engine/redact.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { classifyFailure } from '../../../src/judgement/brokers/classify-failure.ts'
import { noticeRepeatedLines } from '../../../src/judgement/diagnosis/notices.ts'
import { addSlowBrokers } from '../../../src/judgement/diagnosis/slow-brokers.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { listAllPartitions } from '../../../src/model/facts.ts'
import { DIAGNOSIS_ASPECTS, findBrokerNode, type Survey } from '../../../src/model/survey.ts'
import { buildDiagnosisView } from '../../../src/operations/diagnose/view.ts'
import type { BrokerPing } from '../../../src/ports/kafka.ts'
import { partitionsScenario } from '../../../src/scenarios/partitions/index.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { type Millis, minutes, seconds } from '../../../src/units.ts'
import { withFacts } from '../../helpers/facts.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { formatScreen } from '../diagnose-screen.ts'
import { composeRun, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const SECRET = 'correct-horse-7-battery'

const openCluster = async (): Promise<Simulation> => {
  const simulation = openSimulation({
    mode: 'zookeeper',
    topics: [{ name: 'pay', partitions: 1, assignments: [[1, 2, 3]], configs: { 'min.insync.replicas': '1' } }],
  })
  await simulation.clock.sleep(minutes(10))
  return simulation
}

/** Broker 2 leaves the ISR and fetches nothing more from broker 1. */
const openStalledCluster = async (): Promise<Simulation> => {
  const simulation = await openCluster()
  const { state, write } = simulation
  const [partition, node] = [state.partition('pay', 0), state.broker(2)]
  if (partition === undefined || node === undefined) throw new Error('the cluster lacks this replica')
  partition.isr = [1, 3]
  state.getLog(2, partition).failedIn = { boot: node.boot, epoch: partition.epoch }
  await write.kafka.append({ topic: 'pay', partition: 0 }, [{ key: null, value: Buffer.from('kdr') }], NO_ABORT)
  return simulation
}

const logTwice = (
  { state, clock }: Simulation,
  broker: number,
  [entry, ...trace]: readonly string[],
  ago = 0,
): void => {
  for (const age of [ago + seconds(10), ago] as Millis[])
    state.broker(broker)?.log.push(`${formatLog4jTime(clock.now() - age)} ${entry}`, ...trace)
}

/** A fetcher logs its error at every retry, for as long as the fault lasts. */
const keepLogging = (simulation: Simulation, broker: number, lines: readonly string[]): void => {
  logTwice(simulation, broker, lines)
  simulation.state.time.after(seconds(20), () => keepLogging(simulation, broker, lines))
}

const formatFetchError = (exception: string, leader = 1) => [
  `WARN [ReplicaFetcher replicaId=2, leaderId=${leader}, fetcherId=0] Error in response for fetch request`,
  exception,
]
const DISCONNECTED = 'java.io.IOException: Connection to 1 was disconnected before the response was read'
const TIMED_OUT = 'java.net.SocketTimeoutException: Failed to connect within 30000 ms'

/** Takes surveys through the platform's reader, as the commands do. `ofSecond` changes what broker 2 answers. */
const createObserver = (simulation: Simulation, ofSecond: Partial<BrokerPing> = {}) => {
  const { kafka, platform } = simulation.ports
  const ping: typeof kafka.ping = async (...asked) =>
    (await kafka.ping(...asked)).map((each) => ({ ...each, release: '3.6', ...(each.id === 2 && ofSecond) }))
  const reader = pickPlatformReader(platform, 'simulated', createRedactor([SECRET]))
  const settings = { endpoints: simulation.endpoints, zookeeper: simulation.zookeeperServers, deadline: seconds(6) }
  return createSurveyTaker({ ...simulation.ports, kafka: { ...kafka, ping }, platform: reader }, settings)
}

const survey = (simulation: Simulation, ofSecond?: Partial<BrokerPing>): Promise<Survey> =>
  createObserver(simulation, ofSecond)(DIAGNOSIS_ASPECTS, null, NO_ABORT)

describe('a follower that logs the same error repeatedly', () => {
  it.each([
    ['the network', DISCONNECTED, '3.6', 'check the network between broker 2 and broker 1'],
    ['the network', TIMED_OUT, '3.9', 'check the network between broker 2 and broker 1'],
    ['an unfinished upgrade', DISCONNECTED, '3.9', 'set inter.broker.protocol.version on broker 2'],
    ['TLS', 'org.apache.kafka.SslAuthenticationException: SSL handshake failed', '3.6', 'check the certificates'],
    ['that error', 'com.example.QuotaException: no tokens left', '3.6', 'repair the error that the log of broker 2'],
  ])(
    'makes both the diagnosis and the recovery name %s as the cause of the error %s on Kafka %s',
    async (cause, exception, release, advice) => {
      const simulation = await openStalledCluster()
      keepLogging(simulation, 2, formatFetchError(exception))
      const diagnosis = diagnoseCluster(await survey(simulation, { release }))

      const scenario = await loadRunbook(partitionsScenario)
      const given = { scenario, observe: createObserver(simulation, { release }) }
      const result = await executeRun(composeRun(simulation, given).deps)

      for (const text of [diagnosis.because, result.why]) {
        expect(text).toContain(`${exception.replace(/^[a-z.]+/, '')}". The likely cause is ${cause}`)
        expect(spellCommands(text)?.includes('(3.5 or 3.6 on brokers 1, 3; 3.9 on broker 2)')).toBe(release === '3.9')
      }
      expect(spellCommands(diagnosis.instead)).toContain(advice)
      expect(spellCommands(result.hint)).toContain(advice)
    },
  )

  it.each([
    ['is old', formatFetchError(DISCONNECTED), minutes(5)],
    ['has stopped', formatFetchError(DISCONNECTED), seconds(40)],
    ['is about a leader from which it fetches without lag', formatFetchError(DISCONNECTED, 3), 0],
  ])('does not have its error quoted if that error %s', async (_, lines, ago) => {
    const simulation = await openStalledCluster()
    logTwice(simulation, 2, lines, ago)
    const { because } = diagnoseCluster(await survey(simulation))
    expect(because).toMatch(/from broker 1\. If they make no progress, the likely cause is the network$/)
  })

  it.each([
    [2, false],
    [1, false],
    [3, true],
  ])('keeps its likely cause beside slow broker %i only if that is not on its link', async (broker, isKept) => {
    const simulation = await openStalledCluster()
    keepLogging(simulation, 2, formatFetchError('com.example.QuotaException: no tokens left'))
    const now = await survey(simulation)
    const slow = { broker, time: 1000, othersTime: 4, timedOut: true, unanswered: 9, since: 0, isLasting: true }
    const { because, evidence } = addSlowBrokers(diagnoseCluster(now), now, [slow])
    expect(because).toMatch(new RegExp(`^broker ${broker} is slow.*1 partition is under-replicated`))
    expect(JSON.stringify([because, evidence]).includes('likely cause')).toBe(isKept)
  })

  it('has its error quoted without secrets and control characters', async () => {
    const simulation = await openStalledCluster()
    logTwice(simulation, 2, [`ERROR Vault refused ${SECRET} and password=hunter22 \u001b[2J`])
    const now = await survey(simulation)
    const view = buildDiagnosisView({ cluster: 'prod', hasPlatform: true }, now, diagnoseCluster(now), null)
    const screen = (await formatScreen(view, true)).join(' ').replace(/ +/g, ' ')
    expect(screen).toContain(String.raw`"Vault refused ‹redacted› and password=‹redacted› \x1b[2J"`)
    expect(view.diagnosis.because).not.toContain(SECRET)
  })
})

it('takes no repeated error of a healthy cluster for a cause, and only notices it', async () => {
  const simulation = await openCluster()
  logTwice(simulation, 2, formatFetchError(DISCONNECTED))
  const now = await survey(simulation)
  expect(diagnoseCluster(now).verdict).toBe('healthy')
  const node = findBrokerNode(now, 2)
  expect([node?.repeatedErrors, node?.repeatedLines?.length]).toEqual([undefined, 1])
})

it('notices a repeated line without its secrets', async () => {
  const simulation = await openCluster()
  logTwice(simulation, 2, [`WARN Vault refused ${SECRET}`, 'java.io.IOException: password=hunter22'])
  expect(noticeRepeatedLines(await survey(simulation), '')).toMatchObject([
    { text: 'broker 2 keeps logging "IOException: password=‹redacted›" with "Vault refused ‹redacted›"' },
  ])
})

it('notices a failed login without the token that the broker quotes', async () => {
  const simulation = await openCluster()
  const token = 'eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJzaG9wIn0.c2lnbmF0dXJl'
  logTwice(simulation, 2, [`INFO Could not validate ${token}, password=hunter22`])
  expect(noticeRepeatedLines(await survey(simulation), '')).toMatchObject([
    { text: 'broker 2 keeps logging "Could not validate ‹redacted›, password=‹redacted›"' },
  ])
})

describe('a broker that no controller has reached', () => {
  const diagnose = async (controllerLog: readonly string[], ago = 0) => {
    const simulation = await openCluster()
    for (const row of listAllPartitions(withFacts(await survey(simulation), 'partitions'))) {
      const partition = simulation.state.partition(row.topic, row.partition)
      if (partition !== undefined) partition.isr = partition.isr.filter((id) => id !== 2)
    }
    logTwice(simulation, 2, ['ERROR Something that kdr has never seen'])
    logTwice(simulation, 1, controllerLog, ago)
    const now = await survey(simulation, { uninformed: true })
    return { ...diagnoseCluster(now), failure: classifyFailure(now, 2) }
  }
  const formatTimeout = (broker: number) => [
    `INFO [Controller id=1, targetBrokerId=${broker}] Disconnecting from node ${broker} due to socket connection setup timeout.`,
  ]

  it("gets the advice to check the network before a restart if the controller's connections to it time out", async () => {
    const { because, next, instead, failure } = await diagnose(formatTimeout(2))
    expect(because).toContain('The likely cause is the network')
    expect([next, failure.restart]).toEqual([[], 'yes'])
    expect(spellCommands(instead)).toMatch(
      /^check the network between broker 2 and broker 1 .*single-broker --broker 2/,
    )
  })

  it.each([
    'WARN [Controller id=1, targetBrokerId=2] Connection to node 2 (/127.0.0.1:14206) could not be established.',
    'WARN [RequestSendThread controllerId=1] Controller 1 epoch 2 fails to send request (type: UpdateMetadataRequest) ' +
      'to broker 127.0.0.1:14206 (id: 2 rack: null). Reconnecting to broker.',
  ])('gets the advice to correct its address or to free its port after: %s', async (line) => {
    const { because, instead } = await diagnose([line])
    expect(because).toContain('does not reach it at 127.0.0.1:14206, its address in advertised.listeners')
    expect(spellCommands(instead)).toMatch(/^correct advertised.listeners of broker 2.*single-broker --broker 2/)
  })

  it.each([
    ['concern another broker', formatTimeout(3), 0],
    ['are old', formatTimeout(2), minutes(5)],
  ])("gets the advice to restart if the controller's timeouts %s", async (_, lines, ago) => {
    expect((await diagnose(lines, ago)).next.slice(0, 2)).toEqual(['recover', 'single-broker'])
  })

  it('has its repeated error quoted by the diagnosis and by the run', async () => {
    const { because, failure } = await diagnose(['INFO nothing'])
    for (const text of [because, failure.because])
      expect(text).toContain('the log of kafka2 repeats "Something that kdr has never seen"')
  })
})

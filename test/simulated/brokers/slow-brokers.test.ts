// A broker that stands still for a few seconds is not dead.
import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { kdr } from '../../../src/model/advice.ts'
import { mapKnown, unknown, unknownBecause } from '../../../src/model/known.ts'
import { DIAGNOSIS_ASPECTS } from '../../../src/model/survey.ts'
import type { KafkaReader } from '../../../src/ports/kafka.ts'
import type { ZooKeeperReader } from '../../../src/ports/services.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { projectNode } from '../../../src/survey/projection.ts'
import { withWaitForSlowBrokers } from '../../../src/survey/slow-brokers.ts'
import { type Millis, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRun, openSimulation } from '../harness.ts'

const TIMEOUT_MS = seconds(8)
const COMBINED = { mode: 'kraft', combined: 3 } as const

/** Broker 2 answers no ping for so long. */
const openPaused = (pause: Millis, firstTimeout = seconds(2)) => {
  const { ports, endpoints, clock } = openSimulation({ mode: 'kraft' })
  const resumesAt = clock.monotonic() + pause
  const connect = (requestTimeout: Millis) => {
    const ping: KafkaReader['ping'] = async (asked, limit) => {
      const pings = await ports.kafka.ping(asked, limit)
      const wait = pings.some(({ id }) => id === 2) ? Math.max(0, resumesAt - clock.monotonic()) : 0
      await clock.sleep(Math.min(wait, requestTimeout), limit)
      const silence = { answer: 'silent', id: null, timedOut: true } as const
      return pings.map((each) => (each.id === 2 && wait > requestTimeout ? { ...each, ...silence } : each))
    }
    const kafka = { ...ports.kafka, ping }
    return {
      clock,
      kafka,
      observe: createSurveyTaker({ ...ports, kafka }, { endpoints, zookeeper: [], deadline: TIMEOUT_MS }),
    }
  }
  const observe = withWaitForSlowBrokers(connect(firstTimeout).observe, connect(seconds(6)), TIMEOUT_MS)
  return async () => {
    const began = clock.monotonic()
    return { now: await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT), took: clock.monotonic() - began }
  }
}

it.each([3, 5, 7])('diagnoses the cluster as healthy although a broker pauses for %i s', async (length) => {
  expect(diagnoseCluster((await openPaused(seconds(length))()).now).verdict).toBe('healthy')
})

it("waits for a paused broker for the rest of the timeout, even if the first reading of the cluster's state was slow", async () => {
  expect(diagnoseCluster((await openPaused(seconds(7), seconds(4.2))()).now).verdict).toBe('healthy')
})

it('waits only once for a broker that never answers, and advises a longer timeout', async () => {
  const survey = openPaused(seconds(60))
  const { now, took } = await survey()
  expect(Math.round(took / 1000)).toBe(8)
  expect((await survey()).took).toBeLessThan(seconds(3))
  expect(diagnoseCluster(projectNode(now, 'kafka2', { state: unknown('there is no platform', 'test') }))).toMatchObject(
    {
      verdict: 'unknown',
      because: expect.stringContaining('is registered, but gave no answer'),
      instead: kdr('diagnose', '--timeout', '30s'),
    },
  )
})

it('names an expired certificate although every TLS handshake is slow', async () => {
  const { ports, endpoints, clock } = openSimulation(COMBINED)
  const handshake = seconds(2.5)
  const expired = { answer: 'silent', id: null, certificateExpiredAt: clock.now() - seconds(60) } as const
  const connect = (requestTimeout: Millis) => {
    const ping: KafkaReader['ping'] = async (asked, limit) => {
      if (asked.length > 0) await clock.sleep(Math.min(handshake, requestTimeout), limit)
      const pings = await ports.kafka.ping(asked, limit)
      return handshake > requestTimeout
        ? pings.map((each) => ({ ...each, answer: 'silent', id: null, timedOut: true }))
        : pings.map((each) => (each.id === 2 ? { ...each, ...expired } : each))
    }
    const kafka = { ...ports.kafka, ping }
    const observe = createSurveyTaker({ ...ports, kafka }, { endpoints, zookeeper: [], deadline: TIMEOUT_MS })
    return { clock, kafka, observe }
  }
  const observe = withWaitForSlowBrokers(connect(seconds(2)).observe, connect(seconds(6)), TIMEOUT_MS)
  expect(diagnoseCluster(await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT))).toMatchObject({
    verdict: 'single-broker',
    because: expect.stringContaining('its certificate has expired'),
  })
})

/** Diagnoses a cluster whose brokers hold some requests for `delay`. */
const diagnoseDelayed = async (
  { ports, endpoints, clock }: ReturnType<typeof openSimulation>,
  delay: Millis,
  held: 'quorum' | 'all',
) => {
  const resumesAt = clock.monotonic() + delay
  const connect = (requestTimeout: Millis) => {
    const timesOut = async (limit: AbortSignal) => {
      const wait = Math.max(0, resumesAt - clock.monotonic())
      await clock.sleep(Math.min(wait, requestTimeout), limit)
      return wait > requestTimeout
    }
    const hold =
      <A extends unknown[], R>(request: (...args: A) => Promise<R>, code: 'no-quorum-leader' | 'no-broker-answered') =>
      async (...args: A) => {
        if (await timesOut(args.find((each) => each instanceof AbortSignal) ?? NO_ABORT))
          throw new KdrError('no answer', { code })
        return request(...args)
      }
    const ping: KafkaReader['ping'] = async (asked, limit) =>
      asked.length > 0 && (await timesOut(limit))
        ? asked.map((endpoint) => ({ endpoint, answer: 'silent', id: null, detail: 'no answer', timedOut: true }))
        : ports.kafka.ping(asked, limit)
    const kafka: KafkaReader = {
      ...ports.kafka,
      quorum: hold(ports.kafka.quorum, 'no-quorum-leader'),
      ...(held === 'all' && {
        ping,
        metadata: hold(ports.kafka.metadata, 'no-broker-answered'),
        partialMetadata: hold(ports.kafka.partialMetadata, 'no-broker-answered'),
      }),
    }
    const observe = createSurveyTaker({ ...ports, kafka }, { endpoints, zookeeper: [], deadline: TIMEOUT_MS })
    return { clock, kafka, observe }
  }
  const observe = withWaitForSlowBrokers(connect(seconds(2)).observe, connect(seconds(6)), TIMEOUT_MS)
  const began = clock.monotonic()
  const now = await observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
  expect(clock.monotonic() - began).toBeLessThan(TIMEOUT_MS + seconds(0.5))
  return diagnoseCluster(now)
}

it('waits for running brokers that are all slow', async () => {
  expect((await diagnoseDelayed(openSimulation(COMBINED), seconds(5), 'all')).verdict).toBe('healthy')
  expect((await diagnoseDelayed(openSimulation(COMBINED), seconds(60), 'all')).verdict).toBe('unknown')
})

it.each([
  [5, { verdict: 'single-broker' }],
  [60, { verdict: 'unknown', instead: kdr('diagnose', '--timeout', '30s') }],
])('waits up to the timeout for a controller election that takes %i s', async (length, expected) => {
  const simulation = openSimulation(COMBINED)
  await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
  expect(await diagnoseDelayed(simulation, seconds(length), 'quorum')).toMatchObject(expected)
})

it.each([
  ['kill-zookeeper', 2, 'at-risk', 3],
  ['kill-zookeeper', 600, 'zookeeper', 7],
  ['stop-zookeeper', 600, 'zookeeper', 3],
] as const)(
  'diagnoses the fault %s, while ZooKeeper has no leader for %i s, as %s within %i s',
  async (fault, length, verdict, limit) => {
    const { ports, endpoints, clock, faults } = openSimulation({ mode: 'zookeeper' })
    await faults.inject(fault, {}, NO_ABORT)
    const began = clock.monotonic()
    const fourLetterWord: ZooKeeperReader['fourLetterWord'] = async (...asked) => {
      const answers = await ports.coordination!.fourLetterWord(...asked)
      if (clock.monotonic() - began >= seconds(length)) return answers
      const electing = 'This ZooKeeper instance is not currently serving requests'
      return new Map([...answers].map(([server, answer]) => [server, mapKnown(answer, () => electing)]))
    }
    const coordination = { ...ports.coordination!, fourLetterWord }
    const observe = createSurveyTaker({ ...ports, coordination }, { endpoints, zookeeper: [], deadline: TIMEOUT_MS })
    const waiting = withWaitForSlowBrokers(observe, { ...ports, observe }, seconds(60))
    expect(diagnoseCluster(await waiting(DIAGNOSIS_ASPECTS, null, NO_ABORT)).verdict).toBe(verdict)
    expect(clock.monotonic() - began).toBeLessThan(seconds(limit))
  },
)

it('advises a longer timeout after a run that could not read the platform in time', async () => {
  const { deps } = composeRun(openSimulation())
  const members = unknownBecause('timeout', 'no answer', 'test')
  const observe: typeof deps.observe = async (...asked) => ({ ...(await deps.observe(...asked)), members })
  expect(await executeRun({ ...deps, observe })).toMatchObject({ exit: 'unknown', hint: 'kdr diagnose --timeout 30s' })
})

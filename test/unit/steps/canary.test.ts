// A recovery is proven by records that come back: also by slow ones, and also where the brokers then keep the topic of
// those records.
import { expect, it } from 'vitest'
import { isWriteTask } from '../../../src/engine/task.ts'
import type { ErrorCode } from '../../../src/error-codes.ts'
import { KdrError } from '../../../src/errors.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../../src/judgement/findings.ts'
import type { KafkaProbe, KafkaReader } from '../../../src/ports/kafka.ts'
import type { WriteWorld } from '../../../src/ports/world.ts'
import { sendCanaryRecords } from '../../../src/steps/canary.ts'
import { type Millis, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { makeHealthySurvey } from '../../helpers/survey.ts'
import { createSimulation } from '../../simulated/simulation.ts'

const TARGET = {
  topic: '__kdr_canary_000000000001',
  assignments: [
    [1, 2],
    [2, 3],
    [3, 1],
  ],
} as const

type Change = (
  sleep: (length: Millis) => Promise<void>,
  now: () => Millis,
  probe: KafkaProbe,
  kafka: KafkaReader,
) => { probe?: Partial<KafkaProbe>; kafka?: Partial<KafkaReader> }

const sent = async (change: Change) => {
  const { ports, write } = createSimulation({ seed: 1, mode: 'kraft' })
  const { clock } = ports
  const start = clock.monotonic()
  const { probe = {}, kafka = {} } = change(
    (length) => clock.sleep(length),
    () => clock.monotonic() - start,
    write.probe,
    ports.kafka,
  )
  const world = {
    run: 'run',
    clock,
    survey: async () => makeHealthySurvey('kraft'),
    reportProgress: () => {},
    kafka: { ...ports.kafka, ...kafka },
    change: { probe: { ...write.probe, ...probe } },
  } as unknown as WriteWorld
  const step = sendCanaryRecords({ through: () => [1], thresholds: DEFAULT_HEALTH_THRESHOLDS })
  if (!isWriteTask(step)) throw new Error('it sends records')
  const finding = await step.act(world, TARGET, NO_ABORT)
  return { ...step.done({ ...makeHealthySurvey('kraft'), ...finding }, TARGET), took: clock.monotonic() - start }
}

const refusing = (code: ErrorCode): Change => {
  const deleteTopic = () => Promise.reject(new KdrError('the topic was not deleted', { code }))
  return () => ({ probe: { deleteTopic } })
}

/** Brokers that need 3 s for each write until `end`. */
const busyUntil =
  (end: Millis): Change =>
  (sleep, now, { produce }) => ({
    probe: {
      produce: async (...record) => {
        if (now() < end) await sleep(seconds(3))
        return produce(...record)
      },
    },
  })

it('the canary check (a test write and read) passes if topic deletion is disabled, and says that its topic remains', async () => {
  expect(await sent(refusing('kafka-topic-deletion-disabled'))).toMatchObject({
    state: 'done',
    detail: expect.stringMatching(/15 of 15 .*__kdr_canary_\w+ stays/),
  })
})

it('does not pass the canary check if its topic could not be deleted for another reason', async () => {
  expect(await sent(refusing('no-controller'))).toMatchObject({
    state: 'not-started',
    detail: expect.stringContaining('could not be deleted'),
  })
})

it('sends more canary records while the brokers are slow, and passes as soon as they are fast again', async () => {
  const { state, detail, took } = await sent(busyUntil(seconds(25)))
  expect({ state, detail }).toMatchObject({ state: 'done', detail: expect.not.stringContaining('slower') })
  expect(took).toBeGreaterThan(seconds(25))
  expect(took).toBeLessThan(seconds(45))
})

it('passes the canary check and reports the latency if the records stay slow but all arrive', async () => {
  const { state, detail, took } = await sent(busyUntil(Number.POSITIVE_INFINITY))
  expect({ state, detail }).toMatchObject({
    state: 'done',
    detail: expect.stringMatching(/15 of 15 .*p99 3 s; slower than 2 s in each of \d+ rounds/),
  })
  expect(took).toBeLessThan(seconds(120))
})

it('fails the canary check if the records cannot be read back', async () => {
  const result = await sent(() => ({ kafka: { fetch: async (_, next) => ({ records: [], next }) } }))
  expect(result).toMatchObject({ state: 'not-started', fatalReason: expect.stringContaining('0 of 30') })
})

it.each(['is empty', 'fails'])(
  'sends canary records again if each fetch %s for a minute, and passes when all have arrived',
  async (how) => {
    const result = await sent((_, now, __, { fetch }) => ({
      kafka: {
        fetch: async (at, next, ...rest) => {
          if (now() >= seconds(60)) return fetch(at, next, ...rest)
          if (how === 'fails') throw new Error('no answer')
          return { records: [], next }
        },
      },
    }))
    expect(result).toMatchObject({
      state: 'done',
      detail: expect.stringMatching(/30 of 30 .*only after a second wait/),
    })
  },
)

it('fails the canary check if an acknowledged record is missing, even though all later ones arrive', async () => {
  let writes = 0
  const result = await sent((_, __, { produce }) => ({
    probe: { produce: async (at, ...rest) => (at.partition === 1 && ++writes === 3 ? 2n : produce(at, ...rest)) },
  }))
  expect(result).toMatchObject({ state: 'not-started', fatalReason: expect.stringContaining('15 of 16') })
})

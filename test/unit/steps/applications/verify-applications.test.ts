// The test event is found in whichever partition it lands, however many there are, and a partition that cannot be read
// is named.
import { expect, it } from 'vitest'
import { isWriteTask } from '../../../../src/engine/task.ts'
import type { KafkaReader } from '../../../../src/ports/kafka.ts'
import type { WriteWorld } from '../../../../src/ports/world.ts'
import { sendTestEvent } from '../../../../src/steps/applications/verify-applications.ts'
import { seconds } from '../../../../src/units.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { openSimulation } from '../../../simulated/harness.ts'
import type { Simulation } from '../../../simulated/simulation.ts'

const EVENT = { url: 'http://shop/events', topic: 'wide' }
const LAST = 299

/** As over one connection: the broker answers one fetch after another. */
const inTurn = (fetch: KafkaReader['fetch']): KafkaReader['fetch'] => {
  let before: Promise<unknown> = Promise.resolve()
  return (...asked) => {
    const mine = before.then(() => fetch(...asked))
    before = mine.catch(() => {})
    return mine
  }
}

/** An application that writes to the last partition 3 s after it took the event. */
const send =
  ({ clock, write }: Simulation): WriteWorld['change']['services']['send'] =>
  async (_, event) => {
    const value = Buffer.from(JSON.stringify(event))
    void clock
      .sleep(seconds(3))
      .then(() => write.kafka.append({ topic: EVENT.topic, partition: LAST }, [{ key: null, value }], NO_ABORT))
    return 202
  }

/** What is wrong with the event, and how long it took to tell. */
const sent = async (change: (fetch: KafkaReader['fetch']) => KafkaReader['fetch']) => {
  const simulation = openSimulation({ topics: [{ name: EVENT.topic, partitions: LAST + 1, configs: {} }] })
  const { clock, ports } = simulation
  const kafka = { ...ports.kafka, fetch: inTurn(change(ports.kafka.fetch)) }
  const troubles = new Map<string, string>()
  const step = sendTestEvent(EVENT, troubles)
  const began = clock.monotonic()
  const world = { clock, kafka, change: { services: { send: send(simulation) } } } as unknown as WriteWorld
  if (isWriteTask(step)) await step.act(world, { ...EVENT, id: 'kdr-1' }, NO_ABORT)
  return { trouble: troubles.get('test event') ?? null, took: clock.monotonic() - began }
}

it('finds the test event in the last of 300 partitions within seconds after the application accepted it', async () => {
  const { trouble, took } = await sent((fetch) => fetch)
  expect(trouble).toBeNull()
  expect(took).toBeLessThan(seconds(10))
})

it('retries a partition that could not be read while it looks for the test event', async () => {
  let failures = 1
  const { trouble } = await sent((fetch) => async (...asked) => {
    failures -= 1
    if (failures >= 0) throw new Error('NOT_LEADER_OR_FOLLOWER')
    return fetch(...asked)
  })
  expect(failures).toBeLessThan(0)
  expect(trouble).toBeNull()
})

it('reports an unreadable partition instead of claiming that the test event is missing', async () => {
  const { trouble } = await sent(() => async () => {
    throw new Error('NOT_LEADER_OR_FOLLOWER')
  })
  expect(trouble).toBe(
    'http://shop/events accepted the event, but wide could not be read completely: NOT_LEADER_OR_FOLLOWER',
  )
})

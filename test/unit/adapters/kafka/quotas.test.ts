// The Kafka adapter against a broker with a quota on topics. As in Kafka, the server answers at once with a throttle
// time, and reads nothing from that connection until the time is over.
import { connect, createServer, type Socket } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { CreateTopics } from '../../../../src/adapters/kafka/messages/topics.ts'
import { openKafka } from '../../../../src/adapters/kafka/open-kafka.ts'
import { WireReader, WireWriter } from '../../../../src/adapters/kafka/protocol/wire.ts'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import { observeQuotaWaits } from '../../../../src/ports/quota-waits.ts'
import { poll } from '../../../../src/ports/retry.ts'
import { listenOnLoopback } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const [METADATA, API_VERSIONS] = [3, 18]
const [POLICY_VIOLATION, THROTTLING_QUOTA_EXCEEDED] = [44, 89]
const REQUEST_TIMEOUT_MS = 400

interface Quota {
  readonly metadataThrottle?: number
  /** Answers the nth CreateTopics, counted from 1. */
  readonly create?: (count: number) => { readonly throttle?: number; readonly error?: number }
}

const makeTopic = (name: string, partitions = 6) => ({ name, partitions, replicationFactor: 1, configs: {} })

const readTopicNames = (request: WireReader): readonly string[] =>
  request.array((topic) => {
    const name = topic.string()
    // The counts, and no assignments, settings or tags.
    topic.raw(4 + 2 + 1 + 1 + 1)
    return name
  })

const openThrottled = async ({ metadataThrottle = 0, create = () => ({}) }: Quota) => {
  const validated: { readonly names: readonly string[]; readonly at: number }[] = []
  const respond = (key: number, request: WireReader): { readonly body: WireWriter; readonly throttle: number } => {
    if (key === API_VERSIONS) {
      const offered = new WireWriter()
        .i16(0)
        .oldArray([METADATA, CreateTopics.key], (each, api) => each.i16(api).i16(0).i16(12))
      return { body: offered.i32(0), throttle: 0 }
    }
    if (key === METADATA) {
      const brokers = new WireWriter()
        .tags()
        .i32(metadataThrottle)
        .array([1], (each, id) => each.i32(id).string('127.0.0.1').i32(port).string(null).tags())
      return {
        body: brokers
          .string('cluster')
          .i32(1)
          .array([], () => undefined)
          .tags(),
        throttle: metadataThrottle,
      }
    }
    request.raw(request.i16()) // client id
    request.tags()
    const names = readTopicNames(request)
    const { throttle = 0, error = 0 } = create(validated.push({ names, at: performance.now() }))
    const results = new WireWriter()
      .tags()
      .i32(throttle)
      .array(names, (each, name) =>
        each
          .string(name)
          .i16(error)
          .string(null)
          .i32(1)
          .i16(1)
          .array([], () => undefined)
          .tags(),
      )
    return { body: results.tags(), throttle }
  }

  const serve = async (socket: Socket) => {
    let unread = Buffer.alloc(0)
    for await (const data of socket) {
      unread = Buffer.concat([unread, data])
      while (unread.length >= 4 && unread.length >= 4 + unread.readInt32BE(0)) {
        const request = new WireReader(unread.subarray(4))
        unread = unread.subarray(4 + unread.readInt32BE(0))
        const [key, , correlation] = [request.i16(), request.i16(), request.i32()]
        const { body, throttle } = respond(key, request)
        const bytes = body.finish()
        socket.write(
          new WireWriter()
            .i32(bytes.length + 4)
            .i32(correlation)
            .raw(bytes)
            .finish(),
        )
        await new Promise((resolve) => setTimeout(resolve, throttle).unref())
      }
    }
  }
  const server = createServer((socket) => void serve(socket).catch(() => {}))
  const port = await listenOnLoopback(server)
  const kafka = openKafka({
    bootstrap: [`127.0.0.1:${port}`],
    clientId: 'kdr',
    tls: null,
    sasl: null,
    dial: (host, to) => connect({ host, port: to }),
    requestTimeout: REQUEST_TIMEOUT_MS,
  })
  onTestFinished(() => kafka.close().then(() => void server.close()))
  return { kafka, validated, endpoint: `127.0.0.1:${port}` }
}

it('waits as long as the broker asks, reports the wait, and counts it against no deadline', async () => {
  const { kafka, validated, endpoint } = await openThrottled({
    create: (count) => ({ throttle: count === 1 ? 1500 : 0 }),
  })
  await kafka.validateTopics([makeTopic('a')], NO_ABORT)
  const parent = systemClock.deadline(900)
  const waits: unknown[] = []
  observeQuotaWaits(parent, (wait) => waits.push(wait))
  const signal = systemClock.deadline(900, parent)

  const attempts = await poll(
    systemClock,
    (count) => kafka.validateTopics([makeTopic('b')], signal).then(() => count),
    {
      until: (count) => count === 2,
      every: 0,
      timeout: 900,
      signal,
    },
  )

  expect(attempts).toBe(2)
  expect(validated[1]!.at - validated[0]!.at).toBeGreaterThan(1490)
  expect(waits[0]).toMatchObject({ endpoint, request: 'CreateTopics' })
  // The deadline runs again after the wait.
  await expect(systemClock.sleep(5000, signal)).rejects.toThrow('no answer within 900 ms')
})

it('does not call a broker silent that throttles for longer than the request timeout', async () => {
  const { kafka, endpoint } = await openThrottled({ metadataThrottle: 2 * REQUEST_TIMEOUT_MS })
  // The second ping is already sent when the first answer asks for the wait. The third is held back.
  const together = await kafka.ping([endpoint, endpoint], NO_ABORT)
  const pings = [...together, ...(await kafka.ping([endpoint], NO_ABORT))]
  expect(pings.map(({ answer }) => answer)).toEqual(['ready', 'ready', 'ready'])
})

it('ends the wait at an abort or when the client is closed, and holds up no other request', async () => {
  const { kafka, validated, endpoint } = await openThrottled({ create: () => ({ throttle: 600_000 }) })
  const caller = new AbortController()
  const [first, aborted, closed] = [NO_ABORT, caller.signal, NO_ABORT].map((signal, at) =>
    kafka.validateTopics([makeTopic(`topic-${at}`)], signal).catch((error: unknown) => error),
  )
  await first
  expect(await kafka.ping([endpoint], NO_ABORT)).toMatchObject([{ answer: 'ready' }])
  caller.abort('Ctrl-C')
  expect(await aborted).toBe('Ctrl-C')
  await kafka.close()
  expect(await closed).toMatchObject({ code: 'closed' })
  expect(validated).toHaveLength(1)
})

it('validates an accepted topic once, and a refused or changed one again', async () => {
  const { kafka, validated } = await openThrottled({
    create: (count) => ({ error: count === 1 ? POLICY_VIOLATION : 0 }),
  })
  for (const topics of [[makeTopic('a')], [makeTopic('a')], [makeTopic('a'), makeTopic('b')], [makeTopic('a', 7)]])
    await kafka.validateTopics(topics, NO_ABORT)
  expect(validated.map(({ names }) => names)).toEqual([['a'], ['a'], ['b'], ['a']])
})

it('does not take a validation that a quota has refused for a success', async () => {
  const { kafka } = await openThrottled({
    create: (count) => (count < 3 ? { error: THROTTLING_QUOTA_EXCEEDED, throttle: 50 } : { error: POLICY_VIOLATION }),
  })
  expect((await kafka.validateTopics([makeTopic('a')], NO_ABORT)).get('a')).toMatch(/^POLICY_VIOLATION/)
})

// The lab's application: its settings, its Kafka traffic and its HTTP interface.
import { createServer, type IncomingMessage, type Server } from 'node:http'
import { type Consumer, Kafka, type LogEntry, logLevel } from 'kafkajs'
import { systemClock } from '../../../src/adapters/system/clock.ts'
import { errorMessage, KdrError } from '../../../src/errors.ts'
import { parseServerProperties } from '../../../src/model/formats/java-properties.ts'
import { retry } from '../../../src/ports/retry.ts'
import { MIB, type Millis } from '../../../src/units.ts'

// The application's properties file. Where Kafka's clients have a name for a setting, it uses that name.

interface LabAppSettings {
  readonly listen: { readonly host: string; readonly port: number }
  readonly bootstrap: readonly string[]
  readonly topic: string
  readonly group: string
  readonly replicationFactor: number
}

/** Throws `application-settings`, exit usage. */
export const parseLabAppSettings = (text: string): LabAppSettings => {
  const properties = parseServerProperties(text)
  const requireProperty = (key: string): string => {
    const value = properties.get(key)
    if (value) return value
    throw new KdrError(`${key} is not set`, { code: 'application-settings', exit: 'usage' })
  }
  const [, host, port] = /^http:\/\/([^,/]+):(\d+)$/.exec(requireProperty('listeners')) ?? []
  if (host === undefined)
    throw new KdrError('listeners must be one http://host:port', { code: 'application-settings', exit: 'usage' })
  return {
    listen: { host, port: Number(port) },
    bootstrap: requireProperty('bootstrap.servers').split(','),
    topic: requireProperty('topic'),
    group: requireProperty('group.id'),
    replicationFactor: Number(requireProperty('replication.factor')),
  }
}

// What the application does with Kafka: it writes a numbered record every second, reads them with a
// consumer group, and sends events by hand. Without Kafka it fails and tries again for as long as it runs.

const SEND_INTERVAL_MS: Millis = 1000
/** For one record: the next second has the next try. */
const PRODUCE_RETRY = { retries: 2, initialRetryTime: 100, maxRetryTime: 1000 }
const ACKS_ALL = -1
const PARTITIONS = 3

interface ProducedPosition {
  readonly topic: string
  readonly partition: number
  readonly offset: string
}

/** Counts since the start of the application. */
interface TrafficHealth {
  readonly produced: number
  readonly consumed: number
  /** Why the last record was not written; null: it was written. */
  readonly failing: string | null
}

export interface LabAppTraffic {
  health(): TrafficHealth
  /** Resolves when every in-sync replica has the event. Rejects with Kafka's error. */
  send(key: string | null, value: Buffer): Promise<ProducedPosition>
  /** Leaves its consumer group, so that the next member need not wait for the end of the session. */
  close(): Promise<void>
}

type LabAppLog = (line: string) => void

/** Logs each error once, not every second, until something works again. */
const createDedupedLog = (log: LabAppLog): { readonly warnOnce: LabAppLog; readonly reset: () => void } => {
  const logged = new Set<string>()
  const warnOnce = (line: string) => {
    if (!logged.has(line)) log(line)
    logged.add(line)
  }
  return { warnOnce, reset: () => logged.clear() }
}

export const startLabAppTraffic = (settings: LabAppSettings, log: LabAppLog): LabAppTraffic => {
  const { topic, group, replicationFactor } = settings
  const stop = new AbortController()
  const { signal } = stop
  const { warnOnce, reset } = createDedupedLog(log)
  const logCreator = () => (entry: LogEntry) =>
    warnOnce(`WARN ${entry.log.message}${entry.log['error'] === undefined ? '' : `: ${entry.log['error']}`}`)
  const kafka = new Kafka({
    clientId: group,
    brokers: [...settings.bootstrap],
    retry: PRODUCE_RETRY,
    logLevel: logLevel.ERROR,
    logCreator,
  })
  const producer = kafka.producer({ allowAutoTopicCreation: false })
  const counters = { produced: 0, consumed: 0, failing: 'nothing was written yet' as string | null }
  let consumer: Consumer | null = null

  /** Repeats until the work succeeds or the application ends. */
  const retryForever = async (what: string, work: () => Promise<unknown>): Promise<void> => {
    const onWait = (error: unknown) => warnOnce(`WARN ${what}: ${errorMessage(error)}`)
    if (!signal.aborted) await retry(systemClock, work, { every: SEND_INTERVAL_MS, signal, onWait }).catch(() => {})
  }

  /**
   * Only at the application's start: a topic created in an empty, rebuilt cluster would be in the way of the restored
   * one.
   */
  const ensureTopic = async (): Promise<void> => {
    const admin = kafka.admin()
    try {
      await admin.connect()
      if ((await admin.listTopics()).includes(topic)) return
      // kafkajs cannot read Snappy, and without this setting a broker may recompress records with it.
      const configs = { 'min.insync.replicas': String(Math.min(2, replicationFactor)), 'compression.type': 'producer' }
      const configEntries = Object.entries(configs).map(([name, value]) => ({ name, value }))
      await admin.createTopics({
        waitForLeaders: true,
        topics: [{ topic, numPartitions: PARTITIONS, replicationFactor, configEntries }],
      })
    } finally {
      await admin.disconnect()
    }
  }

  const send = async (key: string | null, value: Buffer): Promise<ProducedPosition> => {
    await producer.connect()
    const [result] = await producer.send({ topic, acks: ACKS_ALL, messages: [{ key, value }] })
    return { topic, partition: result?.partition ?? -1, offset: result?.baseOffset ?? '' }
  }

  const produce = async (): Promise<void> => {
    const since = new Date().toISOString()
    while (!signal.aborted) {
      try {
        await send(null, Buffer.from(JSON.stringify({ from: group, since, number: counters.produced + 1 })))
        counters.produced += 1
        if (counters.failing !== null) reset()
        counters.failing = null
      } catch (error) {
        counters.failing = errorMessage(error)
        warnOnce(`WARN Writing to ${topic}: ${counters.failing}`)
      }
      await systemClock.sleep(SEND_INTERVAL_MS, signal).catch(() => {})
    }
  }

  /**
   * Resolves when the consumer has ended for good: kafkajs restarts it only after errors that it considers transient.
   */
  const consume = async (): Promise<void> => {
    const current = kafka.consumer({
      groupId: group,
      allowAutoTopicCreation: false,
      sessionTimeout: 10_000,
      heartbeatInterval: 1000,
    })
    consumer = current
    const crashed = new Promise<void>((resolve) => {
      current.on(current.events.CRASH, ({ payload }) => {
        if (!payload.restart) resolve()
      })
    })
    try {
      await current.connect()
      await current.subscribe({ topic, fromBeginning: true })
      await current.run({
        eachMessage: async () => {
          counters.consumed += 1
        },
      })
      await Promise.race([
        crashed,
        new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve(), { once: true })),
      ])
    } finally {
      if (!signal.aborted) await current.disconnect().catch(() => {})
    }
  }

  const run = async (): Promise<void> => {
    await retryForever(`Creating ${topic}`, ensureTopic)
    const reading = (async () => {
      while (!signal.aborted) {
        await retryForever(`Reading ${topic}`, consume)
        await systemClock.sleep(SEND_INTERVAL_MS, signal).catch(() => {})
      }
    })()
    await Promise.all([produce(), reading])
  }

  const running = run()
  return {
    health: () => ({ ...counters }),
    send,
    close: async () => {
      stop.abort()
      await Promise.allSettled([consumer?.disconnect(), producer.disconnect()])
      await running
    },
  }
}

// The application over HTTP: `GET /health`, and `POST /events`, which writes the JSON body to its topic.

const MAX_BODY_BYTES = MIB

interface LabAppResponse {
  readonly status: number
  readonly body: unknown
}

const readBody = async (request: IncomingMessage): Promise<Buffer | null> => {
  const chunks: Buffer[] = []
  let length = 0
  for await (const chunk of request as AsyncIterable<Buffer>) {
    length += chunk.length
    if (length > MAX_BODY_BYTES) return null
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}

/**
 * An event's id becomes its key, so that a consumer can find it. null: no JSON object; `key` null: the event has no id.
 */
const parseEvent = (body: Buffer): { readonly key: string | null } | null => {
  try {
    const value: unknown = JSON.parse(body.toString('utf8'))
    if (typeof value !== 'object' || value === null) return null
    return { key: 'id' in value && typeof value.id === 'string' ? value.id : null }
  } catch {
    return null
  }
}

const publishEvent = async (traffic: LabAppTraffic, request: IncomingMessage): Promise<LabAppResponse> => {
  const body = await readBody(request)
  if (body === null) return { status: 413, body: { error: 'the event is too large' } }
  const event = parseEvent(body)
  if (event === null) return { status: 400, body: { error: 'the event must be a JSON object' } }
  try {
    return { status: 200, body: await traffic.send(event.key, body) }
  } catch (error) {
    return { status: 503, body: { error: errorMessage(error) } }
  }
}

const handleRequest = async (traffic: LabAppTraffic, request: IncomingMessage): Promise<LabAppResponse> => {
  const route = `${request.method} ${request.url?.split('?')[0]}`
  if (route === 'POST /events') return publishEvent(traffic, request)
  if (route !== 'GET /health') return { status: 404, body: { error: `there is no ${route}` } }
  const health = traffic.health()
  const isHealthy = health.produced > 0 && health.consumed > 0 && health.failing === null
  return { status: isHealthy ? 200 : 503, body: health }
}

export const createLabAppServer = (traffic: LabAppTraffic): Server =>
  createServer(async (request, response) => {
    const { status, body } = await handleRequest(traffic, request).catch(
      (error): LabAppResponse => ({ status: 500, body: { error: errorMessage(error) } }),
    )
    response.writeHead(status, { 'content-type': 'application/json' }).end(`${JSON.stringify(body)}\n`)
  })

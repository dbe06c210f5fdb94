// What kdr reports if a broker hangs, hangs up or does not exist. Real sockets, without Kafka.
import { execFileSync } from 'node:child_process'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { type KafkaSettings, openKafka } from '../../../../src/adapters/kafka/open-kafka.ts'
import { listenOnLoopback } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const servers: { server: Server; sockets: Socket[] }[] = []

const listen = async (onSocket: (socket: Socket) => void): Promise<{ endpoint: string; sockets: Socket[] }> => {
  const sockets: Socket[] = []
  const server = createServer((socket) => {
    sockets.push(socket)
    socket.on('error', () => {})
    onSocket(socket)
  })
  servers.push({ server, sockets })
  const port = await listenOnLoopback(server)
  return { endpoint: `127.0.0.1:${port}`, sockets }
}

const hung = () => listen((socket) => socket.resume())
const rude = () => listen((socket) => socket.destroy())
const gone = async () => {
  const { endpoint } = await hung()
  servers.pop()?.server.close()
  return endpoint
}

const open = (endpoint: string, change: Partial<KafkaSettings> = {}) =>
  openKafka({
    bootstrap: [endpoint],
    clientId: 'kdr',
    tls: null,
    sasl: null,
    dial: (host, port) => connect({ host, port }),
    requestTimeout: 300,
    ...change,
  })

const patient = () => AbortSignal.timeout(10_000)

/** Longer than a test may take. */
const ENDLESS_TIMEOUT_MS = 600_000

afterEach(() => {
  for (const { server, sockets } of servers.splice(0)) {
    for (const socket of sockets) socket.destroy()
    server.close()
  }
})

describe('contacting a broker that is down or misbehaves', () => {
  test('reports a hung broker as silent, at the request timeout at the latest', async () => {
    const { endpoint } = await hung()
    const kafka = open(endpoint)
    const [result] = await Promise.allSettled([kafka.ping([endpoint], patient())])
    expect(result).toMatchObject({ status: 'fulfilled', value: [{ endpoint, answer: 'silent', id: null }] })
    await kafka.close()
  })

  test('reports a broker that hangs in the TLS handshake as silent', async () => {
    const { endpoint } = await hung()
    const kafka = open(endpoint, { tls: { ca: null, cert: null, key: null, rejectUnauthorized: true } })
    expect(await kafka.ping([endpoint], patient())).toMatchObject([{ answer: 'silent' }])
    await kafka.close()
  })

  test('reports an expired certificate after a single TLS handshake', async () => {
    const request = 'req -x509 -newkey rsa:2048 -nodes -keyout - -days 1 -subj /CN=broker'
    const pem = execFileSync('openssl', request.split(' '), { encoding: 'utf8', stdio: 'pipe' })
    vi.setSystemTime(Date.now() + 2 * 86_400_000)
    onTestFinished(() => void vi.useRealTimers())
    let handshakes = 0
    const { endpoint } = await listen((socket) => {
      handshakes += 1
      new TLSSocket(socket, { isServer: true, key: pem, cert: pem }).on('error', () => {})
    })
    const tls = { ca: null, cert: null, key: null, rejectUnauthorized: true } as const
    const kafka = open(endpoint, { tls, requestTimeout: 10_000 })
    expect(await kafka.ping([endpoint], patient())).toMatchObject([{ certificateExpiredAt: expect.any(Number) }])
    expect(handshakes).toBe(1)
    await kafka.close()
  })

  test('reports a refused connection, over a socket and over a tunnel', async () => {
    const endpoint = await gone()
    const kafka = open(endpoint)
    expect(await kafka.ping([endpoint], patient())).toMatchObject([
      { answer: 'refused', detail: expect.stringContaining('ECONNREFUSED') },
    ])
    const failing = () => {
      const stream = new Duplex({ read: () => {}, write: (_chunk, _encoding, done) => done() })
      setImmediate(() => stream.destroy(Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' })))
      return stream
    }
    const tunnelled = open(endpoint, { dial: failing })
    expect(await tunnelled.ping([endpoint], patient())).toMatchObject([{ answer: 'refused' }])
  })

  test.each([
    ['a negative length', [-1]],
    ['a length too short for any answer', [2, 0]],
    ['a length of 2 GB', [0x7fffffff]],
    ['more items than bytes', [10, 0, 0x01ff, 0xffff0000 | 0]],
  ])('reports an unreadable response, and does not crash, if the broker sends %s', async (_, words) => {
    const answer = Buffer.concat(words.map((word) => Buffer.from(new Int32Array([word]).buffer).swap32()))
    const { endpoint } = await listen((socket) => socket.on('data', () => socket.write(answer)))
    const kafka = open(endpoint)
    await expect(kafka.metadata(patient())).rejects.toThrow(/sent data that kdr cannot read|items in/)
    await kafka.close()
  })

  test('says that a web server or proxy listens there if the response is HTTP', async () => {
    const { endpoint } = await listen((socket) => socket.on('data', () => socket.write('HTTP/1.1 400 Bad Request\r\n')))
    const kafka = open(endpoint)
    await expect(kafka.metadata(patient())).rejects.toMatchObject({
      message: expect.stringContaining(`${endpoint}: the answer is HTTP, so a web server or a proxy listens there`),
      hint: expect.stringContaining('those of a Kafka listener'),
    })
    await kafka.close()
  })

  test('reports a broker that closes the connection as refused', async () => {
    const { endpoint } = await rude()
    const kafka = open(endpoint)
    expect(await kafka.ping([endpoint], patient())).toMatchObject([{ answer: 'refused' }])
    await kafka.close()
  })

  test('retries once on a new connection if the old connection broke, and reports the result of that retry', async () => {
    const endpoint = await gone()
    let dialled = 0
    const dial = (host: string, port: number): Duplex => {
      dialled += 1
      if (dialled > 1) return connect({ host, port })
      const old = new Duplex({ read: () => {}, write: (_chunk, _encoding, done) => done() })
      setImmediate(() =>
        old.destroy(Object.assign(new Error('write after end'), { code: 'ERR_STREAM_WRITE_AFTER_END' })),
      )
      return old
    }
    const kafka = open(endpoint, { dial })
    expect(await kafka.ping([endpoint], patient())).toMatchObject([
      { answer: 'refused', detail: expect.stringContaining('ECONNREFUSED') },
    ])
    await kafka.close()
  })

  test('reports a broker whose host name does not resolve as silent, not as refusing connections, because it may still be running', async () => {
    const stream = () => {
      const one = new Duplex({ read: () => {}, write: (_chunk, _encoding, done) => done() })
      setImmediate(() => one.destroy(Object.assign(new Error('getaddrinfo ENOTFOUND kafka-1'), { code: 'ENOTFOUND' })))
      return one
    }
    const kafka = open('kafka-1:9092', { dial: stream })
    expect(await kafka.ping(['kafka-1:9092'], patient())).toMatchObject([
      { answer: 'silent', detail: expect.stringContaining('ENOTFOUND') },
    ])
  })
})

describe('when no broker responds', () => {
  test('gives a reason for every endpoint in the metadata error', async () => {
    const silent = await hung()
    const dead = await gone()
    const kafka = open(silent.endpoint, { bootstrap: [silent.endpoint, dead] })
    const [result] = await Promise.allSettled([kafka.metadata(patient())])
    expect(result).toMatchObject({ status: 'rejected', reason: { code: 'no-broker-answered' } })
    const words = String((result as PromiseRejectedResult).reason.message)
    expect(words).toContain(`${silent.endpoint} did not answer`)
    expect(words).toContain(`connect ECONNREFUSED ${dead}`)
    await kafka.close()
  })

  test('fails to read the quorum, and does not assume that the cluster uses ZooKeeper', async () => {
    const kafka = open(await gone())
    await expect(kafka.quorum(null, patient())).rejects.toMatchObject({ code: 'no-quorum-leader' })
    await kafka.close()
  })
})

describe('stopping the Kafka client', () => {
  test('stops waiting immediately when aborted, and fails with the abort reason', async () => {
    const { endpoint } = await hung()
    const kafka = open(endpoint, { requestTimeout: ENDLESS_TIMEOUT_MS })
    const controller = new AbortController()
    setTimeout(() => controller.abort(new Error('enough')), 50)
    const [result] = await Promise.allSettled([kafka.metadata(controller.signal)])
    expect(result).toMatchObject({ status: 'rejected', reason: { message: 'enough' } })
    await kafka.close()
  })

  test('fails pending and later requests on close, and closes the connections', async () => {
    const { endpoint, sockets } = await hung()
    const kafka = open(endpoint, { requestTimeout: ENDLESS_TIMEOUT_MS })
    const waiting = Promise.allSettled([kafka.metadata(NO_ABORT)])
    await new Promise((resolve) => setTimeout(resolve, 100))
    const closed = new Promise((resolve) => sockets[0]?.once('close', resolve))
    await kafka.close()
    await closed
    expect(await waiting).toMatchObject([{ status: 'rejected' }])
    await expect(kafka.ping([endpoint], patient())).rejects.toMatchObject({ code: 'closed' })
  })

  test("the Kafka client refuses to create, delete or write to any topic other than kdr's own test topics, and sends no request", async () => {
    const { endpoint, sockets } = await hung()
    const kafka = open(endpoint)
    await expect(kafka.createTopic('orders', [[1]], {}, patient())).rejects.toMatchObject({ code: 'not-a-canary' })
    await expect(kafka.deleteTopic('orders', patient())).rejects.toMatchObject({ code: 'not-a-canary' })
    await expect(kafka.produce({ topic: 'orders', partition: 0 }, [], patient())).rejects.toMatchObject({
      code: 'not-a-canary',
    })
    expect(sockets).toHaveLength(0)
    await kafka.close()
  })
})

// Checks whether the servers of a lab are up: brokers, ZooKeeper, registries and applications. Each server is asked
// directly, with a minimal client that shares no code with the rest of kdr.
import { get } from 'node:http'
import { type AddressInfo, connect, createServer } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { KdrError } from '../errors.ts'
import { LAB_LOOPBACK } from './properties.ts'

const LAB_PROBE_TIMEOUT_MS = 3000

/**
 * Encodes a Metadata v1 request without topics, which Kafka 3.5 to 4.x answers (KIP-896 kept it). All its fields are 0,
 * except the length, the API key, the version and the correlation id.
 */
const encodeMetadataRequest = (): Buffer => {
  const request = Buffer.alloc(18)
  request.writeInt32BE(request.length - 4, 0)
  request.writeInt16BE(3, 4)
  request.writeInt16BE(1, 6)
  request.writeInt32BE(1, 8)
  return request
}

/** Decodes the broker ids of a Metadata v1 response. `response` begins with the correlation id. */
const decodeBrokerIds = (response: Buffer): readonly number[] => {
  let position = 4
  const int32 = () => {
    position += 4
    return response.readInt32BE(position - 4)
  }
  const skipString = () => {
    const length = response.readInt16BE(position)
    // A null string has the length -1.
    position += 2 + Math.max(0, length)
  }
  return Array.from({ length: int32() }, () => {
    const id = int32()
    skipString() // host
    int32() // port
    skipString() // rack
    return id
  })
}

/**
 * Sends a request, and reads the response until `isComplete` accepts it or the connection ends. Returns null if the
 * server does not answer.
 */
const exchange = async (
  address: string,
  request: Buffer,
  isComplete: (response: Buffer) => boolean,
): Promise<Buffer | null> => {
  const [host, port] = address.split(':')
  if (host === undefined || port === undefined)
    throw new KdrError(`${address} is not host:port`, { code: 'bad-address', exit: 'usage' })
  const socket = connect({ host, port: Number(port) })
  socket.setTimeout(LAB_PROBE_TIMEOUT_MS, () => socket.destroy(new Error('no answer')))
  try {
    socket.write(request)
    let response = Buffer.alloc(0)
    for await (const chunk of socket) {
      response = Buffer.concat([response, chunk])
      if (isComplete(response)) break
    }
    return response
  } catch {
    return null
  } finally {
    socket.destroy()
  }
}

const isWholeFrame = (bytes: Buffer): boolean => bytes.length >= 4 && bytes.length >= 4 + bytes.readInt32BE(0)

/** Ids that the broker at `address` (`host:port`) lists; null while it does not answer. */
export const probeBrokerIds = async (address: string): Promise<readonly number[] | null> => {
  const response = await exchange(address, encodeMetadataRequest(), isWholeFrame)
  return response !== null && isWholeFrame(response) ? decodeBrokerIds(response.subarray(4)) : null
}

/**
 * Reads when the server's certificate expires, or returns null if there is no TLS handshake. It accepts any
 * certificate, because it sends no data.
 */
export const probeCertificateExpiry = (address: string): Promise<number | null> =>
  new Promise((resolve) => {
    const { hostname: host, port } = new URL(`tls://${address}`)
    const socket = connectTls({ host, port: Number(port), rejectUnauthorized: false }, () => {
      resolve(Date.parse(socket.getPeerCertificate().valid_to))
      socket.end()
    })
    socket.setTimeout(LAB_PROBE_TIMEOUT_MS, () => socket.destroy())
    socket.on('error', () => resolve(null)).once('close', () => resolve(null))
  })

/**
 * Tells whether a ZooKeeper server is in a quorum. It asks `srvr`, because `ruok` proves only that the process runs.
 * The response has no length, so it is read until the server closes the connection.
 */
export const probeZooKeeperServing = async (address: string): Promise<boolean> =>
  /^Mode: (leader|follower|standalone)$/m.test(String(await exchange(address, Buffer.from('srvr'), () => false)))

/** Listens for a moment and returns the port; with 0, the system chooses a free one. Rejects if the port is in use. */
export const probeLoopbackPort = (port: number): Promise<number> =>
  new Promise((resolve, reject) => {
    const server = createServer().once('error', reject)
    server.listen({ port, host: LAB_LOOPBACK, exclusive: true }, () => {
      const address = server.address() as AddressInfo
      server.close(() => resolve(address.port))
    })
  })

/**
 * Tells whether a GET answers 200. It uses http and not fetch, which may wait forever when a port that Docker publishes
 * closes the connection.
 */
const isHttpOk = (url: string): Promise<boolean> =>
  new Promise((resolve) => {
    const request = get(url, { agent: false }, (answer) => {
      answer.resume()
      resolve(answer.statusCode === 200)
    })
    request.setTimeout(LAB_PROBE_TIMEOUT_MS, () => request.destroy(new Error('no answer')))
    request.once('error', () => resolve(false))
    request.once('close', () => resolve(false))
  })

/** Tells whether a registry serves. It listens only after it has read `_schemas` and joined its group. */
export const isRegistryServing = (address: string): Promise<boolean> => isHttpOk(`http://${address}/subjects`)

/** Tells whether the lab's application is healthy, which it is after it has written a record and read one. */
export const isApplicationServing = (address: string): Promise<boolean> => isHttpOk(`http://${address}/health`)

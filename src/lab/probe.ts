// Checks whether a lab serves: every broker answers Metadata and lists all brokers, and every registry
// lists its subjects. It asks each server directly, with small clients of its own.
import { get } from 'node:http'
import { type AddressInfo, connect, createServer } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { KdrError } from '../errors.ts'
import { LAB_LOOPBACK } from './properties.ts'

const PROBE_TIMEOUT_MS = 3000

/**
 * Metadata v1 without topics: Kafka 3.5 to 4.x answers it (KIP-896 kept it). After the length, only key, version and
 * correlation id are not 0.
 */
const encodeMetadataRequest = (): Buffer => {
  const request = Buffer.alloc(18)
  request.writeInt32BE(request.length - 4, 0)
  request.writeInt16BE(3, 4)
  request.writeInt16BE(1, 6)
  request.writeInt32BE(1, 8)
  return request
}

/** Broker ids of a Metadata v1 response, correlation id first. */
const decodeBrokerIds = (response: Buffer): readonly number[] => {
  let at = 4
  const int32 = () => {
    at += 4
    return response.readInt32BE(at - 4)
  }
  const skipString = () => {
    const length = response.readInt16BE(at)
    at += 2 + Math.max(0, length)
  }
  return Array.from({ length: int32() }, () => {
    const id = int32()
    skipString()
    int32()
    skipString()
    return id
  })
}

/** Sends the request and reads until `isComplete`, or to the end. null: the server does not answer. */
const exchange = async (
  address: string,
  request: Buffer,
  isComplete: (response: Buffer) => boolean,
): Promise<Buffer | null> => {
  const [host, port] = address.split(':')
  if (host === undefined || port === undefined)
    throw new KdrError(`${address} is not host:port`, { code: 'bad-address', exit: 'usage' })
  const socket = connect({ host, port: Number(port) })
  socket.setTimeout(PROBE_TIMEOUT_MS, () => socket.destroy(new Error('no answer')))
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

/** null without a TLS handshake. The probe sends no data, so it accepts any certificate. */
export const probeCertificateExpiry = (address: string): Promise<number | null> =>
  new Promise((resolve) => {
    const { hostname: host, port } = new URL(`tls://${address}`)
    const socket = connectTls({ host, port: Number(port), rejectUnauthorized: false }, () => {
      resolve(Date.parse(socket.getPeerCertificate().valid_to))
      socket.end()
    })
    socket.setTimeout(PROBE_TIMEOUT_MS, () => socket.destroy())
    socket.on('error', () => resolve(null)).once('close', () => resolve(null))
  })

/** Asks `srvr` for a mode: `ruok` would prove only that the process runs, not that it is in a quorum. */
export const isZooKeeperServing = async (address: string): Promise<boolean> =>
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

/** Uses http instead of fetch: fetch may wait forever when a published port closes the connection. */
const isHttpOk = (url: string): Promise<boolean> =>
  new Promise((resolve) => {
    const request = get(url, { agent: false }, (answer) => {
      answer.resume()
      resolve(answer.statusCode === 200)
    })
    request.setTimeout(PROBE_TIMEOUT_MS, () => request.destroy(new Error('no answer')))
    request.once('error', () => resolve(false))
    request.once('close', () => resolve(false))
  })

/** A registry listens only after it has read `_schemas` and found its group. */
export const isRegistryServing = (address: string): Promise<boolean> => isHttpOk(`http://${address}/subjects`)

/** An application is healthy after it has written a record and read one. */
export const isApplicationServing = (address: string): Promise<boolean> => isHttpOk(`http://${address}/health`)

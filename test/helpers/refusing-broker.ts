// A broker that supports every API, requires SASL, and rejects every login with the given message.
import { createServer, type Server } from 'node:net'
import { listenOnLoopback } from './local-server.ts'

const [API_VERSIONS, SASL_HANDSHAKE, SASL_AUTHENTICATE] = [18, 17, 36]

const encodeInt16 = (value: number): Buffer => {
  const bytes = Buffer.alloc(2)
  bytes.writeInt16BE(value)
  return bytes
}
const encodeInt32 = (value: number): Buffer => {
  const bytes = Buffer.alloc(4)
  bytes.writeInt32BE(value)
  return bytes
}
const encodeString = (value: string): Buffer =>
  Buffer.concat([encodeInt16(Buffer.byteLength(value)), Buffer.from(value)])

const buildResponse = (key: number, version: number, message: string): Buffer => {
  if (key === API_VERSIONS) {
    const range = (api: number) =>
      Buffer.concat([encodeInt16(api), encodeInt16(0), encodeInt16(api === API_VERSIONS ? 2 : 20)])
    return Buffer.concat([
      encodeInt16(0),
      encodeInt32(80),
      ...Array.from({ length: 80 }, (_, api) => range(api)),
      version > 0 ? encodeInt32(0) : Buffer.alloc(0),
    ])
  }
  if (key === SASL_HANDSHAKE)
    return Buffer.concat([encodeInt16(0), encodeInt32(2), encodeString('PLAIN'), encodeString('OAUTHBEARER')])
  if (key === SASL_AUTHENTICATE)
    return Buffer.concat([encodeInt16(58), encodeString(message), encodeInt32(0), Buffer.alloc(version > 0 ? 8 : 0)])
  return Buffer.alloc(0)
}

/** `onLogin` gets each SaslAuthenticate request. */
export const startRefusingBroker = async (
  message: string,
  onLogin: (request: Buffer) => void = () => {},
): Promise<Server> => {
  const server = createServer((socket) => {
    let pending = Buffer.alloc(0)
    socket.on('error', () => {})
    socket.on('data', (chunk: Buffer) => {
      pending = Buffer.concat([pending, chunk])
      while (pending.length >= 4 && pending.length >= 4 + pending.readInt32BE(0)) {
        const request = pending.subarray(4, 4 + pending.readInt32BE(0))
        pending = pending.subarray(4 + request.length)
        if (request.readInt16BE(0) === SASL_AUTHENTICATE) onLogin(request)
        const body = buildResponse(request.readInt16BE(0), request.readInt16BE(2), message)
        socket.write(Buffer.concat([encodeInt32(body.length + 4), request.subarray(4, 8), body]))
      }
    })
  })
  await listenOnLoopback(server)
  return server
}

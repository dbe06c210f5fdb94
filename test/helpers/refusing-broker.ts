// A broker that offers everything, wants a login, and refuses it in words of its own choice.
import { createServer, type Server } from 'node:net'

const [API_VERSIONS, SASL_HANDSHAKE, SASL_AUTHENTICATE] = [18, 17, 36]

const i16 = (value: number): Buffer => {
  const bytes = Buffer.alloc(2)
  bytes.writeInt16BE(value)
  return bytes
}
const i32 = (value: number): Buffer => {
  const bytes = Buffer.alloc(4)
  bytes.writeInt32BE(value)
  return bytes
}
const text = (value: string): Buffer => Buffer.concat([i16(Buffer.byteLength(value)), Buffer.from(value)])

const answerTo = (key: number, version: number, words: string): Buffer => {
  if (key === API_VERSIONS) {
    const range = (api: number) => Buffer.concat([i16(api), i16(0), i16(api === API_VERSIONS ? 2 : 20)])
    return Buffer.concat([i16(0), i32(80), ...Array.from({ length: 80 }, (_, api) => range(api)), version > 0 ? i32(0) : Buffer.alloc(0)])
  }
  if (key === SASL_HANDSHAKE) return Buffer.concat([i16(0), i32(2), text('PLAIN'), text('OAUTHBEARER')])
  if (key === SASL_AUTHENTICATE) return Buffer.concat([i16(58), text(words), i32(0), Buffer.alloc(version > 0 ? 8 : 0)])
  return Buffer.alloc(0)
}

/** `onLogin` gets each SaslAuthenticate request. */
export const refusingBroker = (words: string, onLogin: (request: Buffer) => void = () => {}): Promise<Server> =>
  new Promise((done) => {
    const server = createServer((socket) => {
      let held = Buffer.alloc(0)
      socket.on('error', () => {})
      socket.on('data', (chunk) => {
        held = Buffer.concat([held, chunk])
        while (held.length >= 4 && held.length >= 4 + held.readInt32BE(0)) {
          const request = held.subarray(4, 4 + held.readInt32BE(0))
          held = held.subarray(4 + request.length)
          if (request.readInt16BE(0) === SASL_AUTHENTICATE) onLogin(request)
          const body = answerTo(request.readInt16BE(0), request.readInt16BE(2), words)
          socket.write(Buffer.concat([i32(body.length + 4), request.subarray(4, 8), body]))
        }
      })
    })
    server.listen(0, '127.0.0.1', () => done(server))
  })

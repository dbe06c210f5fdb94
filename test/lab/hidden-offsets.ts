// Connections to real brokers on which `__consumer_offsets` seems not to exist, as on a managed service that hides the
// topic.
import { Duplex } from 'node:stream'

type Dial = (host: string, port: number) => Duplex

const REAL_TOPIC = '__consumer_offsets'
/** Of the same length, so that every frame keeps its size. */
const ABSENT_TOPIC = '__consumer_offsetz'

const replaceInChunk = (chunk: Buffer, from: string, to: string): Buffer =>
  Buffer.from(chunk.toString('latin1').replaceAll(from, to), 'latin1')

/** The broker is asked about a topic that does not exist, and the client gets this answer under the real name. */
export const hideOffsetsTopic =
  (dial: Dial): Dial =>
  (host, port) => {
    const socket = dial(host, port)
    const proxy = new Duplex({
      read: () => {},
      write: (chunk: Buffer, _, done) => socket.write(replaceInChunk(chunk, REAL_TOPIC, ABSENT_TOPIC), done),
      final: (done) => socket.end(done),
      destroy: (error, done) => {
        socket.destroy()
        done(error)
      },
    })
    socket.on('data', (chunk: Buffer) => proxy.push(replaceInChunk(chunk, ABSENT_TOPIC, REAL_TOPIC)))
    socket.on('connect', () => proxy.emit('connect'))
    socket.on('error', (error) => proxy.destroy(error))
    socket.on('close', () => proxy.destroy())
    return proxy
  }

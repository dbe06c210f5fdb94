// A proxy whose tunnels all end at one HTTPS server, which refuses every request with the text `reached`. It is a
// thread, so that it answers while the test is blocked. It posts its port.
import { createServer } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import { parentPort, workerData } from 'node:worker_threads'

const server = createSecureServer(workerData, (_, response) => response.writeHead(403).end('{"message":"reached"}'))
const proxy = createServer().on('connect', (_, socket) => {
  socket.on('error', () => {}).write('HTTP/1.1 200 OK\r\n\r\n')
  server.emit('connection', socket)
})
proxy.listen(0, '127.0.0.1', () => parentPort.postMessage(proxy.address().port))

// The S3 server of the tests behind one proxy for each given delay, which holds every answer back for so many
// milliseconds. It prints the environment for each, then that without a proxy, and runs until its input ends.
// node bench/store.mjs 0 30
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import { pipeline } from 'node:stream'
import { S3_ENVIRONMENT, startS3Server } from '../test/lab/s3.ts'

const server = await startS3Server()
await server.bucket('bench')

const startProxy = async (delay) => {
  const proxy = createServer((incoming, outgoing) => {
    const { method, url: path, headers } = incoming
    const onError = (error) => error && outgoing.destroy()
    const forward = (answer) => pipeline(answer, outgoing.writeHead(answer.statusCode, answer.headers), onError)
    const sent = request({ host: '127.0.0.1', port: server.port, method, path, headers })
    sent.on('response', (answer) => setTimeout(forward, delay, answer)).on('error', onError)
    incoming.pipe(sent)
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  return { ...S3_ENVIRONMENT, AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${proxy.address().port}` }
}

const proxied = await Promise.all(process.argv.slice(2).map(Number).map(startProxy))
console.log(JSON.stringify([...proxied, { ...S3_ENVIRONMENT, AWS_ENDPOINT_URL_S3: server.endpoint }]))
await once(process.stdin.resume(), 'end')
await server.stop()
process.exit()

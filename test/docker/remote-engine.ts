// The test engine behind a TCP port. kdr treats such an engine as remote, and reads its volumes through the Docker API.
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { pipeline } from 'node:stream'
import { resolveDockerEndpoint } from '../../src/adapters/docker/endpoint.ts'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import type { PlatformReader } from '../../src/ports/platform.ts'

/** Returns the result of `read`, and how many bytes the engine has sent for it. */
export const readAsRemote = async <T>(project: string, read: (platform: PlatformReader) => Promise<T>) => {
  const endpoint = resolveDockerEndpoint({ host: null, context: null }, process.env)
  let bytes = 0
  const server = createServer((client) => {
    const engine = endpoint.socket === null ? connect(endpoint.port ?? 0, endpoint.hostname) : connect(endpoint.socket)
    pipeline(client, engine, client, () => undefined)
    engine.on('data', ({ length }: Buffer) => {
      bytes += length
    })
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')

  const host = `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`
  const platform = openDocker({ cluster: 'far', project, host, context: null, files: [], env: process.env })
  try {
    return { result: await read(platform), bytes }
  } finally {
    await platform.close()
    server.close()
  }
}

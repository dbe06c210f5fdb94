// A relay to the engine that counts how often kdr inspects each container.
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { pipeline } from 'node:stream'
import { expect } from 'vitest'
import { resolveDockerEndpoint } from '../../../src/adapters/docker/endpoint.ts'
import { docker } from './images.ts'

const MAX_INSPECTS = 2

/** `work` gets the relay as a DOCKER_HOST. A container that its policy restarts may need an inspect for each start. */
export const expectFewInspects = async <T>(socket: string, work: (host: string) => Promise<T>): Promise<T> => {
  const endpoint = resolveDockerEndpoint({ host: null, context: null }, process.env)
  const counts = new Map<string, number>()
  const server = createServer((client) => {
    const engine = endpoint.socket === null ? connect(endpoint.port ?? 0, endpoint.hostname) : connect(endpoint.socket)
    pipeline(client, engine, client, () => undefined)
    client.on('data', (request) => {
      const id = /^GET \S*containers\/([0-9a-f]+)\/json/.exec(String(request))?.[1]
      if (id !== undefined) counts.set(id, (counts.get(id) ?? 0) + 1)
    })
  }).listen(socket)
  await once(server, 'listening')
  const result = await work(`unix://${socket}`).finally(() => server.close())
  expect(counts.size, 'inspected containers').toBeGreaterThan(0)
  for (const [id, count] of counts) {
    if (count <= MAX_INSPECTS) continue
    const [name, restarts] = (await docker('inspect', '--format', '{{.Name}} {{.RestartCount}}', id)).split(' ')
    expect(count, `inspects of ${name}`).toBeLessThanOrEqual(MAX_INSPECTS * (1 + Number(restarts)))
  }
  return result
}

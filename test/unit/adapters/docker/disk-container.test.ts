// What kdr asks of the engine for the temporary container on a node's disks.
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import type { DockerContainer } from '../../../../src/adapters/docker/containers.ts'
import { withDiskContainer } from '../../../../src/adapters/docker/disk-container.ts'
import { resolveDockerEndpoint } from '../../../../src/adapters/docker/endpoint.ts'
import { openDockerEngine } from '../../../../src/adapters/docker/engine.ts'
import { listenOnLoopback } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const NODE = {
  name: 'kafka-1',
  inspected: {
    Image: 'sha256:gone',
    Config: { Image: 'kafka:4', User: '1000' },
    HostConfig: { UsernsMode: 'host' },
    ProcessLabel: 'system_u:system_r:container_t:s0:c12,c34',
    Mounts: [],
  },
} as unknown as DockerContainer

it("takes the image's name if its id is gone, and the node's user namespace and SELinux level", async () => {
  const created: unknown[] = []
  const server = createServer(async (request, response) => {
    if (!request.url?.includes('/containers/create')) return response.writeHead(204).end()
    const body = (await json(request)) as { Image: string }
    created.push(body)
    const isGone = body.Image === NODE.inspected.Image
    response.writeHead(isGone ? 404 : 201, { 'content-type': 'application/json' })
    return response.end(JSON.stringify(isGone ? { message: 'No such image' } : { Id: 'temporary' }))
  })
  const host = `tcp://127.0.0.1:${await listenOnLoopback(server)}`
  const engine = openDockerEngine(resolveDockerEndpoint({ host, context: null }, {}))
  onTestFinished(() => {
    engine.close()
    server.close()
  })

  expect(await withDiskContainer(engine, NODE, 'ro', async () => 'worked', NO_ABORT)).toBe('worked')
  const HostConfig = { UsernsMode: 'host', SecurityOpt: ['label=level:s0:c12,c34'] }
  expect(created).toMatchObject([{ Image: 'sha256:gone' }, { Image: 'kafka:4', HostConfig }])
})

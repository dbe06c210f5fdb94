// The test engine behind a TCP port. kdr treats such an engine as remote, and reads its volumes through the Docker API.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { pipeline } from 'node:stream'
import { resolveDockerEndpoint } from '../../src/adapters/docker/endpoint.ts'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import type { PlatformReader } from '../../src/ports/platform.ts'

/** Puts the test engine behind a port of the loopback. `host` is its address, as in DOCKER_HOST. */
export const openRemoteEngine = async () => {
  const endpoint = resolveDockerEndpoint({ host: null, context: null }, process.env)
  let bytes = 0
  const server = createServer({ noDelay: true }, (client) => {
    const engine = endpoint.socket === null ? connect(endpoint.port ?? 0, endpoint.hostname) : connect(endpoint.socket)
    pipeline(client, engine, client, () => undefined)
    engine.on('data', ({ length }: Buffer) => {
      bytes += length
    })
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const host = `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`
  return { host, countBytes: () => bytes, close: () => void server.close() }
}

/** Returns the result of `read`, and how many bytes the engine has sent for it. */
export const readAsRemote = async <T>(project: string, read: (platform: PlatformReader) => Promise<T>) => {
  const { host, countBytes, close } = await openRemoteEngine()
  const platform = openDocker({ cluster: 'far', project, host, context: null, files: [], env: process.env })
  try {
    return { result: await read(platform), bytes: countBytes() }
  } finally {
    await platform.close()
    close()
  }
}

export const canBlockAddresses = process.platform === 'linux' && process.getuid?.() === 0

/**
 * Makes the kernel refuse this machine's connections to these ports of a subnet, so that none can take another route.
 * Containers still reach each other. Returns the function that undoes it.
 */
export const blockAddresses = (subnet: string, ...portRanges: readonly string[]): (() => void) => {
  // The priority is above that of the rules of test/lab/keep-local.
  const change = (action: string): void => {
    for (const ports of portRanges)
      execFileSync(
        'ip',
        `rule ${action} priority 9799 iif lo to ${subnet} ipproto tcp dport ${ports} unreachable`.split(' '),
      )
  }
  change('add')
  return () => change('del')
}

// An address of this machine where nothing listens any more: a test dials only what it has set up itself.
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'

export const findClosedAddress = async (): Promise<string> => {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  server.close()
  await once(server, 'close')
  return `127.0.0.1:${port}`
}

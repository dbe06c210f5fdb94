// Which route kdr takes to a node: a direct connection, or a tunnel through ssh. The ssh of this test answers `ssh`,
// and the node answers `direct`.
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createHostsDialer } from '../../../../src/adapters/hosts/ssh.ts'
import { seconds } from '../../../../src/units.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

/** This address reaches this machine, but is no loopback name, for which kdr would always use ssh. */
const HOST = '0.0.0.0'

it('tries the direct route again after a minute, also if the tunnel is in constant use', async () => {
  const folder = createTestFolder('dialer')
  writeFileSync(join(folder, 'ssh'), '#!/bin/sh\nprintf ssh\nexec cat > /dev/null\n', { mode: 0o755 })
  vi.stubEnv('PATH', `${folder}:${process.env['PATH']}`)
  vi.useFakeTimers({ toFake: ['performance'] })
  const node = createServer((socket) => socket.on('error', () => {}).end('direct'))
  onTestFinished(() => {
    vi.unstubAllEnvs()
    vi.useRealTimers()
    node.close()
  })

  await once(node.listen(0, '127.0.0.1'), 'listening')
  const { port } = node.address() as AddressInfo
  await once(node.close(), 'close')
  const dial = createHostsDialer(() => 'broker-1')
  const connectAfter = async (waited: number): Promise<string> => {
    vi.advanceTimersByTime(waited)
    const socket = dial(HOST, port)
    const [answer] = await once(socket, 'data')
    socket.destroy()
    return String(answer)
  }

  expect(await connectAfter(0)).toBe('ssh')
  await once(node.listen(port, '127.0.0.1'), 'listening')
  expect(await connectAfter(seconds(40))).toBe('ssh')
  expect(await connectAfter(seconds(40))).toBe('direct')
})

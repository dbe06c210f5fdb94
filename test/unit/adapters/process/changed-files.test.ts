// What kdr sees of a running broker that needs a restart: its changed files, and its clients.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { statSync } from 'node:fs'
import { createServer } from 'node:net'
import { describe, expect, it, onTestFinished } from 'vitest'
import { readChangedFiles } from '../../../../src/adapters/process/changed-files.ts'
import { isWithoutClients } from '../../../../src/adapters/process/connections.ts'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import { hours, minutes } from '../../../../src/units.ts'
import { createKeyFiles } from '../../../helpers/key-files.ts'
import { listenDuringTest } from '../../../helpers/local-server.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

it('finds a file that is newer than the process, and the addresses that its certificate fits', async () => {
  const keys = createKeyFiles(createTestFolder('keys'))
  const keyStore = keys.write('keystore.pem', keys.read('broker.key', 'broker.chain.pem'))
  const file = keys.write('server.properties', '')
  const now = statSync(file).ctimeMs + minutes(1)
  const read = (startedAt: number, store = keyStore, at = now) => {
    const properties = new Map([['listener.name.client.ssl.keystore.location', store]])
    return readChangedFiles({ file, properties, listeners: ['localhost:9092', '127.0.0.1:9093'], startedAt }, at)
  }

  expect(await read(now)).toEqual({})
  expect(await read(now - hours(1))).toEqual({ changedFile: file, renewedAddresses: ['localhost:9092'] })
  expect(await read(now - hours(1), keyStore, now + hours(72))).toEqual({ changedFile: file })
  expect(await read(now - hours(1), keys.file('missing.pem'))).toEqual({ changedFile: file })
})

describe.runIf(process.platform === 'linux')('the clients of a process', () => {
  it('are the other processes that keep a connection to its port', async () => {
    const server = createServer((socket) => socket.on('error', () => {}))
    const port = await listenDuringTest(server)
    const isIdle = () => isWithoutClients(process.pid, [`127.0.0.1:${port}`], systemClock)
    expect(await isIdle()).toBe(true)

    const accepted = once(server, 'connection')
    const client = spawn(process.execPath, ['-e', `require('node:net').connect(${port}, '127.0.0.1')`])
    onTestFinished(() => void client.kill())
    const [socket] = await accepted
    expect(await isIdle()).toBe(false)
    socket.destroy()
  })

  it('are not known to be absent if /proc cannot be read', async () => {
    expect(await isWithoutClients(-1, ['127.0.0.1:9092'], systemClock)).toBe(false)
  })
})

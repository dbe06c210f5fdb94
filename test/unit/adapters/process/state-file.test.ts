import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { openProcess } from '../../../../src/adapters/process/open-process.ts'
import {
  hasFolderDisks,
  type ProcessState,
  readProcessState,
  writeProcessState,
} from '../../../../src/adapters/process/state-file.ts'
import { getPort, listenOnLoopback } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createProcessFixture, type ProcessFixture } from '../../../helpers/process-fixture.ts'
import { unpackReleasedSamples } from '../../../released/release-samples.ts'

let one: ProcessFixture
beforeAll(() => {
  one = createProcessFixture()
})
afterAll(() => one.remove())

const node = () => one.state.nodes[0] as ProcessState['nodes'][number]
const INVALID: readonly (readonly [string, (state: ProcessState) => unknown, RegExp])[] = [
  ['an unknown schema version', (state) => ({ ...state, schema: 'kdr/process/2' }), /schema/],
  ['no nodes', (state) => ({ ...state, nodes: [] }), /nodes/],
  [
    'a relative home directory',
    (state) => ({ ...state, nodes: [{ ...node(), home: 'home' }] }),
    /nodes\.0\.home: must be an absolute path/,
  ],
  [
    'an argv without the properties file',
    (state) => ({ ...state, nodes: [{ ...node(), argv: ['java', 'a', 'b'] }] }),
    /argv must hold the properties file/,
  ],
  ['two nodes with the same name', (state) => ({ ...state, nodes: [node(), node()] }), /two nodes have the same name/],
  [
    'a listener without a port',
    (state) => ({ ...state, nodes: [{ ...node(), listeners: ['localhost'] }] }),
    /listeners\.0: must be host:port/,
  ],
]

describe('the state file that describes the nodes of a cluster of local processes', () => {
  it('reads back the state that was written, and leaves no temporary file', () => {
    const file = join(one.folder, 'again.json')
    writeProcessState(file, one.state)
    expect(readProcessState(file)).toEqual(one.state)
    expect(readdirSync(one.folder).filter((name) => name.startsWith('.'))).toEqual([])
  })

  it.each(INVALID)('rejects a file with %s, and names the field in the error', (_, change, words) => {
    const file = join(one.folder, 'bad.json')
    writeFileSync(file, JSON.stringify(change(one.state)))
    expect(() => readProcessState(file)).toThrow(words)
    expect(() => readProcessState(file)).toThrow(expect.objectContaining({ code: 'state-file-invalid', exit: 'usage' }))
  })

  it('records whether the data directories are plain folders or mounted disks, which kdr infers from their paths if an older kdr wrote the file', () => {
    const released = unpackReleasedSamples('0.1.0')
    const old = readProcessState(join(released.folder, 'lab.json'))
    released.remove()
    expect(hasFolderDisks(old)).toBe(true)
    const moved = old.nodes.map((each) => ({ ...each, dataDirs: ['/var/lib/kafka/data'] }))
    expect(hasFolderDisks({ ...old, nodes: moved })).toBe(false)
    expect(hasFolderDisks({ ...old, nodes: moved, disks: 'folders' })).toBe(true)
  })

  it('rejects a truncated or missing file', () => {
    const file = join(one.folder, 'half.json')
    writeFileSync(file, readFileSync(one.stateFile, 'utf8').slice(0, 100))
    expect(() => readProcessState(file)).toThrow(expect.objectContaining({ code: 'state-file-invalid' }))
    expect(() => readProcessState(join(one.folder, 'none.json'))).toThrow(
      expect.objectContaining({ code: 'state-file-unreadable', exit: 'usage' }),
    )
  })

  it('cannot be opened while its lab cluster is still being set up', () => {
    const file = join(one.folder, 'half-up.json')
    writeProcessState(file, { ...one.state, settingUp: { pid: 1, start: '1' } })
    expect(() => openProcess(file)).toThrow(expect.objectContaining({ code: 'lab-incomplete', exit: 'usage' }))
  })
})

describe('the platform adapter for local processes', () => {
  it('identifies a cluster by its id and the path of the file that describes it, and rejects unknown node names', async () => {
    const platform = openProcess(one.stateFile)
    expect(await platform.identity(NO_ABORT)).toEqual({
      platform: 'process',
      cluster: 'toy',
      identity: `${one.stateFile}#abc-1`,
    })
    await expect(platform.logs('kafka9', { tail: 1, previous: false }, NO_ABORT)).rejects.toMatchObject({
      code: 'no-such-member',
    })
    await expect(platform.members(AbortSignal.abort())).rejects.toThrow()
    expect(await platform.events(0, NO_ABORT)).toEqual([])
  })

  it('reports an invalid port and a connection reset as errors on the socket', async () => {
    const server = createServer((socket) => socket.resetAndDestroy())
    await listenOnLoopback(server)
    const failure = (port: number) => {
      const socket = openProcess(one.stateFile).dial('127.0.0.1', port)
      return new Promise<Error>((resolve) => socket.once('error', resolve))
    }
    expect((await failure(99_999)).message).toMatch(/port/i)
    expect((await failure(getPort(server))).message).toMatch(/ECONNRESET/)
    server.close()
  })
})

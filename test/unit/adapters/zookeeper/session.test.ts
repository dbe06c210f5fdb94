// Against mock servers that misbehave in ways a real one cannot on demand. test/real covers real answers.
import { connect, createServer, type Socket } from 'node:net'
import { describe, expect, it } from 'vitest'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import { openZooKeeper, parseZkServer } from '../../../../src/adapters/zookeeper/open-zookeeper.ts'
import { buildZooKeeperView, readZooKeeper } from '../../../../src/survey/zookeeper.ts'
import { findClosedAddress } from '../../../helpers/closed-address.ts'
import { listenDuringTest } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { UNKNOWN_VALUE } from '../../../helpers/survey.ts'

const serve = async (onSocket: (socket: Socket) => void): Promise<string> => {
  const server = createServer((socket) => {
    socket.on('error', () => {})
    onSocket(socket)
  })
  return `127.0.0.1:${await listenDuringTest(server)}`
}
const reader = (servers: readonly string[], timeout = 400) =>
  openZooKeeper({ servers, timeout, dial: (host, port) => connect({ host, port }) })

const SESSION = Buffer.from(
  `00000025000000000000177001000000000000010000001000000000000000000000000000000000 00`.replace(' ', ''),
  'hex',
)
const reply = (xid: number, error: number, body = ''): Buffer => {
  const bytes = Buffer.alloc(16)
  bytes.writeInt32BE(xid, 0)
  bytes.writeInt32BE(error, 12)
  const all = Buffer.concat([bytes, Buffer.from(body, 'hex')])
  const length = Buffer.alloc(4)
  length.writeInt32BE(all.length)
  return Buffer.concat([length, all])
}
const DATA = `00000002 6869 ${'0000000000000009'.repeat(4)} 00000000`.replaceAll(' ', '')
/** Opens a session, then calls `answer` with the number and type of every request. */
const zooKeeper = (answer: (xid: number, op: number, socket: Socket) => void) => (socket: Socket) => {
  let open = false
  let rest: Buffer = Buffer.alloc(0)
  socket.on('data', (chunk: Buffer) => {
    rest = Buffer.concat([rest, chunk])
    while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE(0)) {
      const body = rest.subarray(4, 4 + rest.readInt32BE(0))
      rest = rest.subarray(4 + body.length)
      if (open) answer(body.readInt32BE(0), body.readInt32BE(4), socket)
      else socket.write(SESSION)
      open = true
    }
  })
}
const good = zooKeeper((xid, op, socket) => socket.write(reply(xid, 0, op === 4 ? DATA : '')))

describe('servers with different znodes', () => {
  const empty = zooKeeper((xid, op, socket) => socket.write(reply(xid, op === 4 ? -101 : 0)))

  it('are read one by one, and through the preferred one', async () => {
    const [odd, right] = [await serve(empty), await serve(good)]
    const zk = reader([odd, right], 10_000)
    expect(await zk.onServer(odd).get('/a', NO_ABORT)).toBeNull()
    expect(await zk.onServer(right).get('/a', NO_ABORT)).not.toBeNull()
    expect(zk.preferServers([odd])).toBe(true)
    expect(await zk.get('/a', NO_ABORT)).toBeNull()
    expect(zk.preferServers([right])).toBe(true)
    expect(await zk.get('/a', NO_ABORT)).not.toBeNull()
    expect(zk.preferServers([right])).toBe(false)
    await zk.close()
  })
})

describe('finding a usable ZooKeeper server', () => {
  it('skips a closed port, a server that closes the connection and a server that does not respond', async () => {
    const zk = reader(
      [await findClosedAddress(), await serve((socket) => socket.end()), await serve(() => {}), await serve(good)],
      // Longer than the test may take: kdr must not wait for the silent server.
      600_000,
    )
    expect((await zk.get('/a', NO_ABORT))?.data.toString()).toBe('hi')
    await zk.close()
  })

  it('gives the reason for every server if none can be used', async () => {
    const zk = reader([await findClosedAddress(), await serve((socket) => socket.end()), await serve(() => {})])
    await expect(zk.get('/a', NO_ABORT)).rejects.toMatchObject({
      code: 'zookeeper-unreachable',
      message: expect.stringMatching(/ECONNREFUSED.*no quorum.*no session within 400 ms/),
    })
  })

  it('refuses a server that is not ZooKeeper', async () => {
    const zk = reader([await serve((socket) => socket.write('HTTP/1.1 400 Bad Request\r\n\r\n'))])
    await expect(zk.get('/a', NO_ABORT)).rejects.toMatchObject({
      code: 'zookeeper-unreachable',
      message: expect.stringContaining('this is not a ZooKeeper server'),
    })
  })
})

describe('reading from ZooKeeper', () => {
  it('uses another server when a connection is lost', async () => {
    let lost = 0
    const failing = zooKeeper((_, __, socket) => {
      lost += 1
      socket.destroy()
    })
    const zk = reader([await serve(failing), await serve(good)])
    expect((await zk.get('/a', NO_ABORT))?.czxid).toBe(9n)
    expect(lost).toBeGreaterThan(0)
    await zk.close()
  })

  it('gives up at the timeout on a server that stops responding', async () => {
    const silent = await serve(zooKeeper(() => {}))
    const zk = reader([silent])
    await expect(zk.get('/a', NO_ABORT)).rejects.toMatchObject({
      code: 'zookeeper-unreachable',
      message: expect.stringContaining('no answer within'),
    })
  })

  it('sends further requests before the first response arrives', async () => {
    const asked: number[] = []
    const holding = zooKeeper((xid, op, socket) => {
      if (op === 4) asked.push(xid)
      else socket.write(reply(xid, 0))
      // Answers only after 100 requests. A client that sends one at a time would wait forever.
      if (asked.length === 100) for (const each of asked) socket.write(reply(each, 0, DATA))
    })
    const zk = reader([await serve(holding)], 2000)
    const all = await Promise.all(Array.from({ length: 100 }, (_, at) => zk.get(`/${at}`, NO_ABORT)))
    expect(all.every((node) => node?.czxid === 9n)).toBe(true)
    await zk.close()
  })

  it('fails every pending request with the abort reason when aborted', async () => {
    const zk = reader([await serve(zooKeeper(() => {}))], 5000)
    const abort = new AbortController()
    const waiting = Promise.allSettled([zk.get('/a', abort.signal), zk.children('/b', abort.signal)])
    setTimeout(() => abort.abort(new Error('enough')), 100)
    for (const each of await waiting) expect(each).toMatchObject({ status: 'rejected', reason: { message: 'enough' } })
    await expect(zk.get('/a', AbortSignal.abort(new Error('before')))).rejects.toThrow('before')
  })

  it('distinguishes a missing znode, a missing permission and other errors', async () => {
    const answering = (error: number) =>
      serve(zooKeeper((xid, op, socket) => socket.write(reply(xid, op === 9 ? 0 : error))))
    const missing = reader([await answering(-101)])
    expect(await missing.get('/a', NO_ABORT)).toBeNull()
    expect(await missing.children('/a', NO_ABORT)).toBeNull()
    await expect(reader([await answering(-102)]).get('/a', NO_ABORT)).rejects.toMatchObject({
      code: 'zookeeper-no-auth',
    })
    await expect(reader([await answering(-8)]).get('/a', NO_ABORT)).rejects.toMatchObject({
      code: 'zookeeper-error',
      message: expect.stringContaining('BADARGUMENTS'),
    })
  })

  it('rejects responses that arrive out of order', async () => {
    const zk = reader([await serve(zooKeeper((xid, _, socket) => socket.write(reply(xid + 1, 0, DATA))))])
    await expect(zk.get('/a', NO_ABORT)).rejects.toMatchObject({ code: 'zookeeper-unreachable' })
  })

  it('sends sync before it reads', async () => {
    const ops: number[] = []
    const zk = reader([
      await serve(
        zooKeeper((xid, op, socket) => {
          ops.push(op)
          socket.write(reply(xid, 0, op === 4 ? DATA : ''))
        }),
      ),
    ])
    await Promise.all([zk.get('/a', NO_ABORT), zk.get('/b', NO_ABORT)])
    expect(ops).toEqual([9, 4, 4])
    await zk.close()
    expect(ops).toEqual([9, 4, 4, -11])
  })
})

it('strips the brackets from an IPv6 address, because sockets do not accept them', () => {
  expect(parseZkServer('[fd00::7]:2181')).toEqual({ host: 'fd00::7', port: 2181 })
  expect(parseZkServer('zk-1:2181')).toEqual({ host: 'zk-1', port: 2181 })
})

describe("ZooKeeper's four-letter commands", () => {
  it("returns each server's response, or the reason why it gave none", async () => {
    const answers = await serve((socket) => socket.once('data', (word) => socket.end(`you said ${word}`)))
    const barred = await serve((socket) =>
      socket.once('data', () => socket.end('mntr is not executed because it is not in the whitelist.\n')),
    )
    const [mute, closed, gone] = [
      await serve(() => {}),
      await serve((socket) => socket.end()),
      await findClosedAddress(),
    ]
    const zk = reader([], 300)
    const found = await zk.fourLetterWord('mntr', [answers, barred, mute, closed, gone], NO_ABORT)
    expect(found.get(answers)).toMatchObject({ known: true, value: 'you said mntr' })
    expect(found.get(barred)).toMatchObject({ known: false, why: 'mntr is not in its 4lw.commands.whitelist' })
    expect(found.get(mute)).toMatchObject({ known: false, why: 'no answer within 300 ms' })
    expect(found.get(closed)).toMatchObject({ known: false, why: 'it closed the connection without an answer' })
    expect(found.get(gone)).toMatchObject({ known: false, why: expect.stringContaining('ECONNREFUSED') })
  })

  it.each([
    ['leader', ['zk_server_state\tleader\nzk_synced_followers\t1', '2\n'], 12],
    ['follower', ['zk_server_state\tfoll', 'ower\n'], null],
  ])('lets a survey read a %s whose connection is not closed, as behind a port-forward', async (mode, mntr, synced) => {
    const server = await serve((socket) =>
      socket.once('data', (word) => {
        const [first = '', rest = ''] =
          `${word}` === 'mntr' ? mntr : ['Zxid: 0x1f\n', `Mode: ${mode}\nNode count: 30\n`]
        socket.write(first, () => setTimeout(() => socket.write(rest), 20))
      }),
    )
    const answers = await readZooKeeper(
      { clock: systemClock, surveySignal: NO_ABORT },
      reader([], 4000),
      [server],
      4000,
    )
    expect(buildZooKeeperView(answers, [server], UNKNOWN_VALUE).servers).toMatchObject([
      { mode: { value: mode }, zxid: { value: 31n }, syncedFollowers: { value: synced } },
    ])
  })

  it('stops waiting when aborted', async () => {
    const zk = reader([], 10_000)
    const server = await serve(() => {})
    expect((await zk.fourLetterWord('srvr', [server], AbortSignal.timeout(50))).get(server)).toMatchObject({
      known: false,
    })
  })
})

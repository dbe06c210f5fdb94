// The ZooKeeper adapter against a real ensemble of three.
import { connect } from 'node:net'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { readNodeProcess, startNodeProcess } from '../../src/adapters/process/control.ts'
import { readProcessState } from '../../src/adapters/process/state-file.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { openZooKeeper } from '../../src/adapters/zookeeper/open-zookeeper.ts'
import { openLabFaults } from '../../src/lab/faults.ts'
import { findLab } from '../../src/lab/labs.ts'
import { probeZooKeeperServing } from '../../src/lab/probe.ts'
import { poll } from '../../src/ports/retry.ts'
import type { ZooKeeperReader } from '../../src/ports/services.ts'
import { type RealLab, startRealLab } from '../lab/real-lab.ts'
import { waitUntil } from './waiting.ts'

const never = new AbortController().signal
let lab: RealLab
let servers: readonly string[]
let zk: ZooKeeperReader

const open = (timeout = 3000) => openZooKeeper({ servers, timeout, dial: (host, port) => connect({ host, port }) })

beforeAll(async () => {
  lab = await startRealLab('3.5')
  servers = findLab(lab.name, lab.home)?.zookeeper ?? []
  zk = open()
})
afterAll(async () => {
  await zk?.close()
  await lab?.down()
})

/** Hangs the server that leads, for as long as `while` lasts. */
const withHungLeader = async (act: (leader: string) => Promise<void>) => {
  const state = readProcessState(lab.stateFile)
  const answers = await zk.fourLetterWord('srvr', servers, never)
  const [leader = ''] = [...answers].find(([, answer]) => answer.known && answer.value.includes('Mode: leader')) ?? []
  const node = state.nodes.find((each) => each.listeners.includes(leader))
  const running = node === undefined ? null : await readNodeProcess(node)
  if (node === undefined || running === null) throw new Error('no leader runs')
  process.kill(running.pid, 'SIGSTOP')
  try {
    // The kernel accepts the signal before every thread has stopped: until then, the server may still answer.
    await waitUntil('the leader has stopped', async () => (await readNodeProcess(node))?.paused === true)
    await act(leader)
  } finally {
    process.kill(running.pid, 'SIGCONT')
  }
}

describe('reading znodes', () => {
  it('reads the registrations of the brokers and the cluster id', async () => {
    expect([...((await zk.children('/brokers/ids', never)) ?? [])].sort()).toEqual(['1', '2', '3'])
    expect(JSON.parse((await zk.get('/cluster/id', never))?.data.toString() ?? '')).toMatchObject({ version: '1' })
    const broker = await zk.get('/brokers/ids/1', never)
    expect(JSON.parse(broker?.data.toString() ?? '')).toMatchObject({ host: '127.0.0.1' })
    expect(broker?.czxid).toBeGreaterThan(0n)
    expect(broker?.version).toBeGreaterThanOrEqual(0)
    expect(await zk.get('/none/such', never)).toBeNull()
    expect(await zk.children('/none/such', never)).toBeNull()
    expect((await zk.get('/brokers', never))?.data.length).toBe(0)
  })

  it('matches each of 10,000 concurrent requests with its own response', async () => {
    const ids = Array.from({ length: 10_000 }, (_, at) => (at % 3) + 1)
    const all = await Promise.all(ids.map((id) => zk.get(`/brokers/ids/${id}`, never)))
    const own = await Promise.all([1, 2, 3].map((id) => zk.get(`/brokers/ids/${id}`, never)))
    expect(new Set(own.map((node) => String(node?.czxid))).size).toBe(3)
    expect(all.map((node) => node?.czxid)).toEqual(ids.map((id) => own[id - 1]?.czxid))
  })

  it('opens a new session for a read after its session was closed', async () => {
    const other = open()
    expect(await other.get('/cluster/id', never)).not.toBeNull()
    await other.close()
    expect(await other.get('/cluster/id', never)).not.toBeNull()
    await other.close()
  })
})

describe("ZooKeeper's four-letter words", () => {
  it('asks every server, and finds one leader and two followers', async () => {
    const answers = await zk.fourLetterWord('srvr', servers, never)
    const modes = [...answers.values()].map((answer) =>
      answer.known ? /^Mode: (.*)$/m.exec(answer.value)?.[1] : answer.why,
    )
    expect(modes.sort()).toEqual(['follower', 'follower', 'leader'])
    expect([...(await zk.fourLetterWord('ruok', servers, never)).values()]).toMatchObject([
      { value: 'imok' },
      { value: 'imok' },
      { value: 'imok' },
    ])
    const mntr = [...(await zk.fourLetterWord('mntr', servers, never)).values()].map((answer) =>
      answer.known ? answer.value : '',
    )
    expect(mntr.join('\n')).toContain('zk_synced_followers\t2')
  })

  it('reports a hung server as unknown after its timeout, and still reads from the other servers', async () => {
    await withHungLeader(async (leader) => {
      const other = open(1000)
      const answers = await other.fourLetterWord('srvr', servers, never)
      expect(answers.get(leader)).toMatchObject({ known: false, why: expect.stringContaining('no answer within') })
      expect([...answers.values()].filter((answer) => answer.known)).toHaveLength(2)
      await other.close()
      // The others elect a new leader once they have missed the old one for syncLimit.
      const patient = open(5000)
      await waitUntil('the others serve', () => patient.get('/cluster/id', never), 60_000)
      await patient.close()
    })
  })
})

describe('ZooKeeper without a quorum', () => {
  it('fails every read, even if one server runs', async () => {
    await openLabFaults(lab.stateFile).inject('stop-zookeeper', {}, never)
    await expect(zk.get('/cluster/id', never)).rejects.toMatchObject({ code: 'zookeeper-unreachable' })
    const [alone] = readProcessState(lab.stateFile).nodes.filter((node) => node.roles.includes('zookeeper'))
    if (alone === undefined) throw new Error('no ZooKeeper')
    await startNodeProcess(alone, { name: alone.name, uid: null }, never)
    const address = alone.listeners[0] ?? ''
    const ask = async () => (await zk.fourLetterWord('srvr', [address], never)).get(address)
    const answer = await poll(systemClock, ask, { until: (each) => each?.known === true, every: 100, timeout: 30_000 })
    expect(answer).toMatchObject({ known: true, value: expect.stringContaining('not currently serving requests') })
    expect(await probeZooKeeperServing(address)).toBe(false)
    await expect(zk.get('/cluster/id', never)).rejects.toMatchObject({ code: 'zookeeper-unreachable' })
  })
})

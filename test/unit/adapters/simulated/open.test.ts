// The promises of the simulation: it repeats exactly, it dies where a test wants it, it misbehaves only as told, and it
// knows every lost record.
import { describe, expect, it } from 'vitest'
import { ProcessKilledError } from '../../../../src/adapters/simulated/clock.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createSimulation, type Simulation } from '../../../simulated/simulation.ts'

const value = (text: string) => [{ key: null, value: Buffer.from(text) }]

const startBroker = (world: Simulation, id: number) =>
  world.write.platform.start({ name: `kafka${id}`, uid: null }, NO_ABORT)

/** A background producer while a broker is killed and started again. Returns everything that happened, as text. */
const story = async (seed: number, mode: 'zookeeper' | 'kraft'): Promise<string> => {
  const world = createSimulation({
    seed,
    mode,
    faults: { slowCatchUp: { probability: 0.3, by: 900 }, silentPing: { probability: 0.1 } },
  })
  const seen: string[] = [world.clock.randomHex(4)]
  const note = (words: string) => seen.push(`${world.clock.monotonic()} ${words}`)
  await world.write.probe.createTopic('__kdr_ledger', [[1, 2, 3]], { 'min.insync.replicas': '2' }, NO_ABORT)
  let going = true
  const ledger = async (name: string, pace: number) => {
    const beside = world.beside()
    for (let count = 0; going; count += 1) {
      const at = { topic: '__kdr_ledger', partition: 0 }
      await beside.write.probe.produce(at, value(`${name}${count}`), NO_ABORT).then(
        (offset) => note(`${name} ${offset}`),
        (error: Error) => note(`${name} ${error.message}`),
      )
      await beside.clock.sleep(pace)
    }
  }
  const background = [ledger('a', 130), ledger('b', 170)]
  await world.clock.sleep(500)
  await world.faults.inject('kill-broker', { broker: 1 }, NO_ABORT)
  await world.clock.sleep(7000)
  await startBroker(world, 1)
  for (let look = 0; look < 12; look += 1) {
    const { partitions } = await world.ports.kafka.metadata(NO_ABORT)
    note(JSON.stringify([...partitions.rows()]))
    note(JSON.stringify(await world.ports.kafka.ping(world.endpoints, NO_ABORT)))
    await world.clock.sleep(1000)
  }
  going = false
  await Promise.all(background)
  seen.push(
    JSON.stringify(await world.ports.platform.logs('kafka1', { tail: 100, previous: false }, NO_ABORT)),
    JSON.stringify(world.world.elections),
  )
  expect(world.world.lost()).toEqual([])
  expect(world.world.acknowledged().length).toBeGreaterThan(50)
  return seen.join('\n')
}

describe.each(['zookeeper', 'kraft'] as const)('a simulated cluster (%s)', (mode) => {
  it('produces identical output for the same seed, and different output for another seed', async () => {
    const first = await story(1, mode)
    expect(await story(1, mode)).toBe(first)
    expect(await story(2, mode)).not.toBe(first)
  })

  it('lists acknowledged records as lost when the only in-sync replica is wiped and restarts empty', async () => {
    const world = createSimulation({ seed: 3, mode })
    const at = { topic: '__kdr_ledger', partition: 0 }
    await world.write.probe.createTopic('__kdr_ledger', [[2, 1]], { 'min.insync.replicas': '1' }, NO_ABORT)
    await world.faults.inject('stop-broker', { broker: 1 }, NO_ABORT)
    await world.write.probe.produce(at, value('only on broker 2'), NO_ABORT)
    await world.faults.inject('wipe-broker', { broker: 2 }, NO_ABORT)
    expect(world.world.lost()).toMatchObject([{ copies: 0, readable: false }])
    await world.clock.sleep(8000)
    await startBroker(world, 2)
    await world.clock.sleep(10_000)
    const election = world.world.elections.filter((one) => one.topic === '__kdr_ledger').at(-1)
    expect(election).toMatchObject({ leader: 2, unclean: false, missing: 1 })
    expect(world.world.lost()).toHaveLength(1)
  })

  it('records an unclean election and its lost records', async () => {
    const world = createSimulation({ seed: 4, mode })
    const at = { topic: '__kdr_ledger', partition: 0 }
    await world.write.probe.createTopic('__kdr_ledger', [[2, 1]], { 'min.insync.replicas': '1' }, NO_ABORT)
    await world.write.probe.produce(at, value('on both'), NO_ABORT)
    await world.faults.inject('stop-broker', { broker: 1 }, NO_ABORT)
    await world.write.probe.produce(at, value('on broker 2'), NO_ABORT)
    await world.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    await startBroker(world, 1)
    await world.clock.sleep(10_000)
    expect(world.world.lost()).toEqual([])
    expect(await world.write.kafka.electLeaders('unclean', [at], NO_ABORT)).toEqual(new Map())
    expect(world.world.elections.at(-1)).toMatchObject({ leader: 1, unclean: true, missing: 1 })
    expect(world.world.lost().map((record) => record.value?.toString())).toEqual(['on broker 2'])
  })

  it('does not acknowledge a write while a broker in the ISR hangs, until its session expires', async () => {
    const world = createSimulation({ seed: 5, mode })
    const at = { topic: '__kdr_ledger', partition: 0 }
    await world.write.probe.createTopic('__kdr_ledger', [[1, 2, 3]], { 'min.insync.replicas': '2' }, NO_ABORT)
    await world.faults.inject('hang-broker', { broker: 3 }, NO_ABORT)
    const start = world.clock.monotonic()
    expect(await world.write.probe.produce(at, value('x'), NO_ABORT)).toBe(0n)
    expect(world.clock.monotonic() - start).toBeGreaterThan(4500)
    expect(await world.write.probe.produce(at, value('y'), NO_ABORT)).toBe(1n)
    expect(world.world.partitions().find((partition) => partition.topic.name === '__kdr_ledger')?.isr).toEqual([1, 2])
  })
})

describe('simulating a killed kdr process', () => {
  const run = (world: Simulation, lines: readonly string[]) => {
    const journal = world.store.create('run').open()
    for (const line of lines) journal.append(line)
  }

  it('kills the simulated kdr right after a chosen journal line is written, and rejects all its later calls', async () => {
    const world = createSimulation({ seed: 1, mode: 'kraft' })
    world.crashAfterLine(2)
    const folder = world.store.create('run')
    const journal = folder.open()
    journal.append('one')
    expect(() => journal.append('two')).toThrow(ProcessKilledError)
    expect(() => journal.append('three')).toThrow(ProcessKilledError)
    expect(() => folder.evidence('x', 'y')).toThrow(ProcessKilledError)
    await expect(world.ports.kafka.metadata(NO_ABORT)).rejects.toThrow(ProcessKilledError)
    await expect(world.write.platform.start({ name: 'kafka1', uid: null }, NO_ABORT)).rejects.toThrow(
      ProcessKilledError,
    )
    await expect(world.clock.sleep(1)).rejects.toThrow(ProcessKilledError)
    expect(world.world.effects).toEqual([])
    const next = world.reboot()
    expect(next.store.find('run').read()).toEqual({ lines: ['one', 'two'], torn: false })
    expect((await next.ports.kafka.metadata(NO_ABORT)).brokers).toHaveLength(3)
  })

  it('can kill kdr in the middle of writing a journal line', () => {
    const world = createSimulation({ seed: 1, mode: 'kraft' })
    world.crashBeforeLine(2)
    expect(() => run(world, ['one', 'two'])).toThrow(ProcessKilledError)
    expect(world.reboot().store.find('run').read()).toEqual({ lines: ['one'], torn: true })
  })

  it('counts the journal lines that trigger the kill from zero again after a simulated restart', () => {
    const world = createSimulation({ seed: 1, mode: 'kraft' })
    world.crashAfterLine(1)
    expect(() => run(world, ['one'])).toThrow(ProcessKilledError)
    const next = world.reboot()
    next.crashAfterLine(2)
    const journal = next.store.find('run').open()
    journal.append('two')
    expect(() => journal.append('three')).toThrow(ProcessKilledError)
    expect(next.reboot().store.find('run').read().lines).toEqual(['one', 'two', 'three'])
  })

  it('fails a pending call to stop a broker when kdr is killed, but the broker still stops', async () => {
    const world = createSimulation({ seed: 1, mode: 'zookeeper' })
    const [member] = (await world.ports.platform.members(NO_ABORT)).filter((one) => one.name === 'kafka3')
    const uid = member?.uid.known ? member.uid.value : null
    const stopping = world.write.platform.stop({ name: 'kafka3', uid }, { grace: 120_000 }, NO_ABORT)
    const beside = world.beside()
    await beside.clock.sleep(100)
    world.kill()
    await expect(stopping).rejects.toThrow(ProcessKilledError)
    await beside.clock.sleep(3000)
    expect(beside.world.members().find((one) => one.name === 'kafka3')?.state).toBe('stopped')
  })
})

describe('faults injected into the simulation', () => {
  it('hangs a call until its deadline, for the configured number of times', async () => {
    const world = createSimulation({ seed: 1, mode: 'kraft', faults: { hang: [{ call: 'kafka.metadata', times: 1 }] } })
    const start = world.clock.monotonic()
    await expect(world.ports.kafka.metadata(world.clock.deadline(5000))).rejects.toMatchObject({ name: 'TimeoutError' })
    expect(world.clock.monotonic() - start).toBe(5000)
    expect((await world.ports.kafka.metadata(world.clock.deadline(5000))).brokers).toHaveLength(3)
  })

  it('delays the start of a broker', async () => {
    const world = createSimulation({ seed: 1, mode: 'kraft', faults: { slowStart: { times: 1, by: 60_000 } } })
    await world.faults.inject('stop-broker', { broker: 2 }, NO_ABORT)
    await startBroker(world, 2)
    await world.clock.sleep(50_000)
    expect(world.world.registered()).toEqual([1, 3])
    await world.clock.sleep(20_000)
    expect(world.world.registered()).toEqual([1, 2, 3])
  })

  it('makes a broker exit again after its start', async () => {
    const world = createSimulation({
      seed: 1,
      mode: 'zookeeper',
      faults: { exitAfterStart: { times: 1, after: 8000, broker: 2 } },
    })
    await world.faults.inject('stop-broker', { broker: 2 }, NO_ABORT)
    await startBroker(world, 2)
    await world.clock.sleep(9000)
    expect(world.world.members().find((member) => member.name === 'kafka2')).toMatchObject({
      state: 'stopped',
      lastExit: { code: 1 },
    })
  })

  it('can delay the catch-up of a replica, and can make a broker ignore one ping', async () => {
    const world = createSimulation({
      seed: 1,
      mode: 'kraft',
      partitions: 1,
      faults: { slowCatchUp: { probability: 1, by: 30_000 }, silentPing: { times: 1 } },
    })
    const answers = (await world.ports.kafka.ping(world.endpoints, NO_ABORT)).map((ping) => ping.answer)
    expect(answers).toEqual(['silent', 'ready', 'ready'])
    expect((await world.ports.kafka.ping(world.endpoints, NO_ABORT)).map((ping) => ping.answer)).toEqual([
      'ready',
      'ready',
      'ready',
    ])
    await world.faults.inject('stop-broker', { broker: 2 }, NO_ABORT)
    await startBroker(world, 2)
    await world.clock.sleep(20_000)
    const isr = () => world.world.partitions().find((partition) => partition.topic.name === 'orders')?.isr
    expect(isr()).toEqual([1, 3])
    await world.clock.sleep(30_000)
    expect(isr()).toEqual([1, 3, 2])
  })
})

describe('the virtual clock and network of the simulation', () => {
  it('does not advance the clock while nothing is waiting, even if a deadline is set', async () => {
    const { clock } = createSimulation({ seed: 1, mode: 'kraft' })
    const signal = clock.deadline(1000)
    await new Promise((resolve) => setTimeout(resolve, 20))
    expect([clock.monotonic(), signal.aborted]).toEqual([0, false])
  })

  it('starts the clock at 3 a.m.', () => {
    expect(new Date(createSimulation({ seed: 1, mode: 'kraft' }).clock.now()).toISOString()).toBe(
      '2026-01-15T03:00:00.000Z',
    )
  })

  it('fails every attempt to open a socket', async () => {
    const stream = createSimulation({ seed: 1, mode: 'kraft' }).ports.platform.dial('127.0.0.1', 19001)
    const [error] = await new Promise<[Error]>((resolve) => stream.once('error', (error) => resolve([error])))
    expect(error).toMatchObject({ code: 'simulated-socket' })
  })
})

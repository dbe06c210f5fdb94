// A broker runs but serves no client, and the operator has corrected its file. Only a restart is missing.
import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { appendLog } from '../../../src/adapters/simulated/lifecycle.ts'
import { KdrError } from '../../../src/errors.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import type { ClusterNode } from '../../../src/model/node.ts'
import type { BrokerPing } from '../../../src/ports/kafka.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { diagnoseNow, openWithRecords, runCommand } from '../follow-next.ts'
import { listViolations } from '../harness.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const RECOVER = 'recover single-broker --broker 1 --if-needed'
const CHANGED = { changedFile: '/etc/kafka/server.properties' }

const TOPICS = [{ name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '1' } }]

interface Fault {
  /** What the platform shows of the process that has the fault. */
  readonly node: Partial<ClusterNode>
  readonly ping: (ping: BrokerPing) => BrokerPing
  readonly hidesMetadata?: boolean
}

const UNINFORMED: Omit<Fault, 'node'> = {
  hidesMetadata: true,
  ping: (ping) => ({ ...ping, id: null, uninformed: true }),
}

/** Broker 1 has the fault until its process ends. */
const addFault = (simulation: Simulation, fault: Fault, boot = getSimNode(simulation.state, 'kafka1').boot) => {
  const node = getSimNode(simulation.state, 'kafka1')
  const lasts = () => node.boot === boot
  const { kafka, platform } = simulation.ports
  const bent: Simulation = {
    ...simulation,
    beside: () => addFault(simulation.beside(), fault, boot),
    ports: {
      ...simulation.ports,
      kafka: {
        ...kafka,
        metadata: async (...request) => {
          if (lasts() && fault.hidesMetadata) throw new KdrError('no metadata yet', { code: 'no-broker-answered' })
          return kafka.metadata(...request)
        },
        ping: async (...request) =>
          (await kafka.ping(...request)).map((it) => (lasts() && it.endpoint === node.address ? fault.ping(it) : it)),
      },
      platform: {
        ...platform,
        members: async (...request) =>
          (await platform.members(...request)).map((it) =>
            lasts() && it.name === node.name ? { ...it, ...fault.node } : it,
          ),
      },
    },
  }
  return bent
}

const listStops = ({ world }: Simulation) =>
  world.effects.flatMap(({ by, what, target }) => (by === 'kdr' && what === 'stop' ? [target] : []))

const expectNextHeals = async (simulation: Simulation, expected = 'recovered') => {
  const { next, because } = await diagnoseNow(simulation)
  expect(next.join(' '), spellCommands(because)).toContain(RECOVER)
  const { outcome, why } = await runCommand(simulation, RECOVER.split(' '))
  expect(outcome, why).toBe(expected)
  expect((await diagnoseNow(simulation)).verdict).toBe('healthy')
  expect(listStops(simulation)).toEqual(['kafka1'])
  expect(listViolations(simulation)).toEqual([])
}

const expectNoStop = async (simulation: Simulation) => {
  const result = await runCommand(simulation, RECOVER.split(' '))
  expect(result.outcome).not.toBe('recovered')
  expect(listStops(simulation)).toEqual([])
  return result
}

describe('a broker without metadata', () => {
  const open = async (node: Fault['node'], brokers = 1) => {
    const simulation = await openWithRecords({ mode: 'zookeeper', brokers, registries: 0, topics: TOPICS })
    getSimNode(simulation.state, 'kafka1').startedAt = simulation.clock.now() - seconds(30)
    return addFault(simulation, { node, ...UNINFORMED })
  }

  it('is restarted soon after its start if its file has changed', async () => {
    const simulation = await open(CHANGED)
    expect((await diagnoseNow(simulation)).because).toContain(`a restart to read ${CHANGED.changedFile}`)
    await expectNextHeals(simulation)
  })

  it('otherwise gets the usual time for its start, and not an hour', async () => {
    const simulation = await open({})
    const began = simulation.clock.monotonic()
    expect((await expectNoStop(simulation)).why).toContain('it needs a restart')
    expect(simulation.clock.monotonic() - began).toBeLessThan(minutes(3))
    await expectNextHeals(simulation)
  })

  it('is not stopped beside other brokers while the ISRs are unread', async () => {
    expect((await expectNoStop(await open(CHANGED, 3))).why).toContain('partitions')
  })
})

it('restarts a broker that still advertises the address from before the correction', async () => {
  const simulation = await openWithRecords({ mode: 'kraft', registries: 0 })
  const node = getSimNode(simulation.state, 'kafka1')
  const { boot } = node
  Object.defineProperty(node, 'misadvertised', { get: () => node.boot === boot })
  await expectNextHeals(addFault(simulation, { node: CHANGED, ping: (ping) => ping }))
})

describe('a broker that the controller fails to connect to', () => {
  const REFUSED = '[Controller id=1, targetBrokerId=1] Connection to node 1 (/127.0.0.1:9093) could not be established.'
  const TAKEN = 'Controller 1 epoch 2 fails to send request to broker 127.0.0.1:9093 (id: 1 rack: null). Reconnecting.'
  const OWN = { listenAddresses: ['127.0.0.1:9093'] }

  it.each([
    ['nothing listens at its own address', REFUSED, OWN, true],
    ['its file has changed', REFUSED, CHANGED, true],
    ['another program still has its port', TAKEN, OWN, false],
    ['it advertises another address than its own', REFUSED, { listenAddresses: ['127.0.0.1:9094'] }, false],
  ])('needs more than a restart unless that is proven: %s', async (_, line, node, needsOnlyRestart) => {
    const simulation = await openWithRecords({ mode: 'zookeeper', brokers: 1, registries: 0, topics: TOPICS })
    await simulation.clock.sleep(minutes(3))
    appendLog(simulation.state, getSimNode(simulation.state, 'kafka1'), [`WARN ${line}`])
    const { because, recovery } = await diagnoseNow(addFault(simulation, { node, ...UNINFORMED }))
    expect(because).toContain('no controller has reached it')
    expect(recovery !== null).toBe(needsOnlyRestart)
  })
})

describe('a broker with a certificate for another host', () => {
  const ALONE = { mode: 'kraft', combined: 1, brokers: 1 } as const

  const open = async (options: Partial<SimulationOptions>, isRenewed: boolean, node: Fault['node'] = {}) => {
    const simulation = await openWithRecords({ registries: 0, topics: TOPICS, ...options })
    const { hooks, ensemble } = simulation.state
    const voters = ensemble.nodes.map(({ id, address }) => `${id}@${address}`).join()
    if (options.combined) Object.assign(hooks, { files: { ...hooks.files, 'controller.quorum.voters': voters } })
    await simulation.faults.inject('expire-certificate', { broker: 1 }, NO_ABORT)
    const renewedAddresses = isRenewed ? [getSimNode(simulation.state, 'kafka1').address] : ['elsewhere:9092']
    return addFault(simulation, {
      node: { ...CHANGED, renewedAddresses, ...node },
      ping: ({ certificateExpiredAt: _, ...ping }) => ({ ...ping, isCertificateForOtherHost: true }),
    })
  }

  // With KRaft, only a broker shows the ISRs from before the restart, without which kdr cannot exclude a loss.
  it.each([
    ['the only node', ALONE, { hasNoClients: true }, 'unverified'],
    ['the only broker with ZooKeeper', { mode: 'zookeeper', brokers: 1 }, { hasNoClients: true }, 'recovered'],
    ['one of three', { mode: 'kraft', combined: 3 }, {}, 'recovered'],
  ] as const)('is restarted once its keystore is right, as %s', async (_, options, node, outcome) => {
    await expectNextHeals(await open(options, true, node), outcome)
  })

  it('is not restarted while its keystore does not fit either', async () => {
    const simulation = await open(ALONE, false, { hasNoClients: true })
    expect((await diagnoseNow(simulation)).verdict).toBe('unknown')
    await expectNoStop(simulation)
  })

  it('needs the force as the only node, if clients may be connected', async () => {
    const simulation = await open(ALONE, true)
    expect((await expectNoStop(simulation)).hint).toContain('--force=min-isr')
    await runCommand(simulation, [...RECOVER.split(' '), '--force=min-isr'])
    expect((await diagnoseNow(simulation)).verdict).toBe('healthy')
  })

  it('is not restarted while another voter is down', async () => {
    const simulation = await open({ mode: 'kraft', combined: 3 }, true, { hasNoClients: true })
    await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
    await simulation.clock.sleep(seconds(30))
    await expectNoStop(simulation)
  })
})

// Causes that the simulator does not have. Each test bends the answers of the ports, as real servers give them.
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { needsRepair } from '../../../src/judgement/diagnosis/client-findings.ts'
import type { ZNode } from '../../../src/ports/services.ts'
import { formatInstant, minutes, seconds } from '../../../src/units.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { readDiagnosisView } from '../diagnose-screen.ts'
import { composeRealRun, listViolations, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

type Ports = Simulation['ports']

/** Returns the simulation with other ports, also for the processes beside it. */
const bendPorts = (simulation: Simulation, bend: (ports: Ports) => Partial<Ports>): Simulation => ({
  ...simulation,
  ports: { ...simulation.ports, ...bend(simulation.ports) },
  beside: () => bendPorts(simulation.beside(), bend),
})

const addZnodes = (simulation: Simulation, znodes: Readonly<Record<string, object>>): Simulation => {
  const modified = { zxid: 1n, at: simulation.clock.now() }
  const toZnode = (data: object): ZNode => ({
    data: Buffer.from(JSON.stringify(data)),
    czxid: 1n,
    version: 0,
    modified,
  })
  const listBelow = (parent: string) =>
    Object.keys(znodes).flatMap((path) => (path.startsWith(`${parent}/`) ? [path.slice(parent.length + 1)] : []))
  return bendPorts(simulation, ({ coordination: zk }) => ({
    coordination: zk && {
      ...zk,
      get: async (path, signal) => (znodes[path] ? toZnode(znodes[path]) : zk.get(path, signal)),
      children: async (path, signal) => (path === '/admin/delete_topics' ? listBelow(path) : zk.children(path, signal)),
    },
  }))
}

it.each([
  [[1, 4], seconds(5), null],
  [[1, 4], minutes(1), /invoices began at .*, and waits for the absent broker 4/],
  [[1, 2], minutes(1), null],
  [[1, 2], minutes(11), /invoices began at .*, and has not ended/],
])('judges the deletion of a topic on brokers %j after %i ms', async (replicas, age, text) => {
  const simulation = addZnodes(openSimulation({ mode: 'zookeeper' }), {
    '/admin/delete_topics/invoices': {},
    '/brokers/topics/invoices': { partitions: { 0: replicas } },
  })
  await simulation.clock.sleep(age)
  const { diagnosis, clients } = await readDiagnosisView(simulation)
  expect(diagnosis.verdict).toBe('healthy')
  expect(clients.findings).toMatchObject(text ? [{ kind: 'deletion-stuck', text: expect.stringMatching(text) }] : [])
  expect(clients.findings.some(needsRepair)).toBe(false)
})

it.each([
  ['a broker', {}, 'at-risk', /delete \/migration/],
  ['a KRaft node', { '/controller': { brokerid: 3000, kraftControllerEpoch: 2 } }, 'unknown', /finish the migration/],
])('judges the znode /migration while %s is the controller', async (_, controller, verdict, instead) => {
  const znodes = { '/migration': { kraft_controller_id: 3000 }, ...controller }
  const { diagnosis } = await readDiagnosisView(addZnodes(openSimulation({ mode: 'zookeeper' }), znodes))
  expect(diagnosis).toMatchObject({ verdict, instead: expect.stringMatching(instead) })
})

const EXPIRED_LOG = readFileSync(
  new URL('../../unit/survey/logs/4.3.1-expired-controller.txt', import.meta.url),
  'utf8',
)

/** Until a controller starts again, no broker reaches the quorum. The brokers in `fenced` know that none serves. */
const expireCertificates = (simulation: Simulation, fenced = [1, 2, 3]) => {
  const { world, clock, state } = simulation
  const expiry = { isOver: false }
  const isExpired = () => !expiry.isOver && !world.effects.some(({ by, what }) => by === 'kdr' && what === 'start')
  const unlessExpired = async <T>(read: () => Promise<T>): Promise<T> => {
    if (isExpired()) throw new KdrError('no broker has metadata', { code: 'no-broker-answered' })
    return read()
  }
  const listLines = () =>
    EXPIRED_LOG.replaceAll(/(?<=^\[)[\d-]+ [\d:]+/gm, formatInstant(clock.now()).slice(0, 19)).split('\n')
  const bent = bendPorts(simulation, ({ kafka, platform }) => ({
    kafka: {
      ...kafka,
      metadata: (...request) => unlessExpired(() => kafka.metadata(...request)),
      quorum: (...request) => unlessExpired(() => kafka.quorum(...request)),
      ping: async (...request) =>
        (await kafka.ping(...request)).map((ping) =>
          isExpired() && fenced.includes(ping.id ?? -1) ? { ...ping, id: null, uninformed: true } : ping,
        ),
    },
    platform: {
      ...platform,
      logs: async (name, ...request) =>
        isExpired() && getSimNode(state, name).role !== 'controller' ? listLines() : platform.logs(name, ...request),
    },
  }))
  return { bent, expiry }
}

const listChanges = ({ world }: Simulation) =>
  world.effects.flatMap(({ by, what }) => (by === 'kdr' && (what === 'stop' || what === 'start') ? [what] : []))

describe.each([0, 3])('expired certificates of the controllers, with %i combined nodes', (combined) => {
  const open = async () => {
    const simulation = openSimulation({ mode: 'kraft', combined })
    await simulation.clock.sleep(minutes(3))
    return simulation
  }
  const pace = { poll: seconds(3), heartbeat: seconds(60) }

  it('lead to the recovery of the quorum, which stops every controller before it starts one', async () => {
    const { bent } = expireCertificates(await open())
    expect((await readDiagnosisView(bent)).diagnosis).toMatchObject({
      verdict: 'zookeeper',
      because: expect.stringMatching(/CertificateExpiredException: NotAfter.* renew the certificates/),
      recovery: { scenario: 'zookeeper' },
    })
    const result = await executeRun(composeRealRun(bent.beside(), { scenario: quorumRunbook, pace }))
    expect(result).toMatchObject({ outcome: 'recovered' })
    expect(listChanges(bent)).toEqual(['stop', 'stop', 'stop', 'start', 'start', 'start'])
    expect(listViolations(bent)).toEqual([])
  })

  it('stop nothing while a broker may still serve', async () => {
    const { bent } = expireCertificates(await open(), [1, 2])
    expect((await readDiagnosisView(bent)).diagnosis).toMatchObject({ verdict: 'unknown', next: [] })
  })

  it('stop nothing once the brokers reach the quorum again', async () => {
    const { bent, expiry } = expireCertificates(await open())
    const deps = composeRealRun(bent.beside(), { scenario: quorumRunbook, pace })
    const approver: typeof deps.approver = {
      ...deps.approver,
      ask: (...question) => {
        expiry.isOver ||= question[0].effect === 'stop'
        return deps.approver.ask(...question)
      },
    }
    await executeRun({ ...deps, approver })
    expect(expiry.isOver).toBe(true)
    expect(listChanges(bent)).toEqual([])
  })
})

// The quorum's list in the simulated world: every case of ZooKeeper and of KRaft's controllers, under a ledger, in
// a dry run, without a grant, and against clusters that have become other ones.
import { describe, expect, it } from 'vitest'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { checkClusterHealth } from '../../../src/judgement/health.ts'
import { checkQuorumHealth } from '../../../src/judgement/quorum/status.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { createSurveyTaker } from '../../../src/survey/observe.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import { runDrill } from '../operations.ts'
import type { Simulation } from '../simulation.ts'

const scenario = { scenario: quorumRunbook }

const broken = async (
  mode: 'zookeeper' | 'kraft',
  fault: Fault,
  more: Parameters<typeof openSimulation>[0] = {},
): Promise<Simulation> => {
  const simulation = openSimulation({ mode, ...more })
  await simulation.faults.inject(fault, {}, NO_ABORT)
  return simulation
}

const doneBy = (simulation: Simulation) =>
  simulation.world.effects.filter(({ by }) => by === 'kdr').map(({ what, target }) => `${what} ${target}`)
const touched = (simulation: Simulation) => doneBy(simulation).filter((what) => /^(start|stop)/.test(what))
const survey = (simulation: Simulation) =>
  composeRun(simulation, scenario).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)

const CASES = [
  ['zookeeper', 'stop-zookeeper', ['start zk1', 'start zk2', 'start zk3']],
  ['zookeeper', 'wipe-zookeeper-majority', ['start zk1', 'start zk2', 'start zk3']],
  ['kraft', 'stop-controllers', ['start ctl1', 'start ctl2', 'start ctl3']],
] as const

describe.each(CASES)('the recovery of a lost quorum in a %s cluster after %s', (mode, fault, starts) => {
  it('is advised by the diagnosis and succeeds while producers keep writing, without restarting a broker', async () => {
    const simulation = openSimulation({ mode })
    const { deps } = composeRun(simulation, scenario)
    const report = await runDrill({
      deps,
      faults: simulation.faults,
      fault,
      kafka: mode,
      onPhase: () => {},
      before: [],
    })
    expect(report.problems).toEqual([])
    expect(report).toMatchObject({
      outcome: 'recovered',
      ledger: { lost: 0 },
      diagnosis: { got: 'zookeeper', right: true },
    })
    expect(touched(simulation)).toEqual(starts)
    expect(listViolations(simulation)).toEqual([])
  })

  it('reaches the last step in a dry run, shows only the repair that applies, and changes nothing', async () => {
    const simulation = await broken(mode, fault)
    const { deps, events } = composeRun(simulation, scenario)
    const result = await rehearse(deps)
    expect(result).toMatchObject({ outcome: 'unverified', exit: 'ok' })
    expect(events.filter(({ type }) => type === 'choice.previewed')).toHaveLength(1)
    expect(events.filter((event) => event.type === 'step.started').at(-1)).toMatchObject({ step: 'check-backups' })
    expect(result.gates).toHaveLength(3)
    expect(doneBy(simulation)).toEqual([])
  })

  it('changes nothing and exits with 4 without approval', async () => {
    const simulation = await broken(mode, fault)
    expect(
      await executeRun(composeRun(simulation, { ...scenario, approver: makeGrantApprover('simulated') }).deps),
    ).toMatchObject({ exit: 'approvalMissing' })
    expect(doneBy(simulation)).toEqual([])
  })
})

describe('the recovery of ZooKeeper', () => {
  it('copies the data of the surviving server before any start, and starts the empty servers one at a time', async () => {
    const simulation = await broken('zookeeper', 'wipe-zookeeper-majority')
    const { deps, events } = composeRun(simulation, scenario)
    expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    const kept = events.findIndex(
      (event) => event.type === 'evidence.kept' && event.file.includes('zk1') && event.file.endsWith('.tar.gz'),
    )
    const started = events.findIndex((event) => event.type === 'step.intent')
    expect(kept).toBeGreaterThan(0)
    expect(kept).toBeLessThan(started)
    const acts = events.flatMap((event) =>
      event.type === 'step.intent' || event.type === 'step.settled' ? [`${event.type} ${event.key}`] : [],
    )
    expect(acts.indexOf('step.settled start-member[zk2]')).toBeLessThan(acts.indexOf('step.intent start-member[zk3]'))
    expect(listViolations(simulation)).toEqual([])
  })

  it.each([1, 2, 3, 4, 5, 6, 7, 8])(
    'never lets empty servers outvote the surviving one when starts are slow, with seed %i',
    async (seed) => {
      const simulation = await broken('zookeeper', 'wipe-zookeeper-majority', {
        seed,
        faults: { slowStart: { by: 8000, probability: 0.4 } },
      })
      await executeRun(composeRun(simulation, scenario).deps)
      expect(listViolations(simulation)).toEqual([])
    },
  )

  it("refuses and starts nothing if every server's disk is empty", async () => {
    const simulation = await broken('zookeeper', 'lose-zookeeper')
    expect(diagnoseCluster(await survey(simulation))).toMatchObject({ verdict: 'zookeeper' })
    const result = await executeRun(composeRun(simulation, scenario).deps)
    expect(result).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('every ZooKeeper node is gone'),
      hint: expect.stringContaining('this is a complete loss'),
    })
    expect(doneBy(simulation)).toEqual([])
    expect(await rehearse(composeRun(simulation, scenario).deps)).toMatchObject({ exit: 'refused' })
  })

  it('refuses before any change if the ensemble was restarted empty and has no cluster id', async () => {
    const simulation = await broken('zookeeper', 'lose-zookeeper')
    for (const name of ['zk1', 'zk2', 'zk3']) await simulation.write.platform.start({ name, uid: null }, NO_ABORT)
    await simulation.clock.sleep(20_000)
    expect(simulation.world.emptied()).toBe(true)
    const before = doneBy(simulation).length
    expect(diagnoseCluster(await survey(simulation))).toMatchObject({ verdict: 'zookeeper', next: [] })
    const result = await executeRun(composeRun(simulation, scenario).deps)
    expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('no cluster.id') })
    expect(doneBy(simulation)).toHaveLength(before)
  })

  it('fails the quorum check if a server answers imok without a leader', async () => {
    const simulation = await broken('zookeeper', 'stop-zookeeper')
    await simulation.write.platform.start({ name: 'zk1', uid: null }, NO_ABORT)
    await simulation.clock.sleep(5000)
    const words = await simulation.ports.coordination?.fourLetterWord('ruok', ['127.0.0.1:19011'], NO_ABORT)
    expect(words?.get('127.0.0.1:19011')).toMatchObject({ value: 'imok' })
    const now = await survey(simulation)
    expect(checkClusterHealth(now).find(({ id }) => id === 'quorum')).toMatchObject({ result: 'FAIL' })
    expect(checkQuorumHealth(now)).toMatchObject([{ result: 'FAIL' }])
  })

  it('fails if all servers answer imok but elect no leader', async () => {
    const simulation = await broken('zookeeper', 'stop-zookeeper', { faults: { noElection: true } })
    for (const name of ['zk1', 'zk2', 'zk3']) await simulation.write.platform.start({ name, uid: null }, NO_ABORT)
    await simulation.clock.sleep(20_000)
    const before = doneBy(simulation).length
    const result = await executeRun(composeRun(simulation, scenario).deps)
    expect(result).toMatchObject({ outcome: 'failed', rtoSeconds: null })
    expect(doneBy(simulation)).toHaveLength(before)
    const words = await simulation.ports.coordination?.fourLetterWord('ruok', simulation.zookeeperServers, NO_ABORT)
    expect([...(words?.values() ?? [])]).toMatchObject([{ value: 'imok' }, { value: 'imok' }, { value: 'imok' }])
    const now = await survey(simulation)
    expect(diagnoseCluster(now)).toMatchObject({ verdict: 'zookeeper' })
    expect(checkClusterHealth(now).find(({ id }) => id === 'quorum')).toMatchObject({ result: 'FAIL' })
    expect(checkQuorumHealth(now)).toMatchObject([{ result: 'FAIL' }])
  })

  /** The same world, whose tree names another cluster once `changed` says so. */
  const named = (simulation: Simulation, changed: () => boolean): Parameters<typeof composeRun>[1] => {
    const { coordination } = simulation.ports
    if (coordination === null) throw new Error('no ZooKeeper')
    const other = { data: Buffer.from(JSON.stringify({ version: '1', id: 'another-cluster' })), czxid: 1n, version: 0 }
    const ports = {
      ...simulation.ports,
      coordination: {
        ...coordination,
        get: async (path: string, signal: AbortSignal) =>
          path === '/cluster/id' && changed() ? other : coordination.get(path, signal),
      },
    }
    return {
      ...scenario,
      ports,
      observe: createSurveyTaker(ports, {
        endpoints: simulation.endpoints,
        zookeeper: simulation.zookeeperServers,
        deadline: seconds(6),
      }),
    }
  }

  it('refuses before any change if ZooKeeper has another cluster id', async () => {
    const simulation = await broken('zookeeper', 'kill-zookeeper')
    const { deps } = composeRun(
      simulation,
      named(simulation, () => true),
    )
    const result = await executeRun(deps)
    expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('another-cluster') })
    expect(doneBy(simulation)).toEqual([])
  })

  it('stops before it changes a broker if ZooKeeper comes back with another cluster id', async () => {
    const simulation = await broken('zookeeper', 'stop-zookeeper')
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    const { deps } = composeRun(
      simulation,
      named(simulation, () => touched(simulation).length === 3),
    )
    const result = await executeRun(deps)
    expect(result).toMatchObject({ exit: 'stopped', why: expect.stringContaining('another-cluster') })
    expect(touched(simulation)).toEqual(['start zk1', 'start zk2', 'start zk3'])
  })

  it('says that the surviving server had old metadata, and reports the loss as unknown', async () => {
    // Its leader dies first: an epoch that no election has raised cannot be behind.
    const simulation = await broken('zookeeper', 'kill-broker', {
      faults: { recordBehind: { topic: 'orders', partition: 5, by: 1 } },
    })
    await simulation.clock.sleep(30_000)
    await simulation.faults.inject('wipe-zookeeper-majority', {}, NO_ABORT)
    const { deps, events } = composeRun(simulation, scenario)
    const result = await executeRun(deps)
    expect(result).toMatchObject({ outcome: 'unverified', rpoRecords: null, why: expect.stringContaining('orders-5') })
    const told = events.flatMap((event) =>
      event.type === 'step.settled' && event.step === 'compare-epochs' ? [event.detail] : [],
    )
    expect(told).toEqual([expect.stringContaining('the surviving node had old metadata: for orders-5')])
  })

  it("retries reading the cluster's state after a timeout in an unattended run, and ends as unknown if every attempt times out", async () => {
    const approver = makeGrantApprover('simulated', 'restart', 'change', 'stop')
    const given = { ...scenario, approver }
    const slow = await broken('zookeeper', 'stop-zookeeper', {
      faults: { hang: [{ call: 'platform.members', times: 1 }] },
    })
    expect(await executeRun(composeRun(slow, given).deps)).toMatchObject({ outcome: 'recovered' })
    const blind = await broken('zookeeper', 'stop-zookeeper', {
      faults: { hang: [{ call: 'platform.members', probability: 1 }] },
    })
    expect(await executeRun(composeRun(blind, given).deps)).toMatchObject({ outcome: 'unknown', exit: 'unknown' })
    expect(doneBy(blind)).toEqual([])
  })

  it('starts only the server that is down', async () => {
    const simulation = await broken('zookeeper', 'kill-zookeeper')
    expect(await executeRun(composeRun(simulation, scenario).deps)).toMatchObject({ outcome: 'recovered' })
    expect(touched(simulation)).toEqual(['start zk3'])
  })

  it('finds nothing to recover in a healthy ensemble', async () => {
    const simulation = openSimulation()
    expect(await executeRun(composeRun(simulation, scenario).deps)).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('nothing to recover'),
    })
  })

  it('also starts a dead broker after the ZooKeeper servers, and restarts no other broker', async () => {
    const simulation = await broken('zookeeper', 'stop-zookeeper')
    await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
    expect(await executeRun(composeRun(simulation, scenario).deps)).toMatchObject({ outcome: 'recovered' })
    expect(touched(simulation)).toEqual(['start zk1', 'start zk2', 'start zk3', 'start kafka2'])
    expect(listViolations(simulation)).toEqual([])
  })

  it.each(['stop-zookeeper', 'kill-zookeeper'] as const)(
    'leaves the start to the platform if that restarts the servers by itself after the fault %s',
    async (fault) => {
      const simulation = await broken('zookeeper', fault, { restartPolicy: 'always' })
      const result = await executeRun(composeRun(simulation, scenario).deps)
      expect(result).toMatchObject({ outcome: 'recovered' })
      expect(touched(simulation)).toEqual([])
    },
  )
})

describe('the recovery of KRaft controllers', () => {
  it('starts only the controller that is down', async () => {
    const simulation = await broken('kraft', 'kill-controller')
    expect(await executeRun(composeRun(simulation, scenario).deps)).toMatchObject({ outcome: 'recovered' })
    expect(touched(simulation)).toEqual(['start ctl3'])
  })

  it('prints the command that formats a wiped controller, and then starts only that controller', async () => {
    const simulation = await broken('kraft', 'wipe-controller')
    await simulation.clock.sleep(20_000)
    expect(diagnoseCluster(await survey(simulation))).toMatchObject({ verdict: 'at-risk' })
    const result = await executeRun(composeRun(simulation, scenario).deps)
    expect(result).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining(
        'ctl3 has an empty disk, which must be formatted first. A majority has the committed log',
      ),
      hint: expect.stringMatching(/format ctl3 for .*; then run this again$/),
    })
    expect(doneBy(simulation)).toEqual([])
    getDisasters(simulation).format('ctl3')
    expect(await executeRun(composeRun(simulation, scenario).deps)).toMatchObject({ outcome: 'recovered' })
    expect(touched(simulation)).toEqual(['start ctl3'])
    expect(listViolations(simulation)).toEqual([])
  })
})

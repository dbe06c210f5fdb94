// Brokers that run and do not do their work, brokers without an id, and failures in the middle of a run.

import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { expireSimSession, renewSimSession } from '../../../src/adapters/simulated/lifecycle.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { getBrokerStatus, isOutOfService } from '../../../src/judgement/brokers/status.ts'
import { minIsrGuard } from '../../../src/judgement/guards/partitions.ts'
import { getZooKeeperView } from '../../../src/judgement/survey-views.ts'
import { listAllPartitions } from '../../../src/model/facts.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { withFacts } from '../../helpers/facts.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { diagnoseNow, runCommand } from '../follow-next.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'
import { takeSurvey } from '../hidden-facts/judge-diagnosis.ts'
import { hideRead, interceptReads } from '../hidden-facts/reads.ts'
import type { Simulation } from '../simulation.ts'

const inject = (simulation: Simulation, fault: Fault, broker?: number) =>
  simulation.faults.inject(fault, broker === undefined ? {} : { broker }, NO_ABORT)

const run = (simulation: Simulation, command: string, events?: (event: RunEvent) => void) =>
  runCommand(simulation, command.split(' '), events)

const listStops = ({ world }: Simulation) =>
  world.effects.flatMap(({ by, what, target }) => (by === 'kdr' && what === 'stop' ? [target] : []))

const expectRecovery = async (simulation: Simulation, command: string): Promise<void> => {
  const { outcome, why } = await run(simulation, command)
  expect(outcome, why).toBe('recovered')
  expect([...listViolations(simulation), ...simulation.world.harms]).toEqual([])
  expect((await diagnoseNow(simulation)).verdict).toBe('healthy')
}

const atStep = (step: string, act: () => void) => (event: RunEvent) => {
  if (event.type === 'step.started' && event.step === step) act()
}

// CI plays the longer of these tests in one mode each, unless they test a guard.
describe.each(['zookeeper', 'kraft'] as const)(
  'the recovery of brokers that run but do not serve clients, with %s',
  (mode) => {
    it('advises renewing an expired certificate first, and then restarts the broker', async () => {
      const simulation = openSimulation({ mode })
      await inject(simulation, 'expire-certificate', 1)
      expect(await diagnoseNow(simulation)).toMatchObject({
        verdict: 'single-broker',
        next: [],
        instead: expect.stringMatching(/^renew the certificate of broker 1.*kdr recover single-broker --broker 1/),
      })
      await expectRecovery(simulation, 'recover single-broker --broker 1')
    })

    it.runIf(isSampled(mode === 'kraft'))(
      'restarts several brokers that refuse connections one at a time, after it has started a dead one',
      async () => {
        const simulation = openSimulation({ mode })
        await inject(simulation, 'wipe-broker', 3)
        await inject(simulation, 'expire-certificate', 1)
        await simulation.clock.sleep(seconds(15))
        await expectRecovery(simulation, 'recover multi-broker')
        await inject(simulation, 'exhaust-files', 2)
        await inject(simulation, 'expire-certificate', 3)
        await expectRecovery(simulation, 'recover multi-broker')
        expect(listStops(simulation)).toEqual(['kafka1', 'kafka2', 'kafka3'])
      },
    )

    it('stops a broker that refuses connections only with --force if that would take a partition below min ISR', async () => {
      const topics = [{ name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '3' } }]
      const simulation = openSimulation({ mode, topics })
      await inject(simulation, 'exhaust-files', 3)
      expect(await run(simulation, 'recover single-broker')).toMatchObject({
        outcome: 'refused',
        hint: expect.stringContaining('--force=min-isr'),
      })
      expect(listStops(simulation)).toEqual([])
      expect((await executeRun(composeRun(simulation, { force: ['G1'] }).deps)).outcome).toBe('recovered')
    })

    it('does not count a dead broker that is still in the ISR towards min ISR', async () => {
      const simulation = openSimulation({ mode })
      await inject(simulation, 'expire-certificate', 1)
      await inject(simulation, 'kill-broker', 3)
      const now = await composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
      expect(listAllPartitions(withFacts(now, 'partitions')).every(({ isr }) => isr.includes(3))).toBe(true)
      expect(minIsrGuard().check(now, { broker: 1 })[0]?.because).toContain('below min.insync.replicas')
    })

    it('does not treat an old "Too many open files" log line as proof of a current failure', async () => {
      const simulation = openSimulation({ mode })
      const node = getSimNode(simulation.state, 'kafka3')
      await inject(simulation, 'exhaust-files', 3)
      expect((await diagnoseNow(simulation)).verdict).toBe('single-broker')
      node.refusing = undefined
      await simulation.clock.sleep(minutes(2))
      const ping: typeof simulation.ports.kafka.ping = async (...args) =>
        (await simulation.ports.kafka.ping(...args)).map((each) =>
          each.id === 3 ? { endpoint: each.endpoint, answer: 'silent', id: null, detail: 'timed out' } : each,
        )
      const cutOff = { ...simulation, ports: { ...simulation.ports, kafka: { ...simulation.ports.kafka, ping } } }
      const now = await composeRun(cutOff).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
      expect(getBrokerStatus(now, 3).status).toBe('unknown')
    })

    it.runIf(isSampled(mode === 'zookeeper'))('goes on when another broker pauses for a moment', async () => {
      const simulation = openSimulation({ mode, faults: { slowCatchUp: { by: minutes(2), probability: 1 } } })
      const node = getSimNode(simulation.state, 'kafka2')
      await inject(simulation, 'kill-broker', 3)
      const pause = atStep('await-isr', () => {
        node.state = 'paused'
        simulation.state.time.after(seconds(3), () => Object.assign(node, { state: 'running' }))
      })
      const { outcome, why } = await run(simulation, 'recover single-broker --broker 3', pause)
      expect(outcome, why).toBe('recovered')
    })

    it.each(['leave-throttle', 'damage-leader-copy', 'fail-follower'] as const)(
      'stops verifying if the fault %s appears meanwhile, and names the command that repairs it',
      async (fault) => {
        const simulation = openSimulation({ mode })
        await inject(simulation, 'kill-broker', 3)
        let injected: Promise<unknown> | undefined
        const breakReplica = atStep('canary', () => {
          injected ??= inject(simulation, fault, 2)
        })
        const { hint, why } = await run(simulation, 'recover single-broker', breakReplica)
        await injected
        expect(hint, why).toBe('kdr recover partitions --if-needed --cluster simulated')
        expect(simulation.state.time.now()).toBeLessThan(minutes(3))
      },
    )

    it('reports a broker as flapping until it has stayed up for a while', async () => {
      const simulation = openSimulation({ mode })
      await inject(simulation, 'flap-broker', 2)
      expect(await diagnoseNow(simulation)).toMatchObject({ verdict: 'at-risk', brokers: [2] })
      await simulation.clock.sleep(minutes(4))
      expect((await diagnoseNow(simulation)).verdict).toBe('healthy')
    })

    it('does not report a cluster as stable if a broker was gone during the stability check', async () => {
      const simulation = openSimulation({ mode })
      const node = getSimNode(simulation.state, 'kafka3')
      await inject(simulation, 'kill-broker', 3)
      const flap = atStep('check-stability', () => {
        simulation.state.time.after(seconds(1), () => expireSimSession(simulation.state, node))
        simulation.state.time.after(seconds(8), () => renewSimSession(simulation.state, node))
      })
      expect((await run(simulation, 'recover single-broker', flap)).why).toContain('during the check')
    })

    it('stops at once when a second broker dies, and advises its recovery', async () => {
      const simulation = openSimulation({ mode, faults: { slowCatchUp: { by: minutes(30), probability: 1 } } })
      await inject(simulation, 'kill-broker', 3)
      const kill = atStep('await-isr', () => getDisasters(simulation).cutPower(['kafka2']))
      expect(await run(simulation, 'recover single-broker --broker 3', kill)).toMatchObject({
        exit: 'stopped',
        why: expect.stringContaining('a second failure: broker 2 (kafka2) is stopped'),
        hint: 'kdr recover single-broker --broker 2 --if-needed --cluster simulated',
      })
      expect(simulation.state.time.now()).toBeLessThan(minutes(1))
    })

    describe('a recovery in which a second broker dies while the first one is starting slowly', () => {
      const failTwice = async () => {
        const simulation = openSimulation({ mode, faults: { slowStart: { times: 1, by: minutes(3) } } })
        await inject(simulation, 'kill-broker', 3)
        const kill = (event: RunEvent) => {
          if (event.type === 'step.intent' && event.step === 'start-broker')
            getDisasters(simulation).cutPower(['kafka2'])
        }
        expect(await run(simulation, 'recover single-broker --broker 3', kill)).toMatchObject({
          why: expect.stringContaining('a second failure: broker 2'),
          hint: 'kdr recover multi-broker --if-needed --cluster simulated',
        })
        return simulation
      }

      it.runIf(isSampled(mode === 'zookeeper'))(
        'recovers both brokers, and does not interrupt the slow start',
        async () => {
          const simulation = await failTwice()
          await expectRecovery(simulation, 'recover multi-broker')
          expect(listStops(simulation)).toEqual([])
        },
      )

      it.runIf(isSampled(mode === 'kraft'))(
        'advises recovering only the second broker if the first one has rejoined since',
        async () => {
          const simulation = await failTwice()
          await simulation.clock.sleep(minutes(4))
          expect(await run(simulation, 'recover multi-broker')).toMatchObject({
            outcome: 'refused',
            why: 'only broker 2 is down, and every partition has a leader',
            hint: 'kdr recover single-broker --broker 2 --if-needed --cluster simulated',
          })
          await expectRecovery(simulation, 'recover single-broker --broker 2')
        },
      )
    })
  },
)

it('names a broker that the platform restarts after every crash, and advises no further restart', async () => {
  const simulation = openSimulation({
    restartPolicy: 'always',
    faults: { exitAfterStart: { after: seconds(20), times: 3 } },
  })
  await inject(simulation, 'kill-broker', 3)
  await simulation.clock.sleep(minutes(3))
  expect(await diagnoseNow(simulation)).toMatchObject({
    verdict: 'at-risk',
    because: expect.stringContaining('restarted 3 times'),
    next: [],
  })
})

it('advises kdr recover quorum, not zookeeper, when KRaft controllers fail during a run', async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  await inject(simulation, 'kill-broker', 3)
  const kill = atStep('canary', () => void inject(simulation, 'stop-controllers'))
  const { hint, why } = await run(simulation, 'recover single-broker', kill)
  expect(hint, why).toBe('kdr recover quorum --if-needed --cluster simulated')
})

it('ends the verification when the controllers come back empty', async () => {
  const simulation = openSimulation({ mode: 'kraft' })
  await inject(simulation, 'kill-cleaner')
  const reformat = atStep('verify-recovery', () => void inject(simulation, 'reformat-controllers'))
  expect(await run(simulation, 'recover partitions', reformat)).toMatchObject({
    why: expect.stringContaining('a second failure: the controllers have lost the metadata'),
    hint: 'kdr recover quorum --if-needed --cluster simulated',
  })
})

it('advises fixing the cause before a resume for a broker that dies at every start', async () => {
  const simulation = openSimulation()
  getDisasters(simulation).ail('kafka3', 'bad-keystore')
  const first = await run(simulation, 'recover single-broker')
  expect(first.hint).toMatch(
    new RegExp(`^on kafka\\d: undo the last change .* repair the cause .* kdr runs resume ${first.run}$`),
  )
  expect((await run(simulation, `runs resume ${first.run}`)).hint).toContain('has ended like this before')
})

it.each(['fenced', 'deadlocked'] as const)(
  'replaces an active controller that no longer acts (%s), and starts a broker that has died meanwhile',
  async (how) => {
    const simulation = openSimulation({ chroot: '/kafka' })
    simulation.state.controllerStall = how
    await inject(simulation, 'kill-broker', 3)
    await simulation.clock.sleep(seconds(15))
    expect(await diagnoseNow(simulation)).toMatchObject({
      because: expect.stringContaining('the controller, broker 1, no longer acts'),
      next: ['recover', 'zookeeper', '--if-needed', '--cluster', 'simulated'],
    })
    await expectRecovery(simulation, 'recover zookeeper')
    expect(listStops(simulation)).toEqual([])
  },
)

it('does not call a cluster healthy if the check of its controller gets no answer', async () => {
  const simulation = openSimulation()
  simulation.state.controllerStall = 'fenced'
  const ports = interceptReads(simulation.ports, hideRead({ kind: 'coordination.get()', of: '/controller_epoch' }))
  expect(diagnoseCluster(await takeSurvey(simulation, ports))).toMatchObject({
    verdict: 'unknown',
    because: expect.stringContaining('whether the controller still acts'),
  })
})

describe('a node that has lost its broker id', () => {
  const loseIds = async (...ids: readonly number[]) => {
    const simulation = openSimulation({ brokers: 5 })
    for (const id of ids) await inject(simulation, 'lose-broker-id', id)
    await simulation.clock.sleep(seconds(15))
    return simulation
  }

  it('has its replicas moved to other brokers once the operator names its former id with --gone', async () => {
    const simulation = await loseIds(2, 4)
    expect((await run(simulation, 'recover multi-broker')).hint).toContain('--gone')
    const { outcome, why } = await run(simulation, 'recover multi-broker --gone 2,4')
    expect(outcome, why).toBe('recovered')
    expect(simulation.world.partitions().flatMap(({ replicas }) => replicas)).not.toContain(2)
  })

  it('is not started if the operator names its former id with --broker, and kdr advises setting broker.id first', async () => {
    const topics = [{ name: 'old', partitions: 1, assignments: [[1, 2, 9]] }]
    const simulation = openSimulation({ topics })
    await inject(simulation, 'lose-broker-id', 2)
    await simulation.clock.sleep(seconds(15))
    expect((await run(simulation, 'recover multi-broker')).hint).toContain('--broker')
    expect((await run(simulation, 'recover single-broker --broker 2')).hint).toContain('set broker.id=2')
  })
})

it('kdr does not conclude that the controller is stalled from the stale metadata of a broker that has lost its ZooKeeper session', async () => {
  const simulation = openSimulation()
  const old = await simulation.ports.kafka.metadata(NO_ABORT)
  const rows = [...old.partitions.rows()]
  const kafka = {
    ...simulation.ports.kafka,
    metadata: async () => old,
    partialMetadata: async () => ({ ...old, rows }),
  }
  expireSimSession(simulation.state, getSimNode(simulation.state, 'kafka3'))
  await simulation.clock.sleep(minutes(1))
  const { deps } = composeRun({ ...simulation, ports: { ...simulation.ports, kafka } })
  const now = await deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
  expect(getZooKeeperView(now)?.stalled).toBeUndefined()
  expect(isOutOfService(now, 3)).toBe(true)
})

describe.each([
  [3, 2, 3],
  [5, 2, 4],
  [5, 4, 2],
])(
  'a quorum of %i combined nodes in which broker %i hangs but still votes, and node %i is dead',
  (count, hung, dead) => {
    const openOutage = async (): Promise<Simulation> => {
      const simulation = openSimulation({ mode: 'kraft', brokers: count, combined: count })
      await inject(simulation, 'kill-broker', dead)
      await simulation.clock.sleep(minutes(15))
      expireSimSession(simulation.state, getSimNode(simulation.state, `kafka${hung}`))
      return simulation
    }

    it('gets its dead voter back before kdr stops the hung one', async () => {
      const simulation = await openOutage()
      await expectRecovery(simulation, 'recover multi-broker')
      const changes = simulation.world.effects.filter(
        ({ by, what }) => by === 'kdr' && ['stop', 'start'].includes(what),
      )
      expect(changes.map(({ what, target }) => `${what} ${target}`)).toEqual([
        `start kafka${dead}`,
        `stop kafka${hung}`,
        `start kafka${hung}`,
      ])
    })

    it('passes the dry run of that recovery', async () => {
      const result = await rehearse(composeRun(await openOutage(), { scenario: multiBrokerRunbook }).deps)
      expect(result, result.why).toMatchObject({ outcome: 'unverified', exit: 'ok' })
    })
  },
)

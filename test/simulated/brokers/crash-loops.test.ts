// Nodes that their platform restarts again and again: a moment of service is no healing, and no wait outlasts them.
import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { damageSimFiles, setDamagedFiles } from '../../../src/adapters/simulated/disks.ts'
import { expireSimSession, killSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { known } from '../../../src/model/known.ts'
import type { WaitingReason } from '../../../src/model/node.ts'
import { asWaitingCode } from '../../../src/model/node.ts'
import { projectNode } from '../../../src/survey/projection.ts'
import { type Millis, minutes, seconds } from '../../../src/units.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { diagnoseNow } from '../follow-next.ts'
import { type ComposedRun, composeRun, listViolations, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const POD = 'kafka-2'

const sleepUntil = async ({ clock }: Simulation, isTime: () => boolean): Promise<void> => {
  while (!isTime()) await clock.sleep(100)
}

const listEffects = ({ world }: Simulation): readonly string[] =>
  world.effects.flatMap(({ by, what }) => (by === 'kdr' && ['move-aside', 'start', 'stop'].includes(what) ? what : []))

/** Returns a cluster whose last broker has crashed three times on a zeroed checkpoint. */
const openCrashLoop = async () => {
  const simulation = openSimulation({ set: true })
  const node = getSimNode(simulation.state, POD)
  damageSimFiles(simulation.state, node, ['checkpoint'])
  await sleepUntil(simulation, () => node.exits === 3)
  return { simulation, node }
}

/** Approves everything, but first waits for `pause` at the first question. */
const answerAfter = (pause: () => Promise<void>): Approver => {
  let paused: Promise<void> | undefined
  return {
    ask: async (gate, signal) => {
      paused ??= pause()
      await paused
      return createDrillApprover().ask(gate, signal)
    },
  }
}

const timeRun = async ({ clock }: Simulation, { deps }: ComposedRun) => {
  const began = clock.monotonic()
  const result = await executeRun(deps)
  return { ...result, took: clock.monotonic() - began }
}

/** From just before the pod's next start, through its registration and its moment of service, until after its exit. */
const MOMENTS: readonly Millis[] = Array.from({ length: 18 }, (_, at) => at * 500)

const sleepUntilMoment = async (simulation: Simulation, moment: Millis): Promise<void> => {
  const node = getSimNode(simulation.state, POD)
  const backOff = seconds(10) * 2 ** (node.exits - 1)
  await sleepUntil(simulation, () => simulation.state.now >= (node.stoppedAt ?? 0) + backOff - 500)
  await simulation.clock.sleep(moment)
}

describe('a broker that serves for a moment before each crash', () => {
  it.each(MOMENTS)('is repaired if the answer comes %i ms into its start', async (moment) => {
    const { simulation, node } = await openCrashLoop()
    const approver = answerAfter(() => sleepUntilMoment(simulation, moment))
    const result = await executeRun(composeRun(simulation, { broker: node.id, ifNeeded: true, approver }).deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(listEffects(simulation)).toContain('move-aside')
    expect(listViolations(simulation)).toEqual([])
  })

  it.each(MOMENTS)('is repaired if the run begins %i ms into its start', async (moment) => {
    const { simulation } = await openCrashLoop()
    await sleepUntilMoment(simulation, moment)
    const result = await executeRun(composeRun(simulation).deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(listEffects(simulation)).toContain('move-aside')
  })

  it('is repaired if only a new pod shows the damage', async () => {
    const { simulation, node } = await openCrashLoop()
    Object.assign(node, { log: [], previousLog: [] })
    const result = await executeRun(composeRun(simulation).deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(listEffects(simulation)).toContain('move-aside')
  })

  it('is left alone if it has healed during the question', async () => {
    const { simulation, node } = await openCrashLoop()
    const approver = answerAfter(() => {
      setDamagedFiles(node, [])
      return sleepUntil(simulation, () => node.serving)
    })
    const result = await executeRun(composeRun(simulation, { approver }).deps)
    expect(result.outcome, result.why).toBe('recovered')
    expect(listEffects(simulation)).toEqual([])
  })
})

describe.each([POD, 'zookeeper-2', 'registry1'])('%s after a crash loop', (name) => {
  it('is at risk until it has served for the stability interval', async () => {
    const simulation = openSimulation({ set: true, registries: 1 })
    const node = getSimNode(simulation.state, name)
    getDisasters(simulation).ail(name, 'bad-configuration')
    await sleepUntil(simulation, () => node.exits === 3)
    getDisasters(simulation).mend(name)
    await sleepUntil(simulation, () => node.serving)
    await simulation.clock.sleep(seconds(2))
    const early = await diagnoseNow(simulation)
    expect([early.verdict, spellCommands(early.because)]).toEqual(['at-risk', expect.stringContaining('been crashing')])
    await simulation.clock.sleep(seconds(5))
    expect((await diagnoseNow(simulation)).verdict).toBe('healthy')
  })
})

describe('a wait for a node', () => {
  it('ends at the third exit, also if the broker registers at each start', async () => {
    const simulation = openSimulation({ set: true })
    const node = getSimNode(simulation.state, POD)
    getDisasters(simulation).ail(POD, 'read-only')
    Object.assign(node.startupFault ?? {}, { isLate: true })
    const { why, took } = await timeRun(simulation, composeRun(simulation, { broker: node.id }))
    expect(why).toContain(POD)
    expect(took).toBeLessThan(minutes(4))
  })

  it('does not count the exits for an old ZooKeeper session', async () => {
    const simulation = openSimulation({ set: true })
    const node = getSimNode(simulation.state, POD)
    killSimNode(simulation.state, node)
    const registration = simulation.state.registrations.get(node.id)!
    // The session's timer no longer finds its registration, which so outlasts four starts.
    simulation.state.registrations.set(node.id, { ...registration })
    simulation.state.time.after(minutes(2), () => expireSimSession(simulation.state, node))
    await sleepUntil(simulation, () => node.state === 'running')
    const result = await executeRun(composeRun(simulation, { broker: node.id, ifNeeded: true }).deps)
    expect(node.exits).toBeGreaterThanOrEqual(3)
    expect(result.outcome, result.why).toBe('recovered')
  })

  /** The new pod of the broker stays pending for this reason, for five minutes. */
  const recoverPendingPod = async (waiting: WaitingReason) => {
    const simulation = openSimulation({ set: true, faults: { slowStart: { by: minutes(5) } } })
    const node = getSimNode(simulation.state, POD)
    getDisasters(simulation).ail(POD, 'bad-configuration')
    getDisasters(simulation).mend(POD)
    node.exits = 6
    node.boot += 1
    const run = composeRun(simulation, { broker: node.id })
    const pending = { state: known('pending' as const, 'test'), waiting: known(waiting, 'test') }
    const observe: typeof run.deps.observe = async (...asked) => {
      const now = await run.deps.observe(...asked)
      return node.state === 'running' && !node.serving ? projectNode(now, POD, pending) : now
    }
    return timeRun(simulation, { ...run, deps: { ...run.deps, observe } })
  }

  it('ends if the pod cannot be started', async () => {
    const { why, took } = await recoverPendingPod({
      reason: asWaitingCode('ImagePullBackOff'),
      message: 'no such image',
    })
    expect(why).toContain(`${POD} cannot start: ImagePullBackOff: no such image`)
    expect(took).toBeLessThan(minutes(2))
  })

  it('goes on while an autoscaler adds a Kubernetes node', async () => {
    const result = await recoverPendingPod({ reason: 'Scheduling', message: '0/3 nodes are available' })
    expect(result.why).not.toContain('cannot start')
    expect(result.took).toBeGreaterThan(minutes(5))
  })

  it('ends if OrderedReady holds its pod behind one that needs a repair, and names that repair', async () => {
    const simulation = openSimulation({ set: true })
    getDisasters(simulation).ail('zookeeper-0', 'torn-log')
    killSimNode(simulation.state, getSimNode(simulation.state, 'zookeeper-2'))
    await simulation.clock.sleep(minutes(1))
    const result = await timeRun(simulation, composeRun(simulation, { scenario: quorumRunbook }))
    expect(result.why).toContain('zookeeper-0 cannot read its data')
    expect(spellCommands(result.hint ?? '')).toContain('creates zookeeper-2 only once zookeeper-0 is ready')
    expect(result.took).toBeLessThan(minutes(3))
  })
})

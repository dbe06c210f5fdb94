// A failure that ends by itself after its diagnosis: kdr touches no node, verifies, and notices if the failure returns.

import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { killSimNode, pauseSimNode, startSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import type { ClusterSettings } from '../../../src/config/load.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { encodeJournalValue } from '../../../src/engine/journal-values.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { known, mapKnown, unknownBecause } from '../../../src/model/known.ts'
import type { QuorumVoter } from '../../../src/model/quorum.ts'
import { STANDARD_ASPECTS, type Survey } from '../../../src/model/survey.ts'
import { buildResumedOptions } from '../../../src/operations/recover/options.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { quorumRunbook, registryRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { diagnoseNow, runCommand } from '../follow-next.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { recoverAlone } from '../recover-alone.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'
import {
  type CurableIncident,
  openFrozenNode,
  openFullDisk,
  openStuckPartition,
  withRevivedNodes,
} from '../vanished-causes.ts'

const listTouchedNodes = ({ world }: Simulation): readonly string[] =>
  world.effects.flatMap(({ by, what, target }) =>
    by === 'kdr' && (what === 'stop' || what === 'start') ? [`${what} ${target}`] : [],
  )

const heal = async ({ simulation, removeCause }: CurableIncident): Promise<void> => {
  const { clock } = simulation.beside()
  await removeCause(clock)
  await clock.sleep(seconds(30))
}

const isStabilityCheck = (event: RunEvent): boolean => event.type === 'step.started' && event.step === 'check-stability'

const INCIDENTS: readonly (readonly [scenario: string, open: () => Promise<CurableIncident>])[] = [
  ['single-broker', withRevivedNodes('kill-broker', {})],
  ['single-broker', () => openFrozenNode('kafka3', {}, { mode: 'kraft' })],
  ['disk-full', () => openFullDisk(false)],
  ['multi-broker', withRevivedNodes('kill-two', {})],
  ['zookeeper', () => openFrozenNode('zk1', {}, { mode: 'zookeeper' })],
  ['zookeeper', () => openFrozenNode('ctl1', {}, { mode: 'kraft' })],
  ['partitions', () => openStuckPartition('hang-transaction')],
  ['schema-registry', withRevivedNodes('stop-registry', {}, { registries: 2 })],
]

describe.each(INCIDENTS)('a failure that ends between the diagnosis and the run of %s', (scenario, open) => {
  it('makes kdr recover only verify the cluster, without starting or stopping a node', async () => {
    const incident = await open()
    let isHealed = false
    const { exit, attempts } = await recoverAlone(incident.simulation, {}, async () => {
      if (!isHealed) await heal(incident)
      isHealed = true
    })
    expect(attempts.map(({ request }) => request.scenario)).toEqual([scenario])
    expect(attempts[0]?.events.some(isStabilityCheck)).toBe(true)
    expect(exit).toBe('ok')
    expect(listTouchedNodes(incident.simulation)).toEqual([])
  })

  it('causes no node to start or stop when the command that the diagnosis printed is run', async () => {
    const incident = await open()
    const { next } = await diagnoseNow(incident.simulation)
    await heal(incident)
    const { exit, why } = await runCommand(incident.simulation, next)
    expect(exit, why).toBe('ok')
    expect(listTouchedNodes(incident.simulation)).toEqual([])
  })
})

describe('a healthy broker', () => {
  it('is restarted if the operator names it', async () => {
    const simulation = openSimulation()
    expect((await runCommand(simulation, ['recover', 'single-broker', '--broker', '2'])).exit).toBe('ok')
    expect(listTouchedNodes(simulation)).toEqual(['stop kafka2', 'start kafka2'])
  })

  it('is restarted with --if-needed while it has a fault that needs a restart', async () => {
    const simulation = openSimulation({ logDirs: 2 })
    getDisasters(simulation).failDirectory('kafka2', true)
    getDisasters(simulation).failDirectory('kafka2', false)
    await simulation.clock.sleep(seconds(30))
    const { next } = await diagnoseNow(simulation)
    expect(next).toContain('--if-needed')
    expect((await runCommand(simulation, next)).exit).toBe('ok')
    expect(listTouchedNodes(simulation)).toEqual(['stop kafka2', 'start kafka2'])
  })

  it('is restarted with --if-needed while the controller in its process does not fetch from the leader', async () => {
    const simulation = openSimulation({ mode: 'kraft', combined: 3 })
    const { deps } = composeRun(simulation, { broker: 1, ifNeeded: true })
    const silence = (voter: QuorumVoter) => (voter.id === 1 ? { ...voter, lastFetchAgo: minutes(5) } : voter)
    const observe: typeof deps.observe = async (...asked) => {
      const now = await deps.observe(...asked)
      if (listTouchedNodes(simulation).length > 0) return now
      const coordination = mapKnown(now.coordination, (view) =>
        view.kind === 'kraft' ? { ...view, voters: mapKnown(view.voters, (all) => all.map(silence)) } : view,
      )
      return { ...now, coordination }
    }
    const { exit, why } = await executeRun({ ...deps, observe })
    expect(exit, why).toBe('ok')
    expect(listTouchedNodes(simulation)).toEqual(['stop kafka1', 'start kafka1'])
  })

  it.each([
    ['is restarted on resume if the operator had named it for the run', true, ['stop kafka2', 'start kafka2']],
    ['is not restarted on resume if the journal of an older kdr does not record that the operator named it', false, []],
  ])('%s', async (_, isJournalled, touched) => {
    const first = openSimulation()
    const approver: Approver = { ask: async () => ({ approved: false, by: 'operator', answer: 'n' }) }
    const { deps } = composeRun(first, { broker: 2, approver })
    const { ifNeeded: __, ...released } = deps.options
    const options = isJournalled ? deps.options : released
    const { run } = await executeRun({ ...deps, options })

    const resumed = await buildResumedOptions(encodeJournalValue(options), {} as ClusterSettings, {})
    const { exit, why } = await executeRun({ ...composeRun(first.reboot()).deps, options: resumed }, run)
    expect(exit, why).toBe('ok')
    expect(listTouchedNodes(first)).toEqual(touched)
  })
})

describe('a frozen broker that wakes up just before kdr would stop it', () => {
  it('gets time to register again, and is not restarted', async () => {
    const { simulation, removeCause } = await openFrozenNode('kafka3', {}, {})
    const ask: Approver['ask'] = (...question) => {
      removeCause(simulation.clock)
      return createDrillApprover().ask(...question)
    }
    const { exit, why } = await executeRun(composeRun(simulation, { approver: { ask } }).deps)
    expect(exit, why).toBe('ok')
    expect(listTouchedNodes(simulation)).toEqual([])
  })

  it('is not restarted if it needs some seconds before it answers again', async () => {
    const { simulation, removeCause } = await openFrozenNode('kafka3', {}, {})
    const { deps, events } = composeRun(simulation)
    const silent = { registered: known(false, 'test'), reachable: unknownBecause('timeout', 'no answer', 'test') }
    let silentUntil: number | null = null
    const observe: typeof deps.observe = async (...asked) => {
      const isStopping = events.some((event) => event.type === 'step.started' && event.step === 'stop-remains')
      if (isStopping && silentUntil === null) {
        silentUntil = simulation.clock.now() + seconds(8)
        removeCause(simulation.clock)
      }
      const now = await deps.observe(...asked)
      if (silentUntil === null || now.takenAt >= silentUntil) return now
      return {
        ...now,
        brokers: mapKnown(now.brokers, (all) => all.map((each) => (each.id === 3 ? { ...each, ...silent } : each))),
      }
    }
    const { exit, why } = await executeRun({ ...deps, observe })
    expect(exit, why).toBe('ok')
    expect(silentUntil).not.toBeNull()
    expect(listTouchedNodes(simulation)).toEqual([])
  })

  it('is not restarted if it wakes up during the approval prompt, although kdr had already waited for it before the prompt', async () => {
    const { simulation, removeCause } = await openFrozenNode('kafka3', {}, {})
    let wokeAt: number | null = null
    const ask: Approver['ask'] = (...question) => {
      wokeAt ??= simulation.clock.now()
      removeCause(simulation.clock)
      return createDrillApprover().ask(...question)
    }
    const { deps, events } = composeRun(simulation, { approver: { ask } })
    const hasEvent = (type: string) =>
      events.some((event) => event.type === type && 'step' in event && event.step === 'stop-remains')

    // Before the question, the process seems to run until kdr has begun to wait for it.
    const observe: typeof deps.observe = async (...asked) => {
      const now = await deps.observe(...asked)
      const seemsToRun = hasEvent('step.started') && !hasEvent('step.progress')
      const isRegistering = wokeAt !== null && now.takenAt < wokeAt + seconds(8)
      if (!seemsToRun && !isRegistering) return now

      const reachable = seemsToRun ? unknownBecause('timeout', 'no answer', 'test') : known(true, 'test')
      const broker = { registered: known(false, 'test'), reachable }
      const node = { state: known('running' as const, 'test') }
      return {
        ...now,
        brokers: mapKnown(now.brokers, (all) => all.map((each) => (each.id === 3 ? { ...each, ...broker } : each))),
        members: mapKnown(now.members, (all) => all.map((one) => (one.name === 'kafka3' ? { ...one, ...node } : one))),
      }
    }
    const { exit, why } = await executeRun({ ...deps, observe })
    expect(exit, why).toBe('ok')
    expect(hasEvent('gate.asked')).toBe(true)
    expect(listTouchedNodes(simulation)).toEqual([])
  })

  it("is not restarted if it wakes up while a safety check is waiting for the cluster's state", async () => {
    const { simulation, removeCause } = await openFrozenNode('kafka3', {}, {})
    const { deps, events } = composeRun(simulation)
    let blindUntil: number | null = null
    const observe: typeof deps.observe = async (...asked) => {
      const now = await deps.observe(...asked)
      if (!events.some(({ type }) => type === 'gate.answered')) return now
      // The first survey after the answer resolves the step again. The next ones are those of its guards.
      if (blindUntil !== null)
        return now.takenAt < blindUntil ? { ...now, target: { ...now.target, identity: '' } } : now
      blindUntil = now.takenAt + seconds(20)
      removeCause(simulation.clock)
      return now
    }
    const { exit, why } = await executeRun({ ...deps, observe })
    expect(exit, why).toBe('ok')
    expect(listTouchedNodes(simulation)).toEqual([])
  })
})

/** Shows broker 2 as paused, or as running without an answer. It keeps its session in both cases. */
const PAUSE_VIEWS = {
  paused: (now: Survey): Survey => ({
    ...now,
    members: mapKnown(now.members, (all) =>
      all.map((each) => (each.name === 'kafka2' ? { ...each, state: known('paused' as const, 'test') } : each)),
    ),
  }),
  silent: (now: Survey): Survey => ({
    ...now,
    brokers: mapKnown(now.brokers, (all) =>
      all.map((each) =>
        each.id === 2 ? { ...each, reachable: unknownBecause('timeout', 'no answer', 'test') } : each,
      ),
    ),
  }),
}

/** `pattern` repeats until the broker is stopped. It has a letter for each survey: `p` in a pause, `w` while it works. */
const recoverPausingBroker = async (
  view: keyof typeof PAUSE_VIEWS,
  pattern: string,
  ifNeeded: boolean,
  options: Partial<SimulationOptions> = {},
) => {
  const simulation = openSimulation({ mode: 'kraft', ...options })
  const { deps } = composeRun(simulation, { broker: 2, ifNeeded })
  let surveys = 0
  const observe: typeof deps.observe = async (aspects, base, ...rest) => {
    // Without a base, no survey inherits the pause of the one before it.
    const now = await deps.observe(base === null ? aspects : STANDARD_ASPECTS, null, ...rest)
    const isPaused = pattern[surveys++ % pattern.length] === 'p'
    return isPaused ? PAUSE_VIEWS[view](now) : now
  }
  const { exit, why } = await executeRun({
    ...deps,
    observe: (...asked) => (listTouchedNodes(simulation).length > 0 ? deps.observe : observe)(...asked),
  })
  return { exit, why, touched: listTouchedNodes(simulation) }
}

describe('a broker that keeps pausing, and works only between the pauses', () => {
  const PATTERNS = ['pw', 'wp', 'ppw', 'wwp', 'pwwww']
  // CI leaves the view `paused` with most patterns to the first test.
  const VIEWED_PATTERNS = PATTERNS.flatMap((pattern) =>
    (['paused', 'silent'] as const).map((view) => [view, pattern] as const),
  ).filter(([view, pattern]) => isSampled(view === 'silent' || pattern === 'pwwww'))

  it.each(PATTERNS)(
    'is restarted with --if-needed if the platform shows it pausing in the pattern %s',
    async (pattern) => {
      const { exit, why, touched } = await recoverPausingBroker('paused', pattern, true)
      expect([exit, touched], why).toEqual(['ok', ['stop kafka2', 'start kafka2']])
    },
  )

  it.each(VIEWED_PATTERNS)(
    'is restarted by the command that the diagnosis advises for a slow broker, if it appears %s in the pattern %s',
    async (view, pattern) => {
      const { exit, why, touched } = await recoverPausingBroker(view, pattern, false)
      expect([exit, touched], why).toEqual(['ok', ['stop kafka2', 'start kafka2']])
    },
  )

  it.each(['pw', 'wp', 'wwp'])(
    'is not stopped if a partition needs it for min ISR, when it pauses in the pattern %s',
    async (pattern) => {
      const topics = [{ name: 'orders', partitions: 1, assignments: [[1, 2]], configs: { 'min.insync.replicas': '2' } }]
      const { exit, why, touched } = await recoverPausingBroker('paused', pattern, true, { topics, registries: 0 })
      expect(why).toContain('below min.insync.replicas')
      expect([exit, touched]).toEqual(['refused', []])
    },
  )
})

describe.each([
  ['kafka3', { broker: 3 }],
  ['ctl1', { scenario: quorumRunbook }],
  ['registry2', { scenario: registryRunbook }],
] as const)('a run that did not need to restart %s', (name, given) => {
  it.each(['restarts', 'hangs'] as const)(
    'fails if that node %s while the run checks that the cluster is stable',
    async (failure) => {
      const simulation = openSimulation({ mode: 'kraft', registries: 2 })
      const { state } = simulation
      const node = getSimNode(state, name)
      const fail = (): void => {
        if (failure === 'hangs') pauseSimNode(state, node)
        else {
          killSimNode(state, node)
          startSimNode(state, node)
        }
      }
      const events = (event: RunEvent) => void (isStabilityCheck(event) && state.time.after(seconds(3), fail))
      const { exit, why } = await executeRun(composeRun(simulation, { ...given, ifNeeded: true, events }).deps)
      expect(exit).not.toBe('ok')
      expect(why).toMatch(/during the check|is paused/)
    },
  )
})

it('a run fails if a broker that has been crashing crashes again five minutes into the stability check', async () => {
  const simulation = openSimulation({ restartPolicy: 'always' })
  const { state } = simulation
  const { deps } = composeRun(simulation, {
    broker: 3,
    ifNeeded: true,
    pace: { poll: seconds(5), heartbeat: minutes(1) },
  })
  const flaps = { kind: 'crashes', because: 'broker 3 flaps' } as const
  const observe: typeof deps.observe = async (...asked) => {
    const now = await deps.observe(...asked)
    // As on a real cluster, only a survey that reads logs shows flapping.
    if (!asked[0].includes('signals')) return now
    return {
      ...now,
      brokers: mapKnown(now.brokers, (all) => all.map((each) => (each.id === 3 ? { ...each, flaps } : each))),
    }
  }
  state.time.after(minutes(5), () => killSimNode(state, getSimNode(state, 'kafka3')))
  const { exit, why } = await executeRun({ ...deps, observe })
  expect(exit).not.toBe('ok')
  expect(why).toContain('during the check')
  expect(listTouchedNodes(simulation)).toEqual([])
})

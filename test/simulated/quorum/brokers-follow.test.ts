// The controllers are back, but the brokers have to find their leader too.
import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { killSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { composeRun, listViolations, makeGrantApprover } from '../harness.ts'
import { describeKillsAtChanges } from '../kill-and-resume.ts'
import type { Simulation } from '../simulation.ts'
import { openStoppedControllers, openSwappedControllers } from '../swapped-controllers.ts'

const recover = async (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) => {
  const { deps, events } = composeRun(simulation, { scenario: quorumRunbook, ...given })
  const began = simulation.clock.now()
  const result = await executeRun(deps)
  return { result, text: JSON.stringify(events), events, duration: simulation.clock.now() - began }
}
const diagnose = async (simulation: Simulation) =>
  diagnoseCluster(await composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT))
const listNodeChanges = ({ world }: Simulation) =>
  world.effects
    .filter(({ by, what }) => by === 'kdr' && ['start', 'stop'].includes(what))
    .map(({ what, target }) => `${what} ${target}`)

const STARTS = ['start ctl1', 'start ctl2', 'start ctl3']

describe('the start of controllers that may swap their addresses', () => {
  it('waits once for the DNS caches, and asks no more questions for that', async () => {
    const [recent, old] = [await openStoppedControllers(seconds(2)), await openStoppedControllers(minutes(1))]
    const [waited, prompt] = [await recover(recent), await recover(old)]
    for (const { result, events } of [waited, prompt]) {
      expect(result.exit).toBe('ok')
      expect(events.filter(({ type }) => type === 'gate.asked')).toHaveLength(3)
    }
    expect(listNodeChanges(recent)).toEqual(STARTS)
    expect(recent.state.brokers.map(({ wrongConnection }) => wrongConnection)).toEqual([
      undefined,
      undefined,
      undefined,
    ])
    expect(waited.text.match(/DNS caches/g)).toHaveLength(1)
    expect(waited.duration - prompt.duration).toBeLessThanOrEqual(seconds(30))
    expect(prompt.text).not.toContain('DNS caches')
  })
})

describe('brokers that reach no controller', () => {
  const open = async () => {
    const simulation = await openStoppedControllers(minutes(1))
    simulation.state.reusesAddresses = false
    for (const name of ['kafka2', 'kafka3']) getSimNode(simulation.state, name).isCutOffFromControllers = true
    return simulation
  }

  it('end the run before the canary, which names them and what to check', async () => {
    const simulation = await open()
    const { result, text, duration } = await recover(simulation)
    expect(result.why).toContain('brokers 2, 3 run, but do not fetch metadata from the leader')
    expect(result.why).toContain('check the network, the certificates and the login from brokers 2, 3')
    expect(text).not.toMatch(/registered and answer|"step":"canary/)
    expect(duration).toBeLessThan(minutes(2))
    expect(listNodeChanges(simulation)).toEqual(STARTS)
    expect(await diagnose(simulation)).toMatchObject({
      verdict: 'unknown',
      because: expect.stringContaining('brokers 2, 3'),
      instead: expect.stringContaining('from brokers 2, 3 to controller'),
    })
  })

  it('are named with the dead address in their settings', async () => {
    const simulation = await open()
    const { hooks, ensemble } = simulation.state
    const toVoters = (host: string) => ({
      'controller.quorum.voters': ensemble.nodes.map(({ id }) => `${id}@${host}${id}:9093`).join(),
    })
    hooks.files = { ...hooks.files, ...toVoters('ctl') }
    hooks.nodeFiles = { kafka2: toVoters('dead'), kafka3: toVoters('dead') }
    const { result } = await recover(simulation)
    expect(result.why).toMatch(/on kafka2, correct the address of the quorum: .*@dead/)
    expect((await diagnose(simulation)).instead).toMatch(/on kafka2, correct the address of the quorum: .*@dead/)
  })

  it('are waited for, if they find the leader late', async () => {
    const simulation = await open()
    simulation.state.time.after(seconds(35), () => {
      for (const broker of simulation.state.brokers) broker.isCutOffFromControllers = false
    })
    expect((await recover(simulation)).result.exit).toBe('ok')
  })

  it('cause one restart of the followers at most, where addresses may be swapped', async () => {
    const simulation = await open()
    simulation.state.reusesAddresses = true
    expect((await recover(simulation)).result.why).toContain('brokers 2, 3 run, but do not fetch')
    expect(listNodeChanges(simulation).filter((change) => change.startsWith('stop'))).toHaveLength(2)
    await simulation.clock.sleep(minutes(1))
    expect(await diagnose(simulation)).toMatchObject({ verdict: 'unknown', recovery: null })
    expect(listViolations(simulation)).toEqual([])
  })
})

describe('brokers that take a follower for the leader', () => {
  it.each([
    ['ctl1', ['stop ctl1', 'start ctl1']],
    ['ctl2', ['stop ctl1', 'start ctl1', 'stop ctl2', 'start ctl2']],
  ])('lead to a recovery that restarts the followers up to %s, one at a time', async (wrong, changes) => {
    const simulation = await openSwappedControllers(wrong)
    expect(await diagnose(simulation)).toMatchObject({
      verdict: 'zookeeper',
      because: expect.stringMatching(/brokers 1, 2, 3 run, but do not fetch.*ctl1 or ctl2 has got the leader's old IP/),
      recovery: { scenario: 'zookeeper' },
    })
    expect((await recover(simulation)).result.exit).toBe('ok')
    expect(listNodeChanges(simulation)).toEqual(changes)
    expect(listViolations(simulation)).toEqual([])
    expect((await diagnose(simulation)).verdict).toBe('healthy')
  })

  it('have every restart in the plan of a dry run', async () => {
    const simulation = await openSwappedControllers()
    const { deps } = composeRun(simulation, { scenario: quorumRunbook })
    const text = (await rehearse({ ...deps, isDryRun: true })).changes.map(({ sentence }) => sentence)
    for (const name of ['ctl1', 'ctl2'])
      expect(text).toContain(`stop ${name}, which brokers 1, 2, 3 may take for the leader`)
    expect(listNodeChanges(simulation)).toEqual([])
  })

  it('lead to no recovery in the first seconds after the start of the controllers', async () => {
    expect(await diagnose(await openSwappedControllers('ctl2', seconds(5)))).toMatchObject({
      verdict: 'unknown',
      recovery: null,
    })
  })

  it('get no restart without an approval of the stop', async () => {
    const simulation = await openSwappedControllers()
    const approver = makeGrantApprover(simulation.state.name, 'restart', 'change')
    expect((await recover(simulation, { approver })).result.exit).toBe('approvalMissing')
    expect(listNodeChanges(simulation)).toEqual([])
  })

  it('get no restart of a second controller while one is down', async () => {
    const simulation = await openSwappedControllers()
    const drill = composeRun(simulation).deps.approver
    const ask: typeof drill.ask = (...question) => {
      killSimNode(simulation.state, getSimNode(simulation.state, 'ctl2'))
      getSimNode(simulation.state, 'kafka1').isCutOffFromControllers = true
      return drill.ask(...question)
    }
    expect((await recover(simulation, { approver: { ask } })).result.why).toContain('never stops a second node')
    expect(listNodeChanges(simulation)).toEqual([])
  })
})

describeKillsAtChanges([
  {
    name: 'the restart of swapped followers',
    given: { scenario: quorumRunbook },
    broken: () => openSwappedControllers(),
  },
])

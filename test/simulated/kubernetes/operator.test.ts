// Recoveries where an operator creates the pods: its pause, a stuck reconciliation, its restart, and what kdr gives back.

import { describe, expect, it } from 'vitest'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { Approver } from '../../../src/engine/interaction.ts'
import { findMarkedChanges } from '../../../src/engine/left-changes/check.ts'
import { describeLeftChanges } from '../../../src/engine/left-changes/describe.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { known } from '../../../src/model/known.ts'
import type { ClusterNode, NodeOperator } from '../../../src/model/node.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations } from '../harness.ts'
import {
  type OperatedSimulation,
  openOperatedSimulation,
  REBUILD,
  withEmptyControllers,
  withoutPods,
} from '../operator.ts'

const PACE = { poll: seconds(2), heartbeat: seconds(15) }
const BY_HAND = { run: null, isConfirmed: true }

const heldByHand = (names: readonly string[]) =>
  withoutPods(names, { pause: BY_HAND, held: new Map(names.map((name) => [name, 'together'])) })

const recover = async (simulation: OperatedSimulation, given: Parameters<typeof composeRun>[1] = {}) => {
  const { deps, events } = composeRun(simulation, { pace: PACE, ...given })
  const result = await executeRun(deps)
  return { ...result, events: JSON.stringify(events), gateText: result.gates.flatMap(({ text }) => text).join('\n') }
}

const diagnose = async (simulation: OperatedSimulation) => {
  const { deps } = composeRun(simulation)
  const survey = await deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
  return {
    ...deps.diagnose(survey),
    left: describeLeftChanges(findMarkedChanges(survey), { survey, commands: deps.ports.platform.commands }),
  }
}

const grant = (...allow: ('restart' | 'change' | 'stop' | 'delete')[]) =>
  createGrantApprover({ allow, confirm: 'simulated', acceptLoss: [] }, 'simulated')

/** Approves every gate before the first one that has this text. */
const declineAt = (text: string, onDecline = () => {}): Approver => ({
  ask: async (gate) => {
    const approved = !gate.text[0]?.includes(text)
    if (!approved) onDecline()
    return { approved, by: 'operator', answer: 'test' }
  },
})

it('restarts a hung broker without pausing the Kubernetes operator, although its reconciliation is stuck', async () => {
  const simulation = openOperatedSimulation({ isStuck: true })
  await simulation.faults.inject('hang-broker', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  expect((await diagnose(simulation)).because).toContain('the reconciliation of Sim cannot finish without kafka')
  expect(await recover(simulation, { approver: grant('restart', 'change', 'stop') })).toMatchObject({ exit: 'ok' })
  expect(simulation.operator.calls).toEqual([])
})

const withOperatorFacts = (node: ClusterNode, facts: Partial<NodeOperator>): ClusterNode => ({
  ...node,
  ...(node.operator && { operator: { ...node.operator, ...facts } }),
})

it('calls a rolling update stuck only once its broker keeps crashing', async () => {
  let restarts = 0
  const amend = (node: ClusterNode): ClusterNode =>
    node.name === 'kafka1'
      ? { ...node, restarts: known(restarts, 'sim'), isUnready: true }
      : withOperatorFacts(node, node.name === 'kafka2' ? { awaitsRestart: true } : {})
  const simulation = openOperatedSimulation({ amend }, { faults: { slowStart: { by: minutes(1), probability: 1 } } })
  await simulation.faults.inject('stop-broker', { broker: 1 }, NO_ABORT)
  await simulation.clock.sleep(seconds(15))
  const rolling = spellCommands((await diagnose(simulation)).because)
  expect(rolling).toMatch(/broker 1.*Sim is rolling out a change, and has yet to restart kafka2$/)
  expect(rolling).not.toContain('stuck')

  restarts = 2
  expect(spellCommands((await diagnose(simulation)).because)).toMatch(
    /cannot finish without kafka1, .* may have to wait$/,
  )
})

describe('a corrected setting that has not reached a crashing pod', () => {
  const ADVICE = /KafkaNodePool main has not reached kafka2\. If that change repairs it, .*: restart the operator/

  const crash = async (facts: Partial<NodeOperator>) => {
    const amend = (node: ClusterNode): ClusterNode => ({
      ...withOperatorFacts(node, facts),
      ...(node.name === 'kafka2' && { restarts: known(3, 'sim'), isUnready: true }),
      ...(node.waiting.known && node.waiting.value && { waiting: known({ reason: 'Restarting', message: '' }, 'sim') }),
    })
    const simulation = openOperatedSimulation({ amend })
    getDisasters(simulation).ail('kafka2', 'bad-configuration')
    await simulation.clock.sleep(seconds(15))
    return simulation
  }

  it('gets the restart of the operator in the diagnosis and during the wait, but kdr does not make it', async () => {
    const simulation = await crash({ unappliedChange: 'KafkaNodePool main' })
    expect(spellCommands((await diagnose(simulation)).because)).toMatch(ADVICE)

    simulation.state.time.after(minutes(1), () => getDisasters(simulation).mend('kafka2'))
    const { deps, events } = composeRun(simulation, { pace: PACE })
    expect(await executeRun(deps)).toMatchObject({ exit: 'ok' })
    for (const type of ['step.nothing', 'step.progress'])
      expect(JSON.stringify(events.filter((event) => event.type === type))).toMatch(ADVICE)
    expect(simulation.operator.calls).toEqual([])
  })

  it.each([
    ['no change is waiting', {}],
    ['the operator is paused', { unappliedChange: 'KafkaNodePool main', pause: BY_HAND }],
  ])('is not claimed if %s', async (_, facts) => {
    expect(spellCommands((await diagnose(await crash(facts))).because)).not.toContain('has not reached')
  })
})

describe('a lost volume of a pod that a Kubernetes operator manages', () => {
  it('is replaced only with --allow delete', async () => {
    const simulation = await withoutPods(['kafka2'], { lost: new Set(['kafka2']) })
    expect((await diagnose(simulation)).because).toContain('the volume of claim data-kafka2 is lost')
    expect((await recover(simulation, { approver: grant('restart', 'change') })).why).toContain('--allow delete')
    const result = await recover(simulation, { approver: grant('restart', 'change', 'delete') })
    expect(result, result.why).toMatchObject({ exit: 'ok', gateText: expect.stringContaining('replaces volume claim') })
    expect(listViolations(simulation)).toEqual([])
  })

  it('is named as one that kdr will replace, in the approval prompt for installing a copy of the metadata log on its controller', async () => {
    const controllers = ['ctl1', 'ctl2', 'ctl3']
    const simulation = await withoutPods(controllers, { lost: new Set(controllers) })
    const { gateText, why } = await recover(simulation, { ...REBUILD, approver: declineAt('put ') })
    expect(gateText, why).toContain('kdr replaces volume claim data-ctl1, whose volume is lost')
  })

  it('is not replaced while its broker is the last in-sync replica', async () => {
    const held = new Map<string, 'alone'>([['kafka1', 'alone']]).set('kafka3', 'alone')
    const names = ['kafka1', 'kafka3', 'kafka2']
    const simulation = await withoutPods(names, { pause: BY_HAND, held, lost: new Set(['kafka2']) })
    expect((await recover(simulation, { broker: 2 })).outcome).not.toBe('recovered')
    expect(simulation.operator.calls).toEqual([])
  })
})

describe('a paused Kubernetes operator', () => {
  it('is named in the diagnosis if a person paused it, and stays paused after a recovery that does not need it', async () => {
    const simulation = openOperatedSimulation({ pause: BY_HAND })
    const because = expect.stringContaining('Kafka sim is paused, and not by kdr')
    expect(await diagnose(simulation)).toMatchObject({ verdict: 'healthy', because, left: [] })
    expect(await recover(simulation, { broker: 2 })).toMatchObject({ outcome: 'recovered' })
    expect(simulation.operator.pause).toEqual(BY_HAND)
  })

  it('is unpaused to start two brokers, after an approval prompt that says that someone other than kdr paused it', async () => {
    const simulation = await heldByHand(['kafka2', 'kafka3'])
    expect((await diagnose(simulation)).next.slice(0, 2)).toEqual(['recover', 'multi-broker'])
    const result = await recover(simulation, { scenario: multiBrokerRunbook, approver: grant('restart', 'change') })
    expect(result.outcome, result.why).toBe('recovered')
    expect(result.gateText).toMatch(/paused, and not by kdr. kdr ends that pause: .* starts kafka\d, kafka\d/)
    expect(simulation.operator.calls).toEqual(['unpause'])
  })

  it('stays paused if unpausing would also start a broker that must not start', async () => {
    const simulation = await heldByHand(['kafka1', 'kafka2', 'kafka3'])
    for (const node of simulation.state.nodes) if (node.name === 'kafka3') node.disk = 'blank'
    expect(
      (await recover(simulation, { scenario: multiBrokerRunbook, approver: grant('restart', 'change') })).exit,
    ).not.toBe('ok')
    expect(simulation.operator.calls).toEqual([])
  })

  it('is unpaused by the quorum recovery if it keeps the controllers down', async () => {
    const simulation = await heldByHand(['ctl1', 'ctl2'])
    const diagnosis = await diagnose(simulation)
    expect(diagnosis).toMatchObject({ verdict: 'zookeeper', because: expect.stringContaining('ctl1 is held down') })
    const result = await recover(simulation, { scenario: quorumRunbook, approver: grant('restart', 'change') })
    expect(result.outcome, result.why).toBe('recovered')
  })

  it('is started by an unattended run if it is stopped and missing controller pods must be recreated', async () => {
    const simulation = await withoutPods(['ctl1', 'ctl2'], { runs: false })
    const result = await recover(simulation, { scenario: quorumRunbook, approver: grant('restart', 'change') })
    expect(result.outcome, result.why).toBe('recovered')
  })

  it('is named with the command that unpauses it if an earlier run of kdr left it paused', async () => {
    const diagnosis = await diagnose(openOperatedSimulation({ pause: { run: 'old', isConfirmed: true } }))
    expect(diagnosis).toMatchObject({ verdict: 'at-risk', left: [{ command: 'unpause it' }] })
    expect(diagnosis.because).toBe('run old of kdr has paused Kafka sim')
  })
})

describe('a Kubernetes operator that does not run', () => {
  it('makes the diagnosis of a healthy cluster at-risk', async () => {
    expect(await diagnose(openOperatedSimulation({ runs: false }))).toMatchObject({
      verdict: 'at-risk',
      instead: 'start the operator: restart the operator',
    })
  })

  it('keeps kdr from deleting a pod if the user declines to start the Kubernetes operator', async () => {
    const simulation = openOperatedSimulation({ runs: false })
    const result = await recover(simulation, { broker: 2, approver: declineAt('start the operator') })
    expect(result.why).toContain('pod-return refuses: kafka2 would not be created again')
  })

  it('is started in a paused state, so that kdr can let the missing pods start one by one', async () => {
    const simulation = await withoutPods(['kafka2', 'kafka3'], { runs: false })
    const result = await recover(simulation, { scenario: multiBrokerRunbook, approver: grant('restart', 'change') })
    expect(result.outcome, result.why).toBe('recovered')
    expect(simulation.operator.calls.join()).toMatch(
      /^pause,hold kafka2,hold kafka3,restart,release kafka\d,release kafka\d,unpause$/,
    )
  })

  it('stays paused if the user declines to start a node, and is unpaused by a new run', async () => {
    const simulation = await withoutPods(['kafka2'], { runs: false })
    const { events } = await recover(simulation, { approver: declineAt('start kafka2') })
    expect(events).toContain('NOT DONE: Give back what kdr has paused or held down: it would start what you have')
    expect(simulation.operator.calls).toEqual(['pause', 'hold kafka2', 'restart'])
    expect((await diagnose(simulation)).because).toContain('of kdr has paused Kafka sim')
    expect(await recover(simulation, {})).toMatchObject({ outcome: 'recovered' })
    expect(simulation.operator.pause).toBeNull()
  })

  it('is unpaused again if kdr has paused it and the user presses Ctrl-C', async () => {
    const simulation = await withoutPods(['kafka2'], { runs: false })
    const interrupt = new AbortController()
    const approver = declineAt('start kafka2', () => interrupt.abort())
    const result = await recover(simulation, { approver, interrupt: { signal: interrupt.signal, cause: () => null } })
    expect(result.outcome).not.toBe('recovered')
    expect(result.events.match(/NOT DONE[^"]*/g)).toBeNull()
    expect(simulation.operator.calls).toEqual(['pause', 'hold kafka2', 'restart', 'unpause'])
    expect(result.events).toMatch(/"type":"step.intent","step":"unpause-operator"/)
  })
})

describe('a run with a Kubernetes operator that ends early', () => {
  it('neither starts a node nor unpauses the operator unless an approval prompt has announced that', async () => {
    const pause = { run: 'old', isConfirmed: true }
    const simulation = await withoutPods(['kafka2'], { runs: false, pause, held: new Map([['kafka2', 'alone']]) })
    await recover(simulation, { approver: declineAt('start kafka2') })
    expect(simulation.operator.calls).toEqual(['restart'])
  })

  it('leaves the Kubernetes operator paused if the user declines to unpause it', async () => {
    const simulation = await withoutPods(['kafka2'], { runs: false })
    expect(await recover(simulation, { approver: declineAt('end the pause') })).toMatchObject({ exit: 'stopped' })
    expect((await diagnose(simulation)).left).toMatchObject([{ command: 'unpause it' }])
  })
})

describe("a Kubernetes operator's reconciliation that is stuck before a rebuild of the quorum", () => {
  it('is named in an approval prompt, and is resolved by a restart of the operator', async () => {
    const simulation = await withEmptyControllers()
    const result = await recover(simulation, REBUILD)
    expect(result.outcome, result.why).toBe('recovered')
    expect(result.gateText).toContain('Sim has not confirmed the pause of Kafka sim: its reconciliation is stuck')
    expect(simulation.operator.calls.join()).toMatch(/^pause,restart(,hold ctl\d){3}(,release ctl\d){3},unpause$/)
  })

  it("is waited for if kdr cannot see the operator's pod, and kdr prints the command that restarts the operator", async () => {
    const simulation = await withEmptyControllers({ isVisible: false })
    simulation.state.time.after(minutes(2), () => Object.assign(simulation.operator, { isStuck: false }))
    const result = await recover(simulation, REBUILD)
    expect(result.outcome, result.why).toBe('recovered')
    expect(result.events).toContain('To restart it: restart the operator')
    expect(simulation.operator.calls).not.toContain('restart')
  })

  it('stays paused if the user declines the rebuild, so that the empty controllers do not start, and is unpaused by a new run', async () => {
    const simulation = await withEmptyControllers()
    const declined = await recover(simulation, { ...REBUILD, approver: declineAt('put ') })
    expect(declined.events).toContain('NOT DONE: Give back what kdr has paused or held down: quorum-majority refuses')
    const diagnosis = await diagnose(simulation)
    expect(diagnosis.next.slice(0, 2)).toEqual(['recover', 'zookeeper'])
    expect(diagnosis.because).toContain('of kdr has paused Kafka sim')
    expect(await recover(simulation, REBUILD)).toMatchObject({ outcome: 'recovered' })
    expect(simulation.operator.pause).toBeNull()
  })
})

// Disks that kdr could not read at first: every kind of retry reads them again.
import { describe, expect, it } from 'vitest'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, openSimulation } from '../harness.ts'

/** `isRefused` also gets the number of prompts that the operator has answered, and whether a guard has refused. */
const recoverFromZero = async (
  answers: readonly ('retry' | 'look' | 'skip')[],
  isRefused: (request: { name: string; replicas: boolean; answered: number; hasGuardRefused: boolean }) => boolean,
) => {
  const simulation = openSimulation({ set: true })
  await simulation.faults.inject('scale-to-zero', {}, NO_ABORT)
  const prompts: string[] = []
  const { platform } = simulation.write
  const inspect: typeof platform.inspect = async (node, options, signal) => {
    const hasGuardRefused = events.some(({ type }) => type === 'guard.refused')
    if (isRefused({ ...node, ...options, answered: prompts.length, hasGuardRefused }))
      throw new KdrError(`pod kdr-look-${node.name} needs the label app`, { code: 'forbidden' })
    return platform.inspect(node, options, signal)
  }
  const failureHandler: RunDeps<unknown>['failureHandler'] = {
    by: 'operator',
    choose: async ({ why }) => ({ choice: answers[prompts.push(why) - 1] ?? 'stop', reason: 'no time' }),
  }
  const write = { ...simulation.write, platform: { ...platform, inspect } }
  const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook, failureHandler, write })
  const result = await executeRun(deps)
  expect(listViolations(simulation)).toEqual([])
  return { simulation, result, prompts, events }
}

describe('brokers at 0 whose disk pods are refused', () => {
  it('recover at a retry once the cause is gone, and the refusal is quoted once', async () => {
    const { result, prompts } = await recoverFromZero(['retry'], ({ answered }) => answered === 0)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(prompts).toEqual([expect.stringContaining('kafka-0, kafka-1, kafka-2')])
    expect(prompts[0]?.match(/needs the label app/g)).toHaveLength(1)
  })

  it('say after a skip that the disks are unread, and recover when the operator looks again', async () => {
    const { result, prompts } = await recoverFromZero(['skip', 'look'], ({ answered }) => answered < 2)
    expect(prompts[1]).toContain('kdr has not read the disks of kafka-0, kafka-1, kafka-2')
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  })

  it('start without the one whose pod is refused, and a resume starts that one too', async () => {
    const { simulation, result } = await recoverFromZero([], ({ name }) => name === 'kafka-2')
    expect(result.why).toMatch(/blank-disk.*could not be read/)
    expect(simulation.world.registered()).toEqual([1, 2])
    const { deps } = composeRun(simulation.reboot(), { scenario: multiBrokerRunbook })
    const resumed = await executeRun(deps, result.run)
    expect(resumed, resumed.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  })

  it('recover when the operator looks again at a later step, if only one pod was refused', async () => {
    const { result, prompts } = await recoverFromZero(
      ['look'],
      (each) => each.name === 'kafka-2' && each.answered === 0,
    )
    expect(prompts).toHaveLength(1)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  })

  it('recover without a question if the replicas can be listed by the time that a guard refuses', async () => {
    const { result, prompts, events } = await recoverFromZero([], (each) => each.replicas && !each.hasGuardRefused)
    expect(prompts).toEqual([])
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(events.filter((event) => event.type === 'step.intent' && event.step === 'look-at-disks')).toHaveLength(2)
  })

  it('stay stopped if the replicas can never be listed', async () => {
    const { result, events } = await recoverFromZero([], ({ replicas }) => replicas)
    expect(result.why).toContain('could not read')
    expect(events.filter((event) => event.type === 'step.intent' && event.step === 'start-broker')).toEqual([])
  })
})

it('refuses only for the partition with an unreadable segment, and reads that replica again', async () => {
  const simulation = openSimulation()
  getDisasters(simulation).cutPower(['kafka1', 'kafka2', 'kafka3'])
  await simulation.clock.sleep(60_000)
  const { platform } = simulation.ports
  const listRefusals = (): (readonly string[])[] =>
    events.flatMap((event) => (event.type === 'guard.refused' ? [event.protects] : []))
  const replicas: typeof platform.replicas = async (name, signal) =>
    (await platform.replicas(name, signal)).map((each) =>
      each.topic === 'orders' && each.partition === 0 && listRefusals().length === 0
        ? { ...each, end: 0, unread: 'Input/output error' }
        : each,
    )
  const ports = { ...simulation.ports, platform: { ...platform, replicas } }
  const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook, ports })
  const result = await executeRun(deps)
  expect(listRefusals()).toEqual([['orders-0']])
  expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
})

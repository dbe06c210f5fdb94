// The contract of `expect`: it computes the survey after a step, and changes nothing.
import { describe, expect, it } from 'vitest'
import { isPlainObject } from '../../../src/collections.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import type { Task } from '../../../src/engine/task.ts'
import { KdrError } from '../../../src/errors.ts'
import type { Survey } from '../../../src/model/survey.ts'
import type { Fault } from '../../../src/ports/faults.ts'
import { SCENARIOS } from '../../../src/scenarios/index.ts'
import { loadRunbook } from '../../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

/** Freezes plain data. Instances of classes may fill caches, and stay as they are. */
const freeze = <T>(value: T): T => {
  const isData = Array.isArray(value) || (isPlainObject(value) && Object.getPrototypeOf(value) === Object.prototype)
  if (!isData || Object.isFrozen(value)) return value
  for (const part of Object.values(Object.freeze(value) as object)) freeze(part)
  return value
}

type RunOptions = Parameters<typeof composeRun>[1]

/** The events of a dry run in which `replace` stands in for every `expect`. */
const rehearseWith = async (
  simulation: Simulation,
  given: RunOptions,
  replace: (step: Task, now: Survey, target: unknown) => Survey,
) => {
  const { deps, events } = composeRun(simulation, given)
  await rehearse(deps, (dryRun) => ({
    ...dryRun,
    step: (step, key) => dryRun.step({ ...step, expect: (now, target) => replace(step, now, target) }, key),
  }))
  return events
}

/**
 * Rehearses the same failure twice. The first dry run calls each `expect` twice, on frozen arguments. The second one
 * calls none, and gets the results of the first. If an `expect` changed anything else, the two would differ.
 */
const checkExpectsArePure = async (open: () => Promise<Simulation>, given: RunOptions) => {
  const results: (Survey | 'unchanged')[] = []
  const called = await rehearseWith(await open(), given, (step, now, target) => {
    const result = step.expect(freeze(now), freeze(target))
    expect(step.expect(now, target), step.id).toEqual(result)
    results.push(result === now ? 'unchanged' : result)
    return result
  })

  const replayed = await rehearseWith(await open(), given, (_, now) => {
    const result = results.shift() ?? 'unchanged'
    return result === 'unchanged' ? now : result
  })

  // As JSON, because a difference in the objects themselves is slow to print.
  expect(replayed.map((event) => JSON.stringify(event))).toEqual(called.map((event) => JSON.stringify(event)))
  return called
}

const isImpossibleFault = (error: unknown): boolean =>
  error instanceof KdrError && ['not-on-this-platform', 'no-such-role'].includes(error.code)

describe.each(['zookeeper', 'kraft'] as const)(
  'the functions that predict the result of each step in a dry run, with %s',
  (mode) => {
    it.each(SCENARIOS)('have no side effects in the scenario $id, whatever the fault', async (entry) => {
      const scenario = await loadRunbook(entry)
      const { supported } = openSimulation({ mode, registries: 2 }).faults
      const faults = (Object.keys(entry.drill.faults) as Fault[]).filter((fault) => supported.includes(fault))
      let rehearsed = 0

      for (const fault of faults) {
        const open = async () => {
          const simulation = openSimulation({ mode, registries: 2 })
          await simulation.faults.inject(fault, {}, NO_ABORT)
          return simulation
        }
        try {
          await checkExpectsArePure(open, { scenario })
          rehearsed += 1
        } catch (error) {
          if (!isImpossibleFault(error)) throw error
        }
      }
      expect(rehearsed).toBeGreaterThan(0)
    })
  },
)

it('asks only once in a dry run to accept the loss of records that no disk has', async () => {
  const open = async () => {
    const topics = [
      { name: 'orders', partitions: 3, assignments: [[1], [2], [3]], configs: { 'min.insync.replicas': '1' } },
    ]
    const simulation = openSimulation({ mode: 'zookeeper', topics })
    const partitions = [0, 1, 2].map((partition) => ({ topic: 'orders', partition }))
    const records = Array.from({ length: 10 }, (_, at) => ({ key: null, value: Buffer.from(`${at}`) }))
    for (const partition of partitions) await simulation.write.kafka.append(partition, records, NO_ABORT)
    await simulation.clock.sleep(seconds(1))

    const disasters = getDisasters(simulation)
    const brokers = ['kafka1', 'kafka2', 'kafka3']
    disasters.cutPower(brokers)
    for (const at of partitions) disasters.damageFolder(`kafka${at.partition + 1}`, at, 'shortened')
    await simulation.clock.sleep(seconds(30))
    return simulation
  }

  const events = await checkExpectsArePure(open, { scenario: multiBrokerRunbook })

  expect(events.filter((event) => event.type === 'step.withheld' && event.gate?.effect === 'lose-data')).toHaveLength(1)
})
